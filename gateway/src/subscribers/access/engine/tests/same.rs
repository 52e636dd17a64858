//! Who is the same subscriber, as frames tell it.

use super::*;
use ::dhcp::client::{Action, Client, Config, Event};
use ppp::Credentials;
use serde_json::json;

/// A DHCP client on a line that its access node names in option 82.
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

    fn hears(&mut self, frames: &[Vec<u8>], now: Tick) -> Vec<Action> {
        let packets = frames.iter().map(|frame| Frame::parse(frame).unwrap().payload);
        let answers = packets.map(|packet| Udp4::parse(packet).unwrap().unwrap().payload);
        answers.flat_map(|answer| self.client.step(Event::Message(answer), now)).collect()
    }

    fn talk(&mut self, bench: &mut Bench, mut actions: Vec<Action>) {
        while !actions.is_empty() {
            let frames: Vec<_> = actions.iter().filter_map(|did| self.frame(did)).collect();
            let answers: Vec<_> = frames.iter().flat_map(|frame| bench.frame(frame)).collect();
            actions = self.hears(&answers, bench.now);
        }
    }

    fn start(&mut self, bench: &mut Bench) -> Option<Ipv4Addr> {
        let actions = self.client.step(Event::Start, bench.now);
        self.talk(bench, actions);
        self.client.address()
    }

    /// Lets the server answer the open question; returns the name that it was asked about.
    fn let_in(&mut self, bench: &mut Bench, address: Option<Ipv4Addr>) -> String {
        let (id, request) = bench.question();
        let Credentials::Pap { username, .. } = &request.credentials else { panic!("{request:?}") };
        let grant = Grant { authorisation: request.names.clone(), address, ..Grant::default() };
        let outcome = LoginOutcome::Accepted(Box::new(grant));
        bench.engine.on_login(id, outcome, &bench.state, bench.now);
        let frames = bench.settle();
        let actions = self.hears(&frames, bench.now);
        self.talk(bench, actions);
        username.clone()
    }
}

fn with_logins_by_line() -> Bench {
    let server = json!({"address": "192.0.2.10", "secret": "shared with it"});
    let mut bench = Bench::new(10);
    bench.set_radius(&json!({
        "dhcp": "circuit-id", "nas_address": "192.0.2.1",
        "authentication": {"servers": {"a": server}},
    }));
    bench
}

#[test]
fn lines_with_names_that_nobody_can_read_are_different_users() {
    let mut bench = with_logins_by_line();
    let lines: [(u8, &'static [u8], &str); 3] = [
        (1, &[0, 4, 0, 200, 0, 7], "0x000400c80007"),
        (2, &[0, 4, 0, 201, 0, 7], "0x000400c90007"),
        (3, b"olt1 0/3/7", "olt1 0/3/7"),
    ];
    let fixed = Ipv4Addr::new(100, 65, 0, 7);
    for (last, line, name) in lines {
        let mut cpe = Cpe::new(last, line, b"");
        cpe.start(&mut bench);
        // The server fixes the first one's address, and gives none to the others.
        let given = (last == 1).then_some(fixed);
        assert_eq!(cpe.let_in(&mut bench, given), name);
        assert_eq!(cpe.client.address() == Some(fixed), last == 1, "{name}");
        assert_eq!(bench.state.sessions().len(), usize::from(last));
        let session = bench.state.session_by_address(cpe.client.address().unwrap()).unwrap();
        assert_eq!(session.agent_ids().octets()[0], line);
    }
    // Somebody else's address is nobody's for the asking.
    let mut thief = Cpe::new(4, &[0, 4, 0, 202, 0, 7], b"");
    thief.start(&mut bench);
    thief.let_in(&mut bench, Some(fixed));
    assert_eq!(bench.state.session_by_address(fixed).unwrap().attachment.mac.0[5], 1);
    assert_eq!(thief.client.address(), None);
    let told = bench.counters.refused.list().remove(0).reason;
    assert_eq!(told, "100.65.0.7, which RADIUS gives, is that of 02:00:00:00:00:01");
}

#[test]
fn a_client_on_another_line_is_asked_about_there() {
    let mut bench = with_logins_by_line();
    let mut cpe = Cpe::new(1, b"a", b"");
    cpe.start(&mut bench);
    assert_eq!(cpe.let_in(&mut bench, None), "a");
    let first = bench.state.session_by_address(cpe.client.address().unwrap()).unwrap().id;
    let mut moved = Cpe::new(1, b"b", b"");
    moved.start(&mut bench);
    assert!(bench.state.session(first).is_some(), "until the server has let it in");
    assert_eq!(moved.let_in(&mut bench, None), "b");
    let session = bench.state.session_by_address(moved.client.address().unwrap()).unwrap();
    assert_eq!(session.authorisation.as_ref().unwrap().username, "b");
    assert!(bench.state.session(first).is_none());
}

#[test]
fn cloned_machines_have_an_address_each() {
    let mut bench = Bench::new(10);
    let mut all = [1, 2, 3].map(|last| Cpe::new(last, b"", b"\x00cloned"));
    let first = all.each_mut().map(|cpe| cpe.start(&mut bench).unwrap());
    assert_eq!(bench.state.sessions().len(), 3);
    for (cpe, address) in all.iter_mut().zip(first) {
        bench.now = bench.now.max(cpe.client.deadline().expect("T1"));
        let actions = cpe.client.step(Event::Deadline, bench.now);
        cpe.talk(&mut bench, actions);
        assert_eq!(cpe.client.address(), Some(address), "also after a renewal");
    }
}

#[test]
fn an_access_node_dials_for_its_lines_from_one_address() {
    let mut bench = Bench::new(10);
    let lines = ["olt1 a", "olt1 b"].map(|line| {
        let mut dialler = Dialler::new("right");
        let mut cfg = ::pppoe::client::Config::new("", [1, 2, 3, 4]);
        cfg.line.circuit_id = Some(line.as_bytes().to_vec());
        dialler.discovery = ::pppoe::client::Client::new(cfg);
        bench.until(bench.now.as_ms() + 1_000);
        dialler.dial(&mut bench);
        dialler.address.expect("is up")
    });
    assert_ne!(lines[0], lines[1]);
    assert_eq!(bench.state.sessions().len(), 2);
}
