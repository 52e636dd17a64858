//! Root file systems of fresh Debian servers, on which the package test boots its machines.

use crate::archive::{self, cached};
use crate::debian;
use crate::host::{self, LogTarget};
use anyhow::Result;
use std::path::PathBuf;
use std::process::Command;

/// The packages of every server: an init system, basic tools, and those that Tandem's package depends on and recommends.
const INSTALLED: &str = "systemd-sysv,udev,dbus,netbase,procps,python3,\
    ca-certificates,iproute2,nftables,tzdata,conntrack,ethtool,polkitd";
/// The arguments of `apt-get install` with which the lab makes its kinds of host. The machines have no Internet, so the
/// packages wait in apt's cache.
const DOWNLOADED: [&str; 2] = [
    "--install-recommends ifupdown",
    "--no-install-recommends netplan.io ufw firewalld sudo openssh-server",
];

/// Returns the root file system of a release such as `trixie`. It is built under `target/roots` only once.
///
/// # Errors
/// When the archive is unreachable, or this process may not use `chroot`.
pub(crate) fn of_release(release: &str, log: LogTarget) -> Result<PathBuf> {
    let root = host::target_dir()?.join("roots").join(release);
    cached(&root, |dir| {
        debian::ensure(&[debian::BOOTSTRAP], log)?;
        let mut command = Command::new("mmdebstrap");
        command.args(["--mode=root", "--variant=apt", "--skip=cleanup/apt"]);
        command.arg(format!("--include={INSTALLED}"));
        for packages in DOWNLOADED {
            let download = format!("apt-get install --yes --download-only {packages}");
            command.arg(format!("--customize-hook=chroot \"$1\" {download}"));
        }
        host::check(command.arg(release).arg(dir).arg(archive::source(release)), log)
    })?;
    Ok(root)
}
