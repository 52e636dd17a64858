//! The unit tests: of all crates as a step of `cargo xtask test`, and of one as `cargo xtask unit`.

use super::report::{Done, Notes};
use super::site::{Site, run_logged};
use crate::host::{self, LogTarget};
use crate::{debian, workspace};
use anyhow::{Context as _, Result};
use std::process::Command;

/// Matches the names of the unit tests that only `--all` runs.
const LONG_TESTS: &str = "long_run_";
/// Path of the JUnit report of profile `ci` in `.config/nextest.toml`.
const JUNIT: &str = "target/nextest/ci/junit.xml";

/// Arguments of `unit`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// The crate, such as `gateway`.
    #[arg(value_name = "CRATE")]
    krate: String,
    /// Run only the tests whose name contains this. Tests named `long_run_...` run only if it has that word.
    filter: Option<String>,
    /// The seed of the random tests.
    #[arg(long, value_name = "N", default_value_t = super::FIXED_SEED)]
    seed: u32,
}

/// Builds and runs the tests of one crate.
///
/// # Errors
/// When there is no such crate, or a test fails.
pub(crate) fn run(options: &Options) -> Result<()> {
    let crates = workspace::crates()?;
    let krate = crates.iter().find(|krate| krate.name == options.krate).with_context(|| {
        let names: Vec<&str> = crates.iter().map(|krate| krate.name.as_str()).collect();
        format!("there is no crate {:?}; the crates are: {}", options.krate, names.join(", "))
    })?;
    debian::ensure(&[debian::BUILD], LogTarget::Stdout)?;
    let mut filter = Vec::from_iter(options.filter.as_deref());
    if !filter.iter().any(|word| word.contains(LONG_TESTS)) {
        filter.extend(["--skip", LONG_TESTS]);
    }
    let mut notes = Notes::of("unit");
    let tested = run_tests(&krate.selection(), &filter, options.seed, &mut notes);
    for reason in notes.skipped() {
        println!("SKIPPED: {reason}");
    }
    tested.map(drop)
}

pub(super) fn short(site: &Site, notes: &mut Notes) -> Result<Done> {
    run_tests(&["--workspace".to_owned()], &["--skip", LONG_TESTS], site.seed, notes)
}

pub(super) fn long(site: &Site, notes: &mut Notes) -> Result<Done> {
    run_tests(&["--workspace".to_owned()], &[LONG_TESTS], site.seed, notes)
}

/// `crates` are cargo's arguments that select them. `filter` is in the syntax of libtest, which nextest accepts too.
fn run_tests(crates: &[String], filter: &[&str], seed: u32, notes: &mut Notes) -> Result<Done> {
    let mut cargo = host::cargo();
    cargo.env("APT_CONFIG", host::root().join(".config/apt-without-sources.conf"));
    cargo.env("PROPTEST_RNG_SEED", seed.to_string());
    if host::succeeds(host::cargo().args(["nextest", "--version"])) {
        cargo.args(["nextest", "run", "--locked", "--tests", "--profile", "ci"]).args(crates);
        return nextest(cargo.arg("--").args(filter), notes);
    }
    println!("cargo-nextest is not installed, falling back to cargo test");
    cargo.args(["test", "--locked", "--tests", "--no-fail-fast"]).args(crates);
    run_logged(cargo.args(["--", "--show-output"]).args(filter), notes)
}

/// Runs nextest, then scans its JUnit report: profile `ci` writes the output of passed tests only there.
fn nextest(command: &mut Command, notes: &mut Notes) -> Result<Done> {
    let junit = host::root().join(JUNIT);
    if junit.exists() {
        std::fs::remove_file(&junit)?;
    }
    let tested = host::check(command, LogTarget::Stdout);
    let report = std::fs::read_to_string(&junit).unwrap_or_default();
    for line in report.lines() {
        notes.count_skip(&unescaped(line));
    }
    let failed = failed_tests(&report);
    if failed.is_empty() {
        return tested.map(|()| Done::passed());
    }
    for test in &failed {
        notes.repeat_with(format!("cargo xtask unit {} {}", test.krate, test.name));
        for line in test.xml.lines() {
            notes.line(&unescaped(line));
        }
    }
    let names: Vec<&str> = failed.iter().map(|test| test.name).collect();
    anyhow::bail!("{}", names.join(", "))
}

struct FailedTest<'a> {
    krate: &'a str,
    name: &'a str,
    /// The element of the report that describes the failure, without the backtrace. The summary quotes only the last
    /// lines, and those must show the failed assertion.
    xml: &'a str,
}

/// Returns the failed tests in a JUnit report.
fn failed_tests(junit: &str) -> Vec<FailedTest<'_>> {
    junit.split("<testcase name=\"").skip(1).filter_map(failed_test).collect()
}

fn failed_test(case: &str) -> Option<FailedTest<'_>> {
    let failure = case.find("<failure").or(case.find("<error"))?;
    let (name, rest) = case.split_once('"')?;
    // The class is `crate`, or `crate::program` for an integration test.
    let (_, class) = rest.split_once("classname=\"")?;
    let krate = class.split(['"', ':']).next()?;
    let element = case[failure..].split("<system-").next()?;
    let xml = element.split("stack backtrace:").next()?;
    Some(FailedTest { krate, name, xml })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_tests_are_found_in_a_junit_report() {
        let junit = r#"<testcase name="a::good" classname="api"><system-out>&lt;failure</system-out></testcase>
            <testcase name="a::bad" classname="node::daemon"><failure type="test failure"/></testcase><testcase name="last"/>"#;
        let failed = Vec::from_iter(failed_tests(junit).iter().map(|test| (test.krate, test.name)));
        assert_eq!(failed, [("node", "a::bad")]);
    }

    #[test]
    fn a_failure_ends_with_its_message_and_not_with_a_backtrace() {
        let junit = r#"<testcase name="a::bad" classname="api"><failure type="test failure">panicked at a.rs:1:1:
86 billed, 90 delivered
stack backtrace:
   0: __rustc::rust_begin_unwind</failure></testcase>"#;
        let failed = failed_tests(junit);
        assert_eq!(failed[0].xml.lines().last(), Some("86 billed, 90 delivered"));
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
