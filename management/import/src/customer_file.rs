//! Parses the customer lists of spreadsheets and other systems.
//!
//! Every format is first converted to titles and rows (`sheet`), so one set of rules gives the columns their fields
//! (`columns`) and reads the cells (`cells`). Columns with unknown titles are skipped and listed. Whatever is missing or
//! contested becomes a question that an option settles (`questions`).

mod cells;
mod chap_secrets;
mod columns;
mod dates;
mod dhcpd;
mod errors;
mod examples;
mod fields;
mod freeradius_users;
mod layout;
mod options;
mod questions;
mod radcheck;
mod routeros;
mod sheet;
#[cfg(test)]
pub(super) mod tests;
mod titles;
mod values;
mod vyos;
mod words;
mod worksheets;

pub use errors::RowErrors;
pub use fields::Field;
pub use questions::{question, state_answers};

use super::syntax::{file_error, invalid_line, line_error};
use crate::table::{Table, TableError, decode, workbook};
use api::ApiError;
use api::types::import::{
    ImportAnswer, ImportColumn, ImportOption, ImportQuery, ImportQuestion, Sample,
};
use api::types::local_user::{LocalUserRequest, UserState};
use columns::Columns;
use model::{Rate, Subscriber, UnixMs};
use options::Options;
use questions::View;
use sheet::Sheet;
use std::collections::BTreeSet;

/// Maximum number of customers in one file.
pub const CUSTOMERS_MAX: usize = 100_000;
/// Maximum number of errors reported for one file.
const ERRORS_MAX: usize = 100;
const NO_HEADER: &str = "has no header: start it with a row such as username,password,rate_down,rate_up,address,plan,state, \
     or name the usernames' column with --column TITLE=username, or the file's encoding with --encoding";
const NO_STATES: &str = "the file has no states: coloured rows are imported like all others";
const HIDDEN_ROW: &str = "is hidden, and the file has no states, so it may be a former customer: show all rows, and delete \
     those that are not to be imported";

/// One customer in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CustomerRow {
    /// Line number.
    pub line: u64,
    /// Username. It is empty only for a device of LibreQoS that has no MAC address.
    pub username: String,
    /// The customer's fields from the file.
    pub request: LocalUserRequest,
    /// The rates that the file defines for the customer's plan.
    pub plan_rate: Option<Rate>,
    /// The minimum rates, if the file has a column for them. They select one of the plans from LibreQoS's import.
    pub guarantee: Option<Rate>,
    /// Whether the plan's name suggests that the customer is blocked, and no option says what it means.
    pub has_debtors_plan: bool,
    /// Whether it has an expiry date in the future, which is not stored.
    pub has_future_expiry: bool,
}

/// A parsed customer file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CustomerFile {
    /// The valid rows, in file order. Those that are struck through come last.
    pub rows: Vec<CustomerRow>,
    /// What options must settle. The rows are read as the first answers would have them.
    pub questions: Vec<ImportQuestion>,
    /// The question to ask if a new customer has no password.
    pub password_question: Option<ImportQuestion>,
    /// The errors that no answer settles.
    pub errors: RowErrors,
    /// Number of rows left out.
    pub skipped: usize,
    /// What is left out although no option says so.
    pub warnings: Sample,
    /// Name of the encoding.
    pub encoding: String,
    /// The columns and their meanings.
    pub columns: Vec<ImportColumn>,
    /// Sheets and parts of columns that are not imported.
    pub unused: Vec<String>,
    /// Optional columns present in the file. Values without a column stay unchanged.
    pub present_columns: PresentColumns,
}

/// Optional columns present in a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PresentColumns {
    /// Both rates.
    pub rates: bool,
    /// Whether the file is a table, in which an empty cell may be a gap. A gateway's export omits only what is not set.
    pub is_table: bool,
    /// An IP address column.
    pub addresses: bool,
    /// A pool column.
    pub pools: bool,
}

/// Detects the format of a file and parses it.
fn parse(text: &str, options: &Options) -> Result<Sheet, ApiError> {
    if let Some(items) = routeros::json_items(text) {
        return routeros::json_sheet(items);
    }
    if routeros::is_export(text) {
        return routeros::sheet(text, options.encoding);
    }
    if super::syntax::routeros::printed::is_printed(text) {
        return routeros::printed_sheet(text);
    }
    if dhcpd::is_config(text) {
        return dhcpd::sheet(text);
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
    let table = Table::parse(super::libreqos::shaped_devices(text).as_deref().unwrap_or(text))?;
    radcheck::by_user(layout::sheet(table, options).ok_or_else(|| file_error(NO_HEADER))?)
}

impl From<TableError> for ApiError {
    fn from(error: TableError) -> Self {
        file_error(error.to_string())
    }
}

/// Fills the fields that the file says nothing about from the existing customer. Rates are cleared only if both
/// cells are empty, and a plan takes their place.
pub fn fill_missing(
    request: &mut LocalUserRequest,
    present_columns: PresentColumns,
    existing: Option<&Subscriber>,
) {
    let Some(existing) = existing else { return };
    let has_rate = request.rate_down.or(request.rate_up).is_some();
    let mut has_plan = !request.plan.as_ref().unwrap_or(&existing.plan).is_empty();
    let keeps_rate = !present_columns.rates && existing.rate.is_some();
    // Empty cells must not take a customer's last limit away. For that, a cell says `unlimited`.
    if !has_plan && !has_rate && !keeps_rate {
        request.plan = None;
        has_plan = !existing.plan.is_empty() && existing.rate.is_none();
    }
    let is_cleared = present_columns.rates && !has_rate && has_plan;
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
        let mut file = Self::default();
        let is_workbook = workbook::is_workbook(bytes);
        let mut sheet = if is_workbook {
            file.open_workbook(bytes, &options)?
        } else {
            file.open_text(bytes, &mut options)?
        };
        let shifted = sheet.take_shifted();
        sheet::check_count(sheet.rows.len())?;
        let mut columns = Columns::of(&sheet, &options);
        file.remove_remarks(&mut sheet, &mut columns, &options);

        let mut answered = query.clone();
        for step in questions::STEPS {
            let asked = step(&View { sheet: &sheet, columns: &columns, options: &options });
            if asked.is_empty() {
                continue;
            }
            for answer in asked.iter().filter_map(|question| question.answers.first()) {
                answered.answer(answer);
            }
            let is_encoding_guessed = options.is_encoding_guessed;
            options = Options { is_encoding_guessed, ..Options::parse(&answered, local_now)? };
            columns = Columns::of(&sheet, &options);
            file.questions.extend(asked);
            // Totals are told from customers by the login, which this answer may have named.
            file.remove_remarks(&mut sheet, &mut columns, &options);
        }
        let view = View { sheet: &sheet, columns: &columns, options: &options };
        file.password_question = questions::missing_password(&view);
        file.columns = examples::describe(&sheet, &columns, &options);
        file.unused.extend(columns.bursts(&sheet));
        file.present_columns = columns.present(&sheet);

        // An office may mark its blocked customers only by how their rows look.
        if is_workbook && !columns.has_states() {
            file.warnings.push(|| NO_STATES.to_owned());
            if let Some(line) = workbook::first_hidden_row(bytes)? {
                file.errors.push(line, "", HIDDEN_ROW.to_owned());
            }
        }

        let mut header_errors = columns.option_errors(&options);
        if !columns.has(Field::Username) {
            header_errors.push(
                "has no usernames: name their column with --column TITLE=username".to_owned(),
            );
        }
        if header_errors.is_empty() {
            for line in shifted {
                file.errors.push(line, "", sheet::SHIFTED.to_owned());
            }
            file.read_rows(&sheet, &columns, &options);
            if options.is_encoding_guessed {
                file.show_decoded_name();
            }
        }
        for message in header_errors {
            file.errors.push(sheet.line, "", message);
        }
        Ok(file)
    }

    fn open_workbook(&mut self, bytes: &[u8], options: &Options) -> Result<Sheet, ApiError> {
        let chosen = worksheets::choose(workbook::read(bytes)?, options)?;
        encoding_rs::UTF_8.name().clone_into(&mut self.encoding);
        self.questions.extend(chosen.question);
        self.unused = chosen.unused;
        radcheck::by_user(chosen.sheet)
    }

    fn open_text(&mut self, bytes: &[u8], options: &mut Options) -> Result<Sheet, ApiError> {
        let decoded = decode(bytes, options.encoding)?;
        let name = decoded.encoding.name();
        if decoded.is_malformed {
            return Err(file_error(format!(
                "is not valid {name}: name its encoding with --encoding"
            )));
        }
        name.clone_into(&mut self.encoding);
        options.is_encoding_guessed = options.encoding.is_none() && decoded.is_in_code_page();
        parse(&decoded.text, options)
    }

    fn remove_remarks(&mut self, sheet: &mut Sheet, columns: &mut Columns, options: &Options) {
        let count = sheet.rows.len();
        let remarks = layout::take_remarks(sheet, columns);
        if let Some(&first) = remarks.headings.first()
            && !options.skips_unnamed
        {
            let message = "is a heading, and the file has no states. If a heading marks blocked customers, add a column of states";
            let answer = ImportAnswer::new(
                ImportOption::SkipUnnamed,
                "true",
                "no heading does: leave them out",
            );
            self.questions.push(question(first, "", message.to_owned(), vec![answer]));
        }
        for line in remarks.harmless.into_iter().chain(remarks.headings) {
            self.leave_out(line, "it is a heading or a total");
        }
        // Their cells have counted among the columns' values.
        if sheet.rows.len() < count {
            *columns = Columns::of(sheet, options);
        }
    }

    /// Quotes a name that depends on the guessed code page, so that the operator can tell whether the guess is right.
    fn show_decoded_name(&mut self) {
        let sample = self.rows.iter().find_map(|row| {
            let LocalUserRequest { full_name, street_address, plan, .. } = &row.request;
            let mut texts =
                [Some(&row.username), full_name.as_ref(), street_address.as_ref(), plan.as_ref()]
                    .into_iter()
                    .flatten();
            Some((row.line, texts.find(|text| !text.is_ascii())?))
        });
        if let Some((line, name)) = sample {
            let encoding = &self.encoding;
            self.warnings.push(|| format!("line {line} reads {name:?} in {encoding}; if that is wrong, name the file's encoding"));
        }
    }

    fn leave_out(&mut self, line: u64, reason: &str) {
        self.skipped += 1;
        self.warnings.push(|| format!("line {line} is left out: {reason}"));
    }

    /// Adds the suspended customers of the rows that are struck through.
    fn add_struck(&mut self, struck: Vec<CustomerRow>) {
        if struck.is_empty() {
            return;
        }
        let mut listed = BTreeSet::from_iter(self.rows.iter().map(|row| row.username.clone()));
        // An office strikes a row through when it writes a newer one, so the last row counts.
        for customer in struck.into_iter().rev() {
            let line = customer.line;
            if listed.insert(customer.username.clone()) {
                self.warnings.push(|| format!("line {line} is suspended: it is struck through"));
                self.rows.push(customer);
            } else {
                self.leave_out(line, "it is struck through, and another row has its customer");
            }
        }
    }

    fn read_rows(&mut self, sheet: &Sheet, columns: &Columns, options: &Options) {
        let decides_routes = columns.decides(sheet, Field::Routes);
        let mut unnamed = Vec::new();
        let mut struck = Vec::new();
        for row in &sheet.rows {
            let mut customer = match cells::customer(row, &sheet.rows, columns, options) {
                Ok(Some(customer)) => customer,
                Ok(None) => {
                    self.skipped += 1;
                    continue;
                }
                Err(errors) => {
                    for error in errors {
                        self.errors.push(row.line, &error.path, error.message);
                    }
                    continue;
                }
            };
            let is_struck = columns.is_struck(row);
            if is_struck {
                customer.request.state = Some(UserState::Suspended);
            }
            // A device of LibreQoS, which alone has minimum rates, may still be matched by its address.
            if customer.username.is_empty() && customer.guarantee.is_none() {
                // A former customer's login has often been removed.
                let is_former = customer.request.state == Some(UserState::Suspended);
                if !is_former && !options.skips_unnamed {
                    unnamed.push(row.line);
                }
                self.leave_out(row.line, "it has no username or MAC address");
                continue;
            }
            // An empty list removes a customer's routes, whereas no list would keep them.
            if decides_routes {
                customer.request.routes.get_or_insert_default();
            }
            if is_struck {
                struck.push(customer);
            } else {
                self.rows.push(customer);
            }
        }
        self.add_struck(struck);

        if let Some(&first) = unnamed.first() {
            let message = format!(
                "is missing in {} of the rows: a customer needs a login name or a MAC address",
                unnamed.len()
            );
            let answer =
                ImportAnswer::new(ImportOption::SkipUnnamed, "true", "leave these rows out");
            self.questions.push(question(first, "username", message, vec![answer]));
        }
        let expiring = self.rows.iter().filter(|row| row.has_future_expiry).count();
        if expiring > 0 && !options.ignores_future_expiry {
            self.warnings.push(|| {
                format!(
                    "expiry dates in the future are not stored, and suspend nobody ({expiring})"
                )
            });
        }
    }
}
