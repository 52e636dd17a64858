//! Enables the XDP fast path (`bpf/fast_path.h`) and reports which sessions use it.

use crate::ebpf::abi::{BY_SOURCE, CoreValue, DownValue, F_FAST, FIREWALLED, UpValue, up_key};
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use crate::fast_path::rule_selectors::RuleSelector;
use crate::kernel::Kernel;
use crate::session_table::IndexedSession;
use crate::sys::mutex::lock;
use crate::{Dataplane, Inner};
use model::SessionId;

/// Forwarding status of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Forwarding {
    /// `fast` if eligible packets take the fast path, `connections` if only connections that the firewall has accepted
    /// do, otherwise `stack`.
    pub path: &'static str,
    /// Packets dropped because the session's port block was full.
    pub refused: u64,
}

impl Forwarding {
    /// Derives the forwarding path from the map entries, as the eBPF programs do.
    fn path(up: &UpValue, down: &DownValue, core: CoreValue) -> &'static str {
        let is_fast = core.device != 0 && up.flags & F_FAST != 0 && down.device != 0;
        match (is_fast, core.flags & FIREWALLED != 0) {
            (true, false) => "fast",
            (true, true) if up.nat_size > 0 => "connections",
            (true, true) | (false, _) => "stack",
        }
    }
}

impl Dataplane {
    /// Re-reads the policy routing rules, which determine whether and how the fast path can cache routes.
    ///
    /// # Errors
    /// [`DataplaneError`] if the rules cannot be listed or the map cannot be written.
    pub async fn follow_routing_rules(&self) -> Result<(), DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(()) };
        let _working = kernel.work.lock().await;
        kernel.update_fast_path().await
    }

    /// Returns the forwarding status of a session, or `None` if it is not programmed.
    #[must_use]
    pub fn forwarding(&self, id: SessionId) -> Option<Forwarding> {
        match &self.inner {
            Inner::Kernel(k) => k.forwarding(id),
            Inner::Simulated(s) => s.placed(id).map(|_| Forwarding { path: "stack", refused: 0 }),
        }
    }
}

impl Kernel {
    fn forwarding(&self, id: SessionId) -> Option<Forwarding> {
        let IndexedSession { entry, index } = *lock(&self.table).get(id)?;
        let maps = lock(&self.maps);
        let up = maps.up.get(&up_key(&entry), 0).ok()?;
        let down = maps.down.get(&entry.address.octets(), 0).ok()?;
        let core = maps.core_device.get(&0, 0).unwrap_or_default();
        Some(Forwarding {
            path: Forwarding::path(&up, &down, core),
            refused: self.counts.refused(index),
        })
    }

    /// Enables the fast path as far as routing and firewall rules allow. Until the firewall configuration is known, the
    /// state left by the previous process is kept.
    pub(crate) async fn update_fast_path(&self) -> Result<(), DataplaneError> {
        let selector = RuleSelector::of_all(&self.routes.handle).await?;
        let core =
            self.cfg.core.as_deref().filter(|_| self.cfg.fast && selector != RuleSelector::Ports);
        let device = core.and_then(|name| lock(&self.devices).interfaces.get(name).copied());
        let has_rules = self.has_rules();
        let mut maps = self.maps_mut();
        let previous = maps.core_device.get(&0, 0).map_err(map_error("core_device"))?;
        let device = device.filter(|device| has_rules.is_some() || previous.device == *device);
        let by_source = if selector == RuleSelector::Source { BY_SOURCE } else { 0 };
        let firewalled = match has_rules {
            Some(true) => FIREWALLED,
            Some(false) => 0,
            None => previous.flags & FIREWALLED,
        };
        let value = CoreValue { device: device.unwrap_or(0), flags: by_source | firewalled };
        maps.core_device.set(0, value, 0).map_err(map_error("core_device"))
    }
}
