//! Users and records that RADIUS servers share through the cluster.
//!
//! Passwords of users are kept as they are, because CHAP cannot be answered from a hash (RFC 1994 §2.2); so
//! are those of PPP subscribers. On disk they are encrypted like the whole log (ADR 0008), and no
//! answer shows them but the one that made them.

mod accounting;
mod batch;
mod recorder;

pub use accounting::page;
pub use batch::Maker;
pub use recorder::{Entry, Recorder};

use api::types::radius::{
    AccessRequest, PostAuth, PostAuthEntry, PostAuthList, PostAuthQuery, Proof, RadiusBatchInfo,
    RadiusUser, RadiusUserInfo, RadiusUserList, RadiusUserQuery,
};
use gateway::settings::document;
use gateway::settings::users::{BatchDoc, UserDoc, batch_of, find};
use model::{Collection, Revision};
use ppp::Credentials;
use raft_store::{Document, State};

/// What a RADIUS server was told by a user, in the form in which PPP has it.
pub fn credentials(request: AccessRequest) -> Credentials {
    let username = request.username;
    match request.proof {
        Proof::Password(password) => Credentials::Pap { username, password: password.into() },
        Proof::Chap { id, challenge, response } => {
            Credentials::Chap { username, id, challenge, response }
        }
    }
}

fn shown(username: &str, user: UserDoc) -> RadiusUser {
    let UserDoc { email, first_name, last_name, is_active, .. } = user;
    RadiusUser { username: username.to_owned(), email, first_name, last_name, is_active }
}

/// A user as an operator sees it.
pub fn info(
    state: &State,
    username: &str,
    (user, revision): (UserDoc, Revision),
) -> RadiusUserInfo {
    let batch = batch_of(state, &user).and_then(document::read::<BatchDoc>);
    RadiusUserInfo {
        batch: user.batch.clone(),
        expiration_date: batch.and_then(|batch| batch.expiration_date),
        user: shown(username, user),
        revision,
    }
}

/// A page of users.
pub fn users(state: &State, query: &RadiusUserQuery) -> RadiusUserList {
    let limit = wide(query.limit.unwrap_or(RadiusUserQuery::LIMIT_DEFAULT));
    let all = state.documents_from(Collection::RadiusUser, query.after.as_deref(), usize::MAX);
    let users: Vec<_> = all
        .filter_map(|(name, _)| Some(info(state, name, find(state, name)?)))
        .take(limit)
        .collect();
    let next = users.last().filter(|_| users.len() == limit).map(|last| last.user.username.clone());
    RadiusUserList { count: users.len(), users, next }
}

/// All batches, by name.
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

/// A page of outcomes, newest first.
pub fn post_auths(state: &State, query: &PostAuthQuery) -> PostAuthList {
    let limit = wide(query.limit.unwrap_or(PostAuthQuery::LIMIT_DEFAULT));
    let page = state.documents_rev(Collection::RadiusPostAuth, query.before.as_deref(), limit);
    let read = |(id, document): (&str, &Document)| {
        let outcome: PostAuth = document::read(document)?;
        Some(PostAuthEntry { id: id.to_owned(), at: document.at.as_secs(), outcome })
    };
    let outcomes: Vec<_> = page.filter_map(read).collect();
    let next = outcomes.last().filter(|_| outcomes.len() == limit).map(|last| last.id.clone());
    PostAuthList { count: outcomes.len(), outcomes, next }
}

fn wide(n: u32) -> usize {
    usize::try_from(n).unwrap_or(usize::MAX)
}
