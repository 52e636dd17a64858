//! Package status from apt, and the weekly automatic update window.

use super::{jobs, power};
use crate::audit::Actor;
use api::ApiError;
use api::types::zone::local as local_time;
use context::settings::running;
use context::{NodeContext, clock};
use dataplane::{DataplaneError, Tool};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;
use tracing::warn;

/// Name of our Debian package.
pub const PRODUCT: &str = "tandem";
const APT: Tool = Tool { program: "apt-get", package: "apt" };
const DPKG: Tool = Tool { program: "dpkg-query", package: "dpkg" };
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Name, installed version and available version of a package.
pub(crate) type Upgrade = [String; 3];

/// Parses `Inst NAME [OLD] (NEW SOURCE…)`. Returns `None` for a newly installed package, which has no old version.
fn parse_upgrade(line: &str) -> Option<Upgrade> {
    let mut words = line.strip_prefix("Inst ")?.split(' ');
    let name = words.next()?;
    let old = words.next()?.strip_circumfix('[', ']')?;
    let new = words.next()?.strip_prefix('(')?;
    Some([name, old, new].map(str::to_owned))
}

/// Returns the packages that an upgrade would replace.
pub async fn pending() -> Result<Vec<Upgrade>, ApiError> {
    match APT.run(&["--simulate", "--with-new-pkgs", "upgrade"], "").await {
        Ok(output) => Ok(output.lines().filter_map(parse_upgrade).collect()),
        Err(DataplaneError::ToolMissing { .. }) => {
            Err(ApiError::NotInstalled { program: APT.program.into(), package: APT.package.into() })
        }
        Err(error) => Err(ApiError::conflict(error.to_string())),
    }
}

/// Returns the installed version of our package.
pub async fn installed() -> Option<String> {
    DPKG.run(&["-W", "-f", "${Version}", PRODUCT], "")
        .await
        .ok()
        .filter(|version| !version.is_empty())
}

/// Returns the version that the last update through the API replaced, and the cluster's feature level at that time.
pub fn previous_version() -> Option<(String, u32)> {
    let output = jobs::output("former");
    let (version, level) = output.trim().split_once(' ')?;
    Some((version.to_owned(), level.parse().ok()?))
}

/// Returns whether this program's executable was replaced on disk. See proc(5).
pub fn is_replaced() -> bool {
    std::fs::read_link("/proc/self/exe")
        .is_ok_and(|path| path.to_string_lossy().ends_with(" (deleted)"))
}

/// Returns whether a reboot is required. Also checks for a kernel installed since boot, because Debian flags that only
/// with unattended-upgrades.
pub fn needs_reboot() -> bool {
    let booted_s =
        clock::wall().as_secs().saturating_sub(crate::system::host::info().uptime.seconds);
    let is_new = |entry: std::fs::DirEntry| {
        entry.file_name().to_string_lossy().starts_with("vmlinuz-")
            && entry.metadata().is_ok_and(|file| file.ctime().unsigned_abs() > booted_s)
    };
    Path::new("/run/reboot-required").exists()
        || std::fs::read_dir("/boot").into_iter().flatten().flatten().any(is_new)
}

/// Runs the next step of the update window. The job history limits each step to one attempt per window; the upgrade and
/// the reboot are retried until it is this node's turn.
async fn step(context: &NodeContext) -> Result<(), ApiError> {
    let running = running(&context.store.state());
    let updates = &running.config.updates;
    let now = clock::wall();
    let Some(open_s) = updates.open_for(local_time(&running.config.system.timezone, now)) else {
        return Ok(());
    };

    let history = jobs::history();
    let job_in_window = |action: &str| {
        history.iter().find(|job| job.action == action && job.at + open_s >= now.as_secs())
    };
    for (action, is_wanted) in
        [("check", updates.auto_check), (power::INSTALL, updates.auto_install)]
    {
        match job_in_window(action) {
            None if is_wanted => {
                // The node is drained only if there is a package to upgrade besides Tandem's own.
                if action == power::INSTALL
                    && pending().await?.iter().any(|[name, ..]| name != PRODUCT)
                {
                    return power::install_drained(context).await;
                }
                return jobs::run(context, action, &[]).await.map(drop);
            }
            // After a failed step, the remaining steps wait for the next window.
            Some(job) if !job.is_done => return Ok(()),
            Some(_) | None => {}
        }
    }

    if updates.auto_reboot && job_in_window("reboot").is_none() && needs_reboot() {
        power::take_down(context.clone(), Actor::system(), "reboot", false).await?;
    }
    Ok(())
}

/// Runs the update window until the store stops.
pub(crate) async fn watch(context: NodeContext) {
    let mut last_logged = None;
    while jobs::check_available(&context).is_ok() && context.store.status().has_changed().is_ok() {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        let problem = step(&context).await.err().map(|error| error.to_string());
        // A step may be retried at every poll, so the same problem is logged only once.
        if let Some(why) = &problem
            && problem != last_logged
        {
            warn!(
                event = "TANDEM-UPDATES-WAIT",
                why, "a step of the weekly update did not complete"
            );
        }
        last_logged = problem;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_packages_that_are_replaced_count() {
        let line =
            "Inst libc6 [2.36-9] (2.36-9+deb12u1 Debian:12.1/stable [amd64]) [libc6-dev:amd64 ]";
        assert_eq!(parse_upgrade(line).unwrap(), ["libc6", "2.36-9", "2.36-9+deb12u1"]);
        assert_eq!(
            parse_upgrade("Inst linux-image-6.1.0-9-amd64 (6.1.27-1 Debian:12/stable [amd64])"),
            None
        );
        assert_eq!(parse_upgrade("Conf libc6 (2.36-9+deb12u1 Debian:12.1/stable [amd64])"), None);
    }
}
