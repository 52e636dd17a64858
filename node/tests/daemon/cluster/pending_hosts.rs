//! The list of pending hosts survives a failover.

use crate::support::trio::{Trio, eventually};
use context::clock;
use context::eligibility::Fault;
use model::{Attachment, MacAddr, NodeId, PortId, Vlans};
use std::net::Ipv4Addr;
use std::time::Duration;

/// Records a pending host on one node.
fn see_host(trio: &Trio, node: NodeId, n: u8) {
    let mac = MacAddr([2, 0, 0, 0, 0, n]);
    let attachment = Attachment { port: PortId(1), vlans: Vlans::NONE, mac };
    let address = Ipv4Addr::new(100, 65, 0, n);
    trio.member(node).pending_hosts.note(
        trio.group(),
        address,
        attachment,
        clock::now(),
        clock::wall(),
    );
}

/// Checks the list of pending hosts on every node.
async fn assert_listed(trio: &Trio, want: &[u8]) {
    for member in trio.members() {
        let list = loop {
            match member.pending_hosts(trio.group()).await {
                Ok(list) => break list,
                // The node may not know the new active node yet.
                Err(_) => clock::until(Some(clock::now() + Duration::from_millis(10))).await,
            }
        };
        let got: Vec<u8> = list.iter().map(|waiting| waiting.address.octets()[3]).collect();
        assert_eq!(got, want, "on node {}", member.context.me);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pending_hosts_survive_a_planned_failover_and_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start(dir.path()).await;
    let first = trio.wait_for_active("the group is served", |_| true).await;
    let second = trio.standby_of(first);
    let has_hosts = |trio: &Trio, node, count| {
        (trio.member(node).pending_hosts.len(trio.group()) == count).then_some(())
    };

    // A host seen just before a planned failover is handed over.
    see_host(&trio, first, 1);
    trio.set(first, Fault::Disk, Some("its disk is slow"));
    trio.wait_for_active("the other one takes over", |owner| owner == second).await;
    eventually("the list is handed over", || has_hosts(&trio, second, 1)).await;
    assert_listed(&trio, &[1]).await;

    see_host(&trio, second, 2);
    eventually("the standby gets a periodic update", || has_hosts(&trio, first, 2)).await;
    trio.set(first, Fault::Disk, None);
    let index = trio.members().position(|member| member.context.me == second).unwrap();
    trio.crash(index).await;
    trio.wait_for_active("the first one serves again", |owner| owner == first).await;
    assert_listed(&trio, &[1, 2]).await;
}
