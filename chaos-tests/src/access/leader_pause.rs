//! A leader that stands still for a moment, as virtual machines do, must not take a group from its healthy owner: the
//! renewals that it has missed are there when it wakes.

use super::Site;
use super::checks::Checks;
use crate::lab::cluster::pause;
use crate::lab::stalls::Stalls;
use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::Signal;
use std::time::Duration;

/// Longer than a promise lives without renewal, and hardly an election.
const STILL: Duration = Duration::from_millis(190);
/// Between two of them.
const AWAKE: Duration = Duration::from_millis(500);
const TIMES: usize = 5;
const PATIENCE: Duration = Duration::from_secs(10);

impl Site {
    pub(super) async fn check_standstill(&self, checks: &mut Checks) {
        let found = self.leader_stands_still().await;
        checks.note("takeover", "a leader that stands still takes no group", found);
    }

    async fn leader_stands_still(&self) -> Result<String> {
        let stalls = Stalls::watch();
        let cluster = &self.lab.cluster;
        let before = cluster.status().await?;
        let mut struck = 0;
        for _ in 0..TIMES {
            let led = cluster.wait("somebody leads", PATIENCE, |s| s.leader.is_some()).await?;
            let leader = led.leader.context("nobody leads")?;
            let leader = cluster.by_name(&leader)?;
            if leader != cluster.owner().await? {
                cluster.signal(leader, Signal::SIGSTOP)?;
                pause(STILL).await;
                cluster.signal(leader, Signal::SIGCONT)?;
                struck += 1;
            }
            pause(AWAKE).await;
        }
        self.lab.wait_ready(PATIENCE).await?;
        let after = cluster.status().await?;
        let epoch = |status: &api::types::ClusterStatus| status.groups.first().map(|g| g.epoch);
        let is_same = epoch(&before) == epoch(&after);
        ensure!(is_same || stalls.may_have_cost_a_lease(), "the group was taken from its owner");
        ensure!(struck > 0, "the leader owned the group all the time");
        Ok(format!("{struck} times {} ms", STILL.as_millis()))
    }
}
