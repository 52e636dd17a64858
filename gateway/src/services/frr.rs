//! FRR: BGP as set in the `bgp` configuration section. An FRR that the host configures itself is only reported.

use super::daemon::{ConfigSource, Daemon, Dirs, Plan, version_in};
use super::site::Site;
use api::types::Configuration;
use api::types::config::BgpNeighborConfig;
use api::types::service::ServiceInfo;
use dataplane::{DataplaneError, Tool, VTYSH, host};
use ipnet::Ipv4Net;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// Timeout of a status query, so that it does not delay the other services.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

const MAIN: &str = "frr.conf";
/// Applies only the differences, so BGP sessions stay up.
const RELOAD: Tool = Tool { program: "/usr/lib/frr/frr-reload.py", package: "frr-pythontools" };
/// No VTY port and no configuration file: bgpd is configured by a reload, and zebra needs no settings.
const ARGUMENTS: &[&str] = &["-P", "0", "--log", "stdout", "-f", "/dev/null"];

/// The daemon that installs learned routes in the kernel.
pub(super) static ZEBRA: Daemon = Daemon {
    name: "zebra",
    section: "bgp",
    tool: Tool { program: "/usr/lib/frr/zebra", package: "frr" },
    version: Some("--version"),
    checker: None,
    unit: "tandem-zebra.service",
    other_unit: "frr.service",
    user: "frr",
    main_file: MAIN,
    config_source: ConfigSource::Reload,
    arguments: ARGUMENTS,
    reload: None,
    plan: |config, site, dirs| {
        config.bgp.enabled.then(|| Plan { options: options(site, dirs), ..Plan::default() })
    },
};

/// The BGP daemon.
pub(super) static BGP: Daemon = Daemon {
    name: "bgp",
    section: "bgp",
    tool: Tool { program: "/usr/lib/frr/bgpd", package: "frr" },
    version: Some("--version"),
    checker: Some((VTYSH, &["--dryrun", "-f", "/dev/stdin"])),
    unit: "tandem-bgp.service",
    other_unit: "frr.service",
    user: "frr",
    main_file: MAIN,
    config_source: ConfigSource::Reload,
    arguments: ARGUMENTS,
    reload: Some((RELOAD, reload)),
    plan,
};

/// Returns the options that locate a daemon's own sockets and zebra's.
fn options(site: &Site, dirs: &Dirs) -> Vec<String> {
    let node = site.node.as_ref().map_or("", |(name, _)| name);
    let (state_dir, zebra) = (dirs.state.display(), Dirs::of(&ZEBRA, node).state);
    let socket = format!("--socket={}/zserv.api", zebra.display());
    vec![format!("--vty_socket={state_dir}"), format!("--pid_file={state_dir}/pid"), socket]
}

fn reload(dirs: &Dirs) -> Vec<String> {
    let paths =
        [("vty_socket", &dirs.state), ("rundir", &dirs.files), ("confdir", &dirs.current())];
    let paths = paths.map(|(name, dir)| format!("--{name}={}", dir.display()));
    let fixed = ["--reload", "--stdout", "--log-level=error", "--daemon=bgpd"].map(str::to_owned);
    [&fixed[..], &paths, &[dirs.main_file(&BGP).display().to_string()]].concat()
}

fn plan(config: &Configuration, site: &Site, dirs: &Dirs) -> Option<Plan> {
    let text = text(Some(config).filter(|config| config.bgp.enabled)?, site);
    let files = BTreeMap::from([(MAIN, text.clone()), ("vtysh.conf", String::new())]);
    Some(Plan {
        files,
        options: options(site, dirs),
        checked: text,
        restart_settings: String::new(),
    })
}

/// Generates frr.conf in FRR's canonical form. All nodes advertise a group's core address as next hop, so a failover
/// needs no BGP update.
fn text(config: &Configuration, site: &Site) -> String {
    let (bgp, vpn) = (&config.bgp, &config.vpn);
    let (mut lines, mut all) = (Vec::new(), BTreeSet::new());
    for (sequence, group) in (1..).zip(&site.groups) {
        let more = bgp.networks.iter().filter(|(_, name)| **name == group.name);
        let has_tunnels = vpn.group.as_ref().map_or(sequence == 1, |name| *name == group.name);
        let mut networks = group.public.clone();
        networks.extend(more.filter_map(|(network, _)| network.parse::<Ipv4Net>().ok()));
        networks.extend(vpn.address.filter(|_| has_tunnels).map(Ipv4Net::from));
        let hop = group.core_address;
        lines.extend(networks.iter().map(|net| format!("ip prefix-list AT-{hop} permit {net}")));
        lines.push(format!(
            "route-map TO-CORE permit {sequence}\n match ip address prefix-list AT-{hop}\n set ip next-hop {hop}\nexit"
        ));
        all.extend(networks);
    }
    let private = site.subscribers.iter().filter_map(|net| net.to_string().parse().ok());
    for net in all.iter().copied().chain(private).collect::<BTreeSet<Ipv4Net>>() {
        let within = if net.prefix_len() < 32 { " le 32" } else { "" };
        lines.push(format!("ip prefix-list OURS permit {net}{within}"));
    }
    lines.push("route-map FROM-CORE deny 1\n match ip address prefix-list OURS\nexit".to_owned());
    lines.push(format!("route-map FROM-CORE permit 2\nexit\nrouter bgp {}", bgp.asn));
    lines.extend(site.node.iter().map(|(_, address)| format!(" bgp router-id {address}")));
    lines.push(" no bgp network import-check".to_owned());
    for BgpNeighborConfig { address, asn, password } in bgp.neighbors.values() {
        let password = password.iter().map(|key| format!("password {}", key.expose()));
        let settings =
            [format!("remote-as {asn}"), "timers 10 30".into(), "timers connect 5".into()];
        lines.extend(
            settings.into_iter().chain(password).map(|set| format!(" neighbor {address} {set}")),
        );
    }
    lines.push(" address-family ipv4 unicast".to_owned());
    lines.extend(all.iter().map(|net| format!("  network {net}")));
    for BgpNeighborConfig { address, .. } in bgp.neighbors.values() {
        lines.push(format!("  neighbor {address} route-map FROM-CORE in"));
        lines.push(format!("  neighbor {address} route-map TO-CORE out"));
    }
    lines.join("\n") + "\n exit-address-family\nexit\n"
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
