//! The kernel backend of [`Dataplane`](crate::Dataplane): owns the eBPF maps, routes, qdiscs and nftables tables, and
//! orders the changes to them.
//!
//! A *group* is a set of subscribers that fails over as a unit, with its own virtual MAC address and address pools; its
//! *slot* is its index in the eBPF arrays. Its *fence* is the time until which this node may forward for it, and is
//! *shut* once that time has passed. Standby nodes program the same groups and sessions behind a shut fence.
//! *Reconciliation* compares the kernel with the desired state and repairs the differences, the *drift*.

mod access_ports;
mod arrivals;
mod attach;
mod cluster;
pub(crate) mod exempt;
pub(crate) mod fast_path;
mod firewall;
pub(crate) mod flow_state;
mod host_routes;
pub(crate) mod hotplug;
mod lns;
pub(crate) mod losses;
mod maps_guard;
mod nic_audit;
mod open_flows;
pub(crate) mod policy;
pub(crate) mod port_counters;
mod queues;
mod reconcile;
pub(crate) mod repair;
mod route_audit;
mod routed_core;
mod routes6;
mod sampling;
mod session_maps;
mod shared_addresses;
mod slots;
mod steering;

use crate::config::{
    Config, Counters, Drift, GroupConfig, RemoteSubscribers, Services, SessionChange, SessionEntry,
};
use crate::diff::Difference;
use crate::ebpf::abi::{self, GroupValue, VmacKey};
use crate::ebpf::capture::CaptureMaps;
use crate::ebpf::counters::CounterMap;
use crate::ebpf::loader::detach_from_non_ports;
use crate::ebpf::loader::{self, Fences, Maps, Programs};
use crate::ebpf::map::map_error;
use crate::ebpf::nat_networks;
use crate::ebpf::policing::PolicedLine;
use crate::ebpf::route_cache::RouteCache;
use crate::ebpf::shared_limits::LimitMap;
use crate::error::DataplaneError;
use crate::fast_path::neighbours::NeighbourVerifier;
use crate::fast_path::ports::FastPathPorts;
use crate::fast_path::route_watcher::RouteWatcher;
use crate::flows::FlowTable;
use crate::interfaces::devices::Devices;
use crate::interfaces::settings::Interfaces;
use crate::interfaces::setup::Links;
use crate::nat::Nat;
use crate::netfilter::conntrack::FlowCleaner;
use crate::netfilter::inside::Inside;
use crate::netfilter::nft::{Nft, RuleContext};
use crate::qos::{self, Htb, PortTrees, Ports};
use crate::routing::pools::{Routes, Via};
use crate::routing::static_routes::StaticRoutes;
use crate::session_table::{Step, Table};
use crate::sys::mutex::lock;
use attach::{attach_tc_programs, attachments, open_shaper};
use firewall::FirewallState;
use flow_state::Sweeper;
use losses::MissedFrames;
use maps_guard::MapsGuard;
use model::{DownAndUp, GroupId, PortId, SessionId, Tick};
use nic_audit::NicState;
use session_maps::restore_table;
use slots::{restore_slots, slot_of};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex};
use tracing::warn;

/// The data plane in the kernel.
pub(crate) struct Kernel {
    pub(crate) cfg: Config,
    /// Access port number to interface name.
    pub(crate) access: BTreeMap<u16, String>,
    /// Learned outer TPID of QinQ frames (true for an S-tag), for ports that do not configure it.
    service_tags: Mutex<BTreeMap<PortId, bool>>,
    /// Serializes programming operations. Fences and counters do not wait for it.
    pub(crate) work: tokio::sync::Mutex<()>,
    pub(crate) maps: Mutex<Maps>,
    /// Locked separately, because fences are renewed every few ms and must not wait.
    fences: Mutex<Fences>,
    /// When a subscriber was last heard on each access port, in ns of `CLOCK_BOOTTIME`.
    heard_at: aya::maps::Array<aya::maps::MapData, u64>,
    /// The packets that have arrived on each port since the probes last looked.
    arrivals: Mutex<aya::maps::Array<aya::maps::MapData, u32>>,
    pub(crate) counts: Arc<CounterMap>,
    pub(crate) limits: LimitMap,
    pub(crate) table: Arc<Mutex<Table>>,
    slots: Mutex<BTreeMap<GroupId, u8>>,
    pub(crate) groups: Mutex<BTreeMap<GroupId, GroupConfig>>,
    pub(crate) remote_subscribers: Mutex<RemoteSubscribers>,
    /// Services open to subscribers and VPN peers.
    pub(crate) services: Mutex<Services>,
    pub(crate) links: Arc<Links>,
    nics: Arc<Mutex<NicState>>,
    pub(crate) interfaces: Interfaces,
    /// The devices that the programs are attached to.
    pub(crate) devices: Mutex<Devices>,
    pub(crate) fast_ports: Mutex<FastPathPorts>,
    pub(crate) routes: Routes,
    pub(crate) discard_routes: StaticRoutes,
    route_audit: route_audit::RouteAudit,
    pub(crate) nft: Nft,
    pub(crate) firewall: Mutex<FirewallState>,
    pub(crate) nat: Arc<Nat>,
    shared_sync: Mutex<()>,
    flows: Arc<FlowTable>,
    /// The CPUs across which sessions are spread.
    steered_cpus: Mutex<Vec<u32>>,
    /// The first CPUs that cannot redirect up to the core, and down to the access ports.
    redirect_limits: Mutex<DownAndUp<Option<u32>>>,
    /// Frames that the NICs had no room for.
    missed: Mutex<MissedFrames>,
    _sweeper: Sweeper,
    route_cache: Arc<RouteCache>,
    /// The groups whose networks may be routed to another node. Some may have no slot yet.
    remote_groups: Mutex<BTreeSet<GroupId>>,
    _route_watcher: RouteWatcher,
    _neighbour_verifier: NeighbourVerifier,
    conntrack_cleanup: FlowCleaner,
    pub(crate) htb: Option<Htb>,
    trees: Mutex<PortTrees>,
    pub(crate) programs: Mutex<Programs>,
}

impl fmt::Debug for Kernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Kernel").field("cfg", &self.cfg).finish_non_exhaustive()
    }
}

impl Kernel {
    /// Locks the maps for a change that affects forwarding. The whole flow cache is invalidated on unlock.
    pub(crate) fn maps_mut(&self) -> MapsGuard<'_> {
        MapsGuard::of(lock(&self.maps))
    }

    /// Loads the eBPF programs, adopts the state that a previous process left, and attaches to the interfaces.
    pub(crate) async fn open(cfg: Config) -> Result<Self, DataplaneError> {
        Links::check(&cfg)?;
        let links = Links::open()?;
        let interfaces = Interfaces::open()?;
        let present = interfaces.list().await?;
        let devices = Devices::of(&cfg.access, cfg.core.interfaces(), &present)?;

        // The maps are pinned, so after a restart they still hold the groups and sessions of the previous process.
        let loaded = loader::load(&cfg.pin_dir, FlowTable::capacity())?;
        let loader::Loaded { mut programs, mut maps, counts, nat, flows, .. } = loaded;
        let flow_cache = Arc::clone(&maps.flow_cache);
        let slots = restore_slots(&maps)?;
        let table = restore_table(&maps, &slots)?;
        // The policer of control frames must find the adopted sessions by their link-local IPv6 packets.
        table.iter().for_each(|placed| maps.policer.add_host(&placed.entry));
        // The configured ports may have changed since the previous process wrote the maps.
        maps.prune_ports(&cfg.access, &devices)?;

        let all = devices.interfaces.keys().cloned().collect();
        attach_tc_programs(&cfg, &mut programs, &links, &all)?;
        let mut nics = NicState::default();
        // Offloads such as GRO and VLAN stripping would break forwarding to PPPoE and tagged subscribers.
        nics.disable_offloads(&links, &devices);
        // Programs that a previous process left on a former port would drop that interface's frames.
        detach_from_non_ports(&devices, &present);

        let nft = Nft::new(&cfg);
        open_empty_rules(&nft, &cfg).await?;
        let (htb, trees) = open_shaper(&cfg, &mut maps).await?;

        let sessions = table.len();
        let table = Arc::new(Mutex::new(table));
        let nat = Nat::open(nat, Arc::clone(&table));
        let counts = Arc::new(counts);
        let flows = Arc::new(FlowTable::open(flows, Arc::clone(&table), Arc::clone(&counts)));

        let pins = programs.pins().to_owned();
        let route_cache = Arc::new(loaded.route_cache);
        let kernel = Self {
            access: cfg.access.iter().map(|p| (p.port.0, p.interface.clone())).collect(),
            service_tags: Mutex::default(),
            work: tokio::sync::Mutex::new(()),
            maps: Mutex::new(maps),
            fences: Mutex::new(loaded.fences),
            heard_at: loaded.heard_at,
            arrivals: Mutex::new(loaded.arrivals),
            counts,
            limits: loaded.limits,
            table,
            slots: Mutex::new(slots),
            groups: Mutex::default(),
            remote_subscribers: Mutex::default(),
            services: Mutex::default(),
            links: Arc::new(links),
            nics: Arc::new(Mutex::new(nics)),
            interfaces,
            devices: Mutex::new(devices.clone()),
            fast_ports: Mutex::default(),
            routes: Routes::open().await?,
            discard_routes: StaticRoutes::open_discards()?,
            route_audit: route_audit::RouteAudit::default(),
            nft,
            firewall: Mutex::default(),
            shared_sync: Mutex::default(),
            steered_cpus: Mutex::default(),
            redirect_limits: Mutex::default(),
            missed: Mutex::default(),
            _sweeper: Sweeper::spawn(Arc::clone(&nat), Arc::clone(&flows)),
            route_cache: Arc::clone(&route_cache),
            remote_groups: Mutex::default(),
            // The XDP programs cache route lookups, which a change of the kernel's routes makes stale.
            _route_watcher: RouteWatcher::follow(
                move |stale| drop(route_cache.invalidate(stale)),
                move || flow_cache.invalidate_all(),
            )?,
            _neighbour_verifier: NeighbourVerifier::spawn(&cfg.core)?,
            conntrack_cleanup: FlowCleaner::open(),
            nat,
            flows,
            htb,
            trees: Mutex::new(trees),
            programs: Mutex::new(programs),
            cfg,
        };
        kernel.attach_xdp(&devices)?;
        tracing::info!(pins = %pins.display(), sessions, "data plane open");
        Ok(kernel)
    }

    /// Returns the slot of a known group.
    pub(crate) fn slot(&self, group: GroupId) -> Result<u8, DataplaneError> {
        lock(&self.slots).get(&group).copied().ok_or(DataplaneError::UnknownGroup(group))
    }

    pub(crate) fn set_fence(&self, group: GroupId, until: Tick) -> Result<(), DataplaneError> {
        let slot = u32::from(self.slot(group)?);
        lock(&self.fences).set(slot, &until.as_ns(), 0).map_err(map_error("fences"))
    }

    pub(crate) fn fence(&self, group: GroupId) -> Tick {
        let Ok(slot) = self.slot(group) else { return Tick::ZERO };
        Tick::from_ns(lock(&self.fences).get(&u32::from(slot), 0).unwrap_or(0))
    }

    /// Adds or changes a group: its slot, virtual MAC, ports, NAT networks, routes and nftables rules.
    pub(crate) async fn put_group(&self, group: &GroupConfig) -> Result<(), DataplaneError> {
        let _working = self.work.lock().await;
        // The programs tell the daemon's frames from the kernel's by the virtual MAC, so no interface may have it.
        for name in self.interfaces() {
            if self.links.mac(name)? == group.vmac.0 {
                return Err(DataplaneError::VirtualMacInUse {
                    name: name.to_owned(),
                    vmac: group.vmac,
                });
            }
        }

        // With a large routing table, reconciliation lists the kernel's routes only on request, because the listing
        // stalls a CPU for long enough to let a fence expire. A change of a group is a reason to check them.
        self.route_audit.request();
        let vias = self.vias(group)?;
        let is_new = !lock(&self.slots).contains_key(&group.id);
        // This allocates a slot if the group has none.
        let slot = slot_of(&mut lock(&self.slots), group.id)?;
        if is_new {
            // Slots are reused, so shut the fence. Also, `set_remote_groups` may already have named this group as one
            // whose networks are routed to another node. The programs get that list as slots, so it lacked the group
            // until now.
            self.set_fence(group.id, Tick::ZERO)?;
            self.sync_remote_groups()?;
        }
        self.write_group(slot, Some(group))?;
        self.write_ports(slot, &group.ports)?;
        let old = lock(&self.groups).insert(group.id, group.clone());
        self.sync_nat_networks()?;
        self.sync_shared_addresses()?;

        if let Some(old) = &old {
            self.remove_unused(old).await?;
        }
        // `vias` are the pool routes with their access interfaces. Hairpin routes lead the public CGNAT networks to the
        // core port, where packets for them are translated.
        self.routes.put(group, &vias).await?;
        self.put_hairpin_routes().await;
        if old.as_ref().is_some_and(|old| old != group) {
            // Deleting a gateway address also deletes the routes that use it as their source.
            self.repair_host_routes().await?;
        }
        self.write_rules().await?;

        let previous = old.as_ref().map_or(&[][..], |old| &old.ipv6);
        if let Err(error) = self.change_ipv6(previous, &group.ipv6).await {
            // A host with IPv6 disabled continues with IPv4; the reconciler retries.
            warn!(group = %group.id, %error, "cannot install the group's IPv6 networks");
        }
        Ok(())
    }

    pub(crate) async fn remove_group(&self, id: GroupId) -> Result<(), DataplaneError> {
        let _working = self.work.lock().await;
        let Ok(slot) = self.slot(id) else { return Ok(()) };
        self.set_fence(id, Tick::ZERO)?;
        self.write_ports(slot, &[])?;
        self.write_group(slot, None)?;
        lock(&self.slots).remove(&id);
        let old = lock(&self.groups).remove(&id);
        if let Some(old) = old {
            self.change_ipv6(&old.ipv6, &[]).await?;
            self.remove_unused(&old).await?;
            self.sync_nat_networks()?;
            self.sync_shared_addresses()?;
            self.put_hairpin_routes().await;
        }
        self.write_rules().await
    }

    pub(crate) fn groups(&self) -> Vec<GroupId> {
        lock(&self.groups).keys().copied().collect()
    }

    /// Removes the gateways and routes of `old` that no group uses now. A pool may have moved to another group.
    async fn remove_unused(&self, old: &GroupConfig) -> Result<(), DataplaneError> {
        let mut gateways = old.gateways.clone();
        let mut vias = self.vias(old)?;
        for group in lock(&self.groups).values() {
            gateways.retain(|gateway| !group.gateways.contains(gateway));
            for pool in &group.pools {
                vias.retain(|via| {
                    (via.pool.network, via.pool.prefix_len) != (pool.network, pool.prefix_len)
                });
            }
        }
        self.routes.remove(&gateways, &vias).await
    }

    /// Writes the private and public NAT networks to the maps and returns the drift.
    pub(crate) fn sync_nat_networks(&self) -> Result<Drift, DataplaneError> {
        let groups = lock(&self.groups);
        let wanted = [
            nat_networks::private(groups.values()),
            nat_networks::public(groups.values(), &lock(&self.slots)),
        ];
        drop(groups);
        let mut maps = self.maps_mut();
        let Maps { nat_networks, nat_public, .. } = &mut *maps;
        let mut drift = Drift::default();
        for (map, wanted) in [nat_networks, nat_public].into_iter().zip(&wanted) {
            let installed = nat_networks::installed(map)?;
            Difference::between(&installed, wanted).count(&mut drift);
            nat_networks::change(map, &installed, wanted)?;
        }
        maps.keep_cache_if(drift.is_none());
        Ok(drift)
    }

    /// Writes the group of a slot and its virtual MAC, or clears both.
    fn write_group(&self, slot: u8, group: Option<&GroupConfig>) -> Result<(), DataplaneError> {
        let mut maps = self.maps_mut();
        let at = u32::from(slot);
        let old = maps.groups.get(&at, 0).map_err(map_error("group_info"))?;
        let keeps_vmac = group.is_some_and(|group| group.vmac.0 == old.vmac);
        if old.known != 0 && !keeps_vmac {
            // A missing entry is fine.
            let _ = maps.vmacs.remove(&VmacKey { mac: old.vmac, pad: [0; 2] });
        }
        if let Some(group) = group {
            let key = VmacKey { mac: group.vmac.0, pad: [0; 2] };
            maps.vmacs.insert(&key, &at, 0).map_err(map_error("vmacs"))?;
        }
        let value = group.map_or_else(GroupValue::default, |g| GroupValue {
            vmac: g.vmac.0,
            known: 1,
            pad: 0,
            id: g.id.0,
        });
        maps.groups.set(at, &value, 0).map_err(map_error("group_info"))
    }

    /// Returns the ifindex of an interface, provided that the programs are attached to it. Routes must not point at an
    /// unprotected interface.
    fn attached(&self, name: &str) -> Result<u32, DataplaneError> {
        let index = Links::index(name)?;
        if lock(&self.devices).interfaces.get(name) == Some(&index) {
            return Ok(index);
        }
        Err(DataplaneError::InterfaceRecreated { name: name.to_owned() })
    }

    /// Returns the routes of a group and the interfaces they point at.
    pub(crate) fn vias<'a>(&self, group: &'a GroupConfig) -> Result<Vec<Via<'a>>, DataplaneError> {
        let mut vias = Vec::new();
        for pool in &group.pools {
            let PortId(port) = pool.port;
            let name = self.access.get(&port).ok_or(DataplaneError::UnknownPort(port))?;
            vias.push(Via { pool, interface: self.attached(name)? });
        }
        Ok(vias)
    }

    /// Reattaches missing programs; returns how many.
    pub(crate) async fn repair_attachments(&self) -> Result<u64, DataplaneError> {
        let mut repaired = 0;
        for (interface, program, direction) in attachments(&self.cfg) {
            if !qos::is_attached(interface, program, direction).await? {
                lock(&self.programs).attach_tc(interface, program, direction)?;
                repaired += 1;
            }
        }
        let devices = lock(&self.devices).clone();
        let missing_xdp = lock(&self.programs).missing_xdp(&devices);
        if missing_xdp > 0 {
            self.attach_xdp(&devices)?;
            repaired += u64::try_from(missing_xdp).unwrap_or(u64::MAX);
        }
        Ok(repaired)
    }

    pub(crate) fn interfaces(&self) -> impl Iterator<Item = &str> {
        self.cfg.interfaces()
    }

    pub(crate) fn ports(&self) -> Ports<'_> {
        Ports {
            shaper: self.cfg.shaper,
            access: &self.access,
            core: self.cfg.core.only(),
            trees: lock(&self.trees).clone(),
        }
    }

    /// Completes an entry with the configured or learned outer TPID of its port, and with whether it is inspected.
    fn completed(&self, mut entry: SessionEntry) -> SessionEntry {
        if entry.encapsulation.is_tunnel() {
            entry.attachment.port = self.tunnel_port(entry.group).unwrap_or_default();
        }
        let port = entry.attachment.port;
        let access = self.cfg.access.iter().find(|access| access.port == port);
        let s_tag = match access.and_then(|access| access.service_tag) {
            Some(configured) => configured,
            // The learned TPID applies only to QinQ sessions, which default to an S-tag.
            None if entry.s_tag => lock(&self.service_tags).get(&port).copied().unwrap_or(true),
            None => false,
        };
        let is_inspected = lock(&self.services).inspects(&entry);
        SessionEntry { s_tag, is_inspected, ..entry }
    }

    pub(crate) fn set_service_tag(&self, port: PortId, is_service: bool) -> bool {
        lock(&self.service_tags).insert(port, is_service) != Some(is_service)
    }

    /// Programs a batch of session changes. Old map entries are removed first, because a new session may have the same
    /// key. New entries are written only after the HTB classes that they send packets to.
    pub(crate) async fn apply(&self, changes: &[SessionChange]) -> Result<(), DataplaneError> {
        let changes: Vec<_> =
            changes.iter().map(|c| c.map(|entry| self.completed(entry))).collect();
        let _working = self.work.lock().await;
        // A session of an unknown group fails the batch before anything has changed.
        for change in &changes {
            if let SessionChange::Put(entry) = change {
                self.slot(entry.group)?;
            }
        }

        let mut steps = self.update_table(&mut lock(&self.table), &changes)?;
        // Skip changes that do not affect forwarding, such as lease renewals.
        steps.retain(|step| step.before != step.after);
        lock(&self.maps).policer.follow(&steps);
        self.remove_entries(&steps)?;

        // A failure of `tc` is returned at the end, so that the sessions are programmed nevertheless.
        let shaped = match self.htb {
            Some(htb) => {
                let ports = self.ports();
                let mut script = String::new();
                for step in &steps {
                    htb.step(step, &ports, &mut script);
                }
                Htb::run(&script).await
            }
            None => Ok(()),
        };

        let (old_routes, new_routes) = self.touched_routes(&steps);
        self.put_entries(&steps)?;
        // After a change of rates, the debt of a used burst would stop a session's traffic until it is paid off.
        self.limit_buckets(&steps);
        // The next holder of an address must not inherit conntrack entries, with which it would bypass the firewall.
        self.delete_stale_flows(&steps);
        self.change_host_routes(&old_routes, &new_routes).await;
        shaped
    }

    /// Applies changes to the session table. Counters of new sessions are cleared while the table is locked, because
    /// indexes are reused.
    pub(crate) fn update_table(
        &self,
        table: &mut Table,
        changes: &[SessionChange],
    ) -> Result<Vec<Step>, DataplaneError> {
        let steps = table.apply(changes)?;
        let new = steps.iter().filter(|step| step.before.is_none()).filter_map(|step| step.after);
        new.for_each(|placed| self.counts.clear(placed.index));
        Ok(steps)
    }

    /// Schedules the conntrack cleanup for `steps`. Call it after the maps have been updated.
    pub(crate) fn delete_stale_flows(&self, steps: &[Step]) {
        if self.is_tracked() {
            self.conntrack_cleanup.note(steps);
        }
    }

    pub(crate) fn is_open(&self, entry: &SessionEntry) -> bool {
        let up = lock(&self.maps).up.get(&abi::up_key(entry), 0);
        up.is_ok_and(|up| up.session == entry.id.0)
    }

    pub(crate) async fn reconcile(
        &self,
        desired: &[SessionEntry],
    ) -> Result<Drift, DataplaneError> {
        let desired: Vec<_> = desired.iter().map(|entry| self.completed(*entry)).collect();
        let _working = self.work.lock().await;
        reconcile::run(self, &desired).await
    }

    pub(crate) fn counters(&self, id: SessionId) -> Option<Counters> {
        lock(&self.table).get(id).map(|placed| self.counts.get(placed.index))
    }

    pub(crate) fn all_counters(&self) -> Vec<(SessionId, Counters)> {
        let table = lock(&self.table);
        table.iter().map(|p| (p.entry.id, self.counts.get(p.index))).collect()
    }

    pub(crate) fn refused_ports(&self) -> Vec<(SessionId, u64)> {
        let table = lock(&self.table);
        let refused = table.iter().map(|p| (p.entry.id, self.counts.refused(p.index)));
        refused.filter(|(_, packets)| *packets > 0).collect()
    }

    pub(crate) fn raise_counters(&self, id: SessionId, by: Counters) -> bool {
        let table = lock(&self.table);
        let Some(placed) = table.get(id) else { return false };
        self.counts.add(placed.index, by);
        true
    }

    pub(crate) fn take_policed(&self, group: GroupId) -> Result<Vec<PolicedLine>, DataplaneError> {
        let ports = lock(&self.groups).get(&group).map(|g| g.ports.clone()).unwrap_or_default();
        lock(&self.maps).policer.take_policed(&ports)
    }

    pub(crate) fn heard_at(&self, port: PortId, outer: Option<u16>) -> Option<Tick> {
        // The lower half of the map is indexed by port, and the upper half by the port's low four bits and the outer
        // VLAN (`bpf/access.h`).
        let index = match outer {
            Some(outer) => (1 << 16) | u32::from(((port.0 & 0xf) << 12) | (outer & 0xfff)),
            None => u32::from(port.0),
        };
        let ns = self.heard_at.get(&index, 0).ok()?;
        if ns == 0 { None } else { Some(Tick::from_ns(ns)) }
    }

    pub(crate) fn capture(&self) -> Arc<Mutex<CaptureMaps>> {
        Arc::clone(&lock(&self.maps).capture)
    }

    pub(crate) fn access_mtu(&self) -> Option<u16> {
        self.access.values().filter_map(|name| self.links.mtu(name)).min()
    }

    pub(crate) fn core_mtu(&self) -> Option<u16> {
        self.cfg.core.interfaces().filter_map(|name| self.links.mtu(name)).min()
    }

    pub(crate) fn without_carrier(&self) -> Vec<String> {
        // The core counts as down only if none of its links has carrier.
        let is_core_down = self.cfg.core.interfaces().all(|name| !self.links.carrier(name));
        let access = self.cfg.access_interfaces().filter(|name| !self.links.carrier(name));
        let mut down: Vec<String> = access.map(str::to_owned).collect();
        if is_core_down {
            down.extend(self.cfg.core.interfaces().map(str::to_owned));
        }
        down
    }
}

/// Installs the built-in rules of a node without groups.
async fn open_empty_rules(nft: &Nft, cfg: &Config) -> Result<(), DataplaneError> {
    let remote = &RemoteSubscribers::default();
    let services = &Services::default();
    let connected = crate::host::addresses();
    let empty = RuleContext {
        remote,
        services,
        has_vpn_group: false,
        endpoints: &BTreeSet::new(),
        isolation: None,
        inside: &Inside::of(cfg, [].iter(), remote, services, &BTreeSet::new(), &connected),
    };
    nft.open(cfg, &BTreeMap::new(), empty, None).await
}
