//! Management of the intrusion detection: its stored alerts, rule sets and their analysis. The `gateway` crate runs
//! Suricata and stores the alerts.

pub mod analysis;
pub mod download;
pub mod rules;

use crate::audit::Journal;
use crate::cluster::job::leader_turn;
use api::types::ids::{AlertList, AlertQuery, Classification, IdsAlert, IdsStats};
use context::NodeContext;
use context::settings::{document, running};
use model::Collection;
use raft_store::{Document, DocumentOp, Expect, State};
use std::collections::BTreeMap;

/// Default size of a page of alerts or rules.
const PAGE: u32 = 50;
/// Maximum number of alerts that one Raft log entry deletes.
const DELETIONS_MAX: usize = 200;

/// Starts the background tasks.
pub(crate) fn start(context: &NodeContext) {
    context.supervise("expiry of intrusion alerts", expire);
    context.supervise("intrusion rules", download::run);
    context.supervise("alert classification", analysis::run);
}

/// Reads a stored alert.
#[must_use]
pub fn alert_of(id: &str, stored: &Document) -> Option<IdsAlert> {
    Some(IdsAlert { id: id.to_owned(), ..document::read(stored)? })
}

/// Returns the write that replaces the `stored` alert, unless it has changed.
#[must_use]
pub fn replace(stored: &Document, mut alert: IdsAlert) -> DocumentOp {
    let id = std::mem::take(&mut alert.id);
    document::put(Collection::IdsAlert, &id, &alert, Expect::Revision(stored.modified))
}

/// Returns all alerts, newest first.
fn alerts(state: &State) -> impl Iterator<Item = IdsAlert> + '_ {
    state.documents(Collection::IdsAlert).rev().filter_map(|(id, stored)| alert_of(id, stored))
}

/// Returns a page of the alerts that match.
#[must_use]
pub fn page(state: &State, query: &AlertQuery) -> AlertList {
    let matching = alerts(state).filter(|alert| {
        query.severity.is_none_or(|wanted| wanted == alert.severity)
            && query.src_ip.is_none_or(|wanted| wanted == alert.src_ip)
            && query.signature_id.is_none_or(|wanted| wanted == alert.signature_id)
            && (query.subscriber.is_none() || query.subscriber == alert.subscriber)
            && query.acknowledged.is_none_or(|wanted| wanted == alert.acknowledged)
            && query.classification.is_none_or(|wanted| wanted == alert.classification)
            && query.reviewed != Some(alert.classification == Classification::Unreviewed)
    });
    let (total, alerts) = paged(matching, query.offset, query.limit);
    AlertList { total, alerts }
}

/// Returns the number of items, and those of one page.
fn paged<T>(
    items: impl Iterator<Item = T>,
    offset: Option<usize>,
    limit: Option<u32>,
) -> (usize, Vec<T>) {
    let offset = offset.unwrap_or(0);
    let limit = limit.unwrap_or(PAGE) as usize;
    let mut total = 0;
    let mut page = Vec::new();
    for item in items {
        if total >= offset && page.len() < limit {
            page.push(item);
        }
        total += 1;
    }
    (total, page)
}

/// Returns the statistics of the stored alerts.
#[must_use]
pub fn statistics(state: &State) -> IdsStats {
    let mut by_severity = BTreeMap::<String, u64>::new();
    let mut by_signature = BTreeMap::<String, u64>::new();
    let mut by_source = BTreeMap::<String, u64>::new();
    for alert in alerts(state) {
        let severity = match alert.severity {
            1 => "critical",
            2 => "high",
            3 => "medium",
            _ => "info",
        };
        *by_severity.entry(severity.to_owned()).or_default() += 1;
        *by_signature.entry(alert.signature_msg).or_default() += 1;
        *by_source.entry(alert.src_ip.to_string()).or_default() += 1;
    }
    IdsStats {
        nodes: BTreeMap::new(),
        alerts_total: state.document_count(Collection::IdsAlert),
        severity_counts: top_ten(by_severity),
        top_signatures: top_ten(by_signature),
        top_sources: top_ten(by_source),
    }
}

/// Returns the ten largest counts, largest first.
fn top_ten(counts: BTreeMap<String, u64>) -> Vec<(String, u64)> {
    let mut top = Vec::from_iter(counts);
    top.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    top.truncate(10);
    top
}

/// Returns the deletions of the oldest alerts while `is_deleted` holds, in batches that fit a Raft log entry.
pub fn deletions(
    state: &State,
    mut is_deleted: impl FnMut(&str, &Document) -> bool,
) -> Vec<Vec<DocumentOp>> {
    let old =
        state.documents(Collection::IdsAlert).take_while(|(id, stored)| is_deleted(id, stored));
    let all: Vec<_> =
        old.map(|(id, _)| document::delete(Collection::IdsAlert, id, Expect::Any)).collect();
    all.chunks(DELETIONS_MAX).map(<[_]>::to_vec).collect()
}

/// Deletes the alerts that exceed the configured age or size, while this node is the leader.
async fn expire(context: NodeContext) {
    let has_work = |state: &State| {
        running(state).config.ids.enabled || state.document_count(Collection::IdsAlert) > 0
    };
    while let Some(state) = leader_turn(&context, &has_work).await {
        let config = &running(&state).config.ids;
        let oldest = context.store.now().as_secs().saturating_sub(config.alert_retention_s.into());
        let mut excess = state
            .document_bytes(Collection::IdsAlert)
            .saturating_sub(u64::from(config.alerts_max_mb) << 20);
        let batches = deletions(&state, |id, stored| {
            // The oldest alerts go until the rest fit the size limit. An unreadable alert counts as too old.
            let is_expired =
                excess > 0 || alert_of(id, stored).is_none_or(|alert| alert.at < oldest);
            excess = excess.saturating_sub(stored.value.len() as u64);
            is_expired
        });
        if let Some(batch) = batches.into_iter().next() {
            // The next turn repeats a failed write, and deletes the next batch.
            let _ = Journal::new(&context).write(batch).await;
        }
    }
}
