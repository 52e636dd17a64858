//! Compares sessions' traffic with their quotas, on the active node.
//!
//! A RADIUS quota counts from the session's start, or from the authentication that has changed it. A plan's quota counts a
//! customer's booked daily usage in the period, plus what its running sessions have used since they were last booked.

use super::Radius;
use config::{Configuration, OnQuota};
use model::{DownReason, GroupId, Quota, Session, SessionId, UnixMs, Usage};
use raft_store::{Change, SessionBatch, SessionOp, State};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns the name under which a session's traffic counts towards a plan's quota.
fn name<'a>(state: &State, session: &'a Session) -> Cow<'a, str> {
    let (account, folded) = (session.account(), model::fold_name(session.account()));
    if folded != account && state.is_ambiguous(account) { account.into() } else { folded }
}

/// Returns the operations for those sessions of `group` whose quota has run out or has begun again. `usage` returns a
/// session's counters.
pub fn check(
    state: &State,
    group: GroupId,
    config: &Configuration,
    now: UnixMs,
    usage: impl Fn(SessionId) -> Usage,
) -> Vec<SessionOp> {
    check_sessions(state, || state.sessions_of(group), config, now, usage)
}

/// Like [`check`], with only the running traffic of these sessions.
pub(super) fn check_sessions<'a, I: Iterator<Item = &'a Arc<Session>>>(
    state: &State,
    sessions: impl Fn() -> I,
    config: &Configuration,
    now: UnixMs,
    usage: impl Fn(SessionId) -> Usage,
) -> Vec<SessionOp> {
    let quotas = config.plans.iter().filter_map(|(name, plan)| {
        Some((name, plan.quota.as_ref()?.at(&config.system.timezone, now)))
    });
    let quotas: BTreeMap<&String, (Quota, u32)> = quotas.collect();
    let of_plan = |session: &Session| quotas.get(session.policy.plan.as_ref()?).copied();
    // Download and upload of each customer.
    let mut used: BTreeMap<Cow<'_, str>, [u64; 2]> = BTreeMap::new();
    for session in sessions() {
        let Some((_, first_day)) = of_plan(session) else { continue };
        let add = |[down, up]: [u64; 2], day: &raft_store::DayUsage| {
            [down.saturating_add(day.octets_down), up.saturating_add(day.octets_up)]
        };
        let sum = used.entry(name(state, session)).or_insert_with_key(|name| {
            let is_counted = |day: &&raft_store::DayUsage| day.day >= first_day;
            match state.is_ambiguous(name) {
                true => state.usage_of(name).iter().filter(is_counted).fold([0; 2], add),
                false => state.usage_in_any_spelling(name).filter(is_counted).fold([0; 2], add),
            }
        });
        *sum = add(*sum, &state.usage_mark(session).since(usage(session.id), now, 0));
    }
    let op = |session: &Session| {
        let is_own_used_up = session.term(|terms| terms.quota).is_some_and(|quota| {
            let Usage { octets_down, octets_up, .. } = usage(session.id);
            let down = octets_down.saturating_sub(session.policy.before_quota_down_bytes);
            quota.is_used_up(down, octets_up.saturating_sub(session.policy.before_quota_up_bytes))
        });
        if is_own_used_up && config.radius.on_quota == OnQuota::Disconnect {
            return Some(SessionOp::Down { session: session.id, reason: DownReason::QuotaUsedUp });
        }
        let customer =
            of_plan(session).and_then(|(quota, _)| Some((quota, used.get(&name(state, session))?)));
        let is_used_up = is_own_used_up
            || customer.is_some_and(|(quota, [down, up])| quota.is_used_up(*down, *up));
        (is_used_up != session.policy.is_over_quota)
            .then_some(SessionOp::MarkQuota { session: session.id, is_used_up })
    };
    sessions().filter_map(|session| op(session)).collect()
}

/// Marks each new session of a customer whose quota is used up, for the life of the daemon. Until the next periodic check,
/// every login would otherwise be free.
pub(super) async fn check_logins(radius: Arc<Radius>) {
    let (store, node) = (&radius.context.store, radius.context.me);
    while store.status().has_changed().is_ok() {
        let Ok(mut feed) = store.changes(store.state().applied()) else { continue };
        while let Ok(batch) = feed.next().await {
            let new = || {
                let all = batch.changes.iter().filter_map(|change| {
                    if let Change::SessionUp(session) = change { Some(session) } else { None }
                });
                all.filter(|session| session.policy.plan.is_some())
            };
            let Some(group) = new().next().map(|session| session.group) else { continue };
            let epoch = radius.context.lease.status().borrow().open.get(&group).copied();
            let Some(epoch) = epoch else { continue };
            let state = store.state();
            let config = &context::settings::running(&state).config;
            let ops = check_sessions(&state, new, config, store.now(), |_| Usage::default());
            if !ops.is_empty() {
                radius.propose_batch(SessionBatch { group, node, epoch, ops }).await;
            }
        }
    }
}
