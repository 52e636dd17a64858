//! Whether a tree is a configuration: its shape by JSON Schema, then what its values mean together.

use super::reservation::address;
use super::{Configuration, GroupConfig, PoolConfig, ServiceName};
use crate::types::FieldError;
use crate::types::init::{
    ERRORS_MAX, GroupInit, GroupPlan, NatInit, PoolInit, RateInit, plan_network,
};
use crate::types::zone::is_zone;
use jsonschema::Validator;
use jsonschema::paths::LocationSegment;
use model::{GroupService, Pool, parse_rate};
use serde_json::{Value, json};
use std::sync::LazyLock;
use utoipa::{PartialSchema, ToSchema as _};

static SCHEMA: LazyLock<Value> = LazyLock::new(|| {
    let mut schemas =
        vec![("Configuration".to_owned(), <Configuration as PartialSchema>::schema())];
    Configuration::schemas(&mut schemas);
    let mut schemas: serde_json::Map<_, _> = schemas
        .into_iter()
        .filter_map(|(name, schema)| Some((name, serde_json::to_value(schema).ok()?)))
        .collect();
    schemas.values_mut().for_each(unwrap_only_choices);
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "$ref": "#/components/schemas/Configuration",
        "components": { "schemas": schemas },
    })
});

static VALIDATOR: LazyLock<Validator> = LazyLock::new(|| {
    jsonschema::draft202012::new(&SCHEMA).expect("the schema of our own types is one")
});

/// Puts a choice of one in the place of the choice, for else an error inside it is only told as
/// "none of the choices".
fn unwrap_only_choices(schema: &mut Value) {
    match schema {
        Value::Object(object) => {
            object.values_mut().for_each(unwrap_only_choices);
            if object.get("oneOf").and_then(Value::as_array).is_some_and(|all| all.len() == 1)
                && let Some(Value::Array(mut all)) = object.remove("oneOf")
                && let Some(Value::Object(only)) = all.pop()
            {
                object.extend(only);
            }
        }
        Value::Array(items) => items.iter_mut().for_each(unwrap_only_choices),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

pub(super) fn schema() -> &'static Value {
    &SCHEMA
}

pub(super) fn check(tree: &Value) -> Result<Configuration, Vec<FieldError>> {
    let errors: Vec<_> =
        VALIDATOR.iter_errors(tree).take(ERRORS_MAX).map(|error| field_error(&error)).collect();
    if !errors.is_empty() {
        return Err(errors);
    }
    // The schema says the same as the types, except where it cannot (a rate, an address).
    let config: Configuration = serde_path_to_error::deserialize(tree).map_err(|error| {
        vec![FieldError::new(error.path().to_string(), error.inner().to_string())]
    })?;
    let mut errors = config.rates_and_networks();
    let pools = match config.plan() {
        Ok((_, pools)) => pools,
        Err(more) => {
            errors.extend(more);
            Vec::new()
        }
    };
    errors.extend(config.firewall.check(&pools));
    errors.extend(config.dhcp.errors(&pools));
    errors.extend(config.diverting_routes(&pools));
    errors.extend(config.node_errors(&pools));
    errors.extend(config.radius.errors());
    errors.extend(config.time.errors());
    errors.extend(config.dns.errors());
    errors.extend(config.vpn_errors(&pools));
    errors.extend(config.ddns.errors());
    errors.extend(too_many(&config));
    errors.extend(config.bgp.errors(&config.groups));
    errors.extend(config.uplinks.errors());
    if !is_zone(&config.system.timezone) {
        let message = "is no time zone such as Europe/Berlin";
        errors.push(FieldError::new("system.timezone", message));
    }
    errors.truncate(ERRORS_MAX);
    if errors.is_empty() { Ok(config) } else { Err(errors) }
}

/// Maps with more items than the kernel's tables and rules for them have room for.
fn too_many(Configuration { bgp, uplinks, vpn, .. }: &Configuration) -> Vec<FieldError> {
    let maps = [
        ("bgp.neighbors", bgp.neighbors.len(), 32),
        ("bgp.networks", bgp.networks.len(), 256),
        ("uplinks.gateways", uplinks.gateways.len(), 32),
        ("uplinks.groups", uplinks.groups.len(), 32),
        ("uplinks.instances", uplinks.instances.len(), 32),
        ("uplinks.leaks", uplinks.leaks.len(), 32),
        ("uplinks.policies", uplinks.policies.len(), 100),
        ("vpn.ipsec.tunnels", vpn.ipsec.tunnels.len(), 64),
    ];
    let full = maps.into_iter().filter(|(_, count, most)| count > most);
    full.map(|(path, _, most)| FieldError::new(path, format!("has at most {most}"))).collect()
}

fn field_error(error: &jsonschema::ValidationError<'_>) -> FieldError {
    let mut path = String::new();
    for segment in error.instance_path() {
        match segment {
            LocationSegment::Property(key) if path.is_empty() => path.push_str(&key),
            LocationSegment::Property(key) => {
                path.push('.');
                path.push_str(&key);
            }
            LocationSegment::Index(i) => path.push_str(&format!("[{i}]")),
        }
    }
    FieldError::new(path, masked(error).to_string())
}

/// What is wrong, without the value: it may be a secret.
fn masked<'a>(error: &'a jsonschema::ValidationError<'a>) -> impl std::fmt::Display + 'a {
    error.masked_with("the value")
}

/// The rate as an operator would write it.
#[must_use]
pub fn rate_text(bps: u64) -> String {
    for (factor, unit) in [(1_000_000_000, "gbit"), (1_000_000, "mbit"), (1_000, "kbit")] {
        if bps >= factor && bps.is_multiple_of(factor) {
            return format!("{}{unit}", bps / factor);
        }
    }
    // A small number alone reads as one of megabits.
    if (1..1_000).contains(&bps) { format!("{bps}bit") } else { bps.to_string() }
}

impl Configuration {
    /// Groups and pools in the types of the domain, in the order of their names. Groups are
    /// numbered by that order: the caller knows their lasting numbers.
    ///
    /// # Errors
    /// Everything that is wrong with them, each with its path.
    pub fn plan(&self) -> Result<(Vec<GroupPlan>, Vec<Pool>), Vec<FieldError>> {
        if self.groups.is_empty() && self.pools.is_empty() {
            return Ok((Vec::new(), Vec::new()));
        }
        let groups: Vec<_> = self.groups.iter().map(|(name, g)| group_init(name, g)).collect();
        let pools: Vec<_> = self.pools.iter().map(|(name, p)| pool_init(name, p)).collect();
        let (groups, mut pools) = plan_network(&groups, &pools).map_err(|errors| {
            let named = |e: FieldError| FieldError::new(self.named(&e.path), e.message);
            errors.into_iter().map(named).collect::<Vec<_>>()
        })?;
        self.complete(&mut pools)?;
        Ok((groups, pools))
    }

    /// Puts reservations and relay agents into their pools.
    fn complete(&self, pools: &mut [Pool]) -> Result<(), Vec<FieldError>> {
        let mut errors = Vec::new();
        for pool in &mut *pools {
            let Some(config) = self.pools.get(&pool.name) else { continue };
            for (key, config) in &config.reservations {
                match address(key).and_then(|address| Ok((address, config.plan()?))) {
                    Ok((address, planned)) => {
                        pool.reservations.insert(address, planned);
                    }
                    Err(error) => errors.push(within(&pool.name, "reservations", key, error)),
                }
            }
            for (key, config) in &config.relays {
                match address(key).and_then(|address| Ok((address, config.plan()?))) {
                    Ok((address, planned)) => {
                        pool.relays.insert(address, planned);
                    }
                    Err(error) => errors.push(within(&pool.name, "relays", key, error)),
                }
            }
        }
        errors.extend(unreachable(pools));
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    /// `pools.home.range` for `pools[0].range`.
    fn named(&self, path: &str) -> String {
        let by_name = |list: &str, names: Vec<&String>| {
            let rest = path.strip_prefix(list)?.strip_prefix('[')?;
            let (index, rest) = rest.split_once(']')?;
            let name = names.get(index.parse::<usize>().ok()?)?;
            Some(format!("{list}.{name}{rest}"))
        };
        by_name("groups", self.groups.keys().collect())
            .or_else(|| by_name("pools", self.pools.keys().collect()))
            .unwrap_or_else(|| path.to_owned())
    }

    fn rates_and_networks(&self) -> Vec<FieldError> {
        let mut errors = self.route_errors();
        errors.extend(self.pppoe.errors());
        for (name, pool) in &self.pools {
            for (field, rate) in [("rate_down", &pool.rate_down), ("rate_up", &pool.rate_up)] {
                if let Some(Err(error)) = rate.as_deref().map(parse_rate) {
                    let path = format!("pools.{name}.{field}");
                    errors.push(FieldError::new(path, error.to_string()));
                }
            }
        }
        for (i, network) in self.api.purenas.allowed.iter().enumerate() {
            if network.parse::<ipnet::IpNet>().is_err()
                && network.parse::<std::net::IpAddr>().is_err()
            {
                let path = format!("api.purenas.allowed[{i}]");
                errors.push(FieldError::new(path, "is no address and no network"));
            }
        }
        if self.api.aifw.address.is_some() && self.api.aifw.listen().is_none() {
            let why = "is no address with a port, such as 0.0.0.0:8080";
            errors.push(FieldError::new("api.aifw.address", why));
        }
        errors
    }
}

/// An error of something that a pool has by address.
fn within(
    pool: &str,
    list: &str,
    key: &str,
    FieldError { path, message }: FieldError,
) -> FieldError {
    let mut keys = ["pools", pool, list, key].to_vec();
    keys.extend(Some(path.as_str()).filter(|field| !field.is_empty()));
    FieldError::new(super::path(&keys), message)
}

/// Pools behind routers that can be none.
fn unreachable(pools: &[Pool]) -> impl Iterator<Item = FieldError> + '_ {
    pools.iter().filter(|pool| pool.is_routed()).filter_map(|pool| {
        let is_way = |other: &Pool| {
            (other.group, other.service) == (pool.group, pool.service) && !other.is_routed()
        };
        let problem = if pool.service != GroupService::Dhcp {
            "only a DHCP pool can lie behind routers"
        } else if pool.ipv6.is_some() {
            "a pool behind routers has no IPv6"
        } else if pool.relays.keys().any(|address| pool.range.contains(*address)) {
            "the address of a relay agent lies in the range, where a client could get it"
        } else if !pools.iter().any(is_way) {
            "the group needs another DHCP pool, in whose network the routers reach its gateway"
        } else {
            return None;
        };
        Some(FieldError::new(format!("pools.{}.relays", pool.name), problem))
    })
}

fn service_text(service: ServiceName) -> String {
    match service {
        ServiceName::Pppoe => "pppoe".to_owned(),
        ServiceName::Dhcp => "dhcp".to_owned(),
    }
}

fn group_init(name: &str, group: &GroupConfig) -> GroupInit {
    GroupInit {
        name: name.to_owned(),
        vrid: group.vrid.into(),
        core_address: group.core_address.clone(),
        ac_name: group.ac_name.clone(),
        services: group.services.iter().map(|s| service_text(*s)).collect(),
        preferred: group.preferred.clone(),
    }
}

fn pool_init(name: &str, pool: &PoolConfig) -> PoolInit {
    // An unreadable rate has been reported with its own path.
    let bps = |text: &Option<String>| text.as_deref().map(parse_rate);
    let bps = |text| bps(text).and_then(Result::ok).unwrap_or(0);
    PoolInit {
        name: name.to_owned(),
        group: pool.group.clone(),
        service: service_text(pool.service),
        range: pool.range.clone(),
        prefix_len: pool.prefix_len.into(),
        gateway: pool.gateway.clone(),
        dns: pool.dns.clone(),
        lease_s: pool.lease_s,
        nat: pool.nat.as_ref().map(|nat| NatInit {
            public: nat.public.clone(),
            ports_per_block: nat.ports_per_block.into(),
        }),
        rate: Some(RateInit { down_bps: bps(&pool.rate_down), up_bps: bps(&pool.rate_up) }),
        ipv6: pool.ipv6.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::RelayConfig;
    use super::*;

    fn good() -> Value {
        json!({
            "groups": {"south": {
                "vrid": 51, "core_address": "10.0.0.1/24", "ac_name": "ac",
                "services": ["pppoe"], "preferred": ["bng1"]
            }},
            "pools": {"home": {
                "group": "south", "service": "pppoe", "range": "100.64.0.2-100.64.0.250",
                "prefix_len": 24, "gateway": "100.64.0.1", "rate_down": "100mbit"
            }},
        })
    }

    fn paths(tree: &Value) -> Vec<String> {
        Configuration::check(tree)
            .expect_err("must be refused")
            .into_iter()
            .map(|e| e.path)
            .collect()
    }

    #[test]
    fn a_whole_configuration_is_read_and_an_empty_one_too() {
        let config = Configuration::check(&good()).expect("is right");
        let (groups, pools) = config.plan().expect("is right");
        assert_eq!((groups[0].vrid, pools[0].rate.down_bps), (51, 100_000_000));
        assert_eq!(Configuration::check(&json!({})), Ok(Configuration::default()));
    }

    #[test]
    fn every_error_of_shape_is_told_at_once_with_its_path() {
        let mut tree = good();
        tree["pppoe"] = json!({"lcp_echo_interval": "often", "lcp_echo_failure": 0});
        tree["groups"]["south"]["vrid"] = json!(256);
        tree["pools"]["home"]["prefix_len"] = json!(33);
        tree["poools"] = json!({});
        let mut paths = paths(&tree);
        paths.sort();
        assert_eq!(
            paths,
            [
                "",
                "groups.south.vrid",
                "pools.home.prefix_len",
                "pppoe.lcp_echo_failure",
                "pppoe.lcp_echo_interval"
            ]
        );
    }

    #[test]
    fn every_error_of_meaning_is_told_by_the_name_of_its_object() {
        let mut tree = good();
        tree["pools"]["home"]["group"] = json!("north");
        tree["pools"]["home"]["rate_up"] = json!("fast");
        tree["groups"]["south"]["core_address"] = json!("10.0.0.300/24");
        tree["api"] = json!({
            "purenas": {"allowed": ["10.0.0.0/8", "here"]},
            "aifw": {"address": "0.0.0.0"},
        });
        let mut paths = paths(&tree);
        paths.sort();
        assert_eq!(
            paths,
            [
                "api.aifw.address",
                "api.purenas.allowed[1]",
                "groups.south.core_address",
                "pools.home.group",
                "pools.home.rate_up"
            ]
        );
    }

    #[test]
    fn a_wrong_reservation_is_told_by_its_address() {
        let mut tree = good();
        tree["pools"]["home"]["reservations"] = json!({
            "100.64.0.9": {"mac": "02"}, "100.64.0.8": {"mac": "02:00:00:00:00:01"}, "here": {},
        });
        let want = ["pools.home.reservations.\"100.64.0.9\".mac", "pools.home.reservations.here"];
        assert_eq!(paths(&tree), want);
    }

    #[test]
    fn a_pool_behind_routers_names_where_they_are_and_needs_a_network_that_they_are_in() {
        let mut tree = good();
        tree["groups"]["south"]["services"] = json!(["pppoe", "dhcp"]);
        let pool = |net: &str, relays: Value| {
            json!({
                "group": "south", "service": "dhcp", "range": format!("{net}.10-{net}.250"),
                "prefix_len": 24, "gateway": format!("{net}.1"), "relays": relays,
            })
        };
        let router = json!({"interface": "port1.200", "mac": "02:00:00:00:00:01"});
        tree["pools"]["village"] = pool("100.65.8", json!({"100.65.8.1": router}));
        assert_eq!(paths(&tree), ["pools.village.relays"]);
        tree["pools"]["links"] = pool("100.65.0", json!({}));
        let (_, pools) = Configuration::check(&tree).expect("is right").plan().expect("is right");
        let village = pools.iter().find(|pool| pool.is_routed()).expect("it is behind a router");
        let written = village.relays.values().map(RelayConfig::from).collect::<Vec<_>>();
        assert_eq!(json!(written), json!([router]));

        let mut wrong = tree.clone();
        wrong["pools"]["village"]["relays"] = json!({
            "here": router, "100.65.8.2": {"interface": "eth0"},
            "100.65.8.3": {"interface": "port1", "mac": "02"},
        });
        let at = |rest: &str| format!("pools.village.relays.{rest}");
        let want = [at("\"100.65.8.2\".interface"), at("\"100.65.8.3\".mac"), at("here")].to_vec();
        assert_eq!(paths(&wrong), want);
        tree["pools"]["home"]["relays"] = json!({"100.64.0.1": router});
        assert_eq!(paths(&tree), ["pools.home.relays"], "PPPoE passes no router");
    }

    #[test]
    fn wrong_ipv6_settings_are_told_by_the_pool_and_their_name() {
        let mut tree = good();
        tree["pools"]["home"]["ipv6"] = json!({"links": "2001:db8::/40"});
        let config = Configuration::check(&tree).expect("right");
        let (_, pools) = config.plan().expect("right");
        assert!(pools[0].ipv6.as_ref().is_some_and(|ipv6| ipv6.links.is_some()));
        tree["pools"]["home"]["ipv6"] = json!({"links": "2001:db8::/64"});
        assert_eq!(paths(&tree), ["pools.home.ipv6.links"]);
        tree["pools"]["home"]["ipv6"] = json!({"links": "2001:db8::/40", "delegated_len": 65});
        assert_eq!(paths(&tree), ["pools.home.ipv6.delegated_len"]);
    }

    #[test]
    fn a_refused_secret_is_not_repeated() {
        let tree = json!({"api": {"freeradius": {"token": "hunter2"}}});
        let errors = Configuration::check(&tree).expect_err("too short");
        assert!(!format!("{errors:?}").contains("hunter2"), "{errors:?}");
    }

    #[test]
    fn a_rate_reads_as_it_is_written() {
        for (text, bps) in [
            ("0", 0),
            ("1bit", 1),
            ("100mbit", 100_000_000),
            ("512kbit", 512_000),
            ("1500kbit", 1_500_000),
            ("1500001", 1_500_001),
            ("1gbit", 1_000_000_000),
        ] {
            assert_eq!((rate_text(bps).as_str(), parse_rate(text)), (text, Ok(bps)));
        }
    }
}
