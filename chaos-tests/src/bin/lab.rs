//! The `lab` binary; `cargo xtask` builds and runs it.

use anyhow::{Result, anyhow, bail};
use chaos_tests::lab::outcome::{self, EXIT_NOT_JUDGED, Outcome};
use chaos_tests::lab::{machine, stalls, topology};
use chaos_tests::scenario::Lab;
use chaos_tests::{
    aaa, access, bench, chaos, console, demo, install, interrupted, n_plus_one, policy, radius,
    site, soak, storm, upgrade, vm,
};
use clap::{Parser, Subcommand};
use nix::sys::signal::{SigSet, Signal};
use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::process::ExitCode;
use tokio::signal::unix::{SignalKind, signal};

/// Number of warnings shown per daemon after a failed run, and their maximum length.
const WARNINGS_SHOWN: usize = 4;
const LINE_MAX: usize = 400;

/// Labs in network namespaces: demo, access networks, benchmark, chaos. Needs root.
#[derive(Parser)]
struct Args {
    /// Use a private /run and BPF file system, so that other labs can run at the same time.
    #[arg(long)]
    isolated: bool,
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Connect subscribers, kill the active node, and show that every session survives.
    Demo(demo::DemoArgs),
    /// Test VLANs, CGNAT, shaping and real DHCP clients across a failover.
    Access(access::AccessArgs),
    /// Test managed services (NTP, DNS, dynamic DNS, WireGuard, GeoIP) across a failover.
    Companions(access::services::ServicesArgs),
    /// Test the reverse proxy and the intrusion detection across a failover.
    Addons(access::services::ServicesArgs),
    /// Test flow export and operators' login by RADIUS.
    Noc(access::services::ServicesArgs),
    /// Test multi-WAN, BGP and IPsec across a failover.
    Core(access::services::ServicesArgs),
    /// Test plans, the walled garden, quotas and the assignment log with a billing system's attributes.
    Billing(access::services::ServicesArgs),
    /// Send packets through the imported configurations of RouterOS and accel-ppp.
    Import(access::services::ServicesArgs),
    /// Move subscribers from dnsmasq and l2tpns, a share at a time.
    Migrate(access::services::ServicesArgs),
    /// Measure the latency, loss and outages of impaired lines.
    Quality(access::services::ServicesArgs),
    /// Test a routed core with BIRD and FRR, with BGP and OSPF, and measure the outage of each fault.
    Routed(bench::routed::RoutedArgs),
    /// Test the L2TP network server with l2tpns and simulated LACs, and measure the outage of takeovers.
    L2tp(bench::lns::L2tpArgs),
    /// Overload nested shared limits with TCP and UDP, and measure utilisation and fairness across a takeover.
    Limits(bench::limits::LimitsArgs),
    /// Measure the traffic outage of each fault.
    BenchFailover(bench::FailoverArgs),
    /// Measure API reads and writes, compared with etcd.
    BenchApi(bench::api::ApiArgs),
    /// Measure the session setup rate, compared with Kea.
    BenchSetup(bench::setup::SetupArgs),
    /// Measure how soon a restarted node can take over.
    BenchRestart(bench::restart::RestartArgs),
    /// Measure web console page latency and the load of open pages.
    BenchConsole(bench::console::ConsoleArgs),
    /// Measure CPU time per packet, compared with plain kernel routing.
    BenchForward(bench::forward::ForwardArgs),
    /// Inject seeded random faults and check all invariants.
    Chaos(chaos::ChaosArgs),
    /// Install the Debian package on three machines and run a cluster from it.
    Install(install::InstallArgs),
    /// Test static subscribers, MAC bindings, bans and rate limits before and after a failover.
    Policy(policy::PolicyArgs),
    /// Test authentication, accounting and CoA against a real FreeRADIUS.
    Aaa(aaa::AaaArgs),
    /// Test FreeRADIUS with the cluster as its user and accounting backend, while nodes crash and hang.
    Radius(radius::RadiusArgs),
    /// Test the web console in a browser: operator tasks, a failover, and every page.
    Console(console::ConsoleArgs),
    /// Test Debian's pppd with kernel PPPoE in a virtual machine, across a failover.
    Vm(vm::VmArgs),
    /// Make set-up mistakes one at a time for `doctor` to find, and test port probes and a pair without a witness.
    Site(site::SiteArgs),
    /// Kill the active nodes of three data nodes with two groups in turn, and then two nodes.
    NPlusOne(n_plus_one::NPlusOneArgs),
    /// Run a healthy, busy site for a long time, and count false warnings, takeovers and losses.
    Soak(soak::SoakArgs),
    /// Connect thousands of subscribers at once, twice.
    Storm(storm::StormArgs),
    /// Upgrade a cluster from a former release and roll it back, with sessions, traffic and writes.
    Upgrade(upgrade::UpgradeArgs),
    /// Interrupt the demo at several stages and check that it cleans up.
    Interrupted(interrupted::InterruptedArgs),
    /// Remove what a lab left behind.
    Clean,
    /// Supervise a node's container; used by `install`.
    #[command(hide = true)]
    Machine {
        /// Zero-based node index.
        node: usize,
    },
    /// Run as PID 1 of a node's container; used by `install`.
    #[command(hide = true)]
    MachineInit {
        /// Zero-based node index.
        node: usize,
    },
}

fn main() -> ExitCode {
    let args = Args::parse();
    let isolated = if args.isolated { topology::isolate() } else { Ok(()) };
    match isolated.and_then(|()| run(args.task)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("lab: {error:#}");
            let command: Vec<String> = std::env::args().collect();
            eprintln!("to repeat only this lab, without a build: {}", command.join(" "));
            match outcome::of_run() {
                Outcome::NotJudged => ExitCode::from(EXIT_NOT_JUDGED),
                Outcome::Failed | Outcome::Passed => ExitCode::FAILURE,
            }
        }
    }
}

/// Runs a task. For one that needs the lab network, it also builds the network and removes it afterwards.
fn run(task: Task) -> Result<()> {
    match task {
        Task::Clean => {
            let removed = topology::clean()?;
            machine::clean();
            // The directory may not exist.
            let _ = std::fs::remove_dir_all(logs_dir());
            println!("removed {removed} namespaces");
            return Ok(());
        }
        Task::Interrupted(args) => {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            return runtime.block_on(interrupted::run(args));
        }
        Task::BenchForward(args) => return bench::forward::run(&args),
        Task::Machine { node } => return machine::outer(node),
        Task::MachineInit { node } => return machine::init(node),
        Task::Install(ref args) if install::skip(args)? => return Ok(()),
        Task::Radius(args) if radius::skip(args.json) => return Ok(()),
        Task::Aaa(args) if radius::skip(args.json) => return Ok(()),
        Task::Soak(args) if radius::skip(args.json) => return Ok(()),
        Task::Install(_)
        | Task::Radius(_)
        | Task::Aaa(_)
        | Task::Demo(_)
        | Task::Access(_)
        | Task::Companions(_)
        | Task::Addons(_)
        | Task::Noc(_)
        | Task::Core(_)
        | Task::Billing(_)
        | Task::Import(_)
        | Task::Migrate(_)
        | Task::Quality(_)
        | Task::Routed(_)
        | Task::L2tp(_)
        | Task::Limits(_)
        | Task::BenchFailover(_)
        | Task::BenchApi(_)
        | Task::BenchSetup(_)
        | Task::BenchRestart(_)
        | Task::BenchConsole(_)
        | Task::Chaos(_)
        | Task::Policy(_)
        | Task::Console(_)
        | Task::Site(_)
        | Task::NPlusOne(_)
        | Task::Soak(_)
        | Task::Storm(_)
        | Task::Upgrade(_)
        | Task::Vm(_) => {}
    }
    raft_store::crypto_provider();
    // Block signals until the handlers are installed, so that a half-built lab is cleaned up too.
    let signals = SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP]);
    signals.thread_block()?;
    let outcome = catch_unwind(AssertUnwindSafe(|| in_lab(task, signals)))
        .unwrap_or_else(|_| Err(anyhow!("the lab panicked; see above")));
    let is_left_running = matches!(outcome, Ok(true));
    if is_left_running {
        return Ok(());
    }
    if outcome.is_err() {
        keep_logs();
    }
    let cleaned = topology::clean();
    match (outcome, cleaned) {
        (Ok(_), cleaned) => cleaned.map(drop),
        (Err(error), Ok(_)) => Err(error),
        (Err(error), Err(cleaning)) => Err(error.context(format!("not cleaned up: {cleaning:#}"))),
    }
}

/// Builds the network and runs a task on it. Returns whether the nodes are left running.
fn in_lab(task: Task, signals: SigSet) -> Result<bool> {
    demo::prepare()?;
    stalls::monitor();
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        // `nohup` sets SIGHUP to be ignored.
        let outlives_terminal = is_ignored(Signal::SIGHUP);
        let mut hangup = signal(SignalKind::hangup())?;
        signals.thread_unblock()?;
        let kept = tokio::select! {
            biased;
            _ = interrupt.recv() => Err(anyhow!("interrupted")),
            _ = terminate.recv() => Err(anyhow!("terminated")),
            _ = hangup.recv(), if !outlives_terminal => Err(anyhow!("the terminal closed")),
            kept = work(task) => outcome::end_check(kept),
        };
        if let Err(error) = check_for_panics(&daemon_logs()) {
            // No stall of the host excuses a panic.
            outcome::note_violation();
            return Err(error);
        }
        match kept? {
            Some(lab) => demo::keep(lab).await,
            None => Ok(false),
        }
    })
}

/// Whether this process inherited `signal` as ignored.
fn is_ignored(signal: Signal) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let Some(mask) = status.lines().find_map(|line| line.strip_prefix("SigIgn:")) else {
        return false;
    };
    let Ok(mask) = u64::from_str_radix(mask.trim(), 16) else { return false };
    // The lowest bit stands for signal 1.
    let bit = signal as i32 - 1;
    (mask >> bit) & 1 == 1
}

/// Runs a task; returns the lab if it should keep running.
async fn work(task: Task) -> Result<Option<Lab>> {
    match task {
        Task::Demo(args) => return demo::run(args).await,
        Task::Access(args) => access::run(args).await,
        Task::Companions(args) => access::services::run(args).await,
        Task::Addons(args) => access::services::addons::run(args).await,
        Task::Noc(args) => access::services::noc::run(args).await,
        Task::Import(args) => access::services::billing::imported::run(args).await,
        Task::Migrate(args) => access::migrate::run(args).await,
        Task::Quality(args) => access::quality::run_scenario(args).await,
        Task::Billing(args) => access::services::billing::run(args).await,
        Task::Core(args) => access::services::core::run(args).await,
        Task::Routed(args) => bench::routed::run(args).await,
        Task::L2tp(args) => bench::lns::run(args).await,
        Task::Limits(args) => bench::limits::run(args).await,
        Task::BenchFailover(args) => bench::failover(args).await,
        Task::BenchApi(args) => bench::api::run(args).await,
        Task::BenchSetup(args) => bench::setup::run(args).await,
        Task::BenchRestart(args) => bench::restart::run(args).await,
        Task::BenchConsole(args) => bench::console::run(args).await,
        Task::Chaos(args) => chaos::run(args).await,
        Task::Install(args) => install::run(args).await,
        Task::Policy(args) => policy::run(args).await,
        Task::Console(args) => console::run(args).await,
        Task::Vm(args) => vm::run(args).await,
        Task::Radius(args) => radius::run(args).await,
        Task::Site(args) => site::run(args).await,
        Task::NPlusOne(args) => n_plus_one::run(args).await,
        Task::Soak(args) => soak::run(args).await,
        Task::Storm(args) => storm::run(args).await,
        Task::Upgrade(args) => upgrade::run(args).await,
        Task::Aaa(args) => aaa::run(args).await,
        Task::Clean
        | Task::Interrupted(_)
        | Task::BenchForward(_)
        | Task::Machine { .. }
        | Task::MachineInit { .. } => Ok(()),
    }?;
    Ok(None)
}

/// Returns each node's name and its daemon's log.
fn daemon_logs() -> Vec<(String, String)> {
    let nodes = std::fs::read_dir(topology::WORK_DIR).into_iter().flatten().flatten();
    let logs = nodes.filter_map(|node| {
        let log = std::fs::read(node.path().join("bngd.log")).ok()?;
        let name = node.file_name().to_string_lossy().into_owned();
        Some((name, String::from_utf8_lossy(&log).into_owned()))
    });
    logs.collect()
}

/// Fails if a daemon has panicked. It restarts most tasks, so no other check may notice.
fn check_for_panics(logs: &[(String, String)]) -> Result<()> {
    for (name, log) in logs {
        let mut lines = log.lines();
        if let Some(place) = lines.find(|line| line.contains("panicked at")) {
            bail!("{name}: {place} {}", lines.next().unwrap_or_default());
        }
    }
    Ok(())
}

/// Saves the daemon logs outside the lab directory and prints the last warnings of each.
fn keep_logs() {
    let logs = daemon_logs();
    if logs.is_empty() {
        return;
    }
    let to = logs_dir().join(std::process::id().to_string());
    let _ = std::fs::create_dir_all(&to);
    for (name, log) in logs {
        let is_warning = |line: &&str| line.contains("WARN") || line.contains("ERROR");
        let mut last: Vec<&str> =
            log.lines().rev().filter(is_warning).take(WARNINGS_SHOWN).collect();
        last.reverse();
        for line in last {
            print_note(&format!("{name}: {}", line.chars().take(LINE_MAX).collect::<String>()));
        }
        let _ = std::fs::write(to.join(format!("{name}.log")), log);
    }
    print_note(&format!("the daemons' logs are in {}", to.display()));
}

/// Directory for the logs of failed runs.
fn logs_dir() -> PathBuf {
    std::env::temp_dir().join("tandem-lab-logs")
}

/// Prints to stderr and ignores errors: after Ctrl-C the pipe may be closed, and cleanup must still run.
fn print_note(text: &str) {
    let _ = writeln!(std::io::stderr(), "lab: {text}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_in_any_log_fails_the_lab_with_its_place_and_message() {
        let quiet = ("n1".to_owned(), "INFO API listening\n".to_owned());
        let log = "INFO joined\nthread 'a' panicked at b.rs:1:2:\nno leader\nINFO recovered\n";
        let logs = [quiet, ("n2".to_owned(), log.to_owned())];
        check_for_panics(&logs[..1]).unwrap();
        let error = check_for_panics(&logs).unwrap_err().to_string();
        assert_eq!(error, "n2: thread 'a' panicked at b.rs:1:2: no leader");
    }
}
