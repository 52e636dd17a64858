//! Login sessions and refresh token rotation.

use super::records::{self, FamilyDoc, sha256};
use super::users::change_user;
use api::ApiError;
use api::types::{TokenAnswer, TokenPair};
use management::audit::{Actor, AuditEvent, Write, WriteError};
use management::auth::caller::{Origin, Refresh, Session, jwt};
use management::auth::external::Authority;
use management::auth::secret::derive;
use management::service::Api;
use model::{ApiUser, ClusterId, Collection, Secret, UnixMs};
use raft_store::{Command, DocumentBatch, Expect, State};

/// Grace period in which a used refresh token gets the same response again, in case the first was lost.
const GRACE_MS: u64 = 10_000;
/// Lifetime of a login through an identity provider or RADIUS. A refresh does not extend it, so they are asked again.
const EXTERNAL_LOGIN_S: u64 = 12 * 3600;

/// A refresh token: the id of its family and a secret.
pub(super) struct RefreshText<'a> {
    pub(super) family: &'a str,
    text: &'a str,
}

impl<'a> RefreshText<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let (family, secret) = text.split_once('.')?;
        if is_hex(family, 32) && is_hex(secret, 64) { Some(Self { family, text }) } else { None }
    }
}

/// Returns whether `text` consists of exactly `digits` hexadecimal digits.
fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns the token signing key and the issuer.
pub(super) fn keys(api: &Api) -> Result<(Secret, ClusterId), ApiError> {
    api.jwt_secret().zip(api.cluster_id()).ok_or_else(|| api.unavailable())
}

/// Builds the token response for a session.
pub(super) fn tokens(api: &Api, session: &Session) -> Result<TokenAnswer, ApiError> {
    let (key, iss) = keys(api)?;
    let now = api.now();
    let (access_token, claims) = jwt::sign(session, &iss, now, &key)?;
    let refresh = session.refresh.as_ref();
    let token_type = "bearer".to_owned();
    let pair = TokenPair {
        access_token,
        refresh_token: refresh.map(|r| r.token.clone()),
        access_expires_at: claims.exp,
        refresh_expires_at: refresh.map(|r| r.expires_at),
        token_type: token_type.clone(),
    };
    Ok(TokenAnswer {
        access_token: pair.access_token.clone(),
        token_type,
        expires_in: claims.exp.saturating_sub(now.as_secs()),
        access_expires_at: pair.access_expires_at,
        refresh_token: pair.refresh_token.clone(),
        refresh_expires_at: pair.refresh_expires_at,
        role: session.role.clone(),
        totp_required: false,
        totp_setup_required: session.totp_setup_required,
        tokens: Some(pair),
    })
}

fn new_jti() -> String {
    hex::encode(rand::random::<[u8; 16]>())
}

fn session_of(
    state: &State,
    user: &ApiUser,
    jti: String,
    now: UnixMs,
    refresh: Option<Refresh>,
) -> Session {
    let (settings, _) = records::settings(state);
    let identity = records::identity(state, user);
    Session {
        username: identity.username,
        role: identity.role,
        permissions: identity.permissions,
        generation: user.generation,
        jti,
        access_expires_at: now.as_secs() + u64::from(settings.access_token_expiry_mins) * 60,
        refresh,
        totp_setup_required: records::lacks_totp(state, user),
    }
}

/// Starts a session without a refresh token, which needs no write.
pub(super) fn begin_unstored(api: &Api, user: &ApiUser) -> Result<Session, ApiError> {
    let state = api.member()?.context.store.state();
    Ok(session_of(&state, user, new_jti(), api.now(), None))
}

/// Starts a session: writes a new token family, the `changed` user if any, and the audit record.
pub(super) async fn begin(
    api: &Api,
    user: &ApiUser,
    changed: Option<ApiUser>,
    origin: &Origin,
) -> Result<Session, WriteError> {
    let state = api.member().map_err(WriteError::Failed)?.context.store.state();
    let now = api.now();
    let (settings, _) = records::settings(&state);
    let family = records::family_id(&user.username, rand::random());
    let token = format!("{family}.{}", hex::encode(rand::random::<[u8; 32]>()));
    let is_external = Authority::of(user) != Authority::Local;
    let lifetime_s = if is_external {
        EXTERNAL_LOGIN_S
    } else {
        u64::from(settings.refresh_token_expiry_days) * 86_400
    };
    let expires_at_s = now.as_secs() + lifetime_s;
    let refresh = Refresh {
        token: Secret::new(token.clone()),
        family: family.clone(),
        expires_at: expires_at_s,
    };
    let session = session_of(&state, user, new_jti(), now, Some(refresh));
    let document = FamilyDoc {
        username: user.username.clone(),
        generation: user.generation,
        current: sha256(&token),
        previous: None,
        rotated_at: now,
        expires_at_s,
        jti: session.jti.clone(),
        access_expires_at_s: session.access_expires_at,
    };
    let mut ops = records::trim_families(&state, &user.username, now);
    let key = records::family_key(&family);
    ops.push(records::put(Collection::RefreshToken, &key, &document, Expect::Absent));
    let mut also = Vec::new();
    if let Some(changed) = changed {
        also.push(change_user(changed, Expect::Revision(user.modified)));
    }
    let actor = Actor::unauthenticated(&user.username, user.role.as_str(), origin);
    let audit = AuditEvent::new("login", format!("user/{}", user.username));
    api.commit(&actor, Write { ops, also, ..Write::default() }, audit).await?;
    Ok(session)
}

/// Returns the error for a refresh token that is unknown, used or expired.
fn refused() -> WriteError {
    WriteError::Failed(ApiError::Unauthorized)
}

/// Rotates a refresh token. Reuse of an old token revokes its family.
pub(super) async fn renew(
    api: &Api,
    state: &State,
    token: &RefreshText<'_>,
    origin: &Origin,
) -> Result<Session, WriteError> {
    let now = api.now();
    let key = records::family_key(token.family);
    let stored = state.document(Collection::RefreshToken, &key).ok_or_else(refused)?;
    let family: FamilyDoc = records::read(stored).ok_or_else(refused)?;
    let user =
        records::live_user(state, &family.username, family.generation).ok_or_else(refused)?;
    if family.expires_at_s <= now.as_secs() {
        return Err(refused());
    }
    // Derive the next token from this one, so that a retry gets the same response.
    let next = derive(state, "refresh", &[token.text]);
    let next = format!("{}.{}", token.family, hex::encode(next));
    let digest = sha256(token.text);
    let mut refresh = Refresh {
        token: Secret::new(next.clone()),
        family: token.family.to_owned(),
        expires_at: family.expires_at_s,
    };
    if family.current == digest {
        // Only a local login is extended. An external user must return to its identity provider or RADIUS server.
        if Authority::of(user) == Authority::Local {
            let (settings, _) = records::settings(state);
            let days = u64::from(settings.refresh_token_expiry_days);
            refresh.expires_at = now.as_secs() + days * 86_400;
        }
        let expires_at_s = refresh.expires_at;
        let session = session_of(state, user, new_jti(), now, Some(refresh));
        let document = FamilyDoc {
            current: sha256(&next),
            previous: Some(digest),
            rotated_at: now,
            expires_at_s,
            jti: session.jti.clone(),
            access_expires_at_s: session.access_expires_at,
            ..family
        };
        let expect = Expect::Revision(stored.modified);
        let op = records::put(Collection::RefreshToken, &key, &document, expect);
        // No audit record: scripts refresh constantly and would displace more useful records.
        api.propose(Command::Documents(DocumentBatch::from(vec![op])), None).await?;
        return Ok(session);
    }
    // A client whose response was lost sends the previous token again, and gets the same tokens.
    let is_previous = family.previous.as_deref() == Some(digest.as_str());
    let is_within_grace = now.0.saturating_sub(family.rotated_at.0) <= GRACE_MS;
    if is_previous && is_within_grace {
        let session = session_of(state, user, family.jti, now, Some(refresh));
        return Ok(Session { access_expires_at: family.access_expires_at_s, ..session });
    }
    revoke_reused(api, state, &key, &family, origin).await?;
    Err(refused())
}

/// Revokes a login after reuse of an old refresh token, for both the owner and the thief.
async fn revoke_reused(
    api: &Api,
    state: &State,
    key: &str,
    family: &FamilyDoc,
    origin: &Origin,
) -> Result<(), WriteError> {
    let address = origin.address.map(tracing::field::display);
    tracing::warn!(
        event = "TANDEM-TOKEN-REUSED",
        user = family.username,
        address,
        "refresh token reused; login revoked"
    );
    let mut ops = records::revoke(state, &family.jti, family.access_expires_at_s, api.now());
    ops.push(records::delete(Collection::RefreshToken, key, Expect::Any));
    let actor = Actor::unauthenticated(&family.username, "", origin);
    let audit = AuditEvent::new("token.reused", format!("user/{}", family.username));
    api.commit(&actor, ops, audit).await.map(|_| ())
}
