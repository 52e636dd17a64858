//! CGNAT: port blocks, leak protection and replication of mappings.

use crate::frame::{ACK, Encap, GRE, SYN, ipv4, ping, read_tcp, read_udp, tcp, udp};
use crate::lab::{
    ADDRESS, CLIENT_MAC, GROUP, Lab, ROUTER_MAC, SERVER, Setup, VMAC, drain, group, receive, run,
    run_both_paths, run_nft_optional_both_paths, session,
};
use dataplane::{Flow, FlowEntry, Mapping, SessionChange, SessionEntry, SyncCursor, SyncEntry};
use model::{NatBlock, NatPool, SessionId, Tick};
use std::net::Ipv4Addr;

pub(crate) const PUBLIC: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 5);
pub(crate) const ENCAP: Encap = Encap { pppoe_sid: Some(79), ..Encap::PLAIN };
const IPV6: u8 = 41;

pub(crate) fn block(first_port: u16) -> Option<NatBlock> {
    Some(NatBlock { public: PUBLIC, first_port, last_port: first_port + 63 })
}

pub(crate) fn private() -> NatPool {
    NatPool {
        public: "203.0.113.1-203.0.113.9".parse().unwrap(),
        ports_per_block: 64,
        extra_blocks: 0,
        last_port: None,
    }
}

pub(crate) fn from_router(ip: &[u8]) -> Vec<u8> {
    Encap::PLAIN.data(VMAC, ROUTER_MAC, ip)
}

pub(crate) fn from_client(ip: &[u8]) -> Vec<u8> {
    ENCAP.data(VMAC, CLIENT_MAC, ip)
}

pub(crate) fn is_data(frame: &[u8]) -> bool {
    frame[12..14] == [0x88, 0x64]
}

pub(crate) async fn open(lab: &Lab) {
    lab.dp().put_group(&group(Some(private()))).await.unwrap();
    lab.open_fence();
}

pub(crate) fn subscriber() -> SessionEntry {
    SessionEntry { nat: block(2048), ..session(ENCAP) }
}

/// Sends a datagram from inside and returns the public source that the core sees.
pub(crate) async fn public_source(lab: &Lab, source_port: u16, marker: u32) -> (Ipv4Addr, u16) {
    public_source_to(lab, (source_port, 53), marker).await
}

/// Like [`public_source`], with both ports given.
pub(crate) async fn public_source_to(
    lab: &Lab,
    (from, to): (u16, u16),
    marker: u32,
) -> (Ipv4Addr, u16) {
    let sent = udp((ADDRESS, from), (SERVER, to), marker, 40);
    lab.client.send(&from_client(&sent)).unwrap();
    let (got, _) = receive(&lab.core, &format!("datagram {marker}"), |f| {
        read_udp(f).is_some_and(|(_, _, m)| m == marker)
    })
    .await;
    read_udp(&got).unwrap().0
}

/// Waits for packets in flight, then returns the IPv4 frames that reached the core.
async fn from_subscribers(lab: &Lab) -> Vec<Vec<u8>> {
    // Frames are processed in order, so once this one is dropped all earlier ones are through.
    let before = lab.dropped("not_ipv4");
    lab.client.send(&Encap::PLAIN.frame(VMAC, CLIENT_MAC, 0x88cc, &[0; 60])).unwrap();
    lab.wait_dropped("not_ipv4", before, 1).await;
    drain(&lab.core).into_iter().filter(|f| f[12..14] == [8, 0]).collect()
}

#[test]
fn nat_uses_the_ports_of_the_block_and_translates_back() {
    run_nft_optional_both_paths("nat", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        lab.put(subscriber()).await;
        for source_port in [1, 2050, 40_000, 65_535] {
            let outside = public_source(lab, source_port, 5).await;
            assert_eq!(outside.0, PUBLIC);
            assert!((2048..=2111).contains(&outside.1), "port {}", outside.1);
            lab.core.send(&from_router(&udp((SERVER, 53), outside, 6, 40))).unwrap();
            let (got, _) = receive(&lab.client, "translated back", is_data).await;
            assert_eq!(got[22 + 16..22 + 20], ADDRESS.octets());
            assert_eq!(got[22 + 22..22 + 24], source_port.to_be_bytes());
        }
    });
}

#[test]
fn flows_are_listed_page_by_page_with_both_of_their_addresses() {
    run("flows", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        lab.put(subscriber()).await;
        let (inside, outside) = tcp_established(lab, 4000).await;
        public_source(lab, 4001, 1).await;
        let all = lab.dp().flows(0, 100).await.unwrap();
        let tcp = all.iter().find(|flow| flow.protocol == 6).unwrap();
        assert_eq!(tcp.source, (Some(inside.0), inside.1));
        assert_eq!(tcp.destination, (Some(SERVER), 80));
        assert_eq!(tcp.reply_to, (Some(outside.0), outside.1));
        assert_eq!((tcp.tcp, tcp.assured), (Some("established"), true));
        let mut pages = Vec::new();
        for offset in 0..all.len() {
            pages.extend(lab.dp().flows(offset, 1).await.unwrap());
        }
        let ids = |flows: &[Flow]| flows.iter().map(|flow| flow.id).collect::<Vec<_>>();
        assert_eq!(ids(&pages), ids(&all));
        assert_eq!(lab.dp().flows(all.len(), 10).await.unwrap(), []);
    });
}

#[test]
fn a_private_address_never_leaves_untranslated() {
    run_both_paths("untrans", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        let gre = ipv4(GRE, ADDRESS, SERVER, &[0; 24]);
        let datagram = udp((ADDRESS, 4000), (SERVER, 53), 1, 40);
        // A RST does not create a mapping.
        let reset = tcp((ADDRESS, 4000), (SERVER, 80), 0x04, (1, 0), 0);
        let without = SessionEntry { nat: None, ..subscriber() };
        let rows = [
            ("UDP without a block", without, datagram.clone()),
            ("TCP without a block", without, tcp((ADDRESS, 9), (SERVER, 80), SYN, (1, 0), 0)),
            ("ping without a block", without, ping(ADDRESS, SERVER)),
            ("GRE without a block", without, gre),
            ("6in4 with a block", subscriber(), ipv4(IPV6, ADDRESS, SERVER, &[0; 40])),
            ("TCP reset of no flow, with a block", subscriber(), reset),
        ];
        for (before, (what, entry, packet)) in (0..).zip(rows) {
            lab.put(entry).await;
            lab.client.send(&from_client(&packet)).unwrap();
            lab.wait(what, || lab.dropped("untranslated") == before + 1).await;
            assert_eq!(from_subscribers(lab).await, Vec::<Vec<u8>>::new(), "{what}");
        }
        assert!(lab.dp().reconcile(&[subscriber()]).await.unwrap().is_none());
        assert_eq!(public_source(lab, 4000, 2).await.0, PUBLIC);
    });
}

#[test]
fn nat_survives_an_nftables_flush() {
    run("flushed", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        lab.put(subscriber()).await;
        let outside = public_source(lab, 4000, 1).await;
        lab.node_command("nft", "flush ruleset");
        assert_eq!(public_source(lab, 4000, 2).await, outside);
        lab.core.send(&from_router(&udp((SERVER, 53), outside, 3, 40))).unwrap();
        receive(&lab.client, "answer", is_data).await;
        assert!(!lab.dp().reconcile(&[subscriber()]).await.unwrap().is_none());
        assert!(lab.dp().reconcile(&[subscriber()]).await.unwrap().is_none());
    });
}

#[test]
fn the_private_network_map_follows_the_pools_and_is_reconciled() {
    run_both_paths("guard", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        let without = SessionEntry { nat: None, ..subscriber() };
        lab.put(without).await;
        let map = lab.pin("nat_networks");
        let key = "10 00 00 00 64 40 00 00";
        lab.node_command("bpftool", &format!("map delete pinned {map} key hex {key}"));
        assert_eq!(lab.dp().reconcile(&[without]).await.unwrap().missing, 1);
        assert!(lab.dp().reconcile(&[without]).await.unwrap().is_none());
        let packet = from_client(&udp((ADDRESS, 4000), (SERVER, 53), 7, 40));
        lab.client.send(&packet).unwrap();
        lab.wait("the drop", || lab.dropped("untranslated") == 1).await;

        // The pool becomes public, so nothing is translated.
        lab.dp().put_group(&group(None)).await.unwrap();
        lab.client.send(&packet).unwrap();
        let (got, _) = receive(&lab.core, "as it is", |f| read_udp(f).is_some()).await;
        assert_eq!(read_udp(&got).unwrap().0, (ADDRESS, 4000));
        assert!(lab.dp().reconcile(&[without]).await.unwrap().is_none());
    });
}

#[test]
fn unsolicited_packets_neither_loop_nor_reach_a_private_address() {
    run_both_paths("unasked", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        lab.put(subscriber()).await;
        for target in [(PUBLIC, 2050), (Ipv4Addr::new(203, 0, 113, 9), 7), (ADDRESS, 4000)] {
            lab.core.send(&from_router(&udp((SERVER, 53), target, 1, 40))).unwrap();
        }
        // The next packet belongs to a flow, so the unsolicited ones have been handled when it arrives.
        let outside = public_source(lab, 4000, 2).await;
        lab.core.send(&from_router(&udp((SERVER, 53), outside, 3, 40))).unwrap();
        let (got, _) = receive(&lab.client, "first packet down", is_data).await;
        assert_eq!(got[22 + 28..22 + 32], 3u32.to_be_bytes(), "no stray reached the subscriber");
        let back = drain(&lab.core).into_iter().filter_map(|f| read_udp(&f));
        assert_eq!(back.filter(|(_, _, marker)| *marker == 1).count(), 0);
    });
}

#[test]
fn a_successor_on_an_address_inherits_no_flow() {
    run_both_paths("successor", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        let first = subscriber();
        let second = SessionEntry { id: SessionId(1002), ..first };
        lab.put(first).await;
        let outside = public_source(lab, 4000, 1).await;
        let answer = from_router(&udp((SERVER, 53), outside, 2, 40));
        lab.core.send(&answer).unwrap();
        receive(&lab.client, "answer", is_data).await;

        let changes = [SessionChange::Remove(first), SessionChange::Put(second)];
        lab.apply(&changes).await;
        let before = lab.dropped("no_mapping");
        lab.core.send(&answer).unwrap();
        lab.wait_dropped("no_mapping", before, 1).await;
        // The new session gets a mapping once it sends.
        let outside = public_source(lab, 4000, 3).await;
        lab.core.send(&from_router(&udp((SERVER, 53), outside, 4, 40))).unwrap();
        receive(&lab.client, "reply to the successor", is_data).await;
        assert!(!drain(&lab.client).iter().any(|f| is_data(f)), "exactly one reply");
        assert!(lab.dp().reconcile(&[second]).await.unwrap().is_none());
    });
}

#[test]
fn the_next_holder_of_a_block_inherits_no_flow() {
    run_both_paths("block", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        lab.put(subscriber()).await;
        let old = public_source(lab, 4000, 1).await;

        let moved = SessionEntry { nat: block(4096), ..subscriber() };
        let other = SessionEntry {
            id: SessionId(1002),
            address: Ipv4Addr::new(100, 64, 0, 10),
            nat: block(2048),
            encapsulation: dataplane::Encapsulation::Pppoe { sid: 80 },
            ..subscriber()
        };
        lab.apply(&[SessionChange::Put(moved), SessionChange::Put(other)]).await;
        lab.core.send(&from_router(&udp((SERVER, 53), old, 2, 40))).unwrap();
        let new = public_source(lab, 4000, 3).await;
        assert!(
            (4096..=4159).contains(&new.1),
            "the same flow on a port of the new block: {new:?}"
        );
        lab.core.send(&from_router(&udp((SERVER, 53), new, 4, 40))).unwrap();
        receive(&lab.client, "reply on the new port", is_data).await;
        assert!(!drain(&lab.client).iter().any(|f| is_data(f)), "none on the old port");
        assert!(lab.dp().reconcile(&[moved, other]).await.unwrap().is_none());
    });
}

/// Simulates a takeover: purges this node and starts one that has the session but no mappings.
async fn fail_over(lab: &mut Lab) {
    lab.dp.take().unwrap().purge().await.unwrap();
    lab.reopen().await;
    open(lab).await;
    lab.put(subscriber()).await;
}

/// Returns the pending entries as a standby receives them.
pub(crate) fn replicated(lab: &Lab) -> Vec<SyncEntry> {
    let received = |entry| match entry {
        SyncEntry::Mapping(mapping) => {
            SyncEntry::Mapping(Mapping::from_octets(&mapping.to_octets()))
        }
        SyncEntry::Flow(flow) => SyncEntry::Flow(FlowEntry::from_bytes(&flow.to_bytes())),
    };
    lab.dp().take_sync_entries().into_iter().map(received).collect()
}

fn replicated_mappings(lab: &Lab) -> Vec<SyncEntry> {
    replicated(lab).into_iter().filter(|entry| matches!(entry, SyncEntry::Mapping(_))).collect()
}

#[test]
fn replicated_flows_survive_a_takeover() {
    run_nft_optional_both_paths("takeover", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        lab.put(subscriber()).await;
        let (inside, outside) = tcp_established(lab, 4000).await;
        // Two endpoints with the same preferred port, so one is moved.
        let first = public_source_to(lab, (40_000, 3478), 1).await;
        let second = public_source_to(lab, (40_064, 3478), 2).await;
        assert_ne!(first.1, second.1);
        let mappings = replicated_mappings(lab);
        assert_eq!(mappings.len(), 3, "{mappings:?}");
        assert_eq!(replicated(lab), [], "each mapping is reported once");

        fail_over(lab).await;
        let data = tcp((SERVER, 80), outside, ACK, (501, 105), 10);
        let before = lab.dropped("no_mapping");
        lab.core.send(&from_router(&data)).unwrap();
        lab.wait_dropped("no_mapping", before, 1).await;

        lab.dp().learn(&mappings).unwrap();
        // The remote end sends first, as in a download.
        lab.core.send(&from_router(&data)).unwrap();
        receive(&lab.client, "data from the server", is_data).await;
        for (port, outside) in [(40_000, first), (40_064, second)] {
            lab.core.send(&from_router(&udp((SERVER, 3478), outside, 3, 40))).unwrap();
            receive(&lab.client, "a datagram", is_data).await;
            assert_eq!(public_source_to(lab, (port, 3478), 4).await, outside);
        }
        let data = tcp(inside, (SERVER, 80), ACK, (105, 505), 9);
        lab.client.send(&from_client(&data)).unwrap();
        let (got, _) = receive(&lab.core, "data", |f| read_tcp(f).is_some()).await;
        assert_eq!(read_tcp(&got).unwrap().0, outside);
    });
}

#[test]
fn replicated_mappings_replace_local_ones_only_on_a_standby() {
    run_nft_optional_both_paths("remembers", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        lab.put(subscriber()).await;
        // Two endpoints with the same preferred port, so one is moved.
        let ends = [40_000, 40_064];
        let first = public_source_to(lab, (ends[0], 3478), 1).await;
        let second = public_source_to(lab, (ends[1], 3478), 2).await;
        let mappings = replicated_mappings(lab);

        // On the other node the flows start in the opposite order.
        fail_over(lab).await;
        assert_eq!(public_source_to(lab, (ends[1], 3478), 3).await, first);
        lab.dp().learn(&mappings).unwrap();
        assert_eq!(
            public_source_to(lab, (ends[1], 3478), 4).await,
            first,
            "the active node keeps its mapping"
        );
        lab.dp().set_fence(GROUP, Tick::ZERO).unwrap();
        lab.dp().learn(&mappings).unwrap();
        lab.open_fence();
        for (port, outside) in ends.into_iter().zip([first, second]) {
            assert_eq!(public_source_to(lab, (port, 3478), 5).await, outside);
        }
    });
}

#[test]
fn a_node_that_joins_reads_all_mappings_of_a_group() {
    run_both_paths("join", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        lab.put(subscriber()).await;
        for port in 0..40 {
            public_source(lab, 5000 + port, port.into()).await;
        }
        let all = |lab: &Lab| {
            let (mut all, mut at) = (Vec::new(), Some(SyncCursor::default()));
            while let Some(from) = at {
                let (page, next) = lab.dp().sync_entries(GROUP, from).unwrap();
                all.extend(page);
                at = next;
            }
            all
        };
        let mappings = all(lab);
        assert_eq!(mappings.len(), 2 * 40, "a mapping and a flow for each port");
        fail_over(lab).await;
        lab.dp().learn(&mappings).unwrap();
        assert_eq!(all(lab).len(), 2 * 40);
        // A replicated mapping does not take the port of a local one.
        let taken = public_source(lab, 9000, 1).await;
        lab.dp().learn(&mappings).unwrap();
        assert_eq!(public_source(lab, 9000, 2).await, taken);
    });
}

#[test]
fn a_restarted_daemon_finds_all_flows_as_they_were() {
    run_both_paths("restart", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        lab.put(subscriber()).await;
        // Not DNS, whose mappings expire before an emulated CPU has loaded the programs again.
        let ports = (4000, 5060);
        let outside = public_source_to(lab, ports, 1).await;
        lab.dp.take().unwrap().close().await;
        lab.reopen().await;
        open(lab).await;
        assert!(lab.dp().reconcile(&[subscriber()]).await.unwrap().is_none());
        lab.core.send(&from_router(&udp((SERVER, ports.1), outside, 2, 40))).unwrap();
        receive(&lab.client, "answer", is_data).await;
        assert_eq!(public_source_to(lab, ports, 3).await, outside);
    });
}

/// Opens a TCP connection and returns its source inside and outside.
pub(crate) async fn tcp_established(
    lab: &Lab,
    source_port: u16,
) -> ((Ipv4Addr, u16), (Ipv4Addr, u16)) {
    let inside = (ADDRESS, source_port);
    lab.client.send(&from_client(&tcp(inside, (SERVER, 80), SYN, (100, 0), 0))).unwrap();
    let (got, _) = receive(&lab.core, "SYN", |f| read_tcp(f).is_some()).await;
    let outside = read_tcp(&got).unwrap().0;
    lab.core.send(&from_router(&tcp((SERVER, 80), outside, SYN | ACK, (500, 101), 0))).unwrap();
    receive(&lab.client, "SYN and ACK", is_data).await;
    lab.client.send(&from_client(&tcp(inside, (SERVER, 80), ACK, (101, 501), 8))).unwrap();
    receive(&lab.core, "ACK", |f| read_tcp(f).is_some()).await;
    (inside, outside)
}
