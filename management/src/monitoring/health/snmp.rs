//! The active check of the SNMP settings against this node's addresses and routes.

use super::node;
use api::types::problem::{CheckResult, HealthCheck};
use context::NodeContext;
use context::settings::{lacks_tunnel_to, running};
use services::has_managed_services;
use std::net::{IpAddr, SocketAddr};
use tokio::net::UdpSocket;

/// Looks up the route that a trap from `own` would take. Sends nothing.
async fn route(own: IpAddr, receiver: SocketAddr) -> std::io::Result<()> {
    if own.is_ipv4() != receiver.is_ipv4() {
        return crate::outbound::udp_to(receiver).await.map(drop);
    }
    UdpSocket::bind((own, 0)).await?.connect(receiver).await
}

pub(super) async fn check(context: &NodeContext) -> Vec<CheckResult> {
    let settings = running(&context.store.state());
    let snmp = &settings.config.snmp;
    let node = &context.config.name;
    let own = context.config.raft_addr.ip();
    let mut all = Vec::new();
    if !snmp.enabled || !has_managed_services(context) {
        return all;
    }
    let allowed = snmp.allowed_networks();
    let only_sends_traps = |user| snmp.receivers.values().any(|to| to.user.as_ref() == Some(user));
    let is_polled =
        !allowed.is_empty() || snmp.community.is_some() || !snmp.users.keys().all(only_sends_traps);
    if is_polled && allowed.iter().all(|net| net.addr().is_ipv4() != own.is_ipv4()) {
        all.push(CheckResult::Bad(HealthCheck::Snmp.warning(
            format!("No host can poll {node} by SNMP"),
            format!(
                "Its agent listens on {own}. Add a network of that IP version to snmp.allowed."
            ),
        )));
    }
    for (name, receiver) in &snmp.receivers {
        let Some(address) = receiver.socket() else { continue };
        all.push(match route(own, address).await {
            Ok(()) => CheckResult::Good(format!("there is a route to the trap receiver {name}")),
            Err(_) if lacks_tunnel_to(context, address.ip()) => {
                CheckResult::Unknown(node::behind_tunnel(&format!("trap receiver {name}")))
            }
            Err(error) => CheckResult::Bad(HealthCheck::Snmp.warning(
                format!("{node} cannot send traps to {name}"),
                format!("Cause: {error}. Check the route to {}.", address.ip()),
            )),
        });
    }
    all
}
