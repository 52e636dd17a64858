//! PPPoE server settings and MRU calculation.

use crate::HostFilter;
use model::Vlans;
use std::fmt;
use std::time::Duration;

/// The MRU of a 1500-octet link, in octets. RFC 2516 §7.
pub(crate) const MRU_DEFAULT: u16 = 1492;

/// PPPoE header and PPP protocol field, in octets.
const OVERHEAD_OCTETS: u16 = 8;

/// A VLAN tag, in octets.
const TAG_OCTETS: u16 = 4;

/// The minimum MRU, which IPv6 requires (RFC 8200 §5).
const MRU_MIN: u16 = 1280;

/// Settings of the access concentrator.
#[derive(Clone, PartialEq, Eq)]
pub struct ServerConfig {
    /// AC-Name in PADO and PADS.
    pub ac_name: String,
    /// Services offered; when empty any is accepted and echoed.
    pub services: Vec<String>,
    /// Whether an empty Service-Name is accepted.
    pub accept_blank: bool,
    /// MAC address filter for discovery.
    pub hosts: HostFilter,
    /// HMAC key for AC-Cookies. All nodes that may serve the group share it, so a cookie stays valid across a takeover.
    pub cookie_key: [u8; 32],
    /// Validity period of an AC-Cookie.
    pub cookie_lifetime: Duration,
    /// MTU of the access port in octets, without Ethernet header and VLAN tags.
    pub mtu: u16,
    /// PADI rate limit per port, in packets per second. 0 drops all.
    pub padi_per_s: u32,
    /// PADI burst size per port.
    pub padi_burst: u32,
    /// PADI rate limit and burst size per VLAN; `None` applies only the port's limit.
    pub padi_per_vlan_per_s: Option<u32>,
    /// Rate limit per host, in packets per second, applied separately to PADI and PADR. 0 drops all.
    pub padi_per_mac_per_s: u8,
    /// Upper limit for PPP-Max-Payload, in octets. RFC 4638.
    pub max_payload: u16,
}

impl ServerConfig {
    /// Returns the defaults: any service, and a 1500-octet link.
    ///
    /// A cookie is valid for 30 s because clients retransmit a lost PADR with the same cookie: pppd does so after 5 s
    /// and again 10 s later.
    #[must_use]
    pub fn new(ac_name: impl Into<String>, cookie_key: [u8; 32]) -> Self {
        Self {
            ac_name: ac_name.into(),
            services: vec![],
            accept_blank: true,
            hosts: HostFilter::default(),
            cookie_key,
            cookie_lifetime: Duration::from_secs(30),
            mtu: 1500,
            padi_per_s: 2000,
            padi_burst: 4000,
            padi_per_vlan_per_s: None,
            padi_per_mac_per_s: 3,
            max_payload: 1500,
        }
    }

    /// Returns the PPP-Max-Payload to agree with a host that requested `peer_octets`; `None` keeps the default. RFC
    /// 4638. An inner VLAN tag counts against the link MTU; the outer one does not.
    pub(crate) fn agreed_max_payload(&self, peer_octets: Option<u16>, vlans: Vlans) -> Option<u16> {
        let tag = if vlans.inner == 0 { 0 } else { TAG_OCTETS };
        let ours = self.mtu.saturating_sub(OVERHEAD_OCTETS + tag).min(self.max_payload);
        let agreed = peer_octets?.min(ours);
        if agreed > MRU_DEFAULT { Some(agreed) } else { None }
    }

    /// Whether `service` is offered. An empty name requests any service.
    pub(crate) fn offers(&self, service: &[u8]) -> bool {
        if service.is_empty() {
            return self.accept_blank;
        }
        self.services.is_empty() || self.services.iter().any(|s| s.as_bytes() == service)
    }
}

impl fmt::Debug for ServerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerConfig")
            .field("ac_name", &self.ac_name)
            .field("services", &self.services)
            .field("accept_blank", &self.accept_blank)
            .field("hosts", &self.hosts)
            .field("cookie_key", &"***")
            .field("cookie_lifetime", &self.cookie_lifetime)
            .field("mtu", &self.mtu)
            .field("padi_per_s", &self.padi_per_s)
            .field("padi_burst", &self.padi_burst)
            .field("padi_per_vlan_per_s", &self.padi_per_vlan_per_s)
            .field("padi_per_mac_per_s", &self.padi_per_mac_per_s)
            .field("max_payload", &self.max_payload)
            .finish()
    }
}

/// The link cannot carry PPPoE with a useful MRU.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("link MTU of {0} octets leaves less than {MRU_MIN} octets for PPP")]
pub struct LinkTooSmall(pub u16);

/// Returns the largest MRU, in octets, that may be offered on a link of `link_mtu_octets`.
///
/// PPPoE and PPP take 8 octets of each Ethernet payload, so a 1500-octet link gives 1492, the most
/// RFC 2516 §7 allows. A larger link stays at 1492 until the peer has sent PPP-Max-Payload
/// (`peer_max_octets`, RFC 4638 §5.1): it may drop what it never agreed to receive.
///
/// # Errors
/// [`LinkTooSmall`] when less than 1280 octets would be left.
pub fn mru_max(link_mtu_octets: u16, peer_max_octets: Option<u16>) -> Result<u16, LinkTooSmall> {
    let link = link_mtu_octets.saturating_sub(OVERHEAD_OCTETS);
    let mru = link.min(peer_max_octets.unwrap_or(MRU_DEFAULT).max(MRU_DEFAULT));
    if mru < MRU_MIN { Err(LinkTooSmall(link_mtu_octets)) } else { Ok(mru) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mru_above_1492_needs_a_larger_link_and_ppp_max_payload() {
        for (link, peer, want) in [
            (1500, None, Ok(1492)),
            (1500, Some(1500), Ok(1492)),
            (1508, None, Ok(1492)),
            (1508, Some(1500), Ok(1500)),
            (9000, Some(1500), Ok(1500)),
            (1400, Some(1500), Ok(1392)),
            (1000, None, Err(LinkTooSmall(1000))),
            (3, None, Err(LinkTooSmall(3))),
        ] {
            assert_eq!(mru_max(link, peer), want, "link {link}, peer {peer:?}");
        }
    }

    #[test]
    fn debug_output_hides_the_key() {
        let text = format!("{:?}", ServerConfig::new("bng1", [7; 32]));
        assert!(text.contains("***") && !text.contains("7, 7"), "{text}");
    }
}
