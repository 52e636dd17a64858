//! PRNG seeded with the random octets of each request.

use crate::authenticator::hmac_md5;
use crate::wire::Authenticator;

/// A PRNG seeded with the random octets that accompany each request. Failover to another server needs a new Request
/// Authenticator, but the timer event that triggers it carries no randomness.
///
/// Outputs are HMACs under a key that is never sent, so observed values do not reveal others.
#[derive(Clone, Default)]
pub(crate) struct Random {
    key: Authenticator,
    drawn: u64,
}

impl Random {
    pub(crate) fn mix(&mut self, random: &Authenticator) {
        self.key = hmac_md5(&self.key, &[b"key", random]).into_bytes().into();
    }

    pub(crate) fn draw(&mut self) -> Authenticator {
        self.drawn += 1;
        hmac_md5(&self.key, &[b"value", &self.drawn.to_be_bytes()]).into_bytes().into()
    }
}
