//! Linearizability checker for register histories.
//!
//! Each session rate and one configuration value are registers. REST writes and linearizable reads go through random
//! nodes and are recorded with their invocation and response times. Every write has a unique value, which permits an
//! exact polynomial-time test (Gibbons and Korach, "Testing shared memories", 1997). Group the operations by value.
//! Value *a* must precede value *b* if an operation on *a* returned before one on *b* was invoked. The history is
//! linearizable unless two values must each precede the other, or a read returned before its write began.
//!
//! This module's tests cross-check the result with `stateright`'s brute-force tester, which is too slow for a whole
//! run.

use model::{SessionId, Tick};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// The effect of an operation on its register.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// Wrote a value that no other operation writes.
    Write,
    /// Read a value.
    Read,
}

/// One operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Op {
    pub(super) kind: Kind,
    pub(super) value: u64,
    pub(super) invoked: Tick,
    /// `None` if the outcome is unknown: a write may have taken effect at any later time, and a read is ignored.
    pub(super) returned: Option<Tick>,
}

/// A violation of linearizability.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Anomaly {
    /// A value was read that was never written.
    NeverWritten {
        value: u64,
    },
    /// A value was read before it was written.
    FromTheFuture {
        value: u64,
    },
    /// Each of two values must precede the other: one was lost or reappeared.
    Crossed {
        values: (u64, u64),
    },
    DoublyWritten {
        value: u64,
    },
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NeverWritten { value } => write!(f, "{value} was read but never written"),
            Self::FromTheFuture { value } => write!(f, "{value} was read before it was written"),
            Self::Crossed { values: (a, b) } => write!(
                f,
                "{a} precedes {b} and {b} precedes {a}: an acknowledged write was lost, or an old value reappeared"
            ),
            Self::DoublyWritten { value } => {
                write!(f, "{value} was written twice: a bug in the test")
            }
        }
    }
}

/// All operations of one value.
#[derive(Clone, Copy)]
struct Zone {
    value: u64,
    /// Earliest response time among them.
    first_return: Tick,
    /// Latest invocation time among them.
    last_invoke: Tick,
}

impl Zone {
    fn comes_before(&self, other: &Self) -> bool {
        self.first_return < other.last_invoke
    }
}

/// Checks one register, whose initial value is `initial`.
///
/// # Errors
/// The first anomaly.
pub(super) fn judge(initial: u64, ops: &[Op]) -> Result<(), Anomaly> {
    let mut writes = BTreeMap::from([(initial, (Tick::ZERO, Some(Tick::ZERO)))]);
    for op in ops.iter().filter(|op| op.kind == Kind::Write) {
        if writes.insert(op.value, (op.invoked, op.returned)).is_some() {
            return Err(Anomaly::DoublyWritten { value: op.value });
        }
    }
    // Reads without a response are ignored.
    let reads = || {
        let read = |op: &Op| Some((op.value, op.invoked, op.returned?));
        ops.iter().filter(|op| op.kind == Kind::Read).filter_map(read)
    };
    let mut zones: BTreeMap<u64, Zone> = BTreeMap::new();
    for (value, (invoked, returned)) in &writes {
        // A write with unknown outcome that was never read may not have happened. One that was read happened before the
        // first such response.
        if let Some(first_return) = *returned {
            zones.insert(*value, Zone { value: *value, first_return, last_invoke: *invoked });
        }
    }
    for (value, invoked, returned) in reads() {
        let (written, _) = writes.get(&value).ok_or(Anomaly::NeverWritten { value })?;
        if returned < *written {
            return Err(Anomaly::FromTheFuture { value });
        }
        let fresh = Zone { value, first_return: returned, last_invoke: *written };
        let zone = zones.entry(value).or_insert(fresh);
        zone.first_return = zone.first_return.min(returned);
        zone.last_invoke = zone.last_invoke.max(invoked);
    }
    let zones: Vec<Zone> = zones.into_values().collect();
    for (i, a) in zones.iter().enumerate() {
        if let Some(b) = zones[i + 1..].iter().find(|b| a.comes_before(b) && b.comes_before(a)) {
            return Err(Anomaly::Crossed { values: (a.value, b.value) });
        }
    }
    Ok(())
}

/// Identifies a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    /// The rate of a session.
    Rate(SessionId),
    /// A value of the running configuration: a write is a set and a commit.
    Setting,
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rate(session) => write!(f, "the rate of session {session}"),
            Self::Setting => f.write_str("the configuration"),
        }
    }
}

/// The operations recorded for each register.
#[derive(Debug, Default)]
pub(super) struct History {
    registers: BTreeMap<Key, Register>,
    /// Writes acknowledged only after a retry.
    repeated: usize,
}

#[derive(Debug, Default)]
struct Register {
    initial: u64,
    ops: Vec<Op>,
}

/// Operation counts of a history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Size {
    pub(super) registers: usize,
    pub(super) writes: usize,
    pub(super) reads: usize,
    /// Writes with unknown outcome.
    pub(super) unknown: usize,
    /// Writes acknowledged only after a retry.
    pub(super) repeated: usize,
}

impl History {
    /// Adds a register.
    pub(super) fn begin(&mut self, register: Key, initial: u64) {
        self.registers.insert(register, Register { initial, ops: Vec::new() });
    }

    /// The registers.
    pub(super) fn keys(&self) -> Vec<Key> {
        self.registers.keys().copied().collect()
    }

    /// Records an operation and returns its index.
    pub(super) fn add(&mut self, register: Key, op: Op) -> usize {
        let ops = &mut self.registers.entry(register).or_default().ops;
        ops.push(op);
        ops.len() - 1
    }

    /// Records the response to an operation; `repeated` if it needed retries.
    pub(super) fn answer(&mut self, register: Key, index: usize, at: Tick, repeated: bool) {
        self.repeated += usize::from(repeated);
        let ops = self.registers.get_mut(&register).map(|r| &mut r.ops);
        if let Some(op) = ops.and_then(|ops| ops.get_mut(index)) {
            op.returned = Some(at);
        }
    }

    /// Whether any write of a register was answered.
    pub(super) fn has_acknowledged_write(&self, register: Key) -> bool {
        let written = |op: &Op| op.kind == Kind::Write && op.returned.is_some();
        self.registers.get(&register).is_some_and(|r| r.ops.iter().any(written))
    }

    /// Checks every register.
    ///
    /// # Errors
    /// The first register with an anomaly, and the operations of the values in it.
    pub(super) fn verdict(&self) -> anyhow::Result<()> {
        for (key, register) in &self.registers {
            if let Err(anomaly) = judge(register.initial, &register.ops) {
                anyhow::bail!("{key} is not linearizable: {anomaly}{}", register.describe(anomaly));
            }
        }
        Ok(())
    }

    /// Returns the operation counts.
    pub(super) fn size(&self) -> Size {
        let (registers, repeated) = (self.registers.len(), self.repeated);
        let mut size = Size { registers, repeated, ..Size::default() };
        for op in self.registers.values().flat_map(|r| &r.ops) {
            match (op.kind, op.returned) {
                (Kind::Write, Some(_)) => size.writes += 1,
                (Kind::Write, None) => size.unknown += 1,
                (Kind::Read, Some(_)) => size.reads += 1,
                (Kind::Read, None) => {}
            }
        }
        size
    }
}

impl Register {
    fn describe(&self, anomaly: Anomaly) -> String {
        let (a, b) = match anomaly {
            Anomaly::NeverWritten { value }
            | Anomaly::FromTheFuture { value }
            | Anomaly::DoublyWritten { value } => (value, value),
            Anomaly::Crossed { values } => values,
        };
        let seconds = |at: Tick| Duration::from_nanos(at.as_ns()).as_secs_f64();
        let mut text = String::new();
        for op in self.ops.iter().filter(|op| op.value == a || op.value == b) {
            let returned = op.returned.map_or("?".into(), |at| format!("{:.4}", seconds(at)));
            text += &format!(
                "\n  {:?} {} from {:.4} to {returned} s",
                op.kind,
                op.value,
                seconds(op.invoked)
            );
        }
        text
    }
}

#[cfg(test)]
mod tests;
