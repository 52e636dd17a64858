//! A QEMU guest on the access switch, controlled through its serial console.

use crate::lab::cluster::{PASSWORD, eventually};
use crate::lab::topology::{TARGET, TARGET6, Topology};
use anyhow::{Context as _, Result, ensure};
use dataplane::boottime_now;
use model::Tick;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

const TAP: &str = "acc-vm";
/// QEMU accelerators to try, each with a timeout for the first output. KVM may be present but unable to boot a guest,
/// and multi-threaded TCG may hang on a busy host.
const ACCELERATORS: [(&str, Duration); 3] = [
    ("kvm", Duration::from_secs(6)),
    ("tcg,thread=multi", Duration::from_secs(90)),
    ("tcg,thread=single", Duration::from_secs(90)),
];
/// The line that `guest.sh` prints when setup is done, and its timeout after the first output.
const READY: (&str, Duration) = ("subscribers dial", Duration::from_secs(60));

/// A line of console output from the guest.
#[derive(Clone, Debug)]
pub(super) struct ConsoleLine {
    pub(super) at: Tick,
    pub(super) by: String,
    pub(super) what: String,
}

/// A running guest, killed on drop.
pub(super) struct Guest {
    machine: Child,
    output: Arc<Mutex<Vec<ConsoleLine>>>,
    /// The QEMU accelerator in use.
    pub(super) accelerator: &'static str,
}

impl Guest {
    /// Connects the guest to the access switch and boots it. `lines` is the subscriber list for `guest.sh`.
    ///
    /// # Errors
    /// Fails if the guest does not become ready with any accelerator.
    pub(super) async fn start(
        topology: &Topology,
        kernel: &Path,
        initrd: &Path,
        lines: &str,
    ) -> Result<Self> {
        topology.add_tap("acc", TAP)?;
        let mut last = None;
        for (accelerator, timeout) in ACCELERATORS {
            let guest = Self::boot(kernel, initrd, lines, accelerator)?;
            match guest.ready(timeout).await {
                Ok(()) => return Ok(guest),
                Err(error) => last = Some(error.context(format!("with {accelerator}"))),
            }
        }
        Err(last.context("no accelerator")?)
    }

    fn boot(kernel: &Path, initrd: &Path, lines: &str, accelerator: &'static str) -> Result<Self> {
        // The kernel passes unknown parameters to PID 1 as environment variables.
        let cmdline = format!(
            "console=ttyS0 quiet panic=-1 nokaslr mitigations=off \
             PASSWORD={PASSWORD} TARGET={TARGET} TARGET6={TARGET6} SUBSCRIBERS={lines}"
        );
        let tap = format!("tap,id=n0,ifname={TAP},script=no,downscript=no");
        // Disable offloads, so that frames look as they would on a wire.
        let nic = "virtio-net-pci,netdev=n0,csum=off,gso=off,guest_csum=off,mac=02:76:00:00:00:01";
        let mut machine = Command::new("nsenter")
            .args(["--net=/run/netns/tdm-sw", "qemu-system-x86_64"])
            .args(["-accel", accelerator, "-cpu", "max", "-smp", "2", "-m", "512"])
            .args(["-nodefaults", "-no-reboot", "-display", "none", "-serial", "stdio"])
            .args(["-netdev", &tap, "-device", nic, "-append", &cmdline, "-kernel"])
            .arg(kernel)
            .arg("-initrd")
            .arg(initrd)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit())
            .spawn()
            .context("cannot run qemu-system-x86_64; is the package qemu-system-x86 installed?")?;
        let stdout = machine.stdout.take().context("the serial line is a pipe")?;
        let output = Arc::new(Mutex::new(Vec::new()));
        let sink = output.clone();
        std::thread::Builder::new().name("guest".into()).spawn(move || {
            for line in BufReader::new(stdout).split(b'\n').map_while(Result::ok) {
                let line = String::from_utf8_lossy(&line);
                // Kernel messages have no prefix that any check looks for.
                let (by, what) = line.trim_end().split_once(": ").unwrap_or(("", line.trim_end()));
                let entry =
                    ConsoleLine { at: boottime_now(), by: by.to_owned(), what: what.to_owned() };
                sink.lock().unwrap_or_else(PoisonError::into_inner).push(entry);
            }
        })?;
        Ok(Self { machine, output, accelerator })
    }

    async fn ready(&self, timeout: Duration) -> Result<()> {
        eventually("the guest prints output", timeout, || async {
            ensure!(!self.all().is_empty(), "no serial console output");
            Ok(())
        })
        .await?;
        let (marker, timeout) = READY;
        eventually("the guest is ready", timeout, || async {
            let is_ready = self.output_of("guest").iter().any(|line| line.what.ends_with(marker));
            ensure!(is_ready, "its output:\n{}", self.last_output());
            Ok(())
        })
        .await
    }

    fn all(&self) -> Vec<ConsoleLine> {
        self.output.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the lines printed by the program `name`.
    pub(super) fn output_of(&self, name: &str) -> Vec<ConsoleLine> {
        self.all().into_iter().filter(|line| line.by == name).collect()
    }

    /// Disconnects all subscribers.
    ///
    /// # Errors
    /// Fails if the guest has exited.
    pub(super) fn disconnect(&mut self) -> Result<()> {
        let input = self.machine.stdin.as_mut().context("the serial line is a pipe")?;
        input.write_all(b"\n")?;
        Ok(input.flush()?)
    }

    /// Returns the last lines of output, for failure reports.
    pub(super) fn last_output(&self) -> String {
        const LINES: usize = 60;
        let all = self.all();
        let last = &all[all.len().saturating_sub(LINES)..];
        last.iter().map(|line| format!("{}: {}\n", line.by, line.what)).collect()
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        let _ = self.machine.kill();
        let _ = self.machine.wait();
    }
}
