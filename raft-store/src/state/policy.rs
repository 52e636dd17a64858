//! Static subscribers and bans.
//!
//! A static subscriber is a session created by an operator instead of a protocol. Its address is in the subnet of one
//! of the group's IPoE pools, either outside the range or inside it and withheld from DHCP. The owner learns its
//! attachment from its frames. A host that RADIUS admits at its first packet is a static subscriber too, but its
//! session can end.
//!
//! A *group* is the unit of failover, and its *owner* is the node that serves it. An *attachment* is a host's access
//! port, VLANs and MAC address. A `StaticSession` (`fixed`) holds the *bindings*: the MAC address and the line (port
//! and VLANs) to which the subscriber is restricted. An unset binding admits any. A *routed* subscriber is behind a
//! router, so its frames have that router's MAC address.

use super::State;
use super::accounting::check_authorisation;
use super::apply::Effects;
use super::config::{check_name, invalid, limit};
use super::session::{NewSession, first_id};
use crate::change::Change;
use crate::command::{OpReply, PutStatic, Refusal, Reply, StaticEdit};
use model::{
    Attachment, Authorisation, BanScope, DhcpSession, DownReason, GroupId, GroupService, Ipv4Net,
    MacAddr, Node, Pool, Session, SessionId, SessionKind, StaticSession, Vlans,
};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// Maximum bans, the capacity of the kernel map.
const BANS_MAX: usize = 16_384;
/// Highest VLAN identifier; 4095 is reserved. IEEE 802.1Q §9.6.
const VID_MAX: u16 = 4094;

pub(super) fn check_mac(mac: MacAddr) -> Result<(), Refusal> {
    if mac.is_multicast() || mac == Attachment::UNKNOWN.mac {
        return invalid(format!("{mac} is not the address of a station"));
    }
    Ok(())
}

pub(super) fn check_vlans(vlans: Vlans) -> Result<(), Refusal> {
    if vlans.outer.max(vlans.inner) > VID_MAX || (vlans.outer == 0 && vlans.inner != 0) {
        return invalid(format!("{vlans} are not VLAN identifiers of a frame"));
    }
    Ok(())
}

fn check_fixed(fixed: &StaticSession) -> Result<(), Refusal> {
    if let Some(mac) = fixed.mac {
        check_mac(mac)?;
    }
    if let Some(line) = fixed.line {
        check_vlans(line.vlans)?;
    }
    Ok(())
}

fn bound_to(attachment: &Attachment) -> StaticSession {
    StaticSession { mac: Some(attachment.mac), line: Some(attachment.line()), allowed: true }
}

/// Returns a subscriber's attachment: `seen` if its bindings allow it, or else `previous`, or else the bound one.
fn resolve_attachment(
    fixed: &StaticSession,
    seen: Option<Attachment>,
    previous: Attachment,
) -> Attachment {
    let fits = |attachment: &Attachment| attachment.is_known() && fixed.admits(attachment);
    match seen {
        Some(seen) if fits(&seen) => seen,
        _ if fits(&previous) => previous,
        _ => fixed.home(),
    }
}

impl State {
    fn find_static(&self, address: Ipv4Addr) -> Result<(Arc<Session>, StaticSession), Refusal> {
        let session = self.static_by_address(address).ok_or(Refusal::UnknownStatic)?;
        match session.kind {
            SessionKind::Static(fixed) => Ok((Arc::clone(session), fixed)),
            SessionKind::Ppp(_) | SessionKind::Dhcp(_) => Err(Refusal::UnknownStatic),
        }
    }

    /// Adds a static subscriber, or changes the one with that address. `put.seen` is where the host was seen before it
    /// was provisioned. Without `put.rate`, an existing subscriber keeps its rate.
    pub(super) fn put_static(
        &mut self,
        put: &PutStatic,
        effects: &mut Effects,
    ) -> Result<Reply, Refusal> {
        check_fixed(&put.fixed)?;
        if let Some(seen) = put.seen {
            check_mac(seen.mac)?;
            check_vlans(seen.vlans)?;
        }
        if !self.groups.contains_key(&put.group) {
            return Err(Refusal::UnknownGroup);
        }

        // An operator's static subscriber is changed in place. A session that RADIUS has admitted at its first packet
        // is replaced instead.
        let old = self.static_by_address(put.address).cloned();
        if let Some(old) = &old
            && !old.is_first_packet_login()
        {
            // The group is an indexed field, which a change in place must not alter.
            if old.group != put.group {
                return invalid(format!("{} belongs to group {}", put.address, old.group));
            }
            let mut new = Session::clone(old);
            new.kind = SessionKind::Static(put.fixed);
            if let Some(rate) = put.rate {
                Self::set_own_rate(self.level, &mut new, rate);
            }
            new.attachment = resolve_attachment(&put.fixed, put.seen, old.attachment);
            return Ok(Reply::Sessions(vec![self.change_static(old, new, effects)]));
        }

        let attachment = resolve_attachment(&put.fixed, put.seen, Attachment::UNKNOWN);
        let draft = NewSession {
            group: put.group,
            attachment: &attachment,
            kind: SessionKind::Static(put.fixed),
            // There is no login, so the address serves as the name.
            username: &put.address.to_string(),
            rate: put.rate,
            address: Some(put.address),
            // `bring_up` finds the pool by the address.
            pool: None,
            authorisation: None,
            ipv6: None,
            replaced: old.as_slice(),
            predecessor: None,
            interface_id: None,
            service_name: "",
        };
        let reply = self.bring_up(first_id(effects.revision), draft, effects)?;
        self.end_ipv6_only_sessions(put.group, &attachment, effects);
        Ok(Reply::Sessions(vec![reply]))
    }

    /// Starts the session of a host that RADIUS has admitted at its first packet, bound to its attachment. `address` is
    /// that packet's source address.
    pub(super) fn source_up(
        &mut self,
        group: GroupId,
        id: SessionId,
        address: Ipv4Addr,
        attachment: &Attachment,
        authorisation: &Authorisation,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        check_authorisation(Some(authorisation))?;
        check_name(&authorisation.identity.username, "the user name")?;
        let fixed = bound_to(attachment);
        check_fixed(&fixed)?;
        let pool = self.ipoe_pool_of(address).ok_or(Refusal::AddressOutsidePool)?.name.clone();

        let draft = NewSession {
            group,
            attachment,
            kind: SessionKind::Static(fixed),
            username: &authorisation.identity.username,
            // Any rate from RADIUS is part of the authorisation.
            rate: None,
            address: Some(address),
            pool: Some(&pool),
            authorisation: Some(authorisation),
            ipv6: None,
            // A packet never takes an address from its holder: `bring_up` refuses an address that is in use.
            replaced: &[],
            predecessor: None,
            interface_id: None,
            service_name: "",
        };
        let reply = self.bring_up(id, draft, effects)?;
        self.end_ipv6_only_sessions(group, attachment, effects);
        Ok(reply)
    }

    /// Ends the IPv6-only sessions at an attachment, so that the static subscriber's policy covers all of the host's
    /// traffic.
    fn end_ipv6_only_sessions(
        &mut self,
        group: GroupId,
        attachment: &Attachment,
        effects: &mut Effects,
    ) {
        // All unseen static subscribers share the unknown attachment. No host is there, and scanning it would be slow.
        if !attachment.is_known() {
            return;
        }
        let here = self.sessions_by_attachment(group, attachment).filter(|s| s.waits_for_dhcp());
        for id in here.map(|session| session.id).collect::<Vec<_>>() {
            self.take_down(id, DownReason::Replaced, effects);
        }
    }

    /// Changes one setting of a static subscriber.
    pub(super) fn edit_static(
        &mut self,
        address: Ipv4Addr,
        edit: StaticEdit,
        effects: &mut Effects,
    ) -> Result<Reply, Refusal> {
        let (old, mut fixed) = self.find_static(address)?;
        // These settings are stored only in the session. A host that RADIUS has admitted gets a new session at its next
        // login, so a block or a binding would silently disappear.
        if old.is_first_packet_login()
            && !matches!(edit, StaticEdit::Rate(_) | StaticEdit::Allow(true))
        {
            return invalid(format!(
                "RADIUS has admitted {address}, and the change would end with its session: suspend the customer, or reject it there"
            ));
        }

        let mut new = Session::clone(&old);
        match edit {
            StaticEdit::Allow(allowed) => fixed.allowed = allowed,
            StaticEdit::Rate(rate) => Self::set_own_rate(self.level, &mut new, rate),
            StaticEdit::Bind(mac) => {
                check_mac(mac)?;
                fixed.mac = Some(mac);
            }
            StaticEdit::Unbind => fixed.mac = None,
            StaticEdit::Line(line) => {
                fixed.line = line;
                check_fixed(&fixed)?;
            }
        }
        new.kind = SessionKind::Static(fixed);
        // The learned attachment stays only if the new bindings admit it.
        new.attachment = resolve_attachment(&fixed, None, old.attachment);
        Ok(Reply::Sessions(vec![self.change_static(&old, new, effects)]))
    }

    /// Stores the new version of a static subscriber. An identical version produces no change, so a retry causes no
    /// work on the standby.
    fn change_static(
        &mut self,
        old: &Arc<Session>,
        new: Session,
        effects: &mut Effects,
    ) -> OpReply {
        if **old == new {
            return OpReply::Session(Arc::clone(old));
        }
        self.end_ipv6_only_sessions(new.group, &new.attachment, effects);
        self.change(old, effects, |session| *session = new)
    }

    pub(super) fn remove_static(
        &mut self,
        address: Ipv4Addr,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let (session, _) = self.find_static(address)?;
        self.take_down(session.id, DownReason::AdminReset, effects);
        Ok(())
    }

    /// Returns whether a routed subscriber can be reached through `attachment`: another of its pool's routers on the
    /// same line.
    #[must_use]
    pub fn is_reachable_via(&self, session: &Session, attachment: &Attachment) -> bool {
        let is_routed =
            matches!(session.kind, SessionKind::Dhcp(DhcpSession { router: Some(_), .. }))
                || session.is_first_packet_login();
        if !is_routed || session.attachment.line() != attachment.line() {
            return false;
        }
        let Some(pool) = self.pool(&session.pool) else { return false };
        pool.relays.values().any(|router| router.admits(attachment))
    }

    /// Records where a static subscriber was seen, or the new router of a routed subscriber.
    pub(super) fn static_seen(
        &mut self,
        group: GroupId,
        address: Ipv4Addr,
        attachment: Attachment,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        // A routed DHCP subscriber keeps its attachment. Only the router in front of it changes.
        if let Some(session) = self.session_by_address(address).map(Arc::clone)
            && let SessionKind::Dhcp(lease @ DhcpSession { router: Some(_), .. }) = &session.kind
        {
            // Only a router that the pool lists, on the same line, may take over. Otherwise any host could attract the
            // subscriber's traffic by sending from its address.
            if session.group != group || !self.is_reachable_via(&session, &attachment) {
                return Err(Refusal::BoundElsewhere);
            }
            let lease = DhcpSession { router: Some(attachment.mac), ..lease.clone() };
            return Ok(self.change(&session, effects, |new| new.kind = SessionKind::Dhcp(lease)));
        }

        let (old, fixed) = self.find_static(address)?;
        // The caller has checked only that the proposer owns `group`, so other groups' subscribers are off limits.
        if old.group != group {
            return Err(Refusal::UnknownStatic);
        }
        check_mac(attachment.mac)?;
        check_vlans(attachment.vlans)?;

        // A host that RADIUS has admitted is bound to its router, and may move to another of its pool's routers.
        let fixed =
            if self.is_reachable_via(&old, &attachment) { bound_to(&attachment) } else { fixed };
        if !fixed.admits(&attachment) {
            return Err(Refusal::BoundElsewhere);
        }
        let new = Session { attachment, kind: SessionKind::Static(fixed), ..Session::clone(&old) };
        Ok(self.change_static(&old, new, effects))
    }

    /// Resets a static subscriber's learned attachment. Only an operator can remove the subscriber.
    pub(super) fn reset_attachment(&mut self, old: &Arc<Session>, effects: &mut Effects) {
        if let SessionKind::Static(fixed) = old.kind {
            let new = Session { attachment: fixed.home(), ..Session::clone(old) };
            self.change_static(old, new, effects);
        }
    }

    /// Returns the IPoE pool that a static subscriber with this address would belong to.
    #[must_use]
    pub fn ipoe_pool_of(&self, address: Ipv4Addr) -> Option<&Pool> {
        if self.gateways.contains_key(&address) {
            return None;
        }
        // An address in a pool's range belongs to that pool, even if it is also in the subnet of another pool.
        let found = match self.pool_containing(address) {
            Some(state) if state.pool.service == GroupService::Dhcp => state,
            Some(_) => return None,
            None => self
                .pools
                .values()
                .find(|state| state.pool.service == GroupService::Dhcp && state.admits(address))?,
        };
        Some(&*found.pool)
    }

    pub(super) fn put_ban(
        &mut self,
        network: Ipv4Net,
        scope: BanScope,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let key = (network, scope);
        if self.bans.contains_key(&key) {
            return Ok(());
        }
        limit(self.bans.len(), false, BANS_MAX, "bans")?;
        for node in self.nodes.values() {
            check_not_cut_off(node, network, scope)?;
        }
        self.bans.insert(key, self.time);
        self.bans_changed(network, effects);
        Ok(())
    }

    pub(super) fn remove_ban(
        &mut self,
        network: Ipv4Net,
        scope: BanScope,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        self.bans.remove(&(network, scope)).ok_or(Refusal::UnknownBan)?;
        self.bans_changed(network, effects);
        Ok(())
    }

    /// Marks every group as changed, so that no node takes one over before its kernel has the same bans.
    fn bans_changed(&self, network: Ipv4Net, effects: &mut Effects) {
        for id in self.groups.keys() {
            effects.touch(*id);
        }
        effects.push(Change::BanChanged(network));
    }

    /// Refuses a member whose address is banned.
    pub(super) fn check_not_banned(&self, node: &Node) -> Result<(), Refusal> {
        self.bans.keys().try_for_each(|(network, scope)| check_not_cut_off(node, *network, *scope))
    }
}

/// Refuses a ban that covers a member's address. Cluster traffic may use a core port, and a cluster that has lost its
/// quorum cannot lift the ban.
fn check_not_cut_off(node: &Node, network: Ipv4Net, scope: BanScope) -> Result<(), Refusal> {
    let own = [node.raft_addr, node.lease_addr, node.api_addr].map(|addr: SocketAddr| addr.ip());
    let banned = own.into_iter().find(|ip| match ip {
        IpAddr::V4(ip) => network.contains(*ip),
        IpAddr::V6(_) => false,
    });
    match (scope, banned) {
        (BanScope::All, Some(ip)) => {
            invalid(format!("a ban of {network} cuts off member {:?} at {ip}", node.name))
        }
        (BanScope::All | BanScope::Icmp, _) => Ok(()),
    }
}
