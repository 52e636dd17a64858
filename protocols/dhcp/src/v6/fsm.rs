//! DHCPv6 server state machine. RFC 8415 §18.3.

use super::request::{Datagram, Request};
use super::wire::{IAS_MAX, Ia, IaKind, MessageType, StatusCode};
use super::{
    Binding, Destination, DropReason, Holding, Lease, Leases, LinkConfig, RelayInfo, reply,
};
use crate::offers::{MAX_OFFERS, Offers};
use crate::pending::{self, Pending};
use crate::{ClientKey, Token};
use model::{Ipv6Net, SessionId, Tick};
use std::net::Ipv6Addr;

/// Maximum pool positions probed per SOLICIT: one more than offers can hold.
const PROBES_MAX: usize = MAX_OFFERS + 1;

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
    /// Grant bindings to a client, replacing its previous ones.
    Grant {
        /// The client; its client identifier is the DUID.
        key: ClientKey,
        /// The client's complete set of bindings.
        holding: Holding,
        /// The relay agent's identifiers for the client.
        relay_info: RelayInfo,
        /// Lease time in seconds.
        valid_s: u32,
    },
    /// Extend a lease.
    Renew {
        /// The session of the lease.
        session: SessionId,
        /// Lease time in seconds, counted from the commit.
        valid_s: u32,
    },
    /// Release bindings of a lease. The lease ends when none are left.
    Release {
        /// The session of the lease.
        session: SessionId,
        /// The bindings to release.
        holding: Holding,
    },
    /// Release the address and take it out of use, because the client found another host using it.
    Decline {
        /// The session of the lease.
        session: SessionId,
        /// The address.
        address: Ipv6Addr,
    },
}

/// The outcome of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The command was committed as proposed.
    Done,
    /// The state machine rejected the command: an address or prefix is taken, or the lease has ended.
    Refused,
    /// The result is unknown: the commit timed out or ownership was lost. The client will retransmit.
    Unknown,
}

/// An operation that is waiting for its Raft commit.
#[derive(Clone, Debug, PartialEq, Eq)]
struct PendingOp {
    request: Box<Request>,
    /// The IAs to send in the REPLY on success.
    ias: Vec<Ia>,
    /// The newly granted bindings.
    new: Holding,
}

impl pending::Operation for PendingOp {
    type Address = Ipv6Net;

    fn is_end(&self) -> bool {
        matches!(self.request.kind, MessageType::Release | MessageType::Decline)
    }

    fn new_addresses(&self) -> [Option<Ipv6Net>; 2] {
        self.new.nets()
    }
}

/// The DHCPv6 server of one group. The driver delivers messages only while this node is active for the group, and calls
/// [`Server::clear`] when ownership is lost.
#[derive(Debug, Default)]
pub struct Server {
    addresses: Offers<Ipv6Net>,
    prefixes: Offers<Ipv6Net>,
    pending: Pending<PendingOp>,
}

impl Server {
    /// Creates a server with no offers.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Handles a datagram received on the server port.
    #[must_use]
    pub fn on_message(
        &mut self,
        leases: &impl Leases,
        datagram: &Datagram<'_>,
        now: Tick,
        cfg: &LinkConfig,
    ) -> Vec<Action> {
        self.step(now);
        let action = Request::parse(datagram, cfg).and_then(|r| match r.kind {
            // RFC 8415 §18.4.
            _ if r.is_unicast => Ok(reply::status(&r, StatusCode::UseMulticast, &[], cfg)),
            MessageType::Solicit => self.on_solicit(leases, r, now, cfg),
            MessageType::Request => self.on_request(leases, r, now, cfg),
            MessageType::Renew | MessageType::Rebind => self.on_renew(leases, r, now, cfg),
            MessageType::Release | MessageType::Decline => self.on_release(leases, r, now, cfg),
            MessageType::Confirm => on_confirm(&r, cfg),
            MessageType::InformationRequest => Ok(reply::leases(&r, MessageType::Reply, &[], cfg)),
            MessageType::Advertise | MessageType::Reply | MessageType::Reconfigure => {
                Err(DropReason::ServerMessage)
            }
        });
        vec![action.unwrap_or_else(Action::Drop)]
    }

    /// Handles the outcome of a command. Late and duplicate outcomes have no effect.
    #[must_use]
    pub fn on_committed(
        &mut self,
        token: Token,
        outcome: Outcome,
        now: Tick,
        cfg: &LinkConfig,
    ) -> Vec<Action> {
        self.step(now);
        let Some(op) = self.pending.remove(token) else { return vec![] };
        let is_end = pending::Operation::is_end(&op);
        let PendingOp { request, mut ias, .. } = op;
        match outcome {
            Outcome::Unknown => return vec![],
            // Releasing a lease that has already ended counts as success.
            Outcome::Done | Outcome::Refused if is_end => {
                return vec![reply::status(&request, StatusCode::Success, &ias, cfg)];
            }
            Outcome::Done => {}
            Outcome::Refused => {
                let is_extension = matches!(request.kind, MessageType::Renew | MessageType::Rebind);
                for ia in &mut ias {
                    let code =
                        if is_extension { StatusCode::NoBinding } else { ia.kind.exhausted() };
                    *ia = Ia::refused(ia.kind, ia.iaid, code);
                }
            }
        }
        vec![reply::leases(&request, MessageType::Reply, &ias, cfg)]
    }

    /// Expires offers and pending requests. Early or repeated calls are harmless.
    pub fn step(&mut self, now: Tick) {
        self.addresses.expire(now);
        self.prefixes.expire(now);
        self.pending.expire(now);
    }

    /// Returns when [`Server::step`] is next due.
    #[must_use]
    pub fn deadline(&self) -> Option<Tick> {
        let all = [self.addresses.deadline(), self.prefixes.deadline(), self.pending.deadline()];
        all.into_iter().flatten().min()
    }

    /// Clears all state after ownership was lost. Outcomes that arrive later have no effect.
    pub fn clear(&mut self) {
        self.addresses.clear();
        self.prefixes.clear();
        self.pending.clear();
    }

    /// Returns the number of addresses and prefixes on offer.
    #[must_use]
    pub fn offers_outstanding(&self) -> usize {
        self.addresses.len() + self.prefixes.len()
    }

    /// Returns the number of commands that await their outcome.
    #[must_use]
    pub fn commits_pending(&self) -> usize {
        self.pending.len()
    }

    /// RFC 8415 §18.3.1.
    fn on_solicit(
        &mut self,
        leases: &impl Leases,
        request: Request,
        now: Tick,
        cfg: &LinkConfig,
    ) -> Result<Action, DropReason> {
        let (ias, holding) = self.assign(leases, &request, cfg);
        if request.rapid_commit && cfg.rapid_commit && !holding.is_empty() {
            return self.grant(leases, request, ias, holding, now, cfg);
        }
        let client = request.key.identity();
        for (offers, binding) in
            [(&mut self.addresses, holding.address), (&mut self.prefixes, holding.prefix)]
        {
            if let Some(binding) = binding {
                offers.put(client.clone(), binding.net, now);
            }
        }
        Ok(reply::leases(&request, MessageType::Advertise, &ias, cfg))
    }

    /// RFC 8415 §18.3.2.
    fn on_request(
        &mut self,
        leases: &impl Leases,
        request: Request,
        now: Tick,
        cfg: &LinkConfig,
    ) -> Result<Action, DropReason> {
        let (ias, holding) = self.assign(leases, &request, cfg);
        if holding.is_empty() {
            return Ok(reply::leases(&request, MessageType::Reply, &ias, cfg));
        }
        self.grant(leases, request, ias, holding, now, cfg)
    }

    /// RFC 8415 §18.3.4, §18.3.5. A client whose lease has ended gets NoBinding and must send a REQUEST.
    fn on_renew(
        &mut self,
        leases: &impl Leases,
        request: Request,
        now: Tick,
        cfg: &LinkConfig,
    ) -> Result<Action, DropReason> {
        let lease = lease_of(leases, &request.key, cfg);
        let mut holding = Holding::default();
        let mut ias = vec![];
        for ia in &request.ias {
            let binding = lease.as_ref().and_then(|lease| lease.holding.get(ia.kind));
            let Some(binding) = binding.filter(|binding| binding.iaid == ia.iaid) else {
                ias.push(Ia::refused(ia.kind, ia.iaid, StatusCode::NoBinding));
                continue;
            };
            holding.set(ia.kind, binding);
            let mut answer = reply::granted(ia.kind, binding, cfg);
            let others = ia.leases.iter().map(|lease| lease.net);
            let others =
                others.filter(|net| *net != binding.net && !net.address().is_unspecified());
            // Stay within the limit that our own decoder accepts.
            answer.leases.extend(others.take(IAS_MAX - 1).map(reply::withdrawn));
            ias.push(answer);
        }
        if holding.is_empty() {
            return Ok(reply::leases(&request, MessageType::Reply, &ias, cfg));
        }
        self.grant(leases, request, ias, holding, now, cfg)
    }

    /// RFC 8415 §18.3.7, §18.3.8. Only the attachment that holds a lease may end it.
    fn on_release(
        &mut self,
        leases: &impl Leases,
        request: Request,
        now: Tick,
        cfg: &LinkConfig,
    ) -> Result<Action, DropReason> {
        let is_decline = request.kind == MessageType::Decline;
        let lease = leases
            .by_client(&request.key)
            .filter(|lease| lease.key.attachment == request.key.attachment);
        let mut holding = Holding::default();
        let mut ias = vec![];
        for ia in &request.ias {
            let binding =
                lease.as_ref().and_then(|lease| lease.holding.get(ia.kind)).filter(|binding| {
                    binding.iaid == ia.iaid
                        && ia.leases.iter().any(|lease| lease.net == binding.net)
                });
            match binding {
                Some(binding) if !is_decline || ia.kind == IaKind::Address => {
                    holding.set(ia.kind, binding);
                }
                Some(_) | None => ias.push(Ia::refused(ia.kind, ia.iaid, StatusCode::NoBinding)),
            }
        }
        let Some(Lease { session, .. }) = lease.filter(|_| !holding.is_empty()) else {
            return Ok(reply::status(&request, StatusCode::Success, &ias, cfg));
        };
        let commit = match holding.address {
            Some(binding) if is_decline => {
                Commit::Decline { session, address: binding.net.address() }
            }
            Some(_) | None => Commit::Release { session, holding },
        };
        self.propose(request, ias, Holding::default(), commit, now)
    }

    /// Assigns leases for a SOLICIT or REQUEST. Returns the response to each IA and the resulting bindings. Only the
    /// first IA of each kind gets a lease.
    fn assign(
        &self,
        leases: &impl Leases,
        request: &Request,
        cfg: &LinkConfig,
    ) -> (Vec<Ia>, Holding) {
        let lease = lease_of(leases, &request.key, cfg);
        let mut holding = Holding::default();
        let mut ias = vec![];
        for ia in &request.ias {
            let answer = if request.kind == MessageType::Request && is_foreign(ia, cfg) {
                Err(StatusCode::NotOnLink)
            } else if holding.get(ia.kind).is_some() {
                Err(ia.kind.exhausted())
            } else {
                let binding = lease.as_ref().and_then(|lease| lease.holding.get(ia.kind));
                binding
                    .map(|binding| binding.net)
                    .or_else(|| self.choose(leases, request, ia, cfg))
                    .ok_or(ia.kind.exhausted())
            };
            ias.push(match answer {
                Ok(net) => {
                    let binding = Binding { iaid: ia.iaid, net };
                    holding.set(ia.kind, binding);
                    reply::granted(ia.kind, binding, cfg)
                }
                Err(code) => Ia::refused(ia.kind, ia.iaid, code),
            });
        }
        (ias, holding)
    }

    /// Selects a new address or prefix, in this order: the client's pending grant, its hint, its previous offer, or the
    /// first free one from a position hashed from the client's key.
    fn choose(
        &self,
        leases: &impl Leases,
        request: &Request,
        ia: &Ia,
        cfg: &LinkConfig,
    ) -> Option<Ipv6Net> {
        let (key, client) = (&request.key, request.key.identity());
        let [address, prefix] = self.pending.new_addresses_of(&client);
        let (pool, granting, offers) = match ia.kind {
            IaKind::Address => (cfg.addresses?, address, &self.addresses),
            IaKind::Prefix => (cfg.prefixes?, prefix, &self.prefixes),
        };
        if granting.is_some() {
            return granting;
        }
        let is_held_for_other = |net| {
            let holders = [offers.client_of(net), self.pending.client_of(net)];
            holders.into_iter().flatten().any(|holder| *holder != client)
        };
        let hints = ia.leases.iter().map(|lease| lease.net).filter(|net| pool.contains(*net));
        let hint = hints
            .chain(offers.address_of(&client))
            .find(|net| !is_held_for_other(*net) && leases.free(key, ia.kind, *net) == Some(*net));
        if hint.is_some() {
            return hint;
        }
        let (mut at, mut first) = (leases.first_position(key), None);
        for _ in 0..PROBES_MAX {
            let found = leases.free(key, ia.kind, pool.nth(at))?;
            if !is_held_for_other(found) {
                return Some(found);
            }
            // The search wrapped around, or this is the client's only permitted choice.
            if first == Some(found) {
                return None;
            }
            first.get_or_insert(found);
            at = pool.position(found).wrapping_add(1);
        }
        None
    }

    /// Proposes `holding` for the client, keeping any binding of the other kind.
    fn grant(
        &mut self,
        leases: &impl Leases,
        request: Request,
        ias: Vec<Ia>,
        mut holding: Holding,
        now: Tick,
        cfg: &LinkConfig,
    ) -> Result<Action, DropReason> {
        let valid_s = cfg.valid_s;
        let mut new = holding;
        let lease = lease_of(leases, &request.key, cfg);
        if let Some(lease) = &lease {
            let previous = lease.holding;
            holding.address = holding.address.or(previous.address);
            holding.prefix = holding.prefix.or(previous.prefix);
            let is_new = |binding: &Binding| !previous.nets().contains(&Some(binding.net));
            new =
                Holding { address: new.address.filter(is_new), prefix: new.prefix.filter(is_new) };
        }
        let commit = match lease {
            // If the client's MAC address changed, grant the lease again: the data plane would drop its packets under
            // the old one.
            Some(Lease { session, key, holding: previous })
                if previous == holding && key.attachment == request.key.attachment =>
            {
                Commit::Renew { session, valid_s }
            }
            Some(_) | None => {
                let (key, relay_info) = (request.key.clone(), request.relay_info.clone());
                Commit::Grant { key, holding, relay_info, valid_s }
            }
        };
        self.propose(request, ias, new, commit, now)
    }

    fn propose(
        &mut self,
        request: Request,
        ias: Vec<Ia>,
        new: Holding,
        commit: Commit,
        now: Tick,
    ) -> Result<Action, DropReason> {
        let client = request.key.identity();
        if self.pending.of_client(&client).is_some() {
            // A retransmission keeps its transaction ID (RFC 8415 §16.1), so one REPLY is enough.
            return Err(DropReason::CommitPending);
        }
        let op = PendingOp { request: Box::new(request), ias, new };
        let token = self.pending.insert(&client, op, now).ok_or(DropReason::Busy)?;
        self.addresses.remove(&client);
        self.prefixes.remove(&client);
        Ok(Action::Commit { token, request: commit })
    }
}

/// RFC 8415 §18.3.3: checks that the client's addresses are on-link, not that it has a lease on them.
fn on_confirm(request: &Request, cfg: &LinkConfig) -> Result<Action, DropReason> {
    let on_link = cfg.on_link.ok_or(DropReason::NothingToConfirm)?;
    let ias = request.ias.iter().filter(|ia| ia.kind == IaKind::Address);
    let mut addresses = ias.flat_map(|ia| &ia.leases).map(|lease| lease.net).peekable();
    if addresses.peek().is_none() {
        return Err(DropReason::NothingToConfirm);
    }
    let fits = addresses.all(|address| on_link.covers(address));
    let code = if fits { StatusCode::Success } else { StatusCode::NotOnLink };
    Ok(reply::status(request, code, &[], cfg))
}

/// Whether an IA requests an address from another link.
fn is_foreign(ia: &Ia, cfg: &LinkConfig) -> bool {
    ia.kind == IaKind::Address
        && cfg.on_link.is_some_and(|link| ia.leases.iter().any(|lease| !link.covers(lease.net)))
}

/// Returns the client's lease without bindings that are neither in a pool nor reserved for the client.
fn lease_of(leases: &impl Leases, key: &ClientKey, cfg: &LinkConfig) -> Option<Lease> {
    let mut lease = leases.by_client(key)?;
    let is_valid = |kind, pool: Option<super::Pool>, binding: &Binding| {
        pool.is_some_and(|pool| pool.contains(binding.net))
            || leases.free(key, kind, binding.net) == Some(binding.net)
    };
    let Holding { address, prefix } = lease.holding;
    lease.holding = Holding {
        address: address.filter(|binding| is_valid(IaKind::Address, cfg.addresses, binding)),
        prefix: prefix.filter(|binding| is_valid(IaKind::Prefix, cfg.prefixes, binding)),
    };
    Some(lease)
}

#[cfg(test)]
mod tests;
