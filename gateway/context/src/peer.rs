//! Node-to-node requests outside Raft: their JSON wire format, response types and errors.
//!
//! Senders pass a [`PeerRequest`] to `NodeContext::request`, which returns its response type. Receivers match on
//! [`Request`]. The JSON is frozen for rolling upgrades, see `peer/frozen.rs`.

pub mod capture;
pub mod counters;
pub mod forwarding;
pub mod limit_loads;
pub mod line_history;
pub mod mappings;
pub mod pending_hosts;
pub mod probed_line;
pub mod refusals;
pub mod request;
pub mod up_then_down;

use crate::connectivity::Connectivity;
use crate::verdict::{Candidate, GroupFacts, Kernel, NodeFacts};
use model::{Epoch, GroupId, NodeId, Revision, UnixMs};
use raft_store::CallError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use status::uplinks::{PreviewRequest, SlaWindow};
use std::collections::BTreeMap;
use std::time::Duration;

/// A request to another node, tied to the type of its response.
pub trait PeerRequest: Clone + Into<Request> + Send + Sync {
    /// The body of a successful response.
    type Response: Serialize + DeserializeOwned + Send;

    /// Encodes the request for the wire.
    ///
    /// # Errors
    /// The request cannot be represented as JSON.
    fn encode(&self) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec::<Request>(&self.clone().into())
    }

    /// Encodes a response for the wire.
    ///
    /// # Errors
    /// The response cannot be represented as JSON.
    fn encode_response(response: &Self::Response) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(response)
    }
}

/// Error of a request to another node.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// The node did not respond in time.
    #[error("node {node} did not answer within {} ms", timeout.as_millis())]
    Timeout {
        /// The node.
        node: NodeId,
        /// The timeout that expired.
        timeout: Duration,
    },
    /// The node's release does not have this request.
    #[error("it runs an older release; upgrade it")]
    Unsupported,
    /// The node is unknown or unreachable, or it rejected the request.
    #[error(transparent)]
    Call(CallError),
    /// The request could not be encoded, or the response could not be decoded.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

impl From<CallError> for RequestError {
    /// A release responds to a request that it does not have with its parser's error.
    fn from(error: CallError) -> Self {
        if matches!(&error, CallError::Refused(why) if why.starts_with("unknown variant")) {
            Self::Unsupported
        } else {
            Self::Call(error)
        }
    }
}

/// Any request, as it appears on the wire.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Request {
    /// See [`request::Candidate`].
    Candidate(request::Candidate),
    /// See [`request::Failover`].
    Failover(request::Failover),
    /// See [`request::ReleaseHold`].
    ReleaseHold(request::ReleaseHold),
    /// See [`request::ExtendHold`].
    ExtendHold(request::ExtendHold),
    /// See [`request::Hears`].
    Hears(request::Hears),
    /// See [`request::Checks`].
    Checks(request::Checks),
    /// See [`request::Digest`].
    Digest(request::Digest),
    /// See [`request::Status`].
    Status,
    /// See [`request::Resync`].
    #[serde(rename = "recheck")]
    Resync,
    /// See [`request::DryRun`].
    DryRun(request::DryRun),
    /// See [`request::TryChanges`].
    TryChanges(request::TryChanges),
    /// See [`request::Interfaces`].
    Interfaces,
    /// See [`request::Rejoin`].
    #[serde(rename = "return")]
    Rejoin,
    /// See [`request::ChangeAddresses`].
    ChangeAddresses(request::ChangeAddresses),
    /// See [`request::ClusterCa`].
    #[serde(rename = "authority")]
    ClusterCa,
    /// Replicates session counters from an owner.
    Counters(counters::Frame),
    /// See [`request::Traffic`].
    Traffic(request::Traffic),
    /// See [`request::LastCounts`].
    LastCounts(request::LastCounts),
    /// See [`request::ForgetReply`].
    ForgetReply(request::ForgetReply),
    /// See [`request::ProbeSession`].
    ProbeSession(request::ProbeSession),
    /// See [`request::Echoes`].
    Echoes(request::Echoes),
    /// See [`request::Line`].
    Line(request::Line),
    /// See [`request::Lines`].
    Lines(request::Lines),
    /// See [`request::ProbedLines`].
    ProbedLines(request::ProbedLines),
    /// See [`request::Forwarding`].
    #[serde(rename = "serving")]
    Forwarding(request::Forwarding),
    /// See [`request::LimitLoads`].
    LimitLoads,
    /// See [`request::Refusals`].
    #[serde(rename = "refused")]
    Refusals,
    /// See [`request::RadiusServers`].
    #[serde(rename = "radius")]
    RadiusServers,
    /// See [`request::PendingHosts`].
    #[serde(rename = "waiting")]
    PendingHosts(request::PendingHosts),
    /// Replicates pending hosts from an owner.
    #[serde(rename = "waiting_told")]
    PendingHostsReport(pending_hosts::PendingHostsReport),
    /// Replicates CGNAT port mappings from a data node.
    Mappings(mappings::MappingBatch),
    /// See [`request::RadiusRelay`].
    RadiusRelay(request::RadiusRelay),
    /// Makes a test login at a RADIUS server.
    RadiusTest(status::trace::RadiusTestRequest),
    /// See [`request::Trace`].
    Trace(request::Trace),
    /// See [`request::Capture`].
    Capture(request::Capture),
    /// See [`request::Assignments`].
    Assignments(request::Assignments),
    /// See [`request::AssignmentFiles`].
    AssignmentFiles,
    /// See [`request::AssignmentBytes`].
    AssignmentBytes(request::AssignmentBytes),
    /// See [`request::SubscriberEvents`].
    SubscriberEvents(request::SubscriberEvents),
    /// See [`request::RuleHits`].
    #[serde(rename = "hits")]
    RuleHits,
    /// See [`request::LoggedPackets`].
    #[serde(rename = "logged")]
    LoggedPackets(request::LoggedPackets),
    /// See [`request::Tunnel`].
    Tunnel(request::Tunnel),
    /// See [`request::Ipsec`].
    Ipsec,
    /// See [`request::Services`].
    Services,
    /// See [`request::FlowExport`].
    FlowExport,
    /// See [`request::Routing`].
    Routing,
    /// See [`request::RestartService`].
    RestartService(request::RestartService),
    /// See [`request::IdsStatus`].
    IdsStatus,
    /// Searches the rules of a node's intrusion detection.
    IdsRules(status::ids::RuleQuery),
    /// See [`request::IdsReload`].
    IdsReload,
    /// See [`request::AcmeChallenges`].
    AcmeChallenges(request::AcmeChallenges),
    /// One of the multi-WAN requests.
    Uplinks {
        /// The request.
        about: UplinkQuery,
    },
}

/// The wire form of the multi-WAN requests.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UplinkQuery {
    /// See [`request::UplinkStatus`].
    Status,
    /// See [`request::UplinkHistory`].
    History(String, SlaWindow),
    /// See [`request::UplinkProbe`].
    Probe(String),
    /// See [`request::UplinkFlows`].
    Flows(Option<PreviewRequest>),
    /// See [`request::UplinkMigrate`].
    Migrate(String),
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

/// The digest of a node's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest {
    /// The revision of the state.
    pub revision: Revision,
    /// The hash of its snapshot encoding.
    pub sha256: [u8; 32],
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
    /// Its holds, each with the seconds that remain.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub holds: BTreeMap<GroupId, u64>,
    /// The groups whose hold an operator has extended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extended: Vec<GroupId>,
    /// Since when it has been forwarding without a Raft quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_quorum_since: Option<UnixMs>,
    /// Why it is ineligible for all groups; `None` if it is eligible.
    #[serde(default, rename = "unfit")]
    pub ineligible: Option<String>,
    /// Bytes received and sent by its access ports since they were created.
    #[serde(default, rename = "octets")]
    pub bytes: Option<(u64, u64)>,
    /// Why its store has failed; `None` if it works.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_failure: Option<String>,
    /// Whether its disk is slow, nearly full or read-only.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disk_fault: bool,
    /// Where it accepts cluster traffic besides its cluster address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub additional_addresses: Vec<std::net::IpAddr>,
    /// Its paths to the other members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<status::cluster_path::PathStatus>,
    /// A data node's report on itself for each group, whatever the lag of its kernel.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub candidates: BTreeMap<GroupId, Candidate>,
    /// Whether its core port is congested.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_core_congested: bool,
    /// Its timer profile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub profile: Option<String>,
    /// The results of its own health checks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<status::problem::Problem>,
}

impl Status {
    /// Returns the node's report on itself for a group.
    #[must_use]
    pub fn candidate(&self, group: GroupId) -> Candidate {
        if let Some(candidate) = self.candidates.get(&group) {
            return candidate.clone();
        }
        // The node does not know the group yet. Its other fields have most of the facts.
        let facts = GroupFacts {
            kernel: self.programmed.map_or(Kernel::Failed, Kernel::Programmed),
            needed: Revision(0),
            is_forwarding: self.open.contains_key(&group),
            connectivity: Connectivity::default(),
            core_address_holder: None,
        };
        let mut candidate = Candidate::of(&NodeFacts::default(), facts);
        if self.ineligible.is_some() {
            candidate.obstacle.clone_from(&self.ineligible);
        }
        candidate
    }
}

#[cfg(test)]
mod frozen;
