//! Simulates a one-hour accounting server outage in virtual time, with the real state machine, sender and RADIUS
//! client.

use super::*;
use crate::radius::checkpoints;
use crate::radius::sessions::{INTERIM_TIMEOUT, Window, due, interim};
use ::radius::server::Received;
use ::radius::{Action, Attributes, Client, Code, Config, Event, Server, Token, Value, attr};
use model::{
    Attachment, Authorisation, ClusterId, DownReason, Epoch, Group, GroupId, GroupService, MacAddr,
    Node, NodeRole, Placement, Pool, PortId, RadiusIdentity, Rate, Revision, Secret, SessionId,
    Usage, Vlans,
};
use raft_store::{
    AccountingUpdate, Bootstrap, Command, Entry, OpReply, PppUp, Reply, SessionBatch, SessionOp,
};
use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddr};

const GROUP: GroupId = GroupId(1);
/// Cluster time at the start of the simulation.
const WALL_MS: u64 = 1_700_000_000_000;
/// The driver's poll interval.
const STEP_MS: u64 = 200;
const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
/// Number of subscribers when the outage starts.
const SESSIONS: u64 = 1_000;
/// During the outage, one subscriber connects and one disconnects per interval.
const CHURN_MS: u64 = 2_000;
const INTERIM_S: u32 = 600;
/// Interval between checks for due interim updates.
const INTERIM_CHECK_MS: u64 = 10_000;

/// A record that the server received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ReceivedRecord {
    at_ms: u64,
    status: u32,
    event_s: u32,
    delay_s: u32,
    time_s: Option<u32>,
    octets: Option<u32>,
}

struct MockServer {
    address: SocketAddr,
    secret: Secret,
    answers: bool,
    /// Records by Acct-Session-Id, in arrival order.
    received: BTreeMap<String, Vec<ReceivedRecord>>,
}

impl MockServer {
    fn receive(&mut self, payload: &[u8], now_ms: u64) -> Option<Vec<u8>> {
        if !self.answers {
            return None;
        }
        let request = Received::open(payload, &self.secret).unwrap();
        let attributes = &request.packet.attributes;
        let number = |id| attributes.get(id).map(|octets| u32::read(octets).unwrap());
        let received = ReceivedRecord {
            at_ms: now_ms,
            status: number(attr::ACCT_STATUS_TYPE).unwrap(),
            event_s: number(attr::EVENT_TIMESTAMP).unwrap(),
            delay_s: number(attr::ACCT_DELAY_TIME).unwrap_or(0),
            time_s: number(attr::ACCT_SESSION_TIME),
            octets: number(attr::ACCT_INPUT_OCTETS),
        };
        let session = attributes.get(attr::ACCT_SESSION_ID).unwrap().to_vec();
        self.received.entry(String::from_utf8(session).unwrap()).or_default().push(received);
        let none = Attributes::default();
        Some(request.answer(Code::AccountingResponse, &none, &self.secret).unwrap())
    }
}

/// The subject of an outstanding request.
enum Subject {
    Logged(AccountingKey),
    Interim { session: SessionId, until: Tick },
}

/// The accounting side of a node.
struct AccountingNode {
    me: NodeId,
    sender: AccountingSender,
    client: Client,
    outstanding: BTreeMap<Token, Subject>,
    request_count: u64,
    /// When it next polls the Raft log.
    poll_at: Option<Tick>,
}

impl AccountingNode {
    fn new(me: u64, server: &MockServer) -> Self {
        let server = Server { address: server.address, secret: server.secret.clone() };
        let client = Client::new(Config::accounting(vec![server]));
        let (sender, outstanding) = (AccountingSender::default(), BTreeMap::new());
        Self {
            me: NodeId(me),
            sender,
            client,
            outstanding,
            request_count: 0,
            poll_at: Some(Tick::ZERO),
        }
    }

    fn send(&mut self, subject: Subject, request: Request, now: Tick, server: &mut MockServer) {
        self.request_count += 1;
        let token = Token(self.request_count);
        self.outstanding.insert(token, subject);
        let random = [self.request_count.to_be_bytes(), now.as_ms().to_be_bytes()].concat();
        let random = random.try_into().unwrap();
        self.step(Event::Submit { token, request, random }, now, server);
    }

    fn step(&mut self, event: Event<'_>, now: Tick, server: &mut MockServer) {
        let mut actions = VecDeque::from(self.client.step(event, now));
        while let Some(action) = actions.pop_front() {
            match action {
                Action::Send { socket, payload, .. } => {
                    let Some(octets) = server.receive(&payload, now.as_ms()) else { continue };
                    let answer = Event::Datagram { socket, from: server.address, octets: &octets };
                    actions.extend(self.client.step(answer, now));
                }
                Action::Answered { token, answer } => self.finish(token, &Ok(answer), now),
                Action::GaveUp { token, why } => self.finish(token, &Err(why), now),
                Action::ServerDown(_) | Action::ServerUp(_) | Action::Drop(_) => {}
            }
        }
    }

    fn finish(&mut self, token: Token, outcome: &Outcome, now: Tick) {
        if let Some(Subject::Logged(key)) = self.outstanding.remove(&token) {
            self.sender.on_outcome(key, outcome, now);
            self.poll_at = Some(now);
        }
    }

    /// Cancels interim updates that are obsolete.
    fn cancel_interims(&mut self, state: &State, now: Tick, server: &mut MockServer) {
        let is_over = |outstanding: &Subject| match outstanding {
            Subject::Logged(_) => false,
            Subject::Interim { session, until } => {
                *until <= now || state.session(*session).is_none()
            }
        };
        let obsolete: Vec<Token> = self
            .outstanding
            .iter()
            .filter(|(_, outstanding)| is_over(outstanding))
            .map(|(token, _)| *token)
            .collect();
        for token in obsolete {
            self.outstanding.remove(&token);
            self.step(Event::Cancel(token), now, server);
        }
    }
}

/// The ground truth about a subscriber.
struct Subscriber {
    name: String,
    id: SessionId,
    began_ms: u64,
    ended_ms: Option<u64>,
}

struct World {
    now_ms: u64,
    state: State,
    revision: u64,
    epoch: Epoch,
    server: MockServer,
    /// The node that owns the group.
    owner: AccountingNode,
    subscribers: Vec<Subscriber>,
    /// Peak length of the accounting queue.
    queue_peak: usize,
}

fn usage_of(session: SessionId) -> Usage {
    Usage { octets_up: session.0 % 1_000_000, ..Usage::default() }
}

fn bootstrap() -> Bootstrap {
    let node = |id: u64| Node {
        id: NodeId(id),
        name: format!("n{id}"),
        role: NodeRole::Data,
        raft_addr: "127.0.0.1:1".parse().unwrap(),
        lease_addr: "127.0.0.1:1".parse().unwrap(),
        api_addr: "127.0.0.1:1".parse().unwrap(),
    };
    let group = Group {
        id: GROUP,
        name: "g".into(),
        vrid: 51,
        core_address: Ipv4Addr::new(10, 0, 0, 1),
        core_prefix_len: 24,
        preferred: vec![],
        placement: Placement::default(),
        ac_name: "bng".into(),
        served_hosts: None,
        services: vec![GroupService::Pppoe],
        owner: None,
        epoch: Epoch(0),
        revision: Revision(0),
    };
    let pool = Pool {
        name: "homes".into(),
        group: GROUP,
        service: GroupService::Pppoe,
        range: "100.64.0.2-100.64.255.254".parse().unwrap(),
        prefix_len: 16,
        gateway: Ipv4Addr::new(100, 64, 0, 1),
        dns: vec![],
        lease_s: 3600,
        nat: None,
        rate: Rate::default(),
        reservations: Default::default(),
        ipv6: None,
        relays: BTreeMap::new(),
        options: Default::default(),
    };
    Bootstrap {
        level: raft_store::LEVEL_SUPPORTED,
        cluster_id: ClusterId("test".into()),
        nodes: (1..=3).map(node).collect(),
        groups: vec![group],
        pools: vec![pool],
        subscribers: vec![],
        api_users: vec![],
        jwt_secret: Secret::new("s"),
        cookie_key: [7; 32],
    }
}

impl World {
    fn new() -> Self {
        let address = "192.0.2.10:1813".parse().unwrap();
        let secret = Secret::new("shared with it");
        let server = MockServer { address, secret, answers: true, received: BTreeMap::new() };
        let mut world = Self {
            now_ms: 0,
            state: State::new(),
            revision: 0,
            epoch: Epoch(0),
            owner: AccountingNode::new(0, &server),
            server,
            subscribers: vec![],
            queue_peak: 0,
        };
        world.commit(Command::Bootstrap(Box::new(bootstrap())));
        world.take_over(1);
        world
    }

    fn now(&self) -> Tick {
        Tick::from_ms(self.now_ms)
    }

    fn wall(&self) -> UnixMs {
        UnixMs(WALL_MS + self.now_ms)
    }

    fn commit(&mut self, command: Command) -> Reply {
        self.revision += 1;
        let entry = Entry { at: self.wall(), client: None, trace: None, command };
        let (reply, _) = self.state.apply(Revision(self.revision), &entry);
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        self.queue_peak = self.queue_peak.max(self.state.accounting_len());
        self.owner.poll_at = Some(self.now());
        reply
    }

    /// Fails the owner, losing its in-flight requests, and makes `node` the owner.
    fn take_over(&mut self, node: u64) {
        self.epoch.0 += 1;
        self.owner = AccountingNode::new(node, &self.server);
        self.commit(Command::Acquire { group: GROUP, node: NodeId(node), epoch: self.epoch });
    }

    fn op(&mut self, op: SessionOp) -> OpReply {
        let (node, epoch) = (self.owner.me, self.epoch);
        let batch = SessionBatch { group: GROUP, node, epoch, ops: vec![op] };
        let Reply::Sessions(mut replies) = self.commit(Command::Sessions(batch)) else {
            panic!("one reply per batched command");
        };
        replies.remove(0)
    }

    fn connect(&mut self) {
        let n = u16::try_from(self.subscribers.len() + 1).unwrap();
        let [high, low] = n.to_be_bytes();
        let authorisation = Authorisation {
            identity: RadiusIdentity {
                username: format!("u{n}@isp"),
                nas_identifier: "bng".into(),
                is_accounted: true,
                ..Default::default()
            },
            ..Authorisation::default()
        };
        let mac = MacAddr([2, 9, 0, 0, high, low]);
        let reply = self.op(SessionOp::PppUp(PppUp {
            authorisation: Some(Box::new(authorisation)),
            ..PppUp::new(
                Attachment { port: PortId(1), vlans: Vlans::NONE, mac },
                n,
                format!("u{n}"),
            )
        }));
        let OpReply::Session(session) = reply else { panic!("{reply:?}") };
        let (name, id) = (session.accounting_id(), session.id);
        self.subscribers.push(Subscriber { name, id, began_ms: self.now_ms, ended_ms: None });
    }

    fn disconnect(&mut self, n: usize) {
        let (session, reason) = (self.subscribers[n].id, DownReason::UserRequest);
        assert_eq!(self.op(SessionOp::Down { session, reason }), OpReply::Done);
        self.subscribers[n].ended_ms = Some(self.now_ms);
    }

    fn step(&mut self) {
        let update = self.work();
        if !update.is_empty() {
            self.commit(Command::Account(update));
        }
    }

    /// Runs one step of the drivers in `accounting.rs` and `sessions.rs`. Returns the update to commit.
    fn work(&mut self) -> AccountingUpdate {
        self.now_ms += STEP_MS;
        let (now, wall) = (self.now(), self.wall());
        let Self { state, owner, server, .. } = self;
        owner.cancel_interims(state, now, server);
        if owner.client.deadline().is_some_and(|at| at <= now) {
            owner.step(Event::Deadline, now, server);
        }
        if self.now_ms.is_multiple_of(INTERIM_CHECK_MS) {
            let window = Window { after: UnixMs(wall.0 - INTERIM_CHECK_MS), until: wall };
            for session in due(state, GROUP, INTERIM_S, window) {
                let Some(request) = interim(state, (session, None), usage_of(session.id), wall)
                else {
                    continue;
                };
                let subject =
                    Subject::Interim { session: session.id, until: now + INTERIM_TIMEOUT };
                owner.send(subject, request, now, server);
            }
        }
        if owner.poll_at.is_none_or(|at| now < at) {
            return AccountingUpdate::default();
        }
        owner.sender.follow(state);
        let count = |record: &Arc<AccountingRecord>| (record.key(), usage_of(record.session.id));
        let mut counted: Vec<_> = own_uncounted(state, owner.me).map(count).collect();
        if owner.sender.may_send(true, now) {
            counted.extend(overdue(state, wall).map(count));
            for (key, request) in owner.sender.next_requests(state, now, wall) {
                owner.send(Subject::Logged(key), request, now, server);
            }
        }
        owner.poll_at = owner.sender.wake(state);
        AccountingUpdate { delivered: owner.sender.delivered(), counted, ..Default::default() }
    }

    fn pass(&mut self, ms: u64) {
        let until = self.now_ms + ms;
        while self.now_ms < until {
            self.step();
        }
    }

    /// Advances time while subscribers connect and disconnect. Some that disconnect are old, and some were never
    /// reported.
    fn churn(&mut self, ms: u64) {
        for n in 0..ms / CHURN_MS {
            self.connect();
            let oldest = usize::try_from(self.now_ms / CHURN_MS).unwrap();
            let leaves = if n % 4 == 3 { self.subscribers.len() - 2 } else { oldest };
            if self.subscribers[leaves].ended_ms.is_none() {
                self.disconnect(leaves);
            }
            self.pass(CHURN_MS);
        }
    }

    /// Checks a subscriber's records against the ground truth. Returns the number of duplicates.
    fn check(&self, subscriber: &Subscriber) -> usize {
        let Subscriber { name, id, began_ms, ended_ms } = subscriber;
        let received = &self.server.received[name];
        let second = |ms: u64| u32::try_from((WALL_MS + ms) / 1000).unwrap();
        let mut stages: Vec<u32> = received.iter().map(|t| t.status).collect();
        stages.dedup();
        // Start, Interim-Update and Stop must arrive in that order.
        let want: &[u32] = if ended_ms.is_some() { &[1, 3, 2] } else { &[1, 3] };
        let expected: Vec<u32> =
            want.iter().copied().filter(|stage| *stage != 3 || stages.contains(&3)).collect();
        assert_eq!(stages, expected, "{name}: {received:?}");
        for t in received {
            let arrived = second(t.at_ms);
            assert!(arrived.abs_diff(t.event_s + t.delay_s) <= 1, "{name}: {t:?}");
            match t.status {
                1 => assert_eq!(t.event_s, second(*began_ms), "{name}: {t:?}"),
                2 => {
                    let ended_ms = ended_ms.unwrap();
                    assert_eq!(t.event_s, second(ended_ms), "{name}: {t:?}");
                    let lasted = u32::try_from((ended_ms - began_ms) / 1000).unwrap();
                    assert_eq!(t.time_s, Some(lasted), "{name}: {t:?}");
                    let octets = u32::try_from(usage_of(*id).octets_up).unwrap();
                    assert_eq!(t.octets, Some(octets), "{name}: {t:?}");
                }
                _ => {}
            }
        }
        let records = received.iter().filter(|t| t.status != 3).count();
        records - if ended_ms.is_some() { 2 } else { 1 }
    }
}

#[test]
fn twelve_minutes_without_a_server_and_two_takeovers_lose_no_record_and_no_session() {
    check_outage(12 * MINUTE_MS);
}

#[test]
fn long_run_an_hour_without_a_server_and_two_takeovers_lose_no_record_and_no_session() {
    check_outage(HOUR_MS);
}

fn check_outage(outage_ms: u64) {
    let mut world = World::new();
    for _ in 0..SESSIONS {
        world.connect();
    }
    world.pass(MINUTE_MS);
    assert_eq!(world.state.accounting_len(), 0, "all Starts are delivered");

    world.server.answers = false;
    world.queue_peak = 0;
    world.churn(outage_ms / 2);
    world.take_over(2);
    world.churn(outage_ms / 2);
    let added = world.subscribers.len() - usize::try_from(SESSIONS).unwrap();
    let ended = world.subscribers.iter().filter(|s| s.ended_ms.is_some()).count();
    assert_eq!(
        world.queue_peak,
        added + ended,
        "one record each, and interim updates take no room"
    );

    // This owner fails after the server acknowledged some records but before that is committed.
    world.server.answers = true;
    while world.work().delivered.is_empty() {}
    world.take_over(1);
    world.churn(5 * MINUTE_MS);
    world.pass(MINUTE_MS);
    assert_eq!((world.state.accounting_len(), world.state.accounting_dropped()), (0, 0));
    let on = world.subscribers.iter().filter(|s| s.ended_ms.is_none()).count();
    assert_eq!(world.state.sessions().len(), on, "no session was dropped");
    let twice: usize = world.subscribers.iter().map(|s| world.check(s)).sum();
    assert!((1..1_000).contains(&twice), "{twice} records came twice");
}

#[test]
fn a_handover_that_ends_between_a_poll_and_the_next_wait_still_wakes_the_sender() {
    let mut world = World::new();
    world.connect();
    let (mut sender, ends) = (AccountingSender::default(), Tick::ZERO + HANDOVER);
    assert!(!sender.may_send(true, Tick::ZERO));
    assert!(!sender.may_send(true, ends - Duration::from_millis(1)));
    // The driver sleeps past the end of the handover before it asks, and no further entry is applied.
    assert_eq!(sender.wake(&world.state), Some(ends));
    let later = ends + Duration::from_millis(99);
    assert!(sender.may_send(true, later));
    assert_eq!(sender.next_requests(&world.state, later, world.wall()).len(), 1, "the Start");
    assert_eq!(sender.wake(&world.state), None, "a handover that is over causes no busy loop");
}

#[test]
fn a_stop_never_reports_less_than_the_checkpoint() {
    let mut world = World::new();
    world.connect();
    let reported = Usage { octets_up: 500, packets_up: 5, octets_down: 900, packets_down: 9 };
    let checkpoints = vec![(world.subscribers[0].id, reported)];
    world.commit(Command::Account(AccountingUpdate { checkpoints, ..Default::default() }));
    world.disconnect(0);
    let stop = world.state.uncounted().next().unwrap();
    assert_eq!(final_count(&world.state, stop, Counters::default()).1, reported);
    let more = Counters { bytes_up: 600, ..Counters::default() };
    assert_eq!(final_count(&world.state, stop, more).1, Usage { octets_up: 600, ..reported });
}

#[test]
fn checkpoints_are_spread_over_their_interval_and_cover_every_interim_update() {
    const CHECKS: u64 = 60;
    let mut world = World::new();
    (0..200).for_each(|_| world.connect());
    let (state, none) = (&world.state, BTreeSet::new());
    let interval_ms = u64::from(checkpoints::INTERVAL_S) * 1000;
    let at = |check: u64| UnixMs(WALL_MS + check * interval_ms / CHECKS);
    let interims = |interim_s, window| -> BTreeSet<SessionId> {
        due(state, GROUP, interim_s, window).map(|session| session.id).collect()
    };
    let mut all = Vec::new();
    for check in 0..CHECKS {
        let window = Window { after: at(check), until: at(check + 1) };
        let periodic = checkpoints::due(state, GROUP, window, &none);
        assert!(periodic.len() < 30, "{} sessions at once", periodic.len());
        let with_default = checkpoints::due(state, GROUP, window, &interims(INTERIM_S, window));
        assert_eq!(with_default, periodic, "the default interim interval adds nothing");
        let frequent = interims(70, window);
        let with_frequent = checkpoints::due(state, GROUP, window, &frequent);
        assert!(frequent.iter().all(|id| with_frequent.contains(id)));
        all.extend(periodic);
    }
    all.sort_unstable();
    let sessions: Vec<SessionId> = world.subscribers.iter().map(|s| s.id).collect();
    assert_eq!(all, sessions, "each session once per interval");
    let first_of_epoch = Window { after: UnixMs::default(), until: at(CHECKS) };
    assert_eq!(checkpoints::due(state, GROUP, first_of_epoch, &none), sessions);
}
