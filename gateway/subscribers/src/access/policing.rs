//! Passes the limits of control-plane policing to the kernel, and reports the access lines that exceed a limit.

use super::events::EventCounters;
use super::refused::Refused;
use config::Configuration;
use context::settings::running;
use context::{NodeContext, clock};
use dataplane::{ControlKind, ControlLimits, PolicedLine};
use model::{AgentIds, Attachment, GroupId, Line, MacAddr, Tick, UnixMs};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tracing::warn;

/// How often the limits are compared with the configuration, and the kernel's drops are read.
const POLL: Duration = Duration::from_millis(500);
/// A line without drops for this long is forgotten, and logged again at its next drop.
const QUIET_AFTER: Duration = Duration::from_secs(60);
/// Maximum number of lines reported at a time. Bounds the log, the metric's labels and the share of the refused logins.
const LINES_MAX: usize = 256;

/// A limit on one access line.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Limit {
    /// The rate of a kind of control frame.
    Rate(ControlKind),
    /// `dhcp.leases.per_vlan`.
    VlanLeases,
    /// `dhcp.leases.per_circuit`, for this circuit ID.
    CircuitLeases(String),
    /// `dhcp.leases.reserve`.
    Reserve,
}

impl Limit {
    /// Returns the stable name used in drop counters.
    pub(super) fn label(&self) -> &'static str {
        match self {
            Self::Rate(kind) => kind.label(),
            Self::VlanLeases | Self::CircuitLeases(_) => "lease_limit",
            Self::Reserve => "lease_reserve",
        }
    }

    fn reason(&self) -> String {
        match self {
            Self::Rate(kind) => format!("flooding: too many {} frames (policing)", kind.name()),
            Self::VlanLeases => "too many leases in the VLAN (dhcp.leases.per_vlan)".to_owned(),
            Self::CircuitLeases(_) => {
                "too many leases with this circuit ID (dhcp.leases.per_circuit)".to_owned()
            }
            Self::Reserve => {
                "the last free addresses are kept for other lines (dhcp.leases.reserve)".to_owned()
            }
        }
    }
}

/// The drops on a line since it began to exceed a limit.
#[derive(Debug)]
struct Drops {
    /// The first sender. It stands for all, so that varying addresses make one entry among the refused logins.
    mac: MacAddr,
    frames: u64,
    last_at: Tick,
}

type DropTable = BTreeMap<(Line, Limit), Drops>;

/// The access lines that have recently exceeded a limit.
#[derive(Debug, Default)]
pub struct LimitedLines(Mutex<DropTable>);

impl LimitedLines {
    fn current(&self, now: Tick) -> MutexGuard<'_, DropTable> {
        let mut lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        lines.retain(|_, drops| now.since(drops.last_at) < QUIET_AFTER);
        lines
    }

    /// Adds drops. Returns the line's first sender and whether the line is new, or `None` if the table is full.
    fn add(
        &self,
        host: Attachment,
        limit: &Limit,
        frames: u64,
        now: Tick,
    ) -> Option<(MacAddr, bool)> {
        let mut lines = self.current(now);
        let key = (host.line(), limit.clone());
        let is_new = !lines.contains_key(&key);
        if is_new && lines.len() >= LINES_MAX {
            return None;
        }
        let drops = lines.entry(key).or_insert(Drops { mac: host.mac, frames: 0, last_at: now });
        drops.frames += frames;
        drops.last_at = now;
        Some((drops.mac, is_new))
    }

    /// Returns the dropped frames by line and counter label.
    #[must_use]
    pub fn counts(&self, now: Tick) -> BTreeMap<(Line, &'static str), u64> {
        let mut counts = BTreeMap::new();
        for ((line, limit), drops) in self.current(now).iter() {
            *counts.entry((*line, limit.label())).or_default() += drops.frames;
        }
        counts
    }
}

impl EventCounters {
    /// Reports frames that were dropped because of a limit on the line of `host`.
    pub(super) fn report_limit(
        &self,
        host: Attachment,
        limit: &Limit,
        frames: u64,
        now: Tick,
        wall: UnixMs,
    ) {
        let Some((mac, is_new)) = self.limited.add(host, limit, frames, now) else { return };
        let line = host.line();
        let reason = limit.reason();
        let mut agent = AgentIds::default();
        if let Limit::CircuitLeases(circuit_id) = limit {
            agent.circuit_id.clone_from(circuit_id);
        }
        if is_new {
            if let Limit::Rate(kind) = limit {
                warn!(event = "TANDEM-LINE-FLOODING", %line, %mac, kind = kind.name(), "an access line sends too many control frames; the excess is dropped");
            } else {
                warn!(event = "TANDEM-LEASE-LIMIT", %line, %mac, circuit = agent.circuit_id, refusal = reason, "an access line gets no more leases");
            }
        }
        let refused =
            Refused::new(&mac.to_string(), &Attachment { mac, ..host }, &agent, reason, wall);
        self.refused.note(Refused { times: frames, ..refused });
    }
}

/// Raises a limit to the rate that is explicitly allowed. A limit of 0 is disabled, and stays so.
fn at_least(per_s: u32, allowed: u32) -> u32 {
    if per_s == 0 { 0 } else { per_s.max(allowed) }
}

/// Returns the limits for the kernel. They leave room for the PADI rates that `pppoe.calls` allows explicitly.
fn control_limits(Configuration { policing, pppoe, .. }: &Configuration) -> ControlLimits {
    ControlLimits {
        host_per_s: at_least(policing.per_host, pppoe.calls.per_host.into()),
        line_per_s: at_least(policing.per_line, pppoe.calls.per_vlan.unwrap_or(0)),
        line_burst: policing.line_burst,
    }
}

/// Runs for as long as the group exists, also on a standby, whose limits must be in place before it takes over.
pub(super) async fn run(context: NodeContext, group: GroupId, counters: Arc<EventCounters>) {
    let Some(dataplane) = &context.dataplane else { return };
    loop {
        let limits = control_limits(&running(&context.store.state()).config);
        match dataplane.set_control_limits(limits).and_then(|()| dataplane.take_policed(group)) {
            Ok(lines) => {
                let now = clock::now();
                let wall = context.store.now();
                for PolicedLine { first, kind, frames } in lines {
                    counters.report_limit(first, &Limit::Rate(kind), frames, now, wall);
                }
            }
            Err(error) => warn!(%error, "cannot access the maps of control-plane policing"),
        }
        clock::until(Some(clock::now() + POLL)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{PortId, Vlans};
    use serde_json::json;

    const PADI: Limit = Limit::Rate(ControlKind::Padi);

    fn host(outer: u16, last: u8) -> Attachment {
        let vlans = Vlans { outer, inner: 0 };
        Attachment { port: PortId(1), vlans, mac: MacAddr([2, 0, 0, 0, 0, last]) }
    }

    #[test]
    fn flood_from_varying_addresses_is_one_entry_until_the_line_is_quiet() {
        let counters = EventCounters::default();
        for n in 1..=3 {
            let now = Tick::from_ms(u64::from(n) * 1000);
            counters.report_limit(host(100, n), &PADI, 500, now, UnixMs(0));
        }
        let listed: Vec<_> =
            counters.refused.list().into_iter().map(|r| (r.interface, r.mac, r.times)).collect();
        assert_eq!(listed, [("port1.100".to_owned(), host(100, 1).mac, 1500)]);
        let counts = |ms| Vec::from_iter(counters.limited.counts(Tick::from_ms(ms)));
        assert_eq!(counts(62_999), [((host(100, 1).line(), "control_padi"), 1500)]);
        assert_eq!(counts(63_000), []);
    }

    #[test]
    fn flood_over_many_vlans_reports_a_bounded_number() {
        let counters = EventCounters::default();
        for vlan in 1..1000 {
            counters.report_limit(host(vlan, 1), &PADI, 1, Tick::ZERO, UnixMs(0));
        }
        assert_eq!(counters.limited.counts(Tick::ZERO).len(), LINES_MAX);
        assert_eq!(counters.refused.list().len(), LINES_MAX);
    }

    #[test]
    fn policing_is_on_by_default_and_admits_the_configured_padi_rates() {
        let calls = json!({"calls": {"per_host": 100, "per_vlan": 5000}});
        let rows = [
            (json!({}), (20, 200)),
            (json!({"pppoe": calls}), (100, 5000)),
            (json!({"pppoe": calls, "policing": {"per_host": 0, "per_line": 0}}), (0, 0)),
        ];
        for (tree, want) in rows {
            let limits = control_limits(&serde_json::from_value(tree.clone()).unwrap());
            assert_eq!((limits.host_per_s, limits.line_per_s), want, "{tree}");
        }
    }
}
