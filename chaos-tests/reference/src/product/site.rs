//! The cluster's configuration and customers, as commands.

use super::billing::{ADDRESS, LEASE_S, SECRET};
use crate::limits::{Limits, Listed, PLAN_MINIMUM};
use crate::step::{
    Customer, Filter, Mistake, NETWORKS, POOL_RATES, Plan, Pool, QUOTA_BYTES, RENAMED, Rates,
    SomeRates, Standing, THROTTLE, is_dhcp,
};
use anyhow::Result;
use api::types::Configuration;
use chaos_tests::lab::cluster::user_name;
use chaos_tests::lab::subscribers::{Relay, mac_of};
use chaos_tests::lab::topology::CORE_VIP;
use context::settings::{RUNNING, document};
use model::{
    ClusterId, Collection, Epoch, Group, GroupId, GroupService, NatPool, Node, NodeId, NodeRole,
    Placement, PoolOptions, Rate, Revision, Secret, Subscriber, UnixMs,
};
use raft_store::{Bootstrap, Command, DocumentBatch, Expect, LEVEL_SUPPORTED};
use serde_json::{Map, Value, json};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

pub(crate) const GROUP: GroupId = GroupId(1);
pub(crate) const NODE: NodeId = NodeId(1);
pub(crate) const LAC: SocketAddr =
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(198, 51, 100, 1)), 40_000);

pub(crate) fn rate([down, up]: Rates) -> Rate {
    Rate { down_bps: u64::from(down) * 1_000_000, up_bps: u64::from(up) * 1_000_000 }
}

pub(crate) fn group() -> Group {
    Group {
        id: GROUP,
        name: "g1".to_owned(),
        vrid: 1,
        core_address: Ipv4Addr::new(192, 0, 2, 1),
        core_prefix_len: 24,
        preferred: Vec::new(),
        placement: Placement::default(),
        ac_name: "bng".to_owned(),
        served_hosts: None,
        services: vec![GroupService::Pppoe, GroupService::Dhcp],
        owner: None,
        epoch: Epoch(0),
        revision: Revision(0),
    }
}

pub(super) fn bootstrap() -> Result<Command> {
    bootstrap_with(pools(POOL_RATES, None)?)
}

pub(crate) fn bootstrap_with(pools: Vec<model::Pool>) -> Result<Command> {
    let address = "192.0.2.2:1".parse()?;
    let (id, name, role) = (NODE, "n1".to_owned(), NodeRole::Data);
    Ok(Command::Bootstrap(Box::new(Bootstrap {
        level: LEVEL_SUPPORTED,
        cluster_id: ClusterId("reference".to_owned()),
        nodes: vec![Node {
            id,
            name,
            role,
            raft_addr: address,
            lease_addr: address,
            api_addr: address,
        }],
        groups: vec![group()],
        pools,
        subscribers: Vec::new(),
        api_users: Vec::new(),
        jwt_secret: Secret::new("unused"),
        cookie_key: [1; 32],
    })))
}

/// Returns the pools. Each has one address for each of its two subscribers, so that addresses are reused and none may leak.
pub(crate) fn pools(rates: Rates, plan: Option<Plan>) -> Result<Vec<model::Pool>> {
    let kinds = [0, 2].into_iter().flat_map(|i| Pool::ALL.map(|kind| (i, kind)));
    let pool = |(n, (i, kind)): (u8, (usize, Pool))| {
        let public = format!("203.0.113.10{n}-203.0.113.10{n}").parse()?;
        Ok(model::Pool {
            name: kind.name(i),
            group: GROUP,
            service: if is_dhcp(i) { GroupService::Dhcp } else { GroupService::Pppoe },
            range: format!("100.64.{n}.10-100.64.{n}.11").parse()?,
            prefix_len: 24,
            gateway: Ipv4Addr::new(100, 64, n, 1),
            dns: Vec::new(),
            lease_s: LEASE_S,
            nat: (kind == Pool::Usual).then_some(NatPool {
                public,
                ports_per_block: 16_384,
                extra_blocks: 0,
                last_port: None,
            }),
            rate: rate(rates),
            reservations: Default::default(),
            ipv6: None,
            relays: Default::default(),
            options: PoolOptions {
                plan: plan.map(|plan| plan.name().to_owned()),
                is_on_request: kind == Pool::OnRequest,
                is_restricted: kind == Pool::Restricted,
                ..PoolOptions::default()
            },
        })
    };
    (1..).zip(kinds).map(pool).collect()
}

/// Returns the section `limits`.
fn limits(limits: &Limits) -> Value {
    let each = |listed: Listed, text: fn(usize) -> String| {
        Vec::from_iter((0..listed.len()).filter(|i| listed[*i]).map(text))
    };
    let circuit_id = |i| model::octets_text(&Relay::line_of(i).circuit_id);
    let networks = ["100.64.2.0/24", "100.64.5.0/24", NETWORKS[0]];
    let members = [
        ("usernames", json!(each(limits.usernames, user_name))),
        ("macs", json!(each(limits.macs, |i| mac_of(i).to_string()))),
        ("networks", json!(if limits.has_networks { &networks[..] } else { &[] })),
        ("circuit_ids", json!(each(limits.circuit_ids, circuit_id))),
        ("vlans", json!(each(limits.vlans, |i| (100 + i).to_string()).join(","))),
        ("ports", json!(Vec::from_iter(limits.has_port.then_some("port1")))),
    ];
    let all = members.map(|(key, members)| (key, json!({"parent": "tower", key: members})));
    let spare = limits.has_spare.then(|| ("spare", json!({})));
    all.into_iter().chain(spare).chain([("tower", json!({"rate_down": "10G"}))]).collect()
}

/// The settings that a sequence chooses or edits.
pub(crate) struct Edited {
    restricts_rejected: bool,
    pub(crate) plans: [SomeRates; Plan::ALL.len()],
    pub(crate) limits: Limits,
    pub(crate) ignores_mistakes: bool,
}

impl Edited {
    pub(crate) fn new(restricts_rejected: bool) -> Self {
        let limits = Limits::default();
        Self { restricts_rejected, plans: Plan::FIRST_RATES, limits, ignores_mistakes: false }
    }
}

/// Returns the sections `radius`, `plans`, `limits` and `walled_garden`.
pub(crate) fn config(edited: &Edited, server: Ipv4Addr) -> Value {
    let Edited { restricts_rejected, plans: rates, limits: members, ignores_mistakes } = edited;
    let mut ignored = vec![Filter::Other.name()];
    if *ignores_mistakes {
        ignored.push(Filter::Unknown.name());
        ignored.extend(Mistake::ALL.map(Mistake::text));
    }
    let plan = |(plan, rates): (Plan, &SomeRates)| {
        let [down, up] = rates.map(|rate| rate.map(|mbps| format!("{mbps}M")));
        let [slow_down, slow_up] = THROTTLE.map(|mbps| format!("{mbps}M"));
        let quota = json!({"volume": format!("{QUOTA_BYTES}B"), "rate_down": slow_down, "rate_up": slow_up});
        let (quota, restricted) = ((plan == Plan::Small).then_some(quota), plan == Plan::Blocked);
        let [min_down, min_up] =
            PLAN_MINIMUM.map(|mbps| plan.has_minimum().then(|| format!("{mbps}M")));
        (
            plan.name().to_owned(),
            json!({
                "rate_down": down, "rate_up": up, "guaranteed_down": min_down, "guaranteed_up": min_up,
                "quota": quota, "restricted": restricted, "parameters": ["rate-down", "rate-up"],
            }),
        )
    };
    let mut plans: Map<String, Value> = Plan::ALL.into_iter().zip(rates).map(plan).collect();
    let [down, up] = THROTTLE.map(|mbps| format!("{mbps}M"));
    plans.insert("turbo".to_owned(), json!({"additive": true, "parameters": ["rate-down"]}));
    plans.insert(
        "redirect".to_owned(),
        json!({"additive": true, "restricted": true, "rate_down": down, "rate_up": up}),
    );
    let servers = json!({"aaa": {"address": server, "secret": SECRET}});
    let radius = json!({
        "login": "radius", "dhcp": "mac", "retry_s": LEASE_S,
        "on_reject": if *restricts_rejected { "restrict" } else { "refuse" }, "ignored": ignored,
        "authentication": {"servers": servers}, "accounting": {"servers": servers, "services": true},
        "coa": {"senders": servers}, "nas_address": CORE_VIP,
    });
    json!({"radius": radius, "plans": plans, "limits": limits(members), "walled_garden": {"filters": ["debtors"]}})
}

/// Returns the commit of the configuration.
pub(super) fn commit(edited: &Edited, has_lac: bool, now: UnixMs) -> Result<Command> {
    commit_of(config(edited, ADDRESS), has_lac, now)
}

pub(crate) fn commit_of(mut config: Value, has_lac: bool, now: UnixMs) -> Result<Command> {
    if has_lac {
        let lac = json!({"address": LAC.ip(), "secret": Relay::SECRET});
        config["l2tp"] = json!({"address": "192.0.2.50", "lacs": {"lac": lac}});
    }
    let plans = serde_json::from_value::<Configuration>(config.clone())?.plans_at(now);
    let put = document::put(Collection::Config, RUNNING, &json!({"config": config}), Expect::Any);
    Ok(Command::Documents(DocumentBatch { ops: vec![put], also: vec![Command::PutPlans(plans)] }))
}

pub(crate) fn customer(i: usize, customer: Customer) -> Result<Subscriber> {
    Ok(Subscriber {
        username: if is_dhcp(i) && i != RENAMED { mac_of(i).to_string() } else { user_name(i) },
        is_suspended: customer.standing == Standing::Suspended,
        is_restricted: customer.standing == Standing::Restricted,
        plan: customer.plan.map(Plan::name).unwrap_or_default().to_owned(),
        rate: customer.rates.map(rate),
        routes: customer
            .route
            .iter()
            .map(|route| NETWORKS[*route].parse())
            .collect::<Result<_, _>>()?,
        ..Subscriber::default()
    })
}
