//! Checks of single values, whose errors are collected with their paths.

use super::{Address, FieldError};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;

/// Maximum number of errors in one response.
pub const ERRORS_MAX: usize = 100;
/// Maximum length of a cluster, group, pool or node name, in bytes.
pub const NAME_BYTES_MAX: usize = 63;

/// Collects validation errors.
#[derive(Default)]
pub struct Validator {
    errors: Vec<FieldError>,
    omitted: usize,
}

impl Validator {
    /// Records an error.
    pub fn reject(&mut self, path: impl Into<String>, message: impl Into<String>) {
        if self.errors.len() < ERRORS_MAX - 1 {
            self.errors.push(FieldError::new(path, message));
        } else {
            self.omitted += 1;
        }
    }

    /// Returns the errors, if there are any.
    ///
    /// # Errors
    /// The first 99, and the number of the others.
    pub fn finish(mut self) -> Result<(), Vec<FieldError>> {
        if self.omitted > 0 {
            self.errors.push(FieldError::new("", format!("and {} more errors", self.omitted)));
        }
        if self.errors.is_empty() { Ok(()) } else { Err(self.errors) }
    }

    /// Validates the length of a list.
    pub fn count(&mut self, path: &str, have: usize, want: std::ops::RangeInclusive<usize>) {
        if !want.contains(&have) {
            let (low, high) = want.into_inner();
            self.reject(path, format!("has {have} entries, must have {low} to {high}"));
        }
    }

    /// Validates the name of a cluster, group, pool or node.
    pub fn name(&mut self, path: &str, name: &str) {
        let fits = (1..=NAME_BYTES_MAX).contains(&name.len())
            && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b));
        if !fits {
            self.reject(
                path,
                format!("must be 1 to {NAME_BYTES_MAX} letters, digits, '-', '_' or '.'"),
            );
        }
    }

    /// Validates text that goes into protocol fields and tables, where control characters are not allowed.
    pub fn text(&mut self, path: &str, text: &str, bytes_max: usize) {
        if text.is_empty() || text.len() > bytes_max || text.chars().any(char::is_control) {
            self.reject(path, format!("must be 1 to {bytes_max} bytes of printable text"));
        }
    }

    /// Parses `text`. The error says that it is not `what`.
    pub fn parse<T: FromStr>(&mut self, path: &str, text: &str, what: &str) -> Option<T> {
        let value = text.parse().ok();
        if value.is_none() {
            self.reject(path, format!("{text:?} is not {what}"));
        }
        value
    }

    /// Returns the IPv4 address if a host can have it.
    pub fn host(&mut self, path: &str, written: &Address) -> Option<Ipv4Addr> {
        let Some(IpAddr::V4(addr)) = written.get() else {
            self.reject(path, format!("{:?} is not an IPv4 address", written.as_str()));
            return None;
        };
        if addr.is_unspecified() || addr.is_loopback() || addr.is_multicast() || addr.is_broadcast()
        {
            self.reject(path, format!("{addr} is not a host address"));
            return None;
        }
        Some(addr)
    }

    /// Reports duplicate values in a list. `field` is empty for a list of plain values.
    pub fn distinct<T: Ord>(
        &mut self,
        list: &str,
        field: &str,
        values: impl Iterator<Item = Option<T>>,
    ) {
        let mut first = BTreeMap::new();
        for (i, value) in values.enumerate() {
            let Some(value) = value else { continue };
            if let Some(earlier) = first.get(&value) {
                let dot = if field.is_empty() { "" } else { "." };
                let text = format!("is the same as in {list}[{earlier}]");
                self.reject(format!("{list}[{i}]{dot}{field}"), text);
            } else {
                first.insert(value, i);
            }
        }
    }
}
