//! The customers that RouterOS's firewall rules block.

use super::super::nat::addresses;
use super::super::site::Site;
use super::{Entry, Router};

/// Properties that do not narrow a rule down. A rule may also spare some destinations, such as a payment page.
fn is_unconditional(property: &str, value: &str) -> bool {
    let is_exception =
        ["dst-address", "dst-address-list"].contains(&property) && value.starts_with('!');
    is_exception || ["action", "chain", "log", "log-prefix", "reject-with"].contains(&property)
}

/// Remembers the address list or the network that a rule may block. Returns `None` if there is none.
pub(super) fn read(router: &mut Router, site: &mut Site, rule: &Entry) -> Option<()> {
    let action = rule.get("action").filter(|action| ["drop", "reject", "jump"].contains(action))?;
    rule.get("chain").filter(|chain| ["forward", "prerouting"].contains(chain))?;
    let conditions =
        rule.values.iter().filter(|(property, value)| !is_unconditional(property, value));
    let is_outright = action != "jump" && conditions.count() == 1;
    if let Some(list) = rule.get("src-address-list").filter(|list| !list.starts_with('!')) {
        *router.blocked_lists.entry(list.to_owned()).or_default() |= is_outright;
    } else {
        site.blocked.push(addresses(rule.get("src-address").filter(|_| is_outright)?).ok()?);
    }
    Some(())
}
