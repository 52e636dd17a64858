//! Values from RADIUS that Tandem cannot honour.
//!
//! An unknown name may be the provider's way to block a debtor, or a tariff that is slower than the pool. So a session
//! that has one is in the walled garden until the name exists or the operator has declared it harmless (RFC 2865 §1.1).

use std::fmt;

/// What an unusable value was meant to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UnusableKind {
    /// The name of a plan.
    Plan,
    /// The name of a filter.
    Filter,
    /// The name of a pool.
    Pool,
    /// A rate, or the name of a plan that has not got the rate that it expects as a parameter.
    Rate,
    /// A service that does not become active, or the name of a limiting attribute that Tandem does not apply.
    Other,
    /// The name of a shared limit.
    Limit,
}

impl UnusableKind {
    /// Whether a session can do without it, as long as it has finite rates from elsewhere.
    #[must_use]
    pub const fn only_limits_rate(self) -> bool {
        matches!(self, Self::Rate | Self::Limit)
    }
}

/// A value from RADIUS that Tandem cannot honour.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnusableValue {
    /// What it was meant to be.
    pub kind: UnusableKind,
    /// The text by which the operator can declare it harmless.
    pub value: String,
}

impl UnusableValue {
    /// Creates a value.
    #[must_use]
    pub fn new(kind: UnusableKind, value: &str) -> Self {
        Self { kind, value: value.to_owned() }
    }
}

impl fmt::Display for UnusableValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = &self.value;
        match self.kind {
            UnusableKind::Plan => write!(f, "the unknown plan {value:?}"),
            UnusableKind::Filter => write!(f, "the unknown filter {value:?}"),
            UnusableKind::Pool => write!(f, "the unknown or unsuitable pool {value:?}"),
            UnusableKind::Limit => write!(f, "the unknown shared limit {value:?}"),
            UnusableKind::Rate => write!(f, "no usable rate in {value:?}"),
            UnusableKind::Other => write!(f, "{value:?}, which Tandem cannot apply"),
        }
    }
}

/// The names that RADIUS may send besides those of the plans and of the walled garden's filters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownNames {
    /// The firewall aliases, sorted.
    pub aliases: Vec<String>,
    /// The unusable values that the operator has declared harmless, sorted.
    pub ignored: Vec<String>,
    /// Whether the operator has declared all unusable values harmless.
    pub ignores_all: bool,
}

impl KnownNames {
    /// Whether there is a firewall alias of this name.
    #[must_use]
    pub fn is_alias(&self, name: &str) -> bool {
        self.aliases.binary_search_by(|alias| alias.as_str().cmp(name)).is_ok()
    }

    /// Whether the operator has declared this very value harmless.
    #[must_use]
    pub fn lists(&self, value: &str) -> bool {
        self.ignored.binary_search_by(|ignored| ignored.as_str().cmp(value)).is_ok()
    }
}

/// Returns a text without the quotes and escapes with which a message shows it. Any other value stays as it is.
#[must_use]
pub fn unquoted(shown: &str) -> String {
    match shown.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(text) => text.replace("\\\"", "\"").replace("\\\\", "\\"),
        None => shown.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shown_value_gives_back_its_text() {
        for text in ["home-50", "Gold 100", "Básico", r#"a"b\c"#, r#"\""#, ""] {
            assert_eq!(unquoted(&format!("{text:?}")), text);
        }
        assert_eq!(unquoted("512"), "512");
    }
}
