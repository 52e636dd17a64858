//! Parses and validates DHCPv4 client messages.
//!
//! An `Attachment` is an access port, VLANs and a MAC address. A pool's network is *directly attached* to the access
//! ports, or *routed*: behind routers, whose trusted relay agents `PoolConfig::relays` lists by `giaddr`.

use crate::wire::{Message, MessageType, Op, code};
use crate::{ClientKey, DropReason, PoolConfig};
use model::{Attachment, DhcpClient, MacAddr};
use std::net::Ipv4Addr;

/// Maximum length of option data stored in the Raft log: the size of one option.
const OPTION_OCTETS_MAX: usize = 255;
/// IPv4 and UDP headers, which the sizes of option 57 include.
const HEADER_OCTETS: usize = 28;
/// The minimum value of option 57, which every client accepts. RFC 2131 §2, RFC 2132 §9.10.
const DATAGRAM_OCTETS_MIN: usize = 576;
/// Replies never exceed an Ethernet payload, whatever option 57 allows.
const DATAGRAM_OCTETS_MAX: usize = 1500;

/// A parsed client message that has passed all checks that need no lease state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) kind: MessageType,
    /// Origin of the frame. The MAC address is the client's, a relay agent's or a router's.
    pub(crate) from: Attachment,
    /// Destination of the IP packet.
    pub(crate) dst_ip: Ipv4Addr,
    pub(crate) xid: u32,
    pub(crate) flags: u16,
    pub(crate) wants_broadcast: bool,
    pub(crate) ciaddr: Ipv4Addr,
    pub(crate) giaddr: Ipv4Addr,
    pub(crate) key: ClientKey,
    /// MAC address of the router in front of the client, if any.
    pub(crate) router: Option<MacAddr>,
    pub(crate) requested: Option<Ipv4Addr>,
    pub(crate) server_id: Option<Ipv4Addr>,
    /// Server identifier to send instead of our own (RFC 5107).
    pub(crate) server_id_override: Option<Ipv4Addr>,
    /// Whether the client supports FORCERENEW.
    pub(crate) accepts_force_renew: bool,
    /// Option 55.
    pub(crate) parameters: Vec<u8>,
    /// Maximum reply size, excluding option 82, which never reaches the client.
    pub(crate) reply_octets_max: usize,
    pub(crate) hostname: String,
    /// Option 82, as received.
    pub(crate) relay_info: Option<Vec<u8>>,
}

impl Request {
    /// Reads and checks a client's message.
    pub(crate) fn parse(
        octets: &[u8],
        from: Attachment,
        dst_ip: Ipv4Addr,
        cfg: &PoolConfig,
    ) -> Result<Self, DropReason> {
        let message = Message::decode(octets)?;
        let router = check_source(&message, from, cfg)?;
        let options = &message.options;

        // A repeated option is concatenated, so it can be as long as the message. Both values are stored with the lease
        // in the Raft log, which every node keeps, so their length is bounded.
        let client_id = options.get(code::CLIENT_ID).unwrap_or_default().to_vec();
        if client_id.len() > OPTION_OCTETS_MAX {
            return Err(DropReason::ClientIdTooLong(client_id.len()));
        }
        let relay_info = options.get(code::RELAY_INFO).map(<[u8]>::to_vec);
        if let Some(relay_info) = &relay_info
            && relay_info.len() > OPTION_OCTETS_MAX
        {
            return Err(DropReason::RelayInfoTooLong(relay_info.len()));
        }

        // A client that sends no maximum size accepts the minimum.
        let size = options.array(code::MAX_MESSAGE_SIZE)?.map_or(0, u16::from_be_bytes);
        let size = usize::from(size).clamp(DATAGRAM_OCTETS_MIN, DATAGRAM_OCTETS_MAX);
        Ok(Self {
            kind: message.kind,
            from,
            dst_ip,
            xid: message.xid,
            flags: message.flags,
            wants_broadcast: message.wants_broadcast(),
            ciaddr: message.ciaddr,
            giaddr: message.giaddr,
            // The client is known by `chaddr`, since the frame's source may be a relay agent or a router.
            key: ClientKey { attachment: Attachment { mac: message.chaddr, ..from }, client_id },
            router,
            // An option 50 of 0.0.0.0 counts as absent.
            requested: options.ipv4(code::REQUESTED_ADDRESS)?.filter(|a| !a.is_unspecified()),
            server_id: options.ipv4(code::SERVER_ID)?,
            server_id_override: message.server_id_override(),
            accepts_force_renew: message.accepts_force_renew(),
            parameters: options.get(code::PARAMETER_LIST).unwrap_or_default().to_vec(),
            reply_octets_max: size - HEADER_OCTETS,
            hostname: hostname(options.get(code::HOST_NAME).unwrap_or_default()),
            relay_info,
        })
    }

    /// Returns the client's identifiers for matching reservations.
    pub(crate) fn client(&self) -> DhcpClient<'_> {
        DhcpClient {
            attachment: self.key.attachment,
            client_id: &self.key.client_id,
            relay_info: self.relay_info.as_deref().unwrap_or_default(),
        }
    }

    /// Whether a relay agent forwarded the message.
    pub(crate) fn is_relayed(&self) -> bool {
        !self.giaddr.is_unspecified()
    }

    /// Returns the address at which the client or its relay agent reaches us.
    pub(crate) fn our_address(&self, cfg: &PoolConfig) -> Ipv4Addr {
        // In a routed network we have no address in the client's subnet.
        if cfg.relays.is_empty() { cfg.gateway } else { self.dst_ip }
    }

    /// The server identifier that this client knows us by.
    pub(crate) fn our_id(&self, cfg: &PoolConfig) -> Ipv4Addr {
        self.server_id_override.unwrap_or_else(|| self.our_address(cfg))
    }

    /// Returns the server identifier in the message if it is not ours.
    pub(crate) fn other_server(&self, cfg: &PoolConfig) -> Option<Ipv4Addr> {
        let ours = [Some(self.our_address(cfg)), self.server_id_override];
        self.server_id.filter(|&id| !ours.contains(&Some(id)))
    }
}

/// Validates the sender and its network. Returns the MAC address of the router in front of the client, if any.
///
/// On a directly attached network, the frame's source must be `chaddr`, unless the message has a `giaddr`; the driver
/// decides whether to trust that relay agent. The data plane accepts a session's packets only from `chaddr`, and a host
/// that invents values for it could exhaust the pool. A routed network accepts only its trusted relay agents; renewals and releases bypass the agent but
/// must come through the same routers.
fn check_source(
    message: &Message,
    from: Attachment,
    cfg: &PoolConfig,
) -> Result<Option<MacAddr>, DropReason> {
    if message.op == Op::Reply {
        return Err(DropReason::ServerMessage);
    }
    // `chaddr` becomes the MAC address of the session, so it must be that of one host. The default is all zeros.
    if message.chaddr.is_multicast() || message.chaddr == MacAddr::default() {
        return Err(DropReason::BadHardwareAddress);
    }

    // For a relayed message this is an address in the client's subnet: the link selection of option 82, or `giaddr`.
    let link = message.link();
    if let Some(link) = link
        && !cfg.in_network(link)
    {
        // RFC 2131 §4.3.1: a relayed client needs an address from its own subnet.
        return Err(DropReason::ForeignRelay(link));
    }

    let is_routed = !cfg.relays.is_empty();
    if is_routed {
        let is_trusted = if message.giaddr.is_unspecified() {
            // Only a client that has an address can bypass the relay agent.
            !message.ciaddr.is_unspecified() && cfg.relays.values().any(|relay| relay.admits(&from))
        } else {
            // Any host can write a `giaddr`, so the frame must also come from where that agent is configured to be.
            cfg.relays.get(&message.giaddr).is_some_and(|relay| relay.admits(&from))
        };
        if !is_trusted {
            return Err(DropReason::UntrustedRelay);
        }
        // The frame's source is the router, and so the next hop for the client's traffic.
        return Ok(Some(from.mac));
    }

    // No router is in front of these clients, so only a relay agent sends their messages from another MAC address.
    if message.chaddr != from.mac && link.is_none() {
        return Err(DropReason::HardwareAddressMismatch);
    }
    Ok(None)
}

/// Converts option 12 to text for logs and display. Drops control characters and NULs, replaces invalid UTF-8 with
/// U+FFFD, and truncates the result to the length of one option.
fn hostname(octets: &[u8]) -> String {
    let text: String =
        String::from_utf8_lossy(octets).chars().filter(|c| !c.is_control()).collect();
    text[..text.floor_char_boundary(OPTION_OCTETS_MAX)].to_owned()
}
