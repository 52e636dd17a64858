//! Logins and logouts of further subscribers while a gateway is measured.

use anyhow::{Context as _, Result, anyhow};
use dataplane::{Dataplane, SessionChange, SessionEntry, boottime_now};
use model::SessionId;
use nix::sched::{CpuSet, sched_setaffinity};
use nix::unistd::Pid;
use std::collections::VecDeque;
use std::time::Duration;
use testbed::frames::Subscriber;
use testbed::gateway::Gateway;
use testbed::netns::enter;
use tokio::sync::oneshot;

/// Number of further subscribers that stay logged in.
const ONLINE: usize = Subscriber::FURTHER / 2;

/// The further subscribers of one gateway. They send no packets.
pub(super) struct Logins<'a> {
    gateway: &'a Gateway,
    /// The CPUs on which sessions are programmed.
    cpus: CpuSet,
    /// Their sessions, the oldest first.
    online: VecDeque<SessionEntry>,
    /// Number of logins so far.
    count: usize,
    /// Number of logouts during measurements, and the duration of those.
    measured: (u32, Duration),
}

impl<'a> Logins<'a> {
    /// Returns `None` for a variant without logins.
    pub(super) fn of(gateway: &'a Gateway, cpus: CpuSet) -> Option<Self> {
        let (online, measured) = (VecDeque::new(), (0, Duration::ZERO));
        (gateway.variant.logins_per_s > 0).then_some(Self {
            gateway,
            cpus,
            online,
            count: 0,
            measured,
        })
    }

    /// Runs `measure`, while another thread programs logins and logouts and runs the data plane's tasks, as the daemon
    /// does.
    ///
    /// # Errors
    /// Fails if `measure` fails or a session cannot be programmed.
    pub(super) fn during<T>(&mut self, measure: impl FnOnce() -> Result<T>) -> Result<T> {
        let (stop, stopped) = oneshot::channel();
        std::thread::scope(|scope| {
            let daemon = scope.spawn(|| {
                let gateway = self.gateway;
                enter(&gateway.namespace)?;
                sched_setaffinity(Pid::from_raw(0), &self.cpus)?;
                let plane = gateway.dataplane.as_ref().context("logins need a data plane")?;
                let runtime = gateway.runtime.as_ref().context("logins need a runtime")?;
                runtime.block_on(self.run(plane, stopped))
            });
            let measured = measure();
            drop(stop);
            daemon.join().map_err(|_| anyhow!("the thread for logins panicked"))??;
            measured
        })
    }

    /// Returns the rate of logouts, and so of logins, that was reached during measurements.
    pub(super) fn per_s(&self) -> f64 {
        f64::from(self.measured.0) / self.measured.1.as_secs_f64().max(f64::EPSILON)
    }

    async fn run(&mut self, plane: &Dataplane, mut stopped: oneshot::Receiver<()>) -> Result<()> {
        while self.online.len() < ONLINE {
            plane.apply(&[self.login()]).await?;
        }
        let since = boottime_now();
        // Logins and logouts alternate, each in a call of its own.
        let period = Duration::from_secs(1) / (2 * self.gateway.variant.logins_per_s);
        let mut changes = tokio::time::interval(period);
        // The first tick is due at once.
        changes.tick().await;
        loop {
            let is_login = self.online.len() < ONLINE;
            let oldest = if is_login { None } else { self.online.pop_front() };
            let change = oldest.map_or_else(|| self.login(), SessionChange::Remove);
            plane.apply(&[change]).await?;
            self.measured.0 += u32::from(!is_login);
            self.gateway.discard_sync_entries();
            changes.tick().await;
            if stopped.try_recv() != Err(oneshot::error::TryRecvError::Empty) {
                self.measured.1 += boottime_now().since(since);
                return Ok(());
            }
        }
    }

    /// Returns the next login. Subscribers return in turn, each time with a new session.
    fn login(&mut self) -> SessionChange {
        let subscriber = Subscriber::nth(Subscriber::MAX + self.count % Subscriber::FURTHER);
        self.count += 1;
        let id = SessionId(u64::try_from(Subscriber::MAX + self.count).unwrap_or(u64::MAX));
        let session = SessionEntry { id, ..self.gateway.session(subscriber) };
        self.online.push_back(session);
        SessionChange::Put(session)
    }
}
