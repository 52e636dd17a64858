//! Drift repair: deletions by other programs are detected through netlink and undone.

use crate::frame::{Encap, read_udp, udp};
use crate::lab::{ADDRESS, GATEWAY, Lab, ROUTER_MAC, SERVER, Setup, VMAC, receive, run, session};
use dataplane::{Drift, ExternalChanges, Repaired, SessionEntry, Shaper, StaticRoutes};
use model::{NatBlock, Rate};
use std::time::Duration;

/// Deadline for a notification.
const WITHIN: Duration = Duration::from_secs(1);
/// Time without a notification that counts as quiet.
const QUIET: Duration = Duration::from_millis(200);

/// A subscriber with a port block, a host route and HTB classes.
fn subscriber() -> SessionEntry {
    let rate = Rate { down_bps: 10_485_760, up_bps: 8_000_000 };
    let nat =
        NatBlock { public: "203.0.113.5".parse().unwrap(), first_port: 2048, last_port: 2111 };
    SessionEntry { rate, mtu: Some(1400), nat: Some(nat), ..session(Encap::PLAIN) }
}

async fn is_reached(lab: &Lab, marker: u32) {
    let packet = udp((SERVER, 53), (ADDRESS, 4000), marker, 40);
    lab.core.send(&Encap::PLAIN.data(VMAC, ROUTER_MAC, &packet)).unwrap();
    let is_it = |frame: &[u8]| read_udp(frame).is_some_and(|datagram| datagram.2 == marker);
    receive(&lab.client, "packet at the subscriber", is_it).await;
}

#[test]
fn external_deletions_are_noticed_within_a_second_and_repaired() {
    let setup = Setup { shaper: Shaper::Htb, ..Setup::default() };
    run("repair", setup, async |lab: &mut Lab| {
        lab.open_fence();
        lab.put(subscriber()).await;
        let all = [subscriber()];
        assert!(lab.dp().reconcile(&all).await.unwrap().is_none());
        let mut monitor = lab.dp().monitor().unwrap().unwrap();
        let routes = |repaired: &Repaired| repaired.routes;
        let rules = |repaired: &Repaired| repaired.rules;
        let queues = |repaired: &Repaired| repaired.queues;
        type Row<'a> = (&'a str, &'a str, fn(&Repaired) -> Drift);
        let rows: [Row<'_>; 8] = [
            ("ip", "route flush proto 182", routes),
            ("ip", "route flush table main dev acc0", routes),
            ("ip", &format!("addr del {GATEWAY}/32 dev lo"), routes),
            ("nft", "flush ruleset", rules),
            ("nft", "delete table inet {own}", rules),
            ("nft", "flush chain inet {own} input", rules),
            ("tc", "qdisc del dev acc0 clsact", queues),
            ("tc", "qdisc del dev core0 root", queues),
        ];
        for (marker, (program, args, kind)) in (1..).zip(rows) {
            lab.node_command(program, &args.replace("{own}", &lab.own_table()));
            let what = format!("{program} {args}");
            let changes = tokio::time::timeout(WITHIN, monitor.next()).await.expect(&what);
            // The repair starts `tc` several times, which takes seconds under emulation.
            let repaired = lab.dp().repair(&changes).await.unwrap();
            assert!(!kind(&repaired).is_none(), "{what}: {changes:?}, {repaired:?}");
            if program == "nft" {
                assert_eq!(changes.by.as_deref(), Some("nft"), "{what}");
            }
            is_reached(lab, marker).await;
            // After the repair, another one finds nothing.
            let again = lab.dp().repair(&ExternalChanges::all()).await.unwrap();
            assert_eq!(again, Repaired::default(), "after {what}");
            assert!(lab.dp().reconcile(&all).await.unwrap().is_none(), "after {what}");
            while tokio::time::timeout(QUIET, monitor.next()).await.is_ok() {}
        }
    });
}

#[test]
fn own_and_unrelated_changes_are_not_reported() {
    let setup = Setup { shaper: Shaper::Htb, ..Setup::default() };
    run("own", setup, async |lab: &mut Lab| {
        let mut monitor = lab.dp().monitor().unwrap().unwrap();
        let statics = StaticRoutes::open().unwrap();
        for _ in 0..3 {
            lab.put(subscriber()).await;
            lab.apply(&[dataplane::SessionChange::Remove(subscriber())]).await;
            statics.set(&Default::default()).await.unwrap();
        }
        lab.node_command("ip", "route add 198.18.0.0/15 dev core0 proto bgp");
        lab.node_command("ip", "route del 198.18.0.0/15");
        lab.node_command("nft", "add table inet other");
        lab.node_command("nft", "delete table inet other");
        lab.node_command("tc", "qdisc add dev lo clsact");
        lab.node_command("tc", "qdisc del dev lo clsact");
        let reported = tokio::time::timeout(QUIET, monitor.next()).await;
        assert!(reported.is_err(), "{reported:?}");
    });
}
