//! On-disk state for recovery (marker files, member list, old store), and the request for a rejoin token.

use super::DaemonError;
use super::files::file_error;
use context::node_config::Config;
use context::peer::{PeerRequest as _, request};
use context::{NodeContext, clock};
use failover::timers::raft_timing;
use gateway::member::store_config;
use model::{ClusterId, Node, NodeId, Revision};
use raft_store::files::{sync_parent, write_private};
use raft_store::{Identity, OpenError, request_member};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tracing::{error, info, warn};

/// Directory of the Raft log and snapshots.
const STORE: &str = "raft";
/// Addresses of the members, for a node that cannot read its Raft log.
const MEMBERS_FILE: &str = "members.json";
/// Marker that requests single-node recovery at the next start. It contains the cluster id, optionally followed by
/// the last revision to keep.
const RECOVER_FILE: &str = "recover";
/// Marker that this node must rejoin, for example because it was removed from its cluster.
const REJOIN_FILE: &str = "taken-out";
/// Timeout of a rejoin token request to one member.
const TOKEN_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether another start would fail the same way, so that the node must stay up for a rejoin or a recovery.
pub(super) fn is_permanent(error: &OpenError) -> bool {
    match error {
        OpenError::Corrupt { .. }
        | OpenError::KeyMissing { .. }
        | OpenError::StoreMissing { .. }
        | OpenError::WrongKey { .. }
        | OpenError::Entry(_)
        | OpenError::Format { .. } => true,
        OpenError::KeyFile { .. }
        | OpenError::Owner { .. }
        | OpenError::Identity(_)
        | OpenError::Recovery(_)
        | OpenError::Config(_)
        | OpenError::Listen { .. }
        | OpenError::Io { .. }
        | OpenError::Raft(_) => false,
    }
}

fn write(path: &Path, text: &str) -> Result<(), DaemonError> {
    write_private(path, text.as_bytes()).map_err(file_error(path))
}

/// Removes a file, if it exists.
fn remove(path: &Path) -> Result<(), DaemonError> {
    match std::fs::remove_file(path) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(file_error(path)(e)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Records that this node must rejoin. Its store is intact, but must not be used again.
pub(super) fn require_rejoin(config: &Config, reason: &str) -> Result<(), DaemonError> {
    write(&config.data_dir.join(REJOIN_FILE), reason)
}

/// Returns the reason that [`require_rejoin`] recorded.
pub(super) fn rejoin_reason(config: &Config) -> Option<String> {
    std::fs::read_to_string(config.data_dir.join(REJOIN_FILE)).ok()
}

/// Requests single-node recovery at the next start.
pub(super) fn request_recovery(
    config: &Config,
    cluster: &ClusterId,
    up_to: Option<Revision>,
) -> Result<(), DaemonError> {
    let text = match up_to {
        Some(up_to) => format!("{cluster}\n{up_to}"),
        None => cluster.0.clone(),
    };
    write(&config.data_dir.join(RECOVER_FILE), &text)
}

/// Carries out the recovery if [`request_recovery`] requested one, and returns whether it did. A request that the store
/// cannot satisfy is dropped, or the daemon would exit at each start.
pub(super) fn recover(
    config: &Config,
    identity: &Identity,
    node: &Node,
) -> Result<bool, DaemonError> {
    let marker = config.data_dir.join(RECOVER_FILE);
    let Ok(text) = std::fs::read_to_string(&marker) else { return Ok(false) };

    // The marker's first line is the cluster ID, and its optional second line the last revision to keep.
    let mut lines = text.trim().lines();
    let is_own_cluster = lines.next() == Some(identity.cluster_id.0.as_str());
    let up_to = match lines.next().map(|line| line.parse().map(Revision)).transpose() {
        Ok(up_to) if is_own_cluster => up_to,
        // The marker is for another cluster, or is damaged.
        Ok(_) | Err(_) => {
            remove(&marker)?;
            return Ok(false);
        }
    };

    let former = match raft_store::recover(&store_config(config, identity), node, up_to) {
        Ok(former) => former,
        Err(OpenError::Recovery(reason)) => {
            error!(event = "TANDEM-RECOVERY-FAILED", reason, "the store is unchanged");
            remove(&marker)?;
            return Ok(false);
        }
        Err(e) => return Err(DaemonError::Member(e.into())),
    };

    // The node is now a cluster of its own, so it has nothing to rejoin.
    remove(&config.data_dir.join(REJOIN_FILE))?;
    remove(&marker)?;
    warn!(
        event = "TANDEM-CLUSTER-RECOVERED",
        node = %node.id,
        former_store = former.map(|path| path.display().to_string()),
        "this node is now the only member of its cluster; all other nodes must rejoin"
    );
    Ok(true)
}

/// Clears the store and identity for a new membership. The old store is kept as `raft.old`.
pub(super) fn set_aside(config: &Config) -> Result<(), DaemonError> {
    let dir = &config.data_dir;
    let store = dir.join(STORE);
    let old = dir.join("raft.old");
    if store.exists() {
        if old.exists() {
            std::fs::remove_dir_all(&old).map_err(file_error(&old))?;
        }
        std::fs::rename(&store, &old).map_err(file_error(&store))?;
        info!(path = %old.display(), "the old store is kept here until the next join or restore; it is safe to delete");
    }
    let identity = dir.join("identity");
    if identity.exists() {
        std::fs::remove_dir_all(&identity).map_err(file_error(&identity))?;
    }
    sync_parent(&identity).map_err(file_error(dir))?;
    remove(&dir.join(REJOIN_FILE))
}

/// Keeps the members file up to date.
pub(super) async fn save_members(context: NodeContext, data_dir: PathBuf) {
    let path = data_dir.join(MEMBERS_FILE);
    let mut raft = context.store.status();
    let mut saved = BTreeMap::new();
    loop {
        let members = raft.borrow_and_update().membership.addresses.clone();
        if members != saved && !members.is_empty() {
            let text: BTreeMap<u64, &String> =
                members.iter().map(|(id, addr)| (id.0, addr)).collect();
            let text = serde_json::to_string(&text).unwrap_or_default();
            if let Err(error) = write(&path, &text) {
                warn!(%error, "cannot save the member list");
            }
            saved = members;
        }
        if raft.changed().await.is_err() {
            return;
        }
    }
}

/// Requests a join token from the other members, with which this node replaces itself. The node's certificate
/// authenticates the request.
pub(super) async fn request_rejoin_token(
    config: &Config,
    identity: &Identity,
) -> Result<String, String> {
    let path = config.data_dir.join(MEMBERS_FILE);
    let text = std::fs::read_to_string(&path).map_err(|e| format!("{}: {e}", path.display()))?;
    let members: BTreeMap<u64, String> = serde_json::from_str(&text).map_err(|e| e.to_string())?;
    let payload = request::Rejoin.encode().map_err(|e| e.to_string())?;
    let timing = raft_timing(config.profile);
    let mut refusals = Vec::new();
    for (id, addr) in members.iter().filter(|(id, _)| **id != identity.node.0) {
        let member = NodeId(*id);
        let payload = payload.clone();
        match request_member(identity, &timing, member, addr, payload, TOKEN_REQUEST_TIMEOUT).await
        {
            Ok(response) => return serde_json::from_slice(&response).map_err(|e| e.to_string()),
            Err(error) => refusals.push(error.to_string()),
        }
    }
    if refusals.is_empty() {
        Err("no other member is known".to_owned())
    } else {
        Err(refusals.join("; "))
    }
}

/// Waits until a file exists.
pub(super) async fn wait_for_file(path: PathBuf) {
    while !path.exists() {
        clock::until(Some(clock::now() + Duration::from_secs(1))).await;
    }
}
