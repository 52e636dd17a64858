//! `bngctl service`, `time` and `dns`: status and control of the managed services.

use crate::error::CliError;
use crate::format::{or_dash, time as at, yes_no};
use crate::global::Global;
use crate::output;
use api::ReadLevel;
use api::types::dns::{Blocklist, BlocklistOutcome, DnsStats, DnsStatus};
use api::types::ntp::{TimeSource, TimeStatus};
use api::types::service::{ServiceList, ServiceLogQuery, ServiceSwitched};
use clap::{Args, Subcommand};
use client::Client;

const TIME: &[&str] = &["time"];
const DNS: &[&str] = &["dns", "resolver"];

#[derive(Subcommand)]
pub(crate) enum ServiceCommand {
    /// List the managed services of each data node with their state.
    ///
    /// Example: bngctl service list
    List,
    /// Start a service on every data node.
    ///
    /// Example: bngctl service start bgp
    Start {
        /// Service name, as in `service list`.
        name: String,
    },
    /// Restart a service on one data node after the other.
    ///
    /// Example: bngctl service restart ipsec
    Restart {
        /// Service name, as in `service list`.
        name: String,
    },
    /// Stop a service on every data node.
    ///
    /// Example: bngctl service stop ipsec
    Stop {
        /// Service name, as in `service list`.
        name: String,
    },
    /// Show a service's log on the responding node.
    ///
    /// Example: bngctl service logs bgp --lines 50
    Logs {
        /// Service name, as in `service list`.
        name: String,
        #[command(flatten)]
        log_args: LogArgs,
    },
}

#[derive(Subcommand)]
pub(crate) enum TimeCommand {
    /// Show the NTP status and clock offset of the responding node.
    ///
    /// Example: bngctl time status
    Status,
    /// List the NTP sources with their state on the responding node.
    ///
    /// Example: bngctl time sources
    Sources,
    /// Start NTP on every data node.
    ///
    /// Example: bngctl time start
    Start,
    /// Restart NTP on every data node.
    ///
    /// Example: bngctl time restart
    Restart,
    /// Stop NTP on every data node.
    ///
    /// Example: bngctl time stop
    Stop,
    /// Show the NTP log of the responding node.
    ///
    /// Example: bngctl time logs --lines 50
    Logs(LogArgs),
}

#[derive(Subcommand)]
pub(crate) enum DnsCommand {
    /// Show the resolver status and query statistics of the responding node.
    ///
    /// Example: bngctl dns status
    Status,
    /// List the blocklists with their download status.
    ///
    /// Example: bngctl dns blocklists
    Blocklists,
    /// Download all blocklists now.
    ///
    /// Example: bngctl dns refresh
    Refresh,
    /// Start the resolver on every data node.
    ///
    /// Example: bngctl dns start
    Start,
    /// Restart the resolver on every data node.
    ///
    /// Example: bngctl dns restart
    Restart,
    /// Stop the resolver on every data node.
    ///
    /// Example: bngctl dns stop
    Stop,
    /// Show the resolver log of the responding node.
    ///
    /// Example: bngctl dns logs --lines 50
    Logs(LogArgs),
}

/// Selection of log lines.
#[derive(Args)]
pub(crate) struct LogArgs {
    /// Number of most recent lines, 1 to 1000.
    #[arg(long, default_value_t = ServiceLogQuery::LINES_DEFAULT,
        value_parser = clap::value_parser!(u32).range(1..=i64::from(ServiceLogQuery::LINES_MAX)))]
    lines: u32,
    /// Only lines that contain this text.
    #[arg(long, value_name = "TEXT")]
    search: Option<String>,
}

pub(crate) async fn run(global: &Global, command: ServiceCommand) -> Result<(), CliError> {
    let client = global.client()?;
    let json = global.json;
    match command {
        ServiceCommand::List => output::answer(json, &client.services().await?, list_table),
        ServiceCommand::Start { name } => {
            switch(json, &client, &["services", &name], "start").await
        }
        ServiceCommand::Restart { name } => {
            switch(json, &client, &["services", &name], "restart").await
        }
        ServiceCommand::Stop { name } => switch(json, &client, &["services", &name], "stop").await,
        ServiceCommand::Logs { name, log_args } => {
            logs(json, &client, &["services", &name], log_args).await
        }
    }
}

pub(crate) async fn time(global: &Global, command: TimeCommand) -> Result<(), CliError> {
    let client = global.client()?;
    let json = global.json;
    match command {
        TimeCommand::Status => {
            let answer = client.time_status(ReadLevel::Local).await?;
            output::answer(json, &answer, time_text)
        }
        TimeCommand::Sources => {
            let answer = client.time_sources(ReadLevel::Local).await?;
            output::answer(json, &answer, |list| source_table(&list.sources))
        }
        TimeCommand::Start => switch(json, &client, TIME, "start").await,
        TimeCommand::Restart => switch(json, &client, TIME, "restart").await,
        TimeCommand::Stop => switch(json, &client, TIME, "stop").await,
        TimeCommand::Logs(args) => logs(json, &client, TIME, args).await,
    }
}

pub(crate) async fn dns(global: &Global, command: DnsCommand) -> Result<(), CliError> {
    let client = global.client()?;
    let json = global.json;
    match command {
        DnsCommand::Status => {
            let status = client.dns_status(ReadLevel::Local).await?;
            if json {
                return output::line(&status.body);
            }
            let stats = client.dns_stats(ReadLevel::Local).await?;
            output::text(dns_text(&status.data, &stats.data))
        }
        DnsCommand::Blocklists => {
            let answer = client.blocklists(ReadLevel::Local).await?;
            output::answer(json, &answer, |list| blocklist_table(&list.blocklists))
        }
        DnsCommand::Refresh => {
            let answer = client.refresh_blocklists().await?;
            output::answer(json, &answer, |done| outcome_table(&done.outcomes))
        }
        DnsCommand::Start => switch(json, &client, DNS, "start").await,
        DnsCommand::Restart => switch(json, &client, DNS, "restart").await,
        DnsCommand::Stop => switch(json, &client, DNS, "stop").await,
        DnsCommand::Logs(args) => logs(json, &client, DNS, args).await,
    }
}

async fn switch(
    json: bool,
    client: &Client,
    service: &[&str],
    action: &str,
) -> Result<(), CliError> {
    output::answer(json, &client.service_action(service, action).await?, switched)
}

async fn logs(
    json: bool,
    client: &Client,
    service: &[&str],
    args: LogArgs,
) -> Result<(), CliError> {
    let query = ServiceLogQuery { lines: Some(args.lines), search: args.search };
    let answer = client.service_log(service, &query).await?;
    output::answer(json, &answer, |log| log.lines.join("\n"))
}

fn switched(done: &ServiceSwitched) -> String {
    let what = if done.enabled { "runs on every data node" } else { "is off on every data node" };
    let mut text = format!("{} {what}", done.name);
    for warning in &done.warnings {
        text.push_str(&format!("\n~ {warning}"));
    }
    text
}

fn list_table(list: &ServiceList) -> String {
    let mut table = output::table(&["NODE", "SERVICE", "PROGRAM", "VERSION", "ENABLED", "STATE"])
        .csv_title("ENABLED", "ON");
    for node in &list.nodes {
        let Some(services) = &node.services else {
            table.add_row([node.node.as_str(), "-", "-", "-", "-", "the node does not respond"]);
            continue;
        };
        for service in services {
            let state = match &service.problem {
                Some(problem) => problem.as_str(),
                None if service.running => "running",
                None if service.installed => "off",
                None => "not installed",
            };
            let version = if service.version.is_empty() { "-" } else { &service.version };
            let enabled = yes_no(service.enabled);
            table.add_row([
                node.node.as_str(),
                &service.name,
                &service.program,
                version,
                enabled,
                state,
            ]);
        }
    }
    output::rows(&table)
}

fn time_text(status: &TimeStatus) -> String {
    let state = match &status.problem {
        Some(problem) => problem.clone(),
        None if status.running => format!("chrony {} runs", status.version),
        None => "off".to_owned(),
    };
    let offset = status.offset_ms.map(|ms| format!("{ms:.3} ms"));
    output::pairs(&[
        ("node", status.node.clone()),
        ("state", state),
        ("sources", status.sources_count.to_string()),
        ("reference", or_dash(status.reference.as_ref())),
        ("stratum", or_dash(status.stratum)),
        ("offset", or_dash(offset)),
    ])
}

fn source_table(sources: &[TimeSource]) -> String {
    let mut table =
        output::table(&["ID", "ADDRESS", "NTS", "ENABLED", "STATE", "STRATUM", "OFFSET"])
            .csv_title("ENABLED", "ON")
            .csv_title("OFFSET", "AHEAD BY");
    for source in sources {
        table.add_row([
            source.id.clone(),
            source.address.clone(),
            yes_no(source.nts).to_owned(),
            yes_no(source.enabled).to_owned(),
            or_dash(source.state.as_ref()),
            or_dash(source.stratum),
            or_dash(source.offset_ms.map(|ms| format!("{ms:.3} ms"))),
        ]);
    }
    output::rows(&table)
}

fn dns_text(status: &DnsStatus, stats: &DnsStats) -> String {
    let state = match &status.problem {
        Some(problem) => problem.clone(),
        None if status.running => format!("unbound {} runs", status.version),
        None => "off".to_owned(),
    };
    output::pairs(&[
        ("node", status.node.clone()),
        ("state", state),
        ("queries", status.queries_total.to_string()),
        ("cache hit rate", format!("{} %", stats.cache.hit_rate_pct)),
        ("failed queries", stats.failed.to_string()),
        ("blocked names", stats.rpz.rules.to_string()),
    ])
}

fn blocklist_table(lists: &[Blocklist]) -> String {
    let mut table = output::table(&["ID", "NAME", "ENABLED", "NAMES", "CHANGED", "PROBLEM"])
        .csv_title("ENABLED", "ON");
    for list in lists {
        table.add_row([
            list.id.clone(),
            list.config.name.clone(),
            yes_no(list.config.enabled).to_owned(),
            list.rule_count.to_string(),
            or_dash(list.last_updated.map(at)),
            or_dash(list.last_error.as_ref()),
        ]);
    }
    output::rows(&table)
}

fn outcome_table(outcomes: &[BlocklistOutcome]) -> String {
    let mut table = output::table(&["ID", "DOWNLOADED", "NAMES", "BYTES", "PROBLEM"])
        .csv_title("DOWNLOADED", "CAME")
        .csv_title("BYTES", "OCTETS");
    for outcome in outcomes {
        table.add_row([
            outcome.source_id.clone(),
            yes_no(outcome.ok).to_owned(),
            outcome.rule_count.to_string(),
            outcome.bytes.to_string(),
            or_dash(outcome.error.as_ref()),
        ]);
    }
    output::rows(&table)
}
