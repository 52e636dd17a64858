//! The tasks that build the programs and start the lab.

use crate::console;
use crate::debian::{self, Set};
use crate::host::{self, Chatter};
use anyhow::{Context as _, Result, bail};
use serde_json::Value;
use std::ffi::OsStr;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

/// Flags of `demo`.
#[derive(clap::Args)]
pub(crate) struct Demo {
    /// Leave the lab up and print commands to try.
    #[arg(long)]
    keep: bool,
    /// One line of JSON on standard output, everything else on standard error.
    #[arg(long)]
    json: bool,
    /// PPPoE subscribers.
    #[arg(long, value_name = "N", default_value_t = 100)]
    pppoe: u32,
    /// DHCP subscribers.
    #[arg(long, value_name = "N", default_value_t = 100)]
    dhcp: u32,
    /// Optimized programs; takes longer to build.
    #[arg(long)]
    release: bool,
}

impl Demo {
    /// Runs the task.
    ///
    /// # Errors
    /// When packages, the build or the lab fail.
    pub(crate) fn run(&self) -> Result<ExitCode> {
        need_root()?;
        let profile = Profile::of(self.release);
        let lab = build(&[debian::BUILD, debian::LAB], profile, Chatter::of(self.json))?;
        let mut command = host::command(lab);
        command.arg("demo").args([
            "--pppoe",
            &self.pppoe.to_string(),
            "--dhcp",
            &self.dhcp.to_string(),
        ]);
        if self.keep {
            command.arg("--keep");
        }
        start(command, self.json)
    }
}

/// What can be done with a lab.
#[derive(clap::Subcommand)]
pub(crate) enum LabTask {
    /// VLANs, NAT, shaping, BGP and DHCP clients that are not ours, before and after a takeover.
    Access {
        /// One line of JSON on standard output, everything else on standard error.
        #[arg(long)]
        json: bool,
    },
    /// The services beside `bngd`, as subscribers find them at their gateway, before and after a takeover.
    #[command(visible_alias = "services")]
    Companions {
        /// One line of JSON on standard output, everything else on standard error.
        #[arg(long)]
        json: bool,
    },
    /// Several uplinks, BGP and IPsec, before and after a takeover.
    Core {
        /// One line of JSON on standard output, everything else on standard error.
        #[arg(long)]
        json: bool,
    },
    /// Static subscribers, bans and firewall rules on the wire, before and after a takeover.
    Policy {
        /// One line of JSON on standard output, everything else on standard error.
        #[arg(long)]
        json: bool,
    },
    /// A real FreeRADIUS with its users and accounting in the cluster, while nodes die and hang.
    Radius {
        /// One line of JSON on standard output, everything else on standard error.
        #[arg(long)]
        json: bool,
    },
    /// Thousands of subscribers dial in one instant; then all lose power at once and dial anew.
    Storm {
        /// One line of JSON on standard output, everything else on standard error.
        #[arg(long)]
        json: bool,
        /// PPPoE subscribers.
        #[arg(long, value_name = "N", default_value_t = 5000)]
        clients: u32,
        /// Optimized programs; takes longer to build.
        #[arg(long)]
        release: bool,
    },
    /// A real FreeRADIUS that lets subscribers in, keeps their accounting and changes their sessions.
    Aaa {
        /// One line of JSON on standard output, everything else on standard error.
        #[arg(long)]
        json: bool,
    },
    /// The console in Chromium: what people do there, a takeover, and every page read by a checker of accessibility.
    Console {
        /// One line of JSON on standard output, everything else on standard error.
        #[arg(long)]
        json: bool,
    },
    /// Remove what a lab left behind: processes, namespaces, pinned BPF objects, files.
    Clean,
}

impl LabTask {
    /// Runs the task.
    ///
    /// # Errors
    /// When packages, the build or the lab fail.
    pub(crate) fn run(&self) -> Result<ExitCode> {
        need_root()?;
        match self {
            Self::Access { json } => {
                scenario(&["access"], &[debian::CLIENTS, debian::ROUTING], *json)
            }
            Self::Companions { json } => {
                scenario(&["companions"], &[debian::CLIENTS, debian::COMPANIONS], *json)
            }
            Self::Core { json } => {
                scenario(&["core"], &[debian::CLIENTS, debian::COMPANIONS], *json)
            }
            Self::Policy { json } => scenario(&["policy"], &[], *json),
            Self::Radius { json } => scenario(&["radius"], &[debian::RADIUS], *json),
            Self::Storm { json, clients, release } => {
                let sets = [debian::BUILD, debian::LAB];
                let lab = build(&sets, Profile::of(*release), Chatter::of(*json))?;
                let mut command = host::command(lab);
                command.args(["storm", "--clients", &clients.to_string()]);
                start(command, *json)
            }
            Self::Aaa { json } => scenario(&["aaa", "--long"], &[debian::RADIUS], *json),
            Self::Console { json } => {
                let arguments = console::arguments(Chatter::of(*json))?;
                scenario(&arguments, &[debian::BROWSER], *json)
            }
            Self::Clean => {
                let lab = build(&[debian::BUILD, debian::LAB], Profile::Debug, Chatter::Stdout)?;
                let mut command = host::command(lab);
                command.arg("clean");
                start(command, false)
            }
        }
    }
}

/// Builds the lab and runs one of its scenarios, which needs `packages` besides.
fn scenario(arguments: &[impl AsRef<OsStr>], packages: &[Set], json: bool) -> Result<ExitCode> {
    let sets = [&[debian::BUILD, debian::LAB][..], packages].concat();
    let mut command = host::command(build(&sets, Profile::Debug, Chatter::of(json))?);
    command.args(arguments);
    start(command, json)
}

/// What can be measured.
#[derive(clap::Subcommand)]
pub(crate) enum Bench {
    /// The gap on the wire for each fault, beside keepalived's in the same run.
    Failover {
        /// Flags of the benchmark: --sessions, --then, --connections, --public, --runs, --faults, --json.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<String>,
    },
    /// Reads and writes per second through the API, beside etcd in the same run.
    Api {
        /// Flags of the benchmark: --sessions, --callers, --rounds, --seconds, --listed, --json.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<String>,
    },
    /// PPPoE logins and DHCP exchanges per second, beside Kea in the same run.
    Setup {
        /// Flags of the benchmark: --pppoe, --dialling, --offered, --seconds, --rounds, --json.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<String>,
    },
    /// What a packet costs, beside plain kernel routing and NAT of nftables in the same run.
    Forward {
        /// Flags of the benchmark: --rounds, --packets, --subscribers, --json.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<String>,
    },
    /// How soon a node that starts again can take over, by entries in the log.
    Restart {
        /// Flags of the benchmark: --sessions, --entries, --runs, --json.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<String>,
    },
    /// How soon pages of the console come, and what it costs a node when people watch it.
    Console {
        /// Flags of the benchmark: --sessions, --listed, --watchers, --rounds, --json.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<String>,
    },
}

impl Bench {
    /// Runs the task.
    ///
    /// # Errors
    /// When packages, the build or the lab fail.
    pub(crate) fn run(&self) -> Result<ExitCode> {
        let (task, flags, yardstick) = match self {
            Self::Failover { flags } => ("bench-failover", flags, Some(debian::BENCH)),
            Self::Api { flags } => ("bench-api", flags, Some(debian::ETCD)),
            Self::Setup { flags } => ("bench-setup", flags, Some(debian::KEA)),
            Self::Forward { flags } => ("bench-forward", flags, None),
            Self::Restart { flags } => ("bench-restart", flags, None),
            Self::Console { flags } => ("bench-console", flags, None),
        };
        need_root()?;
        let json = flags.iter().any(|f| f == "--json");
        let sets: Vec<Set> = [debian::BUILD, debian::LAB].into_iter().chain(yardstick).collect();
        let lab = build(&sets, Profile::Release, Chatter::of(json))?;
        let mut command = host::command(lab);
        command.arg(task).args(flags.iter().filter(|f| *f != "--json"));
        start(command, json)
    }
}

/// Flags of `chaos`.
#[derive(clap::Args)]
pub(crate) struct Chaos {
    /// How long to go on.
    #[arg(long, value_name = "M", default_value_t = 3)]
    minutes: u64,
    /// Replays the choices of an earlier run, which printed it.
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// Only these faults, separated by commas; docs/internals/lab.md lists them.
    #[arg(long, value_name = "F")]
    faults: Option<String>,
    /// One line of JSON on standard output, everything else on standard error.
    #[arg(long)]
    json: bool,
    /// Optimized programs; takes longer to build.
    #[arg(long)]
    release: bool,
}

impl Chaos {
    /// Runs the task.
    ///
    /// # Errors
    /// When packages, the build or the lab fail.
    pub(crate) fn run(&self) -> Result<ExitCode> {
        need_root()?;
        let profile = Profile::of(self.release);
        let sets = [debian::BUILD, debian::LAB, debian::CHAOS];
        let lab = build(&sets, profile, Chatter::of(self.json))?;
        let mut command = host::command(lab);
        command.args(["chaos", "--minutes", &self.minutes.to_string()]);
        if let Some(seed) = self.seed {
            command.args(["--seed", &seed.to_string()]);
        }
        if let Some(faults) = &self.faults {
            command.args(["--faults", faults]);
        }
        start(command, self.json)
    }
}

/// Which build of the programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Profile {
    /// For tests and demos.
    Debug,
    /// For measurements.
    Release,
}

impl Profile {
    fn of(release: bool) -> Self {
        if release { Self::Release } else { Self::Debug }
    }

    fn folder(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Release => "release",
        }
    }
}

/// Fails without root's rights.
///
/// # Errors
/// With the reason why the lab needs them.
pub(crate) fn need_root() -> Result<()> {
    if !host::is_root() {
        bail!("the lab makes network namespaces and loads BPF programs: run this as root");
    }
    Ok(())
}

/// Installs `sets`, builds `bngd`, `bngctl` and `lab`, and returns the path of `lab`.
///
/// # Errors
/// When a package or the build fails.
pub(crate) fn build(sets: &[Set], profile: Profile, chatter: Chatter) -> Result<PathBuf> {
    debian::ensure(sets, chatter)?;
    compile(profile, chatter, &[])?;
    binary(profile)
}

/// Builds `bngd`, `bngctl` and `lab`. What `about` says of the source stands in the environment.
///
/// # Errors
/// When the build fails.
pub(crate) fn compile(profile: Profile, chatter: Chatter, about: &[(&str, &str)]) -> Result<()> {
    let mut cargo = host::cargo();
    cargo.envs(about.iter().copied());
    cargo.args(["build", "--locked", "--bins"]);
    match profile {
        // Selecting an example enables the features of dev-dependencies, so this shares its artifacts with the tests.
        Profile::Debug => cargo.args(["--workspace", "--example", "openapi"]),
        Profile::Release => {
            cargo.args(["--release", "-p", "node", "-p", "cli", "-p", "chaos-tests"])
        }
    };
    host::check(&mut cargo, chatter)
}

/// The path of the built `lab`.
///
/// # Errors
/// When cargo does not tell where it builds.
pub(crate) fn binary(profile: Profile) -> Result<PathBuf> {
    Ok(host::target_dir()?.join(profile.folder()).join("lab"))
}

/// Runs the lab. With `json`, only its line of JSON reaches standard output, at the very end.
///
/// # Errors
/// When it cannot be run.
pub(crate) fn start(mut command: Command, json: bool) -> Result<ExitCode> {
    if !json {
        // The lab takes the place of this process, so that Ctrl-C finds it and it cleans up in peace.
        let error = command.exec();
        return Err(error).with_context(|| format!("cannot run {}", host::shown(&command)));
    }
    command.arg("--json");
    let mut last = LastObject::default();
    let succeeded = host::lines(&mut command, |line| last.line(line, |text| eprintln!("{text}")))?;
    if let Some(line) = last.0 {
        println!("{line}");
    }
    Ok(if succeeded { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The last line of JSON that a program printed.
#[derive(Default)]
pub(crate) struct LastObject(pub(crate) Option<String>);

impl LastObject {
    /// Keeps a line that is a JSON object; gives every other one, and a kept one that another
    /// replaces, to `pass`.
    pub(crate) fn line(&mut self, line: &str, mut pass: impl FnMut(&str)) {
        let is_object = line.starts_with('{')
            && serde_json::from_str::<Value>(line).is_ok_and(|value| value.is_object());
        if !is_object {
            pass(line);
        } else if let Some(earlier) = self.0.replace(line.to_owned()) {
            pass(&earlier);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;

    #[test]
    fn only_the_last_json_object_is_kept() {
        let passed = RefCell::new(Vec::new());
        let mut last = LastObject::default();
        for line in ["hello", "{\"a\":1}", "{\"a\":2}", "{not json", "bye"] {
            last.line(line, |text| passed.borrow_mut().push(text.to_owned()));
        }
        assert_eq!(last.0.as_deref(), Some("{\"a\":2}"));
        assert_eq!(passed.into_inner(), ["hello", "{\"a\":1}", "{not json", "bye"]);
    }
}
