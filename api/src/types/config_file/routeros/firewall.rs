//! The customers that RouterOS's firewall rules block.

use super::super::nat::addresses;
use super::super::pools::{private_block, whole};
use super::super::site::Site;
use super::{Entry, Router};
use model::Ipv4Range;
use std::collections::BTreeSet;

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
    members: Vec<(String, Ipv4Range)>,
    /// The sources that the rules so far let out, so that a later rule does not block them.
    accepted: Vec<Ipv4Range>,
}

enum Source {
    List(String),
    Addresses(Ipv4Range),
}

/// Returns the sources that an accept rule lets out to any destination.
fn accepted_sources(rule: &Entry) -> Option<Ipv4Range> {
    let leads_out = ["action", "chain", "src-address", "out-interface", "out-interface-list"];
    let is_general = rule.values.keys().all(|property| leads_out.contains(&&**property));
    rule.get("chain").filter(|chain| is_general && *chain == "forward")?;
    addresses(rule.get("src-address")?).ok()
}

/// Remembers what a rule may block. Returns `None` if there is nothing.
pub(super) fn read(router: &mut Router, rule: &Entry) -> Option<()> {
    if rule.get("action").is_none_or(|action| action == "accept") {
        router
            .blocks
            .accepted
            .push(accepted_sources(rule).filter(|_| router.blocks.accepted.len() < ACCEPTED_MAX)?);
        return Some(());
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
            Source::Addresses(Some(range).filter(|range| !is_accepted && !is_bogon(*range))?)
        }
    };
    let target = (action == "jump").then(|| rule.get("jump-target").unwrap_or_default().to_owned());
    router.blocks.sources.extend((conditions == 1).then_some((source, target)));
    Some(())
}

/// Remembers a network in an address list. Single addresses are left to the import of customers.
pub(super) fn read_member(router: &mut Router, member: &Entry) {
    let range = member
        .get("address")
        .and_then(|text| addresses(text).ok())
        .filter(|range| range.count() > 1 && !is_bogon(*range));
    router.blocks.members.extend(member.get("list").map(str::to_owned).zip(range));
}

/// Marks the lists and networks that are blocked outright, once all rules are known.
pub(super) fn finish(router: &mut Router, site: &mut Site) {
    let Blocks { sources, dropping, members, .. } = std::mem::take(&mut router.blocks);
    for (source, _) in sources
        .into_iter()
        .filter(|(_, target)| target.as_ref().is_none_or(|chain| dropping.contains(chain)))
    {
        match source {
            Source::List(list) => drop(router.blocked_lists.insert(list, true)),
            Source::Addresses(range) => site.blocked.push(range),
        }
    }
    let blocked =
        members.into_iter().filter(|(list, _)| router.blocked_lists.get(list) == Some(&true));
    site.blocked.extend(blocked.map(|(_, range)| range));
}
