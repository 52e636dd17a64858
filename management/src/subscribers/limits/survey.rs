//! Sums over the members of each shared limit, and the problems that they show.

use api::types::config::{LimitNode, LimitTree, rate_text};
use api::types::problem::{HealthCheck, Problem};
use context::settings::limit_tree;
use model::{Direction, DownAndUp, NodeId, Rate, Subscriber};
use raft_store::State;
use std::collections::{BTreeMap, BTreeSet};

/// Number of limits that a problem describes.
const EXAMPLES_MAX: usize = 3;

/// The members of a limit and of the limits below it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Members {
    pub(super) count: u64,
    pub(super) subscribed_bps: DownAndUp<u64>,
    pub(super) guaranteed_bps: DownAndUp<u64>,
    /// The active nodes of their groups.
    pub(super) nodes: BTreeSet<NodeId>,
    /// The guarantees of the customers that these limits list, whether or not they are online.
    listed_bps: DownAndUp<u64>,
}

impl Members {
    pub(super) fn node_names(&self, state: &State) -> Vec<String> {
        self.nodes.iter().map(|node| state.node_name(*node)).collect()
    }

    /// Returns a warning if several nodes enforce the limit, each for its own members.
    pub(super) fn split(&self, limit: &LimitNode, state: &State) -> Option<String> {
        if self.nodes.len() <= 1 || limit.rate == Rate::default() {
            return None;
        }
        let nodes = self.node_names(state).join(" and ");
        Some(format!(
            "its members are active on {nodes}, and each node allows only an equal part of its rate"
        ))
    }

    /// Returns by how much the guarantees exceed the limit's rates.
    pub(crate) fn shortfall_bps(&self, limit: &LimitNode) -> DownAndUp<u64> {
        DownAndUp::from_fn(|direction| match limit.rate.bps(direction) {
            0 => 0,
            rate => self.guaranteed_bps[direction].saturating_sub(rate),
        })
    }

    /// Returns the directions whose guarantees exceed the limit's rate, each with its key and a description.
    pub(crate) fn excesses(
        &self,
        limit: &LimitNode,
    ) -> impl Iterator<Item = (Direction, &'static str, String)> + use<> {
        let rates = limit.rate;
        let guaranteed = self.guaranteed_bps;
        let shortfall = self.shortfall_bps(limit);
        let all =
            [(Direction::Down, "rate_down", "download"), (Direction::Up, "rate_up", "upload")]
                .into_iter();
        all.filter(move |(direction, ..)| shortfall[*direction] > 0).map(
            move |(direction, key, word)| {
                let rate = rate_text(rates.bps(direction));
                let sum = rate_text(guaranteed[direction]);
                (
                    direction,
                    key,
                    format!("its members are guaranteed {sum} of {word}, but it has {rate}"),
                )
            },
        )
    }

    /// Returns a warning if the guarantees are exactly the limit's rate.
    pub(super) fn exhausted(&self, limit: &LimitNode) -> Option<String> {
        let mut rates = [
            (limit.rate.down_bps, self.guaranteed_bps.down),
            (limit.rate.up_bps, self.guaranteed_bps.up),
        ]
        .into_iter();
        if !rates.any(|(rate, guaranteed)| rate > 0 && rate == guaranteed) {
            return None;
        }
        let why =
            "its members' guarantees take its whole rate, and can leave the others almost nothing";
        Some(why.to_owned())
    }

    /// Returns a warning if the limit cannot keep its members' guarantees.
    pub(super) fn excess_guarantee(&self, limit: &LimitNode) -> Option<String> {
        let listed = Self { guaranteed_bps: self.listed_bps, ..Self::default() };
        self.excesses(limit).chain(listed.excesses(limit)).next().map(|(.., why)| why)
    }
}

/// The members of all limits.
pub(crate) struct Survey {
    /// By the limit's position in the tree.
    members: Vec<Members>,
    /// Number of sessions for each name from RADIUS that is no limit.
    pub(super) unknown: BTreeMap<String, u64>,
}

impl Survey {
    fn empty(tree: &LimitTree) -> Self {
        Self { members: vec![Members::default(); tree.limits().len()], unknown: BTreeMap::new() }
    }

    /// Counts the sessions.
    pub(super) fn of(state: &State, tree: &LimitTree) -> Self {
        let mut survey = Self::empty(tree);
        for session in state.sessions() {
            if let Some(name) = tree.unknown_name(session) {
                *survey.unknown.entry(name.to_owned()).or_default() += 1;
            }
            let Some((limit, _)) = tree.of_session(session) else { continue };
            let node = state.group(session.group).and_then(|group| group.owner);
            let guaranteed = session.effective.guaranteed.unwrap_or_default();
            survey.add(tree.upwards(limit), [session.effective.rate, guaranteed], node);
        }
        let listed = Self::of_customers(state.subscribers(), state, tree);
        for (members, listed) in survey.members.iter_mut().zip(listed.members) {
            members.listed_bps = listed.guaranteed_bps;
        }
        survey
    }

    /// Counts the customers that have a guarantee and that a limit lists, whether or not they are online.
    pub(crate) fn of_customers<'a>(
        customers: impl Iterator<Item = &'a Subscriber>,
        state: &State,
        tree: &LimitTree,
    ) -> Self {
        let mut survey = Self::empty(tree);
        if !state.plans().has_guarantees() {
            return survey;
        }
        for customer in customers.filter(|customer| !customer.is_suspended) {
            let Some(plan) = state.plans().get(&customer.plan) else { continue };
            let Some(guaranteed) = plan.guaranteed else { continue };
            let Some(limit) = tree.of_customer(customer) else { continue };
            let rate = customer.rate.unwrap_or_default();
            survey.add(tree.upwards(limit), [rate, guaranteed.within(rate)], None);
        }
        survey
    }

    fn add<'a>(
        &mut self,
        limits: impl Iterator<Item = &'a LimitNode>,
        [rate, guaranteed]: [Rate; 2],
        node: Option<NodeId>,
    ) {
        let add = |sums: &mut DownAndUp<u64>, rate: Rate| {
            *sums = sums.saturating_add(DownAndUp { down: rate.down_bps, up: rate.up_bps });
        };
        for limit in limits {
            let members = &mut self.members[limit.position];
            members.count += 1;
            add(&mut members.subscribed_bps, rate);
            add(&mut members.guaranteed_bps, guaranteed);
            if let Some(node) = node {
                members.nodes.insert(node);
            }
        }
    }

    /// Returns the warning of each limit that has one, with the limit's name.
    fn warnings(
        &self,
        tree: &LimitTree,
        warning: impl Fn(&Members, &LimitNode) -> Option<String>,
    ) -> Vec<String> {
        let mut all = Vec::new();
        for limit in tree.limits() {
            if let Some(why) = warning(self.members(limit), limit) {
                all.push(format!("Limit {}: {why}", limit.name));
            }
        }
        all
    }

    /// Returns the members of a limit of the surveyed tree.
    pub(crate) fn members(&self, limit: &LimitNode) -> &Members {
        &self.members[limit.position]
    }
}

/// Returns one problem for all `findings`, if there are any.
fn problem(cause: &str, findings: impl Iterator<Item = String>, advice: &str) -> Option<Problem> {
    let all = Vec::from_iter(findings);
    if all.is_empty() {
        return None;
    }
    let more = all.len().saturating_sub(EXAMPLES_MAX);
    let examples = all[..all.len() - more].join("; ");
    let more =
        if more > 0 { format!("; {more} more in `bngctl limit list`") } else { String::new() };
    let next_step = format!("{examples}{more}. {advice}");
    Some(HealthCheck::Limits.warning(cause, next_step))
}

/// Runs the health check `limits`, which looks at all sessions. Returns a note and the problems.
pub(crate) fn check(state: &State) -> (String, Vec<Problem>) {
    let tree = limit_tree(state);
    let survey = Survey::of(state, &tree);
    let unknown = survey.unknown.iter().map(|(name, n)| format!("Sessions with {name:?}: {n}"));
    let problems = [
        problem(
            "RADIUS names a shared limit that does not exist",
            unknown,
            "Add it to `limits`, or correct the name on the server.",
        ),
        problem(
            "A shared limit has members on several active nodes",
            survey.warnings(&tree, |members, limit| members.split(limit, state)).into_iter(),
            "Make one node active for all their groups, or give each group a limit of its own.",
        ),
        problem(
            "A shared limit cannot keep its members' guaranteed rates",
            survey.warnings(&tree, Members::excess_guarantee).into_iter(),
            "Raise its rate, or lower the guarantees in the plans or in RADIUS.",
        ),
    ];
    let roots = tree.limits().iter().filter(|limit| limit.parent.is_none());
    let count: u64 = roots.map(|limit| survey.members(limit).count).sum();
    let note = format!("{count} of {} sessions are in a shared limit", state.sessions().len());
    (note, problems.into_iter().flatten().collect())
}
