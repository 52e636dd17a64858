//! L2TP tunnels and their sessions.

use super::fixture::*;
use crate::command::tests::l2tp::{agent, change, line};
use crate::{OpReply, PppUp, Refusal, SessionOp, State, TunnelChange};
use model::l2tp::{CallId, Update};

fn login(session: u16) -> SessionOp {
    let call = CallId { tunnel: 7, session };
    let transport = model::PppTransport::L2tp(call);
    SessionOp::PppUp(PppUp { transport, agent: agent(), ..PppUp::new(call.attachment(), 0, "ann") })
}

/// Returns a cluster whose tunnel has version 10 and 20 calls.
fn with_tunnel() -> Cluster {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.op(SessionOp::Tunnel(change(0, 10, 20, &[]))), OpReply::Done);
    cluster
}

#[test]
fn a_session_lasts_only_as_long_as_its_call() {
    let mut cluster = with_tunnel();
    let [first, second] = [1, 20].map(|session| cluster.up(login(session)));
    assert_eq!(first.line_name(), "l2tp.7.1");
    assert_eq!(
        (cluster.state.ports_in_use(EAST).count(), cluster.state.check_invariants().is_ok()),
        (0, true)
    );
    let restored = State::from_sections(cluster.state.write_sections().into_iter().rev()).unwrap();
    assert!(
        restored.tunnels().eq(cluster.state.tunnels())
            && restored.sessions().eq(cluster.state.sessions())
    );
    cluster.op(SessionOp::Tunnel(change(10, 11, 0, &[1])));
    assert!(cluster.state.sessions().eq([&second]));
    cluster.op_refused(login(1));
    cluster
        .op(SessionOp::Tunnel(TunnelChange { update: Update::Remove, ..change(11, 12, 0, &[]) }));
    assert_eq!((cluster.state.sessions().count(), cluster.state.tunnels().count()), (0, 0));
    assert_eq!(
        cluster.op_refused(SessionOp::Tunnel(change(10, 11, 1, &[]))),
        Refusal::UnknownSession
    );
}

#[test]
fn a_repeated_change_is_confirmed_and_a_late_one_is_refused() {
    let mut cluster = with_tunnel();
    for _ in 0..2 {
        assert_eq!(cluster.op(SessionOp::Tunnel(change(10, 15, 0, &[1]))), OpReply::Done);
    }
    for late in [change(0, 10, 20, &[]), change(10, 17, 20, &[])] {
        cluster.op_refused(SessionOp::Tunnel(late));
    }
    assert_eq!(cluster.state.tunnel(EAST, 7).unwrap().saved.calls.len(), 19);
}

#[test]
fn a_lines_own_stale_session_does_not_lock_it_out() {
    let mut cluster = with_tunnel();
    let limited = |session, number: &str| {
        let SessionOp::PppUp(mut up) = login(session) else { unreachable!() };
        (up.limits.per_user, up.limits.deny) = (1, true);
        up.agent.tunnel.as_mut().unwrap().info.calling_number = number.into();
        SessionOp::PppUp(up)
    };
    cluster.up(limited(1, "100"));
    assert_eq!(cluster.op_refused(limited(2, "200")), Refusal::TooManySessions);
    let new = cluster.up(limited(3, "100"));
    assert!(cluster.state.sessions().eq([&new]));
}

#[test]
fn a_user_keeps_its_nas_port_in_its_next_call() {
    let state = with_tunnel().state;
    let port = |session, user| {
        state.free_nas_port(EAST, &CallId { tunnel: 7, session }.attachment(), &agent(), user, true)
    };
    assert_eq!([port(2, "ann"), port(2, "bob")].map(|next| next == port(1, "ann")), [true, false]);
}

#[test]
fn radius_cannot_assign_an_end_of_a_tunnel() {
    let mut cluster = with_tunnel();
    let are_free = |state: &State| {
        [*line().lac.ip(), line().lns].map(|end| !state.has_tunnel_in(model::IpNet::V4(end.into())))
    };
    assert_eq!(are_free(&cluster.state), [false; 2]);
    assert!(!cluster.state.is_external(*line().lac.ip()));
    cluster
        .op(SessionOp::Tunnel(TunnelChange { update: Update::Remove, ..change(10, 11, 0, &[]) }));
    assert_eq!(are_free(&cluster.state), [true; 2]);
}

#[test]
fn a_recovered_cluster_skips_the_next_session_ids() {
    let (state, successor) = (with_tunnel().state, node(9, model::NodeRole::Data));
    let recovered = state.clone().into_recovered(model::ClusterId("new".into()), &successor);
    let [before, after] =
        [state, recovered].map(|state| state.tunnel(EAST, 7).unwrap().saved.clone());
    assert_eq!(
        (after.head.last_session - before.head.last_session, after.calls),
        (4096, before.calls)
    );
}
