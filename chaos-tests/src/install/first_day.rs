//! Follows the install guide with `bngctl setup`, and counts the commands.

use super::host_kind::{CUSTOMER_LAN, HostKind, REMOTE_OPERATOR};
use super::operator::{INSTALL, Operator};
use super::{InstallArgs, Site, TIMEOUT, ctl, flowing, shell};
use crate::aaa::server::SITE;
use crate::lab::cluster::{PASSWORD, eventually, user_name};
use crate::lab::freeradius::FreeRadius;
use crate::lab::machine::Machine;
use crate::lab::netns::{self, ip_batch};
use crate::lab::subscribers::{Plan, Subscribers, mac_of};
use crate::lab::topology::{CORE_VIP, TARGET, VRID, node_ns};
use anyhow::{Context as _, Result, ensure};
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;

/// The first node's own address on the core.
const OWN: Ipv4Addr = Ipv4Addr::new(10, 254, 0, 11);
const SECRET: &str = "first-day-secret";
/// The package of release 0.3.0, reduced to what an upgrade depends on: its version, and `bngd.toml` as a conffile.
const FORMER_PACKAGE: &str = "mkdir -p /root/old/DEBIAN /root/old/etc/tandem && cd /root/old
    printf 'Package: tandem\\nVersion: 0.1.0-1\\nArchitecture: all\\nMaintainer: none\\nDescription: former\\n' > DEBIAN/control
    echo /etc/tandem/bngd.toml > DEBIAN/conffiles && echo '# sample' > etc/tandem/bngd.toml
    dpkg-deb --build . ../old.deb";
const INSTALL_FORMER: &str = "dpkg --install /root/old.deb
    printf '[node]\\nname = \"edited\"\\n[cluster]\\naddress = \"10.255.0.3\"\\n' > /etc/tandem/bngd.toml";

/// Prints what a purge must restore. The management interface is left out, since the test changes its address.
const HOST_STATE: &str = "cd /proc/sys/net; grep -r . ipv4/ip_forward ipv4/ip_local_reserved_ports ipv4/conf ipv6/conf/*/forwarding \\
        ipv6/conf/*/accept_ra ipv6/conf/*/disable_ipv6
    nft list tables; ip rule; ip -4 route show table all | grep -v mgmt; ip -brief address show lo
    ip neighbour show nud permanent; tc qdisc; ip link show acc; ip link show core
    grep -rs . /etc/netplan /etc/systemd/network /run/systemd/network | sort";

/// Returns the host's state, without the lease from a customer's router, which `setup` gives up.
fn host_state(machine: &Machine) -> Result<String> {
    let state = shell(machine, HOST_STATE)?;
    let lines = state.lines().filter(|line| !line.contains(CUSTOMER_LAN));
    Ok(Vec::from_iter(lines).join("\n"))
}

async fn await_up(subscribers: &Subscribers, want: (usize, usize)) -> Result<()> {
    eventually("the subscribers are up", TIMEOUT, || async {
        subscribers.check()?;
        ensure!(subscribers.up() == want, "{:?} are up", subscribers.up());
        Ok(())
    })
    .await
}

/// Waits until both subscribers have traffic from this public address, and the assignment log knows their ports.
async fn await_translated(
    first: &Machine,
    subscribers: &Subscribers,
    public: Ipv4Addr,
) -> Result<()> {
    flowing(subscribers).await?;
    for (seen, name) in subscribers.shared().seen.iter().zip([user_name(0), mac_of(1).to_string()])
    {
        eventually("the lookup names the subscriber", TIMEOUT, || async {
            let outside = seen
                .outside()
                .filter(|outside| *outside.ip() == public)
                .context("another source")?;
            let found =
                ctl(first, &["nat", "lookup", &public.to_string(), &outside.port().to_string()])?;
            ensure!(found.to_string().contains(&name), "{found}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Checks that the router and the first node reach each other at the node's own address, over ICMP and TCP.
fn check_host(first: &Machine) -> Result<()> {
    netns::run(
        "ip",
        &["netns", "exec", "tdm-core", "fping", "-q", "-b", "3000", &OWN.to_string()],
    )?;
    let listener = netns::within("tdm-core", || Ok(std::net::TcpListener::bind((TARGET, 0))?))?;
    let port = listener.local_addr()?.port();
    first.run("bash", &["-c", &format!("exec 3<> /dev/tcp/{TARGET}/{port}")]).map(drop)
}

/// Checks that the console answers the operator's network.
fn check_console(kind: HostKind) -> Result<()> {
    let (namespace, source) = if kind == HostKind::ManagementNic {
        ("tdm-ops", "10.255.0.254".to_owned())
    } else if kind == HostKind::Sudo {
        ("tdm-core", REMOTE_OPERATOR.to_string())
    } else {
        ("tdm-core", "10.254.0.254".to_owned())
    };
    let curl = format!(
        "netns exec {namespace} curl --fail --silent --show-error --insecure --noproxy * --max-time 20 \
         --interface {source} https://{}:8443/",
        kind.address(0)
    );
    netns::run("ip", &Vec::from_iter(curl.split_whitespace())).map(drop)
}

/// Checks that a boot would not wait for the access port, on which no DHCP server answers any more.
fn check_boot_does_not_wait(first: &Machine) -> Result<()> {
    let script =
        "systemctl daemon-reload; timeout 30 systemctl restart systemd-networkd-wait-online";
    shell(first, script).map(drop)
}

/// Checks that mistakes in the configuration are refused.
fn check_mistakes_refused(first: &Machine) -> Result<()> {
    // A record without settings admits a DHCP client, so it outlasts a suspension.
    shell(
        first,
        "for verb in add suspend enable show; do bngctl customer $verb 02:00:00:00:00:09; done",
    )?;
    let masquerade = r#"bngctl config set firewall.nat.all '{"nat_type": "masquerade"}'; ! bngctl config commit"#;
    ensure!(shell(first, masquerade)?.contains("would take the ports of pool"));
    ctl(first, &["config", "discard"]).map(drop)
}

/// Checks that the first node drops what the router sends to the management network.
fn check_management_isolated(first: &Machine) -> Result<()> {
    ip_batch(Some("tdm-core"), &format!("route add 10.255.0.99/32 via {OWN}\n"))?;
    let ping = ["netns", "exec", "tdm-core", "fping", "-q", "-r", "1", "-t", "200", "10.255.0.99"];
    ensure!(netns::run("ip", &ping).is_err(), "the management network answers");
    let rules = shell(first, "nft list ruleset | grep 'iifname \"core\" oifname \"mgmt\"'")?;
    ensure!(rules.lines().any(|rule| !rule.contains("packets 0 ")), "nothing was dropped: {rules}");
    Ok(())
}

/// Checks that a pool cannot take the uplink's IPv6 network.
fn check_uplink_ipv6_refused(first: &Machine) -> Result<()> {
    let script = "bngctl config set pools.dhcp.ipv6.links 2001:db8:fe::/48; ! bngctl config commit; bngctl config discard";
    let said = shell(first, script)?;
    ensure!(said.contains("overlaps 2001:db8:fe::/64"), "{said}");
    Ok(())
}

/// Gives the access port a lease, as a customer's router would, and checks that `doctor` reports it.
fn check_lease_on_access_port_reported(first: &Machine) -> Result<()> {
    shell(first, "ip address add 192.168.1.7/24 dev acc valid_lft 600 preferred_lft 600")?;
    let said = shell(first, "! bngctl doctor")?;
    ensure!(said.contains("192.168.1.7/24") && said.contains("setup --access acc"), "{said}");
    Ok(())
}

/// Purges the package, and checks that the host has its former state.
async fn check_purge(machine: &Machine, before: &str) -> Result<()> {
    shell(machine, "dpkg --no-triggers --purge tandem")?;
    // The kernel detaches an XDP program a moment after its pin is gone.
    eventually("the host is as before", TIMEOUT, || async {
        let after = host_state(machine)?;
        let left = Vec::from_iter(after.lines().filter(|line| !before.contains(line)));
        let lost = Vec::from_iter(before.lines().filter(|line| !after.contains(line)));
        ensure!(after == before, "a purge leaves {left:#?} in place of {lost:#?}");
        Ok(())
    })
    .await
}

/// Installs the former package, and edits its `bngd.toml`.
fn install_former(machine: &Machine, deb: Option<&Path>) -> Result<()> {
    match deb {
        Some(deb) => drop(fs::copy(deb, machine.path("root/old.deb"))?),
        None => drop(shell(machine, FORMER_PACKAGE)?),
    }
    shell(machine, INSTALL_FORMER).map(drop)
}

/// Gives a node a further address, and makes that its cluster address.
fn change_address(site: &Site, node: usize, address: &str) -> Result<()> {
    ip_batch(Some(&node_ns(node)), &format!("addr replace {address}/24 dev mgmt\n"))?;
    site.show(&shell(&site.machines[node], &format!("bngctl setup --address {address}"))?);
    Ok(())
}

/// Returns the command that sets up the first node.
fn first_setup(kind: HostKind) -> String {
    // One kind tests the default timers. The slow ones let the others run beside another lab.
    let profile = if kind == HostKind::TwoNics { "" } else { " --profile wan" };
    let customer = user_name(0);
    format!("bngctl setup --access acc --dns {TARGET} --customer {customer}={PASSWORD}{profile}")
}

/// Adds the standby and the witness, and gives the group an address that can fail over.
async fn grow_to_three(operator: &mut Operator<'_>, kind: HostKind) -> Result<()> {
    if kind == HostKind::ManagementNic {
        operator.grow(1, &format!("--core-address {CORE_VIP}"), "--access acc").await?;
        return operator.grow(2, "--role witness", "").await.map(drop);
    }
    // With the default answer, the first node's cluster address stays the address of CGNAT while the others join.
    let said = operator.grow(1, "", "--access acc").await?;
    let advice = "bngctl group set-address main ADDRESS";
    ensure!(said.contains(advice), "{said}");
    operator.grow(2, "--role witness", "").await?;
    operator.run(0, &advice.replace("ADDRESS", &CORE_VIP.to_string())).map(drop)
}

impl Site {
    pub(super) fn provide_package(&self, deb: &Path) -> Result<()> {
        for machine in &self.machines {
            fs::copy(deb, machine.path("root/tandem.deb"))
                .with_context(|| deb.display().to_string())?;
            // Rebuilding the man page index takes longer than everything else.
            machine.run("rm", &["-f", "/var/lib/man-db/auto-update"])?;
        }
        Ok(())
    }

    /// One server with CGNAT on its own address, which then grows to three. Returns the number of sessions kept.
    pub(super) async fn one_server(&self, args: &InstallArgs) -> Result<usize> {
        let kind = args.host;
        let first = &self.machines[0];
        self.provide_package(&args.deb)?;
        let _uplink_dhcp = kind.prepare(&self.machines).await?;
        let mut operator = Operator::new(self, kind);
        operator.run(0, INSTALL)?;
        let before = self.set_up_first(&mut operator, kind)?;
        let subscribers = self.admit_subscribers(&mut operator).await?;
        let mark = subscribers.mark();
        operator.satisfy_doctor().await?;
        check_console(kind)?;
        check_host(first)?;
        check_mistakes_refused(first)?;
        if kind == HostKind::Netplan {
            check_boot_does_not_wait(first)?;
        }
        self.set_up_again(kind)?;
        first.run("systemctl", &["stop", "bngd"])?;
        check_host(first).context("without the daemon")?;
        if kind == HostKind::ManagementNic {
            change_address(self, 0, "10.255.0.21")?;
        } else {
            first.run("systemctl", &["start", "bngd"])?;
        }
        flowing(&subscribers).await?;

        install_former(&self.machines[2], args.former_deb.as_deref())?;
        grow_to_three(&mut operator, kind).await?;
        let former =
            fs::read_to_string(self.machines[2].path("etc/tandem/bngd.toml.before-setup"))?;
        ensure!(former.contains("edited"), "the upgrade replaced the operator's file: {former}");
        operator.satisfy_doctor().await?;
        operator.fail_over().await?;
        // A MAC address filter shows only on the active node.
        operator.satisfy_doctor().await?;
        await_translated(first, &subscribers, CORE_VIP).await?;
        check_host(first)?;
        self.passed("the site has grown to three nodes, and the second serves the subscribers");
        if kind == HostKind::ManagementNic {
            self.change_addresses().await?;
            flowing(&subscribers).await?;
        }
        let kept = subscribers.kept(&mark);
        ensure!(kept.kept == kept.sessions, "{kept:?}");
        check_purge(first, &before).await?;
        self.passed("a purge gives the host back");
        Ok(kept.kept)
    }

    /// Runs `setup` on the first node. Returns the state that a purge must restore.
    fn set_up_first(&self, operator: &mut Operator, kind: HostKind) -> Result<String> {
        let first = &self.machines[0];
        if kind == HostKind::ManagementNic {
            let refused =
                shell(first, "! bngctl setup --access mgmt; ! systemctl is-enabled bngd")?;
            ensure!(refused.contains("mgmt has the address 10.255.0.1/24"), "{refused}");
        }
        // The advice for ifupdown changes the host, and a purge does not undo what the operator did.
        let mut said = String::new();
        if kind == HostKind::Ifupdown {
            said = operator.follow_refusal(0, &first_setup(kind))?;
        }
        let before = host_state(first)?;
        said += &operator.set_up(0, &first_setup(kind))?;
        if let Some(obstacle) = kind.obstacle() {
            ensure!(said.contains(obstacle), "setup does not say `{obstacle}`: {said}");
        }
        let address = kind.address(0);
        ensure!(said.contains(&format!("Console: https://{address}:8443/")), "{said}");
        let [a, b, c, _] = address.octets();
        ensure!(said.contains(&format!("connections only from {a}.{b}.{c}.0/24")), "{said}");
        Ok(before)
    }

    /// Checks that a second run of `setup` takes a lease from the access port, and leaves the daemon alone.
    fn set_up_again(&self, kind: HostKind) -> Result<()> {
        let first = &self.machines[0];
        let daemon = first.property("bngd", "MainPID")?;
        if kind == HostKind::ManagementNic {
            check_management_isolated(first)?;
        }
        if !kind.uses_dhcp() {
            check_uplink_ipv6_refused(first)?;
        }
        check_lease_on_access_port_reported(first)?;
        self.show(&shell(first, &first_setup(kind))?);
        ensure!(!shell(first, "ip address show acc")?.contains(CUSTOMER_LAN), "the lease stays");
        ensure!(first.property("bngd", "MainPID")? == daemon, "a second run restarted the daemon");
        Ok(())
    }

    /// Moves the standby and the witness to other management addresses.
    async fn change_addresses(&self) -> Result<()> {
        change_address(self, 1, "10.255.0.22")?;
        change_address(self, 2, "10.255.0.23")?;
        self.wait("all nodes work at their new addresses", |status| {
            status.nodes.iter().all(|node| node.api_addr.to_string().starts_with("10.255.0.2"))
        })
        .await
        .map(drop)
    }

    /// Connects a PPPoE and a DHCP subscriber, and waits until both have Internet.
    async fn admit_subscribers(&self, operator: &mut Operator<'_>) -> Result<Subscribers> {
        let first = &self.machines[0];
        let subscribers =
            Subscribers::start(Plan { private: 1, is_dhcp_private: true, ..Plan::light(1, 1) })?;
        subscribers.connect_all();
        eventually("the unknown DHCP client is refused", TIMEOUT, || async {
            let refused = ctl(first, &["subscriber", "refused"])?.to_string();
            ensure!(
                refused.contains(&mac_of(1).to_string()) && subscribers.up() == (1, 0),
                "{refused}"
            );
            Ok(())
        })
        .await?;
        operator.run(0, &format!("bngctl subscriber add {}", mac_of(1)))?;
        await_up(&subscribers, (1, 1)).await?;
        subscribers.probe(true);
        await_translated(first, &subscribers, OWN).await?;
        ensure!(operator.commands <= 3, "{} commands", operator.commands);
        self.passed(&format!(
            "{} commands gave a PPPoE and a DHCP subscriber Internet",
            operator.commands
        ));
        Ok(subscribers)
    }

    /// Three nodes with RADIUS and IPv6, through a failover. Returns the number of sessions kept.
    pub(super) async fn three_nodes(&self, deb: &Path) -> Result<usize> {
        let radius = netns::within("tdm-core", start_radius)?;
        eventually("FreeRADIUS runs", TIMEOUT, || async { radius.ready() }).await?;
        let first = &self.machines[0];
        self.provide_package(deb)?;
        let mut operator = Operator::new(self, HostKind::ManagementNic);
        operator.run(0, INSTALL)?;
        let flags = format!(
            "--vrid {VRID} --core-address {CORE_VIP} --ipv6 2001:db8:6000::/36 --radius {TARGET} --radius-secret {SECRET}"
        );
        operator.run(0, &format!("bngctl setup --access acc --dns {TARGET} {flags}"))?;
        // The lab's Internet is the RADIUS server's host, which is closed to subscribers. The guide needs no such rule.
        let rule = format!(r#"{{"action": "pass", "dst_addr": "{TARGET}"}}"#);
        shell(
            first,
            &format!("bngctl config set firewall.rules.lab '{rule}'; bngctl config commit"),
        )?;
        let subscribers = Subscribers::start(Plan {
            private: 1,
            is_dhcp_private: true,
            ipv6: true,
            ..Plan::light(1, 1)
        })?;
        subscribers.connect_all();
        await_up(&subscribers, (1, 1)).await.with_context(|| radius.log())?;
        subscribers.probe(true);
        flowing(&subscribers).await?;
        let mark = subscribers.mark();
        operator.grow(1, "", "--access acc").await?;
        operator.grow(2, "--role witness", "").await?;
        operator.fail_over().await?;
        await_translated(first, &subscribers, CORE_VIP).await?;
        let since = dataplane::boottime_now();
        eventually("IPv6 flows both ways", TIMEOUT, || async {
            for ipv6 in subscribers.shared().seen.iter().map(|seen| &seen.ipv6) {
                // The address from the delegated prefix.
                ensure!(
                    ipv6.up[2].last() > since && ipv6.down[2].last() > since,
                    "{:?}",
                    ipv6.addresses()
                );
            }
            Ok(())
        })
        .await?;
        // CoA arrives at the address that CGNAT uses too.
        let coa = format!(
            "printf 'User-Name={}\\nWISPr-Bandwidth-Max-Down=7000000\\n' | radclient -r 3 -t 2 {CORE_VIP}:3799 coa {SECRET}",
            user_name(0)
        );
        ip_batch(Some("tdm-core"), &format!("route add {CORE_VIP}/32 dev core src {TARGET}\n"))?;
        netns::run("ip", &["netns", "exec", "tdm-core", "sh", "-c", &coa])?;
        ensure!(operator.commands <= 10, "{} commands", operator.commands);
        self.passed(&format!(
            "{} commands gave three nodes with RADIUS and IPv6, and a failover",
            operator.commands
        ));
        let kept = subscribers.kept(&mark);
        ensure!(kept.kept == kept.sessions, "{kept:?}");
        self.recover_alone(&subscribers).await?;
        Ok(kept.kept)
    }

    /// Makes the first node the only member. It restarts in place, which systemd must not take for a stop.
    async fn recover_alone(&self, subscribers: &Subscribers) -> Result<()> {
        let first = &self.machines[0];
        for lost in &self.machines[1..] {
            lost.run("systemctl", &["kill", "--signal=KILL", "bngd"])?;
            lost.run("systemctl", &["stop", "bngd"])?;
        }
        eventually("the survivor recovers", TIMEOUT, || async {
            ctl(first, &["cluster", "recover", "--yes-i-know"]).map(drop)
        })
        .await?;
        flowing(subscribers).await?;
        let state = first.property("bngd", "ActiveState")?;
        ensure!(state == "active", "after the recovery, the service is {state}");
        Ok(())
    }
}

/// Starts a server behind the core router that knows both subscribers, and only the NAS address as a client.
fn start_radius() -> Result<FreeRadius> {
    FreeRadius::start(|dir: &Path| {
        let site = SITE.replace("10.255.0.254", &TARGET.to_string()).replace("sqlippool", "");
        fs::write(dir.join("sites-enabled/lab"), site)?;
        fs::write(
            dir.join("clients.conf"),
            format!("client nas {{\n\tipaddr = {CORE_VIP}\n\tsecret = {SECRET}\n}}\n"),
        )?;
        let users =
            [(user_name(0), PASSWORD.to_owned()), (mac_of(1).to_string(), mac_of(1).to_string())];
        let users = users
            .map(|(name, password)| format!("\"{name}\" Cleartext-Password := \"{password}\"\n"));
        Ok(fs::write(dir.join("mods-config/files/authorize"), users.concat())?)
    })
}
