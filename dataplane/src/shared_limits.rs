//! Shared limits: a tree of rates that sessions share in proportion to their plans (`bpf/shared_limits.h`).
//!
//! A limit stands for a bottleneck such as a radio tower, and a session's *plan* is its own rate. While a limit is
//! full, the eBPF programs allow each member only a *share* of its plan.

use crate::config::SessionEntry;
use crate::error::DataplaneError;
use crate::sys::mutex::lock;
use crate::{Dataplane, Inner, boottime_now};
use model::{Direction, DownAndUp, LIMIT_DEPTH_MAX, LIMITS_MAX, Rate, SessionId};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;

/// `FLOOR_BPS_MAX`.
const FLOOR_BPS_MAX: u64 = 32_000;

/// A rate that several sessions share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedLimit {
    /// Its unique name.
    pub name: String,
    /// The name of the limit that it is part of.
    pub parent: Option<String>,
    /// Its rates; 0 is unlimited.
    pub rate: Rate,
}

/// The number of a shared limit in this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LimitId(NonZeroU16);

impl LimitId {
    pub(crate) fn number(self) -> u16 {
        self.0.get()
    }

    fn all() -> impl Iterator<Item = Self> {
        (1..).filter_map(NonZeroU16::new).map(Self).take(LIMITS_MAX)
    }
}

/// One direction of a limit on this node. Counters begin when the limit is set, and include the limits below it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LimitLoad {
    /// Bytes of IP packets that have passed.
    pub bytes: u64,
    /// Packets of its members that a full limit has dropped.
    pub dropped: u64,
    /// The time for which it was full.
    pub congested_ms: u64,
    /// The part of their plans that it allows its members now.
    pub share_permille: u16,
}

impl Default for LimitLoad {
    fn default() -> Self {
        Self { bytes: 0, dropped: 0, congested_ms: 0, share_permille: Share::FULL.permille() }
    }
}

/// A part of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Share(pub(crate) u32);

impl Share {
    /// `SHARE_FULL`.
    pub(crate) const FULL: Self = Self(1 << 20);

    fn of(self, whole: u64) -> u64 {
        let part = u128::from(whole) * u128::from(self.0) / u128::from(Self::FULL.0);
        u64::try_from(part).unwrap_or(whole)
    }

    pub(crate) fn permille(self) -> u16 {
        u16::try_from(self.of(1000)).unwrap_or(1000)
    }

    fn from_permille(permille: u16) -> Self {
        Self((u32::from(permille.min(1000)) * Self::FULL.0).div_ceil(1000))
    }
}

/// The settings of a limit. The default limits nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LimitNode {
    pub(crate) parent: Option<LimitId>,
    pub(crate) rate: Rate,
}

/// The limits that are set, with their names.
#[derive(Debug, Default)]
pub(crate) struct LimitTree(BTreeMap<LimitId, (String, LimitNode)>);

impl LimitTree {
    fn ids(&self) -> BTreeMap<String, LimitId> {
        self.0.iter().map(|(id, (name, _))| (name.clone(), *id)).collect()
    }

    /// Returns the tree of `limits`, in which those of this tree keep their IDs.
    fn replaced_by(&self, limits: &[SharedLimit]) -> Result<Self, DataplaneError> {
        let invalid = |limit: &SharedLimit, why| DataplaneError::SharedLimit {
            name: limit.name.clone(),
            why,
        };
        let mut ids = self.ids();
        let names: BTreeSet<&String> = limits.iter().map(|limit| &limit.name).collect();
        // Sessions keep the ID of a removed limit until they are programmed again, and would meanwhile count as members
        // of a new limit with that ID. So those IDs are used last.
        let removed: Vec<_> = ids.extract_if(.., |name, _| !names.contains(name)).collect();
        let unused = LimitId::all().filter(|id| !self.0.contains_key(id));
        let mut free = unused.chain(removed.into_iter().map(|(_, id)| id));
        for limit in limits {
            if !ids.contains_key(&limit.name) {
                let id = free.next().ok_or_else(|| invalid(limit, "is one too many"))?;
                ids.insert(limit.name.clone(), id);
            }
        }
        let mut tree = Self::default();
        for limit in limits {
            let find = |name| ids.get(name).ok_or_else(|| invalid(limit, "has an unknown parent"));
            let parent = limit.parent.as_ref().map(find).transpose()?.copied();
            let node = LimitNode { parent, rate: limit.rate };
            tree.0.insert(ids[&limit.name], (limit.name.clone(), node));
        }
        for limit in limits {
            // The eBPF programs charge a packet to at most `LIMIT_DEPTH_MAX` limits, and would ignore those above. The
            // path through a cycle never ends, so it is too long as well.
            if tree.path(ids[&limit.name]).nth(LIMIT_DEPTH_MAX).is_some() {
                return Err(invalid(limit, "has too many limits above it, or is in a cycle"));
            }
        }
        Ok(tree)
    }

    /// Iterates over a limit and those above it.
    fn path(&self, id: LimitId) -> impl Iterator<Item = (&LimitId, &(String, LimitNode))> {
        let first = self.0.get_key_value(&id);
        std::iter::successors(first, |(_, (_, node))| self.0.get_key_value(&node.parent?))
    }

    /// Returns the limit that holds one direction of a session noticeably below its plan, and the rate that it allows.
    /// This is only for display, and repeats the calculation of `bpf/shared_limits.h`.
    fn limited_by(
        &self,
        session: &SessionEntry,
        direction: Direction,
        shares: impl Fn(LimitId, &str) -> DownAndUp<Share>,
    ) -> Option<(String, u64)> {
        // A limit with rate 0 is unlimited in this direction. Of the others, the one with the smallest share decides.
        let limiting: Vec<_> = self
            .path(session.limit?)
            .filter(|(_, (_, node))| node.rate.bps(direction) > 0)
            .collect();
        let (share, fullest) =
            limiting.iter().map(|&(id, (name, _))| (shares(*id, name)[direction], name)).min()?;
        let (slowest_bps, slowest) =
            limiting.iter().map(|&(_, (name, node))| (node.rate.bps(direction), name)).min()?;
        // No limit on the path is full.
        if share >= Share::FULL {
            return None;
        }

        // A session without a rate of its own has the slowest limit for its plan.
        let plan_bps = session.rate.bps(direction);
        let has_plan = plan_bps > 0;
        let shared_bps = share.of(if has_plan { plan_bps } else { slowest_bps });
        let guaranteed_bps = session.guaranteed.bps(direction);
        // Every member keeps a small rate, even if the guarantees of others fill the limit.
        let floor_bps = (slowest_bps / 64).min(FLOOR_BPS_MAX).max(guaranteed_bps);
        let bps = shared_bps.max(floor_bps);
        // Neither a share nor a guarantee lets a session exceed the slowest limit.
        let (name, bps) = if bps > slowest_bps { (slowest, slowest_bps) } else { (fullest, bps) };

        // Operators are shown a session as slowed only if it is more than 5 % below its plan.
        let is_noticeable = !has_plan || bps < plan_bps - plan_bps / 20;
        if is_noticeable { Some((name.clone(), bps)) } else { None }
    }
}

impl Dataplane {
    /// Replaces the shared limits, and returns their IDs for [`SessionEntry::limit`]. A name keeps its ID and its counters.
    ///
    /// # Errors
    /// [`DataplaneError::SharedLimit`]; the previous limits stay in place.
    pub fn set_shared_limits(
        &self,
        limits: &[SharedLimit],
    ) -> Result<BTreeMap<String, LimitId>, DataplaneError> {
        let mut tree = lock(&self.limits);
        let new = tree.replaced_by(limits)?;
        if let Inner::Kernel(kernel) = &self.inner {
            for id in tree.0.keys().filter(|id| !new.0.contains_key(id)) {
                kernel.limits.set(*id, LimitNode::default());
            }
            for (id, (name, node)) in &new.0 {
                // A new limit must not inherit the counters of the ID's former holder.
                let is_new = tree.0.get(id).is_none_or(|(old, _)| old != name);
                if is_new {
                    kernel.limits.clear(*id);
                }
                kernel.limits.set(*id, *node);
            }
        }
        *tree = new;
        Ok(tree.ids())
    }

    /// Returns the state of each limit. It lacks each CPU's current batch.
    #[must_use]
    pub fn shared_limit_loads(&self) -> BTreeMap<String, DownAndUp<LimitLoad>> {
        let now = boottime_now();
        let load = |id, name: &str| match &self.inner {
            Inner::Kernel(kernel) => kernel.limits.loads(id, now),
            Inner::Simulated(simulated) => simulated.limit_load(name),
        };
        lock(&self.limits).0.iter().map(|(id, (name, _))| (name.clone(), load(*id, name))).collect()
    }

    /// Returns the limit that holds a session below its plan now, with the rate in bit/s that it allows.
    #[must_use]
    pub fn limited_by(&self, id: SessionId) -> DownAndUp<Option<(String, u64)>> {
        let session = match &self.inner {
            Inner::Kernel(kernel) => lock(&kernel.table).get(id).copied(),
            Inner::Simulated(simulated) => simulated.placed(id),
        };
        let shares = |id, name: &str| match &self.inner {
            Inner::Kernel(kernel) => kernel.limits.shares(id, boottime_now()),
            Inner::Simulated(simulated) => {
                simulated.limit_load(name).map(|load| Share::from_permille(load.share_permille))
            }
        };
        let tree = lock(&self.limits);
        DownAndUp::from_fn(|direction| tree.limited_by(&session?.entry, direction, shares))
    }

    /// Sets a limit's state on a simulated data plane.
    pub fn simulate_limit_load(&self, name: &str, load: DownAndUp<LimitLoad>) {
        if let Inner::Simulated(simulated) = &self.inner {
            simulated.set_limit_load(name, load);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(name: usize, parent: Option<usize>) -> SharedLimit {
        let parent = parent.map(|parent| parent.to_string());
        SharedLimit { name: name.to_string(), parent, rate: Rate::default() }
    }

    #[test]
    fn a_name_keeps_its_id_and_a_removed_limits_id_is_used_last() {
        let plane = Dataplane::simulated();
        let set = |names: std::ops::Range<usize>| {
            plane.set_shared_limits(&Vec::from_iter(names.map(|name| limit(name, None))))
        };
        let (first, second) = (set(0..2).unwrap(), set(1..3).unwrap());
        assert_eq!(first["1"], second["1"]);
        assert!(first.values().all(|id| *id != second["2"]));
        let full = set(2..2 + LIMITS_MAX).unwrap();
        assert_eq!(BTreeSet::from_iter(full.values()).len(), LIMITS_MAX);
        assert!(set(0..LIMITS_MAX + 1).is_err());
    }

    #[test]
    fn a_wrong_tree_is_refused_and_the_former_stays() {
        let plane = Dataplane::simulated();
        let chain = |length| Vec::from_iter((0..length).map(|n: usize| limit(n, n.checked_sub(1))));
        plane.set_shared_limits(&chain(LIMIT_DEPTH_MAX)).unwrap();
        let cycle = vec![limit(0, Some(1)), limit(1, Some(0))];
        for wrong in [chain(LIMIT_DEPTH_MAX + 1), cycle, vec![limit(0, Some(1))]] {
            assert!(plane.set_shared_limits(&wrong).is_err(), "{wrong:?}");
            assert_eq!(plane.shared_limit_loads().len(), LIMIT_DEPTH_MAX);
        }
    }
}
