//! FreeRADIUS's tables, which have several rows for a user: `radcheck`, `radreply` and daloRADIUS's user list one for each
//! attribute, and `radusergroup` one for each group.

use super::invalid_line;
use super::sheet::{ByUser, SHIFTED, Sheet};
use super::words::DISABLED_GROUP;
use crate::table::Row;
use api::ApiError;
use api::text::title_key;

/// Returns the title of the column for an attribute with this value.
pub(super) fn title<'a>(attribute: &'a str, value: &str) -> &'a str {
    match attribute {
        "User-Password" | "Password" => "Cleartext-Password",
        // FreeRADIUS then refuses every login.
        "Simultaneous-Use" if value == "0" => "enabled",
        name => name,
    }
}

/// Returns a user's groups with their titles. The first in FreeRADIUS's order is the plan; any other may block the user.
fn groups<'a>(rows: &[&'a Row], group: usize, priority: Option<usize>) -> Vec<(&'a str, &'a str)> {
    let mut rows = rows.to_vec();
    rows.sort_by_key(|row| {
        let priority = priority.and_then(|at| row.cell(at).parse::<i64>().ok());
        (row.cell(group) == DISABLED_GROUP, priority)
    });
    let titles = std::iter::once("groupname").chain(std::iter::repeat("further groups"));
    titles.zip(rows.iter().map(|row| row.cell(group))).collect()
}

/// Returns a sheet with one row for each user. Any other kind of table stays as it is.
pub(super) fn by_user(mut table: Sheet) -> Result<Sheet, ApiError> {
    let keys: Vec<String> = table.titles.iter().map(|title| title_key(title)).collect();
    let find = |names: &[&str]| keys.iter().position(|key| names.contains(&&**key));
    let attribute = find(&["attribute"]).zip(find(&["value", "auth"]));
    // Other tables have a `groupname` too, but `radusergroup` has no further columns.
    let is_of_groups =
        keys.iter().all(|key| ["", "id", "username", "groupname", "priority"].contains(&&**key));
    let group = if is_of_groups { find(&["groupname"]) } else { None };
    if attribute.is_none() && group.is_none() {
        return Ok(table);
    }
    let Some(username) = find(&["username"]) else { return Ok(table) };

    let is_per_user = |at: &usize| match attribute {
        Some((name, value)) => {
            ![name, value].contains(at) && !matches!(&*keys[*at], "" | "id" | "op")
        }
        None => *at == username,
    };
    if let Some(line) = table.take_shifted().first() {
        return Err(invalid_line(*line, SHIFTED));
    }
    let mut all = ByUser::new();
    for row in &table.rows {
        all.add(row.cell(username), row)?;
    }
    let mut sheet = Sheet::default();
    for rows in all.users {
        let own = (0..keys.len()).filter(is_per_user);
        let mut values = Vec::from_iter(own.map(|at| (&*table.titles[at], rows[0].cell(at))));
        if let Some((name, value)) = attribute {
            values.extend(
                rows.iter()
                    .map(|row| (title(row.cell(name), row.cell(value)), row.verbatim(value))),
            );
        }
        if let Some(group) = group {
            values.extend(groups(&rows, group, find(&["priority"])));
        }
        sheet.push(rows[0].line, values)?;
        // A user counts as struck through if the name is, in any of the user's rows.
        if rows.iter().any(|row| row.struck.contains(&username))
            && let Some(user) = sheet.rows.last_mut()
        {
            let width = user.cells().len();
            user.struck = (0..width).collect();
        }
    }
    Ok(sheet)
}
