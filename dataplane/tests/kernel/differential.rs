//! Random rules and flows give the same packets with the fast path on and off, and those that a plain model of the
//! documented rules predicts. `SEED` and `ROUNDS` choose other and more rule sets.

mod changes;
mod reference;

use crate::firewall::{filter, random_below, rule, set};
use crate::frame::{ACK, RST, SYN, TCP, UDP};
use crate::lab::{Lab, Setup, run};
use crate::nat::PUBLIC;
use crate::site::{
    self, BLOCK_PORTS, Host, NEIGHBOUR, PRIVATE, PUBLIC_HOST, Tuple, arrived, dnat, fragments,
    no_inbound, only, reassemble,
};
use model::firewall::{
    Addresses, Direction, Endpoint, Family, FilterRule, Firewall, Interface, IpNet, NamedSet,
    PortRange, Ports, Protocol, Traffic, Translation, Verdict,
};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::mpsc;

const FLOWS_PER_ROUND: usize = 30;
const HOSTS: [Host; 4] = [PRIVATE, NEIGHBOUR, PUBLIC_HOST, Host::Core];
const SERVICE_PORTS: [u16; 5] = [25, 80, 443, 1023, 8080];
/// Addresses that are routed to the node, and that only port forwards use.
const FORWARDED: [&str; 2] = ["203.0.113.80", "2001:db8:fe::80"];

struct Random(Box<dyn FnMut(usize) -> usize>);

impl Random {
    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.0(all.len())].clone()
    }

    fn one_in(&mut self, n: usize) -> bool {
        self.0(n) == 0
    }

    fn network(&mut self) -> IpNet {
        let address = self.pick(&HOSTS).address(self.one_in(2));
        let len = if address.is_ipv6() { [128, 64, 40] } else { [32, 31, 16] };
        IpNet::new(address, self.pick(&len)).unwrap().trunc()
    }

    fn ports(&mut self) -> PortRange {
        let [a, b] = [self.pick(&SERVICE_PORTS), self.pick(&SERVICE_PORTS)];
        PortRange { first: a.min(b), last: if self.one_in(2) { a.min(b) } else { a.max(b) } }
    }

    fn filter_rule(&mut self, number: usize) -> FilterRule {
        let protocol = self.pick(&[Protocol::Any, Protocol::Tcp, Protocol::Udp, Protocol::TcpUdp]);
        let mut endpoint = |has_ports: bool| {
            let (network, range) = (Addresses::Network(self.network()), Ports::Range(self.ports()));
            let addresses = self.pick(&[
                Addresses::Any,
                Addresses::Any,
                network,
                Addresses::Set("hosts".into()),
            ]);
            let ports = self.pick(&[Ports::Any, range.clone(), range, Ports::Set("ports".into())]);
            Endpoint { addresses, ports: if has_ports { ports } else { Ports::Any } }
        };
        let (source, destination) = (endpoint(false), endpoint(protocol.has_ports()));
        let family = self.pick(&[None, None, Some(Family::V4), Some(Family::V6)]);
        let verdict = self.pick(&[Verdict::Pass, Verdict::Drop, Verdict::Reject]);
        FilterRule {
            interface: self.pick(&[None, Some(Interface::Access), Some(Interface::Core)]),
            direction: self.pick(&[Direction::In, Direction::Out, Direction::Any]),
            ..rule(
                &format!("r{number}"),
                verdict,
                Traffic { family, protocol, source, destination },
            )
        }
    }

    fn firewall(&mut self) -> Firewall {
        let mut firewall = filter((0..=self.0(6)).map(|number| self.filter_rule(number)).collect());
        firewall.rules.extend(self.one_in(2).then(no_inbound));
        firewall.sets = BTreeMap::from([
            ("hosts".into(), NamedSet::Networks((0..3).map(|_| self.network()).collect())),
            ("ports".into(), NamedSet::Ports((0..2).map(|_| self.ports()).collect())),
        ]);
        for (number, outside) in (9000..).zip(outside_addresses()) {
            let inside = SocketAddr::new(self.pick(&HOSTS[..3]).address(outside.is_ipv6()), number);
            firewall.nat.push(dnat(Interface::Core, only(SocketAddr::new(outside, 80)), inside));
        }
        for (number, is_ipv6) in [(9100, false), (9101, true)] {
            let server = SocketAddr::new(Host::Core.address(is_ipv6), self.pick(&SERVICE_PORTS));
            let portal = self.pick(&[
                ["198.51.100.80", "2001:db8:ffff::81"],
                ["198.18.0.13", "2001:db8:100:3::9"],
            ]);
            let portal = SocketAddr::new(portal[usize::from(is_ipv6)].parse().unwrap(), number);
            firewall.nat.push(dnat(Interface::Access, only(server), portal));
        }
        firewall.nat.retain(|_| !self.one_in(4));
        firewall
    }

    /// Returns a flow's first packet. Its source port is unique.
    fn first_packet(&mut self, number: u16) -> Tuple {
        let mut from = self.pick(&HOSTS);
        let others: Vec<Host> =
            HOSTS.into_iter().chain([Host::Core; 3]).filter(|host| *host != from).collect();
        let mut to =
            SocketAddr::new(self.pick(&others).address(self.one_in(2)), self.pick(&SERVICE_PORTS));
        if self.one_in(5) {
            (from, to) = (Host::Core, SocketAddr::new(self.pick(&outside_addresses()), 80));
        }
        let from = SocketAddr::new(from.address(to.is_ipv6()), 40 * BLOCK_PORTS + number);
        Tuple { protocol: self.pick(&[TCP, UDP]), from, to }
    }
}

fn outside_addresses() -> [IpAddr; 3] {
    [PUBLIC.into(), FORWARDED[0].parse().unwrap(), FORWARDED[1].parse().unwrap()]
}

fn matches(firewall: &Firewall, traffic: &Traffic, packet: Tuple) -> bool {
    let has = |endpoint: &Endpoint, end: SocketAddr| {
        let in_range = |range: &PortRange| (range.first..=range.last).contains(&end.port());
        let in_set = |name: &String| match &firewall.sets[name] {
            NamedSet::Networks(all) => all.iter().any(|net| net.contains(&end.ip())),
            NamedSet::Ports(all) => all.iter().any(in_range),
        };
        let has_address = match &endpoint.addresses {
            Addresses::Any | Addresses::Node => true,
            Addresses::Network(net) => net.contains(&end.ip()),
            Addresses::Set(name) => in_set(name),
        };
        has_address
            && match &endpoint.ports {
                Ports::Any => true,
                Ports::Range(range) => in_range(range),
                Ports::Set(name) => in_set(name),
            }
    };
    let protocols: &[Protocol] = match packet.protocol {
        TCP => &[Protocol::Any, Protocol::TcpUdp, Protocol::Tcp],
        UDP => &[Protocol::Any, Protocol::TcpUdp, Protocol::Udp],
        _ => &[Protocol::Any],
    };
    protocols.contains(&traffic.protocol)
        && traffic.family.is_none_or(|family| family == Family::of(packet.to.ip()))
        && has(&traffic.source, packet.from)
        && has(&traffic.destination, packet.to)
}

/// Returns the destination that the NAT rules give a packet which enters by an interface.
fn translated(firewall: &Firewall, interface: &Interface, sent: Tuple) -> SocketAddr {
    let mut nat = firewall.nat.iter().filter(|rule| rule.interface == *interface);
    match nat.find(|rule| matches(firewall, &rule.traffic, sent)).map(|rule| rule.translation) {
        Some(Translation::Destination(address, Some(port))) => SocketAddr::new(address, port),
        Some(_) | None => sent.to,
    }
}

/// Returns the first filter rule that matches a packet which enters and leaves by these interfaces.
fn deciding_rule<'a>(
    firewall: &'a Firewall,
    interfaces: &[Interface; 2],
    packet: Tuple,
) -> Option<&'a FilterRule> {
    firewall.rules.iter().find(|rule| {
        let passed = match rule.direction {
            Direction::In => &interfaces[..1],
            Direction::Out => &interfaces[1..],
            Direction::Any => &interfaces[..],
        };
        rule.interface.as_ref().is_none_or(|on| passed.contains(on))
            && matches(firewall, &rule.traffic, packet)
    })
}

/// Returns the number in an environment variable.
fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |n| n.parse().unwrap())
}

fn interface(end: SocketAddr) -> Interface {
    if Host::of(end.ip()) == Host::Core { Interface::Core } else { Interface::Access }
}

/// The model's prediction for a flow.
#[derive(Clone, Debug)]
struct Flow {
    sent: Tuple,
    /// The packets as they leave, unless they are dropped.
    arrives: Option<Tuple>,
    /// The filter rule that decides.
    rule: Option<String>,
}

impl Flow {
    /// NAT rules come first, then the first filter rule that matches, then CGNAT. `None` if the packet gets nowhere
    /// regardless of the filter rules.
    fn of(firewall: &Firewall, sent: Tuple) -> Option<Self> {
        let to = translated(firewall, &interface(sent.from), sent);
        let (sender, receiver) = (Host::of(sent.from.ip()), Host::of(to.ip()));
        let is_private = |host: Host| to.is_ipv4() && host.block().is_some();
        if sender == receiver || (sender == Host::Core && to == sent.to && is_private(receiver)) {
            return None;
        }
        let rule = deciding_rule(firewall, &[sent.from, to].map(interface), Tuple { to, ..sent });
        let from = match sender.block().filter(|_| to.is_ipv4() && receiver == Host::Core) {
            Some(block) => (block.public, block.first_port + sent.from.port() % BLOCK_PORTS).into(),
            None => sent.from,
        };
        let passes = rule.is_none_or(|rule| rule.verdict == Verdict::Pass);
        Some(Self {
            sent,
            arrives: passes.then_some(Tuple { from, to, ..sent }),
            rule: rule.map(|rule| rule.id.clone()),
        })
    }

    fn is_translated(&self) -> bool {
        self.arrives.is_some_and(|arrives| arrives.to != self.sent.to)
    }

    /// Whether the fast path carries the flow once it is accepted.
    fn is_fast(&self) -> bool {
        let crosses =
            self.arrives.is_some_and(|arrives| interface(self.sent.from) != interface(arrives.to));
        crosses && !(self.is_translated() && self.sent.to.is_ipv6())
    }
}

/// A run of the flows through one lab.
struct Run {
    /// Every packet that the node has forwarded.
    wire: Vec<(Host, Vec<u8>)>,
    random: Random,
    flows: Vec<Flow>,
}

/// Takes the packets that have left the node, without the errors that reject others.
fn forwarded(lab: &Lab) -> impl Iterator<Item = (Host, Vec<u8>)> {
    arrived(lab).into_iter().filter(|(_, ip)| {
        let (protocol, payload) =
            if ip[0] >> 4 == 4 { (ip[9], &ip[20..]) } else { (ip[6], &ip[40..]) };
        ![1, 58].contains(&protocol) && (protocol != TCP || payload[13] & RST == 0)
    })
}

impl Run {
    /// Sends a packet of an accepted flow, and checks what arrives. Returns whether it took the fast path.
    async fn send(
        &mut self,
        lab: &Lab,
        flow: &Flow,
        is_reply: bool,
        flags: u8,
        is_split: bool,
    ) -> bool {
        let (sent, arrives) = (flow.sent, flow.arrives.unwrap());
        let (sent, wanted) =
            if is_reply { (arrives.reply(), sent.reply()) } else { (sent, arrives) };
        let mut packets = vec![sent.packet(flags)];
        if is_split {
            packets = fragments(
                &sent.packet_of(flags, 1400),
                u16::try_from(self.wire.len()).unwrap() + 1,
            )
            .into();
            packets.rotate_left(self.random.0(2));
        }
        let (fast, first) = (lab.fast(), self.wire.len());
        packets.iter().for_each(|ip| Host::of(sent.from.ip()).send(lab, ip));
        let what = format!("{sent:?}, flags {flags:#x}, split: {is_split}, of {flow:?}");
        lab.wait(&what, || {
            self.wire.extend(forwarded(lab));
            self.wire.len() >= first + packets.len()
        })
        .await;
        let got = match &self.wire[first..] {
            [(host, ip)] => (*host, Tuple::of(ip)),
            [(host, first), (_, second)] if is_split => {
                (*host, Tuple::of(&reassemble(first, second)))
            }
            got => panic!("{what}: {got:x?}"),
        };
        assert_eq!(got, (Host::of(wanted.to.ip()), Some(wanted)), "{what}");
        lab.fast() != fast
    }

    /// Sends a packet each way, in random order.
    async fn exchange(&mut self, lab: &Lab, flow: &Flow) {
        let first = self.random.one_in(2);
        for is_reply in [first, !first] {
            let is_fast = self.send(lab, flow, is_reply, ACK, false).await;
            assert_eq!(is_fast, lab.cfg.fast && flow.is_fast(), "reply: {is_reply}, {flow:?}");
        }
        if flow.sent.protocol == UDP {
            self.send(lab, flow, true, 0, true).await;
            // The NAT rule must still exist for these.
            if !flow.is_translated() {
                self.send(lab, flow, false, 0, true).await;
            }
        }
    }

    /// Opens flows under new rules, and compares the rules' counters with the model.
    async fn round(&mut self, lab: &Lab, round: usize) {
        let firewall = self.random.firewall();
        set(lab, &firewall).await;
        let hits = async || lab.dp().rule_hits().await.unwrap().filter;
        let mut wanted: BTreeMap<String, u64> =
            hits().await.into_iter().map(|(id, hits)| (id, hits.packets)).collect();
        let mut split = Vec::new();
        for number in round * FLOWS_PER_ROUND..(round + 1) * FLOWS_PER_ROUND {
            let sent = self.random.first_packet(u16::try_from(number).unwrap());
            let flow = Flow::of(&firewall, sent);
            if flow.is_none() && Host::of(sent.from.ip()) != Host::Core {
                continue; // A portal that is redirected to itself.
            }
            let rule = flow.as_ref().and_then(|flow| flow.rule.clone());
            rule.into_iter().for_each(|id| *wanted.get_mut(&id).unwrap() += 1);
            let Some(flow) = flow.filter(|flow| flow.arrives.is_some()) else {
                // If it passes, it arrives in place of a later packet.
                Host::of(sent.from.ip()).send(lab, &sent.packet(SYN));
                continue;
            };
            let is_fast = self.send(lab, &flow, false, SYN, false).await;
            if sent.protocol == UDP {
                let is_unmatched = flow.is_fast() && flow.rule.is_none() && !flow.is_translated();
                assert_eq!(is_fast, lab.cfg.fast && is_unmatched, "{flow:?} under {firewall:#?}");
                split.extend(flow.is_translated().then(|| flow.clone()));
            }
            self.send(lab, &flow, true, SYN | ACK, false).await;
            self.exchange(lab, &flow).await;
            self.flows.push(flow);
        }
        // A packet of a known flow arrives after the last dropped one has been counted.
        for flow in self.flows.last().cloned().iter() {
            self.exchange(lab, flow).await;
        }
        let counted = hits().await.into_iter().map(|(id, hits)| (id, hits.packets)).collect();
        assert_eq!(wanted, counted, "{firewall:#?}");
        for flow in &split {
            self.send(lab, flow, false, 0, true).await;
        }
    }
}

#[test]
fn both_paths_agree_with_each_other_and_with_a_model() {
    let (seed, rounds) = (number("SEED", 1), usize::try_from(number("ROUNDS", 6)).unwrap());
    println!("SEED={seed}");
    assert!(rounds * FLOWS_PER_ROUND <= BLOCK_PORTS.into(), "more flows than ports in a block");
    let (results, wires) = mpsc::channel();
    for fast in [true, false] {
        let results = results.clone();
        run("differential", Setup { fast, ..Setup::default() }, async move |lab: &mut Lab| {
            site::open(lab).await;
            let random = Random(Box::new(random_below(seed)));
            let mut run = Run { wire: Vec::new(), random, flows: Vec::new() };
            for round in 0..rounds {
                run.round(lab, round).await;
            }
            // Accepted flows continue on another node, and under any rules.
            site::take_over(lab).await;
            set(lab, &filter(vec![rule("all", Verdict::Drop, Traffic::default())])).await;
            for flow in run.flows.clone() {
                run.exchange(lab, &flow).await;
            }
            assert!(run.flows.len() > rounds, "few flows were accepted");
            assert_eq!(lab.dp().rule_hits().await.unwrap().filter["all"].packets, 0);
            // The kernel gives IPv6 fragments a random ID after it has reassembled them.
            for (_, ip) in run.wire.iter_mut().filter(|(_, ip)| ip[0] >> 4 == 6 && ip[6] == 44) {
                ip[44..48].fill(0);
            }
            results.send(run.wire).unwrap();
        });
    }
    if let [fast, slow] = &wires.try_iter().collect::<Vec<_>>()[..] {
        assert_eq!(fast.len(), slow.len());
        fast.iter().zip(slow).for_each(|(fast, slow)| assert_eq!(fast, slow));
    }
}
