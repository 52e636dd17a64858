//! Obstacles: what keeps a node from taking a group, whatever the other nodes can do.

use crate::connectivity::Connectivity;
use crate::eligibility::{Fault, Faults, describe};
use model::Revision;
use platform::Bug;
use std::net::Ipv4Addr;

/// Maximum kernel lag of a last resort, in Raft log entries: a few seconds on a busy cluster.
const LAG_MAX: u64 = 5_000;

/// A reason why a node is not eligible. A node that has several reports the one that is listed first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Obstacle {
    /// The node is a witness.
    #[error("a witness owns no group")]
    Witness,
    /// Its data plane failed to open.
    #[error("its data plane did not open; its log says why (TANDEM-DATAPLANE-FAILED)")]
    NoDataplane,
    /// Its daemon is stopping.
    #[error("it is stopping")]
    Stopping,
    /// The group's core address is the own address of the member with this name, whose kernel answers for it too.
    #[error("the core address {0} is the own address of {1}")]
    CoreAddressTaken(Ipv4Addr, String),
    /// It has these faults.
    #[error("{}", describe(.0))]
    Faults(Faults),
    /// It has ports with carrier, but nothing answers on any.
    #[error("{0}")]
    SilentPorts(String),
    /// It has no port with carrier.
    #[error("{0}")]
    NoPort(String),
    /// Too few voters answer it.
    #[error("it reaches no majority of the voters; see `bngctl cluster paths`")]
    NoMajority,
    /// An operator has drained it.
    #[error("it is drained (`bngctl node undrain` ends that)")]
    Drained,
    /// Its fence must stay closed for now, since another owner may still act on a different membership.
    #[error("it learned the members less than a lease ago")]
    Unsettled,
    /// Its kernel lacks the latest changes, as during a full resync.
    #[error("the kernel is not programmed up to the group's revision")]
    KernelBehind,
    /// Its kernel may map addresses to the wrong subscribers.
    #[error("the kernel is far behind the group's revision")]
    KernelFarBehind,
}

impl Obstacle {
    /// Returns whether the node may still get the group if no node is eligible. The sessions in its kernel then keep
    /// working, whereas without an owner they would all drop.
    #[must_use]
    pub fn allows_last_resort(&self) -> bool {
        match self {
            Self::Faults(faults) => faults.keys().copied().all(Fault::allows_last_resort),
            // A silent port may have been repaired unnoticed, so it is worth a try.
            Self::SilentPorts(_) | Self::NoMajority | Self::Drained | Self::KernelBehind => true,
            Self::Witness
            | Self::NoDataplane
            | Self::Stopping
            | Self::CoreAddressTaken(..)
            | Self::NoPort(_)
            | Self::Unsettled
            | Self::KernelFarBehind => false,
        }
    }

    /// Returns whether the subscribers of an active node may lack service, so that any eligible node is better.
    #[must_use]
    pub fn impairs_forwarding(&self) -> bool {
        match self {
            Self::Faults(faults) => faults.keys().copied().any(Fault::impairs_forwarding),
            Self::Witness
            | Self::NoDataplane
            | Self::CoreAddressTaken(..)
            | Self::SilentPorts(_)
            | Self::NoPort(_)
            | Self::NoMajority => true,
            Self::Stopping
            | Self::Drained
            | Self::Unsettled
            | Self::KernelBehind
            | Self::KernelFarBehind => false,
        }
    }

    /// Returns whether it usually ends by itself within moments.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Unsettled | Self::KernelBehind | Self::KernelFarBehind)
    }
}

/// The facts about a node that are the same for all groups.
#[derive(Clone, Debug, Default)]
pub struct NodeFacts {
    /// Its faults.
    pub faults: Faults,
    /// Whether its daemon is stopping.
    pub is_stopping: bool,
    /// Whether an operator has drained it.
    pub is_drained: bool,
    /// Whether the cluster has a leader, but this node could not get a quorum lease.
    pub lacks_majority: bool,
    /// Whether it learned the members less than a lease ago.
    pub is_unsettled: bool,
}

/// A node's data plane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kernel {
    /// A witness has none.
    Absent,
    /// It did not open.
    Failed,
    /// It is programmed up to this revision; 0 until this process has programmed it.
    Programmed(Revision),
}

/// The facts about a node and one group.
#[derive(Clone, Debug)]
pub struct GroupFacts {
    /// The node's data plane.
    pub kernel: Kernel,
    /// The revision that its kernel needs.
    pub needed: Revision,
    /// Whether its fence for the group is open.
    pub is_forwarding: bool,
    /// Its ports and routes.
    pub connectivity: Connectivity,
    /// The group's core address and the name of another member, if it is that member's own address.
    pub core_address_holder: Option<(Ipv4Addr, String)>,
}

impl NodeFacts {
    /// Returns the obstacles to taking any group, in order.
    #[must_use]
    pub fn obstacles(&self) -> Vec<Obstacle> {
        let mut all = Vec::new();
        if self.is_stopping {
            all.push(Obstacle::Stopping);
        }
        if !self.faults.is_empty() {
            all.push(Obstacle::Faults(self.faults.clone()));
        }
        if self.lacks_majority {
            all.push(Obstacle::NoMajority);
        }
        if self.is_drained {
            all.push(Obstacle::Drained);
        }
        if self.is_unsettled {
            all.push(Obstacle::Unsettled);
        }
        all
    }

    /// Returns the obstacles to taking one group, in order.
    #[must_use]
    pub fn obstacles_for(&self, group: &GroupFacts) -> Vec<Obstacle> {
        let programmed = match group.kernel {
            Kernel::Absent => return vec![Obstacle::Witness],
            Kernel::Failed => return vec![Obstacle::NoDataplane],
            Kernel::Programmed(revision) => revision,
        };
        let mut all = self.obstacles();
        // New members keep only a closed fence from opening. As an obstacle of the active node, they would make an
        // equal node seem better.
        if group.is_forwarding {
            all.retain(|obstacle| *obstacle != Obstacle::Unsettled);
        }
        if let Some((address, holder)) = &group.core_address_holder {
            all.push(Obstacle::CoreAddressTaken(*address, holder.clone()));
        }
        all.extend(ports(&group.connectivity));
        // A fault, such as an entry that the kernel rejects, can hold back all nodes for long. One must still serve.
        if self.faults.is_empty() {
            all.extend(lag(programmed, group.needed));
        }
        all.sort();
        all
    }
}

/// A node with some working ports has no obstacle. It is compared with the other nodes instead.
fn ports(connectivity: &Connectivity) -> Option<Obstacle> {
    let carrier_loss = connectivity.carrier_loss();
    if Bug::PortStopsNode.is_planted() && carrier_loss.is_some() {
        return carrier_loss.map(Obstacle::NoPort);
    }
    if !connectivity.working().is_empty() {
        return None;
    }
    if let Some(why) = connectivity.silence() {
        return Some(Obstacle::SilentPorts(why));
    }
    let why = carrier_loss.unwrap_or_else(|| "no access port of the group on this node".to_owned());
    Some(Obstacle::NoPort(why))
}

fn lag(programmed: Revision, needed: Revision) -> Option<Obstacle> {
    if programmed >= needed {
        None
    } else if programmed == Revision(0) || needed.0 - programmed.0 > LAG_MAX {
        Some(Obstacle::KernelFarBehind)
    } else {
        Some(Obstacle::KernelBehind)
    }
}
