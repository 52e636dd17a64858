//! Client calls for users, API keys and the audit log.

use super::{Answer, Call, Client, ClientError, Credential};
use api::types::operations::PasswordReset;
use api::types::{
    ApiKeyCreated, ApiKeyList, ApiKeyRequest, AuditList, AuditQuery, Deleted, LogoutRequest,
    UserCreate, UserInfo, UserList, UserUpdate,
};
use model::Secret;
use reqwest::{Method, Url};

/// Users, API keys and the audit log. All methods fail with [`ClientError`].
#[allow(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl Client {
    /// `POST /api/v1/auth/logout`: revokes this client's token.
    pub async fn logout(&self) -> Result<Answer<serde_json::Value>, ClientError> {
        let path = ["api", "v1", "auth", "logout"];
        self.enveloped(Call::new(Method::POST, &path).json(&LogoutRequest::default())).await
    }

    /// `GET /api/v1/auth/users`.
    pub async fn users(&self) -> Result<Answer<UserList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "auth", "users"])).await
    }

    /// `POST /api/v1/auth/users`.
    pub async fn create_user(&self, request: &UserCreate) -> Result<Answer<UserInfo>, ClientError> {
        let path = ["api", "v1", "auth", "users"];
        self.enveloped(Call::new(Method::POST, &path).json(request)).await
    }

    /// `POST /api/v1/auth/reset-password` on the first node, with that node's bootstrap token.
    pub async fn reset_password(
        &self,
        request: &PasswordReset,
        bootstrap: &Secret,
    ) -> Result<Answer<UserInfo>, ClientError> {
        let call = Call::new(Method::POST, &["api", "v1", "auth", "reset-password"]).json(request);
        self.enveloped(call.credential(Credential::Bootstrap(bootstrap)).first_only()).await
    }

    /// `PUT /api/v1/auth/users/{id}`.
    pub async fn update_user(
        &self,
        id: &str,
        request: &UserUpdate,
    ) -> Result<Answer<UserInfo>, ClientError> {
        let path = ["api", "v1", "auth", "users", id];
        self.enveloped(Call::new(Method::PUT, &path).json(request)).await
    }

    /// `DELETE /api/v1/auth/users/{id}`.
    pub async fn delete_user(&self, id: &str) -> Result<Answer<Deleted>, ClientError> {
        self.enveloped(Call::new(Method::DELETE, &["api", "v1", "auth", "users", id])).await
    }

    /// `GET /api/v1/auth/api-keys`.
    pub async fn api_keys(&self) -> Result<Answer<ApiKeyList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "auth", "api-keys"])).await
    }

    /// `POST /api/v1/auth/api-keys`.
    pub async fn create_api_key(
        &self,
        request: &ApiKeyRequest,
    ) -> Result<Answer<ApiKeyCreated>, ClientError> {
        let path = ["api", "v1", "auth", "api-keys"];
        self.enveloped(Call::new(Method::POST, &path).json(request)).await
    }

    /// `DELETE /api/v1/auth/api-keys/{id}`.
    pub async fn delete_api_key(&self, id: &str) -> Result<Answer<Deleted>, ClientError> {
        self.enveloped(Call::new(Method::DELETE, &["api", "v1", "auth", "api-keys", id])).await
    }

    /// `GET /api/v1/auth/audit`.
    pub async fn audit(&self, query: &AuditQuery) -> Result<Answer<AuditList>, ClientError> {
        let mut url = Url::parse("http://x/").expect("a constant URL");
        url.query_pairs_mut().append_pair("limit", &query.limit().to_string());
        if let Some(before) = &query.before {
            url.query_pairs_mut().append_pair("before", before);
        }
        if let Some(kind) = &query.kind {
            url.query_pairs_mut().append_pair("kind", kind);
        }
        let mut call = Call::new(Method::GET, &["api", "v1", "auth", "audit"]);
        call.query = url.query().map(str::to_owned);
        self.enveloped(call).await
    }
}
