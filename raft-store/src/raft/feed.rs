//! Change feed: a bounded ring buffer that any number of readers follow at their own pace.

use crate::change::{Change, ChangeBatch};
use model::{Revision, Session, SessionKind};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// Maximum batches buffered for slow readers.
pub const BATCHES_MAX: usize = 65_536;
/// Maximum memory used by the buffered batches. A typical session takes about 500 bytes, or several kilobytes with
/// RADIUS attributes.
const BYTES_MAX: usize = 128 << 20;

/// The reader fell behind and its next changes have been dropped. It must reload the state and follow from there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("changes up to revision {oldest} are no longer kept")]
pub struct Lagged {
    /// The oldest revision after which a reader can follow.
    pub oldest: Revision,
}

#[derive(Debug)]
struct Ring {
    batches: VecDeque<Arc<ChangeBatch>>,
    bytes: usize,
    /// Changes up to this revision have been dropped.
    dropped: Revision,
}

/// Estimates the memory used by a batch.
fn batch_size(batch: &ChangeBatch) -> usize {
    let trace = batch.trace.as_ref().map_or(0, String::len);
    size_of::<ChangeBatch>() + trace + batch.changes.iter().map(change_size).sum::<usize>()
}

fn change_size(change: &Change) -> usize {
    let heap = match change {
        Change::SessionUp(session)
        | Change::SessionChanged(session)
        | Change::SessionDown { session, .. } => session_size(session),
        Change::PoolChanged(name)
        | Change::SubscriberChanged(name)
        | Change::ApiUserChanged(name) => name.len(),
        Change::DocumentPut { key, .. } | Change::DocumentDeleted { key, .. } => key.len(),
        Change::GroupChanged(_)
        | Change::OwnerChanged { .. }
        | Change::NodeChanged(_)
        | Change::ClusterChanged
        | Change::BanChanged(_) => 0,
    };
    size_of::<Change>() + heap
}

/// Estimates the memory used by a session, including what it owns on the heap.
fn session_size(session: &Session) -> usize {
    let kind = match &session.kind {
        SessionKind::Ppp(pppoe) => pppoe.agent.circuit_id.len() + pppoe.agent.remote_id.len(),
        SessionKind::Dhcp(dhcp) => {
            dhcp.client_id.len() + dhcp.hostname.len() + dhcp.relay_info.len()
        }
        SessionKind::Static(_) => 0,
    };
    let coa = session.overrides.coa.as_deref().map_or(0, |coa| size_of_val(coa) + patch_size(coa));
    let auth = session.authorisation.as_deref().map_or(0, |auth| {
        size_of_val(auth)
            + auth.identity.username.len()
            + auth.identity.nas_identifier.len()
            + terms_size(&auth.answer.terms)
            + size_of_val(auth.answer.dns.as_slice())
            + size_of_val(auth.answer.routes.as_slice())
            + size_of_val(auth.answer.routes_v6.as_slice())
            + size_of_val(auth.answer.dns_v6.as_slice())
    });
    let ipv6 = session.ipv6.as_deref().map_or(0, |ipv6| {
        size_of_val(ipv6) + ipv6.pool.len() + ipv6.lease.as_ref().map_or(0, |l| l.duid.len())
    });
    size_of::<Session>() + session.username.len() + session.pool.len() + kind + auth + coa + ipv6
}

/// Estimates the heap memory that a session's terms own.
fn terms_size(terms: &model::Terms) -> usize {
    let grouped = terms.filter_groups.iter().flat_map(|group| &group.names);
    let texts =
        terms.filters.iter().chain(&terms.unusable).chain(terms.limit.value()).chain(grouped);
    heap_size(texts, &terms.class)
}

/// Like [`terms_size`], for the sum of a session's CoAs.
fn patch_size(patch: &model::TermsPatch) -> usize {
    let texts = patch.filters.iter().flatten().chain(patch.limit.value());
    heap_size(texts, patch.class.as_deref().unwrap_or_default())
}

fn heap_size<'a>(texts: impl Iterator<Item = &'a String>, class: &[Vec<u8>]) -> usize {
    let text_bytes: usize = texts.map(|text| size_of::<String>() + text.len()).sum();
    let class_bytes: usize = class.iter().map(|class| size_of::<Vec<u8>>() + class.len()).sum();
    text_bytes + class_bytes
}

/// The writing side of the change feed.
#[derive(Debug)]
pub(crate) struct Feed {
    ring: Mutex<Ring>,
    newest: watch::Sender<Revision>,
}

impl Feed {
    pub(crate) fn new() -> Self {
        let ring = Ring { batches: VecDeque::new(), bytes: 0, dropped: Revision(0) };
        Self { ring: Mutex::new(ring), newest: watch::Sender::new(Revision(0)) }
    }

    fn lock(&self) -> MutexGuard<'_, Ring> {
        self.ring.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the batches of applied entries, oldest first, and wakes the readers.
    pub(crate) fn push(&self, batches: Vec<ChangeBatch>) {
        let Some(newest) = batches.last().map(|b| b.revision) else { return };
        let mut ring = self.lock();
        for batch in batches {
            debug_assert!(
                ring.batches.back().is_none_or(|last| last.revision < batch.revision),
                "revisions in the change feed must increase"
            );
            ring.bytes += batch_size(&batch);
            ring.batches.push_back(Arc::new(batch));
        }
        // The newest batch stays even if it alone exceeds the limit.
        while (ring.batches.len() > BATCHES_MAX || ring.bytes > BYTES_MAX)
            && ring.batches.len() > 1
            && let Some(old) = ring.batches.pop_front()
        {
            ring.bytes -= batch_size(&old);
            ring.dropped = old.revision;
        }
        drop(ring);
        self.newest.send_replace(newest);
    }

    /// Clears the buffer after the state was replaced by a snapshot at revision `at`.
    pub(crate) fn reset(&self, at: Revision) {
        let mut ring = self.lock();
        ring.batches.clear();
        ring.bytes = 0;
        ring.dropped = at;
        drop(ring);
        self.newest.send_replace(at);
    }

    /// Returns a reader of the changes after `after`.
    pub(crate) fn follow(self: &Arc<Self>, after: Revision) -> Result<ChangeFeed, Lagged> {
        let newest = self.newest.subscribe();
        let oldest = self.lock().dropped;
        if after < oldest {
            return Err(Lagged { oldest });
        }
        Ok(ChangeFeed { feed: Arc::clone(self), newest, after })
    }

    fn next_after(&self, after: Revision) -> Result<Option<Arc<ChangeBatch>>, Lagged> {
        let ring = self.lock();
        if after < ring.dropped {
            return Err(Lagged { oldest: ring.dropped });
        }
        let next = ring.batches.partition_point(|b| b.revision <= after);
        Ok(ring.batches.get(next).cloned())
    }
}

/// Reader of the change feed. Delivers every batch exactly once and in order.
#[derive(Debug)]
pub struct ChangeFeed {
    feed: Arc<Feed>,
    newest: watch::Receiver<Revision>,
    after: Revision,
}

impl ChangeFeed {
    /// Waits for the next batch. Cancel safe.
    ///
    /// # Errors
    /// [`Lagged`] if the reader fell behind the buffer, or a snapshot replaced the state.
    pub async fn next(&mut self) -> Result<Arc<ChangeBatch>, Lagged> {
        loop {
            // Mark as seen before checking, so that a concurrent push wakes us.
            self.newest.mark_unchanged();
            self.newest.borrow_and_update();
            if let Some(batch) = self.feed.next_after(self.after)? {
                self.after = batch.revision;
                return Ok(batch);
            }
            // The sender lives in `self.feed`, so this cannot fail.
            if self.newest.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Returns the revision of the last batch returned by [`ChangeFeed::next`], or the starting revision.
    #[must_use]
    pub fn position(&self) -> Revision {
        self.after
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::UnixMs;

    fn batch(revision: u64, changes: usize) -> ChangeBatch {
        let changes = vec![Change::ClusterChanged; changes];
        ChangeBatch { revision: Revision(revision), at: UnixMs(0), trace: None, changes }
    }

    #[tokio::test]
    async fn a_reader_sees_each_batch_once_and_in_order_across_gaps_in_the_numbers() {
        let feed = Arc::new(Feed::new());
        let mut reader = feed.follow(Revision(0)).unwrap();
        let writer = {
            let feed = Arc::clone(&feed);
            tokio::spawn(async move {
                for revision in 1..=300 {
                    if revision % 7 != 0 {
                        feed.push(vec![batch(revision, 1)]);
                    }
                    tokio::task::yield_now().await;
                }
            })
        };
        for revision in (1..=300).filter(|r| r % 7 != 0) {
            assert_eq!(reader.next().await.unwrap().revision, Revision(revision));
        }
        writer.await.unwrap();
        let mut late = feed.follow(Revision(100)).unwrap();
        assert_eq!(late.next().await.unwrap().revision, Revision(101));
    }

    #[tokio::test]
    async fn a_lagging_reader_gets_the_oldest_available_revision() {
        let feed = Arc::new(Feed::new());
        let mut slow = feed.follow(Revision(0)).unwrap();
        let quarter = BYTES_MAX / 4 / size_of::<Change>() - 8;
        feed.push((1..=10).map(|r| batch(r, quarter)).collect());
        let lagged = slow.next().await.unwrap_err();
        assert_eq!(lagged, Lagged { oldest: Revision(6) });
        assert_eq!(feed.follow(Revision(5)).unwrap_err(), lagged);
        let mut again = feed.follow(lagged.oldest).unwrap();
        assert_eq!(again.next().await.unwrap().revision, Revision(7));
    }

    #[test]
    fn the_size_of_a_session_includes_its_attributes() {
        let session = |class: usize| Session {
            id: model::SessionId(1),
            group: model::GroupId(1),
            attachment: model::Attachment::UNKNOWN,
            kind: SessionKind::Static(model::StaticSession {
                mac: None,
                line: None,
                allowed: true,
            }),
            username: "ann".to_owned(),
            address: [100, 64, 0, 9].into(),
            pool: "p".to_owned(),
            nat: None,
            extra_blocks: Vec::new(),
            nat_since: None,
            authorisation: Some(Box::new(model::Authorisation {
                answer: model::Terms { class: vec![vec![7; class]], ..Default::default() }.into(),
                ..Default::default()
            })),
            ipv6: None,
            started_at: UnixMs(0),
            created: Revision(1),
            modified: Revision(1),
            overrides: Default::default(),
            marks: Default::default(),
            effective: Default::default(),
        };
        let of = |class| change_size(&Change::SessionUp(Arc::new(session(class))));
        assert_eq!(of(10_000) - of(0), 10_000);
        assert!((300..1400).contains(&of(0)), "{}", of(0));
    }

    #[tokio::test]
    async fn a_snapshot_invalidates_older_readers() {
        let feed = Arc::new(Feed::new());
        feed.push(vec![batch(1, 1), batch(2, 1)]);
        let mut reader = feed.follow(Revision(2)).unwrap();
        feed.reset(Revision(50));
        assert_eq!(reader.next().await.unwrap_err(), Lagged { oldest: Revision(50) });
        assert!(feed.follow(Revision(50)).is_ok());
    }
}
