//! What the engine waits for: changes on their way through the log, and logins that a RADIUS server decides.

use super::engine::Pending;
use super::in_kernel::InKernel;
use super::login::{LoginId, LoginOutcome, LoginRequest};
use crate::subscribers::proposer::OpOutcome;
use crate::subscribers::radius::Radius;
use futures::future::{AbortHandle, BoxFuture, abortable};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::oneshot;

/// What came of something.
pub(super) enum Outcome {
    /// Of a change.
    Change(Pending, OpOutcome),
    /// Of a question to a RADIUS server.
    Login(LoginId, LoginOutcome),
    /// Of a question that nobody waits for any more.
    Forgotten,
}

/// What is under way for the engine. Dropping it gives all of it up.
#[derive(Default)]
pub(super) struct InFlight {
    outcomes: FuturesUnordered<BoxFuture<'static, Outcome>>,
    logins: BTreeMap<LoginId, AbortHandle>,
}

impl InFlight {
    pub(super) fn is_empty(&self) -> bool {
        self.outcomes.is_empty()
    }

    /// The next outcome; `None` when nothing is under way.
    pub(super) async fn next(&mut self) -> Option<Outcome> {
        let outcome = self.outcomes.next().await;
        if let Some(Outcome::Login(id, _)) = &outcome {
            self.logins.remove(id);
        }
        outcome
    }

    /// An outcome that is there already.
    pub(super) fn next_now(&mut self) -> Option<Outcome> {
        self.next().now_or_never().flatten()
    }

    /// Waits for a change, and until the kernel has its session; without a receipt it was never taken.
    pub(super) fn change(
        &mut self,
        pending: Pending,
        receipt: Option<oneshot::Receiver<OpOutcome>>,
        kernel: InKernel,
    ) {
        self.outcomes.push(Box::pin(async move {
            let outcome = match receipt {
                Some(receipt) => receipt.await.unwrap_or(OpOutcome::Unknown),
                None => OpOutcome::Unknown,
            };
            kernel.wait(&outcome).await;
            Outcome::Change(pending, outcome)
        }));
    }

    pub(super) fn login(&mut self, id: LoginId, request: LoginRequest, radius: Arc<Radius>) {
        let (answer, handle) = abortable(async move { radius.login(request).await });
        self.logins.insert(id, handle);
        self.outcomes.push(Box::pin(async move {
            answer.await.map_or(Outcome::Forgotten, |outcome| Outcome::Login(id, outcome))
        }));
    }

    /// Waits for the changes, whose answers nobody needs any more.
    pub(super) async fn settle(&mut self) {
        for (_, login) in std::mem::take(&mut self.logins) {
            login.abort();
        }
        while self.next().await.is_some() {}
    }

    pub(super) fn forget_login(&mut self, id: LoginId) {
        if let Some(handle) = self.logins.remove(&id) {
            handle.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_store::OpReply;

    #[test]
    fn a_later_engine_waits_for_the_changes_of_a_former_one() {
        let mut in_flight = InFlight::default();
        let (done, receipt) = oneshot::channel();
        let kernel = InKernel::none();
        in_flight.change(Pending::Nothing, Some(receipt), kernel.clone());
        in_flight.change(Pending::Nothing, None, kernel);
        // It goes on where it was, if its wait is broken off.
        assert_eq!(in_flight.settle().now_or_never(), None);
        assert_eq!(in_flight.settle().now_or_never(), None);
        done.send(OpOutcome::Committed(OpReply::Done)).unwrap();
        assert_eq!(in_flight.settle().now_or_never(), Some(()));
        assert!(in_flight.is_empty());
    }
}
