//! Tests service while nothing can be committed. The fixture commits every proposal that leaves the engine, so an
//! unchanged revision proves that none did.

use super::super::no_quorum::LOST_AFTER;
use super::ipv6::{DUID, connect_subscriber, fixture as dual_stack};
use super::ipv6_only::{solicitation, wall};
use super::*;
use ::dhcp::client::{Action, Client, Config, Event};
use std::assert_matches;

const OTHER: MacAddr = MacAddr([2, 0, 0, 0, 0, 10]);
const LEASE_S: u32 = 600;

impl Fixture {
    pub(super) fn quorum(&mut self, can_commit: bool) {
        self.engine.on_quorum(can_commit, self.now, wall(self.now));
    }

    pub(super) fn lose_quorum(&mut self) {
        self.quorum(false);
        self.now = self.now + LOST_AFTER;
        self.quorum(false);
    }

    /// Lets time pass while the subscribers are silent. Returns the frames sent.
    fn pass(&mut self, seconds: u64) -> Vec<Vec<u8>> {
        (0..seconds).flat_map(|_| self.until(self.now.as_ms() + 1000)).collect()
    }

    /// Replaces the DHCP pool by one with leases of [`LEASE_S`].
    fn lengthen_leases(&mut self) {
        let pool = Pool { lease_s: LEASE_S, ..pool("dhcp", GroupService::Dhcp, 65, 10) };
        self.revision += 1;
        assert_eq!(commit(&mut self.state, self.revision, Command::PutPool(pool)), Reply::Done);
    }

    /// Runs a DHCP client until it is silent. Returns the lease time that it was given, and fails on a NAK.
    fn dhcp(&mut self, client: &mut Client, event: Event<'_>) -> Option<u32> {
        let (mut actions, mut given_s) = (client.step(event, self.now), None);
        while let Some(action) = actions.pop() {
            match action {
                Action::Send { payload, src_ip: src, dst_ip: dst, .. } => {
                    let packet =
                        Udp4 { src, dst, src_port: 68, dst_port: 67, ttl: 64, payload: &payload };
                    let from = ::dhcp::wire::Origin::of(&payload).chaddr;
                    let frame =
                        storm::frame(from, MacAddr::BROADCAST, ethertype::IPV4, &packet.emit());
                    for answer in self.frame(&frame) {
                        let udp =
                            Udp4::parse(Frame::parse(&answer).unwrap().payload).unwrap().unwrap();
                        let kind = ::dhcp::wire::Message::decode(udp.payload).unwrap().kind;
                        assert_ne!(kind, ::dhcp::wire::MessageType::Nak);
                        actions.extend(client.step(Event::Message(udp.payload), self.now));
                    }
                }
                Action::Bound { lease_s, .. } => given_s = Some(lease_s),
                Action::Lost => {}
            }
        }
        given_s
    }

    /// Advances to the client's next timer and runs it.
    fn dhcp_timer(&mut self, client: &mut Client) -> Option<u32> {
        self.now = client.deadline().expect("a timer");
        self.dhcp(client, Event::Deadline)
    }
}

/// Returns a fixture whose only session is a DHCP lease, and its client.
fn leased() -> (Fixture, Client) {
    let mut fixture = Fixture::new(10);
    fixture.lengthen_leases();
    let mut client = Client::new(Config::new(MAC), 7);
    assert_eq!(fixture.dhcp(&mut client, Event::Start), Some(LEASE_S));
    (fixture, client)
}

fn connected() -> (Fixture, PppoeClient) {
    let mut fixture = Fixture::new(10);
    let mut client = PppoeClient::new("right");
    client.connect(&mut fixture);
    assert!(client.address.is_some());
    (fixture, client)
}

#[test]
fn echoes_are_answered_and_time_out_only_with_a_quorum() {
    let (mut fixture, mut client) = connected();
    fixture.lose_quorum();
    let revision = fixture.revision;
    fixture.pass(900);
    assert_eq!(count(&fixture, "pppoe_down", DownReason::LostCarrier.label()), 0);
    let mut echo = vec![0xc0, 0x21, 9, 1, 0, 8];
    echo.extend(0x1234_5678_u32.to_be_bytes());
    let payload = ::pppoe::emit_session(client.sid, &echo);
    let answers = fixture.frame(&client.emit(client.server, ethertype::PPPOE_SESSION, &payload));
    let [reply] = &answers[..] else { panic!("{answers:?}") };
    let (_, ppp) = ::pppoe::parse_session(Frame::parse(reply).unwrap().payload).unwrap();
    assert_eq!(ppp[..4], [0xc0, 0x21, 10, 1], "an Echo-Reply");
    for frame in fixture.pass(900) {
        client.on_frame(&frame, fixture.now);
    }
    assert_eq!((client.down, fixture.revision), (false, revision));

    fixture.quorum(true);
    fixture.pass(55);
    assert_eq!(fixture.state.sessions().len(), 1, "the count of missed echoes starts again");
    fixture.pass(100);
    assert_eq!(fixture.state.sessions().len(), 0, "a dead peer is found again");
}

#[test]
fn frequent_changes_of_the_settings_do_not_delay_the_echo_timeout() {
    let ended_after = [false, true].map(|has_changes| {
        let (mut fixture, _silent) = connected();
        (0..30).position(|_| {
            if has_changes {
                let clients = fixture.engine.take_clients();
                fixture.take_over();
                fixture.engine.set_clients(clients, &fixture.state, fixture.now);
            }
            fixture.pass(10);
            fixture.state.sessions().len() == 0
        })
    });
    assert!(ended_after[0].unwrap().abs_diff(ended_after[1].unwrap()) <= 3, "{ended_after:?}");
}

#[test]
fn a_disconnect_is_committed_with_its_cause_when_the_quorum_returns() {
    let (mut fixture, client) = connected();
    fixture.lose_quorum();
    let padt =
        client.emit(client.server, ethertype::PPPOE_DISCOVERY, &::pppoe::padt(client.sid, None));
    for _ in 0..100 {
        fixture.frame(&padt);
    }
    fixture.pass(600);
    assert_eq!(fixture.state.sessions().len(), 1);
    let revision = fixture.revision;
    fixture.quorum(true);
    fixture.settle();
    assert_eq!(fixture.revision, revision + 1, "one proposal for all copies");
    let reason = DownReason::UserRequest;
    assert_matches!(fixture.committed.last(), Some(Change::SessionDown { reason: r, .. }) if *r == reason);
}

#[test]
fn new_subscribers_get_no_answer_and_leave_nothing_behind() {
    let mut fixture = dual_stack();
    fixture.set_radius(&serde_json::json!({
        "dhcp": "mac", "nas_address": "192.0.2.1",
        "authentication": {"servers": {"a": {"address": "192.0.2.10", "secret": "shared with it"}}},
    }));
    fixture.pass(1);
    fixture.lose_quorum();
    let revision = fixture.revision;
    for n in 0..200 {
        let mut client = PppoeClient::new("right");
        client.mac = MacAddr([2, 7, 0, 0, 0, n]);
        client.connect(&mut fixture);
        assert_eq!(client.sid, 0);
        assert_eq!(fixture.dhcp(&mut Client::new(Config::new(client.mac), 7), Event::Start), None);
        assert!(fixture.frame(&solicitation(client.mac)).is_empty());
    }
    for name in ["pppoe_drop", "dhcp_drop", "ipv6_drop"] {
        assert_eq!(count(&fixture, name, NO_QUORUM), 200, "{name}");
    }
    assert_eq!((fixture.revision, fixture.logins.len()), (revision, 0));
    assert_eq!(fixture.engine.deadline(), None, "no offer, link or request is waiting");
}

#[test]
fn logins_continue_through_an_election_and_after_an_outage() {
    for is_outage in [false, true] {
        let mut fixture = Fixture::new(10);
        if is_outage {
            fixture.lose_quorum();
            fixture.quorum(true);
        }
        fixture.quorum(false);
        fixture.pass(LOST_AFTER.as_secs() - 1);
        fixture.quorum(false);
        let mut client = PppoeClient::new("right");
        client.connect(&mut fixture);
        assert!(client.address.is_some(), "after an outage: {is_outage}");
    }
}

#[test]
fn a_renewal_gets_the_committed_rest_of_its_lease_and_a_full_one_afterwards() {
    let (mut fixture, mut client) = leased();
    let session = fixture.state.sessions().next().unwrap().clone();
    let ends_at = session.ends_at().unwrap();
    fixture.lose_quorum();
    let (revision, mut given) = (fixture.revision, Vec::new());
    // The client loses its address at the end of the lease, and keeps asking for it.
    while wall(fixture.now) < ends_at.plus_secs(120) {
        if let Some(lease_s) = fixture.dhcp_timer(&mut client) {
            assert!(wall(fixture.now).plus_secs(lease_s.into()) <= ends_at, "{lease_s} s");
            given.push(lease_s);
        }
        let is_early = wall(fixture.now).plus_secs(2) < ends_at;
        assert!(!is_early || client.address() == Some(session.address), "{:?}", fixture.now);
    }
    assert_eq!((given, fixture.revision), (vec![300, 150, 75], revision));

    fixture.quorum(true);
    assert_eq!(fixture.dhcp_timer(&mut client), Some(LEASE_S));
    let renewed = fixture.state.session(session.id).expect("the same session");
    assert_eq!(client.address(), Some(renewed.address));
    assert!(renewed.ends_at() > Some(wall(fixture.now)));
}

#[test]
fn a_router_that_restarts_gets_its_address_and_arp_again() {
    let (mut fixture, mut client) = leased();
    let (address, revision) = (client.address().unwrap(), fixture.revision);
    fixture.lose_quorum();
    fixture.dhcp(&mut client, Event::Release);
    let mut restarted = Client::new(Config::new(MAC), 8);
    assert_eq!(fixture.dhcp(&mut restarted, Event::Start), Some(LEASE_S - 5));
    assert_eq!(restarted.address(), Some(address));
    let request = Arp {
        operation: ArpOperation::Request,
        sender_mac: MAC,
        sender_ip: address,
        target_mac: MacAddr([0; 6]),
        target_ip: Ipv4Addr::new(100, 65, 0, 1),
    };
    let frame = storm::frame(MAC, MacAddr::BROADCAST, ethertype::ARP, &request.emit());
    assert_eq!(fixture.frame(&frame).len(), 1, "an ARP reply");
    fixture.quorum(true);
    fixture.pass(1);
    assert_eq!(fixture.revision, revision, "the release must not end the lease afterwards");
}

#[test]
fn no_client_gets_a_nak() {
    let (mut fixture, client) = leased();
    let address = client.address().unwrap();
    fixture.lose_quorum();
    // With a quorum, each of these requests is refused.
    for (mac, previous) in [(MAC, Ipv4Addr::new(100, 65, 0, 99)), (OTHER, address)] {
        let mut client = Client::new(Config { previous: Some(previous), ..Config::new(mac) }, 8);
        assert_eq!(fixture.dhcp(&mut client, Event::Start), None);
    }
}

#[test]
fn ipv6_subscribers_get_advertisements_and_renew_when_the_quorum_returns() {
    use ::dhcp::v6::client::{Client, Config, Event};
    for is_ppp in [true, false] {
        let mut fixture = dual_stack();
        let (line, _, session) = connect_subscriber(&mut fixture, is_ppp);
        let mut client = Client::new(Config::new(DUID.to_vec()), 7);
        let bound = line.lease(&mut fixture, &mut client, Event::Start).expect("bound");
        fixture.lose_quorum();
        let revision = fixture.revision;
        fixture.now = client.deadline().expect("T1");
        assert_eq!(line.lease(&mut fixture, &mut client, Event::Deadline), None, "PPP {is_ppp}");
        let advertised = line.solicit(&mut fixture);
        assert_eq!(Some(advertised[0].prefixes[0].net), session.ipv6.as_ref().unwrap().link);
        assert_eq!(fixture.revision, revision);
        fixture.quorum(true);
        fixture.now = client.deadline().expect("a retransmission");
        assert_eq!(line.lease(&mut fixture, &mut client, Event::Deadline), Some(bound));
    }
}

#[test]
fn an_ipv6_only_host_is_renewed_after_an_outage_longer_than_its_session() {
    for fence_was_closed in [false, true] {
        let mut fixture = dual_stack();
        let session = fixture.host();
        if fence_was_closed {
            fixture.now = Tick::from_ms(900_000);
            fixture.revision += 1;
            let acquire = Command::Acquire { group: GROUP, node: ME, epoch: EPOCH };
            // Any entry advances the time in the state.
            let entry = Entry { at: wall(fixture.now), ..entry(acquire) };
            fixture.state.apply(Revision(fixture.revision), &entry);
            fixture.take_over();
        } else {
            fixture.lose_quorum();
            for s in (10..=900).step_by(10) {
                fixture.packets_sent.fetch_add(1, Ordering::Relaxed);
                fixture.silent_until(s);
            }
            fixture.quorum(true);
        }
        assert_eq!(fixture.expires_s(&session), 61);
        assert!(fixture.silent_until(965) > 0, "closed: {fence_was_closed}");
        fixture.reply_to_probe();
        assert!(fixture.expires_s(&session) > 965, "closed: {fence_was_closed}");
    }
}
