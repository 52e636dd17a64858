//! Store startup: verifies the files on disk, then starts Raft and the background tasks.
//!
//! The *quorum lease* is a majority's short-lived promise that only one node forwards for a redundancy group. It is
//! separate from Raft, but its voter on this node reads the memberships and holds in the log. A *hold* is a majority's
//! advance consent that a group's active node may forward without a quorum for a limited time.

use super::{
    Inner, OpenError, OpenProgress, Store, StoreConfig, level, members, propose, read, reopen,
    reverted, status,
};
use crate::fatal::{Fatal, Remedy};
use crate::files::{create_dir, write_private};
use crate::identity::node_name;
use crate::log::{LogDir, LogError, MARK_FILE, Opened, SegmentEngine, SledEngine, Writer};
use crate::metrics::Counters;
use crate::net::{Factory, Peers, bind, serve};
use crate::raft::log_store::LogStore;
use crate::raft::machine::{Machine, Published};
use crate::raft::snapshot::SnapshotDir;
use crate::raft::{self, Raft};
use crate::vault::Vault;
use crate::vault::key_file::{self, KeyFileError};
use arc_swap::{ArcSwap, ArcSwapOption};
use base2histogram::Histogram;
use futures::{FutureExt as _, stream};
use openraft::RaftLogReader as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::storage::{RaftLogStorage as _, RaftStateMachine as _};
use platform::{Listener, fs};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Grace period for peer connections at shutdown.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);
/// Entries read per batch during replay at startup.
const REPLAY_BATCH: u64 = 1024;
const LOG_DIR: &str = "log";
const SNAPSHOT_DIR: &str = "snapshots";

/// Verifies the files on disk, binds the listener, and starts Raft and the transport.
pub(super) async fn open(
    cfg: StoreConfig,
    opening: watch::Sender<OpenProgress>,
) -> Result<Store, OpenError> {
    check_config(&cfg)?;
    // openraft's first histogram allocates 26 MiB of tables. Build them while the disk is being read.
    let _warm_up = platform::spawn_blocking(|| drop(Histogram::<()>::new()));
    let blocking = cfg.clone();
    let opened = platform::spawn_blocking(move || {
        check_owner_file(&blocking)?;
        let vault = open_vault(&blocking)?;
        let log = open_log(&blocking, &vault)?;
        let snapshots = open_snapshots(&blocking, &log, vault)?;
        write_owner_file(&blocking)?;
        Ok::<_, OpenError>((log, snapshots, reverted::load(&blocking.data_dir)))
    });
    let (log, snapshots, acknowledged) =
        opened.await.map_err(|e| OpenError::Raft(e.to_string()))??;

    let listen_error = |source| OpenError::Listen { address: cfg.listen, source };
    let listener = bind(cfg.listen).map_err(listen_error)?;
    let address = listener.local_addr().map_err(listen_error)?;

    let store = start(cfg, log, snapshots, acknowledged, address, opening).await?;
    store.inner.tasks.spawn(run_server(Arc::clone(&store.inner), listener));
    store.inner.tasks.close();
    Ok(store)
}

/// Returns the log directory of a store.
pub(super) fn log_dir(dir: &Path) -> PathBuf {
    dir.join(LOG_DIR)
}

/// Returns the path and content of the owner file, which is kept next to the store on the disk that holds the node's
/// identity. Without it, an unmounted store disk would look like a node that has never voted.
fn owner_file(cfg: &StoreConfig) -> (PathBuf, String) {
    (cfg.data_dir.with_extension("owner"), node_name(&cfg.cluster_id, cfg.node))
}

fn has_log(cfg: &StoreConfig) -> Result<bool, OpenError> {
    let log = log_dir(&cfg.data_dir);
    Ok(SledEngine::is_in(&log) || SegmentEngine::is_in(&log).map_err(io_error(&log))?)
}

/// Fails if the owner file shows that this node had a store, and the store's log is gone.
fn check_owner_file(cfg: &StoreConfig) -> Result<(), OpenError> {
    let (file, owner) = owner_file(cfg);
    let had_store = fs::read(&file).is_ok_and(|text| text == owner.as_bytes());
    let has_store = has_log(cfg)?;
    if had_store && !has_store {
        return Err(OpenError::StoreMissing { dir: cfg.data_dir.clone() });
    }
    Ok(())
}

fn write_owner_file(cfg: &StoreConfig) -> Result<(), OpenError> {
    let (file, owner) = owner_file(cfg);
    if fs::read(&file).is_ok_and(|text| text == owner.as_bytes()) {
        return Ok(());
    }
    write_private(&file, owner.as_bytes()).map_err(io_error(&file))
}

fn io_error(dir: &Path) -> impl Fn(io::Error) -> OpenError + use<> {
    let dir = dir.to_owned();
    move |source| OpenError::Io { dir: dir.clone(), source }
}

/// Loads the storage key, or generates it before any other file so that no store exists without its key.
pub(super) fn open_vault(cfg: &StoreConfig) -> Result<Arc<Vault>, OpenError> {
    let dir = &cfg.data_dir;
    create_dir(dir).map_err(io_error(dir))?;
    let store_exists =
        [LOG_DIR, SNAPSHOT_DIR, MARK_FILE].into_iter().any(|name| fs::exists(dir.join(name)));
    key_file::load(&cfg.key_file, store_exists).map(Arc::new).map_err(|e| {
        let key_file = cfg.key_file.clone();
        match e {
            KeyFileError::Missing => OpenError::KeyMissing { key_file, dir: dir.clone() },
            KeyFileError::Unusable(reason) => OpenError::KeyFile { key_file, reason },
            KeyFileError::Io(e) => OpenError::KeyFile { key_file, reason: e.to_string() },
        }
    })
}

/// Opens and verifies the log, or creates it.
pub(super) fn open_log(cfg: &StoreConfig, vault: &Arc<Vault>) -> Result<Opened, OpenError> {
    let dir = &cfg.data_dir;
    let log_path = log_dir(dir);
    let log =
        LogDir { store: dir, log: &log_path, vault, cluster: &cfg.cluster_id, node: cfg.node };
    log.open(cfg.engine).map_err(|e| match e {
        LogError::Corrupt(what) => OpenError::Corrupt { dir: dir.clone(), what },
        LogError::Owner { found, expected } => {
            OpenError::Owner { dir: dir.clone(), found, expected }
        }
        LogError::Io(source) => OpenError::Io { dir: dir.clone(), source },
        LogError::WrongKey => {
            OpenError::WrongKey { key_file: cfg.key_file.clone(), dir: dir.clone() }
        }
        LogError::Unencrypted => {
            OpenError::Format { dir: dir.clone(), what: "is not encrypted".to_owned() }
        }
        LogError::Format(version) => {
            let what = format!("has format version {version}, which this build does not support");
            OpenError::Format { dir: dir.clone(), what }
        }
    })
}

/// Opens and verifies the log of a running store. It never creates one: a node must not forget its votes.
pub(super) fn open_existing_log(cfg: &StoreConfig) -> Result<Opened, OpenError> {
    let dir = &cfg.data_dir;
    if !has_log(cfg)? {
        return Err(OpenError::StoreMissing { dir: dir.clone() });
    }
    open_log(cfg, &open_vault(cfg)?)
}

fn is_corruption(e: &io::Error) -> bool {
    matches!(e.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
}

/// Opens the snapshot directory, and checks that its newest valid snapshot and the log leave no gap.
pub(super) fn open_snapshots(
    cfg: &StoreConfig,
    log: &Opened,
    vault: Arc<Vault>,
) -> Result<SnapshotDir, OpenError> {
    let dir = &cfg.data_dir;
    let snapshots = SnapshotDir::open(dir.join(SNAPSHOT_DIR), cfg.cluster_id.clone(), vault)
        .map_err(|source| {
            if is_corruption(&source) {
                OpenError::Corrupt { dir: dir.clone(), what: source.to_string() }
            } else {
                OpenError::Io { dir: dir.clone(), source }
            }
        })?;
    let covered = snapshots.current().and_then(|c| c.meta.last_log_id).map_or(0, |id| id.index);
    match log.purged {
        Some(purged) if purged.index > covered => Err(OpenError::Corrupt {
            dir: dir.clone(),
            what: format!(
                "the log begins after entry {}, but the newest readable snapshot ends at {covered}",
                purged.index
            ),
        }),
        Some(_) | None => Ok(snapshots),
    }
}

fn check_config(cfg: &StoreConfig) -> Result<openraft::Config, OpenError> {
    if cfg.identity.node != cfg.node || cfg.identity.cluster_id != cfg.cluster_id {
        return Err(OpenError::Config(format!(
            "the identity is node {} of {}, the store is node {} of {}",
            cfg.identity.node, cfg.identity.cluster_id, cfg.node, cfg.cluster_id
        )));
    }
    if 2 * cfg.timing.heartbeat > cfg.timing.election_min {
        return Err(OpenError::Config(
            "the heartbeat must be at most half of the shortest election timeout".to_owned(),
        ));
    }
    cfg.identity.rustls_server()?;
    cfg.identity.rustls_client()?;
    raft::config(&cfg.cluster_id.0, &cfg.timing).map_err(|e| OpenError::Config(e.to_string()))
}

async fn run_server(inner: Arc<Inner>, listener: Box<dyn Listener>) {
    let stop = inner.stop.clone();
    let serving = serve(Arc::clone(&inner), listener);
    tokio::pin!(serving);
    tokio::select! {
        result = &mut serving => if let Err(e) = result {
            inner.fail(format!("the raft transport has failed: {e}"));
        },
        // Peers get a GOAWAY; streams that outlast the grace period are dropped.
        () = async {
            stop.cancelled().await;
            tokio::time::sleep(SHUTDOWN_GRACE).await;
        } => {}
    }
}

/// Starts Raft on the verified log and snapshots, and spawns the store's background tasks.
///
/// `acknowledged` is the saved index up to which each member had stored the committed log. It exposes a member whose
/// disk was reverted, and that must not decide an election. `opening` reports the progress of the startup.
async fn start(
    cfg: StoreConfig,
    log: Opened,
    snapshots: SnapshotDir,
    acknowledged: BTreeMap<u64, u64>,
    address: SocketAddr,
    opening: watch::Sender<OpenProgress>,
) -> Result<Store, OpenError> {
    let counters = Arc::new(Counters::default());
    let published = Arc::new(Published::new(cfg.node, Arc::clone(&counters), opening));
    published.acknowledged.record(acknowledged);
    let snapshots = Arc::new(snapshots);
    let peers = Peers::new(cfg.identity.clone(), &cfg.timing).map_err(OpenError::Config)?;
    let peers = Arc::new(peers);
    // The reference is weak, so that the storage engine closes together with the log.
    let engine = Arc::downgrade(&log.engine);
    let (raft, writer) = start_raft(&cfg, log, &published, &snapshots, &peers).await?;

    let first_status = status::status(&raft.metrics().borrow_watched().clone());
    let (queues, ends) = propose::queues();
    let (reads, read_ends) = mpsc::channel(read::QUEUE_MAX);
    let inner = Arc::new(Inner {
        node: cfg.node,
        cluster: cfg.cluster_id.clone(),
        identity: cfg.identity.clone(),
        // Raft is replaced when the log is reopened after a failure. The boxes put it behind a trait object, which
        // spares the compiler from walking openraft's types in every proof of `Send`.
        raft: Box::new(Box::new(ArcSwap::from_pointee(raft))),
        peers,
        snapshots,
        counters,
        stop: CancellationToken::new(),
        published,
        timing: cfg.timing,
        clock: Arc::clone(&cfg.clock),
        queues,
        reads,
        status: watch::Sender::new(first_status),
        last_heartbeat: Mutex::default(),
        admin_lock: tokio::sync::Mutex::new(()),
        handler: ArcSwapOption::empty(),
        engine: Mutex::new(engine),
        writer: Mutex::new(Some(writer)),
        address,
        tasks: TaskTracker::new(),
    });

    let (local, forward) = ends.split();
    spawn_critical(&inner, reverted::save(Arc::clone(&inner), cfg.data_dir.clone()));
    // This task also runs the tasks that belong to one Raft instance: status, compaction and enabling elections.
    spawn_critical(&inner, reopen::run(Arc::clone(&inner), cfg));
    spawn_critical(&inner, propose::run_local(Arc::clone(&inner), local));
    spawn_critical(&inner, propose::run_forward(Arc::clone(&inner), forward));
    spawn_critical(&inner, read::run(Arc::clone(&inner), read_ends));
    spawn_critical(&inner, members::run(Arc::clone(&inner)));
    spawn_critical(&inner, level::run(Arc::clone(&inner)));
    Ok(Store { inner })
}

/// Starts the log writer and a Raft instance on a verified log, at startup and whenever the log is reopened after a
/// failure. `published` is what the rest of the node reads, and outlives the instance.
pub(super) async fn start_raft(
    cfg: &StoreConfig,
    log: Opened,
    published: &Arc<Published>,
    snapshots: &Arc<SnapshotDir>,
    peers: &Arc<Peers>,
) -> Result<(Raft, Writer), OpenError> {
    let config = Arc::new(check_config(cfg)?);
    let fatal = published.fatal.clone();
    let mut machine = Machine::new(
        cfg.cluster_id.clone(),
        Arc::clone(published),
        Arc::clone(snapshots),
        log.last.map_or(0, |p| p.index),
    );
    // The quorum lease voter must know the newest membership that this node has acknowledged, even if it is not applied
    // yet, because the members decide what a majority is.
    for index in &log.memberships {
        published.membership.add(*index);
    }

    let parts = LogStore::parts(&log);
    let writer_fatal = fatal.clone();
    // A failed write may be temporary, as on a full disk, so the store tries to recover by reopening the log.
    let on_write_failure = Box::new(move |reason| writer_fatal.report_with(Remedy::Reopen, reason));
    let (writer, handle) = Writer::start(log, Arc::clone(&published.counters), on_write_failure)
        .map_err(io_error(&cfg.data_dir))?;
    let factory = Factory {
        peers: Arc::clone(peers),
        counters: Arc::clone(&published.counters),
        published: Arc::clone(published),
        clock: Arc::clone(&cfg.clock),
    };
    let mut log =
        LogStore::new(parts, handle, published.membership.clone(), published.holds.clone());
    replay(&mut log, &mut machine, snapshots).await.map_err(|e| replay_error(&fatal, &e))?;

    // The quorum lease voter must know every hold that this node has acknowledged, or it could help a second node to
    // forward while the holder still does. Applied holds are in the state; the scan finds those in later entries.
    let replayed = published.state.load_full();
    for hold in replayed.holds() {
        published.holds.add(&hold.request);
    }
    let scanned = published.holds.scan(&mut log, replayed.applied().0 + 1).await;
    scanned.map_err(|e| start_error(&fatal, e.to_string()))?;

    let raft = Raft::new(cfg.node.0, config, factory, log, machine)
        .await
        .map_err(|e| start_error(&fatal, e.to_string()))?;
    Ok((raft, writer))
}

/// Replays the committed entries. Raft would do this too, but it publishes the state every 64 entries, which forces the
/// following entries to copy what they modify.
async fn replay(
    log: &mut LogStore,
    machine: &mut Machine,
    snapshots: &SnapshotDir,
) -> io::Result<()> {
    let (applied, _) = machine.applied_state().await?;
    if snapshots.current().and_then(|current| current.meta.last_log_id) != applied {
        // The snapshot was not loaded. Raft will try to install it and report the error.
        return Ok(());
    }
    let end = log.read_committed().await?.map_or(0, |id| id.index + 1);
    let mut from = applied.map_or(0, |id| id.index + 1);
    while from < end {
        let entries = log.try_get_log_entries(from..end.min(from + REPLAY_BATCH)).await?;
        // On a gap, leave it to Raft to report the missing entries.
        let Some(last) = entries.last() else { break };
        if entries[0].log_id.index != from {
            break;
        }
        from = last.log_id.index + 1;
        machine.apply(stream::iter(entries.into_iter().map(|entry| Ok((entry, None))))).await?;
    }
    Ok(())
}

/// Distinguishes an entry that cannot be applied, which the state machine has reported, from an error reading the log.
fn replay_error(fatal: &Fatal, error: &io::Error) -> OpenError {
    match fatal.reason() {
        Some(reason) => OpenError::Entry(reason),
        None => OpenError::Raft(error.to_string()),
    }
}

/// Returns the error for a failed start of Raft. A failure that the store has reported takes precedence over `error`.
fn start_error(fatal: &Fatal, error: String) -> OpenError {
    OpenError::Raft(fatal.reason().unwrap_or(error))
}

/// Spawns a background task. A panic in it is fatal, because proposals or reads would otherwise hang.
fn spawn_critical(inner: &Arc<Inner>, task: impl Future<Output = ()> + Send + 'static) {
    let store = Arc::clone(inner);
    inner.tasks.spawn(async move {
        if AssertUnwindSafe(task).catch_unwind().await.is_err() {
            store.fail("a store task panicked; see the preceding log lines".into());
        }
    });
}
