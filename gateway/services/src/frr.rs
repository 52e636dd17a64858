//! FRR: BGP, OSPF and BFD as set in the configuration. An FRR that the host configures itself is only reported.
//!
//! Each daemon has its own file and socket directory.

mod bgp;
mod link_loss;
mod neighbors;
mod ospf;
mod policy;
#[cfg(test)]
mod tests;
mod vty;

pub(super) use link_loss::LinkLoss;
pub(super) use neighbors::watch;
pub(super) use vty::configure;

use super::daemon::{Checker, ConfigSource, Daemon, Dirs, Plan, version_in};
use super::site::Site;
use config::{Configuration, FieldError, IpFamily, path};
use context::{NodeContext, clock};
use dataplane::{DataplaneError, Tool, VTYSH, host};
use status::service::ServiceInfo;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

/// Timeout of a status query, so that it does not delay the other services.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

const DEPENDENCY_TIMEOUT: Duration = Duration::from_secs(10);
const DEPENDENCY_POLL_INTERVAL: Duration = Duration::from_millis(50);

const MAIN: &str = "frr.conf";
/// Applies only the differences, so sessions stay up.
const RELOAD: Tool = Tool { program: "/usr/lib/frr/frr-reload.py", package: "frr-pythontools" };
/// No VTY port and no configuration file: a reload configures the daemon.
const ARGUMENTS: &[&str] = &["-P", "0", "--log", "stdout", "-f", "/dev/null"];
const BFD_PROFILE: &str = "tandem";

/// The daemon that installs learned routes in the kernel.
pub(super) static ZEBRA: Daemon =
    daemon(("zebra", "bgp"), "/usr/lib/frr/zebra", "tandem-zebra.service", |config, site, dirs| {
        if !config.has_routing() {
            return None;
        }
        Some(plan(&ospf::zebra(config, site), &[], site, dirs))
    });

/// The BGP daemon.
pub(super) static BGP: Daemon =
    daemon(("bgp", "bgp"), "/usr/lib/frr/bgpd", "tandem-bgp.service", |config, site, dirs| {
        if !config.bgp.enabled {
            return None;
        }
        Some(plan(&bgp::lines(config, site), &IpFamily::ALL, site, dirs))
    });

/// The OSPFv2 daemon.
pub(super) static OSPF: Daemon = daemon(
    ("ospf", "ospf"),
    "/usr/lib/frr/ospfd",
    "tandem-frr@ospf.service",
    |config, site, dirs| ospf::plan(config, site, dirs, IpFamily::Ipv4),
);

/// The OSPFv3 daemon.
pub(super) static OSPF6: Daemon = daemon(
    ("ospf6", "ospf"),
    "/usr/lib/frr/ospf6d",
    "tandem-frr@ospf6.service",
    |config, site, dirs| ospf::plan(config, site, dirs, IpFamily::Ipv6),
);

/// The BFD daemon.
pub(super) static BFD: Daemon =
    daemon(("bfd", "bfd"), "/usr/lib/frr/bfdd", "tandem-frr@bfd.service", bfd_plan);

/// Returns the plan of bfdd: one profile, which BGP and OSPF refer to.
fn bfd_plan(config: &Configuration, site: &Site, dirs: &Dirs) -> Option<Plan> {
    if !config.bfd.enabled || !config.has_routing() {
        return None;
    }
    let interval = config.bfd.interval_ms;
    let multiplier = config.bfd.multiplier;
    let text = format!(
        "bfd\n profile {BFD_PROFILE}\n  detect-multiplier {multiplier}\n  transmit-interval {interval}\n  receive-interval {interval}\n exit\nexit"
    );
    Some(plan(&[text], &[], site, dirs))
}

const fn daemon(
    (name, section): (&'static str, &'static str),
    program: &'static str,
    unit: &'static str,
    plan: fn(&Configuration, &Site, &Dirs) -> Option<Plan>,
) -> Daemon {
    Daemon {
        name,
        section,
        tool: Tool { program, package: VTYSH.package },
        version: Some("--version"),
        checker: Some(Checker::Program(VTYSH, &["--dryrun", "-f", "/dev/stdin"])),
        unit,
        other_unit: "frr.service",
        user: "frr",
        main_file: MAIN,
        config_source: ConfigSource::Reload,
        arguments: ARGUMENTS,
        reload: Some((RELOAD, reload)),
        plan,
    }
}

fn reload(daemon: &Daemon, dirs: &Dirs) -> Vec<String> {
    let paths =
        [("vty_socket", &dirs.state), ("rundir", &dirs.files), ("confdir", &dirs.current())];
    let paths = paths.map(|(name, dir)| format!("--{name}={}", dir.display()));
    let fixed = ["--reload", "--stdout", "--log-level=error"].map(str::to_owned);
    let own =
        [format!("--daemon={}", daemon.program()), dirs.main_file(daemon).display().to_string()];
    [&fixed[..], &paths, &own].concat()
}

/// Returns the plan of a daemon that announces `families`. Its lines must be in FRR's canonical form, or each reload
/// would remove them and add them again.
fn plan(lines: &[String], families: &[IpFamily], site: &Site, dirs: &Dirs) -> Plan {
    let checked = format!("! Written by bngd.\n{}\n", lines.join("\n"));
    let commands = policy::metrics(site, families);
    let text =
        format!("{checked}{}", commands.iter().map(|line| format!("{line}\n")).collect::<String>());
    let state = dirs.state.display();
    let zebra = Dirs::of(&ZEBRA, site.name()).state;
    let socket = format!("--socket={}/zserv.api", zebra.display());
    Plan {
        files: BTreeMap::from([(MAIN, text), ("vtysh.conf", String::new())]),
        options: vec![format!("--vty_socket={state}"), format!("--pid_file={state}/pid"), socket],
        checked,
        commands,
        ..Plan::default()
    }
}

/// Waits for the daemons that `daemon` connects to. If they were missing, `daemon` would retry only after 10 s, and
/// lose its BFD sessions.
pub(super) async fn wait_for_dependencies(daemon: &Daemon, config: &Configuration, node: &str) {
    let deadline = clock::now() + DEPENDENCY_TIMEOUT;
    let mut start_order = vec![&ZEBRA];
    if config.bfd.enabled {
        start_order.push(&BFD);
    }
    for other in start_order {
        // zebra and bfdd wait only for the daemons before them.
        if other.name == daemon.name {
            break;
        }
        let dir = Dirs::of(other, node).state;
        while vty::query(&dir, other.program(), "show version").await.is_err()
            && clock::now() < deadline
        {
            clock::until(Some(clock::now() + DEPENDENCY_POLL_INTERVAL)).await;
        }
    }
}

fn router_id(config: &Configuration, site: &Site) -> Option<Ipv4Addr> {
    let (name, address) = site.node.as_ref()?;
    Some(config.nodes.get(name).and_then(|node| node.router_id).unwrap_or(*address))
}

/// Returns the routing settings that cannot work on this node. FRR's own check covers only the syntax.
#[must_use]
pub fn routing_errors(config: &Configuration, context: &NodeContext) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let name = &context.config.name;
    if config.ospf.enabled && !context.config.core().is_routed() {
        errors.push(FieldError::new(
            "ospf.enabled",
            format!("needs `routed_core` in the bngd.toml of node {name}"),
        ));
    }
    if !config.bgp.enabled {
        return errors;
    }

    let configured = config.links_of(name).into_iter().flat_map(|link| link.addresses);
    let local = host::addresses();
    let core6 = crate::site::core6(&context.config, &local);
    let local = local.into_iter().map(|(_, network)| network);
    let own: Vec<_> = configured.chain(local).map(|network| network.addr()).collect();
    for (id, neighbor) in config.bgp.neighbors.iter().filter(|(_, neighbor)| neighbor.is_for(name))
    {
        if neighbor.interface.is_none()
            && neighbor.address.is_some_and(|address| own.contains(&address))
        {
            let why = format!("is an address of node {name} itself");
            errors.push(FieldError::new(path(&["bgp", "neighbors", id, "address"]), why));
        }
        if neighbor.carries(IpFamily::Ipv6)
            && !core6.is_empty()
            && bgp::next_hop_network(neighbor, &core6).is_none()
        {
            let why = format!(
                "needs a /64 on the core port of node {name} for the groups' IPv6 next hops, or IPv6 would not fail over"
            );
            errors.push(FieldError::new(path(&["bgp", "neighbors", id]), why));
        }
    }
    errors
}

/// Returns the status of the host's own FRR, or `None` if it is not installed. `socket` is its socket directory, if not
/// Debian's default.
pub(super) async fn info(socket: Option<&Path>) -> Option<ServiceInfo> {
    let output =
        tokio::time::timeout(STATUS_TIMEOUT, host::query_frr("show version", socket)).await;
    let version = match &output {
        Ok(Err(DataplaneError::ToolMissing { .. })) => return None,
        Ok(Ok(text)) => version_in(text),
        Ok(Err(_)) | Err(_) => None,
    };
    Some(ServiceInfo {
        name: "frr".to_owned(),
        program: VTYSH.program.to_owned(),
        package: VTYSH.package.to_owned(),
        installed: true,
        version: version.unwrap_or_default().to_owned(),
        enabled: version.is_some(),
        running: version.is_some(),
        ..ServiceInfo::default()
    })
}
