//! The deadlines of an operator's tasks: the next backup, and the confirmation of a commit.

use super::{DAY_S, Deadline, HOUR_S, Kind, Resource, time};
use crate::cluster::backup::latest::Latest;
use context::settings::running;
use raft_store::State;

/// The time that a new site has for its first backup.
const FIRST_BACKUP_S: u64 = 2 * DAY_S;
/// The age at which a backup is too old. It leaves a weekly job a day to spare.
const BACKUP_AGE_MAX_S: u64 = 8 * DAY_S;

pub(super) fn backup(state: &State, now: u64) -> Resource {
    let settings = running(state);
    let schedule = &settings.config.s3_backup;
    let mut age_max_s = BACKUP_AGE_MAX_S;
    let mut advice = "Run `bngctl cluster backup` regularly, or set up `s3_backup`.";
    if schedule.enabled {
        age_max_s = age_max_s.max(u64::from(schedule.interval_hours) * HOUR_S + DAY_S);
        advice = "See `bngctl s3 status`.";
    }
    let (due_at, cause, next_step) = match Latest::of(state) {
        Latest::At(at) => {
            let next_step = format!("It was made at {}. {advice}", time(at));
            (at + age_max_s, "The latest backup is too old", next_step)
        }
        Latest::NoneSince(since) => {
            (since + FIRST_BACKUP_S, "The cluster has no backup", advice.to_owned())
        }
        Latest::Unknown => (now + FIRST_BACKUP_S, "The cluster has no backup", advice.to_owned()),
    };
    Resource {
        kind: Kind::Backup,
        name: "cluster".to_owned(),
        amount: None,
        deadline: Some(Deadline::fixed(due_at, 0)),
        cause: cause.to_owned(),
        next_step,
    }
}

pub(super) fn confirmation(state: &State, now: u64) -> Option<Resource> {
    let pending = crate::config::unconfirmed(state)?;
    let at = pending.deadline.as_secs();
    // After the deadline it is too late to confirm. A rollback that fails is a problem of its own.
    if at < now {
        return None;
    }
    Some(Resource {
        kind: Kind::Confirmation,
        name: "commit".to_owned(),
        amount: None,
        deadline: Some(Deadline::fixed(at, u64::MAX)),
        cause: format!("A commit by {} awaits confirmation", pending.author),
        next_step: format!(
            "It is rolled back at {}. To keep it, {}.",
            time(at),
            pending.how_to_confirm
        ),
    })
}
