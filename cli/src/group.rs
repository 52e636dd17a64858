//! `bngctl group`: status, takeover history, planned failover and holds of redundancy groups.

pub(crate) mod address;

use crate::error::CliError;
use crate::format::{or_dash, time, yes_no};
use crate::global::Global;
use crate::output;
use api::model::Fence;
use api::types::past::{PastQuery, Takeover, TakeoverQuery};
use api::types::{ExtendHoldRequest, FailoverRequest, FailoverResponse, GroupStatus};
use clap::Subcommand;
use client::Client;
use std::time::Duration;

/// Polling interval while waiting for the new active node.
const POLL: Duration = Duration::from_millis(200);

#[derive(Subcommand)]
pub(crate) enum GroupCommand {
    /// List the redundancy groups with their active and standby nodes.
    ///
    /// Example: bngctl group list
    List,
    /// Change a group's core address, and commit.
    ///
    /// CGNAT and RADIUS follow if they use that address. Sessions stay up, but connections through CGNAT on it end.
    ///
    /// Example: bngctl group set-address main 192.0.2.1
    SetAddress {
        /// Group name.
        group: String,
        /// The new address; with a prefix length if it is in another network.
        address: String,
    },
    /// Show a group and each node's eligibility to take over.
    ///
    /// The line `owner` names the active node, as in the API.
    ///
    /// Example: bngctl group show south
    Show {
        /// Group name.
        group: String,
    },
    /// List planned failovers and takeovers from failed nodes, newest first.
    ///
    /// OUTAGE is the time during which no node could forward. MAX OUTAGE is measured from the last message of the
    /// previous active node; it is the better figure if that node's whole host failed.
    ///
    /// Example: bngctl group takeovers south
    Takeovers {
        /// Only this group.
        #[arg(value_name = "GROUP")]
        group: Option<String>,
        /// Maximum number of entries, 1 to 1000.
        #[arg(long, default_value_t = 20,
            value_parser = clap::value_parser!(u32).range(1..=i64::from(PastQuery::LIMIT_MAX)))]
        limit: u32,
    },
    /// Fail a group over to another node (planned switchover).
    ///
    /// Examples:
    ///   bngctl group failover south
    ///   bngctl group failover south --to bng2 --wait
    #[command(verbatim_doc_comment)]
    Failover {
        /// Group name.
        group: String,
        /// Node to make active; default: the best eligible node.
        #[arg(long, value_name = "NODE")]
        to: Option<String>,
        /// Wait until the new active node forwards, for at most --timeout seconds.
        #[arg(long)]
        wait: bool,
        /// Move even to a node that fails its health checks or serves fewer subscribers.
        #[arg(long)]
        force: bool,
    },
    /// Extend or end the hold that lets an active node forward without a quorum.
    #[command(subcommand)]
    Hold(HoldCommand),
}

#[derive(Subcommand)]
pub(crate) enum HoldCommand {
    /// Forward without a quorum, or go on doing so for longer.
    ///
    /// If the active node does not respond, a standby forwards. Use this only if you know that the members that do not
    /// respond are down. If they are running but cut off, two nodes forward for the same subscribers.
    ///
    /// Example: bngctl group hold extend south --minutes 120
    Extend {
        /// Group name.
        group: String,
        /// How long to go on forwarding, from now; 1 to 1440.
        #[arg(long, default_value_t = 60,
            value_parser = clap::value_parser!(u32).range(1..=i64::from(ExtendHoldRequest::DURATION_MAX_S / 60)))]
        minutes: u32,
    },
    /// Let another node take over from a failed node without waiting for its hold to expire.
    ///
    /// Use this only if you know that the active node is down. If it is running but cut off, it goes on forwarding, and
    /// two nodes forward for the same subscribers. After `hold extend`, this ends the extension instead: the node stops
    /// forwarding.
    ///
    /// Example: bngctl group hold end south
    End {
        /// Group name.
        group: String,
    },
}

pub(crate) async fn run(global: &Global, command: GroupCommand) -> Result<(), CliError> {
    let client = global.client()?;
    match command {
        GroupCommand::List => {
            let answer = client.groups().await?;
            output::answer(global.json, &answer, |list| group_table(&list.groups))
        }
        GroupCommand::SetAddress { group, address } => output::answer(
            global.json,
            &address::set(&client, &group, &address).await?,
            crate::config::committed,
        ),
        GroupCommand::Show { group } => {
            let answer = client.group(&group).await?;
            output::answer(global.json, &answer, show)
        }
        GroupCommand::Takeovers { group, limit } => {
            let answer = client.takeovers(&TakeoverQuery { group, limit: Some(limit) }).await?;
            output::answer(global.json, &answer, |list| takeovers(&list.takeovers))
        }
        GroupCommand::Hold(HoldCommand::Extend { group, minutes }) => {
            let request = ExtendHoldRequest { duration_s: minutes * 60 };
            let answer = client.extend_hold(&group, request).await?;
            output::answer(global.json, &answer, |_| {
                format!("the hold on {group} now lasts {minutes} min")
            })
        }
        GroupCommand::Hold(HoldCommand::End { group }) => {
            let answer = client.end_hold(&group).await?;
            output::answer(global.json, &answer, |_| {
                format!("the hold on {group} has ended; with a quorum, another node can take over")
            })
        }
        GroupCommand::Failover { group, to, wait, force } => {
            let answer = client.failover(&group, &FailoverRequest { to, force }).await?;
            if wait {
                wait_open(&client, &answer.data, Duration::from_secs(global.timeout)).await?;
            }
            output::answer(global.json, &answer, |done| {
                let FailoverResponse { group, from, to, epoch, took_ms } = done;
                let from = from.as_ref().map_or_default(|from| format!("from {from} "));
                format!("group {group} moved {from}to {to} at epoch {epoch} in {took_ms} ms")
            })
        }
    }
}

/// Waits until the new active node's fence is open.
async fn wait_open(
    client: &Client,
    done: &FailoverResponse,
    limit: Duration,
) -> Result<(), CliError> {
    let poll = async {
        loop {
            let now = client.group(&done.group).await?.data;
            if now.epoch > done.epoch {
                let owner = or_dash(now.owner);
                let text = format!("group {} has since moved to {owner}", done.group);
                return Err(CliError::NotYet(text));
            }
            let has_moved = now.epoch == done.epoch && now.owner.as_ref() == Some(&done.to);
            if has_moved && now.fence == Some(Fence::Open) {
                return Ok(());
            }
            tokio::time::sleep(POLL).await;
        }
    };
    match tokio::time::timeout(limit, poll).await {
        Ok(result) => result,
        Err(_) => {
            let FailoverResponse { group, to, .. } = done;
            let s = limit.as_secs();
            Err(CliError::NotYet(format!(
                "{to} is active for group {group} but not forwarding after {s} s"
            )))
        }
    }
}

fn takeovers(takeovers: &[Takeover]) -> String {
    let mut table = output::table(&[
        "WHEN",
        "GROUP",
        "FROM",
        "TO",
        "EPOCH",
        "PLANNED",
        "REASON",
        "OUTAGE",
        "MAX OUTAGE",
    ])
    .csv_title("REASON", "WHY")
    .csv_title("OUTAGE", "NO FENCE")
    .csv_title("MAX OUTAGE", "UNHEARD");
    for t in takeovers {
        table.add_row([
            time(t.at),
            t.group.clone(),
            or_dash(t.from.as_ref()),
            t.to.clone(),
            t.epoch.to_string(),
            yes_no(t.planned).to_owned(),
            or_dash(t.reason.as_ref()),
            milliseconds(t.no_fence_ms),
            milliseconds(t.unheard_ms),
        ]);
    }
    output::rows(&table)
}

fn milliseconds(ms: Option<u64>) -> String {
    or_dash(ms.map(|ms| format!("{ms} ms")))
}

fn fence(fence: Option<Fence>) -> &'static str {
    match fence {
        Some(Fence::Open) => "open",
        Some(Fence::Shut) => "shut",
        None => "-",
    }
}

/// Formats one row per group; also used by `cluster status` and `top`.
pub(crate) fn group_table(groups: &[GroupStatus]) -> String {
    let mut titles = vec![
        "GROUP",
        "VRID",
        "VIRTUAL MAC",
        "ACTIVE",
        "EPOCH",
        "FENCE",
        "PPPOE",
        "DHCP",
        "STANDBY",
    ];
    // The optional L2TP column comes last, so that the other columns keep their positions.
    let has_l2tp = groups.iter().any(|g| g.sessions.l2tp > 0);
    if has_l2tp {
        titles.push("L2TP");
    }
    let mut table = output::table(&titles).csv_title("ACTIVE", "OWNER");
    for g in groups {
        let standby: Vec<_> = (g.nodes.iter())
            .filter(|n| n.eligible && g.owner.as_ref() != Some(&n.name))
            .map(|n| n.name.as_str())
            .collect();
        let standby = if standby.is_empty() { "none".to_owned() } else { standby.join(",") };
        let mut cells = vec![
            g.name.clone(),
            g.vrid.to_string(),
            g.virtual_mac.to_string(),
            or_dash(g.owner.as_ref()),
            g.epoch.to_string(),
            fence(g.fence).to_owned(),
            g.sessions.pppoe.to_string(),
            g.sessions.dhcp.to_string(),
            standby,
        ];
        if has_l2tp {
            cells.push(g.sessions.l2tp.to_string());
        }
        table.add_row(cells);
    }
    let mut text = output::rows(&table);
    if output::is_csv() {
        return text;
    }
    for g in groups {
        text += &quorum_notice(g);
        for address in &g.strangers {
            text += &format!(
                "\n{address} also uses VRID {} of {}: this conflict drops subscriber traffic",
                g.vrid, g.name
            );
        }
    }
    text
}

/// Returns the lines about a group's hold or missing quorum, each after a line break.
fn quorum_notice(g: &GroupStatus) -> String {
    let mut text = String::new();
    if let Some(since) = g.no_quorum_since {
        text += &format!("\n{} is forwarding without a quorum since {}.", g.name, time(since));
    }
    if let Some(notice) = g.quorum_notice() {
        text += &format!("\n{notice}");
    }
    text
}

fn show(g: &GroupStatus) -> String {
    let l2tp =
        if g.sessions.l2tp > 0 { format!(", {} L2TP", g.sessions.l2tp) } else { String::new() };
    let head = output::pairs(&[
        ("group", g.name.clone()),
        ("vrid", g.vrid.to_string()),
        ("virtual mac", g.virtual_mac.to_string()),
        ("owner", or_dash(g.owner.as_ref())),
        ("epoch", g.epoch.to_string()),
        ("fence", fence(g.fence).to_owned()),
        ("revision", g.revision.to_string()),
        ("sessions", format!("{} PPPoE, {} DHCP{l2tp}", g.sessions.pppoe, g.sessions.dhcp)),
    ]);
    let mut table = output::table(&["NODE", "PROGRAMMED", "ELIGIBLE", "FENCE", "REASON"])
        .csv_title("REASON", "WHY NOT");
    for n in &g.nodes {
        table.add_row([
            n.name.clone(),
            or_dash(n.programmed_revision),
            yes_no(n.eligible).to_owned(),
            fence(n.fence).to_owned(),
            or_dash(n.reason.as_ref().or(n.shortfall.as_ref())),
        ]);
    }
    format!("{head}\n\n{}{}", output::rows(&table), quorum_notice(g))
}
