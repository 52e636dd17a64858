//! Finds the networks that mean more addresses than their text suggests.

use crate::typed::{child, resolve};
use crate::{Configuration, FieldError, Network, path};
use serde_json::Value;

/// Returns an error for each network in `tree` that has host bits, such as `198.51.100.7/24`. A network is any value
/// whose schema has the format `network`.
#[must_use]
pub fn host_bit_errors(tree: &Value) -> Vec<FieldError> {
    let mut errors = Vec::new();
    visit(tree, Configuration::schema(), &mut Vec::new(), &mut errors);
    errors
}

fn visit<'a>(
    value: &'a Value,
    schema: &'static Value,
    keys: &mut Vec<&'a str>,
    errors: &mut Vec<FieldError>,
) {
    let schema = resolve(schema);
    match value {
        Value::Object(members) => {
            for (key, member) in members {
                let Some(schema) = child(schema, key) else { continue };
                keys.push(key);
                visit(member, schema, keys, errors);
                keys.pop();
            }
        }
        Value::Array(items) => {
            for item in items {
                visit(item, &schema["items"], keys, errors);
            }
        }
        Value::String(text) if schema["format"] == "network" => {
            if let Some(message) = objection(text) {
                errors.push(FieldError::new(path(keys), message));
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

fn objection(text: &str) -> Option<String> {
    let written = Network::from(text);
    if !written.has_host_bits() {
        return None;
    }
    let network = written.get()?;
    Some(format!(
        "{text} means the whole network {network}. Write that, or leave out the prefix length for one address"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_section_that_drops_host_bits_says_so() {
        let host = "198.51.100.7/24";
        let rows: [(&[&str], Value); 16] = [
            (&["api", "purenas", "allowed"], json!([host])),
            (&["dns", "acls", "a", "network"], json!(host)),
            (&["ids", "home_net"], json!(["192.0.2.0/24", host])),
            (&["ids", "never_ban"], json!([host])),
            (&["firewall", "nat_exempt"], json!([host])),
            (&["ids", "suppressions", "a", "ip_cidr"], json!(host)),
            (&["l2tp", "lacs", "a", "address"], json!(host)),
            (&["limits", "tower", "networks"], json!([host])),
            (&["rate_exempt", "networks"], json!([host])),
            (&["snmp", "allowed"], json!([host, "192.0.2.1"])),
            (&["time", "allowed"], json!([host])),
            (&["uplinks", "leaks", "a", "prefix"], json!(host)),
            (&["uplinks", "policies", "a", "src_addr"], json!(host)),
            (&["vpn", "ipsec", "tunnels", "a", "remote_networks"], json!([host])),
            (&["vpn", "wireguard", "wg0", "peers", "a", "allowed_ips"], json!([host])),
            (&["vpn", "wireguard", "wg0", "split_routes"], json!([host])),
        ];
        for (keys, value) in rows {
            let tree = keys.iter().rfold(value, |inner, key| json!({ *key: inner }));
            let errors = host_bit_errors(&tree);
            assert_eq!(errors.len(), 1, "{tree}: {errors:?}");
            assert_eq!(errors[0].path, path(keys));
            assert!(errors[0].message.contains("network 198.51.100.0/24"), "{errors:?}");
        }
    }

    #[test]
    fn an_interface_address_is_no_network() {
        let tree = json!({
            "groups": { "south": { "core_address": "10.0.0.1/24" } },
            "vpn": { "wireguard": { "wg0": { "address": "10.10.0.1/24" } } },
        });
        assert_eq!(host_bit_errors(&tree), []);
    }
}
