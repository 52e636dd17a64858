//! The settings of one accel-ppp daemon. VyOS runs one for each of its servers.

use super::assigned;
use super::l2tp::Lns;
use super::pools::{Pool, Prefixes, whole};
use super::ppp::Ppp;
use super::radius::{CoaSender, RadiusServer};
use super::site::Reason::{Access, Other};
use super::site::{NOT_OPEN, Origin, Reason, Site};
use api::types::config::{AttributeConfig, AttributeMeaning, DhcpLogin, LoginOrder, ServiceName};
use ipnet::Ipv4Net;
use model::{Ipv4Range, Rate};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

/// Our name for the pool that has none.
const UNNAMED: &str = "default";

const INTERFACE_AS_USERNAME: Reason = Reason::Access(
    "its clients log in with the interface's name, and now with their MAC address: use the template `radius.formats.dhcp_username`",
);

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
    /// The first interface for which the file sets no user name. IPoE then sends the interface's name.
    pub(super) interface_without_username: Option<Origin>,
    pub(super) pools: BTreeMap<String, NamedPool>,
    /// The pools of PPTP and SSTP.
    pub(super) tunnel_pools: BTreeSet<String>,
    pub(super) gateway: Option<Ipv4Addr>,
    pub(super) gateway_origin: Origin,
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
    /// Returns the entry of `radius.attributes` for a rate attribute; `None` if Tandem understands it without one.
    fn mapping(
        &self,
        meaning: AttributeMeaning,
        name: &str,
    ) -> Result<Option<AttributeConfig>, Reason> {
        let multiplier = self.multiplier.as_ref().map_or(1.0, |(_, multiplier)| *multiplier);
        let units = [(0.001, "bit"), (1.0, "kbit"), (1000.0, "mbit")];
        let unit = units.iter().find(|(factor, _)| (multiplier / factor - 1.0).abs() < 1e-6);
        let (_, unit) = unit.ok_or(Other(
            "a rate's unit must be bit/s, kbit/s or Mbit/s: see `radius.attributes`",
        ))?;

        let is_usual = name.eq_ignore_ascii_case("Filter-Id")
            && meaning == AttributeMeaning::RateDownUp
            && *unit == "kbit";
        let is_built_in = name.eq_ignore_ascii_case("Cisco-AVPair")
            || name.eq_ignore_ascii_case("Mikrotik-Rate-Limit");
        if is_usual || is_built_in {
            return Ok(None);
        }

        // The number of a vendor's attribute is unique only together with the vendor's number.
        let is_vendors_number = name.parse::<u32>().is_ok() && !self.vendor.is_empty();
        let attribute = if !is_vendors_number {
            name.to_owned()
        } else if self.vendor.parse::<u32>().is_ok() {
            format!("26.{}.{name}", self.vendor)
        } else {
            return Err(Other("write it as 26.VENDOR.NUMBER in `radius.attributes`"));
        };
        Ok(Some(AttributeConfig {
            attribute,
            prefix: String::new(),
            meaning,
            unit: (*unit).to_owned(),
        }))
    }

    fn finish(mut self, site: &mut Site) {
        // A multiplier without an attribute applies to accel-ppp's default attribute.
        if self.attributes.is_empty()
            && let Some((origin, _)) = &self.multiplier
        {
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
            let mapping = self.mapping(*meaning, name).map_err(Reason::about_access);
            if let Some(Some(mapping)) = site.or_skip(origin, mapping) {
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
        // Beside PPPoE, an IPoE server that lists networks gets only those.
        let may_imply = !self.servers.contains_key(&ServiceName::Pppoe) || self.networks.is_empty();
        let implied = match pool.gateway.or(self.gateway) {
            Some(gateway) if may_imply => Ipv4Net::new(gateway, self.netmask.unwrap_or(24)).ok(),
            Some(_) | None => None,
        };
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
        let lease_s = if service == ServiceName::Dhcp { self.lease_s } else { None };
        Pool { dns: self.dns.clone(), rate: self.rate, lease_s, ..Pool::new(origin, name, service) }
    }

    /// Converts one of the daemon's pools. Its service follows from the servers that use it, and from its gateway.
    fn convert(&self, name: &str, theirs: &NamedPool) -> Result<Pool, Reason> {
        let for_ipoe = self.uses(ServiceName::Dhcp, name);
        let is_for_l2tp =
            !for_ipoe && self.lns.as_ref().is_some_and(|lns| lns.own_pool.as_deref() == Some(name));
        let for_pppoe = self.uses(ServiceName::Pppoe, name) || is_for_l2tp;
        if !for_pppoe && !for_ipoe && self.tunnel_pools.contains(name) {
            return Err(Other("is the pool of PPTP or SSTP"));
        }

        let has_ipoe = self.servers.contains_key(&ServiceName::Dhcp);
        let has_pppoe = self.servers.contains_key(&ServiceName::Pppoe);
        // A pool that both servers use becomes a DHCP pool that PPPoE shares, if IPoE admits unknown hosts.
        let may_be_ipoe = has_ipoe && (!for_pppoe || (for_ipoe && self.admits_unknown_hosts()));
        let network = if may_be_ipoe { self.network_of(theirs) } else { None };
        let (service, gateway) = match network {
            Some(network) => (ServiceName::Dhcp, Some(network)),
            None if for_pppoe || (has_pppoe && !for_ipoe) => {
                (ServiceName::Pppoe, theirs.gateway.or(self.gateway).map(Ipv4Net::from))
            }
            None => return Err(Access("no gateway of the IPoE server is in its network")),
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
        let subnets = self.subnets.iter().filter_map(|(origin, subnet)| {
            let gateway = Ipv4Net::new(subnet.hosts().next()?, subnet.prefix_len()).ok()?;
            Some((origin.clone(), gateway, self.admits_unknown_hosts()))
        });
        let assigned =
            self.networks.iter().map(|(origin, network)| (origin.clone(), *network, false));
        let all = subnets.chain(assigned);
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

    /// Adds a default pool for a PPP server that has a gateway, but no pool of its own.
    fn add_assigned_pool(&self, site: &mut Site, pools: &mut Vec<Pool>) {
        let serves_ppp =
            |pool: &Pool| pool.is_shared || (pool.service == ServiceName::Pppoe && pool.is_default);
        let has_pool = pools.iter().chain(&site.pools).any(serves_ppp);
        if !self.servers.contains_key(&ServiceName::Pppoe) || has_pool {
            return;
        }
        let Some(gateway) = self.gateway else { return };
        let taken = Vec::from_iter(pools.iter().flat_map(|pool| pool.ranges.clone()));
        let Some(range) = assigned::range(site, &taken, gateway) else { return };
        let pool = self.new_pool(&self.gateway_origin, assigned::POOL_NAME, ServiceName::Pppoe);
        pools.push(Pool {
            ranges: vec![range],
            gateway: Some(gateway.into()),
            is_default: true,
            ..pool
        });
    }

    /// Returns the server of a pool's service, if IPv6 is enabled for it.
    fn ipv6_server(&self, pool: &Pool) -> Option<&Server> {
        self.servers.get(&pool.service).filter(|server| server.has_ipv6)
    }

    /// Whether `pool` is the first pool of a server that takes these prefixes from the IPv6 pool `name`.
    fn gets_prefixes(&self, pool: &Pool, name: &str, prefixes: &Prefixes) -> bool {
        let Some(server) = self.ipv6_server(pool) else { return false };
        let own = if prefixes.is_delegated { &server.delegated_pool } else { &server.ipv6_pool };
        let first = if server.pool.is_empty() { UNNAMED } else { &server.pool };
        let is_first = (pool.is_default && !pool.is_for_l2tp) || pool.name == first;
        own == name && is_first
    }

    /// Gives IPv6 networks to the first pool of the server that uses them, or else to the pool of their name.
    fn add_prefixes(&self, site: &mut Site, pools: &mut [Pool]) {
        for (name, prefixes) in &self.prefixes {
            let known = &pools[..pools.len().min(super::pools::POOLS_MAX)];
            let by_server = known.iter().position(|pool| self.gets_prefixes(pool, name, prefixes));
            let by_name = known
                .iter()
                .position(|pool| pool.name == *name && self.ipv6_server(pool).is_some());
            match by_server.or(by_name) {
                Some(at) => pools[at].ipv6.push(prefixes.clone()),
                None if self.servers.values().all(|server| !server.has_ipv6) => {
                    site.skip(&prefixes.origin, Other("IPv6 is not enabled for the server"));
                }
                None => site.skip(
                    &prefixes.origin,
                    Other("no default pool uses it: add it to a pool's `ipv6`"),
                ),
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
            site.note_access(
                "DHCP clients now log in with their MAC address. accel-ppp sent the interface's name or a script's \
                 result: to keep that, set `radius.formats.dhcp_username`.",
            );
        }
        if let Some(Coa { origin, secret, mut senders }) = self.coa.take() {
            if senders.is_empty() {
                senders.extend(self.radius_servers.iter().map(|server| server.address));
            }
            for address in senders {
                site.senders.push(CoaSender {
                    origin: origin.clone(),
                    address,
                    secret: secret.clone(),
                });
            }
        }
        site.servers.append(&mut self.radius_servers);
        std::mem::take(&mut self.shaper).finish(site);
    }

    /// Hands the daemon's pools, servers and settings over to `site`.
    pub(super) fn finish(mut self, site: &mut Site) {
        site.services.extend(self.servers.keys());
        if self.has_radius
            && !self.is_open
            && self.servers.contains_key(&ServiceName::Dhcp)
            && let Some(origin) = &self.interface_without_username
        {
            site.skip(origin, INTERFACE_AS_USERNAME);
        }
        // An open DHCP server would answer on all access ports, so PPPoE's subscribers could bypass their login.
        if self.is_open
            && self.servers.contains_key(&ServiceName::Dhcp)
            && site.services.contains(&ServiceName::Pppoe)
        {
            self.is_open = false;
            site.note_access(NOT_OPEN);
        }

        let mut pools = Vec::new();
        for (name, theirs) in &self.pools {
            let pool = if pools.len() < super::pools::POOLS_MAX {
                self.convert(name, theirs)
            } else {
                Err(super::pools::TOO_MANY)
            };
            if let Some(pool) = site.or_skip(&theirs.origin, pool) {
                pools.push(pool);
            }
        }
        self.add_networks(&mut pools);
        self.add_assigned_pool(site, &mut pools);
        self.add_prefixes(site, &mut pools);
        if let Some(mut lns) = self.lns.take() {
            // If L2TP's own pool is not taken, the LACs get no service name to select it.
            if !pools.iter().any(|pool| pool.is_for_l2tp) {
                lns.own_pool = None;
            }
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
        let count_max = if server.is_ipv4() { 4 } else { 3 };
        if of_family.count() >= count_max {
            return Err(Other("a pool has at most four DNS servers for IPv4, and three for IPv6"));
        }
        self.dns.push(server);
        Ok(())
    }
}
