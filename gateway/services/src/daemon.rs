//! Describes a managed daemon: its program, paths and generated settings.

use super::error::{CheckError, ServiceError};
use super::site::Site;
use config::Configuration;
use dataplane::Tool;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Directory for the generated files. The `bngd` unit creates it and exports its path in the environment.
const RUNTIME_DIR: &str = "/run/tandem";
const RUNTIME_DIR_VAR: &str = "RUNTIME_DIRECTORY";
/// The `bngd` unit creates this one too.
const CACHE_DIR: &str = "/var/cache/tandem";
/// Debian's directory for daemons.
const SBIN_DIR: &str = "/usr/sbin";

/// A third-party daemon that `bngd` manages.
#[derive(Debug)]
pub struct Daemon {
    /// Its name in the API.
    pub name: &'static str,
    /// Its configuration section, which contains `enabled`.
    pub section: &'static str,
    /// Its program.
    pub tool: Tool,
    /// The argument that prints its version. If `None`, the package version is used.
    pub(super) version: Option<&'static str>,
    /// Validates [`Plan::checked`].
    pub(super) checker: Option<Checker>,
    /// Its systemd unit in Tandem's package.
    pub(super) unit: &'static str,
    /// The unit in its own package, which would bind the same ports; empty if there is none.
    pub(super) other_unit: &'static str,
    /// The user that it drops privileges to.
    pub(super) user: &'static str,
    /// Name of its main configuration file.
    pub(super) main_file: &'static str,
    /// How it gets that file.
    pub(super) config_source: ConfigSource,
    /// Its fixed leading arguments.
    pub(super) arguments: &'static [&'static str],
    /// The program and arguments that reload its files. `None` if it needs a restart.
    pub(super) reload: Option<(Tool, Arguments)>,
    /// Generates its settings, or `None` if it is disabled. May read only the sections that `has_same_settings`
    /// compares.
    pub(super) plan: fn(&Configuration, &Site, &Dirs) -> Option<Plan>,
}

type Arguments = fn(&Daemon, &Dirs) -> Vec<String>;

/// A way to validate a daemon's settings.
#[derive(Clone, Copy, Debug)]
pub(super) enum Checker {
    /// A program, with the arguments to read them from standard input.
    Program(Tool, &'static [&'static str]),
    /// A function that gets the daemon's path, the settings and an empty directory.
    Function(for<'a> fn(&'a Path, &'a str, &'a Path) -> BoxFuture<'a, Result<(), CheckError>>),
}

/// How a daemon gets its main configuration file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConfigSource {
    /// The path follows the fixed arguments.
    Argument,
    /// The path is in this environment variable.
    Variable(&'static str),
    /// It starts unconfigured and gets the file through a reload. The file may contain secrets, so only its owner can
    /// read it.
    Reload,
}

impl Daemon {
    /// Returns whether its package is installed.
    #[must_use]
    pub fn is_installed(&self) -> bool {
        self.path().exists()
    }

    /// Returns whether `config` enables it.
    #[must_use]
    pub fn is_enabled(&self, config: &Configuration) -> bool {
        (self.plan)(config, &Site::default(), &Dirs::of(self, "")).is_some()
    }

    /// Returns whether it is a part of FRR.
    #[must_use]
    pub fn is_routing(&self) -> bool {
        self.tool.package == dataplane::VTYSH.package
    }

    /// Returns its program's file name.
    #[must_use]
    pub fn program(&self) -> &'static str {
        self.tool.program.rsplit('/').next().unwrap_or_default()
    }

    pub(super) fn path(&self) -> PathBuf {
        let usual = Path::new(SBIN_DIR).join(self.tool.program);
        if usual.exists() { usual } else { self.tool.path().unwrap_or(usual) }
    }

    /// Returns the error for a missing package.
    pub(super) fn missing(&self) -> ServiceError {
        ServiceError::NotInstalled { program: self.program(), package: self.tool.package }
    }

    /// Returns the program's version, or an empty string if it is unknown.
    pub async fn version(&self) -> String {
        const DPKG_QUERY: Tool = Tool { program: "dpkg-query", package: "dpkg" };
        let output = match self.version {
            Some(argument) => self.tool.run(&[argument], "").await,
            None => {
                DPKG_QUERY
                    .run(&["-W", "-f", "${source:Upstream-Version}", self.tool.package], "")
                    .await
            }
        };
        let output = output.unwrap_or_default();
        version_in(&output).unwrap_or_default().to_owned()
    }
}

/// Returns the first word that starts with a digit.
pub(super) fn version_in(text: &str) -> Option<&str> {
    text.split_whitespace().find(|word| word.starts_with(|c: char| c.is_ascii_digit()))
}

/// The generated settings of a daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// Its files by name.
    pub(super) files: BTreeMap<&'static str, String>,
    /// Arguments in addition to the fixed ones.
    pub(super) options: Vec<String>,
    /// The text to pass to its checker.
    pub(super) checked: String,
    /// FRR commands that apply the rest of its file, which is not in `checked`, without a reload.
    pub(super) commands: Vec<String>,
    /// The settings that only a restart can change.
    pub(super) restart_settings: String,
    /// Whether its directory is closed to other users. Under systemd it exists already, open to the daemon's group.
    pub(super) is_private: bool,
    /// Whether only the owner may read its main file.
    pub(super) is_secret: bool,
    /// A file that it reloads when a link to it, beside the directories of its files, is replaced.
    pub(super) watched: Option<&'static str>,
    /// An address that the node must have before it starts.
    pub(super) address: Option<std::net::Ipv4Addr>,
}

impl Plan {
    /// Returns all files to write, including the options file that the systemd unit reads.
    pub(super) fn all_files(&self) -> BTreeMap<&'static str, String> {
        let mut files = self.files.clone();
        files.insert("options", format!("OPTIONS={}\n", self.options.join(" ")));
        files
    }
}

/// The directories of a daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Dirs {
    /// Files that this process generates.
    pub(super) files: PathBuf,
    /// Files that the daemon writes.
    pub(super) state: PathBuf,
}

/// Returns whether this process runs as a systemd service, in which case managed services do too.
#[must_use]
pub fn has_units() -> bool {
    std::env::var_os(RUNTIME_DIR_VAR).is_some_and(|dir| dir == RUNTIME_DIR)
}

impl Dirs {
    /// Returns a daemon's directories on `node`. Without systemd, several nodes may share one machine.
    pub(super) fn of(daemon: &Daemon, node: &str) -> Self {
        let dir = Path::new(RUNTIME_DIR);
        if has_units() {
            let state = Path::new("/var/lib").join(format!("tandem-{}", daemon.name));
            return Self { files: dir.join(daemon.name), state };
        }
        let files = dir.join(node).join(daemon.name);
        Self { state: files.join("state"), files }
    }

    /// Returns the directory for downloaded files, which under systemd survives a reboot.
    pub(super) fn downloads(&self) -> PathBuf {
        if has_units() { PathBuf::from(CACHE_DIR) } else { self.files.join("downloads") }
    }

    /// Returns the path of the symlink to the current files.
    pub(super) fn current(&self) -> PathBuf {
        self.files.join(super::files::CURRENT_LINK)
    }

    /// Returns the path of the daemon's main file.
    pub(super) fn main_file(&self, daemon: &Daemon) -> PathBuf {
        self.current().join(daemon.main_file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_is_found_in_each_programs_output() {
        for (text, want) in [
            ("chronyd (chrony) version 4.3 (+CMDMON +NTP)", Some("4.3")),
            ("Version 1.17.1\n\nConfigure line: --prefix=/usr", Some("1.17.1")),
            ("FRRouting 8.4.4 (n1) on Linux(6.1.0).", Some("8.4.4")),
            ("", None),
        ] {
            assert_eq!(version_in(text), want, "{text}");
        }
    }
}
