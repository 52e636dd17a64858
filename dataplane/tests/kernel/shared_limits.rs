//! Shared limits, guaranteed rates and exempt networks. `lab limits` judges fairness with real TCP.

use crate::firewall::{filter, set};
use crate::lab::{Lab, Setup, run, run_both_paths};
use crate::site::{self, Host, NEIGHBOUR, PRIVATE, PUBLIC_HOST, Tuple, forward, no_inbound};
use dataplane::{SessionEntry, Shaper, SharedLimit, boottime_now};
use model::{Direction, DownAndUp, Rate};
use std::net::SocketAddr;
use std::time::Duration;

const HOSTS: [Host; 3] = [PRIVATE, NEIGHBOUR, PUBLIC_HOST];
const PAYLOAD_BYTES: usize = 1200;
/// The share has settled after the first of these, and is measured over the second.
const PERIODS: [Duration; 2] = [Duration::from_millis(1000), Duration::from_millis(1000)];

fn kbit(kbps: u64) -> Rate {
    Rate { down_bps: kbps * 1000, up_bps: kbps * 1000 }
}

fn limit(name: &str, parent: Option<&str>, kbps: u64) -> SharedLimit {
    SharedLimit { name: name.to_owned(), parent: parent.map(str::to_owned), rate: kbit(kbps) }
}

/// Opens a flow and returns a packet for each direction. The subscriber with a public address uses IPv6.
async fn open_flow(lab: &Lab, host: Host) -> [(Host, Vec<u8>); 2] {
    let end = |of: Host| SocketAddr::new(of.address(host == PUBLIC_HOST), 4000);
    let sent = Tuple::udp(end(host), end(Host::Core));
    let reply = forward(lab, sent, 0).await.reply();
    [(host, sent), (Host::Core, reply)]
        .map(|(from, tuple)| (from, tuple.packet_of(0, PAYLOAD_BYTES)))
}

async fn open_flows(lab: &Lab) -> Vec<(Host, Vec<u8>)> {
    let mut packets = Vec::new();
    for host in HOSTS {
        packets.extend(open_flow(lab, host).await);
    }
    packets
}

/// Offers each host 5 Mbit/s in both directions. Returns the kbit/s that they are billed, upstream and downstream.
async fn overload(lab: &Lab, packets: &[(Host, Vec<u8>)]) -> [[u64; 3]; 2] {
    let billed = || HOSTS.map(|host| lab.dp().counters(host.entry().id).unwrap());
    let mut pace = tokio::time::interval(Duration::from_millis(2));
    let mut start = (boottime_now(), billed());
    for period in PERIODS {
        start = (boottime_now(), billed());
        while boottime_now().since(start.0) < period {
            pace.tick().await;
            packets.iter().for_each(|(from, packet)| from.send(lab, packet));
        }
    }
    let (ms, end) = (u64::try_from(boottime_now().since(start.0).as_millis()).unwrap(), billed());
    let counted = [0, 1, 2].map(|host| end[host].above(start.1[host]));
    site::arrived(lab);
    [counted.map(|c| c.bytes_up * 8 / ms), counted.map(|c| c.bytes_down * 8 / ms)]
}

/// Repeats the measurement if the host has paused the sender, which leaves a limit unused.
async fn expect_kbps(lab: &Lab, packets: &[(Host, Vec<u8>)], wanted: [u64; 3]) {
    let is_near =
        |got: &[u64; 3]| got.iter().zip(wanted).all(|(got, want)| got.abs_diff(want) < want / 6);
    let mut seen = Vec::new();
    while seen.last().is_none_or(|last: &[[u64; 3]; 2]| !last.iter().all(is_near)) {
        assert!(seen.len() < 5, "{seen:?} instead of {wanted:?} kbit/s");
        seen.push(overload(lab, packets).await);
        println!("{:?} kbit/s", seen.last());
    }
}

#[test]
fn members_share_nested_limits_by_their_plans_with_any_shaper() {
    for (shaper, fast) in [(Shaper::Policer, true), (Shaper::Policer, false), (Shaper::Htb, true)] {
        run("limits", Setup { shaper, fast, ..Setup::default() }, async |lab: &mut Lab| {
            site::open(lab).await;
            set(lab, &filter(vec![no_inbound()])).await;
            let packets = open_flows(lab).await;
            let tree = [
                limit("site", None, 3500),
                limit("tower", Some("site"), 0),
                limit("sector", Some("tower"), 500),
            ];
            let ids = lab.dp().set_shared_limits(&tree).unwrap();
            let members = [("site", 2000), ("tower", 4000), ("sector", 4000)];
            for (host, (name, kbps)) in HOSTS.into_iter().zip(members) {
                let (limit, rate) = (Some(ids[name]), kbit(kbps));
                lab.put(SessionEntry { limit, rate, ..host.entry() }).await;
            }
            expect_kbps(lab, &packets, [1000, 2000, 500]).await;
            for (host, name) in HOSTS.into_iter().zip(["site", "site", "sector"]) {
                let limited = lab.dp().limited_by(host.entry().id);
                assert_eq!(limited.map(|by| by.unwrap().0), DownAndUp::both(name.to_owned()));
            }
            let loads = lab.dp().shared_limit_loads();
            for direction in [Direction::Up, Direction::Down] {
                let site = loads["site"][direction];
                let tower = loads["tower"][direction];
                assert!(site.bytes > tower.bytes && site.congested_ms > 1000, "{site:?}");
                assert!(tower.dropped > 0 && tower.congested_ms == 0, "{tower:?}");
            }
            let counted = loads["site"].up.dropped + loads["site"].down.dropped;
            assert!((counted..counted * 11 / 10).contains(&lab.dropped("shared_limit")));
        });
    }
}

#[test]
fn a_guarantee_holds_and_open_flows_follow_a_changed_limit() {
    run("guarantee", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let packets = open_flows(lab).await;
        let id = lab.dp().set_shared_limits(&[limit("olt", None, 3000)]).unwrap()["olt"];
        // The last has no rate, and so weighs as much as the limit.
        for (host, (kbps, guaranteed)) in HOSTS.into_iter().zip([(2000, 1800), (3000, 0), (0, 0)]) {
            let (rate, guaranteed) = (kbit(kbps), kbit(guaranteed));
            lab.put(SessionEntry { limit: Some(id), rate, guaranteed, ..host.entry() }).await;
        }
        expect_kbps(lab, &packets, [1800, 600, 600]).await;
        lab.dp().set_shared_limits(&[limit("olt", None, 20_000)]).unwrap();
        expect_kbps(lab, &packets, [2000, 3000, 5000]).await;
        assert_eq!(lab.dp().limited_by(NEIGHBOUR.entry().id), DownAndUp::both(None));
    });
}

#[test]
fn a_light_member_loses_nothing_while_guarantees_fill_the_limit() {
    run("floor", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let ([first, _], [second, _]) =
            (open_flow(lab, PRIVATE).await, open_flow(lab, PUBLIC_HOST).await);
        let light = NEIGHBOUR;
        let limit = Some(lab.dp().set_shared_limits(&[limit("olt", None, 3000)]).unwrap()["olt"]);
        let rate = kbit(5000);
        for host in [PRIVATE, PUBLIC_HOST] {
            lab.put(SessionEntry { limit, rate, guaranteed: kbit(4000), ..host.entry() }).await;
        }
        lab.put(SessionEntry { limit, rate, ..NEIGHBOUR.entry() }).await;
        let end = |of: Host| SocketAddr::new(of.address(false), 4000);
        let small = Tuple::udp(end(light), end(Host::Core)).packet_of(0, 56);
        let mut pace = tokio::time::interval(Duration::from_millis(2));
        // The light member sends 13 kbit/s.
        for tick in 0..3000 {
            pace.tick().await;
            for (host, packet) in [&first, &second] {
                host.send(lab, packet);
            }
            if tick % 25 == 0 {
                light.send(lab, &small);
            }
        }
        assert_eq!(lab.dp().counters(light.entry().id).unwrap().dropped_up, 0);
        let allowed = [PRIVATE, light].map(|host| lab.dp().limited_by(host.entry().id).up);
        assert_eq!(allowed.map(|by| by.unwrap().1), [3_000_000, 32_000]);
    });
}

#[test]
fn forty_members_with_few_packets_each_fill_a_limit() {
    run("forty", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let limit = Some(lab.dp().set_shared_limits(&[limit("olt", None, 8000)]).unwrap()["olt"]);
        let hosts = Vec::from_iter((4..44).map(Host::Subscriber));
        for host in &hosts {
            lab.put(SessionEntry { limit, rate: kbit(5000), ..host.entry() }).await;
        }
        // Each offers 300 kbit/s.
        let mut pace = tokio::time::interval(Duration::from_millis(33));
        let mut period = async || {
            let bytes = || lab.dp().shared_limit_loads()["olt"].up.bytes;
            let (start, before) = (boottime_now(), bytes());
            while boottime_now().since(start) < Duration::from_secs(3) {
                pace.tick().await;
                for host in &hosts {
                    host.send(
                        lab,
                        &Tuple::udp(host.at(4000), Host::Core.at(53)).packet_of(0, PAYLOAD_BYTES),
                    );
                }
            }
            (bytes() - before) * 8 / u64::try_from(boottime_now().since(start).as_millis()).unwrap()
        };
        let (_settling, kbps) = (period().await, period().await);
        println!("MEASURED: {kbps} of 8000 kbit/s");
        assert!((6000..9000).contains(&kbps), "{kbps}");
    });
}

#[test]
fn a_slow_limit_holds_from_the_start_against_fast_plans() {
    run("slow-start", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let packets = open_flows(lab).await;
        let limit = Some(lab.dp().set_shared_limits(&[limit("olt", None, 256)]).unwrap()["olt"]);
        for host in HOSTS {
            lab.put(SessionEntry { limit, rate: kbit(100_000), ..host.entry() }).await;
        }
        for kbps in overload(lab, &packets).await {
            assert!(kbps.iter().sum::<u64>() < 400, "{kbps:?}");
        }
    });
}

#[test]
fn exempt_networks_pass_rates_and_limits_and_are_billed() {
    for shaper in [Shaper::Policer, Shaper::Htb] {
        run_both_paths("exempt", Setup { shaper, ..Setup::default() }, async |lab: &mut Lab| {
            site::open(lab).await;
            let limit = Some(lab.dp().set_shared_limits(&[limit("olt", None, 8)]).unwrap()["olt"]);
            for (host, own, other) in [
                (PRIVATE, "198.51.100.0/24", "::/0"),
                (PUBLIC_HOST, "2001:db8:ffff::/48", "0.0.0.0/0"),
            ] {
                lab.put(SessionEntry { limit, rate: kbit(8), ..host.entry() }).await;
                let packets = open_flow(lab, host).await;
                let counters = || lab.dp().counters(host.entry().id).unwrap();
                lab.dp().set_exempt_networks(&[own.parse().unwrap()]).unwrap();
                for (from, packet) in packets.iter().cycle().take(100) {
                    site::exchange(lab, *from, packet).await;
                }
                assert_eq!([counters().packets_up, counters().packets_down], [51, 50]);
                lab.dp().set_exempt_networks(&[other.parse().unwrap()]).unwrap();
                lab.wait("drops in both directions", || {
                    packets.iter().for_each(|(from, packet)| from.send(lab, packet));
                    counters().dropped_up > 0 && counters().dropped_down > 0
                })
                .await;
                lab.apply(&[dataplane::SessionChange::Remove(host.entry())]).await;
                site::arrived(lab);
            }
        });
    }
}
