//! The index from what identifies a session to the position of its limit.
//!
//! A *limit* is a rate that several subscribers share, such as that of a wireless sector. Its *members* are listed by
//! username, MAC address, network, circuit ID (the name of an access line), VLAN or access port. Its *position* is its
//! index in the list of all limits. A session matches one limit, so two limits cannot have the same entry.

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
    /// The limit at this position already has the entry.
    Claimed(usize),
}

impl Fault {
    /// Returns the error for the entry `text`, which is at `key` in `limit`.
    fn into_error(self, limit: &LimitNode, key: &str, text: &str, all: &[LimitNode]) -> FieldError {
        let why = match self {
            Self::Invalid(why) => why,
            Self::Claimed(holder) => {
                format!("{text:?} has members that limit {} has too", all[holder].name)
            }
        };
        FieldError::new(path(&["limits", &limit.name, key]), why)
    }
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
    match text.parse::<Line>() {
        Ok(line) if line.vlans == Vlans::NONE && line.port != PortId(0) => Ok(line.port),
        _ => Err(Fault::Invalid("is not an access port such as port1".to_owned())),
    }
}

impl Members {
    /// Adds a limit's members, and returns the errors among them. `all` is needed only to name the limit that already
    /// has an entry.
    pub(super) fn add(
        &mut self,
        limit: &LimitNode,
        config: &LimitConfig,
        all: &[LimitNode],
    ) -> Vec<FieldError> {
        type Add = fn(&mut Members, &str, usize) -> Result<(), Fault>;
        let add_port: Add = if config.vlans.is_empty() {
            |members, text, position| claim(&mut members.ports, port(text)?, position)
        } else {
            // With VLANs, the ports only narrow the VLANs. `add_vlans` indexes them, so they are just validated here.
            |_, text, _| port(text).map(drop)
        };
        let lists: [(&str, &[String], Add); 4] = [
            ("usernames", &config.usernames, Self::add_username),
            ("macs", &config.macs, Self::add_mac),
            ("circuit_ids", &config.circuit_ids, Self::add_circuit_id),
            ("ports", &config.ports, add_port),
        ];

        let mut errors = Vec::new();
        for (key, list, add) in lists {
            for (i, text) in list.iter().enumerate() {
                if let Err(fault) = add(self, text, limit.position) {
                    errors.push(fault.into_error(limit, &format!("{key}[{i}]"), text, all));
                }
            }
        }
        for (i, network) in config.networks.iter().enumerate() {
            if let Err(fault) = self.add_network(network, limit.position) {
                let key = format!("networks[{i}]");
                errors.push(fault.into_error(limit, &key, network.as_str(), all));
            }
        }
        if let Err(fault) = self.add_vlans(config, limit.position) {
            errors.push(fault.into_error(limit, "vlans", &config.vlans, all));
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
        let ports: BTreeSet<Option<PortId>> = if config.ports.is_empty() {
            // Without ports, the VLANs apply on any port.
            BTreeSet::from([None])
        } else {
            config.ports.iter().filter_map(|text| port(text).ok()).map(Some).collect()
        };
        for port in ports {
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
        // The ranges are disjoint, so it is enough to test the last range that starts at or below `last`.
        let (_, &(end, position)) = self.vlans.range((port, 0)..=(port, last)).next_back()?;
        (end >= first).then_some(position)
    }

    fn of_name(&self, name: &str) -> Option<usize> {
        if self.usernames.is_empty() {
            return None;
        }
        self.usernames.get(&username_key(name)).copied()
    }

    /// Finds the first listed network inside `own`, such as a host's address, or else the longest listed network around
    /// `own`. Returns by how many bits the listed prefix is shorter than `own`, and the position of its limit.
    fn of_network(&self, own: IpNet) -> Option<(u8, usize)> {
        if let Some((net, position)) = self.networks.range(own.trunc()..).next()
            && own.contains(net)
        {
            return Some((0, *position));
        }
        self.network_lens.range(..=own.prefix_len()).rev().find_map(|len| {
            let position = self.networks.get(&IpNet::new(own.addr(), *len).ok()?.trunc())?;
            Some((own.prefix_len() - len, *position))
        })
    }

    /// Returns the limit whose network is the closest match for any of a subscriber's networks.
    fn of_networks(&self, all: impl Iterator<Item = IpNet>) -> Option<usize> {
        let closest = all.filter_map(|own| self.of_network(own)).min_by_key(|(bits, _)| *bits);
        closest.map(|(_, position)| position)
    }

    fn of_circuit_id(&self, session: &Session) -> Option<usize> {
        if self.circuit_ids.is_empty() {
            return None;
        }
        let id = session.agent_ids().circuit_id;
        // The longest matching prefix counts.
        let mut lens = self.circuit_id_lens.range(..=id.len()).rev();
        lens.find_map(|len| self.circuit_ids.get(id.get(..*len)?).copied())
    }

    /// Returns the position of a session's limit, and what has matched. The first match counts, and the order leads
    /// from what identifies one subscriber to what many have in common. A limit that RADIUS names is not considered
    /// here.
    pub(super) fn of_session(&self, session: &Session) -> Option<(usize, LimitMatch)> {
        let at = session.attachment;
        // Port 0 means no port. An L2TP session has no port and no MAC address, and neither has a subscriber with a
        // static address who has not been seen yet. Their placeholder values must not match an entry.
        let is_attached = at.port != PortId(0);

        // A session can have several names, because RADIUS may replace the login name.
        if let Some(position) = session.names().find_map(|name| self.of_name(name)) {
            return Some((position, LimitMatch::Username));
        }
        if is_attached && let Some(position) = self.macs.get(&at.mac) {
            return Some((*position, LimitMatch::Mac));
        }
        if let Some(position) = self.of_networks(session.networks()) {
            return Some((position, LimitMatch::Network));
        }
        if let Some(position) = self.of_circuit_id(session) {
            return Some((position, LimitMatch::CircuitId));
        }
        if !is_attached {
            return None;
        }

        // A VLAN of the session's own port precedes a VLAN of any port.
        let vlan = at.vlans.outer;
        for port in [Some(at.port), None] {
            if let Some(position) = self.of_vlans(port, vlan, vlan) {
                return Some((position, LimitMatch::Vlan));
            }
        }
        let position = self.ports.get(&at.port)?;
        Some((*position, LimitMatch::Port))
    }

    /// Returns the position of a customer's limit. An IPoE customer's name is a MAC address, and a static subscriber's
    /// name is an IP address.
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
