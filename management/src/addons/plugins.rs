//! The built-in plugins `logging` and `webhook`, which follow the cluster's changes. See `bans` for `ip_reputation`.

use crate::addons::ids::alert_of;
use crate::cluster::job::{leads, next_turn};
use crate::outbound::{call, trusting_client};
use api::types::config::{PluginsConfig, WebhookPluginConfig};
use api::types::plugin::PluginLogEntry;
use futures::FutureExt as _;
use gateway::context::NodeContext;
use gateway::settings::running;
use model::{Collection, Session};
use raft_store::{Change, State};
use serde::Serialize;
use serde_json::json;
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The plugins' names, with what each does.
pub const PLUGINS: [(&str, &str); 3] = [
    ("logging", "Keeps the latest sessions, bans and intrusion alerts in each node's memory"),
    ("ip_reputation", "Keeps a list of networks banned"),
    ("webhook", "Posts bans, intrusion alerts and sessions to a URL"),
];
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of events in the request of one second. Further ones are only counted.
const POSTED_MAX: usize = 1000;
const WEBHOOK_LOG_MAX: usize = 100;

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
    fn of(change: &Change, state: &State) -> Option<Self> {
        let of_session = |kind, session: &Session, verb| {
            let (address, name) = (session.address.to_string(), session.account());
            Self {
                kind,
                message: format!("session of {name} at {address} {verb}"),
                address,
                subscriber: Some(name.to_owned()),
            }
        };
        if let Change::SessionUp(session) = change {
            Some(of_session(Kind::SessionUp, session, "started"))
        } else if let Change::SessionDown { session, .. } = change {
            Some(of_session(Kind::SessionDown, session, "ended"))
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
            let alert = alert_of(
                key,
                state
                    .document(Collection::IdsAlert, key)
                    .filter(|stored| stored.created == stored.modified)?,
            )?;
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

    fn is_posted(&self, config: &WebhookPluginConfig) -> bool {
        if matches!(self.kind, Kind::SessionUp | Kind::SessionDown) {
            config.notify_on_connection
        } else {
            config.notify_on_block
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

fn is_active(config: &PluginsConfig) -> bool {
    config.logging.enabled || config.webhook.enabled
}

async fn post(config: &WebhookPluginConfig, at: u64, events: &[&Event]) -> String {
    let (sent, left) = events.split_at(events.len().min(POSTED_MAX));
    let request = async {
        let url = config.url.as_ref().map_or("", model::Secret::expose);
        call(
            trusting_client(REQUEST_TIMEOUT, "")?
                .post(url)
                .json(&json!({ "at": at, "events": sent, "skipped": left.len() })),
        )
        .await
    };
    match request.await {
        Ok(_) => format!("posted {} events", sent.len()),
        Err(why) => format!("lost {} events: {why}", events.len()),
    }
}

impl Plugins {
    /// Follows the changes while a plugin is enabled, until the store stops.
    pub async fn run(&self, context: &NodeContext) {
        let mut feed = None;
        loop {
            let was_active = feed.is_some();
            let has_work = |state: &State| was_active || is_active(&running(state).config.plugins);
            let Some(state) = next_turn(context, &has_work).await else { return };
            let (config, now) =
                (running(&state).config.plugins.clone(), context.store.now().as_secs());
            let mut events = Vec::new();
            while let Some(batch) = feed
                .as_mut()
                .and_then(|feed: &mut raft_store::ChangeFeed| feed.next().now_or_never())
            {
                let Ok(batch) = batch else {
                    feed = None;
                    break;
                };
                let state = context.store.state();
                events.extend(batch.changes.iter().filter_map(|change| Event::of(change, &state)));
            }
            feed = feed
                .or_else(|| context.store.changes(state.applied()).ok())
                .filter(|_| is_active(&config));
            drop(state);
            let kept = if config.logging.enabled { config.logging.max_entries as usize } else { 0 };
            self.logging.add(now, events.iter().map(|event| event.message.clone()), kept);
            let posted: Vec<_> =
                events.iter().filter(|event| event.is_posted(&config.webhook)).collect();
            if config.webhook.enabled && !posted.is_empty() && leads(context) {
                self.webhook.add(
                    now,
                    [post(&config.webhook, now, &posted).await].into_iter(),
                    WEBHOOK_LOG_MAX,
                );
            }
        }
    }
}
