//! The walled garden, which takes the place of the old gateway's blocks and redirects.

use super::pools::merged;
use super::site::Site;
use api::types::Configuration;
use api::types::config::RadiusConfig;
use ipnet::Ipv4Subnets;
use model::Ipv4Range;
use std::collections::BTreeSet;
use std::net::SocketAddrV4;

#[derive(Default)]
pub(super) struct Garden {
    /// The names by which RADIUS blocks a subscriber.
    pub(super) filters: BTreeSet<String>,
    /// The names that RADIUS may send without blocking. As unknown names, they would restrict.
    pub(super) labels: BTreeSet<String>,
    pub(super) allowed: Vec<Ipv4Range>,
    /// The web server to which debtors are redirected.
    pub(super) portal: Option<SocketAddrV4>,
    /// Whether a plan, a pool or a reject restricts subscribers.
    pub(super) has_other_members: bool,
}

/// Returns `old`, followed by those of `new` that it lacks.
fn joined(mut old: Vec<String>, new: impl IntoIterator<Item = String>) -> Vec<String> {
    let known = BTreeSet::from_iter(old.iter().cloned());
    old.extend(new.into_iter().filter(|item| !known.contains(item)));
    old
}

/// Adds the file's filters and destinations to those of the candidate, which may come from another gateway.
pub(super) fn add(site: &mut Site, candidate: &Configuration) {
    let Garden { filters, mut labels, mut allowed, portal, has_other_members } =
        std::mem::take(&mut site.garden);
    let old = &candidate.walled_garden;
    // A name that blocks on another gateway must go on blocking.
    labels.retain(|label| !old.filters.contains(label));
    if !labels.is_empty() && labels.len() <= RadiusConfig::IGNORED_MAX {
        let names = Vec::from_iter(labels.iter().map(String::as_str)).join(", ");
        site.note(format!("These filters block nobody in the file, so RADIUS may send them without effect: {names}."));
        site.require(&["radius", "ignored"], joined(candidate.radius.ignored.clone(), labels));
    }
    if filters.is_empty() && !has_other_members {
        return;
    }
    if !filters.is_empty() {
        let names = Vec::from_iter(filters.iter().map(String::as_str)).join(", ");
        site.note_access(format!(
            "A subscriber is restricted to the walled garden if RADIUS sends one of these filters: {names}."
        ));
        site.require(&["walled_garden", "filters"], joined(old.filters.clone(), filters));
    }

    if let Some(server) = portal {
        allowed.push((*server.ip()).into());
        if old.url.is_empty() {
            let host =
                if server.port() == 80 { server.ip().to_string() } else { server.to_string() };
            site.require(&["walled_garden", "url"], format!("http://{host}/"));
        }
    }
    let ranges = merged(allowed);
    let networks = ranges.iter().flat_map(|range| Ipv4Subnets::new(range.first, range.last, 0));
    let old_networks = old.allowed.iter().map(ToString::to_string).collect();
    let allowed = joined(old_networks, networks.map(|network| network.to_string()));
    if allowed.is_empty() {
        site.note_access(
            "Restricted subscribers reach only DNS. For a payment page, set `walled_garden.url` and `allowed`.",
        );
    } else {
        site.require(&["walled_garden", "allowed"], allowed);
    }
}
