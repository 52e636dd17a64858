//! Kernel routes and policy rules: pool routes, host routes, static routes and multi-WAN.

pub(crate) mod hairpin;
pub(crate) mod host_routes;
pub(crate) mod pools;
pub(crate) mod pools6;
pub(crate) mod static_routes;
pub mod uplinks;
