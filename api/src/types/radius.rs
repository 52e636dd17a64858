//! The django-freeradius dialect: authorisation, accounting and user batches for a FreeRADIUS server.

mod manage;

pub use manage::{
    PostAuthEntry, PostAuthList, PostAuthQuery, RadiusBatchInfo, RadiusBatchList, RadiusNodeStatus,
    RadiusRemoved, RadiusServerStatus, RadiusSessionList, RadiusSessionQuery, RadiusStatus,
    RadiusUserInfo, RadiusUserList, RadiusUserQuery, RadiusUserUpdate,
};
pub use status::radius::AccessAccept;

use config::timestamp;
use model::{Secret, UnixMs};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An authorisation request from a RADIUS server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessRequest {
    /// Username.
    pub username: String,
    /// The user's credential.
    pub proof: Proof,
}

/// The credential in an authorisation request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    /// Clear-text password (PAP).
    Password(Secret),
    /// CHAP-MD5 response (RFC 2865 §5.3).
    Chap {
        /// Identifier of the challenge.
        id: u8,
        /// The challenge.
        challenge: Vec<u8>,
        /// MD5 over identifier, password and challenge.
        response: [u8; 16],
    },
}

/// Outcome of an [`AccessRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The user is accepted.
    Accept(AccessAccept),
    /// The user is not accepted; the RADIUS server gets an empty response and continues.
    Refuse,
    /// The user is explicitly rejected; see `api.freeradius.authorize_reject`.
    Reject,
}

/// Response to an authorisation request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Authorized {
    /// `Accept`, or `Reject` with the status 401.
    #[serde(rename = "control:Auth-Type")]
    #[schema(example = "Accept")]
    pub auth_type: String,
    /// Reply attributes.
    #[serde(flatten)]
    pub reply: AccessAccept,
}

/// The outcome of an authentication. The password of a rejected attempt is not stored: it is often someone else's, or
/// nearly correct.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PostAuth {
    /// Username.
    pub username: String,
    /// `Access-Accept` or `Access-Reject`.
    #[schema(example = "Access-Reject")]
    pub reply: String,
    /// Called-Station-Id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub called_station_id: Option<String>,
    /// Calling-Station-Id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub calling_station_id: Option<String>,
}

/// Acct-Status-Type of an accounting report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccountingStatus {
    /// Start.
    Start,
    /// Interim-Update.
    Interim,
    /// Stop.
    Stop,
}

/// Session attributes that are stored and displayed but not interpreted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[expect(missing_docs, reason = "the names are those of the RADIUS attributes")]
pub struct AccountingAttributes {
    #[schema(example = "35000006")]
    pub session_id: Option<String>,
    pub username: Option<String>,
    pub groupname: Option<String>,
    pub realm: Option<String>,
    #[schema(example = "172.16.64.91")]
    pub nas_ip_address: Option<String>,
    pub nas_port_id: Option<String>,
    pub nas_port_type: Option<String>,
    pub authentication: Option<String>,
    pub connection_info_start: Option<String>,
    pub connection_info_stop: Option<String>,
    pub called_station_id: Option<String>,
    pub calling_station_id: Option<String>,
    pub terminate_cause: Option<String>,
    pub service_type: Option<String>,
    pub framed_protocol: Option<String>,
    pub framed_ip_address: Option<String>,
    pub framed_ipv6_address: Option<String>,
    pub framed_ipv6_prefix: Option<String>,
    pub framed_interface_id: Option<String>,
    pub delegated_ipv6_prefix: Option<String>,
}

impl AccountingAttributes {
    /// Returns all attributes with their names.
    pub fn all(&mut self) -> [(&'static str, &mut Option<String>); 20] {
        [
            ("session_id", &mut self.session_id),
            ("username", &mut self.username),
            ("groupname", &mut self.groupname),
            ("realm", &mut self.realm),
            ("nas_ip_address", &mut self.nas_ip_address),
            ("nas_port_id", &mut self.nas_port_id),
            ("nas_port_type", &mut self.nas_port_type),
            ("authentication", &mut self.authentication),
            ("connection_info_start", &mut self.connection_info_start),
            ("connection_info_stop", &mut self.connection_info_stop),
            ("called_station_id", &mut self.called_station_id),
            ("calling_station_id", &mut self.calling_station_id),
            ("terminate_cause", &mut self.terminate_cause),
            ("service_type", &mut self.service_type),
            ("framed_protocol", &mut self.framed_protocol),
            ("framed_ip_address", &mut self.framed_ip_address),
            ("framed_ipv6_address", &mut self.framed_ipv6_address),
            ("framed_ipv6_prefix", &mut self.framed_ipv6_prefix),
            ("framed_interface_id", &mut self.framed_interface_id),
            ("delegated_ipv6_prefix", &mut self.delegated_ipv6_prefix),
        ]
    }
}

/// Usage counters of a session; the same in reports, in the Raft log and in responses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Usage {
    /// Seconds between the last two reports, if the RADIUS server provides it.
    pub interval: Option<u64>,
    /// Session time in seconds.
    pub session_time: Option<u64>,
    /// Octets from the subscriber.
    pub input_octets: Option<u64>,
    /// Octets to the subscriber.
    pub output_octets: Option<u64>,
}

/// One accounting report for a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccountingReport {
    /// The same in all reports of a session (`Acct-Unique-Session-Id`).
    pub unique_id: String,
    /// Report type.
    pub status: AccountingStatus,
    /// Session start time, if reported.
    pub start_time: Option<UnixMs>,
    /// Time of this update, if reported.
    pub update_time: Option<UnixMs>,
    /// Session end time, if reported.
    pub stop_time: Option<UnixMs>,
    /// Counters.
    pub usage: Usage,
    /// Other attributes.
    pub attributes: AccountingAttributes,
}

/// An accounting session, merged from all its reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccountingRecord {
    /// Numeric ID derived from `unique_id`.
    pub id: u64,
    /// Acct-Unique-Session-Id.
    #[schema(example = "75058e50")]
    pub unique_id: String,
    /// Start time.
    #[schema(example = "2018-03-10T14:44:17.234Z")]
    pub start_time: Option<String>,
    /// Time of the last update after the start.
    pub update_time: Option<String>,
    /// End time; `null` while the session is open.
    pub stop_time: Option<String>,
    /// Counters; they never decrease.
    #[serde(flatten)]
    pub usage: Usage,
    /// Other attributes.
    #[serde(flatten)]
    pub attributes: AccountingAttributes,
}

impl AccountingRecord {
    /// Formats a time for an accounting record.
    #[must_use]
    pub fn time(at: Option<UnixMs>) -> Option<String> {
        at.map(timestamp)
    }
}

/// Accounting record query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccountingQuery {
    /// Only this user.
    pub username: Option<String>,
    /// Only this Called-Station-Id.
    pub called_station_id: Option<String>,
    /// Only this Calling-Station-Id.
    pub calling_station_id: Option<String>,
    /// Only sessions that started at or after this time.
    pub start_time: Option<UnixMs>,
    /// Only sessions that ended at or before this time.
    pub stop_time: Option<UnixMs>,
    /// Whether the session is open.
    pub is_open: Option<bool>,
    /// Page number, from 1.
    pub page: usize,
    /// Number of records per page.
    pub page_size: usize,
}

/// One page of records, newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccountingPage {
    /// The records.
    pub records: Vec<AccountingRecord>,
    /// Total number of records on all pages.
    pub count: usize,
}

/// A user to create.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewRadiusUser {
    /// Requested username; a number is appended if it is taken.
    pub username: String,
    /// Password; generated if absent.
    pub password: Option<Secret>,
    /// Email address; informational.
    pub email: String,
    /// First name; informational.
    pub first_name: String,
    /// Last name; informational.
    pub last_name: String,
}

/// A batch of users to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchRequest {
    /// Unique batch name.
    pub name: String,
    /// Last valid day of the users, as `YYYY-MM-DD` in UTC.
    pub expiration_date: Option<String>,
    /// The users.
    pub users: BatchUsers,
}

/// Source of a batch's users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BatchUsers {
    /// A CSV file.
    Csv {
        /// File name.
        file: String,
        /// Users in the file.
        rows: Vec<NewRadiusUser>,
    },
    /// Numbered usernames with a common prefix.
    Prefix {
        /// The prefix.
        prefix: String,
        /// Number of users.
        count: usize,
    },
}

/// A user of a batch, without its password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RadiusUser {
    /// Username.
    pub username: String,
    /// Imported email address.
    pub email: String,
    /// Imported first name.
    pub first_name: String,
    /// Imported last name.
    pub last_name: String,
    /// Whether the user may log in.
    pub is_active: bool,
}

/// A batch of users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RadiusBatch {
    /// Batch ID, unique in the cluster.
    pub id: u64,
    /// Creation time.
    pub created: String,
    /// Time of the last change.
    pub modified: String,
    /// `csv` or `prefix`.
    #[schema(example = "prefix")]
    pub strategy: String,
    /// Name.
    pub name: String,
    /// Name of the file.
    pub csvfile: Option<String>,
    /// The prefix.
    pub prefix: Option<String>,
    /// Always `null`: passwords are in `user_credentials`.
    pub pdf: Option<String>,
    /// Last valid day of its users, in UTC.
    #[schema(example = "2026-12-31")]
    pub expiration_date: Option<String>,
    /// Its users.
    pub users: Vec<RadiusUser>,
    /// Username and password of each user with a generated password. Returned only in this response.
    pub user_credentials: Vec<(String, String)>,
}
