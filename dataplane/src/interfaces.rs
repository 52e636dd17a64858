//! Network interfaces: VLAN devices, bonds, addresses, offloads and WireGuard devices.

pub(crate) mod devices;
pub(crate) mod settings;
pub(crate) mod setup;
pub mod wireguard;
