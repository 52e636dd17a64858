//! Parses the customer lists of spreadsheets and other systems.
//!
//! Every format is first converted to titles and rows, so one set of rules gives the columns their meaning. A column or
//! cell that may decide a customer's state, rate or address is either understood or an error.

mod cells;
mod chap_secrets;
mod columns;
mod options;
mod radcheck;
mod routeros;
#[cfg(test)]
mod tests;

pub use columns::Field;

use super::FieldError;
use super::import::{ImportColumn, ImportQuery};
use super::local_user::LocalUserRequest;
use crate::error::ApiError;
use crate::table::{Row, Table, TableError, decode};
use columns::Columns;
use encoding_rs::WINDOWS_1252;
use model::{Rate, Subscriber, UnixMs};
use options::Options;

/// Maximum number of customers in one file.
pub const CUSTOMERS_MAX: usize = 100_000;
/// Maximum number of errors reported for one file.
pub const ERRORS_MAX: usize = 100;
/// Maximum number of columns, or of distinct attributes.
const COLUMNS_MAX: usize = 200;
/// Maximum length of an error message in bytes; messages may quote a cell.
const MESSAGE_BYTES_MAX: usize = 300;

/// One customer in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CustomerRow {
    /// Line number.
    pub line: u64,
    /// Username.
    pub username: String,
    /// The customer's fields from the file.
    pub request: LocalUserRequest,
    /// The rates that the file defines for the customer's plan.
    pub plan_rate: Option<Rate>,
}

/// A parsed customer file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CustomerFile {
    /// The valid rows, in file order.
    pub rows: Vec<CustomerRow>,
    /// Up to 100 errors, each naming its line.
    pub errors: Vec<FieldError>,
    /// Number of rows left out.
    pub skipped: usize,
    /// Name of the encoding.
    pub encoding: String,
    /// The columns and their meanings.
    pub columns: Vec<ImportColumn>,
    /// Optional columns present in the file. Values without a column stay unchanged.
    pub present_columns: PresentColumns,
}

/// Optional columns present in a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PresentColumns {
    /// Both rates.
    pub rates: bool,
    /// An IP address column.
    pub addresses: bool,
    /// A pool column.
    pub pools: bool,
}

/// A file in tabular form.
struct Sheet {
    titles: Row,
    rows: Vec<Row>,
}

impl Sheet {
    /// Converts records of names and values, with one column for each name.
    fn of_records(records: Vec<Record>) -> Result<Self, ApiError> {
        let mut titles: Vec<String> = Vec::new();
        let line = records.first().map_or(1, |record| record.line);
        let mut rows = Vec::with_capacity(records.len());
        for Record { line, values } in records {
            let mut cells = Vec::new();
            for (name, value) in values {
                let known = titles.iter().position(|title| title.eq_ignore_ascii_case(&name));
                let at = known.unwrap_or_else(|| {
                    titles.push(name);
                    titles.len() - 1
                });
                check_width(titles.len())?;
                cells.resize(cells.len().max(at + 1), String::new());
                // Repeated attributes, such as Framed-Route, form a list.
                if !cells[at].is_empty() && cells[at] != value {
                    cells[at] += "\n";
                    cells[at] += &value;
                } else {
                    cells[at] = value;
                }
            }
            rows.push(Row::new(line, cells));
        }
        Ok(Self { titles: Row::new(line, titles), rows })
    }

    /// Detects the format of a file and parses it.
    fn parse(text: &str, options: &Options) -> Result<Self, ApiError> {
        if routeros::is_export(text) {
            return Self::of_records(routeros::records(text, options.encoding)?);
        }
        if chap_secrets::is_secrets_file(text) {
            return Self::of_records(chap_secrets::records(text)?);
        }
        if text.lines().take(200).any(|line| line.starts_with("INSERT INTO")) {
            return Err(file_error("is an SQL dump: export the table as CSV instead"));
        }
        let mut table = Table::parse(text)?;
        let Some(titles) = table.take_titles(|keys| columns::is_header(keys, options)) else {
            return Err(file_error(
                "has no header: start it with a row such as username,password,rate_down,rate_up,address,plan,state, \
                 or name the usernames' column with --column TITLE=username",
            ));
        };
        check_width(titles.cells.len())?;
        let sheet = Self { titles, rows: table.rows };
        radcheck::records(&sheet)?.map_or(Ok(sheet), Self::of_records)
    }
}

/// One customer of a format that has no columns.
struct Record {
    line: u64,
    values: Vec<(String, String)>,
}

fn file_error(message: impl Into<String>) -> ApiError {
    ApiError::invalid("file", message)
}

impl From<TableError> for ApiError {
    fn from(error: TableError) -> Self {
        file_error(error.to_string())
    }
}

fn check_width(columns: usize) -> Result<(), ApiError> {
    if columns > COLUMNS_MAX {
        return Err(file_error(format!("has more than {COLUMNS_MAX} columns")));
    }
    Ok(())
}

/// Creates an error for a line and, optionally, a column of a file.
#[must_use]
pub fn line_error(line: u64, column: &str, mut message: String) -> FieldError {
    let column = &column[..column.floor_char_boundary(MESSAGE_BYTES_MAX)];
    let place =
        if column.is_empty() { format!("line {line}") } else { format!("line {line}, {column}") };
    if message.len() > MESSAGE_BYTES_MAX {
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        message.push('…');
    }
    FieldError::new(place, message)
}

fn invalid_line(line: u64, message: impl Into<String>) -> ApiError {
    ApiError::Invalid { errors: vec![line_error(line, "", message.into())] }
}

impl LocalUserRequest {
    /// Fills the fields that the file says nothing about from the existing customer. Rates are cleared only if both
    /// cells are empty.
    pub fn fill_missing(&mut self, present_columns: PresentColumns, existing: Option<&Subscriber>) {
        let Some(existing) = existing else { return };
        let is_cleared = present_columns.rates && self.rate_down.or(self.rate_up).is_none();
        if let Some(rate) = existing.rate.filter(|_| !is_cleared) {
            self.rate_down.get_or_insert(rate.down_bps);
            self.rate_up.get_or_insert(rate.up_bps);
        }
        if !present_columns.addresses {
            self.address = existing.address.map(|address| address.to_string());
        }
        if !present_columns.pools && self.pool.is_none() {
            self.pool.clone_from(&existing.pool);
        }
    }
}

impl CustomerFile {
    /// Parses a file. `local_now` is the time in the site's time zone, which decides whether a date has passed.
    ///
    /// # Errors
    /// [`ApiError::Invalid`] if an option or the file as a whole is invalid. Errors of columns and rows are in the result.
    pub fn read(bytes: &[u8], query: &ImportQuery, local_now: UnixMs) -> Result<Self, ApiError> {
        let mut options = Options::parse(query, local_now)?;
        let decoded = decode(bytes, options.encoding)?;
        let encoding = decoded.encoding.name();
        if decoded.is_malformed {
            return Err(file_error(format!(
                "is not valid {encoding}: name its encoding with --encoding"
            )));
        }
        options.is_encoding_guessed =
            options.encoding.is_none() && decoded.encoding == WINDOWS_1252;
        let sheet = Sheet::parse(&decoded.text, &options)?;
        if sheet.rows.len() > CUSTOMERS_MAX {
            let count = sheet.rows.len();
            return Err(file_error(format!(
                "has {count} customers, the maximum is {CUSTOMERS_MAX}"
            )));
        }
        let (columns, errors) = Columns::of(&sheet, &options);
        let mut file = Self {
            errors,
            encoding: encoding.to_owned(),
            columns: columns.describe(&sheet),
            present_columns: columns.present(),
            ..Self::default()
        };
        if file.errors.is_empty() {
            file.read_rows(&sheet.rows, &columns, &options);
        }
        Ok(file)
    }

    fn read_rows(&mut self, rows: &[Row], columns: &Columns, options: &Options) {
        for row in rows {
            match cells::customer(row, columns, options) {
                Ok(Some(new)) => self.rows.push(new),
                Ok(None) => self.skipped += 1,
                Err(errors) => self.errors.extend(errors),
            }
            if self.errors.len() >= ERRORS_MAX {
                return self.errors.truncate(ERRORS_MAX);
            }
        }
    }
}
