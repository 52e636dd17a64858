use super::fixture::*;
use crate::command::{
    Command, Entry, OpReply, PppUp, Refusal, Reply, SessionBatch, SessionLimits, SessionOp,
};
use model::{Epoch, Revision, SessionId};

/// Returns a PPPoE session request from host `n` for `user` with the given limits.
fn connect(n: u8, sid: u16, user: &str, configured: SessionLimits) -> SessionOp {
    let mut op = pppoe(n, sid, user);
    if let SessionOp::PppUp(PppUp { limits, .. }) = &mut op {
        *limits = configured;
    }
    op
}

fn limits(per_host: u16, per_line: u16, per_user: u16) -> SessionLimits {
    SessionLimits { per_host, per_line, per_user, deny: false }
}

fn sids(cluster: &Cluster) -> Vec<u16> {
    let sid = |session: &std::sync::Arc<model::Session>| session.kind.pppoe_sid();
    cluster.state.sessions().filter_map(sid).collect()
}

#[test]
fn the_oldest_session_is_replaced_at_the_limit() {
    // limits; host and user of each session, with ids counting from 1; ids that remain
    type Row<'a> = (SessionLimits, &'a [(u8, &'a str)], &'a [u16]);
    let rows: &[Row<'_>] = &[
        (limits(1, 0, 0), &[(1, "a"), (1, "a"), (2, "a")], &[2, 3]),
        (limits(2, 0, 0), &[(1, "a"), (1, "b"), (1, "c")], &[2, 3]),
        (limits(0, 0, 0), &[(1, "a"), (1, "a"), (1, "a")], &[1, 2, 3]),
        (limits(1, 2, 0), &[(3, "a"), (2, "b"), (1, "c")], &[2, 3]),
        (limits(1, 0, 1), &[(1, "a"), (2, "b"), (3, "a")], &[2, 3]),
        (limits(1, 2, 1), &[(1, "a"), (2, "b"), (1, "b")], &[3]),
    ];
    for (limits, attempts, left) in rows {
        let mut cluster = Cluster::new();
        for (&(host, user), sid) in attempts.iter().zip(1..) {
            cluster.up(connect(host, sid, user, *limits));
        }
        assert_eq!(sids(&cluster), *left, "{limits:?} {attempts:?}");
        let of_a = cluster.state.sessions_of_user("a").count();
        assert_eq!(of_a, cluster.state.sessions().filter(|s| s.username == "a").count());
    }
}

#[test]
fn a_deny_limit_refuses_other_hosts_but_not_a_reconnecting_one() {
    for configured in [limits(1, 1, 0), limits(1, 0, 1)] {
        let configured = SessionLimits { deny: true, ..configured };
        let mut cluster = Cluster::new();
        cluster.up(connect(1, 1, "a", configured));
        assert_eq!(cluster.op_refused(connect(2, 2, "a", configured)), Refusal::TooManySessions);
        cluster.up(connect(1, 3, "a", configured));
        assert_eq!(sids(&cluster), [3], "{configured:?}");
    }
}

#[test]
fn a_full_cluster_refuses_a_further_session_but_not_one_that_replaces_another() {
    let mut cluster = Cluster::new();
    let first = cluster.up(connect(1, 1, "alice", limits(1, 0, 0)));
    // Placeholders, since real sessions would take a minute. The fixture's checks would reject them.
    let mut state = cluster.state;
    for n in 2..model::SESSIONS_MAX as u64 {
        state.sessions.insert(SessionId(u64::MAX - n), first.clone());
    }
    let rows = [
        (lease(2, &[], None), true, "the last one"),
        (lease(3, &[], None), false, "a lease beyond the limit"),
        (pppoe(3, 3, "carol"), false, "a login beyond the limit"),
        (lease(2, &[], None), true, "a renewal"),
        (connect(1, 4, "alice", limits(1, 0, 0)), true, "a reconnect"),
    ];
    for (revision, (op, is_granted, what)) in (100..).zip(rows) {
        let batch = SessionBatch { group: EAST, node: A, epoch: Epoch(1), ops: vec![op] };
        let command = Command::Sessions(batch);
        let entry = Entry { at: state.time(), client: None, trace: None, command };
        let (reply, _) = state.apply(Revision(revision), &entry);
        let full = Reply::Sessions(vec![OpReply::Refused(Refusal::ClusterFull)]);
        assert_eq!(reply != full, is_granted, "{what}");
        assert_eq!(state.sessions().len(), model::SESSIONS_MAX, "{what}");
    }
}
