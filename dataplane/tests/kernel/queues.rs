//! Leaf qdiscs: flow isolation and ECN marking with every encapsulation.

use crate::frame::{Encap, checksum, read_udp, udp, update_checksum};
use crate::lab::{
    ADDRESS, CLIENT_MAC, GROUP, Lab, ROUTER_MAC, SERVER, Setup, VMAC, changed, drain, receive,
    run_nft_optional, session, vlans,
};
use dataplane::{Overhead, SessionChange, SessionEntry, Shaped, Shaper};
use model::{MacAddr, Rate};

/// At this rate a 1000-byte packet takes 40 ms.
const SLOW_BPS: u64 = 200_000;
const PACKET_BYTES: usize = 1000;
const CAKE: Shaper = Shaper::Cake(Overhead::RAW);
/// Encapsulations that are added before the qdisc sees a packet. If the tag of VLAN 101 were mistaken for an IP header,
/// an ECN mark would change it to another subscriber's VLAN.
const ENCAPS: [(&str, Encap); 4] = [
    ("PPPoE", Encap { pppoe_sid: Some(7), ..Encap::PLAIN }),
    ("IPoE, one tag", Encap { vlans: vlans(101, 0), ..Encap::PLAIN }),
    ("PPPoE, one tag", Encap { vlans: vlans(1301, 0), pppoe_sid: Some(8), ..Encap::PLAIN }),
    ("PPPoE, QinQ", Encap { vlans: vlans(101, 20), pppoe_sid: Some(9), ..Encap::PLAIN }),
];

fn shaped(encap: Encap, bps: u64) -> SessionEntry {
    SessionEntry { rate: Rate { down_bps: bps, up_bps: bps }, ..session(encap) }
}

/// An ECN-capable packet to the subscriber's `port`.
fn down(port: u16, marker: u32) -> Vec<u8> {
    let mut ip = udp((SERVER, 53), (ADDRESS, port), marker, PACKET_BYTES - 28);
    ip[1] = 0x02;
    update_checksum(&mut ip);
    Encap::PLAIN.data(VMAC, ROUTER_MAC, &ip)
}

/// The IP packet in a frame to the subscriber, if it is wrapped like this.
fn unwrap(encap: Encap, frame: &[u8]) -> Option<&[u8]> {
    let plain = encap.data(MacAddr::default(), MacAddr::default(), &[0x45]);
    let (header, ip) = frame.split_at_checked(plain.len() - 1)?;
    // Ignore the MAC addresses and the PPPoE length and protocol.
    let fixed = 12..header.len() - encap.pppoe_sid.map_or(0, |_| 4);
    (header[fixed.clone()] == plain[fixed]).then_some(ip)
}

/// The marker of a frame to the subscriber.
fn marker(encap: Encap, frame: &[u8]) -> Option<u32> {
    read_udp(&[&frame[..12], &[8, 0], unwrap(encap, frame)?].concat()).map(|found| found.2)
}

/// Whether the session has this qdisc. Prints `SKIPPED:` if not.
fn has_queue(lab: &Lab, kind: &str) -> bool {
    let has = lab.node_command("tc", "qdisc show dev acc0").contains(&format!("qdisc {kind} "));
    if !has {
        println!("SKIPPED: this kernel has no {kind}");
    }
    has
}

/// One packet of another flow does not wait for those of a download.
async fn flows_do_not_wait_for_each_other(lab: &Lab, what: &str, encap: Encap) {
    const BULK: u32 = 15;
    lab.put(shaped(encap, SLOW_BPS)).await;
    for n in 0..BULK {
        lab.core.send(&down(4000, n)).unwrap();
    }
    lab.core.send(&down(4001, BULK)).unwrap();
    let (mut seen, mut last) = (0, None);
    while last != Some(BULK) {
        let is_packet = |f: &[u8]| marker(encap, f).is_some();
        let (frame, _) = receive(&lab.client, "the other flow", is_packet).await;
        let next = marker(encap, &frame);
        assert!(next > last, "{what}: {next:?} after {last:?}");
        (last, seen) = (next, seen + 1);
    }
    assert!(seen < BULK / 2, "{what}: behind {} packets of {BULK}", seen - 1);
    lab.apply(&[SessionChange::Remove(shaped(encap, SLOW_BPS))]).await;
    drain(&lab.client);
}

/// ECN marks change the IP header and nothing else.
async fn ecn_marks_only_the_ip_header(lab: &Lab, what: &str, encap: Encap) {
    const PACKETS: u32 = 200;
    // Fewer than the queue holds.
    const WAITING: u32 = 60;
    lab.put(shaped(encap, 20 * SLOW_BPS)).await;
    for n in 0..WAITING {
        lab.core.send(&down(4000, n)).unwrap();
    }
    let mut marked = 0;
    for n in 0..PACKETS {
        if n + WAITING < PACKETS {
            lab.core.send(&down(4000, n + WAITING)).unwrap();
        }
        let is_ours = |f: &[u8]| f[6..12] == VMAC.0;
        let (frame, _) = receive(&lab.client, &format!("{what}: packet {n}"), is_ours).await;
        let ip = unwrap(encap, &frame);
        let ip = ip.unwrap_or_else(|| panic!("{what}: another header, {:02x?}", &frame[..34]));
        assert_eq!(checksum(&ip[..20]), 0, "{what}: packet {n}");
        marked += u32::from(ip[1] == 0x03);
    }
    assert!(marked > 0, "{what}: nothing is marked");
}

/// Checks that a qdisc finds the IP header behind every encapsulation.
fn reads_packets(shaper: Shaper, kind: &'static str) {
    run_nft_optional(kind, Setup { shaper, ..Setup::default() }, async move |lab: &mut Lab| {
        lab.open_fence();
        lab.put(shaped(Encap::PLAIN, SLOW_BPS)).await;
        if !has_queue(lab, kind) {
            return;
        }
        for (name, encap) in ENCAPS {
            let what = format!("{kind}, {name}");
            ecn_marks_only_the_ip_header(lab, &what, encap).await;
            flows_do_not_wait_for_each_other(lab, &what, encap).await;
        }
    });
}

#[test]
fn cake_reads_packets_behind_tags_and_pppoe() {
    reads_packets(CAKE, "cake");
}

#[test]
fn fq_codel_reads_packets_behind_tags_and_pppoe() {
    reads_packets(Shaper::Htb, "fq_codel");
}

#[test]
fn a_rate_change_keeps_queued_packets() {
    const PACKETS: u32 = 12;
    let setup = Setup { shaper: CAKE, ..Setup::default() };
    run_nft_optional("coa", setup, async |lab: &mut Lab| {
        lab.open_fence();
        let encap = Encap::pppoe(7);
        lab.put(shaped(encap, SLOW_BPS)).await;
        if !has_queue(lab, "cake") {
            return;
        }
        let rtt = |lab: &Lab| {
            let shown = lab.node_command("tc", "qdisc show dev acc0");
            shown.split(" rtt ").nth(1).unwrap().split(' ').next().unwrap().to_owned()
        };
        let slow = rtt(lab);
        for n in 0..PACKETS {
            lab.core.send(&down(4000, n)).unwrap();
        }
        lab.put(shaped(encap, 100 * SLOW_BPS)).await;
        for n in 0..PACKETS {
            let is_next = |f: &[u8]| marker(encap, f) == Some(n);
            receive(&lab.client, &format!("packet {n}"), is_next).await;
        }
        assert_ne!(rtt(lab), slow);
        assert_eq!(changed(lab, shaped(encap, 100 * SLOW_BPS)).await, 0);
    });
}

#[test]
fn a_queue_of_another_kind_is_replaced() {
    let setup = Setup { shaper: CAKE, ..Setup::default() };
    run_nft_optional("kinds", setup, async |lab: &mut Lab| {
        let docsis = "docsis".parse().unwrap();
        let entry = shaped(Encap::pppoe(7), 8_000_000);
        lab.put(entry).await;
        if !has_queue(lab, "cake") {
            let shaped = lab.dp().shaped(entry.id);
            assert_eq!(shaped, Some(Shaped { by: "htb", overhead: Overhead::RAW }));
            return;
        }
        // Simulate a configuration change.
        for (shaper, kind, by, overhead) in [
            (Shaper::Htb, "fq_codel", "htb", Overhead::RAW),
            (Shaper::Cake(docsis), "cake", "cake", docsis),
        ] {
            lab.cfg.shaper = shaper;
            lab.reopen().await;
            assert_eq!(changed(lab, entry).await, 2, "{kind}");
            assert!(has_queue(lab, kind));
            assert_eq!(changed(lab, entry).await, 0, "{kind}");
            assert_eq!(lab.dp().shaped(entry.id), Some(Shaped { by, overhead }));
        }
        // Simulate a change by another program.
        lab.node_command("tc", "qdisc replace dev acc0 parent 1:1 pfifo");
        assert_eq!(changed(lab, entry).await, 1);
        assert_eq!(changed(lab, entry).await, 0);
    });
}

#[test]
fn the_queues_of_a_group_are_emptied_only_when_its_fence_is_shut() {
    const OFFERED: u32 = 50;
    run_nft_optional("fenced-queues", Setup { shaper: CAKE, ..Setup::default() }, async |lab| {
        lab.open_fence();
        // One packet takes a second.
        lab.put(shaped(Encap::PLAIN, 8000)).await;
        let upload = udp((ADDRESS, 4000), (SERVER, 53), 0, PACKET_BYTES);
        for marker in 0..OFFERED {
            lab.core.send(&down(4000, marker)).unwrap();
            lab.client.send(&Encap::PLAIN.data(VMAC, CLIENT_MAC, &upload)).unwrap();
        }
        let has_backlog = || {
            ["acc0", "core0"].map(|port| {
                let shown = lab.node_command("tc", &format!("-s qdisc show dev {port}"));
                let mut leaves = shown.split("qdisc ").filter(|qdisc| !qdisc.starts_with("htb "));
                leaves.any(|leaf| leaf.contains("backlog ") && !leaf.contains("backlog 0b 0p"))
            })
        };
        lab.wait("both backlogs", || has_backlog() == [true; 2]).await;
        lab.dp().empty_fenced_queues().await.unwrap();
        assert_eq!(has_backlog(), [true; 2]);
        lab.dp().shut_fence(GROUP).unwrap();
        lab.dp().empty_fenced_queues().await.unwrap();
        assert_eq!(has_backlog(), [false; 2]);
        for port in ["acc0", "core0"] {
            let classes = lab.node_command("tc", &format!("class show dev {port}"));
            assert!(classes.contains(" leaf 2: ") && classes.contains(" rate 8Kbit "), "{classes}");
        }
    });
}
