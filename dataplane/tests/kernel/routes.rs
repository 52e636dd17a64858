//! Static, inter-group and pool routes.

use crate::frame::{Encap, read_udp, udp};
use crate::lab::{ADDRESS, CLIENT_MAC, CORE_ADDRESS, GROUP, ROUTER_MAC, SERVER, VMAC};
use crate::lab::{Lab, Setup, group, ip, receive, run, run_bare, session};
use dataplane::{Drift, GroupConfig, INTERGROUP_TABLE, PoolRoute, SessionEntry, StaticRoutes};
use model::{Attachment, GroupId, MacAddr, SessionId, StaticRoute};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::process::Command;

/// Three times the neighbour table limit of Debian's kernels.
const MANY: u32 = 3072;

fn route(destination: &str, gateway: &str, metric: u32) -> StaticRoute {
    let (destination, gateway) = (destination.parse().unwrap(), gateway.parse().unwrap());
    StaticRoute { destination, gateway, metric, interface: None, table: StaticRoute::MAIN }
}

#[test]
fn static_routes_are_added_repaired_and_removed_and_foreign_ones_stay() {
    run("static", Setup::default(), async move |_: &mut Lab| {
        let routes = StaticRoutes::open().unwrap();
        let near = route("198.51.100.0/24", "192.0.2.254", 0);
        let host = route("203.0.113.9/32", "192.0.2.254", 7);
        let lost = route("203.0.113.0/24", "10.99.99.99", 0);
        // The namespace already has a default route; ours coexists with another metric.
        let second = route("0.0.0.0/0", "192.0.2.253", 50);
        let conflicting = route("0.0.0.0/0", "192.0.2.253", 0);
        let other = StaticRoute { table: 1000, ..route("0.0.0.0/0", "192.0.2.253", 0) };
        let through = |name: &str, route| StaticRoute { interface: Some(name.into()), ..route };
        let near = through("core0", near);
        let nowhere = through("eth9", route("203.0.113.128/25", "192.0.2.254", 0));
        let all = [&near, &host, &lost, &second, &conflicting, &other, &nowhere];
        let wanted: BTreeSet<_> = all.into_iter().cloned().collect();
        let done = routes.set(&wanted).await.unwrap();
        assert_eq!(done.drift, Drift { missing: 4, ..Drift::default() });
        let refused: BTreeSet<_> = done.refused.iter().map(|(route, _)| route.clone()).collect();
        assert_eq!(refused, [lost, conflicting, nowhere].into(), "{:?}", done.refused);
        let installed: BTreeSet<_> = [near, host, second, other].into();
        let kernel = routes.list().await.unwrap();
        assert!(kernel.iter().all(|route| route.interface.as_deref() == Some("core0")));
        assert_eq!(kernel.len(), installed.len(), "{kernel:?}");
        assert_eq!(routes.set(&installed).await.unwrap().drift, Drift::default());

        ip("route del 198.51.100.0/24").unwrap();
        assert_eq!(routes.set(&installed).await.unwrap().drift.missing, 1);
        let moved = route("198.51.100.0/24", "192.0.2.253", 0);
        assert_eq!(routes.set(&[moved.clone()].into()).await.unwrap().drift.stale, 4);
        assert_eq!(routes.list().await.unwrap(), [through("core0", moved)].into());
        routes.set(&BTreeSet::new()).await.unwrap();
        let shown = Command::new("ip").args(["route", "show", "default"]).output().unwrap();
        let shown = String::from_utf8_lossy_owned(shown.stdout);
        assert!(shown.contains("192.0.2.254"), "another's route: {shown:?}");
    });
}

#[test]
fn subscribers_reach_another_nodes_group_through_the_core() {
    run("elsewhere", Setup::default(), async move |lab: &mut Lab| {
        let theirs = "100.66.0.9".parse().unwrap();
        let network = "100.66.0.0".parse().unwrap();
        let mut vmac = VMAC;
        vmac.0[5] += 1;
        let pools = vec![PoolRoute { network, ..group(None).pools[0].clone() }];
        let id = GroupId(GROUP.0 + 1);
        let other = GroupConfig { id, vmac, ports: vec![], gateways: vec![], pools, ..group(None) };
        lab.dp().put_group(&other).await.unwrap();
        lab.open_fence();
        lab.put(session(Encap::PLAIN)).await;
        lab.node_command("ip", "neigh add 192.0.2.7 lladdr 02:00:00:00:07:07 dev core0");
        let routes = StaticRoutes::open_intergroup().unwrap();
        routes.set_rules(&["acc0".into()], false).await.unwrap();
        let path = StaticRoute {
            interface: Some("core0".into()),
            table: INTERGROUP_TABLE,
            ..route("100.66.0.0/16", "192.0.2.7", 0)
        };
        let done = routes.set(&[path.clone()].into()).await.unwrap();
        assert_eq!((done.drift.missing, done.refused), (1, vec![]));
        let packet = crate::frame::udp((ADDRESS, 4000), (theirs, 53), 7, 100);
        lab.client.send(&Encap::PLAIN.data(VMAC, CLIENT_MAC, &packet)).unwrap();
        let to_owner = |f: &[u8]| f[..6] == [2, 0, 0, 0, 7, 7] && f.ends_with(&packet[20..]);
        receive(&lab.core, "packet towards the other owner", to_owner).await;
        routes.set_rules(&["acc0".into()], false).await.unwrap();
        let rules = lab.node_command("ip", "rule");
        assert_eq!(rules.matches("iif acc0").count(), 1, "{rules}");
        // A throw route for a subnet continues the lookup in the next table.
        let within = StaticRoute {
            table: INTERGROUP_TABLE,
            ..route("100.66.8.0/24", &StaticRoutes::NEXT_TABLE.to_string(), 0)
        };
        let all = [path, within].into();
        assert_eq!(routes.set(&all).await.unwrap().drift.missing, 1);
        assert_eq!(routes.set(&all).await.unwrap().drift, Drift::default());
        let near = lab.node_command("ip", &format!("route get 100.66.8.1 from {ADDRESS} iif acc0"));
        assert!(!near.contains("192.0.2.7"), "{near}");
        // The node's own ICMP errors, such as fragmentation needed, also use the inter-group route.
        let path =
            |protocol| lab.node_command("ip", &format!("route get {theirs} ipproto {protocol}"));
        let (errors, others) = (path("icmp"), path("udp"));
        assert!(errors.contains("via 192.0.2.7") && others.contains("acc0"), "{errors} {others}");
    });
}

#[test]
fn a_restarted_daemon_keeps_or_removes_the_throw_routes_of_its_predecessor() {
    run_bare("throw", async || {
        let next_table = StaticRoutes::NEXT_TABLE.to_string();
        let mut throws = BTreeSet::new();
        for (network, metric) in
            [("100.66.8.0/24", 0), ("2001:db8:8::/48", StaticRoute::DEFAULT_METRIC6)]
        {
            throws.insert(StaticRoute {
                table: INTERGROUP_TABLE,
                ..route(network, &next_table, metric)
            });
        }
        let restart_with = async |wanted: &BTreeSet<StaticRoute>| {
            let done = StaticRoutes::open_intergroup().unwrap().set(wanted).await.unwrap();
            assert_eq!(done.refused, []);
            done.drift
        };
        assert_eq!(restart_with(&throws).await, Drift { missing: 2, ..Drift::default() });
        assert_eq!(restart_with(&throws).await, Drift::default());
        assert_eq!(restart_with(&BTreeSet::new()).await, Drift { stale: 2, ..Drift::default() });
        assert_eq!(restart_with(&throws).await, Drift { missing: 2, ..Drift::default() });
    });
}

/// Sends a datagram from the core's server to a subscriber.
fn send_down(lab: &Lab, to: Ipv4Addr, marker: u32) {
    let packet = udp((SERVER, 53), (to, 4000), marker, 40);
    lab.core.send(&Encap::PLAIN.data(VMAC, ROUTER_MAC, &packet)).unwrap();
}

fn has(marker: u32) -> impl Fn(&[u8]) -> bool {
    move |frame| read_udp(frame).is_some_and(|datagram| datagram.2 == marker)
}

#[test]
fn the_kernel_remembers_one_neighbour_for_all_subscribers() {
    run("neigh", Setup::default(), async move |lab: &mut Lab| {
        lab.open_fence();
        let first = session(Encap::PLAIN);
        let mac = MacAddr([2, 0, 0, 0, 0, 0x12]);
        let attachment = Attachment { mac, ..first.attachment };
        let address = Ipv4Addr::new(100, 64, 0, 10);
        // This one gets a host route.
        let second =
            SessionEntry { id: SessionId(1002), address, attachment, mtu: Some(1400), ..first };
        for entry in [first, second] {
            lab.put(entry).await;
        }
        let before = lab.dropped("no_session");
        let unassigned = u32::from(Ipv4Addr::new(100, 64, 64, 0));
        for n in 0..MANY {
            send_down(lab, Ipv4Addr::from(unassigned + n), n);
            if n % 256 == 255 {
                lab.wait_dropped("no_session", before, u64::from(n) + 1).await;
            }
        }
        for (marker, entry) in (MANY..).zip([first, second]) {
            send_down(lab, entry.address, marker);
            let (frame, _) = receive(&lab.client, "packet at the subscriber", has(marker)).await;
            assert_eq!(frame[..6], entry.attachment.mac.0);
        }
        // From one subscriber to the other.
        let hairpin = udp((first.address, 4000), (second.address, 4000), 1, 40);
        lab.client.send(&Encap::PLAIN.data(VMAC, CLIENT_MAC, &hairpin)).unwrap();
        receive(&lab.client, "packet of a neighbour", has(1)).await;
        let known = lab.node_command("ip", "-4 neigh show dev acc0 nud all");
        assert_eq!(known.lines().count(), 1, "{known}");
        assert!(known.starts_with(&CORE_ADDRESS.to_string()), "{known}");

        // A subscriber can be the gateway of a static route, as for a network behind its router.
        let routes = StaticRoutes::open().unwrap();
        let behind = BTreeSet::from([route("203.0.113.0/24", &second.address.to_string(), 0)]);
        assert_eq!(routes.set(&behind).await.unwrap().refused, []);
        assert!(lab.dp().reconcile(&[first, second]).await.unwrap().is_none());
    });
}

#[test]
fn subscribers_are_reached_where_the_core_address_is_the_machines_own() {
    run("own-core", Setup::default(), async move |lab: &mut Lab| {
        lab.dp().remove_group(GROUP).await.unwrap();
        lab.node_command("ip", &format!("addr add {CORE_ADDRESS}/24 dev core0"));
        lab.dp().put_group(&group(None)).await.unwrap();
        lab.open_fence();
        let entry = SessionEntry { mtu: Some(1400), ..session(Encap::PLAIN) };
        lab.put(entry).await;
        send_down(lab, entry.address, 1);
        receive(&lab.client, "packet at the subscriber", has(1)).await;
        assert!(lab.dp().reconcile(&[entry]).await.unwrap().is_none());
    });
}

#[test]
fn with_a_large_table_an_audit_lists_routes_only_after_a_link_event() {
    run("audit", Setup::default(), async move |lab: &mut Lab| {
        let has_route = || {
            let shown =
                Command::new("ip").args(["route", "show", "exact", &ADDRESS.to_string()]).output();
            !shown.unwrap().stdout.is_empty()
        };
        let all = [SessionEntry { mtu: Some(1400), ..session(Encap::PLAIN) }];
        lab.dp().set_learned_routes(1_000_000);
        lab.dp().reconcile(&[]).await.unwrap();
        lab.dp().reconcile(&all).await.unwrap();
        assert!(has_route(), "an audit installs the routes of the sessions that it adds");

        ip(&format!("route del {ADDRESS}")).unwrap();
        assert!(lab.dp().reconcile(&all).await.unwrap().is_none());
        lab.dp().link_change().await.unwrap();
        assert_eq!(lab.dp().reconcile(&all).await.unwrap().missing, 1);
        assert!(has_route());
    });
}
