//! The way from subscribers of this node to those of groups that another node owns.
//!
//! Every data node has routes to all subscribers, so that it can take their group over at once; but while another one owns the group, nothing leaves there.
//! Packets from access ports therefore look first at routes by way of the core, to the address of the group that moves with its owner.

use crate::clock;
use crate::peer::NodeContext;
use crate::routing::interfaces::taken;
use crate::settings::{RUNNING, settings};
use dataplane::{DataplaneError, ELSEWHERE_TABLE, Monitor, StaticRoutes};
use model::{Collection, Ipv4Net, NodeId, Pool, StaticRoute};
use raft_store::{Change, ChangeBatch, State};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;
use tracing::{error, warn};

/// How often the kernel is looked at: it drops routes when their interface goes down.
const LOOK: Duration = Duration::from_secs(5);
/// How long after a change.
const AFTER: Duration = Duration::from_millis(50);

/// Runs until the store stops.
pub async fn keep(local: NodeContext) {
    let Some(plane) = local.config.dataplane.as_ref().filter(|plane| !plane.simulated) else {
        return;
    };
    let Some(core) = &plane.core else { return };
    let access: BTreeSet<String> = plane.access.iter().map(|port| port.interface.clone()).collect();
    let access = Vec::from_iter(access);
    let routes = match StaticRoutes::open_elsewhere() {
        Ok(routes) => routes,
        Err(error) => {
            error!(event = "TANDEM-ROUTES-FAILED", %error, "subscribers of different owners cannot reach each other");
            return;
        }
    };
    let (mut told, mut monitor) = (None, Monitor::open().ok());
    while local.store.status().has_changed().is_ok() {
        let state = local.store.state();
        let why = match set(&routes, &access, &wanted(&state, local.me, core)).await {
            Ok(refused) => refused,
            Err(error) => Some(error.to_string()),
        };
        if let Some(why) = why.as_ref().filter(|why| told.as_ref() != Some(*why)) {
            warn!(event = "TANDEM-ROUTE-REFUSED", %why, "subscribers of different owners cannot all reach each other; trying again");
        }
        told = why;
        let Ok(mut feed) = local.store.changes(state.applied()) else { continue };
        let news = async { while feed.next().await.is_ok_and(|batch| !is_about_ways(&batch)) {} };
        tokio::select! {
            () = news => {}
            // Some tools take out rules that are not theirs.
            () = taken(&mut monitor) => {}
            () = clock::until(Some(clock::now() + LOOK)) => {}
        }
        // A takeover goes before.
        clock::until(Some(clock::now() + AFTER)).await;
    }
}

/// Returns why the kernel refuses a route, if it does.
async fn set(
    routes: &StaticRoutes,
    access: &[String],
    wanted: &BTreeSet<StaticRoute>,
) -> Result<Option<String>, DataplaneError> {
    routes.set_rules(access).await?;
    let refused = routes.set(wanted).await?.refused.into_iter().next();
    Ok(refused
        .map(|(route, why)| format!("{} by way of {}: {why}", route.destination, route.gateway)))
}

fn is_about_ways(batch: &ChangeBatch) -> bool {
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

/// Routes to the public networks of groups that other nodes own, and to networks behind their subscribers; nobody gets
/// to a private one from outside. What is elsewhere still, but lies within one of them, is left to the other tables.
fn wanted(state: &State, me: NodeId, core: &str) -> BTreeSet<StaticRoute> {
    let owner = |pool: &Pool| state.group(pool.group).and_then(|group| group.owner);
    let is_elsewhere = |pool: &Pool| owner(pool).is_some_and(|owner| owner != me);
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
    let ways = public.chain(behind).filter(|(pool, _)| is_elsewhere(pool));
    let ways = ways.filter_map(|(pool, destination)| {
        Some((destination, state.group(pool.group)?.core_address))
    });
    let mut ways: BTreeMap<Ipv4Net, Ipv4Addr> = ways.collect();
    // This table is asked first, so a wide network in it would hide a narrow one that is not there.
    let own = networks.iter().filter(|(pool, _)| !is_elsewhere(pool)).map(|(_, network)| *network);
    let others = routes.iter().map(|route| route.destination).filter(|to| !ways.contains_key(to));
    let near: Vec<Ipv4Net> = own.chain(others).chain(around_nodes(state)).collect();
    for narrow in near {
        if ways.keys().any(|wide| wide.covers(narrow)) {
            ways.insert(narrow, StaticRoutes::NEXT_TABLE);
        }
    }
    let route = |(destination, gateway): (Ipv4Net, Ipv4Addr)| StaticRoute {
        destination,
        gateway,
        metric: 0,
        interface: (gateway != StaticRoutes::NEXT_TABLE).then(|| core.to_owned()),
        table: ELSEWHERE_TABLE,
    };
    ways.into_iter().map(route).collect()
}

/// Where the members are, and what is beside them on the core.
fn around_nodes(state: &State) -> impl Iterator<Item = Ipv4Net> + '_ {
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

    /// Group 1 belongs to node 1, group 2 to node 2.
    fn state(pools: Vec<Pool>) -> State {
        let routes = serde_json::json!({"config": {"routes": {
            "203.0.113.0/24": {"gateway": "100.66.0.9"},
            "203.0.113.128/25": {"gateway": "192.0.2.254"},
            "198.18.0.0/15": {"gateway": "100.67.0.9"},
            // Around the members.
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
    fn public_networks_of_other_owners_and_what_lies_behind_them_are_reached_through_the_core() {
        let public = "203.0.113.250-203.0.113.253".parse().unwrap();
        let private = Pool {
            nat: Some(NatPool { public, ports_per_block: 64 }),
            ..pool(2, "100.67.0.2-100.67.0.9", 16)
        };
        let state = state(vec![
            pool(1, "100.65.0.2-100.65.0.9", 16),
            pool(1, "10.7.0.2-10.7.0.9", 16),
            pool(2, "100.66.0.2-100.66.0.9", 16),
            // Around one of this node's own.
            pool(2, "10.0.0.2-10.0.0.9", 8),
            private,
        ]);
        let ways = |me| {
            let wanted = wanted(&state, NodeId(me), "core0").into_iter();
            wanted.map(|way| format!("{} {}", way.destination, way.gateway)).collect::<Vec<_>>()
        };
        // What has no gateway is left to the other tables: the own pool, the members, the core, and what is beyond it.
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
        assert_eq!(ways(1), expected);
        assert_eq!(ways(2), ["10.7.0.0/16 192.0.2.1", "100.65.0.0/16 192.0.2.1"]);
    }
}
