//! `bngd`: one node of a Tandem cluster.

// The futures from the daemon down to a Raft proposal are nested more deeply than the default allows.
#![recursion_limit = "256"]

use clap::builder::FalseyValueParser;
use clap::{CommandFactory as _, Parser, Subcommand};
use context::node_config::{Config, ConfigError};
use dataplane::DataplaneError;
use dataplane::host_record::Released;
use gateway::member::MemberError;
use management::monitoring::telemetry::{self, TelemetryError};
use management::system::build_info::BuildInfo;
use node::daemon::{Daemon, DaemonError};
use node::precheck::{self, interfaces::Interfaces};
use node::selftest::{self, SelftestArgs, SelftestError};
use raft_store::OpenError;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// A request makes hundreds of small allocations across several threads, for which the C library's allocator is slow.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// One node of a Tandem cluster: a distributed active/standby broadband network gateway.
#[derive(Parser)]
#[command(name = "bngd", version = build_info::version!(), after_help = EXAMPLES)]
struct Args {
    /// Configuration file of this node.
    #[arg(
        long,
        short,
        global = true,
        env = "BNGD_CONFIG",
        default_value = "/etc/tandem/bngd.toml"
    )]
    config: PathBuf,
    /// Log filter, such as `info` or `node=debug,info`.
    #[arg(long, global = true, env = "BNGD_LOG", default_value = "info")]
    log: String,
    /// Log as JSON, one object per line.
    #[arg(long, global = true, env = "BNGD_LOG_JSON", value_parser = FalseyValueParser::new())]
    log_json: bool,
    /// Send traces to this OpenTelemetry collector (OTLP over gRPC), such as http://192.0.2.9:4317.
    #[arg(long, global = true, env = "OTEL_EXPORTER_OTLP_ENDPOINT", value_name = "URL")]
    otlp: Option<String>,
    #[command(subcommand)]
    command: Option<Task>,
}

#[derive(Subcommand)]
enum Task {
    /// Run the daemon (the default).
    Run,
    /// Validate the configuration file and report errors with key and line number.
    CheckConfig,
    /// Run a single development node with simulated sessions; needs no root and forwards no packets.
    Dev(node::dev::DevCommand),
    /// Measure forwarding on this machine, estimate how many subscribers it can carry, and describe its NICs.
    ///
    /// Synthetic subscribers send packets through the real eBPF programs in private namespaces. NICs are only read, so
    /// this is safe beside a running daemon. It needs root, and keeps one CPU busy for less than a minute.
    Selftest(SelftestArgs),
    /// Give the host back: remove Tandem's programs, rules, routes, addresses and devices from the kernel.
    ///
    /// It also restores the sysctls and the ports' flags, MTU and offloads. The node's data stays, and the next start sets
    /// everything up again. It needs root, and the daemon must be stopped. Removing the package runs this.
    Release,
    /// Print another gateway that answers on an interface, or nothing. `bngctl setup` runs this.
    #[command(hide = true)]
    FindGateway {
        /// The interface, which must be up.
        interface: String,
    },
    /// Write the man pages (roff) to a directory.
    #[command(hide = true)]
    Man {
        /// Output directory; must exist.
        dir: PathBuf,
    },
}

const EXAMPLES: &str = "Examples:
  bngd --config /etc/tandem/bngd.toml
  bngd check-config --config ./bngd.toml
  bngd dev --sessions 20
  bngd selftest eth1 eth2

Exit codes:
  0   clean shutdown
  1   failure; a restart may help
  2   usage error
  65  the store belongs to another node or cluster
  77  missing capabilities for a data node or the selftest
  78  invalid configuration";

/// Exit codes for which a restart does not help; the systemd unit lists them too. The numbers follow sysexits.h.
const EXIT_USAGE: u8 = 2;
const EXIT_STORE_FOREIGN: u8 = 65;
const EXIT_NO_PERMISSION: u8 = 77;
const EXIT_CONFIG: u8 = 78;

fn main() -> ExitCode {
    let source_date_s = build_info::source_date_s!();
    BuildInfo { commit: build_info::commit!(), source_date_s }.install();
    if std::fs::read("/proc/self/comm").is_ok_and(|name| name == b"exe\n") {
        // `restart` executes `/proc/self/exe`, which renames the process. Tools such as `pgrep` look for `bngd`.
        let _ = std::fs::write("/proc/self/comm", "bngd");
    }
    match run(Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if matches!(error.downcast_ref(), Some(DaemonError::Restart(_))) => restart(),
        Err(error) => {
            eprintln!("bngd: {error:#}");
            exit_code(&error)
        }
    }
}

/// Re-executes the daemon with the same PID, arguments and environment, so the service manager sees no exit.
fn restart() -> ExitCode {
    let error =
        std::process::Command::new("/proc/self/exe").args(std::env::args_os().skip(1)).exec();
    eprintln!("bngd: cannot restart: {error}");
    ExitCode::FAILURE
}

/// Returns the exit code for an error. An error that a restart does not fix has its own code, so that systemd does not
/// restart the daemon.
fn exit_code(error: &anyhow::Error) -> ExitCode {
    if error.is::<ConfigError>() {
        return ExitCode::from(EXIT_CONFIG);
    }
    if error.is::<TelemetryError>() {
        return ExitCode::from(EXIT_USAGE);
    }
    match error.downcast_ref() {
        Some(SelftestError::NotRoot) => return ExitCode::from(EXIT_NO_PERMISSION),
        Some(SelftestError::NoInterface { .. }) => return ExitCode::from(EXIT_USAGE),
        Some(_) | None => {}
    }
    let daemon = error.downcast_ref::<DaemonError>();
    // The disk is too slow for the configured timer profile, which a restart does not fix.
    if let Some(DaemonError::Profile(_)) = daemon {
        return ExitCode::from(EXIT_CONFIG);
    }
    let Some(DaemonError::Member(member)) = daemon else { return ExitCode::FAILURE };
    match member {
        MemberError::Store(OpenError::Owner { .. }) => ExitCode::from(EXIT_STORE_FOREIGN),
        MemberError::Dataplane(DataplaneError::Privilege { .. }) => {
            ExitCode::from(EXIT_NO_PERMISSION)
        }
        MemberError::Socket { source, .. } if source.kind() == ErrorKind::PermissionDenied => {
            ExitCode::from(EXIT_NO_PERMISSION)
        }
        MemberError::Store(_)
        | MemberError::Dataplane(_)
        | MemberError::Lease { .. }
        | MemberError::Socket { .. } => ExitCode::FAILURE,
    }
}

/// Writes section 8 man pages for bngd and each of its subcommands.
fn man(dir: &Path) -> anyhow::Result<()> {
    let mut command = Args::command().disable_help_subcommand(true);
    command.build();
    let visible = command.get_subcommands().filter(|sub| !sub.is_hide_set());
    for page in visible.chain([&command]) {
        // The synopsis of `clap_mangen` lists the options without their values, so take that of `--help`.
        let usage = page.clone().render_usage().to_string();
        let page = page.clone().override_usage(usage.trim_start_matches("Usage: ").to_owned());
        clap_mangen::Man::new(page).section("8").generate_to(dir)?;
    }
    Ok(())
}

/// Runs the subcommand.
fn run(args: Args) -> anyhow::Result<()> {
    let mut telemetry = telemetry::Settings {
        filter: args.log,
        json: args.log_json,
        otlp: args.otlp,
        node: "dev".to_owned(),
    };
    match args.command.unwrap_or(Task::Run) {
        Task::CheckConfig => {
            let config = Config::load(&args.config)?;
            let interfaces = Interfaces::read();
            interfaces.check_access(&args.config, &config)?;
            interfaces.check_names(&args.config, &config)?;
            gateway::kernel::links::check(&args.config, &config)?;
            println!("{}: valid: {} node {:?}", args.config.display(), role(&config), config.name);
            for warning in precheck::warnings(&config) {
                println!("warning: {warning}");
            }
            Ok(())
        }
        Task::Run => {
            let config = Config::load(&args.config)?;
            Interfaces::read().check_access(&args.config, &config)?;
            telemetry.node.clone_from(&config.name);
            on_runtime(&telemetry, async move {
                for warning in precheck::warnings(&config) {
                    tracing::warn!("configuration warning: {warning}");
                }
                Ok(Daemon::prepare(config).await?.run().await?)
            })
        }
        Task::Selftest(test) => selftest::run(&test, &args.config),
        Task::Release => {
            let config = Config::load(&args.config)?;
            on_runtime(&telemetry, release(&config))
        }
        Task::FindGateway { interface } => on_runtime(&telemetry, async {
            if let Some(gateway) = node::other_gateway::find(&interface).await? {
                println!("{gateway}");
            }
            Ok(())
        }),
        Task::Man { dir } => man(&dir),
        Task::Dev(dev) => on_runtime(&telemetry, node::dev::run(dev)),
    }
}

/// Gives the host back.
async fn release(config: &Config) -> anyhow::Result<()> {
    // A running daemon would repair what this removes, after its subscribers have lost their service.
    let listener = std::net::TcpListener::bind(config.api_listen);
    if listener.is_err_and(|error| error.kind() == ErrorKind::AddrInUse) {
        anyhow::bail!("the daemon is running; stop it first with `systemctl stop bngd`");
    }
    match gateway::kernel::host_record::release(config).await? {
        Released::AsBefore => println!("The host's network settings are as before."),
        Released::WithoutRecord => println!(
            "Forwarding is off. An older release set up this host without a record, so reboot to restore its other sysctls, and the ports' MTU and offloads."
        ),
    }
    Ok(())
}

fn role(config: &Config) -> &'static str {
    match config.role {
        model::NodeRole::Data => "data",
        model::NodeRole::Witness => "witness",
    }
}

/// Sets up TLS, the async runtime and logging, and runs `main` to its end.
fn on_runtime(
    settings: &telemetry::Settings,
    main: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    raft_store::crypto_provider();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let guard = runtime.block_on(async { telemetry::init(settings) })?;
    let outcome = runtime.block_on(main);
    if let Err(error) = &outcome {
        tracing::error!("{error:#}");
    }
    drop(guard);
    // A thread blocked on a failed disk must not prevent the process from exiting.
    runtime.shutdown_background();
    outcome
}
