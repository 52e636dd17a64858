//! Who had which port block: for questions that come after the session has ended.

use super::forget_oldest;
use imbl::OrdMap;
use model::{MacAddr, NatBlock, Session, SessionId, UnixMs};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// An ended session that was behind NAT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NatRecord {
    /// The session.
    pub session: SessionId,
    /// What it was seen with.
    pub block: NatBlock,
    /// The address that it had.
    pub address: Ipv4Addr,
    /// The subscriber's MAC address.
    pub mac: MacAddr,
    /// PPP user, or what else names the subscriber.
    pub username: String,
    /// When it began.
    pub from: UnixMs,
    /// When it ended.
    pub until: UnixMs,
}

impl NatRecord {
    /// Records that are kept; the oldest give way. In the log's order on every node, so changing it takes a new
    /// replicated level.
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

/// The records, by the end of their sessions. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct NatLog {
    records: OrdMap<(UnixMs, SessionId), Arc<NatRecord>>,
}

impl NatLog {
    pub(super) fn add(&mut self, record: NatRecord) {
        self.records.insert((record.until, record.session), Arc::new(record));
        forget_oldest(&mut self.records, NatRecord::KEPT);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &NatRecord> + '_ {
        self.records.values().map(|record| &**record)
    }

    /// The newest first; an end belongs to whoever comes after.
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
