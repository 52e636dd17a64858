//! Node configuration (`bngd.toml`). Flags and environment variables select the file and control logging.
//!
//! Cluster-wide configuration (groups, pools, users) is replicated and is not in this file.
//!
//! A *data node* forwards traffic between its *access* interfaces, which face subscribers, and its *core* interfaces. A
//! *witness* only stores the Raft log and votes. A *group* is a set of subscribers that fails over as a unit. A *hold*
//! is a majority's advance consent that a node may forward for a limited time without a quorum.

mod access;
mod api;
mod core;
mod hold;
pub mod paths;

pub use access::AccessConfig;
pub use hold::{HoldConfig, WithoutQuorum};
pub use paths::AdditionalAddressConfig;

use self::core::check_core;
use access::{RawAccess, check_access};
use dataplane::Core;
use dataplane::{Overhead, Shaper};
use model::NodeRole;
use quorum_lease::Timing;
use raft_store::Engine;
use serde::Deserialize;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use toml::Spanned;

/// An invalid configuration file. Each message names the key and, if known, the line.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file could not be read.
    #[error("cannot read {path}: {source}; give another file with --config")]
    Read {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The text is not TOML, or a key is unknown or of the wrong type.
    #[error("{path}: {message}")]
    Syntax {
        /// The file.
        path: PathBuf,
        /// The parser's message, which names line, column and key.
        message: String,
    },
    /// A value is invalid.
    #[error("{path}:{line}: {key}: {problem}")]
    Value {
        /// The file.
        path: PathBuf,
        /// Line number, starting at 1.
        line: usize,
        /// Dotted key.
        key: &'static str,
        /// The problem and how to fix it.
        problem: String,
    },
}

impl ConfigError {
    /// Returns the error for an interface that the file names.
    #[must_use]
    pub fn interface(path: &Path, core: &Core, name: &str, why: &str) -> Self {
        let text = std::fs::read_to_string(path).unwrap_or_default();
        let quoted = [format!("\"{name}\""), format!("'{name}'")];
        let index = text.lines().position(|line| quoted.iter().any(|quoted| line.contains(quoted)));
        let line = index.map_or(1, |at| at + 1);
        let key = if core.has(name) { "dataplane.core" } else { "dataplane.access" };
        Self::Value { path: path.to_owned(), line, key, problem: format!("interface {name} {why}") }
    }
}

/// Settings of this node.
#[derive(Clone, Debug)]
pub struct Config {
    /// The name shown in tables, unique in the cluster.
    pub name: String,
    /// Data node or witness.
    pub role: NodeRole,
    /// Directory for the Raft log, snapshots and keys.
    pub data_dir: PathBuf,
    /// Path of the key that encrypts the Raft log and snapshots.
    pub storage_key: PathBuf,
    /// Storage engine for a new Raft log.
    pub storage_engine: Engine,
    /// Advertised address of the Raft transport.
    pub raft_addr: SocketAddr,
    /// Advertised address for quorum lease datagrams.
    pub lease_addr: SocketAddr,
    /// Further addresses for Raft and lease traffic, with the same ports.
    pub additional_addresses: AdditionalAddressConfig,
    /// Timer profile.
    pub profile: Profile,
    /// When and for how long this node holds its groups without a quorum.
    pub hold: HoldConfig,
    /// Sustained Raft log write latency above which the node releases its groups.
    pub disk_slow: Duration,
    /// REST API listener.
    pub api_listen: SocketAddr,
    /// Advertised address of the REST API, for peers and joining nodes.
    pub api_addr: SocketAddr,
    /// Certificate and key of the API; generated when absent.
    pub api_tls: Option<(PathBuf, PathBuf)>,
    /// Whether to rejoin the cluster automatically if the store is damaged.
    pub auto_rejoin: bool,
    /// Data plane settings; `None` on a witness.
    pub dataplane: Option<DataplaneConfig>,
}

/// Data plane settings of a data node.
#[derive(Clone, Debug)]
pub struct DataplaneConfig {
    /// Whether to use an in-memory simulation instead of the kernel.
    pub simulated: bool,
    /// Access ports, in file order.
    pub access: Vec<AccessConfig>,
    /// Core-facing interfaces.
    pub core: Core,
    /// XDP attach mode.
    pub xdp: dataplane::XdpMode,
    /// Whether the XDP fast path is enabled.
    pub fast: bool,
    /// Whether to send test packets through the core router.
    pub test_routes: bool,
    /// Whether to keep the core from the management network.
    pub isolate_management: bool,
    /// Shaping backend.
    pub shaper: Shaper,
    /// Directory of FRR's sockets, if it differs from Debian's default.
    pub frr_socket: Option<PathBuf>,
}

/// Timer profile: the renewal interval and duration of the quorum lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Profile {
    /// 5 / 30 ms; as `Fast`, and requires machines that never stall.
    Fastest,
    /// 10 / 80 ms; requires fast disks and real-time scheduling.
    Fast,
    /// 25 / 200 ms.
    #[default]
    Default,
    /// 200 / 1500 ms.
    Wan,
}

impl std::fmt::Display for Profile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Fastest => "fastest",
            Self::Fast => "fast",
            Self::Default => "default",
            Self::Wan => "wan",
        })
    }
}

impl Profile {
    /// Returns the timing of the quorum lease.
    #[must_use]
    pub fn lease_timing(self) -> Timing {
        match self {
            Self::Fastest => Timing::FASTEST,
            Self::Fast => Timing::FAST,
            Self::Default => Timing::DEFAULT,
            Self::Wan => Timing::WAN,
        }
    }

    /// Returns the default write latency threshold: well above that of a healthy disk under load, and at least the
    /// duration of a takeover.
    #[must_use]
    pub fn disk_slow(self) -> Duration {
        Duration::from_millis(match self {
            Self::Fastest | Self::Fast => 100,
            Self::Default => 500,
            Self::Wan => 2_000,
        })
    }
}

/// Bounds of `node.disk_slow_ms`.
const DISK_SLOW_MS: std::ops::RangeInclusive<u64> = 10..=60_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawConfig {
    node: RawNode,
    cluster: RawCluster,
    #[serde(default)]
    api: api::RawApi,
    #[serde(default)]
    storage: RawStorage,
    dataplane: Option<Spanned<RawDataplane>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawNode {
    name: Spanned<String>,
    #[serde(default = "data_role")]
    role: NodeRole,
    #[serde(default = "default_data_dir")]
    data_dir: PathBuf,
    disk_slow_ms: Option<Spanned<u64>>,
    #[serde(default)]
    auto_rejoin: bool,
}

fn data_role() -> NodeRole {
    NodeRole::Data
}

fn default_data_dir() -> PathBuf {
    PathBuf::from("/var/lib/bngd")
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawCluster {
    address: Spanned<IpAddr>,
    additional_addresses: Option<Spanned<Vec<IpAddr>>>,
    #[serde(default = "default_raft_port")]
    raft_port: u16,
    #[serde(default = "default_lease_port")]
    lease_port: u16,
    #[serde(default)]
    profile: Profile,
    hold_s: Option<Spanned<u32>>,
    hold_after_s: Option<Spanned<u32>>,
    #[serde(default)]
    without_quorum: WithoutQuorum,
}

fn default_raft_port() -> u16 {
    7400
}

fn default_lease_port() -> u16 {
    7401
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawStorage {
    key_file: Option<Spanned<PathBuf>>,
    engine: Option<Spanned<String>>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawDataplane {
    #[serde(default)]
    kind: DataplaneKind,
    #[serde(default)]
    access: Vec<RawAccess>,
    l2tp_group: Option<Spanned<String>>,
    core: Option<String>,
    routed_core: Option<Spanned<Vec<String>>>,
    #[serde(default)]
    xdp: RawXdp,
    fast_path: Option<bool>,
    test_routes: Option<bool>,
    isolate_management: Option<bool>,
    #[serde(default)]
    shaper: RawShaper,
    overhead: Option<Spanned<String>>,
    frr_socket: Option<PathBuf>,
}

#[derive(Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum DataplaneKind {
    #[default]
    Linux,
    Simulated,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum RawXdp {
    #[default]
    Auto,
    Native,
    Generic,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum RawShaper {
    #[default]
    Policer,
    Htb,
    Cake,
}

impl Config {
    /// Reads and validates a file.
    ///
    /// # Errors
    /// [`ConfigError`], which names the key and the line.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let text = std::fs::read_to_string(path)
            .map_err(|source| ConfigError::Read { path: path.to_owned(), source })?;
        Self::parse(&text, path)
    }

    /// Parses and validates the text of a file. `path` is used only in messages.
    ///
    /// # Errors
    /// [`ConfigError`], which names the key and the line.
    pub fn parse(text: &str, path: &Path) -> Result<Self, ConfigError> {
        let raw: RawConfig = toml::from_str(text).map_err(|e| ConfigError::Syntax {
            path: path.to_owned(),
            message: e.to_string().trim_end().to_owned(),
        })?;
        // The checks return a byte offset in `text`, which the message gives as a line.
        let at = |offset: usize, key, problem: String| ConfigError::Value {
            path: path.to_owned(),
            line: text[..offset.min(text.len())].matches('\n').count() + 1,
            key,
            problem,
        };

        config::check_node_name(raw.node.name.get_ref())
            .map_err(|p| at(raw.node.name.span().start, "node.name", p))?;
        let (address, additional_addresses) =
            paths::check_addresses(&raw.cluster).map_err(|(offset, key, p)| at(offset, key, p))?;
        let disk_slow = disk_slow(raw.node.disk_slow_ms.as_ref(), raw.cluster.profile)
            .map_err(|(offset, p)| at(offset, "node.disk_slow_ms", p))?;
        let api_listen = raw.api.address(address).map_err(|(offset, key, p)| at(offset, key, p))?;
        let api_tls = raw.api.tls().map_err(|(offset, key, p)| at(offset, key, p))?;
        let dataplane = match (raw.node.role, raw.dataplane) {
            (NodeRole::Witness, Some(d)) => {
                let problem =
                    "a witness forwards nothing; remove this section or set node.role = \"data\"";
                return Err(at(d.span().start, "dataplane", problem.into()));
            }
            (NodeRole::Witness, None) => None,
            (NodeRole::Data, None) => {
                let problem = "a data node needs this section with its access and core interfaces";
                // A missing section has no line, so the message points at the end of the file.
                return Err(at(text.len(), "dataplane", problem.into()));
            }
            (NodeRole::Data, Some(d)) => {
                Some(check_dataplane(d).map_err(|(offset, key, p)| at(offset, key, p))?)
            }
        };

        let storage_engine = storage_engine(raw.storage.engine.as_ref())
            .map_err(|(offset, p)| at(offset, "storage.engine", p))?;
        let storage_key = storage_key(raw.storage, &raw.node.data_dir)
            .map_err(|(offset, p)| at(offset, "storage.key_file", p))?;
        Ok(Self {
            name: raw.node.name.into_inner(),
            role: raw.node.role,
            data_dir: raw.node.data_dir,
            storage_key,
            storage_engine,
            raft_addr: SocketAddr::new(address, raw.cluster.raft_port),
            lease_addr: SocketAddr::new(address, raw.cluster.lease_port),
            additional_addresses,
            profile: raw.cluster.profile,
            hold: HoldConfig::check(
                raw.cluster.hold_s,
                raw.cluster.hold_after_s,
                raw.cluster.without_quorum,
            )
            .map_err(|(offset, key, p)| at(offset, key, p))?,
            disk_slow,
            api_listen,
            // The listener may be a wildcard address, so peers are given the cluster address with its port.
            api_addr: SocketAddr::new(address, api_listen.port()),
            api_tls,
            auto_rejoin: raw.node.auto_rejoin,
            dataplane,
        })
    }
}

fn disk_slow(set: Option<&Spanned<u64>>, profile: Profile) -> Result<Duration, (usize, String)> {
    let Some(ms) = set else { return Ok(profile.disk_slow()) };
    if DISK_SLOW_MS.contains(ms.get_ref()) {
        return Ok(Duration::from_millis(*ms.get_ref()));
    }
    let min = DISK_SLOW_MS.start();
    let max = DISK_SLOW_MS.end();
    Err((ms.span().start, format!("{} is not within {min} to {max}", ms.get_ref())))
}

fn storage_engine(name: Option<&Spanned<String>>) -> Result<Engine, (usize, String)> {
    let Some(name) = name else { return Ok(Engine::default()) };
    name.get_ref().parse().map_err(|problem| (name.span().start, problem))
}

/// Returns the key's path. Rejects a relative path, which would depend on the working directory.
fn storage_key(raw: RawStorage, data_dir: &Path) -> Result<PathBuf, (usize, String)> {
    match raw.key_file {
        None => Ok(data_dir.join("storage.key")),
        Some(file) if file.get_ref().is_absolute() => Ok(file.into_inner()),
        Some(file) => Err((
            file.span().start,
            format!("{} is not an absolute path", file.get_ref().display()),
        )),
    }
}

/// An invalid value: byte offset, key and problem.
type InvalidValue = (usize, &'static str, String);

/// Validates the section `[dataplane]`. A missing key is reported at the start of the section.
fn check_dataplane(section: Spanned<RawDataplane>) -> Result<DataplaneConfig, InvalidValue> {
    let offset = section.span().start;
    let raw = section.into_inner();
    // A simulated data plane needs no interfaces.
    let simulated = raw.kind == DataplaneKind::Simulated;
    if raw.access.is_empty() && raw.l2tp_group.is_none() && !simulated {
        let problem = "needs at least one [[dataplane.access]] with interface and group, or else dataplane.l2tp_group";
        return Err((offset, "dataplane.access", problem.into()));
    }
    let core = check_core(raw.core, raw.routed_core)?;
    if core == Core::None && !simulated {
        let problem = "needs the interface towards the core router, such as core = \"eth2\"";
        return Err((offset, "dataplane.core", problem.into()));
    }
    let mut access: Vec<AccessConfig> = Vec::new();
    // Each entry is checked against those before it, for a port number or VLANs that are claimed twice.
    for port in raw.access {
        access.push(check_access(port, &access)?);
    }
    if let Some(group) = raw.l2tp_group {
        access.push(access::for_tunnels(group, &access)?);
    }
    Ok(DataplaneConfig {
        simulated,
        access,
        core,
        fast: raw.fast_path.unwrap_or(true),
        test_routes: raw.test_routes.unwrap_or(true),
        isolate_management: raw.isolate_management.unwrap_or(true),
        xdp: match raw.xdp {
            RawXdp::Auto => dataplane::XdpMode::Auto,
            RawXdp::Native => dataplane::XdpMode::Native,
            RawXdp::Generic => dataplane::XdpMode::Generic,
        },
        shaper: shaper(raw.shaper, raw.overhead.as_ref())?,
        frr_socket: raw.frr_socket,
    })
}

fn shaper(kind: RawShaper, line: Option<&Spanned<String>>) -> Result<Shaper, InvalidValue> {
    let invalid =
        |line: &Spanned<String>, problem| (line.span().start, "dataplane.overhead", problem);
    match (kind, line) {
        (RawShaper::Cake, None) => Ok(Shaper::Cake(Overhead::RAW)),
        (RawShaper::Cake, Some(line)) => {
            line.get_ref().parse().map(Shaper::Cake).map_err(|problem| invalid(line, problem))
        }
        (RawShaper::Policer | RawShaper::Htb, Some(line)) => Err(invalid(
            line,
            "needs shaper = \"cake\"; the other shapers ignore overhead".to_owned(),
        )),
        (RawShaper::Policer, None) => Ok(Shaper::Policer),
        (RawShaper::Htb, None) => Ok(Shaper::Htb),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) const GOOD: &str = r#"
[node]
name = "bng1"
data_dir = "/tmp/x"
[cluster]
address = "10.255.0.1"
[dataplane]
core = "core"
[[dataplane.access]]
interface = "acc"
group = "g1"
"#;

    pub(super) fn error_text(text: &str) -> String {
        Config::parse(text, Path::new("bngd.toml")).expect_err("must be refused").to_string()
    }

    #[test]
    fn a_minimal_file_gets_the_documented_defaults() {
        let cfg = Config::parse(GOOD, Path::new("bngd.toml")).unwrap();
        assert_eq!(cfg.role, NodeRole::Data);
        assert_eq!(cfg.raft_addr, "10.255.0.1:7400".parse().unwrap());
        assert_eq!(cfg.api_listen, "10.255.0.1:8443".parse().unwrap());
        assert_eq!(cfg.api_addr, "10.255.0.1:8443".parse().unwrap());
        assert_eq!(cfg.profile, Profile::Default);
        assert_eq!(cfg.storage_key, Path::new("/tmp/x/storage.key"));
        let elsewhere = format!("{GOOD}\n[storage]\nkey_file = \"/media/key\"");
        let cfg = Config::parse(&elsewhere, Path::new("bngd.toml")).unwrap();
        assert_eq!(cfg.storage_key, Path::new("/media/key"));
        assert_eq!(cfg.storage_engine, Engine::Segments);
        let sled = format!("{GOOD}\n[storage]\nengine = \"Sled\"");
        assert_eq!(Config::parse(&sled, Path::new("x")).unwrap().storage_engine, Engine::Sled);
        assert_eq!(cfg.disk_slow, Duration::from_millis(500));
        assert!(!cfg.auto_rejoin);
        let set = GOOD.replace(
            "[cluster]",
            "disk_slow_ms = 80\nauto_rejoin = true\n[cluster]\nprofile = \"wan\"",
        );
        let cfg = Config::parse(&set, Path::new("bngd.toml")).unwrap();
        assert_eq!((cfg.profile, cfg.disk_slow), (Profile::Wan, Duration::from_millis(80)));
        assert!(cfg.auto_rejoin);
    }

    #[test]
    fn cake_accepts_link_overhead() {
        let shaper = |more: &str| {
            let text = GOOD.replace("[dataplane]", &format!("[dataplane]\nshaper = {more}"));
            Config::parse(&text, Path::new("x")).map(|cfg| cfg.dataplane.unwrap().shaper)
        };
        assert_eq!(shaper("\"cake\"").unwrap(), Shaper::Cake(Overhead::RAW));
        let ptm = shaper("\"cake\"\noverhead = \"PPPoE-PTM\"").unwrap();
        assert_eq!(ptm, Shaper::Cake("pppoe-ptm".parse().unwrap()));
        for (more, want) in [
            (
                "\"cake\"\noverhead = \"dsl\"",
                "x:9: dataplane.overhead: \"dsl\" is not a known line type; use one of raw, ethernet",
            ),
            ("\"htb\"\noverhead = \"docsis\"", "x:9: dataplane.overhead: needs shaper = \"cake\""),
            ("\"sfq\"", "expected one of `policer`, `htb`, `cake`"),
        ] {
            let got = shaper(more).unwrap_err().to_string();
            assert!(got.contains(want), "{want:?} not in {got:?}");
        }
    }

    #[test]
    fn an_error_names_the_key_and_the_line() {
        let rows = [
            (GOOD.replace("bng1", "BNG 1"), "bngd.toml:3: node.name:"),
            (GOOD.replace("10.255.0.1", "0.0.0.0"), "bngd.toml:6: cluster.address:"),
            (GOOD.replace("name = \"bng1\"", "nam = \"bng1\""), "line 3"),
            (
                GOOD.replace("name = \"bng1\"", "name = \"bng1\"\nrole = \"witness\""),
                "dataplane: a witness",
            ),
            (GOOD.to_owned() + "[storage]\nkey_file = \"key\"", "bngd.toml:13: storage.key_file:"),
            (
                GOOD.to_owned() + "[storage]\nengine = \"rocksdb\"",
                "bngd.toml:13: storage.engine: \"rocksdb\" is not a storage engine: use \"segments\" or \"sled\"",
            ),
            (
                GOOD.replace("[cluster]", "disk_slow_ms = 0\n[cluster]"),
                "bngd.toml:5: node.disk_slow_ms:",
            ),
            (GOOD.replace("core = \"core\"", "kor = 1"), "unknown field `kor`"),
            (GOOD.to_owned() + "port = 0", "bngd.toml:12: dataplane.access.port: ports count"),
            (GOOD.to_owned() + "outer_tpid = 1", "bngd.toml:12: dataplane.access.outer_tpid:"),
            (
                GOOD.to_owned() + "[[dataplane.access]]\ninterface = \"b\"\ngroup = \"g2\"",
                "bngd.toml:13: dataplane.access.port: 1 is listed twice",
            ),
            (GOOD.replace("core = \"core\"", ""), "bngd.toml:7: dataplane.core: needs"),
            (GOOD.to_owned() + "[api]\ntls_key = \"k\"", "bngd.toml:13: api.tls_key:"),
        ];
        for (text, want) in rows {
            let got = error_text(&text);
            assert!(got.contains(want), "{want:?} not in {got:?}");
        }
    }
}
