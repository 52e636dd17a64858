//! Tests of the settings that a commit refuses only if they are new.

use super::{cluster, commit, commit_whole, dry_run, radius_login, start_session, tree, write};
use raft_store::State;
use serde_json::{Value, json};

/// Returns a cluster with the sample's pools, whose CGNAT has 203.0.113.0/29, and with these stored settings.
fn stored(settings: &Value) -> State {
    let mut state = cluster();
    commit(&mut state, &tree());
    write(&mut state, settings);
    state
}

/// Returns the paths of the errors of a commit of the sample with these settings.
fn refused(state: &State, settings: &Value) -> Vec<String> {
    let mut tree = tree();
    tree.as_object_mut().unwrap().extend(settings.as_object().unwrap().clone());
    dry_run(&tree, state).err().unwrap_or_default().into_iter().map(|error| error.path).collect()
}

fn nat(rule: &Value) -> Value {
    json!({ "firewall": { "nat": { "x": rule } } })
}

fn source_nat(nat_type: &str, outside: &str) -> Value {
    nat(&json!({ "nat_type": nat_type, "src_addr": "10.9.0.1", "redirect_addr": outside }))
}

fn forward(address: &str, ports: Option<&str>) -> Value {
    let mut rule = json!({
        "nat_type": "dnat", "protocol": "udp", "dst_addr": address, "redirect_addr": "100.64.0.9",
    });
    if let Some(ports) = ports {
        rule["dst_port"] = json!(ports);
    }
    nat(&rule)
}

#[test]
fn a_new_mistake_is_refused_and_a_stored_one_blocks_no_commit() {
    let rule = json!({ "action": "pass", "schedule": "nihgt" });
    let rows = [
        (json!({ "firewall": { "rules": { "r": rule } } }), "firewall.rules.r.schedule"),
        (source_nat("snat", "203.0.113.5"), "firewall.nat.x.redirect_addr"),
        (source_nat("binat", "203.0.113.6"), "firewall.nat.x.redirect_addr"),
        (forward("203.0.113.5", Some("10000-11000")), "firewall.nat.x.dst_port"),
        (forward("any", Some("10000-10256")), "firewall.nat.x.dst_port"),
        (forward("203.0.113.0/24", None), "firewall.nat.x.dst_port"),
        (json!({ "api": { "allowed": ["198.51.100.10/24"] } }), "api.allowed"),
        (json!({ "firewall": { "nat_exempt": ["198.51.100.10/24"] } }), "firewall.nat_exempt"),
    ];
    for (mut settings, path) in rows {
        assert_eq!(refused(&stored(&json!({})), &settings), [path], "{settings}");
        let state = stored(&settings);
        settings["system"] = json!({ "name": "south" });
        assert_eq!(refused(&state, &settings), [""; 0], "{settings}");
    }
}

#[test]
fn nat_rules_that_leave_the_port_blocks_alone_are_accepted() {
    for settings in [
        source_nat("snat", "203.0.113.8"),
        forward("203.0.113.5", Some("10000-10255")),
        forward("203.0.113.5", Some("1-1023")),
        forward("203.0.113.8", None),
    ] {
        assert_eq!(refused(&stored(&json!({})), &settings), [""; 0], "{settings}");
    }
}

#[test]
fn a_schedule_in_use_cannot_be_deleted() {
    let rules = json!({ "r": { "action": "pass", "schedule": "night" } });
    let schedules = json!({ "night": { "time_ranges": "22:00-06:00" } });
    let state = stored(&json!({ "firewall": { "rules": rules, "schedules": schedules } }));
    let without = json!({ "firewall": { "rules": rules } });
    assert_eq!(refused(&state, &without), ["firewall.rules.r.schedule"]);
    assert_eq!(refused(&state, &json!({})), [""; 0], "together with its rule");
}

#[test]
fn cgnat_cannot_grow_over_the_address_of_a_source_nat_rule() {
    let mut settings = source_nat("snat", "203.0.113.8");
    let state = stored(&settings);
    settings["pools"] = tree()["pools"].take();
    settings["pools"]["home"]["nat"]["public"] = json!("203.0.113.0-203.0.113.15");
    assert_eq!(refused(&state, &settings), ["firewall.nat.x.redirect_addr"]);
}

#[test]
fn the_walled_garden_has_its_payment_page_and_not_the_whole_internet() {
    let state = stored(&json!({}));
    for (allowed, errors) in [("192.0.2.80", 0), ("192.0.2.81", 1), ("0.0.0.0/0", 1)] {
        let garden = json!({ "url": "http://192.0.2.80/pay", "allowed": [allowed] });
        let paths = refused(&state, &json!({ "walled_garden": garden }));
        assert_eq!(paths, vec!["walled_garden.allowed"; errors], "{allowed}");
    }
}

#[test]
fn an_alias_that_radius_has_given_to_a_session_cannot_be_disabled() {
    let kids = |enabled| {
        let alias = json!({ "alias_type": "host", "entries": [], "enabled": enabled });
        json!({ "aliases": { "kids": alias } })
    };
    let mut state = cluster();
    let mut tree = tree();
    tree["firewall"] = kids(true);
    commit_whole(&mut state, &tree.into());
    let terms = model::Terms { filters: vec!["kids".into()], ..Default::default() };
    start_session(&mut state, radius_login(1, terms));
    assert_eq!(refused(&state, &json!({ "firewall": kids(false) })), ["firewall.aliases.kids"]);
}

#[test]
fn a_plan_keeps_its_filters_and_a_port_forward_spares_public_subscribers() {
    let state = stored(&json!({}));
    let alias = json!({ "alias_type": "host", "entries": [], "enabled": false });
    let settings = json!({ "firewall": { "aliases": { "kids": alias } }, "plans": { "family": { "filters": ["kids"] } } });
    assert_eq!(refused(&state, &settings), ["firewall.aliases.kids.enabled"]);

    let mut settings = forward("any", Some("8080"));
    assert_eq!(refused(&state, &settings), [""; 0]);
    settings["pools"] = tree()["pools"].take();
    settings["pools"]["public"] = json!({
        "group": "north", "service": "dhcp", "range": "198.51.100.2-198.51.100.9", "prefix_len": 24, "gateway": "198.51.100.1",
    });
    assert_eq!(refused(&state, &settings), ["firewall.nat.x.dst_addr"]);
}

#[test]
fn a_list_of_allowed_networks_cannot_be_emptied_unless_it_allowed_all() {
    let purenas = |allowed: &[&str]| json!({ "key": "0123456789abcdef", "allowed": allowed });
    let state = stored(
        &json!({ "api": { "allowed": ["10.1.0.0/24"], "purenas": purenas(&["10.1.0.7"]) } }),
    );
    let emptied = json!({ "api": { "purenas": purenas(&[]) } });
    assert_eq!(refused(&state, &emptied), ["api.allowed", "api.purenas.allowed"]);
    assert_eq!(refused(&state, &json!({ "api": { "allowed": ["10.0.0.0/8"] } })), [""; 0]);

    let open = stored(&json!({ "api": { "allowed": ["0.0.0.0/0", "::/0"] } }));
    assert_eq!(refused(&open, &json!({})), [""; 0]);
}

#[test]
fn a_pool_with_sessions_keeps_its_dns_servers_and_its_cgnat() {
    let mut state = cluster();
    let mut with_dns = tree();
    with_dns["pools"]["home"]["dns"] = json!(["192.0.2.53"]);
    commit(&mut state, &with_dns);
    let mut without_nat = with_dns;
    without_nat["pools"]["home"].as_object_mut().unwrap().remove("nat");

    assert_eq!(refused(&state, &json!({})), [""; 0]);
    let (warnings, _) = crate::config::affected::validate(&without_nat.clone().into(), &state);
    assert!(warnings.iter().any(|warning| warning.path == "pools.home.nat"), "{warnings:?}");

    start_session(&mut state, radius_login(1, model::Terms::default()));
    assert_eq!(refused(&state, &json!({})), ["pools.home.dns"]);
    assert_eq!(refused(&state, &without_nat), ["pools.home"]);
}
