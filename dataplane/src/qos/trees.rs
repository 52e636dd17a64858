//! The HTB trees of a port. Each has a lock, so a port with several transmit queues gets a tree for each, below an
//! mqprio root. `bpf/queues.h` directs a session's packets to its tree.
//!
//! mqprio maps a packet's priority to a transmit queue. Below `mq`, transmit packet steering (XPS) would choose the queue
//! instead, and only root can turn that off.

use crate::error::DataplaneError;
use crate::interfaces::devices::driver_of;
use crate::sys::tool::TC;
use std::fmt::Write as _;

/// Queue length for unclassified traffic.
const DIRECT_QUEUE_PACKETS: u32 = 1000;
/// Handle of a port's only tree.
const SINGLE: u16 = 1;
/// Handle of the first of several trees.
const FIRST: u16 = 0xffe0;
/// Handle of the mqprio root.
const ROOT: u16 = 0xfff0;
/// mqprio distinguishes this many priorities.
const TREES_MAX: u16 = 16;
/// Drivers that choose the transmit queue by flow, whatever the priority.
const OWN_QUEUE_SELECTION: [&str; 1] = ["vif"];

/// The number of a port's trees, a power of two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Trees(pub(crate) u16);

impl Trees {
    pub(crate) const ONE: Self = Self(1);

    /// Returns the handle of the tree for the session at `index`.
    pub(crate) fn handle(self, index: u32) -> u16 {
        match self {
            Self::ONE => SINGLE,
            Self(count) => FIRST + u16::try_from(index % u32::from(count)).unwrap_or(0),
        }
    }

    pub(super) fn is_handle(handle: u16) -> bool {
        handle == SINGLE || (FIRST..FIRST + TREES_MAX).contains(&handle)
    }

    /// Returns the trees that an interface has, or `None` if they are missing or incomplete.
    pub(super) async fn read(interface: &str) -> Result<Option<Self>, DataplaneError> {
        let root = root_of(interface).await?;
        if !root.starts_with(&format!("qdisc mqprio {ROOT:x}: ")) {
            return Ok(if is_ours(&root) { Some(Self::ONE) } else { None });
        }
        let parent = format!("{ROOT:x}:");
        let classes = TC.run(&["class", "show", "dev", interface, "parent", &parent], "").await?;
        Ok(Self::below_mqprio(&root, &classes))
    }

    /// Returns the trees below an mqprio root from the output of `tc`, or `None` if they are incomplete.
    fn below_mqprio(root: &str, classes: &str) -> Option<Self> {
        let last = (0..TREES_MAX)
            .take_while(|n| classes.contains(&format!("leaf {:x}:", FIRST + n)))
            .last()?;
        let trees = Self(last + 1);
        // A driver can reset the priority map when it is reconfigured.
        let root = root.split_whitespace().collect::<Vec<_>>().join(" ");
        let has_map = root.contains(&format!(" tc {} map {} ", trees.0, trees.priority_map()));
        if has_map { Some(trees) } else { None }
    }

    fn priority_map(self) -> String {
        let map: Vec<_> = (0..TREES_MAX).map(|priority| (priority % self.0).to_string()).collect();
        map.join(" ")
    }

    /// Gives an interface as many trees as it allows. Its classes are lost, unless it has one tree and allows no more.
    pub(super) async fn install(interface: &str) -> Result<Self, DataplaneError> {
        if Self::read(interface).await?.is_none() {
            Self::remove(interface).await?;
        }
        let ignores_priority =
            driver_of(interface).is_some_and(|d| OWN_QUEUE_SELECTION.contains(&&*d));
        if !ignores_priority {
            for trees in [TREES_MAX, 8, 4, 2].map(Self) {
                // This fails at its first line if the interface has fewer queues, or the kernel has no mqprio.
                if TC.run(&["-batch", "-"], &trees.mqprio_script(interface)).await.is_ok() {
                    return Ok(trees);
                }
            }
        }
        if Self::read(interface).await? != Some(Self::ONE) {
            TC.run(&["-batch", "-"], &htb_command(interface, "root", SINGLE)).await?;
        }
        Ok(Self::ONE)
    }

    fn mqprio_script(self, interface: &str) -> String {
        let count = self.0;
        let map = self.priority_map();
        let mut script = format!(
            "qdisc replace dev {interface} root handle {ROOT:x}: mqprio num_tc {count} map {map} queues"
        );
        // Writing to a String cannot fail.
        for queue in 0..count {
            let _ = write!(script, " 1@{queue}");
        }
        script.push_str(" hw 0\n");
        for n in 0..count {
            let parent = format!("parent {ROOT:x}:{:x}", n + 1);
            script.push_str(&htb_command(interface, &parent, FIRST + n));
        }
        script
    }

    /// Removes an interface's trees, if it has any.
    pub(crate) async fn remove(interface: &str) -> Result<(), DataplaneError> {
        if is_ours(&root_of(interface).await?) {
            TC.run(&["qdisc", "del", "dev", interface, "root"], "").await?;
        }
        Ok(())
    }
}

async fn root_of(interface: &str) -> Result<String, DataplaneError> {
    TC.run(&["qdisc", "show", "dev", interface, "root"], "").await
}

fn is_ours(root: &str) -> bool {
    [format!("qdisc htb {SINGLE:x}: "), format!("qdisc mqprio {ROOT:x}: ")]
        .iter()
        .any(|ours| root.starts_with(ours))
}

fn htb_command(interface: &str, parent: &str, handle: u16) -> String {
    format!(
        "qdisc replace dev {interface} {parent} handle {handle:x}: htb direct_qlen {DIRECT_QUEUE_PACKETS}\n"
    )
}
