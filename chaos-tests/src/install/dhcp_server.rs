//! A third-party DHCP server for the hosts of the package test.

use crate::lab::topology::WORK_DIR;
use anyhow::{Context as _, Result};
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// BusyBox's `udhcpd`. Dropping it stops the server.
pub(super) struct DhcpServer(Child);

impl DhcpServer {
    /// Starts a server in a namespace, with these lines of `udhcpd.conf`.
    pub(super) fn start(namespace: &str, settings: &str) -> Result<Self> {
        let file = Path::new(WORK_DIR).join(format!("udhcpd-{namespace}.conf"));
        let leases = file.with_extension("leases");
        std::fs::write(&leases, "")?;
        let pid_file = file.with_extension("pid");
        let common = format!("lease_file {}\npidfile {}\n", leases.display(), pid_file.display());
        std::fs::write(&file, format!("{common}option subnet 255.255.255.0\n{settings}"))?;
        let child = Command::new("ip")
            // `-a` shortens the wait for an ARP reply before each offer, in milliseconds.
            .args(["netns", "exec", namespace, "busybox", "udhcpd", "-f", "-a", "100"])
            .arg(&file)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        child.map(Self).context("cannot start udhcpd")
    }
}

impl Drop for DhcpServer {
    fn drop(&mut self) {
        // Both fail only if the server has ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
