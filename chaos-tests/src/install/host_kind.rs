//! The kinds of host that people install Tandem on, and how the lab's machines become one.

use super::dhcp_server::DhcpServer;
use super::{TIMEOUT, shell};
use crate::lab::cluster::eventually;
use crate::lab::loss;
use crate::lab::machine::Machine;
use crate::lab::netns::{self, ip_batch};
use crate::lab::topology::{Topology, WORK_DIR, core_addresses, mgmt, node_name, node_ns};
use crate::scenario::DATA_NODES;
use anyhow::{Result, ensure};
use std::fmt::Write as _;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;

/// The address that the operator of [`HostKind::Sudo`] connects from. It lies in the range of the first default pool.
pub(super) const REMOTE_OPERATOR: Ipv4Addr = Ipv4Addr::new(100, 64, 3, 5);
/// The user of [`HostKind::Sudo`].
pub(super) const USER: &str = "alex";
/// The network of a customer's router that is plugged in the wrong way round.
pub(super) const CUSTOMER_LAN: &str = "192.168.1.";

/// The state of the servers before Tandem is installed. All but the first have only an uplink and an access port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum HostKind {
    /// A third NIC leads to a management network.
    ManagementNic,
    /// The uplink has a static address, and nothing else is installed.
    TwoNics,
    /// ifupdown runs a DHCP client on every NIC.
    Ifupdown,
    /// netplan has `dhcp4: true` on every NIC.
    Netplan,
    /// ufw is enabled, and admits only SSH.
    Ufw,
    /// firewalld runs with its default zone.
    Firewalld,
    /// The operator logs in by SSH from 100.64.0.0/16, and uses sudo.
    Sudo,
    /// The core switch accepts only each NIC's own MAC address, as a hypervisor does.
    MacFilter,
}

/// Returns a node's own address on the core network.
fn uplink_address(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 254, 0, 10 + mgmt(node).octets()[3])
}

fn uplink_mac(node: usize) -> String {
    format!("02:00:00:00:fe:{:02x}", node + 1)
}

/// Returns the path of the operator's private SSH key.
pub(super) fn ssh_key() -> String {
    format!("{WORK_DIR}/operator-key")
}

impl HostKind {
    /// Returns the packages that make this kind. `xtask` downloads the same ones into the root file system.
    fn packages(self) -> Option<&'static str> {
        match self {
            Self::ManagementNic | Self::TwoNics | Self::MacFilter => None,
            // It recommends the release's own DHCP client.
            Self::Ifupdown => Some("--install-recommends ifupdown"),
            Self::Netplan => Some("netplan.io"),
            Self::Ufw => Some("ufw"),
            Self::Firewalld => Some("firewalld"),
            Self::Sudo => Some("sudo openssh-server"),
        }
    }

    /// Returns the kernel options that this kind's firewall needs, and that a small kernel may lack.
    fn kernel_options(self) -> &'static [&'static str] {
        if self == Self::Ufw {
            &[
                "NFT_COMPAT",
                "NETFILTER_XT_MATCH_LIMIT",
                "NETFILTER_XT_TARGET_LOG",
                "IP6_NF_MATCH_RT",
            ]
        } else if self == Self::Firewalld {
            &["NFT_FIB_INET", "NFT_REJECT_INET"]
        } else {
            &[]
        }
    }

    /// Returns the reason why this kind cannot be made here, if any.
    pub(super) fn missing(self, root: Option<&Path>) -> Option<String> {
        if root.is_none() && self.packages().is_some() {
            return Some("this kind of host needs --root, which has its packages".to_owned());
        }
        // A kernel that does not show its configuration gets a try.
        let script = "zcat /proc/config.gz || cat /boot/config-$(uname -r)";
        let config = netns::run("sh", &["-c", script]).ok()?;
        let mut options = self.kernel_options().iter();
        let lacking = options.find(|option| !config.contains(&format!("CONFIG_{option}=")))?;
        Some(format!("the kernel lacks CONFIG_{lacking}"))
    }

    /// Returns the words with which the first run of `setup` must name this kind's obstacle, if it has one.
    pub(super) fn obstacle(self) -> Option<&'static str> {
        match self {
            Self::ManagementNic | Self::TwoNics | Self::Netplan | Self::Sudo => None,
            Self::Ifupdown => Some("ifupdown configures acc"),
            Self::Ufw => Some("It is ufw"),
            Self::Firewalld => Some("It is firewalld"),
            Self::MacFilter => Some("A MAC address filter on the core port of n1"),
        }
    }

    /// Returns the address of a node's console.
    pub(super) fn address(self, node: usize) -> Ipv4Addr {
        if self == Self::ManagementNic { mgmt(node) } else { uplink_address(node) }
    }

    pub(super) fn uses_dhcp(self) -> bool {
        matches!(self, Self::Ifupdown | Self::Netplan)
    }

    /// Makes the machines hosts of this kind. Returns the uplink's DHCP server, which must outlive the test.
    pub(super) async fn prepare(self, machines: &[Machine]) -> Result<Option<DhcpServer>> {
        // The machines do not boot far enough to start strongSwan. If it is enabled, a purge starts it, and it adds a
        // routing rule. A fresh root file system has no such unit.
        run_on_all(machines, "systemctl disable strongswan.service || true")?;
        if self == Self::ManagementNic {
            return Ok(None);
        }
        let topology = Topology { nodes: machines.len() };
        self.rewire(&topology)?;
        if let Some(packages) = self.packages() {
            let install = "apt-get install --yes --no-download --no-install-recommends";
            for machine in machines {
                shell(machine, &format!("{install} {packages}"))?;
            }
        }
        match self {
            Self::ManagementNic | Self::TwoNics => {}
            Self::Ifupdown | Self::Netplan => {
                return self.lease_addresses(&topology, machines).await.map(Some);
            }
            Self::Ufw => run_on_all(machines, "ufw allow 22/tcp; ufw --force enable")?,
            Self::Firewalld => {
                // The unit counts as started before the rules are loaded.
                run_on_all(machines, "systemctl start firewalld; firewall-cmd --state")?;
            }
            Self::Sudo => admit_remote_operator(machines)?,
            Self::MacFilter => (0..DATA_NODES).try_for_each(add_mac_filter)?,
        }
        Ok(None)
    }

    /// Removes the management NICs, and connects the witness to the core network instead.
    fn rewire(self, topology: &Topology) -> Result<()> {
        let witness = format!("core-{}", node_name(DATA_NODES));
        topology.plug(&node_ns(DATA_NODES), "core", "core", &witness)?;
        for node in 0..topology.nodes {
            let mac = uplink_mac(node);
            let mut commands = format!(
                "link del mgmt\nlink set core down\naddr flush dev core\nlink set core address {mac}\n"
            );
            if !self.uses_dhcp() {
                commands += "link set core up\n";
                commands += &core_addresses(node, "core");
            }
            // Debian leaves a NIC down until something configures it.
            if node < DATA_NODES {
                commands += "link set acc down\n";
            }
            ip_batch(Some(&node_ns(node)), &commands)?;
        }
        Ok(())
    }

    /// Starts a DHCP client on every NIC. The access ports get their leases from a customer's router, which is then
    /// unplugged.
    async fn lease_addresses(
        self,
        topology: &Topology,
        machines: &[Machine],
    ) -> Result<DhcpServer> {
        let mut settings =
            "interface core\nstart 10.254.0.11\nend 10.254.0.19\noption router 10.254.0.254\n"
                .to_owned();
        for node in 0..machines.len() {
            writeln!(settings, "static_lease {} {}", uplink_mac(node), uplink_address(node))?;
        }
        let server = DhcpServer::start("tdm-core", &settings)?;
        let router = topology.add_host("acc", "router", &format!("{CUSTOMER_LAN}1/24"))?;
        let settings = format!(
            "interface acc\nstart {CUSTOMER_LAN}20\nend {CUSTOMER_LAN}29\noption router {CUSTOMER_LAN}1\n"
        );
        let _customers_server = DhcpServer::start(&router, &settings)?;
        for (node, machine) in machines.iter().enumerate() {
            let nics: &[&str] = if node < DATA_NODES { &["core", "acc"] } else { &["core"] };
            if self == Self::Ifupdown {
                start_ifupdown(machine, nics)?;
            } else {
                start_netplan(machine, nics)?;
            }
            eventually("every NIC has a lease", TIMEOUT, || async {
                let leases = shell(machine, "ip -4 -oneline address show scope global")?;
                ensure!(leases.lines().count() == nics.len(), "{leases}");
                Ok(())
            })
            .await?;
        }
        ip_batch(Some(&router), "link del acc\n")?;
        Ok(server)
    }
}

fn run_on_all(machines: &[Machine], command: &str) -> Result<()> {
    machines.iter().try_for_each(|machine| shell(machine, command).map(drop))
}

fn start_ifupdown(machine: &Machine, nics: &[&str]) -> Result<()> {
    let mut text = "auto lo\niface lo inet loopback\n".to_owned();
    for nic in nics {
        writeln!(text, "\nauto {nic}\niface {nic} inet dhcp")?;
    }
    fs::write(machine.path("etc/network/interfaces"), text)?;
    shell(machine, "systemctl restart networking").map(drop)
}

fn start_netplan(machine: &Machine, nics: &[&str]) -> Result<()> {
    let mut text = "network:\n  version: 2\n  ethernets:\n".to_owned();
    for nic in nics {
        writeln!(text, "    {nic}:\n      dhcp4: true")?;
    }
    fs::create_dir_all(machine.path("etc/netplan"))?;
    fs::write(machine.path("etc/netplan/50-installer.yaml"), text)?;
    // The reload runs netplan's generator, as a boot does.
    let start =
        "chmod 600 /etc/netplan/*; systemctl daemon-reload; systemctl restart systemd-networkd";
    shell(machine, start).map(drop)
}

/// Gives the operator an address behind the core router, and an account with sudo on every machine.
fn admit_remote_operator(machines: &[Machine]) -> Result<()> {
    ip_batch(Some("tdm-core"), &format!("addr add {REMOTE_OPERATOR}/32 dev lo\n"))?;
    netns::run("ssh-keygen", &["-q", "-t", "ed25519", "-N", "", "-f", &ssh_key()])?;
    let public_key = fs::read_to_string(format!("{}.pub", ssh_key()))?;
    // The lab boots only to `basic.target`, so nothing has removed the file that keeps users out during a boot.
    let script = format!(
        "useradd --create-home {USER}; mkdir /home/{USER}/.ssh
        echo '{public_key}' > /home/{USER}/.ssh/authorized_keys
        echo '{USER} ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/{USER}
        echo \"127.0.1.1 $(hostname)\" >> /etc/hosts
        rm -f /run/nologin; systemctl start ssh"
    );
    run_on_all(machines, &script)
}

fn add_mac_filter(node: usize) -> Result<()> {
    let name = node_name(node);
    let hook = format!("type filter hook ingress device core-{name} priority 0");
    let rule = format!("ether saddr != {} drop", uplink_mac(node));
    let table = format!("table netdev only_{name} {{ chain port {{ {hook}; {rule}; }}; }}");
    loss::nft(&[&table]).map(drop)
}

/// Lets a node use any MAC address, as the administrator of its hypervisor would.
pub(super) fn remove_mac_filter(node: usize) -> Result<()> {
    let table = format!("netdev only_{}", node_name(node));
    // Adding it first makes this work twice.
    loss::nft(&[&format!("add table {table}; delete table {table}")]).map(drop)
}
