//! RouterOS exports: PPP secrets with their profiles, and static DHCP leases.

use super::{Record, file_error, invalid_line};
use crate::error::ApiError;
use encoding_rs::Encoding;
use std::collections::BTreeMap;

const SECRETS: &str = "ppp secret";
const PROFILES: &str = "ppp profile";
const LEASES: &str = "ip dhcp-server lease";
const QUEUES: &str = "queue simple";

/// An `add` command.
struct Item {
    line: u64,
    menu: String,
    values: BTreeMap<String, String>,
}

/// Returns whether the text has RouterOS's heading or one of the menus that hold customers.
pub(super) fn is_export(text: &str) -> bool {
    let is_menu = |line: &str| {
        let path = line.strip_prefix('/').map(|path| path.replace('/', " "));
        path.is_some_and(|path| path.starts_with(SECRETS) || path.starts_with(LEASES))
    };
    let first = text.lines().find(|line| !line.trim().is_empty()).unwrap_or_default();
    first.starts_with('#') && first.contains("by RouterOS") || text.lines().any(is_menu)
}

/// Joins continued lines. Returns each command with the number of its first line.
fn commands(text: &str) -> Vec<(u64, String)> {
    let (mut commands, mut is_continued) = (Vec::<(u64, String)>::new(), false);
    for (number, line) in (1..).zip(text.lines()) {
        let line = line.trim_start();
        let continues = line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1;
        let line = if continues { &line[..line.len() - 1] } else { line };
        match commands.last_mut() {
            Some((_, command)) if is_continued => command.push_str(line),
            _ if line.starts_with('#') => continue,
            _ => commands.push((number, line.to_owned())),
        }
        is_continued = continues;
    }
    commands
}

/// Splits a command into words, and resolves quotes and escapes. `\XX` is a byte in the router's code page.
fn words(command: &str, encoding: Option<&'static Encoding>) -> Result<Vec<String>, &'static str> {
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

/// Returns the items of the menus that matter.
fn items(text: &str, encoding: Option<&'static Encoding>) -> Result<Vec<Item>, ApiError> {
    let (mut items, mut menu) = (Vec::new(), String::new());
    for (line, command) in commands(text) {
        let mut command = command.as_str();
        if command.starts_with('/') {
            // A terse export has the menu on every line.
            let verb = [" add ", " set "].iter().filter_map(|verb| command.find(verb)).min();
            let (path, rest) = command.split_at(verb.unwrap_or(command.len()));
            (menu, command) = (path.replace('/', " ").trim().to_owned(), rest.trim_start());
        }
        let Some(arguments) = command.strip_prefix("add ") else { continue };
        if [SECRETS, PROFILES, LEASES, QUEUES].contains(&&*menu) {
            let words = words(arguments, encoding).map_err(|why| invalid_line(line, why))?;
            let pairs = words.iter().filter_map(|word| word.split_once('='));
            let values = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
            items.push(Item { line, menu: menu.clone(), values });
        }
    }
    Ok(items)
}

/// Returns the column title for a property, where its name would be ambiguous.
fn title(property: &str) -> &str {
    match property {
        "name" | "mac-address" => "username",
        "address" => "remote-address",
        "rate-limit" => "Mikrotik-Rate-Limit",
        other => other,
    }
}

pub(super) fn records(
    text: &str,
    encoding: Option<&'static Encoding>,
) -> Result<Vec<Record>, ApiError> {
    let items = items(text, encoding)?;
    let of_menu = |menu| items.iter().filter(move |item| item.menu == menu);
    let profile_rates: BTreeMap<_, _> = of_menu(PROFILES)
        .filter_map(|item| item.values.get("name").zip(item.values.get("rate-limit")))
        .collect();
    let record = |item: &Item| {
        let mut values = item.values.clone();
        // An export omits default values.
        values.entry("disabled".to_owned()).or_insert_with(|| "no".to_owned());
        let rate = values.get("profile").and_then(|profile| profile_rates.get(profile));
        values.extend(rate.map(|rate| ("profile rate-limit".to_owned(), (*rate).clone())));
        let values = values.into_iter().map(|(name, value)| (title(&name).to_owned(), value));
        Record { line: item.line, values: values.collect() }
    };
    let mut records: Vec<Record> = of_menu(SECRETS).chain(of_menu(LEASES)).map(record).collect();
    let Some(first) = records.first_mut() else {
        return Err(file_error(
            "has no PPP secrets or DHCP leases: use /ppp export show-sensitive",
        ));
    };
    // Queues are not imported. As a column that may hold a rate, they must be skipped explicitly.
    let queue_limit = of_menu(QUEUES).find_map(|item| item.values.get("max-limit"));
    first
        .values
        .extend(queue_limit.map(|limit| ("/queue simple max-limit".to_owned(), limit.clone())));
    Ok(records)
}
