//! Node identity: the cluster CA and the node certificates it issues.
//!
//! A node certificate carries the name `node-<id>.<cluster>.tandem`, so the TLS handshake alone identifies the peer's
//! node and cluster. Certificates effectively never expire: a node that boots with a wrong clock must still reach its
//! peers, and access is controlled by Raft membership.

use crate::files::write_private_dir;
use model::{ClusterId, NodeId, Secret};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use sha2::{Digest as _, Sha256};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer as _, X509Certificate};

const SUFFIX: &str = ".tandem";
const NODE_PREFIX: &str = "node-";
const CA_FILE: &str = "ca.pem";
const CERT_FILE: &str = "node.pem";
const KEY_FILE: &str = "node.key";
const NAME_FILE: &str = "identity";

/// Error generating, reading or using a certificate or key.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The cluster id is not a valid DNS label.
    #[error(
        "cluster id {0:?} is not a DNS label: lower-case letters, digits and hyphens, at most 63"
    )]
    ClusterName(String),
    /// Certificate generation failed.
    #[error("certificate generation")]
    Generate(#[from] rcgen::Error),
    /// PEM data could not be parsed.
    #[error("{what} is not PEM")]
    Pem {
        /// The item that failed to parse.
        what: &'static str,
    },
    /// rustls rejected the key or certificate.
    #[error("TLS configuration")]
    Tls(#[from] rustls::Error),
    /// No client certificate verifier could be built from the CA.
    #[error("TLS client verification: {0}")]
    Verifier(String),
    /// A file could not be read or written.
    #[error("{}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
    /// The certificate does not match the stored node name.
    #[error("{path}: the certificate is for {found}, expected {expected}")]
    Mismatch {
        /// Path of the certificate.
        path: String,
        /// Name in the certificate.
        found: String,
        /// Expected name.
        expected: String,
    },
}

impl IdentityError {
    /// Returns the stable name used in metrics.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::ClusterName(_) => "cluster_name",
            Self::Generate(_) => "generate",
            Self::Pem { .. } => "pem",
            Self::Tls(_) => "tls",
            Self::Verifier(_) => "verifier",
            Self::File { .. } => "file",
            Self::Mismatch { .. } => "mismatch",
        }
    }
}

/// Returns the DNS name in a node's certificate.
#[must_use]
pub fn node_name(cluster: &ClusterId, node: NodeId) -> String {
    format!("{NODE_PREFIX}{node}.{cluster}{SUFFIX}")
}

/// Returns the cluster and node named in a certificate, or `None` if it is not a node certificate.
#[must_use]
pub fn peer_node_id(cert_der: &[u8]) -> Option<(ClusterId, NodeId)> {
    let (_, cert) = X509Certificate::from_der(cert_der).ok()?;
    let san = cert.subject_alternative_name().ok()??;
    san.value.general_names.iter().find_map(|name| match name {
        GeneralName::DNSName(dns) => parse_node_name(dns),
        GeneralName::OtherName(..)
        | GeneralName::RFC822Name(_)
        | GeneralName::X400Address(_)
        | GeneralName::DirectoryName(_)
        | GeneralName::EDIPartyName(_)
        | GeneralName::URI(_)
        | GeneralName::IPAddress(_)
        | GeneralName::RegisteredID(_)
        | GeneralName::Invalid(..) => None,
    })
}

fn parse_node_name(dns: &str) -> Option<(ClusterId, NodeId)> {
    let (node, cluster) = dns.strip_circumfix(NODE_PREFIX, SUFFIX)?.split_once('.')?;
    Some((ClusterId(cluster.to_owned()), NodeId(node.parse().ok()?)))
}

/// Returns the SHA-256 fingerprint of the CA certificate in hex, or an empty string if the PEM is invalid.
///
/// Join tokens carry it so that a joining node can authenticate the cluster.
#[must_use]
pub fn fingerprint(ca_pem: &str) -> String {
    CertificateDer::from_pem_slice(ca_pem.as_bytes())
        .map_or_else(|_| String::new(), |der| hex::encode(Sha256::digest(&der)))
}

/// The CA of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterCa {
    /// Its certificate, which every node trusts.
    pub cert_pem: String,
    /// Its private key.
    pub key_pem: Secret,
}

/// A node's certificate and private key.
#[derive(Clone, Debug)]
pub struct NodeCertificate {
    /// The node's certificate.
    pub cert_pem: String,
    /// Its private key.
    pub key_pem: Secret,
}

impl ClusterCa {
    /// Generates the CA for a new cluster.
    ///
    /// # Errors
    /// [`IdentityError::ClusterName`] if the id is not a valid DNS label.
    pub fn generate(cluster: &ClusterId) -> Result<Self, IdentityError> {
        check_cluster_name(cluster)?;
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::new(Vec::new())?;
        params.distinguished_name.push(DnType::CommonName, format!("{cluster}{SUFFIX}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let cert = params.self_signed(&key)?;
        Ok(Self { cert_pem: cert.pem(), key_pem: Secret::new(key.serialize_pem()) })
    }

    fn issuer(&self) -> Result<Issuer<'static, KeyPair>, IdentityError> {
        let key = KeyPair::from_pem(self.key_pem.expose())?;
        Ok(Issuer::from_ca_cert_pem(&self.cert_pem, key)?)
    }

    /// Generates a node's key and certificate. Used for the first node and in tests.
    ///
    /// # Errors
    /// [`IdentityError`] if the CA key is corrupt.
    pub fn issue(
        &self,
        node: NodeId,
        cluster: &ClusterId,
        addresses: &[IpAddr],
    ) -> Result<NodeCertificate, IdentityError> {
        let key = KeyPair::generate()?;
        let cert = node_params(node, cluster, addresses)?.signed_by(&key, &self.issuer()?)?;
        Ok(NodeCertificate { cert_pem: cert.pem(), key_pem: Secret::new(key.serialize_pem()) })
    }

    /// Signs the CSR of a joining node, whose private key never leaves that node. Only the public key is taken from the
    /// CSR; the CA sets the names.
    ///
    /// # Errors
    /// [`IdentityError`] if the CSR is invalid.
    pub fn sign_csr(
        &self,
        csr_pem: &str,
        node: NodeId,
        cluster: &ClusterId,
        addresses: &[IpAddr],
    ) -> Result<String, IdentityError> {
        let mut request = CertificateSigningRequestParams::from_pem(csr_pem)?;
        request.params = node_params(node, cluster, addresses)?;
        Ok(request.signed_by(&self.issuer()?)?.pem())
    }
}

/// A new private key and its certificate signing request (CSR).
#[derive(Clone, Debug)]
pub struct JoinRequest {
    /// PKCS#10 request.
    pub csr_pem: String,
    /// The private key.
    pub key_pem: Secret,
}

impl JoinRequest {
    /// Generates a key and a CSR.
    ///
    /// # Errors
    /// [`IdentityError::Generate`].
    pub fn generate() -> Result<Self, IdentityError> {
        let key = KeyPair::generate()?;
        let csr = CertificateParams::new(Vec::new())?.serialize_request(&key)?;
        Ok(Self { csr_pem: csr.pem()?, key_pem: Secret::new(key.serialize_pem()) })
    }
}

fn check_cluster_name(cluster: &ClusterId) -> Result<(), IdentityError> {
    let name = &cluster.0;
    let is_valid = (1..=63).contains(&name.len())
        && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
        && !name.starts_with('-')
        && !name.ends_with('-');
    if is_valid { Ok(()) } else { Err(IdentityError::ClusterName(name.clone())) }
}

fn node_params(
    node: NodeId,
    cluster: &ClusterId,
    addresses: &[IpAddr],
) -> Result<CertificateParams, IdentityError> {
    check_cluster_name(cluster)?;
    let name = node_name(cluster, node);
    let mut params = CertificateParams::new(vec![name.clone()])?;
    params.distinguished_name.push(DnType::CommonName, name);
    params.subject_alt_names.extend(addresses.iter().map(|a| SanType::IpAddress(*a)));
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    Ok(params)
}

/// A node's id and TLS credentials.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The node.
    pub node: NodeId,
    /// Its cluster.
    pub cluster_id: ClusterId,
    /// The cluster's CA certificate.
    pub ca_pem: String,
    /// The node's certificate.
    pub cert_pem: String,
    /// Its private key.
    pub key_pem: Secret,
}

impl Identity {
    /// Loads an identity written by [`Identity::save`].
    ///
    /// # Errors
    /// [`IdentityError::File`] if a file is missing, [`IdentityError::Mismatch`] if the certificate belongs to another
    /// node.
    pub fn load(dir: &Path) -> Result<Self, IdentityError> {
        let name = read_file(dir, NAME_FILE)?;
        let (cluster_id, node) =
            parse_node_name(name.trim()).ok_or(IdentityError::Pem { what: NAME_FILE })?;
        let identity = Self {
            node,
            cluster_id,
            ca_pem: read_file(dir, CA_FILE)?,
            cert_pem: read_file(dir, CERT_FILE)?,
            key_pem: Secret::new(read_file(dir, KEY_FILE)?),
        };

        let found = match peer_node_id(&identity.cert_der()?) {
            Some((cluster, node)) => node_name(&cluster, node),
            None => "no node".to_owned(),
        };
        if found == name.trim() {
            Ok(identity)
        } else {
            Err(IdentityError::Mismatch {
                path: dir.join(CERT_FILE).display().to_string(),
                found,
                expected: name.trim().to_owned(),
            })
        }
    }

    /// Writes the identity atomically to the directory `dir`, with file mode 0600.
    ///
    /// # Errors
    /// [`IdentityError::File`].
    pub fn save(&self, dir: &Path) -> Result<(), IdentityError> {
        let name = node_name(&self.cluster_id, self.node);
        let files = [
            (CA_FILE, self.ca_pem.as_bytes()),
            (CERT_FILE, self.cert_pem.as_bytes()),
            (KEY_FILE, self.key_pem.expose().as_bytes()),
            (NAME_FILE, name.as_bytes()),
        ];
        write_private_dir(dir, &files)
            .map_err(|source| IdentityError::File { path: dir.to_owned(), source })
    }

    /// Returns whether the certificate is valid for an IP address.
    #[must_use]
    pub fn has_address(&self, address: IpAddr) -> bool {
        let Ok(der) = self.cert_der() else { return false };
        let Ok(cert) = rustls::server::ParsedCertificate::try_from(&der) else { return false };
        rustls::client::verify_server_name(&cert, &address.into()).is_ok()
    }

    fn cert_der(&self) -> Result<CertificateDer<'static>, IdentityError> {
        CertificateDer::from_pem_slice(self.cert_pem.as_bytes())
            .map_err(|_| IdentityError::Pem { what: "node certificate" })
    }

    fn key_der(&self) -> Result<PrivateKeyDer<'static>, IdentityError> {
        PrivateKeyDer::from_pem_slice(self.key_pem.expose().as_bytes())
            .map_err(|_| IdentityError::Pem { what: "node key" })
    }

    fn roots(&self) -> Result<Arc<rustls::RootCertStore>, IdentityError> {
        let mut roots = rustls::RootCertStore::empty();
        for cert in CertificateDer::pem_slice_iter(self.ca_pem.as_bytes()) {
            roots.add(cert.map_err(|_| IdentityError::Pem { what: "cluster CA" })?)?;
        }
        Ok(Arc::new(roots))
    }

    /// Returns a TLS server configuration that requires a client certificate from the cluster CA. The caller checks
    /// which node it names with [`peer_node_id`].
    ///
    /// # Errors
    /// [`IdentityError`] if the key does not match the certificate.
    pub fn rustls_server(&self) -> Result<Arc<rustls::ServerConfig>, IdentityError> {
        let provider = crypto_provider();
        let verifier =
            WebPkiClientVerifier::builder_with_provider(self.roots()?, Arc::clone(&provider))
                .build()
                .map_err(|e| IdentityError::Verifier(e.to_string()))?;
        let config = rustls::ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(verifier)
            .with_single_cert(vec![self.cert_der()?], self.key_der()?)?;
        Ok(Arc::new(config))
    }

    /// Returns a TLS client configuration for connecting to peers. Use [`node_name`] as the server name.
    ///
    /// # Errors
    /// [`IdentityError`] if the key does not match the certificate.
    pub fn rustls_client(&self) -> Result<Arc<rustls::ClientConfig>, IdentityError> {
        let provider = crypto_provider();
        let config = rustls::ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(self.roots()?)
            .with_client_auth_cert(vec![self.cert_der()?], self.key_der()?)?;
        Ok(Arc::new(config))
    }

    /// Like [`Identity::rustls_server`], for tonic.
    #[must_use]
    pub fn tonic_server(&self) -> tonic::transport::ServerTlsConfig {
        tonic::transport::ServerTlsConfig::new()
            .identity(self.tonic_identity())
            .client_ca_root(tonic::transport::Certificate::from_pem(&self.ca_pem))
            .client_auth_optional(false)
    }

    /// Like [`Identity::rustls_client`], for tonic. Accepts only `peer` as the server.
    #[must_use]
    pub fn tonic_client(&self, peer: NodeId) -> tonic::transport::ClientTlsConfig {
        tonic::transport::ClientTlsConfig::new()
            .identity(self.tonic_identity())
            .ca_certificate(tonic::transport::Certificate::from_pem(&self.ca_pem))
            .domain_name(node_name(&self.cluster_id, peer))
    }

    fn tonic_identity(&self) -> tonic::transport::Identity {
        tonic::transport::Identity::from_pem(&self.cert_pem, self.key_pem.expose())
    }
}

/// Reads one of the files of an identity.
fn read_file(dir: &Path, name: &str) -> Result<String, IdentityError> {
    let path = dir.join(name);
    std::fs::read_to_string(&path).map_err(|source| IdentityError::File { path, source })
}

/// Returns the process's TLS provider. Unless the simulation has installed its own, the first call installs ring.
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

#[cfg(test)]
mod tests;
