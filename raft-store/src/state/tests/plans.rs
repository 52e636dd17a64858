//! Plans, and the policy that sessions derive from them.

use super::fixture::*;
use crate::State;
use crate::command::{ChangeTerms, Command, LEVEL_CUSTOMERS, LEVEL_PLANS, PppUp, SessionOp};
use model::{
    Authorisation, EarlyId, Plan, PlanSet, Pool, PoolOptions, RadiusIdentity, Rate, Restriction,
    SessionId, Subscriber, Terms,
};

fn rate(down_bps: u64) -> Rate {
    Rate { down_bps, up_bps: 1 }
}

pub(super) fn plan(name: &str, down_bps: u64) -> Plan {
    Plan { name: name.to_owned(), down_bps: Some(down_bps), ..Plan::default() }
}

pub(super) fn put(plans: impl Into<Vec<Plan>>) -> Command {
    Command::PutPlans(PlanSet {
        plans: plans.into(),
        restricting_filters: vec!["late".to_owned()],
        known: None,
    })
}

pub(super) fn customer(name: &str, plan: &str) -> Subscriber {
    Subscriber { plan: plan.to_owned(), ..subscriber(name, None) }
}

fn naming(plan: &str) -> Terms {
    Terms { plan: Some(plan.to_owned()), ..Terms::default() }
}

fn login(n: u8, name: &str, terms: Terms, rate: Option<Rate>) -> SessionOp {
    let authorisation =
        Some(Box::new(Authorisation { answer: terms.into(), ..Authorisation::default() }));
    SessionOp::PppUp(PppUp { authorisation, rate, ..PppUp::new(at(n), n.into(), name) })
}

fn coa(session: SessionId, terms: Terms, down_bps: Option<u64>) -> Command {
    Command::ChangeTerms(ChangeTerms::new(session, Terms { down_bps, ..terms }))
}

fn rates(c: &Cluster) -> Vec<u64> {
    c.state.sessions().map(|session| session.effective.rate.down_bps).collect()
}

#[test]
fn radius_overrides_the_customer_who_overrides_the_pool() {
    let mut c = Cluster::at_level(LEVEL_PLANS);
    c.done(put([plan("a", 100), plan("b", 200), plan("c", 300)]));
    c.done(Command::PutPool(Pool {
        options: PoolOptions { plan: Some("c".into()), ..PoolOptions::default() },
        ..dhcp_pool()
    }));
    c.done(Command::PutSubscriber(customer("ann", "b")));
    c.done(Command::PutSubscriber(Subscriber { rate: Some(rate(7)), ..customer("bob", "b") }));
    c.up(login(1, "bob", naming("a"), Some(rate(5))));
    c.up(login(2, "bob", naming("a"), None));
    c.up(login(3, "bob", Terms::default(), None));
    c.up(login(4, "ann", naming("unknown"), None));
    c.up(lease(5, b"", None));
    assert_eq!(rates(&c), [5, 100, 7, 200, 300]);
    c.done(put([plan("a", 101), plan("b", 201), plan("c", 301)]));
    assert_eq!(rates(&c), [5, 101, 7, 201, 301]);
    assert_eq!(State::from_sections(c.state.sections()).unwrap().plans(), c.state.plans());
    c.done(put([]));
    assert_eq!(rates(&c), [5, 7, 7, 10, 10]);
}

#[test]
fn a_label_changes_nothing_until_its_plan_exists_and_an_upgrade_keeps_own_rates() {
    let mut c = Cluster::at_level(LEVEL_CUSTOMERS);
    c.done(Command::PutSubscribers(vec![
        customer("ann", "gold"),
        customer(&at(3).mac.to_string(), "gold"),
    ]));
    c.up(login(1, "ann", Terms::default(), None));
    c.up(login(2, "ann", Terms::default(), Some(rate(5))));
    c.up(lease(3, b"", None));
    c.done(Command::RaiseLevel { level: LEVEL_PLANS });
    assert_eq!(rates(&c), [10, 5, 10]);
    c.done(put([plan("gold", 100), plan("tin", 20)]));
    assert_eq!(rates(&c), [100, 5, 100]);
    c.done(Command::PutSubscribers(vec![
        customer("ann", "tin"),
        customer(&at(3).mac.to_string(), "tin"),
    ]));
    assert_eq!(rates(&c), [20, 5, 20]);
}

#[test]
fn a_coa_switches_between_own_rates_and_plans_and_a_quota_overrides_both() {
    let mut c = Cluster::new();
    c.done(put([Plan { over_quota_rate: Some(rate(2)), ..plan("a", 100) }]));
    let session = c.up(login(1, "ann", Terms::default(), Some(rate(5)))).id;
    c.done(coa(session, naming("a"), None));
    assert_eq!(rates(&c), [100]);
    c.done(coa(session, Terms::default(), Some(100)));
    c.done(put([Plan { over_quota_rate: Some(rate(2)), ..plan("a", 200) }]));
    assert_eq!(rates(&c), [100], "a rate equal to the plan's is still the session's own");
    for (is_used_up, want) in [(true, 2), (false, 100)] {
        c.op(SessionOp::MarkQuota { session, is_used_up });
        assert_eq!(rates(&c), [want]);
    }
}

#[test]
fn each_cause_restricts_a_running_session_until_it_is_gone() {
    let mut c = Cluster::at_level(LEVEL_PLANS);
    c.done(put([plan("open", 100), Plan { is_restricted: true, ..plan("shut", 1) }]));
    let session = c.up(login(1, "ann", Terms::default(), None)).id;
    let filter = |name: &str| {
        coa(session, Terms { filters: vec![name.to_owned()], ..Terms::default() }, None)
    };
    let user = |is_restricted| {
        Command::PutSubscriber(Subscriber { is_restricted, ..subscriber("ann", None) })
    };
    let pool = |is_restricted| {
        Command::PutPool(Pool {
            options: PoolOptions { is_restricted, ..PoolOptions::default() },
            ..ppp_pool()
        })
    };
    let rows = [
        (Restriction::Filter, filter("late"), filter("paid")),
        (Restriction::Plan, coa(session, naming("shut"), None), coa(session, naming("open"), None)),
        (Restriction::Customer, user(true), Command::RemoveSubscriber("ann".into())),
        (Restriction::Pool, pool(true), pool(false)),
    ];
    for (cause, restrict, lift) in rows {
        c.done(restrict);
        assert_eq!(c.state.session(session).unwrap().effective.restriction, Some(cause));
        c.done(lift);
        assert_eq!(c.state.session(session).unwrap().effective.restriction, None, "{cause:?}");
    }
}

#[test]
fn the_record_of_each_name_of_a_session_can_restrict_it() {
    let mut c = Cluster::new();
    let given = Authorisation {
        identity: RadiusIdentity { username: "bob".into(), ..Default::default() },
        ..Authorisation::default()
    };
    let up = PppUp { authorisation: Some(given.into()), ..PppUp::new(at(1), 1, "ANN") };
    let session = c.up(SessionOp::PppUp(up)).id;
    let put = |name, is_restricted| {
        Command::PutSubscriber(Subscriber { is_restricted, ..subscriber(name, None) })
    };
    for name in ["ann", "bob", "ANN"] {
        for is_restricted in [true, false] {
            c.done(put(name, is_restricted));
            let restriction = c.state.session(session).unwrap().effective.restriction;
            assert_eq!(restriction, is_restricted.then_some(Restriction::Customer), "{name}");
        }
    }
    c.done(put("bob", true));
    assert!(c.state.session(session).unwrap().effective.restriction.is_some(), "beside ANN");
}

#[test]
fn a_session_is_found_by_either_form_of_its_accounting_id_until_it_ends() {
    let mut c = Cluster::new();
    for (n, early_id) in [(1, None), (2, Some(EarlyId(7)))] {
        let given = Authorisation {
            identity: RadiusIdentity { early_id, ..Default::default() },
            ..Authorisation::default()
        };
        let up = PppUp { authorisation: Some(given.into()), ..PppUp::new(at(n), n.into(), "ann") };
        let session = c.up(SessionOp::PppUp(up)).id;
        let text = c.state.session(session).unwrap().accounting_id();
        let found = |c: &Cluster| -> Vec<_> {
            c.state.sessions_by_accounting_id(&text).map(|session| session.id).collect()
        };
        assert_eq!(found(&c), [session]);
        c.done(Command::Disconnect { session, reason: model::DownReason::AdminReset });
        assert_eq!(found(&c), []);
    }
}
