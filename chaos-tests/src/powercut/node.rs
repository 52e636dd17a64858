//! A node in its own guest, whose power can be cut.

use crate::lab::cluster::{self, ADMIN, GROUP, NodeName, Profile, eventually, pool};
use crate::lab::topology::{CORE_VIP, Topology, VRID, mgmt};
use crate::uml::{self, Guest, HOST, Machine};
use anyhow::{Context as _, Result, anyhow};
use api::types::{AdminInit, GroupInit, InitRequest, JoinRequest, JoinTokenRequest, LoginRequest};
use model::{NodeRole, Secret};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Mount point of the guest's disk.
pub(super) const DISK: &str = "/run/disk";
const DISK_MIB: u64 = 1024;
const MEMORY_MIB: u32 = 768;
/// Prefix of the console line with a fresh node's bootstrap token.
const TOKEN_MARK: &str = "guest: bootstrap token ";
/// Timeout from power-on until the daemon responds. It normally takes seconds, but much longer on a busy host.
pub(super) const BACK_WITHIN: Duration = Duration::from_secs(180);
/// Request timeout.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A node with its disk, on or off.
pub(super) struct Node {
    name: NodeName,
    role: NodeRole,
    dir: PathBuf,
    disk: PathBuf,
    nic: String,
    script: String,
    guest: Option<Guest>,
    /// Number of command files sent to the guest since power-on.
    commands_sent: u32,
}

impl Node {
    /// Creates a powered-off node with an empty disk under `dir`, connected to the management switch.
    ///
    /// # Errors
    /// Fails if the disk or the TAP device cannot be created.
    pub(super) fn make(
        topology: &Topology,
        dir: &Path,
        name: NodeName,
        role: NodeRole,
    ) -> Result<Self> {
        let dir = dir.join(name.to_string());
        std::fs::create_dir_all(&dir)?;
        let disk = dir.join("disk.img");
        uml::format(&disk, DISK_MIB)?;
        let nic = format!("mgmt-{name}");
        topology.add_tap("mgmt", &nic)?;
        let script = script(name, &cluster::sibling("bngd")?, &dir);
        let node = Self { name, role, dir, disk, nic, script, guest: None, commands_sent: 0 };
        node.configure("")?;
        Ok(node)
    }

    /// Writes the configuration for the next start of the daemon, with `more` at its end.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub(super) fn configure(&self, more: &str) -> Result<()> {
        let text = daemon_config(self.name, self.role) + "\n" + more;
        Ok(std::fs::write(self.dir.join("bngd.toml"), text)?)
    }

    /// Powers the node on.
    ///
    /// # Errors
    /// Fails if the machine cannot be started.
    pub(super) fn on(&mut self) -> Result<()> {
        self.on_after("")
    }

    /// Powers the node on and runs shell `commands` before the daemon starts.
    ///
    /// # Errors
    /// Fails if the machine cannot be started.
    pub(super) fn on_after(&mut self, commands: &str) -> Result<()> {
        std::fs::write(self.dir.join("before"), commands)?;
        for number in 1..=std::mem::take(&mut self.commands_sent) {
            std::fs::remove_file(self.command_file(number))?;
        }
        let machine = Machine {
            dir: &self.dir,
            memory_mib: MEMORY_MIB,
            disk: Some(&self.disk),
            nics: std::slice::from_ref(&self.nic),
            switch: Some("tdm-sw"),
            script: &self.script,
        };
        self.guest = Some(machine.start()?);
        Ok(())
    }

    fn command_file(&self, number: u32) -> PathBuf {
        self.dir.join(format!("wish{number}"))
    }

    /// Queues shell commands for the running guest.
    ///
    /// # Errors
    /// Fails if the command file cannot be written.
    pub(super) fn run_commands(&mut self, commands: &str) -> Result<()> {
        let next = self.dir.join("wish.next");
        std::fs::write(&next, commands)?;
        self.commands_sent += 1;
        Ok(std::fs::rename(&next, self.command_file(self.commands_sent))?)
    }

    /// Cuts the node's power.
    ///
    /// # Errors
    /// Fails if the guest's processes do not exit.
    pub(super) fn cut(&mut self) -> Result<()> {
        self.guest.take().map_or(Ok(()), Guest::cut)
    }

    /// Whether the node is off, after [`cut`](Self::cut) or its own power-off.
    pub(super) fn is_off(&mut self) -> bool {
        self.guest.as_mut().is_none_or(Guest::has_ended)
    }

    /// Returns the console output since power-on, including the daemon's log.
    pub(super) fn output(&self) -> Result<String> {
        self.guest.as_ref().context("the machine is off")?.output()
    }

    /// Its name in the cluster.
    pub(super) fn name(&self) -> String {
        self.name.to_string()
    }

    /// The URL of its API.
    pub(super) fn url(&self) -> String {
        format!("https://{}:8443", mgmt(self.name.0))
    }

    /// A client without credentials.
    pub(super) fn client(&self) -> Result<client::Client> {
        cluster::client_of(self.name.0, TIMEOUT)
    }

    /// Waits until the API responds.
    ///
    /// # Errors
    /// Fails on timeout; the error includes the end of the node's log.
    pub(super) async fn wait_for_api(&self) -> Result<()> {
        let client = self.client()?;
        eventually(&format!("{} is up", self.name), BACK_WITHIN, || async {
            Ok(client.health().await.map(drop)?)
        })
        .await
        .map_err(|error| self.with_log(&error))
    }

    /// Bootstraps a cluster on this node.
    pub(super) async fn init(&self) -> Result<()> {
        self.client()?.cluster_init(&request(), &self.bootstrap().await?).await?;
        Ok(())
    }

    /// Joins the node to the cluster of `member`.
    pub(super) async fn join(&self, member: &client::Client) -> Result<()> {
        let request = JoinTokenRequest { role: Some(self.role), ..JoinTokenRequest::default() };
        let bootstrap = self.bootstrap().await?;
        eventually(&format!("{} joins", self.name), BACK_WITHIN, || async {
            let token = member.join_token(&request).await?.data.token;
            self.client()?.cluster_join(&JoinRequest { token }, &bootstrap).await?;
            Ok(())
        })
        .await
        .map_err(|error| self.with_log(&error))
    }

    /// Waits for the fresh node's bootstrap token.
    async fn bootstrap(&self) -> Result<Secret> {
        let token = eventually("the daemon writes its bootstrap token", TIMEOUT, || async {
            let output = self.output()?;
            let token = output.lines().rev().find_map(|line| line.strip_prefix(TOKEN_MARK));
            Ok(Secret::new(token.context("not yet")?.trim()))
        });
        token.await
    }

    /// Waits until the administrator can log in; returns a client with a token.
    ///
    /// # Errors
    /// Fails on timeout; the error includes the end of the node's log.
    pub(super) async fn log_in(&self) -> Result<client::Client> {
        let client = eventually("the administrator can log in", BACK_WITHIN, || self.try_log_in());
        client.await.map_err(|error| self.with_log(&error))
    }

    /// Tries to log in once.
    pub(super) async fn try_log_in(&self) -> Result<client::Client> {
        let client = self.client()?;
        let login = LoginRequest { username: ADMIN.0.into(), password: Secret::new(ADMIN.1) };
        let token = client.login(&login).await?.data.access_token;
        Ok(client.with_token(token))
    }

    /// Appends the last console lines to an error.
    pub(super) fn with_log(&self, error: &anyhow::Error) -> anyhow::Error {
        const LINES: usize = 12;
        let output = self.output().unwrap_or_default();
        let lines: Vec<&str> = output.lines().rev().take(LINES).collect();
        let last: Vec<&str> = lines.into_iter().rev().collect();
        anyhow!("{error:#}; last output of {}:\n{}", self.name, last.join("\n"))
    }
}

fn daemon_config(name: NodeName, role: NodeRole) -> String {
    let role_name = if role == NodeRole::Witness { "witness" } else { "data" };
    let text = format!(
        "[node]\nname = \"{name}\"\nrole = \"{role_name}\"\ndata_dir = \"{DISK}/data\"\n\n\
         [cluster]\naddress = \"{}\"\nprofile = \"{}\"\n",
        mgmt(name.0),
        Profile::Wan.name()
    );
    match role {
        NodeRole::Witness => text,
        // Debian's UML kernel lacks nftables for IP, so use the simulated data plane.
        NodeRole::Data => {
            let access = format!("[[dataplane.access]]\ninterface = \"acc\"\ngroup = \"{GROUP}\"");
            format!("{text}\n[dataplane]\nkind = \"simulated\"\n\n{access}\n")
        }
    }
}

/// Returns the script for PID 1: mount the disk, set up the network, and restart the daemon as its unit would.
fn script(name: NodeName, bngd: &Path, dir: &Path) -> String {
    let (address, bngd, dir) = (mgmt(name.0), bngd.display(), dir.display());
    let mac = format!("02:75:00:00:00:{:02x}", name.0 + 1);
    format!(
        "mkdir -p {DISK}
        mount -t ext4 /dev/ubda {DISK} || {{ echo 'guest: the disk cannot be mounted'; return; }}
        ip link set vec0 name mgmt address {mac} up
        ip addr add {address}/24 dev mgmt
        (until [ -s {DISK}/data/bootstrap-token ]; do sleep 0.1; done
         echo \"{TOKEN_MARK}$(cat {DISK}/data/bootstrap-token)\") &
        (n=1; while :; do
            until [ -e {HOST}{dir}/wish$n ]; do sleep 0.2; done
            . {HOST}{dir}/wish$n
            n=$((n + 1))
         done) &
        . {HOST}{dir}/before
        while :; do
            NO_COLOR=1 {HOST}{bngd} --config {HOST}{dir}/bngd.toml
            code=$?
            echo \"guest: the daemon ended with $code\"
            case $code in 0|2|65|77|78) return ;; esac
            sleep 1
        done\n"
    )
}

fn request() -> InitRequest {
    InitRequest {
        config: None,
        cluster_name: "powercut".into(),
        admin: AdminInit { username: ADMIN.0.into(), password: Secret::new(ADMIN.1) },
        groups: vec![GroupInit {
            name: GROUP.into(),
            vrid: u32::from(VRID),
            core_address: format!("{CORE_VIP}/24"),
            ac_name: "tandem-powercut".into(),
            services: vec!["pppoe".into(), "dhcp".into()],
            preferred: vec![],
        }],
        pools: vec![pool("pppoe", "pppoe", 64), pool("dhcp", "dhcp", 65)],
        subscribers: vec![],
    }
}
