//! `bngctl pool add`.

use crate::error::CliError;
use crate::format::rate;
use crate::setup::error::AnswerError;
use crate::setup::prompt::{Prompt, Question};
use crate::{config, output};
use api::model::{NatPool, parse_rate};
use api::types::Configuration;
use api::types::config::{
    Address, BitRate, GroupConfig, NOT_A_NAME, NatConfig, NewPool, PoolConfig, PoolLayout,
    PoolServices, PoolSetting, ServiceName, SubscriberPrefix, Typed, is_plain_name, path,
};
use client::Client;
use ipnet::Ipv6Net;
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
    /// DNS servers, separated by commas. Default: inherited.
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',', value_parser = |text: &str| text.trim().parse::<Ipv4Addr>())]
    dns: Vec<Ipv4Addr>,
    /// Translate to these public addresses (CGNAT): a network, a range or one address. Default: inherited, if the pool's
    /// addresses are private.
    #[arg(long, value_name = "PUBLIC")]
    nat: Option<String>,
    /// Do not translate, since another device does.
    #[arg(long, conflicts_with = "nat")]
    no_nat: bool,
    /// Ports in a subscriber's CGNAT block. Default: as in a pool with the same public addresses, otherwise 1024.
    #[arg(long, value_name = "PORTS", requires = "nat")]
    ports_per_block: Option<u16>,
    /// The plan of sessions that have none of their own. Default: inherited.
    #[arg(long)]
    plan: Option<String>,
    /// Inherit no plan.
    #[arg(long, conflicts_with = "plan")]
    no_plan: bool,
    /// Download rate of sessions that have none of their own, such as 100M, or `unlimited`. Default: inherited.
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    down: Option<u64>,
    /// Upload rate.
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    up: Option<u64>,
    /// An IPv6 prefix of /48 or shorter for the subscribers. It is asked for if the continued pool has IPv6.
    #[arg(long, value_name = "PREFIX")]
    ipv6: Option<Ipv6Net>,
    /// Give the subscribers no IPv6.
    #[arg(long, conflicts_with = "ipv6")]
    no_ipv6: bool,
    /// Take only subscribers in these outer VLANs, such as 100-199,300.
    #[arg(long, value_name = "LIST")]
    vlans: Option<String>,
    /// Take only subscribers for whom RADIUS, a plan or a customer record names the pool.
    #[arg(long)]
    on_request: bool,
    /// Put the pool's sessions in the walled garden.
    #[arg(long)]
    restricted: bool,
    /// The pool is for a migration's share, and the old gateway does not use its network.
    #[arg(long)]
    beside: bool,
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
    let pool = build(new_pool(args, &running)?, &running)?;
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

/// Returns what a flag and its negation say.
fn typed<T>(value: Option<T>, is_negated: bool) -> Typed<T> {
    match value {
        Some(value) => Typed::Value(value),
        None if is_negated => Typed::Without,
        None => Typed::Nothing,
    }
}

/// Returns the answers on the command line.
fn new_pool(args: AddArgs, running: &Configuration) -> Result<NewPool, CliError> {
    let (group_name, group) = find_group(running, args.group.as_deref())?;
    let services = match args.service.unwrap_or_else(|| Service::of_group(group)) {
        Service::Pppoe => PoolServices::Pppoe,
        Service::Dhcp => PoolServices::Dhcp,
        Service::Both => PoolServices::Both,
    };
    Ok(NewPool {
        group: group_name.clone(),
        services,
        layout: args.layout,
        dns: args.dns.into_iter().map(Address::from).collect(),
        nat: typed(args.nat, args.no_nat),
        ports_per_block: args.ports_per_block,
        plan: typed(args.plan, args.no_plan),
        rate_down: typed(args.down.map(BitRate::from), false),
        rate_up: typed(args.up.map(BitRate::from), false),
        ipv6: typed(args.ipv6, args.no_ipv6),
        vlans: args.vlans.unwrap_or_default(),
        on_request: args.on_request,
        restricted: args.restricted,
        beside: args.beside,
    })
}

/// Builds the pool. A terminal is asked for IPv6, and the other open settings need their flags.
fn build(mut new: NewPool, running: &Configuration) -> Result<PoolConfig, CliError> {
    let questions = match new.build(running) {
        Ok(pool) => return Ok(pool),
        Err(questions) => questions,
    };
    let prompt = Prompt::new(false);
    if let [only] = questions.as_slice()
        && only.setting == PoolSetting::Ipv6
        && new.ipv6 == Typed::Nothing
        && prompt.is_interactive()
    {
        let text = format!("IPv6 prefix, or `none` ({})", only.why);
        let question = Question { text: &text, flag: "--ipv6", given: None, default: None };
        new.ipv6 = prompt.ask(question, parse_ipv6)?;
        return build(new, running);
    }
    let mut message = "the pool needs more options. Nothing was changed.".to_owned();
    for question in questions {
        let flags = match question.setting {
            PoolSetting::Nat => "--nat or --no-nat",
            PoolSetting::Plan => "--plan or --no-plan",
            PoolSetting::RateDown => "--down",
            PoolSetting::RateUp => "--up",
            PoolSetting::Ipv6 => "--ipv6 or --no-ipv6",
        };
        message += &format!("\n  {flags}: {}", question.why);
    }
    Err(CliError::Usage(message))
}

fn parse_ipv6(answer: &str) -> Result<Typed<Ipv6Net>, AnswerError> {
    if answer == "none" {
        return Ok(Typed::Without);
    }
    match answer.parse() {
        Ok(prefix) if SubscriberPrefix::new(prefix).is_ok() => Ok(Typed::Value(prefix)),
        Ok(_) | Err(_) => Err(AnswerError::NotSubscriberPrefix(answer.to_owned())),
    }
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
    if let Some(plan) = &pool.plan {
        lines.push(("plan", plan.clone()));
    }
    if pool.rate_down.is_some() || pool.rate_up.is_some() {
        let [down, up] = [&pool.rate_down, &pool.rate_up]
            .map(|given| rate(given.as_ref().and_then(BitRate::get).unwrap_or(0)));
        lines.push(("rate", format!("{down} down, {up} up")));
    }
    if let Some(ipv6) = &pool.ipv6 {
        let networks = [&ipv6.links, &ipv6.addresses, &ipv6.delegated].into_iter().flatten();
        lines.push(("ipv6", Vec::from_iter(networks.map(ToString::to_string)).join(", ")));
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
    // Only these pools inherit no CGNAT without being told.
    let is_named_only = pool.on_request || pool.restricted;
    if is_named_only && group_has_nat && pool.nat.is_none() {
        output::notice("Unlike another pool of the group, this pool has no CGNAT (--nat).");
    }
    output::notice("`bngctl doctor` lists and tests the routes that the core router needs.");
}
