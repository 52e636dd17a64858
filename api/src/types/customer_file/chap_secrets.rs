//! The `chap-secrets` file of pppd and accel-ppp: client, server, secret, address or pool, and for accel-ppp the rates.

use super::invalid_line;
use super::sheet::Sheet;
use crate::error::ApiError;

/// The titles of a line's words. accel-ppp writes its rates as download/upload in kbit/s.
const TITLES: [&str; 5] =
    ["username", "server", "password", "remote-address", "rate_down_up (kbit)"];

/// More words than a valid line has. The rest is not read.
const WORDS_MAX: usize = 32;

/// Splits a line into words, with pppd's quotes and backslashes, up to a comment. Returns `None` for an open quote.
pub(super) fn words(line: &str) -> Option<Vec<String>> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut chars = line.chars();
    while let Some(c) = chars.next().filter(|_| words.len() < WORDS_MAX) {
        match (c, quote) {
            ('\\', _) => word.get_or_insert_default().extend(chars.next()),
            (_, Some(open)) if c == open => quote = None,
            ('"' | '\'', None) => {
                word.get_or_insert_default();
                quote = Some(c);
            }
            ('#', None) if word.is_none() => break,
            (_, None) if c.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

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
    let mut sheet = Sheet::default();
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
