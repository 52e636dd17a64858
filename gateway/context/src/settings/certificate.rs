//! The certificates that an ACME CA has issued to the cluster.

use super::document;
use model::{Collection, Secret};
use raft_store::State;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A certificate and its key. Times are Unix seconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issued {
    /// The directory of the CA.
    pub directory_url: String,
    /// Its host names.
    pub names: BTreeSet<String>,
    /// The certificate, followed by its chain.
    pub chain_pem: String,
    /// The private key (PKCS #8).
    pub key_pem: Secret,
    /// Start of its validity.
    pub not_before: u64,
    /// End of its validity.
    pub not_after: u64,
}

impl Issued {
    /// Its key in [`Collection::Setting`] is this and its name in the configuration.
    pub const PREFIX: &str = "acme/issued/";

    /// Returns the current certificate of an entry in `acme.certificates`.
    #[must_use]
    pub fn of(state: &State, name: &str) -> Option<Self> {
        state
            .document(Collection::Setting, &format!("{}{name}", Self::PREFIX))
            .and_then(document::read)
    }
}
