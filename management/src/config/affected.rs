//! Commit warnings about established sessions that keep their old pool settings.

use super::commit::{compiled, pool_of};
use super::tree::Tree;
use api::types::FieldError;
use model::{GroupService, Pool, Session};
use raft_store::{Command, State};
use std::sync::Arc;

/// Validates a tree; returns the warnings about affected sessions, and the errors.
pub(super) fn validate(tree: &Tree, state: &State) -> (Vec<FieldError>, Vec<FieldError>) {
    match compiled(tree, state) {
        Ok(compiled) => (affected(state, &compiled.commands), Vec::new()),
        Err(errors) => (Vec::new(), errors),
    }
}

/// Returns a warning for each changed pool setting that affects established sessions.
fn affected(state: &State, commands: &[Command]) -> Vec<FieldError> {
    let changed = commands.iter().filter_map(pool_of);
    let existing = changed.filter_map(|new| Some((state.pool(&new.name)?, new)));
    existing.flat_map(|(old, new)| pool_warnings(state, old, new)).collect()
}

fn pool_warnings(state: &State, old: &Pool, new: &Pool) -> Vec<FieldError> {
    let in_pool = |session: &&Arc<Session>| session.pool == old.name;
    let sessions = || state.sessions_of(old.group).filter(in_pool);
    let (all, mut warnings) = (sessions().count(), Vec::new());
    if all == 0 {
        return warnings;
    }
    let mut warn = |setting: &str, text: String| {
        warnings.push(FieldError::new(format!("pools.{}.{setting}", old.name), text));
    };
    let leaves_range = |session: &&Arc<Session>| {
        old.range.contains(session.address) && !new.range.contains(session.address)
    };
    let outside = sessions().filter(leaves_range).count();
    if outside > 0 {
        let text = "keep an address outside the new range";
        warn("range", format!("{} {text}", sessions_will(outside)));
    }
    if old.rate != new.rate {
        warn("rate_down", format!("{} keep the old rate until the next login", sessions_will(all)));
    }
    // PPP negotiates these at login; DHCP clients renew after half of the lease time.
    let until = match old.service {
        GroupService::Pppoe => "until the next login".to_owned(),
        GroupService::Dhcp => {
            format!("until the next renewal, in {} s at the latest", old.lease_s / 2)
        }
    };
    if old.gateway != new.gateway && old.service == GroupService::Dhcp {
        let text = "use the old gateway, which stays reachable,";
        warn("gateway", format!("{} {text} {until}", sessions_will(all)));
    }
    if old.dns != new.dns {
        warn("dns", format!("{} use the old DNS servers {until}", sessions_will(all)));
    }
    warnings
}

fn sessions_will(sessions: usize) -> String {
    if sessions == 1 { "1 session will".to_owned() } else { format!("{sessions} sessions will") }
}
