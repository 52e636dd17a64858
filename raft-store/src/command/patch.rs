//! A document as parts of another: what a small change of a large one is in the log.

use super::CommandError;
use super::proto::{self, document_part};
use imara_diff::{Algorithm, Diff, InternedInput};
use std::fmt;

/// A part of a document that is made of another, its base.
#[derive(Clone, PartialEq, Eq)]
pub enum Part {
    /// What the base has there.
    Keep {
        /// First octet.
        from: usize,
        /// How many.
        octets: usize,
    },
    /// Octets that the base does not have.
    Insert(Vec<u8>),
}

impl fmt::Debug for Part {
    /// Leaves octets out: some are secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Keep { from, octets } => write!(f, "keep {octets} from {from}"),
            Self::Insert(octets) => write!(f, "insert {}", octets.len()),
        }
    }
}

/// What ends a token: most changes add or replace whole ones in JSON.
fn ends_token(octet: &u8) -> bool {
    matches!(octet, b',' | b'{')
}

/// Where each token begins, and where the last one ends.
fn places(text: &[u8]) -> Vec<usize> {
    let mut end = 0;
    let ends = text.split_inclusive(ends_token).map(|token| {
        end += token.len();
        end
    });
    std::iter::once(0).chain(ends).collect()
}

/// Octets that are compared at once.
const BLOCK: usize = 256;

/// How many octets two texts have in common at their front.
fn common_front(a: &[u8], b: &[u8]) -> usize {
    let blocks = a.chunks_exact(BLOCK).zip(b.chunks_exact(BLOCK));
    let same = blocks.take_while(|(a, b)| a == b).count() * BLOCK;
    same + a[same..].iter().zip(&b[same..]).take_while(|(a, b)| a == b).count()
}

/// The same at their back.
fn common_back(a: &[u8], b: &[u8]) -> usize {
    let blocks = a.rchunks_exact(BLOCK).zip(b.rchunks_exact(BLOCK));
    let same = blocks.take_while(|(a, b)| a == b).count() * BLOCK;
    let (a, b) = (&a[..a.len() - same], &b[..b.len() - same]);
    same + a.iter().rev().zip(b.iter().rev()).take_while(|(a, b)| a == b).count()
}

impl Part {
    /// The parts that make `new` of `old`.
    ///
    /// JSON is compared value by value, so what stands in the same order in both is kept. Of two texts, an insertion
    /// has whole characters.
    #[must_use]
    pub fn between(old: &[u8], new: &[u8]) -> Vec<Self> {
        // Most changes are in one place, and only what lies around it needs a closer look.
        let front = common_front(old, new);
        let front = new[..front].iter().rposition(ends_token).map_or(0, |last| last + 1);
        let back = common_back(&old[front..], &new[front..]);
        let tail = &new[new.len() - back..];
        let back = tail.iter().position(ends_token).map_or(0, |first| back - first - 1);
        let (old_middle, new_middle) =
            (&old[front..old.len() - back], &new[front..new.len() - back]);

        let mut input = InternedInput::default();
        input.update_before(old_middle.split_inclusive(ends_token));
        input.update_after(new_middle.split_inclusive(ends_token));
        let (old_places, new_places) = (places(old_middle), places(new_middle));
        let at = |places: &[usize], token: u32| places[token as usize];
        let mut parts = Vec::new();
        let mut kept_to = 0;
        for hunk in Diff::compute(Algorithm::Histogram, &input).hunks() {
            let from = front + at(&old_places, hunk.before.start);
            parts.push(Self::Keep { from: kept_to, octets: from - kept_to });
            kept_to = front + at(&old_places, hunk.before.end);
            let added = at(&new_places, hunk.after.start)..at(&new_places, hunk.after.end);
            parts.push(Self::Insert(new_middle[added].to_vec()));
        }
        parts.push(Self::Keep { from: kept_to, octets: old.len() - kept_to });
        parts.retain(|part| part.octets() > 0);
        parts
    }

    fn octets(&self) -> usize {
        match self {
            Self::Keep { octets, .. } => *octets,
            Self::Insert(octets) => octets.len(),
        }
    }

    /// How many octets the parts make together.
    #[must_use]
    pub fn sum(parts: &[Self]) -> usize {
        parts.iter().map(Self::octets).fold(0, usize::saturating_add)
    }

    /// How many octets the parts take in the log, about.
    #[must_use]
    pub fn cost(parts: &[Self]) -> usize {
        let octets = |part: &Self| match part {
            Self::Keep { .. } => 12,
            Self::Insert(octets) => octets.len() + 6,
        };
        parts.iter().map(octets).sum()
    }

    /// What the parts make of a base; `None` when one of them lies outside it.
    #[must_use]
    pub fn assemble(parts: &[Self], base: &[u8]) -> Option<Vec<u8>> {
        let mut made = Vec::new();
        for part in parts {
            made.extend_from_slice(match part {
                Self::Keep { from, octets } => base.get(*from..from.checked_add(*octets)?)?,
                Self::Insert(octets) => octets,
            });
        }
        Some(made)
    }
}

impl From<&Part> for proto::DocumentPart {
    fn from(part: &Part) -> Self {
        let number = |octets: usize| u64::try_from(octets).unwrap_or(u64::MAX);
        let kind = match part {
            Part::Keep { from, octets } => document_part::Kind::Keep(proto::DocumentSpan {
                from: number(*from),
                octets: number(*octets),
            }),
            Part::Insert(octets) => document_part::Kind::Insert(octets.clone()),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<proto::DocumentPart> for Part {
    type Error = CommandError;

    fn try_from(part: proto::DocumentPart) -> Result<Self, CommandError> {
        let number = |value: u64| {
            let out_of_range = CommandError::OutOfRange { field: "document_part.keep", value };
            usize::try_from(value).map_err(|_| out_of_range)
        };
        Ok(match part.kind.ok_or(CommandError::UnknownVariant("document_part"))? {
            document_part::Kind::Keep(proto::DocumentSpan { from, octets }) => {
                Self::Keep { from: number(from)?, octets: number(octets)? }
            }
            document_part::Kind::Insert(octets) => Self::Insert(octets),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[track_caller]
    fn parts(old: &str, new: &str) -> Vec<Part> {
        let parts = Part::between(old.as_bytes(), new.as_bytes());
        let made = Part::assemble(&parts, old.as_bytes());
        assert_eq!(made.as_deref(), Some(new.as_bytes()), "{parts:?}");
        assert_eq!(Part::sum(&parts), new.len());
        parts
    }

    fn inserted(parts: &[Part]) -> usize {
        let octets = |part: &Part| if let Part::Insert(octets) = part { octets.len() } else { 0 };
        parts.iter().map(octets).sum()
    }

    #[test]
    fn a_change_in_several_places_is_as_long_as_what_is_new_in_them() {
        let rule = |n: usize| format!("\"{n:05}\":{{\"action\":\"pass\",\"port\":{n}}}");
        let tree = |rules: Vec<String>, author: &str| {
            format!("{{\"tree\":{{\"rules\":{{{}}}}},\"author\":\"{author}\"}}", rules.join(","))
        };
        let old = tree((0..5000).map(rule).collect(), "ann");
        let without = (0..5000).filter(|n| ![17, 4000].contains(n)).chain([5000]).map(rule);
        let new = tree(without.collect(), "bob");
        let parts = parts(&old, &new);
        assert!(inserted(&parts) < 200 && parts.len() < 12, "{parts:?}");
    }

    #[test]
    fn parts_outside_the_base_make_nothing() {
        for (from, octets) in [(0, 4), (4, 0), (usize::MAX, 2), (2, usize::MAX)] {
            assert_eq!(Part::assemble(&[Part::Keep { from, octets }], b"abc"), None, "{from}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_made_of_any_other(old in "[a{,\u{e9}]{0,40}", new in "[a{,\u{e9}]{0,40}") {
            for part in parts(&old, &new) {
                if let Part::Insert(octets) = part {
                    prop_assert!(String::from_utf8(octets).is_ok(), "a character is cut");
                }
            }
        }
    }
}
