//! Groups, and their address pools.

use super::{Ipv6Config, LineRateConfig, RelayConfig, ReservationConfig, ServeConfig, is_default};
use crate::{Address, AddressRange, BitRate, Configuration, FieldError, InterfaceAddress, Section};
use model::{GroupService, Ipv4Range, Placement};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[
    Section::new("groups"),
    Section { errors: |config, _| rate_errors(config), ..Section::new("pools") },
    Section { level: 14, ..Section::new("pools.*.first_packet.=dhcp") },
];

/// A redundancy group: the unit of failover. The cluster assigns its ID, which never changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupConfig {
    /// Virtual router ID (VRID); unique among groups.
    #[schema(minimum = 1, maximum = 255)]
    pub vrid: u8,
    /// Virtual IP address on the core network, with prefix length. It moves with the group on failover. A single server
    /// may use its own address. With a routed core, use an address of a /31 that no link has.
    #[schema(value_type = String, example = "10.0.0.1/24")]
    pub core_address: InterfaceAddress,
    /// AC-Name in PADO and PADS.
    #[schema(min_length = 1, max_length = 64)]
    pub ac_name: String,
    /// Access protocols: `pppoe`, `dhcp` or both.
    #[schema(min_items = 1, max_items = 2)]
    pub services: Vec<ServiceName>,
    /// Names of the preferred active nodes, most preferred first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 16)]
    pub preferred: Vec<String>,
    /// Fail back to the most preferred node automatically after a failure. A manual failover is never reverted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub preempt: bool,
    /// Seconds for which the preferred node must be continuously eligible before failback.
    #[serde(default = "hold_down_s", skip_serializing_if = "is_hold_down")]
    #[schema(minimum = 1, maximum = 86_400)]
    pub hold_down_s: u32,
    /// Serve only these hosts, beside another gateway that serves the rest. Default: all hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serve: Option<ServeConfig>,
}

impl GroupConfig {
    /// Returns a group with the defaults of the other settings.
    #[must_use]
    pub fn new(
        vrid: u8,
        core_address: InterfaceAddress,
        ac_name: String,
        services: Vec<ServiceName>,
    ) -> Self {
        Self {
            vrid,
            core_address,
            ac_name,
            services,
            preferred: Vec::new(),
            preempt: false,
            hold_down_s: hold_down_s(),
            serve: None,
        }
    }
}

fn hold_down_s() -> u32 {
    Placement::HOLD_DOWN_S
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_hold_down(seconds: &u32) -> bool {
    *seconds == Placement::HOLD_DOWN_S
}

/// An access protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ServiceName {
    /// PPPoE.
    Pppoe,
    /// IPoE with DHCPv4.
    Dhcp,
}

impl From<ServiceName> for GroupService {
    fn from(service: ServiceName) -> Self {
        match service {
            ServiceName::Pppoe => Self::Pppoe,
            ServiceName::Dhcp => Self::Dhcp,
        }
    }
}

/// An address pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PoolConfig {
    /// Redundancy group that serves the pool.
    pub group: String,
    /// Access protocol that uses the pool.
    pub service: ServiceName,
    /// First and last address.
    #[schema(value_type = String, example = "100.64.0.2-100.64.255.254")]
    pub range: AddressRange,
    /// Further ranges. Those of a DHCP pool are in the gateway's network; those of a PPPoE pool may be anywhere.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 16)]
    pub extra_ranges: Vec<AddressRange>,
    /// Prefix length of the network.
    #[schema(minimum = 1, maximum = 32)]
    pub prefix_len: u8,
    /// Gateway address, outside the range. With `relays` it is the relaying router's address; otherwise the group
    /// answers for it.
    #[schema(value_type = String, example = "100.64.0.1")]
    pub gateway: Address,
    /// DNS servers; PPP clients receive the first two.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 4)]
    pub dns: Vec<Address>,
    /// DHCP lease time in seconds.
    #[serde(default = "lease_default_s")]
    #[schema(minimum = 10, maximum = 2_592_000)]
    pub lease_s: u32,
    /// CGNAT, for a pool of private addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nat: Option<NatConfig>,
    /// Default download rate for subscribers without their own, such as `100mbit` or `unlimited`. Without one there is no
    /// limit, but a pool cannot lose its rate or be added beside pools with rates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "100mbit")]
    pub rate_down: Option<BitRate>,
    /// Default upload rate, such as `20mbit`; otherwise as `rate_down`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "20mbit")]
    pub rate_up: Option<BitRate>,
    /// DHCP reservations, by address. The address must be in the pool's network.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reservations: BTreeMap<String, ReservationConfig>,
    /// IPv6 (dual stack) for the pool's subscribers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ipv6: Option<Ipv6Config>,
    /// Trusted DHCP relay agents, by their `giaddr`, for a pool whose network is behind routers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub relays: BTreeMap<String, RelayConfig>,
    /// The plan of sessions that have none of their own.
    #[serde(default, skip_serializing_if = "is_default")]
    pub plan: Option<String>,
    /// Take only subscribers for whom RADIUS, a plan or a customer record names this pool or one of its addresses.
    #[serde(default, skip_serializing_if = "is_default")]
    pub on_request: bool,
    /// Put the pool's sessions in the walled garden. Such a pool is never a default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restricted: bool,
    /// The pool that continues this one when it is full. It is used in no other way, unless it is named or selected.
    #[serde(default, skip_serializing_if = "is_default")]
    pub next: Option<String>,
    /// Take only subscribers in these outer VLANs, in preference to the default pools.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(example = "100-199,300", max_length = 1024)]
    pub vlans: String,
    /// Take only subscribers who ask for one of these PPPoE service names, in preference to the default pools.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(max_items = 16)]
    pub service_names: Vec<String>,
    /// Take only subscribers whose user name ends in `@` and one of these realms, in preference to the default pools.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(max_items = 16)]
    pub realms: Vec<String>,
    /// For a host that uses an address of a DHCP pool's network without a lease: `list` it as waiting, ask `radius`, or
    /// admit it as a `dhcp` client that has its lease from a former server.
    #[serde(default, skip_serializing_if = "is_default")]
    pub first_packet: FirstPacket,
    /// Stay below the rates that the access node reports for each line.
    #[serde(default, skip_serializing_if = "is_default")]
    pub line_rate: Option<LineRateConfig>,
    /// Let PPPoE subscribers use this DHCP pool too, after the group's PPPoE pools.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pppoe: bool,
    /// Declares that the other gateway does not use this pool's network, while the group has `serve`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub beside: bool,
}

impl PoolConfig {
    /// Returns a pool with the defaults of the other settings.
    #[must_use]
    pub fn new(
        group: String,
        service: ServiceName,
        range: AddressRange,
        prefix_len: u8,
        gateway: Address,
    ) -> Self {
        Self {
            group,
            service,
            range,
            extra_ranges: Vec::new(),
            prefix_len,
            gateway,
            dns: Vec::new(),
            lease_s: lease_default_s(),
            nat: None,
            rate_down: None,
            rate_up: None,
            reservations: BTreeMap::new(),
            ipv6: None,
            relays: BTreeMap::new(),
            plan: None,
            on_request: false,
            restricted: false,
            next: None,
            vlans: String::new(),
            service_names: Vec::new(),
            realms: Vec::new(),
            first_packet: FirstPacket::default(),
            line_rate: None,
            pppoe: false,
            beside: false,
        }
    }

    /// Returns its rate in one direction, if the operator has written one.
    #[must_use]
    pub fn rate(&self, direction: model::Direction) -> Option<&BitRate> {
        match direction {
            model::Direction::Down => self.rate_down.as_ref(),
            model::Direction::Up => self.rate_up.as_ref(),
        }
    }

    /// Returns whether it takes subscribers whom no pool selects, and for whom none is named.
    #[must_use]
    pub fn is_default(&self) -> bool {
        let has_selector =
            !(self.vlans.is_empty() && self.service_names.is_empty() && self.realms.is_empty());
        !(self.on_request || self.restricted || has_selector)
    }
}

/// The treatment of an unknown source address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum FirstPacket {
    /// It waits for an operator.
    #[default]
    List,
    /// RADIUS decides.
    Radius,
    /// It logs in as a DHCP client does, and keeps the address.
    Dhcp,
}

/// Checks the pools' rates. Their other settings are checked as they are converted to domain types.
fn rate_errors(config: &Configuration) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for (name, pool) in &config.pools {
        for (field, rate) in [("rate_down", &pool.rate_down), ("rate_up", &pool.rate_up)] {
            if let Some(error) = rate.as_ref().and_then(BitRate::error) {
                let at = super::path(&["pools", name, field]);
                errors.push(FieldError::new(at, error.to_string()));
            }
        }
    }
    errors
}

fn lease_default_s() -> u32 {
    3600
}

/// CGNAT with port block allocation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NatConfig {
    /// The public addresses: a range, a network or one address.
    #[schema(example = "203.0.113.0-203.0.113.63")]
    pub public: String,
    /// Number of ports in a subscriber's block.
    #[schema(minimum = 16, maximum = 32_768)]
    pub ports_per_block: u16,
    /// Number of further blocks that a subscriber may get when it runs out of ports.
    #[serde(
        default = "NatConfig::default_extra_blocks",
        skip_serializing_if = "NatConfig::is_default_extra_blocks"
    )]
    #[schema(maximum = 3, default = 1)]
    pub extra_blocks: u8,
    /// The highest port of any block. Default: 65535, or 32767 if `public` has the group's core address, whose other
    /// ports the nodes use themselves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1024, maximum = 65_535)]
    pub last_port: Option<u16>,
}

impl NatConfig {
    /// The block size that commands and forms propose. 63 subscribers then share an address.
    pub const USUAL_PORTS_PER_BLOCK: u16 = 1024;

    /// The last port below those that Linux chooses for its own connections by default.
    pub const SHARED_LAST_PORT: u16 = 32_767;

    /// Returns CGNAT with the defaults of the other settings.
    #[must_use]
    pub fn new(public: String, ports_per_block: u16) -> Self {
        Self {
            public,
            ports_per_block,
            extra_blocks: Self::default_extra_blocks(),
            last_port: None,
        }
    }

    /// Returns the default of `extra_blocks`. Without a further block, a busy household loses connections.
    #[must_use]
    pub const fn default_extra_blocks() -> u8 {
        1
    }

    fn is_default_extra_blocks(blocks: &u8) -> bool {
        *blocks == Self::default_extra_blocks()
    }

    /// Returns the public addresses, if they are valid.
    #[must_use]
    pub fn public_range(&self) -> Option<Ipv4Range> {
        let text = self.public.trim();
        // With host bits, a network could mean one address or all of it.
        if let Ok(net) = text.parse::<ipnet::Ipv4Net>()
            && net.trunc() == net
        {
            return Some(Ipv4Range::around(net.addr(), net.prefix_len()));
        }
        if let Ok(address) = text.parse::<Ipv4Addr>() {
            return Some(Ipv4Range::from(address));
        }
        text.parse().ok()
    }
}
