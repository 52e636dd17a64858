//! Delivers one event as a signed HTTP POST.

use super::store::{Hook, truncate};
use crate::outbound::web_client;
use api::types::event::SubscriberEvent;
use hmac::{Hmac, Mac as _};
use sha2::Sha256;
use std::time::Duration;

/// Timeout of a delivery.
const POST_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Posts events; cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Poster(reqwest::Client);

impl Poster {
    /// Creates the HTTP client.
    ///
    /// # Errors
    /// Fails if TLS cannot be initialized.
    pub(super) fn new() -> Result<Self, reqwest::Error> {
        web_client(POST_TIMEOUT, CONNECT_TIMEOUT).map(Self)
    }

    /// Posts one event.
    ///
    /// # Errors
    /// A message for the operator if the receiver did not accept it.
    pub(super) async fn post(
        &self,
        id: &str,
        hook: &Hook,
        event: &SubscriberEvent,
    ) -> Result<(), String> {
        let body = serde_json::to_vec(event).map_err(|e| e.to_string())?;
        let signature = format!("sha256={}", hex::encode(sign(hook.secret.expose(), &body)));
        let request = self
            .0
            .post(&hook.url)
            .header("Content-Type", "application/json")
            .header("X-Tandem-Event", event.event.label())
            .header("X-Tandem-Delivery", format!("{id}:{}", event.id))
            .header("X-Tandem-Signature", signature)
            .body(body);
        let response = request.send().await.map_err(|e| truncate(&causes(&e.without_url())))?;
        let status = response.status();
        if status.is_success() { Ok(()) } else { Err(format!("returned {status}")) }
    }
}

fn causes(error: &reqwest::Error) -> String {
    let mut text = error.to_string();
    let mut cause = std::error::Error::source(error);
    while let Some(inner) = cause {
        text.push_str(": ");
        text.push_str(&inner.to_string());
        cause = inner.source();
    }
    text
}

/// HMAC-SHA256 (RFC 2104) of the body.
fn sign(secret: &str, body: &[u8]) -> Vec<u8> {
    let mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes());
    // HMAC takes keys of any length.
    mac.map(|mac| mac.chain_update(body).finalize().into_bytes().to_vec()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::sign;

    #[test]
    fn the_signature_is_that_of_rfc_4231_case_2() {
        let want = "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843";
        assert_eq!(hex::encode(sign("Jefe", b"what do ya want for nothing?")), want);
    }
}
