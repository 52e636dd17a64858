//! Changes records at a DNS provider, for ACME challenges and dynamic DNS.

mod error;
mod rest;
mod route53;

pub(crate) use error::DnsError;

use crate::addons::ddns::server::Server;
use crate::addons::ddns::wire::{self, Record};
use crate::outbound::{HttpError, failure, trusting_client};
use api::ApiError;
use api::types::config::{DnsProviderConfig, DnsProviderKind};
use context::{NodeContext, clock};
use model::UnixMs;
use std::net::IpAddr;
use std::time::Duration;

/// Timeout of one request to a provider's API.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// Route 53 usually needs less than a minute.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(90);
const PUBLISH_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The shortest TTL that all providers accept.
pub(crate) const TTL_MIN: u32 = 60;

/// All records of one name and type.
#[derive(Clone, Debug)]
pub(crate) enum RecordSet {
    /// One A or AAAA record.
    Address(IpAddr),
    /// TXT records, each of at most 255 characters of Base64; none to delete them.
    Text(Vec<String>),
}

impl RecordSet {
    fn type_name(&self) -> &'static str {
        match self {
            Self::Address(IpAddr::V4(_)) => "A",
            Self::Address(IpAddr::V6(_)) => "AAAA",
            Self::Text(_) => "TXT",
        }
    }

    fn values(&self) -> Vec<String> {
        match self {
            Self::Address(address) => vec![address.to_string()],
            Self::Text(texts) => texts.clone(),
        }
    }

    /// Returns the changes of a DNS UPDATE that leave exactly these records.
    fn changes(&self, name: &str, ttl: u32) -> Vec<Record> {
        let (kind, data) = match self {
            Self::Address(address) => {
                let (kind, data) = wire::address(*address);
                (kind, vec![data])
            }
            Self::Text(texts) => {
                (wire::TXT, texts.iter().filter_map(|text| txt_data(text)).collect())
            }
        };
        let added = data.iter().map(|data| Record::add(name, kind, ttl, data));
        std::iter::once(Record::clear(name, kind)).chain(added).collect()
    }
}

/// Returns the RDATA of a TXT record: the text after a length octet. `None` if the text is too long for that.
fn txt_data(text: &str) -> Option<Vec<u8>> {
    Some([&[u8::try_from(text.len()).ok()?], text.as_bytes()].concat())
}

/// A change at a provider with an HTTP API. Names are in lower case, without the final dot.
struct Change<'a> {
    client: reqwest::Client,
    provider: &'a DnsProviderConfig,
    zone: String,
    name: String,
    ttl: u32,
    records: &'a RecordSet,
}

impl<'a> Change<'a> {
    fn new(
        provider: &'a DnsProviderConfig,
        name: &str,
        ttl: u32,
        records: &'a RecordSet,
    ) -> Result<Self, HttpError> {
        let zone = provider.zone.trim_end_matches('.').to_ascii_lowercase();
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        Ok(Self {
            client: trusting_client(REQUEST_TIMEOUT, "")?,
            provider,
            zone,
            name,
            ttl,
            records,
        })
    }

    /// Returns the API's URL, which is `usual` unless another is configured.
    fn base<'b>(&'b self, usual: &'b str) -> &'b str {
        if self.provider.server.is_empty() {
            usual
        } else {
            self.provider.server.trim_end_matches('/')
        }
    }

    fn secret(&self) -> &str {
        self.provider.secret.as_ref().map_or("", model::Secret::expose)
    }
}

/// Replaces the records of one name and type. Returns an ID for [`wait_until_published`] if the provider reports the
/// change as pending.
pub(crate) async fn replace(
    context: &NodeContext,
    provider: &DnsProviderConfig,
    name: &str,
    ttl: u32,
    records: &RecordSet,
) -> Result<Option<String>, DnsError> {
    let change = || Change::new(provider, name, ttl, records);
    let (api, done) = match provider.kind {
        DnsProviderKind::Rfc2136 => {
            let mut server =
                Server::of(&provider.update_server(), &context.store).ok_or(DnsError::NoServer)?;
            server.update(&provider.zone, &[], &records.changes(name, ttl)).await?;
            return Ok(None);
        }
        DnsProviderKind::Manual => {
            return Err(DnsError::Manual);
        }
        DnsProviderKind::Cloudflare => {
            ("Cloudflare", rest::cloudflare(&change()?).await.map(|()| None))
        }
        DnsProviderKind::DigitalOcean => {
            ("DigitalOcean", rest::digital_ocean(&change()?).await.map(|()| None))
        }
        DnsProviderKind::Route53 => {
            ("Route 53", route53::replace(&change()?, context.store.now()).await)
        }
    };
    done.map_err(|why| DnsError::Api { name: name.to_owned(), api, why })
}

/// Waits until Route 53's name servers have the `pending` changes. A key that may not query their status causes the longest wait.
pub(crate) async fn wait_until_published(
    provider: &DnsProviderConfig,
    pending: &[String],
    now: impl Fn() -> UnixMs,
) -> Result<(), DnsError> {
    let deadline = clock::now() + PUBLISH_TIMEOUT;
    let none = RecordSet::Text(Vec::new());
    for id in pending {
        let query = Change::new(provider, "", 0, &none)?;
        while let Err(why) = route53::check_in_sync(&query, now(), id).await {
            if clock::now() >= deadline {
                return Err(DnsError::Unconfirmed { id: id.clone(), why });
            }
            clock::until(Some(clock::now() + PUBLISH_POLL_INTERVAL)).await;
        }
    }
    Ok(())
}

/// Creates a TXT record and deletes it again.
///
/// # Errors
/// The provider is unreachable or refuses either change.
pub async fn test(context: &NodeContext, provider: &DnsProviderConfig) -> Result<(), ApiError> {
    let name = format!("_acme-challenge.tandem-test.{}", provider.zone);
    for texts in [vec!["test".to_owned()], Vec::new()] {
        let done = replace(context, provider, &name, TTL_MIN, &RecordSet::Text(texts)).await;
        done.map_err(|why| failure("DNS provider", &why))?;
    }
    Ok(())
}
