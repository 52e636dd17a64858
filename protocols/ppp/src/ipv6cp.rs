//! IPv6CP options of both roles. RFC 5072 §4.

use crate::WireError;
use crate::automaton::{Negotiation, Next, Reply, Verdict, evaluate_each};
use crate::config::Policy;
use crate::networks::InterfaceIds;
use crate::wire::{self, ConfigOption, ConfigOptions, protocol};

const INTERFACE_ID: u8 = 1;

/// Interface identifier negotiation. The two identifiers must differ, and neither may be 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Options {
    ids: InterfaceIds,
    /// Whether the peer may choose our identifier. A client allows it; a server uses one for all sessions.
    accepts_nak: bool,
}

impl Options {
    pub(crate) fn server(ids: InterfaceIds) -> Self {
        Self { ids: InterfaceIds { local: ids.local.max(1), ..ids }, accepts_nak: false }
    }

    pub(crate) fn client(local: u64) -> Self {
        Self { ids: InterfaceIds { local: local.max(1), peer: 0 }, accepts_nak: true }
    }

    /// Returns our identifier and, once acknowledged, the peer's.
    pub(crate) fn ids(&self) -> InterfaceIds {
        self.ids
    }

    /// Returns the identifier option to suggest to the peer.
    fn proposal(&self) -> Vec<u8> {
        let InterfaceIds { local, peer } = self.ids;
        let is_good = peer != 0 && peer != local;
        option(if is_good { peer } else { local.wrapping_add(1).max(1) })
    }
}

fn option(id: u64) -> Vec<u8> {
    let mut out = Vec::with_capacity(10);
    wire::put_option(&mut out, INTERFACE_ID, &id.to_be_bytes());
    out
}

fn interface_id(o: ConfigOption<'_>) -> Option<u64> {
    if o.kind != INTERFACE_ID {
        return None;
    }
    let octets = <[u8; 8]>::try_from(o.data).ok()?;
    Some(u64::from_be_bytes(octets))
}

impl Negotiation for Options {
    const PROTOCOL: u16 = protocol::IPV6CP;

    fn is_extended(_code: u8) -> bool {
        false
    }

    fn write_request(&self, out: &mut Vec<u8>) {
        wire::put_option(out, INTERFACE_ID, &self.ids.local.to_be_bytes());
    }

    fn evaluate(
        &mut self,
        options: &[u8],
        may_nak: bool,
        _p: &Policy<'_>,
    ) -> Result<Reply, WireError> {
        let mut peer = None;
        let reply = evaluate_each(options, may_nak, |o| match interface_id(o) {
            // `accepts_nak` marks the client. On a collision, the client accepts the server's identifier and changes
            // its own when the server sends a Nak. If both sides sent Naks, they would exhaust each other's
            // Max-Failure.
            Some(id) if id != 0 && (self.accepts_nak || id != self.ids.local) => {
                peer = Some(id);
                Verdict::Ack
            }
            // The identifier is 0, which requests a suggestion, or would give both ends the same link-local address.
            Some(_) => Verdict::Require(self.proposal()),
            // The deprecated compression (2), unknown and malformed options.
            None => Verdict::Reject,
        })?;

        let has_id = ConfigOptions::new(options).any(|o| o.is_ok_and(|o| o.kind == INTERFACE_ID));
        Ok(match (reply, peer) {
            (Reply::Ack, Some(id)) => {
                // The identifier is stored only if the whole request is acknowledged.
                self.ids.peer = id;
                Reply::Ack
            }
            // Without an identifier the peer has no address, so suggest one. RFC 5072 §4.1.
            (Reply::Ack, None) if may_nak && !has_id => Reply::Nak(self.proposal()),
            // After Max-Failure Naks, the peer still sends no identifier.
            (Reply::Ack, None) => Reply::GiveUp,
            (other, _) => other,
        })
    }

    fn on_nak(&mut self, o: ConfigOption<'_>, _p: &Policy<'_>) -> Next {
        if self.accepts_nak
            && let Some(id) = interface_id(o)
            && id != 0
        {
            self.ids.local = id;
        }
        // A server keeps its identifier. The automaton limits the peer's attempts.
        Next::Retry
    }

    fn on_reject(&mut self, _kind: u8) -> Next {
        // Without an identifier there is no link-local address to route to.
        Next::GiveUp
    }
}

#[cfg(test)]
mod tests;
