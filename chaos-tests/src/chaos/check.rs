//! Invariants checked during faults: monotonic epochs and revisions, and unique addresses.

use super::listeners::Listeners;
use crate::lab::cluster::{ADMIN, client_of, pause};
use crate::lab::subscribers::SubscriberState;
use crate::scenario::Lab;
use anyhow::{Result, bail, ensure};
use api::ReadLevel;
use api::types::{LoginRequest, SubscriberQuery};
use model::Secret;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Polling interval per node.
const POLL: Duration = Duration::from_millis(150);

/// Checks that the epochs and revisions reported by each node never decrease.
pub(super) struct Checker {
    found: Arc<Mutex<Vec<String>>>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
}

impl Checker {
    /// Starts one polling task per node.
    pub(super) fn start(lab: &Lab) -> Result<Self> {
        let found = Arc::new(Mutex::new(Vec::new()));
        let mut tasks = Vec::new();
        for i in 0..lab.cluster.nodes() {
            let client = client_of(i, Duration::from_secs(2))?;
            tasks.push(tokio::spawn(watch(i, client, lab.cluster.starts(), found.clone())));
        }
        Ok(Self { found, tasks })
    }

    /// Fails if a value has decreased.
    pub(super) fn verdict(&self) -> Result<()> {
        let found = self.found.lock().unwrap_or_else(PoisonError::into_inner);
        match found.first() {
            Some(violation) => bail!("{violation}"),
            None => Ok(()),
        }
    }
}

impl Drop for Checker {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

async fn watch(
    node: usize,
    mut client: client::Client,
    starts: Arc<Vec<AtomicUsize>>,
    found: Arc<Mutex<Vec<String>>>,
) {
    let mut epochs: BTreeMap<String, u64> = BTreeMap::new();
    let mut revision = 0;
    let mut start_count = 0;
    loop {
        pause(POLL).await;
        // A restarted daemon replays its Raft log and a replaced one fetches it, so both start again from zero.
        let now = starts[node].load(Ordering::Acquire);
        if now != start_count {
            (start_count, revision) = (now, 0);
            epochs.clear();
        }
        let Ok(status) = client.cluster().await.map(|a| a.data) else {
            let login = LoginRequest { username: ADMIN.0.into(), password: Secret::new(ADMIN.1) };
            if let Ok(token) = client.login(&login).await {
                client = client.with_token(token.data.access_token);
            }
            continue;
        };
        if starts[node].load(Ordering::Acquire) != start_count {
            continue;
        }
        let mut violations = Vec::new();
        for group in &status.groups {
            let last = epochs.entry(group.name.clone()).or_default();
            if group.epoch.0 < *last {
                violations.push(format!(
                    "n{}: epoch of {} went from {last} to {}",
                    node + 1,
                    group.name,
                    group.epoch
                ));
            }
            *last = (*last).max(group.epoch.0);
        }
        if status.revision.0 < revision {
            violations.push(format!(
                "n{}: revision went from {revision} to {}",
                node + 1,
                status.revision
            ));
        }
        revision = status.revision.0;
        found.lock().unwrap_or_else(PoisonError::into_inner).extend(violations);
    }
}

/// Checks that no address is used twice, in the cluster or among subscribers, and that the cluster has a session for
/// every assigned address.
pub(super) async fn addresses(lab: &Lab, listeners: &Listeners) -> Result<()> {
    let seen = &lab.subscribers.shared().seen;
    let before: Vec<_> = seen.iter().map(SubscriberState::address).collect();
    let query = SubscriberQuery { limit: Some(1000), ..SubscriberQuery::default() };
    let read = async |c: &client::Client| c.subscribers(&query, ReadLevel::Linearizable).await;
    let sessions = lab.cluster.request_with_retry("the session list", read).await?.sessions;
    let mut held = BTreeSet::new();
    for session in &sessions {
        ensure!(held.insert(session.ip_address), "{} is held by two sessions", session.ip_address);
    }
    let mut used = BTreeSet::new();
    for (i, (seen, before)) in seen.iter().zip(before).enumerate() {
        if let Some(address) = seen.address() {
            ensure!(used.insert(address), "subscriber {i} has duplicate address {address}");
            let is_known = before != Some(address) || held.contains(&address);
            let history_of = || listeners.history_of(address).join("\n");
            ensure!(
                is_known,
                "subscriber {i} was given {address}, and no session has it; what is known of it:\n{}",
                history_of()
            );
        }
    }
    Ok(())
}
