//! Hardware lab: the daemon on Debian's kernels in QEMU, with emulated NICs and several CPUs.
//!
//! ```text
//! sockets - [wire] - br-acc - | access NIC   guest   core NIC | - br-uplink - [wire] - br-core - sockets
//! tdm-sub                                                                                       tdm-core
//! ```
//!
//! The [`wire`] counts every frame that enters or leaves a node, and the [`ledger`] compares that with the node's drop
//! counters and its sessions' byte counters. Emulation is slow and its speed varies, so nothing here measures time.

mod cases;
mod flow;
mod forwarding;
mod ledger;
mod machine;
mod site;
mod tunnel;
mod wire;

use crate::access::checks::Checks;
use crate::lab::cluster::{self, sibling};
use crate::lab::topology::{self, Topology};
use crate::scenario::judge;
use crate::uml::{HOST, kernel};
use anyhow::{Context as _, Result, anyhow};
use cases::{Case, Release, Test};
use dataplane::boottime_now;
use ledger::Totals;
use serde_json::{Value, json};
use site::Site;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Timeout for anything that an emulated node does on a busy host.
const PATIENCE: Duration = Duration::from_secs(600);
/// Timeout for all kernel tests together.
const KERNEL_TESTS_WITHIN: Duration = Duration::from_secs(2 * 3600);
/// Parts of the names of the kernel tests that measure latency and throughput.
const MEASUREMENTS: [&str; 4] =
    ["loaded_latency::", "limit_comparison::", "scale::", "::long_run_"];
/// The compilers of Debian 12 and 13.
const COMPILERS: [&str; 2] = ["clang-14", "clang-19"];

/// Command-line options of the lab; `cargo xtask hardware` provides the files.
#[derive(Clone, Debug, clap::Args)]
pub struct HardwareArgs {
    /// Run only the cases whose name contains one of these words.
    only: Vec<String>,
    /// QEMU, version 8 or newer.
    #[arg(long)]
    qemu: PathBuf,
    /// Debian 12's kernel, and a second time its initramfs.
    #[arg(long)]
    bookworm: Vec<PathBuf>,
    /// Debian 13's kernel, and a second time its initramfs.
    #[arg(long)]
    trixie: Vec<PathBuf>,
    /// The binary of the data plane's kernel tests.
    #[arg(long)]
    tests: Option<PathBuf>,
    /// Run only the kernel tests whose name contains one of these space-separated words.
    #[arg(long, value_name = "WORDS", default_value = "")]
    test_filter: String,
    /// Directory with the eBPF objects of each compiler, such as `clang-19/tandem.bpf.o`.
    #[arg(long)]
    objects: Option<PathBuf>,
    /// The daemon; by default the one beside this program.
    #[arg(long)]
    bngd: Option<PathBuf>,
    /// Print only failures and a final line of JSON.
    #[arg(long)]
    json: bool,
}

impl HardwareArgs {
    /// Returns the kernel and the initramfs of a release.
    fn image(&self, release: Release) -> Result<&[PathBuf; 2]> {
        let files = match release {
            Release::Bookworm => &self.bookworm,
            Release::Trixie => &self.trixie,
        };
        files.first_chunk().with_context(|| format!("--{} is needed twice", release.codename()))
    }

    fn bngd(&self) -> Result<PathBuf> {
        let path = self.bngd.clone().map_or_else(|| sibling("bngd"), Ok)?;
        path.canonicalize().with_context(|| format!("there is no {}", path.display()))
    }
}

/// Prints the name of each case.
///
/// # Errors
/// Fails if the cases cannot be listed.
pub fn print_cases() -> Result<()> {
    for case in cases::select(&[])? {
        println!("{}", case.name());
    }
    Ok(())
}

/// Prints the flags that the selected cases need, one on each line.
///
/// # Errors
/// Fails if a word matches no case.
pub fn print_needs(only: &[String]) -> Result<()> {
    let mut needs = BTreeSet::new();
    for case in cases::select(only)? {
        needs.insert(case.machine.release.codename());
        needs.extend(match case.test {
            Test::Compilers => Some("objects"),
            Test::KernelTests => Some("tests"),
            Test::Forwarding(_) | Test::Failover(_) => None,
        });
    }
    needs.iter().for_each(|need| println!("{need}"));
    Ok(())
}

/// Runs the selected cases in private namespaces. Call before spawning threads.
///
/// # Errors
/// Fails if a case does, or the network cannot be built.
pub fn run(args: &HardwareArgs) -> Result<()> {
    let cases = cases::select(&args.only)?;
    topology::isolate()?;
    let topology = Topology::build_private()?;
    site::build_network(&topology)?;
    cluster::enter_ops()?;
    // With one thread, the wire receives a whole burst before it sends any of it.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(run_cases(args, &cases))
}

async fn run_cases(args: &HardwareArgs, cases: &[Case]) -> Result<()> {
    let (started, mut site, mut totals) = (boottime_now(), None, Totals::default());
    let (mut results, mut verdicts) = (Vec::<Value>::new(), Vec::new());
    for case in cases {
        eprintln!("==== {}", case.name());
        let (begun, mut checks) = (boottime_now(), Checks::new(args.json));
        if let Err(error) = run_case(args, case, &mut site, &mut checks, &mut totals).await {
            checks.note("run", "the case completed", Err(error));
        }
        // After a failure, the next case gets a new guest.
        if let Some(mut site) = site.take_if(|_| checks.failed() > 0) {
            site.keep_logs(&case.name()).await;
        }
        let mut result = checks.json(boottime_now().since(begun));
        let outcome = if checks.failed() == 0 { "passed" } else { "FAILED" };
        eprintln!("---- {outcome} in {} s: {}", result["seconds"], case.name());
        result["case"] = case.name().into();
        results.push(result);
        verdicts.push((case.name(), checks.judge().err().map(|error| error.to_string())));
    }
    let mut line = json!({
        "cases": cases.len(),
        "failed": verdicts.iter().filter(|(_, error)| error.is_some()).count(),
        "uncounted": totals.uncounted,
        "offered": totals.offered,
        "dropped": totals.dropped,
        "seconds": boottime_now().since(started).as_secs(),
    });
    if args.json {
        line["results"] = results.into();
    }
    println!("{line}");
    judge(&verdicts)
}

/// Runs a case on the guest of the previous one, if the machine is the same.
async fn run_case(
    args: &HardwareArgs,
    case: &Case,
    site: &mut Option<Site>,
    checks: &mut Checks,
    totals: &mut Totals,
) -> Result<()> {
    let site = match site.take().filter(|site| site.machine == case.machine) {
        Some(running) => site.insert(running),
        None => site.insert(Site::boot(args, case.machine).await?),
    };
    checks.note("guest", "it runs", Ok(site.guest.describe()));
    match &case.test {
        Test::Forwarding(ports) => forwarding::run(site, ports, checks, totals).await,
        Test::Failover(ports) => forwarding::fail_over(site, ports, checks, totals).await,
        Test::Compilers => {
            load_objects(site, args.objects.as_deref().context("--objects is needed")?, checks)
                .await
        }
        Test::KernelTests => {
            let tests = args.tests.as_deref().context("--tests is needed")?;
            run_kernel_tests(site, tests, &args.test_filter, checks).await
        }
    }
}

/// Runs the data plane's tests whose name contains one of the words of `filter`.
async fn run_kernel_tests(
    site: &mut Site,
    tests: &Path,
    filter: &str,
    checks: &mut Checks,
) -> Result<()> {
    let mut names = Vec::new();
    for name in kernel::list(tests, filter)? {
        if MEASUREMENTS.iter().any(|word| name.contains(word)) {
            checks.skip("kernel", &name, "emulation distorts what it measures");
        } else {
            names.push(name);
        }
    }
    // Without a name, libtest would run every test.
    if names.is_empty() {
        return Ok(());
    }
    site.guest.reset().await?;
    let script = kernel::command_line(tests, &format!("--exact {}", names.join(" ")))?;
    let show_progress = |line: &str| {
        if line.starts_with("running ") || line.starts_with("test ") {
            eprintln!("{line}");
        }
    };
    let (_, output) = site.guest.run_within(&script, KERNEL_TESTS_WITHIN, show_progress).await?;
    kernel::note_results(checks, &output);
    Ok(())
}

/// Checks that the verifier accepts every program as each compiler builds it.
async fn load_objects(site: &mut Site, objects: &Path, checks: &mut Checks) -> Result<()> {
    const LOG_LINES: usize = 12;
    let guest = &mut site.guest;
    guest.reset().await?;
    for compiler in COMPILERS {
        let name = format!("the programs load when built with {compiler}");
        let Ok(dir) = objects.join(compiler).canonicalize() else {
            checks.skip("verifier", &name, "it is not installed");
            continue;
        };
        let script = format!(
            "trap 'rm -rf /sys/fs/bpf/*' EXIT\n\
             for object in {HOST}{}/*.o; do\n\
             pins=/sys/fs/bpf/$(basename $object .bpf.o)\n\
             bpftool prog loadall $object $pins >/tmp/log 2>&1 || {{ tail -n {LOG_LINES} /tmp/log; exit 1; }}\n\
             ls $pins; done",
            dir.display()
        );
        let loaded = guest.run(&script).await.and_then(|listed| match listed.lines().count() {
            0 => Err(anyhow!("the object has no programs")),
            programs => Ok(format!("{programs} programs")),
        });
        checks.note("verifier", &name, loaded);
    }
    Ok(())
}
