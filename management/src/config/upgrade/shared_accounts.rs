//! Finds the accounts that have several sessions, which release 0.5.0 allows by default.

use crate::subscribers::customers::empty_record;
use api::types::Configuration;
use api::types::config::LoginOrder;
use context::settings::users;
use model::{Session, SessionKind, Subscriber};
use raft_store::State;
use std::collections::BTreeMap;

/// Returns the name of the customer whose default limit of one session would apply to this session.
fn limited_customer<'a>(
    session: &'a Session,
    config: &Configuration,
    state: &'a State,
) -> Option<&'a str> {
    let name: &str =
        state.customer(&session.username).map_or(&session.username, |own| &own.username);
    let is_limited = match session.kind {
        SessionKind::Ppp(_) => {
            let has_password = users::find(state, name).is_some()
                || state.subscriber(name).is_some_and(|own| !own.password.expose().is_empty());
            has_password
                && config.radius.login != LoginOrder::Radius
                && config.pppoe.sessions.per_user.is_none()
        }
        SessionKind::Dhcp(_) => session.authorisation.is_none() && state.subscriber(name).is_some(),
        SessionKind::Static(_) => false,
    };
    if is_limited { Some(name) } else { None }
}

/// Returns the records of the local customers who have several sessions, with that number as their limit.
pub(super) fn customers(config: &Configuration, state: &State) -> Vec<Subscriber> {
    let mut counts = BTreeMap::<&str, u16>::new();
    for name in state.sessions().filter_map(|session| limited_customer(session, config, state)) {
        let count = counts.entry(name).or_default();
        *count = count.saturating_add(1);
    }
    let mut records = Vec::new();
    for (name, count) in counts {
        if count > 1 {
            let record = state.subscriber(name).cloned().unwrap_or_else(|| empty_record(name));
            records
                .push(Subscriber { max_sessions: record.max_sessions.or(Some(count)), ..record });
        }
    }
    records
}

/// Returns the highest number of leases on one line, if lines log in by circuit ID and one of them has several.
pub(super) fn leases_per_circuit(config: &Configuration, state: &State) -> Option<u16> {
    if !config.radius.is_line_the_account() {
        return None;
    }
    let mut counts = BTreeMap::<_, u16>::new();
    for lease in state.sessions().filter(|session| matches!(session.kind, SessionKind::Dhcp(_))) {
        let circuit_id = lease.agent_ids().circuit_id;
        if !circuit_id.is_empty() {
            let count =
                counts.entry((lease.group, lease.attachment.line(), circuit_id)).or_default();
            *count = (*count + 1).min(10_000);
        }
    }
    counts.into_values().max().filter(|most| *most > 1)
}
