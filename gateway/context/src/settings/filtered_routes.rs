//! Finds other subscribers inside the routed networks of subscribers with filters.
//!
//! An address belongs to the session with the longest prefix, so a filter must not follow a network into another session.

use model::{IpNet, Session, SessionId};
use raft_store::State;
use std::collections::{BTreeMap, BTreeSet};

/// The routed networks of the sessions that have filters.
#[derive(Debug, Default)]
pub struct FilteredRoutes {
    holders: BTreeMap<IpNet, SessionId>,
    prefix_lens: BTreeSet<u8>,
}

impl FilteredRoutes {
    /// Collects them from all sessions.
    pub fn of(state: &State) -> Self {
        let filtered = state.sessions().filter(|session| session.filters().next().is_some());
        let holders: BTreeMap<_, _> = filtered
            .flat_map(|session| session.routes().map(|route| (route, session.id)))
            .collect();
        Self { prefix_lens: holders.keys().map(IpNet::prefix_len).collect(), holders }
    }

    /// Returns each route of another session that contains a network of this one, and that network.
    pub fn around(&self, session: &Session) -> impl Iterator<Item = (IpNet, IpNet)> {
        // This runs for every session, so it ends at once if no session has a filtered route.
        let networks = session.networks().take_while(|_| !self.holders.is_empty());
        networks.flat_map(move |inner| {
            self.prefix_lens.range(..inner.prefix_len()).filter_map(move |len| {
                let route = IpNet::new(inner.addr(), *len).ok()?.trunc();
                let holder = *self.holders.get(&route)?;
                if holder == session.id { None } else { Some((route, inner)) }
            })
        })
    }

    /// Returns the other sessions' networks in each route that has some.
    pub(super) fn nested(&self, state: &State) -> BTreeMap<IpNet, Vec<IpNet>> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for (route, inner) in state.sessions().flat_map(|session| self.around(session)) {
            all.entry(route).or_default().push(inner);
        }
        all
    }
}

/// Returns the prefixes that cover a network apart from `others`.
pub(super) fn without(network: IpNet, others: &[IpNet]) -> Vec<IpNet> {
    if others.iter().any(|other| other.contains(&network)) {
        return Vec::new();
    }
    let inside: Vec<_> = others.iter().copied().filter(|other| network.contains(other)).collect();
    match network.subnets(network.prefix_len() + 1) {
        Ok(halves) if !inside.is_empty() => {
            halves.flat_map(|half| without(half, &inside)).collect()
        }
        Ok(_) | Err(_) => vec![network],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt as _, SeedableRng as _};
    use std::net::IpAddr;

    #[test]
    fn the_rest_of_a_network_has_each_address_that_no_other_has_once() {
        let address = |last: u8| IpAddr::from([192, 0, 2, last]);
        for seed in 0..200 {
            let mut rng = rand::rngs::StdRng::seed_from_u64(seed);
            let mut net =
                |lens| IpNet::new(address(rng.random()), rng.random_range(lens)).unwrap().trunc();
            let (network, others) = (net(24..=26), [(); 5].map(|()| net(25..=32)));
            let rest = without(network, &others);
            for address in (0..=255).map(address) {
                let count = |all: &[IpNet]| all.iter().filter(|net| net.contains(&address)).count();
                let is_own = network.contains(&address) && count(&others) == 0;
                assert_eq!(count(&rest), usize::from(is_own), "seed {seed}: {address}");
            }
        }
    }
}
