//! Describes subscribers' control frames for a trace. Passwords and challenge responses are never shown.

use dhcp::wire::{Message, code as option};
use ether::{Arp, ArpOperation, Frame, Ipv6, Udp4, Udp6, ethertype};
use model::{Attachment, PortId};
use ppp::wire::{ConfigOption, ConfigOptions, Packet, code, protocol};
use pppoe::tag;
use status::trace::Direction;
use std::net::Ipv4Addr;

const ICMPV6: u8 = 58;
/// The sub-options of relay agent information. RFC 3046 §2.0.
const CIRCUIT_ID: u8 = 1;
const REMOTE_ID: u8 = 2;
/// The codes of LCP, from 1. IPCP and IPv6CP have the first seven.
const CODES: [&str; 13] = [
    "Configure-Request",
    "Configure-Ack",
    "Configure-Nak",
    "Configure-Reject",
    "Terminate-Request",
    "Terminate-Ack",
    "Code-Reject",
    "Protocol-Reject",
    "Echo-Request",
    "Echo-Reply",
    "Discard-Request",
    "Identification",
    "Time-Remaining",
];

/// A protocol's name, and the message in words.
type Description = (&'static str, String);

fn quoted(bytes: &[u8]) -> String {
    format!("{:?}", String::from_utf8_lossy(bytes))
}

pub(super) fn with_details(head: String, details: impl Iterator<Item = String>) -> String {
    let details: Vec<String> = details.collect();
    if details.is_empty() { head } else { format!("{head}: {}", details.join(", ")) }
}

/// Splits a field that starts with its length from what follows it.
fn counted(data: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = data.split_first()?;
    rest.split_at_checked(usize::from(*length))
}

fn ppp<'a>(frame: &Frame<'a>) -> Option<(u16, &'a [u8])> {
    if frame.ethertype != ethertype::PPPOE_SESSION {
        return None;
    }
    ppp::wire::split(pppoe::parse_session(frame.payload).ok()?.1).ok()
}

/// Returns the username in a PAP Authenticate-Request or a CHAP Response.
fn username<'a>(protocol: u16, packet: &Packet<'a>) -> Option<&'a [u8]> {
    match (protocol, packet.code) {
        (protocol::PAP, 1) => counted(packet.data).map(|(name, _)| name),
        (protocol::CHAP, 2) => counted(packet.data).map(|(_, name)| name),
        _ => None,
    }
}

fn dhcp(frame: &Frame<'_>) -> Option<Message> {
    if frame.ethertype != ethertype::IPV4 {
        return None;
    }
    Message::decode(Udp4::parse(frame.payload).ok()??.payload).ok()
}

fn agent_id(message: &Message, wanted: u8) -> Option<&[u8]> {
    let mut rest = message.options.get(option::RELAY_INFO)?;
    loop {
        let kind = *rest.first()?;
        let (value, after) = counted(&rest[1..])?;
        if kind == wanted {
            return Some(value);
        }
        rest = after;
    }
}

/// Returns the subscriber's side of a frame, and the username or circuit ID in it.
pub(super) fn identify(
    direction: Direction,
    port: PortId,
    bytes: &[u8],
) -> Option<(Attachment, Option<String>)> {
    let frame = Frame::parse(bytes).ok()?;
    let dhcp = dhcp(&frame);
    let mac = match &dhcp {
        // DHCP messages may be broadcast or relayed, so the frame's addresses need not be the subscriber's.
        Some(message) => message.chaddr,
        None if direction == Direction::In => frame.src,
        None => frame.dst,
    };
    let login =
        ppp(&frame).and_then(|(protocol, data)| username(protocol, &Packet::parse(data).ok()?));
    let name = login.or_else(|| agent_id(dhcp.as_ref()?, CIRCUIT_ID));
    let name = name.map(|name| String::from_utf8_lossy(name).into_owned());
    Some((Attachment { port, vlans: frame.vlans, mac }, name))
}

fn malformed(protocol: &'static str) -> Description {
    (protocol, "malformed packet".to_owned())
}

/// Describes a control frame, or returns `None` if traces do not show its kind.
pub(super) fn describe(bytes: &[u8]) -> Option<Description> {
    let frame = Frame::parse(bytes).ok()?;

    Some(match frame.ethertype {
        ethertype::PPPOE_DISCOVERY => {
            discovery(frame.payload).unwrap_or_else(|| malformed("PPPoE"))
        }
        ethertype::PPPOE_SESSION => {
            ppp(&frame).and_then(control).unwrap_or_else(|| malformed("PPP"))
        }
        ethertype::IPV4 => dhcp(&frame).map_or_else(|| malformed("DHCP"), |m| ("DHCP", lease(&m))),
        ethertype::IPV6 => ipv6(frame.payload).unwrap_or_else(|| malformed("IPv6")),
        ethertype::ARP => {
            let Arp { operation, sender_ip, target_ip, .. } = Arp::parse(frame.payload).ok()?;
            let message = if operation == ArpOperation::Request {
                format!("request for {target_ip} from {sender_ip}")
            } else {
                format!("reply for {sender_ip}")
            };
            ("ARP", message)
        }
        _ => return None,
    })
}

fn discovery(payload: &[u8]) -> Option<Description> {
    let packet = pppoe::Packet::parse(payload).ok()?;
    let line = packet.line_info();
    let details = [
        if packet.session_id == 0 {
            None
        } else {
            Some(format!("session ID {}", packet.session_id))
        },
        packet.tag(tag::SERVICE_NAME).map(|name| format!("service {}", quoted(name))),
        packet.tag(tag::AC_NAME).map(|name| format!("AC-Name {}", quoted(name))),
        line.circuit_id.map(|id| format!("circuit ID {}", quoted(&id))),
        line.remote_id.map(|id| format!("remote ID {}", quoted(&id))),
        packet.max_payload().map(|bytes| format!("PPP-Max-Payload {bytes}")),
        packet.error().map(|(_, text)| format!("error {text:?}")),
    ];
    Some((
        "PPPoE",
        with_details(format!("{:?}", packet.code).to_uppercase(), details.into_iter().flatten()),
    ))
}

fn config_option(protocol: u16, ConfigOption { kind, data, .. }: ConfigOption<'_>) -> String {
    match (protocol, kind, data) {
        (protocol::LCP, 1, &[high, low]) => format!("MRU {}", u16::from_be_bytes([high, low])),
        (protocol::LCP, 3, [0xc0, 0x23]) => "authentication PAP".to_owned(),
        (protocol::LCP, 3, [0xc2, 0x23, 5]) => "authentication CHAP-MD5".to_owned(),
        (protocol::LCP, 3, [0xc2, 0x23, 0x80]) => "authentication MS-CHAP".to_owned(),
        (protocol::LCP, 3, [0xc2, 0x23, 0x81]) => "authentication MS-CHAPv2".to_owned(),
        (protocol::LCP, 3, [0xc2, 0x27]) => "authentication EAP".to_owned(),
        (protocol::LCP, 5, _) => format!("magic number {}", hex::encode(data)),
        (protocol::IPCP, 3, &[a, b, c, d]) => format!("address {}", Ipv4Addr::new(a, b, c, d)),
        (protocol::IPCP, 129 | 131, &[a, b, c, d]) => format!("DNS {}", Ipv4Addr::new(a, b, c, d)),
        (protocol::IPV6CP, 1, _) => format!("interface ID {}", hex::encode(data)),
        _ => format!("option {kind} {}", hex::encode(data)).trim_end().to_owned(),
    }
}

fn control((protocol, data): (u16, &[u8])) -> Option<Description> {
    let name = match protocol {
        protocol::IPV6 => return ipv6(data),
        protocol::PAP | protocol::CHAP => {
            return authentication(protocol, &Packet::parse(data).ok()?);
        }
        protocol::LCP => "LCP",
        protocol::IPCP => "IPCP",
        protocol::IPV6CP => "IPv6CP",
        other => return Some(("PPP", format!("protocol {other:#06x}"))),
    };
    let packet = Packet::parse(data).ok()?;
    let details: Vec<String> = match (packet.code, packet.data) {
        (code::CONFIGURE_REQUEST..=code::CONFIGURE_REJECT, data) => ConfigOptions::new(data)
            .flatten()
            .map(|option| config_option(protocol, option))
            .collect(),
        (code::TERMINATE_REQUEST, reason @ [_, ..]) => vec![quoted(reason)],
        (code::PROTOCOL_REJECT, [high, low, ..]) => vec![format!("protocol 0x{high:02x}{low:02x}")],
        _ => Vec::new(),
    };
    let code = CODES.get(usize::from(packet.code).checked_sub(1)?)?;
    Some((name, with_details(format!("{code} id {}", packet.id), details.into_iter())))
}

/// Returns the message of a PAP Authenticate-Ack or Authenticate-Nak.
fn pap_message(packet: &Packet<'_>) -> Option<String> {
    counted(packet.data).map(|(message, _)| quoted(message))
}

fn authentication(protocol: u16, packet: &Packet<'_>) -> Option<Description> {
    let user = username(protocol, packet).map(|name| format!("user {}", quoted(name)));
    let (name, code, detail) = match (protocol, packet.code) {
        (protocol::PAP, 1) => ("PAP", "Authenticate-Request", user),
        (protocol::PAP, 2) => ("PAP", "Authenticate-Ack", pap_message(packet)),
        (protocol::PAP, 3) => ("PAP", "Authenticate-Nak", pap_message(packet)),
        (protocol::CHAP, 1) => ("CHAP", "Challenge", None),
        (protocol::CHAP, 2) => ("CHAP", "Response", user),
        // The Success message is not shown, because in MS-CHAPv2 it derives from the password.
        (protocol::CHAP, 3) => ("CHAP", "Success", None),
        (protocol::CHAP, 4) => ("CHAP", "Failure", Some(quoted(packet.data))),
        _ => return None,
    };
    Some((name, with_details(format!("{code} id {}", packet.id), detail.into_iter())))
}

/// Formats an address with its name, unless the address is 0.0.0.0.
fn address(name: &str, address: Ipv4Addr) -> Option<String> {
    if address.is_unspecified() { None } else { Some(format!("{name} {address}")) }
}

/// Formats the address in a DHCP option, if the message has that option.
fn address_option(name: &str, message: &Message, code: u8) -> Option<String> {
    address(name, message.options.ipv4(code).ok()??)
}

/// Formats a text with its name, if there is a text.
fn text(name: &str, value: Option<&[u8]>) -> Option<String> {
    value.map(|value| format!("{name} {}", quoted(value)))
}

/// Describes a DHCP message.
fn lease(message: &Message) -> String {
    let lease_s = message.options.array(option::LEASE_TIME).ok().flatten().map(u32::from_be_bytes);
    let details = [
        address("address", message.yiaddr),
        address("client address", message.ciaddr),
        address_option("requested", message, option::REQUESTED_ADDRESS),
        address_option("server", message, option::SERVER_ID),
        address("relay", message.giaddr),
        lease_s.map(|seconds| format!("lease {seconds} s")),
        text("host name", message.options.get(option::HOST_NAME)),
        text("circuit ID", agent_id(message, CIRCUIT_ID)),
        text("remote ID", agent_id(message, REMOTE_ID)),
        text("message", message.options.get(option::MESSAGE)),
    ];
    let kind = format!("{:?}", message.kind).to_uppercase();
    with_details(format!("{kind} xid {:08x}", message.xid), details.into_iter().flatten())
}

fn ipv6(packet: &[u8]) -> Option<Description> {
    if let Some(udp) = Udp6::parse(packet).ok()? {
        let kind = dhcp::v6::wire::MessageType::of(udp.payload)?;
        return Some(("DHCPv6", format!("{kind:?}")));
    }
    let packet = Ipv6::parse(packet).ok().filter(|packet| packet.next_header == ICMPV6)?;
    let kind = match packet.payload.first()? {
        128 => "Echo Request",
        129 => "Echo Reply",
        133 => "Router Solicitation",
        134 => "Router Advertisement",
        135 => "Neighbor Solicitation",
        136 => "Neighbor Advertisement",
        _ => "other message",
    };
    Some(("ICMPv6", kind.to_owned()))
}
