//! RADIUS attribute lists and data types. RFC 8044.

use crate::dictionary::{definition, describe};
use crate::error::{BadValue, Problem};
use model::Ipv6Net;
use std::collections::BTreeSet;
use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};

/// Identifies an attribute by vendor and type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AttributeId {
    /// Private enterprise number of the vendor, 0 for the attributes of the RFCs.
    pub vendor: u32,
    /// Type of the attribute.
    pub number: u8,
}

impl fmt::Display for AttributeId {
    /// Formats the dictionary name, or `Attr-26.VENDOR.NUMBER` for an unknown attribute.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (definition(*self), self.vendor) {
            (Some(row), _) => f.write_str(row.name),
            (None, 0) => write!(f, "Attr-{}", self.number),
            (None, vendor) => write!(f, "Attr-26.{vendor}.{}", self.number),
        }
    }
}

impl AttributeId {
    /// Parses a dictionary name, a number, `26.VENDOR.NUMBER`, or what [`fmt::Display`] writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        if let Some(row) = crate::dictionary::by_name(text.trim()) {
            return Some(row.id);
        }
        let numbers: Vec<&str> = text.trim().trim_start_matches("Attr-").split('.').collect();
        match numbers[..] {
            [number] => Some(Self { vendor: 0, number: number.parse().ok()? }),
            ["26", vendor, number] => {
                Some(Self { vendor: vendor.parse().ok()?, number: number.parse().ok()? })
            }
            _ => None,
        }
    }
}

/// A data type of RFC 8044.
pub trait Value: Sized {
    /// Reads the octets of one attribute.
    ///
    /// # Errors
    /// [`BadValue`] if they are not a valid value of this type.
    fn read(octets: &[u8]) -> Result<Self, BadValue>;

    /// Encodes the value.
    fn write(&self) -> Vec<u8>;
}

fn array<const N: usize>(octets: &[u8]) -> Result<[u8; N], BadValue> {
    octets.try_into().map_err(|_| BadValue::Length(octets.len()))
}

impl Value for u32 {
    fn read(octets: &[u8]) -> Result<Self, BadValue> {
        array(octets).map(Self::from_be_bytes)
    }

    fn write(&self) -> Vec<u8> {
        self.to_be_bytes().to_vec()
    }
}

impl Value for u64 {
    fn read(octets: &[u8]) -> Result<Self, BadValue> {
        array(octets).map(Self::from_be_bytes)
    }

    fn write(&self) -> Vec<u8> {
        self.to_be_bytes().to_vec()
    }
}

impl Value for Ipv4Addr {
    fn read(octets: &[u8]) -> Result<Self, BadValue> {
        array::<4>(octets).map(Self::from)
    }

    fn write(&self) -> Vec<u8> {
        self.octets().to_vec()
    }
}

impl Value for Ipv6Addr {
    fn read(octets: &[u8]) -> Result<Self, BadValue> {
        array::<16>(octets).map(Self::from)
    }

    fn write(&self) -> Vec<u8> {
        self.octets().to_vec()
    }
}

impl Value for Ipv6Net {
    /// RFC 3162 §2.3: a reserved octet, the prefix length, and the significant octets of the prefix.
    fn read(octets: &[u8]) -> Result<Self, BadValue> {
        let bad = BadValue::Length(octets.len());
        let [_, bits, prefix @ ..] = octets else { return Err(bad) };
        let significant = usize::from(bits.div_ceil(8)).min(16);
        if !(significant..=16).contains(&prefix.len()) {
            return Err(bad);
        }
        let mut address = [0; 16];
        address[..prefix.len()].copy_from_slice(prefix);
        let address = Ipv6Addr::from(address);
        match Self::around(address, *bits) {
            // The bits beyond the prefix length must be zero.
            Some(net) if net.address() == address => Ok(net),
            Some(_) | None => Err(BadValue::Prefix(*bits)),
        }
    }

    /// Writes all 16 octets of the address, as common servers do.
    fn write(&self) -> Vec<u8> {
        [&[0, self.prefix_len()][..], &self.address().octets()].concat()
    }
}

impl Value for String {
    fn read(octets: &[u8]) -> Result<Self, BadValue> {
        match std::str::from_utf8(octets) {
            Ok("") => Err(BadValue::Length(0)),
            Ok(text) if !text.contains('\0') => Ok(text.to_owned()),
            Ok(_) | Err(_) => Err(BadValue::Text),
        }
    }

    fn write(&self) -> Vec<u8> {
        self.as_bytes().to_vec()
    }
}

impl Value for Vec<u8> {
    fn read(octets: &[u8]) -> Result<Self, BadValue> {
        Ok(octets.to_vec())
    }

    fn write(&self) -> Vec<u8> {
        self.clone()
    }
}

/// Attributes in wire order. Vendor-specific attributes are flattened out of attribute 26.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Attributes(Vec<(AttributeId, Vec<u8>)>);

impl Attributes {
    /// Appends an attribute. An empty value is omitted, as RFC 2865 §5 requires.
    pub fn push(&mut self, id: AttributeId, value: &impl Value) {
        let octets = value.write();
        if !octets.is_empty() {
            self.0.push((id, octets));
        }
    }

    /// Adds an attribute if there is a value.
    pub fn push_some(&mut self, id: AttributeId, value: Option<&impl Value>) {
        if let Some(value) = value {
            self.push(id, value);
        }
    }

    /// Appends a raw value, even if it is empty.
    pub(crate) fn push_raw(&mut self, id: AttributeId, octets: &[u8]) {
        self.0.push((id, octets.to_vec()));
    }

    /// Returns the attributes for which `keep` is true.
    pub(crate) fn filtered(&self, keep: impl Fn(AttributeId, &[u8]) -> bool) -> Self {
        Self(self.0.iter().filter(|(id, octets)| keep(*id, octets)).cloned().collect())
    }

    /// Adds all of `others` at the end.
    pub fn extend(&mut self, others: &Self) {
        self.0.extend_from_slice(&others.0);
    }

    /// The octets of the first attribute of this kind.
    #[must_use]
    pub fn get(&self, id: AttributeId) -> Option<&[u8]> {
        self.all(id).next()
    }

    /// The octets of all attributes of this kind.
    pub fn all(&self, id: AttributeId) -> impl Iterator<Item = &[u8]> {
        self.iter().filter(move |(have, _)| *have == id).map(|(_, octets)| octets)
    }

    /// All attributes.
    pub fn iter(&self) -> impl Iterator<Item = (AttributeId, &[u8])> {
        self.0.iter().map(|(id, octets)| (*id, octets.as_slice()))
    }
}

impl fmt::Debug for Attributes {
    /// Formats names and decoded values, hiding passwords and password hashes.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = self.iter().map(|(id, octets)| format!("{id} = {}", describe(id, octets)));
        f.debug_list().entries(rows).finish()
    }
}

/// Reads typed values and records the attributes that it could not use.
pub(crate) struct Reader<'a> {
    attributes: &'a Attributes,
    /// Attributes that have been read.
    read: BTreeSet<AttributeId>,
    pub(crate) problems: Vec<Problem>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(attributes: &'a Attributes) -> Self {
        Self { attributes, read: BTreeSet::new(), problems: vec![] }
    }

    /// Returns the first value of an attribute without reading it.
    pub(crate) fn peek(&self, id: AttributeId) -> Option<&'a [u8]> {
        self.attributes.get(id)
    }

    /// Returns all values of an attribute without reading them.
    pub(crate) fn peek_all(&self, id: AttributeId) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        self.attributes.all(id)
    }

    /// Records a problem with an attribute.
    pub(crate) fn report(&mut self, attribute: AttributeId, why: BadValue) {
        let octets = self.attributes.get(attribute).unwrap_or_default();
        self.report_value(attribute, octets, why);
    }

    fn report_value(&mut self, attribute: AttributeId, octets: &[u8], why: BadValue) {
        self.problems.push(Problem { attribute, value: describe(attribute, octets), why });
    }

    /// Reports every unread attribute, except those for which `is_ignored` is true.
    pub(crate) fn report_unread(&mut self, is_ignored: impl Fn(AttributeId, &[u8]) -> bool) {
        let attributes = self.attributes;
        for (id, octets) in attributes.iter().filter(|(id, octets)| !is_ignored(*id, octets)) {
            if self.read.insert(id) {
                self.report_value(id, octets, BadValue::NoEffect);
            }
        }
    }

    /// Returns all valid values of a repeatable attribute.
    pub(crate) fn all<T: Value>(&mut self, id: AttributeId) -> Vec<T> {
        self.all_with(id, Ok)
    }

    /// Like [`Self::all`], with a conversion.
    pub(crate) fn all_with<T: Value, U>(
        &mut self,
        id: AttributeId,
        convert: impl Fn(T) -> Result<U, BadValue>,
    ) -> Vec<U> {
        let attributes = self.attributes;
        self.read.insert(id);
        let mut valid = vec![];
        for octets in attributes.all(id) {
            match T::read(octets).and_then(&convert) {
                Ok(value) => valid.push(value),
                Err(why) => self.report_value(id, octets, why),
            }
        }
        valid
    }

    /// Returns the value of an attribute that may appear only once.
    pub(crate) fn one<T: Value>(&mut self, id: AttributeId) -> Option<T> {
        self.one_with(id, Ok)
    }

    /// Like [`Self::one`], with a conversion.
    pub(crate) fn one_with<T: Value, U>(
        &mut self,
        id: AttributeId,
        convert: impl Fn(T) -> Result<U, BadValue>,
    ) -> Option<U> {
        self.read.insert(id);
        let count = self.attributes.all(id).count();
        if count > 1 {
            self.report(id, BadValue::Repeated(count));
        }
        let octets = self.attributes.get(id)?;
        match T::read(octets).and_then(convert) {
            Ok(value) => Some(value),
            Err(why) => {
                self.report(id, why);
                None
            }
        }
    }

    /// Returns an integer that must be within `min..=max`.
    pub(crate) fn number(&mut self, id: AttributeId, min: u32, max: u32) -> Option<u32> {
        self.one_with(id, |value| {
            let valid = (min..=max).contains(&value);
            if valid { Ok(value) } else { Err(BadValue::Range { value, min, max }) }
        })
    }
}
