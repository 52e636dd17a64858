//! `cargo xtask test`: selects steps, builds their programs, runs them and records the results.
//!
//! [`steps`] lists the steps, [`schedule`] decides which run side by side, and [`record`] remembers their results.

mod features;
mod record;
mod report;
mod schedule;
mod site;
mod steps;
mod subjects;
pub(crate) mod unit;
mod verdicts;
mod work;

use crate::host::{self, LogTarget};
use crate::programs::{self, Profile, Program};
use crate::{debian, tools};
use anyhow::{Result, bail, ensure};
use record::Record;
use report::{Done, Report};
use schedule::Schedule;
use site::Site;
use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::process::ExitCode;
use std::time::Duration;
use steps::{Load, Step, Tier};

/// The steps that `--fast` leaves out.
const SLOW: [&str; 2] = ["hardware", "chaos"];

/// The seed of all random tests, except with `--all`. An unchanged commit then gets the same inputs each time.
const FIXED_SEED: u32 = 1;

/// Flags of `test`.
#[derive(clap::Args, Default)]
pub(crate) struct Options {
    /// Run only the step with this name, or else those whose name contains this word. --status lists the names.
    #[arg(value_name = "STEP")]
    only: Vec<String>,
    /// Leave out the virtual machine and chaos.
    #[arg(long)]
    fast: bool,
    /// Also run the long steps, and leave out those that have a valid pass. All of them take hours.
    #[arg(long, conflicts_with = "fast")]
    all: bool,
    /// Start only steps that are expected to end within this time. The next run continues with the others.
    #[arg(long, value_name = "N", requires = "all")]
    minutes: Option<u64>,
    /// Run one step at a time, for example to rule out load as the cause of a failure.
    #[arg(long)]
    serial: bool,
    /// The seed of the random tests [default: a fixed one, or a fresh one with --all].
    #[arg(long, value_name = "N")]
    seed: Option<u32>,
    /// Show the last result of each step, and whether it is still valid.
    #[arg(long, exclusive = true)]
    status: bool,
}

impl Options {
    fn seed(&self) -> u32 {
        match self.seed {
            Some(seed) => seed,
            None if self.all => rand::random(),
            None => FIXED_SEED,
        }
    }

    /// Returns the steps that the flags and words select.
    fn select(&self, steps: &[Step]) -> Result<Vec<Step>> {
        let mut in_tier = steps.to_vec();
        in_tier.retain(|step| match step.tier {
            Tier::Both => true,
            Tier::Short => !self.all,
            Tier::Long => self.all,
        });
        if self.fast {
            in_tier.retain(|step| !SLOW.contains(&step.name));
        }
        if self.only.is_empty() {
            return Ok(in_tier);
        }
        let mut names = BTreeSet::new();
        for word in &self.only {
            // With `--all`, the name of a short form selects the long forms that replace it.
            let by_name = if self.all { &in_tier } else { steps };
            if by_name.iter().any(|step| step.name == word) {
                names.insert(word.as_str());
                continue;
            }
            let matching = in_tier.iter().map(|step| step.name).filter(|name| name.contains(word));
            let matching: Vec<&str> = matching.collect();
            if matching.is_empty() {
                bail!("no step matches {word:?}; the steps are: {}", names_of(steps));
            }
            names.extend(matching);
        }
        Ok(steps.iter().filter(|step| names.contains(step.name)).copied().collect())
    }
}

fn names_of<'a>(steps: impl IntoIterator<Item = &'a Step>) -> String {
    steps.into_iter().map(|step| step.name).collect::<Vec<_>>().join(", ")
}

/// Runs the steps and prints the summary. A failed build ends the run; no other failure does.
///
/// # Errors
/// When a word on the command line matches no step, or the build fails. A failed step shows only in the exit code.
pub(crate) fn run(options: &Options) -> Result<ExitCode> {
    let all_steps = steps::all();
    let record = Record::open()?;
    if options.status {
        print!("{}", record.status(&all_steps));
        return Ok(ExitCode::SUCCESS);
    }
    let mut selected = options.select(&all_steps)?;
    if options.all {
        let count = selected.len();
        selected.retain(|step| !record.has_valid_pass(step));
        println!("{} of {count} steps have a valid pass", count - selected.len());
    }
    let budget = options.minutes.map(|minutes| Duration::from_secs(minutes.saturating_mul(60)));
    if let Some(shortest) = selected.iter().map(Step::expected).min() {
        let minutes = shortest.as_secs() / 60;
        let fits = budget.is_none_or(|budget| shortest < budget);
        ensure!(fits, "the shortest remaining step takes {minutes} minutes: raise --minutes");
    }
    debian::ensure(&[debian::BUILD], LogTarget::Stdout)?;
    let report = Report::start(selected.len());
    let site = Site::new(options.seed())?;
    let schedule = Schedule { site: &site, report: &report, record: &record, budget };

    // These need no build, and should not wait for it.
    let (checks, after_build): (Vec<Step>, Vec<Step>) =
        selected.iter().partition(|step| step.load == Load::BeforeBuild);
    schedule.one_by_one(&checks);
    if !after_build.is_empty() {
        install_and_build(&after_build, &site, &report)?;
        schedule.run(&after_build, options.serial);
    }

    print!("{}", report.summary());
    if options.all {
        print_remaining(&all_steps, &record);
    } else if options.only.is_empty() {
        let long = all_steps.iter().filter(|step| step.tier == Tier::Long);
        println!("Only `cargo xtask test --all` runs: {}", names_of(long));
    }
    // `--all` is what a release needs, so there a step that cannot run is not good enough.
    let repeats = report.repeat_commands(options.all);
    println!("{}", report.totals());
    if repeats.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    let seed =
        if site.seed == FIXED_SEED { String::new() } else { format!(" --seed {}", site.seed) };
    println!("\nTo repeat only what did not pass:");
    for command in repeats {
        println!("    {command}{seed}");
    }
    Ok(ExitCode::FAILURE)
}

fn print_remaining(steps: &[Step], record: &Record) {
    let of_all = steps.iter().filter(|step| step.tier != Tier::Short);
    let remaining: Vec<&Step> = of_all.filter(|step| !record.has_valid_pass(step)).collect();
    if remaining.is_empty() {
        println!("Every step of --all has a valid pass.");
    } else {
        println!("`cargo xtask test --all` continues with: {}", names_of(remaining));
    }
}

/// Installs the tests' packages during the build, and copies the programs to the site.
fn install_and_build(steps: &[Step], site: &Site, report: &Report) -> Result<()> {
    let needed: BTreeSet<Program> = steps.iter().flat_map(|step| step.programs).copied().collect();
    let needed = Vec::from_iter(needed);
    let started = host::now();
    std::thread::scope(|scope| {
        // On a terminal, the compiler's output would hide the prompt for the installation.
        if std::io::stdin().is_terminal() {
            install(steps, report);
        } else {
            scope.spawn(|| install(steps, report));
        }
        if needed.is_empty() {
            return Ok(());
        }
        let built = programs::build(Profile::Debug, &needed, LogTarget::Stdout)?;
        site.copy_programs(&built, &needed)
    })?;
    report.note_build(started.elapsed());
    Ok(())
}

/// A failure counts like that of a step, but the steps still run: many need no packages.
fn install(steps: &[Step], report: &Report) {
    report.run_extra("packages", "cargo xtask test", |_| {
        debian::ensure(debian::ALL_TESTS, LogTarget::Stdout)?;
        // The package test's machines share this host's files, so nothing may be installed while they run.
        if steps.iter().any(|step| step.name == "lintian") {
            debian::ensure(&[debian::LINTIAN], LogTarget::Stdout)?;
        }
        tools::ensure_addons(LogTarget::Stdout);
        Ok(Done::passed())
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(all: bool, words: &[&str]) -> Result<Vec<&'static str>> {
        let only = words.iter().map(|&word| word.to_owned()).collect();
        let options = Options { only, all, ..Options::default() };
        Ok(options.select(&steps::all())?.iter().map(|step| step.name).collect())
    }

    #[test]
    fn only_the_long_run_draws_a_seed() {
        let seeds = |all, seed| {
            BTreeSet::from([(); 3].map(|()| Options { all, seed, ..Options::default() }.seed()))
        };
        assert_eq!(seeds(false, None), [FIXED_SEED].into());
        assert_eq!(seeds(true, Some(7)), [7].into());
        assert!(seeds(true, None).len() > 1);
    }

    #[test]
    fn a_long_form_replaces_its_short_form() {
        assert_eq!(selected(false, &["chaos"]).unwrap(), ["chaos"]);
        assert_eq!(selected(true, &["chaos"]).unwrap(), ["chaos-long"]);
        for short in steps::all().iter().filter(|step| step.tier == Tier::Short) {
            let long = selected(true, &[short.name]).unwrap();
            assert!(!long.contains(&short.name), "{long:?}");
            assert!(long.iter().any(|name| name.starts_with(short.name)), "{long:?}");
        }
    }

    #[test]
    fn the_name_of_a_step_selects_only_that_step() {
        for step in steps::all() {
            assert_eq!(selected(false, &[step.name]).unwrap(), [step.name]);
        }
        let error = selected(false, &["nothing"]).unwrap_err().to_string();
        assert!(error.contains("the steps are: format, "), "{error}");
    }
}
