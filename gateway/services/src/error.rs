//! Errors of managed services.

use dataplane::DataplaneError;
use std::io;
use std::path::PathBuf;

/// A failure to start, reload or stop a managed service.
#[derive(Debug, thiserror::Error)]
pub enum ServiceError {
    /// `systemctl` or the reload command failed.
    #[error(transparent)]
    Tool(#[from] DataplaneError),
    /// systemd denied the request.
    #[error(
        "{0}; is polkit installed (package polkitd), with /usr/share/polkit-1/rules.d/tandem.rules?"
    )]
    AccessDenied(DataplaneError),
    /// The daemon has no reload command.
    #[error("it does not support reloading")]
    ReloadUnsupported,
    /// The wrapper script did not start.
    #[error("/bin/sh cannot be run: {0}")]
    Spawn(io::Error),
    /// The pipe to the wrapper script is missing.
    #[error("/bin/sh has no input")]
    NoStdin,
    /// The wrapper script could not be killed.
    #[error(transparent)]
    Kill(io::Error),
    /// The daemon is not installed.
    #[error("{program} is not installed: {}", status::service::install_advice(package))]
    NotInstalled {
        /// The daemon's program.
        program: &'static str,
        /// Its package.
        package: &'static str,
    },
    /// The generated files could not be written.
    #[error("its files in {} cannot be written: {error}", dir.display())]
    WriteFiles {
        /// Their directory.
        dir: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// The generated files could not be removed.
    #[error("its files cannot be removed: {0}")]
    RemoveFiles(io::Error),
    /// The restart backoff has not expired. Holds the problem in the published status.
    #[error("{0}")]
    AwaitingRestart(String),
}

/// A failed validation of a daemon's settings.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// The settings could not be decoded.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// No temporary directory could be created.
    #[error(transparent)]
    TempDir(io::Error),
    /// Suricata did not start, or timed out.
    #[error("Suricata cannot be run: {0}")]
    RunSuricata(io::Error),
    /// Suricata logged these errors. The whole message has at most 600 characters.
    #[error("Suricata refuses it: {0:.579}")]
    SuricataRefused(String),
    /// Traefik did not start.
    #[error("Traefik cannot be run: {0}")]
    RunTraefik(io::Error),
    /// Traefik logged this error, or exited.
    #[error("Traefik refuses it: {0}")]
    TraefikRefused(String),
    /// Traefik was not ready after this many seconds.
    #[error("Traefik did not load it within {0} s")]
    TraefikTimeout(u64),
}
