//! Aliases. Ours cannot contain each other, so nested ones are expanded.

use super::error::{FileError, ObjectError};
use super::{Element, Importer, is_enabled, label};
use api::types::config::{Network, path};
use api::types::firewall::{AliasConfig, AliasType, FirewallConfig};
use ipnet::Ipv4Subnets;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const ENTRIES_MAX: usize = 10_000;
/// Maximum number of entries that are read or produced for all aliases, however often they are nested.
pub(super) const WORK_MAX: usize = 300_000;
const PORT_NAMES: [(&str, u16); 14] = [
    ("ftp", 21),
    ("ssh", 22),
    ("telnet", 23),
    ("smtp", 25),
    ("domain", 53),
    ("http", 80),
    ("pop3", 110),
    ("ntp", 123),
    ("imap", 143),
    ("snmp", 161),
    ("https", 443),
    ("submission", 587),
    ("imaps", 993),
    ("pop3s", 995),
];

/// Parses a port's number or a service's name.
fn port_number(text: &str) -> Option<u16> {
    if let Ok(number) = text.parse() {
        return Some(number);
    }
    PORT_NAMES.iter().find(|(name, _)| *name == text).map(|(_, number)| *number)
}

/// Converts a port, a range with `:` or `-`, or a service's name.
pub(super) fn port_range(text: &str) -> Option<String> {
    let (first, last) = text.split_once([':', '-']).unwrap_or((text, text));
    let first = port_number(first)?;
    let last = port_number(last)?;
    Some(if first == last { first.to_string() } else { format!("{first}-{last}") })
}

/// Converts an address, a network, or a range of IPv4 addresses.
fn networks(text: &str) -> Option<Vec<String>> {
    match text.split_once('-') {
        Some((first, last)) => Some(
            Ipv4Subnets::new(first.parse().ok()?, last.parse().ok()?, 0)
                .map(|net| net.to_string())
                .collect(),
        ),
        None if text.contains('/') => Some(vec![Network::from(text).get()?.to_string()]),
        None => Some(vec![Network::from(text).get()?.addr().to_string()]),
    }
}

fn check_work(work: usize) -> Result<(), FileError> {
    if work > WORK_MAX {
        return Err(FileError::TooManyAliasEntries);
    }
    Ok(())
}

/// Returns an alias with the entries of all that it contains. Each entry, and each network of a range, adds one to `work`.
fn expand(
    all: &BTreeMap<&str, &Element>,
    name: &str,
    work: &mut usize,
) -> Result<AliasConfig, ObjectError> {
    let is_ports = all[name].text("type") == "port";
    let mut entries = BTreeSet::new();
    let mut seen = BTreeSet::from([name]);
    let mut pending = vec![all[name]];
    while let Some(alias) = pending.pop() {
        if !["host", "network", "networkgroup", "port"].contains(&alias.text("type")) {
            return Err(ObjectError::AliasType(alias.text("type").to_owned()));
        }
        for entry in alias
            .first_text(&["content", "address"])
            .split([' ', ',', '\r', '\n'])
            .filter(|entry| !entry.is_empty())
        {
            *work += 1;
            check_work(*work)?;
            if let Some((name, nested)) = all.get_key_value(entry) {
                // Each alias is expanded only once, since aliases may contain each other in a cycle.
                if seen.insert(name) && is_enabled(nested) {
                    pending.push(nested);
                }
                continue;
            }
            let converted =
                if is_ports { port_range(entry).map(|range| vec![range]) } else { networks(entry) };
            let Some(converted) = converted else {
                return Err(ObjectError::AliasEntry(entry.to_owned()));
            };
            // The entry itself is counted already, but a range may give several networks.
            *work += converted.len().saturating_sub(1);
            entries.extend(converted);
            if entries.len() > ENTRIES_MAX {
                return Err(ObjectError::AliasTooLarge);
            }
        }
    }

    let alias_type = if is_ports { AliasType::Port } else { AliasType::Network };
    Ok(AliasConfig {
        alias_type,
        entries: Vec::from_iter(entries),
        description: label(all[name]),
        enabled: is_enabled(all[name]),
    })
}

impl Importer<'_> {
    /// Returns the name that an alias gets in Tandem, if the alias is valid there.
    fn alias_name(&self, name: &str, alias: &AliasConfig) -> Result<String, ObjectError> {
        // A different alias of the same name is not replaced, since existing rules must keep their meaning.
        let is_taken = self.config.firewall.aliases.get(name).is_some_and(|ours| ours != alias);
        let ours = if is_taken { format!("{}{name}", super::ID_PREFIX) } else { name.to_owned() };
        let mut firewall = FirewallConfig::default();
        firewall.aliases.insert(ours.clone(), alias.clone());
        self.check(firewall, &[])?;
        Ok(ours)
    }

    /// Imports the aliases, and reports those that are skipped.
    pub(super) fn take_aliases(&mut self) -> Result<(), FileError> {
        let all = self.objects(&["aliases/alias", "OPNsense/Firewall/Alias/aliases/alias"])?;
        let all: BTreeMap<_, _> =
            all.into_iter().map(|alias| (alias.text("name"), alias)).collect();
        if all.len() > FirewallConfig::ITEMS_MAX {
            return Err(FileError::TooManyAliases);
        }

        let mut work = 0;
        for name in all.keys() {
            let taken = expand(&all, name, &mut work)
                .and_then(|alias| Ok((self.alias_name(name, &alias)?, alias)));
            // Any other error skips one alias, but too much work fails the whole import.
            check_work(work)?;
            match taken {
                Ok((ours, alias)) => {
                    self.result.counts.aliases += 1;
                    self.result.changes.insert(path(&["firewall", "aliases", &ours]), json!(alias));
                    self.aliases.insert(name, (ours, alias));
                }
                Err(why) => self.skip(&format!("alias {name}"), &why),
            }
        }
        Ok(())
    }
}
