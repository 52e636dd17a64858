//! The steps that do more than start a lab.

use super::report::{Done, Notes};
use super::site::{NEEDS_ROOT, Site, run_logged};
use super::steps::{HARDWARE_PARTS, KERNEL_PARTS};
use super::verdicts::{self, check_counts};
use crate::host::{self, LogTarget};
use crate::programs::Program;
use crate::{console, debian, guests, hardware, root_fs, sim, tidy, tools, upgrade, vm};
use anyhow::{Result, ensure};
use std::collections::BTreeSet;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// Time for seeds of the cluster simulation.
const SIM_MINUTES: u64 = 1;
/// The case of `hardware` that `test` runs. igb refuses native XDP with a jumbo MTU, so it covers the fallback to generic
/// XDP, steering across CPUs in that mode, jumbo frames and CAKE.
const HARDWARE_CASE: &str = "6.12/igb-jumbo";
/// The data plane tests that `test` runs on Debian 12's kernel too. They load every XDP and tc program, or need qdiscs and
/// devices that the host's kernel may lack.
const KERNEL_TESTS: [&str; 11] = [
    "bonds::",
    "vlan_devices::",
    "interfaces::vlan_devices",
    "loaded_latency::",
    "queues::cake",
    "queues::fq_codel",
    "queues::a_queue_of_another_kind",
    "queues::a_rate_change",
    "shaping::each_transmit_queue",
    "nics::the_ports_follow",
    "routed_core::a_standby_relays",
];

/// Runs a download or an installation. Steps that run side by side share apt's lock and the caches in `target/vm`.
fn fetch<T>(work: impl FnOnce(LogTarget) -> Result<T>) -> Result<T> {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _turn = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    work(LogTarget::Stdout)
}

pub(super) fn format(_: &Site, notes: &mut Notes) -> Result<Done> {
    run_logged(host::cargo().args(["fmt", "--all", "--check"]), notes)
}

pub(super) fn tidy(_: &Site, _: &mut Notes) -> Result<Done> {
    tidy::run().map(|()| Done::passed())
}

pub(super) fn deny(_: &Site, notes: &mut Notes) -> Result<Done> {
    let program = match tools::find("cargo-deny", LogTarget::Stdout) {
        Ok(program) => program,
        Err(error) => return Ok(Done::Skipped(format!("{error:#}"))),
    };
    run_logged(host::command(&program).args(["check", "bans", "licenses", "sources"]), notes)?;
    if !host::succeeds(host::command(&program).args(["fetch", "db"])) {
        notes.print("SKIPPED: advisories: their database cannot be fetched");
        return Ok(Done::Passed("bans, licences and sources".into()));
    }
    run_logged(host::command(&program).args(["check", "advisories"]), notes)
}

/// Debug builds compile with clippy (`.cargo/config.toml`), and cargo repeats the warnings of crates that are up to date.
pub(super) fn clippy(_: &Site, notes: &mut Notes) -> Result<Done> {
    let variables = ["RUSTC_WORKSPACE_WRAPPER", "CARGO_BUILD_RUSTC_WORKSPACE_WRAPPER"];
    if let Some(variable) = variables.iter().find(|name| std::env::var_os(name).is_some()) {
        return Ok(Done::Skipped(format!("{variable} replaces clippy in the build")));
    }
    // This program is part of the debug build, so it shows which compiler the wrapper has chosen.
    ensure!(cfg!(clippy), ".cargo/lint-while-compiling did not recognise the debug build");
    let mut cargo = host::idle_cargo();
    cargo.args(["build", "--workspace", "--locked", "--lib", "--bins", "--tests", "--examples"]);
    let messages = host::output_lines(cargo.args(["--message-format", "json"]))?;
    // A library and its tests report the same warnings.
    let warnings: BTreeSet<String> = messages.iter().filter_map(|line| warning(line)).collect();
    for line in warnings.iter().flat_map(|text| text.lines()) {
        notes.print(line);
    }
    ensure!(warnings.is_empty(), "the build has {} warnings", warnings.len());
    Ok(Done::passed())
}

/// Returns the text of one of cargo's JSON messages, if it is a warning.
fn warning(line: &str) -> Option<String> {
    let message = &serde_json::from_str::<serde_json::Value>(line).ok()?["message"];
    if message["level"] != "warning" {
        return None;
    }
    message["rendered"].as_str().map(str::to_owned)
}

pub(super) fn doc_tests(_: &Site, notes: &mut Notes) -> Result<Done> {
    run_logged(host::idle_cargo().args(["test", "--workspace", "--doc", "--locked"]), notes)
}

pub(super) fn alert_rules(_: &Site, notes: &mut Notes) -> Result<Done> {
    if !host::succeeds(Command::new("promtool").arg("--version")) {
        return Ok(Done::Skipped("promtool is not installed".into()));
    }
    let tests = "deploy/prometheus/tandem.rules.test.yml";
    run_logged(host::idle_command("promtool").args(["test", "rules", tests]), notes)
}

fn run_idle(program: Program, arguments: &[&str], site: &Site, notes: &mut Notes) -> Result<Done> {
    run_logged(host::idle_command(site.path(program)).args(arguments), notes)
}

pub(super) fn fuzz(site: &Site, notes: &mut Notes) -> Result<Done> {
    run_idle(
        Program::Replay,
        &["--mutations", "2000", "--seed", &site.seed.to_string()],
        site,
        notes,
    )
}

pub(super) fn long_fuzz(site: &Site, notes: &mut Notes) -> Result<Done> {
    run_idle(
        Program::Replay,
        &["--mutations", "20000", "--seed", &site.seed.to_string()],
        site,
        notes,
    )
}

pub(super) fn model(site: &Site, notes: &mut Notes) -> Result<Done> {
    run_idle(Program::Reference, &["--seeds", "50", "--from", &site.seed.to_string()], site, notes)
}

pub(super) fn long_model(site: &Site, notes: &mut Notes) -> Result<Done> {
    run_idle(Program::Reference, &["--seeds", "500", "--from", &site.seed.to_string()], site, notes)
}

/// Checks that the reference model finds its planted bugs.
pub(super) fn model_bugs(site: &Site, notes: &mut Notes) -> Result<Done> {
    run_idle(Program::Reference, &["--bugs"], site, notes)
}

/// Compares a real cluster with the reference model for five minutes.
pub(super) fn model_lab(site: &Site, notes: &mut Notes) -> Result<Done> {
    if !host::is_root() {
        return Ok(Done::Skipped(NEEDS_ROOT.into()));
    }
    let mut reference = host::command(site.path(Program::Reference));
    run_logged(reference.args(["--lab", "5", "--from", &site.seed.to_string()]), notes)
}

pub(super) fn chaos(site: &Site, notes: &mut Notes) -> Result<Done> {
    chaos_for("1", site, notes)
}

pub(super) fn long_chaos(site: &Site, notes: &mut Notes) -> Result<Done> {
    chaos_for("10", site, notes)
}

fn chaos_for(minutes: &str, site: &Site, notes: &mut Notes) -> Result<Done> {
    let arguments = ["chaos", "--minutes", minutes, "--seed", &site.seed.to_string()];
    site.lab(&arguments, notes, verdicts::chaos)
}

fn simulator(site: &Site) -> sim::Simulator {
    sim::Simulator { program: site.path(Program::Sim), is_idle: true }
}

pub(super) fn simulation(site: &Site, notes: &mut Notes) -> Result<Done> {
    let options = sim::Options::for_minutes(SIM_MINUTES, site.seed.into());
    let summary = simulator(site).run_seeds(&options, |line| notes.print(line))?;
    ensure!(summary.violations == 0, "{}", summary.text());
    Ok(Done::Passed(summary.text()))
}

/// Checks that the cluster simulation finds its planted bugs.
pub(super) fn simulation_bugs(site: &Site, notes: &mut Notes) -> Result<Done> {
    let bugs = simulator(site).find_bugs(|line| notes.print(line))?;
    Ok(Done::Passed(format!("{bugs} found")))
}

pub(super) fn console(site: &Site, notes: &mut Notes) -> Result<Done> {
    let mut arguments = vec!["console".to_owned(), "--quick".to_owned()];
    arguments.extend(console::flags(LogTarget::Stdout)?);
    site.lab(&arguments, notes, check_counts)
}

pub(super) fn long_console(site: &Site, notes: &mut Notes) -> Result<Done> {
    let mut arguments = vec!["console".to_owned()];
    arguments.extend(console::flags(LogTarget::Stdout)?);
    site.lab(&arguments, notes, check_counts)
}

/// Runs a small login benchmark: perfdhcp and PPPoE clients against the cluster, with Kea as the baseline.
pub(super) fn bench_setup(site: &Site, notes: &mut Notes) -> Result<Done> {
    fetch(|log| debian::ensure(&[debian::KEA], log))?;
    let arguments = "bench-setup --pppoe 300 --dialling 100 --offered 500 --rounds 1 --in-memory";
    site.lab(&Vec::from_iter(arguments.split(' ')), notes, verdicts::setup)
}

/// Runs the VM lab. The first run builds the guest image from about 80 MB of packages.
pub(super) fn vm(site: &Site, notes: &mut Notes) -> Result<Done> {
    if let Some(reason) = vm::unsupported_reason() {
        return Ok(Done::Skipped(reason));
    }
    site.lab(&fetch(|log| vm::arguments(vm::RELEASE, log))?, notes, check_counts)
}

/// Runs one part of the power cut lab.
pub(super) fn powercut(part: &str, site: &Site, notes: &mut Notes) -> Result<Done> {
    if let Some(reason) = guests::unsupported_reason() {
        return Ok(Done::Skipped(reason));
    }
    let seed = site.seed.to_string();
    site.guests(&["powercut", "--cuts", "20", "--only", part, "--seed", &seed], notes, check_counts)
}

pub(super) fn kernel(site: &Site, notes: &mut Notes) -> Result<Done> {
    in_user_mode_linux(&KERNEL_TESTS.join(" "), site, notes)
}

/// Runs the data plane's tests whose name contains one of the words of `filter` on Debian 12's kernel.
fn in_user_mode_linux(filter: &str, site: &Site, notes: &mut Notes) -> Result<Done> {
    if let Some(reason) = guests::unsupported_reason() {
        return Ok(Done::Skipped(reason));
    }
    let tests = site.path(Program::KernelTests).display().to_string();
    site.guests(&["kernel", "--tests", &tests, filter], notes, check_counts)
}

/// Runs a part of the data plane's tests on Debian 12's kernel. User-mode Linux is fast, but has no nftables and one
/// CPU. So the tests that it skips, and only those, run again in QEMU.
pub(super) fn kernel_part(part: usize, site: &Site, notes: &mut Notes) -> Result<Done> {
    let mut list = host::command(site.path(Program::KernelTests));
    let listed = host::output_lines(list.args(["--list", "--format", "terse"]))?;
    let names = listed.iter().filter_map(|line| line.strip_suffix(": test"));
    // Neighbours take similar times, so each part gets some of every module.
    let names: Vec<&str> = names.skip(part).step_by(KERNEL_PARTS.len()).collect();
    let done = in_user_mode_linux(&names.join(" "), site, notes)?;
    let mut skipped = Vec::new();
    for name in &names {
        if notes.withdraw_skip(&format!("kernel: {name}: ")) {
            skipped.push(*name);
        }
    }
    if skipped.is_empty() {
        return Ok(done);
    }
    let case = [hardware::KERNEL_TESTS_CASE.to_owned()];
    let filter = format!("--test-filter={}", skipped.join(" "));
    match in_qemu(&case, &[filter], site, notes)? {
        Done::Passed(_) => {
            Ok(Done::Passed(format!("{} tests, {} of them in QEMU", names.len(), skipped.len())))
        }
        other @ (Done::Skipped(_) | Done::NotJudged(_)) => Ok(other),
    }
}

pub(super) fn hardware(site: &Site, notes: &mut Notes) -> Result<Done> {
    in_qemu(&[HARDWARE_CASE.to_owned()], &[], site, notes)
}

pub(super) fn hardware_part(part: usize, site: &Site, notes: &mut Notes) -> Result<Done> {
    let mut cases = hardware::cases(&site.dir)?;
    cases.retain(|case| case != hardware::KERNEL_TESTS_CASE);
    // Neighbours share a guest, which then boots once.
    let first = part * cases.len() / HARDWARE_PARTS.len();
    let end = (part + 1) * cases.len() / HARDWARE_PARTS.len();
    in_qemu(&cases[first..end], &[], site, notes)
}

fn in_qemu(cases: &[String], flags: &[String], site: &Site, notes: &mut Notes) -> Result<Done> {
    if let Some(reason) = vm::unsupported_reason() {
        return Ok(Done::Skipped(reason));
    }
    let mut arguments = fetch(|log| hardware::arguments(&site.dir, cases, log))?;
    arguments.extend_from_slice(flags);
    site.guests(&arguments, notes, verdicts::hardware)
}

/// Builds the daemon of the latest release. That takes most of the time of `upgrade`, and happens only once.
pub(super) fn former_release(_: &Site, _: &mut Notes) -> Result<Done> {
    upgrade::build_release(upgrade::LATEST_RELEASE, LogTarget::Stdout)?;
    Ok(Done::Passed(upgrade::LATEST_RELEASE.to_owned()))
}

pub(super) fn upgrade(site: &Site, notes: &mut Notes) -> Result<Done> {
    let former = upgrade::build_release(upgrade::LATEST_RELEASE, LogTarget::Stdout)?;
    site.lab(&["upgrade", "--old-bin", &former.display().to_string()], notes, check_counts)
}

pub(super) fn one_server(site: &Site, notes: &mut Notes) -> Result<Done> {
    install(&["--guide", "one-server", "--host", "two-nics"], site, notes)
}

/// Follows the guide for one server on a kind of host, with a fresh system of a Debian release.
pub(super) fn one_server_on(
    kind: &str,
    release: &str,
    site: &Site,
    notes: &mut Notes,
) -> Result<Done> {
    if !host::is_root() {
        return Ok(Done::Skipped(NEEDS_ROOT.into()));
    }
    // The package needs at least the C library that it was built with.
    if release == "bookworm" && !debian::is_bookworm() {
        return Ok(Done::Skipped("only a package built on Debian 12 runs on Debian 12".into()));
    }
    let root = fetch(|log| root_fs::of_release(release, log))?.display().to_string();
    install(&["--guide", "one-server", "--host", kind, "--root", &root], site, notes)
}

pub(super) fn three_nodes(site: &Site, notes: &mut Notes) -> Result<Done> {
    install(&["--guide", "three-nodes"], site, notes)
}

pub(super) fn by_hand(site: &Site, notes: &mut Notes) -> Result<Done> {
    install(&["--guide", "by-hand"], site, notes)
}

/// Installs the package on lab machines, as an installation guide describes it.
fn install(arguments: &[&str], site: &Site, notes: &mut Notes) -> Result<Done> {
    if !host::succeeds(Command::new("dpkg-deb").arg("--version")) {
        return Ok(Done::Skipped("dpkg-deb is not installed".into()));
    }
    let deb = site.deb()?.display().to_string();
    site.lab(&[&["install", "--deb", &deb], arguments].concat(), notes, verdicts::install)
}

pub(super) fn lintian(site: &Site, notes: &mut Notes) -> Result<Done> {
    let mut lintian = host::idle_command("lintian");
    // `--allow-root` suppresses the warning about running as root.
    lintian.args(["--allow-root", "--fail-on", "error,warning"]);
    run_logged(lintian.arg(site.deb()?), notes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_warnings_are_taken_from_the_messages_of_a_build() {
        let messages = [
            r#"{"reason":"compiler-artifact","fresh":true}"#,
            r#"{"reason":"compiler-message","message":{"level":"warning","rendered":"warning: a"}}"#,
            r#"{"reason":"compiler-message","message":{"level":"note","rendered":"note: b"}}"#,
        ];
        assert_eq!(messages.map(warning), [None, Some("warning: a".to_owned()), None]);
    }
}
