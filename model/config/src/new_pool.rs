//! A pool that an operator adds in a short form: `bngctl pool add`, or the form of the web console.
//!
//! A new default pool takes subscribers as soon as the older ones are full, and they must get the same service there. So it
//! inherits what the operator leaves open from the pools that it *continues*. What cannot be inherited must be typed.

use crate::{Address, BitRate, Configuration, Ipv6Config, NatConfig, PoolConfig};
use crate::{PoolLayout, ServiceName, SubscriberPrefix};
use ipnet::Ipv6Net;
use model::private_block;
use std::net::Ipv4Addr;

/// The operator's input for one setting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Typed<T> {
    /// Nothing, so the setting is inherited.
    #[default]
    Nothing,
    /// That the pool does without the setting.
    Without,
    /// The setting's value.
    Value(T),
}

/// The access protocols of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PoolServices {
    /// Only PPPoE.
    Pppoe,
    /// Only DHCP.
    Dhcp,
    /// DHCP and PPPoE.
    Both,
}

/// The operator's answers for a new pool.
#[derive(Clone, Debug)]
pub struct NewPool {
    /// The group that serves it.
    pub group: String,
    /// Its access protocols.
    pub services: PoolServices,
    /// Its addresses.
    pub layout: PoolLayout,
    /// DNS servers; inherited if empty.
    pub dns: Vec<Address>,
    /// The public addresses for CGNAT.
    pub nat: Typed<String>,
    /// The size of a port block on typed public addresses.
    pub ports_per_block: Option<u16>,
    /// The plan of sessions that have none of their own.
    pub plan: Typed<String>,
    /// The download rate of sessions that have none of their own.
    pub rate_down: Typed<BitRate>,
    /// The same for the upload.
    pub rate_up: Typed<BitRate>,
    /// A prefix for all of its IPv6 networks.
    pub ipv6: Typed<Ipv6Net>,
    /// As [`PoolConfig::vlans`].
    pub vlans: String,
    /// As [`PoolConfig::on_request`].
    pub on_request: bool,
    /// As [`PoolConfig::restricted`].
    pub restricted: bool,
    /// As [`PoolConfig::beside`].
    pub beside: bool,
}

/// A setting that a new pool can inherit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PoolSetting {
    /// CGNAT.
    Nat,
    /// The plan.
    Plan,
    /// The download rate.
    RateDown,
    /// The upload rate.
    RateUp,
    /// IPv6.
    Ipv6,
}

/// A setting that the operator has to decide.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolQuestion {
    /// The setting.
    pub setting: PoolSetting,
    /// Why it is open, as a clause.
    pub why: String,
}

/// An existing pool and its name.
type Named<'a> = (&'a str, &'a PoolConfig);

impl PoolServices {
    fn of(pool: &PoolConfig) -> Self {
        match pool.service {
            ServiceName::Pppoe => Self::Pppoe,
            ServiceName::Dhcp if pool.pppoe => Self::Both,
            ServiceName::Dhcp => Self::Dhcp,
        }
    }

    fn overlaps(self, other: Self) -> bool {
        self == other || self == Self::Both || other == Self::Both
    }
}

impl NewPool {
    /// Returns a pool for any subscriber, for which nothing else is typed.
    #[must_use]
    pub fn new(group: String, services: PoolServices, layout: PoolLayout) -> Self {
        Self {
            group,
            services,
            layout,
            dns: Vec::new(),
            nat: Typed::Nothing,
            ports_per_block: None,
            plan: Typed::Nothing,
            rate_down: Typed::Nothing,
            rate_up: Typed::Nothing,
            ipv6: Typed::Nothing,
            vlans: String::new(),
            on_request: false,
            restricted: false,
            beside: false,
        }
    }

    /// Builds the pool, with the open settings from the pools of `config` that it continues.
    ///
    /// # Errors
    /// All settings that can be neither inherited nor left out.
    pub fn build(&self, config: &Configuration) -> Result<PoolConfig, Vec<PoolQuestion>> {
        // A pool for both services is a DHCP pool that PPPoE subscribers may use too.
        let service = match self.services {
            PoolServices::Pppoe => ServiceName::Pppoe,
            PoolServices::Dhcp | PoolServices::Both => ServiceName::Dhcp,
        };
        let PoolLayout { range, prefix_len, gateway } = self.layout;
        let mut pool =
            PoolConfig::new(self.group.clone(), service, range.into(), prefix_len, gateway.into());
        pool.pppoe = self.services == PoolServices::Both;
        pool.vlans.clone_from(&self.vlans);
        pool.on_request = self.on_request;
        pool.restricted = self.restricted;
        pool.beside = self.beside;

        let continued = self.continued(config);
        pool.dns = self.dns_servers(&continued, config);
        let mut questions = Vec::new();
        let nat = self.nat(&continued, config);
        pool.nat = settled(nat, PoolSetting::Nat, &mut questions);
        // A pool that must be named serves the same customers, so it must not be a way around their limits.
        let continued = if self.restricted { Vec::new() } else { self.default_pools(config) };
        let plan = if self.has_typed_rates() && self.plan == Typed::Nothing {
            &Typed::Without
        } else {
            &self.plan
        };
        let plan = choose(plan, &continued, "plans", |pool| &pool.plan);
        pool.plan = settled(plan, PoolSetting::Plan, &mut questions);
        // A typed plan with both rates hides those of the pool, so there is nothing to inherit or to ask.
        let continued = if self.has_plan_with_rates(config) { Vec::new() } else { continued };
        let down = choose(&self.rate_down, &continued, "download rates", |pool| &pool.rate_down);
        pool.rate_down = settled(down, PoolSetting::RateDown, &mut questions);
        let up = choose(&self.rate_up, &continued, "upload rates", |pool| &pool.rate_up);
        pool.rate_up = settled(up, PoolSetting::RateUp, &mut questions);
        pool.ipv6 = settled(self.ipv6(&self.continued(config)), PoolSetting::Ipv6, &mut questions);
        if questions.is_empty() { Ok(pool) } else { Err(questions) }
    }

    /// Returns whether the pool takes subscribers for whom nobody has named it.
    fn takes_anybody(&self) -> bool {
        !self.on_request && !self.restricted
    }

    fn siblings<'a>(&self, config: &'a Configuration) -> Vec<Named<'a>> {
        let own = config.pools.iter().filter(|(_, pool)| pool.group == self.group);
        own.map(|(name, pool)| (name.as_str(), pool)).collect()
    }

    /// Returns the default pools whose subscribers the new pool will take.
    fn continued<'a>(&self, config: &'a Configuration) -> Vec<Named<'a>> {
        if self.takes_anybody() { self.default_pools(config) } else { Vec::new() }
    }

    /// Returns whether a rate is typed, which an inherited plan would hide.
    fn has_typed_rates(&self) -> bool {
        self.rate_down != Typed::Nothing || self.rate_up != Typed::Nothing
    }

    fn has_plan_with_rates(&self, config: &Configuration) -> bool {
        let Typed::Value(name) = &self.plan else { return false };
        // The commit refuses an unknown plan, and names the nearest one.
        config.plans.get(name).is_none_or(|plan| plan.rate_down.is_some() && plan.rate_up.is_some())
    }

    /// Returns the default pools that are most like the new one.
    fn default_pools<'a>(&self, config: &'a Configuration) -> Vec<Named<'a>> {
        let siblings = self.siblings(config);
        let mut pools = siblings.clone();
        pools.retain(|(name, pool)| {
            let is_next = siblings.iter().any(|(_, other)| other.next.as_deref() == Some(name));
            pool.is_default() && pool.relays.is_empty() && !is_next
        });
        // The first pool of a service follows those of the other service, and the first of a share the old pools.
        prefer(&mut pools, |pool| PoolServices::of(pool).overlaps(self.services));
        prefer(&mut pools, |pool| pool.beside == self.beside);
        pools
    }

    fn dns_servers(&self, continued: &[Named<'_>], config: &Configuration) -> Vec<Address> {
        if !self.dns.is_empty() {
            return self.dns.clone();
        }
        let siblings = self.siblings(config);
        let mut pools = continued.iter().chain(&siblings).map(|(_, pool)| pool);
        // The resolver of a walled garden may answer for the portal only.
        let Some(source) = pools.find(|pool| !pool.restricted && !pool.dns.is_empty()) else {
            return Vec::new();
        };
        let mut servers = source.dns.clone();
        for server in &mut servers {
            // A pool names Tandem's own resolver by its gateway address.
            if server.get() == source.gateway.get() {
                *server = self.layout.gateway.into();
            }
        }
        servers
    }

    fn nat(
        &self,
        continued: &[Named<'_>],
        config: &Configuration,
    ) -> Result<Option<NatConfig>, String> {
        match &self.nat {
            Typed::Value(public) => return Ok(Some(self.nat_to(public, config))),
            Typed::Without => return Ok(None),
            Typed::Nothing => {}
        }
        if !self.takes_anybody() || !is_private(self.layout.range.first) {
            return Ok(None);
        }
        // A pool of public addresses says nothing about who translates private ones.
        let mut private = continued.to_vec();
        private.retain(|(_, pool)| pool.range.get().is_some_and(|range| is_private(range.first)));
        let Some((name, source)) = private.first() else {
            return Err("its addresses are private, and it has no CGNAT to inherit".to_owned());
        };
        let nat = choose(&Typed::Nothing, &private, "CGNAT", |pool| &pool.nat)?;

        // The networks of a share are announced, which would take the old gateway's public addresses from it.
        let core = config.groups.get(&self.group).and_then(|group| group.core_address.ipv4());
        if self.beside
            && !source.beside
            && let Some(nat) = &nat
            && nat.public_range() != core.map(|core| core.addr().into())
        {
            return Err(format!("the old gateway may use the public addresses of pool {name}"));
        }
        Ok(nat)
    }

    /// Returns the CGNAT settings for these public addresses.
    fn nat_to(&self, public: &str, config: &Configuration) -> NatConfig {
        let mut nat = NatConfig::new(public.to_owned(), NatConfig::USUAL_PORTS_PER_BLOCK);
        // Pools can share public addresses only if they divide them into the same blocks.
        let mut existing =
            self.siblings(config).into_iter().filter_map(|(_, pool)| pool.nat.as_ref());
        if let Some(shared) = existing.find(|other| other.public_range() == nat.public_range()) {
            nat = shared.clone();
        }
        if let Some(ports) = self.ports_per_block {
            nat.ports_per_block = ports;
        }
        nat
    }

    fn ipv6(&self, continued: &[Named<'_>]) -> Result<Option<Ipv6Config>, String> {
        let source = continued.iter().find_map(|(name, pool)| Some((name, pool.ipv6.as_ref()?)));
        match (&self.ipv6, source) {
            (Typed::Value(prefix), _) => divide(*prefix, source.map(|(_, ipv6)| ipv6)).map(Some),
            (Typed::Nothing, Some((name, _))) => {
                Err(format!("pool {name} has IPv6, and pools cannot share a prefix"))
            }
            (Typed::Without, _) | (Typed::Nothing, None) => Ok(None),
        }
    }
}

fn is_private(address: Ipv4Addr) -> bool {
    private_block(address).is_some()
}

/// Keeps only the pools that fit, unless none does.
fn prefer(pools: &mut Vec<Named<'_>>, fits: impl Fn(&PoolConfig) -> bool) {
    if pools.iter().any(|(_, pool)| fits(pool)) {
        pools.retain(|(_, pool)| fits(pool));
    }
}

/// Returns the typed value, or else the one on which the continued pools agree.
fn choose<T: Clone + PartialEq>(
    typed: &Typed<T>,
    continued: &[Named<'_>],
    what: &str,
    value_of: fn(&PoolConfig) -> &Option<T>,
) -> Result<Option<T>, String> {
    match typed {
        Typed::Value(value) => return Ok(Some(value.clone())),
        Typed::Without => return Ok(None),
        Typed::Nothing => {}
    }
    let Some((first_name, first)) = continued.first() else { return Ok(None) };
    match continued.iter().find(|(_, pool)| value_of(pool) != value_of(first)) {
        Some((name, _)) => Err(format!("the pools {first_name} and {name} differ in their {what}")),
        None => Ok(value_of(first).clone()),
    }
}

/// Returns a setting's value, or adds the question about it.
fn settled<T>(
    result: Result<Option<T>, String>,
    setting: PoolSetting,
    questions: &mut Vec<PoolQuestion>,
) -> Option<T> {
    match result {
        Ok(value) => value,
        Err(why) => {
            questions.push(PoolQuestion { setting, why });
            None
        }
    }
}

/// Divides a prefix among the kinds of network that `source` has, or else among links and delegated prefixes. Links get
/// the first quarter, DHCPv6 addresses a /64 of the second, and delegated prefixes the upper half.
fn divide(prefix: Ipv6Net, source: Option<&Ipv6Config>) -> Result<Ipv6Config, String> {
    let prefix = SubscriberPrefix::new(prefix)?;
    let mut ipv6 = Ipv6Config::new(prefix.subnet(2, 0), prefix.subnet(1, 1));
    let Some(source) = source else { return Ok(ipv6) };
    if source.links.is_none() {
        ipv6.links = None;
    }
    if source.delegated.is_none() {
        ipv6.delegated = None;
    }
    if source.addresses.is_some() {
        ipv6.addresses = Some(format!("{}/64", prefix.subnet(2, 1).addr()).into());
    }
    ipv6.delegated_len = source.delegated_len;
    ipv6.dns.clone_from(&source.dns);
    Ok(ipv6)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// Returns a site with these PPPoE pools, each with CGNAT, a plan and rates unless its `changes` say otherwise.
    fn site(pools: &[(&str, Value)]) -> Configuration {
        let group = json!({ "vrid": 1, "core_address": "192.0.2.1/24", "ac_name": "a", "services": ["pppoe", "dhcp"] });
        let mut tree = json!({ "groups": { "g": group }, "plans": { "home": {} }, "pools": {} });
        for (n, (name, changes)) in pools.iter().enumerate() {
            let mut pool = json!({
                "group": "g", "service": "pppoe", "range": format!("100.64.{n}.2-100.64.{n}.9"), "prefix_len": 24,
                "gateway": format!("100.64.{n}.1"), "nat": { "public": "203.0.113.0/28", "ports_per_block": 512 },
                "plan": "home", "rate_down": "100mbit", "rate_up": "20mbit",
            });
            pool.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
            tree["pools"][name] = pool;
        }
        serde_json::from_value(tree).unwrap()
    }

    fn pool(network: &str) -> NewPool {
        NewPool::new("g".to_owned(), PoolServices::Pppoe, PoolLayout::parse(network).unwrap())
    }

    fn private() -> NewPool {
        pool("100.70.0.0/22")
    }

    fn terms(pool: &PoolConfig) -> Value {
        json!([pool.nat, pool.plan, pool.rate_down, pool.rate_up])
    }

    fn asked(new: &NewPool, config: &Configuration) -> Vec<PoolSetting> {
        let questions = new.build(config).err().unwrap_or_default();
        questions.into_iter().map(|question| question.setting).collect()
    }

    #[test]
    fn a_default_pool_inherits_from_the_default_pools_of_its_service() {
        let other = json!({ "nat": null, "plan": null, "rate_down": "1gbit" });
        for special in [
            json!({ "service": "dhcp" }),
            json!({ "on_request": true }),
            json!({ "restricted": true }),
            json!({ "vlans": "7" }),
            json!({ "beside": true }),
        ] {
            let mut changes = other.clone();
            changes.as_object_mut().unwrap().extend(special.as_object().unwrap().clone());
            let config = site(&[("a", changes), ("b", json!({}))]);
            assert_eq!(terms(&private().build(&config).unwrap()), terms(&config.pools["b"]));
        }
    }

    #[test]
    fn the_first_pool_of_a_service_or_of_some_vlans_inherits_too() {
        let config = site(&[("a", json!({}))]);
        for new in [
            NewPool { services: PoolServices::Dhcp, ..private() },
            NewPool { vlans: "7".to_owned(), ..private() },
        ] {
            assert_eq!(terms(&new.build(&config).unwrap()), terms(&config.pools["a"]));
        }
    }

    #[test]
    fn public_addresses_get_no_nat_and_differences_are_typed() {
        let config = site(&[("a", json!({}))]);
        let public = pool("198.51.100.0/24").build(&config).unwrap();
        assert_eq!(terms(&public), json!([null, "home", "100mbit", "20mbit"]));
        let rate_up = Typed::Value("5mbit".into());
        let typed = NewPool { nat: Typed::Without, plan: Typed::Without, rate_up, ..private() };
        assert_eq!(terms(&typed.build(&config).unwrap()), json!([null, null, "100mbit", "5mbit"]));
        let named = NewPool { on_request: true, ..private() };
        assert_eq!(
            terms(&named.build(&config).unwrap()),
            json!([null, "home", "100mbit", "20mbit"])
        );
    }

    #[test]
    fn what_cannot_be_inherited_is_asked() {
        let differing = site(&[("a", json!({})), ("b", json!({ "nat": null, "rate_up": null }))]);
        assert_eq!(asked(&private(), &differing), [PoolSetting::Nat, PoolSetting::RateUp]);
        let public = json!({ "nat": null, "range": "198.51.100.2-198.51.100.9" });
        for config in [site(&[]), site(&[("a", public)])] {
            assert_eq!(asked(&private(), &config), [PoolSetting::Nat]);
        }
    }

    #[test]
    fn a_share_inherits_no_public_addresses_of_the_old_gateway() {
        let share = NewPool { beside: true, ..private() };
        assert_eq!(asked(&share, &site(&[("a", json!({}))])), [PoolSetting::Nat]);
        let on_core = json!({ "nat": { "public": "192.0.2.1", "ports_per_block": 256 } });
        for changes in [on_core, json!({ "beside": true })] {
            let config = site(&[("a", changes)]);
            assert_eq!(terms(&share.build(&config).unwrap()), terms(&config.pools["a"]));
        }
    }

    #[test]
    fn ipv6_is_asked_for_and_divided_as_in_the_continued_pool() {
        let ipv6 = json!({
            "links": "2001:db8:100::/40", "addresses": "2001:db8:0:70::/64", "delegated": "2001:db8:7000::/40",
            "delegated_len": 60, "dns": ["2001:db8::53"],
        });
        let mut config = site(&[("a", json!({ "ipv6": ipv6 }))]);
        assert_eq!(asked(&private(), &config), [PoolSetting::Ipv6]);
        assert_eq!(asked(&NewPool { ipv6: Typed::Without, ..private() }, &config), []);
        let with =
            |prefix: &str| NewPool { ipv6: Typed::Value(prefix.parse().unwrap()), ..private() };
        assert_eq!(asked(&with("3fff::/56"), &config), [PoolSetting::Ipv6]);

        let built = with("3fff::/40").build(&config).unwrap();
        let want = json!({
            "links": "3fff::/42", "addresses": "3fff:0:40::/64", "delegated": "3fff:0:80::/41",
            "delegated_len": 60, "dns": ["2001:db8::53"],
        });
        assert_eq!(json!(built.ipv6), want);
        config.pools.insert("new".to_owned(), built);
        assert_eq!(Configuration::check(&json!(config)).err(), None);
    }
}
