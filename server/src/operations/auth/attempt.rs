//! Attempts to log in: each is counted, so that nobody can guess passwords and codes at leisure.

use super::records;
use crate::http::lockout::{Limits, Outcome, Verdict, brief};
use crate::http::router::Shared;
use api::ApiError;
use api::types::AuthSettings;
use gateway::clock;
use management::caller::Origin;
use management::service::Api;
use std::sync::PoisonError;
use std::time::Duration;

/// How long an attempt waits while there are too many at one time.
const PLACE_WITHIN: Duration = Duration::from_secs(20);

/// The limits that this node knows of.
fn limits(api: &Api) -> Limits {
    let settings = api.member().map_or_else(
        |_| AuthSettings::default(),
        |member| records::settings(&member.local.store.state()).0,
    );
    Limits {
        failures_max: settings.max_login_attempts,
        lock: Duration::from_secs(settings.lockout_duration_secs.into()),
    }
}

/// An attempt that counts as failed unless its outcome is told: also when its caller goes away.
pub(super) struct Attempt<'a> {
    shared: &'a Shared,
    name: String,
    origin: Origin,
    outcome: Outcome,
}

impl<'a> Attempt<'a> {
    /// Notes an attempt, unless the name or the address is locked. One too many at one time waits for the others.
    pub(super) async fn begin(
        shared: &'a Shared,
        name: &str,
        origin: &Origin,
    ) -> Result<Self, ApiError> {
        let crowded = ApiError::Overloaded { retry_after_s: 1 };
        let settled = shared.lockout.lock().unwrap_or_else(PoisonError::into_inner).settled();
        let mut place = None;
        let wait = async {
            loop {
                // Whoever is settled from here on is heard of.
                let one_settled = settled.notified();
                if let Some(attempt) = Self::try_begin(shared, name, origin)? {
                    return Ok(attempt);
                }
                if place.is_none() {
                    place = Some(shared.waiting.try_acquire().map_err(|_| crowded.clone())?);
                }
                one_settled.await;
            }
        };
        tokio::time::timeout(PLACE_WITHIN, wait).await.unwrap_or(Err(crowded.clone()))
    }

    /// The same without waiting: `None` when there are too many at one time.
    fn try_begin(
        shared: &'a Shared,
        name: &str,
        origin: &Origin,
    ) -> Result<Option<Self>, ApiError> {
        let limits = limits(&shared.api);
        let now = clock::now();
        let mut lockout = shared.lockout.lock().unwrap_or_else(PoisonError::into_inner);
        match lockout.look(name, origin.address, now, limits) {
            Verdict::Free => {}
            Verdict::Crowded => return Ok(None),
            Verdict::Locked(wait) => {
                let retry_after_s =
                    u64::try_from(wait.as_millis().div_ceil(1000)).unwrap_or(u64::MAX);
                shared.counters.logins_locked.add();
                if lockout.tell_lock(name, origin.address, limits) {
                    let address = origin.address.map(tracing::field::display);
                    tracing::warn!(
                        event = "TANDEM-LOGIN-LOCKED",
                        user = brief(name),
                        address,
                        retry_after_s,
                        "too many failed logins"
                    );
                }
                return Err(ApiError::LockedOut { retry_after_s });
            }
        }
        lockout.attempt(name, origin.address, now, limits);
        let (name, origin) = (brief(name).to_owned(), origin.clone());
        Ok(Some(Self { shared, name, origin, outcome: Outcome::Failed }))
    }

    /// Notes what the answer says of the attempt.
    pub(super) fn settle<T>(mut self, answer: Result<T, ApiError>) -> Result<T, ApiError> {
        self.outcome = match &answer {
            Ok(_) => {
                self.shared.counters.logins_succeeded.add();
                Outcome::Succeeded
            }
            Err(ApiError::BadCredentials | ApiError::BadCode) => {
                self.shared.counters.logins_failed.add();
                let address = self.origin.address.map(tracing::field::display);
                tracing::info!(
                    event = "TANDEM-LOGIN-FAILED",
                    user = self.name,
                    address,
                    "wrong name, password or code"
                );
                Outcome::Failed
            }
            Err(_) => Outcome::Excused,
        };
        answer
    }

    /// The first of two steps was right: the attempt neither counts nor clears what counts.
    pub(super) fn half_way(mut self) {
        self.outcome = Outcome::Excused;
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        let now = clock::now();
        let mut lockout = self.shared.lockout.lock().unwrap_or_else(PoisonError::into_inner);
        lockout.settle(&self.name, self.origin.address, now, self.outcome);
    }
}
