//! Addresses, networks, rates and times of day in the configuration. Firewall rules and the keys of maps are not among
//! them, since they have notations of their own.
//!
//! A value keeps the text that the operator wrote, so that it is stored and shown unchanged. Reading JSON accepts any
//! text. The section's check then reports all invalid values at once, each with its path.

use ipnet::{IpNet, Ipv4Net};
use model::{Ipv4Range, ParseRateError, RateDigits, format_rate, parse_rate};
use serde::{Deserialize, Serialize};
use std::borrow::Borrow;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

/// Declares a type that holds a text and the result of `$parse` for it.
macro_rules! written_value {
    ($(#[$doc:meta])* $name:ident($value:ty), $parse:expr, $format:expr) => {
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(from = "String", into = "String")]
        pub struct $name {
            text: String,
            value: Option<$value>,
        }

        impl $name {
            /// Returns the meaning of the text. It is `None` only in a configuration that has not passed its check.
            #[must_use]
            pub fn get(&self) -> Option<$value> {
                self.value
            }

            /// Returns the text as it was written.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.text
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                let value = $parse(text.trim());
                Self { text, value }
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                text.to_owned().into()
            }
        }

        impl From<$value> for $name {
            fn from(value: $value) -> Self {
                let text: String = $format(value);
                text.into()
            }
        }

        impl From<$name> for String {
            fn from(written: $name) -> Self {
                written.text
            }
        }

        impl Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.text
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.text)
            }
        }
    };
}

written_value!(
    /// An IPv4 or IPv6 address.
    Address(IpAddr),
    |text: &str| text.parse().ok(),
    |address: IpAddr| address.to_string()
);

written_value!(
    /// An interface's own address with the prefix length of its network, such as `192.0.2.5/24`.
    InterfaceAddress(IpNet),
    |text: &str| text.parse().ok(),
    |address: IpNet| address.to_string()
);

written_value!(
    /// A network, or a single address. Host bits are dropped; give the field the schema format `network`, so that a commit
    /// warns about them.
    Network(IpNet),
    |text: &str| parse_network(text).map(|network| network.trunc()),
    |network: IpNet| network.to_string()
);

written_value!(
    /// A rate in bits per second, such as `100M`; 0 is unlimited.
    BitRate(u64),
    |text: &str| parse_rate(text).ok(),
    rate_text
);

written_value!(
    /// A range of IPv4 addresses, such as `100.64.0.2-100.64.0.254`.
    AddressRange(Ipv4Range),
    |text: &str| text.parse().ok(),
    |range: Ipv4Range| range.to_string()
);

written_value!(
    /// A local time of day, such as `03:00`, in minutes since midnight.
    TimeOfDay(u16),
    parse_time_of_day,
    |minutes: u16| format!("{:02}:{:02}", minutes / 60, minutes % 60)
);

impl From<Ipv4Addr> for Address {
    fn from(address: Ipv4Addr) -> Self {
        IpAddr::V4(address).into()
    }
}

impl Address {
    /// Returns the address if a server or a collector can have it.
    #[must_use]
    pub fn unicast(&self) -> Option<IpAddr> {
        self.get().filter(|address| !address.is_unspecified() && !address.is_multicast())
    }
}

impl InterfaceAddress {
    /// Returns the address with its prefix length, if it is an IPv4 address.
    #[must_use]
    pub fn ipv4(&self) -> Option<Ipv4Net> {
        match self.value? {
            IpNet::V4(address) => Some(address),
            IpNet::V6(_) => None,
        }
    }
}

impl Network {
    /// Returns whether the text names one host of a larger network, as `198.51.100.7/24` does.
    #[must_use]
    pub fn has_host_bits(&self) -> bool {
        parse_network(self.text.trim()) != self.value
    }

    /// Returns the network if the text has no host bits.
    #[must_use]
    pub fn exact(&self) -> Option<IpNet> {
        if self.has_host_bits() { None } else { self.value }
    }
}

impl BitRate {
    /// Returns what is wrong with the text, with a suggestion.
    #[must_use]
    pub fn error(&self) -> Option<ParseRateError> {
        parse_rate(&self.text).err()
    }
}

/// Reads an address, with or without a prefix length. Keeps the host bits.
pub(crate) fn parse_network(text: &str) -> Option<IpNet> {
    match text.parse::<IpAddr>() {
        Ok(address) => Some(address.into()),
        Err(_) => text.parse().ok(),
    }
}

/// Reads `HH:MM` as minutes since midnight. `24:00` is the end of the day.
pub(crate) fn parse_time_of_day(text: &str) -> Option<u16> {
    let (hours, minutes) = text.trim().split_once(':')?;
    let hours: u16 = hours.parse().ok()?;
    let minutes: u16 = minutes.parse().ok()?;
    let is_valid = (hours < 24 && minutes < 60) || (hours == 24 && minutes == 0);
    if is_valid { Some(hours * 60 + minutes) } else { None }
}

/// Formats a rate as an operator would write it, such as `100mbit`.
#[must_use]
pub fn rate_text(bps: u64) -> String {
    if bps > 0 && bps.is_multiple_of(1000) {
        return format_rate(bps, RateDigits::Whole).to_lowercase() + "bit";
    }
    // A small number without a unit would be parsed as megabits.
    if (1..1_000).contains(&bps) { format!("{bps}bit") } else { bps.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_network_has_one_meaning_however_it_is_written() {
        let rows = [
            // text, meaning, has host bits
            ("198.51.100.0/24", Some("198.51.100.0/24"), false),
            (" 198.51.100.0/24 ", Some("198.51.100.0/24"), false),
            ("198.51.100.7/24", Some("198.51.100.0/24"), true),
            ("198.51.100.7", Some("198.51.100.7/32"), false),
            ("2001:DB8::1/32", Some("2001:db8::/32"), true),
            ("198.51.100.0/33", None, false),
            ("example.net", None, false),
        ];
        for (text, meaning, has_host_bits) in rows {
            let network = Network::from(text);
            assert_eq!(network.get(), meaning.map(|net| net.parse().unwrap()), "{text}");
            assert_eq!(network.has_host_bits(), has_host_bits, "{text}");
        }
    }

    #[test]
    fn json_keeps_the_text_as_it_was_written() {
        for text in ["1.5 Gbit/s", "unlimited", "fast"] {
            let rate: BitRate = serde_json::from_value(json!(text)).unwrap();
            assert_eq!(json!(rate), json!(text));
        }
    }

    #[test]
    fn rates_round_trip() {
        for (text, bps) in [
            ("0", 0),
            ("1bit", 1),
            ("100mbit", 100_000_000),
            ("512kbit", 512_000),
            ("1500kbit", 1_500_000),
            ("1500001", 1_500_001),
            ("1gbit", 1_000_000_000),
        ] {
            let rate = BitRate::from(bps);
            assert_eq!((rate.as_str(), rate.get()), (text, Some(bps)));
        }
    }
}
