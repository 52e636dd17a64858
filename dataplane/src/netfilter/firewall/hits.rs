//! Hit counters of firewall and NAT rules.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Traffic that a rule has matched since it was last loaded. Of an accepted flow only the first packet counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hits {
    /// Packets.
    pub packets: u64,
    /// Bytes.
    pub octets: u64,
}

/// Hit counters by rule ID.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleHits {
    /// Filter rules.
    pub filter: BTreeMap<String, Hits>,
    /// NAT rules.
    pub nat: BTreeMap<String, Hits>,
}

impl RuleHits {
    /// Parses the output of `nft list table`, summing the lines of each rule.
    pub(crate) fn read(listed: &str) -> Self {
        let mut all = Self::default();
        let mut is_nat = false;
        for line in listed.lines().map(str::trim) {
            if let Some(chain) = line.strip_prefix("chain ") {
                is_nat = chain.starts_with("prerouting") || chain.starts_with("postrouting");
            } else if let Some((id, more)) = counted(line) {
                let rules = if is_nat { &mut all.nat } else { &mut all.filter };
                let hits = rules.entry(id.to_owned()).or_default();
                hits.packets += more.packets;
                hits.octets += more.octets;
            }
        }
        all
    }
}

/// Parses a line of the form `... counter packets 1 bytes 60 ... comment "ID"`.
fn counted(line: &str) -> Option<(&str, Hits)> {
    let (rule, id) = line.strip_suffix('"')?.rsplit_once(" comment \"")?;
    let mut words = rule.split_once("counter packets ")?.1.split(' ');
    Some((id, Hits { packets: words.next()?.parse().ok()?, octets: words.nth(1)?.parse().ok()? }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_a_rule_are_summed_and_nat_rules_are_counted_separately() {
        let hits = RuleHits::read(
            "table inet t {\n\tchain forward-a {\n\
             \t\tct state established,related accept\n\
             \t\ttcp dport 25 counter packets 2 bytes 120 reject with tcp reset comment \"a\"\n\
             \t\tcounter packets 1 bytes 84 reject with icmpx admin-prohibited comment \"a\"\n\t}\n\
             \tchain prerouting {\n\
             \t\tiifname \"eth0\" counter packets 7 bytes 420 dnat ip to 10.0.0.2 comment \"a\"\n\t}\n}\n",
        );
        assert_eq!(hits.filter, [("a".to_owned(), Hits { packets: 3, octets: 204 })].into());
        assert_eq!(hits.nat, [("a".to_owned(), Hits { packets: 7, octets: 420 })].into());
    }
}
