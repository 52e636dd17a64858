//! RADIUS servers of subscribers. The engines are in the crate `radius`; here are their sockets, their clock, and the way
//! into the log.
//!
//! | what | who does it |
//! |---|---|
//! | logins, interim updates, idle timeouts | the owner of the session's group |
//! | beginnings and ends of sessions | one node for the whole cluster, see `accounting.rs` |
//! | session timeouts | the log itself, as for leases |
//! | changes and ends that others ask for | whichever data node they ask |

mod accounting;
mod client;
mod coa;
mod courier;
mod days;
mod login;
mod names;
mod sessions;
mod socket;
mod status;

use crate::peer::NodeContext;
use crate::settings::{RUNNING, settings};
use crate::subscribers::access::EventCounters;
use crate::subscribers::counters::Traffic;
use crate::subscribers::counters::last::LastCounts;
use crate::subscribers::proposer::LogClient;
use crate::supervisor;
use ::radius::{AttributeId, Config, Server};
use api::types::config::{RadiusConfig, RadiusServerConfig};
use client::{Client, Purpose};
use model::{Collection, Revision};
pub use names::usage;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;

/// Ports of RFC 2865 and RFC 2866.
const AUTHENTICATION_PORT: u16 = 1812;
const ACCOUNTING_PORT: u16 = 1813;

/// RADIUS on one node.
pub struct Radius {
    local: NodeContext,
    traffic: Arc<Traffic>,
    last: LastCounts,
    counters: Arc<EventCounters>,
    setup: watch::Sender<Arc<Setup>>,
    /// Attributes that were told of, with their values: each server sends them again and again.
    told: Mutex<BTreeSet<(AttributeId, String)>>,
    /// Proposes what became of accounting records.
    client: LogClient,
}

/// What the configuration of now asks for.
#[derive(Default)]
struct Setup {
    config: RadiusConfig,
    authentication: Option<Client>,
    accounting: Option<Client>,
}

impl Radius {
    /// Starts with the configuration, and follows it.
    #[must_use]
    pub fn start(
        local: NodeContext,
        traffic: Arc<Traffic>,
        last: LastCounts,
        counters: Arc<EventCounters>,
    ) -> Arc<Self> {
        let (setup, told) = (watch::Sender::default(), Mutex::default());
        let client = LogClient::new();
        let this = Arc::new(Self { local, traffic, last, counters, setup, told, client });
        supervisor::keep(this.clone().follow_settings());
        if this.local.dataplane.is_some() {
            tokio::spawn(accounting::run(this.clone()));
            tokio::spawn(sessions::run(this.clone()));
            tokio::spawn(coa::run(this.clone()));
        }
        this
    }

    async fn follow_settings(self: Arc<Self>) {
        let store = &self.local.store;
        let mut applied = store.applied();
        let mut seen: Option<Option<Revision>> = None;
        loop {
            applied.borrow_and_update();
            let state = store.state();
            let document = state.document(Collection::Config, RUNNING).map(|d| d.modified);
            if seen != Some(document) {
                seen = Some(document);
                self.set_up(settings(&state).radius);
            }
            if applied.changed().await.is_err() {
                return;
            }
        }
    }

    /// Makes the clients anew when something of theirs has changed. What was under way at the old ones is asked again by
    /// whoever waits for it.
    fn set_up(&self, config: RadiusConfig) {
        let old = self.setup.borrow().clone();
        if old.config == config {
            return;
        }
        let start = |purpose, config| Client::start(purpose, config, self.counters.clone());
        let authentication = if old.config.authentication == config.authentication {
            old.authentication.clone()
        } else {
            authentication(&config).map(|config| start(Purpose::Authentication, config))
        };
        let accounting = if old.config.accounting == config.accounting {
            old.accounting.clone()
        } else {
            accounting(&config).map(|config| start(Purpose::Accounting, config))
        };
        self.setup.send_replace(Arc::new(Setup { config, authentication, accounting }));
    }
}

fn servers(all: &BTreeMap<String, RadiusServerConfig>, port: u16) -> Option<Vec<Server>> {
    let server = |server: &RadiusServerConfig| {
        Some(Server { address: server.socket(port)?, secret: server.secret.clone() })
    };
    let servers: Vec<Server> = all.values().filter_map(server).collect();
    (!servers.is_empty()).then_some(servers)
}

fn authentication(config: &RadiusConfig) -> Option<Config> {
    let config = &config.authentication;
    let timeout = Duration::from_secs(config.timeout_s.into());
    let servers = servers(&config.servers, AUTHENTICATION_PORT)?;
    let (attempts, status_server, unsigned) =
        (config.tries, config.status_server, config.unsigned_answers);
    Some(Config { timeout, attempts, status_server, unsigned, ..Config::authentication(servers) })
}

fn accounting(config: &RadiusConfig) -> Option<Config> {
    let config = &config.accounting;
    let timeout = Duration::from_secs(config.timeout_s.into());
    let servers = servers(&config.servers, ACCOUNTING_PORT)?;
    let (attempts, status_server) = (config.tries, config.status_server);
    Some(Config { timeout, attempts, status_server, ..Config::accounting(servers) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn status_requests_go_only_where_the_configuration_wants_them() {
        let server = json!({"address": "192.0.2.10", "secret": "shared with it"});
        for (logins, records) in [(true, false), (false, true)] {
            let radius = json!({
                "authentication": {"servers": {"a": server}, "status_server": logins},
                "accounting": {"servers": {"a": server}, "status_server": records},
            });
            let config: RadiusConfig = serde_json::from_value(radius).unwrap();
            let asks = |config: Option<Config>| config.unwrap().status_server;
            assert_eq!(asks(authentication(&config)), logins);
            assert_eq!(asks(accounting(&config)), records);
        }
        let usual = RadiusConfig::default();
        assert!(!usual.authentication.status_server && !usual.accounting.status_server);
    }
}
