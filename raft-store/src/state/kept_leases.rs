//! DHCP leases whose session has ended without the client knowing.
//!
//! The client goes on using its address, so no other client is offered it, and any node can give it a new session.

use super::State;
use super::apply::Effects;
use crate::command::{LEVEL_SOURCES, OpReply, Refusal};
use imbl::{OrdMap, OrdSet};
use model::{Attachment, DownReason, GroupId, Session, SessionId, SessionKind, UnixMs};
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// A valid lease without a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptLease {
    /// The session when it ended.
    pub session: Arc<Session>,
    /// Why it ended.
    pub reason: DownReason,
}

impl KeptLease {
    /// Whether its last Access-Accept still holds while no server responds.
    #[must_use]
    pub fn is_authorised(&self) -> bool {
        self.session.is_authorised_after(self.reason)
    }
}

/// The kept leases and their indexes. A host has at most one.
#[derive(Clone, Debug, Default)]
pub(super) struct KeptLeases {
    by_address: OrdMap<Ipv4Addr, KeptLease>,
    by_host: OrdMap<(GroupId, Attachment), Ipv4Addr>,
    by_id: OrdMap<SessionId, Ipv4Addr>,
    by_end: OrdSet<(UnixMs, Ipv4Addr)>,
}

impl KeptLeases {
    pub(super) fn insert(&mut self, lease: KeptLease) {
        let Session { id, group, attachment, address, .. } = *lease.session;
        self.by_id.insert(id, address);
        self.by_host.insert((group, attachment), address);
        if let Some(at) = lease.session.ends_at() {
            self.by_end.insert((at, address));
        }
        self.by_address.insert(address, lease);
    }

    pub(super) fn addresses_in(
        &self,
        range: RangeInclusive<Ipv4Addr>,
    ) -> impl Iterator<Item = Ipv4Addr> + '_ {
        self.by_address.range(range).map(|(address, _)| *address)
    }

    /// Returns the end and the address of the lease that ends first.
    pub(super) fn first_end(&self) -> Option<(UnixMs, Ipv4Addr)> {
        self.by_end.get_min().copied()
    }
}

impl State {
    /// Returns the leases without a session.
    pub fn kept_leases(&self) -> impl Iterator<Item = &KeptLease> + '_ {
        self.kept_leases.by_address.values()
    }

    /// Returns the lease of an address that has no session.
    #[must_use]
    pub fn kept_lease(&self, address: Ipv4Addr) -> Option<&KeptLease> {
        self.kept_leases.by_address.get(&address)
    }

    /// Returns the session that has an address, or else the ended one whose lease keeps it.
    #[must_use]
    pub fn running_or_kept_session(&self, address: Ipv4Addr) -> Option<&Arc<Session>> {
        self.session_by_address(address).or_else(|| Some(&self.kept_lease(address)?.session))
    }

    /// Returns the lease of a host that has no session.
    #[must_use]
    pub fn kept_lease_of(&self, group: GroupId, host: Attachment) -> Option<&KeptLease> {
        self.kept_lease(*self.kept_leases.by_host.get(&(group, host))?)
    }

    /// Keeps the lease of a session that has just ended, if its client still uses it.
    pub(super) fn keep_lease(&mut self, session: &Arc<Session>, reason: DownReason) {
        let is_valid =
            matches!(&session.kind, SessionKind::Dhcp(lease) if lease.expires_at > self.time);
        // DHCP does not notify the client when the gateway ends a session for one of these reasons.
        let is_unnoticed = matches!(
            reason,
            DownReason::AdminReset
                | DownReason::IdleTimeout
                | DownReason::SessionTimeout
                | DownReason::QuotaUsedUp
        );
        if self.level >= LEVEL_SOURCES && is_valid && is_unnoticed {
            self.supersede_leases(session);
            self.kept_leases.insert(KeptLease { session: Arc::clone(session), reason });
            self.refresh_address(session.address);
        }
    }

    /// Forgets the leases that a session supersedes: the lease of its address, and its DHCP client's earlier lease.
    pub(super) fn supersede_leases(&mut self, session: &Session) {
        if matches!(session.kind, SessionKind::Dhcp(_))
            && let Some(earlier) = self.kept_lease_of(session.group, session.attachment)
        {
            let address = earlier.session.address;
            self.forget_lease(address);
        }
        self.forget_lease(session.address);
    }

    pub(super) fn forget_lease(&mut self, address: Ipv4Addr) {
        let leases = &mut self.kept_leases;
        if let Some(KeptLease { session, .. }) = leases.by_address.remove(&address) {
            leases.by_id.remove(&session.id);
            leases.by_host.remove(&(session.group, session.attachment));
            if let Some(at) = session.ends_at() {
                leases.by_end.remove(&(at, address));
            }
            self.refresh_address(address);
        }
    }

    /// Forgets the lease of a session that has ended.
    pub(super) fn forget_lease_of(&mut self, id: SessionId) -> Result<(), Refusal> {
        let address = *self.kept_leases.by_id.get(&id).ok_or(Refusal::UnknownSession)?;
        self.forget_lease(address);
        Ok(())
    }

    /// Notes that RADIUS has rejected the DHCP client with this address, in its session or else in its kept lease.
    pub(super) fn mark_rejected(
        &mut self,
        group: GroupId,
        address: Ipv4Addr,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        if let Some(session) =
            self.session_by_address(address).filter(|s| s.group == group).cloned()
        {
            return Ok(self.change(&session, effects, |new| new.marks.is_rejected = true));
        }

        let kept = self.kept_leases.by_address.get_mut(&address).ok_or(Refusal::UnknownSession)?;
        if kept.session.group != group {
            return Err(Refusal::UnknownSession);
        }
        Arc::make_mut(&mut kept.session).marks.is_rejected = true;
        Ok(OpReply::Done)
    }

    pub(super) fn forget_leases_of_pool(&mut self, pool: &str) {
        let own = self.kept_leases().filter(|lease| lease.session.pool == pool);
        for address in own.map(|lease| lease.session.address).collect::<Vec<_>>() {
            self.forget_lease(address);
        }
    }
}
