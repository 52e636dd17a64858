//! Compares sessions' traffic with their quotas, on the active node.
//!
//! A RADIUS quota counts from the session's start, or from the authentication that has changed it. A plan's quota counts a
//! customer's booked daily usage in the period, plus what its running sessions have used since they were last booked.
//!
//! A *plan* is a tariff. Traffic is *booked* once it has been added to the customer's daily usage in the Raft log. A
//! session that is marked as over its quota gets the plan's reduced rates, or else the walled garden, where it reaches
//! only a few destinations.

use super::Radius;
use config::{Configuration, OnQuota};
use model::{DownAndUp, DownReason, GroupId, Quota, Session, SessionId, UnixMs, Usage};
use raft_store::{Change, DayUsage, SessionBatch, SessionOp, State};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns the name under which a session's traffic counts towards a plan's quota.
fn name<'a>(state: &State, session: &'a Session) -> Cow<'a, str> {
    let account = session.account();
    let folded = model::fold_name(session.account());
    // Spellings of a name share a quota, unless they belong to different customers.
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

/// Adds a day's traffic to a download and an upload.
fn add(sum: DownAndUp<u64>, day: &DayUsage) -> DownAndUp<u64> {
    sum.saturating_add(DownAndUp { down: day.octets_down, up: day.octets_up })
}

/// Returns the download and upload that are booked for a customer from `first_day` on.
fn booked(state: &State, name: &str, first_day: u32) -> DownAndUp<u64> {
    let none = DownAndUp::both(0);
    if state.is_ambiguous(name) {
        state.usage_of(name).iter().filter(|day| day.day >= first_day).fold(none, add)
    } else {
        state.usage_in_any_spelling(name).filter(|day| day.day >= first_day).fold(none, add)
    }
}

/// Returns whether a session has used up the quota that RADIUS gave it.
fn is_own_quota_used_up(session: &Session, usage: impl Fn(SessionId) -> Usage) -> bool {
    let Some(quota) = session.quota() else { return false };
    let Usage { octets_down, octets_up, .. } = usage(session.id);
    // Traffic from before the authentication that set the quota does not count.
    let down = octets_down.saturating_sub(session.marks.before_quota_down_bytes);
    let up = octets_up.saturating_sub(session.marks.before_quota_up_bytes);
    quota.is_used_up(down, up)
}

/// Like [`check`], with only the running traffic of these sessions. It iterates twice, because all sessions of a
/// customer must be summed before any of them is judged.
pub(super) fn check_sessions<'a, I: Iterator<Item = &'a Arc<Session>>>(
    state: &State,
    sessions: impl Fn() -> I,
    config: &Configuration,
    now: UnixMs,
    usage: impl Fn(SessionId) -> Usage,
) -> Vec<SessionOp> {
    // The quota of each plan that has one, and the first day of its current period.
    let quotas = config.plans.iter().filter_map(|(name, plan)| {
        Some((name, plan.quota.as_ref()?.at(&config.system.timezone, now)))
    });
    let quotas: BTreeMap<&String, (Quota, u32)> = quotas.collect();
    let of_plan = |session: &Session| quotas.get(session.effective.plan.as_ref()?).copied();

    // The download and upload of each customer: the booked usage, plus what its sessions have used since.
    let mut used: BTreeMap<Cow<'_, str>, DownAndUp<u64>> = BTreeMap::new();
    for session in sessions() {
        let Some((_, first_day)) = of_plan(session) else { continue };
        let sum = used
            .entry(name(state, session))
            .or_insert_with_key(|name| booked(state, name, first_day));
        // The usage mark is the part of the session's counters that is already booked. The last argument only labels
        // the result with a day, which `add` ignores.
        *sum = add(*sum, &state.usage_mark(session).since(usage(session.id), now, 0));
    }

    let mut ops = Vec::new();
    for session in sessions() {
        let mut is_used_up = is_own_quota_used_up(session, &usage);
        // `on_quota` applies only to a quota from RADIUS.
        if is_used_up && config.radius.on_quota == OnQuota::Disconnect {
            ops.push(SessionOp::Down { session: session.id, reason: DownReason::QuotaUsedUp });
            continue;
        }
        if let Some((quota, _)) = of_plan(session)
            && let Some(&DownAndUp { down, up }) = used.get(&name(state, session))
        {
            is_used_up |= quota.is_used_up(down, up);
        }
        // Only a change is proposed. The mark is also removed here, for example when a new period has begun.
        if is_used_up != session.marks.is_over_quota {
            ops.push(SessionOp::MarkQuota { session: session.id, is_used_up });
        }
    }
    ops
}

/// Returns the sessions that start in `changes` and have a plan.
fn started_with_plan(changes: &[Change]) -> impl Iterator<Item = &Arc<Session>> {
    let started = changes.iter().filter_map(|change| {
        if let Change::SessionUp(session) = change { Some(session) } else { None }
    });
    started.filter(|session| session.effective.plan.is_some())
}

/// Marks each new session of a customer whose quota is used up, for the life of the daemon. Until the next periodic check,
/// every login would otherwise be free.
pub(super) async fn check_logins(radius: Arc<Radius>) {
    let store = &radius.context.store;
    let node = radius.context.me;
    while store.status().has_changed().is_ok() {
        let Ok(mut feed) = store.changes(store.state().applied()) else { continue };
        while let Ok(batch) = feed.next().await {
            let Some(first) = started_with_plan(&batch.changes).next() else { continue };
            let group = first.group;
            // Only the group's active node proposes the change.
            let epoch = radius.context.lease.status().borrow().open.get(&group).copied();
            let Some(epoch) = epoch else { continue };
            let state = store.state();
            let config = &context::settings::running(&state).config;
            let ops = check_sessions(
                &state,
                || started_with_plan(&batch.changes),
                config,
                store.now(),
                |_| Usage::default(),
            );
            if !ops.is_empty() {
                radius.propose_batch(SessionBatch { group, node, epoch, ops }).await;
            }
        }
    }
}
