//! Rate limits with the policer and with HTB.

use crate::frame::{Encap, udp};
use crate::lab::bill::{Volume, check_bill};
use crate::lab::{
    ADDRESS, CLIENT_MAC, Lab, ROUTER_MAC, SERVER, Setup, VMAC, can_trace, changed, receive,
    run_both_paths, run_nft_optional, run_nft_optional_both_paths, session,
};
use dataplane::{PacketSocket, SessionEntry, Shaper};
use model::{DownAndUp, Rate};

const RATE_BPS: u64 = 8_000_000;
/// IPv4 bytes of each packet; 1 ms at the rate.
const PACKET_BYTES: usize = 1000;

fn limited(encap: Encap) -> SessionEntry {
    SessionEntry { rate: Rate { down_bps: RATE_BPS, up_bps: RATE_BPS }, ..session(encap) }
}

fn up(marker: u32) -> Vec<u8> {
    let ip = udp((ADDRESS, 4000), (SERVER, 53), marker, PACKET_BYTES - 28);
    Encap::pppoe(7).data(VMAC, CLIENT_MAC, &ip)
}

fn down(marker: u32) -> Vec<u8> {
    let ip = udp((SERVER, 53), (ADDRESS, 4000), marker, PACKET_BYTES - 28);
    Encap::PLAIN.data(VMAC, ROUTER_MAC, &ip)
}

/// Returns the marker of a packet from [`up`] or [`down`] after forwarding.
fn marker_of(frame: &[u8]) -> Option<u32> {
    let ip = frame.get(frame.len().checked_sub(PACKET_BYTES)?..)?;
    Some(u32::from_be_bytes(ip[28..32].try_into().unwrap()))
}

#[test]
fn the_policer_passes_a_burst_and_then_the_rate() {
    run_both_paths("police", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        let entry = limited(Encap::pppoe(7));
        lab.put(entry).await;
        // Send 1 s of traffic at once. The 100 ms burst passes, plus the rate for the elapsed time.
        let start = dataplane::boottime_now();
        for marker in 0..1000 {
            lab.client.send(&up(marker)).unwrap();
            lab.core.send(&down(marker)).unwrap();
        }
        let done = || {
            let c = lab.dp().counters(entry.id).unwrap();
            c.packets_up + c.dropped_up == 1000 && c.packets_down + c.dropped_down == 1000
        };
        lab.wait("all packets seen", done).await;
        let elapsed_ms = dataplane::boottime_now().since(start).as_millis();
        let c = lab.dp().counters(entry.id).unwrap();
        for (direction, passed) in [("up", c.packets_up), ("down", c.packets_down)] {
            assert!(passed >= 100, "{direction}: {passed} passed, less than the burst");
            let most = u64::try_from(elapsed_ms).unwrap() + 105;
            assert!(passed <= most, "{direction}: {passed} passed within {elapsed_ms} ms");
        }
        assert_eq!(lab.dropped("policed"), c.dropped_up + c.dropped_down);
    });
}

#[test]
fn an_unlimited_session_is_not_policed() {
    run_both_paths("free", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        let entry = session(Encap::pppoe(7));
        lab.put(entry).await;
        for marker in 0..1000 {
            lab.client.send(&up(marker)).unwrap();
        }
        let passed = || lab.dp().counters(entry.id).unwrap().packets_up == 1000;
        lab.wait("all packets passed", passed).await;
    });
}

/// Sends a burst in each direction. Returns what was delivered.
async fn send_burst(lab: &Lab) -> DownAndUp<Volume> {
    // 90 packets fit the queue; 10 are the burst of the class, 80 take 80 ms.
    for marker in 0..90 {
        lab.core.send(&down(marker)).unwrap();
        lab.client.send(&up(marker)).unwrap();
    }
    DownAndUp {
        up: receive_burst(&lab.core, "up").await,
        down: receive_burst(&lab.client, "down").await,
    }
}

/// Receives one direction of a burst, and checks that it was spread over time.
async fn receive_burst(socket: &PacketSocket, direction: &str) -> Volume {
    // If the host stalls, the queue gets old and CoDel drops a few packets, but never the last one.
    let mut times = Vec::new();
    loop {
        let (frame, at) = receive(socket, direction, |f| marker_of(f).is_some()).await;
        times.push(at);
        if marker_of(&frame) == Some(89) {
            break;
        }
    }
    let count = times.len();
    let took = times[count - 1].since(times[0]);
    assert!(count >= 85, "{direction}: {count} of 90 packets arrived");
    assert!(took.as_millis() >= 60, "{direction}: {took:?} for {count} packets of 1 ms");
    Volume { packets: count as u64, bytes: (count * PACKET_BYTES) as u64 }
}

#[test]
fn an_htb_class_spreads_a_burst_over_time() {
    let setup = Setup { shaper: Shaper::Htb, ..Setup::default() };
    run_nft_optional("htb", setup, async |lab: &mut Lab| {
        lab.open_fence();
        lab.client.stamp().unwrap();
        lab.core.stamp().unwrap();
        let entry = limited(Encap::pppoe(7));
        lab.put(entry).await;
        if can_trace() {
            check_bill(lab, entry.id, async || send_burst(lab).await).await;
        } else {
            // Without tracepoints, a packet is billed before its queue, which may yet drop it.
            send_burst(lab).await;
            let counters = lab.dp().counters(entry.id).unwrap();
            assert_eq!([counters.packets_up, counters.packets_down], [90, 90]);
        }
    });
}

#[test]
fn a_changed_rate_changes_the_classes_and_a_removed_session_takes_them_away() {
    run_nft_optional(
        "class",
        Setup { shaper: Shaper::Htb, ..Setup::default() },
        async |lab: &mut Lab| {
            let mut entry = limited(Encap::pppoe(7));
            lab.put(entry).await;
            let show = |dev| lab.node_command("tc", &format!("class show dev {dev}"));
            assert!(show("acc0").contains("rate 8Mbit"), "{}", show("acc0"));
            assert!(show("core0").contains("rate 8Mbit"), "{}", show("core0"));
            entry.rate = Rate { down_bps: 20_000_000, up_bps: 0 };
            lab.put(entry).await;
            assert!(show("acc0").contains("rate 20Mbit"), "{}", show("acc0"));
            assert_eq!(show("core0"), "");
            lab.dp().apply(&[dataplane::SessionChange::Remove(entry)]).await.unwrap();
            assert_eq!(show("acc0"), "");
        },
    );
}

#[test]
fn a_class_is_repaired_when_its_rate_differs_and_only_then() {
    run_nft_optional(
        "rates",
        Setup { shaper: Shaper::Htb, ..Setup::default() },
        async |lab: &mut Lab| {
            // `tc` prints the first as 10485Kbit and the last as 40Gbit.
            for down_bps in [10_485_760, 1, 8_000_001, 999_999_999, 40_000_000_008] {
                let entry =
                    SessionEntry { rate: Rate { down_bps, up_bps: 0 }, ..limited(Encap::pppoe(7)) };
                lab.put(entry).await;
                assert_eq!(changed(lab, entry).await, 0, "{down_bps} bit/s");
            }
            let entry = SessionEntry {
                rate: Rate { down_bps: 8_000_000, up_bps: 0 },
                ..limited(Encap::pppoe(7))
            };
            lab.put(entry).await;
            for change in [
                "rate 9mbit",
                "rate 8mbit ceil 9mbit",
                "rate 8mbit overhead 9",
                "rate 8mbit mpu 99",
            ] {
                lab.node_command(
                    "tc",
                    &format!("class change dev acc0 parent 1: classid 1:1 htb {change}"),
                );
                assert_eq!(changed(lab, entry).await, 1, "{change}");
                assert_eq!(changed(lab, entry).await, 0, "{change}");
            }
        },
    );
}

/// Returns the packets that each HTB class of a device has sent.
fn sent_by_class(lab: &Lab, device: &str) -> Vec<(String, u32)> {
    let shown = lab.node_command("tc", &format!("-s class show dev {device}"));
    let packets = |class: &str| class.split(" bytes ").nth(1)?.split(' ').next()?.parse().ok();
    let classes = shown.split("class htb ").skip(1);
    let mut all: Vec<_> = classes
        .map(|class| (class.split(' ').next().unwrap().to_owned(), packets(class).unwrap()))
        .collect();
    all.sort();
    all
}

#[test]
fn each_transmit_queue_has_its_own_tree() {
    let setup = Setup { shaper: Shaper::Htb, tx_queues: 5, ..Setup::default() };
    run_nft_optional_both_paths("trees", setup, async |lab: &mut Lab| {
        let probe = "qdisc replace dev lo root mqprio".split(' ');
        let probe = std::process::Command::new("tc").args(probe).output().unwrap();
        if String::from_utf8_lossy(&probe.stderr).contains("kind is unknown") {
            assert!(
                lab.node_command("tc", "qdisc show dev acc0 root").starts_with("qdisc htb 1: ")
            );
            return println!("SKIPPED: this kernel has no mqprio");
        }
        put_limited_sessions(lab).await;
        for damage in ["qdisc show", "qdisc del dev acc0 parent fff0:2", "qdisc del dev core0 root"]
        {
            lab.node_command("tc", damage);
            lab.dp().repair(&dataplane::ExternalChanges::all()).await.unwrap();
            for device in ["acc0", "core0"] {
                let names: Vec<_> =
                    sent_by_class(lab, device).into_iter().map(|(name, _)| name).collect();
                assert_eq!(names, ["ffe0:4", "ffe1:1", "ffe1:5", "ffe2:2", "ffe3:3"], "{damage}");
            }
            check_each_class_counts(lab, ["acc0", "core0"]).await;
        }
    });
}

fn address_of(sid: u16) -> std::net::Ipv4Addr {
    (ADDRESS.to_bits() + u32::from(sid)).into()
}

pub(crate) async fn put_limited_sessions(lab: &Lab) {
    lab.open_fence();
    for sid in 1..=5 {
        let id = model::SessionId(sid.into());
        lab.put(SessionEntry { id, address: address_of(sid), ..limited(Encap::pppoe(sid)) }).await;
    }
}

/// Sends a packet of each of those sessions in each direction, and waits until each class has sent one more.
pub(crate) async fn check_each_class_counts(lab: &Lab, devices: [&str; 2]) {
    let sent = || devices.map(|device| sent_by_class(lab, device)).concat();
    let wanted: Vec<_> = sent().into_iter().map(|(class, packets)| (class, packets + 1)).collect();
    assert_eq!(wanted.len(), 10);
    for sid in 1..=5 {
        let (host, server) = ((address_of(sid), 4000), (SERVER, 443));
        lab.client
            .send(&Encap::pppoe(sid).data(VMAC, CLIENT_MAC, &udp(host, server, 0, 100)))
            .unwrap();
        lab.core.send(&Encap::PLAIN.data(VMAC, ROUTER_MAC, &udp(server, host, 0, 100))).unwrap();
    }
    lab.wait("a packet in each class", || sent() == wanted).await;
}
