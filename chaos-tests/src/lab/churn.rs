//! Subscriber churn: logins and logouts at a fixed rate, which keep the Raft log growing.

use super::cluster::pause;
use super::subscribers::Subscribers;
use dataplane::boottime_now;
use std::time::Duration;

/// Interval between two batches of changes.
const TICK: Duration = Duration::from_millis(10);

/// Connects and disconnects a set of subscribers in turn.
pub struct Churn {
    hosts: Vec<usize>,
    turn: usize,
    logins: u64,
}

impl Churn {
    /// Uses these subscribers, whose sessions no check may rely on.
    #[must_use]
    pub fn new(hosts: impl Iterator<Item = usize>) -> Self {
        Self { hosts: hosts.collect(), turn: 0, logins: 0 }
    }

    /// Makes `per_tick` changes every 10 ms for `time`. A subscriber that is still logging in is left alone.
    pub async fn run(&mut self, subscribers: &Subscribers, time: Duration, per_tick: usize) {
        let until = boottime_now() + time;
        while boottime_now() < until {
            for &host in self.hosts.iter().cycle().skip(self.turn).take(per_tick) {
                if subscribers.shared().seen[host].address().is_some() {
                    self.logins += 1;
                    subscribers.disconnect(host);
                } else {
                    subscribers.connect(host);
                }
            }
            self.turn = (self.turn + per_tick) % self.hosts.len().max(1);
            pause(TICK).await;
        }
    }

    /// Returns the number of successful logins since the last call.
    pub fn take_logins(&mut self) -> u64 {
        std::mem::take(&mut self.logins)
    }

    /// Disconnects all its subscribers.
    pub fn stop(&self, subscribers: &Subscribers) {
        for &host in &self.hosts {
            subscribers.disconnect(host);
        }
    }
}
