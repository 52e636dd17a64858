//! Netfilter: the built-in nftables rules, the operator's firewall and conntrack.

pub(crate) mod cluster;
pub(crate) mod conntrack;
pub(crate) mod conntrack_limits;
pub(crate) mod firewall;
pub(crate) mod inside;
mod lns;
mod nas_address;
pub(crate) mod nft;
pub(crate) mod probe;
pub(crate) mod ruleset;
pub(crate) mod snmp;
mod walled_garden;
