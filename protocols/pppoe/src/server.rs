//! PPPoE discovery server (access concentrator). RFC 2516 §5.
//!
//! The server keeps no record of its offers. Instead, the AC-Cookie in a PADO holds the time and an HMAC over the
//! host's *attachment*: its access port, VLANs and MAC address. A PADR that returns the cookie proves that its sender
//! received the PADO. All nodes of the cluster share the key, so a cookie stays valid across a failover.

use crate::cookie::{self, CookieCheck};
use crate::limit::{HostLimit, PortLimit};
use crate::{Code, DropReason, Packet, ServerConfig, Tag, tag};
use model::{Attachment, MacAddr, Tick, UnixMs, Vlans};

/// The driver's action for a discovery packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send a frame of type `ethertype::PPPOE_DISCOVERY`.
    Reply {
        /// The host.
        to: Attachment,
        /// Discovery payload.
        payload: Vec<u8>,
    },
    /// A host requests a session, and its cookie is valid.
    ///
    /// A host whose PADS was lost retransmits its PADR: if the attachment has a half-open session, reply with the same
    /// session ID. Build the reply with [`pads`] or [`pads_refused`].
    Open {
        /// The host.
        from: Attachment,
        /// The request.
        request: Padr,
    },
    /// A PADT was received. It is unauthenticated, so check that the session belongs to the attachment.
    Close {
        /// The sender.
        from: Attachment,
        /// Session ID; never 0.
        sid: u16,
    },
    /// Count a dropped packet.
    Drop(DropReason),
}

/// A PADR with a valid cookie.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Padr {
    /// Service-Name; empty means any.
    pub service: Vec<u8>,
    /// Host-Uniq, to be echoed.
    pub host_uniq: Option<Vec<u8>>,
    /// Relay-Session-Id, to be echoed.
    pub relay_session_id: Option<Vec<u8>>,
    /// Agreed PPP payload in octets, when both sides can carry more than 1492. RFC 4638.
    pub max_payload: Option<u16>,
    /// TR-101 Agent Circuit ID.
    pub circuit_id: Option<Vec<u8>>,
    /// TR-101 Agent Remote ID.
    pub remote_id: Option<Vec<u8>>,
    /// TR-101 line characteristics, such as the actual data rates, as sub-options.
    pub characteristics: Vec<u8>,
    /// Timestamp of the PADO, from the cookie. Retransmissions of a PADR share it.
    pub offered_at: UnixMs,
}

impl Padr {
    fn read(packet: &Packet<'_>, from: Attachment, service: &[u8], cfg: &ServerConfig) -> Self {
        let line = packet.line_info();
        Self {
            service: service.to_vec(),
            host_uniq: packet.tag(tag::HOST_UNIQ).map(<[u8]>::to_vec),
            relay_session_id: packet.tag(tag::RELAY_SESSION_ID).map(<[u8]>::to_vec),
            max_payload: cfg.agreed_max_payload(packet.max_payload(), from.vlans),
            characteristics: line.characteristics(),
            circuit_id: line.circuit_id,
            remote_id: line.remote_id,
            offered_at: packet.tag(tag::AC_COOKIE).and_then(cookie::issued_at).unwrap_or_default(),
        }
    }
}

/// The error tag of a PADS that refuses a session. RFC 2516 appendix A.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PadsError {
    /// The service is not offered.
    ServiceNameError,
    /// The concentrator lacks resources or failed.
    AcSystemError,
    /// Any other unrecoverable error.
    GenericError,
}

impl PadsError {
    const fn tag_kind(self) -> u16 {
        match self {
            Self::ServiceNameError => tag::SERVICE_NAME_ERROR,
            Self::AcSystemError => tag::AC_SYSTEM_ERROR,
            Self::GenericError => tag::GENERIC_ERROR,
        }
    }
}

/// The discovery server of an access concentrator.
///
/// Its state has a fixed size and can safely be lost at any time, as in a failover.
#[derive(Clone, Debug)]
pub struct Server {
    ports: PortLimit,
    vlans: HostLimit,
    padr_vlans: HostLimit,
    padi_hosts: HostLimit,
    padr_hosts: HostLimit,
}

impl Default for Server {
    fn default() -> Self {
        Self::new()
    }
}

impl Server {
    /// Creates a server with empty rate limiters.
    #[must_use]
    pub fn new() -> Self {
        Self {
            ports: PortLimit::default(),
            vlans: HostLimit::new(),
            padr_vlans: HostLimit::new(),
            padi_hosts: HostLimit::new(),
            padr_hosts: HostLimit::new(),
        }
    }

    /// Handles one discovery packet from a host, sent to our MAC address or to broadcast. Always returns exactly one
    /// action.
    ///
    /// `wall` is the cluster's replicated time. It dates the cookies, which the group's next active node must accept.
    ///
    /// - A PADI for a service that is not offered is dropped (RFC 2516 §5.2).
    /// - A PADR with a missing or invalid cookie is dropped: its source may be spoofed, and a reply would go to another
    ///   host.
    /// - A PADR with an expired cookie gets a PADS with AC-System-Error, so that the host restarts with a PADI instead
    ///   of retransmitting.
    /// - A PADR for an unknown service gets a PADS with Service-Name-Error (RFC 2516 §5.4).
    #[must_use]
    pub fn on_frame(
        &mut self,
        from: Attachment,
        to: MacAddr,
        packet: &Packet<'_>,
        now: Tick,
        wall: UnixMs,
        cfg: &ServerConfig,
    ) -> Vec<Action> {
        let is_setup = matches!(packet.code, Code::Padi | Code::Padr);
        let handled = if from.mac.is_multicast() {
            Err(DropReason::GroupSource)
        } else if is_setup && !cfg.hosts.admits(from.mac) {
            Err(DropReason::HostFilter)
        } else {
            match packet.code {
                Code::Padi => self.padi(from, to, packet, now, wall, cfg),
                Code::Padr => self.padr(from, to, packet, now, wall, cfg),
                Code::Padt => padt_received(from, to, packet.session_id),
                Code::Pado | Code::Pads => Err(DropReason::NotForServer),
            }
        };
        vec![handled.unwrap_or_else(Action::Drop)]
    }

    /// Answers a PADI with a PADO. RFC 2516 §5.1, §5.2.
    fn padi(
        &mut self,
        from: Attachment,
        to: MacAddr,
        packet: &Packet<'_>,
        now: Tick,
        wall: UnixMs,
        cfg: &ServerConfig,
    ) -> Result<Action, DropReason> {
        if to.is_multicast() && to != MacAddr::BROADCAST {
            return Err(DropReason::Destination);
        }
        if packet.session_id != 0 {
            return Err(DropReason::SessionId(packet.session_id));
        }
        let service = packet.tag(tag::SERVICE_NAME).ok_or(DropReason::NoServiceName)?;
        if !cfg.offers(service) {
            return Err(DropReason::UnknownService);
        }

        // Check the host first, so that a flooding host cannot use up the shared limits.
        if !self.padi_hosts.take(from, now, cfg.padi_per_mac_per_s.into()) {
            return Err(DropReason::HostRate);
        }
        take_vlan(&mut self.vlans, from, now, cfg)?;
        if !self.ports.take(from.port, now, cfg.padi_per_s, cfg.padi_burst) {
            return Err(DropReason::PortRate);
        }
        reply(from, pado(cfg, packet, from, service, &cookie::make(cfg, from, wall)), cfg)
    }

    /// Checks a PADR, and requests a session if its cookie and service are valid. RFC 2516 §5.3, §5.4.
    fn padr(
        &mut self,
        from: Attachment,
        to: MacAddr,
        packet: &Packet<'_>,
        now: Tick,
        wall: UnixMs,
        cfg: &ServerConfig,
    ) -> Result<Action, DropReason> {
        // A PADR goes to the unicast address of one concentrator, and has no session ID yet.
        if to.is_multicast() {
            return Err(DropReason::Destination);
        }
        if packet.session_id != 0 {
            return Err(DropReason::SessionId(packet.session_id));
        }
        let service = packet.tag(tag::SERVICE_NAME).ok_or(DropReason::NoServiceName)?;

        // The limits come before the cookie's HMAC, and the host's comes first, so that a flooding host cannot use up
        // its VLAN's. PADRs have the same rates as PADIs, but buckets of their own.
        if !self.padr_hosts.take(from, now, cfg.padi_per_mac_per_s.into()) {
            return Err(DropReason::HostRate);
        }
        // Limit PADRs too: hosts on a line could collect PADOs and then answer them all at once.
        take_vlan(&mut self.padr_vlans, from, now, cfg)?;

        let cookie = packet.tag(tag::AC_COOKIE).ok_or(DropReason::NoCookie)?;
        let request = Padr::read(packet, from, service, cfg);
        match cookie::check(cfg, from, wall, cookie) {
            // The source may be spoofed, and a reply would go to another host.
            CookieCheck::Forged => Err(DropReason::BadCookie),
            // The refusal makes the host start again with a PADI instead of retransmitting its PADR.
            CookieCheck::Stale => {
                let text = "AC-Cookie is outdated";
                reply(from, pads_refused(cfg, &request, PadsError::AcSystemError, text), cfg)
            }
            CookieCheck::Valid if cfg.offers(service) => {
                // The driver builds the PADS later from this request. It echoes the host's tags, which can make it
                // exceed the MTU, so check that before a session is opened. The session ID does not affect the length.
                let pads_octets = pads(cfg, &request, u16::MAX).len();
                if pads_octets > usize::from(cfg.mtu) {
                    return Err(DropReason::AnswerTooLong(pads_octets));
                }
                Ok(Action::Open { from, request })
            }
            CookieCheck::Valid => {
                let text = "service is not offered";
                reply(from, pads_refused(cfg, &request, PadsError::ServiceNameError, text), cfg)
            }
        }
    }
}

/// Takes a token from the bucket of the sender's VLAN, if VLANs have a rate limit.
fn take_vlan(
    vlans: &mut HostLimit,
    from: Attachment,
    now: Tick,
    cfg: &ServerConfig,
) -> Result<(), DropReason> {
    let Some(per_s) = cfg.padi_per_vlan_per_s else { return Ok(()) };
    // Untagged hosts are in no VLAN, so they share no bucket.
    if from.vlans == Vlans::NONE {
        return Ok(());
    }
    let line = Attachment { mac: MacAddr::default(), ..from };
    if vlans.take(line, now, per_s) { Ok(()) } else { Err(DropReason::VlanRate) }
}

fn padt_received(from: Attachment, to: MacAddr, sid: u16) -> Result<Action, DropReason> {
    if to.is_multicast() {
        Err(DropReason::Destination)
    } else if sid == 0 {
        Err(DropReason::SessionId(sid))
    } else {
        Ok(Action::Close { from, sid })
    }
}

fn reply(to: Attachment, payload: Vec<u8>, cfg: &ServerConfig) -> Result<Action, DropReason> {
    if payload.len() > usize::from(cfg.mtu) {
        return Err(DropReason::AnswerTooLong(payload.len()));
    }
    Ok(Action::Reply { to, payload })
}

/// Builds a PADO with the requested service, and all services if any was requested. RFC 2516 §5.2.
fn pado(
    cfg: &ServerConfig,
    padi: &Packet<'_>,
    from: Attachment,
    service: &[u8],
    cookie: &[u8],
) -> Vec<u8> {
    let mut tags =
        vec![Tag::new(tag::AC_NAME, cfg.ac_name.as_bytes()), Tag::new(tag::SERVICE_NAME, service)];
    if service.is_empty() {
        tags.extend(cfg.services.iter().map(|s| Tag::new(tag::SERVICE_NAME, s.as_bytes())));
    }
    tags.push(Tag::new(tag::AC_COOKIE, cookie));
    for kind in [tag::HOST_UNIQ, tag::RELAY_SESSION_ID] {
        if let Some(value) = padi.tag(kind) {
            tags.push(Tag::new(kind, value));
        }
    }
    let max_payload = cfg.agreed_max_payload(padi.max_payload(), from.vlans);
    let max_payload = max_payload.map(u16::to_be_bytes);
    if let Some(octets) = &max_payload {
        tags.push(Tag::new(tag::PPP_MAX_PAYLOAD, octets));
    }
    Packet { code: Code::Pado, session_id: 0, tags }.emit()
}

/// Returns the PADS that confirms session `sid`. RFC 2516 §5.4, RFC 4638.
#[must_use]
pub fn pads(cfg: &ServerConfig, request: &Padr, sid: u16) -> Vec<u8> {
    let max_payload = request.max_payload.map(u16::to_be_bytes);
    let mut tags = pads_tags(cfg, request);
    if let Some(octets) = &max_payload {
        tags.push(Tag::new(tag::PPP_MAX_PAYLOAD, octets));
    }
    Packet { code: Code::Pads, session_id: sid, tags }.emit()
}

/// Returns the PADS that refuses a session: its id is 0 and it carries an error. RFC 2516 §5.4.
#[must_use]
pub fn pads_refused(cfg: &ServerConfig, request: &Padr, error: PadsError, text: &str) -> Vec<u8> {
    let mut tags = pads_tags(cfg, request);
    tags.push(Tag::new(error.tag_kind(), text.as_bytes()));
    Packet { code: Code::Pads, session_id: 0, tags }.emit()
}

fn pads_tags<'a>(cfg: &'a ServerConfig, request: &'a Padr) -> Vec<Tag<'a>> {
    let mut tags = vec![
        Tag::new(tag::AC_NAME, cfg.ac_name.as_bytes()),
        Tag::new(tag::SERVICE_NAME, &request.service),
    ];
    if let Some(host_uniq) = &request.host_uniq {
        tags.push(Tag::new(tag::HOST_UNIQ, host_uniq));
    }
    if let Some(relay_session_id) = &request.relay_session_id {
        tags.push(Tag::new(tag::RELAY_SESSION_ID, relay_session_id));
    }
    tags
}

/// Returns a PADT, for a session that ends or that is not known. RFC 2516 §5.5.
#[must_use]
pub fn padt(sid: u16, text: Option<&str>) -> Vec<u8> {
    let tags = match text {
        Some(text) => vec![Tag::new(tag::GENERIC_ERROR, text.as_bytes())],
        None => Vec::new(),
    };
    Packet { code: Code::Padt, session_id: sid, tags }.emit()
}

#[cfg(test)]
mod tests;
