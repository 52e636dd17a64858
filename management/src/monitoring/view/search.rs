//! Free-text session search, for support calls and abuse reports.

use crate::subscribers::customers::Needle;
use model::Subscriber;
use model::{Ipv4Net, MacAddr, Session, SessionId};
use raft_store::State;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddrV4};
use std::sync::Arc;

/// A parsed search term.
pub(super) enum SearchTerm {
    /// An IPv4 address: the subscriber's own or its public CGNAT address.
    Address(Ipv4Addr),
    /// A public CGNAT address and port.
    Public(SocketAddrV4),
    /// An IPv6 address.
    Ipv6(Ipv6Addr),
    /// An IPv4 network.
    Network(Ipv4Net),
    /// A MAC address, which may also be a username.
    Mac(MacAddr, String),
    /// A pool name.
    Pool(String),
    /// A session ID or the prefix of a name.
    Text(Option<SessionId>, String),
    /// Like `Text`, or any part of a name, a MAC address or a customer's record.
    Part(Option<SessionId>, Needle),
}

impl SearchTerm {
    pub(super) fn parse(text: &str, is_partial: bool) -> Self {
        let text = text.trim();
        if let Some(pool) = text.strip_prefix("pool:") {
            Self::Pool(pool.trim().to_owned())
        } else if let Ok(address) = text.parse() {
            Self::Address(address)
        } else if let Ok(public) = text.parse() {
            Self::Public(public)
        } else if let Ok(address) = text.parse() {
            Self::Ipv6(address)
        } else if text.contains('/')
            && let Ok(network) = text.parse()
        {
            Self::Network(network)
        } else if let Ok(mac) = text.parse() {
            Self::Mac(mac, text.to_lowercase())
        } else if is_partial {
            Self::Part(text.parse().ok().map(SessionId), Needle::new(text))
        } else {
            Self::Text(text.parse().ok().map(SessionId), text.to_lowercase())
        }
    }

    pub(super) fn matches(&self, state: &State, session: &Arc<Session>) -> bool {
        match self {
            Self::Address(address) => {
                session.address == *address || session.nat.is_some_and(|nat| nat.public == *address)
            }
            Self::Public(public) => {
                let holder = state.session_by_nat(*public.ip(), public.port());
                holder.is_some_and(|holder| holder.id == session.id)
            }
            Self::Ipv6(address) => {
                state.session_by_ipv6(*address).is_some_and(|holder| holder.id == session.id)
            }
            Self::Network(network) => network.contains(session.address),
            Self::Pool(name) => session.pool.eq_ignore_ascii_case(name),
            Self::Mac(mac, name) => session.attachment.mac == *mac || matches_text(session, name),
            Self::Text(id, name) => *id == Some(session.id) || matches_text(session, name),
            Self::Part(id, part) => {
                *id == Some(session.id)
                    || matches_line(session, part.text())
                    || names(session).any(|name| part.is_in(name))
                    || part.is_in_mac(session.attachment.mac)
                    || state.customer_of(session).is_some_and(|customer| {
                        let Subscriber { plan, note, email, street_address, .. } = customer;
                        // The list of customers searches the same fields, and a page shows both results together.
                        part.is_in_contact(&customer.full_name, &customer.phone)
                            || [plan, note, email, street_address]
                                .iter()
                                .any(|text| part.is_in(text))
                    })
            }
        }
    }
}

/// Returns the subscriber's login name, accounting name and host name.
fn names(session: &Session) -> impl Iterator<Item = &str> {
    let given = session.authorisation.as_ref().map(|given| given.identity.username.as_str());
    let hostname = match &session.kind {
        model::SessionKind::Dhcp(lease) => Some(lease.hostname.as_str()),
        model::SessionKind::Ppp(_) | model::SessionKind::Static(_) => None,
    };
    [Some(session.username.as_str()), given, hostname].into_iter().flatten()
}

/// Returns whether `text` is a prefix of one of the subscriber's names, or matches its line.
fn matches_text(session: &Session, text: &str) -> bool {
    names(session).any(|name| name.to_lowercase().starts_with(text)) || matches_line(session, text)
}

/// Returns whether `text` is part of the circuit ID, remote ID or calling number, or is the port, VLAN or tunnel.
fn matches_line(session: &Session, text: &str) -> bool {
    let line = session.agent_ids();
    let (calling, _) = line.tunnel.as_ref().map(|call| call.info.numbers()).unwrap_or_default();
    [&line.circuit_id, &line.remote_id, &calling].iter().any(|id| id.to_lowercase().contains(text))
        || (session.line_name().strip_prefix(text))
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}
