//! Validation of groups and pools, and their conversion to domain types.
//!
//! A *group* is the unit of failover. Its *core address* is a virtual address on the core network that moves with it. A
//! *pool* holds a group's subscriber addresses. With CGNAT, each subscriber gets a *block* of ports on a public
//! address.
//!
//! `reject` and the other checks of `Validator` record an error and continue. Any recorded error fails the whole
//! configuration, so a function here may return `Some` for an invalid entry. It returns `None` only if a value that the
//! later checks need is unusable.

mod overlaps;

use super::{GroupConfig, NatConfig, PoolConfig};
use crate::ServeConfig;
use crate::validator::Validator;
use crate::{AddressRange, BitRate, InterfaceAddress};
use model::{ExtraBlock, GroupId, GroupService, Ipv4Range, NatPool, Pool, Rate, ServedHosts};
use overlaps::range_key;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Maximum number of groups in a cluster; each needs its own VRID.
pub const GROUPS_MAX: usize = 64;
/// Maximum number of pools.
pub const POOLS_MAX: usize = 256;
/// Maximum number of ranges in a pool, besides the first.
pub const EXTRA_RANGES_MAX: usize = 16;
/// Maximum length of the AC-Name, in bytes.
const AC_NAME_BYTES_MAX: usize = 64;
/// Maximum number of DNS servers per pool, to keep the DHCP option small.
pub const DNS_MAX: usize = 4;
/// Lease times that are accepted, in seconds.
const LEASE_S: std::ops::RangeInclusive<u32> = 10..=2_592_000;
/// Port block sizes that are accepted.
pub const PORTS_PER_BLOCK: std::ops::RangeInclusive<u16> = 16..=32_768;

/// A validated group. Its preferred nodes are names, not IDs, because they join later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupPlan {
    /// Group ID.
    pub id: GroupId,
    /// Name.
    pub name: String,
    /// Virtual router ID (VRID).
    pub vrid: u8,
    /// Virtual IP address on the core network.
    pub core_address: Ipv4Addr,
    /// Network prefix length of `core_address`.
    pub core_prefix_len: u8,
    /// Names of the preferred active nodes, most preferred first.
    pub preferred: Vec<String>,
    /// AC-Name in PADO and PADS.
    pub ac_name: String,
    /// The hosts that it serves; `None` for all.
    pub served_hosts: Option<Arc<ServedHosts>>,
    /// Access protocols.
    pub services: Vec<GroupService>,
}

/// A validated pool with its position in the request, for error paths.
struct IndexedPool {
    index: usize,
    pool: Pool,
}

impl Validator {
    /// Validates groups and pools, and numbers the groups from 1. Error paths have their positions, as in `pools[0].range`.
    pub fn network_plan(
        &mut self,
        groups: &[(&str, &GroupConfig)],
        pools: &[(&str, &PoolConfig)],
    ) -> (Vec<GroupPlan>, Vec<Pool>) {
        self.count("groups", groups.len(), 1..=GROUPS_MAX);
        self.count("pools", pools.len(), 0..=POOLS_MAX);
        let planned: Vec<_> = (groups.iter().take(GROUPS_MAX).enumerate())
            .filter_map(|(i, g)| self.group(i, *g))
            .collect();
        self.distinct("groups", "name", groups.iter().map(|(name, _)| Some(name)));
        self.distinct("groups", "vrid", groups.iter().map(|(_, g)| Some(g.vrid)));
        let core = groups.iter().map(|(_, g)| g.core_address.get().map(|core| core.addr()));
        self.distinct("groups", "core_address", core);
        let planned_pools: Vec<_> = (pools.iter().take(POOLS_MAX).enumerate())
            .filter_map(|(i, p)| {
                self.pool(i, *p, groups).map(|pool| IndexedPool { index: i, pool })
            })
            .collect();
        self.distinct("pools", "name", pools.iter().map(|(name, _)| Some(name)));
        self.overlaps(&planned, &planned_pools);
        self.ipv6_overlaps(&planned_pools);
        (planned, planned_pools.into_iter().map(|indexed| indexed.pool).collect())
    }

    fn group(&mut self, i: usize, (name, g): (&str, &GroupConfig)) -> Option<GroupPlan> {
        let at = |field: &str| format!("groups[{i}].{field}");
        self.name(&at("name"), name);
        if g.vrid == 0 {
            self.reject(at("vrid"), format!("{} is not 1 to 255", g.vrid));
        }
        let core = self.core_address(&at("core_address"), &g.core_address);
        self.text(&at("ac_name"), &g.ac_name, AC_NAME_BYTES_MAX);
        let mut served_hosts = None;
        match g.serve.as_ref().map(ServeConfig::plan) {
            Some(Ok(share)) => served_hosts = Some(Arc::new(share)),
            Some(Err((key, why))) => self.reject(at(&format!("serve.{key}")), why),
            None => {}
        }
        if g.services.is_empty() {
            self.reject(at("services"), "must name at least one service");
        }
        let services: Vec<_> = g.services.iter().map(|service| (*service).into()).collect();
        self.distinct(&at("services"), "", services.iter().map(|s| Some(*s)));
        for (k, node) in g.preferred.iter().enumerate() {
            self.name(&at(&format!("preferred[{k}]")), node);
        }
        self.distinct(&at("preferred"), "", g.preferred.iter().map(Some));

        // Give up only now, so that the errors of all fields are reported.
        let (core_address, core_prefix_len) = core?;
        if g.vrid == 0 {
            return None;
        }
        Some(GroupPlan {
            id: group_id(i),
            name: name.to_owned(),
            vrid: g.vrid,
            core_address,
            core_prefix_len,
            preferred: g.preferred.clone(),
            ac_name: g.ac_name.clone(),
            served_hosts,
            services,
        })
    }

    fn core_address(&mut self, path: &str, written: &InterfaceAddress) -> Option<(Ipv4Addr, u8)> {
        let text = written.as_str();
        let Some(core) = written.ipv4() else {
            self.reject(path, format!("{text:?} is not an address with a prefix length"));
            return None;
        };
        let len = core.prefix_len();
        if !(8..=31).contains(&len) {
            self.reject(path, format!("the prefix length of {text:?} is not 8 to 31"));
            return None;
        }
        let host = self.host(path, &core.addr().into())?;
        // Both addresses of a /31 are host addresses (RFC 3021).
        if len <= 30 && is_network_or_broadcast(host, len) {
            self.reject(path, format!("{host} is the network or broadcast address of its /{len}"));
            return None;
        }
        Some((host, len))
    }

    fn range(&mut self, path: &str, written: &AddressRange) -> Option<Ipv4Range> {
        if written.get().is_none() {
            self.reject(path, format!("{:?} is not an address range first-last", written.as_str()));
        }
        written.get()
    }

    /// Validates the pool at position `i` and converts it. Its reservations, relay agents and other options are added
    /// later, by `Configuration::plan`.
    fn pool(
        &mut self,
        i: usize,
        (name, p): (&str, &PoolConfig),
        groups: &[(&str, &GroupConfig)],
    ) -> Option<Pool> {
        let at = |field: &str| format!("pools[{i}].{field}");
        self.name(&at("name"), name);
        let group = groups.iter().position(|(name, _)| *name == p.group);
        match group {
            None => self.reject(at("group"), format!("there is no group {:?}", p.group)),
            // Static hosts that log in at their first packet need no DHCP server.
            Some(_) if p.first_packet == crate::FirstPacket::Radius => {}
            Some(g) if !groups[g].1.services.contains(&p.service) => {
                self.reject(at("service"), format!("is not a service of group {}", p.group));
            }
            Some(_) => {}
        }

        let range = self.range(&at("range"), &p.range);
        self.count(&at("extra_ranges"), p.extra_ranges.len(), 0..=EXTRA_RANGES_MAX);
        // Entries beyond the maximum have just been reported, and are not parsed. `range_key` counts `range` as number
        // 0.
        let extra_ranges: Vec<_> = (p.extra_ranges.iter().take(EXTRA_RANGES_MAX).enumerate())
            .map(|(k, text)| self.range(&at(&range_key(k + 1)), text))
            .collect();
        let gateway = self.host(&at("gateway"), &p.gateway);
        let has_valid_prefix_len = (8..=32).contains(&p.prefix_len);
        if !has_valid_prefix_len {
            self.reject(at("prefix_len"), format!("{} is not 8 to 32", p.prefix_len));
        }

        self.count(&at("dns"), p.dns.len(), 0..=DNS_MAX);
        let dns = (p.dns.iter().take(DNS_MAX).enumerate())
            .filter_map(|(k, d)| self.host(&at(&format!("dns[{k}]")), d))
            .collect();
        if !LEASE_S.contains(&p.lease_s) {
            let (low, high) = LEASE_S.into_inner();
            self.reject(at("lease_s"), format!("{} is not {low} to {high}", p.lease_s));
        }

        let nat = match &p.nat {
            None => None,
            Some(nat) => Some(self.nat(&at("nat"), nat, group.map(|g| groups[g].1))?),
        };
        // The pool's options record whether a rate of 0 was written. An invalid rate is reported
        // separately, by `rate_errors` in `pool.rs`.
        let down_bps = p.rate_down.as_ref().and_then(BitRate::get).unwrap_or(0);
        let up_bps = p.rate_up.as_ref().and_then(BitRate::get).unwrap_or(0);
        let ipv6 = p.ipv6.as_ref().map(|ipv6| ipv6.plan().map(Box::new)).transpose();
        if let Err(error) = &ipv6 {
            self.reject(format!("{}.{}", at("ipv6"), error.path), error.message.clone());
        }

        // Each early return below is for an error that has been reported above. The pool is then left out of
        // `pool_network` and of the checks for overlaps.
        let group = group_id(group?);
        if !has_valid_prefix_len {
            return None;
        }
        let pool = Pool {
            name: name.to_owned(),
            group,
            service: p.service.into(),
            range: range?,
            prefix_len: p.prefix_len,
            gateway: gateway?,
            dns,
            lease_s: p.lease_s,
            nat,
            rate: Rate { down_bps, up_bps },
            reservations: imbl::OrdMap::new(),
            ipv6: ipv6.ok()?,
            relays: BTreeMap::new(),
            options: model::PoolOptions {
                extra_ranges: extra_ranges.into_iter().collect::<Option<_>>()?,
                ..Default::default()
            },
        };
        self.pool_network(i, &pool);
        Some(pool)
    }

    /// Checks that a pool's range, gateway and network are consistent.
    fn pool_network(&mut self, i: usize, pool: &Pool) {
        // Any address of a range can be given to a subscriber.
        if let Some(range) = pool.ranges().find(|range| range.contains(pool.gateway)) {
            self.reject(format!("pools[{i}].gateway"), format!("is inside the range {range}"));
        }
        match pool.service {
            // A PPP link has two ends and no subnet: RFC 1332 gives each end an address.
            GroupService::Pppoe => {}
            GroupService::Dhcp => {
                let len = pool.prefix_len;
                if len > 30 {
                    let text = format!(
                        "/{len} has no room for a DHCP client and its gateway; the maximum is 30"
                    );
                    self.reject(format!("pools[{i}].prefix_len"), text);
                    return;
                }
                // A DHCP client reaches its gateway directly, so both must be in one subnet.
                let network = Ipv4Range::around(pool.gateway, len);
                for (k, range) in pool.ranges().enumerate() {
                    let has_only_hosts = [range.first, range.last]
                        .into_iter()
                        .all(|end| network.contains(end) && !is_network_or_broadcast(end, len));
                    if !has_only_hosts {
                        let text = format!(
                            "is outside the host addresses of the gateway's network {network}"
                        );
                        self.reject(format!("pools[{i}].{}", range_key(k)), text);
                    }
                }
            }
        }
    }

    /// Validates a pool's CGNAT and converts it. `group` is `None` if the pool names an unknown group.
    fn nat(&mut self, path: &str, nat: &NatConfig, group: Option<&GroupConfig>) -> Option<NatPool> {
        let public = nat.public_range();
        if public.is_none() {
            let text =
                format!("{:?} is not an address, a network or a range first-last", nat.public);
            self.reject(format!("{path}.public"), text);
        }
        let ports_per_block = nat.ports_per_block;
        let has_valid_block_size = PORTS_PER_BLOCK.contains(&ports_per_block);
        if !has_valid_block_size {
            let (low, high) = PORTS_PER_BLOCK.into_inner();
            let text = format!("{ports_per_block} is not {low} to {high}");
            self.reject(format!("{path}.ports_per_block"), text);
        }
        if nat.extra_blocks > ExtraBlock::MAX {
            let text = format!("{} is not 0 to {}", nat.extra_blocks, ExtraBlock::MAX);
            self.reject(format!("{path}.extra_blocks"), text);
        }
        let public = public?;
        if !has_valid_block_size {
            return None;
        }

        let core_address = group.and_then(|group| group.core_address.ipv4());
        let has_core_address = core_address.is_some_and(|core| public.contains(core.addr()));
        // `None` lets the blocks go up to port 65535.
        let last_port = match nat.last_port {
            Some(port) => Some(port),
            // The nodes use the higher ports of the core address for their own connections.
            None if has_core_address => Some(NatConfig::SHARED_LAST_PORT),
            None => None,
        };
        let nat = NatPool { public, ports_per_block, extra_blocks: nat.extra_blocks, last_port };
        if nat.blocks_per_address() == 0 {
            let text = format!("no block of this size ends at or below port {}", last_port?);
            self.reject(format!("{path}.ports_per_block"), text);
        }
        Some(nat)
    }
}

fn group_id(index: usize) -> GroupId {
    GroupId(u32::try_from(index + 1).expect("the index is below GROUPS_MAX"))
}

/// Whether `host` is the first or last address of its network.
fn is_network_or_broadcast(host: Ipv4Addr, len: u8) -> bool {
    let net = Ipv4Range::around(host, len);
    host == net.first || host == net.last
}
