//! The built-in plugins `logging` and `webhook`, which follow the cluster's changes. See `bans` for `ip_reputation`.

mod webhook;

use crate::addons::ids::alert_of;
use crate::cluster::job::next_turn;
use api::types::plugin::PluginLogEntry;
use context::NodeContext;
use context::settings::running;
use futures::FutureExt as _;
use model::{Collection, Revision, Session};
use raft_store::{Change, ChangeBatch, ChangeFeed, State};
use serde::Serialize;
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

/// The plugins' names, with what each does.
pub const PLUGINS: [(&str, &str); 3] = [
    ("logging", "Keeps the latest sessions, bans and intrusion alerts in each node's memory"),
    ("ip_reputation", "Keeps a list of networks banned"),
    ("webhook", "Posts bans, intrusion alerts and sessions to a URL"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Kind {
    SessionUp,
    SessionDown,
    Ban,
    Unban,
    Alert,
}

#[derive(Debug, Serialize)]
struct Event {
    #[serde(rename = "type")]
    kind: Kind,
    address: String,
    subscriber: Option<String>,
    message: String,
}

impl Event {
    fn all_of<'a>(batch: &'a ChangeBatch, state: &'a State) -> impl Iterator<Item = Self> + 'a {
        batch.changes.iter().filter_map(|change| Self::of(change, batch.revision, state))
    }

    /// Returns the event for a session that has started or ended.
    fn of_session(kind: Kind, session: &Session, verb: &str) -> Self {
        let address = session.address.to_string();
        let name = session.account();
        Self {
            kind,
            message: format!("session of {name} at {address} {verb}"),
            address,
            subscriber: Some(name.to_owned()),
        }
    }

    /// Returns the event for a change, if it has one. `state` may be newer than the change, so a ban's event reports
    /// whether the network is banned now.
    fn of(change: &Change, revision: Revision, state: &State) -> Option<Self> {
        if let Change::SessionUp(session) = change {
            Some(Self::of_session(Kind::SessionUp, session, "started"))
        } else if let Change::SessionDown { session, .. } = change {
            Some(Self::of_session(Kind::SessionDown, session, "ended"))
        } else if let Change::BanChanged(network) = change {
            let (kind, verb) = if state.bans().any(|ban| ban.network == *network) {
                (Kind::Ban, "banned")
            } else {
                (Kind::Unban, "no longer banned")
            };
            Some(Self {
                kind,
                address: network.to_string(),
                subscriber: None,
                message: format!("{network} is {verb}"),
            })
        } else if let Change::DocumentPut { collection: Collection::IdsAlert, key } = change {
            let stored = state.document(Collection::IdsAlert, key)?;
            // Only a new alert is an event. Later writes acknowledge or classify it.
            if stored.created != revision {
                return None;
            }
            let alert = alert_of(key, stored)?;
            let message =
                format!("alert from {} to {}: {}", alert.src_ip, alert.dst_ip, alert.signature_msg);
            Some(Self {
                kind: Kind::Alert,
                address: alert.src_ip.to_string(),
                subscriber: alert.subscriber,
                message,
            })
        } else {
            None
        }
    }
}

/// The latest lines of a plugin's log.
#[derive(Debug, Default)]
pub struct Log(Mutex<VecDeque<PluginLogEntry>>);

impl Log {
    fn add(&self, at: u64, messages: impl Iterator<Item = String>, max: usize) {
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        entries.extend(messages.map(|message| PluginLogEntry { at, message }));
        let excess = entries.len().saturating_sub(max);
        entries.drain(..excess);
    }

    /// Returns the lines, oldest first.
    pub fn entries(&self) -> Vec<PluginLogEntry> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }
}

/// This node's plugins.
#[derive(Debug, Default)]
pub struct Plugins {
    /// The events that `logging` has seen.
    pub logging: Log,
    /// The outcomes of the requests of `webhook`.
    pub webhook: Log,
}

impl Plugins {
    /// Runs the enabled plugins until the store stops.
    pub async fn run(&self, context: &NodeContext) {
        tokio::join!(self.log_events(context), webhook::run(context, &self.webhook));
    }

    async fn log_events(&self, context: &NodeContext) {
        let mut feed: Option<ChangeFeed> = None;
        loop {
            // After the plugin is disabled, one more turn drops the feed and empties the log.
            let was_active = feed.is_some();
            let has_work =
                |state: &State| was_active || running(state).config.plugins.logging.enabled;
            let Some(state) = next_turn(context, &has_work).await else { return };
            let config = running(&state).config.plugins.logging.clone();

            let mut events = Vec::new();
            while let Some(changes) = &mut feed {
                let Some(batch) = changes.next().now_or_never() else { break };
                let Ok(batch) = batch else {
                    // The feed has a gap. A new feed continues at the current state.
                    feed = None;
                    break;
                };
                events.extend(Event::all_of(&batch, &context.store.state()));
            }
            if !config.enabled {
                feed = None;
            } else if feed.is_none() {
                feed = context.store.changes(state.applied()).ok();
            }

            let kept = if config.enabled { config.max_entries as usize } else { 0 };
            let messages = events.into_iter().map(|event| event.message);
            self.logging.add(context.store.now().as_secs(), messages, kept);
        }
    }
}
