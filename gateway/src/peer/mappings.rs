//! Peer message that replicates CGNAT port mappings.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dataplane::Mapping;
use serde::{Deserialize, Serialize};

/// A batch of mappings from the active node. The response is the receiver's incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MappingBatch {
    /// Concatenated [`Mapping::to_octets`] values in base64.
    mappings: String,
}

impl MappingBatch {
    /// Encodes a batch.
    pub(crate) fn new(mappings: &[Mapping]) -> Self {
        let bytes: Vec<u8> = mappings.iter().flat_map(Mapping::to_octets).collect();
        Self { mappings: STANDARD.encode(bytes) }
    }

    /// Decodes the batch. Returns `None` if it is malformed.
    pub(crate) fn read(&self) -> Option<Vec<Mapping>> {
        let bytes = STANDARD.decode(&self.mappings).ok()?;
        let (mappings, rest) = bytes.as_chunks::<{ Mapping::OCTETS }>();
        rest.is_empty().then(|| mappings.iter().map(Mapping::from_octets).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::Request;

    #[test]
    fn batch_round_trips() {
        let mappings: Vec<Mapping> =
            (0..5_u8).map(|n| Mapping::from_octets(&[n; Mapping::OCTETS])).collect();
        for mappings in [&mappings[..], &[]] {
            let sent = serde_json::to_vec(&Request::Mappings(MappingBatch::new(mappings))).unwrap();
            let Request::Mappings(batch) = serde_json::from_slice(&sent).unwrap() else { panic!() };
            assert_eq!(batch.read().as_deref(), Some(mappings));
        }
        for wrong in ["AAAA", "?"] {
            assert_eq!(MappingBatch { mappings: wrong.to_owned() }.read(), None, "{wrong}");
        }
    }
}
