//! Debian packages required by the build, the labs and the tests.

mod chrony;
mod services;

use crate::archive::{Archive, BOOKWORM_SUITES};
use crate::host::{self, LogTarget};
use anyhow::{Result, bail};
use std::io::{BufRead as _, IsTerminal as _, Write as _};
use std::process::Command;

/// The packages required for one purpose.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PackageSet {
    reason: &'static str,
    pub(crate) packages: &'static [&'static str],
}

/// `dataplane/build.rs` compiles the eBPF programs; `ring` and the linker need a C compiler.
pub(crate) const BUILD: PackageSet = PackageSet {
    reason: "to build",
    packages: &["build-essential", "clang", "libbpf-dev", "linux-libc-dev"],
};

/// `ip` and `tc`, `nft`, offload switches, `nsenter`, and `curl` for the lines that `demo --keep` prints.
pub(crate) const LAB: PackageSet = PackageSet {
    reason: "to run a lab",
    packages: &["iproute2", "nftables", "ethtool", "util-linux", "curl"],
};

/// `bpftool` corrupts maps to test drift repair; `curl` and `jq` run the commands of `docs/api/guide.md`.
pub(crate) const TESTS: PackageSet =
    PackageSet { reason: "for the tests", packages: &["bpftool", "bash", "curl", "jq", "xl2tpd"] };

/// `dpkg-deb`, `dpkg-shlibdeps`, `strip`.
pub(crate) const PACKAGE: PackageSet = PackageSet {
    reason: "to build the Debian package, and to install it with what it recommends",
    packages: &["dpkg-dev", "binutils", "man-db", "conntrack"],
};

/// `mmdebstrap`, and BusyBox for its DHCP server.
pub(crate) const BOOTSTRAP: PackageSet = PackageSet {
    reason: "to test the package on fresh Debian hosts",
    packages: &["mmdebstrap", "busybox"],
};

/// Per-node file systems and fake clocks, for disk and clock fault injection.
pub(crate) const CHAOS: PackageSet = PackageSet {
    reason: "to inject disk and clock faults",
    packages: &["e2fsprogs", "libfaketime"],
};

/// Baseline of the failover benchmark. Debian starts keepalived only if it is configured.
pub(crate) const KEEPALIVED: PackageSet =
    PackageSet { reason: "to compare with keepalived", packages: &["keepalived", "fping"] };

/// Baseline for replicated writes.
pub(crate) const ETCD: PackageSet =
    PackageSet { reason: "to compare with etcd", packages: &["etcd-server"] };

/// Baseline of the DHCP benchmark, and its load generator `perfdhcp`.
pub(crate) const KEA: PackageSet =
    PackageSet { reason: "to compare with Kea", packages: &["kea-dhcp4-server", "kea-admin"] };

/// QEMU, to run Debian's kernel: the host kernel may lack PPPoE and VLAN support.
pub(crate) const VM: PackageSet =
    PackageSet { reason: "to run a virtual machine", packages: &["qemu-system-x86", "kmod"] };

/// `depmod` on the host and `modprobe` in the guests of the hardware lab, which use the host's programs.
pub(crate) const MODULES: PackageSet =
    PackageSet { reason: "to load a guest's kernel modules", packages: &["kmod"] };

/// `promtool`.
pub(crate) const PROMETHEUS: PackageSet =
    PackageSet { reason: "to test the alert rules", packages: &["prometheus"] };

/// Debian's checker of packages.
pub(crate) const LINTIAN: PackageSet =
    PackageSet { reason: "to check the Debian package", packages: &["lintian"] };

/// Suricata 7, which Debian 12 has only in its backports.
pub(crate) const SURICATA: PackageSet =
    PackageSet { reason: "to test intrusion detection", packages: &["suricata"] };

/// The compilers of Debian 12 and 13, with which the eBPF programs must load.
pub(crate) const COMPILERS: [PackageSet; 2] = [
    PackageSet { reason: "to compile as on Debian 12", packages: &["clang-14"] },
    PackageSet { reason: "to compile as on Debian 13", packages: &["clang-19"] },
];

/// User-mode Linux, with the tools to load its modules and create its disks.
pub(crate) const GUESTS: PackageSet = PackageSet {
    reason: "to test under Debian's kernel",
    packages: &["user-mode-linux", "kmod", "e2fsprogs"],
};

/// Third-party DHCP clients, a relay agent, and `fping` to check connectivity.
pub(crate) const DHCP_CLIENTS: PackageSet = PackageSet {
    reason: "to test with third-party DHCP clients",
    packages: &["isc-dhcp-client", "udhcpc", "dhcpcd-base", "isc-dhcp-relay", "fping"],
};

/// A browser and its WebDriver server.
pub(crate) const BROWSER: PackageSet = PackageSet {
    reason: "to test the web console",
    packages: &["chromium", "chromium-driver", "chromium-headless-shell", "tshark"],
};

/// The managed services and their clients. Of chrony, only the programs are installed.
pub(crate) const MANAGED_SERVICES: PackageSet = PackageSet {
    reason: "to test the managed services",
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

/// sshd, which the host management API configures, and D-Bus and polkit, which authorize the changes.
pub(crate) const HOST_MANAGEMENT: PackageSet = PackageSet {
    reason: "to test host management",
    packages: &[
        "dbus",
        "polkitd",
        "openssh-server",
        "openssh-client",
        "openssl",
        "ca-certificates",
    ],
};

/// FreeRADIUS and its client tools.
pub(crate) const RADIUS: PackageSet = PackageSet {
    reason: "to test with FreeRADIUS",
    packages: &["freeradius", "freeradius-rest", "freeradius-utils"],
};

/// A LAC, and the decoder of its control messages.
pub(crate) const L2TP: PackageSet =
    PackageSet { reason: "to test L2TP", packages: &["l2tpns", "tshark", "fping"] };

/// The gateway that subscribers move from, and the recorder of its RADIUS traffic.
pub(crate) const OLD_GATEWAY: PackageSet =
    PackageSet { reason: "to test a migration", packages: &["dnsmasq-base", "l2tpns", "tcpdump"] };

/// An SMTP server, an ACME CA and a Redis server.
pub(crate) const OUTSIDE_SERVERS: PackageSet = PackageSet {
    reason: "to test email, ACME and Valkey",
    packages: &["python3-aiosmtpd", "pebble", "redis-server"],
};

/// Collectors for the assignment log and for flows, and a traffic generator.
pub(crate) const COLLECTORS: PackageSet =
    PackageSet { reason: "to test syslog and IPFIX", packages: &["rsyslog", "nfdump", "iperf3"] };

/// The SNMP agent, its clients and a trap receiver.
pub(crate) const SNMP: PackageSet =
    PackageSet { reason: "to test SNMP", packages: &["snmpd", "snmp", "snmptrapd"] };

/// FRR and BIRD, for routing between the nodes and the core. Debian does not start `bgpd` by default.
pub(crate) const ROUTING: PackageSet = PackageSet {
    reason: "to test with FRR and BIRD",
    packages: &["frr", "frr-pythontools", "bird2", "fping"],
};

/// Everything that `cargo xtask test` installs at its start.
pub(crate) const ALL_TESTS: &[PackageSet] = &[
    LAB,
    TESTS,
    CHAOS,
    DHCP_CLIENTS,
    MANAGED_SERVICES,
    RADIUS,
    L2TP,
    OLD_GATEWAY,
    COLLECTORS,
    SNMP,
    OUTSIDE_SERVERS,
    ROUTING,
    BROWSER,
    VM,
    GUESTS,
    PACKAGE,
    HOST_MANAGEMENT,
    PROMETHEUS,
];

/// The arguments of apt-get for an installation.
const INSTALL: [&str; 3] = ["install", "-y", "--no-install-recommends"];

/// Installs the missing packages of `sets` and prints why each is needed.
///
/// # Errors
/// When a missing package cannot be installed. The message contains the command to run.
pub(crate) fn ensure(sets: &[PackageSet], log: LogTarget) -> Result<()> {
    if !host::succeeds(Command::new("dpkg-query").arg("--version")) {
        let all: Vec<&str> = sets.iter().flat_map(|s| s.packages).copied().collect();
        log.print(&format!(
            "dpkg not found; install the equivalents of these Debian packages: {}",
            all.join(" ")
        ));
        return Ok(());
    }
    let mut missing = Vec::new();
    for set in sets {
        let absent: Vec<&str> = set.packages.iter().copied().filter(|p| !is_installed(p)).collect();
        if !absent.is_empty() {
            log.print(&format!("missing {}: {}", set.reason, absent.join(" ")));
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
        bail!("installing packages requires root; run: sudo sh -c '{install}'");
    }
    confirm(&install)?;
    // Stale package lists may be good enough, so a failed update is not fatal.
    if let Err(error) = host::check(Command::new("apt-get").arg("update"), log) {
        log.print(&format!("{error:#}; continuing with the existing package lists"));
    }
    if missing.contains(&"l2tpns") {
        // It must not run even briefly: it opens ports and changes the host's network settings.
        host::succeeds(Command::new("systemctl").args(["mask", "--runtime", "l2tpns"]));
    }
    let mut arguments = Vec::new();
    for package in missing {
        match package {
            chrony::PACKAGE => arguments.push(chrony::repack(log)?),
            _ => arguments.push(package.to_owned()),
        }
    }
    let mut install = Command::new("apt-get");
    install.args(INSTALL).args(arguments);
    services::install_without(&mut install, log)
}

/// Like [`ensure`], but on Debian 12 it takes the packages from the backports. The host's apt sources stay as they are.
///
/// # Errors
/// When a missing package cannot be installed.
pub(crate) fn ensure_backport(set: PackageSet, log: LogTarget) -> Result<()> {
    if !is_bookworm() || set.packages.iter().all(|package| is_installed(package)) {
        return ensure(&[set], log);
    }
    let backports = BOOKWORM_SUITES[1];
    log.print(&format!("missing {}: {}", set.reason, set.packages.join(" ")));
    confirm(&format!("apt-get install -t {backports} {}", set.packages.join(" ")))?;
    let archive = Archive::backports()?;
    host::check(archive.command("apt-get").arg("update"), log)?;
    let mut install = archive.command("apt-get");
    install.args(["-o", "Dir::State::status=/var/lib/dpkg/status"]);
    install.args(INSTALL).args(["--no-remove", "-t", backports]).args(set.packages);
    services::install_without(&mut install, log)
}

/// Returns whether this host runs Debian 12.
pub(crate) fn is_bookworm() -> bool {
    std::fs::read_to_string("/etc/os-release").is_ok_and(|text| text.contains(BOOKWORM_SUITES[0]))
}

/// Installs the sets that this release of Debian has, and logs the others.
pub(crate) fn ensure_available(sets: &[PackageSet], log: LogTarget) {
    for set in sets {
        if let Err(error) = ensure(&[*set], log) {
            log.print(&format!("cannot install the packages {}: {error:#}", set.reason));
        }
    }
}

/// On a terminal, asks before `install` runs. The prompt goes to standard error, so that standard output stays clean.
///
/// # Errors
/// When the user declines.
pub(crate) fn confirm(install: &str) -> Result<()> {
    if !std::io::stdin().is_terminal() {
        return Ok(());
    }
    eprint!("run `{install}`? [Y/n] ");
    std::io::stderr().flush()?;
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    if !matches!(answer.trim(), "" | "y" | "Y" | "yes") {
        bail!("installation declined; to install manually, run: {install}");
    }
    Ok(())
}

fn is_installed(package: &str) -> bool {
    if package == chrony::PACKAGE {
        return chrony::is_installed();
    }
    let query =
        Command::new("dpkg-query").args(["-W", "-f", "${db:Status-Status}", package]).output();
    // A multi-arch package prints one status per architecture.
    query.is_ok_and(|out| out.status.success() && out.stdout.starts_with(b"installed"))
}
