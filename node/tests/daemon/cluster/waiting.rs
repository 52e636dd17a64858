//! The list of sources that wait outlives its owner.

use crate::support::trio::{Trio, eventually};
use gateway::clock;
use gateway::eligibility::Fault;
use model::{Attachment, MacAddr, NodeId, PortId, Vlans};
use std::net::Ipv4Addr;
use std::time::Duration;

/// A source that one node hears.
fn hear(trio: &Trio, node: NodeId, n: u8) {
    let mac = MacAddr([2, 0, 0, 0, 0, n]);
    let place = Attachment { port: PortId(1), vlans: Vlans::NONE, mac };
    let address = Ipv4Addr::new(100, 65, 0, n);
    trio.member(node).waiting.note(trio.group(), address, place, clock::now(), clock::wall());
}

/// Who waits, as every node says.
async fn listed(trio: &Trio, want: &[u8]) {
    for member in trio.members() {
        let list = loop {
            match member.waiting(trio.group()).await {
                Ok(list) => break list,
                // It may not have heard of the new owner yet.
                Err(_) => clock::until(Some(clock::now() + Duration::from_millis(10))).await,
            }
        };
        let got: Vec<u8> = list.iter().map(|waiting| waiting.address.octets()[3]).collect();
        assert_eq!(got, want, "as node {} says", member.local.me);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_owner_goes_on_with_the_list_after_a_planned_move_and_after_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start(dir.path()).await;
    let first = trio.served_by("the group is served", |_| true).await;
    let second = trio.standby_of(first);
    let knows = |trio: &Trio, node, count| {
        (trio.member(node).waiting.len(trio.group()) == count).then_some(())
    };

    // What was heard just before goes along.
    hear(&trio, first, 1);
    trio.set(first, Fault::Disk, Some("its disk is slow"));
    trio.served_by("the other one takes over", |owner| owner == second).await;
    eventually("it was told", || knows(&trio, second, 1)).await;
    listed(&trio, &[1]).await;

    hear(&trio, second, 2);
    eventually("the standby is told every few seconds", || knows(&trio, first, 2)).await;
    trio.set(first, Fault::Disk, None);
    let index = trio.members().position(|member| member.local.me == second).unwrap();
    trio.crash(index).await;
    trio.served_by("the first one serves again", |owner| owner == first).await;
    listed(&trio, &[1, 2]).await;
}
