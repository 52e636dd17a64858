//! L2TP tunnels. A session exists only while its call does.
//!
//! Tandem is the LNS, and the LAC is the tunnel's other end. A *group* is the unit of failover. Its *owner*, the node
//! that serves it, runs the control channel and stores each change here, so that the next owner can continue the
//! tunnel.

use super::State;
use super::apply::Effects;
use crate::command::{EndTunnel, OpReply, Refusal, TunnelChange};
use model::l2tp::{CallId, Saved, TunnelEnd, Update};
use model::{DownReason, GroupId, IpNet, PppTransport, UnixMs};
use std::net::Ipv4Addr;

/// Calls in one record of a snapshot.
const CALLS_PER_RECORD: usize = 8;
/// More calls than a tunnel can have missed without its sequence numbers showing it.
const SKIPPED_CALL_IDS: u16 = 4096;

/// A stored L2TP tunnel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tunnel {
    /// The group that serves it.
    pub group: GroupId,
    /// Our tunnel ID.
    pub id: u16,
    /// Our address.
    pub address: Ipv4Addr,
    /// Grows with each [`TunnelChange`].
    pub version: u64,
    /// When the LAC opened it.
    pub since: UnixMs,
    /// An operator's request to end it.
    pub end: Option<TunnelEnd>,
    /// Its LAC, phase, control channel and calls.
    pub saved: Saved,
}

impl Tunnel {
    /// Splits it into records of bounded size. The first has the messages, and the others the calls.
    pub(super) fn records(&self) -> impl Iterator<Item = Self> {
        let mut calls = self.saved.calls.clone().into_iter().peekable();
        let mut first = self.clone();
        first.saved.calls.clear();
        std::iter::successors(Some(first), move |previous| {
            calls.peek()?;
            let mut next = previous.clone();
            next.saved.messages.clear();
            next.saved.calls = calls.by_ref().take(CALLS_PER_RECORD).collect();
            Some(next)
        })
    }
}

impl State {
    /// Returns the tunnels of all groups.
    pub fn tunnels(&self) -> impl Iterator<Item = &Tunnel> {
        self.tunnels.values()
    }

    /// Returns a group's tunnels.
    pub fn tunnels_of(&self, group: GroupId) -> impl Iterator<Item = &Tunnel> {
        self.tunnels.range((group, 0)..=(group, u16::MAX)).map(|(_, tunnel)| tunnel)
    }

    /// Returns a tunnel by our ID.
    #[must_use]
    pub fn tunnel(&self, group: GroupId, id: u16) -> Option<&Tunnel> {
        self.tunnels.get(&(group, id))
    }

    /// Whether a network has an end of an established tunnel. Routing it to a session would cut off the tunnel.
    pub(super) fn has_tunnel_in(&self, network: IpNet) -> bool {
        self.tunnels().any(|Tunnel { address, saved: Saved { head, .. }, .. }| {
            head.phase.is_open()
                && [head.peer.ip(), (*address).into()].iter().any(|end| network.contains(end))
        })
    }

    pub(super) fn has_call(&self, group: GroupId, call: CallId) -> bool {
        self.tunnel(group, call.tunnel)
            .is_some_and(|tunnel| tunnel.saved.calls.contains_key(&call.session))
    }

    /// Adds one of [`Tunnel::records`].
    pub(super) fn load_tunnel(&mut self, record: Tunnel) {
        let tunnel =
            self.tunnels.entry((record.group, record.id)).or_insert_with(|| record.clone());
        tunnel.saved.messages.extend(record.saved.messages);
        tunnel.saved.calls.extend(record.saved.calls);
    }

    /// Creates, updates or removes a tunnel, and ends the sessions of its ended calls.
    pub(super) fn change_tunnel(
        &mut self,
        group: GroupId,
        change: &TunnelChange,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        let TunnelChange { id, address, after, version, .. } = *change;
        let old = self.tunnel(group, id).cloned();

        // The owner repeats a change whose outcome it did not learn, so a change names the version that it follows
        // (`after`) and the one that it creates (`version`). A tunnel that does not exist has version 0.
        match old.as_ref().map_or(0, |old| old.version) {
            // The change is the next one.
            stored if stored == after => {}
            // The change has been applied already.
            stored if stored == version => return Ok(OpReply::Done),
            // A removal leaves no version behind by which its repetition could be recognised.
            0 if change.update == Update::Remove => return Ok(OpReply::Done),
            // The owner takes this refusal to mean that the tunnel is gone, and stops repeating the change.
            0 => return Err(Refusal::UnknownSession),
            _other => return Err(Refusal::Invalid(format!("tunnel {id} has changed meanwhile"))),
        }

        // An existing tunnel keeps its address, its start and an operator's request to end it.
        let (address, since, end) = match &old {
            Some(old) => (old.address, old.since, old.end),
            None => (address, self.time, None),
        };

        let ended = match &change.update {
            Update::Put { ended, .. } => ended.clone(),
            Update::Remove => {
                let calls = old.iter().flat_map(|old| old.saved.calls.keys());
                calls.map(|session| (*session, DownReason::LostCarrier)).collect()
            }
        };
        for (session, reason) in ended {
            let link = PppTransport::L2tp(CallId { tunnel: id, session });
            // A call has no session until its PPP login has succeeded.
            if let Some(&session) = self.by_link.get(&(group, link)) {
                self.take_down(session, reason, effects);
            }
        }

        // `applied_to` returns `None` for a removal.
        match change.update.clone().applied_to(old.map(|old| old.saved)) {
            Some(saved) => {
                let tunnel = Tunnel { group, id, address, version, since, end, saved };
                self.tunnels.insert((group, id), tunnel);
            }
            None => {
                self.tunnels.remove(&(group, id));
            }
        }
        Ok(OpReply::Done)
    }

    pub(super) fn end_tunnel(
        &mut self,
        EndTunnel { group, id, how }: EndTunnel,
    ) -> Result<(), Refusal> {
        let Some(tunnel) = self.tunnels.get_mut(&(group, id)) else {
            return Err(Refusal::Invalid(format!("there is no tunnel {id}")));
        };
        tunnel.end = tunnel.end.max(Some(how));
        Ok(())
    }

    /// Avoids the session IDs that lost members may have given to later calls, which the LACs would still use.
    pub(super) fn skip_call_ids(&mut self) {
        for key in Vec::from_iter(self.tunnels.keys().copied()) {
            if let Some(Tunnel { saved: Saved { head, .. }, .. }) = self.tunnels.get_mut(&key) {
                head.last_session = head.last_session.wrapping_add(SKIPPED_CALL_IDS);
            }
        }
    }

    pub(super) fn remove_tunnels(&mut self, group: GroupId) {
        for id in Vec::from_iter(self.tunnels_of(group).map(|tunnel| tunnel.id)) {
            self.tunnels.remove(&(group, id));
        }
    }
}
