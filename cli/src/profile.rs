//! The stored login: tokens, node URLs and TLS trust settings.

use crate::error::CliError;
use api::model::Secret;
use client::TlsTrust;
use serde_json::{Value, json};
use std::fs;
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Profile {
    pub(crate) token: Secret,
    pub(crate) urls: Vec<String>,
    pub(crate) trust: TlsTrust,
    /// Single-use refresh token; absent if the cluster had no quorum to store one.
    pub(crate) refresh: Option<Refresh>,
    /// The logged-in user.
    pub(crate) username: Option<String>,
}

/// A refresh token and the time when it is needed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refresh {
    pub(crate) token: Secret,
    /// Expiry time of the access token in Unix seconds, by the local clock.
    pub(crate) due_at: u64,
}

/// `~/.config/bngctl/token.json`, or below `XDG_CONFIG_HOME` when that is set.
fn path() -> Option<PathBuf> {
    let config = match directory_from_env("XDG_CONFIG_HOME") {
        Some(config) => config,
        None => directory_from_env("HOME")?.join(".config"),
    };
    Some(config.join("bngctl").join("token.json"))
}

/// Returns the directory in an environment variable, unless that is unset or empty.
fn directory_from_env(variable: &str) -> Option<PathBuf> {
    std::env::var_os(variable).filter(|value| !value.is_empty()).map(PathBuf::from)
}

impl Profile {
    /// Loads the stored profile, if there is one.
    pub(crate) fn load() -> Result<Option<Self>, CliError> {
        let Some(path) = path() else { return Ok(None) };
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(e) => return Err(CliError::file(path, e)),
        };
        let mode = fs::metadata(&path).map_err(|e| CliError::file(&path, e))?.permissions().mode();
        if mode & 0o077 != 0 {
            let cause = format!("mode {:o} lets others read the token; use 600", mode & 0o777);
            return Err(CliError::file(path, cause));
        }
        match Self::parse(&text) {
            Some(profile) => Ok(Some(profile)),
            None => Err(CliError::file(path, "is damaged; log in again")),
        }
    }

    /// Saves the profile with mode 0600 and returns its path.
    pub(crate) fn save(&self) -> Result<PathBuf, CliError> {
        let path = path().ok_or_else(|| {
            CliError::Usage(
                "neither HOME nor XDG_CONFIG_HOME is set: cannot store the token".into(),
            )
        })?;
        let dir = path.parent().unwrap_or(Path::new("/"));
        let failed = |e: std::io::Error| CliError::file(&path, e);
        fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(failed)?;
        // Create the file with its final mode, so that it is never readable by others.
        let new = path.with_extension(format!("new.{}", std::process::id()));
        let mut file = fs::OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&new)
            .map_err(failed)?;
        let written = file.write_all(format!("{:#}\n", self.json()).as_bytes());
        let moved = written.and_then(|()| fs::rename(&new, &path));
        if let Err(e) = moved {
            let _best_effort = fs::remove_file(&new);
            return Err(failed(e));
        }
        Ok(path)
    }

    /// Takes the lock that serialises token refreshes, since a refresh token is single-use. Dropping the file releases
    /// it.
    pub(crate) fn lock() -> Option<fs::File> {
        let path = path()?.with_extension("lock");
        let file = fs::OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(0o600)
            .open(path)
            .ok()?;
        file.lock().ok()?;
        Some(file)
    }

    /// Deletes the stored profile, if there is one.
    pub(crate) fn forget() -> Result<(), CliError> {
        let Some(path) = path() else { return Ok(()) };
        match fs::remove_file(&path) {
            Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(CliError::file(path, e)),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn json(&self) -> Value {
        let trust = match &self.trust {
            TlsTrust::System => json!({}),
            TlsTrust::Ca { pem } => json!({ "ca_pem": pem }),
            TlsTrust::Fingerprint { sha256 } => json!({ "fingerprint": sha256 }),
            TlsTrust::Insecure => json!({ "insecure": true }),
        };
        let mut all =
            json!({ "access_token": self.token.expose(), "urls": self.urls, "trust": trust });
        if let Some(username) = &self.username {
            all["username"] = username.as_str().into();
        }
        if let Some(Refresh { token, due_at }) = &self.refresh {
            all["refresh_token"] = token.expose().into();
            all["due_at"] = (*due_at).into();
        }
        all
    }

    fn parse(text: &str) -> Option<Self> {
        let value: Value = serde_json::from_str(text).ok()?;
        let urls = value.get("urls")?.as_array()?;
        let urls = urls.iter().map(|u| u.as_str().map(str::to_owned)).collect::<Option<_>>()?;
        let trust = value.get("trust")?;
        let text = |key: &str| trust.get(key).and_then(Value::as_str).map(str::to_owned);
        let trust = if let Some(pem) = text("ca_pem") {
            TlsTrust::Ca { pem }
        } else if let Some(sha256) = text("fingerprint") {
            TlsTrust::Fingerprint { sha256 }
        } else if trust.get("insecure") == Some(&Value::Bool(true)) {
            TlsTrust::Insecure
        } else {
            TlsTrust::System
        };
        let token = Secret::new(value.get("access_token")?.as_str()?);
        let refresh = value.get("refresh_token").and_then(Value::as_str).map(Secret::new);
        let due_at = value.get("due_at").and_then(Value::as_u64);
        let refresh = refresh.zip(due_at).map(|(token, due_at)| Refresh { token, due_at });
        let username = value.get("username").and_then(Value::as_str).map(str::to_owned);
        Some(Self { token, urls, trust, refresh, username })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_round_trips() {
        for trust in [
            TlsTrust::System,
            TlsTrust::Insecure,
            TlsTrust::Ca { pem: "pem".into() },
            TlsTrust::Fingerprint { sha256: "ab".into() },
        ] {
            let urls: Vec<String> = vec!["https://192.0.2.1:8443".into()];
            for refresh in [None, Some(Refresh { token: Secret::new("r"), due_at: 7 })] {
                let (token, urls, trust) = (Secret::new("t"), urls.clone(), trust.clone());
                let username = refresh.is_some().then(|| "ann".to_owned());
                let profile = Profile { token, urls, trust, refresh, username };
                assert_eq!(Profile::parse(&profile.json().to_string()), Some(profile));
            }
        }
        for junk in ["", "{}", "[]", r#"{"urls":[1],"trust":{},"access_token":"x"}"#] {
            assert_eq!(Profile::parse(junk), None, "{junk}");
        }
    }
}
