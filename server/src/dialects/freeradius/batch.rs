//! What a batch of users is made of.

use super::Refusal;
use super::fields::{Checked, Fields};
use api::table::{Row, Table, TableError, title_key};
use api::types::radius::{BatchRequest, BatchUsers, NewRadiusUser};
use model::Secret;
use utoipa::ToSchema;

/// The most users of one batch.
const USERS_MAX: usize = 10_000;
/// Stands before a password in a file. Without it the original takes the text for a hash.
const CLEARTEXT: &str = "cleartext$";
/// The longest password, in octets; it is also the longest that RADIUS carries (RFC 2865 §5.2).
const PASSWORD_OCTETS_MAX: usize = 128;

/// The fields of a batch.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only describes the body")]
pub(crate) struct BatchForm {
    /// Unique.
    name: String,
    /// `csv` or `prefix`.
    strategy: String,
    /// Rows of `username,password,email,firstname,lastname`. The password stands behind `cleartext$`; an empty one is
    /// made up, and an empty username is made of the email address.
    #[schema(format = Binary)]
    csvfile: Option<String>,
    /// What stands before the numbers.
    prefix: Option<String>,
    /// 1 to 10,000.
    number_of_users: Option<u32>,
    /// The last day of the users, `YYYY-MM-DD` in UTC.
    expiration_date: Option<String>,
}

/// A day, so that also a leap day is one only when the calendar has it.
fn is_day(text: &str) -> bool {
    text.len() == 10 && api::types::parse_timestamp(text).is_some()
}

fn password(cell: &str) -> Result<Option<Secret>, String> {
    match cell.strip_prefix(CLEARTEXT) {
        None if cell.is_empty() => Ok(None),
        None => Err(format!(
            "a password stands behind {CLEARTEXT}; hashes cannot be taken over, because CHAP needs the password"
        )),
        Some(text) if text.is_empty() || text.len() > PASSWORD_OCTETS_MAX => {
            Err(format!("a password has 1 to {PASSWORD_OCTETS_MAX} octets"))
        }
        Some(text) => Ok(Some(Secret::new(text))),
    }
}

/// The columns of a file, in the order in which they are expected without titles.
const COLUMNS: [&str; 5] = ["username", "password", "email", "firstname", "lastname"];

/// Reads a row; `places` are those of its columns, if titles have told them.
fn user(row: &Row, places: Option<[Option<usize>; 5]>) -> Result<NewRadiusUser, String> {
    let cell = |at: usize| row.cells.get(at).map_or("", String::as_str);
    let cells = match places {
        Some(places) => places.map(|at| at.map_or("", cell)),
        None if row.cells.len() == COLUMNS.len() => std::array::from_fn(cell),
        None => return Err("Improper CSV format.".to_owned()),
    };
    let [username, secret, email, first_name, last_name] = cells;
    let short = |text: &str| text.len() <= 150 && !text.contains(char::is_control);
    if ![username, email, first_name, last_name].into_iter().all(short) {
        return Err("a text has at most 150 octets and no control characters".to_owned());
    }
    let local = email.split_once('@').map(|(local, _)| local);
    if !email.is_empty() && local.is_none() {
        return Err("Enter a valid email address.".to_owned());
    }
    let username = if username.is_empty() { local.unwrap_or_default() } else { username };
    if username.is_empty() {
        return Err("neither username nor email address".to_owned());
    }
    Ok(NewRadiusUser {
        username: username.to_owned(),
        password: password(secret)?,
        email: email.to_owned(),
        first_name: first_name.to_owned(),
        last_name: last_name.to_owned(),
    })
}

/// Reads the rows of a file; the error names the line.
fn rows(octets: &[u8]) -> Result<Vec<NewRadiusUser>, String> {
    let mut table = match Table::read(octets) {
        Ok(table) => table,
        Err(TableError::Empty) => return Err("The submitted file is empty.".to_owned()),
        Err(error) => return Err(error.to_string()),
    };
    let titles = table
        .take_titles(|keys| COLUMNS[..2].iter().all(|title| keys.iter().any(|key| key == title)));
    let places = titles.map(|titles| {
        let keys: Vec<String> = titles.cells.iter().map(|title| title_key(title)).collect();
        COLUMNS.map(|column| keys.iter().position(|key| key == column))
    });
    if table.rows.len() > USERS_MAX {
        return Err(format!("a batch has at most {USERS_MAX} users"));
    }
    if table.rows.is_empty() {
        return Err("The submitted file is empty.".to_owned());
    }
    let read = |row: &Row| {
        user(row, places).map_err(|why| {
            format!(
                "The CSV contains a line with invalid data, line number {} triggered the following error: {why}",
                row.line
            )
        })
    };
    table.rows.iter().map(read).collect()
}

/// Reads a batch.
///
/// # Errors
/// Everything that is wrong, by field.
pub(super) fn request(fields: &Fields) -> Result<BatchRequest, Refusal> {
    let mut checked = Checked::new(fields);
    let name = checked.required("name");
    let expiration_date = checked.text("expiration_date");
    if expiration_date.as_deref().is_some_and(|day| !is_day(day)) {
        let format = "Date has wrong format. Use one of these formats instead: YYYY-MM-DD.";
        checked.wrong("expiration_date", format);
    }
    let users = match checked.required("strategy").as_str() {
        "csv" => {
            let text = fields.get("csvfile").unwrap_or_default().as_bytes();
            let octets = fields.file.as_ref().map_or(text, |(_, octets)| octets);
            let rows = rows(octets).unwrap_or_else(|why| {
                checked.wrong("csvfile", why);
                Vec::new()
            });
            let file = fields.file.as_ref().map_or("users.csv", |(file, _)| file);
            BatchUsers::Csv { file: file.chars().take(100).collect(), rows }
        }
        "prefix" => {
            let prefix = checked.required("prefix");
            if prefix.len() > 140 {
                checked.wrong("prefix", "Ensure this field has no more than 140 characters.");
            }
            if fields.get("number_of_users").is_none() {
                checked.wrong("number_of_users", "The field number_of_users cannot be empty");
            }
            let count = checked.number("number_of_users").unwrap_or(1);
            let count = usize::try_from(count).ok().filter(|n| (1..=USERS_MAX).contains(n));
            if count.is_none() {
                let range = format!("Ensure this value is between 1 and {USERS_MAX}.");
                checked.wrong("number_of_users", range);
            }
            BatchUsers::Prefix { prefix, count: count.unwrap_or(1) }
        }
        other => {
            if !other.is_empty() {
                checked.wrong("strategy", format!("\"{other:.40}\" is not a valid choice."));
            }
            BatchUsers::Prefix { prefix: String::new(), count: 0 }
        }
    };
    checked.done(BatchRequest { name, expiration_date, users })
}
