//! Reports the names and values that sessions and customers have, but that mean nothing to the cluster.

use api::text::unusable::{advice, shell_word};
use api::types::problem::{HealthCheck, Problem};
use model::{UnusableKind, UnusableValue};
use raft_store::State;
use std::cmp::Reverse;

/// Beyond this many values there is one problem for all, so that a flood of them raises one alert.
const PROBLEMS_MAX: usize = 8;
/// Number of values that such a problem names.
const NAMED_MAX: usize = 50;

pub(crate) fn problems(state: &State) -> Vec<Problem> {
    let mut all = unusable_values(state);
    all.extend(unknown_plans(state));
    all
}

fn unusable_values(state: &State) -> Vec<Problem> {
    let mut values = Vec::from_iter(state.unusable_values());
    if values.len() <= PROBLEMS_MAX {
        let problem = |(value, sessions)| {
            HealthCheck::Radius.warning(format!("RADIUS sends {value}"), next_step(value, sessions))
        };
        return values.into_iter().map(problem).collect();
    }
    let count = values.len();
    if count > NAMED_MAX {
        values.select_nth_unstable_by_key(NAMED_MAX, |(_, sessions)| Reverse(*sessions));
        values.truncate(NAMED_MAX);
    }
    values.sort_by_key(|(_, sessions)| Reverse(*sessions));
    let named =
        Vec::from_iter(values.iter().map(|(value, sessions)| format!("{value} ({sessions})")));
    let (first, sessions) = values[0];
    let text = format!(
        "There are {count} different ones. The most frequent, with their sessions: {}. For the first: {}",
        named.join(", "),
        next_step(first, sessions)
    );
    vec![HealthCheck::Radius.warning("RADIUS sends many values that cannot be honoured", text)]
}

fn next_step(value: &UnusableValue, sessions: u64) -> String {
    let effect = if value.kind == UnusableKind::Rate {
        "Sessions with it have the rate of their plan or pool, or are in the walled garden if that has none"
    } else {
        "Sessions with it are in the walled garden"
    };
    format!("{effect}: {sessions}. {}.", advice(value))
}

/// Reports the plans that customers have kept from a release in which any text was a plan.
fn unknown_plans(state: &State) -> Option<Problem> {
    let mut unknown = state.unknown_customer_plans();
    let (first, customers) = unknown.next()?;
    let others = match unknown.count() {
        0 => String::new(),
        count => format!(" Further such plans: {count}."),
    };
    let next_step = format!(
        "Customers with the plan {first:?} have their own or their pool's rates: {customers}. Run `bngctl plan set {} --down RATE --up RATE`, or give them another plan.{others}",
        shell_word(first)
    );
    Some(HealthCheck::Pools.warning("Customers have a plan that does not exist", next_step))
}
