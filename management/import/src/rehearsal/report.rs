//! Counts the users of each outcome, and says what the capture lacks.

use super::capture::{CaptureError, Flaws};
use super::exchanges::Counts;
use api::types::import::Sample;
use api::types::rehearsal::{
    CapturedExchange, RehearsalResponse, RehearsedOutcome, RehearsedResult, RequestDifference,
};
use model::{RateDigits, fnv, format_rate};
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Beyond this many different outcomes, further ones are counted without their details.
const OUTCOMES_MAX: usize = 1000;

/// What to do about a rehearsal that has not passed.
pub const ADVICE: &str = "The rehearsal has found problems. Add the missing plans and pools to the candidate, and map other names with `bngctl radius map`. \
    An attribute without effect may be what blocks debtors: see its value with `bngctl radius test`, and give it a meaning or `ignore` in radius.attributes";

/// The result of a rehearsal.
#[derive(Debug, Serialize)]
pub struct Report {
    /// Whether nothing is ignored or refused.
    pub passed: bool,
    /// The number of Access-Accepts and Access-Rejects.
    pub replies: usize,
    /// The number of CoA-Requests and Disconnect-Requests.
    pub coa_requests: usize,
    /// Those with problems first, and then by their number of users.
    pub outcomes: Vec<OutcomeCount>,
    /// Problems that concern no single outcome.
    pub problems: Vec<String>,
    /// Things to check.
    pub notes: Vec<String>,
    /// How Tandem's requests would differ.
    pub differences: Vec<RequestDifference>,
}

/// An outcome and its users.
#[derive(Debug, Serialize)]
pub struct OutcomeCount {
    /// A user with several different replies counts for each of their outcomes.
    pub users: Sample,
    /// The outcome.
    #[serde(flatten)]
    pub outcome: RehearsedOutcome,
}

fn rate(bps: u64) -> String {
    if bps == 0 { "unlimited".to_owned() } else { format_rate(bps, RateDigits::Tenths) }
}

impl OutcomeCount {
    /// Describes the outcome in a few words.
    #[must_use]
    pub fn summary(&self) -> String {
        let outcome = &self.outcome;
        let mut parts = Vec::new();
        match (outcome.result, outcome.is_coa) {
            (RehearsedResult::Refused, false) => return "REFUSED".to_owned(),
            (RehearsedResult::Refused, true) => return "CoA REFUSED".to_owned(),
            (RehearsedResult::Offline, false) => return "rejected by RADIUS".to_owned(),
            (RehearsedResult::Offline, true) => return "disconnected".to_owned(),
            (RehearsedResult::Restricted, _) => parts.push("walled garden".to_owned()),
            (RehearsedResult::Online, _) if outcome.ignores_filter => {
                parts.push("FULL ACCESS".to_owned())
            }
            (RehearsedResult::Online, _) => {}
        }
        match &outcome.pool {
            Some(pool) => {
                parts.push(match (outcome.rate_down, outcome.rate_up) {
                    (0, 0) => rate(0),
                    (down, up) => format!("{}/{}", rate(down), rate(up)),
                });
                parts.extend(outcome.plan.iter().map(|plan| format!("plan {plan}")));
                parts.push(format!("pool {pool}"));
            }
            None => parts.push("further rates, plans and pools".to_owned()),
        }
        if !outcome.ignores_filter {
            parts.extend(outcome.filters.iter().map(|filter| format!("filter {filter}")));
        }
        let prefix = if outcome.is_coa { "after CoA: " } else { "" };
        format!("{prefix}{}", parts.join(", "))
    }

    /// Returns the name of the first user.
    #[must_use]
    pub fn example(&self) -> &str {
        self.users.first.first().map_or("", String::as_str)
    }

    /// Returns what is ignored or refused.
    #[must_use]
    pub fn because(&self) -> String {
        [&self.outcome.problems[..], &self.outcome.remarks].concat().join("; ")
    }
}

#[derive(Default)]
struct Users {
    sample: Sample,
    /// The hashes of their names.
    counted: BTreeSet<u64>,
}

/// The outcomes so far.
#[derive(Default)]
pub(super) struct Tally {
    outcomes: BTreeMap<RehearsedOutcome, Users>,
    problems: BTreeSet<String>,
    notes: BTreeSet<String>,
    differences: Vec<RequestDifference>,
}

/// Returns an outcome without the values that may differ for each user.
fn without_details(outcome: &RehearsedOutcome) -> RehearsedOutcome {
    let attributes = outcome.problems.iter().filter_map(|problem| problem.split(' ').next());
    RehearsedOutcome {
        is_coa: outcome.is_coa,
        result: outcome.result,
        ignores_filter: outcome.ignores_filter,
        problems: attributes
            .take(1)
            .map(|start| format!("{start} …, and further values"))
            .collect(),
        ..RehearsedOutcome::default()
    }
}

impl Tally {
    pub(super) fn add(&mut self, exchanges: Vec<CapturedExchange>, response: RehearsalResponse) {
        for (exchange, mut outcome) in exchanges.into_iter().zip(response.outcomes) {
            if self.outcomes.len() >= OUTCOMES_MAX && !self.outcomes.contains_key(&outcome) {
                outcome = without_details(&outcome);
            }
            let users = self.outcomes.entry(outcome).or_default();
            if users.counted.insert(fnv::hash64(exchange.login.username.bytes())) {
                users.sample.push(|| exchange.login.username);
            }
        }
        self.problems.extend(response.problems);
        self.notes.extend(response.notes);
        for new in response.differences {
            if !self
                .differences
                .iter()
                .any(|old| old.kind == new.kind && old.attribute == new.attribute)
            {
                self.differences.push(new);
            }
        }
    }

    pub(super) fn into_report(
        self,
        flaws: &Flaws,
        counts: &Counts,
    ) -> Result<Report, CaptureError> {
        let mut problems = unread_packets(flaws, counts);
        if self.outcomes.is_empty() {
            let why = problems.into_iter().next().unwrap_or_else(|| why_empty(flaws, counts));
            return Err(CaptureError::Empty(why));
        }
        problems.extend(self.problems);
        let mut outcomes = Vec::new();
        for (outcome, users) in self.outcomes {
            outcomes.push(OutcomeCount { users: users.sample, outcome });
        }
        outcomes.sort_by_key(|row| (row.outcome.problems.is_empty(), Reverse(row.users.count)));
        Ok(Report {
            passed: problems.is_empty()
                && outcomes.iter().all(|row| row.outcome.problems.is_empty()),
            replies: counts.replies,
            coa_requests: counts.coas,
            outcomes,
            problems,
            notes: self.notes.into_iter().chain(left_out(flaws, counts)).collect(),
            differences: self.differences,
        })
    }
}

/// Describes the RADIUS packets that could not be read. Any of them might have failed the rehearsal.
fn unread_packets(flaws: &Flaws, counts: &Counts) -> Vec<String> {
    let mut all = Vec::new();
    if flaws.cut > 0 {
        all.push(format!(
            "RADIUS packets that are cut short: {}. Capture whole packets, as with `tcpdump -s 0`.",
            flaws.cut
        ));
    }
    if flaws.incomplete > 0 {
        all.push(format!(
            "RADIUS packets that lack a fragment: {}. Filter by the server's address, since only the first fragment has a port.",
            flaws.incomplete
        ));
    }
    if counts.malformed > 0 {
        all.push(format!(
            "RADIUS packets that are malformed: {}. Tandem would drop them.",
            counts.malformed
        ));
    }
    if let Some(offset) = flaws.damaged_at {
        all.push(format!(
            "The file is damaged after byte {offset}. Copy it again, in binary mode."
        ));
    }
    all
}

/// Describes what any capture may lack.
fn left_out(flaws: &Flaws, counts: &Counts) -> Vec<String> {
    let mut all = Vec::new();
    if flaws.is_truncated {
        all.push(
            "The file ends in the middle of a packet. Everything before that was read.".to_owned(),
        );
    }
    if let Some(link) = flaws.link_type {
        all.push(format!("Packets of link type {link} were left out."));
    }
    let kinds = [
        ("Replies whose requests are not in the capture", counts.without_request),
        ("Replies to operators' and hotspot logins", counts.of_others),
        ("Retransmissions", counts.repeated),
    ];
    for (kind, count) in kinds {
        if count > 0 {
            all.push(format!("{kind} were left out: {count}."));
        }
    }
    all
}

fn why_empty(flaws: &Flaws, counts: &Counts) -> String {
    if let Some(link) = flaws.link_type {
        return format!(
            "its link type {link} is not supported. Capture on an Ethernet interface, or with `tcpdump -i any`."
        );
    }
    let why = if counts.of_others > 0 {
        "its logins are those of operators or a hotspot."
    } else if counts.without_request + counts.requests > 0 {
        "no reply matches a request. Capture both directions."
    } else if counts.accounting > 0 {
        "it has only accounting. Capture while subscribers log in."
    } else if flaws.is_truncated {
        "it ends in the middle of a packet, before any login."
    } else {
        "it has no RADIUS packet. Capture between the old gateway and its server, and outside any encrypted tunnel."
    };
    why.to_owned()
}
