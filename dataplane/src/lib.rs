//! EBPF programs and their control: maps, fences, tc classes, nftables, routes, reconciliation, and
//! the packet sockets of the daemon.
//!
//! The kernel forwards for a group only while `CLOCK_BOOTTIME` is before the group's fence. That
//! check, and the anti-spoofing of subscribers, happen per packet in `bpf/tandem.bpf.c`; the daemon
//! only writes maps. Everything is pinned, so the daemon may stop and start without touching traffic.

mod config;
mod diff;
mod ebpf;
mod error;
mod fast_path;
pub mod host;
mod interfaces;
mod kernel;
mod nat;
mod netfilter;
mod qos;
mod routing;
mod session_table;
mod simulated;
mod sys;

pub use config::overhead::{Encoding, Overhead};
pub use config::{
    AccessPort, Config, Counters, Door, Drift, GroupConfig, Ipv6Route, Networks6, PoolRoute,
    Services, SessionChange, SessionEntry, Shaper, Strangers, XdpMode,
};
pub use ebpf::fence_view::FenceView;
pub use error::DataplaneError;
pub use interfaces::devices::check_interfaces;
pub use interfaces::rps::spread_first_queue;
pub use interfaces::settings::{Bond, Interfaces, InterfacesSet, Joins, Link};
pub use interfaces::wireguard;
pub use kernel::fast_path::Forwarding;
pub use kernel::hotplug::{LinkEvents, LinkNews};
pub use kernel::policy::UnknownSource;
pub use kernel::repair::Mended;
pub use nat::{Mapping, MappingsAt};
pub use netfilter::conntrack::Flow;
pub use netfilter::conntrack::log::{PacketLog, Seen};
pub use netfilter::conntrack_limits::tracked_flows;
pub use netfilter::firewall::{FirewallText, Hits, RuleHits, firewall_text};
pub use qos::Shaped;
pub use routing::static_routes::{ELSEWHERE_TABLE, RoutesSet, StaticRoutes};
pub use routing::uplinks;
pub use sys::clock::boottime_now;
pub use sys::monitor::{Monitor, Taken};
pub use sys::ntp::clock_is_synchronised;
pub use sys::packet::{Adverts, PacketSocket, Received};
pub use sys::priority::raise_thread_priority;
pub use sys::rtnl::STATIC_ROUTE_PROTOCOL;
pub use sys::tool::{Tool, VTYSH};

use kernel::Kernel;
use model::firewall::{ClusterAccess, Firewall};
use model::{Ban, GroupId, PortId, Session, SessionId, Tick, UnixMs};
use simulated::Simulated;
use sys::mutex::lock;

/// The data plane of one node: a handle that may be shared between tasks.
#[derive(Debug)]
pub struct Dataplane {
    inner: Inner,
}

#[derive(Debug)]
enum Inner {
    Kernel(Box<Kernel>),
    Simulated(Box<Simulated>),
}

impl Dataplane {
    /// Loads the programs or takes over what a former process pinned, and attaches them.
    ///
    /// All fences of a fresh start are shut; after a restart they stand as they were. Must run in a
    /// tokio runtime, in the network namespace of the interfaces.
    ///
    /// # Errors
    /// [`DataplaneError`] names what is missing. What was attached by then stays, fences shut.
    pub async fn open(cfg: Config) -> Result<Self, DataplaneError> {
        let kernel = Kernel::open(cfg).await?;
        Ok(Self { inner: Inner::Kernel(Box::new(kernel)) })
    }

    /// Returns a data plane without a kernel, for development: it remembers and forwards nothing.
    #[must_use]
    pub fn simulated() -> Self {
        Self { inner: Inner::Simulated(Box::default()) }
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

    /// Shuts the fence of a group and removes its gateways and routes. Its sessions are the caller's.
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

    /// Makes these all the groups that this node has a port for, and names the subscribers of others.
    ///
    /// # Errors
    /// As [`put_group`](Self::put_group).
    pub async fn set_groups(
        &self,
        groups: &[GroupConfig],
        strangers: Strangers,
    ) -> Result<(), DataplaneError> {
        let there = match &self.inner {
            Inner::Kernel(k) => k.groups(),
            Inner::Simulated(s) => s.groups(),
        };
        // Those that are gone first: another group may have their pools.
        for id in there.into_iter().filter(|id| !groups.iter().any(|group| group.id == *id)) {
            self.remove_group(id).await?;
        }
        for group in groups {
            self.put_group(group).await?;
        }
        match &self.inner {
            Inner::Kernel(k) => k.set_strangers(strangers).await,
            Inner::Simulated(_) => Ok(()),
        }
    }

    /// Opens the fence of a group until a point of [`boottime_now`]: one map write.
    ///
    /// # Errors
    /// [`DataplaneError::UnknownGroup`], or the map's refusal.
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

    /// Returns until when the kernel's fence is open; zero for an unknown group.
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

    /// Whether packets of a session pass: it is programmed.
    #[must_use]
    pub fn is_open(&self, session: &Session) -> bool {
        let entry = SessionEntry::from(session);
        match &self.inner {
            Inner::Kernel(k) => k.is_open(&entry),
            Inner::Simulated(s) => s.counters(entry.id).is_some(),
        }
    }

    /// Compares the kernel with what is desired, repairs it, and returns what had to be repaired.
    ///
    /// # Errors
    /// [`DataplaneError`] when the kernel cannot be read or repaired.
    pub async fn reconcile(&self, desired: &[SessionEntry]) -> Result<Drift, DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.reconcile(desired).await,
            Inner::Simulated(s) => s.reconcile(desired),
        }
    }

    /// Makes these bans, and no others, those of the kernel; returns what had to be changed.
    ///
    /// What is banned is dropped on access and core ports, packet by packet: a flow that was there
    /// before ends too.
    ///
    /// # Errors
    /// [`DataplaneError`]; repeating the call completes what was left undone.
    pub fn set_bans(&self, bans: &[Ban]) -> Result<Drift, DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.set_bans(bans),
            Inner::Simulated(s) => Ok(s.set_bans(bans)),
        }
    }

    /// Makes these operators' rules, and no others, those of the kernel, as they are in force at that time: in one
    /// transaction, or not at all. What is the same already is left alone. Flows that have passed go on.
    ///
    /// # Errors
    /// [`DataplaneError`]; the former rules stay then.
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

    /// Lets subscribers reach these ports of this node, and no others, at their gateways.
    ///
    /// # Errors
    /// [`DataplaneError`]; repeating the call completes what was left undone.
    pub async fn set_services(&self, services: &Services) -> Result<(), DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.set_services(services).await,
            Inner::Simulated(_) => Ok(()),
        }
    }

    /// Asks the kernel whether it would take these rules, whatever the hour; changes nothing.
    ///
    /// # Errors
    /// [`DataplaneError::Tool`] with the words of nftables.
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

    /// Asks the kernel what each rule of the operators has matched.
    ///
    /// # Errors
    /// [`DataplaneError::Tool`] with the words of nftables.
    pub async fn rule_hits(&self) -> Result<RuleHits, DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) if k.is_tracked() => {
                Ok(RuleHits::read(&k.nft.counted_firewall().await?))
            }
            Inner::Kernel(_) | Inner::Simulated(_) => Ok(RuleHits::default()),
        }
    }

    /// Returns rules as this node writes them, and what stands beside them.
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

    /// Takes the sources of IPoE packets on the ports of a group that belong to no session where they
    /// were heard: each once, however much it sends, and a bounded number of them.
    ///
    /// They are noted while the fence of the group is open.
    ///
    /// # Errors
    /// [`DataplaneError`] when the kernel refuses to let go of them.
    pub fn take_unknown(&self, group: GroupId) -> Result<Vec<UnknownSource>, DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.take_unknown(group),
            Inner::Simulated(_) => Ok(Vec::new()),
        }
    }

    /// Returns the traffic of a session, base included; `None` when it is not programmed.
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

    /// Returns a number that grows when a session is programmed that may have been so before: its counters begin anew.
    #[must_use]
    pub fn counter_resets(&self) -> u64 {
        match &self.inner {
            Inner::Kernel(k) => lock(&k.table).returns,
            Inner::Simulated(s) => s.counter_resets(),
        }
    }

    /// Adds traffic of a session that other nodes carried; returns whether the session is programmed here.
    ///
    /// Packets that are counted at the same time are not lost. What is added survives a restart of the
    /// daemon, and adding it twice counts it twice: the caller has to know what it has added.
    #[must_use]
    pub fn raise_counters(&self, id: SessionId, by: Counters) -> bool {
        match &self.inner {
            Inner::Kernel(k) => k.raise_counters(id, by),
            Inner::Simulated(s) => s.raise_counters(id, by),
        }
    }

    /// Returns what holds a session to its rates; `None` for one that has none, or is not programmed.
    #[must_use]
    pub fn shaped(&self, id: SessionId) -> Option<Shaped> {
        match &self.inner {
            Inner::Kernel(k) => Shaped::of(lock(&k.table).get(id)?, k.cfg.shaper, k.htb),
            Inner::Simulated(s) => Shaped::of(&s.placed(id)?, Shaper::Policer, None),
        }
    }

    /// Returns how many packets the programs dropped, by reason.
    #[must_use]
    pub fn drops(&self) -> Vec<(&'static str, u64)> {
        match &self.inner {
            Inner::Kernel(k) => k.drops(),
            Inner::Simulated(_) => Vec::new(),
        }
    }

    /// Returns how many packets of subscribers went from port to port past the IP stack, up and down.
    #[must_use]
    pub fn fast_packets(&self) -> [u64; 2] {
        match &self.inner {
            Inner::Kernel(k) => lock(&k.maps).fast(),
            Inner::Simulated(_) => [0; 2],
        }
    }

    /// Returns a page of the IPv4 flows of this network namespace, in the kernel's own order: those that it tracks, then the ends of
    /// subscribers behind NAT that it does not, each with its latest far end. Passing over `offset` of them costs as much as reading them.
    ///
    /// # Errors
    /// [`DataplaneError`] with what the kernel says.
    pub async fn flows(&self, offset: usize, limit: usize) -> Result<Vec<Flow>, DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.flows(offset, limit).await,
            Inner::Simulated(_) => Ok(Vec::new()),
        }
    }

    /// Returns how many ends of subscribers behind NAT have a port, as counted some seconds ago.
    #[must_use]
    pub fn mappings_count(&self) -> u64 {
        match &self.inner {
            Inner::Kernel(k) => k.nat.count(),
            Inner::Simulated(_) => 0,
        }
    }

    /// Takes the mappings that began or changed since the last call, a bounded number of them: what the other nodes have to know before they
    /// take over.
    #[must_use]
    pub fn take_mappings(&self) -> Vec<Mapping> {
        match &self.inner {
            Inner::Kernel(k) => k.nat.take_told(),
            Inner::Simulated(_) => Vec::new(),
        }
    }

    /// Returns a part of all mappings of a group, and from where to read on; `None` after the last part.
    ///
    /// # Errors
    /// [`DataplaneError::Map`].
    pub fn mappings(
        &self,
        group: GroupId,
        from: MappingsAt,
    ) -> Result<(Vec<Mapping>, Option<MappingsAt>), DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.nat.page(Some(group), from),
            Inner::Simulated(_) => Ok((Vec::new(), None)),
        }
    }

    /// Puts mappings that another node has told.
    ///
    /// # Errors
    /// [`DataplaneError::Map`]; those before the refused one are there.
    pub fn learn_mappings(&self, told: &[Mapping]) -> Result<(), DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.nat.learn(told, |group| k.fence(group) > boottime_now()),
            Inner::Simulated(_) => Ok(()),
        }
    }

    /// Returns the sessions whose port block was full, with the packets that were dropped for it.
    #[must_use]
    pub fn refused_ports(&self) -> Vec<(SessionId, u64)> {
        match &self.inner {
            Inner::Kernel(k) => k.refused_ports(),
            Inner::Simulated(_) => Vec::new(),
        }
    }

    /// Returns what every access port carries, in octets; `None` when no port can be asked.
    #[must_use]
    pub fn access_mtu(&self) -> Option<u16> {
        match &self.inner {
            Inner::Kernel(k) => k.access_mtu(),
            Inner::Simulated(_) => None,
        }
    }

    /// Returns whether each configured interface is up with carrier; one that is gone has none.
    #[must_use]
    pub fn carrier(&self) -> Vec<(String, bool)> {
        match &self.inner {
            Inner::Kernel(k) => k.carrier(),
            Inner::Simulated(_) => Vec::new(),
        }
    }

    /// Returns whether interfaces were made anew, or bonds have changed, since the programs were attached.
    ///
    /// # Errors
    /// [`DataplaneError`]: an interface is missing, or subscribers cannot be served through it any more.
    pub async fn link_news(&self) -> Result<LinkNews, DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.link_news().await,
            Inner::Simulated(_) => Ok(LinkNews::Nothing),
        }
    }

    /// Attaches the programs to the interfaces as they are now. What led to those that were there before comes back with
    /// [`set_groups`](Self::set_groups) and [`reconcile`](Self::reconcile).
    ///
    /// # Errors
    /// [`DataplaneError`]; repeating the call completes what was left undone.
    pub async fn attach_links(&self) -> Result<(), DataplaneError> {
        match &self.inner {
            Inner::Kernel(k) => k.attach_links().await,
            Inner::Simulated(_) => Ok(()),
        }
    }

    /// Says whether frames with two tags begin with a service tag at a port whose setting does not; true when that is new. Sessions that are
    /// there follow at the next [`Dataplane::reconcile`].
    pub fn set_service_tag(&self, port: PortId, is_service: bool) -> bool {
        matches!(&self.inner, Inner::Kernel(k) if k.set_service_tag(port, is_service))
    }

    /// Hands what the first queues of the cards towards subscribers receive to all processors: PPPoE comes in no other.
    pub fn spread_reception(&self) {
        if let Inner::Kernel(k) = &self.inner {
            k.spread_reception();
        }
    }

    /// Lets go of the data plane and leaves it as it is in the kernel, for the next process.
    pub async fn close(self) {
        drop(self);
    }

    /// Takes out of the kernel all that [`open`](Self::open) and the other calls put there.
    ///
    /// # Errors
    /// The first failure, after everything was tried.
    pub async fn purge(self) -> Result<(), DataplaneError> {
        match self.inner {
            Inner::Kernel(k) => k.purge().await,
            Inner::Simulated(_) => Ok(()),
        }
    }
}
