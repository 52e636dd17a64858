//! Tests PPPoE and DHCP settings: session limits, PADO delay, line IDs, PPP-Max-Payload and DHCP options.

use super::*;
use config::Configuration;
use model::{AgentIds, Collection};
use raft_store::{DocKey, DocumentOp, Expect};
use serde_json::{Value, json};

/// Creates a fixture with `tree` as the running configuration.
fn with(tree: Value) -> Fixture {
    configured(Fixture::new(10), tree)
}

/// Makes `tree` the running configuration.
pub(super) fn configured(mut fixture: Fixture, tree: Value) -> Fixture {
    let config: Configuration = serde_json::from_value(tree).unwrap();
    let value = json!({ "config": config }).to_string().into_bytes();
    let (collection, key) = (Collection::Config, DocKey::Named("running".to_owned()));
    let op = DocumentOp::Put { collection, key, value, expect: Expect::Any };
    fixture.revision += 1;
    let reply = commit(&mut fixture.state, fixture.revision, Command::Documents(vec![op].into()));
    assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    fixture.take_over();
    fixture
}

fn ppp_client(last: u8) -> PppoeClient {
    PppoeClient { mac: MacAddr([2, 0, 0, 0, 0, last]), ..PppoeClient::new("right") }
}

#[test]
fn a_second_session_of_a_user_is_refused_or_takes_the_place_of_the_first() {
    for (beyond, second_is_up) in [("deny", false), ("replace", true)] {
        let mut fixture = with(json!({"pppoe": {"sessions": {"per_user": 1, "beyond": beyond}}}));
        fixture.set_max_sessions("user", None);
        ppp_client(1).connect(&mut fixture);
        let mut second = ppp_client(2);
        second.connect(&mut fixture);
        assert_eq!(second.address.is_some(), second_is_up, "{beyond}");
        assert_eq!(fixture.state.sessions().len(), 1, "{beyond}");
    }
}

#[test]
fn pado_delay_and_group_limit_follow_the_session_count() {
    let steps = json!([{"sessions": 1, "delay_ms": 200}]);
    let mut fixture = with(json!({"pppoe": {"pado_delay": steps, "sessions": {"per_group": 2}}}));
    let join = |fixture: &mut Fixture, last: u8, waits: bool| {
        let mut ppp_client = ppp_client(last);
        let actions = ppp_client.discovery.step(::pppoe::client::Event::Start, fixture.now);
        let padi = ppp_client.discovery(actions, fixture.now);
        let mut answer = fixture.frame(&padi[0]);
        if waits {
            assert!(answer.is_empty(), "at once");
            let due = fixture.engine.deadline().unwrap();
            assert_eq!(due, fixture.now + std::time::Duration::from_millis(200));
            answer = fixture.until(due.as_ms());
        }
        let frames = answer.iter().flat_map(|f| ppp_client.on_frame(f, fixture.now)).collect();
        ppp_client.exchange_frames(fixture, frames);
        let up = fixture.state.session_by_pppoe(GROUP, ppp_client.sid).unwrap().clone();
        let changes = vec![Change::SessionUp(up)];
        let revision = Revision(fixture.revision);
        let batch = ChangeBatch { revision, at: UnixMs(1_700_000_000_000), trace: None, changes };
        fixture.engine.on_changes(&batch, &fixture.state, fixture.now);
        // Clear the resume queue. The new session already has its link.
        fixture.until(fixture.now.as_ms());
    };
    join(&mut fixture, 1, false);
    join(&mut fixture, 2, true);
    let mut third = ppp_client(3);
    third.connect(&mut fixture);
    assert!(third.address.is_none());
    assert_eq!(count(&fixture, "pppoe_drop", "group_full"), 1);
}

#[test]
fn line_ids_and_max_payload_are_replicated() {
    let mut fixture = Fixture::new(10);
    let mut ppp_client = ppp_client(1);
    let mut cfg = ::pppoe::client::Config::new("", [1, 2, 3, 4]);
    cfg.max_payload = Some(1500);
    cfg.line.circuit_id = Some(b"olt1 0/3/7".to_vec());
    cfg.line.remote_id = Some(b"contract 17".to_vec());
    ppp_client.discovery = ::pppoe::client::Client::new(cfg);
    ppp_client.cfg.mru_octets = 1500;
    ppp_client.connect(&mut fixture);
    let session = fixture.state.session_by_pppoe(GROUP, ppp_client.sid).unwrap().clone();
    let SessionKind::Ppp(pppoe) = &session.kind else { panic!("{session:?}") };
    let agent = AgentIds::new(b"olt1 0/3/7", b"contract 17");
    assert_eq!((&pppoe.agent, pppoe.mtu, pppoe.mru), (&agent, 1500, 1500));
}

#[test]
fn active_host_gets_echoes_only_to_measure_latency() {
    let mut fixture = Fixture::new(10);
    let mut ppp_client = ppp_client(1);
    ppp_client.connect(&mut fixture);
    // The host sends a packet every 10 s, also after the failover. The echo interval is 30 s.
    let mut echoes = Vec::new();
    for ms in (10_000..400_000).step_by(10_000) {
        fixture.packets_sent.fetch_add(1, Ordering::Relaxed);
        echoes.extend(fixture.until(ms).iter().map(|_| ms));
        if ms == 200_000 {
            fixture.take_over();
        }
    }
    assert!(echoes.len() == 2 && echoes[1] - echoes[0] >= 120_000, "{echoes:?}");
    let mut ms = 400_000;
    while fixture.state.sessions().len() == 1 && ms < 700_000 {
        ms += 500;
        fixture.until(ms);
    }
    assert_eq!(fixture.state.sessions().len(), 0, "no traffic");
    assert!(ms < 400_000 + 6 * 30_000, "found dead after {ms} ms");
    let lost = fixture.counters.take_echoes();
    assert!(lost.len() >= 3 && lost.iter().all(|echo| echo.1.is_none()), "{lost:?}");
}

#[test]
fn dhcp_client_gets_the_configured_options() {
    let mut fixture = with(json!({"dhcp": {
        "options": {"ntp_servers": "192.0.2.7", "domain_name": "isp.example"},
        "pools": {"dhcp": {"42": "192.0.2.8"}, "other": {"42": "192.0.2.9"}},
    }}));
    let kind = dhcp::wire::MessageType::Discover;
    let mut discover = dhcp::wire::Message::from_client(kind, 7, MAC);
    discover.options.push(55, &[42, 15]);
    let payload = discover.encode();
    let (src, dst) = (Ipv4Addr::UNSPECIFIED, Ipv4Addr::BROADCAST);
    let packet = Udp4 { src, dst, src_port: 68, dst_port: 67, ttl: 64, payload: &payload }.emit();
    let offer = fixture.frame(&storm::frame(MAC, MacAddr::BROADCAST, ethertype::IPV4, &packet));
    let offer = Frame::parse(&offer[0]).unwrap();
    let udp = Udp4::parse(offer.payload).unwrap().unwrap();
    let options = dhcp::wire::Message::decode(udp.payload).unwrap().options;
    assert_eq!(
        options.ipv4s(42),
        Ok(vec![Ipv4Addr::new(192, 0, 2, 8)]),
        "the pool's option takes precedence"
    );
    assert_eq!(options.get(15), Some(b"isp.example".as_slice()));
}
