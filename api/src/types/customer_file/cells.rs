//! Converts the cells of one row to a customer.

use super::columns::{Column, Columns};
use super::options::Options;
use super::{CustomerRow, Field, line_error};
use crate::table::{Row, title_key};
use crate::types::FieldError;
use crate::types::local_user::{LocalUserRequest, UserState};
use chrono::{Datelike as _, NaiveDate};
use model::{Rate, Secret, parse_rate};

/// Password prefix used in django-freeradius exports.
const CLEARTEXT: &str = "cleartext$";
/// The group in which daloRADIUS puts disabled users.
const DISABLED_GROUP: &str = "daloRADIUS-Disabled-Users";
/// RouterOS services whose secrets are for tunnels, not for subscribers.
const OTHER_SERVICES: [&str; 5] = ["async", "l2tp", "ovpn", "pptp", "sstp"];
/// Date formats. Where day and month can be swapped, both readings must agree on whether the date has passed.
const DATE_FORMATS: [&str; 9] = [
    "%Y-%m-%d", "%Y/%m/%d", "%d.%m.%Y", "%d/%m/%Y", "%m/%d/%Y", "%d-%m-%Y", "%d %B %Y", "%B %d %Y",
    "%B/%d/%Y",
];
/// `NaiveDate::num_days_from_ce` of 1970-01-01.
const EPOCH_DAYS: i64 = 719_163;

/// Returns whether a cell has one of the ways in which exports write "nothing".
pub(super) fn is_blank(cell: &str) -> bool {
    matches!(cell, "" | "-" | "*" | "NULL" | "\\N" | "0.0.0.0" | "::/64")
        || cell.starts_with("0000-00-00")
}

/// Returns whether a password looks like a hash exported from another system.
fn is_hash(text: &str) -> bool {
    let prefixes = ["$1$", "$2a$", "$2b$", "$2y$", "$5$", "$6$", "$y$", "$argon2", "pbkdf2_", "{"];
    let marked = prefixes.iter().any(|prefix| text.starts_with(prefix));
    marked && text.len() >= 20 && (!text.starts_with('{') || text.contains('}'))
}

/// Parses the states of billing systems and of FreeRADIUS's `Auth-Type`.
pub(super) fn known_state(cell: &str) -> Option<UserState> {
    cell.parse().ok().or(match &*title_key(cell) {
        "online" | "accept" | "local" | "pap" | "chap" | "y" => Some(UserState::Active),
        "stopped" | "pending" | "paused" | "hidden" | "archived" | "terminated" | "cancelled"
        | "canceled" | "expired" | "reject" | "n" => Some(UserState::Suspended),
        _ => None,
    })
}

fn rate(text: &str, column: &Column) -> Result<u64, String> {
    let text = text.trim();
    let is_bare = text.chars().all(|c| c.is_ascii_digit() || matches!(c, '.' | ','));
    let parsed = match column.unit {
        _ if !is_bare || text == "0" => parse_rate(text),
        // Without a suffix, the parser rejects numbers that are too small to be meant as bit/s.
        Some("bit") => parse_rate(text),
        Some(unit) => parse_rate(&format!("{text}{unit}")),
        None => return Err(format!("{text} has no unit: name it with --rate-unit bit, k, M or G")),
    };
    parsed.map_err(|error| error.to_string())
}

/// Parses `FIRST/SECOND`, or one rate for both directions. RouterOS's burst settings after the rates are ignored.
fn rate_pair(cell: &str, column: &Column) -> Result<(u64, u64), String> {
    if let Ok(both) = rate(cell, column) {
        return Ok((both, both));
    }
    let (first, rest) = cell.split_once('/').unwrap_or((cell, cell));
    let second = rate(rest, column)
        .or_else(|_| rate(rest.split_whitespace().next().unwrap_or_default(), column));
    Ok((rate(first, column)?, second?))
}

/// Returns whether the date in a cell is before today.
fn has_passed(cell: &str, today: i64) -> Result<bool, String> {
    let text = cell.replace(',', "");
    let readings = DATE_FORMATS.iter().filter_map(|format| {
        let (date, _time) = NaiveDate::parse_and_remainder(&text, format).ok()?;
        (date.year() >= 1970).then(|| i64::from(date.num_days_from_ce()) - EPOCH_DAYS < today)
    });
    match readings.collect::<Vec<_>>()[..] {
        [] => Err(format!("{cell:?} is not a date such as 2027-01-31")),
        [one, other] if one != other => {
            Err(format!("{cell:?} is ambiguous: write it as YYYY-MM-DD"))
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
    is_skipped: bool,
}

fn join(text: &mut Option<String>, separator: &str, cell: &str) {
    let text = text.get_or_insert_default();
    if !text.is_empty() && !cell.is_empty() {
        text.push_str(separator);
    }
    text.push_str(cell);
}

impl Draft {
    /// Sets the state, unless another column has set a stricter one.
    fn restrict_to(&mut self, state: UserState) {
        let strictness = |state: &UserState| match state {
            UserState::Active => 0,
            UserState::Restricted => 1,
            UserState::Suspended => 2,
        };
        self.request.state = self.request.state.into_iter().chain([state]).max_by_key(strictness);
    }

    fn state(&mut self, cell: &str, is_inverted: bool, options: &Options) -> Result<(), String> {
        let is_flag = ["yes", "no", "y", "n", "true", "false", "on", "off", "1", "0"];
        let is_flag = is_flag.contains(&&*cell.to_lowercase());
        let known = known_state(cell).map(|state| match state {
            UserState::Active if is_inverted && is_flag => UserState::Suspended,
            UserState::Suspended if is_inverted && is_flag => UserState::Active,
            UserState::Active | UserState::Suspended | UserState::Restricted => state,
        });
        match options.states.get(&title_key(cell)).copied().or(known.map(Some)) {
            Some(Some(state)) => self.restrict_to(state),
            Some(None) => self.is_skipped = true,
            None => {
                return Err(format!(
                    "{cell:?} is not a known state: use --state VALUE=STATE with active, suspended, restricted or skip"
                ));
            }
        }
        Ok(())
    }

    fn password(&mut self, cell: &str, options: &Options) -> Result<(), String> {
        let text = cell.strip_prefix(CLEARTEXT).unwrap_or(cell);
        if is_hash(text) {
            return Err("is a hash; PPP needs the clear-text password".to_owned());
        }
        if text.contains('\n') {
            return Err("has several lines or values; check the quotes".to_owned());
        }
        if options.is_encoding_guessed && !text.is_ascii() {
            return Err(
                "depends on the file's encoding: name it, as in --encoding windows-1252".into()
            );
        }
        self.request.password = Some(Secret::new(text)).filter(|_| !text.is_empty());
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

    fn expiry(&mut self, cell: &str, options: &Options) -> Result<(), String> {
        if has_passed(cell, options.today)? {
            self.restrict_to(UserState::Suspended);
        } else if !options.ignores_future_expiry {
            return Err("is in the future, and customers are not suspended by date: accept that with --ignore-future-expiry".into());
        }
        Ok(())
    }

    fn read(
        &mut self,
        row: &Row,
        at: usize,
        column: &Column,
        options: &Options,
    ) -> Result<(), String> {
        let (cell, field) = (row.cell(at), column.field.unwrap_or(Field::Skip));
        if field != Field::Skip && options.is_encoding_guessed && is_garbled(cell) {
            return Err("is not Western European text: name the file's encoding, as in --encoding windows-1251".into());
        }
        let text = if matches!(cell, "NULL" | "\\N") { "" } else { cell };
        let request = &mut self.request;
        match field {
            Field::Username => cell.clone_into(&mut self.username),
            Field::Password => self.password(row.verbatim(at), options)?,
            Field::FullName => join(&mut request.full_name, " ", text),
            Field::Phone => request.phone = Some(text.to_owned()),
            Field::Note => join(&mut request.note, ", ", text),
            Field::Plan if text == DISABLED_GROUP => self.restrict_to(UserState::Suspended),
            Field::Plan => {
                let renamed = options.plans.get(&title_key(text));
                request.plan = Some(renamed.map_or(text, String::as_str).to_owned());
            }
            Field::Prefix => {
                request.prefix = Some(if is_blank(cell) { "" } else { cell }.to_owned())
            }
            Field::Routes => self.routes(if is_blank(cell) { "" } else { cell }),
            Field::Skip => {}
            _ if is_blank(cell) => {}
            Field::RateDown => request.rate_down = Some(rate(cell, column)?),
            Field::RateUp => request.rate_up = Some(rate(cell, column)?),
            Field::RateDownUp => {
                (request.rate_down, request.rate_up) = Some(rate_pair(cell, column)?).unzip()
            }
            Field::RateUpDown => {
                (request.rate_up, request.rate_down) = Some(rate_pair(cell, column)?).unzip()
            }
            Field::PlanRate => {
                let (up_bps, down_bps) = rate_pair(cell, column)?;
                self.plan_rate = Some(Rate { down_bps, up_bps });
            }
            Field::Address => self.address(cell, column),
            Field::Pool => request.pool = Some(cell.to_owned()),
            Field::State => self.state(cell, false, options)?,
            Field::Suspended => self.state(cell, true, options)?,
            Field::Expiry => self.expiry(cell, options)?,
            Field::Service => self.is_skipped |= OTHER_SERVICES.contains(&cell),
        }
        Ok(())
    }
}

/// Returns the customer in a row; `None` if the row is left out.
pub(super) fn customer(
    row: &Row,
    Columns(columns): &Columns,
    options: &Options,
) -> Result<Option<CustomerRow>, Vec<FieldError>> {
    if row.cells.iter().skip(columns.len()).any(|cell| !cell.is_empty()) {
        let message =
            "has more cells than the header: put text that contains the separator in quotes";
        return Err(vec![line_error(row.line, "", message.to_owned())]);
    }
    let (mut draft, mut errors) = (Draft::default(), Vec::new());
    for (at, column) in columns.iter().enumerate() {
        if let Err(message) = draft.read(row, at, column, options) {
            errors.push(line_error(row.line, &column.title, message));
        }
    }
    let Draft { username, request, plan_rate, is_skipped } = draft;
    if is_skipped {
        return Ok(None);
    }
    if username.is_empty() && errors.is_empty() {
        errors.push(line_error(row.line, "username", "is missing".to_owned()));
    }
    let customer = CustomerRow { line: row.line, username, request, plan_rate };
    if errors.is_empty() { Ok(Some(customer)) } else { Err(errors) }
}
