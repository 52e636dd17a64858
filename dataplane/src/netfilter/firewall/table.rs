//! The operators' rules as one nftables table, whole or as what changes of it, each in one transaction.
//!
//! Rules stand in chains of some dozen, to which the chain of their hook jumps: a change sends those of one or two chains, however
//! many there are. Where such a chain ends depends on its last rule alone, so no change moves what stands elsewhere.

use std::collections::BTreeMap;
use std::fmt::Write as _;

/// Rules of one chain on average, and with a thousand rules the jumps in that of their hook.
const RULES_PER_CHAIN: u64 = 32;

/// The lines of one rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rule {
    pub(super) id: String,
    pub(super) lines: Vec<String>,
}

/// What a packet meets at one hook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hook {
    /// Name of its chain.
    pub(super) name: &'static str,
    /// What nftables calls it.
    pub(super) place: &'static str,
    /// What stands first.
    pub(super) fixed: Vec<String>,
    pub(super) rules: Vec<Rule>,
}

/// A chain as it is written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Chain {
    /// Where packets come in from outside the table.
    hook: Option<&'static str>,
    lines: Vec<String>,
}

/// All that stands in the table, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Table {
    /// Definitions of named sets.
    sets: String,
    chains: BTreeMap<String, Chain>,
    /// Whether the table is there: it is, while no rule is in force, for those that come.
    exists: bool,
}

/// What makes one table of another.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct TableChange {
    /// The transaction.
    pub(crate) script: String,
    /// Chains that are others afterwards.
    pub(crate) written: Vec<String>,
    /// Chains that are gone afterwards.
    pub(crate) removed: Vec<String>,
}

/// Whether a chain ends with this rule: one in [`RULES_PER_CHAIN`] does, by the hash of its name.
fn ends_chain(id: &str) -> bool {
    let hash = id.bytes().fold(0_u64, |hash, octet| {
        // 2^64 divided by the golden ratio. The upper half is mixed best.
        let hash = (hash ^ u64::from(octet)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        hash ^ hash >> 32
    });
    hash.is_multiple_of(RULES_PER_CHAIN)
}

impl Table {
    /// An empty one with these sets.
    pub(super) fn new(sets: String) -> Self {
        Self { sets, chains: BTreeMap::new(), exists: true }
    }

    /// Adds the chains of a hook. The last rules stand in that of the hook itself: a few rules have no other.
    pub(super) fn add(&mut self, hook: Hook) {
        let Hook { name, place, fixed: mut lines, rules } = hook;
        let mut open = Vec::new();
        for rule in rules.into_iter().filter(|rule| !rule.lines.is_empty()) {
            open.extend(rule.lines);
            let chain = format!("{name}-{}", rule.id);
            if ends_chain(&rule.id) && !self.chains.contains_key(&chain) {
                lines.push(format!("jump {chain}"));
                self.chains.insert(chain, Chain { hook: None, lines: std::mem::take(&mut open) });
            }
        }
        lines.append(&mut open);
        self.chains.insert(name.to_owned(), Chain { hook: Some(place), lines });
    }

    /// Whether the kernel has such a table at all.
    pub(crate) fn exists(&self) -> bool {
        self.exists
    }

    /// The script that makes the table anew, or removes it.
    pub(crate) fn whole(&self, table: &str) -> String {
        let mut s = format!("add table inet {table}\ndelete table inet {table}\n");
        if !self.exists {
            return s;
        }
        let _ = writeln!(s, "table inet {table} {{");
        s += &self.sets;
        for (name, Chain { hook, lines }) in &self.chains {
            let _ = writeln!(s, "\tchain {name} {{");
            if let Some(hook) = hook {
                let _ = writeln!(s, "\t\ttype {hook}; policy accept;");
            }
            for line in lines {
                let _ = writeln!(s, "\t\t{line}");
            }
            s += "\t}\n";
        }
        s += "}\n";
        s
    }

    /// What makes the table another one; `None` when it is to be written whole.
    pub(crate) fn towards(&self, new: &Self, table: &str) -> Option<TableChange> {
        // Chains name sets, which cannot go before them.
        if !self.exists || !new.exists || self.sets != new.sets {
            return None;
        }
        let differs = |(name, chain): &(&String, &Chain)| self.chains.get(*name) != Some(*chain);
        let written: Vec<(&String, &Chain)> = new.chains.iter().filter(differs).collect();
        let removed = self.chains.keys().filter(|name| !new.chains.contains_key(*name));
        let removed: Vec<String> = removed.cloned().collect();
        let mut s = String::new();
        for (name, chain) in &written {
            let _ = match chain.hook {
                _ if self.chains.contains_key(*name) => {
                    writeln!(s, "flush chain inet {table} {name}")
                }
                Some(hook) => {
                    writeln!(s, "add chain inet {table} {name} {{ type {hook}; policy accept; }}")
                }
                None => writeln!(s, "add chain inet {table} {name}"),
            };
        }
        // Nothing jumps to a chain that goes once the others are written.
        for (name, chain) in &written {
            for line in &chain.lines {
                let _ = writeln!(s, "add rule inet {table} {name} {line}");
            }
        }
        for name in &removed {
            let _ = writeln!(s, "delete chain inet {table} {name}");
        }
        let written = written.into_iter().map(|(name, _)| name.clone()).collect();
        Some(TableChange { script: s, written, removed })
    }
}
