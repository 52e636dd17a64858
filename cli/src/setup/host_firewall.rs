//! Tells the operator of a joining node how to let the members through the host's firewall.
//!
//! `doctor` cannot do that: a node that the members do not reach never gets the cluster's state, so it runs no checks and
//! accepts no login.

use super::service::tool;
use crate::output;

/// The ports of Raft, the leases and the API in the `bngd.toml` that `setup` writes.
const MEMBER_PORTS: [&str; 3] = ["7400/tcp", "7401/udp", "8443/tcp"];

/// Returns the ports that no rule in the output of `ufw status` opens. A rule for some sources counts as open.
fn closed_in_ufw(status: &str) -> Vec<&'static str> {
    let mut closed = Vec::new();
    for port in MEMBER_PORTS {
        let mut rules = status.lines().filter(|rule| rule.contains("ALLOW"));
        // A rule without a protocol is for both.
        let names_port = |word: &str| word == port || port.split('/').next() == Some(word);
        if !rules.any(|rule| rule.split_whitespace().any(names_port)) {
            closed.push(port);
        }
    }
    closed
}

/// Returns the name of the active firewall, and its commands that open the closed ports.
fn commands() -> Option<(&'static str, Vec<String>)> {
    // ufw translates its status.
    if let Ok(status) = tool("env", &["LC_ALL=C", "ufw", "status"])
        && status.starts_with("Status: active")
    {
        let closed = closed_in_ufw(&status);
        return Some(("ufw", closed.iter().map(|port| format!("ufw allow {port}")).collect()));
    }
    // This fails unless firewalld runs.
    let open = tool("firewall-cmd", &["--list-ports"]).ok()?;
    let mut commands = Vec::new();
    for port in MEMBER_PORTS {
        if !open.split_whitespace().any(|open| open == port) {
            commands.push(format!("firewall-cmd --permanent --add-port={port}"));
        }
    }
    if !commands.is_empty() {
        commands.push("firewall-cmd --reload".to_owned());
    }
    Some(("firewalld", commands))
}

/// Prints the advice, if ufw or firewalld is active and lacks a rule for one of the members' ports.
pub(super) fn advise() {
    let Some((firewall, commands)) = commands() else { return };
    if commands.is_empty() {
        return;
    }
    output::notice(format!(
        "warning: {firewall} is active, and this node works only if the other members reach it. Unless another rule admits them, run `{}`.",
        commands.join(" && ")
    ));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ports_without_a_rule_are_closed() {
        let status = "Status: active\n\nTo        Action  From\n22/tcp    ALLOW   Anywhere\n\
                      7400      ALLOW   10.0.0.0/24\n7401/tcp  ALLOW   Anywhere\n8443/tcp  DENY    Anywhere\n";
        assert_eq!(closed_in_ufw(status), ["7401/udp", "8443/tcp"]);
    }
}
