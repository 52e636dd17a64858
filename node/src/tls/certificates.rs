//! Chooses the API's certificate by server name: an ACME certificate for its names, and the node's own otherwise.

use api::types::config::{AcmeTargetKind, TlsVersion};
use context::settings::certificate::Issued;
use context::settings::running;
use raft_store::State;
use raft_store::crypto_provider;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

fn invalid_data(cause: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause.to_string())
}

/// Loads a certificate chain and its key from PEM text.
pub(super) fn certified(chain: &[u8], key: &[u8]) -> io::Result<Arc<CertifiedKey>> {
    let chain =
        CertificateDer::pem_slice_iter(chain).collect::<Result<_, _>>().map_err(invalid_data)?;
    let key = PrivateKeyDer::from_pem_slice(key).map_err(invalid_data)?;
    CertifiedKey::from_der(chain, key, &crypto_provider()).map(Arc::new).map_err(invalid_data)
}

/// The certificates and TLS policy that the cluster's configuration sets for every node.
#[derive(Default, PartialEq, Eq)]
pub(super) struct ClusterTls {
    issued: Vec<Issued>,
    min_version: TlsVersion,
}

impl ClusterTls {
    pub(super) fn of(state: &State) -> Self {
        let config = &running(state).config;
        let targets = config.acme.targets_of(AcmeTargetKind::Api);
        Self {
            issued: targets
                .filter_map(|(_, target)| Issued::of(state, &target.certificate))
                .collect(),
            min_version: config.api.tls.min_version,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Certificates {
    pub(super) own: Arc<CertifiedKey>,
    /// The ACME certificates by host name, which may be a wildcard.
    named: BTreeMap<String, Arc<CertifiedKey>>,
    min_version: TlsVersion,
}

impl Certificates {
    pub(super) fn new(own: Arc<CertifiedKey>) -> Self {
        Self { own, named: BTreeMap::new(), min_version: TlsVersion::default() }
    }

    /// Replaces the ACME certificates and the TLS policy. A certificate that does not load is left out.
    pub(super) fn apply(&mut self, cluster: &ClusterTls) {
        self.named = BTreeMap::new();
        self.min_version = cluster.min_version;
        for issued in &cluster.issued {
            match certified(issued.chain_pem.as_bytes(), issued.key_pem.expose().as_bytes()) {
                Ok(key) => {
                    self.named.extend(issued.names.iter().map(|name| (name.clone(), key.clone())))
                }
                Err(error) => {
                    tracing::warn!(event = "TANDEM-TLS-REFUSED", names = ?issued.names, %error, "cannot load an ACME certificate")
                }
            }
        }
    }

    /// Returns the ACME certificate for exactly this host name, or else the wildcard certificate of its parent domain.
    fn for_name(&self, name: &str) -> Option<&Arc<CertifiedKey>> {
        if let Some(exact) = self.named.get(name) {
            return Some(exact);
        }
        let (_, parent) = name.split_once('.')?;
        self.named.get(&format!("*.{parent}"))
    }

    /// Builds a server configuration for TLS 1.2 and 1.3 at most; RFC 8996 deprecates the older versions.
    pub(super) fn server_config(&self) -> Arc<ServerConfig> {
        let versions: &[_] =
            if self.min_version == TlsVersion::Tls13 { &[&TLS13] } else { &[&TLS13, &TLS12] };
        let mut config = ServerConfig::builder_with_provider(crypto_provider())
            .with_protocol_versions(versions)
            .expect("the provider supports both versions")
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(self.clone()));
        // No HTTP/2: older versions of FreeRADIUS let libcurl negotiate it and then cannot parse its status line, and none
        // of our clients uses it. The cost is that a browser needs one connection per concurrent request, six at most, so
        // its seventh event stream to one node waits.
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Arc::new(config)
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let named = hello.server_name().and_then(|name| self.for_name(name));
        Some(named.unwrap_or(&self.own).clone())
    }
}
