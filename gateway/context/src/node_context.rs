//! The node context: the handles that all tasks of a member share, and requests to its peers.
//!
//! A *group* is a set of subscribers that fails over as a unit. Its *owner*, or active node, forwards for it while a
//! majority of the voters renews its *quorum lease*, which keeps the *fence* in its kernel open. The Raft leader
//! chooses owners by the nodes' verdicts. A node without a *refusal* is eligible. A refusing node may still be a *last
//! resort*, which gets the group if no node is eligible. An *impaired* node may leave subscribers without service, so
//! that any eligible node is better. A *revision* is an index in the Raft log. A *planted* `Bug` is a deliberate fault
//! with which the simulation tests its own checks.

use crate::eligibility::{Eligibility, Fault};
use crate::health::Health;
use crate::node_config::{AccessConfig, Config};
use crate::peer::{Candidate, PeerRequest, RequestError, Status, request};
use crate::reach::Reach;
use crate::supervisor::Tasks;
use crate::{clock, lease};
use dataplane::Dataplane;
use model::{Group, GroupId, Node, NodeId, Revision, UnixMs};
use platform::Bug;
use raft_store::{State, Store};
use status::problem::Problem;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How long a candidate waits for its kernel to catch up before it reports itself ineligible.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(300);
/// Maximum kernel lag of a last-resort candidate, in Raft log entries: a few seconds on a busy cluster.
const LAG_MAX: u64 = 5_000;
/// A voter that answers no renewal for this long counts as cut off, although its connection has not timed out yet.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// Ineligibility reason of a data node whose data plane failed to open.
const NO_DATAPLANE: &str =
    "its data plane did not open; its log says why (TANDEM-DATAPLANE-FAILED)";
/// Ineligibility reason of a node that cannot open its fence yet.
const UNSETTLED: &str = "it learned the members less than a lease ago";
/// Ineligibility reason of a node whose kernel did not catch up in time.
const KERNEL_BEHIND: &str = "the kernel is not programmed up to the group's revision";
/// Ineligibility reason of a node that too few voters answer.
const NO_MAJORITY: &str = "it reaches no majority of the voters; see `bngctl cluster paths`";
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

    /// Returns the state of this node's access ports for a group.
    #[must_use]
    pub fn reach(&self, group: &Group) -> Reach {
        let ports = self.access_ports().filter(|port| port.group == group.name);
        let links = self.eligibility.links();
        let results = self.eligibility.probe_results();
        let mut reach = Reach::of(ports, &links.borrow(), &results.borrow(), clock::now());
        // A standby whose takeover would have to wait ranks below a standby that could forward at once.
        if group.owner != Some(self.me) && self.lease.status().borrow().is_announcing {
            let why = "it has just started or stalled, and would forward only in a few seconds";
            reach.suspected_fault.get_or_insert_with(|| why.to_owned());
        }
        reach
    }

    /// Returns the reason if the cluster has a leader, but this node could not get a quorum lease. With four or more voters the
    /// leader may go on hearing such a node, and would not replace it.
    pub fn missing_votes(&self) -> Option<String> {
        let silent = {
            let lease = self.lease.status();
            let lease = lease.borrow();
            // A node with an open fence is forwarding, so it lacks no votes for now.
            if !lease.open.is_empty() {
                return None;
            }
            lease.silent.clone()
        };
        let voters = lease::membership(&self.store.status().borrow().membership);
        if !self.store.has_leader() {
            return None;
        }
        let has_quorum = voters.has_quorum(|node| {
            let is_silent =
                silent.get(&node).is_some_and(|since| clock::now() >= *since + SILENCE_MAX);
            node == self.me || (self.lease.paths().is_connected(node) && !is_silent)
        });
        if has_quorum { None } else { Some(NO_MAJORITY.to_owned()) }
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

    /// Returns why `node` cannot serve a group, if its core address is another member's own.
    #[must_use]
    pub fn tie(&self, group: &Group, node: NodeId, state: &State) -> Option<String> {
        let address = group.core_address;
        let holder = self.holder(address, state).filter(|holder| holder.id != node)?;
        Some(format!("the core address {address} is the own address of {}", holder.name))
    }

    /// Returns this node's eligibility for a group, provided that its kernel catches up.
    pub(crate) fn local_verdict(&self, group: GroupId, programmed: Revision) -> Candidate {
        let state = self.store.state();
        let reach = state.group(group).map(|group| self.reach(group)).unwrap_or_default();
        let has_no_port =
            reach.working.is_empty() || (Bug::PortStopsNode.is_planted() && !reach.down.is_empty());
        let missing_votes = self.missing_votes();

        // This node cannot use a core address that is another member's own, not even as a last resort: that member's
        // kernel answers for the address too. A simulated node has no such addresses.
        if self.has_kernel()
            && let Some(group) = state.group(group)
            && let Some(why) = self.tie(group, self.me, &state)
        {
            return Candidate {
                programmed,
                refusal: Some(why),
                reach: Some(reach),
                impaired: true,
                ..Candidate::default()
            };
        }

        // A node with some working ports stays eligible. The leader compares the nodes' ports.
        let carrier_loss = if has_no_port { reach.carrier_loss() } else { None };
        let mut refusal = self
            .eligibility
            .refusal()
            .or_else(|| reach.refusal())
            .or(carrier_loss)
            .or_else(|| missing_votes.clone());
        // An operator drains a node for maintenance. A fault, if there is one, is reported instead.
        if refusal.is_none() && state.is_drained(self.me) {
            refusal = Some(DRAINED.to_owned());
        }
        // A silent port has carrier, but seems not to reach its subscribers. It may have been repaired unnoticed, so it
        // is worth a try as a last resort.
        let may_have_port = !has_no_port || !reach.silent.is_empty();
        Candidate {
            programmed,
            last_resort: refusal.is_some() && may_have_port && self.eligibility.last_resort(),
            // The leader moves a group back to a node only after that node has been eligible for a while.
            eligible_ms: if refusal.is_none() { self.eligibility.fault_free_ms() } else { 0 },
            impaired: has_no_port || missing_votes.is_some() || self.eligibility.is_impaired(),
            refusal,
            reach: Some(reach),
        }
    }

    /// Returns whether this node can take over a group, after briefly waiting for its kernel to catch up to `revision`.
    pub async fn candidate(&self, group: GroupId, revision: Revision) -> Candidate {
        let Some(mut programmed) = self.programmed.clone() else {
            let is_witness = self.config.dataplane.is_none();
            let why = if is_witness { "a witness owns no group" } else { NO_DATAPLANE };
            return Candidate {
                refusal: Some(why.to_owned()),
                impaired: true,
                ..Candidate::default()
            };
        };
        if self.eligibility.is_stopping() {
            return Candidate {
                refusal: Some("it is stopping".to_owned()),
                ..Candidate::default()
            };
        }

        // A node that is ineligible anyway responds at once, so that it does not delay a takeover.
        let at = *programmed.borrow();
        let verdict = self.local_verdict(group, at);
        if verdict.refusal.is_some() {
            return verdict;
        }

        // The kernel must have all of the group's sessions, and the lease must have *settled*: after a node has learned
        // the members, its fence stays closed for a while, since another owner may still act on a different membership.
        let mut lease = self.lease.status();
        let ready = async {
            lease.wait_for(|l| l.settled).await.ok()?;
            programmed.wait_for(|p| *p >= revision).await.ok().map(|p| *p)
        };
        let ready = tokio::time::timeout(CATCH_UP_TIMEOUT, ready).await;
        let ready = ready.ok().flatten();
        // Programming the kernel may have raised a fault.
        let verdict = self.local_verdict(group, ready.unwrap_or(at));
        if ready.is_some() || verdict.refusal.is_some() {
            return verdict;
        }

        let is_settled = self.lease.status().borrow().settled;
        let why = if is_settled { KERNEL_BEHIND } else { UNSETTLED };
        // A slightly lagging kernel may just be in a full resync and still forwards its sessions. A kernel far behind
        // may map addresses to the wrong subscribers. At revision 0 this process has not programmed the kernel yet.
        let last_resort =
            is_settled && at > Revision(0) && revision.0.saturating_sub(at.0) <= LAG_MAX;
        Candidate { refusal: Some(why.to_owned()), last_resort, eligible_ms: 0, ..verdict }
    }

    /// Returns what this node's checks have found.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let problems = self.health.problems().into_iter();
        problems
            .map(|problem| Problem { node: Some(self.config.name.clone()), ..problem })
            .collect()
    }

    /// Returns why this node is ineligible for all groups. `is_settled` is that of the lease status.
    fn ineligibility(&self, is_settled: bool) -> Option<String> {
        if let Some(why) = self.eligibility.refusal() {
            Some(why)
        } else if self.is_drained() {
            Some(DRAINED.to_owned())
        } else if !is_settled {
            Some(UNSETTLED.to_owned())
        } else {
            self.missing_votes()
        }
    }

    /// Returns this node's status.
    #[must_use]
    pub fn status(&self) -> Status {
        // Borrow only once. A second borrow would deadlock with a writer that waits for the first.
        let lease = self.lease.status().borrow().clone();
        let now = clock::now();
        let state = self.store.state();

        // A witness has no ports.
        let mut reach = BTreeMap::new();
        let mut bytes = None;
        if let Some(plane) = &self.config.dataplane {
            reach = state.groups().map(|group| (group.id, self.reach(group))).collect();
            // In the simulation, the host's interface counters have nothing to do with this node.
            if !plane.access.is_empty() && platform::simulated().is_none() {
                bytes = port_bytes(&plane.access);
            }
        }

        Status {
            reach,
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
            ineligible: self.ineligibility(lease.settled),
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
