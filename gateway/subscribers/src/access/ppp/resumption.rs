//! Creates links for sessions that have none, as after a failover.
//!
//! A *session* is the record in the Raft log. Its *link* is the PPP state machine, which exists only in the *engine* of
//! the group's active node, the *owner*. A failover or a change of the settings starts a new engine without links.

use super::authentication::rechallenge_at;
use super::{Link, PppLinks};
use crate::access::carrier::{Carrier, LinkId};
use model::{GroupId, Session, SessionId, SessionKind, Tick};
use ppp::LinkParameters;
use raft_store::State;
use std::collections::VecDeque;
use std::time::Duration;

/// Links resumed at a time.
const BATCH: usize = 50;
const INTERVAL: Duration = Duration::from_millis(20);
/// A session of this age has finished its negotiation, or has been ended.
const NEGOTIATION_S: u64 = 120;

/// The sessions that have yet to be resumed.
pub(super) struct Backlog {
    queued: VecDeque<SessionId>,
    /// Whether the scan of the group's sessions is unfinished. It continues after `last`.
    is_scanning: bool,
    last: Option<LinkId>,
    next_at: Tick,
}

impl Backlog {
    pub(super) fn new(now: Tick) -> Self {
        Self { queued: VecDeque::new(), is_scanning: true, last: None, next_at: now }
    }

    pub(super) fn deadline(&self) -> Option<Tick> {
        (self.is_scanning || !self.queued.is_empty()).then_some(self.next_at)
    }
}

impl PppLinks {
    /// Queues a session for resumption, so that LCP keepalives run for it.
    pub(in crate::access) fn queue_resume(&mut self, id: SessionId) {
        self.backlog.queued.push_back(id);
    }

    /// Resumes one batch of sessions, if that is due.
    pub(super) fn resume_batch(&mut self, group: GroupId, state: &State, now: Tick) {
        let backlog = &mut self.backlog;
        if backlog.deadline().is_none_or(|at| now < at) {
            return;
        }
        backlog.next_at = now + INTERVAL;
        let queued = backlog.queued.drain(..BATCH.min(backlog.queued.len()));
        let mut next: Vec<_> = queued.filter_map(|id| state.session(id)).collect();
        // Fill the batch from the scan. A batch that stays short means that the scan has reached its end.
        if backlog.is_scanning {
            for session in state.links_after(group, backlog.last).take(BATCH - next.len()) {
                backlog.last = session.kind.ppp_transport();
                next.push(session);
            }
            backlog.is_scanning = next.len() == BATCH;
        }
        for session in next {
            if let Some(carrier) = Carrier::of(session, None)
                && !self.links.contains_key(&carrier.link())
            {
                self.resume(session, carrier, state, now);
            }
        }
    }

    /// Creates the link of a session that has none, in the opened state, so that the peer negotiates nothing again. The
    /// caller has checked that there is no link.
    pub(super) fn resume(&mut self, session: &Session, carrier: Carrier, state: &State, now: Tick) {
        let SessionKind::Ppp(saved) = &session.kind else { return };
        let link = LinkParameters {
            username: session.username.clone(),
            local_magic: saved.local_magic,
            peer_magic: saved.peer_magic,
            mtu: saved.mtu,
            mru: saved.mru,
        };
        // The session's pool is gone, so there are no IPCP parameters.
        let Some(networks) = self.networks(session, state) else { return };
        let ppp = ppp::Server::resume(link, networks, now, &self.ppp_cfg);
        let mut link = Link {
            session: Some(session.id),
            // The peer's upstream packet count in the kernel. Growth from here on makes an LCP echo unnecessary.
            packets_sent: (self.shared.packets_sent)(session.id).unwrap_or(0),
            interface_id: session.ipv6.as_ref().and_then(|ipv6| ipv6.interface_id),
            rechallenge_at: rechallenge_at(session, state, now),
            ..Link::new(carrier, ppp, saved.agent.clone())
        };

        // The previous owner may have failed between the commit and its CHAP Success, for which the peer then waits.
        // That is possible only for a young session that has sent no traffic. Its link repeats the Success a few times.
        if link.packets_sent == 0 && state.time() < session.started_at.plus_secs(NEGOTIATION_S) {
            link.ppp = link.ppp.with_success_in_doubt(now, &self.ppp_cfg);
        }
        // After a change of the settings, the session's unanswered echoes keep counting. Otherwise frequent changes
        // would keep a dead peer's session up. The link ID may have passed to another session meanwhile.
        if let Some(former) = self.former.remove(&saved.transport)
            && former.session == link.session
        {
            link.ppp = link.ppp.with_echoes_of(&former.ppp, now, &self.ppp_cfg);
            link.packets_sent = former.packets_sent;
        }
        self.links.insert(saved.transport, link);
        self.arm(saved.transport);
    }
}
