//! The syntax of a RouterOS export.

pub(crate) mod printed;

use super::invalid_line;
use crate::table::ROW_BYTES_MAX;
use api::ApiError;
use encoding_rs::Encoding;
use std::collections::BTreeMap;
use std::rc::Rc;

pub(crate) type Properties = BTreeMap<String, String>;

pub(crate) const SECRETS: &str = "ppp secret";
pub(crate) const PROFILES: &str = "ppp profile";
pub(crate) const PPPOE_SERVERS: &str = "interface pppoe-server server";
pub(crate) const LEASES: &str = "ip dhcp-server lease";
pub(crate) const LISTS: &str = "ip firewall address-list";
pub(crate) const FILTER: &str = "ip firewall filter";
pub(crate) const RAW: &str = "ip firewall raw";
pub(crate) const DEFAULT_PROFILE: &str = "default";

/// More than any menu's path. It bounds the time for each command.
const MENU_BYTES_MAX: usize = 100;
const VERBS: [&str; 6] = ["add ", "set ", "unset ", "disable ", "enable ", "remove "];

/// A command whose arguments are not parsed yet.
pub(crate) struct Command {
    pub(crate) line: u64,
    /// The words of the menu's path, such as `ppp secret`.
    pub(crate) menu: Rc<str>,
    text: String,
}

/// A command with its arguments.
pub(crate) struct Item {
    pub(crate) line: u64,
    pub(crate) menu: &'static str,
    /// The first argument of any command but `add`, which selects the item.
    pub(crate) target: Option<String>,
    pub(crate) values: Properties,
}

impl Item {
    /// Returns the built-in PPP profile that the command changes. An export names those by their IDs.
    pub(crate) fn built_in_profile(&self) -> Option<&str> {
        match self.target.as_deref()? {
            "[" if self.values.contains_key("name") => None,
            "*0" | "0" | "[" => Some(DEFAULT_PROFILE),
            "*FFFFFFFE" | "1" => Some("default-encryption"),
            name => Some(name),
        }
    }
}

/// Joins continued lines. Returns each command with the number of its first line.
fn joined_lines(text: &str) -> impl Iterator<Item = (u64, String)> {
    let mut lines = (1..).zip(text.lines().map(str::trim));
    std::iter::from_fn(move || {
        let (number, mut line) = lines.find(|(_, line)| !line.starts_with('#'))?;
        let mut command = String::new();
        // A backslash at the end continues the line, unless it is escaped itself.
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
    let mut words = Vec::new();
    let mut word = Vec::new();
    let mut has_codes = false;
    let mut is_quoted = false;
    // The added space ends the last word.
    let mut bytes = command.bytes().chain(*b" ");
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_quoted = !is_quoted,
            b'#' if !is_quoted && word.is_empty() => break,
            b'\\' => word.push(match bytes.next().unwrap_or(b' ') {
                b'_' => b' ',
                b'n' => b'\n',
                b'r' => b'\r',
                b't' => b'\t',
                high @ (b'0'..=b'9' | b'A'..=b'F') => {
                    has_codes = true;
                    let code = hex::decode([high, bytes.next().unwrap_or(b' ')]);
                    code.map_err(|_| "has an invalid escape")?[0]
                }
                other => other,
            }),
            b' ' if !is_quoted => {
                let bytes = std::mem::take(&mut word);
                // Only escaped bytes are in the router's code page. Other text has been decoded with the file.
                let text = match encoding {
                    Some(encoding) if has_codes => {
                        encoding.decode_without_bom_handling(&bytes).0.into_owned()
                    }
                    Some(_) | None => String::from_utf8(bytes).map_err(|_| {
                        "has text in the router's code page: name it, as in --encoding windows-1252"
                    })?,
                };
                has_codes = false;
                if !text.is_empty() {
                    words.push(text);
                }
            }
            other => word.push(other),
        }
    }
    if is_quoted { Err("has an open quote") } else { Ok(words) }
}

/// Returns the commands, each with the menu that it is in.
pub(crate) fn commands(text: &str) -> impl Iterator<Item = Command> {
    let mut menu = Rc::<str>::from("");
    joined_lines(text).filter_map(move |(line, mut text)| {
        if text.starts_with('/') {
            // A terse export has the menu on every line.
            let mut starts = text.match_indices([' ', '/']).map(|(at, _)| at + 1);
            let verb = starts.find(|at| VERBS.iter().any(|verb| text[*at..].starts_with(verb)));
            let rest = text.split_off(verb.unwrap_or(text.len()));
            text.truncate(text.floor_char_boundary(MENU_BYTES_MAX));
            menu = text.split('#').next().unwrap_or_default().replace('/', " ").trim().into();
            text = rest;
        }
        if text.trim().is_empty() {
            return None;
        }
        Some(Command { line, menu: Rc::clone(&menu), text })
    })
}

impl Command {
    /// Parses the command, if it changes one of these menus.
    pub(crate) fn item(
        &self,
        menus: &[&'static str],
        encoding: Option<&'static Encoding>,
    ) -> Option<Result<Item, ApiError>> {
        let menu = *menus.iter().find(|menu| **menu == &*self.menu)?;
        let verb = *VERBS.iter().find(|verb| self.text.starts_with(**verb))?;
        let words = match words(&self.text[verb.len()..], encoding) {
            Ok(words) => words,
            Err(why) => return Some(Err(invalid_line(self.line, why))),
        };

        let mut values = Properties::new();
        for word in &words {
            if let Some((name, value)) = word.split_once('=') {
                values.insert(name.to_owned(), value.to_owned());
            } else if word == "blackhole" {
                // A route has this property without a value.
                values.insert(word.clone(), "yes".to_owned());
            }
        }
        let target = if verb == "add " { None } else { words.first().cloned() };
        Some(Ok(Item { line: self.line, menu, target, values }))
    }
}

/// Returns the items of these menus, one by one.
pub(crate) fn items(
    text: &str,
    menus: &[&'static str],
    encoding: Option<&'static Encoding>,
) -> impl Iterator<Item = Result<Item, ApiError>> {
    commands(text).filter_map(move |command| command.item(menus, encoding))
}
