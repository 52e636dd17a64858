//! Subscriber matching: the rules that decide whether a new session continues or replaces an existing one.
//!
//! | New client | Existing session | Result |
//! |---|---|---|
//! | DHCP | same MAC address, port and VLANs | the lease continues, whatever the client identifier |
//! | DHCP | other MAC address, same client identifier | kept, because cloned machines share identifiers |
//! | DHCP, with a reservation by circuit ID | other device on that line, holding the address | replaced |
//! | PPPoE | same MAC address, port and VLANs | replaced once the per-host limit is reached |
//! | PPPoE, with a circuit ID | same MAC address, other circuit ID | kept: an access node may use one MAC for all lines |
//! | PPPoE user with a fixed address | same user holding that address, on any host | replaced |
//!
//! Users are compared by accounting user name, because a RADIUS server may accept several spellings. These rules apply
//! from [`LEVEL_HOSTS_AND_LINES`]. Below it, DHCP clients are matched by client identifier and circuit IDs are ignored.

use super::State;
use crate::command::LEVEL_HOSTS_AND_LINES;
use model::{
    AgentIds, Attachment, Authorisation, DhcpClient, EarlyId, GroupId, PppSession, ReservationKey,
    Session, SessionId, SessionKind, Subscriber,
};
use std::net::Ipv4Addr;
use std::sync::Arc;

fn nas_port_of(session: &Session) -> Option<u32> {
    session.radius_identity()?.nas_port
}

/// Normalises a MAC address to twelve lower-case hex digits. This does not use the parser of [`model::MacAddr`],
/// because the result must be the same in every build.
fn normalise_mac(name: &str) -> Option<[u8; 12]> {
    let mut given = name.bytes().filter(|byte| !matches!(byte, b':' | b'-' | b'.'));
    let mut digits = [0; 12];
    for digit in &mut digits {
        *digit = given.next().filter(u8::is_ascii_hexdigit)?.to_ascii_lowercase();
    }
    given.next().is_none().then_some(digits)
}

/// Derives a NAS-Port from a host's attachment and circuit ID, using 32-bit FNV-1a.
fn first_nas_port(group: GroupId, host: &Attachment, agent: &AgentIds, username: &str) -> u32 {
    // Each L2TP call has another MAC address, so a call is identified by its caller if the LAC names one.
    let name = match &agent.tunnel {
        Some(call) if !call.info.calling_number.is_empty() || !agent.circuit_id.is_empty() => {
            [&call.info.calling_number[..], username.as_bytes()].concat()
        }
        Some(_) | None => host.mac.0.to_vec(),
    };
    let group = group.0.to_be_bytes();
    let numbers = [host.port.0, host.vlans.outer, host.vlans.inner].map(u16::to_be_bytes).concat();
    let parts: [&[u8]; 4] = [&group, &numbers, &name, agent.circuit_id.as_bytes()];
    model::fnv::hash32(parts.concat())
}

impl State {
    /// Returns whether the cluster level enables this module's rules.
    pub(super) fn matches_by_attachment(&self) -> bool {
        self.level >= LEVEL_HOSTS_AND_LINES
    }

    /// Returns whether `session`, which has the same attachment, may belong to the host that is connecting with
    /// `agent`.
    pub(super) fn may_be_same_host(&self, session: &Session, agent: &AgentIds) -> bool {
        match &session.kind {
            SessionKind::Ppp(PppSession { agent: known, .. }) => {
                !self.matches_by_attachment() || !known.is_other_line(agent)
            }
            SessionKind::Dhcp(_) | SessionKind::Static(_) => true,
        }
    }

    /// Returns the same user's PPPoE session that still holds the user's fixed address. The old router may have
    /// disappeared without disconnecting.
    pub(super) fn stale_session_of_user(
        &self,
        username: &str,
        auth: Option<&Authorisation>,
        address: Option<Ipv4Addr>,
    ) -> Option<&Arc<Session>> {
        let address = address.or_else(|| self.subscriber_by_login(username)?.address)?;
        let holder = self.session_by_address(address)?;
        let is_stale = self.matches_by_attachment()
            && matches!(holder.kind, SessionKind::Ppp(_))
            && self.is_same_user(holder.account(), Authorisation::account(auth, username));
        is_stale.then_some(holder)
    }

    /// Returns the lease of another device that holds the address reserved for the client's circuit ID.
    pub(super) fn stale_lease_on_line(
        &self,
        address: Ipv4Addr,
        client: &DhcpClient<'_>,
    ) -> Option<&Arc<Session>> {
        let pool = &self.pools.get(self.reservations_by_address.get(&address)?)?.pool;
        let ReservationKey::CircuitId(line) = &pool.reservations.get(&address)?.client else {
            return None;
        };
        let holder = self.session_by_address(address)?;
        let is_on_line = |client: &DhcpClient<'_>| client.circuit_id() == Some(line);
        let is_stale = self.matches_by_attachment()
            && holder.group == pool.group
            && is_on_line(client)
            && DhcpClient::of(holder).as_ref().is_some_and(is_on_line);
        is_stale.then_some(holder)
    }

    /// Returns the leases that a client's new lease replaces, its own first.
    ///
    /// A host has only one lease, because the data plane or its router identifies it by MAC address. A network boot
    /// lease is therefore replaced, although its client identifier differs from that of the operating system.
    pub(super) fn leases_to_replace(
        &self,
        group: GroupId,
        address: Option<Ipv4Addr>,
        client: &DhcpClient<'_>,
    ) -> Vec<Arc<Session>> {
        let own = self.lease_by_client(group, client.client_id, &client.attachment);
        let here = self.sessions_by_attachment(group, &client.attachment);
        // The lease also replaces the session that RADIUS admitted for this address at the host's first packet.
        let here = here.filter(|session| {
            matches!(session.kind, SessionKind::Dhcp(_))
                || (session.is_first_packet_login() && Some(session.address) == address)
        });
        let of_line = address.and_then(|address| self.stale_lease_on_line(address, client));
        let mut all: Vec<Arc<Session>> = Vec::new();
        for session in own.into_iter().chain(here).chain(of_line) {
            if all.iter().all(|other| other.id != session.id) {
                all.push(Arc::clone(session));
            }
        }
        all
    }

    /// Returns the local subscriber for a login name. IPoE logins are MAC addresses, so common spellings are tried too.
    #[must_use]
    pub fn subscriber_by_login(&self, name: &str) -> Option<&Subscriber> {
        if let Some(subscriber) = self.subscriber(name) {
            return Some(subscriber);
        }
        // Lower levels accept only the exact spelling.
        if !self.matches_by_attachment() {
            return None;
        }

        let digits = normalise_mac(name)?;
        let mut with_colons = [b':'; 17];
        for (to, from) in with_colons.chunks_mut(3).zip(digits.chunks(2)) {
            to[..2].copy_from_slice(from);
        }
        let upper_case = digits.map(|digit| digit.to_ascii_uppercase());
        let spellings: [&[u8]; 3] = [&with_colons, &upper_case, &digits];
        spellings
            .into_iter()
            .filter(|spelling| *spelling != name.as_bytes())
            .find_map(|spelling| self.subscriber(str::from_utf8(spelling).ok()?))
    }

    /// Returns a unique NAS-Port for a new session. A host always gets the same value unless another session holds it.
    /// With `replaces`, the host's own session does not count as a holder.
    #[must_use]
    pub fn free_nas_port(
        &self,
        group: GroupId,
        host: &Attachment,
        agent: &AgentIds,
        username: &str,
        replaces: bool,
    ) -> u32 {
        let mut port = first_nas_port(group, host, agent, username);
        while port == 0 || self.is_nas_port_taken(port, group, host, agent, replaces) {
            port = port.wrapping_add(1);
        }
        port
    }

    /// Returns whether a session holds this NAS-Port. With `replaces`, the host's own session does not count.
    fn is_nas_port_taken(
        &self,
        port: u32,
        group: GroupId,
        host: &Attachment,
        agent: &AgentIds,
        replaces: bool,
    ) -> bool {
        let Some(id) = self.by_nas_port.get(&port) else { return false };
        let Some(holder) = self.session(*id) else { return true };
        let is_at_host = holder.group == group && holder.attachment == *host;
        let is_replaced = replaces && is_at_host && !holder.agent_ids().is_other_line(agent);
        !is_replaced
    }

    /// Returns the sessions that may have this Acct-Session-Id. Compare with [`Session::accounting_id`] to confirm a
    /// match.
    pub fn sessions_by_accounting_id(&self, text: &str) -> impl Iterator<Item = &Arc<Session>> {
        let all =
            |early| self.by_early_id.range((early, SessionId(0))..=(early, SessionId(u64::MAX)));
        let early = EarlyId::of_accounting_id(text).into_iter().flat_map(all).map(|(_, id)| *id);
        early.chain(SessionId::of_accounting_id(text)).filter_map(|id| self.session(id))
    }

    /// Indexes a session by NAS-Port.
    pub(super) fn index_nas_port(&mut self, session: &Session) {
        if let Some(port) = nas_port_of(session) {
            self.by_nas_port.insert(port, session.id);
        }
    }

    /// Removes a session from the NAS-Port index, unless another session has taken over its value.
    pub(super) fn unindex_nas_port(&mut self, session: &Session) {
        if let Some(port) = nas_port_of(session)
            && self.by_nas_port.get(&port) == Some(&session.id)
        {
            self.by_nas_port.remove(&port);
        }
    }

    /// Indexes a PPPoE session by accounting user name.
    pub(super) fn index_account(&mut self, session: &Session) {
        self.by_account.insert((session.account().to_owned(), session.id));
    }

    /// Removes a PPPoE session from the accounting user name index.
    pub(super) fn unindex_account(&mut self, session: &Session) {
        self.by_account.remove(&(session.account().to_owned(), session.id));
    }
}
