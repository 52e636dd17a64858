//! Intrusion detection.

use super::{Answer, Call, Client, ClientError};
use api::types::ids::{
    AiAnalysis, AlertList, AlertQuery, ClassifyRequest, IdsAlert, IdsRuleList, IdsStats, RuleQuery,
};
use reqwest::Method;

impl Client {
    /// `GET /api/v1/ids/stats`.
    pub async fn ids_stats(&self) -> Result<Answer<IdsStats>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "ids", "stats"])).await
    }

    /// `GET /api/v1/ids/alerts`.
    pub async fn ids_alerts(&self, query: &AlertQuery) -> Result<Answer<AlertList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "ids", "alerts"]).query(query)).await
    }

    /// `PUT /api/v1/ids/alerts/{id}/acknowledge`.
    pub async fn acknowledge_alert(&self, id: &str) -> Result<Answer<IdsAlert>, ClientError> {
        self.enveloped(Call::new(Method::PUT, &["api", "v1", "ids", "alerts", id, "acknowledge"]))
            .await
    }

    /// `PUT /api/v1/ids/alerts/{id}/classify`.
    pub async fn classify_alert(
        &self,
        id: &str,
        request: &ClassifyRequest,
    ) -> Result<Answer<IdsAlert>, ClientError> {
        self.enveloped(
            Call::new(Method::PUT, &["api", "v1", "ids", "alerts", id, "classify"]).json(request),
        )
        .await
    }

    /// `GET /api/v1/ids/rules`.
    pub async fn ids_rules(&self, query: &RuleQuery) -> Result<Answer<IdsRuleList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "ids", "rules"]).query(query)).await
    }

    /// `POST /api/v1/ids/reload`.
    pub async fn ids_reload(&self) -> Result<Answer<serde_json::Value>, ClientError> {
        self.enveloped(Call::new(Method::POST, &["api", "v1", "ids", "reload"])).await
    }

    /// `POST /api/v1/ai/analyze`.
    pub async fn ai_analyze(&self) -> Result<Answer<AiAnalysis>, ClientError> {
        self.enveloped(Call::new(Method::POST, &["api", "v1", "ai", "analyze"])).await
    }
}
