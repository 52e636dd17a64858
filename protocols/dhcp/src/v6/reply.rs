//! Builds DHCPv6 replies.

use super::relay::{Relay, Relayed};
use super::request::Request;
use super::wire::{
    CLIENT_PORT, Ia, IaKind, IaLease, Message, MessageType, Options, SERVER_PORT, StatusCode, code,
};
use super::{Action, Binding, LinkConfig};
use model::{Attachment, Ipv6Net};
use std::net::Ipv6Addr;

/// Maximum length of a domain name label. RFC 1035 §2.3.4.
const LABEL_OCTETS_MAX: usize = 63;

/// The destination of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destination {
    /// Port, VLANs and source MAC of the request.
    pub attachment: Attachment,
    /// Destination of the IP packet: the client or a relay agent.
    pub ip: Ipv6Addr,
    /// UDP destination port: 546, or 547 at a relay agent.
    pub port: u16,
    /// The address to which the request was sent.
    pub server: Ipv6Addr,
}

/// An identity association with a lease in it.
pub(crate) fn granted(kind: IaKind, binding: Binding, cfg: &LinkConfig) -> Ia {
    let preferred_s = cfg.preferred_s.min(cfg.valid_s);
    let lease = IaLease { net: binding.net, preferred_s, valid_s: cfg.valid_s };
    Ia { t1_s: cfg.t1_s(), t2_s: cfg.t2_s(), leases: vec![lease], ..Ia::new(kind, binding.iaid) }
}

/// A lease that the client must not use any more. RFC 8415 §18.3.4.
pub(crate) fn withdrawn(net: Ipv6Net) -> IaLease {
    IaLease { net, preferred_s: 0, valid_s: 0 }
}

/// Builds an ADVERTISE or REPLY with these IAs and the options that the client requested.
pub(crate) fn leases(request: &Request, kind: MessageType, ias: &[Ia], cfg: &LinkConfig) -> Action {
    let mut options = identifiers(request, cfg);
    // A REPLY to a SOLICIT must have the Rapid Commit option, or the client discards it.
    if kind == MessageType::Reply && request.kind == MessageType::Solicit {
        options.push(code::RAPID_COMMIT, &[]);
    }
    // An ADVERTISE only announces Reconfigure. The key for it comes with the REPLY.
    if request.accepts_reconfigure
        && let Some(signer) = &cfg.signer
    {
        options.push(code::RECONFIGURE_ACCEPT, &[]);
        if kind == MessageType::Reply {
            options.push(code::AUTHENTICATION, &signer.key_option(request.from.mac));
        }
    }
    for ia in ias {
        options.push_ia(ia);
    }
    push_settings(&mut options, request, cfg);
    send(request, kind, options)
}

/// Builds a REPLY with a status code and these IAs.
pub(crate) fn status(request: &Request, code: StatusCode, ias: &[Ia], cfg: &LinkConfig) -> Action {
    let mut options = identifiers(request, cfg);
    options.push_status(&code.into());
    for ia in ias {
        options.push_ia(ia);
    }
    send(request, MessageType::Reply, options)
}

fn identifiers(request: &Request, cfg: &LinkConfig) -> Options {
    let mut options = Options::default();
    if !request.key.client_id.is_empty() {
        options.push(code::CLIENT_ID, &request.key.client_id);
    }
    options.push(code::SERVER_ID, &cfg.server_id);
    options
}

fn push_settings(options: &mut Options, request: &Request, cfg: &LinkConfig) {
    let dns = cfg.dns.iter().take(LinkConfig::DNS_MAX).flat_map(Ipv6Addr::octets);
    let settings = [
        (code::DNS, dns.collect()),
        (code::DOMAINS, domain_name(&cfg.domain)),
        (code::CAPTIVE_PORTAL, cfg.captive_portal.clone().into_bytes()),
    ];
    for (code, data) in settings {
        if request.requested_options.contains(&code) && !data.is_empty() {
            options.push(code, &data);
        }
    }
}

/// Encodes a domain name per RFC 1035 §3.1; empty if the name is invalid.
fn domain_name(name: &str) -> Vec<u8> {
    let mut out = vec![];
    for label in name.split('.') {
        match u8::try_from(label.len()) {
            Ok(length) if (1..=LABEL_OCTETS_MAX).contains(&label.len()) => out.push(length),
            Ok(_) | Err(_) => return vec![],
        }
        out.extend_from_slice(label.as_bytes());
    }
    out.push(0);
    out
}

/// Sends the reply back through the same relay agents, echoing each Interface-Id. RFC 8415 §19.3.
fn send(request: &Request, kind: MessageType, options: Options) -> Action {
    let message = Message { options, ..Message::new(kind, request.relayed.message.xid) };
    let relays: Vec<Relay> = request
        .relayed
        .relays
        .iter()
        .map(|relay| {
            let mut options = Options::default();
            if let Some(id) = relay.options.get(code::INTERFACE_ID) {
                options.push(code::INTERFACE_ID, id);
            }
            Relay { options, ..relay.clone() }
        })
        .collect();
    let port = if relays.is_empty() { CLIENT_PORT } else { SERVER_PORT };
    let to = Destination { attachment: request.from, ip: request.src, port, server: request.dst };
    Action::Reply { to, payload: Relayed { relays, message }.encode_reply() }
}
