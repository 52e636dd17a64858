//! Text that people type, read, search for, put into a URL or open in a spreadsheet.

pub use status::{duration, unusable};

use crate::types::problem::Problem;
use model::UnixMs;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Trims a cell and removes the apostrophe that [`safe_cell`] puts before a formula.
#[must_use]
pub fn unescape_cell(cell: &str) -> &str {
    let cell = cell.trim();
    let escaped = cell.strip_prefix('\'').filter(|rest| is_formula(rest));
    escaped.unwrap_or(cell)
}

fn is_formula(cell: &str) -> bool {
    cell.starts_with(['=', '+', '-', '@', '\t', '\r'])
}

/// Escapes a cell so that a spreadsheet does not evaluate it as a formula.
#[must_use]
pub fn safe_cell(text: &str) -> String {
    let is_number = text.parse::<f64>().is_ok();
    if is_formula(text) && !is_number { format!("'{text}") } else { text.to_owned() }
}

/// Returns text in lower case and without the accents of Western European languages.
#[must_use]
pub fn fold_letters(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    text.to_lowercase().replace('ß', "ss").chars().filter_map(without_accent).collect()
}

/// Returns a lower-case letter without its accent, or `None` for a character that is only an accent.
fn without_accent(letter: char) -> Option<char> {
    match letter {
        'à'..='å' => Some('a'),
        'ç' => Some('c'),
        'è'..='ë' => Some('e'),
        'ì'..='ï' => Some('i'),
        'ñ' => Some('n'),
        'ò'..='ö' | 'ø' => Some('o'),
        'ù'..='ü' => Some('u'),
        'ý' | 'ÿ' => Some('y'),
        'ё' => Some('е'),
        // Combining accents.
        '\u{300}'..='\u{36f}' => None,
        other => Some(other),
    }
}

/// Normalises a column title so that `Rate down`, `rate_down` and `RATE-DOWN` are equal.
#[must_use]
pub fn title_key(title: &str) -> String {
    let mut key = fold_letters(title);
    key.retain(char::is_alphanumeric);
    key
}

/// Percent-encodes a path segment or query value: everything except the unreserved characters of RFC 3986 §2.3.
#[must_use]
pub fn url_encode(text: &str) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Says whom a problem affects and how much time is left; `None` if neither applies.
#[must_use]
pub fn impact(problem: &Problem, now: UnixMs) -> Option<String> {
    let mut sentences = Vec::new();
    if let Some(subscribers) = problem.affects.describe() {
        sentences.push(format!("Affects {subscribers}."));
    }
    if let Some(end_s) = problem.runs_out_at {
        sentences.push(match end_s.saturating_sub(now.as_secs()) {
            0 => "No time is left.".to_owned(),
            left_s => format!("Time left: {}.", duration(left_s)),
        });
    }
    if sentences.is_empty() { None } else { Some(sentences.join(" ")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_its_largest_unit() {
        assert_eq!(
            [1, 59, 60, 7200, 259_200].map(duration),
            ["1 second", "59 seconds", "1 minute", "2 hours", "3 days"]
        );
    }

    #[test]
    fn formula_escaping_round_trips() {
        for text in ["=1+1", "+1 555 0100", "-x", "@cmd", "it's", "-5", "'quoted'"] {
            let safe = safe_cell(text);
            assert!(!is_formula(&safe) || safe == "-5", "{safe}");
            assert_eq!(unescape_cell(&safe), text);
        }
    }
}
