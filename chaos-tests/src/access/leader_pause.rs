//! Checks that a briefly paused leader does not fail over a healthy group: the lease renewals that it missed are queued
//! when it resumes.

use super::Site;
use super::checks::Checks;
use crate::lab::cluster::pause;
use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::Signal;
use std::time::Duration;

/// Pause length: long enough for a lease promise to lapse, and rarely long enough for an election.
const PAUSE: Duration = Duration::from_millis(190);
/// Time between pauses.
const AWAKE: Duration = Duration::from_millis(500);
const TIMES: usize = 5;
const TIMEOUT: Duration = Duration::from_secs(10);

impl Site {
    pub(super) async fn check_leader_pause(&self, checks: &mut Checks) {
        let found = self.pause_leader().await;
        checks.note("takeover", "a paused leader causes no failover", found);
    }

    async fn pause_leader(&self) -> Result<String> {
        let cluster = &self.lab.cluster;
        let before = cluster.status().await?;
        let mut pauses = 0;
        for _ in 0..TIMES {
            let led = cluster.wait("there is a leader", TIMEOUT, |s| s.leader.is_some()).await?;
            let leader = led.leader.context("there is no leader")?;
            let leader = cluster.by_name(&leader)?;
            if leader != cluster.owner().await? {
                cluster.signal(leader, Signal::SIGSTOP)?;
                pause(PAUSE).await;
                cluster.signal(leader, Signal::SIGCONT)?;
                pauses += 1;
            }
            pause(AWAKE).await;
        }
        self.lab.wait_ready(TIMEOUT).await?;
        let after = cluster.status().await?;
        let epoch = |status: &api::types::ClusterStatus| status.groups.first().map(|g| g.epoch);
        ensure!(epoch(&before) == epoch(&after), "the group failed over");
        ensure!(pauses > 0, "the leader was always the active node");
        Ok(format!("{pauses} times {} ms", PAUSE.as_millis()))
    }
}
