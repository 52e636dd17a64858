//! Client calls for session, outage and takeover history.

use super::{Answer, Call, Client, ClientError, query_string};
use api::ReadLevel;
use api::types::past::{
    DisturbanceList, DisturbanceQuery, LineHistory, PastList, PastQuery, TakeoverList,
    TakeoverQuery,
};
use api::types::quality::QualityReport;
use reqwest::Method;

/// Session, outage and takeover history. All methods fail with [`ClientError`].
#[allow(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl Client {
    /// `GET /api/v1/subscribers/past`, one page.
    pub async fn past_sessions(
        &self,
        query: &PastQuery,
        level: ReadLevel,
    ) -> Result<Answer<PastList>, ClientError> {
        let mut call = Call::new(Method::GET, &["api", "v1", "subscribers", "past"]);
        call.query = query_string(&[
            ("username", query.username.clone()),
            ("since", query.since.map(|s| s.to_string())),
            ("limit", query.limit.map(|n| n.to_string())),
            ("after", query.after.clone()),
        ]);
        self.enveloped(call.level(level)).await
    }

    /// `GET /api/v1/subscribers/line`.
    pub async fn line(
        &self,
        username: &str,
        level: ReadLevel,
    ) -> Result<Answer<LineHistory>, ClientError> {
        let mut call = Call::new(Method::GET, &["api", "v1", "subscribers", "line"]);
        call.query = query_string(&[("username", Some(username.to_owned()))]);
        self.enveloped(call.level(level)).await
    }

    /// `GET /api/v1/subscribers/place`.
    pub async fn place(&self, name: &str) -> Result<Answer<LineHistory>, ClientError> {
        let mut call = Call::new(Method::GET, &["api", "v1", "subscribers", "place"]);
        call.query = query_string(&[("name", Some(name.to_owned()))]);
        self.enveloped(call).await
    }

    /// `GET /api/v1/subscribers/quality`.
    pub async fn quality(&self, place: Option<&str>) -> Result<Answer<QualityReport>, ClientError> {
        let mut call = Call::new(Method::GET, &["api", "v1", "subscribers", "quality"]);
        call.query = query_string(&[("place", place.map(str::to_owned))]);
        self.enveloped(call).await
    }

    /// `GET /api/v1/subscribers/disturbances`.
    pub async fn disturbances(
        &self,
        query: &DisturbanceQuery,
        level: ReadLevel,
    ) -> Result<Answer<DisturbanceList>, ClientError> {
        let mut call = Call::new(Method::GET, &["api", "v1", "subscribers", "disturbances"]);
        call.query = query_string(&[("since", query.since.map(|s| s.to_string()))]);
        self.enveloped(call.level(level)).await
    }

    /// `GET /api/v1/groups/takeovers`.
    pub async fn takeovers(
        &self,
        query: &TakeoverQuery,
    ) -> Result<Answer<TakeoverList>, ClientError> {
        let mut call = Call::new(Method::GET, &["api", "v1", "groups", "takeovers"]);
        call.query = query_string(&[
            ("group", query.group.clone()),
            ("limit", query.limit.map(|n| n.to_string())),
        ]);
        self.enveloped(call).await
    }
}
