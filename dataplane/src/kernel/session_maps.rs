//! Writes changes of sessions to the maps. A change invalidates only the cached flows that it can affect.

use super::Kernel;
use crate::config::SessionEntry;
use crate::ebpf::loader::Maps;
use crate::ebpf::map::{ignore_missing, map_error};
use crate::ebpf::{abi, prefixes};
use crate::error::DataplaneError;
use crate::session_table::{IndexedSession, Step};
use crate::sys::mutex::lock;

impl Kernel {
    /// Removes the entries that these steps take away.
    pub(super) fn remove_entries(&self, steps: &[Step]) -> Result<(), DataplaneError> {
        steps.iter().try_for_each(|Step { before, after }| {
            let Some(before) = before else { return Ok(()) };
            let mut maps = lock(&self.maps);
            let removed = remove(&mut maps, &before.entry, after.as_ref().map(|p| &p.entry));
            maps.flow_cache.invalidate(before.index);
            removed
        })
    }

    /// Writes the sessions as they are after these steps.
    pub(super) fn put_entries(&self, steps: &[Step]) -> Result<(), DataplaneError> {
        let fast_ports = lock(&self.fast_ports).clone();
        steps.iter().filter_map(|step| step.after).try_for_each(|after| {
            let slot = self.slot(after.entry.group)?;
            let records = abi::records(&after, slot, self.cfg.shapers(), &fast_ports);
            let mut maps = lock(&self.maps);
            let is_nested = prefixes::is_inside_another(&maps, &after.entry);
            let written = put(&mut maps, &after, &records);
            match is_nested {
                true => maps.flow_cache.invalidate_all(),
                false => maps.flow_cache.invalidate(after.index),
            }
            written
        })
    }

    /// Fits the token buckets to changed rates. A used burst would otherwise stop all traffic until it is paid for. Call
    /// it after the maps have been updated.
    pub(crate) fn limit_buckets(&self, steps: &[Step]) {
        let now_ns = crate::boottime_now().as_ns();
        for Step { before, after } in steps {
            if let (Some(before), Some(after)) = (before, after)
                && before.entry.limits() != after.entry.limits()
            {
                let latest_ns = abi::bucket_depths_ns(&after.entry).map(|depth| now_ns + depth);
                self.counts.limit_buckets(after.index, latest_ns);
            }
        }
    }
}

fn remove(
    maps: &mut Maps,
    before: &SessionEntry,
    after: Option<&SessionEntry>,
) -> Result<(), DataplaneError> {
    let kept = after.map(|after| after.networks6).unwrap_or_default();
    for net in before.networks6.iter().filter(|net| !kept.iter().any(|kept| kept == *net)) {
        prefixes::remove(maps, net)?;
    }
    let key = abi::up_key(before);
    if after.is_none_or(|after| abi::up_key(after) != key) {
        ignore_missing(maps.up.remove(&key)).map_err(map_error("sessions_up"))?;
    }
    if after.is_none_or(|after| after.address != before.address) {
        ignore_missing(maps.down.remove(&before.address.octets()))
            .map_err(map_error("sessions_down"))?;
    }
    Ok(())
}

fn put(
    maps: &mut Maps,
    session: &IndexedSession,
    records: &abi::SessionRecords,
) -> Result<(), DataplaneError> {
    maps.session_slots.store(session.index, records.up.slot.into());
    maps.down.insert(records.down_key, records.down, 0).map_err(map_error("sessions_down"))?;
    maps.up.insert(records.up_key, records.up, 0).map_err(map_error("sessions_up"))?;
    prefixes::insert_all(maps, &session.entry)
}
