//! Ledger of acknowledged writes, compared with the stored data after a power cut.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// An object that is written. Each has a single writer, so its writes are sequential.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    /// A PPPoE user; the value is its rate.
    User(String),
    /// The session of a static subscriber; the value is its rate.
    Session(Ipv4Addr),
    /// A large part of the configuration.
    Setting,
    /// A batch of users, by its name.
    Batch(String),
}

#[derive(Clone, Copy, Debug, Default)]
struct Register {
    /// The last value that was acknowledged, or read.
    acked: u64,
    /// A later value that was sent but not acknowledged; it may have been stored instead.
    sent: Option<u64>,
}

/// All values written; 0 means absent.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    registers: BTreeMap<Key, Register>,
    numbers: u64,
    acknowledged: u64,
    /// Client errors (4xx) returned since the last comparison.
    refused: Vec<String>,
}

/// Result of a comparison after a power cut.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Verdict {
    /// Number of objects with an acknowledged value.
    pub(super) acknowledged: usize,
    /// Descriptions of the lost or wrong values.
    pub(super) missing: Vec<String>,
}

impl Verdict {
    /// Summarises the losses, naming the first few.
    pub(super) fn summary(&self) -> String {
        const NAMED: usize = 3;
        let named: Vec<&str> = self.missing.iter().take(NAMED).map(String::as_str).collect();
        let Self { acknowledged, missing } = self;
        format!("{acknowledged} acknowledged, {} wrong: {}", missing.len(), named.join("; "))
    }
}

impl Ledger {
    /// Returns the next unique number.
    pub(super) fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    /// Records a write before it is sent.
    pub(super) fn send(&mut self, key: &Key, value: u64) {
        self.registers.entry(key.clone()).or_default().sent = Some(value);
    }

    /// Records that a write was acknowledged.
    pub(super) fn acknowledge(&mut self, key: &Key, value: u64) {
        self.registers.insert(key.clone(), Register { acked: value, sent: None });
        self.acknowledged += 1;
    }

    /// Records a write that the node rejected as invalid.
    pub(super) fn refused(&mut self, message: String) {
        self.refused.push(message);
    }

    /// Number of acknowledged writes.
    pub(super) fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Compares the ledger with `found`. Values found count as acknowledged from now on and must not disappear later.
    pub(super) fn compare(&mut self, found: &BTreeMap<Key, u64>) -> Verdict {
        // Rejections count as failures: a rejected writer stops, so its kind of write goes untested.
        let mut verdict = Verdict { missing: std::mem::take(&mut self.refused), acknowledged: 0 };
        for (key, register) in &mut self.registers {
            let value = found.get(key).copied().unwrap_or_default();
            verdict.acknowledged += usize::from(register.acked > 0);
            if value != register.acked && Some(value) != register.sent {
                let Register { acked, sent } = *register;
                let sent = sent.map(|sent| format!(", and {sent} was sent")).unwrap_or_default();
                verdict.missing.push(format!("{key:?} is {value}, {acked} was acknowledged{sent}"));
            }
            *register = Register { acked: value, sent: None };
        }
        verdict
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acknowledged_writes_must_survive_and_unacknowledged_ones_may() {
        // Columns: acknowledged, sent afterwards, found, valid.
        let rows = [
            (3, None, 3, true),
            (3, Some(5), 3, true),
            (3, Some(5), 5, true),
            (0, Some(5), 0, true),
            (3, Some(0), 0, true),
            (3, None, 0, false),
            (3, Some(5), 2, false),
            (3, None, 4, false),
        ];
        for row @ (acked, sent, found, is_right) in rows {
            let mut ledger = Ledger::default();
            ledger.acknowledge(&Key::Setting, acked);
            if let Some(value) = sent {
                ledger.send(&Key::Setting, value);
            }
            let verdict = ledger.compare(&BTreeMap::from([(Key::Setting, found)]));
            assert_eq!(verdict.missing.is_empty(), is_right, "{row:?}");
            assert_eq!(verdict.acknowledged, usize::from(acked > 0), "{row:?}");
        }
    }

    #[test]
    fn a_value_that_was_read_must_not_disappear() {
        let mut ledger = Ledger::default();
        ledger.send(&Key::Setting, 7);
        assert_eq!(ledger.compare(&BTreeMap::from([(Key::Setting, 7)])), Verdict::default());
        assert_eq!(ledger.compare(&BTreeMap::new()).missing.len(), 1);
    }
}
