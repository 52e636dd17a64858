//! Reply cache that deduplicates retried commands.

use crate::command::Reply;
use imbl::{OrdMap, OrdSet};
use model::Revision;
use std::sync::Arc;

/// Replies cached per client. A client must keep fewer proposals than this in flight.
pub(super) const REPLIES_MAX: usize = 32;
/// Maximum cached clients. The least recently active one is evicted first.
pub(super) const CLIENTS_MAX: usize = 4096;

/// The result of looking up a request in the cache.
pub(super) enum Lookup {
    /// Not seen before; apply it.
    New,
    /// Already applied, with this reply.
    Reply(Arc<Reply>),
    /// Older than the cached window, so its outcome is unknown.
    TooOld,
}

/// The most recent replies of one client.
#[derive(Clone, Debug, Default)]
pub(super) struct Window {
    /// Revision of the client's latest command.
    pub(super) used: Revision,
    /// Highest sequence number evicted.
    pub(super) forgotten: Option<u64>,
    pub(super) replies: OrdMap<u64, Arc<Reply>>,
}

/// The reply cache, bounded in clients and in replies per client.
#[derive(Clone, Debug, Default)]
pub(super) struct Clients {
    windows: OrdMap<u64, Window>,
    by_age: OrdSet<(Revision, u64)>,
}

impl Clients {
    pub(super) fn look_up(&self, client: u64, sequence: u64) -> Lookup {
        let Some(window) = self.windows.get(&client) else { return Lookup::New };
        if let Some(reply) = window.replies.get(&sequence) {
            return Lookup::Reply(Arc::clone(reply));
        }
        if window.forgotten.is_some_and(|forgotten| sequence <= forgotten) {
            return Lookup::TooOld;
        }
        Lookup::New
    }

    /// Caches a reply and evicts whatever exceeds the limits.
    pub(super) fn remember(&mut self, client: u64, sequence: u64, at: Revision, reply: Reply) {
        let window = self.windows.entry(client).or_default();
        self.by_age.remove(&(window.used, client));
        window.used = at;
        window.replies.insert(sequence, Arc::new(reply));
        while window.replies.len() > REPLIES_MAX {
            let Some(&(oldest, _)) = window.replies.get_min() else { break };
            window.replies.remove(&oldest);
            window.forgotten = window.forgotten.max(Some(oldest));
        }
        self.by_age.insert((at, client));
        while self.by_age.len() > CLIENTS_MAX {
            let Some((_, idle)) = self.by_age.remove_min() else { break };
            self.windows.remove(&idle);
        }
    }

    /// Restores a window from a snapshot. Returns false if the client already has one.
    pub(super) fn restore(&mut self, client: u64, window: Window) -> bool {
        self.by_age.insert((window.used, client));
        self.windows.insert(client, window).is_none()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, &Window)> + '_ {
        self.windows.iter().map(|(&client, window)| (client, window))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(lookup: &Lookup) -> &'static str {
        match lookup {
            Lookup::New => "new",
            Lookup::Reply(_) => "reply",
            Lookup::TooOld => "too old",
        }
    }

    #[test]
    fn evicted_sequence_numbers_are_reported_as_too_old() {
        let mut clients = Clients::default();
        let last = REPLIES_MAX as u64 + 5;
        for sequence in (0..=last).filter(|s| *s != 4 && *s != 9) {
            clients.remember(7, sequence, Revision(sequence), Reply::Done);
        }
        for (sequence, want) in [
            (0, "too old"),
            (3, "too old"),
            (4, "new"), // skipped, but still above the evicted range
            (5, "reply"),
            (9, "new"),
            (last, "reply"),
            (last + 1, "new"),
        ] {
            assert_eq!(outcome(&clients.look_up(7, sequence)), want, "sequence {sequence}");
        }
        assert_eq!(outcome(&clients.look_up(8, 0)), "new");
    }

    #[test]
    fn the_least_recently_active_client_is_evicted() {
        let mut clients = Clients::default();
        let max = CLIENTS_MAX as u64;
        for client in 0..max {
            clients.remember(client, 1, Revision(client + 1), Reply::Done);
        }
        clients.remember(0, 2, Revision(max + 1), Reply::Done);
        clients.remember(max, 1, Revision(max + 2), Reply::Done);
        assert_eq!(outcome(&clients.look_up(0, 1)), "reply");
        assert_eq!(outcome(&clients.look_up(1, 1)), "new");
        assert_eq!(outcome(&clients.look_up(max, 1)), "reply");
        assert_eq!(clients.iter().count(), CLIENTS_MAX);
    }
}
