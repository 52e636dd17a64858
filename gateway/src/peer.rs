//! Requests between nodes that are not Raft's: eligibility, planned switches, status.

pub mod counts;
pub mod mappings;
pub mod waiting;

use crate::clock;
use crate::config::{AccessConfig, Config};
use crate::eligibility::{Fault, Fitness};
use crate::lease;
use counts::Frame;
use dataplane::Dataplane;
use model::{Epoch, GroupId, MoveReason, NodeId, Revision, SessionId};
use raft_store::Store;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How long a candidate may wait for its own kernel to catch up before it says "not eligible".
const CATCH_UP: Duration = Duration::from_millis(300);
/// Entries of the log by which a kernel may be behind to serve when nobody better is there: some seconds of a busy cluster.
const BEHIND_MAX: u64 = 5_000;

/// Why a data node refuses whose packet side did not open.
const NO_PACKETS: &str = "its data plane did not open; its log says why (TANDEM-DATAPLANE-FAILED)";
/// Why a node that could not open its fence yet is no candidate.
const UNSETTLED: &str = "it learned the members less than a lease ago";
/// Why a node in maintenance is none, except when nobody is better.
const DRAINED: &str = "it is drained (`bngctl node undrain` ends that)";

/// A request to another node.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Request {
    /// Would you take this group, programmed at least up to this revision?
    Candidate {
        /// The group.
        group: GroupId,
        /// Its replicated revision.
        revision: Revision,
    },
    /// To the leader: move this group by plan.
    Failover {
        /// The group.
        group: GroupId,
        /// The target, or the best one.
        to: Option<NodeId>,
        /// Why. Earlier builds do not say, and then the log does not either.
        #[serde(default)]
        reason: MoveReason,
    },
    /// Would this configuration work on you, once you have applied everything up to `revision`?
    DryRun {
        /// The whole tree.
        tree: serde_json::Value,
        /// What the asking node had applied.
        revision: Revision,
    },
    /// The same of changes of what runs. The answer is `null` from a node that has to see the whole tree.
    TryChanges {
        /// The changes, as the configuration has them.
        changes: serde_json::Value,
        /// What runs on the asking node.
        version: u64,
        /// What it had applied.
        revision: Revision,
    },
    /// From the owner of a group: what its sessions have carried.
    Counters(Frame),
    /// To the owner of a session's group: what has it carried?
    Traffic {
        /// The session.
        session: SessionId,
    },
    /// To the owner of a session's group: how do you deal with its packets? Answered with a [`crate::subscribers::forwarding_status::Serving`] or `null`.
    Serving {
        /// The session.
        session: SessionId,
    },
    /// What had these sessions carried, which have ended? Answered with a list of
    /// [`counts::Record`] of those that the node knows.
    LastCounts {
        /// The sessions.
        sessions: Vec<SessionId>,
    },
    /// From the owner of a group: what has become of the echoes that it sent.
    Echoes {
        /// Since it told last.
        echoes: Vec<counts::Echo>,
    },
    /// What do you know of this customer's line? Answered with a [`crate::subscribers::line_history::Day`] or `null`.
    Line {
        /// What accounting calls it.
        name: String,
    },
    /// The same of the next customers. Answered with pairs of name and day; with none after the last.
    Lines {
        /// The last name so far.
        after: String,
    },
    /// How many packets has each of the operators' rules decided in your kernel? Answered with [`dataplane::RuleHits`].
    Hits,
    /// Which packets have rules logged there? Answered with a list of [`api::types::firewall::LoggedPacket`], the newest first.
    Logged {
        /// At most so many.
        limit: usize,
    },
    /// How is this tunnel? Answered with an [`api::types::vpn::TunnelStatus`], or `null` where it is not to be.
    Tunnel {
        /// Its device.
        name: String,
    },
    /// How are your tunnels of IPsec? Answered with an [`api::types::vpn::IpsecState`] for each id.
    Ipsec,
    /// Something about your ways out.
    Uplinks {
        /// What.
        about: AboutUplinks,
    },
    /// Whom have you refused? Answered with a list of [`crate::subscribers::access::Refused`].
    Refused,
    /// Which RADIUS servers answer you? Answered with a list of [`api::types::radius::RadiusServerStatus`].
    Radius,
    /// Which interfaces has your machine? Answered with an [`api::types::interface::InterfaceDetailList`].
    Interfaces,
    /// How are you?
    Status,
    /// To the owner of this group: which sources wait to be let in? Answered with a list of
    /// [`waiting::Waiting`].
    Waiting {
        /// The group.
        group: GroupId,
    },
    /// From the owner of a group: which sources wait.
    WaitingTold(waiting::Told),
    /// From a data node: ports that subscribers behind NAT have there. Answered with the number of the process.
    Mappings(mappings::Told),
    /// To a data node: compare your kernel with the replicated state, and answer when it holds it.
    Recheck,
    /// Which daemons of others run beside yours? Answered with a list of [`api::types::service::ServiceInfo`].
    Services,
    /// To a data node: start one of them anew. Answered with whether it is installed, or `null` where none runs.
    RestartService {
        /// Its section of the configuration.
        name: String,
    },
    /// From a member whose store is lost: a join token with which it takes its own place.
    Return,
    /// Certificate and key of the cluster's authority, for a member that has just joined.
    Authority,
}

/// What [`Request::Uplinks`] asks. The answers are types of [`api::types::uplinks`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AboutUplinks {
    /// How are they? `NodeUplinks`.
    Status,
    /// What have you seen of this gateway? `GatewayHistory`.
    History(String, api::types::uplinks::SlaWindow),
    /// Probe it now. `GatewayHealth`.
    Probe(String),
    /// Which way do your flows take, and would they with these policies? `UplinkFlowList`.
    Flows(Option<api::types::uplinks::PreviewRequest>),
}

/// Answer to [`Request::Candidate`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Candidate {
    /// Everything up to here is in its kernel.
    pub programmed: Revision,
    /// Why it would not take the group; `None` when it would.
    pub refusal: Option<String>,
    /// It would all the same when no other node is better.
    #[serde(default)]
    pub last_resort: bool,
    /// For how long nothing has kept it from owning groups, in ms, as far as it knows itself. Earlier builds do not say.
    #[serde(default)]
    pub fit_ms: u64,
}

/// Answer to [`Request::Failover`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Failover {
    /// The owner before.
    pub from: Option<NodeId>,
    /// The owner now.
    pub to: NodeId,
    /// Its epoch.
    pub epoch: Epoch,
}

/// Answer to [`Request::Status`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Status {
    /// Last applied revision.
    pub applied: Revision,
    /// Everything up to here is in the kernel; `None` on a witness, and without a data plane.
    pub programmed: Option<Revision>,
    /// Groups whose fence is open.
    pub open: BTreeMap<GroupId, Epoch>,
    /// Why this node would take no group; `None` when it would.
    #[serde(default)]
    pub unfit: Option<String>,
    /// Octets that the access ports have received and sent since they exist.
    #[serde(default)]
    pub octets: Option<(u64, u64)>,
}

/// What this node knows of itself.
#[derive(Clone)]
pub struct NodeContext {
    /// This node.
    pub me: NodeId,
    /// Replicated state.
    pub store: Store,
    /// The lease thread.
    pub lease: lease::Handle,
    /// Kernel progress; `None` without a data plane.
    pub programmed: Option<watch::Receiver<Revision>>,
    /// What keeps this node from owning groups.
    pub fitness: Fitness,
    /// Groups, by name, that have a port here.
    pub served: Arc<Vec<String>>,
    /// The node's own file.
    pub config: Arc<Config>,
    /// The packet side; `None` on a witness, and while it does not open.
    pub dataplane: Option<Arc<Dataplane>>,
}

/// Octets received and sent by these ports, of the network namespace of the calling thread.
fn octets(ports: &[AccessConfig]) -> Option<(u64, u64)> {
    let text = std::fs::read_to_string("/proc/thread-self/net/dev").ok()?;
    let mut sum = (0_u64, 0_u64);
    for line in text.lines() {
        let Some((name, counters)) = line.split_once(':') else { continue };
        if ports.iter().any(|port| port.interface == name.trim()) {
            // Eight counters of each direction, octets first.
            let mut numbers = counters.split_whitespace().map(|n| n.parse::<u64>().unwrap_or(0));
            sum.0 = sum.0.saturating_add(numbers.next()?);
            sum.1 = sum.1.saturating_add(numbers.nth(7)?);
        }
    }
    Some(sum)
}

impl NodeContext {
    /// Whether the settings of this machine are this node's to change: those below a simulated node are not.
    #[must_use]
    pub fn has_kernel(&self) -> bool {
        self.config.dataplane.as_ref().is_none_or(|plane| !plane.simulated)
    }

    /// Whether the log says that this node is in maintenance.
    #[must_use]
    pub fn is_drained(&self) -> bool {
        self.store.state().is_drained(self.me)
    }

    /// Whether this node would take a group now; waits a little for its kernel to catch up.
    pub async fn candidate(&self, group: GroupId, revision: Revision) -> Candidate {
        let refuse = |programmed, why: &str| Candidate {
            programmed,
            refusal: Some(why.to_owned()),
            last_resort: false,
            fit_ms: 0,
        };
        let Some(mut programmed) = self.programmed.clone() else {
            let is_witness = self.config.dataplane.is_none();
            let why = if is_witness { "a witness owns no group" } else { NO_PACKETS };
            return refuse(Revision(0), why);
        };
        let at = *programmed.borrow();
        let state = self.store.state();
        if !state.group(group).is_some_and(|g| self.served.contains(&g.name)) {
            return refuse(at, "no access port of the group on this node");
        }
        if let Some(why) = self.fitness.refusal() {
            return Candidate { last_resort: self.fitness.last_resort(), ..refuse(at, &why) };
        }
        if self.is_drained() {
            return Candidate { last_resort: true, ..refuse(at, DRAINED) };
        }
        let mut lease = self.lease.status();
        let ready = async {
            lease.wait_for(|l| l.settled).await.ok()?;
            programmed.wait_for(|p| *p >= revision).await.ok().map(|p| *p)
        };
        match tokio::time::timeout(CATCH_UP, ready).await {
            Ok(Some(programmed)) => Candidate {
                programmed,
                refusal: None,
                last_resort: false,
                fit_ms: self.fitness.lasts_ms(),
            },
            Ok(None) | Err(_) if !self.lease.status().borrow().settled => refuse(at, UNSETTLED),
            // It may just compare everything, which takes its time with many sessions; those that it has go on. But who has been
            // away for long knows others at their addresses.
            Ok(None) | Err(_) => Candidate {
                last_resort: at > Revision(0) && revision.0.saturating_sub(at.0) <= BEHIND_MAX,
                ..refuse(at, "the kernel is not programmed up to the group's revision")
            },
        }
    }

    /// This node's answer to [`Request::Status`].
    #[must_use]
    pub fn status(&self) -> Status {
        // Borrowed once: a second borrow waits for a writer that waits for the first one.
        let lease = self.lease.status().borrow().clone();
        Status {
            applied: self.store.state().applied(),
            programmed: self.programmed.as_ref().map(|p| *p.borrow()),
            open: lease.open,
            unfit: (self.fitness.refusal())
                .or_else(|| self.is_drained().then(|| DRAINED.to_owned()))
                .or_else(|| (!lease.settled).then(|| UNSETTLED.to_owned())),
            octets: self
                .config
                .dataplane
                .as_ref()
                .filter(|plane| !plane.access.is_empty())
                .and_then(|plane| octets(&plane.access)),
        }
    }

    /// Asks `to`, or this node itself without the network.
    ///
    /// # Errors
    /// The peer's words, or why it could not be asked.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        to: NodeId,
        request: &Request,
        within: Duration,
    ) -> Result<T, String> {
        let payload = serde_json::to_vec(request).map_err(|e| e.to_string())?;
        let answer = self.store.request(to, "node", payload);
        let octets = tokio::time::timeout(within, answer)
            .await
            .map_err(|_| format!("node {to} did not answer within {} ms", within.as_millis()))?
            .map_err(|e| e.to_string())?;
        serde_json::from_slice(&octets).map_err(|e| e.to_string())
    }

    /// [`Request::Candidate`] to any node, this one included.
    pub async fn ask_candidate(
        &self,
        node: NodeId,
        group: GroupId,
        revision: Revision,
    ) -> Result<Candidate, String> {
        if node == self.me {
            return Ok(self.candidate(group, revision).await);
        }
        self.ask(
            node,
            &Request::Candidate { group, revision },
            CATCH_UP + Duration::from_millis(100),
        )
        .await
    }
}

/// Notices at once when an interface loses its carrier: nobody can be served through it.
pub async fn watch_carrier(local: NodeContext) {
    /// Reading it is one system call per interface.
    const POLL: Duration = Duration::from_millis(10);
    let Some(dataplane) = local.dataplane.clone() else { return };
    loop {
        let down: Vec<String> =
            dataplane.carrier().into_iter().filter(|(_, up)| !up).map(|(name, _)| name).collect();
        let words =
            (!down.is_empty()).then(|| format!("no carrier on interface {}", down.join(", ")));
        if local.fitness.set(Fault::Carrier, words) {
            if down.is_empty() {
                tracing::info!(event = "TANDEM-CARRIER-BACK", "all interfaces have carrier");
            } else {
                tracing::warn!(event = "TANDEM-CARRIER-LOST", ?down, "an interface has no carrier");
            }
        }
        clock::until(Some(clock::now() + POLL)).await;
    }
}
