//! Rounds with a fault that takes the majority away. Each runs alone, and traffic must flow while it lasts.

use super::{FaultKind, POLL, Run};
use crate::lab::cluster::{Profile, pause};
use crate::lab::outcome::Spoiled;
use crate::lab::quorum_faults::QuorumFault;
use crate::lab::subscribers::Mark;
use anyhow::{Context as _, Result, anyhow, bail};
use dataplane::boottime_now;
use rand::RngExt as _;
use std::time::Duration;

impl Run {
    /// Injects `fault`, checks that the stable sessions outlast the lease, heals it, and checks the cluster.
    pub(super) async fn lose_majority(
        &mut self,
        kind: FaultKind,
        fault: QuorumFault,
        mark: &Mark,
    ) -> Result<()> {
        self.timeline.note(&format!("inject {fault}"));
        self.registers.burst(&self.lab, &mut self.workload_rng);
        let (injected_at, stalled_before) = (boottime_now(), self.stalls.total());
        let injected = fault.inject(&mut self.lab.cluster).await;
        let mut outstanding = injected.with_context(|| format!("inject {fault}"))?;
        let lease = Profile::Default.lease();
        let length = Duration::from_millis(self.rng.random_range(500..3000));
        self.run_workload(length.max(2 * lease)).await;
        let forwarded = self.wait_for_traffic().await;
        let stalled = self.stalls.total().saturating_sub(stalled_before);
        let starts = self.start_count();
        outstanding.heal(&mut self.lab.cluster).await.with_context(|| format!("heal {fault}"))?;
        self.faults.count(kind, outstanding.acted);
        let shown = if outstanding.acted { "" } else { " (no effect observed)" };
        self.timeline.note(&format!("heal {fault}{shown}"));
        let extra = kind.extra_recovery() + self.start_time(starts);
        self.lease_expiry.allow_delay(boottime_now().since(injected_at) + extra);
        self.recover(extra, mark).await?;
        if let Some(violation) = outstanding.violation {
            bail!("during {fault}: {violation}");
        }
        let forwarded = forwarded.with_context(|| format!("during {fault}"));
        // A fence that a host stall has closed may stay closed until the majority is back.
        if stalled >= lease / 2 {
            return forwarded.context(Spoiled(stalled));
        }
        forwarded
    }

    /// Waits until every stable session carries traffic. It needs no API, which the fault may have cut off.
    async fn wait_for_traffic(&self) -> Result<()> {
        let begun = (boottime_now(), self.stalls.total());
        while !self.stable_sessions_flow(begun.0) {
            self.in_time(begun, anyhow!("subscribers are offline"))?;
            pause(POLL).await;
        }
        Ok(())
    }
}
