//! Packet loss injection with nftables at the switch end of a link: before the bridge, after the wire watcher.

use super::cluster::NodeName;
use super::netns::run;
use anyhow::{Context as _, Result};
use serde_json::Value;
use std::fmt;

/// Direction of the loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Packets from the node.
    From,
    /// Packets to the node.
    To,
    /// Both.
    Both,
}

/// Packet loss on one link of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The node.
    pub node: NodeName,
    /// `mgmt`, `acc` or `core`.
    pub cable: &'static str,
    /// Affected direction.
    pub direction: Direction,
    /// Loss rate in percent.
    pub percent: u8,
}

impl Loss {
    fn table(&self) -> String {
        format!("chaos_{}_{}", self.cable, self.node)
    }

    /// Returns nftables rules that drop packets at random and count the drops.
    fn rules(&self) -> String {
        let share = match self.percent {
            100.. => String::new(),
            percent => format!("numgen random mod 100 < {percent} "),
        };
        let chain = |hook: &str| {
            format!(
                "chain {hook} {{ type filter hook {hook} device \"{}-{}\" priority 0; {share}counter drop; }}; ",
                self.cable, self.node
            )
        };
        let chains = match self.direction {
            Direction::From => chain("ingress"),
            Direction::To => chain("egress"),
            Direction::Both => chain("ingress") + &chain("egress"),
        };
        format!("table netdev {} {{ {chains}}}", self.table())
    }

    /// Starts dropping packets.
    ///
    /// # Errors
    /// Fails if `nft` reports an error.
    pub fn begin(&self) -> Result<()> {
        nft(&[&self.rules()]).map(|_| ())
    }

    /// Stops dropping; returns the number of dropped packets.
    ///
    /// # Errors
    /// Fails if `nft` reports an error.
    pub fn end(&self) -> Result<u64> {
        let listed = nft(&["-j", "list", "table", "netdev", &self.table()])?;
        nft(&["delete", "table", "netdev", &self.table()])?;
        dropped(&listed)
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let direction = match self.direction {
            Direction::From => "from",
            Direction::To => "towards",
            Direction::Both => "from and towards",
        };
        write!(f, "{} % loss {direction} {} on {}", self.percent, self.node, self.cable)
    }
}

fn nft(args: &[&str]) -> Result<String> {
    run("nsenter", &[&["--net=/run/netns/tdm-sw", "nft"], args].concat())
}

/// The sum of all counters in the JSON of a table.
fn dropped(listed: &str) -> Result<u64> {
    let listed: Value = serde_json::from_str(listed)?;
    let objects = listed["nftables"].as_array().context("nft listed no objects")?;
    let rules = objects.iter().filter_map(|o| o["rule"]["expr"].as_array()).flatten();
    Ok(rules.filter_map(|e| e["counter"]["packets"].as_u64()).sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_contain_link_direction_and_rate() {
        let loss = |direction, percent| {
            Loss { node: NodeName(0), cable: "acc", direction, percent }.rules()
        };
        assert_eq!(
            loss(Direction::From, 30),
            "table netdev chaos_acc_n1 { chain ingress { type filter hook ingress device \"acc-n1\" priority 0; \
             numgen random mod 100 < 30 counter drop; }; }"
        );
        assert!(
            loss(Direction::To, 100)
                .contains("hook egress device \"acc-n1\" priority 0; counter drop;")
        );
        assert_eq!(loss(Direction::Both, 5).matches("chain").count(), 2);
    }

    #[test]
    fn the_counters_of_both_directions_add_up() {
        let listed = r#"{"nftables": [{"metainfo": {"version": "1.0.6"}}, {"table": {"family": "netdev", "name": "x"}},
            {"rule": {"chain": "ingress", "expr": [{"counter": {"packets": 3, "bytes": 300}}, {"drop": null}]}},
            {"rule": {"chain": "egress", "expr": [{"match": {"op": "<"}}, {"counter": {"packets": 4, "bytes": 1}}, {"drop": null}]}}]}"#;
        assert_eq!(dropped(listed).unwrap(), 7);
        assert!(dropped("{}").is_err());
    }
}
