//! Batches accounting and post-auth reports into Raft log entries.
//!
//! A RADIUS server may send thousands per second, especially after a power outage. Reports queue up while one entry is
//! in flight, and the next entry takes them together.

use super::accounting::Record;
use crate::errors::{internal, propose_error, refused};
use api::ApiError;
use api::types::radius::{AccountingReport, PostAuth};
use context::clock;
use context::settings::document;
use model::{Collection, UnixMs};
use raft_store::{
    Command, Committed, DocKey, DocumentOp, Expect, ProposeError, Refusal, RequestId, State, Store,
};
use std::collections::BTreeMap;
use std::time::Duration;
use subscribers::proposer::LogClient;
use tokio::sync::{mpsc, oneshot};

/// Queue capacity. Each queued report is an API request, and the API admits fewer than this.
const QUEUE_MAX: usize = 1024;
/// Maximum number of reports per entry.
const BATCH_MAX: usize = 128;
/// Timeout of one attempt, and the time after which no new attempt starts. A RADIUS server fails over to another node
/// after a few seconds.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum wait for this node to apply a committed entry.
const APPLY_TIMEOUT: Duration = Duration::from_millis(500);

/// A report from a RADIUS server.
pub enum Entry {
    /// An accounting report.
    Session(Box<AccountingReport>),
    /// The outcome of an authentication.
    PostAuth(PostAuth),
}

struct Item {
    entry: Entry,
    /// Receives whether this was the session's first report.
    done: oneshot::Sender<Result<bool, ApiError>>,
}

/// Stores the reports that RADIUS servers send to this node.
pub struct Recorder {
    queue: mpsc::Sender<Item>,
}

impl Recorder {
    /// Starts the writer task, which ends when the recorder is dropped.
    pub fn start(store: Store) -> Self {
        let (queue, inbox) = mpsc::channel(QUEUE_MAX);
        context::supervisor::spawn_vital(run(store, inbox));
        Self { queue }
    }

    /// Stores a report; returns whether it was the first for its session.
    ///
    /// # Errors
    /// Fails if the Raft write fails or its outcome is unknown. Retrying is safe.
    pub async fn keep(&self, entry: Entry) -> Result<bool, ApiError> {
        let (done, outcome) = oneshot::channel();
        let full = |_| ApiError::Overloaded { retry_after_s: 1 };
        self.queue.try_send(Item { entry, done }).map_err(full)?;
        outcome.await.map_err(internal)?
    }
}

async fn run(store: Store, mut inbox: mpsc::Receiver<Item>) {
    let mut batch = Vec::with_capacity(BATCH_MAX);
    let client = LogClient::new();
    while inbox.recv_many(&mut batch, BATCH_MAX).await > 0 {
        write(&store, &client, std::mem::take(&mut batch)).await;
    }
}

/// Proposes the reports, retrying on conflicts until the deadline.
async fn write(store: &Store, client: &LogClient, items: Vec<Item>) {
    let deadline = clock::now() + RETRY_TIMEOUT;
    let failure = loop {
        let Plan { ops, results } = plan(&store.state(), &items, store.now());
        // Reports that change nothing, such as duplicates, need no entry.
        let committed = if ops.is_empty() {
            Ok(Ok(None))
        } else {
            propose(store, client.next_request(), ops).await
        };
        match committed {
            Ok(Ok(committed)) => {
                for (item, result) in items.into_iter().zip(results) {
                    let _ = item.done.send(result);
                }
                if let Some(committed) = committed {
                    // Wait for the local state, since the next reports probably update the same sessions.
                    let mut applied = store.applied();
                    let caught_up = applied.wait_for(|at| *at >= committed.revision);
                    let _ = tokio::time::timeout(APPLY_TIMEOUT, caught_up).await;
                }
                return;
            }
            // Another node updated one of the sessions, and the local state was stale.
            Ok(Err(Refusal::DocumentConflict { .. })) if clock::now() < deadline => {
                if let Err(error) = store.read_index().await {
                    break propose_error(&error);
                }
            }
            Ok(Err(Refusal::DocumentConflict { .. })) => {
                break ApiError::Overloaded { retry_after_s: 1 };
            }
            Ok(Err(refusal)) => break refused(&refusal),
            Err(error) => break propose_error(&error),
        }
    };
    for item in items {
        let _ = item.done.send(Err(failure.clone()));
    }
}

type Proposed = Result<Result<Option<Committed>, Refusal>, ProposeError>;

async fn propose(store: &Store, request: RequestId, ops: Vec<DocumentOp>) -> Proposed {
    let command = Command::Documents(ops.into());
    let committed = store.propose_as(command, request, None, ATTEMPT_TIMEOUT).await?;
    Ok(committed.accepted().map(Some))
}

/// The operations to write, and each report's result once they are committed.
struct Plan {
    ops: Vec<DocumentOp>,
    results: Vec<Result<bool, ApiError>>,
}

/// A session's record with this batch's reports merged in.
struct Session {
    record: Option<Record>,
    /// The serialized record, if it changed.
    value: Option<Vec<u8>>,
    expect: Expect,
}

impl Session {
    fn of(state: &State, unique_id: &str) -> Self {
        let found = state.document(Collection::RadiusAccounting, unique_id);
        let expect = found.map_or(Expect::Absent, |found| Expect::Revision(found.modified));
        Self { record: found.and_then(document::read), value: None, expect }
    }

    fn add(&mut self, report: &AccountingReport, now: UnixMs) -> Result<bool, ApiError> {
        let record = Record::after(self.record.as_ref(), report, now);
        if self.record.as_ref() == Some(&record) {
            return Ok(false);
        }
        let value = serde_json::to_vec(&record).map_err(internal)?;
        let max = Collection::RadiusAccounting.limits().value_octets_max;
        if value.len() > max {
            // An oversized record would fail the whole entry, including other reports.
            let why = format!("the fields exceed {max} bytes in total");
            return Err(ApiError::invalid("", why));
        }
        self.value = Some(value);
        Ok(self.record.replace(record).is_none())
    }
}

fn plan(state: &State, items: &[Item], now: UnixMs) -> Plan {
    let mut sessions: BTreeMap<&str, Session> = BTreeMap::new();
    let mut ops = Vec::new();
    let mut results = Vec::with_capacity(items.len());
    for item in items {
        results.push(match &item.entry {
            Entry::Session(report) => {
                let id = report.unique_id.as_str();
                let session = sessions.entry(id).or_insert_with(|| Session::of(state, id));
                session.add(report, now)
            }
            Entry::PostAuth(outcome) => {
                ops.push(document::put_at(
                    Collection::RadiusPostAuth,
                    DocKey::FromRevision,
                    outcome,
                    Expect::Any,
                ));
                Ok(true)
            }
        });
    }
    for (unique_id, Session { value, expect, .. }) in sessions {
        if let Some(value) = value {
            let collection = Collection::RadiusAccounting;
            let key = DocKey::Named(unique_id.to_owned());
            ops.push(DocumentOp::Put { collection, key, value, expect });
        }
    }
    Plan { ops, results }
}
