//! Refuses a change that would leave subscribers without a limit only because a rate is missing.
//!
//! A site may run without any rates. But where the operator has set some, no limit must be written as `unlimited`.

use api::types::config::{PlanConfig, path};
use api::types::{Configuration, FieldError};
use context::settings;
use model::{Direction, Pool};
use raft_store::{LEVEL_SAFE_DEFAULTS, State};

const RATES: [(Direction, &str); 2] = [(Direction::Down, "rate_down"), (Direction::Up, "rate_up")];

/// Returns whether a pool, or its plan, limits its sessions.
fn is_limited(pool: &Pool, direction: Direction, state: &State) -> bool {
    let plan = pool.options.plan.as_ref().and_then(|name| state.plans().get(name));
    plan.and_then(|plan| plan.bps(direction)).unwrap_or(pool.rate.bps(direction)) > 0
}

/// Returns whether neither a pool nor its plan says anything about a rate.
fn lacks_rate(pool: &Pool, direction: Direction, state: &State) -> bool {
    let plan = pool.options.plan.as_ref().and_then(|name| state.plans().get(name));
    pool.lacks_own_rate(direction)
        && !plan.is_some_and(|plan| plan.is_restricted || plan.bps(direction).is_some())
}

/// Returns a pool that takes any subscriber, and for which nobody has set a download rate.
pub(crate) fn pool_without_rate(state: &State) -> Option<&str> {
    let pool = state
        .pools()
        .find(|pool| !pool.options.is_on_request && lacks_rate(pool, Direction::Down, state))?;
    Some(&pool.name)
}

fn pool_error(pool: &Pool, direction: Direction, before: &State, after: &State) -> Option<String> {
    if !lacks_rate(pool, direction, after) {
        return None;
    }
    match before.pool(&pool.name) {
        Some(old) if is_limited(old, direction, before) => {
            Some("is missing, so the pool's subscribers would lose their limit".to_owned())
        }
        Some(old) if !old.options.is_restricted => None,
        // A pool that leaves the walled garden begins to give service, like a new one.
        Some(_) | None => {
            let other = before
                .pools()
                .find(|other| other.group == pool.group && is_limited(other, direction, before))?;
            Some(format!("is missing, so the pool would set no limit, unlike pool {}", other.name))
        }
    }
}

fn has_rate(plan: &PlanConfig, direction: Direction) -> bool {
    match direction {
        Direction::Down => plan.rate_down.is_some(),
        Direction::Up => plan.rate_up.is_some(),
    }
}

/// Returns whether a plan newly lacks a rate that it evidently needs: it has the other direction's, or had this one.
fn newly_lacks_rate(plan: &PlanConfig, old: Option<&PlanConfig>, direction: Direction) -> bool {
    // These plans get their rates elsewhere, or need none.
    let needs_none =
        plan.restricted || plan.additive || plan.line_rate.is_some() || !plan.parameters.is_empty();
    if needs_none || has_rate(plan, direction) {
        return false;
    }
    let has_any = |plan: &PlanConfig| plan.rate_down.is_some() || plan.rate_up.is_some();
    match old {
        Some(old) if has_any(old) => has_rate(old, direction),
        Some(_) | None => has_any(plan),
    }
}

/// Names the rates that a commit from `before` to `after` newly leaves out. `config` has the new plans.
pub(super) fn errors(config: &Configuration, before: &State, after: &State) -> Vec<FieldError> {
    let mut errors = Vec::new();
    if before.level() < LEVEL_SAFE_DEFAULTS {
        return errors;
    }
    let old_plans = &settings::running(before).config.plans;
    for (direction, key) in RATES {
        for pool in after.pools() {
            if let Some(why) = pool_error(pool, direction, before, after) {
                let why = format!("{why}: give it a rate, a plan, or `unlimited`");
                errors.push(FieldError::new(path(&["pools", &pool.name, key]), why));
            }
        }
        let Some(pool) = after.pools().find(|pool| lacks_rate(pool, direction, after)) else {
            continue;
        };
        for (name, plan) in &config.plans {
            if newly_lacks_rate(plan, old_plans.get(name), direction) {
                let why = format!(
                    "is missing, and pool {} has none either: give the plan a rate, or `unlimited`",
                    pool.name
                );
                errors.push(FieldError::new(path(&["plans", name, key]), why));
            }
        }
    }
    errors
}
