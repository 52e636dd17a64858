//! The firewall's nftables table, and scripts that load it whole or update it, each in one transaction.
//!
//! Rules are split into chains of a few dozen, which the base chain jumps to, so an edit rewrites only one or two
//! chains however many rules there are. A chain boundary depends only on the ID of the rule before it, so an edit does
//! not shift other boundaries.

use std::collections::BTreeMap;
use std::fmt::Write as _;

/// Average rules per chain. With a thousand rules, the base chain has about as many jumps.
const RULES_PER_CHAIN: u64 = 32;

/// The lines of one rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rule {
    pub(super) id: String,
    pub(super) lines: Vec<String>,
}

/// The rules of one netfilter hook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hook {
    /// Name of the base chain.
    pub(super) name: &'static str,
    /// Chain type, hook and priority in nftables syntax.
    pub(super) spec: &'static str,
    /// Built-in lines that precede the rules.
    pub(super) fixed: Vec<String>,
    pub(super) rules: Vec<Rule>,
}

/// An nftables chain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Chain {
    /// Type, hook and priority, if this is a base chain.
    hook: Option<&'static str>,
    lines: Vec<String>,
}

/// The sets and chains of the table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Table {
    /// Definitions of named sets.
    sets: String,
    chains: BTreeMap<String, Chain>,
    /// Whether the table exists. It does even while all rules are outside their schedules.
    exists: bool,
}

/// An incremental update from one table to another.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct TableChange {
    /// The transaction.
    pub(crate) script: String,
    /// Chains that the update adds or rewrites.
    pub(crate) written: Vec<String>,
    /// Chains that the update deletes.
    pub(crate) removed: Vec<String>,
}

/// Whether a chain ends after this rule. True for one in [`RULES_PER_CHAIN`], by a hash of the ID.
fn ends_chain(id: &str) -> bool {
    let hash = id.bytes().fold(0_u64, |hash, byte| {
        // 2^64 divided by the golden ratio. The upper half is mixed best.
        let hash = (hash ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        hash ^ hash >> 32
    });
    hash.is_multiple_of(RULES_PER_CHAIN)
}

impl Table {
    /// Creates a table with these sets and no chains.
    pub(super) fn new(sets: String) -> Self {
        Self { sets, chains: BTreeMap::new(), exists: true }
    }

    /// Adds the chains of a hook. Rules after the last boundary stay in the base chain, so a short list needs no other.
    pub(super) fn add(&mut self, hook: Hook) {
        let Hook { name, spec, fixed: mut lines, rules } = hook;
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
        self.chains.insert(name.to_owned(), Chain { hook: Some(spec), lines });
    }

    /// Whether the table should exist in the kernel.
    pub(crate) fn exists(&self) -> bool {
        self.exists
    }

    /// Returns the script that recreates or deletes the table.
    pub(crate) fn full_script(&self, table: &str) -> String {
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

    /// Returns the update from this table to `new`, or `None` if a full reload is needed.
    pub(crate) fn diff_to(&self, new: &Self, table: &str) -> Option<TableChange> {
        // Only a full script creates or deletes the table, and sets cannot be replaced while chains refer to them.
        if !self.exists || !new.exists || self.sets != new.sets {
            return None;
        }
        let differs = |(name, chain): &(&String, &Chain)| self.chains.get(*name) != Some(*chain);
        let written: Vec<(&String, &Chain)> = new.chains.iter().filter(differs).collect();
        let removed = self.chains.keys().filter(|name| !new.chains.contains_key(*name));
        let removed: Vec<String> = removed.cloned().collect();
        let mut s = String::new();
        // Create or empty all chains before adding any rule, because a jump needs its target to exist.
        for (name, chain) in &written {
            if self.chains.contains_key(*name) {
                let _ = writeln!(s, "flush chain inet {table} {name}");
            } else if let Some(hook) = chain.hook {
                let _ =
                    writeln!(s, "add chain inet {table} {name} {{ type {hook}; policy accept; }}");
            } else {
                let _ = writeln!(s, "add chain inet {table} {name}");
            }
        }
        // Rewrite first, so that nothing jumps to the chains deleted below.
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
