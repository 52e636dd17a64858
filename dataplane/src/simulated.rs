//! The simulated backend, for development without root.

use crate::config::{Counters, Drift, GroupConfig, SessionChange, SessionEntry};
use crate::error::DataplaneError;
use crate::kernel::policy::{self, BanTable};
use crate::session_table::Changes;
use crate::session_table::{IndexedSession, Table};
use crate::shared_limits::LimitLoad;
use model::{Ban, DownAndUp, GroupId, PortId, SessionId, Tick};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// An in-memory data plane that keeps state but forwards nothing.
#[derive(Debug, Default)]
pub(crate) struct Simulated {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    groups: BTreeMap<GroupId, GroupConfig>,
    fences: BTreeMap<GroupId, Tick>,
    table: Table,
    counts: BTreeMap<SessionId, Counters>,
    /// The bytes of all sessions, including those that have ended.
    bytes: DownAndUp<u64>,
    bans: BanTable,
    without_carrier: Vec<String>,
    heard_at: BTreeMap<PortId, Tick>,
    limit_loads: BTreeMap<String, DownAndUp<LimitLoad>>,
}

impl Simulated {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn put_group(&self, group: &GroupConfig) {
        let mut state = self.lock();
        state.fences.entry(group.id).or_default();
        state.groups.insert(group.id, group.clone());
    }

    pub(crate) fn remove_group(&self, id: GroupId) {
        let mut state = self.lock();
        state.groups.remove(&id);
        state.fences.remove(&id);
    }

    pub(crate) fn groups(&self) -> Vec<GroupId> {
        self.lock().groups.keys().copied().collect()
    }

    pub(crate) fn set_fence(&self, group: GroupId, until: Tick) -> Result<(), DataplaneError> {
        match self.lock().fences.get_mut(&group) {
            Some(fence) => {
                *fence = until;
                Ok(())
            }
            None => Err(DataplaneError::UnknownGroup(group)),
        }
    }

    pub(crate) fn fence(&self, group: GroupId) -> Tick {
        self.lock().fences.get(&group).copied().unwrap_or_default()
    }

    pub(crate) fn apply(&self, changes: &[SessionChange]) -> Result<(), DataplaneError> {
        let mut state = self.lock();
        for step in state.table.apply(changes)? {
            if let (Some(before), None) = (step.before, step.after) {
                state.counts.remove(&before.entry.id);
            }
        }
        Ok(())
    }

    pub(crate) fn reconcile(&self, desired: &[SessionEntry]) -> Result<Drift, DataplaneError> {
        let mut state = self.lock();
        let plan = Changes::diff_to(&state.table, desired);
        for step in state.table.apply(&plan.changes)? {
            if let (Some(before), None) = (step.before, step.after) {
                state.counts.remove(&before.entry.id);
            }
        }
        Ok(plan.drift)
    }

    pub(crate) fn set_bans(&self, bans: &[Ban]) -> Drift {
        let wanted = policy::table(bans);
        let mut state = self.lock();
        let drift = policy::drift(&state.bans, &wanted);
        state.bans = wanted;
        drift
    }

    pub(crate) fn without_carrier(&self) -> Vec<String> {
        self.lock().without_carrier.clone()
    }

    pub(crate) fn set_without_carrier(&self, interfaces: Vec<String>) {
        self.lock().without_carrier = interfaces;
    }

    pub(crate) fn heard_at(&self, port: PortId) -> Option<Tick> {
        self.lock().heard_at.get(&port).copied()
    }

    pub(crate) fn set_heard_at(&self, port: PortId, at: Tick) {
        self.lock().heard_at.insert(port, at);
    }

    pub(crate) fn limit_load(&self, name: &str) -> DownAndUp<LimitLoad> {
        self.lock().limit_loads.get(name).copied().unwrap_or_default()
    }

    pub(crate) fn set_limit_load(&self, name: &str, load: DownAndUp<LimitLoad>) {
        self.lock().limit_loads.insert(name.to_owned(), load);
    }

    pub(crate) fn placed(&self, id: SessionId) -> Option<IndexedSession> {
        self.lock().table.get(id).copied()
    }

    pub(crate) fn counters(&self, id: SessionId) -> Option<Counters> {
        let state = self.lock();
        state.table.get(id)?;
        Some(state.counts.get(&id).copied().unwrap_or_default())
    }

    pub(crate) fn all_counters(&self) -> Vec<(SessionId, Counters)> {
        let state = self.lock();
        let count = |id| state.counts.get(&id).copied().unwrap_or_default();
        state.table.iter().map(|p| (p.entry.id, count(p.entry.id))).collect()
    }

    pub(crate) fn counter_resets(&self) -> u64 {
        self.lock().table.readded
    }

    pub(crate) fn raise_counters(&self, id: SessionId, by: Counters) -> bool {
        let mut state = self.lock();
        let known = state.table.get(id).is_some();
        if known {
            let count = state.counts.entry(id).or_default();
            *count = count.plus(by);
            let bytes = DownAndUp { down: by.bytes_down, up: by.bytes_up };
            state.bytes = state.bytes.saturating_add(bytes);
        }
        known
    }

    pub(crate) fn bytes(&self) -> DownAndUp<u64> {
        self.lock().bytes
    }
}
