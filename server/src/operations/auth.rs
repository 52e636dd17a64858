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
pub mod roles;
mod sessions;
pub mod settings;
mod totp;
pub mod users;

pub use management::auth::password::hash_user;

use crate::http::routes::Routes;
use api::ApiError;

/// Maximum number of attempts when a write conflicts with a concurrent one.
const ATTEMPTS_MAX: u64 = 4;
/// Maximum length of a user or role name.
const NAME_CHARS_MAX: usize = 64;

/// Validates the name of a new user or role.
fn check_name(field: &str, name: &str) -> Result<(), ApiError> {
    let fits = (1..=NAME_CHARS_MAX).contains(&name.len())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._@-".contains(&b));
    if fits {
        return Ok(());
    }
    let message = format!(
        "must be 1 to {NAME_CHARS_MAX} characters from a-z, A-Z, 0-9, '.', '_', '@' and '-'"
    );
    Err(ApiError::invalid(field, message))
}

pub(crate) fn routes() -> Routes {
    login::routes()
        .merge(account::routes())
        .merge(users::routes())
        .merge(roles::routes())
        .merge(audit::routes())
        .merge(keys::routes())
        .merge(settings::routes())
        .merge(oauth::routes())
}
