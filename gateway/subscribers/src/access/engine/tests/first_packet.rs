//! Tests the RADIUS login at the first packet.

use super::*;
use serde_json::json;

const ADDRESS: Ipv4Addr = Ipv4Addr::new(100, 65, 0, 7);
const HOST: Attachment = Attachment { port: PORT, vlans: Vlans::NONE, mac: MAC };
const OTHER: Attachment = Attachment { mac: MacAddr([2, 0, 0, 0, 0, 0x66]), ..HOST };

impl Fixture {
    fn with_first_packet(prefix_len: u8) -> Self {
        let mut fixture = Self::new(10);
        let mut pool =
            Pool { prefix_len, ..Pool::clone(fixture.state.ipoe_pool_of(ADDRESS).unwrap()) };
        pool.options.first_packet = Some(model::FirstPacketLogin::Radius);
        fixture.run(Command::PutPool(pool));
        fixture.set_radius(
            &json!({"accounting": {"servers": {"a": {"address": "192.0.2.10", "secret": "s"}}}}),
        );
        fixture
    }

    /// Answers the gateway's ARP request.
    pub(super) fn arp_reply(&mut self, from: Attachment, sender_ip: Ipv4Addr) {
        let (dst, target_ip) = (group().virtual_mac(), Ipv4Addr::new(100, 65, 0, 1));
        let arp = Arp {
            operation: ArpOperation::Reply,
            sender_mac: from.mac,
            sender_ip,
            target_mac: dst,
            target_ip,
        };
        let (src, vlans, payload) = (from.mac, from.vlans, &arp.emit());
        self.frame(
            &Frame { dst, src, vlans, s_tag: false, ethertype: ethertype::ARP, payload }.emit(),
        );
    }

    fn log_in(&mut self, from: Attachment, address: Option<Ipv4Addr>) {
        self.arp_reply(from, ADDRESS);
        let (id, request) = self.take_login();
        assert_eq!(
            (request.credentials.username(), request.address),
            ("100.65.0.7", Some(ADDRESS))
        );
        let grant = Grant { authorisation: request.names, address, ..Grant::default() };
        self.engine.on_login(id, LoginOutcome::Accepted(Box::new(grant)), &self.state, self.now);
        self.settle();
    }

    fn holder(&self) -> Option<Attachment> {
        Some(self.state.session_by_address(ADDRESS)?.attachment)
    }

    fn wait_s(&mut self, seconds: u64) -> Vec<Vec<u8>> {
        self.until(self.now.as_ms() + seconds * 1000)
    }
}

#[test]
fn a_host_logs_in_when_it_answers_arp_and_leaves_when_it_stops() {
    let mut fixture = Fixture::with_first_packet(24);
    let probes = fixture.frame(&statics::arp(MAC, ADDRESS, Ipv4Addr::new(100, 65, 0, 1)));
    assert_eq!(
        (probes.len(), fixture.logins.len()),
        (3, 0),
        "a reply, a request, and a probe for another gateway"
    );
    fixture.log_in(HOST, None);
    assert_eq!((fixture.holder(), fixture.state.accounting_len()), (Some(HOST), 1));
    fixture.take_over();
    for _ in 0..10 {
        assert_eq!(fixture.wait_s(30).len(), 1);
        fixture.arp_reply(HOST, ADDRESS);
    }
    let holders: Vec<_> = (0..5).map(|_| (fixture.wait_s(30), fixture.holder()).1).collect();
    assert_eq!(holders, [Some(HOST), Some(HOST), Some(HOST), Some(HOST), None]);
    assert_eq!(fixture.state.check_invariants(), Ok(()));
}

#[test]
fn another_host_gets_the_address_only_if_the_first_is_silent() {
    let mut fixture = Fixture::with_first_packet(24);
    fixture.log_in(HOST, None);
    for (answers, holder) in [(true, HOST), (true, HOST), (false, OTHER)] {
        fixture.log_in(OTHER, None);
        if answers {
            fixture.arp_reply(HOST, ADDRESS);
        }
        fixture.await_probes(&mut []);
        assert_eq!(fixture.holder(), Some(holder));
        fixture.wait_s(30);
    }
}

#[test]
fn a_host_with_another_address_than_radius_gives_is_refused_for_a_while() {
    let mut fixture = Fixture::with_first_packet(24);
    fixture.log_in(HOST, Some(Ipv4Addr::new(100, 65, 0, 8)));
    fixture.arp_reply(HOST, ADDRESS);
    assert_eq!((fixture.holder(), fixture.logins.len()), (None, 0));
    fixture.wait_s(30);
    fixture.log_in(HOST, Some(ADDRESS));
    assert_eq!(fixture.holder(), Some(HOST));
}

#[test]
fn ten_thousand_spoofed_sources_cause_few_requests_and_delay_no_other_line() {
    let mut fixture = Fixture::with_first_packet(16);
    let spoofed = |n: u16, macs: u16| {
        let [a, b] = (n % macs).to_be_bytes();
        let from = Attachment {
            vlans: Vlans { outer: 9, inner: 0 },
            mac: MacAddr([2, 9, 0, 0, a, b]),
            ..HOST
        };
        (from, Ipv4Addr::from_bits(0x6441_0100 + u32::from(n)))
    };
    for (from, address) in (0..10_000).map(|n| spoofed(n, 1)) {
        fixture.unknown_source(address, from);
    }
    assert_eq!(fixture.logins.len(), 0, "nobody answers ARP");
    for (macs, requests) in [(1, 16), (10_000, 256)] {
        (0..10_000)
            .map(|n| spoofed(n, macs))
            .for_each(|(from, address)| fixture.arp_reply(from, address));
        assert_eq!(fixture.logins.len(), requests);
    }
    fixture.logins.clear();
    fixture.log_in(HOST, None);
    assert_eq!(fixture.holder(), Some(HOST));
}

#[test]
fn a_dhcp_request_takes_over_the_address_of_its_hosts_login() {
    let mut fixture = Fixture::with_first_packet(24);
    fixture.log_in(HOST, None);
    let mut client = dhcp::client::Client::new(dhcp::client::Config::new(MAC), 7);
    let actions = client.step(dhcp::client::Event::Start, fixture.now);
    // The pool asks RADIUS about DHCP clients too, although `radius.dhcp` is `open`.
    assert_eq!(dhcp_round_trip(&mut fixture, &mut client, &actions), []);
    let (id, request) = fixture.take_login();
    fixture.engine.on_login(id, logins::accepted(&request), &fixture.state, fixture.now);
    fixture.settle();
    dhcp_exchange(&mut fixture, &mut client, actions);
    assert_eq!(
        (client.address(), fixture.state.session_counts(GROUP)),
        (Some(ADDRESS), model::SessionCounts { dhcp: 1, ..Default::default() })
    );
}

#[test]
fn a_rejected_host_takes_no_dhcp_address_and_gives_way_to_the_owner() {
    let mut fixture = Fixture::with_first_packet(24);
    fixture.set_radius(&json!({"on_reject": "restrict"}));
    let fixed = Ipv4Addr::new(100, 65, 0, 200);
    for (from, address) in [(OTHER, ADDRESS), (OTHER, fixed), (HOST, fixed)] {
        fixture.arp_reply(from, address);
        let (id, request) = fixture.take_login();
        let outcome = match from {
            HOST => LoginOutcome::Accepted(Box::new(Grant {
                authorisation: request.names,
                ..Grant::default()
            })),
            _ => LoginOutcome::Rejected { message: String::new() },
        };
        fixture.engine.on_login(id, outcome, &fixture.state, fixture.now);
        fixture.settle();
        let holder = fixture
            .state
            .session_by_address(address)
            .map(|s| (s.attachment, s.account().starts_with("unauthenticated:")));
        assert_eq!(holder, (address == fixed).then_some((from, from == OTHER)));
    }
}

#[test]
fn a_host_of_a_suspended_customer_logs_in_as_soon_as_that_is_enabled() {
    let mut fixture = Fixture::with_first_packet(24);
    fixture.suspend("ann", true);
    for is_suspended in [true, false] {
        fixture.suspend("ann", is_suspended);
        fixture.arp_reply(HOST, ADDRESS);
        let (id, request) = fixture.take_login();
        let authorisation = model::Authorisation {
            identity: model::RadiusIdentity { username: "ann".into(), ..request.names.identity },
            answer: request.names.answer,
        };
        let grant = Grant { authorisation, is_named: true, ..Grant::default() };
        fixture.engine.on_login(
            id,
            LoginOutcome::Accepted(Box::new(grant)),
            &fixture.state,
            fixture.now,
        );
        fixture.settle();
        assert_eq!(fixture.holder().is_none(), is_suspended);
    }
}
