//! Source NAT becomes the CGNAT of its pools, on the rule's public addresses or, for masquerading, on the group's core
//! address. Only CGNAT records who had a port. A `masquerade` or `snat` rule stays where one address has too few port
//! blocks for the subscribers.
//!
//! A private address without NAT does not reach the Internet. So NAT that serves more or fewer subscribers than it did
//! concerns access.

use super::assigned;
use super::pools::{Pool, is_within, merged, range, whole};
use super::site::Reason::{Access, Other};
use super::site::{Origin, Reason, Site, parse};
use super::subscribers::Subscribers;
use api::types::Configuration;
use api::types::config::firewall::NatType;
use api::types::config::{AddressRange, GroupConfig, NatConfig};
use ipnet::Ipv4Subnets;
use model::Ipv4Range;
use model::private_block;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// The lowest port that CGNAT assigns. A block starts at a multiple of its size.
const FIRST_PORT: u64 = 1024;
/// Block sizes for a file that has none, largest first.
const BLOCK_SIZES: [u16; 4] = [2048, 1024, 512, SMALLEST_BLOCK];
const SMALLEST_BLOCK: u16 = 256;

pub(super) const CONDITION: Reason = Other("has a condition other than its source addresses");
pub(super) const SOME_SOURCES: Reason = Access(
    "decides which subscribers get NAT, and so the Internet, but is not converted: check each pool's NAT, and restrict the debtors",
);
const BEYOND_ASSIGNED: Reason = Access(
    "addresses that RADIUS assigns outside the pool `assigned` get no NAT, and so no Internet: give them a pool with `nat`, or widen that pool",
);

/// The effect of a rule on a source address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Translation {
    To(Ipv4Range),
    Masquerade,
    /// The address stays as it is.
    Exempt,
}

/// A source NAT rule of the file.
#[derive(Clone, Debug)]
pub(super) struct SourceNat {
    /// Its lines; at least one.
    pub(super) origins: Vec<Origin>,
    /// The addresses that it translates. If empty, all private ones.
    pub(super) sources: Vec<Ipv4Range>,
    /// The outgoing interface; all if `None`.
    pub(super) interface: Option<String>,
    pub(super) translation: Translation,
    /// The number of ports for one subscriber.
    pub(super) ports: Option<u16>,
}

impl SourceNat {
    fn public(&self) -> Option<Ipv4Range> {
        match self.translation {
            Translation::To(range) => Some(range),
            Translation::Masquerade | Translation::Exempt => None,
        }
    }

    /// Orders rules by how likely their interface is the uplink, most likely first.
    fn rank(&self) -> u8 {
        match self.translation {
            Translation::To(range) if private_block(range.first).is_none() => 0,
            Translation::Masquerade => 1,
            Translation::To(_) => 2,
            Translation::Exempt => 3,
        }
    }

    /// Whether it applies to all addresses of the pool.
    fn covers(&self, pool: &Pool) -> bool {
        if self.sources.is_empty() {
            return pool.private_block().is_some();
        }
        pool.ranges.iter().all(|range| is_within(&self.sources, *range))
    }

    /// Whether it translates addresses outside the network that was guessed for the pool `assigned`.
    fn reaches_beyond(&self, pool: &Pool) -> bool {
        let network = pool.gateway.map(|gateway| whole(assigned::network(gateway.addr())));
        self.sources.is_empty()
            || self.sources.iter().any(|source| !is_within(network.as_slice(), *source))
    }

    /// Whether it gives port blocks to a part of the pool.
    fn has_blocks_for(&self, pool: &Pool) -> bool {
        self.ports.is_some()
            && self.public().is_some()
            && self.sources.iter().any(|source| pool.overlaps(*source))
    }
}

/// Returns the positions of the rules that translate a pool: those with port blocks, or else one for all of it.
fn rules_for(site: &mut Site, pool: &Pool, rules: &[SourceNat]) -> Vec<usize> {
    // On each outgoing interface, the first rule that covers the pool hides the later rules.
    let mut first_by_interface = BTreeMap::new();
    let mut blocks = Vec::new();
    for (at, rule) in rules.iter().enumerate() {
        if !first_by_interface.contains_key(&rule.interface) && rule.has_blocks_for(pool) {
            blocks.push(at);
        } else if rule.covers(pool) {
            first_by_interface.entry(&rule.interface).or_insert(at);
            if rule.interface.is_none() {
                break;
            }
        }
    }
    if !blocks.is_empty() {
        return blocks;
    }
    let best = first_by_interface.values().copied().min_by_key(|at| (rules[*at].rank(), *at));
    if first_by_interface.len() > 1
        && let Some(best) = best
    {
        let line = rules[best].origins[0].line;
        site.note(format!("NAT differs by outgoing interface. Check that the rule in line {line} is the one for the Internet."));
    }
    Vec::from_iter(best)
}

/// Whether the rules together translate every address of the pool.
fn translate_all(rules: &[SourceNat], pool: &Pool) -> bool {
    let mut sources = Vec::new();
    for rule in rules.iter().filter(|rule| rule.translation != Translation::Exempt) {
        if rule.covers(pool) {
            return true;
        }
        sources.extend(rule.sources.iter().filter(|source| pool.overlaps(**source)));
    }
    let sources = merged(sources);
    pool.ranges.iter().all(|range| is_within(&sources, *range))
}

/// Whether the pool's range is a guess, and the rule translates further addresses that RADIUS may assign.
fn is_too_small(site: &Site, pool: &Pool, rule: &SourceNat) -> bool {
    site.has_only_assigned_addresses
        && pool.name == assigned::POOL_NAME
        && rule.reaches_beyond(pool)
}

/// Adds a firewall rule for each network of the file's rule that has a part of the pool. If those networks have `exempt`
/// addresses, the rules are for the pool's own ranges instead.
fn add_firewall_rules(site: &mut Site, pool: &Pool, rule: &SourceNat, exempt: &[Ipv4Range]) {
    let mut sources = rule.sources.clone();
    if sources.is_empty()
        && let Some(block) = pool.private_block()
    {
        sources.push(whole(block));
    }
    sources.retain(|source| pool.overlaps(*source));
    if sources.iter().any(|source| exempt.iter().any(|range| range.overlaps(*source))) {
        sources.clone_from(&pool.ranges);
        if is_too_small(site, pool, rule) {
            site.skip(&rule.origins[0], BEYOND_ASSIGNED);
        }
    }
    let networks = sources.iter().flat_map(|source| Ipv4Subnets::new(source.first, source.last, 0));
    for network in
        networks.filter(|network| pool.overlaps(whole(*network))).map(|net| net.to_string())
    {
        let name = format!("import-{}", network.replace(['.', '/'], "-"));
        let ours = match rule.public() {
            Some(public) => {
                json!({ "nat_type": "snat", "src_addr": network, "redirect_addr": public.first })
            }
            None => json!({ "nat_type": "masquerade", "src_addr": network }),
        };
        site.set(&rule.origins[0], &["firewall", "nat", &name], ours);
    }
    if let Some(public) = rule.public() {
        site.note(format!(
            "CGNAT on {} alone cannot serve every subscriber, so it becomes an `snat` rule, which cannot be traced to a subscriber. Route \
             that address to the group's core address. With more public addresses, prefer a pool's `nat`.",
            public.first
        ));
        return;
    }
    site.note(
        "CGNAT on the core address cannot serve these subscribers, so they are masqueraded. \
         Masqueraded connections cost more CPU, break at a failover and cannot be traced to a subscriber. \
         With public addresses of its own, a pool's `nat` has none of these limits.",
    );
}

/// The CGNAT of one pool.
#[derive(Clone, Copy)]
struct Cgnat<'a> {
    pool: &'a Pool,
    rule: &'a SourceNat,
    public: Ipv4Range,
}

/// Returns the number of port blocks of this size on the public addresses.
fn block_count(public: Ipv4Range, size: u16) -> u64 {
    let size = u64::from(size.max(1));
    public.count() * (65_536 / size).saturating_sub(FIRST_PORT.div_ceil(size))
}

impl Cgnat<'_> {
    /// Returns the number of addresses in all pools that have this public range.
    fn subscribers(&self, all: &[Self]) -> u64 {
        all.iter().filter(|other| other.public == self.public).map(|other| other.pool.size()).sum()
    }

    /// Whether only an `snat` rule serves all subscribers. It has one address, and no port blocks.
    fn needs_snat(&self, site: &Site, all: &[Self]) -> bool {
        let sharing = Vec::from_iter(all.iter().filter(|other| other.public == self.public));
        if self.public.count() > 1 || sharing.iter().any(|other| other.rule.ports.is_some()) {
            return false;
        }
        block_count(self.public, SMALLEST_BLOCK) < self.subscribers(all)
            || sharing.iter().any(|other| is_too_small(site, other.pool, other.rule))
    }
}

/// Returns the reason for CGNAT that refuses logins once its blocks are taken.
fn too_few_blocks(blocks: u64, subscribers: u64) -> Reason<String> {
    Access(format!(
        "CGNAT has port blocks for only {blocks} of {subscribers} subscribers, and further logins fail: give `nat.public` a larger range"
    ))
}

/// Adds CGNAT to pools. Those that share a public range need one block size.
fn add_cgnat(site: &mut Site, all: &[Cgnat<'_>]) {
    for cgnat in all {
        let Cgnat { pool, rule, public } = cgnat;
        let sharing: Vec<_> = all.iter().filter(|other| other.public == *public).collect();
        let addresses = cgnat.subscribers(all);
        let fitting = BLOCK_SIZES.into_iter().find(|size| block_count(*public, *size) >= addresses);
        let given = sharing.iter().find_map(|other| other.rule.ports);
        let wanted = given.or(fitting).unwrap_or(SMALLEST_BLOCK);
        // The old gateway's blocks need not start at a multiple of their size, and subscribers may have shared one.
        let smaller = (SMALLEST_BLOCK..wanted).step_by(16).rev();
        let mut sizes = std::iter::once(wanted).chain(smaller);
        let ports_per_block =
            sizes.find(|size| block_count(*public, *size) >= addresses).unwrap_or(wanted);
        if ports_per_block != wanted {
            site.note(format!(
                "The blocks on {public} have {ports_per_block} ports instead of {wanted}, so that each subscriber gets one."
            ));
        }

        let ours = NatConfig::new(public.to_string(), ports_per_block);
        site.set(&rule.origins[0], &["pools", &pool.name, "nat"], ours);
        let blocks = block_count(*public, ports_per_block);
        if blocks < addresses {
            site.skip(&rule.origins[0], too_few_blocks(blocks, addresses));
        }
        if is_too_small(site, pool, rule) {
            site.skip(&rule.origins[0], BEYOND_ASSIGNED);
        }
        site.note(format!(
            "Route the CGNAT addresses {public} to the group's core address. No host may keep one."
        ));
    }
}

/// Gives masqueraded pools the group's CGNAT on its core address.
fn join_cgnat(site: &mut Site, masqueraded: &[(&Pool, &SourceNat)], nat: &NatConfig) {
    let blocks = blocks_on_one_address(nat);
    let subscribers = masqueraded.iter().map(|(pool, _)| pool.size()).sum();
    for (pool, rule) in masqueraded {
        site.set(&rule.origins[0], &["pools", &pool.name, "nat"], nat);
        site.note(format!(
            "Masquerading becomes CGNAT on {}, which has room for only {blocks} sessions. For more, give `nat.public` of all its pools a larger range.",
            nat.public
        ));
        if blocks < subscribers {
            site.skip(&rule.origins[0], too_few_blocks(blocks, subscribers));
        }
        if is_too_small(site, pool, rule) {
            site.skip(&rule.origins[0], BEYOND_ASSIGNED);
        }
    }
}

/// Returns CGNAT on the core address, if that can serve all the masqueraded pools.
fn cgnat_in_place_of(
    site: &Site,
    masqueraded: &[(&Pool, &SourceNat)],
    core: Ipv4Addr,
) -> Option<NatConfig> {
    let mut nat = NatConfig::new(core.to_string(), SMALLEST_BLOCK);
    nat.last_port = Some(NatConfig::SHARED_LAST_PORT);
    let subscribers: u64 = masqueraded.iter().map(|(pool, _)| pool.size()).sum();
    let has_further_addresses =
        masqueraded.iter().any(|(pool, rule)| is_too_small(site, pool, rule));
    if has_further_addresses || blocks_on_one_address(&nat) < subscribers {
        return None;
    }
    Some(nat)
}

/// Returns the group's core address, if CGNAT can be added on it.
fn free_core_address(group: &GroupConfig, candidate: &Configuration) -> Option<Ipv4Addr> {
    let core = group.core_address.ipv4()?;
    // On a routed core, the router need not translate or announce that address as it does those of the links.
    let is_routed = core.prefix_len() >= 31;
    // Such a rule would take the ports of CGNAT.
    let mut rules = candidate.firewall.nat.values();
    let has_masquerade = rules.any(|rule| rule.enabled && rule.nat_type == NatType::Masquerade);
    if is_routed || has_masquerade { None } else { Some(core.addr()) }
}

/// Returns why a rule is taken for no pool.
fn unused(site: &Site, rule: &SourceNat, subscribers: &Subscribers) -> Reason {
    let has_private_sources =
        rule.sources.iter().any(|source| private_block(source.first).is_some());
    if rule.translation == Translation::Exempt {
        // A private address without NAT does not reach the Internet, which is one way to block debtors.
        if has_private_sources && subscribers.are_divided_by(&rule.sources) {
            return SOME_SOURCES;
        }
    } else if site.has_only_assigned_addresses
        && has_private_sources
        && !rule.sources.iter().any(|source| subscribers.is_in_pools(*source))
    {
        return BEYOND_ASSIGNED;
    }
    Other("covers no whole pool that is taken, or another rule is taken for that pool")
}

/// Adds the file's source NAT for these pools. Returns the names of those that firewall rules translate.
///
/// The candidate's pools that the file does not replace stay untranslated.
pub(super) fn add(
    site: &mut Site,
    pools: &[Pool],
    group: &GroupConfig,
    candidate: &Configuration,
) -> Vec<String> {
    let existing = &candidate.pools;
    let core = group.core_address.ipv4().map(|core| core.addr().into());
    let mut translated = existing.values().filter_map(|pool| pool.nat.as_ref());
    let mut shared = translated.find(|nat| core.is_some() && nat.public_range() == core).cloned();

    let mut rules = std::mem::take(&mut site.nat);
    for rule in &mut rules {
        rule.sources = merged(std::mem::take(&mut rule.sources));
    }
    let kept = existing.iter().filter(|(name, _)| !site.has(&["pools", name]));
    let ranges = kept.flat_map(|(_, pool)| pool.extra_ranges.iter().chain([&pool.range]));
    let mut exempt = Vec::from_iter(ranges.filter_map(AddressRange::get));

    let mut used = BTreeSet::<usize>::new();
    let mut cgnat = Vec::new();
    let mut by_firewall = Vec::new();
    for pool in pools {
        let mut own = rules_for(site, pool, &rules);
        let Some(rule) = own.first().map(|first| &rules[*first]) else { continue };
        match rule.translation {
            Translation::Exempt => exempt.extend(&pool.ranges),
            Translation::Masquerade => by_firewall.push((pool, rule)),
            Translation::To(first) => {
                // Rules with port blocks may leave out a part of the pool, which CGNAT does not.
                if !translate_all(&rules, pool) {
                    site.skip(&rule.origins[0], SOME_SOURCES);
                }
                // A pool has one public range, so the largest is taken.
                let ranges = merged(own.iter().filter_map(|at| rules[*at].public()).collect());
                let public = ranges.into_iter().max_by_key(|range| range.count()).unwrap_or(first);
                own.retain(|at| rules[*at].public().is_some_and(|range| range.overlaps(public)));
                cgnat.push(Cgnat { pool, rule, public });
            }
        }
        used.extend(own);
    }

    if shared.is_none()
        && !by_firewall.is_empty()
        && !cgnat.iter().any(|other| Some(other.public) == core)
        && let Some(address) = free_core_address(group, candidate)
    {
        shared = cgnat_in_place_of(site, &by_firewall, address);
    }
    // Masquerading would take the ports of CGNAT on the core address, so those pools get that CGNAT whatever its size.
    if let Some(nat) = &shared {
        join_cgnat(site, &by_firewall, nat);
        by_firewall.clear();
    }

    // Like masquerading, an `snat` rule would take the ports of the CGNAT on its address.
    let with_cgnat = shared.as_ref().and_then(NatConfig::public_range);
    let mut with_blocks = Vec::new();
    for one in &cgnat {
        if with_cgnat != Some(one.public) && one.needs_snat(site, &cgnat) {
            by_firewall.push((one.pool, one.rule));
        } else {
            with_blocks.push(*one);
        }
    }
    add_cgnat(site, &with_blocks);

    // Only now are all exempt addresses known.
    for (pool, rule) in &by_firewall {
        // The firewall's rules have no order here, so none may match a pool that has another translation.
        let others = by_firewall.iter().filter(|(_, other)| other.translation != rule.translation);
        let mut spared = exempt.clone();
        spared.extend(others.flat_map(|(other, _)| &other.ranges));
        add_firewall_rules(site, pool, rule, &spared);
    }
    let subscribers = Subscribers::of(site, pools);
    for (_, rule) in rules.iter().enumerate().filter(|(at, _)| !used.contains(at)) {
        let reason = unused(site, rule, &subscribers);
        for origin in &rule.origins {
            site.skip(origin, reason);
        }
    }
    by_firewall.into_iter().map(|(pool, _)| pool.name.clone()).collect()
}

/// Returns the number of ports in a range such as `2000-3999`, if that is one subscriber's block.
pub(super) fn block_size(ports: &str) -> Option<u16> {
    let (first, last) = ports.split_once('-')?;
    let count = last.parse::<u16>().ok()?.checked_sub(first.parse().ok()?)?;
    if count < 32_768 { Some(count + 1) } else { None }
}

/// Parses an address, a range or a whole network.
pub(super) fn addresses(text: &str) -> Result<Ipv4Range, Reason> {
    parse(text).map(whole).or_else(|_| range(text))
}

/// Returns how many sessions CGNAT on one address can serve.
fn blocks_on_one_address(nat: &NatConfig) -> u64 {
    let NatConfig { ports_per_block, extra_blocks, last_port, .. } = *nat;
    let public = Ipv4Addr::UNSPECIFIED.into();
    model::NatPool { public, ports_per_block, extra_blocks, last_port }.blocks_per_address()
}
