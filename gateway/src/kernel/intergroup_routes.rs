//! Routes from this node's subscribers to subscribers of groups that are active on another node.
//!
//! Every data node has routes to all subscribers so that it can take over immediately, but the fence blocks them on a
//! standby. Packets from access ports therefore first consult a table that routes through the core to the other group's
//! virtual address.

use crate::clock;
use crate::context::NodeContext;
use crate::routing::interfaces::next_deletion;
use crate::settings::{RUNNING, settings};
use dataplane::{DataplaneError, INTERGROUP_TABLE, Monitor, StaticRoutes};
use model::{Collection, Ipv4Net, NodeId, Pool, StaticRoute};
use raft_store::{Change, ChangeBatch, State};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;
use tracing::{error, warn};

/// How often routes are reconciled. The kernel drops routes when their interface goes down.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(5);
/// Delay between a change and reconciliation.
const SETTLE_DELAY: Duration = Duration::from_millis(50);

/// Runs until the store stops.
pub async fn run(context: NodeContext) {
    let Some(plane) = context.config.dataplane.as_ref().filter(|plane| !plane.simulated) else {
        return;
    };
    let Some(core) = &plane.core else { return };
    let access: BTreeSet<String> = plane.access.iter().map(|port| port.interface.clone()).collect();
    let access = Vec::from_iter(access);
    let routes = match StaticRoutes::open_intergroup() {
        Ok(routes) => routes,
        Err(error) => {
            error!(event = "TANDEM-ROUTES-FAILED", %error, "subscribers on different active nodes cannot reach each other");
            return;
        }
    };
    let (mut logged, mut monitor) = (None, Monitor::open().ok());
    while context.store.status().has_changed().is_ok() {
        let state = context.store.state();
        let why = match set(&routes, &access, &desired(&state, context.me, core)).await {
            Ok(refused) => refused,
            Err(error) => Some(error.to_string()),
        };
        if let Some(why) = why.as_ref().filter(|why| logged.as_ref() != Some(*why)) {
            warn!(event = "TANDEM-ROUTE-REFUSED", %why, "subscribers on different active nodes cannot all reach each other; trying again");
        }
        logged = why;
        let Ok(mut feed) = context.store.changes(state.applied()) else { continue };
        let changed =
            async { while feed.next().await.is_ok_and(|batch| !affects_routes(&batch)) {} };
        tokio::select! {
            () = changed => {}
            // Some tools delete policy rules that they did not create.
            () = next_deletion(&mut monitor) => {}
            () = clock::until(Some(clock::now() + RECONCILE_INTERVAL)) => {}
        }
        // Let a takeover finish first.
        clock::until(Some(clock::now() + SETTLE_DELAY)).await;
    }
}

/// Installs the routes. Returns the reason if the kernel rejects one.
async fn set(
    routes: &StaticRoutes,
    access: &[String],
    desired: &BTreeSet<StaticRoute>,
) -> Result<Option<String>, DataplaneError> {
    routes.set_rules(access).await?;
    let refused = routes.set(desired).await?.refused.into_iter().next();
    Ok(refused.map(|(route, why)| format!("{} via {}: {why}", route.destination, route.gateway)))
}

fn affects_routes(batch: &ChangeBatch) -> bool {
    batch.changes.iter().any(|change| {
        if let Change::DocumentPut { collection, key } = change {
            return *collection == Collection::Config && **key == *RUNNING;
        }
        matches!(
            change,
            Change::OwnerChanged { .. } | Change::GroupChanged(_) | Change::PoolChanged(_)
        )
    })
}

/// Returns routes to the public networks of remotely owned groups and to the networks behind their subscribers. NAT
/// pools are unreachable from outside and get no route. More specific networks within these routes fall through to the
/// other tables.
fn desired(state: &State, me: NodeId, core: &str) -> BTreeSet<StaticRoute> {
    let owner = |pool: &Pool| state.group(pool.group).and_then(|group| group.owner);
    let is_remote = |pool: &Pool| owner(pool).is_some_and(|owner| owner != me);
    let networks: Vec<(&Pool, Ipv4Net)> =
        state.pools().filter_map(|pool| Some((pool, pool.network()?))).collect();
    let mut routes = settings(state).static_routes();
    routes.retain(|route| route.table == StaticRoute::MAIN);
    let behind = routes.iter().filter_map(|route| {
        let around = networks.iter().filter(|(_, network)| network.contains(route.gateway));
        let (pool, _) = around.max_by_key(|(_, network)| network.prefix_len())?;
        Some((*pool, route.destination))
    });
    let public = networks.iter().filter(|(pool, _)| pool.nat.is_none()).copied();
    let next_hops = public.chain(behind).filter(|(pool, _)| is_remote(pool));
    let next_hops = next_hops.filter_map(|(pool, destination)| {
        Some((destination, state.group(pool.group)?.core_address))
    });
    let mut next_hops: BTreeMap<Ipv4Net, Ipv4Addr> = next_hops.collect();
    // This table is consulted first, so a covering route would shadow a more specific one in another table.
    let own = networks.iter().filter(|(pool, _)| !is_remote(pool)).map(|(_, network)| *network);
    let others =
        routes.iter().map(|route| route.destination).filter(|to| !next_hops.contains_key(to));
    let specific: Vec<Ipv4Net> = own.chain(others).chain(infrastructure_networks(state)).collect();
    for narrow in specific {
        if next_hops.keys().any(|wide| wide.covers(narrow)) {
            next_hops.insert(narrow, StaticRoutes::NEXT_TABLE);
        }
    }
    let route = |(destination, gateway): (Ipv4Net, Ipv4Addr)| StaticRoute {
        destination,
        gateway,
        metric: 0,
        interface: (gateway != StaticRoutes::NEXT_TABLE).then(|| core.to_owned()),
        table: INTERGROUP_TABLE,
    };
    next_hops.into_iter().map(route).collect()
}

/// Returns the members' addresses and the core subnets.
fn infrastructure_networks(state: &State) -> impl Iterator<Item = Ipv4Net> + '_ {
    let nodes = state.nodes().flat_map(|node| [node.raft_addr, node.lease_addr, node.api_addr]);
    let nodes = nodes.filter_map(|address| match address.ip() {
        IpAddr::V4(address) => Some(Ipv4Net::host(address)),
        IpAddr::V6(_) => None,
    });
    let cores = state.groups().filter_map(|g| Ipv4Net::around(g.core_address, g.core_prefix_len));
    nodes.chain(cores)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{group, node};
    use model::{ClusterId, Epoch, GroupId, GroupService, NatPool, Rate, Revision, Secret, UnixMs};
    use raft_store::{Bootstrap, Command, DocKey, DocumentOp, Entry, Expect, Reply};

    fn pool(group: u32, range: &str, prefix_len: u8) -> Pool {
        let range: model::Ipv4Range = range.parse().unwrap();
        Pool {
            name: range.to_string(),
            group: GroupId(group),
            service: GroupService::Pppoe,
            range,
            prefix_len,
            gateway: Ipv4Addr::from(u32::from(range.first) - 1),
            dns: vec![],
            lease_s: 600,
            nat: None,
            rate: Rate { down_bps: 0, up_bps: 0 },
            reservations: Default::default(),
            ipv6: None,
            relays: Default::default(),
        }
    }

    /// Node 1 owns group 1 and node 2 owns group 2.
    fn state(pools: Vec<Pool>) -> State {
        let routes = serde_json::json!({"config": {"routes": {
            "203.0.113.0/24": {"gateway": "100.66.0.9"},
            "203.0.113.128/25": {"gateway": "192.0.2.254"},
            "198.18.0.0/15": {"gateway": "100.67.0.9"},
            // These cover the members' addresses.
            "127.0.0.0/8": {"gateway": "100.66.0.9"},
            "192.0.0.0/8": {"gateway": "100.66.0.9"},
            "198.51.100.0/24": {"gateway": "192.0.2.254"},
        }}});
        let running = DocumentOp::Put {
            collection: Collection::Config,
            key: DocKey::Named(RUNNING.to_owned()),
            value: routes.to_string().into_bytes(),
            expect: Expect::Absent,
        };
        let bootstrap = Bootstrap {
            cluster_id: ClusterId("test".into()),
            nodes: vec![node(1), node(2)],
            groups: vec![group(1), group(2)],
            pools,
            subscribers: vec![],
            api_users: vec![],
            jwt_secret: Secret::new("secret"),
            cookie_key: [0; 32],
            level: raft_store::LEVEL_SUPPORTED,
        };
        let acquire =
            |id| Command::Acquire { group: GroupId(id), node: NodeId(id.into()), epoch: Epoch(1) };
        let commands = [
            Command::Bootstrap(Box::new(bootstrap)),
            Command::Documents(vec![running].into()),
            acquire(1),
            acquire(2),
        ];
        let mut state = State::new();
        for (revision, command) in (1..).zip(commands) {
            let entry = Entry { at: UnixMs(1), client: None, trace: None, command };
            let (reply, _) = state.apply(Revision(revision), &entry);
            assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        }
        state
    }

    #[test]
    fn remote_public_pools_and_their_routes_go_through_the_core() {
        let public = "203.0.113.250-203.0.113.253".parse().unwrap();
        let private = Pool {
            nat: Some(NatPool { public, ports_per_block: 64 }),
            ..pool(2, "100.67.0.2-100.67.0.9", 16)
        };
        let state = state(vec![
            pool(1, "100.65.0.2-100.65.0.9", 16),
            pool(1, "10.7.0.2-10.7.0.9", 16),
            pool(2, "100.66.0.2-100.66.0.9", 16),
            // Covers one of this node's own pools.
            pool(2, "10.0.0.2-10.0.0.9", 8),
            private,
        ]);
        let next_hops = |me| {
            let desired = desired(&state, NodeId(me), "core0").into_iter();
            desired
                .map(|route| format!("{} {}", route.destination, route.gateway))
                .collect::<Vec<_>>()
        };
        // Routes without a gateway fall through: the local pool, the members, the core and networks beyond it.
        let expected = [
            "10.0.0.0/8 192.0.2.2",
            "10.7.0.0/16 0.0.0.0",
            "100.66.0.0/16 192.0.2.2",
            "127.0.0.0/8 192.0.2.2",
            "127.0.0.1/32 0.0.0.0",
            "192.0.0.0/8 192.0.2.2",
            "192.0.2.0/24 0.0.0.0",
            "198.18.0.0/15 192.0.2.2",
            "203.0.113.0/24 192.0.2.2",
            "203.0.113.128/25 0.0.0.0",
        ];
        assert_eq!(next_hops(1), expected);
        assert_eq!(next_hops(2), ["10.7.0.0/16 192.0.2.1", "100.65.0.0/16 192.0.2.1"]);
    }
}
