//! The programs that tests need and Debian does not package. They come from conda-forge, if micromamba is installed.

use crate::debian;
use crate::host::{self, LogTarget};
use anyhow::{Context as _, Result, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The manual has operators put Traefik here, and the lab's machines find it nowhere else.
const TRAEFIK: &str = "/usr/local/bin/traefik";

/// Returns the program `name`: the one on the `PATH`, or else conda-forge's, which is kept in `target/tools`.
///
/// # Errors
/// When it is missing and cannot be fetched.
pub(crate) fn find(name: &str, log: LogTarget) -> Result<PathBuf> {
    if let Some(program) = on_path(name) {
        return Ok(program);
    }
    let prefix = host::target_dir()?.join("tools").join(name);
    let program = prefix.join("bin").join(name);
    if !program.exists() {
        let micromamba = on_path("micromamba")
            .with_context(|| format!("{name} is missing: install it, or micromamba to fetch it"))?;
        log.print(&format!("fetching {name} from conda-forge"));
        let mut create = Command::new(micromamba);
        create.args(["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"]);
        host::check(create.arg(&prefix).arg(name), log)?;
    }
    Ok(program)
}

fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|dir| dir.join(name)).find(|program| program.is_file())
}

/// Installs Suricata and Traefik. If one cannot be installed, this logs why, and the checks that need it are skipped.
pub(crate) fn ensure_addons(log: LogTarget) {
    if let Err(error) = debian::ensure_backport(debian::SURICATA, log) {
        log.print(&format!("cannot install Suricata: {error:#}"));
    }
    if let Err(error) = ensure_traefik(log) {
        log.print(&format!("cannot install {TRAEFIK}: {error:#}"));
    }
}

fn ensure_traefik(log: LogTarget) -> Result<()> {
    if Path::new(TRAEFIK).exists() {
        return Ok(());
    }
    ensure!(host::is_root(), "that needs root");
    let mut install = Command::new("install");
    install.arg(find("traefik", log)?).arg(TRAEFIK);
    debian::confirm(&host::command_line(&install))?;
    host::check(&mut install, log)
}
