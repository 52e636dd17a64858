//! Explains a session's terms.

use api::types::TermSources;
use dataplane::Networks6;
use model::{IpNet, Session, Source};
use raft_store::State;

pub(super) fn sources(state: &State, session: &Session) -> Option<TermSources> {
    let terms = state.resolve(session)?;
    let [rate_down, rate_up] = terms.rate_sources.map(|source| source.label().to_owned());
    let [line_down_bps, line_up_bps] = session.agent_ids().line_bps();
    Some(TermSources {
        line_down_bps,
        line_up_bps,
        rate_down,
        rate_up,
        plan: terms.plan.map(|(_, source)| source.label().to_owned()),
    })
}

pub(super) fn warnings(state: &State, session: &Session) -> Vec<String> {
    let unusable = session.authorisation.iter().flat_map(|given| &given.terms.unusable);
    let mut all: Vec<String> =
        unusable.map(|problem| format!("not honoured at the login: {problem}")).collect();
    for route in &session.policy.withheld_routes {
        all.push(match state.session_by_route(*route) {
            Some(holder) => format!("{route} is routed to {}", holder.account()),
            None => format!("{route} is not routed: it overlaps a core network, a CGNAT range or a member's address"),
        });
    }
    let static_routes = || {
        gateway::settings::running(state)
            .config
            .routes
            .keys()
            .filter_map(|net| net.parse().ok())
            .collect::<Vec<IpNet>>()
    };
    for route in session
        .routes()
        .filter(|route| route.addr().is_ipv4() && route.prefix_len() < Session::ROUTE_LEN_MIN)
    {
        let of_pools = state.pools().flat_map(|pool| pool.networks()).map(IpNet::from);
        if !of_pools.chain(static_routes()).any(|net| net.prefix_len() > 0 && net.contains(&route))
        {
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
    let config = &gateway::settings::running(state).config;
    for name in session.radius_filters().iter().filter(|name| !config.is_filter(name)) {
        all.push(format!("{name:?} from RADIUS is no filter, plan or rate"));
    }
    let missing = session
        .current_authorisation()
        .and_then(|given| given.terms.plan)
        .filter(|name| state.plans().get(name).is_none());
    if let Some(name) = missing.filter(|name| !all.iter().any(|warning| warning.contains(name))) {
        all.push(format!("the plan {name:?} from RADIUS does not exist"));
    }
    let Some(terms) = state.resolve(session) else { return all };
    let named =
        state.customer_of(session).map(|customer| &customer.plan).filter(|name| !name.is_empty());
    match (named, terms.plan) {
        (Some(name), _) if state.plans().get(name).is_none() && !state.plans().plans.is_empty() => {
            all.push(format!("the customer's plan {name:?} does not exist"));
        }
        (Some(name), Some((plan, Source::Coa | Source::Radius))) if *name != plan.name => {
            all.push(format!("the plan from RADIUS overrides the customer's plan {name}"));
        }
        _ => {}
    }
    if let Some((plan, Source::Customer)) = terms.plan {
        let overrides = |source: &&Source| {
            !matches!(source, Source::Plan | Source::Pool | Source::Quota | Source::Line)
        };
        let source = terms.rate_sources.iter().find(overrides);
        all.extend(source.map(|source| {
            format!("the {} rate overrides that of plan {}", source.label(), plan.name)
        }));
    }
    all
}
