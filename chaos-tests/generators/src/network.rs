//! The addresses, links and secrets that the generators expect of a lab's network.

use anyhow::Result;
use model::MacAddr;
use std::net::{Ipv4Addr, Ipv6Addr, UdpSocket};

/// The probe target behind the core router.
pub const TARGET: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 1);
/// The IPv6 probe target.
pub const TARGET6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0, 0, 0, 0, 1);
/// Password of every simulated PPPoE user.
pub const PASSWORD: &str = "lab-secret";

/// The namespace of the simulated LAC.
pub const LAC_NAMESPACE: &str = "tdm-c-lac";
/// The address of the simulated LAC.
pub const SIMULATED_LAC: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 2);
/// The secret of every L2TP tunnel.
pub const TUNNEL_SECRET: &str = "tunnel-secret";
/// The interface of `tdm-sub` towards l2tpns.
pub const L2TPNS_LINK: &str = "dsl";
/// The interface of `tdm-sub` towards the hosts behind subscribers.
pub const LAN_LINK: &str = "lan";
/// The MAC address of those hosts' gateway.
pub const LAN_GATEWAY: MacAddr = MacAddr([0x02, 0x6c, 0, 0, 0, 2]);

/// PPP user of subscriber `i`.
#[must_use]
pub fn user_name(i: usize) -> String {
    format!("user{i}@lab")
}

/// Returns a non-blocking socket from an address in [`LAC_NAMESPACE`] to the cluster's L2TP endpoint.
///
/// # Errors
/// Fails if the namespace does not have the address.
pub fn lac_socket(from: Ipv4Addr, lns: Ipv4Addr) -> Result<UdpSocket> {
    let socket = testbed::netns::within(LAC_NAMESPACE, || Ok(UdpSocket::bind((from, 0))?))?;
    socket.connect((lns, model::l2tp::PORT))?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}
