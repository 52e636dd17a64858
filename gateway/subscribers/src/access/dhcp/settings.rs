//! The DHCP settings for one client: its pool's, overridden by RADIUS and by the walled garden.
//!
//! The *walled garden* is the few destinations, such as a payment portal, that a *restricted* subscriber can reach.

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
        Self {
            authorisation: session.authorisation.as_deref(),
            address: Some(session.address),
            is_restricted: session.effective.restriction.is_some(),
        }
    }
}

impl DhcpAccess {
    /// Returns the settings with which a pool's server answers a client.
    pub(super) fn config(&self, pool: &Pool, client: Client<'_>, state: &State) -> PoolConfig {
        let dns = client.authorisation.map(|given| &given.answer.dns).filter(|dns| !dns.is_empty());
        let mut cfg = PoolConfig {
            range: pool.range,
            extra_ranges: pool.options.extra_ranges.clone(),
            prefix_len: pool.prefix_len,
            gateway: pool.gateway,
            dns: dns.unwrap_or(&pool.dns).clone(),
            lease_s: lease_s(pool, client.authorisation),
            // A shorter lease time for a new client, if configured.
            first_lease_s: self.first_lease_s,
            mtu: MTU_BYTES,
            domain: String::new(),
            custom_options: self.extras.get(&pool.name).cloned().unwrap_or_default(),
            relays: pool.relays.clone(),
            // Derives the key that authenticates a FORCERENEW from a cluster-wide secret, so any node can send one.
            signer: Some(waker(state)),
        };

        let DhcpSettings { mut gateway, mut prefix_len, .. } =
            client.authorisation.and_then(|given| given.answer.dhcp).unwrap_or_default();
        // RADIUS may assign an address outside all of the cluster's networks. The server then sees a pool with only
        // that address, in the network that RADIUS describes.
        if let Some(address) = client.address
            && !pool.leads_to(address.into())
            && state.is_external(address)
        {
            let network = prefix_len.and_then(|len| Ipv4Net::around(address, len));
            if let Some(network) = network {
                gateway = gateway.or(default_gateway(network, address));
            }
            cfg.range = Ipv4Range { first: address, last: address };
            // The server derives the subnet mask from this length. `take` keeps it from being set again below.
            cfg.prefix_len = prefix_len.take().unwrap_or(32);
            cfg.extra_ranges.clear();
            cfg.gateway = gateway.unwrap_or(pool.gateway);
        }

        // The client's own options replace those of its pool.
        if let Some(gateway) = gateway {
            set_option(&mut cfg, code::ROUTER, gateway.octets().to_vec());
        }
        if let Some(len) = prefix_len {
            let mask = !(u32::MAX >> len);
            set_option(&mut cfg, code::SUBNET_MASK, mask.to_be_bytes().to_vec());
        }
        let running = running(state);
        let portal = &running.config.walled_garden.api_url;
        // A restricted client is given the captive portal's URL, so that its device can show the portal.
        if client.is_restricted && !portal.is_empty() {
            set_option(&mut cfg, CAPTIVE_PORTAL, portal.as_bytes().to_vec());
        }
        cfg
    }
}

/// Returns the first host of a network other than `client`.
fn default_gateway(network: Ipv4Net, client: Ipv4Addr) -> Option<Ipv4Addr> {
    let hosts = [1, 0, 2].map(|n| Ipv4Addr::from_bits(network.address().to_bits() + n));
    hosts.into_iter().find(|host| {
        // A /31 has no network address (RFC 3021).
        let is_host = *host != network.address() || network.prefix_len() == 31;
        is_host && *host != client
    })
}

/// Sets an option for one client. The pool's options are shared, so they are copied first.
fn set_option(cfg: &mut PoolConfig, code: u8, value: Vec<u8>) {
    Arc::make_mut(&mut cfg.custom_options).all.insert(code, value);
}

/// Returns the lease time in seconds: the shorter of Session-Timeout and a lease time from RADIUS, or else the pool's.
pub(in crate::access) fn lease_s(pool: &Pool, authorisation: Option<&Authorisation>) -> u32 {
    let Some(given) = authorisation else { return pool.lease_s };
    let times =
        [given.answer.terms.session_timeout_s, given.answer.dhcp.and_then(|dhcp| dhcp.lease_s)];
    match times.into_iter().flatten().min() {
        Some(lease_s) => lease_s.max(LEASE_S_MIN),
        None => pool.lease_s,
    }
}
