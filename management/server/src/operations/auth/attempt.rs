//! Guard that counts each login attempt towards the lockout.

use super::records;
use crate::http::lockout::{Limits, Outcome, Verdict, truncate};
use crate::http::router::Shared;
use api::ApiError;
use api::types::AuthSettings;
use context::clock;
use management::auth::caller::Origin;
use management::service::Api;
use std::sync::PoisonError;
use std::time::Duration;

/// Maximum time that an attempt waits while too many others are pending.
const WAIT_MAX: Duration = Duration::from_secs(20);

/// Returns the lockout settings from this node's state.
fn limits(api: &Api) -> Limits {
    let settings = match api.member() {
        Ok(member) => records::settings(&member.context.store.state()).0,
        Err(_) => AuthSettings::default(),
    };
    Limits {
        failures_max: settings.max_login_attempts,
        lock: Duration::from_secs(settings.lockout_duration_secs.into()),
    }
}

/// A login attempt in progress. It counts as failed unless it is settled, for example if the client disconnects.
pub(super) struct Attempt<'a> {
    shared: &'a Shared,
    name: String,
    origin: Origin,
    outcome: Outcome,
    /// Whether a RADIUS server has waited in vain for the operator's approval.
    is_unapproved: bool,
}

impl<'a> Attempt<'a> {
    /// Registers an attempt unless the name or address is locked out. Waits while too many attempts are pending.
    pub(super) async fn begin(
        shared: &'a Shared,
        name: &str,
        origin: &Origin,
    ) -> Result<Self, ApiError> {
        let overloaded = ApiError::Overloaded { retry_after_s: 1 };
        let settled = shared.lockout.lock().unwrap_or_else(PoisonError::into_inner).settled();
        let mut slot = None;
        let wait = async {
            loop {
                // Subscribe before checking, so that no completion is missed.
                let one_settled = settled.notified();
                if let Some(attempt) = Self::try_begin(shared, name, origin)? {
                    return Ok(attempt);
                }
                // The number of waiting attempts is bounded. Each keeps its slot until it stops waiting.
                if slot.is_none() {
                    slot = Some(shared.waiting.try_acquire().map_err(|_| overloaded.clone())?);
                }
                one_settled.await;
            }
        };
        tokio::time::timeout(WAIT_MAX, wait).await.unwrap_or(Err(overloaded.clone()))
    }

    /// Like [`Attempt::begin`], but returns `None` instead of waiting.
    fn try_begin(
        shared: &'a Shared,
        name: &str,
        origin: &Origin,
    ) -> Result<Option<Self>, ApiError> {
        let limits = limits(&shared.api);
        let now = clock::now();
        let mut lockout = shared.lockout.lock().unwrap_or_else(PoisonError::into_inner);
        match lockout.check(name, origin.address, now, limits) {
            Verdict::Free => {}
            Verdict::Busy => return Ok(None),
            Verdict::Locked(wait) => {
                let retry_after_s =
                    u64::try_from(wait.as_millis().div_ceil(1000)).unwrap_or(u64::MAX);
                shared.counters.logins_locked.add();
                if lockout.mark_logged(name, origin.address, limits) {
                    let address = origin.address.map(tracing::field::display);
                    tracing::warn!(
                        event = "TANDEM-LOGIN-LOCKED",
                        user = truncate(name),
                        address,
                        retry_after_s,
                        "too many failed logins"
                    );
                }
                return Err(ApiError::LockedOut { retry_after_s });
            }
        }
        lockout.attempt(name, origin.address, now, limits);
        let name = truncate(name).to_owned();
        let origin = origin.clone();
        Ok(Some(Self { shared, name, origin, outcome: Outcome::Failed, is_unapproved: false }))
    }

    /// Records the outcome according to `result`, and passes it through.
    pub(super) fn settle<T>(mut self, result: Result<T, ApiError>) -> Result<T, ApiError> {
        self.outcome = match &result {
            Ok(_) => {
                self.shared.counters.logins_succeeded.add();
                Outcome::Succeeded
            }
            Err(ApiError::BadCredentials | ApiError::BadCode) => {
                self.report_failure("wrong name, password or code");
                Outcome::Failed
            }
            Err(_) if self.is_unapproved => {
                self.report_failure("the login was not approved");
                Outcome::Failed
            }
            Err(_) => Outcome::NotChecked,
        };
        result
    }

    fn report_failure(&self, why: &str) {
        self.shared.counters.logins_failed.add();
        let address = self.origin.address.map(tracing::field::display);
        tracing::info!(event = "TANDEM-LOGIN-FAILED", user = self.name, address, "{why}");
    }

    /// Makes the attempt's error count as a failure. Otherwise somebody with the password could send push notifications
    /// until the operator approves one.
    pub(super) fn mark_unapproved(&mut self) {
        self.is_unapproved = true;
    }

    /// Waits for work that tests no guess, such as a Raft write. A client that gives up meanwhile has not failed.
    pub(super) async fn uncounted<T>(&mut self, work: impl Future<Output = T>) -> T {
        self.outcome = Outcome::NotChecked;
        let done = work.await;
        self.outcome = Outcome::Failed;
        done
    }

    /// Ends the attempt after a correct first step of a 2FA login. It neither counts as a failure nor resets the count.
    pub(super) fn await_second_factor(mut self) {
        self.outcome = Outcome::NotChecked;
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        let now = clock::now();
        let mut lockout = self.shared.lockout.lock().unwrap_or_else(PoisonError::into_inner);
        lockout.settle(&self.name, self.origin.address, now, self.outcome);
    }
}
