//! Settings of the network server.

use ipnet::IpNet;
use model::Secret;
use std::net::IpAddr;
use std::time::Duration;

/// Access concentrators that may open tunnels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lac {
    /// Their addresses.
    pub network: IpNet,
    /// Authenticates both ends of a tunnel, and reveals hidden AVPs.
    pub secret: Option<Secret>,
    /// Maximum number of tunnels from one address.
    pub tunnels_max: u16,
    /// Maximum number of sessions in one tunnel.
    pub sessions_max: u16,
}

impl Lac {
    /// Returns the default settings for a network.
    #[must_use]
    pub fn new(network: IpNet) -> Self {
        Self { network, secret: None, tunnels_max: 256, sessions_max: 32_000 }
    }
}

/// Settings of the network server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The Host Name that LACs see. It must not be empty.
    pub host_name: String,
    /// The allowed LACs. The longest matching prefix applies.
    pub lacs: Vec<Lac>,
    /// A Hello is sent after this time without a control message.
    pub hello_interval: Duration,
}

impl Config {
    /// Returns settings with the Hello interval that RFC 2661 §6.5 recommends.
    #[must_use]
    pub fn new(host_name: impl Into<String>, lacs: Vec<Lac>) -> Self {
        Self { host_name: host_name.into(), lacs, hello_interval: Duration::from_secs(60) }
    }

    pub(crate) fn lac(&self, address: IpAddr) -> Option<&Lac> {
        let matching = self.lacs.iter().filter(|lac| lac.network.contains(&address));
        matching.max_by_key(|lac| lac.network.prefix_len())
    }
}
