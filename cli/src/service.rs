use crate::error::CliError;
use crate::format::{maybe, time as at, yes};
use crate::global::Global;
use crate::output;
use api::types::dns::{Blocklist, BlocklistOutcome, DnsStats, DnsStatus};
use api::types::ntp::{TimeSource, TimeStatus};
use api::types::service::{ServiceList, ServiceLogQuery, ServiceSwitched};
use api::{Client, ReadLevel};
use clap::{Args, Subcommand};

const TIME: &[&str] = &["time"];
const DNS: &[&str] = &["dns", "resolver"];

#[derive(Subcommand)]
pub(crate) enum ServiceCommand {
    /// What runs on each data node, and what is missing there.
    ///
    /// Example: bngctl service list
    List,
    /// Run one on every data node.
    ///
    /// Example: bngctl service start bgp
    Start {
        /// As the list has it.
        name: String,
    },
    /// Start one anew on every data node, on all at once.
    ///
    /// Example: bngctl service restart ipsec
    Restart {
        /// As the list has it.
        name: String,
    },
    /// End one on every data node.
    ///
    /// Example: bngctl service stop ipsec
    Stop {
        /// As the list has it.
        name: String,
    },
    /// What one has said on the node that answers.
    ///
    /// Example: bngctl service logs bgp --lines 50
    Logs {
        /// As the list has it.
        name: String,
        #[command(flatten)]
        which: LogArgs,
    },
}

#[derive(Subcommand)]
pub(crate) enum TimeCommand {
    /// Whether the service runs on the node that answers, and how right its clock is.
    ///
    /// Example: bngctl time status
    Status,
    /// The servers that the nodes ask, and what the node that answers makes of them.
    ///
    /// Example: bngctl time sources
    Sources,
    /// Run the service on every data node.
    ///
    /// Example: bngctl time start
    Start,
    /// Start it anew on every data node.
    ///
    /// Example: bngctl time restart
    Restart,
    /// End it on every data node.
    ///
    /// Example: bngctl time stop
    Stop,
    /// What it has said on the node that answers.
    ///
    /// Example: bngctl time logs --lines 50
    Logs(LogArgs),
}

#[derive(Subcommand)]
pub(crate) enum DnsCommand {
    /// Whether the service runs on the node that answers, and what it was asked.
    ///
    /// Example: bngctl dns status
    Status,
    /// What is blocked, and whether the lists came.
    ///
    /// Example: bngctl dns blocklists
    Blocklists,
    /// Fetch all block lists now.
    ///
    /// Example: bngctl dns refresh
    Refresh,
    /// Run the service on every data node.
    ///
    /// Example: bngctl dns start
    Start,
    /// Start it anew on every data node.
    ///
    /// Example: bngctl dns restart
    Restart,
    /// End it on every data node.
    ///
    /// Example: bngctl dns stop
    Stop,
    /// What it has said on the node that answers.
    ///
    /// Example: bngctl dns logs --lines 50
    Logs(LogArgs),
}

/// Which lines of a log.
#[derive(Args)]
pub(crate) struct LogArgs {
    /// At most so many, the newest, 1 to 1000.
    #[arg(long, default_value_t = ServiceLogQuery::LINES_DEFAULT,
        value_parser = clap::value_parser!(u32).range(1..=i64::from(ServiceLogQuery::LINES_MAX)))]
    lines: u32,
    /// Only those with this text.
    #[arg(long, value_name = "TEXT")]
    search: Option<String>,
}

pub(crate) async fn run(global: &Global, command: ServiceCommand) -> Result<(), CliError> {
    let (client, json) = (global.client()?, global.json);
    match command {
        ServiceCommand::List => output::answer(json, &client.services().await?, list_table),
        ServiceCommand::Start { name } => {
            switch(json, &client, &["services", &name], "start").await
        }
        ServiceCommand::Restart { name } => {
            switch(json, &client, &["services", &name], "restart").await
        }
        ServiceCommand::Stop { name } => switch(json, &client, &["services", &name], "stop").await,
        ServiceCommand::Logs { name, which } => {
            logs(json, &client, &["services", &name], which).await
        }
    }
}

pub(crate) async fn time(global: &Global, command: TimeCommand) -> Result<(), CliError> {
    let (client, json) = (global.client()?, global.json);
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
    let (client, json) = (global.client()?, global.json);
    match command {
        DnsCommand::Status => {
            let status = client.dns_status(ReadLevel::Local).await?;
            if json {
                return output::line(&status.body);
            }
            let stats = client.dns_stats(ReadLevel::Local).await?;
            output::words(dns_text(&status.data, &stats.data))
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
    let mut table = output::table(&["NODE", "SERVICE", "PROGRAM", "VERSION", "ON", "STATE"]);
    for node in &list.nodes {
        let Some(services) = &node.services else {
            table.add_row([node.node.as_str(), "-", "-", "-", "-", "the node does not answer"]);
            continue;
        };
        for service in services {
            let state = match &service.problem {
                Some(problem) => problem.as_str(),
                None if service.running => "runs",
                None if service.installed => "off",
                None => "not installed",
            };
            let version = if service.version.is_empty() { "-" } else { &service.version };
            let on = yes(service.enabled);
            table.add_row([
                node.node.as_str(),
                &service.name,
                &service.program,
                version,
                on,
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
    let ahead = status.offset_ms.map(|ms| format!("{ms:.3} ms"));
    output::pairs(&[
        ("node", status.node.clone()),
        ("state", state),
        ("sources", status.sources_count.to_string()),
        ("goes by", maybe(status.reference.as_ref())),
        ("stratum", maybe(status.stratum)),
        ("clock is ahead by", maybe(ahead)),
    ])
}

fn source_table(sources: &[TimeSource]) -> String {
    let mut table = output::table(&["ID", "ADDRESS", "NTS", "ON", "STATE", "STRATUM", "AHEAD BY"]);
    for source in sources {
        table.add_row([
            source.id.clone(),
            source.address.clone(),
            yes(source.nts).to_owned(),
            yes(source.enabled).to_owned(),
            maybe(source.state.as_ref()),
            maybe(source.stratum),
            maybe(source.offset_ms.map(|ms| format!("{ms:.3} ms"))),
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
        ("questions", status.queries_total.to_string()),
        ("answered at once", format!("{} %", stats.cache.hit_rate_pct)),
        ("without an answer", stats.failed.to_string()),
        ("blocked names", stats.rpz.rules.to_string()),
    ])
}

fn blocklist_table(lists: &[Blocklist]) -> String {
    let mut table = output::table(&["ID", "NAME", "ON", "NAMES", "CHANGED", "PROBLEM"]);
    for list in lists {
        table.add_row([
            list.id.clone(),
            list.config.name.clone(),
            yes(list.config.enabled).to_owned(),
            list.rule_count.to_string(),
            maybe(list.last_updated.map(at)),
            maybe(list.last_error.as_ref()),
        ]);
    }
    output::rows(&table)
}

fn outcome_table(outcomes: &[BlocklistOutcome]) -> String {
    let mut table = output::table(&["ID", "CAME", "NAMES", "OCTETS", "PROBLEM"]);
    for outcome in outcomes {
        table.add_row([
            outcome.source_id.clone(),
            yes(outcome.ok).to_owned(),
            outcome.rule_count.to_string(),
            outcome.bytes.to_string(),
            maybe(outcome.error.as_ref()),
        ]);
    }
    output::rows(&table)
}
