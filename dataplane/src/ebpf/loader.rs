//! Loads the eBPF object, pins its maps and attaches its XDP and tc programs.

use crate::config::XdpMode;
use crate::ebpf::abi::{
    CoreValue, DROP_REASONS, DownValue, EndpointKey, GroupValue, MappingValue, PortValue,
    PortVlanKey, UpKey, UpValue, VmacKey,
};
use crate::ebpf::counters::CounterMap;
use crate::ebpf::map::map_error;
use crate::ebpf::policing::{ControlLimits, ControlPolicer};
use crate::error::{DataplaneError, chain};
use crate::fast_path::ports::Attached;
use crate::interfaces::devices::{Devices, IngressDevice};
use crate::interfaces::settings::Link;
use aya::maps::lpm_trie::LpmTrie;
use aya::maps::{Array, HashMap, Map, MapData, MapError, PerCpuArray, RingBuf};
use aya::programs::links::{FdLink, PinnedLink};
use aya::programs::tc::{NlOptions, SchedClassifierLink, TcAttachOptions, TcHandle};
use aya::programs::xdp::{XdpLink, XdpMode as AyaXdpMode};
use aya::programs::{Program, ProgramError, SchedClassifier, TcAttachType, Xdp, tc};
use aya::{Ebpf, EbpfLoader, include_bytes_aligned};
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use tracing::info;

/// Version of the map layouts. Increment it when a layout or the meaning of a field changes: maps of another version
/// are recreated instead of reused, with all fences shut.
const LAYOUT: u32 = 7;
/// Priority of our clsact filters, chosen to avoid the low numbers that other software uses.
pub(crate) const FILTER_PRIORITY: u16 = 182;
const FILTER_HANDLE: u16 = 1;
/// `BPF_FS_MAGIC` of `linux/magic.h`.
const BPF_FS_MAGIC: u32 = 0xcafe_4a11;
const BPF_FS: &str = "/sys/fs/bpf";

/// XDP modes as they appear in pin names.
const XDP_MODES: [&str; 2] = [NATIVE, "generic"];
const NATIVE: &str = "native";
const ACCESS_XDP: &str = "access_xdp";
const CORE_XDP: &str = "core_xdp";
const TC_PROGRAMS: [&str; 4] = ["access_ingress", "access_egress", "core_ingress", "core_egress"];

/// Flow cache entries per direction (`bpf/flow_cache.h`): the total, and the minimum and maximum per CPU.
const FLOWS_MAX: u32 = 1 << 17;
const FLOWS_PER_CPU: (u32, u32) = (1 << 12, 1 << 16);

static OBJECT: &[u8] = include_bytes_aligned!(concat!(env!("OUT_DIR"), "/tandem.bpf.o"));

/// The eBPF maps, either reused from a previous process or new.
pub(crate) struct Maps {
    pub(crate) groups: Array<MapData, GroupValue>,
    pub(crate) vmacs: HashMap<MapData, VmacKey, u32>,
    pub(crate) ports: HashMap<MapData, u32, PortValue>,
    /// Access port by outer VLAN, where ports share an interface.
    pub(crate) port_vlans: HashMap<MapData, PortVlanKey, PortValue>,
    /// Access port number to interface index.
    pub(crate) port_devices: HashMap<MapData, u32, u32>,
    pub(crate) up: HashMap<MapData, UpKey, UpValue>,
    pub(crate) down: HashMap<MapData, [u8; 4], DownValue>,
    /// IPv6 prefixes, with the IPv4 address of their session.
    pub(crate) networks6: LpmTrie<MapData, [u8; 16], [u8; 4]>,
    pub(crate) drops: PerCpuArray<MapData, u64>,
    /// Fast path packet counters, upstream and downstream.
    pub(crate) fast: PerCpuArray<MapData, u64>,
    /// Core ifindex and flags; the ifindex is 0 while the fast path is off.
    pub(crate) core_device: Array<MapData, CoreValue>,
    /// Private networks that must be translated. The value is unused.
    pub(crate) nat_networks: LpmTrie<MapData, [u8; 4], u32>,
    /// Public CGNAT networks, with the slot of their group.
    pub(crate) nat_public: LpmTrie<MapData, [u8; 4], u32>,
    /// Networks behind IPsec tunnels. The value is unused.
    pub(crate) protected: LpmTrie<MapData, [u8; 4], u32>,
    /// The members' additional addresses, with their Raft and lease ports in network order.
    pub(crate) cluster_ports: HashMap<MapData, [u8; 16], [u16; 2]>,
    /// Public addresses and ports reserved by the operator's NAT rules.
    pub(crate) forwards: HashMap<MapData, EndpointKey, u32>,
    pub(crate) has_nat_rules: Array<MapData, u32>,
    pub(crate) bans: LpmTrie<MapData, [u8; 4], u32>,
    pub(crate) has_bans: Array<MapData, u32>,
    /// Generation counter. Incrementing it invalidates the flow cache.
    changes: Array<MapData, u32>,
    /// Sources without a session, with the time they were first seen.
    pub(crate) unknown: HashMap<MapData, UpKey, u64>,
    pub(crate) policer: ControlPolicer,
}

/// Group slot to quorum lease expiry, in ns of `CLOCK_BOOTTIME`.
pub(crate) type Fences = Array<MapData, u64>;

/// The loaded eBPF object and its pin directory.
#[derive(Debug)]
pub(crate) struct Programs {
    ebpf: Ebpf,
    pins: PathBuf,
    attached: Attached,
}

fn load_error(e: &(dyn std::error::Error + 'static)) -> DataplaneError {
    let detail = chain(e);
    if detail.contains("Operation not permitted") {
        return DataplaneError::Privilege { action: format!("load eBPF programs ({detail})") };
    }
    DataplaneError::Load { detail }
}

/// The CGNAT maps that the eBPF programs write (`bpf/nat.h`).
pub(crate) struct NatMaps {
    pub(crate) mappings: HashMap<MapData, EndpointKey, MappingValue>,
    /// A second handle to `mappings`, for batch lookups.
    pub(crate) listed: MapData,
    /// Inside endpoints that did not get their preferred port, with their public port in network order.
    pub(crate) moved: HashMap<MapData, EndpointKey, [u8; 4]>,
    pub(crate) events: RingBuf<MapData>,
}

/// The result of [`load`]: programs and maps.
pub(crate) struct Loaded {
    pub(crate) programs: Programs,
    pub(crate) maps: Maps,
    pub(crate) fences: Fences,
    pub(crate) counts: CounterMap,
    pub(crate) nat: NatMaps,
    pub(crate) route_changes: Array<MapData, u32>,
}

/// Loads the programs and maps. Reuses maps that are pinned in `pin_dir`.
pub(crate) fn load(pin_dir: &Path) -> Result<Loaded, DataplaneError> {
    let pins = prepare_pins(pin_dir)?;
    let (cpus, entries) = flow_cache_size();
    let total_entries = cpus * entries;
    let mut ebpf = EbpfLoader::new()
        .default_map_pin_directory(&pins)
        .map_max_entries("flows_up", total_entries)
        .map_max_entries("flows_down", total_entries)
        .override_global("known_places", &entries, true)
        .load(OBJECT)
        .map_err(|e| load_error(&e))?;
    for name in [ACCESS_XDP, CORE_XDP] {
        let xdp: &mut Xdp = program(&mut ebpf, name)?;
        xdp.load().map_err(|e| load_error(&e))?;
    }
    for name in TC_PROGRAMS {
        let tc: &mut SchedClassifier = program(&mut ebpf, name)?;
        tc.load().map_err(|e| load_error(&e))?;
    }
    let maps = Maps {
        groups: take(&mut ebpf, "group_info")?,
        vmacs: take(&mut ebpf, "vmacs")?,
        ports: take(&mut ebpf, "ports")?,
        port_vlans: take(&mut ebpf, "port_vlans")?,
        port_devices: take(&mut ebpf, "port_devices")?,
        up: take(&mut ebpf, "sessions_up")?,
        down: take(&mut ebpf, "sessions_down")?,
        networks6: take(&mut ebpf, "networks6")?,
        drops: take(&mut ebpf, "drop_counts")?,
        fast: take(&mut ebpf, "fast_counts")?,
        core_device: take(&mut ebpf, "core_device")?,
        nat_networks: take(&mut ebpf, "nat_networks")?,
        nat_public: take(&mut ebpf, "nat_public")?,
        protected: take(&mut ebpf, "protected")?,
        cluster_ports: take(&mut ebpf, "cluster_ports")?,
        forwards: take(&mut ebpf, "forwards")?,
        has_nat_rules: take(&mut ebpf, "has_nat_rules")?,
        bans: take(&mut ebpf, "bans")?,
        has_bans: take(&mut ebpf, "has_bans")?,
        changes: take(&mut ebpf, "changes")?,
        unknown: take(&mut ebpf, "unknown_sources")?,
        policer: ControlPolicer {
            limits: ControlLimits::default(),
            rates: take(&mut ebpf, "control_limits")?,
            lines: take(&mut ebpf, "control_lines")?,
            ipv6_hosts: take(&mut ebpf, "ipv6_hosts")?,
            drops: take(&mut ebpf, "control_drops")?,
            policed: take(&mut ebpf, "policed_lines")?,
        },
    };
    let fences = take(&mut ebpf, "fences")?;
    let counts = CounterMap::open(take_map(&mut ebpf, "session_flows")?)?;
    let nat = NatMaps {
        mappings: take(&mut ebpf, "mappings")?,
        listed: MapData::from_pin(pins.join("mappings")).map_err(map_error("mappings"))?,
        moved: take(&mut ebpf, "moved")?,
        events: take(&mut ebpf, "told")?,
    };
    let route_changes = take(&mut ebpf, "route_changes")?;
    let programs = Programs { ebpf, pins, attached: Attached::default() };
    Ok(Loaded { programs, maps, fences, counts, nat, route_changes })
}

/// Returns the number of possible CPUs and the flow cache entries per CPU and direction. The cache takes 32 MB on most
/// hosts.
fn flow_cache_size() -> (u32, u32) {
    let cpus = aya::util::nr_cpus().ok().and_then(|n| u32::try_from(n).ok());
    let cpus = cpus.unwrap_or(1).max(1);
    let entries = (FLOWS_MAX / cpus).clamp(FLOWS_PER_CPU.0, FLOWS_PER_CPU.1);
    // The cache is two-way associative, so the count must be even.
    (cpus, entries & !1)
}

/// Opens the fences that another process pinned.
pub(crate) fn pinned_fences(pin_dir: &Path) -> Result<Fences, DataplaneError> {
    let path = pin_dir.join(format!("layout{LAYOUT}")).join("fences");
    let map = MapData::from_pin(path).map_err(map_error("fences"))?;
    Fences::try_from(Map::Array(map)).map_err(map_error("fences"))
}

/// Returns a program of the object, converted to its program type.
fn program<'a, P>(ebpf: &'a mut Ebpf, name: &str) -> Result<P, DataplaneError>
where
    P: TryFrom<&'a mut Program, Error = ProgramError>,
{
    let missing = || DataplaneError::Load { detail: format!("the object has no program {name}") };
    ebpf.program_mut(name).ok_or_else(missing)?.try_into().map_err(|e| load_error(&e))
}

fn take<M: TryFrom<Map, Error = MapError>>(
    ebpf: &mut Ebpf,
    name: &'static str,
) -> Result<M, DataplaneError> {
    M::try_from(take_map(ebpf, name)?).map_err(map_error(name))
}

fn take_map(ebpf: &mut Ebpf, name: &str) -> Result<Map, DataplaneError> {
    let missing = || DataplaneError::Load { detail: format!("the object has no map {name}") };
    ebpf.take_map(name).ok_or_else(missing)
}

/// Creates the pin directory for this layout version and removes those of other versions.
fn prepare_pins(pin_dir: &Path) -> Result<PathBuf, DataplaneError> {
    let failed = |source| DataplaneError::BpfFs { path: pin_dir.to_owned(), source };
    if pin_dir.starts_with(BPF_FS) && !is_bpf_fs(Path::new(BPF_FS)) {
        let none: Option<&str> = None;
        nix::mount::mount(Some("bpf"), BPF_FS, Some("bpf"), nix::mount::MsFlags::empty(), none)
            .map_err(|e| failed(e.into()))?;
    }
    let ours = format!("layout{LAYOUT}");
    let pins = pin_dir.join(&ours);
    fs::create_dir_all(&pins).map_err(failed)?;
    for entry in fs::read_dir(pin_dir).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        if entry.file_name() != ours.as_str() {
            remove_pins(&entry.path()).map_err(failed)?;
        }
    }
    Ok(pins)
}

fn is_bpf_fs(path: &Path) -> bool {
    nix::sys::statfs::statfs(path)
        .is_ok_and(|s| s.filesystem_type() == nix::sys::statfs::FsType(BPF_FS_MAGIC.into()))
}

/// Removes a pin directory, if it exists.
pub(crate) fn remove_pins(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Detaches our tc program from an interface; returns whether one was attached.
pub(crate) fn detach_tc(interface: &str, direction: TcAttachType) -> bool {
    let handle = TcHandle::new(0, FILTER_HANDLE);
    SchedClassifierLink::attached(interface, direction, FILTER_PRIORITY, handle, None)
        .is_ok_and(|link| aya::programs::links::Link::detach(link).is_ok())
}

/// Detaches the tc programs from interfaces that are not ports. Left in place, they would drop LACP and the frames of
/// upper devices such as bonds and VLAN devices.
pub(crate) fn detach_from_non_ports(devices: &Devices, links: &[Link]) {
    let own: BTreeSet<u32> = devices.interfaces.values().copied().collect();
    for Link { name, .. } in links.iter().filter(|link| !own.contains(&link.index)) {
        let had = [TcAttachType::Egress, TcAttachType::Ingress]
            .map(|direction| detach_tc(name, direction));
        if had.contains(&true) {
            info!(interface = name, "detached tc programs from an interface that is not a port");
        }
    }
}

impl Programs {
    /// Attaches a tc program, or atomically replaces the one from a previous process. It stays attached after the
    /// process exits.
    pub(crate) fn attach_tc(
        &mut self,
        interface: &str,
        program: &'static str,
        direction: TcAttachType,
    ) -> Result<(), DataplaneError> {
        let failed =
            |detail| DataplaneError::Attach { interface: interface.to_owned(), program, detail };
        match tc::qdisc_add_clsact(interface) {
            Ok(()) => {}
            Err(e) if format!("{e:?}").contains("AlreadyAttached") => {}
            Err(e) if chain(&e).contains("File exists") => {}
            Err(e) => return Err(failed(chain(&e))),
        }
        let classifier: &mut SchedClassifier = self::program(&mut self.ebpf, program)?;
        let handle = TcHandle::new(0, FILTER_HANDLE);
        let options = NlOptions { priority: FILTER_PRIORITY, handle, classid: None };
        let attached =
            classifier.attach_with_options(interface, direction, TcAttachOptions::Netlink(options));
        let link_id = match attached {
            Ok(id) => id,
            Err(first) => {
                let old = SchedClassifierLink::attached(
                    interface,
                    direction,
                    FILTER_PRIORITY,
                    handle,
                    None,
                )
                .map_err(|e| failed(e.to_string()))?;
                // There was no filter to replace, so report the original error.
                classifier.attach_to_link(old).map_err(|_| failed(chain(&first)))?
            }
        };
        let link = classifier.take_link(link_id).map_err(|e| failed(chain(&e)))?;
        // Dropping the link would detach the filter.
        std::mem::forget(link);
        Ok(())
    }

    /// Attaches an XDP program, or atomically replaces the one from a previous process, and returns the mode. The link
    /// is pinned so that it outlives the process.
    fn attach_xdp(
        &mut self,
        program: &str,
        interface: &str,
        index: u32,
        mode: XdpMode,
    ) -> Result<&'static str, DataplaneError> {
        let pins = self.pins.clone();
        let xdp: &mut Xdp = self::program(&mut self.ebpf, program)?;
        let tries: &[(&'static str, AyaXdpMode)] = match mode {
            XdpMode::Auto => &[("native", AyaXdpMode::Driver), ("generic", AyaXdpMode::Skb)],
            XdpMode::Native => &[("native", AyaXdpMode::Driver)],
            XdpMode::Generic => &[("generic", AyaXdpMode::Skb)],
        };
        for (name, _) in tries {
            if replace_xdp(xdp, &pin_path(&pins, name, index)) {
                return Ok(name);
            }
        }
        for name in XDP_MODES {
            // Unpinning detaches a link of another mode, or one left by a deleted interface.
            let _ = fs::remove_file(pin_path(&pins, name, index));
        }
        let mut failed = None;
        for &(name, mode) in tries {
            match xdp.attach_to_if_index(index, mode) {
                Ok(id) => {
                    pin_xdp(xdp, id, &pin_path(&pins, name, index), interface, name)?;
                    return Ok(name);
                }
                Err(e) => {
                    failed = Some(DataplaneError::Xdp {
                        interface: interface.to_owned(),
                        mode: name,
                        detail: chain(&e),
                    });
                }
            }
        }
        Err(failed.expect("at least one mode was tried"))
    }

    /// Attaches XDP to the ingress devices and to the core interface, if given, and detaches it from all others.
    pub(crate) fn attach_xdp_programs(
        &mut self,
        devices: &Devices,
        core: Option<&str>,
        mode: XdpMode,
        supports_redirect: fn(u32) -> bool,
    ) -> Result<&Attached, DataplaneError> {
        let core = core.and_then(|name| Some((name, *devices.interfaces.get(name)?)));
        let wanted = devices.ingress.keys().copied().chain(core.map(|(_, index)| index)).collect();
        // Detach first: the kernel rejects XDP on a device whose upper device has it.
        self.keep_xdp(&wanted)
            .map_err(|source| DataplaneError::BpfFs { path: self.pins.clone(), source })?;
        let mut attached = Attached::default();
        // Generic XDP can redirect to any interface, which gains more than native XDP without redirect.
        let effective_mode = |can_redirect: bool| {
            if mode == XdpMode::Auto && !can_redirect { XdpMode::Generic } else { mode }
        };
        let from_access = effective_mode(core.is_none_or(|(_, index)| supports_redirect(index)));
        for (index, IngressDevice { name, port }) in &devices.ingress {
            let mode = self.attach_xdp(ACCESS_XDP, name, *index, from_access)?;
            tracing::info!(interface = name, port, mode, "access port attached");
            attached.add(*index, mode == NATIVE);
        }
        if let Some((name, index)) = core {
            // Core XDP is an optimization, so it may fall back or fail.
            let from_core = match mode {
                XdpMode::Native => XdpMode::Auto,
                XdpMode::Auto | XdpMode::Generic => {
                    effective_mode(devices.ports.values().all(|index| supports_redirect(*index)))
                }
            };
            match self.attach_xdp(CORE_XDP, name, index, from_core) {
                Ok(mode) => attached.add(index, mode == NATIVE),
                Err(error) => tracing::warn!(
                    interface = name, %error,
                    "cannot attach XDP, downstream fast path is off; check `ip link show {name}` for another program"
                ),
            }
        }
        self.attached = attached;
        Ok(&self.attached)
    }

    fn keep_xdp(&self, wanted: &BTreeSet<u32>) -> io::Result<()> {
        for entry in fs::read_dir(&self.pins)? {
            let entry = entry?;
            let name = entry.file_name().into_string().unwrap_or_default();
            let index = name.strip_prefix("xdp_").and_then(|name| name.rsplit('_').next());
            let index = index.and_then(|index| index.parse::<u32>().ok());
            if index.is_some_and(|index| !wanted.contains(&index)) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    /// Returns how many devices should have XDP but have no pinned link.
    pub(crate) fn missing_xdp(&self, devices: &Devices) -> usize {
        let has_xdp =
            |index: u32| XDP_MODES.iter().any(|mode| pin_path(&self.pins, mode, index).exists());
        let wanted = devices.ingress.keys().chain(self.attached.devices());
        wanted.collect::<BTreeSet<_>>().into_iter().filter(|index| !has_xdp(**index)).count()
    }

    /// Returns the pin directory.
    pub(crate) fn pins(&self) -> &Path {
        &self.pins
    }
}

/// Returns the pin path of an XDP link. Uses the ifindex because bpffs rejects the dots in interface names.
fn pin_path(pins: &Path, mode: &str, index: u32) -> PathBuf {
    pins.join(format!("xdp_{mode}_{index}"))
}

fn replace_xdp(xdp: &mut Xdp, path: &Path) -> bool {
    let Ok(pinned) = PinnedLink::from_pin(path) else { return false };
    let link: FdLink = pinned.into();
    let Ok(link) = XdpLink::try_from(link) else { return false };
    match xdp.attach_to_link(link) {
        // The pin keeps the link attached, so the handle may be dropped.
        Ok(id) => xdp.take_link(id).is_ok(),
        Err(_) => false,
    }
}

fn pin_xdp(
    xdp: &mut Xdp,
    id: aya::programs::xdp::XdpLinkId,
    path: &Path,
    interface: &str,
    mode: &'static str,
) -> Result<(), DataplaneError> {
    let failed = |detail| DataplaneError::Xdp { interface: interface.to_owned(), mode, detail };
    let link = xdp.take_link(id).map_err(|e| failed(chain(&e)))?;
    let link = FdLink::try_from(link).map_err(|e| failed(chain(&e)))?;
    link.pin(path).map_err(|e| failed(chain(&e)))?;
    Ok(())
}

impl Maps {
    /// Invalidates the flow cache. Entries would otherwise expire within about a second.
    pub(crate) fn invalidate_flow_cache(&mut self) {
        let count = self.changes.get(&0, 0).unwrap_or_default();
        let _ = self.changes.set(0, count.wrapping_add(1), 0);
    }

    /// Returns the fast path packet counts, upstream and downstream.
    pub(crate) fn fast(&self) -> [u64; 2] {
        [0, 1]
            .map(|direction| self.fast.get(&direction, 0).map_or(0, |per_cpu| per_cpu.iter().sum()))
    }

    /// Returns the drops of all CPUs, by reason.
    pub(crate) fn drops(&self) -> Vec<(&'static str, u64)> {
        (0_u32..)
            .zip(DROP_REASONS)
            .map(|(i, name)| {
                let sum = self.drops.get(&i, 0).map(|per_cpu| per_cpu.iter().sum()).unwrap_or(0);
                (name, sum)
            })
            .chain(self.policer.drops())
            .collect()
    }
}
