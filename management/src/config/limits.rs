//! Validation of shared limits against the customers, the sessions and the ports.

use super::stored::{self, CONFIRM, Confirm};
use super::tree::Tree;
use crate::subscribers::limits::survey::Survey;
use api::types::config::{LimitTree, path};
use api::types::{Configuration, FieldError};
use context::NodeContext;
use context::settings::{limit_tree, running};
use import::libreqos::is_guarantee_plan;
use model::{Collection, DownAndUp, Line, Subscriber};
use raft_store::State;
use std::collections::BTreeMap;

/// Maximum number of errors, as for the rest of the configuration.
const ERRORS_MAX: usize = 100;

/// Returns whether `tree` has the limits and plans that an unconfirmed commit returns to.
fn is_rollback(tree: &Tree, state: &State) -> bool {
    let pending = stored::load::<Confirm>(state, Collection::Config, CONFIRM).ok().flatten();
    pending.is_some_and(|(pending, _)| {
        ["limits", "plans"].iter().all(|key| pending.previous.at(&[*key]) == tree.at(&[*key]))
    })
}

/// Returns an error for each rate that is below the guarantees of the customers in its limit and in those below.
///
/// The guarantees from LibreQoS do not count: their import replaces them only after the commit of the new rates.
pub(super) fn guarantee_errors(
    tree: &Tree,
    config: &Configuration,
    before: &State,
    after: &State,
) -> Vec<FieldError> {
    let errors = shortfalls(config, before, after, |customer| !is_guarantee_plan(&customer.plan));
    if errors.is_empty() || is_rollback(tree, before) { Vec::new() } else { errors }
}

/// Names the rates that are below the guarantees of the customers that `counts` selects.
///
/// Customers are added without a commit, so a limit may be short already. It is named only if the commit makes that worse.
pub(super) fn shortfalls(
    config: &Configuration,
    before: &State,
    after: &State,
    counts: fn(&&Subscriber) -> bool,
) -> Vec<FieldError> {
    if config.limits.is_empty() || !after.plans().has_guarantees() {
        return Vec::new();
    }
    let old_tree = limit_tree(before);
    let (new_tree, _) = LimitTree::compile(&config.limits);
    let old = Survey::of_customers(before.subscribers().filter(counts), before, &old_tree);
    let new = Survey::of_customers(after.subscribers().filter(counts), after, &new_tree);
    let mut errors = Vec::new();
    for limit in new_tree.limits() {
        let old_shortfall = match old_tree.get(&limit.name) {
            Some(old_limit) => old.members(old_limit).shortfall_bps(old_limit),
            None => DownAndUp::both(0),
        };
        let new_shortfall = new.members(limit).shortfall_bps(limit);
        for (direction, key, why) in new.members(limit).excesses(limit) {
            if new_shortfall[direction] > old_shortfall[direction] {
                errors.push(FieldError::new(path(&["limits", &limit.name, key]), why));
            }
        }
    }
    errors.truncate(ERRORS_MAX);
    errors
}

/// Counts the sessions that leave each limit, for example because RADIUS names one that is deleted.
pub(super) fn departures(config: &Configuration, state: &State) -> Vec<FieldError> {
    let old_tree = limit_tree(state);
    if old_tree.limits().is_empty() || config.limits == running(state).config.limits {
        return Vec::new();
    }
    let (new_tree, _) = LimitTree::compile(&config.limits);
    let mut counts = BTreeMap::<&str, usize>::new();
    for session in state.sessions() {
        let Some((old, _)) = old_tree.of_session(session) else { continue };
        let new = new_tree.of_session(session);
        // A session that moves to a limit below its old one still counts towards the old one.
        let stays =
            new.is_some_and(|(new, _)| new_tree.upwards(new).any(|limit| limit.name == old.name));
        if !stays {
            *counts.entry(&old.name).or_default() += 1;
        }
    }
    let warning = |(name, count)| {
        FieldError::new(path(&["limits", name]), format!("sessions that leave it at once: {count}"))
    };
    counts.into_iter().take(ERRORS_MAX).map(warning).collect()
}

/// Names the limits' access ports that this node lacks. Port numbers are the same on all data nodes; a witness knows none.
pub(crate) fn unknown_ports(context: &NodeContext, config: &Configuration) -> Vec<FieldError> {
    let own = Vec::from_iter(context.access_ports().map(|access| access.port));
    if own.is_empty() {
        return Vec::new();
    }
    let mut errors = Vec::new();
    for (name, limit) in &config.limits {
        for port in &limit.ports {
            let is_unknown = port.parse::<Line>().is_ok_and(|line| !own.contains(&line.port.0));
            if is_unknown && errors.len() < ERRORS_MAX {
                let node = &context.config.name;
                let why = format!("{node} has no access port {port}, so that matches nobody");
                errors.push(FieldError::new(path(&["limits", name, "ports"]), why));
            }
        }
    }
    errors
}
