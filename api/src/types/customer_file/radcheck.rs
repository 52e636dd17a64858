//! FreeRADIUS's `radcheck` and `radreply` tables and daloRADIUS's user list, which have one row for each attribute.

use super::{Record, Sheet, invalid_line};
use crate::error::ApiError;
use crate::table::title_key;
use std::collections::BTreeMap;

/// Returns one record for each user; `None` if the sheet is not such a table.
pub(super) fn records(sheet: &Sheet) -> Result<Option<Vec<Record>>, ApiError> {
    let keys: Vec<String> = sheet.titles.cells.iter().map(|title| title_key(title)).collect();
    let find = |names: &[&str]| keys.iter().position(|key| names.contains(&&**key));
    let (Some(username), Some(attribute), Some(value)) =
        (find(&["username"]), find(&["attribute"]), find(&["value", "auth"]))
    else {
        return Ok(None);
    };
    let is_per_user =
        |at: &usize| ![attribute, value].contains(at) && !matches!(&*keys[*at], "" | "id" | "op");
    let (mut records, mut users) = (Vec::<Record>::new(), BTreeMap::new());
    for row in &sheet.rows {
        if row.cells.iter().skip(keys.len()).any(|cell| !cell.is_empty()) {
            return Err(invalid_line(row.line, "has more cells than the header: check the quotes"));
        }
        let user = *users.entry(row.cell(username)).or_insert_with(|| {
            let cell = |at| (sheet.titles.cell(at).to_owned(), row.cell(at).to_owned());
            let values = (0..keys.len()).filter(is_per_user).map(cell).collect();
            records.push(Record { line: row.line, values });
            records.len() - 1
        });
        let name = match row.cell(attribute) {
            "User-Password" | "Password" => "Cleartext-Password",
            name => name,
        };
        records[user].values.push((name.to_owned(), row.verbatim(value).to_owned()));
    }
    Ok(Some(records))
}
