//! The list of steps.

use super::report::{Done, Notes};
use super::site::Site;
use super::subjects::{self, Subject};
use super::verdicts::{self, check_counts};
use super::{features, unit, work};
use crate::guests::GUESTS;
use crate::lab;
use crate::programs::Program;
use anyhow::Result;
use serde_json::Value;
use std::time::Duration;

/// The parts of the kernel tests and of the hardware cases. Each part is a step, so that none takes too long.
pub(super) const KERNEL_PARTS: [&str; 9] = [
    "kernel-1", "kernel-2", "kernel-3", "kernel-4", "kernel-5", "kernel-6", "kernel-7", "kernel-8",
    "kernel-9",
];
pub(super) const HARDWARE_PARTS: [&str; 5] =
    ["hardware-1", "hardware-2", "hardware-3", "hardware-4", "hardware-5"];

/// As an input of a step, this stands for every file of the checkout.
const EVERYTHING: &[&str] = &[""];
/// The files of the Debian package, apart from the programs and the manual.
const PACKAGING: &[&str] = &["deploy/", "xtask/src/package", "xtask/src/root_fs.rs"];
/// The step's name, the kind of host and the Debian release of each further package test. The step `package` has two NICs
/// and this host's release.
const HOSTS: [(&str, &str, &str); 9] = [
    ("package-12-management-nic", "management-nic", "bookworm"),
    ("package-12-ifupdown", "ifupdown", "bookworm"),
    ("package-12-ufw", "ufw", "bookworm"),
    ("package-12-mac-filter", "mac-filter", "bookworm"),
    ("package-13-two-nics", "two-nics", "trixie"),
    ("package-13-ifupdown", "ifupdown", "trixie"),
    ("package-13-netplan", "netplan", "trixie"),
    ("package-13-firewalld", "firewalld", "trixie"),
    ("package-13-sudo", "sudo", "trixie"),
];

/// The runs that include a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tier {
    /// `test` and `test --all`.
    Both,
    /// Only `test`, because `--all` has a long form of it. The names of those begin with its name.
    Short,
    /// Only `test --all`.
    Long,
}

/// What may run beside a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    /// A static check that takes seconds.
    BeforeBuild,
    /// It measures rates or recovery times. Nothing runs beside it: a hypervisor may pause a virtual machine whose CPUs
    /// are all busy, whatever the priority of the work.
    Alone,
    /// It has deadlines that a second lab can break. Only idle steps run beside it.
    Exclusive,
    /// It uses at most one core. Two of these run at once; three miss their deadlines on a slow host.
    Paired,
    /// It has no deadlines, and runs at idle priority on the CPU time that the others leave.
    Idle,
}

/// Checks the line of JSON that a lab prints last.
pub(super) type Verdict = fn(&Value) -> Result<Done>;

#[derive(Clone, Copy)]
enum Work {
    /// The `lab` program with these space-separated arguments.
    Lab(&'static str, Verdict),
    Function(fn(&Site, &mut Notes) -> Result<Done>),
    /// One of several parts, counted from 0.
    Part(fn(usize, &Site, &mut Notes) -> Result<Done>, usize),
    /// The part of the power cut lab with this name.
    Powercut(&'static str),
    /// The package test on a kind of host with a Debian release.
    Host {
        kind: &'static str,
        release: &'static str,
    },
}

/// A named part of the test run.
#[derive(Clone, Copy)]
pub(super) struct Step {
    pub(super) name: &'static str,
    pub(super) tier: Tier,
    pub(super) load: Load,
    /// The usual duration on two cores, rounded.
    minutes: u64,
    /// The programs that it runs. Their sources are its inputs, unless it has a subject.
    pub(super) programs: &'static [Program],
    pub(super) subject: Option<Subject>,
    /// The path prefixes of its further inputs.
    pub(super) files: &'static [&'static str],
    work: Work,
}

impl Step {
    pub(super) fn expected(&self) -> Duration {
        Duration::from_secs(60 * self.minutes)
    }

    pub(super) fn run(&self, site: &Site, notes: &mut Notes) -> Result<Done> {
        match self.work {
            Work::Lab(arguments, verdict) => {
                site.lab(&Vec::from_iter(arguments.split(' ')), notes, verdict)
            }
            Work::Function(function) => function(site, notes),
            Work::Part(function, part) => function(part, site, notes),
            Work::Powercut(part) => work::powercut(part, site, notes),
            Work::Host { kind, release } => work::one_server_on(kind, release, site, notes),
        }
    }

    fn short(self) -> Self {
        Self { tier: Tier::Short, ..self }
    }

    fn long(self) -> Self {
        Self { tier: Tier::Long, ..self }
    }

    fn runs(self, programs: &'static [Program]) -> Self {
        Self { programs, ..self }
    }

    fn runs_lab(self, scenario: &str) -> Self {
        self.runs(lab::programs_of(&[scenario]))
    }

    fn about(self, subject: Subject) -> Self {
        Self { subject: Some(subject), ..self }
    }

    fn reads(self, files: &'static [&'static str]) -> Self {
        Self { files, ..self }
    }
}

impl Load {
    /// Returns a step of both tiers that calls `function`.
    pub(super) fn step(
        self,
        name: &'static str,
        minutes: u64,
        function: fn(&Site, &mut Notes) -> Result<Done>,
    ) -> Step {
        self.with_work(name, minutes, Work::Function(function))
    }

    /// Returns a step of both tiers that runs a lab.
    fn lab(
        self,
        name: &'static str,
        minutes: u64,
        arguments: &'static str,
        verdict: Verdict,
    ) -> Step {
        let programs = lab::programs_of(&Vec::from_iter(arguments.split(' ')));
        self.with_work(name, minutes, Work::Lab(arguments, verdict)).runs(programs)
    }

    fn with_work(self, name: &'static str, minutes: u64, work: Work) -> Step {
        Step {
            name,
            tier: Tier::Both,
            load: self,
            minutes,
            programs: &[],
            subject: None,
            files: &[],
            work,
        }
    }
}

/// Returns all steps. Those with the same load start in this order.
pub(super) fn all() -> Vec<Step> {
    [before_build(), alone(), exclusive(), paired(), idle()].concat()
}

fn before_build() -> Vec<Step> {
    use Load::BeforeBuild;
    vec![
        BeforeBuild.step("format", 0, work::format).reads(EVERYTHING),
        BeforeBuild.step("tidy", 0, work::tidy).reads(EVERYTHING),
        BeforeBuild.step("features", 0, features::check).reads(EVERYTHING),
        BeforeBuild.step("cargo-deny", 0, work::deny).reads(&["deny.toml"]),
    ]
}

fn alone() -> Vec<Step> {
    use Load::Alone;
    // Three debug builds and this many clients saturate a small host, so the nodes need the slow timers.
    let storm = "storm --clients 2000 --profile wan";
    let slow_radius = "storm --radius-rate 80 --profile wan";
    let l2tp = "l2tp --quick --sessions 10000 --tunnels 100 --takeovers 20";
    vec![
        Alone.lab("demo", 1, "demo", verdicts::demo),
        Alone.lab("storm", 1, storm, verdicts::storm),
        Alone
            .lab("slow-radius", 4, slow_radius, verdicts::slow_radius)
            .about(subjects::LOGINS)
            .long(),
        Alone.lab("access", 2, "access", check_counts),
        Alone.lab("limits", 1, "limits --quick", check_counts).short(),
        Alone.lab("limits-long", 1, "limits", check_counts).about(subjects::SHARED_LIMITS).long(),
        Alone.step("chaos", 2, work::chaos).runs_lab("chaos").short(),
        Alone
            .step("chaos-long", 11, work::long_chaos)
            .runs_lab("chaos")
            .about(subjects::FAILOVER)
            .long(),
        Alone.lab("migrate", 3, "migrate", check_counts).about(subjects::MIGRATION).long(),
        Alone.lab("quality", 4, "quality", check_counts).about(subjects::LINE_QUALITY).long(),
        Alone.lab("n-plus-one", 2, "n-plus-one", check_counts).about(subjects::FAILOVER).long(),
        Alone
            .step("bench-setup", 1, work::bench_setup)
            .runs_lab("bench-setup")
            .about(subjects::LOGINS)
            .long(),
        Alone.step("vm", 2, work::vm).runs_lab("vm").about(subjects::LOGINS).long(),
        // The steps run debug builds, of which a small host cannot carry the full size.
        Alone
            .lab("soak", 14, "soak --minutes 12 --subscribers 4000", verdicts::soak)
            .about(subjects::SOAK)
            .long(),
        Alone.lab("l2tp-long", 10, l2tp, check_counts).about(subjects::L2TP).long(),
    ]
}

fn exclusive() -> Vec<Step> {
    use Load::Exclusive;
    const MODEL_LAB: &[Program] = &[Program::Reference, Program::Bngd];
    let routed_l2tp = "l2tp --quick --core bgp --takeovers 3";
    vec![
        Exclusive.step("unit", 12, unit::short).runs(&[Program::UnitTests]).reads(EVERYTHING),
        Exclusive.step("unit-long", 5, unit::long).runs(&[Program::UnitTests]).long(),
        Exclusive.step("package", 2, work::one_server).runs_lab("install").reads(PACKAGING),
        Exclusive
            .step("package-three-nodes", 2, work::three_nodes)
            .runs_lab("install")
            .reads(PACKAGING)
            .about(subjects::INSTALLATION)
            .long(),
        // Each of these uses more than one core. On a slow host, a pair with one of them misses even the `wan` timers.
        Exclusive.lab("routed", 3, "routed --quick", check_counts).short(),
        Exclusive
            .lab("routed-bgp", 2, "routed --quick --only bgp", check_counts)
            .about(subjects::ROUTED_CORE)
            .long(),
        Exclusive
            .lab("routed-ospf", 3, "routed --quick --only ospf", check_counts)
            .about(subjects::ROUTED_CORE)
            .long(),
        Exclusive.lab("l2tp", 2, "l2tp --quick --sessions 40 --takeovers 3", check_counts).short(),
        Exclusive.lab("l2tp-routed", 2, routed_l2tp, check_counts).about(subjects::L2TP).long(),
        Exclusive
            .lab("interrupted", 1, "interrupted", verdicts::interrupted)
            .about(subjects::LAB)
            .long(),
        Exclusive
            .step("model-lab", 6, work::model_lab)
            .runs(MODEL_LAB)
            .about(subjects::REFERENCE_MODEL)
            .long(),
        Exclusive
            .step("former-release", 17, work::former_release)
            .reads(&["xtask/src/upgrade.rs"])
            .long(),
        Exclusive
            .step("upgrade", 4, work::upgrade)
            .runs_lab("upgrade")
            .reads(&["xtask/src/upgrade.rs"])
            .long(),
    ]
}

/// The longest come first, so that both lanes end at about the same time.
fn paired() -> Vec<Step> {
    use Load::Paired;
    const KERNEL: &[Program] = &[Program::Guests, Program::KernelTests];
    let mut steps = vec![
        Paired.step("hardware", 3, work::hardware).runs(GUESTS).about(subjects::HARDWARE).short(),
        Paired.step("kernel", 5, work::kernel).runs(KERNEL).about(subjects::KERNEL).short(),
        Paired
            .with_work("powercut-writes", 9, Work::Powercut("writes"))
            .runs(GUESTS)
            .about(subjects::POWER_CUTS)
            .long(),
        Paired
            .with_work("powercut-cluster", 3, Work::Powercut("cluster"))
            .runs(GUESTS)
            .about(subjects::POWER_CUTS)
            .long(),
        Paired
            .with_work("powercut-aimed", 6, Work::Powercut("aimed"))
            .runs(GUESTS)
            .about(subjects::POWER_CUTS)
            .long(),
        Paired
            .step("package-by-hand", 7, work::by_hand)
            .runs_lab("install")
            .reads(PACKAGING)
            .about(subjects::INSTALLATION)
            .long(),
        Paired.step("console", 3, work::console).runs_lab("console").short(),
        Paired
            .step("console-long", 8, work::long_console)
            .runs_lab("console")
            .about(subjects::CONSOLE)
            .long(),
        Paired.lab("billing", 3, "billing", check_counts),
        Paired.lab("import", 1, "import", check_counts).about(subjects::MIGRATION).long(),
        Paired
            .lab("l2tp-only", 1, "l2tp --only-tunnels", check_counts)
            .about(subjects::L2TP)
            .long(),
        Paired.lab("site", 2, "site --quick", check_counts).short(),
        Paired.lab("site-long", 5, "site", check_counts).about(subjects::DOCTOR).long(),
        Paired.lab("noc", 1, "noc", check_counts),
        Paired.lab("core", 1, "core", check_counts),
        Paired.lab("companions", 2, "companions", check_counts),
        Paired.lab("addons", 1, "addons", check_counts),
        Paired.lab("aaa", 1, "aaa", verdicts::radius),
        Paired.lab("policy", 1, "policy", verdicts::policy),
        Paired.lab("radius", 1, "radius", verdicts::radius),
    ];
    for (name, kind, release) in HOSTS {
        let step = Paired.with_work(name, 2, Work::Host { kind, release });
        steps.push(step.runs_lab("install").reads(PACKAGING).about(subjects::INSTALLATION).long());
    }
    for (part, name) in HARDWARE_PARTS.into_iter().enumerate() {
        steps.push(
            Paired
                .with_work(name, 9, Work::Part(work::hardware_part, part))
                .runs(GUESTS)
                .about(subjects::HARDWARE)
                .long(),
        );
    }
    for (part, name) in KERNEL_PARTS.into_iter().enumerate() {
        const PROGRAMS: &[Program] = &[Program::Guests, Program::KernelTests, Program::Bngd];
        steps.push(
            Paired
                .with_work(name, 12, Work::Part(work::kernel_part, part))
                .runs(PROGRAMS)
                .about(subjects::KERNEL)
                .long(),
        );
    }
    steps
}

/// The first needs no cargo, so that the unit tests get cargo's lock on the target directory before these do.
fn idle() -> Vec<Step> {
    use Load::Idle;
    vec![
        Idle.step("fuzz", 1, work::fuzz).runs(&[Program::Replay]).short(),
        Idle.step("fuzz-long", 1, work::long_fuzz).runs(&[Program::Replay]).long(),
        Idle.step("clippy", 1, work::clippy).runs(&[Program::UnitTests]).reads(&["clippy.toml"]),
        Idle.step("doc-tests", 1, work::doc_tests).reads(EVERYTHING),
        Idle.step("alert-rules", 0, work::alert_rules).reads(&["deploy/prometheus/"]),
        Idle.step("model", 1, work::model).runs(&[Program::Reference]).short(),
        Idle.step("model-long", 3, work::long_model)
            .runs(&[Program::Reference])
            .about(subjects::REFERENCE_MODEL)
            .long(),
        Idle.step("model-bugs", 5, work::model_bugs)
            .runs(&[Program::Reference])
            .about(subjects::REFERENCE_MODEL)
            .long(),
        Idle.step("simulation", 3, work::simulation)
            .runs(&[Program::Sim])
            .about(subjects::SIMULATION),
        Idle.step("simulation-bugs", 10, work::simulation_bugs)
            .runs(&[Program::Sim])
            .about(subjects::SIMULATION)
            .long(),
        Idle.step("lintian", 2, work::lintian)
            .runs(&[Program::Bngd, Program::Bngctl])
            .reads(PACKAGING)
            .long(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A path that matches nothing would keep a pass valid for ever.
    #[test]
    fn each_path_of_a_step_matches_a_file() {
        let files = crate::workspace::files().unwrap();
        for step in all() {
            for path in step.subject.unwrap_or_default().iter().chain(step.files) {
                assert!(files.iter().any(|file| file.starts_with(path)), "{}: {path}", step.name);
            }
        }
    }

    #[test]
    fn no_step_is_expected_to_take_more_than_twenty_minutes() {
        for step in all() {
            assert!(step.minutes <= 20, "split {}", step.name);
        }
    }
}
