//! Operators' login by RADIUS. Each node sends from its own address, so a login needs no active group.

use super::external::{
    Authority, CHALLENGED_MARKER, Identity, NAME_RULE, RADIUS_MARKER, is_valid_name, role_exists,
    users_named,
};
use crate::outbound::one_line;
use ::radius::operator::{
    Exchange, Login, Response, has_value, is_possible_value, subscriber_attribute,
};
use ::radius::{
    AttributeId, Attributes, DropReason, EncodeError, PACKET_OCTETS_MAX, attr, describe,
};
use api::ApiError;
use api::types::FieldError;
use api::types::config::{OperatorLoginConfig, RadiusServerConfig};
use api::types::trace::{RadiusTest, RadiusTestOutcome, RadiusTestRequest};
use context::settings::{lacks_tunnel_to, running};
use context::{NodeContext, clock};
use model::{Secret, Tick};
use raft_store::State;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use subscribers::radius::unknown_user;
use tokio::sync::Semaphore;
use tracing::warn;

/// Longer than the usual reject delay of one second. It does not grow: a server keeps its response for only a few
/// seconds, and would take a later retransmission for a new login, with another push notification.
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(1500);
/// From this timeout on, the server is taken to wait for a person, who may never respond. Release 0.4.0 allowed up to
/// 20 s, and sites with such a timeout rely on the next server when one hangs only on real users.
const APPROVAL_TIMEOUT_MIN: Duration = Duration::from_secs(21);
/// Timeout of the test that tells such a server from a dead one.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(3);
/// Logins that wait for a dead server must leave request slots for the others.
static WAITING: Semaphore = Semaphore::const_new(64);

/// A server that has failed is tried last for this long.
const DEAD_TIME: Duration = Duration::from_secs(60);
/// The servers that have failed, by name, each with the end of its dead time.
static DEAD: Mutex<BTreeMap<String, Tick>> = Mutex::new(BTreeMap::new());

/// Why a server has given no valid response.
#[derive(Debug, thiserror::Error)]
enum ServerError {
    #[error(
        "no response; check the address and port, the shared secret, and that the server lists every member as a client"
    )]
    Timeout,
    #[error(
        "it works, but has not decided this login in time; was a push notification not approved?"
    )]
    NotApproved,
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
    #[error("its role {0} does not exist")]
    Unknown(String),
}

/// An Access-Challenge that awaits its answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Challenge {
    /// Only this server knows the state.
    server: String,
    state: Vec<u8>,
}

/// The result of a login that a working server has not rejected.
pub enum Step {
    /// The operator has a role.
    Accepted(Identity),
    /// The password is right, but gives no role. The client must not learn that, since it may be a subscriber's.
    WithoutRole,
    /// The server asks for more, with this prompt.
    Challenged(Challenge, String),
    /// The server works, but nobody has approved the login in time. The client gets this error.
    NotApproved(ApiError),
}

/// Whether a login with this name goes to the servers. Another spelling of a user's name does not, since it would escape
/// that user's 2FA and lockout.
#[must_use]
pub fn is_responsible(state: &State, name: &str) -> bool {
    if !running(state).config.operator_login.is_enabled() || !is_valid_name(name) {
        return false;
    }
    match state.api_user(name) {
        Some(user) => user.enabled && Authority::of(user) == Authority::Radius,
        None => users_named(state, name).next().is_none(),
    }
}

/// Returns an error for each role whose attribute is unknown, or cannot have that value.
pub(crate) fn config_errors(config: &OperatorLoginConfig) -> impl Iterator<Item = FieldError> {
    config.roles.iter().filter_map(|rule| {
        let attribute = &rule.attribute;
        let value = &rule.value;
        let why = match AttributeId::parse(attribute) {
            None => format!("{attribute:?} is not in the dictionary: give its number, or 26.VENDOR.NUMBER for a vendor's attribute"),
            Some(id) if is_possible_value(id, value) => return None,
            Some(_) => format!("{attribute} is an integer: give the number of {value:?}"),
        };
        Some(FieldError::new("operator_login.roles", why))
    })
}

/// Names the entries of `roles` that let nobody in.
pub(crate) fn config_warnings(state: &State, config: &OperatorLoginConfig) -> Vec<FieldError> {
    let unknown = config.roles.iter().filter(|rule| !role_exists(state, &rule.role));
    let whys =
        unknown.map(|rule| format!("there is no role {:?}; see `bngctl role list`", rule.role));
    whys.map(|why| FieldError::new("operator_login.roles", why)).collect()
}

/// Returns the role that an Access-Accept gives. The server may also accept subscribers, who must get no role.
fn role_of<'a>(
    state: &State,
    config: &'a OperatorLoginConfig,
    accept: &Attributes,
) -> Result<&'a str, NoRole> {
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
    let role = &rule.ok_or(NoRole::NoMatch)?.role;
    if role_exists(state, role) { Ok(role) } else { Err(NoRole::Unknown(role.clone())) }
}

/// Sends a login to one server. After a long timeout, finds out whether the server or the operator has not responded.
async fn ask(
    server: &RadiusServerConfig,
    login: &Login,
    timeout: Duration,
) -> Result<Response, ServerError> {
    let response = exchange(server, login, timeout).await;
    if timeout < APPROVAL_TIMEOUT_MIN || !matches!(response, Err(ServerError::Timeout)) {
        return response;
    }
    let RadiusTestRequest { username, password, .. } = unknown_user("");
    let nas_identifier = login.nas_identifier.clone();
    let test = Login { username, password, nas_identifier, ..Login::default() };
    match exchange(server, &test, LIVENESS_TIMEOUT).await {
        Ok(_) => Err(ServerError::NotApproved),
        Err(_) => response,
    }
}

/// Sends an Access-Request, and retransmits it until a valid response arrives or `timeout` has passed. The packets are
/// identical, so the server recognises them as one login (RFC 5080 §2.2.2).
async fn exchange(
    server: &RadiusServerConfig,
    login: &Login,
    timeout: Duration,
) -> Result<Response, ServerError> {
    let exchange = Exchange::new(login, &server.secret, rand::random())?;
    let to = server
        .socket(OperatorLoginConfig::PORT)
        .ok_or(io::Error::from(io::ErrorKind::InvalidInput))?;
    let socket = crate::outbound::udp_to(to).await?;
    let mut buffer = vec![0; PACKET_OCTETS_MAX];
    // An invalid response does not end the wait, but it explains a timeout.
    let mut error = ServerError::Timeout;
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

/// Returns the servers by name, with those that have just failed at the end.
fn in_order(config: &OperatorLoginConfig) -> Vec<(&String, &RadiusServerConfig)> {
    let mut dead = DEAD.lock().unwrap_or_else(PoisonError::into_inner);
    dead.retain(|_, until| clock::now() < *until);
    let mut servers = Vec::from_iter(&config.servers);
    servers.sort_by_key(|(name, _)| dead.get(*name).copied());
    servers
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
/// [`ApiError::BadCredentials`] after a reject. [`ApiError::Upstream`] if no server responds.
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

    for (name, server) in in_order(&config) {
        // Only the server that sent a challenge can check its answer.
        if challenge.is_some_and(|challenge| challenge.server != *name) {
            continue;
        }
        match ask(server, &login, Duration::from_secs(config.timeout_s.into())).await {
            Ok(Response::Accept(accept)) => {
                let role = match role_of(&context.store.state(), &config, &accept) {
                    Ok(role) => role,
                    Err(why) => {
                        warn!(event = "TANDEM-LOGIN-NO-ROLE", user = username, server = name, %why, "an Access-Accept gives no role");
                        return Ok(Step::WithoutRole);
                    }
                };
                let marker = if challenge.is_some() { CHALLENGED_MARKER } else { RADIUS_MARKER };
                return Ok(Step::Accepted(Identity {
                    username: login.username,
                    role: role.to_owned(),
                    marker: Secret::new(marker),
                }));
            }
            Ok(Response::Challenge { prompt, state }) => {
                return Ok(Step::Challenged(
                    Challenge { server: name.clone(), state },
                    one_line(&prompt),
                ));
            }
            // A login that cannot be encoded would fail at every server, and is no fault of this server.
            Ok(Response::Reject) | Err(ServerError::Request(_)) => {
                return Err(ApiError::BadCredentials);
            }
            // The next server would only send a second push notification.
            Err(ServerError::NotApproved) => {
                let message = format!(
                    "The RADIUS server has not confirmed the login within {} s. Log in again, and approve its request",
                    config.timeout_s
                );
                return Ok(Step::NotApproved(ApiError::Upstream { message }));
            }
            Err(error) => {
                warn!(event = "TANDEM-LOGIN-SERVER-DOWN", server = name, %error, "a RADIUS server for operators has failed");
                DEAD.lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .insert(name.clone(), clock::now() + DEAD_TIME);
            }
        }
    }

    Err(ApiError::Upstream { message: no_server_message(context, &config) })
}

fn no_server_message(context: &NodeContext, config: &OperatorLoginConfig) -> String {
    let mut hosts = config.servers.values().filter_map(|server| server.address.unicast());
    let next_step = if hosts.any(|host| lacks_tunnel_to(context, host)) {
        "Log in at the active node, which has the VPN tunnel, or as a local user"
    } else {
        "Log in as a local user, and run `bngctl doctor`"
    };
    format!("No RADIUS server responds. {next_step}")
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

/// Sends a login to the named server, or to the first that responds, and describes the result. Only an account that
/// could log in counts as accepted.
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
    let (mut name, first) = server(&config, request.server.as_deref())?;
    let login = login_of(context, &request.username, &request.password);
    let timeout = timeout_max.min(Duration::from_secs(config.timeout_s.into()));

    let mut remarks = Vec::new();
    let mut response = ask(first, &login, timeout).await;
    if request.server.is_none() {
        for (next, server) in config.servers.iter().skip(1) {
            let Err(error) = &response else { break };
            if matches!(error, ServerError::NotApproved) {
                break;
            }
            remarks.push(format!("Server {name}: {error}."));
            name = next;
            response = ask(server, &login, timeout).await;
        }
    }

    let (mut outcome, result) = match response {
        Ok(Response::Accept(accept)) => {
            let shown = accept.iter().filter(|(id, _)| *id != attr::MESSAGE_AUTHENTICATOR);
            remarks.extend(shown.map(|(id, value)| format!("{id} = {}", describe(id, value))));
            match role_of(&context.store.state(), &config, &accept) {
                Ok(role) => (Accepted, format!("Access-Accept, which gives the role {role}")),
                Err(why) => (Rejected, format!("Access-Accept, but {why}")),
            }
        }
        Ok(Response::Challenge { prompt, .. }) => {
            (Rejected, format!("Access-Challenge {prompt:?}, which only a real login can answer"))
        }
        Ok(Response::Reject) => {
            (Rejected, "Access-Reject, so its address and shared secret are correct".to_owned())
        }
        Err(error) => (NoResponse, error.to_string()),
    };
    remarks.push(format!("Server {name}: {result}."));

    // A real login with this name would never be sent to the servers.
    if outcome == Accepted && !is_responsible(&context.store.state(), &request.username) {
        let why = if is_valid_name(&request.username) {
            "belongs to a user here that is disabled, spelled otherwise or not of RADIUS"
        } else {
            NAME_RULE
        };
        remarks.push(format!("The login would fail, since the name {why}."));
        outcome = Rejected;
    }
    Ok(RadiusTest { outcome, remarks, exchange: Vec::new() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ::radius::Code;
    use ::radius::server::Received;
    use std::collections::BTreeSet;
    use tokio::net::UdpSocket;

    /// Collects the requests for `ann`, whose push notification nobody approves. Rejects other users if `is_alive`.
    async fn serve(socket: &UdpSocket, is_alive: bool, pushes: &mut BTreeSet<Vec<u8>>) {
        let secret = Secret::new("shared");
        let mut buffer = [0; 1500];
        while let Ok((len, from)) = socket.recv_from(&mut buffer).await {
            let request = Received::open(&buffer[..len], &secret).unwrap();
            if request.packet.attributes.get(attr::USER_NAME) == Some(b"ann".as_slice()) {
                pushes.insert(buffer[..len].to_vec());
            } else if is_alive {
                let reject = request.answer(Code::AccessReject, &Attributes::default(), &secret);
                socket.send_to(&reject.unwrap(), from).await.unwrap();
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_login_that_nobody_approves_is_one_request_and_no_dead_server() {
        for (timeout_s, is_alive, is_unapproved) in
            [(60, true, true), (60, false, false), (20, true, false)]
        {
            let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
            let server = RadiusServerConfig {
                address: "127.0.0.1".into(),
                port: Some(socket.local_addr().unwrap().port()),
                secret: Secret::new("shared"),
            };
            let login = Login {
                username: "ann".to_owned(),
                password: Secret::new("right"),
                nas_identifier: "bng1".to_owned(),
                ..Login::default()
            };
            let mut pushes = BTreeSet::new();
            let error = tokio::select! {
                response = ask(&server, &login, Duration::from_secs(timeout_s)) => response.err().unwrap(),
                () = serve(&socket, is_alive, &mut pushes) => panic!("the server has stopped"),
                // Paused time jumps to the next timer, so short timers let the datagrams arrive in between.
                () = async { loop { tokio::time::sleep(Duration::from_millis(50)).await } } => unreachable!(),
            };
            assert_eq!(matches!(error, ServerError::NotApproved), is_unapproved, "{error}");
            assert_eq!(pushes.len(), 1);
        }
    }
}
