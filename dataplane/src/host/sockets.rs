//! The ports that the host's own programs use.

use crate::interfaces::setup::read_sysctl;
use std::fs::File;
use std::io::{BufRead as _, BufReader};

const TCP: u8 = 6;
const UDP: u8 = 17;
/// `TCP_LISTEN`, as `/proc/net/tcp` prints it.
const LISTEN: &str = "0A";
/// The start of Linux's default `ip_local_port_range`.
const EPHEMERAL_FIRST: u16 = 32_768;

/// Returns the lowest port that the kernel chooses for a connection.
#[must_use]
pub fn first_ephemeral_port() -> u16 {
    let range = read_sysctl("net/ipv4/ip_local_port_range").unwrap_or_default();
    range.split_whitespace().next().and_then(|port| port.parse().ok()).unwrap_or(EPHEMERAL_FIRST)
}

/// Returns the protocol and port of each listening TCP socket and each UDP socket. An IPv6 socket may accept IPv4 too.
pub(crate) fn listeners() -> Vec<(u8, u16)> {
    let tables = [("tcp", TCP), ("tcp6", TCP), ("udp", UDP), ("udp6", UDP)];
    let of_table = |(table, protocol): (&str, u8)| {
        let file = File::open(format!("/proc/thread-self/net/{table}")).ok();
        let lines = file.into_iter().flat_map(|file| BufReader::new(file).lines().skip(1));
        // Listening sockets come first.
        lines.map_while(move |line| Some((protocol, port_of(&line.ok()?, protocol)?)))
    };
    tables.into_iter().flat_map(of_table).collect()
}

/// Returns the local port in a line of a table, unless it is that of a TCP connection.
fn port_of(line: &str, protocol: u8) -> Option<u16> {
    let mut fields = line.split_whitespace();
    let (local, state) = (fields.nth(1)?, fields.nth(1)?);
    let port = u16::from_str_radix(local.rsplit(':').next()?, 16).ok()?;
    (protocol == UDP || state == LISTEN).then_some(port)
}
