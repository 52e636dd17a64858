//! Object identifiers, values, and the snapshot from which requests are answered.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// An object identifier. Its order is that of an SNMP walk.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Oid(pub(crate) Vec<u32>);

impl Oid {
    /// Most sub-identifiers (RFC 2578 §3.5).
    pub const LEN_MAX: usize = 128;

    /// Returns the identifier with these sub-identifiers, cut at [`Self::LEN_MAX`].
    #[must_use]
    pub fn new(arcs: &[u32]) -> Self {
        Self::default().join(arcs)
    }

    /// Returns the identifier followed by `arcs`, cut at [`Self::LEN_MAX`].
    #[must_use]
    pub fn join(&self, arcs: &[u32]) -> Self {
        Self(self.0.iter().chain(arcs).copied().take(Self::LEN_MAX).collect())
    }

    /// Returns the sub-identifiers.
    #[must_use]
    pub fn arcs(&self) -> &[u32] {
        &self.0
    }
}

impl fmt::Display for Oid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|arc| write!(f, ".{arc}"))
    }
}

/// The value of a variable, or the reason that it has none (RFC 2741 §5.4).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// An INTEGER or enumeration.
    Integer(i32),
    /// An OCTET STRING.
    OctetString(Vec<u8>),
    /// An OBJECT IDENTIFIER.
    ObjectIdentifier(Oid),
    /// A Counter32.
    Counter32(u32),
    /// A Gauge32 or Unsigned32.
    Gauge32(u32),
    /// A Counter64.
    Counter64(u64),
    /// The name belongs to no object type.
    NoSuchObject,
    /// The object type has no such instance.
    NoSuchInstance,
    /// No variable follows in the requested range.
    EndOfMibView,
}

impl Value {
    /// Returns a Gauge32, which stays at its maximum for larger values (RFC 2578 §7.1.7).
    #[must_use]
    pub fn gauge(value: u64) -> Self {
        Self::Gauge32(u32::try_from(value).unwrap_or(u32::MAX))
    }

    /// Returns a Counter32, which wraps around (RFC 2578 §7.1.6).
    #[must_use]
    pub fn counter32(value: u64) -> Self {
        let [.., a, b, c, d] = value.to_be_bytes();
        Self::Counter32(u32::from_be_bytes([a, b, c, d]))
    }

    /// Returns a TruthValue (RFC 2579).
    #[must_use]
    pub fn truth(is_true: bool) -> Self {
        Self::Integer(if is_true { 1 } else { 2 })
    }

    /// Returns an SnmpAdminString (RFC 3411 §5): UTF-8, cut at 255 octets.
    #[must_use]
    pub fn text(text: &str) -> Self {
        Self::OctetString(text.as_bytes()[..text.floor_char_boundary(255)].to_vec())
    }
}

/// A variable's name and value.
pub type VarBind = (Oid, Value);

/// A notification, which the master agent sends to its trap receivers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notification {
    /// The identifier of its NOTIFICATION-TYPE.
    pub name: Oid,
    /// The variables of its OBJECTS clause.
    pub varbinds: Vec<VarBind>,
}

/// The names between `start` and `end` (RFC 2741 §5.2). An empty `end` is no bound.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SearchRange {
    pub(crate) start: Oid,
    pub(crate) includes_start: bool,
    pub(crate) end: Oid,
}

/// A snapshot of all variables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Objects {
    types: BTreeSet<Oid>,
    values: BTreeMap<Oid, Value>,
}

impl Objects {
    /// Sets an instance of a scalar or column. The index of a scalar is `[0]`.
    pub fn insert(&mut self, object_type: Oid, index: &[u32], value: Value) {
        self.values.insert(object_type.join(index), value);
        self.types.insert(object_type);
    }

    /// Returns all variables in the order of a walk.
    pub fn iter(&self) -> impl Iterator<Item = (&Oid, &Value)> {
        self.values.iter()
    }

    /// Returns the result of a Get (RFC 2741 §7.2.3.1).
    pub(crate) fn get(&self, name: &Oid) -> VarBind {
        if let Some(value) = self.values.get(name) {
            return (name.clone(), value.clone());
        }
        // An object type sorts directly before its instances.
        let missing = match self.types.range(..=name).next_back() {
            Some(object_type) if name.0.starts_with(&object_type.0) => Value::NoSuchInstance,
            Some(_) | None => Value::NoSuchObject,
        };
        (name.clone(), missing)
    }

    /// Returns the result of a GetNext (RFC 2741 §7.2.3.2).
    pub(crate) fn next(&self, range: &SearchRange) -> VarBind {
        let SearchRange { start, includes_start, end } = range;
        let found = self.values.range(start..).find(|(name, _)| *includes_start || *name != start);
        match found {
            Some((name, value)) if end.0.is_empty() || name < end => (name.clone(), value.clone()),
            Some(_) | None => (start.clone(), Value::EndOfMibView),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_do_not_fit_follow_the_rules_of_their_type() {
        assert_eq!(Value::gauge(1 << 40), Value::Gauge32(u32::MAX));
        assert_eq!(Value::counter32((1 << 40) + 7), Value::Counter32(7));
        assert_eq!(Value::text(&"é".repeat(200)), Value::OctetString("é".repeat(127).into()));
    }
}
