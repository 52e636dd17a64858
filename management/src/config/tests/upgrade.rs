//! Tests of the migration to the safe defaults.

use super::*;
use crate::config::stored::{self, CANDIDATE, Candidate};
use crate::config::tree::delete;
use crate::config::upgrade::{Migration, finish, problem};
use context::settings::{document, running};
use model::{LoginResult, Restriction, Terms};
use raft_store::{LEVEL_OLDEST, LEVEL_SUPPORTED, LeaseGrant, SessionOp};

/// Returns a cluster as release 0.5.0 leaves it, with these stored settings.
fn former_site(settings: &Value) -> State {
    let mut state = cluster_at(LEVEL_OLDEST);
    let mut tree = tree();
    tree["pools"]["home"]["nat"]["extra_blocks"] = json!(0);
    tree["pools"]["hosts"] = json!({
        "group": "south", "service": "dhcp", "range": "100.65.0.2-100.65.0.9", "prefix_len": 24, "gateway": "100.65.0.1",
    });
    commit(&mut state, &tree);
    let op = document::put(Collection::Config, RUNNING, &json!({"config": settings}), Expect::Any);
    run(&mut state, Command::Documents(vec![op].into()));
    state
}

/// Raises the level and runs the migration. No session may be restricted by any of its steps.
fn migrate(state: &mut State) {
    let restrictions = |state: &State| {
        Vec::from_iter(state.sessions().map(|session| session.effective.restriction))
    };
    let before = restrictions(state);
    run(state, Command::RaiseLevel { level: LEVEL_SUPPORTED });
    let Migration { amendments, kept } = Migration::plan(state).unwrap();
    let mut tree = running_tree(state).unwrap();
    for amendment in amendments {
        amendment.apply(&mut tree).unwrap();
    }
    commit_whole(state, &tree);
    assert_eq!(restrictions(state), before);

    // Another leader may have to continue from here.
    let again = Migration::plan(state).unwrap();
    assert_eq!((again.amendments, &again.kept), (vec![], &kept));
    assert_matches!(run(state, finish(&state.clone(), &kept)), Reply::Documents { .. });
    assert_eq!(restrictions(state), before);
}

#[test]
fn a_site_whose_sessions_need_nothing_gets_all_safe_defaults_and_no_warning() {
    let mut state = former_site(&json!({}));
    assert!(!running(&state).config.dhcp.customers_only);
    start_session(&mut state, radius_login(1, Terms::default()));
    migrate(&mut state);
    assert_eq!(running(&state).config, Configuration::default());
    assert_eq!(state.pool("home").unwrap().nat.as_ref().unwrap().extra_blocks, 1);
    assert_eq!(problem(&state, state.time()), None);
}

#[test]
fn what_running_sessions_need_is_kept_and_listed_until_the_operator_changes_it() {
    let mut state = former_site(&json!({}));
    start_session(&mut state, SessionOp::LeaseGrant(LeaseGrant::new(host(9), 600)));
    let terms = Terms {
        plan: Some("home-50".into()),
        filters: vec!["Reject_1".into()],
        unusable: vec![r#"Mikrotik-Rate-Limit "512/768": too low"#.into()],
        ..Terms::default()
    };
    let paying = start_session(&mut state, radius_login(1, terms));
    let blocked =
        Terms { plan: Some("debt".into()), result: LoginResult::Unusable, ..Terms::default() };
    start_session(&mut state, radius_login(2, blocked));
    migrate(&mut state);

    let config = running(&state).config.clone();
    assert!(!config.dhcp.customers_only);
    assert_eq!(config.radius.ignored, ["512/768", "Reject_1", "home-50"]);
    let text = problem(&state, state.time()).unwrap().next_step;
    assert!(text.contains("dhcp.customers_only is false") && text.contains("Reject_1"), "{text}");
    assert_eq!(problem(&state, state.time().plus_secs(31 * 86_400)), None);

    let mut tree = running_tree(&state).unwrap();
    delete(&mut tree, &["dhcp"]).unwrap();
    delete(&mut tree, &["radius"]).unwrap();
    let warnings = crate::config::affected::new_warnings(&state, &compiled(&tree, &state).unwrap());
    assert!(warnings.iter().any(|warning| warning.path == "dhcp.customers_only"), "{warnings:?}");
    commit_whole(&mut state, &tree);
    assert_eq!(problem(&state, state.time()), None);
    assert_eq!(state.session(paying).unwrap().effective.restriction, Some(Restriction::Unusable));
}

#[test]
fn accounts_and_lines_with_several_sessions_keep_their_number() {
    let mut state = former_site(&json!({"radius": {
        "dhcp": "circuit-id", "login": "local-then-radius",
        "authentication": {"servers": {"a": {"address": "192.0.2.10", "secret": "shared with it"}}},
    }}));
    for name in ["ann", "bob"] {
        let password = model::Secret::new("secret");
        let customer =
            model::Subscriber { username: name.to_owned(), password, ..Default::default() };
        run(&mut state, Command::PutSubscriber(customer));
    }
    for (n, name) in [(1, "ann"), (2, "ann"), (3, "bob"), (4, "remote"), (5, "remote")] {
        let up = raft_store::PppUp::new(host(n), n.into(), name.to_owned());
        start_session(&mut state, SessionOp::PppUp(up));
    }
    for (n, circuit) in [(6, b'a'), (7, b'a'), (8, b'a'), (9, b'b')] {
        let grant = LeaseGrant { relay_info: vec![1, 1, circuit], ..LeaseGrant::new(host(n), 600) };
        start_session(&mut state, SessionOp::LeaseGrant(grant));
    }
    migrate(&mut state);

    let limit = |name| state.subscriber(name).map(|own| own.max_sessions);
    assert_eq!(["ann", "bob", "remote"].map(limit), [Some(Some(2)), Some(None), None]);
    assert_eq!(running(&state).config.dhcp.leases.per_circuit, Some(3));
    let text = problem(&state, state.time()).unwrap().next_step;
    assert!(text.contains("per_circuit is 3") && text.contains(r#"["ann"]"#), "{text}");
}

#[test]
fn the_api_stays_open_if_subscribers_log_in_through_it() {
    let mut state =
        former_site(&json!({"api": {"freeradius": {"token": "shared-with-freeradius"}}}));
    migrate(&mut state);
    let allowed = running_tree(&state).unwrap().at(&["api", "allowed"]).cloned();
    assert_eq!(allowed, Some(json!(["0.0.0.0/0", "::/0"]).into()));
    assert!(problem(&state, state.time()).unwrap().next_step.contains("api.allowed"));
}

#[test]
fn a_commit_during_the_upgrade_stores_what_the_former_release_reads_alike() {
    let mut state = former_site(&json!({"dhcp": {"customers_only": true}}));
    let tree = running_tree(&state).unwrap();
    assert_eq!(tree.at(&["dhcp"]), None, "it is this build's default");
    commit_whole(&mut state, &tree);
    let stored: Value =
        document::read(state.document(Collection::Config, RUNNING).unwrap()).unwrap();
    assert_eq!(stored["config"]["dhcp"], json!({"customers_only": true}));
    assert_eq!(stored["config"]["line_probes"], json!({"interval_s": 0}));

    // The former release leaves its defaults out of a candidate.
    let text = json!({"tree": {"system": {"name": "a"}}, "author": "ann"});
    let op = document::put(Collection::Config, CANDIDATE, &text, Expect::Any);
    run(&mut state, Command::Documents(vec![op].into()));
    let Candidate { tree, .. } = &*stored::candidate(&state).unwrap();
    assert_eq!(tree.at(&["dhcp", "customers_only"]), Some(&json!(false).into()));
}
