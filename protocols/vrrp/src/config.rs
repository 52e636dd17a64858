//! VRRP router settings.

use std::net::Ipv4Addr;

/// Settings of a standard VRRP router. RFC 9568 §6.1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouterConfig {
    /// Virtual router id.
    pub vrid: u8,
    /// 255 for the owner of the addresses, else 1 to 254.
    pub priority: u8,
    /// Own Advertisement_Interval in centiseconds, 1 to 4095.
    pub interval_cs: u16,
    /// Preempt_Mode: whether to take over from an active router of lower priority. An address owner always does.
    pub preempt: bool,
    /// Virtual addresses.
    pub addresses: Vec<Ipv4Addr>,
    /// Primary address: the source of adverts and the tie-breaker at equal priority.
    pub src_ip: Ipv4Addr,
}

impl RouterConfig {
    /// Returns the RFC's defaults: priority 100, one second, preemption.
    #[must_use]
    pub fn new(vrid: u8, src_ip: Ipv4Addr, addresses: Vec<Ipv4Addr>) -> Self {
        Self { vrid, priority: 100, interval_cs: 100, preempt: true, addresses, src_ip }
    }
}
