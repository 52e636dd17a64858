//! Admits new DHCP clients while no RADIUS server responds, if `radius.on_timeout` says so.
//!
//! A server's last reply for a client lives on in the session that it authorised. Every data node remembers ended
//! sessions from the change feed, so the replies survive a failover, but not a restart of all data nodes.
//!
//! An *attachment* is a host's access port, VLANs and MAC address. A *grant* is what a login gets, such as rates, a
//! pool and an address. A *kept lease* is a DHCP lease that is still valid although its session has ended. A host
//! without DHCP can log in at its *first packet*, with the address that it already uses.

use super::{Radius, Setup};
use crate::access::{Grant, LoginRequest};
use config::OnTimeout;
use context::peer::request::ForgetReply;
use futures::future::join_all;
use model::{
    Attachment, Authorisation, DownReason, GroupService, Inheritance, Ipv6Request, LoginResult,
    NodeRole, RadiusIdentity, Session, SessionId, SessionKind,
};
use raft_store::Change;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

/// Maximum number of remembered sessions. The one that started first is dropped.
const SESSIONS_MAX: usize = 131_072;
/// How long a rejected login waits for another node to forget its last reply.
const PEER_TIMEOUT: Duration = Duration::from_millis(200);

/// An IPoE host. Those that log in at their first packet may share an attachment, and differ by address.
type Host = (Attachment, Option<Ipv4Addr>);

/// The last authorised session of each IPoE host.
#[derive(Default)]
pub(super) struct LastReplies {
    by_host: BTreeMap<Host, Arc<Session>>,
    by_age: BTreeMap<SessionId, Host>,
}

impl LastReplies {
    fn remove(&mut self, host: &Host) {
        if let Some(old) = self.by_host.remove(host) {
            self.by_age.remove(&old.id);
        }
    }

    fn insert(&mut self, session: &Arc<Session>, reason: DownReason) {
        let address = if session.is_first_packet_login() { Some(session.address) } else { None };
        let host = (session.attachment, address);
        self.remove(&host);
        if !session.is_authorised_after(reason) {
            return;
        }
        self.by_age.insert(session.id, host);
        self.by_host.insert(host, session.clone());
        if self.by_age.len() > SESSIONS_MAX
            && let Some(&oldest) = self.by_age.values().next()
        {
            self.remove(&oldest);
        }
    }
}

/// Returns whether the configuration admits clients with their last reply.
fn uses_last_reply(setup: &Setup) -> bool {
    setup.config.on_timeout == OnTimeout::LastReply
}

/// Remembers ended IPoE sessions for the life of the daemon.
pub(super) async fn remember(radius: Arc<Radius>) {
    let store = &radius.context.store;
    let mut setup = radius.setup.subscribe();

    while setup.wait_for(|setup| uses_last_reply(setup)).await.is_ok()
        && store.status().has_changed().is_ok()
    {
        let Ok(mut feed) = store.changes(store.state().applied()) else { continue };
        while let Ok(batch) = feed.next().await {
            if !uses_last_reply(&setup.borrow()) {
                *radius.last_replies() = LastReplies::default();
                break;
            }
            for change in &batch.changes {
                if let Change::SessionDown { session, reason } = change
                    && session.authorisation.is_some()
                    && !matches!(session.kind, SessionKind::Ppp(_))
                {
                    radius.last_replies().insert(session, *reason);
                }
            }
        }
    }
}

impl Radius {
    fn last_replies(&self) -> MutexGuard<'_, LastReplies> {
        self.last_replies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forgets the last reply for a client on this node.
    pub fn forget_reply(&self, host: &ForgetReply) {
        self.last_replies().remove(&(host.attachment, host.address));
    }

    /// Makes all data nodes forget the last reply for a client that a server has now rejected.
    pub(super) async fn on_reject(&self, login: &LoginRequest) {
        let host = ForgetReply { attachment: login.attachment, address: login.address };
        self.forget_reply(&host);
        let is_remembered = uses_last_reply(&self.setup.borrow());
        if !is_remembered || login.service != GroupService::Dhcp {
            return;
        }

        let peers: Vec<_> = self
            .context
            .store
            .state()
            .nodes()
            .filter(|node| node.role == NodeRole::Data && node.id != self.context.me)
            .map(|node| node.id)
            .collect();
        let requests =
            peers.into_iter().map(|peer| self.context.request(peer, &host, PEER_TIMEOUT));
        for _ in join_all(requests).await.iter().filter(|result| result.is_err()) {
            self.counters.add("radius_authentication", "reject_not_replicated");
        }
    }

    /// Returns the provisional grant for a login that no server has answered. Returns `None` to refuse it.
    pub(super) fn fallback(&self, request: &LoginRequest) -> Option<Grant> {
        let setup = self.setup.borrow().clone();
        let state = self.context.store.state();
        // `Dhcp` includes logins at the first packet. PPPoE has its own fallback, the login order `radius-then-local`.
        if request.service != GroupService::Dhcp || setup.config.on_timeout == OnTimeout::Refuse {
            return None;
        }

        // A login with an address is that of a first packet. Such hosts may share an attachment, and have no lease.
        let mut last = None;
        if request.address.is_none() {
            // A client that has a session keeps that session during the outage, so it needs no provisional grant.
            let has_session = state.groups().any(|group| {
                state.sessions_by_attachment(group.id, &request.attachment).next().is_some()
            });
            if has_session {
                return None;
            }
            if let Some(kept) = state.kept_lease_of(request.group, request.attachment) {
                // The Access-Accept of a kept lease no longer holds if the client has used up its quota or has been
                // rejected since. An outage must not give such a client its service back.
                if !kept.is_authorised() {
                    return None;
                }
                last = Some(kept.session.clone());
            }
        }
        if last.is_none() {
            last = self.last_replies().by_host.get(&(request.attachment, request.address)).cloned();
        }

        let mut grant = match last {
            // The last reply does not apply on another access line.
            Some(last) if !last.agent_ids().is_other_line(&request.agent) => {
                // Another session may have got the address since. The client then gets a new one from the pool.
                let is_free = state.session_by_address(last.address).is_none();
                let address = if is_free { Some(last.address) } else { None };
                Grant { address, ..last_grant(&last, &request.names) }
            }
            // Without a usable last reply, the client is admitted only if `radius.timeout_plan` is set. With
            // `on_timeout = plan` no replies are remembered, but that of a kept lease is still used.
            Some(_) | None => super::accept::timeout_grant(request, &state)?,
        };
        // The grant is provisional, so the client is authenticated again after `retry_s`.
        let terms = &mut grant.authorisation.answer.terms;
        terms.session_timeout_s = Some(setup.config.retry_s());
        // `Rejected` and `Unusable` must stay, because they keep the session in the walled garden, where it reaches
        // only a few destinations.
        if terms.result == LoginResult::Accepted {
            terms.result = LoginResult::Unanswered;
        }
        Some(grant)
    }
}

/// Returns what a session was granted, apart from its IPv4 address, for a new session with the identifiers `names`.
fn last_grant(last: &Session, names: &Authorisation) -> Grant {
    let Inheritance { authorisation, own_rate } = last.inheritance();
    let Authorisation { identity, answer } = *authorisation.unwrap_or_default();
    // The server may have replaced the User-Name.
    let identity = RadiusIdentity { username: identity.username, ..names.identity.clone() };
    Grant {
        authorisation: Authorisation { identity, answer },
        own_rate,
        pool: Some(last.pool.clone()),
        ipv6: last.ipv6.as_ref().map(|ipv6| Ipv6Request {
            pool: Some(ipv6.pool.clone()),
            link: ipv6.link,
            address: ipv6.address,
            delegated: ipv6.delegated,
        }),
        ..Grant::default()
    }
}
