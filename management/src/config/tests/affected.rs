//! Tests of the commit warnings about established sessions.

use super::super::affected::validate;
use super::{cluster, commit, run, tree, write};
use api::types::FieldError;
use model::{Attachment, Epoch, MacAddr, NodeId, PortId, Vlans};
use raft_store::{Command, LeaseGrant, OpReply, Reply, SessionBatch, SessionOp, State};
use serde_json::{Value, json};
use std::assert_matches;

/// Adds a DHCP lease on the pool's highest address.
fn lease(state: &mut State) {
    let group = state.group_by_name("south").unwrap().id;
    let (node, epoch) = (NodeId(1), Epoch(1));
    run(state, Command::Acquire { group, node, epoch });
    let attachment =
        Attachment { port: PortId(1), vlans: Vlans::NONE, mac: MacAddr([2, 0, 0, 0, 0, 1]) };
    let op = SessionOp::LeaseGrant(LeaseGrant {
        address: Some("100.64.0.250".parse().unwrap()),
        ..LeaseGrant::new(attachment, 3600)
    });
    let reply = run(state, Command::Sessions(SessionBatch { group, node, epoch, ops: vec![op] }));
    let Reply::Sessions(replies) = reply else { panic!("{reply:?}") };
    assert_matches!(replies[..], [OpReply::Session(_)]);
}

#[test]
fn warnings_count_the_sessions_that_keep_old_pool_settings() {
    let mut state = cluster();
    let mut tree = tree();
    tree["pools"]["home"]["service"] = json!("dhcp");
    commit(&mut state, &tree);
    let warnings_for = |state: &State, change: &[(&str, Value)]| -> Vec<(String, String)> {
        let mut tree = tree.clone();
        for (key, value) in change {
            tree["pools"]["home"][*key] = value.clone();
        }
        let (warnings, errors) = validate(&tree.into(), state);
        assert_eq!(errors, []);
        warnings.into_iter().map(|warning| (warning.path, warning.message)).collect()
    };
    let range = ("range", json!("100.64.0.2-100.64.0.99"));
    assert_eq!(warnings_for(&state, std::slice::from_ref(&range)), [], "no sessions yet");
    lease(&mut state);
    let rows = [
        (range, "range", "1 session will keep an address outside the new range"),
        (
            ("gateway", json!("100.64.0.254")),
            "gateway",
            "until the next renewal, in 1800 s at the latest",
        ),
        (("dns", json!(["9.9.9.9"])), "dns", "the old DNS servers until the next renewal"),
    ];
    for (change, setting, part) in rows {
        let got = warnings_for(&state, &[change]);
        assert_eq!((got.len(), &got[0].0), (1, &format!("pools.home.{setting}")), "{got:?}");
        assert!(got[0].1.contains(part), "{got:?}");
    }
    let at_once = "sessions whose rate changes at once: 1 (02:00:00:00:00:01)".to_owned();
    assert_eq!(
        warnings_for(&state, &[("rate_down", json!("1G"))]),
        [("pools.home".to_owned(), at_once)]
    );
    assert_eq!(
        warnings_for(&state, &[("lease_s", json!(7200))]),
        [],
        "applied at the next renewal"
    );
}

#[test]
fn a_warning_counts_the_sessions_that_leave_a_limit() {
    let (mut state, mut tree) = (cluster(), tree());
    let member = json!({ "macs": ["02:00:00:00:00:01"] });
    tree["pools"]["home"]["service"] = json!("dhcp");
    commit(&mut state, &tree);
    write(&mut state, &json!({ "limits": { "north": member } }));
    lease(&mut state);
    let below = json!({ "north": {}, "sector": { "parent": "north", "macs": member["macs"] } });
    let left = FieldError::new("limits.north", "sessions that leave it at once: 1");
    for (limits, leaves) in [
        (json!({}), true),
        (json!({ "north": {} }), true),
        (json!({ "renamed": member }), true),
        (json!({ "north": member, "south": {} }), false),
        (below, false),
    ] {
        tree["limits"] = limits.clone();
        let expected = (Vec::from_iter(leaves.then(|| left.clone())), Vec::new());
        assert_eq!(validate(&tree.clone().into(), &state), expected, "{limits}");
    }
}

#[test]
fn a_burst_that_cannot_be_kept_gets_a_warning() {
    let warnings = |rate: &str, peak: &str, seconds: u8| {
        let burst = serde_json::json!({ "rate_down": peak, "seconds": seconds });
        let plans = serde_json::json!({ "plans": { "p": { "rate_down": rate, "burst": burst } } });
        let all = crate::config::affected::burst_warnings(&serde_json::from_value(plans).unwrap());
        all.iter().map(|warning| format!("{warning:?}")).collect::<Vec<_>>().join("\n")
    };
    assert_eq!(warnings("1M", "20M", 10), "");
    assert!(warnings("1M", "20M", 60).contains("lasts 14 s instead of 60"));
    assert!(warnings("128k", "100M", 1).contains("32640000 bit/s"));
}

/// Returns the number of warnings at `path` when a section of the committed sample is replaced.
fn count_warnings(section: &str, value: Value, path: &str) -> usize {
    let (mut state, mut tree) = (cluster(), tree());
    commit(&mut state, &tree);
    tree[section] = value;
    let (warnings, errors) = validate(&tree.into(), &state);
    assert_eq!(errors, []);
    warnings.iter().filter(|warning| warning.path == path).count()
}

#[test]
fn a_core_address_in_another_network_gets_a_warning() {
    for (address, want) in [("10.0.0.9/24", 0), ("10.0.7.1/24", 1)] {
        let mut groups = tree()["groups"].take();
        groups["north"]["core_address"] = json!(address);
        assert_eq!(count_warnings("groups", groups, "groups.north.core_address"), want);
    }
}

#[test]
fn a_service_without_a_pool_gets_a_warning() {
    assert_eq!(count_warnings("pools", tree()["pools"].take(), "groups.south.services"), 0);
    assert_eq!(count_warnings("pools", json!({}), "groups.south.services"), 1);
}

#[test]
fn a_nas_address_that_nobody_answers_for_gets_a_warning() {
    let rows =
        [("10.0.0.77", "node", 1), ("10.0.0.77", "nas-address", 0), ("192.0.2.1", "node", 0)];
    for (nas_address, source, want) in rows {
        let sender = json!({ "address": "192.0.2.10", "secret": "shared with the server" });
        let coa = json!({ "senders": { "aaa": sender } });
        let radius = json!({ "nas_address": nas_address, "source": source, "coa": coa });
        assert_eq!(count_warnings("radius", radius, "radius.nas_address"), want, "{nas_address}");
    }
}

#[test]
fn a_rollback_keeps_the_public_addresses_that_a_session_has() {
    let (mut state, mut tree) = (cluster(), tree());
    tree["pools"]["home"]["service"] = json!("dhcp");
    tree["pools"]["home"]["nat"] =
        json!({ "public": "203.0.113.0-203.0.113.63", "ports_per_block": 1024 });
    commit(&mut state, &tree);
    lease(&mut state);
    let used = state.sessions().next().unwrap().nat.unwrap().public.octets()[3];
    let mut previous = tree.clone();
    previous["pools"]["home"]["nat"]["public"] = json!(format!("203.0.113.{}", used ^ 1));
    previous["pools"]["home"]["lease_s"] = json!(777);
    let mut previous = previous.into();
    let kept =
        crate::config::confirm::keep_pools_in_use(&mut previous, &tree.clone().into(), &state);
    assert_eq!(
        (Vec::from_iter(kept), validate(&previous, &state).1),
        (vec!["home".to_owned()], vec![])
    );
    let home = &Value::from(&previous)["pools"]["home"];
    assert_eq!((&home["nat"], &home["lease_s"]), (&tree["pools"]["home"]["nat"], &json!(777)));
}

#[test]
fn cgnat_in_the_core_network_gets_a_warning_unless_it_is_on_the_core_address() {
    for (public, want) in [("10.0.0.50", 1), ("10.0.0.1", 0), ("198.51.100.0/29", 0)] {
        let mut pools = tree()["pools"].take();
        pools["home"]["nat"]["public"] = json!(public);
        assert_eq!(count_warnings("pools", pools, "pools.home.nat.public"), want, "{public}");
    }
}

#[test]
fn a_mapping_that_hides_the_filters_of_the_walled_garden_gets_a_warning() {
    for (attribute, prefix, want) in
        [("Filter-Id", "", true), ("Filter-Id", "speed=", false), ("Class", "", false)]
    {
        let mut tree = tree();
        let mapping = json!({ "attribute": attribute, "prefix": prefix, "meaning": "rate-down-up", "unit": "mbit" });
        tree["radius"] = json!({ "attributes": { "x": mapping } });
        tree["walled_garden"] = json!({ "filters": ["debtors"] });
        let (warnings, errors) = validate(&tree.into(), &cluster());
        assert_eq!(errors, []);
        assert_eq!(warnings.iter().any(|warning| warning.path == "radius.attributes.x"), want);
    }
}

#[test]
fn the_l2tp_endpoint_needs_lacs_and_an_address_that_no_member_has() {
    let check = |address: &str, lacs: Value| {
        let mut state = cluster();
        let mut tree = tree();
        commit(&mut state, &tree);
        tree["l2tp"] = json!({ "address": address, "group": "south", "lacs": lacs });
        let (warnings, errors) = validate(&tree.into(), &state);
        [warnings, errors].map(|all| Vec::from_iter(all.into_iter().map(|one| one.path)).join(" "))
    };
    assert_eq!(check("10.0.0.9", json!({ "a": { "address": "192.0.2.7" } })), ["", ""]);
    assert_eq!(check("10.0.0.9", json!({})), ["l2tp.lacs", ""]);
    assert_eq!(check("10.255.0.2", json!({})), ["", "l2tp.address"]);
    let unknown = json!({ "a": { "address": "192.0.2.7", "service_name": "dsl" } });
    assert_eq!(check("10.0.0.9", unknown), ["l2tp.lacs.a.service_name", ""]);
}
