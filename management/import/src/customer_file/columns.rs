//! Gives each column of a customer file its meaning.

use super::fields::{Field, LAST_NAMES, split_unit};
use super::options::Options;
use super::sheet::Sheet;
use super::unknown::{Doubt, is_ip};
use super::words::{self, is_among};
use super::{PresentColumns, cells, line_error};
use crate::table::Row;
use api::text::title_key;
use api::types::FieldError;
use api::types::import::ImportColumn;
use api::types::local_user::UserState;
use std::collections::BTreeSet;

/// The header of `bngctl --csv subscriber list`, whose rates are in bit/s.
const OWN_LIST: [&str; 4] = ["user", "state", "down", "up"];
/// Titles of states that are answered with yes or no.
const YES_OR_NO: &str =
    "active enabled isactive activo habilitado ativo ativado cliativado aktif активен actif aktiv";
/// Number of values that are examined to tell what a column holds.
const VALUES_EXAMINED: usize = 500;
/// Maximum length of a column's example.
const EXAMPLE_CHARS_MAX: usize = 60;

/// Returns the field that an option or else the built-in titles give to a normalised title.
fn field_of_title(key: &str, options: &Options) -> Option<Field> {
    if let Some(field) = options.columns.get(key) {
        return Some(*field);
    }
    let (name, _) = split_unit(key);
    Field::ALL.iter().copied().find(|field| field.has_title(name))
}

/// Returns whether a row is the header: it needs a username title and, if it has several cells, another known title.
/// One match is not enough, because a password could be `name`.
pub(super) fn is_header(keys: &[String], options: &Options) -> bool {
    let is_named = keys.iter().any(|key| options.columns.get(key) == Some(&Field::Username));
    if is_named {
        return true;
    }
    let fields: Vec<Field> = keys.iter().filter_map(|key| field_of_title(key, options)).collect();
    let has_other = fields.iter().any(|field| *field != Field::Username);
    // An option may name the passwords' column by its number, since its title is unknown.
    let has_numbered_password = keys.iter().enumerate().any(|(at, key)| {
        options.field("", at) == Some(Field::Password) && field_of_title(key, options).is_none()
    });
    let is_radcheck = keys.iter().any(|key| key == "attribute");
    fields.contains(&Field::Username)
        && (keys.len() == 1 || has_other || has_numbered_password || is_radcheck)
}

/// A column with a known meaning.
pub(super) struct Column {
    pub(super) title: String,
    /// The normalised title.
    pub(super) key: String,
    /// Its name in the options that errors suggest.
    pub(super) option_name: String,
    pub(super) field: Option<Field>,
    /// Whether it has only yes and empty cells, so that an empty one may mean no.
    pub(super) is_checkbox: bool,
    /// The suffix for its rates that have no unit.
    pub(super) unit: Option<&'static str>,
}

impl Column {
    /// Parses yes or no. Among states, `x` and the `s` of "sí" or "sim" could also mean suspended.
    pub(super) fn flag(&self, cell: &str) -> Option<bool> {
        let is_yes = matches!(cell, "s" | "S" | "x" | "X")
            && (self.is(Field::Suspended) || is_among(YES_OR_NO, &self.key));
        match words::flag(cell) {
            None if is_yes => Some(true),
            flag => flag,
        }
    }

    pub(super) fn is_password(&self) -> bool {
        matches!(self.field, Some(Field::Password | Field::ClearPassword))
    }

    fn is(&self, field: Field) -> bool {
        self.field == Some(field) || (field == Field::Password && self.is_password())
    }
}

/// The columns of a file, left to right.
pub(super) struct Columns(pub(super) Vec<Column>);

/// Returns the first values of a column that say something.
fn values(sheet: &Sheet, at: usize) -> Vec<&str> {
    rows_with_value(sheet, at).map(|row| row.cell(at)).collect()
}

fn rows_with_value(sheet: &Sheet, at: usize) -> impl Iterator<Item = &Row> {
    let has_value = move |row: &&Row| !cells::is_blank(row.cell(at)) && row.cell(at) != "0";
    sheet.rows.iter().filter(has_value).take(VALUES_EXAMINED)
}

/// Returns the unit that a title states or implies.
fn unit_of(title: &str, is_own_list: bool) -> Option<&'static str> {
    let key = title_key(title);
    let (name, unit) = split_unit(&key);
    // `MB/s` is bytes.
    if title.contains("B/s") || title.contains("Bps") {
        return None;
    }
    if unit.is_some() {
        return unit;
    }
    match name {
        "ratedown" | "rateup" | "mikrotikratelimit" | "profileratelimit" => Some("bit"),
        "wisprbandwidthmaxdown" | "wisprbandwidthmaxup" => Some("bit"),
        "pppddownstreamspeedlimit" | "pppdupstreamspeedlimit" => Some("k"),
        _ if is_own_list => Some("bit"),
        _ => None,
    }
}

impl Columns {
    /// Returns the columns, and the errors of those whose meaning is in doubt.
    pub(super) fn of(sheet: &Sheet, options: &Options) -> (Self, Vec<FieldError>) {
        let keys: Vec<String> = sheet.titles.iter().map(|title| title_key(title)).collect();
        let is_own_list = keys.iter().take(OWN_LIST.len()).eq(OWN_LIST);
        let mut this = Self(Vec::new());
        for (at, title) in sheet.titles.iter().enumerate() {
            let implied = unit_of(title, is_own_list);
            let unit = match keys[at].as_str() {
                // `rate_down` implies bit/s, unless the caller says otherwise.
                "ratedown" | "rateup" => options.rate_unit.or(implied),
                _ => implied.or(options.rate_unit),
            };
            this.0.push(Column {
                title: title.clone(),
                key: keys[at].clone(),
                option_name: sheet.option_name(at),
                is_checkbox: false,
                field: options.field(&keys[at], at),
                unit,
            });
        }

        this.assign_by_title(sheet, &keys);
        for (at, column) in this.0.iter_mut().enumerate().filter(|(_, c)| c.is(Field::State)) {
            let filled =
                sheet.rows.iter().map(|row| row.cell(at)).filter(|cell| !cells::is_blank(cell));
            let mut flags = filled.map(|cell| column.flag(cell)).peekable();
            column.is_checkbox = flags.peek().is_some() && flags.all(|flag| flag == Some(true));
        }
        let mut errors = this.skip_the_rest(sheet);
        errors.extend(this.states_in_notes(sheet, options));
        errors.extend(this.errors(sheet, &keys, options));
        (this, errors)
    }

    /// Gives each field the first free column that has one of its titles, least ambiguous title first.
    fn assign_by_title(&mut self, sheet: &Sheet, keys: &[String]) {
        let names = Vec::from_iter(keys.iter().map(|key| split_unit(key).0));
        for &field in Field::ALL {
            for title in field.titles().filter(|title| names.contains(title)) {
                // Both parts of a name are used, but not in addition to the whole.
                let joins =
                    matches!(field, Field::State | Field::Suspended) || is_among(LAST_NAMES, title);
                if !joins && self.has(field) {
                    continue;
                }
                let at =
                    (0..keys.len()).find(|at| names[*at] == title && self.0[*at].field.is_none());
                let Some(at) = at else { continue };
                if self.fits(field, title, &values(sheet, at)) {
                    self.0[at].field = Some(field);
                }
            }
        }
    }

    /// Returns whether the values agree with the field that a title suggests.
    fn fits(&self, field: Field, title: &str, values: &[&str]) -> bool {
        if field == Field::RateDownUp && title != "ratedownup" {
            // "Speed" does not say which of two rates is the download.
            let is_pair =
                |cell: &&str| cell.split('/').skip(1).any(|rest| rest.contains(char::is_numeric));
            return !(self.has(Field::RateDown)
                || self.has(Field::RateUp)
                || values.iter().any(is_pair));
        }
        // "Address" may also be the postal address.
        let is_street = |cell: &&str| cell.contains(char::is_alphabetic) && !is_ip(cell);
        title != "address" || values.is_empty() || !values.iter().all(is_street)
    }

    /// Skips the columns without a field, unless they may matter.
    fn skip_the_rest(&mut self, sheet: &Sheet) -> Vec<FieldError> {
        let mut errors = Vec::new();
        // Beside a PPP password, any other password is that of a customer portal.
        let has_ppp_password =
            self.0.iter().any(|column| column.is_password() && column.key.contains("ppp"));
        let rest = self.0.iter_mut().enumerate().filter(|(_, column)| column.field.is_none());
        for (at, Column { title, key, option_name, field, .. }) in rest {
            let is_spare = has_ppp_password && Field::Password.has_title(key);
            let doubt = if is_spare { None } else { Doubt::of(title, &values(sheet, at)) };
            match doubt {
                Some(doubt) => {
                    errors.push(line_error(sheet.line, title, doubt.message(option_name)))
                }
                None => *field = Some(Field::Skip),
            }
        }
        errors
    }

    /// Doubts the notes of a file that has no states, if one of them is a word for a blocked customer.
    fn states_in_notes(&self, sheet: &Sheet, options: &Options) -> Vec<FieldError> {
        if self.has(Field::State) || self.has(Field::Suspended) {
            return Vec::new();
        }
        let mut errors = Vec::new();
        for (at, Column { title, key, option_name, .. }) in self.0.iter().enumerate() {
            // An option for the column settles the doubt.
            if !Field::Note.has_title(key) || options.field(key, at).is_some() {
                continue;
            }
            let may_block = values(sheet, at)
                .iter()
                .any(|cell| words::state(cell).is_some_and(|state| state != UserState::Active));
            if may_block {
                let why = format!(
                    "may hold a state: use --column {option_name}=state or --column {option_name}=note"
                );
                errors.push(line_error(sheet.line, title, why));
            }
        }
        errors
    }

    /// Returns the errors of the header as a whole.
    fn errors(&self, sheet: &Sheet, keys: &[String], options: &Options) -> Vec<FieldError> {
        let mut messages = Vec::new();
        for name in options.columns.keys() {
            let is_number = name.parse::<usize>().is_ok_and(|n| (1..=keys.len()).contains(&n));
            if !keys.contains(name) && !is_number {
                messages.push(format!("has no column {name:?}"));
            }
        }
        for &field in Field::ALL {
            let count = self.0.iter().filter(|column| column.is(field)).count();
            if count > 1 && !field.may_repeat() {
                messages.push(format!("has several columns for {}", field.name()));
            }
        }
        if !self.has(Field::Username) {
            let why = "has no usernames: name their column with --column TITLE=username";
            messages.push(why.to_owned());
        }
        messages.into_iter().map(|message| line_error(sheet.line, "", message)).collect()
    }

    fn has(&self, field: Field) -> bool {
        self.0.iter().any(|column| column.is(field))
    }

    /// Whether the file decides on a field, so that a customer without a value loses it.
    pub(super) fn decides(&self, sheet: &Sheet, field: Field) -> bool {
        if self.has(field) {
            return true;
        }
        // A column that is skipped may have had the value, so then a missing value means nothing.
        let is_left_out = self.0.iter().any(|column| {
            let key = split_unit(&column.key).0;
            column.is(Field::Skip) && field.related().iter().any(|field| field.has_title(key))
        });
        sheet.implied.contains(&field) && !is_left_out
    }

    pub(super) fn present(&self, sheet: &Sheet) -> PresentColumns {
        let has = |field| self.decides(sheet, field);
        let has_pair = has(Field::RateDownUp) || has(Field::RateUpDown);
        PresentColumns {
            rates: has_pair || (has(Field::RateDown) && has(Field::RateUp)),
            addresses: has(Field::Address),
            pools: has(Field::Pool),
        }
    }

    /// Names the columns whose rates are followed by RouterOS's burst settings, which are not imported.
    pub(super) fn bursts(&self, sheet: &Sheet) -> Vec<String> {
        let has_burst = |(at, column): &(usize, &Column)| {
            matches!(column.field, Some(Field::RateUpDown | Field::RateDownUp | Field::PlanRate))
                && sheet.rows.iter().any(|row| cells::has_burst(row.cell(*at)))
        };
        let all = self.0.iter().enumerate().filter(has_burst);
        all.map(|(_, column)| format!("the burst in {}", column.title)).collect()
    }

    /// Returns a value of a column as its example. That is never a password, or what may be one in an invalid row.
    fn example<'a>(&self, sheet: &'a Sheet, at: usize, options: &Options) -> &'a str {
        let column = &self.0[at];
        let values = values(sheet, at);
        // The passwords may be under a title in another language.
        let may_be_password = column.field.is_none_or(|field| field == Field::Skip)
            && !self.has(Field::Password)
            && 2 * BTreeSet::from_iter(&values).len() > values.len();
        let has_password_title = Field::Password.titles().any(|title| column.key.contains(title));
        if column.is_password() || may_be_password || has_password_title {
            return "";
        }

        let rows = &sheet.rows[..sheet.rows.len().min(VALUES_EXAMINED)];
        let example = rows_with_value(sheet, at).find(|row| {
            !cells::may_be_password(row, at, &self.0, rows)
                || cells::customer(row, &[], self, options).is_ok()
        });
        example.map_or("", |row| row.cell(at))
    }

    /// Describes the columns.
    pub(super) fn describe(&self, sheet: &Sheet, options: &Options) -> Vec<ImportColumn> {
        let mut all = Vec::new();
        for (at, column) in self.0.iter().enumerate() {
            all.push(ImportColumn {
                title: column.title.chars().take(EXAMPLE_CHARS_MAX).collect(),
                field: column.field.map(|field| field.name().to_owned()),
                example: self.example(sheet, at, options).chars().take(EXAMPLE_CHARS_MAX).collect(),
            });
        }
        all
    }
}
