//! Email about failovers, alerts and backups. The cluster sends each notice once, and retries while the server fails.

mod notices;
mod smtp;

pub(crate) use smtp::connect;
pub use smtp::send;

use crate::cluster::backup;
use crate::cluster::job::Job;
use api::types::config::MailEvent;
use api::types::problem::{HealthCheck, Problem};
use context::settings::{RUNNING, running};
use context::{NodeContext, clock};
use model::Collection;
use notices::{Debounce, Facts, Reported};
use raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tracing::warn;

const JOB: Job<Reported> = Job::new("mail-progress", |config| config.mail.enabled);
/// Minimum time between two messages. Notices in between are collected.
const PAUSE: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(60);
const UNSENT: &str = "Email notices cannot be sent";

/// Returns a problem while notices cannot be sent.
pub(crate) fn problem(state: &State) -> Option<Problem> {
    if !running(state).config.mail.enabled {
        return None;
    }
    let error = JOB.progress(state).error?;
    let next_step =
        format!("{error}. The Raft leader sends them, so every member must reach the server.");
    Some(HealthCheck::Services.warning(UNSENT, next_step))
}

/// Sends the cluster's email while this node is the leader. Runs on every node until the store stops.
pub(crate) async fn run(context: NodeContext) {
    let mut debounce = Debounce::default();
    while let Some(state) = JOB.turn(&context).await {
        let settings = running(&state);
        let config = &settings.config.mail;
        let mut before = JOB.progress(&state);
        let is_first = before.since_ms == 0;
        if is_first {
            before.since_ms =
                state.document(Collection::Config, RUNNING).map_or(1, |config| config.at.0);
        }
        let mut current = Vec::new();
        let mut next_steps = BTreeMap::new();
        let mut acknowledged = BTreeSet::new();
        if config.events.contains(&MailEvent::Alert) {
            let Some(all) = context.health.cluster_problems() else { continue };
            for problem in all {
                // A failed backup has its own notice, and one about email would come too late.
                let is_failed_backup =
                    problem.check == HealthCheck::Backups && problem.runs_out_at.is_none();
                let is_left_out = is_failed_backup || problem.cause == UNSENT;
                if problem.is_acknowledged() {
                    acknowledged.insert(problem.cause);
                } else if !is_left_out {
                    next_steps.insert(problem.cause, problem.next_step);
                }
            }
            current = debounce.lasting(next_steps.keys().cloned().collect(), &before, clock::now());
        }
        let backup =
            if settings.config.s3_backup.enabled { Some(backup::status(&state)) } else { None };
        let facts = Facts {
            now: context.store.now(),
            takeovers: state.takeovers().collect(),
            alerts: current,
            next_steps,
            acknowledged,
            backup,
        };
        let (notices, after) = before.update(&facts, &config.events);
        // The first turn stores `since_ms`, even if it has nothing to report.
        let has_work = is_first || after != before;
        if !has_work || !JOB.claim(&context, &state, 2 * smtp::TIMEOUT).await {
            continue;
        }
        let (progress, pause) = match notices::message(&notices) {
            None => (Reported { error: None, ..after }, Duration::ZERO),
            Some((subject, body)) => match send(&context, config, &subject, &body).await {
                Ok(()) => (Reported { error: None, ..after }, PAUSE),
                Err(error) => {
                    warn!(event = "TANDEM-MAIL-FAILED", %error, "cannot send email; retrying");
                    // The progress stays as it was, so the same notices are due at the next turn.
                    let error = Some(format!("{}: {error}", context.config.name));
                    (Reported { error, ..before }, RETRY_DELAY)
                }
            },
        };
        JOB.finish(&context, &state, progress, pause).await;
    }
}
