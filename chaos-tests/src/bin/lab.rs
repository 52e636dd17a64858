//! The lab's program; `cargo xtask` builds and runs it.

use anyhow::{Result, anyhow};
use chaos_tests::lab::{machine, topology};
use chaos_tests::scenario::Lab;
use chaos_tests::{
    aaa, access, bench, chaos, console, demo, install, interrupted, policy, radius, storm, vm,
};
use clap::{Parser, Subcommand};
use nix::sys::signal::{SigSet, Signal};
use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::process::ExitCode;
use tokio::signal::unix::{SignalKind, signal};

/// Warnings of each daemon that a failed run shows, and characters of each.
const COMPLAINTS: usize = 4;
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
    /// Subscribers dial in, the owner dies, nobody redials.
    Demo(demo::DemoArgs),
    /// VLANs, NAT, shaping and real DHCP clients, across a takeover.
    Access(access::AccessArgs),
    /// The services beside `bngd`, as subscribers find them at their gateway, across a takeover.
    Companions(access::companions::CompanionsArgs),
    /// Several uplinks, BGP and IPsec, across a takeover.
    Core(access::companions::CompanionsArgs),
    /// Measure the gap of each fault.
    BenchFailover(bench::FailoverArgs),
    /// Measure reads and writes through the API, beside etcd.
    BenchApi(bench::api::ApiArgs),
    /// Measure how fast subscribers come up, beside Kea.
    BenchSetup(bench::setup::SetupArgs),
    /// Measure how soon a node that starts again can take over.
    BenchRestart(bench::restart::RestartArgs),
    /// Measure how soon pages of the console come, and what it costs when people watch them.
    BenchConsole(bench::console::ConsoleArgs),
    /// Measure what a packet costs, beside plain kernel routing.
    BenchForward(bench::forward::ForwardArgs),
    /// Seeded random faults, with everything checked.
    Chaos(chaos::ChaosArgs),
    /// Install the Debian package on three machines and run a cluster from it.
    Install(install::InstallArgs),
    /// Static subscribers, bindings, bans and rates on the wire, before and after a takeover.
    Policy(policy::PolicyArgs),
    /// A real FreeRADIUS that lets subscribers in, keeps their accounting and changes their sessions.
    Aaa(aaa::AaaArgs),
    /// A real FreeRADIUS with its users and accounting in the cluster, while nodes die and hang.
    Radius(radius::RadiusArgs),
    /// The console in a browser: people at work, a takeover, and every page.
    Console(console::ConsoleArgs),
    /// Debian's pppd with the kernel's PPPoE in a virtual machine, across a takeover.
    Vm(vm::VmArgs),
    /// Thousands of subscribers dial in one instant, twice.
    Storm(storm::StormArgs),
    /// Interrupt demos while they are built and while they run, and see that nothing of them stays.
    Interrupted(interrupted::InterruptedArgs),
    /// Remove what a lab left behind.
    Clean,
    /// Holds the machine of a node; part of `install`.
    #[command(hide = true)]
    Machine {
        /// The node, from 0.
        node: usize,
    },
    /// Process 1 of a machine; part of `install`.
    #[command(hide = true)]
    MachineInit {
        /// The node, from 0.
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
            ExitCode::FAILURE
        }
    }
}

fn run(task: Task) -> Result<()> {
    match task {
        Task::Clean => {
            let removed = topology::clean()?;
            machine::clean();
            // Absent is what is wanted.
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
        Task::Install(_)
        | Task::Radius(_)
        | Task::Aaa(_)
        | Task::Demo(_)
        | Task::Access(_)
        | Task::Companions(_)
        | Task::Core(_)
        | Task::BenchFailover(_)
        | Task::BenchApi(_)
        | Task::BenchSetup(_)
        | Task::BenchRestart(_)
        | Task::BenchConsole(_)
        | Task::Chaos(_)
        | Task::Policy(_)
        | Task::Console(_)
        | Task::Storm(_)
        | Task::Vm(_) => {}
    }
    rustls::crypto::ring::default_provider()
        .install_default()
        .map_err(|_| anyhow::anyhow!("a TLS provider is installed already"))?;
    // A signal waits until somebody listens: what is half built has to be removed, too.
    let signals = SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP]);
    signals.thread_block()?;
    let outcome = catch_unwind(AssertUnwindSafe(|| in_lab(task, signals)))
        .unwrap_or_else(|_| Err(anyhow!("the lab panicked; see above")));
    if matches!(outcome, Ok(true)) {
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

/// Builds the network and runs a task on it. Returns whether its nodes go on running.
fn in_lab(task: Task, signals: SigSet) -> Result<bool> {
    demo::prepare()?;
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        // As `nohup` asks for.
        let outlives_terminal = is_ignored(Signal::SIGHUP);
        let mut hangup = signal(SignalKind::hangup())?;
        signals.thread_unblock()?;
        let kept = tokio::select! {
            biased;
            _ = interrupt.recv() => Err(anyhow!("interrupted")),
            _ = terminate.recv() => Err(anyhow!("terminated")),
            _ = hangup.recv(), if !outlives_terminal => Err(anyhow!("the terminal is gone")),
            kept = work(task) => kept,
        };
        match kept? {
            Some(lab) => demo::keep(lab).await,
            None => Ok(false),
        }
    })
}

/// Whether whoever started this program has it ignore a signal.
fn is_ignored(signal: Signal) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask >> (signal as i32 - 1) & 1 == 1)
}

/// Runs a task; returns a lab that is to stay.
async fn work(task: Task) -> Result<Option<Lab>> {
    match task {
        Task::Demo(args) => return demo::run(args).await,
        Task::Access(args) => access::run(args).await,
        Task::Companions(args) => access::companions::run(args).await,
        Task::Core(args) => access::companions::core::run(args).await,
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
        Task::Storm(args) => storm::run(args).await,
        Task::Aaa(args) => aaa::run(args).await,
        Task::Clean
        | Task::Interrupted(_)
        | Task::BenchForward(_)
        | Task::Machine { .. }
        | Task::MachineInit { .. } => Ok(()),
    }?;
    Ok(None)
}

/// Copies the daemons' logs out of the lab's folder, so that a failure can be read, and shows what each complained of last.
fn keep_logs() {
    let to = logs_dir();
    let _ = std::fs::create_dir_all(&to);
    let Ok(nodes) = std::fs::read_dir(topology::WORK_DIR) else { return };
    for node in nodes.flatten() {
        let name = node.file_name().to_string_lossy().into_owned();
        let Ok(log) = std::fs::read(node.path().join("bngd.log")) else { continue };
        let text = String::from_utf8_lossy(&log);
        let is_complaint = |line: &&str| line.contains("WARN") || line.contains("ERROR");
        let mut last: Vec<&str> =
            text.lines().rev().filter(is_complaint).take(COMPLAINTS).collect();
        last.reverse();
        for line in last {
            say(&format!("{name}: {}", line.chars().take(LINE_MAX).collect::<String>()));
        }
        let _ = std::fs::write(to.join(format!("{name}.log")), log);
    }
    say(&format!("the daemons' logs are in {}", to.display()));
}

/// Where the logs of failed runs are.
fn logs_dir() -> PathBuf {
    std::env::temp_dir().join("tandem-lab-logs")
}

/// After Ctrl-C nobody may read this any more, and the lab has to be cleaned up all the same.
fn say(text: &str) {
    let _ = writeln!(std::io::stderr(), "lab: {text}");
}
