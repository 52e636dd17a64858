//! The short form for a pool. One network or range gives its range, prefix length and gateway.

use super::{Kind, entries, new_entry};
use crate::client::RequestError;
use crate::form::{FormData, invalid};
use crate::settings::form::text;
use api::types::config::{
    Address, BitRate, NatConfig, NewPool, PoolLayout, PoolQuestion, PoolServices, PoolSetting,
    SetRequest, Typed, path,
};
use api::types::{Configuration, FieldError};
use model::parse_rate;
use serde_json::{Value, json};
use std::fmt::Display;

/// Options of the access protocol.
pub(super) const SERVICES: &[(&str, &str)] =
    &[("pppoe", "PPPoE"), ("dhcp", "DHCP"), ("both", "DHCP and PPPoE")];

/// Options of whom the pool takes.
pub(super) const USES: &[(&str, &str)] = &[
    ("default", "Any subscriber"),
    ("beside", "The share of a migration; the old gateway does not use this network"),
    ("on_request", "Only those assigned to it"),
    ("restricted", "Only those assigned to it, in the walled garden"),
];

/// Proposes the first group with its access protocols.
pub(super) fn defaults(tree: &Value) -> FormData {
    let Some((name, group)) = entries(&tree["groups"]).next() else { return FormData::default() };
    let services = &group["services"];
    let service = if services.get(1).is_some() { "both".to_owned() } else { text(&services[0]) };
    FormData::default().with("group", name).with("service", service)
}

/// Reads a field that is inherited if it is empty, and left out if it says `none`.
fn typed<T, E: Display>(
    sent: &FormData,
    field: &str,
    parse: impl Fn(&str) -> Result<T, E>,
) -> Result<Typed<T>, RequestError> {
    match sent.text(field) {
        "" => Ok(Typed::Nothing),
        "none" => Ok(Typed::Without),
        text => parse(text).map(Typed::Value).map_err(|why| invalid(field, why.to_string())),
    }
}

/// Returns the answers in the form.
fn new_pool(sent: &FormData) -> Result<NewPool, RequestError> {
    let layout = PoolLayout::parse(sent.text("network"))
        .map_err(|error| invalid("network", error.to_string()))?;
    let services = match sent.text("service") {
        "pppoe" => PoolServices::Pppoe,
        "dhcp" => PoolServices::Dhcp,
        "both" => PoolServices::Both,
        _ => return Err(invalid("service", "is not pppoe, dhcp or both")),
    };
    let dns = sent.text("dns").split([',', ' ']).filter(|server| !server.is_empty());
    let ports_per_block = sent.given("ports_per_block").map(|text| text.parse()).transpose();
    Ok(NewPool {
        dns: dns.map(Address::from).collect(),
        nat: typed(sent, "public", str::parse::<String>)?,
        ports_per_block: ports_per_block
            .map_err(|_| invalid("ports_per_block", "is not a number of ports"))?,
        plan: typed(sent, "plan", str::parse::<String>)?,
        rate_down: typed(sent, "rate_down", |text| parse_rate(text).map(BitRate::from))?,
        rate_up: typed(sent, "rate_up", |text| parse_rate(text).map(BitRate::from))?,
        ipv6: typed(sent, "ipv6", str::parse)?,
        on_request: sent.has("use", "on_request"),
        restricted: sent.has("use", "restricted"),
        beside: sent.has("use", "beside"),
        ..NewPool::new(sent.text("group").to_owned(), services, layout)
    })
}

/// Puts each open question at its field.
fn unanswered(questions: Vec<PoolQuestion>) -> RequestError {
    let mut refused = invalid("", "the pool needs more settings");
    refused.body.errors.clear();
    for PoolQuestion { setting, why } in questions {
        let field = match setting {
            PoolSetting::Nat => "public",
            PoolSetting::Plan => "plan",
            PoolSetting::RateDown => "rate_down",
            PoolSetting::RateUp => "rate_up",
            PoolSetting::Ipv6 => "ipv6",
        };
        refused.body.errors.push(FieldError::new(field, format!("{why}; type a value, or none")));
    }
    refused
}

pub(super) fn changes(
    name: &str,
    sent: &FormData,
    tree: &Value,
) -> Result<Vec<SetRequest>, RequestError> {
    let (running, _) = Configuration::parse_lenient(tree.clone());
    let pool = new_pool(sent)?.build(&running).map_err(unanswered)?;
    Ok(vec![new_entry(tree, Kind::Pool.map(), name, json!(pool))?])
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
            "gateway": "100.70.0.1", "dns": ["192.0.2.53", "192.0.2.54"], "lease_s": 3600, "restricted": true,
        }}]);
        assert_eq!(json!(changes("fibre", &form, &json!({})).unwrap()), want);
    }

    #[test]
    fn empty_fields_are_inherited_and_open_ones_are_asked_for() {
        let nat = json!({ "public": "203.0.113.0/28", "ports_per_block": 512 });
        let tree = json!({ "pools": { "old": {
            "group": "south", "service": "pppoe", "range": "100.64.0.2-100.64.0.9", "prefix_len": 24,
            "gateway": "100.64.0.1", "nat": nat, "rate_down": "100mbit", "rate_up": "20mbit",
            "ipv6": { "links": "2001:db8::/40" },
        }}});
        let form = sent(&[("network", "100.70.0.0/22"), ("group", "south"), ("service", "pppoe")]);
        assert_eq!(changes("new", &form, &tree).unwrap_err().body.errors[0].path, "ipv6");
        let form = form.with("ipv6", "none").with("rate_up", "none");
        let pool = &changes("new", &form, &tree).unwrap()[0].value;
        assert_eq!(pool["nat"]["public"], nat["public"]);
        assert_eq!((&pool["rate_down"], &pool["rate_up"]), (&json!("100mbit"), &Value::Null));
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
