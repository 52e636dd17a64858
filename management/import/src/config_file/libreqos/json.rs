//! JSON objects with the line of each member. Unlike a map, they keep repeated keys.

use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt;

/// The members of an object, in the order of the file.
pub(super) type Members<'a> = Vec<(String, &'a RawValue)>;

struct MembersVisitor;

impl<'de> Visitor<'de> for MembersVisitor {
    type Value = Members<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

/// Returns the members of an object, or `None` for another value.
pub(super) fn members(json: &str) -> Option<Members<'_>> {
    serde_json::Deserializer::from_str(json).deserialize_map(MembersVisitor).ok()
}

/// Returns the content of a string, or the text of another value.
pub(super) fn text(value: &RawValue) -> String {
    serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned())
}

/// Removes the comments that start with `//` or `#`, and keeps the lines.
pub(super) fn without_comments(text: &str) -> String {
    text.lines().flat_map(|line| [before_comment(line), "\n"]).collect()
}

/// Returns a line up to its comment. The signs of a comment do not count inside a string.
fn before_comment(line: &str) -> &str {
    let mut is_in_string = false;
    let mut is_escaped = false;
    for (at, c) in line.char_indices() {
        if c == '"' && !is_escaped {
            is_in_string = !is_in_string;
        }
        is_escaped = c == '\\' && !is_escaped;
        if !is_in_string && (c == '#' || line[at..].starts_with("//")) {
            return &line[..at];
        }
    }
    line
}

/// The lines of a JSON text.
pub(super) struct Lines<'a> {
    text: &'a str,
    /// The offset of each line break.
    breaks: Vec<usize>,
}

impl<'a> Lines<'a> {
    pub(super) fn of(text: &'a str) -> Self {
        Self { text, breaks: text.match_indices('\n').map(|(at, _)| at).collect() }
    }

    /// Returns the line of a member's key. `value` must be borrowed from the text.
    pub(super) fn of_member(&self, value: &RawValue) -> u64 {
        let offset = value.get().as_ptr().addr().saturating_sub(self.text.as_ptr().addr());
        let colon = self.text.get(..offset).unwrap_or_default().trim_end().len();
        self.breaks.partition_point(|at| *at < colon) as u64 + 1
    }
}
