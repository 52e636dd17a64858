//! A node's observations, since its start, of the things that run out on it. Times are Unix seconds.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;

/// A node's observations.
#[derive(Clone, Debug, Default)]
pub struct ResourceHistory {
    /// The free space on the store's disk, oldest first.
    pub disk: VecDeque<DiskSample>,
    /// The certificates that the node serves from files.
    pub certificates: BTreeMap<PathBuf, CertificateFile>,
    /// When a client last presented each API key, by the key's ID. Not replicated: a Raft log entry would cost more than
    /// the request itself.
    pub keys_used: BTreeMap<String, KeyUse>,
}

/// The free space on a disk at one time.
#[derive(Clone, Copy, Debug)]
pub struct DiskSample {
    /// When it was measured.
    pub at: u64,
    /// The free space.
    pub free_bytes: u64,
}

/// The validity of the certificate in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CertificateFile {
    /// Its start.
    pub not_before: u64,
    /// Its end.
    pub not_after: u64,
    /// Whether the file has been replaced by one that lasts longer.
    pub is_renewed: bool,
}

/// The latest requests with an API key.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyUse {
    /// When the key was last accepted.
    pub accepted_at: Option<u64>,
    /// When it was last refused, although its secret was right.
    pub refused_at: Option<u64>,
}
