//! The `guests` binary: tests under Debian's stock kernels, in User-Mode Linux or QEMU. `cargo xtask` builds and runs it.

use anyhow::{Result, anyhow};
use chaos_tests::uml::{self, kernel};
use chaos_tests::{hardware, powercut};
use clap::{Parser, Subcommand};
use std::process::ExitCode;

/// Power cuts, kernel tests and emulated NICs under Debian's stock kernel. Needs root.
#[derive(Parser)]
struct Args {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Cut power to real nodes during API writes and check that no acknowledged write is lost.
    Powercut(powercut::PowercutArgs),
    /// Power off the guest during a storage operation; runs inside the guest.
    #[command(hide = true)]
    Watch(powercut::WatchArgs),
    /// Run the data plane's kernel tests.
    Kernel(kernel::KernelArgs),
    /// Run the daemon with emulated NICs, and account for every frame.
    Hardware(hardware::HardwareArgs),
    /// Print the names of the cases of `hardware`; used by `cargo xtask`.
    #[command(hide = true)]
    HardwareCases,
    /// Print the flags of `hardware` that these cases need; used by `cargo xtask`.
    #[command(hide = true)]
    HardwareNeeds {
        /// Words that select cases.
        only: Vec<String>,
    },
}

fn main() -> ExitCode {
    match run(Args::parse().task) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("guests: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(task: Task) -> Result<()> {
    match task {
        Task::Watch(args) => powercut::watch(&args),
        Task::HardwareCases => hardware::print_cases(),
        Task::HardwareNeeds { only } => hardware::print_needs(&only),
        Task::Hardware(args) => {
            raft_store::crypto_provider();
            hardware::run(&args)
        }
        Task::Powercut(args) => {
            prepare()?;
            powercut::run(&args)
        }
        Task::Kernel(args) => {
            prepare()?;
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(kernel::run(&args))
        }
    }
}

fn prepare() -> Result<()> {
    if let Some(reason) = uml::missing() {
        return Err(anyhow!(reason));
    }
    raft_store::crypto_provider();
    Ok(())
}
