//! The typed peer requests.

use super::counters::{Ack, Echo, Frame, Record};
use super::mappings::MappingBatch;
use super::pending_hosts::{PendingHost, PendingHostsReport};
use super::{PeerRequest, Request, UplinkQuery};
use config::FieldError;
use model::{GroupId, MoveReason, NodeId, Revision, SessionId};
use serde::{Deserialize, Serialize};
use status::assignments::LookupPeriod;
use status::firewall::LoggedPacket;
use status::ids::{IdsEngine, IdsRuleList, RuleQuery};
use status::interface::InterfaceDetailList;
use status::radius::RadiusServerStatus;
use status::service::ServiceInfo;
use status::uplinks::{
    GatewayHealth, GatewayHistory, NodeUplinks, PreviewRequest, SlaWindow, UplinkFlowList,
};
use status::vpn::{IpsecState, TunnelStatus};
use std::collections::BTreeMap;

/// Queries a node's eligibility to take over a group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Candidate {
    /// The group.
    pub group: GroupId,
    /// The revision up to which its kernel must be programmed.
    pub revision: Revision,
}

/// Requests a planned switchover from the leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Failover {
    /// The group.
    pub group: GroupId,
    /// The target node; `None` selects the best one.
    pub to: Option<NodeId>,
    /// The reason to record. Older builds omit it.
    #[serde(default)]
    pub reason: MoveReason,
    /// Whether the target may serve less than the owner. Older builds omit and ignore it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// Requests that an owner give up its hold. The response is the revision up to which the hold may be ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReleaseHold {
    /// The group.
    pub group: GroupId,
    /// The revision of the hold, as the sender knows it.
    pub revision: Revision,
}

/// Lets a node forward without a quorum at an operator's request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExtendHold {
    /// The group.
    pub group: GroupId,
    /// The remaining duration. With 0, an extension ends.
    pub duration_s: u32,
    /// The operator.
    pub by: String,
}

/// Queries whether a node can replicate with another one now.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Hears {
    /// The other node.
    pub node: NodeId,
}

/// Queries the digest of a node's state. The response is `None` unless it runs this release and has one of the revisions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Digest {
    /// The revisions at which the sender has a state.
    pub revisions: Vec<Revision>,
    /// The sender's version.
    pub release: String,
}

/// Makes a node run its health checks now.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Checks {
    /// Whether to include those that send packets.
    pub is_active: bool,
}

/// Queries a node's status.
#[derive(Clone, Copy, Debug)]
pub struct Status;

/// Resyncs a data node's kernel with the replicated state, and responds when that is done.
#[derive(Clone, Copy, Debug)]
pub struct Resync;

/// Validates a whole configuration on a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DryRun {
    /// The configuration tree.
    pub tree: serde_json::Value,
    /// The revision to apply first: the sender's last applied one.
    pub revision: Revision,
}

/// Validates changes to the running configuration on a node. The response is `None` if the node needs a [`DryRun`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TryChanges {
    /// The changes to validate.
    pub changes: serde_json::Value,
    /// The version of the sender's running configuration.
    pub version: u64,
    /// The revision to apply first: the sender's last applied one.
    pub revision: Revision,
}

/// Lists a node's network interfaces.
#[derive(Clone, Copy, Debug)]
pub struct Interfaces;

/// Requests a join token with which a member that lost its store replaces itself.
#[derive(Clone, Copy, Debug)]
pub struct Rejoin;

/// Puts the sender's new addresses on record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeAddresses {
    /// Of the Raft transport.
    pub raft: std::net::SocketAddr,
    /// Of the quorum lease.
    pub lease: std::net::SocketAddr,
    /// Of the API.
    pub api: std::net::SocketAddr,
}

/// Requests the certificate and key of the cluster CA, in PEM, for a member that has just joined.
#[derive(Clone, Copy, Debug)]
pub struct ClusterCa;

/// Queries a session's quorum-confirmed counters from its owner.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Traffic {
    /// The session.
    pub session: SessionId,
}

/// Queries the final counters of ended sessions. The response omits unknown sessions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LastCounts {
    /// The sessions.
    pub sessions: Vec<SessionId>,
}

/// Tells a data node that a RADIUS server has rejected an IPoE host, so that it forgets the host's last reply.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ForgetReply {
    /// The host.
    pub attachment: model::Attachment,
    /// Its address, if it logs in at its first packet.
    pub address: Option<std::net::Ipv4Addr>,
}

/// Has a session's owner probe it, and end it if it is silent. The response is whether the node serves the session.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ProbeSession {
    /// The session.
    pub session: SessionId,
    /// The reason with which it ends.
    pub reason: model::DownReason,
}

/// Replicates LCP echo results from an owner.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Echoes {
    /// The echoes completed since the last report.
    pub echoes: Vec<Echo>,
}

/// Has the node that holds the NAS address send a RADIUS datagram. The response is the server's, if there is one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RadiusRelay {
    /// The RADIUS server.
    pub server: std::net::SocketAddr,
    /// The signed request.
    pub payload: Vec<u8>,
}

/// Searches a node's assignment log.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Assignments {
    /// The address.
    pub address: std::net::IpAddr,
    /// The port, if known.
    pub port: Option<u16>,
    /// The first second, in Unix time. Without it, only the newest file is searched.
    pub at: Option<u64>,
    /// The last second, if that is a later one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<u64>,
}

impl Assignments {
    /// Returns the request for a period, or for any time.
    #[must_use]
    pub fn new(address: std::net::IpAddr, port: Option<u16>, period: Option<LookupPeriod>) -> Self {
        let Some(LookupPeriod { first, last }) = period else {
            return Self { address, port, at: None, last: None };
        };
        Self { address, port, at: Some(first), last: if last > first { Some(last) } else { None } }
    }

    /// Returns the seconds that are asked for.
    #[must_use]
    pub fn period(&self) -> Option<LookupPeriod> {
        let first = self.at?;
        Some(LookupPeriod { first, last: self.last.unwrap_or(first) })
    }
}

/// Lists the files of a node's assignment log.
#[derive(Clone, Copy, Debug)]
pub struct AssignmentFiles;

/// A file of the assignment log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AssignmentFile {
    /// The first second that it covers, in Unix time.
    pub start: u64,
    /// The revision at its start.
    pub revision: Revision,
    /// The first second that it does not cover.
    pub until: u64,
    /// Its size.
    pub bytes: u64,
    /// How the node stores it.
    pub form: FileForm,
}

/// How a file of the assignment log is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileForm {
    /// The node's own, which may still grow.
    Plain,
    /// The node's own, finished.
    Compressed,
    /// A compressed copy of another node's.
    Copied,
}

/// Reads the next bytes of a listed file. The response is in Base64, and empty at the file's end.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct AssignmentBytes {
    /// The file.
    pub file: AssignmentFile,
    /// Where to begin.
    pub offset: u64,
}

/// Reads subscriber events that the sender does not have. The response has the next ones in the form of the API, and
/// is empty after the last.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SubscriberEvents {
    /// The ID of the last event that the sender has.
    pub after: String,
    /// The revision of the last event that it needs.
    pub until: Revision,
}

/// Queries a customer's 24-hour line history.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Line {
    /// The customer's accounting name.
    pub name: String,
}

/// Starts or continues a login trace, and fetches its new events.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Trace {
    /// Identifies the trace.
    pub id: u64,
    /// The subscriber's username or address.
    pub name: String,
    /// Whether to end the trace.
    pub is_last: bool,
}

/// Starts or continues a packet capture, and fetches its new frames.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Capture {
    /// Identifies the capture.
    pub id: u64,
    /// The subscriber's username or address.
    pub name: String,
    /// Bytes to keep of each frame.
    pub snap_bytes: u32,
    /// Whether to end the capture.
    pub is_last: bool,
}

/// Queries the next page of line histories. The page after the last one is empty.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Lines {
    /// The last name of the previous page.
    pub after: String,
}

/// Queries the next page of the lines' recent probes. The page after the last one is empty. Since level 14.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ProbedLines {
    /// The last key of the previous page.
    pub after: Option<super::probed_line::LineKey>,
}

/// Queries a session's forwarding state from its owner.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Forwarding {
    /// The session.
    pub session: SessionId,
}

/// Queries the load of a data node's shared limits.
#[derive(Clone, Copy, Debug)]
pub struct LimitLoads;

/// Lists the subscribers that a node recently refused.
#[derive(Clone, Copy, Debug)]
pub struct Refusals;

/// Queries the status of the RADIUS servers as seen from a node.
#[derive(Clone, Copy, Debug)]
pub struct RadiusServers;

/// Queries a node's counters of flow export.
#[derive(Clone, Copy, Debug)]
pub struct FlowExport;

/// Lists a group's pending hosts, from its owner.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PendingHosts {
    /// The group.
    pub group: GroupId,
}

/// Queries a node's firewall and NAT rule counters.
#[derive(Clone, Copy, Debug)]
pub struct RuleHits;

/// Lists the packets that a node's firewall rules logged, newest first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LoggedPackets {
    /// Maximum number of packets.
    pub limit: usize,
}

/// Queries a WireGuard tunnel's status. The response is `None` if it does not run on that node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Tunnel {
    /// The device name.
    pub name: String,
}

/// Queries the state of a node's IPsec tunnels, by ID.
#[derive(Clone, Copy, Debug)]
pub struct Ipsec;

/// Lists a node's managed services.
#[derive(Clone, Copy, Debug)]
pub struct Services;

/// Queries a node's routing neighbours and announcements.
#[derive(Clone, Copy, Debug)]
pub struct Routing;

/// Restarts a managed service. The response is whether it is installed, or `None` if the node does not manage it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RestartService {
    /// The service name.
    pub name: String,
}

/// Queries the status of a node's uplinks.
#[derive(Clone, Copy, Debug)]
pub struct UplinkStatus;

/// Queries a node's probe history of a gateway.
#[derive(Clone, Debug)]
pub struct UplinkHistory {
    /// The gateway.
    pub id: String,
    /// The period to return.
    pub window: SlaWindow,
}

/// Makes a node probe a gateway immediately.
#[derive(Clone, Debug)]
pub struct UplinkProbe {
    /// The gateway.
    pub id: String,
}

/// Lists a node's flows with the uplink that each uses.
#[derive(Clone, Debug)]
pub struct UplinkFlows {
    /// Policies to preview. If set, only the flows that they would move are listed.
    pub preview: Option<PreviewRequest>,
}

/// Makes a node forget the NAT translations of the subscribers whose flows a policy routes.
#[derive(Clone, Debug)]
pub struct UplinkMigrate {
    /// The policy's ID.
    pub policy: String,
}

/// Makes a node answer HTTP-01 challenges until their order has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeChallenges {
    /// The certificate's name.
    pub certificate: String,
    /// The revision at which the order began.
    pub revision: Revision,
    /// The key authorization for each token.
    pub tokens: BTreeMap<String, String>,
}

/// Queries the counters of a node's Suricata.
#[derive(Clone, Copy, Debug)]
pub struct IdsStatus;

/// Makes a node download its rule sets now.
#[derive(Clone, Copy, Debug)]
pub struct IdsReload;

/// Implements [`PeerRequest`] for each `request => response` pair.
macro_rules! responses {
    ($($request:ty => $response:ty,)*) => {
        $(impl PeerRequest for $request {
            type Response = $response;
        })*
    };
}

responses! {
    RadiusRelay => Option<Vec<u8>>,
    Assignments => status::assignments::NatHolders,
    AssignmentFiles => Vec<AssignmentFile>,
    AssignmentBytes => String,
    SubscriberEvents => serde_json::Value,
    Candidate => crate::verdict::Candidate,
    Failover => super::Failover,
    ReleaseHold => Revision,
    ExtendHold => (),
    Hears => bool,
    Checks => status::problem::Diagnosis,
    Digest => Option<super::Digest>,
    Status => super::Status,
    Resync => (),
    DryRun => Vec<FieldError>,
    TryChanges => Option<Vec<FieldError>>,
    Interfaces => InterfaceDetailList,
    Rejoin => String,
    ChangeAddresses => (),
    ClusterCa => (String, String),
    Traffic => Record,
    LastCounts => Vec<Record>,
    ForgetReply => (),
    ProbeSession => bool,
    Echoes => (),
    RadiusServers => Vec<RadiusServerStatus>,
    FlowExport => status::flow_export::FlowExporter,
    PendingHosts => Vec<PendingHost>,
    RuleHits => dataplane::RuleHits,
    LoggedPackets => Vec<LoggedPacket>,
    Tunnel => Option<TunnelStatus>,
    Ipsec => BTreeMap<String, IpsecState>,
    Services => Vec<ServiceInfo>,
    Routing => status::routing::Routing,
    RestartService => Option<bool>,
    Frame => Ack,
    PendingHostsReport => (),
    MappingBatch => u64,
    UplinkStatus => NodeUplinks,
    UplinkHistory => GatewayHistory,
    UplinkProbe => GatewayHealth,
    UplinkFlows => UplinkFlowList,
    UplinkMigrate => usize,
    IdsStatus => IdsEngine,
    RuleQuery => IdsRuleList,
    IdsReload => (),
    AcmeChallenges => (),
    Refusals => Vec<super::refusals::Refused>,
    Capture => super::capture::Packets,
    Forwarding => Option<super::forwarding::ForwardingStatus>,
    LimitLoads => super::limit_loads::Loads,
    Line => Option<super::line_history::Day>,
    Lines => Vec<(String, super::line_history::Day)>,
    ProbedLines => Vec<(super::probed_line::LineKey, super::probed_line::ProbedLine)>,
    Trace => Vec<status::trace::TraceEvent>,
    status::trace::RadiusTestRequest => status::trace::RadiusTest,
}

/// Implements the conversion of each request to its wire form.
macro_rules! wire_forms {
    ($($request:ty => |$value:pat_param| $wire:expr,)*) => {
        $(impl From<$request> for Request {
            fn from($value: $request) -> Self {
                $wire
            }
        })*
    };
}

wire_forms! {
    Trace => |request| Request::Trace(request),
    Capture => |request| Request::Capture(request),
    status::trace::RadiusTestRequest => |request| Request::RadiusTest(request),
    RadiusRelay => |request| Request::RadiusRelay(request),
    Assignments => |request| Request::Assignments(request),
    AssignmentFiles => |_| Request::AssignmentFiles,
    AssignmentBytes => |request| Request::AssignmentBytes(request),
    SubscriberEvents => |request| Request::SubscriberEvents(request),
    Candidate => |request| Request::Candidate(request),
    Failover => |request| Request::Failover(request),
    ReleaseHold => |request| Request::ReleaseHold(request),
    ExtendHold => |request| Request::ExtendHold(request),
    Checks => |request| Request::Checks(request),
    Hears => |request| Request::Hears(request),
    Digest => |request| Request::Digest(request),
    Status => |_| Request::Status,
    Resync => |_| Request::Resync,
    DryRun => |request| Request::DryRun(request),
    TryChanges => |request| Request::TryChanges(request),
    Interfaces => |_| Request::Interfaces,
    Rejoin => |_| Request::Rejoin,
    ChangeAddresses => |request| Request::ChangeAddresses(request),
    ClusterCa => |_| Request::ClusterCa,
    Frame => |request| Request::Counters(request),
    Traffic => |request| Request::Traffic(request),
    LastCounts => |request| Request::LastCounts(request),
    ForgetReply => |request| Request::ForgetReply(request),
    ProbeSession => |request| Request::ProbeSession(request),
    Echoes => |request| Request::Echoes(request),
    Line => |request| Request::Line(request),
    Lines => |request| Request::Lines(request),
    ProbedLines => |request| Request::ProbedLines(request),
    Forwarding => |request| Request::Forwarding(request),
    LimitLoads => |_| Request::LimitLoads,
    Refusals => |_| Request::Refusals,
    RadiusServers => |_| Request::RadiusServers,
    FlowExport => |_| Request::FlowExport,
    PendingHosts => |request| Request::PendingHosts(request),
    PendingHostsReport => |request| Request::PendingHostsReport(request),
    MappingBatch => |request| Request::Mappings(request),
    RuleHits => |_| Request::RuleHits,
    LoggedPackets => |request| Request::LoggedPackets(request),
    Tunnel => |request| Request::Tunnel(request),
    Ipsec => |_| Request::Ipsec,
    Services => |_| Request::Services,
    Routing => |_| Request::Routing,
    RestartService => |request| Request::RestartService(request),
    UplinkStatus => |_| UplinkQuery::Status.into(),
    UplinkHistory => |request| UplinkQuery::History(request.id, request.window).into(),
    UplinkProbe => |request| UplinkQuery::Probe(request.id).into(),
    UplinkFlows => |request| UplinkQuery::Flows(request.preview).into(),
    UplinkMigrate => |request| UplinkQuery::Migrate(request.policy).into(),
    IdsStatus => |_| Request::IdsStatus,
    RuleQuery => |request| Request::IdsRules(request),
    IdsReload => |_| Request::IdsReload,
    AcmeChallenges => |request| Request::AcmeChallenges(request),
    UplinkQuery => |about| Request::Uplinks { about },
}
