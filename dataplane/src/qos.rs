//! Per-session traffic shaping with HTB classes, programmed through `tc`.

mod class;
mod leaf;
mod shaped;
mod trees;

pub(crate) use class::{Class, backlogged, classes};
pub use shaped::Shaped;
pub(crate) use trees::Trees;

use crate::config::Shaper;
use crate::config::limit::Limit;
use crate::config::overhead::Overhead;
use crate::ebpf::abi::has_class;
use crate::error::DataplaneError;
use crate::session_table::{IndexedSession, Step};
use crate::sys::tool::TC;
use aya::programs::TcAttachType;
use leaf::{Leaf, Leaves};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

/// Minor number of the class that [`Htb::probe`] makes and removes.
const PROBE_MINOR: u32 = 0xfffe;

/// The trees of each interface.
pub(crate) type PortTrees = BTreeMap<String, Trees>;

/// The HTB trees of one node. A session's class shapes downstream on the access port and upstream on the core port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Htb {
    leaves: Leaves,
    line: Overhead,
}

/// Returns whether a program of that name is attached.
pub(crate) async fn is_attached(
    interface: &str,
    program: &str,
    direction: TcAttachType,
) -> Result<bool, DataplaneError> {
    let hook = if direction == TcAttachType::Egress { "egress" } else { "ingress" };
    match TC.run(&["filter", "show", "dev", interface, hook], "").await {
        Ok(text) => Ok(text.split_whitespace().any(|word| word == program)),
        // Without a clsact qdisc, tc complains about the parent.
        Err(DataplaneError::Tool { .. }) => Ok(false),
        Err(other) => Err(other),
    }
}

/// The interface, tree and minor number of a class.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClassKey {
    pub(crate) interface: String,
    pub(crate) tree: u16,
    pub(crate) index: u32,
}

impl Htb {
    /// Probes which leaf qdiscs the kernel has.
    pub(crate) async fn open(trees: &PortTrees, shaper: Shaper) -> Result<Self, DataplaneError> {
        let (wanted, line): (&[Leaf], _) = match shaper {
            Shaper::Cake(line) => (&[Leaf::Cake, Leaf::FqCodel], line),
            Shaper::Htb | Shaper::Policer => (&[Leaf::FqCodel], Overhead::RAW),
        };
        let has = match trees.first_key_value() {
            Some((interface, trees)) => Self::probe(interface, trees.handle(0), wanted).await?,
            None => Vec::new(),
        };
        let leaves = Leaves::of(&has, crate::sys::memory::total_bytes());
        leaves.log_choice(wanted);
        Ok(Self { leaves, line })
    }

    /// Installs trees on each interface that lacks them, and returns all trees and how many interfaces lacked them. A
    /// single tree is kept only if it is `known` that the interface allows no more.
    pub(crate) async fn put_trees(
        interfaces: impl Iterator<Item = &str>,
        known: &PortTrees,
    ) -> Result<(PortTrees, u64), DataplaneError> {
        let mut all = PortTrees::new();
        let mut missing = 0;
        for interface in BTreeSet::from_iter(interfaces) {
            let found = Trees::read(interface).await?;
            missing += u64::from(found.is_none());
            let trees = match found {
                Some(trees) if trees != Trees::ONE || known.get(interface) == Some(&trees) => trees,
                Some(_) | None => Trees::install(interface).await?,
            };
            all.insert(interface.to_owned(), trees);
        }
        Ok((all, missing))
    }

    /// Tries these qdiscs under a temporary class and returns those that the kernel supports.
    async fn probe(
        interface: &str,
        tree: u16,
        wanted: &[Leaf],
    ) -> Result<Vec<Leaf>, DataplaneError> {
        let class = format!("dev {interface} classid {tree:x}:{PROBE_MINOR:x}");
        let make = format!("class replace {class} parent {tree:x}: htb rate 1mbit\n");
        TC.run(&["-batch", "-"], &make).await?;
        let mut has = Vec::new();
        for leaf in wanted {
            let kind = leaf.kind();
            let put =
                format!("qdisc replace dev {interface} parent {tree:x}:{PROBE_MINOR:x} {kind}\n");
            if TC.run(&["-batch", "-"], &put).await.is_ok() {
                has.push(*leaf);
            }
        }
        TC.run(&["-batch", "-"], &format!("class del {class}\n")).await?;
        Ok(has)
    }

    /// Returns the classes that a session has.
    pub(crate) fn classes(
        self,
        placed: &IndexedSession,
        ports: &Ports<'_>,
    ) -> BTreeMap<ClassKey, Class> {
        let leaf = self.leaves.leaf(placed.index);
        let rates = ports.rates(placed);
        rates.map(|(key, limit)| (key, Class::of(leaf, self.line, limit))).collect()
    }

    /// Writes the commands that bring the classes of one session from `before` to `after`.
    pub(crate) fn step(self, step: &Step, ports: &Ports<'_>, script: &mut String) {
        let before =
            step.before.as_ref().map(|placed| self.classes(placed, ports)).unwrap_or_default();
        let after =
            step.after.as_ref().map(|placed| self.classes(placed, ports)).unwrap_or_default();
        for key in before.keys().filter(|k| !after.contains_key(k)) {
            key.delete(script);
        }
        for (key, class) in &after {
            key.put(before.get(key), class, script);
        }
    }

    /// Runs a script; commands after a failed one still run.
    pub(crate) async fn run(script: &str) -> Result<(), DataplaneError> {
        if script.is_empty() {
            return Ok(());
        }
        TC.run(&["-force", "-batch", "-"], script).await.map(drop)
    }
}

impl ClassKey {
    /// Writes the commands that create or update a class. Queued packets are kept unless the qdisc kind changes.
    pub(crate) fn put(&self, current: Option<&Class>, class: &Class, script: &mut String) {
        let Self { interface, tree, index } = self;
        let queue = format!("dev {interface} parent {tree:x}:{index:x} handle {:x}:", index + 1);
        let leaf = class.leaf_tc_args().unwrap_or_default();
        // Writing to a String cannot fail.
        let Some(old) = current else {
            let _ = writeln!(script, "class replace {}", class.tc_args(self));
            let _ = writeln!(script, "qdisc replace {queue} {leaf}");
            return;
        };
        if !old.is_sized_like(class) {
            let _ = writeln!(script, "class change {}", class.tc_args(self));
        }
        if old.leaf != class.leaf {
            // The kernel cannot change the kind of a qdisc under the same handle.
            if old.leaf.is_some() {
                let _ = writeln!(script, "qdisc del dev {interface} parent {tree:x}:{index:x}");
            }
            let _ = writeln!(script, "qdisc replace {queue} {leaf}");
        } else if old.leaf_tc_args().as_ref() != Some(&leaf) {
            let _ = writeln!(script, "qdisc change {queue} {leaf}");
        }
    }

    /// Writes the commands that drop the queued packets. `tc` has no flush, so they delete and recreate the class.
    pub(crate) fn empty(&self, class: &Class, script: &mut String) {
        self.delete(script);
        self.put(None, class, script);
    }

    /// Writes the command that removes the class with its queue.
    pub(crate) fn delete(&self, script: &mut String) {
        let Self { interface, tree, index } = self;
        // Writing to a String cannot fail.
        let _ = writeln!(script, "class del dev {interface} classid {tree:x}:{index:x}");
    }
}

/// The interfaces of this node that have classes.
#[derive(Clone, Debug)]
pub(crate) struct Ports<'a> {
    pub(crate) shaper: Shaper,
    pub(crate) access: &'a BTreeMap<u16, String>,
    pub(crate) core: Option<&'a str>,
    pub(crate) trees: PortTrees,
}

impl Ports<'_> {
    /// Returns a session's classes with their rates in bits per second.
    fn rates(&self, placed: &IndexedSession) -> impl Iterator<Item = (ClassKey, Limit)> {
        let IndexedSession { entry, index } = *placed;
        let access = self.access.get(&entry.attachment.port.0).map(String::as_str);
        let limits = entry.limits();
        // The download is shaped on the access port and the upload on the core port.
        [(access, limits.down), (self.core, limits.up)]
            .into_iter()
            .filter(move |&(_, limit)| {
                has_class(entry.encapsulation.shaper(self.shaper), index, limit.rate_bps)
            })
            .filter_map(move |(interface, limit)| {
                let (interface, trees) = self.trees.get_key_value(interface?)?;
                Some((
                    ClassKey { interface: interface.clone(), tree: trees.handle(index), index },
                    limit,
                ))
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::SessionEntry;
    use model::{Attachment, GroupId, MacAddr, PortId, Rate, SessionId, Vlans};

    pub(super) fn placed(down_bps: u64, up_bps: u64) -> IndexedSession {
        let attachment =
            Attachment { port: PortId(1), vlans: Vlans::NONE, mac: MacAddr([2, 0, 0, 0, 0, 1]) };
        let entry = SessionEntry {
            id: SessionId(1),
            group: GroupId(1),
            attachment,
            address: [10, 0, 0, 1].into(),
            networks6: crate::config::Networks6::default(),
            encapsulation: crate::Encapsulation::Ipoe,
            mtu: None,
            s_tag: false,
            rate: Rate { down_bps, up_bps },
            nat: None,
            extra_blocks: [0; 3],
            allowed: true,
            burst: None,
            limit: None,
            guaranteed: Rate::default(),
            is_restricted: false,
            is_inspected: false,
        };
        IndexedSession { entry, index: 0x1a }
    }

    fn trees(count: u16) -> PortTrees {
        ["acc0", "core0"].map(|name| (name.to_owned(), Trees(count))).into()
    }

    #[test]
    fn steps_create_change_and_remove_classes() {
        let access = BTreeMap::from([(1, "acc0".to_owned())]);
        let ports =
            Ports { shaper: Shaper::Htb, access: &access, core: Some("core0"), trees: trees(1) };
        let htb = Htb { leaves: Leaves::of(&[], 0), line: Overhead::RAW };
        let script = |before, after| {
            let mut text = String::new();
            htb.step(&Step { before, after }, &ports, &mut text);
            text
        };
        let made = script(None, Some(placed(8_000_000, 0)));
        assert_eq!(
            made,
            "class replace dev acc0 parent 1: classid 1:1a htb rate 8000000bit \
             burst 10000b cburst 10000b quantum 1514\n\
             qdisc replace dev acc0 parent 1:1a handle 1b: pfifo limit 100\n"
        );
        let changed = script(Some(placed(8_000_000, 0)), Some(placed(9_000_000, 0)));
        assert!(changed.starts_with("class change dev acc0 "), "{changed}");
        assert_eq!(changed.lines().count(), 1);
        let removed = script(Some(placed(8, 8)), None);
        assert_eq!(removed, "class del dev acc0 classid 1:1a\nclass del dev core0 classid 1:1a\n");
        assert_eq!(script(Some(placed(800, 800)), Some(placed(801, 803))), "");
    }

    #[test]
    fn the_class_accounts_for_overhead_and_cake_is_its_leaf() {
        let access = BTreeMap::from([(1, "acc0".to_owned())]);
        let ports = Ports {
            shaper: Shaper::Cake(Overhead::RAW),
            access: &access,
            core: None,
            trees: trees(1),
        };
        let rows = [
            ("raw", "rate 65000000bit burst 81250b cburst 81250b quantum 1514"),
            (
                "docsis",
                "rate 65000000bit burst 81250b cburst 81250b quantum 1514 overhead 4 mpu 64",
            ),
            ("pppoe-ptm", "rate 64000000bit burst 80000b cburst 80000b quantum 1514 overhead 16"),
            (
                "ipoa-vcmux",
                "rate 65000000bit burst 81250b cburst 81250b quantum 1514 linklayer atm",
            ),
        ];
        for (name, want) in rows {
            let htb =
                Htb { leaves: Leaves::of(&[Leaf::Cake], 1 << 30), line: name.parse().unwrap() };
            let mut text = String::new();
            let step = Step { before: None, after: Some(placed(65_000_000, 0)) };
            htb.step(&step, &ports, &mut text);
            let (class, leaf) = text.split_once('\n').unwrap();
            assert!(class.ends_with(&format!(" htb {want}")), "{name}: {class}");
            let queue = "qdisc replace dev acc0 parent 1:1a handle 1b: cake ";
            assert!(leaf.starts_with(queue), "{leaf}");
        }
    }

    #[test]
    fn a_queue_is_changed_in_place_and_only_another_kind_replaces_it() {
        let key = ClassKey { interface: "acc0".into(), tree: 1, index: 0x1a };
        let class = |leaf, mbps: u64| Class::of(leaf, Overhead::RAW, Limit::flat(mbps * 1_000_000));
        let script = |old, new| {
            let mut text = String::new();
            key.put(Some(&old), &new, &mut text);
            let verbs = |line: &str| line.split(' ').take(2).collect::<Vec<_>>().join(" ");
            text.lines().map(verbs).collect::<Vec<_>>()
        };
        let slow = class(Leaf::Cake, 1);
        assert_eq!(script(slow, class(Leaf::Cake, 2)), ["class change", "qdisc change"]);
        assert_eq!(script(class(Leaf::Cake, 1000), class(Leaf::Cake, 2000)), ["class change"]);
        assert_eq!(script(slow, class(Leaf::FqCodel, 1)), ["qdisc del", "qdisc replace"]);
        let mut foreign = slow;
        foreign.leaf = None;
        assert_eq!(script(foreign, slow), ["qdisc replace"]);
    }
}
