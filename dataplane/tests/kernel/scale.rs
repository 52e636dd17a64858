//! Scale test: many sessions with their NAT mappings.

use crate::frame::{read_udp, udp};
use crate::lab::{
    ADDRESS, CLIENT_MAC, GROUP, Lab, SERVER, Setup, VMAC, group, receive, run, session,
};
use crate::nat::ENCAP;
use dataplane::{Mapping, SessionEntry, SyncCursor, SyncEntry};
use model::{NatBlock, NatPool, SessionId};
use std::net::Ipv4Addr;

const MAPPINGS_EACH: u16 = 10;
const PORTS: u16 = 1024;
/// Port blocks per public address, above the well-known ports.
const BLOCKS: u32 = 63;
const FIRST_PUBLIC: Ipv4Addr = Ipv4Addr::new(203, 0, 100, 0);
const UDP: u8 = 17;

/// Returns subscriber `n`. Only the first one sends packets.
fn subscriber(n: u32) -> SessionEntry {
    let first_port = u16::try_from(1 + n % BLOCKS).unwrap() * PORTS;
    let public = Ipv4Addr::from(u32::from(FIRST_PUBLIC) + n / BLOCKS);
    let last_port = first_port + (PORTS - 1);
    SessionEntry {
        id: SessionId(u64::from(n) + 1),
        address: Ipv4Addr::from(u32::from(ADDRESS) + n),
        encapsulation: dataplane::Encapsulation::Pppoe { sid: u16::try_from(n + 1).unwrap() },
        nat: Some(NatBlock { public, first_port, last_port }),
        ..session(ENCAP)
    }
}

/// Returns a replicated mapping for port `at` of a block, with the same port inside and outside.
fn replicated(subscriber: &SessionEntry, at: u16) -> SyncEntry {
    let block = subscriber.nat.unwrap();
    let session = u32::try_from(subscriber.id.0).unwrap().to_be_bytes();
    let (open, flags) = (1, 0);
    let parts: [&[u8]; 10] = [
        &block.public.octets(),
        &(block.first_port + at).to_be_bytes(),
        &[UDP],
        &subscriber.address.octets(),
        &(block.first_port + at).to_be_bytes(),
        &[open, flags],
        &session,
        &SERVER.octets(),
        &9u16.to_be_bytes(),
        &[0; 3],
    ];
    SyncEntry::Mapping(Mapping::from_octets(parts.concat().as_slice().try_into().unwrap()))
}

fn count(lab: &Lab) -> usize {
    let (mut count, mut at) = (0, Some(SyncCursor::default()));
    while let Some(from) = at {
        let (page, next) = lab.dp().sync_entries(GROUP, from).unwrap();
        let mappings = page.iter().filter(|entry| matches!(entry, SyncEntry::Mapping(_)));
        (count, at) = (count + mappings.count(), next);
    }
    count
}

async fn source_outside(lab: &Lab, port: u16, marker: u32) -> u16 {
    let encap = crate::frame::Encap { pppoe_sid: Some(1), ..ENCAP };
    let packet = udp((ADDRESS, port), (SERVER, 9), marker, 20);
    lab.client.send(&encap.data(VMAC, CLIENT_MAC, &packet)).unwrap();
    let is_it = |f: &[u8]| read_udp(f).is_some_and(|u| u.2 == marker);
    let (got, _) = receive(&lab.core, "packet", is_it).await;
    read_udp(&got).unwrap().0.1
}

#[test]
fn mappings_of_three_thousand_sessions_are_installed_and_released() {
    install_and_release(3000);
}

#[test]
fn long_run_mappings_of_sixty_thousand_sessions_are_installed_and_released() {
    install_and_release(60_000);
}

fn install_and_release(sessions: u32) {
    run("size", Setup::default(), async move |lab: &mut Lab| {
        let last = Ipv4Addr::from(u32::from(FIRST_PUBLIC) + sessions / BLOCKS);
        let public = format!("{FIRST_PUBLIC}-{last}").parse().unwrap();
        let nat = NatPool { public, ports_per_block: PORTS, extra_blocks: 0, last_port: None };
        lab.dp().put_group(&group(Some(nat))).await.unwrap();
        lab.open_fence();
        let subscribers: Vec<_> = (0..sessions).map(subscriber).collect();
        lab.dp().reconcile(&subscribers).await.unwrap();
        for some in subscribers.chunks(1000) {
            let all = some.iter().flat_map(|s| (0..MAPPINGS_EACH).map(|at| replicated(s, at)));
            lab.dp().learn(&all.collect::<Vec<_>>()).unwrap();
        }
        assert_eq!(count(lab), subscribers.len() * usize::from(MAPPINGS_EACH));

        // Replicated mappings work, and there is room for more.
        let first_port = subscribers[0].nat.unwrap().first_port;
        assert_eq!(source_outside(lab, first_port + 3, 1).await, first_port + 3);
        assert!(source_outside(lab, 6000, 2).await >= first_port);

        // All disconnect but one.
        lab.dp().reconcile(&subscribers[..1]).await.unwrap();
        assert_eq!(count(lab), usize::from(MAPPINGS_EACH) + 1);
        assert_eq!(source_outside(lab, first_port + 3, 3).await, first_port + 3);
    });
}
