//! An accounting server, and sessions that it is told of.

use gateway::clock;
use gateway::member::Member;
use gateway::subscribers::proposer::{OpOutcome, Proposer};
use model::{Attachment, Authorisation, MacAddr, PortId, Secret, Session, Terms, Vlans};
use radius::server::Received;
use radius::{Attributes, Code};
use raft_store::{OpReply, PppoeUp, SessionOp};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::UdpSocket;

pub(crate) const SECRET: &str = "shared with the test";
/// A condition that does not hold by then fails the test.
const PATIENCE: Duration = Duration::from_secs(30);

/// An accounting server that remembers what it was told.
pub(crate) struct Accountant {
    pub(crate) address: SocketAddr,
    pub(crate) told: Arc<Mutex<Vec<Attributes>>>,
    pub(crate) is_there: Arc<AtomicBool>,
    /// Records that it gave no answer to.
    pub(crate) missed: Arc<AtomicU32>,
}

impl Accountant {
    pub(crate) async fn start() -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let (told, is_there, missed) = (Arc::default(), Arc::default(), Arc::default());
        let this = Self { address, told, is_there, missed };
        let (told, is_there, missed) =
            (this.told.clone(), this.is_there.clone(), this.missed.clone());
        tokio::spawn(async move {
            let (secret, mut octets) = (Secret::new(SECRET), vec![0; 4096]);
            while let Ok((len, from)) = socket.recv_from(&mut octets).await {
                let request = Received::open(&octets[..len], &secret).unwrap();
                if is_there.load(Ordering::Acquire) {
                    told.lock().unwrap().push(request.packet.attributes.clone());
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

    /// Waits for the record number `n` from 0.
    pub(crate) async fn record(&self, n: usize) -> Attributes {
        eventually("a record is told", || self.told.lock().unwrap().get(n).cloned()).await
    }
}

pub(crate) async fn eventually<T>(what: &str, check: impl FnMut() -> Option<T>) -> T {
    after_at_most(Duration::ZERO, what, check).await
}

/// The same for what may wait so long by design.
pub(crate) async fn after_at_most<T>(
    wait: Duration,
    what: &str,
    mut check: impl FnMut() -> Option<T>,
) -> T {
    let give_up = clock::now() + wait + PATIENCE;
    loop {
        if let Some(value) = check() {
            return value;
        }
        assert!(clock::now() < give_up, "not in time: {what}");
        clock::until(Some(clock::now() + Duration::from_millis(10))).await;
    }
}

/// A session as a RADIUS server has let it in.
pub(crate) async fn dial(member: &Member, n: u8) -> Arc<Session> {
    let store = member.local.store.clone();
    let group = store.state().groups().next().unwrap().clone();
    let proposer = Proposer::start(store, member.local.me, group.id);
    let terms = Terms { class: vec![vec![n]], ..Terms::default() };
    let authorisation = Authorisation {
        username: format!("u{n}@isp"),
        nas_identifier: "bng".into(),
        is_accounted: true,
        terms,
        ..Authorisation::default()
    };
    let op = SessionOp::PppoeUp(PppoeUp {
        authorisation: Some(Box::new(authorisation)),
        ..PppoeUp::new(
            Attachment { port: PortId(1), vlans: Vlans::NONE, mac: MacAddr([2, 9, 0, 0, 0, n]) },
            1000 + u16::from(n),
            format!("u{n}"),
        )
    });
    let outcome = proposer.propose(group.epoch, op).expect("room").await.unwrap();
    let OpOutcome::Committed(OpReply::Session(session)) = outcome else { panic!("{outcome:?}") };
    session
}
