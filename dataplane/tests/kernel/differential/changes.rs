//! Rules, port forwards, filters, rates and the groups' nodes change while connections are open. After each change, every
//! connection must do what [`Connection`] predicts.
//!
//! `SEED` and `STEPS` choose other and more changes, and `CHANGES=Filter,Move` only some kinds.

use super::reference::{Connection, destination};
use super::{Random, SERVICE_PORTS, number, outside_addresses};
use crate::cluster::{self, Cluster, Subscriber};
use crate::firewall::{port, random_below, rule};
use crate::frame::{ACK, ESP, GRE, SYN, TCP, UDP};
use crate::site::{BLOCK_PORTS, Host, NEIGHBOUR, Tuple, dnat, no_inbound, only};
use dataplane::SessionEntry;
use model::firewall::{
    Addresses, Endpoint, Firewall, Interface, NamedSet, Protocol, Traffic, Verdict,
};
use model::{Burst, Rate};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

const ALIAS: &str = "filtered";
const OPENED_PER_STEP: usize = 6;
/// Source ports are this far apart, which leaves room for the mappings that port forwards displace.
const PORT_STEP: u16 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    /// Other filter rules.
    Rules,
    /// All rules are deleted. The next change of rules commits the first.
    NoRules,
    /// Port forwards and redirects are added, changed and deleted.
    Forwards,
    /// A port forward for the public port of an open connection.
    ForwardMappedPort,
    /// A subscriber joins the alias or leaves it.
    Filter,
    /// A subscriber uses its burst, and then gets a higher rate without one.
    Rate,
    /// A group fails over.
    Move,
    /// A daemon restarts, and finds that the port forwards have changed.
    Restart,
}

const CHANGES: [Change; 14] = {
    use Change::{Filter, ForwardMappedPort, Forwards, Move, NoRules, Rate, Restart, Rules};
    [
        Rules,
        Rules,
        Rules,
        NoRules,
        Forwards,
        Forwards,
        ForwardMappedPort,
        Filter,
        Filter,
        Filter,
        Rate,
        Move,
        Move,
        Restart,
    ]
};

struct Run<'a> {
    cluster: &'a mut Cluster,
    random: Random,
    kinds: Vec<Change>,
    firewall: Firewall,
    filtered: BTreeSet<Subscriber>,
    open: Vec<Connection>,
    /// The public endpoints of the mappings that port forwards have displaced, by their private ones.
    moved: BTreeMap<SocketAddr, SocketAddr>,
    /// The number of first packets so far.
    opened: u16,
    /// The latest change, for messages.
    step: String,
}

impl Run<'_> {
    /// Returns the first packet of a new connection.
    fn first_packet(&mut self) -> Tuple {
        self.opened += 1;
        let (random, n) = (&mut self.random, self.opened);
        let (protocol, is_ipv6) = (random.pick(&[TCP, TCP, UDP, UDP, ESP, GRE]), random.one_in(3));
        let everybody = if self.kinds.contains(&Change::Move) { 5 } else { 3 };
        let [one, other] = [(); 2].map(|()| {
            let subscriber = random.pick(&Subscriber::ALL[..everybody]);
            random.pick(&subscriber.addresses(is_ipv6))
        });
        if ![TCP, UDP].contains(&protocol) {
            let server: IpAddr = match is_ipv6 {
                true => Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 1, 0, 0, 0, n).into(),
                false => [198, 51, 101, u8::try_from(n).unwrap()].into(),
            };
            let outbound = Tuple { protocol, from: (one, 0).into(), to: (server, 0).into() };
            return if random.one_in(3) { outbound.reply() } else { outbound };
        }
        let (server, service) = (Host::Core.address(is_ipv6), random.pick(&SERVICE_PORTS));
        let outside = random.pick(&outside_addresses());
        let (from, to) = random.pick(&[
            (one, (server, service)),
            (one, (server, service)),
            (one, (other, service)),
            (one, (other, service)),
            (server, (one, service)),
            (Host::Core.address(outside.is_ipv6()), (outside, 80)),
        ]);
        Tuple { protocol, from: (from, 40 * BLOCK_PORTS + PORT_STEP * n).into(), to: to.into() }
    }

    /// Sends a first packet and, if the rules accept it, completes the handshake.
    fn connect(&mut self, sent: Tuple) {
        let to = destination(&self.firewall, sent);
        let ends = [sent.from, to].map(|end| Subscriber::of(end.ip()));
        // The manual promises nothing for a redirect to the sender itself, or to another group.
        if let [Some(from), Some(receiver)] = ends
            && (from == receiver || (to != sent.to && from.group() != receiver.group()))
        {
            return;
        }
        let mut connection = Connection::open(&self.firewall, sent);
        if let (Some(open), Some(moved)) = (&mut connection, self.moved.get(&sent.from))
            && open.arrives.from != sent.from
        {
            open.arrives.from = *moved;
        }
        let what = format!("{}, first packet", self.step);
        self.cluster.expect(sent, SYN, connection.as_ref().map(|open| open.arrives), &what);
        if let Some(open) = connection {
            self.cluster.expect(open.arrives.reply(), SYN | ACK, Some(sent.reply()), &what);
            self.cluster.expect(sent, ACK, Some(open.arrives), &what);
            self.open.push(open);
        }
    }

    /// Sends a packet each way of each connection, in random order.
    fn exchange(&mut self) {
        for open in &self.open {
            let mut ways = [
                ("initiator's packet", open.sent, open.arrives),
                ("reply", open.arrives.reply(), open.sent.reply()),
            ];
            ways.rotate_left(self.random.0(2));
            for (name, sent, arrives) in ways {
                let wanted = (!open.is_blocked()).then_some(arrives);
                self.cluster.expect(sent, ACK, wanted, &format!("{}, {name}", self.step));
            }
        }
    }

    /// Checks that TCP connections have the timeout of established ones, on both nodes. Only IPv4 flows are listed.
    fn check_timeouts(&mut self) {
        let is_listed = |open: &&Connection| {
            open.sent.protocol == TCP && open.sent.to.is_ipv4() && !open.is_blocked()
        };
        let (listed, step) = (self.open.iter().filter(is_listed), &self.step);
        self.cluster.on_both(async |lab| {
            let flows = lab.dp().flows(0, 10_000).await.unwrap();
            for Connection { sent, .. } in listed.clone() {
                let flow = flows.iter().find(|flow| {
                    (flow.source.0.map(IpAddr::V4), flow.source.1)
                        == (Some(sent.from.ip()), sent.from.port())
                });
                let expires_s = flow.map(|flow| flow.expires_s);
                assert!(expires_s > Some(3600), "{step}: {sent} expires in {expires_s:?} s");
            }
        });
    }

    /// Commits the firewall. The initiators of connections that it ends try again from the same ports.
    fn commit(&mut self, refiltered: Option<Subscriber>) {
        let members = self.filtered.iter().flat_map(|member| member.networks());
        self.firewall.sets.insert(ALIAS.into(), NamedSet::Networks(members.collect()));
        self.cluster.commit(&self.firewall);
        if let Some(subscriber) = refiltered {
            let sessions = || BTreeSet::from([subscriber.entry().id]);
            self.cluster.on_both(async |lab| lab.dp().recheck_flows(sessions()).await.unwrap());
        }
        let firewall = &self.firewall;
        self.open.iter_mut().for_each(|open| open.follow(firewall, refiltered));
        let ended: Vec<_> = self.open.extract_if(.., |open| open.is_ended_by(firewall)).collect();
        ended.iter().for_each(|open| self.connect(open.sent));
    }

    fn change_rules(&mut self) {
        let Firewall { mut rules, sets, .. } = self.random.firewall();
        if self.random.one_in(2) {
            // Few connections get through a long list.
            rules = self.random.one_in(2).then(no_inbound).into_iter().collect();
        }
        let members =
            || Endpoint { addresses: Addresses::Set(ALIAS.into()), ..Endpoint::default() };
        let mail = Endpoint { ports: port(25), ..Endpoint::default() };
        let from = || Traffic { source: members(), ..Traffic::default() };
        let verdict = self.random.pick(&[Verdict::Drop, Verdict::Reject]);
        let mut first = vec![
            rule("from", verdict, from()),
            rule("to", verdict, Traffic { destination: members(), ..Traffic::default() }),
        ];
        first.retain(|_| self.random.one_in(2));
        first.push(rule(
            "mail",
            verdict,
            Traffic { protocol: Protocol::Tcp, destination: mail, ..from() },
        ));
        (self.firewall.rules, self.firewall.sets) = ([first, rules].concat(), sets);
    }

    /// Picks an open connection between a subscriber and a server in the core.
    fn outbound(&mut self, fits: impl Fn(&Connection) -> bool) -> Option<usize> {
        let is_outbound = |open: &Connection| {
            Subscriber::of(open.sent.to.ip()).is_none()
                && open.sent.to == open.arrives.to
                && open.sent.has_ports()
                && !open.is_blocked()
        };
        let all = self.open.iter().enumerate().filter(|(_, open)| is_outbound(open) && fits(open));
        let all: Vec<usize> = all.map(|(at, _)| at).collect();
        (!all.is_empty()).then(|| self.random.pick(&all))
    }

    /// The connection goes on from another port of its block.
    fn forward_mapped_port(&mut self) {
        let is_first_port = |open: &Connection| open.arrives.from.port().is_multiple_of(PORT_STEP);
        let at = self.outbound(|open| open.arrives.from != open.sent.from && is_first_port(open));
        let Some(at) = at else { return };
        let Connection { sent, arrives, .. } = self.open[at];
        let target = NEIGHBOUR.at(sent.from.port());
        self.firewall.nat.push(dnat(Interface::Core, only(arrives.from), target));
        self.commit(None);
        let got = self.cluster.send(&sent.packet(ACK), true).unwrap();
        let block = Subscriber::of(sent.from.ip()).unwrap().block().unwrap();
        let ports = block.first_port..=block.last_port;
        let is_moved = got.from != arrives.from && ports.contains(&got.from.port());
        assert!(
            is_moved,
            "{}: {sent} leaves as {got}, and {} is forwarded",
            self.step, arrives.from
        );
        let moved = self.open.iter_mut().find(|open| open.sent == sent).unwrap();
        moved.arrives.from = SocketAddr::new(block.public.into(), got.from.port());
        self.moved.insert(sent.from, moved.arrives.from);
    }

    fn change_rate(&mut self) {
        const PACKET_BYTES: usize = 1400;
        let Some(at) = self.outbound(|open| open.sent.protocol == UDP) else { return };
        let Connection { sent, arrives, .. } = self.open[at];
        let unlimited = Subscriber::of(sent.from.ip()).unwrap().entry();
        let rate = |bps| Rate { down_bps: bps, up_bps: bps };
        let burst = Burst { down_bps: 2_000_000, up_bps: 2_000_000, down_ms: 6000, up_ms: 6000 };
        // The first packets take 17 s at their rate. The next ones fit the bucket of the new rate.
        let slow = SessionEntry { rate: rate(10_000), burst: Some(burst), ..unlimited };
        let upgraded = SessionEntry { rate: rate(100_000_000), ..unlimited };
        for (name, entry) in [("burst", slow), ("new rate", upgraded), ("no limit", unlimited)] {
            self.cluster.on_both(async |lab| lab.put(entry).await);
            for packet in [[sent, arrives.reply()]; 15].concat() {
                let got = self.cluster.send(&packet.packet_of(0, PACKET_BYTES), true);
                assert!(got.is_some(), "{}, {name}: {packet} is lost", self.step);
            }
        }
    }

    fn change(&mut self, change: Change) {
        let mut refiltered = None;
        match change {
            Change::Rules => self.change_rules(),
            Change::NoRules => self.firewall = Firewall::default(),
            Change::Forwards => self.firewall.nat = self.random.firewall().nat,
            Change::ForwardMappedPort => return self.forward_mapped_port(),
            Change::Filter => {
                let subscriber = self.random.pick(&Subscriber::ALL);
                self.filtered = &self.filtered ^ &BTreeSet::from([subscriber]);
                refiltered = Some(subscriber);
            }
            Change::Rate => return self.change_rate(),
            Change::Move => {
                let mut active = self.cluster.active;
                active[self.random.0(2)] ^= 1;
                return self.cluster.place(active);
            }
            Change::Restart => {
                self.cluster.restart(self.random.0(2));
                self.firewall.nat = self.random.firewall().nat;
            }
        }
        self.commit(refiltered);
    }

    fn run(&mut self, steps: u64) {
        if !self.kinds.contains(&Change::NoRules) {
            self.change(Change::Rules);
        }
        let mut changes = Vec::new();
        for step in 0..steps {
            for _ in 0..OPENED_PER_STEP {
                let sent = self.first_packet();
                self.connect(sent);
            }
            // Each kind comes up before any is repeated more often than listed.
            if changes.is_empty() {
                changes.clone_from(&self.kinds);
            }
            let change = changes.swap_remove(self.random.0(changes.len()));
            self.step = format!("step {step}, {change:?}");
            self.change(change);
            println!(
                "{}: active {:?}, filtered {:?}",
                self.step, self.cluster.active, self.filtered
            );
            self.exchange();
            if !self.firewall.is_empty() {
                self.check_timeouts();
            }
        }
        assert!(self.open.len() > OPENED_PER_STEP, "few connections were accepted");
    }
}

#[test]
fn open_connections_follow_every_change() {
    follow_changes(1, 1);
}

#[test]
fn long_run_open_connections_follow_three_rounds_of_changes() {
    follow_changes(3, 3);
}

/// Each round makes all of [`CHANGES`], in random order.
fn follow_changes(seed: u64, rounds: usize) {
    let steps = u64::try_from(rounds * CHANGES.len()).unwrap();
    let (seed, steps) = (number("SEED", seed), number("STEPS", steps));
    let ports = steps * u64::try_from(OPENED_PER_STEP).unwrap() * u64::from(PORT_STEP);
    assert!(ports < BLOCK_PORTS.into(), "more connections than ports in a block");
    let only = std::env::var("CHANGES").ok();
    let is_wanted = |kind: &Change| {
        only.as_ref().is_none_or(|only| only.split(',').any(|name| name == format!("{kind:?}")))
    };
    // The two paths get different changes.
    for (fast, seed) in [(true, 2 * seed), (false, 2 * seed + 1)] {
        println!("SEED={}", seed / 2);
        let kinds = CHANGES.into_iter().filter(is_wanted).collect();
        cluster::run("changes", fast, move |cluster| {
            let mut run = Run {
                cluster,
                random: Random(Box::new(random_below(seed))),
                kinds,
                firewall: Firewall::default(),
                filtered: BTreeSet::new(),
                open: Vec::new(),
                moved: BTreeMap::new(),
                opened: 0,
                step: "at the start".into(),
            };
            run.run(steps);
        });
    }
}
