//! Encryption at rest: the log and snapshots are encrypted with a per-node key.
//!
//! They contain passwords and signing keys, which a returned, copied or backed-up disk must not reveal. They are
//! therefore sealed (encrypted and authenticated) with AES-256-GCM, under keys derived from one 256-bit key in a
//! separate file ([`key_file`]). The key is never sent to another member.
//!
//! ```text
//! sealed:  nonce (24) | ciphertext | tag (16)
//! ```
//! The 96-bit nonce of AES-GCM is too short to choose at random for every log entry, so each message uses 192 random
//! bits. The first 128 derive a key with the counter-mode KDF of NIST SP 800-108r1 §4.1 (HMAC-SHA-256); the other 64
//! are the nonce. Two messages collide only if all 192 bits match. There is no counter that a crash, a restored backup
//! or a cloned virtual machine could reset.

pub(crate) mod key_file;
#[cfg(test)]
mod tests;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use ring::rand::{SecureRandom as _, SystemRandom};
use std::fmt;
use std::io;

/// Length of a key.
pub(crate) const KEY_BYTES: usize = 32;
/// Length of the authentication tag.
pub(crate) const TAG_BYTES: usize = 16;
/// Overhead of a sealed message.
pub(crate) const SEAL_BYTES: usize = SELECTOR_BYTES + RANDOM_NONCE_BYTES + TAG_BYTES;
/// Length of [`Vault::check_value`].
pub(crate) const CHECK_BYTES: usize = 16;
const SELECTOR_BYTES: usize = 16;
const RANDOM_NONCE_BYTES: usize = 8;

/// The kind of data being sealed. Each kind derives separate keys, for domain separation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A log entry.
    Entry,
    /// A metadata value of the log.
    Value,
    /// The key of one snapshot file.
    SnapshotKey,
    /// A file that accompanies a backup.
    BackupFile,
}

impl Purpose {
    fn label(self) -> &'static [u8] {
        match self {
            Self::Entry => b"tandem log entry",
            Self::Value => b"tandem log value",
            Self::SnapshotKey => b"tandem snapshot key",
            Self::BackupFile => b"tandem backup file",
        }
    }
}

/// Decryption failed: the key, purpose or associated data is wrong, or the ciphertext was modified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot be decrypted: corrupt, moved, or written with another key")]
pub(crate) struct Unreadable;

impl From<Unreadable> for io::Error {
    fn from(e: Unreadable) -> Self {
        Self::new(io::ErrorKind::InvalidData, e.to_string())
    }
}

/// Fills `bytes` from the kernel's random number generator.
fn fill_random(random: &SystemRandom, bytes: &mut [u8]) -> io::Result<()> {
    random.fill(bytes).map_err(|_| io::Error::other("cannot get random bytes from the kernel"))
}

fn aead(key: &[u8; KEY_BYTES]) -> LessSafeKey {
    let key = UnboundKey::new(&AES_256_GCM, key).expect("AES-256 accepts any 32-byte key");
    LessSafeKey::new(key)
}

/// Encrypts and decrypts with the node's key.
pub(crate) struct Vault {
    key: hmac::Key,
    random: SystemRandom,
}

impl fmt::Debug for Vault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Vault(..)")
    }
}

impl Vault {
    pub(crate) fn new(key: &[u8; KEY_BYTES]) -> Self {
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, key), random: SystemRandom::new() }
    }

    /// Derives one KDF block from counter, label, zero byte, context and length in bits (NIST SP 800-108r1 §4.1).
    fn derive(&self, label: &[u8], context: &[u8]) -> [u8; KEY_BYTES] {
        let mut mac = hmac::Context::with_key(&self.key);
        mac.update(&1_u32.to_be_bytes());
        mac.update(label);
        mac.update(&[0]);
        mac.update(context);
        mac.update(&256_u32.to_be_bytes());
        let mut key = [0; KEY_BYTES];
        key.copy_from_slice(mac.sign().as_ref());
        key
    }

    /// Returns a key check value, which identifies the key without revealing it.
    pub(crate) fn check_value(&self) -> [u8; CHECK_BYTES] {
        let mut value = [0; CHECK_BYTES];
        value.copy_from_slice(&self.derive(b"tandem key check", &[])[..CHECK_BYTES]);
        value
    }

    /// Encrypts `plain` and appends the result to `out`. Decryption needs the same `purpose` and `aad`.
    pub(crate) fn seal(
        &self,
        purpose: Purpose,
        aad: &[u8],
        plain: &[u8],
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        let mut random_bits = [0; SELECTOR_BYTES + RANDOM_NONCE_BYTES];
        fill_random(&self.random, &mut random_bits)?;
        let (key, nonce) = self.key_and_nonce(purpose, &random_bits);
        out.reserve(SEAL_BYTES + plain.len());
        out.extend_from_slice(&random_bits);
        let start = out.len();
        out.extend_from_slice(plain);
        let tag = key
            .seal_in_place_separate_tag(nonce, Aad::from(aad), &mut out[start..])
            .map_err(|_| io::Error::other("the message is too large to encrypt"))?;
        out.extend_from_slice(tag.as_ref());
        Ok(())
    }

    /// Decrypts the output of [`Vault::seal`] in place.
    pub(crate) fn open<'a>(
        &self,
        purpose: Purpose,
        aad: &[u8],
        sealed: &'a mut [u8],
    ) -> Result<&'a [u8], Unreadable> {
        let (random_bits, rest) = sealed
            .split_first_chunk_mut::<{ SELECTOR_BYTES + RANDOM_NONCE_BYTES }>()
            .ok_or(Unreadable)?;
        let (key, nonce) = self.key_and_nonce(purpose, random_bits);
        let plain = key.open_in_place(nonce, Aad::from(aad), rest).map_err(|_| Unreadable)?;
        Ok(plain)
    }

    fn key_and_nonce(
        &self,
        purpose: Purpose,
        random_bits: &[u8; SELECTOR_BYTES + RANDOM_NONCE_BYTES],
    ) -> (LessSafeKey, Nonce) {
        let (selector, rest) = random_bits.split_at(SELECTOR_BYTES);
        let mut nonce = [0; NONCE_LEN];
        nonce[NONCE_LEN - RANDOM_NONCE_BYTES..].copy_from_slice(rest);
        let key = aead(&self.derive(purpose.label(), selector));
        (key, Nonce::assume_unique_for_key(nonce))
    }

    /// Generates a random key for a new file.
    pub(crate) fn file_key(&self) -> io::Result<FileKey> {
        let mut key = [0; KEY_BYTES];
        fill_random(&self.random, &mut key)?;
        Ok(FileKey(key))
    }
}

/// The key of one snapshot file. It is used for no other file, so block numbers serve as nonces. It is sent to peers
/// with the file, and they store it encrypted with their own key.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct FileKey(pub(crate) [u8; KEY_BYTES]);

impl fmt::Debug for FileKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FileKey(..)")
    }
}

/// Encrypts or decrypts the blocks of one file in sequence.
pub(crate) struct Blocks {
    key: LessSafeKey,
    next: u64,
}

/// The position of a block in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BlockPosition {
    Middle,
    /// The empty final block, which proves that the file is not truncated.
    End,
}

impl BlockPosition {
    fn aad(self) -> Aad<[u8; 1]> {
        Aad::from(match self {
            Self::Middle => [0],
            Self::End => [1],
        })
    }
}

impl Blocks {
    pub(crate) fn new(key: &FileKey) -> Self {
        Self { key: aead(&key.0), next: 0 }
    }

    fn nonce(&mut self) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[NONCE_LEN - 8..].copy_from_slice(&self.next.to_be_bytes());
        self.next += 1;
        Nonce::assume_unique_for_key(nonce)
    }

    /// Encrypts the next block and appends its tag.
    pub(crate) fn seal(&mut self, position: BlockPosition, block: &mut Vec<u8>) -> io::Result<()> {
        let nonce = self.nonce();
        self.key
            .seal_in_place_append_tag(nonce, position.aad(), block)
            .map_err(|_| io::Error::other("the block is too large to encrypt"))
    }

    /// Decrypts the next block and removes its tag.
    pub(crate) fn open(
        &mut self,
        position: BlockPosition,
        block: &mut Vec<u8>,
    ) -> Result<(), Unreadable> {
        let nonce = self.nonce();
        let plain = self.key.open_in_place(nonce, position.aad(), block).map_err(|_| Unreadable)?;
        let length = plain.len();
        block.truncate(length);
        Ok(())
    }
}
