//! Access tokens whose signature was checked already: a caller sends the same one with each request.

use api::ApiError;
use management::caller::jwt::{self, Claims};
use model::{ClusterId, Secret, UnixMs};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// Tokens that are remembered. With one more, all are forgotten and checked anew.
const TOKENS_MAX: usize = 1024;

/// What was read from tokens with one key. Only good ones are kept, so nobody fills it without a login.
#[derive(Default)]
pub(crate) struct Tokens(Mutex<Checked>);

#[derive(Default)]
struct Checked {
    key: Secret,
    iss: ClusterId,
    claims: BTreeMap<String, Claims>,
}

impl Tokens {
    /// [`jwt::verify`], with a signature checked once. Whether the token has expired is asked each time, and
    /// whether it was revoked is the service's question.
    pub(crate) fn verify(
        &self,
        token: &str,
        iss: &ClusterId,
        now: UnixMs,
        key: &Secret,
    ) -> Result<Claims, ApiError> {
        if let Some(claims) = self.find(token, iss, key) {
            return jwt::in_time(claims, now);
        }
        let claims = jwt::verify(token, iss, now, key)?;
        let mut checked = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if checked.key != *key || checked.iss != *iss || checked.claims.len() >= TOKENS_MAX {
            *checked = Checked { key: key.clone(), iss: iss.clone(), claims: BTreeMap::new() };
        }
        checked.claims.insert(token.to_owned(), claims.clone());
        Ok(claims)
    }

    fn find(&self, token: &str, iss: &ClusterId, key: &Secret) -> Option<Claims> {
        let checked = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        (checked.key == *key && checked.iss == *iss).then(|| checked.claims.get(token).cloned())?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use management::caller::Session;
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
    fn a_remembered_token_still_expires_and_ends_with_its_key() {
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
