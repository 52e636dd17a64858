//! A client for the socket on which an FRR daemon takes commands from `vtysh`. It costs far less than starting that.

use std::io;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

/// Timeout of one command. A daemon that loads a full table responds late.
const TIMEOUT: Duration = Duration::from_secs(10);
const OUTPUT_BYTES_MAX: usize = 4 << 20;

/// A connection to one daemon.
struct Vty(UnixStream);

impl Vty {
    /// Connects to `program`, whose socket is in `dir`.
    async fn connect(dir: &Path, program: &str) -> io::Result<Self> {
        UnixStream::connect(dir.join(format!("{program}.vty"))).await.map(Self)
    }

    /// Runs a command and returns its output.
    async fn run(&mut self, command: &str) -> io::Result<String> {
        tokio::time::timeout(TIMEOUT, self.exchange(command)).await?
    }

    /// Sends a command and reads its output. A command ends with a zero byte. The output ends with three zero bytes and
    /// a status byte.
    async fn exchange(&mut self, command: &str) -> io::Result<String> {
        self.0.write_all(format!("{command}\0").as_bytes()).await?;
        let mut output = Vec::new();
        while output.len() < OUTPUT_BYTES_MAX && self.0.read_buf(&mut output).await? > 0 {
            if let [text @ .., 0, 0, 0, status] = &output[..] {
                let text = String::from_utf8_lossy(text).into_owned();
                return if *status == 0 {
                    Ok(text)
                } else {
                    Err(io::Error::other(format!("{command}: {text}")))
                };
            }
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

/// Runs one command in the daemon `program`, whose socket is in `dir`, and returns its output.
pub(super) async fn query(dir: &Path, program: &str, command: &str) -> io::Result<String> {
    let mut vty = Vty::connect(dir, program).await?;
    vty.run(command).await
}

/// Runs configuration commands in a daemon.
pub(crate) async fn configure(dir: &Path, program: &str, commands: &[String]) -> io::Result<()> {
    let mut vty = Vty::connect(dir, program).await?;
    let mut lines = vec!["enable", "configure terminal"];
    lines.extend(commands.iter().flat_map(|command| command.lines()));
    lines.push("end");
    for line in lines {
        vty.run(line).await?;
    }
    Ok(())
}
