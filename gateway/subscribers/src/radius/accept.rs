//! Builds a login's Access-Request, and converts the Access-Accept to a grant. No I/O and no clock.

use super::attributes;
use crate::access::{Grant, LoginOutcome, LoginRequest};
use ::radius::{
    Accept, AttributeId, BadValue, FramedIp, Limits, Meaning, Names, Problem, RateLimit, Request,
    attr,
};
use config::{OnUnusable, PlanConfig, ServiceParameter};
use context::settings::running;
use model::{
    Authorisation, DhcpSettings, GroupService, Ipv4Net, Ipv6Net, Ipv6Request, LoginResult, Pool,
    Rechallenge, Service, Terms,
};
use platform::Bug;
use ppp::Credentials;
use raft_store::State;

/// Maximum number of attributes that a session lists as not honoured.
const UNUSABLE_MAX: usize = 4;
const ETHERNET_MTU: u32 = 1500;

/// Returns the Access-Request of a login.
#[must_use]
pub fn request(login: &LoginRequest, state: &State) -> Request {
    let LoginRequest { credentials, attachment, service, agent, names, .. } = login.clone();
    let formats = &running(state).config.radius.formats;
    let of_session = || {
        let mut here = state.sessions_by_attachment(login.group, &attachment);
        let session = here
            .find(|s| s.authorisation.as_ref().is_some_and(|own| own.nas_port == names.nas_port));
        session.filter(|_| formats.session_id_in_request).map(|session| session.accounting_id())
    };
    let id = names.early_id.map(|id| id.to_string()).or_else(of_session).unwrap_or_default();
    // Use the credentials' username, because a server may have replaced the accounting name.
    let names = Authorisation { username: credentials.username().to_owned(), ..names };
    let mut identity = attributes::identity(&names, attachment, service, &agent, id);
    identity.has_accel_ids = formats.accel_ids;
    let request = Request::access(&identity, to_radius(credentials)).with_address(login.address);
    request.with_state(&names.rechallenge.unwrap_or_default().state)
}

/// Returns the outcome of an Access-Accept, and the attributes that have no effect.
#[must_use]
pub fn outcome(
    mut accept: Accept,
    login: &LoginRequest,
    state: &State,
) -> (LoginOutcome, Vec<Problem>) {
    let mut problems = std::mem::take(&mut accept.problems);
    let rechallenge = rechallenge(accept.next_state.take(), login)
        .map_err(|problem| problems.push(problem))
        .unwrap_or_default();
    accept.limits.deactivated.clear();
    let mut rate_filters = accept.limits.filters.clone();
    problems.extend(resolve_names(&mut accept.limits, state));
    rate_filters.retain(|name| !accept.limits.filters.contains(name));
    problems.extend(unfit(&accept, login, state));
    problems.extend(remove_unroutable(&mut accept, login, state));
    let has_rates = accept.limits.rate.down_bps.and(accept.limits.rate.up_bps).is_some();
    let unusable =
        problems.iter().filter(|problem| is_unusable(problem, has_rates)).take(UNUSABLE_MAX);
    let unusable: Vec<String> = unusable
        .map(|Problem { attribute, value, why }| format!("{attribute} {value}: {why}"))
        .collect();
    let mut grant = grant(accept, login.names.clone());
    grant.authorisation.rechallenge = rechallenge;
    grant.authorisation.dhcp.take_if(|_| login.service != GroupService::Dhcp);
    if login.service == GroupService::Dhcp && grant.authorisation.username != login.names.username {
        grant.authorisation.login.clone_from(&login.names.username);
    }
    let (config, terms) = (&running(state).config.radius, &mut grant.authorisation.terms);
    if !Bug::OneWayRate.is_planted() {
        (terms.down_bps, terms.up_bps) = (grant.down_bps.take(), grant.up_bps.take());
    }
    (terms.pool, terms.rate_filters) = (grant.pool.clone(), rate_filters);
    match config.on_unusable.zip(unusable.first()) {
        None => {}
        Some((OnUnusable::Reject, problem)) => {
            return (LoginOutcome::Rejected { message: problem.clone() }, problems);
        }
        Some((treatment, _)) => {
            grant.pool.take_if(|_| {
                problems
                    .iter()
                    .any(|one| one.attribute == attr::FRAMED_POOL && one.why == BadValue::NoPool)
            });
            if treatment == OnUnusable::Restrict {
                terms.result = LoginResult::Unusable;
                terms.session_timeout_s =
                    terms.session_timeout_s.into_iter().chain([config.retry_s()]).min();
            }
        }
    }
    terms.unusable = unusable;
    (LoginOutcome::Accepted(Box::new(grant)), problems)
}

/// Returns the grant of `timeout_plan`, if that is set. It does not replace a customer's restricted plan.
pub(crate) fn timeout_grant(login: &LoginRequest, state: &State) -> Option<Grant> {
    let plan = running(state).config.radius.timeout_plan.clone()?;
    let customer = state.subscriber_by_login(&login.attachment.mac.to_string());
    let customer = customer.or_else(|| state.customer(&login.names.username));
    let is_restricted = state.named_plan(None, customer).is_some_and(|plan| plan.is_restricted);
    let terms = Terms { plan: (!is_restricted).then_some(plan), ..Terms::default() };
    Some(Grant {
        authorisation: Authorisation { terms, ..login.names.clone() },
        ..Grant::default()
    })
}

/// Interprets Termination-Action. An IPoE host is authorised again in any case, and PAP cannot be repeated.
fn rechallenge(
    next_state: Option<Vec<u8>>,
    login: &LoginRequest,
) -> Result<Option<Box<Rechallenge>>, Problem> {
    let Some(next_state) = next_state.filter(|_| login.service == GroupService::Pppoe) else {
        return Ok(None);
    };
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

/// Returns the attributes that do not fit the login's group or service.
fn unfit(accept: &Accept, login: &LoginRequest, state: &State) -> Vec<Problem> {
    let is_dhcp = login.service == GroupService::Dhcp;
    let fits = |name: &&String| {
        let own = login.address.and_then(|address| state.ipoe_pool_of(address));
        // A DHCP client is served by the pool that has its address.
        let is_elsewhere = |pool: &Pool| {
            matches!(accept.address, FramedIp::Fixed(address)
                if is_dhcp && state.ipoe_pool_of(address).is_some() && !pool.leads_to(address.into()))
        };
        state
            .pool(name)
            .is_some_and(|pool| pool.serves((login.group, login.service)) && !is_elsewhere(pool))
            && own.is_none_or(|own| own.name == **name)
    };
    let pool = accept.pool.as_ref().filter(|name| !fits(name)).map(|name| format!("{name:?}"));
    let mask = accept.limits.dhcp.prefix_len.filter(|_| !is_dhcp).map(|len| format!("/{len}"));
    let mtu = accept.mtu.filter(|mtu| is_dhcp && *mtu < ETHERNET_MTU).map(|mtu| mtu.to_string());
    let all = [
        (attr::FRAMED_POOL, pool, BadValue::NoPool),
        (attr::FRAMED_IP_NETMASK, mask, BadValue::NoEffect),
        (attr::FRAMED_MTU, mtu, BadValue::NoEffect),
    ];
    let has_ipv6 = |pool: &Pool| pool.group == login.group && pool.ipv6.is_some();
    let ipv6_pool = ipv6_pool(accept).filter(|(_, name)| !state.pool(name).is_some_and(has_ipv6));
    all.into_iter()
        .chain(
            ipv6_pool
                .map(|(attribute, name)| (attribute, Some(format!("{name:?}")), BadValue::NoPool)),
        )
        .filter_map(|(attribute, value, why)| Some(Problem { attribute, value: value?, why }))
        .collect()
}

/// Removes and returns the IPv6 routes that the session cannot have. Servers also send one for the delegated prefix itself.
fn remove_unroutable(accept: &mut Accept, login: &LoginRequest, state: &State) -> Vec<Problem> {
    let own = [accept.delegated_prefixes.first(), accept.link_prefixes.first()];
    accept.routes_v6.retain(|net| !own.iter().flatten().any(|own| own.covers(*net)));
    let account = accept.username.as_ref().unwrap_or(&login.names.username);
    let problem = |net: Ipv6Net| Problem {
        attribute: attr::FRAMED_IPV6_ROUTE,
        value: net.to_string(),
        why: BadValue::Unroutable,
    };
    let is_refused = |net: &mut Ipv6Net| !state.can_route_ipv6(*net, account);
    accept.routes_v6.extract_if(.., is_refused).map(problem).collect()
}

/// Returns whether a problem leaves the session without a rate, plan or pool that the server has meant it to have.
fn is_unusable(problem: &Problem, has_rates: bool) -> bool {
    let is_rate = matches!(problem.why, BadValue::Rate(_) | BadValue::Slow(_))
        || (matches!(problem.why, BadValue::Syntax(_))
            && (::radius::is_rate(problem.attribute) || problem.attribute == attr::FILTER_ID));
    matches!(
        problem.why,
        BadValue::NoPlan
            | BadValue::NoPool
            | BadValue::Inactive
            | BadValue::Parameter(_)
            | BadValue::MissingParameter(_)
    ) || (is_rate && !has_rates)
}

/// Interprets the names of filters, plans and shared limits and a service's parameters by the configuration. Returns those that mean nothing.
pub(super) fn resolve_names(limits: &mut Limits, state: &State) -> Vec<Problem> {
    let config = &running(state).config;
    let is_plan = |name: &str| state.plans().get(name).is_some();
    limits.mark_additive(|name| config.plans.get(name).is_some_and(|plan| plan.additive));
    let mut problems =
        limits.resolve(Names { is_filter: &|name| config.is_filter(name), is_plan: &is_plan });
    let meaning = |parameter: &ServiceParameter| match parameter {
        ServiceParameter::Rate => Meaning::RateDownUp,
        ServiceParameter::RateDown => Meaning::RateDown,
        ServiceParameter::RateUp => Meaning::RateUp,
        ServiceParameter::Ignore => Meaning::Ignore,
    };
    let plan = |name: &str| config.plans.get(name).into_iter();
    problems.extend(
        limits.read_services(|name| {
            plan(name).flat_map(|plan| &plan.parameters).map(meaning).collect()
        }),
    );
    // A service without a plan does nothing, and must not be billed.
    limits.services.retain(|(_, service)| is_plan(service.name()));
    // A plan that another attribute names has no parameters at all.
    let is_service = |name: &str| limits.services.iter().any(|(_, service)| service.name() == name);
    let bare = limits.plans.first().filter(|(_, name)| !is_service(name));
    let bare = bare.map(|(attribute, name)| {
        (*attribute, Service { text: name.clone(), ..Service::default() })
    });
    problems.extend(limits.services.iter().chain(&bare).filter_map(|(attribute, service)| {
        let at = missing_parameter(service, config.plans.get(service.name())?, limits.rate)?;
        let (value, why) = (format!("{:?}", service.text), BadValue::MissingParameter(at + 1));
        Some(Problem { attribute: *attribute, value, why })
    }));
    if let Some((attribute, name)) = &limits.shared_limit
        && name != Terms::NO_LIMIT
        && !config.limits.contains_key(name)
    {
        let (attribute, value) = (*attribute, format!("{name:?}"));
        problems.push(Problem { attribute, value, why: BadValue::NoLimit });
    }
    problems
}

/// Returns the position of a rate that a service leaves out, and that neither its plan nor another attribute has.
fn missing_parameter(service: &Service, plan: &PlanConfig, given: RateLimit) -> Option<usize> {
    let has_down = plan.rate_down.is_some() || given.down_bps.is_some();
    let has_up = plan.rate_up.is_some() || given.up_bps.is_some();
    let lacks_rate = |(_, parameter): &(usize, &ServiceParameter)| match parameter {
        ServiceParameter::Rate => !(has_down && has_up),
        ServiceParameter::RateDown => !has_down,
        ServiceParameter::RateUp => !has_up,
        ServiceParameter::Ignore => false,
    };
    let mut left_out = plan.parameters.iter().enumerate().skip(service.parameters().count());
    left_out
        .find(lacks_rate)
        .map(|(at, _)| at)
        .filter(|_| plan.line_rate.is_none() && !plan.restricted)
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
    let (rate, dhcp) = (
        accept.limits.rate,
        Some(accept.limits.dhcp).filter(|dhcp| *dhcp != DhcpSettings::default()),
    );
    let mut terms = attributes::terms(accept.limits);
    for timeout_s in [&mut terms.session_timeout_s, &mut terms.idle_timeout_s] {
        timeout_s.take_if(|seconds| *seconds == 0);
    }
    let routes: Vec<Ipv4Net> = accept.routes.iter().map(|route| route.network).collect();
    let is_named = accept.username.is_some();
    let username = accept.username.unwrap_or_else(|| names.username.clone());
    let (dns, dns_v6, routes_v6) = (accept.dns, accept.dns_v6, accept.routes_v6);
    Grant {
        message: accept.ms_chap2_success.unwrap_or(accept.message),
        authorisation: Authorisation {
            username,
            terms,
            dns,
            routes,
            routes_v6,
            dns_v6,
            dhcp,
            ..names
        },
        is_named,
        down_bps: rate.down_bps,
        up_bps: rate.up_bps,
        address: match accept.address {
            FramedIp::Any => None,
            FramedIp::Fixed(address) => Some(address),
        },
        pool: accept.pool,
        ipv6: Some(ipv6).filter(|wish| *wish != Ipv6Request::default()),
        mtu: accept.mtu.map(|mtu| u16::try_from(mtu).unwrap_or(u16::MAX)),
    }
}
