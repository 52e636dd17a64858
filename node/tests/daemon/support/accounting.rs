//! A mock RADIUS accounting server, and sessions with accounting enabled.

use context::clock;
use gateway::member::Member;
use model::{
    Attachment, Authorisation, MacAddr, PortId, RadiusIdentity, Secret, Session, Terms, Vlans,
};
use radius::server::Received;
use radius::{Attributes, Code};
use raft_store::{OpReply, PppUp, SessionOp};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use subscribers::proposer::{OpOutcome, Proposer};
use tokio::net::UdpSocket;

pub(crate) const SECRET: &str = "shared with the test";
/// Timeout for a condition to become true.
const TIMEOUT: Duration = Duration::from_secs(30);

/// An accounting server that stores the records it receives.
pub(crate) struct AccountingServer {
    pub(crate) address: SocketAddr,
    pub(crate) records: Arc<Mutex<Vec<Attributes>>>,
    pub(crate) is_up: Arc<AtomicBool>,
    /// Number of requests ignored while the server was down.
    pub(crate) missed: Arc<AtomicU32>,
}

impl AccountingServer {
    pub(crate) async fn start() -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let (records, is_up, missed) = (Arc::default(), Arc::default(), Arc::default());
        let this = Self { address, records, is_up, missed };
        let (records, is_up, missed) =
            (this.records.clone(), this.is_up.clone(), this.missed.clone());
        tokio::spawn(async move {
            let (secret, mut buffer) = (Secret::new(SECRET), vec![0; 4096]);
            while let Ok((len, from)) = socket.recv_from(&mut buffer).await {
                let request = Received::open(&buffer[..len], &secret).unwrap();
                if is_up.load(Ordering::Acquire) {
                    records.lock().unwrap().push(request.packet.attributes.clone());
                    let code = Code::AccountingResponse;
                    let answer = request.answer(code, &Attributes::default(), &secret).unwrap();
                    socket.send_to(&answer, from).await.unwrap();
                } else {
                    missed.fetch_add(1, Ordering::AcqRel);
                }
            }
        });
        this
    }

    /// Waits for record `n`, counted from 0.
    pub(crate) async fn record(&self, n: usize) -> Attributes {
        eventually("a record arrives", || self.records.lock().unwrap().get(n).cloned()).await
    }
}

pub(crate) async fn eventually<T>(what: &str, check: impl FnMut() -> Option<T>) -> T {
    eventually_after(Duration::ZERO, what, check).await
}

/// Like [`eventually`], for a condition that by design may take up to `wait` longer.
pub(crate) async fn eventually_after<T>(
    wait: Duration,
    what: &str,
    mut check: impl FnMut() -> Option<T>,
) -> T {
    let deadline = clock::now() + wait + TIMEOUT;
    loop {
        if let Some(value) = check() {
            return value;
        }
        assert!(clock::now() < deadline, "timed out: {what}");
        clock::until(Some(clock::now() + Duration::from_millis(10))).await;
    }
}

/// Creates a session as if RADIUS had authorised it.
pub(crate) async fn connect_pppoe(member: &Member, n: u8) -> Arc<Session> {
    let store = member.context.store.clone();
    let group = store.state().groups().next().unwrap().clone();
    let proposer = Proposer::start(store, member.context.me, group.id);
    let terms = Terms { class: vec![vec![n]], ..Terms::default() };
    let authorisation = Authorisation {
        identity: RadiusIdentity {
            username: format!("u{n}@isp"),
            nas_identifier: "bng".into(),
            is_accounted: true,
            ..Default::default()
        },
        answer: terms.into(),
    };
    let op = SessionOp::PppUp(PppUp {
        authorisation: Some(Box::new(authorisation)),
        ..PppUp::new(
            Attachment { port: PortId(1), vlans: Vlans::NONE, mac: MacAddr([2, 9, 0, 0, 0, n]) },
            1000 + u16::from(n),
            format!("u{n}"),
        )
    });
    let outcome = proposer.propose(group.epoch, op).expect("room").await.unwrap();
    let OpOutcome::Committed(OpReply::Session(session)) = outcome else { panic!("{outcome:?}") };
    session
}
