//! Filter rules, in the older format below `filter` and in the newer one below `OPNsense/Firewall/Filter`.

use super::error::{FileError, ObjectError};
use super::{Element, Importer, is_enabled, label};
use api::types::firewall::{FirewallConfig, IpVersion, RuleConfig};
use serde_json::{Value, json};

/// Options that change what a rule matches or does, and that have no counterpart.
const UNSUPPORTED: [&str; 24] = [
    "gateway",
    "sched",
    "tag",
    "tagged",
    "icmptype",
    "icmp6type",
    "icmp6-type",
    "os",
    "tcpflags1",
    "tcpflags2",
    "tos",
    "dscp",
    "prio",
    "vlanprio",
    "max",
    "max-src-conn",
    "max-src-nodes",
    "max-src-states",
    "max-src-conn-rate",
    "max-pkt-rate-number",
    "dnpipe",
    "shaper1",
    "divert-to",
    "received-on",
];
const NEGATIONS: [&str; 5] =
    ["source/not", "destination/not", "source_not", "destination_not", "interfacenot"];
/// Maximum number of Tandem's rules for one rule of the file, which may have several interfaces and addresses.
pub(super) const VARIANTS_MAX: usize = 64;

fn is_new_format(rule: &Element) -> bool {
    !rule.text("action").is_empty()
}

/// Returns the rules in the order of their field `sequence`, which only the newer format has.
pub(super) fn in_sequence(rules: Vec<&Element>) -> Vec<(usize, &Element)> {
    let mut rules: Vec<_> = rules.into_iter().enumerate().collect();
    rules.sort_by_cached_key(|(_, rule)| rule.text("sequence").parse().unwrap_or(u32::MAX));
    rules
}

pub(super) fn ip_version(rule: &Element) -> IpVersion {
    match rule.text("ipprotocol") {
        "inet6" => IpVersion::Inet6,
        "inet46" => IpVersion::Both,
        _ => IpVersion::Inet,
    }
}

/// Returns Tandem's name for a rule's protocol.
fn protocol(rule: &Element, version: IpVersion) -> Result<String, ObjectError> {
    match rule.text("protocol").to_ascii_lowercase().as_str() {
        "" => Ok("any".to_owned()),
        "ipv6-icmp" => Ok("icmp6".to_owned()),
        // The file's `icmp` stands for the ICMP of the rule's IP version. Tandem names the two protocols separately.
        "icmp" if version == IpVersion::Inet6 => Ok("icmp6".to_owned()),
        "icmp" if version == IpVersion::Both => Err(ObjectError::DualStackIcmp),
        known @ ("any" | "tcp" | "udp" | "tcp/udp" | "icmp" | "esp" | "ah" | "gre") => {
            Ok(known.to_owned())
        }
        other => Err(ObjectError::Protocol(other.to_owned())),
    }
}

impl Importer<'_> {
    /// Converts a comma-separated list of addresses. It reads only enough of them to exceed [`VARIANTS_MAX`].
    fn address_list(&self, list: &str, version: IpVersion) -> Result<Vec<String>, ObjectError> {
        let mut all = Vec::new();
        for text in list.split(',').take(VARIANTS_MAX + 1) {
            all.extend(self.addresses(text.trim(), version)?);
        }
        Ok(all)
    }

    /// Returns the fields that select traffic, once for each combination of interface, source and destination.
    pub(super) fn variants(
        &self,
        rule: &Element,
        version: IpVersion,
    ) -> Result<Vec<Value>, ObjectError> {
        // Without one of its options, the rule would match or do something else, so it is skipped whole.
        if let Some(option) =
            UNSUPPORTED.iter().find(|option| !["", "0", "any"].contains(&rule.text(option)))
        {
            return Err(ObjectError::UnsupportedOption(option));
        }
        if NEGATIONS.iter().any(|path| rule.flag(path)) {
            return Err(ObjectError::InvertedMatch);
        }

        let protocol = protocol(rule, version)?;
        let src_port = self.port(rule.first_text(&["source/port", "source_port", "sourceport"]))?;
        let dst_port =
            self.port(rule.first_text(&["destination/port", "destination_port", "dstport"]))?;
        let sources = rule.first_text(&["source/address", "source/network", "source_net"]);
        let sources = self.address_list(sources, version)?;
        let destinations =
            rule.first_text(&["destination/address", "destination/network", "destination_net"]);
        let destinations = self.address_list(destinations, version)?;
        let interfaces = match rule.text("interface") {
            "" | "any" => vec![None],
            list => self.our_interfaces(list)?.into_iter().map(Some).collect(),
        };
        let combinations =
            interfaces.len().saturating_mul(sources.len()).saturating_mul(destinations.len());
        if combinations > VARIANTS_MAX {
            return Err(ObjectError::TooManyCombinations);
        }

        let mut all = Vec::new();
        for interface in &interfaces {
            for source in &sources {
                for destination in &destinations {
                    all.push(json!({
                        "interface": interface, "protocol": protocol, "src_addr": source, "src_port": src_port,
                        "dst_addr": destination, "dst_port": dst_port, "label": label(rule), "enabled": is_enabled(rule),
                    }));
                }
            }
        }
        Ok(all)
    }

    /// Converts one of the file's filter rules into a rule for each of its interfaces and addresses.
    fn filter_rules(&self, rule: &Element, version: IpVersion) -> Result<Vec<Value>, ObjectError> {
        let action = match rule.first_text(&["type", "action"]) {
            // The rule of a port forward has no type.
            "pass" | "" => "pass",
            "block" => "block",
            "reject" => "blockreturn",
            other => return Err(ObjectError::Action(other.to_owned())),
        };
        // A floating rule is not tied to one interface, and has other defaults: both directions, and not quick.
        let is_floating = rule.flag("floating");
        let direction = match rule.text("direction") {
            "" if is_floating => "any",
            "" => "in",
            given => given,
        };
        let quick = if is_floating { rule.flag("quick") } else { rule.text("quick") != "0" };

        let mut converted = Vec::new();
        for mut value in self.variants(rule, version)? {
            value["action"] = json!(action);
            value["direction"] = json!(direction);
            value["ip_version"] = json!(version);
            value["quick"] = json!(quick);
            value["log"] = json!(rule.flag("log"));
            let ours: RuleConfig = serde_json::from_value(value)?;
            let mut firewall = FirewallConfig::default();
            firewall.rules.insert("new".to_owned(), ours.clone());
            self.check(
                firewall,
                &[
                    Some(&ours.src_addr),
                    Some(&ours.dst_addr),
                    ours.src_port.as_ref(),
                    ours.dst_port.as_ref(),
                ],
            )?;
            converted.push(json!(ours));
        }
        Ok(converted)
    }

    /// Imports the filter rules in the order in which they apply, and reports those that are skipped.
    pub(super) fn take_rules(&mut self) -> Result<(), FileError> {
        let mut rules =
            in_sequence(self.objects(&["filter/rule", "OPNsense/Firewall/Filter/rules/rule"])?);
        // Floating rules come first, then those of interface groups.
        rules.sort_by_cached_key(|(_, rule)| {
            let interface = rule.text("interface");
            // In the newer format, a rule floats unless it has exactly one interface.
            let is_floating = rule.flag("floating")
                || (is_new_format(rule) && (interface.is_empty() || interface.contains(',')));
            if is_floating {
                0
            } else if self.groups.contains_key(interface) {
                1
            } else {
                2
            }
        });

        let mut taken = Vec::new();
        for (index, rule) in rules {
            let version = ip_version(rule);
            let before = taken.len();
            match self.filter_rules(rule, version) {
                Ok(all) => taken.extend(all),
                // A rule for both IP versions may still be possible for each version alone, or for one of them.
                Err(why) if version == IpVersion::Both => {
                    let v4 = self.filter_rules(rule, IpVersion::Inet);
                    let v6 = self.filter_rules(rule, IpVersion::Inet6);
                    match (&v4, &v6) {
                        (Err(_), Err(_)) => self.skip_object("rule", index, rule, &why),
                        (Err(why), Ok(_)) => self.skip_object("IPv4 of rule", index, rule, why),
                        (Ok(_), Err(why)) => self.skip_object("IPv6 of rule", index, rule, why),
                        (Ok(_), Ok(_)) => {}
                    }
                    taken.extend(v4.unwrap_or_default());
                    taken.extend(v6.unwrap_or_default());
                }
                Err(why) => self.skip_object("rule", index, rule, &why),
            }
            if taken.len() > before {
                self.result.counts.rules += 1;
            }
            // `set_rules` refuses this many, so further conversions would be wasted.
            if taken.len() > FirewallConfig::ITEMS_MAX {
                break;
            }
        }

        self.skip("the implicit rules", "Tandem accepts traffic that no rule matches; for a default deny, add a last rule that blocks");
        self.set_rules(
            "rules",
            self.config.firewall.rules.iter().map(|(id, rule)| (id, rule.priority)),
            taken,
        )
    }
}
