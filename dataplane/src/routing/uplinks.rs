//! Multi-WAN: policy routing rules that select a table, and a default route in each table.
//!
//! Both have their own protocol number, so rules and routes of other software are never changed.

use crate::error::{DataplaneError, chain};
use crate::interfaces::setup::{Links, read_sysctl, sysctl};
use crate::sys::rtnl::{
    SocketThread, connect_for_routes, dump, dump_routes, failed, ignore_missing,
};
use ipnet::IpNet;
use model::firewall::PortRange;
use netlink_packet_route::AddressFamily;
use netlink_packet_route::route::{
    RouteAttribute, RouteMessage, RouteNextHop, RouteNextHopAttribute, RouteProtocol,
};
use netlink_packet_route::rule::{RuleAction, RuleAttribute, RuleMessage, RulePortRange};
use rtnetlink::packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_REQUEST};
use rtnetlink::{Handle, RouteMessageBuilder};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

/// Protocol number of multi-WAN rules and routes.
pub(crate) const PROTOCOL: RouteProtocol = RouteProtocol::Other(185);
/// First routing table for gateways and gateway groups, and the priority of the first rule.
pub const FIRST_TABLE: u32 = 18_500;
/// The table with a copy of the routes to subscribers outside the pools. One rule can thus exempt them all from the policies.
pub const SUBSCRIBER_TABLE: u32 = FIRST_TABLE - 1;
/// `RT_TABLE_DEFAULT`, which has the routes of the public CGNAT networks that need no gateway.
pub const HAIRPIN_TABLE: u32 = 253;
/// Priority of the last rule, a no-op that serves as a `goto` target.
const END: u32 = 18_999;
/// High metric, so that an operator's default route in a routing instance's table takes precedence.
const METRIC: u32 = 18_500;
/// In a dump, table 0 stands for all.
const ALL_TABLES: [(u32, bool); 2] = [(0, false), (0, true)];

/// A policy routing rule. A selector that is `None` matches anything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rule {
    /// Evaluation order, lowest first; below 499.
    pub rank: u32,
    /// IP version.
    pub is_v6: bool,
    /// Ingress interface.
    pub interface: Option<String>,
    /// Socket mark (fwmark).
    pub mark: Option<u32>,
    /// IP protocol number.
    pub protocol: Option<u8>,
    /// Source and destination.
    pub networks: [Option<IpNet>; 2],
    /// Source and destination ports.
    pub ports: [Option<PortRange>; 2],
    /// Table to look up. `None` skips to the host's own rules, as happens when no matching table has a route.
    pub table: Option<u32>,
}

/// A next hop of a default route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hop {
    /// Gateway address.
    pub address: IpAddr,
    /// Egress interface.
    pub interface: String,
    /// Load-balancing weight.
    pub weight: u32,
}

/// Default routes by table and whether they are for IPv6.
pub type Defaults = BTreeMap<(u32, bool), Vec<Hop>>;

/// Installs multi-WAN rules and routes in the network namespace where it was opened.
#[derive(Debug)]
pub struct UplinkRoutes {
    handle: Handle,
    _thread: SocketThread,
    written: Defaults,
    /// The tables that may have our routes. Searching all would visit the routing daemons' routes too.
    tables: BTreeSet<(u32, bool)>,
}

fn family(is_v6: bool) -> AddressFamily {
    if is_v6 { AddressFamily::Inet6 } else { AddressFamily::Inet }
}

impl Rule {
    fn message(&self) -> RuleMessage {
        let [source, destination] = self.networks.map(|net| net.filter(|net| net.prefix_len() > 0));
        let mut message = RuleMessage::default();
        message.header.family = family(self.is_v6);
        let (action, target) = match self.table {
            Some(table) => (RuleAction::ToTable, RuleAttribute::Table(table)),
            None => (RuleAction::Goto, RuleAttribute::Goto(END)),
        };
        message.header.action = action;
        message.header.src_len = source.map_or(0, |net| net.prefix_len());
        message.header.dst_len = destination.map_or(0, |net| net.prefix_len());
        let attributes = [
            Some(RuleAttribute::Protocol(PROTOCOL)),
            Some(RuleAttribute::Priority(FIRST_TABLE + self.rank)),
            Some(target),
            self.interface.clone().map(RuleAttribute::IifName),
            self.mark.map(RuleAttribute::FwMark),
            self.protocol.map(|number| RuleAttribute::IpProtocol(number.into())),
            source.map(|net| RuleAttribute::Source(net.network())),
            destination.map(|net| RuleAttribute::Destination(net.network())),
            self.ports[0].map(port_range).map(RuleAttribute::SourcePortRange),
            self.ports[1].map(port_range).map(RuleAttribute::DestinationPortRange),
        ];
        message.attributes = attributes.into_iter().flatten().collect();
        message
    }
}

/// Converts a port range for a rule. The kernel rejects ranges that include port 65535.
fn port_range(ports: PortRange) -> RulePortRange {
    RulePortRange::new(ports.first.min(u16::MAX - 1), ports.last.min(u16::MAX - 1))
}

/// Returns the rule at priority [`END`].
fn end_rule(is_v6: bool) -> RuleMessage {
    let mut end = Rule { rank: END - FIRST_TABLE, is_v6, ..Rule::default() }.message();
    end.header.action = RuleAction::Nop;
    end.attributes.retain(|attribute| !matches!(attribute, RuleAttribute::Goto(_)));
    end
}

/// Returns a comparison key that is the same for a rule as we send it and as the kernel lists it.
fn key(rule: &RuleMessage) -> String {
    // Only what `Rule::message` sends counts. The kernel adds defaults such as masks, and newer kernels add more.
    let is_significant = |attribute: &&RuleAttribute| {
        matches!(
            attribute,
            RuleAttribute::Priority(_)
                | RuleAttribute::Table(1..)
                | RuleAttribute::Goto(_)
                | RuleAttribute::IifName(_)
                | RuleAttribute::FwMark(_)
                | RuleAttribute::IpProtocol(_)
                | RuleAttribute::Source(_)
                | RuleAttribute::Destination(_)
                | RuleAttribute::SourcePortRange(_)
                | RuleAttribute::DestinationPortRange(_)
        )
    };
    let all: BTreeSet<_> =
        rule.attributes.iter().filter(is_significant).map(|one| format!("{one:?}")).collect();
    let header = &rule.header;
    format!("{:?}", (header.family, header.action, header.src_len, header.dst_len, all))
}

fn route(table: u32, is_v6: bool, hops: &[Hop]) -> Result<RouteMessage, DataplaneError> {
    let heaviest = hops.iter().map(|hop| hop.weight).max().unwrap_or(0).max(256);
    let mut next_hops = Vec::new();
    for hop in hops {
        let mut next = RouteNextHop::default();
        next.interface_index = Links::index(&hop.interface)?;
        // The kernel counts weights from 0 to 255.
        next.hops =
            u8::try_from((hop.weight * 256 / heaviest).saturating_sub(1)).unwrap_or(u8::MAX);
        next.attributes.push(RouteNextHopAttribute::Gateway(hop.address.into()));
        next_hops.push(next);
    }
    let route = RouteMessageBuilder::<Ipv4Addr>::new_static().table_id(table).priority(METRIC);
    let mut route = route.protocol(PROTOCOL).multipath(next_hops).build();
    route.header.address_family = family(is_v6);
    Ok(route)
}

impl UplinkRoutes {
    /// Opens a netlink socket. Must run in a tokio runtime.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub fn open() -> Result<Self, DataplaneError> {
        let (handle, _thread) = connect_for_routes()?;
        Ok(Self { handle, _thread, written: Defaults::new(), tables: ALL_TABLES.into() })
    }

    /// Replaces our policy rules; returns whether anything changed.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub async fn set_rules(&self, rules: &[Rule]) -> Result<bool, DataplaneError> {
        let failed = |e| failed("set the rules for uplinks".to_owned(), &e);
        let mut installed = BTreeMap::new();
        for family in [AddressFamily::Inet, AddressFamily::Inet6] {
            let all = dump(|| self.handle.rule().dump().match_family(family).execute()).await;
            for rule in all.map_err(failed)? {
                if rule.attributes.contains(&RuleAttribute::Protocol(PROTOCOL)) {
                    installed.insert(key(&rule), rule);
                }
            }
        }
        // Each IP version that has rules needs the rule at `END`, which is the target of their `goto`.
        let versions: BTreeSet<_> = rules.iter().map(|rule| rule.is_v6).collect();
        let mut is_changed = false;
        let mut seen = BTreeSet::new();
        // Add before deleting, so that every packet matches an old or a new rule.
        for rule in versions.into_iter().map(end_rule).chain(rules.iter().map(Rule::message)) {
            let key = key(&rule);
            // The rules that remain in `installed` are deleted below. A repeated rule is no longer among them, so
            // `seen` keeps it from being added again.
            let is_installed = installed.remove(&key).is_some();
            let is_duplicate = !seen.insert(key);
            if !is_installed && !is_duplicate {
                // With the default, `NLM_F_EXCL`, the kernel would treat a more specific existing rule as a duplicate.
                let flags = NLM_F_REQUEST | NLM_F_ACK | NLM_F_CREATE;
                self.handle.rule().add(rule).set_flags(flags).execute().await.map_err(failed)?;
                is_changed = true;
            }
        }
        is_changed |= !installed.is_empty();
        for mut rule in installed.into_values() {
            // State flags from the dump are invalid in a request.
            rule.header.flags = Default::default();
            ignore_missing(self.handle.rule().del(rule).execute().await).map_err(failed)?;
        }
        Ok(is_changed)
    }

    /// Replaces our default routes, each atomically. Returns the kernel's errors by table.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub async fn set_defaults(
        &mut self,
        wanted: &Defaults,
    ) -> Result<BTreeMap<u32, String>, DataplaneError> {
        let failed = |e| failed("set the routes of uplinks".to_owned(), &e);
        let mut installed = BTreeMap::new();
        // The first call searches all tables, for the routes of a previous process. Later calls search only the tables
        // that were wanted before or are wanted now.
        self.tables.extend(wanted.keys());
        for &(table, is_v6) in &self.tables {
            let query =
                RouteMessageBuilder::<Ipv4Addr>::new_static().table_id(table).protocol(PROTOCOL);
            let mut query = query.build();
            query.header.address_family = family(is_v6);
            for route in dump_routes(&self.handle, query).await? {
                let table = route.attributes.iter().find_map(|attribute| {
                    if let RouteAttribute::Table(table) = attribute { Some(*table) } else { None }
                });
                if let Some(table) = table {
                    installed.insert((table, is_v6), route);
                }
            }
        }
        let mut refused = BTreeMap::new();
        for (id @ &(table, is_v6), hops) in wanted {
            // The routes that remain in `installed` are deleted below.
            let is_installed = installed.remove(id).is_some();
            // The listing shows only that a route exists. Its next hops are compared with those that this process wrote
            // last.
            if is_installed && self.written.get(id) == Some(hops) {
                continue;
            }
            let written = match route(table, is_v6, hops) {
                Ok(route) => {
                    self.handle.route().replace(route).execute().await.map_err(|e| chain(&e))
                }
                Err(error) => Err(error.to_string()),
            };
            if let Err(why) = written {
                refused.insert(table, why);
            }
        }
        self.written.clone_from(wanted);
        // The next call tries the refused routes again.
        self.written.retain(|(table, _), _| !refused.contains_key(table));
        for mut route in installed.into_values() {
            // A delete request without next hops removes all of them.
            route.attributes.retain(|attribute| {
                matches!(attribute, RouteAttribute::Table(_) | RouteAttribute::Priority(_))
            });
            route.header.flags = Default::default();
            ignore_missing(self.handle.route().del(route).execute().await).map_err(failed)?;
        }
        self.tables = wanted.keys().copied().collect();
        Ok(refused)
    }
}

/// Turns multipath hashing by source address on or off. Turning it off leaves any other hash policy alone.
///
/// # Errors
/// [`DataplaneError::Sysctl`], for example before Linux 5.14.
pub fn share_by_source(is_wanted: bool) -> Result<(), DataplaneError> {
    for version in ["ipv4", "ipv6"] {
        let policy = format!("net/{version}/fib_multipath_hash_policy");
        let fields = format!("net/{version}/fib_multipath_hash_fields");
        let Some(now) = read_sysctl(&policy) else { continue };
        // Policy 3 hashes the chosen fields, and field 1 is the source address.
        if is_wanted {
            sysctl(&fields, "1")?;
            sysctl(&policy, "3")?;
        } else if now == "3" && read_sysctl(&fields).is_some_and(|fields| fields == "1") {
            sysctl(&policy, "0")?;
        }
    }
    Ok(())
}
