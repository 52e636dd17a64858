//! Reads, decrypts and verifies snapshot files.
//!
//! The body of a file is a header block, the blocks of the state's *sections* (lists of records of one kind), an end
//! marker, and a SHA-256 digest of all that. The *cluster level* is the version of the replicated format.

use super::{
    BLOCK_BYTES, BLOCK_BYTES_MAX, DIGEST_BYTES, SnapshotError, SnapshotHandle, SnapshotMeta, meta,
};
use crate::command::LEVEL_SUPPORTED;
use crate::raft::wire::proto;
use crate::state::{Section, State};
use crate::vault::{BlockPosition, Blocks, TAG_BYTES};
use model::ClusterId;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use std::io::{self, BufReader, Read};

/// The decoded contents of an intact snapshot file.
#[derive(Debug)]
pub(crate) struct Contents {
    pub(crate) meta: SnapshotMeta,
    /// The state, or the reason why this build cannot use what a newer one wrote.
    pub(crate) state: Result<State, String>,
}

/// Decrypts the blocks of a body while computing its digest.
struct Body<R> {
    inner: R,
    digest: Sha256,
    blocks: Blocks,
}

impl<R: Read> Body<R> {
    fn get<const N: usize>(&mut self) -> Result<[u8; N], SnapshotError> {
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), SnapshotError> {
        self.inner.read_exact(bytes).map_err(read_error)?;
        self.digest.update(bytes);
        Ok(())
    }

    /// Reads the next block, or returns `None` at the end marker.
    fn block(&mut self) -> Result<Option<Vec<u8>>, SnapshotError> {
        let length = u32::from_le_bytes(self.get()?);
        if length == 0 {
            let mut end = self.get::<TAG_BYTES>()?.to_vec();
            self.blocks.open(BlockPosition::End, &mut end)?;
            return Ok(None);
        }
        if length > BLOCK_BYTES_MAX {
            return Err(SnapshotError::Damaged(format!("a block of {length} bytes")));
        }
        let mut content = vec![0; usize::try_from(length).unwrap_or(usize::MAX)];
        self.fill(&mut content)?;
        self.blocks.open(BlockPosition::Middle, &mut content)?;
        Ok(Some(content))
    }

    /// Reads the records of the next block, or returns `None` at the end marker.
    fn section(&mut self) -> Result<Option<Section>, SnapshotError> {
        let Some(block) = self.block()? else { return Ok(None) };
        let (kind, records) = parse_block(&block)
            .ok_or_else(|| SnapshotError::Damaged("malformed records in a block".to_owned()))?;
        Ok(Some(Section { kind, records }))
    }
}

fn read_error(e: io::Error) -> SnapshotError {
    if e.kind() == io::ErrorKind::UnexpectedEof {
        SnapshotError::Damaged("the file ends early".to_owned())
    } else {
        SnapshotError::Io(e)
    }
}

/// Reads and verifies a complete snapshot, and restores its state.
pub(crate) fn load(
    handle: &SnapshotHandle,
    cluster: &ClusterId,
) -> Result<Contents, SnapshotError> {
    let (meta, (level, state)) = read(handle, cluster, |sections| {
        let mut sections = sections.peekable();
        let cluster_level = sections.peek().and_then(level);
        (cluster_level, State::from_sections(sections))
    })?;
    // This build cannot judge the contents of a snapshot from a higher level, so they do not count as corrupt.
    let state = match level {
        Some(level) if level > LEVEL_SUPPORTED => {
            Err(format!("the cluster is at level {level}, this build supports {LEVEL_SUPPORTED}"))
        }
        Some(_) | None => Ok(state.map_err(|e| SnapshotError::Contents(e.to_string()))?),
    };
    Ok(Contents { meta, state })
}

/// Returns the cluster level from the first section, which holds the meta record.
fn level(first: &Section) -> Option<u32> {
    let meta = crate::command::proto::SnapshotMeta::decode(first.records.first()?.as_slice());
    Some(meta.ok()?.level)
}

/// Passes the blocks of a snapshot to `consume` one at a time, so that the file is never in memory as a whole, and
/// verifies the whole file. The result of `consume` is returned only if the file is intact.
pub(super) fn read<T>(
    handle: &SnapshotHandle,
    cluster: &ClusterId,
    consume: impl FnOnce(&mut dyn Iterator<Item = Section>) -> T,
) -> Result<(SnapshotMeta, T), SnapshotError> {
    let file = handle.body()?;
    let inner = BufReader::with_capacity(BLOCK_BYTES, file);
    let mut from = Body { inner, digest: Sha256::new(), blocks: Blocks::new(&handle.key) };
    let header = from.block()?.ok_or_else(|| SnapshotError::Damaged("no header".to_owned()))?;
    let header = proto::SnapshotHeader::decode(header.as_slice())
        .map_err(|e| SnapshotError::Damaged(format!("header: {e}")))?;
    // An intact file of another cluster would replace this cluster's state with a foreign one.
    if header.cluster != cluster.0 {
        let expected = cluster.0.clone();
        return Err(SnapshotError::Cluster { found: header.cluster, expected });
    }

    // An error ends the iterator and is returned afterwards.
    let mut fault = None;
    let mut sections = std::iter::from_fn(|| match from.section() {
        Ok(section) => section,
        Err(e) => {
            fault = Some(e);
            None
        }
    })
    .fuse();
    let consumed = consume(&mut sections);
    // The digest covers every block, so read those that `consume` has left.
    sections.for_each(drop);
    if let Some(error) = fault {
        return Err(error);
    }

    let Body { mut inner, digest, .. } = from;
    let mut stored = [0; DIGEST_BYTES];
    inner.read_exact(&mut stored).map_err(read_error)?;
    if digest.finalize()[..] != stored {
        return Err(SnapshotError::Damaged("digest mismatch".to_owned()));
    }
    // A handle takes the last bytes of the file for the digest, which identifies the file in a transfer.
    if inner.read(&mut [0])? != 0 {
        return Err(SnapshotError::Damaged("trailing data".to_owned()));
    }
    Ok((meta(header)?, consumed))
}

/// Splits a block into its section's kind and its records. Returns `None` if it is malformed.
fn parse_block(block: &[u8]) -> Option<(u32, Vec<Vec<u8>>)> {
    let (kind, rest) = block.split_first_chunk::<4>()?;
    let (count, mut rest) = rest.split_first_chunk::<4>()?;
    let mut records = Vec::new();
    for _ in 0..u32::from_le_bytes(*count) {
        let (length, tail) = rest.split_first_chunk::<4>()?;
        let (record, tail) = tail.split_at_checked(u32::from_le_bytes(*length).try_into().ok()?)?;
        records.push(record.to_vec());
        rest = tail;
    }
    if !rest.is_empty() {
        return None;
    }
    Some((u32::from_le_bytes(*kind), records))
}
