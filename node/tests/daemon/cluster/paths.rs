//! Additional paths between members.

use crate::support::trio::{Machine, TIMEOUT, client, config, eventually, init_request, join};
use api::types::LoginRequest;
use api::types::cluster_path::PathKind::{self, Additional, Primary};
use context::node_config::{AdditionalAddressConfig, Config};
use gateway::member::Member;
use management::system::process::Membership as _;
use model::{NodeRole, Secret, Subscriber};
use raft_store::Command;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::sync::Arc;

fn additional(index: u8) -> IpAddr {
    [127, 0, 1, index].into()
}

async fn member(machine: &Machine) -> Arc<Member> {
    eventually("it is a member", || machine.daemon.member.get().cloned()).await
}

/// Waits until each path to the other member has this kind, is up or not, and carries Raft or not.
async fn paths_are(machine: &Machine, want: [(PathKind, bool, bool); 2]) {
    let member = member(machine).await;
    eventually(&format!("the paths are {want:?}"), || {
        let paths = member.context.status().paths;
        paths.iter().map(|path| (path.kind, path.up, path.carries_raft)).eq(want).then_some(())
    })
    .await;
}

/// Stops a node, and returns a configuration with which nothing listens at the cluster address that others know.
async fn stop_and_readdress(machine: Machine, index: u8) -> Config {
    let mut config = machine.crash().await;
    let at = |address: SocketAddr| SocketAddr::new(additional(index), address.port());
    eventually("the additional address is free", || {
        TcpListener::bind(at(config.raft_addr)).and(UdpSocket::bind(at(config.lease_addr))).ok()
    })
    .await;
    config.raft_addr.set_ip([127, 0, 2, index].into());
    config.lease_addr.set_ip([127, 0, 2, index].into());
    config
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_restart_without_their_primary_path_form_a_quorum_over_the_saved_one() {
    let dir = tempfile::tempdir().unwrap();
    let start = |name, role, index| {
        let additional_addresses = AdditionalAddressConfig::Listed(vec![additional(index)]);
        Machine::start(Config { additional_addresses, ..config(name, role, dir.path()) })
    };
    let (data, witness) =
        tokio::join!(start("n1", NodeRole::Data, 1), start("n2", NodeRole::Witness, 2));
    let first = data.daemon.clone();
    data.run(async move { first.init(init_request().plan().unwrap()).await }).await.unwrap();
    let api = client(&data.daemon, None);
    let login = LoginRequest { username: "admin".into(), password: Secret::new("test-password") };
    let token = api.login(&login).await.unwrap().data.access_token;
    let api = api.with_token(token);
    join(&api, &witness).await;
    for (machine, other) in [(&data, additional(2)), (&witness, additional(1))] {
        paths_are(machine, [(Primary, true, true), (Additional, true, false)]).await;
        let file = machine.daemon.config.data_dir.join("additional-addresses.json");
        let is_saved = |text: &String| text.contains(&other.to_string());
        eventually("it is saved", || std::fs::read_to_string(&file).ok().filter(is_saved)).await;
        let raft = member(machine).await.context.store.status();
        let are_members = || raft.borrow().membership.addresses.len() == 2;
        eventually("both are members", || are_members().then_some(())).await;
    }
    let shown = api.cluster().await.unwrap().data.nodes.remove(0).paths.remove(1);
    let ends = (shown.to.as_str(), shown.local_address, shown.remote_address);
    assert_eq!(ends, ("n2", additional(1), additional(2)));

    let configs = tokio::join!(stop_and_readdress(data, 1), stop_and_readdress(witness, 2));
    let (data, witness) = tokio::join!(Machine::start(configs.0), Machine::start(configs.1));
    for machine in [&data, &witness] {
        paths_are(machine, [(Primary, false, false), (Additional, true, true)]).await;
    }
    let lease = member(&data).await.context.lease.status();
    eventually("the fence opens", || (!lease.borrow().open.is_empty()).then_some(())).await;
    // One of the two forwards its write to the leader.
    for (machine, name) in [(&data, "a"), (&witness, "b")] {
        let store = member(machine).await.context.store.clone();
        let (username, password) = (name.to_owned(), Secret::new("password"));
        let put =
            Command::PutSubscriber(Subscriber { username, password, ..Subscriber::default() });
        let request = raft_store::RequestId::new(store.node().0, 1);
        let written = store.propose_as(put, request, None, TIMEOUT).await;
        written.unwrap().accepted().unwrap();
        eventually("it is applied", || store.state().subscriber(name).map(drop)).await;
    }
}
