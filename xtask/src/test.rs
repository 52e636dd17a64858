//! `cargo xtask test`: everything that CI runs, and the schedule that keeps it short.

mod report;
mod steps;
mod verdicts;

use anyhow::{Result, ensure};
use report::{Report, Step};
use std::io::IsTerminal as _;
use std::process::ExitCode;

/// Static checks that take seconds.
const CHECKS: &[Step] = &[
    Step::new("format", steps::format),
    Step::new("tidy", steps::tidy),
    Step::new("cargo-deny", steps::deny),
];

/// Labs that measure rates or recovery times with the default timers. Nothing runs beside them: a hypervisor may pause a
/// virtual machine whose CPUs are all busy, whatever the priority of the work.
const ALONE: &[Step] = &[
    Step::new("lab: demo", steps::demo),
    Step::new("lab: storm", steps::storm),
    Step::new("lab: access", steps::access),
    Step::new("lab: limits", steps::limits),
    Step::new("lab: chaos", steps::chaos),
];

/// The other steps that have deadlines. Stages run one after the other, and the lists of a stage side by side.
const STAGES: &[&[&[Step]]] = &[
    &[&[Step::new("unit tests", steps::unit)]],
    // A user-mode Linux guest has one CPU, and the hardware lab has no deadlines.
    &[
        &[
            Step::new("kernel", steps::kernel),
            Step::new("lab: aaa", steps::aaa),
            Step::new("lab: policy", steps::policy),
            Step::new("lab: radius", steps::radius),
        ],
        &[Step::new("hardware", steps::hardware), Step::new("powercut", steps::powercut)],
    ],
    // With the default timers, these fail when they are short of CPU time.
    &[&[Step::new("lab: vm", steps::vm), Step::new("package: setup", steps::package_setup)]],
    // These use the slow timers, and spend much of their time waiting. The browser and the package need the most CPU time.
    &[
        &[
            Step::new("lab: console", steps::console),
            Step::new("lab: noc", steps::noc),
            Step::new("lab: core", steps::core),
            Step::new("lab: companions", steps::companions),
            Step::new("lab: site", steps::site),
            Step::new("lab: addons", steps::addons),
        ],
        &[
            Step::new("lab: billing", steps::billing),
            Step::new("lab: routed", steps::routed),
            Step::new("package: by hand", steps::package_by_hand),
            Step::new("lab: l2tp", steps::l2tp),
        ],
    ],
];

/// The steps that `--all` adds, one at a time: larger sizes, whole matrices, and tests of the lab's own tools.
const LONG: &[Step] = &[
    Step::new("long: unit tests", steps::long_unit),
    Step::new("long: interrupted", steps::interrupted),
    Step::new("long: setup", steps::setup),
    Step::new("long: site", steps::long_site),
    Step::new("long: package", steps::long_package_setup),
    Step::new("long: lintian", steps::lintian),
    Step::new("long: routed", steps::long_routed),
    Step::new("long: l2tp", steps::long_l2tp),
    Step::new("long: l2tp routed", steps::routed_l2tp),
    Step::new("long: limits", steps::long_limits),
    Step::new("long: model", steps::long_model),
    Step::new("long: planted bugs", steps::planted_bugs),
    Step::new("long: planted model bugs", steps::planted_model_bugs),
    Step::new("long: chaos", steps::long_chaos),
    Step::new("long: console", steps::long_console),
    Step::new("long: powercut", steps::long_powercut),
    Step::new("long: fuzz corpus", steps::long_fuzz),
    Step::new("long: kernel", steps::long_kernel),
    Step::new("long: hardware", steps::long_hardware),
    Step::new("long: upgrade", steps::upgrade),
];

/// Steps without timing assertions. They run at idle priority, on the CPU time that the others leave. The fuzz corpus is
/// first because it needs no cargo: the unit tests must get cargo's lock on the target directory before these do.
const BACKGROUND: &[Step] = &[
    Step::new("fuzz corpus", steps::fuzz),
    Step::new("clippy", steps::clippy),
    Step::new("alert rules", steps::alert_rules),
    Step::new("reference model", steps::reference_model),
    Step::new("simulation", steps::simulation),
    Step::new("doc tests", steps::doc),
];

/// The steps that `--fast` leaves out.
const SLOW: [&str; 3] = ["hardware", "lab: vm", "lab: chaos"];

/// Flags of `test`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Run only the steps whose name contains one of these words, after the build.
    #[arg(value_name = "STEP")]
    only: Vec<String>,
    /// Leave out the virtual machines and chaos.
    #[arg(long)]
    fast: bool,
    /// Also run the larger sizes, all cases of `hardware`, and `upgrade`, and install optional tools. Takes hours.
    #[arg(long, conflicts_with = "fast")]
    all: bool,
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

/// Installs the tests' packages during the build, and returns whether the build succeeded.
fn install_and_build(options: &Options, report: &Report) -> bool {
    let install = || {
        report.run(Step::new("packages", steps::packages));
        if options.all {
            report.run(Step::new("optional packages", steps::optional_packages));
        }
    };
    std::thread::scope(|scope| {
        // On a terminal, the compiler's output would hide the prompt for the installation.
        if options.serial || std::io::stdin().is_terminal() {
            install();
        } else {
            scope.spawn(install);
        }
        report.run(Step::new("build", steps::build))
    })
}

/// Runs the steps and prints the summary. A failed build skips the steps after it; no other failure stops the run.
///
/// # Errors
/// When a word on the command line matches no step. A failed step shows only in the exit code.
pub(crate) fn run(options: &Options) -> Result<ExitCode> {
    let long = if options.all { LONG } else { &[] };
    let with_deadlines = [ALONE, &STAGES.concat().concat()].concat();
    let after_build = [&with_deadlines, BACKGROUND, long].concat();
    let all = [CHECKS, &after_build].concat();
    let names: Vec<&str> = all.iter().map(|step| step.name).collect();
    for word in &options.only {
        let is_known = names.iter().any(|name| name.contains(word));
        ensure!(is_known, "no step matches {word:?}; the steps are: {}", names.join(", "));
    }

    // `upgrade` runs as a command of its own, which uses the incremental build.
    if options.only.is_empty() && !options.all {
        crate::host::build_once();
    }
    let report = Report::start();
    report.run(Step::new("build packages", steps::build_packages));
    report.run_all(&options.select(CHECKS));
    let in_order = options.select(&after_build);
    if !install_and_build(options, &report) {
        in_order.iter().for_each(|step| report.skip(step.name, "the build failed"));
    } else if options.serial {
        report.run_all(&in_order);
    } else {
        report.run_all(&options.select(ALONE));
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
        report.repeat_disturbed(&with_deadlines);
        report.run_all(&options.select(long));
    }
    println!("{report}");
    Ok(if report.failed() == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
