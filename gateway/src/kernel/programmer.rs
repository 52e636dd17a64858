//! Keeps the kernel equal to the replicated state, on the owner and on every standby alike.

mod alias_members;

use crate::clock;
use crate::eligibility::{Fault, Fitness};
use crate::kernel::geoip;
use crate::resync::Recheck;
use crate::settings::{RUNNING, cluster_access, running, wanted_firewall};
use crate::subscribers::counters::last::LastCounts;
use crate::vpn::wireguard;
use alias_members::AliasMembers;
use api::types::zone::local;
use dataplane::{
    Counters, Dataplane, DataplaneError, Drift, GroupConfig, Ipv6Route, PoolRoute, Services,
    SessionChange, SessionEntry, Strangers,
};
use futures::FutureExt as _;
use model::firewall::{ClusterAccess, Firewall};
use model::{
    Ban, Collection, GroupId, GroupService, Pool, PortId, Revision, SessionId, Tick, UnixMs,
};
use raft_store::{Change, ChangeBatch, State, Store, span_under};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tracing::{Span, error, info, warn};

/// Batches applied to the kernel in one go when the log runs ahead.
const BATCHES_MAX: usize = 256;
/// Pause after the kernel refused something, before everything is compared anew.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The same while an interface is missing.
const INTERFACE_PAUSE: Duration = Duration::from_secs(5);
/// Pause before everything is compared anew for another reason.
const ANEW_PAUSE: Duration = Duration::from_millis(10);
/// Refusals in a row after which this node should own nothing: one may be a moment's shortage.
const REFUSALS_MAX: u32 = 3;
/// Time between two comparisons of the whole kernel state, and how many times as long as one takes: new sessions wait for it, and so does a
/// group that this node is to take over.
const AUDIT_INTERVAL: Duration = Duration::from_secs(60);
const AUDIT_RARITY: u32 = 500;
const AUDIT_INTERVAL_MAX: Duration = Duration::from_secs(15 * 60);
/// How soon this is done once more after the last group was taken over: its subscribers, and those of a group that follows, go
/// before.
const TAKEOVER_AUDIT: Duration = Duration::from_secs(2);
/// Octets of an Ethernet payload.
const MTU_IPOE: u16 = 1500;
/// A quarter of an hour.
const QUARTER_MS: u64 = 15 * 60 * 1000;

/// What the programmer needs of a data plane.
pub trait Plane: Send + Sync + 'static {
    /// See [`Dataplane::set_groups`].
    fn set_groups(
        &self,
        groups: &[GroupConfig],
        strangers: Strangers,
    ) -> impl Future<Output = Result<(), DataplaneError>> + Send;
    /// See [`Dataplane::apply`].
    fn apply(
        &self,
        changes: &[SessionChange],
    ) -> impl Future<Output = Result<(), DataplaneError>> + Send;
    /// See [`Dataplane::reconcile`].
    fn reconcile(
        &self,
        desired: &[SessionEntry],
    ) -> impl Future<Output = Result<Drift, DataplaneError>> + Send;
    /// See [`Dataplane::set_bans`].
    ///
    /// # Errors
    /// As there.
    fn set_bans(&self, bans: &[Ban]) -> Result<Drift, DataplaneError>;
    /// See [`Dataplane::counters`].
    fn counters(&self, id: SessionId) -> Option<Counters>;
    /// See [`Dataplane::set_services`].
    fn set_services(
        &self,
        services: &Services,
    ) -> impl Future<Output = Result<(), DataplaneError>> + Send;
    /// See [`Dataplane::set_firewall`].
    fn set_firewall(
        &self,
        firewall: &Firewall,
        cluster: &ClusterAccess,
        at: UnixMs,
    ) -> impl Future<Output = Result<(), DataplaneError>> + Send;
}

impl Plane for Dataplane {
    async fn set_groups(
        &self,
        groups: &[GroupConfig],
        strangers: Strangers,
    ) -> Result<(), DataplaneError> {
        Self::set_groups(self, groups, strangers).await
    }

    async fn apply(&self, changes: &[SessionChange]) -> Result<(), DataplaneError> {
        Self::apply(self, changes).await
    }

    async fn reconcile(&self, desired: &[SessionEntry]) -> Result<Drift, DataplaneError> {
        Self::reconcile(self, desired).await
    }

    fn set_bans(&self, bans: &[Ban]) -> Result<Drift, DataplaneError> {
        Self::set_bans(self, bans)
    }

    fn counters(&self, id: SessionId) -> Option<Counters> {
        Self::counters(self, id)
    }

    async fn set_services(&self, services: &Services) -> Result<(), DataplaneError> {
        Self::set_services(self, services).await
    }

    async fn set_firewall(
        &self,
        firewall: &Firewall,
        cluster: &ClusterAccess,
        at: UnixMs,
    ) -> Result<(), DataplaneError> {
        Self::set_firewall(self, firewall, cluster, at).await
    }
}

/// The operators' rules as the kernel has them.
#[derive(Default)]
struct InForce {
    /// When others are in force because of the time of day.
    until: Option<Tick>,
    /// Subscribers in the aliases, if there are any aliases.
    members: Option<AliasMembers>,
}

/// The groups as the kernel took them last. Taking them writes all rules anew, with counters at zero, and most changes of a pool, such as a
/// reservation, are nothing to the kernel.
type Taken = Option<(Vec<GroupConfig>, Strangers)>;

/// The programming side of a data node.
pub struct Programmer<P = Dataplane> {
    /// Replicated state.
    pub store: Store,
    /// The kernel.
    pub dataplane: Arc<P>,
    /// Which port serves which group, by name.
    pub ports: BTreeMap<String, Vec<PortId>>,
    /// Everything up to here is in the kernel.
    pub programmed: watch::Sender<Revision>,
    /// Differences found between kernel and state since the start.
    pub drift: watch::Sender<u64>,
    /// Told when the kernel refuses again and again, and when it has accepted everything.
    pub fitness: Fitness,
    /// Comparisons that operators ask for.
    pub recheck: Recheck,
    /// Told what a session had carried when the kernel forgets it.
    pub last: LastCounts,
}

impl<P: Plane> Programmer<P> {
    /// Runs until the store stops.
    pub async fn run(self) {
        let raft = self.store.status();
        let (mut refusals, mut taken, mut compared) = (0, None, 0);
        while raft.has_changed().is_ok() {
            let asked = self.recheck.asked();
            if std::mem::replace(&mut compared, asked) != asked {
                taken = None;
            }
            let followed = self.follow(asked, &mut refusals, &mut taken).await;
            if followed.is_err() {
                taken = None;
            }
            let pause = match followed {
                Ok(()) => ANEW_PAUSE,
                Err(error) if is_about_interface(&error) => {
                    // Who watches the interfaces says so, and asks for a comparison when they are back.
                    warn!(%error, "the kernel is not programmed");
                    INTERFACE_PAUSE
                }
                Err(error) => {
                    refusals += 1;
                    self.refused(&error, refusals);
                    RETRY_PAUSE
                }
            };
            tokio::select! {
                () = clock::until(Some(clock::now() + pause)) => {}
                () = self.recheck.asked_after(asked) => {}
            }
        }
    }

    fn refused(&self, error: &DataplaneError, refusals: u32) {
        error!(%error, label = error.label(), refusals, "the kernel refused the replicated state; comparing anew");
        let words = || format!("its kernel refuses the replicated state: {error}");
        if refusals >= REFUSALS_MAX && self.fitness.set(Fault::Kernel, Some(words())) {
            error!(event = "TANDEM-KERNEL-REFUSES", %error, label = error.label(), refusals, "the kernel refuses the replicated state; this node owns no group while it lasts");
        }
    }

    /// The kernel holds everything up to the state that was compared.
    fn accepted(&self, refusals: &mut u32) {
        *refusals = 0;
        if self.fitness.set(Fault::Kernel, None) {
            info!(event = "TANDEM-KERNEL-ACCEPTS", "the kernel holds the replicated state again");
        }
    }

    /// Compares once, then follows the change feed until something fails or the feed has a gap.
    async fn follow(
        &self,
        asked: u64,
        refusals: &mut u32,
        taken: &mut Taken,
    ) -> Result<(), DataplaneError> {
        let state = self.store.state();
        let mut firewall = self.set_firewall(&state).await?;
        self.set_groups(&state, taken).await?;
        let mut audit_by = self.audit(&state).await?;
        self.recheck.complete(asked);
        self.programmed.send_replace(state.applied());
        self.accepted(refusals);
        let Ok(mut feed) = self.store.changes(state.applied()) else { return Ok(()) };
        // It would keep every session as it was then.
        drop(state);
        let mut audit_at = audit_by;
        loop {
            let first = tokio::select! {
                batch = feed.next() => batch,
                () = clock::until(firewall.until) => {
                    firewall = self.set_firewall(&self.store.state()).await?;
                    continue;
                }
                () = self.recheck.wanted() => return Ok(()),
                () = clock::until(Some(audit_at)) => {
                    // The feed may lag behind the state; equal revisions make the comparison exact.
                    let state = self.store.state();
                    if *self.programmed.borrow() != state.applied() {
                        // On a busy node they may never be equal; a new start compares as exactly.
                        return Ok(());
                    }
                    audit_by = self.audit(&state).await?;
                    audit_at = audit_by;
                    continue;
                }
            };
            let Ok(first) = first else {
                warn!("the change feed was compacted; comparing the kernel with the whole state");
                return Ok(());
            };
            let mut batches = vec![first];
            while batches.len() < BATCHES_MAX {
                match feed.next().now_or_never() {
                    Some(Ok(batch)) => batches.push(batch),
                    Some(Err(_)) => return Ok(()),
                    None => break,
                }
            }
            // New members before their sessions: what a subscriber sends first must meet the rules that are for it. Former ones after theirs:
            // until then the rules are for them.
            let members = firewall.members.as_ref();
            let (mut before, mut after) = (false, false);
            for change in batches.iter().flat_map(|b| &b.changes) {
                let is_member = members.is_some_and(|m| m.differ_by(change));
                let is_down = matches!(change, Change::SessionDown { .. });
                before |= is_about_firewall(change) || (is_member && !is_down);
                after |= is_member && is_down;
            }
            if before {
                firewall = self.set_firewall(&self.store.state()).await?;
            }
            self.apply(&batches, taken).await?;
            if after && !before {
                firewall = self.set_firewall(&self.store.state()).await?;
            }
            let me = self.store.status().borrow().node;
            let is_taken =
                |c: &Change| matches!(c, Change::OwnerChanged { owner, .. } if *owner == me);
            if batches.iter().flat_map(|b| &b.changes).any(is_taken) {
                audit_at = audit_by.min(clock::now() + TAKEOVER_AUDIT);
            }
        }
    }

    async fn set_groups(&self, state: &State, taken: &mut Taken) -> Result<(), DataplaneError> {
        let wanted = (group_configs(state, &self.ports), strangers(state, &self.ports));
        if taken.as_ref() != Some(&wanted) {
            self.dataplane.set_groups(&wanted.0, wanted.1.clone()).await?;
            *taken = Some(wanted);
        }
        Ok(())
    }

    /// Brings the operators' rules into the kernel as they are in force now, and opens the services of the node to subscribers.
    async fn set_firewall(&self, state: &State) -> Result<InForce, DataplaneError> {
        let config = &running(state).config;
        let services =
            Services { ports: config.served_ports(), tunnels: wireguard::door(&config.vpn, state) };
        self.dataplane.set_services(&services).await?;
        let mut firewall = match wanted_firewall(state) {
            Ok(firewall) => firewall,
            Err(error) => {
                error!(event = "TANDEM-FIREWALL-UNREADABLE", %error, "the firewall rules cannot be read; the kernel keeps those that it has");
                return Ok(InForce::default());
            }
        };
        let members = (!firewall.sets.is_empty()).then(|| AliasMembers::of(state));
        geoip::fill(&mut firewall, config.firewall.countries_file()).await;
        // Schedules are those of the place.
        let (now, zone) = (self.store.now(), &config.system.timezone);
        let here = local(zone, now);
        self.dataplane.set_firewall(&firewall, &cluster_access(state), here).await?;
        let schedules = firewall.rules.iter().filter_map(|rule| rule.schedule.as_ref());
        let next = schedules.filter_map(|schedule| schedule.next_change(here)).min();
        let wait_ms = next.map(|at| at.0.saturating_sub(here.0));
        // Clocks are put forward and back at a full quarter of an hour.
        let quarter_ms = QUARTER_MS - now.0 % QUARTER_MS;
        let wait_ms = wait_ms.map(|ms| if zone.is_empty() { ms } else { ms.min(quarter_ms) });
        let until = wait_ms.map(|ms| clock::now() + Duration::from_millis(ms));
        Ok(InForce { until, members })
    }

    async fn apply(
        &self,
        batches: &[Arc<ChangeBatch>],
        taken: &mut Taken,
    ) -> Result<(), DataplaneError> {
        let Some(last) = batches.last() else { return Ok(()) };
        // They end when the kernel has everything.
        let _spans: Vec<Span> = batches.iter().map(|b| self.span(b)).collect();
        let mut sessions = Vec::new();
        let (mut settings, mut bans) = (false, false);
        for change in batches.iter().flat_map(|b| &b.changes) {
            match change {
                Change::SessionUp(s) | Change::SessionChanged(s) => {
                    sessions.push(SessionChange::of(s));
                }
                Change::SessionDown { session, .. } => {
                    let total = self.dataplane.counters(session.id).unwrap_or_default();
                    self.last.note(session.id, total, true);
                    sessions.push(SessionChange::Remove(SessionEntry::from(session.as_ref())));
                }
                Change::GroupChanged(_) | Change::PoolChanged(_) | Change::ClusterChanged => {
                    settings = true
                }
                Change::BanChanged(_) => bans = true,
                Change::OwnerChanged { .. }
                | Change::NodeChanged(_)
                | Change::SubscriberChanged(_)
                | Change::ApiUserChanged(_)
                | Change::DocumentPut { .. }
                | Change::DocumentDeleted { .. } => {}
            }
        }
        if settings {
            self.set_groups(&self.store.state(), taken).await?;
        }
        if !sessions.is_empty() {
            self.dataplane.apply(&sessions).await?;
        }
        if bans {
            self.set_bans(&self.store.state())?;
        }
        self.programmed.send_replace(last.revision);
        Ok(())
    }

    /// The span of what the kernel is told for a batch; none without a trace.
    fn span(&self, batch: &ChangeBatch) -> Span {
        let Some(trace) = batch.trace.as_deref() else { return Span::none() };
        let told = |change: &Change| {
            let settings = matches!(
                change,
                Change::GroupChanged(_)
                    | Change::PoolChanged(_)
                    | Change::ClusterChanged
                    | Change::BanChanged(_)
            );
            settings || change.session().is_some()
        };
        let trace = Some(trace).filter(|_| batch.changes.iter().any(told));
        let node = self.store.status().borrow().node.0;
        span_under!(trace, "kernel.program", node, revision = batch.revision.0)
    }

    /// All of them each time: which of two bans around an address counts depends on both.
    fn set_bans(&self, state: &State) -> Result<Drift, DataplaneError> {
        let bans: Vec<Ban> = state.bans().collect();
        self.dataplane.set_bans(&bans)
    }

    /// Makes the kernel equal to `state`, and returns when that is to be done again.
    async fn audit(&self, state: &State) -> Result<Tick, DataplaneError> {
        let begun = clock::now();
        let ours: BTreeSet<GroupId> =
            state.groups().filter(|g| self.ports.contains_key(&g.name)).map(|g| g.id).collect();
        let desired: Vec<SessionEntry> = state
            .sessions()
            .filter(|s| ours.contains(&s.group) && s.attachment.is_known())
            .map(|s| SessionEntry::from(s.as_ref()))
            .collect();
        let drift = self.dataplane.reconcile(&desired).await?.plus(self.set_bans(state)?);
        let total = drift.missing + drift.stale + drift.changed;
        if total > 0 {
            info!(
                missing = drift.missing,
                stale = drift.stale,
                changed = drift.changed,
                "kernel repaired"
            );
            self.drift.send_modify(|n| *n += total);
        }
        let now = clock::now();
        let pause = now.since(begun) * AUDIT_RARITY;
        Ok(now + pause.clamp(AUDIT_INTERVAL, AUDIT_INTERVAL_MAX))
    }
}

fn is_about_interface(error: &DataplaneError) -> bool {
    matches!(error, DataplaneError::InterfaceMissing { .. } | DataplaneError::InterfaceAnew { .. })
}

/// Rules stand in the configuration, and members are never kept from each other.
fn is_about_firewall(change: &Change) -> bool {
    match change {
        Change::DocumentPut { collection, key } => {
            *collection == Collection::Config && **key == *RUNNING
        }
        Change::NodeChanged(_) => true,
        Change::SessionUp(_)
        | Change::SessionChanged(_)
        | Change::SessionDown { .. }
        | Change::GroupChanged(_)
        | Change::OwnerChanged { .. }
        | Change::PoolChanged(_)
        | Change::SubscriberChanged(_)
        | Change::ApiUserChanged(_)
        | Change::ClusterChanged
        | Change::DocumentDeleted { .. }
        | Change::BanChanged(_) => false,
    }
}

/// What the kernel must know of each group that has a port on this node.
fn group_configs(state: &State, ports: &BTreeMap<String, Vec<PortId>>) -> Vec<GroupConfig> {
    let mut configs = Vec::new();
    for group in state.groups() {
        let Some(ports) = ports.get(&group.name) else { continue };
        let Some(port) = ports.first() else { continue };
        let pools: Vec<_> = state.pools().filter(|p| p.group == group.id).collect();
        configs.push(GroupConfig {
            id: group.id,
            vmac: group.virtual_mac(),
            core_address: group.core_address,
            core_prefix_len: group.core_prefix_len,
            ports: ports.clone(),
            gateways: pools.iter().filter_map(|p| p.own_gateway()).collect(),
            pools: pools
                .iter()
                .filter_map(|p| {
                    Some(PoolRoute {
                        network: p.network()?.address(),
                        prefix_len: p.prefix_len,
                        port: *port,
                        mtu: mtu_of(p),
                        nat: p.nat.clone(),
                    })
                })
                .collect(),
            ipv6: pools.iter().flat_map(|p| ipv6_routes(p, *port)).collect(),
        });
    }
    configs
}

/// Where the subscribers of all other groups come from.
fn strangers(state: &State, ports: &BTreeMap<String, Vec<PortId>>) -> Strangers {
    let is_served = |id| state.group(id).is_some_and(|group| ports.contains_key(&group.name));
    let pools = || state.pools().filter(|pool| !is_served(pool.group));
    Strangers {
        networks: pools().filter_map(Pool::network).collect(),
        public: pools().filter_map(|pool| Some(pool.nat.as_ref()?.public)).collect(),
        networks6: pools()
            .filter_map(|pool| pool.ipv6.as_ref())
            .flat_map(|v6| v6.networks())
            .collect(),
    }
}

fn mtu_of(pool: &Pool) -> u16 {
    match pool.service {
        GroupService::Pppoe => PoolRoute::MTU_PPPOE,
        GroupService::Dhcp => MTU_IPOE,
    }
}

fn ipv6_routes(pool: &Pool, port: PortId) -> Vec<Ipv6Route> {
    let ipv6 = pool.ipv6.as_ref().and_then(|ipv6| Some((ipv6, ipv6.router()?)));
    let Some((ipv6, router)) = ipv6 else { return Vec::new() };
    let mtu = mtu_of(pool);
    ipv6.networks().map(|network| Ipv6Route { network, router, port, mtu }).collect()
}

#[cfg(test)]
mod tests;
