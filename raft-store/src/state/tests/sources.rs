//! What the reference model does not reach: the upgrade, namesakes, the end of kept leases, and full port blocks.

use super::fixture::*;
use super::plans::{customer, plan, put};
use crate::State;
use crate::command::{
    ChangeTerms, Command, LEVEL_PLANS, LEVEL_SOURCES, LeaseEdit, LeaseGrant, PppUp, Refusal,
    SessionOp,
};
use model::{
    Authorisation, DownReason, GroupService, Ipv4Net, NatPool, Plan, Pool, Quota, RadiusIdentity,
    Rate, Restriction, Service, Session, SessionId, Source, Subscriber, Terms, Usage,
};

fn rate(down_bps: u64) -> Rate {
    Rate { down_bps, up_bps: 1 }
}

fn authorised(terms: Terms) -> Box<Authorisation> {
    Box::new(Authorisation { answer: terms.into(), ..Authorisation::default() })
}

fn renewed() -> Terms {
    Terms { session_timeout_s: Some(600), ..Terms::default() }
}

fn dhcp(n: u8, terms: Terms, rate: Option<Rate>) -> SessionOp {
    SessionOp::LeaseGrant(LeaseGrant {
        authorisation: Some(authorised(terms)),
        rate,
        ..LeaseGrant::new(at(n), 600)
    })
}

fn session(c: &Cluster, id: SessionId) -> &Session {
    c.state.session(id).unwrap()
}

#[test]
fn the_upgrade_changes_no_rate_filter_or_restriction() {
    let mut c = Cluster::at_level(LEVEL_PLANS);
    c.done(put([plan("gold", 100)]));
    c.done(Command::PutSubscriber(customer("bob", "gold")));
    let late = Terms { filters: vec!["late".to_owned()], ..renewed() };
    let debtor = c.up(dhcp(1, late, Some(rate(5)))).id;
    c.up(pppoe(2, 2, "ann"));
    c.up(pppoe(3, 3, "bob"));
    let authorisation = Some(authorised(Terms::default()));
    let changed = c.up(SessionOp::PppUp(PppUp { authorisation, ..PppUp::new(at(4), 4, "eve") })).id;
    c.done(coa(changed, Terms { down_bps: Some(7), ..Terms::default() }));
    // At this level it waits for ann's next login.
    c.done(Command::PutPool(Pool { rate: rate(20), ..ppp_pool() }));
    let terms = |c: &Cluster| -> Vec<_> {
        let of =
            |s: &Session| (s.effective.rate.down_bps, s.filters().count(), s.effective.restriction);
        c.state.sessions().map(|s| of(s)).collect()
    };
    let want = [(5, 1, Some(Restriction::Filter)), (10, 0, None), (100, 0, None), (7, 0, None)];
    assert_eq!(terms(&c), want);
    c.done(Command::RaiseLevel { level: LEVEL_SOURCES });
    // This computes the terms of every session again.
    c.done(put([plan("gold", 100)]));
    assert_eq!(terms(&c), want);
    c.op(SessionOp::Reauthorise {
        usage: None,
        session: debtor,
        rate: None,
        authorisation: authorised(renewed()),
    });
    assert_eq!(terms(&c)[0], (10, 0, None), "the server no longer sends a rate or a filter");
}

#[test]
fn any_spelling_finds_a_customer_unless_two_records_differ_only_in_it() {
    let mut c = Cluster::new();
    let ids =
        [(1, "ÄNN "), (2, "änn"), (3, "Änn")].map(|(n, name)| c.up(pppoe(n, n.into(), name)).id);
    let restricted = |c: &Cluster| ids.map(|id| session(c, id).effective.restriction.is_some());
    c.done(Command::PutSubscriber(Subscriber { is_restricted: true, ..subscriber("Änn", None) }));
    assert_eq!(restricted(&c), [true; 3]);
    c.done(Command::PutSubscriber(subscriber("änn", None)));
    assert_eq!(restricted(&c), [false, false, true]);
    c.state = State::from_sections(c.state.sections()).unwrap();
    c.done(Command::RemoveSubscriber("änn".to_owned()));
    assert_eq!(restricted(&c), [true; 3]);
}

#[test]
fn a_client_can_be_blocked_while_its_lease_has_no_session() {
    let mut c = Cluster::new();
    let first = c.up(lease(1, b"", None));
    c.done(Command::Disconnect { session: first.id, reason: DownReason::IdleTimeout });
    let edit = |edit| Command::EditLease { address: first.address, edit };
    assert_eq!(c.refused(edit(LeaseEdit::Rate(rate(7)))), Refusal::UnknownSession);
    c.done(edit(LeaseEdit::Allow(false)));
    assert!(!c.up(lease(1, b"", None)).kind.is_allowed());
}

#[test]
fn the_address_of_a_disconnected_client_is_kept_until_its_lease_ends() {
    let mut c = Cluster::new();
    let first = c.up(lease(1, b"", None));
    c.done(Command::Disconnect { session: first.id, reason: DownReason::AdminReset });
    let is_free = |c: &Cluster| {
        c.state.free_address("dhcp", Some(first.address), &|_| false) == Some(first.address)
    };
    c.done(Command::PutPool(Pool { lease_s: 300, ..dhcp_pool() }));
    assert!(!is_free(&c));
    assert_eq!(c.state.next_expiry(), first.ends_at());
    c.now_s += 600;
    c.done(Command::Expire);
    assert!(is_free(&c) && c.state.kept_leases().next().is_none());
    let second = c.up(lease(2, b"", None)).id;
    c.done(Command::Disconnect { session: second, reason: DownReason::AdminReset });
    c.done(Command::RemovePool("dhcp".to_owned()));
    assert_eq!(c.state.next_expiry(), None);
}

#[test]
fn a_customers_new_session_takes_its_network_from_the_old_one() {
    let mut c = Cluster::at_level(LEVEL_SOURCES);
    let route: Ipv4Net = "203.0.113.0/29".parse().unwrap();
    for name in ["ann", "bob"] {
        c.done(Command::PutSubscriber(Subscriber {
            routes: vec![route],
            ..subscriber(name, None)
        }));
    }
    let ids =
        [(1, "ann"), (2, "bob"), (3, "ann")].map(|(n, name)| c.up(pppoe(n, n.into(), name)).id);
    assert_eq!(ids.map(|id| session(&c, id).routes().count()), [0, 0, 1]);
    for (ended, holder) in [(2, 0), (0, 1)] {
        c.down(ids[ended]);
        assert_eq!(
            c.state.session_by_route(route.into()).map(|session| session.id),
            Some(ids[holder])
        );
    }
}

#[test]
fn a_customers_second_session_waits_for_the_network_since_admission_probes_the_first() {
    let mut c = Cluster::new();
    let routes = vec!["203.0.113.0/29".parse().unwrap()];
    c.done(Command::PutSubscriber(Subscriber { routes, ..subscriber("ann", None) }));
    let [first, second] = [1, 2].map(|n| c.up(pppoe(n, n.into(), "ann")).id);
    assert_eq!([first, second].map(|id| session(&c, id).routes().count()), [1, 0]);
    c.down(first);
    assert_eq!(session(&c, second).routes().count(), 1);
}

#[test]
fn a_new_volume_at_a_renewal_counts_from_the_last_report() {
    let mut c = Cluster::new();
    let volume =
        |total_bytes| Terms { quota: Some(Quota { total_bytes, ..Quota::default() }), ..renewed() };
    let id = c.up(dhcp(1, volume(1000), None)).id;
    let checkpoints = vec![(id, Usage { octets_down: 700, ..Usage::default() })];
    c.done(Command::Account(crate::AccountingUpdate { checkpoints, ..Default::default() }));
    for (bytes, want) in [(1000, 0), (300, 700)] {
        c.op(SessionOp::Reauthorise {
            usage: None,
            session: id,
            rate: None,
            authorisation: authorised(volume(bytes)),
        });
        assert_eq!(session(&c, id).marks.before_quota_down_bytes, want);
    }
}

#[test]
fn a_pool_without_port_blocks_is_skipped() {
    let mut c = Cluster::new();
    let public = "198.51.100.9-198.51.100.9".parse().unwrap();
    let nat = Some(NatPool { public, ports_per_block: 32_768, extra_blocks: 0, last_port: None });
    c.done(Command::PutPool(Pool {
        nat,
        ..pool("a", GroupService::Pppoe, "10.0.2.2-10.0.2.9", "10.0.2.1")
    }));
    let pools = [1, 2].map(|n| c.up(pppoe(n, n.into(), &format!("u{n}"))).pool.clone());
    assert_eq!(pools, ["a", "ppp"]);
    assert!(!c.state.has_room(c.state.pool("a").unwrap()));
}

fn coa(session: SessionId, terms: Terms) -> Command {
    Command::ChangeTerms(ChangeTerms::new(session, terms))
}

fn deactivate(session: SessionId, service: &str) -> Command {
    let deactivated = vec![service.to_owned()];
    Command::ChangeTerms(ChangeTerms { deactivated, ..ChangeTerms::new(session, Terms::default()) })
}

#[test]
fn a_rate_belongs_to_whoever_set_it_last_even_if_the_numbers_are_equal() {
    let mut c = Cluster::new();
    let id = c.up(dhcp(1, Terms::default(), None)).id;
    let sources = |c: &mut Cluster| {
        c.state = State::from_sections(c.state.sections()).unwrap();
        let sources = c.state.resolve(session(c, id)).unwrap().rate_sources;
        (sources.down, sources.up)
    };
    c.done(coa(id, Terms { down_bps: Some(7), up_bps: Some(1), ..Terms::default() }));
    c.done(Command::SetRate { session: id, rate: rate(7) });
    assert_eq!(sources(&mut c), (Source::Session, Source::Session));
    c.done(coa(id, Terms { down_bps: Some(7), ..Terms::default() }));
    assert_eq!(sources(&mut c), (Source::Coa, Source::Session));
    c.done(put([Plan { up_bps: Some(3), ..plan("slow", 1) }]));
    c.done(coa(id, Terms { upload_plan: Some("slow".into()), ..Terms::default() }));
    assert_eq!(sources(&mut c), (Source::Coa, Source::Plan));
}

#[test]
fn a_coas_shared_limit_ends_when_the_accept_says_something_else_about_it() {
    let mut c = Cluster::new();
    let id = c.up(dhcp(1, Terms { limit: model::Update::Clear, ..renewed() }, None)).id;
    c.done(coa(id, Terms { limit: model::Update::Set("tower".into()), ..Terms::default() }));
    for (limit, want) in [(model::Update::Clear, Some("tower")), (model::Update::Keep, None)] {
        let authorisation = authorised(Terms { limit, ..renewed() });
        c.op(SessionOp::Reauthorise { usage: None, session: id, rate: None, authorisation });
        assert_eq!(session(&c, id).radius_limit(), want);
    }
}

#[test]
fn an_upload_policy_brings_its_filters_and_its_restriction() {
    let mut c = Cluster::new();
    let blocked = Plan { is_restricted: true, filters: vec!["safe".into()], ..plan("blocked", 1) };
    c.done(put([blocked, plan("gold", 100)]));
    let gold = Terms { plan: Some("gold".into()), ..Terms::default() };
    let id = c.up(dhcp(1, Terms { upload_plan: Some("blocked".into()), ..gold.clone() }, None)).id;
    let terms =
        |c: &Cluster| (session(c, id).effective.restriction, session(c, id).filters().count());
    assert_eq!(terms(&c), (Some(Restriction::Plan), 1));
    c.done(coa(id, gold));
    assert_eq!(terms(&c), (None, 0));
}

#[test]
fn a_session_with_too_many_services_can_lose_some_but_gain_none() {
    let mut c = Cluster::new();
    let services = |numbers: std::ops::Range<u8>| Terms {
        services: numbers
            .map(|n| Service { text: format!("s{n}"), is_additive: true, ..Service::default() })
            .collect(),
        ..Terms::default()
    };
    let id = c.up(dhcp(1, services(0..10), None)).id;
    c.done(deactivate(id, "s0"));
    c.refused(coa(id, services(10..11)));
    assert_eq!(session(&c, id).services().len(), 9);
}

#[test]
fn a_deactivation_compares_rates_and_not_their_spelling() {
    for (text, left) in [("turbo(70m)", 0), ("turbo(70000000)", 0), ("turbo(7M)", 1)] {
        let mut c = Cluster::new();
        let turbo = Service { text: "turbo(70M)".into(), is_additive: true, ..Service::default() };
        let id = c.up(dhcp(1, Terms { services: vec![turbo], ..Terms::default() }, None)).id;
        c.done(deactivate(id, text));
        assert_eq!(session(&c, id).services().len(), left, "{text}");
    }
}

#[test]
fn a_stop_is_found_by_host_and_by_user_until_it_is_delivered() {
    let mut c = Cluster::new();
    let authorisation = Some(Box::new(Authorisation {
        identity: RadiusIdentity {
            username: "ann".into(),
            is_accounted: true,
            ..Default::default()
        },
        ..Authorisation::default()
    }));
    let id =
        c.up(SessionOp::LeaseGrant(LeaseGrant { authorisation, ..LeaseGrant::new(at(2), 600) })).id;
    assert_eq!(c.state.undelivered_stop(at(2), "ann"), None);
    c.down(id);
    c.state = State::from_sections(c.state.sections()).unwrap();
    let stops =
        [(1, "bob"), (2, "bob"), (3, "ANN")].map(|(n, user)| c.state.undelivered_stop(at(n), user));
    assert_eq!(stops.map(|stop| Some(stop?.session)), [None, Some(id), Some(id)]);
    let delivered = Vec::from_iter(stops[1]);
    c.done(Command::Account(crate::AccountingUpdate { delivered, ..Default::default() }));
    assert_eq!(c.state.undelivered_stop(at(2), "ann"), None);
}
