//! Session lifecycle: start, renewal, update and termination.
//!
//! A *group* is the unit of failover, and its *owner* is the node that serves it. Its *epoch* grows with each new
//! owner. An *attachment* is a host's access port, VLANs and MAC address. A *kept lease* is a DHCP lease that is still
//! valid after the gateway has ended its session without the client knowing. An *IPv6-only host* is an IPoE host whose
//! session began with IPv6, and that has no DHCPv4 lease yet (`waits_for_dhcp`). A *static subscriber* is a session for
//! a fixed address, without PPP or DHCP.

use super::accounting::check_authorisation;
use super::apply::Effects;
use super::config::check_name;
use super::{SID_MAX, State};
use crate::change::Change;
use crate::command::{
    LEVEL_RETURNING_USERS, LEVEL_SAFE_DEFAULTS, LeaseGrant, OpReply, PppUp, Refusal, Reply,
    SessionBatch, SessionOp,
};
use model::{
    Attachment, Authorisation, Derived, DhcpClient, DhcpSession, DownReason, Effective, GroupId,
    Ipv6Request, Marks, Overrides, PppSession, PppTransport, RadiusIdentity, Rate, Revision,
    Session, SessionId, SessionKind, Source, Subscriber, Timeout, UnixMs,
};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// A session id is its entry's index times this, plus its position in the batch.
const IDS_PER_ENTRY: u64 = 4096;
const _: () = assert!(SessionBatch::OPS_MAX < 4096);
/// Maximum length of a DHCP option value, in octets (RFC 2132 §2).
pub(super) const OPTION_MAX: usize = 255;
/// The lease time that means infinity (RFC 2131 §3.3).
const LEASE_INFINITE: u32 = u32::MAX;
/// How long an Access-Accept without a Session-Timeout covers the renewals of a lease, in seconds.
const ACCEPT_VALID_S: u64 = 86_400;

/// Returns the id of the first session created by the entry at `revision`.
pub(super) fn first_id(revision: Revision) -> SessionId {
    SessionId(revision.0.saturating_mul(IDS_PER_ENTRY))
}

/// The parameters of a session that is about to start.
pub(super) struct NewSession<'a> {
    pub(super) group: GroupId,
    pub(super) attachment: &'a Attachment,
    pub(super) kind: SessionKind,
    pub(super) username: &'a str,
    pub(super) rate: Option<Rate>,
    pub(super) address: Option<Ipv4Addr>,
    pub(super) pool: Option<&'a str>,
    pub(super) authorisation: Option<&'a Authorisation>,
    pub(super) ipv6: Option<&'a Ipv6Request>,
    /// Sessions that the new one replaces. They end in the same entry.
    pub(super) replaced: &'a [Arc<Session>],
    pub(super) predecessor: Option<&'a Session>,
    /// The interface identifier of an IPv6-only host.
    pub(super) interface_id: Option<u64>,
    /// The PPPoE service name.
    pub(super) service_name: &'a str,
}

/// Returns whether an IPv6-only host's DHCPv4 request was authorised with different attributes or rate.
fn authorisation_changed(
    session: &Session,
    authorisation: Option<&Authorisation>,
    rate: Option<Rate>,
) -> bool {
    if !session.waits_for_dhcp() {
        return false;
    }
    let Some(given) = authorisation else { return false };
    // A session stores the Acct-Session-Id in its policy, so the stored authorisation has none.
    let as_stored = Authorisation {
        identity: RadiusIdentity { early_id: None, ..given.identity.clone() },
        answer: given.answer.clone(),
    };
    session.authorisation.as_deref() != Some(&as_stored)
        || rate.is_some_and(|rate| rate != session.effective.rate)
}

impl State {
    pub(super) fn session_batch(
        &mut self,
        batch: &SessionBatch,
        effects: &mut Effects,
    ) -> Result<Reply, Refusal> {
        if batch.ops.len() > SessionBatch::OPS_MAX {
            return Err(Refusal::Invalid(format!(
                "a batch has at most {} operations",
                SessionBatch::OPS_MAX
            )));
        }
        let mut replies = Vec::with_capacity(batch.ops.len());
        for (op, id) in batch.ops.iter().zip(first_id(effects.revision).0..) {
            // No operation changes the owner. The check is repeated so that each operation gets its own reply.
            let reply = self
                .check_owner(batch)
                .and_then(|()| self.session_op(batch.group, SessionId(id), op, effects));
            replies.push(reply.unwrap_or_else(OpReply::Refused));
        }
        Ok(Reply::Sessions(replies))
    }

    /// Fences the log: refuses changes from a previous owner, however late they arrive.
    fn check_owner(&self, batch: &SessionBatch) -> Result<(), Refusal> {
        let group = self.groups.get(&batch.group).ok_or(Refusal::UnknownGroup)?;
        if group.owner != Some(batch.node) || group.epoch != batch.epoch {
            return Err(Refusal::StaleEpoch { current: group.epoch });
        }
        Ok(())
    }

    /// Applies one operation of `group`'s owner. `new_id` is the id for a session that the operation may start.
    fn session_op(
        &mut self,
        group: GroupId,
        new_id: SessionId,
        op: &SessionOp,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        match op {
            SessionOp::PppUp(up) => self.ppp_up(group, new_id, up, effects),
            SessionOp::LeaseGrant(grant) => self.lease_grant(group, new_id, grant, effects),
            SessionOp::LeaseRenew { session, lease_s } => {
                self.lease_renew(group, *session, *lease_s, effects)
            }
            // A DHCPRELEASE also ends a kept lease. The client has left, and the kept lease would go on withholding its
            // address and entitling it to a new session.
            SessionOp::Down { session, reason: DownReason::UserRequest }
                if self.session(*session).is_none() =>
            {
                self.forget_lease_of(*session).map(|()| OpReply::Done)
            }
            SessionOp::Down { session, reason } => {
                // A static subscriber is an operator's configuration, which the owner must not remove. The exception is
                // a host that RADIUS has admitted at its first packet.
                let ending = self.group_session(group, *session)?;
                if matches!(ending.kind, SessionKind::Static(_)) && !ending.is_first_packet_login()
                {
                    return Err(Refusal::UnknownSession);
                }
                self.take_down(*session, *reason, effects);
                Ok(OpReply::Done)
            }
            SessionOp::Decline { address, pool } => self.decline(group, *address, pool, effects),
            SessionOp::StaticSeen { address, attachment } => {
                self.static_seen(group, *address, *attachment, effects)
            }
            SessionOp::Ipv6Link { session, interface_id } => {
                self.ipv6_link(group, *session, *interface_id, effects)
            }
            SessionOp::Ipv6Lease(lease) => self.ipv6_lease(group, lease, effects),
            SessionOp::Ipv6Decline { session } => self.ipv6_decline(group, *session, effects),
            SessionOp::HostUp(host) => self.host_up(group, new_id, host, effects),
            SessionOp::MarkQuota { session, is_used_up } => {
                self.mark_quota(group, *session, *is_used_up, effects)
            }
            SessionOp::Reauthorise { session, rate, authorisation, usage } => {
                let session = Arc::clone(self.group_session(group, *session)?);
                self.reauthorise(&session, *rate, authorisation, *usage, effects)
            }
            SessionOp::SourceUp { address, attachment, authorisation } => {
                self.source_up(group, new_id, *address, attachment, authorisation, effects)
            }
            SessionOp::Tunnel(change) => self.change_tunnel(group, change, effects),
            SessionOp::SetCallRates { session, down_bps, up_bps } => {
                let session = Arc::clone(self.group_session(group, *session)?);
                let rates = model::DownAndUp { down: *down_bps, up: *up_bps };
                Ok(self.change(&session, effects, |new| {
                    if let SessionKind::Ppp(link) = &mut new.kind {
                        link.agent.update_call_rates(rates);
                    }
                }))
            }
            SessionOp::MarkIpcp { session, has_failed } => {
                let session = Arc::clone(self.group_session(group, *session)?);
                Ok(self.change(&session, effects, |new| new.marks.has_failed_ipcp = *has_failed))
            }
            SessionOp::ReturnPortBlock { session, first_port } => {
                let session = Arc::clone(self.group_session(group, *session)?);
                Ok(self.return_port_block(&session, *first_port, effects))
            }
            SessionOp::StartAccounting { session, identity } => {
                let session = Arc::clone(self.group_session(group, *session)?);
                self.start_accounting(&session, identity, effects)
            }
            SessionOp::MarkRejected { address } => self.mark_rejected(group, *address, effects),
            // The relay information is the value of option 82, which names the subscriber's access line.
            SessionOp::SetRelayInfo { session, relay_info } => {
                let session = Arc::clone(self.group_session(group, *session)?);
                let SessionKind::Dhcp(lease) = &session.kind else {
                    return Err(Refusal::UnknownSession);
                };
                // For DHCPv6, the owner joins the relay's Interface-ID and Remote-ID into this form. Together they can
                // exceed one option although the client's message was valid, so the value is cut, not refused.
                let relay_info = relay_info.iter().copied().take(OPTION_MAX).collect();
                let lease = DhcpSession { relay_info, ..lease.clone() };
                Ok(self.change(&session, effects, |new| new.kind = SessionKind::Dhcp(lease)))
            }
        }
    }

    /// Returns a session if it belongs to `group`.
    pub(super) fn group_session(
        &self,
        group: GroupId,
        id: SessionId,
    ) -> Result<&Arc<Session>, Refusal> {
        self.session(id).filter(|session| session.group == group).ok_or(Refusal::UnknownSession)
    }

    /// Starts the session of an authenticated PPP client, and ends the sessions that it replaces.
    fn ppp_up(
        &mut self,
        group: GroupId,
        id: SessionId,
        up: &PppUp,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        let PppUp { attachment, username, rate, address, agent, authorisation, .. } = up;
        check_name(username, "the user name")?;
        check_authorisation(authorisation.as_deref())?;
        let transport = up.transport;
        match transport {
            PppTransport::Pppoe { sid } if !(1..=SID_MAX).contains(&sid) => {
                return Err(Refusal::Invalid(format!("{sid} is no PPPoE session id")));
            }
            // A session exists only while its call does, and the call may have ended during the login.
            PppTransport::L2tp(call) if !self.has_call(group, call) => {
                return Err(Refusal::Invalid("the L2TP call has ended".to_owned()));
            }
            PppTransport::Pppoe { .. } | PppTransport::L2tp(_) => {}
        }
        // The access node supplies these names of the line, and every node stores them with the session.
        if agent.circuit_id.len().max(agent.remote_id.len()).max(agent.line.len()) > OPTION_MAX {
            return Err(Refusal::Invalid(format!("a line's name has at most {OPTION_MAX} octets")));
        }

        let mut replaced = self.sessions_to_replace(group, up)?;
        // Whatever the limits, a user's fixed address moves to that user's newest session.
        if let Some(stale) =
            self.stale_session_of_user(username, authorisation.as_deref(), *address)
            && replaced.iter().all(|other| other.id != stale.id)
        {
            replaced.push(Arc::clone(stale));
        }
        // The SESSION_ID or call may be in use only by a session that is about to end.
        if let Some(holder) = self.session_by_link(group, transport)
            && !replaced.iter().any(|session| session.id == holder.id)
        {
            return Err(Refusal::SessionIdTaken);
        }

        // The new session inherits the address and prefixes of a replaced session of the same user.
        let predecessor =
            replaced.iter().find(|session| self.is_same_user(&session.username, username));
        let draft = NewSession {
            group,
            attachment,
            kind: SessionKind::Ppp(PppSession {
                transport,
                local_magic: up.local_magic,
                peer_magic: up.peer_magic,
                mtu: up.mtu,
                mru: up.mru,
                agent: agent.clone(),
            }),
            username,
            rate: *rate,
            address: *address,
            pool: up.pool.as_deref(),
            authorisation: authorisation.as_deref(),
            ipv6: up.ipv6.as_deref(),
            service_name: &up.service_name,
            replaced: &replaced,
            predecessor: predecessor.map(|session| &**session),
            interface_id: None,
        };
        self.bring_up(id, draft, effects)
    }

    /// Extends a DHCP client's lease if its session can continue, and otherwise starts a new session.
    fn lease_grant(
        &mut self,
        group: GroupId,
        id: SessionId,
        grant: &LeaseGrant,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        let LeaseGrant {
            attachment,
            client_id,
            hostname,
            relay_info,
            address,
            lease_s,
            pool,
            rate,
            authorisation,
            ipv6,
            router,
        } = grant;
        check_authorisation(authorisation.as_deref())?;
        if client_id.len().max(hostname.len()).max(relay_info.len()) > OPTION_MAX {
            return Err(Refusal::Invalid(format!("an option has at most {OPTION_MAX} octets")));
        }

        let mut lease = DhcpSession {
            client_id: client_id.clone(),
            hostname: hostname.clone(),
            relay_info: relay_info.clone(),
            expires_at: self.lease_end(*lease_s)?,
            router: *router,
            disallowed: false, // set once the address is known
        };
        let client = DhcpClient { attachment: *attachment, client_id, relay_info };
        // The client's reservation decides the address, if it has one. `None` leaves the choice to `bring_up`.
        let address = self.lease_address(group, pool.as_deref(), &client, *address)?;
        // A DHCP client has no login, so its MAC address is the name under which its customer is looked up.
        let username = attachment.mac.to_string();

        // A session cannot move to another attachment, address or pool, so such a request starts a new session. So
        // does the first DHCPv4 request of an IPv6-only host if RADIUS has answered it differently, and a request for
        // an address that has since been reserved for another client.
        let known = self.lease_by_client(group, client_id, attachment).map(Arc::clone);
        if let Some(session) = &known
            && !authorisation_changed(session, authorisation.as_deref(), *rate)
            && session.attachment == *attachment
            && !self.is_reserved_for_other(session.address, Some(&client))
            && self.keeps_its_address(session, address, pool.as_deref())
        {
            // `router` is set for a client behind a relay agent. Its unicast renewal bypasses the agent and has no
            // option 82, so the stored value stays.
            if router.is_some()
                && lease.relay_info.is_empty()
                && let SessionKind::Dhcp(old_lease) = &session.kind
            {
                lease.relay_info.clone_from(&old_lease.relay_info);
            }
            // The host now has a DHCPv4 lease, so `None` clears the mark of an IPv6-only host.
            return Ok(self.extend_lease(session, lease, None, effects));
        }

        let replaced = self.leases_to_replace(group, address, &client);
        // A client whose lease has outlived its session still uses that address, and gets it again.
        let kept = self.kept_lease_of(group, *attachment).map(|kept| Arc::clone(&kept.session));
        let draft = NewSession {
            group,
            attachment,
            kind: SessionKind::Dhcp(lease),
            username: &username,
            rate: *rate,
            address,
            pool: pool.as_deref(),
            authorisation: authorisation.as_deref(),
            ipv6: ipv6.as_deref(),
            replaced: &replaced,
            // The new session inherits the predecessor's address and prefixes. The client's own lease comes first.
            predecessor: replaced.first().or(kept.as_ref()).map(|session| &**session),
            service_name: "",
            interface_id: None,
        };
        self.bring_up(id, draft, effects)
    }

    /// Returns whether a repeated request resolves to the session's current address and pool.
    fn keeps_its_address(
        &self,
        session: &Session,
        address: Option<Ipv4Addr>,
        pool: Option<&str>,
    ) -> bool {
        let user = self.subscriber_by_login(&session.username);
        let address = address.or_else(|| user.and_then(|user| user.address));
        let pool = pool.or_else(|| user.and_then(|user| user.pool.as_deref()));
        address.is_none_or(|address| address == session.address)
            && pool.is_none_or(|pool| pool == session.pool)
    }

    /// Returns whether a lease's Access-Accept is too old for another renewal. Billing may have cancelled the customer
    /// without sending a Disconnect-Request.
    #[must_use]
    pub fn is_accept_outdated(&self, session: &Session) -> bool {
        let is_authorised_lease =
            matches!(session.kind, SessionKind::Dhcp(_)) && session.authorisation.is_some();
        let accepted_at = session.marks.reauthorised_at.unwrap_or(session.started_at);
        self.level >= LEVEL_SAFE_DEFAULTS
            && is_authorised_lease
            && self.time >= accepted_at.plus_secs(ACCEPT_VALID_S)
    }

    /// Returns whether RADIUS must be asked before a lease is extended.
    #[must_use]
    pub fn renewal_needs_radius(&self, session: &Session) -> bool {
        session.timeout() != Timeout::None || self.is_accept_outdated(session)
    }

    pub(super) fn lease_end(&self, lease_s: u32) -> Result<UnixMs, Refusal> {
        match lease_s {
            0 => Err(Refusal::Invalid("a lease lasts at least a second".to_owned())),
            LEASE_INFINITE => Ok(UnixMs(u64::MAX)),
            _ => Ok(self.time.plus_secs(lease_s.into())),
        }
    }

    /// Starts a session, or refuses before anything is changed.
    pub(super) fn bring_up(
        &mut self,
        id: SessionId,
        mut draft: NewSession<'_>,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        // The kernels' maps hold a fixed number of sessions. A session that replaces another needs no further room.
        if self.is_full() && draft.replaced.is_empty() {
            return Err(Refusal::ClusterFull);
        }

        // Choose the resources. Nothing changes yet, so every step may refuse.
        let user: Option<&Subscriber> = self.subscriber_by_login(draft.username);
        let (pool, address) = self.select_address(&self.address_request(&draft, user))?;
        // An address that RADIUS assigns outside the pool gets no CGNAT.
        let is_in_pool = super::pool::admits(&pool, address);
        if let SessionKind::Dhcp(lease) = &mut draft.kind {
            // A client that an operator has blocked still gets its lease, but its traffic is dropped.
            lease.disallowed = self.is_blocked(address, draft.attachment.mac);
        }
        if is_in_pool {
            // With CGNAT, a port block must be free or come from a replaced session. `allocate_block` relies on this.
            self.check_blocks(&pool, draft.replaced)?;
        }
        let ipv6 = match draft.kind {
            SessionKind::Ppp(_) | SessionKind::Dhcp(_) => {
                self.requested_ipv6(&pool, draft.ipv6, user, draft.replaced)?
            }
            SessionKind::Static(_) => None,
        };
        let fixed_prefix = draft.ipv6.and_then(|wanted| wanted.delegated).or_else(|| user?.prefix);
        let missing_prefix = match &ipv6 {
            Some(given) if given.delegated.is_none() && self.level >= LEVEL_RETURNING_USERS => {
                fixed_prefix
            }
            Some(_) | None => None,
        };
        // An IPv6-only host has no use for a pool without IPv6.
        if draft.interface_id.is_some() && ipv6.is_none() {
            return Err(Refusal::UnknownPool);
        }

        // An own rate overrides the plan's. The rate that an operator has set for a reserved address counts as the own
        // rate only if neither the request nor RADIUS sets one.
        let has_radius_rate =
            draft.authorisation.is_some_and(|given| given.answer.terms.has_rate());
        let own_rate = if draft.rate.is_some() || has_radius_rate {
            draft.rate
        } else {
            self.reserved_rate(address)
        };
        let rate = own_rate.or_else(|| user.and_then(|user| user.rate)).unwrap_or(pool.rate);

        // Nothing is refused from here on. The replaced sessions end first, so that their resources can be reused.
        for old in draft.replaced {
            self.take_down(old.id, DownReason::Replaced, effects);
        }
        let nat = if is_in_pool { self.allocate_block(&pool, id) } else { None };
        let ipv6 = ipv6.map(|mut new| {
            new.interface_id = draft.interface_id;
            self.complete_ipv6(new, draft.username, draft.predecessor)
        });

        let mut session = Session {
            id,
            group: draft.group,
            attachment: *draft.attachment,
            kind: draft.kind,
            username: draft.username.to_owned(),
            address,
            pool: pool.name.clone(),
            nat,
            extra_blocks: Vec::new(),
            nat_since: None,
            authorisation: draft.authorisation.cloned().map(Box::new),
            ipv6,
            started_at: self.time,
            created: effects.revision,
            modified: effects.revision,
            overrides: Overrides::default(),
            marks: Marks { missing_prefix, ..Marks::default() },
            effective: Derived::new(Effective { rate, ..Effective::default() }),
        };
        // `early_id` is the Acct-Session-Id of the Access-Request. It moves to the marks, so that no later session
        // inherits it with the authorisation.
        if let Some(given) = &mut session.authorisation {
            session.marks.early_id = given.identity.early_id.take();
        }
        if let Some(rate) = own_rate {
            Self::set_own_rate(self.level, &mut session, rate);
        }
        self.derive_policy(&mut session);
        // If RADIUS services are accounted separately, their accounts open now.
        session.update_service_accounts(self.time, Default::default());

        let session = Arc::new(session);
        // Index the session, drop the kept leases that it supersedes, mark the sessions that lose a routed network to
        // it, and queue its accounting Start.
        self.attach(Arc::clone(&session));
        self.supersede_leases(&session);
        self.note_routes(&session, effects);
        self.queue_start(&session);
        // This advances the group's revision, which a node must have programmed before it can take over.
        effects.touch(session.group);
        effects.push(Change::SessionUp(Arc::clone(&session)));
        Ok(OpReply::Session(session))
    }

    /// Extends a lease and adds any IPv6 that its pool has gained. `interface_id` is set while the host is still
    /// IPv6-only.
    fn extend_lease(
        &mut self,
        session: &Arc<Session>,
        lease: DhcpSession,
        interface_id: Option<u64>,
        effects: &mut Effects,
    ) -> OpReply {
        let mut ipv6 = match session.ipv6.clone() {
            Some(ipv6) => Some(self.complete_ipv6(ipv6, &session.username, None)),
            None => self.ipv6_for_existing(session),
        };
        if let Some(ipv6) = &mut ipv6 {
            ipv6.interface_id = interface_id;
        }

        // The session lasts as long as the longer of its DHCPv4 and DHCPv6 leases. `is_extended_by_dhcpv6` excludes a
        // session that only RADIUS may extend.
        let mut expires_at = lease.expires_at;
        if let Some(ipv6) = &ipv6
            && let Some(ipv6_lease) = &ipv6.lease
            && self.is_extended_by_dhcpv6(session)
        {
            expires_at = expires_at.max(ipv6_lease.expires_at);
        }

        // `lease` may come fresh from a request, so an operator's block is looked up again.
        let disallowed = self.is_blocked(session.address, session.attachment.mac);
        self.change(session, effects, |new| {
            new.kind = SessionKind::Dhcp(DhcpSession { expires_at, disallowed, ..lease });
            new.ipv6 = ipv6;
            // The Session-Timeout of a RADIUS CoA ends a DHCP session only if its client does not renew first.
            new.overrides.times_out_at = None;
        })
    }

    /// Stores the next version of a session. Of the indexed fields, `edit` may change only the expiry time, the IPv6
    /// state, the routes, the DHCP client identifier and a static subscriber's attachment.
    pub(super) fn change(
        &mut self,
        session: &Arc<Session>,
        effects: &mut Effects,
        edit: impl FnOnce(&mut Session),
    ) -> OpReply {
        let mut new = Session::clone(session);
        edit(&mut new);
        self.derive_policy(&mut new);
        self.store_version(new, effects)
    }

    /// Like [`State::change`], for a version whose policy is up to date.
    pub(super) fn store_version(&mut self, mut new: Session, effects: &mut Effects) -> OpReply {
        debug_assert!(new.modified <= effects.revision, "a session's revision decreased");
        new.modified = effects.revision;
        let new = Arc::new(new);
        let old_with_other_routes =
            self.session(new.id).filter(|old| !old.routes().eq(new.routes())).cloned();
        self.replace(&new);
        // Other sessions may gain the networks of the old version, or lose those of the new version.
        if let Some(old) = old_with_other_routes {
            self.note_routes(&old, effects);
            self.note_routes(&new, effects);
        }
        effects.touch(new.group);
        effects.push(Change::SessionChanged(Arc::clone(&new)));
        OpReply::Session(new)
    }

    pub(super) fn take_down(&mut self, id: SessionId, reason: DownReason, effects: &mut Effects) {
        if let Some(session) = self.detach(id) {
            self.note_routes(&session, effects);
            self.keep_lease(&session, reason);
            self.queue_stop(&session, reason);
            effects.touch(session.group);
            effects.push(Change::SessionDown { session, reason });
        }
    }

    fn lease_renew(
        &mut self,
        group: GroupId,
        id: SessionId,
        lease_s: u32,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        let session = Arc::clone(self.group_session(group, id)?);
        let expires_at = self.lease_end(lease_s)?;
        match &session.kind {
            SessionKind::Ppp(_) | SessionKind::Static(_) => Err(Refusal::UnknownSession),
            SessionKind::Dhcp(lease) => {
                self.check_renewal(&session)?;
                let lease = DhcpSession { expires_at, ..lease.clone() };
                let interface_id = session.ipv6.as_ref().and_then(|ipv6| ipv6.interface_id);
                Ok(self.extend_lease(&session, lease, interface_id, effects))
            }
        }
    }

    pub(super) fn set_rate(
        &mut self,
        id: SessionId,
        rate: Rate,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let session = self.session(id).map(Arc::clone).ok_or(Refusal::UnknownSession)?;
        let mut new = Session::clone(&session);
        Self::set_own_rate(self.level, &mut new, rate);
        // Below level 14, an own rate that equals a CoA's counts as the CoA's, and would lose to a service. There the
        // CoA's rate is forgotten instead.
        let sources = self.resolve(&new).map(|terms| terms.rate_sources);
        if let Some(sources) = sources
            && let Some(coa) = &mut new.overrides.coa
        {
            if sources.down == Source::Service {
                new.overrides.own_rate.down = coa.down_bps.take();
            }
            if sources.up == Source::Service {
                new.overrides.own_rate.up = coa.up_bps.take();
            }
        }
        self.change(&session, effects, |session| *session = new);
        Ok(())
    }

    pub(super) fn reset_rate(
        &mut self,
        id: SessionId,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let session = self.session(id).map(Arc::clone).ok_or(Refusal::UnknownSession)?;
        self.change(&session, effects, |session| {
            session.overrides.own_rate = model::DownAndUp::both(None)
        });
        Ok(())
    }

    pub(super) fn check_session(&self, id: SessionId, wanted: Revision) -> Result<(), Refusal> {
        let revision = self.session(id).ok_or(Refusal::UnknownSession)?.modified;
        if revision == wanted { Ok(()) } else { Err(Refusal::SessionConflict { revision }) }
    }

    pub(super) fn disconnect(
        &mut self,
        id: SessionId,
        reason: DownReason,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let ends_lease = matches!(reason, DownReason::Expired | DownReason::LeaseEnded);
        if ends_lease && self.session(id).is_none() {
            // An operator ends a lease without a session.
            return self.forget_lease_of(id);
        }
        let session = self.session(id).map(Arc::clone).ok_or(Refusal::UnknownSession)?;
        match session.kind {
            SessionKind::Static(_) if !session.is_first_packet_login() => {
                self.reset_attachment(&session, effects)
            }
            SessionKind::Ppp(_) | SessionKind::Dhcp(_) | SessionKind::Static(_) => {
                self.take_down(id, reason, effects);
            }
        }
        Ok(())
    }
}
