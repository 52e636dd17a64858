//! Comparison and derivation of secrets.

use hmac::{Hmac, KeyInit as _, Mac as _};
use model::Secret;
use raft_store::State;
use sha2::{Digest as _, Sha256};

/// Compares two secrets by their digests, so that timing reveals nothing about `expected`.
pub fn same_secret(given: &str, expected: &str) -> bool {
    Sha256::digest(given) == Sha256::digest(expected)
}

/// Derives 32 bytes from `label` and `parts` with HMAC, keyed by the cluster's secret.
pub fn derive(state: &State, label: &str, parts: &[&str]) -> [u8; 32] {
    let key = state.jwt_secret().map_or("", Secret::expose);
    let mut mac = Hmac::<Sha256>::new_from_slice(key.as_bytes())
        .expect("HMAC takes keys of any length (RFC 2104 §3)");
    for part in std::iter::once(&label).chain(parts) {
        mac.update(&u64::try_from(part.len()).unwrap_or(u64::MAX).to_be_bytes());
        mac.update(part.as_bytes());
    }
    mac.finalize().into_bytes().into()
}
