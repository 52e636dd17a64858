//! Configuration validation: JSON Schema first, then semantic checks across values.
//!
//! A *group* is the unit of failover, and a *pool* holds addresses for its PPPoE or DHCP subscribers. A pool with
//! `relays` is *routed*: its clients are behind routers that relay their DHCP messages.

use super::addressing::GroupPlan;
use super::reservation::address;
use super::{Configuration, PoolConfig, ServiceName, schema_error};
use crate::validator::{self, ERRORS_MAX};
use crate::{FieldError, Section};
use jsonschema::Validator;
use model::{FirstPacketLogin, GroupService, Pool, PoolOptions, VlanSet};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::LazyLock;
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema as _};

static SCHEMA: LazyLock<Value> = LazyLock::new(|| {
    let mut schemas =
        vec![("Configuration".to_owned(), <Configuration as PartialSchema>::schema())];
    Configuration::schemas(&mut schemas);
    let schemas: serde_json::Map<_, _> = schemas
        .into_iter()
        .filter_map(|(name, schema)| Some((name, with_order(&schema)?)))
        .collect();
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "$ref": "#/components/schemas/Configuration",
        "components": { "schemas": schemas },
    })
});

static VALIDATOR: LazyLock<Validator> =
    LazyLock::new(|| jsonschema::draft202012::new(&SCHEMA).expect("the generated schema is valid"));

/// Converts a schema to JSON, whose keys are sorted. `x-order` keeps the declared order of the properties, for forms.
fn with_order(schema: &RefOr<Schema>) -> Option<Value> {
    let mut value = serde_json::to_value(schema).ok()?;
    if let RefOr::T(Schema::Object(object)) = schema
        && !object.properties.is_empty()
    {
        value["x-order"] = object.properties.keys().map(String::as_str).collect();
    }
    Some(value)
}

pub(super) fn schema() -> &'static Value {
    &SCHEMA
}

pub(super) fn check(tree: &Value) -> Result<Configuration, Vec<FieldError>> {
    let errors: Vec<_> = VALIDATOR
        .iter_errors(tree)
        .take(ERRORS_MAX)
        .map(|error| schema_error::field_error(&error))
        .collect();
    if !errors.is_empty() {
        return Err(errors);
    }
    // The schema matches the types, except for what it cannot express (rates, addresses).
    let config: Configuration =
        serde_path_to_error::deserialize(tree).map_err(|error| vec![parse_error(&error)])?;

    // The sections are checked even if the pools are invalid, so that one response has all errors.
    let (pools, mut errors) = match config.plan() {
        Ok((_, pools)) => (pools, Vec::new()),
        Err(errors) => (Vec::new(), errors),
    };
    for section in Section::all() {
        errors.extend((section.errors)(&config, &pools));
    }
    errors.truncate(ERRORS_MAX);
    if errors.is_empty() { Ok(config) } else { Err(errors) }
}

/// Converts an error of serde. "invalid IP address syntax" becomes "is not a valid IP address".
fn parse_error(error: &serde_path_to_error::Error<serde_json::Error>) -> FieldError {
    let path = error.path().to_string();
    let message = error.inner().to_string();
    if let Some(rest) = message.strip_prefix("invalid ")
        && let Some(kind) = rest.strip_suffix(" syntax")
    {
        return FieldError::new(path, format!("is not a valid {kind}"));
    }
    FieldError::new(path, message)
}

impl Configuration {
    /// Converts groups and pools to domain types, sorted by name. Groups are numbered in that order; the caller maps
    /// them to their permanent IDs.
    ///
    /// # Errors
    /// All validation errors, each with its path.
    pub fn plan(&self) -> Result<(Vec<GroupPlan>, Vec<Pool>), Vec<FieldError>> {
        if self.groups.is_empty() && self.pools.is_empty() {
            return Ok((Vec::new(), Vec::new()));
        }
        let groups = Vec::from_iter(self.groups.iter().map(|(name, group)| (&**name, group)));
        let pools = Vec::from_iter(self.pools.iter().map(|(name, pool)| (&**name, pool)));
        let mut check = validator::Validator::default();
        let (groups, mut pools) = check.network_plan(&groups, &pools);
        if let Err(mut errors) = check.finish() {
            for error in &mut errors {
                error.path = self.path_by_name(&error.path);
            }
            return Err(errors);
        }
        self.add_reservations_and_relays(&mut pools)?;
        Ok((groups, pools))
    }

    /// Returns the pool that continues `pool` when it is full, and its name.
    fn next_pool(&self, pool: &PoolConfig) -> Option<(&String, &PoolConfig)> {
        self.pools.get_key_value(pool.next.as_ref()?)
    }

    /// Returns a pool's options without its ranges, or an invalid key and its problem.
    fn pool_options(
        &self,
        name: &str,
        pool: &PoolConfig,
    ) -> Result<PoolOptions, (&'static str, String)> {
        // `next` takes this pool's subscribers when it is full, so it must be able to serve them.
        if pool.next.is_some() {
            // A DHCP pool with `pppoe` takes PPPoE subscribers too, so it can continue a PPPoE pool.
            let takes_same_subscribers = self.next_pool(pool).is_some_and(|(_, next)| {
                next.group == pool.group && (next.service == pool.service || next.pppoe)
            });
            if !takes_same_subscribers {
                return Err(("next", "must be a pool of the same group and service".to_owned()));
            }
        }
        // The chain may run into a cycle of other pools, so the search is bounded.
        let chain = std::iter::successors(self.next_pool(pool), |(_, pool)| self.next_pool(pool));
        if chain.take(self.pools.len()).any(|(next, _)| next == name) {
            return Err(("next", "leads back to this pool".to_owned()));
        }

        // Service names are those that a client asks for in PPPoE discovery.
        if !pool.service_names.is_empty() && pool.service != ServiceName::Pppoe {
            return Err(("service_names", "applies only to a PPPoE pool".to_owned()));
        }
        // `pppoe` lets PPPoE subscribers take addresses from a DHCP pool. The network of a pool with relays is behind
        // other routers, whereas PPPoE subscribers are connected directly.
        let group_serves_pppoe = self
            .groups
            .get(&pool.group)
            .is_some_and(|group| group.services.contains(&ServiceName::Pppoe));
        let is_connected_dhcp = pool.service == ServiceName::Dhcp && pool.relays.is_empty();
        if pool.pppoe && !(is_connected_dhcp && group_serves_pppoe) {
            return Err((
                "pppoe",
                "applies only to a DHCP pool without relays, in a group that serves PPPoE"
                    .to_owned(),
            ));
        }

        // This setting is about an IPoE host that sends from an address of the pool's network without a lease. PPPoE has
        // no such hosts.
        let first_packet = match pool.first_packet {
            super::FirstPacket::List => None,
            super::FirstPacket::Radius => Some(FirstPacketLogin::Radius),
            super::FirstPacket::Dhcp => Some(FirstPacketLogin::Dhcp),
        };
        if first_packet.is_some() && pool.service != ServiceName::Dhcp {
            return Err(("first_packet", "applies only to a DHCP pool".to_owned()));
        }
        let has_server = !self.radius.authentication.servers.is_empty();
        if first_packet == Some(FirstPacketLogin::Radius) && !has_server {
            return Err((
                "first_packet",
                "needs a server in radius.authentication.servers".to_owned(),
            ));
        }

        // The empty set means that the pool is not limited to certain VLANs.
        let vlans = if pool.vlans.is_empty() {
            VlanSet::default()
        } else {
            pool.vlans.parse::<VlanSet>().map_err(|error| ("vlans", error.to_string()))?
        };
        Ok(PoolOptions {
            extra_ranges: Vec::new(),
            plan: pool.plan.clone(),
            is_on_request: pool.on_request,
            is_restricted: pool.restricted,
            next: pool.next.clone(),
            vlans,
            service_names: pool.service_names.clone(),
            realms: pool.realms.clone(),
            first_packet,
            line_share: pool.line_rate.map(Into::into),
            // The rank among the default pools depends on when the pool was added, so it is set later, from the
            // replicated state.
            order: 0,
            has_pppoe: pool.pppoe,
            is_beside: pool.beside,
            is_unlimited: model::DownAndUp::from_fn(|direction| {
                pool.rate(direction).and_then(crate::BitRate::get) == Some(0)
            }),
        })
    }

    /// Adds options, reservations and relay agents to their pools, which `network_plan` has built from `self.pools`.
    /// Reservations and relay agents are keyed by their IPv4 address.
    fn add_reservations_and_relays(&self, pools: &mut [Pool]) -> Result<(), Vec<FieldError>> {
        let mut errors = Vec::new();
        for pool in &mut *pools {
            let Some(config) = self.pools.get(&pool.name) else { continue };
            match self.pool_options(&pool.name, config) {
                Ok(options) => {
                    // `network_plan` has already parsed the ranges.
                    let extra_ranges = std::mem::take(&mut pool.options.extra_ranges);
                    pool.options = PoolOptions { extra_ranges, ..options };
                }
                Err((key, why)) => {
                    errors.push(FieldError::new(super::path(&["pools", &pool.name, key]), why))
                }
            }

            for (key, config) in &config.reservations {
                match address(key).and_then(|address| Ok((address, config.plan()?))) {
                    Ok((address, planned)) => {
                        pool.reservations.insert(address, planned);
                    }
                    Err(error) => {
                        errors.push(pool_entry_error(&pool.name, "reservations", key, error))
                    }
                }
            }

            for (key, config) in &config.relays {
                match address(key).and_then(|address| Ok((address, config.plan()?))) {
                    Ok((address, planned)) => {
                        pool.relays.insert(address, planned);
                    }
                    Err(error) => errors.push(pool_entry_error(&pool.name, "relays", key, error)),
                }
            }
        }
        // This compares the pools with each other, so it needs the relay agents of all of them.
        errors.extend(relay_errors(pools));
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    /// Replaces an index in a path by the name: `pools[0].range` becomes `pools.home.range`.
    fn path_by_name(&self, path: &str) -> String {
        replace_index(path, "groups", &self.groups)
            .or_else(|| replace_index(path, "pools", &self.pools))
            .unwrap_or_else(|| path.to_owned())
    }
}

/// Replaces the index in a path that starts with `list[index]` by the name of that entry.
fn replace_index<T>(path: &str, list: &str, entries: &BTreeMap<String, T>) -> Option<String> {
    let rest = path.strip_prefix(list)?.strip_prefix('[')?;
    let (index, rest) = rest.split_once(']')?;
    let name = entries.keys().nth(index.parse::<usize>().ok()?)?;
    let entry = super::path(&[list, name.as_str()]);
    Some(format!("{entry}{rest}"))
}

/// Prefixes an error with the path of a pool's reservation or relay agent.
fn pool_entry_error(
    pool: &str,
    list: &str,
    key: &str,
    FieldError { path, message }: FieldError,
) -> FieldError {
    let mut keys = ["pools", pool, list, key].to_vec();
    // An error of the entry as a whole has an empty path.
    if !path.is_empty() {
        keys.push(path.as_str());
    }
    FieldError::new(super::path(&keys), message)
}

/// Validates the pools that are behind relay agents.
fn relay_errors(pools: &[Pool]) -> impl Iterator<Item = FieldError> + '_ {
    pools.iter().filter(|pool| pool.is_routed()).filter_map(|pool| {
        let has_transit_pool = pools.iter().any(|other| {
            other.group == pool.group && other.service == pool.service && !other.is_routed()
        });
        let problem = if pool.service != GroupService::Dhcp {
            "only a DHCP pool can have relay agents"
        } else if pool.ipv6.as_ref().is_some_and(|ipv6| ipv6.links.is_some()) {
            "the routers advertise the link's prefix themselves: remove ipv6.links, and use ipv6.addresses or ipv6.delegated"
        } else if pool.relays.keys().any(|address| pool.contains(*address)) {
            "a relay agent's address is inside the range and could be leased to a client"
        } else if !has_transit_pool {
            "the group needs a directly connected DHCP pool through which the relay agents reach its gateway"
        } else {
            return None;
        };
        Some(FieldError::new(super::path(&["pools", &pool.name, "relays"]), problem))
    })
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
    fn full_and_empty_configurations_are_valid() {
        let config = Configuration::check(&good()).expect("valid");
        let (groups, pools) = config.plan().expect("valid");
        assert_eq!((groups[0].vrid, pools[0].rate.down_bps), (51, 100_000_000));
        assert_eq!(Configuration::check(&json!({})), Ok(Configuration::default()));
    }

    #[test]
    fn all_schema_errors_are_reported_with_their_paths() {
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
    fn further_ranges_are_checked_like_the_first() {
        let with = |service: &str, range: &str| {
            let mut tree = good();
            tree["groups"]["south"]["services"] = json!([service]);
            tree["pools"]["home"]["service"] = json!(service);
            tree["pools"]["home"]["extra_ranges"] = json!(["100.64.0.252-253", range]);
            tree
        };
        let config = Configuration::check(&with("pppoe", "192.0.2.8 - 192.0.2.19")).expect("valid");
        let networks: Vec<_> =
            config.plan().unwrap().1[0].networks().map(|net| net.to_string()).collect();
        assert_eq!(networks, ["100.64.0.0/24", "192.0.2.8/29", "192.0.2.16/30"]);
        let rows = [
            ("dhcp", "192.0.2.8-19"),
            ("dhcp", "100.64.0.254-255"),
            ("pppoe", "100.64.0.250-251"),
            ("pppoe", "100.64.0.253-254"),
            ("pppoe", "10.0.0.1-9"),
            ("pppoe", "many"),
        ];
        for (service, range) in rows {
            assert_eq!(paths(&with(service, range)), ["pools.home.extra_ranges[1]"], "{range}");
        }
        assert_eq!(paths(&with("pppoe", "100.64.0.0-1")), ["pools.home.gateway"]);
    }

    #[test]
    fn a_pppoe_range_is_routed_beyond_the_network_of_its_pool() {
        let mut tree = good();
        tree["groups"]["south"]["services"] = json!(["pppoe"]);
        tree["pools"]["home"]["service"] = json!("pppoe");
        tree["pools"]["home"]["range"] = json!("100.64.0.2-100.64.2.3");
        let pool = Configuration::check(&tree).expect("valid").plan().unwrap().1.remove(0);
        let networks: Vec<_> = pool.networks().map(|net| net.to_string()).collect();
        assert_eq!(networks, ["100.64.0.0/24", "100.64.1.0/24", "100.64.2.0/30"]);
        assert!(pool.leads_to([100, 64, 2, 3].into()) && !pool.leads_to([100, 64, 2, 4].into()));
    }

    #[test]
    fn semantic_errors_name_their_object() {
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
    fn a_pool_name_with_a_dot_is_quoted_in_error_paths() {
        let router = json!({"interface": "port1.200", "mac": "02:00:00:00:00:01"});
        for (key, value) in [
            ("group", json!("north")),
            ("rate_up", json!("fast")),
            ("relays", json!({"100.64.0.1": router})),
        ] {
            let mut tree = good();
            let mut pool = tree["pools"]["home"].take();
            pool[key] = value;
            tree["pools"] = json!({"home.1": pool});
            assert_eq!(paths(&tree), [format!("pools.\"home.1\".{key}")]);
        }
    }

    #[test]
    fn reservation_errors_name_the_address() {
        let mut tree = good();
        tree["pools"]["home"]["reservations"] = json!({
            "100.64.0.9": {"mac": "02"}, "100.64.0.8": {"mac": "02:00:00:00:00:01"}, "here": {},
        });
        let want = ["pools.home.reservations.\"100.64.0.9\".mac", "pools.home.reservations.here"];
        assert_eq!(paths(&tree), want);
    }

    #[test]
    fn a_relayed_pool_needs_valid_relays_and_a_transit_pool() {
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
        let (_, pools) = Configuration::check(&tree).expect("valid").plan().expect("valid");
        let village = pools.iter().find(|pool| pool.is_routed()).expect("one pool is relayed");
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
        tree["pools"]["village"]["ipv6"] = json!({"links": "2001:db8:100::/40"});
        assert_eq!(paths(&tree), ["pools.village.relays"]);
        tree["pools"]["village"]["ipv6"] = json!({"delegated": "2001:db8:100::/40"});
        tree["pools"]["home"]["relays"] = json!({"100.64.0.1": router});
        assert_eq!(paths(&tree), ["pools.home.relays"], "PPPoE cannot be relayed");
    }

    #[test]
    fn ipv6_errors_name_the_pool_and_key() {
        let mut tree = good();
        tree["pools"]["home"]["ipv6"] = json!({"links": "2001:db8::/40"});
        let config = Configuration::check(&tree).expect("valid");
        let (_, pools) = config.plan().expect("valid");
        assert!(pools[0].ipv6.as_ref().is_some_and(|ipv6| ipv6.links.is_some()));
        tree["pools"]["home"]["ipv6"] = json!({"links": "2001:db8::/64"});
        assert_eq!(paths(&tree), ["pools.home.ipv6.links"]);
        tree["pools"]["home"]["ipv6"] = json!({"links": "2001:db8::/40", "delegated_len": 65});
        assert_eq!(paths(&tree), ["pools.home.ipv6.delegated_len"]);
    }

    #[test]
    fn errors_do_not_echo_secrets() {
        let tree = json!({"api": {"freeradius": {"token": "hunter2"}}});
        let errors = Configuration::check(&tree).expect_err("too short");
        assert!(!format!("{errors:?}").contains("hunter2"), "{errors:?}");
    }
}
