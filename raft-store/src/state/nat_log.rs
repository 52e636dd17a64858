//! CGNAT log: the port blocks of ended sessions, for tracing a public address and port back to a subscriber.

use super::evict_oldest;
use imbl::OrdMap;
use model::{MacAddr, NatBlock, Session, SessionId, UnixMs};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// The CGNAT record of an ended session.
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
    /// When it started.
    pub from: UnixMs,
    /// When it ended.
    pub until: UnixMs,
}

impl NatRecord {
    /// Number of records kept; the oldest are evicted. Every node must evict the same records, so changing this needs a
    /// new cluster level.
    pub const KEPT: usize = 65_536;

    pub(super) fn of(session: &Session, block: NatBlock, until: UnixMs) -> Self {
        Self {
            session: session.id,
            block,
            address: session.address,
            mac: session.attachment.mac,
            username: session.username.clone(),
            from: session.started_at,
            until,
        }
    }
}

/// The records, ordered by end time. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct NatLog {
    records: OrdMap<(UnixMs, SessionId), Arc<NatRecord>>,
}

impl NatLog {
    pub(super) fn add(&mut self, record: NatRecord) {
        self.records.insert((record.until, record.session), Arc::new(record));
        evict_oldest(&mut self.records, NatRecord::KEPT);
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
            let block = record.block;
            block.public == public
                && port.is_none_or(|port| (block.first_port..=block.last_port).contains(&port))
                && at.is_none_or(|at| (record.from..record.until).contains(&at))
        })
    }
}
