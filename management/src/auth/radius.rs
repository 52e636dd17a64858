//! Operators' login by RADIUS. Each node sends from its own address, so a login needs no active group.

use super::external::{Authority, Identity, RADIUS_MARKER, users_named};
use crate::outbound::one_line;
use ::radius::operator::{Exchange, Login, Response, has_value, subscriber_attribute};
use ::radius::{
    AttributeId, Attributes, DropReason, EncodeError, PACKET_OCTETS_MAX, attr, describe,
};
use api::ApiError;
use api::types::FieldError;
use api::types::config::{OperatorLoginConfig, RadiusServerConfig};
use api::types::trace::{RadiusTest, RadiusTestOutcome, RadiusTestRequest};
use gateway::context::NodeContext;
use gateway::settings::running;
use model::Secret;
use raft_store::State;
use serde::{Deserialize, Serialize};
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use tokio::sync::Semaphore;
use tracing::warn;

/// Longer than the usual reject delay of one second.
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(1500);
/// Logins that wait for a dead server must leave request slots for the others.
static WAITING: Semaphore = Semaphore::const_new(64);

/// Why a server has given no valid response.
#[derive(Debug, thiserror::Error)]
enum ServerError {
    #[error(
        "no response; check the address and port, the shared secret, and that the server lists every member as a client"
    )]
    Timeout,
    #[error(
        "invalid response ({0}); check the shared secret, and that the server sends a Message-Authenticator"
    )]
    Invalid(DropReason),
    #[error(transparent)]
    Socket(#[from] io::Error),
    #[error(transparent)]
    Request(#[from] EncodeError),
}

/// Why an Access-Accept gives no role.
#[derive(Debug, thiserror::Error)]
enum NoRole {
    #[error("its {0} is that of a subscriber")]
    Subscriber(AttributeId),
    #[error(
        "it has no Service-Type; send Administrative-User or NAS-Prompt-User, or see operator_login.require_service_type"
    )]
    NoServiceType,
    #[error("no entry of operator_login.roles matches")]
    NoMatch,
}

/// An Access-Challenge that awaits its answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Challenge {
    /// Only this server knows the state.
    server: String,
    state: Vec<u8>,
}

/// The result of a login that has not failed.
pub enum Step {
    /// The operator has a role.
    Accepted(Identity),
    /// The server asks for more, with this prompt.
    Challenged(Challenge, String),
}

/// Whether a login with this name goes to the servers. Another spelling of a user's name does not, since it would escape
/// that user's 2FA and lockout.
#[must_use]
pub fn is_responsible(state: &State, name: &str) -> bool {
    running(state).config.operator_login.is_enabled()
        && state.api_user(name).map_or_else(
            || users_named(state, name).next().is_none(),
            |user| user.enabled && Authority::of(user) == Authority::Radius,
        )
}

/// Returns an error for each role whose attribute is unknown.
pub(crate) fn config_errors(config: &OperatorLoginConfig) -> impl Iterator<Item = FieldError> {
    config.roles.iter().filter(|rule| AttributeId::parse(&rule.attribute).is_none()).map(|rule| {
        let why = format!("{:?} is not in the dictionary: give its number, or 26.VENDOR.NUMBER for a vendor's attribute", rule.attribute);
        FieldError::new("operator_login.roles", why)
    })
}

fn role_of<'a>(config: &'a OperatorLoginConfig, accept: &Attributes) -> Result<&'a str, NoRole> {
    if let Some(id) = subscriber_attribute(accept) {
        return Err(NoRole::Subscriber(id));
    }
    if config.require_service_type && accept.get(attr::SERVICE_TYPE).is_none() {
        return Err(NoRole::NoServiceType);
    }
    let mut rules = config.roles.iter();
    let rule = rules.find(|rule| {
        AttributeId::parse(&rule.attribute).is_some_and(|id| has_value(accept, id, &rule.value))
    });
    rule.map(|rule| rule.role.as_str()).ok_or(NoRole::NoMatch)
}

async fn ask(
    server: &RadiusServerConfig,
    login: &Login,
    timeout: Duration,
) -> Result<Response, ServerError> {
    let exchange = Exchange::new(login, &server.secret, rand::random())?;
    let to = server
        .socket(OperatorLoginConfig::PORT)
        .ok_or(io::Error::from(io::ErrorKind::InvalidInput))?;
    let socket = crate::outbound::udp_to(to).await?;
    let (mut buffer, mut error) = (vec![0; PACKET_OCTETS_MAX], ServerError::Timeout);
    let mut transmissions = tokio::time::interval(RETRANSMIT_INTERVAL);
    let response = async {
        loop {
            tokio::select! {
                _ = transmissions.tick() => {
                    socket.send(&exchange.datagram).await?;
                }
                len = socket.recv(&mut buffer) => match exchange.read(&buffer[..len?]) {
                    Ok(response) => return Ok(response),
                    Err(why) => error = ServerError::Invalid(why),
                },
            }
        }
    };
    tokio::time::timeout(timeout, response).await.unwrap_or(Err(error))
}

fn login_of(context: &NodeContext, username: &str, password: &Secret) -> Login {
    Login {
        username: username.to_owned(),
        password: password.clone(),
        nas_identifier: context.config.name.clone(),
        ..Login::default()
    }
}

/// Sends a password, or the answer to a challenge. The first server that responds decides.
///
/// # Errors
/// [`ApiError::BadCredentials`] after a reject, and also without a role, so that it tells nothing about a subscriber's
/// password. [`ApiError::Upstream`] if no server responds.
pub async fn log_in(
    context: &NodeContext,
    username: &str,
    password: &Secret,
    challenge: Option<&Challenge>,
    from: Option<IpAddr>,
) -> Result<Step, ApiError> {
    // An LDAP directory behind the server may take an empty password for an anonymous bind. NUL is PAP's padding.
    if password.expose().is_empty() || password.expose().contains('\0') {
        return Err(ApiError::BadCredentials);
    }
    let _slot = WAITING.try_acquire().map_err(|_| ApiError::Overloaded { retry_after_s: 1 })?;
    let config = running(&context.store.state()).config.operator_login.clone();
    let login = Login {
        state: challenge.map(|challenge| challenge.state.clone()).unwrap_or_default(),
        calling_station: from.map(|from| from.to_canonical().to_string()).unwrap_or_default(),
        ..login_of(context, username, password)
    };
    for (name, server) in &config.servers {
        if challenge.is_some_and(|challenge| challenge.server != *name) {
            continue;
        }
        match ask(server, &login, Duration::from_secs(config.timeout_s.into())).await {
            Ok(Response::Accept(accept)) => {
                let role = role_of(&config, &accept).map_err(|why| {
                    warn!(event = "TANDEM-LOGIN-NO-ROLE", user = username, server = name, %why, "an Access-Accept gives no role");
                    ApiError::BadCredentials
                })?;
                let (role, marker) = (role.to_owned(), Secret::new(RADIUS_MARKER));
                return Ok(Step::Accepted(Identity { username: login.username, role, marker }));
            }
            Ok(Response::Challenge { prompt, state }) => {
                return Ok(Step::Challenged(
                    Challenge { server: name.clone(), state },
                    one_line(&prompt),
                ));
            }
            Ok(Response::Reject) | Err(ServerError::Request(_)) => {
                return Err(ApiError::BadCredentials);
            }
            Err(error) => {
                warn!(event = "TANDEM-LOGIN-SERVER-DOWN", server = name, %error, "a RADIUS server for operators has failed")
            }
        }
    }
    let message =
        "No RADIUS server responds. Log in as a local user, and run `bngctl doctor`".to_owned();
    Err(ApiError::Upstream { message })
}

/// Returns the server of this name, or the first.
///
/// # Errors
/// There is no such server.
pub fn server<'a>(
    config: &'a OperatorLoginConfig,
    wanted: Option<&str>,
) -> Result<(&'a String, &'a RadiusServerConfig), ApiError> {
    let found = match wanted {
        Some(name) => config.servers.get_key_value(name),
        None => config.servers.first_key_value(),
    };
    found.ok_or_else(|| {
        ApiError::conflict("there is no such server: add it to operator_login.servers")
    })
}

/// Sends a login to one server, and describes the result. Only an account with a role counts as accepted.
///
/// # Errors
/// There is no such server.
pub async fn test(
    context: &NodeContext,
    request: &RadiusTestRequest,
    timeout_max: Duration,
) -> Result<RadiusTest, ApiError> {
    use RadiusTestOutcome::{Accepted, NoResponse, Rejected};
    let config = running(&context.store.state()).config.operator_login.clone();
    let (name, server) = server(&config, request.server.as_deref())?;
    let login = login_of(context, &request.username, &request.password);
    let mut remarks = Vec::new();
    let (outcome, result) =
        match ask(server, &login, timeout_max.min(Duration::from_secs(config.timeout_s.into())))
            .await
        {
            Ok(Response::Accept(accept)) => {
                let shown = accept.iter().filter(|(id, _)| *id != attr::MESSAGE_AUTHENTICATOR);
                remarks.extend(shown.map(|(id, value)| format!("{id} = {}", describe(id, value))));
                match role_of(&config, &accept) {
                    Ok(role) => (Accepted, format!("Access-Accept, which gives the role {role}")),
                    Err(why) => (Rejected, format!("Access-Accept, but {why}")),
                }
            }
            Ok(Response::Challenge { prompt, .. }) => (
                Rejected,
                format!("Access-Challenge {prompt:?}, which only a real login can answer"),
            ),
            Ok(Response::Reject) => {
                (Rejected, "Access-Reject, so its address and shared secret are correct".to_owned())
            }
            Err(error) => (NoResponse, error.to_string()),
        };
    remarks.push(format!("Server {name}: {result}."));
    if outcome == Accepted && !is_responsible(&context.store.state(), &request.username) {
        remarks.push("A user here has this name, and is disabled, spelled otherwise or not of RADIUS. So the login would fail.".to_owned());
    }
    Ok(RadiusTest { outcome, remarks, exchange: Vec::new() })
}
