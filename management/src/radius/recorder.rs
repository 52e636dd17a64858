//! Reports on their way into the log.
//!
//! A RADIUS server may tell thousands in a second, after a power cut above all. While one entry of the log is under
//! way, reports gather, and the next entry takes them all.

use super::accounting::Record;
use crate::errors::{internal, propose_error, refused};
use api::ApiError;
use api::types::radius::{AccountingReport, PostAuth};
use gateway::clock;
use gateway::settings::document;
use gateway::subscribers::proposer::LogClient;
use model::{Collection, UnixMs};
use raft_store::{
    Command, Committed, DocKey, DocumentOp, Expect, ProposeError, Refusal, State, Store,
};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Reports that wait; each is a request of the API, which has fewer.
const QUEUE_MAX: usize = 1024;
/// Reports in one entry.
const BATCH_MAX: usize = 128;
/// How long one attempt may take, and when no other is begun. A RADIUS server asks another node after some
/// seconds.
const ATTEMPT: Duration = Duration::from_secs(2);
const GIVE_UP: Duration = Duration::from_secs(3);
/// How long this node may take to apply what the leader has committed.
const CATCH_UP: Duration = Duration::from_millis(500);

/// What a RADIUS server told.
pub enum Entry {
    /// About a session.
    Session(Box<AccountingReport>),
    /// The outcome of an authentication.
    PostAuth(PostAuth),
}

struct Item {
    entry: Entry,
    /// Whether it was the first about its session.
    done: oneshot::Sender<Result<bool, ApiError>>,
}

/// Takes what RADIUS servers tell this node.
pub struct Recorder {
    queue: mpsc::Sender<Item>,
}

impl Recorder {
    /// Starts the task that writes; it ends with the recorder.
    pub fn start(store: Store) -> Self {
        let (queue, inbox) = mpsc::channel(QUEUE_MAX);
        tokio::spawn(run(store, inbox));
        Self { queue }
    }

    /// Keeps an entry; true when it was the first about its session.
    ///
    /// # Errors
    /// When the log did not take it, or nobody knows. Saying it again is harmless.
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

/// Proposes until the log has all of it, or time is up.
async fn write(store: &Store, client: &LogClient, items: Vec<Item>) {
    let give_up = clock::now() + GIVE_UP;
    let failure = loop {
        let Plan { ops, answers } = plan(&store.state(), &items, store.now());
        let committed =
            if ops.is_empty() { Ok(Ok(None)) } else { propose(store, client.name(), ops).await };
        match committed {
            Ok(Ok(committed)) => {
                for (item, answer) in items.into_iter().zip(answers) {
                    let _ = item.done.send(answer);
                }
                if let Some(committed) = committed {
                    // The next reports are likely about the same sessions.
                    let mut applied = store.applied();
                    let there = applied.wait_for(|at| *at >= committed.revision);
                    let _ = tokio::time::timeout(CATCH_UP, there).await;
                }
                return;
            }
            // Another node wrote to one of the sessions, and this one had not heard of it.
            Ok(Err(Refusal::DocumentConflict { .. })) if clock::now() < give_up => {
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

async fn propose(store: &Store, name: (u64, u64), ops: Vec<DocumentOp>) -> Proposed {
    let command = Command::Documents(ops.into());
    let committed = store.propose_as(command, name, None, ATTEMPT).await?;
    Ok(committed.accepted().map(Some))
}

/// What to write, and what to answer once it is written.
struct Plan {
    ops: Vec<DocumentOp>,
    answers: Vec<Result<bool, ApiError>>,
}

/// A session with the reports of this batch.
struct Session {
    record: Option<Record>,
    /// What is to be written, when something is new.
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
            // In the log it would take the reports of others with it.
            let why = format!("all fields together have more than {max} octets");
            return Err(ApiError::invalid("", why));
        }
        self.value = Some(value);
        Ok(self.record.replace(record).is_none())
    }
}

fn plan(state: &State, items: &[Item], now: UnixMs) -> Plan {
    let mut sessions: BTreeMap<&str, Session> = BTreeMap::new();
    let mut ops = Vec::new();
    let mut answers = Vec::with_capacity(items.len());
    for item in items {
        answers.push(match &item.entry {
            Entry::Session(report) => {
                let id = report.unique_id.as_str();
                let session = sessions.entry(id).or_insert_with(|| Session::of(state, id));
                session.add(report, now)
            }
            Entry::PostAuth(outcome) => {
                let (collection, key) = (Collection::RadiusPostAuth, DocKey::FromRevision);
                ops.push(document::put_at(collection, key, outcome, Expect::Any));
                Ok(true)
            }
        });
    }
    for (unique_id, Session { value, expect, .. }) in sessions {
        if let Some(value) = value {
            let (collection, key) =
                (Collection::RadiusAccounting, DocKey::Named(unique_id.to_owned()));
            ops.push(DocumentOp::Put { collection, key, value, expect });
        }
    }
    Plan { ops, answers }
}
