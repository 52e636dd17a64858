//! Collects the validation errors of a section, and holds the checks that several sections share.

use crate::FieldError;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use std::collections::BTreeMap;
use std::net::IpAddr;

const NAME_BYTES_MAX: usize = 63;
pub(super) const NOT_SECURE: &str =
    "must be an https URL without a password; http is allowed only on loopback";
pub(super) const NOT_A_CERTIFICATE: &str = "is not a certificate in PEM format";

/// The errors found in one section.
pub(super) struct Problems {
    section: &'static str,
    errors: Vec<FieldError>,
}

impl Problems {
    pub(super) fn new(section: &'static str) -> Self {
        Self { section, errors: Vec::new() }
    }

    /// Reports the value at `keys` below the section.
    pub(super) fn reject(&mut self, keys: &[&str], why: &str) {
        self.errors.push(FieldError::new(super::path(&[&[self.section], keys].concat()), why));
    }

    /// Reports the value at `keys` below the section, unless it `is_valid`.
    pub(super) fn require(&mut self, is_valid: bool, keys: &[&str], why: &str) {
        if !is_valid {
            self.reject(keys, why);
        }
    }

    /// Checks the size of a map, and its keys.
    pub(super) fn names<T>(&mut self, key: &str, map: &BTreeMap<String, T>, max: usize) {
        self.require(map.len() <= max, &[key], &format!("must have at most {max} entries"));
        for name in map.keys() {
            self.require(is_plain_name(name), &[key, name], NOT_A_NAME);
        }
    }

    pub(super) fn into_errors(self) -> Vec<FieldError> {
        self.errors
    }
}

/// Reports a map with more entries than its kernel table or rules can hold.
pub(super) fn too_many<T>(path: &str, map: &BTreeMap<String, T>, max: usize) -> Option<FieldError> {
    if map.len() <= max {
        return None;
    }
    Some(FieldError::new(path, format!("must have at most {max} entries")))
}

/// The error for a name that fails [`is_plain_name`].
pub const NOT_A_NAME: &str = "is not a name of 1 to 63 letters, digits, '-', '_' and '.'";

/// Whether a name can be used as it is in file names and URLs.
#[must_use]
pub fn is_plain_name(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

/// Whether secrets may be sent to this URL: it uses TLS, or stays on the host.
#[must_use]
pub fn is_secure_url(text: &str) -> bool {
    let Ok(url) = url::Url::parse(text) else { return false };
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let is_loopback =
        host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    url.password().is_none() && (url.scheme() == "https" || (url.scheme() == "http" && is_loopback))
}

/// Whether the text is empty, or holds CA certificates in PEM format.
pub(super) fn is_optional_ca(text: &str) -> bool {
    if text.is_empty() {
        return true;
    }
    let mut roots = rustls::RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(text.as_bytes()) {
        let Ok(certificate) = certificate else { return false };
        if roots.add(certificate).is_err() {
            return false;
        }
    }
    // Text without any PEM block yields no certificate and no error.
    !roots.is_empty()
}

/// Returns the paths of a tree's errors.
#[cfg(test)]
pub(super) fn error_paths(tree: &serde_json::Value) -> Vec<String> {
    let errors = super::Configuration::check(tree).err().unwrap_or_default();
    errors.into_iter().map(|error| error.path).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_secure_only_on_loopback() {
        for (url, want) in [
            ("https://ca.example/dir", true),
            ("http://127.0.0.1:8080", true),
            ("http://[::1]/", true),
            ("http://localhost.example/", false),
            ("http://127.0.0.1@ca.example/", false),
            ("https://ann:secret@ca.example/", false),
            ("ca.example", false),
        ] {
            assert_eq!(is_secure_url(url), want, "{url}");
        }
    }
}
