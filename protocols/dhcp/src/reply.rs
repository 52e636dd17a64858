//! Builds DHCPv4 replies and selects their destination.

use crate::request::Request;
use crate::wire::{CLIENT_PORT, Message, MessageType, OPTIONS_AT, Op, Options, SERVER_PORT, code};
use crate::{Action, PoolConfig};
use model::{Attachment, MacAddr};
use std::net::Ipv4Addr;

/// The destination of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destination {
    /// Port, VLANs and source MAC of the request.
    pub attachment: Attachment,
    /// Destination MAC address: the request's source, or broadcast.
    pub mac: MacAddr,
    /// Destination of the IP packet.
    pub ip: Ipv4Addr,
    /// Source of the IP packet: our address as the client or its relay agent knows it.
    pub src: Ipv4Addr,
    /// UDP destination port: 68, or 67 at a relay agent.
    pub port: u16,
}

/// The reason for a NAK. Its text is sent in option 56.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NakReason {
    WrongNetwork,
    AddressInUse,
    NotYourAddress,
    NoLease,
    Reserved,
    Refused,
}

impl NakReason {
    const fn text(self) -> &'static str {
        match self {
            Self::WrongNetwork => "address is on another network",
            Self::AddressInUse => "address is in use",
            Self::NotYourAddress => "address does not match the lease",
            Self::NoLease => "no such lease",
            Self::Reserved => "address is reserved for another client",
            Self::Refused => "lease refused",
        }
    }
}

/// DHCPOFFER of `address`.
pub(crate) fn offer(request: &Request, address: Ipv4Addr, cfg: &PoolConfig) -> Action {
    let mut message = header(request, MessageType::Offer);
    message.ciaddr = Ipv4Addr::UNSPECIFIED; // RFC 2131 table 3: zero in an OFFER.
    message.yiaddr = address;
    message.siaddr = next_server(address, cfg);
    message.options = reply_options(request, address, Some(cfg.lease_s), cfg);
    Action::Reply { to: destination(request, address, cfg), payload: message.encode() }
}

/// DHCPACK of a committed lease on `address`.
pub(crate) fn ack(request: &Request, address: Ipv4Addr, cfg: &PoolConfig) -> Action {
    let mut message = header(request, MessageType::Ack);
    message.yiaddr = address;
    message.siaddr = next_server(address, cfg);
    message.options = reply_options(request, address, Some(cfg.lease_s), cfg);
    Action::Reply { to: destination(request, address, cfg), payload: message.encode() }
}

/// Returns the boot server (`siaddr`): the TFTP server from option 66, if that is an IP address. RFC 2131 §2.
fn next_server(address: Ipv4Addr, cfg: &PoolConfig) -> Ipv4Addr {
    let server = cfg.custom_option(code::TFTP_SERVER, address);
    let server = server.and_then(|text| std::str::from_utf8(text).ok()?.parse().ok());
    server.unwrap_or(Ipv4Addr::UNSPECIFIED)
}

/// DHCPACK to an INFORM: settings only, no address and no lease times. RFC 2131 §4.3.5.
pub(crate) fn ack_inform(request: &Request, cfg: &PoolConfig) -> Action {
    let mut message = header(request, MessageType::Ack);
    message.options = reply_options(request, request.ciaddr, None, cfg);
    Action::Reply { to: destination(request, request.ciaddr, cfg), payload: message.encode() }
}

/// Builds a DHCPNAK with only server identifier, client identifier and message. RFC 2131 table 3.
///
/// It is broadcast, since the client's address is wrong; for a relayed request, the broadcast bit makes the agent do
/// so. RFC 2131 §4.1, §4.3.2. Routers do not forward broadcasts, so a client that renews through one gets the NAK at
/// its current address.
pub(crate) fn nak(request: &Request, reason: NakReason, cfg: &PoolConfig) -> Action {
    let mut message = header(request, MessageType::Nak);
    message.ciaddr = Ipv4Addr::UNSPECIFIED;
    message.options.push(code::SERVER_ID, &request.our_id(cfg).octets());
    message.options.push(code::MESSAGE, reason.text().as_bytes());
    push_echoes(&mut message.options, request);
    let to = if request.is_relayed() {
        message.set_broadcast();
        destination(request, Ipv4Addr::UNSPECIFIED, cfg)
    } else if request.router.is_some() {
        destination(request, request.ciaddr, cfg)
    } else {
        broadcast(request, cfg)
    };
    Action::Reply { to, payload: message.encode() }
}

/// The fields that every reply copies from the request. RFC 2131 table 3.
fn header(request: &Request, kind: MessageType) -> Message {
    let mut message = Message::from_client(kind, request.xid, request.key.attachment.mac);
    message.op = Op::Reply;
    message.flags = request.flags;
    message.ciaddr = request.ciaddr;
    message.giaddr = request.giaddr;
    message
}

/// Builds the options of an OFFER or ACK for `address`. Lease times are included only if `lease_s` is set.
///
/// Server identifier, lease time and client identifier are always present. Next in priority are the options that every
/// subscriber needs, requested or not: mask, router, DNS, T1 and T2; then the rest of the client's parameter request
/// list. Options that would exceed the client's maximum message size are omitted, and the others are sent in the order
/// of the list (RFC 2132 §9.8). A client without a list gets all configured options.
fn reply_options(
    request: &Request,
    address: Ipv4Addr,
    lease_s: Option<u32>,
    cfg: &PoolConfig,
) -> Options {
    const NEEDED: [u8; 5] = [code::SUBNET_MASK, code::ROUTER, code::DNS, code::T1, code::T2];
    let mut options = Options::default();
    options.push(code::SERVER_ID, &request.our_id(cfg).octets());
    if let Some(lease_s) = lease_s {
        options.push(code::LEASE_TIME, &lease_s.to_be_bytes());
    }

    // Reserve room for message type, end, and the client identifier, which must be echoed. Option 82 is echoed too, but
    // does not count: the relay agent removes it before the reply reaches the client.
    let mut used = OPTIONS_AT + Options::encoded_octets(1) + 1;
    used += options.iter().map(|(_, data)| Options::encoded_octets(data.len())).sum::<usize>();
    if !request.key.client_id.is_empty() {
        used += Options::encoded_octets(request.key.client_id.len());
    }
    // A client that supports FORCERENEW gets the key that authenticates such messages with the ACK of a lease, which is
    // the reply to a REQUEST. Reserve room for the key too. Without a `signer`, FORCERENEW is disabled.
    let mut key = None;
    if request.kind == MessageType::Request
        && request.accepts_force_renew
        && let Some(signer) = &cfg.signer
    {
        let option = signer.key_option(request.key.attachment.mac);
        used += Options::encoded_octets(option.len());
        key = Some(option);
    }

    // A client without a parameter request list gets all configured options. Those of its own address come before those
    // of the whole pool, in case not all fit.
    let mut unrequested: Vec<u8> = Vec::new();
    if request.parameters.is_empty() {
        if let Some(own) = cfg.custom_options.by_address.get(&address) {
            unrequested.extend(own.keys());
        }
        unrequested.extend(cfg.custom_options.all.keys());
    }

    // Choose options in order of priority, and leave out each option that does not fit.
    let mut chosen: Vec<(u8, Vec<u8>)> = vec![];
    for &code in NEEDED.iter().chain(&request.parameters).chain(&unrequested) {
        if chosen.iter().any(|(have, _)| *have == code) {
            continue;
        }
        // The reply to an INFORM has no lease, and so no T1 and T2.
        let is_timer = matches!(code, code::T1 | code::T2);
        if is_timer && lease_s.is_none() {
            continue;
        }
        // RFC 3442: omit classful routes for a client that requests classless ones.
        if code == code::STATIC_ROUTES && request.parameters.contains(&code::CLASSLESS_ROUTES) {
            continue;
        }
        let Some(data) = option_value(code, address, cfg) else { continue };
        let total = used + Options::encoded_octets(data.len());
        if total <= request.reply_octets_max {
            chosen.push((code, data));
            used = total;
        }
    }

    // Send the options in the order of the client's list, and the unrequested ones last.
    chosen.sort_by_key(|(code, _)| {
        request.parameters.iter().position(|requested| requested == code).unwrap_or(usize::MAX)
    });
    for (code, data) in chosen {
        options.push(code, &data);
    }
    if let Some(key) = key {
        options.push(code::AUTHENTICATION, &key);
    }
    push_echoes(&mut options, request);
    options
}

/// Returns the value of an option for `address`, if it has one.
fn option_value(code: u8, address: Ipv4Addr, cfg: &PoolConfig) -> Option<Vec<u8>> {
    // A configured value overrides the server's own. `PoolConfig::timers` checks first that T1 and T2 fit the lease.
    let is_timer = matches!(code, code::T1 | code::T2);
    if !is_timer && let Some(data) = cfg.custom_option(code, address) {
        return Some(data.to_vec());
    }
    match code {
        code::SUBNET_MASK => Some(cfg.mask().octets().to_vec()),
        code::ROUTER => Some(cfg.gateway.octets().to_vec()),
        code::DNS => {
            let dns = cfg.dns.iter().take(PoolConfig::DNS_MAX).flat_map(Ipv4Addr::octets);
            let data: Vec<u8> = dns.collect();
            if data.is_empty() { None } else { Some(data) }
        }
        code::DOMAIN_NAME => {
            let domain = cfg.domain.as_bytes();
            let fits_one_option = domain.len() <= usize::from(u8::MAX);
            if !domain.is_empty() && fits_one_option { Some(domain.to_vec()) } else { None }
        }
        code::MTU => Some(cfg.mtu.to_be_bytes().to_vec()),
        code::BROADCAST => Some(cfg.broadcast().octets().to_vec()),
        code::T1 => Some(cfg.timers(address).0.to_be_bytes().to_vec()),
        code::T2 => Some(cfg.timers(address).1.to_be_bytes().to_vec()),
        _ => None,
    }
}

/// Client identifier (RFC 6842 §3), then relay agent information, which comes last (RFC 3046 §2.2).
fn push_echoes(options: &mut Options, request: &Request) {
    if !request.key.client_id.is_empty() {
        options.push(code::CLIENT_ID, &request.key.client_id);
    }
    if let Some(relay_info) = &request.relay_info {
        options.push(code::RELAY_INFO, relay_info);
    }
}

/// Returns the destination of an OFFER or ACK for `yiaddr`. RFC 2131 §4.1.
///
/// The frame goes to the request's source MAC: the client, a relay agent, or the router in front of a renewing client.
fn destination(request: &Request, yiaddr: Ipv4Addr, cfg: &PoolConfig) -> Destination {
    let (ip, port) = if request.is_relayed() {
        (request.giaddr, SERVER_PORT)
    } else if !request.ciaddr.is_unspecified() {
        (request.ciaddr, CLIENT_PORT)
    } else if request.wants_broadcast {
        return broadcast(request, cfg);
    } else {
        (yiaddr, CLIENT_PORT)
    };
    let attachment = request.from;
    Destination { attachment, mac: attachment.mac, ip, src: request.our_address(cfg), port }
}

fn broadcast(request: &Request, cfg: &PoolConfig) -> Destination {
    Destination {
        attachment: request.from,
        mac: MacAddr::BROADCAST,
        ip: Ipv4Addr::BROADCAST,
        src: request.our_address(cfg),
        port: CLIENT_PORT,
    }
}
