//! A RADIUS server's address as an operator types it, and the name that a new server gets.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

/// The standard accounting port (RFC 2866), and the one that was in use before it.
const ACCOUNTING_PORTS: [u16; 2] = [1813, 1646];
const NAME_PREFIX: &str = "radius";

/// A server's address, and its authentication port if one was typed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RadiusEndpoint {
    /// The server's address.
    pub address: IpAddr,
    /// Its authentication port; `None` for the standard one.
    pub port: Option<u16>,
}

/// Why a text is not a server's address. Each message says what to type instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RadiusEndpointError {
    /// The text is a host name, or no address at all.
    #[error(
        "is not an IP address; type one such as 192.0.2.10, 192.0.2.10:1645 or [2001:db8::a]:1645"
    )]
    Form,
    /// The port is a customary one for accounting.
    #[error("has the accounting port; type the authentication port, {}", .0 - 1)]
    AccountingPort(u16),
    /// The port is 0, or leaves none after it for accounting.
    #[error("must have a port from 1 to 65534")]
    Port,
}

impl FromStr for RadiusEndpoint {
    type Err = RadiusEndpointError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        if let Ok(address) = text.parse() {
            return Ok(Self { address, port: None });
        }
        let socket: SocketAddr = text.parse().map_err(|_| RadiusEndpointError::Form)?;
        match socket.port() {
            0 | u16::MAX => Err(RadiusEndpointError::Port),
            port if ACCOUNTING_PORTS.contains(&port) => {
                Err(RadiusEndpointError::AccountingPort(port))
            }
            port => Ok(Self { address: socket.ip(), port: Some(port) }),
        }
    }
}

impl RadiusEndpoint {
    /// Returns the port after the authentication port, as with 1812 and 1813, or the older 1645 and 1646.
    #[must_use]
    pub fn accounting_port(self) -> Option<u16> {
        self.port.map(|port| port.saturating_add(1))
    }
}

/// Returns the name for a new server: `radius1`, `radius2` and so on.
///
/// A gap in the numbers stays empty, because a server there would be tried before the existing ones.
pub fn next_radius_name<'a>(taken: impl IntoIterator<Item = &'a str>) -> String {
    let suffixes = taken.into_iter().filter_map(|name| name.strip_prefix(NAME_PREFIX));
    let highest = suffixes.filter_map(|suffix| suffix.parse::<u16>().ok()).max();
    format!("{NAME_PREFIX}{}", u32::from(highest.unwrap_or(0)) + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_may_have_the_authentication_port() {
        for (text, address, port) in [
            ("192.0.2.10", "192.0.2.10", None),
            (" 192.0.2.10:1645", "192.0.2.10", Some(1645)),
            ("2001:db8::10", "2001:db8::10", None),
            ("[2001:db8::10]:1812", "2001:db8::10", Some(1812)),
        ] {
            let address = address.parse().unwrap();
            assert_eq!(text.parse(), Ok(RadiusEndpoint { address, port }));
        }
        for text in ["", "aaa.example.net", "192.0.2.10:1813", "192.0.2.10:0", "192.0.2.10:65535"] {
            assert!(text.parse::<RadiusEndpoint>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_new_server_is_numbered_after_the_others() {
        assert_eq!(next_radius_name([]), "radius1");
        assert_eq!(next_radius_name(["radius3", "billing"]), "radius4");
    }
}
