//! Options, progress and result of a customer import.

use super::local_user::UserState;
use super::{ErrorBody, FieldError};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Maximum size of a customer file.
pub const FILE_BYTES_MAX: usize = 32 << 20;

/// Options of a customer import.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub struct ImportQuery {
    /// Report the result without changing anything.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Like `dry_run`, but invalid lines are listed in the report instead of failing the request.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub preview: bool,
    /// Encoding of the file; detected by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[param(example = "windows-1251")]
    pub encoding: Option<String>,
    /// Unit of the rates that have none in their cell or title: `bit`, `k`, `M` or `G`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_unit: Option<String>,
    /// Meanings of columns, as comma-separated `COLUMN=FIELD`. A column is given by its title or number.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[param(example = "Contract=username,7=skip")]
    pub columns: Option<String>,
    /// Meanings of state values, as comma-separated `VALUE=STATE`. The state `skip` leaves those rows out.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[param(example = "debtor=restricted,pending=skip")]
    pub states: Option<String>,
    /// New names of plans, as comma-separated `VALUE=PLAN`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[param(example = "1=home,2=business")]
    pub plans: Option<String>,
    /// Accept expiry dates in the future. They are not stored, so those customers are not suspended on that day.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ignore_future_expiry: bool,
    /// The sheets of a workbook to read, as comma-separated names or numbers. By default, the one that lists customers.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[param(example = "North,South")]
    pub sheets: Option<String>,
    /// Leave out the rows that have neither a username nor a MAC address.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub skip_unnamed: bool,
}

impl ImportQuery {
    /// Adds the options of an answer.
    pub fn answer(&mut self, answer: &ImportAnswer) {
        for value in &answer.values {
            match answer.option {
                ImportOption::Columns => append(&mut self.columns, value),
                ImportOption::States => append(&mut self.states, value),
                ImportOption::Sheets => append(&mut self.sheets, value),
                ImportOption::RateUnit => self.rate_unit = Some(value.clone()),
                ImportOption::IgnoreFutureExpiry => self.ignore_future_expiry = true,
                ImportOption::SkipUnnamed => self.skip_unnamed = true,
            }
        }
    }
}

fn append(list: &mut Option<String>, item: &str) {
    let list = list.get_or_insert_default();
    if !list.is_empty() {
        list.push(',');
    }
    list.push_str(item);
}

/// Something that is missing or contested in a file, and that an option settles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportQuestion {
    /// The place in the file.
    #[schema(example = "line 1, End Date")]
    pub path: String,
    /// What is missing or contested.
    pub message: String,
    /// The possible answers. The rest of the report assumes the first, which is the most careful about blocked customers.
    pub answers: Vec<ImportAnswer>,
}

impl ImportQuestion {
    /// Returns the question as the error that fails an import, with a line for each answer.
    #[must_use]
    pub fn to_error(&self) -> FieldError {
        let mut message = self.message.clone();
        for answer in &self.answers {
            message += &format!("\n    {}  ({})", answer.flags(), answer.meaning);
        }
        FieldError::new(&self.path, message)
    }
}

/// An answer to a question of an import.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportAnswer {
    /// Its effect, in words.
    pub meaning: String,
    /// The query parameter that gives this answer.
    pub option: ImportOption,
    /// The values to add to that parameter.
    #[schema(example = json!(["4=skip"]))]
    pub values: Vec<String>,
}

impl ImportAnswer {
    /// Creates an answer with one value.
    pub fn new(option: ImportOption, value: impl Into<String>, meaning: impl Into<String>) -> Self {
        Self { meaning: meaning.into(), option, values: vec![value.into()] }
    }

    /// Returns the answer as flags of `bngctl subscriber import`.
    #[must_use]
    pub fn flags(&self) -> String {
        let flags = self.values.iter().map(|value| match self.option {
            ImportOption::Columns => format!("--column {value}"),
            ImportOption::States => format!("--state {value}"),
            ImportOption::Sheets => format!("--sheet {value}"),
            ImportOption::RateUnit => format!("--rate-unit {value}"),
            ImportOption::IgnoreFutureExpiry => "--ignore-future-expiry".to_owned(),
            ImportOption::SkipUnnamed => "--skip-unnamed".to_owned(),
        });
        flags.collect::<Vec<_>>().join(" ")
    }
}

/// A query parameter of an import that answers a question.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ImportOption {
    /// `columns`.
    Columns,
    /// `states`.
    States,
    /// `sheets`.
    Sheets,
    /// `rate_unit`.
    RateUnit,
    /// `ignore_future_expiry`.
    IgnoreFutureExpiry,
    /// `skip_unnamed`.
    SkipUnnamed,
}

/// The number of a file's customers in each state after the import.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StateCounts {
    /// Active customers.
    pub active: usize,
    /// Customers in the walled garden.
    pub restricted: usize,
    /// Suspended customers.
    pub suspended: usize,
}

impl StateCounts {
    /// Counts one customer.
    pub fn add(&mut self, state: UserState) {
        match state {
            UserState::Active => self.active += 1,
            UserState::Restricted => self.restricted += 1,
            UserState::Suspended => self.suspended += 1,
        }
    }
}

impl std::fmt::Display for StateCounts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { active, restricted, suspended } = self;
        write!(f, "{active} active, {restricted} restricted, {suspended} suspended")
    }
}

/// Result of a customer import.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportReport {
    /// Number of customers added.
    pub added: usize,
    /// Number of customers updated.
    pub changed: usize,
    /// Number of customers that already matched the file.
    pub unchanged: usize,
    /// Whether this was a dry run.
    pub dry_run: bool,
    /// Detected file encoding.
    #[schema(example = "UTF-8")]
    pub encoding: String,
    /// Titles of the ignored columns.
    pub unused: Vec<String>,
    /// Number of rows left out: by the option `states`, because they are for another service such as L2TP, or as `warnings` says.
    #[serde(default)]
    pub skipped: usize,
    /// The file's columns and their meanings.
    #[serde(default)]
    pub columns: Vec<ImportColumn>,
    /// Customers who can connect afterwards and could not before, including new ones.
    #[serde(default)]
    pub let_in: Sample,
    /// Customers who become suspended or restricted, including new ones.
    #[serde(default)]
    pub suspended: Sample,
    /// Existing customers who change, each with the names of its changed fields.
    #[serde(default)]
    pub updated: Sample,
    /// Plans of the file that are not configured. If the file defines their rates, the customers get those as their own.
    /// Otherwise their rows are errors.
    #[serde(default)]
    pub unknown_plans: Sample,
    /// Rows that are left out, expiry dates that are not stored, and shared limits that cannot keep their customers' guarantees afterwards.
    #[serde(default)]
    pub warnings: Sample,
    /// The file's customers by state.
    #[serde(default)]
    pub states: StateCounts,
    /// With `preview`, what options must settle before the import.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub questions: Vec<ImportQuestion>,
    /// With `preview`, the errors that would fail the import: one for each question, then at most 100 others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<FieldError>,
}

impl ImportReport {
    /// Returns the errors that are not questions.
    #[must_use]
    pub fn other_errors(&self) -> &[FieldError] {
        self.errors.get(self.questions.len()..).unwrap_or_default()
    }
}

/// A column of a customer file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportColumn {
    /// Its title.
    pub title: String,
    /// The field that it sets, or `skip`. Null only from nodes before release 0.5.0, if the option `columns` must say.
    pub field: Option<String>,
    /// Its first value; empty for passwords.
    pub example: String,
    /// Its first three different values; none for passwords.
    #[serde(default)]
    pub examples: Vec<String>,
}

/// The size of a list, and its first entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Sample {
    /// Number of entries.
    pub count: usize,
    /// At most 1000 of them.
    pub first: Vec<String>,
}

impl Sample {
    const ENTRIES_MAX: usize = 1000;

    /// Adds an entry.
    pub fn push(&mut self, entry: impl FnOnce() -> String) {
        self.count += 1;
        if self.first.len() < Self::ENTRIES_MAX {
            self.first.push(entry());
        }
    }
}

/// One line of the progress stream of an import. The last is `done` or `failed`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "stage", rename_all = "snake_case")]
pub enum ImportProgress {
    /// The file is being parsed.
    Reading,
    /// The rows are being compared with the existing customers.
    Checking {
        /// Rows checked so far.
        done: usize,
        /// Number of rows.
        total: usize,
    },
    /// The customers are being committed.
    Writing,
    /// The import has succeeded.
    Done {
        /// Its result.
        report: Box<ImportReport>,
    },
    /// The import has failed.
    Failed {
        /// The HTTP status of the error.
        status: u16,
        /// The error.
        error: Box<ErrorBody>,
    },
}
