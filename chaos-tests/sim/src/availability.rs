//! The reference for availability: who could be served at each moment. Any longer outage is a violation.
//!
//! Subscribers could be served if a single gateway in the active node's place would serve them, or if a healthy majority
//! could move their group to a node that reaches them. [`exceptions`] has the outages that are accepted nonetheless.

mod exceptions;
mod site_view;

use crate::cluster::Cluster;
use crate::daemon::Process;
use crate::disk::Health;
use crate::site::{Node, Switch};
use crate::subscribers::Subscribers;
use crate::writes::Writes;
use gateway::member::Member;
use model::{Epoch, GroupId, Revision};
use site_view::SiteView;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

pub(crate) const INTERVAL_MS: u128 = 10;
/// A node admits subscribers if it has acknowledged a write within this time.
const WRITE_RECENT: Duration = Duration::from_millis(1_500);
/// A hold is in effect from this long after its commit, and until this long before its end.
const HOLD_MARGIN: Duration = Duration::from_millis(500);

/// A way in which the service is worse than it could be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Shortfall {
    WorseThanOneGateway,
    NobodyServed,
    SomeUnserved,
    NoLogins,
    NeedlessHold,
}

impl Shortfall {
    /// Returns how long it may last after the last action, and its description.
    fn limit(self) -> (Duration, &'static str) {
        let (ms, text) = match self {
            Self::WorseThanOneGateway => {
                (500, "is not forwarded, although a single gateway would serve it")
            }
            Self::NobodyServed => {
                (2_500, "is not served, although a healthy majority could move it")
            }
            Self::SomeUnserved => {
                (4_000, "is served in part, although another node would serve more")
            }
            Self::NoLogins => (8_000, "admits nobody, although a healthy majority could move it"),
            Self::NeedlessHold => {
                (2_500, "has a hold that would delay a takeover by a healthy majority")
            }
        };
        (Duration::from_millis(ms), text)
    }
}

/// A violation of availability.
#[derive(Debug)]
pub(crate) struct AvoidableOutage(GroupId, Shortfall);

impl fmt::Display for AvoidableOutage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "avoidable outage: group {} {}", self.0, self.1.limit().1)
    }
}

impl std::error::Error for AvoidableOutage {}

/// A daemon that has forwarded for a group, and has had no reason to stop since.
struct Incumbent {
    node: Node,
    process: Weak<Process>,
    epoch: Epoch,
}

#[derive(Default)]
pub(crate) struct Reference {
    /// Added to every limit.
    pub(crate) slack: Duration,
    /// The nodes that are known to have found each other's core address.
    pub(crate) on_core: BTreeSet<Node>,
    bad_disks: BTreeSet<Node>,
    incumbents: BTreeMap<GroupId, Incumbent>,
    /// The revision of each hold, when the hold began, and when it was last renewed.
    holds: BTreeMap<GroupId, (Revision, Duration, Duration)>,
    /// Each node's number of acknowledged writes, and when that last changed.
    writes: BTreeMap<Node, (u64, Duration)>,
    /// Since when each shortfall has lasted.
    shortfalls: BTreeMap<(GroupId, Shortfall), Duration>,
}

impl Reference {
    /// Starts the limits again, since a new fault may interrupt a failover.
    pub(crate) fn on_action(&mut self, cluster: &Cluster) {
        self.shortfalls.values_mut().for_each(|since| *since = cluster.now);
        let bad = cluster.machines.iter().filter(|m| m.disk.health() != Health::Healthy);
        self.bad_disks.extend(bad.map(|machine| machine.node));
    }

    /// Returns whether the service is as good as it can be.
    pub(crate) fn is_met(&self) -> bool {
        self.shortfalls.is_empty()
    }

    pub(crate) fn check(
        &mut self,
        cluster: &Cluster,
        subscribers: &Subscribers,
        writes: &Writes,
    ) -> Result<(), AvoidableOutage> {
        let (view, now) = (SiteView::new(cluster, &self.bad_disks, &self.on_core), cluster.now);
        for (node, count) in writes.by_node() {
            if self.writes.get(&node).is_none_or(|(known, _)| *known != count) {
                self.writes.insert(node, (count, now));
            }
        }
        let before = std::mem::take(&mut self.shortfalls);
        for group in cluster.site.group_ids() {
            let stopped =
                self.has_stopped(cluster, &view, group).then_some(Shortfall::WorseThanOneGateway);
            for shortfall in
                stopped.into_iter().chain(self.against_majority(cluster, &view, subscribers, group))
            {
                let since = before.get(&(group, shortfall)).copied().unwrap_or(now);
                self.shortfalls.insert((group, shortfall), since);
                if now > since + shortfall.limit().0 + self.slack {
                    return Err(AvoidableOutage(group, shortfall));
                }
            }
        }
        Ok(())
    }

    /// Returns whether the group has a hold that is in effect.
    fn has_hold(&mut self, cluster: &Cluster, group: GroupId) -> bool {
        let (before, now) = (self.holds.remove(&group), cluster.now);
        let Some(hold) = cluster.state.hold(group) else { return false };
        let (revision, began, renewed) = before.unwrap_or((hold.revision, now, now));
        let renewed = if revision == hold.revision { renewed } else { now };
        self.holds.insert(group, (hold.revision, began, renewed));
        let duration = Duration::from_secs(hold.request.duration_s.into());
        now > began + HOLD_MARGIN && now + 2 * HOLD_MARGIN < renewed + duration
    }

    /// Returns whether nobody forwards, although the last active node has had no reason to stop.
    fn has_stopped(&mut self, cluster: &Cluster, view: &SiteView, group: GroupId) -> bool {
        let has_hold = self.has_hold(cluster, group);
        let Some(record) = cluster.state.group(group) else { return false };
        let forwarding = cluster.forwarding(group).next().map(|(node, _)| node);
        let is_serving = |node: &Node| {
            let epoch =
                |m: Arc<Member>| m.context.lease.status().borrow().open.get(&group).copied();
            cluster.member(*node).and_then(epoch) == Some(record.epoch)
        };
        if let Some(node) = forwarding.filter(is_serving)
            && let Some(process) = cluster.machine(node).process()
            && (view.has_votes(node) || has_hold)
        {
            let process = Arc::downgrade(&process);
            self.incumbents.entry(group).or_insert(Incumbent {
                node,
                process,
                epoch: record.epoch,
            });
        }
        let Some(Incumbent { node, process, epoch }) = self.incumbents.get(&group) else {
            return false;
        };
        let is_same = |now: Arc<Process>| std::ptr::eq(Arc::as_ptr(&now), process.as_ptr());
        let may_forward = cluster.machine(*node).process().is_some_and(is_same)
            && *epoch == record.epoch
            && !exceptions::no_quorum(view, *node, has_hold)
            && !exceptions::missed_voter_change(cluster, view, *node);
        let has_stopped = may_forward && forwarding.is_none() && !view.switches(*node).is_empty();
        if !may_forward {
            self.incumbents.remove(&group);
        }
        has_stopped
    }

    /// Compares the service with what a healthy majority could arrange.
    fn against_majority(
        &self,
        cluster: &Cluster,
        view: &SiteView,
        subscribers: &Subscribers,
        group: GroupId,
    ) -> Option<Shortfall> {
        let holder = cluster.state.hold(group).map(|hold| hold.request.node);
        let holder = cluster.site.nodes().find(|node| Some(node.id()) == holder);
        if exceptions::unreliable_network(view) || exceptions::hold_of_lost_node(view, holder) {
            return None;
        }
        let is_candidate = |node: &Node| {
            view.is_in_majority(*node)
                && !cluster.site.is_witness(*node)
                && !cluster.state.is_drained(node.id())
        };
        let possible: Vec<_> =
            cluster.site.nodes().filter(is_candidate).map(|node| view.switches(node)).collect();
        let active = cluster.forwarding(group).next().map(|(node, _)| node);
        let served = active.map(|node| view.switches(node)).unwrap_or_default();
        let online = |set: &BTreeSet<Switch>| -> usize {
            set.iter().map(|switch| subscribers.online_behind(group, *switch)).sum()
        };
        // Sessions of subscribers that have vanished count for the product, so only a clear lead counts here.
        let is_better = |other: &BTreeSet<Switch>| {
            *other != served
                && (other.is_superset(&served) || online(other) > online(&served) * 5 / 4 + 3)
        };
        let admits =
            |node| self.writes.get(&node).is_some_and(|(_, at)| cluster.now < *at + WRITE_RECENT);
        let is_excepted = exceptions::cut_off_node(view, active)
            || exceptions::unproven_port(cluster, view, group, active);
        if possible.iter().any(is_better) && !is_excepted {
            Some(if served.is_empty() { Shortfall::NobodyServed } else { Shortfall::SomeUnserved })
        } else if possible.iter().any(|set| set.len() == Switch::ALL.len())
            && !active.is_some_and(admits)
        {
            Some(Shortfall::NoLogins)
        } else {
            holder.filter(|node| view.has_majority_without(*node)).map(|_| Shortfall::NeedlessHold)
        }
    }
}
