use super::*;
use crate::types::config::Ipv6Config;
use config::validator::ERRORS_MAX;
use model::{GroupId, GroupService, Rate, Secret};
use std::net::Ipv4Addr;

fn request() -> InitRequest {
    serde_json::from_str(include_str!("../../../../tests/support/init.json")).unwrap()
}

fn ipv6(delegated: &str, delegated_len: u8) -> Ipv6Config {
    let (links, addresses, dns) = (None, None, vec![]);
    Ipv6Config { links, addresses, delegated: Some(delegated.into()), delegated_len, dns }
}

#[test]
fn a_valid_request_converts_to_domain_types() {
    let plan = request().plan().unwrap();
    assert_eq!(plan.groups[0].id, GroupId(1));
    assert_eq!(plan.groups[0].services, [GroupService::Pppoe, GroupService::Dhcp]);
    assert_eq!(plan.groups[0].core_address, Ipv4Addr::new(10, 0, 0, 1));
    assert_eq!(plan.groups[0].core_prefix_len, 24);
    assert_eq!(plan.pools[0].nat.as_ref().unwrap().ports_per_block, 1024);
    assert_eq!(plan.pools[0].lease_s, 3600);
    assert_eq!(plan.pools[1].group, GroupId(1));
    assert_eq!(plan.pools[1].rate, Rate::default());
    assert_eq!(plan.subscribers[1].address, Some(Ipv4Addr::new(100, 64, 0, 77)));
    assert_eq!(plan.subscribers[1].password, Secret::new("p2"));
}

#[test]
fn pools_of_a_group_share_a_public_range_if_their_blocks_are_alike() {
    let mut request = request();
    request.pools[1].nat = request.pools[0].nat.clone();
    request.clone().plan().unwrap();
    request.pools[1].nat.as_mut().unwrap().ports_per_block = 512;
    let [error] = &request.clone().plan().unwrap_err()[..] else { panic!() };
    let other = format!("overlaps the public range of pool {}", request.pools[0].name);
    assert!(error.path == "pools[1].nat.public" && error.message.starts_with(&other), "{error:?}");
}

/// Makes one field of the valid request invalid.
type Mutation = fn(&mut InitRequest);

#[test]
fn each_error_is_reported_with_its_path() {
    let rows: &[(&str, Mutation)] = &[
        ("cluster_name", |r| r.cluster_name = "a b".into()),
        ("admin.username", |r| r.admin.username = String::new()),
        ("admin.password", |r| r.admin.password = Secret::new("short")),
        ("groups[0].name", |r| {
            r.groups[0].name = "söuth".into();
            r.pools.iter_mut().for_each(|p| p.group = "söuth".into());
        }),
        ("groups[0].vrid", |r| r.groups[0].vrid = 0),
        ("groups[0].vrid", |r| r.groups[0].vrid = 256),
        ("groups[0].core_address", |r| r.groups[0].core_address = "10.0.0.1".into()),
        ("groups[0].core_address", |r| r.groups[0].core_address = "10.0.0.1/33".into()),
        ("groups[0].core_address", |r| r.groups[0].core_address = "10.0.0.0/24".into()),
        ("groups[0].core_address", |r| r.groups[0].core_address = "224.0.0.1/24".into()),
        ("groups[0].ac_name", |r| r.groups[0].ac_name = "a\nb".into()),
        ("groups[0].services[2]", |r| r.groups[0].services.push("l2tp".into())),
        ("groups[0].services[2]", |r| r.groups[0].services.push("dhcp".into())),
        ("groups[0].preferred[2]", |r| r.groups[0].preferred.push("bng1".into())),
        ("groups[1].vrid", |r| {
            let mut twin = r.groups[0].clone();
            (twin.name, twin.core_address) = ("north".into(), "10.0.0.2/24".into());
            r.groups.push(twin);
        }),
        ("pools[0].group", |r| r.pools[0].group = "east".into()),
        ("pools[1].service", |r| r.groups[0].services = vec!["pppoe".into()]),
        ("pools[1].name", |r| r.pools[1].name = "res".into()),
        ("pools[1].range", |r| r.pools[1].range = "10.64.0.9-10.64.0.2".into()),
        ("pools[1].ipv6.delegated_len", |r| r.pools[1].ipv6 = Some(ipv6("2001:db8::/40", 65))),
        ("pools[1].ipv6", |r| {
            r.pools[0].ipv6 = Some(ipv6("2001:db8::/40", 56));
            r.pools[1].ipv6 = Some(ipv6("2001:db8:10::/44", 56));
        }),
        ("pools[1].range", |r| r.pools[1].range = "10.65.0.2-10.65.0.9".into()),
        ("pools[1].range", |r| r.pools[1].range = "10.64.0.2-10.64.255.255".into()),
        ("pools[1].range", |r| {
            (r.pools[1].range, r.pools[1].gateway) =
                ("100.64.9.2-100.64.9.9".into(), "100.64.0.1".into());
        }),
        ("pools[1].prefix_len", |r| r.pools[1].prefix_len = 31),
        ("pools[1].prefix_len", |r| r.pools[1].prefix_len = 99),
        ("pools[1].gateway", |r| r.pools[1].gateway = "10.64.0.2".into()),
        ("pools[1].gateway", |r| r.pools[1].gateway = "0.0.0.0".into()),
        ("pools[0].gateway", |r| r.pools[0].gateway = "10.64.0.5".into()),
        ("pools[0].dns[0]", |r| r.pools[0].dns[0] = "dns".into()),
        ("pools[0].dns", |r| r.pools[0].dns = vec!["192.0.2.53".into(); 5]),
        ("pools[0].lease_s", |r| r.pools[0].lease_s = 1),
        ("pools[0].nat.public", |r| r.pools[0].nat.as_mut().unwrap().public = "x".into()),
        ("pools[0].nat.ports_per_block", |r| {
            r.pools[0].nat.as_mut().unwrap().ports_per_block = 65_536;
        }),
        ("pools[0].nat.public", |r| {
            r.pools[0].nat.as_mut().unwrap().public = "100.64.0.2-100.64.0.9".into();
        }),
        ("pools[0].rate.up_bps", |r| r.pools[0].rate.as_mut().unwrap().up_bps = u64::MAX),
        ("subscribers[0].username", |r| r.subscribers[0].username = "x".repeat(254)),
        ("subscribers[0].password", |r| r.subscribers[0].password = Secret::new("")),
        ("subscribers[1].username", |r| r.subscribers[1].username = "u1".into()),
        ("subscribers[1].pool", |r| r.subscribers[1].pool = Some("none".into())),
        ("subscribers[1].address", |r| r.subscribers[1].address = Some("10.64.0.9".into())),
        ("subscribers[0].address", |r| r.subscribers[0].address = Some("192.0.2.9".into())),
        ("subscribers[1].address", |r| r.subscribers[0].address = r.subscribers[1].address.clone()),
    ];
    for (n, (path, mutate)) in rows.iter().enumerate() {
        let mut invalid = request();
        mutate(&mut invalid);
        let errors = invalid.plan().expect_err(path);
        let paths: Vec<_> = errors.iter().map(|e| e.path.as_str()).collect();
        assert_eq!(paths, [*path], "row {n}: {errors:?}");
    }
}

#[test]
fn all_errors_are_reported_up_to_the_limit() {
    let mut invalid = request();
    invalid.groups[0].vrid = 0;
    invalid.pools[1].gateway = "here".into();
    invalid.subscribers[0].password = Secret::new("");
    assert_eq!(invalid.plan().unwrap_err().len(), 3);

    invalid.subscribers = vec![invalid.subscribers[0].clone(); 500];
    let errors = invalid.plan().unwrap_err();
    assert_eq!(errors.len(), ERRORS_MAX);
    assert!(errors[ERRORS_MAX - 1].message.starts_with("and "), "{errors:?}");
}

#[test]
fn a_group_is_required_and_pools_are_optional() {
    let mut r = request();
    (r.pools, r.subscribers) = (vec![], vec![]);
    assert!(r.plan().is_ok());
    r.groups.clear();
    assert_eq!(r.plan().unwrap_err()[0].path, "groups");
}

#[test]
fn the_passwords_of_the_former_sample_are_refused() {
    let mut request = request();
    request.admin.password = model::Secret::new("change-this-password");
    request.subscribers[1].password = model::Secret::new("secret-of-alice");
    let paths = Vec::from_iter(request.plan().unwrap_err().into_iter().map(|error| error.path));
    assert_eq!(paths, ["admin.password", "subscribers[1].password"]);
}

#[test]
fn a_full_configuration_replaces_groups_and_pools() {
    let sample = include_str!("../../../../../deploy/config/cluster.toml");
    let mut request: InitRequest = toml::from_str(sample).unwrap();
    assert_eq!(request.plan().unwrap_err()[0].path, "admin.password", "the sample has none");
    request.admin = self::request().admin;
    let plan = request.plan().unwrap();
    let names: Vec<_> = plan.pools.iter().map(|pool| pool.name.as_str()).collect();
    assert_eq!((plan.groups.len(), names), (1, vec!["dhcp", "pppoe"]));
    assert_eq!(plan.pools[1].rate, Rate { down_bps: 100_000_000, up_bps: 20_000_000 });
    assert_eq!(plan.subscribers, []);

    let paths = |request: &InitRequest| -> Vec<String> {
        request.plan().unwrap_err().into_iter().map(|error| error.path).collect()
    };
    let mut twice = request.clone();
    twice.groups = self::request().groups;
    assert_eq!(paths(&twice), ["groups"]);
    let mut invalid = request.clone();
    invalid.config.as_mut().unwrap()["pools"]["dhcp"]["lease_s"] = 1.into();
    assert_eq!(paths(&invalid), ["config.pools.dhcp.lease_s"]);
    invalid.config = Some(serde_json::json!({}));
    assert_eq!(paths(&invalid), ["config.groups"], "at least one group is required");
}

#[test]
fn public_addresses_may_be_a_network_or_one_address() {
    let rows = [
        ("203.0.113.32/28", Some("203.0.113.32-203.0.113.47")),
        (" 203.0.113.9", Some("203.0.113.9-203.0.113.9")),
        ("203.0.113.33/28", None),
    ];
    for (text, want) in rows {
        let mut request = request();
        request.pools[0].nat.as_mut().unwrap().public = text.to_owned();
        let public =
            request.plan().ok().map(|plan| plan.pools[0].nat.as_ref().unwrap().public.to_string());
        assert_eq!(public.as_deref(), want, "{text}");
    }
}

#[test]
fn cgnat_on_the_core_address_leaves_the_upper_ports_to_the_nodes() {
    let mut request = request();
    assert_eq!(request.plan().unwrap().pools[0].nat.as_ref().unwrap().last_port, None);
    request.pools[0].nat.as_mut().unwrap().public = "10.0.0.1".into();
    assert_eq!(request.plan().unwrap().pools[0].nat.as_ref().unwrap().last_port, Some(32_767));
    let mut other = request.groups[0].clone();
    (other.name, other.vrid, other.core_address) = ("north".into(), 99, "10.0.0.2/24".into());
    request.groups.push(other);
    request.pools[0].nat.as_mut().unwrap().public = "10.0.0.1-10.0.0.2".into();
    assert_eq!(request.plan().unwrap_err()[0].message, "overlaps the core address of group north");
}
