//! The node context: the handles that all tasks of a member share, and requests to its peers.

use crate::clock;
use crate::config::{AccessConfig, Config};
use crate::eligibility::{Eligibility, Fault};
use crate::lease;
use crate::peer::{Candidate, PeerRequest, RequestError, Status, request};
use crate::supervisor::Tasks;
use dataplane::Dataplane;
use model::{GroupId, NodeId, Revision, UnixMs};
use raft_store::Store;

use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How long a candidate waits for its kernel to catch up before it reports itself ineligible.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(300);
/// Maximum kernel lag of a last-resort candidate, in Raft log entries: a few seconds on a busy cluster.
const LAG_MAX: u64 = 5_000;

/// Ineligibility reason of a data node whose data plane failed to open.
const NO_DATAPLANE: &str =
    "its data plane did not open; its log says why (TANDEM-DATAPLANE-FAILED)";
/// Ineligibility reason of a node that cannot open its fence yet.
const UNSETTLED: &str = "it learned the members less than a lease ago";
/// Ineligibility reason of a drained node, which remains a last resort.
const DRAINED: &str = "it is drained (`bngctl node undrain` ends that)";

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
    /// Names of the groups that have an access port on this node.
    pub served: Arc<Vec<String>>,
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
    pub fn is_first_owner(&self, state: &raft_store::State) -> bool {
        let lease = self.lease.status();
        let lease = lease.borrow();
        let is_served =
            |id: &GroupId| lease.promises.contains_key(id) || lease.open.contains_key(id);
        let first = state.groups().map(|group| group.id).find(is_served);
        first.is_some_and(|id| lease.open.contains_key(&id))
    }

    /// Returns whether this node can take over a group, after briefly waiting for its kernel to catch up.
    pub async fn candidate(&self, group: GroupId, revision: Revision) -> Candidate {
        let refuse = |programmed, why: &str| Candidate {
            programmed,
            refusal: Some(why.to_owned()),
            last_resort: false,
            eligible_ms: 0,
        };
        let Some(mut programmed) = self.programmed.clone() else {
            let is_witness = self.config.dataplane.is_none();
            let why = if is_witness { "a witness owns no group" } else { NO_DATAPLANE };
            return refuse(Revision(0), why);
        };
        let at = *programmed.borrow();
        let state = self.store.state();
        if !state.group(group).is_some_and(|g| self.served.contains(&g.name)) {
            return refuse(at, "no access port of the group on this node");
        }
        let ineligible = || {
            let why = self.eligibility.refusal()?;
            Some(Candidate { last_resort: self.eligibility.last_resort(), ..refuse(at, &why) })
        };
        if let Some(refusal) = ineligible() {
            return refusal;
        }
        if self.is_drained() {
            return Candidate { last_resort: true, ..refuse(at, DRAINED) };
        }
        let mut lease = self.lease.status();
        let ready = async {
            lease.wait_for(|l| l.settled).await.ok()?;
            programmed.wait_for(|p| *p >= revision).await.ok().map(|p| *p)
        };
        let ready = tokio::time::timeout(CATCH_UP_TIMEOUT, ready).await;
        // Programming the kernel may have raised a fault.
        if let Some(refusal) = ineligible() {
            return refusal;
        }
        match ready {
            Ok(Some(programmed)) => Candidate {
                programmed,
                refusal: None,
                last_resort: false,
                eligible_ms: self.eligibility.fault_free_ms(),
            },
            Ok(None) | Err(_) if !self.lease.status().borrow().settled => refuse(at, UNSETTLED),
            // A slightly lagging kernel may just be in a full resync and still forwards its sessions. A kernel far
            // behind may map addresses to the wrong subscribers.
            Ok(None) | Err(_) => Candidate {
                last_resort: at > Revision(0) && revision.0.saturating_sub(at.0) <= LAG_MAX,
                ..refuse(at, "the kernel is not programmed up to the group's revision")
            },
        }
    }

    /// Returns this node's status.
    #[must_use]
    pub fn status(&self) -> Status {
        // Borrow only once. A second borrow would deadlock with a writer that waits for the first.
        let lease = self.lease.status().borrow().clone();
        let now = clock::now();
        Status {
            applied: self.store.state().applied(),
            programmed: self.programmed.as_ref().map(|p| *p.borrow()),
            open: lease.open,
            additional_addresses: self.lease.paths().own_addresses(),
            paths: self.lease.paths().statuses(&self.store.state()),
            holds: lease.holds.iter().map(|(g, end)| (*g, end.since(now).as_secs())).collect(),
            no_quorum_since: *self.no_quorum_since.borrow(),
            ineligible: (self.eligibility.refusal())
                .or_else(|| self.is_drained().then(|| DRAINED.to_owned()))
                .or_else(|| (!lease.settled).then(|| UNSETTLED.to_owned())),
            bytes: self
                .config
                .dataplane
                .as_ref()
                .filter(|plane| !plane.access.is_empty() && platform::simulated().is_none())
                .and_then(|plane| port_bytes(&plane.access)),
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
