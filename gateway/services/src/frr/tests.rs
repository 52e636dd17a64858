//! Tests of the generated configuration and of the parsers for FRR's output.

use super::*;
use context::announced::{Announced, AnnouncedGroup, STANDBY_METRIC};
use model::{GroupId, Tick};
use serde_json::json;

fn site(is_routed: bool, metric: u32) -> Site {
    let group = AnnouncedGroup {
        private: Default::default(),
        id: GroupId(1),
        name: "south".into(),
        vrid: 51,
        core_address: Ipv4Addr::new(10, 254, 0, 1),
        core_prefix_len: 24,
        link_local: "fe80::200:5eff:fe00:133".parse().unwrap(),
        public: ["203.0.113.0/26", "2001:db8:7000::/40"].map(|net| net.parse().unwrap()).into(),
        access: ["eth1".to_owned()].into(),
        metric,
    };
    Site {
        subscribers: ["100.64.0.0/16", "2001:db8:7000::/40"].map(|net| net.parse().unwrap()).into(),
        announced: Announced { groups: vec![group], first: Some(GroupId(1)), is_routed },
        node: Some(("n1".into(), Ipv4Addr::new(10, 255, 0, 1))),
        routed_core: vec!["eth2".into()],
        management: ["10.255.0.0/24".parse().unwrap()].into(),
        core6: ["2001:db8::/64".parse().unwrap()].into(),
        ..Site::default()
    }
}

fn config() -> Configuration {
    let neighbors = json!({
        "a": { "address": "192.0.2.1", "asn": 65000, "node": "n1", "source": "192.0.2.9", "multihop": 2, "password": "x",
               "communities": ["65001:1", "65001:1:2", "no-export"], "local_preference": 200, "hold_s": 9 },
        "b": { "address": "fe80::1", "interface": "eth2", "asn": 65001, "families": ["ipv4", "ipv6"], "bfd": false },
        "c": { "interface": "eth3", "asn": 65000, "max_prefixes": 10 },
        "d": { "address": "192.0.2.3", "asn": 65000, "node": "n2" },
        "e": { "address": "2001:db8::1", "asn": 65000 },
    });
    let tree = json!({
        "bgp": { "enabled": true, "asn": 65001, "neighbors": neighbors },
        "ospf": { "enabled": true, "families": ["ipv4", "ipv6"], "password": "x", "point_to_point": false },
        "bfd": { "enabled": true },
    });
    Configuration::check(&tree).unwrap()
}

fn planned(daemon: &Daemon, site: &Site) -> Plan {
    (daemon.plan)(&config(), site, &Dirs::of(daemon, "n1")).unwrap()
}

#[test]
fn a_network_of_the_old_gateway_is_not_announced() {
    let site = site(false, 7);
    let mut config = config();
    config.migration.old_networks = vec!["203.0.113.0/24".into()];
    let text = &(BGP.plan)(&config, &site, &Dirs::of(&BGP, "n1")).unwrap().files[MAIN];
    assert!(planned(&BGP, &site).files[MAIN].contains("203.0.113.0/26"));
    assert!(!text.contains("203.0.113.0/26") && text.contains("2001:db8:7000::/40"), "{text}");
}

#[tokio::test]
async fn frr_accepts_every_generated_file() {
    for daemon in [&ZEBRA, &BGP, &OSPF, &OSPF6, &BFD] {
        for is_routed in [false, true] {
            let text = &planned(daemon, &site(is_routed, 7)).files[MAIN];
            match VTYSH.run(&["--dryrun", "-f", "/dev/stdin"], text).await {
                Err(DataplaneError::ToolMissing { .. }) => {
                    return println!("SKIPPED: frr is not installed");
                }
                checked => assert_eq!(
                    checked.map_err(|error| error.to_string()),
                    Ok(String::new()),
                    "{text}"
                ),
            }
        }
    }
}

#[test]
fn a_failover_changes_only_the_metrics_and_only_on_a_routed_core() {
    for daemon in [&BGP, &OSPF, &OSPF6] {
        let [standby, active] = [9, 7].map(|metric| planned(daemon, &site(true, metric)));
        assert_eq!(standby.checked, active.checked);
        assert!(
            !active.commands.is_empty()
                && active.commands.iter().all(|entry| entry.contains("set metric 7"))
        );
    }
    assert_eq!(planned(&BGP, &site(false, 9)), planned(&BGP, &site(false, 7)));
}

#[test]
fn the_loss_of_a_core_link_lowers_an_active_nodes_metric_for_two_seconds() {
    let rows: &[(u64, &[&str], u32)] = &[
        // at_ms, interfaces with carrier, metric
        (0, &["a"], 7),
        (1_000, &["a", "b", "c"], 7),
        (2_000, &["a", "c"], 6),
        (3_000, &["a", "b"], 6),
        (3_999, &["a", "b"], 6),
        (4_000, &["a", "b"], 7),
        // One link fails as another returns.
        (9_000, &["a", "c"], 6),
    ];
    let mut loss = LinkLoss::default();
    for &(at_ms, up, want) in rows {
        loss.update(up.iter().map(|name| (*name).to_owned()).collect(), Tick::from_ms(at_ms));
        let metrics = [7, STANDBY_METRIC].map(|metric| {
            let mut announced = site(true, metric).announced;
            loss.adjust(&mut announced);
            announced.groups[0].metric
        });
        assert_eq!(metrics, [want, STANDBY_METRIC], "at {at_ms} ms");
    }
}

#[test]
fn a_node_has_only_its_own_neighbours_and_protects_the_management_network() {
    let text = planned(&BGP, &site(true, 7)).checked;
    assert!(text.contains("neighbor 192.0.2.1 ") && !text.contains("192.0.2.3"), "{text}");
    assert!(text.contains("ip prefix-list OURS permit 10.255.0.0/24 le 32"), "{text}");
    assert!(!text.contains("network 100.64."), "a private network is announced: {text}");
}

#[test]
fn on_a_shared_segment_both_ipv6_next_hops_are_the_groups() {
    let shared = planned(&BGP, &site(false, 7)).checked;
    let clauses = " set ipv6 next-hop local fe80::200:5eff:fe00:133\n \
                   set ipv6 next-hop global 2001:db8::200:5eff:fe00:133\n";
    assert_eq!(shared.matches(clauses).count(), 3, "one for each IPv6 neighbour: {shared}");
    assert!(!planned(&BGP, &site(true, 7)).checked.contains("set ipv6 next-hop"));
}

#[test]
fn the_global_next_hop_is_in_the_neighbours_network_if_that_has_room() {
    let neighbor = &config().bgp.neighbors["e"];
    let rows: [(&[&str], Option<&str>); 4] = [
        (&["2001:db7::/64", "2001:db8::/64"], Some("2001:db8::/64")),
        (&["2001:db7::/64"], Some("2001:db7::/64")),
        (&["2001:db7::/64", "2001:db8::/112"], None),
        (&[], None),
    ];
    for (networks, want) in rows {
        let core6 = networks.iter().map(|network| network.parse().unwrap()).collect();
        let want = want.map(|network| network.parse().unwrap());
        assert_eq!(bgp::next_hop_network(neighbor, &core6), want, "{networks:?}");
    }
}

#[test]
fn a_bgp_neighbour_is_summed_over_its_families() {
    let peer = json!({ "peers": { "eth2": { "state": "Established", "remoteAs": 65000, "pfxRcd": 2, "pfxSnt": 3 } } });
    let all = neighbors::bgp(&json!({ "ipv4Unicast": peer, "ipv6Unicast": peer }));
    let [one] = &all[..] else { panic!("{all:?}") };
    assert_eq!((one.is_up, one.prefixes_received, one.prefixes_sent), (true, Some(4), Some(6)));
}

#[test]
fn ospf_neighbours_have_their_interface_and_uptime() {
    let link =
        json!({ "converged": "Full", "ifaceName": "eth2:10.254.1.1", "upTimeInMsec": 61_500 });
    let one = neighbors::ospf(&json!({ "neighbors": { "10.0.0.1": [link] } })).remove(0);
    assert_eq!((&*one.name, one.is_up, one.uptime_s), ("10.0.0.1 on eth2", true, 61));
    let link = json!({ "neighborId": "10.0.0.1", "state": "ExStart", "duration": "1d00:01:01", "interfaceName": "eth2" });
    let one = neighbors::ospf6(&json!({ "neighbors": [link] })).remove(0);
    assert_eq!((&*one.name, one.is_up, one.uptime_s), ("10.0.0.1 on eth2", false, 86_461));
}

#[test]
fn a_static_route_hides_only_a_learned_one() {
    let shown = |routes: &[(&str, bool)]| {
        let routes = routes
            .iter()
            .map(|(protocol, selected)| json!({ "protocol": protocol, "selected": selected }));
        neighbors::is_hidden(&json!({ "0.0.0.0/0": Vec::from_iter(routes) }))
    };
    assert!(shown(&[("kernel", true), ("bgp", false)]));
    assert!(!shown(&[("kernel", true)]) && !shown(&[("kernel", false), ("ospf", true)]));
}
