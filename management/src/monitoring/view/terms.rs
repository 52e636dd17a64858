//! Explains a session's terms.

use api::types::config::ServiceParameter;
use api::types::{TermSources, VolumeInfo};
use dataplane::Networks6;
use model::{IpNet, LoginResult, Session, Source, Timeout, UnixMs};
use raft_store::State;
use subscribers::radius::unusable::value_in;

pub(super) fn sources(state: &State, session: &Session) -> Option<TermSources> {
    let terms = state.resolve(session)?;
    let line_bps = session.agent_ids().line_bps();
    Some(TermSources {
        line_down_bps: line_bps.down,
        line_up_bps: line_bps.up,
        rate_down: terms.rate_sources.down.label().to_owned(),
        rate_up: terms.rate_sources.up.label().to_owned(),
        plan: terms.plan.map(|(_, source)| source.label().to_owned()),
    })
}

/// Returns when the Session-Timeout takes effect. For a DHCP client it is the lease time, unless a CoA has set it.
pub(super) fn timeout_at(session: &Session) -> Option<UnixMs> {
    match session.timeout() {
        Timeout::None | Timeout::Lease(_) => session.overrides.times_out_at,
        // A CoA has removed the timeout.
        Timeout::SinceStart(u32::MAX) => None,
        Timeout::SinceStart(seconds) => Some(session.started_at.plus_secs(seconds.into())),
    }
}

/// Returns the byte count at which a quota of `bytes` ends, if `before` bytes preceded it. A quota of 0 is unlimited.
fn quota_end(bytes: u64, before: u64) -> Option<u64> {
    if bytes == 0 { None } else { Some(bytes.saturating_add(before)) }
}

pub(super) fn volume(session: &Session) -> Option<VolumeInfo> {
    let quota = session.quota()?;
    let down = session.marks.before_quota_down_bytes;
    let up = session.marks.before_quota_up_bytes;
    Some(VolumeInfo {
        total_bytes: quota_end(quota.total_bytes, down.saturating_add(up)),
        down_bytes: quota_end(quota.down_bytes, down),
        up_bytes: quota_end(quota.up_bytes, up),
    })
}

/// Returns whether a pool's network or a static route other than a default route contains `route`.
fn is_covered(state: &State, route: IpNet) -> bool {
    let settings = context::settings::running(state);
    let of_pools = state.pools().flat_map(|pool| pool.networks()).map(IpNet::from);
    let static_routes = settings.config.routes.keys().filter_map(|net| net.parse::<IpNet>().ok());
    let mut networks = of_pools.chain(static_routes);
    networks.any(|net| net.prefix_len() > 0 && net.contains(&route))
}

/// Returns the parts of a session's terms that have no effect, each with the reason.
pub(crate) fn warnings(state: &State, session: &Session) -> Vec<String> {
    let mut all = Vec::new();
    for problem in session.authorisation.iter().flat_map(|given| &given.answer.terms.unusable) {
        // The operator may have explained the value since the login.
        if !value_in(problem).is_some_and(|value| state.plans().explains(&value)) {
            all.push(format!("not honoured at the login: {problem}"));
        }
    }
    if session.marks.has_failed_ipcp {
        all.push(api::refusal::IPCP_FAILED.to_owned());
    }
    let delegated = session.ipv6.as_ref().and_then(|ipv6| ipv6.delegated);
    if let Some(prefix) = session.marks.missing_prefix.filter(|prefix| Some(*prefix) != delegated) {
        all.push(match state.session_by_ipv6(prefix.address()) {
            Some(holder) => {
                format!("its fixed prefix {prefix} is in use on {}", holder.line_name())
            }
            None => format!("its fixed prefix {prefix} was not available; restart the router"),
        });
    }
    for route in &session.effective.withheld_routes {
        all.push(match state.session_by_route(*route) {
            Some(holder) => format!("{route} is routed to {}", holder.account()),
            None => format!("{route} is not routed: it overlaps a core network, a CGNAT range, a member's address or an L2TP tunnel"),
        });
    }
    for route in session.routes() {
        let is_large = route.addr().is_ipv4() && route.prefix_len() < Session::ROUTE_LEN_MIN;
        if is_large && !is_covered(state, route) {
            all.push(format!(
                "{route} gets no traffic without a static route, since it is larger than a /{}",
                Session::ROUTE_LEN_MIN
            ));
        }
    }
    for network in session.networks().skip(1 + Networks6::MAX) {
        all.push(format!(
            "{network} is not routed: a session has at most {} networks and prefixes",
            Networks6::MAX
        ));
    }
    for value in &session.effective.unusable {
        all.push(format!("RADIUS has sent {value}. {}", api::text::unusable::advice(value)));
    }
    if let Some(name) = context::settings::limit_tree(state).unknown_name(session) {
        all.push(format!("the shared limit {name:?} from RADIUS does not exist"));
    }
    all.extend(plan_warnings(state, session));
    all
}

/// Returns why a plan, or a part of it, has no effect.
fn plan_warnings(state: &State, session: &Session) -> Vec<String> {
    let mut all = Vec::new();
    let Some(terms) = state.resolve(session) else { return all };
    let named =
        state.customer_of(session).map(|customer| &customer.plan).filter(|name| !name.is_empty());
    match (named, terms.plan) {
        (Some(name), _) if state.plans().get(name).is_none() => {
            all.push(format!("the customer's plan {name:?} does not exist"));
        }
        (Some(name), Some((plan, Source::Coa | Source::Radius))) if *name != plan.name => {
            let is_accepted = session
                .authorisation
                .as_ref()
                .is_none_or(|given| given.answer.terms.result == LoginResult::Accepted);
            let winner = if is_accepted {
                "the plan from RADIUS".to_owned()
            } else {
                format!("until RADIUS accepts the login, plan {}", plan.name)
            };
            all.push(format!("{winner} overrides the customer's plan {name}"));
        }
        _ => {}
    }
    let Some((plan, named_by)) = terms.plan else { return all };
    let settings = context::settings::running(state);
    let takes_rate = settings.config.plans.get(&plan.name).is_some_and(|plan| {
        plan.parameters.contains(&ServiceParameter::Rate)
            || plan.parameters.contains(&ServiceParameter::RateDown)
    });
    if takes_rate && terms.rate_sources.down == Source::Pool {
        all.push(format!(
            "plan {} has got no rate as a parameter, so the pool's applies",
            plan.name
        ));
    }
    if named_by == Source::Coa && !plan.pools.is_empty() && !plan.pools.contains(&session.pool) {
        all.push(format!("the pools of plan {} do not apply to a running session", plan.name));
    }
    if named_by == Source::Customer && plan.has_rate() {
        let overrides = |source: &&Source| {
            !matches!(source, Source::Plan | Source::Pool | Source::Quota | Source::Line)
        };
        let sources = [terms.rate_sources.down, terms.rate_sources.up];
        let source = sources.iter().find(overrides);
        if let Some(source) = source {
            all.push(format!("the {} rate overrides that of plan {}", source.label(), plan.name));
        }
    }
    all
}
