//! Access tokens and login challenges: JWTs (RFC 7519) signed with HS256. Other algorithms are rejected.

mod hs256;

use crate::auth::caller::{FirstStep, Session};
use crate::auth::radius;
use crate::errors::internal;
use api::ApiError;
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation};
use model::{ApiRole, ClusterId, Secret, UnixMs};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Lifetime of the challenge from the first login step.
const CHALLENGE_LIFETIME_S: u64 = 300;
/// Clock skew between nodes that is tolerated in a token's `iat`.
const SKEW_S: u64 = 60;
/// Maximum size of a token.
const TOKEN_BYTES_MAX: usize = 4096;

/// Claims of an access token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claims {
    /// ID of the user, which is its login name.
    pub sub: String,
    /// Login name.
    pub username: String,
    /// Role at the time of issue. Permissions are looked up on every request.
    pub role: ApiRole,
    /// Permission bitmask at the time of issue, for user interfaces.
    pub perm: u64,
    /// The user's generation at the time of issue.
    #[serde(rename = "gen")]
    pub generation: u64,
    /// ID of the token.
    pub jti: String,
    /// Refresh token family, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fam: Option<String>,
    /// Expiry, in Unix time.
    pub exp: u64,
    /// Time of issue, in Unix time.
    pub iat: u64,
    /// ID of the issuing cluster.
    pub iss: String,
}

/// Claims of a 2FA challenge: the password was correct and a code is still required.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Challenge {
    /// Login name.
    sub: String,
    /// The user's generation when the password was checked.
    #[serde(rename = "gen")]
    generation: u64,
    /// Expiry, in Unix time.
    exp: u64,
    /// ID of the issuing cluster, with a suffix that prevents use as an access token.
    iss: String,
}

/// Claims of a RADIUS server's challenge. It has an issuer of its own, since it does not prove a password.
#[derive(Serialize, Deserialize)]
struct RadiusClaims {
    sub: String,
    challenge: radius::Challenge,
    exp: u64,
    iss: String,
}

fn radius_issuer(iss: &ClusterId) -> String {
    format!("{iss}#radius")
}

fn challenge_issuer(iss: &ClusterId) -> String {
    format!("{iss}#code")
}

fn encode<C: Serialize>(claims: &C, key: &Secret) -> Result<Secret, ApiError> {
    hs256::install();
    let key = EncodingKey::from_secret(key.expose().as_bytes()).map_err(internal)?;
    let header = Header::new(Algorithm::HS256);
    let token = jsonwebtoken::encode(&header, claims, &key).map_err(internal)?;
    Ok(Secret::new(token))
}

fn decode<C: DeserializeOwned>(token: &str, iss: &str, key: &Secret) -> Result<C, ApiError> {
    if token.len() > TOKEN_BYTES_MAX {
        return Err(ApiError::Unauthorized);
    }
    let mut validation = Validation::new(Algorithm::HS256);
    validation.set_required_spec_claims(&["exp", "iss", "sub"]);
    validation.set_issuer(&[iss]);
    // The library would use the system clock; callers check expiry against the cluster time.
    validation.validate_exp = false;
    hs256::install();
    let key = DecodingKey::from_secret(key.expose().as_bytes()).map_err(internal)?;
    let data = jsonwebtoken::decode::<C>(token, &key, &validation);
    data.map(|data| data.claims).map_err(|_| ApiError::Unauthorized)
}

/// Signs the access token of a session.
pub fn sign(
    session: &Session,
    iss: &ClusterId,
    now: UnixMs,
    key: &Secret,
) -> Result<(Secret, Claims), ApiError> {
    let claims = Claims {
        sub: session.username.clone(),
        username: session.username.clone(),
        role: session.role.clone(),
        perm: session.permissions.bits(),
        generation: session.generation,
        jti: session.jti.clone(),
        fam: session.refresh.as_ref().map(|refresh| refresh.family.clone()),
        exp: session.access_expires_at,
        iat: now.as_secs(),
        iss: iss.0.clone(),
    };
    Ok((encode(&claims, key)?, claims))
}

/// Verifies that an access token was issued by this cluster and has not expired; returns its claims.
pub fn verify(token: &str, iss: &ClusterId, now: UnixMs, key: &Secret) -> Result<Claims, ApiError> {
    check_lifetime(decode(token, &iss.0, key)?, now)
}

/// Returns the claims unless the token has expired or was issued in the future.
pub fn check_lifetime(claims: Claims, now: UnixMs) -> Result<Claims, ApiError> {
    let now_s = now.as_secs();
    if claims.exp <= now_s || claims.iat > now_s.saturating_add(SKEW_S) {
        return Err(ApiError::Unauthorized);
    }
    Ok(claims)
}

/// Signs the challenge that a 2FA user receives after a correct password.
pub fn sign_challenge(
    username: &str,
    generation: u64,
    iss: &ClusterId,
    now: UnixMs,
    key: &Secret,
) -> Result<Secret, ApiError> {
    let challenge = Challenge {
        sub: username.to_owned(),
        generation,
        exp: now.as_secs() + CHALLENGE_LIFETIME_S,
        iss: challenge_issuer(iss),
    };
    encode(&challenge, key)
}

/// Verifies that a challenge was issued by this cluster and has not expired; returns its claims.
fn verify_challenge(
    token: &str,
    iss: &ClusterId,
    now: UnixMs,
    key: &Secret,
) -> Result<Challenge, ApiError> {
    let challenge: Challenge = decode(token, &challenge_issuer(iss), key)?;
    if challenge.exp <= now.as_secs() {
        return Err(ApiError::Unauthorized);
    }
    Ok(challenge)
}

/// Signs a RADIUS server's challenge, so that any node can send its answer.
pub fn sign_radius_challenge(
    username: &str,
    challenge: radius::Challenge,
    iss: &ClusterId,
    now: UnixMs,
    key: &Secret,
) -> Result<Secret, ApiError> {
    let exp = now.as_secs() + CHALLENGE_LIFETIME_S;
    encode(&RadiusClaims { sub: username.to_owned(), challenge, exp, iss: radius_issuer(iss) }, key)
}

/// Verifies either kind of challenge.
pub fn first_step(
    token: &str,
    iss: &ClusterId,
    now: UnixMs,
    key: &Secret,
) -> Result<FirstStep, ApiError> {
    match decode(token, &radius_issuer(iss), key) {
        Ok(RadiusClaims { sub, challenge, exp, .. }) if exp > now.as_secs() => {
            Ok(FirstStep::Radius { username: sub, challenge })
        }
        Ok(_) | Err(_) => {
            let Challenge { sub, generation, .. } = verify_challenge(token, iss, now, key)?;
            Ok(FirstStep::Challenge { username: sub, generation })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{Permission, PermissionSet};
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;

    const NOW: UnixMs = UnixMs(1_700_000_000_000);
    const LIFETIME_S: u64 = 3600;

    fn ids() -> (ClusterId, Secret) {
        (ClusterId("c1".into()), Secret::new("k".repeat(64)))
    }

    fn session() -> Session {
        Session {
            username: "ann".into(),
            role: ApiRole::operator(),
            permissions: [Permission::DnsRead].into_iter().collect::<PermissionSet>(),
            generation: 7,
            jti: "j1".into(),
            access_expires_at: NOW.as_secs() + LIFETIME_S,
            refresh: None,
            totp_setup_required: false,
        }
    }

    #[test]
    fn a_token_is_valid_only_in_its_lifetime_and_cluster() {
        let (iss, key) = ids();
        let (token, claims) = sign(&session(), &iss, NOW, &key).unwrap();
        let other = ClusterId("c2".into());
        let wrong = Secret::new("x".repeat(64));
        let rows: &[(&str, &ClusterId, UnixMs, &Secret, bool)] = &[
            ("at once", &iss, NOW, &key, true),
            ("a second before the end", &iss, NOW.plus_secs(LIFETIME_S - 1), &key, true),
            ("at the end", &iss, NOW.plus_secs(LIFETIME_S), &key, false),
            ("a node a minute behind", &iss, UnixMs(NOW.0 - 60_000), &key, true),
            ("from the future", &iss, UnixMs(NOW.0 - 61_000), &key, false),
            ("another cluster", &other, NOW, &key, false),
            ("another key", &iss, NOW, &wrong, false),
        ];
        for (row, iss, now, key, good) in rows {
            let got = verify(token.expose(), iss, *now, key);
            let want = if *good { Ok(claims.clone()) } else { Err(ApiError::Unauthorized) };
            assert_eq!(got, want, "{row}");
        }
    }

    #[test]
    fn a_token_has_the_claims_that_clients_read() {
        let (iss, key) = ids();
        let (token, _) = sign(&session(), &iss, NOW, &key).unwrap();
        let body = URL_SAFE_NO_PAD.decode(token.expose().split('.').nth(1).unwrap()).unwrap();
        let body: serde_json::Value = serde_json::from_slice(&body).unwrap();
        let want = serde_json::json!({
            "sub": "ann", "username": "ann", "role": "operator", "perm": 1 << 11, "gen": 7,
            "jti": "j1", "exp": 1_700_003_600, "iat": 1_700_000_000, "iss": "c1",
        });
        assert_eq!(body, want);
    }

    #[test]
    fn a_token_whose_role_was_changed_is_refused() {
        let (iss, key) = ids();
        let (token, claims) = sign(&session(), &iss, NOW, &key).unwrap();
        let mut parts: Vec<String> = token.expose().split('.').map(str::to_owned).collect();
        let forged = Claims { role: ApiRole::admin(), ..claims };
        parts[1] = URL_SAFE_NO_PAD.encode(serde_json::to_vec(&forged).unwrap());
        assert_eq!(verify(&parts.join("."), &iss, NOW, &key), Err(ApiError::Unauthorized));
    }

    #[test]
    fn a_token_without_a_signature_is_refused() {
        let (iss, key) = ids();
        let (token, _) = sign(&session(), &iss, NOW, &key).unwrap();
        let body = token.expose().split('.').nth(1).unwrap().to_owned();
        for header in [r#"{"alg":"none","typ":"JWT"}"#, r#"{"alg":"HS512","typ":"JWT"}"#] {
            let header = URL_SAFE_NO_PAD.encode(header);
            for signature in ["", token.expose().rsplit('.').next().unwrap()] {
                let forged = format!("{header}.{body}.{signature}");
                assert_eq!(verify(&forged, &iss, NOW, &key), Err(ApiError::Unauthorized));
            }
        }
        for junk in ["", ".", "..", "a.b.c", &"a".repeat(5000)] {
            assert_eq!(verify(junk, &iss, NOW, &key), Err(ApiError::Unauthorized), "{junk:?}");
        }
    }

    #[test]
    fn challenges_and_access_tokens_are_not_interchangeable() {
        let (iss, key) = ids();
        let challenge = sign_challenge("ann", 7, &iss, NOW, &key).unwrap();
        let (token, _) = sign(&session(), &iss, NOW, &key).unwrap();
        let (challenge, token) = (challenge.expose(), token.expose());
        let read = verify_challenge(challenge, &iss, NOW, &key).unwrap();
        assert_eq!((read.sub.as_str(), read.generation), ("ann", 7));
        assert!(verify(challenge, &iss, NOW, &key).is_err());
        assert!(verify_challenge(token, &iss, NOW, &key).is_err());
        let late = NOW.plus_secs(CHALLENGE_LIFETIME_S);
        assert!(verify_challenge(challenge, &iss, late, &key).is_err());
    }
}
