//! `bngctl ids`: intrusion detection.

use crate::error::CliError;
use crate::format::{or_dash, time, yes_no};
use crate::global::Global;
use crate::output;
use api::types::ids::{
    AlertList, AlertQuery, Classification, ClassifyRequest, IdsRuleList, IdsStats, RuleQuery,
};
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum IdsCommand {
    /// Show Suricata's counters on each data node.
    ///
    /// Example: bngctl ids status
    Status,
    /// List alerts, newest first.
    ///
    /// Example: bngctl ids alerts --subscriber alice
    Alerts {
        /// Only those of this subscriber.
        #[arg(long)]
        subscriber: Option<String>,
        /// Only those that nobody has acknowledged.
        #[arg(long)]
        new: bool,
        /// Maximum number of alerts.
        #[arg(long, default_value_t = 50)]
        limit: u32,
    },
    /// Acknowledge an alert, and optionally classify it.
    ///
    /// Example: bngctl ids review 00000000000000004711-0000 --as false_positive
    Review {
        /// The alert's ID.
        id: String,
        /// `confirmed`, `false_positive`, `investigating` or `unreviewed`.
        #[arg(long = "as", value_name = "VERDICT", value_parser = classification)]
        verdict: Option<Classification>,
        /// The reason for the verdict.
        #[arg(long, requires = "verdict")]
        notes: Option<String>,
    },
    /// Search the rules.
    ///
    /// Example: bngctl ids rules mirai
    Rules {
        /// Text that the rules contain.
        text: Option<String>,
    },
    /// Download the rule sets on every data node now.
    ///
    /// Example: bngctl ids reload
    Reload,
    /// Have the language model in the section `ai` classify the latest critical and high alerts.
    ///
    /// Example: bngctl ids analyze
    Analyze,
}

fn classification(text: &str) -> Result<Classification, String> {
    let found = Classification::ALL.into_iter().find(|(_, name)| *name == text);
    found.map(|(verdict, _)| verdict).ok_or_else(|| {
        format!("is not one of {}", Classification::ALL.map(|(_, name)| name).join(", "))
    })
}

fn status(stats: &IdsStats) -> String {
    let mut table =
        output::table(&["NODE", "RUNNING", "RULES", "FAILED", "PACKETS", "FLOWS", "SKIPPED"]);
    for (node, one) in &stats.nodes {
        let counts =
            [one.loaded_rules, one.failed_rules, one.packets, one.flows, one.alerts_skipped]
                .map(|count| count.to_string());
        table.add_row([node.clone(), yes_no(one.running).to_owned()].into_iter().chain(counts));
    }
    output::rows(&table)
}

fn alerts(list: &AlertList) -> String {
    let mut table = output::table(&[
        "ID",
        "TIME",
        "SEVERITY",
        "SUBSCRIBER",
        "SOURCE",
        "DESTINATION",
        "VERDICT",
        "RULE",
    ]);
    for one in &list.alerts {
        let source = one.src_ip.to_string();
        let destination = one.dst_ip.to_string();
        let subscriber = or_dash(one.subscriber.as_ref());
        let rule = format!("{} {}", one.signature_id, one.signature_msg);
        table.add_row([
            &*one.id,
            &time(one.at),
            &one.severity.to_string(),
            &subscriber,
            &source,
            &destination,
            one.classification.as_str(),
            &rule,
        ]);
    }
    output::rows(&table)
}

fn rules(list: &IdsRuleList) -> String {
    let mut table = output::table(&["SID", "SET", "ENABLED", "ALERTS", "MESSAGE"]);
    for one in &list.rules {
        table.add_row([
            &*one.sid.to_string(),
            &one.ruleset_id,
            yes_no(one.enabled),
            &one.hit_count.to_string(),
            &one.msg,
        ]);
    }
    if list.total > list.rules.len() {
        output::notice(format!("{} rules match; narrow the search to see the others", list.total));
    }
    output::rows(&table)
}

/// Returns the first failed download in a list of rule sets.
fn failed_download(sets: &serde_json::Value) -> Option<String> {
    for set in sets["items"].as_array()? {
        let Some(id) = set["id"].as_str() else { continue };
        let Some(downloads) = set["status"]["downloads"].as_object() else { continue };
        for (node, download) in downloads {
            if let Some(error) = download["error"].as_str() {
                return Some(format!("{node} cannot download {id}: {error}"));
            }
        }
    }
    None
}

pub(crate) async fn run(global: &Global, command: IdsCommand) -> Result<(), CliError> {
    let client = global.client()?;
    let json = global.json;
    match command {
        IdsCommand::Status => output::answer(json, &client.ids_stats().await?, status),
        IdsCommand::Alerts { subscriber, new, limit } => {
            let query = AlertQuery {
                subscriber,
                acknowledged: if new { Some(false) } else { None },
                limit: Some(limit),
                ..AlertQuery::default()
            };
            output::answer(json, &client.ids_alerts(&query).await?, alerts)
        }
        IdsCommand::Review { id, verdict, notes } => {
            if let Some(classification) = verdict {
                client.classify_alert(&id, &ClassifyRequest { classification, notes }).await?;
            }
            output::answer(json, &client.acknowledge_alert(&id).await?, |alert| {
                format!("acknowledged, {}", alert.classification.as_str())
            })
        }
        IdsCommand::Rules { text } => output::answer(
            json,
            &client.ids_rules(&RuleQuery { q: text, ..RuleQuery::default() }).await?,
            rules,
        ),
        IdsCommand::Reload => {
            let answer = client.ids_reload().await?;
            match failed_download(&answer.data) {
                Some(why) => Err(CliError::Refused(why)),
                None => output::answer(json, &answer, |_| "no download has failed"),
            }
        }
        IdsCommand::Analyze => output::answer(json, &client.ai_analyze().await?, |done| {
            format!("classified {} alerts", done.classified)
        }),
    }
}
