//! Who had an address at some time.

use model::{MacAddr, SessionId};
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;
use utoipa::ToSchema;

/// The assignment of a CGNAT port block, an address or a prefix to a subscriber. Without CGNAT all ports are its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NatHolder {
    /// Session ID.
    #[schema(value_type = u64)]
    pub id: SessionId,
    /// PPP user, or the MAC address for DHCP.
    pub username: String,
    /// The subscriber's MAC address.
    #[schema(value_type = String)]
    pub mac_address: MacAddr,
    /// Whether the session arrived by L2TP. No device has its MAC address then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_l2tp: bool,
    /// Private address of the subscriber.
    #[schema(value_type = String, format = Ipv4)]
    pub private_ip: Ipv4Addr,
    /// First port of the block.
    pub first_port: u16,
    /// Last port of the block.
    pub last_port: u16,
    /// Start of the assignment (Unix seconds).
    pub from: u64,
    /// End of the assignment (Unix seconds); absent while it is active.
    pub until: Option<u64>,
    /// Whether the assignment may have lasted beyond `until`. Look up a later time to follow it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lasted_longer: bool,
    /// The assigned address, prefix, or public address and ports.
    #[serde(default)]
    #[schema(example = "203.0.113.7:1024-2047")]
    pub assigned: String,
    /// Circuit ID of the access line, if known.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub circuit_id: String,
    /// Remote ID of the access line, if known.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub remote_id: String,
}

/// The seconds that a lookup is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LookupPeriod {
    /// The first second (Unix time).
    pub first: u64,
    /// The last second, which is included.
    pub last: u64,
}

impl LookupPeriod {
    /// Returns the period of one second.
    #[must_use]
    pub fn second(at: u64) -> Self {
        Self { first: at, last: at }
    }

    /// Writes it as one time, or as "FIRST to LAST".
    pub fn text(self, format: impl Fn(u64) -> String) -> String {
        if self.first == self.last {
            return format(self.first);
        }
        format!("{} to {}", format(self.first), format(self.last))
    }
}

/// Result of an address lookup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NatHolders {
    /// Assignments, newest first; at most 1000.
    pub holders: Vec<NatHolder>,
    /// Number of entries.
    pub count: usize,
    /// Whether there are more assignments than are listed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub truncated: bool,
    /// The time that was searched; absent if the request has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub searched: Option<LookupPeriod>,
    /// Records of sessions that ended before this time (Unix seconds) have been discarded; absent if none have.
    pub known_since: Option<u64>,
    /// Start of the assignment log (Unix seconds); absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub logged_since: Option<u64>,
    /// Whether a node's assignment log covers the requested time without a gap, the cluster time was right then, and all assignments are listed. Always false without a time.
    #[serde(default)]
    pub complete: bool,
    /// The NAT rules that translated the address and port. `holders` has the subscribers behind them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nat_rules: Vec<NatRuleUse>,
    /// Holders of a port block who had the port only for traffic that the NAT rules did not match, such as another protocol.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub displaced: Vec<NatHolder>,
    /// Seconds by which the members' clocks were ahead of the cluster time then. The search and all times allow for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_offset_s: Option<i64>,
}

/// A NAT rule that covered the address of a lookup.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct NatRuleUse {
    /// The rule's ID.
    pub rule: String,
    /// The inside address; absent for source NAT, which several hosts share.
    #[schema(value_type = Option<String>)]
    pub inside: Option<std::net::IpAddr>,
}

impl NatHolders {
    /// Maximum number of assignments in a response.
    pub const MAX: usize = 1000;

    /// Returns a sentence for each NAT rule, clock error or limit that has affected the result.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        let rules = self.nat_rules.iter().map(|NatRuleUse { rule, inside }| match inside {
            Some(inside) => format!("NAT rule {rule} translated it to {inside}."),
            None => format!("NAT rule {rule} shared it among hosts, and did not record which."),
        });
        let displaced = self.displaced.iter().map(|holder| {
            format!(
                "For traffic that no NAT rule matched, the port belonged to {}.",
                holder.username
            )
        });
        let clock = self.clock_offset_s.map(|s| {
            let by = s.unsigned_abs();
            let direction = if s > 0 { "behind" } else { "ahead of" };
            format!(
                "The cluster time was {by} s {direction} the nodes' clocks then. The result assumes that the clocks were right."
            )
        });
        let mut notes: Vec<String> = rules.chain(displaced).chain(clock).collect();
        if self.truncated {
            notes.push(format!(
                "Only {} of the assignments are listed. Give the port, or a more exact time.",
                Self::MAX
            ));
        }
        notes
    }
}
