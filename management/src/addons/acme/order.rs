//! One order: its challenges, and the check of the certificate that it yields.

use super::account;
use super::error::AcmeError;
use crate::addons::dns_provider::{self, RecordSet, TTL_MIN};
use api::types::config::{
    AcmeCertificateConfig, AcmeChallenge, AcmeConfig, DnsProviderConfig, DnsProviderKind,
};
use context::peer::request::AcmeChallenges;
use context::settings::certificate::Issued;
use context::{NodeContext, clock};
use futures::future::join_all;
use instant_acme::{
    AuthorizationStatus, ChallengeType, Error, Identifier, NewOrder, OrderStatus, RetryPolicy,
};
use model::{Revision, Secret};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use x509_parser::extensions::GeneralName;

const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(Duration::from_secs(60));
const LISTEN_TIMEOUT: Duration = Duration::from_secs(4);
const PROPAGATION_S: u32 = 30;

pub(super) struct Order<'a> {
    pub(super) context: &'a NodeContext,
    pub(super) config: &'a AcmeConfig,
    pub(super) name: &'a str,
    pub(super) certificate: &'a AcmeCertificateConfig,
    /// The revision at which it began.
    pub(super) revision: Revision,
}

pub(super) enum Outcome {
    Issued(Issued),
    /// An operator must create these DNS records for the order at `url`.
    NeedsRecords {
        url: String,
        records: Vec<String>,
    },
}

/// The responses to the challenges of an order.
#[derive(Default)]
struct Proofs {
    /// The key authorization for each HTTP-01 token.
    tokens: BTreeMap<String, String>,
    /// The TXT records of each name. A wildcard shares its name with its base.
    records: BTreeMap<String, Vec<String>>,
}

impl Order<'_> {
    /// Returns the DNS provider of a certificate that uses the DNS-01 challenge.
    fn provider(&self) -> Option<&DnsProviderConfig> {
        if self.certificate.challenge_type != AcmeChallenge::Dns01 {
            return None;
        }
        self.config.dns_providers.get(self.certificate.dns_provider.as_ref()?)
    }

    fn challenge_type(&self) -> ChallengeType {
        if self.provider().is_some() { ChallengeType::Dns01 } else { ChallengeType::Http01 }
    }

    /// Runs a new order, or continues the one at `resumed`.
    pub(super) async fn run(
        &self,
        resumed: Option<String>,
        timeout: Duration,
    ) -> Result<Outcome, AcmeError> {
        let automatic = self.provider().filter(|provider| provider.kind != DnsProviderKind::Manual);
        let propagation_s = match automatic {
            Some(provider) => provider.propagation_s.unwrap_or(PROPAGATION_S),
            None => 0,
        };
        let propagation = Duration::from_secs(propagation_s.into());

        let mut proofs = Proofs::default();
        let work = async {
            let mut order = self.open(resumed.as_deref()).await?;
            proofs = self.proofs(&mut order).await?;
            let mut remark = String::new();
            match automatic {
                // No authorization is pending, so there is nothing to prove.
                _ if proofs.tokens.is_empty() => {}
                Some(provider) => {
                    remark = self.publish(provider, &proofs).await?;
                    clock::until(Some(clock::now() + propagation)).await;
                }
                // Without a DNS provider, the challenge is HTTP-01.
                None if self.provider().is_none() => remark = self.listen(&proofs).await?,
                // The provider is manual. The operator resumes the order after creating its records.
                None if resumed.is_some() => {}
                // The provider is manual, and the operator has yet to see the records.
                None => {
                    let records = proofs.records.iter().flat_map(|(name, texts)| {
                        texts.iter().map(move |text| format!("{name} TXT {text}"))
                    });
                    return Ok(Outcome::NeedsRecords {
                        url: order.url().to_owned(),
                        records: records.collect(),
                    });
                }
            }
            self.validate(&mut order)
                .await
                .map_err(|why| AcmeError::Validation { why: Box::new(why), remark })?;
            let key = order.finalize().await?;
            let chain = order.poll_certificate(&POLLING).await?;
            checked(chain, key, self.certificate.names(), &self.config.directory_url)
                .map(Outcome::Issued)
        };
        let outcome = tokio::time::timeout(timeout + propagation, work).await;

        // Delete the challenge records, whatever the outcome.
        if let Some(provider) = automatic {
            let no_records = RecordSet::Text(Vec::new());
            for name in proofs.records.keys() {
                // A record that stays is harmless, and the next order replaces it.
                let _ =
                    dns_provider::replace(self.context, provider, name, TTL_MIN, &no_records).await;
            }
        }
        outcome.unwrap_or(Err(AcmeError::Timeout { timeout }))
    }

    /// Creates the DNS records. Returns a remark for the error of a failed validation.
    async fn publish(
        &self,
        provider: &DnsProviderConfig,
        proofs: &Proofs,
    ) -> Result<String, AcmeError> {
        let context = self.context;
        let mut pending = Vec::new();
        for (name, texts) in &proofs.records {
            let records = RecordSet::Text(texts.clone());
            let change = dns_provider::replace(context, provider, name, TTL_MIN, &records).await?;
            if let Some(id) = change {
                pending.push(id);
            }
        }
        let published =
            dns_provider::wait_until_published(provider, &pending, || context.store.now());
        // An unconfirmed change may be published all the same, so the order continues.
        match published.await {
            Ok(()) => Ok(String::new()),
            Err(why) => Ok(format!("; {why}")),
        }
    }

    async fn open(&self, resumed: Option<&str>) -> Result<instant_acme::Order, AcmeError> {
        let account = account::open(self.context, self.config, false).await?;
        if let Some(url) = resumed {
            return account.order(url.to_owned()).await.map_err(AcmeError::from);
        }
        let names: Vec<_> = self.certificate.names().into_iter().map(Identifier::Dns).collect();
        match account.new_order(&NewOrder::new(&names)).await {
            // The CA no longer knows the stored account, so the order is repeated with a new account.
            Err(Error::Api(problem))
                if problem
                    .r#type
                    .as_ref()
                    .is_some_and(|kind| kind.ends_with(":accountDoesNotExist")) =>
            {
                account::open(self.context, self.config, true)
                    .await?
                    .new_order(&NewOrder::new(&names))
                    .await
            }
            other => other,
        }
        .map_err(AcmeError::from)
    }

    async fn proofs(&self, order: &mut instant_acme::Order) -> Result<Proofs, AcmeError> {
        let mut proofs = Proofs::default();
        let mut authorizations = order.authorizations();
        let names = self.certificate.names();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            // Only a pending authorization needs a proof. The CA may reuse a valid one from an earlier order.
            if authorization.status != AuthorizationStatus::Pending {
                continue;
            }
            // The CA must not choose which records are written.
            let host = authorization.identifier().to_string();
            if !names.contains(&host) {
                return Err(AcmeError::UnorderedName { host });
            }
            let challenge = authorization
                .challenge(self.challenge_type())
                .ok_or(AcmeError::ChallengeNotOffered)?;
            let proof = challenge.key_authorization();
            proofs.tokens.insert(challenge.token.clone(), proof.as_str().to_owned());
            let record = format!("_acme-challenge.{}", host.trim_start_matches("*."));
            proofs.records.entry(record).or_default().push(proof.dns_value());
        }
        Ok(proofs)
    }

    /// Has all nodes answer the challenges. Returns a remark about those that cannot, and fails if none can.
    async fn listen(&self, proofs: &Proofs) -> Result<String, AcmeError> {
        let request = AcmeChallenges {
            certificate: self.name.to_owned(),
            revision: self.revision,
            tokens: proofs.tokens.clone(),
        };
        let nodes: Vec<_> =
            self.context.store.state().nodes().map(|node| (node.id, node.name.clone())).collect();
        let results = join_all(
            nodes.iter().map(|(id, _)| self.context.request(*id, &request, LISTEN_TIMEOUT)),
        )
        .await;
        let failed = nodes
            .iter()
            .zip(results)
            .filter_map(|((_, name), result)| Some(format!("; {name}: {}", result.err()?)));
        let failed: Vec<_> = failed.collect();
        if failed.len() == nodes.len() {
            Err(AcmeError::NoListener { failed })
        } else {
            Ok(failed.concat())
        }
    }

    /// Has the CA check the proofs.
    async fn validate(&self, order: &mut instant_acme::Order) -> Result<(), AcmeError> {
        let mut authorizations = order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            if authorization.status == AuthorizationStatus::Pending
                && let Some(mut challenge) = authorization.challenge(self.challenge_type())
            {
                challenge.set_ready().await?;
            }
        }
        if order.poll_ready(&POLLING).await? == OrderStatus::Ready {
            return Ok(());
        }

        // The order has failed. The CA gives its reason in the challenge that failed.
        let mut authorizations = order.authorizations();
        while let Some(Ok(mut authorization)) = authorizations.next().await {
            let state = authorization.refresh().await?;
            if let Some(problem) =
                state.challenges.iter().find_map(|challenge| challenge.error.as_ref())
            {
                return Err(AcmeError::ChallengeFailed {
                    host: state.identifier().to_string(),
                    problem: problem.to_string(),
                });
            }
        }
        Err(AcmeError::Refused)
    }
}

/// Accepts a certificate only if it has our key and all `names`.
fn checked(
    chain_pem: String,
    key_pem: String,
    names: BTreeSet<String>,
    directory_url: &str,
) -> Result<Issued, AcmeError> {
    let (_, pem) = x509_parser::pem::parse_x509_pem(chain_pem.as_bytes())
        .map_err(|_| AcmeError::NoCertificate)?;
    let leaf = pem.parse_x509().map_err(|_| AcmeError::MalformedCertificate)?;
    let present = leaf
        .subject_alternative_name()
        .ok()
        .flatten()
        .map(|names| names.value.general_names.clone())
        .unwrap_or_default();
    let not_before = leaf.validity.not_before.timestamp().try_into().unwrap_or(0);
    let not_after = leaf.validity.not_after.timestamp().try_into().unwrap_or(0);

    if let Some(name) = names.iter().find(|name| !present.contains(&GeneralName::DNSName(name))) {
        return Err(AcmeError::MissingName(name.clone()));
    }
    let has_key = rcgen::KeyPair::from_pem(&key_pem)
        .is_ok_and(|key| key.public_key_raw() == &*leaf.public_key().subject_public_key.data);
    if !has_key {
        return Err(AcmeError::WrongKey);
    }
    Ok(Issued {
        directory_url: directory_url.to_owned(),
        names,
        chain_pem,
        key_pem: Secret::new(key_pem),
        not_before,
        not_after,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_for_another_key_or_name_is_refused() {
        let [own, other] =
            [(); 2].map(|()| rcgen::generate_simple_self_signed(["a.example".to_owned()]).unwrap());
        for (chain, name, want) in [
            (own.cert.pem(), "a.example", None),
            (own.cert.pem(), "b.example", Some("the CA's certificate lacks the name b.example")),
            (other.cert.pem(), "a.example", Some("the CA's certificate has another key")),
            ("<html>".to_owned(), "a.example", Some("the CA has sent no certificate")),
        ] {
            let issued =
                checked(chain, own.signing_key.serialize_pem(), [name.to_owned()].into(), "");
            assert_eq!(issued.err().map(|error| error.to_string()).as_deref(), want);
        }
    }
}
