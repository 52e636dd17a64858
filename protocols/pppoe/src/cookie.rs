//! Stateless AC-Cookies: a timestamp and an HMAC over the host's attachment.

use crate::ServerConfig;
use hmac::{Hmac, KeyInit as _, Mac};
use model::{Attachment, UnixMs};
use sha2::Sha256;
use std::time::Duration;

/// Time of issue (8 octets) and truncated HMAC (16 octets).
pub(crate) const COOKIE_OCTETS: usize = 24;
const TIME_OCTETS: usize = 8;

/// Allowed wall-clock skew between nodes. After a failover, the previous node's cookies may appear older than they are,
/// or dated in the future.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(2);

/// Domain separation from other uses of the key.
const DOMAIN: &[u8] = b"pppoe ac-cookie v1";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CookieCheck {
    Valid,
    /// Valid for this attachment, but outside its validity period.
    Stale,
    Forged,
}

/// Returns the AC-Cookie for a PADO. RFC 2516 §5.2, appendix A.
///
/// It binds the PADR to the attachment without keeping state, so only a host that receives frames at its claimed
/// address can open a session.
pub(crate) fn make(cfg: &ServerConfig, from: Attachment, wall: UnixMs) -> [u8; COOKIE_OCTETS] {
    let mut cookie = [0; COOKIE_OCTETS];
    let time = wall.0.to_be_bytes();
    let tag = keyed(cfg, from, time).finalize().into_bytes();
    cookie[..TIME_OCTETS].copy_from_slice(&time);
    cookie[TIME_OCTETS..].copy_from_slice(&tag[..COOKIE_OCTETS - TIME_OCTETS]);
    cookie
}

/// Returns a cookie's timestamp without verifying it.
pub(crate) fn issued_at(cookie: &[u8]) -> Option<UnixMs> {
    cookie.first_chunk::<TIME_OCTETS>().map(|time| UnixMs(u64::from_be_bytes(*time)))
}

/// Verifies that `cookie` was issued for `from` and has not expired. The HMAC is compared in constant time.
pub(crate) fn check(
    cfg: &ServerConfig,
    from: Attachment,
    wall: UnixMs,
    cookie: &[u8],
) -> CookieCheck {
    let Ok(cookie) = <[u8; COOKIE_OCTETS]>::try_from(cookie) else { return CookieCheck::Forged };
    let (time, tag) = cookie.split_first_chunk::<TIME_OCTETS>().expect("24 octets hold 8");
    if keyed(cfg, from, *time).verify_truncated_left(tag).is_err() {
        return CookieCheck::Forged;
    }
    let made = u64::from_be_bytes(*time);
    let early = Duration::from_millis(made.saturating_sub(wall.0));
    let age = Duration::from_millis(wall.0.saturating_sub(made));
    if early <= CLOCK_SKEW_MAX && age <= cfg.cookie_lifetime.saturating_add(CLOCK_SKEW_MAX) {
        CookieCheck::Valid
    } else {
        CookieCheck::Stale
    }
}

fn keyed(cfg: &ServerConfig, from: Attachment, time: [u8; TIME_OCTETS]) -> Hmac<Sha256> {
    let mut mac = Hmac::<Sha256>::new_from_slice(&cfg.cookie_key).expect("HMAC takes any key");
    mac.update(DOMAIN);
    mac.update(&time);
    mac.update(&from.port.0.to_be_bytes());
    mac.update(&from.vlans.outer.to_be_bytes());
    mac.update(&from.vlans.inner.to_be_bytes());
    mac.update(&from.mac.0);
    mac
}
