//! Tests of the keys that wait for a cluster level.

use super::*;
use crate::config::levels::find;
use crate::config::tree::set;
use api::types::config::Section;
use raft_store::LEVEL_OLDEST;
use std::collections::BTreeSet;

/// One `level key` line for each key and choice of the released versions. Add a level's keys when it is released.
const RELEASED: &str = include_str!("released_keys.txt");
/// The level of the first release.
const FIRST_LEVEL: u32 = 7;

/// Collects the keys and choices below `schema`, in the notation of [`Section::key`].
fn collect_keys(schema: &Value, at: &str, keys: &mut BTreeSet<String>) {
    if let Some(pointer) = schema["$ref"].as_str().and_then(|to| to.strip_prefix('#')) {
        collect_keys(Configuration::schema().pointer(pointer).unwrap(), at, keys);
    }
    let list = |name: &str| schema[name].as_array().into_iter().flatten();
    for alternative in ["oneOf", "anyOf", "allOf"].into_iter().flat_map(list) {
        collect_keys(alternative, at, keys);
    }
    keys.extend(list("enum").filter_map(Value::as_str).map(|choice| format!("{at}.={choice}")));
    let named = schema["properties"].as_object().into_iter().flatten();
    let named = named.map(|(name, inner)| (name.as_str(), inner));
    let unnamed = ["additionalProperties", "items"].map(|name| ("*", &schema[name]));
    for (name, inner) in named.chain(unnamed).filter(|(_, inner)| inner.is_object()) {
        let key = if at.is_empty() { name.to_owned() } else { format!("{at}.{name}") };
        collect_keys(inner, &key, keys);
        keys.insert(key);
    }
}

fn level_of(key: &str) -> u32 {
    let covers = |row: &str| key == row || key.starts_with(&format!("{row}."));
    let rows = Section::all().filter(|section| covers(section.key));
    rows.map(|section| section.level).max().unwrap_or(FIRST_LEVEL)
}

fn with(mut tree: Tree, path: &str, value: Value) -> Tree {
    set(&mut tree, &path.split('.').collect::<Vec<_>>(), value.into()).unwrap();
    tree
}

#[test]
fn every_key_has_the_level_that_introduced_it() {
    let mut keys = BTreeSet::new();
    collect_keys(Configuration::schema(), "", &mut keys);
    for Section { key: row, level, .. } in Section::all() {
        assert!(keys.contains(*row), "the section {row} is not a key");
        assert!(*level <= raft_store::LEVEL_SUPPORTED, "{row} could never be set");
    }
    let mut last_released = FIRST_LEVEL;
    for (level, key) in RELEASED.lines().map(|line| line.split_once(' ').unwrap()) {
        let level: u32 = level.parse().unwrap();
        assert!(keys.remove(key), "{key} is released and must stay");
        if level > LEVEL_OLDEST {
            assert_eq!(level_of(key), level, "{key}");
        } else {
            assert!(level_of(key) <= level, "{key} must not wait for a later level");
        }
        last_released = last_released.max(level);
    }
    keys.retain(|key| level_of(key) <= last_released);
    assert!(
        keys.is_empty(),
        "declare {keys:?} in the SECTIONS of their file, with a level above {last_released}"
    );
}

#[test]
fn a_new_key_is_refused_until_the_cluster_has_its_level() {
    // An older build does not know the key, whatever its value.
    for value in [json!(["default"]), json!([])] {
        let tree = with(tree().into(), "radius.ignored", value);
        let errors = commit::dry_run(&tree, &cluster_at(14)).unwrap_err();
        let want = "needs cluster level 15, and the cluster is at level 14: finish the upgrade of all nodes first";
        assert_eq!(errors, [FieldError::new("radius.ignored", want)]);
        assert_eq!(commit::dry_run(&tree, &cluster_at(15)), Ok(()));
    }
}

#[test]
fn the_keys_of_the_latest_release_are_accepted_during_an_upgrade() {
    let rows = [
        ("limits", json!({"pon": {}})),
        ("plans.gold.guaranteed_up", json!("1M")),
        ("rate_exempt", json!({"networks": ["192.0.2.0/24"]})),
        ("flow_export", json!({"sampling": 1000})),
        ("operator_login", json!({"timeout_s": 4})),
        ("snmp", json!({"enabled": false})),
        ("api.allowed", json!(["192.0.2.0/24"])),
    ];
    for (path, value) in rows {
        let tree = with(tree().into(), path, value);
        assert_eq!(commit::dry_run(&tree, &cluster_at(LEVEL_OLDEST)), Ok(()), "{path}");
    }
}

#[test]
fn editing_old_settings_adds_no_new_keys() {
    // Each section of the first release has a value, so that it is serialized with all keys that are not skipped.
    let settings = json!({
        "system": {"name": "south"},
        "pppoe": {
            "lcp_echo_interval": 10, "calls": {"per_host": 3}, "sessions": {"per_host": 2},
        },
        "dhcp": {"descriptions": {"x": "y"}},
        "radius": {"authentication": {"servers": {
            "a": {"address": "192.0.2.1", "secret": "a-long-enough-secret"},
        }}},
        "api": {"freeradius": {"authorize_reject": true}},
        "webhooks": {"attempts": 3},
        "archive": {"versions": 5},
        "firewall": {"rules": {"r": {"action": "block"}}},
        "routes": {"198.51.100.0/24": {"gateway": "192.0.2.9"}},
        "nodes": {"bng1": {"interfaces": {"eth3": {"addresses": ["192.0.2.5/24"]}}}},
    });
    let mut state = cluster_at(LEVEL_OLDEST);
    commit(&mut state, &tree());
    write(&mut state, &settings);
    // Every edit starts from this tree.
    let running = running_tree(&state).unwrap();
    for Section { key: row, .. } in Section::all().filter(|section| section.level > FIRST_LEVEL) {
        assert_eq!(find(&running, row), [""; 0], "skip {row} while it has its default");
    }
}

#[test]
fn patterns_match_names_list_items_and_choices() {
    let tree = Tree::from(json!({
        "pools": {"a.b": {"mode": "new"}, "c": {"mode": "old"}, "d": {}},
        "auth": ["pap", "eap"],
        "delays": [{"ms": 1}, {"ms": 2, "jitter": 3}],
    }));
    let rows: [(&str, &[&str]); 6] = [
        ("pools.*.mode", &["pools.\"a.b\".mode", "pools.c.mode"]),
        ("pools.*.mode.=new", &["pools.\"a.b\".mode"]),
        ("auth.*.=eap", &["auth"]),
        ("auth.*.=chap", &[]),
        ("delays.*.jitter", &["delays.jitter"]),
        ("pools.mode", &[]),
    ];
    for (pattern, want) in rows {
        assert_eq!(find(&tree, pattern), want, "{pattern}");
    }
}
