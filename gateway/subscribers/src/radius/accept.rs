//! Builds a login's Access-Request, and converts the Access-Accept to a grant. No I/O and no clock.
//!
//! A *grant* is what a login gives its session, and its *terms* are the part that a CoA can change. A *plan* is a
//! tariff in the configuration. A *service* activates a plan with parameters, as in `internet(50M,10M)`; an *additive*
//! service applies beside the session's plan instead of replacing it. `login.service` is something else: PPP or IPoE
//! (`Dhcp`). A *filter* names a firewall alias or the walled garden, which reaches only a few destinations. A *shared
//! limit* is a rate that several sessions share. `Bug::is_planted` is true only in tests that inject a fault to prove
//! that they detect it.

use super::{attributes, unusable};
use crate::access::{Grant, LoginOutcome, LoginRequest};
use ::radius::{
    Accept, AttributeId, BadValue, FramedIp, Limits, Meaning, Names, Problem, RateLimit, Request,
    Route, attr,
};
use config::{PlanConfig, ServiceParameter};
use context::settings::running;
use model::{
    Authorisation, DhcpSettings, GroupService, Ipv4Net, Ipv6Request, RadiusAnswer, RadiusIdentity,
    Rechallenge, Service, Session, Terms, TermsPatch,
};
use platform::Bug;
use ppp::Credentials;
use raft_store::State;

const ETHERNET_MTU: u32 = 1500;

/// Returns the Access-Request of a login.
#[must_use]
pub fn request(login: &LoginRequest, state: &State) -> Request {
    let LoginRequest { credentials, attachment, service, agent, names, .. } = login.clone();
    let formats = &running(state).config.radius.formats;
    let id = match names.identity.early_id {
        Some(id) => id.to_string(),
        // A session that is authorised again already has an Acct-Session-Id.
        None if formats.session_id_in_request => {
            let mut here = state.sessions_by_attachment(login.group, &attachment);
            let session = here.find(|s| {
                s.authorisation
                    .as_ref()
                    .is_some_and(|own| own.identity.nas_port == names.identity.nas_port)
            });
            session.map(|session| session.accounting_id()).unwrap_or_default()
        }
        None => String::new(),
    };
    // Use the credentials' username, because a server may have replaced the accounting name.
    let names = Authorisation {
        identity: RadiusIdentity { username: credentials.username().to_owned(), ..names.identity },
        answer: names.answer,
    };
    let mut identity = attributes::identity(&names.identity, attachment, service, &agent, id);
    identity.has_accel_ids = formats.accel_ids;
    let request = Request::access(&identity, to_radius(credentials)).with_address(login.address);
    request
        .with_state(&names.answer.rechallenge.unwrap_or_default().state)
        .with_priority(login.is_renewal)
}

/// Returns the outcome of an Access-Accept, and the attributes that have no effect. `on_unusable` can make it a reject.
#[must_use]
pub fn outcome(
    mut accept: Accept,
    login: &LoginRequest,
    state: &State,
) -> (LoginOutcome, Vec<Problem>) {
    let mut problems = std::mem::take(&mut accept.problems);
    let rechallenge = match rechallenge(accept.next_state.take(), login) {
        Ok(rechallenge) => rechallenge,
        Err(problem) => {
            problems.push(problem);
            None
        }
    };
    // Only a CoA can deactivate a service.
    accept.limits.deactivated.clear();
    // The Filter-Id values that are no longer filters after resolving have named a plan or a rate. They are stored,
    // because any change of Filter-Id in a later Access-Accept ends the filters that a CoA has set.
    let mut rate_filters = accept.limits.filters.clone();
    problems.extend(resolve_names(&mut accept.limits, state));
    rate_filters.retain(|name| !accept.limits.filters.contains(name));
    route_netmask(&mut accept, login, state);
    problems.extend(inapplicable(&accept, login, state));
    problems.extend(remove_unroutable(&mut accept, login, state));

    let mut grant = grant(accept, login.names.clone());
    grant.authorisation.answer.rechallenge = rechallenge;
    if login.service != GroupService::Dhcp {
        grant.authorisation.answer.dhcp = None;
    } else if grant.authorisation.identity.username != login.names.identity.username {
        // The server has replaced the User-Name of an IPoE host. The session also keeps the original name, so that a
        // CoA can find it by either.
        grant.authorisation.identity.login.clone_from(&login.names.identity.username);
    }
    let terms = &mut grant.authorisation.answer.terms;
    if Bug::OneWayRate.is_planted() && terms.has_rate() {
        terms.down_bps.get_or_insert(0);
        terms.up_bps.get_or_insert(0);
    }
    terms.rate_filters = rate_filters;
    // A node of the former release could not store this.
    terms.is_from_server = state.plans().known.is_some();
    // Only a CoA needs to say that an attribute has named no filter.
    terms.filter_groups.retain(|group| !group.names.is_empty());

    if let Err(message) = unusable::handle(&mut grant, &mut problems, login, state) {
        return (LoginOutcome::Rejected { message }, problems);
    }
    // Stored to detect a later Access-Accept that names another pool.
    grant.authorisation.answer.terms.pool.clone_from(&grant.pool);
    (LoginOutcome::Accepted(Box::new(grant)), problems)
}

/// Returns the grant of `timeout_plan`, if that is set. It does not replace a customer's restricted plan.
pub(crate) fn timeout_grant(login: &LoginRequest, state: &State) -> Option<Grant> {
    let plan = running(state).config.radius.timeout_plan.clone()?;
    let customer = state.subscriber_by_login(&login.attachment.mac.to_string());
    let customer = customer.or_else(|| state.customer(&login.names.identity.username));
    let is_restricted = state.named_plan(None, customer).is_some_and(|plan| plan.is_restricted);
    let plan = if is_restricted { None } else { Some(plan) };
    let terms = Terms { plan, ..Terms::default() };
    Some(Grant {
        authorisation: Authorisation {
            identity: login.names.identity.clone(),
            answer: RadiusAnswer { terms, ..login.names.answer.clone() },
        },
        ..Grant::default()
    })
}

/// Interprets Termination-Action. An IPoE host is authorised again in any case, and PAP cannot be repeated.
fn rechallenge(
    next_state: Option<Vec<u8>>,
    login: &LoginRequest,
) -> Result<Option<Box<Rechallenge>>, Problem> {
    if login.service != GroupService::Pppoe {
        return Ok(None);
    }
    let Some(next_state) = next_state else { return Ok(None) };
    if matches!(login.credentials, Credentials::Pap { .. }) {
        let value = "RADIUS-Request".to_owned();
        return Err(Problem {
            attribute: attr::TERMINATION_ACTION,
            value,
            why: BadValue::NoEffect,
        });
    }
    let is_ms_chap = matches!(login.credentials, Credentials::MsChapV2 { .. });
    Ok(Some(Box::new(Rechallenge { is_ms_chap, state: next_state })))
}

/// Turns the Framed-IP-Netmask of a PPP subscriber into a route, as RouterOS does. The mask of an address from a pool is
/// that of the pool's network, which is not the subscriber's to have.
fn route_netmask(accept: &mut Accept, login: &LoginRequest, state: &State) {
    if login.service == GroupService::Pppoe
        && let FramedIp::Fixed(address) = accept.address
        && state.is_external(address)
        && let Some(len) = accept.limits.dhcp.prefix_len
        && len >= Session::ROUTE_LEN_MIN
        && let Some(network) = Ipv4Net::around(address, len)
    {
        accept.limits.dhcp.prefix_len = None;
        if accept.routes.iter().all(|route| route.network != network) {
            accept.routes.push(Route { network, gateway: None, metric: None });
        }
    }
}

/// Returns the attributes that do not fit the login's group or service. They are only reported here, not removed.
fn inapplicable(accept: &Accept, login: &LoginRequest, state: &State) -> Vec<Problem> {
    let is_dhcp = login.service == GroupService::Dhcp;
    let mut problems = Vec::new();
    if let Some(name) = &accept.pool
        && !can_use_pool(name, accept, login, state)
    {
        let value = format!("{name:?}");
        problems.push(Problem { attribute: attr::FRAMED_POOL, value, why: BadValue::NoPool });
    }
    // Only DHCP can give the subscriber a netmask.
    if !is_dhcp && let Some(len) = accept.limits.dhcp.prefix_len {
        let value = format!("/{len}");
        problems.push(Problem {
            attribute: attr::FRAMED_IP_NETMASK,
            value,
            why: BadValue::NoEffect,
        });
    }
    // Framed-MTU does not lower the MTU of an IPoE host. A value of at least Ethernet's MTU requests no lowering, so it
    // is not reported.
    if is_dhcp
        && let Some(mtu) = accept.mtu
        && mtu < ETHERNET_MTU
    {
        let value = mtu.to_string();
        problems.push(Problem { attribute: attr::FRAMED_MTU, value, why: BadValue::NoEffect });
    }
    if let Some((attribute, name)) = ipv6_pool(accept) {
        // A pool fails over with its group, so a session cannot use the pool of another group.
        let has_ipv6 =
            state.pool(name).is_some_and(|pool| pool.group == login.group && pool.ipv6.is_some());
        if !has_ipv6 {
            problems.push(Problem { attribute, value: format!("{name:?}"), why: BadValue::NoPool });
        }
    }
    problems
}

/// Returns whether the pool that Framed-Pool names can serve the login.
fn can_use_pool(name: &str, accept: &Accept, login: &LoginRequest, state: &State) -> bool {
    let Some(pool) = state.pool(name) else { return false };
    if !pool.serves((login.group, login.service)) {
        return false;
    }
    // A DHCP client with a Framed-IP-Address is served by the pool that has that address.
    if login.service == GroupService::Dhcp
        && let FramedIp::Fixed(address) = accept.address
        && state.ipoe_pool_of(address).is_some()
        && !pool.leads_to(address.into())
    {
        return false;
    }
    // A host that logs in with an address of its own is served by the pool of that address.
    let own = login.address.and_then(|address| state.ipoe_pool_of(address));
    own.is_none_or(|own| own.name == name)
}

/// Removes and returns the IPv6 routes that the session cannot have.
fn remove_unroutable(accept: &mut Accept, login: &LoginRequest, state: &State) -> Vec<Problem> {
    // Servers also send a route for the session's own prefix, which is not reported as a problem.
    let own = [accept.delegated_prefixes.first(), accept.link_prefixes.first()];
    accept.routes_v6.retain(|net| !own.iter().flatten().any(|own| own.covers(*net)));
    let account = accept.username.as_ref().unwrap_or(&login.names.identity.username);
    let refused = accept.routes_v6.extract_if(.., |net| !state.can_route_ipv6(*net, account));
    refused
        .map(|net| Problem {
            attribute: attr::FRAMED_IPV6_ROUTE,
            value: net.to_string(),
            why: BadValue::Unroutable,
        })
        .collect()
}

/// Returns what a plan's parameter means in a service activation.
fn meaning(parameter: &ServiceParameter) -> Meaning {
    match parameter {
        ServiceParameter::Rate => Meaning::RateDownUp,
        ServiceParameter::RateDown => Meaning::RateDown,
        ServiceParameter::RateUp => Meaning::RateUp,
        ServiceParameter::Ignore => Meaning::Ignore,
    }
}

/// Looks up the names of filters, plans and shared limits, and the parameters of services, in the configuration.
/// Returns a problem for each name or parameter that means nothing.
///
/// Rewrites `limits`: a Filter-Id that names a plan or a rate moves there, and only the services that become active
/// stay. The steps depend on each other, in this order.
pub(super) fn resolve_names(limits: &mut Limits, state: &State) -> Vec<Problem> {
    let config = &running(state).config;
    let is_plan = |name: &str| state.plans().get(name).is_some();
    limits.mark_additive(|name| config.plans.get(name).is_some_and(|plan| plan.additive));
    let mut problems =
        limits.resolve(Names { is_filter: &|name| config.is_filter(name), is_plan: &is_plan });
    // A node of the former release could not store the groups.
    if state.plans().known.is_none() {
        limits.filter_groups.clear();
    }
    problems.extend(limits.read_services(|name| match config.plans.get(name) {
        Some(plan) => plan.parameters.iter().map(meaning).collect(),
        None => Vec::new(),
    }));
    // A service without a plan does nothing, and must not be billed.
    limits.services.retain(|(_, service)| is_plan(service.name()));

    // A plan may expect its rates as a service's parameters. If an attribute other than a service names it, there are
    // none, so it is checked like a service without parameters. Otherwise the missing rate would go unnoticed.
    let mut bare_plan = None;
    if let Some((attribute, name)) = limits.plans.first()
        && !limits.services.iter().any(|(_, service)| service.name() == name)
    {
        bare_plan = Some((*attribute, Service { text: name.clone(), ..Service::default() }));
    }
    for (attribute, service) in limits.services.iter().chain(&bare_plan) {
        if let Some(plan) = config.plans.get(service.name())
            && let Some(at) = missing_parameter(service, plan, limits.rate)
        {
            problems.push(Problem {
                attribute: *attribute,
                value: format!("{:?}", service.text),
                // The message counts parameters from 1.
                why: BadValue::MissingParameter(at + 1),
            });
        }
    }

    // `NO_LIMIT` is not a name: it withdraws the session's shared limit.
    if let Some((attribute, name)) = &limits.shared_limit
        && name != TermsPatch::NO_LIMIT
        && !config.limits.contains_key(name)
    {
        let value = format!("{name:?}");
        problems.push(Problem { attribute: *attribute, value, why: BadValue::NoLimit });
    }
    problems
}

/// Returns the position of a rate that a service leaves out, and that neither its plan nor another attribute has.
fn missing_parameter(service: &Service, plan: &PlanConfig, given: RateLimit) -> Option<usize> {
    // Such a plan needs no rates: it follows the line's rate, or it is for the walled garden.
    if plan.line_rate.is_some() || plan.restricted {
        return None;
    }
    let has_down = plan.rate_down.is_some() || given.down_bps.is_some();
    let has_up = plan.rate_up.is_some() || given.up_bps.is_some();
    for (at, parameter) in plan.parameters.iter().enumerate().skip(service.parameters().count()) {
        let lacks_rate = match parameter {
            ServiceParameter::Rate => !(has_down && has_up),
            ServiceParameter::RateDown => !has_down,
            ServiceParameter::RateUp => !has_up,
            ServiceParameter::Ignore => false,
        };
        if lacks_rate {
            return Some(at);
        }
    }
    None
}

/// Converts PPP credentials to RADIUS credentials.
fn to_radius(credentials: Credentials) -> ::radius::Credentials {
    match credentials {
        Credentials::Pap { password, .. } => ::radius::Credentials::Pap { password },
        Credentials::Chap { id, challenge, response, .. } => {
            ::radius::Credentials::Chap { id, challenge, response }
        }
        Credentials::MsChapV2 { id, challenge, response, .. } => ::radius::Credentials::MsChapV2 {
            id,
            challenge,
            peer_challenge: response.peer_challenge,
            response: response.nt_response,
        },
    }
}

/// Returns the attribute that names the pool for all of a session's IPv6, and that name.
fn ipv6_pool(accept: &Accept) -> Option<(AttributeId, &String)> {
    let pools = [
        (attr::FRAMED_IPV6_POOL, &accept.link_prefix_pool),
        (attr::DELEGATED_IPV6_PREFIX_POOL, &accept.delegated_prefix_pool),
        (attr::STATEFUL_IPV6_ADDRESS_POOL, &accept.address_v6_pool),
    ];
    pools.into_iter().find_map(|(attribute, name)| Some((attribute, name.as_ref()?)))
}

/// Returns the IPv6 attributes of an Access-Accept. A session has one pool and one assignment of each kind.
fn ipv6(accept: &Accept) -> Ipv6Request {
    Ipv6Request {
        pool: ipv6_pool(accept).map(|(_, name)| name.clone()),
        link: accept.link_prefixes.first().copied(),
        address: accept.addresses_v6.first().copied(),
        delegated: accept.delegated_prefixes.first().copied(),
    }
}

/// Converts an Access-Accept to the grant for a session with the identifiers `names`.
fn grant(accept: Accept, names: Authorisation) -> Grant {
    let ipv6 = ipv6(&accept);
    // `None` if the server has sent no router, mask or lease time.
    let dhcp = Some(accept.limits.dhcp).filter(|dhcp| *dhcp != DhcpSettings::default());
    let mut terms = attributes::terms(accept.limits);
    // A timeout of 0 means that there is none.
    for timeout_s in [&mut terms.session_timeout_s, &mut terms.idle_timeout_s] {
        timeout_s.take_if(|seconds| *seconds == 0);
    }
    // The next hop of a Framed-Route is always the session, so only its network is used.
    let routes: Vec<Ipv4Net> = accept.routes.iter().map(|route| route.network).collect();
    // Only a User-Name from the server can show that a DHCP session now belongs to another customer.
    let is_named = accept.username.is_some();
    let username = accept.username.unwrap_or_else(|| names.identity.username.clone());

    Grant {
        // An MS-CHAPv2 peer verifies the server by the authenticator response in the Success message.
        message: accept.ms_chap2_success.unwrap_or(accept.message),
        authorisation: Authorisation {
            identity: RadiusIdentity { username, ..names.identity },
            answer: RadiusAnswer {
                terms,
                dns: accept.dns,
                routes,
                routes_v6: accept.routes_v6,
                dns_v6: accept.dns_v6,
                dhcp,
                ..names.answer
            },
        },
        is_named,
        own_rate: None,
        address: match accept.address {
            FramedIp::Any => None,
            FramedIp::Fixed(address) => Some(address),
        },
        pool: accept.pool,
        ipv6: Some(ipv6).filter(|wish| *wish != Ipv6Request::default()),
        mtu: accept.mtu.map(|mtu| u16::try_from(mtu).unwrap_or(u16::MAX)),
        max_sessions: None,
    }
}
