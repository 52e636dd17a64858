//! RADIUS accounting, CoA and Disconnect-Request against a running node.

use crate::support::accounting::{AccountingServer, SECRET, connect_pppoe, eventually};
use crate::support::ports::free;
use crate::support::site::Site;
use ::radius::coa::ErrorCause;
use ::radius::{
    Action, Answer, AttributeId, Attributes, Client, Code, Config, Event, Request, Server, Token,
    Value as _, attr,
};
use api::types::problem::HealthCheck;
use context::clock;
use model::{Secret, Session};
use serde_json::json;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use tokio::net::UdpSocket;

/// Sends a CoA or Disconnect-Request. It goes to 127.0.0.2, so the node must choose the source address of its response
/// explicitly.
async fn send_dynamic(port: u16, code: Code, attributes: &[(AttributeId, Vec<u8>)]) -> Answer {
    let address = SocketAddr::from(([127, 0, 0, 2], port));
    let server = Server { address, secret: Secret::new(SECRET) };
    let mut client = Client::new(Config { sockets: 1, ..Config::authentication(vec![server]) });
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let mut all = Attributes::default();
    attributes.iter().for_each(|(id, octets)| all.push(*id, octets));
    let (token, request) = (Token(1), Request::dynamic(code, all));
    let mut actions =
        client.step(Event::Submit { token, request, random: rand::random() }, clock::now());
    let mut octets = vec![0; 4096];
    loop {
        for action in actions {
            match &action {
                Action::Send { to, payload, .. } => {
                    socket.send_to(payload, to).await.unwrap();
                }
                Action::Answered { answer, .. } => return answer.clone(),
                Action::GaveUp { .. }
                | Action::ServerDown(_)
                | Action::ServerUp(_)
                | Action::Drop(_) => panic!("{action:?}"),
            }
        }
        actions = tokio::select! {
            received = socket.recv_from(&mut octets) => {
                let (len, from) = received.unwrap();
                client.step(Event::Datagram { socket: 0, from, octets: &octets[..len] }, clock::now())
            }
            () = clock::until(client.deadline()) => client.step(Event::Deadline, clock::now()),
        };
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_has_returned_is_up_although_no_request_has_needed_it() {
    let backup = AccountingServer::start().await;
    let server = json!({"address": "127.0.0.1", "port": backup.address.port(), "secret": SECRET});
    let radius = json!({
        "nas_address": "192.0.2.1",
        "accounting": {"servers": {"b": server}, "status_server": true},
    });
    // Without sessions there are no accounting records.
    let site = Site::with_sessions(0, &[("radius", radius)]).await;
    let client = site.client().await;
    let member = site.daemon.member.get().unwrap();
    eventually("the node has the server", || member.radius.status().pop()).await;
    for is_up in [false, true] {
        backup.is_up.store(is_up, Ordering::Release);
        let mut problems = client.diagnose().await.unwrap().data.problems;
        problems.retain(|problem| problem.check == HealthCheck::Radius);
        assert_eq!(problems.len(), usize::from(!is_up), "{problems:?}");
        assert_eq!(member.radius.status()[0].up, is_up);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn adding_an_accounting_server_sends_a_start_for_each_running_session() {
    let accounting_server = AccountingServer::start().await;
    accounting_server.is_up.store(true, Ordering::Release);
    let site = Site::start(&[]).await;
    let state = site.daemon.member.get().unwrap().context.store.state();
    let mut running = Vec::from_iter(state.sessions().map(|one| one.accounting_id().write()));
    assert_eq!(running.len(), 4, "two by PPPoE and two by DHCP");

    let port = accounting_server.address.port();
    let server = json!({"address": "127.0.0.1", "port": port, "secret": SECRET});
    let radius = json!({"nas_address": "192.0.2.1", "accounting": {"servers": {"a": server}}});
    site.set(&[("radius", radius)]).await;
    let mut started = Vec::new();
    for number in 0..running.len() {
        let record = accounting_server.record(number).await;
        assert_eq!(record.get(attr::ACCT_STATUS_TYPE), Some(&[0, 0, 0, 1][..]));
        started.push(record.get(attr::ACCT_SESSION_ID).unwrap().to_vec());
    }
    started.sort();
    running.sort();
    assert_eq!(started, running);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_is_accounted_from_start_through_coa_to_disconnect() {
    let accounting_server = AccountingServer::start().await;
    let port = free(1).port();
    let server =
        json!({"address": "127.0.0.1", "port": accounting_server.address.port(), "secret": SECRET});
    let radius = json!({
        "nas_address": "192.0.2.1",
        "accounting": {"servers": {"a": server}, "timeout_s": 3},
        "coa": {"port": port, "senders": {"a": {"address": "127.0.0.1", "secret": SECRET}}},
    });
    let site = Site::with_sessions(0, &[("radius", radius), ("limits.tower", json!({}))]).await;
    let member = site.daemon.member.get().unwrap();
    let state = || member.context.store.state();

    // The server does not respond yet, so the records stay queued.
    let (first, second) = (connect_pppoe(member, 1).await, connect_pppoe(member, 2).await);
    let missed = || accounting_server.missed.load(Ordering::Acquire) > 1;
    eventually("requests go unanswered", || missed().then_some(())).await;
    assert_eq!(state().accounting_len(), 2);
    accounting_server.is_up.store(true, Ordering::Release);
    let starts = [accounting_server.record(0).await, accounting_server.record(1).await];
    eventually("both have left the log", || (state().accounting_len() == 0).then_some(())).await;

    let text = |session: &Session| session.accounting_id().write();
    let start = starts.iter().find(|r| r.get(attr::ACCT_SESSION_ID) == Some(&text(&first)[..]));
    let start = start.expect("the first session has a Start");
    assert_eq!(start.get(attr::ACCT_STATUS_TYPE), Some(&[0, 0, 0, 1][..]));
    assert_ne!(start.get(attr::ACCT_DELAY_TIME), Some(&[0; 4][..]), "the record was delayed");

    let by_id = |session: &Session| (attr::ACCT_SESSION_ID, text(session));
    let rate = (attr::TANDEM_RATE_DOWN, 5_000_000_u64.write());
    let change = [by_id(&first), rate.clone(), (attr::CLASS, vec![7])];
    assert_eq!(send_dynamic(port, Code::CoaRequest, &change).await, Answer::Done);
    assert_eq!(state().session(first.id).unwrap().effective.rate.down_bps, 5_000_000);
    let unknown_user = [(attr::USER_NAME, b"nobody".to_vec()), rate];
    let refused = Answer::Refused(Some(ErrorCause::SessionContextNotFound));
    assert_eq!(send_dynamic(port, Code::CoaRequest, &unknown_user).await, refused);

    let invalid = Answer::Refused(Some(ErrorCause::InvalidAttributeValue));
    for (name, answer, want) in [
        ("tower", Answer::Done, Some("tower")),
        ("twoer", invalid, Some("tower")),
        ("-", Answer::Done, None),
    ] {
        let change = [by_id(&first), (attr::TANDEM_LIMIT, name.into())];
        assert_eq!(send_dynamic(port, Code::CoaRequest, &change).await, answer, "{name}");
        assert_eq!(state().session(first.id).unwrap().radius_limit(), want, "{name}");
    }

    let by_user = [(attr::USER_NAME, b"u1@isp".to_vec())];
    assert_eq!(send_dynamic(port, Code::DisconnectRequest, &by_user).await, Answer::Done);
    assert!(state().session(first.id).is_none() && state().session(second.id).is_some());
    let stop = accounting_server.record(2).await;
    for name in [attr::ACCT_SESSION_ID, attr::USER_NAME, attr::NAS_IDENTIFIER, attr::NAS_PORT_ID] {
        assert_eq!(stop.get(name), start.get(name), "{name}");
    }
    assert_eq!(stop.get(attr::ACCT_STATUS_TYPE), Some(&[0, 0, 0, 2][..]));
    assert_eq!(stop.get(attr::ACCT_TERMINATE_CAUSE), Some(&[0, 0, 0, 6][..]), "Admin-Reset");
    assert_eq!(stop.get(attr::CLASS), Some(&[7][..]), "as set by the CoA");
    assert!(stop.get(attr::ACCT_INPUT_OCTETS).is_some());
}
