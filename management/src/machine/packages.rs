//! The packages of the machine as apt sees them, and the weekly window in which it looks after them.

use super::{jobs, power};
use crate::audit::Who;
use api::ApiError;
use api::types::zone::local as local_time;
use dataplane::{DataplaneError, Tool};
use gateway::clock;
use gateway::peer::NodeContext;
use gateway::settings::running;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;
use tracing::warn;

pub const PRODUCT: &str = "tandem";
const APT: Tool = Tool { program: "apt-get", package: "apt" };
const DPKG: Tool = Tool { program: "dpkg-query", package: "dpkg" };
const LOOK: Duration = Duration::from_secs(10);

/// A package with its version and a newer one.
pub(crate) type Newer = [String; 3];

/// Reads `Inst NAME [OLD] (NEW SOURCE…)`; a package that is new has no old version.
fn newer(line: &str) -> Option<Newer> {
    let mut words = line.strip_prefix("Inst ")?.split(' ');
    let (name, old) = (words.next()?, words.next()?.strip_prefix('[')?.strip_suffix(']')?);
    Some([name, old, words.next()?.strip_prefix('(')?].map(str::to_owned))
}

/// What an upgrade would replace.
pub async fn pending() -> Result<Vec<Newer>, ApiError> {
    match APT.run(&["--simulate", "--with-new-pkgs", "upgrade"], "").await {
        Ok(said) => Ok(said.lines().filter_map(newer).collect()),
        Err(DataplaneError::ToolMissing { .. }) => {
            Err(ApiError::NotInstalled { program: APT.program.into(), package: APT.package.into() })
        }
        Err(error) => Err(ApiError::conflict(error.to_string())),
    }
}

/// The version of our package.
pub async fn installed() -> Option<String> {
    DPKG.run(&["-W", "-f", "${Version}", PRODUCT], "")
        .await
        .ok()
        .filter(|version| !version.is_empty())
}

/// The version that an update through the API has replaced, and the level that the log had then.
pub fn former() -> Option<(String, u32)> {
    let said = jobs::said("former");
    let (version, level) = said.trim().split_once(' ')?;
    Some((version.to_owned(), level.parse().ok()?))
}

/// Whether the file of this program was replaced. See proc(5).
pub fn is_replaced() -> bool {
    std::fs::read_link("/proc/self/exe")
        .is_ok_and(|path| path.to_string_lossy().ends_with(" (deleted)"))
}

/// Debian itself says so only where unattended-upgrades is installed.
pub fn needs_reboot() -> bool {
    let booted_s = clock::wall().as_secs().saturating_sub(crate::host::info().uptime.seconds);
    let is_new = |entry: std::fs::DirEntry| {
        entry.file_name().to_string_lossy().starts_with("vmlinuz-")
            && entry.metadata().is_ok_and(|file| file.ctime().unsigned_abs() > booted_s)
    };
    Path::new("/run/reboot-required").exists()
        || std::fs::read_dir("/boot").into_iter().flatten().flatten().any(is_new)
}

/// The next step within the window. Each is tried once there, by the machine's own history; only a reboot waits for its turn.
async fn step(local: &NodeContext) -> Result<(), ApiError> {
    let running = running(&local.store.state());
    let (set, now) = (&running.config.updates, clock::wall());
    let Some(open_s) = set.open_for(local_time(&running.config.system.timezone, now)) else {
        return Ok(());
    };
    let history = jobs::history();
    let last = |action: &str| {
        history.iter().find(|job| job.action == action && job.at + open_s >= now.as_secs())
    };
    for (action, is_wanted) in [("check", set.auto_check), ("install", set.auto_install)] {
        match last(action) {
            None if is_wanted => return jobs::run(local, action, &[]).await.map(drop),
            Some(job) if !job.is_done => return Ok(()),
            Some(_) | None => {}
        }
    }
    if set.auto_reboot && last("reboot").is_none() && needs_reboot() {
        power::take_down(local.clone(), Who::system(), "reboot", false).await?;
    }
    Ok(())
}

/// Runs until the store stops.
pub(crate) async fn watch(local: NodeContext) {
    let mut told = None;
    while jobs::possible(&local).is_ok() && local.store.status().has_changed().is_ok() {
        clock::until(Some(clock::now() + LOOK)).await;
        let problem = step(&local).await.err().map(|error| error.to_string());
        if let Some(why) = problem.as_ref().filter(|_| problem != told) {
            warn!(event = "TANDEM-UPDATES-WAIT", why, "a step of the weekly updates is not done");
        }
        told = problem;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_packages_that_are_replaced_count() {
        let line =
            "Inst libc6 [2.36-9] (2.36-9+deb12u1 Debian:12.1/stable [amd64]) [libc6-dev:amd64 ]";
        assert_eq!(newer(line).unwrap(), ["libc6", "2.36-9", "2.36-9+deb12u1"]);
        assert_eq!(
            newer("Inst linux-image-6.1.0-9-amd64 (6.1.27-1 Debian:12/stable [amd64])"),
            None
        );
        assert_eq!(newer("Conf libc6 (2.36-9+deb12u1 Debian:12.1/stable [amd64])"), None);
    }
}
