//! The local users of VyOS's PPPoE server and the hosts of its IPoE server, as `set` commands or as a tree.

use super::chap_secrets::words;
use super::sheet::{ByUser, Sheet};
use super::{file_error, invalid_line};
use crate::error::ApiError;
use crate::table::ROWS_MAX;

const SERVERS: [&str; 2] = ["pppoe-server", "ipoe-server"];
/// Maximum length of the path to a node of the tree.
const PATH_BYTES_MAX: usize = 512;

pub(super) fn is_configuration(text: &str) -> bool {
    text.lines().map(str::trim).any(|line| {
        let server = line.strip_prefix("set service ").or_else(|| line.strip_suffix(" {"));
        server.is_some_and(|server| SERVERS.iter().any(|name| server.starts_with(name)))
    })
}

/// Returns the username, a column's title and its value, if the path is that of a customer.
fn setting<'a>(path: &[&'a str]) -> Option<(&'a str, String, &'a str)> {
    let (name, rest) = match *path.strip_prefix(&["service"]).unwrap_or(path) {
        ["pppoe-server", "authentication", "local-users", "username", name, ref rest @ ..]
        | [
            "ipoe-server",
            "authentication",
            "interface",
            _,
            "mac" | "mac-address",
            name,
            ref rest @ ..,
        ] => (name, rest),
        _ => return None,
    };
    let (title, value) = match *rest {
        [] | ["rate-limit"] => ("username".to_owned(), name),
        ["rate-limit", direction, rate] => (format!("{direction} (kbit)"), rate),
        [flag] => (flag.to_owned(), "yes"),
        [ref keys @ .., value] => (keys.join(" "), value),
    };
    Some((name, title, value))
}

pub(super) fn sheet(text: &str) -> Result<Sheet, ApiError> {
    let (mut open, mut all, mut count) = (Vec::<Vec<String>>::new(), ByUser::new(), 0);
    for (line, text) in (1..).zip(text.lines().map(str::trim)) {
        let is_in_server = open.iter().flatten().any(|key| SERVERS.contains(&&**key));
        let is_ours = is_in_server || SERVERS.iter().any(|name| text.contains(name));
        let node = text.strip_suffix(" {");
        if text == "}" {
            open.pop();
            continue;
        }
        if text.is_empty() || text.starts_with(['#', '/']) || (!is_ours && node.is_none()) {
            continue;
        }
        let command = text.strip_prefix("set ").filter(|_| open.is_empty());
        // In a command's single quotes, a backslash is an ordinary character.
        let own = command
            .map_or_else(|| words(node.unwrap_or(text)), |text| words(&text.replace('\\', "\\\\")));
        let own = own.ok_or_else(|| invalid_line(line, "has an open quote"))?;
        let path = Vec::from_iter(open.iter().flatten().chain(&own).map(String::as_str));
        count += 1;
        if count > ROWS_MAX
            || (node.is_some() && path.join(" ").len() + open.len() > PATH_BYTES_MAX)
        {
            return Err(invalid_line(line, "is beyond the limits of a configuration: split it"));
        }
        if let Some((name, title, value)) = setting(&path) {
            all.add(name, (line, name.to_owned(), title, value.to_owned()))?;
        }
        open.extend(node.map(|_| own));
    }
    let mut sheet = Sheet::default();
    for settings in all.users {
        let (line, name, ..) = &settings[0];
        let values = settings.iter().map(|(_, _, title, value)| (&**title, &**value));
        let enabled =
            values.clone().all(|(title, _)| title != "disable").then_some(("disable", "no"));
        sheet.push(*line, [("username", &**name)].into_iter().chain(values).chain(enabled))?;
    }
    if sheet.rows.is_empty() {
        return Err(file_error("has no local users of a PPPoE or IPoE server"));
    }
    Ok(sheet)
}
