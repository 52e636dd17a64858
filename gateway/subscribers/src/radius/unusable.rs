//! Finds the values of an Access-Accept that Tandem cannot honour, and stores them with the grant. No I/O and no clock.
//!
//! Whether such a value restricts the session is derived with its other terms, in `model::Sources`. This module decides
//! only what must be known at the login: whether to refuse it, and whether to ask the server again soon.

use crate::access::{Grant, LoginRequest};
use ::radius::{AttributeId, BadValue, Problem, attr};
use config::OnUnusable;
use context::settings::running;
use model::{
    Direction, GroupService, LoginResult, PoolSelection, Service, Terms, UnusableKind,
    UnusableValue, unquoted,
};
use raft_store::State;

/// Maximum number of unusable values that a session stores.
const VALUES_MAX: usize = 4;

/// Returns whether an attribute limits or redirects a session, so that the session would get more without it.
fn is_limiting(attribute: AttributeId) -> bool {
    ::radius::is_allowance(attribute) || attribute == attr::L4_REDIRECT
}

/// Returns what a session with these terms lacks because of a problem, or `None` if the problem does no harm.
fn lacking(problem: &Problem, terms: &Terms) -> Option<UnusableValue> {
    let Problem { attribute, why, .. } = problem;
    let value = unquoted(&problem.value);
    // A bad rate does no harm if other attributes give the rates of both directions.
    let has_rates = terms.down_bps.is_some() && terms.up_bps.is_some();
    // These values differ for each subscriber or cannot be typed, so the operator names the attribute.
    let whole_attribute = UnusableValue::new(UnusableKind::Other, &attribute.to_string());
    if *why == BadValue::NoEffect
        && let Some(purpose) = ::radius::unapplied(*attribute, &value)
    {
        // Cisco-AVPair carries many things, so the operator names its value.
        let name = if *attribute == attr::CISCO_AVPAIR { value } else { whole_attribute.value };
        return match purpose {
            ::radius::Unapplied::Rate if has_rates => None,
            ::radius::Unapplied::Rate => Some(UnusableValue::new(UnusableKind::Rate, &name)),
            ::radius::Unapplied::Restriction => {
                Some(UnusableValue::new(UnusableKind::Other, &name))
            }
        };
    }
    let kind = match why {
        BadValue::NoPlan => UnusableKind::Plan,
        BadValue::NoAlias => UnusableKind::Filter,
        BadValue::Syntax(_) if *attribute == attr::FILTER_ID => UnusableKind::Filter,
        BadValue::NoPool => UnusableKind::Pool,
        BadValue::NoLimit => UnusableKind::Limit,
        BadValue::Inactive | BadValue::Parameter(_) => UnusableKind::Other,
        BadValue::MissingParameter(_) => {
            let service = Service { text: value, ..Service::default() };
            return Some(UnusableValue::new(UnusableKind::Rate, service.name()));
        }
        // The first of repeated attributes applies, and a redirection of 0 is switched off.
        BadValue::Repeated(_) => return None,
        BadValue::NoEffect if *attribute == attr::L4_REDIRECT && value == "0" => return None,
        _ if is_limiting(*attribute) => return Some(whole_attribute),
        BadValue::Text if ::radius::is_name(*attribute) => return Some(whole_attribute),
        BadValue::Rate(_) | BadValue::Slow(_) => UnusableKind::Rate,
        BadValue::Syntax(_) | BadValue::Text | BadValue::Length(_)
            if ::radius::is_rate(*attribute) =>
        {
            UnusableKind::Rate
        }
        BadValue::Length(_)
        | BadValue::Text
        | BadValue::Syntax(_)
        | BadValue::Prefix(_)
        | BadValue::Range { .. }
        | BadValue::Unroutable
        | BadValue::Priority
        | BadValue::OtherPlan
        | BadValue::NoEffect => return None,
    };
    if kind.only_limits_rate() && has_rates {
        return None;
    }
    Some(UnusableValue { kind, value })
}

/// Returns whether the session's other terms show that it lacks this value, so that the value need not be stored.
fn is_derived(value: &UnusableValue, problem: &Problem, terms: &Terms) -> bool {
    let is_own_plan = value.kind == UnusableKind::Plan && terms.plan.as_ref() == Some(&value.value);
    is_own_plan
        || value.kind == UnusableKind::Filter
        || matches!(problem.why, BadValue::MissingParameter(_))
}

fn describe(Problem { attribute, value, why }: &Problem) -> String {
    format!("{attribute} {value}: {why}")
}

/// Returns the text by which the operator names the value in a description of [`Terms::unusable`].
#[must_use]
pub fn value_in(description: &str) -> Option<String> {
    let (attribute, rest) = description.split_once(' ')?;
    if AttributeId::parse(attribute).is_some_and(is_limiting) {
        return Some(attribute.to_owned());
    }
    let end = if rest.starts_with('"') { rest.find("\": ")? + 1 } else { rest.find(": ")? };
    Some(unquoted(&rest[..end]))
}

/// Returns whether nothing may give the session a rate in one of the directions. Its pool is not chosen yet.
fn may_lack_rate(grant: &Grant, login: &LoginRequest, state: &State) -> bool {
    let authorisation = Some(&grant.authorisation);
    let username = &grant.authorisation.identity.username;
    let customer = state.customer(username);
    let has_radius_plan = state.named_plan(authorisation, None).is_some();
    if !has_radius_plan && customer.is_some_and(|customer| customer.rate.is_some()) {
        return false;
    }
    let scope = (login.group, login.service);
    let named = grant.pool.as_deref().or(state.named_pool(scope, authorisation, customer));
    let selection =
        PoolSelection { vlan: login.attachment.vlans.outer, service_name: "", username };
    for pool in state.pools_for(scope, named, selection) {
        let pool_plan = pool.options.plan.as_ref().and_then(|name| state.plans().get(name));
        let plans = [state.named_plan(authorisation, customer), pool_plan];
        for direction in [Direction::Down, Direction::Up] {
            let has_rate = grant.authorisation.answer.terms.bps(direction).is_some()
                || plans.iter().flatten().any(|plan| plan.bps(direction).is_some())
                || pool.rate.bps(direction) > 0;
            if !has_rate {
                return true;
            }
        }
    }
    false
}

/// Stores a reply's unusable values in its grant, and removes the problems that the operator has explained.
///
/// # Errors
/// The reason for a reject, if `radius.on_unusable` demands one.
pub(super) fn handle(
    grant: &mut Grant,
    problems: &mut Vec<Problem>,
    login: &LoginRequest,
    state: &State,
) -> Result<(), String> {
    let plans = state.plans();
    let settings = running(state);
    let config = &settings.config.radius;
    // Until the upgrade to level 15 is complete, all nodes must treat a reply as the former release does.
    let is_checked = plans.known.is_some();
    let treatment = match config.on_unusable {
        None if is_checked => Some(OnUnusable::Restrict),
        configured => configured,
    };
    // A PPPoE subscriber would be refused for a pool that it cannot have, so the pool is left out.
    let lacks_pool = problems
        .iter()
        .any(|problem| problem.attribute == attr::FRAMED_POOL && problem.why == BadValue::NoPool);
    if lacks_pool && treatment.is_some() {
        grant.pool = None;
    }

    let terms = &mut grant.authorisation.answer.terms;
    let mut unexplained = Vec::new();
    problems.retain(|problem| {
        // A name that the operator has declared a block restricts even beside a plan that exists.
        let name = unquoted(&problem.value);
        if is_checked && problem.why == BadValue::OtherPlan && plans.restricts(&name) {
            terms.unusable_values.push(UnusableValue::new(UnusableKind::Plan, &name));
            return false;
        }
        let Some(value) = lacking(problem, terms) else { return true };
        let is_explained = plans.explains(&value.value);
        // The former release counts neither unknown filters and limits nor these attributes as unusable.
        let is_new_kind = matches!(problem.why, BadValue::NoAlias | BadValue::NoLimit)
            || ::radius::unapplied(problem.attribute, &problem.value).is_some();
        if !is_explained && (is_checked || !is_new_kind) {
            unexplained.push((value.kind, describe(problem)));
        }
        if is_checked && !is_derived(&value, problem, terms) {
            terms.unusable_values.push(value);
        }
        !is_explained
    });
    // The values that restrict the session come first, so that the limit never drops them for harmless ones.
    terms.unusable_values.sort_by_key(|one| {
        let is_ignored = plans.known.as_ref().is_some_and(|known| known.lists(&one.value));
        (is_ignored, one.kind.only_limits_rate())
    });
    terms.unusable_values.truncate(VALUES_MAX);
    terms.unusable = unexplained.iter().take(VALUES_MAX).map(|(_, text)| text.clone()).collect();

    let Some((_, first)) = unexplained.first() else { return Ok(()) };
    match treatment {
        Some(OnUnusable::Reject) => return Err(first.clone()),
        Some(OnUnusable::Ignore) | None => return Ok(()),
        Some(OnUnusable::Restrict) => {}
    }
    let has_only_rates = unexplained.iter().all(|(kind, _)| kind.only_limits_rate());
    if is_checked && has_only_rates && !may_lack_rate(grant, login, state) {
        return Ok(());
    }
    // The session is in the walled garden. The server is asked again after `retry_s` at the latest, so that a corrected
    // reply takes effect.
    let answer = &mut grant.authorisation.answer;
    let is_lease = login.service == GroupService::Dhcp && login.address.is_none();
    let must_end_to_ask = !is_lease && answer.rechallenge.is_none();
    let terms = &mut answer.terms;
    if !is_checked {
        terms.result = LoginResult::Unusable;
    }
    if is_checked && must_end_to_ask {
        // The operator may explain the value meanwhile, and the session then stays.
        terms.retry_s = Some(config.retry_s());
    } else {
        let timeout_s = terms.session_timeout_s.unwrap_or(u32::MAX);
        terms.session_timeout_s = Some(timeout_s.min(config.retry_s()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_gateways_blocks_and_rates_are_unusable() {
        let ascend_rate = AttributeId { vendor: 529, number: 255 };
        let rows = [
            (attr::CISCO_AVPAIR, "ip:outacl=BLOCK", Some((UnusableKind::Other, "ip:outacl=BLOCK"))),
            (attr::CISCO_AVPAIR, "ip:dns-servers=192.0.2.53", None),
            (
                AttributeId { vendor: 0, number: 92 },
                "deny in ip",
                Some((UnusableKind::Other, "Attr-92")),
            ),
            (ascend_rate, "0x00989680", Some((UnusableKind::Rate, "Attr-26.529.255"))),
        ];
        for (attribute, value, want) in rows {
            let problem =
                Problem { attribute, value: format!("{value:?}"), why: BadValue::NoEffect };
            let want = want.map(|(kind, name)| UnusableValue::new(kind, name));
            assert_eq!(lacking(&problem, &Terms::default()), want);
        }
    }

    #[test]
    fn a_description_gives_back_the_value_that_the_operator_names() {
        let rows = [
            (attr::MIKROTIK_GROUP, r#""home: 50""#, BadValue::NoPlan),
            (attr::FRAMED_POOL, r#""expired""#, BadValue::NoPool),
            (attr::MIKROTIK_RATE_LIMIT, r#""5x/7""#, BadValue::Syntax("5x/7".to_owned())),
            (attr::WISPR_BANDWIDTH_MAX_UP, "512", BadValue::Slow(512)),
            (attr::ERX_SERVICE_VOLUME, "0x01000400", BadValue::NoEffect),
        ];
        for (attribute, value, why) in rows {
            let problem = Problem { attribute, value: value.to_owned(), why };
            let lacking = lacking(&problem, &Terms::default()).unwrap();
            assert_eq!(value_in(&describe(&problem)), Some(lacking.value));
        }
    }
}
