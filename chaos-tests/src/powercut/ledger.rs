//! What callers were told, to be compared with what is there after a power cut.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// Something that callers write. Each has one caller, whose writes follow one another.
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
    told: u64,
    /// A value that was sent since and has no answer: it may be there instead.
    sent: Option<u64>,
}

/// Everything that was written. A value of 0 is an absent one.
#[derive(Debug, Default)]
pub(super) struct Book {
    registers: BTreeMap<Key, Register>,
    numbers: u64,
    acknowledged: u64,
    /// What callers did wrong since the last look, by the words of the node.
    refused: Vec<String>,
}

/// What a look after a power cut has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Verdict {
    /// How many different things had been acknowledged.
    pub(super) acknowledged: usize,
    /// What of them is not there, in words.
    pub(super) missing: Vec<String>,
}

impl Verdict {
    /// What is missing, at most a few of them by name.
    pub(super) fn words(&self) -> String {
        const NAMED: usize = 3;
        let named: Vec<&str> = self.missing.iter().take(NAMED).map(String::as_str).collect();
        let Self { acknowledged, missing } = self;
        format!("{acknowledged} acknowledged, {} wrong: {}", missing.len(), named.join("; "))
    }
}

impl Book {
    /// A number greater than all before.
    pub(super) fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    /// Notes a write before it is sent.
    pub(super) fn send(&mut self, key: &Key, value: u64) {
        self.registers.entry(key.clone()).or_default().sent = Some(value);
    }

    /// Notes that a write was acknowledged.
    pub(super) fn told(&mut self, key: &Key, value: u64) {
        self.registers.insert(key.clone(), Register { told: value, sent: None });
        self.acknowledged += 1;
    }

    /// Notes a write that the node called wrong.
    pub(super) fn refused(&mut self, words: String) {
        self.refused.push(words);
    }

    /// How many writes were acknowledged so far.
    pub(super) fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Compares with what is there. What was found counts as told from now on: it may not go away later.
    pub(super) fn compare(&mut self, found: &BTreeMap<Key, u64>) -> Verdict {
        // A caller that is refused writes nothing more, and then nothing of its kind is tried.
        let mut verdict = Verdict { missing: std::mem::take(&mut self.refused), acknowledged: 0 };
        for (key, register) in &mut self.registers {
            let value = found.get(key).copied().unwrap_or_default();
            verdict.acknowledged += usize::from(register.told > 0);
            if value != register.told && Some(value) != register.sent {
                let Register { told, sent } = *register;
                let sent = sent.map(|sent| format!(", and {sent} was sent")).unwrap_or_default();
                verdict.missing.push(format!("{key:?} is {value}, {told} was acknowledged{sent}"));
            }
            *register = Register { told: value, sent: None };
        }
        verdict
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_acknowledged_write_has_to_be_there_and_one_without_an_answer_may_be() {
        // acknowledged, sent after it, found, whether that is right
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
        for row @ (told, sent, found, is_right) in rows {
            let mut book = Book::default();
            book.told(&Key::Setting, told);
            if let Some(value) = sent {
                book.send(&Key::Setting, value);
            }
            let verdict = book.compare(&BTreeMap::from([(Key::Setting, found)]));
            assert_eq!(verdict.missing.is_empty(), is_right, "{row:?}");
            assert_eq!(verdict.acknowledged, usize::from(told > 0), "{row:?}");
        }
    }

    #[test]
    fn what_was_read_once_may_not_go_away() {
        let mut book = Book::default();
        book.send(&Key::Setting, 7);
        assert_eq!(book.compare(&BTreeMap::from([(Key::Setting, 7)])), Verdict::default());
        assert_eq!(book.compare(&BTreeMap::new()).missing.len(), 1);
    }
}
