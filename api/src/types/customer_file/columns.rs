//! Gives each column of a customer file its meaning.

use super::options::{Options, rate_unit};
use super::{PresentColumns, Sheet, cells, line_error};
use crate::table::title_key;
use crate::types::FieldError;
use crate::types::import::ImportColumn;
use model::parse_rate;
use std::net::IpAddr;
use std::str::FromStr;

/// Declares each field once, with its name, its description and its normalised titles, least ambiguous first.
macro_rules! fields {
    ($($variant:ident $name:literal $label:literal $titles:literal)+) => {
        /// The meaning of a column.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Field {
            $(#[doc = $label] $variant,)+
        }

        impl Field {
            /// All fields.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// Returns the name used in the option `columns`.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ }
            }

            /// Returns a short description.
            #[must_use]
            pub const fn label(self) -> &'static str {
                match self { $(Self::$variant => $label,)+ }
            }

            fn titles(self) -> impl Iterator<Item = &'static str> {
                match self { $(Self::$variant => $titles,)+ }.split_whitespace()
            }
        }
    };
}

fields! {
    Username "username" "Username or MAC address"
        "username user login pppoelogin pppoeusername userid account subscriber mac macaddress name"
    Password "password" "Password"
        "password pass pwd secret cleartextpassword userpassword pppoepassword"
    FullName "full_name" "Name"
        "fullname customername circuitname name firstname lastname"
    Phone "phone" "Phone" "phone phonenumber telephone tel mobile mobilephone"
    RateDown "rate_down" "Download rate"
        "ratedown down download downstream downloadrate downloadspeed speeddownload downloadmax maxdown \
         maxdownload wisprbandwidthmaxdown pppddownstreamspeedlimit"
    RateUp "rate_up" "Upload rate"
        "rateup up upload upstream uploadrate uploadspeed speedupload uploadmax maxup maxupload \
         wisprbandwidthmaxup pppdupstreamspeedlimit"
    RateDownUp "rate_down_up" "Download/upload rates" "ratedownup"
    RateUpDown "rate_up_down" "Upload/download rates" "rateupdown mikrotikratelimit"
    PlanRate "plan_rate" "Upload/download rates of the plan" "profileratelimit"
    Address "address" "IPv4 address"
        "framedipaddress remoteaddress ipaddress ip ipv4 staticip fixedip address"
    Prefix "prefix" "IPv6 prefix"
        "prefix delegatedipv6prefix remoteipv6prefix ipv6delegated ipv6prefix ipv6"
    Routes "routes" "Routed networks" "routes framedroute ipv4route"
    Pool "pool" "Pool" "pool framedpool"
    Plan "plan" "Plan" "plan planname profile package tariff product groupname mikrotikgroup tariffid"
    State "state" "State" "state status active enabled isactive authtype"
    Suspended "suspended" "Suspended (yes or no)" "suspended disabled blocked blockaccess inactive"
    Expiry "expiry" "Expiry date" "expiration expirationdate expiry expirydate expires validuntil enddate"
    Service "service" "PPP service" "service"
    Note "note" "Note" "note notes comment comments remark remarks description"
    Skip "skip" "Do not import" ""
}

/// Titles that look like a state, rate or address, but have no bearing on a customer's service here.
const HARMLESS: [&str; 12] = [
    "downloadmin",
    "uploadmin",
    "localaddress",
    "macaddress",
    "emailaddress",
    "streetaddress",
    "postaladdress",
    "billingaddress",
    "takingipv4",
    "takingipv6",
    "nasipaddress",
    "addresslists",
];

/// The possible meanings of a title, by the words that it contains.
const SUSPICIOUS: [(&str, &str); 4] = [
    (
        "a state",
        "state status disable* enable* suspend* block* active inactive expir* valid* debt* paid",
    ),
    (
        "a rate",
        "rate speed* bandwidth limit* max quota down up download* upload* filter mbps kbps mbit kbit",
    ),
    ("an address", "ip ipv4 ipv6 prefix route* subnet pool"),
    ("a password", "password*"),
];

/// The header of `bngctl --csv subscriber list`, whose rates are in bit/s.
const OWN_LIST: [&str; 4] = ["user", "state", "down", "up"];
/// Number of values that are examined to tell what a column holds.
const VALUES_EXAMINED: usize = 50;
/// Maximum length of a column's example.
const EXAMPLE_CHARS_MAX: usize = 60;

impl FromStr for Field {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let key = title_key(text);
        Self::ALL.iter().copied().find(|field| title_key(field.name()) == key).ok_or_else(|| {
            let names: Vec<_> = Self::ALL.iter().map(|field| field.name()).collect();
            format!("{text:?} is not a field; the fields are {}", names.join(", "))
        })
    }
}

impl Field {
    /// Whether several columns may have this field. Texts are joined, and the strictest state applies.
    fn may_repeat(self) -> bool {
        matches!(self, Self::Note | Self::State | Self::Suspended | Self::FullName | Self::Skip)
    }
}

/// Splits a normalised title such as `downloadspeedkbps` into its name and its unit.
fn split_unit(key: &str) -> (&str, Option<&'static str>) {
    let units = ["kbits", "mbits", "gbits", "kbit", "mbit", "gbit", "kbps", "mbps", "gbps"];
    let mut units = units.iter().chain(&["kbs", "mbs", "bits", "bps"]);
    let split = units.find_map(|unit| Some((key.strip_suffix(unit)?, rate_unit(unit))));
    split.unwrap_or((key, None))
}

/// Returns whether a row is the header: it needs a username title and, if it has several cells, another known title.
/// One match is not enough, because a password could be `name`.
pub(super) fn is_header(keys: &[String], options: &Options) -> bool {
    let field = |key: &String| {
        let has_title = |field: &Field| field.titles().any(|title| title == split_unit(key).0);
        options.columns.get(key).copied().or_else(|| Field::ALL.iter().copied().find(has_title))
    };
    let fields: Vec<Field> = keys.iter().filter_map(field).collect();
    let is_named = keys.iter().any(|key| options.columns.get(key) == Some(&Field::Username));
    let has_other = fields.iter().any(|field| *field != Field::Username);
    let is_radcheck = keys.iter().any(|key| key == "attribute");
    is_named || fields.contains(&Field::Username) && (keys.len() == 1 || has_other || is_radcheck)
}

/// A column with a known meaning.
pub(super) struct Column {
    pub(super) title: String,
    pub(super) field: Option<Field>,
    /// The suffix for its rates that have no unit.
    pub(super) unit: Option<&'static str>,
}

/// The columns of a file, left to right.
pub(super) struct Columns(pub(super) Vec<Column>);

/// Returns the first values of a column that say something.
fn values(sheet: &Sheet, at: usize) -> Vec<&str> {
    let all = sheet.rows.iter().map(|row| row.cell(at));
    all.filter(|cell| !cells::is_blank(cell) && *cell != "0").take(VALUES_EXAMINED).collect()
}

fn is_ip(cell: &str) -> bool {
    cell.split(['/', ',', ' ']).next().is_some_and(|first| first.parse::<IpAddr>().is_ok())
}

/// Returns what a column without a known title may hold, if that matters for a customer's service.
fn suspicion(title: &str, values: &[&str]) -> Option<&'static str> {
    if values.is_empty() || HARMLESS.contains(&split_unit(&title_key(title)).0) {
        return None;
    }
    let mut spaced = String::new();
    for c in title.chars() {
        if c.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(c);
    }
    let spaced = spaced.to_lowercase();
    let has_word = |pattern: &str| {
        let mut words = spaced.split(|c: char| !c.is_alphanumeric());
        words.any(|word| pattern.strip_suffix('*').map_or(word == pattern, |s| word.starts_with(s)))
    };
    let by_title = SUSPICIOUS.iter().find(|(_, words)| words.split(' ').any(has_word));
    let is_rate = |cell: &str| {
        let has_unit = |part: &str| part.contains(char::is_alphabetic) && parse_rate(part).is_ok();
        cell.split('/').next().is_some_and(has_unit)
    };
    let mostly = |test: &dyn Fn(&str) -> bool| {
        2 * values.iter().filter(|cell| test(cell)).count() > values.len()
    };
    let is_state = |cell: &str| cell.len() > 5 && cells::known_state(cell).is_some();
    by_title
        .map(|(what, _)| *what)
        .or_else(|| mostly(&is_ip).then_some("an address"))
        .or_else(|| mostly(&is_rate).then_some("a rate"))
        .or_else(|| mostly(&is_state).then_some("a state"))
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
        let keys: Vec<String> = sheet.titles.cells.iter().map(|title| title_key(title)).collect();
        let is_own_list = keys.iter().take(OWN_LIST.len()).eq(OWN_LIST);
        let column = |(at, title): (usize, &String)| {
            // `rate_down` implies bit/s, unless the caller says otherwise.
            let is_own = matches!(&*keys[at], "ratedown" | "rateup");
            let given = options.rate_unit;
            let unit = given.filter(|_| is_own).or(unit_of(title, is_own_list)).or(given);
            Column { title: title.clone(), field: options.field(&keys[at], at), unit }
        };
        let mut this = Self(sheet.titles.cells.iter().enumerate().map(column).collect());
        this.assign_by_title(sheet, &keys);
        let mut errors = this.skip_the_rest(sheet);
        errors.extend(this.errors(sheet, &keys, options));
        (this, errors)
    }

    fn assign_by_title(&mut self, sheet: &Sheet, keys: &[String]) {
        for &field in Field::ALL {
            for title in field.titles() {
                // Both parts of a name are used, but not in addition to the whole.
                let joins = matches!(field, Field::State | Field::Suspended) || title == "lastname";
                let is_free = joins || !self.has(field);
                let at = (0..keys.len())
                    .find(|at| split_unit(&keys[*at]).0 == title && self.0[*at].field.is_none());
                let Some(at) = at.filter(|_| is_free) else { continue };
                let values = values(sheet, at);
                let is_street = |cell: &&str| cell.contains(char::is_alphabetic) && !is_ip(cell);
                if title != "address" || values.is_empty() || !values.iter().all(is_street) {
                    self.0[at].field = Some(field);
                }
            }
        }
    }

    /// Skips the columns without a field, unless they may matter.
    fn skip_the_rest(&mut self, sheet: &Sheet) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let rest = self.0.iter_mut().enumerate().filter(|(_, column)| column.field.is_none());
        for (at, Column { title, field, .. }) in rest {
            let Some(what) = suspicion(title, &values(sheet, at)) else {
                *field = Some(Field::Skip);
                continue;
            };
            let number = at + 1;
            let advice = match what {
                "a rate" => "rate_down, rate_up, rate_down_up or rate_up_down",
                "a state" => "state, suspended or expiry",
                "a password" => "password, which must be in clear text",
                _ => "address, prefix, routes or pool",
            };
            let message = format!(
                "may hold {what}: leave it out with --column {number}=skip, or use --column {number}=FIELD with {advice}"
            );
            errors.push(line_error(sheet.titles.line, title, message));
        }
        errors
    }

    fn errors(&self, sheet: &Sheet, keys: &[String], options: &Options) -> Vec<FieldError> {
        let error = |message| line_error(sheet.titles.line, "", message);
        let is_column = |name: &&String| {
            keys.contains(name) || name.parse().is_ok_and(|n: usize| (1..=keys.len()).contains(&n))
        };
        let unknown = options.columns.keys().filter(|name| !is_column(name));
        let mut errors: Vec<_> =
            unknown.map(|name| error(format!("has no column {name:?}"))).collect();
        let count = |field| self.0.iter().filter(|column| column.field == Some(field)).count();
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
        self.0.iter().any(|column| column.field == Some(field))
    }

    pub(super) fn present(&self) -> PresentColumns {
        let has_pair = self.has(Field::RateDownUp) || self.has(Field::RateUpDown);
        PresentColumns {
            rates: has_pair || self.has(Field::RateDown) && self.has(Field::RateUp),
            addresses: self.has(Field::Address),
            pools: self.has(Field::Pool),
        }
    }

    pub(super) fn describe(&self, sheet: &Sheet) -> Vec<ImportColumn> {
        let short = |text: &str| text.chars().take(EXAMPLE_CHARS_MAX).collect();
        let describe = |(at, column): (usize, &Column)| {
            let key = title_key(&column.title);
            let is_secret = column.field == Some(Field::Password)
                || key.contains("pass")
                || key.contains("secret");
            let example = values(sheet, at).first().copied().filter(|_| !is_secret);
            ImportColumn {
                title: short(&column.title),
                field: column.field.map(|field| field.name().to_owned()),
                example: short(example.unwrap_or_default()),
            }
        };
        self.0.iter().enumerate().map(describe).collect()
    }
}
