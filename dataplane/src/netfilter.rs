//! Netfilter: the built-in nftables rules, the operator's firewall and conntrack.

pub(crate) mod cluster;
pub(crate) mod conntrack;
pub(crate) mod conntrack_limits;
pub(crate) mod firewall;
pub(crate) mod nft;
