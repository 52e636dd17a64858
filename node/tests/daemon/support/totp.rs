//! A TOTP generator, in place of an authenticator app.

use model::UnixMs;

/// Returns the code for the time `now` (RFC 6238).
pub(crate) fn code_at(secret: &str, now: UnixMs) -> String {
    let secret = totp_rs::Secret::Encoded(secret.to_owned()).to_bytes().unwrap();
    let app = totp_rs::TOTP::new_unchecked(totp_rs::Algorithm::SHA1, 6, 1, 30, secret);
    app.generate(now.as_secs())
}
