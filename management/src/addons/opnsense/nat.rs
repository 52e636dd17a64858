//! Port forwards, outbound NAT and one-to-one NAT.

use super::error::{FileError, ObjectError};
use super::rules::{in_sequence, ip_version};
use super::{Element, Importer};
use api::types::firewall::{FirewallConfig, NatRuleConfig, NatType};
use serde_json::{Value, json};

/// Each kind's name and its places in the file, in the order in which pf applies them.
const KINDS: [(NatType, &str, &[&str]); 3] = [
    (NatType::Dnat, "port forward", &["nat/rule"]),
    (
        NatType::Binat,
        "one-to-one NAT rule",
        &["nat/onetoone", "OPNsense/Firewall/Filter/onetoone/rule"],
    ),
    (
        NatType::Snat,
        "outbound NAT rule",
        &["nat/outbound/rule", "OPNsense/Firewall/Filter/snatrules/rule"],
    ),
];

impl Importer<'_> {
    /// Returns the one address that a rule translates to.
    fn target(&self, text: &str, rule: &Element) -> Result<String, ObjectError> {
        let all = match self.aliases.get(text) {
            Some((_, alias)) => alias.entries.iter().take(2).cloned().collect(),
            None => self.addresses(text, ip_version(rule))?,
        };
        let [one] = all.as_slice() else {
            return Err(ObjectError::NatTarget(text.to_owned()));
        };
        Ok(one
            .strip_suffix(if one.contains(':') { "/128" } else { "/32" })
            .unwrap_or(one)
            .to_owned())
    }

    /// Returns a rule's type, and the address and port that it translates to.
    fn translation(
        &self,
        kind: NatType,
        rule: &Element,
        dst_port: &Value,
    ) -> Result<(NatType, Option<String>, Option<String>), ObjectError> {
        if rule.flag("nordr") || rule.flag("nonat") || rule.flag("nobinat") {
            return Err(ObjectError::NatException);
        }
        let port = self.port(rule.first_text(&["local-port", "natport", "target_port"]))?;
        match (kind, rule.first_text(&["target", "external"])) {
            (NatType::Dnat, target) => {
                // The local port is the first of a range of the same size, so an equal first port translates nothing.
                let first = dst_port.as_str().and_then(|ports| ports.split('-').next());
                let port = port.filter(|port| first != Some(port) && dst_port != port);
                let has_several_ports =
                    dst_port.as_str().is_some_and(|ports| ports.parse::<u16>().is_err());
                if port.is_some() && has_several_ports {
                    return Err(ObjectError::PortRangeShift);
                }
                Ok((kind, Some(self.target(target, rule)?), port))
            }
            // With this keyword, the address is in fields of its own.
            (NatType::Snat, "other-subnet") => {
                let target = format!("{}/{}", rule.text("targetip"), rule.text("targetip_subnet"));
                Ok((kind, Some(self.target(&target, rule)?), port))
            }
            // No target, or one such as `wanip` on `wan`, means the address of the outgoing interface.
            (NatType::Snat, target)
                if target.is_empty()
                    || target.strip_suffix("ip") == Some(rule.text("interface")) =>
            {
                Ok((NatType::Masquerade, None, port))
            }
            // Only the bidirectional type of a one-to-one rule has a counterpart.
            (NatType::Binat, _) if rule.text("type") == "nat" => Err(ObjectError::OneToOneType),
            (_, target) => Ok((kind, Some(self.target(target, rule)?), port)),
        }
    }

    /// Converts one of the file's NAT rules into a rule for each of its interfaces and addresses.
    fn nat_rules(&self, kind: NatType, rule: &Element) -> Result<Vec<Value>, ObjectError> {
        // Outbound rules of the older format, which have no `sequence`, apply only in these modes.
        let is_manual = ["advanced", "hybrid"].contains(&self.root.text("nat/outbound/mode"));
        if kind == NatType::Snat && !is_manual && rule.text("sequence").is_empty() {
            return Err(ObjectError::OutboundNatMode);
        }

        let mut converted = Vec::new();
        for mut value in self.variants(rule, ip_version(rule))? {
            let (nat_type, address, port) = self.translation(kind, rule, &value["dst_port"])?;
            value["nat_type"] = json!(nat_type);
            value["redirect_addr"] = json!(address);
            value["redirect_port"] = json!(port);
            let ours: NatRuleConfig =
                serde_json::from_value(value).map_err(|_| ObjectError::NoInterface)?;
            let mut firewall = FirewallConfig::default();
            firewall.nat.insert("new".to_owned(), ours.clone());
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

    /// Imports the NAT rules of all kinds, and reports those that are skipped.
    pub(super) fn take_nat(&mut self) -> Result<(), FileError> {
        let mut taken = Vec::new();
        let mut counts = [0; 3];
        for ((kind, name, paths), count) in KINDS.into_iter().zip(&mut counts) {
            for (index, rule) in in_sequence(self.objects(paths)?) {
                match self.nat_rules(kind, rule) {
                    Ok(all) => {
                        taken.extend(all);
                        *count += 1;
                    }
                    Err(why) => self.skip_object(name, index, rule, &why),
                }
                // `set_rules` refuses this many, so further conversions would be wasted.
                if taken.len() > FirewallConfig::ITEMS_MAX {
                    break;
                }
            }
        }
        let [port_forwards, one_to_one, outbound] = counts;
        self.result.counts.nat_port_forwards = port_forwards;
        self.result.counts.nat_one_to_one = one_to_one;
        self.result.counts.nat_outbound = outbound;

        // These modes generate rules that are not in the file.
        if ["automatic", "hybrid"].contains(&self.root.text("nat/outbound/mode")) {
            self.skip("automatic outbound NAT", "use a pool's CGNAT, or add a masquerade rule");
        }
        self.set_rules(
            "nat",
            self.config.firewall.nat.iter().map(|(id, rule)| (id, rule.priority)),
            taken,
        )
    }
}
