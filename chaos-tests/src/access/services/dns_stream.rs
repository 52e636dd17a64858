//! The stream of the name service, as AiFw's dashboard opens it.

use super::{PATIENCE, Site, listed, look_up};
use crate::lab::cluster::{ADMIN, eventually};
use crate::lab::topology::mgmt;
use anyhow::{Context as _, Result, ensure};
use reqwest::header::{CONNECTION, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;

impl Site {
    pub(super) async fn sees_block(&self) -> Result<String> {
        self.set("api.aifw.address", json!("0.0.0.0:8080")).await?;
        let url = format!("http://{}:8080/api/v1", mgmt(self.cluster.owner().await?.0));
        let http = reqwest::Client::builder().no_proxy().build()?;
        let login = json!({ "username": ADMIN.0, "password": ADMIN.1 });
        let login: Value = eventually("AiFw's address opens", PATIENCE, || async {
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
        // A server's frames are not masked, so their text can be read as it comes.
        let (mut heard, name) = (Vec::new(), listed(77));
        let told = async {
            while !String::from_utf8_lossy(&heard).contains(&format!("\"qname\":\"{name}\"")) {
                ensure!(socket.read_buf(&mut heard).await? > 0, "the stream has ended");
                look_up(&self.client, &name)?;
            }
            Ok(String::new())
        };
        let told = tokio::time::timeout(PATIENCE, told).await;
        told.with_context(|| format!("it has told {}", String::from_utf8_lossy(&heard)))?
    }
}
