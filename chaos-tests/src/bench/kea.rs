//! DHCP baselines: a single Kea server and a hot-standby pair, each on a separate switch.

use super::perfdhcp::{PREFIX_LEN, RANGE, RELAY, SERVER};
use crate::lab::cluster::eventually;
use crate::lab::netns::run;
use crate::lab::topology::Topology;
use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

/// Address of the standby server, which answers no client while the primary is up.
const STANDBY: &str = "10.64.0.3";
/// Timeout for a server to become ready, including after overload.
const READY: Duration = Duration::from_secs(60);
/// Timeout for a status query.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// Kea's deployment mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Alone,
    /// Each ACK waits until the standby has the lease.
    HotStandby,
}

/// Running Kea servers and their client namespace. Dropping it kills the servers.
pub(super) struct Kea {
    mode: Mode,
    servers: Vec<Child>,
    /// Control socket of the primary.
    control: PathBuf,
    /// Namespace for perfdhcp.
    pub(super) client: String,
}

impl Kea {
    /// Builds the network and starts the servers, which keep their leases in `dir`.
    ///
    /// # Errors
    /// Fails if Kea is missing or does not become ready; its logs are in `dir`.
    pub(super) async fn start(topology: &Topology, mode: Mode, dir: &Path) -> Result<Self> {
        let (switch, addresses) = match mode {
            Mode::Alone => ("kea", &[SERVER][..]),
            Mode::HotStandby => ("keaha", &[SERVER, STANDBY][..]),
        };
        topology.add_switch(switch)?;
        let host = |name: &str, address: &str| {
            topology.add_host(switch, name, &format!("{address}/{PREFIX_LEN}"))
        };
        let client = host(&format!("{switch}c"), RELAY)?;
        let control = dir.join(format!("{switch}1")).join("control");
        let mut this = Self { mode, servers: vec![], control, client };
        for (i, address) in addresses.iter().enumerate() {
            let name = format!("{switch}{}", i + 1);
            let ns = host(&name, address)?;
            // Kea skips interfaces that are not yet running and does not retry.
            eventually("link up", STATUS_TIMEOUT, || async { is_running(&ns) }).await?;
            let home = dir.join(&name);
            std::fs::create_dir_all(&home)?;
            std::fs::write(home.join("kea.json"), config(mode, i, &home)?.to_string())?;
            this.servers.push(spawn(&ns, &home)?);
        }
        this.ready().await.with_context(|| format!("logs are in {}", dir.display()))?;
        Ok(this)
    }

    /// Waits until Kea is ready and, in hot standby, both servers are connected.
    ///
    /// # Errors
    /// Fails on timeout.
    pub(super) async fn ready(&self) -> Result<()> {
        eventually("Kea is up", READY, || self.is_healthy()).await
    }

    /// Checks that Kea runs in its configured mode; a server that has lost its partner is unfairly fast.
    ///
    /// # Errors
    /// Includes Kea's status.
    pub(super) async fn is_healthy(&self) -> Result<()> {
        let status =
            tokio::time::timeout(STATUS_TIMEOUT, send_command(&self.control, "status-get"))
                .await??;
        let arguments = &status["arguments"];
        ensure!(arguments["sockets"]["status"] == "ready", "sockets: {status}");
        if self.mode == Mode::HotStandby {
            let servers = &arguments["high-availability"][0]["ha-servers"];
            let both = [&servers["local"]["state"], &servers["remote"]["last-state"]];
            ensure!(both.iter().all(|state| *state == "hot-standby"), "HA state: {servers}");
        }
        Ok(())
    }
}

impl Drop for Kea {
    fn drop(&mut self) {
        for server in &mut self.servers {
            let _ = server.kill();
            let _ = server.wait();
        }
    }
}

/// Sends a command to a control socket. Kea closes it after the answer.
async fn send_command(control: &Path, command: &str) -> Result<Value> {
    let mut stream = UnixStream::connect(control).await?;
    stream.write_all(json!({ "command": command }).to_string().as_bytes()).await?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await?;
    Ok(serde_json::from_slice(&answer)?)
}

fn is_running(ns: &str) -> Result<()> {
    let shown: Value = serde_json::from_str(&run("ip", &["-n", ns, "-j", "link", "show", "acc"])?)?;
    ensure!(shown[0]["operstate"] == "UP", "{shown}");
    Ok(())
}

fn spawn(ns: &str, home: &Path) -> Result<Child> {
    let log = File::create(home.join("out"))?;
    Command::new("nsenter")
        .arg(format!("--net=/run/netns/{ns}"))
        .args(["kea-dhcp4", "-c"])
        .arg(home.join("kea.json"))
        .env("KEA_PIDFILE_DIR", home)
        .env("KEA_LOCKFILE_DIR", home)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .context("cannot run kea-dhcp4; is the package kea-dhcp4-server installed?")
}

/// Returns the configuration: two threads and a lease file. Kea has no option to fsync it.
fn config(mode: Mode, i: usize, home: &Path) -> Result<Value> {
    let hooks = match mode {
        Mode::Alone => vec![],
        Mode::HotStandby => {
            let dir = hooks_dir()?;
            vec![
                json!({ "library": dir.join("libdhcp_lease_cmds.so") }),
                json!({ "library": dir.join("libdhcp_ha.so"), "parameters": pair(i) }),
            ]
        }
    };
    Ok(json!({ "Dhcp4": {
        "interfaces-config": { "interfaces": ["acc"], "dhcp-socket-type": "raw" },
        "control-socket": { "socket-type": "unix", "socket-name": home.join("control") },
        "lease-database": {
            "type": "memfile", "persist": true, "name": home.join("leases.csv"), "lfc-interval": 0
        },
        "multi-threading": {
            "enable-multi-threading": true, "thread-pool-size": 2, "packet-queue-size": 64
        },
        "valid-lifetime": 4000, "renew-timer": 1000, "rebind-timer": 2000,
        "subnet4": [{
            "id": 1,
            "subnet": format!("10.64.0.0/{PREFIX_LEN}"),
            "pools": [{ "pool": format!("{} - {}", RANGE.0, RANGE.1) }],
        }],
        "hooks-libraries": hooks,
        "loggers": [{
            "name": "kea-dhcp4", "severity": "WARN",
            "output_options": [{ "output": home.join("log") }]
        }],
    } }))
}

/// Returns the HA parameters of server `i`. The servers talk HTTP directly, without a control agent.
fn pair(i: usize) -> Value {
    let peer = |i: usize, address: &str, role: &str| {
        json!({
            "name": format!("k{i}"), "url": format!("http://{address}:8001/"),
            "role": role, "auto-failover": true
        })
    };
    json!({ "high-availability": [{
        "this-server-name": format!("k{i}"),
        "mode": "hot-standby",
        "heartbeat-delay": 1000, "max-response-delay": 3000, "max-ack-delay": 1000,
        "max-unacked-clients": 0, "sync-timeout": 60000,
        "peers": [peer(0, SERVER, "primary"), peer(1, STANDBY, "standby")],
        "multi-threading": {
            "enable-multi-threading": true, "http-dedicated-listener": true,
            "http-listener-threads": 2, "http-client-threads": 2
        },
    }] })
}

/// Finds the hook libraries in Debian's multiarch directory.
fn hooks_dir() -> Result<PathBuf> {
    let libraries = std::fs::read_dir("/usr/lib")?.flatten();
    let mut hooks = libraries.map(|entry| entry.path().join("kea/hooks"));
    hooks.find(|path| path.is_dir()).context("Kea's hook libraries are missing")
}
