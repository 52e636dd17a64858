//! Several ways out: what is set, how the gateways are, and which way flows take.

use super::config::{
    InstanceConfig, LeakConfig, UplinkGatewayConfig, UplinkGroupConfig, UplinkMemberConfig,
    UplinkPolicyConfig,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use utoipa::{IntoParams, ToSchema};

/// An item of the section `uplinks` with its id, and a list of them.
macro_rules! item {
    ($($what:literal: $one:ident($config:ty $(, $more:ident: $of:ty)?), $list:ident.$all:ident;)+) => {$(
        #[doc = $what]
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
        #[allow(clippy::derive_partial_eq_without_eq, reason = "one of them has fractions")]
        pub struct $one {
            /// Its id.
            pub id: String,
            /// What is set.
            #[serde(flatten)]
            pub config: $config,
            $(
                /// How it is for the owner of the first redundancy group.
                pub $more: $of,
            )?
        }

        /// All of their kind.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
        pub struct $list {
            /// By id; policies in the order in which they are asked.
            pub $all: Vec<$one>,
            /// How many.
            pub count: usize,
        }
    )+};
}

item! {
    "A router that leads out.": UplinkGateway(UplinkGatewayConfig, health: GatewayHealth), UplinkGatewayList.gateways;
    "Gateways that stand in for each other.": UplinkGroup(UplinkGroupConfig), UplinkGroupList.groups;
    "Which packets take which way.": UplinkPolicy(UplinkPolicyConfig), UplinkPolicyList.policies;
    "A routing table.": Instance(InstanceConfig), InstanceList.instances;
    "A destination that is reached through another instance.": Leak(LeakConfig), LeakList.leaks;
}

/// What probes say of a gateway.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum GatewayState {
    /// Nothing yet, or it is switched off. One that is on is used meanwhile.
    #[default]
    Unknown,
    /// It is good.
    Up,
    /// It is used, but loses probes or is slow.
    Warning,
    /// It is not used.
    Down,
}

impl GatewayState {
    /// Its word in the API.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Up => "up",
            Self::Warning => "warning",
            Self::Down => "down",
        }
    }
}

/// How a gateway is, by one node's last 20 probes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct GatewayHealth {
    /// Whether it is used.
    pub state: GatewayState,
    /// Mean time to an answer, in milliseconds.
    pub rtt_ms: Option<f64>,
    /// Mean difference between one such time and the next.
    pub jitter_ms: Option<f64>,
    /// How many have failed, in percent.
    pub loss_pct: Option<f64>,
    /// When the last one ended, in seconds since 1970.
    pub probed_at: Option<u64>,
    /// Why that one failed.
    pub problem: Option<String>,
}

/// A change of a gateway's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GatewayEvent {
    /// When, in seconds since 1970.
    pub at: u64,
    /// The state before.
    pub from: GatewayState,
    /// The state since.
    pub to: GatewayState,
    /// Why.
    pub reason: String,
}

/// The probes of a minute or an hour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct GatewaySample {
    /// When it began, in seconds since 1970.
    pub at: u64,
    /// How many.
    pub samples: u32,
    /// Mean time to an answer, in milliseconds.
    pub rtt_avg: Option<f64>,
    /// The time that 95 % of the answers took at most.
    pub rtt_p95: Option<f64>,
    /// The same for 99 %.
    pub rtt_p99: Option<f64>,
    /// Mean difference between one such time and the next.
    pub jitter_avg: Option<f64>,
    /// How many have failed, in percent.
    pub loss_pct: f64,
    /// For how long the gateway was used.
    pub up_seconds: u64,
}

/// What one node has seen of a gateway since it started, or since the gateway's address was changed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct GatewayHistory {
    /// That node: the owner of the first redundancy group.
    pub node: String,
    /// The last 100 changes of its state, the newest first.
    pub events: Vec<GatewayEvent>,
    /// Its probes, the oldest first.
    pub samples: Vec<GatewaySample>,
}

/// How far back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum SlaWindow {
    /// A day, by minutes.
    #[default]
    #[serde(rename = "24h")]
    Day,
    /// A week, by hours.
    #[serde(rename = "7d")]
    Week,
    /// 30 days, by hours.
    #[serde(rename = "30d")]
    Month,
}

/// Which probes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct SlaQuery {
    /// How far back; a day when absent.
    #[param(inline)]
    pub window: SlaWindow,
}

/// The uplinks as one data node has them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct NodeUplinks {
    /// Its name.
    pub node: String,
    /// The gateways that are on, by id.
    pub gateways: BTreeMap<String, GatewayHealth>,
    /// The gateways that carry the packets of each group.
    pub groups: BTreeMap<String, Vec<String>>,
    /// What is not in its kernel as it should be.
    pub problem: Option<String>,
}

/// The uplinks on all data nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct UplinkStatus {
    /// By name.
    pub nodes: Vec<NodeUplinks>,
    /// How many.
    pub count: usize,
}

/// The gateways that carry the packets of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ActiveGateways {
    /// For whom: the owner of the first redundancy group.
    pub node: String,
    /// Their ids; none when all are down.
    pub gateways: Vec<String>,
}

/// A gateway for a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UplinkMemberRequest {
    /// Its id.
    pub gateway_id: String,
    /// Its place there.
    #[serde(flatten)]
    pub member: UplinkMemberConfig,
}

/// An interface for an instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct InstanceMemberRequest {
    /// Its Linux name.
    pub interface: String,
}

/// A new order of policies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicyOrder {
    /// Ids of policies, the first to be asked first. Those that are left out follow in the order that they have.
    pub policy_ids: Vec<String>,
}

/// Whether a policy is to be in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicySwitch {
    /// On or off.
    pub enabled: bool,
}

/// The way that a flow takes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FlowWay {
    /// What has chosen it, as the configuration calls it, such as `policies.video`; absent for the routes of the machine.
    pub by: Option<String>,
    /// Ids of the gateways of which the kernel takes one; none where a static route or a route of the machine leads.
    pub gateways: Vec<String>,
    /// Number of the instance's routing table, where one is asked.
    pub fib_number: Option<u32>,
}

/// An IPv4 flow of a subscriber.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UplinkFlow {
    /// `tcp`, `udp`, `icmp`, or a number.
    pub protocol: String,
    /// The subscriber's end.
    #[schema(value_type = String)]
    pub src: SocketAddr,
    /// The far one.
    #[schema(value_type = String)]
    pub dst: SocketAddr,
    /// Octets both ways, where the kernel counts them.
    pub bytes: Option<u64>,
    /// Its way now.
    pub way: FlowWay,
    /// In a preview, its way then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub future_way: Option<FlowWay>,
}

/// Flows that data nodes know: those behind NAT, and all while there are firewall rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UplinkFlowList {
    /// At most 1,000 of each node.
    pub flows: Vec<UplinkFlow>,
    /// How many.
    pub count: usize,
    /// Whether there may be others: a node looks at 20,000, and may be silent.
    pub is_partial: bool,
}

/// Policies in the place of all that there are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PreviewRequest {
    /// By id.
    pub policies: BTreeMap<String, UplinkPolicyConfig>,
}
