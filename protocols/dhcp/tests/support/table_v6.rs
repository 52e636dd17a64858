//! An in-memory DHCPv6 lease table that stands in for the replicated state.

use dhcp::ClientKey;
use dhcp::v6::wire::IaKind;
use dhcp::v6::{Commit, Holding, Lease, Leases, LinkConfig, Outcome};
use model::{Ipv6Net, SessionId, Tick};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Leases by session, mirroring the Raft state machine.
pub(crate) struct LeaseTable {
    cfg: LinkConfig,
    leases: BTreeMap<u64, (Lease, Tick)>,
    declined: BTreeSet<Ipv6Net>,
    sessions: u64,
}

impl LeaseTable {
    pub(crate) fn new(cfg: &LinkConfig) -> Self {
        let cfg = cfg.clone();
        Self { cfg, leases: BTreeMap::new(), declined: BTreeSet::new(), sessions: 0 }
    }

    /// Removes expired leases.
    pub(crate) fn expire(&mut self, now: Tick) {
        self.leases.retain(|_, (_, until)| *until > now);
    }

    pub(crate) fn apply(&mut self, commit: &Commit, now: Tick) -> Outcome {
        self.expire(now);
        let until = |valid_s: &u32| now + Duration::from_secs((*valid_s).into());
        let done = match commit {
            Commit::Grant { key, holding, valid_s, .. } => {
                self.grant(key, *holding, until(valid_s))
            }
            Commit::Renew { session, valid_s } => self.leases.get_mut(&session.0).map(|lease| {
                lease.1 = until(valid_s);
            }),
            Commit::Release { session, holding } => self.take(*session, *holding),
            Commit::Decline { session, address } => {
                self.declined.insert(Ipv6Net::host(*address));
                let lease = self.leases.get(&session.0);
                let address = lease.and_then(|(lease, _)| lease.holding.address);
                self.take(*session, Holding { address, prefix: None })
            }
        };
        if done.is_some() { Outcome::Done } else { Outcome::Refused }
    }

    fn grant(&mut self, key: &ClientKey, holding: Holding, until: Tick) -> Option<()> {
        let is_taken = |net: &Ipv6Net| {
            self.declined.contains(net)
                || self.holder(*net).is_some_and(|lease| lease.key.identity() != key.identity())
        };
        if holding.address.iter().chain(&holding.prefix).any(|held| is_taken(&held.net)) {
            return None;
        }
        self.leases.retain(|_, (lease, _)| lease.key.identity() != key.identity());
        self.sessions += 1;
        let lease = Lease { session: SessionId(self.sessions), key: key.clone(), holding };
        self.leases.insert(self.sessions, (lease, until));
        Some(())
    }

    fn take(&mut self, session: SessionId, gone: Holding) -> Option<()> {
        let (lease, _) = self.leases.get_mut(&session.0)?;
        let had = lease.holding;
        lease.holding = Holding {
            address: had.address.filter(|held| gone.address != Some(*held)),
            prefix: had.prefix.filter(|held| gone.prefix != Some(*held)),
        };
        if lease.holding.is_empty() {
            self.leases.remove(&session.0);
        }
        Some(())
    }

    /// Returns the lease that contains this address or prefix.
    pub(crate) fn holder(&self, net: Ipv6Net) -> Option<&Lease> {
        self.leases.values().map(|(lease, _)| lease).find(|lease| {
            let Holding { address, prefix } = lease.holding;
            address.iter().chain(&prefix).any(|held| held.net == net)
        })
    }
}

impl Leases for LeaseTable {
    fn by_client(&self, key: &ClientKey) -> Option<Lease> {
        let mut leases = self.leases.values().map(|(lease, _)| lease);
        leases.find(|lease| lease.key.identity() == key.identity()).cloned()
    }

    fn free(&self, _key: &ClientKey, kind: IaKind, wanted: Ipv6Net) -> Option<Ipv6Net> {
        let pool = match kind {
            IaKind::Address => self.cfg.addresses?,
            IaKind::Prefix => self.cfg.prefixes?,
        };
        let mut at = 0;
        while pool.nth(at) != wanted && at < pool.count().min(1 << 16) {
            at += 1;
        }
        (0..pool.count().min(1 << 16))
            .map(|n| pool.nth(at + n))
            .find(|net| self.holder(*net).is_none() && !self.declined.contains(net))
    }
}
