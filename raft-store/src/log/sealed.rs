//! Encryption layer that wraps another log engine.
//!
//! ```text
//! entry, value:  version (1) | sealed frame
//! "format":      framed value: version (1) | check value of the key (16)
//! ```
//! The whole frame is encrypted, including its checksum. The entry's index or the value's name is the associated data.
//! Only the `format` value is stored in plaintext; it distinguishes a wrong key from corruption.

use super::frame;
use super::{KEY_OWNER, LogEngine, LogError};
use crate::vault::{CHECK_BYTES, Purpose, Unreadable, Vault};
use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;

const VERSION: u8 = 1;
pub(super) const KEY_FORMAT: &str = "format";

/// A [`LogEngine`] that encrypts everything it stores in an inner engine.
pub(crate) struct SealedEngine {
    inner: Box<dyn LogEngine>,
    vault: Arc<Vault>,
}

impl SealedEngine {
    /// Wraps `inner` after checking that it is new or was written with this key.
    pub(crate) fn open(inner: impl LogEngine, vault: Arc<Vault>) -> Result<Self, LogError> {
        let expected = [&[VERSION][..], &vault.check_value()].concat();
        match inner.meta_get(KEY_FORMAT)? {
            Some(stored) => {
                let stored = frame::decode_value(&stored)
                    .map_err(|e| LogError::Corrupt(format!("{KEY_FORMAT}: {e}")))?;
                match stored.split_first() {
                    Some((&VERSION, check)) if check.len() == CHECK_BYTES => {
                        if stored != expected {
                            return Err(LogError::WrongKey);
                        }
                    }
                    Some((version, _)) => return Err(LogError::Format(*version)),
                    None => return Err(LogError::Corrupt(format!("{KEY_FORMAT} is empty"))),
                }
            }
            // A log with an owner has been in use, so a build without encryption wrote it.
            None if inner.meta_get(KEY_OWNER)?.is_some() => return Err(LogError::Unencrypted),
            None => {
                inner.meta_put(KEY_FORMAT, &frame::encode_value(&expected))?;
                inner.flush()?;
            }
        }
        Ok(Self { inner: Box::new(inner), vault })
    }

    fn seal(&self, purpose: Purpose, aad: &[u8], plain: &[u8]) -> io::Result<Vec<u8>> {
        let mut out = vec![VERSION];
        self.vault.seal(purpose, aad, plain, &mut out)?;
        Ok(out)
    }
}

/// Checks the version byte of `buffer` and decrypts the rest in place.
fn open<'a>(
    vault: &Vault,
    purpose: Purpose,
    aad: &[u8],
    buffer: &'a mut [u8],
) -> Result<&'a [u8], Unreadable> {
    match buffer.split_first_mut() {
        Some((&mut VERSION, sealed)) => vault.open(purpose, aad, sealed),
        Some(_) | None => Err(Unreadable),
    }
}

impl LogEngine for SealedEngine {
    fn append_batch(&self, frames: &[(u64, Vec<u8>)]) -> io::Result<()> {
        let sealed: io::Result<Vec<_>> = frames
            .iter()
            .map(|(index, frame)| {
                Ok((*index, self.seal(Purpose::Entry, &index.to_be_bytes(), frame)?))
            })
            .collect();
        self.inner.append_batch(&sealed?)
    }

    fn range(
        &self,
        from: u64,
        to: u64,
        each: &mut dyn FnMut(u64, &[u8]) -> ControlFlow<()>,
    ) -> io::Result<()> {
        let mut fault = None;
        let mut buffer = Vec::new();
        self.inner.range(from, to, &mut |index, sealed| {
            buffer.clear();
            buffer.extend_from_slice(sealed);
            match open(&self.vault, Purpose::Entry, &index.to_be_bytes(), &mut buffer) {
                Ok(frame) => each(index, frame),
                Err(e) => {
                    fault = Some(format!("entry {index} {e}"));
                    ControlFlow::Break(())
                }
            }
        })?;
        match fault {
            Some(text) => Err(io::Error::new(io::ErrorKind::InvalidData, text)),
            None => Ok(()),
        }
    }

    fn truncate(&self, from: u64) -> io::Result<()> {
        self.inner.truncate(from)
    }

    fn purge(&self, upto: u64) -> io::Result<()> {
        self.inner.purge(upto)
    }

    fn meta_get(&self, key: &str) -> io::Result<Option<Vec<u8>>> {
        let Some(mut sealed) = self.inner.meta_get(key)? else { return Ok(None) };
        match open(&self.vault, Purpose::Value, key.as_bytes(), &mut sealed) {
            Ok(value) => Ok(Some(value.to_vec())),
            Err(e) => {
                Err(io::Error::new(io::ErrorKind::InvalidData, format!("the value {key} {e}")))
            }
        }
    }

    fn meta_put(&self, key: &str, value: &[u8]) -> io::Result<()> {
        self.inner.meta_put(key, &self.seal(Purpose::Value, key.as_bytes(), value)?)
    }

    fn flush(&self) -> io::Result<()> {
        self.inner.flush()
    }

    fn size_bytes(&self) -> io::Result<u64> {
        self.inner.size_bytes()
    }
}
