//! Multi-WAN configuration: monitored gateways, gateway groups, routing policies, instances and route leaks.

mod check;

use crate::firewall::IpVersion;
use crate::problems::too_many;
use crate::{Address, Section};
use ipnet::IpNet;
use model::firewall::PortRange;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    level: 8,
    is_host_specific: true,
    errors: |config, _| {
        let uplinks = &config.uplinks;
        let mut errors = uplinks.errors();
        errors.extend(too_many("uplinks.gateways", &uplinks.gateways, 32));
        errors.extend(too_many("uplinks.groups", &uplinks.groups, 32));
        errors.extend(too_many("uplinks.instances", &uplinks.instances, 32));
        errors.extend(too_many("uplinks.leaks", &uplinks.leaks, 32));
        errors.extend(too_many("uplinks.policies", &uplinks.policies, 100));
        errors
    },
    ..Section::new("uplinks")
}];

/// Name of the built-in routing instance: the main routing table.
pub const DEFAULT_INSTANCE: &str = "default";

/// Multi-WAN routing of subscriber traffic. Traffic that matches no policy uses the host's routes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UplinksConfig {
    /// Uplink gateways, by an ID of your choice. Every data node probes them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub gateways: BTreeMap<String, UplinkGatewayConfig>,
    /// Gateway groups for failover or load balancing, by ID.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<String, UplinkGroupConfig>,
    /// Routing policies, by ID. They are evaluated by `priority`, then by ID; the first match with a usable target
    /// applies.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub policies: BTreeMap<String, UplinkPolicyConfig>,
    /// Routing instances (additional routing tables), by ID. The main table is called `default`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub instances: BTreeMap<String, InstanceConfig>,
    /// Route leaks between instances, by ID.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub leaks: BTreeMap<String, LeakConfig>,
}

/// Type of health probe for a gateway.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ProbeKind {
    /// ICMP echo.
    #[default]
    Icmp,
    /// TCP connect; default port 443.
    Tcp,
    /// HTTP `GET /`; default port 80.
    Http,
    /// DNS query for the root name servers; default port 53.
    Dns,
}

/// An uplink gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UplinkGatewayConfig {
    /// Display name.
    #[schema(max_length = 63)]
    pub name: String,
    /// IPv4 or IPv6 next hop, on a network connected to the data nodes.
    #[schema(value_type = String, max_length = 45, example = "10.254.0.253")]
    pub next_hop: Address,
    /// `core`, or the Linux name of another interface. CGNAT traffic can leave only through `core`.
    #[schema(max_length = 15)]
    pub interface: String,
    /// Routing instance for which this gateway is the default route.
    pub instance_id: String,
    /// Probe type: `icmp` echo, `tcp` connect (port 443), `http` GET (port 80) or a `dns` query (port 53).
    pub monitor_kind: ProbeKind,
    /// Address to probe through the gateway; default: the gateway itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "198.51.100.1")]
    pub monitor_target: Option<IpAddr>,
    /// Port to probe; the default depends on `monitor_kind`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub monitor_port: Option<u16>,
    /// For `http`: the expected status code, or text expected in the first 4 KiB of the response. Default: any status
    /// below 400.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 255)]
    pub monitor_expect: Option<String>,
    /// DSCP value of the probes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 63)]
    pub dscp_tag: Option<u8>,
    /// Probe interval in milliseconds.
    #[schema(minimum = 100, maximum = 60_000)]
    pub interval_ms: u32,
    /// Probe timeout in milliseconds.
    #[schema(minimum = 50, maximum = 10_000)]
    pub timeout_ms: u32,
    /// Number of consecutive failed probes that mark the gateway down.
    #[schema(minimum = 1, maximum = 100)]
    pub consec_fail_down: u32,
    /// Minimum number of consecutive successful probes to mark it up again.
    #[schema(minimum = 1, maximum = 100)]
    pub consec_ok_up: u32,
    /// Mark the gateway down when the loss over the last 20 probes exceeds this percentage.
    #[schema(maximum = 100)]
    pub loss_pct_down: u32,
    /// Maximum loss, in percent, to mark it up again. A gateway in use with higher loss has the state `warning`.
    #[schema(maximum = 100)]
    pub loss_pct_up: u32,
    /// Mark the gateway down when the average latency of the last 20 probes exceeds this many milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latency_ms_down: Option<u32>,
    /// Maximum average latency, in milliseconds, to mark it up again. Works like `loss_pct_up`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latency_ms_up: Option<u32>,
    /// Minimum number of seconds that a failed gateway stays down.
    #[schema(maximum = 3600)]
    pub dampening_secs: u32,
    /// Load-balancing weight.
    #[schema(minimum = 1, maximum = 255)]
    pub weight: u32,
    /// Whether the gateway is probed and used.
    pub enabled: bool,
}

impl Default for UplinkGatewayConfig {
    fn default() -> Self {
        Self {
            name: String::new(),
            next_hop: Address::default(),
            interface: Self::CORE.to_owned(),
            instance_id: DEFAULT_INSTANCE.to_owned(),
            monitor_kind: ProbeKind::Icmp,
            monitor_target: None,
            monitor_port: None,
            monitor_expect: None,
            dscp_tag: None,
            interval_ms: 500,
            timeout_ms: 1000,
            consec_fail_down: 3,
            consec_ok_up: 5,
            loss_pct_down: 20,
            loss_pct_up: 5,
            latency_ms_down: None,
            latency_ms_up: None,
            dampening_secs: 10,
            weight: 1,
            enabled: true,
        }
    }
}

/// Load-sharing mode among the usable gateways of a group's best tier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Sharing {
    /// Use only the gateway with the highest weight.
    #[default]
    Failover,
    /// Use all gateways in proportion to their weights.
    WeightedLb,
    /// Like `weighted_lb`, but avoid gateways in the state `warning` while others are available.
    Adaptive,
    /// Use all gateways equally.
    LoadBalance,
}

/// Affinity: the traffic that stays on one gateway during load balancing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Sticky {
    /// Traffic between the same pair of addresses.
    #[default]
    None,
    /// Same as `none`, which already keeps each connection on one gateway.
    FiveTuple,
    /// All traffic of a subscriber. This is a global kernel setting and affects all multipath routes of the host.
    Src,
}

/// A group of gateways for failover or load balancing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UplinkGroupConfig {
    /// Display name.
    #[schema(max_length = 63)]
    pub name: String,
    /// Load sharing within the best tier: `failover` uses the gateway with the highest weight, `weighted_lb` all by
    /// weight, `adaptive` the same while avoiding those in the state `warning`, and `load_balance` all equally.
    pub policy: Sharing,
    /// Fail back to a lower tier when it recovers.
    pub preempt: bool,
    /// Affinity during load balancing. `none` and `five_tuple` keep each address pair on one gateway. `src` keeps each
    /// subscriber on one, and affects all multipath routes of the host.
    pub sticky: Sticky,
    /// Milliseconds for which a recovered gateway must stay up before traffic returns to it. Failover is immediate.
    #[schema(maximum = 3_600_000)]
    pub hysteresis_ms: u32,
    /// Member gateways, by gateway ID.
    pub members: BTreeMap<String, UplinkMemberConfig>,
}

impl Default for UplinkGroupConfig {
    fn default() -> Self {
        Self {
            name: String::new(),
            policy: Sharing::Failover,
            preempt: true,
            sticky: Sticky::None,
            hysteresis_ms: 2000,
            members: BTreeMap::new(),
        }
    }
}

/// A gateway within a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UplinkMemberConfig {
    /// Priority tier. A higher tier is used only while no lower tier has a gateway that is up.
    pub tier: u32,
    /// Multiplier for the gateway's own weight.
    #[schema(minimum = 1, maximum = 255)]
    pub weight: u32,
}

impl Default for UplinkMemberConfig {
    fn default() -> Self {
        Self { tier: 1, weight: 1 }
    }
}

/// IP protocol to match.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum UplinkProtocol {
    /// Any protocol.
    #[default]
    Any,
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
    /// ICMP or ICMPv6.
    Icmp,
}

/// A routing policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UplinkPolicyConfig {
    /// Display name.
    #[schema(max_length = 63)]
    pub name: String,
    /// Free-text description.
    #[schema(max_length = 255)]
    pub description: String,
    /// Evaluation order; lower values come first.
    pub priority: u32,
    /// IP version.
    pub ip_version: IpVersion,
    /// Linux name of the ingress interface; all access ports if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 15)]
    pub iface_in: Option<String>,
    /// Source: `any`, an address or a network. For CGNAT subscribers, use the private address.
    #[schema(format = "network", max_length = 63, example = "100.64.0.0/16")]
    pub src_addr: String,
    /// Destination: `any`, an address or a network.
    #[schema(format = "network", max_length = 63)]
    pub dst_addr: String,
    /// IP protocol.
    pub protocol: UplinkProtocol,
    /// Source ports: up to 8 ports or ranges, such as `443,8000-8100`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_port: Option<String>,
    /// Destination ports, in the same syntax as `src_port`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_port: Option<String>,
    /// ID of the gateway, group or instance for matching traffic.
    pub target_id: String,
    /// ID of the gateway, group or instance to use while the target is down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fallback_target_id: Option<String>,
    /// Affinity during load balancing. `none` and `five_tuple` keep each address pair on one gateway. `src` keeps each
    /// subscriber on one, and affects all multipath routes of the host.
    pub sticky: Sticky,
    /// Whether the policy is enabled.
    pub enabled: bool,
}

impl Default for UplinkPolicyConfig {
    fn default() -> Self {
        Self {
            name: String::new(),
            description: String::new(),
            priority: 100,
            ip_version: IpVersion::default(),
            iface_in: None,
            src_addr: "any".to_owned(),
            dst_addr: "any".to_owned(),
            protocol: UplinkProtocol::Any,
            src_port: None,
            dst_port: None,
            target_id: String::new(),
            fallback_target_id: None,
            sticky: Sticky::None,
            enabled: true,
        }
    }
}

/// A routing instance: a kernel routing table with the static routes for its number and a default route through those
/// of its gateways that are up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct InstanceConfig {
    /// Display name.
    #[schema(max_length = 63)]
    pub name: String,
    /// Free-text description.
    #[schema(max_length = 255)]
    pub description: String,
    /// Kernel routing table number.
    #[schema(example = 100)]
    pub fib_number: u32,
    /// Linux names of the interfaces whose ingress traffic uses this instance, unless a policy overrides it.
    #[schema(max_items = 16)]
    pub interfaces: BTreeSet<String>,
    /// Whether the instance is used.
    pub enabled: bool,
}

impl Default for InstanceConfig {
    fn default() -> Self {
        Self {
            name: String::new(),
            description: String::new(),
            fib_number: 0,
            interfaces: BTreeSet::new(),
            enabled: true,
        }
    }
}

/// Direction of a route leak.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LeakDirection {
    /// Return traffic from the prefix uses the routes of the source instance.
    #[default]
    Bidirectional,
    /// No return path.
    OneWay,
}

/// A route leak: traffic from one instance to a prefix uses the routes of another instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LeakConfig {
    /// Display name.
    #[schema(max_length = 63)]
    pub name: String,
    /// Instance that the traffic comes from.
    pub src_instance_id: String,
    /// Instance whose routes the traffic uses.
    pub dst_instance_id: String,
    /// Destination address or network.
    #[schema(format = "network", max_length = 63, example = "192.0.2.0/24")]
    pub prefix: String,
    /// IP protocol.
    pub protocol: UplinkProtocol,
    /// Destination ports, in the same syntax as in a policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ports: Option<String>,
    /// Whether return traffic is leaked too.
    pub direction: LeakDirection,
    /// Whether the leak is enabled.
    pub enabled: bool,
}

impl Default for LeakConfig {
    fn default() -> Self {
        Self {
            name: String::new(),
            src_instance_id: String::new(),
            dst_instance_id: String::new(),
            prefix: String::new(),
            protocol: UplinkProtocol::default(),
            ports: None,
            direction: LeakDirection::default(),
            enabled: true,
        }
    }
}

/// Match criteria of a policy or leak; `None` matches anything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PacketMatch {
    /// IP version.
    pub version: IpVersion,
    /// IP protocol.
    pub protocol: UplinkProtocol,
    /// Source and destination networks.
    pub networks: [Option<IpNet>; 2],
    /// Source and destination ports.
    pub ports: [Option<PortRange>; 2],
}
