//! Finding a session by what its subscriber, or a complaint, says.

use model::{Ipv4Net, MacAddr, Session, SessionId};
use raft_store::State;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddrV4};
use std::sync::Arc;

/// What a text may mean.
pub(super) enum Wanted {
    /// Of an IPv4 address, its own or the public one.
    Address(Ipv4Addr),
    /// Behind a public address and port.
    Public(SocketAddrV4),
    /// With an IPv6 address.
    Ipv6(Ipv6Addr),
    /// In a network.
    Network(Ipv4Net),
    /// Of a hardware address, or of a user who is called so.
    Mac(MacAddr, String),
    /// With an address of this pool.
    Pool(String),
    /// A session's number, or the beginning of a name.
    Words(Option<SessionId>, String),
}

impl Wanted {
    pub(super) fn read(text: &str) -> Self {
        let text = text.trim();
        let words = || text.to_lowercase();
        if let Some(pool) = text.strip_prefix("pool:") {
            Self::Pool(pool.trim().to_owned())
        } else if let Ok(address) = text.parse() {
            Self::Address(address)
        } else if let Ok(public) = text.parse() {
            Self::Public(public)
        } else if let Ok(address) = text.parse() {
            Self::Ipv6(address)
        } else if let Some(network) = text.parse().ok().filter(|_| text.contains('/')) {
            Self::Network(network)
        } else if let Ok(mac) = text.parse() {
            Self::Mac(mac, words())
        } else {
            Self::Words(text.parse().ok().map(SessionId), words())
        }
    }

    pub(super) fn fits(&self, state: &State, session: &Arc<Session>) -> bool {
        let behind = |address: Ipv4Addr| session.nat.is_some_and(|nat| nat.public == address);
        match self {
            Self::Address(address) => session.address == *address || behind(*address),
            Self::Public(public) => {
                let holder = state.session_by_nat(*public.ip(), public.port());
                holder.is_some_and(|holder| holder.id == session.id)
            }
            Self::Ipv6(address) => {
                state.session_by_ipv6(*address).is_some_and(|holder| holder.id == session.id)
            }
            Self::Network(network) => network.contains(session.address),
            Self::Pool(name) => session.pool.eq_ignore_ascii_case(name),
            Self::Mac(mac, name) => session.attachment.mac == *mac || is_called(session, name),
            Self::Words(id, name) => *id == Some(session.id) || is_called(session, name),
        }
    }
}

/// Whether a name of the subscriber begins so, one of its line has it, or it is behind this port or VLAN.
fn is_called(session: &Session, wanted: &str) -> bool {
    let given = session.authorisation.as_ref().map(|given| given.username.as_str());
    let hostname = match &session.kind {
        model::SessionKind::Dhcp(lease) => Some(lease.hostname.as_str()),
        model::SessionKind::Pppoe(_) | model::SessionKind::Static(_) => None,
    };
    let names = [Some(session.username.as_str()), given, hostname];
    let line = session.agent_ids();
    names.into_iter().flatten().any(|name| name.to_lowercase().starts_with(wanted))
        || [&line.circuit_id, &line.remote_id].iter().any(|id| id.to_lowercase().contains(wanted))
        || (session.attachment.line().to_string().strip_prefix(wanted))
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}
