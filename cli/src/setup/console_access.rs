//! Chooses `api.allowed` for a new gateway: closed to the Internet, open to the operator.

use super::error::AnswerError;
use super::host::Host;
use super::operator::{self, Connection};
use super::prompt::items;
use api::types::config::ApiConfig;
use ipnet::IpNet;
use serde_json::Value;
use std::net::{IpAddr, Ipv4Addr};

/// Parses the value of `--allow`.
pub(super) fn parse(answer: &str) -> Result<Vec<IpNet>, AnswerError> {
    if answer == "any" {
        return Ok(ApiConfig::ALL_NETWORKS.into());
    }
    let mut networks = Vec::new();
    for text in items(answer) {
        let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        let network: IpNet = network.map_err(|_| AnswerError::NotNetwork(text.to_owned()))?;
        networks.push(network.trunc());
    }
    if networks.is_empty() {
        return Err(AnswerError::NotNetwork(format!("{answer:?}")));
    }
    Ok(networks)
}

/// Returns whether an address is private (RFC 1918, RFC 4193).
fn is_private(address: IpAddr) -> bool {
    ApiConfig::PRIVATE_NETWORKS.iter().any(|network| network.contains(&address))
}

/// Returns the management network and the operator's address. `console` is the address that the console listens on.
pub(super) fn default_networks(host: &Host, uplink: &str, console: IpAddr) -> Vec<IpNet> {
    let mut networks = Vec::new();
    // The neighbours on a public uplink may be the provider's other customers.
    let is_on_uplink = host.link(uplink).is_ok_and(|link| link.has(console));
    if !is_on_uplink || is_private(console) {
        networks.extend(host.network_of(console));
    }
    // Only this connection has logged in for certain. Others to the SSH port may be guessing passwords.
    if let Some(ssh) = host.ssh
        && !networks.iter().any(|network| network.contains(&ssh.remote))
    {
        networks.push(ssh.remote.into());
    }
    // An empty list would admit all private networks.
    if networks.is_empty() {
        networks.push(IpAddr::from(Ipv4Addr::LOCALHOST).into());
    }
    networks
}

/// Returns a warning if `networks` leave out the host from which the operator has come by SSH. The daemon cannot tell,
/// since it sees only `bngctl` on loopback.
pub(super) fn lockout_warning(networks: &[IpNet], ssh: Option<Connection>) -> Option<String> {
    let remote = ssh?.remote;
    let is_allowed = networks.iter().any(|network| network.contains(&remote));
    if is_allowed || remote.is_loopback() {
        return None;
    }
    Some(format!(
        "warning: api.allowed: lacks {remote}, from which you are logged in by SSH, so the console is closed to that host"
    ))
}

/// Returns the networks that a value of `api.allowed` admits.
pub(super) fn networks_of(allowed: &Value) -> Vec<IpNet> {
    let allowed = serde_json::from_value(allowed.clone()).unwrap_or_default();
    ApiConfig { allowed, ..ApiConfig::default() }.allowed_networks()
}

/// Like [`lockout_warning`], for a new value of `api.allowed` in the configuration.
pub(crate) fn commit_warning(allowed: &Value) -> Option<String> {
    lockout_warning(&networks_of(allowed), operator::ssh_connection())
}

/// Says who may connect, and how to change that.
pub(super) fn note(networks: &[IpNet]) -> String {
    if networks == ApiConfig::ALL_NETWORKS {
        return "The console and the API accept connections from anywhere.".to_owned();
    }
    let list = Vec::from_iter(networks.iter().map(ToString::to_string)).join(", ");
    format!(
        "The console and the API accept connections only from {list} and from the nodes. To admit others, change `api.allowed` with `bngctl config`."
    )
}
