//! What is missing, mistyped or deleted gives no more service. The reference model covers the sessions from RADIUS; these
//! tests cover local logins, the indexes and the upgrade.

use super::fixture::*;
use super::plans::{customer, plan};
use crate::State;
use crate::command::{
    ChangeTerms, Command, LEVEL_OLDEST, LEVEL_SUPPORTED, LeaseGrant, PppUp, Refusal, SessionOp,
};
use model::{
    Authorisation, KnownNames, Plan, PlanSet, Restriction, SessionId, Subscriber, Terms,
    UnusableKind, UnusableValue,
};
use std::assert_matches;

fn put(plans: impl Into<Vec<Plan>>, known: KnownNames) -> Command {
    Command::PutPlans(PlanSet { plans: plans.into(), known: Some(known), ..PlanSet::default() })
}

fn cluster_with_gold() -> Cluster {
    let mut c = Cluster::new();
    c.done(put([plan("gold", 100)], KnownNames::default()));
    c
}

fn authorised(terms: Terms) -> Option<Box<Authorisation>> {
    Some(Box::new(Authorisation { answer: terms.into(), ..Authorisation::default() }))
}

fn login(n: u8, name: &str, terms: Terms) -> SessionOp {
    SessionOp::PppUp(PppUp {
        authorisation: authorised(terms),
        ..PppUp::new(at(n), n.into(), name)
    })
}

fn naming(plan: &str) -> Terms {
    Terms { plan: Some(plan.to_owned()), ..Terms::default() }
}

fn restriction(c: &Cluster, id: SessionId) -> Option<Restriction> {
    c.state.session(id).unwrap().effective.restriction
}

#[test]
fn one_unknown_plan_refuses_all_customers_of_the_entry() {
    let mut c = cluster_with_gold();
    let refusal =
        c.refused(Command::PutSubscribers(vec![customer("eve", "gold"), customer("bob", "Gold")]));
    assert_matches!(refusal, Refusal::Invalid(why) if why.contains("bob") && why.contains("Gold"));
    assert_eq!(c.state.subscriber("eve"), None);
}

#[test]
fn a_customer_keeps_the_label_that_an_older_release_has_stored() {
    let mut c = Cluster::at_level(LEVEL_OLDEST);
    c.done(Command::PutSubscriber(customer("bob", "label")));
    c.done(Command::RaiseLevel { level: LEVEL_SUPPORTED });
    c.done(Command::PutSubscriber(Subscriber { is_suspended: true, ..customer("bob", "label") }));
    c.refused(Command::PutSubscriber(customer("eve", "label")));
    c.state = State::from_sections(c.state.sections()).unwrap();
    assert_eq!(Vec::from_iter(c.state.unknown_customer_plans()), [("label", 1)]);
    c.done(Command::PutSubscriber(customer("bob", "")));
    assert_eq!(c.state.unknown_customer_plans().count(), 0);
}

#[test]
fn a_filter_in_use_can_be_deleted_only_if_it_is_then_ignored() {
    let mut c = Cluster::new();
    let names = vec!["late".to_owned()];
    c.done(put([], KnownNames { aliases: names.clone(), ..KnownNames::default() }));
    let id = c.up(login(1, "ann", Terms { filters: names.clone(), ..Terms::default() })).id;
    assert_matches!(c.refused(put([], KnownNames::default())), Refusal::InUse(why) if why.contains("ann"));
    c.done(put([], KnownNames { ignored: names, ..KnownNames::default() }));
    assert_eq!(restriction(&c, id), None);
    c.done(put([], KnownNames::default()));
    assert_eq!(restriction(&c, id), Some(Restriction::Unusable));
}

#[test]
fn sessions_are_counted_by_unusable_value_until_it_exists() {
    let mut c = cluster_with_gold();
    let ids = [1, 2, 3].map(|n| c.up(login(n, &format!("user{n}"), naming("new"))).id);
    c.down(ids[2]);
    c.state = State::from_sections(c.state.sections()).unwrap();
    let value = UnusableValue::new(UnusableKind::Plan, "new");
    assert_eq!(Vec::from_iter(c.state.unusable_values()), [(&value, 2)]);
    assert_eq!(restriction(&c, ids[0]), Some(Restriction::Unusable));

    c.done(put([plan("gold", 100), plan("new", 50)], KnownNames::default()));
    assert_eq!(c.state.unusable_values().len(), 0);
    assert_eq!(
        (restriction(&c, ids[0]), c.state.session(ids[0]).unwrap().effective.rate.down_bps),
        (None, 50)
    );
}

#[test]
fn a_removal_ends_the_sessions_that_radius_has_not_authorised() {
    let mut c = cluster_with_gold();
    let by_radius = || Terms { is_from_server: true, ..Terms::default() };
    let hosts = [at(5), at(6)].map(|host| host.mac.to_string());
    let names = ["local", "accounted", "remote", &hosts[0], &hosts[1]];
    for name in names.into_iter().chain(["Local"]) {
        c.done(Command::PutSubscriber(customer(name, "gold")));
    }
    c.up(pppoe(1, 1, "local"));
    c.up(login(2, "accounted", Terms::default()));
    let remote = c.up(login(3, "remote", by_radius())).id;
    let namesake = c.up(pppoe(4, 4, "Local")).id;
    c.up(lease(5, b"", None));
    let grant =
        LeaseGrant { authorisation: authorised(by_radius()), ..LeaseGrant::new(at(6), 600) };
    let remote_host = c.up(SessionOp::LeaseGrant(grant)).id;

    let left = |c: &Cluster| Vec::from_iter(c.state.sessions().map(|session| session.id));
    c.done(c.state.dismissal(names.map(str::to_owned).into()).unwrap());
    assert_eq!(left(&c), [remote, namesake, remote_host]);

    // A user of a batch has no record.
    c.up(pppoe(7, 7, "guest"));
    c.done(c.state.dismissal(vec!["guest".to_owned()]).unwrap());
    assert_eq!(left(&c), [remote, namesake, remote_host]);
}

#[test]
fn only_a_deactivation_after_the_migration_restricts_a_session() {
    let mut c = Cluster::at_level(LEVEL_OLDEST);
    c.done(Command::PutPlans(PlanSet { plans: vec![plan("gold", 100)], ..PlanSet::default() }));
    let [earlier, later] = [1, 2].map(|n| c.up(login(n, &format!("user{n}"), naming("gold"))).id);
    let deactivate = |session| {
        let deactivated = vec!["gold".to_owned()];
        Command::ChangeTerms(ChangeTerms {
            deactivated,
            ..ChangeTerms::new(session, Terms::default())
        })
    };
    c.done(deactivate(earlier));
    let rate = c.state.session(earlier).unwrap().effective.rate;

    c.done(Command::RaiseLevel { level: LEVEL_SUPPORTED });
    c.done(put([plan("gold", 100)], KnownNames::default()));
    c.done(deactivate(later));
    assert_eq!(
        (restriction(&c, earlier), c.state.session(earlier).unwrap().effective.rate),
        (None, rate)
    );
    assert_eq!(restriction(&c, later), Some(Restriction::NoService));
}

#[test]
fn a_suspended_static_subscriber_is_restricted_until_it_is_enabled() {
    let mut c = cluster_with_gold();
    let address = c.up(lease(1, b"", None)).address;
    c.done(Command::Disconnect {
        session: c.state.session_by_address(address).unwrap().id,
        reason: model::DownReason::Expired,
    });
    let fixed = model::StaticSession { mac: None, line: None, allowed: true };
    c.run(Command::PutStatic(crate::PutStatic {
        group: EAST,
        address,
        fixed,
        rate: None,
        seen: None,
    }));
    let id = c.state.static_by_address(address).unwrap().id;
    for (is_suspended, want) in [(false, None), (true, Some(Restriction::Customer)), (false, None)]
    {
        c.done(Command::PutSubscriber(Subscriber {
            is_suspended,
            ..customer(&address.to_string(), "gold")
        }));
        assert_eq!(restriction(&c, id), want);
    }
}

#[test]
fn a_session_logs_in_again_only_while_its_value_is_unusable() {
    let mut c = cluster_with_gold();
    let session = c.up(login(1, "ann", Terms { retry_s: Some(300), ..naming("new") }));
    assert_eq!(c.state.next_expiry(), Some(session.started_at.plus_secs(300)));
    c.done(put([plan("gold", 100), plan("new", 50)], KnownNames::default()));
    assert_eq!(c.state.next_expiry(), None);
}

#[test]
fn a_session_remembers_the_dns_servers_that_its_pool_loses() {
    let mut c = cluster_with_gold();
    let session = c.up(pppoe(1, 1, "ann"));
    let old = c.state.pool(&session.pool).unwrap().clone();
    let [first, second, third] = [1, 2, 3].map(|host| std::net::Ipv4Addr::new(10, 9, 0, host));
    for dns in [vec![first, second], vec![second, third]] {
        c.done(Command::PutPool(model::Pool { dns, ..old.clone() }));
    }
    c.state = State::from_sections(c.state.sections()).unwrap();
    assert_eq!(
        c.state.session(session.id).unwrap().marks.former_dns,
        [old.dns, vec![first]].concat()
    );
}

#[test]
fn a_plan_blocks_under_a_plan_from_radius_and_through_its_pools() {
    let mut c = cluster_with_gold();
    let host = c.up(lease(3, b"", None));
    let mut garden = c.state.pool(&host.pool).unwrap().clone();
    garden.options.is_restricted = true;
    let cut = model::Plan { pools: vec![garden.name.clone()], ..plan("cut", 1) };
    let unpaid = model::Plan { is_restricted: true, ..plan("unpaid", 1) };
    c.done(Command::PutPool(garden));
    c.done(put([cut, plan("gold", 100), unpaid], KnownNames::default()));

    let ann = c.up(login(1, "ann", naming("gold"))).id;
    c.done(Command::PutSubscriber(customer("ann", "unpaid")));
    assert_eq!(restriction(&c, ann), Some(Restriction::Plan));
    let bob = c.up(pppoe(2, 2, "bob")).id;
    c.done(Command::PutSubscriber(customer("bob", "cut")));
    assert_eq!(restriction(&c, bob), Some(Restriction::Pool));
}

#[test]
fn a_plan_without_rates_leaves_those_of_the_pools_plan() {
    let mut c = cluster_with_gold();
    let filtered = model::Plan { name: "kids".into(), ..model::Plan::default() };
    c.done(put([plan("gold", 100), filtered], KnownNames::default()));
    let session = c.up(login(1, "ann", naming("kids")));
    let mut pool = model::Pool {
        rate: model::Rate::default(),
        ..c.state.pool(&session.pool).unwrap().clone()
    };
    pool.options.plan = Some("gold".into());
    c.done(Command::PutPool(pool));
    assert_eq!(c.state.session(session.id).unwrap().effective.rate.down_bps, 100);
}

#[test]
fn a_password_is_removed_and_the_rest_of_the_record_stays() {
    let mut c = cluster_with_gold();
    c.done(Command::PutSubscriber(Subscriber {
        password: model::Secret::new("x"),
        ..customer("ann", "gold")
    }));
    c.done(Command::RemovePassword("ann".to_owned()));
    let ann = c.state.subscriber("ann").unwrap();
    assert_eq!((ann.password.expose(), &*ann.plan), ("", "gold"));
}
