//! Room for the flows of connection tracking: when its table is full, no subscriber behind NAT gets a new connection.

use std::fs;
use std::io;
use tracing::{debug, info};

const SETTINGS: &str = "/proc/sys/net/netfilter";
/// How long an established TCP connection may be silent, in seconds: 2 hours and 4 minutes, RFC 5382 §5 REQ-5. The kernel's own
/// default of five days keeps every connection that ended without a word.
const ESTABLISHED_S: u64 = 7440;
/// How long a UDP flow may be silent, in seconds: RFC 4787 §4.3 REQ-5. A telephone that has registered waits for a call.
const UDP_S: u64 = 120;
/// What a flow takes, about, in octets, and which part of the memory all may take.
const FLOW_OCTETS: u64 = 320;
const MEMORY_PART: u64 = 8;
/// No machine forwards for so many.
const FLOWS_MOST: u64 = 1 << 24;
/// Flows in one bucket of the kernel's table when it is full.
const PER_BUCKET: u64 = 4;

/// Makes room for as many flows as the memory allows, and lets silent ones go in time. What an operator has set higher, or shorter,
/// stays; but `exactly` so many of the configuration go before everything.
pub(crate) fn make_room(exactly: Option<u32>) {
    change("nf_conntrack_tcp_timeout_established", ESTABLISHED_S, |now| now > ESTABLISHED_S);
    change("nf_conntrack_udp_timeout", UDP_S, |now| now < UDP_S);
    // Most of a connection goes past the stack, which sees it begin and end.
    for setting in ["nf_conntrack_tcp_be_liberal", "nf_conntrack_tcp_ignore_invalid_rst"] {
        change(setting, 1, |now| now == 0);
    }
    let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let flows = exactly.map_or_else(|| flows_for(&memory), u64::from);
    change("nf_conntrack_buckets", flows / PER_BUCKET, |now| now < flows / PER_BUCKET);
    change("nf_conntrack_max", flows, |now| now < flows || (exactly.is_some() && now > flows));
}

/// How many flows a machine with this `/proc/meminfo` has room for.
fn flows_for(meminfo: &str) -> u64 {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    let kib = total.and_then(|rest| rest.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    (kib.unwrap_or(0) * 1024 / MEMORY_PART / FLOW_OCTETS).min(FLOWS_MOST)
}

/// Sets a value unless the present one is better.
fn change(name: &str, value: u64, is_worse: impl Fn(u64) -> bool) {
    let file = format!("{SETTINGS}/{name}");
    let Some(now) = read(name).filter(|now| is_worse(*now)) else { return };
    match fs::write(&file, value.to_string()) {
        Ok(()) => info!(setting = name, from = now, to = value, "room for flows is changed"),
        // In a network namespace of its own the table is the machine's.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            debug!(setting = name, now, "not ours to change");
        }
        Err(error) => info!(setting = name, now, %error, "not changed"),
    }
}

fn read(name: &str) -> Option<u64> {
    fs::read_to_string(format!("{SETTINGS}/{name}")).ok()?.trim().parse().ok()
}

/// Flows that connection tracking has now, and the most that it takes; `None` while it is not loaded.
#[must_use]
pub fn tracked_flows() -> Option<(u64, u64)> {
    Some((read("nf_conntrack_count")?, read("nf_conntrack_max")?))
}

/// Buckets of the table that connection tracking has.
pub(crate) fn buckets() -> Option<u64> {
    read("nf_conntrack_buckets")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flows_take_an_eighth_of_the_memory_and_no_more_than_there_can_be() {
        let rows = [
            ("MemTotal:       8388608 kB\nMemFree: 1 kB\n", 3_355_443),
            ("MemTotal:  1073741824 kB\n", FLOWS_MOST),
            ("", 0),
        ];
        for (meminfo, want) in rows {
            assert_eq!(flows_for(meminfo), want, "{meminfo:?}");
        }
    }
}
