//! Checks the DNS resolver's live WebSocket stream, as AiFw's dashboard uses it.

use super::{Site, TIMEOUT, listed, look_up};
use crate::lab::cluster::{ADMIN, eventually};
use crate::lab::topology::mgmt;
use anyhow::{Context as _, Result, ensure};
use reqwest::header::{CONNECTION, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;

impl Site {
    pub(super) async fn sees_block(&self) -> Result<String> {
        self.set("api.aifw", json!({ "address": "0.0.0.0:8080", "tls": false })).await?;
        let url = format!("http://{}:8080/api/v1", mgmt(self.cluster.owner().await?.0));
        let http = reqwest::Client::builder().no_proxy().build()?;
        let login = json!({ "username": ADMIN.0, "password": ADMIN.1 });
        let login: Value = eventually("the AiFw API accepts a login", TIMEOUT, || async {
            Ok(http.post(format!("{url}/auth/login")).json(&login).send().await?.json().await?)
        })
        .await?;
        let opened = (http.get(format!("{url}/dns/stream")))
            .bearer_auth(login["tokens"]["access_token"].as_str().context("no token")?)
            .header(CONNECTION, "upgrade")
            .header(UPGRADE, "websocket")
            .header(SEC_WEBSOCKET_VERSION, "13")
            .header(SEC_WEBSOCKET_KEY, "dGhlIHNhbXBsZSBub25jZQ==");
        let mut socket = opened.send().await?.upgrade().await?;
        // Server frames are unmasked, so the raw bytes can be searched.
        let (mut received, name) = (Vec::new(), listed(77));
        let found = async {
            while !String::from_utf8_lossy(&received).contains(&format!("\"qname\":\"{name}\"")) {
                ensure!(socket.read_buf(&mut received).await? > 0, "the stream has ended");
                look_up(&self.client, &name)?;
            }
            Ok(String::new())
        };
        let found = tokio::time::timeout(TIMEOUT, found).await;
        found.with_context(|| format!("received {}", String::from_utf8_lossy(&received)))?
    }
}
