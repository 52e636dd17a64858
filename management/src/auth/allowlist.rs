//! Enforcement of `api.allowed`: the networks that may reach the console, the API and `/metrics`.
//!
//! The listeners drop the connections of other hosts before TLS ([`Connections`]). [`guard`] judges what only a request
//! can show: the client behind a reverse proxy, and a new node that asks to be admitted.

use super::connections::Connections;
use crate::audit::Actor;
use api::ApiError;
use api::types::config::ApiConfig;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use context::settings::{running, version};
use gateway::member::Member;
use ipnet::IpNet;
use model::{ClusterId, Revision};
use raft_store::files::write_private;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use tracing::warn;

/// The file in the data directory that holds the list for the time in which the store is not open.
const SAVED_FILE: &str = "api-allowed.json";
/// The only request that a new node sends before it is a member.
const ADMIT_PATH: &str = "/api/v1/cluster/admit";

tokio::task_local! {
    /// The client that a reverse proxy names for the current request. The console calls the API with requests of its
    /// own, which would lose the header.
    static FORWARDED_FOR: Option<IpAddr>;
}

/// The clients that may use the API. The default allows the private networks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Allowlist {
    networks: Vec<IpNet>,
    members: BTreeSet<IpAddr>,
    /// Whether a join token is waiting for its node, whose address is not known yet.
    #[serde(skip)]
    expects_node: bool,
}

impl Default for Allowlist {
    fn default() -> Self {
        let networks = ApiConfig::PRIVATE_NETWORKS.into();
        Self { networks, members: BTreeSet::new(), expects_node: false }
    }
}

/// Returns the networks that may connect to a cluster with this configuration and state.
pub(crate) fn networks(config: &ApiConfig, state: &raft_store::State) -> Vec<IpNet> {
    // The end of the upgrade lists an upgraded site's operators. Until then, they must be able to finish it.
    if config.allowed.is_empty() && state.level() < raft_store::LEVEL_SAFE_DEFAULTS {
        return ApiConfig::ALL_NETWORKS.into();
    }
    config.allowed_networks()
}

impl Allowlist {
    /// Returns the list that `config` gives in a cluster with this state.
    fn new(config: &ApiConfig, state: &raft_store::State) -> Self {
        let sockets =
            state.nodes().flat_map(|node| [node.api_addr, node.raft_addr, node.lease_addr]);
        Self {
            networks: networks(config, state),
            members: sockets.map(|socket| socket.ip().to_canonical()).collect(),
            expects_node: state.join_tokens().next().is_some(),
        }
    }

    /// Returns whether `address` is this host or another member.
    fn is_member(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        address.is_loopback() || self.members.contains(&address)
    }

    /// Returns whether a client at `address` may use the API.
    pub(super) fn permits(&self, address: IpAddr) -> bool {
        // A listener on `[::]` sees an IPv4 client as `::ffff:a.b.c.d`.
        let address = address.to_canonical();
        self.is_member(address) || self.networks.iter().any(|network| network.contains(&address))
    }

    /// Returns whether any host may connect in order to ask for admission to the cluster.
    pub(super) fn expects_node(&self) -> bool {
        self.expects_node
    }

    /// Returns the address by which a request from `peer` is judged.
    ///
    /// A reverse proxy on a member must not pass that member's exemption on to the whole Internet, so its client counts.
    /// A forged header gains nothing, since the member is allowed anyway. A proxy elsewhere is judged by its own address.
    fn client(&self, peer: IpAddr, forwarded_for: Option<IpAddr>) -> IpAddr {
        match forwarded_for {
            Some(client) if self.is_member(peer) => client.to_canonical(),
            Some(_) | None => peer.to_canonical(),
        }
    }
}

/// Refuses a configuration under which the actor who commits it could no longer connect.
pub(crate) fn check_not_locked_out(
    actor: &Actor,
    config: &ApiConfig,
    state: &raft_store::State,
) -> Result<(), ApiError> {
    let Some(peer) = actor.address() else { return Ok(()) };
    let forwarded_for = FORWARDED_FOR.try_with(|client| *client).ok().flatten();
    let list = Allowlist::new(config, state);
    let client = list.client(peer, forwarded_for);
    if list.permits(client) {
        return Ok(());
    }
    let why = format!(
        "would lock you out, since it lacks your address {client}. Add that address. To leave it out on purpose, commit \
         with a confirmation timeout (`bngctl config commit-confirm`, or `confirm_s` in the API), and confirm from an \
         allowed address or on a node"
    );
    Err(ApiError::invalid("api.allowed", why))
}

/// Returns the last address in `X-Forwarded-For`. The proxy has added that one, and the client may have sent the others.
fn last_forwarded(headers: &HeaderMap) -> Option<IpAddr> {
    let value = headers.get_all("x-forwarded-for").iter().next_back()?;
    let text = String::from_utf8_lossy(value.as_bytes());
    let last = text.rsplit(',').next().unwrap_or_default().trim();
    // An entry that is no address must not fall back on the proxy's own exemption.
    Some(last.parse().unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)))
}

/// Middleware that answers a client outside the list with an empty 403, and closes its connection.
pub async fn guard(
    State(connections): State<Connections>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    request: Request,
    next: Next,
) -> Response {
    let list = connections.allowlist();
    let forwarded_for = last_forwarded(request.headers());
    let is_joining = list.expects_node() && request.uri().path() == ADMIT_PATH;
    if is_joining || list.permits(list.client(peer.ip(), forwarded_for)) {
        return FORWARDED_FOR.scope(forwarded_for, next.run(request)).await;
    }
    connections.count_not_allowed();
    (StatusCode::FORBIDDEN, [(header::CONNECTION, "close")]).into_response()
}

/// The content of [`SAVED_FILE`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Saved {
    cluster: ClusterId,
    /// The version of the configuration that has this list.
    version: Option<Revision>,
    list: Allowlist,
}

impl Saved {
    fn read(data_dir: &Path) -> io::Result<Self> {
        Ok(serde_json::from_slice(&std::fs::read(data_dir.join(SAVED_FILE))?)?)
    }

    async fn write(&self, data_dir: &Path) -> io::Result<()> {
        let path = data_dir.join(SAVED_FILE);
        let bytes = serde_json::to_vec(self)?;
        tokio::task::spawn_blocking(move || write_private(&path, &bytes)).await?
    }
}

/// Returns the list that a member enforced last. It applies while the node starts, or cannot open its store.
#[must_use]
pub fn saved(data_dir: &Path) -> Allowlist {
    match Saved::read(data_dir) {
        Ok(saved) => saved.list,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Allowlist::default(),
        Err(error) => {
            warn!(%error, "cannot read {SAVED_FILE}; only this host can connect to the API until the store is open");
            let loopback = IpNet::from(IpAddr::V4(Ipv4Addr::LOCALHOST));
            Allowlist { networks: vec![loopback], ..Allowlist::default() }
        }
    }
}

/// Keeps the listeners' list and its saved copy equal to the replicated state, until the store stops.
pub async fn follow(member: &Member, connections: &Connections) {
    let store = &member.context.store;
    let data_dir = &member.context.config.data_dir;
    let cluster = &member.identity.cluster_id;
    let mut saved = Saved::read(data_dir).ok().filter(|saved| saved.cluster == *cluster);
    let mut applied = store.applied();

    // A node that replays its log, or has rejoined with an empty store, passes through older configurations. Those may
    // allow more than the saved list. The log's position counts, not the configuration's version: a forced recovery can
    // lose the saved version for good, but continues at a higher revision.
    let newest = saved.as_ref().and_then(|saved| saved.version);
    if applied.wait_for(|_| Some(store.state().applied()) >= newest).await.is_err() {
        return;
    }

    let mut config = ApiConfig::default();
    let mut config_version = None;
    loop {
        // This runs after every log entry, and few of them change the configuration.
        let state = store.state();
        if version(&state) != config_version {
            config_version = version(&state);
            config = running(&state).config.api.clone();
        }
        let list = Allowlist::new(&config, &state);
        drop(state);
        connections.set_allowlist(list.clone());

        let list = Allowlist { expects_node: false, ..list };
        if saved.as_ref().is_none_or(|saved| saved.list != list) {
            let new = Saved { cluster: cluster.clone(), version: config_version, list };
            if let Err(error) = new.write(data_dir).await {
                warn!(%error, "cannot save {SAVED_FILE}; the next start uses the former api.allowed until the store is open");
            }
            saved = Some(new);
        }
        if applied.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_is_the_peer_unless_a_proxy_on_a_member_names_another() {
        let list = Allowlist {
            networks: vec!["192.0.2.0/28".parse().unwrap(), "2001:db8:1::/48".parse().unwrap()],
            members: ["198.51.100.2".parse().unwrap()].into(),
            expects_node: false,
        };
        for (peer, forwarded, is_permitted) in [
            ("192.0.2.7", None, true),
            ("::ffff:192.0.2.7", None, true),
            ("2001:db8:1::7", None, true),
            ("192.0.2.16", None, false),
            ("::ffff:192.0.2.16", None, false),
            ("::1", None, true),
            ("::ffff:127.0.0.1", None, true),
            ("198.51.100.2", None, true),
            ("127.0.0.1", Some("192.0.2.7"), true),
            ("127.0.0.1", Some("192.0.2.7, 203.0.113.9"), false),
            ("127.0.0.1", Some("unknown"), false),
            ("198.51.100.2", Some("203.0.113.9"), false),
            ("203.0.113.9", Some("192.0.2.7"), false),
            ("192.0.2.7", Some("203.0.113.9"), true),
        ] {
            let mut headers = HeaderMap::new();
            if let Some(forwarded) = forwarded {
                headers.insert("x-forwarded-for", forwarded.parse().unwrap());
            }
            let client = list.client(peer.parse().unwrap(), last_forwarded(&headers));
            assert_eq!(list.permits(client), is_permitted, "{peer} for {forwarded:?}");
        }
    }

    #[test]
    fn the_default_allows_only_private_networks() {
        for (client, want) in [
            ("10.255.0.9", true),
            ("::ffff:192.168.1.9", true),
            ("fd00::9", true),
            ("100.64.0.9", false),
            ("192.0.2.7", false),
            ("2001:db8::7", false),
        ] {
            assert_eq!(Allowlist::default().permits(client.parse().unwrap()), want, "{client}");
        }
    }

    #[test]
    fn a_damaged_copy_allows_only_this_host_and_a_missing_one_the_default() {
        let dir = tempfile::tempdir().unwrap();
        let remote = IpAddr::from([10, 255, 0, 9]);
        assert_eq!(saved(dir.path()), Allowlist::default());
        std::fs::write(dir.path().join(SAVED_FILE), "{").unwrap();
        assert!(!saved(dir.path()).permits(remote));
        assert!(saved(dir.path()).permits(Ipv4Addr::LOCALHOST.into()));
    }
}
