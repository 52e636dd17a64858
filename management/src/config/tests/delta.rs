//! Tests of incremental validation: only the change is processed, with the same result as for the full tree.

use super::*;
use crate::config::commit::Compiled;
use crate::config::delta::Delta;
use crate::config::running::RunningTree;
use crate::config::tree::{delete, differences, set};

const RULES: usize = 900;
const RESERVATIONS: usize = 3000;

fn address(n: usize) -> String {
    format!("100.65.{}.{}", n / 250, 1 + n % 250)
}

fn rule(n: usize) -> Value {
    json!({ "action": "block", "protocol": "tcp", "dst_port": (n + 1).to_string(), "src_addr": "bad" })
}

fn reservation(n: usize) -> Value {
    json!({ "mac": format!("02:00:00:00:{:02x}:{:02x}", n / 256, n % 256) })
}

/// Returns a cluster with [`RULES`] rules and [`RESERVATIONS`] reservations.
fn large() -> State {
    let mut state = cluster();
    let mut tree = tree();
    let reservations = (0..RESERVATIONS).map(|n| (address(n), reservation(n)));
    tree["pools"]["village"] = json!({
        "group": "north", "service": "dhcp", "range": "100.65.100.1-100.65.100.250", "prefix_len": 16,
        "gateway": "100.65.255.1", "reservations": reservations.collect::<serde_json::Map<_, _>>(),
    });
    commit(&mut state, &tree);
    let rules = (0..RULES).map(|n| (format!("r{n:04}"), rule(n)));
    write(
        &mut state,
        &json!({ "firewall": {
        "rules": rules.collect::<serde_json::Map<_, _>>(),
        "aliases": { "bad": { "alias_type": "host", "entries": ["192.0.2.66"] } },
    }, "system": { "name": "south" } }),
    );
    let plans = context::settings::running(&state).config.plans_at(state.time());
    run(&mut state, Command::PutPlans(plans));
    state
}

fn edited(tree: &Tree, path: &str, value: Value) -> Tree {
    let (mut tree, keys) = (tree.clone(), api::types::config::keys(path).unwrap());
    if value.is_null() {
        delete(&mut tree, &keys).unwrap();
    } else {
        set(&mut tree, &keys, value.into()).unwrap();
    }
    tree
}

#[test]
fn only_the_changes_of_a_large_tree_are_validated_and_logged() {
    let state = large();
    let running = running_tree(&state).unwrap();
    let path_of = |n: usize| format!("pools.village.reservations.\"{}\"", address(n));
    let mut tree = edited(&running, "system.name", json!("north"));
    tree = edited(&tree, "firewall.rules.new", rule(RULES));
    tree = edited(&tree, "firewall.rules.r0007", Value::Null);
    tree = edited(&tree, &path_of(RESERVATIONS), reservation(RESERVATIONS));
    tree = edited(&tree, &path_of(5), json!({ "client_id": "five" }));
    tree = edited(&tree, &path_of(6), Value::Null);

    let delta = Delta::new(&tree, &running, &state);
    let values = differences(&Tree::default(), &delta.tree).len();
    assert!(values < 50, "{values} values are checked");
    let Compiled { config, new_firewall, commands, .. } = compiled(&tree, &state).unwrap();
    assert_eq!(new_firewall.rules.len(), 1);
    let [Command::EditPool { pool, removed: gone }] = &*commands else {
        panic!("{} commands", commands.len())
    };
    assert_eq!((pool.reservations.len(), gone.len()), (2, 1));
    let rules = &config.firewall.rules;
    assert_eq!(
        (rules.len(), rules.contains_key("new"), rules.contains_key("r0007")),
        (RULES, true, false)
    );
    assert_eq!(
        config,
        Configuration { groups: [].into(), pools: [].into(), ..check_full(&tree).unwrap() }
    );
}

fn check_full(tree: &Tree) -> Result<Configuration, Vec<FieldError>> {
    Configuration::check(&tree.into())
}

#[test]
fn incremental_and_full_validation_report_the_same_errors() {
    let state = large();
    let running = running_tree(&state).unwrap();
    let more: serde_json::Map<_, _> = (0..1001).map(|n| (format!("x{n}"), rule(n))).collect();
    let rows = [
        ("firewall.rules.new", json!({ "action": "block", "src_addr": "worse" })),
        ("firewall.rules.r0003.dst_port", json!("none")),
        ("firewall.rules", json!(7)),
        ("firewall.rules", Value::Object(more)),
        // Unchanged rules reference this alias.
        ("firewall.aliases.bad", Value::Null),
        ("firewall.aliases.bad.alias_type", json!("port")),
        ("pools.village.reservations.here", reservation(RESERVATIONS)),
        ("pools.village.reservations.\"100.65.0.9\".mac", json!("02")),
        ("pools.village.reservations", json!([])),
        ("pools.village.group", json!("west")),
        ("system.name", json!(1)),
    ];
    for (path, value) in rows {
        let tree = edited(&running, path, value);
        let want = check_full(&tree).expect_err(path);
        assert_eq!(compiled(&tree, &state).expect_err(path), want, "{path}");
    }
    // Errors that need the state to detect.
    let rows = [
        ("pools.village.reservations.\"100.65.200.9\"", reservation(5), "has another reservation"),
        ("pools.village.reservations.\"100.66.0.9\"", reservation(RESERVATIONS), "no host address"),
        ("pools.village.prefix_len", json!(24), "range"),
        ("pools.village.service", json!("pppoe"), ""),
    ];
    for (path, value, why) in rows {
        let errors = compiled(&edited(&running, path, value), &state).expect_err(path);
        assert!(format!("{errors:?}").contains(why), "{path}: {errors:?}");
    }
}

#[test]
fn the_incrementally_built_tree_equals_a_full_rebuild() {
    let mut state = large();
    let rows = [
        ("pools.village.reservations.\"100.65.0.9\".mac", json!("02:00:00:00:ff:ff")),
        ("pools.village.reservations.\"100.65.0.10\"", Value::Null),
        ("pools.village.lease_s", json!(7200)),
        ("pools.village.reservations", Value::Null),
        ("pools.home", Value::Null),
        ("groups.south", Value::Null),
        ("groups.north.vrid", json!(99)),
        ("firewall.rules.r0003.log", json!(true)),
        ("firewall.rules.r0004", Value::Null),
        ("firewall.rules", Value::Null),
        ("firewall", Value::Null),
        ("system", Value::Null),
    ];
    for (path, value) in rows {
        let tree = edited(&running_tree(&state).unwrap(), path, value);
        let Compiled { config, commands, .. } = compiled(&tree, &state).expect(path);
        for command in commands {
            assert_eq!(run(&mut state, command.clone()), Reply::Done, "{path}: {command:?}");
        }
        write(&mut state, &json!(config));
        let running = running_tree(&state).unwrap();
        assert!(running == tree || running == canonical(&tree), "{path}");
        assert!(
            running == RunningTree::new(&state, &RunningTree::default()).unwrap().tree,
            "{path}"
        );
    }
}

/// Normalizes a tree by a round trip through `Configuration`.
fn canonical(tree: &Tree) -> Tree {
    Tree::of(&check_full(tree).unwrap()).unwrap()
}
