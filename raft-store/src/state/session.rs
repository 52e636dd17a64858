//! Sessions: up, on, down.

use super::accounting::check_authorisation;
use super::allocation::Wish;
use super::apply::Effects;
use super::config::check_name;
use super::{SID_MAX, State};
use crate::change::Change;
use crate::command::{
    LEVEL_SPREAD_BLOCKS, LeaseGrant, OpReply, PppoeUp, Refusal, Reply, SessionBatch, SessionOp,
};
use model::{
    Attachment, Authorisation, DhcpClient, DhcpSession, DownReason, GroupId, Ipv6Wish,
    PppoeSession, Rate, Revision, Session, SessionId, SessionKind, Subscriber, UnixMs,
};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// A session's id is its entry's index times this, plus its place in the batch.
const IDS_PER_ENTRY: u64 = 4096;
const _: () = assert!(SessionBatch::OPS_MAX < 4096);
/// Longest DHCP option value, in octets. RFC 2132 §2.
pub(super) const OPTION_MAX: usize = 255;
/// Most sessions, and most rests of addresses, that one `Expire` ends.
const EXPIRE_MAX: usize = 1024;
/// How long a declined address rests, in seconds: the conflicting host may go away.
const REST_S: u64 = 600;
/// Most addresses of one pool that rest at one time.
const RESTING_MAX: u64 = 1024;
/// At most one address in so many of a pool rests: a client that declines everything must not empty
/// it.
const RESTING_SHARE: u64 = 4;

/// RFC 2131 §3.3: a lease of all ones never ends.
const LEASE_FOR_EVER: u32 = u32::MAX;

/// The id of the first session that an entry makes.
pub(super) fn first_id(revision: Revision) -> SessionId {
    SessionId(revision.0.saturating_mul(IDS_PER_ENTRY))
}

/// A session that is to come up.
pub(super) struct Draft<'a> {
    pub(super) group: GroupId,
    pub(super) attachment: &'a Attachment,
    pub(super) kind: SessionKind,
    pub(super) username: &'a str,
    pub(super) rate: Option<Rate>,
    pub(super) address: Option<Ipv4Addr>,
    pub(super) pool: Option<&'a str>,
    pub(super) authorisation: Option<&'a Authorisation>,
    pub(super) ipv6: Option<&'a Ipv6Wish>,
    /// Sessions of the same client, which go down in the same entry.
    pub(super) giving_way: &'a [Arc<Session>],
    pub(super) heir_of: Option<&'a Session>,
    /// Of a host that has come by IPv6 alone.
    pub(super) interface_id: Option<u64>,
}

/// Whether a host that came by IPv6 alone is let in on other terms now that it asks for a lease.
fn is_let_in_anew(
    session: &Session,
    authorisation: Option<&Authorisation>,
    rate: Option<Rate>,
) -> bool {
    session.waits_for_dhcp()
        && authorisation.is_some()
        && (session.authorisation.as_deref() != authorisation
            || rate.is_some_and(|rate| rate != session.rate))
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
            // No operation changes an owner; the check stands here so that each one has its own
            // answer.
            let reply = self
                .check_owner(batch)
                .and_then(|()| self.session_op(batch.group, SessionId(id), op, effects));
            replies.push(reply.unwrap_or_else(OpReply::Refused));
        }
        Ok(Reply::Sessions(replies))
    }

    /// The fence of the log: changes of a former owner are refused, however late they arrive.
    fn check_owner(&self, batch: &SessionBatch) -> Result<(), Refusal> {
        let group = self.groups.get(&batch.group).ok_or(Refusal::UnknownGroup)?;
        if group.owner != Some(batch.node) || group.epoch != batch.epoch {
            return Err(Refusal::StaleEpoch { current: group.epoch });
        }
        Ok(())
    }

    fn session_op(
        &mut self,
        group: GroupId,
        id: SessionId,
        op: &SessionOp,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        match op {
            SessionOp::PppoeUp(up) => self.pppoe_up(group, id, up, effects),
            SessionOp::LeaseGrant(grant) => self.lease_grant(group, id, grant, effects),
            SessionOp::LeaseRenew { session, lease_s } => {
                self.lease_renew(group, *session, *lease_s, effects)
            }
            SessionOp::Down { session, reason } => {
                // No frame ends what an operator made.
                if let SessionKind::Static(_) = self.own(group, *session)?.kind {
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
            SessionOp::HostUp(host) => self.host_up(group, id, host, effects),
        }
    }

    /// A session of this group.
    pub(super) fn own(&self, group: GroupId, id: SessionId) -> Result<&Arc<Session>, Refusal> {
        self.session(id).filter(|session| session.group == group).ok_or(Refusal::UnknownSession)
    }

    fn pppoe_up(
        &mut self,
        group: GroupId,
        id: SessionId,
        up: &PppoeUp,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        let PppoeUp {
            attachment,
            sid,
            username,
            local_magic,
            peer_magic,
            mtu,
            mru,
            rate,
            address,
            pool,
            agent,
            limits,
            authorisation,
            ipv6,
        } = up;
        check_name(username, "the user name")?;
        check_authorisation(authorisation.as_deref())?;
        if !(1..=SID_MAX).contains(sid) {
            return Err(Refusal::Invalid(format!("{sid} is no PPPoE session id")));
        }
        if agent.circuit_id.len().max(agent.remote_id.len()) > OPTION_MAX {
            return Err(Refusal::Invalid(format!("a line's name has at most {OPTION_MAX} octets")));
        }
        let name = Authorisation::account(authorisation.as_deref(), username);
        let mut giving_way =
            self.giving_way(group, (attachment, agent), (username, name), limits)?;
        let former = self.former_of_user(username, authorisation.as_deref(), *address);
        let is_new = |former: &&Arc<Session>| giving_way.iter().all(|other| other.id != former.id);
        let former: Option<_> = former.filter(is_new).map(Arc::clone);
        giving_way.extend(former);
        if let Some(holder) = self.session_by_pppoe(group, *sid)
            && !giving_way.iter().any(|session| session.id == holder.id)
        {
            return Err(Refusal::SessionIdTaken);
        }
        let heir_of = giving_way.iter().find(|session| session.username == *username);
        let draft = Draft {
            group,
            attachment,
            kind: SessionKind::Pppoe(PppoeSession {
                sid: *sid,
                local_magic: *local_magic,
                peer_magic: *peer_magic,
                mtu: *mtu,
                mru: *mru,
                agent: agent.clone(),
            }),
            username,
            rate: *rate,
            address: *address,
            pool: pool.as_deref(),
            authorisation: authorisation.as_deref(),
            ipv6: ipv6.as_deref(),
            giving_way: &giving_way,
            heir_of: heir_of.map(|session| &**session),
            interface_id: None,
        };
        self.bring_up(id, draft, effects)
    }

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
            disallowed: false, // until it is known on which address
        };
        let client = DhcpClient { attachment: *attachment, client_id, relay_info };
        let address = self.lease_address(group, pool.as_deref(), &client, *address)?;
        let username = attachment.mac.to_string();
        let known = self.lease_by_client(group, client_id, attachment).map(Arc::clone);
        if let Some(session) = &known
            && !is_let_in_anew(session, authorisation.as_deref(), *rate)
            && session.attachment == *attachment
            && !self.is_for_another(session.address, Some(&client))
            && self.wants_what_it_has(session, address, pool.as_deref())
        {
            if router.is_some()
                && lease.relay_info.is_empty()
                && let SessionKind::Dhcp(was) = &session.kind
            {
                // A renewal past the relay agent tells nothing of the line.
                lease.relay_info.clone_from(&was.relay_info);
            }
            return Ok(self.go_on(session, lease, None, effects));
        }
        let giving_way = self.former_leases(group, address, &client);
        let draft = Draft {
            group,
            attachment,
            kind: SessionKind::Dhcp(lease),
            username: &username,
            rate: *rate,
            address,
            pool: pool.as_deref(),
            authorisation: authorisation.as_deref(),
            ipv6: ipv6.as_deref(),
            giving_way: &giving_way,
            heir_of: giving_way.first().map(|session| &**session),
            interface_id: None,
        };
        self.bring_up(id, draft, effects)
    }

    /// Whether a client that asks again gets the same address from the same pool.
    fn wants_what_it_has(
        &self,
        session: &Session,
        address: Option<Ipv4Addr>,
        pool: Option<&str>,
    ) -> bool {
        let user = self.user_called(&session.username);
        let address = address.or_else(|| user.and_then(|user| user.address));
        let pool = pool.or_else(|| user.and_then(|user| user.pool.as_deref()));
        address.is_none_or(|address| address == session.address)
            && pool.is_none_or(|pool| pool == session.pool)
    }

    pub(super) fn lease_end(&self, lease_s: u32) -> Result<UnixMs, Refusal> {
        match lease_s {
            0 => Err(Refusal::Invalid("a lease lasts at least a second".to_owned())),
            LEASE_FOR_EVER => Ok(UnixMs(u64::MAX)),
            _ => Ok(self.time.plus_secs(lease_s.into())),
        }
    }

    /// Makes a session, or refuses before anything is changed.
    pub(super) fn bring_up(
        &mut self,
        id: SessionId,
        mut draft: Draft<'_>,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        let user: Option<&Subscriber> = self.user_called(draft.username);
        let wish = Wish {
            group: draft.group,
            service: draft.kind.service(),
            // What is set aside for a host may have its name in another spelling.
            username: user.map_or(draft.username, |user| &user.username),
            client: DhcpClient::at(*draft.attachment, &draft.kind),
            address: draft.address.or_else(|| user.and_then(|user| user.address)),
            pool: draft.pool.or_else(|| user.and_then(|user| user.pool.as_deref())),
            giving_way: draft.giving_way,
            heir_of: draft.heir_of,
        };
        let (pool, address) = self.place(&wish)?;
        if let SessionKind::Dhcp(lease) = &mut draft.kind {
            lease.disallowed = self.stays_out(address, draft.attachment.mac);
        }
        self.check_blocks(&pool, draft.giving_way)?;
        let ipv6 = match draft.kind {
            SessionKind::Pppoe(_) | SessionKind::Dhcp(_) => {
                self.wished_ipv6(&pool, draft.ipv6, draft.giving_way)?
            }
            SessionKind::Static(_) => None,
        };
        if draft.interface_id.is_some() && ipv6.is_none() {
            return Err(Refusal::UnknownPool);
        }
        let rate = draft.rate.or_else(|| self.reserved_rate(address));
        let rate = rate.or_else(|| user.and_then(|user| user.rate)).unwrap_or(pool.rate);
        for old in draft.giving_way {
            self.take_down(old.id, DownReason::Replaced, effects);
        }
        // A block that was given back a moment ago has flows that must end first.
        let place = if self.level >= LEVEL_SPREAD_BLOCKS { spread(id) } else { 0 };
        let nat = self.nat_space_mut(&pool.name).and_then(|space| space.allocate(place));
        let ipv6 = ipv6.map(|mut new| {
            new.interface_id = draft.interface_id;
            self.complete_ipv6(new, draft.username, draft.heir_of)
        });
        let session = Arc::new(Session {
            id,
            group: draft.group,
            attachment: *draft.attachment,
            kind: draft.kind,
            username: draft.username.to_owned(),
            address,
            pool: pool.name.clone(),
            rate,
            nat,
            authorisation: draft.authorisation.cloned().map(Box::new),
            ipv6,
            started_at: self.time,
            created: effects.revision,
            modified: effects.revision,
        });
        self.attach(Arc::clone(&session));
        self.account_begin(&session);
        effects.touch(session.group);
        effects.push(Change::SessionUp(Arc::clone(&session)));
        Ok(OpReply::Session(session))
    }

    /// Lets a lease go on, with what its pool has of IPv6 by now. With an interface identifier, the client still knows
    /// nothing of its IPv4 address.
    fn go_on(
        &mut self,
        session: &Arc<Session>,
        lease: DhcpSession,
        interface_id: Option<u64>,
        effects: &mut Effects,
    ) -> OpReply {
        let mut ipv6 = match session.ipv6.clone() {
            Some(ipv6) => Some(self.complete_ipv6(ipv6, &session.username, None)),
            None => self.late_ipv6(session),
        };
        if let Some(ipv6) = &mut ipv6 {
            ipv6.interface_id = interface_id;
        }
        // A client may have its DHCPv6 lease for longer.
        let ipv6_until = ipv6.iter().find_map(|ipv6| Some(ipv6.lease.as_ref()?.expires_at));
        let expires_at = lease.expires_at.max(ipv6_until.unwrap_or_default());
        let disallowed = self.stays_out(session.address, session.attachment.mac);
        self.change(session, effects, |new| {
            new.kind = SessionKind::Dhcp(DhcpSession { expires_at, disallowed, ..lease });
            new.ipv6 = ipv6;
        })
    }

    /// Makes the next version of a session. `edit` leaves alone what the indexes hold, but for its
    /// end, IPv6, a DHCP client's identifier and a static subscriber's place.
    pub(super) fn change(
        &mut self,
        session: &Arc<Session>,
        effects: &mut Effects,
        edit: impl FnOnce(&mut Session),
    ) -> OpReply {
        let mut new = Session::clone(session);
        edit(&mut new);
        new.modified = effects.revision;
        let new = Arc::new(new);
        self.replace(&new);
        effects.touch(new.group);
        effects.push(Change::SessionChanged(Arc::clone(&new)));
        OpReply::Session(new)
    }

    pub(super) fn take_down(&mut self, id: SessionId, reason: DownReason, effects: &mut Effects) {
        if let Some(session) = self.detach(id) {
            self.account_end(&session, reason);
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
        let session = Arc::clone(self.own(group, id)?);
        let expires_at = self.lease_end(lease_s)?;
        match &session.kind {
            SessionKind::Pppoe(_) | SessionKind::Static(_) => Err(Refusal::UnknownSession),
            SessionKind::Dhcp(lease) => {
                self.check_goes_on(&session)?;
                let lease = DhcpSession { expires_at, ..lease.clone() };
                let interface_id = session.ipv6.as_ref().and_then(|ipv6| ipv6.interface_id);
                Ok(self.go_on(&session, lease, interface_id, effects))
            }
        }
    }

    /// Ends the lease of an address that somebody else uses, and lets the address rest. RFC 2131
    /// §4.3.3.
    fn decline(
        &mut self,
        group: GroupId,
        address: Ipv4Addr,
        pool: &str,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        let pool = self.pools.get(pool).map(|state| &state.pool);
        let pool = pool.filter(|pool| pool.group == group).ok_or(Refusal::UnknownPool)?;
        let range = pool.range;
        match self.session_by_address(address).map(Arc::clone) {
            Some(holder) => {
                let is_lease = matches!(holder.kind, SessionKind::Dhcp(_));
                if !is_lease || holder.group != group || holder.pool != pool.name {
                    return Err(Refusal::UnknownSession);
                }
                self.take_down(holder.id, DownReason::Declined, effects);
            }
            None if range.contains(address) && !self.gateways.contains_key(&address) => {}
            None => return Err(Refusal::AddressOutsidePool),
        }
        let resting = self.declined.range(range.first..=range.last).count();
        let resting = u64::try_from(resting).unwrap_or(u64::MAX);
        let room = resting < RESTING_MAX.min(range.count() / RESTING_SHARE);
        let ours = range.contains(address) || self.set_aside.contains_key(&address);
        // A subscriber that stays out on its address cannot get another by declining it.
        let can_rest = room && ours && !self.is_shut(address);
        if can_rest && !self.declined.contains_key(&address) {
            self.rest_until(address, self.time.plus_secs(REST_S));
        }
        Ok(OpReply::Done)
    }

    /// Keeps an address from being handed out for a time.
    pub(super) fn rest_until(&mut self, address: Ipv4Addr, until: UnixMs) {
        self.declined.insert(address, until);
        self.declined_by_end.insert((until, address));
        self.refresh_address(address);
    }

    pub(super) fn set_rate(
        &mut self,
        id: SessionId,
        rate: Rate,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let session = self.session(id).map(Arc::clone).ok_or(Refusal::UnknownSession)?;
        self.change(&session, effects, |new| new.rate = rate);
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
        let session = self.session(id).map(Arc::clone).ok_or(Refusal::UnknownSession)?;
        match session.kind {
            SessionKind::Pppoe(_) | SessionKind::Dhcp(_) => self.take_down(id, reason, effects),
            SessionKind::Static(_) => self.forget_place(&session, effects),
        }
        Ok(())
    }

    /// Ends what has an end that has passed. What goes over the bound waits for the next entry.
    pub(super) fn expire(&mut self, effects: &mut Effects) {
        let now = self.time;
        for _ in 0..EXPIRE_MAX {
            let Some(&(_, id)) = self.by_end.get_min().filter(|(at, _)| *at <= now) else { break };
            let lease_is_over = self.session(id).is_some_and(
                |s| matches!(&s.kind, SessionKind::Dhcp(lease) if lease.expires_at <= now),
            );
            let reason =
                if lease_is_over { DownReason::Expired } else { DownReason::SessionTimeout };
            self.take_down(id, reason, effects);
        }
        for _ in 0..EXPIRE_MAX {
            let next = self.declined_by_end.get_min().filter(|(at, _)| *at <= now);
            let Some(&(at, address)) = next else { break };
            self.declined_by_end.remove(&(at, address));
            self.declined.remove(&address);
            self.refresh_address(address);
        }
        if self.forget_dead_tokens() {
            effects.push(Change::ClusterChanged);
        }
    }
}

/// A number that is another one for each session, near or far.
fn spread(id: SessionId) -> u64 {
    // 2^64 divided by the golden ratio.
    id.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16
}
