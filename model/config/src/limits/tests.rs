use super::*;
use crate::LimitMatch;
use crate::problems::error_paths;
use model::l2tp::CallId;
use model::{
    AgentIds, Attachment, Authorisation, GroupId, LIMITS_MAX, MacAddr, PortId, PppSession,
    PppTransport, RadiusAnswer, Rate, Revision, Session, SessionId, SessionKind, Subscriber, Terms,
    UnixMs, Vlans,
};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

fn tree(limits: &Value) -> LimitTree {
    LimitTree::compile(&Configuration::check(&json!({ "limits": limits })).unwrap().limits).0
}

/// Returns a session of `Ann` at 100.64.3.7, on `port1.200.20` and circuit `olt1 0/3/7`.
fn session() -> Session {
    let kind = SessionKind::Ppp(PppSession {
        transport: PppTransport::Pppoe { sid: 1 },
        local_magic: 1,
        peer_magic: 2,
        mtu: 1492,
        mru: 1492,
        agent: AgentIds::new(b"olt1 0/3/7", b""),
    });
    let (vlans, mac) = (Vlans { outer: 200, inner: 20 }, MacAddr([2, 0, 0, 0, 0, 1]));
    let terms = Terms { limit: model::Update::Set("radius".to_owned()), ..Terms::default() };
    let routes = vec!["203.0.113.8/29".parse().unwrap()];
    Session {
        id: SessionId(1),
        group: GroupId(1),
        attachment: Attachment { port: PortId(1), vlans, mac },
        kind,
        username: "Ann".to_owned(),
        address: [100, 64, 3, 7].into(),
        pool: "home".to_owned(),
        nat: None,
        nat_since: None,
        extra_blocks: Vec::new(),
        authorisation: Some(Box::new(Authorisation {
            answer: RadiusAnswer { terms, routes, ..Default::default() },
            ..Authorisation::default()
        })),
        ipv6: None,
        started_at: UnixMs(0),
        created: Revision(1),
        modified: Revision(1),
        overrides: Default::default(),
        marks: Default::default(),
        effective: Default::default(),
    }
}

fn limit_of(tree: &LimitTree, session: &Session) -> Option<(String, LimitMatch)> {
    tree.of_session(session).map(|(limit, matched_by)| (limit.name.clone(), matched_by))
}

#[test]
fn the_strongest_match_decides_a_sessions_limit() {
    let rows = [
        ("radius", json!({}), LimitMatch::Radius),
        ("name", json!({ "usernames": ["bob", "aNN"] }), LimitMatch::Username),
        ("mac", json!({ "macs": ["0200.0000.0001"] }), LimitMatch::Mac),
        ("host", json!({ "networks": ["100.64.3.7"] }), LimitMatch::Network),
        ("routed", json!({ "networks": ["203.0.113.0/24"] }), LimitMatch::Network),
        ("net", json!({ "networks": ["100.64.0.1/16", "2001:db8::/48"] }), LimitMatch::Network),
        ("pon", json!({ "circuit_ids": ["olt1 0/3/"] }), LimitMatch::CircuitId),
        ("olt", json!({ "circuit_ids": ["olt1 "] }), LimitMatch::CircuitId),
        ("line", json!({ "ports": ["port2", "port1"], "vlans": "200" }), LimitMatch::Vlan),
        ("vlan", json!({ "vlans": "7,100-299" }), LimitMatch::Vlan),
        ("port", json!({ "ports": ["port1"] }), LimitMatch::Port),
    ];
    let others = json!({
        "usernames": ["an"], "networks": ["100.64.3.8/29", "203.0.113.17"], "ports": ["port1"],
        "circuit_ids": ["olt1 0/3/70", "0/3"], "vlans": "20,199,201",
    });
    let mut limits = Map::from_iter([("others".to_owned(), others)]);
    assert_eq!(limit_of(&tree(&limits.clone().into()), &session()), None);
    for (name, config, matched_by) in rows.into_iter().rev() {
        limits.insert(name.to_owned(), config);
        let tree = tree(&limits.clone().into());
        assert_eq!(limit_of(&tree, &session()), Some((name.to_owned(), matched_by)));
        assert_eq!(tree.unknown_name(&session()).is_none(), name == "radius");
    }
}

#[test]
fn an_l2tp_call_has_a_circuit_id_but_no_mac_address() {
    let attachment = CallId { tunnel: 7, session: 1 }.attachment();
    let tree = tree(&json!({
        "mac": { "macs": [attachment.mac] }, "olt": { "circuit_ids": ["olt1"] },
    }));
    let want = Some(("olt".to_owned(), LimitMatch::CircuitId));
    assert_eq!(limit_of(&tree, &Session { attachment, ..session() }), want);
}

#[test]
fn a_hexadecimal_circuit_id_has_no_case() {
    let limits = json!({ "a": { "circuit_ids": ["0x00C8"] }, "b": { "circuit_ids": ["0x00c8"] } });
    assert_eq!(error_paths(&json!({ "limits": limits })), ["limits.b.circuit_ids[0]"]);
}

#[test]
fn a_customer_is_found_by_name_or_fixed_address() {
    let tree = tree(&json!({
        "a": { "usernames": ["ann"], "macs": ["02:00:00:00:00:01"] }, "b": { "networks": ["100.64.0.0/24"] },
    }));
    let rows = [
        ("Ann", Some([100, 64, 0, 9]), Some("a")),
        ("020000000001", None, Some("a")),
        ("bob", Some([100, 64, 0, 9]), Some("b")),
        ("100.64.0.9", None, Some("b")),
        ("bob", None, None),
    ];
    for (name, address, want) in rows {
        let (username, address) = (name.to_owned(), address.map(Into::into));
        let customer = Subscriber { username, address, ..Subscriber::default() };
        assert_eq!(tree.of_customer(&customer).map(|limit| &*limit.name), want, "{name}");
    }
}

#[test]
fn limits_are_in_tree_order() {
    let tree = tree(&json!({
        "a": { "parent": "z" }, "b": {}, "c": { "parent": "a", "rate_down": "1G" }, "d": { "parent": "z" }, "z": {},
    }));
    let all = tree.limits().iter().map(|limit| (&*limit.name, limit.depth, limit.subtree()));
    let want = [("b", 0, 0..1), ("z", 0, 1..5), ("a", 1, 2..4), ("c", 2, 3..4), ("d", 1, 4..5)];
    assert_eq!(Vec::from_iter(all), want);
    let lowest = tree.get("c").unwrap();
    assert_eq!(lowest.rate, Rate { down_bps: 1_000_000_000, up_bps: 0 });
    assert_eq!(Vec::from_iter(tree.upwards(lowest).map(|limit| &*limit.name)), ["c", "a", "z"]);
}

/// Returns `count` limits, each below the one before. The first has the parent `top`.
fn chain(count: usize, top: Option<&str>) -> Value {
    let limit = |n: usize| {
        let parent = n.checked_sub(1).map(|n| format!("l{n}")).or(top.map(str::to_owned));
        (format!("l{n}"), parent.map_or(json!({}), |parent| json!({ "parent": parent })))
    };
    (0..count).map(limit).collect()
}

#[test]
fn each_mistake_is_reported_at_its_key() {
    let two = |key: &str, a: Value, b: Value| json!({ "a": { key: a }, "b": { key: b } });
    let rows = [
        (chain(8, None), vec![]),
        (chain(9, None), vec!["l8.parent"]),
        (chain(2, Some("gone")), vec!["l0.parent"]),
        (chain(9, Some("l0")), vec!["l0.parent"]),
        (chain(2, Some("l1")), vec!["l0.parent", "l1.parent"]),
        (json!({ "a\"": {} }), vec!["a\""]),
        (json!({ "a": { "rate_down": "100", "rate_up": "x" } }), vec!["a.rate_down", "a.rate_up"]),
        (json!({ "a": { "ports": ["port1.7", "port0"] } }), vec!["a.ports[0]", "a.ports[1]"]),
        (json!({ "a": { "macs": ["02"], "vlans": "5000" } }), vec!["a.macs[0]", "a.vlans"]),
        (
            json!({ "a": { "usernames": [" "], "networks": ["x"] } }),
            vec!["a.usernames[0]", "a.networks[0]"],
        ),
        (json!({ "a": { "circuit_ids": [""] } }), vec!["a.circuit_ids[0]"]),
        (json!({ "a": { "usernames": ["ann", "Ann"] } }), vec![]),
        (two("usernames", json!(["ann"]), json!(["bob", "Ann"])), vec!["b.usernames[1]"]),
        (two("macs", json!(["020000000001"]), json!(["02-00-00-00-00-01"])), vec!["b.macs[0]"]),
        (two("networks", json!(["10.0.0.0/8"]), json!(["10.0.0.1/8"])), vec!["b.networks[0]"]),
        (two("circuit_ids", json!(["olt"]), json!(["olt1", "olt"])), vec!["b.circuit_ids[1]"]),
        (two("ports", json!(["port1"]), json!(["port1"])), vec!["b.ports[0]"]),
        (two("vlans", json!("100-199"), json!("50-100")), vec!["b.vlans"]),
        (two("vlans", json!("150"), json!("100-199")), vec!["b.vlans"]),
        (two("vlans", json!("100-199"), json!("99,200")), vec![]),
    ];
    for (limits, want) in rows {
        let want = Vec::from_iter(want.iter().map(|key| format!("limits.{key}")));
        assert_eq!(error_paths(&json!({ "limits": limits })), want, "{limits}");
    }
    assert_eq!(error_paths(&json!({ "limits": chain(20, Some("l19")) })).len(), 20);
    let exempt = json!({ "rate_exempt": { "networks": ["2001:db8::/32", "cache"] } });
    assert_eq!(error_paths(&exempt), ["rate_exempt.networks[1]"]);
}

#[test]
fn a_guaranteed_rate_is_at_most_the_plans_rate() {
    let rows = [
        (json!({ "rate_down": "10M", "guaranteed_down": "10M", "guaranteed_up": "1G" }), None),
        (json!({ "rate_down": "0", "guaranteed_down": "10M" }), None),
        (json!({ "rate_down": "10M", "guaranteed_down": "11M" }), Some("guaranteed_down")),
        (json!({ "guaranteed_up": "5" }), Some("guaranteed_up")),
        (json!({ "additive": true, "guaranteed_up": "5M" }), Some("guaranteed_up")),
    ];
    for (plan, key) in rows {
        let want = Vec::from_iter(key.map(|key| format!("plans.p.{key}")));
        assert_eq!(error_paths(&json!({ "plans": { "p": plan } })), want, "{plan}");
    }
}

#[test]
fn the_largest_tree_finds_each_of_its_members() {
    let address = |n: usize| std::net::Ipv4Addr::from(0x6440_0000 + u32::try_from(n).unwrap());
    let limit = |n: usize| {
        let networks = Vec::from_iter((4 * n..4 * n + 4).map(|n| address(n).to_string().into()));
        (format!("l{n}"), LimitConfig { networks, ..LimitConfig::default() })
    };
    let mut limits = BTreeMap::from_iter((0..LIMITS_MAX).map(limit));
    let ((tree, errors), mut session) = (LimitTree::compile(&limits), session());
    assert_eq!(errors, []);
    for n in 0..4 * LIMITS_MAX {
        session.address = address(n);
        assert_eq!(tree.of_session(&session).unwrap().0.name, format!("l{}", n / 4));
    }
    limits.extend([limit(LIMITS_MAX)]);
    assert_eq!(LimitTree::compile(&limits).1[0].path, "limits");
}

#[test]
fn only_a_very_large_exempt_network_is_warned_about() {
    for (network, count) in
        [("0.0.0.0/0", 1), ("2000::/3", 1), ("10.0.0.0/8", 0), ("2001:db8::/32", 0)]
    {
        let exempt = RateExemptConfig { networks: vec![network.into()] };
        assert_eq!(exempt.warnings().len(), count, "{network}");
    }
}

#[test]
fn an_address_in_a_sessions_network_makes_it_a_member() {
    for (network, is_member) in
        [("203.0.113.10", true), ("203.0.113.7", false), ("203.0.113.16", false)]
    {
        let tree = tree(&json!({ "a": { "networks": [network] } }));
        assert_eq!(limit_of(&tree, &session()).is_some(), is_member, "{network}");
    }
}
