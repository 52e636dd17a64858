//! Configuration of a running node: edit, compare, commit and roll back.

use crate::support::call::{admin_caller, linearizable};
use crate::support::site::Site;
use api::ApiError;
use api::types::config::{
    ArchiveList, CommitRequest, CompareResponse, ConfigView, DeleteRequest, HistoryQuery,
    RollbackRequest, SetRequest,
};
use management::auth::caller::Caller;
use serde_json::{Value, json};
use server::http::extract::{Body, NoQuery, OptionalBody};
use server::operations::config::{
    commit_config, compare_config, delete_config, discard_config, list_config_versions,
    load_config, rollback_config, set_config, show_config,
};
use std::assert_matches;
use std::time::Duration;

/// Returns the running configuration.
pub(crate) async fn running(site: &Site) -> Value {
    show_config(site.api(), linearizable(NoQuery {})).await.unwrap().0.config
}

pub(crate) struct Node {
    pub(crate) site: Site,
}

impl Node {
    pub(crate) async fn start() -> Self {
        Self { site: Site::start(&[]).await }
    }

    pub(crate) async fn set(&self, path: &str, value: Value) -> usize {
        let request = SetRequest { path: path.into(), value };
        set_config(admin_caller(), self.site.api(), Body(request)).await.unwrap().0.count
    }

    pub(crate) async fn commit(&self, confirm_s: Option<u32>) -> Result<u64, ApiError> {
        let request = OptionalBody(CommitRequest { comment: "test".into(), confirm_s });
        commit_config(admin_caller(), self.site.api(), request).await.map(|done| done.0.version)
    }

    async fn view(&self) -> ConfigView {
        show_config(self.site.api(), linearizable(NoQuery {})).await.unwrap().0
    }

    pub(crate) async fn running(&self) -> Value {
        running(&self.site).await
    }

    pub(crate) async fn compare(&self) -> CompareResponse {
        compare_config(self.site.api(), linearizable(NoQuery {})).await.unwrap().0
    }

    pub(crate) async fn history(&self) -> ArchiveList {
        list_config_versions(self.site.api(), linearizable(HistoryQuery::default()))
            .await
            .unwrap()
            .0
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_is_repeated_with_its_idempotency_key_returns_its_version() {
    let node = Node::start().await;
    for (interval, confirm_s) in [(10, None), (20, Some(600))] {
        node.set("pppoe.lcp_echo_interval", json!(interval)).await;
        let commit = async |key: String| {
            let caller = Caller { idempotency_key: Some(key), ..admin_caller() };
            let request = OptionalBody(CommitRequest { comment: "test".into(), confirm_s });
            let done = commit_config(caller, node.site.api(), request).await?.0;
            Ok::<_, ApiError>((done.version, done.confirm_deadline))
        };
        let first = commit(format!("k{interval}")).await.unwrap();
        assert_eq!(commit(format!("k{interval}")).await.unwrap(), first);
        assert_matches!(commit("other".into()).await, Err(ApiError::Conflict { .. }));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_changes_pools_and_settings_in_one_step_and_a_rollback_brings_them_back() {
    let node = Node::start().await;
    assert_eq!(node.running().await["pools"]["dhcp"]["prefix_len"], 16);
    assert_matches!(node.commit(None).await, Err(ApiError::Conflict { .. }), "nothing to commit");

    node.set("pppoe.lcp_echo_interval", json!(10)).await;
    let pool = json!({
        "group": "dev", "service": "pppoe", "range": "100.70.0.2-100.70.0.9", "prefix_len": 28,
        "gateway": "100.70.0.1", "rate_down": "50mbit"
    });
    assert_eq!(node.set("pools.extra", pool).await, 7, "one value and the six of the pool");
    assert!(node.running().await["pools"].get("extra").is_none(), "the candidate is not running");
    let compare = node.compare().await;
    assert_eq!((compare.count, compare.errors.len()), (7, 0), "{}", compare.text);

    let version = node.commit(None).await.unwrap();
    let running = node.running().await;
    assert_eq!(running["pools"]["extra"]["rate_down"], "50mbit");
    assert_eq!(running["pppoe"]["lcp_echo_interval"], 10);

    let history = node.history().await;
    let versions: Vec<_> = history.versions.iter().map(|v| v.version).collect();
    assert_eq!(versions, [version, 0], "the commit, and what was before it");
    let back = OptionalBody(RollbackRequest::default());
    rollback_config(admin_caller(), node.site.api(), back).await.unwrap();
    assert!(node.running().await["pools"].get("extra").is_some(), "only the candidate changed");
    node.commit(None).await.unwrap();
    assert!(node.running().await["pools"].get("extra").is_none());
    assert_eq!(node.running().await.get("pppoe"), None, "back to the defaults");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_candidate_is_refused_and_changes_nothing() {
    let node = Node::start().await;
    node.set("pppoe.lcp_echo_failure", json!(0)).await;
    node.set("pools.dhcp.gateway", json!("100.65.0.2")).await;
    node.set("groups.dev.preferred", json!(["nobody"])).await;
    let Err(ApiError::Invalid { errors }) = node.commit(None).await else {
        panic!("a wrong candidate must be refused");
    };
    assert!(errors.iter().any(|e| e.path == "pppoe.lcp_echo_failure"), "{errors:?}");
    node.set("pppoe.lcp_echo_failure", json!(3)).await;
    let Err(ApiError::Invalid { errors }) = node.commit(None).await else {
        panic!("a wrong candidate must be refused");
    };
    assert!(errors.iter().any(|e| e.path == "pools.dhcp.gateway"), "{errors:?}");
    assert_eq!(node.running().await["pools"]["dhcp"]["gateway"], "100.65.0.1");
    let delete = async |path: &str| {
        let request = Body(DeleteRequest { path: path.into() });
        delete_config(admin_caller(), node.site.api(), request).await.err()
    };
    let refused = delete("pools.nothing").await;
    assert_matches!(refused, Some(ApiError::NotFound { .. }));
    // The pool is in use, which only the replicated state shows.
    discard_config(admin_caller(), node.site.api()).await.unwrap();
    assert_eq!(delete("pools.dhcp").await, None);
    let Err(ApiError::Invalid { errors }) = node.commit(None).await else {
        panic!("a pool in use must stay");
    };
    assert_eq!(errors[0].path, "pools.dhcp", "{errors:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unconfirmed_commit_rolls_back_and_a_confirmed_one_stays() {
    let node = Node::start().await;
    node.set("system.name", json!("kept")).await;
    node.commit(Some(10)).await.unwrap();
    assert!(node.view().await.confirm.is_some());
    node.commit(None).await.unwrap();
    assert!(node.view().await.confirm.is_none(), "confirmed");

    node.set("system.name", json!("dropped")).await;
    let pool = json!({
        "group": "dev", "service": "pppoe", "range": "100.70.0.2-100.70.0.9", "prefix_len": 28, "gateway": "100.70.0.1"
    });
    node.set("pools.extra", pool).await;
    node.commit(Some(10)).await.unwrap();
    assert_eq!(node.running().await["system"]["name"], "dropped");
    let changes = vec![SetRequest { path: "system.contact".into(), value: json!("meanwhile") }];
    let direct = api::types::config::ApplyRequest { changes, comment: String::new() };
    let client = node.site.client().await;
    client.config_apply(&direct).await.unwrap();
    let changes = vec![SetRequest { path: "system.name".into(), value: json!("dropped too") }];
    let refused =
        client.config_apply(&api::types::config::ApplyRequest { changes, ..direct }).await;
    assert_eq!(refused.unwrap_err().code(), Some("conflict"));
    let customer = json!({ "password": "a password", "pool": "extra" });
    client.put_local_user("early", &serde_json::from_value(customer).unwrap()).await.unwrap();
    node.set("pppoe.lcp_echo_interval", json!(7)).await;
    let back = async {
        while node.running().await["system"]["name"] != "kept" {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), back).await.expect("automatic rollback");
    assert_eq!(node.running().await["system"]["contact"], "meanwhile");
    assert_eq!(node.running().await["pools"]["extra"]["on_request"], true, "a customer names it");
    assert_eq!(node.compare().await.text.trim(), "+ pppoe.lcp_echo_interval 7");
    let history = node.history().await;
    assert_eq!(history.versions[0].author, "system");
    assert_eq!(node.view().await.confirm, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secret_is_never_shown_and_survives_a_round_trip() {
    let node = Node::start().await;
    node.set("api.freeradius.token", json!("165f9a790787fc38e5cc12c1640db2300648d9a2")).await;
    node.commit(None).await.unwrap();
    let shown = node.running().await;
    assert_eq!(shown["api"]["freeradius"]["token"], "********");
    let edit = load_config(admin_caller(), node.site.api(), Body(shown)).await.unwrap().0;
    assert_eq!(edit.count, 0, "loading the masked configuration changes nothing");
    node.set("api.freeradius.token", json!("another-secret-of-some-length")).await;
    let compare = node.compare().await;
    assert_eq!(compare.count, 1);
    assert!(!compare.text.contains("another"), "{}", compare.text);
}
