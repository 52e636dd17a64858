//! Tests IPv6-only IPoE hosts.

use super::ipv6::{DUID, Line, connect_subscriber, fixture, link_local, net};
use super::*;
use ::dhcp::nd::wire::{ALL_ROUTERS, Message, Packet};
use ::dhcp::v6::client::{Action, Client, Config, Event};
use model::{Authorisation, PoolIpv6, RadiusAnswer, Session};
use serde_json::json;

const IPOE: Line = Line { sid: None };

/// Returns cluster time, which advances with the node's clock.
pub(super) fn wall(now: Tick) -> UnixMs {
    UnixMs(1_700_000_000_000 + now.as_ms())
}

fn frame_of(mac: MacAddr, message: Message, dst: std::net::Ipv6Addr) -> Vec<u8> {
    let packet = Packet { src: link_local(), dst, message }.encode();
    let (vmac, vlans) = (group().virtual_mac(), Vlans::NONE);
    let ethertype = ethertype::IPV6;
    Frame { dst: vmac, src: mac, vlans, s_tag: false, ethertype, payload: &packet }.emit()
}

pub(super) fn solicitation(mac: MacAddr) -> Vec<u8> {
    frame_of(mac, Message::RouterSolicitation { mac: Some(mac) }, ALL_ROUTERS)
}

/// Counts the neighbour solicitations that probe the host.
fn probes(frames: &[Vec<u8>]) -> usize {
    let is_probe = |packet: &Vec<u8>| match Packet::decode(packet).unwrap() {
        Some(Packet { src, dst, message: Message::NeighborSolicitation { target, mac } }) => {
            let vmac = group().virtual_mac();
            assert_eq!((src, mac), (vmac.link_local(), Some(vmac)));
            assert_eq!((dst, target), (link_local(), link_local()));
            true
        }
        _ => false,
    };
    frames.iter().filter_map(|frame| IPOE.packet(frame)).filter(is_probe).count()
}

impl Fixture {
    /// Sends the host's reply to a probe.
    pub(super) fn reply_to_probe(&mut self) -> Vec<Vec<u8>> {
        let (target, router, solicited, overrides) = (link_local(), false, true, true);
        let mac = Some(MAC);
        let message = Message::NeighborAdvertisement { target, router, solicited, overrides, mac };
        self.frame(&frame_of(MAC, message, group().virtual_mac().link_local()))
    }

    /// Creates a host's session through a router solicitation.
    pub(super) fn host(&mut self) -> Arc<Session> {
        let probed = self.frame(&solicitation(MAC));
        assert_eq!((probed.len(), probes(&probed)), (1, 1), "only a probe so far");
        assert_eq!(self.state.sessions().len(), 0);
        self.reply_to_probe();
        let session = self.state.sessions().next().expect("a session").clone();
        let advertised = IPOE.advertisements(&self.deliver());
        assert_eq!(Some(advertised[0].prefixes[0].net), session.ipv6.as_ref().unwrap().link);
        session
    }

    /// Advances time while the host is silent. Returns the number of probes.
    pub(super) fn silent_until(&mut self, s: u64) -> usize {
        let from = self.now.as_ms() / 1000 + 1;
        let mut probed = 0;
        for s in from..=s {
            let frames = self.until(s * 1000);
            probed += probes(&frames);
            self.deliver();
        }
        probed
    }

    pub(super) fn expires_s(&self, session: &Session) -> u64 {
        let session = self.state.session(session.id).expect("the session exists");
        session.ends_at().expect("an expiry").as_secs() - 1_700_000_000
    }
}

#[test]
fn ipv6_only_host_keeps_its_session_when_it_adds_dhcpv4() {
    let mut fixture = fixture();
    let session = fixture.host();
    assert_eq!(session.ipv6.as_ref().unwrap().link_local(), Some(link_local()));
    let mut client6 = Client::new(Config::new(DUID.to_vec()), 7);
    let bound = IPOE.lease(&mut fixture, &mut client6, Event::Start).expect("bound");
    fixture.take_over();
    assert_eq!(IPOE.solicit(&mut fixture).len(), 1, "known after takeover");

    let mut client = ::dhcp::client::Client::new(::dhcp::client::Config::new(MAC), 7);
    let actions = client.step(::dhcp::client::Event::Start, fixture.now);
    dhcp_exchange(&mut fixture, &mut client, actions);
    assert_eq!(client.address(), Some(session.address), "its reserved address");
    let leased = fixture.state.session(session.id).expect("the same session").clone();
    assert!(!leased.waits_for_dhcp());
    assert_eq!(leased.ipv6.as_ref().unwrap().link, session.ipv6.as_ref().unwrap().link);
    fixture.now = client6.deadline().expect("T1");
    assert_eq!(IPOE.lease(&mut fixture, &mut client6, Event::Deadline), Some(bound));
    assert_eq!(fixture.state.sessions().len(), 1);
}

#[test]
fn a_solicitation_between_offer_and_request_leads_to_one_session() {
    let mut fixture = fixture();
    // The other host's offer has the address that the pool would assign next.
    let [_, (mut client, request)] = [MacAddr([2, 0, 0, 0, 9, 9]), MAC].map(|mac| {
        let mut client = ::dhcp::client::Client::new(::dhcp::client::Config::new(mac), 7);
        let discover = client.step(::dhcp::client::Event::Start, fixture.now);
        let request = dhcp_round_trip(&mut fixture, &mut client, &discover);
        (client, request)
    });
    let session = fixture.host();
    dhcp_exchange(&mut fixture, &mut client, request);
    assert_eq!(client.address(), Some(session.address));
    assert_eq!(Vec::from_iter(fixture.state.sessions().map(|session| session.id)), [session.id]);
}

#[test]
fn spoofed_hosts_create_no_state() {
    let mut fixture = fixture();
    let mut client = Client::new(Config::new(DUID.to_vec()), 7);
    for n in 0..10_000_u32 {
        let [_, b, c, d] = n.to_be_bytes();
        let answers = fixture.frame(&solicitation(MacAddr([2, 7, 0, b, c, d])));
        assert_eq!(answers.len(), 1, "one reply per request");
    }
    assert_eq!(IPOE.lease(&mut fixture, &mut client, Event::Start), None);
    assert_eq!((fixture.state.sessions().len(), fixture.committed.len()), (0, 0));
    fixture.host();
}

#[test]
fn host_stays_only_while_it_sends_or_answers_probes() {
    let mut fixture = fixture();
    let session = fixture.host();
    assert_eq!(fixture.expires_s(&session), 61, "the lease time of its pool");
    assert_eq!(fixture.silent_until(40), 0);
    assert_eq!(fixture.silent_until(42), 1);
    fixture.reply_to_probe();
    fixture.deliver();
    assert_eq!(fixture.expires_s(&session), 102);
    fixture.reply_to_probe();
    assert_eq!(fixture.expires_s(&session), 102, "an unsolicited reply is ignored");

    fixture.take_over();
    fixture.packets_sent.store(7, Ordering::Relaxed);
    assert_eq!(fixture.silent_until(43), 0, "the new owner resumes tracking");
    fixture.packets_sent.store(8, Ordering::Relaxed);
    assert_eq!(fixture.silent_until(90), 0, "traffic proves liveness");
    let end = fixture.expires_s(&session);
    assert!(end > 140, "{end}");
    assert!((3..8).contains(&fixture.silent_until(end + 10)), "probed until it expires");
    assert_eq!(fixture.expires_s(&session), end);
}

#[test]
fn disconnected_host_is_probed_for_reconnection() {
    for (reason, probed) in [(DownReason::AdminReset, 1), (DownReason::UserRequest, 0)] {
        let mut fixture = fixture();
        let session = fixture.host();
        fixture.revision += 1;
        let disconnect = Command::Disconnect { session: session.id, reason };
        let (_, changes) = fixture.state.apply(Revision(fixture.revision), &entry(disconnect));
        fixture.committed = changes;
        let frames = fixture.deliver();
        assert_eq!(IPOE.advertisements(&frames)[0].lifetime_s, 0);
        assert_eq!(probes(&frames), probed, "{reason:?}");
    }
}

#[test]
fn dhcpv6_only_session_ends_with_its_last_lease() {
    let mut fixture = fixture();
    let ipv6 = PoolIpv6 {
        links: None,
        addresses: None,
        delegated: net("2001:db8:7100::/40"),
        delegated_len: 56,
        dns: vec![],
    };
    let pool = Pool { ipv6: Some(Box::new(ipv6)), ..pool("dhcp", GroupService::Dhcp, 65, 10) };
    fixture.revision += 1;
    assert_eq!(commit(&mut fixture.state, fixture.revision, Command::PutPool(pool)), Reply::Done);
    fixture.take_over();
    let mut client = Client::new(Config::new(DUID.to_vec()), 7);
    assert_eq!(IPOE.lease(&mut fixture, &mut client, Event::Start), None);
    fixture.reply_to_probe();
    fixture.now = client.deadline().expect("it repeats its SOLICIT");
    let bound = IPOE.lease(&mut fixture, &mut client, Event::Deadline).expect("bound");
    assert!(bound.1.is_some(), "{bound:?}");
    IPOE.lease(&mut fixture, &mut client, Event::Release);
    assert_eq!(fixture.state.sessions().len(), 0);
}

#[test]
fn radius_authorises_ipv6_only_hosts() {
    let server = json!({"address": "192.0.2.10", "secret": "shared with it"});
    let radius = json!({
        "dhcp": "mac", "nas_address": "192.0.2.1", "authentication": {"servers": {"a": server}},
    });
    for is_accepted in [true, false] {
        let mut fixture = fixture();
        fixture.set_radius(&radius);
        for _ in 0..2 {
            assert!(fixture.frame(&solicitation(MAC)).is_empty(), "waiting for RADIUS");
        }
        assert!(fixture.reply_to_probe().is_empty(), "an early probe reply does not bypass RADIUS");
        let (id, request) = fixture.take_login();
        let authorisation = request.names.clone();
        let outcome = if is_accepted {
            let grant = Grant {
                authorisation,
                own_rate: Some(model::Rate { down_bps: 5_000_000, up_bps: 0 }),
                ..Grant::default()
            };
            LoginOutcome::Accepted(Box::new(grant))
        } else {
            LoginOutcome::Rejected { message: String::new() }
        };
        fixture.engine.on_login(id, outcome, &fixture.state, fixture.now);
        assert_eq!(probes(&fixture.settle()), usize::from(is_accepted));
        fixture.reply_to_probe();
        assert_eq!(fixture.state.sessions().len(), usize::from(is_accepted));
        assert!(fixture.logins.is_empty());
        if let Some(session) = fixture.state.sessions().next() {
            assert_eq!(session.authorisation.as_deref(), Some(&request.names));
            assert_eq!(session.effective.rate.down_bps, 5_000_000);
        }
    }
}

#[test]
fn radius_can_override_dns_servers() {
    let server = json!({"address": "192.0.2.10", "secret": "shared with it"});
    let mut fixture = fixture();
    fixture.set_radius(&json!({"dhcp": "mac", "authentication": {"servers": {"a": server}}}));
    assert!(fixture.frame(&solicitation(MAC)).is_empty());
    let (id, request) = fixture.take_login();
    let servers: Vec<std::net::Ipv6Addr> = vec!["2001:db8::9".parse().unwrap()];
    let authorisation = Authorisation {
        identity: request.names.identity,
        answer: RadiusAnswer { dns_v6: servers.clone(), ..request.names.answer },
    };
    let grant = Box::new(Grant { authorisation, ..Grant::default() });
    fixture.engine.on_login(id, LoginOutcome::Accepted(grant), &fixture.state, fixture.now);
    fixture.settle();
    fixture.reply_to_probe();
    assert_eq!(IPOE.advertisements(&fixture.deliver())[0].dns, servers);
    let mut client = Client::new(Config::new(DUID.to_vec()), 7);
    let bound = IPOE.bind(&mut fixture, &mut client, Event::Start);
    let Some(Action::Bound { dns, .. }) = bound else { panic!("{bound:?}") };
    assert_eq!(dns, servers);
}

#[test]
fn a_host_with_a_session_gets_no_second_one() {
    let mut fixture = fixture();
    connect_subscriber(&mut fixture, true);
    assert!(fixture.frame(&solicitation(MAC)).is_empty(), "the session is PPPoE");
    fixture.reply_to_probe();
    assert_eq!(fixture.state.sessions().len(), 1);
    assert_eq!(count(&fixture, "ipv6_drop", "no_session"), 2);
}

#[test]
fn a_host_gets_its_leases_back_with_its_next_session_on_any_node() {
    for reason in [DownReason::AdminReset, DownReason::IdleTimeout, DownReason::SessionTimeout] {
        let mut fixture = fixture();
        let id = fixture.host().id;
        IPOE.lease(&mut fixture, &mut Client::new(Config::new(DUID.to_vec()), 7), Event::Start)
            .expect("bound");
        let first = fixture.state.session(id).unwrap().clone();
        fixture.end(&first, reason);
        fixture.take_over();
        fixture.reply_to_probe();
        let next = fixture.state.sessions().next().expect("a session");
        assert_ne!(next.id, id);
        assert_eq!((next.address, &next.ipv6), (first.address, &first.ipv6), "{reason:?}");
    }
}

#[test]
fn an_enabled_customer_s_host_is_probed() {
    let mut fixture = fixture();
    let session = fixture.host();
    let customer = Subscriber { username: MAC.to_string(), ..Subscriber::default() };
    fixture.run(Command::PutSubscriber(Subscriber { is_suspended: true, ..customer.clone() }));
    fixture.end(&session, DownReason::AdminReset);
    assert_eq!(fixture.silent_until(10), 0);
    fixture.run(Command::PutSubscriber(customer));
    assert_eq!(fixture.silent_until(20), 1);
}

#[test]
fn an_ipv6_only_host_gets_the_address_that_is_reserved_for_its_line() {
    let mut fixture = ipv6::fixture();
    let address = Ipv4Addr::new(100, 65, 0, 77);
    let mut pool = fixture.state.pool("dhcp").unwrap().clone();
    let client = model::ReservationKey::CircuitId(b"olt1".to_vec());
    let reservation =
        model::Reservation { client, hostname: String::new(), description: String::new() };
    pool.reservations.insert(address, reservation);
    fixture.run(Command::PutPool(pool));
    let host = raft_store::HostUp {
        attachment: Attachment { port: PORT, vlans: Vlans::NONE, mac: MAC },
        interface_id: 9,
        address: None,
        lease_s: 60,
        pool: Some("dhcp".into()),
        rate: None,
        authorisation: None,
        ipv6: None,
        relay_info: model::AgentIds::new(b"olt1", b"").to_relay_info(),
        router: None,
    };
    fixture.engine.wire.propose(Pending::Nothing, SessionOp::HostUp(host));
    fixture.settle();
    assert_eq!(Vec::from_iter(fixture.state.sessions().map(|session| session.address)), [address]);
}
