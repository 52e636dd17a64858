//! Tests that the subscribers' DNS servers reach the kernel's rules.

use super::shared_limits::{GROUP, commit, propose, site};
use super::*;
use model::{Attachment, Authorisation, Epoch, MacAddr, RadiusAnswer, Vlans};
use raft_store::{PppUp, SessionBatch, SessionOp};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_walled_garden_has_the_dns_servers_of_the_pools_and_sessions_unless_it_lists_some() {
    let dir = tempfile::tempdir().unwrap();
    let store = site(dir.path()).await;
    let kernel = Arc::new(MockPlane::default());
    let programmer = programmer(&store, &kernel, &Eligibility::default());
    let mut programmed = programmer.programmed.subscribe();
    let running = tokio::spawn(programmer.run());
    // Returns the servers of the walled garden, and those that are open on inside networks.
    let mut servers_at = async |revision: Revision| {
        let reached = programmed.wait_for(|at| *at >= revision);
        tokio::time::timeout(TIMEOUT, reached).await.expect("programmed").unwrap();
        let services = kernel.services.borrow();
        [&services.walled_garden.dns_servers, &services.inside.resolvers]
            .map(|all| Vec::from_iter(all.iter().map(|net| net.addr().to_string())).join(" "))
    };
    assert_eq!(servers_at(commit(&store, json!({})).await).await, ["10.0.0.53"; 2]);

    let line = Attachment { port: PortId(1), vlans: Vlans::NONE, mac: MacAddr([2, 0, 0, 0, 0, 1]) };
    let given = Authorisation {
        answer: RadiusAnswer { dns: vec![[10, 0, 0, 54].into()], ..Default::default() },
        ..Authorisation::default()
    };
    let up = PppUp { authorisation: Some(Box::new(given)), ..PppUp::new(line, 1, "u1".to_owned()) };
    let ops = vec![SessionOp::PppUp(up)];
    let batch = SessionBatch { group: GROUP, node: NodeId(1), epoch: Epoch(1), ops };
    let both = "10.0.0.53 10.0.0.54";
    assert_eq!(servers_at(propose(&store, Command::Sessions(batch)).await).await, [both; 2]);

    let listed = json!({ "walled_garden": { "dns_servers": ["192.0.2.53"] } });
    assert_eq!(servers_at(commit(&store, listed).await).await, ["192.0.2.53", both]);
    running.abort();
    store.shutdown().await;
}
