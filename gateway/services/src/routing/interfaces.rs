//! Reconciles this node's interfaces and static routes with the configuration.
//!
//! All members of the cluster share that configuration, and changing it needs a Raft quorum. A data node forwards
//! subscriber traffic, and a witness only votes. An ineligible node would hand its subscribers over to another node.

mod guard;
mod other_members;

pub use guard::{Refusal, refusals};
pub use other_members::{OtherMember, diverts, others_with_routes, remove_diverting_addresses};

use config::Configuration;
use context::clock;
use context::node_config::Config;
use context::settings::{replaced, settings, version};
use dataplane::{DataplaneError, Drift, Interfaces, LinkEvents, Monitor, StaticRoutes, host};
use model::{NodeRole, StaticRoute};
use raft_store::{State, Store};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tracing::{error, info, warn};

/// How often the kernel is reconciled. It drops routes when their interface goes down.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(5);
/// Delay after a kernel event, since more may follow.
const SETTLE_DELAY: Duration = Duration::from_millis(300);

/// Runs until the store stops. A setting that cannot be applied is logged once and retried; it does not make the node
/// ineligible.
pub async fn run(store: Store, node_config: Arc<Config>) {
    let mut reconciler = match Reconciler::open(node_config) {
        Ok(reconciler) => reconciler,
        Err(error) => {
            error!(event = "TANDEM-ROUTES-FAILED", %error, "cannot manage interfaces and static routes on this node");
            return;
        }
    };
    // Kernel events only speed up the repair. Without them, the periodic pass still makes it.
    let mut monitor = Monitor::open().ok();
    let mut links = LinkEvents::open().ok();
    loop {
        let state = store.state();
        let config = settings(&state);
        // Interfaces first, because routes depend on them.
        if let Err(error) = reconciler.set_interfaces(&config, &state).await {
            error!(event = "TANDEM-INTERFACES-FAILED", %error, "cannot reconcile interfaces");
        }
        if let Err(error) = reconciler.set_routes(&config, &state).await {
            error!(event = "TANDEM-ROUTES-FAILED", %error, "cannot reconcile static routes");
        }

        let kernel_event = async {
            tokio::select! {
                () = next_deletion(&mut monitor) => {}
                () = link_changed(&mut links) => {}
            }
            clock::until(Some(clock::now() + SETTLE_DELAY)).await;
        };
        tokio::select! {
            committed = replaced(&store, version(&state)) => if committed.is_err() { return },
            () = kernel_event => {}
            () = clock::until(Some(clock::now() + RECONCILE_INTERVAL)) => {}
        }
    }
}

/// Waits until another program deletes any route, policy rule or address.
pub async fn next_deletion(monitor: &mut Option<Monitor>) {
    match monitor {
        Some(monitor) => drop(monitor.next().await),
        None => std::future::pending().await,
    }
}

/// Waits for a link event. A recreated interface has lost its settings.
pub async fn link_changed(links: &mut Option<LinkEvents>) {
    let is_open = match links {
        Some(links) => links.next().await,
        None => std::future::pending().await,
    };
    if !is_open {
        *links = None;
    }
}

/// Returns an error message if the host has its own default route, which conflicts with a configured one.
pub async fn other_default_route() -> Option<String> {
    // Treat a failed lookup as no conflict.
    let existing = host::default_route().await.ok()??;
    let gateway = existing.gateway.map(|gateway| gateway.to_string());
    let via: Vec<_> = [gateway, existing.interface].into_iter().flatten().collect();
    Some(format!(
        "the machine already has a default route via {}; remove it from the host's network configuration first",
        via.join(" on ")
    ))
}

/// Netlink handles, and the errors of the last reconciliation.
struct Reconciler {
    node_config: Arc<Config>,
    interfaces: Interfaces,
    routes: StaticRoutes,
    refused_settings: BTreeSet<(String, String)>,
    refused_routes: BTreeMap<StaticRoute, String>,
}

impl Reconciler {
    fn open(node_config: Arc<Config>) -> Result<Self, DataplaneError> {
        Ok(Self {
            node_config,
            interfaces: Interfaces::open()?,
            routes: StaticRoutes::open()?,
            refused_settings: BTreeSet::new(),
            refused_routes: BTreeMap::new(),
        })
    }

    async fn set_interfaces(
        &mut self,
        config: &Configuration,
        state: &State,
    ) -> Result<(), DataplaneError> {
        let mut desired = config.links_of(&self.node_config.name);
        let links = self.interfaces.list().await?;
        let members = other_members::others(state, &self.node_config.name, &links);
        let mut protected = remove_diverting_addresses(&mut desired, &links, &members);
        protected.extend(guard::guard(&mut desired, &links, &self.node_config));
        let result = self.interfaces.set(&desired).await?;
        log_drift(result.drift, "interfaces");

        // Log each refusal only when it is new.
        let mut refused = result.refused;
        refused.extend(protected.into_iter().map(|refusal| (refusal.interface, refusal.why)));
        for (interface, why) in refused.difference(&self.refused_settings) {
            warn!(
                event = "TANDEM-INTERFACE-REFUSED",
                interface, why, "cannot apply an interface setting; retrying"
            );
        }
        self.refused_settings = refused;
        Ok(())
    }

    async fn set_routes(
        &mut self,
        config: &Configuration,
        state: &State,
    ) -> Result<(), DataplaneError> {
        let mut desired = BTreeSet::new();
        // The shared static routes are for the nodes that forward. A witness gets only its own default route, below.
        if self.node_config.role == NodeRole::Data {
            desired.extend(config.static_routes());
        }

        // A route that diverts traffic to another member could break the quorum that is needed to remove it again.
        let links = self.interfaces.list().await?;
        let members = other_members::others(state, &self.node_config.name, &links);
        let mut refused = BTreeMap::new();
        desired.retain(|route| {
            let Some(why) = diverts(route, &members) else { return true };
            refused.insert(route.clone(), why);
            false
        });
        // A node's own default route must not compete with one from the host's network configuration.
        if let Some(route) = config.default_route_of(&self.node_config.name) {
            if let Some(why) = self.default_route_conflict(&route).await? {
                refused.insert(route, why);
            } else {
                desired.insert(route);
            }
        }

        // `set` also removes this daemon's earlier routes that are not in `desired`, including those refused above.
        let result = self.routes.set(&desired).await?;
        log_drift(result.drift, "static routes");
        refused.extend(result.refused);
        for (route, why) in &refused {
            // Log each refusal only when it is new.
            if self.refused_routes.get(route) != Some(why) {
                warn!(
                    event = "TANDEM-ROUTE-REFUSED",
                    destination = %route.destination,
                    gateway = %route.gateway,
                    metric = route.metric,
                    interface = route.interface,
                    table = route.table,
                    why,
                    "cannot install a static route; retrying"
                );
            }
        }
        self.refused_routes = refused;
        Ok(())
    }

    /// Returns why this node's default route cannot be installed. An installed default route is kept even if the host
    /// adds its own later.
    async fn default_route_conflict(
        &self,
        route: &StaticRoute,
    ) -> Result<Option<String>, DataplaneError> {
        let installed = self.routes.installed().await?;
        let is_installed = installed.iter().any(|other| {
            other.destination == route.destination
                && other.metric == route.metric
                && other.table == route.table
        });
        Ok(if is_installed { None } else { other_default_route().await })
    }
}

/// Logs what a reconciliation changed.
fn log_drift(drift: Drift, what: &str) {
    if !drift.is_none() {
        let Drift { missing, stale, changed } = drift;
        info!(added = missing, removed = stale, changed, "{what} changed in the kernel");
    }
}
