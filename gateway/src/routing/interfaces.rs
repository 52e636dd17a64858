//! Keeps interfaces and static routes of the configuration in this node's kernel.

mod guard;
mod other_members;

pub use guard::{Refusal, refusals};
pub use other_members::{OtherMember, diverts, others_with_routes, spare};

use crate::clock;
use crate::config::Config;
use crate::settings::{replaced, settings, version};
use api::types::Configuration;
use dataplane::{DataplaneError, Drift, Interfaces, LinkEvents, Monitor, StaticRoutes, host};
use model::{NodeRole, StaticRoute};
use raft_store::{State, Store};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tracing::{error, info, warn};

/// How often the kernel is looked at: it drops routes when their interface goes down.
const LOOK: Duration = Duration::from_secs(5);
/// How soon after others have taken something away: they may go on.
const AFTER: Duration = Duration::from_millis(300);

/// Runs until the store stops. What cannot be put in is said once and tried again; it keeps nobody from
/// being served.
pub async fn keep(store: Store, own: Arc<Config>) {
    let mut keeper = match Keeper::open(own) {
        Ok(keeper) => keeper,
        Err(error) => {
            error!(event = "TANDEM-ROUTES-FAILED", %error, "interfaces and static routes are not kept on this node");
            return;
        }
    };
    let mut monitor = Monitor::open().ok();
    let mut links = LinkEvents::open().ok();
    loop {
        let state = store.state();
        let config = settings(&state);
        // Routes lead through interfaces.
        if let Err(error) = keeper.set_interfaces(&config, &state).await {
            error!(event = "TANDEM-INTERFACES-FAILED", %error, "interfaces cannot be compared");
        }
        if let Err(error) = keeper.set_routes(&config, &state).await {
            error!(event = "TANDEM-ROUTES-FAILED", %error, "static routes cannot be compared");
        }
        let taken = async {
            tokio::select! {
                () = taken(&mut monitor) => {}
                () = changed(&mut links) => {}
            }
            clock::until(Some(clock::now() + AFTER)).await;
        };
        tokio::select! {
            committed = replaced(&store, version(&state)) => if committed.is_err() { return },
            () = taken => {}
            () = clock::until(Some(clock::now() + LOOK)) => {}
        }
    }
}

/// Waits until another program has taken routes, rules or addresses away, whosever they were.
pub(crate) async fn taken(monitor: &mut Option<Monitor>) {
    match monitor {
        Some(monitor) => drop(monitor.next().await),
        None => std::future::pending().await,
    }
}

/// Waits until an interface has changed: what the configuration says of one that is made anew went with the former.
async fn changed(links: &mut Option<LinkEvents>) {
    let is_open = match links {
        Some(links) => links.next().await,
        None => std::future::pending().await,
    };
    if !is_open {
        *links = None;
    }
}

/// Why this machine can have no default route of the configuration: its own tools have set one.
pub async fn other_default_route() -> Option<String> {
    // What cannot be read is in nobody's way.
    let there = host::default_route().await.ok()??;
    let through: Vec<_> = [there.gateway, there.interface].into_iter().flatten().collect();
    Some(format!(
        "the machine has a default route already, through {}: take that one out first, where it was set",
        through.join(" on ")
    ))
}

/// The kernel's side, and what was refused at the last look.
struct Keeper {
    own: Arc<Config>,
    interfaces: Interfaces,
    routes: StaticRoutes,
    refused_settings: BTreeSet<(String, String)>,
    refused_routes: BTreeMap<StaticRoute, String>,
}

impl Keeper {
    fn open(own: Arc<Config>) -> Result<Self, DataplaneError> {
        Ok(Self {
            own,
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
        let mut wanted = config.links_of(&self.own.name);
        let links = self.interfaces.there().await?;
        let members = other_members::others(state, &self.own.name, &links);
        let mut kept = spare(&mut wanted, &links, &members);
        kept.extend(guard::guard(&mut wanted, &links, &self.own));
        let done = self.interfaces.set(&wanted).await?;
        tell_drift(done.drift, "interfaces");
        let mut refused = done.refused;
        refused.extend(kept.into_iter().map(|refusal| (refusal.interface, refusal.why)));
        for (interface, why) in refused.difference(&self.refused_settings) {
            warn!(
                event = "TANDEM-INTERFACE-REFUSED",
                interface, why, "a setting of an interface is not in force; trying again"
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
        let mut wanted = BTreeSet::new();
        if self.own.role == NodeRole::Data {
            wanted.extend(config.static_routes());
        }
        let links = self.interfaces.there().await?;
        let members = other_members::others(state, &self.own.name, &links);
        let mut refused = BTreeMap::new();
        wanted.retain(|route| {
            let why = diverts(route, &members);
            let is_fine = why.is_none();
            refused.extend(why.map(|why| (route.clone(), why)));
            is_fine
        });
        if let Some(route) = config.default_route_of(&self.own.name) {
            if let Some(why) = self.in_the_way_of(&route).await? {
                refused.insert(route, why);
            } else {
                wanted.insert(route);
            }
        }
        let done = self.routes.set(&wanted).await?;
        tell_drift(done.drift, "static routes");
        refused.extend(done.refused);
        for (route, why) in &refused {
            if self.refused_routes.get(route) != Some(why) {
                warn!(
                    event = "TANDEM-ROUTE-REFUSED",
                    destination = %route.destination,
                    gateway = %route.gateway,
                    metric = route.metric,
                    interface = route.interface,
                    table = route.table,
                    why,
                    "a static route is not in force; trying again"
                );
            }
        }
        self.refused_routes = refused;
        Ok(())
    }

    /// Why the default route of this node cannot go in. One that is there stays, whatever the machine's tools set later.
    async fn in_the_way_of(&self, route: &StaticRoute) -> Result<Option<String>, DataplaneError> {
        let place = |route: &StaticRoute| (route.destination, route.metric, route.table);
        let there = self.routes.there().await?;
        let is_there = there.iter().any(|other| place(other) == place(route));
        Ok(if is_there { None } else { other_default_route().await })
    }
}

/// Says what changed since the last look.
fn tell_drift(drift: Drift, what: &str) {
    if !drift.is_none() {
        let Drift { missing, stale, changed } = drift;
        info!(added = missing, removed = stale, changed, "{what} changed in the kernel");
    }
}
