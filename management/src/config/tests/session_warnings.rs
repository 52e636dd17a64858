//! Tests that a session names each setting that has no effect on it.

use super::*;
use model::{
    Attachment, Authorisation, Epoch, MacAddr, PortId, RadiusAnswer, Service, Terms, Vlans,
};
use raft_store::{ChangeTerms, PppUp, SessionBatch, SessionOp};
use std::assert_matches;

/// Returns the warnings of a session with this Access-Accept, after this CoA.
fn warnings(authorisation: Authorisation, coa: Terms) -> Vec<String> {
    let (mut state, mut tree) = (cluster(), tree());
    tree["plans"] = json!({"gold": {}, "internet": {"parameters": ["rate-down"]}, "moved": {"pools": ["other"]}});
    tree["pools"]["other"] = json!({
        "group": "south", "service": "pppoe", "range": "100.65.0.2-100.65.0.9", "prefix_len": 24, "gateway": "100.65.0.1",
    });
    for command in commands(&tree, &state) {
        let reply = run(&mut state, command);
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    }
    let (key, value) =
        (DocKey::Named(RUNNING.to_owned()), json!({"config": tree}).to_string().into_bytes());
    let put = DocumentOp::Put { collection: Collection::Config, key, value, expect: Expect::Any };
    run(&mut state, Command::Documents(vec![put].into()));
    let (group, node, epoch) = (state.pool("home").unwrap().group, NodeId(1), Epoch(1));
    run(&mut state, Command::Acquire { group, node, epoch });
    let host = Attachment { port: PortId(1), vlans: Vlans::NONE, mac: MacAddr([2, 0, 0, 0, 0, 1]) };
    let up = PppUp { authorisation: Some(Box::new(authorisation)), ..PppUp::new(host, 1, "ann") };
    run(
        &mut state,
        Command::Sessions(SessionBatch { group, node, epoch, ops: vec![SessionOp::PppUp(up)] }),
    );
    let session = state.sessions().next().expect("a session").id;
    run(&mut state, Command::ChangeTerms(ChangeTerms::new(session, coa)));
    crate::monitoring::view::terms::warnings(&state, state.session(session).unwrap())
}

#[test]
fn each_setting_without_an_effect_is_named() {
    let none = Terms::default;
    let plan = |name: &str| Terms { plan: Some(name.to_owned()), ..none() };
    let route = |net: &str| Authorisation {
        answer: RadiusAnswer { routes: vec![net.parse().unwrap()], ..Default::default() },
        ..Authorisation::default()
    };
    let service = Service { text: "tv(1)".into(), is_additive: true, ..Service::default() };
    let plain = Authorisation::default;
    assert_eq!(warnings(route("198.18.0.0/24"), plan("gold")), [""; 0]);
    for (accept, coa, want) in [
        (route("10.0.0.0/28"), none(), "overlaps a core network"),
        (route("198.18.0.0/16"), none(), "without a static route"),
        (plain(), plan("gone"), "unknown plan \"gone\""),
        (
            plain(),
            Terms { upload_plan: Some("gone".into()), ..plan("gold") },
            "unknown plan \"gone\"",
        ),
        (plain(), Terms { services: vec![service], ..none() }, "unknown plan \"tv\""),
        (plain(), Terms { filters: vec!["typo".into()], ..none() }, "unknown filter \"typo\""),
        (
            plain(),
            Terms { limit: model::Update::Set("gone".into()), ..none() },
            "shared limit \"gone\"",
        ),
        (plain(), plan("internet"), "no rate as a parameter"),
        (plain(), plan("moved"), "do not apply to a running session"),
    ] {
        let all = warnings(accept, coa);
        assert_matches!(&all[..], [only] if only.contains(want), "{want}: {all:?}");
    }
}
