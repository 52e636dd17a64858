//! Runs guests under Debian's stock kernel with User-Mode Linux. A boot takes two seconds, disks are files, and killing
//! the process is a power cut.

pub mod kernel;

use anyhow::{Context as _, Result, ensure};
use nix::errno::Errno;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const KERNEL: &str = "linux.uml";
/// The script that starts it.
const START: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../.config/uml/start");
const INIT: &str = include_str!("uml/init.sh");
/// Mount point of the host's file system in a guest, including `/tmp` and `/run`.
pub const HOST: &str = "/run/host";
/// Timeout for a guest's processes to exit.
const GONE_WITHIN: Duration = Duration::from_secs(5);

/// Configuration of a guest.
#[derive(Clone, Debug)]
pub struct Machine<'a> {
    /// Directory for its scripts and console log.
    pub dir: &'a Path,
    /// Memory in MiB.
    pub memory_mib: u32,
    /// The file that is `/dev/ubda`.
    pub disk: Option<&'a Path>,
    /// TAP devices in namespace `switch`: `vec0`, `vec1` and so on in the guest.
    pub nics: &'a [String],
    /// Namespace that holds the TAP devices.
    pub switch: Option<&'a str>,
    /// Shell commands for PID 1; the guest powers off afterwards.
    pub script: &'a str,
}

/// Returns the reason why guests cannot run on this host, if any.
#[must_use]
pub fn missing() -> Option<String> {
    let found = Command::new(KERNEL).arg("--version").stdin(Stdio::null()).output();
    match found {
        Ok(out) if out.status.success() => None,
        Ok(out) => Some(format!("{KERNEL} does not run here: {}", out.status)),
        Err(error) => Some(format!("{KERNEL} of the package user-mode-linux: {error}")),
    }
}

impl Machine<'_> {
    /// Boots the guest. Its output is appended to `console` in its directory.
    ///
    /// # Errors
    /// Fails if the kernel cannot be run.
    pub fn start(&self) -> Result<Guest> {
        let dir = fs::canonicalize(self.dir)?;
        let (init, script) = (dir.join("init.sh"), dir.join("script.sh"));
        fs::write(&init, INIT)?;
        fs::write(&script, self.script)?;
        let console = dir.join("console");
        let output = File::options().create(true).append(true).open(&console)?;
        let start = usize::try_from(output.metadata()?.len())?;
        let mut command = match self.switch {
            None => Command::new(START),
            Some(switch) => {
                let mut command = Command::new("nsenter");
                command.arg(format!("--net=/run/netns/{switch}")).arg(START);
                command
            }
        };
        command.arg(format!("mem={}M", self.memory_mib));
        command.args(["root=/dev/root", "rootfstype=hostfs", "rootflags=/", "ro", "quiet"]);
        command.args(["con=null", "con0=null,fd:1"]);
        if let Some(disk) = self.disk {
            command.arg(format!("ubda={}", fs::canonicalize(disk)?.display()));
        }
        for (n, nic) in self.nics.iter().enumerate() {
            command.arg(format!("vec{n}:transport=tap,ifname={nic},depth=64,gro=0"));
        }
        command.arg(format!("uml_dir={}", dir.display()));
        // Run it through a shell, in case the file system is mounted noexec.
        command.args(["init=/bin/sh", "--"]).arg(&init).arg(&script);
        let kernel = command
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            // One process group, so that all its processes can be killed together.
            .process_group(0)
            .spawn()
            .with_context(|| format!("cannot run {KERNEL} of the package user-mode-linux"))?;
        Ok(Guest { kernel, console, start })
    }
}

/// A running guest. Dropping it cuts its power.
#[derive(Debug)]
pub struct Guest {
    kernel: Child,
    console: PathBuf,
    /// Offset in the console log at which this boot starts.
    start: usize,
}

impl Guest {
    /// Cuts the power, losing all unflushed writes. Returns when all its processes have exited.
    ///
    /// # Errors
    /// Fails on timeout.
    pub fn cut(mut self) -> Result<()> {
        self.end()
    }

    fn end(&mut self) -> Result<()> {
        let group = Pid::from_raw(i32::try_from(self.kernel.id())?);
        for _ in 0..GONE_WITHIN.as_millis() / 10 {
            let sent = killpg(group, Signal::SIGKILL);
            self.kernel.try_wait()?;
            if sent == Err(Errno::ESRCH) {
                return Ok(());
            }
            std::thread::park_timeout(Duration::from_millis(10));
        }
        anyhow::bail!("guest processes did not exit: group {group}")
    }

    /// Whether it has powered off by itself.
    pub fn has_ended(&mut self) -> bool {
        matches!(self.kernel.try_wait(), Ok(Some(_)))
    }

    /// Returns the console output of this boot.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn output(&self) -> Result<String> {
        let bytes = fs::read(&self.console)?;
        Ok(String::from_utf8_lossy(bytes.get(self.start..).unwrap_or_default()).into_owned())
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        if let Err(error) = self.end() {
            eprintln!("{error:#}");
        }
    }
}

/// Creates an empty ext4 file system in a sparse file.
///
/// # Errors
/// Returns an error if `mkfs.ext4` fails.
pub fn format(disk: &Path, mib: u64) -> Result<()> {
    File::create(disk)?.set_len(mib << 20)?;
    let made = Command::new("mkfs.ext4").args(["-q", "-F", "-m", "0"]).arg(disk).output();
    let made = made.context("cannot run mkfs.ext4; is e2fsprogs installed?")?;
    ensure!(made.status.success(), "mkfs.ext4: {}", String::from_utf8_lossy(&made.stderr));
    Ok(())
}
