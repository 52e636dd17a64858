//! Converts the `config.xml` of OPNsense or pfSense into firewall rules, NAT rules, aliases and static routes.
//!
//! An object is taken whole or not at all, and everything that is left out is listed with the reason.

mod aliases;
mod error;
mod nat;
mod rules;
#[cfg(test)]
mod tests;
mod xml;

use crate::outbound::one_line;
use api::ApiError;
use api::types::Configuration;
use api::types::config::{RouteConfig, path};
use api::types::firewall::{AliasConfig, FirewallConfig, IpVersion};
use api::types::opnsense::{OpnsenseImport, OpnsenseRequest};
use error::{FileError, ObjectError};
use ipnet::IpNet;
use model::Pool;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::IpAddr;
use xml::Element;

/// Start of the IDs of imported rules. An import replaces those of an earlier one.
const ID_PREFIX: &str = "opnsense-";
/// Maximum number of objects of one kind, and of interfaces, in a file.
const OBJECTS_MAX: usize = 10_000;
/// Sections that are not imported, and are reported if they are in use.
const OTHER_SECTIONS: [(&str, &str); 9] = [
    ("dhcpd/*/enable", "DHCP server"),
    ("vlans/vlan", "VLANs"),
    ("virtualip/vip", "virtual IP addresses"),
    ("gateways/gateway_group", "gateway groups"),
    ("ipsec/phase1", "IPsec"),
    ("openvpn/*", "OpenVPN"),
    ("OPNsense/wireguard/server/servers/*", "WireGuard"),
    ("nat/npt", "IPv6 prefix translation"),
    ("OPNsense/Firewall/Filter/npt/*", "IPv6 prefix translation"),
];

/// An import in progress.
struct Importer<'a> {
    root: &'a Element,
    config: &'a Configuration,
    pools: &'a [Pool],
    /// The file's interfaces by name.
    interfaces: BTreeMap<&'a str, &'a Element>,
    /// The members of the file's interface groups.
    groups: BTreeMap<&'a str, Vec<&'a str>>,
    /// The imported aliases by their name in the file, each with its name in Tandem.
    aliases: BTreeMap<&'a str, (String, AliasConfig)>,
    result: OpnsenseImport,
}

/// Returns a description as a label.
fn label(object: &Element) -> String {
    let text = object.first_text(&["descr", "description"]).replace(char::is_control, " ");
    text[..text.floor_char_boundary(255)].to_owned()
}

/// Whether an object is in use. Older formats have `disabled`, newer ones `enabled`.
fn is_enabled(object: &Element) -> bool {
    !object.flag("disabled") && object.text("enabled") != "0"
}

/// Returns the first 64 members of an interface group.
fn group_members(group: &Element) -> Vec<&str> {
    group.text("members").split([' ', ',']).filter(|name| !name.is_empty()).take(64).collect()
}

impl<'a> Importer<'a> {
    fn objects(&self, paths: &[&str]) -> Result<Vec<&'a Element>, FileError> {
        let all: Vec<_> = paths
            .iter()
            .flat_map(|path| self.root.all(path))
            .filter(|object| !object.children.is_empty())
            .collect();
        if all.len() > OBJECTS_MAX {
            Err(FileError::TooManyObjects(paths[0].to_owned()))
        } else {
            Ok(all)
        }
    }

    fn skip(&mut self, what: &str, why: impl Display) {
        self.result.skipped.push(one_line(&format!("{what}: {why}")));
    }

    /// Reports the object at `index` among those of its `kind`.
    fn skip_object(&mut self, kind: &str, index: usize, object: &Element, why: &ObjectError) {
        let label: String = label(object).chars().take(60).collect();
        let name = if label.is_empty() { String::new() } else { format!(" ({label})") };
        self.skip(&format!("{kind} {}{name}", index + 1), why);
    }

    /// Returns Tandem's interfaces for a list of the file's interfaces and groups.
    fn our_interfaces(&self, list: &str) -> Result<Vec<String>, ObjectError> {
        let names = list
            .split(',')
            .map(str::trim)
            .flat_map(|name| self.groups.get(name).cloned().unwrap_or_else(|| vec![name]));
        let mut all = BTreeSet::new();
        for name in names {
            let ours = self.result.interfaces.get(name).filter(|ours| !ours.is_empty());
            let Some(ours) = ours else {
                return Err(ObjectError::UnmappedInterface(name.to_owned()));
            };
            all.insert(ours.clone());
        }
        Ok(Vec::from_iter(all))
    }

    /// Returns the static addresses of one of the file's interfaces, with their prefix lengths.
    fn interface_addresses(
        interface: &Element,
        version: IpVersion,
    ) -> Result<Vec<IpNet>, ObjectError> {
        let families =
            [(IpVersion::Inet, "ipaddr", "subnet"), (IpVersion::Inet6, "ipaddrv6", "subnetv6")];
        let mut all = Vec::new();
        for (family, address, length) in families {
            let is_wanted = version == family || version == IpVersion::Both;
            if !is_wanted || interface.text(address).is_empty() {
                continue;
            }
            // An interface without a static address has a keyword such as `dhcp` in its place.
            let text = format!("{}/{}", interface.text(address), interface.text(length));
            let Ok(net) = text.parse::<IpNet>() else {
                return Err(ObjectError::NoInterfaceAddress(interface.name.clone()));
            };
            all.push(net);
        }
        if all.is_empty() {
            return Err(ObjectError::NoInterfaceAddress(interface.name.clone()));
        }
        Ok(all)
    }

    /// Converts one address: `any`, a network, an alias, an interface's network such as `lan`, or its address `lanip`.
    fn addresses(&self, text: &str, version: IpVersion) -> Result<Vec<String>, ObjectError> {
        if let Some((name, _)) = self.aliases.get(text) {
            Ok(vec![name.clone()])
        } else if let Some(interface) = self.interfaces.get(text) {
            let all = Self::interface_addresses(interface, version)?;
            Ok(all.iter().map(|net| net.trunc().to_string()).collect())
        } else if let Some(name) = text.strip_suffix("ip")
            && let Some(interface) = self.interfaces.get(name)
        {
            let all = Self::interface_addresses(interface, version)?;
            Ok(all.iter().map(|net| net.addr().to_string()).collect())
        } else {
            Ok(vec![match text {
                "" | "any" => "any".to_owned(),
                "(self)" => "self".to_owned(),
                _ if text.parse::<IpAddr>().is_ok() => text.to_owned(),
                _ => text
                    .parse::<IpNet>()
                    .map_err(|_| ObjectError::Address(text.to_owned()))?
                    .trunc()
                    .to_string(),
            }])
        }
    }

    fn port(&self, text: &str) -> Result<Option<String>, ObjectError> {
        match self.aliases.get(text) {
            _ if text.is_empty() || text == "any" => Ok(None),
            Some((name, _)) => Ok(Some(name.clone())),
            None => aliases::port_range(text)
                .map(Some)
                .ok_or_else(|| ObjectError::Port(text.to_owned())),
        }
    }

    /// Validates rules as a commit does. Of the aliases, only the names and types matter.
    fn check(
        &self,
        mut firewall: FirewallConfig,
        used: &[Option<&String>],
    ) -> Result<(), ObjectError> {
        let is_used = |(name, _): &&(String, AliasConfig)| used.contains(&Some(name));
        for (name, alias) in self.aliases.values().filter(is_used) {
            firewall.aliases.insert(
                name.clone(),
                AliasConfig {
                    alias_type: alias.alias_type,
                    entries: Vec::new(),
                    description: String::new(),
                    enabled: true,
                },
            );
        }
        match firewall.check(self.pools).into_iter().next() {
            Some(error) => Err(ObjectError::Invalid(error)),
            None => Ok(()),
        }
    }

    /// Replaces the earlier imported entries of `firewall.rules` or `firewall.nat`. The new ones follow all `existing` ones.
    fn set_rules<'b>(
        &mut self,
        key: &str,
        existing: impl Iterator<Item = (&'b String, u32)>,
        new: Vec<Value>,
    ) -> Result<(), FileError> {
        let (earlier, own): (Vec<_>, Vec<_>) =
            existing.partition(|(id, _)| id.starts_with(ID_PREFIX));
        if own.len() + new.len() > FirewallConfig::ITEMS_MAX {
            return Err(FileError::TooManyRules { key: key.to_owned(), count: new.len() });
        }
        self.result
            .changes
            .extend(earlier.iter().map(|(id, _)| (path(&["firewall", key, id]), Value::Null)));
        let last = own.iter().map(|(_, priority)| *priority).max().unwrap_or(0);
        for (number, mut rule) in (1..).zip(new) {
            rule["priority"] = json!((last + 10 * number).min(1_000_000));
            self.result
                .changes
                .insert(path(&["firewall", key, &format!("{ID_PREFIX}{number:04}")]), rule);
        }
        Ok(())
    }

    /// Converts a static route, and returns it with its key. `gateways` has the address of each named gateway.
    fn route(
        &self,
        route: &Element,
        gateways: &BTreeMap<&str, &str>,
    ) -> Result<(String, RouteConfig), ObjectError> {
        let network = route.text("network");
        let network =
            network.parse::<IpNet>().map_err(|_| ObjectError::Network(network.to_owned()))?.trunc();
        let name = route.text("gateway");
        let gateway = gateways.get(name).and_then(|address| address.parse::<IpAddr>().ok());
        let gateway = gateway.filter(|gateway| gateway.is_ipv4() == network.addr().is_ipv4());
        let gateway =
            gateway.ok_or_else(|| ObjectError::NoGatewayAddress(name.to_owned()))?.to_string();

        // Every data node routes a pool's networks to subscribers.
        if self.pools.iter().flat_map(Pool::ip_networks).any(|pool| pool.contains(&network)) {
            return Err(ObjectError::RouteInsidePool);
        }
        // A route through the same gateway, such as that of an earlier import, may be replaced.
        if let Some(ours) = self.config.routes.get(&network.to_string())
            && ours.gateway.as_str() != gateway
        {
            return Err(ObjectError::DuplicateRoute(network));
        }
        Ok((
            network.to_string(),
            RouteConfig {
                gateway: gateway.into(),
                interface: None,
                metric: 0,
                enabled: is_enabled(route),
                description: label(route),
            },
        ))
    }

    fn take_routes(&mut self) -> Result<(), FileError> {
        let gateways =
            self.objects(&["gateways/gateway_item", "OPNsense/Gateways/gateway_item"])?;
        let gateways = gateways
            .iter()
            .map(|gateway| (gateway.text("name"), gateway.text("gateway")))
            .collect();
        for (index, route) in self.objects(&["staticroutes/route"])?.into_iter().enumerate() {
            match self.route(route, &gateways) {
                Ok((key, route)) => {
                    self.result.counts.static_routes += 1;
                    self.result.changes.insert(path(&["routes", &key]), json!(route));
                }
                Err(why) => self.skip_object("route", index, route, &why),
            }
        }
        Ok(())
    }

    /// Reads the file's interfaces and groups, and maps each interface to one of Tandem's. `map` overrides the defaults.
    fn map_interfaces(&mut self, map: &BTreeMap<String, String>) -> Result<(), FileError> {
        self.interfaces = self
            .objects(&["interfaces/*"])?
            .into_iter()
            .map(|interface| (interface.name.as_str(), interface))
            .collect();
        self.groups = self
            .objects(&["ifgroups/ifgroupentry"])?
            .into_iter()
            .map(|group| (group.text("ifname"), group_members(group)))
            .collect();

        for &name in self.interfaces.keys() {
            // The file may list the loopback and the groups among its interfaces.
            if name == "lo0" || self.groups.contains_key(name) {
                continue;
            }
            // An empty name leaves the interface unmapped, so that its rules are skipped.
            let ours = match name {
                "wan" => "core",
                "lan" => "access",
                _ => "",
            };
            self.result.interfaces.insert(name.to_owned(), ours.to_owned());
        }

        if let Some(unknown) = map.keys().find(|name| !self.result.interfaces.contains_key(*name)) {
            return Err(FileError::UnknownInterface(unknown.clone()));
        }
        self.result.interfaces.extend(map.clone());
        Ok(())
    }

    fn run(&mut self, request: &OpnsenseRequest) -> Result<(), FileError> {
        self.map_interfaces(&request.interface_map)?;
        self.take_aliases()?;
        self.take_rules()?;
        self.take_nat()?;
        self.take_routes()?;
        for (_, what) in OTHER_SECTIONS.iter().filter(|(path, _)| !self.root.all(path).is_empty()) {
            self.skip(what, "only rules, NAT, aliases and routes are imported");
        }
        for (theirs, ours) in
            [("system/hostname", "system.name"), ("system/timezone", "system.timezone")]
        {
            if request.import_system_settings && !self.root.text(theirs).is_empty() {
                self.result.changes.insert(ours.to_owned(), json!(self.root.text(theirs)));
            }
        }
        Ok(())
    }
}

/// Returns the changes to `config` that a file asks for.
///
/// # Errors
/// The file is not such a configuration, or exceeds a limit.
pub fn convert(
    request: &OpnsenseRequest,
    config: &Configuration,
    pools: &[Pool],
) -> Result<OpnsenseImport, ApiError> {
    let invalid = |why: FileError| ApiError::invalid("xml", one_line(&why.to_string()));
    let root = &xml::parse(&request.xml).map_err(|why| invalid(why.into()))?;
    if !["opnsense", "pfsense"].contains(&root.name.as_str()) {
        return Err(invalid(FileError::RootElement(root.name.clone())));
    }
    let result = OpnsenseImport {
        kind: root.name.clone(),
        hostname: one_line(root.text("system/hostname")),
        ..OpnsenseImport::default()
    };
    let mut importer = Importer {
        root,
        config,
        pools,
        interfaces: BTreeMap::new(),
        groups: BTreeMap::new(),
        aliases: BTreeMap::new(),
        result,
    };
    importer.run(request).map_err(invalid)?;
    Ok(importer.result)
}
