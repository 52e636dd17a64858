//! Runs FRR in a lab namespace, with a private socket directory.

use super::cluster::eventually;
use super::netns::run;
use anyhow::{Context as _, Result};
use nix::unistd::{Gid, Group, Uid, User, chown};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const DAEMONS: &str = "/usr/lib/frr";
/// The user that the daemons switch to.
const USER: &str = "frr";
const START: Duration = Duration::from_secs(30);

/// Whether FRR is installed.
#[must_use]
pub fn is_installed() -> bool {
    Path::new(DAEMONS).join("bgpd").exists() && Path::new("/usr/bin/vtysh").exists()
}

/// The FRR daemons of one namespace, killed on drop.
pub struct Frr {
    dir: PathBuf,
    daemons: Vec<Child>,
}

impl Frr {
    /// Starts zebra and bgpd, and loads a configuration.
    ///
    /// # Errors
    /// Fails if the daemons do not start or reject the configuration.
    pub async fn start(namespace: &str, dir: &Path, config: &str) -> Result<Self> {
        Self::start_with(&["zebra", "bgpd"], namespace, dir, config).await
    }

    /// Like [`Self::start`], with these daemons.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn start_with(
        names: &[&str],
        namespace: &str,
        dir: &Path,
        config: &str,
    ) -> Result<Self> {
        std::fs::create_dir_all(dir)?;
        let user = User::from_name(USER)?.with_context(|| format!("no user {USER}"))?;
        let group = Group::from_name(USER)?.with_context(|| format!("no group {USER}"))?;
        own(dir, user.uid, group.gid)?;
        let daemons = names.iter().map(|name| daemon(namespace, dir, name));
        let this = Self { dir: dir.to_owned(), daemons: daemons.collect::<Result<_>>()? };
        let file = dir.join("frr.conf");
        std::fs::write(&file, config)?;
        let file = file.display().to_string();
        eventually("FRR loads its configuration", START, || async {
            // All daemons must be up: vtysh silently skips the commands of a missing one.
            names.iter().try_for_each(|name| this.show("show version", name).map(drop))?;
            run("vtysh", &["--vty_socket", &this.socket(), "-f", &file])
        })
        .await?;
        Ok(this)
    }

    /// The socket directory, for `vtysh --vty_socket`.
    #[must_use]
    pub fn socket(&self) -> String {
        self.dir.display().to_string()
    }

    /// Runs a `vtysh` command on one daemon and returns its output.
    ///
    /// # Errors
    /// Returns an error if `vtysh` fails.
    pub fn show(&self, command: &str, daemon: &str) -> Result<String> {
        run("vtysh", &["--vty_socket", &self.socket(), "-d", daemon, "-c", command])
    }
}

impl Drop for Frr {
    fn drop(&mut self) {
        for daemon in &mut self.daemons {
            let _ = daemon.kill();
            let _ = daemon.wait();
        }
    }
}

fn own(dir: &Path, user: Uid, group: Gid) -> Result<()> {
    chown(dir, Some(user), Some(group)).with_context(|| dir.display().to_string())
}

fn daemon(namespace: &str, dir: &Path, name: &str) -> Result<Child> {
    let file = |ending: &str| dir.join(format!("{name}.{ending}"));
    let out = File::create(file("out"))?;
    Command::new("nsenter")
        .arg(format!("--net=/run/netns/{namespace}"))
        .arg(Path::new(DAEMONS).join(name))
        .args(["-f", "/dev/null", "-P", "0", "--vty_socket"])
        .arg(dir)
        .arg("-z")
        .arg(dir.join("zserv.api"))
        .arg("-i")
        .arg(file("pid"))
        .stdin(Stdio::null())
        .stdout(out.try_clone()?)
        .stderr(out)
        .spawn()
        .with_context(|| format!("cannot start {name}"))
}
