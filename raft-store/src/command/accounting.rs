//! Accounting and usage commands, and their protobuf conversions.

use super::field::{Field, message};
use super::{CommandError, proto};
use crate::state::{AccountingKey, AccountingRecord, KeptLease, ReturnedBlock, SessionEnd};
use model::{Ipv4Net, LateAccount, Rechallenge, Service, ServiceAccount, SessionId, Usage};

/// Progress of queued accounting records and of running sessions' counters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccountingUpdate {
    /// Records acknowledged by a RADIUS server. They are removed from the queue.
    pub delivered: Vec<AccountingKey>,
    /// Final counters of ended sessions. Ignored for a record that already has counters.
    pub counted: Vec<(AccountingKey, Usage)>,
    /// The local day on which those sessions ended, in days since 1970. `None` uses the UTC day.
    pub day: Option<u32>,
    /// Counters of running sessions, from which they resume if every node loses its memory. Ignored for ended sessions.
    pub checkpoints: Vec<(SessionId, Usage)>,
}

/// Counters of running sessions at the end of a day.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DayNote {
    /// The local day, in days since 1970.
    pub day: u32,
    /// The counters per session, at most [`AccountingUpdate::KEYS_MAX`] entries.
    pub totals: Vec<(SessionId, Usage)>,
}

impl AccountingUpdate {
    /// Maximum records per update, all lists combined.
    pub const KEYS_MAX: usize = 4096;

    /// Returns whether the update has no records.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.delivered.is_empty() && self.counted.is_empty() && self.checkpoints.is_empty()
    }
}

message!(Rechallenge = Rechallenge, "rechallenge" { is_ms_chap = ms_chap, state, });
message!(Service = Service, "service" { text, is_cisco = cisco, is_additive = additive, down_bps, up_bps, });
message!(ServiceAccount = ServiceAccount, "service_account" { number, service, started_at = started_at_ms, before, });
message!(LateAccount = LateAccount, "late_account" { started_at = started_at_ms, before, identity, });
message!(KeptLease = SnapshotKeptLease, "snapshot_kept_lease" { session, reason, });
message!(Usage = Usage, "usage" { octets_up, packets_up, octets_down, packets_down, });
message!(AccountingKey = AccountingKey, "accounting_key" { at = at_ms, session, is_stop = stop, service, returned_port, });
message!(AccountingUpdate = AccountingUpdate, "accounting_update" { delivered, counted, day, checkpoints, });
message!(DayNote = DayNote, "day_note" { day, totals, });
message!(AccountingRecord = SnapshotAccounting, "snapshot_accounting" { at = at_ms, session, end, service, returned, });
message!(ReturnedBlock = SnapshotReturn, "snapshot_return" { block, usage, });
message!(SessionEnd = SnapshotEnd, "snapshot_end" { reason, usage, counted_by, });

impl Field<proto::Network> for Ipv4Net {
    fn to_wire(&self) -> proto::Network {
        proto::Network { address: self.address().into(), prefix_len: self.prefix_len().into() }
    }

    fn read(network: proto::Network, _field: &'static str) -> Result<Self, CommandError> {
        let proto::Network { address, prefix_len } = network;
        let length = Field::read(prefix_len, "network.prefix_len")?;
        Self::new(address.into(), length)
            .ok_or(CommandError::OutOfRange { field: "network.address", value: address.into() })
    }
}

impl Field<proto::Counted> for (AccountingKey, Usage) {
    fn to_wire(&self) -> proto::Counted {
        proto::Counted { key: self.0.to_wire(), usage: self.1.to_wire() }
    }

    fn read(counted: proto::Counted, _field: &'static str) -> Result<Self, CommandError> {
        let key = Field::read(counted.key, "counted.key")?;
        Ok((key, Field::read(counted.usage, "counted.usage")?))
    }
}

impl Field<proto::SessionUsage> for (SessionId, Usage) {
    fn to_wire(&self) -> proto::SessionUsage {
        proto::SessionUsage { session: self.0.to_wire(), usage: self.1.to_wire() }
    }

    fn read(total: proto::SessionUsage, _field: &'static str) -> Result<Self, CommandError> {
        Ok((SessionId(total.session), Field::read(total.usage, "session_usage.usage")?))
    }
}

impl Field<String> for model::IpNet {
    fn to_wire(&self) -> String {
        self.to_string()
    }

    fn read(text: String, field: &'static str) -> Result<Self, CommandError> {
        text.parse().map_err(|_| CommandError::Missing(field))
    }
}
