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

/// Returns whether a row is the header: it needs a username title and, if it has several cells, another known title.
/// One match is not enough, because a password could be `name`.
pub(super) fn is_header(keys: &[String], options: &Options) -> bool {
    let field = |key: &String| {
        let name = split_unit(key).0;
        let has_title = |field: &Field| field.has_title(name);
        options.columns.get(key).copied().or_else(|| Field::ALL.iter().copied().find(has_title))
    };
    let fields: Vec<Field> = keys.iter().filter_map(field).collect();
    let is_named = keys.iter().any(|key| options.columns.get(key) == Some(&Field::Username));
    let has_other = fields.iter().any(|field| *field != Field::Username)
        || (0..keys.len())
            .any(|at| options.field("", at) == Some(Field::Password) && field(&keys[at]).is_none());
    let is_radcheck = keys.iter().any(|key| key == "attribute");
    is_named || fields.contains(&Field::Username) && (keys.len() == 1 || has_other || is_radcheck)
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
        words::flag(cell).or(is_yes.then_some(true))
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
    let is_bytes = title.contains("B/s") || title.contains("Bps");
    unit.filter(|_| !is_bytes).or(match name {
        _ if is_bytes => None,
        "ratedown" | "rateup" | "mikrotikratelimit" | "profileratelimit" => Some("bit"),
        "wisprbandwidthmaxdown" | "wisprbandwidthmaxup" => Some("bit"),
        "pppddownstreamspeedlimit" | "pppdupstreamspeedlimit" => Some("k"),
        _ => is_own_list.then_some("bit"),
    })
}

impl Columns {
    /// Returns the columns, and the errors of those whose meaning is in doubt.
    pub(super) fn of(sheet: &Sheet, options: &Options) -> (Self, Vec<FieldError>) {
        let keys: Vec<String> = sheet.titles.iter().map(|title| title_key(title)).collect();
        let is_own_list = keys.iter().take(OWN_LIST.len()).eq(OWN_LIST);
        let column = |(at, title): (usize, &String)| {
            // `rate_down` implies bit/s, unless the caller says otherwise.
            let is_own = matches!(&*keys[at], "ratedown" | "rateup");
            let given = options.rate_unit;
            let unit = given.filter(|_| is_own).or(unit_of(title, is_own_list)).or(given);
            Column {
                title: title.clone(),
                key: keys[at].clone(),
                option_name: sheet.option_name(at),
                is_checkbox: false,
                field: options.field(&keys[at], at),
                unit,
            }
        };
        let mut this = Self(sheet.titles.iter().enumerate().map(column).collect());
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

    fn assign_by_title(&mut self, sheet: &Sheet, keys: &[String]) {
        let names = Vec::from_iter(keys.iter().map(|key| split_unit(key).0));
        for &field in Field::ALL {
            for title in field.titles().filter(|title| names.contains(title)) {
                // Both parts of a name are used, but not in addition to the whole.
                let joins =
                    matches!(field, Field::State | Field::Suspended) || is_among(LAST_NAMES, title);
                let is_free = joins || !self.has(field);
                let at =
                    (0..keys.len()).find(|at| names[*at] == title && self.0[*at].field.is_none());
                let Some(at) = at.filter(|_| is_free) else { continue };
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
        let is_street = |cell: &&str| cell.contains(char::is_alphabetic) && !is_ip(cell);
        title != "address" || values.is_empty() || !values.iter().all(is_street)
    }

    /// Skips the columns without a field, unless they may matter.
    fn skip_the_rest(&mut self, sheet: &Sheet) -> Vec<FieldError> {
        let mut errors = Vec::new();
        // The other password is then that of a customer portal.
        let has_ppp_password =
            self.0.iter().any(|column| column.is_password() && column.key.contains("ppp"));
        let rest = self.0.iter_mut().enumerate().filter(|(_, column)| column.field.is_none());
        for (at, Column { title, key, option_name, field, .. }) in rest {
            let is_spare = has_ppp_password && Field::Password.has_title(key);
            match Doubt::of(title, &values(sheet, at)).filter(|_| !is_spare) {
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
        let blocks =
            |cell: &&str| words::state(cell).is_some_and(|state| state != UserState::Active);
        let doubted = self.0.iter().enumerate().filter(|(at, column)| {
            Field::Note.has_title(&column.key)
                && options.field(&column.key, *at).is_none()
                && values(sheet, *at).iter().any(blocks)
        });
        let error = |(_, Column { title, option_name, .. }): (usize, &Column)| {
            let why = format!(
                "may hold a state: use --column {option_name}=state or --column {option_name}=note"
            );
            line_error(sheet.line, title, why)
        };
        doubted.map(error).collect()
    }

    fn errors(&self, sheet: &Sheet, keys: &[String], options: &Options) -> Vec<FieldError> {
        let error = |message| line_error(sheet.line, "", message);
        let is_column = |name: &&String| {
            keys.contains(name) || name.parse().is_ok_and(|n: usize| (1..=keys.len()).contains(&n))
        };
        let unknown = options.columns.keys().filter(|name| !is_column(name));
        let mut errors: Vec<_> =
            unknown.map(|name| error(format!("has no column {name:?}"))).collect();
        let count = |field| self.0.iter().filter(|column| column.is(field)).count();
        let repeated = Field::ALL.iter().filter(|f| !f.may_repeat() && count(**f) > 1);
        errors.extend(repeated.map(|f| error(format!("has several columns for {}", f.name()))));
        if !self.has(Field::Username) {
            errors.push(error(
                "has no usernames: name their column with --column TITLE=username".into(),
            ));
        }
        errors
    }

    fn has(&self, field: Field) -> bool {
        self.0.iter().any(|column| column.is(field))
    }

    /// Whether the file decides on a field, so that a customer without a value loses it.
    pub(super) fn decides(&self, sheet: &Sheet, field: Field) -> bool {
        let is_left_out = |column: &Column| {
            let key = split_unit(&column.key).0;
            column.is(Field::Skip) && field.related().iter().any(|field| field.has_title(key))
        };
        self.has(field) || (sheet.implied.contains(&field) && !self.0.iter().any(is_left_out))
    }

    pub(super) fn present(&self, sheet: &Sheet) -> PresentColumns {
        let has = |field| self.decides(sheet, field);
        let has_pair = has(Field::RateDownUp) || has(Field::RateUpDown);
        PresentColumns {
            rates: has_pair || has(Field::RateDown) && has(Field::RateUp),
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

    /// Describes the columns. No example is a password, or what may be one in an invalid row.
    pub(super) fn describe(&self, sheet: &Sheet, options: &Options) -> Vec<ImportColumn> {
        let is_valid = |row: &Row| cells::customer(row, &[], self, options).is_ok();
        let rows = &sheet.rows[..sheet.rows.len().min(VALUES_EXAMINED)];
        let short = |text: &str| text.chars().take(EXAMPLE_CHARS_MAX).collect();
        let describe = |(at, column): (usize, &Column)| {
            let (key, values) = (&column.key, values(sheet, at));
            // The passwords may be under a title in another language.
            let may_be_password = column.field.is_none_or(|field| field == Field::Skip)
                && !self.has(Field::Password)
                && 2 * BTreeSet::from_iter(&values).len() > values.len();
            let is_secret = column.is_password()
                || may_be_password
                || Field::Password.titles().any(|title| key.contains(title));
            let example = rows_with_value(sheet, at)
                .find(|row| !cells::may_be_password(row, at, &self.0, rows) || is_valid(row))
                .filter(|_| !is_secret);
            ImportColumn {
                title: short(&column.title),
                field: column.field.map(|field| field.name().to_owned()),
                example: short(example.map_or("", |row| row.cell(at))),
            }
        };
        self.0.iter().enumerate().map(describe).collect()
    }
}
