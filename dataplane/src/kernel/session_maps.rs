//! The sessions in the maps. A change invalidates only the cached flows that it can affect.

use super::Kernel;
use crate::config::SessionEntry;
use crate::ebpf::loader::Maps;
use crate::ebpf::map::{ignore_missing, map_error};
use crate::ebpf::{abi, batch, prefixes, rate};
use crate::error::DataplaneError;
use crate::session_table::{IndexedSession, Step, Table};
use crate::sys::mutex::lock;
use model::{GroupId, Ipv6Net};
use std::collections::BTreeMap;

impl Kernel {
    /// Removes the entries that these steps take away.
    pub(super) fn remove_entries(&self, steps: &[Step]) -> Result<(), DataplaneError> {
        for Step { before, after } in steps {
            let Some(before) = before else { continue };
            let mut maps = lock(&self.maps);
            let removed = remove(&mut maps, &before.entry, after.as_ref().map(|p| &p.entry));
            // A removal that failed may still have changed some of the maps.
            maps.flow_cache.invalidate(before.index);
            removed?;
        }
        Ok(())
    }

    /// Writes the sessions as they are after these steps.
    pub(super) fn put_entries(&self, steps: &[Step]) -> Result<(), DataplaneError> {
        let fast_ports = lock(&self.fast_ports).clone();
        for after in steps.iter().filter_map(|step| step.after) {
            let slot = self.slot(after.entry.group)?;
            let records = abi::records(&after, slot, self.cfg.shapers(), &fast_ports);
            let mut maps = lock(&self.maps);
            let is_nested = prefixes::is_inside_another(&maps, &after.entry);
            let written = put(&mut maps, &after, &records);
            if is_nested {
                // The session takes traffic from another session's network, whose cached flows are now wrong too.
                maps.flow_cache.invalidate_all();
            } else {
                maps.flow_cache.invalidate(after.index);
            }
            written?;
        }
        Ok(())
    }

    /// Fits the token buckets to changed rates. A used burst would otherwise stop all traffic until it is paid for. Call
    /// it after the maps have been updated.
    pub(crate) fn limit_buckets(&self, steps: &[Step]) {
        let now_ns = crate::boottime_now().as_ns();
        for Step { before, after } in steps {
            if let (Some(before), Some(after)) = (before, after)
                && before.entry.limits() != after.entry.limits()
            {
                let latest_ns = rate::bucket_depths_ns(&after.entry).map(|depth| now_ns + depth);
                self.counts.limit_buckets(after.index, latest_ns);
            }
        }
    }
}

/// Removes the map entries of `before` whose keys `after` does not use. The others are overwritten in place.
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
    maps.down.insert(&records.down_key, &records.down, 0).map_err(map_error("sessions_down"))?;
    maps.up.insert(&records.up_key, &records.up, 0).map_err(map_error("sessions_up"))?;
    prefixes::insert_all(maps, &session.entry)
}

/// Rebuilds the session table from the maps of a previous process. Sessions of unknown groups are left in the maps for
/// the reconciler.
pub(super) fn restore_table(
    maps: &Maps,
    slots: &BTreeMap<GroupId, u8>,
) -> Result<Table, DataplaneError> {
    let groups: BTreeMap<u8, GroupId> = slots.iter().map(|(&g, &s)| (s, g)).collect();
    let mut networks6: BTreeMap<[u8; 4], Vec<Ipv6Net>> = BTreeMap::new();
    for (net, address) in prefixes::installed(maps)? {
        networks6.entry(address).or_default().push(net);
    }
    let mut found: Vec<IndexedSession> = Vec::new();
    let up: BTreeMap<_, _> = batch::all(&maps.up, "sessions_up")?.into_iter().collect();
    for (address, down) in batch::all(&maps.down, "sessions_down")? {
        let Some(&group) = groups.get(&down.slot) else { continue };
        let mut placed = abi::placed(address, &down, group);
        if let Some(up) = up.get(&abi::up_key(&placed.entry)) {
            placed.entry.rate.up_bps = up.rate.bps();
        }
        placed.entry.networks6 = networks6.remove(&address).into_iter().flatten().collect();
        found.push(placed);
    }
    Ok(Table::restore(found))
}
