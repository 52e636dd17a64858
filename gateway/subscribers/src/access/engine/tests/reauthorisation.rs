//! Tests what a server's later answers do to running sessions, and the Acct-Session-Id of its requests.

use super::ipv6::{DUID, Line};
use super::*;
use crate::radius::{accept, dynamic};
use ::dhcp::v6::client::{Client, Config, Event};
use ::radius::{Accept, FramedIp, Limits, attr};
use model::Session;
use serde_json::json;
use std::assert_matches;

const REJECTED: LoginOutcome = LoginOutcome::Rejected { message: String::new() };

fn fixture() -> Fixture {
    let mut fixture = ipv6::fixture();
    let server = json!({"address": "192.0.2.10", "secret": "shared with it"});
    fixture.set_radius(&json!({
        "login": "radius", "dhcp": "mac", "authentication": {"servers": {"a": server}},
        "formats": {"session_id_in_request": true},
    }));
    fixture
}

/// Returns an Access-Accept for a minute, which asks for another request then.
fn for_a_minute(down_bps: u64) -> Accept {
    let mut limits = Limits { session_timeout_s: Some(60), ..Limits::default() };
    limits.rate.down_bps = Some(down_bps);
    Accept { limits, next_state: Some(vec![7]), ..Accept::default() }
}

impl Fixture {
    /// Takes the outstanding request. Returns its attributes, and the outcome of this answer.
    fn accept(&mut self, answer: Accept) -> (::radius::Attributes, LoginId, LoginOutcome) {
        let (id, login) = self.take_login();
        let (outcome, problems) = accept::outcome(answer, &login, &self.state);
        assert_eq!(problems, []);
        (accept::request(&login, &self.state).attributes().clone(), id, outcome)
    }

    fn answer_host(&mut self, id: LoginId, outcome: LoginOutcome) -> Vec<Vec<u8>> {
        self.engine.on_login(id, outcome, &self.state, self.now);
        self.settle()
    }

    pub(super) fn only_session(&self) -> Arc<Session> {
        assert_eq!(self.state.sessions().len(), 1);
        self.state.sessions().next().unwrap().clone()
    }
}

fn session_id(attributes: &::radius::Attributes) -> String {
    String::from_utf8(attributes.all(attr::ACCT_SESSION_ID).next().unwrap().to_vec()).unwrap()
}

impl PppoeClient {
    /// Answers the gateway's frames until it sends an Access-Request. Returns the time in seconds.
    fn until_login(&mut self, fixture: &mut Fixture) -> u64 {
        while fixture.logins.is_empty() {
            assert!(fixture.now.as_ms() < 300_000 && !self.down, "no request");
            let frames = fixture.until(fixture.now.as_ms() + 1000);
            let replies =
                frames.iter().flat_map(|frame| self.on_frame(frame, fixture.now)).collect();
            self.exchange_frames(fixture, replies);
        }
        fixture.now.as_ms() / 1000
    }

    /// Accepts the outstanding request for a minute, with the proof that an MS-CHAPv2 peer needs.
    fn gets_accept(&mut self, fixture: &mut Fixture, down_bps: u64) {
        let checked = fixture.logins[0].1.credentials.check(Some(self.cfg.password.expose()));
        let ppp::AuthOutcome::Accepted { message } = checked else { panic!("{checked:?}") };
        let (_, id, outcome) = fixture.accept(Accept { message, ..for_a_minute(down_bps) });
        self.answered(fixture, id, outcome);
    }

    fn online(fixture: &mut Fixture) -> Self {
        let mut client = Self::new("any");
        client.connect(fixture);
        let (request, id, outcome) = fixture.accept(for_a_minute(5_000_000));
        client.answered(fixture, id, outcome);
        assert_eq!(session_id(&request), fixture.only_session().accounting_id());
        client
    }
}

#[test]
fn a_pppoe_session_is_authenticated_at_each_timeout_also_by_the_next_node() {
    let mut fixture = fixture();
    let mut client = PppoeClient::online(&mut fixture);
    let first = fixture.only_session();
    for (at_s, down_bps) in [(61, 1_000_000), (121, 9_000_000), (181, 2_000_000)] {
        assert!((at_s..at_s + 3).contains(&client.until_login(&mut fixture)), "{at_s}");
        let (request, id, outcome) = fixture.accept(for_a_minute(down_bps));
        assert_eq!(
            (session_id(&request), request.all(attr::STATE).next()),
            (first.accounting_id(), Some(&[7][..]))
        );
        client.answered(&mut fixture, id, outcome);
        fixture.deliver();
        let session = fixture.only_session();
        assert_eq!(
            (session.id, session.effective.rate.down_bps, client.down),
            (first.id, down_bps, false)
        );
        if at_s == 121 {
            fixture.take_over();
        }
    }
}

#[test]
fn sessions_that_time_out_together_wait_online_for_a_slow_server() {
    let mut fixture = Fixture::new(254);
    fixture.set_radius(&super::logins::radius("radius"));
    let mut clients = Vec::new();
    for last in 1..=120 {
        let mac = MacAddr([2, 0, 0, 0, 1, last]);
        let mut client = PppoeClient { mac, ..PppoeClient::new("any") };
        client.cfg.username = format!("user{last}");
        client.connect(&mut fixture);
        let (_, id, outcome) = fixture.accept(for_a_minute(5_000_000));
        client.answered(&mut fixture, id, outcome);
        clients.push(client);
    }

    // The server answers one request a second, so the last session waits for twice its grace time.
    fixture.engine.set_radius_capacity(Some(4));
    let mut answered = 0;
    while answered < clients.len() {
        fixture.await_probes(&mut Vec::from_iter(&mut clients));
        assert!(fixture.logins.len() <= 16 && fixture.now.as_ms() < 300_000);
        for _ in 0..fixture.logins.len().min(3) {
            let (id, login) = fixture.logins.remove(0);
            let mut answer = for_a_minute(5_000_000);
            answer.limits.session_timeout_s = Some(3_600);
            let (outcome, _) = accept::outcome(answer, &login, &fixture.state);
            fixture.engine.on_login(id, outcome, &fixture.state, fixture.now);
            answered += 1;
        }
        fixture.settle();
        fixture.deliver();
        let now = Some(fixture.state.time());
        assert!(fixture.state.sessions().all(|session| session.ends_at() > now));
    }
    assert_eq!(fixture.state.sessions().len(), clients.len());
}

#[test]
fn a_pppoe_session_ends_at_a_reject_or_an_accept_that_does_not_fit_it() {
    let moved =
        Accept { address: FramedIp::Fixed(Ipv4Addr::new(100, 64, 0, 9)), ..for_a_minute(0) };
    let renamed = Accept { username: Some("other".into()), ..for_a_minute(0) };
    for answer in [Ok(moved), Ok(renamed), Err(REJECTED)] {
        let mut fixture = fixture();
        let mut client = PppoeClient::online(&mut fixture);
        client.until_login(&mut fixture);
        let (_, id, outcome) = fixture.accept(answer.clone().unwrap_or_default());
        client.answered(&mut fixture, id, answer.err().unwrap_or(outcome));
        let reason = |change: &Change| {
            matches!(change, Change::SessionDown { reason: DownReason::SessionTimeout, .. })
        };
        assert!(client.down && fixture.committed.iter().any(reason));
    }
}

#[test]
fn a_pppoe_session_outlasts_a_silent_server_and_asks_again() {
    use ppp::AuthProtocol::{ChapMd5, MsChapV2};
    for (login, protocol) in
        [("radius", ChapMd5), ("radius", MsChapV2), ("radius-then-local", ChapMd5)]
    {
        let mut fixture = Fixture::new(10);
        let mut radius = super::logins::radius(login);
        radius["retry_s"] = json!(70);
        fixture.set_radius(&radius);
        let mut client = PppoeClient::new("only the server knows it");
        client.cfg.auth = vec![protocol];
        client.connect(&mut fixture);
        client.gets_accept(&mut fixture, 5_000_000);
        let first = fixture.only_session();

        for at_s in [61, 131] {
            assert!((at_s..at_s + 5).contains(&client.until_login(&mut fixture)), "{at_s}");
            let (id, _) = fixture.take_login();
            client.answered(&mut fixture, id, LoginOutcome::Timeout);
            fixture.deliver();
            let session = fixture.only_session();
            assert_eq!(
                (session.id, session.effective.rate, client.down),
                (first.id, first.effective.rate, false)
            );
        }
        client.until_login(&mut fixture);
        client.gets_accept(&mut fixture, 1_000_000);
        assert_eq!(
            (fixture.only_session().effective.rate.down_bps, client.down),
            (1_000_000, false)
        );
        assert_eq!(fixture.counters.refused.list().len(), 0, "{login} {protocol:?}");
    }
}

#[test]
fn a_pppoe_session_does_not_expire_while_its_request_is_outstanding() {
    let mut fixture = fixture();
    let mut client = PppoeClient::online(&mut fixture);
    client.until_login(&mut fixture);
    while fixture.now.as_ms() < 250_000 {
        fixture.await_probes(&mut [&mut client]);
        // An entry moves the cluster time.
        let op = SessionOp::MarkQuota { session: fixture.only_session().id, is_used_up: false };
        fixture.engine.wire.propose(Pending::Nothing, op);
        fixture.settle();
        fixture.deliver();
        assert!(fixture.only_session().ends_at() > Some(fixture.state.time()));
    }
    client.gets_accept(&mut fixture, 1_000_000);
    assert_eq!((fixture.only_session().effective.rate.down_bps, client.down), (1_000_000, false));
}

#[test]
fn an_ipv6_only_host_is_extended_by_the_server_and_not_by_dhcpv6() {
    let mut fixture = fixture();
    fixture.frame(&ipv6_only::solicitation(MAC));
    let (request, id, outcome) = fixture.accept(for_a_minute(5_000_000));
    fixture.answer_host(id, outcome);
    fixture.reply_to_probe();
    fixture.deliver();
    let first = fixture.only_session();
    assert_eq!(session_id(&request), first.accounting_id());
    let mut client = Client::new(Config::new(DUID.to_vec()), 7);
    Line { sid: None }.lease(&mut fixture, &mut client, Event::Start).expect("bound");
    for (outcome, is_extended) in
        [(None, true), (Some(LoginOutcome::Timeout), true), (Some(REJECTED), false)]
    {
        let before_s = fixture.expires_s(&first);
        // The next node has no cached answer.
        fixture.take_over();
        fixture.now = client.deadline().expect("T1") + std::time::Duration::from_secs(1);
        Line { sid: None }.lease(&mut fixture, &mut client, Event::Deadline).expect("renewed");
        assert_eq!(fixture.expires_s(&first), before_s);
        let (request, id, accepted) = fixture.accept(for_a_minute(1_000_000));
        assert_eq!(session_id(&request), first.accounting_id());
        fixture.answer_host(id, outcome.unwrap_or(accepted));
        assert_eq!(
            (fixture.expires_s(&first) > before_s, fixture.only_session().effective.rate.down_bps),
            (is_extended, 1_000_000)
        );
    }
}

#[test]
fn two_sessions_under_one_accept_have_different_accounting_ids() {
    let mut fixture = fixture();
    fixture.frame(&ipv6_only::solicitation(MAC));
    let (_, id, outcome) = fixture.accept(Accept::default());
    fixture.answer_host(id, outcome);
    let [first, second] = [(); 2].map(|()| {
        fixture.reply_to_probe();
        fixture.deliver();
        let session = fixture.only_session();
        let op = SessionOp::Down { session: session.id, reason: DownReason::UserRequest };
        fixture.engine.wire.propose(Pending::Nothing, op);
        fixture.settle();
        session.accounting_id()
    });
    assert_ne!(first, second);
}

#[test]
fn ipv6_routes_are_kept_only_outside_the_pools_and_the_own_prefix() {
    let mut fixture = fixture();
    let mut client = PppoeClient::new("any");
    client.connect(&mut fixture);
    let net = |text| ipv6::net(text).unwrap();
    let (own, outside, in_pool) =
        (net("2001:db8:f000::/56"), net("2001:db8:f100::/48"), net("2001:db8:7000:100::/56"));
    let answer = Accept {
        delegated_prefixes: vec![own],
        routes_v6: vec![own, outside, in_pool],
        ..Accept::default()
    };
    let (id, login) = fixture.take_login();
    let (outcome, problems) = accept::outcome(answer, &login, &fixture.state);
    assert_eq!(
        Vec::from_iter(problems.into_iter().map(|problem| problem.value)),
        [in_pool.to_string()]
    );
    client.answered(&mut fixture, id, outcome);
    assert_eq!(Vec::from_iter(fixture.only_session().routes()), [outside.into()]);
}

#[test]
fn a_silent_server_restores_a_lease_until_its_renewal_but_not_after_a_reject_or_a_used_volume() {
    use DownReason::{AdminReset, QuotaUsedUp};
    for (was_rejected, reason) in [(false, AdminReset), (true, AdminReset), (false, QuotaUsedUp)] {
        let mut fixture = fixture();
        fixture.lease(Accept::default());
        let first = fixture.only_session();
        fixture.end(&first, reason);
        for outcome in was_rejected.then_some(REJECTED).into_iter().chain([LoginOutcome::Timeout]) {
            fixture.take_over();
            fixture.frame(&statics::arp(MAC, first.address, Ipv4Addr::new(100, 65, 0, 1)));
            let (id, _) = fixture.take_login();
            fixture.answer_host(id, outcome);
        }
        let restored = fixture
            .state
            .sessions()
            .next()
            .map(|session| session.timeout() != model::Timeout::None);
        assert_eq!(restored, (!was_rejected && reason == AdminReset).then_some(true));
    }
}

#[test]
fn an_accept_that_cannot_be_stored_is_asked_for_again() {
    let mut fixture = fixture();
    let mut client = PppoeClient::online(&mut fixture);
    client.until_login(&mut fixture);
    fixture.lose_quorum();
    for down_bps in [1_000_000, 2_000_000] {
        let asked_s = client.until_login(&mut fixture);
        assert!(asked_s < 80, "{asked_s}");
        let (_, id, outcome) = fixture.accept(for_a_minute(down_bps));
        client.answered(&mut fixture, id, outcome);
        fixture.quorum(true);
    }
    assert_eq!((fixture.only_session().effective.rate.down_bps, client.down), (2_000_000, false));
}

#[test]
fn a_dual_stack_host_renews_its_prefix_within_the_session_timeout() {
    let mut fixture = fixture();
    let pool = Pool { lease_s: 3600, ..fixture.state.pool("dhcp").unwrap().clone() };
    fixture.revision += 1;
    commit(&mut fixture.state, fixture.revision, Command::PutPool(pool));
    fixture.take_over();
    fixture.lease(for_a_minute(0));
    let mut client = Client::new(Config::new(DUID.to_vec()), 7);
    let bound = Line { sid: None }.bind(&mut fixture, &mut client, Event::Start);
    assert_matches!(bound, Some(::dhcp::v6::client::Action::Bound { valid_s: 60, .. }));
}

impl Fixture {
    /// Gives a DHCP client a session with this answer.
    fn lease(&mut self, answer: Accept) -> ::dhcp::client::Client {
        let mut client = ::dhcp::client::Client::new(::dhcp::client::Config::new(MAC), 7);
        let discover = client.step(::dhcp::client::Event::Start, self.now);
        dhcp_round_trip(self, &mut client, &discover);
        let (_, id, outcome) = self.accept(answer);
        self.answer_host(id, outcome);
        dhcp_exchange(self, &mut client, discover);
        client
    }

    /// Lets a DHCP client renew at the next node, which has no cached answer.
    fn renew(&mut self, client: &mut ::dhcp::client::Client, answer: Accept) {
        self.take_over();
        self.now = client.deadline().expect("T1");
        let request = client.step(::dhcp::client::Event::Deadline, self.now);
        dhcp_round_trip(self, client, &request);
        let (_, id, outcome) = self.accept(answer);
        self.answer_host(id, outcome);
    }
}

#[test]
fn an_accept_without_a_timeout_is_asked_for_again_once_a_day() {
    let mut fixture = fixture();
    let pool = Pool { lease_s: 16 * 3600, ..fixture.state.pool("dhcp").unwrap().clone() };
    fixture.run(Command::PutPool(pool));
    fixture.take_over();
    let mut client = fixture.lease(Accept::default());
    let first = fixture.only_session();

    // The client renews every eight hours. The server accepts, is silent, accepts, and rejects.
    let mut answers = [None, Some(LoginOutcome::Timeout), None, Some(REJECTED)].into_iter();
    let mut asked_at_h = Vec::new();
    for hour in (8..=80).step_by(8) {
        fixture.now = client.deadline().expect("T1");
        // An entry moves the cluster time.
        let op = SessionOp::MarkQuota { session: first.id, is_used_up: false };
        fixture.engine.wire.propose(Pending::Nothing, op);
        fixture.settle();
        let request = client.step(::dhcp::client::Event::Deadline, fixture.now);
        dhcp_round_trip(&mut fixture, &mut client, &request);
        if fixture.logins.is_empty() {
            continue;
        }
        asked_at_h.push(hour);
        let (_, id, accepted) = fixture.accept(Accept::default());
        for frame in fixture.answer_host(id, answers.next().unwrap().unwrap_or(accepted)) {
            let udp = Udp4::parse(Frame::parse(&frame).unwrap().payload).unwrap().unwrap();
            let _ = client.step(::dhcp::client::Event::Message(udp.payload), fixture.now);
        }
    }
    assert_eq!(asked_at_h, [24, 48, 56, 80]);

    // After the reject, DHCPv6 does not keep the session either.
    let ends_at = fixture.only_session().ends_at();
    assert_eq!(ends_at, Some(first.started_at.plus_secs((72 + 16) * 3600)));
    let mut client = Client::new(Config::new(DUID.to_vec()), 7);
    Line { sid: None }.lease(&mut fixture, &mut client, Event::Start).expect("bound");
    assert_eq!(fixture.only_session().ends_at(), ends_at);
}

#[test]
fn a_coa_s_timeout_within_the_lease_holds_until_a_renewal() {
    let mut fixture = fixture();
    let mut client = fixture.lease(for_a_minute(0));
    for (left_s, is_within) in [(20, true), (600, false), (40, true)] {
        let limits = Limits { session_timeout_s: Some(left_s), ..Limits::default() };
        let at = (model::Usage::default(), fixture.state.time());
        let (command, _) = dynamic::command(&fixture.only_session(), limits, at, &fixture.state);
        fixture.run(command.unwrap());
        let want = is_within.then(|| fixture.state.time().plus_secs(left_s.into()));
        assert_eq!(fixture.only_session().overrides.times_out_at, want);
    }
    fixture.renew(&mut client, for_a_minute(0));
    assert_eq!(fixture.only_session().overrides.times_out_at, None);
}

#[test]
fn a_withdrawn_address_stays_only_if_the_pool_could_have_given_it() {
    for (last, sessions) in [(5, 1), (77, 0)] {
        let mut fixture = fixture();
        let address = FramedIp::Fixed(Ipv4Addr::new(100, 65, 0, last));
        let mut client = fixture.lease(Accept { address, ..for_a_minute(0) });
        assert_eq!(fixture.only_session().address.octets()[3], last);
        fixture.renew(&mut client, for_a_minute(0));
        assert_eq!(fixture.state.sessions().len(), sessions, "{last}");
    }
}

#[test]
fn a_client_that_releases_its_lease_needs_a_new_accept() {
    let mut fixture = fixture();
    fixture.lease(Accept::default());
    fixture.end(&fixture.only_session(), DownReason::UserRequest);
    fixture.lease(for_a_minute(1_000_000));
    assert_eq!(fixture.only_session().effective.rate.down_bps, 1_000_000);
}

#[test]
fn a_pppoe_session_ends_when_its_address_outside_the_range_is_withdrawn() {
    for (last, is_down) in [(5, false), (77, true)] {
        let mut fixture = fixture();
        let mut client = PppoeClient::new("any");
        client.connect(&mut fixture);
        let address = FramedIp::Fixed(Ipv4Addr::new(100, 64, 0, last));
        let (_, id, outcome) = fixture.accept(Accept { address, ..for_a_minute(0) });
        client.answered(&mut fixture, id, outcome);
        client.until_login(&mut fixture);
        let (_, id, outcome) = fixture.accept(for_a_minute(0));
        client.answered(&mut fixture, id, outcome);
        assert_eq!(client.down, is_down, "{last}");
    }
}

#[test]
fn what_cannot_be_honoured_is_named_and_leaves_the_ipv4_pool_alone() {
    let malformed = Limits { filters: vec!["20000/5x00".into()], ..Limits::default() };
    for (answer, attribute) in [
        (Accept { link_prefix_pool: Some("typo".into()), ..Accept::default() }, "Framed-IPv6-Pool"),
        (Accept { limits: malformed, ..Accept::default() }, "Filter-Id"),
    ] {
        let mut fixture = fixture();
        let server = json!({"address": "192.0.2.10", "secret": "shared with it"});
        fixture.set_radius(&json!({
            "login": "radius", "authentication": {"servers": {"a": server}}, "on_unusable": "restrict",
        }));
        let mut client = PppoeClient::new("any");
        client.connect(&mut fixture);
        let answer = Accept { pool: Some("pppoe".into()), ..answer };
        let (id, login) = fixture.take_login();
        let (outcome, _) = accept::outcome(answer, &login, &fixture.state);
        client.answered(&mut fixture, id, outcome);
        let session = fixture.only_session();
        let restricted = Some(model::Restriction::Unusable);
        assert_eq!((session.effective.restriction, &*session.pool), (restricted, "pppoe"));
        let terms = &session.authorisation.as_ref().unwrap().answer.terms;
        assert_eq!(terms.pool.as_deref(), Some("pppoe"));
        assert!(terms.unusable[0].starts_with(attribute), "{:?}", terms.unusable);
    }
}

#[test]
fn a_pool_that_lacks_the_assigned_address_is_reported() {
    let mut fixture = fixture();
    fixture.run(Command::PutPool(pool("other", GroupService::Dhcp, 66, 10)));
    fixture.take_over();
    fixture.frame(&ipv6_only::solicitation(MAC));
    let (_, login) = fixture.take_login();
    for (name, is_reported) in [("dhcp", false), ("other", true)] {
        let address = FramedIp::Fixed(Ipv4Addr::new(100, 65, 0, 5));
        let answer = Accept { address, pool: Some(name.into()), ..Accept::default() };
        let (_, problems) = accept::outcome(answer, &login, &fixture.state);
        assert_eq!(problems.iter().any(|one| one.attribute == attr::FRAMED_POOL), is_reported);
    }
}

/// Returns a fixture with these plans, and the login of an IPoE host.
fn with_plans(plans: &serde_json::Value) -> (Fixture, LoginRequest) {
    let mut fixture = fixture();
    let server = json!({"address": "192.0.2.10", "secret": "shared with it"});
    let radius = json!({"dhcp": "mac", "authentication": {"servers": {"a": server}}, "timeout_plan": "basic"});
    let plan = |(name, plan): (&String, &serde_json::Value)| model::Plan {
        name: name.clone(),
        is_restricted: plan["restricted"] == true,
        ..model::Plan::default()
    };
    let all = plans.as_object().unwrap().iter().map(plan).collect();
    fixture.run(Command::PutPlans(model::PlanSet { plans: all, ..model::PlanSet::default() }));
    fixture.configure(&json!({"radius": radius, "plans": plans}));
    fixture.frame(&ipv6_only::solicitation(MAC));
    let (_, login) = fixture.take_login();
    (fixture, login)
}

#[test]
fn a_plan_without_its_parameters_is_reported_whichever_attribute_names_it() {
    let (fixture, login) = with_plans(&json!({"basic": {}, "internet": {"parameters": ["rate"]}}));
    for (name, bps, count) in
        [("basic", None, 0), ("internet", Some(5_000_000), 0), ("internet", None, 1)]
    {
        let rate = ::radius::RateLimit { down_bps: bps, up_bps: bps };
        let limits = Limits { filters: vec![name.into()], rate, ..Limits::default() };
        let (_, problems) =
            accept::outcome(Accept { limits, ..Accept::default() }, &login, &fixture.state);
        assert_eq!(problems.len(), count, "{name}: {problems:?}");
    }
}

#[test]
fn the_timeout_plan_does_not_replace_a_customers_restricted_plan() {
    let (mut fixture, login) =
        with_plans(&json!({"basic": {}, "blocked": {"restricted": true}, "gold": {}}));
    for (plan, want) in [("gold", Some("basic")), ("blocked", None)] {
        let user =
            Subscriber { username: MAC.to_string(), plan: plan.into(), ..Subscriber::default() };
        fixture.run(Command::PutSubscriber(user));
        let grant = accept::timeout_grant(&login, &fixture.state).unwrap();
        assert_eq!(grant.authorisation.answer.terms.plan.as_deref(), want);
    }
}

#[test]
fn a_coa_with_an_unknown_service_is_refused_also_beside_another_vendors_plan() {
    let (mut fixture, _) = with_plans(&json!({"basic": {}, "gold": {}}));
    fixture.take_over();
    fixture.lease(Accept::default());
    for (name, is_applied) in [("gold", true), ("typo", false)] {
        let service = model::Service { text: name.into(), ..model::Service::default() };
        let limits = Limits {
            plans: vec![
                (attr::MIKROTIK_GROUP, "gold".into()),
                (attr::ERX_SERVICE_ACTIVATE, name.into()),
            ],
            services: vec![(attr::ERX_SERVICE_ACTIVATE, service)],
            ..Limits::default()
        };
        let at = (model::Usage::default(), fixture.state.time());
        let (command, _) = dynamic::command(&fixture.only_session(), limits, at, &fixture.state);
        assert_eq!(command.is_ok(), is_applied, "{name}");
    }
}
