//! Tests how subscribers are identified by MAC address, client ID and circuit ID.

use super::*;
use ::dhcp::client::{Action, Client, Config, Event};
use ppp::Credentials;
use serde_json::json;

/// A DHCP client whose access node inserts option 82.
struct Cpe {
    client: Client,
    mac: MacAddr,
    line: &'static [u8],
}

impl Cpe {
    fn new(last: u8, line: &'static [u8], client_id: &[u8]) -> Self {
        let mac = MacAddr([2, 0, 0, 0, 0, last]);
        let config = Config { client_id: client_id.to_vec(), ..Config::new(mac) };
        Self { client: Client::new(config, u64::from(last)), mac, line }
    }

    fn frame(&self, action: &Action) -> Option<Vec<u8>> {
        let Action::Send { payload, src_ip, dst_ip, .. } = action else { return None };
        let mut payload = payload.clone();
        if !self.line.is_empty() {
            let end = payload.iter().rposition(|octet| *octet == 255).unwrap();
            let len = u8::try_from(self.line.len()).unwrap();
            let option = [&[82, len + 2, 1, len], self.line].concat();
            payload.splice(end..end, option);
        }
        let (src, dst, payload) = (*src_ip, *dst_ip, &payload[..]);
        let packet = Udp4 { src, dst, src_port: 68, dst_port: 67, ttl: 64, payload }.emit();
        let (dst, vlans, ethertype) = (MacAddr::BROADCAST, Vlans::NONE, ethertype::IPV4);
        let frame = Frame { dst, src: self.mac, vlans, s_tag: false, ethertype, payload: &packet };
        Some(frame.emit())
    }

    fn receive(&mut self, frames: &[Vec<u8>], now: Tick) -> Vec<Action> {
        let frames = frames.iter().map(|frame| Frame::parse(frame).unwrap());
        let packets =
            frames.filter(|frame| frame.ethertype != ethertype::ARP).map(|frame| frame.payload);
        let answers = packets.map(|packet| Udp4::parse(packet).unwrap().unwrap().payload);
        answers.flat_map(|answer| self.client.step(Event::Message(answer), now)).collect()
    }

    fn exchange_frames(&mut self, fixture: &mut Fixture, mut actions: Vec<Action>) {
        while !actions.is_empty() {
            let frames: Vec<_> = actions.iter().filter_map(|action| self.frame(action)).collect();
            let answers: Vec<_> = frames.iter().flat_map(|frame| fixture.frame(frame)).collect();
            actions = self.receive(&answers, fixture.now);
        }
    }

    fn start(&mut self, fixture: &mut Fixture) -> Option<Ipv4Addr> {
        let actions = self.client.step(Event::Start, fixture.now);
        self.exchange_frames(fixture, actions);
        self.client.address()
    }

    /// Accepts the outstanding RADIUS request and returns its username.
    fn accept(&mut self, fixture: &mut Fixture, address: Option<Ipv4Addr>) -> String {
        let (id, request) = fixture.take_login();
        let Credentials::Pap { username, .. } = &request.credentials else { panic!("{request:?}") };
        let grant = Grant { authorisation: request.names.clone(), address, ..Grant::default() };
        let outcome = LoginOutcome::Accepted(Box::new(grant));
        fixture.engine.on_login(id, outcome, &fixture.state, fixture.now);
        let frames = fixture.settle();
        let actions = self.receive(&frames, fixture.now);
        self.exchange_frames(fixture, actions);
        username.clone()
    }
}

fn with_logins_by_line() -> Fixture {
    let server = json!({"address": "192.0.2.10", "secret": "shared with it"});
    let mut fixture = Fixture::new(10);
    fixture.set_radius(&json!({
        "dhcp": "circuit-id", "nas_address": "192.0.2.1",
        "authentication": {"servers": {"a": server}},
    }));
    fixture
}

#[test]
fn binary_circuit_ids_are_distinct_users() {
    let mut fixture = with_logins_by_line();
    let lines: [(u8, &'static [u8], &str); 3] = [
        (1, &[0, 4, 0, 200, 0, 7], "0x000400c80007"),
        (2, &[0, 4, 0, 201, 0, 7], "0x000400c90007"),
        (3, b"olt1 0/3/7", "olt1 0/3/7"),
    ];
    let fixed = Ipv4Addr::new(100, 65, 0, 7);
    for (last, line, name) in lines {
        let mut cpe = Cpe::new(last, line, b"");
        cpe.start(&mut fixture);
        // RADIUS assigns an address to the first client only.
        let assigned = (last == 1).then_some(fixed);
        assert_eq!(cpe.accept(&mut fixture, assigned), name);
        assert_eq!(cpe.client.address() == Some(fixed), last == 1, "{name}");
        assert_eq!(fixture.state.sessions().len(), usize::from(last));
        let session = fixture.state.session_by_address(cpe.client.address().unwrap()).unwrap();
        assert_eq!(session.agent_ids().octets()[0], line);
    }
    // An address held by another subscriber cannot be taken.
    let mut thief = Cpe::new(4, &[0, 4, 0, 202, 0, 7], b"");
    thief.start(&mut fixture);
    thief.accept(&mut fixture, Some(fixed));
    fixture.packets_sent.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    fixture.await_probes(&mut []);
    assert_eq!(fixture.state.session_by_address(fixed).unwrap().attachment.mac.0[5], 1);
    assert_eq!(thief.client.address(), None);
    let reason = fixture.counters.refused.list().remove(0).reason;
    assert!(reason.starts_with("100.65.0.7 is in use by the session of "), "{reason}");
}

#[test]
fn client_on_a_new_line_is_reauthorised() {
    let mut fixture = with_logins_by_line();
    let mut cpe = Cpe::new(1, b"a", b"");
    cpe.start(&mut fixture);
    assert_eq!(cpe.accept(&mut fixture, None), "a");
    let first = fixture.state.session_by_address(cpe.client.address().unwrap()).unwrap().id;
    let mut moved = Cpe::new(1, b"b", b"");
    moved.start(&mut fixture);
    assert!(fixture.state.session(first).is_some(), "until RADIUS accepts the new line");
    assert_eq!(moved.accept(&mut fixture, None), "b");
    assert!(fixture.state.session(first).is_some(), "and the old line has stayed silent");
    let frames = fixture.await_probes(&mut []);
    let actions = moved.receive(&frames, fixture.now);
    moved.exchange_frames(&mut fixture, actions);
    let session = fixture.state.session_by_address(moved.client.address().unwrap()).unwrap();
    assert_eq!(session.authorisation.as_ref().unwrap().identity.username, "b");
    assert!(fixture.state.session(first).is_none());
}

#[test]
fn a_neighbour_with_a_clients_mac_address_ends_no_session_that_sends() {
    let mut fixture = with_logins_by_line();
    let mut cpe = Cpe::new(1, b"a", b"");
    cpe.start(&mut fixture);
    cpe.accept(&mut fixture, None);
    let before = fixture.state.sessions().next().unwrap().clone();
    let mut forger = Cpe::new(1, b"b", b"");
    forger.start(&mut fixture);
    forger.accept(&mut fixture, None);
    fixture.packets_sent.fetch_add(1, Ordering::Relaxed);
    let frames = fixture.await_probes(&mut []);
    assert!(forger.receive(&frames, fixture.now).is_empty());
    assert!(fixture.state.sessions().eq([&before]));
}

#[test]
fn cloned_machines_have_an_address_each() {
    let mut fixture = Fixture::new(10);
    let mut all = [1, 2, 3].map(|last| Cpe::new(last, b"", b"\x00cloned"));
    let first = all.each_mut().map(|cpe| cpe.start(&mut fixture).unwrap());
    assert_eq!(fixture.state.sessions().len(), 3);
    for (cpe, address) in all.iter_mut().zip(first) {
        fixture.now = fixture.now.max(cpe.client.deadline().expect("T1"));
        let actions = cpe.client.step(Event::Deadline, fixture.now);
        cpe.exchange_frames(&mut fixture, actions);
        assert_eq!(cpe.client.address(), Some(address), "also after a renewal");
    }
}

#[test]
fn access_node_connects_several_lines_from_one_mac() {
    let mut fixture = Fixture::new(10);
    let lines = ["olt1 a", "olt1 b"].map(|line| {
        let mut ppp_client = PppoeClient::new("right");
        let mut cfg = ::pppoe::client::Config::new("", [1, 2, 3, 4]);
        cfg.line.circuit_id = Some(line.as_bytes().to_vec());
        ppp_client.discovery = ::pppoe::client::Client::new(cfg);
        fixture.until(fixture.now.as_ms() + 1_000);
        ppp_client.connect(&mut fixture);
        ppp_client.address.expect("is up")
    });
    assert_ne!(lines[0], lines[1]);
    assert_eq!(fixture.state.sessions().len(), 2);
}

#[test]
fn the_unicast_renewal_of_a_kept_lease_uses_its_line() {
    let mut fixture = with_logins_by_line();
    let mut cpe = Cpe::new(1, b"a", b"");
    cpe.start(&mut fixture);
    cpe.accept(&mut fixture, None);
    let first = fixture.state.sessions().next().unwrap().clone();
    fixture.end(&first, DownReason::IdleTimeout);
    (cpe.line, fixture.now) = (b"", cpe.client.deadline().expect("T1"));
    let actions = cpe.client.step(Event::Deadline, fixture.now);
    cpe.exchange_frames(&mut fixture, actions);
    assert_eq!(cpe.accept(&mut fixture, None), "a");
    let session = fixture.state.session_by_address(first.address).expect("restored");
    assert_eq!(session.agent_ids().circuit_id, "a");
}
