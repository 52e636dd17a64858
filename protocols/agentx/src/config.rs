//! Settings, timers and bounds of a subagent.

use crate::objects::Oid;
use std::time::Duration;

/// Time in which the master agent must respond.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time between the master agent's last response and the next Ping.
pub(crate) const PING_INTERVAL: Duration = Duration::from_secs(5);
/// Largest payload that is accepted. AgentX names take up to four times the space that they have in an SNMP datagram.
pub(crate) const PAYLOAD_OCTETS_MAX: usize = 1 << 20;
/// Most output that may wait for the stream.
pub(crate) const OUTPUT_OCTETS_MAX: usize = 8 << 20;
/// Number of variables after which the response to a GetBulk gets no further repetition.
pub(crate) const BULK_VARBINDS_MAX: usize = 1024;

/// Settings of one session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The subagent's name in the master agent's log.
    pub description: String,
    /// The subtrees to register.
    pub subtrees: Vec<Oid>,
    /// Their priority. Of equal subtrees, the one with the lowest value is used; the usual value is 127.
    pub priority: u8,
}
