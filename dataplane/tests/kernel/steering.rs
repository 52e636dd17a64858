//! Sessions whose frames arrive in one receive queue are spread across CPUs.

use crate::frame::{Encap, read_udp, udp};
use crate::lab::{
    CLIENT_MAC, Lab, SERVER, Setup, VMAC, drain, drain_udp, pin_to, receive, run_nft_optional,
    session,
};
use dataplane::{SessionChange, SessionEntry, XdpMode};
use model::SessionId;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

const SESSIONS: u8 = 64;
const FRAMES_EACH: u32 = 8;

/// Returns the upstream or downstream packets that each CPU has forwarded on the fast path.
pub(crate) fn packets_by_cpu(lab: &Lab, is_down: bool) -> Vec<u64> {
    let pin = lab.pin("fast_counts");
    let shown = lab.node_command(
        "bpftool",
        &format!("-j map lookup pinned {pin} key {} 0 0 0", u8::from(is_down)),
    );
    let shown: serde_json::Value = serde_json::from_str(&shown).unwrap();
    let byte =
        |text: &serde_json::Value| u64::from_str_radix(&text.as_str().unwrap()[2..], 16).unwrap();
    let count = |cpu: &serde_json::Value| {
        cpu["value"].as_array().unwrap().iter().rev().fold(0, |sum, text| sum << 8 | byte(text))
    };
    shown["values"].as_array().unwrap().iter().map(count).collect()
}

/// Whether a test that needs two CPUs must be skipped.
pub(crate) fn has_one_cpu() -> bool {
    let has_one = aya::util::online_cpus().unwrap().len() < 2;
    if has_one {
        println!("SKIPPED: only one CPU");
    }
    has_one
}

fn address(n: u8) -> Ipv4Addr {
    Ipv4Addr::new(100, 64, 1, n)
}

#[test]
fn sessions_of_one_queue_are_spread_across_cpus_and_stay_in_order() {
    if has_one_cpu() {
        return;
    }
    for xdp in [XdpMode::Generic, XdpMode::Native] {
        run_nft_optional("steer", Setup { xdp, ..Setup::default() }, async move |lab: &mut Lab| {
            // The frames of a NIC's queue arrive on one CPU.
            pin_to(0);
            lab.open_fence();
            let entry = |n: u8| SessionEntry {
                id: SessionId(n.into()),
                address: address(n),
                ..session(Encap::pppoe(n.into()))
            };
            lab.apply(&(1..=SESSIONS).map(entry).map(SessionChange::Put).collect::<Vec<_>>()).await;
            lab.dp().steer_if_needed();
            assert_eq!(lab.dp().steered_cpus(), None, "veth is no NIC");
            lab.dp().steer(&[0, 1]).unwrap();
            let mut seen: BTreeMap<Ipv4Addr, Vec<u32>> = BTreeMap::new();
            for n in 1..=SESSIONS {
                for marker in 0..FRAMES_EACH {
                    let packet = udp((address(n), 4000), (SERVER, 443), marker, 100);
                    lab.client
                        .send(&Encap::pppoe(n.into()).data(VMAC, CLIENT_MAC, &packet))
                        .unwrap();
                }
                lab.wait("the session's frames", || {
                    for (from, _, marker) in drain(&lab.core).iter().filter_map(|f| read_udp(f)) {
                        seen.entry(from.0).or_default().push(marker);
                    }
                    seen.get(&address(n)).is_some_and(|all| all.iter().copied().eq(0..FRAMES_EACH))
                })
                .await;
            }
            let half = u64::from(SESSIONS) * u64::from(FRAMES_EACH) / 2;
            assert_eq!(packets_by_cpu(lab, false)[..2], [half; 2], "{xdp:?}");
            // Packets for the stack arrive from both CPUs too.
            for n in [1, 2] {
                let ping = crate::frame::ping(address(n), SERVER);
                lab.client.send(&Encap::pppoe(n.into()).data(VMAC, CLIENT_MAC, &ping)).unwrap();
                receive(&lab.core, "the ping", |f| f[23] == 1 && f[26..30] == address(n).octets())
                    .await;
            }
        });
    }
}

#[test]
fn a_dropped_frame_does_not_take_the_rest_of_its_batch_along() {
    const PAIRS: u32 = 100;
    if has_one_cpu() {
        return;
    }
    for xdp in [XdpMode::Generic, XdpMode::Native] {
        run_nft_optional("batch", Setup { xdp, ..Setup::default() }, async move |lab: &mut Lab| {
            pin_to(0);
            lab.open_fence();
            // The kernel removes the outer tag of a steered frame on the second CPU.
            let encap = Encap { vlans: crate::lab::vlans(100, 200), ..Encap::pppoe(1) };
            lab.put(SessionEntry { address: address(1), ..session(encap) }).await;
            lab.dp().steer(&[1]).unwrap();
            for marker in 0..PAIRS {
                for source in [address(2), address(1)] {
                    let packet = udp((source, 4000), (SERVER, 443), marker, 100);
                    lab.client.send(&encap.data(VMAC, CLIENT_MAC, &packet)).unwrap();
                }
            }
            let mut markers = Vec::new();
            lab.wait("every valid frame, in order", || {
                markers.extend(drain_udp(&lab.core).iter().map(|(_, _, marker)| *marker));
                markers.iter().copied().eq(0..PAIRS)
            })
            .await;
            let drops = ["spoofed_source", "unprocessed"].map(|reason| lab.dropped(reason));
            assert_eq!(drops, [PAIRS.into(), 0], "{xdp:?}");
            let daemon = dataplane::PacketSocket::open_all("acc0").unwrap();
            let echo_request = [0x11, 0, 0, 1, 0, 6, 0xc0, 0x21, 9, 1, 0, 4];
            let frame = encap.frame(VMAC, CLIENT_MAC, 0x8864, &echo_request);
            lab.client.send(&frame).unwrap();
            receive(&daemon, "the control frame, unchanged", |received| received == frame).await;
        });
    }
}
