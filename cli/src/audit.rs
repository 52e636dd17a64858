//! `bngctl audit`: the audit log.

use crate::error::CliError;
use crate::format::{or_dash, time};
use crate::global::Global;
use crate::output;
use api::types::{AuditEntry, AuditKind, AuditQuery};
use clap::Args;

/// Show the audit log, newest first.
///
/// Use --json to see the values before and after each change.
///
/// Examples:
///   bngctl audit --limit 20
///   bngctl audit --kind change
///   bngctl audit --json | jq '.data.audit[] | select(.object == "user/oli")'
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct AuditArgs {
    /// Maximum number of entries, 1 to 1000.
    #[arg(long, default_value_t = 50,
        value_parser = clap::value_parser!(u32).range(1..=i64::from(AuditQuery::LIMIT_MAX)))]
    limit: u32,
    /// Show only records older than this one.
    #[arg(long, value_name = "ID")]
    before: Option<String>,
    /// Show only these kinds of records, separated by commas.
    #[arg(long, value_delimiter = ',', value_parser = AuditKind::ALL.map(AuditKind::label))]
    kind: Vec<String>,
}

pub(crate) async fn run(global: &Global, args: AuditArgs) -> Result<(), CliError> {
    let kind = if args.kind.is_empty() { None } else { Some(args.kind.join(",")) };
    let query = AuditQuery { limit: Some(args.limit), before: args.before, kind };
    let answer = global.client()?.audit(&query).await?;
    output::answer(global.json, &answer, |list| table(&list.audit))?;
    if !global.json
        && let Some(next) = answer.data.next
    {
        output::notice(format!("there is more: --before {next}"));
    }
    Ok(())
}

fn table(records: &[AuditEntry]) -> String {
    let mut table = output::table(&["WHEN", "USER", "FROM", "ACTION", "OBJECT", "OUTCOME"])
        .csv_title("USER", "WHO");
    for record in records {
        table.add_row([
            time(record.created_at),
            record.actor_id.clone(),
            or_dash(record.ip_addr.as_ref()),
            record.action.clone(),
            record.object.clone(),
            record.outcome.clone(),
        ]);
    }
    output::rows(&table)
}
