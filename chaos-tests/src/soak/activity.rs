//! The everyday requests that must all succeed: logins and CoAs.

use super::servers::SECRET;
use crate::lab::cluster::{DATA_NODES, pause, user_name};
use crate::lab::freeradius::radclient;
use crate::lab::subscribers::{Plan, Subscribers};
use crate::lab::topology::mgmt;
use anyhow::Result;
use dataplane::boottime_now;
use model::Tick;
use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

/// Number of subscribers of each kind, the last ones, that log out and in again.
const RETURNING_EACH: usize = 40;
/// Pause between two steps of [`Logins`]. A subscriber needs two steps for a login, so there are five logins a second.
const STEP_PAUSE: Duration = Duration::from_millis(100);
/// A login that takes longer has failed. With the default timeouts, a node gives up a dead RADIUS server after 6 s.
const LOGIN_MAX: Duration = Duration::from_secs(15);
const COA_PAUSE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
enum State {
    Online,
    Offline,
    LoggingIn { since: Tick },
}

/// Subscribers that log out and in again, in turn.
pub(super) struct Logins {
    /// The subscribers, with the next one first.
    queue: VecDeque<(usize, State)>,
    succeeded: u64,
    failed: u64,
}

impl Logins {
    /// All subscribers must be online.
    pub(super) fn new(plan: &Plan) -> Self {
        let mut queue = VecDeque::new();
        for n in 1..=RETURNING_EACH {
            queue.push_back((plan.pppoe - n, State::Online));
            queue.push_back((plan.total() - n, State::Online));
        }
        Self { queue, succeeded: 0, failed: 0 }
    }

    /// Returns only if the subscribers' threads have failed.
    pub(super) async fn run(&mut self, subscribers: &Subscribers) -> Result<()> {
        loop {
            subscribers.check()?;
            self.judge_pending(subscribers);
            if let Some((i, state)) = self.queue.pop_front() {
                let next = match state {
                    State::Online => {
                        subscribers.disconnect(i);
                        State::Offline
                    }
                    State::Offline => {
                        subscribers.connect(i);
                        State::LoggingIn { since: boottime_now() }
                    }
                    State::LoggingIn { .. } => state,
                };
                self.queue.push_back((i, next));
            }
            pause(STEP_PAUSE).await;
        }
    }

    /// Waits until each login that is under way has succeeded or failed.
    pub(super) async fn finish(&mut self, subscribers: &Subscribers) {
        while self.queue.iter().any(|(_, state)| matches!(state, State::LoggingIn { .. })) {
            pause(STEP_PAUSE).await;
            self.judge_pending(subscribers);
        }
    }

    fn judge_pending(&mut self, subscribers: &Subscribers) {
        for (i, state) in &mut self.queue {
            let State::LoggingIn { since } = *state else { continue };
            if subscribers.shared().seen[*i].address().is_some() {
                self.succeeded += 1;
                *state = State::Online;
            } else if boottime_now().since(since) > LOGIN_MAX {
                eprintln!("LOST: subscriber {i} did not log in within {LOGIN_MAX:?}");
                self.failed += 1;
                subscribers.disconnect(*i);
                *state = State::Offline;
            }
        }
    }

    pub(super) fn failed(&self) -> u64 {
        self.failed
    }
}

impl fmt::Display for Logins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} logins", self.succeeded)
    }
}

/// CoA-Requests that change the rates of the PPPoE subscribers who stay online, in turn.
#[derive(Default)]
pub(super) struct Coas {
    sent: usize,
    failed: u64,
}

impl Coas {
    /// Sends to each data node in turn. Returns only on a lab error.
    pub(super) async fn run(&mut self, plan: &Plan) -> Result<()> {
        let steady = plan.pppoe - RETURNING_EACH;
        loop {
            let user = user_name(self.sent % steady);
            let to = format!("{}:3799", mgmt(self.sent % DATA_NODES));
            // Each round over the subscribers has another rate, so that every request changes something.
            let mbps = 100 + self.sent / steady % 100;
            let request =
                format!("User-Name = \"{user}\", WISPr-Bandwidth-Max-Down = {mbps}000000\n");
            self.sent += 1;
            let sending =
                tokio::task::spawn_blocking(move || radclient(&to, "coa", SECRET, &request));
            let response = sending.await?.unwrap_or_else(|error| format!("{error:#}"));
            if !response.contains("Received CoA-ACK") {
                eprintln!("LOST: the CoA for {user}: {response}");
                self.failed += 1;
            }
            pause(COA_PAUSE).await;
        }
    }

    pub(super) fn failed(&self) -> u64 {
        self.failed
    }
}

impl fmt::Display for Coas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} CoAs", self.sent)
    }
}
