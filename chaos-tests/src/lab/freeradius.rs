//! Runs FreeRADIUS with Debian's default configuration, adapted by each scenario.

use super::netns::run;
use super::topology::WORK_DIR;
use anyhow::{Context as _, Result, bail, ensure};
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Debian's configuration directory.
const DEBIAN: &str = "/etc/freeradius/3.0";
/// Required files and their packages.
const NEEDED: [(&str, &str); 3] = [
    ("/usr/sbin/freeradius", "freeradius"),
    ("/usr/lib/freeradius/rlm_rest.so", "freeradius-rest"),
    ("/usr/bin/radclient", "freeradius-utils"),
];

/// The first package that is missing.
#[must_use]
pub fn missing() -> Option<&'static str> {
    let missing = NEEDED.iter().find(|(file, _)| !Path::new(file).exists());
    missing.map(|(_, package)| *package)
}

/// A FreeRADIUS server, killed on drop.
pub struct FreeRadius {
    dir: PathBuf,
    child: Option<Child>,
}

impl FreeRadius {
    /// Copies Debian's configuration without its virtual servers, lets `prepare` complete it, and starts the server.
    ///
    /// # Errors
    /// Fails if the configuration cannot be written or the process does not start.
    pub fn start(prepare: impl FnOnce(&Path) -> Result<()>) -> Result<Self> {
        Self::start_named("freeradius", prepare)
    }

    /// Like [`FreeRadius::start`], for a lab with several servers. `name` is that of the server's directory.
    ///
    /// # Errors
    /// Fails if the configuration cannot be written or the process does not start.
    pub fn start_named(name: &str, prepare: impl FnOnce(&Path) -> Result<()>) -> Result<Self> {
        let dir = PathBuf::from(WORK_DIR).join(name);
        run("cp", &["-a", DEBIAN, &dir.display().to_string()])?;
        for old in ["sites-enabled/default", "sites-enabled/inner-tunnel", "mods-enabled/eap"] {
            fs::remove_file(dir.join(old))
                .with_context(|| format!("{old} is missing from Debian's configuration"))?;
        }
        prepare(&dir)?;
        // Use private directories instead of the host's, which would need other permissions.
        let main = dir.join("radiusd.conf");
        let mut text = String::new();
        for line in fs::read_to_string(&main)?.lines() {
            let place = dir.display();
            match line.split(" = ").next().unwrap_or_default().trim() {
                name @ ("raddbdir" | "logdir" | "run_dir") => writeln!(text, "{name} = {place}")?,
                "user" | "group" => {}
                _ => writeln!(text, "{line}")?,
            }
        }
        fs::write(main, text)?;
        let mut this = Self { dir, child: None };
        this.resume()?;
        Ok(this)
    }

    /// Starts its process, with a new log.
    ///
    /// # Errors
    /// Fails if the process cannot be started.
    pub fn resume(&mut self) -> Result<()> {
        let log = File::create(self.dir.join("freeradius.log"))?;
        let child = Command::new("freeradius")
            .args(["-f", "-l", "stdout", "-d"])
            .arg(&self.dir)
            .stdin(Stdio::null())
            .stderr(log.try_clone()?)
            .stdout(log)
            .spawn()
            .context("cannot start freeradius")?;
        self.child = Some(child);
        Ok(())
    }

    /// Kills the process and keeps its files.
    ///
    /// # Errors
    /// Fails if the process does not exit.
    pub fn stop(&mut self) -> Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// The directory with its configuration and logs.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Checks that it is ready for requests.
    ///
    /// # Errors
    /// Fails if the server is not ready; the error includes the end of its log.
    pub fn ready(&self) -> Result<()> {
        let log = self.log();
        ensure!(log.contains("Ready to process requests"), "{log}");
        Ok(())
    }

    /// Fails if the process has exited.
    ///
    /// # Errors
    /// Includes the end of its log.
    pub fn check(&mut self) -> Result<()> {
        let Some(child) = &mut self.child else { return Ok(()) };
        let ended = child.try_wait()?;
        ensure!(ended.is_none(), "freeradius exited: {}", self.log());
        Ok(())
    }

    /// The end of its log.
    #[must_use]
    pub fn log(&self) -> String {
        let log = fs::read_to_string(self.dir.join("freeradius.log")).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(10)..].join(" | ")
    }
}

impl Drop for FreeRadius {
    fn drop(&mut self) {
        let _ = self.stop();
    }
}

/// Sends a request of `kind` (`auth`, `acct`, `coa`, `disconnect`) with `radclient`, with retries, and returns its
/// output.
///
/// # Errors
/// Fails if there is no reply.
pub fn radclient(to: &str, kind: &str, secret: &str, attributes: &str) -> Result<String> {
    let mut client = Command::new("radclient")
        .args(["-x", "-t", "3", "-r", "3", to, kind, secret])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .context("cannot start radclient")?;
    client.stdin.take().context("stdin is piped")?.write_all(attributes.as_bytes())?;
    let out = client.wait_with_output()?;
    let text = String::from_utf8_lossy_owned(out.stdout);
    if !text.contains("\nReceived ") {
        bail!("no reply from {to}");
    }
    Ok(text)
}
