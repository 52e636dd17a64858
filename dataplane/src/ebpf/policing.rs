//! Control-plane policing (`bpf/policing.h`): its rates, the tokens that logins earn, and its drop counts.
//!
//! A shared VLAN whose subscribers all connect at once sends as many frames from as many MAC addresses as a flood does.
//! Only the subscribers complete their logins, so each new session returns tokens to its line. A line's rate therefore
//! limits only the frames that lead to no session.

use crate::config::SessionEntry;
use crate::ebpf::abi::{self, ControlLimit, LineBuckets, LineKey, PolicedValue, UpKey};
use crate::ebpf::map::{ignore_missing, map_error};
use crate::error::DataplaneError;
use crate::session_table::Step;
use aya::maps::{Array, HashMap, MapData, PerCpuArray};
use model::{Attachment, Line, MacAddr, PortId, Vlans};
use std::collections::BTreeMap;
use tracing::debug;

const SECOND_NS: u64 = 1_000_000_000;
/// A host's burst, as time at its full rate.
const HOST_BURST_NS: u64 = 10 * SECOND_NS;
/// Tokens that a new session returns to each bucket of its access protocol: a login with many retransmissions.
const FRAMES_PER_LOGIN: u64 = 32;
/// Rate of the frames that follow a PADI or DISCOVER, as a multiple of the configured rate. A login that was allowed to
/// begin must be able to finish.
const FOLLOW_UP_FACTOR: u64 = 8;
/// The limits of port probes, which are not configured: twice what a node with the fastest timers sends.
const PROBE_LIMITS: ControlLimits =
    ControlLimits { host_per_s: 1_000, line_per_s: 2_000, line_burst: 200 };
/// `BPF_EXIST` of `linux/bpf.h`.
const ONLY_IF_PRESENT: u64 = 2;
/// Entries read from `policed_lines` at a time: its size. A flood over many VLANs can keep the iteration from ending.
const POLICED_LINES_MAX: usize = 1024;

/// A kind of control frame that has its own token buckets. Mirrors `enum control_kind`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ControlKind {
    /// PADI.
    Padi,
    /// PADR, PADT and the PPP control protocols.
    Ppp,
    /// DHCPDISCOVER.
    Discover,
    /// Other DHCPv4 messages.
    Dhcp,
    /// DHCPv6.
    Dhcpv6,
    /// ARP.
    Arp,
    /// IPv6 neighbour discovery, and echo requests to the link-local gateway address.
    Nd,
    /// Port probes of other data nodes.
    Probe,
}

impl ControlKind {
    const ALL: [Self; 8] = [
        Self::Padi,
        Self::Ppp,
        Self::Discover,
        Self::Dhcp,
        Self::Dhcpv6,
        Self::Arp,
        Self::Nd,
        Self::Probe,
    ];

    /// Returns the stable name used in drop counters.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Padi => "control_padi",
            Self::Ppp => "control_ppp",
            Self::Discover => "control_discover",
            Self::Dhcp => "control_dhcp",
            Self::Dhcpv6 => "control_dhcpv6",
            Self::Arp => "control_arp",
            Self::Nd => "control_nd",
            Self::Probe => "control_probe",
        }
    }

    /// Returns the name for messages to operators.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Padi => "PADI",
            Self::Ppp => "PPP control",
            Self::Discover => "DHCP DISCOVER",
            Self::Dhcp => "DHCP",
            Self::Dhcpv6 => "DHCPv6",
            Self::Arp => "ARP",
            Self::Nd => "neighbour discovery",
            Self::Probe => "port probe",
        }
    }

    /// Returns the time per frame at a configured rate, or 0 for no limit.
    fn interval_ns(self, per_s: u32) -> u64 {
        let factor = if matches!(self, Self::Ppp | Self::Dhcp) { FOLLOW_UP_FACTOR } else { 1 };
        SECOND_NS.checked_div(u64::from(per_s) * factor).unwrap_or(0)
    }

    fn is_pppoe(self) -> bool {
        matches!(self, Self::Padi | Self::Ppp)
    }
}

/// Limits on the control frames that reach the daemon, for each [`ControlKind`]. A rate of 0 is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ControlLimits {
    /// Frames per second from one session, or from one MAC address without a session.
    pub host_per_s: u32,
    /// Frames per second from all hosts without a session on one line.
    pub line_per_s: u32,
    /// Frames that those hosts may send at once.
    pub line_burst: u32,
}

/// The control frames of one kind that were dropped on a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PolicedLine {
    /// The line, with the host that sent the first of them.
    pub first: Attachment,
    /// Their kind.
    pub kind: ControlKind,
    /// Their number.
    pub frames: u64,
}

/// The maps of control-plane policing.
pub(crate) struct ControlPolicer {
    pub(super) limits: Option<ControlLimits>,
    pub(super) rates: Array<MapData, ControlLimit>,
    pub(super) lines: HashMap<MapData, LineKey, LineBuckets>,
    pub(super) ipv6_hosts: HashMap<MapData, UpKey, [u8; 4]>,
    pub(super) drops: PerCpuArray<MapData, u64>,
    pub(super) policed: HashMap<MapData, LineKey, PolicedValue>,
}

/// Returns the `ipv6_hosts` key of an IPoE session that may have IPv6.
fn ipv6_host(entry: &SessionEntry) -> Option<UpKey> {
    let has_ipv6 = entry.networks6.iter().next().is_some();
    if entry.encapsulation.is_ppp() || !has_ipv6 {
        return None;
    }
    Some(UpKey { address: [0; 4], ..abi::up_key(entry) })
}

impl ControlPolicer {
    pub(crate) fn set_limits(&mut self, limits: ControlLimits) -> Result<(), DataplaneError> {
        if Some(limits) == self.limits {
            return Ok(());
        }
        for (index, kind) in (0..).zip(ControlKind::ALL) {
            let limits = if kind == ControlKind::Probe { PROBE_LIMITS } else { limits };
            let line_interval_ns = kind.interval_ns(limits.line_per_s);
            let limit = ControlLimit {
                host_interval_ns: kind.interval_ns(limits.host_per_s),
                host_burst_ns: HOST_BURST_NS,
                line_interval_ns,
                line_burst_ns: line_interval_ns * u64::from(limits.line_burst),
            };
            self.rates.set(index, &limit, 0).map_err(map_error("control_limits"))?;
        }
        self.limits = Some(limits);
        Ok(())
    }

    /// Follows changes of the session table. Errors do not stop programming: they only leave frames to the line's limit.
    pub(crate) fn follow(&mut self, steps: &[Step]) {
        let mut logins: BTreeMap<(Line, bool), u64> = BTreeMap::new();
        for Step { before, after } in steps {
            if let Some(before) = before {
                self.remove_host(&before.entry);
            }
            let Some(after) = after else { continue };
            self.add_host(&after.entry);
            // Only a new session is a login, which returns tokens to its line.
            if before.is_none() {
                let key = (after.entry.attachment.line(), after.entry.encapsulation.is_ppp());
                *logins.entry(key).or_default() += 1;
            }
        }
        for ((line, is_pppoe), count) in logins {
            self.return_tokens(line, is_pppoe, count * FRAMES_PER_LOGIN);
        }
    }

    /// Lets the kernel find a session by its link-local packets.
    pub(crate) fn add_host(&mut self, entry: &SessionEntry) {
        if let Some(key) = ipv6_host(entry)
            && let Err(error) = self.ipv6_hosts.insert(&key, &entry.address.octets(), 0)
        {
            debug!(%error, "cannot add an IPv6 host to control-plane policing");
        }
    }

    fn remove_host(&mut self, entry: &SessionEntry) {
        // The host may have a newer session already.
        if let Some(key) = ipv6_host(entry)
            && self.ipv6_hosts.get(&key, 0).is_ok_and(|address| address == entry.address.octets())
        {
            let _ = self.ipv6_hosts.remove(&key);
        }
    }

    /// Returns tokens to a line's buckets. Frames that arrive between the read and the write go uncharged.
    fn return_tokens(&mut self, Line { port, vlans }: Line, is_pppoe: bool, frames: u64) {
        let key = LineKey { port: port.0, outer: vlans.outer, inner: vlans.inner, kind: 0 };
        // A line without an entry has full buckets.
        let Ok(mut buckets) = self.lines.get(&key, 0) else { return };
        let line_per_s = self.limits.unwrap_or_default().line_per_s;
        for (tat_ns, kind) in buckets.tat_ns.iter_mut().zip(ControlKind::ALL) {
            // A login refills only the buckets of its own access protocol. Port probes belong to no login.
            if kind.is_pppoe() == is_pppoe && kind != ControlKind::Probe {
                *tat_ns = tat_ns.saturating_sub(frames * kind.interval_ns(line_per_s));
            }
        }
        let _ = self.lines.insert(&key, &buckets, ONLY_IF_PRESENT);
    }

    /// Returns the drops of all CPUs, by kind.
    pub(crate) fn drops(&self) -> impl Iterator<Item = (&'static str, u64)> + '_ {
        (0_u32..).zip(ControlKind::ALL).map(|(index, kind)| {
            (kind.label(), self.drops.get(&index, 0).map_or(0, |per_cpu| per_cpu.iter().sum()))
        })
    }

    /// Drains the drops on the lines of these ports.
    pub(crate) fn take_policed(
        &mut self,
        ports: &[PortId],
    ) -> Result<Vec<PolicedLine>, DataplaneError> {
        let all = self.policed.iter().take(POLICED_LINES_MAX).filter_map(Result::ok);
        let ours: BTreeMap<_, _> =
            all.filter(|(key, _)| ports.contains(&PortId(key.port))).collect();
        let mut lines = Vec::with_capacity(ours.len());
        for (key, PolicedValue { frames, mac, .. }) in ours {
            ignore_missing(self.policed.remove(&key)).map_err(map_error("policed_lines"))?;
            let vlans = Vlans { outer: key.outer, inner: key.inner };
            let first = Attachment { port: PortId(key.port), vlans, mac: MacAddr(mac) };
            if let Some(&kind) = ControlKind::ALL.get(usize::from(key.kind)) {
                lines.push(PolicedLine { first, kind, frames });
            }
        }
        Ok(lines)
    }
}
