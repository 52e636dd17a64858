//! Tests of the plans and filters in use.

use super::*;
use crate::config::references::keep_names_in_use;
use model::{Subscriber, Terms};

/// Returns a site in which a customer has the plan `unpaid`, and a session the plan `gold` and two filters.
fn site() -> State {
    let mut state = cluster();
    let mut tree = tree();
    tree["plans"] =
        json!({"gold": {"filters": ["kids"]}, "unpaid": {"restricted": true}, "spare": {}});
    tree["walled_garden"] = json!({"filters": ["late"]});
    let alias = json!({"alias_type": "host"});
    tree["firewall"] = json!({"aliases": {"kids": alias, "office": alias}});
    commit_whole(&mut state, &tree.into());
    let bob = Subscriber { username: "bob".into(), plan: "unpaid".into(), ..Subscriber::default() };
    assert_eq!(run(&mut state, Command::PutSubscriber(bob)), Reply::Done);
    let filters = vec!["late".to_owned(), "office".to_owned()];
    let terms = Terms { plan: Some("gold".into()), filters, ..Terms::default() };
    start_session(&mut state, radius_login(1, terms));
    state
}

#[test]
fn a_commit_cannot_delete_a_name_in_use_and_says_who_has_it() {
    let errors = dry_run(&tree(), &site()).unwrap_err();
    let want = [
        ("plans.unpaid", "bob"),
        ("plans.gold", "user1"),
        ("walled_garden.filters", "user1"),
        ("firewall.aliases.office", "user1"),
    ];
    assert_eq!(errors.len(), want.len(), "{errors:?}");
    for (error, (path, user)) in errors.iter().zip(want) {
        assert!(error.path == path && error.message.contains(user), "{error:?}");
    }
}

#[test]
fn an_automatic_rollback_keeps_only_the_names_in_use() {
    let state = site();
    let mut previous = Tree::from(tree());
    let kept = keep_names_in_use(&mut previous, &running_tree(&state).unwrap(), &state);
    assert_eq!(Vec::from_iter(kept), ["gold", "late", "office", "unpaid"]);
    assert_eq!(commit::dry_run(&previous, &state), Ok(()));
    assert_eq!(previous.at(&["plans", "spare"]), None);
}

#[test]
fn a_flood_of_unknown_values_is_one_problem() {
    let mut state = site();
    let causes = |state: &State| {
        let problems = crate::monitoring::health::unknown_names::problems(state);
        Vec::from_iter(problems.into_iter().map(|problem| (problem.cause, problem.next_step)))
    };
    assert_eq!(causes(&state), []);
    let naming = |plan: String| Terms { plan: Some(plan), ..Terms::default() };
    for n in [2, 3] {
        start_session(&mut state, radius_login(n, naming("Gold 100".to_owned())));
    }
    let [(cause, next_step)] = &causes(&state)[..] else { panic!("{:?}", causes(&state)) };
    assert_eq!(cause, "RADIUS sends the unknown plan \"Gold 100\"");
    assert!(next_step.contains("walled garden: 2.") && next_step.contains("map 'Gold 100' ignore"));

    for n in 4..100 {
        start_session(&mut state, radius_login(n, naming(format!("tariff{n}"))));
    }
    let [(_, next_step)] = &causes(&state)[..] else { panic!("{:?}", causes(&state)) };
    assert!(next_step.starts_with("There are 97 different") && next_step.contains("Gold 100"));
}
