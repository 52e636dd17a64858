//! Frozen encodings of plans and policies.

use super::*;
use model::{
    Authorisation, Burst, DhcpSettings, LoginResult, Plan, PoolOptions, Quota, RadiusAnswer,
    RadiusIdentity, Restriction, StationIds, Terms, TermsPatch, Update,
};

const RATE: Rate = Rate { down_bps: 5, up_bps: 6 };
const BURST: Burst = Burst { down_bps: 1, up_bps: 2, down_ms: 3, up_ms: 4 };

fn names(name: &str) -> Vec<String> {
    vec![name.to_owned()]
}

fn static_session() -> Session {
    let kind = SessionKind::Static(model::StaticSession { mac: None, line: None, allowed: true });
    Session { effective: model::Derived::default(), ..session(kind) }
}

fn with_services() -> Authorisation {
    let (text, down_bps, up_bps) = ("net(5M)".into(), Some(5), Some(6));
    let terms = Terms {
        upload_plan: Some("up".into()),
        services: vec![model::Service {
            text,
            is_cisco: true,
            is_additive: true,
            down_bps,
            up_bps,
        }],
        rate_filters: names("gold"),
        ..Terms::default()
    };
    let login = "ann".into();
    Authorisation {
        identity: RadiusIdentity {
            accounts_services: true,
            has_line_kbps: true,
            login,
            ..Default::default()
        },
        answer: terms.into(),
    }
}

/// Returns one sample of each command and operation.
pub(super) fn commands() -> [Command; 6] {
    let plan = Plan {
        name: "gold".into(),
        down_bps: Some(7),
        up_bps: Some(0),
        burst: Some(BURST),
        pools: names("homes"),
        filters: names("kids"),
        is_restricted: true,
        over_quota_rate: Some(RATE),
        ..Plan::default()
    };
    let quota = Some(Quota { total_bytes: 1, down_bytes: 2, up_bytes: 3 });
    let authorisation = Box::new(Authorisation {
        identity: RadiusIdentity {
            station_ids: Some(Box::new(StationIds {
                port_id: "a".into(),
                calling: "b".into(),
                called: "c".into(),
            })),
            ..Default::default()
        },
        answer: RadiusAnswer {
            terms: Terms {
                plan: Some("gold".into()),
                quota,
                burst: Some(BURST),
                result: LoginResult::Unanswered,
                ..Terms::default()
            },
            dhcp: Some(DhcpSettings {
                gateway: Some(Ipv4Addr::new(192, 0, 2, 1)),
                prefix_len: Some(24),
                lease_s: Some(60),
            }),
            ..Default::default()
        },
    });
    let batch = |op| {
        Command::Sessions(SessionBatch {
            group: GroupId(1),
            node: NodeId(2),
            epoch: Epoch(3),
            ops: vec![op],
        })
    };
    [
        Command::PutPlans(PlanSet {
            plans: vec![plan],
            restricting_filters: names("late"),
            known: None,
        }),
        batch(SessionOp::MarkQuota { session: SessionId(9), is_used_up: true }),
        batch(SessionOp::Reauthorise {
            session: SessionId(9),
            rate: Some(RATE),
            authorisation,
            usage: None,
        }),
        batch(SessionOp::SourceUp {
            address: Ipv4Addr::new(192, 0, 2, 9),
            attachment: attachment(),
            authorisation: Box::new(with_services()),
        }),
        batch(SessionOp::SetRelayInfo { session: SessionId(9), relay_info: vec![1, 1, 7] }),
        batch(SessionOp::MarkRejected { address: Ipv4Addr::new(192, 0, 2, 9) }),
    ]
}

#[test]
fn the_new_fields_of_pools_subscribers_and_sessions_are_frozen() {
    let options = PoolOptions {
        plan: Some("gold".into()),
        is_on_request: true,
        is_restricted: true,
        next: Some("more".into()),
        vlans: "100-102,7".parse().unwrap(),
        service_names: names("fibre"),
        realms: names("isp"),
        extra_ranges: Vec::new(),
        ..Default::default()
    };
    let routes = vec!["192.0.2.8/29".parse().unwrap()];
    let user = Subscriber {
        is_restricted: true,
        prefix: "2001:db8::/56".parse().ok(),
        routes: routes.clone(),
        ..Subscriber::default()
    };
    let commands = [Command::PutPool(Pool { options, ..pool() }), Command::PutSubscriber(user)];
    assert_frozen(
        commands.map(|command| (format!("with_plans.{}", command.label()), command)).into(),
        Command::encode,
        Command::decode,
    );
    let own_rate = model::DownAndUp { down: Some(RATE.down_bps), up: Some(RATE.up_bps) };
    let effective = model::Effective {
        plan: Some("gold".into()),
        burst: Some(BURST),
        filters: names("kids"),
        routes,
        restriction: Some(Restriction::Quota),
        ..model::Effective::default()
    };
    let with_policy = Session {
        overrides: model::Overrides { own_rate, ..model::Overrides::default() },
        marks: model::Marks { is_over_quota: true, ..model::Marks::default() },
        effective: model::Derived::new(effective),
        ..static_session()
    };
    // Only the message of the policy is frozen here.
    assert_frozen(
        vec![("with_plans.session".to_owned(), with_policy)],
        |session| proto::Session::from(session).policy.unwrap().encode_to_vec(),
        |bytes| {
            let policy = Some(proto::SessionPolicy::decode(bytes)?);
            proto::Session { policy, ..proto::Session::from(&static_session()) }.try_into()
        },
    );
}

#[test]
fn the_fields_of_shared_limits_are_frozen() {
    let (limit, guaranteed) = (Some("pon".to_owned()), Some(RATE));
    let plans = vec![Plan { name: "gold".into(), guaranteed, ..Plan::default() }];
    let terms = Terms { guaranteed, ..Terms::default() };
    let authorisation =
        Box::new(Authorisation { answer: terms.into(), ..Authorisation::default() });
    let (session, terms) = (SessionId(9), Terms { limit: limit.into(), ..Terms::default() });
    let op = SessionOp::Reauthorise { session, rate: None, authorisation, usage: None };
    let (collection, key) = (Collection::Congestion, "1".to_owned());
    let commands = [
        Command::PutPlans(PlanSet { plans, ..PlanSet::default() }),
        Command::ChangeTerms(ChangeTerms::new(session, terms)),
        Command::Sessions(SessionBatch {
            group: GroupId(1),
            node: NodeId(2),
            epoch: Epoch(3),
            ops: vec![op],
        }),
        Command::Documents(
            vec![DocumentOp::Delete { collection, key, expect: Expect::Any }].into(),
        ),
    ];
    assert_frozen(
        commands.map(|command| (format!("with_limits.{}", command.label()), command)).into(),
        Command::encode,
        Command::decode,
    );
}

#[test]
fn the_flags_that_a_coa_has_left_in_inherited_terms_are_dropped() {
    let stored = frozen("with_flags.source_up").unwrap();
    let [_, _, _, source_up, ..] = commands();
    assert_eq!(Command::decode(&stored), Ok(source_up));
}

#[test]
fn a_patch_that_removes_values_has_the_encoding_of_former_releases() {
    let patch = TermsPatch {
        plan: Update::Clear,
        services: Some(Vec::new()),
        filters: Some(Vec::new()),
        limit: Update::Clear,
        idle_timeout_s: Update::Clear,
        ..TermsPatch::default()
    };
    let stored = proto::Terms {
        clears_plan: true,
        clears_services: true,
        clears_filters: true,
        limit: Some("-".to_owned()),
        idle_timeout_s: Some(u32::MAX),
        ..proto::Terms::default()
    };
    assert_eq!(proto::Terms::from(&patch), stored);
    assert_eq!(TermsPatch::try_from(stored), Ok(patch));
}

#[test]
fn the_checks_of_unusable_values_are_frozen_and_wait_for_their_level() {
    use crate::{ChangeTerms, LEVEL_OLDEST, LEVEL_SUPPORTED};
    use model::{FilterGroup, KnownNames, UnusableKind, UnusableValue};
    let known = KnownNames { aliases: names("kids"), ignored: names("paid"), ignores_all: true };
    let plan = Plan { expects_down: true, expects_up: true, ..Plan::default() };
    let group = FilterGroup { attribute: "Filter-Id".into(), names: names("kids") };
    let filters = Terms { filters: names("kids"), filter_groups: vec![group], ..Terms::default() };
    let unusable_values = vec![UnusableValue::new(UnusableKind::Pool, "expired")];
    let terms = Terms { unusable_values, is_from_server: true, ..Terms::default() };
    let authorisation =
        Box::new(Authorisation { answer: terms.into(), ..Authorisation::default() });
    let op =
        SessionOp::Reauthorise { session: SessionId(9), rate: None, authorisation, usage: None };
    let batch = SessionBatch { group: GroupId(1), node: NodeId(2), epoch: Epoch(3), ops: vec![op] };
    let commands = [
        ("known", Command::PutPlans(PlanSet { known: Some(known), ..PlanSet::default() })),
        ("parameters", Command::PutPlans(PlanSet { plans: vec![plan], ..PlanSet::default() })),
        ("filters", Command::ChangeTerms(ChangeTerms::new(SessionId(9), filters))),
        ("unusable", Command::Sessions(batch)),
    ];
    let mut samples = Vec::new();
    for (name, command) in commands {
        assert!(command.fits_level(LEVEL_SUPPORTED) && !command.fits_level(LEVEL_OLDEST), "{name}");
        samples.push((format!("with_checks.{name}"), command));
    }
    assert!(!Command::DismissCustomers(names("ann")).fits_level(LEVEL_OLDEST));
    assert_frozen(samples, Command::encode, Command::decode);
}
