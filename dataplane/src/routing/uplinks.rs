//! Several ways out in this machine's kernel: rules that choose a routing table, and a default route in each table.
//!
//! Both carry a protocol number of their own, so that nobody else's are ever changed.

use crate::error::{DataplaneError, chain};
use crate::interfaces::setup::{Links, read_sysctl, sysctl};
use crate::sys::rtnl::{absent_is_fine, connect_strictly, failed};
use futures::TryStreamExt as _;
use ipnet::IpNet;
use model::firewall::PortRange;
use netlink_packet_route::AddressFamily;
use netlink_packet_route::route::{RouteAttribute, RouteMessage, RouteNextHop, RouteProtocol};
use netlink_packet_route::rule::{RuleAction, RuleAttribute, RuleMessage, RulePortRange};
use rtnetlink::{Handle, IpVersion, RouteMessageBuilder};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

/// Marks these rules and routes.
pub(crate) const PROTOCOL: RouteProtocol = RouteProtocol::Other(185);
/// The first of the tables for gateways and groups, and the place of the first rule.
pub const FIRST_TABLE: u32 = 18_500;
/// The place of the last rule, which does nothing.
const END: u32 = 18_999;
/// In the table of an instance, a default route of the operator's goes before.
const METRIC: u32 = 18_500;

/// Which packets look into which table; what is `None` may be anything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rule {
    /// Rules with a lower one are asked first; below 499.
    pub rank: u32,
    /// IP version.
    pub is_v6: bool,
    /// What they come in by.
    pub interface: Option<String>,
    /// The mark of their socket.
    pub mark: Option<u32>,
    /// Number of the protocol above IP.
    pub protocol: Option<u8>,
    /// Source and destination.
    pub networks: [Option<IpNet>; 2],
    /// The same.
    pub ports: [Option<PortRange>; 2],
    /// `None` leaves them to the machine's own rules. So does the last table that has no route for them.
    pub table: Option<u32>,
}

/// A next hop of a default route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hop {
    /// The router.
    pub address: IpAddr,
    /// The interface that leads to it.
    pub interface: String,
    /// Its share.
    pub weight: u32,
}

/// Default routes by table and whether they are for IPv6.
pub type Defaults = BTreeMap<(u32, bool), Vec<Hop>>;

/// Puts them into the kernel of the network namespace that it was opened in.
#[derive(Debug)]
pub struct UplinkRoutes {
    handle: Handle,
    task: tokio::task::JoinHandle<()>,
    written: Defaults,
}

impl Drop for UplinkRoutes {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn family(is_v6: bool) -> AddressFamily {
    if is_v6 { AddressFamily::Inet6 } else { AddressFamily::Inet }
}

impl Rule {
    fn message(&self) -> RuleMessage {
        // The kernel takes no range with the last port.
        let range = |ports: PortRange| RulePortRange {
            start: ports.first.min(u16::MAX - 1),
            end: ports.last.min(u16::MAX - 1),
        };
        let [source, destination] = self.networks.map(|net| net.filter(|net| net.prefix_len() > 0));
        let mut message = RuleMessage::default();
        message.header.family = family(self.is_v6);
        message.header.action = self.table.map_or(RuleAction::Goto, |_| RuleAction::ToTable);
        message.header.src_len = source.map_or(0, |net| net.prefix_len());
        message.header.dst_len = destination.map_or(0, |net| net.prefix_len());
        let attributes = [
            Some(RuleAttribute::Protocol(PROTOCOL)),
            Some(RuleAttribute::Priority(FIRST_TABLE + self.rank)),
            Some(self.table.map_or(RuleAttribute::Goto(END), RuleAttribute::Table)),
            self.interface.clone().map(RuleAttribute::Iifname),
            self.mark.map(RuleAttribute::FwMark),
            self.protocol.map(|number| RuleAttribute::IpProtocol(number.into())),
            source.map(|net| RuleAttribute::Source(net.network())),
            destination.map(|net| RuleAttribute::Destination(net.network())),
            self.ports[0].map(range).map(RuleAttribute::SourcePortRange),
            self.ports[1].map(range).map(RuleAttribute::DestinationPortRange),
        ];
        message.attributes = attributes.into_iter().flatten().collect();
        message
    }
}

/// What tells a rule from another, whether it is ours as it was sent or as the kernel lists it.
fn key(rule: &RuleMessage) -> String {
    let counts = |attribute: &&RuleAttribute| {
        !matches!(
            attribute,
            RuleAttribute::Table(0)
                | RuleAttribute::FwMask(_)
                | RuleAttribute::SuppressPrefixLen(_)
                | RuleAttribute::Other(_)
        )
    };
    let all: BTreeSet<_> =
        rule.attributes.iter().filter(counts).map(|one| format!("{one:?}")).collect();
    let header = &rule.header;
    format!("{:?}", (header.family, header.action, header.src_len, header.dst_len, all))
}

fn route((table, is_v6): (u32, bool), hops: &[Hop]) -> Result<RouteMessage, DataplaneError> {
    let heaviest = hops.iter().map(|hop| hop.weight).max().unwrap_or(0).max(256);
    let next = |hop: &Hop| {
        let mut next = RouteNextHop::default();
        next.interface_index = Links::index(&hop.interface)?;
        // The kernel counts weights from 0 to 255.
        next.hops =
            u8::try_from((hop.weight * 256 / heaviest).saturating_sub(1)).unwrap_or(u8::MAX);
        next.attributes.push(RouteAttribute::Gateway(hop.address.into()));
        Ok(next)
    };
    let hops = hops.iter().map(next).collect::<Result<_, DataplaneError>>()?;
    let route = RouteMessageBuilder::<Ipv4Addr>::new().table_id(table).priority(METRIC);
    let mut route = route.protocol(PROTOCOL).multipath(hops).build();
    route.header.address_family = family(is_v6);
    Ok(route)
}

impl UplinkRoutes {
    /// Must run in a tokio runtime.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub fn open() -> Result<Self, DataplaneError> {
        let (handle, task) = connect_strictly()?;
        Ok(Self { handle, task, written: Defaults::new() })
    }

    /// Makes these rules ours, and no others; returns whether the kernel had others.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub async fn set_rules(&self, rules: &[Rule]) -> Result<bool, DataplaneError> {
        let failed = |e| failed("set the rules for uplinks".to_owned(), &e);
        let mut there = BTreeMap::new();
        for version in [IpVersion::V4, IpVersion::V6] {
            let mut all = self.handle.rule().get(version).execute();
            while let Some(rule) = all.try_next().await.map_err(failed)? {
                if rule.attributes.contains(&RuleAttribute::Protocol(PROTOCOL)) {
                    there.insert(key(&rule), rule);
                }
            }
        }
        let end = |is_v6: bool| {
            let mut end = Rule { rank: END - FIRST_TABLE, is_v6, ..Rule::default() }.message();
            end.header.action = RuleAction::Nop;
            end.attributes.retain(|attribute| !matches!(attribute, RuleAttribute::Goto(_)));
            end
        };
        let versions: BTreeSet<_> = rules.iter().map(|rule| rule.is_v6).collect();
        let (mut is_changed, mut seen) = (false, BTreeSet::new());
        // What is new comes first, so that no packet meets neither.
        for rule in versions.into_iter().map(end).chain(rules.iter().map(Rule::message)) {
            let key = key(&rule);
            if there.remove(&key).is_none() & seen.insert(key) {
                // Without `replace` an older rule that says more would count as the same one.
                let mut request = self.handle.rule().add().replace();
                *request.message_mut() = rule;
                request.execute().await.map_err(failed)?;
                is_changed = true;
            }
        }
        is_changed |= !there.is_empty();
        for mut rule in there.into_values() {
            // What the kernel says of its state is no part of a request.
            rule.header.flags = Default::default();
            absent_is_fine(self.handle.rule().del(rule).execute().await).map_err(failed)?;
        }
        Ok(is_changed)
    }

    /// Makes these default routes ours, and no others; returns why the kernel refuses some, by table. Each changes in one step.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub async fn set_defaults(
        &mut self,
        wanted: &Defaults,
    ) -> Result<BTreeMap<u32, String>, DataplaneError> {
        let failed = |e| failed("set the routes of uplinks".to_owned(), &e);
        let mut there = BTreeMap::new();
        for is_v6 in [false, true] {
            let query = RouteMessageBuilder::<Ipv4Addr>::new().table_id(0).protocol(PROTOCOL);
            let mut query = query.build();
            query.header.address_family = family(is_v6);
            let mut all = self.handle.route().get(query).execute();
            while let Some(route) = all.try_next().await.map_err(failed)? {
                let table = route.attributes.iter().find_map(|attribute| {
                    if let RouteAttribute::Table(table) = attribute { Some(*table) } else { None }
                });
                if route.header.protocol == PROTOCOL && route.header.address_family == family(is_v6)
                {
                    there.extend(table.map(|table| ((table, is_v6), route)));
                }
            }
        }
        let mut refused = BTreeMap::new();
        for (place, hops) in wanted {
            if there.remove(place).is_some() && self.written.get(place) == Some(hops) {
                continue;
            }
            let written = match route(*place, hops) {
                Ok(route) => {
                    self.handle.route().add(route).replace().execute().await.map_err(|e| chain(&e))
                }
                Err(error) => Err(error.to_string()),
            };
            refused.extend(written.err().map(|why| (place.0, why)));
        }
        self.written.clone_from(wanted);
        self.written.retain(|(table, _), _| !refused.contains_key(table));
        for mut route in there.into_values() {
            // Without its hops a request means all of them.
            route.attributes.retain(|attribute| {
                matches!(attribute, RouteAttribute::Table(_) | RouteAttribute::Priority(_))
            });
            route.header.flags = Default::default();
            absent_is_fine(self.handle.route().del(route).execute().await).map_err(failed)?;
        }
        Ok(refused)
    }
}

/// Has the kernel choose among next hops by the source alone, or takes that back. Another choice of the machine's own stays.
///
/// # Errors
/// [`DataplaneError::Sysctl`], as before Linux 5.14.
pub fn share_by_source(is_wanted: bool) -> Result<(), DataplaneError> {
    for version in ["ipv4", "ipv6"] {
        let [policy, fields] =
            ["policy", "fields"].map(|key| format!("net/{version}/fib_multipath_hash_{key}"));
        let Some(now) = read_sysctl(&policy) else { continue };
        if is_wanted {
            sysctl(&fields, "1")?;
            sysctl(&policy, "3")?;
        } else if now == "3" && read_sysctl(&fields).is_some_and(|fields| fields == "1") {
            sysctl(&policy, "0")?;
        }
    }
    Ok(())
}
