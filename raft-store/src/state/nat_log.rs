//! CGNAT log: the port blocks that sessions no longer have, for tracing a public address and port back to a subscriber.

use super::usage::AGED_MAX;
use imbl::{OrdMap, OrdSet};
use model::{MacAddr, NatBlock, Session, SessionId, UnixMs};
use std::net::Ipv4Addr;
use std::ops::Range;
use std::sync::Arc;

/// The record of a port block that a session has returned, or had until its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NatRecord {
    /// The session.
    pub session: SessionId,
    /// Its public address and port range.
    pub block: NatBlock,
    /// Its private address.
    pub address: Ipv4Addr,
    /// The subscriber's MAC address.
    pub mac: MacAddr,
    /// The PPP user name, or the name that identifies an IPoE subscriber.
    pub username: String,
    /// When it got the block.
    pub from: UnixMs,
    /// When it gave the block up.
    pub until: UnixMs,
}

impl NatRecord {
    /// Number of records kept; the oldest are evicted. Every node must evict the same records, so changing this needs a
    /// new cluster level.
    pub const KEPT: usize = 65_536;

    pub(super) fn of(session: &Session, block: NatBlock, held: Range<UnixMs>) -> Self {
        Self {
            session: session.id,
            block,
            address: session.address,
            mac: session.attachment.mac,
            username: session.username.clone(),
            from: held.start,
            until: held.end,
        }
    }
}

type BlockKey = (Ipv4Addr, u16, UnixMs, SessionId);

fn block_key(record: &NatRecord) -> BlockKey {
    (record.block.public, record.block.first_port, record.until, record.session)
}

/// The records, ordered by end time. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct NatLog {
    records: OrdMap<(UnixMs, SessionId, u16), Arc<NatRecord>>,
    /// The same records, by public address and first port.
    by_block: OrdSet<BlockKey>,
}

impl NatLog {
    pub(super) fn add(&mut self, record: NatRecord) {
        self.by_block.insert(block_key(&record));
        self.records
            .insert((record.until, record.session, record.block.first_port), Arc::new(record));
        if self.records.len() > NatRecord::KEPT {
            self.remove_oldest();
        }
    }

    fn remove_oldest(&mut self) {
        if let Some((key, oldest)) = self.records.get_min().cloned() {
            self.records.remove(&key);
            self.by_block.remove(&block_key(&oldest));
        }
    }

    /// Removes at most [`AGED_MAX`] records that ended before `oldest_kept`.
    pub(super) fn age(&mut self, oldest_kept: UnixMs) {
        let aged = self.iter().take_while(|record| record.until < oldest_kept);
        for _ in 0..aged.take(AGED_MAX).count() {
            self.remove_oldest();
        }
    }

    /// Returns when a block was last released, if that is on record.
    pub(super) fn released_at(&self, block: NatBlock) -> Option<UnixMs> {
        let key = |ms, id| (block.public, block.first_port, UnixMs(ms), SessionId(id));
        self.by_block.range(key(0, 0)..=key(u64::MAX, u64::MAX)).next_back().map(|key| key.2)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &NatRecord> + '_ {
        self.records.values().map(|record| &**record)
    }

    /// Returns the matching records, newest first. A record's end time is exclusive.
    pub(super) fn find(
        &self,
        public: Ipv4Addr,
        port: Option<u16>,
        at: Option<UnixMs>,
    ) -> impl Iterator<Item = &NatRecord> + '_ {
        self.records.values().rev().map(|record| &**record).filter(move |record| {
            record.block.contains(public, port)
                && at.is_none_or(|at| (record.from..record.until).contains(&at))
        })
    }
}
