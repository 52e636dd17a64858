//! Operator policies for DHCP subscribers (blocking and rate limits) that outlive a lease.
//!
//! An operator selects the subscriber by address. For a reserved address, the policy applies to any client that gets
//! it. A dynamic address moves between clients, so the policy is attached to the MAC address of its current holder.
//! That client stays blocked on any later address, and later holders of the address are not affected.
//!
//! A *kept lease* is a DHCP lease that is still valid after its session has ended. `LeaseEdit::Allow(false)` blocks a
//! subscriber, and `Allow(true)` lifts the block.

use super::State;
use super::apply::Effects;
use super::config::limit;
use crate::command::{LeaseEdit, Refusal};
use imbl::{OrdMap, OrdSet};
use model::{DhcpClient, MacAddr, Rate, Session, SessionId, SessionKind};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Maximum number of policies.
const POLICIES_MAX: usize = 1 << 17;

/// The subject of a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LeaseHolder {
    /// Any client that gets this reserved address.
    Reserved(Ipv4Addr),
    /// The client with this MAC address, on any address.
    Client(MacAddr),
}

/// The policy of a DHCP subscriber.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeasePolicy {
    /// Its subject.
    pub holder: LeaseHolder,
    /// The address by which the operator selected it.
    pub address: Ipv4Addr,
    /// Whether its traffic is dropped in both directions.
    pub disallowed: bool,
    /// Overrides the pool's rate. Only set for a reserved address.
    pub rate: Option<Rate>,
}

/// All policies and their indexes.
#[derive(Clone, Debug, Default)]
pub(super) struct LeasePolicies {
    all: OrdMap<LeaseHolder, LeasePolicy>,
    by_address: OrdSet<(Ipv4Addr, LeaseHolder)>,
    /// Blocked sessions by MAC address.
    blocked_sessions: OrdSet<(MacAddr, SessionId)>,
}

impl LeasePolicies {
    /// Sets a policy and returns whether it replaced one. A policy without effect is removed.
    pub(super) fn put(&mut self, policy: LeasePolicy) -> bool {
        let old = self.all.remove(&policy.holder);
        if let Some(old) = &old {
            self.by_address.remove(&(old.address, old.holder));
        }
        if policy.disallowed || policy.rate.is_some() {
            self.by_address.insert((policy.address, policy.holder));
            self.all.insert(policy.holder, policy);
        }
        old.is_some()
    }

    /// Returns the subjects of the policies that were set by `address`.
    fn holders_by_address(&self, address: Ipv4Addr) -> impl Iterator<Item = LeaseHolder> + '_ {
        let from = (address, LeaseHolder::Reserved(Ipv4Addr::UNSPECIFIED));
        self.by_address.range(from..).take_while(move |(a, _)| *a == address).map(|(_, h)| *h)
    }

    /// Indexes a new or changed session.
    pub(super) fn index_session(&mut self, session: &Session) {
        let SessionKind::Dhcp(lease) = &session.kind else { return };
        let key = (session.attachment.mac, session.id);
        if lease.disallowed {
            self.blocked_sessions.insert(key);
        } else {
            self.blocked_sessions.remove(&key);
        }
    }

    /// Removes an ended session from the index.
    pub(super) fn unindex_session(&mut self, session: &Session) {
        self.blocked_sessions.remove(&(session.attachment.mac, session.id));
    }
}

impl State {
    /// Returns all DHCP subscriber policies.
    pub fn lease_policies(&self) -> impl Iterator<Item = &LeasePolicy> + '_ {
        self.lease_policies.all.values()
    }

    /// Returns the policy that was set by `address`.
    #[must_use]
    pub fn lease_policy(&self, address: Ipv4Addr) -> Option<&LeasePolicy> {
        self.policy_of(self.lease_policies.holders_by_address(address).next()?)
    }

    /// Returns whether an address refers to a DHCP subscriber: it is leased, is reserved, or has a policy.
    #[must_use]
    pub fn is_leased(&self, address: Ipv4Addr) -> bool {
        self.lease_on(address).is_some()
            || self.reservations_by_address.contains_key(&address)
            || self.lease_policies.holders_by_address(address).next().is_some()
    }

    fn lease_on(&self, address: Ipv4Addr) -> Option<&Arc<Session>> {
        let holder = self.running_or_kept_session(address);
        holder.filter(|session| matches!(session.kind, SessionKind::Dhcp(_)))
    }

    fn policy_of(&self, holder: LeaseHolder) -> Option<&LeasePolicy> {
        self.lease_policies.all.get(&holder)
    }

    fn reservation_policy(&self, address: Ipv4Addr) -> Option<&LeasePolicy> {
        let is_reserved = self.reservations_by_address.contains_key(&address);
        if is_reserved { self.policy_of(LeaseHolder::Reserved(address)) } else { None }
    }

    /// Returns whether `client` is blocked when it holds `address`.
    pub(super) fn is_blocked(&self, address: Ipv4Addr, client: MacAddr) -> bool {
        let of_client = self.policy_of(LeaseHolder::Client(client));
        self.is_reservation_blocked(address) || of_client.is_some_and(|policy| policy.disallowed)
    }

    /// Returns whether `address` is a blocked reservation.
    pub(super) fn is_reservation_blocked(&self, address: Ipv4Addr) -> bool {
        self.reservation_policy(address).is_some_and(|policy| policy.disallowed)
    }

    /// Returns the rate set for a reserved address, if any.
    pub(super) fn reserved_rate(&self, address: Ipv4Addr) -> Option<Rate> {
        self.reservation_policy(address)?.rate
    }

    /// Returns the subjects that an edit of `address` applies to. `lease` is the running or kept lease on that address.
    fn edit_subjects(
        &self,
        address: Ipv4Addr,
        lease: Option<&Session>,
        edit: LeaseEdit,
    ) -> Vec<LeaseHolder> {
        let is_reserved = self.reservations_by_address.contains_key(&address);
        let reserved = if is_reserved { Some(LeaseHolder::Reserved(address)) } else { None };
        let client = lease.map(|lease| LeaseHolder::Client(lease.attachment.mac));
        let mut existing = self.lease_policies.holders_by_address(address);
        match edit {
            // Lift every block set by this address, even if another client holds it now.
            LeaseEdit::Allow(true) => reserved.into_iter().chain(client).chain(existing).collect(),
            LeaseEdit::Allow(false) => {
                let mut subjects = Vec::from_iter(reserved);
                // A reservation may match by circuit ID. Block the MAC address too, so that the client stays blocked
                // without a lease. Spare a client that still holds an address reserved for another client.
                let dhcp_client = lease.and_then(DhcpClient::of);
                if let Some(client) = client
                    && (!is_reserved || !self.is_reserved_for_other(address, dhcp_client.as_ref()))
                {
                    subjects.push(client);
                }
                // Without a reservation or a lease, the address refers to the policy that was set by it earlier.
                if subjects.is_empty()
                    && let Some(holder) = existing.next()
                {
                    subjects.push(holder);
                }
                subjects
            }
            // A reservation stores the rate for later leases too. Without one, the rate is only for the current client.
            LeaseEdit::Rate(_) => Vec::from_iter(reserved.or(client)),
        }
    }

    /// Changes a DHCP subscriber's policy and applies it to its current lease.
    pub(super) fn edit_lease(
        &mut self,
        address: Ipv4Addr,
        edit: LeaseEdit,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        // A rate needs a running session, or a reservation to store it. A kept lease has no session to take the rate.
        let needs_session = matches!(edit, LeaseEdit::Rate(_));
        let lease = self
            .lease_on(address)
            .filter(|lease| !needs_session || self.session(lease.id).is_some())
            .map(Arc::clone);
        let subjects = self.edit_subjects(address, lease.as_deref(), edit);
        // The address refers to no DHCP subscriber.
        if subjects.is_empty() {
            return Err(Refusal::UnknownSession);
        }

        // Every node keeps all policies in memory, and they never expire, so their number is limited. The limit applies
        // only to a new policy, so a block can always be lifted.
        let adds_policy = edit != LeaseEdit::Allow(true) && self.policy_of(subjects[0]).is_none();
        limit(
            self.lease_policies.all.len(),
            !adds_policy,
            POLICIES_MAX,
            "DHCP subscribers with a policy",
        )?;

        let mut affected: Vec<SessionId> = lease.iter().map(|lease| lease.id).collect();
        for holder in subjects {
            let new = LeasePolicy { holder, address, disallowed: false, rate: None };
            let mut policy = self.policy_of(holder).copied().unwrap_or(new);
            match (edit, holder) {
                (LeaseEdit::Allow(allowed), _) => policy.disallowed = !allowed,
                (LeaseEdit::Rate(rate), LeaseHolder::Reserved(_)) => policy.rate = Some(rate),
                // The rate of a dynamic address ends with the session, so only the session stores it.
                (LeaseEdit::Rate(_), LeaseHolder::Client(_)) => {}
            }
            self.lease_policies.put(policy);
            // The client may be blocked on other addresses too.
            if let LeaseHolder::Client(client) = holder {
                affected.extend(self.blocked_sessions(client));
            }
        }

        for id in affected {
            self.enforce_policy(id, effects);
        }
        if let LeaseEdit::Rate(rate) = edit
            && let Some(lease) = lease
        {
            self.set_rate(lease.id, rate, effects)?;
        }
        Ok(())
    }

    /// Returns the blocked sessions of a client.
    pub(super) fn blocked_sessions(&self, client: MacAddr) -> Vec<SessionId> {
        let all = (client, SessionId(0))..=(client, SessionId(u64::MAX));
        self.lease_policies.blocked_sessions.range(all).map(|(_, id)| *id).collect()
    }

    /// Applies the policies to a lease. An unchanged lease produces no change, so a retry causes no work on the
    /// standby.
    fn enforce_policy(&mut self, id: SessionId, effects: &mut Effects) {
        let Some(session) = self.session(id).map(Arc::clone) else { return };
        let disallowed = self.is_blocked(session.address, session.attachment.mac);
        let was_disallowed = !session.kind.is_allowed();
        if disallowed != was_disallowed {
            self.change(&session, effects, |new| {
                if let SessionKind::Dhcp(lease) = &mut new.kind {
                    lease.disallowed = disallowed;
                }
            });
        }
    }
}
