//! The customers that RouterOS's firewall rules block.

use super::super::nat::addresses;
use super::super::pools::{merged, private_block, whole};
use super::super::site::Site;
use super::{Entry, Router};
use model::Ipv4Range;
use std::collections::{BTreeMap, BTreeSet};

/// Properties that do not narrow a rule down. A rule may also spare some destinations, such as a payment page.
fn is_unconditional(property: &str, value: &str) -> bool {
    let is_exception =
        ["dst-address", "dst-address-list"].contains(&property) && value.starts_with('!');
    is_exception
        || ["action", "chain", "jump-target", "log", "log-prefix", "reject-with"]
            .contains(&property)
}

/// Accept rules beyond this number are not considered.
const ACCEPTED_MAX: usize = 1000;

/// Whether a range has a whole block of private addresses. Such a rule is against spoofing, not against debtors.
fn is_bogon(range: Ipv4Range) -> bool {
    private_block(range.first).is_some_and(|block| range.count() >= whole(block).count())
}

/// The rules that may block customers, and the members of the address lists.
#[derive(Default)]
pub(super) struct Blocks {
    /// Each source that a rule without further conditions drops or, with a chain's name, sends there.
    sources: Vec<(Source, Option<String>)>,
    /// The chains that end by dropping everything.
    dropping: BTreeSet<String>,
    members: BTreeMap<String, Vec<Ipv4Range>>,
    /// The sources that the rules so far let out, so that a later rule does not block them.
    accepted: Vec<Ipv4Range>,
    accepted_lists: BTreeSet<String>,
}

enum Source {
    List(String),
    Addresses(Ipv4Range),
    /// Addresses of which an earlier rule may let some out.
    Remaining(Ipv4Range),
}

impl Blocks {
    /// Remembers the sources that an accept rule lets out to any destination.
    fn accept(&mut self, rule: &Entry) -> Option<()> {
        let leads_out = [
            "action",
            "chain",
            "src-address",
            "src-address-list",
            "out-interface",
            "out-interface-list",
        ];
        let is_general = rule.values.keys().all(|property| leads_out.contains(&&**property));
        rule.get("chain").filter(|chain| is_general && *chain == "forward")?;
        if let Some(list) = rule.get("src-address-list") {
            self.accepted_lists.insert(list.to_owned());
        } else if self.accepted.len() < ACCEPTED_MAX {
            self.accepted.push(addresses(rule.get("src-address")?).ok()?);
        }
        Some(())
    }

    /// Returns the addresses that accept rules may let out. RADIUS or a script fills a list that has no members in the file.
    fn allowed(&self) -> Vec<Ipv4Range> {
        let any = vec![whole(ipnet::Ipv4Net::default())];
        let listed =
            self.accepted_lists.iter().flat_map(|list| self.members.get(list).unwrap_or(&any));
        merged(listed.chain(&self.accepted).copied().collect())
    }
}

/// Remembers what a rule may block. Returns `None` if there is nothing.
pub(super) fn read(router: &mut Router, rule: &Entry) -> Option<()> {
    if rule.get("action").is_none_or(|action| action == "accept") {
        return router.blocks.accept(rule);
    }
    let action = rule.get("action").filter(|action| ["drop", "reject", "jump"].contains(action))?;
    let chain = rule.get("chain")?;
    let conditions =
        rule.values.iter().filter(|(property, value)| !is_unconditional(property, value)).count();
    if !["forward", "prerouting"].contains(&chain) {
        let drops_all = action != "jump" && conditions == 0;
        router.blocks.dropping.extend(drops_all.then(|| chain.to_owned()));
        return drops_all.then_some(());
    }
    let source = match rule.get("src-address-list").filter(|list| !list.starts_with('!')) {
        Some(list) => {
            router.blocked_lists.entry(list.to_owned()).or_default();
            Source::List(list.to_owned())
        }
        None => {
            let range = addresses(rule.get("src-address")?).ok()?;
            let is_accepted =
                router.blocks.accepted.iter().any(|accepted| {
                    accepted.contains(range.first) && accepted.contains(range.last)
                });
            let range = Some(range).filter(|range| !is_accepted && !is_bogon(*range))?;
            let Blocks { accepted, accepted_lists, .. } = &router.blocks;
            let is_first = chain != "forward" || (accepted.is_empty() && accepted_lists.is_empty());
            if is_first { Source::Addresses(range) } else { Source::Remaining(range) }
        }
    };
    let target = (action == "jump").then(|| rule.get("jump-target").unwrap_or_default().to_owned());
    router.blocks.sources.extend((conditions == 1).then_some((source, target)));
    Some(())
}

/// Remembers a member of an address list.
pub(super) fn read_member(router: &mut Router, member: &Entry) {
    let range = member.get("address").and_then(|text| addresses(text).ok());
    if let Some((list, range)) = member.get("list").zip(range) {
        router.blocks.members.entry(list.to_owned()).or_default().push(range);
    }
}

/// Marks the lists and networks that are blocked outright, once all rules are known.
pub(super) fn finish(router: &mut Router, site: &mut Site) {
    let allowed = router.blocks.allowed();
    let has_allowed = |range: Ipv4Range| {
        let next = allowed.get(allowed.partition_point(|other| other.last < range.first));
        next.is_some_and(|other| other.overlaps(range))
    };
    let Blocks { sources, dropping, members, .. } = std::mem::take(&mut router.blocks);
    for (source, _) in sources
        .into_iter()
        .filter(|(_, target)| target.as_ref().is_none_or(|chain| dropping.contains(chain)))
    {
        match source {
            Source::List(list) => drop(router.blocked_lists.insert(list, true)),
            Source::Remaining(range) if has_allowed(range) => site.note(format!(
                "The firewall let only some of {range} out, and now all have access. Restrict the other customers, or set their pool's `restricted`."
            )),
            Source::Addresses(range) | Source::Remaining(range) => site.blocked.push(range),
        }
    }
    let blocked =
        members.into_iter().filter(|(list, _)| router.blocked_lists.get(list) == Some(&true));
    // Single addresses are left to the import of customers.
    let is_network = |range: &Ipv4Range| range.count() > 1 && !is_bogon(*range);
    site.blocked.extend(blocked.flat_map(|(_, ranges)| ranges).filter(is_network));
}
