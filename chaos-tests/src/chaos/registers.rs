//! Writes and reads of session rates and of the configuration through random nodes, recorded as a [`History`].

use super::history::{History, Key, Kind, Op, Size};
use crate::lab::cluster::{NodeName, eventually, pause, user_name};
use crate::scenario::Lab;
use anyhow::{Context as _, Result, ensure};
use api::ReadLevel;
use api::types::config::{CommitRequest, ConfigChange, ConfigView, SetRequest};
use api::types::{AuditQuery, RateRequest, SubscriberQuery};
use client::ClientError;
use dataplane::boottime_now;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_pcg::Pcg64;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Number of sessions used as registers; few, so that operations conflict.
const REGISTERS: usize = 4;
/// Maximum operations in flight.
const OPS_MAX: usize = 8;
/// Timeout for the final reads and for retrying a write.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before retrying a write.
const REPEAT_PAUSE: Duration = Duration::from_millis(100);
const RATE_STEP: u64 = 1_000_000;
/// The configuration key used as a register; it has no effect on behaviour.
const SETTING: &str = "system.location";

/// Far above what probes need, and different for each write.
fn value_of(number: u64) -> u64 {
    (1_000 + number) * RATE_STEP
}

/// The registers of a run.
pub(super) struct Registers {
    history: Arc<Mutex<History>>,
    keys: Vec<Key>,
    writes: u64,
    tasks: tokio::task::JoinSet<()>,
}

impl Registers {
    /// Creates registers from the first PPPoE sessions, which stay up, and from the configuration.
    ///
    /// # Errors
    /// Fails if the initial values cannot be read, or the configuration cannot be written.
    pub(super) async fn start(lab: &Lab) -> Result<Self> {
        let mut history = History::default();
        for i in 0..REGISTERS {
            let query =
                SubscriberQuery { username: Some(user_name(i)), ..SubscriberQuery::default() };
            let read =
                async |c: &client::Client| c.subscribers(&query, ReadLevel::Linearizable).await;
            let found = lab.cluster.request_with_retry("the session of a user", read).await?;
            let session =
                found.sessions.first().with_context(|| format!("no session of user {i}"))?;
            history.begin(Key::Rate(session.id), session.rate_down);
        }
        history.begin(Key::Setting, 0);
        let keys = history.keys();
        let history = Arc::new(Mutex::new(history));
        let mut this = Self { history, keys, writes: 0, tasks: tokio::task::JoinSet::new() };
        this.write_setting(lab).await?;
        Ok(this)
    }

    /// Writes the configuration until a write is acknowledged, which the faults must then preserve. Later writes start
    /// during faults, so a run without a majority may have no other.
    async fn write_setting(&mut self, lab: &Lab) -> Result<()> {
        let until = boottime_now() + TIMEOUT;
        while !lock(&self.history).has_acknowledged_write(Key::Setting) {
            ensure!(boottime_now() < until, "no write of the configuration was acknowledged");
            self.writes += 1;
            let clients = vec![lab.cluster.client(NodeName(0)).clone()];
            set(clients, Key::Setting, value_of(self.writes), self.history.clone()).await;
            pause(REPEAT_PAUSE).await;
        }
        Ok(())
    }

    /// Starts a write or a read of a random register through a random node.
    pub(super) fn spawn(&mut self, lab: &Lab, rng: &mut Pcg64) {
        let nodes = lab.cluster.nodes();
        let first = rng.random_range(0..nodes);
        let (key, write) = (self.keys.choose(rng).copied(), rng.random_bool(0.5));
        while self.tasks.try_join_next().is_some() {}
        let Some(key) = key.filter(|_| self.tasks.len() < OPS_MAX) else { return };
        let client = |attempt| lab.cluster.client(NodeName((first + attempt) % nodes)).clone();
        if write {
            self.writes += 1;
            let clients = (0..nodes).map(client).collect();
            self.tasks.spawn(set(clients, key, value_of(self.writes), self.history.clone()));
        } else {
            self.tasks.spawn(get(client(0), key, self.history.clone()));
        }
    }

    /// Starts the maximum number of operations, so that a fault hits them in flight.
    pub(super) fn burst(&mut self, lab: &Lab, rng: &mut Pcg64) {
        for _ in 0..OPS_MAX {
            self.spawn(lab, rng);
        }
    }

    /// Checks the history so far.
    ///
    /// # Errors
    /// The first register that is not linearizable.
    pub(super) fn verdict(&self) -> Result<()> {
        lock(&self.history).verdict()
    }

    /// Waits for operations in flight, reads every register once more, and checks the history.
    ///
    /// # Errors
    /// Fails if a register is unreadable or not linearizable, or a write was applied twice.
    pub(super) async fn finish(&mut self, lab: &Lab) -> Result<()> {
        while self.tasks.join_next().await.is_some() {}
        for &key in &self.keys {
            let (value, invoked) = eventually("a register is read", TIMEOUT, || async {
                let invoked = boottime_now();
                Ok((lab.cluster.request(async |c| read(c, key).await).await?, invoked))
            })
            .await?;
            let returned = Some(boottime_now());
            lock(&self.history).add(key, Op { kind: Kind::Read, value, invoked, returned });
        }
        check_exactly_once(lab).await?;
        self.verdict()
    }

    /// Returns the operation counts.
    pub(super) fn size(&self) -> Size {
        lock(&self.history).size()
    }
}

fn lock(history: &Mutex<History>) -> MutexGuard<'_, History> {
    history.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether a write with unknown outcome is abandoned. Otherwise it is retried on the next node with the same
/// `Idempotency-Key`.
fn is_never_retried(key: Key, value: u64) -> bool {
    match key {
        Key::Rate(_) => (value / RATE_STEP).is_multiple_of(2),
        // Set and commit are two requests, and the commit depends on concurrent changes.
        Key::Setting => true,
    }
}

/// Writes through the first client. Any error leaves the outcome unknown, since the write may already have been
/// forwarded.
async fn set(clients: Vec<client::Client>, key: Key, value: u64, history: Arc<Mutex<History>>) {
    let invoked = boottime_now();
    let op = Op { kind: Kind::Write, value, invoked, returned: None };
    // Record it before sending: a read may see the value before the response arrives.
    let index = lock(&history).add(key, op);
    for (attempt, client) in clients.iter().cycle().enumerate() {
        let client = client.with_idempotency_key(format!("write-{value}"));
        if write(&client, key, value).await.unwrap_or(false) {
            return lock(&history).answer(key, index, boottime_now(), attempt > 0);
        }
        if is_never_retried(key, value) || boottime_now() > invoked + TIMEOUT {
            return;
        }
        pause(REPEAT_PAUSE).await;
    }
}

/// Checks in the audit log that no rate write was applied twice; each write has a unique value.
async fn check_exactly_once(lab: &Lab) -> Result<()> {
    let mut done = BTreeSet::new();
    let mut query = AuditQuery { limit: Some(AuditQuery::LIMIT_MAX), ..AuditQuery::default() };
    loop {
        let page = lab
            .cluster
            .request_with_retry("the audit log", async |c| c.audit(&query).await)
            .await?;
        for record in
            page.audit.iter().filter(|r| r.action == "session.rate" && r.outcome == "done")
        {
            let written = (record.object.clone(), record.after.to_string());
            ensure!(done.insert(written), "write applied twice: {record:?}");
        }
        query.before = page.next;
        if query.before.is_none() {
            return Ok(());
        }
    }
}

async fn get(client: client::Client, key: Key, history: Arc<Mutex<History>>) {
    let invoked = boottime_now();
    if let Ok(answer) = read(&client, key).await {
        let (value, returned) = (answer.data, Some(boottime_now()));
        lock(&history).add(key, Op { kind: Kind::Read, value, invoked, returned });
    }
}

/// Writes `value`; returns whether the response confirms exactly this value.
async fn write(client: &client::Client, key: Key, value: u64) -> Result<bool, ClientError> {
    match key {
        Key::Rate(session) => {
            let request = RateRequest { rate_down: value, rate_up: value };
            client.set_rate(session, &request).await.map(|_| true)
        }
        Key::Setting => {
            let text = serde_json::Value::from(value.to_string());
            let request = SetRequest { path: SETTING.to_owned(), value: text.clone() };
            client.config_set(&request).await?;
            // The candidate configuration is shared, so this may commit another writer's value.
            let committed = client.config_commit(&CommitRequest::default()).await?.data;
            let ours = |c: &ConfigChange| c.path == SETTING && c.after == Some(text.clone());
            Ok(committed.changes.iter().any(ours))
        }
    }
}

async fn read(client: &client::Client, key: Key) -> Result<client::Answer<u64>, ClientError> {
    match key {
        Key::Rate(session) => {
            let answer = client.subscriber(session, ReadLevel::Linearizable).await?;
            Ok(answer.map(|s| s.rate_down_bps))
        }
        Key::Setting => Ok(client.config().await?.map(|view| setting(&view))),
    }
}

/// Returns the register's value; `u64::MAX` for text that this test did not write.
fn setting(view: &ConfigView) -> u64 {
    let text = view.config.pointer("/system/location").and_then(serde_json::Value::as_str);
    text.map_or(0, |text| text.parse().unwrap_or(u64::MAX))
}
