//! The table of the Pools page: whom each pool takes, and how full it is.

use crate::capacity::usage::{self, Usage};
use crate::client::User;
use crate::form::{Paged, Pagination};
use api::types::address::{PoolInfo, PoolList};
use api::types::config::{PoolConfig, ServiceName};
use serde::Deserialize as _;
use serde_json::Value;
use std::collections::BTreeMap;

pub(super) struct Row {
    pub(super) pool: PoolInfo,
    pub(super) link: String,
    pub(super) service: &'static str,
    pub(super) used_for: String,
    pub(super) is_restricted: bool,
    pub(super) addresses: Usage,
    /// `None` without CGNAT.
    pub(super) port_blocks: Option<Usage>,
}

/// Returns one page of the table; `None` if the role may not read the pools' usage.
pub(super) async fn table(
    user: &User,
    tree: &Value,
    pagination: &Pagination,
) -> Option<Paged<Row>> {
    let list: PoolList = user.get("/api/v1/pools").await.ok()?;
    let configs = BTreeMap::<String, PoolConfig>::deserialize(tree.get("pools")?).ok()?;
    let mut rows = Vec::new();
    for pool in list.pools {
        // A commit between the two requests may have added the pool.
        let Some(config) = configs.get(&pool.name) else { continue };
        let service = match config.service {
            ServiceName::Pppoe => "PPPoE",
            ServiceName::Dhcp if config.pppoe => "DHCP and PPPoE",
            ServiceName::Dhcp => "DHCP",
        };
        let mut purpose = used_for(&pool.name, pool.default_order, &configs);
        if pool.pppoe && pool.pppoe_default_order != pool.default_order {
            let of_pppoe = used_for(&pool.name, pool.pppoe_default_order, &configs);
            purpose = format!("DHCP: {purpose}. PPPoE: {of_pppoe}");
        }
        rows.push(Row {
            link: super::entry_link("pools", &pool.name),
            service,
            used_for: purpose,
            is_restricted: config.restricted,
            addresses: usage::of_addresses(&pool),
            port_blocks: usage::of_port_blocks(&pool),
            pool,
        });
    }
    Some(Paged::of(rows, pagination.page("pools")))
}

/// Says which subscribers the pool `name` takes. Any pool also takes those who are assigned to it.
fn used_for(
    name: &str,
    default_order: Option<usize>,
    all: &BTreeMap<String, PoolConfig>,
) -> String {
    let pool = &all[name];
    let selectors = selectors(pool);
    if default_order == Some(1) {
        return "Default".to_owned();
    }
    if !selectors.is_empty() && !pool.on_request {
        return selectors.join("; ");
    }
    if let Some((before, _)) = all.iter().find(|(_, other)| other.next.as_deref() == Some(name)) {
        return format!("When {before} is full");
    }
    match default_order {
        Some(order) => format!("Default, choice {order}"),
        None => "On request".to_owned(),
    }
}

/// Describes the conditions by which a pool selects its subscribers.
fn selectors(pool: &PoolConfig) -> Vec<String> {
    let mut selectors = Vec::new();
    if !pool.relays.is_empty() {
        selectors.push("Behind DHCP relays".to_owned());
    }
    if !pool.vlans.is_empty() {
        selectors.push(format!("VLAN {}", pool.vlans));
    }
    if !pool.service_names.is_empty() {
        selectors.push(format!("Service name {}", pool.service_names.join(", ")));
    }
    if !pool.realms.is_empty() {
        selectors.push(format!("Realm {}", pool.realms.join(", ")));
    }
    selectors
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pool_says_whom_it_takes() {
        let range = "100.64.0.2-100.64.0.254".into();
        let service = ServiceName::Pppoe;
        let plain = PoolConfig::new("south".to_owned(), service, range, 24, "100.64.0.1".into());
        let rows = [
            (
                "home",
                PoolConfig { next: Some("more".to_owned()), ..plain.clone() },
                Some(1),
                "Default",
            ),
            ("more", plain.clone(), Some(2), "When home is full"),
            ("late", plain.clone(), Some(3), "Default, choice 3"),
            (
                "shops",
                PoolConfig { vlans: "100-199".to_owned(), ..plain.clone() },
                None,
                "VLAN 100-199",
            ),
            ("debtors", PoolConfig { restricted: true, ..plain }, None, "On request"),
        ];
        let all = rows.iter().map(|(name, pool, ..)| ((*name).to_owned(), pool.clone())).collect();
        for (name, _, default_order, want) in rows {
            assert_eq!(used_for(name, default_order, &all), want);
        }
    }
}
