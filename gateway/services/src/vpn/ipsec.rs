//! IPsec tunnels, loaded into this node's strongSwan over VICI so that their keys are never written to a file.
//!
//! After a failover the new owner renegotiates with INITIAL_CONTACT, which makes each peer drop its old SAs (RFC 7296
//! §2.4).
//!
//! The *owner* is the node that is active for the tunnels' redundancy group. On any other node, no tunnel is desired.

use crate::charon_socket;
use config::IpsecTunnelConfig;
use context::clock;
use futures::TryStreamExt as _;
use model::Tick;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use status::vpn::IpsecState;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::sync::Mutex;
use tracing::{info, warn};

/// Timeout for one round of VICI requests.
const VICI_TIMEOUT: Duration = Duration::from_secs(2);
/// How long strongSwan may take to start. A failure from the first attempt on is logged only after this time.
const STARTUP_GRACE: Duration = Duration::from_secs(30);

/// ESP proposals with Diffie-Hellman groups, for peers that require PFS at a rekey, and strongSwan's own without.
const ESP_PROPOSALS: [&str; 3] = [
    "aes256gcm16-aes128gcm16-ecp256-ecp384-ecp521-curve25519-modp2048-modp3072-modp4096",
    "aes256-aes128-sha256-sha384-sha512-sha1-ecp256-ecp384-ecp521-curve25519-modp2048-modp3072-modp4096",
    "default",
];
const NO_CHILD_SA: &str = "IKE is up, but the peer accepts no child SA: compare the networks and ESP proposals of both ends";

/// Tunnels by ID, each with its local address.
pub(crate) type TunnelMap = BTreeMap<String, (Ipv4Addr, IpsecTunnelConfig)>;

#[derive(Debug, Default)]
struct LoadedState {
    /// The tunnels loaded into strongSwan.
    tunnels: TunnelMap,
    /// The desired tunnels, each with its last error.
    desired: BTreeMap<String, Option<String>>,
    /// Whether strongSwan is known to have no tunnels.
    is_empty: bool,
    failures: FailureLog,
}

/// Decides which failures are logged, since every round repeats them.
#[derive(Debug, Default)]
struct FailureLog {
    /// When the first of the consecutive failures happened.
    since: Option<Tick>,
    /// The last of those failures that was logged.
    logged: Option<String>,
}

impl FailureLog {
    /// Records a failure and returns whether to log it. `was_working` says that the previous round had tunnels and
    /// succeeded.
    fn record(&mut self, problem: &str, was_working: bool, now: Tick) -> bool {
        let since = *self.since.get_or_insert(now);
        let may_be_starting =
            !was_working && self.logged.is_none() && now.since(since) < STARTUP_GRACE;
        if may_be_starting || self.logged.as_deref() == Some(problem) {
            return false;
        }
        self.logged = Some(problem.to_owned());
        true
    }
}

/// The IPsec tunnels of this node.
#[derive(Debug, Default)]
pub(crate) struct Ipsec(Mutex<LoadedState>);

/// A failure to configure or query strongSwan.
#[derive(Debug, thiserror::Error)]
enum IpsecError {
    #[error("strongSwan does not answer ({0}); check `bngctl service list`")]
    Connect(std::io::Error),
    #[error("strongSwan does not answer in time")]
    Timeout,
    #[error("{name}: {error}")]
    Request { name: &'static str, error: rsvici::Error },
    #[error("{name}: {message}")]
    Rejected { name: &'static str, message: String },
    #[error(transparent)]
    ListSas(rsvici::Error),
    #[error(transparent)]
    EndpointAddress(#[from] dataplane::DataplaneError),
}

struct Charon(rsvici::Client);

#[derive(Deserialize)]
struct CommandResponse {
    success: bool,
    errmsg: Option<String>,
}

#[derive(Deserialize)]
struct ConnectionNames {
    conns: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct IkeSa {
    state: String,
    #[serde(rename = "child-sas")]
    children: BTreeMap<String, ChildSa>,
    tasks_active: Vec<String>,
    tasks_queued: Vec<String>,
}

impl IkeSa {
    /// Whether it is established without a child SA, and is not negotiating one.
    fn is_childless(&self) -> bool {
        let is_negotiating = self
            .tasks_active
            .iter()
            .chain(&self.tasks_queued)
            .any(|task| task.starts_with("CHILD_"));
        self.state == "ESTABLISHED" && self.children.is_empty() && !is_negotiating
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct ChildSa {
    state: String,
    spi_in: String,
    encr_alg: String,
    encr_keysize: String,
    bytes_in: u64,
    bytes_out: u64,
}

/// Summarizes a tunnel's SAs. If both ends initiate at once it has several child SAs, and each end may send on any.
fn tunnel_state(sessions: &[&IkeSa]) -> IpsecState {
    let children = sessions.iter().flat_map(|ike| ike.children.values());
    let installed = children.filter(|child| child.state == "INSTALLED");
    let Some(busiest) = installed.clone().max_by_key(|child| child.bytes_in) else {
        let is_childless = sessions.iter().any(|ike| ike.is_childless());
        return IpsecState {
            problem: if is_childless { Some(NO_CHILD_SA.to_owned()) } else { None },
            ..IpsecState::default()
        };
    };
    IpsecState {
        is_up: true,
        bytes_in: installed.clone().map(|child| child.bytes_in).sum(),
        bytes_out: installed.map(|child| child.bytes_out).sum(),
        cipher: Some(format!("{}-{}", busiest.encr_alg, busiest.encr_keysize)),
        spi: u32::from_str_radix(&busiest.spi_in, 16).ok(),
        ..IpsecState::default()
    }
}

/// Returns a tunnel's connection settings, named as in swanctl.conf(5).
fn connection(id: &str, own: Ipv4Addr, tunnel: &IpsecTunnelConfig) -> Value {
    let [ours, theirs] =
        tunnel.networks(own).map(|all| Vec::from_iter(all.iter().map(ToString::to_string)));
    let peer = tunnel.remote_addr;
    let child = json!({
        "local_ts": ours, "remote_ts": theirs, "start_action": "start", "dpd_action": "restart", "close_action": "start",
        "esp_proposals": ESP_PROPOSALS,
    });
    json!({ id: {
        "version": "2", "local_addrs": [own], "remote_addrs": [peer], "mobike": "no", "unique": "replace",
        "dpd_delay": "10s", "keyingtries": "0",
        "local": { "auth": "psk", "id": own }, "remote": { "auth": "psk", "id": peer },
        "children": { id: child },
    } })
}

impl Charon {
    async fn connect(node: &str) -> Result<Self, IpsecError> {
        let client = rsvici::unix::connect(charon_socket(node)).await;
        client.map(Self).map_err(IpsecError::Connect)
    }

    async fn request<T: DeserializeOwned>(
        &mut self,
        name: &'static str,
        arguments: Value,
    ) -> Result<T, IpsecError> {
        self.0.request(name, arguments).await.map_err(|error| IpsecError::Request { name, error })
    }

    async fn command(&mut self, name: &'static str, arguments: Value) -> Result<(), IpsecError> {
        let CommandResponse { success, errmsg } = self.request(name, arguments).await?;
        if success {
            Ok(())
        } else {
            Err(IpsecError::Rejected { name, message: errmsg.unwrap_or_default() })
        }
    }

    /// Loads exactly the `desired` tunnels. `loaded` tracks what was loaded, which strongSwan loses when it restarts.
    async fn set(&mut self, desired: &TunnelMap, loaded: &mut TunnelMap) -> Result<(), IpsecError> {
        let ConnectionNames { conns } = self.request("get-conns", json!({})).await?;
        loaded.retain(|id, tunnel| conns.contains(id) && desired.get(id) == Some(tunnel));
        // Unload the tunnels that were removed or changed, and those of an earlier process.
        for id in conns.iter().filter(|id| !loaded.contains_key(*id)) {
            self.command("unload-conn", json!({ "name": id })).await?;
            // The SA or the key may not exist.
            let _ = self
                .command("terminate", json!({ "ike": id, "force": "yes", "timeout": "-1" }))
                .await;
            let _ = self.command("unload-shared", json!({ "id": id })).await;
        }

        for (id, (own, tunnel)) in desired {
            if loaded.contains_key(id) {
                continue;
            }
            let key = tunnel.preshared_key.as_ref().map(|key| key.expose());
            let key =
                json!({ "id": id, "type": "IKE", "data": key, "owners": [tunnel.remote_addr] });
            self.command("load-shared", key).await?;
            self.command("load-conn", connection(id, *own, tunnel)).await?;
            loaded.insert(id.clone(), (*own, tunnel.clone()));
            info!(tunnel = id, "tunnel configured");
        }
        Ok(())
    }

    async fn sessions(&mut self) -> Result<Vec<BTreeMap<String, IkeSa>>, IpsecError> {
        let all = self.0.stream_request("list-sas", "list-sa", json!({ "noblock": "yes" }));
        all.try_collect().await.map_err(IpsecError::ListSas)
    }

    /// Initiates the tunnels that have no child SA. strongSwan retries after timeouts, but not after a rejection.
    async fn initiate_missing(&mut self, desired: &TunnelMap) -> Result<(), IpsecError> {
        let sessions = self.sessions().await?;
        for id in desired.keys() {
            let lacks_child =
                sessions.iter().filter_map(|by_id| by_id.get(id)).all(IkeSa::is_childless);
            if lacks_child {
                self.command("initiate", json!({ "ike": id, "child": id, "timeout": "-1" }))
                    .await?;
            }
        }
        Ok(())
    }
}

async fn with_timeout<T>(
    work: impl Future<Output = Result<T, IpsecError>>,
) -> Result<T, IpsecError> {
    tokio::time::timeout(VICI_TIMEOUT, work).await.unwrap_or(Err(IpsecError::Timeout))
}

impl Ipsec {
    /// Reconciles strongSwan with `desired`, including tunnels left by an earlier process. The caller repeats this
    /// every few seconds, which retries whatever has failed.
    pub(crate) async fn set(&self, node: &str, desired: &TunnelMap) {
        let loaded = &mut *self.0.lock().await;
        // A node without tunnels need not ask strongSwan in every round. `is_empty` starts as false, so the first round
        // still unloads what an earlier process has left.
        if desired.is_empty() && loaded.is_empty {
            return;
        }

        // All tunnels have the same local address, the VPN endpoint. strongSwan needs it on an interface, so it is put
        // on loopback. `None` removes it from a node that has no tunnels.
        let own = desired.values().next().map(|(own, _)| *own);
        let result = with_timeout(async {
            dataplane::wireguard::set_endpoint_address(own).await?;
            let is_unchanged = loaded.tunnels == *desired;
            let mut charon = match Charon::connect(node).await {
                // A stopped strongSwan has no tunnels.
                Err(_) if desired.is_empty() => return Ok(()),
                charon => charon?,
            };
            charon.set(desired, &mut loaded.tunnels).await?;
            // A tunnel that was just loaded starts by itself, so missing tunnels are initiated only in a round without
            // changes.
            if is_unchanged { charon.initiate_missing(desired).await } else { Ok(()) }
        });
        let problem = result.await.err().map(|error| error.to_string());

        // A node that neither has nor had a tunnel has no failed tunnel to report.
        let has_tunnels = !desired.is_empty() || !loaded.desired.is_empty();
        if let Some(why) = &problem
            && has_tunnels
        {
            let was_working = loaded.desired.values().any(Option::is_none);
            if loaded.failures.record(why, was_working, clock::now()) {
                warn!(
                    event = "TANDEM-TUNNEL-FAILED",
                    device = "ipsec",
                    why,
                    "cannot configure a tunnel; retrying"
                );
            }
        } else {
            loaded.failures = FailureLog::default();
        }
        loaded.is_empty = desired.is_empty() && problem.is_none();
        loaded.desired = desired.keys().map(|id| (id.clone(), problem.clone())).collect();
    }

    /// Returns the state of this node's tunnels, by ID.
    pub(crate) async fn states(&self, node: &str) -> BTreeMap<String, IpsecState> {
        let desired = self.0.lock().await.desired.clone();
        if desired.is_empty() {
            return BTreeMap::new();
        }
        let sessions = with_timeout(async { Charon::connect(node).await?.sessions().await }).await;
        let mut states = BTreeMap::new();
        for (id, problem) in desired {
            let problem = problem.or_else(|| sessions.as_ref().err().map(ToString::to_string));
            let own: Vec<_> = sessions.iter().flatten().filter_map(|one| one.get(&id)).collect();
            let state = tunnel_state(&own);
            let state = IpsecState {
                node: Some(node.to_owned()),
                problem: problem.or(state.problem),
                ..state
            };
            states.insert(id, state);
        }
        states
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counters_cover_all_child_sas_of_a_tunnel() {
        let sa = |spi: &str, bytes_in: u64, bytes_out: u64| -> IkeSa {
            let child = json!({ "state": "INSTALLED", "spi-in": spi, "bytes-in": bytes_in, "bytes-out": bytes_out });
            let ike = json!({ "state": "ESTABLISHED", "child-sas": { "site": child } });
            serde_json::from_value(ike).unwrap()
        };
        let state = tunnel_state(&[&sa("0a", 0, 0), &sa("0b", 84, 0), &sa("0c", 0, 168)]);
        assert_eq!(
            (state.is_up, state.bytes_in, state.bytes_out, state.spi),
            (true, 84, 168, Some(0x0b))
        );
    }

    #[test]
    fn a_failure_from_the_first_attempt_is_logged_once_after_the_startup_grace() {
        let mut failures = FailureLog::default();
        let rows = [
            (0, "no socket", false),
            (3_000, "refused", false),
            (29_999, "refused", false),
            (30_000, "refused", true),
            (33_000, "refused", false),
            (36_000, "rejected", true),
        ];
        for (ms, problem, is_logged) in rows {
            assert_eq!(failures.record(problem, false, Tick::from_ms(ms)), is_logged, "at {ms} ms");
        }
    }

    #[test]
    fn a_failure_of_working_tunnels_is_logged_at_once() {
        assert!(FailureLog::default().record("refused", true, Tick::ZERO));
    }
}
