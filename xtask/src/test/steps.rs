//! The steps, each a function that passes, skips with a reason, or fails.

use super::report::{Done, Notes};
use super::verdicts;
use crate::host::{self, Chatter};
use crate::lab::{self, LastObject, Profile};
use crate::{console, debian, guests, package, tidy, vm};
use anyhow::{Context as _, Result, bail};
use serde_json::Value;
use std::path::Path;
use std::process::Command;

/// Minutes of chaos.
const CHAOS_MINUTES: u32 = 3;
/// Power cuts while callers write, besides those at other moments.
const POWER_CUTS: u32 = 3;
/// Subscribers of the storm: a debug build works on them for a few seconds.
const STORM_CLIENTS: u32 = 2000;
/// Where profile `ci` of `.config/nextest.toml` leaves its report.
const JUNIT: &str = "target/nextest/ci/junit.xml";
/// Mutations of the corpus, per fuzz target.
const MUTATIONS: u32 = 20_000;

fn passed() -> Done {
    Done::Passed(String::new())
}

fn cargo(args: &[&str]) -> Result<Done> {
    host::check(host::cargo().args(args), Chatter::Stdout).map(|()| passed())
}

pub(super) fn packages(_: &mut Notes) -> Result<Done> {
    let sets = [
        debian::BUILD,
        debian::LAB,
        debian::TESTS,
        debian::CHAOS,
        debian::CLIENTS,
        debian::COMPANIONS,
        debian::RADIUS,
        debian::ROUTING,
        debian::BROWSER,
        debian::KEA,
        debian::VM,
        debian::GUESTS,
        debian::PACKAGE,
        debian::MACHINES,
    ];
    debian::ensure(&sets, Chatter::Stdout).map(|()| passed())
}

pub(super) fn format(_: &mut Notes) -> Result<Done> {
    cargo(&["fmt", "--all", "--check"])
}

pub(super) fn clippy(notes: &mut Notes) -> Result<Done> {
    let mut cargo = host::idle_cargo();
    cargo.args(["clippy", "--workspace", "--all-targets", "--locked", "--", "-D", "warnings"]);
    show(&mut cargo, notes)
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
        let reason = "bans, licences and sources are good; the advisory database cannot be fetched";
        return Ok(Done::Skipped(reason.into()));
    }
    cargo(&["deny", "check", "advisories"])
}

pub(super) fn unit(notes: &mut Notes) -> Result<Done> {
    if host::succeeds(host::cargo().args(["nextest", "--version"])) {
        return nextest(notes);
    }
    println!("cargo-nextest is not installed, so cargo test runs the tests");
    let args = ["test", "--workspace", "--lib", "--bins", "--tests", "--examples", "--locked"];
    let mut cargo = host::cargo();
    cargo.args(args).args(["--no-fail-fast", "--", "--show-output"]);
    show(&mut cargo, notes)
}

/// Profile `ci` writes the output of passed tests into a JUnit file instead of on the screen.
fn nextest(notes: &mut Notes) -> Result<Done> {
    let junit = host::root().join(JUNIT);
    if junit.exists() {
        std::fs::remove_file(&junit)?;
    }
    let tested = cargo(&["nextest", "run", "--workspace", "--locked", "--profile", "ci"]);
    if let Ok(report) = std::fs::read_to_string(&junit) {
        for line in report.lines() {
            notes.line(&unescaped(line));
        }
    }
    tested
}

/// A line of element content without its tags and entities.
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
    show(host::idle_cargo().args(["test", "--workspace", "--doc", "--locked"]), notes)
}

pub(super) fn fuzz(notes: &mut Notes) -> Result<Done> {
    let mut replay = host::idle_command(lab::binary(Profile::Debug)?.with_file_name("replay"));
    show(replay.args(["--mutations", &MUTATIONS.to_string()]), notes)
}

/// Builds tests and programs in one go: with other targets selected, cargo would choose other features of
/// the dependencies and compile them a second time. The test of `api` that finds a stale OpenAPI document is among them.
pub(super) fn build(_: &mut Notes) -> Result<Done> {
    cargo(&["build", "--workspace", "--all-targets", "--locked"])?;
    // Looked up now, because later clippy holds cargo's lock on the target directory.
    guests::kernel_tests().map(|_| passed())
}

pub(super) fn demo(notes: &mut Notes) -> Result<Done> {
    in_lab(&["demo"], notes, verdicts::demo)
}

/// Ends demos at several moments and looks for what they leave behind.
pub(super) fn interrupted(notes: &mut Notes) -> Result<Done> {
    in_lab(&["interrupted"], notes, verdicts::interrupted)
}

pub(super) fn access(notes: &mut Notes) -> Result<Done> {
    in_lab(&["access"], notes, verdicts::access)
}

pub(super) fn policy(notes: &mut Notes) -> Result<Done> {
    in_lab(&["policy"], notes, verdicts::policy)
}

pub(super) fn companions(notes: &mut Notes) -> Result<Done> {
    in_lab(&["companions"], notes, verdicts::access)
}

pub(super) fn radius(notes: &mut Notes) -> Result<Done> {
    in_lab(&["radius"], notes, verdicts::radius)
}

pub(super) fn console(notes: &mut Notes) -> Result<Done> {
    let arguments = console::arguments(Chatter::Stdout)?;
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    in_lab(&arguments, notes, verdicts::access)
}

/// Makes the guest's image on the first run, out of packages of some 80 MB.
pub(super) fn vm(notes: &mut Notes) -> Result<Done> {
    if let Some(reason) = vm::missing() {
        return Ok(Done::Skipped(reason));
    }
    let arguments = vm::arguments(vm::RELEASE, Chatter::Stdout)?;
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    in_lab(&arguments, notes, verdicts::access)
}

/// The data plane's tests once more, under Debian's stock kernel.
pub(super) fn kernel(notes: &mut Notes) -> Result<Done> {
    if let Some(reason) = guests::missing() {
        return Ok(Done::Skipped(reason));
    }
    let tests = guests::kernel_tests()?;
    let tests = tests.to_str().context("the target directory is plain text")?;
    in_guests(&["kernel", "--tests", tests], notes)
}

pub(super) fn powercut(notes: &mut Notes) -> Result<Done> {
    if let Some(reason) = guests::missing() {
        return Ok(Done::Skipped(reason));
    }
    in_guests(&["powercut", "--cuts", &POWER_CUTS.to_string()], notes)
}

pub(super) fn storm(notes: &mut Notes) -> Result<Done> {
    in_lab(&["storm", "--clients", &STORM_CLIENTS.to_string()], notes, verdicts::storm)
}

/// The benchmark in small: perfdhcp and PPPoE subscribers against the cluster, and Kea beside it.
pub(super) fn setup(notes: &mut Notes) -> Result<Done> {
    let size =
        ["--pppoe", "300", "--dialling", "100", "--offered", "500", "--rounds", "1", "--in-memory"];
    in_lab(&[&["bench-setup"], &size[..]].concat(), notes, verdicts::setup)
}

pub(super) fn core(notes: &mut Notes) -> Result<Done> {
    in_lab(&["core"], notes, verdicts::access)
}

pub(super) fn aaa(notes: &mut Notes) -> Result<Done> {
    in_lab(&["aaa"], notes, verdicts::radius)
}

pub(super) fn chaos(notes: &mut Notes) -> Result<Done> {
    in_lab(&["chaos", "--minutes", &CHAOS_MINUTES.to_string()], notes, verdicts::chaos)
}

/// Packs the debug programs, lets the tools that are there look at the result, and installs it on machines of a lab.
pub(super) fn package(notes: &mut Notes) -> Result<Done> {
    if !host::succeeds(Command::new("dpkg-deb").arg("--version")) {
        return Ok(Done::Skipped("no dpkg-deb here".into()));
    }
    let deb = package::assemble(Profile::Debug, &package::folder()?)?;
    let deb = deb.to_str().context("the target directory is plain text")?;
    if host::succeeds(Command::new("lintian").arg("--version")) {
        let mut lintian = host::command("lintian");
        // Its warning about root's rights is no finding.
        lintian.args(["--allow-root", "--fail-on", "error,warning", deb]);
        host::check(&mut lintian, Chatter::Stdout)?;
    } else {
        notes.line("SKIPPED: lintian is not installed, so nobody looked at the package");
    }
    if host::succeeds(Command::new("promtool").arg("--version")) {
        let tests = "deploy/prometheus/tandem.rules.test.yml";
        host::check(host::command("promtool").args(["test", "rules", tests]), Chatter::Stdout)?;
    } else {
        notes.line("SKIPPED: promtool is not installed, so the alert rules were not tried");
    }
    in_lab(&["install", "--deb", deb], notes, verdicts::install)
}

/// Runs a lab task with `--json` and judges its last line.
fn in_lab(args: &[&str], notes: &mut Notes, verdict: fn(&Value) -> Result<Done>) -> Result<Done> {
    judged(&lab::binary(Profile::Debug)?, &[&["--isolated"], args].concat(), notes, verdict)
}

/// The same with guests under Debian's stock kernel.
fn in_guests(args: &[&str], notes: &mut Notes) -> Result<Done> {
    judged(&guests::binary()?, args, notes, |value| guests::verdict(value).map(Done::Passed))
}

fn judged(
    program: &Path,
    args: &[&str],
    notes: &mut Notes,
    verdict: fn(&Value) -> Result<Done>,
) -> Result<Done> {
    if !host::is_root() {
        return Ok(Done::Skipped("needs root, for network namespaces and BPF".into()));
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
        let reason = reason.unwrap_or_else(|| format!("{} failed", host::shown(&command)));
        bail!("{reason}");
    }
    let value = serde_json::from_str(&line).context("the lab printed no line of JSON")?;
    verdict(&value)
}

/// Runs a program, shows what it prints, and notes the tests that it left out.
fn show(command: &mut Command, notes: &mut Notes) -> Result<Done> {
    let succeeded = host::lines(command, |line| notes.print(line))?;
    if succeeded { Ok(passed()) } else { bail!("{} failed", host::shown(command)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_junit_loses_its_markup() {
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
