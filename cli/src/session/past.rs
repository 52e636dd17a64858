//! Session history: ended sessions, line quality and access outages.

use crate::error::CliError;
use crate::format::{bytes, hours, measured_rate, or_dash, parse_time, time};
use crate::global::Global;
use crate::output;
use api::ReadLevel;
use api::types::past::{Disturbance, DisturbanceQuery, LineStep, PastQuery, PastSession};
use clap::Args;
use client::Client;

#[derive(Args)]
pub(crate) struct PastArgs {
    /// Only this customer: the accounting username, or the MAC address of a DHCP client.
    #[arg(value_name = "USER")]
    username: Option<String>,
    /// Only sessions that ended since this time, such as `2026-12-24 18:00 Europe/Berlin`. Default without a customer:
    /// the last hour.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<u64>,
    /// Maximum number of entries, 1 to 1000.
    #[arg(long, default_value_t = 50,
        value_parser = clap::value_parser!(u32).range(1..=i64::from(PastQuery::LIMIT_MAX)))]
    limit: u32,
    /// Start after this cursor, as printed below the previous page.
    #[arg(long, value_name = "PLACE")]
    after: Option<String>,
}

#[derive(Args)]
pub(crate) struct DisturbanceArgs {
    /// Only outages since this time; default: the last hour.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub(super) since: Option<u64>,
}

pub(super) async fn past(global: &Global, args: PastArgs) -> Result<(), CliError> {
    let PastArgs { username, since, limit, after } = args;
    let query = PastQuery { username, since, limit: Some(limit), after };
    let answer = global.client()?.past_sessions(&query, ReadLevel::default()).await?;
    output::answer(global.json, &answer, |list| table(&list.sessions))?;
    output::more(answer.data.next);
    Ok(())
}

pub(super) async fn disturbances(global: &Global, since: Option<u64>) -> Result<(), CliError> {
    let answer =
        global.client()?.disturbances(&DisturbanceQuery { since }, ReadLevel::default()).await?;
    output::answer(global.json, &answer, |list| outage_table(&list.disturbances))
}

pub(super) async fn line(global: &Global, username: &str) -> Result<(), CliError> {
    let answer = global.client()?.line(username, ReadLevel::default()).await?;
    output::answer(global.json, &answer, |history| steps(&history.steps))
}

/// Says since when and why a customer is offline. Returns `None` if the customer has no ended session.
pub(super) async fn why_offline(
    client: &Client,
    username: &str,
    level: ReadLevel,
) -> Option<String> {
    let query =
        PastQuery { username: Some(username.to_owned()), limit: Some(1), ..PastQuery::default() };
    let last = client.past_sessions(&query, level).await.ok()?.data.sessions.pop()?;
    let outages = client.disturbances(&DisturbanceQuery { since: None }, level).await;
    let outages = outages.map(|answer| answer.data.disturbances).unwrap_or_default();
    Some(describe_end(&last, &outages))
}

fn describe_end(last: &PastSession, outages: &[Disturbance]) -> String {
    let cause = match outages.iter().find(|outage| outage.includes(last)) {
        Some(Disturbance { lost, interface, back, .. }) => {
            format!("{lost} subscribers dropped on {interface}, and {back} are back")
        }
        None => last.reason.clone(),
    };
    format!("{} has been offline since {}: {cause}", last.username, time(last.ended_at))
}

/// Returns the cells that the steps of lines and places have in common.
pub(super) fn step_cells(step: &LineStep) -> Vec<String> {
    vec![
        time(step.at),
        measured_rate(step.bps_out),
        measured_rate(step.bps_in),
        milliseconds(step.echo_ms),
        or_dash(step.echoes_lost_percent.map(|percent| format!("{percent} %"))),
    ]
}

pub(super) fn milliseconds(ms: Option<impl std::fmt::Display>) -> String {
    or_dash(ms.map(|ms| format!("{ms} ms")))
}

fn steps(steps: &[LineStep]) -> String {
    let titles = ["FROM", "DOWN", "UP", "ECHO RTT", "ECHOES LOST"];
    let mut table =
        output::table(&titles).csv_title("ECHO RTT", "ECHO").with_extra(&["LOWEST", "HIGHEST"]);
    for step in steps {
        let mut cells = step_cells(step);
        cells.push(milliseconds(step.echo_lowest_ms));
        cells.push(milliseconds(step.echo_highest_ms));
        table.add_row(cells);
    }
    output::rows(&table)
}

fn table(sessions: &[PastSession]) -> String {
    let mut table = output::table(&[
        "ENDED",
        "REASON",
        "USER",
        "SINCE",
        "DURATION",
        "RECEIVED",
        "SENT",
        "ADDRESS",
        "MAC",
        "INTERFACE",
        "CIRCUIT",
    ])
    .csv_title("REASON", "WHY")
    .csv_title("DURATION", "LASTED");
    // A flapping line shows as a list of short sessions.
    table.request(&["DURATION"]);
    for s in sessions {
        table.add_row([
            time(s.ended_at),
            s.reason.clone(),
            s.username.clone(),
            time(s.started_at),
            hours(s.ended_at.saturating_sub(s.started_at)),
            or_dash(s.bytes_out.map(bytes)),
            or_dash(s.bytes_in.map(bytes)),
            s.ip_address.to_string(),
            s.mac_address.to_string(),
            s.interface.clone(),
            or_dash(s.circuit_id.as_ref()),
        ]);
    }
    output::rows(&table)
}

fn outage_table(disturbances: &[Disturbance]) -> String {
    let mut table = output::table(&["SINCE", "INTERFACE", "LOST", "WITHIN", "RECONNECTED"])
        .csv_title("RECONNECTED", "BACK");
    for d in disturbances {
        table.add_row([
            time(d.started_at),
            d.interface.clone(),
            d.lost.to_string(),
            format!("{} s", d.seconds),
            d.back.to_string(),
        ]);
    }
    output::rows(&table)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn an_ended_session_is_explained_by_its_own_outage_only() {
        let last = json!({
            "id": 1, "username": "alice", "started_at": 10, "ended_at": 110, "reason": "lost_carrier",
            "ip_address": "100.64.0.2", "mac_address": "02:00:00:00:00:01", "interface": "port1.100",
        });
        let last = from_value(last).unwrap();
        let describe = |interface: &str| {
            let outage = json!({ "interface": interface, "started_at": 100, "seconds": 20, "lost": 40, "back": 3 });
            describe_end(&last, &[from_value(outage).unwrap()])
        };
        assert!(
            describe("port1.100")
                .ends_with(": 40 subscribers dropped on port1.100, and 3 are back")
        );
        assert!(describe("port1.10").ends_with(": lost_carrier"));
    }
}
