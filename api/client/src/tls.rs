//! TLS certificate verification of the client: system roots, a CA file or a pinned fingerprint.

use super::{ClientError, TlsTrust, root_cause};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use sha2::{Digest, Sha256};
use std::sync::Arc;

/// The CA of the cluster of which this host is a member. Only root and the daemon can read it.
const MEMBER_CA_FILE: &str = "/var/lib/bngd/identity/ca.pem";

/// Returns the process's TLS provider, which reqwest uses too. The first call installs ring.
pub fn crypto_provider() -> Arc<CryptoProvider> {
    if CryptoProvider::get_default().is_none() {
        #[expect(
            deprecated,
            reason = "ring lacks post-quantum key exchange, but the alternative is a large C library"
        )]
        let ring = rustls::crypto::ring::default_provider();
        // This fails only if another thread has just installed one.
        let _already_installed = ring.install_default();
    }
    CryptoProvider::get_default().expect("a provider was installed above").clone()
}

/// Configures certificate verification on the HTTP client.
pub(super) fn apply(
    builder: reqwest::ClientBuilder,
    trust: &TlsTrust,
) -> Result<reqwest::ClientBuilder, ClientError> {
    let provider = crypto_provider();
    let verifier: Arc<dyn ServerCertVerifier> = match trust {
        TlsTrust::System => return Ok(builder.tls_certs_merge(member_ca())),
        TlsTrust::Ca { pem } => {
            let mut roots = RootCertStore::empty();
            for cert in CertificateDer::pem_slice_iter(pem.as_bytes()) {
                let cert = cert.map_err(|e| ClientError::Tls(e.to_string()))?;
                roots.add(cert).map_err(|e| ClientError::Tls(e.to_string()))?;
            }
            if roots.is_empty() {
                return Err(ClientError::Tls("the CA file holds no certificate".to_owned()));
            }
            let verifier =
                WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone());
            verifier.build().map_err(|e| ClientError::Tls(root_cause(&e)))?
        }
        TlsTrust::Fingerprint { sha256 } => {
            let sha256 = parse_fingerprint(sha256)?;
            Arc::new(Pinned { sha256: Some(sha256), provider: provider.clone() })
        }
        TlsTrust::Insecure => Arc::new(Pinned { sha256: None, provider: provider.clone() }),
    };
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|e| ClientError::Tls(e.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    Ok(builder.tls_backend_preconfigured(config))
}

/// Returns the CA that root on a member trusts besides the system's, which may have issued the API's certificate.
fn member_ca() -> Option<reqwest::Certificate> {
    let der = CertificateDer::from_pem_file(MEMBER_CA_FILE).ok()?;
    // A damaged file must not keep the system's CAs from being used.
    RootCertStore::empty().add(der.clone()).ok()?;
    reqwest::Certificate::from_der(&der).ok()
}

fn parse_fingerprint(text: &str) -> Result<[u8; 32], ClientError> {
    let digits: String = text.chars().filter(|c| *c != ':' && !c.is_whitespace()).collect();
    let mut sha256 = [0; 32];
    hex::decode_to_slice(&digits, &mut sha256).map_err(|_| {
        ClientError::Tls(format!("{text:?} is not a SHA-256 fingerprint of 64 hexadecimal digits"))
    })?;
    Ok(sha256)
}

/// Accepts a chain that ends in the certificate with this SHA-256 fingerprint, or any chain if no fingerprint is set.
#[derive(Debug)]
struct Pinned {
    sha256: Option<[u8; 32]>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(sha256) = self.sha256 else { return Ok(ServerCertVerified::assertion()) };
        let is_pinned = |cert: &CertificateDer<'_>| Sha256::digest(cert.as_ref())[..] == sha256;
        // The handshake signature, checked below, proves that the peer holds this certificate's key.
        if is_pinned(end_entity) {
            return Ok(ServerCertVerified::assertion());
        }
        // Otherwise the fingerprint must be that of a CA in the chain. Anybody can send a copy of the CA's certificate,
        // so the server's certificate must also be signed by that CA.
        let Some(anchor) = intermediates.iter().find(|cert| is_pinned(cert)) else {
            return Err(Error::InvalidCertificate(CertificateError::UnknownIssuer));
        };
        let mut roots = RootCertStore::empty();
        roots.add(anchor.clone().into_owned())?;
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(end_entity)?,
            &roots,
            intermediates,
            now,
            self.provider.signature_verification_algorithms.all,
        )?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, cert, dss, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, cert, dss, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
