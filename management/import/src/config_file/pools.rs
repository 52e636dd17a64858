//! Address pools, with their DNS servers and IPv6 networks.

use super::site::Reason::{Access, Other};
use super::site::{Origin, Reason, Site, parse};
pub(super) use api::types::config::addressing::POOLS_MAX;
use api::types::config::addressing::{DNS_MAX, EXTRA_RANGES_MAX};
use api::types::config::{Ipv6Config, ServiceName, rate_text};
use ipnet::{Ipv4Net, Ipv6Net};
use model::private_block;
use model::{Ipv4Range, Rate};
use serde_json::json;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

const RANGES_MAX: usize = 1 + EXTRA_RANGES_MAX;
const IPV6_DNS_MAX: usize = 3;

pub(super) const TOO_MANY: Reason = Access("is beyond the limit of 256 pools");

/// A pool of the file.
#[derive(Clone, Debug)]
pub(super) struct Pool {
    pub(super) origin: Origin,
    pub(super) name: String,
    pub(super) service: ServiceName,
    pub(super) ranges: Vec<Ipv4Range>,
    /// The gateway, for DHCP with the length of its network. Without one, the pool's first address serves.
    pub(super) gateway: Option<Ipv4Net>,
    /// Whether subscribers get it without anything naming it.
    pub(super) is_default: bool,
    /// The outer VLANs in which it is the default; all if empty.
    pub(super) vlans: BTreeSet<u16>,
    /// Whether PPPoE subscribers use this DHCP pool too.
    pub(super) is_shared: bool,
    /// Whether it is the default only for L2TP.
    pub(super) is_for_l2tp: bool,
    pub(super) is_restricted: bool,
    pub(super) next: Option<String>,
    pub(super) dns: Vec<IpAddr>,
    pub(super) lease_s: Option<u32>,
    pub(super) rate: Option<Rate>,
    pub(super) plan: Option<String>,
    pub(super) ipv6: Vec<Prefixes>,
}

/// An IPv6 network that is divided among subscribers.
#[derive(Clone, Debug)]
pub(super) struct Prefixes {
    pub(super) origin: Origin,
    pub(super) network: Ipv6Net,
    /// The length of a subscriber's prefix.
    pub(super) len: u8,
    pub(super) is_delegated: bool,
}

/// Parses an address, a range, or an address up to the end of its network.
pub(super) fn range(text: &str) -> Result<Ipv4Range, Reason> {
    if let Ok(range) = parse::<Ipv4Range>(text) {
        return Ok(range);
    }
    if let Ok(network) = parse::<Ipv4Net>(text) {
        return Ok(Ipv4Range { first: network.addr(), last: network.broadcast() });
    }
    parse::<Ipv4Addr>(text).map(Ipv4Range::from)
}

pub(super) fn whole(network: Ipv4Net) -> Ipv4Range {
    Ipv4Range::around(network.addr(), network.prefix_len())
}

/// Sorts ranges, and joins those that overlap or touch.
pub(super) fn merged(mut ranges: Vec<Ipv4Range>) -> Vec<Ipv4Range> {
    ranges.sort_by_key(|range| range.first);
    ranges.dedup_by(|next, range| {
        let touches = next.first.to_bits() <= range.last.to_bits().saturating_add(1);
        if touches {
            range.last = range.last.max(next.last);
        }
        touches
    });
    ranges
}

/// Returns the parts of `ranges` below and above `hole`.
fn without(ranges: &[Ipv4Range], hole: Ipv4Range) -> Vec<Ipv4Range> {
    let mut parts = Vec::new();
    for range in ranges {
        if range.first < hole.first {
            let before_hole = Ipv4Addr::from(hole.first.to_bits() - 1);
            parts.push(Ipv4Range { first: range.first, last: range.last.min(before_hole) });
        }
        if hole.last < range.last {
            let after_hole = Ipv4Addr::from(hole.last.to_bits() + 1);
            parts.push(Ipv4Range { first: range.first.max(after_hole), last: range.last });
        }
    }
    parts
}

/// Whether one of some [`merged`] ranges has all of `part`.
pub(super) fn is_within(ranges: &[Ipv4Range], part: Ipv4Range) -> bool {
    let at = ranges.partition_point(|range| range.last < part.last);
    ranges.get(at).is_some_and(|range| range.first <= part.first)
}

/// Refuses a DNS server that only the old gateway itself can reach.
pub(super) fn dns_server(text: &str) -> Result<IpAddr, Reason> {
    let address: IpAddr = parse(text)?;
    if address.is_loopback() || address.is_unspecified() || address.is_multicast() {
        return Err(Other("subscribers cannot reach this address"));
    }
    Ok(address)
}

/// Returns the name that a pool has here.
pub(super) fn name(theirs: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '-' };
    theirs.chars().take(63).map(plain).collect()
}

impl Pool {
    pub(super) fn new(origin: &Origin, name: &str, service: ServiceName) -> Self {
        Self {
            origin: origin.clone(),
            name: name.to_owned(),
            service,
            ranges: Vec::new(),
            gateway: None,
            is_default: false,
            vlans: BTreeSet::new(),
            is_shared: false,
            is_for_l2tp: false,
            is_restricted: false,
            next: None,
            dns: Vec::new(),
            lease_s: None,
            rate: None,
            plan: None,
            ipv6: Vec::new(),
        }
    }

    pub(super) fn size(&self) -> u64 {
        self.ranges.iter().map(|range| range.count()).sum()
    }

    /// Returns the block of private or shared addresses that the pool is in.
    pub(super) fn private_block(&self) -> Option<Ipv4Net> {
        self.ranges.iter().find_map(|range| private_block(range.first))
    }

    /// Whether the pool has some of these addresses.
    pub(super) fn overlaps(&self, addresses: Ipv4Range) -> bool {
        self.ranges.iter().any(|range| range.overlaps(addresses))
    }

    pub(super) fn is_default_everywhere(&self) -> bool {
        self.is_default && self.vlans.is_empty() && !self.is_for_l2tp
    }

    /// Removes from the ranges what cannot be assigned: gateways, other pools' addresses, and what is outside the network.
    fn trim(&mut self, site: &mut Site, gateways: &[Ipv4Addr], earlier: &[Self]) {
        let mut ranges = merged(std::mem::take(&mut self.ranges));
        if self.service == ServiceName::Dhcp
            && let Some(network) = self.gateway
        {
            let Ipv4Range { first, last } = whole(network);
            if ranges.iter().any(|range| range.first < first || last < range.last) {
                site.skip(&self.origin, Other("a part of it is outside its gateway's network"));
            }
            ranges = without(&ranges, Ipv4Range { first: Ipv4Addr::UNSPECIFIED, last: first });
            ranges = without(&ranges, Ipv4Range { first: last, last: Ipv4Addr::BROADCAST });
        }

        let mut is_cut = ranges.len() > RANGES_MAX;
        ranges.truncate(RANGES_MAX);
        for other in earlier {
            for taken in &other.ranges {
                if ranges.iter().any(|range| range.overlaps(*taken)) {
                    site.skip(&self.origin, Other(format!("overlaps the pool {}", other.name)));
                    ranges = without(&ranges, *taken);
                }
            }
        }

        // Without a gateway, the pool's first address becomes the gateway.
        if self.gateway.is_none()
            && let Some(range) = ranges.first()
        {
            let first = range.first.to_bits();
            // A network's own address makes a poor gateway.
            let host = Ipv4Addr::from(if first.is_multiple_of(256) { first + 1 } else { first });
            self.gateway = Some(Ipv4Net::from(host));
            ranges = without(&ranges, Ipv4Range { first: Ipv4Addr::UNSPECIFIED, last: host });
        }
        for gateway in gateways {
            // Before a gateway that ends in .1, the network's own address would remain as a range by itself.
            let before = gateway.to_bits() - u32::from(gateway.octets()[3] == 1);
            ranges = without(&ranges, Ipv4Range { first: before.into(), last: *gateway });
        }

        // The holes may have split the ranges.
        is_cut |= ranges.len() > RANGES_MAX;
        ranges.truncate(RANGES_MAX);
        if is_cut {
            site.skip(&self.origin, Other("only the first 17 ranges of a pool are taken"));
        }
        self.ranges = ranges;
    }

    /// Returns a pool for the rest of a DHCP network, if customers have fixed addresses there.
    fn for_fixed_addresses(
        &self,
        site: &Site,
        all: &[Self],
        gateways: &[Ipv4Addr],
    ) -> Option<Self> {
        if self.service != ServiceName::Dhcp || all.len() >= POOLS_MAX {
            return None;
        }
        let network = self.gateway?;
        let taken = all.iter().flat_map(|pool| pool.ranges.iter().copied());
        let reserved = gateways
            .iter()
            .copied()
            .chain([network.network(), network.broadcast()])
            .map(Ipv4Range::from);
        let mut ranges =
            taken.chain(reserved).fold(vec![whole(network)], |rest, hole| without(&rest, hole));
        ranges.retain(|range| site.fixed.range(range.first..=range.last).next().is_some());
        ranges.truncate(RANGES_MAX);
        let name = name(&format!("fixed-{}", self.name));
        if ranges.is_empty() || all.iter().any(|pool| pool.name == name) {
            return None;
        }
        Some(Self {
            name,
            ranges,
            is_default: false,
            is_shared: false,
            next: None,
            ipv6: Vec::new(),
            ..self.clone()
        })
    }

    /// Returns the length of the pool's network, which is routed as a whole.
    fn prefix_len(&self, gateway: Ipv4Net) -> u8 {
        if self.service == ServiceName::Dhcp {
            return gateway.prefix_len();
        }

        // A PPP pool gets the largest network that it fills, so that no other addresses are routed to it.
        let first = self.ranges[0];
        for network in (8..=29).filter_map(|len| Ipv4Net::new(first.first, len).ok()) {
            let own = [
                first,
                gateway.addr().into(),
                network.network().into(),
                network.broadcast().into(),
            ];
            let rest = own.into_iter().fold(vec![whole(network)], |rest, own| without(&rest, own));
            if rest.is_empty() {
                return network.prefix_len();
            }
        }
        32
    }

    fn add_ipv6(&self, site: &mut Site) {
        let dns = self.dns.iter().filter(|server| server.is_ipv6()).take(IPV6_DNS_MAX);
        let mut ours = Ipv6Config {
            links: None,
            addresses: None,
            delegated: None,
            delegated_len: 56,
            dns: dns.copied().map(Into::into).collect(),
        };
        let mut first = None;
        for Prefixes { origin, network, len, is_delegated } in &self.ipv6 {
            let key = match (is_delegated, len) {
                (true, _) => &mut ours.delegated,
                (false, 64) => &mut ours.links,
                (false, 128) => &mut ours.addresses,
                (false, _) => {
                    site.skip(origin, Other("a link's prefix must be a /64"));
                    continue;
                }
            };
            if key.is_some() {
                site.skip(origin, Other("a pool has one IPv6 network of each kind"));
                continue;
            }
            *key = Some(ipnet::IpNet::from(network.trunc()).into());
            if *is_delegated {
                ours.delegated_len = *len;
            }
            first.get_or_insert(origin);
        }
        if let Some(origin) = first {
            site.set(origin, &["pools", &self.name, "ipv6"], ours);
        }
    }

    /// Sets the values of this pool, which is one of `all`.
    fn add(&self, site: &mut Site, group: &str, all: &[Self]) {
        let Some(gateway) = self.gateway else { return };
        let mut base = json!({
            "group": group, "service": self.service, "range": self.ranges[0],
            "gateway": gateway.addr(), "prefix_len": self.prefix_len(gateway),
        });

        // Without one of these, the pool would serve other subscribers than it did, or at other rates. So they are part
        // of one value, which is taken or left out as a whole.
        if !self.is_default {
            base["on_request"] = json!(true);
        }
        if self.is_default && !self.vlans.is_empty() {
            let vlans = Vec::from_iter(self.vlans.iter().map(u16::to_string)).join(",");
            base["vlans"] = json!(vlans);
        }
        if self.is_for_l2tp {
            base["service_names"] = json!([super::l2tp::SERVICE_NAME]);
        }
        if self.is_shared {
            base["pppoe"] = json!(true);
        }
        if self.is_restricted {
            base["restricted"] = json!(true);
        }
        if let Some(rate) = self.rate {
            base["rate_down"] = json!(rate_text(rate.down_bps));
            base["rate_up"] = json!(rate_text(rate.up_bps));
        }
        if let Some(plan) = &self.plan {
            base["plan"] = json!(plan);
        }
        site.set(&self.origin, &["pools", &self.name], base);

        let mut next = self.next.as_deref().map(name);
        let is_next_a_default = all
            .iter()
            .any(|other| next.as_ref() == Some(&other.name) && other.is_default_everywhere());
        if is_next_a_default && !self.is_default_everywhere() {
            site.skip(&self.origin, Other("its next pool is a default, and would cease to be one"));
            next = None;
        }

        // Each of these is a value of its own, so the pool stays if one is invalid.
        if self.ranges.len() > 1 {
            site.set(&self.origin, &["pools", &self.name, "extra_ranges"], &self.ranges[1..]);
        }
        let dns = Vec::from_iter(self.dns.iter().filter(|server| server.is_ipv4()).take(DNS_MAX));
        if !dns.is_empty() {
            site.set(&self.origin, &["pools", &self.name, "dns"], dns);
        }
        if let Some(seconds) = self.lease_s {
            site.set(&self.origin, &["pools", &self.name, "lease_s"], seconds);
        }
        if let Some(next) = next {
            site.set(&self.origin, &["pools", &self.name, "next"], next);
        }
        self.add_ipv6(site);
    }
}

/// Adds the file's pools to a group, and returns them as they are taken.
pub(super) fn add(site: &mut Site, group: &str) -> Vec<Pool> {
    let mut theirs = std::mem::take(&mut site.pools);
    // Where ranges overlap, the default pools keep theirs.
    theirs.sort_by_key(|pool| (!pool.is_default, pool.is_for_l2tp));
    for pool in theirs.split_off(theirs.len().min(POOLS_MAX)) {
        site.skip(&pool.origin, TOO_MANY);
    }
    let gateways = BTreeSet::from_iter(theirs.iter().filter_map(|pool| Some(pool.gateway?.addr())));
    let gateways = Vec::from_iter(gateways);

    let mut pools = Vec::<Pool>::new();
    for mut pool in theirs {
        let ours = name(&pool.name);
        if pools.iter().any(|other| other.name == ours) {
            site.skip(&pool.origin, Access("another pool has its name"));
            continue;
        }
        pool.trim(site, &gateways, &pools);
        if pool.ranges.is_empty() {
            site.skip(&pool.origin, Access("has no address that can be assigned"));
            continue;
        }
        if ours != pool.name {
            site.note(format!("RADIUS and customer files must use the pool's new name, {ours}."));
        }
        pools.push(Pool { name: ours, ..pool });
    }

    let blocked = merged(std::mem::take(&mut site.blocked));
    for at in 0..pools.len() {
        if let Some(rest) = pools[at].for_fixed_addresses(site, &pools, &gateways) {
            pools.push(rest);
        }
    }
    for pool in &mut pools {
        pool.is_restricted = pool.ranges.iter().all(|range| is_within(&blocked, *range));
        site.garden.has_other_members |= pool.is_restricted;
    }
    for pool in &pools {
        pool.add(site, group, &pools);
    }
    pools
}
