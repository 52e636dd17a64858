//! The mistakes: how each is made and undone, and what `doctor` must say.

use super::{NOTICED_WITHIN, Roles, SiteArgs, causes, doctor, healthy, roles};
use crate::access::checks::Checks;
use crate::lab::cluster::{Cluster, GROUP, NodeName, eventually};
use crate::lab::netns::ip_batch;
use crate::lab::topology::node_ns;
use crate::lab::{disk, loss};
use crate::scenario::Lab;
use Change::{Config, Drain, FillDisk, HostFirewall, Ip, MacFilter, Nft, Stop, Toml};
use anyhow::{Context as _, Result, ensure};
use api::types::FailoverRequest;
use api::types::config::{CommitRequest, RollbackRequest, SetRequest};
use api::types::operations::DrainRequest;
use dataplane::boottime_now;

const WITNESS: NodeName = NodeName(2);

/// A change to the site. `{s}` stands for the standby's name, and `{a}` for the active node's own core address.
#[derive(Clone, Copy)]
enum Change {
    /// `ip` commands in a namespace, and those that undo them.
    Ip(&'static str, &'static str, &'static str),
    /// A rule on the standby's port of the access switch.
    Nft(&'static str),
    /// Replaces text in the standby's `bngd.toml`, and restarts it.
    Toml(&'static str, &'static str),
    /// Sets and commits a section of the configuration.
    Config(&'static str, &'static str),
    /// Kills the standby, the witness, or both.
    Stop { standby: bool, witness: bool },
    /// Drains the standby.
    Drain,
    /// Fills the standby's disk.
    FillDisk,
    /// The chains of another firewall on the standby.
    HostFirewall(&'static str),
    /// Makes the active node's port of the core switch drop frames from virtual MAC addresses, as a hypervisor does.
    MacFilter,
}

/// What to do with a [`Change`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Make,
    Undo,
}

/// The additional expectations for a mistake.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// A planned failover to the standby must be refused.
    Unfit,
    Plain,
}

/// Name, change, a part of the cause, kind.
type Mistake = (&'static str, Change, &'static str, Kind);

const SWITCH: &str = "tdm-sw";
const ROUTER: &str = "tdm-core";
/// The standby's namespace.
const STANDBY: &str = "tdm-{s}";

/// The mistakes of `--quick`.
const QUICK: [&str; 6] =
    ["access-vlan", "core-vlan", "ipv6-route", "trunk", "cgnat-route", "radius"];

#[rustfmt::skip]
const MISTAKES: [Mistake; 31] = [
    ("access-vlan", Ip(SWITCH, "link set acc-{s} nomaster", "link set acc-{s} master br-acc"), "{s} hears no other data node on acc", Kind::Unfit),
    ("core-vlan", Ip(SWITCH, "link set core-{s} nomaster", "link set core-{s} master br-core"), "Nothing answers {s} on its core interface", Kind::Unfit),
    ("swapped-cables", Ip(SWITCH, "link set acc-{s} master br-core\nlink set core-{s} master br-acc", "link set acc-{s} master br-acc\nlink set core-{s} master br-core"), "On {s}, acc (port 1 of g1) leads to the core port", Kind::Unfit),
    ("trunk", Nft("vlan id 100 drop"), "{s} lacks VLANs that subscribers use", Kind::Unfit),
    ("access-cable", Ip(SWITCH, "link set acc-{s} down", "link set acc-{s} up"), "{s} has lost its access or core link", Kind::Unfit),
    ("core-cable", Ip(SWITCH, "link set core-{s} down", "link set core-{s} up"), "{s} has lost its access or core link", Kind::Unfit),
    ("management-cable", Ip(SWITCH, "link set mgmt-{s} down", "link set mgmt-{s} up"), "path between n1 and n2 is down", Kind::Plain),
    ("ipv4-route", Ip(STANDBY, "route del default", "route add default via 10.254.0.254"), "{s} has no IPv4 default route", Kind::Unfit),
    ("ipv6-route", Ip(STANDBY, "route del ::/0", "route add ::/0 via 2001:db8:fe::fe"), "{s} has no IPv6 default route", Kind::Unfit),
    ("next-hop", Ip(STANDBY, "route replace default via 10.254.0.253", "route replace default via 10.254.0.254"), "The core router 10.254.0.253 does not answer {s}", Kind::Unfit),
    ("management-route", Ip(STANDBY, "route replace default via 10.255.0.254", "route replace default via 10.254.0.254"), "{s} has no IPv4 default route", Kind::Unfit),
    ("ipv6-next-hop", Ip(STANDBY, "route replace ::/0 via 2001:db8:fe::999", "route replace ::/0 via 2001:db8:fe::fe"), "The IPv6 router 2001:db8:fe::999 does not answer {s}", Kind::Unfit),
    ("host-firewall", HostFirewall("chain forward { type filter hook forward priority 0; policy drop; }"), "Another firewall on {s} drops forwarded packets", Kind::Unfit),
    ("stateful-firewall", HostFirewall("chain forward { type filter hook forward priority 10; ct state established,related accept; iifname acc accept; reject; }"), "Another firewall on {s} drops forwarded packets", Kind::Unfit),
    ("closed-console", HostFirewall("chain input { type filter hook input priority 10; iifname != lo tcp dport 8443 ct state new reject; }"), "Another firewall on {s} blocks the web console", Kind::Plain),
    ("mac-filter", MacFilter, "A MAC address filter on the core port of", Kind::Plain),
    ("half-route", Ip(ROUTER, "route add blackhole 203.0.113.12/30", "route del 203.0.113.12/30"), "does not send 203.0.113.8/29 to the gateway", Kind::Plain),
    ("port-number", Toml("interface = \"acc\"", "interface = \"acc\"\nport = 2"), "On {s}, acc (port 2 of g1) leads to port 1", Kind::Unfit),
    ("group-name", Toml("group = \"g1\"", "group = \"g2\""), "No eligible standby for g1", Kind::Unfit),
    ("profile", Toml("profile = \"wan\"", "profile = \"default\""), "different timer profiles", Kind::Plain),
    ("witness-off", Stop { standby: false, witness: true }, "n3 is unreachable", Kind::Plain),
    ("standby-off", Stop { standby: true, witness: false }, "{s} is unreachable", Kind::Unfit),
    ("both-off", Stop { standby: true, witness: true }, "The cluster has no leader", Kind::Plain),
    ("still-drained", Drain, "{s} is drained", Kind::Unfit),
    ("disk-full", FillDisk, "{s} has a slow, full or read-only disk", Kind::Unfit),
    ("pool-route", Ip(ROUTER, "route add blackhole 100.65.0.0/16", "route del 100.65.0.0/16"), "does not send 100.65.0.0/16 to the gateway", Kind::Plain),
    ("cgnat-route", Ip(ROUTER, "route del 203.0.113.0/24", "route add 203.0.113.0/24 via 10.254.0.1"), "does not send 203.0.113.8/29 to the gateway", Kind::Plain),
    ("prefix-route", Ip(ROUTER, "route add blackhole 2001:db8:6000::/40", "route del 2001:db8:6000::/40"), "does not send 2001:db8:6000::/40 to the gateway", Kind::Plain),
    ("route-to-node", Ip(ROUTER, "route add 100.64.0.0/16 via {a}", "route del 100.64.0.0/16"), "sends 100.64.0.0/16 to a node's own address", Kind::Plain),
    ("radius", Config("radius.authentication.servers.aaa", r#"{"address": "10.254.0.254", "secret": "nothing listens there"}"#), "The RADIUS server aaa does not answer", Kind::Plain),
    ("mail", Config("mail", r#"{"enabled": true, "host": "10.254.0.254", "from": "bng@example.net", "to": ["noc@example.net"]}"#), "n3 cannot send email", Kind::Plain),
];

/// Makes each selected mistake, and undoes it.
///
/// # Errors
/// Fails if the site is not healthy again afterwards.
pub(super) async fn run(lab: &mut Lab, checks: &mut Checks, args: &SiteArgs) -> Result<()> {
    for (name, change, cause, kind) in MISTAKES {
        if !is_selected(name, args) {
            continue;
        }
        let nodes = roles(lab).await?;
        change.apply(lab, nodes, Step::Make).await.with_context(|| format!("make {name}"))?;
        let outcome = judge(lab, nodes.standby, &fill(cause, nodes), kind).await;
        checks.note("mistakes", name, outcome);
        change.apply(lab, nodes, Step::Undo).await.with_context(|| format!("undo {name}"))?;
        healthy(lab).await.with_context(|| format!("after {name}"))?;
    }
    // This check waits for a hold-down, so it is selected like a mistake, and `--quick` leaves it out.
    if is_selected("full-core-port", args) {
        checks.note("mistakes", "full-core-port", super::probes::full_core_port(lab).await);
    }
    Ok(())
}

/// Whether the command line selects the mistake `name`.
fn is_selected(name: &str, args: &SiteArgs) -> bool {
    if args.quick {
        return QUICK.contains(&name);
    }
    args.only.is_empty() || args.only.iter().any(|word| name.contains(word))
}

/// Replaces the placeholders of a [`Change`] or a cause.
fn fill(text: &str, nodes: Roles) -> String {
    let active_address = format!("10.254.0.{}", 11 + nodes.active.0);
    text.replace("{s}", &nodes.standby.to_string()).replace("{a}", &active_address)
}

/// Checks that the Overview and `doctor` name `cause`, and that a failover to an ineligible standby is refused.
async fn judge(lab: &Lab, standby: NodeName, cause: &str, kind: Kind) -> Result<String> {
    let made_at = boottime_now();
    eventually("the Overview names the cause", NOTICED_WITHIN, || async {
        let shown = causes(&lab.cluster.status().await?.problems);
        ensure!(shown.contains(cause), "it says: {shown}");
        Ok(())
    })
    .await?;
    let took_s = boottime_now().since(made_at).as_secs_f64();
    let found = causes(&doctor(lab).await?.problems);
    ensure!(found.contains(cause), "doctor says: {found}");
    if kind == Kind::Unfit {
        let request = FailoverRequest { to: Some(standby.to_string()), force: false };
        let client = lab.cluster.client(WITNESS).with_timeout(NOTICED_WITHIN);
        // The standby may have been the leader, so the request is repeated until another node is elected.
        let refusal = eventually("there is a leader", NOTICED_WITHIN, || async {
            let refusal = client.failover(GROUP, &request).await.err();
            ensure!(
                refusal.as_ref().is_none_or(|error| error.code() != Some("no_leader")),
                "not yet"
            );
            Ok(refusal)
        });
        let refusal = refusal.await?.context("a failover was accepted")?;
        ensure!(refusal.code() == Some("not_eligible"), "{refusal}");
        lab.flowing(boottime_now()).await?;
    }
    Ok(format!("{cause}, after {took_s:.1} s"))
}

impl Change {
    /// Makes the change, or undoes it.
    async fn apply(self, lab: &mut Lab, nodes: Roles, step: Step) -> Result<()> {
        let cluster = &mut lab.cluster;
        let standby = nodes.standby;
        let is_made = step == Step::Make;
        match self {
            Ip(ns, make, undo) => {
                let ns = if ns == STANDBY { node_ns(standby.0) } else { ns.to_owned() };
                let commands = if is_made { make } else { undo };
                ip_batch(Some(&ns), &(fill(commands, nodes) + "\n"))
            }
            Nft(rule) => filter_port(&format!("acc-{standby}"), rule, step),
            MacFilter => {
                let rule = "ether saddr & ff:ff:ff:ff:ff:00 == 00:00:5e:00:01:00 drop";
                filter_port(&format!("core-{}", nodes.active), rule, step)
            }
            Toml(right, wrong) => {
                let path = cluster.topology().data_dir(standby.0).join("bngd.toml");
                let (old, new) = if is_made { (right, wrong) } else { (wrong, right) };
                std::fs::write(&path, std::fs::read_to_string(&path)?.replace(old, new))?;
                cluster.kill(standby)?;
                cluster.spawn(standby)
            }
            Config(path, value) => {
                let set = SetRequest { path: path.to_owned(), value: serde_json::from_str(value)? };
                let back = RollbackRequest { version: None, back: None };
                let client = cluster.client(WITNESS).with_timeout(NOTICED_WITHIN);
                if is_made {
                    client.config_set(&set).await?;
                } else {
                    client.config_rollback(&back).await?;
                }
                client.config_commit(&CommitRequest::default()).await?;
                Ok(())
            }
            Stop { standby: stops_standby, witness: stops_witness } => {
                if stops_standby {
                    stop_or_start(cluster, standby, step)?;
                }
                if stops_witness {
                    stop_or_start(cluster, WITNESS, step)?;
                }
                Ok(())
            }
            Drain => {
                let status = cluster.status().await?;
                let node = status.nodes.iter().find(|node| node.name == standby.to_string());
                let id = node.context("no standby")?.id;
                let request = DrainRequest { drained: is_made, force: false };
                cluster.request(async |c| c.drain(id, request).await).await.map(drop)
            }
            HostFirewall(chains) => {
                let add = format!("table inet other {{ {chains}; }}");
                let script = if is_made { &add } else { "delete table inet other" };
                loss::nft_in(&node_ns(standby.0), &[script]).map(drop)
            }
            FillDisk if is_made => disk::fill(&cluster.data(standby)),
            FillDisk => disk::free(&cluster.data(standby)),
        }
    }
}

/// Adds a rule for the frames that arrive on a switch port, or removes it.
fn filter_port(port: &str, rule: &str, step: Step) -> Result<()> {
    let chain = format!("type filter hook ingress device {port} priority 0; {rule};");
    let script = match step {
        Step::Make => format!("table netdev mistake {{ chain port {{ {chain} }}; }}"),
        Step::Undo => "delete table netdev mistake".to_owned(),
    };
    loss::nft(&[&script]).map(drop)
}

/// Makes or undoes [`Change::Stop`] for one node.
fn stop_or_start(cluster: &mut Cluster, node: NodeName, step: Step) -> Result<()> {
    match step {
        Step::Make => cluster.kill(node),
        Step::Undo => cluster.spawn(node),
    }
}
