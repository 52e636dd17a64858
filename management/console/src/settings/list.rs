//! The table of a map's entries, such as all pools.

use super::{add, child, form, label, link, value_at};
use crate::form::{Paged, Pagination};
use crate::text::url_encode;
use api::types::config::{SettingKind, path, setting};
use serde_json::Value;

/// Maximum number of columns besides the name.
const COLUMNS_MAX: usize = 7;
/// A cell only counts the items of a longer list.
const ITEMS_MAX: usize = 16;

pub(super) struct Row {
    pub(super) name: String,
    pub(super) link: String,
    pub(super) cells: Vec<String>,
}

pub(super) struct List {
    /// The map's path, which also names the list for its pager.
    pub(super) path: String,
    /// Empty if the list is the whole page.
    pub(super) title: String,
    pub(super) about: String,
    /// The name of one entry in labels.
    pub(super) entry: String,
    pub(super) add_link: String,
    pub(super) columns: Vec<String>,
    pub(super) rows: Paged<Row>,
}

impl List {
    /// Lists the map at `keys`, on the page for its first `page_depth` keys. Columns that no entry sets are left out.
    pub(super) fn of(
        keys: &[String],
        page_depth: usize,
        tree: &Value,
        pagination: &Pagination,
    ) -> Self {
        let entries = value_at(tree, keys).and_then(Value::as_object).into_iter().flatten();
        let entries: Paged<(&String, &Value)> =
            Paged::of(entries.collect(), pagination.page(&path(keys)));
        let any_entry = child(keys, super::NEW);
        let members = match setting(&any_entry).map(|entry| entry.kind) {
            Some(SettingKind::Section { keys, .. }) => Some(keys),
            _ => None,
        };
        let mut columns: Vec<&str> = Vec::new();
        for &key in members.iter().flatten() {
            let is_secret =
                setting(&child(&any_entry, key)).is_some_and(|one| one.kind == SettingKind::Secret);
            if !is_secret && entries.rows.iter().any(|(_, entry)| !summary(&entry[key]).is_empty())
            {
                columns.push(key);
            }
            if columns.len() == COLUMNS_MAX {
                break;
            }
        }
        // Entries that are single values have no form, and are edited in the configuration browser.
        let has_form = members.is_some();
        let mut rows = Vec::new();
        for &(name, entry) in &entries.rows {
            let entry_keys = child(keys, name);
            let name = name.clone();
            rows.push(if has_form {
                let cells = columns.iter().map(|key| cell(key, &entry[*key])).collect();
                Row { name, link: link(&entry_keys), cells }
            } else {
                Row { name, link: browser_link(&entry_keys), cells: vec![summary(entry)] }
            });
        }
        let Paged { page, pages, total, .. } = entries;
        Self {
            path: path(keys),
            title: label::of_path(&keys[page_depth..]),
            about: setting(keys).map(|map| label::plain(&map.description)).unwrap_or_default(),
            entry: label::entry(keys),
            add_link: match add::link_for(keys) {
                Some(short_form) => short_form.to_owned(),
                None if has_form => format!("{}&new=true", link(keys)),
                None => browser_link(keys),
            },
            rows: Paged { rows, page, pages, total },
            columns: if has_form {
                columns.into_iter().map(label::of).collect()
            } else {
                vec!["Value".to_owned()]
            },
        }
    }

    /// Returns the pager's URL on the page `page`, without the page number.
    pub(super) fn pager(&self, page: &str) -> String {
        format!("{page}&list={}&page=", url_encode(&self.path))
    }
}

/// Returns the URL of `keys` in the configuration browser.
fn browser_link(keys: &[String]) -> String {
    format!("/configuration?at={}#tree", url_encode(&path(keys)))
}

/// Formats the value of `key`. Rates are stored as they were typed, and shown in one notation.
fn cell(key: &str, value: &Value) -> String {
    let text = summary(value);
    let is_rate = key.starts_with("rate_") || key.starts_with("guaranteed_");
    match model::parse_rate(&text) {
        Ok(bps) if is_rate => crate::text::limit(bps),
        Ok(_) | Err(_) => text,
    }
}

/// Formats a value for a table cell.
fn summary(value: &Value) -> String {
    match value {
        Value::Bool(is_on) => if *is_on { "yes" } else { "no" }.to_owned(),
        Value::Object(members) => if members.is_empty() { "" } else { "set" }.to_owned(),
        Value::Array(items) if items.len() > ITEMS_MAX => format!("{} entries", items.len()),
        Value::Null | Value::Number(_) | Value::String(_) | Value::Array(_) => {
            form::text(value).replace('\n', ", ")
        }
    }
}
