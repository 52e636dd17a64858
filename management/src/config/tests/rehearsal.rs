//! Tests of what captured RADIUS replies would give.

use super::*;
use crate::config::rehearsal::rehearse;
use api::types::rehearsal::{
    CapturedExchange, CapturedLogin, LoginKind, RehearsalRequest, RehearsalResponse,
    RehearsedResult,
};
use radius::{AttributeId, Attributes, Code, Packet, attr};

fn site() -> Value {
    let server = json!({"a": {"address": "192.0.2.10", "secret": "shared with it"}});
    let mut tree = tree();
    tree["pools"]["home"]["rate_down"] = json!("1M");
    tree["plans"] = json!({"gold": {"rate_down": "100M", "rate_up": "20M"}});
    tree["walled_garden"] = json!({"filters": ["unpaid"]});
    tree["radius"] = json!({
        "login": "radius",
        "authentication": {"servers": server, "unsigned_answers": true},
        "coa": {"senders": server},
    });
    tree
}

fn packet(code: Code, rows: &[(AttributeId, &str)]) -> String {
    let mut attributes = Attributes::default();
    for (id, value) in rows {
        attributes.push(*id, &value.as_bytes().to_vec());
    }
    hex::encode(Packet { code, id: 0, authenticator: [0; 16], attributes }.encode().unwrap())
}

fn login(code: Code, rows: &[(AttributeId, &str)]) -> CapturedExchange {
    let login = CapturedLogin { username: "ann".to_owned(), ..CapturedLogin::default() };
    CapturedExchange { login, reply: Some(packet(code, rows)), ..CapturedExchange::default() }
}

fn accept(attribute: AttributeId, value: &str) -> CapturedExchange {
    login(Code::AccessAccept, &[(attribute, value)])
}

fn rehearsed(tree: &Value, exchanges: Vec<CapturedExchange>) -> RehearsalResponse {
    let mut state = cluster();
    commit(&mut state, tree);
    let mut settings = tree.clone();
    settings.as_object_mut().unwrap().retain(|key, _| key != "groups" && key != "pools");
    write(&mut state, &settings);
    rehearse(&state, &RehearsalRequest { group: Some("south".to_owned()), exchanges }).unwrap()
}

#[test]
fn each_reply_gives_the_terms_of_a_real_login() {
    use RehearsedResult::{Offline, Online, Restricted};
    let (exchanges, expected): (Vec<_>, Vec<_>) = [
        (accept(attr::MIKROTIK_GROUP, "gold"), (Online, 100_000_000, 0)),
        (accept(attr::MIKROTIK_GROUP, "silver"), (Restricted, 1_000_000, 1)),
        (accept(attr::MIKROTIK_RATE_LIMIT, "2M/8M"), (Online, 8_000_000, 0)),
        (accept(attr::MIKROTIK_ADDRESS_LIST, "unpaid"), (Restricted, 1_000_000, 0)),
        (accept(attr::MIKROTIK_ADDRESS_LIST, "Reject_1"), (Restricted, 1_000_000, 1)),
        (accept(attr::FRAMED_POOL, "expired"), (Restricted, 1_000_000, 1)),
        (login(Code::AccessReject, &[]), (Offline, 0, 0)),
    ]
    .into_iter()
    .unzip();
    let outcomes = rehearsed(&site(), exchanges).outcomes;
    let found = outcomes.iter().map(|one| (one.result, one.rate_down, one.problems.len()));
    assert_eq!(Vec::from_iter(found), expected, "{outcomes:#?}");
    assert!(outcomes[4].ignores_filter && outcomes[4].problems[0].contains("Reject_1"));
    assert!(outcomes[4].remarks[0].contains("`bngctl radius map Reject_1 walled-garden`"));
}

#[test]
fn a_coa_changes_the_session_of_its_login() {
    let request = [(attr::USER_NAME, "ann"), (attr::MIKROTIK_ADDRESS_LIST, "unpaid")];
    let coa = Some(packet(Code::CoaRequest, &request));
    let exchange = CapturedExchange {
        coa,
        coa_sender: "192.0.2.10".parse().ok(),
        coa_port: Some(3799),
        ..accept(attr::MIKROTIK_GROUP, "gold")
    };
    let response = rehearsed(&site(), vec![exchange.clone()]);
    let outcome = &response.outcomes[0];
    assert_eq!(
        (outcome.result, outcome.plan.as_deref()),
        (RehearsedResult::Restricted, Some("gold"))
    );
    assert_eq!(response.problems, [""; 0]);

    let elsewhere = CapturedExchange {
        coa_sender: "192.0.2.11".parse().ok(),
        coa_port: Some(1700),
        ..exchange
    };
    let problems = rehearsed(&site(), vec![elsewhere]).problems;
    assert!(
        problems[0].contains("radius.coa.senders") && problems[1].contains("1700"),
        "{problems:?}"
    );
}

#[test]
fn a_share_gets_its_own_pool_unless_radius_names_a_special_one() {
    let mut tree = site();
    tree["groups"]["south"]["serve"] = json!({"percent": 10});
    tree["pools"]["trial"] = json!({
        "group": "south", "service": "pppoe", "range": "100.70.0.2-100.70.0.250", "prefix_len": 24,
        "gateway": "100.70.0.1", "beside": true,
    });
    tree["pools"]["late"] = json!({
        "group": "south", "service": "pppoe", "range": "100.71.0.2-100.71.0.250", "prefix_len": 24,
        "gateway": "100.71.0.1", "on_request": true,
    });
    let exchanges = vec![
        login(Code::AccessAccept, &[]),
        accept(attr::FRAMED_POOL, "late"),
        accept(attr::FRAMED_POOL, "home"),
    ];
    let outcomes = rehearsed(&tree, exchanges.clone()).outcomes;
    assert_eq!((outcomes[0].pool.as_deref(), outcomes[0].problems.len()), (Some("trial"), 0));
    assert!(outcomes[1].problems[0].contains("beside"), "{outcomes:?}");
    assert_eq!(outcomes[2], outcomes[0]);

    tree["groups"]["south"].as_object_mut().unwrap().remove("serve");
    assert_eq!(rehearsed(&tree, exchanges).outcomes[0].pool.as_deref(), Some("home"));
}

#[test]
fn a_login_that_would_never_reach_radius_names_the_setting() {
    let mut tree = site();
    tree["radius"]["login"] = json!("local");
    let ppp = login(Code::AccessAccept, &[]);
    let mut dhcp = ppp.clone();
    dhcp.login.kind = LoginKind::Dhcp;
    let outcomes = rehearsed(&tree, vec![ppp, dhcp]).outcomes;
    assert!(outcomes[0].problems[0].contains("radius.login"), "{outcomes:?}");
    assert!(outcomes[1].problems[0].contains("dhcp"), "{outcomes:?}");
}
