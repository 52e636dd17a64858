//! Parses and validates DHCPv6 client messages.
//!
//! An `Attachment` is an access port, VLANs and a MAC address. A *routed* link is one whose clients are behind trusted
//! relay agents, instead of directly on the access port.

use super::relay::{RelayInfo, Relayed};
use super::wire::{Ia, Message, MessageType, code};
use super::{DropReason, LinkConfig};
use crate::ClientKey;
use model::Attachment;
use std::net::Ipv6Addr;

/// A DUID is a two-octet type followed by at most 128 octets. RFC 8415 §11.1.
const DUID_OCTETS_MAX: usize = 130;
/// Maximum length of relay agent information stored in the Raft log, in octets.
const RELAY_INFO_OCTETS_MAX: usize = 255;

/// A datagram received on the server port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Datagram<'a> {
    /// Port, VLANs and source MAC of the frame.
    pub from: Attachment,
    /// Source of the IP packet: the client or a relay agent.
    pub src: Ipv6Addr,
    /// Destination of the IP packet: all servers, or one of our addresses.
    pub dst: Ipv6Addr,
    /// UDP payload.
    pub payload: &'a [u8],
}

/// A parsed client message that has passed all checks that need no lease state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) kind: MessageType,
    pub(crate) from: Attachment,
    pub(crate) src: Ipv6Addr,
    pub(crate) dst: Ipv6Addr,
    /// The message as received, with its relay encapsulations. The fields below are extracted from it.
    pub(crate) relayed: Relayed,
    /// Its client identifier is the DUID, empty in an INFORMATION-REQUEST without one.
    pub(crate) key: ClientKey,
    pub(crate) relay_info: RelayInfo,
    pub(crate) ias: Vec<Ia>,
    /// Option codes from the Option Request option.
    pub(crate) requested_options: Vec<u16>,
    pub(crate) rapid_commit: bool,
    /// Whether the client accepts Reconfigure.
    pub(crate) accepts_reconfigure: bool,
    /// Sent by unicast, which requires the server's permission. RFC 8415 §18.4.
    pub(crate) is_unicast: bool,
}

impl Request {
    /// Reads and checks a client's message.
    pub(crate) fn parse(datagram: &Datagram<'_>, cfg: &LinkConfig) -> Result<Self, DropReason> {
        let relayed = Relayed::decode(datagram.payload)?;
        let kind = relayed.message.kind;
        let options = &relayed.message.options;
        let client_id = options.get(code::CLIENT_ID).unwrap_or_default().to_vec();
        check_identifiers(kind, &client_id, options.get(code::SERVER_ID), cfg)?;

        // A message for all servers must not arrive by unicast (RFC 8415 §16). A message for one server passes here,
        // and is answered with UseMulticast. The rule is about how the client sent it, so it does not apply to a relay
        // agent.
        let is_unicast = relayed.relays.is_empty() && !datagram.dst.is_multicast();
        if is_unicast && !needs_server_id(kind) {
            return Err(DropReason::Unicast);
        }

        // A relay agent's link address must be in the prefix that we serve, or the client would get an address of
        // another link. The trusted agents of a routed link may have any address. Without a link address or an on-link
        // prefix there is nothing to compare. The address pool counts too, because for a CONFIRM the caller may narrow
        // `on_link` to the client's own address.
        if !cfg.is_routed
            && let Some(link) = relayed.link()
            && let Some(on_link) = cfg.on_link
            && !on_link.contains(link)
            && cfg.addresses.is_none_or(|pool| !pool.net.contains(link))
        {
            return Err(DropReason::ForeignRelay(link));
        }
        // The agent's identifiers are stored with the lease in the Raft log, which every node keeps, so their length is
        // bounded.
        let relay_info = relayed.info();
        let octets = relay_info.interface_id.len().max(relay_info.remote_id.len());
        if octets > RELAY_INFO_OCTETS_MAX {
            return Err(DropReason::RelayInfoTooLong(octets));
        }

        // An INFORMATION-REQUEST is for settings only, and must not contain an IA. RFC 8415 §16.12.
        let ias = options.ias()?;
        if kind == MessageType::InformationRequest && !ias.is_empty() {
            return Err(DropReason::UnexpectedLease);
        }
        Ok(Self {
            kind,
            from: datagram.from,
            src: datagram.src,
            dst: datagram.dst,
            key: ClientKey { attachment: datagram.from, client_id },
            relay_info,
            ias,
            requested_options: options.requested()?,
            rapid_commit: options.get(code::RAPID_COMMIT).is_some(),
            accepts_reconfigure: accepts_reconfigure(&relayed.message),
            is_unicast,
            relayed,
        })
    }
}

/// Whether a client's message has the Reconfigure Accept option.
#[must_use]
pub fn accepts_reconfigure(message: &Message) -> bool {
    message.options.get(code::RECONFIGURE_ACCEPT).is_some()
}

/// Whether a message of this type must carry a server identifier.
fn needs_server_id(kind: MessageType) -> bool {
    match kind {
        MessageType::Request | MessageType::Renew | MessageType::Release | MessageType::Decline => {
            true
        }
        MessageType::Solicit
        | MessageType::Confirm
        | MessageType::Rebind
        | MessageType::InformationRequest
        | MessageType::Advertise
        | MessageType::Reply
        | MessageType::Reconfigure => false,
    }
}

/// Checks that a message has the client and server identifiers that its type requires. RFC 8415 §16.2 to §16.13.
/// `client_id` is empty if the option is absent.
fn check_identifiers(
    kind: MessageType,
    client_id: &[u8],
    server_id: Option<&[u8]>,
    cfg: &LinkConfig,
) -> Result<(), DropReason> {
    let is_information_request = match kind {
        MessageType::Advertise | MessageType::Reply | MessageType::Reconfigure => {
            return Err(DropReason::ServerMessage);
        }
        MessageType::InformationRequest => true,
        MessageType::Solicit
        | MessageType::Request
        | MessageType::Confirm
        | MessageType::Renew
        | MessageType::Rebind
        | MessageType::Release
        | MessageType::Decline => false,
    };

    // Only an INFORMATION-REQUEST may be anonymous.
    let lacks_client_id = client_id.is_empty() && !is_information_request;
    if lacks_client_id || client_id.len() > DUID_OCTETS_MAX {
        return Err(DropReason::ClientId(client_id.len()));
    }

    match server_id {
        // SOLICIT, CONFIRM and REBIND go to all servers and must not name one. An INFORMATION-REQUEST may do either.
        Some(_) if !needs_server_id(kind) && !is_information_request => Err(DropReason::ServerId),
        // The client has chosen another server. All nodes of the cluster share `cfg.server_id`, so a lease from before
        // a failover still matches.
        Some(id) if id != cfg.server_id => Err(DropReason::OtherServer),
        None if needs_server_id(kind) => Err(DropReason::ServerId),
        Some(_) | None => Ok(()),
    }
}
