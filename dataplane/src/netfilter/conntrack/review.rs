//! Deletes the conntrack entries of flows that new rules or filters end. The others stay, because a flow with source NAT
//! or a protocol without ports has no other state.

use super::cleanup::delete_if;
use super::open_socket;
use super::wire::{
    self, CTA_PROTO_DST_PORT, CTA_PROTO_NUM, CTA_PROTO_SRC_PORT, CTA_TUPLE_IP, CTA_TUPLE_ORIG,
    CTA_TUPLE_PROTO, CTA_TUPLE_REPLY, find,
};
use crate::netfilter::ruleset::{Packet, Ruleset, Side};
use crate::session_table::Addresses;
use crate::sys::netlink::Attributes;
use nix::sys::socket::{MsgFlags, send};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd as _;

/// So many requests fit the default send buffer.
const DELETIONS_PER_SEND: usize = 256;

/// A conntrack entry: the initiator's packets as they arrive, and their source and destination as they leave.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub(super) sent: Packet,
    pub(super) source: SocketAddr,
    pub(super) destination: SocketAddr,
}

fn packet(tuple: &[u8]) -> Option<Packet> {
    let address = |bytes: &[u8]| {
        let ipv4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
        ipv4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
    };
    let mut ends =
        Attributes(find(tuple, CTA_TUPLE_IP)?).filter_map(|(_, bytes, _)| address(bytes));
    let proto = find(tuple, CTA_TUPLE_PROTO)?;
    let mut end = |kind| {
        let port = find(proto, kind).and_then(<[u8]>::first_chunk).copied().unwrap_or_default();
        Some(SocketAddr::new(ends.next()?, u16::from_be_bytes(port)))
    };
    let (source, destination) = (end(CTA_PROTO_SRC_PORT)?, end(CTA_PROTO_DST_PORT)?);
    Some(Packet { protocol: *find(proto, CTA_PROTO_NUM)?.first()?, source, destination })
}

impl Entry {
    pub(super) fn read(attributes: &[u8]) -> Option<Self> {
        let sent = packet(find(attributes, CTA_TUPLE_ORIG)?)?;
        let reply = packet(find(attributes, CTA_TUPLE_REPLY)?)?;
        Some(Self { sent, source: reply.destination, destination: reply.source })
    }

    /// Returns the addresses of the initiator and of the host that its packets reach.
    fn ends(&self) -> [IpAddr; 2] {
        [self.sent.source.ip(), self.destination.ip()]
    }

    /// Returns the sides by which the initiator's packets enter and leave each group that they pass.
    fn passes(&self, subscribers: &Addresses) -> Vec<[Side; 2]> {
        let [sender, receiver] = self.ends().map(|address| subscribers.holder(address));
        let [from, to] = [sender, receiver].map(|end| end.map(|end| Side::Access(Some(end.port))));
        match (from, to) {
            (Some(from), Some(to)) if sender.map(|s| s.group) == receiver.map(|r| r.group) => {
                vec![[from, to]]
            }
            (Some(from), Some(to)) => vec![[from, Side::Core], [Side::Core, to]],
            _ => vec![[from, to].map(|side| side.unwrap_or(Side::Other))],
        }
    }

    /// Returns the initiator's packets as filter and source NAT rules see them.
    fn routed(&self) -> Packet {
        Packet { destination: self.destination, ..self.sent }
    }

    /// Whether the destination, and the source address, is either not translated or translated by these rules.
    fn follows(&self, rules: &Ruleset, passes: &[[Side; 2]]) -> [bool; 2] {
        let Self { sent, source, destination } = *self;
        // A subscriber's packet may return from the core, to a port forward.
        let mut entered = passes.iter().map(|[from, _]| *from).chain([Side::Core]);
        [
            destination == sent.destination
                || entered.any(|from| rules.gives_destination(sent, from, destination)),
            source.ip() == sent.source.ip()
                || passes.iter().any(|[_, to]| rules.gives_source(self.routed(), *to, source)),
        ]
    }
}

/// Deletes the flows whose translation the `old` NAT rules gave and the `new` ones do not. Without the old rules, every
/// translation of a subscriber's flow is taken for theirs. Blocks.
pub(crate) fn end_translations(
    old: Option<&Ruleset>,
    new: &Ruleset,
    subscribers: &Addresses,
) -> io::Result<()> {
    delete_if(|entry| {
        let passes = entry.passes(subscribers);
        let has_subscriber = entry.ends().iter().any(|end| subscribers.holder(*end).is_some());
        let was_given = old.map_or([has_subscriber; 2], |old| entry.follows(old, &passes));
        was_given.into_iter().zip(entry.follows(new, &passes)).any(|(was, is)| was && !is)
    })
}

/// Deletes the flows of the `refiltered` subscribers that the rules would not accept and translate as they are. Blocks.
pub(crate) fn end_rejected(
    rules: &Ruleset,
    refiltered: &Addresses,
    subscribers: &Addresses,
) -> io::Result<()> {
    delete_if(|entry| {
        entry.ends().iter().any(|end| refiltered.holder(*end).is_some()) && {
            let passes = entry.passes(subscribers);
            entry.follows(rules, &passes).contains(&false)
                || !passes.iter().all(|sides| rules.accepts(entry.routed(), *sides))
        }
    })
}

/// Deletes the entries that these packets belong to, in either direction. It needs no scan of the table.
pub(crate) fn end_flows_of(packets: &[Packet]) -> io::Result<()> {
    for batch in packets.chunks(DELETIONS_PER_SEND) {
        // The kernel responds with an error for each packet without an entry. Those go with the socket.
        let socket = open_socket()?;
        let requests: Vec<u8> = batch.iter().flat_map(wire::delete_flow_of).collect();
        send(socket.as_raw_fd(), &requests, MsgFlags::empty())?;
    }
    Ok(())
}
