//! Client calls for the firewall.

use super::{Answer, Call, Client, ClientError, query_string};
use api::types::firewall::{
    AliasList, CountryLookup, LoggedList, NatItem, NatList, NatRequest, Rule, RuleHitList,
    RuleList, RuleRequest, ScheduleList,
};
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::net::IpAddr;

/// Firewall. All methods fail with [`ClientError`].
#[allow(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl Client {
    async fn list<T: DeserializeOwned>(&self, kind: &str) -> Result<Answer<T>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", kind])).await
    }

    /// `GET /api/v1/rules`.
    pub async fn rules(&self) -> Result<Answer<RuleList>, ClientError> {
        self.list("rules").await
    }

    /// `GET /api/v1/{kind}/hits`, where `kind` is `rules` or `nat`.
    pub async fn hits(&self, kind: &str) -> Result<Answer<RuleHitList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", kind, "hits"])).await
    }

    /// `GET /api/v1/blocked`.
    pub async fn logged_packets(&self, limit: u32) -> Result<Answer<LoggedList>, ClientError> {
        let mut call = Call::new(Method::GET, &["api", "v1", "blocked"]);
        call.query = query_string(&[("limit", Some(limit.to_string()))]);
        self.enveloped(call).await
    }

    /// `GET /api/v1/geoip/lookup/{ip}`.
    pub async fn country_of(&self, ip: IpAddr) -> Result<Answer<CountryLookup>, ClientError> {
        let ip = ip.to_string();
        self.enveloped(Call::new(Method::GET, &["api", "v1", "geoip", "lookup", &ip])).await
    }

    /// `GET /api/v1/nat`.
    pub async fn nat_rules(&self) -> Result<Answer<NatList>, ClientError> {
        self.list("nat").await
    }

    /// `GET /api/v1/aliases`.
    pub async fn aliases(&self) -> Result<Answer<AliasList>, ClientError> {
        self.list("aliases").await
    }

    /// `GET /api/v1/schedules`.
    pub async fn schedules(&self) -> Result<Answer<ScheduleList>, ClientError> {
        self.list("schedules").await
    }

    /// `POST /api/v1/rules`.
    pub async fn create_rule(&self, request: &RuleRequest) -> Result<Answer<Rule>, ClientError> {
        self.enveloped(Call::new(Method::POST, &["api", "v1", "rules"]).json(request)).await
    }

    /// `DELETE /api/v1/rules/{id}`. The response has no data.
    pub async fn delete_rule(&self, id: &str) -> Result<Answer<Value>, ClientError> {
        self.enveloped(Call::new(Method::DELETE, &["api", "v1", "rules", id])).await
    }

    /// `POST /api/v1/nat`.
    pub async fn create_nat_rule(
        &self,
        request: &NatRequest,
    ) -> Result<Answer<NatItem>, ClientError> {
        self.enveloped(Call::new(Method::POST, &["api", "v1", "nat"]).json(request)).await
    }
}
