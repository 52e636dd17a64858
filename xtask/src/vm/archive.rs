//! Access to the Debian archive of one release, separate from the host's apt sources.

use crate::host::{self, LogTarget};
use anyhow::{Context as _, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Metapackage that depends on the newest kernel.
const KERNEL: &str = "linux-image-amd64";

/// A private apt configuration and package lists, kept in one directory.
pub(super) struct Archive {
    home: PathBuf,
}

impl Archive {
    /// Sets up apt in `home` for a release such as `trixie`.
    ///
    /// # Errors
    /// When the directory cannot be written.
    pub(super) fn new(release: &str, home: &Path) -> Result<Self> {
        std::fs::create_dir_all(home.join("lists/partial"))?;
        let keys = "/usr/share/keyrings/debian-archive-keyring.gpg";
        let line = format!("deb [signed-by={keys}] http://deb.debian.org/debian {release} main\n");
        std::fs::write(home.join("sources.list"), line)?;
        Ok(Self { home: home.to_owned() })
    }

    /// Returns an `apt-get` or `apt-cache` command that uses only this archive.
    pub(super) fn command(&self, program: &str) -> Command {
        let (home, mut command) = (self.home.display(), Command::new(program));
        for option in [
            format!("Dir::Etc::sourcelist={home}/sources.list"),
            "Dir::Etc::sourceparts=-".into(),
            format!("Dir::State::lists={home}/lists"),
            "Dir::State::status=/dev/null".into(),
            format!("Dir::Cache={home}"),
            "Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false".into(),
            "APT::Sandbox::User=root".into(),
        ] {
            command.args(["-o", &option]);
        }
        command
    }

    /// Returns the name of the newest kernel package, such as `linux-image-6.12.1+deb13-amd64`.
    ///
    /// # Errors
    /// When the archive is unreachable or lists no kernel.
    pub(super) fn kernel(&self, log: LogTarget) -> Result<String> {
        let query = || -> Result<Option<String>> {
            let out = host::output(self.command("apt-cache").args(["depends", KERNEL]))?;
            let text = String::from_utf8_lossy(&out.stdout).into_owned();
            let mut dependencies =
                text.lines().filter_map(|line| line.trim().strip_prefix("Depends: "));
            Ok(dependencies.find(|name| name.starts_with("linux-image-")).map(str::to_owned))
        };
        if let Ok(Some(package)) = query() {
            return Ok(package);
        }
        host::check(self.command("apt-get").arg("update"), log)?;
        query()?.with_context(|| format!("{KERNEL} depends on no kernel package"))
    }
}
