//! The running configuration, tolerant of keys that a newer build has written.

use super::parsed;
use crate::NodeContext;
use crate::eligibility::Fault;
use config::Configuration;
use model::{Collection, Revision};
use raft_store::{State, Store};
use serde::Deserialize;
use serde_json::Value;
use std::sync::{Arc, LazyLock};
use tokio::sync::watch::error::RecvError;
use tracing::{error, info};

/// Key of the running configuration in [`Collection::Config`].
pub const RUNNING: &str = "running";

/// The running configuration, without the groups and pools that the state holds directly.
#[derive(Clone, Debug, Default)]
pub struct Running {
    /// The part that this build understands.
    pub config: Configuration,
    /// Paths that this build does not understand.
    pub unknown_paths: Vec<String>,
}

/// Returns the running configuration, or the defaults before the first commit. Cached, since it is read often and
/// rarely changes.
#[must_use]
pub fn running(state: &State) -> Arc<Running> {
    static DEFAULT: LazyLock<Arc<Running>> = LazyLock::new(Arc::default);
    static FORMER: LazyLock<Arc<Running>> =
        LazyLock::new(|| Arc::new(Running::read(br#"{"config": {}}"#)));
    let Some(document) = state.document(Collection::Config, RUNNING) else {
        // A cluster that the former release has created keeps that release's defaults until its migration.
        let awaits_migration = state.level() > 0 && state.plans().known.is_none();
        return Arc::clone(if awaits_migration { &FORMER } else { &DEFAULT });
    };
    let Ok(running) = parsed::read::<Running, !>(&document.value, |text| Ok(Running::read(text)));
    running
}

/// Returns an owned copy of the configuration that [`running`] returns.
#[must_use]
pub fn settings(state: &State) -> Configuration {
    running(state).config.clone()
}

/// Returns the revision of the running configuration, or `None` before the first commit.
#[must_use]
pub fn version(state: &State) -> Option<Revision> {
    state.document(Collection::Config, RUNNING).map(|document| document.modified)
}

/// Waits until the running configuration's version differs from `seen`.
///
/// # Errors
/// The store has stopped.
pub async fn replaced(store: &Store, seen: Option<Revision>) -> Result<(), RecvError> {
    store.applied().wait_for(|_| version(&store.state()) != seen).await?;
    Ok(())
}

/// Raises or clears the fault of a node that does not understand the whole configuration.
pub fn watch(context: &NodeContext) {
    let message = running(&context.store.state()).unsupported();
    if !context.eligibility.set(Fault::Configuration, message.clone()) {
        return;
    }
    match message {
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
        struct Untyped {
            config: Value,
        }
        let (config, unknown_paths) = match serde_json::from_slice::<Untyped>(text) {
            Ok(Untyped { mut config }) => {
                config::former_defaults::read_stored(&mut config);
                Configuration::parse_lenient(config)
            }
            Err(error) => (Configuration::default(), vec![error.to_string()]),
        };
        Self { config, unknown_paths }
    }

    /// Returns an error message if part of the configuration was not understood.
    #[must_use]
    pub fn unsupported(&self) -> Option<String> {
        let first = self.unknown_paths.first()?;
        let more = match self.unknown_paths.len() {
            1 => String::new(),
            count => format!(" and {} more", count - 1),
        };
        Some(format!(
            "this build does not understand {first}{more} of the running configuration: upgrade this node"
        ))
    }
}
