//! What sessions that go on have carried by the end of each day: so that a day's octets stand on that day.

use super::{Radius, names};
use crate::settings::settings;
use api::types::zone::local_day;
use model::{Epoch, GroupId, Session, SessionId, Usage};
use raft_store::{AccountingUpdate, Command, DayNote, LEVEL_CUSTOMERS, State};
use std::collections::BTreeMap;
use std::sync::Arc;
use tracing::debug;

/// The day up to which the sessions of each ownership have been counted.
pub(super) type Counted = BTreeMap<(GroupId, Epoch), u32>;

impl Radius {
    /// Notes what the sessions of this node's groups had carried when the day ended.
    pub(super) async fn close_day(
        self: &Arc<Self>,
        owned: &BTreeMap<GroupId, Epoch>,
        counted: &mut Counted,
    ) {
        let state = self.local.store.state();
        if state.level() < LEVEL_CUSTOMERS {
            return;
        }
        let zone = settings(&state).system.timezone;
        let today = local_day(&zone, self.local.store.now());
        counted.retain(|(group, epoch), _| owned.get(group) == Some(epoch));
        for (&group, &epoch) in owned {
            if counted.get(&(group, epoch)) == Some(&today) {
                continue;
            }
            let (this, state, zone) = (self.clone(), state.clone(), zone.clone());
            let totals = tokio::task::spawn_blocking(move || {
                let is_due = |s: &&Arc<Session>| local_day(&zone, state.usage_mark(s).at) < today;
                let total = |s: &Arc<Session>| (s.id, names::usage(this.traffic.known(s.id)));
                state.sessions_of(group).filter(is_due).map(total).collect::<Vec<_>>()
            });
            let Ok(totals) = totals.await else { return };
            if self.note(today.saturating_sub(1), &totals).await {
                counted.insert((group, epoch), today);
            }
        }
    }

    async fn note(&self, day: u32, totals: &[(SessionId, Usage)]) -> bool {
        for part in totals.chunks(AccountingUpdate::KEYS_MAX) {
            let note = DayNote { day, totals: part.to_vec() };
            if let Err(error) = self.local.store.propose(Command::NoteDay(note)).await {
                debug!(%error, day, "the day is counted later");
                return false;
            }
        }
        true
    }
}

/// Of counted sessions those that ended on one day, and that day.
pub(super) fn of_one_day<T: Copy>(
    state: &State,
    mut counted: Vec<(raft_store::AccountingKey, T)>,
) -> (Vec<(raft_store::AccountingKey, T)>, Option<u32>) {
    if state.level() < LEVEL_CUSTOMERS {
        return (counted, None);
    }
    let zone = settings(state).system.timezone;
    let day = counted.first().map(|(key, _)| local_day(&zone, key.at));
    // The others have their turn at the next look.
    counted.retain(|(key, _)| Some(local_day(&zone, key.at)) == day);
    (counted, day)
}
