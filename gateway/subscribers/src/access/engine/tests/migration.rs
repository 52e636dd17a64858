//! Tests a group beside another gateway, and the takeover of that gateway's leases.

use super::*;
use dhcp::client::{Client, Config, Event};
use model::{FirstPacketLogin, ServedHosts};
use serde_json::json;
use std::assert_matches;

const GATEWAY: Ipv4Addr = Ipv4Addr::new(100, 65, 0, 1);
const FORMER: Ipv4Addr = Ipv4Addr::new(100, 65, 0, 7);
const HOST: Attachment = Attachment { port: PORT, vlans: Vlans::NONE, mac: MAC };
const OTHER: Attachment = Attachment { mac: MacAddr([2, 0, 0, 0, 0, 0x66]), ..HOST };

impl Fixture {
    fn serve_only(&mut self, macs: &[MacAddr]) {
        let share = ServedHosts { macs: macs.iter().copied().collect(), ..ServedHosts::default() };
        self.run(Command::PutGroup(Group { served_hosts: Some(share.into()), ..group() }));
    }

    fn keeping_leases() -> Self {
        let mut fixture = Self::new(10);
        let mut pool = Pool::clone(fixture.state.ipoe_pool_of(FORMER).unwrap());
        pool.options.first_packet = Some(FirstPacketLogin::Dhcp);
        fixture.run(Command::PutPool(pool));
        fixture
    }

    fn drive(&mut self, client: &mut Client, event: Event<'_>) {
        let actions = client.step(event, self.now);
        dhcp_exchange(self, client, actions);
    }
}

#[test]
fn a_host_that_is_not_chosen_gets_no_frame_and_causes_no_request() {
    let mut fixture = Fixture::new(10);
    fixture.set_radius(&logins::radius("radius"));
    fixture.serve_only(&[OTHER.mac]);
    let mut router = PppoeClient::new("right");
    router.connect(&mut fixture);
    let mut client = Client::new(Config::new(MAC), 7);
    fixture.drive(&mut client, Event::Start);
    let replies = fixture.frame(&statics::arp(MAC, Ipv4Addr::new(10, 9, 0, 5), GATEWAY));

    assert_eq!((router.server, client.address()), (MacAddr::BROADCAST, None));
    assert_eq!((replies.len(), fixture.logins.len()), (0, 0));
    assert_eq!(count(&fixture, "access_drop", "not_served"), 2);
    assert_eq!(count(&fixture, "dhcp_drop", "not_served"), 1);
}

#[test]
fn a_lower_share_ends_a_lease_at_its_renewal_and_not_before() {
    let mut fixture = Fixture::new(10);
    fixture.serve_only(&[MAC]);
    let mut client = Client::new(Config::new(MAC), 7);
    fixture.drive(&mut client, Event::Start);
    let address = client.address().expect("it is chosen");

    fixture.serve_only(&[]);
    fixture.take_over();
    assert_eq!(fixture.frame(&statics::arp(MAC, address, GATEWAY)).len(), 1, "it is still online");
    let renewal = client.step(Event::Renew, fixture.now);
    let [dhcp::client::Action::Send { payload, src_ip, dst_ip, .. }] = &renewal[..] else {
        panic!("{renewal:?}")
    };
    let payload =
        &Udp4 { src: *src_ip, dst: *dst_ip, src_port: 68, dst_port: 67, ttl: 64, payload }.emit();
    let dst = group().virtual_mac();
    let frame = Frame {
        dst,
        src: MAC,
        vlans: Vlans::NONE,
        s_tag: false,
        ethertype: ethertype::IPV4,
        payload,
    };
    let mut receivers = Vec::new();
    for nak in fixture.frame(&frame.emit()) {
        let udp = Udp4::parse(Frame::parse(&nak).unwrap().payload).unwrap().unwrap();
        receivers.push(udp.dst);
        let _ = client.step(Event::Message(udp.payload), fixture.now);
    }
    assert_eq!(receivers, [Ipv4Addr::BROADCAST, address]);
    assert_eq!((client.address(), fixture.state.sessions().len()), (None, 0));
}

#[test]
fn a_router_that_dials_the_other_gateway_leaves_no_session_behind() {
    let mut fixture = Fixture::new(10);
    let mut router = PppoeClient::new("right");
    router.connect(&mut fixture);
    fixture.serve_only(&[]);

    // A neighbour may forge the PADI, so the session ends only if its router is silent.
    PppoeClient::new("right").connect(&mut fixture);
    fixture.await_probes(&mut [&mut router]);
    assert_eq!(fixture.state.sessions().len(), 1);
    fixture.until(fixture.now.as_ms() + 10_000);
    PppoeClient::new("right").connect(&mut fixture);
    fixture.await_probes(&mut []);
    assert_eq!(fixture.state.sessions().len(), 0);
}

#[test]
fn a_former_client_keeps_its_address_unless_that_is_taken() {
    let mut fixture = Fixture::keeping_leases();
    fixture.frame(&statics::arp(MAC, FORMER, GATEWAY));
    assert_eq!(fixture.state.sessions().len(), 0, "an ARP request may be spoofed");
    fixture.arp_reply(HOST, FORMER);
    fixture.arp_reply(OTHER, FORMER);

    let session = fixture.state.session_by_address(FORMER).expect("a session");
    assert_matches!(session.kind, SessionKind::Dhcp(_));
    assert_eq!((session.attachment, fixture.state.sessions().len()), (HOST, 1));
    let mut client = Client::new(Config::new(MAC), 7);
    fixture.drive(&mut client, Event::Start);
    assert_eq!(client.address(), Some(FORMER));
}

#[test]
fn a_former_client_is_authorised_like_a_new_one() {
    let mut fixture = Fixture::keeping_leases();
    fixture.configure(&json!({"dhcp": {"customers_only": true}}));
    fixture.arp_reply(HOST, FORMER);
    assert_eq!(fixture.state.sessions().len(), 0);

    let mut settings = logins::radius("local");
    settings["dhcp"] = json!("mac");
    fixture.set_radius(&settings);
    fixture.arp_reply(HOST, FORMER);
    let (id, _) = fixture.take_login();
    let rejection = LoginOutcome::Rejected { message: String::new() };
    fixture.engine.on_login(id, rejection, &fixture.state, fixture.now);
    assert_eq!((fixture.settle().len(), fixture.state.sessions().len()), (0, 0));
}

#[test]
fn a_pool_on_request_keeps_no_lease_of_an_unknown_client() {
    // The client gets its lease from another server with the same pool.
    let mut client = Client::new(Config::new(MAC), 7);
    Fixture::new(10).drive(&mut client, Event::Start);
    let former = client.address().unwrap();

    let mut fixture = Fixture::keeping_leases();
    let mut old_pool = Pool::clone(fixture.state.ipoe_pool_of(FORMER).unwrap());
    old_pool.options.is_on_request = true;
    fixture.run(Command::PutPool(old_pool));
    fixture.run(Command::PutPool(pool("trial", GroupService::Dhcp, 70, 10)));
    fixture.take_over();
    fixture.drive(&mut client, Event::Renew);
    assert!(fixture.state.session_by_address(former).is_none());
}

#[test]
fn a_second_holder_of_the_gateway_address_is_reported_while_it_answers() {
    let mut fixture = Fixture::new(10);
    fixture.frame(&statics::arp(OTHER.mac, GATEWAY, FORMER));
    for _ in 0..5 {
        let probes = fixture.until(fixture.now.as_ms() + 20_000);
        assert_eq!(probes.len(), 1);
        assert_eq!(fixture.counters.second_gateways.list(fixture.now), [(GATEWAY, OTHER)]);
        fixture.arp_reply(OTHER, GATEWAY);
    }
    fixture.until(fixture.now.as_ms() + 60_000);
    assert_eq!(fixture.counters.second_gateways.list(fixture.now), []);
}
