//! Programs the replicated state into the kernel, on the active node and on every standby.
//!
//! The *programmer* is the task that does so. A *resync* installs the whole state, and an *audit* compares the kernel's
//! sessions and bans with the state and repairs the differences. A *revision* is the index of a Raft log entry. A
//! *fault* makes this node ineligible to take over a *group*, the unit of failover.
//!
//! An *alias* is a named set of addresses in the firewall rules, and may have subscribers as members. The *walled
//! garden* is the few destinations that a restricted subscriber can reach. A *shared limit* is a rate limit for several
//! sessions together.

mod alias_members;
mod limit_groups;
mod plane;
mod resolvers;
mod shared_limits;

use crate::kernel::geoip;
use crate::kernel::redirect::RedirectServer;
use alias_members::AliasMembers;
use config::{Configuration, SnmpConfig, UplinkGatewayConfig, zone};
use context::clock;
use context::eligibility::{Eligibility, Fault};
use context::resync::Resync;
use context::settings::{RUNNING, cluster_access, running, wanted_firewall};
use dataplane::{
    Dataplane, DataplaneError, Drift, GroupConfig, InsideSettings, Ipv6Route, NasAddress,
    PoolRoute, RemoteSubscribers, Services, SessionChange, SessionEntry, WalledGarden,
};
use futures::FutureExt as _;
use model::{Ban, Collection, GroupId, GroupService, Pool, PortId, Revision, Tick};
pub use plane::Plane;
use raft_store::{Change, ChangeBatch, State, Store, span_under};
use resolvers::Resolvers;
use services::vpn::wireguard;
use shared_limits::InstalledLimits;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use subscribers::counters::last::LastCounts;
use tokio::sync::watch;
use tracing::{Span, error, info, warn};

/// Maximum number of change batches applied to the kernel at once.
const BATCHES_MAX: usize = 256;
/// Delay before a full resync after a kernel error.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Delay before a full resync while an interface is missing.
const INTERFACE_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Delay before a full resync for any other reason.
const RESYNC_DELAY: Duration = Duration::from_millis(10);
/// Consecutive kernel errors that make the node ineligible. A single error may be a transient shortage.
const REFUSALS_MAX: u32 = 3;
/// Minimum interval between full audits of the kernel state. The interval is also at least `AUDIT_COST_FACTOR` times an
/// audit's duration, because new sessions and takeovers wait for the audit.
const AUDIT_INTERVAL: Duration = Duration::from_secs(60);
const AUDIT_COST_FACTOR: u32 = 500;
const AUDIT_INTERVAL_MAX: Duration = Duration::from_secs(15 * 60);
/// Delay of the extra audit after a takeover, so that its subscribers and any further takeover are handled first.
const TAKEOVER_AUDIT_DELAY: Duration = Duration::from_secs(2);
/// Ethernet payload size in bytes.
const MTU_IPOE: u16 = 1500;
/// A quarter of an hour.
const QUARTER_MS: u64 = 15 * 60 * 1000;

/// State of the installed firewall rules.
#[derive(Default)]
struct InstalledFirewall {
    /// When a schedule next changes the active rules.
    until: Option<Tick>,
    /// Subscribers that are alias members, if any aliases exist.
    members: Option<AliasMembers>,
    /// The DNS servers that the rules keep reachable.
    resolvers: Resolvers,
}

/// The group configuration last installed. Reinstalling rewrites all rules and resets their counters, and most pool
/// changes (a reservation, for example) do not affect the kernel.
type InstalledGroups = Option<(Vec<GroupConfig>, RemoteSubscribers)>;

/// The task that programs a data node's kernel.
pub struct Programmer<P = Dataplane> {
    /// Replicated state.
    pub store: Store,
    /// The data plane.
    pub dataplane: Arc<P>,
    /// Access ports by group name.
    pub ports: BTreeMap<String, Vec<PortId>>,
    /// The revision up to which the kernel is programmed.
    pub programmed: watch::Sender<Revision>,
    /// Number of differences between kernel and state found since startup.
    pub drift: watch::Sender<u64>,
    /// Gets a fault after repeated kernel errors, and while the firewall rules are unreadable.
    pub eligibility: Eligibility,
    /// Resync requests.
    pub resync: Resync,
    /// Receives a session's final counters before the session is removed from the kernel.
    pub last: LastCounts,
    /// The walled garden's HTTP server.
    pub redirect: RedirectServer,
}

impl<P: Plane> Programmer<P> {
    /// Runs until the store stops. Each pass of the loop is one resync, followed by the changes after it.
    pub async fn run(self) {
        let raft = self.store.status();
        let mut refusals = 0;
        let mut installed = None;
        let mut last_request = 0;
        // The firewall's state outlives a resync, which must still find the sessions whose filters have changed.
        let mut firewall = InstalledFirewall::default();
        while raft.has_changed().is_ok() {
            // The sequence number of the newest request for a resync.
            let requested = self.resync.requested();
            // After a request or an error the kernel may differ from what was installed, so the groups are rewritten.
            if requested != last_request {
                last_request = requested;
                installed = None;
            }
            let followed =
                self.follow(requested, &mut refusals, &mut firewall, &mut installed).await;
            if followed.is_err() {
                installed = None;
            }

            let pause = match followed {
                Ok(()) => RESYNC_DELAY,
                Err(error) if is_interface_error(&error) => {
                    // This is no refusal by the kernel, so it is not counted. The link monitor raises the fault, and
                    // requests a resync when the interface is back.
                    warn!(%error, "the kernel is not programmed");
                    INTERFACE_RETRY_DELAY
                }
                Err(error) => {
                    refusals += 1;
                    self.on_error(&error, refusals);
                    RETRY_DELAY
                }
            };
            tokio::select! {
                () = clock::until(Some(clock::now() + pause)) => {}
                () = self.resync.requested_after(requested) => {}
            }
        }
    }

    fn on_error(&self, error: &DataplaneError, refusals: u32) {
        error!(%error, label = error.label(), refusals, "the kernel rejected the replicated state; resyncing");
        if refusals < REFUSALS_MAX {
            return;
        }
        let description = format!("its kernel refuses the replicated state: {error}");
        if self.eligibility.set(Fault::Kernel, Some(description)) {
            error!(event = "TANDEM-KERNEL-REFUSES", %error, label = error.label(), refusals, "the kernel keeps rejecting the replicated state; this node is ineligible until it recovers");
        }
    }

    /// Clears the error count and the fault after a successful resync.
    fn on_success(&self, refusals: &mut u32) {
        *refusals = 0;
        if self.eligibility.set(Fault::Kernel, None) {
            info!(
                event = "TANDEM-KERNEL-ACCEPTS",
                "the kernel is in sync with the replicated state again"
            );
        }
    }

    /// Runs a full resync, then follows the change feed. Returns `Ok` when another resync is needed: after a request, a
    /// gap in the feed, or when an audit cannot be done in place. `requested` is the request that this resync
    /// satisfies.
    async fn follow(
        &self,
        requested: u64,
        refusals: &mut u32,
        firewall: &mut InstalledFirewall,
        installed: &mut InstalledGroups,
    ) -> Result<(), DataplaneError> {
        let state = self.store.state();
        // The limits, rules and groups come first, so that they apply to a session's first packet. The audit then
        // installs the sessions.
        let mut limits = InstalledLimits::install(&*self.dataplane, &state)?;
        self.update_firewall(&state, firewall, &limits).await?;
        self.set_groups(&state, installed).await?;
        let mut audit_by = self.audit(&state, &limits).await?;
        self.resync.complete(requested);
        // Takeovers and the replies to new subscribers wait for `programmed` to reach their revision.
        self.programmed.send_replace(state.applied());
        self.on_success(refusals);

        // The changes since `state` may have been compacted during the resync.
        let Ok(mut feed) = self.store.changes(state.applied()) else { return Ok(()) };
        // Holding the snapshot would keep old versions of all sessions in memory.
        drop(state);
        // A takeover brings the next audit forward, but never postpones it beyond `audit_by`.
        let mut audit_at = audit_by;
        loop {
            let first = tokio::select! {
                batch = feed.next() => batch,
                // A schedule switches a rule on or off. `None` waits forever.
                () = clock::until(firewall.until) => {
                    self.update_firewall(&self.store.state(), firewall, &limits).await?;
                    continue;
                }
                () = self.resync.pending() => return Ok(()),
                () = clock::until(Some(audit_at)) => {
                    // The feed may lag behind the state, and an audit is exact only at equal revisions.
                    let state = self.store.state();
                    if *self.programmed.borrow() != state.applied() {
                        // On a busy node they may never be equal. Restarting with a full resync is just as exact.
                        return Ok(());
                    }
                    audit_by = self.audit(&state, &limits).await?;
                    audit_at = audit_by;
                    continue;
                }
            };
            let Ok(first) = first else {
                warn!("the change feed was compacted; running a full resync");
                return Ok(());
            };

            // Batches that are already waiting go into the kernel together with the first.
            let mut batches = vec![first];
            while batches.len() < BATCHES_MAX {
                match feed.next().now_or_never() {
                    Some(Ok(batch)) => batches.push(batch),
                    // The feed has a gap. The resync covers the batches collected so far.
                    Some(Err(_)) => return Ok(()),
                    None => break,
                }
            }
            self.apply_with_rules(&batches, firewall, installed, &mut limits).await?;

            // After a takeover this kernel carries the group's traffic, so any difference should be found soon.
            let me = self.store.status().borrow().node;
            let has_taken_over = batches
                .iter()
                .flat_map(|b| &b.changes)
                .any(|change| matches!(change, Change::OwnerChanged { owner, .. } if *owner == me));
            if has_taken_over {
                audit_at = audit_by.min(clock::now() + TAKEOVER_AUDIT_DELAY);
            }
        }
    }

    /// Applies batches, and the firewall changes that they cause.
    async fn apply_with_rules(
        &self,
        batches: &[Arc<ChangeBatch>],
        firewall: &mut InstalledFirewall,
        installed: &mut InstalledGroups,
        limits: &mut InstalledLimits,
    ) -> Result<(), DataplaneError> {
        // Add alias members before their sessions, so that the first packet already matches their rules. Remove
        // members after their sessions, so that the rules apply until the end.
        let members = firewall.members.as_ref();
        let mut before = false;
        let mut after = false;
        for change in batches.iter().flat_map(|b| &b.changes) {
            let is_member = members.is_some_and(|m| m.changed_by(change));
            let is_down = matches!(change, Change::SessionDown { .. });
            before |= affects_firewall(change) || (is_member && !is_down);
            before |= firewall.resolvers.grow_by(change);
            after |= is_member && is_down;
        }
        if before {
            self.update_firewall(&self.store.state(), firewall, limits).await?;
        }
        self.apply(batches, installed, limits).await?;
        if after && !before {
            self.update_firewall(&self.store.state(), firewall, limits).await?;
        }
        Ok(())
    }

    /// Installs the rules of `state`, and has them judge the open flows of sessions whose filters have changed.
    async fn update_firewall(
        &self,
        state: &State,
        firewall: &mut InstalledFirewall,
        limits: &InstalledLimits,
    ) -> Result<(), DataplaneError> {
        // A session that exchanges a blocking alias for the walled garden must not be free in between.
        let restricted = firewall.members.iter().flat_map(|members| members.restricted_in(state));
        let restricted: Vec<_> = restricted.map(|session| limits.change(session)).collect();
        if !restricted.is_empty() {
            self.dataplane.apply(&restricted).await?;
        }
        let new = self.set_firewall(state).await?;
        if let (Some(old_members), Some(new_members)) = (&firewall.members, &new.members) {
            let refiltered = new_members.refiltered_since(old_members, state);
            if !refiltered.is_empty() {
                self.dataplane.recheck_flows(refiltered).await?;
            }
        }
        *firewall = new;
        Ok(())
    }

    async fn set_groups(
        &self,
        state: &State,
        installed: &mut InstalledGroups,
    ) -> Result<(), DataplaneError> {
        let desired = (group_configs(state, &self.ports), foreign_networks(state, &self.ports));
        if installed.as_ref() != Some(&desired) {
            self.dataplane.set_groups(&desired.0, desired.1.clone()).await?;
            *installed = Some(desired);
        }
        Ok(())
    }

    /// Installs the currently active firewall rules and opens the node's service ports to subscribers. Unreadable rules
    /// are no error, because a retry would not help. They raise a fault instead.
    async fn set_firewall(&self, state: &State) -> Result<InstalledFirewall, DataplaneError> {
        let config = &running(state).config;
        let resolvers = Resolvers::of(state);
        let [allowed, mut dns_servers] = config.walled_garden.networks();
        let mut pool_servers = Vec::new();
        if dns_servers.is_empty() {
            dns_servers = resolvers.networks();
            pool_servers = resolvers::of_pools(state);
        }
        // The NAS address, which RADIUS requests can be sent from, is IPv4, so only IPv4 servers matter.
        let (tunnel_servers, servers) = config
            .radius
            .hosts()
            .filter_map(|host| match host {
                IpAddr::V4(address) => Some(address),
                IpAddr::V6(_) => None,
            })
            .partition(|host| config.vpn.reaches(IpAddr::V4(*host)));
        let services = Services {
            ports: config.served_ports(),
            walled_garden: WalledGarden {
                allowed,
                dns_servers,
                pool_servers,
                redirect_port: self.redirect.port(&self.store).await,
            },
            nas: config.radius.nas_address().map(|address| NasAddress {
                address,
                servers,
                tunnel_servers,
            }),
            inside: inside_settings(config, &resolvers),
            tunnels: wireguard::endpoint(&config.vpn, state),
            proxy: config.proxy.served_address().map(|address| dataplane::ProxyEndpoint {
                address,
                tcp_ports: config.proxy.ports(false),
                udp_ports: config.proxy.ports(true),
            }),
            lns: subscribers::access::lns_endpoint(state),
            inspected: config.ids.inspected(),
            snmp: snmp_access(&config.snmp, state),
        };
        self.dataplane.set_services(&services).await?;

        let mut firewall = match wanted_firewall(state) {
            Ok(firewall) => firewall,
            Err(error) => {
                // A newer build may have written the rules. The kernel's rules stay outdated, or absent after a reboot,
                // so this node would forward traffic that should be blocked. The fault keeps it from forwarding.
                let why = "this build cannot read the firewall rules: upgrade this node";
                if self.eligibility.set(Fault::Firewall, Some(why.to_owned())) {
                    error!(
                        event = "TANDEM-FIREWALL-UNREADABLE",
                        ?error,
                        "cannot parse the firewall rules; this node forwards for no group until it is upgraded"
                    );
                }
                return Ok(InstalledFirewall { resolvers, ..InstalledFirewall::default() });
            }
        };
        // Subscribers can be members only of aliases, so without any the sessions need not be tracked.
        let members = if firewall.sets.is_empty() { None } else { Some(AliasMembers::of(state)) };
        geoip::fill(&mut firewall, config.firewall.countries_file()).await;
        // Schedules use local time.
        let now = self.store.now();
        let timezone = &config.system.timezone;
        let local_time = zone::local(timezone, now);
        // `cluster_access` has the members' addresses and ports, which no rule may block.
        self.dataplane.set_firewall(&firewall, &cluster_access(state), local_time).await?;
        self.eligibility.set(Fault::Firewall, None);

        let schedules = firewall.rules.iter().filter_map(|rule| rule.schedule.as_ref());
        let next = schedules.filter_map(|schedule| schedule.next_change(local_time)).min();
        let Some(next) = next else {
            return Ok(InstalledFirewall { until: None, members, resolvers });
        };
        let mut wait_ms = next.0.saturating_sub(local_time.0);
        // Local time jumps when daylight saving time begins or ends, which would make the wait wrong. That happens on a
        // quarter hour, so the wait ends at the next one. An empty time zone is UTC, which never jumps.
        if !timezone.is_empty() {
            wait_ms = wait_ms.min(QUARTER_MS - now.0 % QUARTER_MS);
        }
        let until = Some(clock::now() + Duration::from_millis(wait_ms));
        Ok(InstalledFirewall { until, members, resolvers })
    }

    /// Programs the sessions, groups, shared limits and bans that the batches change.
    async fn apply(
        &self,
        batches: &[Arc<ChangeBatch>],
        installed: &mut InstalledGroups,
        limits: &mut InstalledLimits,
    ) -> Result<(), DataplaneError> {
        let Some(last) = batches.last() else { return Ok(()) };
        // The spans end when all batches are in the kernel.
        let _spans: Vec<Span> = batches.iter().map(|b| self.span(b)).collect();
        let mut sessions = Vec::new();
        let mut settings = false;
        let mut bans = false;
        for change in batches.iter().flat_map(|b| &b.changes) {
            match change {
                Change::SessionUp(s) | Change::SessionChanged(s) => {
                    sessions.push(limits.change(s));
                }
                Change::SessionDown { session, .. } => {
                    // The counters disappear with the kernel's entry, and accounting needs their final values. `true`
                    // marks them as read from this kernel at the removal.
                    let total = self.dataplane.counters(session.id).unwrap_or_default();
                    self.last.record(session.id, total, true);
                    sessions.push(SessionChange::Remove(SessionEntry::from(session.as_ref())));
                }
                Change::GroupChanged(_) | Change::PoolChanged(_) | Change::ClusterChanged => {
                    settings = true
                }
                Change::BanChanged(_) => bans = true,
                // A standby is programmed like the active node, so a new owner changes no session. The caller handles
                // the changes that affect the firewall.
                Change::OwnerChanged { .. }
                | Change::NodeChanged(_)
                | Change::SubscriberChanged(_)
                | Change::ApiUserChanged(_)
                | Change::DocumentPut { .. }
                | Change::DocumentDeleted { .. } => {}
            }
        }

        // Groups come first, because a session may belong to a group or pool of the same batches.
        if settings {
            self.set_groups(&self.store.state(), installed).await?;
        }
        if !sessions.is_empty() {
            self.dataplane.apply(&sessions).await?;
        }
        let changes = batches.iter().flat_map(|b| &b.changes);
        limits.follow_members(&*self.dataplane, changes, &self.store.state())?;
        // The shared limits are part of the configuration.
        if batches.iter().flat_map(|b| &b.changes).any(is_commit) {
            limits.update(&*self.dataplane, &self.store.state(), last.revision).await?;
        }
        if bans {
            self.set_bans(&self.store.state())?;
        }
        // This comes last, because takeovers and the replies to new subscribers wait for it.
        self.programmed.send_replace(last.revision);
        Ok(())
    }

    /// Returns the tracing span for programming a batch; disabled if the batch has no trace.
    fn span(&self, batch: &ChangeBatch) -> Span {
        let Some(trace) = batch.trace.as_deref() else { return Span::none() };
        let trace = if batch.changes.iter().any(affects_kernel) { Some(trace) } else { None };
        let node = self.store.status().borrow().node.0;
        span_under!(trace, "kernel.program", node, revision = batch.revision.0)
    }

    /// Installs the full ban list, because overlapping bans affect each other.
    fn set_bans(&self, state: &State) -> Result<Drift, DataplaneError> {
        let bans: Vec<Ban> = state.bans().collect();
        self.dataplane.set_bans(&bans)
    }

    /// Reconciles the kernel with `state`. Returns when the next audit is due.
    async fn audit(&self, state: &State, limits: &InstalledLimits) -> Result<Tick, DataplaneError> {
        let begun = clock::now();
        let ours: BTreeSet<GroupId> =
            state.groups().filter(|g| self.ports.contains_key(&g.name)).map(|g| g.id).collect();
        let desired: Vec<SessionEntry> = state
            .sessions()
            .filter(|s| ours.contains(&s.group) && s.attachment.is_known())
            .map(|s| limits.entry(s))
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
        let pause = now.since(begun) * AUDIT_COST_FACTOR;
        Ok(now + pause.clamp(AUDIT_INTERVAL, AUDIT_INTERVAL_MAX))
    }
}

fn is_interface_error(error: &DataplaneError) -> bool {
    matches!(
        error,
        DataplaneError::InterfaceMissing { .. } | DataplaneError::InterfaceRecreated { .. }
    )
}

/// Returns the settings that close inside networks to subscribers, or open them.
fn inside_settings(config: &Configuration, resolvers: &Resolvers) -> InsideSettings {
    let mut uplinks = BTreeSet::new();
    for gateway in config.uplinks.gateways.values() {
        if gateway.interface != UplinkGatewayConfig::CORE {
            uplinks.insert(gateway.interface.clone());
        }
    }
    InsideSettings {
        servers: config.server_addresses(),
        radius: config.radius_sockets(),
        nat_exempt: config.firewall.nat_exempt_networks().into_iter().map(Into::into).collect(),
        resolvers: resolvers.networks(),
        uplinks,
        is_logged: config.firewall.block_logging,
    }
}

/// Returns the hosts that may reach the SNMP agents, or `None` if those are disabled.
fn snmp_access(config: &SnmpConfig, state: &State) -> Option<dataplane::SnmpAccess> {
    if !config.enabled {
        return None;
    }
    let data_nodes = state.nodes().filter(|node| node.role == model::NodeRole::Data);
    Some(dataplane::SnmpAccess {
        agents: data_nodes.map(|node| node.raft_addr.ip()).collect(),
        port: SnmpConfig::PORT,
        allowed: config.allowed_networks(),
    })
}

/// Returns whether a change affects a session, group, pool or ban in the kernel.
fn affects_kernel(change: &Change) -> bool {
    let is_setting = matches!(
        change,
        Change::GroupChanged(_)
            | Change::PoolChanged(_)
            | Change::ClusterChanged
            | Change::BanChanged(_)
    );
    is_setting || change.session().is_some()
}

/// Returns whether a change replaces the running configuration.
fn is_commit(change: &Change) -> bool {
    matches!(change, Change::DocumentPut { collection: Collection::Config, key } if **key == *RUNNING)
}

/// Returns whether a change affects the firewall. Rules come from the configuration, and traffic between members is
/// always allowed.
fn affects_firewall(change: &Change) -> bool {
    match change {
        Change::DocumentPut { .. } => is_commit(change),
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

/// Returns the data plane configuration of each group that has a port on this node.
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
                .flat_map(|p| {
                    p.networks().map(|network| PoolRoute {
                        network: network.address(),
                        prefix_len: network.prefix_len(),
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

/// Returns the subscriber networks of groups that have no port on this node.
fn foreign_networks(state: &State, ports: &BTreeMap<String, Vec<PortId>>) -> RemoteSubscribers {
    let is_served = |id| state.group(id).is_some_and(|group| ports.contains_key(&group.name));
    let pools = || state.pools().filter(|pool| !is_served(pool.group));
    RemoteSubscribers {
        networks: pools().flat_map(Pool::networks).collect(),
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
    let Some(ipv6) = &pool.ipv6 else { return Vec::new() };
    let Some(router) = ipv6.router() else { return Vec::new() };
    let mtu = mtu_of(pool);
    ipv6.networks().map(|network| Ipv6Route { network, router, port, mtu }).collect()
}

#[cfg(test)]
mod tests;
