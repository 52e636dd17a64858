//! Add-ons beside the gateway: certificates, dynamic DNS, block lists, intrusion detection, plugins and the OPNsense import.

pub mod acme;
pub(crate) mod bans;
pub mod blocklists;
pub mod ca;
pub mod ddns;
pub mod dns_provider;
pub mod ids;
pub mod opnsense;
pub mod plugins;
