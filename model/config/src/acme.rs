//! Certificates from an ACME certificate authority (RFC 8555), and the DNS providers for its challenges.

use super::mail::is_address;
use super::ntp::is_name;
use super::problems::{NOT_A_CERTIFICATE, NOT_SECURE, Problems, is_optional_ca, is_secure_url};
use super::{DdnsConfig, TsigAlgorithm, is_within};
use crate::{FieldError, Section};
use model::{Permission, Secret};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    level: 9,
    // A target receives private keys.
    permissions: &[Permission::SettingsWrite],
    errors: |config, _| config.acme.errors(),
    ..Section::new("acme")
}];

/// Certificates from Let's Encrypt or another ACME CA.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AcmeConfig {
    /// The CA's directory.
    #[schema(max_length = 255)]
    pub directory_url: String,
    /// Email address of the account. Setting it accepts the CA's terms of service.
    #[schema(max_length = 254, example = "noc@example.net")]
    pub contact_email: String,
    /// A CA certificate in PEM format to trust besides the host's, for the directory and for webhook targets.
    #[schema(max_length = 8192)]
    pub ca_certificate: String,
    /// TCP port on which every node answers HTTP-01 challenges while one is pending.
    #[schema(minimum = 1, maximum = 65_535)]
    pub http_port: u16,
    /// Certificates by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub certificates: BTreeMap<String, AcmeCertificateConfig>,
    /// DNS providers by name, for DNS-01 challenges and dynamic DNS.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub dns_providers: BTreeMap<String, DnsProviderConfig>,
    /// Where certificates are installed, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub targets: BTreeMap<String, AcmeTargetConfig>,
}

impl Default for AcmeConfig {
    fn default() -> Self {
        Self {
            directory_url: "https://acme-v02.api.letsencrypt.org/directory".to_owned(),
            contact_email: String::new(),
            ca_certificate: String::new(),
            http_port: 80,
            certificates: BTreeMap::new(),
            dns_providers: BTreeMap::new(),
            targets: BTreeMap::new(),
        }
    }
}

/// A certificate that the cluster orders and renews.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AcmeCertificateConfig {
    /// The first host name.
    #[schema(max_length = 253, example = "bng.example.net")]
    pub common_name: String,
    /// Further host names. A wildcard needs `dns-01`.
    #[schema(max_items = 20)]
    pub sans: Vec<String>,
    /// How the cluster proves that it controls the names.
    pub challenge_type: AcmeChallenge,
    /// The DNS provider, for `dns-01`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dns_provider: Option<String>,
    /// Whether it is ordered and renewed without a request.
    pub auto_renew: bool,
    /// Days before its expiry at which it is renewed, but not before half of its lifetime has passed.
    #[schema(minimum = 1, maximum = 365)]
    pub renew_days_before_expiry: u32,
}

impl Default for AcmeCertificateConfig {
    fn default() -> Self {
        Self {
            common_name: String::new(),
            sans: Vec::new(),
            challenge_type: AcmeChallenge::default(),
            dns_provider: None,
            auto_renew: true,
            renew_days_before_expiry: 30,
        }
    }
}

impl AcmeCertificateConfig {
    /// Returns its host names in canonical form.
    #[must_use]
    pub fn names(&self) -> BTreeSet<String> {
        let all = std::iter::once(&self.common_name).chain(&self.sans);
        all.map(|name| name.trim_end_matches('.').to_ascii_lowercase()).collect()
    }
}

/// An ACME challenge type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum AcmeChallenge {
    /// A TXT record in the names' zone.
    #[default]
    #[serde(rename = "dns-01")]
    Dns01,
    /// A request to port 80 of each name.
    #[serde(rename = "http-01")]
    Http01,
}

/// A DNS zone in which the cluster may change records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DnsProviderConfig {
    /// The provider's interface.
    pub kind: DnsProviderKind,
    /// The zone.
    #[schema(max_length = 253, example = "example.net")]
    pub zone: String,
    /// For `rfc2136` the primary server, such as `192.0.2.53:53`. For the others an API URL, if it is not the usual one.
    #[schema(max_length = 255)]
    pub server: String,
    /// The TSIG key's name for `rfc2136`, or the access key ID for `route53`.
    #[schema(max_length = 253)]
    pub key_name: String,
    /// The TSIG secret in Base64, the secret access key, or the API token.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, min_length = 1, max_length = 512)]
    pub secret: Option<Secret>,
    /// TSIG algorithm, for `rfc2136`.
    pub tsig_algorithm: TsigAlgorithm,
    /// The zone's ID at Cloudflare or Route 53. If empty, it is looked up.
    #[schema(max_length = 63, pattern = "^[A-Za-z0-9]*$")]
    pub zone_id: String,
    /// Seconds until all name servers of the zone have a new record; 30 if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 600)]
    pub propagation_s: Option<u32>,
}

/// The interface through which records are changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DnsProviderKind {
    /// DNS UPDATE with TSIG (RFC 2136).
    #[default]
    Rfc2136,
    /// Cloudflare's API.
    Cloudflare,
    /// Amazon Route 53.
    Route53,
    /// DigitalOcean's API.
    DigitalOcean,
    /// An operator creates the records. Certificates are then not renewed automatically.
    Manual,
}

impl DnsProviderConfig {
    /// Returns the server and forward zone of the section `ddns` as a provider.
    #[must_use]
    pub fn of_ddns(ddns: &DdnsConfig) -> Self {
        Self {
            zone: ddns.forward_zone.clone(),
            server: ddns.dns_server.clone(),
            key_name: ddns.tsig_key.clone(),
            secret: ddns.tsig_secret.clone(),
            tsig_algorithm: ddns.tsig_algorithm,
            ..Self::default()
        }
    }

    /// Returns the settings of an `rfc2136` provider in the form of the section `ddns`.
    #[must_use]
    pub fn update_server(&self) -> DdnsConfig {
        DdnsConfig {
            dns_server: self.server.clone(),
            tsig_key: self.key_name.clone(),
            tsig_algorithm: self.tsig_algorithm,
            tsig_secret: self.secret.clone(),
            ..DdnsConfig::default()
        }
    }

    /// Checks the settings that this kind of provider uses. `name` is the provider's key in `dns_providers`.
    fn check(&self, name: &str, problems: &mut Problems) {
        let mut require =
            |is_valid, key, why| problems.require(is_valid, &["dns_providers", name, key], why);
        require(is_name(&self.zone), "zone", "is not a zone such as example.net");
        match self.kind {
            DnsProviderKind::Manual => {}
            DnsProviderKind::Rfc2136 => {
                // The parsers of the server's address and of the TSIG secret belong to the dynamic DNS settings.
                let server = self.update_server();
                require(
                    server.server().is_some(),
                    "server",
                    "is not an address such as 192.0.2.53 or 192.0.2.53:5353",
                );
                require(is_name(&self.key_name), "key_name", "is not the name of a TSIG key");
                require(
                    server.key().is_some(),
                    "secret",
                    "is not a Base64 key as printed by tsig-keygen or keymgr",
                );
            }
            DnsProviderKind::Cloudflare
            | DnsProviderKind::Route53
            | DnsProviderKind::DigitalOcean => {
                // An empty `server` means the provider's usual API. Any other URL receives the credentials, so it must
                // use TLS or stay on the host.
                require(
                    self.server.is_empty() || is_secure_url(&self.server),
                    "server",
                    NOT_SECURE,
                );
                require(self.secret.is_some(), "secret", "is missing");
                require(
                    self.kind != DnsProviderKind::Route53 || is_name(&self.key_name),
                    "key_name",
                    "is not an access key ID",
                );
            }
        }
    }
}

/// A place where a certificate is installed after each renewal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AcmeTargetConfig {
    /// The certificate's name.
    pub certificate: String,
    /// The kind of place.
    pub kind: AcmeTargetKind,
    /// The webhook's URL.
    #[schema(max_length = 255)]
    pub url: String,
    /// The webhook's `Authorization` header.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, min_length = 1, max_length = 1024)]
    pub auth_header: Option<Secret>,
}

/// A kind of place for a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum AcmeTargetKind {
    /// The API and web console of every node, for clients that ask for one of its names.
    #[default]
    Api,
    /// The files `certificates/NAME.crt` and `.key` in every node's data directory, named after the target.
    File,
    /// A POST request with the certificate and its private key.
    Webhook,
}

impl AcmeConfig {
    /// Returns the targets of a kind, with their names.
    pub fn targets_of(
        &self,
        kind: AcmeTargetKind,
    ) -> impl Iterator<Item = (&String, &AcmeTargetConfig)> {
        self.targets.iter().filter(move |(_, target)| target.kind == kind)
    }

    pub(super) fn errors(&self) -> Vec<FieldError> {
        let mut problems = Problems::new("acme");
        problems.require(is_secure_url(&self.directory_url), &["directory_url"], NOT_SECURE);
        problems.require(
            is_optional_ca(&self.ca_certificate),
            &["ca_certificate"],
            NOT_A_CERTIFICATE,
        );
        // The contact is required once there is a certificate to order, because it stands for the operator's consent to
        // the CA's terms.
        let is_unused = self.contact_email.is_empty() && self.certificates.is_empty();
        let why = "must be an address such as noc@example.net; setting it accepts the CA's terms of service";
        problems.require(is_unused || is_address(&self.contact_email), &["contact_email"], why);

        // `names` checks the syntax of a map's keys, and that the map has at most this many entries.
        problems.names("certificates", &self.certificates, 64);
        problems.names("dns_providers", &self.dns_providers, 32);
        problems.names("targets", &self.targets, 128);
        for (name, certificate) in &self.certificates {
            self.check_certificate(name, certificate, &mut problems);
        }
        for (name, provider) in &self.dns_providers {
            provider.check(name, &mut problems);
        }
        for (name, target) in &self.targets {
            let exists = self.certificates.contains_key(&target.certificate);
            problems.require(
                exists,
                &["targets", name, "certificate"],
                "is not in acme.certificates",
            );
            if target.kind == AcmeTargetKind::Webhook {
                // The webhook receives the private key.
                problems.require(is_secure_url(&target.url), &["targets", name, "url"], NOT_SECURE);
            }
        }
        problems.into_errors()
    }

    fn check_certificate(
        &self,
        name: &str,
        certificate: &AcmeCertificateConfig,
        problems: &mut Problems,
    ) {
        let by_dns = certificate.challenge_type == AcmeChallenge::Dns01;
        let provider =
            certificate.dns_provider.as_ref().and_then(|name| self.dns_providers.get(name));
        if by_dns && provider.is_none() {
            let why = "must name one of acme.dns_providers, for the challenge dns-01";
            problems.reject(&["certificates", name, "dns_provider"], why);
        }

        let sans = certificate.sans.iter().map(|host| ("sans", host));
        for (key, host) in sans.chain([("common_name", &certificate.common_name)]) {
            let at = ["certificates", name, key];
            let base = host.trim_prefix("*.");
            // An IPv4 address has the syntax of a host name too.
            let is_host = is_name(base) && base.parse::<std::net::IpAddr>().is_err();
            problems.require(is_host, &at, &format!("{host:?} is not a host name"));
            // HTTP-01 proves control of one host, and not of every name in a domain.
            if host.starts_with("*.") && !by_dns {
                problems.reject(&at, "has a wildcard, which needs the challenge dns-01");
            }
            // The provider can create the challenge's TXT record only in its own zone.
            if by_dns
                && let Some(provider) = provider
                && !is_within(base, &provider.zone)
            {
                problems.reject(&at, &format!("{host:?} is not in the DNS provider's zone"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::problems::error_paths;
    use serde_json::json;

    #[test]
    fn a_certificate_that_cannot_be_ordered_is_refused() {
        for (certificate, want) in [
            (json!({ "common_name": "*.Example.net.", "dns_provider": "own" }), None),
            (json!({ "common_name": "a.example.org", "challenge_type": "http-01" }), None),
            (json!({ "common_name": "a.example.net" }), Some("dns_provider")),
            (json!({ "common_name": "a.example.org", "dns_provider": "own" }), Some("common_name")),
            (
                json!({ "common_name": "a.example", "sans": ["*.example"], "challenge_type": "http-01" }),
                Some("sans"),
            ),
            (
                json!({ "common_name": "192.0.2.1", "challenge_type": "http-01" }),
                Some("common_name"),
            ),
        ] {
            let tree = json!({ "acme": {
                "contact_email": "noc@example.net", "certificates": { "a": certificate },
                "dns_providers": { "own": { "kind": "manual", "zone": "example.net" } },
            } });
            assert_eq!(
                error_paths(&tree),
                Vec::from_iter(want.map(|key| format!("acme.certificates.a.{key}"))),
                "{tree}"
            );
        }
    }
}
