//! Signs certificates and revocation lists (RFC 5280). All keys are ECDSA P-256.

use api::types::ca::{AlternativeName, CaRequest, CertificateRequest, CertificateType};
use model::{Secret, UnixMs};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName,
    DnType, Error, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SanType, SerialNumber,
};
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;

const DAY_S: u64 = 86_400;
/// Validity begins this long ago, for verifiers whose clocks are behind.
const CLOCK_SKEW_S: u64 = 300;
const CRL_VALIDITY_S: u64 = 7 * DAY_S;

/// A certificate and its key. Times are Unix seconds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Signed {
    /// In hexadecimal.
    pub(super) serial: String,
    pub(super) not_before: u64,
    pub(super) not_after: u64,
    pub(super) certificate_pem: String,
    pub(super) key_pem: Secret,
}

/// Returns a serial number of 16 bytes that is positive and has no leading zero.
pub(super) fn serial(mut random: [u8; 32]) -> String {
    random[0] = random[0] & 0x3f | 0x40;
    hex::encode(&random[..16])
}

fn serial_number(serial: &str) -> Result<SerialNumber, Error> {
    hex::decode(serial).map(SerialNumber::from).map_err(|_| Error::CouldNotParseCertificate)
}

fn time(seconds: u64) -> Result<OffsetDateTime, Error> {
    let seconds = i64::try_from(seconds).map_err(|_| Error::Time)?;
    OffsetDateTime::from_unix_timestamp(seconds).map_err(|_| Error::Time)
}

/// Completes `params`, and signs them for a new key with the CA's key, or without a CA with their own.
fn sign(
    mut params: CertificateParams,
    serial: &str,
    now: u64,
    days: u32,
    ca: Option<&Signed>,
) -> Result<Signed, Error> {
    let not_before = now.saturating_sub(CLOCK_SKEW_S);
    let mut not_after = now + u64::from(days) * DAY_S;
    // A certificate cannot be verified after its CA has expired.
    if let Some(ca) = ca {
        not_after = not_after.min(ca.not_after);
    }
    params.not_before = time(not_before)?;
    params.not_after = time(not_after)?;
    params.serial_number = Some(serial_number(serial)?);

    let key = KeyPair::generate()?;
    let certificate = match ca {
        Some(ca) => params.signed_by(&key, &ca.issuer()?)?,
        None => params.self_signed(&key)?,
    };
    let certificate_pem = certificate.pem();
    let key_pem = Secret::new(key.serialize_pem());
    Ok(Signed { serial: serial.to_owned(), not_before, not_after, certificate_pem, key_pem })
}

fn named(common_name: &str, organization: Option<&str>) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    if let Some(name) = organization {
        params.distinguished_name.push(DnType::OrganizationName, name);
    }
    params.distinguished_name.push(DnType::CommonName, common_name);
    params
}

/// Returns a revocation list's entry for a certificate that was revoked at `at`, in Unix seconds.
fn crl_entry(serial: &str, at: u64) -> Result<RevokedCertParams, Error> {
    Ok(RevokedCertParams {
        serial_number: serial_number(serial)?,
        revocation_time: time(at)?,
        reason_code: None,
        invalidity_date: None,
    })
}

impl Signed {
    /// Creates a root CA.
    pub(super) fn root(request: &CaRequest, serial: &str, now: u64) -> Result<Self, Error> {
        let mut params = named(&request.common_name, request.organization.as_deref());
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        sign(params, serial, now, request.validity_days, None)
    }

    fn issuer(&self) -> Result<Issuer<'static, KeyPair>, Error> {
        Issuer::from_ca_cert_pem(&self.certificate_pem, KeyPair::from_pem(self.key_pem.expose())?)
    }

    /// Issues a certificate of this CA.
    pub(super) fn issue(
        &self,
        request: &CertificateRequest,
        serial: &str,
        now: u64,
    ) -> Result<Self, Error> {
        let mut params = named(&request.common_name, None);
        for name in
            request.alternative_names().iter().filter_map(|name| AlternativeName::parse(name))
        {
            params.subject_alt_names.push(match name {
                AlternativeName::Dns(name) => SanType::DnsName(name.try_into()?),
                AlternativeName::Address(address) => SanType::IpAddress(address),
                AlternativeName::Email(address) => SanType::Rfc822Name(address.try_into()?),
            });
        }
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![match request.cert_type {
            CertificateType::Server => ExtendedKeyUsagePurpose::ServerAuth,
            CertificateType::Client => ExtendedKeyUsagePurpose::ClientAuth,
        }];
        sign(params, serial, now, request.validity_days, Some(self))
    }

    /// Signs a list of serial numbers with their times of revocation. Its number is the cluster time, so that it grows
    /// whichever node signs.
    pub(super) fn crl(&self, revoked: &[(String, u64)], now: UnixMs) -> Result<String, Error> {
        let params = CertificateRevocationListParams {
            this_update: time(now.as_secs())?,
            next_update: time(now.as_secs() + CRL_VALIDITY_S)?,
            crl_number: now.0.into(),
            issuing_distribution_point: None,
            revoked_certs: revoked
                .iter()
                .map(|(serial, at)| crl_entry(serial, *at))
                .collect::<Result<_, Error>>()?,
            key_identifier_method: KeyIdMethod::Sha256,
        };
        params.signed_by(&self.issuer()?)?.pem()
    }
}
