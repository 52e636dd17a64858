//! Client calls for shared limits.

use super::{Answer, Call, Client, ClientError, query_of};
use api::types::limits::{LimitDetail, LimitList, LimitMemberList, LimitMemberQuery};
use reqwest::Method;

/// Shared limits. All methods fail with [`ClientError`].
#[allow(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl Client {
    /// `GET /api/v1/limits`.
    pub async fn limits(&self) -> Result<Answer<LimitList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "limits"])).await
    }

    /// `GET /api/v1/limits/{name}`.
    pub async fn limit(&self, name: &str) -> Result<Answer<LimitDetail>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "limits", name])).await
    }

    /// `GET /api/v1/limits/{name}/members`, one page.
    pub async fn limit_members(
        &self,
        name: &str,
        query: &LimitMemberQuery,
    ) -> Result<Answer<LimitMemberList>, ClientError> {
        let path = ["api", "v1", "limits", name, "members"];
        let mut call = Call::new(Method::GET, &path);
        call.query = query_of(query);
        self.enveloped(call).await
    }
}
