//! Deletes the files that are beyond the limits.
//!
//! No clock can make that happen early. A file's age is the logged time since its end, in which a jump counts as one day,
//! and lower limits apply only after the cluster has run with them for the grace period.

use super::parts::{self, Part};
use super::room::{self, Disk};
use super::writer::blocking;
use crate::cluster::job::leads;
use api::types::config::AssignmentLogConfig;
use api::types::problem::HealthCheck;
use api::types::{FieldError, timestamp};
use context::settings::{document, running};
use context::{NodeContext, clock};
use model::{Collection, UnixMs};
use raft_store::{Command, Expect, LEVEL_SUPPORTED, State};
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;
use std::time::Duration;
use tracing::warn;

/// Key of [`Retention`] in [`Collection::Config`].
const KEY: &str = "assignment-retention";
const HEALTH_SOURCE: &str = "assignment retention";
const FORECAST_SOURCE: &str = "assignment forecast";
const GRACE_DAYS: u32 = 7;
const DAY_S: u64 = 86_400;
const HOUR: Duration = Duration::from_secs(3600);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const DELETE_INTERVAL: Duration = Duration::from_secs(600);
/// The most that one file adds to the age of those before it. It ends with the first entry of a new day.
const FILE_S_MAX: u64 = DAY_S + 3600;
/// Room for the newest file to grow.
pub(super) const RESERVE_BYTES: u64 = 32 << 20;
/// The stored size of a log without `size_mb`. It is the highest that can be set, so that any setting is a lower limit.
pub(super) const NO_SIZE_LIMIT_MB: u32 = 10_000_000;

/// How much of the log is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Limits {
    pub(super) days: u32,
    pub(super) size_mb: u32,
}

impl Limits {
    fn of(config: &AssignmentLogConfig) -> Self {
        Self { days: config.days, size_mb: config.size_mb.unwrap_or(NO_SIZE_LIMIT_MB) }
    }

    fn widen(self, other: Self) -> Self {
        Self { days: self.days.max(other.days), size_mb: self.size_mb.max(other.size_mb) }
    }

    /// Returns the limits in effect; `None` until the leader has stored them.
    pub(super) fn in_effect(state: &State) -> Option<Self> {
        let configured = Self::of(&running(state).config.assignment_log);
        Some(Retention::of(state)?.applied.widen(configured))
    }

    /// Returns the limits for a node that holds these files on this disk.
    pub(super) fn on_disk(self, held: &[Part], disk: Disk) -> Self {
        Self { size_mb: self.size_mb.min(disk.room_mb(held)), ..self }
    }

    /// Returns the files that are too old, and those for which there is no room.
    pub(super) fn excess(self, parts: &[Part]) -> (Vec<Part>, Vec<Part>) {
        let mut sorted = parts.to_vec();
        sorted.sort_by_key(|part| std::cmp::Reverse((part.until, part.start)));
        let mut old = Vec::new();
        let mut too_many = Vec::new();
        let mut age_s = 0;
        let mut bytes = RESERVE_BYTES;
        // The end of the next newer file. The newest file has none, and is kept whatever its size.
        let mut later = None::<u64>;
        for part in sorted {
            if let Some(later) = later {
                age_s += (later - part.until).min(FILE_S_MAX);
            }
            bytes += part.bytes;
            if age_s >= u64::from(self.days) * DAY_S {
                old.push(part);
            } else if later.is_some() && bytes > u64::from(self.size_mb) * 1_000_000 {
                too_many.push(part);
            }
            later = Some(part.until);
        }
        (old, too_many)
    }
}

/// The grace period's progress, which the leader counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Retention {
    pub(super) applied: Limits,
    configured: Limits,
    /// Hours until the configured limits apply.
    hours_left: u32,
}

impl Retention {
    fn of(state: &State) -> Option<Self> {
        state.document(Collection::Config, KEY).and_then(document::read)
    }

    pub(super) fn new(limits: Limits) -> Self {
        Self { applied: limits, configured: limits, hours_left: 0 }
    }

    /// Returns the progress after `hours` with these limits in the configuration.
    pub(super) fn after(self, configured: Limits, hours: u32) -> Self {
        let is_lowered = self.configured.widen(configured) != configured;
        let hours_left =
            if is_lowered { GRACE_DAYS * 24 } else { self.hours_left.saturating_sub(hours) };
        let applied = self.applied.widen(configured);
        if hours_left == 0 || applied == configured {
            return Self::new(configured);
        }
        Self { applied, configured, hours_left }
    }
}

/// Returns the warning for a commit that lowers a limit.
pub(crate) fn deletion_warning(
    old: &AssignmentLogConfig,
    new: &AssignmentLogConfig,
) -> Option<FieldError> {
    let is_lowered = Limits::of(old).widen(Limits::of(new)) != Limits::of(new);
    if !is_lowered {
        return None;
    }
    let text = format!(
        "records beyond the new limit are deleted on all nodes in {GRACE_DAYS} days, unless it is raised again"
    );
    Some(FieldError::new("assignment_log", text))
}

/// Deletes what is beyond the limits. Blocks.
pub(super) fn delete(directory: &Path, limits: Limits) -> io::Result<()> {
    let all = parts::list(directory)?;
    let (old, too_many) = limits.excess(&all);
    if let Some(newest) = too_many.first() {
        warn!(
            event = "TANDEM-ASSIGNMENT-LOG-FULL",
            until = timestamp(UnixMs(newest.until * 1000)),
            size_mb = limits.size_mb,
            "assignment records are deleted before their time; free up disk space, or raise assignment_log.size_mb if it is set"
        );
    }
    // The writer's file stays, even if a copy from a node with a wrong clock is much later.
    let current = all.iter().rfind(|part| part.form != parts::FileForm::Copied);
    let is_turned_off = limits.days == 0;
    for part in old.iter().chain(&too_many) {
        if is_turned_off || Some(part) != current {
            parts::segment(directory, part).remove()?;
        }
    }
    Ok(())
}

/// On the leader, stores the limits and counts the grace period.
async fn count(context: &NodeContext, state: &State, hours: u32) {
    let configured = Limits::of(&running(state).config.assignment_log);
    let stored = Retention::of(state);
    // During an upgrade, a leader of the former release would take its smaller default size for a lowered limit.
    if stored.is_some() && state.level() < LEVEL_SUPPORTED {
        return;
    }
    let next = match stored {
        Some(old) => old.after(configured, hours),
        None => Retention::new(configured),
    };
    if Some(next) != stored {
        let op = document::put(Collection::Config, KEY, &next, Expect::Any);
        // A failure is retried, or makes the grace period longer.
        let _ = context.store.propose(Command::Documents(vec![op].into())).await;
    }
    let mut problem = None;
    if next.hours_left > 0 {
        problem = Some(HealthCheck::AssignmentLog.warning(
            format!(
                "Assignment records beyond the lowered limits are deleted in {} hours",
                next.hours_left
            ),
            format!(
                "To keep them, set assignment_log.days to {} and {} again.",
                next.applied.days,
                match next.applied.size_mb {
                    NO_SIZE_LIMIT_MB => "leave size_mb unset".to_owned(),
                    size_mb => format!("size_mb to {size_mb}"),
                }
            ),
        ));
    }
    context.health.report(HEALTH_SOURCE, problem);
}

/// Applies the limits until the store stops.
pub(super) async fn run(context: NodeContext) {
    let mut counted_at = clock::now();
    let mut delete_at = clock::now();
    while context.store.status().has_changed().is_ok() {
        tokio::time::sleep(POLL_INTERVAL).await;
        let now = clock::now();
        let is_new_hour = now.since(counted_at) >= HOUR;
        if is_new_hour {
            counted_at = now;
        }
        if leads(&context) {
            count(&context, &context.store.state(), is_new_hour.into()).await;
        } else {
            context.health.report(HEALTH_SOURCE, None);
        }
        // A state that is still being replayed may have former limits.
        if now < delete_at || context.store.read_index().await.is_err() {
            continue;
        }
        if let Some(limits) = Limits::in_effect(&context.store.state()) {
            delete_at = now + DELETE_INTERVAL;
            if let Err(error) = enforce(&context, limits).await {
                warn!(%error, "cannot delete old files of the assignment log");
            }
        }
    }
}

/// Deletes what is beyond the limits and this node's disk, and warns before that hits records within their days.
async fn enforce(context: &NodeContext, limits: Limits) -> io::Result<()> {
    let directory = super::directory(context);
    let disk = Disk::of(context);
    let days_left = blocking(move || {
        let held = parts::list(&directory)?;
        let limits = limits.on_disk(&held, disk);
        delete(&directory, limits)?;
        Ok(room::days_left(&held, limits))
    });
    let problem = days_left.await?.and_then(|days| room::problem(context, limits, days));
    context.health.report(FORECAST_SOURCE, problem);
    Ok(())
}
