//! Sends a file as a stream.

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use std::io::Read as _;

/// The contents of a file as a stream of chunks.
pub type ByteStream = BoxStream<'static, Result<Bytes, std::io::Error>>;

/// Streams `file` from its current position in chunks of at most `chunk` bytes. Reads run on the blocking pool.
pub fn file_stream(file: std::fs::File, chunk: usize) -> ByteStream {
    futures::stream::try_unfold(file, move |file| async move {
        let read = tokio::task::spawn_blocking(move || read_chunk(file, chunk));
        read.await.map_err(std::io::Error::other)?
    })
    .boxed()
}

/// Reads at most `chunk` bytes, and returns them with the file for the next read. Returns `None` at the file's end.
fn read_chunk(
    mut file: std::fs::File,
    chunk: usize,
) -> std::io::Result<Option<(Bytes, std::fs::File)>> {
    let mut buffer = vec![0; chunk];
    let len = file.read(&mut buffer)?;
    if len == 0 {
        return Ok(None);
    }
    buffer.truncate(len);
    Ok(Some((Bytes::from(buffer), file)))
}
