//! The tree of shared limits, compiled from the configuration.

use super::LimitConfig;
use super::members::Members;
use crate::problems::Problems;
use crate::{BitRate, FieldError, LimitMatch, NOT_A_NAME, is_plain_name};
use model::{LIMIT_DEPTH_MAX, LIMITS_MAX, Rate, Session, Subscriber};
use std::collections::BTreeMap;
use std::ops::Range;

/// A shared limit in a [`LimitTree`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitNode {
    /// Its name in `limits`.
    pub name: String,
    /// Its rates.
    pub rate: Rate,
    /// Its position in [`LimitTree::limits`].
    pub position: usize,
    /// The position of its parent.
    pub parent: Option<usize>,
    /// Number of limits above it.
    pub depth: usize,
    /// The position after the last limit below it.
    end: usize,
}

impl LimitNode {
    /// Returns the positions of this limit and of all below it.
    #[must_use]
    pub fn subtree(&self) -> Range<usize> {
        self.position..self.end
    }
}

/// The shared limits, with an index from a session to its limit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LimitTree {
    limits: Vec<LimitNode>,
    by_name: BTreeMap<String, usize>,
    members: Members,
}

type Configs = BTreeMap<String, LimitConfig>;

impl LimitTree {
    /// Compiles the section `limits`. Limits with an invalid parent, and invalid members, are left out.
    #[must_use]
    pub fn compile(configs: &Configs) -> (Self, Vec<FieldError>) {
        let mut tree = Self::default();
        let mut problems = Problems::new("limits");
        if configs.len() > LIMITS_MAX {
            problems.reject(&[], &format!("must have at most {LIMITS_MAX} entries"));
            return (tree, problems.into_errors());
        }

        let mut children: BTreeMap<Option<&str>, Vec<&str>> = BTreeMap::new();
        for (name, config) in configs {
            problems.require(is_plain_name(name), &[name], NOT_A_NAME);
            if let Some(why) = parent_error(name, configs) {
                problems.reject(&[name, "parent"], &why);
            }
            for (key, rate) in [("rate_down", &config.rate_down), ("rate_up", &config.rate_up)] {
                if let Some(error) = rate.as_ref().and_then(BitRate::error) {
                    problems.reject(&[name, key], &error.to_string());
                }
            }
            children.entry(config.parent.as_deref()).or_default().push(name);
        }

        // The tree is built from its roots, so it never reaches a cycle or a limit with an unknown parent.
        tree.add_children(None, configs, &children);
        let mut errors = problems.into_errors();
        for limit in &tree.limits {
            errors.extend(tree.members.add(limit, &configs[&limit.name], &tree.limits));
        }
        (tree, errors)
    }

    /// Appends the limits below `parent`, depth first.
    fn add_children(
        &mut self,
        parent: Option<usize>,
        configs: &Configs,
        children: &BTreeMap<Option<&str>, Vec<&str>>,
    ) {
        let above = parent.map(|position| &self.limits[position]);
        let depth = above.map_or(0, |limit| limit.depth + 1);
        // `parent_error` reports the limits that are too deep.
        if depth >= LIMIT_DEPTH_MAX {
            return;
        }
        let names = children.get(&above.map(|limit| &*limit.name)).cloned().unwrap_or_default();
        for name in names {
            let position = self.limits.len();
            let config = &configs[name];
            let rate = Rate {
                down_bps: config.rate_down.as_ref().and_then(BitRate::get).unwrap_or(0),
                up_bps: config.rate_up.as_ref().and_then(BitRate::get).unwrap_or(0),
            };
            let name = name.to_owned();
            self.by_name.insert(name.clone(), position);
            self.limits.push(LimitNode { name, rate, position, parent, depth, end: position });
            self.add_children(Some(position), configs, children);
            self.limits[position].end = self.limits.len();
        }
    }

    /// Returns all limits. Each is followed by those below it, and siblings are sorted by name.
    #[must_use]
    pub fn limits(&self) -> &[LimitNode] {
        &self.limits
    }

    /// Returns the limit of this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&LimitNode> {
        self.limits.get(*self.by_name.get(name)?)
    }

    /// Returns the limit directly above `limit`.
    #[must_use]
    pub fn parent(&self, limit: &LimitNode) -> Option<&LimitNode> {
        self.limits.get(limit.parent?)
    }

    /// Returns `limit` and the limits above it, nearest first.
    pub fn upwards<'a>(&'a self, limit: &'a LimitNode) -> impl Iterator<Item = &'a LimitNode> {
        std::iter::successors(Some(limit), |limit| self.parent(limit))
    }

    /// Returns a session's lowest limit, and what makes it a member. An unknown name from RADIUS is skipped.
    #[must_use]
    pub fn of_session(&self, session: &Session) -> Option<(&LimitNode, LimitMatch)> {
        if self.limits.is_empty() {
            return None;
        }
        if let Some(limit) = session.radius_limit().and_then(|name| self.get(name)) {
            return Some((limit, LimitMatch::Radius));
        }
        let (position, matched_by) = self.members.of_session(session)?;
        Some((self.limits.get(position)?, matched_by))
    }

    /// Returns the limit that lists a customer's name or fixed address.
    #[must_use]
    pub fn of_customer(&self, customer: &Subscriber) -> Option<&LimitNode> {
        self.limits.get(self.members.of_customer(customer)?)
    }

    /// Returns the name of a session's limit from RADIUS, if there is no such limit.
    #[must_use]
    pub fn unknown_name<'a>(&self, session: &'a Session) -> Option<&'a str> {
        session.radius_limit().filter(|name| self.get(name).is_none())
    }
}

fn parent_of<'a>(name: &str, configs: &'a Configs) -> Option<&'a str> {
    configs.get(name)?.parent.as_deref()
}

/// Returns what is wrong with a limit's `parent`. A limit below a faulty limit has no error of its own.
fn parent_error(name: &str, configs: &Configs) -> Option<String> {
    let parent = parent_of(name, configs)?;
    if !configs.contains_key(parent) {
        return Some(format!(
            "there is no limit {parent:?}: add or keep it, or choose another parent"
        ));
    }

    let chain = std::iter::successors(Some(parent), |name| parent_of(name, configs));
    let above = Vec::from_iter(chain.take(LIMIT_DEPTH_MAX + 1));
    if let Some(last) = above.iter().position(|other| *other == name) {
        return Some(format!("forms a cycle: {name}, {}", above[..=last].join(", ")));
    }
    if above.len() < LIMIT_DEPTH_MAX {
        return None;
    }
    // If a name repeats, this limit is below a cycle, and the limits in that cycle report it.
    let repeats = (1..above.len()).any(|at| above[..at].contains(&above[at]));
    if repeats {
        return None;
    }
    // The search is bounded, so it cannot distinguish a long cycle from a deep tree.
    Some(format!("makes the tree deeper than {LIMIT_DEPTH_MAX} levels, or forms a cycle"))
}
