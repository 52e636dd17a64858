//! Client calls for local users.

use super::{Answer, Call, Client, ClientError, query_of, query_string};
use api::types::import::{ImportProgress, ImportQuery, ImportReport};
use api::types::local_user::{
    BulkChanged, BulkRequest, LocalUser, LocalUserList, LocalUserQuery, LocalUserRequest,
    RefusedList, RefusedQuery, StateChanged, StateRequest, UsageList, UsageQuery, UserState,
};
use api::types::{Deleted, Envelope};
use reqwest::Method;

const USERS: [&str; 4] = ["api", "v1", "subscribers", "users"];

/// Local users. All methods fail with [`ClientError`].
#[allow(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl Client {
    /// `GET /api/v1/subscribers/users`, one page.
    pub async fn local_users(
        &self,
        query: &LocalUserQuery,
    ) -> Result<Answer<LocalUserList>, ClientError> {
        self.local_users_at(query, api::ReadLevel::default()).await
    }

    /// `GET /api/v1/subscribers/users`, one page, with a read level.
    pub async fn local_users_at(
        &self,
        query: &LocalUserQuery,
        level: api::ReadLevel,
    ) -> Result<Answer<LocalUserList>, ClientError> {
        let mut call = Call::new(Method::GET, &USERS);
        call.query = query_of(query);
        self.enveloped(call.level(level)).await
    }

    /// `GET /api/v1/subscribers/users/{username}`.
    pub async fn local_user(&self, username: &str) -> Result<Answer<LocalUser>, ClientError> {
        let path = [USERS.as_slice(), &[username]].concat();
        self.enveloped(Call::new(Method::GET, &path)).await
    }

    /// `PUT /api/v1/subscribers/users/{username}`.
    pub async fn put_local_user(
        &self,
        username: &str,
        request: &LocalUserRequest,
    ) -> Result<Answer<LocalUser>, ClientError> {
        let path = [USERS.as_slice(), &[username]].concat();
        self.enveloped(Call::new(Method::PUT, &path).json(request)).await
    }

    /// `PUT /api/v1/subscribers/users/{username}/state`.
    pub async fn set_user_state(
        &self,
        username: &str,
        state: UserState,
    ) -> Result<Answer<StateChanged>, ClientError> {
        let path = [USERS.as_slice(), &[username, "state"]].concat();
        self.enveloped(Call::new(Method::PUT, &path).json(&StateRequest { state })).await
    }

    /// `POST /api/v1/subscribers/bulk`.
    pub async fn change_users(
        &self,
        request: &BulkRequest,
    ) -> Result<Answer<BulkChanged>, ClientError> {
        self.enveloped(Call::new(Method::POST, &["api", "v1", "subscribers", "bulk"]).json(request))
            .await
    }

    /// `POST /api/v1/subscribers/import`. Waits as long as the node reports progress.
    pub async fn import_users(
        &self,
        file: Vec<u8>,
        query: &ImportQuery,
        mut on_progress: impl FnMut(&ImportProgress),
    ) -> Result<Answer<ImportReport>, ClientError> {
        let mut call = Call::new(Method::POST, &["api", "v1", "subscribers", "import"]);
        call.query = query_of(query);
        call.body = Some(file);
        let mut stream = self.open_stream(&call).await?;
        loop {
            match stream.next_line().await?.ok_or_else(|| stream.ended_early())? {
                ImportProgress::Done { report } => {
                    let body = serde_json::json!(Envelope::new(&report)).to_string();
                    return Ok(Answer { data: *report, revision: None, body });
                }
                ImportProgress::Failed { status, error } => {
                    return Err(stream.failed(status, error));
                }
                progress @ (ImportProgress::Reading
                | ImportProgress::Checking { .. }
                | ImportProgress::Writing) => on_progress(&progress),
            }
        }
    }

    /// `GET /api/v1/subscribers/refused`.
    pub async fn refused_logins(
        &self,
        query: &RefusedQuery,
    ) -> Result<Answer<RefusedList>, ClientError> {
        let limit = query.limit.map(|n| n.to_string());
        let mut call = Call::new(Method::GET, &["api", "v1", "subscribers", "refused"]);
        call.query = query_string(&[("limit", limit), ("search", query.search.clone())]);
        self.enveloped(call).await
    }

    /// `GET /api/v1/subscribers/usage`, one page.
    pub async fn usage(&self, query: &UsageQuery) -> Result<Answer<UsageList>, ClientError> {
        let mut call = Call::new(Method::GET, &["api", "v1", "subscribers", "usage"]);
        call.query = query_string(&[
            ("username", query.username.clone()),
            ("from", query.from.clone()),
            ("to", query.to.clone()),
            ("limit", query.limit.map(|n| n.to_string())),
            ("after", query.after.clone()),
        ]);
        self.enveloped(call).await
    }

    /// `DELETE /api/v1/subscribers/users/{username}`.
    pub async fn remove_local_user(&self, username: &str) -> Result<Answer<Deleted>, ClientError> {
        let path = [USERS.as_slice(), &[username]].concat();
        self.enveloped(Call::new(Method::DELETE, &path)).await
    }
}
