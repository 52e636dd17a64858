//! The cases: kernels, NICs and settings, and the XDP mode that each must get.

use anyhow::{Result, ensure};

/// A Debian release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Release {
    Bookworm,
    Trixie,
}

impl Release {
    pub(super) fn codename(self) -> &'static str {
        match self {
            Self::Bookworm => "bookworm",
            Self::Trixie => "trixie",
        }
    }

    fn kernel(self) -> &'static str {
        match self {
            Self::Bookworm => "6.1",
            Self::Trixie => "6.12",
        }
    }
}

/// The settings of a guest that are fixed at boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Machine {
    pub(super) release: Release,
    pub(super) cpus: u32,
    /// CPUs that could be plugged in, including those that are.
    pub(super) possible_cpus: u32,
}

/// An emulated NIC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Nic {
    Igb,
    E1000e,
    /// With two queues.
    Virtio,
}

impl Nic {
    pub(super) const ALL: [Self; 3] = [Self::Igb, Self::E1000e, Self::Virtio];

    /// The kernel module.
    pub(super) fn driver(self) -> &'static str {
        match self {
            Self::Igb => "igb",
            Self::E1000e => "e1000e",
            Self::Virtio => "virtio_net",
        }
    }
}

/// The devices that `bngd.toml` names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    Plain,
    /// The access port is an active-backup bond of two NICs.
    AccessBond,
    /// The access port is a VLAN device.
    AccessVlan,
    /// The core port is a VLAN device.
    CoreVlan,
}

/// The ports and data plane settings of a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ports {
    pub(super) access: Nic,
    pub(super) core: Nic,
    pub(super) layout: Layout,
    pub(super) core_mtu_bytes: usize,
    /// Queues of each NIC, if not the driver's default.
    pub(super) queues: Option<u32>,
    /// `xdp` and `shaper` of `bngd.toml`.
    pub(super) xdp: &'static str,
    pub(super) shaper: &'static str,
    /// Whether VLAN stripping is turned on while the daemon runs.
    pub(super) changes_offload: bool,
    /// Whether the PPP subscribers arrive in an L2TP tunnel on the core port.
    pub(super) has_tunnel: bool,
    /// The XDP mode that all ports must get.
    pub(super) mode: &'static str,
}

impl Ports {
    /// Returns the MTU of the PPP subscribers.
    pub(super) fn ppp_mtu_bytes(&self) -> usize {
        if self.has_tunnel { 1460 } else { 1492 }
    }
}

/// The kind of test in a case.
#[derive(Clone, Copy, Debug)]
pub(super) enum Test {
    /// One node forwards bursts, TCP and overload.
    Forwarding(Ports),
    /// The guest takes over under traffic, and then loses power.
    Failover(Ports),
    /// The objects of both compilers are loaded.
    Compilers,
    /// The data plane's kernel tests run.
    KernelTests,
}

/// A test on a machine.
#[derive(Clone, Copy, Debug)]
pub(super) struct Case {
    pub(super) machine: Machine,
    label: &'static str,
    pub(super) test: Test,
}

impl Case {
    /// Returns a name such as `6.12/igb-jumbo`.
    pub(super) fn name(&self) -> String {
        format!("{}/{}", self.machine.release.kernel(), self.label)
    }
}

/// The MTU of a core with jumbo frames.
pub(super) const JUMBO_MTU_BYTES: usize = 9000;
const NATIVE: &str = "native";
const GENERIC: &str = "generic";

const IGB: Ports = Ports {
    access: Nic::Igb,
    core: Nic::Igb,
    layout: Layout::Plain,
    core_mtu_bytes: 1500,
    queues: None,
    xdp: "auto",
    shaper: "cake",
    changes_offload: false,
    has_tunnel: false,
    mode: NATIVE,
};
/// This driver has no native XDP.
const E1000E: Ports = Ports { access: Nic::E1000e, core: Nic::E1000e, mode: GENERIC, ..IGB };
const VIRTIO: Ports = Ports { access: Nic::Virtio, core: Nic::Virtio, ..IGB };
/// igb has no multi-buffer XDP.
const IGB_JUMBO: Ports = Ports { core_mtu_bytes: JUMBO_MTU_BYTES, mode: GENERIC, ..IGB };

const fn policed(ports: Ports) -> Ports {
    Ports { shaper: "policer", ..ports }
}

/// Returns all cases. Those of one machine are adjacent, so that it boots once. The failover must be last.
fn all() -> Vec<Case> {
    use Test::{Compilers, Failover, Forwarding, KernelTests};
    let bookworm = Machine { release: Release::Bookworm, cpus: 2, possible_cpus: 2 };
    let trixie = Machine { release: Release::Trixie, ..bookworm };
    let large = Machine { cpus: 4, possible_cpus: 128, ..trixie };
    let bond = Ports { layout: Layout::AccessBond, ..IGB };
    let virtio_jumbo = Ports { core_mtu_bytes: JUMBO_MTU_BYTES, ..VIRTIO };
    let vlan = |layout, ports| Forwarding(Ports { layout, mode: GENERIC, ..ports });
    let generic = Ports { xdp: GENERIC, mode: GENERIC, ..policed(VIRTIO) };
    let rows = [
        (trixie, "igb-jumbo", Forwarding(IGB_JUMBO)),
        (trixie, "igb-rxvlan", Forwarding(Ports { changes_offload: true, ..IGB })),
        (trixie, "igb-bond", Forwarding(policed(bond))),
        (trixie, "igb-core-vlan", vlan(Layout::CoreVlan, policed(IGB))),
        (trixie, "e1000e", Forwarding(policed(E1000E))),
        (trixie, "virtio-jumbo", Forwarding(virtio_jumbo)),
        (trixie, "igb-l2tp", Forwarding(Ports { has_tunnel: true, ..IGB })),
        (trixie, "compilers", Compilers),
        (bookworm, "igb-one-queue", Forwarding(Ports { queues: Some(1), ..policed(IGB) })),
        (bookworm, "igb-bond", Forwarding(Ports { mode: GENERIC, ..bond })),
        (bookworm, "igb-to-e1000e", Forwarding(Ports { access: Nic::Igb, ..E1000E })),
        (bookworm, "virtio-native", Forwarding(Ports { xdp: NATIVE, ..VIRTIO })),
        (bookworm, "virtio-generic", Forwarding(generic)),
        (bookworm, "virtio-access-vlan", vlan(Layout::AccessVlan, VIRTIO)),
        (bookworm, "virtio-l2tp", Forwarding(Ports { has_tunnel: true, ..generic })),
        (bookworm, "compilers", Compilers),
        (bookworm, "kernel-tests", KernelTests),
        (large, "virtio-4-of-128-cpus", Forwarding(policed(VIRTIO))),
        (trixie, "igb-failover", Failover(IGB)),
    ];
    rows.into_iter().map(|(machine, label, test)| Case { machine, label, test }).collect()
}

/// Returns the cases whose name contains one of `words`, or all without words.
///
/// # Errors
/// Fails if a word matches no case.
pub(super) fn select(words: &[String]) -> Result<Vec<Case>> {
    let mut cases = all();
    let names: Vec<String> = cases.iter().map(Case::name).collect();
    for word in words {
        let is_known = names.iter().any(|name| name.contains(word));
        ensure!(is_known, "no case matches {word:?}; the cases are: {}", names.join(", "));
    }
    cases.retain(|case| words.is_empty() || words.iter().any(|word| case.name().contains(word)));
    Ok(cases)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_selects_only_its_case_and_an_unknown_word_is_refused() {
        for case in all() {
            assert_eq!(select(&[case.name()]).unwrap().len(), 1, "{}", case.name());
        }
        assert!(select(&["mlx5".to_owned()]).unwrap_err().to_string().contains("6.12/igb-jumbo"));
    }
}
