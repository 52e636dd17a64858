//! Ports of subscribers behind NAT, told to the other data nodes before they are needed: so connections live on when one of these takes over.
//!
//! The programs say which mappings began or changed. They go out beside the log, some milliseconds later, and stand in the kernels of the
//! others at once. A node that has missed some, or has just started, gets all of them in slices.

pub mod full;
pub mod queue;

use crate::clock;
use crate::peer::mappings::Told;
use crate::peer::{NodeContext, Request};
use dataplane::{Dataplane, Mapping, MappingsAt};
use model::{GroupId, NodeId, NodeRole};
use queue::{Load, Queue};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tracing::{debug, info, warn};

/// How often the programs are asked for news: what an unplanned takeover may miss.
const EVERY: Duration = Duration::from_millis(10);
/// How long a node may take to learn a part.
const WITHIN: Duration = Duration::from_secs(1);
/// Pause after a part that did not arrive.
const AGAIN: Duration = Duration::from_millis(100);
/// How often a node is asked whether it still is the one that was told, when there is nothing to tell.
const IDLE: Duration = Duration::from_secs(1);
/// Pause between the slices of a whole copy: others need the processor.
const BETWEEN: Duration = Duration::from_millis(2);

/// What a node keeps for each of the others.
#[derive(Debug, Default)]
struct Peer {
    queue: Mutex<Queue>,
    news: Notify,
}

/// Tells, and learns what others tell.
#[derive(Debug)]
pub struct Mappings {
    /// Another number after each start: a machine that starts anew has forgotten what it was told.
    incarnation: u64,
    peers: Mutex<BTreeMap<NodeId, Arc<Peer>>>,
}

impl Default for Mappings {
    fn default() -> Self {
        Self { incarnation: rand::random(), peers: Mutex::default() }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Mappings {
    /// Answers [`Request::Mappings`] with the number of this process.
    ///
    /// # Errors
    /// Why they are not in the kernel; the sender tries again.
    pub fn on_told(&self, local: &NodeContext, told: &Told) -> Result<u64, String> {
        let mappings = told.read().ok_or("these are no mappings")?;
        if let Some(plane) = &local.dataplane {
            plane.learn_mappings(&mappings).map_err(|e| e.to_string())?;
        }
        Ok(self.incarnation)
    }

    /// Returns for each other data node how many mappings it still has to hear of, and for how long the first of them has waited.
    #[must_use]
    pub fn behind(&self) -> Vec<(NodeId, usize, Duration)> {
        let now = clock::now();
        let behind = |peer: &Peer| lock(&peer.queue).behind(now);
        let peers = lock(&self.peers);
        peers.iter().map(|(id, peer)| (*id, behind(peer))).map(|(id, (n, t))| (id, n, t)).collect()
    }

    /// Passes on what the programs say, for the life of the daemon.
    pub async fn run(self: Arc<Self>, local: NodeContext) {
        let Some(plane) = local.dataplane.clone() else { return };
        loop {
            clock::until(Some(clock::now() + EVERY)).await;
            self.meet(&local, &plane);
            loop {
                let taken = plane.take_mappings();
                if taken.is_empty() {
                    break;
                }
                for peer in lock(&self.peers).values() {
                    lock(&peer.queue).push(&taken, clock::now());
                    peer.news.notify_one();
                }
            }
        }
    }

    /// Begins to tell data nodes that are new, and forgets those that are gone.
    fn meet(self: &Arc<Self>, local: &NodeContext, plane: &Arc<Dataplane>) {
        let state = local.store.state();
        let is_other = |id: NodeId| {
            id != local.me && state.node(id).is_some_and(|node| node.role == NodeRole::Data)
        };
        let mut peers = lock(&self.peers);
        peers.retain(|id, _| is_other(*id));
        for id in state.nodes().map(|node| node.id).filter(|id| is_other(*id)) {
            peers.entry(id).or_insert_with(|| {
                let peer = Arc::<Peer>::default();
                tokio::spawn(self.clone().tell(local.clone(), plane.clone(), id, peer.clone()));
                peer
            });
        }
    }

    fn is_known(&self, id: NodeId, peer: &Arc<Peer>) -> bool {
        lock(&self.peers).get(&id).is_some_and(|known| Arc::ptr_eq(known, peer))
    }

    /// Tells one other node, until it is none of the cluster any more.
    async fn tell(
        self: Arc<Self>,
        local: NodeContext,
        plane: Arc<Dataplane>,
        to: NodeId,
        peer: Arc<Peer>,
    ) {
        let mut knows = None;
        while self.is_known(to, &peer) {
            let load = lock(&peer.queue).take();
            let part = match &load {
                Load::Part(part) => part.as_slice(),
                Load::Nothing | Load::Everything => &[],
            };
            match send(&local, to, part).await {
                Ok(incarnation) if load == Load::Everything || knows != Some(incarnation) => {
                    if self.copy(&local, &plane, to, &peer).await {
                        knows = Some(incarnation);
                    } else {
                        lock(&peer.queue).lost();
                        clock::until(Some(clock::now() + AGAIN)).await;
                    }
                }
                Ok(_) if load == Load::Nothing => {
                    let _ = tokio::time::timeout(IDLE, peer.news.notified()).await;
                }
                Ok(_) => {}
                Err(error) => {
                    debug!(%to, error, "mappings not told yet");
                    lock(&peer.queue).put_back(load);
                    clock::until(Some(clock::now() + AGAIN)).await;
                }
            }
        }
    }

    /// Tells all mappings of the groups that this node serves, and between them what is new; whether all of them arrived.
    async fn copy(
        &self,
        local: &NodeContext,
        plane: &Arc<Dataplane>,
        to: NodeId,
        peer: &Arc<Peer>,
    ) -> bool {
        let groups: Vec<GroupId> = local.lease.status().borrow().open.keys().copied().collect();
        let mut count = 0;
        for group in groups {
            let mut at = Some(MappingsAt::default());
            while let Some(from) = at {
                let mut page = match plane.mappings(group, from) {
                    Ok((page, next)) => {
                        at = next;
                        page
                    }
                    Err(error) => {
                        warn!(%to, %group, %error, "the mappings cannot be read");
                        return false;
                    }
                };
                page.retain(Mapping::lasts);
                if !page.is_empty() && send(local, to, &page).await.is_err() {
                    return false;
                }
                count += page.len();
                let news = lock(&peer.queue).take();
                let arrived = match &news {
                    Load::Nothing => true,
                    Load::Part(part) => send(local, to, part).await.is_ok(),
                    Load::Everything => false,
                };
                if !arrived {
                    return false;
                }
                clock::until(Some(clock::now() + BETWEEN)).await;
            }
        }
        if count > 0 {
            info!(%to, mappings = count, "told all mappings");
        }
        true
    }
}

async fn send(local: &NodeContext, to: NodeId, mappings: &[Mapping]) -> Result<u64, String> {
    local.ask(to, &Request::Mappings(Told::new(mappings)), WITHIN).await
}
