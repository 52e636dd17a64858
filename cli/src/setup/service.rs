//! The node's `bngd.toml`, its data directory and its service.

use super::change::Answers;
use super::{POLL, SetupArgs};
use crate::error::CliError;
use crate::output;
use api::model::{Secret, api_listen};
use client::Client;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::str::FromStr;
use std::time::Duration;
use tempfile::NamedTempFile;
use tokio::net::TcpSocket;
use toml::de::DeTable;

const DIRECTORY: &str = "/etc/tandem";
const FILE: &str = "/etc/tandem/bngd.toml";
const BACKUP: &str = "/etc/tandem/bngd.toml.before-setup";
const DATA_DIR: &str = "/var/lib/bngd";
/// The file in the data directory that allows the daemon to change its address.
const NEW_ADDRESS: &str = "new-address";
/// The file that the package installs.
const SAMPLE: &str = "/usr/share/tandem/bngd.toml";
/// Time for the cluster to take over a new address.
const MOVE_TIMEOUT: Duration = Duration::from_secs(45);
const REACH_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs a program, and returns its output.
pub(super) fn tool(program: &str, args: &[&str]) -> Result<String, CliError> {
    let path = format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_default());
    let done = Command::new(program).args(args).env("PATH", path).output();
    let done = done.map_err(|error| CliError::Host(format!("cannot run {program}: {error}")))?;
    if !done.status.success() {
        let said = String::from_utf8_lossy(&done.stderr);
        return Err(CliError::Host(format!("{program} failed: {}", said.trim())));
    }
    Ok(String::from_utf8_lossy_owned(done.stdout))
}

pub(super) fn require_root() -> Result<(), CliError> {
    match fs::metadata("/proc/self") {
        Ok(process) if process.uid() != 0 => {
            Err(CliError::Usage("setup needs root: run it with sudo".to_owned()))
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Returns whether the default data directory is a member's.
pub(super) fn has_default_identity() -> bool {
    Path::new(DATA_DIR).join("identity").exists()
}

/// The keys of `bngd.toml` that `setup` needs.
#[derive(Deserialize)]
pub(crate) struct NodeFile {
    node: Node,
    cluster: Cluster,
    #[serde(default)]
    api: Api,
    dataplane: Option<Dataplane>,
}

#[derive(Deserialize)]
struct Node {
    name: String,
    data_dir: Option<PathBuf>,
}

#[derive(Deserialize)]
struct Cluster {
    address: IpAddr,
    profile: Option<String>,
}

#[derive(Default, Deserialize)]
struct Api {
    /// An address, with or without a port.
    listen: Option<String>,
    /// The port, if `listen` has none.
    port: Option<u16>,
}

#[derive(Deserialize)]
struct Dataplane {
    core: Option<String>,
    l2tp_group: Option<String>,
    #[serde(default)]
    access: Vec<Access>,
}

#[derive(Deserialize)]
struct Access {
    interface: String,
    group: String,
    port: Option<u16>,
}

/// Returns the text of a file with another cluster address. An API that listened only there follows it.
///
/// Only the two values are replaced, so the operator's comments, quotes and line endings stay.
pub(super) fn with_address(text: &str, old: IpAddr, new: IpAddr) -> String {
    let mut text = text.to_owned();
    if let Some((span, address)) = find_value::<IpAddr>(&text, "cluster", "address")
        && address == old
    {
        text.replace_range(span, &new.to_string());
    }
    if let Some((span, listen)) = find_value::<SocketAddr>(&text, "api", "listen")
        && listen.ip() == old
    {
        text.replace_range(span, &SocketAddr::new(new, listen.port()).to_string());
    } else if let Some((span, listen)) = find_value::<IpAddr>(&text, "api", "listen")
        && listen == old
    {
        text.replace_range(span, &new.to_string());
    }
    text
}

/// Parses a string value of a TOML file, and returns it with its position between the quotes.
fn find_value<T: FromStr>(text: &str, table: &str, key: &str) -> Option<(Range<usize>, T)> {
    let file = DeTable::parse(text).ok()?;
    let value = file.get_ref().get(table)?.get_ref().get(key)?;
    let content = value.get_ref().as_str()?;
    let start = value.span().start + text[value.span()].find(content)?;
    Some((start..start + content.len(), content.parse().ok()?))
}

impl NodeFile {
    pub(super) fn parse(text: &str) -> Result<Self, CliError> {
        toml::from_str(text).map_err(|error| {
            CliError::file(
                FILE,
                format!("{}\nCorrect it, or move it away.", error.to_string().trim_end()),
            )
        })
    }

    pub(crate) fn read() -> Result<Option<Self>, CliError> {
        match fs::read_to_string(FILE) {
            Ok(text) => Self::parse(&text).map(Some),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(CliError::file(FILE, error)),
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.node.name
    }

    pub(crate) fn address(&self) -> IpAddr {
        self.cluster.address
    }

    pub(crate) fn profile(&self) -> &str {
        self.cluster.profile.as_deref().unwrap_or("default")
    }

    pub(super) fn api_port(&self) -> u16 {
        // The daemon refuses to start with invalid keys, and says why.
        let listen = api_listen::parse(self.api.listen.as_deref(), self.api.port, self.address());
        listen.map_or(api_listen::DEFAULT_PORT, |address| address.port())
    }

    pub(super) fn is_witness(&self) -> bool {
        self.dataplane.is_none()
    }

    fn ports(&self) -> impl Iterator<Item = &Access> {
        self.dataplane.iter().flat_map(|plane| &plane.access)
    }

    /// Returns the interface and the number of each access port.
    pub(super) fn port_numbers(&self) -> Vec<(&str, u16)> {
        self.ports().map(|entry| (entry.interface.as_str(), entry.port.unwrap_or(1))).collect()
    }

    pub(super) fn answers(&self) -> Answers {
        let mut access: Vec<String> = Vec::new();
        // Ports with different VLANs share an interface.
        for port in self.ports() {
            if !access.contains(&port.interface) {
                access.push(port.interface.clone());
            }
        }
        let uplink = self.dataplane.as_ref().and_then(|plane| plane.core.clone());
        Answers { uplink, access, profile: self.profile().to_owned() }
    }

    /// Returns the group of the access ports if all have the same, or else that of a node without any.
    pub(super) fn only_group(&self) -> Option<&str> {
        let Some(first) = self.ports().next() else {
            return self.dataplane.as_ref()?.l2tp_group.as_deref();
        };
        let group = first.group.as_str();
        if self.ports().all(|port| port.group == group) { Some(group) } else { None }
    }

    fn data(&self, name: &str) -> PathBuf {
        self.node.data_dir.as_deref().unwrap_or(Path::new(DATA_DIR)).join(name)
    }

    fn read_data(&self, name: &str) -> Result<String, CliError> {
        fs::read_to_string(self.data(name)).map_err(|error| CliError::file(self.data(name), error))
    }

    pub(super) fn is_member(&self) -> bool {
        self.data("identity").exists()
    }

    pub(super) fn bootstrap_token(&self) -> Result<Secret, CliError> {
        Ok(Secret::new(self.read_data("bootstrap-token")?.trim()))
    }

    pub(super) fn ca_pem(&self) -> Result<String, CliError> {
        self.read_data("identity/ca.pem")
    }

    /// Returns whether the file and the Raft membership both have this address.
    pub(super) fn is_known_at(&self, address: IpAddr) -> bool {
        self.address() == address
            && self.members().is_none_or(|all| all.values().any(|member| member.ip() == address))
    }

    /// Returns the file's address, if an earlier run has begun to move the node there.
    pub(super) fn confirmed_address(&self) -> Option<IpAddr> {
        let confirmed: IpAddr = self.read_data(NEW_ADDRESS).ok()?.parse().ok()?;
        if confirmed == self.address() { Some(confirmed) } else { None }
    }

    fn members(&self) -> Option<BTreeMap<String, SocketAddr>> {
        serde_json::from_str(&self.read_data("members.json").ok()?).ok()
    }

    /// Refuses an address to which another member's packets do not return. The node would be cut off, and could not undo that.
    async fn check_reached_at(&self, address: IpAddr) -> Result<(), CliError> {
        let members = self.members().unwrap_or_default().into_values().map(|member| member.ip());
        for member in members {
            // A socket can bind only to an address of this machine.
            let is_own = member == self.address() || std::net::UdpSocket::bind((member, 0)).is_ok();
            if is_own {
                continue;
            }
            let connect = async {
                let socket =
                    if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
                socket.bind((address, 0).into())?;
                socket.connect((member, self.api_port()).into()).await
            };
            match tokio::time::timeout(REACH_TIMEOUT, connect).await {
                Ok(Ok(_)) => {}
                // A refusal has also come back from the member.
                Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => {}
                Ok(Err(_)) | Err(_) => {
                    return Err(CliError::Refused(format!(
                        "the member at {member} does not answer {address}; check that it runs and has a route there. Nothing was changed."
                    )));
                }
            }
        }
        Ok(())
    }

    /// Returns whether a join token is for the cluster that this node belongs to.
    fn is_own_cluster(&self, token: &str) -> bool {
        let Ok(ticket) = api::JoinTicket::decode(token) else { return false };
        // The identity is `node-<id>.<cluster>.tandem`.
        let identity = self.read_data("identity/identity").unwrap_or_default();
        identity.contains(&format!(".{}.", ticket.cluster_id))
    }

    /// Refuses flags that contradict what a member cannot change.
    pub(super) fn check_same(&self, args: &SetupArgs) -> Result<(), CliError> {
        if let Some(token) = &args.join
            && !self.is_own_cluster(token)
        {
            let why = format!(
                "{} belongs to another cluster. To give that up with all its data, run `apt-get purge tandem` and install again.",
                self.name()
            );
            return Err(CliError::Refused(why));
        }
        let name = self.name();
        if args.name.as_ref().is_some_and(|new| new != name) {
            return Err(CliError::Refused(format!(
                "{name} is a member under that name, which cannot change. Nothing was changed. To start again without its data, remove it from the cluster, run `apt-get purge tandem` and install again."
            )));
        }
        if let Some(group) = &args.group
            && self.ports().any(|port| port.group != *group)
        {
            return Err(CliError::Refused(format!(
                "{name} serves another group. Nothing was changed. Create the group with `bngctl config`, set `group` of the access ports in {FILE}, and run `systemctl restart bngd`."
            )));
        }
        Ok(())
    }

    /// Returns the text of the file with other answers, once `bngd check-config` has accepted it.
    pub(super) fn with_answers(&self, answers: &Answers) -> Result<CheckedFile, CliError> {
        let old_text = fs::read_to_string(FILE).map_err(|error| CliError::file(FILE, error))?;
        let Some(text) = answers.apply(&old_text, self) else {
            return Err(CliError::Refused(format!(
                "{FILE} was written by hand, and setup cannot make this change in it. Nothing was changed. Edit `cluster.profile`, `dataplane.core` or `dataplane.access` there, then run `bngd check-config` and `systemctl restart bngd`."
            )));
        };
        Ok(CheckedFile { parsed: Self::parse(&text)?, temporary: check(&text)?, old_text })
    }

    /// Gives a member another address, and waits until the cluster uses it.
    pub(super) async fn move_to(&self, client: &Client, address: IpAddr) -> Result<Self, CliError> {
        let text = fs::read_to_string(FILE).map_err(|error| CliError::file(FILE, error))?;
        let text = with_address(&text, self.address(), address);
        let moved = Self::parse(&text)?;
        // `with_address` cannot locate an address that is written with escape sequences.
        if moved.address() != address {
            return Err(CliError::file(FILE, "set cluster.address by hand, then run this again"));
        }
        let checked = check(&text)?;
        self.check_reached_at(address).await?;
        let confirmation = self.data(NEW_ADDRESS);
        fs::write(&confirmation, address.to_string())
            .and_then(|()| fs::set_permissions(&confirmation, Permissions::from_mode(0o644)))
            .map_err(|error| CliError::file(&confirmation, error))?;
        put(checked)?;
        start(client, true).await?;
        let wait = async {
            while !moved.is_known_at(address) {
                tokio::time::sleep(POLL).await;
            }
        };
        tokio::time::timeout(MOVE_TIMEOUT, wait).await.map_err(|_| {
            CliError::NotYet(format!("the cluster does not use {address} yet; bngd keeps trying, and `journalctl -u bngd` says why"))
        })?;
        output::notice(format!("The cluster now knows {} at {address}.", self.name()));
        Ok(moved)
    }
}

/// A new `bngd.toml` that is not in place yet.
pub(super) struct CheckedFile {
    parsed: NodeFile,
    temporary: NamedTempFile,
    old_text: String,
}

impl CheckedFile {
    /// Puts the file in place and restarts the daemon. If that refuses to start, the former file returns.
    pub(super) async fn restart(self, client: &Client) -> Result<NodeFile, CliError> {
        put(self.temporary)?;
        output::notice(format!("Changed {FILE}"));
        let Err(error) = start(client, true).await else { return Ok(self.parsed) };
        // For example, only the daemon measures whether the disk is fast enough for a profile.
        if has_systemd() {
            put(write_temporary(&self.old_text)
                .map_err(|error| CliError::file(DIRECTORY, error))?)?;
            start(client, true).await?;
            output::notice("bngd runs with the former file again.");
        }
        Err(error)
    }
}

fn has_systemd() -> bool {
    Path::new("/run/systemd/system").exists()
}

/// Writes a temporary file beside `bngd.toml`, so that a rename can put it in place.
fn write_temporary(text: &str) -> std::io::Result<NamedTempFile> {
    fs::create_dir_all(DIRECTORY)?;
    let mut file = NamedTempFile::with_prefix_in("bngd.toml.", DIRECTORY)?;
    file.write_all(text.as_bytes())?;
    file.as_file().set_permissions(Permissions::from_mode(0o644))?;
    file.as_file().sync_all()?;
    Ok(file)
}

/// Writes a temporary file, and returns it if `bngd check-config` accepts it.
fn check(text: &str) -> Result<NamedTempFile, CliError> {
    let file = write_temporary(text).map_err(|error| CliError::file(DIRECTORY, error))?;
    let path = file.path().to_string_lossy().into_owned();
    let said = tool("bngd", &["check-config", "--config", &path]).map_err(|error| {
        // The operator never sees the temporary file, so its name and the position in it are cut off.
        let why = error.to_string();
        let why = why
            .split_once(&path)
            .and_then(|(_, place)| place.split_once(' '))
            .map_or(&*why, |(_, why)| why);
        CliError::Refused(format!("{why}. Nothing was changed."))
    })?;
    said.lines().filter(|line| line.starts_with("warning: ")).for_each(output::notice);
    Ok(file)
}

fn put(checked: NamedTempFile) -> Result<(), CliError> {
    checked.persist(FILE).map_err(|error| CliError::file(FILE, error.error))?;
    fs::File::open(DIRECTORY)
        .and_then(|directory| directory.sync_all())
        .map_err(|error| CliError::file(DIRECTORY, error))
}

/// Returns whether the former `bngd.toml` is worth keeping.
fn needs_backup(old: &str, new: &str) -> bool {
    // A file from an earlier run starts with the same comment. It must not overwrite the copy of the operator's file.
    let is_from_setup = old.lines().next() == new.lines().next();
    if is_from_setup && Path::new(BACKUP).exists() {
        return false;
    }
    let is_sample = fs::read_to_string(SAMPLE).is_ok_and(|sample| sample == old);
    !is_sample
}

/// Replaces `bngd.toml`, and returns whether that changed it. One that an operator wrote is kept beside it.
pub(super) fn install(text: &str) -> Result<bool, CliError> {
    let checked = check(text)?;
    let old = fs::read_to_string(FILE).ok();
    if old.as_deref() == Some(text) {
        return Ok(false);
    }
    if old.is_some_and(|old| needs_backup(&old, text)) {
        fs::copy(FILE, BACKUP).map_err(|error| CliError::file(BACKUP, error))?;
        output::notice(format!("The former file is now {BACKUP}"));
    }
    put(checked)?;
    output::notice(format!("Wrote {FILE}"));
    Ok(true)
}

/// Refuses a host on which another program has the API's port.
pub(super) async fn check_api_port(client: &Client, address: IpAddr) -> Result<(), CliError> {
    let port = api_listen::DEFAULT_PORT;
    let is_taken = |address: IpAddr| match std::net::TcpListener::bind((address, port)) {
        Ok(_) => false,
        Err(error) => error.kind() == std::io::ErrorKind::AddrInUse,
    };
    let is_free = !is_taken(address) && !is_taken(Ipv4Addr::LOCALHOST.into());
    // After an interrupted run, the daemon has the port itself.
    if is_free || client.health().await.is_ok() {
        return Ok(());
    }
    Err(CliError::Refused(format!(
        "another program has TCP port {port}, which the console needs; `ss -ltnp` names it. Nothing was changed. Give that program another port, or choose one for Tandem with `api.port`, and follow /usr/share/doc/tandem/start/install-by-hand.md."
    )))
}

/// Enables the service, and returns when it runs. `restarts` says that a running one has other settings.
pub(super) async fn start(client: &Client, restarts: bool) -> Result<(), CliError> {
    if !has_systemd() {
        if !restarts && client.health().await.is_ok() {
            return Ok(());
        }
        let why =
            "systemd does not run here. Start `bngd run`, or restart it, and repeat this command";
        return Err(CliError::Host(why.to_owned()));
    }
    tool("systemctl", &["enable", "bngd"])?;
    let action = if restarts { "restart" } else { "start" };
    if tool("systemctl", &[action, "bngd"]).is_err() {
        let log =
            tool("journalctl", &["--unit=bngd", "--lines=5", "--output=cat"]).unwrap_or_default();
        let why = format!("bngd did not start. The end of its log:\n{}", log.trim_end());
        return Err(CliError::Host(why));
    }
    // The listener on loopback opens a moment after the service is ready. The next request reports it if not.
    let wait = async {
        while matches!(client.health().await, Err(client::ClientError::Unreachable { .. })) {
            tokio::time::sleep(POLL).await;
        }
    };
    let _ = tokio::time::timeout(REACH_TIMEOUT, wait).await;
    Ok(())
}
