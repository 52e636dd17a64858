//! Local users (customers): accounts, bulk changes, refused logins and daily usage.

use super::config::LoginOrder;
pub use super::config::customer_name;
use super::init::plan_subscriber;
use super::{FieldError, RateRequest, SubscriberInit};
use model::{Ipv4Net, Ipv6Net, MacAddr, Pool, Rate, Secret, Subscriber};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;
use utoipa::{IntoParams, ToSchema};

/// Maximum length of a free-text field, in bytes.
const TEXT_BYTES_MAX: usize = 1024;
/// The highest `max_sessions`.
const MAX_SESSIONS_MAX: u16 = 10_000;

/// Local user list query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct LocalUserQuery {
    /// Maximum number of entries, 1 to 1000; default 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
    /// Return only names after this one; use `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// Case-insensitive text to find in the username, name, contact details, address, plan or note.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub search: Option<String>,
    /// Only users in this state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<UserState>,
    /// Only users with this plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// Sort by `username`, `full_name`, `state`, `plan` or `address`. The response then has `total`, and pages are
    /// selected by `offset` instead of `after`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(value_type = Option<String>, example = "plan")]
    pub order: Option<LocalUserOrder>,
    /// Reverse `order`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reverse: bool,
    /// With `order`, the number of entries to skip.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<usize>,
}

/// Sort order of customers. Equal values are sorted by username.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LocalUserOrder {
    /// By username.
    Username,
    /// By the name of the person or company.
    FullName,
    /// By account state.
    State,
    /// By plan.
    Plan,
    /// By fixed address.
    Address,
}

/// Account state of a customer.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum UserState {
    /// The customer may connect.
    #[default]
    Active,
    /// An operator has suspended the customer.
    Suspended,
    /// The customer may connect, but reaches only the walled garden.
    Restricted,
}

impl fmt::Display for UserState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Active => "active",
            Self::Suspended => "suspended",
            Self::Restricted => "restricted",
        })
    }
}

impl FromStr for UserState {
    type Err = String;

    /// Parses the spellings commonly found in customer lists.
    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().to_lowercase().as_str() {
            "active" | "enabled" | "yes" | "true" | "on" | "1" => Ok(Self::Active),
            "suspended" | "disabled" | "inactive" | "blocked" | "no" | "false" | "off" | "0" => {
                Ok(Self::Suspended)
            }
            "restricted" => Ok(Self::Restricted),
            _ => Err(format!("{text:?} is neither active nor suspended nor restricted")),
        }
    }
}

/// Parses a name that can only be a MAC address, because it has no password. This also accepts the notations that
/// [`customer_name`] leaves alone: with spaces, in two halves, or without separators.
#[must_use]
pub fn host_mac(name: &str) -> Option<MacAddr> {
    if let Some((first, last)) = name.split_once('-')
        && first.len() == 6
        && last.len() == 6
    {
        return format!("{first}{last}").parse().ok();
    }
    name.parse().ok()
}

impl LocalUserQuery {
    /// Default page size.
    pub const LIMIT_DEFAULT: u32 = 100;
    /// Maximum page size.
    pub const LIMIT_MAX: u32 = 1000;
}

/// A user that the cluster authenticates itself. The password is never returned.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LocalUser {
    /// PPP username or, for a DHCP client, its MAC address in lower case.
    #[schema(example = "alice@example.net")]
    pub username: String,
    /// Download rate in bits per second; 0 is unlimited, null is the pool default.
    pub rate_down: Option<u64>,
    /// Upload rate in bits per second; 0 is unlimited, null is the pool default.
    pub rate_up: Option<u64>,
    /// Fixed address; null for dynamic assignment.
    #[schema(value_type = Option<String>, format = Ipv4)]
    pub address: Option<Ipv4Addr>,
    /// The other subscriber whose session has the fixed address now, which keeps this customer from logging in. Lists do
    /// not have this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address_used_by: Option<String>,
    /// Address pool; null for any pool of the group.
    pub pool: Option<String>,
    /// Fixed delegated IPv6 prefix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// IPv4 networks routed to the customer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<String>,
    /// Account state.
    #[serde(default)]
    pub state: UserState,
    /// Service plan.
    #[serde(default)]
    #[schema(example = "gold")]
    pub plan: String,
    /// Operator's note.
    #[serde(default)]
    pub note: String,
    /// Name of the person or company.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub full_name: String,
    /// Phone number.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub phone: String,
    /// Email address.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub email: String,
    /// Street address.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub street_address: String,
    /// Maximum number of simultaneous sessions, if it is not the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_sessions: Option<u16>,
    /// The FreeRADIUS dialect batch that created the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch: Option<String>,
    /// Last valid day (UTC), if the batch has an expiry date.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "2027-12-31")]
    pub last_day: Option<String>,
}

impl LocalUser {
    /// The columns of an export, which an import reads again.
    pub const EXPORT_TITLES: [&str; 16] = [
        "username",
        "password",
        "rate_down",
        "rate_up",
        "address",
        "pool",
        "plan",
        "state",
        "note",
        "full_name",
        "phone",
        "prefix",
        "routes",
        "email",
        "street_address",
        "max_sessions",
    ];

    /// Returns the cells for [`Self::EXPORT_TITLES`]. The password is empty.
    pub fn export_row(&self, format_rate: impl Fn(u64) -> String) -> [String; 16] {
        [
            self.username.clone(),
            String::new(),
            self.rate_down.map(&format_rate).unwrap_or_default(),
            self.rate_up.map(&format_rate).unwrap_or_default(),
            self.address.map(|address| address.to_string()).unwrap_or_default(),
            self.pool.clone().unwrap_or_default(),
            self.plan.clone(),
            self.state.to_string(),
            self.note.clone(),
            self.full_name.clone(),
            self.phone.clone(),
            self.prefix.clone().unwrap_or_default(),
            self.routes.join(", "),
            self.email.clone(),
            self.street_address.clone(),
            self.max_sessions.map(|count| count.to_string()).unwrap_or_default(),
        ]
    }
}

impl From<&Subscriber> for LocalUser {
    fn from(user: &Subscriber) -> Self {
        Self {
            username: user.username.clone(),
            rate_down: user.rate.map(|rate| rate.down_bps),
            rate_up: user.rate.map(|rate| rate.up_bps),
            address: user.address,
            address_used_by: None,
            pool: user.pool.clone(),
            state: match (user.is_suspended, user.is_restricted) {
                (true, _) => UserState::Suspended,
                (false, true) => UserState::Restricted,
                (false, false) => UserState::Active,
            },
            prefix: user.prefix.map(|prefix| prefix.to_string()),
            routes: user.routes.iter().map(ToString::to_string).collect(),
            plan: user.plan.clone(),
            note: user.note.clone(),
            full_name: user.full_name.clone(),
            phone: user.phone.clone(),
            email: user.email.clone(),
            street_address: user.street_address.clone(),
            max_sessions: user.max_sessions,
            batch: None,
            last_day: None,
        }
    }
}

/// A page of users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LocalUserList {
    /// Entries, sorted by name.
    pub users: Vec<LocalUser>,
    /// Number of entries on this page.
    pub count: usize,
    /// Cursor for the next page; pass it as `after`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// With `order`, the number of entries on all pages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total: Option<usize>,
}

/// Creates or changes a user. Absent fields are unchanged, and null clears the rates, the address or the pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LocalUserRequest {
    /// Password of 1 to 255 bytes. A PPPoE user without one is authenticated by RADIUS, so a new user needs one if
    /// `radius.login` is `local`; an empty text removes it. Stored in recoverable form because CHAP requires it (RFC 1994 §2.2).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password)]
    pub password: Option<Secret>,
    /// Download rate in bits per second, or as text such as `100M`; 0 is unlimited. If both rates are null, those of the plan
    /// or pool apply.
    #[serde(default, deserialize_with = "super::rate::maybe_bps")]
    #[schema(example = 100_000_000)]
    pub rate_down: Option<u64>,
    /// Upload rate, in the same format as `rate_down`.
    #[serde(default, deserialize_with = "super::rate::maybe_bps")]
    #[schema(example = 20_000_000)]
    pub rate_up: Option<u64>,
    /// A fixed address, inside a pool; null removes it.
    #[serde(default)]
    #[schema(value_type = Option<String>, format = Ipv4)]
    pub address: Option<String>,
    /// A pool other than the group's first; null removes it.
    #[serde(default)]
    pub pool: Option<String>,
    /// A fixed delegated IPv6 prefix, inside a pool or outside all; an empty text removes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "2001:db8:100::/56")]
    pub prefix: Option<String>,
    /// Up to five IPv4 networks to route to the customer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub routes: Option<Vec<String>>,
    /// Account state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<UserState>,
    /// Service plan; at most 1024 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 1024)]
    pub plan: Option<String>,
    /// Operator's note; at most 1024 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 1024)]
    pub note: Option<String>,
    /// Name of the person or company; at most 1024 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 1024)]
    pub full_name: Option<String>,
    /// Phone number, as free text; at most 1024 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 1024)]
    pub phone: Option<String>,
    /// Email address, as free text; at most 1024 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 1024)]
    pub email: Option<String>,
    /// Street address, as free text; at most 1024 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 1024)]
    pub street_address: Option<String>,
    /// Maximum number of simultaneous sessions; 0 restores the default, which is 1 unless RADIUS or
    /// `pppoe.sessions.per_user` decides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 10_000)]
    pub max_sessions: Option<u16>,
}

impl LocalUserRequest {
    /// Validates the request and returns the resulting user. `existing` is the current user of that name; `pools` are
    /// the cluster's pools, and `login` is `radius.login`.
    ///
    /// # Errors
    /// All validation errors, each with its path.
    pub fn plan<'a>(
        &self,
        username: &str,
        existing: Option<&Subscriber>,
        pools: impl Iterator<Item = &'a Pool>,
        login: LoginOrder,
    ) -> Result<Subscriber, Vec<FieldError>> {
        let mut errors = Vec::new();
        let rate = self.rate(&mut errors);
        let (prefix, routes) = self.networks(existing, &mut errors);
        let Self { plan, note, full_name, phone, email, street_address, .. } = self;
        let texts = [
            ("plan", plan),
            ("note", note),
            ("full_name", full_name),
            ("phone", phone),
            ("email", email),
            ("street_address", street_address),
        ];
        for (field, text) in texts {
            if text.as_ref().is_some_and(|text| text.len() > TEXT_BYTES_MAX) {
                errors.push(FieldError::new(
                    field,
                    format!("must be at most {TEXT_BYTES_MAX} bytes long"),
                ));
            }
        }

        let max_sessions = match self.max_sessions {
            None => existing.and_then(|user| user.max_sessions),
            Some(0) => None,
            Some(count) => Some(count),
        };
        if max_sessions > Some(MAX_SESSIONS_MAX) {
            errors.push(FieldError::new(
                "max_sessions",
                format!("must be at most {MAX_SESSIONS_MAX}"),
            ));
        }

        // A request without a password keeps the user's current password.
        let password = self.password.as_ref().or(existing.map(|user| &user.password));
        // IPoE hosts have no password, and neither do users that only a RADIUS server authenticates.
        let password_optional = existing.is_some()
            || username.parse::<MacAddr>().is_ok()
            || username.parse::<std::net::Ipv4Addr>().is_ok()
            || login != LoginOrder::Local;
        let has_no_password =
            password_optional && password.is_none_or(|password| password.expose().is_empty());
        // `plan_subscriber` requires a password, so a user without one is validated with a placeholder.
        let checked = if has_no_password {
            Secret::new("none")
        } else {
            password.cloned().unwrap_or_default()
        };
        let user = SubscriberInit {
            username: username.to_owned(),
            password: checked.clone(),
            rate: None,
            address: self.address.clone(),
            pool: self.pool.clone(),
        };

        let pools = Vec::from_iter(pools);
        let is_new_pool = existing.is_none_or(|old| old.pool != self.pool);
        let pool = pools.iter().find(|pool| Some(&pool.name) == self.pool.as_ref());
        if is_new_pool
            && !has_no_password
            && username.parse::<MacAddr>().is_err()
            && let Some(pool) = pool
            && !pool.serves((pool.group, model::GroupService::Pppoe))
        {
            errors.push(FieldError::new(
                "pool",
                "serves only DHCP, so this PPP user could not log in",
            ));
        }

        match plan_subscriber(&user, pools.into_iter()) {
            Ok(user) if errors.is_empty() => {
                // The state and the text fields keep their current values if the request leaves them out.
                let text = |new: &Option<String>, old: fn(&Subscriber) -> &String| {
                    new.as_ref().or(existing.map(old)).cloned().unwrap_or_default()
                };
                let state = self.state.or(existing.map(|user| LocalUser::from(user).state));
                Ok(Subscriber {
                    password: if has_no_password { Secret::default() } else { checked },
                    rate,
                    is_suspended: state == Some(UserState::Suspended),
                    is_restricted: state == Some(UserState::Restricted),
                    prefix,
                    routes,
                    plan: text(plan, |old| &old.plan),
                    note: text(note, |old| &old.note),
                    full_name: text(full_name, |old| &old.full_name),
                    phone: text(phone, |old| &old.phone),
                    email: text(email, |old| &old.email),
                    street_address: text(street_address, |old| &old.street_address),
                    max_sessions,
                    ..user
                })
            }
            Ok(_) => Err(errors),
            Err(mut others) => {
                // For a missing password, replace the general message about its length.
                let is_missing = checked.expose().is_empty();
                for error in &mut others {
                    if is_missing && error.path == "password" {
                        "is missing: a new PPPoE user needs a password, unless RADIUS checks the logins"
                            .clone_into(&mut error.message);
                    }
                }
                Err([others, errors].concat())
            }
        }
    }

    /// Returns the user's fixed prefix and routes. Each keeps its current value if the request leaves it out.
    fn networks(
        &self,
        existing: Option<&Subscriber>,
        errors: &mut Vec<FieldError>,
    ) -> (Option<Ipv6Net>, Vec<Ipv4Net>) {
        let prefix = match self.prefix.as_deref().map(str::trim) {
            None => existing.and_then(|user| user.prefix),
            // An empty text removes the prefix.
            Some("") => None,
            Some(text) => match text.parse::<Ipv6Net>() {
                Ok(net) if (32..=64).contains(&net.prefix_len()) => Some(net),
                Ok(_) | Err(_) => {
                    errors.push(FieldError::new(
                        "prefix",
                        "is not an IPv6 prefix of length 32 to 64, such as 2001:db8:100::/56",
                    ));
                    None
                }
            },
        };

        let Some(texts) = &self.routes else {
            return (prefix, existing.map(|user| user.routes.clone()).unwrap_or_default());
        };
        let mut routes = Vec::new();
        for text in texts {
            match text.trim().parse::<Ipv4Net>() {
                Ok(route) => routes.push(route),
                Err(error) => errors.push(FieldError::new("routes", error.to_string())),
            }
        }
        (prefix, routes)
    }

    /// Returns the user's own rates, if the request has any.
    fn rate(&self, errors: &mut Vec<FieldError>) -> Option<Rate> {
        let missing = match (self.rate_down, self.rate_up) {
            (Some(rate_down), Some(rate_up)) => {
                errors.extend(RateRequest { rate_down, rate_up }.errors());
                return Some(Rate { down_bps: rate_down, up_bps: rate_up });
            }
            (None, None) => return None,
            (Some(_), None) => "rate_up",
            (None, Some(_)) => "rate_down",
        };
        errors.push(FieldError::new(
            missing,
            "is required when the other rate is set; 0 is unlimited",
        ));
        None
    }
}

/// A new state for a customer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StateRequest {
    /// New account state.
    pub state: UserState,
}

/// Result of changing a customer's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StateChanged {
    /// Username.
    pub username: String,
    /// New account state.
    pub state: UserState,
    /// Number of sessions that were terminated.
    pub ended: usize,
    /// What still blocks an active customer: a value of a session's `restricted`, or `disallowed` or `banned`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restricted_by: Vec<String>,
}

/// A change to several customers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BulkRequest {
    /// The customers.
    pub usernames: Vec<String>,
    /// Their new state.
    pub state: Option<UserState>,
    /// Their new plan; an empty text removes it.
    pub plan: Option<String>,
    /// Remove them, instead of setting a state or plan.
    pub remove: bool,
}

impl BulkRequest {
    /// Maximum number of customers to change.
    pub const CHANGED_MAX: usize = 100_000;
    /// Maximum number of customers to remove.
    pub const REMOVED_MAX: usize = 1000;
}

/// Result of a change to several customers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BulkChanged {
    /// Number of customers that were changed or removed. The others already matched.
    pub changed: usize,
    /// Of those that got a plan, the number whose own rates override it.
    #[serde(default)]
    pub with_own_rates: usize,
}

/// Refused login query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct RefusedQuery {
    /// Maximum number of entries, 1 to 1000; default 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
    /// Case-insensitive text to find in the username, MAC address or access line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub search: Option<String>,
}

/// A refused login.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RefusedLogin {
    /// Time of the last attempt (Unix seconds).
    pub at: u64,
    /// Number of consecutive attempts.
    pub times: u64,
    /// PPP username or, for an IPoE host, its MAC address or circuit ID.
    pub username: String,
    /// MAC address.
    #[schema(value_type = String)]
    pub mac_address: MacAddr,
    /// Access port and VLAN tags.
    #[schema(example = "port1.200.20")]
    pub interface: String,
    /// Agent Circuit ID.
    pub circuit_id: String,
    /// Reason for the refusal.
    #[schema(example = "wrong password")]
    pub reason: String,
    /// Node that refused the login.
    pub node: String,
}

/// Refused logins, newest first. Each node keeps the last 1000 until it restarts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RefusedList {
    /// Entries, newest first.
    pub refused: Vec<RefusedLogin>,
    /// Number of entries.
    pub count: usize,
}

/// Daily usage query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct UsageQuery {
    /// Only this customer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// First day, as `YYYY-MM-DD` in `system.timezone`; default: the oldest retained day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(example = "2026-12-01")]
    pub from: Option<String>,
    /// Last day; default: today.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(example = "2026-12-31")]
    pub to: Option<String>,
    /// Maximum number of customers, 1 to 1000; default 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
    /// Return only names after this one; use `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

/// A customer's usage on one day.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UsageDay {
    /// PPP username or, for an IPoE host, its MAC address.
    pub username: String,
    /// The day, in `system.timezone`.
    #[schema(example = "2026-12-24")]
    pub day: String,
    /// Bytes to the subscriber.
    pub octets_down: u64,
    /// Bytes from the subscriber.
    pub octets_up: u64,
    /// Total session time in seconds; concurrent sessions add up.
    pub seconds: u64,
}

/// Daily usage of customers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UsageList {
    /// Entries, sorted by name and then by day.
    pub days: Vec<UsageDay>,
    /// The first day whose usage is still kept in full. A total from an earlier day on would be too low.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "2026-11-03")]
    pub kept_from: Option<String>,
    /// Number of entries.
    pub count: usize,
    /// Cursor for the next page; pass it as `after`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_user_needs_a_password_only_without_radius() {
        let full_name = Some("Dora Example".to_owned());
        let request = LocalUserRequest { full_name, ..LocalUserRequest::default() };
        let plan = |login| request.plan("dora", None, [].into_iter(), login);
        assert_eq!(plan(LoginOrder::LocalThenRadius).unwrap().password, Secret::default());
        assert_eq!(plan(LoginOrder::Local).unwrap_err()[0].path, "password");
    }

    #[test]
    fn the_session_limit_stays_until_it_is_changed_or_reset() {
        let existing = Subscriber { max_sessions: Some(3), ..Subscriber::default() };
        let rows = [
            (None, Some(Some(3))),
            (Some(2), Some(Some(2))),
            (Some(0), Some(None)),
            (Some(10_001), None),
        ];
        for (max_sessions, want) in rows {
            let request = LocalUserRequest { max_sessions, ..LocalUserRequest::default() };
            let planned = request.plan("ann", Some(&existing), [].into_iter(), LoginOrder::Local);
            assert_eq!(planned.ok().map(|user| user.max_sessions), want, "{max_sessions:?}");
        }
    }
}
