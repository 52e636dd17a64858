//! The names under which a subscriber logs in and is accounted.

use super::{AccessFacts, Application, Login};
use config::{DhcpLogin, RadiusConfig, TemplateValues};
use model::{
    Authorisation, EarlyId, GroupId, GroupService, LoginResult, RadiusAnswer, RadiusIdentity,
    SecretOctets, Session, SessionKind, StationIds,
};
use ppp::Credentials;
use raft_store::{SessionOp, State};
use std::net::Ipv4Addr;

/// Starts the name of a session that RADIUS has rejected.
const UNAUTHENTICATED: &str = "unauthenticated:";
/// The size limit of User-Name.
const USERNAME_BYTES_MAX: usize = 253;

pub(super) fn service_of(access: &AccessFacts) -> GroupService {
    match access {
        AccessFacts::Ppp { .. } => GroupService::Pppoe,
        AccessFacts::Host(_) | AccessFacts::FirstPacket { .. } => GroupService::Dhcp,
    }
}

/// Returns the address that a subscriber brings along.
pub(super) fn source_address(access: &AccessFacts) -> Option<Ipv4Addr> {
    match access {
        AccessFacts::FirstPacket { address } => Some(*address),
        AccessFacts::Ppp { .. } | AccessFacts::Host(_) => None,
    }
}

/// Returns a subscriber's credentials and its identifiers for RADIUS, unless its line lacks an ID that they need.
pub(super) fn of(
    application: &Application,
    config: &RadiusConfig,
    group: GroupId,
    state: &State,
) -> Option<(Credentials, Authorisation)> {
    let Application { host, agent, session, access } = application;
    let mut values =
        TemplateValues { host, agent, subscriber_id: "", address: source_address(access) };
    let formats = &config.formats;
    let credentials = match access {
        AccessFacts::Ppp { credentials, .. } => {
            // A session that authenticates again keeps its identifiers.
            if let Some(known) = session.and_then(|id| state.session(id)?.authorisation.as_deref())
            {
                return Some((credentials.clone(), known.clone()));
            }
            credentials.clone()
        }
        AccessFacts::Host(facts) if !facts.asks_radius => {
            let username = host.mac.to_string();
            let password = SecretOctets::new("");
            return Some((Credentials::Pap { username, password }, Authorisation::default()));
        }
        AccessFacts::Host(facts) => {
            values.subscriber_id = &facts.subscriber_id;
            let template = match (&*formats.dhcp_username, config.dhcp) {
                ("", DhcpLogin::CircuitId) => "{circuit_id}",
                ("", DhcpLogin::Open | DhcpLogin::Mac) => "{mac}",
                (template, _) => template,
            };
            let (credentials, is_complete) = of_line(template, values, config)?;
            if !is_complete {
                return None;
            }
            credentials
        }
        // A data packet never has line IDs, so their placeholders stay empty.
        AccessFacts::FirstPacket { .. } => {
            let template = match &*formats.first_packet_username {
                "" => "{ip}",
                template => template,
            };
            of_line(template, values, config)?.0
        }
    };

    let replaces_session = match access {
        AccessFacts::Ppp { limits, .. } => limits.per_host <= 1,
        AccessFacts::Host(_) => true,
        AccessFacts::FirstPacket { .. } => false,
    };
    let username = credentials.username();
    let nas_port = state.free_nas_port(group, host, agent, username, replaces_session);
    let mut names = names(username, values, config, state);
    names.nas_port = Some(nas_port);
    if formats.session_id_in_request {
        names.early_id = Some(EarlyId(rand::random()));
    }
    // A running session already has an Acct-Session-Id, so the request must not announce a new one.
    if matches!(access, AccessFacts::Host(_))
        && state.sessions_by_attachment(group, host).next().is_some()
    {
        names.early_id = None;
    }
    Some((credentials, Authorisation { identity: names, answer: RadiusAnswer::default() }))
}

/// Makes credentials for an IPoE host, which has none: PAP with a configured password, or else with the name. Also
/// returns whether every placeholder had a value.
fn of_line(
    template: &str,
    values: TemplateValues<'_>,
    config: &RadiusConfig,
) -> Option<(Credentials, bool)> {
    let (username, has_name) = values.render(template).ok()?;
    let (password, has_password) = match &config.formats.dhcp_password {
        Some(secret) => values.render(secret.expose()).ok()?,
        None => (username.clone(), true),
    };
    let password = SecretOctets::new(&*password);
    Some((Credentials::Pap { username, password }, has_name && has_password))
}

/// Returns the accounting identifiers that follow from the configuration.
fn names(
    username: &str,
    values: TemplateValues<'_>,
    config: &RadiusConfig,
    state: &State,
) -> RadiusIdentity {
    let formats = &config.formats;
    let [port_id, calling, called] =
        [&formats.nas_port_id, &formats.calling_station_id, &formats.called_station_id]
            .map(|template| values.render(template).unwrap_or_default().0);
    let ids = StationIds { port_id, calling, called };
    RadiusIdentity {
        username: username.to_owned(),
        nas_address: config.nas_address(),
        nas_identifier: config.nas_identifier(state.cluster_id()),
        is_accounted: !config.accounting.servers.is_empty(),
        station_ids: if ids == StationIds::default() { None } else { Some(Box::new(ids)) },
        accounts_services: config.accounting.services,
        has_line_kbps: formats.line_rate_kbit,
        ..RadiusIdentity::default()
    }
}

/// Returns the operation that starts the accounting of a running session, if it should be accounted and is not.
pub(crate) fn start_accounting(
    session: &Session,
    config: &RadiusConfig,
    state: &State,
) -> Option<SessionOp> {
    if session.is_accounted() || config.accounting.servers.is_empty() {
        return None;
    }
    // A rejected subscriber has not proved its name, unless the name comes from its line or MAC address.
    let result = session.authorisation.as_ref().map(|given| given.answer.terms.result);
    let is_lease = matches!(session.kind, SessionKind::Dhcp(_));
    if result == Some(LoginResult::Rejected) && !is_lease {
        return None;
    }
    // A static subscriber is not online before its first packet.
    let host = &session.attachment;
    if !host.is_known() {
        return None;
    }

    let agent = &session.agent_ids();
    let values = TemplateValues { host, agent, subscriber_id: "", address: Some(session.address) };
    let mut identity = names(session.account(), values, config, state);
    // A static subscriber can move, but servers match the records of a session by these attributes.
    if matches!(session.kind, SessionKind::Static(_)) {
        let ids = identity.station_ids.get_or_insert_default();
        if ids.port_id.is_empty() {
            ids.port_id = host.line_name();
        }
        if ids.calling.is_empty() {
            ids.calling = host.mac.to_string();
        }
    }
    let op = SessionOp::StartAccounting { session: session.id, identity: Box::new(identity) };
    if op.fits_level(state.level()) { Some(op) } else { None }
}

/// Returns the identifiers of a rejected subscriber in the walled garden, if it can be admitted there.
pub(super) fn in_walled_garden(login: &Login) -> Option<Authorisation> {
    match &login.application.access {
        // The name of a DHCP client comes from its own line or MAC address.
        AccessFacts::Host(_) => return Some(login.names.clone()),
        // The name of a running session is fixed at login.
        AccessFacts::Ppp { .. } if login.application.session.is_some() => return None,
        // This peer verifies the server, and would notice that we do not know its password.
        AccessFacts::Ppp { credentials: Credentials::MsChapV2 { .. }, .. } => return None,
        AccessFacts::Ppp { .. } | AccessFacts::FirstPacket { .. } => {}
    }
    // The session must get nothing of the customer whose name the subscriber claims.
    let mut username = format!("{UNAUTHENTICATED}{}", login.credentials.username());
    username.truncate(username.floor_char_boundary(USERNAME_BYTES_MAX));
    Some(Authorisation {
        identity: RadiusIdentity { username, is_accounted: false, ..login.names.identity.clone() },
        answer: login.names.answer.clone(),
    })
}
