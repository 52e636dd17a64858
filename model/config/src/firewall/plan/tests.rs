use super::*;
use crate::Configuration;
use serde_json::{Value, json};

#[expect(clippy::needless_pass_by_value, reason = "callers build the value inline")]
fn check(firewall: Value) -> Result<Firewall, Vec<(String, String)>> {
    let config = Configuration::check(&json!({ "firewall": firewall }));
    let config =
        config.map_err(|all| all.into_iter().map(|e| (e.path, e.message)).collect::<Vec<_>>())?;
    Ok(config.firewall.plan().expect("the configuration was validated"))
}

fn order(firewall: &Firewall) -> Vec<&str> {
    firewall.rules.iter().map(|rule| rule.id.as_str()).collect()
}

#[test]
fn rules_are_planned_in_first_match_order() {
    let firewall = check(json!({ "rules": {
        "a": { "action": "block", "priority": 20 },
        "b": { "action": "pass", "priority": 10 },
        "c": { "action": "pass", "priority": 10 },
        "off": { "action": "block", "enabled": false },
        "early": { "action": "block", "quick": false, "priority": 1 },
        "late": { "action": "pass", "quick": false, "priority": 99 },
    } }));
    assert_eq!(order(&firewall.unwrap()), ["b", "c", "a", "late", "early"]);
}

#[test]
fn with_a_missing_or_disabled_schedule_a_rule_always_blocks_and_never_passes() {
    let firewall = check(json!({
        "schedules": {
            "night": { "time_ranges": "22:00-06:00", "days_of_week": "fri, Sat" },
            "off": { "time_ranges": "22:00-06:00", "enabled": false },
        },
        "rules": {
            "a": { "action": "block", "schedule": "night" },
            "b": { "action": "block", "schedule": "off" },
            "c": { "action": "block", "schedule": "gone" },
            "d": { "action": "pass", "schedule": "night" },
            "e": { "action": "pass", "schedule": "off" },
            "f": { "action": "pass", "schedule": "gone" },
        },
    }))
    .unwrap();
    let schedules: Vec<_> = firewall.rules.iter().map(|rule| rule.schedule.clone()).collect();
    let days = [false, false, false, false, true, true, false];
    let night = Schedule { days, ranges: vec![(22 * 60, 6 * 60)] };
    assert_eq!(schedules, [Some(night.clone()), None, None, Some(night)]);
}

#[test]
#[expect(clippy::too_many_lines, reason = "a table")]
fn all_errors_are_reported_with_their_paths() {
    let rows = [
        ("aliases.any", json!({ "alias_type": "host" }), "aliases", "cannot be any"),
        (
            "aliases.x",
            json!({ "alias_type": "url_table" }),
            "aliases.x.alias_type",
            "not supported",
        ),
        (
            "aliases.y",
            json!({ "alias_type": "host", "entries": ["192.0.2.0/24"] }),
            "aliases.y.entries[0]",
            "not an IP address",
        ),
        (
            "aliases.z",
            json!({ "alias_type": "port", "entries": ["80", "9-8"] }),
            "aliases.z.entries[1]",
            "not a port",
        ),
        (
            "schedules.s",
            json!({ "time_ranges": "8-17" }),
            "schedules.s.time_ranges",
            "not a time range",
        ),
        (
            "schedules.t",
            json!({ "time_ranges": "65535:00-17:00" }),
            "schedules.t.time_ranges",
            "not a time range",
        ),
        (
            "schedules.u",
            json!({ "time_ranges": "08:00-17:00", "days_of_week": "monday" }),
            "schedules.u.days_of_week",
            "not one of mon",
        ),
        (
            "rules.a",
            json!({ "action": "block", "src_addr": "somewhere" }),
            "rules.a.src_addr",
            "there is no alias somewhere",
        ),
        (
            "rules.b",
            json!({ "action": "block", "dst_addr": "192.0.2.1/24" }),
            "rules.b.dst_addr",
            "zero host bits",
        ),
        (
            "rules.c",
            json!({ "action": "block", "dst_port": "25" }),
            "rules.c.dst_port",
            "ports need protocol",
        ),
        (
            "rules.d",
            json!({ "action": "block", "interface": "a b" }),
            "rules.d.interface",
            "interface",
        ),
        (
            "rules.e",
            json!({ "action": "block", "src_addr": "192.0.2.1", "dst_addr": "2001:db8::1" }),
            "rules.e",
            "IPv4 and IPv6",
        ),
        (
            "rules.f",
            json!({ "action": "block", "dst_addr": "self", "direction": "out" }),
            "rules.f.direction",
            "cannot be out",
        ),
        (
            "rules.g",
            json!({ "action": "block", "src_addr": "self" }),
            "rules.g.src_addr",
            "not an address",
        ),
        ("rules.h;drop", json!({ "action": "block" }), "rules", "letters, digits"),
        ("nat.a", json!({ "nat_type": "nat64" }), "nat.a.nat_type", "not supported"),
        ("nat.b", json!({ "nat_type": "dnat" }), "nat.b.redirect_addr", "is missing"),
        (
            "nat.c",
            json!({ "nat_type": "masquerade", "redirect_addr": "192.0.2.1" }),
            "nat.c.redirect_addr",
            "use snat",
        ),
        (
            "nat.d",
            json!({ "nat_type": "binat", "redirect_addr": "192.0.2.1" }),
            "nat.d.src_addr",
            "single inside address",
        ),
        (
            "nat.e",
            json!({ "nat_type": "dnat", "protocol": "tcp", "redirect_addr": "192.0.2.1", "redirect_port": "1-2" }),
            "nat.e.redirect_port",
            "single port",
        ),
        (
            "nat.f",
            json!({ "nat_type": "snat", "redirect_addr": "192.0.2.1", "redirect_port": "1-2" }),
            "nat.f.redirect_port",
            "ports need protocol",
        ),
        (
            "nat.g",
            json!({ "nat_type": "snat", "redirect_addr": "192.0.2.1", "dst_addr": "2001:db8::1" }),
            "nat.g",
            "IPv4 and IPv6",
        ),
    ];
    let mut all = json!({});
    for (at, value, _, _) in &rows {
        let (kind, id) = at.split_once('.').unwrap();
        all[kind][id] = value.clone();
    }
    let errors = check(all).expect_err("every row is invalid");
    for (at, _, path, expected) in rows {
        let path = format!("firewall.{path}");
        let found = errors.iter().any(|(p, message)| *p == path && message.contains(expected));
        assert!(found, "{at}: no {path} with {expected:?} in {errors:#?}");
    }
}

#[test]
fn source_nat_for_cgnat_addresses_is_rejected() {
    let tree = |nat: Value| {
        json!({
            "groups": { "south": {
                "vrid": 51, "core_address": "10.0.0.1/24", "ac_name": "ac", "services": ["pppoe"]
            } },
            "pools": { "home": {
                "group": "south", "service": "pppoe", "range": "100.64.0.2-100.64.0.250",
                "prefix_len": 24, "gateway": "100.64.0.1", "extra_ranges": ["100.70.0.8-100.70.0.15"],
                "nat": { "public": "203.0.113.0-203.0.113.7", "ports_per_block": 1024 }
            } },
            "firewall": { "nat": { "x": nat } },
        })
    };
    for inside in ["100.64.0.9", "100.70.0.9"] {
        let binat =
            json!({ "nat_type": "binat", "src_addr": inside, "redirect_addr": "203.0.113.9" });
        let errors = Configuration::check(&tree(binat)).expect_err("the address is behind CGNAT");
        assert_eq!(errors[0].path, "firewall.nat.x.src_addr");
    }
    let forward =
        json!({ "nat_type": "dnat", "dst_addr": "203.0.113.9", "redirect_addr": "100.64.0.9" });
    assert!(Configuration::check(&tree(forward)).is_ok());
}
