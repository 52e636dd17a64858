//! The settings for one subscriber's router advertisements and DHCPv6.

use super::{Ipv6Access, LINK_PREFERRED_S, LINK_VALID_S, dns};
use crate::access::dhcp::lease_s;
use crate::access::renewal_requests::waker;
use context::settings::running;
use dhcp::nd::RouterConfig;
use dhcp::v6::LinkConfig;
use model::{Ipv6Use, MacAddr, Pool, Session, SessionKind};
use raft_store::State;

/// Returns the URL of the captive portal options, which only a restricted session gets.
fn captive_portal(session: Option<&Session>, state: &State) -> String {
    let restriction = session.and_then(|session| session.policy.restriction);
    restriction.map(|_| running(state).config.walled_garden.api_url.clone()).unwrap_or_default()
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

impl Ipv6Access {
    pub(super) fn link_config(
        &self,
        session: Option<&Session>,
        pool: &Pool,
        state: &State,
    ) -> LinkConfig {
        let ipv6 = pool.ipv6.as_deref();
        let parts = |purpose| ipv6.and_then(|ipv6| ipv6.parts(purpose));
        // An assignment outside the pool is a range of its own.
        let outside = |purpose| {
            let net = session?.ipv6.as_ref()?.get(purpose)?;
            parts(purpose)
                .is_none_or(|parts| !parts.contains(net))
                .then_some(model::Ipv6Subnets { net, len: net.prefix_len() })
        };
        let parts = |purpose| outside(purpose).or(parts(purpose));
        // An IPoE host does not notice the end of its session, and gets its bindings back only by renewing them.
        let given = session
            .filter(|session| !matches!(session.kind, SessionKind::Ppp(_)))
            .and_then(|session| session.authorisation.as_deref());
        let valid_s = lease_s(pool, given).min(pool.lease_s);
        LinkConfig {
            server_id: self.server_id.clone(),
            on_link: parts(Ipv6Use::Address).map(|parts| parts.net),
            is_routed: session.is_some_and(|session| session.station() != session.attachment),
            addresses: parts(Ipv6Use::Address),
            prefixes: parts(Ipv6Use::Delegated),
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
