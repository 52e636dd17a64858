//! IPCP options of both roles. RFC 1332, RFC 1877.
//!
//! The server's *grant* is the set of addresses that the cluster has committed to its Raft log for the session.

use crate::WireError;
use crate::automaton::{Negotiation, Next, Reply, Verdict, evaluate_each};
use crate::config::Policy;
use crate::wire::{self, ConfigOption, ConfigOptions, protocol};
use std::net::Ipv4Addr;

const IP_ADDRESS: u8 = 3;
const PRIMARY_DNS: u8 = 129;
const SECONDARY_DNS: u8 = 131;

/// Number of DNS servers that IPCP can carry. RFC 1877 §1.
const DNS_MAX: usize = 2;

/// The addresses of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// Our address.
    pub local: Ipv4Addr,
    /// The subscriber's address.
    pub peer: Ipv4Addr,
    /// DNS servers; the first two are sent.
    pub dns: Vec<Ipv4Addr>,
}

fn address(data: &[u8]) -> Option<Ipv4Addr> {
    <[u8; 4]>::try_from(data).ok().map(Ipv4Addr::from)
}

fn option(kind: u8, address: Ipv4Addr) -> Vec<u8> {
    let mut out = Vec::with_capacity(6);
    wire::put_option(&mut out, kind, &address.octets());
    out
}

/// Server side: assigns only the granted addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServerOptions {
    addresses: Option<Addresses>,
    address_rejected: bool,
}

impl ServerOptions {
    pub(crate) fn new(addresses: Option<Addresses>) -> Self {
        Self { addresses, address_rejected: false }
    }

    /// The grant, once there is one.
    pub(crate) fn addresses(&self) -> Option<&Addresses> {
        self.addresses.as_ref()
    }

    pub(crate) fn grant(&mut self, mut addresses: Addresses) {
        addresses.dns.truncate(DNS_MAX);
        self.addresses = Some(addresses);
    }
}

impl Negotiation for ServerOptions {
    const PROTOCOL: u16 = protocol::IPCP;

    fn is_extended(_code: u8) -> bool {
        false
    }

    fn write_request(&self, out: &mut Vec<u8>) {
        if let Some(addresses) = &self.addresses
            && !self.address_rejected
        {
            wire::put_option(out, IP_ADDRESS, &addresses.local.octets());
        }
    }

    fn evaluate(
        &mut self,
        options: &[u8],
        may_nak: bool,
        _p: &Policy<'_>,
    ) -> Result<Reply, WireError> {
        // The engine starts IPCP only with a grant; without one there is nothing to agree on.
        let Some(addresses) = &self.addresses else { return Ok(Reply::GiveUp) };
        let reply = evaluate_each(options, may_nak, |o| match (o.kind, address(o.data)) {
            // The peer may use only the granted address: any other could be another subscriber's. A peer usually
            // requests 0.0.0.0, and learns its address from the Nak.
            (IP_ADDRESS, Some(requested)) => {
                if requested == addresses.peer {
                    Verdict::Ack
                } else {
                    Verdict::Require(option(IP_ADDRESS, addresses.peer))
                }
            }
            (PRIMARY_DNS | SECONDARY_DNS, Some(requested)) => {
                let index = if o.kind == PRIMARY_DNS { 0 } else { 1 };
                match addresses.dns.get(index) {
                    Some(ours) if *ours == requested => Verdict::Ack,
                    Some(ours) => Verdict::Nak(option(o.kind, *ours)),
                    // There is no server to suggest. The Reject makes the peer go on without this option.
                    None => Verdict::Reject,
                }
            }
            // The deprecated IP-Addresses (1), header compression (2), NetBIOS name servers (130,
            // 132, RFC 1877), unknown and malformed options.
            (_, _) => Verdict::Reject,
        })?;

        // `evaluate_each` sees only the options that are present, so a missing address is handled here.
        let has_address =
            ConfigOptions::new(options).any(|o| o.is_ok_and(|o| o.kind == IP_ADDRESS));
        Ok(match reply {
            Reply::Reject(_) | Reply::GiveUp => reply,
            Reply::Ack | Reply::Nak(_) if has_address => reply,
            // After Max-Failure Naks, the peer still requests no address.
            Reply::Ack | Reply::Nak(_) if !may_nak => Reply::GiveUp,
            // A peer that requests no address could not use the link. RFC 1661 §5.3 lets a Nak append the missing
            // option.
            Reply::Ack => Reply::Nak(option(IP_ADDRESS, addresses.peer)),
            Reply::Nak(mut naks) => {
                naks.extend(option(IP_ADDRESS, addresses.peer));
                Reply::Nak(naks)
            }
        })
    }

    fn on_nak(&mut self, _option: ConfigOption<'_>, _p: &Policy<'_>) -> Next {
        // The peer cannot choose our address. The automaton limits its attempts.
        Next::Retry
    }

    fn on_reject(&mut self, _kind: u8) -> Next {
        // The peer does not need our address. RFC 1332 §3.3 makes the option optional.
        self.address_rejected = true;
        Next::Retry
    }
}

/// Client side: accepts what the server offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClientOptions {
    pub(crate) local: Ipv4Addr,
    pub(crate) peer: Ipv4Addr,
    /// `None` after the server rejected the option.
    dns: [Option<Ipv4Addr>; DNS_MAX],
}

impl ClientOptions {
    pub(crate) fn new() -> Self {
        let none = Ipv4Addr::UNSPECIFIED;
        Self { local: none, peer: none, dns: [Some(none); DNS_MAX] }
    }

    /// Returns the DNS servers received from the server.
    pub(crate) fn dns(&self) -> Vec<Ipv4Addr> {
        self.dns.into_iter().flatten().filter(|dns| !dns.is_unspecified()).collect()
    }
}

impl Negotiation for ClientOptions {
    const PROTOCOL: u16 = protocol::IPCP;

    fn is_extended(_code: u8) -> bool {
        false
    }

    fn write_request(&self, out: &mut Vec<u8>) {
        wire::put_option(out, IP_ADDRESS, &self.local.octets());
        for (kind, dns) in [PRIMARY_DNS, SECONDARY_DNS].into_iter().zip(self.dns) {
            if let Some(dns) = dns {
                wire::put_option(out, kind, &dns.octets());
            }
        }
    }

    fn evaluate(
        &mut self,
        options: &[u8],
        may_nak: bool,
        _p: &Policy<'_>,
    ) -> Result<Reply, WireError> {
        let mut peer = Ipv4Addr::UNSPECIFIED;
        let reply = evaluate_each(options, may_nak, |o| match (o.kind, address(o.data)) {
            (IP_ADDRESS, Some(theirs)) if !theirs.is_unspecified() => {
                peer = theirs;
                Verdict::Ack
            }
            (_, _) => Verdict::Reject,
        })?;
        if reply == Reply::Ack {
            self.peer = peer;
        }
        Ok(reply)
    }

    fn on_nak(&mut self, o: ConfigOption<'_>, _p: &Policy<'_>) -> Next {
        match (o.kind, address(o.data)) {
            (IP_ADDRESS, Some(offered)) => self.local = offered,
            (PRIMARY_DNS, Some(offered)) => self.dns[0] = Some(offered),
            (SECONDARY_DNS, Some(offered)) => self.dns[1] = Some(offered),
            (_, _) => {}
        }
        Next::Retry
    }

    fn on_reject(&mut self, kind: u8) -> Next {
        match kind {
            PRIMARY_DNS => self.dns[0] = None,
            SECONDARY_DNS => self.dns[1] = None,
            // The address is mandatory.
            _ => return Next::GiveUp,
        }
        Next::Retry
    }
}

#[cfg(test)]
mod tests;
