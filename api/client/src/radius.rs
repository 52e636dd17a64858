//! Client calls for RADIUS status, users and records.

use super::{Answer, Call, Client, ClientError, query_string};
use api::types::radius::{
    PostAuthList, PostAuthQuery, RadiusBatchList, RadiusRemoved, RadiusSessionList,
    RadiusSessionQuery, RadiusStatus, RadiusUserInfo, RadiusUserList, RadiusUserQuery,
    RadiusUserUpdate,
};
use reqwest::Method;

const RADIUS: [&str; 3] = ["api", "v1", "radius"];

/// RADIUS status, users and records. All methods fail with [`ClientError`].
#[allow(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl Client {
    /// `GET /api/v1/radius/status`.
    pub async fn radius_status(&self) -> Result<Answer<RadiusStatus>, ClientError> {
        let path = [RADIUS.as_slice(), &["status"]].concat();
        self.enveloped(Call::new(Method::GET, &path)).await
    }

    /// `GET /api/v1/radius/users`.
    pub async fn radius_users(
        &self,
        query: &RadiusUserQuery,
    ) -> Result<Answer<RadiusUserList>, ClientError> {
        let path = [RADIUS.as_slice(), &["users"]].concat();
        let limit = query.limit.map(|n| n.to_string());
        let mut call = Call::new(Method::GET, &path);
        call.query = query_string(&[("limit", limit), ("after", query.after.clone())]);
        self.enveloped(call).await
    }

    /// `PUT /api/v1/radius/users/{username}`.
    pub async fn update_radius_user(
        &self,
        username: &str,
        request: &RadiusUserUpdate,
    ) -> Result<Answer<RadiusUserInfo>, ClientError> {
        let path = [RADIUS.as_slice(), &["users", username]].concat();
        self.enveloped(Call::new(Method::PUT, &path).json(request)).await
    }

    /// `DELETE /api/v1/radius/users/{username}`.
    pub async fn remove_radius_user(
        &self,
        username: &str,
    ) -> Result<Answer<RadiusRemoved>, ClientError> {
        let path = [RADIUS.as_slice(), &["users", username]].concat();
        self.enveloped(Call::new(Method::DELETE, &path)).await
    }

    /// `GET /api/v1/radius/batches`.
    pub async fn radius_batches(&self) -> Result<Answer<RadiusBatchList>, ClientError> {
        let path = [RADIUS.as_slice(), &["batches"]].concat();
        self.enveloped(Call::new(Method::GET, &path)).await
    }

    /// `DELETE /api/v1/radius/batches/{name}`.
    pub async fn remove_radius_batch(
        &self,
        name: &str,
    ) -> Result<Answer<RadiusRemoved>, ClientError> {
        let path = [RADIUS.as_slice(), &["batches", name]].concat();
        self.enveloped(Call::new(Method::DELETE, &path)).await
    }

    /// `GET /api/v1/radius/accounting`.
    pub async fn radius_sessions(
        &self,
        query: &RadiusSessionQuery,
    ) -> Result<Answer<RadiusSessionList>, ClientError> {
        let path = [RADIUS.as_slice(), &["accounting"]].concat();
        let RadiusSessionQuery { username, is_open, page, limit } = query;
        let mut call = Call::new(Method::GET, &path);
        call.query = query_string(&[
            ("username", username.clone()),
            ("is_open", is_open.map(|open| open.to_string())),
            ("page", page.map(|n| n.to_string())),
            ("limit", limit.map(|n| n.to_string())),
        ]);
        self.enveloped(call).await
    }

    /// `GET /api/v1/radius/post-auth`.
    pub async fn radius_post_auth(
        &self,
        query: &PostAuthQuery,
    ) -> Result<Answer<PostAuthList>, ClientError> {
        let path = [RADIUS.as_slice(), &["post-auth"]].concat();
        let limit = query.limit.map(|n| n.to_string());
        let mut call = Call::new(Method::GET, &path);
        call.query = query_string(&[("limit", limit), ("before", query.before.clone())]);
        self.enveloped(call).await
    }
}
