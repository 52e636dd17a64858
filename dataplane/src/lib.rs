//! The Linux data plane: eBPF programs and maps, fences, shaping, nftables, routes, reconciliation and packet sockets.
//!
//! The kernel forwards for a group only while `CLOCK_BOOTTIME` is before the group's fence. The fence and anti-spoofing
//! are checked per packet in `bpf/tandem.bpf.c`; the daemon only writes maps. Maps and programs are pinned, so the
//! daemon can restart without interrupting traffic.

mod config;
mod diff;
mod ebpf;
mod error;
mod fast_path;
mod flows;
pub mod host;
pub mod host_record;
mod interfaces;
mod kernel;
mod nat;
mod netfilter;
pub mod nic;
mod qos;
mod routing;
mod session_table;
mod shared_limits;
mod simulated;
mod sys;

pub use config::core::{Core, Relay, RoutedGroups};
pub use config::limit::Limit;
pub use config::overhead::{Encoding, Overhead};
pub use config::{
    AccessPort, Config, Counters, Drift, Encapsulation, GroupConfig, InsideSettings, Ipv6Route,
    LnsEndpoint, Management, NasAddress, Networks6, PoolRoute, ProxyEndpoint, RemoteSubscribers,
    Services, SessionChange, SessionEntry, Shaper, VpnEndpoint, WalledGarden, XdpMode,
};
pub use ebpf::capture::{CaptureHost, CapturedFrame};
pub use ebpf::fence_view::FenceView;
pub use ebpf::objects::use_ebpf_objects;
pub use ebpf::policing::{ControlKind, ControlLimits, PolicedLine};
pub use ebpf::sampling::{Sample, SampledFlow, Sampling};
pub use error::DataplaneError;
pub use fast_path::ports::XdpAttachment;
pub use flows::FlowEntry;
pub use interfaces::devices::check_interfaces;
pub use interfaces::settings::{Bond, Interfaces, InterfacesReport, Link, MasterKind};
pub use interfaces::{tunnel_device, wireguard};
pub use kernel::fast_path::Forwarding;
pub use kernel::flow_state::{SyncCursor, SyncEntry};
pub use kernel::hotplug::{LinkChange, LinkEvents};
pub use kernel::losses::LOSS_REASONS;
pub use kernel::policy::UnknownSource;
pub use kernel::port_counters::PortCounters;
pub use kernel::repair::Repaired;
pub use nat::RESERVED_PER_RULE_MAX;
pub use nat::{EmptyBlock, Mapping};
pub use netfilter::cluster::{ClusterAddressKind, ClusterEndpoint, ClusterEndpoints, ClusterPorts};
pub use netfilter::conntrack::Flow;
pub use netfilter::conntrack::log::{LoggedPacket, PacketLog};
pub use netfilter::conntrack_limits::tracked_flows;
pub use netfilter::firewall::{FirewallText, Hits, RuleHits, firewall_text};
pub use netfilter::probe::{FirewallProbe, ProbeOutcome, Transport};
pub use netfilter::snmp::SnmpAccess;
pub use qos::Shaped;
pub use routing::static_routes::{INTERGROUP_TABLE, RoutesReport, StaticRoutes};
pub use routing::uplinks;
pub use shared_limits::{LimitId, LimitLoad, SharedLimit};
pub use sys::clock::boottime_now;
pub use sys::monitor::{ExternalChanges, Monitor};
pub use sys::ntp::clock_is_synchronised;
pub use sys::packet::{
    PacketSocket, RETURN_PROBE_MAGIC, RETURN_PROBE_PROTOCOL, Received, VrrpListener,
    enlarge_buffers,
};
pub use sys::priority::raise_thread_priority;
pub use sys::rtnl::STATIC_ROUTE_PROTOCOL;
pub use sys::tool::{Tool, VTYSH};

use kernel::Kernel;
use model::firewall::{ClusterAccess, Firewall};
use model::{Ban, DownAndUp, GroupId, PortId, Session, SessionId, Tick, UnixMs};
use shared_limits::LimitTree;
use simulated::Simulated;
use std::sync::Mutex;
use sys::mutex::lock;

/// The data plane of one node: a handle that may be shared between tasks.
#[derive(Debug)]
pub struct Dataplane {
    inner: Inner,
    limits: Mutex<LimitTree>,
}

#[derive(Debug)]
enum Inner {
    Kernel(Box<Kernel>),
    Simulated(Box<Simulated>),
}

impl Dataplane {
    /// Loads and attaches the programs, reusing any maps that a previous process pinned.
    ///
    /// Fences are shut after a fresh start and keep their deadlines after a restart. Must run in a tokio runtime, in
    /// the network namespace of the interfaces.
    ///
    /// # Errors
    /// [`DataplaneError`] names what is missing. Programs attached so far stay attached, with fences shut.
    pub async fn open(cfg: Config) -> Result<Self, DataplaneError> {
        let kernel = Kernel::open(cfg).await?;
        Ok(Self { inner: Inner::Kernel(Box::new(kernel)), limits: Mutex::default() })
    }

    /// Returns an in-memory data plane for development. It keeps state but forwards nothing.
    #[must_use]
    pub fn simulated() -> Self {
        Self { inner: Inner::Simulated(Box::default()), limits: Mutex::default() }
    }

    /// Adds or changes a group: its virtual MAC, gateways and pool routes. Leaves its fence alone.
    ///
    /// # Errors
    /// [`DataplaneError`]; repeating the call completes what was left undone.
    pub async fn put_group(&self, group: &GroupConfig) -> Result<(), DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.put_group(group).await?,
            Inner::Simulated(s) => s.put_group(group),
        }
        Ok(())
    }

    /// Shuts the fence of a group and removes its gateways and routes. The caller removes its sessions.
    ///
    /// # Errors
    /// [`DataplaneError`]; the fence is shut in any case.
    pub async fn remove_group(&self, id: GroupId) -> Result<(), DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.remove_group(id).await?,
            Inner::Simulated(s) => s.remove_group(id),
        }
        Ok(())
    }

    /// Replaces the set of groups that have a port on this node, and the subscriber networks of all other groups.
    ///
    /// # Errors
    /// As [`put_group`](Self::put_group).
    pub async fn set_groups(
        &self,
        groups: &[GroupConfig],
        remote_subscribers: RemoteSubscribers,
    ) -> Result<(), DataplaneError> {
        let existing = match &self.inner {
            Inner::Kernel(k) => k.groups(),
            Inner::Simulated(s) => s.groups(),
        };
        // Remove groups first: their pools may have moved to another group.
        for id in existing.into_iter().filter(|id| !groups.iter().any(|group| group.id == *id)) {
            self.remove_group(id).await?;
        }
        for group in groups {
            self.put_group(group).await?;
        }
        match &self.inner {
            Inner::Kernel(k) => k.set_remote_subscribers(remote_subscribers).await,
            Inner::Simulated(_) => Ok(()),
        }
    }

    /// Opens the fence of a group until a time on the [`boottime_now`] clock. Costs one map write.
    ///
    /// # Errors
    /// [`DataplaneError::UnknownGroup`] or [`DataplaneError::Map`].
    pub fn set_fence(&self, group: GroupId, until: Tick) -> Result<(), DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.set_fence(group, until),
            Inner::Simulated(s) => s.set_fence(group, until),
        }
    }

    /// Shuts the fence of a group at once.
    ///
    /// # Errors
    /// As [`set_fence`](Self::set_fence).
    pub fn shut_fence(&self, group: GroupId) -> Result<(), DataplaneError> {
        self.set_fence(group, Tick::ZERO)
    }

    /// Returns the fence deadline in the kernel, or zero for an unknown group.
    #[must_use]
    pub fn fence(&self, group: GroupId) -> Tick {
        match &self.inner {
            Inner::Kernel(k) => k.fence(group),
            Inner::Simulated(s) => s.fence(group),
        }
    }

    /// Programs changes in their order, as one batch: each session ends in its last state.
    ///
    /// # Errors
    /// [`DataplaneError`]. Some of the batch may be programmed then; [`reconcile`](Self::reconcile)
    /// completes it.
    pub async fn apply(&self, changes: &[SessionChange]) -> Result<(), DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.apply(changes).await,
            Inner::Simulated(s) => s.apply(changes),
        }
    }

    /// Whether the session is programmed.
    #[must_use]
    pub fn is_open(&self, session: &Session) -> bool {
        let entry = SessionEntry::from(session);
        match &self.inner {
            Inner::Kernel(k) => k.is_open(&entry),
            Inner::Simulated(s) => s.counters(entry.id).is_some(),
        }
    }

    /// Compares the kernel with the desired state, repairs it, and returns the drift.
    ///
    /// # Errors
    /// [`DataplaneError`] if the kernel state cannot be read or repaired.
    pub async fn reconcile(&self, desired: &[SessionEntry]) -> Result<Drift, DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.reconcile(desired).await,
            Inner::Simulated(s) => s.reconcile(desired),
        }
    }

    /// Replaces the bans in the kernel and returns the drift.
    ///
    /// Bans apply to every packet on access and core ports, so they also cut established flows.
    ///
    /// # Errors
    /// [`DataplaneError`]; repeating the call completes what was left undone.
    pub fn set_bans(&self, bans: &[Ban]) -> Result<Drift, DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.set_bans(bans),
            Inner::Simulated(s) => Ok(s.set_bans(bans)),
        }
    }

    /// Atomically replaces the firewall with the rules that are in force at time `at`. Unchanged rules are not
    /// rewritten, and established flows continue.
    ///
    /// # Errors
    /// [`DataplaneError`]; the previous rules stay in place.
    pub async fn set_firewall(
        &self,
        firewall: &Firewall,
        cluster: &ClusterAccess,
        at: UnixMs,
    ) -> Result<(), DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.set_firewall(firewall, cluster, at).await,
            Inner::Simulated(_) => Ok(()),
        }
    }

    /// Replaces the services that are open to subscribers and VPN peers.
    ///
    /// # Errors
    /// [`DataplaneError`]; repeating the call completes what was left undone.
    pub async fn set_services(&self, services: &Services) -> Result<(), DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.set_services(services).await,
            Inner::Simulated(_) => Ok(()),
        }
    }

    /// Returns the services that the kernel's rules admit. `None` in a simulation, and while the rules are still those
    /// of the previous process.
    #[must_use]
    pub fn services(&self) -> Option<Services> {
        match &self.inner {
            Inner::Kernel(k) => k.loaded_services(),
            Inner::Simulated(_) => None,
        }
    }

    /// Tests whether another program's firewall drops these packets, and returns the outcome of each. None of them
    /// reaches a service or leaves the host.
    ///
    /// # Errors
    /// If `nft` fails, or the kernel refuses to inject a packet.
    pub async fn probe_firewalls(
        &self,
        probes: &[FirewallProbe],
    ) -> Result<Vec<ProbeOutcome>, DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => netfilter::probe::run(&k.cfg, &k.links, probes).await,
            Inner::Simulated(_) => Ok(vec![ProbeOutcome::Inconclusive; probes.len()]),
        }
    }

    /// Validates these rules in the kernel, regardless of their schedules, without applying them.
    ///
    /// # Errors
    /// [`DataplaneError::Tool`] with the message from `nft`.
    pub async fn check_firewall(
        &self,
        firewall: &Firewall,
        cluster: &ClusterAccess,
    ) -> Result<(), DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.check_firewall(firewall, cluster).await,
            Inner::Simulated(_) => Ok(()),
        }
    }

    /// Reads the hit counters of the firewall and NAT rules.
    ///
    /// # Errors
    /// [`DataplaneError::Tool`] with the message from `nft`.
    pub async fn rule_hits(&self) -> Result<RuleHits, DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) if k.is_tracked() => {
                Ok(RuleHits::read(&k.nft.counted_firewall().await?))
            }
            Inner::Kernel(_) | Inner::Simulated(_) => Ok(RuleHits::default()),
        }
    }

    /// Renders the rules as this node would load them, together with the built-in rules.
    #[must_use]
    pub fn firewall_text(
        &self,
        firewall: &Firewall,
        cluster: &ClusterAccess,
        at: UnixMs,
    ) -> FirewallText {
        match &self.inner {
            Inner::Kernel(k) => k.firewall_text(firewall, cluster, at),
            Inner::Simulated(_) => firewall_text(firewall, cluster, at),
        }
    }

    /// Drains the IPoE sources seen on a group's ports that match no session. Each source appears once, and their
    /// number is bounded.
    ///
    /// Sources are recorded only while the group's fence is open.
    ///
    /// # Errors
    /// [`DataplaneError`] if the map entries cannot be deleted.
    pub fn take_unknown(&self, group: GroupId) -> Result<Vec<UnknownSource>, DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.take_unknown(group),
            Inner::Simulated(_) => Ok(Vec::new()),
        }
    }

    /// Sets the limits of control-plane policing on all access ports. There are none after [`open`](Self::open).
    ///
    /// # Errors
    /// [`DataplaneError::Map`]; repeating the call completes what was left undone.
    pub fn set_control_limits(&self, limits: ControlLimits) -> Result<(), DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => lock(&k.maps).policer.set_limits(limits),
            Inner::Simulated(_) => Ok(()),
        }
    }

    /// Drains the lines of a group on which control-plane policing has dropped frames. Their number is bounded.
    ///
    /// # Errors
    /// [`DataplaneError::Map`] if the map entries cannot be deleted.
    pub fn take_policed(&self, group: GroupId) -> Result<Vec<PolicedLine>, DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.take_policed(group),
            Inner::Simulated(_) => Ok(Vec::new()),
        }
    }

    /// Captures the first `snap_bytes` of these hosts' frames until a time on the [`boottime_now`] clock. Replaces the
    /// previous hosts.
    ///
    /// # Errors
    /// [`DataplaneError::Map`].
    pub fn set_capture(
        &self,
        hosts: &[CaptureHost],
        snap_bytes: u32,
        until: Tick,
    ) -> Result<(), DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => lock(&k.capture()).set(hosts, snap_bytes, until),
            Inner::Simulated(_) => Ok(()),
        }
    }

    /// Drains the captured frames. Also returns how many the buffer had no room for since [`open`](Self::open).
    #[must_use]
    pub fn take_captured(&self) -> (Vec<CapturedFrame>, u64) {
        match &self.inner {
            Inner::Kernel(k) => lock(&k.capture()).take(),
            Inner::Simulated(_) => (Vec::new(), 0),
        }
    }

    /// Returns the traffic of a session, including what other nodes carried, or `None` if it is not programmed.
    #[must_use]
    pub fn counters(&self, id: SessionId) -> Option<Counters> {
        match &self.inner {
            Inner::Kernel(k) => k.counters(id),
            Inner::Simulated(s) => s.counters(id),
        }
    }

    /// Returns the traffic of all sessions, in the order of their ids.
    #[must_use]
    pub fn all_counters(&self) -> Vec<(SessionId, Counters)> {
        match &self.inner {
            Inner::Kernel(k) => k.all_counters(),
            Inner::Simulated(s) => s.all_counters(),
        }
    }

    /// Returns a number that increases whenever a session may have been reprogrammed, which resets its counters.
    #[must_use]
    pub fn counter_resets(&self) -> u64 {
        match &self.inner {
            Inner::Kernel(k) => lock(&k.table).readded,
            Inner::Simulated(s) => s.counter_resets(),
        }
    }

    /// Adds traffic that other nodes carried for a session; returns whether the session is programmed here.
    ///
    /// Concurrently counted packets are not lost. The addition survives a daemon restart and is not idempotent, so the
    /// caller must track what it has added.
    #[must_use]
    pub fn raise_counters(&self, id: SessionId, by: Counters) -> bool {
        match &self.inner {
            Inner::Kernel(k) => k.raise_counters(id, by),
            Inner::Simulated(s) => s.raise_counters(id, by),
        }
    }

    /// Returns the traffic of all sessions so far if the data plane is simulated, since it has no ports that count it.
    #[must_use]
    pub fn simulated_bytes(&self) -> Option<DownAndUp<u64>> {
        match &self.inner {
            Inner::Kernel(_) => None,
            Inner::Simulated(s) => Some(s.bytes()),
        }
    }

    /// Returns the rate enforcement of a session, or `None` if it is unlimited or not programmed.
    #[must_use]
    pub fn shaped(&self, id: SessionId) -> Option<Shaped> {
        match &self.inner {
            Inner::Kernel(k) => Shaped::of(lock(&k.table).get(id)?, k.cfg.shaper, k.htb),
            Inner::Simulated(s) => Shaped::of(&s.placed(id)?, Shaper::Policer, None),
        }
    }

    /// Returns how many frames were dropped, by reason.
    #[must_use]
    pub fn drops(&self) -> Vec<(&'static str, u64)> {
        match &self.inner {
            Inner::Kernel(k) => k.drops(),
            Inner::Simulated(_) => Vec::new(),
        }
    }

    /// Returns the fast path packet counts.
    #[must_use]
    pub fn fast_packets(&self) -> DownAndUp<u64> {
        match &self.inner {
            Inner::Kernel(k) => {
                let [up, down, _] = lock(&k.maps).packets();
                DownAndUp { down, up }
            }
            Inner::Simulated(_) => DownAndUp::both(0),
        }
    }

    /// Returns the sessions that have exhausted their port block, with the number of packets dropped.
    #[must_use]
    pub fn refused_ports(&self) -> Vec<(SessionId, u64)> {
        match &self.inner {
            Inner::Kernel(k) => k.refused_ports(),
            Inner::Simulated(_) => Vec::new(),
        }
    }

    /// Returns the smallest MTU of the access ports in bytes, or `None` if none can be read.
    #[must_use]
    pub fn access_mtu(&self) -> Option<u16> {
        match &self.inner {
            Inner::Kernel(k) => k.access_mtu(),
            Inner::Simulated(_) => None,
        }
    }

    /// Like [`Self::access_mtu`], for the core ports.
    #[must_use]
    pub fn core_mtu(&self) -> Option<u16> {
        match &self.inner {
            Inner::Kernel(k) => k.core_mtu(),
            Inner::Simulated(_) => None,
        }
    }

    /// Returns the access interfaces that have no carrier, and the core interfaces if none of them has. A missing
    /// interface has no carrier.
    #[must_use]
    pub fn without_carrier(&self) -> Vec<String> {
        match &self.inner {
            Inner::Kernel(k) => k.without_carrier(),
            Inner::Simulated(s) => s.without_carrier(),
        }
    }

    /// Sets the result of [`Self::without_carrier`] on a simulated data plane.
    pub fn simulate_carrier_loss(&self, interfaces: Vec<String>) {
        if let Inner::Simulated(s) = &self.inner {
            s.set_without_carrier(interfaces);
        }
    }

    /// Returns when an access port last received a PADI or a control frame of a session, even with its fence shut.
    /// With `outer`, only that outer VLAN counts. Without it, all VLANs count, and so does data that the shut fence
    /// drops. Does not wait for other calls.
    #[must_use]
    pub fn heard_at(&self, port: PortId, outer: Option<u16>) -> Option<Tick> {
        match &self.inner {
            Inner::Kernel(k) => k.heard_at(port, outer),
            Inner::Simulated(s) => s.heard_at(port),
        }
    }

    /// Sets the result of [`Self::heard_at`] on a simulated data plane.
    pub fn simulate_heard(&self, port: PortId, at: Tick) {
        if let Inner::Simulated(s) = &self.inner {
            s.set_heard_at(port, at);
        }
    }

    /// Reports whether interfaces were recreated or bonds changed since the programs were attached.
    ///
    /// # Errors
    /// [`DataplaneError`] if an interface is missing or has become unsuitable.
    pub async fn link_change(&self) -> Result<LinkChange, DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.link_change().await,
            Inner::Simulated(_) => Ok(LinkChange::Unchanged),
        }
    }

    /// Attaches the programs to the current interfaces. [`set_groups`](Self::set_groups) and
    /// [`reconcile`](Self::reconcile) then restore their routes and classes.
    ///
    /// # Errors
    /// [`DataplaneError`]; repeating the call completes what was left undone.
    pub async fn attach_links(&self) -> Result<(), DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.attach_links().await,
            Inner::Simulated(_) => Ok(()),
        }
    }

    /// Records whether QinQ frames use an outer S-tag on a port that does not configure it. Returns true if the value
    /// changed. Existing sessions follow at the next [`Dataplane::reconcile`].
    pub fn set_service_tag(&self, port: PortId, is_service: bool) -> bool {
        matches!(&self.inner, Inner::Kernel(k) if k.set_service_tag(port, is_service))
    }

    /// Drops the handle and leaves the kernel state in place for the next process.
    pub async fn close(self) {
        drop(self);
    }

    /// Removes everything that [`open`](Self::open) and later calls installed in the kernel.
    ///
    /// # Errors
    /// The first failure, after all steps were attempted.
    pub async fn purge(self) -> Result<(), DataplaneError> {
        match self.inner {
            Inner::Kernel(kernel) => {
                let cfg = kernel.cfg.clone();
                drop(kernel);
                host_record::release(&cfg, None).await.map(drop)
            }
            Inner::Simulated(_) => Ok(()),
        }
    }
}
