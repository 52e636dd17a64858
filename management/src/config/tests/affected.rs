//! Tests of the commit warnings about established sessions.

use super::super::affected::validate;
use super::{cluster, commit, run, tree};
use model::{Attachment, Epoch, MacAddr, NodeId, PortId, Vlans};
use raft_store::{Command, LeaseGrant, OpReply, Reply, SessionBatch, SessionOp, State};
use serde_json::{Value, json};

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
    assert!(matches!(replies[..], [OpReply::Session(_)]), "{replies:?}");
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

#[test]
fn source_nat_to_a_cgnat_address_gets_a_warning() {
    let warnings = |nat_type: &str, outside: &str| {
        let config = serde_json::json!({
            "pools": { "homes": {
                "group": "g", "service": "dhcp", "range": "100.64.0.2-100.64.0.99", "prefix_len": 24,
                "gateway": "100.64.0.1", "nat": { "public": "203.0.113.4-203.0.113.7", "ports_per_block": 1024 },
            } },
            "firewall": { "nat": { "x": { "nat_type": nat_type, "redirect_addr": outside } } },
        });
        crate::config::affected::source_nat_warnings(&serde_json::from_value(config).unwrap()).len()
    };
    let rows = [
        ("snat", "203.0.113.5", 1),
        ("binat", "203.0.113.0/24", 1),
        ("snat", "203.0.113.8", 0),
        ("dnat", "203.0.113.5", 0),
    ];
    for (nat_type, outside, want) in rows {
        assert_eq!(warnings(nat_type, outside), want, "{nat_type} to {outside}");
    }
}
