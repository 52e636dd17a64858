//! `bngctl pool`: address pools.

mod add;

use crate::error::CliError;
use crate::format::rate;
use crate::global::Global;
use crate::{config, output};
use api::ReadLevel;
use api::types::address::PoolInfo;
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum PoolCommand {
    /// List the address pools with their utilisation.
    ///
    /// Example: bngctl pool list
    List,
    /// Show the details of a pool.
    ///
    /// Example: bngctl pool show homes
    Show {
        /// Pool name.
        pool: String,
    },
    /// Add a pool, and commit.
    ///
    /// The network's first host address becomes the gateway, and subscribers get the others.
    /// The network of a range is the smallest that contains it.
    /// Unless it is --on-request or --restricted, the pool continues the group's default pools,
    /// and inherits their CGNAT, plan and rates. What they differ in must be typed.
    /// For further settings, see `bngctl config explain pools.NAME`.
    ///
    /// Examples:
    ///   bngctl pool add homes 100.70.0.0/22
    ///   bngctl pool add shared 100.71.0.0/20 --service pppoe --nat 203.0.113.32/28
    #[command(verbatim_doc_comment)]
    Add(Box<add::AddArgs>),
    /// Delete a pool that has no sessions, and commit.
    ///
    /// Example: bngctl pool delete homes
    #[command(visible_alias = "remove")]
    Delete {
        /// Pool name.
        pool: String,
    },
}

pub(crate) async fn run(global: &Global, command: PoolCommand) -> Result<(), CliError> {
    let client = global.client()?;
    match command {
        PoolCommand::List => {
            let answer = client.pools(ReadLevel::Linearizable).await?;
            output::answer(global.json, &answer, |list| table(&list.pools))
        }
        PoolCommand::Show { pool } => {
            let answer = client.pool(&pool).await?;
            output::answer(global.json, &answer, show)
        }
        PoolCommand::Add(args) => add::run(global.json, &client, *args).await,
        PoolCommand::Delete { pool } => {
            let answer = config::commit_deletion(&client, "pools", "pool", &pool).await?;
            output::answer(global.json, &answer, config::committed)
        }
    }
}

/// Formats utilisation in percent, rounded up: 100% means full or nearly full.
fn percent(used: u64, total: u64) -> String {
    if total == 0 { "-".to_owned() } else { format!("{}%", (used * 100).div_ceil(total)) }
}

/// Formats the access protocols. Scripts get only the pool's own.
fn service(pool: &PoolInfo) -> String {
    if pool.pppoe && output::is_for_terminal() {
        return "both".to_owned();
    }
    pool.service.label().to_owned()
}

/// Says whom a pool takes.
fn purpose(pool: &PoolInfo) -> String {
    if pool.restricted {
        "restricted".to_owned()
    } else if pool.pppoe && pool.pppoe_default_order != pool.default_order {
        format!("dhcp {}, pppoe {}", rank(pool.default_order), rank(pool.pppoe_default_order))
    } else {
        rank(pool.default_order)
    }
}

/// Formats a pool's place among the default pools of one service.
fn rank(default_order: Option<usize>) -> String {
    match default_order {
        Some(1) => "default".to_owned(),
        Some(order) => format!("default {order}"),
        None => "selected".to_owned(),
    }
}

fn table(pools: &[PoolInfo]) -> String {
    let mut table = output::table(&[
        "POOL",
        "GROUP",
        "SERVICE",
        "RANGE",
        "SESSIONS",
        "FREE",
        "TOTAL",
        "USED",
        "NAT BLOCKS USED",
    ])
    .with_extra(&["USE"]);
    for p in pools {
        let blocks = p.nat.as_ref();
        table.add_row([
            p.name.clone(),
            p.group.clone(),
            service(p),
            p.ranges(),
            p.sessions.to_string(),
            p.free.to_string(),
            p.total.to_string(),
            percent(p.total.saturating_sub(p.free), p.total),
            blocks.map_or_else(|| "-".to_owned(), |nat| percent(nat.used, nat.blocks)),
            purpose(p),
        ]);
    }
    output::rows(&table)
}

fn show(p: &PoolInfo) -> String {
    let dns: Vec<_> = p.dns.iter().map(ToString::to_string).collect();
    let mut all = vec![
        ("pool", p.name.clone()),
        ("group", p.group.clone()),
        ("service", if p.pppoe { "dhcp and pppoe".to_owned() } else { service(p) }),
        ("range", p.ranges()),
        ("gateway", format!("{}/{}", p.gateway, p.prefix_len)),
        ("dns", dns.join(", ")),
        ("lease", format!("{} s", p.lease_s)),
        ("rate", format!("{} down, {} up", rate(p.rate_down), rate(p.rate_up))),
        ("sessions", p.sessions.to_string()),
        ("free", format!("{} of {}", p.free, p.total)),
        ("use", purpose(p)),
    ];
    if let Some(nat) = &p.nat {
        all.push(("nat", format!("{}, {} ports each", nat.public, nat.ports_per_block)));
        all.push(("port blocks", format!("{} of {} used", nat.used, nat.blocks)));
    }
    output::pairs(&all)
}
