//! Ways back for a node whose store or cluster is lost: files, and what is asked of others.

use super::DaemonError;
use super::files::at;
use gateway::clock;
use gateway::config::Config;
use gateway::member::{raft_timing, store_config};
use gateway::peer::{NodeContext, Request};
use model::{ClusterId, Node, NodeId};
use raft_store::files::{sync_parent, write_private};
use raft_store::{Identity, OpenError, ask_member};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tracing::{info, warn};

/// The folder of log and snapshots.
const STORE: &str = "raft";
/// Where the other members are, for a node that cannot read its log.
const MEMBERS_FILE: &str = "members.json";
/// Names the cluster that this node has to go on with alone, from its next start on.
const RECOVER_FILE: &str = "recover";
/// Says that this node was taken out of its cluster.
const TAKEN_OUT_FILE: &str = "taken-out";
/// How long one member may take to let this node come back.
const ASK_WITHIN: Duration = Duration::from_secs(5);

/// Whether the node lost what it knew, and only a new start as another node helps.
pub(super) fn is_lost(error: &OpenError) -> bool {
    match error {
        OpenError::Corrupt { .. }
        | OpenError::KeyMissing { .. }
        | OpenError::StoreMissing { .. }
        | OpenError::WrongKey { .. }
        | OpenError::Format { .. } => true,
        OpenError::KeyFile { .. }
        | OpenError::Owner { .. }
        | OpenError::Identity(_)
        | OpenError::Config(_)
        | OpenError::Listen { .. }
        | OpenError::Io { .. }
        | OpenError::Raft(_) => false,
    }
}

fn write(path: &Path, text: &str) -> Result<(), DaemonError> {
    write_private(path, text.as_bytes()).map_err(at(path))
}

fn remove(path: &Path) -> Result<(), DaemonError> {
    match std::fs::remove_file(path) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(at(path)(e)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Remembers that another member called this node a former one: its store is sound, and must not be used again.
pub(super) fn note_taken_out(config: &Config, reason: &str) -> Result<(), DaemonError> {
    write(&config.data_dir.join(TAKEN_OUT_FILE), reason)
}

/// What [`note_taken_out`] wrote.
pub(super) fn taken_out(config: &Config) -> Option<String> {
    std::fs::read_to_string(config.data_dir.join(TAKEN_OUT_FILE)).ok()
}

/// Asks the next start of this node to go on alone.
pub(super) fn ask_recovery(config: &Config, cluster: &ClusterId) -> Result<(), DaemonError> {
    write(&config.data_dir.join(RECOVER_FILE), &cluster.0)
}

/// Does what [`ask_recovery`] asked for, if it did. Returns whether.
pub(super) fn recover(
    config: &Config,
    identity: &Identity,
    node: &Node,
) -> Result<bool, DaemonError> {
    let asked = config.data_dir.join(RECOVER_FILE);
    match std::fs::read_to_string(&asked) {
        Ok(cluster) if cluster.trim() == identity.cluster_id.0 => {}
        Ok(_) => return remove(&asked).map(|()| false),
        Err(_) => return Ok(false),
    }
    let former = raft_store::recover(&store_config(config, identity), node)
        .map_err(|e| DaemonError::Member(e.into()))?;
    remove(&asked)?;
    warn!(
        event = "TANDEM-CLUSTER-RECOVERED",
        node = %node.id,
        former_store = former.map(|path| path.display().to_string()),
        "this node is the only member of its cluster now; all others have to join anew"
    );
    Ok(true)
}

/// Makes room for a store and an identity of a new membership; the store of the former one stays beside it.
pub(super) fn set_aside(config: &Config) -> Result<(), DaemonError> {
    let dir = &config.data_dir;
    let (store, old) = (dir.join(STORE), dir.join("raft.old"));
    if store.exists() {
        if old.exists() {
            std::fs::remove_dir_all(&old).map_err(at(&old))?;
        }
        std::fs::rename(&store, &old).map_err(at(&store))?;
        info!(path = %old.display(), "the former store is kept until the next time; remove it when you like");
    }
    let identity = dir.join("identity");
    if identity.exists() {
        std::fs::remove_dir_all(&identity).map_err(at(&identity))?;
    }
    sync_parent(&identity).map_err(at(dir))?;
    remove(&dir.join(TAKEN_OUT_FILE))
}

/// Keeps the file of members up to date.
pub(super) async fn remember_members(local: NodeContext, data_dir: PathBuf) {
    let path = data_dir.join(MEMBERS_FILE);
    let mut raft = local.store.status();
    let mut known = BTreeMap::new();
    loop {
        let members = raft.borrow_and_update().membership.addresses.clone();
        if members != known && !members.is_empty() {
            let text: BTreeMap<u64, &String> =
                members.iter().map(|(id, addr)| (id.0, addr)).collect();
            let text = serde_json::to_string(&text).unwrap_or_default();
            if let Err(error) = write(&path, &text) {
                warn!(%error, "the list of members could not be kept");
            }
            known = members;
        }
        if raft.changed().await.is_err() {
            return;
        }
    }
}

/// Asks the other members for a token with which this node takes its own place. Its certificate is proof enough.
pub(super) async fn ask_for_place(config: &Config, identity: &Identity) -> Result<String, String> {
    let path = config.data_dir.join(MEMBERS_FILE);
    let text = std::fs::read_to_string(&path).map_err(|e| format!("{}: {e}", path.display()))?;
    let members: BTreeMap<u64, String> = serde_json::from_str(&text).map_err(|e| e.to_string())?;
    let payload = serde_json::to_vec(&Request::Return).map_err(|e| e.to_string())?;
    let timing = raft_timing(config.profile);
    let mut refusals = Vec::new();
    for (id, addr) in members.iter().filter(|(id, _)| **id != identity.node.0) {
        let member = (NodeId(*id), addr.as_str());
        match ask_member(identity, &timing, member, payload.clone(), ASK_WITHIN).await {
            Ok(answer) => return serde_json::from_slice(&answer).map_err(|e| e.to_string()),
            Err(error) => refusals.push(error.to_string()),
        }
    }
    if refusals.is_empty() {
        Err("it knows no other member".to_owned())
    } else {
        Err(refusals.join("; "))
    }
}

/// Returns when a file that was missing is there.
pub(super) async fn appears(path: PathBuf) {
    while !path.exists() {
        clock::until(Some(clock::now() + Duration::from_secs(1))).await;
    }
}
