//! VLAN sets and their list syntax, such as `100-199,300`.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

/// Valid VLAN IDs. IEEE 802.1Q §9.6.
const VIDS: RangeInclusive<u16> = 1..=4094;

/// A set of outer VLAN IDs; 0 stands for untagged frames.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VlanSet(BTreeSet<u16>);

/// The text is not a valid VLAN list.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseVlansError {
    /// The list is empty.
    #[error("names no VLAN, such as \"100-199,300\"")]
    Empty,
    /// An item is neither a number nor a range.
    #[error("{0:?} is not a VLAN ID or a range such as 100-199")]
    Word(String),
    /// An ID is out of range.
    #[error("{0} is not a VLAN ID (1 to 4094)")]
    Range(String),
    /// A range ends before it begins.
    #[error("{last} comes before {first}; write {last}-{first}")]
    Backwards {
        /// Start of the range, as written.
        first: u16,
        /// End of the range, as written.
        last: u16,
    },
}

impl VlanSet {
    /// Returns the complement of the union of `others`, including untagged frames.
    #[must_use]
    pub fn rest<'a>(others: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut rest: BTreeSet<u16> = (0..=*VIDS.end()).collect();
        for other in others {
            rest.retain(|vlan| !other.contains(*vlan));
        }
        Self(rest)
    }

    /// Whether the set contains `vlan`.
    #[must_use]
    pub fn contains(&self, vlan: u16) -> bool {
        self.0.contains(&vlan)
    }

    /// Whether the set is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Iterates over the IDs in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u16> + '_ {
        self.0.iter().copied()
    }

    /// Returns the first and the last ID of each run of consecutive IDs, in ascending order.
    #[must_use]
    pub fn ranges(&self) -> Vec<(u16, u16)> {
        let mut ranges: Vec<(u16, u16)> = Vec::new();
        for vlan in self.iter() {
            match ranges.last_mut() {
                Some((_, last)) if *last + 1 == vlan => *last = vlan,
                _ => ranges.push((vlan, vlan)),
            }
        }
        ranges
    }

    /// Returns the intersection with `other`.
    #[must_use]
    pub fn common(&self, other: &Self) -> Self {
        Self(&self.0 & &other.0)
    }
}

impl FromStr for VlanSet {
    type Err = ParseVlansError;

    /// Parses lists and ranges with the separators common on switches: `100-199,300`, `100 to 199 300`, `100..199;
    /// 300`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const TO: char = '-';
        let text = text.replace("..", "-").replace(['–', '—', ':'], "-");
        let spaced = text.replace(TO, " - ").replace([',', ';'], " ").to_lowercase();
        let mut words = spaced.split_whitespace().peekable();
        let mut set = BTreeSet::new();
        while let Some(word) = words.next() {
            let first = vid(word)?;
            let mut last = first;
            if words.next_if(|word| ["-", "to"].contains(word)).is_some() {
                last =
                    vid(words.next().ok_or_else(|| ParseVlansError::Word(format!("{first}-")))?)?;
            }
            if last < first {
                return Err(ParseVlansError::Backwards { first, last });
            }
            set.extend(first..=last);
        }
        if set.is_empty() { Err(ParseVlansError::Empty) } else { Ok(Self(set)) }
    }
}

fn vid(word: &str) -> Result<u16, ParseVlansError> {
    if word.is_empty() || !word.bytes().all(|octet| octet.is_ascii_digit()) {
        return Err(ParseVlansError::Word(word.to_owned()));
    }
    let vid = word.parse().ok().filter(|vid| VIDS.contains(vid));
    vid.ok_or_else(|| ParseVlansError::Range(word.to_owned()))
}

impl fmt::Display for VlanSet {
    /// Formats the set as the shortest list of numbers and ranges.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |(first, last): &(u16, u16)| match last - first {
            0 => first.to_string(),
            _ => format!("{first}-{last}"),
        };
        f.write_str(&self.ranges().iter().map(text).collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_notations_parse_to_a_canonical_form() {
        let rows = [
            ("100-199,300", "100-199,300"),
            (" 300 , 100 - 199 ", "100-199,300"),
            ("100 to 199 300", "100-199,300"),
            ("100..199;300;", "100-199,300"),
            ("100–102, 103,,99", "99-103"),
            ("4094", "4094"),
            ("0100", "100"),
        ];
        for (text, want) in rows {
            let set: VlanSet = text.parse().unwrap();
            assert_eq!(set.to_string(), want, "{text:?}");
        }
    }

    #[test]
    fn errors_name_the_invalid_item() {
        let rows = [
            ("", "names no VLAN"),
            (" , ", "names no VLAN"),
            ("100,abc", "\"abc\" is not a VLAN ID"),
            ("100-", "\"100-\" is not a VLAN ID"),
            ("-100", "\"-\" is not a VLAN ID"),
            ("0", "0 is not a VLAN ID (1 to 4094)"),
            ("100-4095", "4095 is not a VLAN ID"),
            ("100000", "100000 is not a VLAN ID"),
            ("199-100", "write 100-199"),
        ];
        for (text, want) in rows {
            let message = text.parse::<VlanSet>().unwrap_err().to_string();
            assert!(message.contains(want), "{text:?}: {message}");
        }
    }

    #[test]
    fn rest_is_the_complement_including_untagged() {
        let sets = ["100-199", "300"].map(|text| text.parse::<VlanSet>().unwrap());
        let rest = VlanSet::rest(&sets);
        assert_eq!(rest.to_string(), "0-99,200-299,301-4094");
        assert!(rest.common(&sets[0]).is_empty());
        assert_eq!("150-350".parse::<VlanSet>().unwrap().common(&sets[0]).to_string(), "150-199");
    }
}
