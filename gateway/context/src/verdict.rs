//! The verdict on whether a node may take a group. Every move of a group, the API and the health checks use it.
//!
//! It has two pure steps:
//!
//! 1. Each node derives its [`Obstacle`]s from its own facts, and reports them with its ports as a [`Candidate`].
//! 2. [`Move::verdict`] compares a candidate with the group's active node, by the rules in [`RULES`].

mod obstacle;

pub use obstacle::{GroupFacts, Kernel, NodeFacts, Obstacle};

use crate::connectivity::Connectivity;
use crate::connectivity::comparison::{Disadvantage, disadvantage};
use model::{GroupId, MoveReason, Revision};
use raft_store::State;
use serde::{Deserialize, Serialize};
use status::problem::{HealthCheck, Problem};

/// The checks whose failure would cost subscribers something once the node is active.
pub const FAILOVER_CHECKS: [HealthCheck; 4] =
    [HealthCheck::Ports, HealthCheck::Routing, HealthCheck::Radius, HealthCheck::Services];

/// A node's report on itself for one group. Its JSON is frozen.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Candidate {
    /// The revision up to which its kernel is programmed.
    pub programmed: Revision,
    /// Its first obstacle, if it has any.
    #[serde(rename = "refusal")]
    pub obstacle: Option<String>,
    /// Whether it has obstacles, and all of them [allow a last resort](Obstacle::allows_last_resort).
    #[serde(default)]
    pub last_resort: bool,
    /// How long it has been free of faults, in ms.
    #[serde(default, rename = "fit_ms")]
    pub eligible_ms: u64,
    /// Its ports and routes; `None` without a data plane, or if it did not respond.
    #[serde(default, rename = "reach", skip_serializing_if = "Option::is_none")]
    pub connectivity: Option<Connectivity>,
    /// Whether an obstacle [impairs forwarding](Obstacle::impairs_forwarding).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub impaired: bool,
    /// Its problems of the [`FAILOVER_CHECKS`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
}

impl Candidate {
    /// Returns the report that follows from a node's facts. The node adds `eligible_ms` and `problems`.
    #[must_use]
    pub fn of(node: &NodeFacts, group: GroupFacts) -> Self {
        let obstacles = node.obstacles_for(&group);
        let mut candidate = Self {
            obstacle: obstacles.first().map(ToString::to_string),
            last_resort: !obstacles.is_empty()
                && obstacles.iter().all(Obstacle::allows_last_resort),
            impaired: obstacles.iter().any(Obstacle::impairs_forwarding),
            ..Self::default()
        };
        if let Kernel::Programmed(revision) = group.kernel {
            candidate.programmed = revision;
            candidate.connectivity = Some(group.connectivity);
        }
        candidate
    }

    /// Keeps those of the node's problems that concern a failover of this group.
    pub fn set_problems(&mut self, mut problems: Vec<Problem>) {
        problems.retain(|problem| FAILOVER_CHECKS.contains(&problem.check));
        // If this group's ports are sound, a problem of a port is another group's, or lies behind the switch.
        if self.connectivity.as_ref().is_some_and(Connectivity::has_sound_ports) {
            problems.retain(|problem| problem.check != HealthCheck::Ports);
        }
        self.problems = problems;
    }

    /// Returns the report that stands for a node that did not respond.
    #[must_use]
    pub fn unreachable(why: String) -> Self {
        Self { obstacle: Some(why), ..Self::default() }
    }

    /// Returns whether all its ports are silent, and nothing else would keep it from forwarding.
    fn is_silent(&self) -> bool {
        self.last_resort && self.connectivity.as_ref().is_some_and(|own| own.working().is_empty())
    }

    /// Returns whether an active node with this report serves nobody.
    #[must_use]
    pub fn is_down(&self) -> bool {
        self.is_silent() || (self.obstacle.is_some() && !self.last_resort)
    }
}

/// Why a group is to move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The active node has failed, or an operator forces the move. Any node that can forward will do.
    Takeover,
    /// The active node has a fault or has lost ports, and the move must help.
    Repair,
    /// The active node is drained or stopping, or yields to a preferred node.
    Maintenance,
    /// An operator requests a planned failover. The API calls a node *eligible* if it passes for this purpose.
    Failover,
}

impl Purpose {
    /// Returns the purpose of a requested move.
    #[must_use]
    pub fn of(reason: MoveReason, is_forced: bool) -> Self {
        if is_forced {
            Self::Takeover
        } else if reason == MoveReason::BetterFound {
            Self::Repair
        } else if reason == MoveReason::Operator {
            Self::Failover
        } else {
            Self::Maintenance
        }
    }
}

/// Whether a node may take a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It may.
    Eligible,
    /// It may if no node is eligible.
    LastResort(Reason),
    /// It may not.
    Refused(Reason),
}

/// The order of the verdicts; the best is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grade {
    /// See [`Verdict::Refused`].
    Refused,
    /// See [`Verdict::LastResort`].
    LastResort,
    /// See [`Verdict::Eligible`].
    Eligible,
}

impl Verdict {
    /// Returns its place in the order.
    #[must_use]
    pub fn grade(&self) -> Grade {
        match self {
            Self::Eligible => Grade::Eligible,
            Self::LastResort(_) => Grade::LastResort,
            Self::Refused(_) => Grade::Refused,
        }
    }

    /// Returns why the node is not eligible.
    #[must_use]
    pub fn reason(self) -> Option<Reason> {
        match self {
            Self::Eligible => None,
            Self::LastResort(reason) | Self::Refused(reason) => Some(reason),
        }
    }
}

/// Why a node is not eligible.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    /// It reports this obstacle.
    #[error("{0}")]
    Obstacle(String),
    /// It would serve fewer subscribers than the active node.
    #[error("{0}")]
    ServesLess(Disadvantage),
    /// The move would not help.
    #[error("it serves no more ports than the active node")]
    ServesNoMore,
    /// It has problems with these causes, in checks that the active node passes.
    #[error("{}; see `bngctl doctor`, or use --force (`force` in the API)", .0.join("; "))]
    FailsChecks(Vec<String>),
}

/// A move of a group, for which nodes are judged.
#[derive(Clone, Copy)]
pub struct Move<'a> {
    /// The replicated state.
    pub state: &'a State,
    /// The group.
    pub group: GroupId,
    /// Why it is to move.
    pub purpose: Purpose,
    /// The active node's report; `None` if it did not respond, or leaves in any case.
    pub active: Option<&'a Candidate>,
}

/// Returns a reason to refuse a node that could forward.
type Rule = fn(&Move<'_>, &Candidate) -> Option<Reason>;

/// The rules that compare a candidate with the active node, in the order of their reasons.
const RULES: [Rule; 3] = [serves_no_less, repair_helps, passes_checks];

impl Move<'_> {
    /// Returns whether the node that reports `candidate` may take the group.
    #[must_use]
    pub fn verdict(&self, candidate: &Candidate) -> Verdict {
        let obstacle = candidate.obstacle.clone().map(Reason::Obstacle);
        if let Some(obstacle) = &obstacle
            && !(candidate.last_resort && self.accepts_last_resort())
        {
            return Verdict::Refused(obstacle.clone());
        }
        if let Some(reason) = RULES.iter().find_map(|rule| rule(self, candidate)) {
            return Verdict::Refused(reason);
        }
        obstacle.map_or(Verdict::Eligible, Verdict::LastResort)
    }

    /// A node with an obstacle gets the group only if the group would otherwise have no service.
    fn accepts_last_resort(&self) -> bool {
        match self.purpose {
            Purpose::Takeover => true,
            Purpose::Repair => self.active.is_some_and(Candidate::is_down),
            Purpose::Maintenance | Purpose::Failover => false,
        }
    }

    /// Returns what the active node serves, for a comparison with `candidate`; `None` if any node will do.
    fn served(&self, candidate: &Connectivity) -> Option<Connectivity> {
        match (self.purpose, self.active) {
            // The ports of an impaired node do not show whom it really serves. But a node whose only fault is silence
            // must not yield to one that is just as silent.
            (_, Some(active)) if active.impaired && !active.is_silent() => None,
            (Purpose::Takeover, _) | (Purpose::Maintenance | Purpose::Failover, None) => None,
            (_, Some(active)) => active.connectivity.clone(),
            // It still renews its lease, so it may be forwarding on all ports. Its routes are unknown.
            (Purpose::Repair, None) => {
                Some(candidate.with_assumed_ports(self.state.ports_in_use(self.group)))
            }
        }
    }
}

/// A planned move never leaves subscribers without service.
fn serves_no_less(planned: &Move<'_>, candidate: &Candidate) -> Option<Reason> {
    let own = candidate.connectivity.as_ref()?;
    let served = planned.served(own)?;
    disadvantage(own, &served, planned.state, planned.group).map(Reason::ServesLess)
}

/// A fault that the nodes share, such as a failed switch, must not move the group back and forth.
fn repair_helps(planned: &Move<'_>, candidate: &Candidate) -> Option<Reason> {
    let active = planned.active?;
    // Any other obstacle is the active node's own, so a node without it is a gain already.
    let has_port_fault = active.obstacle.is_none() || active.is_silent();
    if planned.purpose != Purpose::Repair || !has_port_fault {
        return None;
    }
    let own = candidate.connectivity.as_ref()?;
    let served = planned.served(own)?;
    // A port that has only just come up attracts no group, unless the active node serves nobody.
    let offered = if active.is_silent() { own.clone() } else { own.without_new_ports() };
    match disadvantage(&served, &offered, planned.state, planned.group) {
        Some(lack) if lack.is_certain() => None,
        Some(_) | None => Some(Reason::ServesNoMore),
    }
}

/// An operator's failover does not go to a node that fails a check, unless the active node fails that check too.
fn passes_checks(planned: &Move<'_>, candidate: &Candidate) -> Option<Reason> {
    if planned.purpose != Purpose::Failover {
        return None;
    }
    let active = planned.active?;
    let mut causes = Vec::new();
    for problem in &candidate.problems {
        if active.problems.iter().all(|other| other.check != problem.check) {
            causes.push(problem.cause.clone());
        }
    }
    if causes.is_empty() { None } else { Some(Reason::FailsChecks(causes)) }
}

#[cfg(test)]
mod tests;
