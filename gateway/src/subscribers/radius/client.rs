//! The sockets and the clock of one client.

use crate::clock;
use crate::subscribers::access::EventCounters;
use ::radius::{
    Action, Answer, Client as Engine, Config, DropReason, Event, GiveUp, PACKET_OCTETS_MAX,
    Request, Token,
};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tracing::{debug, info, warn};

/// Questions that wait for the engine, and datagrams that do.
const QUEUE_MAX: usize = 1024;
/// Pause after a socket could not be read.
const PAUSE: Duration = Duration::from_millis(50);

/// What servers are asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Whether subscribers may come in.
    Authentication,
    /// To keep records.
    Accounting,
}

impl Purpose {
    /// The stable name, as in metrics and events.
    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Authentication => "authentication",
            Self::Accounting => "accounting",
        }
    }

    /// The same for dropped datagrams.
    const fn drops(self) -> &'static str {
        match self {
            Self::Authentication => "radius_authentication_drop",
            Self::Accounting => "radius_accounting_drop",
        }
    }
}

enum Job {
    Ask { token: Token, request: Box<Request>, done: oneshot::Sender<Outcome> },
    Forget(Token),
}

/// What became of a question.
pub(super) type Outcome = Result<Answer, GiveUp>;

/// A running client. It ends with its last clone.
#[derive(Clone)]
pub(super) struct Client {
    jobs: mpsc::Sender<Job>,
    asked: Arc<AtomicU64>,
    health: Arc<Health>,
}

/// The servers, and which of them do not answer.
pub(super) struct Health {
    servers: Vec<SocketAddr>,
    down: Mutex<BTreeSet<SocketAddr>>,
}

impl Health {
    fn down(&self) -> MutexGuard<'_, BTreeSet<SocketAddr>> {
        self.down.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Each server in the order in which they are asked, and whether it answers, as far as is known.
    pub(super) fn servers(&self) -> Vec<(SocketAddr, bool)> {
        let down = self.down();
        self.servers.iter().map(|server| (*server, !down.contains(server))).collect()
    }
}

/// Tells the engine, when dropped, that nobody waits any more.
struct Ticket {
    token: Token,
    jobs: mpsc::Sender<Job>,
}

impl Drop for Ticket {
    fn drop(&mut self) {
        // With a full queue the question goes on until its own end, and its answer is nobody's.
        let _ = self.jobs.try_send(Job::Forget(self.token));
    }
}

impl Client {
    /// Starts the task that speaks for it.
    pub(super) fn start(purpose: Purpose, config: Config, counters: Arc<EventCounters>) -> Self {
        let (jobs, inbox) = mpsc::channel(QUEUE_MAX);
        let servers = config.servers.iter().map(|server| server.address).collect();
        let health = Arc::new(Health { servers, down: Mutex::default() });
        let driver = Driver {
            purpose,
            engine: Engine::new(config.clone()),
            sockets: Vec::new(),
            waiting: BTreeMap::new(),
            health: health.clone(),
            untrusted: BTreeSet::new(),
            counters,
        };
        tokio::spawn(driver.run(config, inbox));
        Self { jobs, asked: Arc::default(), health }
    }

    /// Asks the servers. Dropping the future takes the question back.
    pub(super) async fn ask(&self, request: Request) -> Outcome {
        let token = Token(self.asked.fetch_add(1, Ordering::Relaxed));
        let (done, answer) = oneshot::channel();
        let job = Job::Ask { token, request: Box::new(request), done };
        if self.jobs.send(job).await.is_err() {
            return Err(GiveUp::NoServer);
        }
        let _ticket = Ticket { token, jobs: self.jobs.clone() };
        answer.await.unwrap_or(Err(GiveUp::NoAnswer))
    }

    pub(super) fn health(&self) -> &Health {
        &self.health
    }
}

/// Two sockets behind one number of the engine: a server has an address of one family.
struct Pair {
    v4: Option<Arc<UdpSocket>>,
    v6: Option<Arc<UdpSocket>>,
}

type Datagram = (u8, SocketAddr, Vec<u8>);

struct Driver {
    purpose: Purpose,
    engine: Engine,
    sockets: Vec<Pair>,
    waiting: BTreeMap<Token, oneshot::Sender<Outcome>>,
    health: Arc<Health>,
    /// Servers whose answers could not be trusted, and why, as was told.
    untrusted: BTreeSet<(SocketAddr, &'static str)>,
    counters: Arc<EventCounters>,
}

impl Driver {
    async fn run(mut self, config: Config, mut jobs: mpsc::Receiver<Job>) {
        let (heard, mut datagrams) = mpsc::channel(QUEUE_MAX);
        let mut readers = JoinSet::new();
        let has_v4 = config.servers.iter().any(|server| server.address.is_ipv4());
        let has_v6 = config.servers.iter().any(|server| server.address.is_ipv6());
        for number in 0..config.sockets {
            let v4 = self.open(has_v4, (Ipv4Addr::UNSPECIFIED, 0).into()).await;
            let v6 = self.open(has_v6, (Ipv6Addr::UNSPECIFIED, 0).into()).await;
            for socket in [&v4, &v6].into_iter().flatten() {
                readers.spawn(read(number, socket.clone(), heard.clone()));
            }
            self.sockets.push(Pair { v4, v6 });
        }
        loop {
            tokio::select! {
                job = jobs.recv() => match job {
                    Some(Job::Ask { token, request, done }) => {
                        self.waiting.insert(token, done);
                        let random = rand::random();
                        self.step(Event::Submit { token, request: *request, random });
                    }
                    Some(Job::Forget(token)) => {
                        self.waiting.remove(&token);
                        self.step(Event::Cancel(token));
                    }
                    None => return,
                },
                Some((socket, from, octets)) = datagrams.recv() => {
                    let heard = Event::Datagram { socket, from, octets: &octets };
                    for action in self.engine.step(heard, clock::now()) {
                        if let Action::Drop(reason) = &action {
                            self.tell_untrusted(from, reason);
                        }
                        self.carry_out(action);
                    }
                }
                () = clock::until(self.engine.deadline()) => self.step(Event::Deadline),
            }
        }
    }

    async fn open(&self, wanted: bool, addr: SocketAddr) -> Option<Arc<UdpSocket>> {
        if !wanted {
            return None;
        }
        let socket = UdpSocket::bind(addr).await;
        // A socket that was not seen to be writable yet refuses the first datagram.
        let socket = match socket {
            Ok(socket) => socket.writable().await.map(|()| socket),
            Err(error) => Err(error),
        };
        match socket {
            Ok(socket) => Some(Arc::new(socket)),
            Err(error) => {
                warn!(%error, %addr, purpose = self.purpose.label(), "no socket for RADIUS");
                None
            }
        }
    }

    fn step(&mut self, event: Event<'_>) {
        for action in self.engine.step(event, clock::now()) {
            self.carry_out(action);
        }
    }

    fn carry_out(&mut self, action: Action) {
        let purpose = self.purpose.label();
        match action {
            Action::Send { socket, to, payload } => {
                let pair = self.sockets.get(usize::from(socket));
                let socket =
                    pair.and_then(|p| if to.is_ipv4() { p.v4.as_ref() } else { p.v6.as_ref() });
                // What does not leave is repeated like what got lost.
                if let Some(Err(error)) = socket.map(|socket| socket.try_send_to(&payload, to)) {
                    debug!(%error, %to, purpose, "a RADIUS request did not leave");
                }
            }
            Action::Answered { token, answer } => self.finish(token, Ok(answer)),
            Action::GaveUp { token, why } => self.finish(token, Err(why)),
            Action::ServerDown(server) => {
                self.health.down().insert(server);
                warn!(event = "TANDEM-RADIUS-SERVER-DOWN", %server, purpose, "a RADIUS server does not answer");
            }
            Action::ServerUp(server) => {
                self.health.down().remove(&server);
                self.untrusted.retain(|(told, _)| *told != server);
                info!(event = "TANDEM-RADIUS-SERVER-UP", %server, purpose, "a RADIUS server answers again");
            }
            Action::Drop(reason) => {
                debug!(%reason, purpose, "a RADIUS datagram was dropped");
                self.counters.add(self.purpose.drops(), reason.label());
            }
        }
    }

    /// Says once why a server's answers count for nothing: else it only seems to be silent.
    fn tell_untrusted(&mut self, server: SocketAddr, reason: &DropReason) {
        let is_untrusted = matches!(
            reason,
            DropReason::Forged
                | DropReason::NoMessageAuthenticator
                | DropReason::BadMessageAuthenticator
        );
        if is_untrusted && self.untrusted.insert((server, reason.label())) {
            let purpose = self.purpose.label();
            warn!(event = "TANDEM-RADIUS-UNTRUSTED", %server, purpose, %reason, "the answers of a RADIUS server count for nothing");
        }
    }

    fn finish(&mut self, token: Token, outcome: Outcome) {
        if let Some(done) = self.waiting.remove(&token) {
            let _ = done.send(outcome);
        }
    }
}

async fn read(number: u8, socket: Arc<UdpSocket>, to: mpsc::Sender<Datagram>) {
    let mut octets = vec![0; PACKET_OCTETS_MAX];
    loop {
        match socket.recv_from(&mut octets).await {
            // A full queue loses datagrams as the network does.
            Ok((len, from)) => match to.try_send((number, from, octets[..len].to_vec())) {
                Ok(()) | Err(mpsc::error::TrySendError::Full(_)) => {}
                Err(mpsc::error::TrySendError::Closed(_)) => return,
            },
            Err(error) => {
                debug!(%error, "reading RADIUS answers failed");
                clock::until(Some(clock::now() + PAUSE)).await;
            }
        }
    }
}
