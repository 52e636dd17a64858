//! Takes the access ports from the programs that configure the host's network.
//!
//! Left to them, a port delays each boot until its DHCP client gives up, and any customer's router can give the host an
//! address and a default route. systemd-networkd and netplan accept an extra file, which a purge removes. ifupdown and
//! dhcpcd have only the operator's files, so their ports are refused with the edit to make. The package's udev rule
//! handles NetworkManager.

use super::error::AnswerError;
use super::host::Link;
use super::service::tool;
use crate::error::CliError;
use crate::output;
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

const HEADER: &str = "# Written by `bngctl setup`: this is an access port of Tandem. Purging the package removes the file.";
const DHCP_CLIENTS: [&str; 3] = ["dhclient", "dhcpcd", "udhcpc"];

/// The host's network configuration, as far as `setup` cannot override it.
#[derive(Default)]
pub(super) struct Managers {
    /// The path and text of each file of ifupdown.
    pub(super) ifupdown: Vec<(PathBuf, String)>,
    /// The ID and the words of each running DHCP client's command line.
    pub(super) dhcp_clients: Vec<(String, Vec<String>)>,
    pub(super) dhcpcd_conf: String,
    /// The ID of the netplan definition that configures each interface.
    pub(super) netplan_ids: BTreeMap<String, String>,
}

fn entries(directory: &str) -> Vec<PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

/// Returns a process's ID and command line, if it is a DHCP client in this network namespace.
fn dhcp_client(process: &Path) -> Option<(String, Vec<String>)> {
    let line = String::from_utf8(fs::read(process.join("cmdline")).ok()?).ok()?;
    // dhcpcd rewrites its command line, as in `dhcpcd: eth1 [ip4]`.
    let words = Vec::from_iter(line.split(['\0', ' ']).map(str::to_owned));
    let program = words.first()?.rsplit('/').next()?.trim_end_matches(':');
    if !DHCP_CLIENTS.contains(&program) {
        return None;
    }
    let namespace = fs::read_link(process.join("ns/net")).ok()?;
    if namespace != fs::read_link("/proc/self/ns/net").ok()? {
        return None;
    }
    Some((process.file_name()?.to_string_lossy().into_owned(), words))
}

/// Returns whether a pattern of `dhcpcd.conf` names an interface. Only a final `*` is understood.
fn pattern_matches(pattern: &str, name: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => pattern == name,
    }
}

impl Managers {
    pub(super) fn read(links: &[Link]) -> Self {
        let mut ifupdown = Vec::new();
        // The files outlast a removal of the package.
        if Path::new("/sbin/ifup").exists() || Path::new("/usr/sbin/ifup").exists() {
            let mut paths = entries("/etc/network/interfaces.d");
            paths.push("/etc/network/interfaces".into());
            for path in paths {
                let text = fs::read_to_string(&path).unwrap_or_default();
                ifupdown.push((path, text));
            }
        }
        let mut netplan_ids = BTreeMap::new();
        for link in links {
            if let Some(id) = netplan_id(link) {
                netplan_ids.insert(link.name.clone(), id);
            }
        }
        Self {
            ifupdown,
            netplan_ids,
            dhcp_clients: entries("/proc").iter().filter_map(|path| dhcp_client(path)).collect(),
            dhcpcd_conf: fs::read_to_string("/etc/dhcpcd.conf").unwrap_or_default(),
        }
    }

    /// Returns the patterns of an option of `dhcpcd.conf`.
    fn dhcpcd_patterns(&self, option: &str) -> Vec<&str> {
        let lists = self.dhcpcd_conf.lines().filter_map(|line| line.trim().strip_prefix(option));
        lists.flat_map(super::prompt::items).collect()
    }

    /// Returns whether a dhcpcd that serves all interfaces would take this one.
    fn dhcpcd_takes(&self, name: &str) -> bool {
        let names_it = |pattern: &&str| pattern_matches(pattern, name);
        let allowed = self.dhcpcd_patterns("allowinterfaces");
        let is_allowed = allowed.is_empty() || allowed.iter().any(names_it);
        is_allowed && !self.dhcpcd_patterns("denyinterfaces").iter().any(names_it)
    }

    /// Refuses a port that a program would go on configuring.
    pub(super) fn check(&self, name: &str) -> Result<(), AnswerError> {
        let interface = name.to_owned();
        for (path, text) in &self.ifupdown {
            for (number, line) in (1..).zip(text.lines()) {
                let words = Vec::from_iter(line.split_whitespace());
                if let ["iface", configured, family, method, ..] = words[..]
                    && configured == name
                    && method != "manual"
                {
                    let place = format!("{}:{number}", path.display());
                    let family = family.to_owned();
                    return Err(AnswerError::Ifupdown { interface, place, family });
                }
            }
        }
        // A further file can override only the definition that has the interface's name as its ID. Any other may match
        // the uplink too.
        if let Some(id) = self.netplan_ids.get(name)
            && id != name
        {
            return Err(AnswerError::NetplanMatch { interface, id: id.clone() });
        }
        for (process, words) in &self.dhcp_clients {
            // dhcpcd called this mode `master` before version 9.4.
            let serves_all = words.iter().any(|word| word == "[manager]" || word == "[master]");
            if serves_all && self.dhcpcd_takes(name) {
                return Err(AnswerError::Dhcpcd(interface));
            }
            if words.contains(&interface) {
                return Err(AnswerError::DhcpClient { interface, process: process.clone() });
            }
        }
        Ok(())
    }
}

/// systemd-networkd uses the first file that matches an interface.
fn networkd_file(name: &str) -> PathBuf {
    format!("/etc/systemd/network/00-tandem-{name}.network").into()
}

/// In netplan, later files override earlier ones.
fn netplan_file(name: &str) -> PathBuf {
    format!("/etc/netplan/99-tandem-{name}.yaml").into()
}

fn write(path: &Path, text: &str, mode: u32) -> Result<(), CliError> {
    let written = path
        .parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| fs::write(path, format!("{HEADER}\n{text}")))
        .and_then(|()| fs::set_permissions(path, Permissions::from_mode(mode)));
    written.map_err(|error| CliError::file(path, error))?;
    output::notice(format!("Wrote {}", path.display()));
    Ok(())
}

/// Returns the `.network` file by which systemd-networkd manages an interface.
fn network_file_of(link: &Link) -> Option<String> {
    let state = fs::read_to_string(format!("/run/systemd/netif/links/{}", link.index)).ok()?;
    Some(state.lines().find_map(|line| line.strip_prefix("NETWORK_FILE="))?.to_owned())
}

/// Returns the ID of the netplan definition from which an interface's `.network` file was generated.
fn netplan_id(link: &Link) -> Option<String> {
    let file = network_file_of(link)?;
    let (_, name) = file.split_once("/10-netplan-")?;
    Some(name.strip_suffix(".network")?.to_owned())
}

/// Takes an access port from systemd-networkd and netplan, and removes what it has learned.
pub(super) fn take(link: &Link) -> Result<(), CliError> {
    let name = &link.name;
    if network_file_of(link).is_some() && !networkd_file(name).exists() {
        // netplan names its interfaces to `systemd-networkd-wait-online`, which then waits even for an unmanaged one.
        // A bond or VLAN device gets no such file: alone, it would be an invalid definition.
        if netplan_id(link).as_ref() == Some(name) && link.is_nic() {
            let text = format!(
                "network:\n  version: 2\n  ethernets:\n    {name}:\n      optional: true\n      dhcp4: false\n      dhcp6: false\n      accept-ra: false\n      link-local: []\n"
            );
            write(&netplan_file(name), &text, 0o600)?;
        }
        let text = format!("[Match]\nName={name}\n\n[Link]\nUnmanaged=yes\n");
        write(&networkd_file(name), &text, 0o644)?;
        tool("networkctl", &["reload"])?;
    }
    // The routes that were learned with an IPv4 address go with it.
    tool("ip", &["address", "flush", "dev", name, "dynamic"])?;
    // This fails on a host without IPv6, which has no such routes.
    let _ = tool("ip", &["-6", "route", "flush", "dev", name, "proto", "ra"]);
    Ok(())
}

/// Returns a former access port to the host's network configuration.
pub(super) fn give_back(name: &str) -> Result<(), CliError> {
    let mut is_changed = false;
    for path in [netplan_file(name), networkd_file(name)] {
        if path.exists() {
            fs::remove_file(&path).map_err(|error| CliError::file(&path, error))?;
            is_changed = true;
        }
    }
    if is_changed {
        // This makes netplan generate the port's former settings.
        tool("systemctl", &["daemon-reload"])?;
        tool("networkctl", &["reload"])?;
    }
    Ok(())
}
