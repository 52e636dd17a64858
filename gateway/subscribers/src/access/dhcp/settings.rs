//! The DHCP settings for one client: its pool's, overridden by RADIUS and by the walled garden.

use super::{DhcpAccess, LEASE_S_MIN};
use crate::access::renewal_requests::waker;
use context::settings::running;
use dhcp::PoolConfig;
use dhcp::wire::code;
use model::{Authorisation, DhcpSettings, Ipv4Net, Ipv4Range, Pool};
use raft_store::State;
use std::net::Ipv4Addr;
use std::sync::Arc;

const MTU_BYTES: u16 = 1500;
/// The option with the captive portal API. RFC 8910 §2.1.
const CAPTIVE_PORTAL: u8 = 114;

/// A client's own settings, which override those of its pool.
#[derive(Clone, Copy, Default)]
pub(super) struct Client<'a> {
    pub(super) authorisation: Option<&'a Authorisation>,
    /// Its address, if that is already known.
    pub(super) address: Option<Ipv4Addr>,
    pub(super) is_restricted: bool,
}

impl<'a> From<&'a model::Session> for Client<'a> {
    fn from(session: &'a model::Session) -> Self {
        let (authorisation, is_restricted) =
            (session.authorisation.as_deref(), session.policy.restriction.is_some());
        Self { authorisation, address: Some(session.address), is_restricted }
    }
}

impl DhcpAccess {
    /// Returns the settings with which a pool's server answers a client.
    pub(super) fn config(&self, pool: &Pool, client: Client<'_>, state: &State) -> PoolConfig {
        let dns = client.authorisation.map(|given| &given.dns).filter(|dns| !dns.is_empty());
        let mut cfg = PoolConfig {
            range: pool.range,
            extra_ranges: pool.options.extra_ranges.clone(),
            prefix_len: pool.prefix_len,
            gateway: pool.gateway,
            dns: dns.unwrap_or(&pool.dns).clone(),
            lease_s: lease_s(pool, client.authorisation),
            first_lease_s: self.first_lease_s,
            mtu: MTU_BYTES,
            domain: String::new(),
            custom_options: self.extras.get(&pool.name).cloned().unwrap_or_default(),
            relays: pool.relays.clone(),
            signer: Some(waker(state)),
        };
        let DhcpSettings { mut gateway, mut prefix_len, .. } =
            client.authorisation.and_then(|given| given.dhcp).unwrap_or_default();
        if let Some(address) = client
            .address
            .filter(|address| !pool.leads_to((*address).into()) && state.is_external(*address))
        {
            let network = prefix_len.and_then(|len| Ipv4Net::around(address, len));
            let hosts = network
                .into_iter()
                .flat_map(|net| [1, 0, 2].map(|n| (net, net.address().to_bits() + n)));
            let mut hosts = hosts.map(|(net, bits)| (net, Ipv4Addr::from_bits(bits)));
            // The first host of its network. A /31 has no network address (RFC 3021).
            let is_router = |(net, host): &(Ipv4Net, Ipv4Addr)| {
                *host != address && (*host != net.address() || net.prefix_len() == 31)
            };
            gateway = gateway.or(hosts.find(is_router).map(|(_, host)| host));
            (cfg.range, cfg.prefix_len) =
                (Ipv4Range { first: address, last: address }, prefix_len.take().unwrap_or(32));
            cfg.extra_ranges.clear();
            cfg.gateway = gateway.unwrap_or(pool.gateway);
        }
        let running = running(state);
        let portal = Some(&running.config.walled_garden.api_url)
            .filter(|url| client.is_restricted && !url.is_empty());
        let options = [
            (code::ROUTER, gateway.map(|gateway| gateway.octets().to_vec())),
            (code::SUBNET_MASK, prefix_len.map(|len| (!(u32::MAX >> len)).to_be_bytes().to_vec())),
            (CAPTIVE_PORTAL, portal.map(|url| url.as_bytes().to_vec())),
        ];
        for (code, value) in options.into_iter().filter_map(|(code, value)| Some((code, value?))) {
            Arc::make_mut(&mut cfg.custom_options).all.insert(code, value);
        }
        cfg
    }
}

/// Returns the lease time in seconds: the shorter of Session-Timeout and a lease time from RADIUS, or else the pool's.
pub(in crate::access) fn lease_s(pool: &Pool, authorisation: Option<&Authorisation>) -> u32 {
    let given = authorisation.into_iter().flat_map(|given| {
        [given.terms.session_timeout_s, given.dhcp.and_then(|dhcp| dhcp.lease_s)]
    });
    given.flatten().min().map_or(pool.lease_s, |lease_s| lease_s.max(LEASE_S_MIN))
}
