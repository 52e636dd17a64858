//! Reconciliation: compares the kernel with the desired state and repairs the drift.
//!
//! *Drift* counts the entries that are missing, stale or changed. The *table* is the daemon's record of the programmed
//! sessions, and a *step* is one session's change in it. Each session belongs to a *group*, the unit of failover, which
//! has a *slot* in the eBPF arrays once it is programmed.

use crate::config::{Drift, SessionEntry};
use crate::diff::Difference;
use crate::ebpf::abi::{self, DownValue, UpKey, UpValue};
use crate::ebpf::batch;
use crate::ebpf::map::ignore_missing;
use crate::ebpf::map::map_error;
use crate::ebpf::prefixes::{self, PrefixMap};
use crate::error::DataplaneError;
use crate::kernel::Kernel;
use crate::qos::{self, Class, ClassKey, Htb};
use crate::routing::pools::Via;
use crate::session_table::{Changes, IndexedSession, Step};
use crate::sys::mutex::lock;
use model::Ipv6Net;
use std::collections::{BTreeMap, BTreeSet};
use tracing::warn;

/// Desired or actual contents of the session maps.
#[derive(Debug, Default)]
struct Entries {
    up: BTreeMap<UpKey, UpValue>,
    down: BTreeMap<[u8; 4], DownValue>,
    networks6: PrefixMap,
}

/// Differences between the actual and desired session maps.
#[derive(Debug)]
struct Differences {
    up: Difference<UpKey, UpValue>,
    down: Difference<[u8; 4], DownValue>,
    networks6: Difference<Ipv6Net, [u8; 4]>,
}

/// Compares programs, maps, nftables rules, classes, routes and NAT networks with `desired` and repairs them. Stale map
/// entries are removed first and new ones written last, so that a session forwards only once its rules, HTB classes and
/// routes are in place.
pub(crate) async fn run(
    kernel: &Kernel,
    desired: &[SessionEntry],
) -> Result<Drift, DataplaneError> {
    // A session of an unknown group fails the call before anything has changed.
    for entry in desired {
        kernel.slot(entry.group)?;
    }
    let steps = {
        let mut table = lock(&kernel.table);
        let plan = Changes::diff_to(&table, desired);
        kernel.update_table(&mut table, &plan.changes)?
    };
    // The policer of control frames keeps its own record of the sessions.
    lock(&kernel.maps).policer.follow(&steps);
    let placed: Vec<IndexedSession> = lock(&kernel.table).iter().copied().collect();

    // The steps are not enough: the maps may differ from the table after a failed update or a change by another
    // program. So all entries are read back and compared.
    let wanted = wanted_entries(kernel, &placed)?;
    let actual = actual_entries(kernel)?;
    let differences = Differences {
        up: Difference::between(&actual.up, &wanted.up),
        down: Difference::between(&actual.down, &wanted.down),
        networks6: Difference::between(&actual.networks6, &wanted.networks6),
    };
    let mut drift = Drift::default();
    differences.up.count(&mut drift);
    differences.down.count(&mut drift);
    differences.networks6.count(&mut drift);

    remove_stale(kernel, &differences)?;
    repair_rules(kernel, &mut drift).await?;
    repair_queues(kernel, &mut drift).await?;
    audit_routes(kernel, &steps, &mut drift).await?;
    drift = drift.plus(kernel.sync_nat_networks()?);
    write_wrong(kernel, &differences)?;
    // After a change of rates, the debt of a used burst would stop a session's traffic until it is paid off.
    kernel.limit_buckets(&steps);
    // The next holder of an address must not inherit conntrack entries, with which it would bypass the firewall.
    kernel.delete_stale_flows(&steps);
    Ok(drift)
}

fn wanted_entries(kernel: &Kernel, placed: &[IndexedSession]) -> Result<Entries, DataplaneError> {
    let fast_ports = lock(&kernel.fast_ports).clone();
    let slots = lock(&kernel.slots).clone();
    let records = placed.iter().map(|p| {
        let slot = slots.get(&p.entry.group).ok_or(DataplaneError::UnknownGroup(p.entry.group))?;
        Ok(abi::records(p, *slot, kernel.cfg.shapers(), &fast_ports))
    });
    let records = records.collect::<Result<Vec<_>, DataplaneError>>()?;
    Ok(Entries {
        up: records.iter().map(|r| (r.up_key, r.up)).collect(),
        down: records.iter().map(|r| (r.down_key, r.down)).collect(),
        networks6: placed.iter().flat_map(|p| prefixes::of(&p.entry)).collect(),
    })
}

fn actual_entries(kernel: &Kernel) -> Result<Entries, DataplaneError> {
    let maps = lock(&kernel.maps);
    Ok(Entries {
        up: batch::all(&maps.up, "sessions_up")?.into_iter().collect(),
        down: batch::all(&maps.down, "sessions_down")?.into_iter().collect(),
        networks6: prefixes::installed(&maps)?,
    })
}

fn remove_stale(kernel: &Kernel, differences: &Differences) -> Result<(), DataplaneError> {
    let Differences { up, down, networks6 } = differences;
    let mut maps = kernel.maps_mut();
    for net in &networks6.stale {
        prefixes::remove(&mut maps, *net)?;
    }
    for key in &up.stale {
        ignore_missing(maps.up.remove(key)).map_err(map_error("sessions_up"))?;
    }
    for key in &down.stale {
        ignore_missing(maps.down.remove(key)).map_err(map_error("sessions_down"))?;
    }
    maps.keep_cache_if(up.stale.is_empty() && down.stale.is_empty() && networks6.stale.is_empty());
    Ok(())
}

/// Writes missing and changed entries.
fn write_wrong(kernel: &Kernel, differences: &Differences) -> Result<(), DataplaneError> {
    let Differences { up, down, networks6 } = differences;
    let mut maps = kernel.maps_mut();
    for (key, value, _) in &down.wrong {
        maps.down.insert(key, value, 0).map_err(map_error("sessions_down"))?;
    }
    for (key, value, _) in &up.wrong {
        maps.session_slots.store(value.index, value.slot.into());
        maps.up.insert(key, value, 0).map_err(map_error("sessions_up"))?;
    }
    for (net, address, _) in &networks6.wrong {
        prefixes::insert(&mut maps, *net, *address)?;
    }
    maps.keep_cache_if(up.wrong.is_empty() && down.wrong.is_empty() && networks6.wrong.is_empty());
    Ok(())
}

/// Repairs the built-in and the firewall table.
pub(crate) async fn repair_rules(kernel: &Kernel, drift: &mut Drift) -> Result<(), DataplaneError> {
    kernel.repair_own_rules(drift).await?;
    kernel.repair_firewall(drift).await
}

/// Repairs the attached programs, qdiscs and HTB classes.
pub(crate) async fn repair_queues(
    kernel: &Kernel,
    drift: &mut Drift,
) -> Result<(), DataplaneError> {
    drift.missing += kernel.repair_attachments().await? + kernel.repair_trees().await?;
    let Some(htb) = kernel.htb else { return Ok(()) };
    let ports = kernel.ports();
    let mut wanted: BTreeMap<ClassKey, Class> = BTreeMap::new();
    for p in lock(&kernel.table).iter() {
        wanted.append(&mut htb.classes(p, &ports));
    }
    let interfaces: BTreeSet<&str> = kernel.interfaces().collect();
    let actual = qos::classes(&kernel.routes.handle, &interfaces).await?;
    let difference = Difference::between(&actual, &wanted);
    difference.count(drift);
    let mut script = String::new();
    for key in &difference.stale {
        key.delete(&mut script);
    }
    for (key, class, _) in &difference.wrong {
        key.put(actual.get(key), class, &mut script);
    }
    Htb::run(&script).await
}

/// Repairs all routes if an audit is due. Otherwise changes only the host routes of `steps`, because listing the routes
/// is slow with a full BGP table.
async fn audit_routes(
    kernel: &Kernel,
    steps: &[Step],
    drift: &mut Drift,
) -> Result<(), DataplaneError> {
    if !kernel.route_audit.take() {
        let (old, new) = kernel.touched_routes(steps);
        kernel.change_host_routes(&old, &new).await;
        return kernel.update_fast_path().await;
    }
    repair_routes(kernel, drift).await.inspect_err(|_| kernel.route_audit.request())?;
    // A host with IPv6 disabled continues with IPv4, and the next audit retries.
    if let Err(error) = kernel.repair_ipv6(drift).await {
        warn!(%error, "cannot install IPv6 networks");
        kernel.route_audit.request();
    }
    Ok(())
}

/// Repairs gateway addresses, pool routes and host routes.
pub(crate) async fn repair_routes(
    kernel: &Kernel,
    drift: &mut Drift,
) -> Result<(), DataplaneError> {
    let groups: Vec<_> = lock(&kernel.groups).values().cloned().collect();
    let addresses = kernel.routes.addresses().await?;
    let installed = kernel.routes.list().await?;
    for group in &groups {
        let vias = kernel.vias(group)?;
        let route_keys = vias.iter().flat_map(Via::route_keys);
        let missing = route_keys.filter(|key| !installed.contains(key)).count()
            + group.gateways.iter().filter(|gateway| !addresses.contains(gateway)).count();
        if missing > 0 {
            drift.missing += u64::try_from(missing).unwrap_or(u64::MAX);
            kernel.routes.put(group, &vias).await?;
        }
    }
    *drift = drift.plus(kernel.repair_host_routes().await?);
    kernel.put_hairpin_routes().await;
    kernel.update_fast_path().await
}
