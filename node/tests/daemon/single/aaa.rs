//! Accounting servers, and those who change sessions, against a running node without packets.

use crate::support::accountant::{Accountant, SECRET, dial, eventually};
use crate::support::ports::free;
use crate::support::site::Site;
use ::radius::coa::ErrorCause;
use ::radius::{
    Action, Answer, AttributeId, Attributes, Client, Code, Config, Event, Request, Server, Token,
    Value as _, attr,
};
use gateway::clock;
use model::{Secret, Session};
use serde_json::json;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use tokio::net::UdpSocket;

/// Asks for a change as a RADIUS server does, at another address than the one that the node's answers would leave from by themselves.
async fn ask(port: u16, code: Code, attributes: &[(AttributeId, Vec<u8>)]) -> Answer {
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
            heard = socket.recv_from(&mut octets) => {
                let (len, from) = heard.unwrap();
                client.step(Event::Datagram { socket: 0, from, octets: &octets[..len] }, clock::now())
            }
            () = clock::until(client.deadline()) => client.step(Event::Deadline, clock::now()),
        };
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_is_accounted_from_its_beginning_to_the_end_that_a_server_asks_for() {
    let accountant = Accountant::start().await;
    let port = free(1).port();
    let server =
        json!({"address": "127.0.0.1", "port": accountant.address.port(), "secret": SECRET});
    let radius = json!({
        "nas_address": "192.0.2.1",
        "accounting": {"servers": {"a": server}, "timeout_s": 3},
        "coa": {"port": port, "senders": {"a": {"address": "127.0.0.1", "secret": SECRET}}},
    });
    let site = Site::start(&[("radius", radius)]).await;
    let member = site.daemon.member.get().unwrap();
    let state = || member.local.store.state();

    // Nobody answers yet, and nothing is lost.
    let (first, second) = (dial(member, 1).await, dial(member, 2).await);
    let missed = || accountant.missed.load(Ordering::Acquire) > 1;
    eventually("the server was asked in vain", || missed().then_some(())).await;
    assert_eq!(state().accounting_len(), 2);
    accountant.is_there.store(true, Ordering::Release);
    let begun = [accountant.record(0).await, accountant.record(1).await];
    eventually("both have left the log", || (state().accounting_len() == 0).then_some(())).await;

    let text = |session: &Session| session.accounting_id().write();
    let begin = begun.iter().find(|r| r.get(attr::ACCT_SESSION_ID) == Some(&text(&first)[..]));
    let begin = begin.expect("the first session was told");
    assert_eq!(begin.get(attr::ACCT_STATUS_TYPE), Some(&[0, 0, 0, 1][..]));
    assert_ne!(begin.get(attr::ACCT_DELAY_TIME), Some(&[0; 4][..]), "it is old news");

    let by_id = |session: &Session| (attr::ACCT_SESSION_ID, text(session));
    let rate = (attr::TANDEM_RATE_DOWN, 5_000_000_u64.write());
    let change = [by_id(&first), rate.clone(), (attr::CLASS, vec![7])];
    assert_eq!(ask(port, Code::CoaRequest, &change).await, Answer::Done);
    assert_eq!(state().session(first.id).unwrap().rate.down_bps, 5_000_000);
    let stranger = [(attr::USER_NAME, b"nobody".to_vec()), rate];
    let refused = Answer::Refused(Some(ErrorCause::SessionContextNotFound));
    assert_eq!(ask(port, Code::CoaRequest, &stranger).await, refused);

    let by_user = [(attr::USER_NAME, b"u1@isp".to_vec())];
    assert_eq!(ask(port, Code::DisconnectRequest, &by_user).await, Answer::Done);
    assert!(state().session(first.id).is_none() && state().session(second.id).is_some());
    let end = accountant.record(2).await;
    for name in [attr::ACCT_SESSION_ID, attr::USER_NAME, attr::NAS_IDENTIFIER, attr::NAS_PORT_ID] {
        assert_eq!(end.get(name), begin.get(name), "{name}");
    }
    assert_eq!(end.get(attr::ACCT_STATUS_TYPE), Some(&[0, 0, 0, 2][..]));
    assert_eq!(end.get(attr::ACCT_TERMINATE_CAUSE), Some(&[0, 0, 0, 6][..]), "Admin-Reset");
    assert_eq!(end.get(attr::CLASS), Some(&[7][..]), "as it was changed");
    assert!(end.get(attr::ACCT_INPUT_OCTETS).is_some());
}
