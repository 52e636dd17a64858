//! Customer import from CSV files.

use super::FieldError;
use super::local_user::{LocalUserRequest, UserState};
use crate::error::ApiError;
use crate::table::{Row, Table, title_key};
use model::{Secret, Subscriber, parse_rate};
use std::collections::BTreeMap;

/// Maximum number of customers in one file.
pub const CUSTOMERS_MAX: usize = 100_000;
/// Maximum number of errors reported for one file.
pub const ERRORS_MAX: usize = 100;

/// Accepted titles of each column, least ambiguous first.
const COLUMNS: [(Column, &[&str]); 11] = [
    (
        Column::Username,
        &[
            "username",
            "user",
            "login",
            "userid",
            "account",
            "subscriber",
            "mac",
            "macaddress",
            "name",
        ],
    ),
    (Column::Password, &["password", "pass", "pwd", "secret", "cleartextpassword"]),
    (Column::RateDown, &["ratedown", "down", "download", "downstream", "downloadrate", "maxdown"]),
    (Column::RateUp, &["rateup", "up", "upload", "upstream", "uploadrate", "maxup"]),
    (Column::Rate, &["rate", "speed", "bandwidth", "mikrotikratelimit", "ratelimit"]),
    (
        Column::Address,
        // If one of the other titles is present, `address` is the postal address.
        &["framedipaddress", "ipaddress", "ip", "ipv4", "staticip", "fixedip", "address"],
    ),
    (Column::Pool, &["pool", "framedpool"]),
    (Column::Plan, &["plan", "profile", "package", "tariff", "product", "groupname"]),
    (Column::State, &["state", "status", "active", "enabled"]),
    (Column::Note, &["note", "notes", "comment", "comments", "remark", "remarks", "description"]),
    (Column::Ignored, &["email", "mail", "firstname", "lastname", "expiration"]),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Column {
    Username,
    Password,
    RateDown,
    RateUp,
    /// Both rates in one cell; rejected because their order is ambiguous.
    Rate,
    Address,
    Pool,
    Plan,
    State,
    Note,
    Ignored,
}

/// Password prefix used in FreeRADIUS exports.
const CLEARTEXT: &str = "cleartext$";

/// Returns whether a password looks like a hash exported from another system.
fn is_hash(text: &str) -> bool {
    let prefixes = ["$1$", "$2a$", "$2b$", "$2y$", "$5$", "$6$", "$y$", "$argon2", "pbkdf2_", "{"];
    let marked = prefixes.iter().any(|prefix| text.starts_with(prefix));
    marked && text.len() >= 20 && (!text.starts_with('{') || text.contains('}'))
}

/// One customer in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CustomerRow {
    /// Line number.
    pub line: u64,
    /// Username.
    pub username: String,
    /// The customer's fields from the file.
    pub request: LocalUserRequest,
}

/// A parsed customer file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CustomerFile {
    /// Customers in file order.
    pub rows: Vec<CustomerRow>,
    /// Detected encoding.
    pub encoding: String,
    /// Titles of the ignored columns.
    pub unused: Vec<String>,
    /// Optional columns present in the file. Values without a column stay unchanged.
    pub present_columns: PresentColumns,
}

/// Optional columns present in a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PresentColumns {
    /// A download or upload rate column.
    pub rates: bool,
    /// An IP address column.
    pub addresses: bool,
    /// A pool column.
    pub pools: bool,
}

/// Maximum length of an error message in bytes; messages may quote a cell.
const MESSAGE_BYTES_MAX: usize = 300;

/// Creates an error for a line and, optionally, a column of a file.
#[must_use]
pub fn line_error(line: u64, column: &str, mut message: String) -> FieldError {
    let place =
        if column.is_empty() { format!("line {line}") } else { format!("line {line}, {column}") };
    if message.len() > MESSAGE_BYTES_MAX {
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        message.push('…');
    }
    FieldError::new(place, message)
}

/// Returns whether a row is the header: it needs a username title and, if it has several cells, another known title.
/// One match is not enough, because a password could be `name`.
fn is_header(keys: &[String]) -> bool {
    let known = |at: usize, columns: &[(Column, &[&str])]| {
        columns.iter().any(|(_, names)| keys.get(at).is_some_and(|key| names.contains(&&**key)))
    };
    let (username_column, others) = COLUMNS.split_at(1);
    let has = |columns| (0..keys.len()).any(|at| known(at, columns));
    has(username_column) && (keys.len() == 1 || has(others))
}

fn columns(titles: &Row) -> Result<BTreeMap<Column, usize>, ApiError> {
    let keys: Vec<String> = titles.cells.iter().map(|title| title_key(title)).collect();
    let mut found = BTreeMap::new();
    for (column, names) in COLUMNS {
        let at = names.iter().find_map(|name| keys.iter().position(|key| key == name));
        if let Some(at) = at.filter(|at| !found.values().any(|taken| taken == at)) {
            found.insert(column, at);
        }
    }
    if let Some(at) = found.get(&Column::Rate) {
        let message =
            "has an ambiguous order of directions: use two columns, rate_down and rate_up";
        let title = titles.cells.get(*at).map_or("", String::as_str);
        let errors = vec![line_error(titles.line, title, message.to_owned())];
        return Err(ApiError::Invalid { errors });
    }
    Ok(found)
}

impl LocalUserRequest {
    /// Fills the fields that the file has no column for from the existing customer.
    pub fn fill_missing(&mut self, present_columns: PresentColumns, existing: Option<&Subscriber>) {
        let Some(existing) = existing else { return };
        if !present_columns.rates
            && let Some(rate) = existing.rate
        {
            (self.rate_down, self.rate_up) = (Some(rate.down_bps), Some(rate.up_bps));
        }
        if !present_columns.addresses {
            self.address = existing.address.map(|address| address.to_string());
        }
        if !present_columns.pools {
            self.pool.clone_from(&existing.pool);
        }
    }
}

impl CustomerFile {
    /// Parses a customer file with a header row.
    ///
    /// # Errors
    /// [`ApiError::Invalid`] with up to 100 errors, each naming its line.
    pub fn read(bytes: &[u8]) -> Result<Self, ApiError> {
        let table =
            Table::read(bytes).map_err(|error| ApiError::invalid("file", error.to_string()));
        let mut table = table?;
        let Some(titles) = table.take_titles(is_header) else {
            let message = "has no header: start it with a row such as username,password,rate_down,rate_up,address,pool,plan,state,note";
            return Err(ApiError::invalid("file", message));
        };
        let columns = columns(&titles)?;
        let is_used =
            |at: &usize| columns.iter().any(|(c, used)| used == at && *c != Column::Ignored);
        let unused =
            titles.cells.iter().enumerate().filter(|(at, title)| !is_used(at) && !title.is_empty());
        let unused = unused.map(|(_, title)| title.clone()).collect();
        if table.rows.len() > CUSTOMERS_MAX {
            let message =
                format!("has {} customers, the maximum is {CUSTOMERS_MAX}", table.rows.len());
            return Err(ApiError::invalid("file", message));
        }
        let (mut rows, mut errors) = (Vec::with_capacity(table.rows.len()), Vec::new());
        let mut lines = BTreeMap::new();
        for row in &table.rows {
            match customer(row, &columns) {
                Ok(new) => {
                    if let Some(first) = lines.insert(new.username.clone(), new.line) {
                        let message = format!("{} is already on line {first}", new.username);
                        errors.push(line_error(new.line, "", message));
                    }
                    rows.push(new);
                }
                Err(row_errors) => errors.extend(row_errors),
            }
            if errors.len() >= ERRORS_MAX {
                break;
            }
        }
        if errors.is_empty() {
            let present_columns = PresentColumns {
                rates: columns.contains_key(&Column::RateDown)
                    || columns.contains_key(&Column::RateUp),
                addresses: columns.contains_key(&Column::Address),
                pools: columns.contains_key(&Column::Pool),
            };
            Ok(Self { rows, encoding: table.encoding.to_owned(), unused, present_columns })
        } else {
            Err(ApiError::Invalid { errors })
        }
    }
}

fn customer(row: &Row, columns: &BTreeMap<Column, usize>) -> Result<CustomerRow, Vec<FieldError>> {
    let cell = |column: Column| {
        let text = row.cells.get(*columns.get(&column)?)?;
        Some(text.clone()).filter(|text| !text.is_empty())
    };
    let mut errors = Vec::new();
    let mut report = |column: &str, message: String| {
        errors.push(line_error(row.line, column, message));
    };
    let username = cell(Column::Username).unwrap_or_default();
    if username.is_empty() {
        report("username", "is missing".to_owned());
    }
    let mut rate = |column: Column, name: &str| match parse_rate(&cell(column)?) {
        Ok(bps) => Some(bps),
        Err(error) => {
            report(name, error.to_string());
            None
        }
    };
    let (rate_down, rate_up) =
        (rate(Column::RateDown, "rate_down"), rate(Column::RateUp, "rate_up"));
    let state = cell(Column::State).and_then(|text| match text.parse() {
        Ok(state) => Some(state),
        Err(error) => {
            report("state", error);
            None
        }
    });
    let password = cell(Column::Password).map(|text| {
        let text = text.strip_prefix(CLEARTEXT).unwrap_or(&text);
        if is_hash(text) {
            report("password", "is a hash; PPP needs the clear-text password".to_owned());
        }
        Secret::new(text)
    });
    let request = LocalUserRequest {
        password,
        rate_down,
        rate_up,
        address: cell(Column::Address),
        pool: cell(Column::Pool),
        state: state.or(columns.contains_key(&Column::State).then_some(UserState::Active)),
        plan: columns.contains_key(&Column::Plan).then(|| cell(Column::Plan).unwrap_or_default()),
        note: columns.contains_key(&Column::Note).then(|| cell(Column::Note).unwrap_or_default()),
        prefix: None,
        routes: None,
    };
    if errors.is_empty() {
        Ok(CustomerRow { line: row.line, username, request })
    } else {
        Err(errors)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn errors(text: &str) -> Vec<String> {
        let Err(ApiError::Invalid { errors }) = CustomerFile::read(text.as_bytes()) else {
            panic!("{text:?} was read")
        };
        errors.into_iter().map(|e| format!("{}: {}", e.path, e.message)).collect()
    }

    #[test]
    fn columns_are_matched_by_title_in_any_order() {
        let text = "Our customers;;;;;\nName;User Name;Download;Upload;IP;Tariff\nAnn Smith;ann@isp;100 Mbit/s;20M;100.64.0.9;gold\n;bob;;;;\n";
        let file = CustomerFile::read(text.as_bytes()).unwrap();
        assert_eq!((file.unused, file.encoding.as_str()), (vec!["Name".to_owned()], "UTF-8"));
        let [ann, bob] = &file.rows[..] else { panic!("two") };
        let want = LocalUserRequest {
            rate_down: Some(100_000_000),
            rate_up: Some(20_000_000),
            address: Some("100.64.0.9".into()),
            plan: Some("gold".into()),
            ..LocalUserRequest::default()
        };
        assert_eq!((ann.line, ann.username.as_str(), &ann.request), (3, "ann@isp", &want));
        let want = LocalUserRequest { plan: Some(String::new()), ..LocalUserRequest::default() };
        assert_eq!((bob.username.as_str(), &bob.request), ("bob", &want));
    }

    #[test]
    fn exports_of_other_systems_are_recognised() {
        let text = "username,password,framedipaddress,address\nann,cleartext$x,100.64.0.9,1 Example Street\n";
        let file = CustomerFile::read(text.as_bytes()).unwrap();
        let request = &file.rows[0].request;
        assert_eq!(request.password.as_ref().unwrap().expose(), "x");
        assert_eq!(request.address.as_deref(), Some("100.64.0.9"));
        assert_eq!(file.unused, ["address"]);
        let messages = errors("user,password\nann,$6$salt$0123456789abcdef\n");
        assert_eq!(messages, ["line 2, password: is a hash; PPP needs the clear-text password"]);
    }

    #[test]
    fn error_messages_are_truncated() {
        let long = "ü".repeat(30_000);
        let messages = errors(&format!("user,rate_down\n{long},{long}\n{long},\n{long},\n"));
        assert_eq!(messages.len(), 2);
        assert!(
            messages.iter().all(|messages| messages.len() < 400 && messages.starts_with("line "))
        );
    }

    #[test]
    fn each_error_names_its_line() {
        let text = "username,rate_down,rate_up,state\nann,fast,1M,on\n,1M,1M,\nbob,1M,1M,perhaps\ncid,1M,1M,off\ncid,,,\n";
        let messages = errors(text);
        let want = [
            "line 2, rate_down: ",
            "line 3, username: ",
            "line 4, state: ",
            "line 6: cid is already on line 5",
        ];
        assert_eq!(messages.len(), want.len(), "{messages:?}");
        assert!(
            messages.iter().zip(want).all(|(messages, want)| messages.starts_with(want)),
            "{messages:?}"
        );
        assert!(errors("ann,secret,100M\n")[0].starts_with("file: has no header"));
        assert!(errors("ann,name,100M\n")[0].starts_with("file: has no header"));
        assert!(errors("password,colour\nx,red\n")[0].starts_with("file: has no header"));
        assert!(errors("username,speed\nann,100M/20M\n")[0].contains("rate_down and rate_up"));
    }
}
