//! Checks session counters across failovers: they never decrease, a planned failover loses no counts, and a crash loses
//! at most the counts since the last report.

use crate::lab::cluster::{ADMIN, NodeName, client_of, eventually, pause};
use crate::scenario::Lab;
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use api::ReadLevel;
use api::types::{LoginRequest, SubscriberDetail, SubscriberQuery};
use dataplane::boottime_now;
use model::{Secret, SessionId};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Number of PPPoE and of DHCP subscribers sampled.
const EACH: usize = 2;
/// Delay between two reads.
const POLL: Duration = Duration::from_millis(30);
/// Interval of the active node's counter reports, plus slack for a busy host.
const REPORTS: Duration = Duration::from_secs(3 + 2);
/// Timeout for counters to replicate or to settle.
const WITHIN: Duration = Duration::from_secs(15);

/// Packets and bytes, from and to the subscriber.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Reading([u64; 4]);

impl Reading {
    fn of(s: &SubscriberDetail) -> Self {
        Self([s.packets_in, s.packets_out, s.bytes_in, s.bytes_out])
    }

    fn reaches(self, before: Self) -> bool {
        self.0.iter().zip(before.0).all(|(now, before)| *now >= before)
    }
}

/// Counters and received probes of each subscriber, taken while traffic was stopped.
pub struct Snapshot(BTreeMap<usize, (Reading, [u64; 2])>);

/// Polls counters from each node in turn until dropped.
pub struct Watch {
    sessions: BTreeMap<usize, SessionId>,
    found: Arc<Mutex<Vec<String>>>,
    task: tokio::task::JoinHandle<()>,
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Watch {
    /// Picks sample sessions and starts polling them.
    ///
    /// # Errors
    /// Fails if no node lists the sessions.
    pub async fn start(lab: &Lab) -> Result<Self> {
        let mut sessions = BTreeMap::new();
        let plan = *lab.subscribers.plan();
        let chosen = (0..plan.pppoe.min(EACH)).chain((plan.pppoe..plan.total()).take(EACH));
        for i in chosen {
            let ip = lab.subscribers.shared().seen[i].address();
            let query = SubscriberQuery { ip, ..SubscriberQuery::default() };
            let list =
                lab.cluster.request(async |c| c.subscribers(&query, ReadLevel::Linearizable).await);
            let id = list.await?.sessions.first().map(|s| s.id);
            sessions.insert(i, id.with_context(|| format!("subscriber {i} has no session"))?);
        }
        let found = Arc::new(Mutex::new(Vec::new()));
        let clients = (0..lab.cluster.nodes()).map(|i| client_of(i, Duration::from_secs(2)));
        let clients: Vec<client::Client> = clients.collect::<Result<_>>()?;
        let ids = sessions.values().copied().collect();
        let task = tokio::spawn(watch(clients, ids, found.clone()));
        Ok(Self { sessions, found, task })
    }

    /// Fails if a counter was seen to decrease.
    ///
    /// # Errors
    /// The first violation.
    pub fn verdict(&self) -> Result<()> {
        match self.found.lock().unwrap_or_else(PoisonError::into_inner).first() {
            Some(violation) => bail!("{violation}"),
            None => Ok(()),
        }
    }

    /// Waits until the standby and the witness have received the counters of the sampled sessions.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn wait_replicated(&self, lab: &Lab) -> Result<()> {
        let owner = lab.cluster.owner().await?;
        for node in (0..lab.cluster.nodes()).map(NodeName).filter(|n| *n != owner) {
            for id in self.sessions.values() {
                let now = self.at_owner(lab, *id).await?;
                eventually(&format!("{node} has {now:?} for session {id}"), WITHIN, || async {
                    let read = lab.cluster.client(node).subscriber(*id, ReadLevel::Local).await?;
                    let read = Reading::of(&read.data);
                    ensure!(read.reaches(now), "read {read:?}");
                    Ok(())
                })
                .await?;
            }
        }
        Ok(())
    }

    async fn at_owner(&self, lab: &Lab, id: SessionId) -> Result<Reading> {
        let answer = lab.cluster.request(async |c| c.subscriber(id, ReadLevel::Linearizable).await);
        Ok(Reading::of(&answer.await?))
    }

    /// Stops the probes, takes a snapshot once all counts have settled, and restarts the probes.
    ///
    /// # Errors
    /// Fails if the counts do not settle.
    pub async fn snapshot(&self, lab: &Lab) -> Result<Snapshot> {
        lab.subscribers.probe(false);
        let last = Mutex::new(None);
        let snapshot = eventually("the counters settle", WITHIN, || async {
            let mut now = BTreeMap::new();
            for (&i, &id) in &self.sessions {
                let reading = self.at_owner(lab, id).await?;
                let seen = &lab.subscribers.shared().seen[i];
                now.insert(i, (reading, [seen.up.received(), seen.down.received()]));
            }
            let mut last = last.lock().unwrap_or_else(PoisonError::into_inner);
            if last.as_ref() == Some(&now) {
                return Ok(Snapshot(now));
            }
            *last = Some(now);
            Err(anyhow!("still changing"))
        })
        .await;
        lab.subscribers.probe(true);
        let snapshot = snapshot?;
        lab.flowing(boottime_now()).await?;
        Ok(snapshot)
    }

    /// Returns the most packets of any session and direction that arrived between two snapshots but were not counted.
    #[must_use]
    pub fn missing(before: &Snapshot, after: &Snapshot) -> u64 {
        let mut most = 0;
        for (i, (now, arrived)) in &after.0 {
            let Some((was, had_arrived)) = before.0.get(i) else { continue };
            for way in 0..2 {
                let counted = now.0[way].saturating_sub(was.0[way]);
                most = most.max((arrived[way] - had_arrived[way]).saturating_sub(counted));
            }
        }
        most
    }

    /// Packets per session and direction between two counter reports.
    #[must_use]
    pub fn between_reports(lab: &Lab) -> u64 {
        let probes = REPORTS.as_millis() / lab.subscribers.plan().probe_interval.as_millis().max(1);
        u64::try_from(probes).unwrap_or(u64::MAX)
    }
}

async fn watch(
    mut clients: Vec<client::Client>,
    ids: Vec<SessionId>,
    found: Arc<Mutex<Vec<String>>>,
) {
    let mut greatest: BTreeMap<SessionId, Reading> = BTreeMap::new();
    loop {
        for (node, client) in clients.iter_mut().enumerate() {
            for id in &ids {
                pause(POLL).await;
                let Ok(answer) = client.subscriber(*id, ReadLevel::Linearizable).await else {
                    let login =
                        LoginRequest { username: ADMIN.0.into(), password: Secret::new(ADMIN.1) };
                    if let Ok(token) = client.login(&login).await {
                        *client = client.with_token(token.data.access_token);
                    }
                    break;
                };
                let now = Reading::of(&answer.data);
                let before = greatest.entry(*id).or_insert(now);
                if !now.reaches(*before) {
                    let text = format!(
                        "{}: counters of session {id} went from {before:?} to {now:?}",
                        NodeName(node)
                    );
                    found.lock().unwrap_or_else(PoisonError::into_inner).push(text);
                }
                *before = now;
            }
        }
    }
}
