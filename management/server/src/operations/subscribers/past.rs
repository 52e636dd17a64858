//! Session history, 24-hour line statistics and outage detection.

use crate::http::extract::{ApiResult, Enveloped, Read, check_limit};
use crate::http::routes::{Routes, routes};
use api::types::Envelope;
use api::types::local_user::customer_name;
use api::types::past::{
    Disturbance, DisturbanceList, DisturbanceQuery, LineHistory, LineQuery, LineStep, PastList,
    PastQuery, PastSession, PlaceQuery, QualityQuery,
};
use api::types::quality::QualityReport;
use api::{ApiError, ReadLevel};
use axum::extract::State;
use management::auth::caller::Meta;
use management::scan;
use management::service::Api;
use model::{Attachment, DownReason, SessionId, UnixMs};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use subscribers::line_history::{STEP_S, Step, place_key};
use subscribers::quality::Silence;

/// Default time range of a listing.
const HOUR_MS: u64 = 3_600_000;
/// Maximum gap between two session losses of the same outage.
const GAP_MAX_MS: u64 = 30_000;
/// Minimum number of lost subscribers that counts as an outage.
const LOST_MIN: usize = 5;

/// Formats a session's position as the cursor for `next` and `after`.
fn format_cursor((ended_at, id): (UnixMs, SessionId)) -> String {
    format!("{}-{}", ended_at.0, id.0)
}

fn parse_cursor(text: &str) -> Result<(UnixMs, SessionId), ApiError> {
    let cursor = text.split_once('-').and_then(|(ended_at, id)| {
        Some((UnixMs(ended_at.parse().ok()?), SessionId(id.parse().ok()?)))
    });
    cursor.ok_or_else(|| ApiError::invalid("after", "must be the next value of an earlier page"))
}

/// Converts `since` from Unix time; defaults to one hour ago.
fn start_time(api: &Api, since: Option<u64>) -> UnixMs {
    match since {
        Some(seconds) => UnixMs(0).plus_secs(seconds),
        None => UnixMs(api.now().0.saturating_sub(HOUR_MS)),
    }
}

fn to_info((username, past): (&str, &raft_store::PastSession)) -> PastSession {
    // The counters are 0 until the final ones have been reported, which must not look like a session without traffic.
    PastSession {
        id: past.id,
        username: username.to_owned(),
        started_at: past.began_at.as_secs(),
        ended_at: past.ended_at.as_secs(),
        reason: past.reason.label().to_owned(),
        bytes_in: if past.is_counted { Some(past.octets_up) } else { None },
        bytes_out: if past.is_counted { Some(past.octets_down) } else { None },
        ip_address: past.address,
        mac_address: past.attachment.mac,
        interface: past.attachment.line_name(),
        circuit_id: Some(past.circuit_id.to_string()).filter(|name| !name.is_empty()),
    }
}

/// List ended sessions
///
/// Newest first, for one customer or for all. Without a customer, `since` defaults to one hour ago. A failover does not
/// end sessions.
#[utoipa::path(
    get, path = "/api/v1/subscribers/past", tag = "subscribers", params(PastQuery),
    responses((status = 200, description = "A page, newest first", body = Envelope<PastList>)),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn past_sessions(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<PastQuery>,
) -> ApiResult<PastList> {
    check_limit(query.limit, PastQuery::LIMIT_MAX)?;
    let limit = query.limit.unwrap_or(PastQuery::LIMIT_DEFAULT);
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let before = query.after.as_deref().map(parse_cursor).transpose()?;
    let state = api.read(level).await?;
    let found: Vec<_> = match query.username.as_deref().map(customer_name) {
        Some(name) => {
            let since = UnixMs(0).plus_secs(query.since.unwrap_or(0));
            let all = state.past_sessions_of_user(&name).into_iter();
            let all = all.take_while(|(_, past)| past.ended_at >= since);
            let page = all.filter(|(_, past)| before.is_none_or(|before| past.end() < before));
            page.take(limit).map(|(name, past)| (past.end(), to_info((name, past)))).collect()
        }
        None => {
            let since = start_time(&api, query.since);
            let all = state.past_sessions(before).take_while(|(_, past)| past.ended_at >= since);
            all.take(limit).map(|(name, past)| (past.end(), to_info((name, past)))).collect()
        }
    };
    let is_full = found.len() == limit;
    let next = if is_full { found.last().map(|(end, _)| format_cursor(*end)) } else { None };
    let sessions: Vec<_> = found.into_iter().map(|(_, session)| session).collect();
    let list = PastList { count: sessions.len(), sessions, next };
    Ok(Enveloped(list, Meta::at(state.applied())))
}

/// Converts a step of a line's history to API form, in which the download is "out".
fn line_step(step: &Step) -> LineStep {
    LineStep {
        at: step.at_s,
        bps_in: step.bps.up,
        bps_out: step.bps.down,
        echo_ms: step.echo_ms,
        echo_lowest_ms: step.lowest_ms,
        echo_highest_ms: step.highest_ms,
        echoes_lost_percent: step.lost_percent,
    }
}

/// Show the last 24 hours of a subscriber's line
///
/// Traffic, echo round-trip time and echo loss in five-minute steps. Every node keeps the data in memory, so it
/// survives a failover but not a simultaneous stop of all nodes.
#[utoipa::path(
    get, path = "/api/v1/subscribers/line", tag = "subscribers", params(LineQuery),
    responses((status = 200, description = "The history; empty for an unknown name", body = Envelope<LineHistory>)),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn line_history(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<LineQuery>,
) -> ApiResult<LineHistory> {
    read_history(&api, &customer_name(&query.username), level).await
}

/// Show the last 24 hours of a place
///
/// The traffic, median round-trip time and loss of its measurable lines, in five-minute steps. An outage counts as loss.
#[utoipa::path(
    get, path = "/api/v1/subscribers/place", tag = "subscribers", params(PlaceQuery),
    responses((status = 200, description = "The history; empty for an unknown name", body = Envelope<LineHistory>)),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn place_history(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<PlaceQuery>,
) -> ApiResult<LineHistory> {
    read_history(&api, &place_key(query.name.trim()), level).await
}

async fn read_history(api: &Api, key: &str, level: ReadLevel) -> ApiResult<LineHistory> {
    let member = api.member()?;
    let steps = member.line_history.steps(key, level == ReadLevel::Local).await;
    let history = LineHistory { step_s: STEP_S, steps: steps.iter().map(line_step).collect() };
    Ok(Enveloped(history, Meta::at(member.context.store.state().applied())))
}

/// Rank the worst places and lines
///
/// From the probes of `line_probes`. A place is a shared limit, or else a VLAN, a port or an L2TP tunnel. The figures are
/// a few seconds old. A node that has just started has fewer probes to judge by.
#[utoipa::path(
    get, path = "/api/v1/subscribers/quality", tag = "subscribers", params(QualityQuery),
    responses((status = 200, description = "The ranking", body = Envelope<QualityReport>)),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn line_quality(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<QualityQuery>,
) -> ApiResult<QualityReport> {
    let state = api.read(level).await?;
    let meta = Meta::at(state.applied());
    let history = api.member()?.line_history.clone();
    let mut report = history.ranking(&state);
    if let Some(place) = query.place {
        report.lines = scan(move || history.lines_at(place.trim(), &state)).await?;
    }
    Ok(Enveloped(report, meta))
}

/// Returns whether a session was lost instead of ended deliberately. That includes a subscriber who reconnects before
/// the old session times out.
fn is_lost(reason: DownReason) -> bool {
    match reason {
        DownReason::LostCarrier | DownReason::Expired | DownReason::Replaced => true,
        DownReason::UserRequest
        | DownReason::AdminReset
        | DownReason::LeaseEnded
        | DownReason::Declined
        | DownReason::NegotiationFailed
        | DownReason::SessionTimeout
        | DownReason::QuotaUsedUp
        | DownReason::IdleTimeout => false,
    }
}

/// The identity of a subscriber across its sessions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Subscriber<'a> {
    Host(Attachment),
    /// For L2TP, where each call has another attachment.
    Account(&'a str),
}

impl<'a> Subscriber<'a> {
    /// Identifies the subscriber of a session with this attachment and account.
    fn new(attachment: Attachment, account: &'a str) -> Self {
        match attachment.l2tp_call() {
            Some(_) => Self::Account(account),
            None => Self::Host(attachment),
        }
    }

    /// Returns whether the subscriber has a session now.
    fn is_online(self, state: &raft_store::State) -> bool {
        match self {
            Self::Host(host) => {
                state.groups().any(|g| state.sessions_by_attachment(g.id, &host).next().is_some())
            }
            Self::Account(name) => !state.pppoe_in_any_spelling(name).is_empty(),
        }
    }
}

/// The time, place and account of a lost session.
type Loss<'a> = (UnixMs, Attachment, &'a str);

/// Groups session losses into outages, by port and outer VLAN, or by tunnel.
fn find_outages<'a>(
    mut lost: Vec<Loss<'a>>,
    is_back: impl Fn(Subscriber<'a>, UnixMs) -> bool,
) -> Vec<Disturbance> {
    let mut found = Vec::new();
    // A second pass groups by port only: a few losses in each VLAN may add up to an outage.
    for name_of in [Attachment::segment_name, Attachment::port_name] {
        let mut all: Vec<_> = lost.drain(..).map(|loss| (name_of(&loss.1), loss)).collect();
        all.sort_unstable();
        let bursts = all.chunk_by(|(here, (earlier, ..)), (there, (later, ..))| {
            here == there && later.0 - earlier.0 <= GAP_MAX_MS
        });
        for burst in bursts {
            // A subscriber who is lost several times counts once.
            let affected: BTreeMap<_, _> = burst
                .iter()
                .map(|&(_, (at, attachment, account))| (Subscriber::new(attachment, account), at))
                .collect();
            if affected.len() < LOST_MIN {
                // Too few for an outage. The first pass leaves them to the second.
                lost.extend(burst.iter().map(|(_, loss)| *loss));
                continue;
            }
            let [(interface, (first, ..)), .., (_, (last, ..))] = burst else { continue };
            found.push(Disturbance {
                interface: interface.clone(),
                started_at: first.as_secs(),
                seconds: (last.0 - first.0).div_ceil(1000),
                lost: affected.len(),
                back: affected
                    .iter()
                    .filter(|(subscriber, at)| is_back(**subscriber, **at))
                    .count(),
                timed_out_at: None,
            });
        }
    }
    found.sort_by_key(|disturbance| Reverse(disturbance.started_at));
    found
}

/// Returns the outages from `since` on.
fn outages(state: &raft_store::State, silences: &[Silence], since: UnixMs) -> Vec<Disturbance> {
    let mut lost = Vec::new();
    let mut silences_of = BTreeMap::<Subscriber<'_>, Vec<&Silence>>::new();
    for silence in silences {
        let subscriber = Subscriber::new(silence.attachment, &silence.account);
        silences_of.entry(subscriber).or_default().push(silence);
        if silence.since >= since {
            lost.push((silence.since, silence.attachment, silence.account.as_str()));
        }
    }

    let mut timed_out = Vec::new();
    let recent = state.past_sessions(None).take_while(|(_, past)| past.ended_at >= since);
    for (account, past) in recent.filter(|(_, past)| is_lost(past.reason)) {
        // A session that ends during a silence was lost when that began.
        let own = silences_of.get(&Subscriber::new(past.attachment, account));
        match own.into_iter().flatten().find(|silence| silence.covers(past.ended_at)) {
            Some(silence) => timed_out.push((*silence, past.ended_at)),
            None => lost.push((past.ended_at, past.attachment, account)),
        }
    }
    let mut found = find_outages(lost, |subscriber, at| {
        let mut own = silences_of.get(&subscriber).into_iter().flatten();
        match own.find(|silence| silence.since == at) {
            Some(silence) => silence.until.is_some(),
            None => subscriber.is_online(state),
        }
    });
    for (silence, ended_at) in timed_out {
        note_timeout(&mut found, silence, ended_at);
    }
    found
}

/// Extends the outage of a silence to the end of its session, so that clients can tell which sessions it has ended.
fn note_timeout(outages: &mut [Disturbance], silence: &Silence, ended_at: UnixMs) {
    let names = [silence.attachment.segment_name(), silence.attachment.port_name()];
    for outage in outages {
        let last_s = outage.started_at + outage.seconds;
        if (outage.started_at..=last_s).contains(&silence.since.as_secs())
            && names.contains(&outage.interface)
        {
            let latest_s = outage.timed_out_at.unwrap_or(last_s);
            outage.timed_out_at = Some(latest_s.max(ended_at.as_secs()));
        }
    }
}

/// List outages
///
/// Ports, VLANs or L2TP tunnels on which many subscribers were lost at once, for example because an access node failed, and how many
/// of them are back. Derived from the ended sessions, and from the lines that have stopped answering probes; newest first.
#[utoipa::path(
    get, path = "/api/v1/subscribers/disturbances", tag = "subscribers", params(DisturbanceQuery),
    responses((status = 200, description = "Newest first", body = Envelope<DisturbanceList>)),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn disturbances(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<DisturbanceQuery>,
) -> ApiResult<DisturbanceList> {
    let state = api.read(level).await?;
    let meta = Meta::at(state.applied());
    let since = start_time(&api, query.since);
    let history = api.member()?.line_history.clone();
    let disturbances = scan(move || outages(&state, &history.silences(), since));
    let disturbances = disturbances.await?;
    Ok(Enveloped(DisturbanceList { count: disturbances.len(), disturbances }, meta))
}

pub(super) fn routes() -> Routes {
    routes![past_sessions, line_history, place_history, line_quality, disturbances]
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Vlans;
    use model::{MacAddr, PortId};

    fn subscriber(outer: u16, n: u8) -> Attachment {
        let vlans = Vlans { outer, inner: n.into() };
        Attachment { port: PortId(1), vlans, mac: MacAddr([2, 0, 0, 0, 0, n]) }
    }

    /// Returns consecutive session losses in one VLAN.
    fn lost(outer: u16, count: u8, first_s: u64, pause_s: u64) -> Vec<Loss<'static>> {
        let at = |n: u8| UnixMs((first_s + u64::from(n) * pause_s) * 1000);
        (0..count).map(|n| (at(n), subscriber(outer, n), "")).collect()
    }

    #[test]
    fn losses_close_in_place_and_time_form_an_outage() {
        let is_back =
            |one: Subscriber<'_>, _| matches!(one, Subscriber::Host(host) if host.mac.0[5] > 1);
        let found = |lost: &[Vec<_>]| -> Vec<(String, u64, u64, usize, usize)> {
            let row = |d: Disturbance| (d.interface, d.started_at, d.seconds, d.lost, d.back);
            find_outages(lost.concat(), is_back).into_iter().map(row).collect()
        };
        let row = |location: &str, at, seconds, lost, back| {
            (location.to_owned(), at, seconds, lost, back)
        };
        assert_eq!(found(&[lost(100, 4, 0, 1)]), [], "below the threshold");
        assert_eq!(found(&[lost(100, 9, 0, 31)]), [], "one by one");
        assert_eq!(found(&[lost(100, 9, 50, 2)]), [row("port1.100", 50, 16, 9, 7)]);
        let twice = [lost(100, 6, 50, 1), lost(100, 6, 100, 1)];
        let want = [row("port1.100", 100, 5, 6, 4), row("port1.100", 50, 5, 6, 4)];
        assert_eq!(found(&twice), want, "with a pause, the newest first");
        assert_eq!(found(&[lost(100, 3, 50, 1), lost(100, 3, 53, 1)]), [], "the same ones again");
        let vlans = [lost(100, 3, 50, 1), lost(200, 3, 51, 1), lost(300, 8, 50, 0)];
        let want = [row("port1.300", 50, 0, 8, 6), row("port1", 50, 3, 6, 2)];
        assert_eq!(found(&vlans), want, "a few in each of several VLANs");
    }

    #[test]
    fn an_outage_reaches_to_the_timeout_of_its_last_session() {
        let mut found =
            find_outages([lost(100, 6, 50, 1), lost(200, 6, 50, 1)].concat(), |_, _| false);
        let silence = Silence {
            attachment: subscriber(100, 1),
            account: String::new(),
            since: UnixMs(51_000),
            until: None,
        };
        note_timeout(&mut found, &silence, UnixMs(140_000));
        assert_eq!(Vec::from_iter(found.iter().map(|one| one.timed_out_at)), [Some(140), None]);
    }

    #[test]
    fn one_l2tp_subscriber_who_redials_is_no_outage() {
        let call = |session| model::l2tp::CallId { tunnel: 7, session }.attachment();
        let lost = (1..=9).map(|session| (UnixMs(0), call(session), "ann")).collect();
        assert_eq!(find_outages(lost, |_, _| false), []);
    }

    #[test]
    fn a_cursor_round_trips() {
        let cursor = (UnixMs(1_700_000_000_123), SessionId(4097));
        assert_eq!(parse_cursor(&format_cursor(cursor)).unwrap(), cursor);
        for text in ["", "5", "-", "5-x", "5-6-7"] {
            assert!(parse_cursor(text).is_err(), "{text:?}");
        }
    }
}
