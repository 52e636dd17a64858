//! Two nodes with two groups, and a core router between them. The test decides where each group is active, and does the
//! daemon's part: it programs both nodes, routes between the groups and replicates flows.

use crate::firewall::set;
use crate::frame::{Encap, ICMP, ICMPV6, RST, TCP, ping};
use crate::ipv6::prepare;
use crate::lab::pair::{self, Node};
use crate::lab::{
    CLIENT_MAC, GATEWAY, Lab, PORT, ROUTER, ROUTER_MAC, Setup, VMAC, drain, receive, vlans,
};
use crate::nat::replicated;
use crate::site::{self, BLOCK_PORTS, Host, Tuple};
use dataplane::{AccessPort, GroupConfig, Ipv6Route, PoolRoute, SessionEntry, boottime_now};
use model::firewall::{Firewall, IpNet};
use model::{Attachment, GroupId, Ipv6Net, MacAddr, NatBlock, NatPool, PortId, SessionId, Tick};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

/// The second group has this VLAN of the access interface.
const VLAN: u16 = 300;
const SECOND_PORT: PortId = PortId(4);
const SECOND_VMAC: MacAddr = MacAddr::virtual_router(52);
/// The networks that the core router sends to each group.
const ROUTED: [&[&str]; 2] = [
    &["100.64.0.0/16", "198.18.0.0/15", "203.0.113.0/25", "2001:db8:100::/40"],
    &["100.66.0.0/16", "198.20.0.0/15", "203.0.113.128/25", "2001:db8:200::/40"],
];
/// Timeout for a packet that should arrive.
const WAIT: Duration = Duration::from_secs(3);

/// A subscriber, by its PPPoE session ID. The first three are those of [`site`], and the others are in the second group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Subscriber(pub(crate) u8);

impl Subscriber {
    pub(crate) const ALL: [Self; 5] = [Self(1), Self(2), Self(3), Self(4), Self(5)];

    pub(crate) fn of(address: IpAddr) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.networks().iter().any(|net| net.contains(&address)))
    }

    pub(crate) fn group(self) -> usize {
        usize::from(self.0 > 3)
    }

    pub(crate) fn block(self) -> Option<NatBlock> {
        let public = Ipv4Addr::new(203, 0, 113, 130);
        match self.0 {
            4 => Some(NatBlock { public, first_port: 2048, last_port: 2047 + BLOCK_PORTS }),
            n => Host::Subscriber(n).block(),
        }
    }

    fn own(self) -> Ipv4Addr {
        let [a, b] =
            [[100, 64], [100, 64], [198, 18], [100, 66], [198, 20]][usize::from(self.0) - 1];
        Ipv4Addr::new(a, b, 0, 10 + self.0)
    }

    /// Returns its own address, its IPv6 prefix and, if it is not behind CGNAT, a network that is routed to it.
    pub(crate) fn networks(self) -> Vec<IpNet> {
        let (n, group) = (self.0, self.group());
        let routed = self.block().is_none().then(|| format!("198.{}.{n}.0/24", 19 + 2 * group));
        let all = [format!("{}/32", self.own()), format!("2001:db8:{}00:{n}::/64", group + 1)];
        all.into_iter().chain(routed).map(|net| net.parse().unwrap()).collect()
    }

    /// Returns an address in each of its networks of one IP version.
    pub(crate) fn addresses(self, is_ipv6: bool) -> Vec<IpAddr> {
        let networks = self.networks().into_iter().filter(|net| net.addr().is_ipv6() == is_ipv6);
        networks.map(|net| net.hosts().take(10).last().unwrap()).collect()
    }

    fn encap(self) -> Encap {
        Encap { vlans: vlans([0, VLAN][self.group()], 0), ..Encap::pppoe(self.0.into()) }
    }

    pub(crate) fn entry(self) -> SessionEntry {
        let mapped = |net: &IpNet| match net {
            IpNet::V4(net) => Ipv6Net::around(net.addr().to_ipv6_mapped(), 96 + net.prefix_len()),
            IpNet::V6(net) => Ipv6Net::around(net.addr(), net.prefix_len()),
        };
        let (entry, group) = (crate::lab::session(self.encap()), group(self.group()));
        SessionEntry {
            id: SessionId(self.0.into()),
            group: group.id,
            attachment: Attachment { port: group.ports[0], ..entry.attachment },
            address: self.own(),
            networks6: self.networks()[1..].iter().filter_map(mapped).collect(),
            nat: self.block(),
            ..entry
        }
    }
}

fn group(number: usize) -> GroupConfig {
    let first = site::group();
    if number == 0 {
        return first;
    }
    let pool = |network: [u8; 4], nat| PoolRoute {
        network: network.into(),
        port: SECOND_PORT,
        nat,
        ..first.pools[0].clone()
    };
    let public = "203.0.113.129-203.0.113.130".parse().unwrap();
    let nat = NatPool { public, ..crate::nat::private() };
    let (network, router) = (ROUTED[1][3].parse().unwrap(), "2001:db8:200::1".parse().unwrap());
    GroupConfig {
        id: GroupId(2),
        vmac: SECOND_VMAC,
        core_address: Ipv4Addr::new(192, 0, 2, 2),
        ports: vec![SECOND_PORT],
        gateways: vec![Ipv4Addr::new(100, 66, 0, 1)],
        pools: vec![pool([100, 66, 0, 0], Some(nat)), pool([198, 20, 0, 0], None)],
        ipv6: vec![Ipv6Route { network, router, port: SECOND_PORT, mtu: 1492 }],
        ..first.clone()
    }
}

/// Returns the group that the core router sends an address to.
fn routed_to(address: IpAddr) -> Option<usize> {
    let has = |net: &&str| net.parse::<IpNet>().unwrap().contains(&address);
    ROUTED.iter().position(|networks| networks.iter().any(has))
}

/// Restarts a node's daemon, which programs its groups and sessions.
async fn restart(lab: &mut Lab) {
    lab.reopen().await;
    for number in [0, 1] {
        lab.dp().put_group(&group(number)).await.unwrap();
    }
    lab.dp().reconcile(&Subscriber::ALL.map(Subscriber::entry)).await.unwrap();
}

/// Whether this is an error with which a node rejects a packet, or the response to a ping.
fn is_from_node(ip: &[u8]) -> bool {
    let (protocol, payload) = if ip[0] >> 4 == 4 { (ip[9], &ip[20..]) } else { (ip[6], &ip[40..]) };
    [ICMP, ICMPV6].contains(&protocol) || (protocol == TCP && payload[13] & RST != 0)
}

pub(crate) struct Cluster {
    pub(crate) nodes: [Node; 2],
    /// The node that is active for each group.
    pub(crate) active: [usize; 2],
}

/// Runs a test on a cluster without rules, whose first node is active for both groups.
pub(crate) fn run(test: &str, fast: bool, body: impl FnOnce(&mut Cluster) + Send + 'static) {
    println!("fast: {fast}");
    pair::run(test, Setup { fast, ..Setup::default() }, |nodes| {
        let mut cluster = Cluster { nodes, active: [0; 2] };
        cluster.on_both(async |lab| {
            prepare(lab).await;
            let port = |port, vlans: &str| AccessPort {
                port,
                interface: "acc0".into(),
                vlans: vlans.parse().unwrap_or_default(),
                ..AccessPort::default()
            };
            lab.cfg.access = vec![port(PORT, ""), port(SECOND_PORT, &VLAN.to_string())];
            lab.node_command("ip", "rule add iif acc0 table 100");
            restart(lab).await;
            lab.set_empty_firewall().await;
        });
        cluster.place([0; 2]);
        body(&mut cluster);
    });
}

impl Cluster {
    pub(crate) fn on_both(&mut self, work: impl AsyncFn(&mut Lab)) {
        self.nodes[0].run(&work);
        self.nodes[1].run(work);
    }

    pub(crate) fn commit(&mut self, firewall: &Firewall) {
        self.on_both(async |lab| set(lab, firewall).await);
    }

    /// Restarts a node's daemon. It has no firewall until the next commit.
    pub(crate) fn restart(&mut self, node: usize) {
        self.replicate();
        self.nodes[node].run(restart);
        self.follow_with_routes();
    }

    /// Makes these nodes active for the two groups.
    pub(crate) fn place(&mut self, active: [usize; 2]) {
        self.move_fences(active);
        self.follow_with_routes();
    }

    /// The first step of a failover.
    pub(crate) fn move_fences(&mut self, active: [usize; 2]) {
        self.replicate();
        self.active = active;
        for (number, node) in self.nodes.iter().enumerate() {
            for (group, active) in [0, 1].map(group).iter().zip(active) {
                let until = boottime_now() + Duration::from_secs(3600);
                let until = if active == number { until } else { Tick::ZERO };
                node.lab.dp().set_fence(group.id, until).unwrap();
            }
        }
    }

    /// As on any shared segment, only the public IPv4 pool of a group on the other node gets a route through the core.
    pub(crate) fn follow_with_routes(&self) {
        for (number, node) in self.nodes.iter().enumerate() {
            let mut remote = BTreeSet::new();
            for (group, active) in [0, 1].map(group).iter().zip(self.active) {
                let pool = group.pools[1].network;
                let route = match active == number {
                    true => format!("throw {pool}/16"),
                    false => format!("{pool}/16 via {ROUTER}"),
                };
                node.enter().node_command("ip", &format!("route replace {route} table 100"));
                remote.extend((active != number).then_some(group.id));
            }
            node.lab.dp().set_remote_groups(&remote).unwrap();
        }
    }

    /// Has the first node learn that the second group is remote before it learns of the group, as a daemon may.
    pub(crate) fn add_second_group_late(&mut self) {
        self.nodes[0].run(async |lab| {
            let (dp, late, all) = (lab.dp(), group(1), Subscriber::ALL.map(Subscriber::entry));
            let others = Vec::from_iter(all.into_iter().filter(|entry| entry.group != late.id));
            dp.reconcile(&others).await.unwrap();
            dp.remove_group(late.id).await.unwrap();
            dp.set_remote_groups(&[late.id].into()).unwrap();
            dp.put_group(&late).await.unwrap();
            dp.reconcile(&all).await.unwrap();
        });
    }

    /// Has each node install what the other has queued for it.
    pub(crate) fn replicate(&self) {
        for (from, to) in [(0, 1), (1, 0)] {
            self.nodes[to].enter().dp().learn(&replicated(&self.nodes[from].lab)).unwrap();
        }
    }

    fn inject(&self, from: Option<Subscriber>, to: IpAddr, ip: &[u8]) {
        let number = from.map_or_else(|| routed_to(to).unwrap_or(0), Subscriber::group);
        let (lab, vmac) = (&self.nodes[self.active[number]].lab, group(number).vmac);
        match from {
            Some(from) => lab.client.send(&from.encap().data(vmac, CLIENT_MAC, ip)),
            None => lab.core.send(&Encap::PLAIN.data(vmac, ROUTER_MAC, ip)),
        }
        .unwrap();
    }

    /// Routes what the nodes have sent to the core. Adds the packets that have reached a host to `arrived`, and returns
    /// whether a subscriber got the response to a ping.
    fn route(&self, arrived: &mut Vec<Tuple>) -> bool {
        let mut has_echo = false;
        // A packet that the second node sends may be for the first.
        for Node { lab, .. } in [0, 1, 0].map(|number| &self.nodes[number]) {
            for frame in drain(&lab.client) {
                let pppoe = &frame[if frame[12..14] == [0x81, 0] { 16 } else { 12 }..];
                let (sid, ip) = (pppoe[5], &pppoe[10..]);
                if is_from_node(ip) {
                    has_echo |= (ip[9], ip[20]) == (ICMP, 0);
                    continue;
                }
                let packet = Tuple::of(ip).unwrap();
                assert_eq!(Subscriber::of(packet.to.ip()), Some(Subscriber(sid)), "{packet:?}");
                arrived.push(packet);
            }
            let hops = [ROUTER_MAC, VMAC, SECOND_VMAC].map(|mac| mac.0);
            let is_routed = |f: &&Vec<u8>| {
                hops.iter().any(|hop| f[..6] == *hop) && matches!(f[12..14], [8, 0] | [0x86, 0xdd])
            };
            let frames = drain(&lab.core);
            for ip in frames.iter().filter(is_routed).map(|frame| &frame[14..]) {
                let packet = Some(ip).filter(|ip| !is_from_node(ip)).and_then(Tuple::of);
                match packet.map(|packet| packet.to.ip()).filter(|to| routed_to(*to).is_some()) {
                    Some(to) => self.inject(None, to, ip),
                    None => arrived.extend(packet),
                }
            }
        }
        has_echo
    }

    /// Sends an IP packet from its source, and returns it as it reaches a host. Unless it `should_arrive`, this waits
    /// only until the nodes have handled it.
    pub(crate) fn send(&self, ip: &[u8], should_arrive: bool) -> Option<Tuple> {
        let sent = Tuple::of(ip).unwrap();
        let sender = Subscriber::of(sent.from.ip());
        self.inject(sender, sent.to.ip(), ip);
        // Another CPU may handle a session's packets, but it keeps their order.
        let pinger = sender.filter(|_| !should_arrive);
        if let Some(pinger) = pinger {
            self.inject(sender, GATEWAY.into(), &ping(pinger.own(), GATEWAY));
        }
        let (deadline, mut arrived) = (boottime_now() + WAIT, Vec::new());
        loop {
            let has_echo = self.route(&mut arrived);
            let is_done =
                if should_arrive { !arrived.is_empty() } else { has_echo || pinger.is_none() };
            if is_done || boottime_now() > deadline {
                break;
            }
            std::thread::yield_now();
        }
        self.route(&mut arrived);
        self.replicate();
        assert!(arrived.len() <= 1, "after {sent:?}: {arrived:?}");
        arrived.pop()
    }

    /// Sends an ICMP message between two subscribers of one node, and returns it as it arrives.
    pub(crate) fn send_icmp(&mut self, from: Subscriber, ip: &[u8], to: Subscriber) -> Vec<u8> {
        self.inject(Some(from), GATEWAY.into(), ip);
        let header = to.encap().data(CLIENT_MAC, group(to.group()).vmac, ip);
        let header = &header[..header.len() - ip.len()];
        self.nodes[self.active[to.group()]].run(async |lab| {
            let (frame, _) =
                receive(&lab.client, "an ICMP message", |f| f.starts_with(header)).await;
            frame[header.len()..].to_vec()
        })
    }

    /// Sends a packet, and checks how it arrives, if at all.
    #[track_caller]
    pub(crate) fn expect(&self, sent: Tuple, flags: u8, wanted: Option<Tuple>, what: &str) {
        let got = self.send(&sent.packet(flags), wanted.is_some());
        assert!(got == wanted, "{what}: {sent} arrives as {got:?}, not as {wanted:?}");
    }
}
