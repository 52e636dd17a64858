//! How a billing system writes and expects RADIUS attributes: templates for requests, and meanings for replies.

use super::is_default;
use model::{AgentIds, Attachment, Secret, octets_of};
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;
use utoipa::ToSchema;

/// The size limit of a RADIUS attribute.
const ATTRIBUTE_BYTES_MAX: usize = 253;

/// Templates for request attributes. An empty one leaves the default. Placeholders: `{mac}`, `{port}`, `{outer_vlan}`,
/// `{inner_vlan}`, `{circuit_id}`, `{remote_id}` and `{subscriber_id}`. Modifiers follow colons, as in `{mac:dash:upper}`:
/// `upper`, `lower`, `hex`, `user` (the part before `@`), and for the MAC address `dash`, `dot` and `plain`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RadiusFormats {
    /// User-Name of DHCP clients. A client that lacks one of its line IDs gets no address.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(example = "{remote_id}/{circuit_id}", max_length = 253)]
    pub dhcp_username: String,
    /// User-Name of hosts that log in at their first packet; by default `{ip}`, their address.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(example = "{ip}@{outer_vlan}", max_length = 253)]
    pub first_packet_username: String,
    /// User-Password of those and of DHCP clients; by default the same as User-Name.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(value_type = Option<String>, format = Password, min_length = 1, max_length = 128)]
    pub dhcp_password: Option<Secret>,
    /// NAS-Port-Id.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(example = "ae0:{outer_vlan}-{inner_vlan}", max_length = 253)]
    pub nas_port_id: String,
    /// Calling-Station-Id.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(example = "{mac:upper}", max_length = 253)]
    pub calling_station_id: String,
    /// Called-Station-Id.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(max_length = 253)]
    pub called_station_id: String,
    /// Also send the line IDs as AccelCircuitId and AccelRemoteId in Access-Requests.
    #[serde(skip_serializing_if = "is_default")]
    pub accel_ids: bool,
    /// Send the access line's rates in kbit/s, instead of RFC 4679's bit/s.
    #[serde(skip_serializing_if = "is_default")]
    pub line_rate_kbit: bool,
    /// Send Acct-Session-Id in Access-Requests too. New sessions then have random IDs.
    #[serde(skip_serializing_if = "is_default")]
    pub session_id_in_request: bool,
}

/// The values of a template's placeholders.
#[derive(Clone, Copy, Debug)]
pub struct TemplateValues<'a> {
    /// Port, VLANs and MAC address.
    pub host: &'a Attachment,
    /// Sub-options 1 and 2 of option 82, or the PPPoE tags.
    pub agent: &'a AgentIds,
    /// Sub-option 6 of option 82 (RFC 3993).
    pub subscriber_id: &'a str,
    /// The address of a host that logs in at its first packet. Without it, `{ip}` is no placeholder.
    pub address: Option<Ipv4Addr>,
}

impl TemplateValues<'_> {
    /// Fills in a template. Returns the text, and whether every placeholder had a value.
    ///
    /// # Errors
    /// The part of the template that is invalid.
    pub fn render(&self, template: &str) -> Result<(String, bool), String> {
        let mut parts = template.split('{');
        let mut text = parts.next().unwrap_or_default().to_owned();
        let mut is_complete = true;
        for part in parts {
            let (placeholder, rest) = part.split_once('}').ok_or_else(|| format!("{{{part}"))?;
            let value = self.value(placeholder).ok_or_else(|| format!("{{{placeholder}}}"))?;
            is_complete &= !value.is_empty();
            text.extend([&*value, rest]);
        }
        text.truncate(text.floor_char_boundary(ATTRIBUTE_BYTES_MAX));
        Ok((text, is_complete))
    }

    /// Returns the value of a placeholder such as `mac:dash:upper`; `None` if its name or a modifier is unknown.
    fn value(&self, placeholder: &str) -> Option<String> {
        let mut words = placeholder.split(':');
        let name = words.next()?;
        let value = match name {
            "mac" => self.host.mac.to_string(),
            "ip" => self.address?.to_string(),
            "port" => self.host.port.0.to_string(),
            "outer_vlan" => self.host.vlans.outer.to_string(),
            "inner_vlan" => self.host.vlans.inner.to_string(),
            "circuit_id" => self.agent.circuit_id.clone(),
            "remote_id" => self.agent.remote_id.clone(),
            "subscriber_id" => self.subscriber_id.to_owned(),
            _ => return None,
        };
        let [a, b, c, d, e, f] = self.host.mac.0;
        // Modifiers apply from left to right. `dot` starts again from the octets, so `upper` must follow it.
        words.try_fold(value, |value, modifier| {
            Some(match (modifier, name) {
                ("upper", _) => value.to_uppercase(),
                ("lower", _) => value.to_lowercase(),
                ("user", _) => value.split('@').next()?.to_owned(),
                ("dash", "mac") => value.replace(':', "-"),
                ("plain" | "hex", "mac") => value.replace(':', ""),
                ("dot", "mac") => format!("{a:02x}{b:02x}.{c:02x}{d:02x}.{e:02x}{f:02x}"),
                // A binary ID is stored as hexadecimal text. `octets_of` recovers the octets from the wire, so that
                // they are not encoded twice.
                ("hex", _) => octets_of(&value)
                    .iter()
                    .map(|octet| format!("{octet:02x}"))
                    .collect::<Vec<_>>()
                    .concat(),
                _ => return None,
            })
        })
    }
}

impl RadiusFormats {
    /// Returns the key and the problem of each invalid template.
    pub(super) fn problems(&self) -> Vec<(&'static str, String)> {
        let values = TemplateValues {
            host: &Attachment::UNKNOWN,
            agent: &AgentIds::default(),
            subscriber_id: "",
            address: None,
        };
        let templates = [
            ("dhcp_username", &*self.dhcp_username),
            ("dhcp_password", self.dhcp_password.as_ref().map_or("", Secret::expose)),
            ("first_packet_username", &self.first_packet_username),
            ("nas_port_id", &self.nas_port_id),
            ("calling_station_id", &self.calling_station_id),
            ("called_station_id", &self.called_station_id),
        ];
        let mut problems = Vec::new();
        for (key, template) in templates {
            // Only a host that logs in at its first packet already has an address for `{ip}`.
            let address =
                if key == "first_packet_username" { Some(Ipv4Addr::UNSPECIFIED) } else { None };
            let values = TemplateValues { address, ..values };
            let Err(part) = values.render(template) else { continue };
            // The password is a secret, so the error must not quote it.
            let part = if key == "dhcp_password" { "a part in braces" } else { &part };
            let why =
                format!("{part} is no placeholder; see `bngctl config explain radius.formats`");
            problems.push((key, why));
        }
        problems
    }
}

/// Gives an attribute of Access-Accept and CoA a meaning, instead of its built-in one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AttributeConfig {
    /// Its name, its number, or `26.VENDOR.NUMBER`.
    #[schema(example = "Filter-Id", max_length = 63)]
    pub attribute: String,
    /// Apply only to values that start with this text, and to the rest of them.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(example = "speed=", max_length = 63)]
    pub prefix: String,
    /// Its meaning.
    pub meaning: AttributeMeaning,
    /// The unit of a plain number. Required for a rate, such as `kbit`, and for a quota, such as `B` or `MiB`.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(max_length = 8)]
    pub unit: String,
}

/// The meaning of an attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum AttributeMeaning {
    /// The download rate.
    RateDown,
    /// The upload rate.
    RateUp,
    /// `DOWN/UP`, or one rate for both.
    RateDownUp,
    /// `UP/DOWN`, or one rate for both.
    RateUpDown,
    /// The name of a plan.
    Plan,
    /// The name of a filter.
    Filter,
    /// The name of a pool.
    Pool,
    /// The name of a shared limit.
    Limit,
    /// The volume that the session may use in both directions.
    Quota,
    /// A DHCP client's default router.
    Gateway,
    /// A DHCP client's subnet mask or prefix length.
    Netmask,
    /// A DHCP client's lease time in seconds.
    LeaseTime,
    /// Nothing; it is not reported either.
    Ignore,
}

impl AttributeConfig {
    /// Returns the bits per second or bytes in one unit; `None` if the unit does not fit the meaning.
    #[must_use]
    pub fn factor(&self) -> Option<u64> {
        use AttributeMeaning as M;
        let unit = self.unit.as_str();
        let has_unit = unit.starts_with(char::is_alphabetic);
        match self.meaning {
            M::RateDown | M::RateUp | M::RateDownUp | M::RateUpDown if has_unit => {
                model::parse_rate(&format!("1{unit}")).ok()
            }
            M::Quota if has_unit => super::plan::bytes_in(unit),
            M::RateDown | M::RateUp | M::RateDownUp | M::RateUpDown | M::Quota => None,
            M::Plan
            | M::Filter
            | M::Pool
            | M::Limit
            | M::Gateway
            | M::Netmask
            | M::LeaseTime
            | M::Ignore => unit.is_empty().then_some(1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{MacAddr, PortId, Vlans};

    #[test]
    fn templates_give_the_forms_that_servers_expect() {
        let host = Attachment {
            port: PortId(1),
            vlans: Vlans { outer: 200, inner: 7 },
            mac: MacAddr([2, 0xab, 0, 0, 0, 0x1f]),
        };
        let agent = AgentIds::new(&[0, 4, 0, 200], b"");
        let values = TemplateValues {
            host: &host,
            agent: &agent,
            subscriber_id: "{mac}@isp",
            address: None,
        };
        let rows = [
            ("{mac:dash:upper}", "02-AB-00-00-00-1F", true),
            ("{mac:dot}", "02ab.0000.001f", true),
            ("ae{port}:{outer_vlan}-{inner_vlan}", "ae1:200-7", true),
            ("{circuit_id:hex}", "000400c8", true),
            // A subscriber's text stays text.
            ("{subscriber_id:user}", "{mac}", true),
            ("{remote_id}/{mac:plain}", "/02ab0000001f", false),
        ];
        for (template, text, is_complete) in rows {
            assert_eq!(values.render(template), Ok((text.to_owned(), is_complete)));
        }
        for wrong in ["{vlan}", "{mac", "{circuit_id:dash}"] {
            assert_eq!(values.render(wrong), Err(wrong.to_owned()));
        }
    }
}
