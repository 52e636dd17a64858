//! The name server that takes updates.

use super::wire::{Key, NXRRSET, Record, Update, YXDOMAIN, YXRRSET};
use api::types::config::DdnsConfig;
use raft_store::Store;
use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// How long it may take for one update.
const PATIENCE: Duration = Duration::from_secs(5);

/// One connection for several updates; it is made at the first one.
pub(super) struct Server {
    address: SocketAddr,
    key: Key,
    /// For the time of signatures.
    store: Store,
    stream: Option<TcpStream>,
}

impl Server {
    /// `None` while the configuration names none.
    pub(super) fn of(config: &DdnsConfig, store: &Store) -> Option<Self> {
        let (name, algorithm) = (config.tsig_key.clone(), config.tsig_algorithm);
        let key = Key { name, algorithm, secret: config.key()? };
        Some(Self { address: config.server()?, key, store: store.clone(), stream: None })
    }

    pub(super) fn hang_up(&mut self) {
        self.stream = None;
    }

    /// Returns whether the prerequisites held, so that the changes are made.
    ///
    /// # Errors
    /// Why the server did not look at them, for people.
    pub(super) async fn update(
        &mut self,
        zone: &str,
        requires: &[Record],
        changes: &[Record],
    ) -> Result<bool, String> {
        let update = Update { zone, requires, changes };
        let why = match tokio::time::timeout(PATIENCE, self.exchange(&update)).await {
            Ok(Ok(0)) => return Ok(true),
            Ok(Ok(YXDOMAIN | YXRRSET | NXRRSET)) => return Ok(false),
            Ok(Ok(code)) => format!("it refuses (code {code}): may this key change the zone?"),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("it does not answer within {} s", PATIENCE.as_secs()),
        };
        Err(format!("{} takes no update of {zone}: {why}", self.address))
    }

    async fn exchange(&mut self, update: &Update<'_>) -> Result<u8, Box<dyn Error + Send + Sync>> {
        // It is kept only when all went well.
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => TcpStream::connect(self.address).await?,
        };
        let (message, mac) = self.key.sign(rand::random(), update, self.store.now().as_secs());
        stream.write_all(&message).await?;
        let mut answer = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut answer).await?;
        let code = self.key.code(&answer, &mac)?;
        self.stream = Some(stream);
        Ok(code)
    }
}
