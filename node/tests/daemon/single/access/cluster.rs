//! Tokens, tickets and logouts across the nodes of a cluster.

use super::*;
use api::{ApiError, JoinTicket};
use context::node_config::{Config, Profile};
use management::system::process::Membership as _;
use model::NodeRole;
use server::operations::auth::credentials;
use std::time::Duration;

/// Timeout for a node to join and catch up on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

async fn join(first: &Node, name: &str) -> Node {
    let body = json!({ "name": name, "role": "witness" });
    let auth = first.admin().await;
    let token = first.call("POST", "cluster/join-tokens", &auth, body).await.is(200);
    let ticket = JoinTicket::decode(token["data"]["token"].as_str().unwrap()).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let api = free(3);
    let at = |ahead: u16| std::net::SocketAddr::new(api.ip(), api.port() + ahead);
    let config = Config {
        name: name.into(),
        role: NodeRole::Witness,
        data_dir: dir.path().to_owned(),
        storage_key: dir.path().join("storage.key"),
        storage_engine: raft_store::Engine::default(),
        raft_addr: at(1),
        lease_addr: at(2),
        profile: Profile::Default,
        hold: context::node_config::HoldConfig::default(),
        disk_slow: Profile::Default.disk_slow(),
        api_listen: api,
        api_addr: api,
        api_tls: None,
        auto_rejoin: false,
        additional_addresses: context::node_config::AdditionalAddressConfig::Core,
        dataplane: None,
    };
    let daemon = Daemon::prepare(config).await.unwrap();
    daemon.join(ticket).await.unwrap();
    Node::of(daemon, dir)
}

#[tokio::test(flavor = "multi_thread")]
async fn credentials_are_valid_and_revoked_on_all_nodes() {
    let (first, serving) = Node::serving().await;
    let (second, third) = (join(&first, "two").await, join(&first, "three").await);
    let login = first.login_as("admin", PASSWORD).await.is(200);
    let revision = first.state().applied();
    for node in [&second, &third] {
        let caught_up = async {
            while node.state().applied() < revision {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, caught_up).await.expect("the node catches up");
        let me = node.get("auth/me", &bearer(&login)).await.is(200);
        assert_eq!(me["data"]["username"], "admin");
    }
    // Write through a follower and read from another node.
    let auth = bearer(&login);
    let body = json!({ "username": "eve", "password": "password", "role": "operator" });
    second.call("POST", "auth/users", &auth, body).await.is(201);
    third.get("auth/users/eve", &auth).await.is(200);

    let body = json!({ "refresh_token": login["refresh_token"] });
    let next = second.call("POST", "auth/refresh", "", body.clone()).await.is(200);
    let again = third.call("POST", "auth/refresh", "", body).await.is(200);
    assert_eq!(next["refresh_token"], again["refresh_token"]);

    let created = second.call("POST", "auth/ws-ticket", &auth, Value::Null).await.is(200);
    let ticket = created["ticket"].as_str().unwrap();
    let spent = tokio::join!(
        credentials::redeem_ticket(&first.api, ticket),
        credentials::redeem_ticket(&second.api, ticket),
        credentials::redeem_ticket(&third.api, ticket)
    );
    let spent = [spent.0, spent.1, spent.2];
    assert_eq!(spent.iter().filter(|r| r.is_ok()).count(), 1, "{spent:?}");
    assert_eq!(spent.iter().filter(|r| **r == Err(ApiError::Unauthorized)).count(), 2);

    second.call("POST", "auth/logout", &auth, Value::Null).await.is(200);
    let gone = async {
        while third.get("auth/me", &auth).await.status != 401 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, gone).await.expect("the logout reaches every node");
    serving.abort();
}
