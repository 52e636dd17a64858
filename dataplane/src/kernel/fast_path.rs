//! Which sessions' packets may go past the IP stack, and when none may (`bpf/fast.h`).

use crate::ebpf::abi::{BEHIND_RULES, BY_SOURCE, CoreValue, DownValue, F_FAST, UpValue, up_key};
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use crate::fast_path::rule_selectors::Choice;
use crate::kernel::Kernel;
use crate::session_table::Placed;
use crate::sys::mutex::lock;
use crate::{Dataplane, Inner};
use model::SessionId;

/// How the packets of a session are forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Forwarding {
    /// `fast` when those that need nothing of the IP stack go past it, `connections` when only those do that operators' rules have let pass, else
    /// `stack`.
    pub way: &'static str,
    /// Packets that were dropped because its port block was full.
    pub refused: u64,
}

impl Forwarding {
    /// The way between the flags of both directions, as the programs take it.
    fn way(up: &UpValue, down: &DownValue, core: CoreValue) -> &'static str {
        let is_fast = core.device != 0 && up.flags & F_FAST != 0 && down.device != 0;
        match (is_fast, core.flags & BEHIND_RULES != 0) {
            (true, false) => "fast",
            (true, true) if up.nat_size > 0 => "connections",
            (true, true) | (false, _) => "stack",
        }
    }
}

impl Dataplane {
    /// Looks anew at the kernel's rules for routing tables, which say what the short way has to mind.
    ///
    /// # Errors
    /// [`DataplaneError`] with what the kernel says.
    pub async fn follow_routing_rules(&self) -> Result<(), DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(()) };
        let _working = kernel.work.lock().await;
        kernel.open_fast().await
    }

    /// Returns how the packets of a session are forwarded; `None` when it is not programmed.
    #[must_use]
    pub fn forwarding(&self, id: SessionId) -> Option<Forwarding> {
        match &self.inner {
            Inner::Kernel(k) => k.forwarding(id),
            Inner::Simulated(s) => s.placed(id).map(|_| Forwarding { way: "stack", refused: 0 }),
        }
    }
}

impl Kernel {
    fn forwarding(&self, id: SessionId) -> Option<Forwarding> {
        let Placed { entry, index } = *lock(&self.table).get(id)?;
        let maps = lock(&self.maps);
        let up = maps.up.get(&up_key(&entry), 0).ok()?;
        let down = maps.down.get(&entry.address.octets(), 0).ok()?;
        let core = maps.core_device.get(&0, 0).unwrap_or_default();
        Some(Forwarding {
            way: Forwarding::way(&up, &down, core),
            refused: self.counts.refused(index),
        })
    }

    /// Opens the short way as far as the stack can do without its packets. Until it is known whether operators have rules, it stays as a former process
    /// left it.
    pub(crate) async fn open_fast(&self) -> Result<(), DataplaneError> {
        let choice = Choice::of_all(&self.routes.handle).await?;
        let core = self.cfg.core.as_deref().filter(|_| self.cfg.fast && choice != Choice::Ports);
        let device = core.and_then(|name| lock(&self.devices).interfaces.get(name).copied());
        let has_rules = self.has_rules();
        let mut maps = self.change();
        let former = maps.core_device.get(&0, 0).map_err(map_error("core_device"))?;
        let device = device.filter(|device| has_rules.is_some() || former.device == *device);
        let by_source = if choice == Choice::Source { BY_SOURCE } else { 0 };
        let behind_rules = match has_rules {
            Some(true) => BEHIND_RULES,
            Some(false) => 0,
            None => former.flags & BEHIND_RULES,
        };
        let value = CoreValue { device: device.unwrap_or(0), flags: by_source | behind_rules };
        maps.core_device.set(0, value, 0).map_err(map_error("core_device"))
    }
}
