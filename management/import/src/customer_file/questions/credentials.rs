//! Questions about the columns of the login and the password.

use super::{View, read_as, seems_harmless};
use crate::customer_file::columns::Column;
use crate::customer_file::titles::Strength;
use crate::customer_file::values::{are_credentials, is_mac, mostly};
use crate::customer_file::words::is_blank;
use crate::customer_file::{Field, cells};
use api::types::import::{ImportAnswer, ImportQuestion};

/// Maximum number of columns that a question offers.
const OFFERED_MAX: usize = 6;

fn answers(view: &View<'_>, columns: &[&Column], field: Field) -> Vec<ImportAnswer> {
    let offered = columns.iter().take(OFFERED_MAX);
    offered.map(|column| read_as(column, field, view.label(column))).collect()
}

fn has_letters(cell: &str) -> bool {
    cell.contains(char::is_alphabetic)
}

/// Returns the columns whose values could be logins, the likeliest first.
fn possible_logins<'a>(view: &View<'a>) -> Vec<&'a Column> {
    let mut columns = Vec::from_iter(view.columns.0.iter().filter(|column| {
        let is_available = !column.is_given
            && matches!(column.field, Field::Skip | Field::FullName | Field::Email);
        // RouterOS calls an account a secret. No other possible password is offered, since a preview shows the logins.
        let is_account = column.parsed.key == "secret" && view.columns.has(Field::Password);
        let is_showable = is_account || !column.parsed.may_be_secret();
        is_available && is_showable && are_credentials(&view.values(column))
    }));
    let password_at = view.columns.find(Field::Password).map(|column| column.at);
    columns.sort_by_cached_key(|column| {
        let title = &column.parsed;
        let is_hinted = title.mentions_ppp()
            || title.mentions(Field::Username)
            || title.login_strength().is_some();
        // The login usually precedes the password. There, even an "ID" is likely to be it, but a "City" is not.
        let is_in_place =
            password_at == Some(column.at + 1) && (title.has_word("id") || !seems_harmless(column));
        (
            !is_hinted,
            !is_in_place,
            seems_harmless(column),
            !mostly(&view.values(column), has_letters),
        )
    });
    columns
}

/// Whether another column has as good a claim to the login as one whose title has this strength.
fn is_rival(view: &View<'_>, other: &Column, strength: Strength) -> bool {
    let title = &other.parsed;
    if let Some(own) = title.login_strength() {
        return own >= strength;
    }
    if title.meaning.is_some() || title.is_foreign() {
        return false;
    }
    let values = view.values(other);
    if mostly(&values, is_mac) {
        return false;
    }
    match strength {
        Strength::Ppp => false,
        Strength::Plain | Strength::Service => title.mentions_ppp(),
        Strength::Weak => {
            let is_hinted = title.mentions_ppp() || title.mentions(Field::Username);
            is_hinted || (!seems_harmless(other) && mostly(&values, has_letters))
        }
    }
}

/// Asks for the login's column if none or several claim it, or if its values are people's names.
pub(super) fn login(view: &View<'_>) -> Vec<ImportQuestion> {
    let chosen = view.columns.find(Field::Username);
    if view.sheet.has_attributes() || chosen.is_some_and(|column| column.is_given) {
        return Vec::new();
    }
    let mut offered = possible_logins(view);
    let Some(chosen) = chosen else {
        if offered.is_empty() {
            return Vec::new();
        }
        let message = "has no known title of usernames. Which column has them?".to_owned();
        return vec![view.ask("", message, answers(view, &offered, Field::Username))];
    };

    let values = view.values(chosen);
    let message = match chosen.parsed.login_strength() {
        Some(_) if mostly(&values, |cell| cell.contains(' ') && !is_mac(cell)) => {
            offered.truncate(OFFERED_MAX - 1);
            offered.push(chosen);
            "has spaces in its usernames. Which column has the PPPoE logins?"
        }
        Some(strength) => {
            offered.retain(|other| is_rival(view, other, strength) && view.values(other) != values);
            if offered.is_empty() {
                return Vec::new();
            }
            let has_ppp_rival = offered[0].parsed.mentions_ppp();
            offered.insert(usize::from(has_ppp_rival), chosen);
            "has several columns that may hold the usernames. Which has the PPPoE logins?"
        }
        // The MAC addresses were taken for lack of a login, but customers with passwords have one.
        None => {
            let password = view.columns.find(Field::Password);
            if offered.is_empty() || password.is_none_or(|column| view.values(column).is_empty()) {
                return Vec::new();
            }
            offered.truncate(OFFERED_MAX - 1);
            offered.push(chosen);
            "has passwords, but no known title of usernames. Which column has them?"
        }
    };
    vec![view.ask("", message.to_owned(), answers(view, &offered, Field::Username))]
}

/// Asks for the password's column if several claim it.
pub(super) fn password(view: &View<'_>) -> Vec<ImportQuestion> {
    let Some(chosen) = view.columns.find(Field::Password) else { return Vec::new() };
    let Some(meaning) = chosen.parsed.meaning else { return Vec::new() };
    if chosen.is_given || view.sheet.has_attributes() {
        return Vec::new();
    }
    let values = view.values(chosen);
    let rivals = view.columns.free().filter(|other| {
        let title = &other.parsed;
        let has_claim = match title.meaning {
            Some(own) => own.field == Field::Password && own.strength == meaning.strength,
            None => {
                meaning.strength < Strength::Ppp && title.mentions_ppp() && title.may_be_secret()
            }
        };
        let own = view.values(other);
        has_claim && !own.is_empty() && own != values
    });
    let offered = Vec::from_iter([chosen].into_iter().chain(rivals));
    if offered.len() == 1 {
        return Vec::new();
    }
    let message = "has several columns of passwords. Which has those for PPPoE?".to_owned();
    vec![view.ask("", message, answers(view, &offered, Field::Password))]
}

/// Asks whether "DHCP" or "Static" is the kind of access of customers who have passwords. In a column that never says
/// "PPPoE", it may only tell how a PPPoE customer gets its address.
pub(super) fn access(view: &View<'_>) -> Vec<ImportQuestion> {
    let Some(service) = view.columns.find(Field::Service) else { return Vec::new() };
    let Some(password) = view.columns.find(Field::Password) else { return Vec::new() };
    let Some(mac) = view.columns.find(Field::Mac) else { return Vec::new() };
    let rows = &view.sheet.rows;
    if service.is_given || rows.iter().any(|row| cells::is_ppp(row.cell(service.at))) {
        return Vec::new();
    }
    let has_both = rows.iter().any(|row| {
        cells::is_ipoe(row.cell(service.at))
            && is_mac(row.cell(mac.at))
            && !is_blank(row.cell(password.at))
    });
    if !has_both {
        return Vec::new();
    }
    let answers = vec![
        read_as(service, Field::Service, "by DHCP: store them under their MAC addresses"),
        read_as(service, Field::Skip, "by PPPoE: store them under their usernames"),
    ];
    let message = "suggests DHCP for customers who have passwords. How do they connect?";
    vec![view.ask(&service.title, message.to_owned(), answers)]
}

/// Returns the question for a file without a column of passwords, if some column could be it. Only new customers need
/// one, so the caller decides whether to ask.
pub(in crate::customer_file) fn missing_password(view: &View<'_>) -> Option<ImportQuestion> {
    if view.columns.has(Field::Password) || view.sheet.has_attributes() {
        return None;
    }
    let login = view.columns.find(Field::Username)?;
    let mut offered = Vec::from_iter(view.columns.free().filter(|column| {
        column.parsed.may_be_secret()
            || (!seems_harmless(column) && are_credentials(&view.values(column)))
    }));
    // The password usually follows the login.
    offered.sort_by_key(|column| (column.parsed.is_foreign(), column.at < login.at));
    if offered.is_empty() {
        return None;
    }
    let message =
        "has no known title of passwords, which new customers need. Which column has them?";
    Some(view.ask("", message.to_owned(), answers(view, &offered, Field::Password)))
}
