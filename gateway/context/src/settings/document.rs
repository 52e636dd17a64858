//! Stores management records as JSON documents in the replicated state.

use model::{Collection, Revision};
use raft_store::{DocKey, Document, DocumentOp, Expect};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Deserialises a document. Logs an error and returns `None` if it is invalid.
pub fn read<T: DeserializeOwned>(document: &Document) -> Option<T> {
    serde_json::from_slice(&document.value)
        .inspect_err(|error| {
            tracing::error!(
                event = "TANDEM-RECORD-UNREADABLE",
                revision = %document.modified,
                %error,
                "cannot parse a stored management document"
            );
        })
        .ok()
}

/// Returns the operation that writes a document under a name.
pub fn put<T: Serialize>(
    collection: Collection,
    key: &str,
    value: &T,
    expect: Expect,
) -> DocumentOp {
    put_at(collection, DocKey::Named(key.to_owned()), value, expect)
}

/// Returns the operation that writes a document.
pub fn put_at<T: Serialize>(
    collection: Collection,
    key: DocKey,
    value: &T,
    expect: Expect,
) -> DocumentOp {
    let value = serde_json::to_vec(value).expect("plain records always serialise");
    DocumentOp::Put { collection, key, value, expect }
}

/// Returns the operation that deletes a document.
pub fn delete(collection: Collection, key: &str, expect: Expect) -> DocumentOp {
    DocumentOp::Delete { collection, key: key.to_owned(), expect }
}

/// Returns the revision in a [`DocKey::FromRevision`] key: `…0042-0001` gives 42.
pub fn revision_of(key: &str) -> Option<Revision> {
    key.split_once('-')?.0.parse().ok().map(Revision)
}
