//! The inside networks, which subscribers cannot reach, and the walled garden's DNS.

use crate::firewall::{filter, rule, set};
use crate::frame::{ACK, SYN};
use crate::household::converse;
use crate::lab::{Lab, ROUTER_MAC, Setup, drain_udp, ip, run_both_paths};
use crate::site::{self, Host, PRIVATE, PUBLIC_HOST, Tuple, assert_dropped, dnat, forward, only};
use dataplane::{InsideSettings, PacketSocket, Services, SessionEntry, WalledGarden};
use model::firewall::{FilterRule, Firewall, Interface, IpNet, Traffic, Verdict};
use std::collections::BTreeSet;
use std::net::SocketAddr;

const OFFICE: &str = "192.168.88.10:514";
const OFFICE6: &str = "[fd00::10]:514";
const RADIUS: &str = "198.51.100.20:1812";

fn socket(text: &str) -> SocketAddr {
    text.parse().unwrap()
}

fn hosts(addresses: &[&str]) -> BTreeSet<IpNet> {
    addresses.iter().map(|text| socket(text).ip().into()).collect()
}

/// Returns a UDP flow from a subscriber.
fn upload(from: Host, to: &str) -> Tuple {
    let to = socket(to);
    Tuple::udp(SocketAddr::new(from.address(to.is_ipv6()), 4000), to)
}

async fn assert_closed(lab: &Lab, from: Host, to: &str) {
    // The second packet would find its flow in the flow table or the flow cache.
    for _ in 0..2 {
        assert_dropped(lab, from, &upload(from, to).packet(0)).await;
    }
}

async fn set_inside(lab: &Lab, inside: InsideSettings) {
    lab.dp().set_services(&Services { inside, ..Services::default() }).await.unwrap();
}

fn pass_to(destination: &str) -> FilterRule {
    let traffic = Traffic { destination: only(socket(destination)), ..Traffic::default() };
    let id = format!("to{}", socket(destination).is_ipv6());
    rule(&id, Verdict::Pass, Traffic { protocol: model::firewall::Protocol::TcpUdp, ..traffic })
}

/// Runs a test on both paths, without rules and with one that passes everything and so turns the flow table on.
fn run_all_ways<F>(test: &str, body: F)
where
    F: AsyncFn(&mut Lab) + Copy + Send + 'static,
{
    for rule_count in [0, 1] {
        run_both_paths(test, Setup::default(), async move |lab: &mut Lab| {
            site::open(lab).await;
            set(lab, &filter(vec![rule("all", Verdict::Pass, Traffic::default()); rule_count]))
                .await;
            body(lab).await;
        });
    }
}

#[test]
fn subscribers_reach_no_private_range_core_network_or_server() {
    run_all_ways("inside-closed", async |lab: &mut Lab| {
        // A server that is added closes the flows that are open.
        converse(lab, upload(PRIVATE, RADIUS)).await;
        ip("addr add 2001:db8:cafe::11/64 dev core0 nodad").unwrap();
        let neighbour = format!("2001:db8:cafe::7 lladdr {ROUTER_MAC} dev core0 nud permanent");
        ip(&format!("neigh add {neighbour}")).unwrap();
        crate::cluster_ports::set_members(lab, &[socket("198.51.100.12:0").ip()]).await;
        let servers = [socket(RADIUS).ip()].into();
        set_inside(lab, InsideSettings { servers, ..InsideSettings::default() }).await;
        for to in [
            OFFICE,
            OFFICE6,
            RADIUS,
            "198.51.100.12:22",
            "10.1.2.3:80",
            "172.31.0.1:80",
            "100.127.0.1:80",
            "192.0.2.254:22",
            "[2001:db8:cafe::7]:22",
        ] {
            for from in [PRIVATE, PUBLIC_HOST] {
                assert_closed(lab, from, to).await;
            }
        }
    });
}

#[test]
fn an_inside_host_calls_a_subscriber_and_gets_only_its_replies() {
    run_all_ways("inside-replies", async |lab: &mut Lab| {
        for office in [OFFICE, OFFICE6] {
            let call = upload(PUBLIC_HOST, office).reply();
            assert_eq!(converse(lab, call).await, call);
            let call = Tuple::tcp(call.from, call.to);
            for (sent, flags) in [(call, SYN), (call.reply(), SYN | ACK), (call, ACK)] {
                assert_eq!(forward(lab, sent, flags).await, sent);
            }
            assert_closed(lab, PUBLIC_HOST, &office.replace("514", "515")).await;
        }
    });
}

#[test]
fn resolvers_and_listed_networks_are_open_but_not_their_radius_port() {
    run_all_ways("inside-open", async |lab: &mut Lab| {
        let inside = InsideSettings {
            servers: [socket(RADIUS).ip()].into(),
            radius: [socket(RADIUS)].into(),
            nat_exempt: hosts(&["10.0.0.7:0"]),
            resolvers: hosts(&[OFFICE, OFFICE6]),
            is_logged: true,
            ..InsideSettings::default()
        };
        let walled_garden = WalledGarden { allowed: hosts(&[RADIUS]), ..WalledGarden::default() };
        let services = Services { inside, walled_garden, ..Services::default() };
        lab.dp().set_services(&services).await.unwrap();

        for to in ["192.168.88.10:53", "[fd00::10]:53", "10.0.0.7:80"] {
            converse(lab, upload(PRIVATE, to)).await;
            let before = lab.fast().up;
            forward(lab, upload(PRIVATE, to), 0).await;
            assert_eq!(lab.fast().up > before, lab.cfg.fast, "{to} keeps the fast path");
        }
        converse(lab, upload(PRIVATE, "198.51.100.20:443")).await;
        for to in [OFFICE, OFFICE6, RADIUS] {
            assert_closed(lab, PRIVATE, to).await;
        }
    });
}

#[test]
fn a_rule_that_names_an_inside_host_opens_it_for_as_long_as_it_exists() {
    run_both_paths("inside-rules", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let redirect = dnat(Interface::Access, only(Host::Core.at(80)), socket("10.0.0.8:8080"));
        let rules = vec![pass_to(OFFICE), pass_to(OFFICE6)];
        set(lab, &Firewall { nat: vec![redirect], ..filter(rules) }).await;
        for to in [OFFICE, OFFICE6] {
            converse(lab, upload(PRIVATE, to)).await;
            assert_closed(lab, PRIVATE, &to.replace("514", "515")).await;
        }
        let redirected = converse(lab, Tuple::udp(PRIVATE.at(4001), Host::Core.at(80))).await;
        assert_eq!(redirected.to, socket("10.0.0.8:8080"));

        set(lab, &filter(vec![rule("all", Verdict::Pass, Traffic::default())])).await;
        for to in [OFFICE, OFFICE6] {
            assert_closed(lab, PRIVATE, to).await;
        }
    });
}

#[test]
fn a_further_interface_gets_only_replies_unless_it_is_an_uplink_or_a_rule_names_it() {
    const STORE: &str = "203.0.114.2:7";
    run_all_ways("inside-further", async |lab: &mut Lab| {
        for command in [
            "link add store type veth peer name shelf",
            "link set store address 02:00:00:00:00:77 up",
            "link set shelf up",
            "addr add 198.19.0.1/24 dev store",
            &format!("neigh add 198.19.0.2 lladdr {ROUTER_MAC} dev store nud permanent"),
            "route add 203.0.114.0/24 via 198.19.0.2",
        ] {
            ip(command).unwrap();
        }
        let shelf = PacketSocket::open_all("shelf").unwrap();
        let arrives = async |sent: Tuple| {
            // The node has handled the packet once a later one has passed.
            assert_dropped(lab, PUBLIC_HOST, &sent.packet(0)).await;
            !drain_udp(&shelf).is_empty()
        };
        let sent = upload(PUBLIC_HOST, STORE);
        assert!(!arrives(sent).await);

        let call = Tuple::udp(socket(STORE), PUBLIC_HOST.at(5000));
        let store_mac = "02:00:00:00:00:77".parse().unwrap();
        shelf
            .send(&crate::frame::Encap::PLAIN.data(store_mac, ROUTER_MAC, &call.packet(0)))
            .unwrap();
        lab.wait("the call", || !site::arrived(lab).is_empty()).await;
        assert!(arrives(call.reply()).await);

        let uplinks = ["store".to_owned()].into();
        set_inside(lab, InsideSettings { uplinks, ..InsideSettings::default() }).await;
        assert!(arrives(sent).await);
        assert!(!arrives(upload(PUBLIC_HOST, "198.19.0.2:22")).await, "the uplink's own network");

        set_inside(lab, InsideSettings::default()).await;
        assert!(!arrives(sent).await);
        let interface = Some(Interface::Named("store".to_owned()));
        let pass = FilterRule { interface, ..rule("store", Verdict::Pass, Traffic::default()) };
        set(lab, &filter(vec![pass])).await;
        assert!(arrives(sent).await);
    });
}

#[test]
fn the_walled_garden_passes_dns_only_to_its_servers() {
    run_both_paths("garden-dns", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        lab.put(SessionEntry { is_restricted: true, ..PUBLIC_HOST.entry() }).await;
        let query = upload(PUBLIC_HOST, "198.51.100.9:53");
        let (to, _) = site::exchange(lab, PUBLIC_HOST, &query.packet(0)).await;
        assert_eq!(to, PUBLIC_HOST, "without a server, the query gets an ICMP error");
        assert_dropped(lab, Host::Core, &query.reply().packet(0)).await;

        let resolver = "10.0.0.53:53";
        let walled_garden =
            WalledGarden { dns_servers: hosts(&[resolver]), ..WalledGarden::default() };
        lab.dp().set_services(&Services { walled_garden, ..Services::default() }).await.unwrap();
        assert_eq!(converse(lab, query).await.to, socket(resolver));

        let own = "10.0.0.54:53";
        let walled_garden = WalledGarden {
            dns_servers: hosts(&[resolver, own]),
            pool_servers: vec![("0.0.0.0/0".parse().unwrap(), socket(own).ip())],
            ..WalledGarden::default()
        };
        lab.dp().set_services(&Services { walled_garden, ..Services::default() }).await.unwrap();
        assert_eq!(converse(lab, upload(PUBLIC_HOST, "198.51.100.10:53")).await.to, socket(own));
    });
}
