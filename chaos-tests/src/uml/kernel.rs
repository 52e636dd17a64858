//! Runs the data plane's kernel tests in a guest, to cover a second kernel.

use super::{HOST, Machine};
use crate::access::checks::Checks;
use crate::lab::cluster::eventually;
use anyhow::{Result, anyhow, ensure};
use dataplane::boottime_now;
use nix::sched::{CpuSet, sched_getcpu, sched_setaffinity};
use nix::unistd::Pid;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Timeout for all tests together.
const WITHIN: Duration = Duration::from_secs(1800);
const MEMORY_MIB: u32 = 1024;
/// Lines of a failed test that are shown.
const LINES: usize = 12;

/// Command-line options of the kernel tests.
#[derive(Clone, Debug, clap::Args)]
pub struct KernelArgs {
    /// The test binary built by cargo.
    #[arg(long)]
    pub tests: PathBuf,
    /// Load the eBPF objects in this directory instead of those in the test binary.
    #[arg(long, value_name = "DIR")]
    pub ebpf: Option<PathBuf>,
    /// Only tests with this in their name.
    pub filter: Option<String>,
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// Runs the test binary in a guest and reports the results.
///
/// # Errors
/// Returns an error if a test fails or the guest does not finish.
pub async fn run(args: &KernelArgs) -> Result<()> {
    let started = boottime_now();
    pin_to_current_cpu()?;
    let dir = PathBuf::from(format!("/var/tmp/tandem-kernel-{}", std::process::id()));
    std::fs::create_dir_all(&dir)?;
    let output = in_guest(&dir, args).await;
    std::fs::remove_dir_all(&dir)?;
    let mut checks = Checks::new(args.json);
    note_results(&mut checks, &output?);
    let took = boottime_now().since(started);
    if args.json {
        println!("{}", checks.json(took))
    } else {
        println!("\n{checks}, {} s", took.as_secs())
    }
    ensure!(checks.failed() == 0, "{} tests failed", checks.failed());
    Ok(())
}

/// Records the result of each test in the output of libtest, and whether the output is complete.
pub(crate) fn note_results(checks: &mut Checks, output: &str) {
    for (name, outcome) in outcomes(output) {
        match outcome {
            Outcome::Passed(measured) => checks.note("kernel", &name, Ok(measured)),
            Outcome::Skipped(why) => checks.skip("kernel", &name, &why),
            Outcome::Failed(text) => checks.note("kernel", &name, Err(anyhow!(text))),
        }
    }
    if !output.lines().any(|line| line.starts_with("test result: ")) {
        let last: Vec<&str> = output.lines().rev().take(LINES).collect();
        let last: Vec<&str> = last.into_iter().rev().collect();
        checks.note("kernel", "the tests completed", Err(anyhow!(last.join("\n"))));
    }
}

/// Pins this thread and the guest that it starts to one CPU. User-mode Linux switches host processes at every system
/// call, which is much faster without wake-ups across CPUs.
fn pin_to_current_cpu() -> Result<()> {
    let mut cpus = CpuSet::new();
    cpus.set(sched_getcpu()?)?;
    Ok(sched_setaffinity(Pid::from_raw(0), &cpus)?)
}

/// Returns the names of the tests that contain one of the words of `filter`, or all names if it is empty.
pub(crate) fn list(tests: &Path, filter: &str) -> Result<Vec<String>> {
    let mut command = Command::new(tests);
    command.args(["--list", "--format", "terse"]).args(filter.split_whitespace());
    let listed = String::from_utf8(command.output()?.stdout)?;
    let names = listed.lines().filter_map(|line| line.strip_suffix(": test"));
    let names: Vec<String> = names.map(str::to_owned).collect();
    ensure!(!names.is_empty(), "{} has no test that matches {filter:?}", tests.display());
    Ok(names)
}

/// Returns the shell command with which a guest runs the test binary.
pub(crate) fn command_line(tests: &Path, filter: &str) -> Result<String> {
    let tests = std::fs::canonicalize(tests)?;
    Ok(format!("{HOST}{} --test-threads 1 --color never --show-output {filter}\n", tests.display()))
}

async fn in_guest(dir: &Path, args: &KernelArgs) -> Result<String> {
    let filter = args.filter.as_deref().unwrap_or_default();
    let mut script = command_line(&args.tests, filter)?;
    if let Some(dir) = &args.ebpf {
        script = format!("TANDEM_EBPF_DIR={HOST}{} {script}", dir.canonicalize()?.display());
    }
    let machine = Machine {
        dir,
        memory_mib: MEMORY_MIB,
        disk: None,
        nics: &[],
        switch: None,
        script: &script,
    };
    let mut guest = machine.start()?;
    eventually("the tests end", WITHIN, || {
        std::future::ready(if guest.has_ended() { Ok(()) } else { Err(anyhow!("still running")) })
    })
    .await
    .or_else(|error| if guest.output()?.contains("\ntest ") { Ok(()) } else { Err(error) })?;
    guest.output()
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Outcome {
    /// Holds the test's `MEASURED:` lines.
    Passed(String),
    Skipped(String),
    Failed(String),
}

/// Parses libtest output: a result line per test, then a section with each test's captured output.
fn outcomes(output: &str) -> BTreeMap<String, Outcome> {
    let mut all = BTreeMap::new();
    let mut current: Option<String> = None;
    for line in output.lines().map(str::trim_end) {
        if let Some((name, result)) = line.strip_prefix("test ").and_then(|l| l.split_once(" ... "))
        {
            let outcome = match result {
                "ok" => Outcome::Passed(String::new()),
                "ignored" => Outcome::Skipped("ignored".to_owned()),
                _ => Outcome::Failed(String::new()),
            };
            all.insert(name.to_owned(), outcome);
        } else if let Some(name) = line.strip_prefix("---- ") {
            current = name.strip_suffix(" stdout ----").map(str::to_owned);
        } else if let Some(outcome) = current.as_ref().and_then(|name| all.get_mut(name)) {
            if let Some(why) = line.strip_prefix("SKIPPED:") {
                *outcome = Outcome::Skipped(why.trim().to_owned());
            } else if let (Outcome::Passed(all), Some(one)) =
                (&mut *outcome, line.strip_prefix("MEASURED:"))
            {
                all.push_str(if all.is_empty() { "" } else { "; " });
                all.push_str(one.trim());
            } else if let Outcome::Failed(text) = outcome
                && text.lines().count() < LINES
            {
                text.push_str(line);
                text.push('\n');
            }
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn the_output_of_libtest_is_understood() {
        let output = "running 4 tests\ntest a::one ... ok\ntest a::two ... ok\ntest b ... FAILED\ntest c ... ignored\n\n\
            successes:\n\n---- a::one stdout ----\nMEASURED: 3 ms\nsaid\nMEASURED: 4 ms\n\n---- a::two stdout ----\nSKIPPED: no VLAN devices here\n\n\nsuccesses:\n    a::one\n\nfailures:\n\n\
            ---- b stdout ----\npanicked at x\nwhy\n\nfailures:\n    b\n\ntest result: FAILED. 2 passed; 1 failed\n";
        let all = outcomes(output);
        assert_eq!(all["a::one"], Outcome::Passed("3 ms; 4 ms".to_owned()));
        assert_eq!(all["a::two"], Outcome::Skipped("no VLAN devices here".to_owned()));
        assert_matches!(&all["b"], Outcome::Failed(text) if text.starts_with("panicked at x\nwhy\n"));
        assert_eq!(all["c"], Outcome::Skipped("ignored".to_owned()));
        assert_eq!(all.len(), 4);
    }
}
