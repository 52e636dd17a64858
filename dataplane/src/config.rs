pub(crate) mod overhead;

use crate::config::overhead::Overhead;
use model::{
    Attachment, GroupId, Ipv4Net, Ipv4Range, Ipv6Net, MacAddr, NatBlock, NatPool, PortId, Rate,
    Session, SessionId, SessionKind, VlanSet,
};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;

/// What one node's data plane is attached to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Interfaces towards subscribers.
    pub access: Vec<AccessPort>,
    /// The interface towards the core router.
    pub core: Option<String>,
    /// The interface towards the other members and the operators, if it is one of its own: no subscriber gets there.
    pub management: Option<String>,
    /// How XDP is attached.
    pub xdp: XdpMode,
    /// Who enforces rates.
    pub shaper: Shaper,
    /// Whether plain packets may go from port to port past the IP stack.
    pub fast: bool,
    /// Where maps and links are pinned, such as `/sys/fs/bpf/tandem/node1`: one directory per daemon.
    pub pin_dir: PathBuf,
}

impl Config {
    /// The interfaces towards subscribers, each once.
    pub(crate) fn access_interfaces(&self) -> impl Iterator<Item = &str> {
        let names: BTreeSet<&str> = self.access.iter().map(|port| &*port.interface).collect();
        names.into_iter()
    }
}

/// An interface towards subscribers, or some VLANs of one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessPort {
    /// Its cluster-wide number.
    pub port: PortId,
    /// The interface of this node.
    pub interface: String,
    /// Whether the outer tag towards subscribers is a service tag, TPID 0x88a8; when nothing is said, that of two is.
    pub service_tag: Option<bool>,
    /// The outer VLANs whose frames are its own. Without any it has all that no other port of the interface has.
    pub vlans: VlanSet,
}

/// How XDP is attached to access interfaces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum XdpMode {
    /// In the driver where it can, else generic.
    #[default]
    Auto,
    /// In the stack: works on every interface, and is the faster one on veth.
    Generic,
    /// In the driver, or fail.
    Native,
}

/// Who enforces the rates of sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Shaper {
    /// A token bucket per direction in the eBPF programs: drops what is too much.
    #[default]
    Policer,
    /// An HTB class per direction: queues what is too much.
    Htb,
    /// The same with CAKE as its queue, where the kernel has it, for lines of that kind.
    Cake(Overhead),
}

/// A group as this node programs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// Its number.
    pub id: GroupId,
    /// Its virtual MAC, never a device's own.
    pub vmac: MacAddr,
    /// Next hop of its pools on the core network; answered by the daemon, not configured on an interface.
    pub core_address: Ipv4Addr,
    /// Prefix length of the core network.
    pub core_prefix_len: u8,
    /// Access ports that it serves.
    pub ports: Vec<PortId>,
    /// Pool gateways, held as /32 on the loopback interface so that the kernel answers pings.
    pub gateways: Vec<Ipv4Addr>,
    /// Networks of its subscribers.
    pub pools: Vec<PoolRoute>,
    /// Their IPv6 networks.
    pub ipv6: Vec<Ipv6Route>,
}

/// Where packets of subscribers come from whose groups have no port on this node; they reach none of its services either.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Strangers {
    /// Networks of pools.
    pub networks: BTreeSet<Ipv4Net>,
    /// What private addresses are translated to.
    pub public: BTreeSet<Ipv4Range>,
    /// IPv6 networks.
    pub networks6: BTreeSet<Ipv6Net>,
}

/// A subscriber network and where it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolRoute {
    /// Network address.
    pub network: Ipv4Addr,
    /// Prefix length.
    pub prefix_len: u8,
    /// The access port that leads there.
    pub port: PortId,
    /// Largest IPv4 packet, in octets: [`PoolRoute::MTU_PPPOE`], or 1500 for IPoE.
    pub mtu: u16,
    /// Translation, when the addresses are private.
    pub nat: Option<NatPool>,
}

impl PoolRoute {
    /// What PPPoE leaves of an Ethernet payload, in octets. RFC 2516 §7.
    pub const MTU_PPPOE: u16 = 1492;
}

/// An IPv6 network of subscribers and where it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ipv6Route {
    /// The network.
    pub network: Ipv6Net,
    /// The address of every node in it or beside it, held on the loopback interface as a gateway is.
    pub router: Ipv6Addr,
    /// The access port that leads there.
    pub port: PortId,
    /// Largest IPv6 packet, in octets.
    pub mtu: u16,
}

/// Length of the prefix before an IPv4-mapped address.
const MAPPED_PREFIX_LEN: u8 = 96;

/// The networks of one session besides its IPv4 address: the IPv6 prefixes of its link, its address, and what is delegated
/// to it, and IPv4 networks behind it as IPv4-mapped prefixes (RFC 4291 §2.5.5.2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Networks6([Option<Ipv6Net>; Self::MAX]);

impl Networks6 {
    /// How many a session may have.
    pub const MAX: usize = 8;

    /// All of them.
    pub fn iter(self) -> impl Iterator<Item = Ipv6Net> {
        self.0.into_iter().flatten()
    }
}

impl FromIterator<Ipv6Net> for Networks6 {
    /// Keeps the first [`Networks6::MAX`].
    fn from_iter<I: IntoIterator<Item = Ipv6Net>>(all: I) -> Self {
        let mut networks = Self::default();
        for (place, net) in networks.0.iter_mut().zip(all) {
            *place = Some(net);
        }
        networks.0.sort_unstable_by_key(|net| (net.is_none(), *net));
        networks
    }
}

/// A session as this node programs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionEntry {
    /// Its cluster-wide number.
    pub id: SessionId,
    /// The group that serves it.
    pub group: GroupId,
    /// Where its frames come from; checked for each. Subscribers behind one router share its place.
    pub attachment: Attachment,
    /// Its only allowed IPv4 source address; every session has one.
    pub address: Ipv4Addr,
    /// Its other allowed source addresses.
    pub networks6: Networks6,
    /// PPPoE SESSION_ID, `None` for IPoE.
    pub pppoe_sid: Option<u16>,
    /// Largest IPv4 packet, in octets, where PPP has agreed on another size than [`PoolRoute::MTU_PPPOE`].
    pub mtu: Option<u16>,
    /// Whether the outer tag towards the subscriber has TPID 0x88a8 instead of 0x8100.
    pub s_tag: bool,
    /// Rates, 0 is unlimited.
    pub rate: Rate,
    /// Port block, for pools with NAT.
    pub nat: Option<NatBlock>,
    /// Whether its packets pass; else they are dropped both ways.
    pub allowed: bool,
}

fn networks6(session: &Session) -> Networks6 {
    let behind = session.authorisation.iter().flat_map(|given| &given.routes);
    let mapped = |net: &Ipv4Net| {
        Ipv6Net::around(net.address().to_ipv6_mapped(), MAPPED_PREFIX_LEN + net.prefix_len())
    };
    let ipv6 = session.ipv6.iter().flat_map(|ipv6| ipv6.networks());
    ipv6.chain(behind.filter_map(mapped)).collect()
}

impl From<&Session> for SessionEntry {
    /// Takes a double tag to be an 802.1ad service tag around a customer tag; [`AccessPort::service_tag`] goes before.
    fn from(session: &Session) -> Self {
        let pppoe = match &session.kind {
            SessionKind::Pppoe(pppoe) => Some(pppoe),
            SessionKind::Dhcp(_) | SessionKind::Static(_) => None,
        };
        Self {
            id: session.id,
            group: session.group,
            attachment: session.station(),
            address: session.address,
            networks6: networks6(session),
            pppoe_sid: pppoe.map(|pppoe| pppoe.sid),
            mtu: pppoe.map(|pppoe| pppoe.mtu).filter(|mtu| *mtu != PoolRoute::MTU_PPPOE),
            s_tag: session.attachment.vlans.has_service_tag(),
            rate: session.rate,
            nat: session.nat,
            allowed: session.kind.is_allowed(),
        }
    }
}

impl SessionChange {
    /// The same change of another entry.
    pub(crate) fn map(self, entry: impl FnOnce(SessionEntry) -> SessionEntry) -> Self {
        match self {
            Self::Put(old) => Self::Put(entry(old)),
            Self::Remove(old) => Self::Remove(entry(old)),
        }
    }

    /// What the kernel is to do with a session: one that was heard nowhere yet is not in it.
    #[must_use]
    pub fn of(session: &Session) -> Self {
        let entry = SessionEntry::from(session);
        if session.attachment.is_known() { Self::Put(entry) } else { Self::Remove(entry) }
    }
}

/// One step of [`Dataplane::apply`](crate::Dataplane::apply).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionChange {
    /// Adds a session, or changes the one with the same id.
    Put(SessionEntry),
    /// Removes the session with the same id, if it is there.
    Remove(SessionEntry),
}

/// Traffic of one session since it began, on whichever nodes carried it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Octets of IP packets from the subscriber.
    pub bytes_up: u64,
    /// Packets from the subscriber.
    pub packets_up: u64,
    /// Octets of IP packets to the subscriber.
    pub bytes_down: u64,
    /// Packets to the subscriber.
    pub packets_down: u64,
    /// Packets from the subscriber dropped by the policer.
    pub dropped_up: u64,
    /// Packets to the subscriber dropped by the policer.
    pub dropped_down: u64,
}

impl Counters {
    /// Returns each counter of `self` joined with that of `other`.
    fn join(self, other: Self, f: fn(u64, u64) -> u64) -> Self {
        Self {
            bytes_up: f(self.bytes_up, other.bytes_up),
            packets_up: f(self.packets_up, other.packets_up),
            bytes_down: f(self.bytes_down, other.bytes_down),
            packets_down: f(self.packets_down, other.packets_down),
            dropped_up: f(self.dropped_up, other.dropped_up),
            dropped_down: f(self.dropped_down, other.dropped_down),
        }
    }

    /// Returns the sums.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        self.join(other, u64::saturating_add)
    }

    /// Returns by how much each counter of `self` is above that of `other`, zero where it is not.
    #[must_use]
    pub fn above(self, other: Self) -> Self {
        self.join(other, u64::saturating_sub)
    }

    /// Returns the larger of each.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        self.join(other, u64::max)
    }
}

/// What a reconciliation found and repaired, in kernel objects: tc programs, map entries,
/// classes, NAT elements, tables of rules, routes, bans.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Drift {
    /// Wanted, but not there.
    pub missing: u64,
    /// There, but not wanted.
    pub stale: u64,
    /// There with another content.
    pub changed: u64,
}

impl Drift {
    /// Returns the sums.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            missing: self.missing.saturating_add(other.missing),
            stale: self.stale.saturating_add(other.stale),
            changed: self.changed.saturating_add(other.changed),
        }
    }

    /// Whether the kernel held exactly what was wanted.
    #[must_use]
    pub fn is_none(self) -> bool {
        self == Self::default()
    }
}

/// What the node itself answers to others than its operators.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Services {
    /// Ports of TCP and UDP that subscribers reach at their gateways.
    pub ports: BTreeSet<u16>,
    /// Where peers of tunnels come in.
    pub tunnels: Option<Door>,
}

/// Where tunnels end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Door {
    /// The group whose owner has them.
    pub group: GroupId,
    /// The address that peers dial.
    pub address: Ipv4Addr,
    /// Their UDP ports: nothing else is reached there.
    pub ports: BTreeSet<u16>,
    /// Networks behind peers of IPsec. Their packets go through the stack, and pass the core only encrypted.
    pub protected: BTreeSet<ipnet::Ipv4Net>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_in_which_prefixes_are_told_does_not_matter() {
        let all = ["2001:db8:1::/64", "2001:db8::5/128", "2001:db8:7000::/56"];
        let all = all.map(|net| net.parse::<Ipv6Net>().unwrap());
        let networks = Networks6::from_iter(all);
        assert_eq!(networks, all.into_iter().rev().collect());
        assert!(networks.iter().eq([all[1], all[0], all[2]]));
        assert_eq!(Networks6::from_iter(all[..1].iter().copied()).iter().count(), 1);
    }

    #[test]
    fn what_is_above_and_the_sum_make_the_larger_of_each() {
        let own = Counters { bytes_up: 100, packets_up: 7, ..Counters::default() };
        let told = Counters { bytes_up: 120, packets_up: 5, ..Counters::default() };
        let missing = told.above(own);
        assert_eq!(missing, Counters { bytes_up: 20, ..Counters::default() });
        assert_eq!(own.plus(missing), own.max(told));
    }
}
