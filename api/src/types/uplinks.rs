//! Multi-WAN: configured items, gateway health and the routing of flows.

use super::config::{
    InstanceConfig, LeakConfig, UplinkGatewayConfig, UplinkGroupConfig, UplinkMemberConfig,
    UplinkPolicyConfig,
};
use serde::{Deserialize, Serialize};
pub use status::uplinks::{
    FlowWay, GatewayEvent, GatewayHealth, GatewayHistory, GatewaySample, GatewayState, NodeUplinks,
    PreviewRequest, SlaWindow, UplinkFlow, UplinkFlowList,
};
use utoipa::{IntoParams, ToSchema};

/// Defines the response types for an item of the `uplinks` section and for a list of such items.
macro_rules! item {
    ($($what:literal: $one:ident($config:ty $(, $more:ident: $of:ty)?), $list:ident.$all:ident;)+) => {$(
        #[doc = $what]
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
        #[allow(clippy::derive_partial_eq_without_eq, reason = "one expansion has float fields")]
        pub struct $one {
            /// Unique ID.
            pub id: String,
            /// Configured values.
            #[serde(flatten)]
            pub config: $config,
            $(
                /// Health as seen by the active node of the first redundancy group.
                pub $more: $of,
            )?
        }

        /// All items of one type.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
        pub struct $list {
            /// Items sorted by ID; policies in evaluation order.
            pub $all: Vec<$one>,
            /// Number of entries.
            pub count: usize,
        }
    )+};
}

item! {
    "An uplink gateway.": UplinkGateway(UplinkGatewayConfig, health: GatewayHealth), UplinkGatewayList.gateways;
    "A group of gateways for failover or load balancing.": UplinkGroup(UplinkGroupConfig), UplinkGroupList.groups;
    "A routing policy.": UplinkPolicy(UplinkPolicyConfig), UplinkPolicyList.policies;
    "A routing instance.": Instance(InstanceConfig), InstanceList.instances;
    "A route leak between instances.": Leak(LeakConfig), LeakList.leaks;
}

/// Probe statistics query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct SlaQuery {
    /// Time range; default `24h`.
    #[param(inline)]
    pub window: SlaWindow,
}

/// The uplinks on all data nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct UplinkStatus {
    /// Entries, sorted by name.
    pub nodes: Vec<NodeUplinks>,
    /// Number of entries.
    pub count: usize,
}

/// The active gateways of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ActiveGateways {
    /// The reporting node: the active node of the first redundancy group.
    pub node: String,
    /// Gateway IDs; empty if all are down.
    pub gateways: Vec<String>,
}

/// Adds a gateway to a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UplinkMemberRequest {
    /// Gateway ID.
    pub gateway_id: String,
    /// Tier and weight in the group.
    #[serde(flatten)]
    pub member: UplinkMemberConfig,
}

/// Adds an interface to a routing instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct InstanceMemberRequest {
    /// Linux interface name.
    pub interface: String,
}

/// A new order of policies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicyOrder {
    /// Policy IDs in evaluation order. Omitted policies follow in their current order.
    pub policy_ids: Vec<String>,
}

/// Enables or disables a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicySwitch {
    /// Whether the policy is enabled.
    pub enabled: bool,
}

/// The routing tables of the instances.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RoutingTables {
    /// Number of possible values of `fib_number`.
    pub net_fibs: u32,
    /// The values in use.
    pub used: std::collections::BTreeSet<u32>,
}

/// The result of restarting a policy's flows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Migrated {
    /// Number of flows that the policy routed.
    pub killed: usize,
}
