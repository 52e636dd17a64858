//! A Debian container for each node: an overlay on a root file system, by default the host's, with systemd as PID 1.
//!
//! Installed packages vanish with the lab. The real systemd applies the real unit: user, capabilities, system call
//! filter, read-only paths, watchdog and restarts.

use super::netns;
use super::topology::{WORK_DIR, node_ns};
use anyhow::{Context as _, Result, bail, ensure};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, kill};
use nix::sys::stat::{Mode, SFlag, makedev, mknod};
use nix::unistd::{Pid, pivot_root};
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const SYSTEMD: &str = "/lib/systemd/systemd";
/// Name prefix of the containers' cgroups. The lab's process ID follows, since isolated labs share the cgroups.
const CGROUP: &str = "tandem-lab-";
/// Masked units: devices belong to the host, and all timers would fire at once.
const MASKED: &[&str] = &[
    "timers.target",
    "systemd-udevd.service",
    "systemd-udevd-control.socket",
    "systemd-udevd-kernel.socket",
    "systemd-udev-trigger.service",
];
const DEVICES: &[&str] = &["null", "zero", "full", "random", "urandom", "tty"];
/// Timeout in seconds for a command inside a container.
const COMMAND_S: &str = "180";
/// Attempts to remove a cgroup before leaving it to the next cleanup.
const CGROUP_TRIES: u32 = 20;

/// Returns the reason why containers cannot run on this host, if any.
///
/// # Errors
/// Fails if `/proc` cannot be read.
pub fn missing() -> Result<Option<String>> {
    if !Path::new(SYSTEMD).exists() {
        return Ok(Some("systemd is not installed".into()));
    }
    if !fs::read_to_string("/proc/filesystems")?.contains("\toverlay\n") {
        return Ok(Some("the kernel has no overlay file system".into()));
    }
    if cgroup_root()?.is_none() {
        return Ok(Some("cgroup v2 is not mounted".into()));
    }
    Ok(None)
}

fn cgroup_root() -> Result<Option<PathBuf>> {
    let mounts = fs::read_to_string("/proc/mounts")?;
    for line in mounts.lines() {
        let fields: Vec<&str> = line.split(' ').collect();
        if let [_device, place, "cgroup2", ..] = fields[..] {
            return Ok(Some(PathBuf::from(place)));
        }
    }
    Ok(None)
}

fn cgroup_of(lab: Pid, node: usize) -> Result<PathBuf> {
    let root = cgroup_root()?.context("cgroup v2 is not mounted")?;
    Ok(root.join(format!("{CGROUP}{lab}-n{}", node + 1)))
}

/// Returns the path of the link to the containers' root file system. Without the link, they use the host's.
fn root_link() -> PathBuf {
    Path::new(WORK_DIR).join("root")
}

/// Makes the containers that start from now on use this root file system, which they do not change.
///
/// # Errors
/// Fails if the directory does not exist.
pub fn use_root(dir: &Path) -> Result<()> {
    let dir = dir.canonicalize().with_context(|| dir.display().to_string())?;
    Ok(symlink(dir, root_link())?)
}

/// A running container. Dropping it kills all its processes.
pub struct Machine {
    node: usize,
    /// The supervisor process, which waits for PID 1.
    outer: Child,
    init: Pid,
}

impl Machine {
    /// Starts a node's container in the node's network namespace. Does not wait for it to boot.
    ///
    /// # Errors
    /// Returns an error if a namespace, a mount or systemd fails.
    pub fn start(node: usize) -> Result<Self> {
        fs::create_dir_all(cgroup_of(Pid::this(), node)?)?;
        let mut outer = Command::new(std::env::current_exe()?)
            .args(["machine", &node.to_string()])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut line = String::new();
        if let Some(stdout) = outer.stdout.take() {
            BufReader::new(stdout).read_line(&mut line)?;
        }
        let Ok(init) = line.trim().parse() else {
            let _ = outer.kill();
            bail!("the machine of node {} did not start: {}", node + 1, outer.wait()?);
        };
        Ok(Self { node, outer, init: Pid::from_raw(init) })
    }

    /// Whether it has shut down. After dropping it, [`start`](Self::start) boots it again.
    pub fn has_ended(&mut self) -> bool {
        matches!(self.outer.try_wait(), Ok(Some(_)))
    }

    /// Prints the command that opens a shell inside.
    pub fn print_shell_command(&self) {
        println!("n{}: nsenter -t {} -a", self.node + 1, self.init);
    }

    /// Returns the host path of a file inside the container.
    #[must_use]
    pub fn path(&self, inside: &str) -> PathBuf {
        PathBuf::from(format!("/proc/{}/root", self.init)).join(inside.trim_start_matches('/'))
    }

    /// Runs a program as root inside and returns its output.
    ///
    /// # Errors
    /// Returns the program's stderr if it fails.
    pub fn run(&self, program: &str, args: &[&str]) -> Result<String> {
        self.run_with(program, args, &[])
    }

    /// Like [`run`](Self::run), with additional environment variables.
    ///
    /// # Errors
    /// As [`run`](Self::run).
    pub fn run_with(&self, program: &str, args: &[&str], env: &[(&str, &str)]) -> Result<String> {
        let out = Command::new("timeout")
            .args([COMMAND_S, "nsenter", "-t", &self.init.to_string(), "-a", "--", program])
            .args(args)
            .env_clear()
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
            .env("HOME", "/root")
            .env("DEBIAN_FRONTEND", "noninteractive")
            .envs(env.iter().copied())
            .stdin(Stdio::null())
            .output()?;
        let stdout = String::from_utf8_lossy(&out.stdout);
        let stderr = String::from_utf8_lossy(&out.stderr);
        ensure!(
            out.status.success(),
            "on n{}, {program} {}: {}\n{stdout}{stderr}",
            self.node + 1,
            args.join(" "),
            out.status
        );
        Ok(stdout.into_owned())
    }

    /// A property of a unit.
    ///
    /// # Errors
    /// Fails if systemd does not respond.
    pub fn property(&self, unit: &str, name: &str) -> Result<String> {
        let value = self.run("systemctl", &["show", "--value", "-p", name, unit])?;
        Ok(value.trim().to_owned())
    }

    /// Saves the journal of `bngd` as the node's log file.
    ///
    /// # Errors
    /// Fails if the journal cannot be read.
    pub fn keep_journal(&self) -> Result<()> {
        let text = self.run(
            "journalctl",
            &["--no-pager", "-o", "short-iso-precise", "-u", "bngd", "-u", "tandem-*"],
        )?;
        let dir = Path::new(WORK_DIR).join(format!("n{}", self.node + 1));
        fs::create_dir_all(&dir)?;
        Ok(fs::write(dir.join("bngd.log"), text)?)
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // Killing PID 1 kills every process in its PID namespace.
        if !self.has_ended() {
            let _ = kill(self.init, Signal::SIGKILL);
        }
        let _ = self.outer.wait();
        if let Ok(cgroup) = cgroup_of(Pid::this(), self.node) {
            remove_cgroup(&cgroup);
        }
    }
}

/// Removes the control groups of labs that have ended.
pub fn clean() {
    let Ok(Some(root)) = cgroup_root() else { return };
    for entry in fs::read_dir(root).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let Some(rest) = name.strip_prefix(CGROUP) else { continue };
        let lab = rest.split('-').next().unwrap_or(rest);
        if !Path::new("/proc").join(lab).exists() {
            remove_cgroup(&entry.path());
        }
    }
}

/// Removes a cgroup and its children once their processes have exited.
fn remove_cgroup(dir: &Path) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|t| t.is_dir()) {
            remove_cgroup(&entry.path());
        }
    }
    for _ in 0..CGROUP_TRIES {
        match fs::remove_dir(dir) {
            Err(e) if e.raw_os_error() == Some(nix::libc::EBUSY) => {
                // A killed process leaves its cgroup with a short delay.
                let (_keep, never) = std::sync::mpsc::channel::<()>();
                let _ = never.recv_timeout(Duration::from_millis(50));
            }
            Ok(()) | Err(_) => return,
        }
    }
}

/// The supervisor, `lab machine N`: enters the node's network namespace, creates the other namespaces, prints the host
/// PID of init, and waits for it.
///
/// # Errors
/// Fails without root or on a kernel error.
pub fn outer(node: usize) -> Result<()> {
    fs::write(cgroup_of(Pid::parent(), node)?.join("cgroup.procs"), "0")?;
    netns::enter(&node_ns(node))?;
    unshare(
        CloneFlags::CLONE_NEWNS
            | CloneFlags::CLONE_NEWCGROUP
            | CloneFlags::CLONE_NEWPID
            | CloneFlags::CLONE_NEWIPC
            | CloneFlags::CLONE_NEWUTS,
    )?;
    let mut init = Command::new(std::env::current_exe()?)
        .args(["machine-init", &node.to_string()])
        .stdout(Stdio::null())
        .spawn()?;
    println!("{}", init.id());
    init.wait()?;
    Ok(())
}

/// PID 1, `lab machine-init N`: builds the root file system and executes systemd.
///
/// # Errors
/// Fails if a mount is rejected. Does not return on success.
pub fn init(node: usize) -> Result<()> {
    let base = Path::new(WORK_DIR).join(format!("n{}", node + 1)).join("machine");
    fs::create_dir_all(&base)?;
    let nothing: Option<&str> = None;
    mount(nothing, "/", nothing, MsFlags::MS_REC | MsFlags::MS_SLAVE, nothing)?;
    // The upper layer survives a reboot of the container.
    for dir in ["upper", "work", "root"] {
        fs::create_dir_all(base.join(dir))?;
    }
    let root = base.join("root");
    let lower = fs::read_link(root_link()).unwrap_or_else(|_| PathBuf::from("/"));
    let layers =
        format!("lowerdir={},upperdir={1}/upper,workdir={1}/work", lower.display(), base.display());
    mount_new("overlay", &root, &layers)?;
    mount_system_dirs(&root)?;
    fs::write(root.join("etc/hostname"), format!("n{}\n", node + 1))?;
    // Container images have this script, which keeps packages from starting and stopping their services.
    let policy = root.join("usr/sbin/policy-rc.d");
    if policy.exists() {
        fs::remove_file(policy)?;
    }
    for unit in MASKED {
        // After a reboot the link already exists in the upper layer.
        if let Err(error) = symlink("/dev/null", root.join("etc/systemd/system").join(unit))
            && error.kind() != std::io::ErrorKind::AlreadyExists
        {
            return Err(error.into());
        }
    }
    std::env::set_current_dir(&root)?;
    // pivot_root(".", ".") stacks the old root on the new one, where it can be detached.
    pivot_root(".", ".")?;
    umount2(".", MntFlags::MNT_DETACH)?;
    std::env::set_current_dir("/")?;
    let error = Command::new(SYSTEMD)
        .args(["--system", "--unit=basic.target", "--log-target=journal"])
        .env_clear()
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        // Makes systemd skip tasks that belong to the container's host.
        .env("container", "tandem-lab")
        .exec();
    Err(error).context(SYSTEMD)
}

/// Mounts the pseudo and temporary file systems. Sysctls other than `net` are read-only because they affect the whole
/// host.
fn mount_system_dirs(root: &Path) -> Result<()> {
    mount_new("proc", &root.join("proc"), "")?;
    let settings = root.join("proc/sys");
    bind(&settings, &settings)?;
    let network = root.join("proc/sys/net");
    bind(&network, &network)?;
    read_only(&settings)?;
    mount_new("sysfs", &root.join("sys"), "")?;
    bind(Path::new("/sys/fs/bpf"), &root.join("sys/fs/bpf"))?;
    mount_new("cgroup2", &root.join("sys/fs/cgroup"), "")?;
    read_only(&root.join("sys"))?;
    for (dir, mode) in [("run", "mode=755"), ("tmp", "mode=1777"), ("dev", "mode=755")] {
        mount_new("tmpfs", &root.join(dir), mode)?;
    }
    for device in DEVICES {
        let inside = root.join("dev").join(device);
        fs::write(&inside, "")?;
        bind(&Path::new("/dev").join(device), &inside)?;
    }
    // With Debian's permissions, which the host's node may lack.
    let tun = root.join("dev/net/tun");
    fs::create_dir(root.join("dev/net"))?;
    mknod(&tun, SFlag::S_IFCHR, Mode::empty(), makedev(10, 200))?;
    fs::set_permissions(tun, fs::Permissions::from_mode(0o666))?;
    // PrivateDevices= does not work without it.
    symlink("pts/ptmx", root.join("dev/ptmx"))?;
    Ok(())
}

fn mount_new(kind: &str, at: &Path, options: &str) -> Result<()> {
    let mounted = mount(Some(kind), at, Some(kind), MsFlags::empty(), Some(options));
    mounted.with_context(|| format!("cannot mount {kind} on {}", at.display()))
}

fn bind(from: &Path, to: &Path) -> Result<()> {
    let nothing: Option<&str> = None;
    let mounted = mount(Some(from), to, nothing, MsFlags::MS_BIND, nothing);
    mounted.with_context(|| format!("cannot bind {} to {}", from.display(), to.display()))
}

fn read_only(at: &Path) -> Result<()> {
    let nothing: Option<&str> = None;
    let flags = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY;
    let mounted = mount(nothing, at, nothing, flags, nothing);
    mounted.with_context(|| format!("cannot make {} read-only", at.display()))
}
