//! `cargo xtask test`: everything that CI runs, and the schedule that keeps it short.

mod report;
mod steps;
mod verdicts;

use anyhow::{Result, ensure};
use report::{Report, Step};
use std::process::ExitCode;

/// Static checks that take seconds.
const CHECKS: &[Step] = &[
    Step::new("format", steps::format),
    Step::new("tidy", steps::tidy),
    Step::new("cargo-deny", steps::deny),
];

/// The steps that have deadlines. Stages run one after the other, and the lists of a stage side by side.
const STAGES: &[&[&[Step]]] = &[
    &[&[Step::new("unit tests", steps::unit)]],
    // A user-mode Linux guest has one CPU.
    &[&[Step::new("kernel", steps::kernel)], &[Step::new("powercut", steps::powercut)]],
    // These measure rates, or fail when they are short of CPU time.
    &[&[
        Step::new("lab: demo", steps::demo),
        Step::new("lab: interrupted", steps::interrupted),
        Step::new("lab: storm", steps::storm),
        Step::new("lab: setup", steps::setup),
        Step::new("lab: aaa", steps::aaa),
        Step::new("lab: access", steps::access),
        Step::new("lab: chaos", steps::chaos),
        Step::new("lab: vm", steps::vm),
        Step::new("package", steps::package),
    ]],
    // These spend much of their time waiting for protocol timers.
    &[
        &[
            Step::new("lab: policy", steps::policy),
            Step::new("lab: radius", steps::radius),
            Step::new("lab: console", steps::console),
        ],
        &[
            Step::new("lab: billing", steps::billing),
            Step::new("lab: companions", steps::companions),
            Step::new("lab: routed", steps::routed),
            Step::new("lab: addons", steps::addons),
            Step::new("lab: core", steps::core),
        ],
    ],
];

/// Steps without timing assertions. They run at idle priority, on the CPU time that the others leave. The fuzz corpus is
/// first because it needs no cargo: the unit tests must get cargo's lock on the target directory before clippy does.
const BACKGROUND: &[Step] = &[
    Step::new("fuzz corpus", steps::fuzz),
    Step::new("clippy", steps::clippy),
    Step::new("doc tests", steps::doc),
    Step::new("simulation", steps::simulation),
];

/// The steps that `--fast` leaves out.
const SLOW: [&str; 2] = ["lab: vm", "lab: chaos"];

/// Flags of `test`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Run only the steps whose name contains one of these words, after the build.
    #[arg(value_name = "STEP")]
    only: Vec<String>,
    /// Leave out the virtual machine and the three minutes of chaos.
    #[arg(long)]
    fast: bool,
    /// Run one step at a time, for example to rule out load as the cause of a failure.
    #[arg(long)]
    serial: bool,
}

impl Options {
    fn select(&self, steps: &[Step]) -> Vec<Step> {
        let is_selected = |step: &&Step| {
            (self.only.is_empty() || self.only.iter().any(|word| step.name.contains(word)))
                && !(self.fast && SLOW.contains(&step.name))
        };
        steps.iter().filter(is_selected).copied().collect()
    }
}

/// Runs the steps and prints the summary. A failed build skips the steps after it; no other failure stops the run.
///
/// # Errors
/// When a word on the command line matches no step. A failed step shows only in the exit code.
pub(crate) fn run(options: &Options) -> Result<ExitCode> {
    let after_build = [&STAGES.concat().concat(), BACKGROUND].concat();
    let all = [CHECKS, &after_build].concat();
    let names: Vec<&str> = all.iter().map(|step| step.name).collect();
    for word in &options.only {
        let is_known = names.iter().any(|name| name.contains(word));
        ensure!(is_known, "no step matches {word:?}; the steps are: {}", names.join(", "));
    }

    if options.only.is_empty() {
        crate::host::build_once();
    }
    let report = Report::start();
    report.run(Step::new("packages", steps::packages));
    report.run_all(&options.select(CHECKS));
    let in_order = options.select(&after_build);
    if !report.run(Step::new("build", steps::build)) {
        in_order.iter().for_each(|step| report.skip(step.name, "the build failed"));
    } else if options.serial {
        report.run_all(&in_order);
    } else {
        std::thread::scope(|scope| {
            scope.spawn(|| report.run_all(&options.select(BACKGROUND)));
            for stage in STAGES {
                std::thread::scope(|scope| {
                    for steps in *stage {
                        scope.spawn(|| report.run_all(&options.select(steps)));
                    }
                });
            }
        });
    }
    println!("{report}");
    Ok(if report.failed() == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
