//! Raft transport: gRPC over mutual TLS.
//!
//! Peers are authenticated by certificate (see [`crate::identity`]). Every request also carries the cluster id, the
//! sender's id and the protocol version, and the receiver checks the ids against the certificate. Heartbeats and votes,
//! entries, snapshots and forwarded requests each use a separate connection, so that bulk transfers never delay a
//! heartbeat.

mod listener;
mod network;
mod paths;
mod peers;
mod server;
mod snapshot;
#[cfg(test)]
mod tests;

pub(crate) use listener::bind;
pub(crate) use network::Factory;
pub use paths::{AdditionalAddresses, NetworkPath};
pub(crate) use peers::{Client, Lane, Peers, was_never_sent, within};
pub(crate) use server::serve;

use std::time::Duration;

/// Version of the protocol in `proto/raft.proto`. Raise it when an old node would misread a new message.
const PROTOCOL_VERSION: u32 = 2;
/// The oldest supported protocol version. Version 1 did not encrypt snapshots.
const PROTOCOL_VERSION_MIN: u32 = 2;
const KEY_FROM: &str = "tandem-from";
const KEY_CLUSTER: &str = "tandem-cluster";
const KEY_VERSION: &str = "tandem-version";
/// Metadata key on an error response to a removed member.
pub(crate) const KEY_REMOVED: &str = "tandem-taken-out";
/// Metadata key on an error response to a member that has lost entries.
pub(crate) const KEY_REVERTED: &str = "tandem-reverted";
/// The kind of every request from a member that a forced recovery has left out. It may only ask to rejoin.
pub const FROM_LOST_MEMBER: &str = "lost member";
/// Maximum size of a gRPC message.
pub(crate) const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Timeouts derived from the Raft timing.
#[derive(Clone, Copy, Debug)]
struct Timeouts {
    /// Timeout for the TCP and TLS handshakes.
    connect: Duration,
    /// Interval between HTTP/2 keepalive pings.
    keepalive_interval: Duration,
    /// Time to wait for a ping response before closing the connection.
    keepalive_timeout: Duration,
    /// Time to wait for an append response before closing the stream.
    append_timeout: Duration,
}

impl Timeouts {
    fn new(timing: &crate::RaftTiming) -> Self {
        let election = timing.election_max;
        Self {
            connect: election.clamp(Duration::from_millis(150), Duration::from_secs(1)),
            keepalive_interval: election.clamp(Duration::from_millis(200), Duration::from_secs(2)),
            keepalive_timeout: (2 * election).max(Duration::from_millis(400)),
            append_timeout: (2 * election).max(Duration::from_millis(500)),
        }
    }
}
