//! Email about failovers, alerts and backups. The cluster sends each notice once, and retries while the server fails.

mod notices;
mod smtp;

pub use smtp::send;

use crate::job::Job;
use crate::switchover::STATUS_TIMEOUT;
use crate::{backup, view};
use api::types::alerts::cluster_alerts;
use api::types::config::MailEvent;
use gateway::clock;
use gateway::cluster::ownership;
use gateway::context::NodeContext;
use gateway::member::Member;
use gateway::settings::{RUNNING, running};
use model::Collection;
use notices::{Debounce, Facts, Reported};
use std::sync::Weak;
use std::time::Duration;
use tracing::warn;

const JOB: Job<Reported> = Job::new("mail-progress", |config| config.mail.enabled);
/// Minimum time between two messages. Notices in between are collected.
const PAUSE: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(60);

async fn alerts(member: &Weak<Member>, context: &NodeContext) -> Option<Vec<String>> {
    let nodes = context.store.state().nodes().map(|node| node.id).collect();
    let statuses = ownership::statuses(context, nodes, STATUS_TIMEOUT).await;
    Some(cluster_alerts(&view::cluster(&*member.upgrade()?, &statuses)))
}

/// Sends the cluster's email while this node is the leader. Runs on every node until the store stops.
pub(crate) async fn run(member: Weak<Member>, context: NodeContext) {
    let mut debounce = Debounce::default();
    while let Some(state) = JOB.turn(&context).await {
        let settings = running(&state);
        let (config, mut before) = (&settings.config.mail, JOB.progress(&state));
        let is_first = before.since_ms == 0;
        if is_first {
            before.since_ms =
                state.document(Collection::Config, RUNNING).map_or(1, |config| config.at.0);
        }
        let mut current = Vec::new();
        if config.events.contains(&MailEvent::Alert) {
            let Some(all) = alerts(&member, &context).await else { return };
            let all = [all, crate::acme::alerts(&state, context.store.now().as_secs())].concat();
            current = debounce.lasting(all, &before, clock::now());
        }
        let facts = Facts {
            now: context.store.now(),
            takeovers: state.takeovers().collect(),
            alerts: current,
            backup: Some(backup::status(&state)).filter(|_| settings.config.s3_backup.enabled),
        };
        let (notices, after) = before.update(&facts, &config.events);
        if (after == before && !is_first) || !JOB.claim(&context, &state, 2 * smtp::TIMEOUT).await {
            continue;
        }
        let (progress, pause) = match notices::message(&notices) {
            None => (after, Duration::ZERO),
            Some((subject, body)) => match send(&context, config, &subject, &body).await {
                Ok(()) => (after, PAUSE),
                Err(error) => {
                    warn!(event = "TANDEM-MAIL-FAILED", %error, "cannot send email; retrying");
                    (before, RETRY_DELAY)
                }
            },
        };
        JOB.finish(&context, &state, progress, pause).await;
    }
}
