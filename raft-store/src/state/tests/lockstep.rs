//! Property test on random logs: the invariants hold in every state, and replicas never diverge.

use super::accounting::login;
use super::documents::{delete, log, put};
use super::fixture::*;
use super::ipv6::{host, ipv6_op, ipv6_pool};
use super::patches::self_patch;
use super::reservations::{by_mac, reserved};
use super::routed::{routed, through};
use crate::State;
use crate::command::{
    AccountingUpdate, ChangeTerms, Command, DocumentBatch, Entry, Expect, GapNote, HostUp,
    LEVEL_CHECKPOINTS, LEVEL_CUSTOMERS, LeaseEdit, LeaseGrant, PppUp, PutStatic, RequestId,
    SessionBatch, SessionOp, StaticEdit,
};
use model::{
    ApiRole, ApiUser, BanScope, Collection, DownReason, Epoch, FenceGap, GroupService, MoveReason,
    NodeId, NodeRole, Pool, Rate, Revision, SessionId, StaticSession, Terms, UnixMs, Usage,
};
use proptest::prelude::*;

/// A random step. Its numbers are interpreted against the current state, so that most commands hit an existing object.
#[derive(Clone, Debug)]
struct Step {
    what: u8,
    n: u8,
    m: u8,
    client: Option<RequestId>,
    elapsed_ms: u64,
}

fn step() -> impl Strategy<Value = Step> {
    let request = (0..3_u64, 0..12_u64).prop_map(|(client, n)| RequestId::new(client, n));
    let client = prop::option::weighted(0.3, request);
    (0..66_u8, any::<u8>(), any::<u8>(), client, 0..200_000_u64)
        .prop_map(|(what, n, m, client, elapsed_ms)| Step { what, n, m, client, elapsed_ms })
}

/// Picks an existing session by number.
fn some_session(state: &State, n: u8) -> SessionId {
    let count = state.sessions().len().max(1);
    state.sessions().nth(usize::from(n) % count).map_or(SessionId(n.into()), |session| session.id)
}

fn wanted(m: u8, net: u8) -> Option<String> {
    m.is_multiple_of(3).then(|| format!("10.0.{net}.{}", m % 16))
}

/// Returns a session operation. Half of the sessions use accounting, and some have a session timeout.
fn op(state: &State, what: u8, n: u8, m: u8) -> SessionOp {
    let mut op = plain_op(state, what, n, m);
    if let SessionOp::PppUp(PppUp { authorisation, .. })
    | SessionOp::LeaseGrant(LeaseGrant { authorisation, .. })
    | SessionOp::HostUp(HostUp { authorisation, .. }) = &mut op
        && n.is_multiple_of(2)
    {
        *authorisation = login(terms(m));
    }
    op
}

fn terms(m: u8) -> Terms {
    Terms { session_timeout_s: m.is_multiple_of(5).then_some(m.into()), ..Terms::default() }
}

/// Acknowledges some records and reports counters for some, including duplicates.
fn accounting(state: &State, n: u8, m: u8) -> AccountingUpdate {
    let some = |n: u8| state.accounting().step_by(usize::from(n % 3) + 1).take(usize::from(n % 8));
    let usage = Usage { octets_up: m.into(), ..Usage::default() };
    AccountingUpdate {
        delivered: some(n).map(|record| record.key()).collect(),
        counted: some(m).map(|record| (record.key(), usage)).collect(),
        day: (state.level() >= LEVEL_CUSTOMERS).then(|| u32::from(n % 3)),
        checkpoints: (state.sessions().take(usize::from(m % 4)))
            .filter(|_| state.level() >= LEVEL_CHECKPOINTS)
            .map(|session| (session.id, usage))
            .collect(),
    }
}

fn plain_op(state: &State, what: u8, n: u8, m: u8) -> SessionOp {
    let user = format!("u{}", m % 4);
    match what % 10 {
        0 => match wanted(m, 0) {
            None => pppoe(n % 8, u16::from(m % 8), &user),
            Some(wanted) => pppoe_at(n % 8, u16::from(m % 8), &user, &wanted),
        },
        1 | 2 => {
            let lease = lease(n % 12, &vec![m; usize::from(m % 2)], wanted(m, 1).as_deref());
            if m.is_multiple_of(5) { through(lease, m % 4) } else { lease }
        }
        3 => SessionOp::LeaseRenew { session: some_session(state, n), lease_s: u32::from(m) * 10 },
        4 => SessionOp::Down { session: some_session(state, n), reason: DownReason::LostCarrier },
        5 => SessionOp::Decline {
            address: ip(&format!("10.0.1.{}", n % 10)),
            pool: "dhcp".to_owned(),
        },
        6 | 7 => ipv6_op(some_session(state, n), m),
        8 => host(n % 12),
        _ => SessionOp::StaticSeen { address: static_address(n), attachment: at(m % 4) },
    }
}

/// Returns an address in or near the IPoE pool's range, including its gateway and network address.
fn static_address(n: u8) -> std::net::Ipv4Addr {
    ip(&format!("10.0.1.{}", n % 12))
}

fn policy(what: u8, n: u8, m: u8) -> Command {
    let address = static_address(n);
    let attachment = at(m % 4);
    let network = ["10.0.0.0/8", "198.51.100.0/24", "127.0.0.1/32"][usize::from(n % 3)];
    let network = network.parse().unwrap();
    let scope = if m.is_multiple_of(2) { BanScope::All } else { BanScope::Icmp };
    match what % 7 {
        6 => {
            let rate = LeaseEdit::Rate(Rate { down_bps: n.into(), up_bps: 0 });
            let edits = [LeaseEdit::Allow(false), LeaseEdit::Allow(true), rate];
            Command::EditLease { address, edit: edits[usize::from(m % 3)] }
        }
        0 | 1 => Command::PutStatic(PutStatic {
            group: EAST,
            address,
            fixed: StaticSession {
                mac: (m & 4 == 0).then_some(attachment.mac),
                line: (m & 8 == 0).then_some(attachment.line()),
                allowed: m & 16 == 0,
            },
            rate: None,
            seen: (m & 32 == 0).then_some(at(m % 3)),
        }),
        2 => Command::RemoveStatic(address),
        3 => {
            let edit = match m % 5 {
                0 => StaticEdit::Allow(n & 16 == 0),
                1 => StaticEdit::Rate(Rate { down_bps: n.into(), up_bps: 0 }),
                2 => StaticEdit::Bind(attachment.mac),
                3 => StaticEdit::Line((n & 32 == 0).then(|| attachment.line())),
                _ => StaticEdit::Unbind,
            };
            Command::EditStatic { address, edit }
        }
        4 => Command::PutBan { network, scope },
        _ => Command::RemoveBan { network, scope },
    }
}

fn changed_pool(n: u8, m: u8) -> Pool {
    let last = 10 + m % 8;
    match n % 8 {
        7 => routed(&[m % 4]),
        5 => Pool { ipv6: ipv6_pool(m).ipv6, ..dhcp_pool() },
        6 => ipv6_pool(m),
        0 => Pool { range: format!("10.0.0.10-10.0.0.{last}").parse().unwrap(), ..ppp_pool() },
        1 => Pool { gateway: ip(&format!("10.0.1.{}", m % 10)), ..dhcp_pool() },
        2 => Pool { nat: ppp_pool().nat.filter(|_| m.is_multiple_of(2)), ..dhcp_pool() },
        3 => reserved(&[(&format!("10.0.1.{}", m % 16), by_mac(m % 4))]),
        _ => {
            pool("zz", GroupService::Dhcp, &format!("10.0.1.20-10.0.1.{}", 20 + m % 4), "10.0.1.5")
        }
    }
}

/// Returns a document batch. Some values are large enough to reach a collection's size limit.
fn documents(state: &State, n: u8, m: u8) -> Command {
    let collection = [Collection::ConfigArchive, Collection::Webhook][usize::from(n % 2)];
    let key = format!("k{}", n % 7);
    let size = if m < 8 { collection.limits().value_octets_max } else { m.into() };
    let modified = state.document(collection, &key).map_or(Revision(0), |doc| doc.modified);
    let expect = match m % 5 {
        0 => Expect::Absent,
        1 => Expect::Present,
        2 => Expect::Revision(modified),
        _ => Expect::Any,
    };
    let mut ops = vec![match m % 4 {
        0 => delete(collection, &key, expect),
        1 => log(collection, &vec![m; size]),
        2 => self_patch(
            collection,
            &key,
            Revision(modified.0.saturating_sub(u64::from(m == 2))),
            expect,
        ),
        _ => put(collection, &key, &vec![m; size], expect),
    }];
    ops.extend((0..n % 16).map(|_| log(Collection::ConfigArchive, &[m])));
    let users = if m.is_multiple_of(6) { n % 3 } else { 0 };
    let also = (0..users)
        .map(|user| Command::PutSubscriber(subscriber(&format!("u{user}"), None)))
        .collect();
    Command::Documents(DocumentBatch { ops, also })
}

/// Returns a change to an API user, which may be the only administrator.
fn changed_user(state: &State, n: u8, m: u8) -> Command {
    let name = ["admin", "a1", "a2"][usize::from(n % 3)];
    let modified = state.api_user(name).map_or(Revision(0), |user| user.modified);
    let expect = match m % 4 {
        0 => Expect::Absent,
        1 => Expect::Present,
        2 => Expect::Any,
        _ => Expect::Revision(modified),
    };
    let role = [ApiRole::admin(), ApiRole::new("noc")][usize::from(m % 2)].clone();
    let user = ApiUser { enabled: !n.is_multiple_of(5), ..api_user(name, role) };
    let user = (!m.is_multiple_of(7)).then(|| Box::new(user));
    Command::ChangeApiUser { username: name.to_owned(), user, expect }
}

fn command(state: &State, step: &Step) -> Command {
    let Step { what, n, m, .. } = *step;
    let group = state.group(EAST);
    let owner = group.and_then(|group| group.owner).unwrap_or(A);
    let epoch = group.map_or(Epoch(0), |group| group.epoch);
    match what {
        0..=23 => {
            let stale = u64::from(n > 250);
            let ops = (0..=(what % 3)).map(|i| op(state, what / 3 + i, n ^ i, m.wrapping_add(i)));
            let epoch = Epoch(epoch.0 + stale);
            Command::Sessions(SessionBatch { group: EAST, node: owner, epoch, ops: ops.collect() })
        }
        24..=27 => Command::Expire,
        28 => Command::Acquire {
            group: EAST,
            node: NodeId(u64::from(n % 4)),
            epoch: Epoch((epoch.0 + u64::from(m % 4)).saturating_sub(2)),
        },
        29 => Command::Place {
            group: EAST,
            node: NodeId(u64::from(n % 4)),
            epoch: epoch.next(),
            reason: [MoveReason::OwnerLost, MoveReason::Operator][usize::from(m % 2)],
        },
        61 => {
            let gap = FenceGap { shut_ms: n.into(), unheard_ms: m.into() };
            Command::NoteGap(GapNote { group: EAST, epoch, gap })
        }
        30 => Command::SetRate {
            session: some_session(state, n),
            rate: Rate { down_bps: m.into(), up_bps: 0 },
        },
        31 => {
            Command::Disconnect { session: some_session(state, n), reason: DownReason::AdminReset }
        }
        32 => Command::PutPool(changed_pool(n, m)),
        33 => {
            let removed = (0..n % 4).map(|n| static_address(n.wrapping_add(m))).collect();
            Command::EditPool { pool: Box::new(changed_pool(n, m)), removed }
        }
        34 => Command::RemovePool(["ppp", "dhcp", "zz"][usize::from(n % 3)].to_owned()),
        35 | 36 => {
            let address = m.is_multiple_of(2).then(|| format!("10.0.0.{}", 8 + m % 8));
            Command::PutSubscriber(subscriber(&format!("u{}", n % 4), address.as_deref()))
        }
        37 => Command::RemoveSubscriber(format!("u{}", n % 4)),
        38 => Command::PutJoinToken {
            hash: vec![n % 3],
            role: NodeRole::Data,
            expires_at: UnixMs(u64::from(m) * 100_000),
            issuer: None,
        },
        51 => Command::DrainNode { node: NodeId(u64::from(n % 4)), drained: m.is_multiple_of(2) },
        39 => Command::UseJoinToken { hash: vec![n % 3], node: node(0, NodeRole::Data) },
        40 | 41 => changed_user(state, n, m),
        42..=49 => documents(state, n, m),
        62 | 63 => Command::Account(accounting(state, n, m)),
        64 | 65 => Command::ChangeTerms(ChangeTerms::new(
            some_session(state, n),
            Terms { down_bps: m.is_multiple_of(2).then_some(m.into()), ..terms(m) },
        )),
        _ => policy(what, n, m),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn replicas_never_diverge_and_invariants_always_hold(
        steps in prop::collection::vec(step(), 1..120),
        cut in 0..120_usize,
    ) {
        let mut one = Cluster::new();
        let mut two = one.clone();
        let mut three = None;
        let mut now_ms = 1_000_000;
        for (at, step) in steps.iter().enumerate() {
            if at == cut {
                let restored = State::from_sections(one.state.sections());
                three = Some(restored.expect("the encoding round-trips"));
            }
            now_ms += step.elapsed_ms;
            one.index += 1;
            let revision = Revision(one.index);
            let entry = Entry {
                at: UnixMs(now_ms),
                client: step.client,
                trace: None,
                command: command(&one.state, step),
            };
            let bytes = entry.encode();
            let decoded = Entry::decode(&bytes).expect("the encoding round-trips");
            prop_assert_eq!(&decoded, &entry);
            let before = one.state.group(EAST).map(|group| group.epoch);
            let (reply, changes) = one.state.apply(revision, &entry);
            check(&one.state);
            let after = one.state.group(EAST).map(|group| group.epoch);
            prop_assert!(after >= before, "an epoch decreased");
            let administers = |user: &ApiUser| user.role.is_admin() && user.enabled;
            prop_assert!(one.state.api_users().any(administers), "no administrator is left");
            prop_assert_eq!(two.state.apply(revision, &decoded), (reply.clone(), changes.clone()));
            if let Some(three) = &mut three {
                prop_assert_eq!(three.apply(revision, &decoded), (reply, changes));
            }
        }
        prop_assert_eq!(one.state.digest(), two.state.digest());
        if let Some(three) = three {
            check(&three);
            prop_assert_eq!(three.digest(), one.state.digest());
        }
    }
}
