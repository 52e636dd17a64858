//! Scenario description of a VRRP simulation: topology, faults and planted bugs.

use model::Tick;
use std::time::Duration;

/// One of the two switches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    /// The first switch.
    Left,
    /// The second switch, behind the trunk.
    Right,
}

impl Side {
    /// Both sides.
    pub const BOTH: [Self; 2] = [Self::Left, Self::Right];

    pub(super) const fn other(self) -> Self {
        match self {
            Self::Left => Self::Right,
            Self::Right => Self::Left,
        }
    }

    pub(super) const fn index(self) -> usize {
        match self {
            Self::Left => 0,
            Self::Right => 1,
        }
    }
}

/// The master election method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Raft and the quorum lease decide; VRRP only announces.
    Tandem(Option<Bug>),
    /// Standard RFC 9568 election. The first speaker has the highest priority.
    Stock,
}

/// A planted bug that the checker must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// The kernel ignores the fence deadline, so only the daemon's state decides who is master.
    NoKernelFence,
    /// The group is reassigned before the promise to the owner expires.
    EarlyTakeover,
}

/// A fault or an operator action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The trunk between the switches fails without loss of carrier anywhere else.
    TrunkDown,
    /// The trunk works again.
    TrunkUp,
    /// The speaker's access link loses carrier.
    LinkDown(usize),
    /// The access link has carrier again.
    LinkUp(usize),
    /// The speaker's daemon is killed; its kernel keeps running.
    Kill(usize),
    /// The daemon restarts.
    Start(usize),
    /// Daemon and kernel die at once.
    PowerOff(usize),
    /// The daemon is stopped (SIGSTOP); its kernel keeps running.
    Pause(usize),
    /// The paused daemon resumes.
    Resume(usize),
    /// The speaker loses the cluster's network, but not the access network.
    Isolate(usize),
    /// The speaker is back in the cluster's network.
    Rejoin(usize),
    /// An operator hands the group to this speaker (Tandem only).
    HandOver(usize),
}

/// One run.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The master election method.
    pub kind: Kind,
    /// The switch of each speaker.
    pub speakers: Vec<Side>,
    /// Faults and their times.
    pub faults: Vec<(Tick, Fault)>,
    /// Frames lost on each hop, in thousandths.
    pub lost_per_mille: u32,
    /// Duration of the run.
    pub length: Duration,
}

impl Scenario {
    /// Returns a run of three seconds without faults: one speaker on each side.
    #[must_use]
    pub fn new(kind: Kind) -> Self {
        Self {
            kind,
            speakers: vec![Side::Left, Side::Right],
            faults: vec![],
            lost_per_mille: 0,
            length: Duration::from_secs(3),
        }
    }

    /// Adds a fault.
    #[must_use]
    pub fn at_ms(mut self, at_ms: u64, fault: Fault) -> Self {
        self.faults.push((Tick::from_ms(at_ms), fault));
        self
    }
}
