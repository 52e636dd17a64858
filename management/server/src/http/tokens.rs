//! Cache of verified access tokens. A client sends the same token with every request.

use api::ApiError;
use management::auth::caller::jwt::{self, Claims};
use model::{ClusterId, Secret, UnixMs};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// Cache capacity. A full cache is cleared.
const TOKENS_MAX: usize = 1024;

/// Claims of the tokens verified with the current key. Only valid tokens are cached, so filling it requires a login.
#[derive(Default)]
pub(crate) struct Tokens(Mutex<Cache>);

#[derive(Default)]
struct Cache {
    key: Secret,
    iss: ClusterId,
    claims: BTreeMap<String, Claims>,
}

impl Tokens {
    /// Like [`jwt::verify`], but checks each signature only once. Expiry is checked on every call; revocation is left
    /// to the caller.
    pub(crate) fn verify(
        &self,
        token: &str,
        iss: &ClusterId,
        now: UnixMs,
        key: &Secret,
    ) -> Result<Claims, ApiError> {
        if let Some(claims) = self.find(token, iss, key) {
            return jwt::check_lifetime(claims, now);
        }
        let claims = jwt::verify(token, iss, now, key)?;
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if cache.key != *key || cache.iss != *iss || cache.claims.len() >= TOKENS_MAX {
            *cache = Cache { key: key.clone(), iss: iss.clone(), claims: BTreeMap::new() };
        }
        cache.claims.insert(token.to_owned(), claims.clone());
        Ok(claims)
    }

    fn find(&self, token: &str, iss: &ClusterId, key: &Secret) -> Option<Claims> {
        let cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if cache.key != *key || cache.iss != *iss {
            return None;
        }
        cache.claims.get(token).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use management::auth::caller::Session;
    use model::ApiRole;

    const NOW: UnixMs = UnixMs(1_700_000_000_000);

    fn session() -> Session {
        Session {
            username: "ann".into(),
            role: ApiRole::operator(),
            permissions: api::PermissionSet::all(),
            generation: 7,
            jti: "j1".into(),
            access_expires_at: NOW.as_secs() + 3600,
            refresh: None,
            totp_setup_required: false,
        }
    }

    #[test]
    fn a_cached_token_still_expires_and_depends_on_its_key() {
        let (iss, key) = (ClusterId("one".into()), Secret::new("a key of the cluster"));
        let (text, claims) = jwt::sign(&session(), &iss, NOW, &key).unwrap();
        let text = text.expose();
        let tokens = Tokens::default();
        for _ in 0..2 {
            assert_eq!(tokens.verify(text, &iss, NOW, &key), Ok(claims.clone()));
        }
        let end = UnixMs(claims.exp * 1000);
        assert_eq!(tokens.verify(text, &iss, end, &key), Err(ApiError::Unauthorized));
        let other = Secret::new("the key after that one");
        assert_eq!(tokens.verify(text, &iss, NOW, &other), Err(ApiError::Unauthorized));
        let elsewhere = ClusterId("two".into());
        assert_eq!(tokens.verify(text, &elsewhere, NOW, &key), Err(ApiError::Unauthorized));
    }
}
