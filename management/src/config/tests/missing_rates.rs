//! Tests of the rule that no limit must be written as `unlimited`.

use super::*;

fn refused(state: &State, tree: &Value) -> Vec<String> {
    dry_run(tree, state).err().unwrap_or_default().into_iter().map(|error| error.path).collect()
}

/// Returns a site whose pool `home` has a download rate, and no upload rate.
fn site() -> (State, Value) {
    let mut state = cluster();
    let mut tree = tree();
    tree["plans"] = json!({ "gold": { "rate_down": "100M", "rate_up": "20M" } });
    commit_whole(&mut state, &tree.clone().into());
    (state, tree)
}

#[test]
fn a_pool_cannot_lose_its_rate_by_omission_and_keeps_the_word_unlimited() {
    let (mut state, mut tree) = site();
    tree["pools"]["home"].as_object_mut().unwrap().remove("rate_down");
    assert_eq!(refused(&state, &tree), ["pools.home.rate_down"]);
    tree["pools"]["home"]["rate_down"] = json!("unlimited");
    commit_whole(&mut state, &tree.into());
    let running = running_tree(&state).unwrap();
    assert!(running.at(&["pools", "home", "rate_down"]).is_some());
    assert!(running.at(&["pools", "home", "rate_up"]).is_none());
}

#[test]
fn a_new_pool_beside_one_with_a_rate_needs_a_rate_or_a_plan() {
    let (state, mut tree) = site();
    let pool = json!({
        "group": "south", "service": "dhcp", "range": "100.65.0.2-100.65.0.9", "prefix_len": 24, "gateway": "100.65.0.1",
    });
    tree["pools"]["more"] = pool.clone();
    assert_eq!(refused(&state, &tree), ["pools.more.rate_down"]);
    for (key, value) in
        [("rate_down", json!("unlimited")), ("plan", json!("gold")), ("restricted", json!(true))]
    {
        tree["pools"]["more"] = pool.clone();
        tree["pools"]["more"][key] = value;
        assert_eq!(refused(&state, &tree), [""; 0], "{key}");
    }
}

#[test]
fn a_plan_needs_the_rate_that_no_pool_would_supply() {
    let (state, mut tree) = site();
    let rows = [
        ("new", json!({ "rate_down": "50M" }), vec!["plans.new.rate_up"]),
        ("new", json!({ "rate_up": "5M" }), vec![]),
        ("new", json!({ "rate_down": "50M", "rate_up": "unlimited" }), vec![]),
        ("gold", json!({}), vec!["plans.gold.rate_up"]),
    ];
    for (name, plan, want) in rows {
        tree["plans"][name] = plan;
        assert_eq!(refused(&state, &tree), want);
    }
}

#[test]
fn a_pool_with_a_fixed_address_cannot_be_deleted() {
    let (mut state, mut tree) = site();
    let address = Some([100, 64, 0, 9].into());
    let password = model::Secret::new("x");
    let customer =
        model::Subscriber { username: "ann".into(), address, password, ..Default::default() };
    run(&mut state, Command::PutSubscriber(customer));
    tree["pools"]["home"]["service"] = json!("dhcp");
    assert_eq!(refused(&state, &tree), ["pools.home"]);
    tree["pools"] = json!({});
    assert_eq!(refused(&state, &tree), ["pools.home"]);
}
