//! A RADIUS server as an operator sees it: one name and address, although the configuration has an entry for each purpose.

use crate::{DhcpLogin, LoginOrder, RadiusConfig, path};
use serde_json::{Value, json};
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

/// The changes that remove a server.
#[derive(Debug, PartialEq, Eq)]
pub struct RadiusRemoval {
    /// Paths and their new values.
    pub values: Vec<(String, Value)>,
    /// Whether it was the last server, so that only local customers can log in afterwards.
    pub resets_login: bool,
}

/// Without a server, `radius.dhcp` must be `open`, which may admit every client. That is the operator's decision.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0} is the last server that authenticates DHCP clients; add another first, or set radius.dhcp to open"
)]
pub struct LastDhcpServer(String);

impl RadiusConfig {
    /// Returns the changes that remove all entries of a server.
    ///
    /// # Errors
    /// If DHCP clients depend on it.
    pub fn removal_of(&self, name: &str) -> Result<RadiusRemoval, LastDhcpServer> {
        let mut values = Vec::new();
        for (section, map, has_entry) in [
            ("authentication", "servers", self.authentication.servers.contains_key(name)),
            ("accounting", "servers", self.accounting.servers.contains_key(name)),
            ("coa", "senders", self.coa.senders.contains_key(name)),
        ] {
            if has_entry {
                values.push((path(&["radius", section, map, name]), Value::Null));
            }
        }
        let is_last = self.authentication.servers.keys().all(|other| other == name);
        if is_last && self.dhcp != DhcpLogin::Open {
            return Err(LastDhcpServer(name.to_owned()));
        }
        let resets_login = is_last && self.login != LoginOrder::Local;
        if resets_login {
            values.push(("radius.login".to_owned(), json!(LoginOrder::Local)));
        }
        Ok(RadiusRemoval { values, resets_login })
    }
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
