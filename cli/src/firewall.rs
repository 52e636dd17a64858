//! `bngctl firewall`: rules, hit counters, log and GeoIP lookup.

use crate::error::CliError;
use crate::format::{or_dash, time, yes_no};
use crate::global::Global;
use crate::output;
use api::types::firewall::{
    Alias, LoggedPacket, LoggedQuery, NatItem, Rule, RuleHitList, RuleStatus, Schedule,
};
use clap::Subcommand;
use serde_json::{Value, to_value};
use std::net::IpAddr;

#[derive(Subcommand)]
pub(crate) enum FirewallCommand {
    Import(crate::opnsense::ImportArgs),
    /// List the filter rules in evaluation order; the first match applies.
    ///
    /// Examples:
    ///   bngctl firewall rules
    ///   bngctl config set firewall.rules.smtp '{"action": "block", "protocol": "tcp", "dst_port": "25"}'
    #[command(verbatim_doc_comment)]
    Rules,
    /// List the NAT rules in evaluation order.
    ///
    /// Example: bngctl firewall nat
    Nat,
    /// Show the hit counters of the rules, summed over all data nodes.
    ///
    /// Example: bngctl firewall hits
    Hits {
        /// Show NAT rules instead of filter rules.
        #[arg(long)]
        nat: bool,
    },
    /// Show the packets logged on all data nodes, newest first.
    ///
    /// Example: bngctl firewall log --limit 20
    Log {
        /// Maximum number of entries, 1 to 1000.
        #[arg(long, default_value_t = LoggedQuery::LIMIT_DEFAULT)]
        limit: u32,
    },
    /// Look up an address in the GeoIP database that `country:XX` rules use.
    ///
    /// Example: bngctl firewall country 198.51.100.7
    Country {
        /// An IPv4 or IPv6 address.
        address: IpAddr,
    },
    /// List the aliases: named lists of addresses, networks or ports.
    ///
    /// Example: bngctl firewall aliases
    Aliases,
    /// List the schedules; times are in `system.timezone`.
    ///
    /// Example: bngctl firewall schedules
    Schedules,
}

pub(crate) async fn run(global: &Global, command: FirewallCommand) -> Result<(), CliError> {
    let client = global.client()?;
    let json = global.json;
    match command {
        FirewallCommand::Import(args) => crate::opnsense::run(global, args).await,
        FirewallCommand::Rules => {
            output::answer(json, &client.rules().await?, |list| rule_table(&list.rules))
        }
        FirewallCommand::Nat => {
            output::answer(json, &client.nat_rules().await?, |list| nat_table(&list.nat))
        }
        FirewallCommand::Hits { nat } => {
            let answer = client.hits(if nat { "nat" } else { "rules" }).await?;
            for node in &answer.data.silent {
                output::notice(format!("{node} did not respond: its counters are missing"));
            }
            output::answer(json, &answer, hit_table)
        }
        FirewallCommand::Log { limit } => {
            output::answer(json, &client.logged_packets(limit).await?, |all| {
                log_table(&all.packets)
            })
        }
        FirewallCommand::Country { address } => {
            output::answer(json, &client.country_of(address).await?, |found| {
                let location = match (&found.country, &found.network) {
                    (Some(country), Some(network)) => format!("{country} (network {network})"),
                    _ => "no country".to_owned(),
                };
                format!(
                    "{address} is in {location}, according to the GeoIP database of {}",
                    time(found.built_at)
                )
            })
        }
        FirewallCommand::Aliases => {
            output::answer(json, &client.aliases().await?, |list| alias_table(&list.aliases))
        }
        FirewallCommand::Schedules => {
            let answer = client.schedules().await?;
            output::answer(json, &answer, |list| schedule_table(&list.schedules))
        }
    }
}

/// Returns an enum value's name in the API.
fn enum_name(choice: serde_json::Result<Value>) -> String {
    choice.ok().and_then(|enum_name| enum_name.as_str().map(str::to_owned)).unwrap_or_default()
}

/// Formats a source or destination.
fn endpoint(address: &str, port: Option<&String>) -> String {
    port.map_or_else(|| address.to_owned(), |port| format!("{address} port {port}"))
}

/// Formats the source or destination of a logged packet, where port 0 stands for none.
fn logged_endpoint(address: IpAddr, port: u16) -> String {
    let port = if port == 0 { None } else { Some(port.to_string()) };
    endpoint(&address.to_string(), port.as_ref())
}

fn rule_table(rules: &[Rule]) -> String {
    let mut table = output::table(&[
        "ID",
        "PRIORITY",
        "ACTION",
        "ENABLED",
        "INTERFACE",
        "PROTOCOL",
        "FROM",
        "TO",
        "SCHEDULE",
        "LABEL",
    ])
    .csv_title("ENABLED", "ON");
    for r in rules {
        table.add_row([
            r.id.clone(),
            r.priority.to_string(),
            enum_name(to_value(r.action)),
            yes_no(r.status == RuleStatus::Active).to_owned(),
            r.interface.as_ref().map_or_else(
                || "-".to_owned(),
                |interface| format!("{interface} {}", enum_name(to_value(r.direction))),
            ),
            enum_name(to_value(r.protocol)),
            endpoint(&r.rule_match.src_addr, r.rule_match.src_port.as_ref()),
            endpoint(&r.rule_match.dst_addr, r.rule_match.dst_port.as_ref()),
            or_dash(r.schedule_id.as_ref()),
            r.label.clone(),
        ]);
    }
    output::rows(&table)
}

fn nat_table(rules: &[NatItem]) -> String {
    let mut table = output::table(&[
        "ID",
        "PRIORITY",
        "TYPE",
        "ENABLED",
        "INTERFACE",
        "PROTOCOL",
        "FROM",
        "TO",
        "TRANSLATION",
        "LABEL",
    ])
    .csv_title("ENABLED", "ON")
    .csv_title("TRANSLATION", "BECOMES");
    for r in rules {
        let target = r.redirect.address.as_deref().unwrap_or("-");
        table.add_row([
            r.id.clone(),
            r.priority.to_string(),
            enum_name(to_value(r.nat_type)),
            yes_no(r.status == RuleStatus::Active).to_owned(),
            r.interface.clone(),
            enum_name(to_value(r.protocol)),
            endpoint(&r.src_addr, r.src_port.as_ref()),
            endpoint(&r.dst_addr, r.dst_port.as_ref()),
            endpoint(target, r.redirect.port.as_ref()),
            r.label.clone(),
        ]);
    }
    output::rows(&table)
}

fn hit_table(list: &RuleHitList) -> String {
    let mut table = output::table(&["ID", "PACKETS", "BYTES"]).csv_title("BYTES", "OCTETS");
    for (id, hit) in &list.hits {
        table.add_row([id.clone(), hit.packets.to_string(), hit.bytes.to_string()]);
    }
    output::rows(&table)
}

fn log_table(packets: &[LoggedPacket]) -> String {
    let mut table =
        output::table(&["TIME", "NODE", "RULE", "ACTION", "INTERFACE", "PROTOCOL", "FROM", "TO"]);
    for p in packets {
        table.add_row([
            time(p.at_ms / 1000),
            p.node.clone(),
            p.rule.clone(),
            p.action.clone(),
            p.interface.clone(),
            p.protocol.clone(),
            logged_endpoint(p.src_addr, p.src_port),
            logged_endpoint(p.dst_addr, p.dst_port),
        ]);
    }
    output::rows(&table)
}

fn alias_table(aliases: &[Alias]) -> String {
    let mut table = output::table(&["NAME", "TYPE", "ENABLED", "ENTRIES", "DESCRIPTION"])
        .csv_title("ENABLED", "ON");
    for a in aliases {
        let entries = a.entries.len().to_string();
        let enabled = yes_no(a.enabled).to_owned();
        table.add_row([
            a.name.clone(),
            enum_name(to_value(a.alias_type)),
            enabled,
            entries,
            a.description.clone(),
        ]);
    }
    output::rows(&table)
}

fn schedule_table(schedules: &[Schedule]) -> String {
    let mut table =
        output::table(&["ID", "NAME", "ENABLED", "TIMES", "DAYS"]).csv_title("ENABLED", "ON");
    for s in schedules {
        let days = if s.days_of_week.is_empty() { "all" } else { &s.days_of_week };
        let enabled = yes_no(s.enabled).to_owned();
        table.add_row([
            s.id.clone(),
            s.name.clone(),
            enabled,
            s.time_ranges.clone(),
            days.to_owned(),
        ]);
    }
    output::rows(&table)
}
