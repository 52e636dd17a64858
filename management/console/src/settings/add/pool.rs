//! The short form for a pool. One network or range gives its range, prefix length and gateway.

use super::{Kind, entries, new_entry};
use crate::client::RequestError;
use crate::form::{FormData, invalid};
use crate::settings::form::text;
use api::types::FieldError;
use api::types::config::{NatConfig, PoolLayout, SetRequest, path};
use serde_json::{Value, json};

/// Options of the access protocol.
pub(super) const SERVICES: &[(&str, &str)] =
    &[("pppoe", "PPPoE"), ("dhcp", "DHCP"), ("both", "DHCP and PPPoE")];

/// Options of whom the pool takes.
pub(super) const USES: &[(&str, &str)] = &[
    ("default", "Any subscriber"),
    ("on_request", "Only those assigned to it"),
    ("restricted", "Only those assigned to it, in the walled garden"),
];

/// Proposes the first group with its access protocols, and the DNS servers of an existing pool.
pub(super) fn defaults(tree: &Value) -> FormData {
    let mut form =
        FormData::default().with("ports_per_block", NatConfig::USUAL_PORTS_PER_BLOCK.to_string());
    if let Some((name, group)) = entries(&tree["groups"]).next() {
        let services = &group["services"];
        let service =
            if services.get(1).is_some() { "both".to_owned() } else { text(&services[0]) };
        form = form.with("group", name).with("service", service);
    }
    if let Some(servers) = entries(&tree["pools"]).find_map(|(_, pool)| pool.get("dns")) {
        form = form.with("dns", text(servers).replace('\n', ", "));
    }
    form
}

pub(super) fn changes(
    name: &str,
    sent: &FormData,
    tree: &Value,
) -> Result<Vec<SetRequest>, RequestError> {
    let layout = PoolLayout::parse(sent.text("network"))
        .map_err(|error| invalid("network", error.to_string()))?;
    let dns: Vec<&str> =
        sent.text("dns").split([',', ' ']).filter(|server| !server.is_empty()).collect();
    let mut pool = json!({
        "group": sent.text("group"),
        "service": sent.text("service"),
        "range": layout.range.to_string(),
        "prefix_len": layout.prefix_len,
        "gateway": layout.gateway,
        "dns": dns,
        "on_request": sent.has("use", "on_request"),
        "restricted": sent.has("use", "restricted"),
    });
    // A pool for both services is a DHCP pool that PPPoE subscribers may use too.
    if sent.has("service", "both") {
        pool["service"] = "dhcp".into();
        pool["pppoe"] = true.into();
    }
    if let Some(public) = sent.given("public") {
        // The API turns the text of a number into the number.
        pool["nat"] = json!({ "public": public, "ports_per_block": sent.text("ports_per_block") });
    }
    Ok(vec![new_entry(tree, Kind::Pool.map(), name, pool)?])
}

/// Completes the changes of the form with all settings, so that it accepts what the short form does.
pub(in crate::settings) fn complete(name: &str, sent: &FormData, changes: &mut Vec<SetRequest>) {
    let set = |keys: &[&str], value: Value| SetRequest {
        path: path(&[&["pools", name], keys].concat()),
        value,
    };
    if sent.text("range").contains('/')
        && let Ok(layout) = PoolLayout::parse(sent.text("range"))
    {
        let derived = [
            set(&["range"], layout.range.to_string().into()),
            set(&["prefix_len"], layout.prefix_len.into()),
            set(&["gateway"], json!(layout.gateway)),
        ];
        changes.retain(|change| derived.iter().all(|own| own.path != change.path));
        changes.extend(derived);
    }
    let adds_nat = sent.given("nat.public").is_some() && sent.given("_shown.nat.public").is_none();
    if adds_nat && sent.given("nat.ports_per_block").is_none() {
        changes.push(set(&["nat", "ports_per_block"], NatConfig::USUAL_PORTS_PER_BLOCK.into()));
    }
}

/// Moves the errors about the derived settings of the pool `name` to the field from which they were derived.
pub(super) fn move_errors_to_network(name: &str, errors: &mut [FieldError]) {
    let derived =
        [("range", "the range"), ("prefix_len", "the prefix length"), ("gateway", "the gateway")];
    let overlap = format!("overlaps the range of pool {name}");
    for error in errors {
        // An overlap is reported at the pool whose name sorts last, which may be the existing one.
        if error.message == overlap
            && let Some(setting) = error.path.strip_prefix("pools.")
            && let Some((other, _key)) = setting.rsplit_once('.')
        {
            *error = FieldError::new("network", format!("overlaps the addresses of pool {other}"));
        }
        for (key, subject) in derived {
            // Some errors put a name that contains dots in quotes, and others do not.
            let paths = [path(&["pools", name, key]), format!("pools.{name}.{key}")];
            if paths.contains(&error.path) {
                *error = FieldError::new("network", format!("{subject} {}", error.message));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::add::tests::sent;

    #[test]
    fn a_network_becomes_range_prefix_length_and_gateway() {
        let form = sent(&[
            ("network", "100.70.0.0/22"),
            ("group", "south"),
            ("service", "dhcp"),
            ("dns", "192.0.2.53, 192.0.2.54"),
            ("use", "restricted"),
            ("ports_per_block", "1024"),
        ]);
        let want = json!([{ "path": "pools.fibre", "value": {
            "group": "south", "service": "dhcp", "range": "100.70.0.2-100.70.3.254", "prefix_len": 22,
            "gateway": "100.70.0.1", "dns": ["192.0.2.53", "192.0.2.54"], "on_request": false, "restricted": true,
        }}]);
        assert_eq!(json!(changes("fibre", &form, &json!({})).unwrap()), want);
    }

    #[test]
    fn only_errors_about_the_new_pool_stand_at_its_network() {
        let mut errors = [
            FieldError::new("pools.fibre.range", "overlaps pool home"),
            FieldError::new("pools.home.gateway", "is inside pool fibre"),
            FieldError::new("pools.shops.range", "overlaps the range of pool fibre"),
        ];
        move_errors_to_network("fibre", &mut errors);
        assert_eq!(errors[0], FieldError::new("network", "the range overlaps pool home"));
        assert_eq!(errors[1].path, "pools.home.gateway");
        assert_eq!(errors[2], FieldError::new("network", "overlaps the addresses of pool shops"));
    }
}
