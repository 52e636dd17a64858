//! Posts each subscriber event as a signed request.

use super::backfill;
use super::deliver::{Delivery, Failure, Source};
use super::store::Hook;
use crate::outbound::web_client;
use crate::subscribers::events::Reader;
use api::types::event::{EventId, Resync, SubscriberEvent};
use context::NodeContext;
use hmac::{Hmac, KeyInit as _, Mac as _};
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
}

/// The events that a stored webhook subscribes to.
pub(super) struct SubscriberEvents {
    poster: Poster,
    id: String,
    hook: Hook,
    reader: Reader,
    /// The events from before the reader's first, or the gap if no member has them.
    earlier: Option<Result<Vec<SubscriberEvent>, Resync>>,
}

impl SubscriberEvents {
    pub(super) async fn new(
        context: &NodeContext,
        poster: Poster,
        (id, hook): (String, Hook),
        seen: EventId,
    ) -> Self {
        let (reader, gap) = Reader::new(&context.store, seen);
        let earlier = match gap {
            Some(gap) => Some(backfill::fetch(context, seen, gap.from.revision).await.ok_or(gap)),
            None => None,
        };
        Self { poster, id, hook, reader, earlier }
    }
}

impl Source for SubscriberEvents {
    async fn next(&mut self) -> Result<Vec<Delivery>, Resync> {
        let events = match self.earlier.take() {
            Some(earlier) => earlier?,
            None => self.reader.next().await?,
        };
        let delivery = |event: SubscriberEvent| Delivery {
            id: event.id,
            body: serde_json::to_vec(&event).unwrap_or_default(),
            event: Some(event),
        };
        let wanted = events.into_iter().filter(|event| self.hook.events.contains(&event.event));
        Ok(wanted.map(delivery).collect())
    }

    fn position(&self) -> EventId {
        self.reader.position()
    }

    async fn post(&self, delivery: &Delivery) -> Result<(), Failure> {
        let signature = hex::encode(sign(self.hook.secret.expose(), &delivery.body));
        let request = self
            .poster
            .0
            .post(&self.hook.url)
            .header("Content-Type", "application/json")
            .header(
                "X-Tandem-Event",
                delivery.event.as_ref().map_or("", |event| event.event.label()),
            )
            .header("X-Tandem-Delivery", format!("{}:{}", self.id, delivery.id))
            .header("X-Tandem-Signature", format!("sha256={signature}"))
            .body(delivery.body.clone());
        let response = request.send().await;
        let status = response.map_err(|e| Failure::Unavailable(causes(&e.without_url())))?.status();
        if status.is_success() { Ok(()) } else { Err(Failure::of_status(status)) }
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
