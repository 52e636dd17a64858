//! Steps of `cargo xtask test`. Each is a function that passes, skips with a reason, or fails.

use super::report::{Done, Notes};
use super::verdicts;
use crate::host::{self, LogTarget};
use crate::lab::{self, LastObject, Profile};
use crate::{console, debian, guests, hardware, model, package, sim, tidy, vm, workspace};
use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// Duration of the chaos run. Here and below, the second value is that of `--all`.
const CHAOS_MINUTES: [&str; 2] = ["1", "10"];
/// Time for seeds of the cluster simulation.
const SIM_MINUTES: u64 = 1;
/// Seeds of the reference model.
const MODEL_SEEDS: [&str; 2] = ["50", "500"];
/// Number of power cuts during client writes, in addition to the targeted ones.
const POWER_CUTS: [&str; 2] = ["2", "20"];
/// Number of subscribers in the login storm: a few seconds of work for a debug build.
const STORM_CLIENTS: &str = "2000";
/// Matches the names of the unit tests that only `--all` runs.
const LONG_TESTS: &str = "::long_run_";
/// Path of the JUnit report of profile `ci` in `.config/nextest.toml`.
const JUNIT: &str = "target/nextest/ci/junit.xml";
/// Mutations of the corpus, per fuzz target.
const MUTATIONS: [&str; 2] = ["2000", "20000"];
/// The case of `hardware` that always runs. igb refuses native XDP with a jumbo MTU, so it covers the fallback to generic
/// XDP, steering across CPUs in that mode, jumbo frames and CAKE.
const HARDWARE_CASE: &str = "6.12/igb-jumbo";
/// The data plane tests that always run on Debian 12's kernel too. They load every XDP and tc program, or need qdiscs and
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

const NEEDS_ROOT: &str = "needs root, for network namespaces and BPF";

fn passed() -> Done {
    Done::Passed(String::new())
}

fn cargo(args: &[&str]) -> Result<Done> {
    host::check(host::cargo().args(args), LogTarget::Stdout).map(|()| passed())
}

pub(super) fn build_packages(_: &mut Notes) -> Result<Done> {
    debian::ensure(&[debian::BUILD], LogTarget::Stdout).map(|()| passed())
}

/// Installs the tools without which checks are skipped, as far as Debian has them.
pub(super) fn optional_packages(_: &mut Notes) -> Result<Done> {
    debian::ensure_available(&[debian::LINTERS], LogTarget::Stdout);
    Ok(passed())
}

pub(super) fn packages(_: &mut Notes) -> Result<Done> {
    let sets = [
        debian::LAB,
        debian::TESTS,
        debian::CHAOS,
        debian::DHCP_CLIENTS,
        debian::MANAGED_SERVICES,
        debian::RADIUS,
        debian::L2TP,
        debian::COLLECTORS,
        debian::SNMP,
        debian::OUTSIDE_SERVERS,
        debian::ROUTING,
        debian::BROWSER,
        debian::VM,
        debian::GUESTS,
        debian::PACKAGE,
        debian::HOST_MANAGEMENT,
    ];
    debian::ensure(&sets, LogTarget::Stdout).map(|()| passed())
}

pub(super) fn format(_: &mut Notes) -> Result<Done> {
    cargo(&["fmt", "--all", "--check"])
}

pub(super) fn clippy(notes: &mut Notes) -> Result<Done> {
    if host::builds_with_clippy() {
        let warnings = workspace::warnings(workspace::messages()?);
        warnings.iter().flat_map(|text| text.lines()).for_each(|line| notes.print(line));
        ensure!(warnings.is_empty(), "the build has {} warnings", warnings.len());
        return Ok(passed());
    }
    let mut cargo = host::idle_cargo();
    cargo.args(["clippy", "--workspace", "--all-targets", "--locked", "--", "-D", "warnings"]);
    run_logged(&mut cargo, notes)
}

pub(super) fn tidy(_: &mut Notes) -> Result<Done> {
    tidy::run().map(|()| passed())
}

pub(super) fn deny(_: &mut Notes) -> Result<Done> {
    if !host::succeeds(host::cargo().args(["deny", "--version"])) {
        return Ok(Done::Skipped("cargo-deny is not installed (cargo install cargo-deny)".into()));
    }
    cargo(&["deny", "check", "bans", "licenses", "sources"])?;
    if !host::succeeds(host::cargo().args(["deny", "fetch", "db"])) {
        let reason = "bans, licences and sources passed; the advisory database cannot be fetched";
        return Ok(Done::Skipped(reason.into()));
    }
    cargo(&["deny", "check", "advisories"])
}

fn cargo_for_tests() -> std::process::Command {
    let mut cargo = host::cargo();
    cargo.env("APT_CONFIG", host::root().join(".config/apt-without-sources.conf"));
    cargo
}

pub(super) fn unit(notes: &mut Notes) -> Result<Done> {
    unit_tests(&["--skip", LONG_TESTS], notes)
}

pub(super) fn long_unit(notes: &mut Notes) -> Result<Done> {
    unit_tests(&[LONG_TESTS], notes)
}

/// `filter` is in the syntax of libtest, which nextest accepts too.
fn unit_tests(filter: &[&str], notes: &mut Notes) -> Result<Done> {
    if host::succeeds(host::cargo().args(["nextest", "--version"])) {
        return nextest(filter, notes);
    }
    println!("cargo-nextest is not installed, falling back to cargo test");
    let args = ["test", "--workspace", "--lib", "--bins", "--tests", "--examples", "--locked"];
    let mut cargo = cargo_for_tests();
    cargo.args(args).args(["--no-fail-fast", "--", "--show-output"]).args(filter);
    run_logged(&mut cargo, notes)
}

/// Runs nextest, then scans its JUnit report: profile `ci` writes the output of passed tests only there. A second attempt
/// runs only the tests that failed.
fn nextest(filter: &[&str], notes: &mut Notes) -> Result<Done> {
    let junit = host::root().join(JUNIT);
    let mut cargo = cargo_for_tests();
    cargo.args(["nextest", "run", "--workspace", "--locked", "--profile", "ci", "--"]);
    let earlier = std::fs::read_to_string(&junit).ok();
    match earlier.as_deref().filter(|_| notes.is_repeated) {
        Some(earlier) => cargo.arg("--exact").args(failed_tests(earlier)),
        None => cargo.args(filter),
    };
    if earlier.is_some() {
        std::fs::remove_file(&junit)?;
    }
    let tested = host::check(&mut cargo, LogTarget::Stdout);
    let report = std::fs::read_to_string(&junit).unwrap_or_default();
    report.lines().for_each(|line| notes.line(&unescaped(line)));
    tested.map(|()| passed()).with_context(|| failed_tests(&report).join(", "))
}

/// Returns the names of the failed tests in a JUnit report.
fn failed_tests(junit: &str) -> Vec<&str> {
    let cases = junit.split("<testcase name=\"").skip(1);
    let failed = cases.filter(|case| case.contains("<failure") || case.contains("<error"));
    failed.filter_map(|case| case.split('"').next()).collect()
}

/// Strips the XML tags from a line and decodes its entities.
fn unescaped(line: &str) -> String {
    let text = line.trim_start();
    let text =
        if text.starts_with('<') { text.split_once('>').map_or("", |(_, t)| t) } else { text };
    let text = text.split_once('<').map_or(text, |(t, _)| t);
    let entities = [
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&quot;", "\""),
        ("&apos;", "'"),
        ("&#39;", "'"),
        ("&amp;", "&"),
    ];
    entities.iter().fold(text.to_owned(), |text, (entity, sign)| text.replace(entity, sign))
}

pub(super) fn doc(notes: &mut Notes) -> Result<Done> {
    run_logged(host::idle_cargo().args(["test", "--workspace", "--doc", "--locked"]), notes)
}

pub(super) fn fuzz(notes: &mut Notes) -> Result<Done> {
    replay_corpus(MUTATIONS[0], notes)
}

pub(super) fn long_fuzz(notes: &mut Notes) -> Result<Done> {
    replay_corpus(MUTATIONS[1], notes)
}

fn replay_corpus(mutations: &str, notes: &mut Notes) -> Result<Done> {
    let mut replay = host::idle_command(lab::binary(Profile::Debug)?.with_file_name("replay"));
    run_logged(replay.args(["--mutations", mutations]), notes)
}

fn simulator() -> Result<sim::Simulator> {
    Ok(sim::Simulator {
        program: lab::binary(Profile::Debug)?.with_file_name("sim"),
        is_idle: true,
    })
}

/// Checks that the cluster simulation finds no violation.
pub(super) fn simulation(notes: &mut Notes) -> Result<Done> {
    let summary = simulator()?
        .run_seeds(&sim::Options::for_minutes(SIM_MINUTES), |line| notes.print(line))?;
    ensure!(summary.violations == 0, "{}", summary.text());
    Ok(Done::Passed(summary.text()))
}

/// Checks that the cluster simulation finds its planted bugs.
pub(super) fn planted_bugs(notes: &mut Notes) -> Result<Done> {
    let bugs = simulator()?.find_bugs(|line| notes.print(line))?;
    Ok(Done::Passed(format!("{bugs} found")))
}

/// Checks that the reference model finds no difference.
pub(super) fn reference_model(notes: &mut Notes) -> Result<Done> {
    run_logged(host::idle_command(model::binary()?).args(["--seeds", MODEL_SEEDS[0]]), notes)
}

/// Checks that the reference model finds its planted bugs.
pub(super) fn planted_model_bugs(notes: &mut Notes) -> Result<Done> {
    run_logged(host::idle_command(model::binary()?).arg("--bugs"), notes)
}

pub(super) fn build(_: &mut Notes) -> Result<Done> {
    cargo(&workspace::BUILD)?;
    // Read now, because later steps hold cargo's lock on the target directory.
    workspace::messages().map(|_| passed())
}

pub(super) fn demo(notes: &mut Notes) -> Result<Done> {
    in_lab(&["demo"], notes, verdicts::demo)
}

/// Interrupts the demo at several points and checks for leftovers.
pub(super) fn interrupted(notes: &mut Notes) -> Result<Done> {
    in_lab(&["interrupted"], notes, verdicts::interrupted)
}

pub(super) fn access(notes: &mut Notes) -> Result<Done> {
    in_lab(&["access"], notes, verdicts::check_counts)
}

pub(super) fn policy(notes: &mut Notes) -> Result<Done> {
    in_lab(&["policy"], notes, verdicts::policy)
}

pub(super) fn companions(notes: &mut Notes) -> Result<Done> {
    in_lab(&["companions"], notes, verdicts::check_counts)
}

pub(super) fn addons(notes: &mut Notes) -> Result<Done> {
    in_lab(&["addons"], notes, |value| {
        if value["ok"] == 0 && value["failed"] == 0 && value["skipped"] != 0 {
            return Ok(Done::Skipped("neither Suricata nor Traefik is installed".into()));
        }
        verdicts::check_counts(value)
    })
}

pub(super) fn radius(notes: &mut Notes) -> Result<Done> {
    in_lab(&["radius"], notes, verdicts::radius)
}

pub(super) fn console(notes: &mut Notes) -> Result<Done> {
    in_browser(&["--quick"], notes)
}

pub(super) fn long_console(notes: &mut Notes) -> Result<Done> {
    in_browser(&[], notes)
}

fn in_browser(flags: &[&str], notes: &mut Notes) -> Result<Done> {
    let arguments = console::arguments(LogTarget::Stdout)?;
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    in_lab(&[&arguments, flags].concat(), notes, verdicts::check_counts)
}

/// Runs the VM lab. The first run builds the guest image from about 80 MB of packages.
pub(super) fn vm(notes: &mut Notes) -> Result<Done> {
    if let Some(reason) = vm::unsupported_reason() {
        return Ok(Done::Skipped(reason));
    }
    let arguments = vm::arguments(vm::RELEASE, LogTarget::Stdout)?;
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    in_lab(&arguments, notes, verdicts::check_counts)
}

pub(super) fn kernel(notes: &mut Notes) -> Result<Done> {
    kernel_tests(&[&KERNEL_TESTS.join(" ")], notes)
}

pub(super) fn long_kernel(notes: &mut Notes) -> Result<Done> {
    kernel_tests(&[], notes)
}

/// Repeats the data plane tests on Debian's stock kernel.
fn kernel_tests(filter: &[&str], notes: &mut Notes) -> Result<Done> {
    if let Some(reason) = guests::unsupported_reason() {
        return Ok(Done::Skipped(reason));
    }
    let tests = guests::kernel_tests()?;
    let tests = tests.to_str().context("the target directory is not UTF-8")?;
    in_guests(&[&["kernel", "--tests", tests], filter].concat(), notes)
}

pub(super) fn hardware(notes: &mut Notes) -> Result<Done> {
    hardware_cases(&[HARDWARE_CASE.to_owned()], notes)
}

pub(super) fn long_hardware(notes: &mut Notes) -> Result<Done> {
    hardware_cases(&[], notes)
}

fn hardware_cases(only: &[String], notes: &mut Notes) -> Result<Done> {
    if let Some(reason) = vm::unsupported_reason() {
        return Ok(Done::Skipped(reason));
    }
    let arguments = hardware::arguments(only, LogTarget::Stdout)?;
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    run_with_verdict(&guests::binary()?, &arguments, notes, |value| {
        hardware::verdict(value).map(Done::Passed)
    })
}

pub(super) fn upgrade(notes: &mut Notes) -> Result<Done> {
    if !host::is_root() {
        return Ok(Done::Skipped(NEEDS_ROOT.into()));
    }
    run_logged(host::cargo().args(["xtask", "upgrade"]), notes)
}

pub(super) fn powercut(notes: &mut Notes) -> Result<Done> {
    cut_power(POWER_CUTS[0], notes)
}

pub(super) fn long_powercut(notes: &mut Notes) -> Result<Done> {
    cut_power(POWER_CUTS[1], notes)
}

fn cut_power(cuts: &str, notes: &mut Notes) -> Result<Done> {
    if let Some(reason) = guests::unsupported_reason() {
        return Ok(Done::Skipped(reason));
    }
    in_guests(&["powercut", "--cuts", cuts], notes)
}

/// Three debug builds and the clients saturate a small host, so the nodes need the timers of profile `wan`.
pub(super) fn storm(notes: &mut Notes) -> Result<Done> {
    in_lab(&["storm", "--clients", STORM_CLIENTS, "--profile", "wan"], notes, verdicts::storm)
}

/// Runs a small session setup benchmark: perfdhcp and PPPoE clients against the cluster, with Kea as the baseline.
pub(super) fn setup(notes: &mut Notes) -> Result<Done> {
    debian::ensure(&[debian::KEA], LogTarget::Stdout)?;
    let size =
        ["--pppoe", "300", "--dialling", "100", "--offered", "500", "--rounds", "1", "--in-memory"];
    in_lab(&[&["bench-setup"], &size[..]].concat(), notes, verdicts::setup)
}

pub(super) fn core(notes: &mut Notes) -> Result<Done> {
    in_lab(&["core"], notes, verdicts::check_counts)
}

pub(super) fn noc(notes: &mut Notes) -> Result<Done> {
    in_lab(&["noc"], notes, verdicts::check_counts)
}

pub(super) fn routed(notes: &mut Notes) -> Result<Done> {
    in_lab(&["routed", "--quick"], notes, verdicts::check_counts)
}

pub(super) fn long_routed(notes: &mut Notes) -> Result<Done> {
    in_lab(&["routed", "--quick", "--only", "bgp"], notes, verdicts::check_counts)?;
    in_lab(&["routed", "--quick", "--only", "ospf"], notes, verdicts::check_counts)
}

pub(super) fn l2tp(notes: &mut Notes) -> Result<Done> {
    in_lab(
        &["l2tp", "--quick", "--sessions", "40", "--takeovers", "3"],
        notes,
        verdicts::check_counts,
    )
}

pub(super) fn routed_l2tp(notes: &mut Notes) -> Result<Done> {
    in_lab(&["l2tp", "--quick", "--core", "bgp", "--takeovers", "3"], notes, verdicts::check_counts)
}

pub(super) fn long_l2tp(notes: &mut Notes) -> Result<Done> {
    // At this size a debug build needs the slow timers.
    let args = ["l2tp", "--quick", "--sessions", "10000", "--tunnels", "100", "--takeovers", "20"];
    in_lab(&args, notes, verdicts::check_counts)
}

pub(super) fn limits(notes: &mut Notes) -> Result<Done> {
    in_lab(&["limits", "--quick"], notes, verdicts::check_counts)
}

pub(super) fn long_limits(notes: &mut Notes) -> Result<Done> {
    in_lab(&["limits"], notes, verdicts::check_counts)
}

pub(super) fn site(notes: &mut Notes) -> Result<Done> {
    in_lab(&["site", "--quick"], notes, verdicts::check_counts)
}

pub(super) fn long_model(notes: &mut Notes) -> Result<Done> {
    run_logged(host::command(model::binary()?).args(["--seeds", MODEL_SEEDS[1]]), notes)?;
    if !host::is_root() {
        return Ok(Done::Skipped(NEEDS_ROOT.into()));
    }
    run_logged(host::command(model::binary()?).args(["--lab", "5"]), notes)
}

pub(super) fn long_site(notes: &mut Notes) -> Result<Done> {
    in_lab(&["site"], notes, verdicts::check_counts)
}

pub(super) fn billing(notes: &mut Notes) -> Result<Done> {
    in_lab(&["billing"], notes, verdicts::check_counts)
}

pub(super) fn aaa(notes: &mut Notes) -> Result<Done> {
    in_lab(&["aaa"], notes, verdicts::radius)
}

pub(super) fn chaos(notes: &mut Notes) -> Result<Done> {
    in_lab(&["chaos", "--minutes", CHAOS_MINUTES[0]], notes, verdicts::chaos)
}

pub(super) fn long_chaos(notes: &mut Notes) -> Result<Done> {
    in_lab(&["chaos", "--minutes", CHAOS_MINUTES[1]], notes, verdicts::chaos)
}

/// Packages the debug build, once, and calls `check` with the package's path.
fn with_package(check: impl FnOnce(&str) -> Result<Done>) -> Result<Done> {
    static DEB: OnceLock<PathBuf> = OnceLock::new();
    if !host::succeeds(Command::new("dpkg-deb").arg("--version")) {
        return Ok(Done::Skipped("dpkg-deb is not installed".into()));
    }
    let deb = match DEB.get() {
        Some(deb) => deb.clone(),
        None => package::assemble(Profile::Debug, &package::default_out_dir()?)?,
    };
    check(DEB.get_or_init(|| deb).to_str().context("the target directory is not UTF-8")?)
}

/// Installs the package on lab machines with `bngctl setup`.
pub(super) fn package_setup(notes: &mut Notes) -> Result<Done> {
    follow_guide("one-server", notes)
}

pub(super) fn long_package_setup(notes: &mut Notes) -> Result<Done> {
    follow_guide("three-nodes", notes)
}

/// Installs the package on lab machines by hand, and operates them.
pub(super) fn package_by_hand(notes: &mut Notes) -> Result<Done> {
    follow_guide("by-hand", notes)
}

fn follow_guide(guide: &str, notes: &mut Notes) -> Result<Done> {
    let install = ["install", "--guide", guide, "--deb"];
    with_package(|deb| in_lab(&[&install[..], &[deb]].concat(), notes, verdicts::install))
}

pub(super) fn lintian(notes: &mut Notes) -> Result<Done> {
    if !host::succeeds(Command::new("lintian").arg("--version")) {
        return Ok(Done::Skipped("lintian is not installed".into()));
    }
    // `--allow-root` suppresses the warning about running as root.
    let args = ["--allow-root", "--fail-on", "error,warning"];
    with_package(|deb| run_logged(host::command("lintian").args(args).arg(deb), notes))
}

pub(super) fn alert_rules(notes: &mut Notes) -> Result<Done> {
    if !host::succeeds(Command::new("promtool").arg("--version")) {
        return Ok(Done::Skipped("promtool is not installed".into()));
    }
    let tests = "deploy/prometheus/tandem.rules.test.yml";
    run_logged(host::idle_command("promtool").args(["test", "rules", tests]), notes)
}

/// Runs a lab task with `--json` and applies `verdict` to its result.
fn in_lab(args: &[&str], notes: &mut Notes, verdict: fn(&Value) -> Result<Done>) -> Result<Done> {
    run_with_verdict(
        &lab::binary(Profile::Debug)?,
        &[&["--isolated"], args].concat(),
        notes,
        verdict,
    )
}

/// Like [`in_lab`], for tasks that run in user-mode Linux guests.
fn in_guests(args: &[&str], notes: &mut Notes) -> Result<Done> {
    run_with_verdict(&guests::binary()?, args, notes, |value| {
        guests::verdict(value).map(Done::Passed)
    })
}

fn run_with_verdict(
    program: &Path,
    args: &[&str],
    notes: &mut Notes,
    verdict: fn(&Value) -> Result<Done>,
) -> Result<Done> {
    if !host::is_root() {
        return Ok(Done::Skipped(NEEDS_ROOT.into()));
    }
    let mut command = host::command(program);
    command.args(args).arg("--json");
    let mut last = LastObject::default();
    let mut reason = None;
    let succeeded = host::lines(&mut command, |line| {
        last.line(line, |text| {
            notes.print(text);
            reason = text.strip_prefix("lab: ").map(str::to_owned).or(reason.take());
        });
    })?;
    let line = last.0.unwrap_or_default();
    notes.print(&line);
    if !succeeded {
        let reason = reason.unwrap_or_else(|| format!("{} failed", host::command_line(&command)));
        bail!("{reason}");
    }
    let value = serde_json::from_str(&line).context("the lab printed no JSON result")?;
    verdict(&value)
}

/// Runs a command, prints its output and records the tests that it skipped.
fn run_logged(command: &mut Command, notes: &mut Notes) -> Result<Done> {
    let succeeded = host::lines(command, |line| notes.print(line))?;
    if succeeded { Ok(passed()) } else { bail!("{} failed", host::command_line(command)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_tests_are_found_in_a_junit_report() {
        let junit = r#"<testcase name="a::good" time="1"><system-out>&lt;failure</system-out></testcase>
            <testcase name="a::bad" time="1"><failure type="test failure"/></testcase><testcase name="last"/>"#;
        assert_eq!(failed_tests(junit), ["a::bad"]);
    }

    #[test]
    fn markup_is_stripped_from_junit_lines() {
        let rows = [
            ("    <system-out>SKIPPED: a &lt;b&gt; &amp;amp;", "SKIPPED: a <b> &amp;"),
            ("SKIPPED: kernel</system-out>", "SKIPPED: kernel"),
            ("<testcase name=\"x\">", ""),
        ];
        for (line, want) in rows {
            assert_eq!(unescaped(line), want);
        }
    }
}
