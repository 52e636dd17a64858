//! Logins that a RADIUS server decides. The server is the test: what it is asked leaves as an output.

use super::users::put;
use super::*;
use model::{Authorisation, Collection, Terms};
use ppp::{AuthProtocol, Credentials};
use serde_json::json;

impl Bench {
    /// With a RADIUS server for `login`, as the configuration names it.
    fn with_radius(login: &str) -> Self {
        Self::with(&radius(login))
    }

    fn with(radius: &serde_json::Value) -> Self {
        let mut bench = Self::new(10);
        bench.set_radius(radius);
        bench
    }

    pub(super) fn set_radius(&mut self, radius: &serde_json::Value) {
        self.configure(&json!({"radius": radius}));
    }

    fn configure(&mut self, config: &serde_json::Value) {
        put(self, Collection::Config, "running", &json!({"config": config}));
        self.take_over();
    }

    /// The only question that is open.
    pub(super) fn question(&mut self) -> (LoginId, LoginRequest) {
        assert_eq!(self.asked.len(), 1);
        self.asked.remove(0)
    }
}

fn radius(login: &str) -> serde_json::Value {
    let server = json!({"address": "192.0.2.10", "secret": "shared with it"});
    json!({
        "login": login, "nas_identifier": "bng",
        "authentication": {"servers": {"a": server}},
        "accounting": {"servers": {"a": server}},
    })
}

impl Dialler {
    /// Lets a server answer, and both sides go on.
    fn answered(&mut self, bench: &mut Bench, id: LoginId, outcome: LoginOutcome) {
        bench.engine.on_login(id, outcome, &bench.state, bench.now);
        let frames = bench.settle();
        let replies = frames.iter().flat_map(|frame| self.on_frame(frame, bench.now)).collect();
        self.talk(bench, replies);
    }
}

fn accepted(request: &LoginRequest) -> LoginOutcome {
    let authorisation = request.names.clone();
    LoginOutcome::Accepted(Box::new(Grant { authorisation, ..Grant::default() }))
}

#[test]
fn a_subscriber_waits_for_the_server_and_gets_what_it_gives() {
    let mut bench = Bench::with_radius("radius");
    let mut dialler = Dialler::new("only the server knows it");
    dialler.dial(&mut bench);
    assert!(dialler.address.is_none() && !dialler.down, "it waits");
    let (id, request) = bench.question();
    assert!(matches!(request.credentials, Credentials::Chap { .. }), "{request:?}");
    let Authorisation { username, nas_identifier, is_accounted, .. } = &request.names;
    assert_eq!((username.as_str(), nas_identifier.as_str()), ("user", "bng"));
    assert!(is_accounted);

    let terms = Terms { session_timeout_s: Some(60), class: vec![vec![7]], ..Terms::default() };
    let dns = vec![Ipv4Addr::new(9, 9, 9, 9)];
    let authorisation = Authorisation { terms, dns, ..request.names };
    let address = Some(Ipv4Addr::new(100, 64, 0, 9));
    let grant = Grant {
        authorisation: authorisation.clone(),
        down_bps: Some(5_000_000),
        address,
        mtu: Some(1400),
        ..Grant::default()
    };
    dialler.answered(&mut bench, id, LoginOutcome::Accepted(Box::new(grant)));
    assert_eq!(dialler.address, address);
    let session = bench.state.session_by_pppoe(GROUP, dialler.sid).expect("committed");
    assert_eq!(session.authorisation.as_deref(), Some(&authorisation));
    assert_eq!(
        session.rate,
        Rate { down_bps: 5_000_000, up_bps: 0 },
        "the other one is the pool's"
    );
    let SessionKind::Pppoe(link) = &session.kind else { panic!("{session:?}") };
    assert_eq!(link.mtu, 1400);
    assert_eq!(bench.state.accounting_len(), 1, "its beginning is to be told");
}

#[test]
fn a_question_of_a_subscriber_that_hung_up_is_forgotten_and_its_answer_is_nobodys() {
    let mut bench = Bench::with_radius("radius");
    let mut dialler = Dialler::new("x");
    dialler.dial(&mut bench);
    let (id, request) = bench.question();
    let padt = ::pppoe::padt(dialler.sid, None);
    bench.frame(&dialler.emit(dialler.server, ethertype::PPPOE_DISCOVERY, &padt));
    assert_eq!(bench.forgotten, [id]);
    bench.engine.on_login(id, accepted(&request), &bench.state, bench.now);
    assert_eq!(bench.settle(), Vec::<Vec<u8>>::new());

    // The next link may have the same SESSION_ID.
    let mut again = Dialler::new("x");
    again.dial(&mut bench);
    let (next, request) = bench.question();
    let stale = LoginId { sid: next.sid, ..id };
    again.answered(&mut bench, stale, accepted(&request));
    assert_eq!(again.address, None);
    again.answered(&mut bench, next, accepted(&request));
    assert!(again.address.is_some());
}

#[test]
fn a_host_that_was_refused_does_not_leave_its_former_session_in_its_own_way() {
    let mut bench = Bench::with_radius("radius");
    let mut dialler = Dialler::new("x");
    dialler.dial(&mut bench);
    let (id, request) = bench.question();
    dialler.answered(&mut bench, id, accepted(&request));
    assert!(dialler.address.is_some());

    // A preset of the same router, and then its user after a power cut. The server lets each user in once.
    for (username, left) in [("preset", 1), ("user", 0)] {
        // Else its PADR would be a copy of the first.
        bench.until(bench.now.as_ms() + 1_000);
        let mut again = Dialler::new("x");
        again.cfg.username = username.into();
        again.dial(&mut bench);
        let (id, _) = bench.question();
        assert_eq!(bench.state.sessions().len(), 1);
        again.answered(&mut bench, id, LoginOutcome::Rejected { message: "no".into() });
        assert_eq!((again.address, bench.state.sessions().len()), (None, left), "{username}");
    }
}

#[test]
fn of_a_router_with_two_dial_ins_each_ends_only_its_own_former_session() {
    let mut bench = Bench::new(10);
    bench.configure(&json!({"radius": radius("radius"), "pppoe": {"sessions": {"per_host": 2}}}));
    // Both are up; after a power cut the server refuses one, and lets it in at its next try.
    let steps = [("net", true, 1), ("phone", true, 2), ("net", false, 1), ("net", true, 2)];
    for (username, comes_in, left) in steps {
        bench.until(bench.now.as_ms() + 1_000);
        let mut dialler = Dialler::new("x");
        dialler.cfg.username = username.into();
        dialler.dial(&mut bench);
        let (id, request) = bench.question();
        let no = LoginOutcome::Rejected { message: "no".into() };
        dialler.answered(&mut bench, id, if comes_in { accepted(&request) } else { no });
        assert_eq!((dialler.address.is_some(), bench.state.sessions().len()), (comes_in, left));
        assert!(bench.state.sessions().any(|s| s.username == "phone") || left == 1);
    }
}

#[test]
fn whoever_waits_for_a_server_when_the_settings_change_is_hung_up_on_and_dials_anew() {
    let mut bench = Bench::with_radius("radius");
    let mut dialler = Dialler::new("x");
    dialler.dial(&mut bench);
    let (id, _) = bench.question();
    bench.engine.end_begun();
    let frames = bench.settle();
    frames.iter().for_each(|frame| drop(dialler.on_frame(frame, bench.now)));
    assert!(dialler.down && bench.forgotten == [id]);
}

#[test]
fn the_order_says_who_decides() {
    let no = || LoginOutcome::Rejected { message: "no".into() };
    // order, user, what the server says if it is asked, comes in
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
    for (order, username, says, comes_in) in rows {
        let mut bench = Bench::with_radius(order);
        let mut dialler = Dialler::new("right");
        dialler.cfg.username = username.into();
        dialler.dial(&mut bench);
        assert_eq!(bench.asked.len(), usize::from(says.is_some()), "{order} {username}");
        if let Some(yes) = says {
            let (id, request) = bench.question();
            let outcome = if yes { accepted(&request) } else { no() };
            dialler.answered(&mut bench, id, outcome);
        }
        assert_eq!(dialler.address.is_some(), comes_in, "{order} {username} {says:?}");
        assert_eq!(bench.state.accounting_len(), usize::from(comes_in), "{order} {username}");
    }
}

#[test]
fn when_no_server_answers_the_clusters_own_users_come_in_if_the_order_says_so() {
    for (order, password, comes_in) in [
        ("radius", "right", false),
        ("radius-then-local", "right", true),
        ("radius-then-local", "wrong", false),
    ] {
        let mut bench = Bench::with_radius(order);
        let mut dialler = Dialler::new(password);
        dialler.dial(&mut bench);
        let (id, _) = bench.question();
        dialler.answered(&mut bench, id, LoginOutcome::Silence);
        assert_eq!(dialler.address.is_some(), comes_in, "{order} {password}");
    }
}

#[test]
fn nobody_is_told_that_a_password_is_wrong_because_no_server_answers() {
    let mut bench = Bench::with_radius("radius");
    let mut dialler = Dialler::new("right");
    dialler.dial(&mut bench);
    let (id, _) = bench.question();
    bench.engine.on_login(id, LoginOutcome::Silence, &bench.state, bench.now);
    assert_eq!(ppp_protocols(&bench.settle()), [[0xc0, 0x21]], "LCP's farewell alone");
}

fn ppp_protocols(frames: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let protocol = |octets: &Vec<u8>| {
        let frame = Frame::parse(octets).unwrap();
        let is_ppp = frame.ethertype == ethertype::PPPOE_SESSION;
        is_ppp.then(|| ::pppoe::parse_session(frame.payload).unwrap().1[..2].to_vec())
    };
    frames.iter().filter_map(protocol).collect()
}

#[test]
fn whoever_is_refused_because_of_a_former_session_is_not_told_that_its_password_is_wrong() {
    let mut bench = Bench::with_radius("radius");
    let mut dialler = Dialler::new("x");
    dialler.dial(&mut bench);
    let (id, request) = bench.question();
    dialler.answered(&mut bench, id, accepted(&request));
    // First the server knows of the session, then not yet of its end.
    for left in [1, 0] {
        bench.until(bench.now.as_ms() + 1_000);
        assert_eq!(bench.state.sessions().len(), left);
        let mut again = Dialler::new("x");
        again.dial(&mut bench);
        let (id, _) = bench.question();
        let no = LoginOutcome::Rejected { message: "You are already logged in".into() };
        bench.engine.on_login(id, no, &bench.state, bench.now);
        assert_eq!(ppp_protocols(&bench.settle()), [[0xc0, 0x21]], "LCP's farewell alone");
    }
}

#[test]
fn a_client_may_ask_for_ms_chap_v2() {
    let mut bench = Bench::with_radius("local");
    let mut dialler = Dialler::new("right");
    dialler.cfg.auth = vec![AuthProtocol::MsChapV2];
    dialler.dial(&mut bench);
    assert!(dialler.address.is_some());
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
fn a_dhcp_client_is_asked_about_once_and_leases_what_the_server_gives() {
    let mut bench = Bench::with(&json!({
        "dhcp": "mac", "nas_address": "192.0.2.1",
        "authentication": {"servers": {"a": {"address": "192.0.2.10", "secret": "shared with it"}}},
    }));
    let mut client = ::dhcp::client::Client::new(::dhcp::client::Config::new(MAC), 7);
    let actions = client.step(::dhcp::client::Event::Start, bench.now);
    dhcp_exchange(&mut bench, &mut client, actions.clone());
    dhcp_exchange(&mut bench, &mut client, actions);
    let (id, request) = bench.question();
    let Credentials::Pap { username, password } = &request.credentials else {
        panic!("{request:?}")
    };
    let mac = MAC.to_string();
    assert_eq!((username, password.expose()), (&mac, mac.as_bytes()));

    let terms = Terms { session_timeout_s: Some(300), ..Terms::default() };
    let address = Ipv4Addr::new(100, 65, 0, 7);
    let grant = Grant {
        authorisation: Authorisation { terms, ..request.names.clone() },
        address: Some(address),
        down_bps: Some(5_000_000),
        ..Grant::default()
    };
    let outcome = LoginOutcome::Accepted(Box::new(grant));
    bench.engine.on_login(id, outcome, &bench.state, bench.now);
    let frames = bench.settle();
    let actions = offers(&mut client, &frames, bench.now);
    dhcp_exchange(&mut bench, &mut client, actions);
    let session =
        bench.state.session_by_address(address).expect("the address that the server gave").clone();
    let SessionKind::Dhcp(lease) = &session.kind else { panic!("{session:?}") };
    assert_eq!(lease.expires_at, session.started_at.plus_secs(300));
    assert_eq!(session.rate.down_bps, 5_000_000);
    assert!(bench.asked.is_empty(), "one question for DISCOVER and REQUEST");

    // Its time is bounded, so that the server is asked for more of it at each renewal.
    bench.take_over();
    let terms = Terms { session_timeout_s: Some(120), ..Terms::default() };
    let authorisation = Authorisation { terms, ..request.names };
    let shorter = Grant { authorisation, address: Some(address), ..Grant::default() };
    // The answer, and the lease that the client is told: without an answer the one that it was let in with.
    let outcomes = [
        (LoginOutcome::Accepted(Box::new(shorter)), Some(120)),
        (LoginOutcome::Silence, Some(300)),
        (LoginOutcome::Rejected { message: String::new() }, None),
    ];
    for (outcome, lease_s) in outcomes {
        // What was said of it before is forgotten by then.
        bench.until(client.deadline().expect("T1").as_ms());
        let what = format!("{outcome:?}");
        let ends = |bench: &Bench| {
            let session = bench.state.session(session.id).expect("it goes on");
            let SessionKind::Dhcp(lease) = &session.kind else { panic!("{session:?}") };
            lease.expires_at
        };
        let before = ends(&bench);
        let actions = client.step(::dhcp::client::Event::Deadline, bench.now);
        dhcp_exchange(&mut bench, &mut client, actions);
        let (id, _) = bench.question();
        bench.engine.on_login(id, outcome, &bench.state, bench.now);
        let frames = bench.settle();
        let told = offers(&mut client, &frames, bench.now).into_iter().find_map(|did| {
            let ::dhcp::client::Action::Bound { lease_s, .. } = did else { return None };
            Some(lease_s)
        });
        assert_eq!((told, ends(&bench) != before), (lease_s, lease_s.is_some()), "{what}");
    }
}

#[test]
fn a_dhcp_client_that_the_server_refuses_gets_no_offer() {
    let mut bench = Bench::with(&json!({
        "dhcp": "mac", "nas_address": "192.0.2.1",
        "authentication": {"servers": {"a": {"address": "192.0.2.10", "secret": "shared with it"}}},
    }));
    let mut client = ::dhcp::client::Client::new(::dhcp::client::Config::new(MAC), 7);
    let actions = client.step(::dhcp::client::Event::Start, bench.now);
    dhcp_exchange(&mut bench, &mut client, actions.clone());
    let (id, _) = bench.question();
    let outcome = LoginOutcome::Rejected { message: String::new() };
    bench.engine.on_login(id, outcome, &bench.state, bench.now);
    assert!(bench.settle().is_empty());
    dhcp_exchange(&mut bench, &mut client, actions);
    assert!(bench.asked.is_empty(), "not again at once");
    assert_eq!(bench.state.sessions().len(), 0);
}
