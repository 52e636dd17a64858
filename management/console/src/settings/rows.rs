//! A list of sections, such as role mappings, as a table of inputs. A field's text is the JSON of its cells.

use super::{form, label};
use crate::form::FormData;
use serde_json::{Map, Value, json};

/// Number of empty rows for new entries.
const SPARE_ROWS: usize = 2;

/// The keys of each section.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Columns(pub(super) Vec<&'static str>);

/// One input of the table.
pub(super) struct Cell {
    pub(super) key: &'static str,
    pub(super) label: String,
    pub(super) value: String,
}

/// Returns the JSON of the rows that are not empty.
fn encode(rows: impl Iterator<Item = Vec<String>>) -> String {
    let filled: Vec<_> = rows.filter(|row| row.iter().any(|cell| !cell.is_empty())).collect();
    json!(filled).to_string()
}

/// Returns one row of the submitted columns. A missing input counts as empty.
fn submitted_row(columns: &[Vec<String>], at: usize) -> Vec<String> {
    columns.iter().map(|column| column.get(at).map_or("", |cell| cell.trim()).to_owned()).collect()
}

fn decode(text: &str) -> Vec<Vec<String>> {
    serde_json::from_str(text).unwrap_or_default()
}

impl Columns {
    pub(super) fn labels(&self) -> Vec<String> {
        self.0.iter().copied().map(label::of).collect()
    }

    /// Returns the text for a stored list.
    pub(super) fn text(&self, stored: Option<&Value>) -> String {
        let rows = stored.and_then(Value::as_array).into_iter().flatten();
        encode(rows.map(|row| self.0.iter().map(|key| form::text(&row[key])).collect()))
    }

    /// Returns the text for the submitted inputs of the field `name`. Empty rows are left out.
    pub(super) fn submitted(&self, name: &str, sent: &FormData) -> String {
        let columns = Vec::from_iter(self.0.iter().map(|key| sent.all(&format!("{name}.{key}"))));
        let count = columns.iter().map(Vec::len).max().unwrap_or(0);
        encode((0..count).map(|at| submitted_row(&columns, at)))
    }

    /// Converts a text to the list to store. An empty cell leaves its key out.
    pub(super) fn parse(&self, text: &str) -> Value {
        let mut sections = Vec::new();
        for row in decode(text) {
            let mut section = Map::new();
            for (key, cell) in self.0.iter().zip(row) {
                if !cell.is_empty() {
                    section.insert((*key).to_owned(), Value::String(cell));
                }
            }
            sections.push(Value::Object(section));
        }
        Value::Array(sections)
    }

    /// Returns the inputs for a text, with spare rows.
    pub(super) fn inputs(&self, text: &str) -> Vec<Vec<Cell>> {
        let rows = decode(text).into_iter().chain(vec![Vec::new(); SPARE_ROWS]);
        rows.zip(1..).map(|(row, number)| self.row_inputs(&row, number)).collect()
    }

    /// Returns the inputs of one row. `number` counts from 1.
    fn row_inputs(&self, row: &[String], number: usize) -> Vec<Cell> {
        let keys = self.0.iter().copied().enumerate();
        keys.map(|(at, key)| Cell {
            key,
            label: format!("{}, row {number}", label::of(key)),
            value: row.get(at).cloned().unwrap_or_default(),
        })
        .collect()
    }
}
