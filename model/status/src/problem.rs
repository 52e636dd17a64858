//! Health check results: conditions that need an operator.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The subject of a health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum HealthCheck {
    /// A node forwards for every group, and no other router uses its VRID.
    Forwarding,
    /// A majority of the voters works.
    Quorum,
    /// The stores and their disks.
    Disk,
    /// Every member responds and is in service, and every group has a standby.
    Redundancy,
    /// The access and core ports.
    Ports,
    /// The kernel, and the configuration that it is programmed with.
    Dataplane,
    /// The members have the same timer profile, and are fast enough for it.
    Timers,
    /// The members have the same data.
    Replicas,
    /// The RADIUS servers.
    Radius,
    /// The routes to the Internet, and the BGP and OSPF neighbours.
    Routing,
    /// The L2TP tunnels, and the core ports that carry them.
    L2tp,
    /// Room for new subscribers: addresses, port blocks, prefixes and sessions.
    Pools,
    /// The shared limits can keep their rates and their members' guarantees.
    Limits,
    /// The nodes' clocks.
    Clock,
    /// The age of the latest backup, and scheduled backups.
    Backups,
    /// Certificates and API keys.
    Certificates,
    /// The assignment log.
    AssignmentLog,
    /// Email, managed services and background tasks.
    Services,
    /// The SNMP agents and their trap receivers.
    Snmp,
    /// Operators' login by RADIUS.
    OperatorLogin,
    /// The flow collectors, and the samples for them.
    FlowExport,
    /// Access to the web console and the API.
    ApiAccess,
    /// A check of a newer release.
    #[serde(other)]
    Other,
}

impl HealthCheck {
    /// Returns the name in the API and in metrics.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Forwarding => "forwarding",
            Self::Quorum => "quorum",
            Self::Disk => "disk",
            Self::Redundancy => "redundancy",
            Self::Ports => "ports",
            Self::Dataplane => "dataplane",
            Self::Timers => "timers",
            Self::Replicas => "replicas",
            Self::Radius => "radius",
            Self::Routing => "routing",
            Self::L2tp => "l2tp",
            Self::Pools => "pools",
            Self::Limits => "limits",
            Self::Clock => "clock",
            Self::Backups => "backups",
            Self::Certificates => "certificates",
            Self::AssignmentLog => "assignment_log",
            Self::Services => "services",
            Self::Snmp => "snmp",
            Self::OperatorLogin => "operator_login",
            Self::FlowExport => "flow_export",
            Self::ApiAccess => "api_access",
            Self::Other => "other",
        }
    }

    /// Returns a warning of this check.
    #[must_use]
    pub fn warning(self, cause: impl Into<String>, next_step: impl Into<String>) -> Problem {
        Problem {
            id: String::new(),
            severity: ProblemSeverity::Warning,
            check: self,
            node: None,
            cause: cause.into(),
            next_step: next_step.into(),
            affects: Affected::Nobody,
            runs_out_at: None,
            acknowledgement: None,
        }
    }
}

/// How urgent a problem is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProblemSeverity {
    /// Subscribers are offline or cannot log in.
    Critical,
    /// Subscribers are served, but something needs attention.
    Warning,
}

impl ProblemSeverity {
    /// Returns the name in the API and in metrics.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
        }
    }
}

/// A condition that needs an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// Identifies the problem for an acknowledgement. The same cause always has the same ID, on every node.
    // The node that collects the cluster's problems fills it in, so that those of an older node have one too.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(example = "3fa85f64")]
    pub id: String,
    /// How urgent it is.
    pub severity: ProblemSeverity,
    /// The check that found it.
    pub check: HealthCheck,
    /// The node whose own checks found it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// A description of the fault. The text stays the same for as long as the problem lasts.
    #[schema(example = "bng2 has no IPv6 default route")]
    pub cause: String,
    /// Details, and what to do.
    pub next_step: String,
    /// The subscribers who lack service because of it.
    #[serde(default, skip_serializing_if = "Affected::is_unknown")]
    pub affects: Affected,
    /// When the resource is expected to run out, in Unix seconds. Only for something that runs out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runs_out_at: Option<u64>,
    /// Only for a warning that an operator has acknowledged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acknowledgement: Option<Acknowledgement>,
}

impl Problem {
    /// Makes the problem critical if `is_critical` holds. It then affects everybody, unless [`Self::affecting`] says
    /// otherwise.
    #[must_use]
    pub fn critical_if(mut self, is_critical: bool) -> Self {
        if is_critical {
            self.severity = ProblemSeverity::Critical;
            if self.affects == Affected::Nobody {
                self.affects = Affected::Everybody;
            }
        }
        self
    }

    /// Names the subscribers who lack service.
    #[must_use]
    pub fn affecting(self, affects: Affected) -> Self {
        Self { affects, ..self }
    }

    /// Returns whether this is a warning that an operator has acknowledged.
    #[must_use]
    pub fn is_acknowledged(&self) -> bool {
        self.acknowledgement.is_some()
    }
}

/// An operator's note that a warning is known. Until it ends, the warning raises no alert.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Acknowledgement {
    /// The ID of the warning.
    #[schema(example = "3fa85f64")]
    pub id: String,
    /// The cause of the warning.
    pub cause: String,
    /// Why the warning needs no action for now.
    pub reason: String,
    /// The user who acknowledged it.
    pub by: String,
    /// When that was, in Unix seconds.
    pub at: u64,
    /// When the acknowledgement ends, in Unix seconds.
    pub until: u64,
}

/// Request to acknowledge a warning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AcknowledgeRequest {
    /// Why the warning needs no action for now: one line of at most 200 characters.
    #[schema(example = "New NIC ordered, ticket 4711")]
    pub reason: String,
    /// Seconds until the acknowledgement ends; at most 90 days.
    #[schema(example = 604_800)]
    pub duration_s: u64,
}

/// The acknowledgements that have not ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AcknowledgementList {
    /// The acknowledgements, sorted by ID. The warning of one may have gone meanwhile.
    pub acknowledgements: Vec<Acknowledgement>,
    /// Number of entries.
    pub count: usize,
}

/// The subscribers whom a problem leaves without service, or keeps from logging in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Affected {
    /// No subscriber, for now.
    Nobody,
    /// Any subscriber.
    Everybody,
    /// The subscribers of a group.
    Group {
        /// Its name.
        group: String,
    },
    /// The subscribers on an access port.
    Port {
        /// The name of the port's group.
        group: String,
        /// The port's number.
        port: u16,
        /// Only those in these outer VLANs, where 0 is untagged. Absent for the whole port.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        vlans: Vec<u16>,
    },
    /// The subscribers of a pool.
    Pool {
        /// Its name.
        pool: String,
    },
    /// The subscribers who log in by RADIUS.
    RadiusLogins,
    /// The subscribers who come through L2TP tunnels.
    Tunnels,
    /// The node that found the problem runs another release.
    #[default]
    #[serde(other)]
    Unknown,
}

impl Affected {
    fn is_unknown(&self) -> bool {
        *self == Self::Unknown
    }

    /// Names the subscribers, as in "the subscribers of pool home"; `None` if there are none, or they are not known.
    #[must_use]
    pub fn describe(&self) -> Option<String> {
        match self {
            Self::Nobody | Self::Unknown => None,
            Self::Everybody => Some("any subscriber".to_owned()),
            Self::Group { group } => Some(format!("the subscribers of group {group}")),
            Self::Port { group, port, vlans } => {
                let some = if vlans.is_empty() { "" } else { "of some VLANs " };
                Some(format!("the subscribers {some}on port{port} of group {group}"))
            }
            Self::Pool { pool } => Some(format!("the subscribers of pool {pool}")),
            Self::RadiusLogins => Some("the subscribers who log in by RADIUS".to_owned()),
            Self::Tunnels => Some("the subscribers in L2TP tunnels".to_owned()),
        }
    }
}

/// The result of a check for one service.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "a node has a few dozen results")]
pub enum CheckResult {
    /// The service works. The text says what was tested.
    Good(String),
    /// The service does not work, or soon will not.
    Bad(Problem),
    /// There is no evidence either way, which is no fault. The text says what is not known, and why.
    Unknown(String),
}

/// The results of all health checks, and of the active ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Diagnosis {
    /// The problems, the most urgent first, without the acknowledged warnings.
    pub problems: Vec<Problem>,
    /// The warnings that an operator has acknowledged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub acknowledged: Vec<Problem>,
    /// The active checks that passed.
    pub notes: Vec<String>,
    /// The checks that could not be judged, for lack of evidence.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown: Vec<String>,
    /// The routes that the core router needs for the groups that have an active node.
    pub routes: Vec<CoreRoute>,
}

/// A route that the core router needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CoreRoute {
    /// The group that serves the network.
    pub group: String,
    /// The network.
    #[schema(example = "203.0.113.0/24")]
    pub network: String,
    /// The next hop. Absent on a routed core, where the nodes announce the network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "192.0.2.1")]
    pub via: Option<std::net::IpAddr>,
    /// The result of a probe through the router.
    pub return_path: ReturnPath,
}

/// The test result for a packet that the active node sent to one of its networks through the core router.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReturnPath {
    /// It came back to the group.
    Works,
    /// It came back to the node's own address, so the route would not follow a failover.
    ToOneNode,
    /// It did not come back.
    Missing,
    /// It was not tested: there is no default route through the core, its router does not answer or forwards no test packets, or
    /// multi-WAN is in use.
    #[serde(other)]
    NotTested,
}
