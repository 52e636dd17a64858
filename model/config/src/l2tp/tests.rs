use super::*;
use serde_json::{Value, json};

fn tree() -> Value {
    json!({
        "groups": {
            "north": { "vrid": 2, "core_address": "10.254.0.2/24", "ac_name": "ac", "services": ["dhcp"] },
            "south": { "vrid": 1, "core_address": "10.254.0.1/24", "ac_name": "ac", "services": ["pppoe"] },
        },
        "pools": { "home": {
            "group": "south", "service": "pppoe", "range": "100.64.0.2-100.64.0.250", "prefix_len": 24,
            "gateway": "100.64.0.1", "nat": { "public": "203.0.113.16-203.0.113.31", "ports_per_block": 512 },
        } },
        "radius": { "nas_address": "192.0.2.1" },
        "vpn": { "address": "192.0.2.2" },
        "proxy": { "address": "192.0.2.3" },
        "l2tp": { "address": "10.254.0.9", "group": "south", "lacs": {
            "all": { "address": "198.51.100.1/24" },
            "one": { "address": "198.51.100.7", "secret": "s3cret" },
        } },
    })
}

#[test]
fn the_longest_prefix_selects_the_lac() {
    let l2tp = Configuration::check(&tree()).unwrap().l2tp;
    let name = |address: &str| l2tp.lac(address.parse().unwrap()).map(|(name, _)| name.as_str());
    assert_eq!(
        ["198.51.100.7", "198.51.100.8", "192.0.2.9"].map(name),
        [Some("one"), Some("all"), None]
    );
}

#[test]
fn an_invalid_value_is_refused_with_its_path_and_cause() {
    let many = Value::from_iter(
        (0..=256)
            .map(|n| (format!("l{n}"), json!({ "address": Ipv4Addr::from(0x0a00_0001_u32 + n) }))),
    );
    let rows = [
        ("l2tp.address", json!("224.0.0.1"), "unicast"),
        ("l2tp.address", json!("0.0.0.0"), "unicast"),
        ("l2tp.address", json!("10.254.0.2"), "core address of group north"),
        ("l2tp.address", json!("10.254.0.255"), "not a host address"),
        ("l2tp.address", json!("100.64.0.253"), "pool home"),
        ("l2tp.address", json!("203.0.113.20"), "pool home"),
        ("l2tp.address", json!("192.0.2.1"), "radius.nas_address"),
        ("l2tp.address", json!("192.0.2.2"), "vpn.address"),
        ("l2tp.address", json!("192.0.2.3"), "proxy.address"),
        ("l2tp.address", json!("198.51.100.7"), "LAC one"),
        ("l2tp.group", json!("west"), "not a redundancy group"),
        ("l2tp.group", json!("north"), "must have pppoe"),
        ("l2tp.group", Value::Null, "is missing"),
        ("l2tp.host_name", json!(" "), "printable"),
        ("l2tp.mtu", json!(1279), "1280"),
        ("l2tp.lacs", many, "at most 256"),
        ("l2tp.lacs.one.address", json!("2001:db8::1"), "IPv4"),
        ("l2tp.lacs.one.address", json!("0.0.0.0"), "unicast"),
        ("l2tp.lacs.one.address", json!("198.51.100.0/24"), "LAC all"),
        ("l2tp.lacs.one.secret", json!(""), "must"),
        ("l2tp.lacs.one.max_sessions", json!(0), "at least 1"),
    ];
    for (path, value, cause) in rows {
        let mut tree = tree();
        *path.split('.').fold(&mut tree, |at, key| &mut at[key]) = value;
        let errors = Configuration::check(&tree).err().unwrap_or_default();
        let is_expected =
            matches!(&errors[..], [one] if one.path == path && one.message.contains(cause));
        assert!(is_expected, "{path}: {cause}: {errors:?}");
    }
}
