//! The local users of VyOS's PPPoE and L2TP servers and the hosts of its IPoE server, as `set` commands or as a tree.

use super::sheet::{ByUser, Sheet};
use super::{Field, file_error};
use crate::syntax::vyos::{Statement, statements, user};
use api::ApiError;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the username, a column's title and its value, if the path is that of a customer.
fn setting<'a>(path: &[&'a str]) -> Option<(&'a str, String, &'a str)> {
    let (name, rest) = user(path)?;
    let (title, value) = match *rest {
        [] | ["rate-limit"] => ("username".to_owned(), name),
        ["rate-limit", direction, rate] => (format!("{direction} (kbit)"), rate),
        [flag] => (flag.to_owned(), "yes"),
        [ref keys @ .., value] => (keys.join(" "), value),
    };
    Some((name, title, value))
}

pub(super) fn sheet(text: &str) -> Result<Sheet, ApiError> {
    let mut all = ByUser::new();
    let mut host_pool = None;
    // The address groups and rules that name an address. They may block it.
    let mut listed = BTreeMap::<String, BTreeSet<String>>::new();
    for statement in statements(text) {
        let Statement { line, path } = statement?;
        let path = Vec::from_iter(path.iter().map(String::as_str));
        if let Some((_, rest)) = user(&path) {
            // Further words would become a column's title, and may be a password.
            let words_max = if rest.first() == Some(&"rate-limit") { 3 } else { 2 };
            if rest.len() > words_max {
                return Err(super::invalid_line(line, "has more than one setting of a user"));
            }
        }
        if let Some((name, title, value)) = setting(&path) {
            all.add(name, (line, name.to_owned(), title, value.to_owned()))?;
        } else if let ["ipoe-server", "default-pool", name] = *path {
            host_pool = Some(name.to_owned());
        } else if let ["firewall", .., owner, "address" | "network", address] = *path {
            let list = if path[1] == "group" { owner } else { "firewall rule" };
            listed
                .entry(address.trim_end_matches("/32").to_owned())
                .or_default()
                .insert(list.to_owned());
        }
    }
    let mut sheet = Sheet::implying(&[Field::RateDown, Field::RateUp, Field::Address]);
    for settings in all.users {
        let (line, name, ..) = &settings[0];
        let own: Vec<(&str, &str)> =
            settings.iter().map(|(_, _, title, value)| (title.as_str(), value.as_str())).collect();
        let mut values = vec![("username", name.as_str())];
        values.extend(own.iter().copied());

        // The file marks only disabled users.
        if !own.iter().any(|(title, _)| *title == "disable") {
            values.push(("disable", "no"));
        }

        // A pool that admits only listed hosts serves those whose record names it.
        let is_host = name.parse::<model::MacAddr>().is_ok() && name.contains(':');
        let is_dynamic = !own.iter().any(|(title, _)| *title == "static-ip");
        if is_host
            && is_dynamic
            && let Some(pool) = &host_pool
        {
            values.push(("pool", pool.as_str()));
        }

        for (title, address) in own {
            if title == "static-ip"
                && let Some(lists) = listed.get(address)
            {
                values.extend(lists.iter().map(|list| ("address-list", list.as_str())));
            }
        }
        sheet.push(*line, values)?;
    }
    if sheet.rows.is_empty() {
        return Err(file_error("has no local users of a PPPoE, L2TP or IPoE server"));
    }
    Ok(sheet)
}
