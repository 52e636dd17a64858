//! FreeRADIUS's `users` file: a name with its check items, and the reply items on indented lines.

use super::sheet::Sheet;
use super::{Field, invalid_line, radcheck};
use crate::table::COLUMNS_MAX;
use api::ApiError;

const OPERATOR_SIGNS: [char; 8] = [':', '=', '+', '!', '<', '>', '~', '*'];
/// The title under which the entries for all users are reported.
const DEFAULTS: &str = "/DEFAULT entries";

type Items = Vec<(String, String)>;

/// Splits off a word or a quoted string.
fn word(text: &str) -> Option<(String, &str)> {
    let text = text.trim_start();
    let Some(quote) = text.chars().next().filter(|c| matches!(c, '"' | '\'')) else {
        let (word, rest) = text.split_at(text.find([' ', '\t', ',']).unwrap_or(text.len()));
        return if word.is_empty() { None } else { Some((word.to_owned(), rest)) };
    };
    let mut word = String::new();
    let mut chars = text[1..].chars();
    loop {
        match chars.next()? {
            '\\' => word.push(chars.next().filter(|c| [quote, '\\'].contains(c))?),
            c if c == quote => return Some((word, chars.as_str())),
            c => word.push(c),
        }
    }
}

/// Adds a line's items; `None` if it is malformed.
fn read_items(mut text: &str, items: &mut Items) -> Option<()> {
    loop {
        text = text.trim_start_matches([' ', '\t', ',']);
        if text.is_empty() || text.starts_with('#') {
            return Some(());
        }
        let (name, rest) = text.split_at(text.find(['=', '<', '>', '!'])?);
        let name = name.trim_end_matches([':', '+']).trim_end();
        let (value, rest) = word(rest.trim_start_matches(OPERATOR_SIGNS))?;
        if name.is_empty() || name.contains([' ', '\t', ',']) || items.len() == COLUMNS_MAX {
            return None;
        }
        items.push((radcheck::title(name, &value).to_owned(), value));
        text = rest;
    }
}

fn lines(text: &str) -> impl Iterator<Item = (u64, &str)> {
    let has_text = |line: &str| !line.is_empty() && !line.starts_with('#');
    (1..).zip(text.lines()).filter(move |(_, line)| has_text(line.trim_start()))
}

/// Returns whether the text starts with a name and a RADIUS attribute.
pub(super) fn is_users_file(text: &str) -> bool {
    let Some((_, rest)) = lines(text).next().and_then(|(_, line)| word(line)) else { return false };
    let mut items = Items::new();
    rest.starts_with([' ', '\t'])
        && read_items(rest, &mut items).is_some()
        && rest.split_once('=').is_some_and(|(name, _)| name.contains('-'))
}

pub(super) fn sheet(text: &str) -> Result<Sheet, ApiError> {
    let malformed = |line| invalid_line(line, "is not a list of ATTRIBUTE = \"VALUE\"");
    let is_default = |line: &str| line.split([' ', '\t']).next() == Some("DEFAULT");
    let mut defaults = lines(text).find(|(_, line)| is_default(line)).map(|(line, _)| line);
    let mut sheet =
        Sheet::implying(&[Field::RateUpDown, Field::Address, Field::Pool, Field::Routes]);
    let mut lines = lines(text).peekable();
    while let Some((first, text)) = lines.next() {
        let replies =
            std::iter::from_fn(|| lines.next_if(|(_, text)| text.starts_with([' ', '\t'])));
        if is_default(text) {
            replies.for_each(drop);
            continue;
        }
        let (name, checks) = word(text).ok_or_else(|| malformed(first))?;
        if name == "$INCLUDE" {
            return Err(invalid_line(first, "includes another file: import that by itself"));
        }
        let mut items = vec![("username".to_owned(), name)];
        for (line, text) in [(first, checks)].into_iter().chain(replies) {
            read_items(text, &mut items).ok_or_else(|| malformed(line))?;
        }
        // The DEFAULT entries become a column of the first user, which the operator must skip explicitly.
        if let Some(line) = defaults.take() {
            items.push((DEFAULTS.to_owned(), format!("line {line}")));
        }
        sheet.push(first, items)?;
    }
    Ok(sheet)
}
