//! The syntax of a RouterOS export.

use super::super::invalid_line;
use crate::error::ApiError;
use crate::table::ROW_BYTES_MAX;
use encoding_rs::Encoding;
use std::collections::BTreeMap;

pub(super) type Properties = BTreeMap<String, String>;

const VERBS: [&str; 6] = ["add ", "set ", "unset ", "disable ", "enable ", "remove "];

/// A command.
pub(super) struct Item {
    pub(super) line: u64,
    pub(super) menu: &'static str,
    /// The first argument of any command but `add`, which selects the item.
    pub(super) target: Option<String>,
    pub(super) values: Properties,
}

/// Joins continued lines. Returns each command with the number of its first line.
fn commands(text: &str) -> impl Iterator<Item = (u64, String)> {
    let mut lines = (1..).zip(text.lines().map(str::trim_start));
    std::iter::from_fn(move || {
        let (number, mut line) = lines.find(|(_, line)| !line.starts_with('#'))?;
        let mut command = String::new();
        while line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1 {
            command += &line[..line.len() - 1];
            line = lines.next().map_or("", |(_, line)| line);
        }
        Some((number, command + line))
    })
}

/// Splits a command into words, and resolves quotes and escapes. `\XX` is a byte in the router's code page.
fn words(command: &str, encoding: Option<&'static Encoding>) -> Result<Vec<String>, &'static str> {
    if command.len() > ROW_BYTES_MAX {
        return Err("is too long");
    }
    let (mut words, mut word, mut has_codes, mut is_quoted) =
        (Vec::new(), Vec::new(), false, false);
    let mut bytes = command.bytes().chain([b' ']);
    let is_hex = |byte: u8| matches!(byte, b'0'..=b'9' | b'A'..=b'F');
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_quoted = !is_quoted,
            b'\\' => word.push(match bytes.next().unwrap_or(b' ') {
                b'_' => b' ',
                b'n' => b'\n',
                b'r' => b'\r',
                b't' => b'\t',
                high if is_hex(high) => {
                    has_codes = true;
                    let code = hex::decode([high, bytes.next().unwrap_or(b' ')]);
                    code.map_err(|_| "has an invalid escape")?[0]
                }
                other => other,
            }),
            b' ' if !is_quoted => {
                let bytes = std::mem::take(&mut word);
                let text = match encoding.filter(|_| std::mem::take(&mut has_codes)) {
                    Some(encoding) => encoding.decode_without_bom_handling(&bytes).0.into_owned(),
                    None => String::from_utf8(bytes).map_err(|_| {
                        "has text in the router's code page: name it, as in --encoding windows-1252"
                    })?,
                };
                words.extend(Some(text).filter(|text| !text.is_empty()));
            }
            other => word.push(other),
        }
    }
    if is_quoted { Err("has an open quote") } else { Ok(words) }
}

/// Returns the items of these menus, one by one.
pub(super) fn items(
    text: &str,
    menus: &[&'static str],
    encoding: Option<&'static Encoding>,
) -> impl Iterator<Item = Result<Item, ApiError>> {
    let mut current = None;
    commands(text).filter_map(move |(line, command)| {
        let mut command = command.as_str();
        if command.starts_with('/') {
            // A terse export has the menu on every line.
            let mut starts = command.match_indices([' ', '/']).map(|(at, _)| at + 1);
            let verb = starts.find(|at| VERBS.iter().any(|verb| command[*at..].starts_with(verb)));
            let (path, rest) = command.split_at(verb.unwrap_or(command.len()));
            let path = path.replace('/', " ");
            (current, command) =
                (menus.iter().copied().find(|menu| *menu == path.trim()), rest.trim_start());
        }
        let (menu, (verb, arguments)) = (current?, command.split_once(' ')?);
        let item = |words: Vec<String>| {
            let pairs = words.iter().filter_map(|word| word.split_once('='));
            let values = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
            Item { line, menu, target: words.first().filter(|_| verb != "add").cloned(), values }
        };
        VERBS
            .iter()
            .any(|verb| command.starts_with(verb))
            .then(|| words(arguments, encoding).map(item).map_err(|why| invalid_line(line, why)))
    })
}
