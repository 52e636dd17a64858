//! Finds the subscribers whom RouterOS's firewall takes offline, and puts them in the walled garden.
//!
//! A rule concerns access if it stops, redirects or diverts much of the traffic of some subscribers: of a list that
//! RADIUS or a profile fills, or of a part of the pools. Rules for the router's own traffic, for single ports, for
//! connection states or for other hosts do not.

mod accepted;
mod chains;
mod exceptions;
mod lists;
mod marks;
mod rule;
mod uplinks;

use super::super::pools::{POOLS_MAX, is_within, merged};
use super::super::site::Reason::{Access, Other};
use super::super::site::{FIREWALL, ROUTING, Reason, Site};
use super::super::subscribers::{Subscribers, is_bogon};
use super::Entry;
use accepted::{Accepted, Share};
use chains::{Chains, Effect, combined};
pub(super) use lists::Lists;
use model::Ipv4Range;
use model::private_block;
pub(super) use rule::Table;
use rule::{Action, Chain, Hosts, Rule, Selector, Traffic};
use std::collections::{BTreeMap, BTreeSet};
use uplinks::{Entrance, Exit, Uplinks};

const UNCLEAR: Reason = Access(
    "stops or redirects a part of some subscribers' traffic, which now passes. For debtors, see `walled_garden`",
);
const DIVERTED: Reason = Access(
    "sends some subscribers' traffic another way. If that blocked them, they now have access: see `walled_garden`",
);
const DOWNLOADS: Reason = Access(
    "stops the traffic towards some hosts. If they are debtors, they now have access: see `walled_garden`",
);
const INTERFACE_LIST: Reason = Access(
    "singles out the interface list of a PPP profile, whose subscribers now have the same access as others: for debtors, set the plan's `restricted`",
);
const SOME_ADDRESSES: Reason = Access(
    "blocks addresses that are no whole pool, and these now have access: restrict their customers, or add a `restricted` pool",
);
const ALLOW_LIST: Reason = Access(
    "let only some subscribers out, and now all have access: restrict the others, or set their pool's `restricted`",
);
const ONE_SUBSCRIBER: Reason =
    Access("blocks a subscriber who now has access: use `bngctl subscriber restrict`");
const UNFILLED_LIST: Reason = Access(
    "blocks a list that a script or a billing system fills, so its members now have access: use `bngctl subscriber restrict`",
);
const FILTER_CHAINS: Reason = Access(
    "applies the chain that a Filter-Id names: add the names that block to `walled_garden.filters`",
);
const DESTINATION_NAT: Reason = Other("only source NAT is converted: see `firewall.nat`");

/// What becomes of a rule.
#[derive(Clone, Copy)]
enum Outcome {
    /// It takes no subscriber offline.
    Unrelated,
    /// The walled garden does its work.
    Converted,
    Lost(Reason),
}

impl Outcome {
    /// Returns the outcome of a rule that has both.
    fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Lost(_), _) | (_, Self::Unrelated) => self,
            _ => other,
        }
    }
}

/// A report has only this much of a list's name.
const NAME_CHARS_MAX: usize = 63;

/// Returns the reason for a rule that concerns access, with the name of the rule's list.
pub(super) fn naming(list: Option<&str>, reason: Reason) -> Reason<String> {
    let (Access(text) | Other(text)) = reason;
    match list {
        Some(list) => {
            let name = String::from_iter(list.chars().take(NAME_CHARS_MAX));
            Access(format!("the rule for the list {name:?} {text}"))
        }
        None => Access(text.to_owned()),
    }
}

#[derive(Default)]
pub(super) struct Firewall {
    rules: Vec<Rule>,
    pub(super) lists: Lists,
    /// `lists` with their ranges sorted and joined.
    merged_lists: Lists,
    /// What all rules together do to each list's members.
    effects: BTreeMap<String, Effect>,
    /// The lists to which PPP profiles add their subscribers.
    assigned: BTreeSet<String>,
    /// The interface lists of the PPP profiles. `None` stands for the profiles without one.
    interface_lists: BTreeSet<Option<String>>,
    /// The lists that the firewall fills itself, with port scanners and the like.
    detected: BTreeSet<String>,
}

impl Firewall {
    /// Reads the rules. `source_nat` has the rules whose outgoing interfaces lead to the Internet.
    pub(super) fn read(&mut self, entries: &[(Table, Entry)], source_nat: &[Entry]) {
        let uplinks = Uplinks::of(source_nat);
        self.rules =
            entries.iter().map(|(table, entry)| Rule::read(*table, entry, &uplinks)).collect();
        marks::resolve(&mut self.rules);
        self.merged_lists = self.lists.merged();

        let chains = Chains::of(&self.rules);
        let mut accepted = Accepted::default();
        let mut effects = BTreeMap::<&String, BTreeSet<Effect>>::new();
        for rule in &self.rules {
            if let Action::AddToList(list) = &rule.action {
                self.detected.insert(list.clone());
            }
            if let Selector::Only(Hosts::List(list)) = &rule.source
                && let Some(effect) = chains.effect(rule)
                && !accepted.hides(rule)
            {
                let effect = accepted.remaining(rule, effect, &self.merged_lists);
                effects.entry(list).or_default().insert(effect);
            }
            accepted.add(rule);
        }
        for (list, effects) in effects {
            if let Some(effect) = combined(&effects) {
                self.effects.insert(list.clone(), effect);
            }
        }
    }

    /// Records the interface list to which a PPP profile adds its subscribers, or that it has none.
    pub(super) fn assign_interfaces(&mut self, list: Option<&str>) {
        self.interface_lists.insert(list.map(str::to_owned));
    }

    /// Whether a rule names an interface list that some profiles have, and others lack.
    fn names_interfaces_of_some(&self, rule: &Rule) -> bool {
        self.interface_lists.len() > 1
            && rule
                .interface_lists
                .iter()
                .any(|list| self.interface_lists.contains(&Some(list.clone())))
    }

    /// Whether a profile, RADIUS or a billing system may add subscribers to a list.
    fn is_filled_elsewhere(&self, list: &str) -> bool {
        self.assigned.contains(list) || (self.lists.is_empty(list) && !self.detected.contains(list))
    }

    /// Whether a list may have some subscribers, and lack others.
    pub(super) fn list_singles_out(&self, list: &str, subscribers: &Subscribers) -> bool {
        self.is_filled_elsewhere(list)
            || subscribers.are_divided_by(self.merged_lists.members(list))
    }

    /// Records that a PPP profile adds its subscribers to a list. Returns whether that makes them debtors.
    pub(super) fn assign(&mut self, list: &str, is_default_profile: bool) -> bool {
        self.assigned.insert(list.to_owned());
        let Some(effect) = self.effects.get_mut(list) else { return false };
        // A redirect of everybody is more likely a transparent proxy than a payment page.
        if is_default_profile && *effect == Effect::Redirects {
            *effect = Effect::Unclear;
        }
        *effect >= Effect::Redirects
    }

    /// Returns the lists that RADIUS may name, and in which no rule takes anything from a subscriber.
    fn harmless_lists(&self, outcomes: &[Outcome]) -> BTreeSet<String> {
        let mut named = BTreeSet::new();
        let mut doubtful = BTreeSet::new();
        for (rule, outcome) in self.rules.iter().zip(outcomes) {
            let Some(list) = rule.list() else { continue };
            if !matches!(outcome, Outcome::Unrelated) || self.effects.contains_key(list) {
                doubtful.insert(list);
            } else if matches!(rule.source, Selector::Only(Hosts::List(_)))
                && self.is_filled_elsewhere(list)
            {
                named.insert(list);
            }
        }
        named.difference(&doubtful).map(|list| (*list).to_owned()).collect()
    }

    /// Converts or lists each rule, once the pools are known.
    pub(super) fn finish(&self, site: &mut Site) {
        let chains = Chains::of(&self.rules);
        let mut judge = Judge::new(self, site);
        let mut outcomes = Vec::new();
        for rule in &self.rules {
            let calls_filter_chains = matches!(&rule.action, Action::Jump(to) if to.name == "ppp");
            let outcome = match chains.effect(rule) {
                Some(effect) => judge.rule(rule, effect),
                None if calls_filter_chains && judge.uses_radius => Outcome::Lost(FILTER_CHAINS),
                None if chains.is_reached(&rule.chain) => judge.download(rule),
                None => Outcome::Unrelated,
            };
            outcomes.push(outcome);
            judge.accepted.add(rule);
        }

        // Only now is it known which lists have become filters, so that their other rules no longer matter.
        for (rule, outcome) in self.rules.iter().zip(&mut outcomes) {
            if matches!(outcome, Outcome::Unrelated) {
                *outcome = judge.by_whom_it_names(rule, &chains);
            }
        }

        // Several rules together may cover a pool, so only now is it known which pools are blocked as a whole.
        let Judge { blocked, filters, has_blocked_customers, .. } = judge;
        let all = merged(blocked.iter().map(|(range, _)| *range).collect());
        let open = Vec::from_iter(
            site.pools
                .iter()
                .take(POOLS_MAX)
                .filter(|pool| !pool.ranges.iter().all(|range| is_within(&all, *range))),
        );
        let in_open_pools =
            blocked.iter().filter(|(range, _)| open.iter().any(|pool| pool.overlaps(*range)));
        let lost_lines = BTreeSet::from_iter(in_open_pools.map(|(_, line)| *line));
        site.blocked = all;
        if filters.iter().any(|list| !self.assigned.contains(list)) {
            site.note_access("A billing system that fills address lists through RouterOS's API must send Mikrotik-Address-List instead.");
        }
        if site.uses_radius() {
            site.garden.labels.extend(self.harmless_lists(&outcomes));
        }
        site.garden.filters.extend(filters);
        if has_blocked_customers {
            site.note_access(
                "The firewall blocks some of the file's customers by their fixed address. The customer import asks for their state.",
            );
        }

        let mut converted = Vec::new();
        for (rule, outcome) in self.rules.iter().zip(&mut outcomes) {
            if lost_lines.contains(&rule.origin.line) {
                *outcome = Outcome::Lost(SOME_ADDRESSES);
            } else if matches!(outcome, Outcome::Converted) && rule.chain.table.can_block() {
                converted.push(rule);
            }
        }
        let exceptions = exceptions::add(site, &self.rules, &converted, &self.lists);
        for (rule, outcome) in self.rules.iter().zip(outcomes) {
            match outcome {
                Outcome::Lost(reason) => site.skip(&rule.origin, naming(rule.list(), reason)),
                Outcome::Converted => {}
                Outcome::Unrelated if exceptions.contains(&rule.origin.line) => {}
                Outcome::Unrelated if rule.chain.table == Table::Nat => {
                    site.skip(&rule.origin, DESTINATION_NAT);
                }
                Outcome::Unrelated if rule.chain.table == Table::Routing => {
                    site.skip(&rule.origin, ROUTING)
                }
                Outcome::Unrelated => site.skip(&rule.origin, FIREWALL),
            }
        }
    }
}

/// Judges the blocking rules in their order.
struct Judge<'a> {
    firewall: &'a Firewall,
    site: &'a Site,
    uses_radius: bool,
    subscribers: Subscribers,
    /// The chains that end by dropping whatever no rule has accepted.
    closed_chains: BTreeSet<&'a Chain>,
    accepted: Accepted<'a>,
    /// The outcome for each list, which is the same for all its rules.
    judged_lists: BTreeMap<&'a str, Outcome>,
    /// The dropped addresses in pools, each with the line of its rule.
    blocked: Vec<(Ipv4Range, u64)>,
    filters: BTreeSet<String>,
    has_blocked_customers: bool,
}

impl<'a> Judge<'a> {
    fn new(firewall: &'a Firewall, site: &'a Site) -> Self {
        let mut closed_chains = BTreeSet::new();
        for rule in &firewall.rules {
            if rule.action == Action::Drop && rule.source == Selector::Any && rule.is_general() {
                closed_chains.insert(&rule.chain);
            }
        }
        Self {
            firewall,
            site,
            uses_radius: site.uses_radius(),
            subscribers: Subscribers::of(site, &site.pools),
            closed_chains,
            accepted: Accepted::default(),
            judged_lists: BTreeMap::new(),
            blocked: Vec::new(),
            filters: BTreeSet::new(),
            has_blocked_customers: false,
        }
    }

    fn rule(&mut self, rule: &'a Rule, effect: Effect) -> Outcome {
        if self.accepted.hides(rule) {
            return Outcome::Unrelated;
        }
        let effect = self.accepted.remaining(rule, effect, &self.firewall.merged_lists);
        match &rule.source {
            Selector::Only(Hosts::Subscriber) if effect == Effect::Diverts => {
                Outcome::Lost(DIVERTED)
            }
            Selector::Only(Hosts::Range(range)) if self.spares_internet(rule, *range) => {
                Outcome::Unrelated
            }
            Selector::Only(Hosts::Subscriber) => Outcome::Lost(ONE_SUBSCRIBER),
            Selector::Only(Hosts::Range(range)) => self.range(rule, *range, effect),
            Selector::Only(hosts @ Hosts::List(list)) => {
                if let Some(outcome) = self.judged_lists.get(list.as_str()) {
                    return *outcome;
                }
                let outcome = self.list(rule, list, hosts);
                self.judged_lists.insert(list, outcome);
                outcome
            }
            Selector::Except(_) | Selector::Any => self.all_others(rule),
        }
    }

    /// Whether a rule's interfaces show that it leaves the subscribers in `range` their way to the Internet.
    fn spares_internet(&self, rule: &Rule, range: Ipv4Range) -> bool {
        // PPP subscribers arrive on interfaces of their own, so their addresses on a port are spoofed.
        if rule.entrance == Entrance::Port
            && range.count() > 1
            && self.subscribers.is_only_in_ppp_pools(range)
        {
            return true;
        }
        // An interface that is closed to all subscribers, and is no known uplink, leads to the operator's own hosts.
        let is_for_all = self.subscribers.are_all_in(&[range]);
        match rule.exit {
            Exit::Untranslated => is_for_all || private_block(range.first).is_some(),
            Exit::Unknown => is_for_all,
            Exit::Internet | Exit::OneOfSeveralUplinks => false,
        }
    }

    /// Judges a rule that does not block its sources by its form, but may still be meant for debtors.
    fn by_whom_it_names(&self, rule: &Rule, chains: &Chains<'_>) -> Outcome {
        let firewall = self.firewall;
        let may_stop = chains.may_stop(rule);
        let admits_only_these = rule.action == Action::Accept
            && chains.is_reached(&rule.chain)
            && self.closed_chains.contains(&rule.chain);
        let is_for_internet = rule.traffic >= Traffic::Much
            && !matches!(rule.destination, Selector::Only(_))
            && rule.exit != Exit::Untranslated;
        if (may_stop || admits_only_these)
            && is_for_internet
            && firewall.names_interfaces_of_some(rule)
        {
            return Outcome::Lost(INTERFACE_LIST);
        }
        if !may_stop || rule.list().is_some_and(|list| self.filters.contains(list)) {
            return Outcome::Unrelated;
        }

        // A subscriber without DNS is offline.
        if rule.ports.is_only_dns()
            && !matches!(rule.destination, Selector::Only(_))
            && rule.source.list().is_some_and(|list| firewall.is_filled_elsewhere(list))
        {
            return Outcome::Lost(UNCLEAR);
        }

        // A rule against new connections, or against those of other subscribers, protects its destinations instead.
        let stops_replies = rule.source == Selector::Any
            && rule.traffic >= Traffic::Much
            && rule.entrance != Entrance::Ppp
            && !rule.is_for_new_connections
            && matches!(rule.chain.table, Table::Filter | Table::Raw);
        let is_towards_some = match &rule.destination {
            Selector::Only(Hosts::List(list)) | Selector::Except(Hosts::List(list)) => {
                firewall.is_filled_elsewhere(list)
                    || self.has_some_networks(firewall.merged_lists.members(list))
            }
            Selector::Only(Hosts::Range(range)) => self.has_some_networks(&[*range]),
            Selector::Any | Selector::Only(_) | Selector::Except(_) => false,
        };
        if stops_replies && is_towards_some && rule.ports.has_most() {
            Outcome::Lost(DOWNLOADS)
        } else {
            Outcome::Unrelated
        }
    }

    /// Whether some merged ranges have a network in the pools, but not all pools. For single addresses, see
    /// [`Self::download`].
    fn has_some_networks(&self, ranges: &[Ipv4Range]) -> bool {
        let has_network =
            ranges.iter().any(|range| range.count() > 1 && self.subscribers.is_in_pools(*range));
        has_network && self.subscribers.are_singled_out_by(ranges)
    }

    /// Judges a rule that blocks no source. It may still drop everything towards single subscribers.
    fn download(&mut self, rule: &Rule) -> Outcome {
        let Selector::Only(hosts) = &rule.destination else { return Outcome::Unrelated };
        let drops_all = rule.action == Action::Drop
            && rule.source == Selector::Any
            && rule.traffic == Traffic::All
            && !(rule.entrance == Entrance::Uplink && rule.is_for_new_connections);
        if !drops_all {
            return Outcome::Unrelated;
        }
        let mut outcome = Outcome::Unrelated;
        for host in self.firewall.lists.ranges(hosts).iter().filter(|range| range.count() == 1) {
            if self.site.fixed.contains(&host.first) {
                // The customer import asks about the file's own customers.
                self.has_blocked_customers = true;
            } else if self.subscribers.is_in_pools(*host) {
                outcome = Outcome::Lost(ONE_SUBSCRIBER);
            }
        }
        outcome
    }

    /// Judges a rule for a range of source addresses.
    fn range(&mut self, rule: &Rule, range: Ipv4Range, effect: Effect) -> Outcome {
        if !self.subscribers.may_have(range) {
            return Outcome::Unrelated;
        }
        if effect == Effect::Diverts {
            // Policy routing for everybody chooses an uplink.
            return if self.subscribers.are_all_in(&[range]) {
                Outcome::Unrelated
            } else {
                Outcome::Lost(DIVERTED)
            };
        }
        if range.count() == 1 && self.site.fixed.contains(&range.first) {
            self.has_blocked_customers = true;
            return Outcome::Converted;
        }
        match self.accepted.share(&rule.chain, &self.firewall.merged_lists, range) {
            Share::All => Outcome::Unrelated,
            Share::Part => Outcome::Lost(ALLOW_LIST),
            // Another rule has dropped these addresses already.
            Share::Nothing if self.is_dropped(range) => Outcome::Converted,
            // A redirect alone may lead to a transparent proxy, and must not restrict a pool of paying customers.
            Share::Nothing if effect < Effect::Drops => Outcome::Lost(UNCLEAR),
            Share::Nothing if !self.subscribers.is_in_pools(range) => Outcome::Lost(SOME_ADDRESSES),
            Share::Nothing => {
                self.blocked.push((range, rule.origin.line));
                Outcome::Converted
            }
        }
    }

    /// Whether one of the first rules has dropped all of a range.
    fn is_dropped(&self, range: Ipv4Range) -> bool {
        let mut dropped = self.blocked.iter().take(POOLS_MAX).map(|(dropped, _)| dropped);
        range.count() > 1
            && dropped.any(|dropped| dropped.contains(range.first) && dropped.contains(range.last))
    }

    /// Judges the first rule for an address list, by the effect of all its rules together.
    fn list(&mut self, rule: &Rule, list: &str, hosts: &Hosts) -> Outcome {
        let firewall = self.firewall;
        let Some(&effect) = firewall.effects.get(list) else { return Outcome::Unrelated };
        let members = firewall.lists.ranges(hosts);
        let is_of_profile = firewall.assigned.contains(list);
        if firewall.detected.contains(list) && !is_of_profile {
            return Outcome::Unrelated;
        }
        // A list of bogons has other private networks too, which are nobody's.
        let is_bogon_list = members.iter().any(|range| is_bogon(*range));
        if is_bogon_list && !is_of_profile {
            return Outcome::Unrelated;
        }

        let has_all_pools = self.subscribers.are_all_in(firewall.merged_lists.members(list));
        if effect == Effect::Diverts && has_all_pools && !is_of_profile {
            return Outcome::Unrelated;
        }

        let mut outcome = Outcome::Unrelated;
        for range in members {
            outcome = outcome.and(self.range(rule, *range, effect));
        }

        // A list with foreign networks is a block list for the Internet, which RADIUS does not name.
        let has_foreign_networks =
            members.iter().any(|range| range.count() > 1 && !self.subscribers.may_have(*range));
        let may_be_named = is_of_profile || (self.uses_radius && !has_foreign_networks);
        let is_filled_elsewhere = is_of_profile || members.is_empty();
        if may_be_named && effect >= Effect::Redirects {
            self.filters.insert(list.to_owned());
            outcome.and(Outcome::Converted)
        } else if is_filled_elsewhere && effect == Effect::Diverts {
            Outcome::Lost(DIVERTED)
        } else if is_filled_elsewhere && effect < Effect::Redirects {
            Outcome::Lost(UNCLEAR)
        } else if is_filled_elsewhere {
            Outcome::Lost(UNFILLED_LIST)
        } else {
            outcome
        }
    }

    /// Judges a rule that blocks everybody, or everybody but its exceptions. That is an ordinary last rule, unless it
    /// or an earlier rule tells the subscribers of a pool apart.
    fn all_others(&self, rule: &Rule) -> Outcome {
        let lists = &self.firewall.merged_lists;
        let mut let_out = BTreeSet::new();
        for range in self.subscribers.pools.iter().take(POOLS_MAX) {
            let spared = match accepted::share(&rule.source, lists, *range) {
                Share::All => Share::Nothing,
                Share::Part => Share::Part,
                Share::Nothing => Share::All,
            };
            let_out.insert(spared.max(self.accepted.share(&rule.chain, lists, *range)));
        }
        // A rule for one interface may never see the pools that it does not spare.
        let blocks_some_pools = let_out.contains(&Share::All)
            && let_out.contains(&Share::Nothing)
            && !rule.is_uncertain;
        if let_out.contains(&Share::Part) || blocks_some_pools {
            Outcome::Lost(ALLOW_LIST)
        } else {
            Outcome::Unrelated
        }
    }
}
