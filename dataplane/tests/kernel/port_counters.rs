//! The totals of the ports.

use crate::frame::ACK;
use crate::lab::{Lab, Setup, run, run_both_paths};
use crate::site::{self, Host, NEIGHBOUR, PRIVATE, Tuple, forward};
use dataplane::{SessionEntry, Shaper, XdpMode};
use model::Rate;

const PACKETS: u64 = 20;
/// Ethernet, and for the access port also PPPoE and PPP.
const HEADER_BYTES: [u64; 2] = [22, 14];

/// Returns the bytes and frames that each port has received and sent.
fn totals(lab: &Lab) -> Vec<[u64; 4]> {
    let ports = lab.dp().port_counters().into_iter();
    ports.map(|port| [port.bytes_in, port.packets_in, port.bytes_out, port.packets_out]).collect()
}

#[test]
fn each_forwarded_frame_counts_once_on_every_path_and_across_a_restart() {
    let setups = [
        Setup { xdp: XdpMode::Native, ..Setup::default() },
        Setup { fast: false, ..Setup::default() },
        Setup { shaper: Shaper::Htb, ..Setup::default() },
    ];
    for setup in setups {
        run("port-counters", setup, async move |lab: &mut Lab| {
            if setup.xdp == XdpMode::Native {
                lab.enable_xdp_redirect().await;
            }
            site::open(lab).await;
            let rate = Rate { down_bps: 100_000_000, up_bps: 100_000_000 };
            lab.put(SessionEntry { rate, ..PRIVATE.entry() }).await;
            let sent = Tuple::tcp(PRIVATE.at(4000), Host::Core.at(443));
            let reply = forward(lab, sent, ACK).await.reply();
            lab.dp().set_port_counting(true).unwrap();
            for tuple in (0..PACKETS).flat_map(|_| [sent, reply]) {
                forward(lab, tuple, ACK).await;
            }
            lab.reopen().await;
            let [access, core] =
                HEADER_BYTES.map(|header| (sent.packet(ACK).len() as u64 + header) * PACKETS);
            let [at_access, [bytes_in, packets_in, bytes_out, packets_out]] =
                totals(lab).try_into().unwrap();
            assert_eq!(at_access, [access, PACKETS, access, PACKETS], "{setup:?}");
            assert_eq!([bytes_in, packets_in], [core, PACKETS], "{setup:?}");
            // The node also sends multicast listener reports to the core.
            assert!(
                bytes_out >= core && (PACKETS..2 * PACKETS).contains(&packets_out),
                "{packets_out}, {setup:?}"
            );
            lab.dp().set_port_counting(false).unwrap();
            assert_eq!(totals(lab), [[0; 4]; 2]);
        });
    }
}

#[test]
fn packets_that_the_node_feeds_into_the_core_port_are_not_counted() {
    run_both_paths("reinjected", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let reply = forward(lab, Tuple::udp(PRIVATE.at(4000), Host::Core.at(53)), 0).await.reply();
        lab.dp().set_port_counting(true).unwrap();
        site::fragments(&reply.packet_of(0, 2000), 7)
            .iter()
            .for_each(|part| Host::Core.send(lab, part));
        lab.wait("the fragments arrive", || !site::arrived(lab).is_empty()).await;
        forward(lab, Tuple::udp(NEIGHBOUR.at(4000), reply.to), 0).await;
        assert_eq!(lab.dp().port_counters()[1].packets_in, 2);
    });
}
