//! Fake RADIUS server that sends responses with the wrong secret, or too late.

use super::SECRET;
use anyhow::{Context as _, Result};
use model::Secret;
use radius::server::Received;
use radius::{Attributes, Code, PACKET_OCTETS_MAX};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::task::JoinHandle;

/// Timeout for an Access-Request to arrive.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Binds the server's authentication and accounting ports until dropped.
pub(super) struct FakeServer {
    logins: UdpSocket,
    records: JoinHandle<()>,
}

impl Drop for FakeServer {
    fn drop(&mut self) {
        self.records.abort();
    }
}

/// An Access-Request that has not been answered.
pub(super) struct Held {
    request: Received,
    from: SocketAddr,
}

impl FakeServer {
    /// Starts acknowledging every accounting request, signed with the wrong secret.
    ///
    /// # Errors
    /// Fails if the ports are still in use.
    pub(super) async fn start() -> Result<Self> {
        let logins = UdpSocket::bind("10.255.0.254:1812")
            .await
            .context("cannot bind the authentication port")?;
        let records = UdpSocket::bind("10.255.0.254:1813")
            .await
            .context("cannot bind the accounting port")?;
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

    /// Receives an Access-Request without answering it.
    ///
    /// # Errors
    /// Fails on timeout.
    pub(super) async fn hold(&self) -> Result<Held> {
        let mut octets = vec![0; PACKET_OCTETS_MAX];
        let heard = tokio::time::timeout(TIMEOUT, self.logins.recv_from(&mut octets)).await;
        let (len, from) = heard.context("no Access-Request arrived")??;
        Ok(Held { request: Received::open(&octets[..len], &Secret::new(SECRET))?, from })
    }

    /// Sends a valid Access-Accept for `held`.
    ///
    /// # Errors
    /// Fails if the response cannot be sent.
    pub(super) async fn answer(&self, held: &Held) -> Result<()> {
        let secret = Secret::new(SECRET);
        let answer = held.request.answer(Code::AccessAccept, &Attributes::default(), &secret)?;
        self.logins.send_to(&answer, held.from).await?;
        Ok(())
    }
}
