//! Data plane life cycle: restart, reconciliation and purge.

use crate::frame::{Encap, read_udp, udp};
use crate::lab::{
    ADDRESS, CLIENT_MAC, GROUP, Lab, SERVER, Setup, VMAC, group, receive, run, session,
};
use dataplane::host_record::{KernelSettings, release};
use dataplane::{
    Counters, Dataplane, DataplaneError, Drift, GroupConfig, RemoteSubscribers, SessionChange,
    SessionEntry, Shaper,
};
use model::{GroupId, NatBlock, NatPool, Rate, SessionId};
use std::assert_matches;
use std::net::Ipv4Addr;

fn up(marker: u32) -> Vec<u8> {
    Encap::pppoe(7).data(VMAC, CLIENT_MAC, &udp((ADDRESS, 4000), (SERVER, 53), marker, 30))
}

async fn passes(lab: &Lab, marker: u32) {
    lab.client.send(&up(marker)).unwrap();
    receive(&lab.core, &format!("packet {marker}"), |f| {
        read_udp(f).is_some_and(|(_, _, m)| m == marker)
    })
    .await;
}

/// A session with all optional state: rates, classes and a NAT block.
fn rich() -> SessionEntry {
    SessionEntry {
        rate: Rate { down_bps: 8_000_000, up_bps: 4_000_000 },
        nat: Some(NatBlock {
            public: Ipv4Addr::new(203, 0, 113, 5),
            first_port: 2048,
            last_port: 2111,
        }),
        ..session(Encap::pppoe(7))
    }
}

fn second() -> SessionEntry {
    SessionEntry {
        id: SessionId(1002),
        address: Ipv4Addr::new(100, 64, 0, 10),
        ..session(Encap::pppoe(8))
    }
}

#[test]
fn a_restart_keeps_a_pinned_map_of_another_size() {
    run("resized", Setup::default(), async move |lab: &mut Lab| {
        // Release 0.4.0 made this map smaller.
        let pin = lab.pin("exempt_networks");
        let info = || aya::maps::MapInfo::from_pin(&pin).unwrap();
        let key = info().key_size();
        let value = info().value_size();
        std::fs::remove_file(&pin).unwrap();
        let create = format!(
            "map create {pin} type lpm_trie key {key} value {value} entries 4096 name former flags 1"
        );
        let created = std::process::Command::new("bpftool").args(create.split(' ')).status();
        assert!(created.unwrap().success());
        let former = info().id();

        lab.reopen().await;
        assert_eq!((info().id(), info().max_entries()), (former, 4096));
    });
}

#[test]
fn a_restart_takes_over_what_is_pinned_and_traffic_does_not_notice() {
    for shaper in [Shaper::Policer, Shaper::Htb] {
        run("restart", Setup { shaper, ..Setup::default() }, async move |lab: &mut Lab| {
            lab.open_fence();
            lab.dp()
                .apply(&[SessionChange::Put(rich()), SessionChange::Put(second())])
                .await
                .unwrap();
            passes(lab, 1).await;
            let reported = Counters { bytes_down: 5000, ..Counters::default() };
            assert!(lab.dp().raise_counters(rich().id, reported));
            let fence = lab.dp().fence(GROUP);

            lab.dp.take().unwrap().close().await;
            passes(lab, 2).await;
            lab.reopen().await;
            assert_eq!(lab.dp().fence(GROUP), fence, "the fence is unchanged");
            passes(lab, 3).await;
            let counters = lab.dp().counters(rich().id).unwrap();
            assert_eq!((counters.packets_up, counters.bytes_down), (3, 5000));
            let drift = lab.dp().reconcile(&[rich(), second()]).await.unwrap();
            assert_eq!(drift, Drift::default(), "{shaper:?}");
            passes(lab, 4).await;
        });
    }
}

#[test]
fn reconciliation_repairs_what_was_deleted_and_removes_what_is_stale() {
    let setup = Setup { shaper: Shaper::Htb, ..Setup::default() };
    run("drift", setup, async |lab: &mut Lab| {
        lab.open_fence();
        lab.dp().apply(&[SessionChange::Put(rich()), SessionChange::Put(second())]).await.unwrap();
        passes(lab, 1).await;
        assert!(lab.dp().reconcile(&[rich(), second()]).await.unwrap().is_none());

        // Delete the upstream entry, a class, the route and the core programs, and add a bogus entry.
        let key = "03 00 00 00 00 00 07 00 02 00 00 00 00 11 00 00 00 00 00 00";
        lab.node_command(
            "bpftool",
            &format!("map delete pinned {} key hex {key}", lab.pin("sessions_up")),
        );
        let stale = format!(
            "map update pinned {} key 1 2 3 4 value {}",
            lab.pin("sessions_down"),
            ["0"; 72].join(" ")
        );
        lab.node_command("bpftool", &stale);
        lab.node_command("tc", "class del dev core0 classid 1:1");
        lab.node_command("ip", "route del 100.64.0.0/16");
        lab.node_command("tc", "qdisc del dev core0 clsact");

        let before = lab.dropped("spoofed_source");
        lab.client.send(&up(2)).unwrap();
        lab.wait_dropped("spoofed_source", before, 1).await;
        let drift = lab.dp().reconcile(&[rich(), second()]).await.unwrap();
        assert_eq!(drift, Drift { missing: 5, stale: 1, changed: 0 });
        passes(lab, 3).await;

        // A session that is not desired is removed together with its counters.
        let drift = lab.dp().reconcile(&[second()]).await.unwrap();
        assert!(!drift.is_none());
        assert_eq!(lab.dp().counters(rich().id), None);
        assert!(lab.dp().reconcile(&[second()]).await.unwrap().is_none());
        let before = lab.dropped("no_session");
        lab.client.send(&up(4)).unwrap();
        lab.wait_dropped("no_session", before, 1).await;
    });
}

#[test]
fn a_removed_session_leaves_nothing_and_its_index_starts_from_zero() {
    run("remove", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        lab.put(rich()).await;
        passes(lab, 1).await;
        let own = lab.dp().counters(rich().id).unwrap().bytes_up;
        let more = Counters { bytes_up: 900, ..Counters::default() };
        assert!(lab.dp().raise_counters(rich().id, more));
        assert_eq!(lab.dp().counters(rich().id).unwrap().bytes_up, own + 900);
        assert!(!lab.dp().raise_counters(second().id, more), "not programmed");
        lab.dp().apply(&[SessionChange::Remove(rich())]).await.unwrap();
        assert!(lab.dp().reconcile(&[]).await.unwrap().is_none());
        assert_eq!(lab.dp().all_counters(), []);

        // An index is reused once more than 256 others are free. Its old counters must never be visible, even while the
        // new session is being programmed.
        let other = |n: u16| SessionEntry {
            id: SessionId(u64::from(n) + 2000),
            address: Ipv4Addr::from(u32::from(Ipv4Addr::new(100, 64, 4, 0)) + u32::from(n)),
            encapsulation: dataplane::Encapsulation::Pppoe { sid: n + 100 },
            ..second()
        };
        let all = || (0..260).map(other);
        lab.dp().apply(&all().map(SessionChange::Put).collect::<Vec<_>>()).await.unwrap();
        lab.dp().apply(&all().map(SessionChange::Remove).collect::<Vec<_>>()).await.unwrap();
        let successor = [SessionChange::Put(SessionEntry { id: SessionId(5), ..rich() })];
        let seen = async {
            while lab.dp().counters(SessionId(5)).is_none() {
                tokio::task::yield_now().await;
            }
            lab.dp().counters(SessionId(5))
        };
        let (put, seen) = tokio::join!(lab.dp().apply(&successor), seen);
        put.unwrap();
        assert_eq!(seen, Some(Counters::default()));
        assert_eq!(lab.dp().counters(SessionId(5)), Some(Counters::default()));
    });
}

#[test]
fn groups_are_refused_before_they_could_do_harm() {
    run("refuse", Setup::default(), async |lab: &mut Lab| {
        let own = GroupConfig { vmac: lab.access_mac(), ..group(None) };
        let refused = lab.dp().put_group(&own).await;
        assert_matches!(refused, Err(DataplaneError::VirtualMacInUse { .. }));
        let foreign = SessionEntry { group: GroupId(99), ..rich() };
        let refused = lab.dp().apply(&[SessionChange::Put(foreign)]).await;
        assert_matches!(refused, Err(DataplaneError::UnknownGroup(GroupId(99))));
        assert_eq!(lab.dp().all_counters(), []);
    });
}

#[test]
fn a_pool_that_moves_to_another_group_keeps_its_gateway_and_its_route() {
    run("pool-moves", Setup::default(), async |lab: &mut Lab| {
        let mine = group(None);
        let installed = |lab: &Lab| {
            let gateway = lab.node_command("ip", "-4 addr").contains(&mine.gateways[0].to_string());
            (gateway, lab.node_command("ip", "route show 100.64.0.0/16").contains("dev acc0"))
        };
        assert_eq!(installed(lab), (true, true));
        let mut vmac = VMAC;
        vmac.0[5] += 1;
        // The pool's group is removed.
        let successor = GroupConfig { id: GroupId(GROUP.0 + 1), vmac, ..mine.clone() };
        lab.dp()
            .set_groups(std::slice::from_ref(&successor), RemoteSubscribers::default())
            .await
            .unwrap();
        assert_eq!(installed(lab), (true, true));
        assert!(lab.dp().reconcile(&[]).await.unwrap().is_none());
        // The pool moves back, to a group that is updated before its current one.
        let empty = GroupConfig { ports: vec![], gateways: vec![], pools: vec![], ..successor };
        lab.dp().set_groups(&[mine.clone(), empty], RemoteSubscribers::default()).await.unwrap();
        assert_eq!(installed(lab), (true, true));
        assert!(lab.dp().reconcile(&[]).await.unwrap().is_none());
    });
}

#[test]
fn purge_takes_everything_out_of_the_kernel() {
    let setup = Setup { shaper: Shaper::Htb, ..Setup::default() };
    run("purge", setup, async |lab: &mut Lab| {
        let nat = NatPool {
            public: "203.0.113.1-203.0.113.9".parse().unwrap(),
            ports_per_block: 64,
            extra_blocks: 0,
            last_port: None,
        };
        lab.dp().put_group(&group(Some(nat))).await.unwrap();
        lab.put(rich()).await;
        assert_eq!(lab.dp().without_carrier(), [""; 0]);
        lab.dp.take().unwrap().purge().await.unwrap();
        assert_eq!(lab.node_command("nft", "list tables"), "");
        for dev in ["acc0", "core0"] {
            let qdiscs = lab.node_command("tc", &format!("qdisc show dev {dev}"));
            assert!(!qdiscs.contains("htb") && !qdiscs.contains("clsact"), "{qdiscs}");
            let link = lab.node_command("ip", &format!("link show {dev}"));
            assert!(!link.contains("xdp") && !link.contains("NOARP"), "{link}");
        }
        assert!(!lab.node_command("ip", "route").contains("100.64"));
        assert!(!lab.node_command("ip", "addr show dev lo").contains("100.64"));
        assert!(!lab.cfg.pin_dir.exists());

        // The kernel refuses this value, so each release fails until the record is left out.
        lab.reopen().await;
        lab.dp = None;
        let record = serde_json::json!({
            "history": "known", "sysctls": { "net/ipv4/ip_forward": "neither" },
            "loopback_addresses": [], "devices": {},
        });
        let record: KernelSettings = serde_json::from_value(record).unwrap();
        for _ in 0..2 {
            release(&lab.cfg, Some(record.clone())).await.unwrap_err();
        }
        release(&lab.cfg, None).await.unwrap();
        assert!(!lab.cfg.pin_dir.exists());
    });
}

#[tokio::test]
async fn a_missing_interface_is_named() {
    let cfg = dataplane::Config {
        access: vec![],
        core: dataplane::Core::Shared("nonesuch0".into()),
        management: None,
        xdp: dataplane::XdpMode::Auto,
        fast: true,
        shaper: Shaper::Policer,
        pin_dir: "/sys/fs/bpf/nonesuch".into(),
    };
    let refused = Dataplane::open(cfg).await;
    assert_matches!(refused, Err(DataplaneError::InterfaceMissing { .. }));
}
