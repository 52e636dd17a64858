//! Somebody who stands where the server was and does not know its secret, or answers too late.

use super::SECRET;
use anyhow::{Context as _, Result};
use model::Secret;
use radius::server::Received;
use radius::{Attributes, Code, PACKET_OCTETS_MAX};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::task::JoinHandle;

/// How long a question may take to come.
const PATIENCE: Duration = Duration::from_secs(10);

/// Takes both ports of the server. Dropping it frees them.
pub(super) struct Forger {
    logins: UdpSocket,
    records: JoinHandle<()>,
}

impl Drop for Forger {
    fn drop(&mut self) {
        self.records.abort();
    }
}

/// A login that waits for its answer.
pub(super) struct Held {
    request: Received,
    from: SocketAddr,
}

impl Forger {
    /// Acknowledges every accounting record, under a secret of its own.
    ///
    /// # Errors
    /// When the server still has its ports.
    pub(super) async fn start() -> Result<Self> {
        let logins = UdpSocket::bind("10.255.0.254:1812").await.context("the port for logins")?;
        let records = UdpSocket::bind("10.255.0.254:1813").await.context("the port for records")?;
        let records = tokio::spawn(async move {
            let (right, wrong) = (Secret::new(SECRET), Secret::new("not the shared secret"));
            let mut octets = vec![0; PACKET_OCTETS_MAX];
            while let Ok((len, from)) = records.recv_from(&mut octets).await {
                let Ok(request) = Received::open(&octets[..len], &right) else { continue };
                let answer =
                    request.answer(Code::AccountingResponse, &Attributes::default(), &wrong);
                if let Ok(answer) = answer {
                    let _ = records.send_to(&answer, from).await;
                }
            }
        });
        Ok(Self { logins, records })
    }

    /// Waits for a login and does not answer it yet.
    ///
    /// # Errors
    /// When none comes.
    pub(super) async fn hold(&self) -> Result<Held> {
        let mut octets = vec![0; PACKET_OCTETS_MAX];
        let heard = tokio::time::timeout(PATIENCE, self.logins.recv_from(&mut octets)).await;
        let (len, from) = heard.context("no login was asked for")??;
        Ok(Held { request: Received::open(&octets[..len], &Secret::new(SECRET))?, from })
    }

    /// Lets the subscriber in, as the server would have.
    ///
    /// # Errors
    /// When the answer cannot be sent.
    pub(super) async fn answer(&self, held: &Held) -> Result<()> {
        let secret = Secret::new(SECRET);
        let answer = held.request.answer(Code::AccessAccept, &Attributes::default(), &secret)?;
        self.logins.send_to(&answer, held.from).await?;
        Ok(())
    }
}
