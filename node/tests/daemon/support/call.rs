//! Handler arguments, for tests that call an operation's function directly.

use api::types::CredentialKind;
use api::{PermissionSet, ReadLevel};
use management::auth::caller::{Caller, IfMatch};
use model::ApiRole;
use server::http::extract::Read;

/// Returns a caller with the admin role.
pub(crate) fn admin_caller() -> Caller {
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

/// Wraps a query as a linearizable read.
pub(crate) fn linearizable<T>(query: T) -> Read<T> {
    Read { level: ReadLevel::Linearizable, query }
}
