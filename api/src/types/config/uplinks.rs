//! Several ways out: routers that are probed, groups of them, and policies that say whose packets take which.

mod check;

use crate::types::firewall::IpVersion;
use ipnet::IpNet;
use model::firewall::PortRange;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use utoipa::ToSchema;

/// The instance that is always there: the main routing table.
pub const DEFAULT_INSTANCE: &str = "default";

/// The ways that subscribers' packets take out. Without a policy they take the routes of the machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UplinksConfig {
    /// Routers that lead out, by ids of your choice. Each data node probes them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub gateways: BTreeMap<String, UplinkGatewayConfig>,
    /// Gateways that stand in for each other, or share the load.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<String, UplinkGroupConfig>,
    /// Whose packets take which gateway, group or instance; by `priority` and then by id, the first that matches and has a way decides.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub policies: BTreeMap<String, UplinkPolicyConfig>,
    /// Routing tables besides the main one, which is called `default`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub instances: BTreeMap<String, InstanceConfig>,
    /// Destinations for which packets of one instance take the routes of another.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub leaks: BTreeMap<String, LeakConfig>,
}

/// How a gateway is asked whether it leads anywhere.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ProbeKind {
    /// A ping.
    #[default]
    Icmp,
    /// A connection, to port 443 unless you name another.
    Tcp,
    /// `GET /`, at port 80 unless you name another.
    Http,
    /// A question for the servers of the root zone, at port 53 unless you name another.
    Dns,
}

/// A router that leads out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UplinkGatewayConfig {
    /// What people call it.
    #[schema(max_length = 63)]
    pub name: String,
    /// Its address, IPv4 or IPv6, on a network of the data nodes.
    #[schema(max_length = 45, example = "10.254.0.253")]
    pub next_hop: String,
    /// `core`, or the Linux name of another interface. Subscribers behind NAT leave by the core alone.
    #[schema(max_length = 15)]
    pub interface: String,
    /// The instance whose default route it is.
    pub instance_id: String,
    /// How it is probed.
    pub monitor_kind: ProbeKind,
    /// An address behind it that probes go to; the gateway itself when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "198.51.100.1")]
    pub monitor_target: Option<IpAddr>,
    /// The port there.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub monitor_port: Option<u16>,
    /// For `http`, the status of the answer, or a text that its first 4 KiB have; any status below 400 when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 255)]
    pub monitor_expect: Option<String>,
    /// The DSCP of probes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 63)]
    pub dscp_tag: Option<u8>,
    /// Milliseconds between two probes.
    #[schema(minimum = 100, maximum = 60_000)]
    pub interval_ms: u32,
    /// Milliseconds after which a probe has failed.
    #[schema(minimum = 50, maximum = 10_000)]
    pub timeout_ms: u32,
    /// It is down after so many failures in a row.
    #[schema(minimum = 1, maximum = 100)]
    pub consec_fail_down: u32,
    /// It is up again after so many answers in a row, at the earliest.
    #[schema(minimum = 1, maximum = 100)]
    pub consec_ok_up: u32,
    /// It is down when more of the last 20 probes have failed, in percent.
    #[schema(maximum = 100)]
    pub loss_pct_down: u32,
    /// It comes back with no more loss than that; with more, one that is used has the state `warning`.
    #[schema(maximum = 100)]
    pub loss_pct_up: u32,
    /// It is down when the last 20 probes took longer on average, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latency_ms_down: Option<u32>,
    /// As `loss_pct_up`, for that time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latency_ms_up: Option<u32>,
    /// Seconds for which one that went down stays so at least.
    #[schema(maximum = 3600)]
    pub dampening_secs: u32,
    /// Its share of the load.
    #[schema(minimum = 1, maximum = 255)]
    pub weight: u32,
    /// Whether it is probed and used.
    pub enabled: bool,
}

impl Default for UplinkGatewayConfig {
    fn default() -> Self {
        Self {
            name: String::new(),
            next_hop: String::new(),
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

/// Which of the usable gateways of a group's best tier carry its packets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Sharing {
    /// One: that with the highest weight.
    #[default]
    Failover,
    /// All, by their weights.
    WeightedLb,
    /// The same, without those in the state `warning` while there are others.
    Adaptive,
    /// All alike.
    LoadBalance,
}

/// What stays with one gateway while several share the load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Sticky {
    /// The packets between two addresses.
    #[default]
    None,
    /// The same, and so each connection.
    FiveTuple,
    /// All packets of a subscriber. The kernel has one setting for it, so it holds for all routes of the machine.
    Src,
}

/// Gateways that stand in for each other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UplinkGroupConfig {
    /// What people call it.
    #[schema(max_length = 63)]
    pub name: String,
    /// Which gateways carry its packets.
    pub policy: Sharing,
    /// Whether packets return to a lower tier that is up again.
    pub preempt: bool,
    /// What stays with one gateway.
    pub sticky: Sticky,
    /// Milliseconds for which a gateway has to be up again before packets return to it. One that is down is left at once.
    #[schema(maximum = 3_600_000)]
    pub hysteresis_ms: u32,
    /// Its gateways, by their ids.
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
    /// A higher tier is used while no lower one has a gateway that is up.
    pub tier: u32,
    /// What its own weight is multiplied by.
    #[schema(minimum = 1, maximum = 255)]
    pub weight: u32,
}

impl Default for UplinkMemberConfig {
    fn default() -> Self {
        Self { tier: 1, weight: 1 }
    }
}

/// What packets carry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum UplinkProtocol {
    /// Anything.
    #[default]
    Any,
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
    /// ICMP of either IP version.
    Icmp,
}

/// Which packets take which way. With a protocol or ports in any policy, all packets of the node go through its IP stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UplinkPolicyConfig {
    /// What people call it.
    #[schema(max_length = 63)]
    pub name: String,
    /// Words about it.
    #[schema(max_length = 255)]
    pub description: String,
    /// Policies with a lower one come first.
    pub priority: u32,
    /// IP version.
    pub ip_version: IpVersion,
    /// Linux name of the interface that packets come in by; all access ports when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 15)]
    pub iface_in: Option<String>,
    /// `any`, an address or a network; of a subscriber behind NAT the private one.
    #[schema(max_length = 63, example = "100.64.0.0/16")]
    pub src_addr: String,
    /// The same for where they go.
    #[schema(max_length = 63)]
    pub dst_addr: String,
    /// What they carry.
    pub protocol: UplinkProtocol,
    /// Up to 8 ports or ranges, such as `443,8000-8100`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_port: Option<String>,
    /// As `src_port`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_port: Option<String>,
    /// Id of the gateway, group or instance that they take.
    pub target_id: String,
    /// The same for the time in which that has no way.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fallback_target_id: Option<String>,
    /// What stays with one gateway.
    pub sticky: Sticky,
    /// Whether it is in force.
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

/// A routing table of the kernel. It has the static routes with its number, and a default route through its gateways that are up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct InstanceConfig {
    /// What people call it.
    #[schema(max_length = 63)]
    pub name: String,
    /// Words about it.
    #[schema(max_length = 255)]
    pub description: String,
    /// The number of the table.
    #[schema(example = 100)]
    pub fib_number: u32,
    /// Linux names of interfaces whose packets take it, unless a policy says otherwise.
    #[schema(max_items = 16)]
    pub interfaces: BTreeSet<String>,
    /// Whether any packets take it.
    pub enabled: bool,
}

impl Default for InstanceConfig {
    fn default() -> Self {
        let (name, description, interfaces) = Default::default();
        Self { name, description, fib_number: 0, interfaces, enabled: true }
    }
}

/// Whether a leak has a way back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LeakDirection {
    /// What comes from its network in the other instance takes the routes of the first.
    #[default]
    Bidirectional,
    /// It has none.
    OneWay,
}

/// A destination for which packets of one instance take the routes of another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LeakConfig {
    /// What people call it.
    #[schema(max_length = 63)]
    pub name: String,
    /// The instance whose packets it is about.
    pub src_instance_id: String,
    /// The instance whose routes they take.
    pub dst_instance_id: String,
    /// Where they go: an address or a network.
    #[schema(max_length = 63, example = "192.0.2.0/24")]
    pub prefix: String,
    /// What they carry.
    pub protocol: UplinkProtocol,
    /// The ports that they go to, as in a policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ports: Option<String>,
    /// Whether it has a way back.
    pub direction: LeakDirection,
    /// Whether it is in force.
    pub enabled: bool,
}

impl Default for LeakConfig {
    fn default() -> Self {
        let (name, src_instance_id, dst_instance_id, prefix, protocol, ports, direction) =
            Default::default();
        let enabled = true;
        Self { name, src_instance_id, dst_instance_id, prefix, protocol, ports, direction, enabled }
    }
}

/// Packets, by what a policy or a leak says of them; what is `None` may be anything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Packets {
    /// IP version.
    pub version: IpVersion,
    /// What they carry.
    pub protocol: UplinkProtocol,
    /// Source and destination.
    pub networks: [Option<IpNet>; 2],
    /// The same.
    pub ports: [Option<PortRange>; 2],
}
