//! Runs system tools with a script on standard input.

use crate::error::DataplaneError;
use crate::sys::monitor;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};

/// Debian's program directories.
const PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/sbin:/usr/local/bin";
/// Timeout of one run. The slowest case, 10,000 HTB classes on veth, takes 5 s.
const TOOL_TIMEOUT_S: u64 = 60;
/// Maximum length of a tool's error output in an error.
const DETAIL_BYTES_MAX: usize = 600;

/// A program and the Debian package that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tool {
    /// Program name, looked up in Debian's program directories.
    pub program: &'static str,
    /// The package. If Debian has none it is empty, and the program is looked up in `PATH` first.
    pub package: &'static str,
}

pub(crate) const TC: Tool = Tool { program: "tc", package: "iproute2" };
pub(crate) const IP: Tool = Tool { program: "ip", package: "iproute2" };
/// FRR's command shell.
pub const VTYSH: Tool = Tool { program: "vtysh", package: "frr" };
pub(crate) const HOSTNAMECTL: Tool = Tool { program: "hostnamectl", package: "systemd" };
pub(crate) const TIMEDATECTL: Tool = Tool { program: "timedatectl", package: "systemd" };
pub(crate) const NFT: Tool = Tool { program: "nft", package: "nftables" };

impl Tool {
    /// Returns the path of the program, if it is installed.
    #[must_use]
    pub fn path(self) -> Option<PathBuf> {
        // A program that Debian does not package may be installed anywhere in the process's own `PATH`.
        let own = if self.package.is_empty() {
            std::env::var("PATH").unwrap_or_default()
        } else {
            String::new()
        };
        own.split(':')
            .chain(PATH.split(':'))
            .filter(|directory| directory.starts_with('/'))
            .map(|directory| Path::new(directory).join(self.program))
            .find(|path| path.is_file())
    }

    fn missing(self, source: std::io::Error) -> DataplaneError {
        DataplaneError::ToolMissing { program: self.program, package: self.package, source }
    }

    fn spawn(self, args: &[&str]) -> Result<Child, DataplaneError> {
        // Resolve the path here. A bare name with a custom `PATH` makes std use `fork`, which stalls all threads while
        // it copies the page tables.
        let path = self.path().ok_or_else(|| self.missing(nix::errno::Errno::ENOENT.into()))?;
        let child = Command::new(path)
            .arg0(self.program)
            .args(args)
            .env("PATH", PATH)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(|e| self.missing(e))?;
        // The monitor must not take the tool's changes for those of another program.
        if let Some(process) = child.id() {
            monitor::own_tool(process);
        }
        Ok(child)
    }

    async fn within_timeout<T>(
        self,
        io: impl Future<Output = std::io::Result<T>>,
    ) -> Result<T, DataplaneError> {
        tokio::time::timeout(Duration::from_secs(TOOL_TIMEOUT_S), io)
            .await
            .map_err(|_| DataplaneError::ToolSlow {
                program: self.program,
                bound_s: TOOL_TIMEOUT_S,
            })?
            .map_err(|e| self.missing(e))
    }

    /// Returns the first bytes of the tool's standard output, and then kills it. Its exit status is ignored.
    pub(crate) async fn head(
        self,
        args: &[&str],
        bytes_max: u64,
    ) -> Result<String, DataplaneError> {
        let mut child = self.spawn(args)?;
        let mut bytes = Vec::new();
        if let Some(stdout) = child.stdout.take() {
            self.within_timeout(stdout.take(bytes_max).read_to_end(&mut bytes)).await?;
        }
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Runs the tool with `script` on standard input and returns its standard output.
    ///
    /// # Errors
    /// [`DataplaneError::ToolMissing`], [`DataplaneError::ToolSlow`], or [`DataplaneError::Tool`] with its error
    /// output.
    pub async fn run(self, args: &[&str], script: &str) -> Result<String, DataplaneError> {
        let mut child = self.spawn(args)?;
        let mut stdin = child.stdin.take();
        let feed = async {
            if let Some(pipe) = stdin.as_mut() {
                // If the tool stops reading, its standard error has the reason.
                let _ = pipe.write_all(script.as_bytes()).await;
            }
            // Closing the pipe ends the script. The tool would otherwise wait for more.
            drop(stdin);
        };
        // Write and read at the same time, or a full pipe could block both sides.
        let both = async { tokio::join!(feed, child.wait_with_output()).1 };
        let output = self.within_timeout(both).await?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy_owned(output.stdout));
        }

        // The tools of FRR, the routing daemon, print a `vtysh_pam:` line for each `vtysh` that they start as an
        // unprivileged user. Those lines would crowd the real error out of the shortened report.
        let [stderr, stdout] = [&output.stderr, &output.stdout].map(|bytes| {
            let text = String::from_utf8_lossy(bytes);
            Vec::from_iter(text.lines().filter(|line| !line.starts_with("vtysh_pam:"))).join("\n")
        });
        // FRR's tools may report their errors on standard output.
        let is_frr = self.package.starts_with(VTYSH.package);
        let report = if is_frr { stderr + "\n" + &stdout } else { stderr };
        let mut detail = report.trim().to_owned();
        let mut cut = detail.len().min(DETAIL_BYTES_MAX);
        while !detail.is_char_boundary(cut) {
            cut -= 1;
        }
        detail.truncate(cut);
        Err(DataplaneError::Tool { program: self.program, detail })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    /// Minor page faults of this thread so far: proc_pid_stat(5).
    fn faults() -> usize {
        let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
        stat.rsplit_once(") ").unwrap().1.split(' ').nth(7).unwrap().parse().unwrap()
    }

    #[tokio::test]
    async fn a_tool_starts_without_a_copy_of_the_daemons_memory() {
        const PAGES: usize = 256;
        let mut memory = std::hint::black_box(vec![1_u8; PAGES * 4096]);
        let cat = Tool { program: "cat", package: "coreutils" };
        assert_eq!(cat.run(&[], "words").await.unwrap(), "words");
        // After a `fork`, the first write to each page is a fault.
        let before = faults();
        memory.fill(2);
        std::hint::black_box(&memory);
        let faults = faults() - before;
        assert!(faults < PAGES / 2, "{faults} faults");
    }

    #[tokio::test]
    async fn a_missing_tool_names_its_package() {
        for program in ["no-such-tool", "/usr/lib/no-such-tool"] {
            let error = Tool { program, package: "tools" }.run(&[], "").await.unwrap_err();
            assert_matches!(error, DataplaneError::ToolMissing { package: "tools", .. });
        }
    }
}
