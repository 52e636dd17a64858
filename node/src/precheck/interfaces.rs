//! Compares the interfaces in `bngd.toml` with this machine's.

use context::node_config::{Config, ConfigError, DataplaneConfig};
use dataplane::{Shaper, host};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

/// The facts of a machine that the checks need.
#[derive(Default)]
pub struct Interfaces {
    names: BTreeSet<String>,
    /// Each address that is not link-local, with its interface.
    addresses: Vec<(String, IpAddr)>,
    /// The interfaces of the IPv4 default routes.
    default_routes: BTreeSet<String>,
    lacks_cake: bool,
}

/// Returns whether the kernel certainly has no CAKE: it is not loaded, and the lists of its modules lack it.
fn lacks_cake() -> bool {
    let modules = Path::new("/lib/modules").join(host::kernel_release());
    let is_listed = |list| {
        std::fs::read_to_string(modules.join(list)).map(|text| text.contains("/sch_cake.ko"))
    };
    !Path::new("/sys/module/sch_cake").exists()
        && ["modules.dep", "modules.builtin"]
            .into_iter()
            .all(|list| !is_listed(list).unwrap_or(false))
}

impl Interfaces {
    /// Reads them from the kernel.
    #[must_use]
    pub fn read() -> Self {
        let table = |name: &str| {
            std::fs::read_to_string(format!("/proc/thread-self/net/{name}")).unwrap_or_default()
        };
        let is_global = |address: &IpAddr| match address {
            IpAddr::V4(address) => !address.is_link_local(),
            IpAddr::V6(address) => !address.is_unicast_link_local(),
        };
        let without_label = |label: &str| label.split(':').next().unwrap_or(label).to_owned();
        let addresses =
            host::addresses().into_iter().map(|(label, net)| (without_label(&label), net.addr()));
        let default_route = |line: &str| {
            let fields = Vec::from_iter(line.split_whitespace());
            (fields.get(7) == Some(&"00000000")).then(|| fields[0].to_owned())
        };
        Self {
            names: table("dev")
                .lines()
                .filter_map(|line| Some(line.split_once(':')?.0.trim().to_owned()))
                .collect(),
            addresses: addresses.filter(|(_, address)| is_global(address)).collect(),
            default_routes: table("route").lines().filter_map(default_route).collect(),
            lacks_cake: lacks_cake(),
        }
    }

    /// Returns the data plane's settings and the interface with the cluster address, if the file is for this machine.
    fn subject<'a>(&'a self, config: &'a Config) -> Option<(&'a DataplaneConfig, &'a str)> {
        let address = Some(config.raft_addr.ip()).filter(|address| !address.is_loopback())?;
        let (management, _) = self.addresses.iter().find(|(_, own)| *own == address)?;
        Some((config.dataplane.as_ref().filter(|plane| !plane.simulated)?, management))
    }

    /// Refuses an access port that has the cluster address, at which the node would no longer answer.
    ///
    /// # Errors
    /// [`ConfigError::Value`].
    pub fn check_access(&self, path: &Path, config: &Config) -> Result<(), ConfigError> {
        let Some((plane, name)) = self.subject(config) else { return Ok(()) };
        if plane.access.iter().all(|port| port.interface != name) {
            return Ok(());
        }
        let why = format!(
            "has the cluster address {}, and an access port passes nothing to the host; use an interface without addresses",
            config.raft_addr.ip()
        );
        Err(ConfigError::interface(path, &plane.core, name, &why))
    }

    /// Refuses an interface that this machine lacks.
    ///
    /// # Errors
    /// [`ConfigError::Value`].
    pub fn check_names(&self, path: &Path, config: &Config) -> Result<(), ConfigError> {
        let Some((plane, _)) = self.subject(config) else { return Ok(()) };
        let mut used =
            plane.access.iter().map(|port| &*port.interface).chain(plane.core.interfaces());
        // The cluster configuration may create a VLAN device.
        let is_vlan = |name: &str| name.contains('.') || name.starts_with("vlan");
        let Some(missing) = used.find(|name| !self.names.contains(*name) && !is_vlan(name)) else {
            return Ok(());
        };
        let names =
            Vec::from_iter(self.names.iter().map(String::as_str).filter(|name| *name != "lo"));
        Err(ConfigError::interface(
            path,
            &plane.core,
            missing,
            &format!("does not exist; this machine has {}", names.join(", ")),
        ))
    }

    pub(super) fn warnings(&self, config: &Config) -> Vec<String> {
        let Some((plane, management)) = self.subject(config) else { return Vec::new() };
        let is_access = |name: &str| plane.access.iter().any(|port| port.interface == name);
        let silenced =
            self.addresses.iter().filter(|(name, _)| is_access(name) && name != management);
        let mut warnings = Vec::from_iter(silenced.map(|(name, address)| {
            format!("dataplane.access: {name} has the address {address}, which no longer answers once it is an access port")
        }));
        if let Some(core) = plane.core.shared().filter(|core| !self.default_routes.contains(*core))
            && let Some(other) = self.default_routes.first()
        {
            warnings.push(format!(
                "dataplane.core: the default route leaves by {other}, not by {core}; correct one of them, unless BGP, OSPF or `uplinks` gives the route"
            ));
        }
        if self.lacks_cake && matches!(plane.shaper, Shaper::Cake(_)) {
            warnings.push("dataplane.shaper: no module sch_cake was found for this kernel; without it, sessions get another queue".to_owned());
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "[node]\nname = \"bng1\"\n[cluster]\naddress = \"10.255.0.1\"\n[dataplane]\ncore = \"eth2\"\n\
        [[dataplane.access]]\ninterface = \"eth1\"\ngroup = \"g1\"\n";

    #[test]
    fn mistakes_are_found_on_the_machine_that_the_file_is_for() {
        let addresses =
            [("eth0", [10, 255, 0, 1]), ("eth2", [10, 254, 0, 11]), ("eth3", [192, 0, 2, 1])];
        let machine = Interfaces {
            names: ["lo", "eth0", "eth1", "eth2", "eth3"].map(String::from).into(),
            addresses: addresses.map(|(name, address)| (name.to_owned(), address.into())).into(),
            default_routes: ["eth2".to_owned()].into(),
            lacks_cake: true,
        };
        let rows = [
            ("", "", ""),
            ("eth1", "eth0", "x:1: dataplane.access: interface eth0 has the cluster address"),
            (
                "eth1",
                "eht1",
                "x:1: dataplane.access: interface eht1 does not exist; this machine has eth0, eth1",
            ),
            ("eth2", "eht2", "x:1: dataplane.core: interface eht2 does not exist"),
            ("eth1", "eth1.7", ""),
            ("eth1", "eth3", "dataplane.access: eth3 has the address 192.0.2.1"),
            ("eth2", "eth0", "dataplane.core: the default route leaves by eth2"),
            ("core", "shaper = \"cake\"\ncore", "dataplane.shaper: no module"),
        ];
        let path = Path::new("x");
        for (good, bad, want) in rows {
            let config = Config::parse(&FILE.replacen(good, bad, 1), path).unwrap();
            let found = |machine: &Interfaces| {
                let checked = machine
                    .check_access(path, &config)
                    .and_then(|()| machine.check_names(path, &config));
                checked.map_or_else(
                    |error| error.to_string(),
                    |()| machine.warnings(&config).join("\n"),
                )
            };
            let text = found(&machine);
            assert!(text.starts_with(want) && text.is_empty() == want.is_empty(), "{bad}: {text}");
            assert_eq!(found(&Interfaces::default()), "", "{bad} on another machine");
        }
    }
}
