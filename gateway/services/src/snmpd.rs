//! snmpd, the SNMP master agent. It checks the credentials, serves the host's objects and sends the traps. `bngd` adds its
//! own objects as an AgentX subagent.

use super::daemon::{ConfigSource, Daemon, Dirs, Plan, has_units};
use super::site::Site;
use agentx::Oid;
use config::{Configuration, SnmpConfig, SnmpUserConfig};
use context::NodeContext;
use dataplane::{PortCounters, Tool};
use model::{NodeId, Secret};
use raft_store::State;
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

const MAIN: &str = "snmpd.conf";
const SOCKET: &str = "agentx";

/// The priority at which the subagent registers. It wins over snmpd's own objects, which have 127.
pub const SUBAGENT_PRIORITY: u8 = 100;
/// The priority of the empty objects that hide the kernel's port counters while the subagent is away. A poller would
/// draw the difference as a spike.
const PLACEHOLDER_PRIORITY: u8 = 110;

/// `casnActiveTableEntries` of CISCO-AAA-SESSION-MIB.
pub const CISCO_ACTIVE_SESSIONS: [u32; 12] = [1, 3, 6, 1, 4, 1, 9, 9, 150, 1, 1, 1];

/// The subtrees that may be read besides Tandem's. They leave out processes, sockets, routes and snmpd's own settings.
const VIEW: [&str; 12] = [
    "1.3.6.1.2.1.1",      // system
    "1.3.6.1.2.1.2",      // interfaces
    "1.3.6.1.2.1.4.20",   // ipAddrTable
    "1.3.6.1.2.1.4.34",   // ipAddressTable
    "1.3.6.1.2.1.10.7",   // dot3
    "1.3.6.1.2.1.11",     // snmp
    "1.3.6.1.2.1.25.1",   // hrSystem
    "1.3.6.1.2.1.25.2",   // hrStorage
    "1.3.6.1.2.1.25.3",   // hrDevice
    "1.3.6.1.2.1.31",     // ifMIB
    "1.3.6.1.4.1.2021",   // UCD-SNMP-MIB: CPU, memory, disks and sensors
    "1.3.6.1.6.3.10.2.1", // snmpEngine
];

/// The modules that are not loaded. Those for routes and neighbours would read large kernel tables.
const WITHOUT_MODULES: &str = "-smux,mteTrigger,mteTriggerConf,mta_sendmail,notification_log,hrSWInstalledTable,swinst,\
                               inetCidrRouteTable,ipCidrRouteTable,var_route,inetNetToMediaTable,at";

/// The SNMP daemon. It has no checker, so the configuration's own validation must keep its file well-formed.
pub static SNMP: Daemon = Daemon {
    name: "snmp",
    section: "snmp",
    tool: Tool { program: "snmpd", package: "snmpd" },
    version: None,
    checker: None,
    unit: "tandem-snmp.service",
    other_unit: "snmpd.service",
    user: "tandem-snmp",
    main_file: MAIN,
    config_source: ConfigSource::Argument,
    // `-C` keeps it from reading Debian's file, which has the community `public`.
    arguments: &["-f", "-Lo", "-u", "tandem-snmp", "-I", WITHOUT_MODULES, "-C", "-c"],
    reload: None,
    plan,
};

/// A traffic counter of IF-MIB that the subagent serves for the access and core ports.
#[derive(Clone, Copy, Debug)]
pub struct PortColumn {
    arcs: &'static [u32],
    /// Whether it is a Counter64.
    pub is_wide: bool,
    /// Returns its value.
    pub value: fn(&PortCounters) -> u64,
}

impl PortColumn {
    /// `ifInOctets`, `ifInUcastPkts`, `ifOutOctets`, `ifOutUcastPkts`, and their `ifHC` counterparts.
    pub const ALL: [Self; 8] = [
        Self { arcs: &[2, 2, 1, 10], is_wide: false, value: |port| port.bytes_in },
        Self { arcs: &[2, 2, 1, 11], is_wide: false, value: |port| port.packets_in },
        Self { arcs: &[2, 2, 1, 16], is_wide: false, value: |port| port.bytes_out },
        Self { arcs: &[2, 2, 1, 17], is_wide: false, value: |port| port.packets_out },
        Self { arcs: &[31, 1, 1, 1, 6], is_wide: true, value: |port| port.bytes_in },
        Self { arcs: &[31, 1, 1, 1, 7], is_wide: true, value: |port| port.packets_in },
        Self { arcs: &[31, 1, 1, 1, 10], is_wide: true, value: |port| port.bytes_out },
        Self { arcs: &[31, 1, 1, 1, 11], is_wide: true, value: |port| port.packets_out },
    ];

    /// Returns its object identifier.
    #[must_use]
    pub fn oid(&self) -> Oid {
        Oid::new(&[1, 3, 6, 1, 2, 1]).join(self.arcs)
    }

    /// Returns the identifiers of all columns for one interface.
    pub fn instances(ifindex: u32) -> impl Iterator<Item = Oid> {
        Self::ALL.into_iter().map(move |column| column.oid().join(&[ifindex]))
    }
}

/// Returns the identifier of TANDEM-MIB. Its last number is unlikely to be in use under a provider's own enterprise.
#[must_use]
pub fn mib_root(config: &SnmpConfig) -> Oid {
    Oid::new(&[1, 3, 6, 1, 4, 1, config.enterprise, 7400])
}

/// Returns the path of a node's AgentX socket.
#[must_use]
pub fn socket(node: &str) -> PathBuf {
    Dirs::of(&SNMP, node).state.join(SOCKET)
}

/// Returns a node's `snmpEngineID` (RFC 3411 §5): Net-SNMP's enterprise number, and octets that differ between nodes and
/// between clusters.
#[must_use]
pub fn engine_id(state: &State, node: NodeId) -> Vec<u8> {
    let cluster = state.cluster_id().map_or("", |id| &id.0);
    let hash = Sha256::new().chain_update(cluster).chain_update(node.0.to_be_bytes()).finalize();
    [&[0x80, 0x00, 0x1f, 0x88, 5], &hash[..12]].concat()
}

/// Stops the unit before `bngd` executes itself again. systemd stops it only when the process ends, and a node that is then
/// out of service would keep an agent whose credentials can no longer be changed.
pub async fn stop_unit(context: &NodeContext) {
    if has_units()
        && super::has_managed_services(context)
        && let Err(error) = super::systemctl(&["stop", SNMP.unit]).await
    {
        tracing::warn!(%error, "cannot stop snmpd");
    }
}

/// The settings that differ between the nodes' agents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Agent {
    address: IpAddr,
    engine_id: Vec<u8>,
    /// The ifindex of each access and core port.
    ports: BTreeSet<u32>,
}

impl Agent {
    pub(super) fn of(state: &State, context: &NodeContext) -> Self {
        let ports = context.dataplane.iter().flat_map(|plane| plane.port_counters());
        Self {
            address: state
                .node(context.me)
                .map_or(context.config.raft_addr, |node| node.raft_addr)
                .ip(),
            engine_id: engine_id(state, context.me),
            ports: ports.map(|port| port.ifindex).collect(),
        }
    }

    /// Returns a password's key for this engine (RFC 3414 §A.2, RFC 7860 §9.3).
    fn key(&self, password: &Secret) -> [u8; 32] {
        const EXPANDED_BYTES: usize = 1 << 20;
        let password = password.expose().as_bytes();
        let mut expanded = password.repeat(EXPANDED_BYTES.div_ceil(password.len().max(1)));
        expanded.truncate(EXPANDED_BYTES);
        let key = Sha256::digest(expanded);
        Sha256::digest([&key[..], &self.engine_id, &key[..]].concat()).into()
    }

    /// Returns a user's keys for SHA-256 and AES-128, in hexadecimal.
    fn keys(&self, user: &SnmpUserConfig) -> [String; 2] {
        let auth = self.key(&user.auth_password);
        let privacy = self.key(&user.privacy_password);
        [hex::encode(auth), hex::encode(&privacy[..16])]
    }
}

fn plan(config: &Configuration, site: &Site, dirs: &Dirs) -> Option<Plan> {
    let snmp = &config.snmp;
    if !snmp.enabled {
        return None;
    }
    let Some(agent) = &site.snmp else {
        // The caller only compares plans, and deriving the keys takes milliseconds.
        let restart_settings = serde_json::to_string(snmp).unwrap_or_default();
        return Some(Plan { restart_settings, ..Plan::default() });
    };
    let lines = [general(snmp, agent, site.name(), dirs), credentials(snmp, agent)].concat();
    Some(Plan {
        files: BTreeMap::from([(MAIN, lines.join("\n") + "\n")]),
        // Without a unit it reads the file as root, and then needs its state directory beside it.
        is_private: has_units(),
        is_secret: !has_units(),
        ..Plan::default()
    })
}

fn transport(address: SocketAddr) -> String {
    format!("{}:{address}", if address.is_ipv4() { "udp" } else { "udp6" })
}

/// Generates the lines of snmpd.conf(5) that have no secret.
fn general(snmp: &SnmpConfig, agent: &Agent, node: &str, dirs: &Dirs) -> Vec<String> {
    let state = dirs.state.display();
    let root = mib_root(snmp);
    let source = match agent.address {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => format!("[{address}]"),
    };
    let mut lines = vec![
        "# Written by bngd from the section `snmp` of the configuration.".to_owned(),
        // Load no MIB files: every identifier here is numeric.
        "[snmp] mibs :".to_owned(),
        format!("[snmp] persistentDir {state}"),
        // Traps leave from the node's cluster address, at which the agent also listens.
        format!("[snmp] clientaddr {source}"),
        // snmpd's own state file counts the restarts, without which SNMPv3 managers would take responses for replays.
        // Because of `-C`, snmpd reads it only if it is included.
        format!("includeFile {state}/snmpd.conf"),
        format!("agentaddress {}", transport(SocketAddr::new(agent.address, SnmpConfig::PORT))),
        // The users' keys are derived from this ID, so snmpd must not choose its own.
        format!("exactEngineID 0x{}", hex::encode(&agent.engine_id)),
        "dontLogTCPWrappersConnects yes".to_owned(),
        "master agentx".to_owned(),
        format!("agentXSocket {state}/{SOCKET}"),
        "agentXPerms 0660".to_owned(),
        "agentXTimeout 5".to_owned(),
        "agentXRetries 0".to_owned(),
        format!("sysObjectID {}", root.join(&[3])),
        format!("view readable included {root}"),
        format!("view readable included {}", Oid::new(&CISCO_ACTIVE_SESSIONS)),
    ];

    lines.extend(VIEW.map(|subtree| format!("view readable included .{subtree}")));
    let texts = [("sysName", node), ("sysContact", &snmp.contact), ("sysLocation", &snmp.location)];
    let texts = texts.into_iter().filter(|(_, text)| !text.trim().is_empty());
    lines.extend(texts.map(|(key, text)| format!("{key} {text}")));
    // The subagent serves its own counters for the access and core ports. While it is away, snmpd would serve the
    // kernel's, and a poller would draw the difference as a spike. `/bin/true` prints nothing, so these objects have no
    // value instead.
    let counters = agent.ports.iter().copied().flat_map(PortColumn::instances);
    lines.extend(counters.map(|oid| format!("pass -p {PLACEHOLDER_PRIORITY} {oid} /bin/true")));
    lines
}

/// Generates the lines for the community, the users and the trap receivers.
fn credentials(snmp: &SnmpConfig, agent: &Agent) -> Vec<String> {
    const SHA_256: &str = ".1.3.6.1.6.3.10.1.1.5";
    const AES_128: &str = ".1.3.6.1.6.3.10.1.2.4";
    let engine = hex::encode(&agent.engine_id);
    let mut lines = vec![
        // Both groups may read the view `readable` and write nothing. SNMPv3 users must authenticate and encrypt.
        // Without a `com2sec` or `group users` line below, a group admits nobody.
        "group community v2c community".to_owned(),
        "access community \"\" v2c noauth exact readable none none".to_owned(),
        "access users \"\" usm priv exact readable none none".to_owned(),
    ];
    if let Some(community) = &snmp.community {
        // The community is valid only from the allowed networks. Validation has refused quotes and backslashes in it.
        lines.extend(snmp.allowed_networks().into_iter().map(|network| {
            let key = if network.addr().is_ipv4() { "com2sec" } else { "com2sec6" };
            format!("{key} community {network} \"{}\"", community.expose())
        }));
    }

    let keys = BTreeMap::from_iter(snmp.users.iter().map(|(name, user)| (name, agent.keys(user))));
    for (name, [auth, privacy]) in &keys {
        // Unlike `createUser`, this takes the storage type 2, volatile, so that the keys never reach the disk.
        lines.push(format!(
            "usmUser 1 2 0x{engine} \"{name}\" \"{name}\" NULL {SHA_256} 0x{auth} {AES_128} 0x{privacy} \"\""
        ));
        lines.push(format!("group users usm {name}"));
    }

    for receiver in snmp.receivers.values() {
        // A receiver without a community gets SNMPv3 traps, with the keys of its user.
        let security = match &receiver.community {
            Some(community) => format!("-v 2c -c \"{}\"", community.expose()),
            None => {
                // Validation requires either a community or a user, and a unicast address.
                let Some(user) = &receiver.user else { continue };
                let Some((name, [auth, privacy])) = keys.get_key_value(user) else { continue };
                format!(
                    "-v 3 -l authPriv -e 0x{engine} -u {name} -a SHA-256 -3k 0x{auth} -x AES -3K 0x{privacy}"
                )
            }
        };
        if let Some(socket) = receiver.socket() {
            lines.push(format!("trapsess {security} {}", transport(socket)));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn file(snmp: &Value) -> Option<String> {
        let config = Configuration::check(&json!({ "snmp": snmp })).unwrap();
        let agent = Agent {
            address: "2001:db8::1".parse().unwrap(),
            engine_id: hex::decode("80001f8805aabbccddeeff001122334455").unwrap(),
            ports: [7].into(),
        };
        let site = Site { snmp: Some(agent), ..Site::default() };
        plan(&config, &site, &Dirs::of(&SNMP, "n1"))?.files.remove(MAIN)
    }

    #[test]
    fn snmpd_gets_keys_instead_of_passwords_and_no_community_unless_one_is_set() {
        assert_eq!(file(&json!({ "community": "c" })), None);
        let user =
            json!({ "auth_password": "example-password", "privacy_password": "other \"pass" });
        let mut snmp =
            json!({ "enabled": true, "allowed": ["2001:db8::5/64"], "users": { "noc": user } });
        let text = file(&snmp).unwrap();
        // Net-SNMP's tools accept these keys for the passwords.
        for part in [
            " 0xd88e21c741d8b08b50ff6e47f16e403726ca46af50c6e41794f590eb6364b1f5 ",
            " 0xdbc3cc697136ebb97b1db5be3d36bb45 ",
            "\nagentaddress udp6:[2001:db8::1]:161\n",
            "\npass -p 110 .1.3.6.1.2.1.31.1.1.1.6.7 /bin/true\n",
        ] {
            assert!(text.contains(part), "{part} is not in {text}");
        }
        assert!(!text.contains("com2sec") && !text.contains("example-password"), "{text}");
        snmp["community"] = json!("c");
        assert!(file(&snmp).unwrap().contains("\ncom2sec6 community 2001:db8::/64 \"c\"\n"));
    }

    #[test]
    fn the_unit_of_snmpd_has_the_same_modules() {
        let unit = include_str!("../../../deploy/systemd/tandem-snmp.service");
        assert!(unit.contains(&format!(" -I {WITHOUT_MODULES} -C ")), "{unit}");
    }
}
