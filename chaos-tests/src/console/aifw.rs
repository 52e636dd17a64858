//! The requests of AiFw's Cluster pages. Each node has its own listener, so this needs the lab's addresses.

use super::{TIMEOUT, commit};
use crate::lab::cluster::{ADMIN, GROUP, NodeName, eventually};
use crate::lab::topology::mgmt;
use crate::scenario::Lab;
use anyhow::{Context as _, Result, ensure};
use reqwest::Method;
use serde_json::{Value, json};

/// Logs in at a node's AiFw listener and sends one request below `cluster/`.
async fn call(node: NodeName, method: Method, path: &str) -> Result<Value> {
    let http = reqwest::Client::builder().no_proxy().timeout(TIMEOUT);
    // Each node's certificate is self-signed.
    let http = http.tls_danger_accept_invalid_certs(true).build()?;
    let base = format!("https://{}:8080/api/v1", mgmt(node.0));
    let login = json!({"username": ADMIN.0, "password": ADMIN.1});
    let login: Value =
        http.post(format!("{base}/auth/login")).json(&login).send().await?.json().await?;
    let token = login["tokens"]["access_token"].as_str().context("the login failed")?;
    let response =
        http.request(method, format!("{base}/cluster/{path}")).bearer_auth(token).send().await?;
    ensure!(response.status().is_success(), "{path}: {}", response.text().await?);
    Ok(response.json().await?)
}

/// Demotes the active node and promotes it again.
pub(super) async fn moves_group(lab: &Lab) -> Result<String> {
    commit(lab, "AiFw", [("api.aifw.address", json!("0.0.0.0:8080"))]).await?;
    let node = lab.cluster.owner().await?;
    let get = async |path| call(node, Method::GET, path).await;
    for (action, role, address) in
        [("demote", "secondary", "backup"), ("promote", "primary", "master")]
    {
        eventually("both nodes are eligible", TIMEOUT, || async {
            let summary = get("health-summary").await?;
            ensure!(summary["warnings"] == json!([]), "{summary}");
            Ok(())
        })
        .await?;
        call(node, Method::POST, action).await?;
        eventually("the pages show the move", TIMEOUT, || async {
            let is_active = lab.cluster.owner().await? == node;
            ensure!(is_active == (action == "promote"), "{action} did not move {GROUP}");
            let status = get("status").await?;
            ensure!(status["role"] == role && status["peer_reachable"] == true, "{status}");
            let (addresses, history) = (get("carp").await?, get("failover-history").await?);
            ensure!(addresses[0]["status"] == address, "{addresses}");
            ensure!(
                history[0]["to_role"] == role && history[0]["cause"] == "operator",
                "{history}"
            );
            Ok(())
        })
        .await?;
    }
    let nodes = get("nodes").await?;
    ensure!(nodes[node.0]["role"] == "primary" && nodes[2].is_null(), "{nodes}");
    Ok(String::new())
}
