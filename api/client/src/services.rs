//! Client calls for managed services.

use super::{Answer, Call, Client, ClientError, query_string};
use api::ReadLevel;
use api::types::dns::{BlocklistList, BlocklistOutcomes, DnsStats, DnsStatus};
use api::types::ntp::{TimeSourceList, TimeStatus};
use api::types::service::{ServiceList, ServiceLog, ServiceLogQuery, ServiceSwitched};
use api::types::snmp::SnmpStatus;
use reqwest::Method;

/// Managed services. All methods fail with [`ClientError`].
#[allow(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl Client {
    /// `GET /api/v1/services`.
    pub async fn services(&self) -> Result<Answer<ServiceList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "services"])).await
    }

    /// `POST /api/v1/{service}/{action}`: `start`, `stop` or `restart` of `time`, `dns/resolver` or `services/{name}`.
    pub async fn service_action(
        &self,
        service: &[&str],
        action: &str,
    ) -> Result<Answer<ServiceSwitched>, ClientError> {
        let path = [&["api", "v1"][..], service, &[action]].concat();
        self.enveloped(Call::new(Method::POST, &path)).await
    }

    /// `GET /api/v1/{service}/logs`.
    pub async fn service_log(
        &self,
        service: &[&str],
        query: &ServiceLogQuery,
    ) -> Result<Answer<ServiceLog>, ClientError> {
        let path = [&["api", "v1"][..], service, &["logs"]].concat();
        let mut call = Call::new(Method::GET, &path);
        let lines = query.lines.map(|n| n.to_string());
        call.query = query_string(&[("lines", lines), ("search", query.search.clone())]);
        self.enveloped(call).await
    }

    /// `GET /api/v1/snmp/status`.
    pub async fn snmp_status(&self, level: ReadLevel) -> Result<Answer<SnmpStatus>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "snmp", "status"]).level(level)).await
    }

    /// `GET /api/v1/time/status`.
    pub async fn time_status(&self, level: ReadLevel) -> Result<Answer<TimeStatus>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "time", "status"]).level(level)).await
    }

    /// `GET /api/v1/time/sources`.
    pub async fn time_sources(
        &self,
        level: ReadLevel,
    ) -> Result<Answer<TimeSourceList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "time", "sources"]).level(level)).await
    }

    /// `GET /api/v1/dns/resolver/status`.
    pub async fn dns_status(&self, level: ReadLevel) -> Result<Answer<DnsStatus>, ClientError> {
        let path = ["api", "v1", "dns", "resolver", "status"];
        self.enveloped(Call::new(Method::GET, &path).level(level)).await
    }

    /// `GET /api/v1/dns/stats`.
    pub async fn dns_stats(&self, level: ReadLevel) -> Result<Answer<DnsStats>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "dns", "stats"]).level(level)).await
    }

    /// `GET /api/v1/dns/blocklists`.
    pub async fn blocklists(&self, level: ReadLevel) -> Result<Answer<BlocklistList>, ClientError> {
        let path = ["api", "v1", "dns", "blocklists"];
        self.enveloped(Call::new(Method::GET, &path).level(level)).await
    }

    /// `POST /api/v1/dns/blocklists/refresh-all`.
    pub async fn refresh_blocklists(&self) -> Result<Answer<BlocklistOutcomes>, ClientError> {
        let path = ["api", "v1", "dns", "blocklists", "refresh-all"];
        self.enveloped(Call::new(Method::POST, &path)).await
    }
}
