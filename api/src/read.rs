//! Sends a file as a stream.

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use std::io::Read as _;

/// The contents of a file as a stream of chunks.
pub type ByteStream = BoxStream<'static, Result<Bytes, std::io::Error>>;

/// Streams `file` from its current position in chunks of at most `chunk` bytes. Reads run on the blocking pool.
pub fn file_stream(file: std::fs::File, chunk: usize) -> ByteStream {
    let next = move |mut file: std::fs::File| async move {
        let read = move || {
            let mut buffer = vec![0; chunk];
            let len = file.read(&mut buffer)?;
            buffer.truncate(len);
            Ok::<_, std::io::Error>((len > 0).then(|| (Bytes::from(buffer), file)))
        };
        tokio::task::spawn_blocking(read).await.map_err(std::io::Error::other)?
    };
    futures::stream::try_unfold(file, next).boxed()
}
