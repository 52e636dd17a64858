//! Configuration keys that wait for a cluster level.
//!
//! An older node cannot read a key that it does not know, and any node may be rolled back until the level is raised.

use super::stored::{self, CONFIRM, Confirm};
use super::tree::Tree;
use api::types::config::path;
use api::types::{Configuration, FieldError};
use model::Collection;
use raft_store::{LEVEL_IPV6_ROUTING, State};
use serde_json::Value;

/// The level that introduced each key, with everything below it. Keys of level 7 and earlier have no row.
///
/// `*` stands for any name or list item, and a last segment `=word` for a new choice of an existing key. A new key must
/// not be serialized while it has its default, or it would be part of every commit.
pub(super) const KEY_LEVELS: &[(&str, u32)] = &[
    ("api.aifw", 8),
    ("bgp", 8),
    ("ddns", 8),
    ("dhcp.first_lease_s", 8),
    ("dhcp.stopped", 8),
    ("dns", 8),
    ("firewall.countries_file", 8),
    ("firewall.max_states", 8),
    ("groups.*.hold_down_s", 8),
    ("groups.*.preempt", 8),
    ("radius.authentication.unsigned_answers", 8),
    ("system.timezone", 8),
    ("time", 8),
    ("updates", 8),
    ("uplinks", 8),
    ("vpn", 8),
    ("dhcp.leases", 9),
    ("firewall.isolate_nat", 9),
    ("policing", 9),
    ("pools.*.nat.extra_blocks", 9),
    ("assignment_log", 9),
    ("plans", 9),
    ("pools.*.extra_ranges", 9),
    ("pools.*.next", 9),
    ("pools.*.on_request", 9),
    ("pools.*.plan", 9),
    ("pools.*.realms", 9),
    ("pools.*.restricted", 9),
    ("pools.*.service_names", 9),
    ("pools.*.vlans", 9),
    ("radius.attributes", 9),
    ("radius.formats", 9),
    ("radius.on_quota", 9),
    ("radius.on_reject", 9),
    ("radius.on_timeout", 9),
    ("radius.reject_plan", 9),
    ("radius.retry_s", 9),
    ("radius.source", 9),
    ("radius.timeout_plan", 9),
    ("walled_garden", 9),
    ("bfd", 9),
    ("bgp.custom", 9),
    ("bgp.neighbors.*.bfd", 9),
    ("bgp.neighbors.*.communities", 9),
    ("bgp.neighbors.*.families", 9),
    ("bgp.neighbors.*.hold_s", 9),
    ("bgp.neighbors.*.interface", 9),
    ("bgp.neighbors.*.local_preference", 9),
    ("bgp.neighbors.*.max_prefixes", 9),
    ("bgp.neighbors.*.multihop", 9),
    ("bgp.neighbors.*.node", 9),
    ("bgp.neighbors.*.source", 9),
    ("dns.rebind_exceptions", 9),
    ("nodes.*.router_id", 9),
    ("ospf", 9),
    ("vpn.open_ports", 9),
    ("mail", 9),
    ("s3_backup", 9),
    ("acme", 9),
    ("ai", 9),
    ("api.tls", 9),
    ("dashboard", 9),
    ("ddns.records.*.provider", 9),
    ("ids", 9),
    ("oauth", 9),
    ("plugins", 9),
    ("proxy", 9),
    ("assignment_log.syslog_framing", 11),
    ("dhcp.customers_only", 11),
    ("dhcp.managed_flag", 11),
    ("dhcp.routed_ipv6_only", 11),
    ("plans.*.additive", 11),
    ("plans.*.line_rate", 11),
    ("plans.*.parameters", 11),
    ("plans.*.quota.start_day", 11),
    ("pools.*.first_packet", 11),
    ("pools.*.line_rate", 11),
    ("pools.*.nat.last_port", 11),
    ("pools.*.pppoe", 11),
    ("pppoe.mtu", 11),
    ("radius.accounting.services", 11),
    ("radius.formats.first_packet_username", 11),
    ("radius.formats.line_rate_kbit", 11),
    ("radius.formats.session_id_in_request", 11),
    ("radius.on_unusable", 11),
    ("l2tp", 12),
    ("limits", 13),
    ("plans.*.guaranteed_down", 13),
    ("plans.*.guaranteed_up", 13),
    ("radius.attributes.*.meaning.=limit", 13),
    ("rate_exempt", 13),
    ("flow_export", 13),
    ("operator_login", 13),
    ("snmp", 13),
];

/// Returns an error for each key that `tree` adds although the cluster is below the key's level. The tree is stored as
/// it is, so a key counts even if it has its default value.
///
/// Builds without this check may have committed such keys. Those in the `running` tree, or in the one that an
/// unconfirmed commit returns to, are accepted: they would otherwise block every commit and the automatic rollback.
pub(super) fn level_errors(tree: &Tree, running: &Tree, state: &State) -> Vec<FieldError> {
    let current = state.level();
    let mut errors = Vec::new();
    for &(pattern, level) in KEY_LEVELS.iter().filter(|(_, level)| *level > current) {
        let mut added = find(tree, pattern);
        if added.is_empty() {
            continue;
        }
        let mut committed = find(running, pattern);
        if let Ok(Some((pending, _))) = stored::load::<Confirm>(state, Collection::Config, CONFIRM)
        {
            committed.extend(find(&pending.previous, pattern));
        }
        added.retain(|place| !committed.contains(place));
        errors.extend(added.into_iter().map(|place| too_early(place, level, current)));
    }
    errors
}

/// Like [`level_errors`], for IPv6 in keys that older nodes read as IPv4.
pub(super) fn ipv6_errors(config: &Configuration, state: &State) -> Vec<FieldError> {
    let places =
        config.ipv6_routing_paths().into_iter().filter(|_| state.level() < LEVEL_IPV6_ROUTING);
    places.map(|place| too_early(place, LEVEL_IPV6_ROUTING, state.level())).collect()
}

fn too_early(place: String, level: u32, current: u32) -> FieldError {
    let message = format!(
        "needs cluster level {level}, and the cluster is at level {current}: finish the upgrade of all nodes first"
    );
    FieldError::new(place, message)
}

/// Returns the paths in `tree` that match a pattern of [`KEY_LEVELS`].
pub(super) fn find(tree: &Tree, pattern: &str) -> Vec<String> {
    let pattern: Vec<&str> = pattern.split('.').collect();
    let mut found = Vec::new();
    walk(tree, &pattern, &[], &mut found);
    found
}

fn walk(tree: &Tree, pattern: &[&str], keys: &[&str], found: &mut Vec<String>) {
    let Some((&segment, rest)) = pattern.split_first() else { return found.push(path(keys)) };
    match tree {
        Tree::Section(_) => {
            let members = tree.members().into_iter().flatten();
            for (key, member) in members.filter(|(key, _)| segment == "*" || segment == &***key) {
                walk(member, rest, &[keys, &[&**key]].concat(), found);
            }
        }
        // Errors name a list as a whole.
        Tree::Value(Value::Array(items)) if segment == "*" => {
            items.iter().for_each(|item| walk(&item.clone().into(), rest, keys, found));
        }
        Tree::Value(Value::String(word)) if segment.strip_prefix('=') == Some(word) => {
            found.push(path(keys));
        }
        Tree::Value(_) => {}
    }
}
