//! Cluster membership, status and failover. The API calls a group's active node its *owner*.

use model::{ClusterId, Epoch, Fence, GroupId, MacAddr, NodeId, NodeRole, Revision, Secret};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use utoipa::ToSchema;

/// The newly bootstrapped cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InitResponse {
    /// Cluster ID; also the issuer of its tokens.
    #[schema(value_type = String)]
    pub cluster_id: ClusterId,
    /// ID of this first node.
    #[schema(value_type = u64)]
    pub node_id: NodeId,
    /// The cluster's CA certificate, for clients to pin.
    pub ca_pem: String,
    /// SHA-256 fingerprint of the CA certificate, in hexadecimal.
    pub ca_fingerprint: String,
}

/// Request for a single-use join token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JoinTokenRequest {
    /// Lifetime of the token in seconds, 60 to 86400; default 3600.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 60, maximum = 86_400)]
    pub ttl_s: Option<u32>,
    /// Restrict the token to the node with this name; any node if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Role of the joining node, `data` or `witness`. Default: the role of the member it replaces, otherwise `data`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "data")]
    pub role: Option<NodeRole>,
    /// Replace the member called `name`, which is removed when the new node joins.
    #[serde(default)]
    pub replace: bool,
}

impl JoinTokenRequest {
    /// Default token lifetime.
    pub const TTL_DEFAULT_S: u32 = 3600;
    /// Minimum token lifetime.
    pub const TTL_MIN_S: u32 = 60;
    /// Maximum token lifetime.
    pub const TTL_MAX_S: u32 = 86_400;

    /// Returns the requested lifetime or the default.
    #[must_use]
    pub fn ttl_s(&self) -> u32 {
        self.ttl_s.unwrap_or(Self::TTL_DEFAULT_S)
    }
}

/// A single-use token that lets one node join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JoinToken {
    /// The ID under which the token is listed and can be revoked.
    #[serde(default)]
    pub id: String,
    /// Pass this to `bngctl cluster join` on the new node.
    #[schema(value_type = String)]
    pub token: Secret,
    /// Expiry time (Unix seconds).
    pub expires_at: u64,
}

/// Request that an uninitialised node join a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JoinRequest {
    /// A join token created on a member.
    #[schema(value_type = String)]
    pub token: Secret,
}

/// Result of a join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JoinResponse {
    /// The cluster that was joined.
    #[schema(value_type = String)]
    pub cluster_id: ClusterId,
    /// ID assigned to this node.
    #[schema(value_type = u64)]
    pub node_id: NodeId,
}

/// Admission request that a joining node sends to a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AdmitRequest {
    /// The secret part of the join token.
    #[schema(value_type = String)]
    pub token: Secret,
    /// Name of the joining node.
    pub name: String,
    /// Role of the node: `data` or `witness`.
    #[schema(value_type = String, example = "data")]
    pub role: NodeRole,
    /// Certificate signing request for the node's key.
    pub csr_pem: String,
    /// Address of its Raft transport.
    #[schema(value_type = String, example = "192.0.2.2:8444")]
    pub raft_addr: SocketAddr,
    /// UDP address for its quorum lease messages.
    #[schema(value_type = String, example = "192.0.2.2:8445")]
    pub lease_addr: SocketAddr,
    /// Address of its API.
    #[schema(value_type = String, example = "192.0.2.2:8443")]
    pub api_addr: SocketAddr,
}

/// Response to a successful admission request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AdmitResponse {
    /// Assigned node ID; IDs are never reused.
    #[schema(value_type = u64)]
    pub node_id: NodeId,
    /// Cluster ID.
    #[schema(value_type = String)]
    pub cluster_id: ClusterId,
    /// The cluster's CA certificate.
    pub ca_pem: String,
    /// The node's certificate, signed by the CA.
    pub cert_pem: String,
    /// All other members.
    pub peers: Vec<Member>,
}

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Member {
    /// Raft id.
    #[schema(value_type = u64)]
    pub id: NodeId,
    /// Name.
    pub name: String,
    /// `data` or `witness`.
    #[schema(value_type = String, example = "data")]
    pub role: NodeRole,
    /// Address of its Raft transport.
    #[schema(value_type = String)]
    pub raft_addr: SocketAddr,
    /// UDP address for its quorum lease messages.
    #[schema(value_type = String)]
    pub lease_addr: SocketAddr,
    /// Address of its API.
    #[schema(value_type = String)]
    pub api_addr: SocketAddr,
    /// Whether the node is a Raft voter; a learner only replicates the log.
    pub voter: bool,
}

impl Member {
    /// Converts a node of the replicated state.
    #[must_use]
    pub fn from_node(node: &model::Node, voter: bool) -> Self {
        Self {
            id: node.id,
            name: node.name.clone(),
            role: node.role,
            raft_addr: node.raft_addr,
            lease_addr: node.lease_addr,
            api_addr: node.api_addr,
            voter,
        }
    }
}

/// All members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberList {
    /// Members, sorted by ID.
    pub members: Vec<Member>,
    /// Number of entries.
    pub count: usize,
}

/// A node that was removed from the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RemovedMember {
    /// Unique ID.
    #[schema(value_type = u64)]
    pub id: NodeId,
    /// Name.
    pub name: String,
}

/// Raft state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RaftState {
    /// Leader with a quorum.
    Leader,
    /// Follows a leader.
    Follower,
    /// Is requesting votes in an election.
    Candidate,
    /// Replicates the Raft log but does not vote.
    Learner,
    /// Unreachable from the responding node, or its store has failed.
    Unknown,
}

impl fmt::Display for RaftState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Learner => "learner",
            Self::Unknown => "unknown",
        })
    }
}

/// Cluster status as seen by the responding node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterStatus {
    /// Cluster ID.
    #[schema(value_type = String)]
    pub cluster_id: ClusterId,
    /// Name of the Raft leader, if any.
    pub leader: Option<String>,
    /// Raft term.
    pub term: u64,
    /// Latest revision applied on the responding node.
    #[schema(value_type = u64)]
    pub revision: Revision,
    /// All members.
    pub nodes: Vec<NodeStatus>,
    /// All redundancy groups.
    pub groups: Vec<GroupStatus>,
    /// The problems that the health checks have found, the most urgent first, without the acknowledged warnings.
    #[serde(default)]
    pub problems: Vec<super::problem::Problem>,
    /// The warnings that an operator has acknowledged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub acknowledged: Vec<super::problem::Problem>,
}

/// Status of one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeStatus {
    /// Raft id.
    #[schema(value_type = u64)]
    pub id: NodeId,
    /// Name.
    pub name: String,
    /// `data` or `witness`.
    #[schema(value_type = String, example = "data")]
    pub role: NodeRole,
    /// Address of its API.
    #[schema(value_type = String)]
    pub api_addr: SocketAddr,
    /// Raft state.
    pub raft_state: RaftState,
    /// Whether the node is a Raft voter.
    pub voter: bool,
    /// Whether the responding node can reach it.
    pub reachable: bool,
    /// Last applied Raft log index, if known.
    pub applied: Option<u64>,
    /// Number of Raft log entries by which it trails the leader, if known.
    pub lag: Option<u64>,
    /// Whether the node is drained for maintenance.
    #[serde(default)]
    pub drained: bool,
    /// Bytes received on its access ports since they were created, if known.
    #[serde(default)]
    pub octets_in: Option<u64>,
    /// Bytes sent on its access ports since they were created, if known.
    #[serde(default)]
    pub octets_out: Option<u64>,
    /// Why its store has failed, and what to do; absent if it works. Such a node takes no part in Raft, but still
    /// votes on quorum leases and serves the groups that it is active for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_failure: Option<String>,
    /// Its network paths to the other members; empty if it is unreachable or runs a release without them.
    #[serde(default)]
    pub paths: Vec<super::cluster_path::PathStatus>,
}

/// Session counts of a group, by type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SessionCounts {
    /// PPPoE sessions.
    pub pppoe: u64,
    /// L2TP sessions.
    #[serde(default)]
    pub l2tp: u64,
    /// IPoE sessions with a DHCP lease.
    pub dhcp: u64,
    /// Static IPoE sessions.
    #[serde(rename = "static", default)]
    pub statics: u64,
}

impl SessionCounts {
    /// Returns the number of sessions of all types.
    #[must_use]
    pub fn total(&self) -> u64 {
        let Self { pppoe, l2tp, dhcp, statics } = self;
        pppoe + l2tp + dhcp + statics
    }
}

/// Status of one redundancy group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupStatus {
    /// Group ID.
    #[schema(value_type = u32)]
    pub id: GroupId,
    /// Name.
    pub name: String,
    /// Virtual router ID (VRID).
    pub vrid: u8,
    /// Virtual MAC address, which moves with the group on failover.
    #[schema(value_type = String, example = "00:00:5e:00:01:33")]
    pub virtual_mac: MacAddr,
    /// Name of the active node (the owner); null if the group has never had one.
    pub owner: Option<String>,
    /// Ownership epoch; increases with each takeover.
    #[schema(value_type = u64)]
    pub epoch: Epoch,
    /// Fence state of the active node, as known to the responding node.
    #[schema(value_type = Option<String>, example = "open")]
    pub fence: Option<Fence>,
    /// Revision of the last change to the group or one of its sessions.
    #[schema(value_type = u64)]
    pub revision: Revision,
    /// Session counts.
    pub sessions: SessionCounts,
    /// Other routers on the core network that use the same VRID, as seen by the responding node. Such a conflict causes
    /// packet loss.
    #[serde(default)]
    #[schema(value_type = Vec<String>, example = json!([]))]
    pub strangers: Vec<Ipv4Addr>,
    /// The hold that lets the active node forward without a quorum, if there is one.
    #[serde(default)]
    pub hold: Option<GroupHold>,
    /// Since when the active node has been forwarding without a quorum (Unix seconds); null if it is not.
    #[serde(default)]
    pub no_quorum_since: Option<u64>,
    /// Data nodes that can serve the group.
    pub nodes: Vec<GroupNodeStatus>,
}

/// A hold. The active node may forward without a quorum until it expires, and no other node takes over before that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupHold {
    /// Name of the node that has the hold.
    pub node: String,
    /// Seconds until it expires, unless the node renews it.
    pub remaining_s: u64,
}

/// Request to extend a hold while the cluster has no quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ExtendHoldRequest {
    /// How long the active node goes on forwarding, in seconds from now.
    #[schema(minimum = 1, maximum = 86_400)]
    pub duration_s: u32,
}

impl ExtendHoldRequest {
    /// Maximum of `duration_s`.
    pub const DURATION_MAX_S: u32 = 86_400;
}

impl ClusterStatus {
    /// Describes a missing quorum, and what to do. `None` while there is a leader.
    #[must_use]
    pub fn quorum_notice(&self) -> Option<String> {
        if self.leader.is_some() {
            return None;
        }
        let voters: Vec<&NodeStatus> = self.nodes.iter().filter(|node| node.voter).collect();
        // A node whose store has failed responds, but cannot take part in Raft.
        let down: Vec<&str> = voters
            .iter()
            .filter(|node| !node.reachable || node.store_failure.is_some())
            .map(|node| node.name.as_str())
            .collect();

        // With a majority of the voters up, there is either an election or a problem between the members.
        let has_majority = 2 * down.len() < voters.len();
        if has_majority || down.is_empty() {
            return Some(
                "There is no leader. If that lasts, check TCP port 7400 between the members."
                    .to_owned(),
            );
        }

        // Only one node of a pair votes, and the other node never takes over by itself.
        let is_pair = self.nodes.len() == 2 && voters.len() == 1;
        if is_pair && let [voter] = &down[..] {
            return Some(format!(
                "No quorum: {voter} is the only voter. Bring it back. If you know that it is down, `bngctl cluster recover` on the other node takes over."
            ));
        }

        let mut text = format!(
            "No quorum: a majority of the voters must work. Bring back {}.",
            down.join(" or ")
        );
        // A group whose fence is open is still forwarding, and needs no advice.
        for group in self.groups.iter().filter(|group| group.fence != Some(Fence::Open)) {
            text += &format!(
                " If you know that they are down, `bngctl group hold extend {}` resumes forwarding.",
                group.name
            );
        }
        Some(text)
    }
}

impl GroupStatus {
    /// Describes the group's hold or missing quorum, and what to do. `None` in normal operation.
    #[must_use]
    pub fn quorum_notice(&self) -> Option<String> {
        let group = &self.name;
        let Some(GroupHold { node, remaining_s }) = &self.hold else {
            // Without a hold, there is a notice only while the active node forwards without a quorum.
            return self.no_quorum_since.map(|_| {
                "Logins, changes and failover are impossible until a majority of the members works again.".to_owned()
            });
        };
        let extend = format!("if all of them are down, run `bngctl group hold extend {group}`");
        Some(match (self.fence, self.no_quorum_since) {
            (Some(Fence::Open), None) => format!(
                "{node} has a hold on {group}: if the quorum is lost, it goes on forwarding for {remaining_s} s. \
                 Bring the missing member back."
            ),
            (Some(Fence::Open), Some(_)) => format!(
                "{node} stops forwarding for {group} in {remaining_s} s. Bring another member back; {extend}."
            ),
            (Some(Fence::Shut), _) => {
                format!(
                    "The hold of {node} on {group} is over. Bring another member back; {extend}."
                )
            }
            (None, _) => format!(
                "{node} does not respond, and its hold delays the takeover of {group} by {remaining_s} s or more. \
                 If you know that it is down, run `bngctl group hold end {group}`, \
                 or `bngctl group hold extend {group}` if the quorum is lost too."
            ),
        })
    }
}

/// Readiness of one data node to take over a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupNodeStatus {
    /// Node name.
    pub name: String,
    /// Revision programmed into its kernel, if known.
    #[schema(value_type = Option<u64>)]
    pub programmed_revision: Option<Revision>,
    /// Whether the node could take over now.
    pub eligible: bool,
    /// Reason why the node is not eligible.
    pub reason: Option<String>,
    /// Why the node can serve only part of the group, such as an access port without carrier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shortfall: Option<String>,
    /// Whether the group has sessions on a port that does not work on this node.
    #[serde(default)]
    pub unserved_sessions: bool,
    /// Fence state, if known.
    #[schema(value_type = Option<String>, example = "shut")]
    pub fence: Option<Fence>,
}

/// All redundancy groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupList {
    /// Groups, sorted by ID.
    pub groups: Vec<GroupStatus>,
    /// Number of entries.
    pub count: usize,
}

/// Request for a planned failover.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FailoverRequest {
    /// Name of the node to make active; default: the best eligible node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// Move even to a node that fails its health checks or serves less.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// A committed failover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FailoverResponse {
    /// Group name.
    pub group: String,
    /// Previous active node.
    pub from: Option<String>,
    /// New active node.
    pub to: String,
    /// New ownership epoch.
    #[schema(value_type = u64)]
    pub epoch: Epoch,
    /// Milliseconds from the request to the commit.
    pub took_ms: u64,
}
