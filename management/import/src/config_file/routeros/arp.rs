//! Finds allow lists of static ARP entries. An interface with `arp=reply-only` serves only the hosts that have one.

use super::super::site::Reason::Access;
use super::super::site::{Origin, Site};
use crate::syntax::routeros::Command;
use api::ApiError;
use std::collections::BTreeSet;

const ARP: &str = "ip arp";
const MENUS: [&str; 5] =
    [ARP, "interface ethernet", "interface bridge", "interface bonding", "interface vlan"];

#[derive(Default)]
pub(super) struct Arp {
    /// The names of the interfaces that learn no addresses by ARP.
    reply_only: BTreeSet<String>,
    /// The static entries, each with its interface.
    entries: Vec<(Origin, String)>,
}

impl Arp {
    /// Reads a command. Returns whether it is a static entry, which [`Self::finish`] lists.
    pub(super) fn read(
        &mut self,
        command: &Command,
        origin: &Origin,
        site: &mut Site,
    ) -> Result<bool, ApiError> {
        let Some(Ok(mut item)) = command.item(&MENUS, Some(encoding_rs::WINDOWS_1252)) else {
            return Ok(false);
        };
        if item.values.get("disabled").is_some_and(|disabled| disabled == "yes") {
            return Ok(false);
        }
        if item.menu == ARP
            && let Some(interface) = item.values.remove("interface")
        {
            site.count(1)?;
            self.entries.push((origin.clone(), interface));
            return Ok(true);
        }
        if item.values.get("arp").is_some_and(|arp| arp == "reply-only") {
            site.count(1)?;
            // An export selects a port by its default name, and has a `name` only if the port was renamed.
            let name = item.values.remove("name").or(item.values.remove("default-name"));
            if let Some(name) = name.or(item.target) {
                self.reply_only.insert(name);
            }
        }
        Ok(false)
    }

    pub(super) fn finish(&self, site: &mut Site) {
        for (origin, interface) in &self.entries {
            let reason = if self.reply_only.contains(interface) {
                Access(
                    "with `arp=reply-only`, is an allow list, which is not converted: add its hosts as customers",
                )
            } else {
                super::reason(ARP)
            };
            site.skip(origin, reason);
        }
    }
}
