//! Converts the cells of one row to a customer.

use super::columns::{Column, Columns, Verdict};
use super::options::Options;
use super::sheet::VALUES_EXAMINED;
use super::words::{self, DISABLED_GROUP, is_among, is_blank};
use super::{CustomerRow, Field, dates};
use crate::libreqos::{NO_MAC, megabits};
use crate::syntax::is_masked;
use crate::table::Row;
use api::text::title_key;
use api::types::FieldError;
use api::types::local_user::{LocalUserRequest, UserState, host_mac};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use model::{MacAddr, ParseRateError, Rate, Secret, parse_rate};
use std::borrow::Cow;
use std::cmp::Ordering;

/// Password prefix used in django-freeradius exports.
pub(super) const CLEARTEXT: &str = "cleartext$";
/// More routes than any customer can have. It bounds the memory for a row.
const ROUTES_MAX: usize = 16;
/// RouterOS services whose secrets are for tunnels, not for subscribers.
const OTHER_SERVICES: [&str; 5] = ["async", "l2tp", "ovpn", "pptp", "sstp"];
const PPP_SERVICES: &str = "any pppoe ppp internet";
/// Services whose customers are known by their MAC address.
const IPOE_SERVICES: &str = "ipoe dhcp static staticip";
/// What spreadsheets in several languages show for a formula that has failed.
const FORMULA_ERRORS: &str = "#N/A #REF! #VALUE! #NAME? #DIV/0! #NUM! #NULL! #SPILL! #CALC! #ERROR! #N/D #¡REF! #¡VALOR! \
    #VALOR! #¿NOMBRE? #NOME? #NV #BEZUG! #WERT! #VALEUR! #NOM? #Н/Д #ССЫЛКА! #ЗНАЧ! #ИМЯ?";

/// Why a cell cannot be imported.
#[derive(Debug, thiserror::Error)]
enum CellError {
    #[error(
        "is {what}; PPP needs the clear-text password. Keep the stored ones with --column {column}=skip, \
         or use --column {column}=clear_password if this is the password"
    )]
    NoClearText { what: &'static str, column: String },
    #[error("is {0}: correct the cell in the spreadsheet, and format its column as text")]
    Lost(&'static str),
    /// A value, and what is wrong with it.
    #[error("{0:?} {1}")]
    Value(String, &'static str),
    #[error(transparent)]
    Rate(#[from] ParseRateError),
    #[error("{0}")]
    Other(&'static str),
}

impl CellError {
    /// Returns the message without any of the cell's text.
    fn without_value(&self) -> String {
        match self {
            Self::Value(_, why) => (*why).to_owned(),
            Self::Rate(_) => "is not a rate such as 50M".to_owned(),
            Self::NoClearText { .. } | Self::Lost(_) | Self::Other(_) => self.to_string(),
        }
    }
}

/// Returns whether a cell names a kind of access.
pub(super) fn is_service(cell: &str) -> bool {
    OTHER_SERVICES.contains(&cell) || is_ppp(cell) || is_ipoe(cell)
}

pub(super) fn is_ppp(cell: &str) -> bool {
    is_among(PPP_SERVICES, &title_key(cell))
}

pub(super) fn is_ipoe(cell: &str) -> bool {
    is_among(IPOE_SERVICES, &title_key(cell))
}

/// Returns the sign of an amount of money, which may have a currency, or brackets for a minus.
pub(super) fn sign(cell: &str) -> Option<Ordering> {
    if !cell.contains(|c: char| c.is_ascii_digit()) {
        return None;
    }
    if !cell.contains(|c| matches!(c, '1'..='9')) {
        return Some(Ordering::Equal);
    }
    // "12,-" is a positive amount.
    let is_negative = cell.trim_end_matches(",-").contains(['-', '−', '(']);
    Some(if is_negative { Ordering::Less } else { Ordering::Greater })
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

/// Describes what a spreadsheet has written in place of a cell's value, if it has.
fn lost_value(cell: &str) -> Option<&'static str> {
    if cell.starts_with('#') && is_among(FORMULA_ERRORS, cell) {
        return Some("the error of a formula");
    }
    if cell.contains("E+") && cell.replace(',', ".").parse::<f64>().is_ok() {
        return Some("a number that a spreadsheet has rounded");
    }
    None
}

/// Checks a password in the column that options call `name`.
fn check_clear_text(password: &str, name: &str) -> Result<(), CellError> {
    let what = match password {
        _ if is_hash(password) => "a hash",
        _ if password.len() > 3 && is_masked(password) => "masked",
        _ if password.starts_with("[BLOB") => "a placeholder",
        _ => match lost_value(password) {
            Some(what) => what,
            None => return Ok(()),
        },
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

/// Whether a rate is a number without a unit.
pub(super) fn is_bare(rate: &str) -> bool {
    rate.chars().all(|c| c.is_ascii_digit() || matches!(c, '.' | ','))
}

fn rate(text: &str, column: &Column) -> Result<u64, CellError> {
    let text = &*rate_text(text.trim());
    let parsed = match column.unit {
        _ if !is_bare(text) || text == "0" => parse_rate(text),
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

pub(super) fn is_rate(cell: &str, column: &Column) -> bool {
    rate(cell, column).is_ok()
}

/// Parses `FIRST/SECOND`, or one rate for both directions. RouterOS's burst settings after the rates are ignored.
fn rate_pair(cell: &str, column: &Column) -> Result<(u64, u64), CellError> {
    if let Ok(both) = rate(cell, column) {
        return Ok((both, both));
    }
    let (first, rest) = cell.split_once('/').unwrap_or((cell, cell));
    // In `100/20 Mbps`, the unit is that of both rates.
    let unit = rest.trim_start_matches(|c: char| !c.is_alphabetic());
    if column.unit.is_none() && is_bare(first.trim()) && !unit.is_empty() {
        return Ok((rate(&format!("{first}{unit}"), column)?, rate(rest, column)?));
    }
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

/// A customer while its cells are read.
#[derive(Default)]
struct Draft {
    username: String,
    mac: Option<MacAddr>,
    is_ipoe: bool,
    has_future_expiry: bool,
    request: LocalUserRequest,
    plan_rate: Option<Rate>,
    guarantee: Option<Rate>,
    has_debtors_plan: bool,
    is_skipped: bool,
}

/// Appends a cell's lines to a text. Forms and exports have one line for it.
fn join(text: &mut Option<String>, separator: &str, cell: &str) {
    let text = text.get_or_insert_default();
    for line in cell.lines().map(str::trim).filter(|line| !line.is_empty()) {
        if !text.is_empty() {
            text.push_str(separator);
        }
        text.push_str(line);
    }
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

    /// Reads one state, which may skip the row.
    fn state(&mut self, cell: &str, column: &Column, options: &Options) -> Result<(), CellError> {
        match column.state(cell, options) {
            Some(Verdict::State(state)) => self.restrict_to(state),
            Some(Verdict::Skip) => self.is_skipped = true,
            None => {
                return Err(CellError::Value(
                    cell.into(),
                    "is not a known state: use --state VALUE=STATE with suspended, restricted, active or skip",
                ));
            }
        }
        Ok(())
    }

    /// Suspends the customer if an amount has the sign that means debt.
    fn amount(&mut self, cell: &str, is_debt: fn(Ordering) -> bool) -> Result<(), CellError> {
        let sign = sign(cell).ok_or_else(|| CellError::Value(cell.into(), "is not an amount"))?;
        if is_debt(sign) {
            self.restrict_to(UserState::Suspended);
        }
        Ok(())
    }

    /// Names a DHCP customer by its MAC address, in a list that also has PPPoE customers.
    fn fall_back_to_mac(&mut self) {
        let Some(mac) = self.mac else { return };
        let password = self.request.password.as_ref();
        let has_password = password.is_some_and(|password| !is_blank(password.expose()));
        // A billing system gives a username and a password to DHCP customers too.
        if self.is_ipoe || (self.username.is_empty() && !has_password) {
            self.username = mac.to_string();
            self.request.password = None;
        }
    }

    /// Reads a plan. Some systems block a customer by its plan or group.
    fn plan(&mut self, name: &str, column: &Column, options: &Options) -> Result<(), CellError> {
        if name == DISABLED_GROUP {
            return self.state(name, column, options);
        }
        let key = title_key(name);
        self.request.plan = Some(options.plans.get(&key).map_or(name, String::as_str).to_owned());
        let is_debtors_plan = words::suggests_debt(name);
        if is_debtors_plan && options.states.contains_key(&key) {
            return self.state(name, column, options);
        }
        self.has_debtors_plan = is_debtors_plan;
        Ok(())
    }

    fn password(&mut self, cell: &str, options: &Options) -> Result<(), CellError> {
        let text = cell.trim_prefix(CLEARTEXT);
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
        if words::is_dynamic(cell) {
            return;
        }
        for item in cell.split([',', ';', '\n']).map(str::trim).filter(|item| !item.is_empty()) {
            let host = item.trim_suffix("/32");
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
        if column.field == Field::GuaranteedDown {
            guarantee.down_bps = bps;
        } else {
            guarantee.up_bps = bps;
        }
        Ok(())
    }

    fn expiry(&mut self, cell: &str, column: &Column, options: &Options) -> Result<(), CellError> {
        match dates::has_passed(cell, column.date_order, options.today) {
            Ok(true) => self.restrict_to(UserState::Suspended),
            Ok(false) => self.has_future_expiry = true,
            // The state column decides, and `questions` has made sure that no date contradicts it.
            Err(_) if column.is_beside_state => {}
            Err(why) => return Err(CellError::Value(cell.into(), why.advice())),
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
        let field = column.field;
        if matches!(field, Field::Username | Field::Plan)
            && let Some(what) = lost_value(cell)
        {
            return Err(CellError::Lost(what));
        }

        // Exports of databases write these for a missing value.
        let is_null = matches!(cell, "NULL" | "\\N");
        let text = if is_null { "" } else { cell };
        let request = &mut self.request;
        match field {
            Field::Username if is_blank(cell) => {}
            Field::Username => cell.clone_into(&mut self.username),
            Field::Password if is_null => {}
            Field::Password | Field::ClearPassword => {
                if field == Field::Password {
                    check_clear_text(cell, &column.option_name)?;
                }
                self.password(row.verbatim(at), options)?;
            }
            Field::State if column.is_checkbox && is_blank(cell) => {
                self.state("", column, options)?
            }
            Field::FullName => join(&mut request.full_name, " ", text),
            Field::Phone => request.phone = Some(text.to_owned()),
            Field::MaxSessions if is_blank(text) => {}
            Field::MaxSessions => {
                let count =
                    text.parse().map_err(|_| CellError::Other("is not a number of sessions"))?;
                request.max_sessions = Some(count);
            }
            Field::Email => request.email = Some(text.to_owned()),
            Field::StreetAddress => join(&mut request.street_address, ", ", text),
            Field::Note => join(&mut request.note, ", ", text),
            Field::StateNote => {
                join(&mut request.note, ", ", text);
                if let Some(state) = words::blocked_in_note(text) {
                    self.restrict_to(state);
                }
            }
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
            Field::Mac => self.mac = host_mac(cell).filter(|mac| *mac != NO_MAC),
            Field::Address => self.address(cell, column),
            Field::Pool => request.pool = Some(cell.to_owned()),
            Field::State | Field::Suspended => {
                for state in column.split_states(cell, options) {
                    self.state(state, column, options)?;
                }
            }
            Field::Expiry
            | Field::ExpiryDayFirst
            | Field::ExpiryMonthFirst
            | Field::ExpiryEarlier => self.expiry(cell, column, options)?,
            Field::Balance => self.amount(cell, Ordering::is_lt)?,
            Field::Debt => self.amount(cell, Ordering::is_gt)?,
            Field::Amount => self.amount(cell, Ordering::is_ne)?,
            Field::Service if OTHER_SERVICES.contains(&cell) => self.is_skipped = true,
            Field::Service => self.is_ipoe = is_ipoe(cell),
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
    // A file may have a bad cell in each row, so the effort for one cell is bounded.
    let rows = &rows[..rows.len().min(VALUES_EXAMINED)];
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
    !rows.iter().any(|other| other.line != row.line && other.cell(at) == row.cell(at))
}

/// Whether a row's customer gets access by all columns except one.
pub(super) fn is_admitted_without(
    except: &Column,
    row: &Row,
    Columns(columns): &Columns,
    options: &Options,
) -> bool {
    let mut draft = Draft::default();
    for column in columns.iter().filter(|column| column.at != except.at) {
        let has_bearing = column.field.is_state() || column.is(Field::Expiry);
        // A cell that cannot be read fails the import anyway.
        if has_bearing && draft.read(row, column.at, column, options).is_err() {
            return false;
        }
    }
    !draft.is_skipped && draft.request.state.is_none_or(|state| state == UserState::Active)
}

/// Returns the customer in one of `rows`, whose username may be empty; `None` if its state or service leaves the row out.
/// The path of an error is the title of its column.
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
    if draft.is_skipped {
        return Ok(None);
    }
    if !failed.is_empty() {
        let errors = failed.into_iter().map(|(at, error)| {
            let is_secret = may_be_password(row, at, columns, rows);
            let message = if is_secret { error.without_value() } else { error.to_string() };
            FieldError::new(&columns[at].title, message)
        });
        return Err(errors.collect());
    }

    draft.fall_back_to_mac();
    // Only the files of LibreQoS have minimum rates.
    if draft.guarantee.is_some() && draft.username.parse() == Ok(NO_MAC) {
        draft.username.clear();
    }
    Ok(Some(CustomerRow {
        line: row.line,
        username: draft.username,
        request: draft.request,
        plan_rate: draft.plan_rate,
        guarantee: draft.guarantee,
        has_debtors_plan: draft.has_debtors_plan,
        has_future_expiry: draft.has_future_expiry,
    }))
}
