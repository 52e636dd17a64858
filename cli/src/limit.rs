//! `bngctl limit`: shared limits.

mod set;

use crate::error::CliError;
use crate::format::{amount, bytes, hours, measured_rate, or_dash, rate};
use crate::global::Global;
use crate::{config, output};
use api::model::SessionId;
use api::types::config::path;
use api::types::limits::{
    CONGESTION_DAYS, LimitDetail, LimitList, LimitMember, LimitMemberQuery, LimitStatus,
    LimitTraffic,
};
use clap::Subcommand;
use client::Client;
use serde_json::Value;

/// Number of members in one request.
const PAGE: u32 = 1000;

#[derive(Subcommand)]
pub(crate) enum LimitCommand {
    /// List the limits as a tree, with their load and congestion.
    ///
    /// SHARE is the part of their own rates that a limit leaves its members now. FULL is the time for which it was full in
    /// the last 14 days, as hours and minutes.
    ///
    /// Example: bngctl limit list
    List,
    /// Show a limit, the limits directly below it, and its congestion by day.
    ///
    /// Example: bngctl limit show tower1
    Show {
        /// Name of the limit.
        name: String,
    },
    /// List the sessions in a limit and in the limits below it.
    ///
    /// Example: bngctl limit members tower1
    Members {
        /// Name of the limit.
        name: String,
    },
    /// Add or change a limit, and commit. It applies to running sessions at once.
    ///
    /// Members are added to those that the limit has. Settings without an option stay unchanged.
    ///
    /// Example: bngctl limit set sector1 --parent tower1 --down 200M --up 50M --vlans 101
    #[command(visible_alias = "add")]
    Set(Box<set::SetArgs>),
    /// Delete a limit that has none below it, and commit. Its members stay online.
    ///
    /// Example: bngctl limit delete sector1
    #[command(visible_alias = "remove")]
    Delete {
        /// Name of the limit.
        name: String,
    },
}

pub(crate) async fn run(global: &Global, command: LimitCommand) -> Result<(), CliError> {
    let client = global.client()?;
    let json = global.json;
    let remarks = match command {
        LimitCommand::List => {
            let answer = client.limits().await?;
            output::answer(json, &answer, |list| table(&list.limits, 0))?;
            list_remarks(&answer.data)
        }
        LimitCommand::Show { name } => {
            let answer = client.limit(&name).await?;
            output::answer(json, &answer, show)?;
            answer.data.unreachable.iter().map(|node| unreachable(node)).collect()
        }
        LimitCommand::Members { name } => return members(json, &client, &name).await,
        LimitCommand::Set(args) => return set::run(json, &client, *args).await,
        LimitCommand::Delete { name } => {
            if let Some(child) = client.limit(&name).await?.data.children.first() {
                return Err(CliError::Refused(format!(
                    "{name} has limits below it, such as {}; delete them first, or give them another --parent",
                    child.name
                )));
            }
            let values = vec![(path(&["limits", &name]), Value::Null)];
            let answer = config::commit_values(&client, values, format!("limit {name} deleted"));
            return output::answer(json, &answer.await?, config::committed);
        }
    };
    if !json {
        for remark in remarks {
            output::notice(remark);
        }
    }
    Ok(())
}

fn unreachable(node: &str) -> String {
    format!("warning: {node} does not respond, so its traffic is missing")
}

fn list_remarks(list: &LimitList) -> Vec<String> {
    let own = list.limits.iter().flat_map(|limit| {
        limit.warnings.iter().map(move |warning| format!("warning: {}: {warning}", limit.name))
    });
    let unknown = list.unknown.iter().map(|one| {
        format!(
            "warning: RADIUS names the unknown limit {:?}; sessions: {}",
            one.name, one.sessions
        )
    });
    own.chain(unknown).chain(list.unreachable.iter().map(|node| unreachable(node))).collect()
}

fn share(traffic: &LimitTraffic) -> String {
    let unit = if output::is_csv() { "" } else { "%" };
    format!("{}{unit}", traffic.share_percent())
}

/// Formats limits, indented by their depth below `top`. CSV has their parents instead.
fn table(limits: &[LimitStatus], top: usize) -> String {
    let is_csv = output::is_csv();
    let has_descriptions = limits.iter().any(|limit| !limit.description.is_empty());
    let mut titles = vec!["LIMIT"];
    if is_csv {
        titles.push("PARENT");
    }
    titles.push("MEMBERS");
    titles.extend(["DOWN", "DOWN NOW", "DOWN SHARE", "DOWN FULL"]);
    titles.extend(["UP", "UP NOW", "UP SHARE", "UP FULL"]);
    if has_descriptions {
        titles.push("DESCRIPTION");
    }
    let mut table = output::table(&titles);
    // These say whether a limit is congested, so descriptions must not displace them.
    table.request(&["DOWN", "DOWN NOW", "DOWN FULL"]);
    for limit in limits {
        let indent = if is_csv { 0 } else { limit.depth.saturating_sub(top) };
        let mut row = vec![format!("{}{}", "  ".repeat(indent), limit.name)];
        if is_csv {
            row.push(or_dash(limit.parent.as_ref()));
        }
        row.push(limit.members.to_string());
        for one in [&limit.down, &limit.up] {
            let load = measured_rate(one.load_bps);
            let full = hours(one.congested_s);
            row.extend([rate(one.rate_bps), load, share(one), full]);
        }
        if has_descriptions {
            row.push(limit.description.clone());
        }
        table.add_row(row);
    }
    output::rows(&table)
}

/// Formats one figure of a limit for both directions.
fn down_and_up(limit: &LimitStatus, figure: fn(&LimitTraffic) -> String) -> String {
    format!("{} down, {} up", figure(&limit.down), figure(&limit.up))
}

fn show(LimitDetail { limit, children, days, .. }: &LimitDetail) -> String {
    let full_days = format!("full in {CONGESTION_DAYS} days");
    let nodes = if limit.nodes.is_empty() { "-".to_owned() } else { limit.nodes.join(", ") };
    let mut rows = vec![("name", limit.name.clone())];
    if !limit.description.is_empty() {
        rows.push(("description", output::plain(&limit.description)));
    }
    rows.extend([
        ("parent", or_dash(limit.parent.as_ref())),
        ("members", limit.members.to_string()),
        ("active on", nodes),
        ("rate", down_and_up(limit, |one| rate(one.rate_bps))),
        ("load", down_and_up(limit, |one| measured_rate(one.load_bps))),
        ("share", down_and_up(limit, share)),
        ("subscribed", down_and_up(limit, |one| amount(one.subscribed_bps))),
        ("guaranteed", down_and_up(limit, |one| amount(one.guaranteed_bps))),
        ("forwarded", down_and_up(limit, |one| bytes(one.bytes))),
        ("dropped packets", down_and_up(limit, |one| one.dropped_packets.to_string())),
        ("full today", down_and_up(limit, |one| hours(one.congested_today_s))),
        (full_days.as_str(), down_and_up(limit, |one| hours(one.congested_s))),
    ]);
    let congested = days.iter().filter(|day| day.down_congested_s + day.up_congested_s > 0);
    rows.extend(congested.map(|day| {
        let [down, up] = [day.down_congested_s, day.up_congested_s].map(hours);
        ("full on", format!("{}: {down} down, {up} up", day.date))
    }));
    rows.extend(limit.warnings.iter().map(|warning| ("warning", warning.clone())));
    let below = if children.is_empty() { String::new() } else { table(children, limit.depth + 1) };
    format!("{}\n\n{below}", output::pairs(&rows))
}

fn member_table(members: &[LimitMember], after: Option<SessionId>) -> String {
    let mut table = output::table(&[
        "ID",
        "USER",
        "ADDRESS",
        "LIMIT",
        "MEMBER BY",
        "DOWN",
        "UP",
        "GUARANTEED DOWN",
        "GUARANTEED UP",
        "DOWN NOW",
        "UP NOW",
    ]);
    table.continued(after.is_some());
    for member @ LimitMember { session, .. } in members {
        table.add_row([
            session.id.to_string(),
            session.username.clone(),
            session.ip_address.to_string(),
            member.limit.clone(),
            member.matched_by.text().to_owned(),
            rate(session.rate_down),
            rate(session.rate_up),
            amount(member.guaranteed_down_bps),
            amount(member.guaranteed_up_bps),
            measured_rate(session.bps_out),
            measured_rate(session.bps_in),
        ]);
    }
    output::rows(&table)
}

async fn members(json: bool, client: &Client, name: &str) -> Result<(), CliError> {
    let mut query = LimitMemberQuery { limit: Some(PAGE), after: None };
    loop {
        let answer = client.limit_members(name, &query).await?;
        output::answer(json, &answer, |page| member_table(&page.members, query.after))?;
        // `None` sorts first, so this stops after the last page, and also if the cursor does not advance.
        if answer.data.next <= query.after {
            return Ok(());
        }
        query.after = answer.data.next;
    }
}
