//! Collects the problems that the status and `doctor` report, and separates the false ones from the true ones.

use super::incidents::Excuses;
use crate::lab::cluster::{Cluster, NodeName, pause};
use anyhow::{Context as _, Result};
use api::types::problem::Problem;
use dataplane::boottime_now;
use model::Tick;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

/// Pause between two requests for the status. The nodes take turns.
const STATUS_PAUSE: Duration = Duration::from_millis(250);
/// Pause between two runs of `doctor`. It is shorter than an incident, so that a run falls into each.
const DOCTOR_PAUSE: Duration = Duration::from_secs(12);
const DOCTOR_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Truth {
    True,
    False,
}

impl Truth {
    fn label(self) -> &'static str {
        match self {
            Self::True => "true report",
            Self::False => "FALSE WARNING",
        }
    }
}

/// The problems that have been reported.
pub(super) struct Problems<'a> {
    excuses: &'a Excuses,
    /// The number of responses with each cause.
    counts: RefCell<BTreeMap<(Truth, String), u64>>,
}

impl<'a> Problems<'a> {
    pub(super) fn new(excuses: &'a Excuses) -> Self {
        Self { excuses, counts: RefCell::default() }
    }

    /// Requests the status from each node in turn. Returns only if a node does not respond.
    pub(super) async fn poll_status(&self, cluster: &Cluster) -> Result<()> {
        for node in (0..cluster.nodes()).map(NodeName).cycle() {
            let sent_at = boottime_now();
            let source = format!("the status of {node}");
            let status = cluster.client(node).cluster().await.with_context(|| source.clone())?;
            self.note(&source, &status.data.problems, sent_at);
            pause(STATUS_PAUSE).await;
        }
        Ok(())
    }

    /// Runs `doctor` on each node in turn. Returns only if a node does not respond.
    pub(super) async fn run_doctor(&self, cluster: &Cluster) -> Result<()> {
        for node in (0..cluster.nodes()).map(NodeName).cycle() {
            pause(DOCTOR_PAUSE).await;
            let sent_at = boottime_now();
            let source = format!("doctor on {node}");
            let client = cluster.client(node).with_timeout(DOCTOR_TIMEOUT);
            let diagnosis = client.diagnose().await.with_context(|| source.clone())?;
            self.note(&source, &diagnosis.data.problems, sent_at);
        }
        Ok(())
    }

    /// Counts the problems of a response, and prints those that are new.
    fn note(&self, source: &str, problems: &[Problem], sent_at: Tick) {
        let mut counts = self.counts.borrow_mut();
        for problem in problems {
            let truth =
                if self.excuses.cover(problem, sent_at) { Truth::True } else { Truth::False };
            let count = counts.entry((truth, problem.cause.clone())).or_default();
            *count += 1;
            if *count == 1 {
                eprintln!(
                    "{} in {source}: {}, {}: {}. {}",
                    truth.label(),
                    problem.severity.label(),
                    problem.check.label(),
                    problem.cause,
                    problem.next_step
                );
            }
        }
    }

    /// Returns the number of distinct causes that were reported without a reason.
    pub(super) fn false_count(&self) -> usize {
        self.counts.borrow().keys().filter(|(truth, _)| *truth == Truth::False).count()
    }

    pub(super) fn print_counts(&self) {
        for ((truth, cause), count) in self.counts.borrow().iter() {
            eprintln!("{}, {count} times: {cause}", truth.label());
        }
    }
}
