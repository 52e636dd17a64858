//! Repository automation: `cargo xtask <task>`.
//!
//! xtask compiles in seconds and depends on no other workspace crate, because it runs before their Debian build
//! dependencies are installed.

mod archive;
mod console;
mod debian;
mod dev;
mod ebpf;
mod generated;
mod guests;
mod hardware;
mod host;
mod lab;
mod model;
mod openapi;
mod package;
mod programs;
mod root_fs;
mod sim;
mod test;
mod tidy;
mod tools;
mod upgrade;
mod vm;
mod workspace;

use anyhow::Result;
use clap::{Parser, Subcommand};
use std::process::ExitCode;

/// Demo, tests, benchmarks and checks for Tandem.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Args {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Start a lab, connect subscribers, kill the active node and show that all sessions survive. Needs root.
    Demo(lab::Demo),
    /// Run one node with simulated subscribers, for the web console and the API. Does not need root.
    Dev(dev::Options),
    /// Run the tests: all unit tests and a lab for each feature, or with --all also the long ones.
    Test(test::Options),
    /// Run the unit tests of one crate.
    Unit(test::unit::Options),
    /// Run a lab scenario, or clean up after one.
    #[command(subcommand)]
    Lab(lab::LabTask),
    /// Run a benchmark on a release build. Needs root.
    #[command(subcommand)]
    Bench(lab::Bench),
    /// Inject seeded random faults and check all invariants. Needs root.
    Chaos(lab::Chaos),
    /// Simulate whole clusters under seeded faults, deterministically. Does not need root.
    Sim(sim::Options),
    /// Compare authorisation with a reference model, on seeded sequences. Does not need root.
    Model(model::Options),
    /// Upgrade a cluster from a former release and roll it back, with sessions, traffic and writes. Needs root.
    Upgrade(upgrade::Upgrade),
    /// Test real PPPoE clients in a virtual machine across a failover. Needs root.
    Vm(vm::Vm),
    /// Cut the power of nodes during writes and check that acknowledged data survives. Needs root.
    Powercut(guests::Powercut),
    /// Run the data plane tests on Debian's stock kernel. Needs root.
    Kernel(guests::Kernel),
    /// Run the daemon on Debian's kernels with emulated NICs, and account for every frame. Needs root.
    Hardware(hardware::Hardware),
    /// Write docs/openapi/tandem.json.
    Openapi {
        /// Fail if the file is out of date, instead of writing it.
        #[arg(long)]
        check: bool,
    },
    /// Regenerate the configuration and bngctl references in docs/reference.
    Docs,
    /// Regenerate the Rust code of the protobuf messages in raft-store/proto.
    Proto,
    /// Build the Debian package.
    Package(package::Options),
    /// Check repository rules: crate dependencies, event ids, metrics, file sizes, unfinished code, fuzz targets.
    Tidy,
}

fn main() -> ExitCode {
    match run(Args::parse().task) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(task: Task) -> Result<ExitCode> {
    match task {
        Task::Demo(demo) => demo.run(),
        Task::Dev(options) => dev::run(&options),
        Task::Docs => generated::docs().map(|()| ExitCode::SUCCESS),
        Task::Proto => generated::proto().map(|()| ExitCode::SUCCESS),
        Task::Unit(options) => test::unit::run(&options).map(|()| ExitCode::SUCCESS),
        Task::Test(options) => test::run(&options),
        Task::Lab(task) => task.run(),
        Task::Bench(bench) => bench.run(),
        Task::Chaos(chaos) => chaos.run(),
        Task::Sim(options) => sim::run(&options),
        Task::Model(options) => model::run(&options),
        Task::Upgrade(upgrade) => upgrade.run(),
        Task::Vm(vm) => vm.run(),
        Task::Powercut(powercut) => powercut.run(),
        Task::Kernel(kernel) => kernel.run(),
        Task::Hardware(hardware) => hardware.run(),
        Task::Openapi { check: true } => openapi::check().map(|()| ExitCode::SUCCESS),
        Task::Openapi { check: false } => openapi::write().map(|()| ExitCode::SUCCESS),
        Task::Package(options) => package::run(&options),
        Task::Tidy => tidy::run().map(|()| ExitCode::SUCCESS),
    }
}
