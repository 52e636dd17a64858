//! Power cut during cluster bootstrap.

use super::node::{BACK_WITHIN, Node};
use crate::lab::cluster::{eventually, pause};
use anyhow::Result;
use std::time::Duration;

/// Cuts the power `after` the start of `cluster init`. Returns once the node is bootstrapped, by the first request or
/// by a retry.
///
/// # Errors
/// Fails if the node cannot be bootstrapped, or has lost an acknowledged bootstrap.
pub(super) async fn cut(node: &mut Node, after: Duration) -> Result<String> {
    node.on()?;
    node.wait_for_api().await?;
    let acknowledged = tokio::select! {
        done = node.init() => { done?; true }
        () = pause(after) => false,
    };
    node.cut()?;
    node.on()?;
    node.wait_for_api().await?;
    let how = if acknowledged {
        node.log_in().await?;
        "init was acknowledged, and the cluster exists"
    } else {
        eventually("the node is or can be bootstrapped", BACK_WITHIN, || async {
            if node.try_log_in().await.is_ok() {
                return Ok("init was not acknowledged, but the cluster exists");
            }
            node.init().await?;
            Ok("init was not acknowledged, and a retry succeeded")
        })
        .await
        .map_err(|error| node.with_log(&error))?
    };
    Ok(format!("cut after {} ms: {how}", after.as_millis()))
}
