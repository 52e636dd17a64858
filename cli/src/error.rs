//! Errors of `bngctl`, with their hints and exit codes.

use crate::output;
use client::{Client, ClientError};
use std::path::PathBuf;
use std::time::Duration;

/// Time that a command waits for nodes that are starting.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);

/// Error of a command.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CliError {
    /// An API client error; with `json`, the error body is also printed to standard output.
    #[error("{source}{}{}", hint(source), missing_permission(source))]
    Client { source: Box<ClientError>, json: bool },
    #[error("{path}: {cause}", path = path.display())]
    File { path: PathBuf, cause: String },
    #[error("{0}")]
    Usage(String),
    #[error("{0}")]
    NotFound(String),
    /// A program or the network of this machine failed.
    #[error("{0}")]
    Host(String),
    /// The node found the input invalid.
    #[error("{0}")]
    Refused(String),
    /// The request was accepted but did not take effect in time.
    #[error("{0}")]
    NotYet(String),
    #[error("the cluster has {0}")]
    Unhealthy(&'static str),
    #[error("cannot write the output: {0}")]
    Output(std::io::Error),
    /// The reader of standard output closed the pipe.
    #[error("output closed")]
    OutputClosed,
}

impl From<ClientError> for CliError {
    fn from(e: ClientError) -> Self {
        Self::Client { source: Box::new(e), json: false }
    }
}

impl From<std::io::Error> for CliError {
    fn from(e: std::io::Error) -> Self {
        if e.kind() == std::io::ErrorKind::BrokenPipe {
            Self::OutputClosed
        } else {
            Self::Output(e)
        }
    }
}

/// Returns a client that waits for starting nodes and reports their progress.
pub(crate) fn waiting_for_startup(client: &Client) -> Client {
    client.with_startup_wait(STARTUP_TIMEOUT, |text| {
        output::notice(format!("bngctl: {text}; waiting for it"));
    })
}

/// Returns advice for errors whose remedy is not obvious.
fn hint(e: &ClientError) -> &'static str {
    if let ClientError::Unreachable { tried } = e
        && tried.iter().any(|(_, cause)| cause.contains("certificate"))
    {
        return "\nhint: pass the cluster's CA certificate with --ca FILE, or its fingerprint with --fingerprint SHA256; `bngctl login` remembers it";
    }
    // A node closes the connection of a host that is not allowed, before it sends anything.
    if let ClientError::Unreachable { tried } = e
        && tried
            .iter()
            .any(|(_, cause)| cause.contains("reset by peer") || cause.contains("handshake eof"))
    {
        return "\nhint: the node closed the connection. Check on a node that api.allowed lists this host's address";
    }
    match e.code() {
        Some("unauthorized") => "\nhint: log in with `bngctl login`, or pass --token",
        Some("forbidden") => {
            "\nhint: your role lacks a permission for this, or you have yet to set up the required 2FA"
        }
        Some("not_initialised") => {
            "\nhint: run `bngctl setup`, or `bngctl cluster init` or `bngctl cluster join`, on that node"
        }
        Some("no_leader") => {
            "\nhint: `bngctl status` says what is missing. Commands that have --local can read this node's own state"
        }
        Some("starting") => {
            "\nhint: try again later; `journalctl -u bngd` on that node shows its progress"
        }
        _ => "",
    }
}

/// Returns a line with the permission that a refused request needs, if the node has named one.
fn missing_permission(e: &ClientError) -> String {
    if let ClientError::Api { body, .. } = e
        && let Some(permission) = &body.permission
    {
        return format!("\nmissing permission: {permission}");
    }
    String::new()
}

/// Exit codes. They are documented in `bngctl --help`, and scripts rely on them.
mod code {
    pub(super) const FAILURE: u8 = 1;
    pub(super) const USAGE: u8 = 2;
    pub(super) const UNAVAILABLE: u8 = 3;
    pub(super) const UNAUTHORISED: u8 = 4;
    pub(super) const NOT_FOUND: u8 = 5;
    pub(super) const REFUSED: u8 = 6;
    pub(super) const UNKNOWN_OUTCOME: u8 = 7;
}

impl CliError {
    pub(crate) fn file(path: impl Into<PathBuf>, cause: impl std::fmt::Display) -> Self {
        let cause = format!("{cause}");
        Self::File { path: path.into(), cause }
    }

    pub(crate) fn in_json(self, json: bool) -> Self {
        match self {
            Self::Client { source, .. } => Self::Client { source, json },
            other @ (Self::File { .. }
            | Self::Usage(_)
            | Self::NotFound(_)
            | Self::Host(_)
            | Self::Refused(_)
            | Self::NotYet(_)
            | Self::Unhealthy(_)
            | Self::Output(_)
            | Self::OutputClosed) => other,
        }
    }

    pub(crate) fn wants_json(&self) -> bool {
        matches!(self, Self::Client { json: true, .. })
    }

    /// Returns the raw body of an API error response.
    pub(crate) fn body(&self) -> Option<&str> {
        if let Self::Client { source, .. } = self
            && let ClientError::Api { raw, .. } = source.as_ref()
        {
            return Some(raw);
        }
        None
    }

    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::Client { source, .. } => client_code(source),
            Self::Refused(_) => code::REFUSED,
            Self::Usage(_) => code::USAGE,
            Self::NotFound(_) => code::NOT_FOUND,
            Self::NotYet(_) => code::UNKNOWN_OUTCOME,
            Self::File { .. }
            | Self::Host(_)
            | Self::Unhealthy(_)
            | Self::Output(_)
            | Self::OutputClosed => code::FAILURE,
        }
    }
}

fn client_code(e: &ClientError) -> u8 {
    match e {
        ClientError::NoUrl | ClientError::Url { .. } | ClientError::Name(_) => code::USAGE,
        ClientError::Unreachable { .. } => code::UNAVAILABLE,
        ClientError::Timeout { .. } | ClientError::Broken { .. } => code::UNKNOWN_OUTCOME,
        ClientError::CodeNeeded { .. } => code::UNAUTHORISED,
        ClientError::Tls(_) | ClientError::Foreign { .. } => code::FAILURE,
        ClientError::Api { status, .. } => match status {
            401 | 403 | 429 => code::UNAUTHORISED,
            404 => code::NOT_FOUND,
            400 | 408 | 409 | 412 | 413 | 415 | 422 => code::REFUSED,
            503 => code::UNAVAILABLE,
            504 => code::UNKNOWN_OUTCOME,
            _ => code::FAILURE,
        },
    }
}
