//! Password hashing: argon2id for new passwords, and verification of imported bcrypt hashes.

use crate::errors::internal;
use api::ApiError;
use argon2::{Algorithm, Argon2, Params, PasswordHash, PasswordHasher as _, PasswordVerifier as _};
use model::{ApiRole, ApiUser, Secret};
use std::sync::LazyLock;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Maximum number of concurrent hashes. Each takes a core and 19 MiB for tens of milliseconds, and must not starve
/// subscriber handling.
const PARALLEL_MAX: usize = 2;
/// Maximum time that a caller waits for a hashing slot.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// Maximum size of a password; longer ones only cost time.
const PASSWORD_BYTES_MAX: usize = 256;
/// Highest accepted bcrypt cost; each step doubles the login time.
const BCRYPT_COST_MAX: u32 = 14;
/// Highest accepted argon2id parameters: memory, passes and lanes.
const ARGON2_KIB_MAX: u32 = 64 * 1024;
const ARGON2_PASSES_MAX: u32 = 10;
const ARGON2_LANES_MAX: u32 = 4;

fn argon2id(password: &str) -> Result<Secret, ApiError> {
    let hash = Argon2::default().hash_password(password.as_bytes()).map_err(internal)?;
    Ok(Secret::new(hash.to_string()))
}

/// Returns an admin user with a new argon2id hash.
///
/// # Errors
/// [`ApiError::Internal`] if the hash function rejects its parameters.
pub fn hash_user(username: &str, password: &Secret) -> Result<ApiUser, ApiError> {
    Ok(ApiUser::new(username, argon2id(password.expose())?, ApiRole::admin()))
}

fn is_bcrypt(hash: &str) -> bool {
    hash.starts_with("$2")
}

fn verify(hash: &str, password: &str) -> bool {
    if is_bcrypt(hash) {
        return bcrypt::verify(password, hash).unwrap_or(false);
    }
    PasswordHash::new(hash)
        .is_ok_and(|h| Argon2::default().verify_password(password.as_bytes(), &h).is_ok())
}

/// Validates a bcrypt hash: `$VERSION$COST$`, then 53 characters of salt and digest.
fn check_bcrypt(hash: &str) -> Result<(), &'static str> {
    let wrong = "is not a bcrypt hash with a cost of 4 to 14";
    let parts: Vec<&str> = hash.split('$').collect();
    let [_, version, cost, digest] = parts[..] else { return Err(wrong) };
    let is_known_version = matches!(version, "2a" | "2b" | "2x" | "2y");
    let is_allowed_cost = matches!(cost.parse::<u32>(), Ok(4..=BCRYPT_COST_MAX));
    let is_well_formed = digest.len() == 53
        && digest.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'.' || b == b'/');
    if is_known_version && is_allowed_cost && is_well_formed { Ok(()) } else { Err(wrong) }
}

/// Validates the format and cost of an imported hash.
pub fn check_hash(hash: &str) -> Result<(), &'static str> {
    if is_bcrypt(hash) {
        return check_bcrypt(hash);
    }
    let wrong = "is not a bcrypt or argon2id hash";
    let parsed = PasswordHash::new(hash).map_err(|_| wrong)?;
    if parsed.algorithm != Algorithm::Argon2id.ident() || parsed.hash.is_none() {
        return Err(wrong);
    }
    let params = Params::try_from(&parsed).map_err(|_| wrong)?;
    let cheap = params.m_cost() <= ARGON2_KIB_MAX
        && params.t_cost() <= ARGON2_PASSES_MAX
        && params.p_cost() <= ARGON2_LANES_MAX;
    if cheap {
        Ok(())
    } else {
        Err("is too expensive to verify: at most 64 MiB, 10 passes, 4 lanes")
    }
}

/// Validates the length of a new password.
pub fn check_password(password: &str, length_min: u32) -> Result<(), String> {
    let length = u32::try_from(password.chars().count()).unwrap_or(u32::MAX);
    if length < length_min {
        return Err(format!("has fewer than {length_min} characters"));
    }
    if password.len() > PASSWORD_BYTES_MAX {
        return Err(format!("has more than {PASSWORD_BYTES_MAX} bytes"));
    }
    Ok(())
}

/// Verified in place of an unknown user's hash, so that timing does not reveal whether the user exists.
static DUMMY_HASH: LazyLock<Secret> =
    LazyLock::new(|| argon2id("no such user").unwrap_or_else(|_| Secret::new("")));

/// Hashes passwords on blocking threads, with bounded concurrency.
pub struct Hasher {
    slots: Semaphore,
}

impl Default for Hasher {
    fn default() -> Self {
        Self { slots: Semaphore::new(PARALLEL_MAX) }
    }
}

impl Hasher {
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let slot = tokio::time::timeout(WAIT_MAX, self.slots.acquire()).await;
        let Ok(Ok(_slot)) = slot else { return Err(ApiError::Overloaded { retry_after_s: 1 }) };
        tokio::task::spawn_blocking(work).await.map_err(internal)
    }

    /// Returns a new argon2id hash.
    pub async fn hash(&self, password: Secret) -> Result<Secret, ApiError> {
        self.run(move || argon2id(password.expose())).await?
    }

    /// Returns whether the password matches the hash. Without a hash, returns `false` after the same time.
    pub async fn verify(&self, hash: Option<Secret>, password: Secret) -> Result<bool, ApiError> {
        self.run(move || {
            match hash {
                Some(hash) if password.expose().len() <= PASSWORD_BYTES_MAX => {
                    verify(hash.expose(), password.expose())
                }
                // An unknown user or an overlong password is refused, but only after the same work.
                Some(_) | None => {
                    std::hint::black_box(verify(DUMMY_HASH.expose(), password.expose()));
                    false
                }
            }
        })
        .await
    }
}

/// Returns whether to rehash after a successful login: bcrypt's timing differs from argon2id's and would reveal that
/// the user exists.
pub fn needs_rehash(hash: &Secret) -> bool {
    is_bcrypt(hash.expose())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_made_here_verifies_and_another_password_does_not() {
        let user = hash_user("admin", &Secret::new("changeme")).unwrap();
        let hash = user.password_hash.expose();
        assert!(hash.starts_with("$argon2id$"));
        assert!(verify(hash, "changeme") && !verify(hash, "changem"));
        assert_eq!(check_hash(hash), Ok(()));
    }

    #[test]
    fn an_imported_bcrypt_hash_verifies() {
        let hash = bcrypt::hash("changeme", 4).unwrap();
        assert!(verify(&hash, "changeme") && !verify(&hash, "other"));
        assert_eq!(check_hash(&hash), Ok(()));
        assert!(needs_rehash(&Secret::new(hash)));
    }

    #[test]
    fn malformed_and_expensive_hashes_are_rejected() {
        let good = bcrypt::hash("changeme", 4).unwrap();
        let expensive = PasswordHash::new(
            "$argon2id$v=19$m=1048576,t=9,p=1$c29tZXNhbHQ$RdescudvJCsgt3ub+b27fCg8dNkH9dg7M6IKu4nAX1E",
        );
        let rows = [
            String::new(),
            "changeme".to_owned(),
            "$1$abc$def".to_owned(),
            good.replacen("$04$", "$31$", 1),
            good.replacen("$2b$", "$2q$", 1),
            good[..good.len() - 1].to_owned(),
            format!("{good}$x"),
            expensive.unwrap().to_string(),
            "$argon2i$v=19$m=16,t=2,p=1$c29tZXNhbHQ$RdescudvJCsgt3ub+b27fA".to_owned(),
            "$argon2id$v=19$m=16,t=2,p=1$c29tZXNhbHQ".to_owned(),
        ];
        for hash in rows {
            assert!(check_hash(&hash).is_err(), "{hash}");
        }
    }

    #[test]
    fn password_length_is_bounded() {
        assert!(check_password("1234567", 8).is_err());
        assert!(check_password("ääääääää", 8).is_ok());
        assert!(check_password(&"x".repeat(257), 8).is_err());
    }

    #[tokio::test]
    async fn an_unknown_user_is_checked_against_a_dummy_hash_and_rejected() {
        let hasher = Hasher::default();
        let password = Secret::new("no such user");
        assert_eq!(hasher.verify(None, password.clone()).await, Ok(false));
        let hash = hasher.hash(password.clone()).await.unwrap();
        assert_eq!(hasher.verify(Some(hash.clone()), password).await, Ok(true));
        let long = Secret::new("x".repeat(257));
        assert_eq!(hasher.verify(Some(hash), long).await, Ok(false));
    }
}
