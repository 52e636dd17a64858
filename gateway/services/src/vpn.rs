//! WireGuard and IPsec tunnels, which run on the active node of their group.

pub mod ipsec;
pub mod wireguard;
