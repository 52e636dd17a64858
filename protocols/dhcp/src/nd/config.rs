//! Router advertisement settings.

use model::MacAddr;
use std::net::Ipv6Addr;
use std::time::Duration;

/// Router advertisement settings shared by all subscribers of a network. The prefix is per subscriber.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouterConfig {
    /// The router's link-local address, the same on every node.
    pub router: Ipv6Addr,
    /// Its MAC address, `None` on PPP.
    pub mac: Option<MacAddr>,
    /// Hop limit that hosts should use.
    pub hop_limit: u8,
    /// M flag: addresses are available by DHCPv6.
    pub managed: bool,
    /// O flag: other settings are available by DHCPv6.
    pub other: bool,
    /// A flag: hosts may use the prefix for SLAAC.
    pub autonomous: bool,
    /// Router Lifetime; RFC 4861 §6.2.1 allows up to 9000 s.
    pub lifetime: Duration,
    /// Preferred lifetime of the prefix in seconds.
    pub preferred_s: u32,
    /// Valid lifetime of the prefix in seconds.
    pub valid_s: u32,
    /// MTU to advertise; `None` leaves the link's own.
    pub mtu_octets: Option<u32>,
    /// DNS servers; at most [`DNS_MAX`](Self::DNS_MAX) are advertised.
    pub dns: Vec<Ipv6Addr>,
    /// URL of the captive portal API (RFC 8910); empty for none.
    pub captive_portal: String,
    /// Maximum interval between advertisements. The actual one is 75 % to 100 % of it.
    pub interval: Duration,
}

impl RouterConfig {
    /// Maximum number of DNS servers in an advertisement.
    pub const DNS_MAX: usize = 3;

    /// Returns the defaults, with route and DNS lifetimes of three intervals: RFC 4861 §6.2.1, RFC 8106 §5.1.
    #[must_use]
    pub fn new(router: Ipv6Addr) -> Self {
        let interval = Duration::from_secs(600);
        Self {
            router,
            mac: None,
            hop_limit: 64,
            managed: false,
            other: true,
            autonomous: true,
            lifetime: interval * 3,
            preferred_s: 604_800,
            valid_s: 2_592_000,
            mtu_octets: None,
            dns: vec![],
            captive_portal: String::new(),
            interval,
        }
    }
}
