use crate::error::CliError;
use crate::format::{maybe, time, yes};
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
    /// Filter rules in the order of their evaluation: the first that matches decides.
    ///
    /// Example: bngctl config set firewall.rules.smtp '{"action": "block", "protocol": "tcp", "dst_port": "25"}'
    #[command(verbatim_doc_comment)]
    Rules,
    /// Rules of address translation in the order of their evaluation.
    ///
    /// Example: bngctl firewall nat
    Nat,
    /// How many packets each rule has matched, on all data nodes together.
    ///
    /// Example: bngctl firewall hits
    Hits {
        /// Of the rules of address translation, not of filter rules.
        #[arg(long)]
        nat: bool,
    },
    /// Packets that rules have logged on all data nodes, the newest first.
    ///
    /// Example: bngctl firewall log --limit 20
    Log {
        /// At most so many, 1 to 1000.
        #[arg(long, default_value_t = LoggedQuery::LIMIT_DEFAULT)]
        limit: u32,
    },
    /// The country of an address, as rules about `country:XX` see it.
    ///
    /// Example: bngctl firewall country 198.51.100.7
    Country {
        /// An IPv4 or IPv6 address.
        address: IpAddr,
    },
    /// Named addresses, networks and ports.
    ///
    /// Example: bngctl firewall aliases
    Aliases,
    /// Times of the week at which rules are in force, by `system.timezone`.
    ///
    /// Example: bngctl firewall schedules
    Schedules,
}

pub(crate) async fn run(global: &Global, command: FirewallCommand) -> Result<(), CliError> {
    let (client, json) = (global.client()?, global.json);
    match command {
        FirewallCommand::Rules => {
            output::answer(json, &client.rules().await?, |list| rule_table(&list.rules))
        }
        FirewallCommand::Nat => {
            output::answer(json, &client.nat_rules().await?, |list| nat_table(&list.nat))
        }
        FirewallCommand::Hits { nat } => {
            let answer = client.hits(if nat { "nat" } else { "rules" }).await?;
            for node in &answer.data.silent {
                output::remark(format!("{node} did not answer: its packets are missing"));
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
                let place = found.country.as_ref().zip(found.network.as_ref());
                let place =
                    place.map(|(country, network)| format!("{country}, as all of {network}"));
                let place = place.unwrap_or_else(|| "no country".to_owned());
                format!("{address} is in {place}, by a file of {}", time(found.built_at))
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

/// A choice as the API writes it.
fn word(choice: serde_json::Result<Value>) -> String {
    choice.ok().and_then(|word| word.as_str().map(str::to_owned)).unwrap_or_default()
}

/// Address and port of one end.
fn end(address: &str, port: Option<&String>) -> String {
    port.map_or_else(|| address.to_owned(), |port| format!("{address} port {port}"))
}

fn rule_table(rules: &[Rule]) -> String {
    let mut table = output::table(&[
        "ID",
        "PRIORITY",
        "ACTION",
        "ON",
        "INTERFACE",
        "PROTOCOL",
        "FROM",
        "TO",
        "SCHEDULE",
        "LABEL",
    ]);
    for r in rules {
        table.add_row([
            r.id.clone(),
            r.priority.to_string(),
            word(to_value(r.action)),
            yes(r.status == RuleStatus::Active).to_owned(),
            r.interface.as_ref().map_or_else(
                || "-".to_owned(),
                |interface| format!("{interface} {}", word(to_value(r.direction))),
            ),
            word(to_value(r.protocol)),
            end(&r.rule_match.src_addr, r.rule_match.src_port.as_ref()),
            end(&r.rule_match.dst_addr, r.rule_match.dst_port.as_ref()),
            maybe(r.schedule_id.as_ref()),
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
        "ON",
        "INTERFACE",
        "PROTOCOL",
        "FROM",
        "TO",
        "BECOMES",
        "LABEL",
    ]);
    for r in rules {
        let target = r.redirect.address.as_deref().unwrap_or("-");
        table.add_row([
            r.id.clone(),
            r.priority.to_string(),
            word(to_value(r.nat_type)),
            yes(r.status == RuleStatus::Active).to_owned(),
            r.interface.clone(),
            word(to_value(r.protocol)),
            end(&r.src_addr, r.src_port.as_ref()),
            end(&r.dst_addr, r.dst_port.as_ref()),
            end(target, r.redirect.port.as_ref()),
            r.label.clone(),
        ]);
    }
    output::rows(&table)
}

fn hit_table(list: &RuleHitList) -> String {
    let mut table = output::table(&["ID", "PACKETS", "OCTETS"]);
    for (id, hit) in &list.hits {
        table.add_row([id.clone(), hit.packets.to_string(), hit.bytes.to_string()]);
    }
    output::rows(&table)
}

fn log_table(packets: &[LoggedPacket]) -> String {
    let mut table =
        output::table(&["TIME", "NODE", "RULE", "ACTION", "INTERFACE", "PROTOCOL", "FROM", "TO"]);
    let end = |address: IpAddr, port: u16| {
        end(&address.to_string(), (port != 0).then(|| port.to_string()).as_ref())
    };
    for p in packets {
        table.add_row([
            time(p.at_ms / 1000),
            p.node.clone(),
            p.rule.clone(),
            p.action.clone(),
            p.interface.clone(),
            p.protocol.clone(),
            end(p.src_addr, p.src_port),
            end(p.dst_addr, p.dst_port),
        ]);
    }
    output::rows(&table)
}

fn alias_table(aliases: &[Alias]) -> String {
    let mut table = output::table(&["NAME", "TYPE", "ON", "ENTRIES", "DESCRIPTION"]);
    for a in aliases {
        let entries = a.entries.len().to_string();
        let on = yes(a.enabled).to_owned();
        table.add_row([
            a.name.clone(),
            word(to_value(a.alias_type)),
            on,
            entries,
            a.description.clone(),
        ]);
    }
    output::rows(&table)
}

fn schedule_table(schedules: &[Schedule]) -> String {
    let mut table = output::table(&["ID", "NAME", "ON", "TIMES", "DAYS"]);
    for s in schedules {
        let days = if s.days_of_week.is_empty() { "all" } else { &s.days_of_week };
        let on = yes(s.enabled).to_owned();
        table.add_row([s.id.clone(), s.name.clone(), on, s.time_ranges.clone(), days.to_owned()]);
    }
    output::rows(&table)
}
