//! A QEMU guest, controlled through its serial console.

use crate::lab::cluster::eventually;
use anyhow::{Context as _, Result, ensure};
use dataplane::boottime_now;
use model::Tick;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// QEMU accelerators to try, each with a timeout for the first output. KVM may be present but unable to boot a guest,
/// and multi-threaded TCG may hang on a busy host.
const ACCELERATORS: [(&str, Duration); 3] = [
    ("kvm", Duration::from_secs(6)),
    ("tcg,thread=multi", Duration::from_secs(90)),
    ("tcg,thread=single", Duration::from_secs(300)),
];
/// With these two features, Linux and glibc copy memory by `rep movsb`, which is emulated byte by byte.
const CPU: &str = "max,erms=off,fsrm=off";
/// Timeout for the guest's setup, after its first output.
const READY_WITHIN: Duration = Duration::from_secs(300);

/// How to boot a guest.
pub(crate) struct Boot<'a> {
    /// The emulator.
    pub(crate) qemu: &'a Path,
    /// Its options for CPUs, memory and devices.
    pub(crate) options: &'a [String],
    pub(crate) kernel: &'a Path,
    pub(crate) initrd: &'a Path,
    /// Kernel parameters. The kernel passes unknown ones to PID 1 as environment variables.
    pub(crate) parameters: &'a str,
    /// The end of the line that PID 1 prints after `guest: ` when its setup is done.
    pub(crate) ready: &'a str,
}

/// A line of console output from the guest.
#[derive(Clone, Debug)]
pub(crate) struct ConsoleLine {
    pub(crate) at: Tick,
    pub(crate) by: String,
    pub(crate) what: String,
}

/// A running guest, killed on drop.
pub(crate) struct Guest {
    machine: Child,
    output: Arc<Mutex<Vec<ConsoleLine>>>,
    /// The QEMU accelerator in use.
    pub(crate) accelerator: &'static str,
}

impl Guest {
    /// Boots a guest in the namespace of the switches.
    ///
    /// # Errors
    /// Fails if the guest does not become ready with any accelerator.
    pub(crate) async fn start(boot: &Boot<'_>) -> Result<Self> {
        let mut last = None;
        let skipped = usize::from(!Path::new("/dev/kvm").exists());
        for (accelerator, timeout) in ACCELERATORS.into_iter().skip(skipped) {
            let guest = Self::boot(boot, accelerator)?;
            match guest.ready(boot.ready, timeout).await {
                Ok(()) => return Ok(guest),
                Err(error) => last = Some(error.context(format!("with {accelerator}"))),
            }
        }
        Err(last.context("no accelerator")?)
    }

    fn boot(boot: &Boot<'_>, accelerator: &'static str) -> Result<Self> {
        let cmdline =
            format!("console=ttyS0 quiet panic=-1 nokaslr mitigations=off {}", boot.parameters);
        let mut machine = Command::new("nsenter")
            .args(["--net=/run/netns/tdm-sw", "setpriv", "--pdeathsig", "KILL"])
            .arg(boot.qemu)
            .args(["-accel", accelerator, "-cpu", CPU])
            .args(["-nodefaults", "-no-reboot", "-display", "none", "-serial", "stdio"])
            .args(boot.options)
            .args(["-append", &cmdline, "-kernel"])
            .arg(boot.kernel)
            .arg("-initrd")
            .arg(boot.initrd)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit())
            .spawn()
            .context("cannot run nsenter; is the package util-linux installed?")?;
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

    async fn ready(&self, marker: &str, timeout: Duration) -> Result<()> {
        eventually("the guest prints output", timeout, || async {
            ensure!(!self.all().is_empty(), "no serial console output");
            Ok(())
        })
        .await?;
        eventually("the guest is ready", READY_WITHIN, || async {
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
    pub(crate) fn output_of(&self, name: &str) -> Vec<ConsoleLine> {
        self.all().into_iter().filter(|line| line.by == name).collect()
    }

    /// Writes a line to the console.
    ///
    /// # Errors
    /// Fails if the guest has exited.
    pub(crate) fn send_line(&mut self, line: &str) -> Result<()> {
        let input = self.machine.stdin.as_mut().context("the serial line is a pipe")?;
        writeln!(input, "{line}")?;
        Ok(input.flush()?)
    }

    /// Returns the last lines of output, for failure reports.
    pub(crate) fn last_output(&self) -> String {
        const LINES: usize = 60;
        let all = self.all();
        let last = &all[all.len().saturating_sub(LINES)..];
        last.iter().map(|line| format!("{}: {}\n", line.by, line.what)).collect()
    }

    /// Returns whether QEMU has exited, as it does when the guest's kernel panics.
    pub(crate) fn has_exited(&mut self) -> bool {
        matches!(self.machine.try_wait(), Ok(Some(_)))
    }

    /// Ends QEMU at once.
    pub(crate) fn cut_power(&mut self) {
        let _ = self.machine.kill();
        let _ = self.machine.wait();
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        self.cut_power();
    }
}
