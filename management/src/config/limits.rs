//! Validation of shared limits against the customers.

use super::stored::{self, CONFIRM, Confirm};
use super::tree::Tree;
use crate::subscribers::limits::survey::Survey;
use api::types::config::{LimitNode, LimitTree, path};
use api::types::{Configuration, FieldError};
use gateway::settings::limit_tree;
use model::Collection;
use raft_store::State;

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
/// Customers are added without a commit, so a limit may be short already. That blocks only a commit that makes it worse.
pub(super) fn guarantee_errors(
    (tree, config): (&Tree, &Configuration),
    before: &State,
    after: &State,
) -> Vec<FieldError> {
    let has_guarantees = after.plans().plans.iter().any(|plan| plan.guaranteed.is_some());
    if config.limits.is_empty() || !has_guarantees || is_rollback(tree, before) {
        return Vec::new();
    }
    let (old_tree, (new_tree, _)) = (limit_tree(before), LimitTree::compile(&config.limits));
    let (old, new) =
        (Survey::of_customers(before, &old_tree), Survey::of_customers(after, &new_tree));
    let mut errors = Vec::new();
    for limit in new_tree.limits() {
        let shortfall =
            |survey: &Survey, limit: &LimitNode| survey.members(limit).shortfall_bps(limit);
        let known = old_tree.get(&limit.name).map_or([0; 2], |limit| shortfall(&old, limit));
        for (direction, key, why) in new.members(limit).excesses(limit) {
            if shortfall(&new, limit)[direction] > known[direction] {
                errors.push(FieldError::new(path(&["limits", &limit.name, key]), why));
            }
        }
    }
    errors.truncate(ERRORS_MAX);
    errors
}
