//! Lease expiry check: DHCP clients abandon their leases, which must expire on time by the real clock, regardless of
//! the leader's wall clock.

use crate::scenario::Lab;
use anyhow::{Context as _, Result, bail, ensure};
use api::ReadLevel;
use api::types::SubscriberQuery;
use dataplane::boottime_now;
use model::{SessionId, Tick};
use nix::time::{ClockId, clock_gettime};
use std::net::Ipv4Addr;
use std::time::Duration;

/// Tolerance for early expiry: timestamps are whole seconds, and the replicated time may drift by 0.2 %.
const EARLY_MAX: Duration = Duration::from_secs(3);
/// Tolerance for late expiry in a healthy cluster.
const LATE_MAX: Duration = Duration::from_secs(10);

/// A DHCP client that repeatedly abandons its lease.
#[derive(Clone, Copy, Debug)]
struct SilentClient {
    index: usize,
    abandoned: Option<AbandonedLease>,
}

/// A lease whose client is gone.
#[derive(Clone, Copy, Debug)]
struct AbandonedLease {
    session: SessionId,
    address: Ipv4Addr,
    due: Tick,
    /// Time without a majority since it was abandoned. No lease expires meanwhile.
    delay: Duration,
}

/// Tracks abandoned leases until they expire.
pub(super) struct LeaseExpiry {
    clients: Vec<SilentClient>,
    lease: Duration,
    lapsed: usize,
    started_s: u64,
}

impl LeaseExpiry {
    /// Takes over these subscribers; no other code may connect them.
    ///
    /// # Errors
    /// Fails if the clock cannot be read.
    pub(super) fn new(indices: impl Iterator<Item = usize>, lease: Duration) -> Result<Self> {
        let clients = indices.map(|index| SilentClient { index, abandoned: None }).collect();
        Ok(Self { clients, lease, lapsed: 0, started_s: started_s()? })
    }

    /// Number of leases that expired on time.
    pub(super) fn lapsed(&self) -> usize {
        self.lapsed
    }

    /// Allows the leases that are abandoned now to expire `delay` later.
    pub(super) fn allow_delay(&mut self, delay: Duration) {
        let leases = self.clients.iter_mut().filter_map(|client| client.abandoned.as_mut());
        leases.for_each(|lease| lease.delay += delay);
    }

    /// Checks every abandoned lease. Call only while the cluster is healthy.
    ///
    /// # Errors
    /// Fails if a lease expired early or late, or the cluster does not respond.
    pub(super) async fn check(&mut self, lab: &Lab) -> Result<()> {
        let clock =
            lab.cluster.request_with_retry("the cluster's time", async |c| c.clock().await).await?;
        let true_s = self.started_s + boottime_now().as_ms() / 1000;
        ensure!(
            clock.time.abs_diff(true_s) <= EARLY_MAX.as_secs(),
            "replicated time is {}, real time is {true_s}: {clock:?}",
            clock.time
        );
        for client in &mut self.clients {
            client.abandoned = match client.abandoned {
                None => abandon(lab, client.index, self.lease, self.started_s).await?,
                Some(abandoned) => {
                    let there = session_at(lab, abandoned.address).await?;
                    if there == Some(abandoned.session) {
                        let late = boottime_now().since(abandoned.due);
                        if late > LATE_MAX + abandoned.delay {
                            let read = async |c: &client::Client| {
                                c.subscriber(abandoned.session, ReadLevel::Linearizable).await
                            };
                            let session = lab.cluster.request_with_retry("a session", read).await?;
                            let (s, time) = (late.as_secs(), clock.time);
                            bail!(
                                "at {time} a lease still exists {s} s after its expiry: {session:?}"
                            );
                        }
                        Some(abandoned)
                    } else if boottime_now() + EARLY_MAX < abandoned.due {
                        bail!(
                            "the lease of {} expired {} s early",
                            abandoned.address,
                            abandoned.due.since(boottime_now()).as_secs()
                        );
                    } else {
                        self.lapsed += 1;
                        lab.subscribers.connect(client.index);
                        None
                    }
                }
            };
        }
        Ok(())
    }
}

/// Silences a client that has an address and returns its lease.
async fn abandon(
    lab: &Lab,
    index: usize,
    lease: Duration,
    started_s: u64,
) -> Result<Option<AbandonedLease>> {
    let Some(address) = lab.subscribers.shared().seen[index].address() else { return Ok(None) };
    lab.subscribers.vanish(index).await?;
    let session = session_at(lab, address).await?;
    let session =
        session.with_context(|| format!("no session has {address}, which was acknowledged"))?;
    let read = async |c: &client::Client| c.subscriber(session, ReadLevel::Linearizable).await;
    let detail = lab.cluster.request_with_retry("a session", read).await?;
    let ends_s = detail.lease_expires_at.context("DHCP session has no lease expiry")?;
    let left =
        Duration::from_secs(ends_s.saturating_sub(started_s + boottime_now().as_ms() / 1000));
    ensure!(
        left > EARLY_MAX && left <= lease + EARLY_MAX,
        "a fresh lease of {} s expires in {} s of real time",
        lease.as_secs(),
        left.as_secs()
    );
    Ok(Some(AbandonedLease { session, address, due: boottime_now() + left, delay: Duration::ZERO }))
}

async fn session_at(lab: &Lab, address: Ipv4Addr) -> Result<Option<SessionId>> {
    let query = SubscriberQuery { ip: Some(address), ..SubscriberQuery::default() };
    let read = async |c: &client::Client| c.subscribers(&query, ReadLevel::Linearizable).await;
    let found = lab.cluster.request_with_retry("the session with an address", read).await?;
    Ok(found.sessions.first().map(|s| s.id))
}

/// Returns the host's boot time in Unix seconds. The cluster keeps its initial time base even if the wall clock steps
/// later.
fn started_s() -> Result<u64> {
    let wall_s = u64::try_from(clock_gettime(ClockId::CLOCK_REALTIME)?.tv_sec())?;
    Ok(wall_s.saturating_sub(boottime_now().as_ms() / 1000))
}
