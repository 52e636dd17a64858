//! Polls FRR for its neighbours. Logs their changes, and makes the node ineligible while it has none.
//!
//! An ineligible node asks the Raft leader to move its groups of subscribers to another node, and takes one over only
//! as a last resort.

use super::policy::PROTECTED;
use super::vty;
use super::{BGP, OSPF, OSPF6, ZEBRA};
use crate::daemon::{Daemon, Dirs};
use config::{Configuration, IpFamily};
use context::announced::Announced;
use context::eligibility::Fault;
use context::settings::running;
use context::{NodeContext, clock};
use serde_json::Value;
use status::routing::{Announcement, Routing, RoutingNeighbor, RoutingProtocol};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tracing::{info, warn};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The socket directory of Debian's own FRR.
const DEBIAN_DIR: &str = "/run/frr";
/// Minimum time between two log lines about rejected routes.
const REJECTED_INTERVAL: Duration = Duration::from_secs(600);

fn neighbor(
    protocol: RoutingProtocol,
    name: String,
    state: &str,
    uptime_s: u64,
) -> RoutingNeighbor {
    // Two routers on a broadcast network that are not its designated routers stay in 2-Way.
    let is_up = ["Established", "Full", "2-Way", "Twoway"].contains(&state);
    RoutingNeighbor {
        protocol,
        name,
        state: state.to_owned(),
        is_up,
        uptime_s,
        remote_as: None,
        prefixes_received: None,
        prefixes_sent: None,
    }
}

fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Parses `show bgp summary json`, which lists a neighbour once for each family.
pub(super) fn bgp(summary: &Value) -> Vec<RoutingNeighbor> {
    let mut all = BTreeMap::new();
    for (name, peer) in members(summary).flat_map(|(_, family)| members(&family["peers"])) {
        let uptime_s = peer["peerUptimeMsec"].as_u64().unwrap_or(0) / 1000;
        let total = all.entry(name).or_insert_with(|| {
            neighbor(RoutingProtocol::Bgp, name.clone(), text(&peer["state"]), uptime_s)
        });
        total.remote_as = peer["remoteAs"].as_u64();
        *total.prefixes_received.get_or_insert(0) += peer["pfxRcd"].as_u64().unwrap_or(0);
        *total.prefixes_sent.get_or_insert(0) += peer["pfxSnt"].as_u64().unwrap_or(0);
    }
    all.into_values().collect()
}

/// Parses `show ip ospf neighbor json`.
pub(super) fn ospf(shown: &Value) -> Vec<RoutingNeighbor> {
    let all = members(&shown["neighbors"])
        .flat_map(|(id, links)| items(links).map(move |link| (id, link)));
    all.map(|(id, link)| {
        let interface = text(&link["ifaceName"]).split(':').next().unwrap_or_default();
        let uptime_s = link["upTimeInMsec"].as_u64().unwrap_or(0) / 1000;
        neighbor(
            RoutingProtocol::Ospf,
            format!("{id} on {interface}"),
            text(&link["converged"]),
            uptime_s,
        )
    })
    .collect()
}

/// Parses `show ipv6 ospf6 neighbor json`, whose durations are such as `01:02:03` or `4d01:02:03`.
pub(super) fn ospf6(shown: &Value) -> Vec<RoutingNeighbor> {
    let mut all = Vec::new();
    for link in items(&shown["neighbors"]) {
        let parts =
            text(&link["duration"]).rsplit(['d', ':']).map(|part| part.parse().unwrap_or(0_u64));
        let uptime_s = parts.zip([1, 60, 3600, 86_400]).map(|(count, unit)| count * unit).sum();
        let name = format!("{} on {}", text(&link["neighborId"]), text(&link["interfaceName"]));
        all.push(neighbor(RoutingProtocol::Ospf6, name, text(&link["state"]), uptime_s));
    }
    all
}

/// Sums the hit counts of `show ip prefix-list detail`.
pub(super) fn hits(shown: &str) -> u64 {
    shown
        .split("hit count: ")
        .skip(1)
        .filter_map(|rest| rest.split([',', ')']).next()?.parse::<u64>().ok())
        .sum()
}

/// Whether `show ip route PREFIX json` has a learned route, but a static one is selected.
pub(super) fn is_hidden(shown: &Value) -> bool {
    let mut is_static_selected = false;
    let mut has_learned = false;
    for route in members(shown).flat_map(|(_, routes)| items(routes)) {
        if route["protocol"] == "kernel" {
            is_static_selected |= route["selected"] == true;
        } else {
            has_learned = true;
        }
    }
    is_static_selected && has_learned
}

/// The FRR of this node.
struct Frr<'a> {
    context: &'a NodeContext,
    config: &'a Configuration,
}

impl Frr<'_> {
    /// Returns a command's output. It is empty if the daemon is not running, and `None` if the daemon is too busy.
    async fn show(&self, daemon: &Daemon, command: &str) -> Option<String> {
        let node = &self.context.config;
        let dir = if self.config.has_routing() {
            Dirs::of(daemon, &node.name).state
        } else {
            // The host may run an FRR of its own, which is only reported.
            node.dataplane
                .as_ref()
                .and_then(|plane| plane.frr_socket.clone())
                .unwrap_or_else(|| PathBuf::from(DEBIAN_DIR))
        };
        match vty::query(&dir, daemon.program(), command).await {
            Err(error) if error.kind() == std::io::ErrorKind::TimedOut => None,
            shown => Some(shown.unwrap_or_default()),
        }
    }

    async fn json(&self, daemon: &Daemon, command: &str) -> Option<Value> {
        let output = self.show(daemon, &format!("{command} json")).await?;
        Some(serde_json::from_str(&output).unwrap_or_default())
    }

    /// Returns the neighbours, including the configured ones that FRR does not list.
    async fn neighbors(&self) -> Option<Vec<RoutingNeighbor>> {
        let mut all = bgp(&self.json(&BGP, "show bgp summary").await?);
        all.extend(ospf(&self.json(&OSPF, "show ip ospf neighbor").await?));
        all.extend(ospf6(&self.json(&OSPF6, "show ipv6 ospf6 neighbor").await?));

        let config = self.config;
        let node = &self.context.config;
        let mut expected = Vec::new();
        if config.bgp.enabled {
            let peers = config.bgp.neighbors.values().filter(|peer| peer.is_for(&node.name));
            expected.extend(peers.map(|peer| (RoutingProtocol::Bgp, peer.peer())));
        }
        // OSPF has no configured neighbours, so one is expected on each core interface.
        for (family, protocol) in
            IpFamily::ALL.into_iter().zip([RoutingProtocol::Ospf, RoutingProtocol::Ospf6])
        {
            if config.ospf.runs(family) {
                expected.extend(node.core().interfaces().map(|name| (protocol, name.to_owned())));
            }
        }

        for (protocol, name) in expected {
            if !all.iter().any(|listed| key(listed) == (protocol, &*name)) {
                all.push(neighbor(protocol, name, "Down", 0));
            }
        }
        all.sort_by(|a, b| key(a).cmp(&key(b)));
        Some(all)
    }

    async fn status(&self) -> Option<Routing> {
        let mut routing = Routing { neighbors: self.neighbors().await?, ..Routing::default() };
        if !self.config.has_routing() {
            return Some(routing);
        }
        let announced = Announced::of(&self.context.store.state(), self.context);
        for (network, group) in announced.networks(self.config) {
            let metric = if announced.is_routed { Some(group.metric) } else { None };
            routing.announced.push(Announcement {
                prefix: network.to_string(),
                group: group.name.clone(),
                metric,
            });
        }
        for (ip, default) in [("ip", "0.0.0.0/0"), ("ipv6", "::/0")] {
            routing.rejected_routes +=
                hits(&self.show(&BGP, &format!("show {ip} prefix-list detail {PROTECTED}")).await?);
            if is_hidden(&self.json(&ZEBRA, &format!("show {ip} route {default}")).await?) {
                routing.warnings.push(format!(
                    "a static route to {default} hides the one from the core, so traffic stays with a dead router: remove it, or give it the metric 4278190080"
                ));
            }
        }
        Some(routing)
    }

    /// Whether this node depends on neighbours and has none. On a shared segment a default route is enough.
    async fn is_cut_off(&self, routing: &Routing) -> bool {
        let needs_neighbors = self.config.has_routing() && !routing.neighbors.is_empty();
        if !needs_neighbors || routing.neighbors.iter().any(RoutingNeighbor::is_settled) {
            return false;
        }
        // An address of the documentation range, which only a default route reaches.
        let anywhere = std::net::Ipv4Addr::new(192, 0, 2, 255).into();
        // A lookup that fails is no evidence, and must not move a group.
        self.context.config.core().is_routed()
            || matches!(dataplane::host::lookup_route(anywhere).await, Ok(None))
    }
}

/// Identifies a neighbour across outages. An OSPF neighbour is identified by its interface, the last word of its name.
fn key(neighbor: &RoutingNeighbor) -> (RoutingProtocol, &str) {
    (neighbor.protocol, neighbor.name.rsplit(' ').next().unwrap_or_default())
}

fn log_changes(old: &Routing, new: &Routing) {
    for one @ RoutingNeighbor { protocol, name, state, .. } in &new.neighbors {
        let was_up = old.neighbors.iter().any(|old| old.is_up && key(old) == key(one));
        let is_up = new.neighbors.iter().any(|new| new.is_up && key(new) == key(one));
        if is_up && !was_up {
            info!(event = "TANDEM-NEIGHBOR-UP", %protocol, neighbor = name, "a routing neighbour is up");
        } else if was_up && !is_up {
            warn!(event = "TANDEM-NEIGHBOR-DOWN", %protocol, neighbor = name, state, "a routing neighbour is down");
        }
    }
    for why in new.warnings.iter().filter(|why| !old.warnings.contains(why)) {
        warn!(event = "TANDEM-DEFAULT-HIDDEN", why, "a learned default route is not used");
    }
}

/// Publishes the routing status until the store stops.
///
/// `poll_now` cuts the interval short, for a caller that waits for the neighbours to come up.
pub(crate) async fn watch(
    context: NodeContext,
    status: tokio::sync::watch::Sender<Routing>,
    poll_now: Arc<Notify>,
) {
    let mut quiet_until = clock::now();
    while context.store.status().has_changed().is_ok() {
        let settings = running(&context.store.state());
        let frr = Frr { context: &context, config: &settings.config };
        // `None` means that a daemon was too busy to respond. That says nothing about its neighbours, so the last
        // status and the node's eligibility stay.
        if let Some(routing) = frr.status().await {
            let is_cut_off = frr.is_cut_off(&routing).await;
            let why =
                if is_cut_off { Some("no BGP or OSPF neighbour is up".to_owned()) } else { None };
            let has_changed = context.eligibility.set(Fault::Routing, why);
            if has_changed && is_cut_off {
                warn!(
                    event = "TANDEM-NEIGHBORS-LOST",
                    "no routing neighbour is up; this node hands its groups over"
                );
            }
            // The data plane's periodic audit stops listing the kernel's routes while there are very many. That listing
            // can stall the node for so long that it loses its permission to forward.
            if let Some(plane) = &context.dataplane {
                plane.set_learned_routes(
                    routing.neighbors.iter().filter_map(|one| one.prefixes_received).sum(),
                );
            }

            let old = status.send_replace(routing.clone());
            log_changes(&old, &routing);
            // `rejected_routes` counts the hits of the inbound filter, so only an increase shows a new announcement.
            if routing.rejected_routes > old.rejected_routes && clock::now() >= quiet_until {
                quiet_until = clock::now() + REJECTED_INTERVAL;
                warn!(
                    event = "TANDEM-ROUTES-REJECTED",
                    "a BGP neighbour announces subscriber or management networks; they are ignored"
                );
            }
        }
        tokio::select! {
            biased;
            () = poll_now.notified() => {}
            () = clock::until(Some(clock::now() + POLL_INTERVAL)) => {}
        }
    }
}
