//! Sessions that have ended, the last day of a line, and where many were lost.

use crate::error::CliError;
use crate::format::{hours, maybe, octets, pace, parse_time, time};
use crate::global::Global;
use crate::output;
use api::ReadLevel;
use api::types::past::{Disturbance, DisturbanceQuery, LineStep, PastQuery, PastSession};
use clap::Args;

#[derive(Args)]
pub(crate) struct PastArgs {
    /// Only of this customer: its name in accounting, or the MAC address of a DHCP client.
    #[arg(value_name = "USER")]
    username: Option<String>,
    /// Only those that ended since then, such as `2026-12-24 18:00 Europe/Berlin`; the last hour
    /// when neither this nor a customer is named.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<u64>,
    /// At most so many, 1 to 1000.
    #[arg(long, default_value_t = 50,
        value_parser = clap::value_parser!(u32).range(1..=i64::from(PastQuery::LIMIT_MAX)))]
    limit: u32,
    /// Only what is older than this place in the list.
    #[arg(long, value_name = "PLACE")]
    after: Option<String>,
}

#[derive(Args)]
pub(crate) struct DisturbanceArgs {
    /// Only those since then; the last hour when absent.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub(super) since: Option<u64>,
}

pub(super) async fn past(global: &Global, args: PastArgs) -> Result<(), CliError> {
    let PastArgs { username, since, limit, after } = args;
    let query = PastQuery { username, since, limit: Some(limit), after };
    let answer = global.client()?.past_sessions(&query).await?;
    output::answer(global.json, &answer, |list| table(&list.sessions))?;
    output::more(answer.data.next);
    Ok(())
}

pub(super) async fn disturbances(global: &Global, since: Option<u64>) -> Result<(), CliError> {
    let answer = global.client()?.disturbances(&DisturbanceQuery { since }).await?;
    output::answer(global.json, &answer, |list| places(&list.disturbances))
}

pub(super) async fn line(global: &Global, username: &str) -> Result<(), CliError> {
    let answer = global.client()?.line(username, ReadLevel::default()).await?;
    output::answer(global.json, &answer, |history| steps(&history.steps))
}

fn steps(steps: &[LineStep]) -> String {
    let mut table = output::table(&["FROM", "DOWN", "UP", "ECHO", "ECHOES LOST"]);
    for step in steps {
        table.add_row([
            time(step.at),
            pace(step.bps_out),
            pace(step.bps_in),
            maybe(step.echo_ms.map(|ms| format!("{ms} ms"))),
            maybe(step.echoes_lost_percent.map(|percent| format!("{percent} %"))),
        ]);
    }
    output::rows(&table)
}

fn table(sessions: &[PastSession]) -> String {
    let mut table = output::table(&[
        "ENDED",
        "WHY",
        "USER",
        "SINCE",
        "LASTED",
        "RECEIVED",
        "SENT",
        "ADDRESS",
        "MAC",
        "INTERFACE",
        "CIRCUIT",
    ]);
    for s in sessions {
        table.add_row([
            time(s.ended_at),
            s.reason.clone(),
            s.username.clone(),
            time(s.started_at),
            hours(s.ended_at.saturating_sub(s.started_at)),
            maybe(s.bytes_out.map(octets)),
            maybe(s.bytes_in.map(octets)),
            s.ip_address.to_string(),
            s.mac_address.to_string(),
            s.interface.clone(),
            maybe(s.circuit_id.as_ref()),
        ]);
    }
    output::rows(&table)
}

fn places(disturbances: &[Disturbance]) -> String {
    let mut table = output::table(&["SINCE", "INTERFACE", "LOST", "WITHIN", "BACK"]);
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
