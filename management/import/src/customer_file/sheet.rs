//! The tabular form to which every format is converted. Its limits apply while it grows.

use super::titles::Title;
use super::words::is_blank;
use super::{CUSTOMERS_MAX, Field, file_error};
use crate::table::{COLUMNS_MAX, Row, TableError};
use api::ApiError;
use api::types::import::FILE_BYTES_MAX;
use std::collections::BTreeMap;

/// Formats repeat titles and profiles for each customer, so a sheet can be larger than its file.
const BYTES_MAX: usize = 4 * FILE_BYTES_MAX;
/// Number of values that are examined to tell what a column holds.
pub(super) const VALUES_EXAMINED: usize = 500;
/// The error for each line that [`Sheet::take_shifted`] returns.
pub(super) const SHIFTED: &str = "has more cells than the header: put text that contains the separator in quotes, \
     and remove a separator after the last column";
/// The titles of the added columns that hold each customer's sheet and heading.
pub(super) const SHEET_TITLE: &str = "Sheet";
pub(super) const HEADING_TITLE: &str = "Heading";

/// The titles, and one row for each customer.
#[derive(Default)]
pub(super) struct Sheet {
    /// The line of the titles.
    pub(super) line: u64,
    pub(super) titles: Vec<String>,
    pub(super) rows: Vec<Row>,
    /// The fields that the format writes wherever they are set. A customer without one has none, even if no column has it.
    pub(super) implied: &'static [Field],
    /// The index of the added column that holds each customer's sheet in a workbook.
    pub(super) sheet_names_at: Option<usize>,
    /// The columns that [`Sheet::push`] has added, by their title in lower case.
    columns: BTreeMap<String, usize>,
    bytes: usize,
}

pub(super) fn check_count(customers: usize) -> Result<(), ApiError> {
    if customers > CUSTOMERS_MAX {
        return Err(file_error(format!("has more than {CUSTOMERS_MAX} customers: split it")));
    }
    Ok(())
}

impl Sheet {
    pub(super) fn new(titles: &Row, rows: Vec<Row>) -> Self {
        let line = titles.line;
        let titles = titles.cells().map(str::to_owned).collect();
        Self { line, titles, rows, ..Self::default() }
    }

    /// Removes the rows that a stray separator has made too long, and returns their lines. Empty cells after the last
    /// column are harmless only if every complete row has them.
    pub(super) fn take_shifted(&mut self) -> Vec<u64> {
        let width = self.titles.len();
        let lengths = self.rows.iter().map(|row| row.cells().len());
        let usual = lengths.filter(|len| *len >= width).min().unwrap_or(width);
        let is_shifted = |row: &mut Row| {
            let len_max = if row.has_split_text { width } else { usual };
            row.cells().len() > len_max || row.cells().skip(width).any(|cell| !cell.is_empty())
        };
        self.rows.extract_if(.., is_shifted).map(|row| row.line).collect()
    }

    /// Adds a column with one cell for each row.
    pub(super) fn add_column(&mut self, title: &str, cells: &[impl AsRef<str>]) {
        let width = self.titles.len();
        for (row, cell) in self.rows.iter_mut().zip(cells) {
            let cells = (0..width).map(|at| row.verbatim(at)).chain([cell.as_ref()]);
            *row = row.with_cells(cells);
        }
        self.titles.push(title.to_owned());
    }

    pub(super) fn implying(implied: &'static [Field]) -> Self {
        Self { implied, ..Self::default() }
    }

    /// Whether the columns are a gateway's or a RADIUS server's attributes, and not those of an office's table.
    pub(super) fn has_attributes(&self) -> bool {
        !self.columns.is_empty()
    }

    /// Whether a title names a state, whatever the options say.
    pub(super) fn has_state_title(&self) -> bool {
        self.titles.iter().any(|title| Title::new(title).field().is_some_and(Field::is_state))
    }

    /// Returns the first values of a column that say something.
    pub(super) fn values(&self, at: usize) -> Vec<&str> {
        let cells = self.rows.iter().map(|row| row.cell(at));
        cells.filter(|cell| !is_blank(cell)).take(VALUES_EXAMINED).collect()
    }

    /// Returns the name of a column for `--column`. Only in a table is its number the same in the next export.
    pub(super) fn option_name(&self, at: usize) -> String {
        let words = self.titles[at].split(|c: char| !c.is_alphanumeric());
        let name = Vec::from_iter(words.filter(|word| !word.is_empty())).join("-");
        if self.has_attributes() && !name.is_empty() { name } else { (at + 1).to_string() }
    }

    /// Adds a customer as names and values. Each name becomes a column.
    pub(super) fn push(
        &mut self,
        line: u64,
        values: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> Result<(), ApiError> {
        check_count(self.rows.len() + 1)?;
        let mut cells = Vec::<String>::new();
        for (name, value) in values {
            let name = name.as_ref();
            let value = value.as_ref();
            let at = *self.columns.entry(name.to_ascii_lowercase()).or_insert_with(|| {
                self.titles.push(name.to_owned());
                self.titles.len() - 1
            });
            self.bytes += name.len() + value.len();
            if at >= COLUMNS_MAX {
                return Err(TableError::TooWide.into());
            }
            if self.bytes > BYTES_MAX {
                return Err(file_error("has too much text for its customers: split it"));
            }
            cells.resize(cells.len().max(at + 1), String::new());
            // Repeated attributes, such as Framed-Route, form a list.
            if !cells[at].is_empty() && cells[at] != value {
                cells[at].extend(["\n", value]);
            } else {
                value.clone_into(&mut cells[at]);
            }
        }
        if self.rows.is_empty() {
            self.line = line;
        }
        self.rows.push(Row::new(line, cells));
        Ok(())
    }
}

/// Items by username, in the order in which the names first appear.
pub(super) struct ByUser<T> {
    index: BTreeMap<String, usize>,
    pub(super) users: Vec<Vec<T>>,
}

impl<T> ByUser<T> {
    pub(super) fn new() -> Self {
        Self { index: BTreeMap::new(), users: Vec::new() }
    }

    pub(super) fn add(&mut self, username: &str, item: T) -> Result<(), ApiError> {
        let at = *self.index.entry(username.to_owned()).or_insert_with(|| {
            self.users.push(Vec::new());
            self.users.len() - 1
        });
        self.users[at].push(item);
        check_count(self.users.len())
    }
}
