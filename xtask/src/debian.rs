//! Debian packages that building, the lab and the tests need.

use crate::host::{self, Chatter};
use anyhow::{Result, bail};
use std::io::{BufRead as _, IsTerminal as _, Write as _};
use std::process::Command;

/// Packages that one thing needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Set {
    reason: &'static str,
    packages: &'static [&'static str],
}

/// `dataplane/build.rs` compiles the eBPF programs; `ring` and the linker need a C compiler.
pub(crate) const BUILD: Set = Set {
    reason: "to build",
    packages: &["build-essential", "clang", "libbpf-dev", "linux-libc-dev"],
};

/// `ip` and `tc`, `nft`, offload switches, `nsenter`, and `curl` for the lines that `demo --keep` prints.
pub(crate) const LAB: Set = Set {
    reason: "to run a lab",
    packages: &["iproute2", "nftables", "ethtool", "util-linux", "curl"],
};

/// `bpftool` spoils maps behind the data plane's back, to see them repaired; `curl` and `jq` run the commands of
/// `docs/api/guide.md`.
pub(crate) const TESTS: Set =
    Set { reason: "for the tests", packages: &["bpftool", "bash", "curl", "jq"] };

/// `dpkg-deb`, `dpkg-shlibdeps`, `strip`.
pub(crate) const PACKAGE: Set =
    Set { reason: "to make the Debian package", packages: &["dpkg-dev", "binutils", "man-db"] };

/// Disks and wall clocks of single nodes, for faults of those.
pub(crate) const CHAOS: Set =
    Set { reason: "for faults of disks and clocks", packages: &["e2fsprogs", "libfaketime"] };

/// The yardstick of the benchmark. Debian starts keepalived only where it finds a configuration.
pub(crate) const BENCH: Set =
    Set { reason: "to compare with keepalived", packages: &["keepalived", "fping"] };

/// The yardstick of replicated writes. Debian starts a server of its own on loopback where systemd runs.
pub(crate) const ETCD: Set = Set { reason: "to compare with etcd", packages: &["etcd-server"] };

/// The yardstick of DHCP, and the load that it is measured with.
pub(crate) const KEA: Set =
    Set { reason: "to compare with Kea", packages: &["kea-dhcp4-server", "kea-admin"] };

/// A machine for the kernel that Debian has, whose PPPoE and VLAN devices the lab's own may lack.
pub(crate) const VM: Set =
    Set { reason: "to run a virtual machine", packages: &["qemu-system-x86"] };

/// Debian's kernel as an ordinary process, with what loads its drivers and makes its disks.
pub(crate) const GUESTS: Set = Set {
    reason: "to test under Debian's kernel",
    packages: &["user-mode-linux", "kmod", "e2fsprogs"],
};

/// DHCP clients that are not ours, a relay agent for those behind a router, and `fping` that they are tried with.
pub(crate) const CLIENTS: Set = Set {
    reason: "to test with other DHCP clients",
    packages: &["isc-dhcp-client", "udhcpc", "dhcpcd-base", "isc-dhcp-relay", "fping"],
};

/// A browser that programs can drive.
pub(crate) const BROWSER: Set =
    Set { reason: "to test the console", packages: &["chromium", "chromium-driver"] };

/// What runs beside `bngd`. Debian's chrony is the time service of the machine from then on.
pub(crate) const COMPANIONS: Set = Set {
    reason: "to test the services beside bngd",
    packages: &[
        "chrony",
        "unbound",
        "dns-root-data",
        "bind9-dnsutils",
        "udhcpc",
        "knot",
        "wireguard-tools",
        "wireguard-go",
        "frr",
        "frr-pythontools",
        "charon-systemd",
        "strongswan-swanctl",
        "libstrongswan-standard-plugins",
        "libcharon-extra-plugins",
    ],
};

/// What the API changes on machines that have the package, and what lets it.
pub(crate) const MACHINES: Set = Set {
    reason: "to test what the API does to machines",
    packages: &["dbus", "polkitd", "openssh-server", "openssh-client"],
};

/// A RADIUS server that is not ours, and its client.
pub(crate) const RADIUS: Set = Set {
    reason: "to test with FreeRADIUS",
    packages: &["freeradius", "freeradius-rest", "freeradius-utils"],
};

/// Debian starts the services of these packages at once and with every boot; the lab needs only the programs.
const SERVICES: [(&str, &str); 7] = [
    ("charon-systemd", "strongswan"),
    ("freeradius", "freeradius"),
    ("isc-dhcp-relay", "isc-dhcp-relay"),
    ("kea-dhcp4-server", "kea-dhcp4-server"),
    ("knot", "knot"),
    ("openssh-server", "ssh"),
    ("unbound", "unbound"),
];
/// The routing daemons, whose BGP sessions the lab has between nodes and core. Debian does not start `bgpd` by itself.
pub(crate) const ROUTING: Set = Set { reason: "to test with FRR", packages: &["frr"] };

/// Installs what is missing of `sets`; says which packages, and why.
///
/// # Errors
/// When something is missing and cannot be installed; the message has the command to run.
pub(crate) fn ensure(sets: &[Set], chatter: Chatter) -> Result<()> {
    if !host::succeeds(Command::new("dpkg-query").arg("--version")) {
        let all: Vec<&str> = sets.iter().flat_map(|s| s.packages).copied().collect();
        chatter.say(&format!(
            "no dpkg here; what these Debian packages hold must be there: {}",
            all.join(" ")
        ));
        return Ok(());
    }
    let mut missing = Vec::new();
    for set in sets {
        let absent: Vec<&str> = set.packages.iter().copied().filter(|p| !is_installed(p)).collect();
        if !absent.is_empty() {
            chatter.say(&format!("missing {}: {}", set.reason, absent.join(" ")));
            missing.extend(absent);
        }
    }
    if missing.is_empty() {
        return Ok(());
    }
    let install = format!(
        "apt-get update && apt-get install -y --no-install-recommends {}",
        missing.join(" ")
    );
    if !host::is_root() {
        bail!("not root, so packages cannot be installed; run: sudo sh -c '{install}'");
    }
    if std::io::stdin().is_terminal() && !consents(&install)? {
        bail!("not installed; the command is: {install}");
    }
    // Old lists may still name what is needed, so a failed update alone stops nothing.
    if let Err(error) = apt(&["update"], chatter) {
        chatter.say(&format!("{error:#}; trying with the package lists that are there"));
    }
    apt(&[&["install", "-y", "--no-install-recommends"], missing.as_slice()].concat(), chatter)?;
    for (_, service) in SERVICES.iter().filter(|(package, _)| missing.contains(package)) {
        // Where services do not run, in a container, they refuse, and nothing is lost.
        host::succeeds(Command::new("systemctl").args(["disable", service]));
        host::succeeds(Command::new("update-rc.d").args([service, "disable"]));
        host::succeeds(Command::new("invoke-rc.d").args([service, "stop"]));
    }
    Ok(())
}

fn apt(args: &[&str], chatter: Chatter) -> Result<()> {
    host::check(
        Command::new("apt-get").args(args).env("DEBIAN_FRONTEND", "noninteractive"),
        chatter,
    )
}

/// Asks on standard error, so that standard output stays clean.
fn consents(install: &str) -> Result<bool> {
    eprint!("run `{install}`? [Y/n] ");
    std::io::stderr().flush()?;
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    Ok(matches!(answer.trim(), "" | "y" | "Y" | "yes"))
}

fn is_installed(package: &str) -> bool {
    let query =
        Command::new("dpkg-query").args(["-W", "-f", "${db:Status-Status}", package]).output();
    // Several architectures answer one after the other.
    query.is_ok_and(|out| out.status.success() && out.stdout.starts_with(b"installed"))
}
