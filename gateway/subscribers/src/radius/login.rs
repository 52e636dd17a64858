//! RADIUS authentication: sends the Access-Request of a login, and waits for its outcome.

use super::{Radius, accept};
use crate::access::{LoginOutcome, LoginRequest};
use ::radius::{Answer, BadValue, GiveUp, Problem};
use ppp::Credentials;
use std::sync::PoisonError;
use std::time::Duration;
use tracing::{debug, warn};

/// Maximum number of distinct unusable attribute values that are logged.
const LOGGED_MAX: usize = 1000;
/// How long a login waits for the clients of a new configuration.
const SETUP_TIMEOUT: Duration = Duration::from_secs(1);
/// For how long after the end of a session the next login waits for the Stop, in milliseconds.
const STOP_WAIT_MS: u64 = 2_000;

impl Radius {
    /// Waits until the server has the Stop of the host's or the user's last session. The server would otherwise grant a
    /// used volume again, or count that session as running.
    async fn wait_for_stop(&self, login: &LoginRequest) {
        let store = &self.context.store;
        let Some(stop) =
            store.state().undelivered_stop(login.attachment, &login.names.identity.username)
        else {
            return;
        };
        let left_ms = STOP_WAIT_MS.saturating_sub(store.now().0.saturating_sub(stop.at.0));
        let mut applied = store.applied();
        let delivered = async {
            while store.state().has_accounting(&stop) && applied.changed().await.is_ok() {}
        };
        if tokio::time::timeout(Duration::from_millis(left_ms), delivered).await.is_err() {
            self.counters.add("radius_authentication", "before_stop");
        }
    }

    /// Returns how many logins the server in use answers without a long queue. `None` if no server responds.
    pub(crate) fn login_capacity(&self) -> Option<usize> {
        self.setup.borrow().authentication.as_ref()?.capacity()
    }

    /// Authenticates a subscriber. Dropping the future cancels the request.
    ///
    /// `Timeout` stands for every case without a verdict from a server. Unlike `Rejected`, it lets the caller fall back
    /// to the local customers, if the login order allows that.
    pub(crate) async fn login(&self, request: LoginRequest) -> LoginOutcome {
        let mut setup = self.setup.subscribe();
        // The access engine, which runs PPP and DHCP and calls this, may have seen a new configuration before the
        // RADIUS client for it exists. So wait briefly for the client.
        let client = setup.wait_for(|setup| setup.authentication.is_some());
        let client = match tokio::time::timeout(SETUP_TIMEOUT, client).await {
            Ok(Ok(setup)) => setup.authentication.clone(),
            Ok(Err(_)) | Err(_) => None,
        };
        let Some(client) = client else { return LoginOutcome::Timeout };

        self.wait_for_stop(&request).await;
        let LoginRequest { credentials, names, .. } = &request;
        let is_ms_chap = matches!(credentials, Credentials::MsChapV2 { .. });
        let access_request = accept::request(&request, &self.context.store.state());
        match client.send(access_request).await {
            // MS-CHAPv2 is mutual: the client needs the authenticator response in MS-CHAP2-Success (RFC 2759 §5).
            Ok(Answer::Accept(accept)) if is_ms_chap && accept.ms_chap2_success.is_none() => {
                self.counters.add("auth", "radius_without_proof");
                LoginOutcome::Rejected { message: "the server has not proven itself".to_owned() }
            }
            Ok(Answer::Accept(accept)) => {
                let state = self.context.store.state();
                let (outcome, problems) = accept::outcome(*accept, &request, &state);
                for problem in &problems {
                    self.counters.add("radius_authentication", "unusable_attribute");
                    self.log_unusable(problem, &names.identity.username);
                }
                outcome
            }
            Ok(Answer::Reject(reject)) => {
                // The client's last Access-Accept is forgotten, so that `fallback` cannot reuse it in a later outage.
                self.on_reject(&request).await;
                LoginOutcome::Rejected { message: reject.ms_chap_error.unwrap_or(reject.message) }
            }
            // These are not valid responses to an Access-Request.
            Ok(Answer::Recorded | Answer::Done | Answer::Refused(_)) => LoginOutcome::Timeout,
            // The fault is in the request and not in the servers, so the fallback for an outage does not apply.
            Err(GiveUp::Unsendable(error)) => {
                debug!(%error, username = names.identity.username, "cannot encode the Access-Request");
                LoginOutcome::Rejected { message: "authentication failed".to_owned() }
            }
            Err(why) => {
                self.counters.add("radius_authentication", why.label());
                // No server has responded. `radius.on_timeout` may admit an IPoE client provisionally.
                let Some(grant) = self.fallback(&request) else { return LoginOutcome::Timeout };
                self.counters.add("auth", "radius_fallback");
                LoginOutcome::Accepted(Box::new(grant))
            }
        }
    }

    /// Logs, once per value, an attribute that is invalid or unsupported.
    pub(super) fn log_unusable(&self, problem: &Problem, username: &str) {
        let mut logged_attributes =
            self.logged_attributes.lock().unwrap_or_else(PoisonError::into_inner);
        // An unsupported attribute is logged once, whatever its value.
        let has_effect =
            !matches!(problem.why, BadValue::NoEffect | BadValue::Priority | BadValue::OtherPlan);
        let value = if has_effect { problem.value.clone() } else { String::new() };
        if logged_attributes.len() < LOGGED_MAX
            && logged_attributes.insert((problem.attribute, value))
        {
            let value = &problem.value;
            warn!(event = "TANDEM-RADIUS-ATTRIBUTE", %problem, value, username, "a RADIUS attribute has no effect or a doubtful value");
        }
    }
}
