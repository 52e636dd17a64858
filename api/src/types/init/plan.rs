//! Validation of groups, pools and subscribers, and their conversion to domain types.

mod overlaps;

use super::{GroupInit, InitRequest, NatInit, PoolInit, RateInit, SubscriberInit};
use crate::types::config::typed;
use crate::types::{AdminInit, Configuration, FieldError};
use model::{
    ExtraBlock, GroupId, GroupService, Ipv4Range, NatPool, Pool, RATE_BPS_MAX, Rate, Subscriber,
};
use overlaps::range_key;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::str::FromStr;

/// Maximum number of groups in a cluster; each needs its own VRID.
const GROUPS_MAX: usize = 64;
/// Maximum number of pools in one request.
const POOLS_MAX: usize = 256;
/// Maximum number of ranges in a pool, besides the first.
const EXTRA_RANGES_MAX: usize = 16;
/// Maximum number of subscribers in one request.
const SUBSCRIBERS_MAX: usize = 100_000;
/// Maximum number of errors in one response.
pub(in crate::types) const ERRORS_MAX: usize = 100;
/// Maximum length of a cluster, group, pool or node name, in bytes.
const NAME_BYTES_MAX: usize = 63;
/// Maximum length of the AC-Name, in bytes.
const AC_NAME_BYTES_MAX: usize = 64;
/// Maximum length of a username, in bytes: the capacity of a RADIUS attribute (RFC 2865 §5).
const USERNAME_BYTES_MAX: usize = 253;
/// Maximum length of a subscriber password, in bytes: PAP has a one-octet length field (RFC 1334 §2.2.1).
const SECRET_BYTES_MAX: usize = 255;
/// Allowed length of an API user's password, in characters.
const ADMIN_PASSWORD_CHARS: std::ops::RangeInclusive<usize> = 8..=128;
/// Maximum number of DNS servers per pool, to keep the DHCP option small.
const DNS_MAX: usize = 4;
/// Lease times that are accepted, in seconds.
const LEASE_S: std::ops::RangeInclusive<u32> = 10..=2_592_000;
/// Port block sizes that are accepted.
const PORTS_PER_BLOCK: std::ops::RangeInclusive<u32> = 16..=32_768;

/// A validated [`InitRequest`], in domain types.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitPlan {
    /// Display name of the cluster.
    pub cluster_name: String,
    /// The first API user.
    pub admin: AdminInit,
    /// Groups, numbered from 1 in the order of the request.
    pub groups: Vec<GroupPlan>,
    /// Pools; their `group` is the number given above.
    pub pools: Vec<Pool>,
    /// Local users, authenticated without RADIUS.
    pub subscribers: Vec<Subscriber>,
    /// The whole configuration, if it was given.
    pub config: Option<Value>,
}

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
    /// Access protocols.
    pub services: Vec<GroupService>,
}

impl InitRequest {
    /// Validates the request and converts it to domain types.
    ///
    /// # Errors
    /// All validation errors, each with its path; at most 100.
    pub fn plan(&self) -> Result<InitPlan, Vec<FieldError>> {
        let mut check = Validator::default();
        check.name("cluster_name", &self.cluster_name);
        check.admin(&self.admin);
        let config = self.config.clone().map(|tree| typed(&[], tree));
        let (groups, pools) = match &config {
            Some(tree) => check.configuration(self, tree),
            None => check.network_plan(&self.groups, &self.pools),
        };
        check.count("subscribers", self.subscribers.len(), 0..=SUBSCRIBERS_MAX);
        // If two pools share a name, use the first: the second is reported as the duplicate.
        let by_name = pools.iter().rev().map(|p| (p.name.as_str(), p)).collect();
        let names = self.pools.iter().map(|p| p.name.as_str());
        let names: BTreeSet<_> = names.chain(pools.iter().map(|p| p.name.as_str())).collect();
        let subscribers = (self.subscribers.iter().take(SUBSCRIBERS_MAX).enumerate())
            .filter_map(|(i, s)| {
                check.subscriber(&format!("subscribers[{i}]."), s, &names, &by_name)
            })
            .collect();
        let users = self.subscribers.iter().map(|s| Some(s.username.as_str()));
        check.distinct("subscribers", "username", users);
        let fixed = self.subscribers.iter().map(|s| s.address.as_deref());
        check.distinct("subscribers", "address", fixed);
        check.finish()?;
        Ok(InitPlan {
            cluster_name: self.cluster_name.clone(),
            admin: self.admin.clone(),
            groups,
            pools,
            subscribers,
            config,
        })
    }
}

/// Validates only groups and pools, for configuration changes after the bootstrap.
///
/// # Errors
/// As [`InitRequest::plan`].
pub(in crate::types) fn plan_network(
    groups: &[GroupInit],
    pools: &[PoolInit],
) -> Result<(Vec<GroupPlan>, Vec<Pool>), Vec<FieldError>> {
    let mut check = Validator::default();
    let plan = check.network_plan(groups, pools);
    check.finish()?;
    Ok(plan)
}

/// Validates a single user, for changes after the bootstrap. Error paths are plain field names.
///
/// # Errors
/// As [`InitRequest::plan`].
pub(in crate::types) fn plan_subscriber<'a>(
    user: &SubscriberInit,
    pools: impl Iterator<Item = &'a Pool>,
) -> Result<Subscriber, Vec<FieldError>> {
    let pools: BTreeMap<_, _> = pools.map(|pool| (pool.name.as_str(), pool)).collect();
    let names = pools.keys().copied().collect();
    let mut check = Validator::default();
    let planned = check.subscriber("", user, &names, &pools);
    check.finish()?;
    // `None` always comes with an error, which `finish` has already returned.
    planned.ok_or_else(Vec::new)
}

/// Strips the prefix length from an address such as `10.0.0.1/24`.
fn host_part(text: &str) -> &str {
    text.split_once('/').map_or(text, |(host, _)| host)
}

/// A validated pool with its position in the request, for error paths.
struct IndexedPool {
    index: usize,
    pool: Pool,
}

/// Collects validation errors.
#[derive(Default)]
struct Validator {
    errors: Vec<FieldError>,
    omitted: usize,
}

impl Validator {
    fn reject(&mut self, path: impl Into<String>, message: impl Into<String>) {
        if self.errors.len() < ERRORS_MAX - 1 {
            self.errors.push(FieldError::new(path, message));
        } else {
            self.omitted += 1;
        }
    }

    fn finish(mut self) -> Result<(), Vec<FieldError>> {
        if self.omitted > 0 {
            self.errors.push(FieldError::new("", format!("and {} more errors", self.omitted)));
        }
        if self.errors.is_empty() { Ok(()) } else { Err(self.errors) }
    }

    fn count(&mut self, path: &str, have: usize, want: std::ops::RangeInclusive<usize>) {
        if !want.contains(&have) {
            let (low, high) = want.into_inner();
            self.reject(path, format!("has {have} entries, must have {low} to {high}"));
        }
    }

    fn name(&mut self, path: &str, name: &str) {
        let fits = (1..=NAME_BYTES_MAX).contains(&name.len())
            && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b));
        if !fits {
            self.reject(
                path,
                format!("must be 1 to {NAME_BYTES_MAX} letters, digits, '-', '_' or '.'"),
            );
        }
    }

    /// Validates text that goes into protocol fields and tables, where control characters are not allowed.
    fn text(&mut self, path: &str, text: &str, bytes_max: usize) {
        if text.is_empty() || text.len() > bytes_max || text.chars().any(char::is_control) {
            self.reject(path, format!("must be 1 to {bytes_max} bytes of printable text"));
        }
    }

    fn parse<T: FromStr>(&mut self, path: &str, text: &str, what: &str) -> Option<T> {
        let value = text.parse().ok();
        if value.is_none() {
            self.reject(path, format!("{text:?} is not {what}"));
        }
        value
    }

    fn host(&mut self, path: &str, text: &str) -> Option<Ipv4Addr> {
        let addr: Ipv4Addr = self.parse(path, text, "an IPv4 address")?;
        if addr.is_unspecified() || addr.is_loopback() || addr.is_multicast() || addr.is_broadcast()
        {
            self.reject(path, format!("{addr} is not a host address"));
            return None;
        }
        Some(addr)
    }

    fn service(&mut self, path: &str, text: &str) -> Option<GroupService> {
        match text {
            "pppoe" => Some(GroupService::Pppoe),
            "dhcp" => Some(GroupService::Dhcp),
            other => {
                self.reject(path, format!("{other:?} is not \"pppoe\" or \"dhcp\""));
                None
            }
        }
    }

    fn rate(&mut self, path: &str, rate: RateInit) -> Rate {
        for (field, bps) in [("down_bps", rate.down_bps), ("up_bps", rate.up_bps)] {
            if bps > RATE_BPS_MAX {
                self.reject(
                    format!("{path}.{field}"),
                    format!("{bps} is more than {RATE_BPS_MAX} bits per second"),
                );
            }
        }
        Rate { down_bps: rate.down_bps, up_bps: rate.up_bps }
    }

    /// Reports duplicate values in a list. `field` is empty for a list of plain values.
    fn distinct<T: Ord>(
        &mut self,
        list: &str,
        field: &str,
        values: impl Iterator<Item = Option<T>>,
    ) {
        let mut first = BTreeMap::new();
        for (i, value) in values.enumerate() {
            let Some(value) = value else { continue };
            if let Some(earlier) = first.get(&value) {
                let dot = if field.is_empty() { "" } else { "." };
                let text = format!("is the same as in {list}[{earlier}]");
                self.reject(format!("{list}[{i}]{dot}{field}"), text);
            } else {
                first.insert(value, i);
            }
        }
    }

    fn admin(&mut self, admin: &AdminInit) {
        self.text("admin.username", &admin.username, NAME_BYTES_MAX);
        let chars = admin.password.expose().chars().count();
        if !ADMIN_PASSWORD_CHARS.contains(&chars) {
            let (low, high) = ADMIN_PASSWORD_CHARS.into_inner();
            self.reject("admin.password", format!("must have {low} to {high} characters"));
        }
    }

    /// Validates a full configuration and returns its groups and pools.
    fn configuration(
        &mut self,
        request: &InitRequest,
        tree: &Value,
    ) -> (Vec<GroupPlan>, Vec<Pool>) {
        for (list, is_empty) in
            [("groups", request.groups.is_empty()), ("pools", request.pools.is_empty())]
        {
            if !is_empty {
                self.reject(list, format!("must be under `config.{list}` when `config` is given"));
            }
        }
        let planned = Configuration::check(tree).and_then(|config| config.plan());
        match planned {
            Ok((groups, pools)) => {
                self.count("config.groups", groups.len(), 1..=GROUPS_MAX);
                (groups, pools)
            }
            Err(errors) => {
                for error in errors {
                    self.reject(format!("config.{}", error.path), error.message);
                }
                Default::default()
            }
        }
    }

    fn network_plan(
        &mut self,
        groups: &[GroupInit],
        pools: &[PoolInit],
    ) -> (Vec<GroupPlan>, Vec<Pool>) {
        self.count("groups", groups.len(), 1..=GROUPS_MAX);
        self.count("pools", pools.len(), 0..=POOLS_MAX);
        let planned: Vec<_> = (groups.iter().take(GROUPS_MAX).enumerate())
            .filter_map(|(i, g)| self.group(i, g))
            .collect();
        self.distinct("groups", "name", groups.iter().map(|g| Some(g.name.as_str())));
        self.distinct("groups", "vrid", groups.iter().map(|g| Some(g.vrid)));
        let core = groups.iter().map(|g| Some(host_part(&g.core_address)));
        self.distinct("groups", "core_address", core);
        let planned_pools: Vec<_> = (pools.iter().take(POOLS_MAX).enumerate())
            .filter_map(|(i, p)| self.pool(i, p, groups).map(|pool| IndexedPool { index: i, pool }))
            .collect();
        self.distinct("pools", "name", pools.iter().map(|p| Some(p.name.as_str())));
        self.overlaps(&planned, &planned_pools);
        self.ipv6_overlaps(&planned_pools);
        (planned, planned_pools.into_iter().map(|indexed| indexed.pool).collect())
    }

    fn group(&mut self, i: usize, g: &GroupInit) -> Option<GroupPlan> {
        let at = |field: &str| format!("groups[{i}].{field}");
        self.name(&at("name"), &g.name);
        let vrid = u8::try_from(g.vrid).ok().filter(|vrid| *vrid != 0);
        if vrid.is_none() {
            self.reject(at("vrid"), format!("{} is not 1 to 255", g.vrid));
        }
        let core = self.core_address(&at("core_address"), &g.core_address);
        self.text(&at("ac_name"), &g.ac_name, AC_NAME_BYTES_MAX);
        if g.services.is_empty() {
            self.reject(at("services"), "must name at least one service");
        }
        let services: Vec<_> = (g.services.iter().enumerate())
            .filter_map(|(k, s)| self.service(&at(&format!("services[{k}]")), s))
            .collect();
        self.distinct(&at("services"), "", services.iter().map(|s| Some(*s)));
        for (k, node) in g.preferred.iter().enumerate() {
            self.name(&at(&format!("preferred[{k}]")), node);
        }
        self.distinct(&at("preferred"), "", g.preferred.iter().map(Some));
        let (core_address, core_prefix_len) = core?;
        Some(GroupPlan {
            id: group_id(i),
            name: g.name.clone(),
            vrid: vrid?,
            core_address,
            core_prefix_len,
            preferred: g.preferred.clone(),
            ac_name: g.ac_name.clone(),
            services,
        })
    }

    fn core_address(&mut self, path: &str, text: &str) -> Option<(Ipv4Addr, u8)> {
        let Some((host, len)) = text.split_once('/') else {
            self.reject(path, format!("{text:?} is not an address with a prefix length"));
            return None;
        };
        let len = len.parse::<u8>().ok().filter(|len| (8..=31).contains(len));
        if len.is_none() {
            self.reject(path, format!("the prefix length of {text:?} is not 8 to 31"));
        }
        let (host, len) = (self.host(path, host)?, len?);
        if len <= 30 && is_network_or_broadcast(host, len) {
            self.reject(path, format!("{host} is the network or broadcast address of its /{len}"));
            return None;
        }
        Some((host, len))
    }

    fn pool(&mut self, i: usize, p: &PoolInit, groups: &[GroupInit]) -> Option<Pool> {
        let at = |field: &str| format!("pools[{i}].{field}");
        self.name(&at("name"), &p.name);
        let service = self.service(&at("service"), &p.service);
        let group = groups.iter().position(|g| g.name == p.group);
        match group {
            None => self.reject(at("group"), format!("there is no group {:?}", p.group)),
            Some(g) if service.is_some() && !groups[g].services.contains(&p.service) => {
                self.reject(at("service"), format!("is not a service of group {}", p.group));
            }
            Some(_) => {}
        }
        let range = self.parse::<Ipv4Range>(&at("range"), &p.range, "an address range first-last");
        self.count(&at("extra_ranges"), p.extra_ranges.len(), 0..=EXTRA_RANGES_MAX);
        let extra_ranges: Vec<_> = (p.extra_ranges.iter().take(EXTRA_RANGES_MAX).enumerate())
            .map(|(k, text)| {
                self.parse(&at(&range_key(k + 1)), text, "an address range first-last")
            })
            .collect();
        let gateway = self.host(&at("gateway"), &p.gateway);
        let prefix_len = u8::try_from(p.prefix_len).ok().filter(|len| (8..=32).contains(len));
        if prefix_len.is_none() {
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
            Some(nat) => Some(self.nat(&at("nat"), nat)?),
        };
        let rate = p.rate.map_or_else(Rate::default, |rate| self.rate(&at("rate"), rate));
        let ipv6 = p.ipv6.as_ref().map(|ipv6| ipv6.plan().map(Box::new)).transpose();
        if let Err(error) = &ipv6 {
            self.reject(format!("{}.{}", at("ipv6"), error.path), error.message.clone());
        }
        let pool = Pool {
            name: p.name.clone(),
            group: group_id(group?),
            service: service?,
            range: range?,
            prefix_len: prefix_len?,
            gateway: gateway?,
            dns,
            lease_s: p.lease_s,
            nat,
            rate,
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
                let network = network(pool.gateway, len);
                let inside = |a: Ipv4Addr| network.contains(a) && !is_network_or_broadcast(a, len);
                let ranges = pool.ranges().enumerate();
                for (k, _) in
                    ranges.filter(|(_, range)| !inside(range.first) || !inside(range.last))
                {
                    let text =
                        format!("is outside the host addresses of the gateway's network {network}");
                    self.reject(format!("pools[{i}].{}", range_key(k)), text);
                }
            }
        }
    }

    fn nat(&mut self, path: &str, nat: &NatInit) -> Option<NatPool> {
        let range = format!("{path}.public");
        let text = nat.public.trim();
        let network =
            text.parse().ok().or_else(|| text.parse::<Ipv4Addr>().ok().map(ipnet::Ipv4Net::from));
        // With host bits, it could mean one address or the whole network.
        let network = network.filter(|network| network.trunc() == *network);
        let public = match network {
            Some(network) => {
                Some(Ipv4Range { first: network.network(), last: network.broadcast() })
            }
            None => self.parse(&range, text, "an address, a network or a range first-last"),
        };
        let ports = u16::try_from(nat.ports_per_block).ok();
        let ports = ports.filter(|_| PORTS_PER_BLOCK.contains(&nat.ports_per_block));
        if ports.is_none() {
            let (low, high) = PORTS_PER_BLOCK.into_inner();
            let text = format!("{} is not {low} to {high}", nat.ports_per_block);
            self.reject(format!("{path}.ports_per_block"), text);
        }
        if nat.extra_blocks > ExtraBlock::MAX {
            let text = format!("{} is not 0 to {}", nat.extra_blocks, ExtraBlock::MAX);
            self.reject(format!("{path}.extra_blocks"), text);
        }
        Some(NatPool { public: public?, ports_per_block: ports?, extra_blocks: nat.extra_blocks })
    }

    fn subscriber(
        &mut self,
        prefix: &str,
        s: &SubscriberInit,
        names: &BTreeSet<&str>,
        pools: &BTreeMap<&str, &Pool>,
    ) -> Option<Subscriber> {
        let at = |field: &str| format!("{prefix}{field}");
        self.text(&at("username"), &s.username, USERNAME_BYTES_MAX);
        let bytes = s.password.expose().len();
        if bytes == 0 || bytes > SECRET_BYTES_MAX {
            self.reject(at("password"), format!("must be 1 to {SECRET_BYTES_MAX} bytes long"));
        }
        let rate = s.rate.map(|rate| self.rate(&at("rate"), rate));
        let unknown = s.pool.as_deref().filter(|name| !names.contains(name));
        if let Some(name) = unknown {
            self.reject(at("pool"), format!("there is no pool {name:?}"));
        }
        let address = match &s.address {
            None => None,
            Some(text) => Some(self.host(&at("address"), text)?),
        };
        if let (Some(address), None) = (address, unknown) {
            let inside = match &s.pool {
                // An invalid pool has already been reported; do not report its users too.
                Some(name) => pools.get(name.as_str()).is_none_or(|p| p.contains(address)),
                None => pools.values().any(|p| p.contains(address)),
            };
            if !inside {
                self.reject(
                    at("address"),
                    format!("{address} is not in any pool available to this user"),
                );
            }
        }
        Some(Subscriber {
            username: s.username.clone(),
            password: s.password.clone(),
            rate,
            address,
            pool: s.pool.clone(),
            ..Subscriber::default()
        })
    }
}

fn group_id(index: usize) -> GroupId {
    GroupId(u32::try_from(index + 1).expect("the index is below GROUPS_MAX"))
}

fn mask(len: u8) -> u32 {
    u32::MAX.checked_shl(32 - u32::from(len)).unwrap_or(0)
}

fn network(host: Ipv4Addr, len: u8) -> Ipv4Range {
    let first = u32::from(host) & mask(len);
    Ipv4Range { first: first.into(), last: (first | !mask(len)).into() }
}

/// Whether `host` is the first or last address of its network.
fn is_network_or_broadcast(host: Ipv4Addr, len: u8) -> bool {
    let net = network(host, len);
    host == net.first || host == net.last
}

#[cfg(test)]
mod tests;
