//! Converts the cells of one row to a customer.

use super::columns::{Column, Columns};
use super::options::Options;
use super::unknown::Doubt;
use super::words::{self, DISABLED_GROUP, is_among};
use super::{CustomerRow, Field, line_error};
use crate::libreqos::megabits;
use crate::syntax::is_masked;
use crate::table::Row;
use api::text::title_key;
use api::types::FieldError;
use api::types::local_user::{LocalUserRequest, UserState};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use jiff::civil::Date;
use jiff::fmt::strtime::BrokenDownTime;
use model::{ParseRateError, Rate, Secret, parse_rate};
use std::borrow::Cow;

/// Password prefix used in django-freeradius exports.
pub(super) const CLEARTEXT: &str = "cleartext$";
/// More routes than any customer can have. It bounds the memory for a row.
const ROUTES_MAX: usize = 16;
/// RouterOS services whose secrets are for tunnels, not for subscribers.
const OTHER_SERVICES: [&str; 5] = ["async", "l2tp", "ovpn", "pptp", "sstp"];
const OUR_SERVICES: &str = "any pppoe ppp ipoe dhcp static internet";
/// Date formats. Where day and month can be swapped, both readings must agree on whether the date has passed.
const DATE_FORMATS: [&str; 12] = [
    "%Y-%m-%d", "%Y/%m/%d", "%d.%m.%Y", "%d/%m/%Y", "%m/%d/%Y", "%d-%m-%Y", "%d %B %Y", "%B %d %Y",
    "%B/%d/%Y", "%d %b %Y", "%b %d %Y", "%b/%d/%Y",
];
const EPOCH: Date = jiff::civil::date(1970, 1, 1);

/// Why a cell cannot be imported.
#[derive(Debug, thiserror::Error)]
enum CellError {
    #[error(
        "is {what}; PPP needs the clear-text password. Keep the stored ones with --column {column}=skip, \
         or use --column {column}=clear_password if this is the password"
    )]
    NoClearText { what: &'static str, column: String },
    /// A value, and what is wrong with it.
    #[error("{0:?} {1}")]
    Value(String, &'static str),
    #[error(transparent)]
    Rate(#[from] ParseRateError),
    #[error("{}", Doubt::FewValues.message(.0))]
    UnknownService(String),
    #[error("{0}")]
    Other(&'static str),
}

impl CellError {
    /// Returns the message without any of the cell's text.
    fn without_value(&self) -> String {
        match self {
            Self::Value(_, why) => (*why).to_owned(),
            Self::Rate(_) => "is not a rate such as 50M".to_owned(),
            Self::NoClearText { .. } | Self::UnknownService(_) | Self::Other(_) => self.to_string(),
        }
    }
}

/// Returns whether a cell has one of the ways in which exports write "nothing".
pub(super) fn is_blank(cell: &str) -> bool {
    matches!(cell, "" | "-" | "*" | "NULL" | "\\N" | "0.0.0.0" | "::/64")
        || cell.starts_with("0000-00-00")
}

/// Returns whether a password looks like a hash exported from another system.
fn is_hash(text: &str) -> bool {
    let has_scheme = (text.starts_with('$') && text[1..].contains('$'))
        || (text.starts_with('{') && text.contains('}'))
        || ["pbkdf2", "argon2", "bcrypt", "scrypt", "md5$", "sha1$"]
            .iter()
            .any(|name| text.starts_with(name));
    // The lengths of MD5 or NT, SHA-1 and SHA-2.
    let hex = text.trim_start_matches('*').trim_start_matches("0x");
    let is_hex = [32, 40, 56, 64, 96, 128].contains(&hex.len())
        && hex.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_base64 = text.ends_with('=')
        && BASE64_STANDARD
            .decode(text)
            .is_ok_and(|digest| [16, 20, 32, 64].contains(&digest.len()));
    (has_scheme && text.len() >= 20) || is_hex || is_base64
}

/// Checks a password in the column that options call `name`.
fn check_clear_text(password: &str, name: &str) -> Result<(), CellError> {
    let what = match password {
        _ if is_hash(password) => "a hash",
        _ if password.len() > 3 && is_masked(password) => "masked",
        _ if password.starts_with("[BLOB") => "a placeholder",
        _ if password.contains("E+") && password.replace(',', ".").parse::<f64>().is_ok() => {
            "a number that a spreadsheet has rounded"
        }
        _ => return Ok(()),
    };
    Err(CellError::NoClearText { what, column: name.to_owned() })
}

/// Returns a rate with its unit in the form that [`parse_rate`] knows.
pub(super) fn rate_text(text: &str) -> Cow<'_, str> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    match &*title_key(unit) {
        "кбит" | "кбитс" => format!("{number}k").into(),
        "mega" | "megas" | "мбит" | "мбитс" => format!("{number}M").into(),
        "giga" | "gigas" | "гбит" | "гбитс" => format!("{number}G").into(),
        _ => text.into(),
    }
}

fn rate(text: &str, column: &Column) -> Result<u64, CellError> {
    let text = &*rate_text(text.trim());
    let is_bare = text.chars().all(|c| c.is_ascii_digit() || matches!(c, '.' | ','));
    let parsed = match column.unit {
        _ if !is_bare || text == "0" => parse_rate(text),
        // Without a suffix, the parser rejects numbers that are too small to be meant as bit/s.
        Some("bit") => parse_rate(text),
        Some(unit) => parse_rate(&format!("{text}{unit}")),
        None => {
            return Err(CellError::Value(
                text.into(),
                "has no unit: name it with --rate-unit bit, k, M or G",
            ));
        }
    };
    Ok(parsed?)
}

/// Parses `FIRST/SECOND`, or one rate for both directions. RouterOS's burst settings after the rates are ignored.
fn rate_pair(cell: &str, column: &Column) -> Result<(u64, u64), CellError> {
    if let Ok(both) = rate(cell, column) {
        return Ok((both, both));
    }
    let (first, rest) = cell.split_once('/').unwrap_or((cell, cell));
    let second = rate(rest, column)
        .or_else(|_| rate(rest.split_whitespace().next().unwrap_or_default(), column));
    Ok((rate(first, column)?, second?))
}

/// Returns whether a pair of rates is followed by a burst rate.
pub(super) fn has_burst(cell: &str) -> bool {
    let mut pairs = cell.split_whitespace();
    pairs.next().is_some_and(|rates| rates.trim_end_matches('/').contains('/'))
        && pairs.next().is_some_and(|burst| burst.starts_with(|c| matches!(c, '1'..='9')))
}

/// Returns each reading of a date, in days since 1970.
pub(super) fn dates(cell: &str) -> Vec<i64> {
    let text = cell.replace(',', "");
    let readings = DATE_FORMATS.iter().filter_map(|format| {
        // A time of day may follow.
        let (parsed, _) = BrokenDownTime::parse_prefix(format, &text).ok()?;
        let days = parsed.to_date().ok()?.duration_since(EPOCH).as_hours() / 24;
        if days >= 0 { Some(days) } else { None }
    });
    readings.collect()
}

/// Returns whether the date in a cell is before today.
fn has_passed(cell: &str, today: i64) -> Result<bool, CellError> {
    match dates(cell).iter().map(|day| *day < today).collect::<Vec<_>>()[..] {
        [] => Err(CellError::Value(cell.into(), "is not a date such as 2027-01-31")),
        [one, other] if one != other => {
            Err(CellError::Value(cell.into(), "is ambiguous: write it as YYYY-MM-DD"))
        }
        [one, ..] => Ok(one),
    }
}

/// Returns whether text that was decoded as Windows-1252 looks like another script, which has no ASCII letters.
fn is_garbled(text: &str) -> bool {
    text.split(|c: char| c.is_ascii()).any(|run| run.chars().count() >= 3)
}

/// A customer while its cells are read.
#[derive(Default)]
struct Draft {
    username: String,
    request: LocalUserRequest,
    plan_rate: Option<Rate>,
    guarantee: Option<Rate>,
    has_debtors_plan: bool,
    is_skipped: bool,
}

fn join(text: &mut Option<String>, separator: &str, cell: &str) {
    let text = text.get_or_insert_default();
    if !text.is_empty() && !cell.is_empty() {
        text.push_str(separator);
    }
    text.push_str(cell);
}

fn strictness(state: UserState) -> u8 {
    match state {
        UserState::Active => 0,
        UserState::Restricted => 1,
        UserState::Suspended => 2,
    }
}

impl Draft {
    /// Sets the state, unless another column has set a stricter one.
    fn restrict_to(&mut self, state: UserState) {
        if self.request.state.is_none_or(|earlier| strictness(earlier) < strictness(state)) {
            self.request.state = Some(state);
        }
    }

    /// Reads one state. The option `--state` takes precedence over the built-in words, and may skip the row.
    fn state(&mut self, cell: &str, column: &Column, options: &Options) -> Result<(), CellError> {
        let is_inverted = column.field == Some(Field::Suspended);
        let flag = column.flag(cell);
        // `--state 1=active`, meant for a column of states, must not reverse a column such as "blocked".
        let given = options.states.get(&title_key(cell)).copied().filter(|given| match flag {
            Some(is_set) if is_inverted => is_set && *given != Some(UserState::Active),
            _ => true,
        });
        let known = match flag {
            Some(flag) if flag == is_inverted => Some(UserState::Suspended),
            Some(_) => Some(UserState::Active),
            None => words::state(cell),
        };
        match given.or(known.map(Some)) {
            Some(Some(state)) => self.restrict_to(state),
            Some(None) => self.is_skipped = true,
            None => {
                return Err(CellError::Value(
                    cell.into(),
                    "is not a known state: use --state VALUE=STATE with active, suspended, restricted or skip",
                ));
            }
        }
        Ok(())
    }

    /// Reads one state or several: an address can be in several lists, and a user in several groups.
    fn states(&mut self, cell: &str, column: &Column, options: &Options) -> Result<(), CellError> {
        if options.states.contains_key(&title_key(cell)) {
            return self.state(cell, column, options);
        }
        cell.split([',', '\n']).try_for_each(|state| self.state(state.trim(), column, options))
    }

    /// Reads a plan. Some systems block a customer by its plan or group.
    fn plan(&mut self, name: &str, column: &Column, options: &Options) -> Result<(), CellError> {
        if name == DISABLED_GROUP {
            return self.state(name, column, options);
        }
        let key = title_key(name);
        self.request.plan = Some(options.plans.get(&key).map_or(name, String::as_str).to_owned());
        let is_debtors_plan = words::is_debtors_plan(name);
        if is_debtors_plan && options.states.contains_key(&key) {
            return self.state(name, column, options);
        }
        self.has_debtors_plan = is_debtors_plan;
        Ok(())
    }

    fn password(&mut self, cell: &str, options: &Options) -> Result<(), CellError> {
        let text = cell.strip_prefix(CLEARTEXT).unwrap_or(cell);
        if text.contains('\n') {
            return Err(CellError::Other("has several lines or values; check the quotes"));
        }
        if options.is_encoding_guessed && !text.is_ascii() {
            return Err(CellError::Other(
                "depends on the file's encoding: name it, as in --encoding windows-1252",
            ));
        }
        self.request.password = if text.is_empty() { None } else { Some(Secret::new(text)) };
        Ok(())
    }

    /// Reads an address, a list of an address and routed networks, or a pool name.
    fn address(&mut self, cell: &str, column: &Column) {
        let may_be_pool = title_key(&column.title) == "remoteaddress";
        if may_be_pool && cell.starts_with(char::is_alphabetic) {
            self.request.pool = Some(cell.to_owned());
            return;
        }
        for item in cell.split([',', ';', '\n']).map(str::trim).filter(|item| !item.is_empty()) {
            let host = item.strip_suffix("/32").unwrap_or(item);
            if self.request.address.is_none() && !host.contains('/') {
                self.request.address = Some(host.to_owned());
            } else {
                self.routes(item);
            }
        }
    }

    /// Reads a list of networks. A gateway and a metric may follow a network, as in Framed-Route.
    fn routes(&mut self, cell: &str) {
        let networks =
            cell.split([',', ';', '\n']).filter_map(|item| item.split_whitespace().next());
        let with_length = |network: &str| {
            if network.contains('/') { network.to_owned() } else { format!("{network}/32") }
        };
        self.request.routes.get_or_insert_default().extend(networks.map(with_length));
    }

    /// Reads a minimum rate. Megabits are rounded as in the names of the plans that hold them.
    fn guarantee(&mut self, cell: &str, column: &Column) -> Result<(), CellError> {
        let rounded = if column.unit == Some("M") { megabits(cell) } else { None };
        let bps = match rounded {
            Some(bps) => bps,
            None if is_blank(cell) => 0,
            None => rate(cell, column)?,
        };
        let guarantee = self.guarantee.get_or_insert_default();
        if column.field == Some(Field::GuaranteedDown) {
            guarantee.down_bps = bps;
        } else {
            guarantee.up_bps = bps;
        }
        Ok(())
    }

    fn expiry(&mut self, cell: &str, options: &Options) -> Result<(), CellError> {
        if has_passed(cell, options.today)? {
            self.restrict_to(UserState::Suspended);
        } else if !options.ignores_future_expiry {
            return Err(CellError::Other(
                "is in the future, and customers are not suspended by date: accept that with --ignore-future-expiry",
            ));
        }
        Ok(())
    }

    fn read(
        &mut self,
        row: &Row,
        at: usize,
        column: &Column,
        options: &Options,
    ) -> Result<(), CellError> {
        let cell = row.cell(at);
        let field = column.field.unwrap_or(Field::Skip);
        if field != Field::Skip && options.is_encoding_guessed && is_garbled(cell) {
            return Err(CellError::Other(
                "is not Western European text: name the file's encoding, as in --encoding windows-1251",
            ));
        }

        // Exports of databases write these for a missing value.
        let is_null = matches!(cell, "NULL" | "\\N");
        let text = if is_null { "" } else { cell };
        let request = &mut self.request;
        match field {
            Field::Username => cell.clone_into(&mut self.username),
            Field::Password if is_null => {}
            Field::Password | Field::ClearPassword => {
                if field == Field::Password {
                    check_clear_text(cell, &column.option_name)?;
                }
                self.password(row.verbatim(at), options)?;
            }
            Field::State if column.is_checkbox && is_blank(cell) => {
                let doubt =
                    "is empty, which may mean no: use --state =suspended or --state =active";
                self.state("", column, options).map_err(|_| CellError::Other(doubt))?;
            }
            Field::FullName => join(&mut request.full_name, " ", text),
            Field::Phone => request.phone = Some(text.to_owned()),
            Field::Note => join(&mut request.note, ", ", text),
            Field::Plan => self.plan(text, column, options)?,
            Field::Prefix => {
                request.prefix = Some(if is_blank(cell) { "" } else { cell }.to_owned())
            }
            Field::Routes => self.routes(if is_blank(cell) { "" } else { cell }),
            Field::GuaranteedDown | Field::GuaranteedUp => self.guarantee(cell, column)?,
            Field::Skip => {}
            _ if is_blank(cell) => {}
            Field::RateDown => request.rate_down = Some(rate(cell, column)?),
            Field::RateUp => request.rate_up = Some(rate(cell, column)?),
            Field::RateDownUp => {
                let (down_bps, up_bps) = rate_pair(cell, column)?;
                request.rate_down = Some(down_bps);
                request.rate_up = Some(up_bps);
            }
            Field::RateUpDown => {
                let (up_bps, down_bps) = rate_pair(cell, column)?;
                request.rate_down = Some(down_bps);
                request.rate_up = Some(up_bps);
            }
            Field::PlanRate => {
                let (up_bps, down_bps) = rate_pair(cell, column)?;
                self.plan_rate = Some(Rate { down_bps, up_bps });
            }
            Field::Address => self.address(cell, column),
            Field::Pool => request.pool = Some(cell.to_owned()),
            Field::State | Field::Suspended => self.states(cell, column, options)?,
            Field::Expiry => self.expiry(cell, options)?,
            Field::Service if OTHER_SERVICES.contains(&cell) => self.is_skipped = true,
            Field::Service if is_among(OUR_SERVICES, &title_key(cell)) => {}
            Field::Service => return Err(CellError::UnknownService(column.option_name.clone())),
        }
        if self.request.routes.take_if(|routes| routes.len() > ROUTES_MAX).is_some() {
            return Err(CellError::Other("has too many networks"));
        }
        Ok(())
    }
}

/// Whether the cells of a row are in their own columns, as far as the file shows. A row that is too long has been
/// refused, so a row whose cells have moved must also lack cells.
fn is_in_place(row: &Row, columns: &[Column], rows: &[Row]) -> bool {
    let width = columns.len();
    rows.len() > 1
        && !row.has_split_text
        && row.cells().len() >= width
        && rows.iter().all(|other| other.cells().len() >= width)
}

/// Whether a cell may be a password that stray or missing separators have moved.
pub(super) fn may_be_password(row: &Row, at: usize, columns: &[Column], rows: &[Row]) -> bool {
    let is_within_reach = columns.iter().enumerate().any(|(other, column)| {
        // One stray and one missing separator leave no trace, so the next column is always within reach.
        column.is_password()
            && other != at
            && (other.abs_diff(at) == 1 || !is_in_place(row, columns, rows))
    });
    if !is_within_reach {
        return false;
    }
    // Unlike a state or a rate, a password is in no second row.
    rows.iter().filter(|other| other.cell(at) == row.cell(at)).nth(1).is_none()
}

/// Returns the customer in one of `rows`; `None` if the row is left out. A device of LibreQoS, for which the MAC address
/// is optional, may have no username.
pub(super) fn customer(
    row: &Row,
    rows: &[Row],
    Columns(columns): &Columns,
    options: &Options,
) -> Result<Option<CustomerRow>, Vec<FieldError>> {
    let mut draft = Draft::default();
    let mut failed = Vec::new();
    for (at, column) in columns.iter().enumerate() {
        if let Err(error) = draft.read(row, at, column, options) {
            failed.push((at, error));
        }
    }
    let Draft { mut username, request, plan_rate, guarantee, has_debtors_plan, is_skipped } = draft;
    if is_skipped {
        return Ok(None);
    }
    let mut errors = Vec::from_iter(failed.into_iter().map(|(at, error)| {
        let is_secret = may_be_password(row, at, columns, rows);
        let message = if is_secret { error.without_value() } else { error.to_string() };
        line_error(row.line, &columns[at].title, message)
    }));
    // Only the files of LibreQoS have minimum rates.
    if guarantee.is_some() && username.parse() == Ok(crate::libreqos::NO_MAC) {
        username.clear();
    }
    if username.is_empty() && errors.is_empty() && guarantee.is_none() {
        errors.push(line_error(
            row.line,
            "username",
            "is missing: a customer needs a login name or a MAC address".to_owned(),
        ));
    }
    let customer =
        CustomerRow { line: row.line, username, request, plan_rate, guarantee, has_debtors_plan };
    if errors.is_empty() { Ok(Some(customer)) } else { Err(errors) }
}
