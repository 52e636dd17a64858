//! The `chap-secrets` file of pppd and accel-ppp: client, server, secret, address or pool, and for accel-ppp the rates.

use super::sheet::Sheet;
use super::{Field, invalid_line};
use crate::syntax::words;
use api::ApiError;

/// The titles of a line's words. accel-ppp writes its rates as download/upload in kbit/s.
const TITLES: [&str; 5] =
    ["username", "server", "password", "remote-address", "rate_down_up (kbit)"];

/// Returns whether the text has pppd's heading, or starts with a secret for any server.
pub(super) fn is_secrets_file(text: &str) -> bool {
    let is_heading = |line: &str| {
        line.trim_start_matches('#').split_whitespace().take(3).eq(["client", "server", "secret"])
    };
    let mut comments = text.lines().take_while(|line| line.is_empty() || line.starts_with('#'));
    let first = text.lines().filter_map(words).find(|words| !words.is_empty());
    comments.any(is_heading) || first.is_some_and(|words| words.len() >= 3 && words[1] == "*")
}

pub(super) fn sheet(text: &str) -> Result<Sheet, ApiError> {
    let mut sheet = Sheet::implying(&[Field::RateDownUp, Field::Address, Field::Pool]);
    for (line, text) in (1..).zip(text.lines()) {
        let words = words(text).ok_or_else(|| invalid_line(line, "has an open quote"))?;
        if words.is_empty() {
            continue;
        }
        if !(3..=TITLES.len()).contains(&words.len()) {
            return Err(invalid_line(
                line,
                "must have a client, a server, a secret, and optionally an address and rates",
            ));
        }
        if words[2].starts_with("@/") {
            return Err(invalid_line(
                line,
                "takes its secret from another file: write the secret itself",
            ));
        }
        sheet.push(line, TITLES.into_iter().zip(words))?;
    }
    Ok(sheet)
}
