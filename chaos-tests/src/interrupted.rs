//! Checks that a lab cleans up completely, whenever it is interrupted.

use crate::lab::cluster::eventually;
use crate::lab::{netns, topology};
use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;
use tokio::time::timeout;

/// Timeout for reaching a stage, and for exiting after the signal.
const WITHIN: Duration = Duration::from_secs(30);

/// Command-line options of the check.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct InterruptedArgs {
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// A stage of the demo at which it is interrupted.
struct Stage {
    name: &'static str,
    signal: Signal,
    is_reached: fn() -> Result<bool>,
}

const STAGES: [Stage; 3] = [
    Stage {
        name: "during network setup",
        signal: Signal::SIGINT,
        is_reached: || Ok(!netns::existing()?.is_empty()),
    },
    Stage {
        name: "during cluster startup",
        signal: Signal::SIGINT,
        is_reached: || Ok(Path::new(topology::WORK_DIR).join("n1/bngd.log").exists()),
    },
    Stage {
        name: "while subscribers connect, by SIGTERM",
        signal: Signal::SIGTERM,
        is_reached: || {
            let log = Path::new(topology::WORK_DIR).join("n1/bngd.log");
            Ok(std::fs::read_to_string(log).is_ok_and(|log| log.contains("serving subscribers")))
        },
    },
];

/// Starts a demo for each stage, interrupts it there, and checks for leftovers.
///
/// # Errors
/// Fails if the cleanup is incomplete.
pub async fn run(args: InterruptedArgs) -> Result<()> {
    for stage in &STAGES {
        interrupt(stage).await.with_context(|| format!("a demo interrupted {}", stage.name))?;
        if !args.json {
            println!("interrupted {}: nothing is left", stage.name);
        }
    }
    println!("{}", serde_json::json!({"interrupted": STAGES.len()}));
    Ok(())
}

async fn interrupt(stage: &Stage) -> Result<()> {
    topology::clean()?;
    let mut demo = Command::new(std::env::current_exe()?)
        .args(["demo", "--json"])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    eventually("the stage is reached", WITHIN, || async {
        ensure!((stage.is_reached)()?, "not yet");
        Ok(())
    })
    .await?;
    // Simulate the scratch directory of a benchmark.
    std::fs::create_dir_all(topology::SCRATCH_DIR)?;
    let pid = demo.id().context("the demo exited early")?;
    kill(Pid::from_raw(i32::try_from(pid)?), stage.signal)?;
    let status = timeout(WITHIN, demo.wait()).await.context("the demo did not exit")??;
    ensure!(!status.success(), "the interrupted demo reported success");
    let left = netns::existing()?;
    ensure!(left.is_empty(), "namespaces are left: {left:?}");
    for dir in [topology::WORK_DIR, topology::SCRATCH_DIR] {
        ensure!(!Path::new(dir).exists(), "{dir} is left");
    }
    Ok(())
}
