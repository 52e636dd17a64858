//! DHCP load generator: Kea's perfdhcp, with the same command line for every server.

use anyhow::{Context as _, Result, bail};
use std::process::Stdio;
use tokio::process::Command;

/// Address of each server on its own switch.
pub(super) const SERVER: &str = "10.64.0.1";
/// The relay agent address that perfdhcp uses.
pub(super) const RELAY: &str = "10.64.0.2";
/// Prefix length of the network of server, relay and clients.
pub(super) const PREFIX_LEN: u8 = 10;
/// The lease range: about four million addresses, so no server has to search for a free one.
pub(super) const RANGE: (&str, &str) = ("10.65.0.0", "10.126.255.255");
/// Time that perfdhcp waits for replies after the last DISCOVER.
const LATE_US: &str = "200000";
/// Exit code of perfdhcp when replies were missing.
const WITH_DROPS: i32 = 3;

/// Offered load: exchanges per second, and duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Offer {
    pub(super) per_s: u32,
    pub(super) seconds: u32,
}

impl Offer {
    /// Number of distinct clients needed: one per exchange, plus one second of overrun.
    pub(super) fn clients(self) -> u32 {
        self.per_s * (self.seconds + 1)
    }
}

/// Result of a perfdhcp run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Exchanges {
    /// DISCOVERs sent.
    pub(super) begun: u64,
    /// ACKs received.
    pub(super) done: u64,
    /// ACKs per second, as reported by perfdhcp.
    pub(super) per_s: f64,
}

/// Runs perfdhcp in a namespace. Calls with different `turn` values use disjoint clients.
///
/// # Errors
/// Returns an error if perfdhcp fails or its report cannot be parsed.
pub(super) async fn run(ns: &str, turn: u8, offer: Offer) -> Result<Exchanges> {
    let out = Command::new("nsenter")
        .arg(format!("--net=/run/netns/{ns}"))
        .args(["perfdhcp", "-4", "-l", "acc", "-W", LATE_US])
        .args(["-b", &format!("mac=02:0c:{turn:02x}:00:00:00")])
        .args(["-R", &offer.clients().to_string()])
        .args(["-r", &offer.per_s.to_string()])
        .args(["-p", &offer.seconds.to_string()])
        .arg(SERVER)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await
        .context("cannot run perfdhcp; is the package kea-admin installed?")?;
    let output = String::from_utf8_lossy(&out.stdout);
    if !out.status.success() && out.status.code() != Some(WITH_DROPS) {
        bail!("perfdhcp: {}: {output}{}", out.status, String::from_utf8_lossy(&out.stderr));
    }
    parse(&output).with_context(|| format!("cannot parse the output of perfdhcp: {output}"))
}

fn parse(output: &str) -> Option<Exchanges> {
    let (_, discovers) = output.split_once("DISCOVER-OFFER***")?;
    let (_, requests) = discovers.split_once("REQUEST-ACK***")?;
    Some(Exchanges {
        begun: word_after(discovers, "sent packets:")?.parse().ok()?,
        done: word_after(requests, "received packets:")?.parse().ok()?,
        per_s: word_after(output, "Rate:")?.parse().ok()?,
    })
}

fn word_after<'a>(text: &'a str, mark: &str) -> Option<&'a str> {
    text.split_once(mark)?.1.split_whitespace().next()
}

#[cfg(test)]
mod tests {
    use super::*;

    const OUTPUT: &str = "Running: perfdhcp -4 -l acc -r 10 -p 1 10.64.0.1\n\
        Scenario: basic.\nMulti-thread mode enabled.\n\
        ***Rate statistics***\nRate: 8.17272 4-way exchanges/second, expected rate: 10\n\n\
        ***Malformed Packets***\nMalformed packets: 0\n\
        ***Statistics for: DISCOVER-OFFER***\nsent packets: 11\nreceived packets: 10\ndrops: 1\n\
        drops ratio: 9 %\norphans: 0\n\n\
        ***Statistics for: REQUEST-ACK***\nsent packets: 10\nreceived packets: 9\ndrops: 1\n";

    #[test]
    fn rate_and_counts_are_read_from_the_report() {
        let want = Exchanges { begun: 11, done: 9, per_s: 8.17272 };
        assert_eq!(parse(OUTPUT), Some(want));
        assert_eq!(parse("perfdhcp: no such interface"), None);
    }
}
