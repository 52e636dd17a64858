//! Sizes the conntrack table and sets its timeouts. When the table is full, new tracked connections fail.

use crate::sys::memory;
use std::fs;
use std::io;
use tracing::{debug, info};

const SETTINGS: &str = "/proc/sys/net/netfilter";
/// Idle timeout of established TCP connections: 2 hours 4 minutes, RFC 5382 §5 REQ-5. The kernel's default of five days
/// keeps abandoned connections too long.
const ESTABLISHED_S: u64 = 7440;
/// Idle timeout of UDP flows, RFC 4787 §4.3 REQ-5. A registered SIP phone must stay reachable.
const UDP_S: u64 = 120;
/// Approximate size of an entry, and the fraction of RAM (1/n) that the table may use.
const FLOW_BYTES: u64 = 320;
const MEMORY_PART: u64 = 8;
/// Upper limit, above what any single host forwards.
const FLOWS_MAX: u64 = 1 << 24;
/// Entries per hash bucket when the table is full.
const PER_BUCKET: u64 = 4;

/// Sizes the table by the host's RAM and sets the timeouts. A sysctl that the operator has already set to a better
/// value is kept. `exactly` is the configured limit, which overrides both.
pub(crate) fn tune(exactly: Option<u32>) {
    change("nf_conntrack_tcp_timeout_established", ESTABLISHED_S, |now| now > ESTABLISHED_S);
    change("nf_conntrack_udp_timeout", UDP_S, |now| now < UDP_S);
    // The flow table takes over a connection, so conntrack may see only single packets of it.
    for setting in ["nf_conntrack_tcp_be_liberal", "nf_conntrack_tcp_ignore_invalid_rst"] {
        change(setting, 1, |now| now == 0);
    }
    let flows = flows_max(exactly);
    change("nf_conntrack_buckets", flows / PER_BUCKET, |now| now < flows / PER_BUCKET);
    change("nf_conntrack_max", flows, |now| now < flows || (exactly.is_some() && now > flows));
}

/// Returns the configured number of flows, or else what this host has memory for.
pub(crate) fn flows_max(configured: Option<u32>) -> u64 {
    configured.map_or_else(|| flows_for(memory::total_bytes()), u64::from)
}

/// Returns the table size for a host with this much RAM.
fn flows_for(memory_bytes: u64) -> u64 {
    (memory_bytes / MEMORY_PART / FLOW_BYTES).min(FLOWS_MAX)
}

/// Sets a sysctl if `is_worse` holds for its current value.
fn change(name: &str, value: u64, is_worse: impl Fn(u64) -> bool) {
    let file = format!("{SETTINGS}/{name}");
    let Some(now) = read(name) else { return };
    if !is_worse(now) {
        return;
    }
    match fs::write(&file, value.to_string()) {
        Ok(()) => info!(setting = name, from = now, to = value, "changed conntrack setting"),
        // These limits are host-wide and read-only inside a network namespace.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            debug!(setting = name, now, "no permission to change conntrack setting");
        }
        Err(error) => info!(setting = name, now, %error, "cannot change conntrack setting"),
    }
}

fn read(name: &str) -> Option<u64> {
    fs::read_to_string(format!("{SETTINGS}/{name}")).ok()?.trim().parse().ok()
}

/// Returns the current and maximum number of conntrack entries, or `None` if conntrack is not loaded.
#[must_use]
pub fn tracked_flows() -> Option<(u64, u64)> {
    Some((read("nf_conntrack_count")?, read("nf_conntrack_max")?))
}

/// Returns the number of conntrack hash buckets.
pub(crate) fn buckets() -> Option<u64> {
    read("nf_conntrack_buckets")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_takes_an_eighth_of_ram_up_to_the_maximum() {
        assert_eq!([8 << 30, 1 << 40, 0].map(flows_for), [3_355_443, FLOWS_MAX, 0]);
    }
}
