//! The ports that the host's own programs use.

use crate::interfaces::setup::read_sysctl;
use std::fs::File;
use std::io::{BufRead as _, BufReader};

const TCP: u8 = 6;
const UDP: u8 = 17;
/// `TCP_LISTEN`, as `/proc/net/tcp` prints it.
const LISTEN: &str = "0A";
/// Linux's default `ip_local_port_range`.
const EPHEMERAL: EphemeralPorts = EphemeralPorts { first: 32_768, last: 60_999 };
const RESERVED: &str = "net/ipv4/ip_local_reserved_ports";

/// The ports that the kernel chooses from for a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EphemeralPorts {
    /// The lowest.
    pub first: u16,
    /// The highest.
    pub last: u16,
}

impl EphemeralPorts {
    /// The host keeps at least this many.
    pub const KEPT: u16 = 4096;

    /// Reads `ip_local_port_range`.
    #[must_use]
    pub fn read() -> Self {
        let range = read_sysctl("net/ipv4/ip_local_port_range").unwrap_or_default();
        let mut ports = range.split_whitespace().filter_map(|port| port.parse().ok());
        ports.next().zip(ports.next()).map_or(EPHEMERAL, |(first, last)| Self { first, last })
    }

    /// Returns whether CGNAT can have all ports up to `last_port`.
    #[must_use]
    pub fn can_spare(self, last_port: u16) -> bool {
        last_port < self.first || self.last.saturating_sub(last_port) >= Self::KEPT
    }

    /// Keeps the kernel from choosing ports up to `last_port`, if it can spare them. Returns the lowest port that the
    /// kernel still chooses.
    pub(crate) fn reserve(self, last_port: u16) -> u16 {
        if last_port < self.first || !self.can_spare(last_port) {
            return self.first;
        }
        let reserved = read_sysctl(RESERVED).unwrap_or_default();
        if !reserved.split(',').any(|range| covers(range, self.first, last_port)) {
            // The kernel joins this with the operator's ranges.
            let all = format!("{}-{last_port},{reserved}", self.first);
            if let Err(error) =
                std::fs::write(format!("/proc/sys/{RESERVED}"), all.trim_end_matches(','))
            {
                tracing::warn!(%error, "cannot reserve CGNAT's ports, so the host keeps them");
                return self.first;
            }
        }
        last_port + 1
    }
}

/// Whether a reserved range such as `1000-2000`, or a single port, includes all ports from `from` to `to`.
fn covers(range: &str, from: u16, to: u16) -> bool {
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    first.parse().is_ok_and(|first: u16| first <= from)
        && last.parse().is_ok_and(|last: u16| last >= to)
}

/// Returns the protocol and port of each listening TCP socket and each UDP socket. An IPv6 socket may accept IPv4 too.
pub(crate) fn listeners() -> Vec<(u8, u16)> {
    let mut found = Vec::new();
    for (table, protocol) in [("tcp", TCP), ("tcp6", TCP), ("udp", UDP), ("udp6", UDP)] {
        let Ok(file) = File::open(format!("/proc/thread-self/net/{table}")) else { continue };
        for line in BufReader::new(file).lines().skip(1).map_while(Result::ok) {
            // Listening sockets come first, so the first connection ends the search.
            let Some(port) = port_of(&line, protocol) else { break };
            found.push((protocol, port));
        }
    }
    found
}

/// Returns the local port in a line of a table, unless it is that of a TCP connection.
fn port_of(line: &str, protocol: u8) -> Option<u16> {
    let mut fields = line.split_whitespace();
    // A line starts with its number, the local address, the remote address and the state.
    let local = fields.nth(1)?;
    let state = fields.nth(1)?;
    let port = u16::from_str_radix(local.rsplit(':').next()?, 16).ok()?;
    if protocol == UDP || state == LISTEN { Some(port) } else { None }
}
