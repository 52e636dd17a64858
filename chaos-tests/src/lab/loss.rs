//! Packet loss injection with nftables at the switch end of a link: before the bridge, after the wire watcher.

use super::cluster::{DATA_NODES, NodeName};
use super::netns::run;
use anyhow::{Context as _, Result};
use serde_json::Value;
use std::fmt;

/// The daemons' Raft and lease ports.
const CLUSTER_PORTS: &str = "{ 7400, 7401 }";
/// The core network, in both address families.
const CORE_NETWORKS: [(&str, &str); 2] = [("ip", "10.254.0.0/24"), ("ip6", "2001:db8:fe::/64")];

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

impl Direction {
    /// Returns the chains that apply `rules` on one link of a node.
    fn chains(self, cable: &str, node: NodeName, rules: &str) -> String {
        let hooks: &[&str] = match self {
            Self::From => &["ingress"],
            Self::To => &["egress"],
            Self::Both => &["ingress", "egress"],
        };
        let chain = |hook: &&str| {
            format!(
                "chain {cable}_{hook} {{ type filter hook {hook} device \"{cable}-{node}\" priority 0; {rules} }}; "
            )
        };
        hooks.iter().map(chain).collect()
    }
}

/// Returns the chains that apply `action` to a node's Raft and lease packets on the core network. A witness has no link
/// there.
fn core_path_chains(node: NodeName, direction: Direction, action: &str) -> String {
    if node.0 >= DATA_NODES {
        return String::new();
    }
    let rules = CORE_NETWORKS.map(|(family, network)| {
        let rule = |end: char| {
            format!(
                "{family} {end}addr {network} meta l4proto {{ tcp, udp }} th {end}port {CLUSTER_PORTS} {action}"
            )
        };
        format!("{} {}", rule('s'), rule('d'))
    });
    direction.chains("core", node, &rules.join(" "))
}

/// Drops a node's Raft and lease packets on the core network, and no others.
///
/// # Errors
/// Fails if `nft` reports an error.
pub fn cut_core_path(node: NodeName) -> Result<()> {
    let chains = core_path_chains(node, Direction::Both, "counter drop;");
    nft(&[&format!("table netdev partition_{node} {{ {chains}}}")]).map(|_| ())
}

/// Undoes [`cut_core_path`].
///
/// # Errors
/// Fails if `nft` reports an error.
pub fn restore_core_path(node: NodeName) -> Result<()> {
    nft(&[&format!("delete table netdev partition_{node}")]).map(|_| ())
}

/// Packet loss on one link of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The node.
    pub node: NodeName,
    /// `mgmt`, `acc` or `core`. Loss on `mgmt` also applies to Raft and lease packets on the core network.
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
        let drop = format!("{share}counter drop;");
        let mut chains = self.direction.chains(self.cable, self.node, &drop);
        if self.cable == "mgmt" {
            chains += &core_path_chains(self.node, self.direction, &drop);
        }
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

/// Runs `nft` in the switches' namespace.
pub(crate) fn nft(args: &[&str]) -> Result<String> {
    nft_in("tdm-sw", args)
}

/// Runs `nft` in a namespace.
pub(crate) fn nft_in(namespace: &str, args: &[&str]) -> Result<String> {
    run("nsenter", &[&[&format!("--net=/run/netns/{namespace}"), "nft"], args].concat())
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
            "table netdev chaos_acc_n1 { chain acc_ingress { type filter hook ingress device \"acc-n1\" priority 0; \
             numgen random mod 100 < 30 counter drop; }; }"
        );
        assert!(
            loss(Direction::To, 100)
                .contains("hook egress device \"acc-n1\" priority 0; counter drop;")
        );
        assert_eq!(loss(Direction::Both, 5).matches("chain").count(), 2);
    }

    #[test]
    fn loss_between_nodes_covers_the_cluster_ports_on_the_core_network() {
        let loss = |node| Loss {
            node: NodeName(node),
            cable: "mgmt",
            direction: Direction::To,
            percent: 100,
        };
        let on_core = "hook egress device \"core-n1\" priority 0; ip saddr 10.254.0.0/24 \
                       meta l4proto { tcp, udp } th sport { 7400, 7401 } counter drop;";
        assert!(loss(0).rules().contains(on_core), "{}", loss(0).rules());
        assert!(!loss(DATA_NODES).rules().contains("core"), "a witness has no core link");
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
