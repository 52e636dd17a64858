//! Authentication and access control of the management plane, backed by the replicated state.

pub mod account;
mod attempt;
pub mod audit;
pub mod credentials;
mod external;
pub mod keys;
pub mod login;
pub mod oauth;
mod records;
mod reset;
pub mod roles;
mod sessions;
pub mod settings;
mod totp;
pub mod users;

pub use management::auth::password::hash_user;

use crate::http::routes::Routes;
use api::ApiError;
use management::auth::external::{NAME_RULE, is_valid_name};

/// Maximum number of attempts when a write conflicts with a concurrent one.
const ATTEMPTS_MAX: u64 = 4;

/// Validates the name of a new user or role.
fn check_name(field: &str, name: &str) -> Result<(), ApiError> {
    if is_valid_name(name) { Ok(()) } else { Err(ApiError::invalid(field, NAME_RULE)) }
}

pub(crate) fn routes() -> Routes {
    login::routes()
        .merge(account::routes())
        .merge(users::routes())
        .merge(reset::routes())
        .merge(roles::routes())
        .merge(audit::routes())
        .merge(keys::routes())
        .merge(settings::routes())
        .merge(oauth::routes())
}
