//! Reads a VyOS configuration, in the syntax of releases 1.2 to 1.5.

mod administration;
mod firewall;
mod nat;
mod server;

use super::site::Reason::Other;
use super::site::{
    FIREWALL, OTHER_SUBJECT, Origin, PORT, QUEUE, ROUTING, Reason, Site, TUNNEL, keyword,
};
use crate::syntax::vyos::{LNS, Statement, statements, user};
use api::ApiError;
use api::types::config::ServiceName;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

fn words(path: &[String]) -> Vec<&str> {
    path.iter().map(String::as_str).collect()
}

/// Returns the origin of a statement whose first `keys` words are the names of settings. Later ones may be values.
fn origin(statement: &Statement, keys: usize) -> Origin {
    let names = Vec::from_iter(
        statement.path.iter().take(keys).map(|word| if word == LNS { LNS } else { keyword(word) }),
    );
    Origin { line: statement.line, setting: names.join(" ") }
}

/// Returns the number of words that name a statement outside the servers and NAT, and why it is not taken.
fn other(path: &[&str]) -> (usize, Reason) {
    match path {
        [] => (0, Other("sets nothing")),
        ["interfaces", ..] => (1, PORT),
        ["protocols" | "policy" | "vrf", ..] => (1, ROUTING),
        ["qos" | "traffic-policy", ..] => (1, QUEUE),
        ["firewall" | "zone-policy", ..] => (1, FIREWALL),
        ["nat" | "nat66", ..] => (2, Other("only source NAT is converted: see `firewall.nat`")),
        ["vpn", "l2tp", ..] => (2, Other("L2TP over IPsec is not supported")),
        ["vpn", "pptp" | "sstp", ..] => (2, TUNNEL),
        ["dhcp-server" | "dhcpv6-server", ..] => {
            (1, Other("is not the IPoE server: add a pool if it serves subscribers"))
        }
        _ => (1, OTHER_SUBJECT),
    }
}

pub(super) fn read(text: &str, site: &mut Site) -> Result<(), ApiError> {
    let mut pppoe = Vec::new();
    let mut lns = Vec::new();
    let mut ipoe = Vec::new();
    let mut nat = Vec::new();
    let mut firewall = Vec::new();
    let mut groups = firewall::Groups::default();
    let mut administration = Vec::new();
    let mut customers = BTreeSet::new();
    for statement in statements(text) {
        let statement = statement?;
        let path = words(&statement.path);
        if let Some((name, setting)) = user(&path) {
            customers.insert(name.to_owned());
            if let ["static-ip", address] = setting
                && let Ok(address) = address.parse::<Ipv4Addr>()
            {
                site.fixed.insert(address);
            }
            continue;
        }
        let list = match path[..] {
            ["pppoe-server", ..] => &mut pppoe,
            [LNS, ..] => &mut lns,
            ["ipoe-server", ..] => &mut ipoe,
            ["nat", "source" | "cgnat", ..] => &mut nat,
            _ if firewall::is_in_rule_set(&path) => &mut firewall,
            _ if administration::keys(&path).is_some() => &mut administration,
            _ => {
                groups.add(&path);
                let (keys, reason) = other(&path);
                site.skip(&origin(&statement, keys), reason);
                continue;
            }
        };
        site.count(path.len())?;
        list.push(statement);
    }
    site.customers = customers.len();
    server::read(site, ServiceName::Pppoe, &pppoe);
    server::read(site, ServiceName::Pppoe, &lns);
    server::read(site, ServiceName::Dhcp, &ipoe);
    nat::read(site, &nat);
    firewall::read(site, &firewall, groups);
    administration::read(site, &administration);
    Ok(())
}
