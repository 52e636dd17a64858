//! Enforces the session limits: of the cluster, and for PPPoE per host, access line and user.
//!
//! A *host* is identified by its attachment: access port, VLANs and MAC address. An *access line* is a port and VLANs.
//! The cluster *level* is the version of the replicated format. Comparisons with it make the log of an older release
//! replay as it did then.

use super::State;
use crate::command::{LEVEL_SAFE_DEFAULTS, LEVEL_SESSION_LIMIT, PppUp, Refusal, SessionLimits};
use model::{Attachment, Authorisation, GroupId, Line, MacAddr, Session, SessionId, SessionKind};
use std::sync::Arc;

fn is_pppoe(session: &Arc<Session>) -> bool {
    matches!(session.kind, SessionKind::Ppp(_))
}

impl State {
    /// Returns whether the cluster refuses further sessions, because the kernels have no room for them.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.level >= LEVEL_SESSION_LIMIT && self.sessions.len() >= model::SESSIONS_MAX
    }

    /// Returns how many sessions an account has if nothing says otherwise. At lower levels that is unlimited, because a
    /// customer's record cannot allow more yet.
    #[must_use]
    pub fn default_max_sessions(&self) -> Option<u16> {
        if self.level >= LEVEL_SAFE_DEFAULTS { Some(1) } else { None }
    }

    /// Returns the DHCP sessions of a MAC address in all groups, oldest first.
    pub fn leases_of_mac(&self, mac: MacAddr) -> impl Iterator<Item = &Arc<Session>> + '_ {
        let all = (mac, SessionId(0))..=(mac, SessionId(u64::MAX));
        self.leases_by_mac.range(all).filter_map(|(_, id)| self.sessions.get(id))
    }

    /// Returns a user's PPPoE sessions in all groups, oldest first.
    pub fn sessions_of_user(&self, username: &str) -> impl Iterator<Item = &Arc<Session>> + '_ {
        let at = |id| (username.to_owned(), SessionId(id));
        self.by_user.range(at(0)..=at(u64::MAX)).filter_map(|(_, id)| self.sessions.get(id))
    }

    /// Returns a group's sessions on a port and VLANs.
    pub fn sessions_on_line(
        &self,
        group: GroupId,
        Line { port, vlans }: Line,
    ) -> impl Iterator<Item = &Arc<Session>> + '_ {
        let at =
            |mac, id| (group, Attachment { port, vlans, mac: MacAddr([mac; 6]) }, SessionId(id));
        let all = self.by_attachment.range(at(0, 0)..=at(u8::MAX, u64::MAX));
        all.filter_map(|(_, _, id)| self.sessions.get(id))
    }

    /// Returns whether `session` belongs to the client that sends `up`: the same host, or for L2TP the same caller.
    fn is_of_same_client(&self, session: &Session, group: GroupId, up: &PppUp) -> bool {
        let is_same_host = session.group == group
            && session.attachment == up.attachment
            && self.may_be_same_host(session, &up.agent);
        // Each L2TP call has another attachment.
        is_same_host
            || matches!(&session.kind, SessionKind::Ppp(ppp) if ppp.agent.is_same_caller(&up.agent))
    }

    /// Returns the sessions that must end so that a new PPP session fits within the limits. A limit of 0 means
    /// unlimited. With `limits.deny`, the line and user limits refuse the new session rather than end another client's.
    pub(super) fn sessions_to_replace(
        &self,
        group: GroupId,
        up: &PppUp,
    ) -> Result<Vec<Arc<Session>>, Refusal> {
        let PppUp { attachment: host, agent, username, limits, authorisation, .. } = up;
        let name = Authorisation::account(authorisation.as_deref(), username);

        // An access node may use one MAC address for all its lines, so the attachment alone does not identify a host.
        let at_host = self.sessions_by_attachment(group, host);
        let at_host =
            at_host.filter(|session| is_pppoe(session) && self.may_be_same_host(session, agent));
        // `deny` does not apply to the limit per host: the host itself has reconnected, so its oldest session goes.
        let mut replaced = over_limit(limits.per_host, at_host, &[], &|_| false);

        // A reconnecting host must not be locked out by its own stale session. With `deny`, only such a session may be
        // replaced, so it is chosen before older sessions of other hosts.
        let own = |session: &Arc<Session>| self.is_of_same_client(session, group, up);
        let first = |session: &Arc<Session>| limits.deny && own(session);
        if limits.per_line > 0 {
            let on_line = self.sessions_on_line(group, host.line()).filter(|s| is_pppoe(s));
            let more = over_limit(limits.per_line, on_line, &replaced, &first);
            replaced.extend(check_deny(more, limits, &own)?);
        }
        if limits.per_user > 0 {
            // A RADIUS server may accept several spellings of a name, so sessions are counted by accounting user name.
            // `matches_by_attachment` is only a test of the cluster level here: lower levels count by PPP user name.
            let candidates: Vec<_> = if self.matches_by_attachment() {
                let all =
                    self.pppoe_in_any_spelling(name).into_iter().filter_map(|id| self.session(id));
                all.filter(|session| self.is_same_user(session.account(), name)).collect()
            } else {
                self.sessions_of_user(username).collect()
            };
            let more = over_limit(limits.per_user, candidates.into_iter(), &replaced, &first);
            replaced.extend(check_deny(more, limits, &own)?);
        }

        // A PPPoE host gets IPv6 over PPP and must not keep an IPv6-only IPoE session as a second path.
        let at_host = self.sessions_by_attachment(group, host);
        replaced.extend(at_host.filter(|session| session.waits_for_dhcp()).map(Arc::clone));
        Ok(replaced)
    }
}

/// Returns the `excess` sessions for replacement. With `deny`, refuses unless all of them are the client's `own`.
fn check_deny(
    excess: Vec<Arc<Session>>,
    limits: &SessionLimits,
    own: &dyn Fn(&Arc<Session>) -> bool,
) -> Result<Vec<Arc<Session>>, Refusal> {
    let are_denied = limits.deny && !excess.iter().all(own);
    if are_denied { Err(Refusal::TooManySessions) } else { Ok(excess) }
}

/// Returns the sessions to end so that a new one fits within `limit` (0 is unlimited). Sessions matching `first` go
/// first, then the oldest.
fn over_limit<'a>(
    limit: u16,
    sessions: impl Iterator<Item = &'a Arc<Session>>,
    already_replaced: &[Arc<Session>],
    first: &dyn Fn(&Arc<Session>) -> bool,
) -> Vec<Arc<Session>> {
    let mut candidates: Vec<_> = sessions
        .filter(|session| !already_replaced.iter().any(|other| other.id == session.id))
        .map(Arc::clone)
        .collect();
    candidates.sort_by_key(|session| (!first(session), session.id));
    let excess = if limit == 0 { 0 } else { (candidates.len() + 1).saturating_sub(limit.into()) };
    candidates.truncate(excess);
    candidates
}
