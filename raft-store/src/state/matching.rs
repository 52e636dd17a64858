//! Who is the same subscriber: what a new session takes over, and from whom.
//!
//! | who comes | who is there | what becomes of it |
//! |---|---|---|
//! | a DHCP client | the same hardware address on the same port and VLANs | goes on with its lease, whatever it calls itself |
//! | a DHCP client | another hardware address with the same client identifier | stays: cloned machines have the same one |
//! | a DHCP client on a line for which an address is reserved | another device of that line with this address | gives way |
//! | a PPPoE host | the same hardware address, port and VLANs | gives way, beyond the limit of the host |
//! | a PPPoE host on a line that the access network names | the same hardware address on a line with another name | stays: an access node may dial for its lines |
//! | a PPPoE user with an address of its own | the same user with this address, on whichever host | gives way |
//!
//! Users are the same when they are called the same in accounting: a server may not mind how a name is written. All of it holds
//! from [`LEVEL_HOSTS_AND_LINES`] on; before, identifiers tell DHCP clients apart, and names of lines nobody.

use super::State;
use crate::command::LEVEL_HOSTS_AND_LINES;
use model::{
    AgentIds, Attachment, Authorisation, ClientMark, DhcpClient, GroupId, PppoeSession, Session,
    SessionId, SessionKind, Subscriber,
};
use std::net::Ipv4Addr;
use std::sync::Arc;

fn nas_port_of(session: &Session) -> Option<u32> {
    session.authorisation.as_ref()?.nas_port
}

/// The twelve digits of a hardware address, in lower case, whatever stands between them. All nodes must read names alike, so this does not follow
/// what [`model::MacAddr`] learns to read.
fn hardware_address(name: &str) -> Option<String> {
    let digits: String = name.chars().filter(|c| !matches!(c, ':' | '-' | '.')).collect();
    let is_one = digits.len() == 12 && digits.bytes().all(|octet| octet.is_ascii_hexdigit());
    is_one.then(|| digits.to_ascii_lowercase())
}

/// A number that follows from where a host is. FNV-1a, 32 bits.
fn first_nas_port(group: GroupId, host: &Attachment, agent: &AgentIds) -> u32 {
    let numbers = [host.port.0, host.vlans.outer, host.vlans.inner].map(u16::to_be_bytes);
    let (group, numbers) = (group.0.to_be_bytes(), numbers.concat());
    let parts: [&[u8]; 4] = [&group, &numbers, &host.mac.0, agent.circuit_id.as_bytes()];
    parts
        .concat()
        .iter()
        .fold(0x811c_9dc5, |hash: u32, octet| (hash ^ u32::from(*octet)).wrapping_mul(0x0100_0193))
}

impl State {
    /// Whether the rules of this module hold.
    pub(super) fn tells_hosts_and_lines(&self) -> bool {
        self.level >= LEVEL_HOSTS_AND_LINES
    }

    /// Whether a PPPoE session may be one of the host that dials now, from the same port, VLANs and hardware address.
    pub(super) fn may_be_same_host(&self, session: &Session, agent: &AgentIds) -> bool {
        match &session.kind {
            SessionKind::Pppoe(PppoeSession { agent: known, .. }) => {
                !self.tells_hosts_and_lines() || !known.is_other_line(agent)
            }
            SessionKind::Dhcp(_) | SessionKind::Static(_) => true,
        }
    }

    /// The same as [`State::sessions_of_user`], by what accounting calls the user.
    pub fn sessions_called(&self, name: &str) -> impl Iterator<Item = &Arc<Session>> + '_ {
        let at = |id| (name.to_owned(), SessionId(id));
        self.by_name.range(at(0)..=at(u64::MAX)).filter_map(|(_, id)| self.sessions.get(id))
    }

    /// The session of a PPPoE user that has the address which is the user's own: its former router may have gone without a word.
    pub(super) fn former_of_user(
        &self,
        username: &str,
        given: Option<&Authorisation>,
        address: Option<Ipv4Addr>,
    ) -> Option<&Arc<Session>> {
        let address = address.or_else(|| self.user_called(username)?.address)?;
        let holder = self.session_by_address(address)?;
        let is_former = self.tells_hosts_and_lines()
            && matches!(holder.kind, SessionKind::Pppoe(_))
            && holder.account() == Authorisation::account(given, username);
        is_former.then_some(holder)
    }

    /// The lease of another device on the address that is reserved for the line of a client.
    pub(super) fn former_of_line(
        &self,
        address: Ipv4Addr,
        client: &DhcpClient<'_>,
    ) -> Option<&Arc<Session>> {
        let pool = &self.pools.get(self.set_aside.get(&address)?)?.pool;
        let ClientMark::CircuitId(line) = &pool.reservations.get(&address)?.client else {
            return None;
        };
        let holder = self.session_by_address(address)?;
        let is_on_line = |client: &DhcpClient<'_>| client.circuit_id() == Some(line);
        let is_former = self.tells_hosts_and_lines()
            && holder.group == pool.group
            && is_on_line(client)
            && DhcpClient::of(holder).as_ref().is_some_and(is_on_line);
        is_former.then_some(holder)
    }

    /// The leases that end when a client gets a new one: its own first.
    ///
    /// One host has one lease: the data plane knows it by its MAC, or its router does. So a network boot's lease, whose client
    /// identifier differs from the system's, gives way.
    pub(super) fn former_leases(
        &self,
        group: GroupId,
        address: Option<Ipv4Addr>,
        client: &DhcpClient<'_>,
    ) -> Vec<Arc<Session>> {
        let own = self.lease_by_client(group, client.client_id, &client.attachment);
        let here = self.sessions_by_attachment(group, &client.attachment);
        let here = here.filter(|session| matches!(session.kind, SessionKind::Dhcp(_)));
        let of_line = address.and_then(|address| self.former_of_line(address, client));
        let mut all: Vec<Arc<Session>> = Vec::new();
        for session in own.into_iter().chain(here).chain(of_line) {
            if all.iter().all(|other| other.id != session.id) {
                all.push(Arc::clone(session));
            }
        }
        all
    }

    /// The user that a login names. IPoE hosts have hardware addresses for names, which people write in many ways.
    #[must_use]
    pub fn user_called(&self, name: &str) -> Option<&Subscriber> {
        self.subscriber(name).or_else(|| {
            let digits = hardware_address(name).filter(|_| self.tells_hosts_and_lines())?;
            let octets: Vec<&str> =
                (0..6).filter_map(|octet| digits.get(octet * 2..octet * 2 + 2)).collect();
            let spellings = [octets.join(":"), digits.to_uppercase(), digits];
            spellings.iter().find_map(|spelling| self.subscriber(spelling))
        })
    }

    /// A NAS-Port for a session that begins: the same for a host as long as no other session has it. A session of the host that
    /// gives way may have it.
    #[must_use]
    pub fn free_nas_port(
        &self,
        group: GroupId,
        host: &Attachment,
        agent: &AgentIds,
        gives_way: bool,
    ) -> u32 {
        let is_own = |id: &SessionId| {
            self.session(*id).is_some_and(|session| {
                let is_host = session.group == group && session.attachment == *host;
                gives_way && is_host && !session.agent_ids().is_other_line(agent)
            })
        };
        let mut port = first_nas_port(group, host, agent);
        while port == 0 || self.by_nas_port.get(&port).is_some_and(|holder| !is_own(holder)) {
            port = port.wrapping_add(1);
        }
        port
    }

    /// Enters a session under its NAS-Port.
    pub(super) fn note_nas_port(&mut self, session: &Session) {
        if let Some(port) = nas_port_of(session) {
            self.by_nas_port.insert(port, session.id);
        }
    }

    /// Takes it out again, unless another has taken it over.
    pub(super) fn forget_nas_port(&mut self, session: &Session) {
        if let Some(port) = nas_port_of(session)
            && self.by_nas_port.get(&port) == Some(&session.id)
        {
            self.by_nas_port.remove(&port);
        }
    }

    /// Enters a PPPoE session under what accounting calls its user.
    pub(super) fn note_name(&mut self, session: &Session) {
        self.by_name.insert((session.account().to_owned(), session.id));
    }

    /// Takes it out again.
    pub(super) fn forget_name(&mut self, session: &Session) {
        self.by_name.remove(&(session.account().to_owned(), session.id));
    }
}
