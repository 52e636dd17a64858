//! Several ways out. Every data node probes the gateways and keeps its own kernel, so a standby knows the way before it takes over.
//!
//! Each gateway, group and instance has a routing table, with a default route while it has a gateway that is up. The rules of the policies stay
//! as they are when one dies: a table without a route leaves packets to the next rule. Addresses of NAT do not depend on the way, so
//! connections go on.

mod choice;
mod flows;
mod health;
mod probe;
mod ways;

use crate::clock;
use crate::peer::NodeContext;
use crate::routing::interfaces::taken;
use crate::settings::{cluster_access, replaced, running, version};
use api::types::Configuration;
use api::types::config::{DEFAULT_INSTANCE, Sticky, UplinkGatewayConfig, UplinksConfig};
use api::types::uplinks::{GatewayHealth, GatewayHistory, GatewayState, NodeUplinks, SlaWindow};
use choice::{Candidate, choose};
use dataplane::Monitor;
use dataplane::uplinks::{Defaults, FIRST_TABLE, Hop, Rule, UplinkRoutes, share_by_source};
use futures::StreamExt as _;
use futures::stream::FuturesOrdered;
use health::{Health, Outcome};
use ipnet::IpNet;
use model::{StaticRoute, Tick};
use probe::Probe;
use raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tracing::{error, info, warn};

/// How often the kernel is looked at: it drops routes when their interface goes down.
const LOOK: Duration = Duration::from_secs(3);

/// A gateway that is on.
#[derive(Debug)]
struct Watched {
    probe: Probe,
    health: Health,
    /// Why no probe is sent: it would take another way.
    barred: Option<String>,
}

/// What one node knows and has chosen.
#[derive(Debug, Default)]
struct Known {
    gateways: BTreeMap<String, Watched>,
    /// The gateways of each gateway, group and instance with their shares; none of one that has no way.
    active: BTreeMap<String, Vec<(String, u32)>>,
    /// The table of each gateway and group; probes of a gateway have the one after it.
    tables: BTreeMap<String, u32>,
    problem: Option<String>,
}

/// The uplinks of one node.
#[derive(Clone, Debug, Default)]
pub struct Uplinks {
    known: Arc<Mutex<Known>>,
    /// A probe has changed what is chosen.
    news: Arc<Notify>,
}

/// The interfaces of subscribers.
fn access(local: &NodeContext) -> Vec<String> {
    let ports = local.config.dataplane.iter().flat_map(|plane| &plane.access);
    Vec::from_iter(ports.map(|port| port.interface.clone()).collect::<BTreeSet<_>>())
}

/// Networks that no policy is about: those of subscribers, core, members, tunnels and static routes.
fn own_networks(config: &Configuration, state: &State) -> BTreeSet<IpNet> {
    let mut own: BTreeSet<_> =
        config.taken_networks(state.pools()).into_iter().map(|(net, _)| net).collect();
    let core =
        |group: &model::Group| IpNet::new(group.core_address.into(), group.core_prefix_len).ok();
    own.extend(state.groups().filter_map(core).map(|net| net.trunc()));
    own.extend(cluster_access(state).addresses.into_iter().map(IpNet::from));
    for (_, tunnel) in config.vpn.enabled() {
        own.extend(tunnel.own().map(|net| net.trunc()).into_iter().chain(tunnel.routes()));
    }
    let door = crate::vpn::wireguard::door(&config.vpn, state);
    own.extend(door.into_iter().flat_map(|door| door.protected).map(IpNet::V4));
    let routes =
        config.static_routes().into_iter().filter(|route| route.table == StaticRoute::MAIN);
    own.extend(routes.filter_map(|route| route.destination.to_string().parse::<IpNet>().ok()));
    own.retain(|net| net.prefix_len() > 0);
    own
}

/// The Linux name of a gateway's interface on this node.
///
/// # Errors
/// That subscribers' private addresses would leave by it.
pub fn interface_of(
    gateway: &UplinkGatewayConfig,
    local: &NodeContext,
    state: &State,
) -> Result<String, String> {
    let core = local.config.dataplane.as_ref().and_then(|plane| plane.core.as_ref());
    let name = &gateway.interface;
    match core {
        Some(core) if name == core || name == UplinkGatewayConfig::CORE => Ok(core.clone()),
        Some(core)
            if gateway.address().is_some_and(|a| a.is_ipv4())
                && state.pools().any(|pool| pool.nat.is_some()) =>
        {
            Err(format!(
                "addresses are translated at the core alone: connect the gateway to the network of {core}"
            ))
        }
        Some(_) | None => Ok(name.clone()),
    }
}

impl Known {
    /// Follows the configuration. A gateway keeps its table, and what is known of it while it has its address.
    fn configure(&mut self, config: &UplinksConfig, local: &NodeContext, state: &State) {
        let ids: BTreeSet<_> = config.gateways.keys().chain(config.groups.keys()).collect();
        // One that has just gone may still be in a rule.
        let taken: BTreeSet<_> = self.tables.values().copied().collect();
        let mut free = (FIRST_TABLE..).step_by(2).filter(|table| !taken.contains(table));
        self.tables.retain(|id, _| ids.contains(id));
        for id in ids {
            self.tables.entry(id.clone()).or_insert_with(|| free.next().unwrap_or_default());
        }
        let mut before = std::mem::take(&mut self.gateways);
        for (id, gateway) in config.gateways.iter().filter(|(_, gateway)| gateway.enabled) {
            let Some(next_hop) = gateway.address() else { continue };
            let known = before.remove(id).filter(|known| known.probe.next_hop == next_hop);
            let (health, barred) = known.map_or_else(
                || (Health::new(clock::now()), None),
                |known| (known.health, known.barred),
            );
            let (interface, barred) = match interface_of(gateway, local, state) {
                Ok(interface) => (interface, barred),
                Err(why) => (String::new(), Some(why)),
            };
            let probe =
                Probe { config: gateway.clone(), next_hop, interface, mark: self.tables[id] + 1 };
            self.gateways.insert(id.clone(), Watched { probe, health, barred });
        }
    }

    /// Chooses by what probes have said; returns whether anything is new.
    fn choose(&mut self, config: &UplinksConfig, now: Tick) -> bool {
        let is_usable = |(_, one): &(&String, &Watched)| {
            one.health.state != GatewayState::Down && one.barred.is_none()
        };
        let usable: BTreeMap<_, _> = self.gateways.iter().filter(is_usable).collect();
        let mut active = BTreeMap::<String, Vec<_>>::new();
        for (id, Watched { probe, .. }) in &usable {
            for target in [*id, &probe.config.instance_id]
                .into_iter()
                .filter(|target| *target != DEFAULT_INSTANCE)
            {
                active
                    .entry(target.clone())
                    .or_default()
                    .push(((*id).clone(), probe.config.weight));
            }
        }
        for ((name, group), is_v6) in
            config.groups.iter().flat_map(|group| [(group, false), (group, true)])
        {
            let before = self.active.get(name).map_or(&[][..], Vec::as_slice);
            let candidates = group.members.iter().filter_map(|(id, member)| {
                let Watched { probe, health, .. } =
                    usable.get(id).filter(|one| one.probe.next_hop.is_ipv6() == is_v6)?;
                Some(Candidate {
                    id,
                    tier: member.tier,
                    weight: member.weight * probe.config.weight,
                    state: health.state,
                    good_for: now.since(health.since),
                    is_active: before.iter().any(|(active, _)| active == id),
                })
            });
            let chosen = choose(group, candidates.collect())
                .into_iter()
                .map(|(id, share)| (id.to_owned(), share));
            active.entry(name.clone()).or_default().extend(chosen);
        }
        std::mem::replace(&mut self.active, active) != self.active
    }

    fn table(&self, config: &UplinksConfig, target: &str) -> u32 {
        let instance = config.instances.get(target).map(|instance| instance.fib_number);
        instance.or_else(|| self.tables.get(target).copied()).unwrap_or(StaticRoute::MAIN)
    }

    fn defaults(&self, config: &UplinksConfig) -> Defaults {
        let mut defaults = Defaults::new();
        let mut add = |table: u32, probe: &Probe, weight: u32| {
            let hop = Hop { address: probe.next_hop, interface: probe.interface.clone(), weight };
            defaults.entry((table, hop.address.is_ipv6())).or_default().push(hop);
        };
        for Watched { probe, .. } in
            self.gateways.values().filter(|one| !one.probe.interface.is_empty())
        {
            add(probe.mark, probe, 1);
        }
        for (target, gateways) in &self.active {
            gateways.iter().for_each(|(id, share)| {
                add(self.table(config, target), &self.gateways[id].probe, *share)
            });
        }
        defaults
    }

    fn rules(&self, config: &UplinksConfig, ways: Vec<ways::Way>) -> Vec<Rule> {
        let probes = self.gateways.values().map(|Watched { probe, .. }| Rule {
            is_v6: probe.next_hop.is_ipv6(),
            interface: Some("lo".to_owned()),
            mark: Some(probe.mark),
            table: Some(probe.mark),
            ..Rule::default()
        });
        let named = |way: ways::Way| Rule {
            table: way.to.map(|(_, target)| self.table(config, &target)),
            ..way.rule
        };
        probes.chain(ways.into_iter().map(named)).collect()
    }

    fn ipv4_gateways(&self) -> BTreeMap<String, Vec<String>> {
        let is_v4 =
            |id: &&String| self.gateways.get(*id).is_some_and(|one| one.probe.next_hop.is_ipv4());
        let of = |all: &Vec<(String, u32)>| {
            Vec::from_iter(all.iter().map(|(id, _)| id).filter(is_v4).cloned())
        };
        self.active
            .iter()
            .map(|(target, all)| (target.clone(), of(all)))
            .filter(|(_, all)| !all.is_empty())
            .collect()
    }
}

impl Uplinks {
    fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How they are here.
    #[must_use]
    pub fn status(&self, local: &NodeContext) -> NodeUplinks {
        let (running, known) = (running(&local.store.state()), self.lock());
        let active = |id: &String| {
            known.active.get(id).into_iter().flatten().map(|(id, _)| id.clone()).collect()
        };
        NodeUplinks {
            node: local.config.name.clone(),
            gateways: known
                .gateways
                .iter()
                .map(|(id, one)| (id.clone(), one.health.shown()))
                .collect(),
            groups: running
                .config
                .uplinks
                .groups
                .keys()
                .map(|id| (id.clone(), active(id)))
                .collect(),
            problem: known.problem.clone(),
        }
    }

    /// What this node has seen of a gateway.
    #[must_use]
    pub fn history(&self, local: &NodeContext, id: &str, window: SlaWindow) -> GatewayHistory {
        let of = |Watched { health, .. }: &Watched| {
            (health.events.clone().into(), health.samples(window, clock::wall()))
        };
        let (events, samples) = self.lock().gateways.get(id).map(of).unwrap_or_default();
        GatewayHistory { node: local.config.name.clone(), events, samples }
    }

    /// Probes a gateway once more.
    pub async fn probe_now(&self, local: &NodeContext, id: &str) -> GatewayHealth {
        if let Some(outcome) = self.probe(id).await {
            self.note(local, id, outcome);
        }
        self.lock().gateways.get(id).map(|one| one.health.shown()).unwrap_or_default()
    }

    async fn probe(&self, id: &str) -> Option<Outcome> {
        let (probe, barred) =
            self.lock().gateways.get(id).map(|one| (one.probe.clone(), one.barred.clone()))?;
        Some(match barred {
            Some(why) => Err(why),
            None => probe.send().await,
        })
    }

    fn note(&self, local: &NodeContext, id: &str, outcome: Outcome) {
        let mut known = self.lock();
        let Some(Watched { probe, health, .. }) = known.gateways.get_mut(id) else { return };
        match health.note(&probe.config, outcome, (clock::now(), clock::wall())) {
            Some(event) if event.to == GatewayState::Down => {
                warn!(
                    event = "TANDEM-UPLINK-DOWN",
                    gateway = id,
                    why = event.reason,
                    "an uplink is not used any more"
                );
            }
            Some(event) if event.from == GatewayState::Down => {
                info!(event = "TANDEM-UPLINK-UP", gateway = id, "an uplink can be used again");
            }
            Some(_) | None => {}
        }
        if known.choose(&running(&local.store.state()).config.uplinks, clock::now()) {
            self.news.notify_one();
        }
    }

    /// Probes a gateway at its pace, also while earlier probes wait for their answers.
    async fn watch(self, local: NodeContext, id: String, interval: Duration) {
        let (mut waiting, mut due) = (FuturesOrdered::new(), clock::now());
        loop {
            tokio::select! {
                () = clock::until(Some(due)) => {
                    due = clock::now() + interval;
                    waiting.push_back(self.probe(&id));
                }
                Some(Some(outcome)) = waiting.next(), if !waiting.is_empty() => self.note(&local, &id, outcome),
            }
        }
    }

    /// Brings the kernel to what is chosen: routes first, so that no new rule finds an empty table.
    async fn program(
        &self,
        kernel: &mut UplinkRoutes,
        local: &NodeContext,
        state: &State,
    ) -> Result<(), String> {
        let running = running(state);
        let config = &running.config.uplinks;
        let ways = ways::ways(config, &access(local), &own_networks(&running.config, state));
        let (defaults, rules) = {
            let mut known = self.lock();
            known.configure(config, local, state);
            known.choose(config, clock::now());
            (known.defaults(config), known.rules(config, ways))
        };
        let refused = kernel.set_defaults(&defaults).await.map_err(|error| error.to_string())?;
        {
            let mut known = self.lock();
            for one in known.gateways.values_mut().filter(|one| !one.probe.interface.is_empty()) {
                let why = |why| {
                    format!(
                        "{} is not reached by {}: {why}",
                        one.probe.next_hop, one.probe.interface
                    )
                };
                one.barred = refused.get(&one.probe.mark).map(why);
            }
            if known.choose(config, clock::now()) {
                self.news.notify_one();
            }
        }
        if kernel.set_rules(&rules).await.map_err(|error| error.to_string())?
            && let Some(plane) = &local.dataplane
        {
            plane.follow_routing_rules().await.map_err(|error| error.to_string())?;
        }
        let mut sticky = config
            .groups
            .values()
            .map(|one| one.sticky)
            .chain(config.policies.values().map(|one| one.sticky));
        if !defaults.is_empty() {
            share_by_source(sticky.any(|sticky| sticky == Sticky::Src))
                .map_err(|error| error.to_string())?;
        }
        self.lock().gateways.values().find_map(|one| one.barred.clone()).map_or(Ok(()), Err)
    }

    /// Follows configuration and probes until the store stops.
    pub(crate) async fn run(self, local: NodeContext) {
        let mut kernel = match UplinkRoutes::open() {
            Ok(kernel) if local.has_kernel() => kernel,
            Ok(_) => return,
            Err(error) => {
                return error!(event = "TANDEM-ROUTES-FAILED", %error, "uplinks are not kept on this node");
            }
        };
        let (mut watches, mut paces, mut monitor) =
            (JoinSet::new(), Vec::new(), Monitor::open().ok());
        let mut is_clean = false;
        loop {
            let state = local.store.state();
            let (running, seen) = (running(&state), version(&state));
            let is_unused = running.config.uplinks == UplinksConfig::default();
            if !(is_unused && is_clean) {
                let problem = self.program(&mut kernel, &local, &state).await.err();
                let before = std::mem::replace(&mut self.lock().problem, problem.clone());
                if let Some(why) = problem.as_ref().filter(|_| problem != before) {
                    warn!(
                        event = "TANDEM-ROUTE-REFUSED",
                        why, "an uplink is not in force; trying again"
                    );
                }
                is_clean = is_unused && problem.is_none();
            }
            drop(state);
            let pace = |(id, one): (&String, &Watched)| {
                (id.clone(), Duration::from_millis(one.probe.config.interval_ms.into()))
            };
            let now: Vec<_> = self.lock().gateways.iter().map(pace).collect();
            if now != paces {
                watches.shutdown().await;
                paces = now;
                for (id, interval) in paces.iter().cloned() {
                    watches.spawn(self.clone().watch(local.clone(), id, interval));
                }
            }
            tokio::select! {
                committed = replaced(&local.store, seen) => if committed.is_err() { return },
                () = self.news.notified() => {}
                () = taken(&mut monitor) => {}
                () = clock::until(Some(clock::now() + LOOK)) => {}
            }
        }
    }
}
