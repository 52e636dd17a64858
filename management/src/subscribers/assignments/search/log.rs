//! The assignments in this node's files: its own log, and the copies that it keeps of other nodes' logs.

use super::super::files::{self, Segment};
use super::super::record::{Kind, Line, Record, Resource};
use super::super::{nat_rules, parts};
use super::interval::{Coverage, Interval, without};
use super::{Query, add, holder};
use api::types::address::{LookupPeriod, NatHolder, NatHolders, NatRuleUse};
use model::UnixMs;
use std::io;
use std::path::Path;

#[derive(Clone)]
struct Assignment {
    record: Record,
    resource: Resource,
    until: Option<UnixMs>,
}

/// The records in consecutive files of one log about an address and port.
#[derive(Default)]
struct Scan {
    assignments: Vec<Assignment>,
    /// The NAT rules that have covered it, each with the time for which they were in force.
    nat_rules: Vec<(Interval, Vec<NatRuleUse>)>,
    coverage: Coverage,
}

impl Scan {
    fn starting_with(segment: &Segment, query: Query) -> Self {
        let coverage = Coverage { from: segment.start, ..Coverage::default() };
        let mut scan = Self { coverage, ..Self::default() };
        scan.read(segment, query);
        scan
    }

    /// Returns whether `next` starts where this scan ends. A file between the two may have been deleted.
    fn is_followed_by(&self, next: &Segment) -> bool {
        self.coverage.is_damaged
            || self.coverage.until.is_some_and(|until| next.start.as_secs() <= until.as_secs())
    }

    /// Reads a file. A damaged one adds nothing, so that the other files still answer.
    fn read(&mut self, segment: &Segment, query: Query) {
        let before = self.assignments.clone();
        if let Err(error) = self.read_lines(segment, query) {
            tracing::warn!(%error, file = %segment.path.display(), "cannot read a file of the assignment log");
            self.assignments = before;
            self.coverage.is_damaged = true;
        }
    }

    fn read_lines(&mut self, segment: &Segment, query: Query) -> io::Result<()> {
        let mut reader = segment.read()?;
        while let Some(text) = reader.next_text()? {
            // Most lines are records of other addresses, and need no full parse. Marks, gaps and NAT rules always do.
            let is_record = !text.starts_with(['m', 'g', 'n']);
            if is_record
                && !Record::resources_in(text).any(|one| one.contains(query.address, query.port))
            {
                continue;
            }
            match Line::parse(text) {
                Some(Line::Mark { at, .. }) => self.coverage.until = Some(at),
                Some(Line::Gap(from, until)) => {
                    self.coverage.gaps.push(Interval::between(from, until))
                }
                Some(Line::Nat(at, rules)) => {
                    if let Some((former, _)) = self.nat_rules.last_mut() {
                        former.until = Some(at);
                    }
                    let uses = nat_rules::uses(&rules, query.address, query.port);
                    self.nat_rules.push((Interval::since(at), uses));
                }
                Some(Line::Record(record)) => {
                    for &resource in &record.resources {
                        if resource.contains(query.address, query.port) {
                            self.note(&record, resource);
                        }
                    }
                }
                None => self.coverage.is_damaged = true,
            }
        }
        Ok(())
    }

    fn note(&mut self, record: &Record, resource: Resource) {
        let open = self.assignments.iter_mut().find(|one| {
            one.record.session == record.session && one.resource == resource && one.until.is_none()
        });
        match (open, record.kind) {
            (Some(open), Kind::Release) => open.until = Some(record.at),
            (None, Kind::Assign | Kind::Hold) => {
                self.assignments.push(Assignment { record: record.clone(), resource, until: None });
            }
            // Each file begins by repeating what is assigned.
            (Some(_), Kind::Assign | Kind::Hold) | (None, Kind::Release) => {}
        }
    }

    /// Adds the assignments and rules whose time `is_wanted` to `answer`, newest first.
    fn report(self, is_wanted: impl Fn(Interval) -> bool, answer: &mut NatHolders) {
        for Assignment { record, resource, until } in self.assignments.into_iter().rev() {
            if is_wanted(Interval { from: record.at, until }) {
                // Only the files up to the time asked for have been read, so an open assignment may have ended since.
                let known = holder(&record, resource, until.or(self.coverage.until));
                add(answer, NatHolder { lasted_longer: until.is_none(), ..known });
            }
        }
        for (interval, uses) in self.nat_rules {
            if is_wanted(interval) {
                answer.nat_rules.extend(uses);
            }
        }
    }
}

/// Joins the scans, each of which may cover a part of the period. `now` is the state's time.
fn answer_of(scans: Vec<Scan>, period: Option<LookupPeriod>, now: UnixMs) -> NatHolders {
    let mut answer = NatHolders { searched: period, ..NatHolders::default() };
    let Some(period) = period else {
        for scan in scans {
            scan.report(|_| true, &mut answer);
        }
        return answer;
    };
    let mut uncovered = vec![period];
    for part in scans.iter().flat_map(|scan| scan.coverage.parts_of(period, now)) {
        uncovered = without(&uncovered, part);
    }
    answer.complete = uncovered.is_empty();
    for scan in scans {
        // Outside its own parts a scan has only estimated times, which count only where no other scan knows better.
        let mut parts = scan.coverage.parts_of(period, now);
        parts.extend(&uncovered);
        scan.report(|time| parts.iter().any(|part| time.touches(Some(*part))), &mut answer);
    }
    answer
}

/// Searches the files in `directory`, and returns the time of the last mark that was read. `now` is the state's time. Blocks.
pub(in super::super) fn search_files(
    directory: &Path,
    query: Query,
    now: UnixMs,
) -> io::Result<(NatHolders, Option<UnixMs>)> {
    let own = files::list(directory)?;
    let copies = parts::copies(directory)?;
    let LookupPeriod { first, last } = query.period().unwrap_or(LookupPeriod::second(u64::MAX));

    // The second in which a file starts is partly in the one before.
    let skipped = own.iter().rposition(|segment| segment.start.as_secs() < first).unwrap_or(0);
    let mut scans: Vec<Scan> = Vec::new();
    for segment in own.iter().skip(skipped).take_while(|segment| segment.start.as_secs() <= last) {
        if let Some(scan) = scans.last_mut() {
            if scan.is_followed_by(segment) {
                scan.read(segment, query);
                continue;
            }
            scan.coverage.end();
        }
        scans.push(Scan::starting_with(segment, query));
    }
    for copy in copies.iter().filter(|copy| copy.start <= last && first <= copy.until) {
        let mut scan = Scan::starting_with(&parts::segment(directory, copy), query);
        scan.coverage.end();
        scans.push(scan);
    }

    let marked_at = scans.iter().filter_map(|scan| scan.coverage.until).max();
    let mut answer = answer_of(scans, query.period(), now);
    answer.count = answer.holders.len();
    let own_starts = own.iter().map(|segment| segment.start.as_secs());
    answer.logged_since = own_starts.chain(copies.iter().map(|copy| copy.start)).min();
    Ok((answer, marked_at))
}
