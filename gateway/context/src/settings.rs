//! Typed access to the replicated documents: running configuration, firewall and users.

pub mod certificate;
pub mod document;
mod filtered_routes;
mod firewall;
mod limits;
pub mod parsed;
mod running;
mod scan;
mod tunnels;
pub mod users;

pub use filtered_routes::FilteredRoutes;
pub use firewall::{UnreadableFirewall, cluster_access, wanted_firewall};
pub use limits::limit_tree;
pub use running::{RUNNING, Running, replaced, running, settings, version, watch};
pub use scan::{ScanFailed, scan};
pub use tunnels::{lacks_tunnel_to, tunnel_group, vpn_group};
