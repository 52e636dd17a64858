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
    /// The rules that decide by the source alone, in their order.
    rules: Vec<(Source, Action)>,
    /// The chains that end by dropping everything.
    dropping: BTreeSet<String>,
    members: BTreeMap<String, Vec<Ipv4Range>>,
}

enum Source {
    List(String),
    Addresses(Ipv4Range),
}

enum Action {
    /// Lets the source out or, if negated, all others.
    Accept { is_negated: bool },
    /// Drops the source, or sends it to a chain. Accept rules have no say before the forward chain.
    Drop { chain: Option<String>, is_forward: bool },
}

/// The source addresses of an accept rule.
struct Accepted<'a> {
    /// Sorted and merged. `None` for a list without members in the file, which RADIUS or a script fills.
    ranges: Option<&'a [Ipv4Range]>,
    is_negated: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Share {
    Nothing,
    Part,
    All,
}

impl Accepted<'_> {
    fn share_of(&self, range: Ipv4Range) -> Share {
        let Some(ranges) = self.ranges else { return Share::Part };
        let next = ranges.get(ranges.partition_point(|other| other.last < range.first));
        let is_listed = match next.filter(|other| other.overlaps(range)) {
            Some(other) if other.contains(range.first) && other.contains(range.last) => true,
            Some(_) => return Share::Part,
            None => false,
        };
        if is_listed == self.is_negated { Share::Nothing } else { Share::All }
    }
}

impl Blocks {
    /// Remembers the sources that an accept rule lets out to any destination. Returns whether there are any.
    fn accept(&mut self, rule: &Entry) -> bool {
        let leads_out = [
            "action",
            "chain",
            "src-address",
            "src-address-list",
            "out-interface",
            "out-interface-list",
        ];
        let is_general = rule.values.keys().all(|property| leads_out.contains(&&**property));
        if !is_general || rule.get("chain") != Some("forward") {
            return false;
        }

        let list = rule.get("src-address-list");
        let Some(text) = list.or(rule.get("src-address")) else { return false };
        let is_negated = text.starts_with('!');
        let text = text.trim_start_matches('!');
        let source = if list.is_some() {
            Source::List(text.to_owned())
        } else {
            let Ok(range) = addresses(text) else { return false };
            Source::Addresses(range)
        };
        self.rules.push((source, Action::Accept { is_negated }));
        true
    }
}

/// Remembers what a rule may block. Returns `false` if there is nothing.
pub(super) fn read(router: &mut Router, rule: &Entry) -> bool {
    let action = match rule.get("action") {
        // An export omits the default action.
        None | Some("accept") => return router.blocks.accept(rule),
        Some(action @ ("drop" | "reject" | "jump")) => action,
        Some(_) => return false,
    };
    let Some(chain) = rule.get("chain") else { return false };
    let conditions =
        rule.values.iter().filter(|(property, value)| !is_unconditional(property, value)).count();

    // Any other chain matters only as the target of a jump, and only if it drops everything.
    if !["forward", "prerouting"].contains(&chain) {
        let drops_all = action != "jump" && conditions == 0;
        if drops_all {
            router.blocks.dropping.insert(chain.to_owned());
        }
        return drops_all;
    }

    let source = match rule.get("src-address-list").filter(|list| !list.starts_with('!')) {
        Some(list) => {
            router.blocked_lists.entry(list.to_owned()).or_default();
            Source::List(list.to_owned())
        }
        None => match rule.get("src-address").map(addresses) {
            Some(Ok(range)) if !is_bogon(range) => Source::Addresses(range),
            Some(_) | None => return false,
        },
    };
    // A rule blocks outright only if the source is its one condition.
    if conditions == 1 {
        let target = if action == "jump" {
            Some(rule.get("jump-target").unwrap_or_default().to_owned())
        } else {
            None
        };
        let action = Action::Drop { chain: target, is_forward: chain == "forward" };
        router.blocks.rules.push((source, action));
    }
    true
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
    let Blocks { rules, dropping, members } = std::mem::take(&mut router.blocks);
    let lists =
        BTreeMap::from_iter(members.iter().map(|(list, ranges)| (list, merged(ranges.clone()))));
    let mut accepted = Vec::<Accepted<'_>>::new();
    for (source, action) in &rules {
        match (source, action) {
            (_, &Action::Accept { is_negated }) => {
                let ranges = match source {
                    Source::List(list) => lists.get(list).map(Vec::as_slice),
                    Source::Addresses(range) => Some(std::slice::from_ref(range)),
                };
                if accepted.len() < ACCEPTED_MAX {
                    accepted.push(Accepted { ranges, is_negated });
                }
            }
            // A jump blocks nothing unless its chain drops everything.
            (_, Action::Drop { chain: Some(chain), .. }) if !dropping.contains(chain) => {}
            (Source::List(list), Action::Drop { .. }) => {
                router.blocked_lists.insert(list.clone(), true);
            }
            (&Source::Addresses(range), Action::Drop { is_forward, .. }) => {
                // Earlier accept rules may have let some of these addresses out.
                let let_out = if *is_forward {
                    accepted.iter().map(|rule| rule.share_of(range)).max().unwrap_or(Share::Nothing)
                } else {
                    Share::Nothing
                };
                match let_out {
                    Share::Nothing => site.blocked.push(range),
                    Share::Part => site.note(format!(
                        "The firewall let only some of {range} out, and now all have access. Restrict the other customers, or set their pool's `restricted`."
                    )),
                    Share::All => {}
                }
            }
        }
    }
    let blocked =
        members.into_iter().filter(|(list, _)| router.blocked_lists.get(list) == Some(&true));
    // Single addresses are left to the import of customers.
    let is_network = |range: &Ipv4Range| range.count() > 1 && !is_bogon(*range);
    site.blocked.extend(blocked.flat_map(|(_, ranges)| ranges).filter(is_network));
}
