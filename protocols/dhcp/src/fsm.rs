//! DHCPv4 server state machine. RFC 2131 §4.3.
//!
//! The server belongs to a *group*, a set of subscribers that fails over between nodes as a unit. Leases live in the
//! cluster's Raft log and are read through [`Leases`]. A lease is ACKed only after it is committed there, so that it
//! survives a failover. Offers and pending commits exist only in this node's memory.
//!
//! An *attachment* is an access port, VLANs and a MAC address. A client is identified in three ways:
//!
//! - `request.key` is its attachment and its client identifier (option 61). Leases are looked up by this key.
//! - `request.key.host()` is the attachment alone. Offers and pending commits are kept under it, since cloned machines
//!   share an identifier and a network-booted machine uses several.
//! - `request.client()` adds option 82 to the key, since a reservation can name an access line.
//!
//! A lease is *pre-allocated* (`is_acked` is false) if its host came online over IPv6 first. The host's session then
//! has an IPv4 address that no ACK has announced yet.

use crate::lease::{ClientKey, Lease, Leases};
use crate::offers::{MAX_OFFERS, Offers};
use crate::pending::{self, Pending};
use crate::reply::{self, Destination, NakReason};
use crate::request::Request;
use crate::wire::MessageType;
use crate::{DropReason, PoolConfig};
use model::{Attachment, MacAddr, SessionId, Tick};
use std::borrow::Cow;
use std::net::Ipv4Addr;

/// Maximum addresses probed per DISCOVER: one more than offers can hold.
const PROBES_MAX: usize = MAX_OFFERS + 1;

/// Maximum offers examined for one to evict.
const EVICTION_SCAN_MAX: usize = 64;

/// Identifies a command from [`Action::Commit`] until [`Server::on_committed`]. Never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Token(pub u64);

/// An output for the server's driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send a message from the server port.
    Reply {
        /// Destination.
        to: Destination,
        /// UDP payload.
        payload: Vec<u8>,
    },
    /// Propose a command to the Raft log, and report its outcome through [`Server::on_committed`].
    Commit {
        /// Identifies the command.
        token: Token,
        /// The command.
        request: Commit,
    },
    /// Count a dropped message.
    Drop(DropReason),
}

/// A change to the group's leases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Commit {
    /// Grant a lease. It replaces any lease that the same client ([`ClientKey::host`]) already holds, which happens
    /// when the client's MAC address changes or the pool moves to another network.
    Grant {
        /// The client.
        key: ClientKey,
        /// MAC address of the router in front of the client, which is the layer 2 next hop for its traffic.
        router: Option<MacAddr>,
        /// The offered address.
        address: Ipv4Addr,
        /// Option 12, for display.
        hostname: String,
        /// Option 82 as received; empty if absent.
        relay_info: Vec<u8>,
        /// Lease time in seconds.
        lease_s: u32,
    },
    /// Extend a lease.
    Renew {
        /// The session of the lease.
        session: SessionId,
        /// Lease time in seconds, counted from the commit.
        lease_s: u32,
    },
    /// End a lease.
    Release {
        /// The session of the lease.
        session: SessionId,
    },
    /// Take an address out of use, because a client found another host using it.
    Decline {
        /// The lease to end, if the client already had one.
        session: Option<SessionId>,
        /// The address.
        address: Ipv4Addr,
    },
}

/// The outcome of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The lease is committed.
    Granted {
        /// Its session.
        session: SessionId,
        /// Its address.
        address: Ipv4Addr,
    },
    /// The lease is extended.
    Renewed,
    /// RELEASE or DECLINE took effect.
    Done,
    /// The state machine rejected the command: the address is taken or the lease has ended. A node that lost ownership
    /// reports [`Outcome::Unknown`] instead, since it must not reply, least of all with a NAK.
    Refused,
    /// The result is unknown: the commit timed out or ownership was lost. The client will retransmit.
    Unknown,
}

/// The client state in which a REQUEST was sent. RFC 2131 §4.3.2 and table 4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientState {
    /// Accepts our offer.
    Selecting,
    /// Confirms an address after a restart.
    InitReboot,
    /// Extends, by unicast to us.
    Renewing,
    /// Extends, by broadcast to all servers.
    Rebinding,
}

/// An operation that is waiting for its Raft commit.
#[derive(Clone, Debug, PartialEq, Eq)]
enum PendingOp {
    /// A grant or renewal, answered with an ACK.
    Lease { address: Ipv4Addr, lease_s: u32, is_new: bool, request: Box<Request> },
    /// A release or decline, which is not answered.
    End,
}

impl pending::Operation for PendingOp {
    type Address = Ipv4Addr;

    fn is_end(&self) -> bool {
        *self == Self::End
    }

    fn new_addresses(&self) -> [Option<Ipv4Addr>; 2] {
        match self {
            Self::Lease { address, is_new: true, .. } => [Some(*address), None],
            Self::Lease { is_new: false, .. } | Self::End => [None; 2],
        }
    }
}

/// The DHCPv4 server of one group. The driver delivers messages only while this node is active for the group, and calls
/// [`Server::clear`] when ownership is lost.
#[derive(Debug, Default)]
pub struct Server {
    offers: Offers<Ipv4Addr>,
    pending: Pending<PendingOp>,
}

impl Server {
    /// Creates a server with no offers.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Handles a UDP payload received on the server port.
    ///
    /// `from` holds the frame's port, VLANs and source MAC. `dst_ip` is the packet's destination: broadcast or one of
    /// our addresses. On a directly attached network, the caller has checked that a sender other than `chaddr` is a
    /// trusted relay agent.
    #[must_use]
    pub fn on_message(
        &mut self,
        leases: &impl Leases,
        message: &[u8],
        from: Attachment,
        dst_ip: Ipv4Addr,
        now: Tick,
        cfg: &PoolConfig,
    ) -> Vec<Action> {
        self.step(now);
        let request = match Request::parse(message, from, dst_ip, cfg) {
            Ok(request) => request,
            Err(reason) => return vec![Action::Drop(reason)],
        };
        let action = match request.kind {
            MessageType::Discover => self.on_discover(leases, &request, now, cfg),
            MessageType::Request => self.on_request(leases, request, now, cfg),
            MessageType::Decline => self.on_decline(leases, &request, now, cfg),
            MessageType::Release => self.on_release(leases, &request, now, cfg),
            MessageType::Inform => Self::on_inform(&request, cfg),
            MessageType::Offer | MessageType::Ack | MessageType::Nak | MessageType::ForceRenew => {
                Err(DropReason::ServerMessage)
            }
        };
        vec![action.unwrap_or_else(Action::Drop)]
    }

    /// Answers a REQUEST with a NAK, whatever lease the client has. The arguments are those of [`Server::on_message`].
    #[must_use]
    pub fn refuse(message: &[u8], from: Attachment, dst_ip: Ipv4Addr, cfg: &PoolConfig) -> Action {
        match Request::parse(message, from, dst_ip, cfg) {
            Ok(request) => reply::nak(&request, NakReason::NoLease, cfg),
            Err(reason) => Action::Drop(reason),
        }
    }

    /// Handles the outcome of a command. Late and duplicate outcomes have no effect.
    #[must_use]
    pub fn on_committed(
        &mut self,
        token: Token,
        outcome: Outcome,
        now: Tick,
        cfg: &PoolConfig,
    ) -> Vec<Action> {
        self.step(now);
        // A RELEASE or DECLINE gets no reply, and neither does a request that has timed out or was replaced.
        let Some(PendingOp::Lease { address, lease_s, request, .. }) = self.pending.remove(token)
        else {
            return vec![];
        };

        // Reply with the committed lease time, even if the settings have changed since.
        let committed = if cfg.lease_s == lease_s {
            Cow::Borrowed(cfg)
        } else {
            Cow::Owned(PoolConfig { lease_s, ..cfg.clone() })
        };
        let cfg = &*committed;
        match outcome {
            Outcome::Granted { address: granted, .. } if granted != address => {
                // The client's lease is on another address, which its next DISCOVER will be offered.
                vec![reply::nak(&request, NakReason::NotYourAddress, cfg)]
            }
            Outcome::Granted { .. } | Outcome::Renewed => vec![reply::ack(&request, address, cfg)],
            Outcome::Refused => vec![reply::nak(&request, NakReason::Refused, cfg)],
            // If the outcome is unknown, an ACK could promise a lease that was never stored, and a NAK could end a
            // valid lease. The client will retransmit. `Done` belongs only to a RELEASE or DECLINE.
            Outcome::Done | Outcome::Unknown => vec![],
        }
    }

    /// Expires offers and pending requests. Early or repeated calls are harmless.
    pub fn step(&mut self, now: Tick) {
        self.offers.expire(now);
        self.pending.expire(now);
    }

    /// Returns when [`Server::step`] is next due.
    #[must_use]
    pub fn deadline(&self) -> Option<Tick> {
        match (self.offers.deadline(), self.pending.deadline()) {
            (Some(offer), Some(pending)) => Some(offer.min(pending)),
            (offer, pending) => offer.or(pending),
        }
    }

    /// Clears all state after ownership was lost. Outcomes that arrive later have no effect.
    pub fn clear(&mut self) {
        self.offers.clear();
        self.pending.clear();
    }

    /// Returns the address that is on offer to a host.
    #[must_use]
    pub fn offered_to(&self, host: Attachment) -> Option<Ipv4Addr> {
        self.offers.address_at(host)
    }

    /// Returns the number of outstanding offers.
    #[must_use]
    pub fn offers_outstanding(&self) -> usize {
        self.offers.len()
    }

    /// Returns the number of commands that await their outcome.
    #[must_use]
    pub fn commits_pending(&self) -> usize {
        self.pending.len()
    }

    /// RFC 2131 §4.3.1.
    fn on_discover(
        &mut self,
        leases: &impl Leases,
        request: &Request,
        now: Tick,
        cfg: &PoolConfig,
    ) -> Result<Action, DropReason> {
        let client = request.key.host();
        let address =
            self.choose(leases, request, &client, cfg).ok_or(DropReason::PoolExhausted)?;
        self.offers.put(client, address, now);
        Ok(reply::offer(request, address, cfg))
    }

    /// Selects the address to offer, in this order: the client's reservation, its lease, its pending grant, its
    /// previous offer, its requested address, or the first free address from a position hashed from the client's key.
    /// If every free address is on offer to other clients, the oldest offer is evicted.
    fn choose(
        &self,
        leases: &impl Leases,
        request: &Request,
        client: &ClientKey,
        cfg: &PoolConfig,
    ) -> Option<Ipv4Addr> {
        if let Some(address) = leases.reserved(&request.client()) {
            return Some(address);
        }
        if let Some(lease) = lease_of(leases, request, cfg) {
            return Some(lease.address);
        }
        // The second element is a delegated prefix, which only DHCPv6 has.
        if let [Some(address), _] = self.pending.new_addresses_of(client) {
            return Some(address);
        }
        let hints = [self.offers.address_of(client), request.requested];
        for address in hints.into_iter().flatten() {
            if self.is_free(leases, address, client, cfg) {
                return Some(address);
            }
        }

        // The hash is equal on every node, so a client is offered the same address after a failover. `leases` does not
        // know our offers and pending grants, so the search goes on until it finds an address that none of them holds.
        let count = cfg.size();
        let mut at = request.key.hash() % count;
        for _ in 0..PROBES_MAX.min(usize::try_from(count).unwrap_or(PROBES_MAX)) {
            let wanted = cfg.nth(at)?;
            // This is `wanted` if it is free, or else another free address. `None` means that nothing can be leased at
            // all, so evicting an offer would not help either.
            let found = leases.free(Some(wanted))?;
            if cfg.is_grantable(found) && !self.is_held_for_other(found, client) {
                return Some(found);
            }
            // Every address from `wanted` up to a higher `found` is taken, so continue after `found`.
            let skip = u64::from(u32::from(found).saturating_sub(u32::from(wanted)));
            at = (at + skip + 1) % count;
        }

        // Clients that never accept their offers must not block the last free addresses. An offer is skipped if its
        // address has meanwhile been leased or reserved, or is being granted.
        self.offers.by_age().take(EVICTION_SCAN_MAX).find(|&address| {
            leases.free(Some(address)) == Some(address) && self.pending.client_of(address).is_none()
        })
    }

    /// Handles a REQUEST: proposes a grant or renewal, sends a NAK, or stays silent. RFC 2131 §4.3.2.
    fn on_request(
        &mut self,
        leases: &impl Leases,
        request: Request,
        now: Tick,
        cfg: &PoolConfig,
    ) -> Result<Action, DropReason> {
        let client = request.key.host();
        if let Some(other) = request.other_server(cfg) {
            // The client accepted another server's offer, which declines ours. RFC 2131 §3.1, 3.
            self.offers.remove(&client);
            return Err(DropReason::OtherServer(other));
        }
        let (client_state, address) = classify(leases, &request, cfg)?;

        // A client has one commit at a time, so a retransmitted REQUEST does not commit again.
        if let Some(op) = self.pending.of_client(&client) {
            // The reply goes to the newest request for the same lease, whose transaction ID may differ.
            if let PendingOp::Lease { address: awaited, request: latest, .. } = op
                && *awaited == address
                && latest.key == request.key
            {
                **latest = request;
            }
            return Err(DropReason::CommitPending);
        }

        if !cfg.in_network(address) {
            return Ok(reply::nak(&request, NakReason::WrongNetwork, cfg));
        }
        // A client with a reservation gets no other address, and no other client gets the reserved one.
        let reserved = leases.reserved(&request.client());
        if reserved.is_some_and(|own| own != address) {
            return Ok(reply::nak(&request, NakReason::NotYourAddress, cfg));
        }
        if leases.is_reserved_for_other(address, &request.client()) {
            return Ok(reply::nak(&request, NakReason::Reserved, cfg));
        }

        match lease_of(leases, &request, cfg) {
            Some(lease) if lease.address == address => {
                self.extend(&lease, &client, request, now, cfg)
            }
            // A reserved address is granted in any client state, even after a reboot or in place of another lease.
            _ if reserved.is_some() => {
                let lease_s = Self::new_lease_s(&request, cfg);
                self.grant(address, &client, request, lease_s, now)
            }
            // The client's lease is on another address. That is a NAK, with one exception: the lease is only
            // pre-allocated, so the client has never heard of it, and the client accepts an offer that it got before
            // its host came online over IPv6.
            Some(lease) if lease.is_acked || client_state != ClientState::Selecting => {
                Ok(reply::nak(&request, NakReason::NotYourAddress, cfg))
            }
            Some(_) | None => match client_state {
                // The offer may have expired, so the address is granted whenever it is still free.
                ClientState::Selecting if self.is_free(leases, address, &client, cfg) => {
                    let lease_s = Self::new_lease_s(&request, cfg);
                    self.grant(address, &client, request, lease_s, now)
                }
                ClientState::Selecting => Ok(reply::nak(&request, NakReason::AddressInUse, cfg)),
                // The client renews by unicast to us, so the lease was ours and has ended.
                ClientState::Renewing => Ok(reply::nak(&request, NakReason::NoLease, cfg)),
                // The address is leased to another client.
                ClientState::InitReboot | ClientState::Rebinding
                    if leases.by_address(address).is_some() =>
                {
                    Ok(reply::nak(&request, NakReason::AddressInUse, cfg))
                }
                // After a network boot, the OS uses a different client identifier than the boot ROM, whose lease has
                // replaced the OS's lease. Without a NAK the OS would wait for a reply in vain.
                ClientState::InitReboot if leases.by_host(&request.key.attachment).is_some() => {
                    Ok(reply::nak(&request, NakReason::NoLease, cfg))
                }
                // A server without a record of the client must stay silent: the lease may be another server's.
                ClientState::InitReboot | ClientState::Rebinding => Err(DropReason::UnknownClient),
            },
        }
    }

    /// Returns the time of a new lease. It is short for a client without FORCERENEW support, so that the client picks
    /// up early changes soon.
    fn new_lease_s(request: &Request, cfg: &PoolConfig) -> u32 {
        match cfg.first_lease_s {
            Some(first) if !request.accepts_force_renew => first.min(cfg.lease_s),
            Some(_) | None => cfg.lease_s,
        }
    }

    /// Extends a lease. It is granted again instead if the client's MAC address or router changed, since the data plane
    /// would drop its packets under the old one, or if the lease was pre-allocated and never ACKed.
    fn extend(
        &mut self,
        lease: &Lease,
        client: &ClientKey,
        request: Request,
        now: Tick,
        cfg: &PoolConfig,
    ) -> Result<Action, DropReason> {
        let has_moved =
            lease.key.attachment != request.key.attachment || lease.router != request.router;
        if has_moved || !lease.is_acked {
            let lease_s =
                if lease.is_acked { cfg.lease_s } else { Self::new_lease_s(&request, cfg) };
            return self.grant(lease.address, client, request, lease_s, now);
        }
        let commit = Commit::Renew { session: lease.session, lease_s: cfg.lease_s };
        let request = Box::new(request);
        let op = PendingOp::Lease {
            address: lease.address,
            lease_s: cfg.lease_s,
            is_new: false,
            request,
        };
        self.propose(client, op, commit, now)
    }

    /// Proposes a new lease. The ACK is sent once the lease is committed.
    fn grant(
        &mut self,
        address: Ipv4Addr,
        client: &ClientKey,
        request: Request,
        lease_s: u32,
        now: Tick,
    ) -> Result<Action, DropReason> {
        let commit = Commit::Grant {
            key: request.key.clone(),
            router: request.router,
            address,
            hostname: request.hostname.clone(),
            relay_info: request.relay_info.clone().unwrap_or_default(),
            lease_s,
        };
        let request = Box::new(request);
        let op = PendingOp::Lease { address, lease_s, is_new: true, request };
        self.propose(client, op, commit, now)
    }

    /// RFC 2131 §4.3.3. Only the holder of a lease or offer may decline it; otherwise any client could exhaust the
    /// pool.
    fn on_decline(
        &mut self,
        leases: &impl Leases,
        request: &Request,
        now: Tick,
        cfg: &PoolConfig,
    ) -> Result<Action, DropReason> {
        if let Some(other) = request.other_server(cfg) {
            return Err(DropReason::OtherServer(other));
        }
        let address = request.requested.ok_or(DropReason::NoAddress)?;
        let client = request.key.host();
        let session = match held(leases, &request.key, address) {
            Some(lease) => Some(lease.session),
            None if self.offers.address_of(&client) == Some(address) => None,
            None => return Err(DropReason::NotHolder(address)),
        };
        self.end(&client, Commit::Decline { session, address }, now)
    }

    /// RFC 2131 §4.3.4.
    fn on_release(
        &mut self,
        leases: &impl Leases,
        request: &Request,
        now: Tick,
        cfg: &PoolConfig,
    ) -> Result<Action, DropReason> {
        // A client whose lease predates a change of the gateway address still names the former address.
        if let Some(other) = request.other_server(cfg)
            && !is_former_gateway(leases, request, other, cfg)
        {
            return Err(DropReason::OtherServer(other));
        }
        let address = request.ciaddr;
        if address.is_unspecified() {
            return Err(DropReason::NoAddress);
        }
        let lease = held(leases, &request.key, address).ok_or(DropReason::NotHolder(address))?;
        self.end(&request.key.host(), Commit::Release { session: lease.session }, now)
    }

    /// RFC 2131 §4.3.5.
    fn on_inform(request: &Request, cfg: &PoolConfig) -> Result<Action, DropReason> {
        if request.ciaddr.is_unspecified() {
            return Err(DropReason::NoAddress);
        }
        if !cfg.in_network(request.ciaddr) {
            return Err(DropReason::WrongNetwork(request.ciaddr));
        }
        Ok(reply::ack_inform(request, cfg))
    }

    /// Proposes the end of a lease once, cancelling any reply still pending for the client.
    fn end(&mut self, client: &ClientKey, commit: Commit, now: Tick) -> Result<Action, DropReason> {
        if self.pending.of_client(client) == Some(&mut PendingOp::End) {
            return Err(DropReason::CommitPending);
        }
        self.propose(client, PendingOp::End, commit, now)
    }

    /// Records the pending operation, which takes the place of the client's offer, and emits its command.
    fn propose(
        &mut self,
        client: &ClientKey,
        op: PendingOp,
        request: Commit,
        now: Tick,
    ) -> Result<Action, DropReason> {
        let token = self.pending.insert(client, op, now).ok_or(DropReason::Busy)?;
        self.offers.remove(client);
        Ok(Action::Commit { token, request })
    }

    /// Whether an address is available for a new lease to `client`.
    fn is_free(
        &self,
        leases: &impl Leases,
        address: Ipv4Addr,
        client: &ClientKey,
        cfg: &PoolConfig,
    ) -> bool {
        cfg.is_grantable(address)
            && !self.is_held_for_other(address, client)
            && leases.free(Some(address)) == Some(address)
    }

    /// Whether an address is offered or being granted to another client.
    fn is_held_for_other(&self, address: Ipv4Addr, client: &ClientKey) -> bool {
        let holders = [self.offers.client_of(address), self.pending.client_of(address)];
        holders.into_iter().flatten().any(|holder| holder != client)
    }
}

/// Classifies a REQUEST and returns the address that it refers to. RFC 2131 §4.3.2, table 4.
fn classify(
    leases: &impl Leases,
    request: &Request,
    cfg: &PoolConfig,
) -> Result<(ClientState, Ipv4Addr), DropReason> {
    let ciaddr = if request.ciaddr.is_unspecified() { None } else { Some(request.ciaddr) };

    // Only a client that accepts an offer names a server.
    if request.server_id.is_some() {
        // `ciaddr` must be zero here, but some clients set it instead of option 50.
        let address = request.requested.or(ciaddr).ok_or(DropReason::NoAddress)?;
        return Ok((ClientState::Selecting, address));
    }

    // A client that has restarted does not use its address yet, and names it in option 50.
    let Some(address) = ciaddr else {
        let address = request.requested.ok_or(DropReason::NoAddress)?;
        return Ok((ClientState::InitReboot, address));
    };

    // A rebinding client broadcasts, and a relay agent forwards that broadcast by unicast.
    if request.is_relayed() || request.dst_ip.is_broadcast() {
        return Ok((ClientState::Rebinding, address));
    }
    // A renewing client sends by unicast to the server identifier of its lease. That is the pool's gateway address at
    // the time of the ACK, which an operator may have changed since.
    let is_sent_to_us = request.dst_ip == request.our_address(cfg)
        || is_former_gateway(leases, request, request.dst_ip, cfg);
    if is_sent_to_us {
        Ok((ClientState::Renewing, address))
    } else {
        Err(DropReason::OtherServer(request.dst_ip))
    }
}

/// Whether `server` is a former gateway address of the pool, which the client still uses for a lease from us. Former
/// addresses are not recorded, so any address in the pool's network counts if the client holds a lease. A pool with
/// `relays` is behind routers, and its gateway address is a router's, never ours.
fn is_former_gateway(
    leases: &impl Leases,
    request: &Request,
    server: Ipv4Addr,
    cfg: &PoolConfig,
) -> bool {
    cfg.relays.is_empty()
        && cfg.in_network(server)
        && held(leases, &request.key, request.ciaddr).is_some()
}

/// Returns the client's lease, unless the pool has moved to another network or the address is now reserved for another
/// client.
fn lease_of(leases: &impl Leases, request: &Request, cfg: &PoolConfig) -> Option<Lease> {
    let lease = leases.by_client(&request.key)?;
    let is_valid = cfg.in_network(lease.address)
        && !leases.is_reserved_for_other(lease.address, &request.client());
    is_valid.then_some(lease)
}

/// Returns the client's lease on `address`, if it was ACKed to the same attachment.
fn held(leases: &impl Leases, key: &ClientKey, address: Ipv4Addr) -> Option<Lease> {
    let lease = leases.by_client(key)?;
    let is_own = lease.is_acked && lease.key.attachment == key.attachment;
    if is_own && lease.address == address { Some(lease) } else { None }
}

#[cfg(test)]
mod tests;
