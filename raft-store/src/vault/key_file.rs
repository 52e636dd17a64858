//! The storage key file. It is one line of text, so that it can be backed up on paper.
//!
//! ```text
//! tandem-storage-key-1:<64 hexadecimal digits>
//! ```
//! The key is generated on first start, before anything is encrypted, and is never regenerated while a store exists.

use super::{KEY_BYTES, Vault};
use platform::fs::{self, File};
use ring::rand::{SecureRandom as _, SystemRandom};
use std::io::{self, Read as _};
use std::path::Path;

pub(crate) const PREFIX: &str = "tandem-storage-key-1:";
/// Length of the file, without the line ending.
const TEXT_BYTES: usize = PREFIX.len() + 2 * KEY_BYTES;
/// Maximum bytes read from a key file.
const FILE_BYTES_MAX: u64 = 4096;

/// Error loading the key.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KeyFileError {
    #[error("missing")]
    Missing,
    #[error("{0}")]
    Unusable(String),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Loads the key, or generates one if neither a key nor a store exists.
pub(crate) fn load(path: &Path, store_exists: bool) -> Result<Vault, KeyFileError> {
    let text = match read(path) {
        Ok(text) => text,
        Err(KeyFileError::Missing) if !store_exists => return create(path),
        Err(e) => return Err(e),
    };
    if let Some(key) = parse(&text) {
        return Ok(Vault::new(&key));
    }
    if !store_exists && is_truncated_key(&text) {
        // The first start was interrupted while writing the key, so nothing was encrypted with it.
        fs::remove_file(path)?;
        return create(path);
    }
    Err(KeyFileError::Unusable(format!("expected one line of the form {PREFIX}<64 hex digits>")))
}

/// Returns whether `text` is shorter than a key file and starts like one.
fn is_truncated_key(text: &[u8]) -> bool {
    let head = &text[..text.len().min(PREFIX.len())];
    text.len() < TEXT_BYTES && PREFIX.as_bytes().starts_with(head)
}

fn read(path: &Path) -> Result<Vec<u8>, KeyFileError> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Err(KeyFileError::Missing),
        Err(e) => return Err(e.into()),
    };
    let meta = file.metadata()?;
    if !meta.is_file {
        return Err(KeyFileError::Unusable("it is not a file".to_owned()));
    }
    let mode = meta.mode;
    if mode & 0o077 != 0 {
        let why = format!("it is accessible by other users (mode {mode:04o}); run chmod 600 on it");
        return Err(KeyFileError::Unusable(why));
    }
    let mut text = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut text)?;
    Ok(text)
}

fn parse(text: &[u8]) -> Option<[u8; KEY_BYTES]> {
    let digits = text.trim_ascii().strip_prefix(PREFIX.as_bytes())?;
    let mut key = [0; KEY_BYTES];
    hex::decode_to_slice(digits, &mut key).ok()?;
    Some(key)
}

fn create(path: &Path) -> Result<Vault, KeyFileError> {
    let mut key = [0; KEY_BYTES];
    SystemRandom::new()
        .fill(&mut key)
        .map_err(|_| io::Error::other("cannot get random bytes from the kernel"))?;
    // The key must be durable before anything is encrypted with it.
    crate::files::write_private(path, format!("{PREFIX}{}\n", hex::encode(key)).as_bytes())?;
    tracing::info!(
        event = "TANDEM-STORAGE-KEY-CREATED",
        path = %path.display(),
        "generated this node's storage key; back it up separately from the store"
    );
    Ok(Vault::new(&key))
}
