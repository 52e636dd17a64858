//! Loads the eBPF object, pins its maps and attaches its tc programs.
//!
//! The maps are pinned and the programs stay attached when the daemon exits, so that a restart does not interrupt
//! forwarding. A *group* is a set of subscribers that fails over as a unit, and its *slot* is its index in the eBPF
//! arrays. Its *fence* is the time until which this node may forward for it; a *shut* fence has expired.

use crate::ebpf::abi::{
    CoreValue, DROP_REASONS, DownValue, EndpointKey, FieldKey, FlowKey, FlowValue,
    GroupNetworkValue, GroupValue, LnsValue, MappingValue, OverShareValue, PortCountersValue,
    PortValue, PortVlanKey, RelayValue, RuleBits, RuntimeValue, SharedAddressValue, UpKey, UpValue,
    VmacKey,
};
use crate::ebpf::capture::CaptureMaps;
use crate::ebpf::counters::CounterMap;
use crate::ebpf::flow_cache::{self, FlowCache};
use crate::ebpf::map::map_error;
use crate::ebpf::policing::ControlPolicer;
use crate::ebpf::route_cache::RouteCache;
use crate::ebpf::sampling::SamplingMaps;
use crate::ebpf::shared_array::{Atomics, SharedArray};
use crate::ebpf::shared_limits::{self, LimitMap};
use crate::ebpf::trace::Tracer;
use crate::ebpf::xdp::XdpProgram;
use crate::error::{DataplaneError, chain};
use crate::fast_path::ports::Attached;
use crate::interfaces::devices::Devices;
use crate::interfaces::settings::Link;
use crate::interfaces::setup::Links;
use crate::sys::{cpus, memory};
use aya::maps::lpm_trie::LpmTrie;
use aya::maps::{
    Array, HashMap, Map, MapData, MapError, MapInfo, PerCpuArray, PerCpuHashMap, RingBuf,
};
use aya::programs::tc::{NlOptions, SchedClassifierLink, TcAttach, TcHandle};
use aya::programs::{Program, ProgramError, SchedClassifier, TcAttachType, tc};
use aya::{Ebpf, EbpfLoader, Pod};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use tracing::info;

/// Version of the map layouts. Increment it when a layout or the meaning of a field changes: maps of another version
/// are recreated instead of reused, with all fences shut.
const LAYOUT: u32 = 9;
/// Priority of our clsact filters, chosen to avoid the low numbers that other software uses.
pub(crate) const FILTER_PRIORITY: u16 = 182;
const FILTER_HANDLE: u16 = 1;
/// `BPF_FS_MAGIC` of `linux/magic.h`.
const BPF_FS_MAGIC: u32 = 0xcafe_4a11;
const BPF_FS: &str = "/sys/fs/bpf";

const TC_PROGRAMS: [&str; 4] = ["access_ingress", "access_egress", "core_ingress", "core_egress"];

/// The sections of the pinned global variables. Each is a map.
const SETTINGS: &str = ".data.settings";
const LNS_ENDPOINT: &str = ".data.lns_endpoint";
const HAS_BANS: &str = ".data.has_bans";

/// The sizes of a CPU's route caches, as in `bpf/routes.h`.
const ROUTES4_BITS: u32 = 14;
const ROUTES6_BITS: u32 = 12;

/// The eBPF maps, either reused from a previous process or new.
pub(crate) struct Maps {
    pub(crate) groups: Array<MapData, GroupValue>,
    pub(crate) vmacs: HashMap<MapData, VmacKey, u32>,
    pub(crate) ports: HashMap<MapData, u32, PortValue>,
    /// Access port by outer VLAN, where ports share an interface.
    pub(crate) port_vlans: HashMap<MapData, PortVlanKey, PortValue>,
    /// Access port number to interface index, or 0.
    pub(crate) port_devices: Array<MapData, u32>,
    pub(crate) htb_trees: HashMap<MapData, u32, u32>,
    pub(crate) up: HashMap<MapData, UpKey, UpValue>,
    pub(crate) down: HashMap<MapData, [u8; 4], DownValue>,
    /// Session index to the slot of its group.
    pub(crate) session_slots: SharedArray<AtomicU64>,
    /// IPv6 prefixes, with the IPv4 address of their session.
    pub(crate) networks6: LpmTrie<MapData, [u8; 16], [u8; 4]>,
    /// Drops by reason. The second map continues the first.
    drops: [PerCpuArray<MapData, u64>; 2],
    /// Packet counters: the fast path upstream and downstream, and the relay.
    pub(crate) fast: PerCpuArray<MapData, u64>,
    /// Core interfaces and settings of the node.
    pub(crate) core_device: Array<MapData, CoreValue>,
    pub(crate) runtime: Array<MapData, RuntimeValue>,
    /// The networks that a routed core sends to each group.
    pub(crate) group_networks: LpmTrie<MapData, [u8; 16], GroupNetworkValue>,
    pub(crate) relays: Array<MapData, RelayValue>,
    pub(crate) lns: Array<MapData, LnsValue>,
    /// Private networks that must be translated. The value is unused.
    pub(crate) nat_networks: LpmTrie<MapData, [u8; 4], u32>,
    /// Public CGNAT networks, with the slot of their group.
    pub(crate) nat_public: LpmTrie<MapData, [u8; 4], u32>,
    /// Public addresses that the host uses too, and the ports on which it listens.
    pub(crate) shared_public: HashMap<MapData, [u8; 4], SharedAddressValue>,
    pub(crate) host_ports: HashMap<MapData, EndpointKey, u32>,
    /// Networks behind IPsec tunnels. The value is unused.
    pub(crate) protected: LpmTrie<MapData, [u8; 4], u32>,
    /// The members' additional addresses, with their Raft and lease ports in network order.
    pub(crate) cluster_ports: HashMap<MapData, [u8; 16], [u16; 2]>,
    /// Public addresses and ports reserved by the operator's NAT rules.
    pub(crate) forwards: HashMap<MapData, EndpointKey, u32>,
    pub(crate) has_nat_rules: Array<MapData, u32>,
    /// The rules that allow each value of a packet field (`bpf/classifier.h`).
    pub(crate) rule_fields: LpmTrie<MapData, FieldKey, RuleBits>,
    pub(crate) bans: LpmTrie<MapData, [u8; 4], u32>,
    pub(crate) has_bans: Array<MapData, u32>,
    /// Remote networks that are exempt from rates or from CGNAT. The value is unused.
    pub(crate) exempt: LpmTrie<MapData, FieldKey, u32>,
    pub(crate) port_counters: PerCpuHashMap<MapData, u32, PortCountersValue>,
    pub(crate) flow_cache: Arc<FlowCache>,
    /// Sources without a session, with the time they were first seen.
    pub(crate) unknown: HashMap<MapData, UpKey, u64>,
    pub(crate) policer: ControlPolicer,
    /// Locked separately, because reading captured frames takes a while.
    pub(crate) capture: Arc<Mutex<CaptureMaps>>,
    pub(crate) sampling: Arc<Mutex<SamplingMaps>>,
}

/// Group slot to quorum lease expiry, in ns of `CLOCK_BOOTTIME`.
pub(crate) type Fences = Array<MapData, u64>;

/// The loaded eBPF object and its pin directory.
#[derive(Debug)]
pub(crate) struct Programs {
    pub(super) ebpf: Ebpf,
    pub(super) pins: PathBuf,
    /// The devices whose driver must not be offered frames of several buffers.
    pub(super) single_buffer: BTreeSet<u32>,
    /// The XDP program of each device.
    pub(super) used: BTreeMap<u32, XdpProgram>,
    pub(crate) attached: Attached,
    /// The tracepoint programs, once they are attached.
    pub(super) tracer: Option<Tracer>,
}

pub(super) fn load_error(e: &(dyn std::error::Error + 'static)) -> DataplaneError {
    let detail = chain(e);
    if detail.contains("Operation not permitted") {
        return DataplaneError::Privilege { action: format!("load eBPF programs ({detail})") };
    }
    DataplaneError::Load { detail }
}

/// The CGNAT maps that the eBPF programs write (`bpf/nat.h`).
pub(crate) struct NatMaps {
    pub(crate) mappings: HashMap<MapData, EndpointKey, MappingValue>,
    /// Inside endpoints that did not get their preferred port, with their public port in network order.
    pub(crate) moved: HashMap<MapData, EndpointKey, [u8; 4]>,
    pub(crate) events: RingBuf<MapData>,
}

/// The maps of `bpf/flow_table.h`.
pub(crate) struct FlowMaps {
    pub(crate) entries: HashMap<MapData, FlowKey, FlowValue>,
    pub(crate) over_share: HashMap<MapData, u64, OverShareValue>,
    pub(crate) events: RingBuf<MapData>,
}

/// The result of [`load`]: programs and maps.
pub(crate) struct Loaded {
    pub(crate) programs: Programs,
    pub(crate) maps: Maps,
    pub(crate) fences: Fences,
    pub(crate) heard_at: Array<MapData, u64>,
    pub(crate) arrivals: Array<MapData, u32>,
    pub(crate) counts: CounterMap,
    pub(crate) limits: LimitMap,
    pub(crate) nat: NatMaps,
    pub(crate) flows: FlowMaps,
    pub(crate) route_cache: RouteCache,
}

/// A global variable of the programs that outlasts the process.
struct PinnedGlobal<V> {
    section: &'static str,
    pin: PathBuf,
    value: V,
}

impl<V: Pod + Default> PinnedGlobal<V> {
    /// Reads the value that the previous process left, or zeros.
    fn read(pins: &Path, pin: &'static str, section: &'static str) -> Result<Self, DataplaneError> {
        let path = pins.join(pin);
        let value = if path.exists() {
            Self::read_pinned(&path).map_err(map_error(pin))?
        } else {
            V::default()
        };
        Ok(Self { section, pin: path, value })
    }

    /// Reads the only entry of the array that is pinned at `path`.
    fn read_pinned(path: &Path) -> Result<V, MapError> {
        let array: Array<MapData, V> = Array::try_from(Map::Array(MapData::from_pin(path)?))?;
        array.get(&0, 0)
    }

    /// Makes the loader reuse the pinned map, and keep its value. The loader writes a variable's initial value even
    /// into a reused map, which the attached programs still read, so the previous value becomes the initial value.
    fn keep<'a>(&'a self, loader: &mut EbpfLoader<'a>) {
        let variable = self.section.trim_start_matches(".data.");
        loader.map_pin_path(self.section, &*self.pin).override_global(variable, &self.value, true);
    }
}

/// The number of entries for which each pinned map has room, by name.
///
/// The loader refuses a pinned map of another size than it would create. But the map holds live state, so it must keep its
/// size when a release has raised a limit, or when the host's memory has changed.
pub(super) struct PinnedSizes(BTreeMap<String, u32>);

impl PinnedSizes {
    pub(super) fn read(pins: &Path) -> Result<Self, DataplaneError> {
        let failed = |source| DataplaneError::BpfFs { path: pins.to_owned(), source };
        let mut sizes = BTreeMap::new();
        for entry in fs::read_dir(pins).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            // Links are pinned here too. No map has the name of one, so the loader ignores what is read for them.
            if let Ok(name) = entry.file_name().into_string()
                && let Ok(map) = MapInfo::from_pin(entry.path())
            {
                sizes.insert(name, map.max_entries());
            }
        }
        Ok(Self(sizes))
    }

    /// Makes the loader expect these sizes, instead of any that it was given before.
    pub(super) fn keep<'a>(&'a self, loader: &mut EbpfLoader<'a>) {
        for (name, entries) in &self.0 {
            loader.map_max_entries(name, *entries);
        }
    }
}

/// Sizes the maps for this host, and loads them with the tc programs. An XDP program is loaded when it is first used.
fn load_programs(pins: &Path, flows: u32) -> Result<Ebpf, DataplaneError> {
    let sets = flow_cache::sets(memory::total_bytes());
    let possible_cpus = aya::util::nr_cpus().map_or(1, NonZeroU32::get);
    // The route caches and limit views have a part for each CPU number. A hypervisor may declare far more possible CPUs
    // than the machine has, and parts for those would waste memory.
    let present_cpus = cpus::present().last().map_or(possible_cpus, |last| last + 1);

    // The previous process's programs still read these variables, so loading must not reset them.
    let settings = PinnedGlobal::<CoreValue>::read(pins, "core_device", SETTINGS)?;
    let lns = PinnedGlobal::<LnsValue>::read(pins, "lns_endpoint", LNS_ENDPOINT)?;
    let has_bans = PinnedGlobal::<u32>::read(pins, "has_bans", HAS_BANS)?;
    let pinned_sizes = PinnedSizes::read(pins)?;
    let mut loader = EbpfLoader::new();
    settings.keep(&mut loader);
    lns.keep(&mut loader);
    has_bans.keep(&mut loader);

    // Each XDP program spreads packets across CPUs through its own CPUMAP, which is indexed by CPU number.
    for program in XdpProgram::ALL {
        loader.map_max_entries(program.names().queues, possible_cpus);
    }
    loader
        .default_map_pin_directory(pins)
        .map_max_entries("cache_entries", 2 * sets * flow_cache::WAYS)
        .map_max_entries("cache_directory", 2 * sets)
        .map_max_entries("routes4", present_cpus << ROUTES4_BITS)
        .map_max_entries("routes6", present_cpus << ROUTES6_BITS)
        .map_max_entries("limit_views", present_cpus * shared_limits::VIEWS_PER_CPU)
        .map_max_entries("flow_table", flows)
        .override_global("cache_sets", &sets, true);
    pinned_sizes.keep(&mut loader);
    let mut ebpf = loader.load(&super::objects::in_use().tandem).map_err(|e| load_error(&e))?;

    for name in TC_PROGRAMS {
        let tc: &mut SchedClassifier = program(&mut ebpf, name)?;
        tc.load().map_err(|e| load_error(&e))?;
    }
    Ok(ebpf)
}

/// Loads the programs and maps. Reuses maps that are pinned in `pin_dir`. A new flow table gets room for `flows` entries.
pub(crate) fn load(pin_dir: &Path, flows: u32) -> Result<Loaded, DataplaneError> {
    let pins = prepare_pins(pin_dir)?;
    let mut ebpf = load_programs(&pins, flows)?;
    let maps = Maps {
        groups: take(&mut ebpf, "group_info")?,
        vmacs: take(&mut ebpf, "vmacs")?,
        ports: take(&mut ebpf, "ports")?,
        port_vlans: take(&mut ebpf, "port_vlans")?,
        htb_trees: take(&mut ebpf, "htb_trees")?,
        port_devices: take(&mut ebpf, "port_devices")?,
        up: take(&mut ebpf, "sessions_up")?,
        down: take(&mut ebpf, "sessions_down")?,
        session_slots: take_shared(&mut ebpf, "session_slots")?,
        networks6: take(&mut ebpf, "networks6")?,
        // `Maps::drops` reads the two maps as one list of counters.
        drops: [take(&mut ebpf, "drop_counts")?, take(&mut ebpf, "more_drops")?],
        fast: take(&mut ebpf, "fast_counts")?,
        core_device: take(&mut ebpf, SETTINGS)?,
        runtime: take(&mut ebpf, ".data.runtime")?,
        group_networks: take(&mut ebpf, "group_networks")?,
        relays: take(&mut ebpf, "relays")?,
        lns: take(&mut ebpf, LNS_ENDPOINT)?,
        nat_networks: take(&mut ebpf, "nat_networks")?,
        nat_public: take(&mut ebpf, "nat_public")?,
        shared_public: take(&mut ebpf, "shared_public")?,
        host_ports: take(&mut ebpf, "host_ports")?,
        protected: take(&mut ebpf, "protected")?,
        cluster_ports: take(&mut ebpf, "cluster_ports")?,
        forwards: take(&mut ebpf, "forwards")?,
        has_nat_rules: take(&mut ebpf, "has_nat_rules")?,
        rule_fields: take(&mut ebpf, "rule_fields")?,
        bans: take(&mut ebpf, "bans")?,
        has_bans: take(&mut ebpf, HAS_BANS)?,
        exempt: take(&mut ebpf, "exempt_networks")?,
        port_counters: take(&mut ebpf, "port_counters")?,
        flow_cache: Arc::new(FlowCache::new(take_shared(&mut ebpf, "changes")?)),
        unknown: take(&mut ebpf, "unknown_sources")?,
        capture: Arc::new(Mutex::new(capture_maps(&mut ebpf)?)),
        sampling: Arc::new(Mutex::new(sampling_maps(&mut ebpf)?)),
        policer: ControlPolicer {
            limits: None,
            rates: take(&mut ebpf, "control_limits")?,
            lines: take(&mut ebpf, "control_lines")?,
            ipv6_hosts: take(&mut ebpf, "ipv6_hosts")?,
            drops: take(&mut ebpf, "control_drops")?,
            policed: take(&mut ebpf, "policed_lines")?,
        },
    };
    let fences = take(&mut ebpf, "fences")?;
    let heard_at = take(&mut ebpf, "heard_at")?;
    let arrivals = take(&mut ebpf, "arrivals")?;
    let counts = CounterMap::new(take_shared(&mut ebpf, "session_flows")?);
    let limits = LimitMap(take_shared(&mut ebpf, "shared_limits")?);
    let nat = NatMaps {
        mappings: take(&mut ebpf, "mappings")?,
        moved: take(&mut ebpf, "moved")?,
        // The ring buffer of the mappings that are due for replication to the other nodes.
        events: take(&mut ebpf, "told")?,
    };
    let flows = FlowMaps {
        entries: take(&mut ebpf, "flow_table")?,
        over_share: take(&mut ebpf, "over_share")?,
        events: take(&mut ebpf, "flow_events")?,
    };
    let route_cache = RouteCache::new(take(&mut ebpf, ".data.routing")?);

    let programs = Programs {
        ebpf,
        pins,
        single_buffer: BTreeSet::new(),
        used: BTreeMap::new(),
        attached: Attached::default(),
        tracer: None,
    };
    Ok(Loaded {
        programs,
        maps,
        fences,
        heard_at,
        arrivals,
        counts,
        limits,
        nat,
        flows,
        route_cache,
    })
}

fn sampling_maps(ebpf: &mut Ebpf) -> Result<SamplingMaps, DataplaneError> {
    Ok(SamplingMaps {
        rate: take(ebpf, ".data.sampling_rate")?,
        samplers: take(ebpf, "samplers")?,
        packets: take(ebpf, "sampled_packets")?,
        missed: 0,
    })
}

fn capture_maps(ebpf: &mut Ebpf) -> Result<CaptureMaps, DataplaneError> {
    Ok(CaptureMaps {
        filter: take(ebpf, ".data.capture_filter")?,
        frames: take(ebpf, "capture_frames")?,
        missed: take(ebpf, "capture_missed")?,
    })
}

/// Returns a program of the object, converted to its program type.
pub(super) fn program<'a, P>(ebpf: &'a mut Ebpf, name: &str) -> Result<P, DataplaneError>
where
    P: TryFrom<&'a mut Program, Error = ProgramError>,
{
    let Some(program) = ebpf.program_mut(name) else {
        return Err(DataplaneError::Load { detail: format!("the object has no program {name}") });
    };
    program.try_into().map_err(|e| load_error(&e))
}

pub(super) fn take<M: TryFrom<Map, Error = MapError>>(
    ebpf: &mut Ebpf,
    name: &'static str,
) -> Result<M, DataplaneError> {
    M::try_from(take_map(ebpf, name)?).map_err(map_error(name))
}

fn take_shared<T: Atomics, const LEN: usize>(
    ebpf: &mut Ebpf,
    name: &'static str,
) -> Result<SharedArray<T, LEN>, DataplaneError> {
    SharedArray::open(take_map(ebpf, name)?, name)
}

fn take_map(ebpf: &mut Ebpf, name: &str) -> Result<Map, DataplaneError> {
    ebpf.take_map(name)
        .ok_or_else(|| DataplaneError::Load { detail: format!("the object has no map {name}") })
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
    let Ok(index) = Links::index(interface) else { return false };
    our_filter(index, direction).is_ok_and(|link| aya::programs::links::Link::detach(link).is_ok())
}

/// Refers to the filter at our priority and handle, whether it exists or not.
fn our_filter(index: u32, direction: TcAttachType) -> io::Result<SchedClassifierLink> {
    let handle = TcHandle::new(0, FILTER_HANDLE);
    SchedClassifierLink::attached(index, direction.into(), FILTER_PRIORITY, handle, None)
}

/// Detaches the tc programs from interfaces that are not ports. Left in place, they would drop LACP and the frames of
/// upper devices such as bonds and VLAN devices.
pub(crate) fn detach_from_non_ports(devices: &Devices, links: &[Link]) {
    let own: BTreeSet<u32> = devices.interfaces.values().copied().collect();
    for Link { name, .. } in links.iter().filter(|link| !own.contains(&link.index)) {
        let had_egress = detach_tc(name, TcAttachType::Egress);
        let had_ingress = detach_tc(name, TcAttachType::Ingress);
        if had_egress || had_ingress {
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
        let index = Links::index(interface)?;

        // The qdisc may be there already, from a previous process or for the other direction.
        match tc::qdisc_add_clsact(index) {
            Ok(()) => {}
            Err(e) if format!("{e:?}").contains("AlreadyAttached") => {}
            Err(e) if chain(&e).contains("File exists") => {}
            Err(e) => return Err(failed(chain(&e))),
        }

        let classifier: &mut SchedClassifier = self::program(&mut self.ebpf, program)?;
        let handle = TcHandle::new(0, FILTER_HANDLE);
        let options = NlOptions { priority: FILTER_PRIORITY, handle, classid: None };
        let filter = TcAttach::Netlink { parent: direction.into(), options };
        let link_id = match classifier.attach(index, filter) {
            Ok(id) => id,
            Err(attach_error) => {
                // A previous process may have left its filter at this priority and handle. Replace its program.
                let old = our_filter(index, direction).map_err(|e| failed(e.to_string()))?;
                // If this fails too, there was no filter to replace, so report the original error.
                classifier.attach_to_link(old).map_err(|_| failed(chain(&attach_error)))?
            }
        };

        let link = classifier.take_link(link_id).map_err(|e| failed(chain(&e)))?;
        // Dropping the link would detach the filter.
        std::mem::forget(link);
        Ok(())
    }

    /// Returns the pin directory.
    pub(crate) fn pins(&self) -> &Path {
        &self.pins
    }
}

impl Maps {
    /// Whether a flag of `struct core` is set.
    pub(crate) fn has_flag(&self, flag: u32) -> bool {
        self.core_device.get(&0, 0).is_ok_and(|core| core.flags & flag != 0)
    }

    /// Sets or clears a flag of `struct core`; returns whether that changed it.
    pub(crate) fn set_flag(&mut self, flag: u32, is_set: bool) -> Result<bool, DataplaneError> {
        let old = self.core_device.get(&0, 0).map_err(map_error("core_device"))?;
        let flags = if is_set { old.flags | flag } else { old.flags & !flag };
        self.core_device
            .set(0, &CoreValue { flags, ..old }, 0)
            .map_err(map_error("core_device"))?;
        Ok(flags != old.flags)
    }

    /// Returns the packet counts of the fast path, upstream and downstream, and of the relay.
    pub(crate) fn packets(&self) -> [u64; 3] {
        [0, 1, 2].map(|kind| self.fast.get(&kind, 0).map_or(0, |per_cpu| per_cpu.iter().sum()))
    }

    /// Returns the drops of all CPUs, by reason.
    pub(crate) fn drops(&self) -> Vec<(&'static str, u64)> {
        let counts = self.drops.iter().flat_map(|map| {
            (0..map.len()).map(|at| map.get(&at, 0).map_or(0, |per_cpu| per_cpu.iter().sum()))
        });
        DROP_REASONS.into_iter().zip(counts).chain(self.policer.drops()).collect()
    }
}
