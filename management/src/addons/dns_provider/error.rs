//! Errors of DNS providers.

use crate::addons::ddns::server::UpdateError;
use crate::outbound::HttpError;
use std::str::FromStr;

/// A failure to change records at a DNS provider.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DnsError {
    #[error("no DNS server is configured")]
    NoServer,
    #[error("the provider is manual, so its records cannot be changed")]
    Manual,
    #[error("update of {name} at {api} failed: {why}")]
    Api { name: String, api: &'static str, why: ProviderApiError },
    #[error("Route 53 has not confirmed the change {id}: {why}")]
    Unconfirmed { id: String, why: ProviderApiError },
    #[error(transparent)]
    Client(#[from] HttpError),
    #[error(transparent)]
    Update(#[from] UpdateError),
}

/// A failed request to a provider's HTTP API, or an unusable response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProviderApiError {
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error("its response has no list of records")]
    NoRecordList,
    #[error("a record in its response has no ID")]
    NoRecordId,
    #[error("the token has no access to the zone")]
    NoZoneAccess,
    #[error("the account has no public zone of this name; for a private one, set zone_id")]
    NoPublicZone,
    #[error("the account has several public zones of this name; set zone_id")]
    AmbiguousZone,
    #[error("it is pending")]
    Pending,
    #[error(transparent)]
    Url(<reqwest::Url as FromStr>::Err),
}
