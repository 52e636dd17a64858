//! Tests of one RADIUS server, through a client of their own, so that they do not affect subscribers' requests.

use super::client::{Client, Purpose};
use super::{Radius, accept, accounting, attributes, authentication};
use crate::access::EventCounters;
use ::radius::{Answer, Credentials, Request};
use config::{LoginOrder, RadiusConfig};
use context::peer::request;
use context::settings::settings;
use model::{AgentIds, Attachment, Authorisation, GroupService};
use status::trace::{RadiusTest, RadiusTestOutcome, RadiusTestRequest};
use std::sync::Arc;
use std::time::Duration;

/// Timeout of each of the two attempts. Together they are shorter than a trace may go without a poll.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1400);
/// The longest first timeout of a health check. The second is twice as long.
const CHECK_TIMEOUT_MAX: Duration = Duration::from_secs(4);

/// Explains why no valid response arrived.
fn no_response(counters: &EventCounters) -> String {
    let dropped = counters.all().into_iter().find(|(name, ..)| name.ends_with("_drop"));
    match dropped.map(|(_, reason, _)| reason) {
        None => "No response. Check the address and port, that the server lists this node as a client, and the shared secret.".to_owned(),
        Some("no_message_authenticator") => "The response has no Message-Authenticator. Update the server, or set radius.authentication.unsigned_answers.".to_owned(),
        Some(reason) => format!("The response is invalid ({}). Check the shared secret.", reason.replace('_', " ")),
    }
}

impl Radius {
    fn test_client(
        &self,
        purpose: Purpose,
        client: ::radius::Config,
        config: &RadiusConfig,
        timeout: Duration,
    ) -> (Client, Arc<EventCounters>) {
        let client = ::radius::Config {
            timeout,
            attempts: 2,
            give_up_after: 2 * timeout,
            status_server: false,
            ..client
        };
        let route = self.route(config);
        let counters = Arc::new(EventCounters::default());
        (Client::start(purpose, client, route, counters.clone()), counters)
    }

    /// Sends Status-Server to an accounting server, which records nothing.
    ///
    /// # Errors
    /// There is no such server, or no valid response.
    pub async fn test_accounting(&self, server: &str) -> Result<(), String> {
        let mut config = settings(&self.context.store.state()).radius;
        config.accounting.servers.retain(|name, _| name == server);
        let client = accounting(&config).ok_or("there is no such server")?;
        let (client, counters) =
            self.test_client(Purpose::Accounting, client, &config, ATTEMPT_TIMEOUT);
        client.send(Request::status()).await.map(drop).map_err(|_| no_response(&counters))
    }

    /// Sends an Access-Request and describes the exchange.
    ///
    /// # Errors
    /// There is no such server.
    pub async fn test_login(&self, test: &RadiusTestRequest) -> Result<RadiusTest, String> {
        self.log_in(test, ATTEMPT_TIMEOUT).await
    }

    /// Like [`Self::test_login`], but waits longer for a server that is configured as slow.
    ///
    /// # Errors
    /// There is no such server.
    pub async fn check_login(&self, test: &RadiusTestRequest) -> Result<RadiusTest, String> {
        let timeout_s = settings(&self.context.store.state()).radius.authentication.timeout_s;
        let timeout = Duration::from_secs(timeout_s.into()).min(CHECK_TIMEOUT_MAX);
        self.log_in(test, timeout.max(ATTEMPT_TIMEOUT)).await
    }

    /// Sends a PAP Access-Request to the server that `test` names, and to no other. No session is created. `timeout` is
    /// that of the first attempt.
    async fn log_in(
        &self,
        test: &RadiusTestRequest,
        timeout: Duration,
    ) -> Result<RadiusTest, String> {
        let state = self.context.store.state();
        let mut config = settings(&state).radius;
        config.authentication.servers.retain(|name, _| Some(name) == test.server.as_ref());
        let client = authentication(&config).ok_or("there is no such server")?;
        let (client, counters) =
            self.test_client(Purpose::Authentication, client, &config, timeout);

        let names = Authorisation {
            username: test.username.clone(),
            nas_address: config.nas_address(),
            nas_identifier: config.nas_identifier(state.cluster_id()),
            ..Authorisation::default()
        };
        // The request imitates a PPPoE login. It has no real port, VLANs or MAC address, no line IDs and no
        // Acct-Session-Id.
        let identity = attributes::identity(
            &names,
            Attachment::UNKNOWN,
            GroupService::Pppoe,
            &AgentIds::default(),
            String::new(),
        );
        let password = test.password.clone().into();
        // The test client has its own tracer. The first poll starts the trace, and the second returns the exchange.
        let trace = request::Trace { id: 0, name: test.username.clone(), is_last: false };
        counters.tracer.poll(&trace, &state)?;
        let (outcome, mut remarks) =
            match client.send(Request::access(&identity, Credentials::Pap { password })).await {
                Ok(Answer::Accept(mut accept)) => {
                    // As in a real login, look up the plans, filters and shared limits that the reply names, so that
                    // the operator learns which of them the configuration lacks.
                    let unknown = accept::resolve_names(&mut accept.limits, &state);
                    let problems =
                        accept.problems.iter().chain(&unknown).map(|problem| format!("{problem}."));
                    let accepted = ["The server accepted the login.".to_owned()];
                    (RadiusTestOutcome::Accepted, accepted.into_iter().chain(problems).collect())
                }
                Ok(Answer::Reject(_)) => {
                    let remark =
                        "The server rejected the login. Its address and shared secret are correct.";
                    (RadiusTestOutcome::Rejected, vec![remark.to_owned()])
                }
                // These answers belong to accounting and CoA, and are not valid for an Access-Request.
                Ok(Answer::Recorded | Answer::Done | Answer::Refused(_)) | Err(_) => {
                    (RadiusTestOutcome::NoResponse, vec![no_response(&counters)])
                }
            };

        // The test works in any login order, so its success does not show that subscribers use the server.
        if config.login == LoginOrder::Local {
            remarks.push(
                "PPPoE logins do not use RADIUS until radius.login is changed from local."
                    .to_owned(),
            );
        }
        Ok(RadiusTest { outcome, remarks, exchange: counters.tracer.poll(&trace, &state)? })
    }
}
