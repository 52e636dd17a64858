//! Email notification: the SMTP server and the recipients.

use super::ntp::is_name;
use super::problems::{NOT_A_CERTIFICATE, Problems, is_optional_ca};
use crate::{FieldError, Section};
use model::Secret;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    level: 9,
    errors: |config, _| config.mail.errors(config.mail.enabled),
    ..Section::new("mail")
}];

/// Email about failovers, alerts and backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct MailConfig {
    /// Whether the cluster sends email.
    pub enabled: bool,
    /// Name or address of the SMTP server. Every node must reach it, the witness too.
    #[schema(max_length = 253, example = "mail.example.net")]
    pub host: String,
    /// TCP port: usually 587 for `starttls`, 465 for `implicit` and 25 for `none`.
    #[schema(minimum = 1, maximum = 65_535)]
    pub port: u16,
    /// Encryption of the connection.
    pub tls: MailTls,
    /// A CA certificate in PEM format to trust besides the host's.
    #[schema(max_length = 8192)]
    pub ca_certificate: String,
    /// Username; empty if the server needs no login.
    #[schema(max_length = 255)]
    pub username: String,
    /// Password.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, max_length = 255)]
    pub password: Option<Secret>,
    /// Sender address.
    #[schema(max_length = 254, example = "bng@example.net")]
    pub from: String,
    /// Recipient addresses.
    #[schema(max_items = 20)]
    pub to: Vec<String>,
    /// The events to report.
    #[schema(max_items = 4)]
    pub events: Vec<MailEvent>,
}

impl Default for MailConfig {
    fn default() -> Self {
        Self {
            enabled: false,
            host: String::new(),
            port: 587,
            tls: MailTls::default(),
            ca_certificate: String::new(),
            username: String::new(),
            password: None,
            from: String::new(),
            to: Vec::new(),
            events: vec![MailEvent::Failover, MailEvent::Alert, MailEvent::BackupFailed],
        }
    }
}

/// Encryption of the connection to the SMTP server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum MailTls {
    /// STARTTLS (RFC 3207). A server that does not offer it gets no message.
    #[default]
    Starttls,
    /// TLS from the first byte (RFC 8314).
    Implicit,
    /// No encryption, and therefore no login.
    None,
}

/// An event that is reported by email.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum MailEvent {
    /// A group has moved to another node, planned or not.
    Failover,
    /// An unreachable or drained node, a failed path between nodes, a VRID conflict or a certificate that cannot be renewed; and its end.
    Alert,
    /// Backups to S3 have begun to fail, or work again.
    BackupFailed,
    /// A backup was stored in S3.
    BackupDone,
}

/// Returns whether this is a plain address, which needs no quoting. RFC 5322 §3.2.3.
pub(super) fn is_address(text: &str) -> bool {
    let Some((local, domain)) = text.split_once('@') else { return false };
    let is_local_part = local.len() <= 64 && local.split('.').all(is_atom);
    // `is_name` alone would allow underscores and a trailing dot.
    let is_domain = is_name(domain) && domain.split('.').all(is_label);
    is_local_part && is_domain
}

/// Whether this can stand between the dots of an address's local part.
fn is_atom(text: &str) -> bool {
    !text.is_empty()
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "!#$%&'*+-/=?^_`{|}~".contains(c))
}

/// Whether this can stand between the dots of an address's domain.
fn is_label(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
}

impl MailConfig {
    /// Returns the invalid settings. Missing ones count only if the settings are to be used.
    #[must_use]
    pub fn errors(&self, is_used: bool) -> Vec<FieldError> {
        const NOT_AN_ADDRESS: &str = "must be an address such as noc@example.net, without a name";
        let mut problems = Problems::new("mail");
        if is_used || !self.host.is_empty() {
            let is_host = is_name(&self.host) || self.host.parse::<IpAddr>().is_ok();
            problems.require(is_host, &["host"], "must be a host name or an IP address");
        }
        if is_used || !self.from.is_empty() {
            problems.require(is_address(&self.from), &["from"], NOT_AN_ADDRESS);
        }
        if is_used && self.to.is_empty() {
            problems.reject(&["to"], "needs at least one address");
        }
        problems.require(self.to.iter().all(|to| is_address(to)), &["to"], NOT_AN_ADDRESS);

        if !self.username.is_empty() {
            problems.require(self.password.is_some(), &["password"], "is missing");
            let why = "cannot be none with a username: the password would be readable";
            problems.require(self.tls != MailTls::None, &["tls"], why);
        }
        if !is_optional_ca(&self.ca_certificate) {
            problems.reject(&["ca_certificate"], NOT_A_CERTIFICATE);
        }
        problems.into_errors()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn settings_that_could_not_be_sent_are_refused() {
        let rows = [
            ("host", json!("2001:db8::25"), None),
            ("host", json!("mail.example.net:25"), Some("host")),
            ("from", json!("o'neil+bng@localhost"), None),
            ("from", json!("NOC <noc@example.net>"), Some("from")),
            ("from", json!("a..b@example.net"), Some("from")),
            ("to", json!(["a@example.net\r\nBcc: b@example.net"]), Some("to")),
            ("to", json!([]), Some("to")),
            ("username", json!("bng"), Some("password")),
            ("ca_certificate", json!("/etc/ca.pem"), Some("ca_certificate")),
        ];
        for (key, value, want) in rows {
            let mut tree =
                json!({ "host": "mail", "from": "a@example.net", "to": ["b@example.net"] });
            tree[key] = value;
            let errors = serde_json::from_value::<MailConfig>(tree.clone()).unwrap().errors(true);
            let keys: Vec<_> = errors.iter().map(|error| &error.path["mail.".len()..]).collect();
            assert_eq!(keys, Vec::from_iter(want), "{tree}");
        }
        assert_eq!(MailConfig::default().errors(false), []);
    }
}
