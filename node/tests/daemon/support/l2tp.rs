//! Stored L2TP tunnels and sessions. A simulated node has no sockets for them.

use gateway::member::Member;
use model::l2tp::{Call, CallId, CallInfo, Head, Phase, Saved, TunnelLine, Update};
use raft_store::{OpReply, PppUp, SessionOp, TunnelChange};
use std::assert_matches;
use std::net::{Ipv4Addr, SocketAddrV4};
use subscribers::proposer::{OpOutcome, Proposer};

pub(crate) const LNS: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 251);
pub(crate) const LAC: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(198, 51, 100, 7), 1702);

async fn commit(member: &Member, op: SessionOp) {
    let store = member.context.store.clone();
    let group = store.state().groups().next().unwrap().clone();
    let proposer = Proposer::start(store, member.context.me, group.id);
    let outcome = proposer.propose(group.epoch, op).expect("room").await.unwrap();
    assert_matches!(outcome, OpOutcome::Committed(OpReply::Done | OpReply::Session(_)));
}

/// Stores a tunnel with the sessions of `dsl1`, `dsl2` and so on.
pub(crate) async fn open_tunnel(member: &Member, id: u16, sessions: u16) {
    let (peer_id, name) = (id + 100, b"<lac1>".to_vec());
    let info = |n: u16| CallInfo {
        calling_number: format!("BBEU{id}-{n}").into_bytes(),
        down_bps: 80_000_000,
        ..CallInfo::default()
    };
    let head = Head {
        peer: LAC.into(),
        peer_id,
        peer_name: name.clone(),
        peer_window: 4,
        phase: Phase::Established,
        last_session: sessions,
    };
    let calls = (1..=sessions)
        .map(|n| (n, Call { peer_id: n, is_connected: true, info: info(n) }))
        .collect();
    let changed =
        Box::new(Saved { head, received: 2, acknowledged: 1, messages: Default::default(), calls });
    let update = Update::Put { changed, ended: Vec::new() };
    commit(
        member,
        SessionOp::Tunnel(TunnelChange { id, address: LNS, after: 0, version: 1, update }),
    )
    .await;
    for session in 1..=sessions {
        let line = TunnelLine {
            lac: LAC,
            lac_name: name.clone(),
            lns: LNS,
            peer_tunnel: peer_id,
            peer_session: session,
            info: info(session),
        };
        let call = CallId { tunnel: id, session };
        let transport = model::PppTransport::L2tp(call);
        let up = PppUp::new(call.attachment(), 0, format!("dsl{session}"));
        let rates =
            model::DownAndUp { down: line.info.down_bps.into(), up: line.info.up_bps.into() };
        let agent = model::AgentIds::of_call(line, rates);
        commit(member, SessionOp::PppUp(PppUp { transport, agent, ..up })).await;
    }
}

/// Removes a tunnel, as when its LAC stops responding.
pub(crate) async fn lose_tunnel(member: &Member, id: u16) {
    let change = TunnelChange { id, address: LNS, after: 1, version: 2, update: Update::Remove };
    commit(member, SessionOp::Tunnel(change)).await;
}
