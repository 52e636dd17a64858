//! RADIUS for subscribers: connects the state machines of the `radius` crate to sockets, the clock and the Raft log.
//!
//! | Task | Runs on |
//! |---|---|
//! | Access-Request, Interim-Update, checkpoints, idle timeout, quotas | the owner of the session's group |
//! | Accounting Start and Stop | one node for the whole cluster, see `accounting.rs` |
//! | Session-Timeout | the Raft state machine, as for leases |
//! | CoA and Disconnect-Request | the data node that receives it |

pub mod accept;
mod accounting;
mod attributes;
mod checkpoints;
mod client;
mod coa;
mod daily_usage;
pub mod dynamic;
mod evidence;
mod fallback;
mod login;
mod nas;
pub mod quota;
mod sender;
pub(crate) mod sessions;
mod socket;
mod status;
mod table;
mod test_login;
pub mod unusable;

pub use self::status::ServerState;
use crate::access::EventCounters;
use crate::counters::Traffic;
use crate::counters::last::LastCounts;
use crate::proposer::LogClient;
use ::radius::{AttributeId, Config, Server};
pub(crate) use attributes::identity;
pub use attributes::{from_log as accounting_record, usage};
use client::Client;
pub use client::Purpose;
use config::radius::{ACCOUNTING_PORT, AUTHENTICATION_PORT};
use config::{RadiusConfig, RadiusServerConfig};
use context::settings::{RUNNING, settings};
use context::{NodeContext, supervisor};
pub use evidence::{Evidence, Reachability, TestResult};
use model::{Collection, Revision};
pub(crate) use nas::{nas_group, nas_source};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
pub use table::table_errors;
pub use test_login::unknown_user;
use tokio::sync::watch;

/// The RADIUS clients and CoA server of one node.
pub struct Radius {
    context: NodeContext,
    traffic: Arc<Traffic>,
    last: LastCounts,
    counters: Arc<EventCounters>,
    setup: watch::Sender<Arc<Setup>>,
    /// Unusable attributes and values that were already logged, since servers repeat them.
    logged_attributes: Mutex<BTreeSet<(AttributeId, String)>>,
    /// Client identity for accounting updates in the Raft log.
    client: LogClient,
    last_replies: Mutex<fallback::LastReplies>,
    /// Slots for requests that this node sends for others.
    relayed: tokio::sync::Semaphore,
}

/// The current RADIUS configuration and its clients.
#[derive(Default)]
struct Setup {
    config: RadiusConfig,
    authentication: Option<Client>,
    accounting: Option<Client>,
}

impl Radius {
    /// Starts the RADIUS tasks, which follow the running configuration.
    #[must_use]
    pub fn start(
        context: NodeContext,
        traffic: Arc<Traffic>,
        last: LastCounts,
        counters: Arc<EventCounters>,
    ) -> Arc<Self> {
        let this = Arc::new(Self {
            context,
            traffic,
            last,
            counters,
            setup: watch::Sender::default(),
            logged_attributes: Mutex::default(),
            client: LogClient::new(),
            last_replies: Mutex::default(),
            relayed: tokio::sync::Semaphore::new(nas::RELAYED_MAX),
        });
        supervisor::spawn_vital(this.clone().follow_settings());
        if this.context.dataplane.is_some() {
            let tasks = &this.context.tasks;
            tasks.spawn("RADIUS accounting", this.clone(), accounting::run);
            tasks.spawn("session timers", this.clone(), sessions::run);
            tasks.spawn("quotas", this.clone(), quota::check_logins);
            tasks.spawn("CoA", this.clone(), coa::run);
            tasks.spawn("RADIUS fallback", this.clone(), fallback::remember);
        }
        this
    }

    async fn follow_settings(self: Arc<Self>) {
        let store = &self.context.store;
        let mut applied = store.applied();
        let mut seen: Option<Option<Revision>> = None;
        loop {
            applied.borrow_and_update();
            let state = store.state();
            let document = state.document(Collection::Config, RUNNING).map(|d| d.modified);
            if seen != Some(document) {
                seen = Some(document);
                self.reconfigure(settings(&state).radius);
            }
            if applied.changed().await.is_err() {
                return;
            }
        }
    }

    /// Recreates each client whose settings changed. Callers retry the requests that were outstanding on the old one.
    fn reconfigure(&self, config: RadiusConfig) {
        let old = self.setup.borrow().clone();
        if old.config == config {
            return;
        }
        let route = self.route(&config);
        let same_source = nas_source(&old.config) == nas_source(&config);
        let same_table = old.config.attributes == config.attributes;

        let keeps_authentication =
            same_source && same_table && old.config.authentication == config.authentication;
        let authentication = if keeps_authentication {
            old.authentication.clone()
        } else {
            authentication(&config).map(|config| {
                Client::start(Purpose::Authentication, config, route.clone(), self.counters.clone())
            })
        };
        // The accounting client does not use the attribute table.
        let accounting = if same_source && old.config.accounting == config.accounting {
            old.accounting.clone()
        } else {
            accounting(&config).map(|config| {
                Client::start(Purpose::Accounting, config, route, self.counters.clone())
            })
        };
        self.setup.send_replace(Arc::new(Setup { config, authentication, accounting }));
    }

    /// Returns the route of requests, or `None` on a node that has neither the NAS address nor tunnels.
    fn route(&self, config: &RadiusConfig) -> Option<nas::Route> {
        if !self.context.has_kernel() {
            return None;
        }
        Some(nas::Route { context: self.context.clone(), nas_address: nas_source(config) })
    }
}

fn servers(all: &BTreeMap<String, RadiusServerConfig>, port: u16) -> Option<Vec<Server>> {
    let servers: Vec<Server> = all
        .values()
        .filter_map(|server| {
            Some(Server { address: server.socket(port)?, secret: server.secret.clone() })
        })
        .collect();
    if servers.is_empty() { None } else { Some(servers) }
}

fn authentication(config: &RadiusConfig) -> Option<Config> {
    let table = table::mappings(config);
    let config = &config.authentication;
    let timeout = Duration::from_secs(config.timeout_s.into());
    let servers = servers(&config.servers, AUTHENTICATION_PORT)?;
    Some(Config {
        timeout,
        attempts: config.tries,
        status_server: config.status_server,
        unsigned: config.unsigned_answers,
        table,
        ..Config::authentication(servers)
    })
}

fn accounting(config: &RadiusConfig) -> Option<Config> {
    let config = &config.accounting;
    let timeout = Duration::from_secs(config.timeout_s.into());
    let servers = servers(&config.servers, ACCOUNTING_PORT)?;
    Some(Config {
        timeout,
        attempts: config.tries,
        status_server: config.status_server,
        ..Config::accounting(servers)
    })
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
            let sends_status = |config: Option<Config>| config.unwrap().status_server;
            assert_eq!(sends_status(authentication(&config)), logins);
            assert_eq!(sends_status(accounting(&config)), records);
        }
        let defaults = RadiusConfig::default();
        assert!(!defaults.authentication.status_server && !defaults.accounting.status_server);
    }
}
