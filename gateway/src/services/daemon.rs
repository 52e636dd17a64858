//! What a companion is, and what it runs with.

use super::site::Site;
use api::ApiError;
use api::types::Configuration;
use dataplane::Tool;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Where the files of companions are. The unit of `bngd` makes it, and names it in the environment.
const FOLDER: &str = "/run/tandem";
const FOLDER_GIVEN: &str = "RUNTIME_DIRECTORY";
/// Where Debian puts daemons.
const PROGRAMS: &str = "/usr/sbin";

/// A daemon of others that runs beside ours.
#[derive(Debug)]
pub struct Daemon {
    /// What the API calls it.
    pub name: &'static str,
    /// Its section of the configuration, which has `enabled`.
    pub section: &'static str,
    /// Its program.
    pub tool: Tool,
    /// The argument for which it prints its version; without one, its package is asked.
    pub(super) version: Option<&'static str>,
    /// The program that judges its main file, and how it is asked to read that from its standard input.
    pub(super) checker: Option<(Tool, &'static [&'static str])>,
    /// Its unit in our package.
    pub(super) unit: &'static str,
    /// The unit in its own package, which has the same ports.
    pub(super) other_unit: &'static str,
    /// The user that it turns into.
    pub(super) user: &'static str,
    /// Its main file.
    pub(super) main_file: &'static str,
    /// How it learns of that file.
    pub(super) reads: Reads,
    /// Its first arguments.
    pub(super) arguments: &'static [&'static str],
    /// The program that lets a running one take its files over, with its arguments; `None` for one that has to start anew.
    pub(super) reload: Option<(Tool, Arguments)>,
    /// What it is to run with, by no other sections than those of companions; `None` when it is off.
    pub(super) plan: fn(&Configuration, &Site, &Places) -> Option<Plan>,
}

type Arguments = fn(&Places) -> Vec<String>;

/// How a daemon learns of its main file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reads {
    /// Its path follows the first arguments.
    Argument,
    /// Its path is in this variable of the environment.
    Variable(&'static str),
    /// It starts empty, and is told as at a reload. So the file may have secrets: no other user reads it.
    Nothing,
}

impl Daemon {
    /// Whether its package is installed.
    #[must_use]
    pub fn is_installed(&self) -> bool {
        self.path().exists()
    }

    /// Whether a configuration wants it to run.
    #[must_use]
    pub fn is_enabled(&self, config: &Configuration) -> bool {
        (self.plan)(config, &Site::default(), &Places::of(self, "")).is_some()
    }

    /// The name of its program.
    #[must_use]
    pub fn program(&self) -> &'static str {
        self.tool.program.rsplit('/').next().unwrap_or_default()
    }

    pub(super) fn path(&self) -> PathBuf {
        Path::new(PROGRAMS).join(self.tool.program)
    }

    /// What to do where it is missing.
    pub(super) fn missing(&self) -> String {
        let (program, package) = (self.program(), self.tool.package);
        format!("{program} is not installed: install the Debian package {package}")
    }

    /// The refusal of what needs it where it is missing.
    #[must_use]
    pub fn not_installed(&self) -> ApiError {
        let (program, package) = (self.program(), self.tool.package);
        ApiError::NotInstalled { program: program.to_owned(), package: package.to_owned() }
    }

    /// The version of the program; empty when it does not tell one.
    pub async fn version(&self) -> String {
        const PACKAGES: Tool = Tool { program: "dpkg-query", package: "dpkg" };
        let said = match self.version {
            Some(argument) => self.tool.run(&[argument], "").await,
            None => {
                PACKAGES
                    .run(&["-W", "-f", "${source:Upstream-Version}", self.tool.package], "")
                    .await
            }
        };
        let said = said.unwrap_or_default();
        version_in(&said).unwrap_or_default().to_owned()
    }
}

/// The first word that begins with a digit.
pub(super) fn version_in(text: &str) -> Option<&str> {
    text.split_whitespace().find(|word| word.starts_with(|c: char| c.is_ascii_digit()))
}

/// What a daemon is to run with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// Its files by name.
    pub(super) files: BTreeMap<&'static str, String>,
    /// Arguments beside those that it always has.
    pub(super) options: Vec<String>,
    /// The text that its checker is to judge.
    pub(super) judged: String,
    /// What it takes over only at a start.
    pub(super) firm: String,
}

impl Plan {
    /// All that is written for it: the unit reads the options from a file, too.
    pub(super) fn written(&self) -> BTreeMap<&'static str, String> {
        let mut files = self.files.clone();
        files.insert("options", format!("OPTIONS={}\n", self.options.join(" ")));
        files
    }
}

/// Where a daemon has its files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Places {
    /// Those that this process writes.
    pub(super) files: PathBuf,
    /// Those that the daemon writes.
    pub(super) state: PathBuf,
}

/// Whether this process is a service, and companions are too.
#[must_use]
pub fn has_units() -> bool {
    std::env::var_os(FOLDER_GIVEN).is_some_and(|folder| folder == FOLDER)
}

impl Places {
    /// Those of a daemon on this node. Without units several nodes may be on one machine.
    pub(super) fn of(daemon: &Daemon, node: &str) -> Self {
        let folder = Path::new(FOLDER);
        if has_units() {
            let state = Path::new("/var/lib").join(format!("tandem-{}", daemon.name));
            return Self { files: folder.join(daemon.name), state };
        }
        let files = folder.join(node).join(daemon.name);
        Self { state: files.join("state"), files }
    }

    /// The folder with the files in force, as the daemon is told it.
    pub(super) fn in_force(&self) -> PathBuf {
        self.files.join(super::files::IN_FORCE)
    }

    /// The daemon's main file.
    pub(super) fn main_file(&self, daemon: &Daemon) -> PathBuf {
        self.in_force().join(daemon.main_file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_tell_their_version_in_their_own_ways() {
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
