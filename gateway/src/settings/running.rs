//! What this build understands of the running configuration: all of it, unless a newer one wrote it.

use super::parsed;
use crate::eligibility::Fault;
use crate::peer::NodeContext;
use api::ApiError;
use api::types::Configuration;
use model::{Collection, Revision};
use raft_store::{State, Store};
use serde::Deserialize;
use serde_json::Value;
use std::convert::Infallible;
use std::sync::Arc;
use tokio::sync::watch::error::RecvError;
use tracing::{error, info};

/// Key of the running configuration in [`Collection::Config`].
pub const RUNNING: &str = "running";

/// The running configuration without what lives in the state, as far as it is understood.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Running {
    /// As far as it is understood.
    pub config: Configuration,
    /// Places that mean nothing to this build.
    #[serde(skip)]
    pub left_out: Vec<String>,
}

/// What runs besides groups and pools; defaults before the first commit. Everybody who serves subscribers asks, and it
/// rarely changes.
#[must_use]
pub fn running(state: &State) -> Arc<Running> {
    let document = state.document(Collection::Config, RUNNING);
    let read = |text: &[u8]| Ok::<_, Infallible>(Running::read(text));
    let known = document.map(|document| parsed::read(&document.value, read));
    known.and_then(Result::ok).unwrap_or_default()
}

/// What is set besides groups and pools, which the state itself has: defaults before the first commit, and what this
/// build understands where a newer one has written more.
#[must_use]
pub fn settings(state: &State) -> Configuration {
    running(state).config.clone()
}

/// The revision that made what runs; `None` before the first commit.
#[must_use]
pub fn version(state: &State) -> Option<Revision> {
    state.document(Collection::Config, RUNNING).map(|document| document.modified)
}

/// Waits until another configuration runs than that of a version.
///
/// # Errors
/// That the store has stopped.
pub async fn replaced(store: &Store, seen: Option<Revision>) -> Result<(), RecvError> {
    store.applied().wait_for(|_| version(&store.state()) != seen).await?;
    Ok(())
}

/// An error in what only this product writes.
pub fn unreadable(cause: impl std::fmt::Display) -> ApiError {
    ApiError::internal(format!("configuration: {cause}"))
}

/// Keeps groups away from a node that does not understand the whole configuration, while another one does.
pub fn watch(local: &NodeContext) {
    let words = running(&local.store.state()).complaint();
    if !local.fitness.set(Fault::Configuration, words.clone()) {
        return;
    }
    match words {
        Some(why) => error!(
            event = "TANDEM-CONFIG-NOT-UNDERSTOOD",
            why, "a newer build has written the running configuration"
        ),
        None => {
            info!(event = "TANDEM-CONFIG-UNDERSTOOD", "the running configuration is understood")
        }
    }
}

impl Running {
    fn read(text: &[u8]) -> Self {
        #[derive(Deserialize)]
        struct Foreign {
            config: Value,
        }
        serde_json::from_slice(text).unwrap_or_else(|_| {
            let (config, left_out) = match serde_json::from_slice::<Foreign>(text) {
                Ok(Foreign { config }) => Configuration::understood(config),
                Err(error) => (Configuration::default(), vec![error.to_string()]),
            };
            Self { config, left_out }
        })
    }

    /// What to tell people when something was left out.
    #[must_use]
    pub fn complaint(&self) -> Option<String> {
        let first = self.left_out.first()?;
        let more = match self.left_out.len() {
            1 => String::new(),
            count => format!(" and {} more", count - 1),
        };
        Some(format!(
            "this build does not understand {first}{more} of the running configuration: upgrade this node"
        ))
    }
}
