//! Creates the state of a cluster that has served its subscribers for a year.
//!
//! The commands of that year are applied to a backup of the lab's cluster, which is then restored. Each subscriber is an
//! IPoE customer with a running session, all the days of usage that are kept, and as many ended sessions as are kept.

use crate::lab::cluster::{Cluster, GROUP, NodeName};
use anyhow::{Context as _, Result, bail, ensure};
use api::types::operations::BackupInfo;
use model::{
    Attachment, DownReason, MacAddr, PortId, Revision, Secret, SessionId, Subscriber, UnixMs,
    Usage, Vlans,
};
use raft_store::{
    AccountingUpdate, Command, DayNote, DayUsage, Entry, LeaseGrant, OpReply, PastSession, Reply,
    SessionBatch, SessionOp, State,
};
use sha2::{Digest as _, Sha256};
use std::path::Path;

const KEY: &str =
    "tandem-backup-key-1:00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";
/// Items per command; within the limit of each command that is used.
const BATCH: usize = 1000;
/// Lease time. No client renews these leases, so they must outlast the benchmark.
const LEASE_S: u32 = 86_400;

/// Replaces the cluster with one whose state has `subscribers` and their history. `dir` takes the backup file.
pub(super) async fn restore(cluster: &mut Cluster, subscribers: u16, dir: &Path) -> Result<()> {
    let (path, key) = (dir.join("backup"), Secret::new(KEY));
    let mut download = cluster.client(NodeName(0)).backup(key.clone()).await?;
    let mut file = Vec::new();
    while let Some(chunk) = download.next().await? {
        file.extend_from_slice(&chunk);
    }
    let header_end = file.iter().position(|byte| *byte == b'\n').context("no backup header")?;
    std::fs::write(&path, &file[header_end + 1..])?;
    let mut state = raft_store::read_backup(&path, KEY, &download.info.cluster_id)?;
    age(&mut state, subscribers)?;
    raft_store::write_backup(&state, KEY, &path)?;
    let body = std::fs::read(&path)?;
    let info = BackupInfo {
        revision: state.applied(),
        octets: u64::try_from(body.len())?,
        sha256: hex::encode(Sha256::digest(&body)),
        ..download.info.clone()
    };
    std::fs::write(&path, [serde_json::to_vec(&info)?, b"\n".to_vec(), body].concat())?;
    drop(state);
    cluster.restore(&path, &key).await
}

/// Returns the size of a node's newest snapshot. Fails unless the node has two.
pub(super) fn snapshot_bytes(cluster: &Cluster, node: NodeName) -> Result<u64> {
    let files = std::fs::read_dir(cluster.data(node).join("raft/snapshots"))?;
    let paths = files.filter_map(|file| Some(file.ok()?.path()));
    let whole: Vec<_> = paths.filter(|p| p.extension().is_some_and(|e| e == "tandem")).collect();
    let newest = whole.iter().max().filter(|_| whole.len() > 1);
    Ok(newest.with_context(|| format!("{node} has {} snapshots", whole.len()))?.metadata()?.len())
}

fn age(state: &mut State, subscribers: u16) -> Result<()> {
    end_sessions(state)?;
    let all: Vec<u16> = (0..subscribers).collect();
    for part in all.chunks(BATCH) {
        apply(state, Command::PutSubscribers(part.iter().copied().map(customer).collect()))?;
    }
    let ended_each = PastSession::KEPT.div_ceil(all.len()).min(PastSession::KEPT_EACH);
    for _ in 0..ended_each {
        run_ops(state, &all, |n| lease(*n))?;
        end_sessions(state)?;
    }
    run_ops(state, &all, |n| lease(*n))?;
    let today = u32::try_from(state.time().as_secs() / 86_400)?;
    let (days, running) = (u32::try_from(DayUsage::KEPT)?, session_ids(state));
    for past in 1..=days {
        for part in running.chunks(BATCH) {
            let totals = part.iter().map(|id| (*id, usage(past))).collect();
            apply(state, Command::NoteDay(DayNote { day: today + past - days, totals }))?;
        }
    }
    ensure!(running.len() == all.len(), "{} sessions are running", running.len());
    Ok(())
}

fn attachment(n: u16) -> Attachment {
    let [high, low] = n.to_be_bytes();
    let vlans = Vlans { outer: 1000 + n / 1000, inner: 1 + n % 1000 };
    Attachment { port: PortId(1), vlans, mac: MacAddr([2, 0xa9, 0, 0, high, low]) }
}

fn customer(n: u16) -> Subscriber {
    let (username, note) = (attachment(n).mac.to_string(), format!("contract {n}, 1 Main Street"));
    Subscriber {
        username,
        password: Secret::new("not-used-by-ipoe"),
        note,
        ..Subscriber::default()
    }
}

fn lease(n: u16) -> SessionOp {
    let circuit_id = format!("olt-{} xpon 0/1/{}:{}", n / 1024, n / 64 % 16, n % 64);
    // Sub-option 1 of option 82.
    let header = [1, u8::try_from(circuit_id.len()).unwrap_or(0)];
    SessionOp::LeaseGrant(LeaseGrant {
        relay_info: [&header, circuit_id.as_bytes()].concat(),
        hostname: format!("router-{n}"),
        ..LeaseGrant::new(attachment(n), LEASE_S)
    })
}

/// Returns the counters of a household after some days.
fn usage(days: u32) -> Usage {
    let days = u64::from(days);
    Usage {
        octets_up: days * 1_000_000_000,
        octets_down: days * 15_000_000_000,
        ..Usage::default()
    }
}

fn session_ids(state: &State) -> Vec<SessionId> {
    state.sessions().map(|session| session.id).collect()
}

/// Ends all sessions and books their counters.
fn end_sessions(state: &mut State) -> Result<()> {
    let running = session_ids(state);
    for part in running.chunks(BATCH) {
        run_ops(state, part, |id| SessionOp::Down { session: *id, reason: DownReason::Expired })?;
        let counted = state.uncounted().map(|record| (record.key(), usage(30))).collect();
        apply(state, Command::Account(AccountingUpdate { counted, ..Default::default() }))?;
    }
    Ok(())
}

fn run_ops<T>(state: &mut State, items: &[T], op: impl Fn(&T) -> SessionOp) -> Result<()> {
    let group = state.group_by_name(GROUP).context("the group is gone")?;
    let (node, epoch) = (group.owner.context("the group has no active node")?, group.epoch);
    let group = group.id;
    for part in items.chunks(BATCH) {
        let ops = part.iter().map(&op).collect();
        apply(state, Command::Sessions(SessionBatch { group, node, epoch, ops }))?;
    }
    Ok(())
}

fn apply(state: &mut State, command: Command) -> Result<()> {
    let label = command.label();
    let entry = Entry { at: UnixMs(state.time().0 + 1), client: None, trace: None, command };
    let (reply, _) = state.apply(Revision(state.applied().0 + 1), &entry);
    if let Reply::Refused(refusal) = &reply {
        bail!("{label}: {refusal}");
    }
    if let Reply::Sessions(replies) = &reply
        && let Some(refused) = replies.iter().find(|reply| matches!(reply, OpReply::Refused(_)))
    {
        bail!("{label}: {refused:?}");
    }
    Ok(())
}
