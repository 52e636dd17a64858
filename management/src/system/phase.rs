//! Lifecycle of a node: not initialized, starting, serving, out of service or stopping.

use api::ApiError;
use context::supervisor;
use tokio::sync::watch;

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    /// Not a member of any cluster.
    NotInitialised,
    /// A member that is still starting.
    Starting { step: String },
    /// A member that serves requests.
    Serving,
    /// A member whose store is unusable. The API stays up so that the node can be recovered.
    OutOfService { reason: String },
    /// Shutting down gracefully.
    Stopping,
}

/// The node's lifecycle phase, as reported to API clients and to systemd.
#[derive(Debug)]
pub struct Phase(watch::Sender<State>);

impl Phase {
    /// Returns the phase of a process that has just started.
    pub fn new(is_member: bool) -> Self {
        let state = if is_member {
            State::Starting { step: "process started".to_owned() }
        } else {
            State::NotInitialised
        };
        Self(watch::Sender::new(state))
    }

    /// Marks the node as starting, currently at `step`.
    pub fn starting(&self, step: String) {
        supervisor::status(&format!("starting: {step}"));
        self.0.send_replace(State::Starting { step });
    }

    /// Marks the node as serving.
    pub fn serving(&self) {
        self.0.send_replace(State::Serving);
    }

    /// Marks the node as a member whose store is unusable.
    pub fn out_of_service(&self, reason: String) {
        supervisor::status("out of service: run `bngctl node rejoin`");
        self.0.send_replace(State::OutOfService { reason });
    }

    /// Marks the node as stopping.
    pub fn stopping(&self) {
        self.0.send_replace(State::Stopping);
    }

    /// Returns the reason why this member is out of service until it rejoins, if it is.
    pub fn reason(&self) -> Option<String> {
        match &*self.0.borrow() {
            State::OutOfService { reason } => Some(reason.clone()),
            State::NotInitialised | State::Starting { .. } | State::Serving | State::Stopping => {
                None
            }
        }
    }

    /// Returns whether the node is stopping, so that new writes may get no response.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        *self.0.borrow() == State::Stopping
    }

    /// Waits until the node is stopping.
    pub fn ends(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut state = self.0.subscribe();
        async move {
            // A dropped sender also means that the process is ending.
            let _ = state.wait_for(|state| *state == State::Stopping).await;
        }
    }

    /// Describes the current step while the node is starting or stopping.
    #[must_use]
    pub fn step(&self) -> Option<String> {
        match &*self.0.borrow() {
            State::Starting { step } => Some(format!("starting: {step}")),
            State::Stopping => Some("stopping".to_owned()),
            State::NotInitialised | State::Serving | State::OutOfService { .. } => None,
        }
    }

    /// Returns the error for a cluster request that arrives while the node is not serving.
    #[must_use]
    pub fn refusal(&self) -> ApiError {
        match &*self.0.borrow() {
            State::NotInitialised => ApiError::NotInitialised,
            State::Starting { step } => ApiError::Starting { step: step.clone() },
            // The node became ready after the caller checked.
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
    fn a_starting_member_is_not_reported_as_uninitialised() {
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
