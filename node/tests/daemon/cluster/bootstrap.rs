//! The creation of a cluster.

use crate::support::trio::{Machine, config, eventually, init_request};
use axum::extract::State;
use futures::FutureExt as _;
use management::auth::caller::BootstrapAuth;
use model::NodeRole;
use server::http::extract::Body;
use server::operations::cluster::init_cluster;

#[tokio::test]
async fn the_cluster_is_created_even_if_the_client_gives_up() {
    let dir = tempfile::tempdir().unwrap();
    let machine = Machine::start(config("n1", NodeRole::Data, dir.path())).await;
    let auth = BootstrapAuth { request_id: "1".to_owned(), idempotency_key: None };
    let request = init_cluster(auth, State(machine.daemon.api()), Body(init_request()));
    // The server drops a request's future when its connection closes.
    assert!(machine.run(async { request.now_or_never().is_none() }).await);
    eventually("the node is a member", || machine.daemon.member.get().map(drop)).await;
}
