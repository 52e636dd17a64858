//! Merges accounting reports into one record per session. Reports may be duplicated, reordered and sent to any node.

use api::types::radius::{
    AccountingAttributes, AccountingPage, AccountingQuery, AccountingRecord, AccountingReport,
    AccountingStatus, Usage,
};
use model::{Collection, UnixMs};
use raft_store::State;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::cmp::Reverse;

/// The stored record of a session, keyed by its `unique_id`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    start: UnixMs,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    update: Option<UnixMs>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    stop: Option<UnixMs>,
    usage: Usage,
    attributes: AccountingAttributes,
}

/// The fields that list filters need; cheaper to parse than a full [`Record`].
#[derive(Deserialize)]
struct FilterFields {
    start: UnixMs,
    #[serde(default)]
    stop: Option<UnixMs>,
    attributes: Stations,
}

#[derive(Deserialize)]
struct Stations {
    #[serde(default)]
    username: Option<String>,
    #[serde(default)]
    called_station_id: Option<String>,
    #[serde(default)]
    calling_station_id: Option<String>,
}

impl Record {
    /// Merges a report into a record at cluster time `now`.
    ///
    /// Reports may arrive in any order and more than once. Counters keep the larger value. Attributes come from the
    /// report with the longer session time; an earlier report only fills gaps. A stopped session stays stopped.
    pub(super) fn after(stored: Option<&Self>, report: &AccountingReport, now: UnixMs) -> Self {
        let duration_s = report.usage.session_time.unwrap_or(0);
        let mut record = stored.cloned().unwrap_or_else(|| Self {
            start: report
                .start_time
                .unwrap_or(UnixMs(now.0.saturating_sub(duration_s.saturating_mul(1000)))),
            update: None,
            stop: None,
            usage: Usage::default(),
            attributes: AccountingAttributes::default(),
        });

        // Only the session time tells the order in which the reports were sent.
        let is_last = report.status == AccountingStatus::Stop;
        let is_later = duration_s >= record.usage.session_time.unwrap_or(0)
            && (record.stop.is_none() || is_last);
        let mut attributes = report.attributes.clone();
        for ((_, stored), (_, reported)) in
            record.attributes.all().into_iter().zip(attributes.all())
        {
            if reported.is_some() && (is_later || stored.is_none()) {
                *stored = reported.take();
            }
        }

        let usage = &mut record.usage;
        let reported = &report.usage;
        // A Start sets the counters to 0, even if it has none.
        let zero = if report.status == AccountingStatus::Start { Some(0) } else { None };
        usage.session_time = usage.session_time.max(reported.session_time).max(zero);
        usage.input_octets = usage.input_octets.max(reported.input_octets).max(zero);
        usage.output_octets = usage.output_octets.max(reported.output_octets).max(zero);
        if is_later && report.status != AccountingStatus::Start && record.stop.is_none() {
            usage.interval = reported.interval.or(usage.interval);
            record.update = Some(report.update_time.unwrap_or(now));
        }
        if is_last && record.stop.is_none() {
            record.stop = Some(report.stop_time.unwrap_or(now));
        }
        record
    }

    fn into_api(self, unique_id: &str) -> AccountingRecord {
        let digest = Sha256::digest(unique_id);
        // 48 bits, so that JavaScript represents the ID exactly.
        let id = digest.iter().take(6).fold(0, |id, octet| (id << 8) | u64::from(*octet));
        AccountingRecord {
            id,
            unique_id: unique_id.to_owned(),
            start_time: AccountingRecord::time(Some(self.start)),
            update_time: AccountingRecord::time(self.update),
            stop_time: AccountingRecord::time(self.stop),
            usage: self.usage,
            attributes: self.attributes,
        }
    }
}

fn matches_query(record: &FilterFields, query: &AccountingQuery) -> bool {
    let same = |wanted: &Option<String>, actual: &Option<String>| {
        wanted.is_none() || wanted.as_ref() == actual.as_ref()
    };
    let Stations { username, called_station_id, calling_station_id } = &record.attributes;
    same(&query.username, username)
        && same(&query.called_station_id, called_station_id)
        && same(&query.calling_station_id, calling_station_id)
        && query.start_time.is_none_or(|from| record.start >= from)
        && query.stop_time.is_none_or(|to| record.stop.is_some_and(|stop| stop <= to))
        && query.is_open.is_none_or(|open| record.stop.is_none() == open)
}

/// Returns a page of the records that match `query`, newest first.
pub fn page(state: &State, query: &AccountingQuery) -> AccountingPage {
    let mut found: Vec<(Reverse<UnixMs>, &str)> = state
        .documents(Collection::RadiusAccounting)
        .filter_map(|(unique_id, document)| {
            let record: FilterFields = serde_json::from_slice(&document.value).ok()?;
            matches_query(&record, query).then_some((Reverse(record.start), unique_id))
        })
        .collect();
    found.sort_unstable();
    let skipped = query.page.saturating_sub(1).saturating_mul(query.page_size);
    let records = found.iter().skip(skipped).take(query.page_size).filter_map(|(_, unique_id)| {
        let document = state.document(Collection::RadiusAccounting, unique_id)?;
        let record: Record = serde_json::from_slice(&document.value).ok()?;
        Some(record.into_api(unique_id))
    });
    AccountingPage { records: records.collect(), count: found.len() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::seq::SliceRandom as _;

    const NOW: UnixMs = UnixMs(1_700_000_000_000);

    fn report(status: AccountingStatus, duration_s: u64, octets: u64) -> AccountingReport {
        let is_last = status == AccountingStatus::Stop;
        AccountingReport {
            unique_id: "u".into(),
            status,
            start_time: None,
            update_time: None,
            stop_time: None,
            usage: Usage {
                interval: None,
                session_time: Some(duration_s),
                input_octets: Some(octets),
                output_octets: Some(2 * octets),
            },
            attributes: AccountingAttributes {
                username: Some("ann".into()),
                terminate_cause: is_last.then(|| "User-Request".into()),
                framed_ip_address: (duration_s > 0).then(|| "100.64.0.2".into()),
                connection_info_start: (duration_s == 0).then(|| "fast".into()),
                ..AccountingAttributes::default()
            },
        }
    }

    /// Merges all reports into one record.
    fn fold(reports: &[AccountingReport]) -> Record {
        let mut record = None;
        for report in reports {
            record = Some(Record::after(record.as_ref(), report, NOW));
        }
        record.expect("a report")
    }

    #[test]
    fn the_order_and_number_of_reports_change_nothing() {
        use AccountingStatus::{Interim, Start, Stop};
        let reports = [
            report(Start, 0, 0),
            report(Interim, 60, 100),
            report(Interim, 120, 300),
            report(Stop, 130, 310),
        ];
        let mut want = fold(&reports);
        assert_eq!(want.usage.input_octets, Some(310));
        assert_eq!(want.stop, Some(NOW));
        assert_eq!(want.attributes.terminate_cause.as_deref(), Some("User-Request"));
        // Only these two fields depend on the order of arrival.
        (want.start, want.update) = (NOW, None);
        let mut random = rand::rng();
        for _ in 0..200 {
            let mut reported = [reports.as_slice(), &reports, &reports[1..3]].concat();
            reported.shuffle(&mut random);
            let mut got = fold(&reported);
            assert!(got.start <= NOW && got.start >= UnixMs(NOW.0 - 130_000), "{reported:?}");
            (got.start, got.update) = (NOW, None);
            assert_eq!(got, want, "{reported:?}");
        }
    }

    #[test]
    fn counters_start_at_zero_and_never_decrease() {
        use AccountingStatus::{Interim, Start};
        let mut first = report(Start, 0, 0);
        first.usage = Usage::default();
        let record = Record::after(None, &first, NOW);
        assert_eq!((record.usage.input_octets, record.usage.session_time), (Some(0), Some(0)));
        let record = Record::after(Some(&record), &report(Interim, 60, 5_000_000_000), NOW);
        // A 32-bit counter that has wrapped.
        let record = Record::after(Some(&record), &report(Interim, 120, 705_032_704), NOW);
        assert_eq!(record.usage.input_octets, Some(5_000_000_000));
        assert_eq!(record.usage.session_time, Some(120));
    }
}
