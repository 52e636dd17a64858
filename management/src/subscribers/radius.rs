//! Users and accounting records that external RADIUS servers store in the cluster.
//!
//! Passwords are stored in recoverable form, like those of PPP subscribers, because CHAP cannot be verified against a
//! hash (RFC 1994 §2.2). On disk they are encrypted with the rest of the Raft log (ADR 0008). Only the response that
//! generates a password contains it.

mod accounting;
mod batch;
mod recorder;

pub use accounting::page;
pub use batch::BatchWriter;
pub use recorder::{Entry, Recorder};

use api::types::radius::{
    AccessRequest, PostAuth, PostAuthEntry, PostAuthList, PostAuthQuery, Proof, RadiusBatchInfo,
    RadiusUser, RadiusUserInfo, RadiusUserList, RadiusUserQuery,
};
use context::settings::document;
use context::settings::users::{BatchDoc, UserDoc, batch_of, find};
use model::{Collection, Revision};
use ppp::Credentials;
use raft_store::{Document, State};

/// Converts an Access-Request to PPP credentials.
pub fn credentials(request: AccessRequest) -> Credentials {
    let username = request.username;
    match request.proof {
        Proof::Password(password) => Credentials::Pap { username, password: password.into() },
        Proof::Chap { id, challenge, response } => {
            Credentials::Chap { username, id, challenge, response }
        }
    }
}

fn to_api(username: &str, user: UserDoc) -> RadiusUser {
    let UserDoc { email, first_name, last_name, is_active, .. } = user;
    RadiusUser { username: username.to_owned(), email, first_name, last_name, is_active }
}

/// Converts a user to API form.
pub fn info(state: &State, username: &str, user: UserDoc, revision: Revision) -> RadiusUserInfo {
    let batch = batch_of(state, &user).and_then(document::read::<BatchDoc>);
    RadiusUserInfo {
        batch: user.batch.clone(),
        expiration_date: batch.and_then(|batch| batch.expiration_date),
        user: to_api(username, user),
        revision,
    }
}

/// Returns a page of users.
pub fn users(state: &State, query: &RadiusUserQuery) -> RadiusUserList {
    let limit = to_usize(query.limit.unwrap_or(RadiusUserQuery::LIMIT_DEFAULT));
    let all = state.documents_from(Collection::RadiusUser, query.after.as_deref(), usize::MAX);
    let users: Vec<_> = all
        .filter_map(|(name, _)| {
            find(state, name).map(|(user, revision)| info(state, name, user, revision))
        })
        .take(limit)
        .collect();
    // Only a full page may be followed by another.
    let next = if users.len() == limit {
        users.last().map(|last| last.user.username.clone())
    } else {
        None
    };
    RadiusUserList { count: users.len(), users, next }
}

/// Returns all batches, sorted by name.
pub fn batches(state: &State) -> Vec<RadiusBatchInfo> {
    let read = |(name, document): (&str, &Document)| {
        let batch: BatchDoc = document::read(document)?;
        Some(RadiusBatchInfo {
            name: name.to_owned(),
            strategy: batch.strategy,
            users: batch.users,
            expiration_date: batch.expiration_date,
            created_at: document.at.as_secs(),
            is_complete: batch.is_complete,
            revision: document.modified,
        })
    };
    state.documents(Collection::RadiusBatch).filter_map(read).collect()
}

/// Returns a page of authentication outcomes, newest first.
pub fn post_auths(state: &State, query: &PostAuthQuery) -> PostAuthList {
    let limit = to_usize(query.limit.unwrap_or(PostAuthQuery::LIMIT_DEFAULT));
    let page = state.documents_rev(Collection::RadiusPostAuth, query.before.as_deref(), limit);
    let read = |(id, document): (&str, &Document)| {
        let outcome: PostAuth = document::read(document)?;
        Some(PostAuthEntry { id: id.to_owned(), at: document.at.as_secs(), outcome })
    };
    let outcomes: Vec<_> = page.filter_map(read).collect();
    // Only a full page may be followed by another.
    let next =
        if outcomes.len() == limit { outcomes.last().map(|last| last.id.clone()) } else { None };
    PostAuthList { count: outcomes.len(), outcomes, next }
}

fn to_usize(n: u32) -> usize {
    usize::try_from(n).unwrap_or(usize::MAX)
}
