//! Subscribers behind a router: they share its MAC address and differ only by IP address.

use crate::frame::{Encap, read_udp, udp};
use crate::lab::{ROUTER_MAC, SERVER, Setup, VMAC, drain_udp, receive, run, session};
use dataplane::SessionEntry;
use model::{Attachment, MacAddr, Rate, SessionId};
use std::net::Ipv4Addr;

const NEAR: MacAddr = MacAddr([2, 0, 0, 0, 9, 1]);
const FAR: MacAddr = MacAddr([2, 0, 0, 0, 9, 2]);
const ENCAP: Encap = Encap::PLAIN;

fn behind(router: MacAddr, n: u8) -> SessionEntry {
    let entry = session(ENCAP);
    let attachment = Attachment { mac: router, ..entry.attachment };
    let address = Ipv4Addr::new(100, 64, 8, n);
    SessionEntry { id: SessionId(n.into()), address, attachment, ..entry }
}

fn up(router: MacAddr, from: Ipv4Addr, marker: u32) -> Vec<u8> {
    ENCAP.data(VMAC, router, &udp((from, 4000), (SERVER, 53), marker, 100))
}

#[test]
fn subscribers_behind_a_router_are_forwarded_and_counted_by_address() {
    run("routed", Setup::default(), async |lab| {
        lab.open_fence();
        let all = [behind(NEAR, 11), behind(NEAR, 12), behind(FAR, 13)];
        for entry in all {
            lab.put(entry).await;
        }
        for (marker, entry) in (1..).zip(all) {
            let router = entry.attachment.mac;
            lab.client.send(&up(router, entry.address, marker)).unwrap();
            let is_it = |f: &[u8]| read_udp(f).is_some_and(|udp| udp.2 == marker);
            receive(&lab.core, "packet at the core", is_it).await;
            let down = udp((SERVER, 53), (entry.address, 4000), marker, 100);
            lab.core.send(&ENCAP.data(VMAC, ROUTER_MAC, &down)).unwrap();
            let (got, _) = receive(&lab.client, "packet at the router", is_it).await;
            assert_eq!(got[..6], router.0, "by its own router");
        }
        for entry in all {
            let counters = lab.dp().counters(entry.id).unwrap();
            assert_eq!((counters.packets_up, counters.packets_down), (1, 1), "{entry:?}");
        }

        // A router may send only for the subscribers behind it.
        let before = lab.dropped("spoofed_source");
        lab.client.send(&up(FAR, all[0].address, 9)).unwrap();
        lab.client.send(&up(NEAR, all[2].address, 9)).unwrap();
        lab.wait_dropped("spoofed_source", before, 2).await;
        let unknown = lab.dropped("no_session");
        lab.client.send(&up(NEAR, Ipv4Addr::new(100, 64, 8, 99), 9)).unwrap();
        lab.wait_dropped("no_session", unknown, 1).await;
        assert_eq!(drain_udp(&lab.core), []);

        // Each subscriber has its own rate limit.
        let slow = SessionEntry { rate: Rate { down_bps: 8, up_bps: 8 }, ..all[0] };
        lab.put(slow).await;
        for marker in 0..200 {
            lab.client.send(&up(NEAR, slow.address, marker)).unwrap();
        }
        lab.wait("the slow host is limited", || {
            lab.dp().counters(slow.id).is_some_and(|c| c.dropped_up > 0)
        })
        .await;
        lab.client.send(&up(NEAR, all[1].address, 1000)).unwrap();
        receive(&lab.core, "packet of its neighbour", |f| {
            read_udp(f).is_some_and(|udp| udp.2 == 1000)
        })
        .await;
        assert_eq!(lab.dp().counters(all[1].id).unwrap().dropped_up, 0);
    });
}
