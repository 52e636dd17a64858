//! Tunnels of IPsec in the strongSwan of this node, through its interface for programs (VICI): so their keys are in no file.
//!
//! A new owner begins anew with each peer, and says that it is the first contact: the peer then drops the former keys (RFC 7296 §2.4).

use crate::services::charon_socket;
use api::types::config::IpsecTunnelConfig;
use api::types::vpn::IpsecState;
use futures::TryStreamExt as _;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::sync::Mutex;
use tracing::{info, warn};

/// How long strongSwan may take for all that it is asked at a time.
const PATIENCE: Duration = Duration::from_secs(2);

/// Tunnels by id, each with the address at this end.
pub(crate) type Wanted = BTreeMap<String, (Ipv4Addr, IpsecTunnelConfig)>;

#[derive(Debug, Default)]
struct Told {
    /// What strongSwan has taken.
    tunnels: Wanted,
    /// Those that it is to have, with why it has not.
    wanted: BTreeMap<String, Option<String>>,
    /// Whether it is known to have none.
    is_empty: bool,
}

/// The tunnels of one node.
#[derive(Debug, Default)]
pub(crate) struct Ipsec(Mutex<Told>);

struct Charon(rsvici::Client);

#[derive(Deserialize)]
struct Answer {
    success: bool,
    errmsg: Option<String>,
}

#[derive(Deserialize)]
struct Names {
    conns: Vec<String>,
}

#[derive(Deserialize)]
struct IkeSa {
    #[serde(default, rename = "child-sas")]
    children: BTreeMap<String, ChildSa>,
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

/// The settings of a tunnel, as swanctl.conf(5) names them.
fn connection(id: &str, own: Ipv4Addr, tunnel: &IpsecTunnelConfig) -> Value {
    let [ours, theirs] =
        tunnel.networks(own).map(|all| Vec::from_iter(all.iter().map(ToString::to_string)));
    let peer = tunnel.remote_addr;
    let child = json!({
        "local_ts": ours, "remote_ts": theirs, "start_action": "start", "dpd_action": "restart", "close_action": "start",
    });
    json!({ id: {
        "version": "2", "local_addrs": [own], "remote_addrs": [peer], "mobike": "no", "unique": "replace",
        "dpd_delay": "10s", "keyingtries": "0",
        "local": { "auth": "psk", "id": own }, "remote": { "auth": "psk", "id": peer },
        "children": { id: child },
    } })
}

impl Charon {
    async fn of(node: &str) -> Result<Self, String> {
        let client = rsvici::unix::connect(charon_socket(node)).await;
        client.map(Self).map_err(|error| {
            format!("strongSwan does not answer ({error}): `bngctl service list` says how it is")
        })
    }

    async fn ask<T: DeserializeOwned>(&mut self, what: &str, about: Value) -> Result<T, String> {
        self.0.request(what, about).await.map_err(|error| format!("{what}: {error}"))
    }

    async fn order(&mut self, what: &str, about: Value) -> Result<(), String> {
        let Answer { success, errmsg } = self.ask(what, about).await?;
        if success { Ok(()) } else { Err(format!("{what}: {}", errmsg.unwrap_or_default())) }
    }

    /// Makes it have just these; `told` is what it was told before, which it forgets when it ends.
    async fn set(&mut self, wanted: &Wanted, told: &mut Wanted) -> Result<(), String> {
        let Names { conns } = self.ask("get-conns", json!({})).await?;
        told.retain(|id, tunnel| conns.contains(id) && wanted.get(id) == Some(tunnel));
        for id in conns.iter().filter(|id| !told.contains_key(*id)) {
            self.order("unload-conn", json!({ "name": id })).await?;
            // There may be no session, and no key.
            let _ = self
                .order("terminate", json!({ "ike": id, "force": "yes", "timeout": "-1" }))
                .await;
            let _ = self.order("unload-shared", json!({ "id": id })).await;
        }
        for (id, (own, tunnel)) in wanted {
            if told.contains_key(id) {
                continue;
            }
            let key = tunnel.preshared_key.as_ref().map(|key| key.expose());
            let key =
                json!({ "id": id, "type": "IKE", "data": key, "owners": [tunnel.remote_addr] });
            self.order("load-shared", key).await?;
            self.order("load-conn", connection(id, *own, tunnel)).await?;
            told.insert(id.clone(), (*own, tunnel.clone()));
            info!(tunnel = id, "a tunnel is set up");
        }
        Ok(())
    }

    async fn sessions(&mut self) -> Result<Vec<BTreeMap<String, IkeSa>>, String> {
        let all = self.0.stream_request("list-sas", "list-sa", json!({ "noblock": "yes" }));
        all.try_collect().await.map_err(|error| error.to_string())
    }

    /// Begins anew with peers that have refused: strongSwan tries again by itself only where nobody answers.
    async fn insist(&mut self, wanted: &Wanted) -> Result<(), String> {
        let sessions = self.sessions().await?;
        for id in wanted.keys().filter(|id| !sessions.iter().any(|one| one.contains_key(*id))) {
            self.order("initiate", json!({ "ike": id, "child": id, "timeout": "-1" })).await?;
        }
        Ok(())
    }
}

async fn in_time<T>(work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let late = |_| Err("strongSwan does not answer in time".to_owned());
    tokio::time::timeout(PATIENCE, work).await.unwrap_or_else(late)
}

impl Ipsec {
    /// Makes the machine have just these, also after a former process.
    pub(crate) async fn set(&self, node: &str, wanted: &Wanted) {
        let told = &mut *self.0.lock().await;
        if wanted.is_empty() && told.is_empty {
            return;
        }
        let own = wanted.values().next().map(|(own, _)| *own);
        let done = in_time(async {
            dataplane::wireguard::answer_at(own).await.map_err(|error| error.to_string())?;
            let is_as_before = told.tunnels == *wanted;
            let mut charon = match Charon::of(node).await {
                // One that does not run has none.
                Err(_) if wanted.is_empty() => return Ok(()),
                charon => charon?,
            };
            charon.set(wanted, &mut told.tunnels).await?;
            if is_as_before { charon.insist(wanted).await } else { Ok(()) }
        });
        let problem = done.await.err();
        if let Some(why) = &problem
            && told.wanted.values().any(|before| *before != problem)
        {
            warn!(
                event = "TANDEM-TUNNEL-FAILED",
                device = "ipsec",
                why,
                "a tunnel is not set up; trying again"
            );
        }
        told.is_empty = wanted.is_empty() && problem.is_none();
        told.wanted = wanted.keys().map(|id| (id.clone(), problem.clone())).collect();
    }

    /// How those are that this node is to have, by id.
    pub(crate) async fn states(&self, node: &str) -> BTreeMap<String, IpsecState> {
        let wanted = self.0.lock().await.wanted.clone();
        if wanted.is_empty() {
            return BTreeMap::new();
        }
        let sessions = in_time(async { Charon::of(node).await?.sessions().await }).await;
        let state = |(id, problem): (String, Option<String>)| {
            let problem = problem.or_else(|| sessions.as_ref().err().cloned());
            let mut state =
                IpsecState { node: Some(node.to_owned()), problem, ..IpsecState::default() };
            let own = sessions.iter().flatten().filter_map(|one| one.get(&id));
            let mut children = own.flat_map(|ike| ike.children.values());
            if let Some(child) = children.find(|child| child.state == "INSTALLED") {
                (state.is_up, state.bytes_in, state.bytes_out) =
                    (true, child.bytes_in, child.bytes_out);
                state.cipher = Some(format!("{}-{}", child.encr_alg, child.encr_keysize));
                state.spi = u32::from_str_radix(&child.spi_in, 16).ok();
            }
            (id, state)
        };
        wanted.into_iter().map(state).collect()
    }
}
