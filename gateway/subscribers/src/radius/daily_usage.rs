//! Daily usage: records the counters of ongoing sessions at midnight, so that traffic is attributed to the right day.
//!
//! To *book* is to add a session's traffic since its last booking to its customer's total for a day. A group's *epoch*
//! grows with each change of its active node.

use super::{Radius, attributes};
use config::zone::local_day;
use context::settings::settings;
use model::{Epoch, GroupId, SessionId, Usage};
use raft_store::{AccountingUpdate, Command, DayNote, State};
use std::collections::BTreeMap;
use std::sync::Arc;
use tracing::debug;

/// The day up to which each group and epoch has been recorded.
pub(super) type Counted = BTreeMap<(GroupId, Epoch), u32>;

impl Radius {
    /// Records the end-of-day counters of this node's sessions, once per day and epoch. `owned` has the groups that
    /// this node forwards for. It is called periodically, so the first call after local midnight does the work, and a
    /// later call repeats what has failed. A new epoch checks again, since the former node may not have finished.
    pub(super) async fn close_day(
        self: &Arc<Self>,
        owned: &BTreeMap<GroupId, Epoch>,
        counted: &mut Counted,
    ) {
        let state = self.context.store.state();
        let zone = settings(&state).system.timezone;
        let today = local_day(&zone, self.context.store.now());
        counted.retain(|(group, epoch), _| owned.get(group) == Some(epoch));
        for (&group, &epoch) in owned {
            if counted.get(&(group, epoch)) == Some(&today) {
                continue;
            }
            let this = self.clone();
            let state = state.clone();
            let zone = zone.clone();
            // This visits every session of the group, so it runs on a blocking thread.
            let totals = platform::spawn_blocking(move || {
                let mut totals = Vec::new();
                for session in state.sessions_of(group) {
                    // A session is due if it started, or was last booked, before today. This keeps a repetition from
                    // booking today's traffic to yesterday.
                    if local_day(&zone, state.usage_mark(session).at) < today {
                        totals
                            .push((session.id, attributes::usage(this.traffic.known(session.id))));
                    }
                }
                totals
            });
            let Ok(totals) = totals.await else { return };
            // The traffic up to now belongs to the day that has just ended.
            if self.commit_day(today.saturating_sub(1), &totals).await {
                counted.insert((group, epoch), today);
            }
        }
    }

    async fn commit_day(&self, day: u32, totals: &[(SessionId, Usage)]) -> bool {
        for part in totals.chunks(AccountingUpdate::KEYS_MAX) {
            let note = DayNote { day, totals: part.to_vec() };
            if let Err(error) = self.context.store.propose(Command::NoteDay(note)).await {
                debug!(%error, day, "cannot record daily usage; retrying");
                return false;
            }
        }
        true
    }
}

/// Keeps the sessions that ended on the same day as the first one, and returns that day.
pub(super) fn of_one_day<T: Copy>(
    state: &State,
    mut counted: Vec<(raft_store::AccountingKey, T)>,
) -> (Vec<(raft_store::AccountingKey, T)>, Option<u32>) {
    let zone = settings(state).system.timezone;
    let day = counted.first().map(|(key, _)| local_day(&zone, key.at));
    // The others are handled at the next poll.
    counted.retain(|(key, _)| Some(local_day(&zone, key.at)) == day);
    (counted, day)
}
