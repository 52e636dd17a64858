//! The settings for one subscriber's router advertisements and DHCPv6.

use super::{Ipv6Access, LINK_PREFERRED_S, LINK_VALID_S, dns};
use crate::access::dhcp::lease_s;
use crate::access::renewal_requests::waker;
use context::settings::running;
use dhcp::nd::RouterConfig;
use dhcp::v6::LinkConfig;
use model::{Ipv6Subnets, Ipv6Use, MacAddr, Pool, Session, SessionKind};
use raft_store::State;

/// Returns the URL of the captive portal options, which only a restricted session gets.
fn captive_portal(session: Option<&Session>, state: &State) -> String {
    let is_restricted = session.is_some_and(|session| session.effective.restriction.is_some());
    if is_restricted { running(state).config.walled_garden.api_url.clone() } else { String::new() }
}

/// Returns the router advertisement settings for a subscriber.
pub(super) fn router_config(
    session: &Session,
    pool: &Pool,
    vmac: MacAddr,
    state: &State,
) -> RouterConfig {
    let ipv6 = pool.ipv6.as_deref();
    RouterConfig {
        mac: match session.kind {
            SessionKind::Ppp(_) => None,
            SessionKind::Dhcp(_) | SessionKind::Static(_) => Some(vmac),
        },
        // The M flag makes the host ask DHCPv6 for an address. Some routers ask for no prefix without it.
        managed: ipv6.is_some_and(|ipv6| ipv6.addresses.is_some())
            || running(state).config.dhcp.managed_flag
            || session.ipv6.as_ref().is_some_and(|own| own.address.is_some()),
        preferred_s: LINK_PREFERRED_S,
        valid_s: LINK_VALID_S,
        dns: dns(Some(session), pool),
        captive_portal: captive_portal(Some(session), state),
        ..RouterConfig::new(vmac.link_local())
    }
}

/// Returns the range from which a session gets its address or prefix. An assignment outside the pool is a range of its
/// own.
fn range_of(session: Option<&Session>, pool: &Pool, purpose: Ipv6Use) -> Option<Ipv6Subnets> {
    let of_pool = pool.ipv6.as_deref().and_then(|ipv6| ipv6.parts(purpose));
    let assigned = session.and_then(|session| session.ipv6.as_ref()?.get(purpose));
    if let Some(net) = assigned
        && of_pool.as_ref().is_none_or(|parts| !parts.contains(net))
    {
        return Some(Ipv6Subnets { net, len: net.prefix_len() });
    }
    of_pool
}

impl Ipv6Access {
    /// Returns the settings with which a pool's DHCPv6 server answers a subscriber.
    pub(super) fn link_config(
        &self,
        session: Option<&Session>,
        pool: &Pool,
        state: &State,
    ) -> LinkConfig {
        // An IPoE host does not notice the end of its session, and gets its bindings back only by renewing them. So its
        // lifetimes must not exceed the time that RADIUS has given.
        let given = session
            .filter(|session| !matches!(session.kind, SessionKind::Ppp(_)))
            .and_then(|session| session.authorisation.as_deref());
        let valid_s = lease_s(pool, given).min(pool.lease_s);
        LinkConfig {
            server_id: self.server_id.clone(),
            on_link: range_of(session, pool, Ipv6Use::Address).map(|parts| parts.net),
            is_routed: session.is_some_and(|session| session.station() != session.attachment),
            addresses: range_of(session, pool, Ipv6Use::Address),
            prefixes: range_of(session, pool, Ipv6Use::Delegated),
            preferred_s: valid_s - valid_s / 5,
            valid_s,
            dns: dns(session, pool),
            captive_portal: captive_portal(session, state),
            domain: String::new(),
            rapid_commit: true,
            signer: Some(waker(state)),
        }
    }
}
