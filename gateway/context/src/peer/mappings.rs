//! Peer message that replicates CGNAT port mappings and flow table entries.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dataplane::{FlowEntry, Mapping, SyncEntry};
use serde::{Deserialize, Serialize};

/// A batch of mappings from the active node. The response is the receiver's incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MappingBatch {
    /// Concatenated [`Mapping::to_octets`] values in base64.
    mappings: String,
    /// The same for [`FlowEntry::to_bytes`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    flows: String,
}

impl MappingBatch {
    /// Encodes a batch.
    pub fn new(entries: &[SyncEntry]) -> Self {
        let mut mappings = Vec::new();
        let mut flows = Vec::new();
        for entry in entries {
            match entry {
                SyncEntry::Mapping(mapping) => mappings.extend(mapping.to_octets()),
                SyncEntry::Flow(flow) => flows.extend(flow.to_bytes()),
            }
        }
        Self { mappings: STANDARD.encode(mappings), flows: STANDARD.encode(flows) }
    }

    /// Decodes the batch. Returns `None` if it is malformed.
    pub fn read(&self) -> Option<Vec<SyncEntry>> {
        let mappings =
            decode(&self.mappings, |bytes| SyncEntry::Mapping(Mapping::from_octets(bytes)))?;
        let flows = decode(&self.flows, |bytes| SyncEntry::Flow(FlowEntry::from_bytes(bytes)))?;
        Some([mappings, flows].concat())
    }
}

fn decode<const N: usize>(text: &str, entry: fn(&[u8; N]) -> SyncEntry) -> Option<Vec<SyncEntry>> {
    let bytes = STANDARD.decode(text).ok()?;
    let (entries, rest) = bytes.as_chunks::<N>();
    if !rest.is_empty() {
        return None;
    }
    Some(entries.iter().map(entry).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::Request;

    #[test]
    fn batch_round_trips() {
        let mapping = |n| SyncEntry::Mapping(Mapping::from_octets(&[n; Mapping::OCTETS]));
        let mappings = [
            mapping(1),
            mapping(4),
            SyncEntry::Flow(FlowEntry::from_bytes(&[7; FlowEntry::BYTES])),
        ];
        for mappings in [&mappings[..], &mappings[..2], &[]] {
            let sent = serde_json::to_vec(&Request::Mappings(MappingBatch::new(mappings))).unwrap();
            let Request::Mappings(batch) = serde_json::from_slice(&sent).unwrap() else { panic!() };
            assert_eq!(batch.read().as_deref(), Some(mappings));
        }
        for wrong in ["AAAA", "?"] {
            for (mappings, flows) in [(wrong, ""), ("", wrong)] {
                let batch = MappingBatch { mappings: mappings.to_owned(), flows: flows.to_owned() };
                assert_eq!(batch.read(), None, "{batch:?}");
            }
        }
    }
}
