//! Converts a CoA-Request to a command of the Raft log, and finds its session. No I/O and no clock.

use super::{accept, attributes};
use ::radius::coa::{Config, ErrorCause, Selector, Sender};
use ::radius::{BadValue, Limits, Nas, Problem, RateLimit, attr};
use api::types::config::{CoaSenderConfig, RadiusConfig};
use model::{Authorisation, DhcpSettings, Rate, Session, SessionId, SessionKind, Terms};
use raft_store::{ChangeTerms, Command as Change, State};
use std::sync::Arc;

/// Returns the settings of the CoA server.
#[must_use]
pub fn server_config(config: &RadiusConfig, state: &State) -> Config {
    let sender = |sender: &CoaSenderConfig| {
        Some(Sender { address: sender.host()?, secret: sender.secret.clone() })
    };
    let nas = Nas {
        address: config.nas_address(),
        address_v6: None,
        identifier: config.nas_identifier(state.cluster_id()),
    };
    let senders = config.coa.senders.values().filter_map(sender).collect();
    Config {
        needs_timestamp: config.coa.require_timestamp,
        table: super::table::mappings(config),
        ..Config::new(nas, senders)
    }
}

/// Returns the command for a CoA-Request, and the names in it that mean nothing.
pub fn command(
    session: &Session,
    mut limits: Limits,
    state: &State,
) -> (Result<Change, ErrorCause>, Vec<Problem>) {
    let unknown = accept::resolve_names(&mut limits, state);
    (check(session, &limits, &unknown).and_then(|()| change(session, limits, state)), unknown)
}

fn check(session: &Session, limits: &Limits, unknown: &[Problem]) -> Result<(), ErrorCause> {
    // A running session cannot get another address, mask or router.
    if limits.pool.as_ref().is_some_and(|pool| *pool != session.pool)
        || limits.dhcp != DhcpSettings::default()
    {
        return Err(ErrorCause::UnsupportedAttribute);
    }
    if unknown.iter().any(|problem| problem.why == BadValue::NoPlan) {
        return Err(ErrorCause::InvalidAttributeValue);
    }
    let unknown = unknown.iter().filter(|problem| problem.attribute == attr::FILTER_ID).count();
    let filters = session.authorisation.as_deref().map_or(&[][..], |given| &given.terms.filters);
    // Any name replaces the session's filters, which is how billing systems lift a block.
    let only_filters = Limits { filters: limits.filters.clone(), ..Limits::default() };
    if filters.is_empty()
        && unknown > 0
        && unknown == limits.filters.len()
        && *limits == only_filters
    {
        return Err(ErrorCause::InvalidAttributeValue);
    }
    Ok(())
}

fn change(session: &Session, limits: Limits, state: &State) -> Result<Change, ErrorCause> {
    let RateLimit { down_bps, up_bps } = limits.rate;
    let mut terms = attributes::terms(limits);
    // A session without an authorisation cannot store a burst, nor can an older cluster. The rates still apply.
    terms
        .burst
        .take_if(|_| session.authorisation.is_none() || state.level() < raft_store::LEVEL_PLANS);
    let current = session.authorisation.as_deref().map(|given| &given.terms);
    // A timeout cannot be removed, so 0 replaces it by the longest one, or by the pool's lease time.
    let is_lease = matches!(session.kind, SessionKind::Dhcp(_));
    let lease_s = state.pool(&session.pool).filter(|_| is_lease).map(|pool| pool.lease_s);
    if terms.session_timeout_s == Some(0) {
        terms.session_timeout_s =
            current.and_then(|terms| terms.session_timeout_s).map(|_| lease_s.unwrap_or(u32::MAX));
    }
    if terms.idle_timeout_s == Some(0) {
        terms.idle_timeout_s = current.and_then(|terms| terms.idle_timeout_s).map(|_| u32::MAX);
    }
    if current.is_some() {
        return Ok(Change::ChangeTerms(ChangeTerms {
            session: session.id,
            down_bps,
            up_bps,
            terms,
        }));
    }
    // A session without an authorisation has only its rates.
    let rate = Rate {
        down_bps: down_bps.unwrap_or(session.rate.down_bps),
        up_bps: up_bps.unwrap_or(session.rate.up_bps),
    };
    (terms == Terms::default())
        .then_some(Change::SetRate { session: session.id, rate })
        .ok_or(ErrorCause::InvalidRequest)
}

/// Finds the single session that matches. Those that the servers know take precedence over those without an authorisation.
///
/// # Errors
/// No session matches, or several do.
pub fn find(state: &State, selector: &Selector) -> Result<Arc<Session>, ErrorCause> {
    let fits = |session: &&Arc<Session>| {
        let (identity, addresses) = attributes::of_session(session).unwrap_or_else(|| {
            let username = session.username.clone();
            attributes::known_as(session, &Authorisation { username, ..Authorisation::default() })
        });
        selector.matches(&identity, &addresses)
    };
    let mut found: Vec<_> = if let Some(id) = &selector.session_id {
        SessionId::of_accounting_id(id)
            .and_then(|id| state.session(id))
            .into_iter()
            .filter(fits)
            .collect()
    } else if let Some(address) = selector.ipv4 {
        state.session_by_address(address).into_iter().filter(fits).collect()
    } else {
        state.sessions().filter(fits).collect()
    };
    if found.iter().any(|session| session.authorisation.is_some()) {
        found.retain(|session| session.authorisation.is_some());
    }
    match found[..] {
        [session] => Ok(Arc::clone(session)),
        [] => Err(ErrorCause::SessionContextNotFound),
        _ => Err(ErrorCause::MultipleSessionSelectionUnsupported),
    }
}
