//! The node context: the handles that all tasks of a member share, and requests to its peers.
//!
//! A *group* is a set of subscribers that fails over as a unit. Its *owner*, or active node, forwards for it while a
//! majority of the voters renews its *quorum lease*, which keeps the *fence* in its kernel open. The Raft leader
//! chooses owners by the [verdict](crate::verdict), for which this context collects the facts. A *revision* is an index
//! in the Raft log.

use crate::connectivity::Connectivity;
use crate::eligibility::{Eligibility, Fault};
use crate::health::Health;
use crate::node_config::{AccessConfig, Config};
use crate::peer::{PeerRequest, RequestError, Status, request};
use crate::supervisor::Tasks;
use crate::verdict::{Candidate, GroupFacts, Kernel, NodeFacts, Obstacle};
use crate::{clock, lease};
use dataplane::Dataplane;
use model::{Group, GroupId, Node, NodeId, Revision, UnixMs};
use raft_store::{State, Store};
use status::problem::Problem;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How long a candidate waits for its kernel to catch up before it reports itself ineligible.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(300);
/// A voter that answers no renewal for this long counts as cut off, although its connection has not timed out yet.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// The handles that all tasks of a cluster member share. Cheap to clone.
#[derive(Clone)]
pub struct NodeContext {
    /// This node.
    pub me: NodeId,
    /// Replicated state.
    pub store: Store,
    /// The lease thread.
    pub lease: lease::Handle,
    /// The revision up to which the kernel is programmed; `None` without a data plane.
    pub programmed: Option<watch::Receiver<Revision>>,
    /// The faults that prevent this node from owning groups.
    pub eligibility: Eligibility,
    /// Since when this node has been forwarding without a Raft quorum, in cluster time.
    pub no_quorum_since: watch::Sender<Option<UnixMs>>,
    /// The results of the health checks.
    pub health: Health,
    /// The node's `bngd.toml`.
    pub config: Arc<Config>,
    /// The data plane; `None` on a witness or if it failed to open.
    pub dataplane: Option<Arc<Dataplane>>,
    /// The tasks that are restarted after a panic.
    pub tasks: Tasks,
}

/// Returns the bytes received and sent by `ports`, in the calling thread's network namespace.
fn port_bytes(ports: &[AccessConfig]) -> Option<(u64, u64)> {
    let text = std::fs::read_to_string("/proc/thread-self/net/dev").ok()?;
    let mut sum = (0_u64, 0_u64);
    for line in text.lines() {
        let Some((name, counters)) = line.split_once(':') else { continue };
        if ports.iter().any(|port| port.interface == name.trim()) {
            // Each direction has eight counters, and bytes come first.
            let mut numbers = counters.split_whitespace().map(|n| n.parse::<u64>().unwrap_or(0));
            sum.0 = sum.0.saturating_add(numbers.next()?);
            sum.1 = sum.1.saturating_add(numbers.nth(7)?);
        }
    }
    Some(sum)
}

impl NodeContext {
    /// Starts a restartable task that needs only this context. See [`Tasks::spawn`].
    pub fn supervise<F>(&self, name: &'static str, task: impl Fn(Self) -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send,
    {
        self.tasks.spawn(name, self.clone(), task);
    }

    /// Returns whether this node may configure the host, which a simulated node may not.
    #[must_use]
    pub fn has_kernel(&self) -> bool {
        self.config.dataplane.as_ref().is_none_or(|plane| !plane.simulated)
            && platform::simulated().is_none()
    }

    /// Returns whether the replicated state marks this node as drained.
    #[must_use]
    pub fn is_drained(&self) -> bool {
        self.store.state().is_drained(self.me)
    }

    /// Returns whether this node is active for the first group that has an active node. That node does the work that
    /// needs one data node for the whole cluster.
    #[must_use]
    pub fn is_first_owner(&self, state: &State) -> bool {
        let lease = self.lease.status();
        let lease = lease.borrow();
        let is_served =
            |id: &GroupId| lease.promises.contains_key(id) || lease.open.contains_key(id);
        let first = state.groups().map(|group| group.id).find(is_served);
        first.is_some_and(|id| lease.open.contains_key(&id))
    }

    /// Returns this node's access ports.
    pub fn access_ports(&self) -> impl Iterator<Item = &AccessConfig> {
        self.config.dataplane.iter().flat_map(|plane| &plane.access)
    }

    /// Returns this node's ports and routes for a group.
    fn connectivity(&self, group: &Group) -> Connectivity {
        let ports = self.access_ports().filter(|port| port.group == group.name);
        let links = self.eligibility.links();
        let results = self.eligibility.probe_results();
        let mut own = Connectivity::of(ports, &links.borrow(), &results.borrow(), clock::now());
        // A standby whose takeover would have to wait ranks below a standby that could forward at once.
        if group.owner != Some(self.me) && self.lease.status().borrow().is_announcing {
            let why = "it has just started or stalled, and would forward only in a few seconds";
            own.possible_fault.get_or_insert_with(|| why.to_owned());
        }
        own
    }

    /// Returns whether the cluster has a leader, but this node could not get a quorum lease. With four or more voters
    /// the leader may go on hearing such a node, and would not replace it.
    fn lacks_majority(&self) -> bool {
        let silent = {
            let lease = self.lease.status();
            let lease = lease.borrow();
            // A node with an open fence is forwarding, so it lacks no votes for now.
            if !lease.open.is_empty() {
                return false;
            }
            lease.silent.clone()
        };
        let voters = lease::membership(&self.store.status().borrow().membership);
        if !self.store.has_leader() {
            return false;
        }
        !voters.has_quorum(|node| {
            let is_silent =
                silent.get(&node).is_some_and(|since| clock::now() >= *since + SILENCE_MAX);
            node == self.me || (self.lease.paths().is_connected(node) && !is_silent)
        })
    }

    /// Returns whether an address is this node's own on a shared core. The kernel then answers for it.
    #[must_use]
    pub fn has_core_address(&self, address: Ipv4Addr) -> bool {
        self.eligibility.probe_results().borrow().core_addresses.contains(&address)
    }

    /// Returns the member whose own address this is.
    #[must_use]
    pub fn holder<'a>(&self, address: Ipv4Addr, state: &'a State) -> Option<&'a Node> {
        if self.has_core_address(address) {
            return state.node(self.me);
        }
        let known = self.lease.paths().addresses.borrow();
        state.nodes().find(|node| {
            let others = known.peers.get(&node.id).into_iter().flatten();
            node.id != self.me && others.chain([&node.raft_addr.ip()]).any(|own| *own == address)
        })
    }

    /// Collects the facts about this node that are the same for all groups.
    #[must_use]
    pub fn node_facts(&self) -> NodeFacts {
        let faults = self.eligibility.subscribe().borrow().clone();
        let is_settled = self.lease.status().borrow().settled;
        NodeFacts {
            faults,
            is_stopping: self.eligibility.is_stopping(),
            is_drained: self.is_drained(),
            lacks_majority: self.lacks_majority(),
            is_unsettled: !is_settled,
        }
    }

    /// Collects the facts about this node and a group, for which its kernel needs the revision `needed`.
    #[must_use]
    pub fn group_facts(&self, group: GroupId, needed: Revision) -> GroupFacts {
        let kernel = match (&self.programmed, &self.config.dataplane) {
            (Some(programmed), _) => Kernel::Programmed(*programmed.borrow()),
            (None, Some(_)) => Kernel::Failed,
            (None, None) => Kernel::Absent,
        };
        let mut facts = GroupFacts {
            kernel,
            needed,
            is_forwarding: self.lease.status().borrow().open.contains_key(&group),
            connectivity: Connectivity::default(),
            core_address_holder: None,
        };
        let state = self.store.state();
        let Some(group) = state.group(group) else { return facts };
        facts.connectivity = self.connectivity(group);
        // A simulated node has no addresses of its own.
        if self.has_kernel()
            && let Some(holder) = self.holder(group.core_address, &state)
            && holder.id != self.me
        {
            facts.core_address_holder = Some((group.core_address, holder.name.clone()));
        }
        facts
    }

    /// Returns this node's report on itself for a group, at this moment.
    #[must_use]
    pub fn candidate_now(&self, group: GroupId, needed: Revision) -> Candidate {
        self.candidate_of(&self.node_facts(), self.group_facts(group, needed))
    }

    /// Returns the report that follows from these facts and from the health checks.
    fn candidate_of(&self, node: &NodeFacts, group: GroupFacts) -> Candidate {
        let mut candidate = Candidate::of(node, group);
        // The leader moves a group back to a node only after that node has been eligible for a while.
        if candidate.obstacle.is_none() {
            candidate.eligible_ms = self.eligibility.fault_free_ms();
        }
        candidate.set_problems(self.health.problems());
        candidate
    }

    /// Like [`Self::candidate_now`], after briefly waiting for transient obstacles to end.
    pub async fn candidate(&self, group: GroupId, needed: Revision) -> Candidate {
        let obstacles = self.node_facts().obstacles_for(&self.group_facts(group, needed));
        // A node that is ineligible anyway responds at once, so that it does not delay a takeover.
        if !obstacles.is_empty()
            && obstacles.iter().all(Obstacle::is_transient)
            && let Some(mut programmed) = self.programmed.clone()
        {
            let mut lease = self.lease.status();
            let ready = async {
                lease.wait_for(|lease| lease.settled).await.ok()?;
                programmed.wait_for(|programmed| *programmed >= needed).await.ok().map(drop)
            };
            // After a timeout, the report names the obstacle.
            let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, ready).await;
        }
        self.candidate_now(group, needed)
    }

    /// Returns what this node's checks have found.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let problems = self.health.problems().into_iter();
        problems
            .map(|problem| Problem { node: Some(self.config.name.clone()), ..problem })
            .collect()
    }

    /// Returns this node's status.
    #[must_use]
    pub fn status(&self) -> Status {
        // Borrow only once. A second borrow would deadlock with a writer that waits for the first.
        let lease = self.lease.status().borrow().clone();
        let now = clock::now();
        let state = self.store.state();
        let node_facts = self.node_facts();

        // A witness has no ports.
        let mut candidates = BTreeMap::new();
        let mut bytes = None;
        if let Some(plane) = &self.config.dataplane {
            for group in state.groups() {
                // Only the reader can judge the kernel's lag, since this node may not know the latest revision.
                let group_facts = self.group_facts(group.id, Revision(0));
                candidates.insert(group.id, self.candidate_of(&node_facts, group_facts));
            }
            // The host's interface counters have nothing to do with a simulated node.
            if let Some(simulated) = self.dataplane.as_deref().and_then(Dataplane::simulated_bytes)
            {
                bytes = Some((simulated.up, simulated.down));
            } else if !plane.access.is_empty() {
                bytes = port_bytes(&plane.access);
            }
        }

        let is_core_congested = self.eligibility.probe_results().borrow().is_core_congested;

        Status {
            is_core_congested,
            candidates,
            profile: Some(self.config.profile.to_string()),
            problems: self.problems(),
            applied: state.applied(),
            programmed: self.programmed.as_ref().map(|p| *p.borrow()),
            open: lease.open,
            additional_addresses: self.lease.paths().own_addresses(),
            paths: self.lease.paths().statuses(&state),
            // A hold lets this node forward for a group without a quorum. `extended` are the groups for which an
            // operator has ordered that, and `holds` gives the seconds that remain.
            extended: lease.forced.keys().copied().collect(),
            holds: lease.holds.iter().map(|(g, end)| (*g, end.since(now).as_secs())).collect(),
            no_quorum_since: *self.no_quorum_since.borrow(),
            ineligible: node_facts.obstacles().first().map(ToString::to_string),
            bytes,
            store_failure: self.store.failure().map(|failure| failure.reason),
            disk_fault: self.eligibility.has(Fault::Disk),
        }
    }

    /// Sends a request to node `to` and returns its response. A request to this node bypasses the network.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn request<R: PeerRequest>(
        &self,
        to: NodeId,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, RequestError> {
        let call = self.store.request(to, "node", request.encode()?);
        let response = tokio::time::timeout(timeout, call)
            .await
            .map_err(|_| RequestError::Timeout { node: to, timeout })??;
        Ok(serde_json::from_slice(&response)?)
    }

    /// Queries a node's eligibility for a group. For this node, no request is sent.
    ///
    /// # Errors
    /// The request failed.
    pub async fn query_candidate(
        &self,
        node: NodeId,
        group: GroupId,
        revision: Revision,
    ) -> Result<Candidate, RequestError> {
        if node == self.me {
            return Ok(self.candidate(group, revision).await);
        }
        self.request(
            node,
            &request::Candidate { group, revision },
            CATCH_UP_TIMEOUT + Duration::from_millis(100),
        )
        .await
    }
}
