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
                // The local port is the first of a range of the same size.
                let first = dst_port.as_str().and_then(|ports| ports.split('-').next());
                let port = port.filter(|port| first != Some(port) && dst_port != port);
                if port.is_some()
                    && dst_port.as_str().is_some_and(|ports| ports.parse::<u16>().is_err())
                {
                    return Err(ObjectError::PortRangeShift);
                }
                Ok((kind, Some(self.target(target, rule)?), port))
            }
            (NatType::Snat, "other-subnet") => {
                let target = format!("{}/{}", rule.text("targetip"), rule.text("targetip_subnet"));
                Ok((kind, Some(self.target(&target, rule)?), port))
            }
            (NatType::Snat, target)
                if target.is_empty()
                    || target.strip_suffix("ip") == Some(rule.text("interface")) =>
            {
                Ok((NatType::Masquerade, None, port))
            }
            (NatType::Binat, _) if rule.text("type") == "nat" => Err(ObjectError::OneToOneType),
            (_, target) => Ok((kind, Some(self.target(target, rule)?), port)),
        }
    }

    fn nat_rules(&self, kind: NatType, rule: &Element) -> Result<Vec<Value>, ObjectError> {
        let is_manual = ["advanced", "hybrid"].contains(&self.root.text("nat/outbound/mode"));
        if kind == NatType::Snat && !is_manual && rule.text("sequence").is_empty() {
            return Err(ObjectError::OutboundNatMode);
        }
        let convert = |mut value: Value| {
            let (kind, address, port) = self.translation(kind, rule, &value["dst_port"])?;
            (value["nat_type"], value["redirect_addr"], value["redirect_port"]) =
                (json!(kind), json!(address), json!(port));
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
            Ok(json!(ours))
        };
        self.variants(rule, ip_version(rule))?.into_iter().map(convert).collect()
    }

    pub(super) fn take_nat(&mut self) -> Result<(), FileError> {
        let (mut taken, mut counts) = (Vec::new(), [0; 3]);
        for ((kind, name, paths), count) in KINDS.into_iter().zip(&mut counts) {
            for (index, rule) in in_sequence(self.objects(paths)?) {
                match self.nat_rules(kind, rule) {
                    Ok(all) => {
                        taken.extend(all);
                        *count += 1;
                    }
                    Err(why) => self.skip_object(name, index, rule, &why),
                }
                if taken.len() > FirewallConfig::ITEMS_MAX {
                    break;
                }
            }
        }
        [
            self.result.counts.nat_port_forwards,
            self.result.counts.nat_one_to_one,
            self.result.counts.nat_outbound,
        ] = counts;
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
