//! What the function of an operation takes, for tests that call it themselves.

use api::types::CredentialKind;
use api::{PermissionSet, ReadLevel};
use management::caller::{Caller, IfMatch};
use model::ApiRole;
use server::http::extract::Read;

/// An administrator.
pub(crate) fn ann() -> Caller {
    Caller {
        username: "ann".into(),
        role: ApiRole::admin(),
        permissions: PermissionSet::all(),
        credential: CredentialKind::Token,
        address: None,
        request_id: "r".into(),
        idempotency_key: None,
        if_match: IfMatch::Any,
    }
}

/// A query whose answer has everything that was written before it.
pub(crate) fn fresh<T>(query: T) -> Read<T> {
    Read { level: ReadLevel::Linearizable, query }
}
