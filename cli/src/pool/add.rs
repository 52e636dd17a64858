//! `bngctl pool add`.

use crate::error::CliError;
use crate::{config, output};
use api::model::{NatPool, parse_rate};
use api::types::Configuration;
use api::types::config::{
    Address, GroupConfig, NOT_A_NAME, NatConfig, PoolConfig, PoolLayout, ServiceName,
    is_plain_name, path,
};
use client::Client;
use serde_json::json;
use std::net::Ipv4Addr;

#[derive(clap::Args)]
pub(crate) struct AddArgs {
    /// Name of the pool.
    name: String,
    /// A network such as 100.70.0.0/22, or a range such as 100.70.0.10-100.70.3.254.
    #[arg(value_name = "NETWORK", value_parser = PoolLayout::parse)]
    layout: PoolLayout,
    /// The subscribers that use the pool. Default: all that the group serves.
    #[arg(long, ignore_case = true)]
    service: Option<Service>,
    /// The group that serves the pool. Needed only if there are several.
    #[arg(long)]
    group: Option<String>,
    /// DNS servers, separated by commas. Default: those of another pool of the group.
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',', value_parser = |text: &str| text.trim().parse::<Ipv4Addr>())]
    dns: Vec<Ipv4Addr>,
    /// Translate to these public addresses (CGNAT): a network, a range or one address.
    #[arg(long, value_name = "PUBLIC")]
    nat: Option<String>,
    /// Ports in a subscriber's CGNAT block. Default: as in a pool with the same public addresses, otherwise 1024.
    #[arg(long, value_name = "PORTS", requires = "nat")]
    ports_per_block: Option<u16>,
    /// The plan of sessions that have none of their own.
    #[arg(long)]
    plan: Option<String>,
    /// Download rate of sessions that have none of their own, such as 100M. Default: unlimited.
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    down: Option<u64>,
    /// Upload rate.
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    up: Option<u64>,
    /// Take only subscribers in these outer VLANs, such as 100-199,300.
    #[arg(long, value_name = "LIST")]
    vlans: Option<String>,
    /// Take only subscribers for whom RADIUS, a plan or a customer record names the pool.
    #[arg(long)]
    on_request: bool,
    /// Put the pool's sessions in the walled garden.
    #[arg(long)]
    restricted: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Service {
    Pppoe,
    #[value(alias = "ipoe")]
    Dhcp,
    Both,
}

impl Service {
    fn of_group(group: &GroupConfig) -> Self {
        let has_pppoe = group.services.contains(&ServiceName::Pppoe);
        let has_dhcp = group.services.contains(&ServiceName::Dhcp);
        match (has_pppoe, has_dhcp) {
            (true, true) => Self::Both,
            (false, true) => Self::Dhcp,
            (_, false) => Self::Pppoe,
        }
    }
}

pub(super) async fn run(json: bool, client: &Client, args: AddArgs) -> Result<(), CliError> {
    let name = args.name.clone();
    if !is_plain_name(&name) {
        return Err(CliError::Usage(format!("{name:?} {NOT_A_NAME}")));
    }
    let running = config::running(client).await?;
    let at = path(&["pools", &name]);
    if running.pools.contains_key(&name) {
        return Err(CliError::Refused(format!(
            "the pool {name} exists already; change it with `bngctl config set {at}.KEY VALUE`"
        )));
    }
    let pool = new_pool(args, &running)?;
    let values = vec![(at, json!(pool))];
    let answer = config::commit_values(client, values, format!("pool {name}")).await?;
    output::answer(json, &answer, |done| {
        format!("{}\n\n{}", describe(&pool), config::committed(done))
    })?;
    if !json {
        advise(&pool, &running);
    }
    Ok(())
}

/// Builds the pool, and takes from the running configuration what the command line leaves open.
fn new_pool(args: AddArgs, running: &Configuration) -> Result<PoolConfig, CliError> {
    let (group_name, group) = find_group(running, args.group.as_deref())?;
    let service = args.service.unwrap_or_else(|| Service::of_group(group));
    // A pool for both services is a DHCP pool that PPPoE subscribers may use too.
    let main_service = match service {
        Service::Pppoe => ServiceName::Pppoe,
        Service::Dhcp | Service::Both => ServiceName::Dhcp,
    };
    let PoolLayout { range, prefix_len, gateway } = args.layout;
    let mut pool =
        PoolConfig::new(group_name.clone(), main_service, range.into(), prefix_len, gateway.into());
    pool.pppoe = service == Service::Both;
    pool.plan = args.plan;
    pool.rate_down = args.down.map(Into::into);
    pool.rate_up = args.up.map(Into::into);
    pool.vlans = args.vlans.unwrap_or_default();
    pool.on_request = args.on_request;
    pool.restricted = args.restricted;

    let siblings: Vec<_> =
        running.pools.values().filter(|other| other.group == *group_name).collect();
    pool.dns = if args.dns.is_empty() {
        inherited_dns(&siblings, &pool.gateway)
    } else {
        args.dns.into_iter().map(Address::from).collect()
    };
    if let Some(public) = args.nat {
        let mut nat = nat_to(public, &siblings);
        if let Some(ports) = args.ports_per_block {
            nat.ports_per_block = ports;
        }
        pool.nat = Some(nat);
    }
    Ok(pool)
}

/// Returns the group of this name, or without a name the only group.
fn find_group<'a>(
    running: &'a Configuration,
    name: Option<&str>,
) -> Result<(&'a String, &'a GroupConfig), CliError> {
    if let Some(name) = name {
        let missing = format!("there is no group {name}; see `bngctl group list`");
        return running.groups.get_key_value(name).ok_or(CliError::NotFound(missing));
    }
    match Vec::from_iter(&running.groups).as_slice() {
        [only] => Ok(*only),
        [] => Err(CliError::Refused("there is no group yet that could serve a pool".to_owned())),
        several => {
            let names: Vec<_> = several.iter().map(|(name, _)| name.as_str()).collect();
            Err(CliError::Usage(format!("choose a group with --group: {}", names.join(", "))))
        }
    }
}

/// Returns the DNS servers of the first of the group's pools that has any.
fn inherited_dns(siblings: &[&PoolConfig], gateway: &Address) -> Vec<Address> {
    // The resolver of a walled garden may answer for the portal only.
    let Some(source) = siblings.iter().find(|pool| !pool.restricted && !pool.dns.is_empty()) else {
        return Vec::new();
    };
    let mut servers = source.dns.clone();
    for server in &mut servers {
        // A pool names Tandem's own resolver by its gateway address.
        if server.get() == source.gateway.get() {
            server.clone_from(gateway);
        }
    }
    servers
}

/// Returns the CGNAT settings for these public addresses.
fn nat_to(public: String, siblings: &[&PoolConfig]) -> NatConfig {
    let new =
        NatConfig { extra_blocks: 1, ..NatConfig::new(public, NatConfig::USUAL_PORTS_PER_BLOCK) };
    // Pools can share public addresses only if they divide them into the same blocks.
    let mut existing = siblings.iter().filter_map(|pool| pool.nat.as_ref());
    match existing.find(|nat| nat.public_range() == new.public_range()) {
        Some(shared) => shared.clone(),
        None => new,
    }
}

/// Formats the values that the operator may not have typed.
fn describe(pool: &PoolConfig) -> String {
    let service = match pool.service {
        ServiceName::Pppoe => "PPPoE",
        ServiceName::Dhcp if pool.pppoe => "DHCP and PPPoE",
        ServiceName::Dhcp => "DHCP",
    };
    let mut lines = vec![
        ("group", pool.group.clone()),
        ("service", service.to_owned()),
        ("range", pool.range.to_string()),
        ("gateway", format!("{}/{}", pool.gateway, pool.prefix_len)),
    ];
    if !pool.dns.is_empty() {
        let servers: Vec<_> = pool.dns.iter().map(Address::as_str).collect();
        lines.push(("dns", servers.join(", ")));
    }
    if let Some(nat) = &pool.nat {
        lines.push(("nat", format!("{}, {} ports each", nat.public, nat.ports_per_block)));
        if let Some(public) = nat.public_range() {
            let NatConfig { ports_per_block, extra_blocks, last_port, .. } = *nat;
            let blocks = NatPool { public, ports_per_block, extra_blocks, last_port }.blocks();
            lines.push(("port blocks", format!("for at most {blocks} subscribers")));
        }
    }
    output::pairs(&lines)
}

/// Prints what may still keep the pool's subscribers offline.
fn advise(pool: &PoolConfig, running: &Configuration) {
    if pool.dns.is_empty() {
        output::notice("warning: the pool has no DNS servers; set its `dns`");
    }
    let group_has_nat =
        running.pools.values().any(|other| other.group == pool.group && other.nat.is_some());
    if group_has_nat && pool.nat.is_none() {
        output::notice("Unlike another pool of the group, this pool has no CGNAT (--nat).");
    }
    output::notice("`bngctl doctor` lists and tests the routes that the core router needs.");
}
