//! Installation test: follows the install guide from the Debian package to the first failover, on three systemd
//! containers.

mod addons;
mod dhcp_server;
mod first_day;
mod host_kind;
mod host_management;
mod noc;
mod operator;
mod services;
mod vpn;

use crate::lab::cluster::{PASSWORD, eventually, user_name};
use crate::lab::machine::{self, Machine};
use crate::lab::outcome::end_check;
use crate::lab::subscribers::{Plan, Subscribers, mac_of};
use crate::scenario::DATA_NODES;
use anyhow::{Context as _, Result, ensure};
use api::types::ClusterStatus;
use dataplane::boottime_now;
use host_kind::HostKind;
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Timeout for booting and for each later step.
const TIMEOUT: Duration = Duration::from_secs(60);
const EXAMPLES: &str = "usr/share/doc/tandem/examples";
/// The group of the examples.
const GROUP: &str = "south";
const ADMIN_PASSWORD: &str = "password-of-the-lab";
/// Numbers of `linux/capability.h`: NET_BIND_SERVICE, NET_ADMIN, NET_RAW, PERFMON, BPF.
const CAPABILITIES: u64 = (1 << 10) | (1 << 12) | (1 << 13) | (1 << 38) | (1 << 39);
/// Drops the witness's capabilities, as the guide recommends, and shortens the watchdog for the whole test.
const WITNESS_DROP_IN: &str =
    "[Service]\nAmbientCapabilities=\nCapabilityBoundingSet=\nWatchdogSec=10\n";

/// A way from the package to a cluster.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Guide {
    /// `bngctl setup` on one server, which then grows to three.
    OneServer,
    /// `bngctl setup` on three nodes, with RADIUS and IPv6.
    ThreeNodes,
    /// The sample files, and then the operation of the hosts.
    ByHand,
    /// None: the machines get the package's file, and run until Ctrl-C.
    None,
}

/// Command-line options of the install test.
#[derive(Clone, Debug, clap::Args)]
pub struct InstallArgs {
    /// The package.
    #[arg(long)]
    pub deb: PathBuf,
    /// With `--guide one-server`: a former release's package, which the witness has at first. Default: a stand-in.
    #[arg(long)]
    pub former_deb: Option<PathBuf>,
    /// The way through the manual.
    #[arg(long, value_enum, default_value_t = Guide::ByHand)]
    pub guide: Guide,
    /// With `--guide one-server`: the kind of host.
    #[arg(long, value_enum, default_value_t = HostKind::TwoNics)]
    pub host: HostKind,
    /// The machines' root file system, as `cargo xtask test --all` makes it in `target/roots`. Default: this host's.
    #[arg(long, value_name = "DIR")]
    pub root: Option<PathBuf>,
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// Whether the test must be skipped on this host; prints the reason.
///
/// # Errors
/// Fails if `/proc` cannot be read.
pub fn skip(args: &InstallArgs) -> Result<bool> {
    let reason = machine::missing()?.or_else(|| args.host.missing(args.root.as_deref()));
    let Some(reason) = reason else { return Ok(false) };
    if args.json {
        println!("{}", json!({ "skipped": reason }));
    } else {
        println!("SKIPPED: {reason}");
    }
    Ok(true)
}

/// Three machines: two data nodes and the witness.
struct Site {
    machines: Vec<Machine>,
    quiet: bool,
}

/// Runs the test on the lab network.
///
/// # Errors
/// Fails if a step does not work as the guide describes.
pub async fn run(args: InstallArgs) -> Result<()> {
    // Remove cgroups left by a killed run.
    machine::clean();
    if let Some(root) = &args.root {
        machine::use_root(root)?;
    }
    let machines = (0..=DATA_NODES).map(Machine::start).collect::<Result<_>>()?;
    let mut site = Site { machines, quiet: args.json };
    let outcome = site.all(&args).await;
    if outcome.is_err() {
        for machine in &site.machines {
            if let Err(error) = machine.keep_journal() {
                eprintln!("lab: no journal: {error:#}");
            }
        }
    }
    let kept = outcome?;
    drop(site);
    if args.json {
        println!("{}", json!({ "machines": DATA_NODES + 1, "kept": kept }));
    }
    Ok(())
}

impl Site {
    async fn all(&mut self, args: &InstallArgs) -> Result<usize> {
        self.boot().await?;
        match args.guide {
            Guide::OneServer => self.one_server(args).await,
            Guide::ThreeNodes => self.three_nodes(&args.deb).await,
            Guide::ByHand => self.by_hand(args).await,
            Guide::None => self.keep(&args.deb).await,
        }
    }

    /// Leaves the machines to the user, and boots again those that shut down.
    async fn keep(&mut self, deb: &Path) -> Result<usize> {
        self.provide_package(deb)?;
        println!("The package is /root/tandem.deb. Enter the machines with:");
        self.machines.iter().for_each(Machine::print_shell_command);
        let mut polls = tokio::time::interval(Duration::from_secs(1));
        loop {
            polls.tick().await;
            if let Some(node) = self.machines.iter_mut().position(Machine::has_ended) {
                drop(self.machines.remove(node));
                self.machines.insert(node, Machine::start(node)?);
                self.machines[node].print_shell_command();
            }
        }
    }

    async fn by_hand(&mut self, args: &InstallArgs) -> Result<usize> {
        self.install(args)?;
        self.make_cluster().await?;
        self.check_confinement()?;
        // The pools of the example are behind NAT.
        let subscribers =
            Subscribers::start(Plan { private: 1, is_dhcp_private: true, ..Plan::light(1, 1) })?;
        self.serve(&subscribers).await?;
        let mark = subscribers.mark();
        self.fail_over(&subscribers).await?;
        self.crash(&subscribers).await?;
        self.upgrade()?;
        self.maintain(&subscribers).await?;
        self.host_management(&subscribers).await?;
        let kept = subscribers.kept(&mark);
        ensure!(kept.kept == kept.sessions, "{kept:?}");
        self.hang().await?;
        self.damaged_store().await?;
        self.removal().await?;
        self.purge()?;
        Ok(kept.kept)
    }

    /// Reports a step that has passed. A stall of the host during that step excuses no later failure.
    fn passed(&self, text: &str) {
        let _passed = end_check(Ok(()));
        self.show(text);
    }

    fn show(&self, text: &str) {
        if !self.quiet {
            println!("{text}");
        }
    }

    async fn boot(&self) -> Result<()> {
        for machine in &self.machines {
            eventually("systemd has booted", TIMEOUT, || async {
                // Ignore the exit code: it also reflects failed units inherited from the host.
                let state = machine.run("sh", &["-c", "systemctl is-system-running || true"])?;
                ensure!(["running", "degraded"].contains(&state.trim()), "state {state}");
                Ok(())
            })
            .await?;
        }
        self.passed("three machines are up");
        Ok(())
    }

    /// Step 1 of the guide: the package, and one file on each machine.
    fn install(&self, args: &InstallArgs) -> Result<()> {
        for (i, machine) in self.machines.iter().enumerate() {
            fs::copy(&args.deb, machine.path("root/tandem.deb"))
                .with_context(|| args.deb.display().to_string())?;
            dpkg_install(machine)?;
            let enabled = machine.run("sh", &["-c", "systemctl is-enabled bngd || true"])?;
            ensure!(enabled.trim() == "disabled", "installing enables the daemon: {enabled}");
            ensure!(machine.property("bngd", "ActiveState")? == "inactive", "daemon started");
            let example = match i {
                0 => "etc/tandem/bngd.toml".to_owned(),
                1 => format!("{EXAMPLES}/bng2.toml"),
                _ => format!("{EXAMPLES}/witness.toml"),
            };
            let text = fs::read_to_string(machine.path(&example)).context(example)?;
            let text = text.replace("\"eth1\"", "\"acc\"").replace("\"eth2\"", "\"core\"");
            // The other guides keep the default timers. With them, idle debug builds would take most of a CPU.
            let text = text.replace("profile = \"default\"", "profile = \"wan\"");
            fs::write(machine.path("etc/tandem/bngd.toml"), text)?;
            if i == DATA_NODES {
                let dir = machine.path("etc/systemd/system/bngd.service.d");
                fs::create_dir_all(&dir)?;
                fs::write(dir.join("witness.conf"), WITNESS_DROP_IN)?;
                machine.run("systemctl", &["daemon-reload"])?;
            }
            machine.run("bngd", &["check-config"])?;
            // Blocks until the daemon reports readiness.
            machine.run("systemctl", &["enable", "--now", "bngd"])?;
            machine.run("man", &["-w", "8", "bngd"])?;
            machine.run("man", &["-w", "bngctl-cluster-init"])?;
        }
        self.passed("the package is installed and the daemons are ready");
        Ok(())
    }

    /// Step 2: init on the first, join on the others.
    async fn make_cluster(&self) -> Result<()> {
        let [first, second, witness] = self.machines.as_slice() else {
            anyhow::bail!("a site is two data nodes and a witness")
        };
        let text = fs::read_to_string(first.path(&format!("{EXAMPLES}/cluster.toml")))?;
        let (user, password) = (user_name(0), PASSWORD);
        let text =
            format!("{text}\n[[subscribers]]\nusername = \"{user}\"\npassword = \"{password}\"\n");
        fs::write(first.path("root/cluster.toml"), text)?;
        let init = ["cluster", "init", "--config", "/root/cluster.toml"];
        let made = ctl(first, &[&init[..], &["--admin-password", ADMIN_PASSWORD]].concat())?;
        let fingerprint = field(&made, "/ca_fingerprint")?;
        let login = ["--fingerprint", &fingerprint, "login", "--username", "admin"];
        first.run_with("bngctl", &login, &[("BNGCTL_PASSWORD", ADMIN_PASSWORD)])?;
        ctl(first, &["subscriber", "set", &mac_of(1).to_string()])?;
        for (machine, name, role) in [(second, "bng2", "data"), (witness, "witness", "witness")] {
            let token = ctl(first, &["cluster", "token", "--name", name, "--role", role])?;
            ctl(machine, &["cluster", "join", &field(&token, "/token")?])?;
        }
        self.wait("all vote, the fence is open and the standby is programmed", |_| true).await?;
        self.passed(
            "the cluster is formed: all nodes vote, one is active, the standby is programmed",
        );
        Ok(())
    }

    /// Waits until the cluster is healthy and `more` holds.
    async fn wait(
        &self,
        what: &str,
        more: impl Fn(&ClusterStatus) -> bool,
    ) -> Result<ClusterStatus> {
        eventually(what, TIMEOUT, || async {
            let body = ctl(&self.machines[0], &["cluster", "status"])?;
            let status: ClusterStatus = serde_json::from_value(body.clone())?;
            let whole = status.nodes.len() == self.machines.len()
                && status.nodes.iter().all(|n| n.voter && n.reachable)
                && status.groups.iter().all(|g| {
                    g.fence == Some(model::Fence::Open) && g.nodes.iter().all(|n| n.eligible)
                });
            ensure!(whole && more(&status), "last status: {body}");
            Ok(status)
        })
        .await
    }

    /// Checks the unit's confinement: non-root, four capabilities (none on the witness), no new privileges, seccomp.
    fn check_confinement(&self) -> Result<()> {
        for (i, machine) in self.machines.iter().enumerate() {
            let pid = machine.property("bngd", "MainPID")?;
            let status = machine.run("cat", &[&format!("/proc/{pid}/status")])?;
            let value = |key: &str| {
                let line = status.lines().find_map(|l| l.strip_prefix(key)?.strip_prefix(':'));
                line.map(str::trim).with_context(|| format!("no {key} in {status}"))
            };
            let bngd = machine.run("id", &["-u", "bngd"])?;
            ensure!(value("Uid")?.split_whitespace().all(|u| u == bngd.trim()), "{status}");
            for set in ["CapEff", "CapPrm", "CapBnd"] {
                let has = u64::from_str_radix(value(set)?, 16)?;
                let wanted = if i == DATA_NODES { 0 } else { CAPABILITIES };
                ensure!(has == wanted, "{set} of n{} is {has:#x}, not {wanted:#x}", i + 1);
            }
            ensure!(value("NoNewPrivs")? == "1" && value("Seccomp")? == "2", "{status}");
            let mode = machine.run("stat", &["-c", "%U %a", "/var/lib/bngd"])?;
            ensure!(mode.trim() == "bngd 700", "/var/lib/bngd is {mode}");
        }
        self.check_priority()?;
        self.check_tracepoints()?;
        self.passed("the daemons run unprivileged and confined by their unit");
        Ok(())
    }

    /// Checks that the unit lets the daemon attach the programs that count the kernel's drops.
    fn check_tracepoints(&self) -> Result<()> {
        if !std::path::Path::new("/sys/kernel/btf/vmlinux").exists() {
            println!("SKIPPED: the tracepoint programs under the unit: this kernel has no BTF");
            return Ok(());
        }
        let first = &self.machines[0];
        let script = "cat /proc/$1/fdinfo/* | grep link_type || true";
        let links = first.run("sh", &["-c", script, "sh", &first.property("bngd", "MainPID")?])?;
        ensure!(links.contains("trac"), "the daemon has no link to a tracepoint: {links}");
        Ok(())
    }

    /// Checks that the lease thread runs real-time, if systemd could raise the limit.
    fn check_priority(&self) -> Result<()> {
        let first = &self.machines[0];
        let pid = first.property("bngd", "MainPID")?;
        let limits = first.run("cat", &[&format!("/proc/{pid}/limits")])?;
        let limit = limits.lines().find_map(|l| l.strip_prefix("Max realtime priority"));
        if limit.is_none_or(|l| l.split_whitespace().next() == Some("0")) {
            println!(
                "SKIPPED: real-time scheduling of the lease thread: this machine does not let systemd raise the limit"
            );
            return Ok(());
        }
        let script = "for t in /proc/$1/task/*; do [ \"$(cat $t/comm)\" != lease ] || chrt -p ${t##*/}; done";
        let policy = first.run("sh", &["-c", script, "sh", &pid])?;
        ensure!(policy.contains("SCHED_FIFO"), "the lease thread is not real-time: {policy}");
        Ok(())
    }

    async fn serve(&self, subscribers: &Subscribers) -> Result<()> {
        subscribers.connect_all();
        eventually("a PPPoE and a DHCP subscriber are up", TIMEOUT, || async {
            subscribers.check()?;
            ensure!(subscribers.up() == (1, 1), "{:?} are up", subscribers.up());
            Ok(())
        })
        .await?;
        subscribers.probe(true);
        flowing(subscribers).await?;
        self.passed("a PPPoE and a DHCP subscriber are up, with traffic both ways");
        Ok(())
    }

    /// Moves the group to a node, unless it is there.
    async fn make_active(&self, node: &str) -> Result<()> {
        eventually("the group moves", TIMEOUT, || async {
            if ctl(&self.machines[0], &["cluster", "status"])?["groups"][0]["owner"] != node {
                ctl(&self.machines[0], &["group", "failover", GROUP, "--to", node, "--wait"])?;
            }
            Ok(())
        })
        .await
    }

    /// Step 3: the first planned failover.
    async fn fail_over(&self, subscribers: &Subscribers) -> Result<()> {
        self.wait("the standby is ready", |_| true).await?;
        ctl(&self.machines[0], &["group", "failover", GROUP, "--to", "bng2", "--wait"])?;
        flowing(subscribers).await?;
        self.passed("planned failover to bng2; traffic continues");
        Ok(())
    }

    /// Kills the active node: the standby takes over, and systemd restarts the daemon as standby.
    async fn crash(&self, subscribers: &Subscribers) -> Result<()> {
        let victim = &self.machines[1];
        victim.run("systemctl", &["kill", "--signal=KILL", "bngd"])?;
        let owner = |s: &ClusterStatus| s.groups.iter().all(|g| g.owner.as_deref() == Some("bng1"));
        self.wait("bng1 owns the group and bng2 is a standby again", owner).await?;
        flowing(subscribers).await?;
        let restarts = victim.property("bngd", "NRestarts")?;
        ensure!(restarts == "1", "bng2 was restarted {restarts} times");
        self.passed("the active node was killed: the standby took over, and systemd restarted the daemon as standby");
        Ok(())
    }

    /// Checks that reinstalling the package neither restarts the daemon nor changes its configuration.
    fn upgrade(&self) -> Result<()> {
        let owner = &self.machines[0];
        let before = owner.property("bngd", "MainPID")?;
        let config = fs::read(owner.path("etc/tandem/bngd.toml"))?;
        let output = dpkg_install(owner)?;
        ensure!(owner.property("bngd", "MainPID")? == before, "the upgrade restarted the daemon");
        ensure!(fs::read(owner.path("etc/tandem/bngd.toml"))? == config, "the file was replaced");
        ensure!(output.contains("then restart it"), "no restart notice: {output}");
        self.passed("an upgrade leaves the running daemon and the configuration alone");
        Ok(())
    }

    /// Drains the active node and restarts it, as in an upgrade.
    async fn maintain(&self, subscribers: &Subscribers) -> Result<()> {
        let (owner, name) = (&self.machines[0], "bng1");
        ctl(owner, &["node", "drain", name])?;
        owner.run("systemctl", &["restart", "bngd"])?;
        let moved = |s: &ClusterStatus| s.groups.iter().all(|g| g.owner.as_deref() == Some("bng2"));
        eventually("maintenance ends", TIMEOUT, || async {
            ctl(owner, &["node", "undrain", name]).map(drop)
        })
        .await?;
        self.wait("bng2 owns the group and bng1 is a standby again", moved).await?;
        flowing(subscribers).await?;
        self.passed(
            "the active node was drained and restarted; traffic continued on the other node",
        );
        Ok(())
    }

    /// Checks that the watchdog restarts a hung daemon and has left the healthy one alone.
    async fn hang(&self) -> Result<()> {
        let witness = &self.machines[DATA_NODES];
        let restarts = witness.property("bngd", "NRestarts")?;
        ensure!(restarts == "0", "the witness was restarted {restarts} times");
        witness.run("systemctl", &["kill", "--signal=STOP", "bngd"])?;
        eventually("the watchdog restarts the daemon", TIMEOUT, || async {
            let restarts = witness.property("bngd", "NRestarts")?;
            ensure!(restarts == "1", "restarted {restarts} times");
            Ok(())
        })
        .await?;
        self.wait("the witness votes again", |_| true).await?;
        self.passed("the watchdog restarted a hung daemon");
        Ok(())
    }

    /// Checks that `node rejoin` recovers a node with a damaged store.
    async fn damaged_store(&self) -> Result<()> {
        let witness = &self.machines[DATA_NODES];
        witness.run("systemctl", &["stop", "bngd"])?;
        ensure!(witness.property("bngd", "Result")? == "success", "unclean daemon shutdown");
        witness.run("rm", &["-r", "/var/lib/bngd/raft/log"])?;
        witness.run("systemctl", &["start", "bngd"])?;
        eventually("the node rejoins with a new ID", TIMEOUT, || async {
            ctl(witness, &["node", "rejoin"]).map(drop)
        })
        .await?;
        self.wait("the witness votes again", |_| true).await?;
        self.passed("a node with a damaged store rejoined the cluster");
        Ok(())
    }

    fn purge(&self) -> Result<()> {
        let witness = &self.machines[DATA_NODES];
        witness.run("dpkg", &["--no-triggers", "--purge", "tandem"])?;
        for gone in
            ["usr/sbin/bngd", "etc/tandem", "var/lib/bngd", "usr/lib/systemd/system/bngd.service"]
        {
            ensure!(!witness.path(gone).exists(), "{gone} is left after a purge");
        }
        self.passed("purging leaves nothing behind");
        Ok(())
    }
}

/// Skips triggers: rebuilding the man page index takes longer than everything else.
fn dpkg_install(machine: &Machine) -> Result<String> {
    machine.run("dpkg", &["--no-triggers", "--install", "/root/tandem.deb"])
}

/// Runs a script, and returns both of its outputs.
fn shell(machine: &Machine, script: &str) -> Result<String> {
    machine.run("sh", &["-ec", &format!("exec 2>&1; {script}")])
}

/// Runs `bngctl --json` and returns the `data` of the response.
fn ctl(machine: &Machine, args: &[&str]) -> Result<Value> {
    let out = machine.run("bngctl", &[&["--json"], args].concat())?;
    let body: Value = serde_json::from_str(&out)?;
    body.get("data").cloned().with_context(|| format!("bngctl {}: {out}", args.join(" ")))
}

fn field(body: &Value, pointer: &str) -> Result<String> {
    let text = body.pointer(pointer).and_then(Value::as_str);
    text.map(str::to_owned).with_context(|| format!("no {pointer} in {body}"))
}

/// Waits until both subscribers carry traffic in both directions.
async fn flowing(subscribers: &Subscribers) -> Result<()> {
    let since = boottime_now();
    eventually("traffic flows both ways", TIMEOUT, || async {
        ensure!(subscribers.all_flowing(since), "not yet");
        Ok(())
    })
    .await
}
