//! Scheduled backups to an S3 bucket.

use crate::problems::Problems;
use crate::{FieldError, Section};
use model::{Permission, Secret};
use serde::{Deserialize, Serialize};
use url::Url;
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    level: 9,
    // Whoever chooses the bucket and the key can read every secret of the cluster.
    permissions: &[Permission::HaManage],
    errors: |config, _| config.s3_backup.errors(config.s3_backup.enabled),
    ..Section::new("s3_backup")
}];

/// Scheduled encrypted backups to an S3 bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct S3BackupConfig {
    /// Whether backups are made on schedule.
    pub enabled: bool,
    /// URL of the S3 server; Amazon's for the region if empty. Every node must reach it, the witness too.
    #[schema(max_length = 255, example = "https://s3.example.net")]
    pub endpoint: String,
    /// Region.
    #[schema(max_length = 63)]
    pub region: String,
    /// Name of an existing bucket.
    #[schema(max_length = 63)]
    pub bucket: String,
    /// Folder in the bucket.
    #[schema(max_length = 255)]
    pub prefix: String,
    /// Put the bucket's name in the path instead of the host name, as most self-hosted servers need.
    pub path_style: bool,
    /// Access key ID.
    #[schema(max_length = 128)]
    pub access_key_id: String,
    /// Secret access key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, max_length = 255)]
    pub secret_access_key: Option<Secret>,
    /// The key that encrypts the backups, from `bngctl s3 key`. Keep a copy outside the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, max_length = 128)]
    pub key: Option<Secret>,
    /// Hours between backups.
    #[schema(minimum = 1, maximum = 744)]
    pub interval_hours: u32,
    /// Number of this cluster's backups to keep; older ones are deleted.
    #[schema(minimum = 1, maximum = 1000)]
    pub keep: u32,
}

impl Default for S3BackupConfig {
    fn default() -> Self {
        Self {
            enabled: false,
            endpoint: String::new(),
            region: "us-east-1".to_owned(),
            bucket: String::new(),
            prefix: String::new(),
            path_style: false,
            access_key_id: String::new(),
            secret_access_key: None,
            key: None,
            interval_hours: 24,
            keep: 30,
        }
    }
}

/// Returns whether a name needs no escaping in a URL's host or path.
fn is_plain(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

impl S3BackupConfig {
    /// Returns the server's URL, unless it is invalid.
    #[must_use]
    pub fn url(&self) -> Option<Url> {
        let amazon = format!("https://s3.{}.amazonaws.com", self.region);
        let url =
            Url::parse(if self.endpoint.is_empty() { &amazon } else { &self.endpoint }).ok()?;
        let is_http = matches!(url.scheme(), "http" | "https");
        let has_login = url.authority().contains('@');
        if !is_http || has_login || url.query().is_some() || url.fragment().is_some() {
            return None;
        }
        Some(url)
    }

    /// Returns the start of the objects' keys: empty, or a folder with its slash.
    #[must_use]
    pub fn folder(&self) -> String {
        let names = self.prefix.split('/').filter(|name| !name.is_empty());
        names.flat_map(|name| [name, "/"]).collect()
    }

    /// Returns the invalid settings. A missing bucket or credential counts only if `is_used`, and a missing backup key
    /// only if `enabled`.
    ///
    /// `is_used` says that the bucket is about to be accessed. An API request can do that while scheduled backups are
    /// disabled. Otherwise the section may be incomplete.
    #[must_use]
    pub fn errors(&self, is_used: bool) -> Vec<FieldError> {
        const NOT_PLAIN: &str = "must consist of letters, digits, dots, dashes and underscores";
        let mut problems = Problems::new("s3_backup");
        let url = self.url();
        // Region, bucket and prefix go into URLs without escaping, where a `/` or `..` would lead elsewhere.
        problems.require(is_plain(&self.region), &["region"], NOT_PLAIN);
        if url.is_none() {
            problems.reject(&["endpoint"], "must be a URL such as https://s3.example.net");
        }
        if is_used || !self.bucket.is_empty() {
            problems.require(is_plain(&self.bucket), &["bucket"], NOT_PLAIN);
        }
        problems.require(self.folder().split_terminator('/').all(is_plain), &["prefix"], NOT_PLAIN);
        // Without `path_style`, the bucket's name becomes part of the host name.
        let is_ip_address = url.is_some_and(|url| url.domain().is_none());
        if is_ip_address && !self.path_style {
            problems.reject(&["path_style"], "must be true if the endpoint is an IP address");
        }

        if is_used {
            problems.require(!self.access_key_id.is_empty(), &["access_key_id"], "is missing");
            problems.require(
                self.secret_access_key.is_some(),
                &["secret_access_key"],
                "is missing",
            );
        }
        let is_key_valid = match &self.key {
            Some(key) => is_backup_key(key),
            None => !self.enabled,
        };
        let why =
            "must be a backup key: run `bngctl s3 key FILE` and keep the file outside the cluster";
        problems.require(is_key_valid, &["key"], why);
        problems.into_errors()
    }
}

/// The beginning of every backup key. 64 hexadecimal digits follow.
pub const BACKUP_KEY_PREFIX: &str = "tandem-backup-key-1:";

/// Returns whether this has the form of a backup key.
#[must_use]
pub fn is_backup_key(key: &Secret) -> bool {
    let digits = key.expose().trim().strip_prefix(BACKUP_KEY_PREFIX);
    digits.is_some_and(|digits| hex::decode_to_slice(digits, &mut [0; 32]).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn settings_that_could_not_be_used_are_refused() {
        let rows = [
            ("prefix", json!("/sites/south"), None),
            ("prefix", json!("a/../b"), Some("prefix")),
            ("endpoint", json!("s3.example.net"), Some("endpoint")),
            ("endpoint", json!("https://id:secret@s3.example.net"), Some("endpoint")),
            ("endpoint", json!("http://192.0.2.9:8333"), Some("path_style")),
            ("bucket", json!("a/b"), Some("bucket")),
            ("enabled", json!(true), Some("key")),
            ("key", json!("secret"), Some("key")),
            ("key", json!(format!("{BACKUP_KEY_PREFIX}{}", "5a".repeat(32))), None),
        ];
        for (key, value, want) in rows {
            let mut tree = json!({ "bucket": "b", "access_key_id": "a", "secret_access_key": "s" });
            tree[key] = value;
            let errors = serde_json::from_value::<S3BackupConfig>(tree).unwrap().errors(true);
            let keys: Vec<_> = errors.iter().map(|e| &e.path["s3_backup.".len()..]).collect();
            assert_eq!(keys, Vec::from_iter(want), "{key}");
        }
    }
}
