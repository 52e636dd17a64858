//! The state of the network paths to each member, and the choice of one for Raft.
//!
//! Lease datagrams go over all paths. The Raft transport needs a single one, and takes the first that replies to the
//! probes of the lease transport.

use crate::clock;
use model::{NodeId, Tick};
use raft_store::{AdditionalAddresses, NetworkPath, State};
use status::cluster_path::{PathKind, PathStatus};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;
use tokio::sync::watch;

/// How long a preferred path must reply without a gap before Raft returns to it.
const RETURN_AFTER: Duration = Duration::from_secs(2);

/// Path state, shared between the lease thread and the rest of the daemon. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Paths {
    /// The members' additional addresses, which the lease thread follows.
    pub addresses: watch::Sender<AdditionalAddresses>,
    /// The paths to each other member, which the lease thread updates.
    pub peers: watch::Sender<BTreeMap<NodeId, PeerPaths>>,
}

impl Paths {
    /// Returns the state of all paths from this node.
    #[must_use]
    pub fn statuses(&self, state: &State) -> Vec<PathStatus> {
        let peers = self.peers.borrow().clone();
        let mut all = Vec::new();
        for (node, peer) in state.nodes().filter_map(|node| Some((node, peers.get(&node.id)?))) {
            all.extend(peer.paths.iter().enumerate().map(|(i, one)| PathStatus {
                to: node.name.clone(),
                kind: if i == 0 { PathKind::Primary } else { PathKind::Additional },
                local_address: one.path.local,
                remote_address: one.path.remote,
                up: one.down_since.is_none(),
                down_s: one.down_since.map(|since| clock::now().since(since).as_secs()),
                carries_raft: i == peer.selected,
            }));
        }
        all
    }

    /// Returns whether the lease connection to a member is open on some path.
    pub fn is_connected(&self, node: NodeId) -> bool {
        self.peers
            .borrow()
            .get(&node)
            .is_some_and(|peer| peer.paths.iter().any(|one| one.down_since.is_none()))
    }

    /// Returns this node's additional addresses.
    #[must_use]
    pub fn own_addresses(&self) -> Vec<IpAddr> {
        self.addresses.borrow().own.clone()
    }
}

/// Probe replies that followed each other without a gap.
#[derive(Clone, Copy, Debug)]
struct Replies {
    first: Tick,
    /// The first one since the selected path last replied.
    ahead: Tick,
    last: Tick,
}

#[derive(Clone, Copy, Debug)]
struct PathState {
    path: NetworkPath,
    /// Since when this node has had no lease connection over the path; `None` while it has one.
    down_since: Option<Tick>,
    replies: Option<Replies>,
}

/// The paths to one member, in order of preference. The first is between the cluster addresses.
#[derive(Clone, Debug, Default)]
pub struct PeerPaths {
    paths: Vec<PathState>,
    /// Index of the path for Raft.
    selected: usize,
}

impl PeerPaths {
    /// Replaces the paths. Those that remain keep their state.
    pub fn set(&mut self, paths: &[NetworkPath]) {
        let selected = self.fallback();
        let before = std::mem::take(&mut self.paths);
        for &path in paths {
            let known = before.iter().find(|one| one.path == path).copied();
            self.paths.push(known.unwrap_or(PathState {
                path,
                down_since: Some(clock::now()),
                replies: None,
            }));
        }
        self.selected = paths.iter().position(|path| Some(*path) == selected).unwrap_or(0);
    }

    /// Returns whether there is more than one path.
    pub fn has_choice(&self) -> bool {
        self.paths.len() > 1
    }

    /// Returns the path for Raft, unless that is the primary one.
    pub fn fallback(&self) -> Option<NetworkPath> {
        if self.selected == 0 {
            return None;
        }
        self.paths.get(self.selected).map(|one| one.path)
    }

    /// Records that the connection over `path` opened or closed.
    pub fn set_up(&mut self, path: NetworkPath, is_up: bool) {
        for one in self.paths.iter_mut().filter(|one| one.path == path) {
            if is_up {
                one.down_since = None;
            } else if one.down_since.is_none() {
                one.down_since = Some(clock::now());
            }
        }
    }

    /// Records a probe reply, and returns whether another path is selected now.
    ///
    /// The selected path is left once another has replied throughout `silence` while it has not. A member that stalls
    /// or restarts is silent on all paths, and so causes no change.
    pub fn on_reply(&mut self, path: NetworkPath, now: Tick, silence: Duration) -> bool {
        let Some(index) = self.paths.iter().position(|one| one.path == path) else { return false };
        let selected_last = self.paths[self.selected].replies.map_or(Tick::ZERO, |r| r.last);

        // A gap starts the run of replies again, and a reply on the selected path ends this path's lead.
        let mut first = now;
        let mut ahead = now;
        if let Some(replies) = self.paths[index].replies
            && now.since(replies.last) < silence
        {
            first = replies.first;
            if replies.ahead > selected_last {
                ahead = replies.ahead;
            }
        }
        self.paths[index].replies = Some(Replies { first, ahead, last: now });

        let has_failed = now.since(ahead) >= silence;
        let has_recovered = index < self.selected && now.since(first) >= RETURN_AFTER;
        if has_failed || has_recovered {
            self.selected = index;
        }
        has_failed || has_recovered
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::Range;

    const SILENCE: Duration = Duration::from_millis(100);

    fn path(network: u8) -> NetworkPath {
        NetworkPath { local: [10, network, 0, 1].into(), remote: [10, network, 0, 2].into() }
    }

    /// Probes every 25 ms for ten seconds while each path is down at the given times. Returns when the selection
    /// changed, and to which path.
    fn changes(down_ms: &[&[(u64, u64)]]) -> Vec<(u64, u8)> {
        let mut peer = PeerPaths::default();
        peer.set(&(0..).zip(down_ms).map(|(n, _)| path(n)).collect::<Vec<_>>());
        let mut changes = Vec::new();
        for ms in (1_000..11_000).step_by(25) {
            // The least preferred path replies first.
            for (n, down) in (0..3_u8).zip(down_ms).rev() {
                let is_down = down.iter().any(|&(start, end)| Range { start, end }.contains(&ms));
                if !is_down && peer.on_reply(path(n), Tick::from_ms(ms), SILENCE) {
                    assert_eq!(peer.fallback(), (n > 0).then(|| path(n)));
                    changes.push((ms, n));
                }
            }
        }
        changes
    }

    #[test]
    fn raft_leaves_a_silent_path_quickly_and_returns_once_it_is_stable() {
        type Row<'a> = (&'a str, &'a [&'a [(u64, u64)]], &'a [(u64, u8)]);
        let rows: &[Row<'_>] = &[
            ("all is well", &[&[], &[]], &[]),
            ("two probes are lost", &[&[(2_000, 2_050)], &[]], &[]),
            ("a stall begins between two probes", &[&[(2_000, 2_075)], &[(2_025, 2_075)]], &[]),
            ("the second path fails", &[&[], &[(2_000, 5_000)]], &[]),
            ("the member restarts", &[&[(2_000, 5_050)], &[(2_000, 5_000)]], &[]),
            ("the first path fails", &[&[(2_000, 5_000)], &[]], &[(2_100, 1), (7_000, 0)]),
            ("it is down from the start", &[&[(0, 11_000)], &[]], &[(1_100, 1)]),
            ("it flaps", &[&[(2_000, 3_000), (4_000, 5_000)], &[]], &[(2_100, 1), (7_000, 0)]),
            (
                "the second fails before the first is stable",
                &[&[(2_000, 3_000)], &[(3_500, 11_000)]],
                &[(2_100, 1), (3_600, 0)],
            ),
            (
                "two of three fail, and the second returns",
                &[&[(2_000, 11_000)], &[(2_000, 4_000)], &[]],
                &[(2_100, 2), (6_000, 1)],
            ),
        ];
        for (what, down_ms, want) in rows {
            assert_eq!(changes(down_ms), *want, "{what}");
        }
    }

    #[test]
    fn the_selection_survives_a_new_path_but_not_the_removal_of_its_own() {
        let mut peer = PeerPaths::default();
        peer.set(&[path(0), path(1)]);
        for ms in [1_000, 1_050, 1_100] {
            peer.on_reply(path(1), Tick::from_ms(ms), SILENCE);
        }
        peer.set(&[path(0), path(2), path(1)]);
        assert_eq!(peer.fallback(), Some(path(1)));
        peer.set(&[path(0), path(2)]);
        assert_eq!(peer.fallback(), None);
    }

    #[test]
    fn a_path_joins_the_nearest_addresses_of_one_ip_version() {
        let parse = |all: &[&str]| all.iter().map(|a| a.parse().unwrap()).collect::<Vec<IpAddr>>();
        let theirs = parse(&["10.2.0.2", "2001:db8::2", "10.1.0.2"]);
        let mut addresses = AdditionalAddresses {
            own: parse(&["10.1.0.1", "10.2.0.1"]),
            peers: [(NodeId(2), theirs)].into(),
        };
        assert_eq!(Vec::from_iter(addresses.paths_to(NodeId(2))), [path(2), path(1)]);
        assert_eq!(addresses.paths_to(NodeId(3)).count(), 0, "the peer has no additional address");
        addresses.own.clear();
        assert_eq!(addresses.paths_to(NodeId(2)).count(), 0, "this node has none");
    }
}
