//! Group placement: preemption and hold-down.

use serde::{Deserialize, Serialize};

/// The way a group came to its active node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Arrival {
    /// From another node, by failover or planned switchover.
    #[default]
    Moved,
    /// Initial placement; the preferred node may not have joined yet.
    First,
    /// Moved by an operator; the group stays there.
    ByHand,
}

/// The settings and state that control automatic moves to a preferred node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// Whether the group fails back to a more preferred node automatically.
    pub preempt: bool,
    /// Seconds for which a node must be continuously eligible before the group moves to it automatically.
    pub hold_down_s: u32,
    /// The way the group came to its active node.
    pub arrival: Arrival,
    /// Names of all preferred nodes, best first, while some of them have not joined yet.
    pub awaited: Vec<String>,
}

impl Placement {
    /// Default hold-down time in seconds.
    pub const HOLD_DOWN_S: u32 = 60;

    /// Whether the group may move to a more preferred node automatically.
    #[must_use]
    pub const fn may_move(&self) -> bool {
        match self.arrival {
            Arrival::Moved => self.preempt,
            Arrival::First => true,
            Arrival::ByHand => false,
        }
    }
}

impl Default for Placement {
    fn default() -> Self {
        Self {
            preempt: false,
            hold_down_s: Self::HOLD_DOWN_S,
            arrival: Arrival::Moved,
            awaited: Vec::new(),
        }
    }
}
