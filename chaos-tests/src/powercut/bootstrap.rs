//! A cut while a node becomes a cluster.

use super::node::{BACK_WITHIN, Node};
use crate::lab::cluster::{eventually, pause};
use anyhow::Result;
use std::time::Duration;

/// Cuts the power `after` so long in `cluster init`, and returns with a node that is a cluster, by itself or because an unanswered
/// `init` could be repeated.
///
/// # Errors
/// When the node cannot be made a cluster any more, or forgot that it was one.
pub(super) async fn cut(node: &mut Node, after: Duration) -> Result<String> {
    node.on()?;
    node.answers().await?;
    let acknowledged = tokio::select! {
        done = node.init() => { done?; true }
        () = pause(after) => false,
    };
    node.cut()?;
    node.on()?;
    node.answers().await?;
    let how = if acknowledged {
        node.log_in().await?;
        "it had been answered, and the cluster is there"
    } else {
        eventually("the node is a cluster, or can be made one", BACK_WITHIN, || async {
            if node.try_log_in().await.is_ok() {
                return Ok("it had not been answered, and the cluster is there");
            }
            node.init().await?;
            Ok("it had not been answered, and could be repeated")
        })
        .await
        .map_err(|error| node.with_log(&error))?
    };
    Ok(format!("cut after {} ms: {how}", after.as_millis()))
}
