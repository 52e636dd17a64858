//! Tests RADIUS logins. The test acts as the server and receives requests as engine outputs.

use super::users::put;
use super::*;
use model::{Authorisation, Collection, RadiusAnswer, RadiusIdentity, Terms};
use ppp::{AuthProtocol, Credentials};
use serde_json::json;
use std::assert_matches;

impl Fixture {
    /// Creates a fixture with a RADIUS server and the login order `login`.
    pub(super) fn with_radius(login: &str) -> Self {
        Self::with(&radius(login))
    }

    fn with(radius: &serde_json::Value) -> Self {
        let mut fixture = Self::new(10);
        fixture.set_radius(radius);
        fixture
    }

    pub(super) fn set_radius(&mut self, radius: &serde_json::Value) {
        self.configure(&json!({"radius": radius}));
    }

    pub(super) fn configure(&mut self, config: &serde_json::Value) {
        put(self, Collection::Config, "running", &json!({"config": config}));
        self.take_over();
    }

    /// Takes the single outstanding RADIUS request.
    pub(super) fn take_login(&mut self) -> (LoginId, LoginRequest) {
        assert_eq!(self.logins.len(), 1);
        self.logins.remove(0)
    }
}

pub(super) fn radius(login: &str) -> serde_json::Value {
    let server = json!({"address": "192.0.2.10", "secret": "shared with it"});
    json!({
        "login": login, "nas_identifier": "bng",
        "authentication": {"servers": {"a": server}},
        "accounting": {"servers": {"a": server}},
    })
}

impl PppoeClient {
    /// Delivers a RADIUS outcome and continues the PPP exchange.
    pub(super) fn answered(&mut self, fixture: &mut Fixture, id: LoginId, outcome: LoginOutcome) {
        fixture.engine.on_login(id, outcome, &fixture.state, fixture.now);
        let frames = fixture.settle();
        let replies = frames.iter().flat_map(|frame| self.on_frame(frame, fixture.now)).collect();
        self.exchange_frames(fixture, replies);
    }
}

pub(super) fn accepted(request: &LoginRequest) -> LoginOutcome {
    let authorisation = request.names.clone();
    LoginOutcome::Accepted(Box::new(Grant { authorisation, ..Grant::default() }))
}

#[test]
fn customer_is_suspended_under_the_name_that_the_server_returns() {
    let mut fixture = Fixture::with_radius("radius");
    fixture.suspend("carl", true);
    let mut ppp_client = PppoeClient::new("any");
    ppp_client.connect(&mut fixture);
    let (id, mut request) = fixture.take_login();
    request.names.identity.username = "carl".to_owned();
    ppp_client.answered(&mut fixture, id, accepted(&request));
    assert!(ppp_client.address.is_none() && ppp_client.down);
    assert_eq!(fixture.state.sessions().len(), 0);
}

#[test]
fn subscriber_waits_for_radius_and_gets_its_attributes() {
    let mut fixture = Fixture::with_radius("radius");
    let mut ppp_client = PppoeClient::new("only the server knows it");
    ppp_client.connect(&mut fixture);
    assert!(ppp_client.address.is_none() && !ppp_client.down, "pending");
    let (id, request) = fixture.take_login();
    assert_matches!(request.credentials, Credentials::Chap { .. }, "{request:?}");
    let RadiusIdentity { username, nas_identifier, is_accounted, .. } = &request.names.identity;
    assert_eq!((username.as_str(), nas_identifier.as_str()), ("user", "bng"));
    assert!(is_accounted);

    let terms = Terms { session_timeout_s: Some(60), class: vec![vec![7]], ..Terms::default() };
    let dns = vec![Ipv4Addr::new(9, 9, 9, 9)];
    let authorisation = Authorisation {
        identity: request.names.identity,
        answer: RadiusAnswer { terms, dns, ..request.names.answer },
    };
    let address = Some(Ipv4Addr::new(100, 64, 0, 9));
    let grant = Grant {
        authorisation: authorisation.clone(),
        own_rate: Some(model::Rate { down_bps: 5_000_000, up_bps: 0 }),
        address,
        mtu: Some(1400),
        ..Grant::default()
    };
    ppp_client.answered(&mut fixture, id, LoginOutcome::Accepted(Box::new(grant)));
    assert_eq!(ppp_client.address, address);
    let session = fixture.state.session_by_pppoe(GROUP, ppp_client.sid).expect("committed");
    assert_eq!(session.authorisation.as_deref(), Some(&authorisation));
    assert_eq!(
        session.effective.rate,
        Rate { down_bps: 5_000_000, up_bps: 0 },
        "the other is from the pool"
    );
    let SessionKind::Ppp(link) = &session.kind else { panic!("{session:?}") };
    assert_eq!(link.mtu, 1400);
    assert_eq!(fixture.state.accounting_len(), 1, "an accounting Start is queued");
}

#[test]
fn disconnect_cancels_the_radius_request_and_ignores_its_response() {
    let mut fixture = Fixture::with_radius("radius");
    let mut ppp_client = PppoeClient::new("x");
    ppp_client.connect(&mut fixture);
    let (id, request) = fixture.take_login();
    let padt = ::pppoe::padt(ppp_client.sid, None);
    fixture.frame(&ppp_client.emit(ppp_client.server, ethertype::PPPOE_DISCOVERY, &padt));
    assert_eq!(fixture.cancelled, [id]);
    fixture.engine.on_login(id, accepted(&request), &fixture.state, fixture.now);
    assert_eq!(fixture.settle(), Vec::<Vec<u8>>::new());

    // The next link may have the same SESSION_ID.
    let mut again = PppoeClient::new("x");
    again.connect(&mut fixture);
    let (next, request) = fixture.take_login();
    let stale = LoginId { applicant: next.applicant, ..id };
    again.answered(&mut fixture, stale, accepted(&request));
    assert_eq!(again.address, None);
    again.answered(&mut fixture, next, accepted(&request));
    assert!(again.address.is_some());
}

#[test]
fn rejection_ends_the_users_stale_session() {
    let mut fixture = Fixture::with_radius("radius");
    let mut ppp_client = PppoeClient::new("x");
    ppp_client.connect(&mut fixture);
    let (id, request) = fixture.take_login();
    ppp_client.answered(&mut fixture, id, accepted(&request));
    assert!(ppp_client.address.is_some());

    // The router dials again after a power cut, and the server allows one session per user. Otherwise the PADR would
    // count as a retransmission.
    fixture.until(fixture.now.as_ms() + 1_000);
    let mut again = PppoeClient::new("x");
    again.connect(&mut fixture);
    let (id, _) = fixture.take_login();
    again.answered(&mut fixture, id, LoginOutcome::Rejected { message: "no".into() });
    assert_eq!(fixture.state.sessions().len(), 1, "the session is probed first");
    fixture.await_probes(&mut []);
    assert_eq!((again.address, fixture.state.sessions().len()), (None, 0));
}

#[test]
fn rejection_spares_other_users_on_the_same_host() {
    let mut fixture = Fixture::new(10);
    fixture.configure(&json!({"radius": radius("radius"), "pppoe": {"sessions": {"per_host": 2}}}));
    let mut connect = |username: &str, is_accepted: bool| {
        fixture.until(fixture.now.as_ms() + 1_000);
        let mut ppp_client = PppoeClient::new("x");
        ppp_client.cfg.username = username.into();
        ppp_client.connect(&mut fixture);
        let (id, request) = fixture.take_login();
        let no = LoginOutcome::Rejected { message: "no".into() };
        ppp_client.answered(&mut fixture, id, if is_accepted { accepted(&request) } else { no });
        ppp_client
    };
    // Both connect. Then the first link dials again, and the server rejects it.
    connect("net", true);
    let mut phone = connect("phone", true);
    connect("net", false);
    fixture.await_probes(&mut [&mut phone]);
    assert_eq!(Vec::from_iter(fixture.state.sessions().map(|s| &*s.username)), ["phone"]);
}

#[test]
fn settings_change_terminates_links_waiting_for_radius() {
    let mut fixture = Fixture::with_radius("radius");
    let mut ppp_client = PppoeClient::new("x");
    ppp_client.connect(&mut fixture);
    let (id, _) = fixture.take_login();
    fixture.engine.abort_setups(&fixture.state);
    let frames = fixture.settle();
    frames.iter().for_each(|frame| drop(ppp_client.on_frame(frame, fixture.now)));
    assert!(ppp_client.down && fixture.cancelled == [id]);
}

#[test]
fn login_order_selects_local_or_radius() {
    let no = || LoginOutcome::Rejected { message: "no".into() };
    // login order, user, RADIUS result if queried, whether accepted
    let rows = [
        ("local", "user", None, true),
        ("local", "stranger", None, false),
        ("local-then-radius", "user", None, true),
        ("local-then-radius", "stranger", Some(true), true),
        ("local-then-radius", "stranger", Some(false), false),
        ("radius-then-local", "user", Some(true), true),
        ("radius-then-local", "user", Some(false), false),
        ("radius", "user", Some(false), false),
    ];
    for (order, username, radius_accepts, is_accepted) in rows {
        let mut fixture = Fixture::with_radius(order);
        let mut ppp_client = PppoeClient::new("right");
        ppp_client.cfg.username = username.into();
        ppp_client.connect(&mut fixture);
        assert_eq!(
            fixture.logins.len(),
            usize::from(radius_accepts.is_some()),
            "{order} {username}"
        );
        if let Some(yes) = radius_accepts {
            let (id, request) = fixture.take_login();
            let outcome = if yes { accepted(&request) } else { no() };
            ppp_client.answered(&mut fixture, id, outcome);
        }
        assert_eq!(
            ppp_client.address.is_some(),
            is_accepted,
            "{order} {username} {radius_accepts:?}"
        );
        assert_eq!(fixture.state.accounting_len(), usize::from(is_accepted), "{order} {username}");
    }
}

#[test]
fn radius_outage_falls_back_to_local_users_if_configured() {
    for (order, password, is_accepted) in [
        ("radius", "right", false),
        ("radius-then-local", "right", true),
        ("radius-then-local", "wrong", false),
    ] {
        let mut fixture = Fixture::with_radius(order);
        let mut ppp_client = PppoeClient::new(password);
        ppp_client.connect(&mut fixture);
        let (id, _) = fixture.take_login();
        ppp_client.answered(&mut fixture, id, LoginOutcome::Timeout);
        assert_eq!(ppp_client.address.is_some(), is_accepted, "{order} {password}");
    }
}

#[test]
fn radius_outage_sends_no_authentication_failure() {
    let mut fixture = Fixture::with_radius("radius");
    let mut ppp_client = PppoeClient::new("right");
    ppp_client.connect(&mut fixture);
    let (id, _) = fixture.take_login();
    fixture.engine.on_login(id, LoginOutcome::Timeout, &fixture.state, fixture.now);
    assert_eq!(ppp_protocols(&fixture.settle()), [[0xc0, 0x21]], "only an LCP Terminate-Request");
}

fn ppp_protocols(frames: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let protocol = |bytes: &Vec<u8>| {
        let frame = Frame::parse(bytes).unwrap();
        let is_ppp = frame.ethertype == ethertype::PPPOE_SESSION;
        is_ppp.then(|| ::pppoe::parse_session(frame.payload).unwrap().1[..2].to_vec())
    };
    frames.iter().filter_map(protocol).collect()
}

#[test]
fn rejection_for_a_stale_session_sends_no_authentication_failure() {
    let mut fixture = Fixture::with_radius("radius");
    let mut ppp_client = PppoeClient::new("x");
    ppp_client.connect(&mut fixture);
    let (id, request) = fixture.take_login();
    ppp_client.answered(&mut fixture, id, accepted(&request));
    // First the session exists. Then it has ended, but the server has no Stop yet.
    for remaining in [1, 0] {
        fixture.until(fixture.now.as_ms() + 1_000);
        assert_eq!(fixture.state.sessions().len(), remaining);
        let mut again = PppoeClient::new("x");
        again.connect(&mut fixture);
        let (id, _) = fixture.take_login();
        let no = LoginOutcome::Rejected { message: "You are already logged in".into() };
        fixture.engine.on_login(id, no, &fixture.state, fixture.now);
        let protocols = ppp_protocols(&fixture.await_probes(&mut [&mut again]));
        assert!(
            again.down && protocols.iter().all(|protocol| *protocol == [0xc0, 0x21]),
            "only LCP"
        );
    }
}

#[test]
fn client_can_negotiate_ms_chap_v2() {
    let mut fixture = Fixture::with_radius("local");
    let mut ppp_client = PppoeClient::new("right");
    ppp_client.cfg.auth = vec![AuthProtocol::MsChapV2];
    ppp_client.connect(&mut fixture);
    assert!(ppp_client.address.is_some());
}

fn offers(
    client: &mut ::dhcp::client::Client,
    frames: &[Vec<u8>],
    now: Tick,
) -> Vec<::dhcp::client::Action> {
    let mut actions = Vec::new();
    for frame in frames {
        let frame = Frame::parse(frame).unwrap();
        let udp = Udp4::parse(frame.payload).unwrap().unwrap();
        actions.extend(client.step(::dhcp::client::Event::Message(udp.payload), now));
    }
    actions
}

#[test]
fn dhcp_client_is_authorised_once_and_gets_the_radius_attributes() {
    let mut fixture = Fixture::with(&json!({
        "dhcp": "mac", "nas_address": "192.0.2.1",
        "authentication": {"servers": {"a": {"address": "192.0.2.10", "secret": "shared with it"}}},
    }));
    let mut client = ::dhcp::client::Client::new(::dhcp::client::Config::new(MAC), 7);
    let actions = client.step(::dhcp::client::Event::Start, fixture.now);
    dhcp_exchange(&mut fixture, &mut client, actions.clone());
    dhcp_exchange(&mut fixture, &mut client, actions);
    let (id, request) = fixture.take_login();
    let Credentials::Pap { username, password } = &request.credentials else {
        panic!("{request:?}")
    };
    let mac = MAC.to_string();
    assert_eq!((username, password.expose()), (&mac, mac.as_bytes()));

    let terms = Terms { session_timeout_s: Some(300), ..Terms::default() };
    let address = Ipv4Addr::new(100, 65, 0, 7);
    let grant = Grant {
        authorisation: Authorisation {
            identity: request.names.identity.clone(),
            answer: RadiusAnswer { terms, ..request.names.answer.clone() },
        },
        address: Some(address),
        own_rate: Some(model::Rate { down_bps: 5_000_000, up_bps: 0 }),
        ..Grant::default()
    };
    let outcome = LoginOutcome::Accepted(Box::new(grant));
    fixture.engine.on_login(id, outcome, &fixture.state, fixture.now);
    let frames = fixture.settle();
    let actions = offers(&mut client, &frames, fixture.now);
    dhcp_exchange(&mut fixture, &mut client, actions);
    let session =
        fixture.state.session_by_address(address).expect("the RADIUS-assigned address").clone();
    let SessionKind::Dhcp(lease) = &session.kind else { panic!("{session:?}") };
    assert_eq!(lease.expires_at, session.started_at.plus_secs(300));
    assert_eq!(session.effective.rate.down_bps, 5_000_000);
    assert!(fixture.logins.is_empty(), "one RADIUS request for DISCOVER and REQUEST");

    // With a Session-Timeout, each renewal is reauthorised.
    fixture.take_over();
    let terms = Terms { session_timeout_s: Some(120), ..Terms::default() };
    let authorisation = Authorisation {
        identity: request.names.identity,
        answer: RadiusAnswer { terms, ..request.names.answer },
    };
    let shorter = Grant { authorisation, address: Some(address), ..Grant::default() };
    // RADIUS outcome and resulting lease time. Without a response, the last lease time applies.
    let outcomes = [
        (LoginOutcome::Accepted(Box::new(shorter)), Some(120)),
        (LoginOutcome::Timeout, Some(120)),
        (LoginOutcome::Rejected { message: String::new() }, None),
    ];
    for (outcome, lease_s) in outcomes {
        // The cached result has expired by then.
        fixture.until(client.deadline().expect("T1").as_ms());
        let what = format!("{outcome:?}");
        let ends = |fixture: &Fixture| {
            let session = fixture.state.session(session.id).expect("the session exists");
            let SessionKind::Dhcp(lease) = &session.kind else { panic!("{session:?}") };
            lease.expires_at
        };
        let before = ends(&fixture);
        let actions = client.step(::dhcp::client::Event::Deadline, fixture.now);
        dhcp_exchange(&mut fixture, &mut client, actions);
        let (id, _) = fixture.take_login();
        fixture.engine.on_login(id, outcome, &fixture.state, fixture.now);
        let frames = fixture.settle();
        let granted = offers(&mut client, &frames, fixture.now).into_iter().find_map(|action| {
            let ::dhcp::client::Action::Bound { lease_s, .. } = action else { return None };
            Some(lease_s)
        });
        assert_eq!((granted, ends(&fixture) != before), (lease_s, lease_s.is_some()), "{what}");
    }
}

#[test]
fn a_dhcp_client_that_the_server_refuses_gets_no_offer() {
    let mut fixture = Fixture::with(&json!({
        "dhcp": "mac", "nas_address": "192.0.2.1",
        "authentication": {"servers": {"a": {"address": "192.0.2.10", "secret": "shared with it"}}},
    }));
    let mut client = ::dhcp::client::Client::new(::dhcp::client::Config::new(MAC), 7);
    let actions = client.step(::dhcp::client::Event::Start, fixture.now);
    dhcp_exchange(&mut fixture, &mut client, actions.clone());
    let (id, _) = fixture.take_login();
    let outcome = LoginOutcome::Rejected { message: String::new() };
    fixture.engine.on_login(id, outcome, &fixture.state, fixture.now);
    assert!(fixture.settle().is_empty());
    dhcp_exchange(&mut fixture, &mut client, actions);
    assert!(fixture.logins.is_empty(), "the rejection is cached");
    assert_eq!(fixture.state.sessions().len(), 0);
}

#[test]
fn on_unusable_decides_about_a_pool_of_another_service() {
    use model::Restriction::Unusable;
    let rows = [
        (None, Some(Some(Unusable))),
        (Some("reject"), None),
        (Some("restrict"), Some(Some(Unusable))),
        (Some("ignore"), Some(None)),
    ];
    for (setting, want) in rows {
        let mut config = radius("radius");
        config["on_unusable"] = json!(setting);
        let (mut fixture, mut client) = (Fixture::with(&config), PppoeClient::new("any"));
        fixture.run(Command::PutPlans(
            context::settings::settings(&fixture.state).plans_at(UnixMs(0)),
        ));
        client.connect(&mut fixture);
        let (id, request) = fixture.take_login();
        let accept = ::radius::Accept { pool: Some("dhcp".to_owned()), ..Default::default() };
        let (outcome, problems) = crate::radius::accept::outcome(accept, &request, &fixture.state);
        client.answered(&mut fixture, id, outcome);
        let session = fixture.state.sessions().next();
        assert_eq!(
            (problems.len(), session.map(|s| s.effective.restriction)),
            (1, want),
            "{setting:?}"
        );
        for given in session.iter().flat_map(|session| &session.authorisation) {
            assert!(given.answer.terms.unusable[0].starts_with("Framed-Pool \"dhcp\": no pool"));
        }
    }
}

/// Returns a fixture with a PPPoE session for each Access-Accept.
fn with_sessions(config: &serde_json::Value, accepts: Vec<::radius::Accept>) -> Fixture {
    let mut fixture = Fixture::new(10);
    fixture.configure(config);
    let plans = context::settings::settings(&fixture.state).plans_at(UnixMs(0));
    fixture.run(Command::PutPlans(plans));
    for (last, accept) in (1..).zip(accepts) {
        let mut client =
            PppoeClient { mac: MacAddr([2, 0, 0, 0, 0, last]), ..PppoeClient::new("any") };
        client.cfg.username = format!("user{last}");
        client.connect(&mut fixture);
        let (id, request) = fixture.take_login();
        let (outcome, _) = crate::radius::accept::outcome(accept, &request, &fixture.state);
        client.answered(&mut fixture, id, outcome);
    }
    fixture
}

fn accept_of(texts: &[(::radius::AttributeId, &str)]) -> ::radius::Accept {
    let mut attributes = ::radius::Attributes::default();
    for (id, text) in texts {
        attributes.push(*id, &(*text).to_owned());
    }
    ::radius::Accept::read(&attributes)
}

#[test]
fn an_unusable_value_restricts_and_is_asked_about_again_unless_the_operator_has_mapped_it() {
    use ::radius::attr::{
        ERX_SERVICE_VOLUME, FILTER_ID, FRAMED_POOL, MIKROTIK_ADDRESS_LIST, MIKROTIK_GROUP,
        MIKROTIK_RATE_LIMIT,
    };
    use model::Restriction::{Filter, Unusable};
    let rows = [
        (MIKROTIK_GROUP, "home-50", "home-50"),
        (MIKROTIK_ADDRESS_LIST, "Reject_1", "Reject_1"),
        (FILTER_ID, "10x/5", "10x/5"),
        (FRAMED_POOL, "expired", "expired"),
        (MIKROTIK_RATE_LIMIT, "512/768", "512/768"),
        (ERX_SERVICE_VOLUME, "\u{1}abc", "ERX-Service-Volume"),
    ];
    for (attribute, text, name) in rows {
        let outcome = |ignored: &[&str], blocking: &[&str]| {
            let mut config =
                json!({"radius": radius("radius"), "walled_garden": {"filters": blocking}});
            config["radius"]["ignored"] = json!(ignored);
            let fixture = with_sessions(&config, vec![accept_of(&[(attribute, text)])]);
            let session = fixture.state.sessions().next().unwrap();
            let named =
                Vec::from_iter(session.effective.unusable.iter().map(|one| one.value.clone()));
            let lasts_s = session.ends_at().map(|end| end.as_secs() - session.started_at.as_secs());
            (session.effective.restriction, lasts_s, named)
        };
        assert_eq!(outcome(&[], &[]), (Some(Unusable), Some(300), vec![name.to_owned()]), "{text}");
        assert_eq!(outcome(&[name], &[]), (None, None, vec![]), "{text}");
        assert_eq!(outcome(&[], &[name]), (Some(Filter), None, vec![]), "{text}");
    }
}

#[test]
fn an_unusable_rate_falls_back_on_finite_rates_without_ending_the_session() {
    use ::radius::attr::{MIKROTIK_GROUP, MIKROTIK_RATE_LIMIT};
    let plans = json!({"gold": {"rate_down": "100M", "rate_up": "20M"}});
    let accept = accept_of(&[(MIKROTIK_GROUP, "gold"), (MIKROTIK_RATE_LIMIT, "512/768")]);
    let fixture = with_sessions(&json!({"radius": radius("radius"), "plans": plans}), vec![accept]);
    let session = fixture.state.sessions().next().unwrap();
    assert_eq!((session.effective.restriction, session.timeout()), (None, model::Timeout::None));
    assert_eq!(
        (session.effective.rate.down_bps, session.effective.unusable.len()),
        (100_000_000, 1)
    );
}

#[test]
fn a_service_without_a_parameter_needs_that_rate_from_its_plan() {
    let plan = json!({"parameters": ["rate-down", "rate-up", "ignore"], "rate_up": "1M"});
    let config = json!({"radius": radius("radius"), "plans": {"internet": plan}});
    for (service, unusable) in
        [("internet", 1), ("internet(5M)", 0), ("internet(5M,2M)", 0), ("internet(5M,2M,0,9M)", 1)]
    {
        let accept = accept_of(&[(::radius::attr::ERX_SERVICE_ACTIVATE, service)]);
        let fixture = with_sessions(&config, vec![accept]);
        let given = fixture.state.sessions().next().unwrap().authorisation.clone().unwrap();
        assert_eq!(
            given.answer.terms.unusable.len(),
            unusable,
            "{:?}",
            given.answer.terms.unusable
        );
        assert!(given.answer.terms.unusable.iter().all(|text| text.contains("parameter")));
    }
}

#[test]
fn a_filter_leaves_out_another_subscriber_inside_a_routed_network() {
    use ::radius::attr::{FILTER_ID, FRAMED_ROUTE};
    let aliases = json!({"late": {"alias_type": "network"}});
    let config = json!({"radius": radius("radius"), "firewall": {"aliases": aliases}});
    let outer = accept_of(&[(FRAMED_ROUTE, "198.18.1.0/24"), (FILTER_ID, "late")]);
    let inner = accept_of(&[(FRAMED_ROUTE, "198.18.1.64/26")]);
    let fixture = with_sessions(&config, vec![outer, inner]);
    let own = fixture.state.sessions().next().unwrap().address;
    let want =
        [&format!("{own}/32"), "198.18.1.0/26", "198.18.1.128/25"].map(|net| net.parse().unwrap());
    let sets = context::settings::wanted_firewall(&fixture.state).unwrap().sets;
    assert_eq!(sets["late"], model::firewall::NamedSet::Networks(want.into()));
}

#[test]
fn a_route_into_the_cluster_s_networks_is_withheld() {
    for (route, is_routed) in
        [("10.0.0.128/25", false), ("10.0.0.0/16", false), ("10.0.1.0/24", true)]
    {
        let accept = accept_of(&[(::radius::attr::FRAMED_ROUTE, route)]);
        let fixture = with_sessions(&json!({"radius": radius("radius")}), vec![accept]);
        assert_eq!(
            fixture.state.sessions().next().unwrap().routes().count(),
            usize::from(is_routed),
            "{route}"
        );
    }
}

#[test]
fn a_service_without_a_plan_is_not_active() {
    let accept = accept_of(&[(::radius::attr::ERX_SERVICE_ACTIVATE, "typo")]);
    let fixture = with_sessions(&json!({"radius": radius("radius")}), vec![accept]);
    assert_eq!(fixture.state.sessions().next().unwrap().services(), []);
}

#[test]
fn a_mapped_name_blocks_beside_a_plan_and_never_takes_the_rates_away() {
    use ::radius::attr::{FRAMED_POOL, MIKROTIK_GROUP, MIKROTIK_RATE_LIMIT, TANDEM_PLAN};
    let mut config = json!({
        "radius": radius("radius"), "walled_garden": {"filters": ["expired"]},
        "plans": {"gold": {"rate_down": "100M", "rate_up": "20M"}},
    });
    config["radius"]["ignored"] = json!(["default"]);
    let blocked = Some(model::Restriction::Filter);
    let beside = accept_of(&[(TANDEM_PLAN, "gold"), (MIKROTIK_GROUP, "expired")]);
    assert_eq!(with_sessions(&config, vec![beside]).only_session().effective.restriction, blocked);

    let mut fixture = with_sessions(&config, vec![accept_of(&[(MIKROTIK_RATE_LIMIT, "5M/20M")])]);
    let rows = [
        (MIKROTIK_GROUP, "default", None),
        (MIKROTIK_GROUP, "expired", blocked),
        (MIKROTIK_GROUP, "default", None),
        (FRAMED_POOL, "expired", blocked),
    ];
    for (attribute, name, want) in rows {
        let accept = accept_of(&[(attribute, name)]);
        // A CoA has its pool among the limits.
        let limits = ::radius::Limits { pool: accept.pool, ..accept.limits };
        let at = (model::Usage::default(), fixture.state.time());
        let (command, _) =
            crate::radius::dynamic::command(&fixture.only_session(), limits, at, &fixture.state);
        fixture.run(command.unwrap());
        let effective = fixture.only_session().effective.clone();
        assert_eq!((effective.restriction, effective.rate.down_bps), (want, 20_000_000), "{name}");
    }
}
