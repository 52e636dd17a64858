mod access_ports;
pub(crate) mod fast_path;
mod firewall;
mod host_routes;
pub(crate) mod hotplug;
mod maps_guard;
pub(crate) mod policy;
mod reconcile;
pub(crate) mod repair;
mod routes6;
mod slots;

use crate::config::{
    Config, Counters, Drift, GroupConfig, Services, SessionChange, SessionEntry, Shaper, Strangers,
};
use crate::diff::Difference;
use crate::ebpf::abi::{self, GroupValue, VmacKey};
use crate::ebpf::counters::Counts;
use crate::ebpf::loader::free_others;
use crate::ebpf::loader::{self, Fences, Maps, Programs};
use crate::ebpf::map::{absent_is_fine, map_error};
use crate::ebpf::nat_networks;
use crate::ebpf::prefixes;
use crate::error::DataplaneError;
use crate::fast_path::ports::{Ways, takes_frames};
use crate::fast_path::route_watcher::RouteNews;
use crate::interfaces::devices::Devices;
use crate::interfaces::settings::{Interfaces, Link};
use crate::interfaces::setup::{self, Links};
use crate::nat::{Nat, Sweeper};
use crate::netfilter::conntrack::{self, Flow, Former};
use crate::netfilter::conntrack_limits;
use crate::netfilter::nft::Nft;
use crate::qos::{self, Htb, Ports};
use crate::routing::pools::{Routes, Via};
use crate::session_table::{Placed, Step, Table};
use crate::sys::mutex::lock;
use aya::programs::TcAttachType;
use firewall::Loaded;
use maps_guard::Changing;
use model::{GroupId, Ipv6Net, PortId, SessionId, Tick};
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
    /// Whether two tags begin with a service tag, for ports whose setting does not say it.
    service_tags: Mutex<BTreeMap<PortId, bool>>,
    /// One programming operation at a time; fences and counters do not wait for it.
    pub(crate) work: tokio::sync::Mutex<()>,
    pub(crate) maps: Mutex<Maps>,
    /// A lock of its own: the fence is written every few ms, whatever else goes on.
    fences: Mutex<Fences>,
    pub(crate) counts: Counts,
    pub(crate) table: Arc<Mutex<Table>>,
    slots: Mutex<BTreeMap<GroupId, u8>>,
    pub(crate) groups: Mutex<BTreeMap<GroupId, GroupConfig>>,
    pub(crate) strangers: Mutex<Strangers>,
    /// Ports at which subscribers reach services of this node, at their gateways.
    pub(crate) services: Mutex<Services>,
    pub(crate) links: Links,
    pub(crate) interfaces: Interfaces,
    /// What the programs are attached to.
    pub(crate) devices: Mutex<Devices>,
    pub(crate) ways: Mutex<Ways>,
    pub(crate) routes: Routes,
    pub(crate) nft: Nft,
    pub(crate) firewall: Mutex<Loaded>,
    pub(crate) nat: Arc<Nat>,
    _sweeper: Sweeper,
    _route_news: RouteNews,
    former: Former,
    pub(crate) htb: Option<Htb>,
    pub(crate) programs: Mutex<Programs>,
}

impl fmt::Debug for Kernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Kernel").field("cfg", &self.cfg).finish_non_exhaustive()
    }
}

impl Kernel {
    /// Locks the maps for a change that decides about packets.
    pub(crate) fn change(&self) -> Changing<'_> {
        Changing::of(lock(&self.maps))
    }

    pub(crate) async fn open(cfg: Config) -> Result<Self, DataplaneError> {
        Links::check(&cfg)?;
        let links = Links::open()?;
        let interfaces = Interfaces::open()?;
        let there = interfaces.there().await?;
        let devices = Devices::of(&cfg.access, cfg.core.as_deref(), &there)?;
        let loader::Loaded { mut programs, mut maps, fences, counts, nat, route_changes } =
            loader::load(&cfg.pin_dir)?;
        let slots = restore_slots(&maps)?;
        maps.forget_ports(&cfg.access, &devices)?;
        let all = devices.interfaces.keys().cloned().collect();
        hook(&cfg, &mut programs, &links, (&there, &devices), &all)?;
        free_others(&devices, &there);
        let nft = Nft::new(&cfg);
        let nobody = (&Strangers::default(), &Services::default(), None);
        nft.open(&cfg, &BTreeMap::new(), nobody, None).await?;
        let htb = open_shaper(&cfg).await?;

        let table = restore_table(&maps, &slots)?;
        let sessions = table.len();
        let table = Arc::new(Mutex::new(table));
        let nat = Nat::open(nat, Arc::clone(&table));

        let ways = hear(&cfg, &mut programs, &devices)?;
        tracing::info!(pins = %programs.pins().display(), sessions, "data plane open");
        Ok(Self {
            access: cfg.access.iter().map(|p| (p.port.0, p.interface.clone())).collect(),
            service_tags: Mutex::default(),
            work: tokio::sync::Mutex::new(()),
            maps: Mutex::new(maps),
            fences: Mutex::new(fences),
            counts,
            table,
            slots: Mutex::new(slots),
            groups: Mutex::default(),
            strangers: Mutex::default(),
            services: Mutex::default(),
            links,
            interfaces,
            devices: Mutex::new(devices),
            ways: Mutex::new(ways),
            routes: Routes::open().await?,
            nft,
            firewall: Mutex::default(),
            _sweeper: nat.sweep_always(),
            _route_news: RouteNews::follow(route_changes)?,
            former: Former::open(),
            nat,
            htb,
            programs: Mutex::new(programs),
            cfg,
        })
    }

    /// Returns the slot of a group that was put.
    pub(crate) fn slot(&self, group: GroupId) -> Result<u8, DataplaneError> {
        lock(&self.slots).get(&group).copied().ok_or(DataplaneError::UnknownGroup(group))
    }

    pub(crate) fn set_fence(&self, group: GroupId, until: Tick) -> Result<(), DataplaneError> {
        let slot = u32::from(self.slot(group)?);
        lock(&self.fences).set(slot, until.as_ns(), 0).map_err(map_error("fences"))
    }

    pub(crate) fn fence(&self, group: GroupId) -> Tick {
        let Ok(slot) = self.slot(group) else { return Tick::ZERO };
        Tick::from_ns(lock(&self.fences).get(&u32::from(slot), 0).unwrap_or(0))
    }

    pub(crate) async fn put_group(&self, group: &GroupConfig) -> Result<(), DataplaneError> {
        let _working = self.work.lock().await;
        for name in self.interfaces() {
            if self.links.mac(name)? == group.vmac.0 {
                return Err(DataplaneError::VirtualMacInUse {
                    name: name.to_owned(),
                    vmac: group.vmac,
                });
            }
        }
        let vias = self.vias(group)?;
        let new = !lock(&self.slots).contains_key(&group.id);
        let slot = slot_of(&mut lock(&self.slots), group.id)?;
        if new {
            self.set_fence(group.id, Tick::ZERO)?;
        }
        self.write_group(slot, Some(group))?;
        self.write_ports(slot, &group.ports)?;
        let old = lock(&self.groups).insert(group.id, group.clone());
        self.guard()?;
        if let Some(old) = &old {
            self.remove_unused(old).await?;
        }
        self.routes.put(group, &vias).await?;
        if old.as_ref().is_some_and(|old| old != group) {
            // With a gateway went the routes that name it as their source.
            let (_, there) = self.routes.there().await?;
            self.repair_own_routes(there).await;
        }
        self.write_rules().await?;
        let former = old.as_ref().map_or(&[][..], |old| &old.ipv6);
        if let Err(error) = self.change_ipv6(former, &group.ipv6).await {
            // A machine whose IPv6 is switched off goes on with IPv4; the reconciler tries again.
            warn!(group = %group.id, %error, "the kernel did not take the group's IPv6 networks");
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
            self.guard()?;
        }
        self.write_rules().await
    }

    pub(crate) fn groups(&self) -> Vec<GroupId> {
        lock(&self.groups).keys().copied().collect()
    }

    /// Removes gateways and routes of a former group that no group has now: a pool may have moved to another one.
    async fn remove_unused(&self, old: &GroupConfig) -> Result<(), DataplaneError> {
        let (mut gateways, mut vias) = (old.gateways.clone(), self.vias(old)?);
        for group in lock(&self.groups).values() {
            gateways.retain(|gateway| !group.gateways.contains(gateway));
            let networks = || group.pools.iter().map(|pool| (pool.network, pool.prefix_len));
            vias.retain(|old| networks().all(|net| net != (old.pool.network, old.pool.prefix_len)));
        }
        self.routes.remove(&gateways, &vias).await
    }

    /// Tells the programs which networks are translated, and to which; returns what was not so.
    pub(crate) fn guard(&self) -> Result<Drift, DataplaneError> {
        let groups = lock(&self.groups);
        let wanted = [
            nat_networks::private(groups.values()),
            nat_networks::public(groups.values(), &lock(&self.slots)),
        ];
        drop(groups);
        let mut maps = self.change();
        let Maps { nat_networks, nat_public, .. } = &mut *maps;
        let mut drift = Drift::default();
        for (map, wanted) in [nat_networks, nat_public].into_iter().zip(&wanted) {
            let held = nat_networks::held(map)?;
            Difference::between(&held, wanted).count(&mut drift);
            nat_networks::change(map, &held, wanted)?;
        }
        Ok(drift)
    }

    /// Writes the group of a slot and its virtual MAC, or clears both.
    fn write_group(&self, slot: u8, group: Option<&GroupConfig>) -> Result<(), DataplaneError> {
        let mut maps = self.change();
        let at = u32::from(slot);
        let key = |mac| VmacKey { mac, pad: [0; 2] };
        let old = maps.groups.get(&at, 0).map_err(map_error("group_info"))?;
        if old.known != 0 && group.is_none_or(|g| g.vmac.0 != old.vmac) {
            // Absent is what is wanted.
            let _ = maps.vmacs.remove(&key(old.vmac));
        }
        if let Some(group) = group {
            maps.vmacs.insert(key(group.vmac.0), at, 0).map_err(map_error("vmacs"))?;
        }
        let value = group.map_or_else(GroupValue::default, |g| GroupValue {
            vmac: g.vmac.0,
            known: 1,
            pad: 0,
            id: g.id.0,
        });
        maps.groups.set(at, value, 0).map_err(map_error("group_info"))
    }

    /// Returns the number of an interface that the programs are attached to: nothing may be led to another.
    fn attached(&self, name: &str) -> Result<u32, DataplaneError> {
        let index = Links::index(name)?;
        if lock(&self.devices).interfaces.get(name) == Some(&index) {
            return Ok(index);
        }
        Err(DataplaneError::InterfaceAnew { name: name.to_owned() })
    }

    /// Returns the routes of a group and the interfaces they point at.
    pub(crate) fn vias<'a>(&self, group: &'a GroupConfig) -> Result<Vec<Via<'a>>, DataplaneError> {
        let via = |pool: &'a crate::config::PoolRoute| {
            let PortId(port) = pool.port;
            let name = self.access.get(&port).ok_or(DataplaneError::UnknownPort(port))?;
            Ok(Via { pool, interface: self.attached(name)? })
        };
        group.pools.iter().map(via).collect()
    }

    /// Attaches the programs that are not where they should be; returns how many.
    pub(crate) async fn repair_attachments(&self) -> Result<u64, DataplaneError> {
        let mut repaired = 0;
        for (interface, program, direction) in attachments(&self.cfg) {
            if !qos::is_attached(interface, program, direction).await? {
                lock(&self.programs).attach_tc(interface, program, direction)?;
                repaired += 1;
            }
        }
        let devices = lock(&self.devices).clone();
        let mut programs = lock(&self.programs);
        let deaf = programs.deaf(&devices);
        if deaf > 0 {
            *lock(&self.ways) = hear(&self.cfg, &mut programs, &devices)?;
            repaired += u64::try_from(deaf).unwrap_or(u64::MAX);
        }
        Ok(repaired)
    }

    pub(crate) fn interfaces(&self) -> impl Iterator<Item = &str> {
        self.cfg.access_interfaces().chain(self.cfg.core.as_deref())
    }

    pub(crate) fn ports(&self) -> Ports<'_> {
        Ports { shaper: self.cfg.shaper, access: &self.access, core: self.cfg.core.as_deref() }
    }

    /// An entry with the outer tag that its port is set to, or that was heard there.
    fn tagged(&self, entry: SessionEntry) -> SessionEntry {
        let port = entry.attachment.port;
        let access = self.cfg.access.iter().find(|access| access.port == port);
        // Only two tags begin with a service tag by themselves.
        let heard = || lock(&self.service_tags).get(&port).copied().filter(|_| entry.s_tag);
        let set = access.and_then(|access| access.service_tag).or_else(heard);
        SessionEntry { s_tag: set.unwrap_or(entry.s_tag), ..entry }
    }

    pub(crate) fn set_service_tag(&self, port: PortId, is_service: bool) -> bool {
        lock(&self.service_tags).insert(port, is_service) != Some(is_service)
    }

    pub(crate) async fn apply(&self, changes: &[SessionChange]) -> Result<(), DataplaneError> {
        let changes: Vec<_> = changes.iter().map(|c| c.map(|entry| self.tagged(entry))).collect();
        let _working = self.work.lock().await;
        for change in &changes {
            if let SessionChange::Put(entry) = change {
                self.slot(entry.group)?;
            }
        }
        let mut steps = self.place(&mut lock(&self.table), &changes)?;
        // A renewed lease changes nothing here.
        steps.retain(|step| step.before != step.after);
        self.remove_entries(&steps)?;
        let shaped = match self.htb {
            Some(htb) => {
                let mut script = String::new();
                for step in &steps {
                    htb.step(step, &self.ports(), &mut script);
                }
                Htb::run(&script).await
            }
            None => Ok(()),
        };
        let (old_routes, new_routes) = self.touched_routes(&steps);
        self.put_entries(&steps)?;
        self.end_former_flows(&steps);
        self.change_own_routes(&old_routes, &new_routes).await;
        shaped
    }

    /// Changes the table. Whoever sees a new session in it finds counters that begin anew: its index had others before.
    pub(crate) fn place(
        &self,
        table: &mut Table,
        changes: &[SessionChange],
    ) -> Result<Vec<Step>, DataplaneError> {
        let steps = table.apply(changes)?;
        let new = steps.iter().filter(|step| step.before.is_none()).filter_map(|step| step.after);
        new.for_each(|placed| self.counts.clear(placed.index));
        Ok(steps)
    }

    /// To be called when the maps have what `steps` say.
    pub(crate) fn end_former_flows(&self, steps: &[Step]) {
        if self.is_tracked() {
            self.former.note(steps);
        }
    }

    fn remove_entries(&self, steps: &[Step]) -> Result<(), DataplaneError> {
        let mut maps = self.change();
        prefixes::close(&mut maps, steps)?;
        for Step { before, after } in steps {
            let Some(before) = before else { continue };
            let after = after.as_ref().map(|p| p.entry);
            let key = abi::up_key(&before.entry);
            if after.is_none_or(|e| abi::up_key(&e) != key) {
                absent_is_fine(maps.up.remove(&key)).map_err(map_error("sessions_up"))?;
            }
            if after.is_none_or(|e| e.address != before.entry.address) {
                absent_is_fine(maps.down.remove(&before.entry.address.octets()))
                    .map_err(map_error("sessions_down"))?;
            }
        }
        Ok(())
    }

    pub(crate) fn put_entries(&self, steps: &[Step]) -> Result<(), DataplaneError> {
        let ways = lock(&self.ways).clone();
        for step in steps {
            let Some(after) = step.after else { continue };
            let slot = self.slot(after.entry.group)?;
            let r = abi::records(&after, slot, self.cfg.shaper, &ways);
            let mut maps = self.change();
            maps.down.insert(r.down_key, r.down, 0).map_err(map_error("sessions_down"))?;
            maps.up.insert(r.up_key, r.up, 0).map_err(map_error("sessions_up"))?;
            prefixes::open(&mut maps, &after.entry)?;
        }
        Ok(())
    }

    pub(crate) fn is_open(&self, entry: &SessionEntry) -> bool {
        let up = lock(&self.maps).up.get(&abi::up_key(entry), 0);
        up.is_ok_and(|up| up.session == entry.id.0)
    }

    pub(crate) async fn reconcile(
        &self,
        desired: &[SessionEntry],
    ) -> Result<Drift, DataplaneError> {
        let desired: Vec<_> = desired.iter().map(|entry| self.tagged(*entry)).collect();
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

    /// With operators' rules connection tracking knows all flows, else the entries of translation are all that there is.
    pub(crate) async fn flows(
        &self,
        offset: usize,
        limit: usize,
    ) -> Result<Vec<Flow>, DataplaneError> {
        let mut flows = conntrack::flows(offset, limit).await?;
        for flow in &mut flows {
            if let Some((address, port)) = self.nat.outside_of(flow) {
                flow.answers_to = (Some(address), port);
            }
        }
        if self.is_tracked() || flows.len() == limit {
            return Ok(flows);
        }
        let tracked = conntrack_limits::tracked_flows().map_or(0, |(now, _)| now);
        let passed = offset.saturating_sub(usize::try_from(tracked).unwrap_or(0));
        flows.extend(self.nat.flows(passed, limit - flows.len())?);
        Ok(flows)
    }

    pub(crate) fn raise_counters(&self, id: SessionId, by: Counters) -> bool {
        let table = lock(&self.table);
        let placed = table.get(id);
        if let Some(placed) = placed {
            self.counts.add(placed.index, by);
        }
        placed.is_some()
    }

    pub(crate) fn drops(&self) -> Vec<(&'static str, u64)> {
        lock(&self.maps).drops()
    }

    pub(crate) fn access_mtu(&self) -> Option<u16> {
        self.access.values().filter_map(|name| self.links.mtu(name)).min()
    }

    pub(crate) fn carrier(&self) -> Vec<(String, bool)> {
        self.interfaces().map(|name| (name.to_owned(), self.links.carrier(name))).collect()
    }

    pub(crate) async fn purge(self) -> Result<(), DataplaneError> {
        let groups: Vec<GroupConfig> = lock(&self.groups).values().cloned().collect();
        let mut results = vec![self.remove_own_routes().await];
        for group in &groups {
            let removed = async {
                self.set_fence(group.id, Tick::ZERO)?;
                self.change_ipv6(&group.ipv6, &[]).await?;
                self.routes.remove(&group.gateways, &self.vias(group)?).await
            };
            results.push(removed.await);
        }
        results.push(self.nft.purge().await);
        let mut script = String::new();
        for name in self.interfaces() {
            if self.htb.is_some() {
                script.push_str(&format!("qdisc del dev {name} root\n"));
            }
            script.push_str(&format!("qdisc del dev {name} clsact\n"));
            results.push(self.links.restore(name));
        }
        results.push(Htb::run(&script).await);
        // Removing the last pin of an XDP link detaches it.
        results.push(
            loader::remove_pins(&self.cfg.pin_dir)
                .map_err(|source| DataplaneError::BpfFs { path: self.cfg.pin_dir.clone(), source }),
        );
        results.into_iter().collect()
    }
}

/// Returns the tc programs of a configuration: interface, program, direction.
fn attachments(cfg: &Config) -> Vec<(&str, &'static str, TcAttachType)> {
    let both = |interface, egress, ingress| {
        [(interface, egress, TcAttachType::Egress), (interface, ingress, TcAttachType::Ingress)]
    };
    let access = cfg.access_interfaces().map(|name| both(name, "access_egress", "access_ingress"));
    let core = cfg.core.iter().map(|c| both(&**c, "core_egress", "core_ingress"));
    access.chain(core).flatten().collect()
}

/// Attaches the programs of tc to these interfaces and sets them up.
pub(crate) fn hook(
    cfg: &Config,
    programs: &mut Programs,
    links: &Links,
    (there, devices): (&[Link], &Devices),
    names: &BTreeSet<String>,
) -> Result<(), DataplaneError> {
    // The egress programs first: nothing of the kernel's own may leave an access port that is
    // being prepared.
    for (interface, program, direction) in attachments(cfg) {
        if names.contains(interface) {
            programs.attach_tc(interface, program, direction)?;
        }
    }
    setup::prepare_host()?;
    for interface in cfg.access_interfaces().filter(|name| names.contains(*name)) {
        links.prepare_access(interface)?;
    }
    if let Some(core) = cfg.core.as_ref().filter(|core| names.contains(*core)) {
        links.prepare_core(core)?;
    }
    links.prepare_below(devices, there);
    Ok(())
}

/// Attaches the programs of XDP; returns which ports can do without the stack by that.
pub(crate) fn hear(
    cfg: &Config,
    programs: &mut Programs,
    devices: &Devices,
) -> Result<Ways, DataplaneError> {
    let core = cfg.core.as_deref().filter(|_| cfg.fast);
    let attached = programs.hear(devices, core, cfg.xdp, takes_frames)?;
    let ways = Ways::of(devices, core, attached, takes_frames);
    tracing::info!(up = ?ways.up, down = ?ways.down.keys(), "ports whose plain packets pass the stack by");
    Ok(ways)
}

pub(crate) async fn open_shaper(cfg: &Config) -> Result<Option<Htb>, DataplaneError> {
    let interfaces: Vec<&str> = cfg.access_interfaces().chain(cfg.core.as_deref()).collect();
    match cfg.shaper {
        Shaper::Htb | Shaper::Cake(_) => Htb::open(&interfaces, cfg.shaper).await.map(Some),
        Shaper::Policer => Htb::remove(&interfaces).await.map(|()| None),
    }
}

/// Rebuilds the session table from the maps of a former process. Sessions of groups
/// that no longer exist are left for the reconciler, which finds them in the maps.
fn restore_table(maps: &Maps, slots: &BTreeMap<GroupId, u8>) -> Result<Table, DataplaneError> {
    let groups: BTreeMap<u8, GroupId> = slots.iter().map(|(&g, &s)| (s, g)).collect();
    let mut networks6: BTreeMap<[u8; 4], Vec<Ipv6Net>> = BTreeMap::new();
    for (net, address) in prefixes::held(maps)? {
        networks6.entry(address).or_default().push(net);
    }
    let mut found: Vec<Placed> = Vec::new();
    for item in maps.down.iter() {
        let (address, down) = item.map_err(map_error("sessions_down"))?;
        let Some(&group) = groups.get(&down.slot) else { continue };
        let mut placed = abi::placed(address, &down, group);
        if let Ok(up) = maps.up.get(&abi::up_key(&placed.entry), 0) {
            placed.entry.rate.up_bps = up.rate_bps;
        }
        placed.entry.networks6 = networks6.remove(&address).into_iter().flatten().collect();
        found.push(placed);
    }
    Ok(Table::restore(found))
}
