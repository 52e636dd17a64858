//! Decides whether a column without a field may be left out. That needs a harmless title, or values that cannot be a
//! state, plan, rate, address or date. The values are judged alike in every language.

use super::Field;
use super::cells::{dates, rate_text};
use super::fields::split_unit;
use super::words::{self, is_among};
use api::text::title_key;
use model::parse_rate;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Titles that have no bearing on a customer's service here.
const HARMLESS: &str = "id no nr number customerid clientid email mail emailaddress address street street1 street2 \
    streetaddress postaladdress billingaddress city town zip zipcode postcode country region company latitude longitude \
    lat lng lon gps created createdat creationdate updated updatedat dateadd lastonline lastupdate billingday batch \
    circuitid deviceid devicename parentnode parentnodeid anchornodeid sqm takingipv4 takingipv6 nasipaddress \
    server localaddress profileremoteaddress lastloggedout lastcallerid lastdisconnectreason \
    simultaneoususe servicetype framedprotocol framedmtu framedcompression fallthrough replymessage acctinteriminterval \
    correo correoelectronico direccion ciudad localidad barrio pais cedula dni empresa codigo \
    endereco numero complemento bairro cidade cep uf cpf cnpj cpfcnpj rg \
    alamat kota desa kecamatan nik ktp адрес город улица дом квартира почта договор \
    adresse ville codepostal pays courriel societe anschrift strasse hausnummer plz ort stadt land firma kundennummer";

/// The words that give a title away. A star matches any ending.
const TITLE_WORDS: [(Doubt, &str); 5] = [
    (
        Doubt::State,
        "state status disable* enable* suspend* block* active inactive expir* valid* debt* paid",
    ),
    (
        Doubt::Rate,
        "rate speed* bandwidth limit* max quota down up download* upload* filter mbps kbps mbit kbit",
    ),
    (Doubt::Address, "ip ipv4 ipv6 prefix route* subnet pool"),
    (Doubt::Password, "password*"),
    (Doubt::Device, "caller* calling*"),
];
/// A column with more distinct values than this, most of them used once, is neither a state nor a plan.
const FEW_VALUES: usize = 20;
/// The same limit for values that differ only in their numbers.
const FEW_STEMS: usize = 8;

/// The possible content of a column that must not be left out unnoticed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    State,
    Rate,
    Address,
    Password,
    Date,
    /// The device from which a customer may log in.
    Device,
    FewValues,
    /// It stands for a part of the file that is not imported. Its title starts with a slash.
    Section,
}

pub(super) fn is_ip(cell: &str) -> bool {
    cell.split(['/', ',', ' ']).next().is_some_and(|first| first.parse::<IpAddr>().is_ok())
}

/// Whether a text begins or ends with a number that is not round, as a plan's would be.
fn may_be_street(cell: &str) -> bool {
    let ends = [cell.split(' ').next(), cell.rsplit(' ').next()].into_iter().flatten();
    ends.filter_map(|word| word.parse::<u32>().ok()).any(|number| !number.is_multiple_of(5))
}

/// Whether a cell has a day and a year beside a word, which may be a month in any language.
fn may_be_date(cell: &str) -> bool {
    let numbers =
        cell.split(|c: char| !c.is_ascii_digit()).filter_map(|digits| digits.parse().ok());
    let numbers: Vec<u32> = numbers.take(2).collect();
    cell.contains(char::is_alphabetic)
        && matches!(numbers[..], [1..=31, 2000..=2099] | [2000..=2099, 1..=31])
}

/// Whether a cell is a negative amount of money. A coordinate has more decimals.
fn is_debt(cell: &str) -> bool {
    let Some(amount) = cell.strip_prefix('-') else { return false };
    let decimals = amount.rsplit_once(['.', ',']).map_or(0, |(_, decimals)| decimals.len());
    amount.starts_with(|c: char| c.is_ascii_digit())
        && amount.chars().all(|c| c.is_ascii_digit() || "., ".contains(c))
        && decimals <= 3
}

/// Whether more than half of the values pass the test.
fn mostly(values: &[&str], test: impl Fn(&str) -> bool) -> bool {
    2 * values.iter().filter(|cell| test(cell)).count() > values.len()
}

/// Whether a cell begins with a rate that has a unit.
fn is_rate(cell: &str) -> bool {
    let first = cell.split('/').next().unwrap_or_default();
    first.contains(char::is_alphabetic) && parse_rate(&rate_text(first)).is_ok()
}

/// Whether a cell is a round number, as a rate without a unit would be.
fn is_round(cell: &str) -> bool {
    cell.parse::<u32>().is_ok_and(|n| n > 0 && (n.is_multiple_of(128) || n.is_multiple_of(500)))
}

fn has_unit(cell: &str) -> bool {
    ["bps", "bit"].iter().any(|unit| cell.to_lowercase().contains(unit))
}

/// Returns the letters of a cell.
fn stem(cell: &str) -> String {
    cell.chars().filter(|c| c.is_alphabetic()).collect()
}

/// Whether the values are a few words with varying numbers: a state with a date, or a plan's name with its rate.
fn is_numbered(values: &[&str]) -> bool {
    let stems = BTreeSet::from_iter(values.iter().map(|cell| stem(cell))).len();
    // One word with varying numbers may also be the houses of a street.
    let is_street = stems <= 1 && !mostly(values, has_unit) && mostly(values, may_be_street);
    stems <= FEW_STEMS
        && !is_street
        && mostly(values, |cell| cell.contains(' ') && !stem(cell).is_empty())
}

/// Whether a text has a word that matches one of the patterns of [`TITLE_WORDS`].
fn has_word(text: &str, pattern: &str) -> bool {
    let mut words = text.split(|c: char| !c.is_alphanumeric());
    match pattern.strip_suffix('*') {
        Some(start) => words.any(|word| word.starts_with(start)),
        None => words.any(|word| word == pattern),
    }
}

impl Doubt {
    /// Judges a column by its title and the first of its values that are not blank.
    pub(super) fn of(title: &str, values: &[&str]) -> Option<Self> {
        let key = title_key(title);
        let key = split_unit(&key).0;
        // Another column of the same kind has been preferred.
        let spare = [Field::Username, Field::FullName, Field::Phone, Field::Note];
        if values.is_empty()
            || is_among(HARMLESS, key)
            || spare.iter().any(|field| field.has_title(key))
        {
            return None;
        }
        Self::by_title(title).or_else(|| Self::by_values(values))
    }

    fn by_title(title: &str) -> Option<Self> {
        if title.starts_with('/') {
            return Some(Self::Section);
        }
        // A capital letter starts a new word, as in `maxSpeed`.
        let mut spaced = String::new();
        for c in title.chars() {
            if c.is_uppercase() && spaced.ends_with(char::is_lowercase) {
                spaced.push(' ');
            }
            spaced.push(c);
        }
        let spaced = spaced.to_lowercase();
        TITLE_WORDS
            .iter()
            .find(|(_, words)| words.split(' ').any(|pattern| has_word(&spaced, pattern)))
            .map(|(doubt, _)| *doubt)
    }

    fn by_values(values: &[&str]) -> Option<Self> {
        let distinct = BTreeSet::from_iter(values).len();
        let is_varied = distinct > FEW_VALUES && 2 * distinct > values.len();

        if mostly(values, is_ip) {
            return Some(Self::Address);
        }
        if mostly(values, is_rate) || (is_varied && mostly(values, is_round)) {
            return Some(Self::Rate);
        }
        if mostly(values, |cell| words::state(cell).is_some())
            || values.iter().any(|cell| is_debt(cell))
        {
            return Some(Self::State);
        }
        if mostly(values, |cell| !dates(cell).is_empty() || may_be_date(cell)) {
            return Some(Self::Date);
        }
        // Email addresses are harmless, however few there are.
        let has_few_values = !is_varied || is_numbered(values);
        if has_few_values && !mostly(values, |cell| cell.contains('@')) {
            return Some(Self::FewValues);
        }
        None
    }

    /// Returns the error message for the column that options call `name`.
    pub(super) fn message(self, name: &str) -> String {
        let skip = format!("leave it out with --column {name}=skip");
        let (what, fields) = match self {
            Self::Section => {
                return format!(
                    "is not imported, and may hold customers, a state or a rate: {skip}"
                );
            }
            Self::Device => {
                return format!("ties a login to a device, which is not supported: {skip}");
            }
            Self::State => ("a state", "state, suspended or expiry"),
            Self::Rate => ("a rate", "rate_down, rate_up, rate_down_up, rate_up_down or plan"),
            Self::Address => ("an address", "address, prefix, routes or pool"),
            Self::Password => ("a password", "password, which must be in clear text"),
            Self::Date => ("an expiry date", "expiry or note"),
            Self::FewValues => {
                ("a state, plan or rate", "state, suspended, plan, rate_down or note")
            }
        };
        format!("may hold {what}: {skip}, or use --column {name}=FIELD with {fields}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_values_that_differ_only_in_a_number_are_doubted() {
        let doubt = |cell: fn(u32) -> String| {
            let cells = Vec::from_iter((1..=28).map(cell));
            Doubt::of("zzz", &Vec::from_iter(cells.iter().map(String::as_str)))
        };
        assert_eq!(doubt(|n| format!("Fiber {n}0 Mbps")), Some(Doubt::FewValues));
        assert!(
            doubt(|n| format!("{} {n:02}.02.2026", if n % 2 == 0 { "Acik" } else { "Kesildi" }))
                .is_some()
        );
        assert_eq!(doubt(|n| (n * 1024).to_string()), Some(Doubt::Rate));
        assert_eq!(doubt(|n| format!("Net {n}0")), Some(Doubt::FewValues));
        assert_eq!(doubt(|n| format!("faktura FV/{n} niezapłacona")), Some(Doubt::FewValues));
        assert_eq!(doubt(|n| format!("-{n}7,50")), Some(Doubt::State));
        assert_eq!(doubt(|n| format!("{n} lis 2026")), Some(Doubt::Date));
        assert_eq!(doubt(|n| format!("2026. márc. {n}")), Some(Doubt::Date));
        assert_eq!(doubt(|n| format!("-58.38{n:02}")), None);
        assert_eq!(doubt(|n| format!("Polna {n}")), None);
        assert_eq!(doubt(|n| (70_000 + n).to_string()), None);
        assert_eq!(doubt(|n| format!("CZ{n}")), None);
    }
}
