//! Sums up samples by flow.

use dataplane::{Dataplane, Sample, SampledFlow};
use model::UnixMs;
use raft_store::State;
use std::collections::BTreeMap;
use std::net::SocketAddrV4;

/// The samples of one flow. The collector multiplies them by the sampling rate.
#[derive(Default)]
pub(super) struct Record {
    pub(super) bytes: u64,
    pub(super) packets: u64,
    pub(super) tcp_flags: u8,
    pub(super) first: UnixMs,
    pub(super) last: UnixMs,
    /// The subscriber's end after CGNAT.
    pub(super) public: Option<SocketAddrV4>,
    /// Empty if the session ended before the sample was read.
    pub(super) username: String,
}

pub(super) type Flows = BTreeMap<SampledFlow, Record>;

/// Adds samples. A flow's subscriber is looked up at once, since its session may end before the export.
pub(super) fn add(
    flows: &mut Flows,
    samples: &[Sample],
    plane: &Dataplane,
    state: &State,
    now: UnixMs,
) {
    for Sample { flow, bytes, tcp_flags, session, .. } in samples {
        let record = flows.entry(*flow).or_insert_with(|| {
            let session = session.and_then(|id| state.session(id));
            let username = session.map(|session| session.account().to_owned()).unwrap_or_default();
            Record { first: now, public: plane.public_end(flow), username, ..Record::default() }
        });
        record.bytes += u64::from(*bytes);
        record.packets += 1;
        record.tcp_flags |= tcp_flags;
        record.last = record.last.max(now);
    }
}
