//! Tests of shared limits against the customers and the groups.

use super::*;
use crate::config::stored::CONFIRM;
use crate::subscribers::limits::survey::check;
use model::{
    Attachment, Authorisation, Epoch, MacAddr, PortId, Rate, Session, Subscriber, Terms, Usage,
    Vlans,
};
use radius::coa::ErrorCause;
use radius::{Accept, Attributes, attr};
use raft_store::{PppUp, SessionBatch, SessionOp};
use std::sync::Arc;
use subscribers::radius::dynamic;

/// Returns a site of this rate above a tower, whose two customers are guaranteed this much each.
fn site(rate: &str, guaranteed: &str) -> Value {
    let mut tree = tree();
    tree["plans"] = json!({ "gold": { "guaranteed_down": guaranteed } });
    tree["limits"] = json!({
        "site": { "rate_down": rate }, "tower": { "parent": "site", "usernames": ["ann", "bob"] },
    });
    tree
}

fn done(state: &mut State, command: Command) {
    let reply = run(state, command);
    assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
}

fn install(state: &mut State, tree: &Value) {
    commands(tree, state).into_iter().for_each(|command| done(state, command));
    let mut settings = tree.as_object().unwrap().clone();
    settings.retain(|key, _| key != "groups" && key != "pools");
    write(state, &settings.into());
}

fn add_customers(state: &mut State) {
    for name in ["ann", "bob", "eve"] {
        let (username, plan, password) = (name.to_owned(), "gold".to_owned(), Secret::new("x"));
        let customer = Subscriber { username, plan, password, ..Subscriber::default() };
        done(state, Command::PutSubscriber(customer));
    }
}

/// Makes `node` active for a group, and starts a session there.
fn connect(state: &mut State, (group, node): (&str, u8), name: &str, terms: Terms) -> Arc<Session> {
    let (group, mac) = (state.group_by_name(group).unwrap().id, MacAddr([2, 0, 0, 0, 0, node]));
    let (node, epoch) = (NodeId(node.into()), Epoch(1));
    done(state, Command::Acquire { group, node, epoch });
    let authorisation =
        Some(Box::new(Authorisation { answer: terms.into(), ..Authorisation::default() }));
    let up = PppUp::new(Attachment { port: PortId(1), vlans: Vlans::NONE, mac }, 1, name);
    let ops = vec![SessionOp::PppUp(PppUp { authorisation, ..up })];
    done(state, Command::Sessions(SessionBatch { group, node, epoch, ops }));
    Arc::clone(state.sessions_of(group).next().expect("a session"))
}

#[test]
fn guarantees_above_the_rate_of_a_parent_are_refused_there() {
    let mut state = cluster();
    install(&mut state, &site("20M", "1M"));
    add_customers(&mut state);
    assert_eq!(dry_run(&site("20M", "10M"), &state), Ok(()));
    let why = "its members are guaranteed 22mbit of download, but it has 20mbit";
    let want = Err(vec![FieldError::new("limits.site.rate_down", why)]);
    assert_eq!(dry_run(&site("20M", "11M"), &state), want);
}

#[test]
fn a_shortfall_that_new_customers_caused_blocks_neither_other_commits_nor_a_rollback() {
    let mut state = cluster();
    install(&mut state, &site("15M", "10M"));
    add_customers(&mut state);
    for (rate, is_accepted) in [("15M", true), ("16M", true), ("14M", false)] {
        assert_eq!(dry_run(&site(rate, "10M"), &state).is_ok(), is_accepted, "{rate}");
    }
    install(&mut state, &site("20M", "10M"));
    let previous = site("15M", "10M");
    assert!(dry_run(&previous, &state).is_err());
    let pending =
        json!({ "deadline_ms": 1, "previous": previous, "previous_version": 1, "author": "a" });
    let put = context::settings::document::put(Collection::Config, CONFIRM, &pending, Expect::Any);
    done(&mut state, Command::Documents(vec![put].into()));
    assert_eq!(dry_run(&previous, &state), Ok(()));
}

#[test]
fn the_health_check_names_unknown_split_and_overbooked_limits() {
    let (mut state, mut tree) = (cluster(), site("20M", "10M"));
    tree["groups"]["north"]["services"] = json!(["pppoe"]);
    tree["pools"]["far"] = json!({
        "group": "north", "service": "pppoe", "range": "100.65.0.2-100.65.0.9", "prefix_len": 24, "gateway": "100.65.0.1",
    });
    install(&mut state, &tree);
    add_customers(&mut state);
    connect(&mut state, ("south", 1), "ann", Terms::default());
    assert_eq!(check(&state), ("1 of 1 sessions are in a shared limit".to_owned(), vec![]));
    let guaranteed = Some(Rate { down_bps: 11_000_000, up_bps: 0 });
    let terms =
        Terms { limit: model::Update::Set("twoer".to_owned()), guaranteed, ..Terms::default() };
    connect(&mut state, ("north", 2), "bob", terms);
    let problems = check(&state).1;
    let want = [
        "Sessions with \"twoer\": 1. ",
        "Limit site: its members are active on bng1 and bng2, and each node allows only an equal part of its rate. ",
        "Limit site: its members are guaranteed 21mbit of download, but it has 20mbit. ",
    ];
    assert_eq!(problems.len(), want.len(), "{problems:?}");
    for (problem, start) in problems.iter().zip(want) {
        assert!(problem.next_step.starts_with(start), "{problem:?}");
    }
}

#[test]
fn a_coa_sets_a_guarantee_and_cannot_name_an_unknown_limit() {
    let mut state = cluster();
    install(&mut state, &tree());
    let session = connect(&mut state, ("south", 1), "ann", Terms::default());
    let coa = |limit: &str, state: &State| {
        let mut attributes = Attributes::default();
        attributes.push(attr::MIKROTIK_RATE_LIMIT, &"5M/20M 0/0 0/0 0/0 8 9M/4M".to_owned());
        attributes.push(attr::TANDEM_LIMIT, &limit.to_owned());
        let limits = Accept::read(&attributes).limits;
        dynamic::command(&session, limits, (Usage::default(), UnixMs(0)), state).0
    };
    assert_eq!(coa("tower", &state), Err(ErrorCause::InvalidAttributeValue));
    let command = coa(model::TermsPatch::NO_LIMIT, &state).unwrap();
    done(&mut state, command);
    let session = state.session(session.id).unwrap();
    assert_eq!(session.effective.rate, Rate { down_bps: 20_000_000, up_bps: 5_000_000 });
    let guaranteed = Rate { down_bps: 4_000_000, up_bps: 5_000_000 };
    assert_eq!(session.effective.guaranteed, Some(guaranteed));
}
