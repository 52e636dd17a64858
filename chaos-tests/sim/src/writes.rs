//! Configuration writes and linearizable reads through random nodes, and the record of what was acknowledged.

use crate::cluster::Cluster;
use crate::lock;
use crate::site::Node;
use anyhow::{Result, bail, ensure};
use model::{KnownNames, PlanSet, Revision, Secret, Subscriber};
use raft_store::{Command, RequestId, State, Store};
use rand::RngExt as _;
use rand_pcg::Pcg64;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub(crate) const INTERVAL_MS: u128 = 50;
const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
struct Ledger {
    acknowledged: Vec<(Revision, Written)>,
    /// When the newest of the acknowledged writes was sent.
    newest_sent: Duration,
    /// The number of acknowledged writes that were sent to each node.
    by_node: BTreeMap<Node, u64>,
    violation: Option<String>,
}

#[derive(Default)]
pub(crate) struct Writes {
    ledger: Arc<Mutex<Ledger>>,
    count: u64,
}

/// What one write stores.
#[derive(Clone, Debug)]
enum Written {
    Customer(Box<Subscriber>),
    /// Plans with the known names, which the previous cluster level cannot store.
    KnownNames,
}

impl Written {
    fn command(&self) -> Command {
        match self {
            Self::Customer(customer) => Command::PutSubscriber(Subscriber::clone(customer)),
            Self::KnownNames => {
                let known = Some(KnownNames::default());
                Command::PutPlans(PlanSet { known, ..PlanSet::default() })
            }
        }
    }

    fn is_in(&self, state: &State) -> bool {
        match self {
            Self::Customer(customer) => state.subscriber(&customer.username) == Some(customer),
            Self::KnownNames => state.plans().known.is_some(),
        }
    }
}

fn check_one(state: &State, node: Node, revision: Revision, written: &Written) -> Result<()> {
    ensure!(
        written.is_in(state),
        "{node} at revision {} lacks the write acknowledged at {revision}: {written:?}",
        state.applied()
    );
    Ok(())
}

impl Writes {
    /// Sends a write, and sometimes a read, to a random node.
    pub(crate) fn send(&mut self, cluster: &Cluster, rng: &mut Pcg64) {
        self.count += 1;
        let (count, sent) = (self.count, cluster.now);
        let node = Node(rng.random_range(0..cluster.site.witnesses + cluster.site.data_nodes));
        // An older release would not send the known names itself.
        let tests_the_level =
            cluster.site.has_older_witness && !cluster.machine(node).state().is_older_release;
        let written = if rng.random::<bool>() && tests_the_level {
            Written::KnownNames
        } else {
            Written::Customer(Box::new(Subscriber {
                username: format!("written{count}"),
                password: Secret::new(format!("password{count}")),
                note: format!("note {count}"),
                ..Subscriber::default()
            }))
        };
        let (ledger, has_id) = (Arc::clone(&self.ledger), rng.random());
        cluster.spawn(node, |member| async move {
            let store = &member.context.store;
            let command = written.command();
            let result = match has_id {
                true => store.propose_as(command, RequestId::new(count, 1), None, TIMEOUT).await,
                false => store.propose(command).await,
            };
            if let Some(committed) = result.ok().and_then(|committed| committed.accepted().ok()) {
                let mut ledger = lock(&ledger);
                ledger.acknowledged.push((committed.revision, written));
                *ledger.by_node.entry(node).or_default() += 1;
                ledger.newest_sent = ledger.newest_sent.max(sent);
            }
        });
        if count.is_multiple_of(4) {
            let ledger = Arc::clone(&self.ledger);
            cluster.spawn(node, |member| async move {
                read(&member.context.store, node, &ledger).await
            });
        }
    }

    /// Returns whether a write that was sent at `time` or later has been acknowledged.
    pub(crate) fn work_since(&self, time: Duration) -> bool {
        lock(&self.ledger).newest_sent >= time
    }

    /// Returns how many writes each node has acknowledged.
    pub(crate) fn by_node(&self) -> BTreeMap<Node, u64> {
        lock(&self.ledger).by_node.clone()
    }

    /// Checks that a state has every acknowledged write up to `revision`, with its value.
    pub(crate) fn check(&self, state: &State, node: Node, revision: Revision) -> Result<()> {
        let ledger = lock(&self.ledger);
        if let Some(violation) = &ledger.violation {
            bail!("{violation}");
        }
        let mut due = ledger.acknowledged.iter().filter(|(at, _)| *at <= revision);
        due.try_for_each(|(at, written)| check_one(state, node, *at, written))
    }
}

/// Checks that a linearizable read sees the last write that was acknowledged before it began.
async fn read(store: &Store, node: Node, ledger: &Mutex<Ledger>) {
    let Some((revision, written)) = lock(ledger).acknowledged.last().cloned() else { return };
    if store.read_index().await.is_ok()
        && let Err(error) = check_one(&store.state(), node, revision, &written)
    {
        lock(ledger).violation = Some(format!("a linearizable read: {error}"));
    }
}
