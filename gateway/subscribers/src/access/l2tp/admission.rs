//! Limits the calls that log in at a time, so that a LAC's restart overloads neither RADIUS nor the Raft log.

use model::Tick;
use model::l2tp::{CallId, Proxy};
use std::collections::BTreeMap;
use std::time::Duration;

const LOGINS_MAX: usize = 512;
/// A slower login no longer counts, so that silent peers cannot hold up the others.
const LOGIN_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Admission {
    /// The connected calls without a link.
    waiting: BTreeMap<CallId, Option<Box<Proxy>>>,
    last: Option<CallId>,
    /// When each login stops counting.
    logins: BTreeMap<CallId, Tick>,
}

impl Admission {
    pub(super) fn push(&mut self, call: CallId, proxy: Option<Box<Proxy>>) {
        self.waiting.insert(call, proxy);
    }

    /// Returns a call that may log in now. The tunnels take turns.
    pub(super) fn next(&mut self, now: Tick) -> Option<(CallId, Option<Box<Proxy>>)> {
        if self.logins.len() >= LOGINS_MAX {
            return None;
        }
        // Start at the tunnel after the one that was served last, and wrap around.
        let tunnel = self.last.map_or(0, |last| last.tunnel.wrapping_add(1));
        let mut calls = self.waiting.range(CallId { tunnel, session: 0 }..).chain(&self.waiting);
        let call = *calls.next()?.0;
        self.last = Some(call);
        self.logins.insert(call, now + LOGIN_TIME);
        self.waiting.remove_entry(&call)
    }

    /// Forgets a call that has logged in or ended.
    pub(super) fn end(&mut self, call: CallId) {
        self.waiting.remove(&call);
        self.logins.remove(&call);
    }

    pub(super) fn expire(&mut self, now: Tick) {
        self.logins.retain(|_, until| now < *until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_tunnels_calls_delay_another_tunnel_by_one_login() {
        let (mut admission, other) = (Admission::default(), CallId { tunnel: 2, session: 1 });
        (1..=2000).for_each(|session| admission.push(CallId { tunnel: 1, session }, None));
        assert_eq!(std::iter::from_fn(|| admission.next(Tick::ZERO)).count(), LOGINS_MAX);
        admission.push(other, None);
        admission.end(CallId { tunnel: 1, session: 1 });
        assert_eq!(
            [admission.next(Tick::ZERO), admission.next(Tick::ZERO)],
            [Some((other, None)), None]
        );
        admission.expire(Tick::ZERO + LOGIN_TIME);
        assert_eq!(std::iter::from_fn(|| admission.next(Tick::ZERO)).count(), LOGINS_MAX);
    }
}
