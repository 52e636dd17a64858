//! Parsing of batch requests and their CSV files.

use super::DialectError;
use super::fields::{Fields, Validator};
use api::text::title_key;
use api::types::radius::{BatchRequest, BatchUsers, NewRadiusUser};
use import::table::{Row, Table, TableError};
use model::Secret;
use utoipa::ToSchema;

/// Maximum number of users in a batch.
const USERS_MAX: usize = 10_000;
/// Required prefix of passwords in a CSV file. django-freeradius treats other values as hashes.
const CLEARTEXT: &str = "cleartext$";
/// Maximum password length, which is RADIUS's limit (RFC 2865 §5.2).
const PASSWORD_OCTETS_MAX: usize = 128;

/// Fields of a batch request.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only describes the body")]
pub(crate) struct BatchForm {
    /// Unique name of the batch.
    name: String,
    /// `csv` or `prefix`.
    strategy: String,
    /// Rows of `username,password,email,firstname,lastname`. A password needs the prefix `cleartext$`; an empty one is
    /// generated. An empty username is derived from the email address.
    #[schema(format = Binary)]
    csvfile: Option<String>,
    /// Username prefix, to which a number is appended.
    prefix: Option<String>,
    /// 1 to 10,000.
    number_of_users: Option<u32>,
    /// Last day on which the users can log in, as `YYYY-MM-DD` in UTC.
    expiration_date: Option<String>,
}

/// Returns whether `text` is a valid calendar date.
fn is_day(text: &str) -> bool {
    text.len() == 10 && api::types::parse_timestamp(text).is_some()
}

fn password(cell: &str) -> Result<Option<Secret>, String> {
    match cell.strip_prefix(CLEARTEXT) {
        None if cell.is_empty() => Ok(None),
        None => Err(format!(
            "a password must start with {CLEARTEXT}; hashes cannot be imported, because CHAP needs the password"
        )),
        Some(text) if text.is_empty() || text.len() > PASSWORD_OCTETS_MAX => {
            Err(format!("a password must be 1 to {PASSWORD_OCTETS_MAX} bytes"))
        }
        Some(text) => Ok(Some(Secret::new(text))),
    }
}

/// CSV columns, in the order expected in a file without a header row.
const COLUMNS: [&str; 5] = ["username", "password", "email", "firstname", "lastname"];

/// Returns whether a cell can be stored as a name or an email address.
fn is_short_text(text: &str) -> bool {
    text.len() <= 150 && !text.contains(char::is_control)
}

/// Parses a row. `columns` has the column positions from the header row, if there is one.
fn user(row: &Row, columns: Option<[Option<usize>; 5]>) -> Result<NewRadiusUser, String> {
    let columns = match columns {
        Some(columns) => columns,
        None if row.cells().len() == COLUMNS.len() => std::array::from_fn(Some),
        None => return Err("Improper CSV format.".to_owned()),
    };
    let [username, _, email, first_name, last_name] =
        columns.map(|at| at.map_or("", |at| row.cell(at)));
    // Spaces inside the quotes belong to a password.
    let [_, password_column, ..] = columns;
    let secret = password_column.map_or("", |at| row.verbatim(at));
    if ![username, email, first_name, last_name].into_iter().all(is_short_text) {
        return Err("a field must be at most 150 bytes, without control characters".to_owned());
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

/// Parses a CSV file. Errors include the line number.
fn rows(bytes: &[u8]) -> Result<Vec<NewRadiusUser>, String> {
    let mut table = match Table::read(bytes) {
        Ok(table) => table,
        Err(TableError::Empty) => return Err("The submitted file is empty.".to_owned()),
        Err(error) => return Err(error.to_string()),
    };
    // A header row is one that names both the username and the password column.
    let titles = table
        .take_titles(|keys| COLUMNS[..2].iter().all(|title| keys.iter().any(|key| key == title)));
    let columns = titles.map(|titles| {
        let keys: Vec<String> = titles.cells().map(title_key).collect();
        COLUMNS.map(|column| keys.iter().position(|key| key == column))
    });
    if table.rows.len() > USERS_MAX {
        return Err(format!("a batch has at most {USERS_MAX} users"));
    }
    if table.rows.is_empty() {
        return Err("The submitted file is empty.".to_owned());
    }
    let mut users = Vec::new();
    for row in &table.rows {
        match user(row, columns) {
            Ok(user) => users.push(user),
            Err(why) => {
                return Err(format!(
                    "The CSV contains a line with invalid data, line number {} triggered the following error: {why}",
                    row.line
                ));
            }
        }
    }
    Ok(users)
}

/// Parses a batch request.
///
/// # Errors
/// All validation errors, by field.
pub(super) fn request(fields: &Fields) -> Result<BatchRequest, DialectError> {
    let mut validator = Validator::new(fields);
    let name = validator.required("name");
    let expiration_date = validator.text("expiration_date");
    if expiration_date.as_deref().is_some_and(|day| !is_day(day)) {
        let format = "Date has wrong format. Use one of these formats instead: YYYY-MM-DD.";
        validator.reject("expiration_date", format);
    }
    let users = match validator.required("strategy").as_str() {
        "csv" => {
            // The rows are either an uploaded file or the text of an ordinary field.
            let (file, bytes) = match &fields.file {
                Some((file, bytes)) => (file.as_str(), &bytes[..]),
                None => ("users.csv", fields.get("csvfile").unwrap_or_default().as_bytes()),
            };
            let rows = rows(bytes).unwrap_or_else(|why| {
                validator.reject("csvfile", why);
                Vec::new()
            });
            BatchUsers::Csv { file: file.chars().take(100).collect(), rows }
        }
        "prefix" => {
            let prefix = validator.required("prefix");
            if prefix.len() > 140 {
                validator.reject("prefix", "Ensure this field has no more than 140 characters.");
            }
            if fields.get("number_of_users").is_none() {
                validator.reject("number_of_users", "The field number_of_users cannot be empty");
            }
            let count = validator.number("number_of_users").unwrap_or(1);
            let count = usize::try_from(count).ok().filter(|n| (1..=USERS_MAX).contains(n));
            if count.is_none() {
                let range = format!("Ensure this value is between 1 and {USERS_MAX}.");
                validator.reject("number_of_users", range);
            }
            BatchUsers::Prefix { prefix, count: count.unwrap_or(1) }
        }
        other => {
            // `required` has already reported a missing strategy.
            if !other.is_empty() {
                validator.reject("strategy", format!("\"{other:.40}\" is not a valid choice."));
            }
            BatchUsers::Prefix { prefix: String::new(), count: 0 }
        }
    };
    validator.done(BatchRequest { name, expiration_date, users })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_keeps_the_spaces_inside_its_quotes() {
        let users = rows(b"a,\"cleartext$x \",,,\nb, cleartext$y ,,,\n").unwrap();
        let passwords: Vec<_> =
            users.iter().map(|user| user.password.as_ref().unwrap().expose()).collect();
        assert_eq!(passwords, ["x ", "y"]);
    }
}
