//! Converts a CoA-Request to a command of the Raft log, and finds its session. No I/O and no clock.
//!
//! A *plan* is a tariff, and a *service* activates a plan with parameters. A *policy* is a Juniper or Cisco attribute
//! that names a plan for one direction. A *filter* names a firewall alias or the walled garden, which is how billing
//! systems block a subscriber. A session's *terms* are the attributes that a CoA can change. A CoA is applied whole
//! or not at all. `Bug::is_planted` is true only in tests that inject a fault to prove that they detect it.

use super::{accept, attributes};
use ::radius::coa::{Config, ErrorCause, Selector, Sender};
use ::radius::{BadValue, Limits, Nas, Problem, attr};
use config::RadiusConfig;
use model::{
    DhcpSettings, DownReason, Ipv4Net, RadiusIdentity, Session, SessionKind, Terms, Timeout,
    UnixMs, Update, Usage,
};
use platform::Bug;
use raft_store::{ChangeTerms, Command as Change, DocumentBatch, State};
use std::sync::Arc;

/// Returns the settings of the CoA server.
#[must_use]
pub fn server_config(config: &RadiusConfig, state: &State) -> Config {
    let nas = Nas {
        address: config.nas_address(),
        address_v6: None,
        identifier: config.nas_identifier(state.cluster_id()),
    };
    let senders = config
        .coa
        .senders
        .values()
        .filter_map(|sender| {
            Some(Sender { address: sender.host()?, secret: sender.secret.clone() })
        })
        .collect();
    Config {
        needs_timestamp: config.coa.require_timestamp,
        table: super::table::mappings(config),
        ..Config::new(nas, senders)
    }
}

/// Returns the command for a CoA-Request, and the names in it that mean nothing. The session has counted `usage` by `now`.
pub fn command(
    session: &Session,
    mut limits: Limits,
    (usage, now): (Usage, UnixMs),
    state: &State,
) -> (Result<Change, ErrorCause>, Vec<Problem>) {
    // These are noted first, because resolving the names changes the filters, plans and services.
    let has_filter_id = !limits.filters.is_empty() && !Bug::FilterIdKeepsBlock.is_planted();
    let only_policy = matches!(&limits.plans[..], [only] if limits.is_policy(only));
    let has_unknown_service =
        limits.services.iter().any(|(_, service)| state.plans().get(service.name()).is_none());
    let mut unknown = accept::resolve_names(&mut limits, state);
    unknown.retain(|problem| !state.plans().explains(&model::unquoted(&problem.value)));
    // Resolving drops a service that has no plan, and tolerates it beside another vendor's plan. An ACK would tell the
    // server that the service is active.
    if has_unknown_service {
        return (Err(ErrorCause::InvalidAttributeValue), unknown);
    }

    // A policy for one direction leaves the policy of the other direction alone. An upload policy is also listed in
    // `plans`, where it would replace the session's plan. A download policy is the new plan, and must carry the current
    // upload policy along.
    if only_policy && limits.upload_plan.is_some() {
        limits.plans.clear();
    } else if only_policy && limits.plan().is_some() {
        limits.upload_plan = session.upload_plan().map(str::to_owned);
    }
    keep_rates_under_mapped_name(session, &mut limits, state);
    // A running session cannot change its pool, but the operator may have declared the pool's name a block.
    if let Some(name) =
        limits.pool.take_if(|name| state.plans().known.is_some() && state.plans().restricts(name))
    {
        limits.filter_groups.push(model::FilterGroup {
            attribute: attr::FRAMED_POOL.to_string(),
            names: vec![name.clone()],
        });
        limits.filters.push(name);
    }
    if let Err(cause) = check(session, &limits, usage, &unknown, state) {
        return (Err(cause), unknown);
    }

    let mut change = change_of(session, limits, now, state);
    // A Filter-Id replaces the session's Filter-Ids, even if it names a plan or a rate.
    if has_filter_id && session.authorisation.is_some() {
        change.patch.filters.get_or_insert_default();
    } else {
        change.patch.filter_groups.retain(|group| !group.names.is_empty());
    }
    match &session.authorisation {
        // The accounting records of services that start or stop now need the session's counters.
        Some(given) if given.identity.accounts_services => change.usage = Some(usage),
        Some(_) => {}
        None => {
            // A burst is dropped, since its rates still apply.
            change.patch.burst = None;
            if !has_only_rates_and_limit(&change) {
                return (Err(ErrorCause::InvalidRequest), unknown);
            }
        }
    }
    (Ok(Change::ChangeTerms(change)), unknown)
}

/// Keeps a name that the operator has mapped from ending the session's rates, as a new plan would.
fn keep_rates_under_mapped_name(session: &Session, limits: &mut Limits, state: &State) {
    let plans = state.plans();
    let Some(name) = limits.plan().filter(|name| plans.get(name).is_none() && plans.explains(name))
    else {
        return;
    };
    let (current, _) = session.radius_plan();
    let has_unknown_name = current.is_some_and(|name| plans.get(name).is_none());
    if !plans.restricts(name) && !has_unknown_name {
        limits.plans.clear();
        return;
    }
    // The name sets a block, or may lift one. It has no rates, so the session keeps its own for the time after the block.
    let Some(given) = session.current_authorisation() else { return };
    let terms = &given.answer.terms;
    limits.rate.down_bps = limits.rate.down_bps.or(terms.down_bps);
    limits.rate.up_bps = limits.rate.up_bps.or(terms.up_bps);
}

/// Returns whether a CoA asks for another pool, mask, router or route, which a running session cannot get. Billing
/// systems often repeat the whole Access-Accept, and that is no change.
fn changes_addressing(session: &Session, limits: &Limits, state: &State) -> bool {
    let is_routed = |network: Ipv4Net| session.claimed_routes().any(|own| own == network.into());
    let mut asked = limits.dhcp;
    if matches!(session.kind, SessionKind::Ppp(_)) {
        // A PPP subscriber's netmask is a route, and means nothing for an address from a pool.
        let network = asked.prefix_len.take().and_then(|len| Ipv4Net::around(session.address, len));
        if state.is_external(session.address) && network.is_some_and(|network| !is_routed(network))
        {
            return true;
        }
    }
    let given = session.authorisation.as_ref().and_then(|given| given.answer.dhcp);
    let has_other_settings = asked != DhcpSettings::default() && Some(asked) != given;
    has_other_settings
        || limits.pool.as_ref().is_some_and(|pool| *pool != session.pool)
        || !limits.repeated_routes.iter().copied().all(is_routed)
}

/// Returns the Error-Cause if the session cannot take `limits`. `unknown` holds the problems with their names.
fn check(
    session: &Session,
    limits: &Limits,
    usage: Usage,
    unknown: &[Problem],
    state: &State,
) -> Result<(), ErrorCause> {
    if changes_addressing(session, limits, state) {
        return Err(ErrorCause::UnsupportedAttribute);
    }

    // A volume counts from the session's start. If it is used up already, the server meant it to count from now, and
    // applying it would cut the subscriber off at once.
    let is_used_up =
        limits.quota.is_some_and(|quota| quota.is_used_up(usage.octets_down, usage.octets_up));
    // Three problems do not fail the request. An unknown filter is handled below. `OtherPlan` is an unknown name beside
    // a known plan, as servers send several vendors' attributes. For a missing parameter, the pool's rate applies,
    // or the walled garden if the pool has none.
    let has_unusable = unknown.iter().any(|problem| {
        !matches!(
            problem.why,
            BadValue::NoAlias | BadValue::OtherPlan | BadValue::MissingParameter(_)
        )
    });
    if is_used_up || has_unusable {
        return Err(ErrorCause::InvalidAttributeValue);
    }

    // An unknown filter may be a block, so it is accepted and restricts the session.
    if state.plans().known.as_ref().is_some_and(|known| !known.ignores_all) {
        return Ok(());
    }
    // Where unknown filters are ignored, they still replace the session's filters. So they are refused only if the
    // request has nothing else, and the session has no filters to lift.
    let unknown_filters = unknown
        .iter()
        .filter(|problem| problem.attribute == attr::FILTER_ID && problem.why == BadValue::NoAlias)
        .count();
    let are_all_unknown = unknown_filters > 0 && unknown_filters == limits.filters.len();
    let only_filters = Limits {
        filters: limits.filters.clone(),
        filter_groups: limits.filter_groups.clone(),
        ..Limits::default()
    };
    if session.radius_filters().is_empty() && are_all_unknown && *limits == only_filters {
        return Err(ErrorCause::InvalidAttributeValue);
    }
    Ok(())
}

/// Converts the attributes of a CoA that arrives at `now`.
fn change_of(session: &Session, mut limits: Limits, now: UnixMs, state: &State) -> ChangeTerms {
    let left_s = limits.session_timeout_s;
    let mut change = ChangeTerms {
        session: session.id,
        session_timeout_s: left_s.and_then(|left_s| stored_timeout_s(left_s, session, now, state)),
        deactivated: std::mem::take(&mut limits.deactivated),
        activated: limits.services.drain(..).map(|(_, service)| service).collect(),
        patch: attributes::patch(limits),
        usage: None,
    };
    if change.patch.idle_timeout_s == Update::Set(0) {
        let has_timeout = session.idle_timeout_s().is_some();
        change.patch.idle_timeout_s = if has_timeout { Update::Clear } else { Update::Keep };
    }
    change
}

/// Converts a CoA's Session-Timeout, which counts from `now` and may be 0, to the stored form.
fn stored_timeout_s(left_s: u32, session: &Session, now: UnixMs, state: &State) -> Option<u32> {
    if left_s == 0 {
        // The timeout also makes a session ask RADIUS again. So it stays, as the pool's lease time or the longest one.
        return match session.timeout() {
            Timeout::None => None,
            Timeout::Lease(_) => {
                Some(state.pool(&session.pool).map_or(u32::MAX, |pool| pool.lease_s))
            }
            Timeout::SinceStart(_) => Some(u32::MAX),
        };
    }
    if matches!(session.kind, SessionKind::Dhcp(_)) || Bug::TimeoutFromStart.is_planted() {
        return Some(left_s);
    }
    // Other sessions count their timeout from their start.
    let online_s = now.0.saturating_sub(session.started_at.0).div_ceil(1000);
    Some(u32::try_from(online_s + u64::from(left_s)).unwrap_or(u32::MAX))
}

/// Returns whether a CoA has only what a session without an authorisation can store.
fn has_only_rates_and_limit(change: &ChangeTerms) -> bool {
    let mut rest = change.clone();
    rest.patch.down_bps = None;
    rest.patch.up_bps = None;
    rest.patch.guaranteed = None;
    rest.patch.limit = Update::Keep;
    rest == ChangeTerms::new(change.session, Terms::default())
}

/// Finds the single session that matches.
///
/// # Errors
/// No session matches, or several do.
pub fn find(state: &State, selector: &Selector) -> Result<Arc<Session>, ErrorCause> {
    match &matching(state, selector)[..] {
        [session] => Ok(Arc::clone(session)),
        [] => Err(ErrorCause::SessionContextNotFound),
        _ => Err(ErrorCause::MultipleSessionSelectionUnsupported),
    }
}

/// Returns the command that ends one session.
fn end(session: &Session) -> Change {
    Change::Disconnect { session: session.id, reason: DownReason::AdminReset }
}

/// Returns the command that ends the matching session, or all matching sessions of the named user.
///
/// # Errors
/// No session matches, or those of several users do.
pub fn disconnect(state: &State, selector: &Selector) -> Result<Change, ErrorCause> {
    let found = matching(state, selector);

    let is_one_user = selector.username.is_some()
        && found.iter().all(|one| state.is_same_user(one.account(), found[0].account()));
    match &found[..] {
        [] => Err(ErrorCause::SessionContextNotFound),
        [session] => Ok(end(session)),
        all if is_one_user && all.len() <= DocumentBatch::ALSO_MAX => {
            Ok(Change::Documents(DocumentBatch {
                ops: Vec::new(),
                also: all.iter().map(|session| end(session)).collect(),
            }))
        }
        _ => Err(ErrorCause::MultipleSessionSelectionUnsupported),
    }
}

/// Returns whether a request's session is found without a search through all sessions.
pub(super) fn is_indexed(selector: &Selector) -> bool {
    selector.session_id.is_some() || selector.ipv4.is_some()
}

/// How a session matches a request, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// By the name that the servers know.
    AccountingName,
    /// By the name of the login, which a server has replaced.
    LoginName,
    /// The servers do not know the session.
    Unauthorised,
}

/// Returns how `session` matches `selector`, or `None` if it does not.
fn rank(session: &Session, selector: &Selector) -> Option<Rank> {
    let Some(given) = session.radius_identity() else {
        let names =
            RadiusIdentity { username: session.username.clone(), ..RadiusIdentity::default() };
        return matches_as(session, &names, selector).then_some(Rank::Unauthorised);
    };
    if matches_as(session, given, selector) {
        return Some(Rank::AccountingName);
    }
    let login = if given.login.is_empty() { &session.username } else { &given.login };
    // The server has kept the name of the login, so there is no other name to try.
    if *login == given.username {
        return None;
    }
    let renamed = RadiusIdentity { username: login.clone(), ..given.clone() };
    matches_as(session, &renamed, selector).then_some(Rank::LoginName)
}

/// Returns whether `session` would match `selector` under these names.
fn matches_as(session: &Session, names: &RadiusIdentity, selector: &Selector) -> bool {
    let (identity, addresses) = attributes::known_as(session, names);
    selector.matches(&identity, &addresses)
}

/// Returns the matching sessions of the best [`Rank`].
fn matching(state: &State, selector: &Selector) -> Vec<Arc<Session>> {
    let ranked = |session: &Arc<Session>| Some((rank(session, selector)?, Arc::clone(session)));
    let mut found: Vec<_> = if let Some(id) = &selector.session_id {
        state.sessions_by_accounting_id(id).filter_map(ranked).collect()
    } else if let Some(address) = selector.ipv4 {
        Vec::from_iter(state.session_by_address(address).and_then(ranked))
    } else {
        state.sessions().filter_map(ranked).collect()
    };
    // The selector accepts any spelling, but two customers may differ in nothing else.
    if let Some(name) = &selector.username {
        let name = String::from_utf8_lossy(name);
        found.retain(|(_, session)| session.names().any(|own| state.is_same_user(own, &name)));
    }
    let best = found.iter().map(|(rank, _)| *rank).min();
    found.into_iter().filter(|(rank, _)| Some(*rank) == best).map(|(_, session)| session).collect()
}
