//! Resumable snapshot transfer in checksummed frames.
//!
//! Each snapshot file is encrypted with a key of its own. The body travels unchanged, and the key with it over the
//! cluster's mutual TLS. The receiver stores the key in the file's *prefix*, encrypted with its own node key. Lengths
//! and offsets refer to the body. A *vote* is openraft's term and leader: the sender's lets the receiver reject a
//! deposed leader, and the receiver's shows the sender a newer term.

use super::peers::{Client, within};
use crate::metrics::{Counters, add};
use crate::raft::snapshot::{
    Operation, PREFIX_BYTES, SnapshotDir, SnapshotHandle, load, sync_and_evict,
};
use crate::raft::wire::{need_vote, proto};
use crate::raft::{Snapshot, SnapshotMeta, Vote};
use crate::vault::FileKey;
use platform::fs::File;
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

const FRAME_BYTES: usize = 256 << 10;
/// Frames read ahead of the network.
const FRAMES_AHEAD: usize = 4;
/// Time after which a peer that accepts no frame is considered dead.
const FRAME_STALL: Duration = Duration::from_secs(5);
/// Timeout for the receiver to verify, sync and install the file.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum snapshot size. A larger one is refused before anything is stored.
const FILE_BYTES_MAX: u64 = 8 << 30;

fn io_status(e: &io::Error) -> Status {
    Status::internal(format!("snapshot file: {e}"))
}

/// Sends a snapshot and returns the receiver's vote once it is installed.
pub(super) async fn send(
    mut client: Client,
    vote: Vote,
    snapshot: &Snapshot,
    counters: &Counters,
) -> Result<Vote, Status> {
    let handle = snapshot.snapshot.clone();
    let file = proto::SnapshotProbe {
        last: snapshot.meta.last_log_id.map(Into::into),
        length: handle.length,
        digest: handle.digest.to_vec(),
    };
    // Resume after the bytes that the peer has from an earlier attempt. More than the whole file cannot be a part of
    // it.
    let have = within(FRAME_STALL, client.probe_snapshot(file.clone())).await?.have;
    let mut offset = if have <= handle.length { have } else { 0 };

    let (frames, outgoing) = mpsc::channel(FRAMES_AHEAD);
    // The call runs in its own task, because it must drain the channel while the loop below fills it.
    let mut receiver = client.clone();
    let call = tokio::spawn(async move {
        receiver.snapshot(ReceiverStream::new(outgoing)).await.map(tonic::Response::into_inner)
    });

    // The first frame also carries the vote, the file's description and its key. It is sent even without data, so that
    // a peer that already has the whole file installs it.
    let mut header = Some((vote, file));
    loop {
        let data = read_frame(handle.clone(), offset).await.map_err(|e| io_status(&e))?;
        let len = data.len() as u64;
        if len == 0 && header.is_none() {
            break;
        }
        let crc32c = crc32c::crc32c(&data);
        let mut frame =
            proto::SnapshotFrame { vote: None, file: None, offset, data, crc32c, key: Vec::new() };
        if let Some((vote, file)) = header.take() {
            frame.vote = Some(vote.into());
            frame.file = Some(file);
            frame.key = handle.key.0.to_vec();
        }
        match tokio::time::timeout(FRAME_STALL, frames.send(frame)).await {
            Ok(Ok(())) => {}
            // The call has ended; its result has the reason.
            Ok(Err(_)) => break,
            Err(_) => {
                call.abort();
                return Err(Status::deadline_exceeded("the peer stopped accepting snapshot data"));
            }
        }
        add(&counters.snapshot_bytes_sent, len);
        offset += len;
    }

    // The end of the stream makes the peer verify and install the file.
    drop(frames);
    let abort = call.abort_handle();
    let reply = tokio::time::timeout(INSTALL_TIMEOUT, call).await.map_err(|_| {
        abort.abort();
        Status::deadline_exceeded("the peer timed out installing the snapshot")
    })?;
    let reply = reply.map_err(|e| Status::internal(e.to_string()))??;
    need_vote(reply.vote).map_err(|e| Status::internal(e.to_string()))
}

async fn read_frame(handle: SnapshotHandle, offset: u64) -> io::Result<Vec<u8>> {
    let read = platform::spawn_blocking(move || {
        let left = handle.length.saturating_sub(offset);
        let len = usize::try_from(left).unwrap_or(usize::MAX).min(FRAME_BYTES);
        let mut frame = vec![0; len];
        handle.read_at(&mut frame, offset)?;
        Ok::<_, io::Error>(frame)
    });
    read.await.map_err(io::Error::other)?
}

/// Reports that this node cannot store a snapshot, and removes the partial file: it is invalid, or takes space that the
/// log needs.
fn failed(dir: &SnapshotDir, error: &io::Error) -> Status {
    dir.record_failure(Operation::Receive, error);
    let _best_effort = dir.remove_partials(None);
    io_status(error)
}

/// Returns how many bytes of `file` were received by earlier attempts. Fails if the rest cannot be accepted now.
pub(super) fn probe(dir: &SnapshotDir, file: &proto::SnapshotProbe) -> Result<u64, Status> {
    if file.length > FILE_BYTES_MAX {
        return Err(Status::invalid_argument(format!("a snapshot of {} bytes", file.length)));
    }
    if dir.is_delayed() {
        return Err(Status::unavailable("the last snapshot failed; see this node's log"));
    }
    let path = dir.partial(file).map_err(|e| io_status(&e))?;
    // Without a usable partial file, the transfer starts again.
    let stored = match File::open(path).and_then(|file| file.metadata()) {
        Ok(metadata) => metadata.len.saturating_sub(PREFIX_BYTES),
        Err(_) => 0,
    };
    let have = if stored <= file.length { stored } else { 0 };
    dir.ensure_room(file.length - have).map_err(|e| failed(dir, &e))?;
    Ok(have)
}

/// A completely received and verified snapshot.
pub(super) struct Received {
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMeta,
    pub(super) handle: SnapshotHandle,
}

/// Receives the frames of a snapshot and verifies the complete file. `check_vote` refuses a vote that is not the
/// authenticated sender's own, before anything is stored. The caller allows only one transfer at a time.
pub(super) async fn receive(
    dir: &Arc<SnapshotDir>,
    mut frames: Streaming<proto::SnapshotFrame>,
    check_vote: impl Fn(&Vote) -> Result<(), Status>,
) -> Result<Received, Status> {
    // The first frame also carries the sender's vote, the file's description and its key.
    let mut frame =
        next_frame(&mut frames).await?.ok_or_else(|| Status::invalid_argument("no frames"))?;
    let vote = need_vote(frame.vote.take()).map_err(|e| Status::invalid_argument(e.to_string()))?;
    check_vote(&vote)?;
    let file = frame.file.take().ok_or_else(|| Status::invalid_argument("no file description"))?;
    let key = std::mem::take(&mut frame.key).try_into().map(FileKey);
    let key = key.map_err(|_| Status::invalid_argument("no key"))?;

    // Resume this file's partial copy, if there is one. Those of other snapshots only take space.
    let mut have = probe(dir, &file)?;
    let path = dir.partial(&file).map_err(|e| io_status(&e))?;
    dir.remove_partials(Some(&path)).map_err(|e| failed(dir, &e))?;
    if have == 0 {
        dir.begin(&path, &key).map_err(|e| failed(dir, &e))?;
    }

    have = store_frame(dir, &path, frame, have, file.length).await?;
    while let Some(frame) = next_frame(&mut frames).await? {
        have = store_frame(dir, &path, frame, have, file.length).await?;
    }
    if have != file.length {
        // The sender has stopped early. The partial file stays, so that the next attempt resumes it.
        return Err(Status::aborted(format!("{have} of {} bytes arrived", file.length)));
    }

    let shared = Arc::clone(dir);
    let checked = platform::spawn_blocking(move || check(&shared, &path, &file)).await;
    let checked = checked.unwrap_or_else(|panic| Err(io::Error::other(panic)));
    let (meta, handle) = checked.map_err(|e| failed(dir, &e))?;
    Ok(Received { vote, meta, handle })
}

/// Waits for the next frame, and fails if the sender stalls. Returns `None` at the end of the stream.
async fn next_frame(
    frames: &mut Streaming<proto::SnapshotFrame>,
) -> Result<Option<proto::SnapshotFrame>, Status> {
    let message = tokio::time::timeout(2 * FRAME_STALL, frames.message()).await;
    message.map_err(|_| Status::deadline_exceeded("the snapshot transfer stalled"))?
}

/// Appends a frame to the partial file, which has `have` of `length` bytes. Returns how many it has afterwards.
async fn store_frame(
    dir: &SnapshotDir,
    path: &Path,
    frame: proto::SnapshotFrame,
    have: u64,
    length: u64,
) -> Result<u64, Status> {
    let end = have + frame.data.len() as u64;
    if frame.offset != have || end > length {
        return Err(Status::aborted(format!("frame at {}, expected {have}", frame.offset)));
    }
    if crc32c::crc32c(&frame.data) != frame.crc32c {
        return Err(Status::data_loss("frame checksum mismatch"));
    }
    let path = path.to_owned();
    platform::spawn_blocking(move || -> io::Result<()> {
        File::append(path)?.write_all(&frame.data)
    })
    .await
    .map_err(|e| Status::internal(e.to_string()))?
    .map_err(|e| failed(dir, &e))?;
    Ok(end)
}

/// Loads a received file before Raft sees it, because a failed installation stops the store.
fn check(
    dir: &SnapshotDir,
    path: &Path,
    file: &proto::SnapshotProbe,
) -> io::Result<(SnapshotMeta, SnapshotHandle)> {
    let handle = dir.handle(path)?;
    sync_and_evict(handle.file()?)?;
    let meta = load(&handle, dir.cluster())?.meta;
    if meta.last_log_id != file.last.map(Into::into) {
        let text = "the snapshot's log position does not match";
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    Ok((meta, handle))
}
