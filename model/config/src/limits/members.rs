//! The index from what identifies a session to the position of its limit.

use super::{LimitConfig, LimitNode};
use crate::{FieldError, Network, customer_name, path};
use model::{IpNet, Line, MacAddr, PortId, Session, Subscriber, VlanSet, Vlans, fold_name};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use utoipa::ToSchema;

/// Why an entry is not in the index.
enum Fault {
    Invalid(String),
    /// The limit at this position has it already.
    Claimed(usize),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Members {
    usernames: BTreeMap<String, usize>,
    macs: BTreeMap<MacAddr, usize>,
    networks: BTreeMap<IpNet, usize>,
    /// The prefix lengths that occur in `networks`. A longest match needs one lookup for each.
    network_lens: BTreeSet<u8>,
    circuit_ids: BTreeMap<String, usize>,
    circuit_id_lens: BTreeSet<usize>,
    /// Disjoint VLAN ranges by port and first VLAN, each with its last VLAN. `None` is any port.
    vlans: BTreeMap<(Option<PortId>, u16), (u16, usize)>,
    ports: BTreeMap<PortId, usize>,
}

/// Gives `key` to a limit. A limit may repeat its own entries.
fn claim<K: Ord>(index: &mut BTreeMap<K, usize>, key: K, position: usize) -> Result<(), Fault> {
    let holder = *index.entry(key).or_insert(position);
    if holder == position { Ok(()) } else { Err(Fault::Claimed(holder)) }
}

fn non_empty(text: &str) -> Result<&str, Fault> {
    if text.is_empty() { Err(Fault::Invalid("must not be empty".to_owned())) } else { Ok(text) }
}

/// Returns the same text for all spellings of a username, which may be a MAC address.
#[must_use]
pub fn username_key(name: &str) -> String {
    customer_name(&fold_name(name))
}

fn port(text: &str) -> Result<PortId, Fault> {
    let line = text.parse::<Line>().ok();
    let line = line.filter(|line| line.vlans == Vlans::NONE && line.port != PortId(0));
    let why = || Fault::Invalid("is not an access port such as port1".to_owned());
    line.map(|line| line.port).ok_or_else(why)
}

impl Members {
    /// Adds a limit's members, and returns the errors among them.
    pub(super) fn add(
        &mut self,
        limit: &LimitNode,
        config: &LimitConfig,
        all: &[LimitNode],
    ) -> Vec<FieldError> {
        type Add = fn(&mut Members, &str, usize) -> Result<(), Fault>;
        // With VLANs, the ports only narrow those.
        let add_port: Add = match config.vlans.is_empty() {
            true => |members, text, position| claim(&mut members.ports, port(text)?, position),
            false => |_, text, _| port(text).map(drop),
        };
        let lists: [(&str, &[String], Add); 4] = [
            ("usernames", &config.usernames, Self::add_username),
            ("macs", &config.macs, Self::add_mac),
            ("circuit_ids", &config.circuit_ids, Self::add_circuit_id),
            ("ports", &config.ports, add_port),
        ];
        let mut errors = Vec::new();
        let mut report = |key: &str, text: &str, fault| {
            let why = match fault {
                Fault::Invalid(why) => why,
                Fault::Claimed(holder) => {
                    format!("{text:?} has members that limit {} has too", all[holder].name)
                }
            };
            errors.push(FieldError::new(path(&["limits", &limit.name, key]), why));
        };
        for (key, list, add) in lists {
            for (i, text) in list.iter().enumerate() {
                if let Err(fault) = add(self, text, limit.position) {
                    report(&format!("{key}[{i}]"), text, fault);
                }
            }
        }
        for (i, network) in config.networks.iter().enumerate() {
            if let Err(fault) = self.add_network(network, limit.position) {
                report(&format!("networks[{i}]"), network.as_str(), fault);
            }
        }
        if let Err(fault) = self.add_vlans(config, limit.position) {
            report("vlans", &config.vlans, fault);
        }
        errors
    }

    fn add_username(&mut self, text: &str, position: usize) -> Result<(), Fault> {
        claim(&mut self.usernames, non_empty(&username_key(text))?.to_owned(), position)
    }

    fn add_mac(&mut self, text: &str, position: usize) -> Result<(), Fault> {
        let mac = text.parse::<MacAddr>().map_err(|error| Fault::Invalid(error.to_string()))?;
        claim(&mut self.macs, mac, position)
    }

    fn add_network(&mut self, network: &Network, position: usize) -> Result<(), Fault> {
        let net = network.get().ok_or_else(|| Fault::Invalid(super::NOT_A_NETWORK.to_owned()))?;
        self.network_lens.insert(net.prefix_len());
        claim(&mut self.networks, net, position)
    }

    fn add_circuit_id(&mut self, text: &str, position: usize) -> Result<(), Fault> {
        self.circuit_id_lens.insert(non_empty(text)?.len());
        // Sessions have a binary ID in lower-case hexadecimal.
        let is_hex =
            text.strip_prefix("0x").is_some_and(|rest| rest.bytes().all(|b| b.is_ascii_hexdigit()));
        let prefix = if is_hex { text.to_ascii_lowercase() } else { text.to_owned() };
        claim(&mut self.circuit_ids, prefix, position)
    }

    fn add_vlans(&mut self, config: &LimitConfig, position: usize) -> Result<(), Fault> {
        if config.vlans.is_empty() {
            return Ok(());
        }
        let vlans = config.vlans.parse::<VlanSet>();
        let ranges = vlans.map_err(|error| Fault::Invalid(error.to_string()))?.ranges();
        let ports = config.ports.iter().filter_map(|text| port(text).ok()).map(Some);
        let any_port = config.ports.is_empty().then_some(None);
        for port in BTreeSet::from_iter(ports.chain(any_port)) {
            for &(first, last) in &ranges {
                if let Some(holder) = self.of_vlans(port, first, last) {
                    return Err(Fault::Claimed(holder));
                }
                self.vlans.insert((port, first), (last, position));
            }
        }
        Ok(())
    }

    /// Returns a limit that has one of these VLANs.
    fn of_vlans(&self, port: Option<PortId>, first: u16, last: u16) -> Option<usize> {
        let (_, &(end, position)) = self.vlans.range((port, 0)..=(port, last)).next_back()?;
        (end >= first).then_some(position)
    }

    fn of_name(&self, name: &str) -> Option<usize> {
        let key = (!self.usernames.is_empty()).then(|| username_key(name))?;
        self.usernames.get(&key).copied()
    }

    /// Finds the first network in `own`, such as a host's address, or else the longest one around it. Returns by how many bits
    /// that is shorter than `own`, and its limit.
    fn of_network(&self, own: IpNet) -> Option<(u8, usize)> {
        if let Some((_, position)) =
            self.networks.range(own.trunc()..).next().filter(|(net, _)| own.contains(*net))
        {
            return Some((0, *position));
        }
        self.network_lens.range(..=own.prefix_len()).rev().find_map(|len| {
            let position = self.networks.get(&IpNet::new(own.addr(), *len).ok()?.trunc())?;
            Some((own.prefix_len() - len, *position))
        })
    }

    /// Returns the limit whose network fits one of a subscriber's most closely.
    fn of_networks(&self, all: impl Iterator<Item = IpNet>) -> Option<usize> {
        let closest = all.filter_map(|own| self.of_network(own)).min_by_key(|(bits, _)| *bits);
        closest.map(|(_, position)| position)
    }

    fn of_circuit_id(&self, session: &Session) -> Option<usize> {
        let id = (!self.circuit_ids.is_empty()).then(|| session.agent_ids().circuit_id)?;
        let mut lens = self.circuit_id_lens.range(..=id.len()).rev();
        lens.find_map(|len| self.circuit_ids.get(id.get(..*len)?).copied())
    }

    pub(super) fn of_session(&self, session: &Session) -> Option<(usize, LimitMatch)> {
        // Neither an L2TP call nor a static subscriber that is yet unseen has a port or a MAC address.
        let at = Some(session.attachment).filter(|at| at.port != PortId(0));
        let of_vlan = || {
            let (port, vlan) = at.map(|at| (at.port, at.vlans.outer))?;
            self.of_vlans(Some(port), vlan, vlan).or_else(|| self.of_vlans(None, vlan, vlan))
        };
        let rules: [(LimitMatch, &dyn Fn() -> Option<usize>); 6] = [
            (LimitMatch::Username, &|| session.names().find_map(|name| self.of_name(name))),
            (LimitMatch::Mac, &|| self.macs.get(&at?.mac).copied()),
            (LimitMatch::Network, &|| self.of_networks(session.networks())),
            (LimitMatch::CircuitId, &|| self.of_circuit_id(session)),
            (LimitMatch::Vlan, &of_vlan),
            (LimitMatch::Port, &|| self.ports.get(&at?.port).copied()),
        ];
        rules.into_iter().find_map(|(matched_by, rule)| Some((rule()?, matched_by)))
    }

    /// An IPoE customer's name is its MAC address, and that of a static subscriber its IP address.
    pub(super) fn of_customer(&self, customer: &Subscriber) -> Option<usize> {
        let name = &customer.username;
        let address = customer.address.or_else(|| name.parse().ok());
        let networks = address.map(|address| IpNet::from(IpAddr::V4(address))).into_iter();
        let networks = networks
            .chain(customer.prefix.map(IpNet::from))
            .chain(customer.routes.iter().copied().map(IpNet::from));
        self.of_name(name)
            .or_else(|| self.macs.get(&name.parse::<MacAddr>().ok()?).copied())
            .or_else(|| self.of_networks(networks))
    }
}

/// The attribute that has matched a session to a limit, from the strongest to the weakest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LimitMatch {
    /// An attribute in the Access-Accept or in a CoA-Request.
    Radius,
    /// Its username.
    Username,
    /// Its MAC address.
    Mac,
    /// One of its addresses or networks.
    Network,
    /// Its circuit ID.
    CircuitId,
    /// Its outer VLAN, with or without its port.
    Vlan,
    /// Its access port.
    Port,
}

impl LimitMatch {
    /// Returns the words for it in a table or sentence.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::Radius => "RADIUS",
            Self::Username => "username",
            Self::Mac => "MAC address",
            Self::Network => "address",
            Self::CircuitId => "circuit ID",
            Self::Vlan => "VLAN",
            Self::Port => "port",
        }
    }
}
