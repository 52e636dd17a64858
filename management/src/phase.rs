//! What a node does that does not answer for its cluster: it comes, goes, or cannot use its store.

use api::ApiError;
use gateway::supervisor;
use tokio::sync::watch;

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    /// It belongs to no cluster.
    Outside,
    /// It belongs to one, and will answer for it.
    Starting { step: String },
    /// It answers.
    Serving,
    /// A member whose store is not used. The API goes on, so that it can be mended.
    OutOfService { reason: String },
    /// It ends in order.
    Stopping,
}

/// Where a node stands, as its API and its supervisor are told.
#[derive(Debug)]
pub struct Phase(watch::Sender<State>);

impl Phase {
    /// Of a node that has just begun.
    pub fn new(is_member: bool) -> Self {
        let step = "its process has begun".to_owned();
        Self(watch::Sender::new(if is_member { State::Starting { step } } else { State::Outside }))
    }

    /// The node comes, and is at `step`.
    pub fn starting(&self, step: String) {
        supervisor::status(&format!("starting: {step}"));
        self.0.send_replace(State::Starting { step });
    }

    /// The node answers.
    pub fn serving(&self) {
        self.0.send_replace(State::Serving);
    }

    /// The node, a member, cannot use its store.
    pub fn out_of_service(&self, reason: String) {
        supervisor::status("out of service: run `bngctl node rejoin`");
        self.0.send_replace(State::OutOfService { reason });
    }

    /// The node ends.
    pub fn stopping(&self) {
        self.0.send_replace(State::Stopping);
    }

    /// Why this node, a member, serves nobody until it joins anew; `None` when it does not have to.
    pub fn reason(&self) -> Option<String> {
        match &*self.0.borrow() {
            State::OutOfService { reason } => Some(reason.clone()),
            State::Outside | State::Starting { .. } | State::Serving | State::Stopping => None,
        }
    }

    /// Whether the node ends: what is written from here on may have no answer.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        *self.0.borrow() == State::Stopping
    }

    /// Waits until the node ends.
    pub fn ends(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut state = self.0.subscribe();
        async move {
            // Without a sender the process is over.
            let _ = state.wait_for(|state| *state == State::Stopping).await;
        }
    }

    /// In words, while the node comes or goes.
    #[must_use]
    pub fn step(&self) -> Option<String> {
        match &*self.0.borrow() {
            State::Starting { step } => Some(format!("starting: {step}")),
            State::Stopping => Some("stopping".to_owned()),
            State::Outside | State::Serving | State::OutOfService { .. } => None,
        }
    }

    /// What a caller hears who wants something of the cluster while this node does not answer for it.
    #[must_use]
    pub fn refusal(&self) -> ApiError {
        match &*self.0.borrow() {
            State::Outside => ApiError::NotInitialised,
            State::Starting { step } => ApiError::Starting { step: step.clone() },
            // It has become a member since the caller looked.
            State::Serving => ApiError::Starting { step: "done".to_owned() },
            State::OutOfService { reason } => ApiError::OutOfService { message: reason.clone() },
            State::Stopping => ApiError::Stopping,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_on_its_way_does_not_say_that_it_belongs_to_no_cluster() {
        assert_eq!(Phase::new(false).refusal(), ApiError::NotInitialised);
        let phase = Phase::new(true);
        phase.starting("7 of 9 entries applied".to_owned());
        assert_eq!(phase.refusal().to_string(), "This node is starting: 7 of 9 entries applied");
        assert_eq!(phase.step().as_deref(), Some("starting: 7 of 9 entries applied"));
        phase.serving();
        assert_eq!((phase.step(), phase.is_stopping()), (None, false));
        phase.stopping();
        assert_eq!((phase.refusal(), phase.is_stopping()), (ApiError::Stopping, true));
        phase.out_of_service("damaged".to_owned());
        assert_eq!(phase.reason().as_deref(), Some("damaged"));
    }
}
