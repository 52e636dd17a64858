//! TLS for the API listener: protocol versions, and certificate reload without dropping connections.

mod certificates;

use axum_server::tls_rustls::RustlsConfig;
use certificates::{Certificates, ClusterTls, certified};
use context::clock;
use raft_store::Store;
use sha2::{Digest as _, Sha256};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// Interval between checks of the certificate files. Certificates are renewed days before they expire.
const POLL: Duration = Duration::from_secs(5);
/// Interval between checks of the cluster's certificates and TLS policy.
const CLUSTER_POLL: Duration = Duration::from_secs(1);

/// Hashes a chain and its key, to detect a change of either file.
fn digest(chain: &[u8], key: &[u8]) -> [u8; 32] {
    let digest = Sha256::new().chain_update(Sha256::digest(chain));
    digest.chain_update(Sha256::digest(key)).finalize().into()
}

/// The listener's reloadable certificate. A reload affects only new connections.
#[derive(Clone, Debug)]
pub struct ApiTls {
    config: RustlsConfig,
    certificates: Arc<Mutex<Certificates>>,
    files: Option<Files>,
}

#[derive(Clone, Debug)]
struct Files {
    chain: PathBuf,
    key: PathBuf,
    /// Hash of the file contents in use.
    digest: [u8; 32],
}

impl Files {
    /// Reads the chain and the key.
    async fn read(&self) -> io::Result<(Vec<u8>, Vec<u8>)> {
        let chain = tokio::fs::read(&self.chain).await?;
        let key = tokio::fs::read(&self.key).await?;
        Ok((chain, key))
    }
}

impl ApiTls {
    /// Loads the certificate chain and key from PEM text.
    ///
    /// # Errors
    /// If either is invalid, or the key does not match the certificate.
    pub fn of_pem(chain: &[u8], key: &[u8]) -> io::Result<Self> {
        let certificates = Certificates::new(certified(chain, key)?);
        let config = RustlsConfig::from_config(certificates.server_config());
        Ok(Self { config, certificates: Arc::new(Mutex::new(certificates)), files: None })
    }

    /// Loads the certificate chain and key from PEM files, which [`ApiTls::follow_files`] then watches.
    ///
    /// # Errors
    /// If either is unreadable or invalid, or the key does not match the certificate.
    pub fn of_files(chain: &Path, key: &Path) -> io::Result<Self> {
        let chain_pem = std::fs::read(chain)?;
        let key_pem = std::fs::read(key)?;
        let digest = digest(&chain_pem, &key_pem);
        let files = Files { chain: chain.to_owned(), key: key.to_owned(), digest };
        Ok(Self { files: Some(files), ..Self::of_pem(&chain_pem, &key_pem)? })
    }

    /// Keeps the current certificate only until a valid one can be loaded from these files.
    #[must_use]
    pub fn until(self, chain: &Path, key: &Path) -> Self {
        // No contents have this digest, so the files count as changed until they load.
        let files = Files { chain: chain.to_owned(), key: key.to_owned(), digest: [0; 32] };
        Self { files: Some(files), ..self }
    }

    /// Returns the configuration for the HTTP server.
    #[must_use]
    pub fn config(&self) -> RustlsConfig {
        self.config.clone()
    }

    /// Replaces the certificate.
    ///
    /// # Errors
    /// As for [`ApiTls::of_pem`]; the current certificate then stays in use.
    pub fn replace(&self, chain: &[u8], key: &[u8]) -> io::Result<()> {
        let own = certified(chain, key)?;
        self.change(|certificates| certificates.own = own);
        Ok(())
    }

    fn change(&self, change: impl FnOnce(&mut Certificates)) {
        let mut certificates = self.certificates.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut certificates);
        self.config.reload_from_config(certificates.server_config());
    }

    /// Applies the cluster's ACME certificates and TLS policy, until the store stops.
    pub async fn follow_cluster(self, store: &Store) {
        let mut applied = ClusterTls::default();
        while store.status().has_changed().is_ok() {
            let wanted = ClusterTls::of(&store.state());
            if wanted != applied {
                self.change(|certificates| certificates.apply(&wanted));
                applied = wanted;
            }
            clock::until(Some(clock::now() + CLUSTER_POLL)).await;
        }
    }

    /// Reloads changed files on SIGHUP and periodically. Never returns.
    pub async fn follow_files(self) {
        self.follow(POLL).await;
    }

    async fn follow(mut self, poll: Duration) {
        // Without a handler, SIGHUP would terminate the process.
        let Ok(mut hangup) = signal(SignalKind::hangup()) else {
            return std::future::pending().await;
        };
        // Log each error once, not at every poll.
        let mut last_error = None;
        loop {
            tokio::select! {
                _ = hangup.recv() => last_error = None,
                () = clock::until(Some(clock::now() + poll)) => {}
            }
            self.reload_if_changed(&mut last_error).await;
        }
    }

    /// Reloads the files if they changed. An error equal to `last_error` is not logged again.
    async fn reload_if_changed(&mut self, last_error: &mut Option<String>) {
        let Some(files) = self.files.clone() else { return };
        let changed = match files.read().await {
            Ok((chain, key)) if digest(&chain, &key) == files.digest => return,
            Ok((chain, key)) => self.replace(&chain, &key).map(|()| digest(&chain, &key)),
            Err(error) => Err(error),
        };

        match changed {
            Ok(digest) => {
                self.files = Some(Files { digest, ..files.clone() });
                *last_error = None;
                tracing::info!(
                    event = "TANDEM-TLS-RELOADED",
                    chain = %files.chain.display(),
                    "certificate reloaded for new connections"
                );
            }
            // The two files briefly mismatch while they are being replaced, so keep the current certificate and try
            // again at the next poll.
            Err(error) if last_error.as_deref() != Some(error.to_string().as_str()) => {
                tracing::warn!(
                    event = "TANDEM-TLS-REFUSED",
                    chain = %files.chain.display(),
                    %error,
                    "cannot load the certificate; keeping the current one"
                );
                *last_error = Some(error.to_string());
            }
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Router;
    use axum::routing::get;
    use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
    use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
    use rustls::version::{TLS12, TLS13};
    use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme, SupportedProtocolVersion};
    use std::net::SocketAddr;
    use std::sync::Mutex;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    /// Accepts any certificate and records it.
    #[derive(Debug, Default)]
    struct RecordingVerifier(Mutex<Vec<u8>>);

    impl ServerCertVerifier for RecordingVerifier {
        fn verify_server_cert(
            &self,
            end_entity: &CertificateDer<'_>,
            _: &[CertificateDer<'_>],
            _: &ServerName<'_>,
            _: &[u8],
            _: UnixTime,
        ) -> Result<ServerCertVerified, rustls::Error> {
            *self.0.lock().unwrap() = end_entity.to_vec();
            Ok(ServerCertVerified::assertion())
        }

        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            Ok(HandshakeSignatureValid::assertion())
        }

        fn verify_tls13_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            Ok(HandshakeSignatureValid::assertion())
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            raft_store::crypto_provider().signature_verification_algorithms.supported_schemes()
        }
    }

    type Connection = tokio_rustls::client::TlsStream<TcpStream>;

    async fn connect(
        to: SocketAddr,
        versions: &[&'static SupportedProtocolVersion],
    ) -> (Connection, Vec<u8>) {
        let verifier = Arc::new(RecordingVerifier::default());
        let provider = raft_store::crypto_provider();
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(versions)
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(verifier.clone())
            .with_no_client_auth();
        // Offer the same protocols as libcurl.
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        let socket = TcpStream::connect(to).await.unwrap();
        let name = ServerName::try_from("localhost").unwrap();
        let stream = connector.connect(name, socket).await.unwrap();
        let seen = verifier.0.lock().unwrap().clone();
        (stream, seen)
    }

    async fn get_root(connection: &mut Connection) -> String {
        let request = b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n";
        connection.write_all(request).await.unwrap();
        let mut response = Vec::new();
        while !response.ends_with(b"hello") {
            let mut part = [0; 512];
            let n = connection.read(&mut part).await.unwrap();
            assert!(n > 0, "closed after {:?}", String::from_utf8_lossy(&response));
            response.extend_from_slice(&part[..n]);
        }
        String::from_utf8(response).unwrap()
    }

    fn serve(tls: &ApiTls) -> SocketAddr {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let addr = listener.local_addr().unwrap();
        let router = Router::new().route("/", get(async || "hello"));
        let server = axum_server::from_tcp_rustls(listener, tls.config()).unwrap();
        tokio::spawn(server.serve(router.into_make_service()));
        addr
    }

    struct TestCert {
        chain: String,
        key: String,
        der: Vec<u8>,
    }

    fn generate() -> TestCert {
        let cert = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
        let (chain, der) = (cert.cert.pem(), cert.cert.der().to_vec());
        TestCert { chain, key: cert.signing_key.serialize_pem(), der }
    }

    #[tokio::test]
    async fn only_tls_1_2_and_1_3_are_accepted() {
        let cert = generate();
        let tls = ApiTls::of_pem(cert.chain.as_bytes(), cert.key.as_bytes()).unwrap();
        let addr = serve(&tls);
        for version in [&TLS12, &TLS13] {
            let (mut connection, seen) = connect(addr, &[version]).await;
            assert_eq!(seen, cert.der);
            assert_eq!(connection.get_ref().1.alpn_protocol(), Some(b"http/1.1".as_slice()));
            assert!(get_root(&mut connection).await.starts_with("HTTP/1.1 200"));
        }
        // A TLS 1.1 ClientHello (RFC 4346 §7.4.1.2): record and handshake headers, version, 32 random octets, no
        // session, one cipher suite, no compression.
        let mut hello = vec![3, 2];
        hello.extend([7; 32]);
        hello.extend([0, 0, 2, 0xc0, 0x13, 1, 0]);
        let length = u8::try_from(hello.len()).unwrap();
        let mut record = vec![22, 3, 1, 0, length + 4, 1, 0, 0, length];
        record.extend(hello);
        let mut socket = TcpStream::connect(addr).await.unwrap();
        socket.write_all(&record).await.unwrap();
        let mut response = Vec::new();
        socket.read_to_end(&mut response).await.unwrap();
        assert_eq!(response.first(), Some(&21), "an alert, RFC 5246 §7.2: {response:?}");
        assert_eq!(response.get(5), Some(&2), "a fatal one: {response:?}");
    }

    /// Waits until a new connection sees this certificate.
    async fn wait_for(addr: SocketAddr, der: &[u8]) {
        let seen = async {
            while connect(addr, &[&TLS13]).await.1 != der {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), seen).await.expect("the new certificate");
    }

    #[tokio::test]
    async fn a_changed_certificate_is_reloaded_without_dropping_connections() {
        let dir = tempfile::tempdir().unwrap();
        let (chain, key) = (dir.path().join("cert.pem"), dir.path().join("key.pem"));
        let write = |cert: &TestCert| {
            std::fs::write(&chain, &cert.chain).unwrap();
            std::fs::write(&key, &cert.key).unwrap();
        };
        let (first, second, third) = (generate(), generate(), generate());
        write(&first);
        let tls = ApiTls::of_files(&chain, &key).unwrap();
        let addr = serve(&tls);
        let (mut old, seen) = connect(addr, &[&TLS13]).await;
        assert_eq!(seen, first.der);
        let polling = tokio::spawn(tls.clone().follow(Duration::from_millis(20)));
        get_root(&mut old).await;

        // Mismatched or invalid files change nothing.
        std::fs::write(&chain, &second.chain).unwrap();
        std::fs::write(&key, "junk").unwrap();
        let mut last_error = None;
        tls.clone().reload_if_changed(&mut last_error).await;
        assert!(last_error.is_some(), "the files were read and rejected");
        assert_eq!(connect(addr, &[&TLS13]).await.1, first.der);
        write(&second);
        wait_for(addr, &second.der).await;
        assert!(get_root(&mut old).await.starts_with("HTTP/1.1 200"), "the connection is kept");
        polling.abort();

        // Reload by signal, long before the next poll.
        let following = tokio::spawn(tls.follow(Duration::from_secs(3600)));
        write(&third);
        let hung_up = async {
            loop {
                // Repeat the signal, since the task may not be listening yet. The process already has a handler, so
                // this is harmless.
                tokio::time::sleep(Duration::from_millis(20)).await;
                let me = std::process::id().to_string();
                std::process::Command::new("kill").args(["-HUP", &me]).status().unwrap();
                if connect(addr, &[&TLS13]).await.1 == third.der {
                    break;
                }
            }
        };
        tokio::time::timeout(Duration::from_secs(30), hung_up).await.expect("SIGHUP reloads");
        assert!(get_root(&mut old).await.starts_with("HTTP/1.1 200"), "the connection is kept");
        following.abort();
    }

    #[test]
    fn a_key_of_another_certificate_is_refused() {
        let (a, b) = (generate(), generate());
        assert!(ApiTls::of_pem(a.chain.as_bytes(), b.key.as_bytes()).is_err());
        assert!(ApiTls::of_pem(b"", a.key.as_bytes()).is_err());
        assert!(ApiTls::of_pem(a.chain.as_bytes(), b"").is_err());
    }
}
