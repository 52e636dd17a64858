//! Writes encrypted snapshot files.

use super::{BLOCK_BYTES, SnapshotMeta, header, prefix};
use crate::state::Section;
use crate::vault::{BlockPosition, Blocks, Vault};
use model::ClusterId;
use platform::Bug;
use platform::fs::File;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use std::borrow::Borrow;
use std::io::{self, BufWriter, Write};
use std::path::Path;

/// Maximum unsynced bytes. The log shares the disk, and its next flush would have to wait for them.
const UNSYNCED_BYTES_MAX: usize = 4 << 20;

/// A file that syncs periodically while it is written.
struct SyncingFile {
    file: File,
    unsynced: usize,
}

impl Write for SyncingFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.unsynced += written;
        if self.unsynced >= UNSYNCED_BYTES_MAX {
            self.file.sync_data()?;
            self.unsynced = 0;
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Encrypts the blocks of a body while computing its digest.
struct Body<W> {
    inner: W,
    digest: Sha256,
    blocks: Blocks,
}

impl<W: Write> Body<W> {
    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.digest.update(bytes);
        self.inner.write_all(bytes)
    }

    fn block(&mut self, mut content: Vec<u8>) -> io::Result<()> {
        self.blocks.seal(BlockPosition::Middle, &mut content)?;
        self.put(&length(content.len())?)?;
        self.put(&content)
    }

    fn end(&mut self) -> io::Result<()> {
        let mut tag = Vec::new();
        self.blocks.seal(BlockPosition::End, &mut tag)?;
        self.put(&0_u32.to_le_bytes())?;
        self.put(&tag)
    }
}

fn length(n: usize) -> io::Result<[u8; 4]> {
    let n = u32::try_from(n).map_err(|_| io::Error::other("a snapshot record is too large"))?;
    Ok(n.to_le_bytes())
}

/// Writes a complete snapshot to `path` and syncs it.
pub(crate) fn write(
    path: &Path,
    vault: &Vault,
    cluster: &ClusterId,
    meta: &SnapshotMeta,
    sections: impl IntoIterator<Item: Borrow<Section>>,
) -> io::Result<()> {
    // Each file gets a new random key. The prefix holds that key, encrypted with this node's key. A peer that receives
    // the body writes its own prefix, so the digest leaves the prefix out.
    let key = vault.file_key()?;
    let file = SyncingFile { file: File::create(path)?, unsynced: 0 };
    let mut inner = BufWriter::with_capacity(BLOCK_BYTES, file);
    inner.write_all(&prefix(vault, &key)?)?;

    let mut out = Body { inner, digest: Sha256::new(), blocks: Blocks::new(&key) };
    out.block(header(cluster, meta).encode_to_vec())?;
    for section in sections {
        let section: &Section = section.borrow();
        let mut records = section.records.as_slice();
        // Write a block even for an empty section, to distinguish it from a missing one.
        loop {
            let taken = write_part(&mut out, section.kind, records)?;
            records = &records[taken..];
            if records.is_empty() {
                break;
            }
        }
    }
    out.end()?;

    let Body { mut inner, digest, .. } = out;
    inner.write_all(&digest.finalize())?;
    let written = inner.into_inner().map_err(io::IntoInnerError::into_error)?;
    sync_and_evict(&written.file)
}

/// Syncs a file and drops it from the page cache, so that the next read shows what the disk holds.
pub(crate) fn sync_and_evict(file: &File) -> io::Result<()> {
    if !Bug::SnapshotUnsynced.is_planted() {
        file.sync_all()?;
    }
    file.evict();
    Ok(())
}

/// Writes one block with as many of `records` as fit, but at least the first. Returns how many it has written.
fn write_part<W: Write>(out: &mut Body<W>, kind: u32, records: &[Vec<u8>]) -> io::Result<usize> {
    let mut content = Vec::with_capacity(BLOCK_BYTES);
    content.extend_from_slice(&kind.to_le_bytes());
    // The number of records is filled in below.
    content.extend_from_slice(&[0; 4]);
    let mut taken = 0;
    for record in records {
        if taken > 0 && content.len() + record.len() > BLOCK_BYTES {
            break;
        }
        content.extend_from_slice(&length(record.len())?);
        content.extend_from_slice(record);
        taken += 1;
    }
    content[4..8].copy_from_slice(&length(taken)?);
    out.block(content)?;
    Ok(taken)
}
