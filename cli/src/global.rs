//! Global options and construction of the API client.

use crate::error::{self, CliError};
use crate::profile::Profile;
use api::model::Secret;
use clap::Args;
use client::{Client, ClientConfig, TlsTrust};
use std::path::PathBuf;
use std::time::Duration;

/// Help heading of the global options.
const HEADING: &str = "Global options";

/// URL of a node on this host.
const URL_DEFAULT: &str = "https://127.0.0.1:8443";

#[derive(Args, Clone)]
pub(crate) struct Global {
    /// Node URL. Repeat it to fail over to the next node. Default: the nodes of the last login, otherwise
    /// https://127.0.0.1:8443.
    #[arg(long, global = true, help_heading = HEADING, env = "BNGCTL_URL", value_delimiter = ',', value_name = "URL")]
    pub(crate) url: Vec<String>,
    /// Access token or API key to use instead of the stored login.
    #[arg(long, global = true, help_heading = HEADING, env = "BNGCTL_TOKEN", hide_env_values = true)]
    token: Option<String>,
    /// Verify nodes against this CA certificate (PEM file).
    #[arg(long, global = true, help_heading = HEADING, env = "BNGCTL_CA", value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Verify nodes against this SHA-256 fingerprint of the CA, as printed by `cluster init`.
    #[arg(
        long,
        global = true,
        help_heading = HEADING,
        env = "BNGCTL_FINGERPRINT",
        value_name = "HEX",
        conflicts_with = "ca"
    )]
    fingerprint: Option<String>,
    /// Skip TLS certificate verification. For testing only: the password or token can be intercepted.
    #[arg(long, global = true, help_heading = HEADING, conflicts_with_all = ["ca", "fingerprint"])]
    insecure: bool,
    /// Print the API's JSON response unchanged.
    #[arg(long, global = true, help_heading = HEADING)]
    pub(crate) json: bool,
    /// Print lists as CSV.
    #[arg(long, global = true, conflicts_with = "json", help_heading = HEADING)]
    pub(crate) csv: bool,
    /// Print only these columns of a list; comma-separated titles.
    #[arg(long, global = true, value_name = "TITLES", value_delimiter = ',', help_heading = HEADING)]
    pub(crate) columns: Vec<String>,
    /// Request timeout in seconds, 1 to 600.
    #[arg(long, global = true, help_heading = HEADING, value_name = "SECONDS", default_value_t = 30,
        value_parser = clap::value_parser!(u64).range(1..=600))]
    pub(crate) timeout: u64,
}

impl Global {
    /// Returns the certificate verification selected by flags, if any.
    pub(crate) fn trust(&self) -> Result<Option<TlsTrust>, CliError> {
        if self.insecure {
            return Ok(Some(TlsTrust::Insecure));
        }
        if let Some(sha256) = &self.fingerprint {
            return Ok(Some(TlsTrust::Fingerprint { sha256: sha256.clone() }));
        }
        let Some(path) = &self.ca else { return Ok(None) };
        let pem = std::fs::read_to_string(path).map_err(|e| CliError::file(path, e))?;
        Ok(Some(TlsTrust::Ca { pem }))
    }

    /// Returns whether a token was given by flag or environment.
    pub(crate) fn has_token(&self) -> bool {
        self.token.is_some()
    }

    /// Returns the node URLs: from the flags, else from the last login, else the default.
    pub(crate) fn urls(&self, profile: Option<&Profile>) -> Vec<String> {
        if !self.url.is_empty() {
            return self.url.clone();
        }
        match profile {
            Some(profile) if !profile.urls.is_empty() => profile.urls.clone(),
            Some(_) | None => vec![URL_DEFAULT.to_owned()],
        }
    }

    /// Returns an authenticated client.
    pub(crate) fn client(&self) -> Result<Client, CliError> {
        self.client_of(vec![])
    }

    /// Returns an authenticated client for `urls`, or for the configured nodes if `urls` is empty.
    pub(crate) fn client_of(&self, urls: Vec<String>) -> Result<Client, CliError> {
        let profile = Profile::load()?;
        let token = match &self.token {
            Some(token) => Some(Secret::new(token.as_str())),
            None => profile.as_ref().map(|profile| profile.token.clone()),
        };
        let stored_trust = profile.as_ref().map(|profile| profile.trust.clone());
        let trust = self.trust()?.or(stored_trust).unwrap_or(TlsTrust::System);
        let urls = if urls.is_empty() { self.urls(profile.as_ref()) } else { urls };
        self.connect(urls, token, trust)
    }

    /// Returns a client for one node that is not in a cluster yet.
    ///
    /// Such a node has only a self-signed certificate. It is accepted on loopback, where no other host can respond; for
    /// a remote node the caller must pass a trust option.
    pub(crate) fn bootstrap_client(&self) -> Result<Client, CliError> {
        let urls = self.urls(None);
        let [url] = urls.as_slice() else {
            let text = "this command addresses a single node: give one --url";
            return Err(CliError::Usage(text.to_owned()));
        };
        let local = ["127.0.0.1", "localhost", "[::1]"].iter().any(|host| {
            let rest = url.trim_start_matches("https://").strip_prefix(host);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with([':', '/']))
        });
        let fallback = if local { TlsTrust::Insecure } else { TlsTrust::System };
        let trust = self.trust()?.unwrap_or(fallback);
        self.connect(urls, None, trust)
    }

    pub(crate) fn connect(
        &self,
        urls: Vec<String>,
        token: Option<Secret>,
        trust: TlsTrust,
    ) -> Result<Client, CliError> {
        let timeout = Duration::from_secs(self.timeout);
        Ok(error::waiting_for_startup(&Client::new(ClientConfig { urls, token, trust, timeout })?))
    }
}
