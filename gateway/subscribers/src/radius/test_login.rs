//! Tests of one RADIUS server, through a client of their own, so that they do not affect subscribers' requests.

use super::client::{Client, Purpose};
use super::{Radius, ServerState, TestResult, accept, accounting, attributes, authentication};
use crate::access::EventCounters;
use ::radius::{Answer, Credentials, Request};
use config::{LoginOrder, RadiusConfig};
use context::clock;
use context::peer::request;
use context::settings::settings;
use model::{AgentIds, Attachment, Authorisation, GroupService, RadiusIdentity, Secret};
use status::trace::{RadiusTest, RadiusTestOutcome, RadiusTestRequest};
use std::sync::Arc;
use std::time::Duration;

/// Timeout of each of the two attempts. Together they are shorter than a trace may go without a poll.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1400);
/// The longest first timeout of a health check. The second is twice as long.
const CHECK_TIMEOUT_MAX: Duration = Duration::from_secs(4);

/// Returns the login with which a health check tests `server`. The user must not exist there.
#[must_use]
pub fn unknown_user(server: &str) -> RadiusTestRequest {
    RadiusTestRequest {
        server: Some(server.to_owned()),
        username: "tandem-doctor".to_owned(),
        password: Secret::new(format!("{:032x}", rand::random::<u128>())),
    }
}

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

    /// Tests a server for a health check, and records the result in its evidence.
    pub async fn check(&self, server: &ServerState) {
        // If the settings change meanwhile, the result must not count for the new ones.
        let setup = self.setup.borrow().clone();
        let sent_at = clock::now();
        let result = match server.purpose {
            Purpose::Authentication => self.check_login(&server.name, &setup.config).await,
            Purpose::Accounting => self.check_accounting(&server.name, &setup.config).await,
        };
        if let Some(result) = result {
            setup.update_evidence(server, |evidence| {
                evidence.on_test(result, sent_at, clock::now())
            });
        }
    }

    /// Sends Status-Server to an accounting server, which records nothing. Returns `None` if that shows nothing.
    async fn check_accounting(&self, server: &str, config: &RadiusConfig) -> Option<TestResult> {
        let mut config = config.clone();
        config.accounting.servers.retain(|name, _| name == server);
        let (client, counters) =
            self.test_client(Purpose::Accounting, accounting(&config)?, &config, ATTEMPT_TIMEOUT);
        match client.send(Request::status()).await {
            Ok(_) => Some(TestResult::Passed),
            Err(_) if config.accounting.status_server => {
                Some(TestResult::Failed(no_response(&counters)))
            }
            // The server may not support Status-Server.
            Err(_) => None,
        }
    }

    /// Sends the login of an unknown user, and waits longer for a server that is configured as slow. Returns `None` if
    /// the server has been removed.
    async fn check_login(&self, server: &str, config: &RadiusConfig) -> Option<TestResult> {
        let timeout = Duration::from_secs(config.authentication.timeout_s.into());
        let timeout = timeout.clamp(ATTEMPT_TIMEOUT, CHECK_TIMEOUT_MAX);
        let test = self.log_in(&unknown_user(server), timeout).await.ok()?;
        Some(match test.outcome {
            RadiusTestOutcome::Accepted => TestResult::Accepted,
            RadiusTestOutcome::Rejected => TestResult::Passed,
            RadiusTestOutcome::NoResponse => TestResult::Failed(test.remarks.join(" ")),
        })
    }

    /// Sends an operator's Access-Request and describes the exchange.
    ///
    /// # Errors
    /// There is no such server.
    pub async fn test_login(&self, test: &RadiusTestRequest) -> Result<RadiusTest, String> {
        let setup = self.setup.borrow().clone();
        let result = self.log_in(test, ATTEMPT_TIMEOUT).await?;
        // This test waits less than a real login, so only a response is evidence.
        if result.outcome != RadiusTestOutcome::NoResponse {
            for server in setup.servers(Purpose::Authentication) {
                if test.server.as_ref() == Some(&server.name) {
                    setup.update_evidence(&server, |evidence| evidence.on_response(clock::now()));
                }
            }
        }
        Ok(result)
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
            identity: RadiusIdentity {
                username: test.username.clone(),
                nas_address: config.nas_address(),
                nas_identifier: config.nas_identifier(state.cluster_id()),
                ..Default::default()
            },
            ..Authorisation::default()
        };
        // The request imitates a PPPoE login. It has no real port, VLANs or MAC address, no line IDs and no
        // Acct-Session-Id.
        let identity = attributes::identity(
            &names.identity,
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
