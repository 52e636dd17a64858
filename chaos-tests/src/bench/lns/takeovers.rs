//! Takeovers with open connections, while subscribers log in and out.

use super::{EACH, Site};
use crate::access::checks::Checks;
use crate::bench::hosts::place;
use crate::lab::churn::Churn;
use crate::lab::cluster::pause;
use crate::lab::faults::Fault;
use crate::lab::probe::Percentiles;
use crate::lab::subscribers::SubscriberState;
use crate::lab::topology::{TARGET, TARGET6};
use anyhow::{Context as _, Result, ensure};
use generators::connections::Connections;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const FAULTS: [Fault; 3] = [Fault::Planned, Fault::Kill, Fault::Power];
/// One connection of each kind, for each host and address family.
const CONNECTIONS: usize = 24;
/// The limit of an L2TP gap, relative to PPPoE's.
const GAP_RATIO_MAX: f64 = 1.5;

/// The median, over the takeovers, of the longest outage of any measured session in milliseconds, by fault.
type Gaps = BTreeMap<&'static str, f64>;

impl Site {
    /// Returns the sum of a counter over all subscribers.
    fn total(&self, counter: fn(&SubscriberState) -> &AtomicU64) -> u64 {
        self.lab
            .subscribers
            .shared()
            .seen
            .iter()
            .map(|seen| counter(seen).load(Ordering::Acquire))
            .sum()
    }

    pub(super) async fn take_over(
        &mut self,
        hosts: &[String],
        checks: &mut Checks,
        result: &mut Map<String, Value>,
    ) -> Result<()> {
        let targets = [IpAddr::from(TARGET), TARGET6.into()];
        let servers = targets.map(|target| place("tdm-core", target)).into();
        let path = |n: usize| place(&hosts[n / 2 % hosts.len()], targets[n % 2]);
        let connections = Connections::open(servers, path, CONNECTIONS).await?;
        let tunnels = self.used_tunnels().await?;
        ensure!(tunnels.len() > usize::from(self.args.tunnels), "only {tunnels:?} have sessions");
        let (subscribers, plan) = (self.lab.subscribers.handle(), self.args.plan());
        let (mark, ended, logins) =
            (subscribers.mark(), self.total(|seen| &seen.lost), self.total(|seen| &seen.came_up));
        // With the 10 ms of `run`, 10 or 50 changes a second.
        let rest = Duration::from_millis(if self.args.quick { 90 } else { 10 });
        let churn = tokio::spawn(async move {
            let mut churn = Churn::new(plan.steady()..plan.total());
            loop {
                churn.run(&subscribers, Duration::from_millis(1), 1).await;
                pause(rest).await;
            }
        });
        let gaps = self.measure().await;
        churn.abort();
        let [pppoe, l2tp] = gaps?;

        let survival = connections.judge().await.survival().context("no connections")?;
        let (kept, left) = (self.lab.subscribers.kept(&mark), self.used_tunnels().await?);
        let lost_steady = kept.sessions - kept.kept;
        let lost = lost_steady.max((self.total(|seen| &seen.lost) - ended).try_into()?);
        if lost > 0 {
            let churning = lost - lost_steady;
            eprintln!(
                "lab: lost {lost_steady} steady sessions, and {churning} that had just logged in"
            );
        }
        let at_lac = self.lab.subscribers.shared().lac.tunnels_ended.load(Ordering::Relaxed);
        let tunnels_lost = tunnels.iter().filter(|id| !left.contains(id)).count().max(at_lac);
        for (key, noun, lost, all) in [
            ("lost", "session", lost, kept.sessions),
            ("tunnels_lost", "tunnel", tunnels_lost, tunnels.len()),
            ("connections_lost", "connection", survival.before - survival.after, survival.before),
        ] {
            let found = (lost == 0)
                .then(|| all.to_string())
                .with_context(|| format!("{lost} of {all} were lost"));
            checks.note("takeover", &format!("every {noun} survives"), found);
            result.insert(key.into(), json!(lost));
        }
        checks.note("takeover", "only the active node sends", self.one_active_node());
        if !self.args.quick {
            checks.note(
                "takeover",
                "gaps are at most 1.5 times PPPoE's",
                compare(&l2tp, &pppoe, plan.probe_interval),
            );
        }
        result.insert("gap_ms".into(), json!(l2tp));
        result.insert("pppoe_gap_ms".into(), json!(pppoe));
        result.insert("logins".into(), json!(self.total(|seen| &seen.came_up) - logins));
        Ok(())
    }

    /// Injects the faults in turn. Returns the gaps of PPPoE and of L2TP.
    async fn measure(&mut self) -> Result<[Gaps; 2]> {
        let mut runs: [BTreeMap<_, Vec<Duration>>; 2] = Default::default();
        for (n, fault) in (1..=self.args.takeovers).zip(FAULTS.into_iter().cycle()) {
            let measured =
                self.lab.measure(fault).await.with_context(|| format!("takeover {n}"))?;
            let longest = |kind: usize| {
                let both = [&measured.up, &measured.down]
                    .map(|gaps| gaps.iter().skip(kind * EACH).take(EACH));
                both.into_iter().flatten().map(|gap| gap.silence).max().unwrap_or_default()
            };
            let [pppoe, l2tpns, simulated] = [0, 1, 2].map(longest);
            if !self.args.json {
                println!(
                    "takeover {n}, {fault}: PPPoE {pppoe:.1?}, l2tpns {l2tpns:.1?}, simulated LAC {simulated:.1?}"
                );
            }
            for (runs, gap) in runs.iter_mut().zip([pppoe, l2tpns.max(simulated)]) {
                runs.entry(fault.name()).or_default().push(gap);
            }
            self.settled().await?;
        }
        Ok(runs.map(|runs| {
            runs.into_iter()
                .map(|(fault, mut gaps)| (fault, Percentiles::of(&mut gaps).p50))
                .collect()
        }))
    }

    fn one_active_node(&self) -> Result<String> {
        let nodes = self.lab.watcher.owners_max();
        ensure!(nodes == 1, "{nodes} nodes were active at once");
        self.lab.watcher.frame_report().verdict().map(|()| String::new())
    }
}

/// Compares the gaps. A difference of one probe interval is within the measurement's resolution.
fn compare(l2tp: &Gaps, pppoe: &Gaps, probe_interval: Duration) -> Result<String> {
    for ((fault, gap), baseline) in l2tp.iter().zip(pppoe.values()) {
        let limit =
            (baseline * GAP_RATIO_MAX).max(baseline + probe_interval.as_secs_f64() * 1000.0);
        ensure!(*gap <= limit, "{fault}: {gap} ms, and {baseline} ms with PPPoE");
    }
    Ok(String::new())
}
