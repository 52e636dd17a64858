//! The problems that this node's tasks have found. They are part of its status, so every member can report them.

use status::problem::Problem;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[derive(Debug, Default)]
struct Found {
    by_source: BTreeMap<&'static str, Vec<Problem>>,
    in_cluster: Option<Vec<Problem>>,
}

/// The results of the health checks. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Health(Arc<Mutex<Found>>);

impl Health {
    fn found(&self) -> MutexGuard<'_, Found> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the problems that `source` has reported, and returns whether it had any.
    pub fn report(
        &self,
        source: &'static str,
        problems: impl IntoIterator<Item = Problem>,
    ) -> bool {
        let before = self.found().by_source.insert(source, problems.into_iter().collect());
        before.is_some_and(|before| !before.is_empty())
    }

    /// Returns whether `source` has reported a problem.
    #[must_use]
    pub fn has(&self, source: &str) -> bool {
        self.found().by_source.get(source).is_some_and(|problems| !problems.is_empty())
    }

    /// Returns the problems that `source` has reported.
    #[must_use]
    pub fn problems_of(&self, source: &str) -> Vec<Problem> {
        self.found().by_source.get(source).cloned().unwrap_or_default()
    }

    /// Returns this node's problems.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        self.found().by_source.values().flatten().cloned().collect()
    }

    /// Records the problems of the whole cluster, for readers that cannot wait for the other nodes.
    pub fn set_cluster_problems(&self, problems: Vec<Problem>) {
        self.found().in_cluster = Some(problems);
    }

    /// Returns the problems of the whole cluster as of the last check; `None` before the first.
    #[must_use]
    pub fn cluster_problems(&self) -> Option<Vec<Problem>> {
        self.found().in_cluster.clone()
    }
}
