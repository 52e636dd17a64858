//! Where a subscriber belongs in the network, and hence which problems affect that subscriber.

use super::Snapshot;
use api::types::SubscriberDetail;
use api::types::address::PoolInfo;
use api::types::problem::{Affected, HealthCheck, Problem};
use model::{Ipv4Range, Line, PortId};
use std::net::Ipv4Addr;

/// How a subscriber reaches the gateway.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Port(PortId),
    Tunnel,
}

/// A subscriber's place, from the customer record and from the last session or login attempt.
pub(super) struct Whereabouts<'a> {
    pool: Option<&'a PoolInfo>,
    access: Option<Access>,
    is_local_customer: bool,
}

fn has_address(pool: &PoolInfo, address: Ipv4Addr) -> bool {
    let ranges = std::iter::once(&pool.range).chain(&pool.extra_ranges);
    ranges.filter_map(|range| range.parse::<Ipv4Range>().ok()).any(|range| range.contains(address))
}

/// Returns the pool that the customer record names, or else that of the fixed or the last address.
fn pool(snapshot: &Snapshot) -> Option<&PoolInfo> {
    let customer = snapshot.customer.as_ref();
    if let Some(name) = customer.and_then(|customer| customer.pool.as_ref()) {
        return snapshot.pools.iter().find(|pool| pool.name == *name);
    }
    let fixed = customer.and_then(|customer| customer.address);
    let last = snapshot.past.first().map(|session| session.ip_address);
    let address = fixed.or(last)?;
    snapshot.pools.iter().find(|pool| has_address(pool, address))
}

fn access(snapshot: &Snapshot) -> Option<Access> {
    let interface = match snapshot.past.first() {
        Some(session) => &session.interface,
        None => &snapshot.refused.first()?.interface,
    };
    access_of(interface)
}

fn access_of(interface: &str) -> Option<Access> {
    if interface.starts_with("l2tp.") {
        return Some(Access::Tunnel);
    }
    let line: Line = interface.parse().ok()?;
    Some(Access::Port(line.port))
}

/// Returns whether a problem may stop the traffic of a session. Most others only keep subscribers from logging in.
pub(super) fn may_cut_off(problem: &Problem, session: &SubscriberDetail) -> bool {
    use HealthCheck::{Dataplane, Forwarding, L2tp, Ports, Routing};
    if !matches!(problem.check, Forwarding | Ports | Routing | Dataplane | L2tp) {
        return false;
    }
    let access = access_of(&session.access_interface);
    match &problem.affects {
        Affected::Nobody | Affected::RadiusLogins => false,
        Affected::Everybody | Affected::Unknown => true,
        Affected::Group { group } => *group == session.group,
        Affected::Port { group, port, vlans } => {
            let is_on_port = *group == session.group && access == Some(Access::Port(PortId(*port)));
            is_on_port && (vlans.is_empty() || vlans.contains(&session.vlan_outer))
        }
        Affected::Pool { pool } => *pool == session.pool,
        Affected::Tunnels => access == Some(Access::Tunnel),
    }
}

impl<'a> Whereabouts<'a> {
    pub(super) fn of(snapshot: &'a Snapshot) -> Self {
        Self {
            pool: pool(snapshot),
            access: access(snapshot),
            is_local_customer: snapshot.customer.is_some(),
        }
    }

    /// Returns whether the subscriber may be among the `affected`.
    ///
    /// A dead group or port would explain why a subscriber was never seen, so it counts unless the subscriber is known to
    /// be elsewhere. A pool's problem would not: the login attempt would have been seen.
    pub(super) fn may_be_among(&self, affected: &Affected) -> bool {
        match affected {
            Affected::Nobody => false,
            Affected::Everybody | Affected::Unknown => true,
            Affected::Group { group } => self.may_be_in(group),
            Affected::Port { group, port, .. } => {
                let port = Access::Port(PortId(*port));
                self.may_be_in(group) && self.access.is_none_or(|access| access == port)
            }
            Affected::Pool { pool } => self.pool.is_some_and(|own| own.name == *pool),
            Affected::RadiusLogins => !self.is_local_customer,
            Affected::Tunnels => self.access == Some(Access::Tunnel),
        }
    }

    fn may_be_in(&self, group: &str) -> bool {
        self.pool.is_none_or(|pool| pool.group == group)
    }
}
