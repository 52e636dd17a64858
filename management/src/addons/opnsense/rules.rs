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
/// Maximum number of our rules for one of theirs, which may have several interfaces and addresses.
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

impl Importer<'_> {
    /// Returns the fields that select traffic, once for each combination of interface, source and destination.
    pub(super) fn variants(
        &self,
        rule: &Element,
        version: IpVersion,
    ) -> Result<Vec<Value>, ObjectError> {
        if let Some(option) =
            UNSUPPORTED.iter().find(|option| !["", "0", "any"].contains(&rule.text(option)))
        {
            return Err(ObjectError::UnsupportedOption(option));
        }
        if NEGATIONS.iter().any(|path| rule.flag(path)) {
            return Err(ObjectError::InvertedMatch);
        }
        let protocol = match rule.text("protocol").to_ascii_lowercase().as_str() {
            "" => "any".to_owned(),
            "ipv6-icmp" => "icmp6".to_owned(),
            "icmp" if version == IpVersion::Inet6 => "icmp6".to_owned(),
            "icmp" if version == IpVersion::Both => {
                return Err(ObjectError::DualStackIcmp);
            }
            known @ ("any" | "tcp" | "udp" | "tcp/udp" | "icmp" | "esp" | "ah" | "gre") => {
                known.to_owned()
            }
            other => return Err(ObjectError::Protocol(other.to_owned())),
        };
        let src_port = self.port(rule.first_text(&["source/port", "source_port", "sourceport"]))?;
        let dst_port =
            self.port(rule.first_text(&["destination/port", "destination_port", "dstport"]))?;
        let addresses = |paths: &[&str]| {
            let all: Result<Vec<_>, _> = rule
                .first_text(paths)
                .split(',')
                .take(VARIANTS_MAX + 1)
                .map(|text| self.addresses(text.trim(), version))
                .collect();
            all.map(|all| all.concat())
        };
        let sources = addresses(&["source/address", "source/network", "source_net"])?;
        let destinations =
            addresses(&["destination/address", "destination/network", "destination_net"])?;
        let interfaces = match rule.text("interface") {
            "" | "any" => vec![None],
            list => self.our_interfaces(list)?.into_iter().map(Some).collect(),
        };
        if interfaces.len().saturating_mul(sources.len()).saturating_mul(destinations.len())
            > VARIANTS_MAX
        {
            return Err(ObjectError::TooManyCombinations);
        }
        let mut all = Vec::new();
        for (interface, source) in interfaces
            .iter()
            .flat_map(|interface| sources.iter().map(move |source| (interface, source)))
        {
            all.extend(destinations.iter().map(|destination| {
                json!({
                    "interface": interface, "protocol": protocol, "src_addr": source, "src_port": src_port, "dst_addr": destination,
                    "dst_port": dst_port, "label": label(rule), "enabled": is_enabled(rule),
                })
            }));
        }
        Ok(all)
    }

    fn filter_rules(&self, rule: &Element, version: IpVersion) -> Result<Vec<Value>, ObjectError> {
        let action = match rule.first_text(&["type", "action"]) {
            // The rule of a port forward has no type.
            "pass" | "" => "pass",
            "block" => "block",
            "reject" => "blockreturn",
            other => return Err(ObjectError::Action(other.to_owned())),
        };
        let is_floating = rule.flag("floating");
        let direction = Some(rule.text("direction"))
            .filter(|text| !text.is_empty())
            .unwrap_or(if is_floating { "any" } else { "in" });
        let quick = if is_floating { rule.flag("quick") } else { rule.text("quick") != "0" };
        let convert = |mut value: Value| {
            (value["action"], value["direction"], value["ip_version"]) =
                (json!(action), json!(direction), json!(version));
            (value["quick"], value["log"]) = (json!(quick), json!(rule.flag("log")));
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
            Ok(json!(ours))
        };
        self.variants(rule, version)?.into_iter().map(convert).collect()
    }

    pub(super) fn take_rules(&mut self) -> Result<(), FileError> {
        let mut rules =
            in_sequence(self.objects(&["filter/rule", "OPNsense/Firewall/Filter/rules/rule"])?);
        // Floating rules come first, then those of interface groups.
        rules.sort_by_cached_key(|(_, rule)| {
            let interface = rule.text("interface");
            let is_floating = rule.flag("floating")
                || (is_new_format(rule) && (interface.is_empty() || interface.contains(',')));
            (!is_floating, !is_floating && !self.groups.contains_key(interface))
        });
        let mut taken = Vec::new();
        for (index, rule) in rules {
            let (version, before) = (ip_version(rule), taken.len());
            match self.filter_rules(rule, version) {
                Ok(all) => taken.extend(all),
                // One IP version may be possible alone.
                Err(why) if version == IpVersion::Both => {
                    let [v4, v6] = [IpVersion::Inet, IpVersion::Inet6]
                        .map(|version| self.filter_rules(rule, version));
                    match (&v4, &v6) {
                        (Err(_), Err(_)) => self.skip_object("rule", index, rule, &why),
                        (Err(why), Ok(_)) => self.skip_object("IPv4 of rule", index, rule, why),
                        (Ok(_), Err(why)) => self.skip_object("IPv6 of rule", index, rule, why),
                        (Ok(_), Ok(_)) => {}
                    }
                    taken.extend([v4, v6].into_iter().flatten().flatten());
                }
                Err(why) => self.skip_object("rule", index, rule, &why),
            }
            self.result.counts.rules += usize::from(taken.len() > before);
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
