//! The day of the caller's line.

use super::{CALLER, RECOVER, Site, odd};
use crate::lab::cluster::{NodeName, eventually, user_name};
use anyhow::{Result, ensure};
use api::ReadLevel;
use api::types::past::LineStep;
use api::types::{SubscriberOrder, SubscriberQuery};

/// What a probe every 5 ms comes to, in bits per second: wide, since a busy machine sends fewer.
const PROBES_BPS: std::ops::Range<u64> = 5_000..500_000;

impl Site {
    /// Subscribers send for a while, and then answer echoes; the caller's page is open.
    pub(super) async fn sees_line(&self) -> Result<String> {
        let query = SubscriberQuery { order: Some(SubscriberOrder::Rate), ..Default::default() };
        self.lab.subscribers.probe(true);
        let busiest = eventually("sessions have a present rate", RECOVER, || async {
            let (cluster, level) = (&self.lab.cluster, ReadLevel::default());
            let all = cluster.ask(async |c| c.subscribers(&query, level).await).await?.sessions;
            let rates: Vec<_> = all.iter().map(|one| one.bps_in + one.bps_out).collect();
            ensure!(rates.is_sorted_by(|a, b| a >= b), "not in order: {rates:?}");
            ensure!(!rates.is_empty() && rates.iter().all(|r| PROBES_BPS.contains(r)), "{rates:?}");
            Ok(rates[0])
        })
        .await;
        self.lab.subscribers.probe(false);
        let busiest = busiest?;
        for node in (0..self.lab.cluster.nodes()).map(NodeName) {
            self.has_day(node).await?;
        }
        self.finds_caller().await?;
        self.browser.reads("time of an echo").await?;
        Ok(format!("{busiest} bit/s at most"))
    }

    /// A node knows of the caller's traffic and echoes without asking another.
    pub(super) async fn has_day(&self, node: NodeName) -> Result<String> {
        let name = odd(&user_name(CALLER));
        eventually(&format!("{node} knows the line"), RECOVER, || async {
            let line = self.lab.cluster.client(node).line(&name, ReadLevel::Local).await?;
            let steps = line.data.steps;
            let has_carried = |step: &LineStep| step.bps_in > 0 && step.bps_out > 0;
            let has_echoed = steps.iter().any(|step| step.echo_ms.is_some());
            ensure!(steps.iter().any(has_carried) && has_echoed, "{steps:?}");
            Ok(String::new())
        })
        .await
    }
}
