//! Writes the assignment log from the change feed.
//!
//! Every write ends with a mark. After a crash the file is cut back to its last mark, and the feed is followed from
//! there. If the feed no longer has that revision, the log gets a gap and is brought in line with the state. The gap ends
//! the file, and is repeated as the first line of the next.

use super::files::{self, Segment};
use super::nat_rules::{self, Rule};
use super::record::{Kind, Line, Record, Resource};
use api::types::problem::HealthCheck;
use context::NodeContext;
use context::settings::{RUNNING, running, version};
use failover::time::Offsets;
use futures::FutureExt as _;
use model::{Revision, Session, SessionId, UnixMs};
use raft_store::{Change, ChangeBatch, State};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tracing::error;

/// The name under which failures are reported to the health checks.
const HEALTH_SOURCE: &str = "assignment log";
/// Time between writes.
const WRITE_INTERVAL: Duration = Duration::from_millis(500);
/// Time after which entries without assignments get a mark.
const MARK_INTERVAL_MS: u64 = 5_000;
/// Rounds without an entry after which the last entries get their mark.
const IDLE_ROUNDS: u32 = 4;
const RETRY_DELAY: Duration = Duration::from_secs(10);
const DAY_MS: u64 = 86_400_000;
/// A file ends with the UTC day, or after this many bytes of events. A search reads one file.
const EVENT_BYTES_MAX: u64 = 32 << 20;

/// The assignments that exist, and the lines that have yet to be written.
#[derive(Default)]
pub(super) struct Ledger {
    /// Each session's records, with the resources that it still has.
    open: BTreeMap<SessionId, Vec<Record>>,
    unwritten: String,
    /// The last entry that has been handled.
    at: UnixMs,
    pub(super) revision: Revision,
    nat_rules: Vec<Rule>,
    /// The configuration's version that `nat_rules` are from, and the time of the last commit.
    version: Option<Revision>,
    committed_at: UnixMs,
    offset_ms: i64,
    /// The gap with which the next file begins.
    gap: Option<Line>,
}

impl Ledger {
    fn mark(&self) -> Line {
        Line::Mark { at: self.at, revision: self.revision, offset_ms: self.offset_ms }
    }

    fn apply(&mut self, line: Line) {
        let record = match line {
            Line::Record(record) => record,
            Line::Nat(_, rules) => {
                self.nat_rules = rules;
                return;
            }
            Line::Mark { .. } | Line::Gap(..) => return,
        };
        let id = record.id;
        // Most sessions have one record, and a `Vec` would make room for four.
        let open = self.open.entry(id).or_insert_with(|| Vec::with_capacity(1));
        if record.kind == Kind::Release {
            for held in open.iter_mut() {
                held.resources.retain(|one| !record.resources.contains(one));
            }
            open.retain(|held| !held.resources.is_empty());
        } else {
            open.push(record);
        }
        if open.is_empty() {
            self.open.remove(&id);
        }
    }

    pub(super) fn push(&mut self, line: Line) {
        // Writing to a `String` cannot fail.
        let _ = writeln!(self.unwritten, "{line}");
        self.apply(line);
    }

    /// Releases what a session has besides `kept`.
    fn release(&mut self, id: SessionId, kept: &[Resource], at: UnixMs) {
        let Some(open) = self.open.get(&id) else { return };
        let resources: Vec<_> = open
            .iter()
            .flat_map(|held| &held.resources)
            .filter(|one| !kept.contains(one))
            .copied()
            .collect();
        if !resources.is_empty()
            && let Some(held) = open.last()
        {
            self.push(Line::Record(Record {
                kind: Kind::Release,
                at,
                revision: self.revision,
                resources,
                ..held.clone()
            }));
        }
    }

    /// Records how a session's resources differ from those on record. If its host or line has changed, all are assigned again.
    fn update(&mut self, session: &Session, at: UnixMs) {
        let mut record = Record::assign(session, Resource::all_of(session), at, self.revision);
        let last = self.open.get(&session.id).and_then(|open| open.last());
        let is_same = last.is_none_or(|held| held.has_same_holder(&record));
        self.release(session.id, if is_same { &record.resources } else { &[] }, at);
        let open = self.open.get(&session.id).map_or(&[][..], Vec::as_slice);
        record.resources.retain(|one| !open.iter().any(|held| held.resources.contains(one)));
        if !record.resources.is_empty() {
            record.resources.shrink_to_fit();
            self.push(Line::Record(record));
        }
    }

    pub(super) fn follow(&mut self, batch: &ChangeBatch) {
        self.at = self.at.max(batch.at);
        self.revision = batch.revision;
        for change in &batch.changes {
            if let Change::SessionUp(session) | Change::SessionChanged(session) = change {
                self.update(session, batch.at);
            } else if let Change::SessionDown { session, .. } = change {
                self.release(session.id, &[], batch.at);
            } else if matches!(change, Change::DocumentPut { key, .. } if &**key == RUNNING) {
                self.committed_at = batch.at;
            }
        }
    }

    /// Notes the clock offset and the NAT rules, unless `state` has a commit that the ledger has not reached.
    pub(super) fn observe(&mut self, state: &State) {
        self.offset_ms = Offsets::of(state).at(self.at);
        let version = version(state);
        if version > Some(self.revision) || self.version == version {
            return;
        }
        // Rules date from their commit. At the first call, the ledger may not have seen that commit.
        let at = if self.version.is_some() { self.committed_at } else { self.at };
        self.version = version;
        let rules = nat_rules::of(state);
        if rules != self.nat_rules {
            self.push(Line::Nat(at, rules));
        }
    }

    /// Skips to `state`. Times come from the state's history, or else are the widest that the gap allows.
    ///
    /// The gap lasts until `now`, because the state of a forced recovery or a backup may be much older.
    pub(super) fn skip_to(&mut self, state: &State, now: UnixMs) {
        let from = self.at;
        self.at = from.max(now);
        self.revision = state.applied();
        self.push(Line::Gap(from, self.at));
        self.gap = Some(Line::Gap(from, self.at));
        self.committed_at = self.at;

        // Release what the sessions that ended during the gap had.
        let mut ended = Vec::new();
        for held in self.open.values().filter_map(|open| open.last()) {
            let is_running = state
                .session(held.id)
                .is_some_and(|session| session.accounting_id() == held.session);
            if !is_running {
                let past = state.past_sessions_of(&held.username).find(|past| past.id == held.id);
                ended.push((held.id, past.map_or(self.at, |past| past.ended_at)));
            }
        }
        for (id, at) in ended {
            self.release(id, &[], at);
        }

        // A session that is on record may have changed at any time in the gap.
        for session in state.sessions() {
            let at = if self.open.contains_key(&session.id) { from } else { session.started_at };
            self.update(session, at);
        }
    }
}

/// The log of one node.
pub struct Writer {
    directory: PathBuf,
    pub(super) ledger: Ledger,
    /// The newest file, and the bytes of events in it.
    current: Option<(Segment, File, u64)>,
    marked_at: UnixMs,
}

impl Writer {
    /// Reads the newest file, up to its last mark.
    ///
    /// # Errors
    /// The directory or the file cannot be read.
    pub fn open(directory: &Path) -> io::Result<Self> {
        let mut this = Self {
            directory: directory.to_owned(),
            ledger: Ledger::default(),
            current: None,
            marked_at: UnixMs(0),
        };
        let Some(segment) = files::list(directory)?.pop() else { return Ok(this) };

        let mut reader = segment.read()?;
        let mut unmarked = Vec::new();
        // The offsets at which the first and the last mark end.
        let mut marks = None;
        loop {
            match reader.next_line() {
                Ok(Some(Line::Mark { at, revision, .. })) => {
                    for line in unmarked.drain(..) {
                        this.ledger.apply(line);
                    }
                    this.ledger.at = at;
                    this.ledger.revision = revision;
                    this.marked_at = at;
                    let first = marks.map_or(reader.bytes, |(first, _)| first);
                    marks = Some((first, reader.bytes));
                }
                Ok(Some(line)) => unmarked.push(line),
                Err(error) if error.kind() != io::ErrorKind::InvalidData => return Err(error),
                // A damaged line may be followed by good ones, which must stay.
                Err(_) => {}
                Ok(None) => break,
            }
        }

        // What follows the last mark is an unfinished write. A file that is compressed or has no mark is not continued.
        if let Ok(file) = File::options().append(true).open(&segment.path)
            && let Some((first, last)) = marks
        {
            file.set_len(last)?;
            this.current = Some((segment, file, last - first));
        }
        Ok(this)
    }

    /// Notes the assignments of an entry, for the next write.
    pub fn follow(&mut self, batch: &ChangeBatch) {
        self.ledger.follow(batch);
    }

    /// Writes what the ledger has, and starts a new file if one is due. Blocks.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn write(&mut self, state: &State) -> io::Result<()> {
        self.ledger.observe(state);
        if self.ledger.unwritten.is_empty()
            && self.ledger.at.0 < self.marked_at.0 + MARK_INTERVAL_MS
        {
            return Ok(());
        }
        self.write_with_mark()
    }

    /// Writes the ledger's lines and a mark, and starts a new file if one is due. Blocks.
    fn write_with_mark(&mut self) -> io::Result<()> {
        let Ledger { at, revision, .. } = self.ledger;
        let has_events = !self.ledger.unwritten.is_empty();
        let gap = self.ledger.gap.take();
        self.ledger.push(self.ledger.mark());
        let text = std::mem::take(&mut self.ledger.unwritten);
        self.marked_at = at;

        let Some((segment, file, bytes)) = &mut self.current else {
            let (segment, file) = Segment::create(&self.directory, at, revision, &text)?;
            self.current = Some((segment, file, 0));
            return Ok(());
        };
        file.write_all(text.as_bytes())?;
        *bytes += u64::try_from(text.len()).map_err(io::Error::other)?;
        if has_events {
            file.sync_data()?;
        }

        let is_full = *bytes > EVENT_BYTES_MAX;
        let is_new_day = at.0 / DAY_MS > segment.start.0 / DAY_MS;
        let is_due = (is_full || is_new_day) && at.as_secs() > segment.start.as_secs();
        // A file of the same second and revision would have the same name.
        let has_new_name = (at.as_secs(), revision) > (segment.start.as_secs(), segment.revision);
        if (gap.is_some() || is_due) && has_new_name {
            return self.rotate(gap);
        }
        Ok(())
    }

    /// Starts a file with the gap, the NAT rules and the assignments that exist, and compresses the older files.
    fn rotate(&mut self, gap: Option<Line>) -> io::Result<()> {
        let Ledger { at, revision, open, nat_rules, .. } = &self.ledger;
        let rules =
            if nat_rules.is_empty() { None } else { Some(Line::Nat(*at, nat_rules.clone())) };
        let holds = open
            .values()
            .flatten()
            .map(|held| Line::Record(Record { kind: Kind::Hold, ..held.clone() }));
        let lines = gap.into_iter().chain(rules).chain(holds).chain([self.ledger.mark()]);
        let text: String = lines.map(|line| line.to_string() + "\n").collect();
        let (segment, file) = Segment::create(&self.directory, *at, *revision, &text)?;
        self.current = Some((segment, file, 0));
        let mut finished = files::list(&self.directory)?;
        // The last file is the new one.
        finished.pop();
        finished.iter().try_for_each(Segment::compress)
    }
}

/// Runs blocking work that may fail.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await?
}

/// Writes the log until the store stops.
pub(super) async fn run(context: NodeContext) {
    let status = context.store.status();
    while status.has_changed().is_ok() {
        // Below, a log that is ahead of the state means a restored backup. So the state must be current.
        if context.store.read_index().await.is_err() {
            tokio::time::sleep(WRITE_INTERVAL).await;
            continue;
        }
        let error = follow(&context).await.err();
        let problem = error.as_ref().map(|error| {
            let cause = format!("{} cannot write the assignment log", context.config.name);
            HealthCheck::AssignmentLog
                .warning(cause, format!("Cause: {error}. Check its data directory."))
        });
        let had_failed = context.health.report(HEALTH_SOURCE, problem);
        if !had_failed && let Some(error) = error {
            let directory = super::directory(&context);
            error!(event = "TANDEM-ASSIGNMENT-LOG-FAILED", %error, directory = %directory.display(), "cannot write the assignment log; retrying");
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Whether the configuration has the log turned on.
fn is_on(state: &State) -> bool {
    running(state).config.assignment_log.days > 0
}

/// Writes the log from the change feed. Returns when the log is turned off, or the store stops.
async fn follow(context: &NodeContext) -> io::Result<()> {
    let store = &context.store;
    let directory = super::directory(context);
    if !is_on(&store.state()) {
        return Ok(());
    }
    let mut writer = blocking(move || Writer::open(&directory)).await?;
    // A node's ID is the revision at which it joined. What it wrote before a rejoin may belong to another history.
    let since_join = Revision(context.me.0)..=store.state().applied();
    let is_usable = writer.current.is_some() && since_join.contains(&writer.ledger.revision);
    // Without a feed, the first round records a gap.
    let mut feed = if is_usable { store.changes(writer.ledger.revision).ok() } else { None };

    let mut idle_rounds = 0;
    while is_on(&store.state()) && store.status().has_changed().is_ok() {
        // The feed is read after the state, so that it reaches the state's last commit.
        let current = store.state();
        let mut batches = Vec::new();
        while let Some(next) = feed.as_mut().and_then(|feed| feed.next().now_or_never()) {
            match next {
                Ok(batch) => batches.push(batch),
                Err(_) => feed = None,
            }
        }

        // The feed lacks the next revision. The log skips to the state, and follows the feed from there.
        let mut skipped_to = None;
        if feed.is_none() {
            let state = store.state();
            feed = store.changes(state.applied()).ok();
            skipped_to = Some(state);
        }

        idle_rounds = if skipped_to.is_some() || !batches.is_empty() {
            0
        } else {
            u32::saturating_add(idle_rounds, 1)
        };
        if idle_rounds == IDLE_ROUNDS && writer.marked_at < writer.ledger.at {
            // `write` delays the mark for entries without assignments, and no further entry has come.
            writer = blocking(move || writer.write_with_mark().map(|()| writer)).await?;
        } else if idle_rounds == 0 {
            let now = store.now();
            let work = move || {
                for batch in &batches {
                    writer.follow(batch);
                }
                if let Some(state) = &skipped_to {
                    writer.ledger.skip_to(state, now);
                }
                writer.write(skipped_to.as_ref().unwrap_or(&current)).map(|()| writer)
            };
            writer = blocking(work).await?;
            context.health.report(HEALTH_SOURCE, None);
        }
        tokio::time::sleep(WRITE_INTERVAL).await;
    }
    Ok(())
}
