//! Delta encoding for documents, so that a small change to a large document makes a small log entry.

use super::CommandError;
use super::proto::{self, document_part};
use imara_diff::{Algorithm, Diff, InternedInput};
use std::fmt;

/// One part of a delta against a base document.
#[derive(Clone, PartialEq, Eq)]
pub enum Part {
    /// Copies a byte range from the base.
    Keep {
        /// Offset in the base.
        from: usize,
        /// Length in bytes.
        len: usize,
    },
    /// Inserts new bytes.
    Insert(Vec<u8>),
}

impl fmt::Debug for Part {
    /// Omits the inserted bytes, which may be secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Keep { from, len } => write!(f, "keep {len} from {from}"),
            Self::Insert(bytes) => write!(f, "insert {}", bytes.len()),
        }
    }
}

/// Returns whether `byte` ends a token. Most JSON edits add or replace whole tokens.
fn ends_token(byte: &u8) -> bool {
    matches!(byte, b',' | b'{')
}

/// Returns the start offset of each token, followed by the end of the last one.
fn offsets(text: &[u8]) -> Vec<usize> {
    let mut end = 0;
    let ends = text.split_inclusive(ends_token).map(|token| {
        end += token.len();
        end
    });
    std::iter::once(0).chain(ends).collect()
}

/// Bytes compared at a time.
const BLOCK: usize = 256;

/// Returns the length of the common prefix.
fn common_prefix(a: &[u8], b: &[u8]) -> usize {
    let blocks = a.as_chunks::<BLOCK>().0.iter().zip(b.as_chunks::<BLOCK>().0);
    let same = blocks.take_while(|(a, b)| a == b).count() * BLOCK;
    same + a[same..].iter().zip(&b[same..]).take_while(|(a, b)| a == b).count()
}

/// Returns the length of the common suffix.
fn common_suffix(a: &[u8], b: &[u8]) -> usize {
    let blocks = a.rchunks_exact(BLOCK).zip(b.rchunks_exact(BLOCK));
    let same = blocks.take_while(|(a, b)| a == b).count() * BLOCK;
    let a = &a[..a.len() - same];
    let b = &b[..b.len() - same];
    same + a.iter().rev().zip(b.iter().rev()).take_while(|(a, b)| a == b).count()
}

impl Part {
    /// Computes the delta that turns `old` into `new`.
    ///
    /// JSON is compared token by token, so values that appear in the same order in both are kept. If both inputs are
    /// UTF-8, no insertion splits a character, because tokens end at ASCII bytes.
    #[must_use]
    pub fn between(old: &[u8], new: &[u8]) -> Vec<Self> {
        // Most edits are local, so strip the common prefix and suffix before diffing. Both are shortened to whole
        // tokens.
        let front = common_prefix(old, new);
        let front = new[..front].iter().rposition(ends_token).map_or(0, |last| last + 1);
        // The suffix is sought only after the prefix, so that the two cannot overlap.
        let back = common_suffix(&old[front..], &new[front..]);
        let tail = &new[new.len() - back..];
        let back = tail.iter().position(ends_token).map_or(0, |first| back - first - 1);
        let old_middle = &old[front..old.len() - back];
        let new_middle = &new[front..new.len() - back];

        let mut input = InternedInput::default();
        input.update_before(old_middle.split_inclusive(ends_token));
        input.update_after(new_middle.split_inclusive(ends_token));

        let old_offsets = offsets(old_middle);
        let new_offsets = offsets(new_middle);
        let at = |offsets: &[usize], token: u32| offsets[token as usize];

        // Each hunk keeps the old bytes before it, skips those that it removes, and inserts those that it adds.
        let mut parts = Vec::new();
        let mut kept_to = 0;
        for hunk in Diff::compute(Algorithm::Histogram, &input).hunks() {
            let from = front + at(&old_offsets, hunk.before.start);
            parts.push(Self::Keep { from: kept_to, len: from - kept_to });
            kept_to = front + at(&old_offsets, hunk.before.end);
            let added = at(&new_offsets, hunk.after.start)..at(&new_offsets, hunk.after.end);
            parts.push(Self::Insert(new_middle[added].to_vec()));
        }
        parts.push(Self::Keep { from: kept_to, len: old.len() - kept_to });
        // A hunk that only removes, or that is at either end of the document, has left an empty part.
        parts.retain(|part| part.size() > 0);
        parts
    }

    fn size(&self) -> usize {
        match self {
            Self::Keep { len, .. } => *len,
            Self::Insert(bytes) => bytes.len(),
        }
    }

    /// Returns the length of the document that the parts produce.
    #[must_use]
    pub fn sum(parts: &[Self]) -> usize {
        parts.iter().map(Self::size).fold(0, usize::saturating_add)
    }

    /// Returns the approximate encoded size of the parts, in bytes.
    #[must_use]
    pub fn cost(parts: &[Self]) -> usize {
        parts
            .iter()
            .map(|part| match part {
                Self::Keep { .. } => 12,
                Self::Insert(bytes) => bytes.len() + 6,
            })
            .sum()
    }

    /// Applies the delta to `base`. Returns `None` if a part is out of range.
    #[must_use]
    pub fn assemble(parts: &[Self], base: &[u8]) -> Option<Vec<u8>> {
        let mut result = Vec::new();
        for part in parts {
            result.extend_from_slice(match part {
                Self::Keep { from, len } => base.get(*from..from.checked_add(*len)?)?,
                Self::Insert(bytes) => bytes,
            });
        }
        Some(result)
    }
}

impl From<&Part> for proto::DocumentPart {
    fn from(part: &Part) -> Self {
        let number = |bytes: usize| u64::try_from(bytes).unwrap_or(u64::MAX);
        let kind = match part {
            Part::Keep { from, len } => document_part::Kind::Keep(proto::DocumentSpan {
                from: number(*from),
                len: number(*len),
            }),
            Part::Insert(bytes) => document_part::Kind::Insert(bytes.clone()),
        };
        Self { kind: Some(kind) }
    }
}

/// Decodes the offset or length of a kept range.
fn read_size(value: u64) -> Result<usize, CommandError> {
    usize::try_from(value)
        .map_err(|_| CommandError::OutOfRange { field: "document_part.keep", value })
}

impl TryFrom<proto::DocumentPart> for Part {
    type Error = CommandError;

    fn try_from(part: proto::DocumentPart) -> Result<Self, CommandError> {
        Ok(match part.kind.ok_or(CommandError::UnknownVariant("document_part"))? {
            document_part::Kind::Keep(proto::DocumentSpan { from, len }) => {
                Self::Keep { from: read_size(from)?, len: read_size(len)? }
            }
            document_part::Kind::Insert(bytes) => Self::Insert(bytes),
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
        let result = Part::assemble(&parts, old.as_bytes());
        assert_eq!(result.as_deref(), Some(new.as_bytes()), "{parts:?}");
        assert_eq!(Part::sum(&parts), new.len());
        parts
    }

    fn inserted(parts: &[Part]) -> usize {
        let bytes = |part: &Part| if let Part::Insert(bytes) = part { bytes.len() } else { 0 };
        parts.iter().map(bytes).sum()
    }

    #[test]
    fn scattered_edits_produce_a_small_delta() {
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
    fn out_of_range_parts_are_rejected() {
        for (from, len) in [(0, 4), (4, 0), (usize::MAX, 2), (2, usize::MAX)] {
            assert_eq!(Part::assemble(&[Part::Keep { from, len }], b"abc"), None, "{from}");
        }
    }

    proptest! {
        #[test]
        fn a_delta_round_trips_for_any_two_texts(old in "[a{,\u{e9}]{0,40}", new in "[a{,\u{e9}]{0,40}") {
            for part in parts(&old, &new) {
                if let Part::Insert(bytes) = part {
                    prop_assert!(String::from_utf8(bytes).is_ok(), "a character was split");
                }
            }
        }
    }
}
