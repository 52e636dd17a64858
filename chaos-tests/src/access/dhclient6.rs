//! ISC's DHCPv6 client, run on a host that already has an IPv4 lease.

use super::clients::inside;
use crate::lab::netns::run;
use crate::lab::topology::{TARGET6, WORK_DIR};
use anyhow::{Context as _, Result};
use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Stdio};

/// Hook script that logs each event and configures the address and the first address of the prefix.
const SCRIPT: &str = r#"#!/bin/sh
echo "$reason $new_ip6_address $new_ip6_prefix" >> LOG
case $reason in
BOUND6 | RENEW6 | REBIND6)
    [ -n "$new_ip6_address" ] && ip addr replace "$new_ip6_address/128" dev acc nodad
    [ -n "$new_ip6_prefix" ] && ip addr replace "${new_ip6_prefix%%/*}1/128" dev lo nodad ;;
esac
exit 0
"#;

/// The running client, killed on drop.
pub(super) struct Dhclient6 {
    ns: String,
    dir: PathBuf,
    child: Child,
}

impl Dhclient6 {
    /// Starts the client in a namespace whose link is up.
    ///
    /// # Errors
    /// Fails if the configuration cannot be written or the process does not start.
    pub(super) fn start(ns: &str) -> Result<Self> {
        let dir = PathBuf::from(WORK_DIR).join(format!("dhclient6-{ns}"));
        std::fs::create_dir_all(&dir)?;
        let log = dir.join("events").display().to_string();
        std::fs::write(&log, "")?;
        let script = dir.join("script");
        std::fs::write(&script, SCRIPT.replace("LOG", &log))?;
        run("chmod", &["755", &script.display().to_string()])?;
        let mut command = inside(ns);
        // Both an address and a prefix.
        command.args(["dhclient", "-6", "-N", "-P", "-d"]);
        for (flag, file) in [("-cf", "conf"), ("-lf", "leases"), ("-pf", "pid"), ("-sf", "script")]
        {
            command.arg(flag).arg(dir.join(file));
        }
        std::fs::write(dir.join("conf"), "")?;
        std::fs::write(dir.join("leases"), "")?;
        let out = File::create(dir.join("out"))?;
        let command = command.arg("acc").stdin(Stdio::null());
        let child = command.stdout(out.try_clone()?).stderr(out).spawn();
        let child = child.context("cannot start dhclient -6")?;
        Ok(Self { ns: ns.to_owned(), dir, child })
    }

    /// Returns the events that its script has logged.
    pub(super) fn events(&self) -> String {
        std::fs::read_to_string(self.dir.join("events")).unwrap_or_default()
    }

    /// Number of times that it bound or renewed a delegated prefix.
    pub(super) fn answers(&self) -> usize {
        self.events().lines().filter_map(prefix_of).count()
    }

    /// Sends a ping to the target from an address of the delegated prefix, and returns that address.
    ///
    /// # Errors
    /// Fails if there is no prefix, or there is no reply.
    pub(super) fn ping(&self) -> Result<String> {
        let events = self.events();
        let prefix = events.lines().rev().find_map(prefix_of);
        let prefix = prefix.with_context(|| format!("no prefix; events: {events:?}"))?;
        let source = format!("{prefix}1");
        ping6(&self.ns, &["-S", &source]).with_context(|| format!("from {source}"))?;
        Ok(source)
    }
}

/// Returns the network address of the prefix in a bind, renew or rebind event.
fn prefix_of(event: &str) -> Option<&str> {
    let (reason, rest) = event.split_once(' ')?;
    let (network, _len) = rest.split_whitespace().next_back()?.split_once('/')?;
    matches!(reason, "BOUND6" | "RENEW6" | "REBIND6").then_some(network)
}

/// Sends one ping to the target from a namespace.
///
/// # Errors
/// Fails if there is no reply.
pub(super) fn ping6(ns: &str, options: &[&str]) -> Result<()> {
    ping6_at(ns, options, &TARGET6.to_string())
}

/// Like [`ping6`], to `target`.
///
/// # Errors
/// Fails if there is no reply.
pub(super) fn ping6_at(ns: &str, options: &[&str], target: &str) -> Result<()> {
    let net = format!("--net=/run/netns/{ns}");
    let ping = [&net, "fping", "-6", "-q", "-r", "0", "-t", "300"];
    run("nsenter", &[&ping, options, &[target]].concat()).map(drop)
}

impl Drop for Dhclient6 {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lease_events_with_a_prefix_yield_one() {
        assert_eq!(prefix_of("BOUND6  2001:db8:7100:100::/56"), Some("2001:db8:7100:100::"));
        assert_eq!(prefix_of("RENEW6 2001:db8::5 2001:db8:71::/56"), Some("2001:db8:71::"));
        assert_eq!(prefix_of("RENEW6 2001:db8::5 "), None);
        assert_eq!(prefix_of("EXPIRE6  2001:db8:7100:100::/56"), None);
        assert_eq!(prefix_of("PREINIT6  "), None);
    }
}
