//! IPv4 forwarding: encapsulations, anti-spoofing and MTU.

use crate::frame::{self, Encap, read_udp, source_mac, udp};
use crate::lab::{
    ADDRESS, CLIENT_MAC, GATEWAY, Lab, ROUTER_MAC, SERVER, Setup, VMAC, drain_udp, receive,
    run_both_paths, run_nft_optional, run_nft_optional_both_paths, session, vlans,
};
use dataplane::{Drift, Networks6, SessionChange, SessionEntry, XdpMode};
use model::{Attachment, Ipv6Net, MacAddr, PortId};
use std::net::Ipv4Addr;

fn up(marker: u32) -> Vec<u8> {
    udp((ADDRESS, 4000), (SERVER, 53), marker, 100)
}

fn down(marker: u32) -> Vec<u8> {
    udp((SERVER, 53), (ADDRESS, 4000), marker, 100)
}

pub(crate) fn from_router(ip: &[u8]) -> Vec<u8> {
    Encap::PLAIN.data(VMAC, ROUTER_MAC, ip)
}

pub(crate) async fn both_ways(lab: &Lab, encap: Encap) {
    both_ways_as(lab, encap, session(encap)).await;
}

/// Returns an IPv4 packet after one hop: TTL decremented and checksum updated.
fn routed(mut packet: Vec<u8>) -> Vec<u8> {
    packet[8] -= 1;
    packet[10..12].copy_from_slice(&[0, 0]);
    let sum = frame::checksum(&packet[..20]);
    packet[10..12].copy_from_slice(&sum.to_be_bytes());
    packet
}

async fn both_ways_as(lab: &Lab, encap: Encap, entry: SessionEntry) {
    lab.put(entry).await;
    let before = lab.dp().counters(entry.id).unwrap();
    let fast = lab.fast();

    lab.client.send(&encap.data(VMAC, CLIENT_MAC, &up(7))).unwrap();
    let (got, _) = receive(&lab.core, "packet at the core", |f| read_udp(f).is_some()).await;
    assert_eq!(source_mac(&got), VMAC, "{encap:?}");
    assert_eq!(got[..6], ROUTER_MAC.0, "{encap:?}");
    let want = routed(up(7));
    assert_eq!(got[14..14 + want.len()], want, "{encap:?}: only the TTL changes");

    lab.core.send(&from_router(&down(8))).unwrap();
    let (got, _) = receive(&lab.client, "frame at the subscriber", |f| {
        f.ends_with(&down(8)[20..]) && f[..6] == CLIENT_MAC.0
    })
    .await;
    let want = routed(down(8));
    assert_eq!(got, encap.data(CLIENT_MAC, VMAC, &want), "{encap:?}");

    let after = lab.dp().counters(entry.id).unwrap();
    assert_eq!(after.packets_up - before.packets_up, 1, "{encap:?}");
    assert_eq!(after.packets_down - before.packets_down, 1, "{encap:?}");
    assert_eq!(after.bytes_up - before.bytes_up, 128, "{encap:?}");
    assert_eq!(after.bytes_down - before.bytes_down, 128, "{encap:?}");
    let is_fast = lab.dp().forwarding(entry.id).unwrap().path == "fast";
    assert_eq!(is_fast, lab.cfg.fast, "{encap:?}");
    assert_eq!(lab.fast(), fast.map(|packets| packets + u64::from(is_fast)), "{encap:?}");
}

pub(crate) const ENCAPS: [Encap; 7] = [
    Encap::PLAIN,
    Encap { vlans: vlans_of(100, 0), outer_tpid: 0x8100, pppoe_sid: None },
    Encap { vlans: vlans_of(100, 200), outer_tpid: 0x88a8, pppoe_sid: None },
    Encap { vlans: vlans_of(0, 0), outer_tpid: 0x8100, pppoe_sid: Some(0x1234) },
    Encap { vlans: vlans_of(100, 0), outer_tpid: 0x8100, pppoe_sid: Some(1) },
    Encap { vlans: vlans_of(100, 200), outer_tpid: 0x88a8, pppoe_sid: Some(2) },
    Encap { vlans: vlans_of(100, 200), outer_tpid: 0x8100, pppoe_sid: Some(3) },
];

const fn vlans_of(outer: u16, inner: u16) -> model::Vlans {
    model::Vlans { outer, inner }
}

#[test]
fn packets_flow_both_ways_in_every_encapsulation() {
    run_nft_optional_both_paths("wrap", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        for encap in ENCAPS {
            both_ways(lab, encap).await;
        }
    });
}

#[test]
fn the_outer_tpid_follows_the_port_setting() {
    let setup = Setup { service_tag: Some(false), ..Setup::default() };
    run_both_paths("outer", setup, async |lab: &mut Lab| {
        lab.open_fence();
        let encap = Encap { vlans: vlans_of(100, 200), outer_tpid: 0x8100, pppoe_sid: Some(3) };
        // A replicated QinQ session defaults to an S-tag.
        both_ways_as(lab, encap, SessionEntry { s_tag: true, ..session(encap) }).await;
        assert!(lab.dp().reconcile(&[session(encap)]).await.unwrap().is_none());
    });
}

#[test]
fn the_outer_tpid_is_learned_if_the_port_does_not_set_it() {
    run_nft_optional_both_paths("heard", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        let encap = Encap { vlans: vlans_of(100, 200), outer_tpid: 0x8100, pppoe_sid: Some(3) };
        let replicated = SessionEntry { s_tag: true, ..session(encap) };
        lab.put(replicated).await;
        assert!(lab.dp().set_service_tag(replicated.attachment.port, false));
        let repaired = lab.dp().reconcile(&[replicated]).await.unwrap();
        assert!(!repaired.is_none(), "it had an S-tag");
        both_ways_as(lab, encap, replicated).await;
    });
}

#[test]
fn a_subscriber_at_the_second_port_of_a_group_is_reached_there() {
    run_nft_optional_both_paths("port", Setup::default(), async |lab: &mut Lab| {
        let there = lab.add_port(PortId(2)).await;
        lab.open_fence();
        for encap in ENCAPS {
            let at = session(encap).attachment;
            let attachment = Attachment { port: PortId(2), ..at };
            lab.put(SessionEntry { attachment, ..session(encap) }).await;
            lab.core.send(&from_router(&down(8))).unwrap();
            let is_it = |f: &[u8]| f.ends_with(&down(8)[20..]) && f[..6] == CLIENT_MAC.0;
            let (got, _) = receive(&there, "frame at the subscriber", is_it).await;
            let want = routed(down(8));
            assert_eq!(got, encap.data(CLIENT_MAC, VMAC, &want), "{encap:?}");
        }
        assert_eq!(drain_udp(&lab.client), [], "nothing at the first port");
    });
}

#[test]
fn gro_is_disabled_on_nics_below_a_bridge() {
    run_nft_optional("below", Setup::default(), async |lab: &mut Lab| {
        lab.node_command("ip", "link add corebr type bridge");
        lab.node_command("ip", "link set core0 master corebr");
        lab.node_command("ethtool", "-K core0 gro on");
        lab.cfg.core = dataplane::Core::Shared("corebr".into());
        lab.reopen().await;
        let features = lab.node_command("ethtool", "-k core0");
        assert!(features.contains("generic-receive-offload: off"), "{features}");
    });
}

#[test]
fn auto_falls_back_to_generic_xdp_if_the_other_port_takes_no_redirects() {
    let setup = Setup { xdp: XdpMode::Auto, ..Setup::default() };
    run_nft_optional("auto", setup, async |lab: &mut Lab| {
        let modes = ["acc0", "core0"].map(|port| lab.dp().xdp_attachment(port));
        assert_eq!(modes, [Some(dataplane::XdpAttachment::NoRedirect); 2]);
        lab.open_fence();
        both_ways(lab, Encap::pppoe(7)).await;
    });
}

#[test]
fn packets_flow_both_ways_with_native_xdp() {
    run_nft_optional(
        "native",
        Setup { xdp: XdpMode::Native, ..Setup::default() },
        async |lab: &mut Lab| {
            lab.enable_xdp_redirect().await;
            lab.open_fence();
            for encap in ENCAPS {
                both_ways(lab, encap).await;
            }
        },
    );
}

#[test]
fn a_moved_session_is_served_only_at_its_new_attachment() {
    run_nft_optional_both_paths("move", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        both_ways(lab, Encap::pppoe(5)).await;
        both_ways(lab, Encap::pppoe(6)).await;
        let before = lab.dropped("spoofed_source");
        lab.client.send(&Encap::pppoe(5).data(VMAC, CLIENT_MAC, &up(1))).unwrap();
        lab.wait_dropped("spoofed_source", before, 1).await;
        assert_eq!(drain_udp(&lab.core), []);
    });
}

#[test]
fn spoofed_and_malformed_frames_are_dropped() {
    run_nft_optional_both_paths("spoof", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        let encap = Encap { vlans: vlans(100, 0), ..Encap::pppoe(9) };
        lab.put(session(encap)).await;
        let other_mac = MacAddr([2, 0, 0, 0, 0, 0x66]);
        let foreign = udp((Ipv4Addr::new(100, 64, 0, 10), 1), (SERVER, 53), 1, 20);
        let mut bad_version = up(1);
        bad_version[0] = 0x75;
        // The signature that access_xdp writes for an accepted packet of slot 0. UDP port 67 bypasses the session
        // check.
        let accepted = MacAddr([0x55, 0x54, 0x00, 0x00, 0x00, 0x40]);
        let to_dhcp = udp((Ipv4Addr::new(100, 64, 0, 10), 68), (SERVER, 67), 1, 20);
        let mut long = encap.data(VMAC, CLIENT_MAC, &up(1));
        long.truncate(60);
        let rows: Vec<(&str, Vec<u8>, &str)> = vec![
            ("another's address", encap.data(VMAC, CLIENT_MAC, &foreign), "spoofed_source"),
            ("other MAC", encap.data(VMAC, other_mac, &up(1)), "spoofed_source"),
            (
                "other VLAN",
                Encap { vlans: vlans(101, 0), ..encap }.data(VMAC, CLIENT_MAC, &up(1)),
                "spoofed_source",
            ),
            ("no VLAN", Encap::pppoe(9).data(VMAC, CLIENT_MAC, &up(1)), "spoofed_source"),
            (
                "other session",
                Encap { pppoe_sid: Some(10), ..encap }.data(VMAC, CLIENT_MAC, &up(1)),
                "spoofed_source",
            ),
            (
                "without PPPoE",
                Encap { pppoe_sid: None, ..encap }.data(VMAC, CLIENT_MAC, &up(1)),
                "spoofed_source",
            ),
            ("unassigned address", Encap::PLAIN.data(VMAC, other_mac, &foreign), "no_session"),
            ("to another station", encap.data(ROUTER_MAC, CLIENT_MAC, &up(1)), "other_mac"),
            ("no IP", Encap::PLAIN.frame(VMAC, CLIENT_MAC, 0x88cc, &[0; 60]), "not_ipv4"),
            ("bad version", encap.data(VMAC, CLIENT_MAC, &bad_version), "malformed"),
            ("truncated", long, "malformed"),
            ("a forged acceptance", Encap::PLAIN.data(VMAC, accepted, &to_dhcp), "malformed"),
        ];
        for (name, frame, reason) in rows {
            let before = lab.dropped(reason);
            lab.client.send(&frame).unwrap();
            lab.wait(&format!("{name}: {reason}"), || lab.dropped(reason) == before + 1).await;
        }
        assert_eq!(drain_udp(&lab.core), []);
        assert_eq!(lab.dp().counters(session(encap).id).unwrap().packets_up, 0);
    });
}

#[test]
fn the_gateway_answers_pings_and_nothing_else() {
    run_both_paths("gateway", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        let encap = Encap::pppoe(77);
        lab.put(session(encap)).await;
        // To a closed port: the kernel would answer with an ICMP error.
        let closed = udp((ADDRESS, 1), (GATEWAY, 9), 1, 20);
        lab.client.send(&encap.data(VMAC, CLIENT_MAC, &closed)).unwrap();
        lab.client.send(&encap.data(VMAC, CLIENT_MAC, &frame::ping(ADDRESS, GATEWAY))).unwrap();
        let (got, _) = receive(&lab.client, "first reply", |f| f[12..14] == [0x88, 0x64]).await;
        assert_eq!(source_mac(&got), VMAC);
        assert_eq!(got[22 + 12..22 + 16], GATEWAY.octets());
        assert_eq!(got[22 + 20], 0, "an echo reply, not an error");
    });
}

/// Checks that packets of `mtu` bytes reach the subscriber, larger ones cause an ICMP error, and the TCP MSS is
/// clamped.
async fn assert_mtu(lab: &Lab, mtu: u16) {
    let is_pppoe = |f: &[u8]| f[12..14] == [0x88, 0x64];
    let packet = |bytes: u16| udp((SERVER, 53), (ADDRESS, 4000), 1, usize::from(bytes) - 28);
    lab.core.send(&from_router(&packet(mtu))).unwrap();
    let (got, _) = receive(&lab.client, &format!("{mtu} bytes"), is_pppoe).await;
    assert_eq!(got.len(), 14 + 8 + usize::from(mtu));

    lab.core.send(&from_router(&packet(mtu + 1))).unwrap();
    let (got, _) = receive(&lab.core, "ICMP error", |f| f.len() > 40 && f[23] == frame::ICMP).await;
    assert_eq!(got[34..36], [3, 4], "destination unreachable, fragmentation needed");
    assert_eq!(u16::from_be_bytes([got[40], got[41]]), mtu);

    // Ports, sequence numbers, data offset 6, SYN, window; then an MSS option of 1460.
    let mut syn =
        vec![0, 80, 15, 160, 0, 0, 0, 1, 0, 0, 0, 0, 0x60, frame::SYN, 255, 255, 0, 0, 0, 0];
    syn.extend([2, 4, 0x05, 0xb4]);
    let syn = frame::ipv4(frame::TCP, SERVER, ADDRESS, &syn);
    lab.core.send(&from_router(&syn)).unwrap();
    let (got, _) = receive(&lab.client, "SYN", is_pppoe).await;
    assert_eq!(u16::from_be_bytes([got[64], got[65]]), mtu - 40, "MSS");
}

#[test]
fn the_negotiated_mtu_is_enforced_and_reported_to_senders() {
    run_both_paths("mtu", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        let with = |mtu| SessionEntry { mtu, ..session(Encap::pppoe(78)) };
        for (agreed, mtu) in [(None, 1492), (Some(1400), 1400), (Some(1500), 1500)] {
            lab.put(with(agreed)).await;
            assert_mtu(lab, mtu).await;
        }

        let entry = with(Some(1400));
        lab.put(entry).await;
        assert!(lab.dp().reconcile(&[entry]).await.unwrap().is_none());
        lab.node_command("ip", "route del 100.64.0.9");
        let drift = lab.dp().reconcile(&[entry]).await.unwrap();
        assert_eq!(drift, Drift { missing: 1, ..Drift::default() });
        lab.reopen().await;
        assert!(lab.dp().reconcile(&[entry]).await.unwrap().is_none(), "survives a restart");
        assert_mtu(lab, 1400).await;
        lab.dp().apply(&[SessionChange::Remove(entry)]).await.unwrap();
        assert!(!lab.node_command("ip", "route").contains("100.64.0.9"));
    });
}

#[test]
fn a_routed_network_works_only_through_its_session() {
    run_nft_optional_both_paths("behind", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        // A network outside the pools. Any pool address works as a gateway to the access port.
        lab.node_command("ip", "route add 203.0.113.0/24 via 100.64.200.1 dev acc0");
        let behind = Ipv4Addr::new(203, 0, 113, 19);
        let mapped = "::ffff:203.0.113.16".parse().unwrap();
        let network = Ipv6Net::around(mapped, 96 + 28).unwrap();
        for encap in [Encap::PLAIN, Encap::pppoe(7)] {
            let networks6 = Networks6::from_iter([network]);
            lab.put(SessionEntry { networks6, ..session(encap) }).await;
            let up = udp((behind, 4000), (SERVER, 53), 7, 100);
            lab.client.send(&encap.data(VMAC, CLIENT_MAC, &up)).unwrap();
            let (got, _) =
                receive(&lab.core, "packet at the core", |f| read_udp(f).is_some()).await;
            assert_eq!(read_udp(&got).map(|(src, ..)| src.0), Some(behind), "{encap:?}");
            let down = udp((SERVER, 53), (behind, 4000), 8, 100);
            lab.core.send(&from_router(&down)).unwrap();
            let is_ours = |f: &[u8]| f.ends_with(&down[20..]) && f[..6] == CLIENT_MAC.0;
            receive(&lab.client, "frame at the subscriber", is_ours).await;

            let before = lab.dropped("spoofed_source");
            let other_mac = MacAddr([2, 0, 0, 0, 0, 0x66]);
            lab.client.send(&encap.data(VMAC, other_mac, &up)).unwrap();
            lab.wait_dropped("spoofed_source", before, 1).await;
            let before = lab.dropped("no_session");
            let unassigned = udp((SERVER, 53), (Ipv4Addr::new(203, 0, 113, 40), 1), 9, 100);
            lab.core.send(&from_router(&unassigned)).unwrap();
            lab.wait_dropped("no_session", before, 1).await;
        }
        let address = Ipv4Addr::new(203, 0, 113, 20);
        lab.put(SessionEntry { id: model::SessionId(2), address, ..session(Encap::pppoe(8)) })
            .await;
        let (before, up) =
            (lab.dropped("spoofed_source"), udp((address, 4000), (SERVER, 53), 7, 100));
        lab.client.send(&Encap::pppoe(7).data(VMAC, CLIENT_MAC, &up)).unwrap();
        lab.wait_dropped("spoofed_source", before, 1).await;
    });
}
