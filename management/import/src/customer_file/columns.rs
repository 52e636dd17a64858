//! Gives each column of a customer file a field: by an option, or else by its title. All others are skipped.

use super::dates::{self, DateOrder};
use super::fields::{ADDRESS_PARTS, Field, LAST_NAMES, split_unit};
use super::options::Options;
use super::sheet::Sheet;
use super::titles::{Meaning, Strength, Title};
use super::values::{
    are_credentials, are_names, are_varied, is_ip, is_mac, is_pair, is_volume, mostly,
};
use super::words::{self, is_among};
use super::{PresentColumns, cells};
use crate::table::Row;
use api::text::title_key;
use api::types::local_user::UserState;
use std::cmp::Reverse;

/// The header of `bngctl --csv subscriber list`, whose rates are in bit/s.
const OWN_LIST: [&str; 4] = ["user", "state", "down", "up"];
/// Titles of states that are answered with yes or no.
const YES_OR_NO: &str = "active enabled enableuser isactive activo habilitado ativo ativado cliativado aktif активен actif aktiv \
    attivo abilitato actief aktywny aktivni activ";
/// Titles of states that also mean a part of a country.
const PROVINCES: &str = "state estado stato etat";
/// Titles of a pair of rates that say which is the download.
const ORDERED_PAIRS: &str = "ratedownup downloadupload downup";

/// What stands beside "IP" in the title of a customer's fixed address.
const FIXED_IP: &str = "dedicated public framed wan real external remote reserved permanent static fixed publica publico \
    dedicada dedicado estatico asignada valido publik statis publique statique offentliche statische pubblico fisso vast \
    publiczny staly verejna sabit белый внешний статический выделенный 公网 固定";

/// What a state in a cell does to its row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    State(UserState),
    Skip,
}

/// A column and its field.
pub(super) struct Column {
    /// Its index in a row.
    pub(super) at: usize,
    /// The title as the file has it.
    pub(super) title: String,
    pub(super) parsed: Title,
    /// Its name in the options that errors suggest.
    pub(super) option_name: String,
    pub(super) field: Field,
    /// Whether an option has set the field.
    pub(super) is_given: bool,
    /// Whether it has only yes and empty cells, so that an empty one may mean no.
    pub(super) is_checkbox: bool,
    /// Whether it has dates that no option has made decisive, in a file that also has states.
    pub(super) is_beside_state: bool,
    /// The suffix for its rates that have no unit.
    pub(super) unit: Option<&'static str>,
    pub(super) date_order: DateOrder,
}

impl Column {
    /// Whether the title is a question that yes or no answers, unlike "Status".
    pub(super) fn is_yes_or_no(&self) -> bool {
        let name = self.parsed.meaning.map_or("", |meaning| meaning.name);
        self.field == Field::Suspended || is_among(YES_OR_NO, name)
    }

    /// Parses yes or no. Among states, `x` and the `s` of "sí" or "sim" could also mean suspended.
    fn flag(&self, cell: &str) -> Option<bool> {
        if self.is_yes_or_no() && matches!(cell, "s" | "S" | "x" | "X") {
            return Some(true);
        }
        words::flag(cell)
    }

    /// Splits a cell into its states: an address can be in several lists, and a user in several groups.
    pub(super) fn split_states<'a>(&self, cell: &'a str, options: &Options) -> Vec<&'a str> {
        if options.states.contains_key(&title_key(cell)) {
            return vec![cell];
        }
        cell.split([',', '\n']).map(str::trim).collect()
    }

    /// Reads one state; `None` if it is unknown. The option `--state` takes precedence over the built-in words.
    pub(super) fn state(&self, cell: &str, options: &Options) -> Option<Verdict> {
        let is_inverted = self.field == Field::Suspended;
        let flag = self.flag(cell);
        let key = title_key(cell);
        if let Some(&given) = options.states.get(&key) {
            let applies = match flag {
                // A tick has no letters, but `--state =suspended` is meant for empty cells.
                Some(_) if key.is_empty() => false,
                // `--state 1=active`, meant for a column of states, must not reverse a column such as "blocked".
                Some(is_set) if is_inverted => is_set && given != Some(UserState::Active),
                _ => true,
            };
            if applies {
                return Some(given.map_or(Verdict::Skip, Verdict::State));
            }
        }
        match flag {
            Some(flag) if flag == is_inverted => Some(Verdict::State(UserState::Suspended)),
            Some(_) => Some(Verdict::State(UserState::Active)),
            None => words::state(cell).map(Verdict::State),
        }
    }

    pub(super) fn is_password(&self) -> bool {
        matches!(self.field, Field::Password | Field::ClearPassword)
    }

    pub(super) fn is(&self, field: Field) -> bool {
        self.field == field
            || (field == Field::Password && self.is_password())
            || (field == Field::Expiry && self.field.is_expiry())
    }

    /// Whether neither an option nor its title has given it a field.
    pub(super) fn is_free(&self) -> bool {
        self.field == Field::Skip && !self.is_given
    }
}

/// The columns of a file, left to right.
pub(super) struct Columns(pub(super) Vec<Column>);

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

/// Returns the order of day and month that a field states.
fn given_order(field: Field) -> Option<DateOrder> {
    let orders = [
        (Field::ExpiryDayFirst, DateOrder::DayFirst),
        (Field::ExpiryMonthFirst, DateOrder::MonthFirst),
        (Field::ExpiryEarlier, DateOrder::Earlier),
    ];
    orders.into_iter().find(|(own, _)| *own == field).map(|(_, order)| order)
}

/// Whether a normalised title is like "Public IP" or "IP dedicada".
fn names_fixed_address(key: &str) -> bool {
    ["ip", "ipv4", "ipaddress", "ipv4address", "ipadresse", "ipадрес"].iter().any(|ip| {
        let rest = key.strip_prefix(ip).or(key.strip_suffix(ip));
        rest.is_some_and(|rest| is_among(FIXED_IP, rest))
    })
}

fn is_known_state(cell: &str) -> bool {
    words::state(cell).is_some() || words::flag(cell).is_some()
}

impl Columns {
    pub(super) fn of(sheet: &Sheet, options: &Options) -> Self {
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
            let mut parsed = Title::new(title);
            // An attribute has a defined name: `profile remote-address` is no kind of `remote-address`.
            if sheet.has_attributes() {
                parsed.meaning.take_if(|meaning| !meaning.is_exact);
            }
            let given = options.field(&keys[at], at);
            this.0.push(Column {
                at,
                title: title.clone(),
                parsed,
                option_name: sheet.option_name(at),
                field: given.unwrap_or(Field::Skip),
                is_given: given.is_some(),
                is_checkbox: false,
                is_beside_state: false,
                unit,
                date_order: DateOrder::Unknown,
            });
        }

        this.assign(Field::Password, sheet);
        this.assign_login(sheet);
        this.assign_postal_address(sheet);
        // The plan and the state come early, because they decide whether a doubtful rate or date is needed.
        for &field in [Field::Plan, Field::State, Field::Suspended].iter().chain(Field::ALL) {
            if field != Field::Username {
                this.assign(field, sheet);
            }
        }
        this.assign_mentioned_plan(sheet);
        this.assign_service_as_plan(sheet);
        this.assign_tier_as_plan(sheet);
        this.assign_described_address(sheet);
        this.examine_values(sheet);
        this
    }

    /// Takes the surest title of a login, preferring columns whose values could be logins. `questions` asks if that is
    /// contested.
    fn assign_login(&mut self, sheet: &Sheet) {
        if self.has(Field::Username) {
            return;
        }
        let candidates = self.free().filter_map(|column| {
            let strength = column.parsed.login_strength()?;
            let values = sheet.values(column.at);
            // "Account" says nothing against a "Username" that merely has odd values.
            let is_sure = strength > Strength::Weak && !values.is_empty();
            // "Name" is the login only for lack of an "Account".
            let is_login_title = column.parsed.field() == Some(Field::Username);
            Some((is_sure, are_credentials(&values), strength, is_login_title, Reverse(column.at)))
        });
        let best = candidates.max().map(|(_, _, strength, _, Reverse(at))| (strength, at));
        let mac = self.free().find(|column| column.parsed.field() == Some(Field::Mac));
        let has_passwords =
            self.find(Field::Password).is_some_and(|column| !sheet.values(column.at).is_empty());
        let at = match (best, mac) {
            // A list without passwords is one of DHCP customers, and its "Name" or "Account" is not a login.
            (Some((Strength::Weak, _)), Some(mac)) if !has_passwords => mac.at,
            (Some((_, at)), _) => at,
            (None, Some(mac)) => mac.at,
            (None, None) => return,
        };
        self.0[at].field = Field::Username;
    }

    /// Takes the parts of a street address whose titles have another meaning too.
    fn assign_postal_address(&mut self, sheet: &Sheet) {
        let has_town = self.0.iter().any(|column| is_among(ADDRESS_PARTS, &column.parsed.key));
        for column in self.0.iter_mut().filter(|column| column.is_free()) {
            let values = sheet.values(column.at);
            let is_street = column.parsed.key == "address"
                && mostly(&values, |cell| cell.contains(' '))
                && !values.iter().any(|cell| is_ip(cell));
            // `OK` is a customer's state too, and Oklahoma only beside other such codes.
            let is_province = has_town
                && is_among(PROVINCES, &column.parsed.key)
                && values
                    .iter()
                    .all(|cell| cell.len() == 2 && cell.bytes().all(|c| c.is_ascii_uppercase()))
                && !values.iter().all(|cell| is_known_state(cell));
            if is_street || is_province {
                column.field = Field::StreetAddress;
            }
        }
    }

    /// Gives a field to the free column with its surest title. States and the parts of a name may have several.
    fn assign(&mut self, field: Field, sheet: &Sheet) {
        let titled = self.free().filter_map(|column| Some((column.parsed.meaning?, column.at)));
        let mut titled = Vec::from_iter(titled.filter(|(meaning, _)| meaning.field == field));
        titled.sort_by_key(|(meaning, _)| {
            // Only PPP's own value outranks an exact title, except that a portal also has a password.
            let is_surer = meaning.strength == Strength::Ppp || field == Field::Password;
            let strength = if is_surer { meaning.strength } else { Strength::Plain };
            (Reverse(strength), !meaning.is_exact, meaning.rank)
        });
        for (meaning, at) in titled {
            // Both parts of a name are used, but not in addition to the whole.
            let joins = field.is_state()
                || is_among(LAST_NAMES, meaning.name)
                || is_among(ADDRESS_PARTS, meaning.name);
            // A province alone must not keep the street out.
            let mut taken = self.0.iter().filter(|other| other.is(field));
            let is_open = taken.all(|other| {
                field == Field::StreetAddress && is_among(PROVINCES, &other.parsed.key)
            });
            if (joins || is_open) && self.fits(&self.0[at], meaning, sheet) {
                self.0[at].field = field;
            }
        }
    }

    /// Returns whether the values agree with the field that a title suggests.
    fn fits(&self, column: &Column, meaning: Meaning, sheet: &Sheet) -> bool {
        let values = sheet.values(column.at);
        let Meaning { field, name, is_exact, .. } = meaning;
        if values.is_empty() {
            return is_exact || !field.is_state();
        }
        if field == Field::RateDownUp && !is_among(ORDERED_PAIRS, name) {
            let has_other_rates = self.has(Field::RateDown) || self.has(Field::RateUp);
            // "Speed" does not say which of two rates is the download.
            let is_unordered = values.iter().any(|cell| is_pair(cell));
            // Beside a plan, a "Speed" that cannot be read as it is only describes that plan.
            let describes_plan =
                self.has(Field::Plan) && !values.iter().all(|cell| cells::is_rate(cell, column));
            return !has_other_rates && !is_unordered && !describes_plan;
        }
        // Beside a plan, "Download" may be the traffic so far.
        if matches!(field, Field::RateDown | Field::RateUp) && self.has(Field::Plan) {
            return !mostly(&values, |cell| is_volume(cell) && !cells::is_rate(cell, column));
        }
        if field == Field::State {
            let is_province = is_among(PROVINCES, name) && !mostly(&values, is_known_state);
            let is_session = mostly(&values, words::is_session_state);
            return !((is_province || is_session) && self.has_other_states(column, sheet));
        }
        if field == Field::Expiry && self.has_states() {
            return values.iter().any(|cell| dates::is_date(cell));
        }
        // "Address" may also be the postal address.
        if field == Field::Address && (name == "address" || !is_exact) {
            return values.iter().any(|cell| is_ip(cell));
        }
        if field == Field::StreetAddress {
            return !values.iter().any(|cell| is_ip(cell) || is_mac(cell));
        }
        if field == Field::Service {
            return mostly(&values, cells::is_service);
        }
        if field == Field::Mac {
            return values.iter().any(|cell| is_mac(cell));
        }
        // A "Prefix" may also be "Mr" or "Ms".
        field != Field::Prefix || values.iter().any(|cell| cell.contains(':'))
    }

    /// Whether a column besides this one has a title and values of customers' states.
    fn has_other_states(&self, column: &Column, sheet: &Sheet) -> bool {
        self.0.iter().filter(|other| other.at != column.at).any(|other| {
            if other.is_given {
                return other.field.is_state();
            }
            let Some(meaning) = other.parsed.meaning else { return false };
            let values = sheet.values(other.at);
            let is_plausible =
                !is_among(PROVINCES, meaning.name) || mostly(&values, is_known_state);
            meaning.field.is_state()
                && !values.is_empty()
                && is_plausible
                && !mostly(&values, words::is_session_state)
        })
    }

    /// Takes a column such as "Monthly package" as the plan, if the file has no other. `questions` asks about several.
    fn assign_mentioned_plan(&mut self, sheet: &Sheet) {
        if self.has(Field::Plan) || sheet.has_attributes() {
            return;
        }
        let mentioning = self.free().filter(|column| {
            column.parsed.mentions(Field::Plan) && are_names(&sheet.values(column.at))
        });
        if let [column] = Vec::from_iter(mentioning)[..]
            && column.parsed.mentions_only(Field::Plan)
        {
            let at = column.at;
            self.0[at].field = Field::Plan;
        }
    }

    /// Takes a "Service" that names no kinds of access as the plan, if the file has no other.
    fn assign_service_as_plan(&mut self, sheet: &Sheet) {
        if self.has(Field::Plan) || sheet.has_attributes() {
            return;
        }
        let titles = "service servicename servicio servico servizio layanan usluga услуга";
        let found = self.free().find(|column| is_among(titles, &column.parsed.key));
        if let Some(at) = found.map(|column| column.at)
            && !mostly(&sheet.values(at), cells::is_service)
        {
            self.0[at].field = Field::Plan;
        }
    }

    /// Takes a "Tier" as the plan. Beside a plan or a rate, it may be a level of support instead.
    fn assign_tier_as_plan(&mut self, sheet: &Sheet) {
        let has_rates = Field::RateDown.related().into_iter().any(|field| self.has(field));
        if self.has(Field::Plan) || has_rates || sheet.has_attributes() {
            return;
        }
        let titles = "tier tiername servicetier speedtier internettier bandwidthtier";
        let found = self.free().find(|column| is_among(titles, &column.parsed.key));
        if let Some(at) = found.map(|column| column.at) {
            self.0[at].field = Field::Plan;
        }
    }

    /// Takes a column such as "Public IP" as the fixed address, if no other has addresses.
    fn assign_described_address(&mut self, sheet: &Sheet) {
        let titled = self.find(Field::Address);
        let is_settled =
            titled.is_some_and(|column| column.is_given || !sheet.values(column.at).is_empty());
        if is_settled || sheet.has_attributes() {
            return;
        }
        let found = self.free().find(|column| {
            let mut addresses = sheet.values(column.at);
            addresses.retain(|cell| is_ip(cell));
            // A public address that customers share is that of a NAT.
            names_fixed_address(&column.parsed.key) && are_varied(&addresses)
        });
        let Some(at) = found.map(|column| column.at) else { return };
        if let Some(empty_at) = titled.map(|column| column.at) {
            self.0[empty_at].field = Field::Skip;
        }
        self.0[at].field = Field::Address;
    }

    /// Notes what a column as a whole says about its cells.
    fn examine_values(&mut self, sheet: &Sheet) {
        let has_states = self.has_states();
        for column in &mut self.0 {
            if column.field == Field::State {
                let cells = sheet.rows.iter().map(|row| row.cell(column.at));
                let mut filled = cells.filter(|cell| !words::is_blank(cell)).peekable();
                column.is_checkbox =
                    filled.peek().is_some() && filled.all(|cell| column.flag(cell) == Some(true));
            }
            if column.field.is_expiry() {
                column.date_order = given_order(column.field)
                    .unwrap_or_else(|| DateOrder::of(&sheet.values(column.at)));
                column.is_beside_state = has_states && !column.is_given;
            }
        }
    }

    /// Returns what is wrong with the option `columns`.
    pub(super) fn option_errors(&self, options: &Options) -> Vec<String> {
        let mut messages = Vec::new();
        for name in options.by_title.keys() {
            if !self.0.iter().any(|column| title_key(&column.title) == *name) {
                messages.push(format!("has no column {name:?}"));
            }
        }
        for position in options.by_position.keys() {
            if !(1..=self.0.len()).contains(position) {
                messages.push(format!("has no column \"{position}\""));
            }
        }
        for &field in Field::ALL {
            let count = self.0.iter().filter(|column| column.is(field)).count();
            if count > 1 && !field.may_repeat() {
                messages.push(format!("has several columns for {}", field.name()));
            }
        }
        messages
    }

    pub(super) fn free(&self) -> impl Iterator<Item = &Column> {
        self.0.iter().filter(|column| column.is_free())
    }

    pub(super) fn find(&self, field: Field) -> Option<&Column> {
        self.0.iter().find(|column| column.is(field))
    }

    pub(super) fn has(&self, field: Field) -> bool {
        self.find(field).is_some()
    }

    /// Returns whether a row is struck through: its customer's login or name, or most of its cells. Any other single
    /// cell, such as a former phone number, says nothing about the customer.
    pub(super) fn is_struck(&self, row: &Row) -> bool {
        // Without a login, the MAC address is the customer's name.
        let login = self.find(Field::Username).filter(|column| !row.cell(column.at).is_empty());
        let names = [login.or_else(|| self.find(Field::Mac)), self.find(Field::FullName)];
        let is_name_struck =
            names.into_iter().flatten().any(|column| row.struck.contains(&column.at));
        let filled = row.cells().filter(|cell| !cell.is_empty()).count();
        is_name_struck || 2 * row.struck.len() > filled
    }

    pub(super) fn has_states(&self) -> bool {
        self.0.iter().any(|column| column.field.is_state())
    }

    /// Whether the file decides on a field, so that a customer without a value loses it.
    pub(super) fn decides(&self, sheet: &Sheet, field: Field) -> bool {
        if self.has(field) {
            return true;
        }
        // A column that is skipped may have had the value, so then a missing value means nothing.
        let is_left_out = self.0.iter().any(|column| {
            let key = &column.parsed.key;
            column.is(Field::Skip) && field.related().iter().any(|field| field.has_title(key))
        });
        sheet.implied.contains(&field) && !is_left_out
    }

    pub(super) fn present(&self, sheet: &Sheet) -> PresentColumns {
        let has = |field| self.decides(sheet, field);
        let has_pair = has(Field::RateDownUp) || has(Field::RateUpDown);
        PresentColumns {
            rates: has_pair || (has(Field::RateDown) && has(Field::RateUp)),
            is_table: sheet.implied.is_empty(),
            addresses: has(Field::Address),
            pools: has(Field::Pool),
        }
    }

    /// Names the columns whose rates are followed by RouterOS's burst settings, which are not imported.
    pub(super) fn bursts(&self, sheet: &Sheet) -> Vec<String> {
        let with_burst = self.0.iter().filter(|column| {
            matches!(column.field, Field::RateUpDown | Field::RateDownUp | Field::PlanRate)
                && sheet.rows.iter().any(|row| cells::has_burst(row.cell(column.at)))
        });
        with_burst.map(|column| format!("the burst in {}", column.title)).collect()
    }
}
