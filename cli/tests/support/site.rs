//! Test harness: `bngctl` with its own home directory, and in-process nodes.

use crate::ports::free;
use api::types::InitRequest;
use node::daemon::Daemon;
use node::dev::{self, DevArgs};
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::net::TcpStream;

const INIT: &str = include_str!("../../../api/tests/support/init.json");
/// Polling interval while a node starts.
const POLL: Duration = Duration::from_millis(10);

/// An in-process node without a packet path.
pub(crate) struct Machine {
    pub(crate) url: String,
    pub(crate) data: String,
    pub(crate) daemon: Arc<Daemon>,
}

pub(crate) struct Site {
    pub(crate) url: String,
    pub(crate) home: TempDir,
    /// Environment variables for `bngctl`.
    pub(crate) env: Vec<(&'static str, String)>,
}

/// Returns the bootstrap request of a test cluster.
pub(crate) fn plan() -> InitRequest {
    let mut plan: InitRequest = serde_json::from_str(INIT).unwrap();
    // Without preferred nodes, the group does not move by itself.
    plan.groups[0].preferred.clear();
    plan
}

fn args(sessions: u32) -> DevArgs {
    DevArgs { listen: free(3), data_dir: None, sessions, password: String::new() }
}

impl Site {
    /// Creates an environment with no stored login.
    pub(crate) fn new(url: &str) -> Self {
        Self { url: url.to_owned(), home: TempDir::new().unwrap(), env: vec![] }
    }

    /// Bootstraps a one-node cluster with four simulated sessions and logs in as its administrator.
    pub(crate) async fn start() -> Self {
        Self::start_with(plan(), 4).await
    }

    /// Like [`Self::start`], with another first configuration and number of sessions.
    pub(crate) async fn start_with(request: InitRequest, sessions: u32) -> Self {
        let mut site = Self::new("");
        let args = args(sessions);
        let first = site.machine_at("bng1", &args).await;
        site.url = first.url;
        let plan = site.file("cluster.toml", &toml::to_string(&request).unwrap());
        let init = ["cluster", "init", "--config", &plan, "--data-dir", &first.data];
        let created = site.ok(&[&["--url", &site.url], &init[..]].concat());
        let (_, login) = created.split_once("next: bngctl ").unwrap();
        dev::begin(&first.daemon, &args).await.unwrap();
        let login: Vec<_> = login.split_whitespace().collect();
        let password = ["--url", &site.url, "--password", request.admin.password.expose()];
        site.ok(&[&login[..], &password].concat());
        site
    }

    /// Starts a node that is not in a cluster yet.
    pub(crate) async fn machine(&self, name: &str) -> Machine {
        self.machine_at(name, &args(0)).await
    }

    async fn machine_at(&self, name: &str, args: &DevArgs) -> Machine {
        client::crypto_provider();
        let data = self.home.path().join(name);
        let mut config = dev::config(args, data.clone());
        name.clone_into(&mut config.name);
        "south".clone_into(&mut config.dataplane.as_mut().unwrap().access[0].group);
        let daemon = Daemon::prepare(config).await.unwrap();
        tokio::spawn(daemon.clone().run());
        while TcpStream::connect(args.listen).await.is_err() {
            tokio::time::sleep(POLL).await;
        }
        let url = format!("https://{}", args.listen);
        Machine { url, data: data.to_str().unwrap().to_owned(), daemon }
    }

    /// Writes a file to the home directory and returns its path.
    pub(crate) fn file(&self, name: &str, text: &str) -> String {
        let path = self.home.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    }

    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_bngctl"));
        command.env_clear().env("HOME", self.home.path()).envs(self.env.iter().cloned());
        command.args(args).stdin(Stdio::null());
        command
    }

    pub(crate) fn run(&self, args: &[&str]) -> (i32, String, String) {
        let Output { status, stdout, stderr } = self.command(args).output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (status.code().unwrap(), text(stdout), text(stderr))
    }

    /// Runs a command that must succeed and returns its standard output.
    pub(crate) fn ok(&self, args: &[&str]) -> String {
        let (code, out, err) = self.run(args);
        assert_eq!(code, 0, "{args:?}: {out}{err}");
        out
    }

    /// Like [`Self::ok`], with `input` on standard input.
    pub(crate) fn with_stdin(&self, args: &[&str], input: &str) -> String {
        let mut command = self.command(args);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        // Not every command reads it.
        let _unread = std::io::Write::write_all(&mut child.stdin.take().unwrap(), input.as_bytes());
        let out = child.wait_with_output().unwrap();
        assert!(out.status.success(), "{args:?}");
        String::from_utf8(out.stdout).unwrap()
    }

    /// Runs a script that must succeed, with `bngctl` on its path, and returns its standard output.
    pub(crate) fn bash(&self, script: &str, args: &[&str]) -> String {
        let programs = std::path::Path::new(env!("CARGO_BIN_EXE_bngctl")).parent().unwrap();
        let mut bash = Command::new("bash");
        bash.env_clear()
            .env("HOME", self.home.path())
            .env("PATH", format!("{}:/usr/bin:/bin", programs.display()));
        let out =
            bash.args(["-c", script, "bash"]).args(args).stdin(Stdio::null()).output().unwrap();
        let [stdout, stderr] =
            [out.stdout, out.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        assert!(out.status.success(), "{script}\n{stdout}{stderr}");
        stdout
    }

    /// Runs a command that must exit with `code` and returns its standard error.
    pub(crate) fn fails(&self, code: i32, args: &[&str]) -> String {
        let (got, out, err) = self.run(args);
        assert_eq!((got, out.as_str()), (code, ""), "{args:?}: {err}");
        err
    }

    /// Returns the IDs of all sessions.
    pub(crate) fn sessions(&self) -> Vec<String> {
        let list = self.ok(&["session", "list", "--columns", "id"]);
        list.lines().skip(1).map(str::to_owned).collect()
    }

    pub(crate) fn profile(&self) -> std::path::PathBuf {
        self.home.path().join(".config/bngctl/token.json")
    }
}

/// Compares output, ignoring trailing white space.
pub(crate) fn assert_output(got: &str, want: &str) {
    assert_eq!(got.trim_end(), want.trim(), "got:\n{got}\nwant:\n{want}");
}

/// Compares a table after replacing timestamps and the `dynamic` values with `*`, and column gaps with two spaces.
pub(crate) fn assert_table(got: &str, dynamic: &[&str], want: &str) {
    let is_time = |cell: &str| cell.len() >= 20 && cell.ends_with('Z') && cell.contains("-");
    let is_dynamic = |cell: &str| is_time(cell) || dynamic.contains(&cell);
    let line = |line: &str| {
        let cells = line.split("  ").map(str::trim).filter(|cell| !cell.is_empty());
        let cells = cells.map(|cell| if is_dynamic(cell) { "*" } else { cell });
        cells.collect::<Vec<_>>().join("  ")
    };
    let lines: Vec<_> = got.lines().map(line).collect();
    assert_output(&lines.join("\n"), want);
}
