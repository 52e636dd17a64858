//! Clusters that begin with what is left of another: from a backup, or on one survivor; and nodes that come back.

use super::files::{at, load_identity};
use super::{Daemon, START_TIMEOUT, recovery};
use api::types::JoinResponse;
use api::types::operations::{BackupInfo, RecoverRequest, Recovering, Restored};
use api::{ApiError, JoinTicket, OctetStream};
use futures::StreamExt as _;
use gateway::clock;
use gateway::cluster::ownership;
use gateway::member::{Member, PacketSide, Packets, open_store, store_config};
use management::audit::{Act, Journal, Who};
use management::errors::internal;
use model::{ClusterId, NodeId, Secret};
use raft_store::{ClusterCa, Identity, State};
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tracing::{info, warn};

/// A longer backup is refused before it fills the disk.
const BACKUP_OCTETS_MAX: u64 = 8 << 30;
/// How long a member of a former cluster may take to say that it still runs.
const ALIVE_WITHIN: Duration = Duration::from_secs(2);
/// How long members may take to answer before they count as lost.
const STATUS_WITHIN: Duration = Duration::from_secs(2);
/// Between two tries of a node that comes back by itself.
const RETRY: Duration = Duration::from_secs(5);

/// A file that goes away with this.
struct Temporary(PathBuf);

impl Drop for Temporary {
    fn drop(&mut self) {
        let _best_effort = std::fs::remove_file(&self.0);
    }
}

impl Daemon {
    /// Makes a cluster from a backup, with this node as its only member.
    ///
    /// # Errors
    /// [`ApiError`].
    pub(super) async fn found_from(
        &self,
        backup: OctetStream,
        key: &Secret,
        force: bool,
    ) -> Result<Restored, ApiError> {
        let _one = self.starting.lock().await;
        if self.belongs() {
            return Err(ApiError::AlreadyInitialised);
        }
        let file = Temporary(self.config.data_dir.join("restore.tmp"));
        let info = receive(backup, &file.0).await?;
        let (path, key, former) = (file.0.clone(), key.clone(), info.cluster_id.clone());
        let read = move || raft_store::read_backup(&path, key.expose(), &former);
        let state = tokio::task::spawn_blocking(read).await.map_err(internal)?;
        let state = state.map_err(|e| ApiError::invalid("", e.to_string()))?;
        if !force {
            self.former_members_are_silent(&state).await?;
        }
        let sessions = u64::try_from(state.sessions().len()).unwrap_or(u64::MAX);
        // The name that `init` gave, with another end.
        let name =
            info.cluster_id.0.rsplit_once('-').map_or(info.cluster_id.0.as_str(), |(n, _)| n);
        let cluster_id = ClusterId(format!("{name}-{:08x}", rand::random::<u32>()));
        let node = self.node_record(NodeId(state.applied().0 + State::STEP_ANEW));
        let ca = ClusterCa::generate(&cluster_id).map_err(internal)?;
        let cert = ca.issue(node.id, &cluster_id, &self.addresses()).map_err(internal)?;
        let identity = Identity {
            node: node.id,
            cluster_id: cluster_id.clone(),
            ca_pem: ca.cert_pem.clone(),
            cert_pem: cert.cert_pem,
            key_pem: cert.key_pem,
        };
        // What an earlier try left.
        recovery::set_aside(&self.config).map_err(internal)?;
        let (cfg, id, member) =
            (store_config(&self.config, &identity), cluster_id.clone(), node.clone());
        let found = move || raft_store::found(&cfg, &state.begin_anew(id, &member), &member, 1);
        tokio::task::spawn_blocking(found).await.map_err(internal)?.map_err(internal)?;
        let store = open_store(&self.config, &identity).await.map_err(internal)?;
        self.keep(&identity, &ca).map_err(internal)?;
        let running = self
            .become_member(identity, store, Packets::open(&self.config), PacketSide::Needed)
            .await
            .map_err(internal)?;
        warn!(event = "TANDEM-CLUSTER-RESTORED", cluster = %cluster_id, from = %info.cluster_id, revision = %info.revision, "cluster made from a backup");
        let act = Act::new("cluster.restore", format!("cluster/{cluster_id}"))
            .before(serde_json::json!({ "cluster": info.cluster_id, "revision": info.revision }));
        tokio::spawn(record(running, act));
        Ok(Restored {
            cluster_id,
            former_id: info.cluster_id,
            node_id: node.id,
            ca_fingerprint: raft_store::fingerprint(&ca.cert_pem),
            sessions,
        })
    }

    /// Refuses while somebody answers where the members of a former cluster were: both would serve the same subscribers.
    async fn former_members_are_silent(&self, state: &State) -> Result<(), ApiError> {
        let others = state.nodes().filter(|node| node.api_addr != self.config.api_addr);
        let asked = others.map(|node| async move {
            let client = api::Client::new(api::ClientConfig {
                urls: vec![format!("https://{}", node.api_addr)],
                token: None,
                // Only whether a member runs there: nothing is told to it.
                trust: api::TlsTrust::Insecure,
                timeout: ALIVE_WITHIN,
            });
            let health = client.ok()?.health().await.ok()?.data;
            health.initialised.then(|| format!("{} ({})", node.name, node.api_addr))
        });
        let alive: Vec<_> = futures::future::join_all(asked).await.into_iter().flatten().collect();
        if alive.is_empty() {
            return Ok(());
        }
        Err(ApiError::conflict(format!(
            "members of the old cluster still run: {}. Two clusters must not serve the same subscribers: stop bngd there \
             first, or force it",
            alive.join(", ")
        )))
    }

    /// Prepares this node to go on as the only member of its cluster, and ends the process for a new start.
    ///
    /// # Errors
    /// [`ApiError::Conflict`] while there is a quorum, or could be.
    pub(super) async fn go_on_alone(
        &self,
        member: &Member,
        request: &RecoverRequest,
    ) -> Result<Recovering, ApiError> {
        let cluster = &member.identity.cluster_id;
        if request.cluster_id != *cluster {
            return Err(ApiError::invalid("cluster_id", format!("this is cluster {cluster}")));
        }
        let store = &member.local.store;
        if store.read_index().await.is_ok() {
            return Err(ApiError::conflict(
                "the cluster has a quorum: take dead members out with `bngctl cluster remove` instead",
            ));
        }
        let state = store.state();
        let raft = store.status().borrow().clone();
        let everybody = raft.membership.addresses.keys().copied().collect();
        let heard = ownership::statuses(&member.local, everybody, STATUS_WITHIN).await;
        let majority = |set: &std::collections::BTreeSet<NodeId>| {
            2 * set.iter().filter(|id| heard.contains_key(id)).count() > set.len()
        };
        let name = |id: &NodeId| state.node(*id).map_or_else(|| id.to_string(), |n| n.name.clone());
        if raft.membership.voters.iter().all(majority) {
            let names: Vec<_> = heard.keys().map(name).collect();
            return Err(ApiError::conflict(format!(
                "{} answer each other and are a majority: they will elect a leader. If they do not, look at their logs",
                names.join(", ")
            )));
        }
        recovery::ask_recovery(&self.config, cluster).map_err(internal)?;
        let me = member.local.me;
        let lost = raft.membership.addresses.keys().filter(|id| **id != me).map(name).collect();
        warn!(event = "TANDEM-RECOVERY-REQUESTED", %cluster, revision = %state.applied(), ?lost, "restarting as the only member");
        self.again.notify_one();
        Ok(Recovering { node: self.config.name.clone(), revision: state.applied(), lost })
    }

    /// Lets this node come back as another one, since its store cannot be used.
    ///
    /// # Errors
    /// [`ApiError::Conflict`] when the store is sound, or nobody lets the node in.
    pub(super) async fn come_back(&self, token: Option<&Secret>) -> Result<JoinResponse, ApiError> {
        let _one = self.starting.lock().await;
        if self.out_of_service().is_none() {
            let message = "this node does not have to rejoin: its store is sound, or it belongs to no cluster";
            return Err(ApiError::conflict(message));
        }
        let token = match token {
            Some(token) => token.clone(),
            None => Secret::new(self.ask_for_place().await?),
        };
        let ticket = JoinTicket::decode(token.expose())
            .map_err(|e| ApiError::invalid("token", e.to_string()))?;
        let joined = self.enter(ticket).await?;
        info!(event = "TANDEM-NODE-REJOINED", node = %joined.node_id, "came back without its former store");
        Ok(joined)
    }

    async fn ask_for_place(&self) -> Result<String, ApiError> {
        let identity = load_identity(&self.config).map_err(internal)?;
        let identity = identity.ok_or(ApiError::NotInitialised)?;
        recovery::ask_for_place(&self.config, &identity).await.map_err(|why| {
            let name = &self.config.name;
            ApiError::conflict(format!(
                "no member lets this node come back by itself: {why}. Make a token on a member (`bngctl cluster token --name \
                 {name} --replace`) and give it with --token"
            ))
        })
    }

    /// The same without being asked, until it works.
    pub(super) async fn rejoin_by_itself(self: Arc<Self>) {
        while let Err(error) = self.come_back(None).await {
            if self.out_of_service().is_none() {
                return;
            }
            warn!(%error, "the node could not come back yet; trying again");
            clock::until(Some(clock::now() + RETRY)).await;
        }
    }
}

/// Stores a backup without its first line, which is returned.
async fn receive(mut backup: OctetStream, path: &std::path::Path) -> Result<BackupInfo, ApiError> {
    let mut file = std::fs::File::create(path).map_err(|e| internal(at(path)(e)))?;
    let (mut line, mut info, mut octets) = (Vec::new(), None, 0_u64);
    while let Some(chunk) = backup.next().await {
        let chunk = chunk.map_err(|e| ApiError::BadRequest { message: e.to_string() })?;
        let mut rest: &[u8] = &chunk;
        if info.is_none() {
            let end = rest.iter().position(|octet| *octet == b'\n');
            line.extend_from_slice(&rest[..end.unwrap_or(rest.len())]);
            if line.len() > BackupInfo::LINE_OCTETS_MAX {
                return Err(ApiError::invalid("", "this is no backup of Tandem"));
            }
            let Some(end) = end else { continue };
            info = Some(
                BackupInfo::parse(&String::from_utf8_lossy(&line))
                    .map_err(|why| ApiError::invalid("", why))?,
            );
            rest = &rest[end + 1..];
        }
        octets += rest.len() as u64;
        if octets > BACKUP_OCTETS_MAX {
            return Err(ApiError::TooLarge);
        }
        file.write_all(rest).map_err(|e| internal(at(path)(e)))?;
    }
    info.ok_or_else(|| ApiError::invalid("", "the backup is empty"))
}

/// Writes the audit record of a recovery, as soon as the cluster takes writes again.
pub(super) async fn record_recovery(member: Arc<Member>) {
    let cluster = member.identity.cluster_id.clone();
    record(member, Act::new("cluster.recover", format!("cluster/{cluster}"))).await;
}

async fn record(member: Arc<Member>, act: Act) {
    let journal = Journal::new(&member.local);
    let give_up = clock::now() + START_TIMEOUT;
    while !journal.note(&Who::system(), act.clone()).await && clock::now() < give_up {
        clock::until(Some(clock::now() + Duration::from_millis(100))).await;
    }
}
