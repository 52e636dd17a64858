//! The settings of one accel-ppp daemon. VyOS runs one for each of its servers.

use super::l2tp::Lns;
use super::pools::{Pool, Prefixes, whole};
use super::ppp::Ppp;
use super::radius::{CoaSender, RadiusServer};
use super::site::{NOT_OPEN, Origin, Reason, Site};
use api::types::config::{AttributeConfig, AttributeMeaning, DhcpLogin, LoginOrder, ServiceName};
use ipnet::Ipv4Net;
use model::{Ipv4Range, Rate};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

/// Our name for the pool that has none.
const UNNAMED: &str = "default";

/// A PPPoE or IPoE server. An empty name stands for the unnamed pool.
#[derive(Default)]
pub(super) struct Server {
    pub(super) pool: String,
    pub(super) ipv6_pool: String,
    pub(super) delegated_pool: String,
    pub(super) has_ipv6: bool,
}

#[derive(Default)]
pub(super) struct NamedPool {
    pub(super) origin: Origin,
    pub(super) ranges: Vec<Ipv4Range>,
    pub(super) next: Option<String>,
    pub(super) gateway: Option<Ipv4Addr>,
}

/// The RADIUS attributes that have the rates.
#[derive(Default)]
pub(super) struct Shaper {
    pub(super) attributes: Vec<(Origin, AttributeMeaning, String)>,
    pub(super) vendor: String,
    /// The kbit/s in one unit of a rate.
    pub(super) multiplier: Option<(Origin, f64)>,
}

#[derive(Default)]
pub(super) struct Coa {
    pub(super) origin: Origin,
    pub(super) secret: String,
    /// If empty, the RADIUS servers.
    pub(super) senders: Vec<IpAddr>,
}

#[derive(Default)]
pub(super) struct Daemon {
    pub(super) servers: BTreeMap<ServiceName, Server>,
    pub(super) has_radius: bool,
    pub(super) has_local_users: bool,
    /// Whether IPoE admits every client.
    pub(super) is_open: bool,
    pub(super) pools: BTreeMap<String, NamedPool>,
    /// The pools of PPTP and SSTP.
    pub(super) tunnel_pools: BTreeSet<String>,
    pub(super) gateway: Option<Ipv4Addr>,
    /// The gateways of IPoE, with their prefix lengths.
    pub(super) networks: Vec<(Origin, Ipv4Net)>,
    /// The networks that IPoE assigns without a pool. Their first address is the gateway.
    pub(super) subnets: Vec<(Origin, Ipv4Net)>,
    pub(super) netmask: Option<u8>,
    /// With their pools' names.
    pub(super) prefixes: Vec<(String, Prefixes)>,
    pub(super) dns: Vec<IpAddr>,
    pub(super) lease_s: Option<u32>,
    pub(super) rate: Option<Rate>,
    pub(super) radius_servers: Vec<RadiusServer>,
    pub(super) coa: Option<Coa>,
    pub(super) shaper: Shaper,
    pub(super) ppp: Ppp,
    /// Its PPP settings and pools are those of the PPPoE server.
    pub(super) lns: Option<Lns>,
}

impl Shaper {
    fn mapping(
        &self,
        meaning: AttributeMeaning,
        name: &str,
    ) -> Result<Option<AttributeConfig>, Reason> {
        let multiplier = self.multiplier.as_ref().map_or(1.0, |(_, multiplier)| *multiplier);
        let units = [(0.001, "bit"), (1.0, "kbit"), (1000.0, "mbit")];
        let unit = units.iter().find(|(factor, _)| (multiplier / factor - 1.0).abs() < 1e-6);
        let (_, unit) =
            unit.ok_or("a rate's unit must be bit/s, kbit/s or Mbit/s: see `radius.attributes`")?;
        let is = |built_in: &str| name.eq_ignore_ascii_case(built_in);
        let is_usual =
            is("Filter-Id") && meaning == AttributeMeaning::RateDownUp && *unit == "kbit";
        if is_usual || is("Cisco-AVPair") || is("Mikrotik-Rate-Limit") {
            return Ok(None);
        }
        let is_number = |text: &str| text.parse::<u32>().is_ok();
        let attribute = match (is_number(name) && !self.vendor.is_empty(), is_number(&self.vendor))
        {
            (true, true) => format!("26.{}.{name}", self.vendor),
            (true, false) => return Err("write it as 26.VENDOR.NUMBER in `radius.attributes`"),
            (false, _) => name.to_owned(),
        };
        Ok(Some(AttributeConfig {
            attribute,
            prefix: String::new(),
            meaning,
            unit: (*unit).to_owned(),
        }))
    }

    fn finish(mut self, site: &mut Site) {
        if let Some((origin, _)) = self.multiplier.as_ref().filter(|_| self.attributes.is_empty()) {
            self.attributes.push((
                origin.clone(),
                AttributeMeaning::RateDownUp,
                "Filter-Id".to_owned(),
            ));
        }
        for (origin, meaning, name) in &self.attributes {
            if name.eq_ignore_ascii_case("Mikrotik-Rate-Limit") {
                site.note("In Mikrotik-Rate-Limit, a number without a unit now means bit/s, as in RouterOS.");
            }
            if let Some(Some(mapping)) = site.or_skip(origin, self.mapping(*meaning, name)) {
                let name =
                    format!("import-{}", serde_json::json!(meaning).as_str().unwrap_or_default());
                site.set(origin, &["radius", "attributes", &name], mapping);
            }
        }
    }
}

impl Daemon {
    pub(super) fn pool(&mut self, origin: &Origin, name: &str) -> &mut NamedPool {
        let new = || NamedPool { origin: origin.clone(), ..NamedPool::default() };
        self.pools.entry(name.to_owned()).or_insert_with(new)
    }

    /// Whether a server takes its addresses from this pool, at first or when others are full.
    pub(super) fn uses(&self, service: ServiceName, name: &str) -> bool {
        let first = self.servers.get(&service).map(|server| &server.pool);
        let chain = std::iter::successors(first, |name| self.pools.get(*name)?.next.as_ref());
        chain.take(super::pools::POOLS_MAX).any(|used| used == name)
    }

    /// Returns the gateway and network with which IPoE would assign a pool's addresses.
    fn network_of(&self, pool: &NamedPool) -> Option<Ipv4Net> {
        let gateway = pool.gateway.or(self.gateway);
        let implied =
            gateway.and_then(|gateway| Ipv4Net::new(gateway, self.netmask.unwrap_or(24)).ok());
        let implied = implied.filter(|_| {
            !self.servers.contains_key(&ServiceName::Pppoe) || self.networks.is_empty()
        });
        let first = pool.ranges.first()?.first;
        let networks =
            self.networks.iter().take(super::pools::POOLS_MAX).map(|(_, network)| *network);
        networks.chain(implied).find(|network| network.contains(&first))
    }

    /// Whether IPoE admits clients without a record of their own.
    fn admits_unknown_hosts(&self) -> bool {
        self.is_open || self.has_radius
    }

    fn new_pool(&self, origin: &Origin, name: &str, service: ServiceName) -> Pool {
        let lease_s = self.lease_s.filter(|_| service == ServiceName::Dhcp);
        Pool { dns: self.dns.clone(), rate: self.rate, lease_s, ..Pool::new(origin, name, service) }
    }

    fn convert(&self, name: &str, theirs: &NamedPool) -> Result<Pool, Reason> {
        let [for_pppoe, for_ipoe] =
            [ServiceName::Pppoe, ServiceName::Dhcp].map(|service| self.uses(service, name));
        let is_for_l2tp =
            !for_ipoe && self.lns.as_ref().is_some_and(|lns| lns.own_pool.as_deref() == Some(name));
        let for_pppoe = for_pppoe || is_for_l2tp;
        if !for_pppoe && !for_ipoe && self.tunnel_pools.contains(name) {
            return Err("is the pool of PPTP or SSTP");
        }
        let has = |service| self.servers.contains_key(&service);
        let may_be_ipoe =
            has(ServiceName::Dhcp) && (!for_pppoe || (for_ipoe && self.admits_unknown_hosts()));
        let (service, gateway) = match self.network_of(theirs).filter(|_| may_be_ipoe) {
            Some(network) => (ServiceName::Dhcp, Some(network)),
            None if for_pppoe || (has(ServiceName::Pppoe) && !for_ipoe) => {
                (ServiceName::Pppoe, theirs.gateway.or(self.gateway).map(Ipv4Net::from))
            }
            None => return Err("no gateway of the IPoE server is in its network"),
        };
        let is_first =
            is_for_l2tp || self.servers.get(&service).is_some_and(|server| server.pool == name);
        Ok(Pool {
            ranges: theirs.ranges.clone(),
            gateway,
            is_default: is_first && (service == ServiceName::Pppoe || self.admits_unknown_hosts()),
            is_for_l2tp,
            is_shared: service == ServiceName::Dhcp && for_pppoe,
            next: theirs.next.clone(),
            ..self.new_pool(&theirs.origin, if name.is_empty() { UNNAMED } else { name }, service)
        })
    }

    /// Adds a pool for each IPoE network that has none.
    fn add_networks(&self, pools: &mut Vec<Pool>) {
        let with_gateway = |(origin, subnet): &'_ (Origin, Ipv4Net)| {
            let gateway = Ipv4Net::new(subnet.hosts().next()?, subnet.prefix_len()).ok()?;
            Some((origin.clone(), gateway, self.admits_unknown_hosts()))
        };
        let assigned =
            self.networks.iter().map(|(origin, network)| (origin.clone(), *network, false));
        let all = self.subnets.iter().filter_map(with_gateway).chain(assigned);
        for (origin, gateway, is_default) in all.take(super::pools::POOLS_MAX + 1) {
            let has_it =
                |pool: &Pool| pool.service == ServiceName::Dhcp && pool.gateway == Some(gateway);
            if !pools.iter().any(has_it) {
                let pool = self.new_pool(
                    &origin,
                    &format!("ipoe-{}", gateway.network()),
                    ServiceName::Dhcp,
                );
                pools.push(Pool {
                    ranges: vec![whole(gateway)],
                    gateway: Some(gateway),
                    is_default,
                    ..pool
                });
            }
        }
    }

    /// Gives IPv6 networks to the first pool of the server that uses them, or else to the pool of their name.
    fn add_prefixes(&self, site: &mut Site, pools: &mut [Pool]) {
        for (name, prefixes) in &self.prefixes {
            let server_of =
                |pool: &Pool| self.servers.get(&pool.service).filter(|server| server.has_ipv6);
            let uses_it = |pool: &Pool| {
                server_of(pool).is_some_and(|server| {
                    let own = if prefixes.is_delegated {
                        &server.delegated_pool
                    } else {
                        &server.ipv6_pool
                    };
                    let first = if server.pool.is_empty() { UNNAMED } else { &server.pool };
                    own == name && ((pool.is_default && !pool.is_for_l2tp) || pool.name == first)
                })
            };
            let known = &pools[..pools.len().min(super::pools::POOLS_MAX)];
            let named =
                || known.iter().position(|pool| pool.name == *name && server_of(pool).is_some());
            match known.iter().position(uses_it).or_else(named) {
                Some(at) => pools[at].ipv6.push(prefixes.clone()),
                None if self.servers.values().all(|server| !server.has_ipv6) => {
                    site.skip(&prefixes.origin, "IPv6 is not enabled for the server");
                }
                None => site
                    .skip(&prefixes.origin, "no default pool uses it: add it to a pool's `ipv6`"),
            }
        }
    }

    fn add_radius(&mut self, site: &mut Site) {
        if self.servers.contains_key(&ServiceName::Pppoe) {
            let order =
                if self.has_local_users { LoginOrder::LocalThenRadius } else { LoginOrder::Radius };
            site.require(&["radius", "login"], order);
        }
        if self.servers.contains_key(&ServiceName::Dhcp) && !self.is_open {
            site.require(&["radius", "dhcp"], DhcpLogin::Mac);
            site.note(
                "DHCP clients now log in with their MAC address. accel-ppp sent the interface's name or a script's \
                 result: to keep that, set `radius.formats.dhcp_username`.",
            );
        }
        if let Some(Coa { origin, secret, mut senders }) = self.coa.take() {
            if senders.is_empty() {
                senders.extend(self.radius_servers.iter().map(|server| server.address));
            }
            let sender =
                |address| CoaSender { origin: origin.clone(), address, secret: secret.clone() };
            site.senders.extend(senders.into_iter().map(sender));
        }
        site.servers.append(&mut self.radius_servers);
        std::mem::take(&mut self.shaper).finish(site);
    }

    pub(super) fn finish(mut self, site: &mut Site) {
        site.services.extend(self.servers.keys());
        if self.is_open
            && self.servers.contains_key(&ServiceName::Dhcp)
            && site.services.contains(&ServiceName::Pppoe)
        {
            self.is_open = false;
            site.note(NOT_OPEN);
        }
        let mut pools = Vec::new();
        for (name, theirs) in &self.pools {
            let pool = match pools.len() < super::pools::POOLS_MAX {
                true => self.convert(name, theirs),
                false => Err(super::pools::TOO_MANY),
            };
            pools.extend(site.or_skip(&theirs.origin, pool));
        }
        self.add_networks(&mut pools);
        self.add_prefixes(site, &mut pools);
        if let Some(mut lns) = self.lns.take() {
            lns.own_pool.take_if(|_| pools.iter().all(|pool| !pool.is_for_l2tp));
            site.lns = Some(lns);
        }
        site.pools.append(&mut pools);
        if self.has_radius {
            self.add_radius(site);
        }
        if self.servers.contains_key(&ServiceName::Pppoe) {
            self.ppp.finish(site);
        }
    }

    pub(super) fn add_dns(&mut self, text: &str) -> Result<(), Reason> {
        let server = super::pools::dns_server(text)?;
        let of_family = self.dns.iter().filter(|other| other.is_ipv4() == server.is_ipv4());
        if of_family.count() >= if server.is_ipv4() { 4 } else { 3 } {
            return Err("a pool has at most four DNS servers for IPv4, and three for IPv6");
        }
        self.dns.push(server);
        Ok(())
    }
}
