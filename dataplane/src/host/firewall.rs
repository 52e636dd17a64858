//! Finds out which other firewall the host has. This only explains a dropped probe: no rule is judged here.

use crate::error::DataplaneError;
use crate::sys::tool::NFT;
use ipnet::IpNet;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// How much of a table's listing is read. A block list can be huge.
const LISTING_BYTES_MAX: u64 = 256 << 10;
/// The most tables that are listed.
const TABLES_MAX: usize = 8;

/// The netfilter hook that decides about a packet, after prerouting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hook {
    /// For packets to the host.
    Input,
    /// For routed packets.
    Forward,
}

/// The program that has most likely dropped a packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostFirewall {
    /// ufw.
    Ufw,
    /// firewalld.
    Firewalld,
    /// Docker, which sets the policy of the forward chain.
    Docker,
    /// One of these nftables chains, each as `family table chain`.
    Chains(Vec<String>),
    /// nftables has no such chain, which leaves iptables-legacy. Only root can read its tables.
    IptablesLegacy,
}

#[derive(Debug, Deserialize)]
struct Listing {
    nftables: Vec<Object>,
}

#[derive(Debug, Deserialize)]
struct Object {
    chain: Option<Chain>,
}

#[derive(Debug, Deserialize)]
struct Chain {
    family: String,
    table: String,
    name: String,
    #[serde(rename = "type")]
    kind: Option<String>,
    hook: Option<String>,
    policy: Option<String>,
}

impl Chain {
    /// Returns whether this is a base chain that can drop the packets of a hook.
    fn filters(&self, hook: Hook) -> bool {
        let is_on_way = match self.hook.as_deref() {
            Some("prerouting") => true,
            Some("input") => hook == Hook::Input,
            Some("forward") => hook == Hook::Forward,
            _ => false,
        };
        is_on_way && self.kind.as_deref() == Some("filter")
    }
}

/// The nftables chains of other programs that see IP packets.
#[derive(Debug, Default)]
pub struct ForeignChains(Vec<Chain>);

impl ForeignChains {
    /// Reads the chains from the kernel.
    ///
    /// # Errors
    /// If `nft` is missing or fails.
    pub async fn read() -> Result<Self, DataplaneError> {
        Self::parse(&NFT.run(&["-j", "list", "chains"], "").await?)
    }

    fn parse(json: &str) -> Result<Self, DataplaneError> {
        let listing: Listing =
            serde_json::from_str(json).map_err(|e| super::bad_output(NFT.program, &e))?;
        let mut chains: Vec<Chain> =
            listing.nftables.into_iter().filter_map(|object| object.chain).collect();
        chains.retain(|chain| ["ip", "ip6", "inet"].contains(&chain.family.as_str()));
        chains.retain(|chain| !chain.table.starts_with("tandem_"));
        Ok(Self(chains))
    }

    /// Returns the firewall that has most likely dropped a packet of this hook.
    #[must_use]
    pub fn suspect(&self, hook: Hook) -> HostFirewall {
        let filters: Vec<&Chain> = self.0.iter().filter(|chain| chain.filters(hook)).collect();
        let has_drop_policy = filters.iter().any(|chain| chain.policy.as_deref() == Some("drop"));
        // A disabled ufw leaves empty chains behind, but not this one.
        if self.has("ufw-user-input") || (filters.is_empty() && is_ufw_enabled()) {
            HostFirewall::Ufw
        } else if filters.iter().any(|chain| chain.table == "firewalld") {
            HostFirewall::Firewalld
        } else if hook == Hook::Forward && has_drop_policy && self.has("DOCKER-USER") {
            HostFirewall::Docker
        } else if filters.is_empty() {
            HostFirewall::IptablesLegacy
        } else {
            let names = filters.iter().map(|c| format!("{} {} {}", c.family, c.table, c.name));
            HostFirewall::Chains(names.collect())
        }
    }

    fn has(&self, name: &str) -> bool {
        self.0.iter().any(|chain| chain.name == name)
    }

    /// Returns the addresses and networks that occur in the tables that filter input. If a service is open to some hosts
    /// only, they are among these.
    ///
    /// # Errors
    /// If `nft` is missing.
    pub async fn named_networks(&self) -> Result<BTreeSet<IpNet>, DataplaneError> {
        let filters = self.0.iter().filter(|chain| chain.filters(Hook::Input));
        let tables: BTreeSet<_> = filters.map(|chain| (&chain.family, &chain.table)).collect();
        let mut networks = BTreeSet::new();
        for (family, table) in tables.into_iter().take(TABLES_MAX) {
            let listing = NFT.head(&["list", "table", family, table], LISTING_BYTES_MAX).await?;
            networks.extend(networks_in(&listing));
        }
        Ok(networks)
    }
}

/// Returns the words of a listing that are addresses or networks. Of a range, it returns both ends.
fn networks_in(listing: &str) -> Vec<IpNet> {
    let mut networks = Vec::new();
    for word in listing.split([' ', '\t', '\n', ',', '-']) {
        if let Ok(network) = word.parse::<IpNet>() {
            networks.push(network);
        } else if let Ok(address) = word.parse::<IpAddr>() {
            networks.push(address.into());
        }
    }
    networks
}

/// Returns whether ufw is enabled. It has no nftables chains if it uses iptables-legacy.
fn is_ufw_enabled() -> bool {
    let settings = std::fs::read_to_string("/etc/ufw/ufw.conf").unwrap_or_default();
    settings.lines().any(|line| line.trim() == "ENABLED=yes")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn base(table: &str, hook: &str, policy: &str) -> Value {
        json!({"chain": {"family": "inet", "table": table, "name": hook, "type": "filter", "hook": hook, "policy": policy}})
    }

    fn regular(name: &str) -> Value {
        json!({"chain": {"family": "ip", "table": "filter", "name": name}})
    }

    #[test]
    fn a_firewall_is_recognised_by_its_chains() {
        let other = HostFirewall::Chains(vec!["inet other forward".to_owned()]);
        let rows = [
            ([base("filter", "forward", "drop"), regular("ufw-user-input")], HostFirewall::Ufw),
            ([base("filter", "forward", "drop"), regular("DOCKER-USER")], HostFirewall::Docker),
            ([base("firewalld", "forward", "accept"), regular("x")], HostFirewall::Firewalld),
            ([base("other", "forward", "accept"), regular("DOCKER-USER")], other.clone()),
            ([base("other", "forward", "drop"), base("other", "input", "drop")], other.clone()),
            ([base("other", "forward", "drop"), base("tandem_a", "forward", "accept")], other),
        ];
        for (objects, want) in rows {
            let chains = ForeignChains::parse(&json!({"nftables": objects}).to_string()).unwrap();
            assert_eq!(chains.suspect(Hook::Forward), want);
        }
    }

    #[test]
    fn the_networks_of_a_listing_are_found() {
        let listing = "\t\tip saddr { 10.0.0.0/8, 192.0.2.1-192.0.2.9 } tcp dport 8443 accept\n\
                       \t\tip6 saddr 2001:db8::1 limit rate 3/minute accept\n";
        let want = ["10.0.0.0/8", "192.0.2.1/32", "192.0.2.9/32", "2001:db8::1/128"];
        assert_eq!(networks_in(listing), want.map(|text| text.parse::<IpNet>().unwrap()));
    }
}
