//! Tests the engine against the protocol crates' clients, with a lossless link, the real state machine and virtual
//! time.

use super::*;
use crate::access::{Grant, LoginId, LoginOutcome, LoginRequest};
use model::{
    ClusterId, DownReason, Epoch, Ipv4Range, Node, NodeId, NodeRole, Placement, Pool, Rate,
    Revision, Secret, Session, SessionKind, Subscriber, Vlans,
};
use raft_store::{Bootstrap, Command, Entry, Reply, SessionBatch};
use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

mod accounting;
mod attributes;
mod carrier;
mod customer_limits;
mod disconnects;
mod displacement;
mod first_packet;
mod identity;
mod ipv6;
mod ipv6_only;
mod lease_limits;
mod line_rate;
mod logins;
mod migration;
mod no_quorum;
mod pools;
mod quality;
mod reauthorisation;
mod reconfigure;
mod relay;
mod settings;
mod statics;
mod storm;
mod stray_frames;
mod tunnels;
mod unconfirmed;
mod users;

const GROUP: GroupId = GroupId(1);
const PORT: PortId = PortId(1);
const EPOCH: Epoch = Epoch(1);
const ME: NodeId = NodeId(1);

struct Fixture {
    state: State,
    revision: u64,
    engine: Engine,
    counters: Arc<EventCounters>,
    pending_hosts: Arc<PendingHosts>,
    /// The upstream packet count reported for every session.
    packets_sent: Arc<AtomicU64>,
    now: Tick,
    /// The RADIUS requests that the engine sent.
    logins: Vec<(LoginId, LoginRequest)>,
    cancelled: Vec<LoginId>,
    probed_elsewhere: Vec<SessionId>,
    /// Changes committed by the engine's proposals, for tests that deliver them.
    committed: Vec<Change>,
}

fn shared(
    counters: &Arc<EventCounters>,
    pending_hosts: &Arc<PendingHosts>,
    packets_sent: &Arc<AtomicU64>,
) -> Shared {
    let packets_sent = packets_sent.clone();
    Shared {
        counters: counters.clone(),
        pending_hosts: pending_hosts.clone(),
        mtu: 1508,
        core_mtu: 1500,
        packets_sent: Arc::new(move |_| Some(packets_sent.load(Ordering::Relaxed))),
    }
}

fn group() -> Group {
    Group {
        id: GROUP,
        name: "g1".into(),
        vrid: 51,
        core_address: Ipv4Addr::new(10, 0, 0, 1),
        core_prefix_len: 24,
        preferred: vec![],
        placement: Placement::default(),
        ac_name: "bng".into(),
        served_hosts: None,
        services: vec![GroupService::Pppoe, GroupService::Dhcp],
        owner: None,
        epoch: Epoch(0),
        revision: Revision(0),
    }
}

fn pool(name: &str, service: GroupService, net: u8, last: u8) -> Pool {
    Pool {
        name: name.into(),
        group: GROUP,
        service,
        range: Ipv4Range {
            first: Ipv4Addr::new(100, net, 0, 2),
            last: Ipv4Addr::new(100, net, 0, last),
        },
        prefix_len: 24,
        gateway: Ipv4Addr::new(100, net, 0, 1),
        dns: vec![Ipv4Addr::new(192, 0, 2, 53)],
        lease_s: 60,
        nat: None,
        rate: Rate::default(),
        reservations: Default::default(),
        ipv6: None,
        relays: std::collections::BTreeMap::new(),
        options: Default::default(),
    }
}

impl Fixture {
    /// Creates a group owned by this node. Each pool has addresses up to `.last`.
    fn new(last: u8) -> Self {
        let addr = "127.0.0.1:1".parse().unwrap();
        let node = Node {
            id: ME,
            name: "n1".into(),
            role: NodeRole::Data,
            raft_addr: addr,
            lease_addr: addr,
            api_addr: addr,
        };
        let bootstrap = Bootstrap {
            level: raft_store::LEVEL_SUPPORTED,
            cluster_id: ClusterId("test".into()),
            nodes: vec![node],
            groups: vec![group()],
            pools: vec![
                pool("pppoe", GroupService::Pppoe, 64, last),
                pool("dhcp", GroupService::Dhcp, 65, last),
            ],
            subscribers: vec![Subscriber {
                username: "user".into(),
                password: Secret::new("right"),
                // Many tests connect several routers with this account.
                max_sessions: Some(10_000),
                ..Subscriber::default()
            }],
            api_users: vec![],
            jwt_secret: Secret::new("s"),
            cookie_key: [7; 32],
        };
        // The DHCP clients of these tests are no customers, and only some tests expect probes.
        let config = serde_json::json!({"config": {"dhcp": {"customers_only": false}, "line_probes": {"interval_s": 0}}});
        let open_dhcp = context::settings::document::put(
            model::Collection::Config,
            context::settings::RUNNING,
            &config,
            raft_store::Expect::Any,
        );
        let counters = Arc::new(EventCounters::default());
        let mut state = State::new();
        let mut revision = 0;
        for command in [
            Command::Bootstrap(Box::new(bootstrap)),
            Command::Acquire { group: GROUP, node: ME, epoch: EPOCH },
            Command::Documents(vec![open_dhcp].into()),
        ] {
            revision += 1;
            let reply = commit(&mut state, revision, command);
            assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        }
        let now = Tick::from_ms(1_000);
        let pending_hosts = Arc::new(PendingHosts::default());
        let packets_sent = Arc::new(AtomicU64::new(0));
        let shared = shared(&counters, &pending_hosts, &packets_sent);
        let engine = Engine::new(&group(), &state, shared, now);
        let (logins, cancelled, committed) = (vec![], vec![], vec![]);
        Self {
            state,
            revision,
            engine,
            counters,
            pending_hosts,
            packets_sent,
            now,
            logins,
            cancelled,
            probed_elsewhere: Vec::new(),
            committed,
        }
    }

    /// Simulates a failover: a new engine with only the replicated state.
    fn take_over(&mut self) {
        self.pending_hosts = Arc::new(PendingHosts::default());
        let shared = shared(&self.counters, &self.pending_hosts, &self.packets_sent);
        self.engine = Engine::new(&group(), &self.state, shared, self.now);
    }

    /// Delivers a frame, executes all outputs and returns the frames sent.
    fn frame(&mut self, bytes: &[u8]) -> Vec<Vec<u8>> {
        self.receive_frame(bytes);
        self.settle()
    }

    /// Delivers a frame without executing the outputs.
    fn receive_frame(&mut self, bytes: &[u8]) {
        self.engine.on_frame(PORT, bytes, &self.state, self.now, ipv6_only::wall(self.now));
    }

    /// Advances time to `ms` and executes the outputs.
    fn until(&mut self, ms: u64) -> Vec<Vec<u8>> {
        self.now = Tick::from_ms(ms);
        self.engine.on_time(&self.state, self.now);
        self.settle()
    }

    fn settle(&mut self) -> Vec<Vec<u8>> {
        let mut frames = Vec::new();
        loop {
            // The driver's `on_time` does this after every event.
            self.engine.withhold_proposals(&self.state, self.now);
            let outputs = self.engine.take_output();
            if outputs.is_empty() {
                return frames;
            }
            for output in outputs {
                match output {
                    Output::Send { frame, .. }
                    | Output::Tunnel(TunnelOutput::Datagram(_, frame)) => frames.push(frame),
                    Output::Login { id, request } => self.logins.push((id, *request)),
                    Output::CancelLogin(id) => self.cancelled.push(id),
                    Output::ProbeElsewhere { session, .. } => self.probed_elsewhere.push(session),
                    Output::Tunnel(output) => panic!("unexpected {output:?}"),
                    Output::Propose { pending, op } => {
                        let batch =
                            SessionBatch { group: GROUP, node: ME, epoch: EPOCH, ops: vec![op] };
                        self.revision += 1;
                        let at = ipv6_only::wall(self.now);
                        let entry = Entry { at, ..entry(Command::Sessions(batch)) };
                        // A follower gets the reply before it has applied the entry.
                        let before = self.state.clone();
                        let (reply, changes) = self.state.apply(Revision(self.revision), &entry);
                        self.committed.extend(changes);
                        let Reply::Sessions(mut replies) = reply else {
                            panic!("one reply per batched command");
                        };
                        let outcome = OpOutcome::Committed(replies.remove(0));
                        self.engine.on_outcome(pending, &outcome, &before, self.now);
                    }
                }
            }
        }
    }
}

fn entry(command: Command) -> Entry {
    Entry { at: UnixMs(1_700_000_000_000), client: None, trace: None, command }
}

fn commit(state: &mut State, revision: u64, command: Command) -> Reply {
    state.apply(Revision(revision), &entry(command)).0
}

const MAC: MacAddr = MacAddr([2, 0, 0, 0, 0, 9]);

/// A PPPoE client on the link.
struct PppoeClient {
    discovery: ::pppoe::client::Client,
    ppp: ppp::client::Client,
    cfg: ppp::client::ClientConfig,
    server: MacAddr,
    sid: u16,
    address: Option<Ipv4Addr>,
    down: bool,
    mac: MacAddr,
    vlans: Vlans,
}

impl PppoeClient {
    fn new(password: &str) -> Self {
        let cfg = ppp::client::ClientConfig {
            username: "user".into(),
            password: Secret::new(password),
            ..ppp::client::ClientConfig::default()
        };
        Self {
            discovery: ::pppoe::client::Client::new(::pppoe::client::Config::new("", [1, 2, 3, 4])),
            ppp: ppp::client::Client::new(0x1234_5678),
            cfg,
            server: MacAddr::BROADCAST,
            sid: 0,
            address: None,
            down: false,
            mac: MAC,
            vlans: Vlans::NONE,
        }
    }

    fn emit(&self, dst: MacAddr, ethertype: u16, payload: &[u8]) -> Vec<u8> {
        let (vlans, s_tag) = (self.vlans, self.vlans.has_service_tag());
        Frame { dst, src: self.mac, vlans, s_tag, ethertype, payload }.emit()
    }

    fn discovery(&mut self, actions: Vec<::pppoe::client::Action>, now: Tick) -> Vec<Vec<u8>> {
        let mut out = Vec::new();
        for action in actions {
            match action {
                ::pppoe::client::Action::Send { dst, payload } => {
                    out.push(self.emit(dst, ethertype::PPPOE_DISCOVERY, &payload));
                }
                ::pppoe::client::Action::Opened { sid, server } => {
                    (self.sid, self.server) = (sid, server);
                    let actions = self.ppp.step(ppp::client::Event::Start, now, &self.cfg);
                    out.extend(self.ppp(actions));
                }
                ::pppoe::client::Action::Closed | ::pppoe::client::Action::Failed => {
                    self.down = true
                }
            }
        }
        out
    }

    fn ppp(&mut self, actions: Vec<ppp::client::Action>) -> Vec<Vec<u8>> {
        let mut out = Vec::new();
        for action in actions {
            match action {
                ppp::client::Action::Send(frame) => {
                    let payload = ::pppoe::emit_session(self.sid, &frame);
                    out.push(self.emit(self.server, ethertype::PPPOE_SESSION, &payload));
                }
                ppp::client::Action::Up { local, .. } => self.address = Some(local),
                ppp::client::Action::Networks(_) => {}
                ppp::client::Action::Down(_) => self.down = true,
            }
        }
        out
    }

    fn on_frame(&mut self, bytes: &[u8], now: Tick) -> Vec<Vec<u8>> {
        let frame = Frame::parse(bytes).unwrap();
        match frame.ethertype {
            ethertype::PPPOE_DISCOVERY => {
                let packet = ::pppoe::Packet::parse(frame.payload).unwrap();
                let event = ::pppoe::client::Event::Frame { from_mac: frame.src, packet: &packet };
                let actions = self.discovery.step(event, now);
                self.discovery(actions, now)
            }
            ethertype::PPPOE_SESSION => {
                let (_, ppp) = ::pppoe::parse_session(frame.payload).unwrap();
                let actions = self.ppp.step(ppp::client::Event::Frame(ppp), now, &self.cfg);
                self.ppp(actions)
            }
            _ => vec![],
        }
    }

    /// Exchanges frames until both sides are silent.
    fn exchange_frames(&mut self, fixture: &mut Fixture, mut frames: Vec<Vec<u8>>) {
        for _ in 0..200 {
            let answers: Vec<Vec<u8>> = frames.iter().flat_map(|f| fixture.frame(f)).collect();
            if answers.is_empty() {
                return;
            }
            frames = answers.iter().flat_map(|f| self.on_frame(f, fixture.now)).collect();
        }
        panic!("the exchange never ends");
    }

    fn connect(&mut self, fixture: &mut Fixture) {
        let actions = self.discovery.step(::pppoe::client::Event::Start, fixture.now);
        let frames = self.discovery(actions, fixture.now);
        self.exchange_frames(fixture, frames);
    }
}

/// Leaves out the ARP requests, with which the engine looks for another gateway.
fn arp_replies(mut frames: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    frames.retain(|bytes| {
        let arp = Arp::parse(Frame::parse(bytes).unwrap().payload).unwrap();
        arp.operation == ArpOperation::Reply
    });
    frames
}

fn count(fixture: &Fixture, name: &str, label: &str) -> u64 {
    fixture
        .counters
        .all()
        .iter()
        .find(|(n, l, _)| *n == name && *l == label)
        .map_or(0, |(_, _, n)| *n)
}

#[test]
fn pppoe_client_gets_the_committed_address() {
    let mut fixture = Fixture::new(10);
    let mut ppp_client = PppoeClient::new("right");
    ppp_client.connect(&mut fixture);
    let session = fixture.state.session_by_pppoe(GROUP, ppp_client.sid).expect("committed").clone();
    assert_eq!(ppp_client.address, Some(session.address));
    assert_eq!(ppp_client.server, group().virtual_mac());
    assert_eq!(session.username, "user");
    assert_eq!(count(&fixture, "sessions", "pppoe_up"), 1);
}

#[test]
fn a_wrong_password_makes_no_session() {
    let mut fixture = Fixture::new(10);
    let mut ppp_client = PppoeClient::new("wrong");
    ppp_client.connect(&mut fixture);
    assert!(ppp_client.address.is_none() && ppp_client.down);
    assert_eq!(fixture.state.sessions().len(), 0);
}

#[test]
fn an_exhausted_pool_ends_the_link_and_is_counted() {
    let mut fixture = Fixture::new(2);
    let mut first = dhcp::client::Client::new(dhcp::client::Config::new(MAC), 7);
    let actions = first.step(dhcp::client::Event::Start, fixture.now);
    dhcp_exchange(&mut fixture, &mut first, actions);
    assert!(first.address().is_some(), "the only address of the DHCP pool");
    let mut ppp_client = PppoeClient::new("right");
    ppp_client.connect(&mut fixture);
    assert!(ppp_client.address.is_some(), "the only address of the PPPoE pool");
    let mut other = PppoeClient::new("right");
    other.mac = MacAddr([2, 0, 0, 0, 0, 10]);
    other.connect(&mut fixture);
    assert!(other.address.is_none() && other.down, "terminated");
    assert_eq!(count(&fixture, "session_refused", "pool_exhausted"), 1);
    let shortages = Vec::from_iter(fixture.counters.take_shortages());
    assert_matches!(shortages[..], [crate::access::Shortage::Addresses { .. }]);
    assert_eq!(fixture.state.sessions().len(), 2);
}

#[test]
fn link_keeps_its_magic_number_after_failover() {
    let mut fixture = Fixture::new(10);
    let mut ppp_client = PppoeClient::new("right");
    ppp_client.connect(&mut fixture);
    fixture.take_over();
    let SessionKind::Ppp(saved) =
        &fixture.state.session_by_pppoe(GROUP, ppp_client.sid).unwrap().kind
    else {
        panic!("a PPPoE session");
    };
    let (ours, theirs) = (saved.local_magic, saved.peer_magic);
    // LCP Echo-Request, RFC 1661 §5.8, with the client's magic number.
    let mut echo = vec![0xc0, 0x21, 9, 1, 0, 8];
    echo.extend(theirs.to_be_bytes());
    let payload = ::pppoe::emit_session(ppp_client.sid, &echo);
    let frame = ppp_client.emit(ppp_client.server, ethertype::PPPOE_SESSION, &payload);
    let answers = fixture.frame(&frame);
    let reply = answers
        .iter()
        .filter_map(|f| {
            let frame = Frame::parse(f).unwrap();
            let (_, ppp) = ::pppoe::parse_session(frame.payload).ok()?;
            (ppp.get(2) == Some(&10)).then(|| ppp[6..10].to_vec())
        })
        .next();
    assert_eq!(reply, Some(ours.to_be_bytes().to_vec()), "an Echo-Reply with our old magic number");
}

#[test]
fn dead_peer_is_removed_by_lcp_echo_after_failover() {
    let mut fixture = Fixture::new(10);
    let mut ppp_client = PppoeClient::new("right");
    ppp_client.connect(&mut fixture);
    fixture.take_over();
    let mut ms = 1_000;
    while fixture.state.sessions().len() == 1 && ms < 300_000 {
        ms += 500;
        fixture.until(ms);
    }
    assert_eq!(fixture.state.sessions().len(), 0);
    assert!((90_000..160_000).contains(&ms), "three echoes of 30 s each, gone after {ms} ms");
    assert_eq!(count(&fixture, "pppoe_down", DownReason::LostCarrier.label()), 1);
}

#[test]
fn qinq_link_keeps_its_s_tag_after_failover() {
    let mut fixture = Fixture::new(10);
    let mut ppp_client = PppoeClient::new("right");
    ppp_client.vlans = Vlans { outer: 200, inner: 20 };
    ppp_client.connect(&mut fixture);
    let tags = |frames: Vec<Vec<u8>>| {
        let frame = Frame::parse(frames.first().expect("a frame")).unwrap();
        (frame.vlans, frame.s_tag)
    };
    fixture.take_over();
    let mut echo = Vec::new();
    // The subscriber is silent, so its tags can come only from the replicated state.
    for ms in (1_000..120_000).step_by(500) {
        echo.extend(fixture.until(ms));
        if !echo.is_empty() {
            break;
        }
    }
    assert_eq!(tags(echo), (ppp_client.vlans, true), "LCP Echo-Request");
    fixture.take_over();
    let session = fixture.state.session_by_pppoe(GROUP, ppp_client.sid).unwrap().clone();
    let reason = DownReason::AdminReset;
    let changes = vec![Change::SessionDown { session, reason }];
    let revision = Revision(fixture.revision + 1);
    let batch = ChangeBatch { revision, at: UnixMs(1_700_000_000_000), trace: None, changes };
    fixture.engine.on_changes(&batch, &fixture.state, fixture.now);
    assert_eq!(tags(fixture.settle()), (ppp_client.vlans, true), "PADT");
}

#[test]
fn unknown_or_spoofed_session_id_gets_a_padt() {
    let mut fixture = Fixture::new(10);
    let mut ppp_client = PppoeClient::new("right");
    ppp_client.connect(&mut fixture);
    let echo = [0xc0, 0x21, 9, 1, 0, 8, 0, 0, 0, 0];
    let data = [0x00, 0x21, 0x45, 0, 0, 20, 0, 0, 0, 0];
    let frame = |sid, src, ppp: &[u8]| {
        let payload = ::pppoe::emit_session(sid, ppp);
        storm::frame(src, ppp_client.server, ethertype::PPPOE_SESSION, &payload)
    };
    for (sid, src) in [(999, MAC), (ppp_client.sid, MacAddr([2, 0, 0, 0, 0, 66]))] {
        for ppp in [echo, data] {
            let answers = fixture.frame(&frame(sid, src, &ppp));
            let padt = Frame::parse(&answers[0]).unwrap();
            assert_eq!(
                (padt.ethertype, padt.payload[1]),
                (ethertype::PPPOE_DISCOVERY, 0xa7),
                "sid {sid}, {ppp:?}"
            );
        }
    }
    assert_eq!(fixture.state.sessions().len(), 1, "real session kept");
    let early = fixture.frame(&frame(ppp_client.sid, MAC, &data));
    assert_eq!(early, Vec::<Vec<u8>>::new(), "the kernel did not know its session yet");
}

#[test]
fn padt_is_accepted_only_from_the_sessions_host() {
    let mut fixture = Fixture::new(10);
    let mut ppp_client = PppoeClient::new("right");
    ppp_client.connect(&mut fixture);
    let padt = |src| {
        let payload = ::pppoe::padt(ppp_client.sid, None);
        let dst = ppp_client.server;
        Frame {
            dst,
            src,
            vlans: Vlans::NONE,
            s_tag: false,
            ethertype: ethertype::PPPOE_DISCOVERY,
            payload: &payload,
        }
        .emit()
    };
    fixture.frame(&padt(MacAddr([2, 0, 0, 0, 0, 66])));
    assert_eq!(fixture.state.sessions().len(), 1);
    fixture.frame(&padt(MAC));
    assert_eq!(fixture.state.sessions().len(), 0);
}

/// Runs a DHCP exchange between `client` and the engine.
fn dhcp_exchange(
    fixture: &mut Fixture,
    client: &mut dhcp::client::Client,
    actions: Vec<dhcp::client::Action>,
) {
    (0..10).fold(actions, |actions, _| dhcp_round_trip(fixture, client, &actions));
}

/// Sends a client's messages and delivers the replies. Returns what the client does next.
fn dhcp_round_trip(
    fixture: &mut Fixture,
    client: &mut dhcp::client::Client,
    actions: &[dhcp::client::Action],
) -> Vec<dhcp::client::Action> {
    let mut answers = Vec::new();
    for action in actions {
        if let dhcp::client::Action::Send { payload, src_ip, dst_ip, .. } = action {
            let packet =
                Udp4 { src: *src_ip, dst: *dst_ip, src_port: 68, dst_port: 67, ttl: 64, payload }
                    .emit();
            let frame = Frame {
                dst: MacAddr::BROADCAST,
                src: dhcp::wire::Origin::of(payload).chaddr,
                vlans: Vlans::NONE,
                s_tag: false,
                ethertype: ethertype::IPV4,
                payload: &packet,
            };
            answers.extend(fixture.frame(&frame.emit()));
        }
    }
    let receive = |answer: &Vec<u8>| {
        let udp = Udp4::parse(Frame::parse(answer).unwrap().payload).unwrap().unwrap();
        client.step(dhcp::client::Event::Message(udp.payload), fixture.now)
    };
    answers.iter().flat_map(receive).collect()
}

#[test]
fn a_dhcp_lease_is_committed_before_the_ack_and_renewed_at_the_new_owner() {
    let mut fixture = Fixture::new(10);
    let mut client = dhcp::client::Client::new(dhcp::client::Config::new(MAC), 7);
    let actions = client.step(dhcp::client::Event::Start, fixture.now);
    dhcp_exchange(&mut fixture, &mut client, actions);
    let address = client.address().expect("bound");
    let session = fixture.state.session_by_address(address).expect("committed").clone();
    fixture.take_over();
    fixture.now = client.deadline().expect("T1");
    let actions = client.step(dhcp::client::Event::Deadline, fixture.now);
    dhcp_exchange(&mut fixture, &mut client, actions);
    let renewed = fixture.state.session_by_address(address).expect("still up");
    assert_eq!(client.address(), Some(address));
    assert_eq!(renewed.id, session.id);
    assert!(renewed.modified > session.modified, "the renewal is in the log");
}
