//! Firewall and NAT rules in nftables.

use crate::frame::{Encap, SYN, read_tcp, read_udp, tcp, udp};
use crate::lab::{
    ADDRESS, CLIENT_MAC, Lab, NODE_ADDRESS, ROUTER_MAC, SERVER, Setup, VMAC, drain, drain_udp,
    group, receive, run, session,
};
use dataplane::{DataplaneError, Drift, FirewallProbe, ProbeOutcome, SessionEntry, Transport};
use model::firewall::{
    Addresses, ClusterAccess, Direction, Endpoint, FilterRule, Firewall, Interface, NamedSet,
    NatRule, PortRange, Ports, Protocol, Schedule, Traffic, Translation, Verdict,
};
use model::{MacAddr, NatBlock, NatPool, UnixMs};
use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, UdpSocket};

/// A cluster member on the core network.
const MEMBER: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 12);
const PUBLIC: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 5);
/// An address that is forwarded to the subscriber.
const FORWARDED: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 80);
const ENCAP: Encap = Encap::PLAIN;

pub(crate) fn rule(id: &str, verdict: Verdict, traffic: Traffic) -> FilterRule {
    FilterRule {
        id: id.into(),
        verdict,
        direction: Direction::Any,
        interface: None,
        traffic,
        log: false,
        schedule: None,
    }
}

fn to(addresses: Addresses, ports: Ports) -> Traffic {
    let protocol = if ports == Ports::Any { Protocol::Any } else { Protocol::Udp };
    Traffic { protocol, destination: Endpoint { addresses, ports }, ..Traffic::default() }
}

pub(crate) fn port(port: u16) -> Ports {
    Ports::Range(PortRange { first: port, last: port })
}

pub(crate) fn filter(rules: Vec<FilterRule>) -> Firewall {
    Firewall { rules, ..Firewall::default() }
}

fn cluster() -> ClusterAccess {
    ClusterAccess {
        addresses: [NODE_ADDRESS, MEMBER].map(IpAddr::V4).into(),
        ports: [22, 8443].into(),
    }
}

pub(crate) async fn set(lab: &Lab, firewall: &Firewall) {
    lab.dp().set_firewall(firewall, &cluster(), UnixMs(0)).await.unwrap();
}

/// Returns the packet counter of the rule with this ID.
pub(crate) fn rule_hits(lab: &Lab, id: &str) -> u64 {
    let listed = lab.node_command("nft", "list ruleset");
    let line = listed.lines().find(|line| line.contains(&format!("comment \"{id}\""))).unwrap();
    let mut words = line.split_whitespace();
    words.find(|word| *word == "packets").unwrap();
    words.next().unwrap().parse().unwrap()
}

pub(crate) fn up(from: u16, to: (Ipv4Addr, u16), marker: u32) -> Vec<u8> {
    ENCAP.data(VMAC, CLIENT_MAC, &udp((ADDRESS, from), to, marker, 20))
}

pub(crate) fn down(from: (Ipv4Addr, u16), to: (Ipv4Addr, u16), marker: u32) -> Vec<u8> {
    ENCAP.data(VMAC, ROUTER_MAC, &udp(from, to, marker, 20))
}

async fn at_core(lab: &Lab, marker: u32) -> (Ipv4Addr, u16) {
    let is_it = |f: &[u8]| read_udp(f).is_some_and(|u| u.2 == marker);
    let (frame, _) = receive(&lab.core, &format!("packet {marker} at the core"), is_it).await;
    read_udp(&frame).unwrap().0
}

async fn at_client(lab: &Lab, marker: u32) -> (Ipv4Addr, u16) {
    let is_it = |f: &[u8]| read_udp(f).is_some_and(|u| u.2 == marker);
    let (frame, _) = receive(&lab.client, &format!("packet {marker} at the client"), is_it).await;
    read_udp(&frame).unwrap().1
}

#[test]
fn the_first_matching_rule_wins_and_replies_pass() {
    run("fw-filter", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        lab.put(session(ENCAP)).await;
        let from_access = FilterRule {
            interface: Some(Interface::Access),
            direction: Direction::In,
            ..rule("dns", Verdict::Pass, to(Addresses::Set("servers".into()), port(53)))
        };
        let servers = NamedSet::Networks(vec!["198.51.100.0/24".parse().unwrap()]);
        let firewall = Firewall {
            sets: BTreeMap::from([("servers".into(), servers)]),
            ..filter(vec![from_access, rule("rest", Verdict::Drop, Traffic::default())])
        };
        set(lab, &firewall).await;
        lab.client.send(&up(4000, (SERVER, 53), 1)).unwrap();
        assert_eq!(at_core(lab, 1).await, (ADDRESS, 4000));
        lab.core.send(&down((SERVER, 53), (ADDRESS, 4000), 2)).unwrap();
        at_client(lab, 2).await;
        // Another port, another server, and an unsolicited packet.
        lab.client.send(&up(4000, (SERVER, 54), 3)).unwrap();
        lab.client.send(&up(4000, (PUBLIC, 53), 4)).unwrap();
        lab.core.send(&down((SERVER, 53), (ADDRESS, 4001), 5)).unwrap();
        lab.wait("three drops", || rule_hits(lab, "rest") == 3).await;
        assert_eq!((drain_udp(&lab.core), drain_udp(&lab.client)), (vec![], vec![]));

        // They pass outside the rule's schedule, and without rules nothing is tracked or dropped.
        let never = Schedule { days: [false; 7], ranges: vec![(0, 60)] };
        let off =
            FilterRule { schedule: Some(never), ..rule("rest", Verdict::Drop, Traffic::default()) };
        for (marker, firewall) in [(6, filter(vec![off])), (7, Firewall::default())] {
            set(lab, &firewall).await;
            lab.core.send(&down((SERVER, 53), (ADDRESS, 4001), marker)).unwrap();
            at_client(lab, marker).await;
        }
        assert!(!lab.node_command("nft", "list tables").contains("firewall"));
    });
}

#[test]
fn only_another_firewall_drops_a_probe_and_none_leaves_the_node() {
    use ProbeOutcome::{Dropped, Inconclusive, Passed};
    run("fw-probes", Setup::default(), async |lab: &mut Lab| {
        let probe = |interface: &str, transport, from: Ipv4Addr, to: Ipv4Addr| FirewallProbe {
            interface: interface.to_owned(),
            transport,
            source: (from, 50_000).into(),
            destination: (to, 443).into(),
        };
        let probes = [
            probe("acc0", Transport::Tcp, ADDRESS, SERVER),
            probe("core0", Transport::Udp, SERVER, ADDRESS),
            probe("core0", Transport::Tcp, MEMBER, NODE_ADDRESS),
            probe("absent0", Transport::Tcp, MEMBER, NODE_ADDRESS),
        ];
        // Tandem's own rules drop everything, and the fence is closed.
        let to_node = rule("node", Verdict::Drop, to(Addresses::Node, Ports::Any));
        set(lab, &filter(vec![to_node, rule("rest", Verdict::Drop, Traffic::default())])).await;

        let established = "ct state established,related accept";
        let rows = [
            (String::new(), [Passed, Passed, Passed]),
            ("policy drop".to_owned(), [Dropped, Dropped, Dropped]),
            (format!("{established}; reject"), [Dropped, Dropped, Dropped]),
            ("meta l4proto tcp reject with tcp reset".to_owned(), [Dropped, Passed, Dropped]),
            // A download is no reply for conntrack.
            (format!("policy drop; {established}; ct state new accept"), [Passed, Dropped, Passed]),
            ("policy drop; iif acc0 accept; oif acc0 accept".to_owned(), [Passed, Passed, Dropped]),
        ];
        for (rules, want) in rows {
            let chains = ["input", "forward"].map(|hook| {
                format!("chain {hook} {{ type filter hook {hook} priority 10; {rules}\n}}\n")
            });
            lab.node_command("nft", &format!("table inet other {{\n{}}}", chains.concat()));
            let outcomes = lab.dp().probe_firewalls(&probes).await.unwrap();
            assert_eq!(outcomes[..3], want, "{rules}");
            assert_eq!(outcomes[3], Inconclusive);
            lab.node_command("nft", "delete table inet other");
        }

        assert!(!lab.node_command("nft", "list tables").contains("tandem_probes"));
        // A response to a probe would be IPv4, or ARP for its next hop.
        for frame in [drain(&lab.core), drain(&lab.client)].concat() {
            assert_ne!(frame[12], 0x08, "{frame:x?}");
        }
    });
}

#[test]
fn a_drop_all_rule_exempts_cluster_traffic() {
    run("fw-node", Setup::default(), async |lab: &mut Lab| {
        let node_mac: MacAddr = {
            let shown = lab.node_command("ip", "-o link show core0");
            shown.split("link/ether ").nth(1).unwrap()[..17].parse().unwrap()
        };
        let lease = UdpSocket::bind((NODE_ADDRESS, 7401)).unwrap();
        lease.set_nonblocking(true).unwrap();
        let send = |ip: &[u8]| lab.core.send(&ENCAP.data(node_mac, ROUTER_MAC, ip)).unwrap();
        let mut buffer = [0; 64];
        let mut received = || lease.recv_from(&mut buffer).ok().map(|(_, from)| from.ip());
        let to_lease = |from, marker| udp((from, 7401), (NODE_ADDRESS, 7401), marker, 20);

        // A rule for forwarded traffic does not affect the node itself.
        let through = rule("through", Verdict::Drop, Traffic::default());
        set(lab, &filter(vec![through.clone()])).await;
        send(&to_lease(SERVER, 1));
        let mut from = None;
        lab.wait("an outside host's packet", || {
            from = received();
            from.is_some()
        })
        .await;
        assert_eq!(from, Some(SERVER.into()));

        let node = rule("node", Verdict::Drop, to(Addresses::Node, Ports::Any));
        set(lab, &filter(vec![node, through])).await;
        // Use another source port, because the earlier flow is established.
        send(&udp((SERVER, 7402), (NODE_ADDRESS, 7401), 2, 20));
        lab.wait("the drop of an outside host's packet", || rule_hits(lab, "node") == 1).await;
        send(&to_lease(MEMBER, 3));
        lab.wait("a member's packet", || {
            from = received();
            from.is_some()
        })
        .await;
        assert_eq!(from, Some(MEMBER.into()), "only the member's packet arrives");
        // Nothing listens on these ports, so the reply is a RST.
        for port in [22, 8443] {
            send(&tcp((SERVER, 999), (NODE_ADDRESS, port), SYN, (1, 0), 0));
            let is_answer = |f: &[u8]| read_tcp(f).is_some_and(|t| t.0 == (NODE_ADDRESS, port));
            receive(&lab.core, &format!("port {port} replies"), is_answer).await;
        }
        send(&tcp((SERVER, 999), (NODE_ADDRESS, 7400), SYN, (1, 0), 0));
        lab.wait("the drop of an outside host's SYN", || rule_hits(lab, "node") == 2).await;
        // Rules do not apply to the node's outbound traffic or to its replies.
        lease.send_to(&[0, 0, 0, 9, 0, 0], (SERVER, 7)).unwrap();
        at_core(lab, 9).await;
        send(&udp((SERVER, 7), (NODE_ADDRESS, 7401), 4, 20));
        lab.wait("the reply", || {
            from = received();
            from.is_some()
        })
        .await;
    });
}

fn nat(id: &str, translation: Translation, traffic: Traffic) -> NatRule {
    NatRule { id: id.into(), interface: Interface::Core, traffic, translation }
}

#[test]
fn nat_rules_apply_to_subscribers_and_preserve_port_blocks() {
    run("fw-nat", Setup::default(), async |lab: &mut Lab| {
        let pool = NatPool {
            public: "203.0.113.1-203.0.113.9".parse().unwrap(),
            ports_per_block: 64,
            extra_blocks: 0,
            last_port: None,
        };
        lab.dp().put_group(&group(Some(pool))).await.unwrap();
        lab.open_fence();
        let block = NatBlock { public: PUBLIC, first_port: 2048, last_port: 2111 };
        let entry = SessionEntry { nat: Some(block), ..session(ENCAP) };
        lab.put(entry).await;
        let network = |address: Ipv4Addr| Addresses::Network(IpAddr::V4(address).into());
        let forward = nat(
            "forward",
            Translation::Destination(ADDRESS.into(), Some(80)),
            to(network(FORWARDED), port(8080)),
        );
        let all = nat("all", Translation::Masquerade, Traffic::default());
        let firewall = Firewall { nat: vec![forward, all.clone()], ..Firewall::default() };
        set(lab, &firewall).await;

        lab.core.send(&down((SERVER, 999), (FORWARDED, 8080), 1)).unwrap();
        assert_eq!(at_client(lab, 1).await, (ADDRESS, 80));
        lab.client.send(&up(80, (SERVER, 999), 2)).unwrap();
        assert_eq!(
            at_core(lab, 2).await,
            (FORWARDED, 8080),
            "the reply comes from the forwarded address"
        );
        lab.client.send(&up(4000, (SERVER, 53), 3)).unwrap();
        let (address, port) = at_core(lab, 3).await;
        assert!(address == PUBLIC && (2048..=2111).contains(&port), "{address}:{port}");
        assert!(
            lab.dp().reconcile(&[entry]).await.unwrap().is_none(),
            "flows do not count as drift"
        );

        // A pool without port blocks follows the operator's NAT rules, and the node keeps its own address.
        lab.dp().put_group(&group(None)).await.unwrap();
        lab.put(session(ENCAP)).await;
        let other = Translation::Source(FORWARDED.into(), None);
        set(
            lab,
            &Firewall {
                nat: vec![nat("other", other, Traffic::default()), all],
                ..Firewall::default()
            },
        )
        .await;
        lab.client.send(&up(4001, (SERVER, 53), 4)).unwrap();
        assert_eq!(at_core(lab, 4).await, (FORWARDED, 4001));
        lab.core.send(&down((SERVER, 53), (FORWARDED, 4001), 5)).unwrap();
        assert_eq!(at_client(lab, 5).await, (ADDRESS, 4001));
        let own = UdpSocket::bind((NODE_ADDRESS, 7401)).unwrap();
        own.send_to(&[0, 0, 0, 6, 0, 0], (SERVER, 7)).unwrap();
        assert_eq!(at_core(lab, 6).await, (NODE_ADDRESS, 7401));
    });
}

#[test]
fn externally_changed_rules_count_as_drift() {
    run("fw-drift", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        let entry = session(ENCAP);
        lab.put(entry).await;
        set(lab, &filter(vec![rule("all", Verdict::Drop, Traffic::default())])).await;
        let tables = lab.node_command("nft", "list tables");
        let table = tables.split_whitespace().find(|word| word.ends_with("_firewall")).unwrap();
        assert!(lab.dp().reconcile(&[entry]).await.unwrap().is_none());
        let missing = Drift { missing: 1, ..Drift::default() };
        let changed = Drift { changed: 1, ..Drift::default() };
        let rows = [
            (format!("delete table inet {table}"), missing),
            (format!("insert rule inet {table} forward accept"), changed),
            (format!("flush chain inet {table} forward"), changed),
            ("flush ruleset".to_owned(), missing),
        ];
        for (n, (what, drift)) in (1..).zip(rows) {
            lab.node_command("nft", &what);
            assert_eq!(lab.dp().reconcile(&[entry]).await.unwrap(), drift, "{what}");
            assert!(lab.dp().reconcile(&[entry]).await.unwrap().is_none(), "{what}");
            lab.client.send(&up(5000 + n, (SERVER, 53), 1)).unwrap();
            lab.wait(&format!("a drop after {what}"), || rule_hits(lab, "all") == 1).await;
        }
        // A restarted daemon keeps the old table until the first `set_firewall`.
        lab.reopen().await;
        assert!(lab.node_command("nft", "list tables").contains(table));
        set(lab, &Firewall::default()).await;
        assert!(!lab.node_command("nft", "list tables").contains(table));
    });
}

#[test]
fn validation_uses_the_kernel_and_changes_nothing() {
    run("fw-check", Setup::default(), async |lab: &mut Lab| {
        let good = filter(vec![rule("good", Verdict::Drop, Traffic::default())]);
        lab.dp().check_firewall(&good, &cluster()).await.unwrap();
        assert!(!lab.node_command("nft", "list tables").contains("firewall"));
        // The ID exceeds the kernel's limit for a log prefix.
        let long = rule(&"x".repeat(200), Verdict::Drop, Traffic::default());
        let bad = filter(vec![FilterRule { log: true, ..long }]);
        let refused = lab.dp().check_firewall(&bad, &cluster()).await;
        assert_matches!(refused, Err(DataplaneError::Tool { program: "nft", .. }));
        set(lab, &good).await;
        let refused = lab.dp().set_firewall(&bad, &cluster(), UnixMs(0)).await;
        assert!(refused.is_err());
        assert_eq!(rule_hits(lab, "good"), 0, "the previous rules stay");
    });
}

/// Returns the firewall table as a set of chains, since the kernel lists them in creation order.
fn listed(lab: &Lab) -> BTreeSet<String> {
    let table = lab.node_command("nft", "-s list ruleset");
    let table = table.split("table inet ").find(|table| table.contains("_firewall {")).unwrap();
    table.split("\n\n").map(|chain| chain.trim_end_matches(['\n', '}', '\t']).to_owned()).collect()
}

/// Returns the highest handle in the firewall table.
fn highest_handle(lab: &Lab) -> u32 {
    let listed = lab.node_command("nft", "-a list ruleset");
    let table = listed.split("table inet ").find(|table| table.contains("_firewall {")).unwrap();
    let numbers = table.lines().skip(1).filter_map(|line| line.split("# handle ").nth(1));
    numbers.map(|number| number.trim().parse().unwrap()).max().unwrap()
}

fn numbered(n: usize) -> FilterRule {
    let port = port(u16::try_from(n % 60_000 + 1).unwrap());
    // Some rules are for the node itself and go to the input hook.
    let addresses = if n.is_multiple_of(5) { Addresses::Node } else { Addresses::Any };
    let verdict = [Verdict::Drop, Verdict::Pass, Verdict::Reject][n % 3];
    FilterRule { log: n.is_multiple_of(7), ..rule(&format!("r{n}"), verdict, to(addresses, port)) }
}

#[test]
fn incremental_updates_match_a_full_load() {
    run("fw-steps", Setup::default(), async |lab: &mut Lab| {
        let seed = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(13);
        println!("SEED={seed}");
        let mut random = random_below(seed);
        let entry = session(ENCAP);
        lab.put(entry).await;
        let mut firewall = filter((0..120).map(numbered).collect());
        let mut next = firewall.rules.len();
        for round in 0..6 {
            for _ in 0..20 {
                let place = random(firewall.rules.len());
                match random(8) {
                    0..3 => {
                        firewall.rules.insert(place, numbered(next));
                        next += 1;
                    }
                    3 | 4 => drop(firewall.rules.remove(place)),
                    5 => {
                        let moved = firewall.rules.remove(place);
                        firewall.rules.insert(random(firewall.rules.len()), moved);
                    }
                    6 => firewall.rules[place].verdict = Verdict::Pass,
                    _ => {
                        let to = Translation::Destination(ADDRESS.into(), Some(80));
                        let network = Addresses::Network(IpAddr::V4(FORWARDED).into());
                        let port = port(u16::try_from(next).unwrap());
                        firewall.nat.push(nat(&format!("n{next}"), to, self::to(network, port)));
                        next += 1;
                    }
                }
                set(lab, &firewall).await;
            }
            if round == 5 {
                firewall.rules.truncate(2);
                firewall.nat.clear();
                set(lab, &firewall).await;
            }
            assert!(lab.dp().reconcile(&[entry]).await.unwrap().is_none(), "ruleset unchanged");
            let one_by_one = listed(lab);
            lab.reopen().await;
            lab.put(entry).await;
            set(lab, &firewall).await;
            assert_eq!(one_by_one, listed(lab), "round {round}");
        }
    });
}

/// Returns a seeded xorshift generator of numbers below a bound.
pub(crate) fn random_below(seed: u64) -> impl FnMut(usize) -> usize {
    let mut x = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    move |below| {
        x ^= x << 13;
        x ^= x >> 7;
        x ^= x << 17;
        usize::try_from(x >> 33).unwrap() % below
    }
}

#[test]
fn editing_one_of_a_thousand_rules_rewrites_only_a_few() {
    run("fw-many", Setup::default(), async |lab: &mut Lab| {
        let mut firewall = filter((0..1000).map(numbered).collect());
        set(lab, &firewall).await;
        assert!(highest_handle(lab) > 1000);
        let mut sent = Vec::new();
        for n in 1000..1020_usize {
            let before = highest_handle(lab);
            let place = if n.is_multiple_of(2) { firewall.rules.len() } else { n * 37 % 1000 };
            firewall.rules.remove(n % 7 * 100);
            firewall.rules.insert(place - 1, numbered(n));
            set(lab, &firewall).await;
            sent.push(highest_handle(lab) - before);
        }
        println!("rules and chains sent for each change: {sent:?}");
        assert!(sent.iter().all(|sent| (1..250).contains(sent)), "{sent:?}");

        // The table is gone, so the next change reloads everything.
        lab.node_command("nft", "flush ruleset");
        firewall.rules.pop();
        set(lab, &firewall).await;
        assert!(highest_handle(lab) > 1000);
        assert_eq!(rule_hits(lab, &firewall.rules.last().unwrap().id), 0);
    });
}
