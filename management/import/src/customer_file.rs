//! Parses the customer lists of spreadsheets and other systems.
//!
//! Every format is first converted to titles and rows, so one set of rules gives the columns their meaning. A column or
//! cell that may decide a customer's state, rate or address is either understood or an error.

mod cells;
mod chap_secrets;
mod columns;
mod fields;
mod freeradius_users;
mod options;
mod radcheck;
mod routeros;
mod sheet;
#[cfg(test)]
pub(super) mod tests;
mod unknown;
mod vyos;
mod words;

pub use super::syntax::line_error;
pub use fields::Field;

use super::syntax::{file_error, invalid_line};
use crate::table::{Row, Table, TableError, decode};
use api::ApiError;
use api::types::FieldError;
use api::types::import::{ImportColumn, ImportQuery, Sample};
use api::types::local_user::LocalUserRequest;
use columns::Columns;
use encoding_rs::{Encoding, IBM866, KOI8_R, WINDOWS_1251, WINDOWS_1252};
use model::{Rate, Subscriber, UnixMs};
use options::Options;
use sheet::Sheet;

/// Maximum number of customers in one file.
pub const CUSTOMERS_MAX: usize = 100_000;
/// Maximum number of errors reported for one file.
pub const ERRORS_MAX: usize = 100;
/// The columns of a batch file of django-freeradius or OpenWISP, which has no header.
const BATCH_TITLES: [&str; 5] = ["username", "password", "email", "first name", "last name"];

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
    /// The minimum rates, if the file has a column for them. They select one of the plans from LibreQoS's import.
    pub guarantee: Option<Rate>,
    /// Whether the plan's name suggests that the customer is blocked, and no option says what it means.
    pub has_debtors_plan: bool,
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
    /// The reasons for rows that are left out although no option says so.
    pub warnings: Sample,
    /// Name of the encoding.
    pub encoding: String,
    /// The columns and their meanings.
    pub columns: Vec<ImportColumn>,
    /// Parts of columns that are not imported.
    pub unused: Vec<String>,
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

/// Returns the titles for a table whose first row is a customer.
fn implied_titles(table: &Table, options: &Options) -> Option<Row> {
    let first = table.rows.first()?;
    let is_batch = first.cells().len() == BATCH_TITLES.len()
        && (has_batch_password(first) || first.cell(2).contains('@'))
        && table.rows.iter().any(has_batch_password);
    if is_batch {
        return Some(Row::new(first.line, BATCH_TITLES));
    }

    // Titles in an unknown language must not become a customer with an obvious password. So the username or password
    // that an option points to must have a character that titles lack.
    let is_customer = first.cells().enumerate().any(|(at, cell)| {
        matches!(options.field("", at), Some(Field::Username | Field::Password))
            && cell.contains(|c: char| c.is_ascii_digit() || c == '@')
    });
    if !is_customer {
        return None;
    }
    let titles = (1..=first.cells().len()).map(|number| format!("column {number}"));
    Some(Row::new(first.line, titles))
}

/// Whether a row has a password in the notation of a batch file.
fn has_batch_password(row: &Row) -> bool {
    row.cell(1).starts_with(cells::CLEARTEXT)
}

/// Detects the format of a file and parses it.
fn parse(text: &str, options: &Options) -> Result<Sheet, ApiError> {
    if let Some(items) = routeros::json_items(text) {
        return routeros::json_sheet(items);
    }
    if routeros::is_export(text) {
        return routeros::sheet(text, options.encoding);
    }
    if super::syntax::vyos::has_server(text) {
        return vyos::sheet(text);
    }
    if chap_secrets::is_secrets_file(text) {
        return chap_secrets::sheet(text);
    }
    if freeradius_users::is_users_file(text) {
        return freeradius_users::sheet(text);
    }
    if text.lines().take(200).any(|line| line.starts_with("INSERT INTO")) {
        return Err(file_error("is an SQL dump: export the table as CSV instead"));
    }
    let mut table = Table::parse(super::libreqos::shaped_devices(text).as_deref().unwrap_or(text))?;
    let titles = table.take_titles(|keys| columns::is_header(keys, options));
    let Some(titles) = titles.or_else(|| implied_titles(&table, options)) else {
        return Err(file_error(
            "has no header: start it with a row such as username,password,rate_down,rate_up,address,plan,state, \
             or name the usernames' column with --column TITLE=username, or the file's encoding with --encoding",
        ));
    };
    let sheet = radcheck::by_user(Sheet::new(&titles, table.rows))?;
    sheet::check_count(sheet.rows.len())?;
    Ok(sheet)
}

/// Returns the code page in which the start of a file has a Russian title of usernames or passwords.
fn russian_encoding(bytes: &[u8]) -> Option<&'static Encoding> {
    [WINDOWS_1251, KOI8_R, IBM866].into_iter().find(|encoding| {
        let head =
            encoding.decode_without_bom_handling(&bytes[..bytes.len().min(4096)]).0.to_lowercase();
        let mut titles = Field::Username.titles().chain(Field::Password.titles());
        titles.any(|title| !title.is_ascii() && head.contains(title))
    })
}

impl From<TableError> for ApiError {
    fn from(error: TableError) -> Self {
        file_error(error.to_string())
    }
}

/// Fills the fields that the file says nothing about from the existing customer. Rates are cleared only if both
/// cells are empty.
pub fn fill_missing(
    request: &mut LocalUserRequest,
    present_columns: PresentColumns,
    existing: Option<&Subscriber>,
) {
    let Some(existing) = existing else { return };
    let is_cleared = present_columns.rates && request.rate_down.or(request.rate_up).is_none();
    if !is_cleared && let Some(rate) = existing.rate {
        request.rate_down.get_or_insert(rate.down_bps);
        request.rate_up.get_or_insert(rate.up_bps);
    }
    if !present_columns.addresses {
        request.address = existing.address.map(|address| address.to_string());
    }
    if !present_columns.pools && request.pool.is_none() {
        request.pool.clone_from(&existing.pool);
    }
}

impl CustomerFile {
    /// Parses a file. `local_now` is the time in the site's time zone, which decides whether a date has passed.
    ///
    /// # Errors
    /// [`ApiError::Invalid`] if an option or the file as a whole is invalid. Errors of columns and rows are in the result.
    pub fn read(bytes: &[u8], query: &ImportQuery, local_now: UnixMs) -> Result<Self, ApiError> {
        let mut options = Options::parse(query, local_now)?;
        let decoded = decode(bytes, options.encoding.or_else(|| russian_encoding(bytes)))?;
        let encoding = decoded.encoding.name();
        if decoded.is_malformed {
            return Err(file_error(format!(
                "is not valid {encoding}: name its encoding with --encoding"
            )));
        }
        options.is_encoding_guessed =
            options.encoding.is_none() && decoded.encoding == WINDOWS_1252;
        let mut sheet = parse(&decoded.text, &options)?;
        let shifted = sheet.take_shifted();
        let (columns, errors) = Columns::of(&sheet, &options);
        let mut file = Self {
            errors,
            encoding: encoding.to_owned(),
            columns: columns.describe(&sheet, &options),
            unused: columns.bursts(&sheet),
            present_columns: columns.present(&sheet),
            ..Self::default()
        };
        // The rows are read only if every column has a meaning.
        if file.errors.is_empty() {
            let shifted = shifted.into_iter().take(ERRORS_MAX);
            file.errors.extend(shifted.map(|line| line_error(line, "", sheet::SHIFTED.to_owned())));
            file.read_rows(&sheet.rows, &columns, &options);
        }
        // An empty list removes a customer's routes, whereas no list would keep them.
        if columns.decides(&sheet, Field::Routes) {
            for row in &mut file.rows {
                row.request.routes.get_or_insert_default();
            }
        }
        Ok(file)
    }

    fn read_rows(&mut self, rows: &[Row], columns: &Columns, options: &Options) {
        for row in rows {
            match cells::customer(row, rows, columns, options) {
                Ok(Some(CustomerRow { line, username, .. })) if username.is_empty() => {
                    self.skipped += 1;
                    self.warnings
                        .push(|| format!("line {line} is left out: it has no MAC address"));
                }
                Ok(Some(new)) => self.rows.push(new),
                Ok(None) => self.skipped += 1,
                Err(errors) => self.errors.extend(errors),
            }
            if self.errors.len() >= ERRORS_MAX {
                self.errors.truncate(ERRORS_MAX);
                return;
            }
        }
    }
}
