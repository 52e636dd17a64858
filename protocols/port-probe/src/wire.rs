//! The probe's payload. Numbers are big-endian.
//!
//! ```text
//! version (1) | kind (1) | node (8) | group (4) | port (2) | token (8) | lease in ms (4) | flags (1) | HMAC (16)
//! ```
//!
//! The HMAC is the first half of HMAC-SHA-256 over the frame's source address and the other fields.

use crate::error::WireError;
use hmac::{Hmac, KeyInit as _, Mac};
use model::{GroupId, MacAddr, NodeId, PortId};
use sha2::Sha256;

/// Local Experimental EtherType 1, IEEE 802-2014 §9.2.3.
pub const ETHERTYPE: u16 = 0x88b5;
const VERSION: u8 = 1;
const FIELDS_OCTETS: usize = 29;
const HMAC_OCTETS: usize = 16;
/// Separates this use of the key from others.
const DOMAIN: &[u8] = b"tandem port probe";

/// A port of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The node.
    pub node: NodeId,
    /// The group and number of an access port; `None` for the core port.
    pub access: Option<(GroupId, PortId)>,
}

/// A node's takeover state. It prevents a split brain while the cluster paths are down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent flags on the wire")]
pub struct Standing {
    /// The node's lease time if the node announces itself before every takeover, otherwise 0.
    pub lease_ms: u32,
    /// Whether the node forwards, or could be made the active node.
    pub may_take_over: bool,
    /// In a reply: the requester has been removed from the cluster, and must not forward.
    pub is_requester_removed: bool,
    /// Whether the node is the active node of a group.
    pub is_active: bool,
    /// In a reply: the node's own port is congested or lacks a VLAN, so lost probes are not the requester's fault.
    pub is_port_impaired: bool,
}

impl Standing {
    /// Returns whether node `own`, with this standing, must leave the cluster after a `reply` from node `other`.
    ///
    /// After a forced recovery on each of two nodes, each reports the other as removed. The active node then stays, or
    /// else the node with the lower ID.
    #[must_use]
    pub fn must_leave(self, own: NodeId, reply: Self, other: NodeId) -> bool {
        let is_weaker = (!self.is_active, own) > (!reply.is_active, other);
        reply.is_requester_removed && (!self.is_requester_removed || is_weaker)
    }
}

/// The direction of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Asks for a reply.
    Request = 1,
    /// Returns a request's token.
    Reply = 2,
}

/// A request or reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe {
    /// Its direction.
    pub kind: Kind,
    /// Its sender.
    pub from: Endpoint,
    /// Chosen by the sender of the request.
    pub token: u64,
    /// The sender's standing.
    pub standing: Standing,
}

fn keyed(key: &[u8], source: MacAddr, fields: &[u8]) -> Hmac<Sha256> {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes any key");
    mac.chain_update(DOMAIN).chain_update(source.0).chain_update(fields)
}

fn take<const N: usize>(octets: &mut &[u8]) -> Result<[u8; N], WireError> {
    let (field, rest) = octets.split_first_chunk().ok_or(WireError::Malformed)?;
    *octets = rest;
    Ok(*field)
}

impl Probe {
    /// Returns the payload of a frame from `source`.
    #[must_use]
    pub fn emit(&self, key: &[u8], source: MacAddr) -> Vec<u8> {
        let (group, port) = self.from.access.unwrap_or((GroupId(0), PortId(0)));
        let mut out = vec![VERSION, self.kind as u8];
        out.extend(self.from.node.0.to_be_bytes());
        out.extend(group.0.to_be_bytes());
        out.extend(port.0.to_be_bytes());
        out.extend(self.token.to_be_bytes());
        out.extend(self.standing.lease_ms.to_be_bytes());
        out.push(
            u8::from(self.standing.may_take_over)
                | u8::from(self.standing.is_requester_removed) << 1
                | u8::from(self.standing.is_active) << 2
                | u8::from(self.standing.is_port_impaired) << 3,
        );
        let hmac = keyed(key, source, &out).finalize().into_bytes();
        out.extend(&hmac[..HMAC_OCTETS]);
        out
    }

    /// Reads and authenticates the payload of a frame from `source`. Padding after it is ignored.
    ///
    /// # Errors
    /// [`WireError::Malformed`] or [`WireError::Forged`].
    pub fn parse(payload: &[u8], key: &[u8], source: MacAddr) -> Result<Self, WireError> {
        let rest = &mut &*payload;
        let kind = match take(rest)? {
            [VERSION, 1] => Kind::Request,
            [VERSION, 2] => Kind::Reply,
            _ => return Err(WireError::Malformed),
        };
        let node = NodeId(u64::from_be_bytes(take(rest)?));
        let group = GroupId(u32::from_be_bytes(take(rest)?));
        let port = PortId(u16::from_be_bytes(take(rest)?));
        let token = u64::from_be_bytes(take(rest)?);
        let lease_ms = u32::from_be_bytes(take(rest)?);
        let [flags] = take(rest)?;
        let standing = Standing {
            lease_ms,
            may_take_over: flags & 1 != 0,
            is_requester_removed: flags & 2 != 0,
            is_active: flags & 4 != 0,
            is_port_impaired: flags & 8 != 0,
        };
        let hmac: [u8; HMAC_OCTETS] = take(rest)?;
        let expected = keyed(key, source, &payload[..FIELDS_OCTETS]);
        expected.verify_truncated_left(&hmac).map_err(|_| WireError::Forged)?;
        // Port 0 stands for the core port.
        let access = if port.0 == 0 { None } else { Some((group, port)) };
        let from = Endpoint { node, access };
        Ok(Self { kind, from, token, standing })
    }
}
