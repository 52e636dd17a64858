//! A TOTP generator, in place of an authenticator app.

use model::UnixMs;

/// Returns the code for the time `now` (RFC 6238).
pub(crate) fn code_at(secret: &str, now: UnixMs) -> String {
    let secret = totp_rs::Secret::try_from_base32(secret).unwrap();
    let app = totp_rs::Builder::new().with_secret(secret).build().unwrap();
    app.generate(now.as_secs()).to_string()
}
