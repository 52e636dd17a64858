//! The DNS servers that subscribers are given. They stay reachable on inside networks and from the walled garden.

use ipnet::IpNet;
use model::Session;
use raft_store::{Change, State};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Servers from RADIUS are added until there are this many. Each new one reloads the built-in rules.
const RESOLVERS_MAX: usize = 256;

/// The DNS servers of all pools and sessions.
#[derive(Default)]
pub(super) struct Resolvers(BTreeSet<IpAddr>);

/// Returns the servers that a session has besides those of its pool: from RADIUS, or from before a change of the pool.
fn own_servers(session: &Session) -> impl Iterator<Item = IpAddr> {
    let from_radius = session.authorisation.iter().flat_map(|given| {
        let ipv4 = given.answer.dns.iter().copied().map(IpAddr::V4);
        ipv4.chain(given.answer.dns_v6.iter().copied().map(IpAddr::V6))
    });
    from_radius.chain(session.marks.former_dns.iter().copied().map(IpAddr::V4))
}

/// Returns the networks of the pools' ranges, each with its pool's first server.
pub(super) fn of_pools(state: &State) -> Vec<(IpNet, IpAddr)> {
    let mut all = Vec::new();
    for pool in state.pools() {
        let Some(server) = pool.dns.first() else { continue };
        for range in pool.ranges() {
            // The smallest network around the range takes one rule, where its exact subnets take dozens.
            let prefix_len = (range.first.to_bits() ^ range.last.to_bits()).leading_zeros();
            let network =
                IpNet::new_assert(range.first.into(), u8::try_from(prefix_len).unwrap_or(32));
            all.push((network.trunc(), IpAddr::V4(*server)));
        }
    }
    // Such networks may overlap, and the first rule decides.
    all.sort_by_key(|(network, _)| std::cmp::Reverse(network.prefix_len()));
    all
}

impl Resolvers {
    pub(super) fn of(state: &State) -> Self {
        let mut all = BTreeSet::new();
        for pool in state.pools() {
            all.extend(pool.dns.iter().copied().map(IpAddr::V4));
            all.extend(pool.ipv6.iter().flat_map(|ipv6| &ipv6.dns).copied().map(IpAddr::V6));
        }
        for server in state.sessions().flat_map(|session| own_servers(session)) {
            if all.len() < RESOLVERS_MAX {
                all.insert(server);
            }
        }
        Self(all)
    }

    /// Returns whether a change gives a session a server that must be added. Pools change only with a commit.
    pub(super) fn grow_by(&self, change: &Change) -> bool {
        let (Change::SessionUp(session) | Change::SessionChanged(session)) = change else {
            return false;
        };
        self.0.len() < RESOLVERS_MAX && own_servers(session).any(|server| !self.0.contains(&server))
    }

    pub(super) fn networks(&self) -> BTreeSet<IpNet> {
        self.0.iter().copied().map(IpNet::from).collect()
    }
}
