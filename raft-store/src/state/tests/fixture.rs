//! Test fixture: a small cluster whose invariants are checked after every entry.

use super::super::{ClientKey, PastSession, State};
use crate::change::Change;
use crate::command::{
    Bootstrap, Command, Entry, LeaseGrant, OpReply, PppUp, Refusal, Reply, RequestId, SessionBatch,
    SessionOp,
};
use model::{
    ApiRole, ApiUser, Attachment, ClusterId, Collection, Epoch, Group, GroupId, GroupService,
    Ipv6Use, MacAddr, NatPool, Node, NodeId, NodeRole, Placement, Pool, PortId, Rate, Revision,
    Secret, Session, SessionId, SessionKind, Subscriber, UnixMs, Vlans,
};
use std::assert_matches;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

pub(super) const EAST: GroupId = GroupId(1);
pub(super) const A: NodeId = NodeId(1);
pub(super) const B: NodeId = NodeId(2);
pub(super) const WITNESS: NodeId = NodeId(3);

pub(super) fn ip(text: &str) -> Ipv4Addr {
    text.parse().unwrap()
}

pub(super) fn node(id: u64, role: NodeRole) -> Node {
    Node {
        id: NodeId(id),
        name: format!("node-{id}"),
        role,
        raft_addr: "127.0.0.1:7000".parse().unwrap(),
        lease_addr: "127.0.0.1:7001".parse().unwrap(),
        api_addr: "127.0.0.1:8443".parse().unwrap(),
    }
}

pub(super) fn group(id: u32) -> Group {
    Group {
        id: GroupId(id),
        name: format!("group-{id}"),
        vrid: u8::try_from(id).unwrap(),
        core_address: Ipv4Addr::new(192, 0, 2, u8::try_from(id).unwrap()),
        core_prefix_len: 24,
        preferred: vec![],
        placement: Placement::default(),
        ac_name: "ac".to_owned(),
        served_hosts: None,
        services: vec![GroupService::Pppoe, GroupService::Dhcp],
        owner: Some(WITNESS), // ignored
        epoch: Epoch(77),     // ignored
        revision: Revision(77),
    }
}

pub(super) fn pool(name: &str, service: GroupService, range: &str, gateway: &str) -> Pool {
    Pool {
        name: name.to_owned(),
        group: EAST,
        service,
        range: range.parse().unwrap(),
        prefix_len: 24,
        gateway: ip(gateway),
        dns: vec![],
        lease_s: 600,
        nat: None,
        rate: Rate { down_bps: 10, up_bps: 1 },
        reservations: imbl::OrdMap::new(),
        ipv6: None,
        relays: std::collections::BTreeMap::new(),
        options: Default::default(),
    }
}

/// Returns a PPPoE pool with four addresses and six CGNAT port blocks.
pub(super) fn ppp_pool() -> Pool {
    let nat = NatPool {
        public: "198.51.100.1-198.51.100.2".parse().unwrap(),
        ports_per_block: 16_384,
        extra_blocks: 0,
        last_port: None,
    };
    Pool { nat: Some(nat), ..pool("ppp", GroupService::Pppoe, "10.0.0.10-10.0.0.13", "10.0.0.1") }
}

/// Returns a DHCP pool with eight addresses and its gateway inside the range.
pub(super) fn dhcp_pool() -> Pool {
    pool("dhcp", GroupService::Dhcp, "10.0.1.1-10.0.1.9", "10.0.1.5")
}

pub(super) fn subscriber(username: &str, address: Option<&str>) -> Subscriber {
    Subscriber {
        username: username.to_owned(),
        password: Secret::new("pw"),
        rate: None,
        address: address.map(ip),
        ..Subscriber::default()
    }
}

pub(super) fn api_user(username: &str, role: ApiRole) -> ApiUser {
    ApiUser::new(username, Secret::new("hash"), role)
}

pub(super) fn bootstrap() -> Bootstrap {
    Bootstrap {
        level: crate::LEVEL_SUPPORTED,
        cluster_id: ClusterId("test".to_owned()),
        nodes: vec![node(1, NodeRole::Data), node(2, NodeRole::Data), node(3, NodeRole::Witness)],
        groups: vec![group(1)],
        pools: vec![ppp_pool(), dhcp_pool()],
        subscribers: vec![],
        api_users: vec![api_user("admin", ApiRole::admin())],
        jwt_secret: Secret::new("jwt"),
        cookie_key: [1; 32],
    }
}

pub(super) fn at(n: u8) -> Attachment {
    Attachment {
        port: PortId(1),
        vlans: Vlans { outer: 100, inner: 0 },
        mac: MacAddr([2, 0, 0, 0, 0, n]),
    }
}

pub(super) fn pppoe(n: u8, sid: u16, username: &str) -> SessionOp {
    SessionOp::PppUp(PppUp::new(at(n), sid, username))
}

pub(super) fn pppoe_at(n: u8, sid: u16, username: &str, wanted: &str) -> SessionOp {
    let mut op = pppoe(n, sid, username);
    if let SessionOp::PppUp(PppUp { address, .. }) = &mut op {
        *address = Some(ip(wanted));
    }
    op
}

pub(super) fn lease(n: u8, client_id: &[u8], wanted: Option<&str>) -> SessionOp {
    SessionOp::LeaseGrant(LeaseGrant {
        client_id: client_id.to_vec(),
        address: wanted.map(ip),
        ..LeaseGrant::new(at(n), 600)
    })
}

/// A state with its log index, its clock and the changes of the last entry.
#[derive(Clone)]
pub(super) struct Cluster {
    pub(super) state: State,
    pub(super) index: u64,
    pub(super) now_s: u64,
    pub(super) changes: Vec<Change>,
}

impl Cluster {
    pub(super) fn empty() -> Self {
        Self { state: State::new(), index: 0, now_s: 1000, changes: vec![] }
    }

    /// Returns a bootstrapped cluster in which node A owns the group at epoch 1.
    pub(super) fn new() -> Self {
        Self::at_level(crate::LEVEL_SUPPORTED)
    }

    /// Like [`Self::new`], for the rules under which the log of an older release replays.
    pub(super) fn at_level(level: u32) -> Self {
        let mut cluster = Self::empty();
        let reply = cluster.run(Command::Bootstrap(Box::new(Bootstrap { level, ..bootstrap() })));
        assert_eq!(reply, Reply::Done);
        let acquired = cluster.run(Command::Acquire { group: EAST, node: A, epoch: Epoch(1) });
        assert_matches!(acquired, Reply::Acquired { .. });
        cluster
    }

    pub(super) fn run_as(&mut self, client: Option<RequestId>, command: Command) -> Reply {
        self.index += 1;
        let at = UnixMs(self.now_s * 1000);
        let entry = Entry { at, client, trace: None, command };
        let (reply, changes) = self.state.apply(Revision(self.index), &entry);
        self.changes = changes;
        check(&self.state);
        reply
    }

    pub(super) fn run(&mut self, command: Command) -> Reply {
        self.run_as(None, command)
    }

    #[track_caller]
    pub(super) fn done(&mut self, command: Command) {
        let text = format!("{command:?}");
        assert_eq!(self.run(command), Reply::Done, "{text}");
    }

    /// Runs a command that must be refused, and checks that only the log position and time changed.
    #[track_caller]
    pub(super) fn refused(&mut self, command: Command) -> Refusal {
        let text = format!("{command:?}");
        let mut before = self.state.clone();
        let Reply::Refused(refusal) = self.run(command) else { panic!("{text} was not refused") };
        before.advance(Revision(self.index));
        before.time = self.state.time;
        assert_eq!(before.digest(), self.state.digest(), "{text} changed something");
        assert_eq!(self.changes, [], "{text}");
        refusal
    }

    pub(super) fn ops_as(&mut self, node: NodeId, epoch: u64, ops: Vec<SessionOp>) -> Vec<OpReply> {
        let batch = SessionBatch { group: EAST, node, epoch: Epoch(epoch), ops };
        let Reply::Sessions(replies) = self.run(Command::Sessions(batch)) else {
            panic!("no batch")
        };
        replies
    }

    pub(super) fn op(&mut self, op: SessionOp) -> OpReply {
        let mut replies = self.ops_as(A, 1, vec![op]);
        assert_eq!(replies.len(), 1);
        replies.remove(0)
    }

    #[track_caller]
    pub(super) fn up(&mut self, op: SessionOp) -> Arc<Session> {
        let text = format!("{op:?}");
        match self.op(op) {
            OpReply::Session(session) => session,
            other @ (OpReply::Done | OpReply::Refused(_)) => panic!("{text}: {other:?}"),
        }
    }

    /// Runs an operation that must be refused and change nothing.
    #[track_caller]
    pub(super) fn op_refused(&mut self, op: SessionOp) -> Refusal {
        let text = format!("{op:?}");
        let mut before = self.state.clone();
        let OpReply::Refused(refusal) = self.op(op) else { panic!("{text} was not refused") };
        before.advance(Revision(self.index));
        before.time = self.state.time;
        assert_eq!(before.digest(), self.state.digest(), "{text} changed something");
        refusal
    }

    pub(super) fn down(&mut self, session: SessionId) {
        let reason = model::DownReason::UserRequest;
        assert_eq!(self.op(SessionOp::Down { session, reason }), OpReply::Done);
    }
}

/// Checks [`State::check_invariants`], and that the query methods agree with the sessions.
#[track_caller]
pub(super) fn check(state: &State) {
    assert_eq!(state.check_invariants(), Ok(()));
    let sessions: Vec<_> = state.sessions().collect();
    let count = sessions.len();
    let (mut sids, mut leases, mut statics, mut ends) = (0, 0, 0, 0);
    let mut blocks = Vec::new();
    for session in &sessions {
        let Session { id, group, attachment, address, .. } = ***session;
        assert_eq!(state.session_by_address(address).map(|s| s.id), Some(id), "address index");
        assert!(state.by_group.contains(&(group, id)), "group index");
        assert!(state.by_attachment.contains(&(group, attachment, id)), "attachment index");
        match &session.kind {
            SessionKind::Ppp(ppp) => {
                sids += 1;
                assert_eq!(state.session_by_link(group, ppp.transport).map(|s| s.id), Some(id));
                assert!(session.kind.pppoe_sid().is_none_or(|sid| !state.sid_free(group, sid)));
            }
            SessionKind::Dhcp(lease) => {
                leases += 1;
                let key = ClientKey::new(group, &lease.client_id, &attachment);
                assert!(state.by_client.contains(&(key, id)), "client index");
                assert_eq!(state.blocked_sessions(attachment.mac).contains(&id), lease.disallowed);
            }
            SessionKind::Static(fixed) => {
                statics += 1;
                assert_eq!(state.static_by_address(address).map(|s| s.id), Some(id));
                assert!(!attachment.is_known() || fixed.admits(&attachment), "{session:?}");
            }
        }
        if let Some(at) = session.ends_at() {
            ends += 1;
            assert!(state.by_end.contains(&(at, id)), "end index");
        }
        let pool = state.pool(&session.pool).expect("a session's pool exists");
        assert!(!state.gateways.contains_key(&address), "{address} is a gateway");
        assert_eq!(
            session.nat.is_some(),
            pool.nat.is_some() && pool.leads_to(address.into()),
            "{id}"
        );
        if let Some(block) = session.nat {
            assert!(state.nat_space(&pool.name).unwrap().is_allocated(block), "block of {id}");
            blocks.push((block.public, block.first_port, block.last_port));
            let by_nat = |port| state.session_by_nat(block.public, port).map(|s| s.id);
            assert_eq!(by_nat(block.first_port), Some(id));
            assert_eq!(by_nat(block.last_port), Some(id));
        }
    }
    assert_eq!(state.by_address.len(), count, "an address has one holder");
    blocks.sort_unstable();
    for pair in blocks.windows(2) {
        let ((public, _, last), (next, first, _)) = (pair[0], pair[1]);
        assert!(public < next || last < first, "blocks overlap: {pair:?}");
    }
    assert_eq!((state.by_group.len(), state.by_attachment.len()), (count, count));
    assert_eq!((state.by_link.len(), state.by_user.len()), (sids, sids));
    assert_eq!(state.by_account.len(), sids);
    assert_eq!(state.statics().count(), statics);
    assert_eq!((state.by_client.len(), state.by_end.len()), (leases, ends));
    assert_eq!(state.declined.len(), state.declined_by_end.len());
    check_pools(state);
    check_ipv6(state);
    check_documents(state);
    check_accounting(state);
    check_past_sessions(state);
}

#[track_caller]
fn check_past_sessions(state: &State) {
    let ends: Vec<_> = state.past_sessions(None).map(|(_, past)| past.end()).collect();
    assert!(ends.is_sorted_by(|a, b| a > b), "the newest first");
    let kept: Vec<_> = state.past_sessions.iter().map(|(_, sessions)| sessions.len()).collect();
    assert!(kept.iter().all(|n| (1..=PastSession::KEPT_EACH).contains(n)), "{kept:?}");
    let all = state.past_sessions.by_end.len();
    assert_eq!((ends.len(), kept.iter().sum::<usize>()), (all, all), "each has a customer");
}

#[track_caller]
fn check_accounting(state: &State) {
    let uncounted: Vec<_> = state.uncounted().map(|record| record.key()).collect();
    let open = |end: crate::SessionEnd| end.usage.is_none();
    let wanted = state.accounting().filter(|record| record.end.is_some_and(open));
    assert_eq!(uncounted, wanted.map(|record| record.key()).collect::<Vec<_>>());
    for record in state.accounting() {
        assert!(state.has_accounting(&record.key()));
        let ended = record.end.is_some();
        assert!(
            !ended || state.session(record.session.id).is_none(),
            "a running session has a Stop"
        );
    }
}

/// Checks that each prefix has one holder, is either free or held, and lies in its pool's current networks.
#[track_caller]
fn check_ipv6(state: &State) {
    let (mut held, mut external) = (0, 0);
    for session in state.sessions() {
        let Some(ipv6) = &session.ipv6 else { continue };
        for net in ipv6.held() {
            held += 1;
            assert_eq!(state.by_ipv6.get(&net.address()), Some(&session.id), "{net}");
        }
        // A session without prefixes does not prevent its pool from dropping IPv6.
        if ipv6.held().next().is_none() {
            continue;
        }
        let pool = state.pool(&ipv6.pool).expect("the pool is there");
        for purpose in Ipv6Use::ALL {
            let Some(net) = ipv6.get(purpose) else { continue };
            let mut parts = state.pools().filter_map(|pool| pool.ipv6.as_ref()?.parts(purpose));
            assert_eq!(parts.any(|parts| parts.contains(net)), state.overlaps_pool(net), "{net}");
            external += u64::from(!state.overlaps_pool(net));
            assert_eq!(state.session_by_ipv6(net.last()).map(|s| s.id), Some(session.id));
            assert_ne!(state.free_ipv6(&pool.name, purpose, net), Some(net), "{net} is held");
        }
    }
    assert_eq!(state.by_ipv6.len(), held, "a prefix has one holder");
    let usages = state.pools().flat_map(|pool| state.ipv6_usage(&pool.name));
    let used: u64 = usages.map(|usage| usage.total - usage.free).sum();
    assert_eq!(used + external, held as u64, "every used prefix has a holder");
}

#[track_caller]
fn check_documents(state: &State) {
    for collection in Collection::ALL {
        let limits = collection.limits();
        let size: usize = state.documents(collection).map(|(_, doc)| doc.value.len()).sum();
        assert_eq!(state.document_bytes(collection), size as u64, "{collection}");
        assert!(size as u64 <= limits.total_octets_max, "{collection} has {size} octets");
        assert!(state.document_count(collection) <= limits.documents_max, "{collection}");
    }
}

#[track_caller]
fn check_pools(state: &State) {
    let reserved = |name: &String| state.pool(name).map(|pool| pool.reservations.len());
    let all = state.pools.keys().filter_map(reserved).sum::<usize>();
    assert_eq!(state.reservations_by_address.len(), all, "an address is reserved once");
    for pool in state.pools.values() {
        let name = &pool.pool.name;
        let of_pool = state.sessions().filter(|session| session.pool == *name).count() as u64;
        assert_eq!(pool.sessions, of_pool, "sessions of {name}");
        let mut free = 0;
        for address in pool.pool.ranges().flat_map(|range| range.first..=range.last) {
            assert_eq!(pool.is_free(address), state.is_available(address), "{address} in {name}");
            free += u64::from(pool.is_free(address));
        }
        assert_eq!(pool.usage().free, free, "an address is fresh or freed, not both");
        let used = state.sessions().filter(|session| {
            let own = state.pool(&session.pool).unwrap().nat.as_ref();
            own.zip(pool.pool.nat.as_ref()).is_some_and(|(a, b)| a.has_blocks_of(b))
        });
        let used = used.flat_map(|session| session.port_blocks());
        let usage = state.nat_usage(name);
        assert_eq!(usage.map(|usage| usage.used), usage.map(|_| used.count() as u64), "blocks");
    }
    for group in state.groups() {
        let used = state
            .by_link
            .keys()
            .filter(|key| matches!(key, (id, model::PppTransport::Pppoe { .. }) if *id == group.id))
            .count();
        assert_eq!(state.pppoe_count(group.id), used);
        let of_kind = |is: fn(&SessionKind) -> bool| {
            state.sessions_of(group.id).filter(|s| is(&s.kind)).count() as u64
        };
        let (dhcp, statics) = (
            of_kind(|k| matches!(k, SessionKind::Dhcp(_))),
            of_kind(|k| matches!(k, SessionKind::Static(_))),
        );
        let l2tp = (state.links_after(group.id, None).count() - used) as u64;
        assert_eq!(
            state.session_counts(group.id),
            model::SessionCounts { pppoe: used as u64, l2tp, dhcp, statics }
        );
        assert_eq!(
            state.links_after(group.id, None).filter_map(|s| s.kind.pppoe_sid()).count(),
            used
        );
        let lines: BTreeSet<_> = state.sessions_of(group.id).map(|s| s.attachment.line()).collect();
        assert!(state.lines_of(group.id).eq(lines), "lines of {}", group.name);
    }
}
