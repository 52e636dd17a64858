//! Node-to-node requests outside Raft: their JSON wire format, response types and errors.

pub mod counters;
pub mod mappings;
pub mod pending_hosts;

use counters::Frame;
use model::{Epoch, GroupId, MoveReason, NodeId, Revision, SessionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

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
    /// To the owner of a session's group: how do you deal with its packets? Answered with a [`crate::subscribers::forwarding_status::ForwardingStatus`] or `null`.
    Serving {
        /// The session.
        session: SessionId,
    },
    /// What had these sessions carried, which have ended? Answered with a list of
    /// [`counters::Record`] of those that the node knows.
    LastCounts {
        /// The sessions.
        sessions: Vec<SessionId>,
    },
    /// From the owner of a group: what has become of the echoes that it sent.
    Echoes {
        /// Since it told last.
        echoes: Vec<counters::Echo>,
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
    /// [`pending_hosts::PendingHost`].
    Waiting {
        /// The group.
        group: GroupId,
    },
    /// From the owner of a group: which sources wait.
    WaitingTold(pending_hosts::PendingHostsReport),
    /// From a data node: ports that subscribers behind NAT have there. Answered with the number of the process.
    Mappings(mappings::MappingBatch),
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

/// A node's eligibility for a group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Candidate {
    /// The revision up to which its kernel is programmed.
    pub programmed: Revision,
    /// Why it is ineligible; `None` if it is eligible.
    pub refusal: Option<String>,
    /// Whether it can serve if no node is eligible.
    #[serde(default)]
    pub last_resort: bool,
    /// How long it has been free of faults, in ms. Older builds omit this.
    #[serde(default, rename = "fit_ms")]
    pub eligible_ms: u64,
}

/// A completed switchover.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Failover {
    /// The previous owner.
    pub from: Option<NodeId>,
    /// The new owner.
    pub to: NodeId,
    /// The new epoch.
    pub epoch: Epoch,
}

/// A node's status.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Status {
    /// Last applied revision.
    pub applied: Revision,
    /// The revision up to which its kernel is programmed; `None` without a data plane.
    pub programmed: Option<Revision>,
    /// Groups whose fence is open.
    pub open: BTreeMap<GroupId, Epoch>,
    /// Why it is ineligible for all groups; `None` if it is eligible.
    #[serde(default, rename = "unfit")]
    pub ineligible: Option<String>,
    /// Bytes received and sent by its access ports since they were created.
    #[serde(default, rename = "octets")]
    pub bytes: Option<(u64, u64)>,
}

#[cfg(test)]
mod frozen;
