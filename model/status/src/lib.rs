//! What a node reports about itself: its problems, neighbours, tunnels, services and traces.
//!
//! The gateway produces these types, nodes send them to each other, and the API returns them. Their JSON is therefore
//! part of both the peer protocol and the API. Start at [`problem`], which all health checks use.

pub mod assignments;
pub mod clock;
pub mod cluster_path;
pub mod firewall;
pub mod flow_export;
pub mod ids;
pub mod interface;
pub mod limits;
pub mod problem;
pub mod quality;
pub mod radius;
mod read_level;
pub mod refusal;
pub mod rehearsal;
pub mod resource_history;
pub mod routing;
pub mod service;
pub mod trace;
pub mod unusable;
pub mod uplinks;
pub mod vpn;

pub use read_level::ReadLevel;

/// Formats a duration in its largest unit, such as `3 days`.
#[must_use]
pub fn duration(seconds: u64) -> String {
    let (n, unit) = match seconds {
        0..60 => (seconds, "second"),
        60..3600 => (seconds / 60, "minute"),
        3600..86_400 => (seconds / 3600, "hour"),
        _ => (seconds / 86_400, "day"),
    };
    format!("{n} {unit}{}", if n == 1 { "" } else { "s" })
}
