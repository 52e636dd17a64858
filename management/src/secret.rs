//! Secrets: how they are compared, and how some are derived.

use hmac::{Hmac, Mac as _};
use model::Secret;
use raft_store::State;
use sha2::{Digest as _, Sha256};

/// Compares by digests of equal length, which tells nothing of the secret.
pub fn same_secret(given: &str, right: &str) -> bool {
    Sha256::digest(given) == Sha256::digest(right)
}

/// What only this cluster can derive from `parts`.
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
