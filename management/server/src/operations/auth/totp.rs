//! 2FA with time-based one-time passwords (RFC 6238) and recovery codes.

use api::ApiError;
use api::text::url_encode;
use context::clock;
use management::errors::internal;
use management::service::Api;
use model::{Secret, Totp, UnixMs};
use sha2::{Digest as _, Sha256};
use totp_rs::{Algorithm, Builder, Secret as Key};

/// TOTP time step.
const STEP_S: u64 = 30;
/// Number of steps before and after the current one that are accepted, to allow for clock skew (RFC 6238 §5.2).
const SKEW_STEPS: u64 = 1;
/// Number of recovery codes per enrollment.
const RECOVERY_CODES: usize = 8;

/// A new 2FA enrollment, with the secrets that are shown only to its user.
pub(super) struct Enrollment {
    pub(super) totp: Totp,
    pub(super) secret: Secret,
    pub(super) uri: Secret,
    pub(super) recovery_codes: Vec<Secret>,
}

/// Returns the code of a time step.
fn code_of(secret: &Secret, step: u64) -> Result<String, ApiError> {
    let key = Key::try_from_base32(secret.expose()).map_err(internal)?;
    let builder = Builder::new()
        .with_algorithm(Algorithm::SHA1)
        .with_digits(6)
        .with_step_duration(STEP_S)
        .with_secret(key);
    let engine = builder.build().map_err(internal)?;
    Ok(engine.generate(step * STEP_S).to_string())
}

fn digest(code: &str) -> Secret {
    Secret::new(hex::encode(Sha256::digest(code.to_ascii_lowercase())))
}

/// Creates an enrollment from 20 random bytes for the key (RFC 4226 §4) and 64 for the recovery codes.
pub(super) fn new(username: &str, issuer: &str, key: [u8; 20], codes: [u8; 64]) -> Enrollment {
    let secret = Secret::new(Key::new_stack(key).to_base32());
    let codes = codes.as_chunks::<8>().0.iter().take(RECOVERY_CODES);
    let recovery_codes: Vec<_> = codes.map(|code| Secret::new(hex::encode(code))).collect();
    let issuer = url_encode(issuer);
    let username = url_encode(username);
    let uri = format!(
        "otpauth://totp/{issuer}:{username}?secret={}&issuer={issuer}&algorithm=SHA1&digits=6&period={STEP_S}",
        secret.expose()
    );
    let recovery = recovery_codes.iter().map(|code| digest(code.expose())).collect();
    let totp = Totp { secret: secret.clone(), active: false, last_step: 0, recovery };
    Enrollment { totp, secret, uri: Secret::new(uri), recovery_codes }
}

/// Returns the times against which codes are checked: this node's clock and the cluster time.
pub(super) fn clocks(api: &Api) -> [UnixMs; 2] {
    [clock::wall(), api.now()]
}

/// Verifies a code; returns the updated state, in which that code cannot be used again.
///
/// The user's authenticator has the real time, while the cluster time or a node's clock may be weeks off. A code is
/// therefore accepted if it matches any of `clocks`.
///
/// # Errors
/// [`ApiError::BadCode`].
pub(super) fn accept(totp: &Totp, code: &str, clocks: &[UnixMs]) -> Result<Totp, ApiError> {
    let code = code.trim();
    if code.len() == 6 {
        for now in clocks {
            let current = now.as_secs() / STEP_S;
            for step in current.saturating_sub(SKEW_STEPS)..=current.saturating_add(SKEW_STEPS) {
                // Each code is valid once, so the steps up to the last accepted one are used up.
                if step <= totp.last_step {
                    continue;
                }
                // Comparing digests does not reveal by its timing how many digits are right.
                if digest(&code_of(&totp.secret, step)?) == digest(code) {
                    return Ok(Totp { last_step: step, ..totp.clone() });
                }
            }
        }
        return Err(ApiError::BadCode);
    }
    // Any other length is a recovery code, which cannot complete the setup of 2FA.
    let code = digest(code);
    if !totp.active || !totp.recovery.contains(&code) {
        return Err(ApiError::BadCode);
    }
    let recovery = totp.recovery.iter().filter(|remaining| **remaining != code).cloned().collect();
    Ok(Totp { recovery, ..totp.clone() })
}

#[cfg(test)]
pub(super) fn code_at(secret: &str, now: UnixMs) -> String {
    code_of(&Secret::new(secret), now.as_secs() / STEP_S).unwrap()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn factor() -> Enrollment {
        new("ann b", "bng:south", *b"12345678901234567890", [7; 64])
    }

    #[test]
    fn codes_match_the_rfc_6238_test_vectors() {
        // RFC 6238, appendix B, the last six digits.
        let secret = factor().secret;
        for (at_s, want) in [
            (59, "287082"),
            (1_111_111_109, "081804"),
            (1_111_111_111, "050471"),
            (1_234_567_890, "005924"),
            (2_000_000_000, "279037"),
        ] {
            assert_eq!(code_at(secret.expose(), UnixMs(at_s * 1000)), want, "{at_s}");
        }
    }

    #[test]
    fn a_code_is_valid_once_within_its_window() {
        let at = |s: u64| UnixMs(s * 1000);
        let factor = factor().totp;
        let code = code_at(factor.secret.expose(), at(3000));
        for (now_s, good) in
            [(2969, false), (2970, true), (3000, true), (3059, true), (3060, false)]
        {
            assert_eq!(accept(&factor, &code, &[at(now_s)]).is_ok(), good, "{now_s}");
        }
        let used = accept(&factor, &code, &[at(3000)]).unwrap();
        assert_eq!(accept(&used, &code, &[at(3001)]), Err(ApiError::BadCode));
        let before = code_at(factor.secret.expose(), at(2970));
        assert_eq!(accept(&used, &before, &[at(3001)]), Err(ApiError::BadCode), "an older step");
        let next = code_at(factor.secret.expose(), at(3030));
        assert!(accept(&used, &next, &[at(3001)]).is_ok());
        // The cluster's time is off by weeks, and the node's clock is right.
        assert!(accept(&used, &next, &[at(2_000_000), at(3001)]).is_ok());
        assert!(accept(&used, &next, &[at(2_000_000)]).is_err());
        for wrong in ["", "00000", "0000000", "abcdef", "      "] {
            assert!(accept(&used, wrong, &[at(3001)]).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn a_recovery_code_is_valid_once_and_only_with_2fa_enabled() {
        let Enrollment { totp, recovery_codes, .. } =
            new("ann", "t", [1; 20], std::array::from_fn(|i| u8::try_from(i).unwrap()));
        assert_eq!(recovery_codes.len(), RECOVERY_CODES);
        let code = recovery_codes[3].expose().to_uppercase();
        assert_eq!(accept(&totp, &code, &[UnixMs(0)]), Err(ApiError::BadCode));
        let active = Totp { active: true, ..totp };
        let remaining = accept(&active, &code, &[UnixMs(0)]).unwrap();
        assert_eq!(remaining.recovery.len(), RECOVERY_CODES - 1);
        assert_eq!(accept(&remaining, &code, &[UnixMs(0)]), Err(ApiError::BadCode));
        assert!(accept(&remaining, recovery_codes[4].expose(), &[UnixMs(0)]).is_ok());
    }

    #[test]
    fn the_provisioning_uri_has_the_otpauth_format() {
        let want = "otpauth://totp/bng%3Asouth:ann%20b?secret=GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ&issuer=bng%3Asouth&algorithm=SHA1&digits=6&period=30";
        assert_eq!(factor().uri.expose(), want);
    }
}
