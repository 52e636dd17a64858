//! The subscribers behind the LAC.

use super::{Subscribers, tick};
use crate::cluster::Cluster;
use crate::lac::TUNNELS;
use crate::site::SUBSCRIBERS;
use anyhow::{Context as _, Result, ensure};
use model::DownReason;
use raft_store::Command;
use rand::RngExt as _;
use std::ops::Range;

/// This many never log out.
const STEADY: usize = 6;

impl Subscribers {
    fn tunnelled(&self) -> Range<usize> {
        SUBSCRIBERS..self.all.len()
    }

    /// Connects those that are offline. Without `all`, one tunnel is left to open during the faults.
    pub(crate) fn place_calls(&mut self, cluster: &Cluster, all: bool) -> Result<()> {
        let may_be_stale = self.lac.may_have_lost_message(cluster);
        for i in self.tunnelled().filter(|i| all || !i.is_multiple_of(TUNNELS.into())) {
            let host = &mut self.all[i].host;
            if host.address.is_none() && may_be_stale {
                // Its ICRQ may be lost, and only a timeout would end the call.
                host.vanish();
            }
            host.connect(tick(cluster.now));
            self.settle(i, cluster)?;
        }
        Ok(())
    }

    /// Lets a random one log in or out, or give up its login; or an operator disconnects it.
    pub(crate) fn churn_calls(&mut self, cluster: &Cluster) -> Result<()> {
        for (i, subscriber) in self.all.iter().enumerate().skip(SUBSCRIBERS) {
            ensure!(
                subscriber.address().is_none() || subscriber.session(&cluster.state).is_some(),
                "the cluster lost the L2TP session of subscriber {i}"
            );
        }
        let i = self.lac.rng.random_range(SUBSCRIBERS + STEADY..self.all.len());
        let (subscriber, now) = (&mut self.all[i], tick(cluster.now));
        match (subscriber.session(&cluster.state), self.lac.rng.random_ratio(1, 4)) {
            (Some(session), true) => {
                subscriber.is_disconnected = true;
                let (session, reason) = (session.id, DownReason::AdminReset);
                cluster.propose(Command::Disconnect { session, reason });
            }
            (Some(_), false) | (None, true) => subscriber.host.disconnect(now),
            (None, false) => subscriber.host.connect(now),
        }
        self.settle(i, cluster)
    }

    /// Checks that LAC and cluster have the same calls, and that the subscribers of [`Self::place_calls`] have their sessions.
    pub(crate) fn check_calls(&self, cluster: &Cluster, all: bool) -> Result<()> {
        for i in self.tunnelled().filter(|i| all || !i.is_multiple_of(TUNNELS.into())) {
            let session = self.all[i].session(&cluster.state);
            session.with_context(|| format!("L2TP subscriber {i} has no session"))?;
        }
        self.lac.relay.check_calls(cluster.state.tunnels().map(|t| (t.id, &t.saved)))
    }
}
