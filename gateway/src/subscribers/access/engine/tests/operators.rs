//! What operators set for PPPoE and DHCP: limits, delays, lines, large packets, options.

use super::*;
use api::types::Configuration;
use model::{AgentIds, Collection};
use raft_store::{DocKey, DocumentOp, Expect};
use serde_json::{Value, json};

/// A bench whose cluster runs this.
fn with(tree: Value) -> Bench {
    let mut bench = Bench::new(10);
    let config: Configuration = serde_json::from_value(tree).unwrap();
    let value = json!({ "config": config }).to_string().into_bytes();
    let (collection, key) = (Collection::Config, DocKey::Named("running".to_owned()));
    let op = DocumentOp::Put { collection, key, value, expect: Expect::Any };
    bench.revision += 1;
    let reply = commit(&mut bench.state, bench.revision, Command::Documents(vec![op].into()));
    assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    bench.take_over();
    bench
}

fn dialler(last: u8) -> Dialler {
    Dialler { mac: MacAddr([2, 0, 0, 0, 0, last]), ..Dialler::new("right") }
}

#[test]
fn a_second_session_of_a_user_is_refused_or_takes_the_place_of_the_first() {
    for (beyond, second_is_up) in [("deny", false), ("replace", true)] {
        let mut bench = with(json!({"pppoe": {"sessions": {"per_user": 1, "beyond": beyond}}}));
        dialler(1).dial(&mut bench);
        let mut second = dialler(2);
        second.dial(&mut bench);
        assert_eq!(second.address.is_some(), second_is_up, "{beyond}");
        assert_eq!(bench.state.sessions().len(), 1, "{beyond}");
    }
}

#[test]
fn a_pado_leaves_later_the_more_sessions_there_are_and_above_a_bound_none_does() {
    let steps = json!([{"sessions": 1, "delay_ms": 200}]);
    let mut bench = with(json!({"pppoe": {"pado_delay": steps, "sessions": {"per_group": 2}}}));
    let join = |bench: &mut Bench, last: u8, waits: bool| {
        let mut dialler = dialler(last);
        let actions = dialler.discovery.step(::pppoe::client::Event::Start, bench.now);
        let call = dialler.discovery(actions, bench.now);
        let mut answer = bench.frame(&call[0]);
        if waits {
            assert!(answer.is_empty(), "at once");
            let due = bench.engine.deadline().unwrap();
            assert_eq!(due, bench.now + std::time::Duration::from_millis(200));
            answer = bench.until(due.as_ms());
        }
        let frames = answer.iter().flat_map(|f| dialler.on_frame(f, bench.now)).collect();
        dialler.talk(bench, frames);
        let up = bench.state.session_by_pppoe(GROUP, dialler.sid).unwrap().clone();
        let changes = vec![Change::SessionUp(up)];
        let revision = Revision(bench.revision);
        let batch = ChangeBatch { revision, at: UnixMs(1_700_000_000_000), trace: None, changes };
        bench.engine.on_changes(&batch, &bench.state, bench.now);
        // The new session's link is looked for, and is there.
        bench.until(bench.now.as_ms());
    };
    join(&mut bench, 1, false);
    join(&mut bench, 2, true);
    let mut third = dialler(3);
    third.dial(&mut bench);
    assert!(third.address.is_none());
    assert_eq!(count(&bench, "pppoe_drop", "group_full"), 1);
}

#[test]
fn the_line_of_a_subscriber_and_its_large_packets_are_in_the_log() {
    let mut bench = Bench::new(10);
    let mut dialler = dialler(1);
    let mut cfg = ::pppoe::client::Config::new("", [1, 2, 3, 4]);
    cfg.max_payload = Some(1500);
    cfg.line.circuit_id = Some(b"olt1 0/3/7".to_vec());
    cfg.line.remote_id = Some(b"contract 17".to_vec());
    dialler.discovery = ::pppoe::client::Client::new(cfg);
    dialler.cfg.mru_octets = 1500;
    dialler.dial(&mut bench);
    let session = bench.state.session_by_pppoe(GROUP, dialler.sid).unwrap().clone();
    let SessionKind::Pppoe(pppoe) = &session.kind else { panic!("{session:?}") };
    let agent =
        AgentIds { circuit_id: "olt1 0/3/7".to_owned(), remote_id: "contract 17".to_owned() };
    assert_eq!((&pppoe.agent, pppoe.mtu, pppoe.mru), (&agent, 1500, 1500));
}

#[test]
fn a_host_that_sends_packets_is_asked_only_for_the_time_of_its_answer() {
    let mut bench = Bench::new(10);
    let mut dialler = dialler(1);
    dialler.dial(&mut bench);
    // It sends one packet in ten seconds; the echo interval is 30 s. At the new owner, too.
    let mut echoes = Vec::new();
    for ms in (10_000..400_000).step_by(10_000) {
        bench.sent.fetch_add(1, Ordering::Relaxed);
        echoes.extend(bench.until(ms).iter().map(|_| ms));
        if ms == 200_000 {
            bench.take_over();
        }
    }
    assert!(echoes.len() == 2 && echoes[1] - echoes[0] >= 120_000, "{echoes:?}");
    let mut ms = 400_000;
    while bench.state.sessions().len() == 1 && ms < 700_000 {
        ms += 500;
        bench.until(ms);
    }
    assert_eq!(bench.state.sessions().len(), 0, "it fell silent");
    assert!(ms < 400_000 + 6 * 30_000, "found dead after {ms} ms");
    let lost = bench.counters.take_echoes();
    assert!(lost.len() >= 3 && lost.iter().all(|echo| echo.1.is_none()), "{lost:?}");
}

#[test]
fn a_dhcp_client_is_told_what_the_configuration_says() {
    let mut bench = with(json!({"dhcp": {
        "options": {"ntp_servers": "192.0.2.7", "domain_name": "isp.example"},
        "pools": {"dhcp": {"42": "192.0.2.8"}, "other": {"42": "192.0.2.9"}},
    }}));
    let kind = dhcp::wire::MessageType::Discover;
    let mut discover = dhcp::wire::Message::from_client(kind, 7, MAC);
    discover.options.push(55, &[42, 15]);
    let payload = discover.encode();
    let (src, dst) = (Ipv4Addr::UNSPECIFIED, Ipv4Addr::BROADCAST);
    let packet = Udp4 { src, dst, src_port: 68, dst_port: 67, ttl: 64, payload: &payload }.emit();
    let offer = bench.frame(&storm::frame(MAC, MacAddr::BROADCAST, ethertype::IPV4, &packet));
    let offer = Frame::parse(&offer[0]).unwrap();
    let udp = Udp4::parse(offer.payload).unwrap().unwrap();
    let told = dhcp::wire::Message::decode(udp.payload).unwrap().options;
    assert_eq!(told.ipv4s(42), Ok(vec![Ipv4Addr::new(192, 0, 2, 8)]), "the pool's goes first");
    assert_eq!(told.get(15), Some(b"isp.example".as_slice()));
}
