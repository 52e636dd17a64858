//! TCP client for DNS UPDATE.

use super::wire::{Key, NXRRSET, Record, Update, WireError, YXDOMAIN, YXRRSET};
use api::types::config::DdnsConfig;
use raft_store::Store;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Timeout of one update.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A failed DNS UPDATE.
#[derive(Debug, thiserror::Error)]
#[error("update of {zone} at {server} failed: {cause}")]
pub(crate) struct UpdateError {
    zone: String,
    server: SocketAddr,
    cause: ExchangeError,
}

/// The cause of an [`UpdateError`].
#[derive(Debug, thiserror::Error)]
enum ExchangeError {
    #[error("rejected with RCODE {0}; check that the key may update the zone")]
    Rejected(u8),
    #[error("no response within {} s", TIMEOUT.as_secs())]
    Timeout,
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Wire(#[from] WireError),
}

/// Connection to the DNS server, opened by the first update and then reused.
pub(crate) struct Server {
    address: SocketAddr,
    key: Key,
    /// Source of the time for signatures.
    store: Store,
    stream: Option<TcpStream>,
    /// Number of updates that the server refused for their name.
    skipped: u64,
}

impl Server {
    /// Returns `None` if no server or key is configured.
    pub(crate) fn of(config: &DdnsConfig, store: &Store) -> Option<Self> {
        let key = Key {
            name: config.tsig_key.clone(),
            algorithm: config.tsig_algorithm,
            secret: config.key()?,
        };
        Some(Self {
            address: config.server()?,
            key,
            store: store.clone(),
            stream: None,
            skipped: 0,
        })
    }

    pub(super) fn disconnect(&mut self) {
        self.stream = None;
    }

    /// Sends an update; returns whether its prerequisites held, so that it was applied.
    ///
    /// # Errors
    /// The server is unreachable or rejects the update.
    pub(crate) async fn update(
        &mut self,
        zone: &str,
        requires: &[Record],
        changes: &[Record],
    ) -> Result<bool, UpdateError> {
        let update = Update { zone, requires, changes };
        let cause = match tokio::time::timeout(TIMEOUT, self.exchange(&update)).await {
            Ok(Ok(0)) => return Ok(true),
            Ok(Ok(YXDOMAIN | YXRRSET | NXRRSET)) => return Ok(false),
            Ok(Ok(code)) => ExchangeError::Rejected(code),
            Ok(Err(error)) => error,
            Err(_) => ExchangeError::Timeout,
        };
        Err(UpdateError { zone: zone.to_owned(), server: self.address, cause })
    }

    /// Like [`Self::update`], but a name that the server refuses is skipped, so that it does not hold up the others.
    ///
    /// # Errors
    /// The server is unreachable, or rejects even an empty update.
    pub(super) async fn update_or_skip(
        &mut self,
        zone: &str,
        requires: &[Record],
        changes: &[Record],
    ) -> Result<bool, UpdateError> {
        let why = match self.update(zone, requires, changes).await {
            // The connection is kept only if the server has responded.
            Err(why) if self.stream.is_some() => why,
            other => return other,
        };
        // If the server accepts an empty update, it has refused the name, and not the key or the zone.
        self.update(zone, &[], &[]).await?;
        self.skipped += 1;
        // Log ever more rarely, since many clients may be affected.
        if self.skipped.is_power_of_two() {
            let skipped = self.skipped;
            tracing::warn!(
                event = "TANDEM-DDNS-SKIPPED",
                why = why.to_string(),
                skipped,
                "the DNS server refuses a client's name; skipping it"
            );
        }
        Ok(false)
    }

    async fn exchange(&mut self, update: &Update<'_>) -> Result<u8, ExchangeError> {
        // The connection is reused only after a successful exchange.
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => TcpStream::connect(self.address).await?,
        };
        let (message, mac) = self.key.sign(rand::random(), update, self.store.now().as_secs());
        stream.write_all(&message).await?;
        let mut response = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut response).await?;
        let code = self.key.code(&response, &mac)?;
        self.stream = Some(stream);
        Ok(code)
    }
}
