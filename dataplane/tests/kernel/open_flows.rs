//! Open flows under changes that the differential test does not make: source NAT, protocols that only conntrack tracks,
//! late replication, and shared ports.

use crate::cluster::{self, Cluster, Subscriber};
use crate::firewall::{filter, rule, rule_hits, set};
use crate::frame::{ACK, ESP, FIN, GRE, SYN, UDP, ipv4, ping};
use crate::ipv6::CORE_ROUTER;
use crate::lab::{Lab, SERVER, Setup, run_both_paths};
use crate::nat::{PUBLIC, replicated};
use crate::site::{
    self, Host, NEIGHBOUR, PRIVATE, PUBLIC_HOST, Tuple, dnat, exchange, forward, no_inbound, only,
};
use dataplane::{FlowEntry, SyncEntry};
use model::firewall::{
    Addresses, Endpoint, FilterRule, Firewall, Interface, NatRule, Traffic, Translation, Verdict,
};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

fn from_host(address: IpAddr) -> Traffic {
    let source = Endpoint { addresses: Addresses::Network(address.into()), ..Endpoint::default() };
    Traffic { source, ..Traffic::default() }
}

fn block(host: Host) -> FilterRule {
    rule("blocked", Verdict::Drop, from_host(host.address(false)))
}

pub(crate) fn snat(outside: [u8; 4]) -> NatRule {
    let (traffic, translation) = (Traffic::default(), Translation::Source(outside.into(), None));
    NatRule { id: "snat".into(), interface: Interface::Core, traffic, translation }
}

async fn recheck(lab: &Lab, host: Host) {
    lab.dp().recheck_flows([host.entry().id].into()).await.unwrap();
}

#[test]
fn flows_in_conntrack_end_only_if_new_filters_or_nat_rules_are_against_them() {
    /// RFC 3692.
    const EXPERIMENTAL: u8 = 253;
    run_both_paths("open-conntrack", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let mut firewall =
            Firewall { nat: vec![snat([203, 0, 113, 90])], ..filter(vec![no_inbound()]) };
        set(lab, &firewall).await;
        let sent = Tuple::udp(PUBLIC_HOST.at(4000), Host::Core.at(443));
        let reply = forward(lab, sent, 0).await.reply();
        assert_eq!(forward(lab, reply, 0).await, sent.reply());
        let own = PUBLIC_HOST.entry().address;
        exchange(lab, PUBLIC_HOST, &ipv4(EXPERIMENTAL, own, SERVER, &[0; 20])).await;
        let other_reply = ipv4(EXPERIMENTAL, SERVER, Ipv4Addr::new(203, 0, 113, 90), &[0; 20]);

        firewall.nat.push(dnat(Interface::Core, only((PUBLIC, 80).into()), PRIVATE.at(80)));
        set(lab, &firewall).await;
        recheck(lab, PUBLIC_HOST).await;
        assert_eq!(forward(lab, reply, 0).await, sent.reply());
        assert_eq!(exchange(lab, Host::Core, &other_reply).await.0, PUBLIC_HOST);

        firewall.nat[0] = snat([203, 0, 113, 91]);
        set(lab, &firewall).await;
        let reply = forward(lab, sent, 0).await.reply();
        assert_eq!(reply.to.ip(), Ipv4Addr::new(203, 0, 113, 91));
        assert_eq!(forward(lab, reply, 0).await, sent.reply());

        firewall.rules.push(block(PUBLIC_HOST));
        set(lab, &firewall).await;
        assert_eq!(forward(lab, sent, 0).await, reply.reply(), "a new rule ends no flow");
        recheck(lab, PUBLIC_HOST).await;
        // If the reply passes, it arrives in place of the last packet.
        Host::Core.send(lab, &reply.packet(0));
        PUBLIC_HOST.send(lab, &sent.packet(0));
        lab.wait("a drop", || rule_hits(lab, "blocked") == 1).await;
        forward(lab, Tuple::udp(PRIVATE.at(4000), Host::Core.at(443)), 0).await;
    });
}

#[test]
fn a_forgotten_flow_gets_source_nat_and_the_others_keep_their_state() {
    run_both_paths("open-forget", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        set(lab, &filter(vec![no_inbound()])).await;
        let [public, private] =
            [PUBLIC_HOST, PRIVATE].map(|host| Tuple::tcp(host.at(4000), Host::Core.at(443)));
        for sent in [public, private] {
            let reply = forward(lab, sent, SYN).await.reply();
            forward(lab, reply, SYN | ACK).await;
            forward(lab, sent, ACK).await;
        }
        set(lab, &Firewall { nat: vec![snat([203, 0, 113, 90])], ..filter(vec![no_inbound()]) })
            .await;
        assert_eq!(forward(lab, public, ACK).await, public);
        lab.dp().forget_flows([PUBLIC_HOST, PRIVATE].map(|h| h.entry().id).into()).await.unwrap();
        assert_eq!(forward(lab, public, ACK).await.from.ip(), Ipv4Addr::new(203, 0, 113, 90));
        forward(lab, private, ACK).await;
        let flows = lab.dp().flows(0, 10).await.unwrap();
        let flow = flows.iter().find(|flow| flow.source.0 == Some(PRIVATE.entry().address));
        assert_eq!(flow.unwrap().tcp, Some("established"));
    });
}

/// Entries may be on their way during a commit.
#[test]
fn replicated_entries_follow_the_rules_of_the_node_that_gets_them() {
    cluster::run("open-late", true, |cluster: &mut Cluster| {
        let outside = SocketAddr::from((PUBLIC, 5060));
        let to = |host: Host| dnat(Interface::Core, only(outside), host.at(5060));
        let mut firewall = Firewall { nat: vec![to(PRIVATE)], ..Firewall::default() };
        cluster.commit(&firewall);
        let call = Tuple::udp(Host::Core.at(5060), outside);
        let [mapped, revoked] =
            [PRIVATE, PUBLIC_HOST].map(|host| Tuple::udp(host.at(2100), Host::Core.at(443)));
        let mut entries = cluster.nodes[0].run(async |lab| {
            for sent in [call, mapped, revoked] {
                let reply = forward(lab, sent, 0).await.reply();
                forward(lab, reply, 0).await;
            }
            replicated(lab)
        });
        for entry in &mut entries {
            let SyncEntry::Flow(flow) = entry else { continue };
            let mut bytes = flow.to_bytes();
            // A revoked flow lacks the role for its subscriber's packets.
            bytes[39] &= !u8::from(bytes[12..16] == PUBLIC_HOST.entry().address.octets());
            *flow = FlowEntry::from_bytes(&bytes);
        }
        let taken = dnat(Interface::Core, only((PUBLIC, 2100).into()), NEIGHBOUR.at(9000));
        (firewall.nat, firewall.rules) = (vec![to(NEIGHBOUR), taken], vec![block(PUBLIC_HOST)]);
        cluster.commit(&firewall);
        cluster.nodes[1].enter().dp().learn(&entries).unwrap();
        cluster.place([1, 1]);

        let former = Tuple::udp(PRIVATE.at(5060), call.from);
        assert_ne!(cluster.send(&former.packet(0), true).unwrap().from, outside);
        cluster.expect(call, 0, Some(Tuple { to: NEIGHBOUR.at(5060), ..call }), "moved forward");
        let moved = cluster.send(&mapped.packet(0), true).unwrap();
        assert_ne!(moved.from.port(), 2100);
        cluster.expect(moved.reply(), 0, Some(mapped.reply()), "moved mapping");
        cluster.expect(revoked.reply(), 0, None, "blocked flow");
    });
}

/// The second node's conntrack has seen a reply first, and so takes the subscriber for the initiator.
#[test]
fn a_blocked_flow_stays_blocked_on_a_node_whose_conntrack_has_it_reversed() {
    cluster::run("open-reversed", false, |cluster: &mut Cluster| {
        // The first subscriber's flows are blocked by the second node, and the other's arrive there blocked.
        let cases = [(Subscriber(3), 1), (Subscriber(5), 0)];
        let inbound = |subscriber: Subscriber| {
            let kinds = [UDP, ESP, GRE].into_iter().flat_map(|kind| [(kind, false), (kind, true)]);
            kinds.map(move |(protocol, is_ipv6)| {
                let port = if protocol == UDP { 5060 } else { 0 };
                let (from, to) = (Host::Core.address(is_ipv6), subscriber.addresses(is_ipv6)[0]);
                Tuple { protocol, from: (from, port).into(), to: (to, port).into() }
            })
        };
        let all = || cases.into_iter().flat_map(|(subscriber, _)| inbound(subscriber));
        cluster.commit(&filter(vec![block(NEIGHBOUR)]));
        for sent in all() {
            cluster.expect(sent, 0, Some(sent), "first packet");
            cluster.expect(sent.reply(), 0, Some(sent.reply()), "first reply");
        }
        cluster.commit(&Firewall::default());
        cluster.place([1, 1]);
        // Without rules, conntrack sees only the networks outside the pools. Here it sees all, so that IPv6 is covered.
        let lab = cluster.nodes[1].enter();
        lab.node_command("nft", &format!("flush chain inet {} plain", lab.own_table()));
        for sent in all() {
            cluster.expect(sent.reply(), 0, Some(sent.reply()), "reply without rules");
            cluster.expect(sent, 0, Some(sent), "without rules");
        }
        cluster.commit(&filter(vec![no_inbound()]));
        for (subscriber, node) in cases {
            cluster.place([node; 2]);
            let sessions = [subscriber.entry().id].into();
            cluster.nodes[node].run(async |lab| lab.dp().recheck_flows(sessions).await.unwrap());
            cluster.place([1, 1]);
            for sent in inbound(subscriber) {
                cluster.expect(sent, 0, None, &format!("blocked on node {node}"));
            }
        }
    });
}

#[test]
fn a_port_forward_of_another_group_works_wherever_that_is_active() {
    for fast in [true, false] {
        cluster::run("open-groups", fast, |cluster: &mut Cluster| {
            let outside = SocketAddr::from((PUBLIC, 80));
            let nat = vec![dnat(Interface::Core, only(outside), PRIVATE.at(8080))];
            let web = Traffic {
                destination: only(PRIVATE.at(8080)),
                protocol: nat[0].traffic.protocol,
                ..Traffic::default()
            };
            let rules = vec![rule("web", Verdict::Pass, web), no_inbound()];
            cluster.commit(&Firewall { nat, ..filter(rules) });
            let mut open = Vec::new();
            for (port, active) in (4000..).zip([[0, 0], [0, 1], [1, 1], [0, 1], [0, 0]]) {
                cluster.place(active);
                for client in [Subscriber(4), Subscriber(5)] {
                    let sent = Tuple::tcp((client.entry().address, port).into(), outside);
                    let arrives = cluster.send(&sent.packet(SYN), true).unwrap();
                    assert_eq!(arrives.to, PRIVATE.at(8080));
                    cluster.expect(arrives.reply(), SYN | ACK, Some(sent.reply()), "handshake");
                    cluster.expect(sent, ACK, Some(arrives), "handshake");
                    open.push((sent, arrives));
                }
                for &(sent, arrives) in &open {
                    cluster.expect(
                        arrives.reply(),
                        ACK,
                        Some(sent.reply()),
                        &format!("{active:?}"),
                    );
                    cluster.expect(sent, ACK, Some(arrives), &format!("{active:?}"));
                }
            }
        });
    }
}

/// Both the kernel and the fast path's cache have the route through the core, on which CGNAT would translate the packet.
#[test]
fn traffic_within_a_group_never_follows_the_route_to_its_former_node() {
    for fast in [true, false] {
        cluster::run("open-moved", fast, |cluster: &mut Cluster| {
            crate::lab::pin_to(0);
            let between = |from: u8, is_ipv6| {
                let [from, to] =
                    [from, 5].map(|n| (Subscriber(n).addresses(is_ipv6)[0], 80).into());
                Tuple::udp(from, to)
            };
            let within = [between(4, false), between(4, true)];
            // A routed core has IPv6 routes too.
            let route6 = |cluster: &Cluster, verb| {
                let route = format!("2001:db8:200::/40 via {CORE_ROUTER} dev core0 table 100");
                cluster.nodes[0].enter().node_command("ip", &format!("-6 route {verb} {route}"));
            };
            cluster.nodes[0].enter().node_command("ip", "-6 rule add iif acc0 table 100");
            route6(cluster, "add");
            cluster.place([0, 1]);
            cluster.add_second_group_late();
            for sent in [between(3, false), between(3, true)] {
                cluster.expect(sent, 0, Some(sent), "from the other group");
            }

            cluster.move_fences([0, 0]);
            for sent in within {
                cluster.expect(sent, 0, None, "before the routes follow");
            }
            assert_eq!(cluster.nodes[0].lab.dropped("stale_route"), 2);
            let upload = Tuple { to: Host::Core.at(443), ..within[0] };
            assert_eq!(cluster.send(&upload.packet(0), true).unwrap().to, upload.to);

            route6(cluster, "delete");
            cluster.follow_with_routes();
            for sent in within {
                cluster.expect(sent, 0, Some(sent), "after the routes have followed");
            }
        });
    }
}

/// Pings are tracked by conntrack, which sees each of them twice.
#[test]
fn pings_between_the_groups_of_one_node_pass_a_stateful_firewall() {
    cluster::run("open-ping", true, |cluster: &mut Cluster| {
        let receiver = Subscriber(5);
        let senders = [Subscriber(1), Subscriber(3)];
        let sources = senders.map(|sender| sender.entry().address).into_iter().chain([PUBLIC]);
        let pass = |(n, from): (usize, Ipv4Addr)| {
            rule(&format!("r{n}"), Verdict::Pass, from_host(from.into()))
        };
        let rest = rule("rest", Verdict::Drop, Traffic::default());
        cluster.commit(&filter(sources.enumerate().map(pass).chain([rest]).collect()));
        for sender in senders {
            let (own, other) = (sender.entry().address, receiver.entry().address);
            let request = cluster.send_icmp(sender, &ping(own, other), receiver);
            let seen = Ipv4Addr::from(<[u8; 4]>::try_from(&request[12..16]).unwrap());
            assert_eq!(seen, sender.block().map_or(own, |block| block.public));
            let mut echo = [&[0; 4], &request[24..]].concat();
            let sum = crate::frame::checksum(&echo);
            echo[2..4].copy_from_slice(&sum.to_be_bytes());
            let reply = cluster.send_icmp(receiver, &ipv4(1, other, seen, &echo), sender);
            assert_eq!(reply[12..20], [other.octets(), own.octets()].concat());
        }
    });
}

/// RFC 5382 REQ-5.
#[test]
fn a_shared_port_stays_open_when_one_connection_closes_after_a_takeover() {
    run_both_paths("open-shared", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let mut ways = Vec::new();
        for port in [80, 443] {
            let up = Tuple::tcp(PRIVATE.at(4000), Host::Core.at(port));
            let down = forward(lab, up, SYN).await.reply();
            forward(lab, down, SYN | ACK).await;
            forward(lab, up, ACK).await;
            ways.push([up, down]);
        }
        site::take_over(lab).await;
        lab.set_empty_firewall().await;
        for packet in ways[0] {
            forward(lab, packet, FIN | ACK).await;
        }
        let [mapping] = &lab.dp().flows(0, 10).await.unwrap()[..] else { panic!() };
        assert!(mapping.expires_s > 7000, "{mapping:?}");
    });
}

#[test]
fn without_rules_a_full_flow_table_drops_nothing_and_leaves_room_for_the_first_rule() {
    run_both_paths("open-room", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let small = Firewall { flows_max: Some(400), ..Firewall::default() };
        set(lab, &small).await;
        let flow = |port| Tuple::udp(PUBLIC_HOST.at(port), Host::Core.at(443));
        for port in 4000..4200 {
            forward(lab, flow(port), 0).await;
        }
        set(lab, &Firewall { rules: vec![no_inbound()], ..small }).await;
        for port in 5000..5020 {
            forward(lab, flow(port), 0).await;
        }
        assert_eq!(forward(lab, flow(4000).reply(), 0).await, flow(4000).reply());
        assert_eq!(lab.dp().refused_flows().unwrap(), []);
    });
}
