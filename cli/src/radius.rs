//! `bngctl radius`: servers, batch users and accounting records.

mod map;
mod rehearse;
mod server;

use crate::error::CliError;
use crate::format::{or_dash, time, yes_no};
use crate::global::Global;
use crate::session::troubleshooting::event_line;
use crate::{login, output};
use api::model::Secret;
use api::types::config::OperatorLoginConfig;
use api::types::radius::{
    AccountingRecord, PostAuthEntry, PostAuthQuery, RadiusBatchInfo, RadiusSessionQuery,
    RadiusStatus, RadiusUserInfo, RadiusUserQuery, RadiusUserUpdate,
};
use api::types::trace::{RadiusTestOutcome, RadiusTestRequest};
use clap::{Args, Subcommand};
use std::time::Duration;

#[derive(Subcommand)]
pub(crate) enum RadiusCommand {
    /// Show the status of the RADIUS servers and of the accounting queue.
    ///
    /// Example: bngctl radius status
    #[command(alias = "list")]
    Status,
    /// Add a server for authentication, accounting and CoA, and commit.
    ///
    /// The shared secret is prompted for, or read as the first line of standard input.
    ///
    /// Examples:
    ///   bngctl radius add 192.0.2.10
    ///   bngctl radius add 192.0.2.11:1645 --name standby < secret.txt
    #[command(verbatim_doc_comment)]
    Add(server::AddArgs),
    /// Remove a server from authentication, accounting and CoA, and commit.
    ///
    /// With the last server, the login mode returns to `local`.
    ///
    /// Example: bngctl radius remove-server 192.0.2.10
    #[command(alias = "delete-server")]
    RemoveServer {
        /// The server's name or its address, with the port if several servers have that address.
        server: String,
    },
    /// Say what a value means that RADIUS sends and Tandem cannot honour, and commit.
    ///
    /// It applies to running sessions at once. If the candidate has changes, it is added to those instead.
    ///
    /// Examples:
    ///   bngctl radius map Reject_1 walled-garden
    ///   bngctl radius map default ignore
    #[command(verbatim_doc_comment)]
    Map(map::MapArgs),
    /// Test a login at a RADIUS server, and show the packets. Fails unless the server accepts it.
    ///
    /// The password is prompted for, or read as the first line of standard input.
    ///
    /// Example: bngctl radius test alice@example.net --server billing
    Test {
        /// Username.
        username: String,
        /// The server's name in the configuration; default: the first.
        #[arg(long, value_name = "NAME")]
        server: Option<String>,
        /// Test an operator's login at a server of `operator_login`, and show its role.
        #[arg(long)]
        operator: bool,
    },
    /// Show what the replies in a capture of another gateway's RADIUS traffic would give under the candidate.
    ///
    /// Fails if anything would be ignored or refused. The capture's passwords stay on this machine.
    ///
    /// Example: bngctl radius rehearse radius.pcap
    Rehearse(rehearse::RehearseArgs),
    /// List the users created in batches.
    ///
    /// Example: bngctl radius users --limit 100
    Users {
        #[command(flatten)]
        page: Page,
        /// Start after this username.
        #[arg(long, value_name = "NAME")]
        after: Option<String>,
    },
    /// Enable a user.
    ///
    /// Example: bngctl radius enable wifi1
    Enable {
        /// Username.
        username: String,
    },
    /// Disable a user; an active session is not disconnected.
    ///
    /// Example: bngctl radius disable wifi1
    Disable {
        /// Username.
        username: String,
    },
    /// Remove a user. For a server, see `remove-server`.
    ///
    /// Example: bngctl radius remove wifi1
    #[command(alias = "delete")]
    Remove {
        /// Username.
        username: String,
    },
    /// List the user batches.
    ///
    /// Example: bngctl radius batches
    Batches,
    /// Remove a batch with its users.
    ///
    /// Example: bngctl radius remove-batch guests
    RemoveBatch {
        /// Batch name.
        name: String,
    },
    /// List the sessions that RADIUS servers have reported, newest first.
    ///
    /// Example: bngctl radius accounting --user ann --open
    Accounting {
        #[command(flatten)]
        page: Page,
        /// Page number, from 1.
        #[arg(long, default_value_t = 1)]
        page_number: u32,
        /// Only this user.
        #[arg(long, value_name = "NAME")]
        user: Option<String>,
        /// Only open sessions.
        #[arg(long)]
        open: bool,
    },
    /// List the authentication results that RADIUS servers have reported, newest first.
    ///
    /// Example: bngctl radius post-auth --limit 20
    PostAuth {
        #[command(flatten)]
        page: Page,
        /// Show only entries older than this one.
        #[arg(long, value_name = "ID")]
        before: Option<String>,
    },
}

#[derive(Args)]
pub(crate) struct Page {
    /// Maximum number of entries, 1 to 1000.
    #[arg(long, default_value_t = 50,
        value_parser = clap::value_parser!(u32).range(1..=i64::from(RadiusUserQuery::LIMIT_MAX)))]
    limit: u32,
}

pub(crate) async fn run(global: &Global, command: RadiusCommand) -> Result<(), CliError> {
    let client = global.client()?;
    match command {
        RadiusCommand::Status => {
            let answer = client.radius_status().await?;
            output::answer(global.json, &answer, status_text)
        }
        RadiusCommand::Add(args) => server::add(global.json, &client, args).await,
        RadiusCommand::RemoveServer { server } => {
            server::remove(global.json, &client, &server).await
        }
        RadiusCommand::Map(args) => map::run(global.json, &client, args).await,
        RadiusCommand::Test { username, server, operator } => {
            test(global, &client, username, server, operator).await
        }
        RadiusCommand::Rehearse(args) => rehearse::run(global.json, &client, args).await,
        RadiusCommand::Users { page, after } => {
            let query = RadiusUserQuery { limit: Some(page.limit), after };
            let answer = client.radius_users(&query).await?;
            output::answer(global.json, &answer, |list| user_table(&list.users))?;
            more(global, "--after", answer.data.next);
            Ok(())
        }
        RadiusCommand::Enable { username } => activate(global, &username, true).await,
        RadiusCommand::Disable { username } => activate(global, &username, false).await,
        RadiusCommand::Remove { username } => {
            let removed = client.remove_radius_user(&username).await;
            // `radius add` adds a server, so people expect `radius remove` to undo it.
            if removed.as_ref().is_err_and(|error| error.code() == Some("not_found")) {
                output::notice(
                    "This command removes a user. For a server, use `bngctl radius remove-server`.",
                );
            }
            let answer = removed?;
            output::answer(global.json, &answer, |done| format!("{} removed", done.name))
        }
        RadiusCommand::Batches => {
            let answer = client.radius_batches().await?;
            output::answer(global.json, &answer, |list| batch_table(&list.batches))
        }
        RadiusCommand::RemoveBatch { name } => {
            let answer = client.remove_radius_batch(&name).await?;
            output::answer(global.json, &answer, |done| format!("{} removed", done.name))
        }
        RadiusCommand::Accounting { page, page_number, user, open } => {
            let query = RadiusSessionQuery {
                username: user,
                is_open: if open { Some(true) } else { None },
                page: Some(page_number),
                limit: Some(page.limit),
            };
            let answer = client.radius_sessions(&query).await?;
            output::answer(global.json, &answer, |list| session_table(&list.sessions))?;
            let listed = u64::from(page_number) * u64::from(page.limit);
            if u64::try_from(answer.data.total).is_ok_and(|total| total > listed) {
                more(global, "--page-number", Some((page_number + 1).to_string()));
            }
            Ok(())
        }
        RadiusCommand::PostAuth { page, before } => {
            let query = PostAuthQuery { limit: Some(page.limit), before };
            let answer = client.radius_post_auth(&query).await?;
            output::answer(global.json, &answer, |list| outcome_table(&list.outcomes))?;
            more(global, "--before", answer.data.next);
            Ok(())
        }
    }
}

fn more(global: &Global, flag: &str, next: Option<String>) {
    if !global.json
        && let Some(next) = next
    {
        output::notice(format!("there is more: {flag} {next}"));
    }
}

async fn activate(global: &Global, username: &str, is_active: bool) -> Result<(), CliError> {
    let request = RadiusUserUpdate { is_active };
    let answer = global.client()?.update_radius_user(username, &request).await?;
    output::answer(global.json, &answer, |done| {
        let what = if done.user.is_active { "is enabled" } else { "is disabled" };
        format!("{} {what}", done.user.username)
    })
}

fn status_text(status: &RadiusStatus) -> String {
    let mut table = output::table(&["NODE", "PURPOSE", "SERVER", "STATE"]);
    for node in &status.nodes {
        let Some(servers) = &node.servers else {
            table.add_row([node.node.as_str(), "-", "-", "the node does not respond"]);
            continue;
        };
        for server in servers {
            let state = if server.untested {
                "no answer yet"
            } else if server.up {
                "up"
            } else {
                "down"
            };
            table.add_row([node.node.as_str(), &server.purpose, &server.address, state]);
        }
    }
    let waiting = match status.oldest_at {
        None => "no accounting records queued".to_owned(),
        Some(at) => {
            format!("{} accounting records queued, the oldest since {}", status.waiting, time(at))
        }
    };
    let lost = match status.lost {
        0 => String::new(),
        lost => format!("\n{lost} accounting records were lost: the queue was full"),
    };
    format!("{}\n{waiting}{lost}", output::rows(&table))
}

fn user_table(users: &[RadiusUserInfo]) -> String {
    let mut table = output::table(&["USER", "ACTIVE", "LAST DAY", "BATCH", "EMAIL"]);
    for RadiusUserInfo { user, batch, expiration_date, .. } in users {
        table.add_row([
            user.username.clone(),
            yes_no(user.is_active).to_owned(),
            or_dash(expiration_date.as_ref()),
            batch.clone(),
            user.email.clone(),
        ]);
    }
    output::rows(&table)
}

fn batch_table(batches: &[RadiusBatchInfo]) -> String {
    let mut table =
        output::table(&["BATCH", "STRATEGY", "USERS", "LAST DAY", "CREATED", "COMPLETE"]);
    for batch in batches {
        table.add_row([
            batch.name.clone(),
            batch.strategy.clone(),
            batch.users.to_string(),
            or_dash(batch.expiration_date.as_ref()),
            time(batch.created_at),
            yes_no(batch.is_complete).to_owned(),
        ]);
    }
    output::rows(&table)
}

fn session_table(sessions: &[AccountingRecord]) -> String {
    let mut table = output::table(&[
        "SESSION", "USER", "ADDRESS", "NAS", "START", "STOP", "SECONDS", "IN", "OUT",
    ]);
    for session in sessions {
        table.add_row([
            session.unique_id.clone(),
            or_dash(session.attributes.username.as_ref()),
            or_dash(session.attributes.framed_ip_address.as_ref()),
            or_dash(session.attributes.nas_ip_address.as_ref()),
            or_dash(session.start_time.as_ref()),
            or_dash(session.stop_time.as_ref()),
            or_dash(session.usage.session_time),
            or_dash(session.usage.input_octets),
            or_dash(session.usage.output_octets),
        ]);
    }
    output::rows(&table)
}

fn outcome_table(outcomes: &[PostAuthEntry]) -> String {
    let mut table = output::table(&["WHEN", "USER", "OUTCOME", "CALLED", "CALLING"]);
    for PostAuthEntry { at, outcome, .. } in outcomes {
        table.add_row([
            time(*at),
            outcome.username.clone(),
            outcome.reply.clone(),
            or_dash(outcome.called_station_id.as_ref()),
            or_dash(outcome.calling_station_id.as_ref()),
        ]);
    }
    output::rows(&table)
}

async fn test(
    global: &Global,
    client: &client::Client,
    username: String,
    server: Option<String>,
    is_operator: bool,
) -> Result<(), CliError> {
    let password =
        Secret::new(login::read_secret("password", &format!("Password of {username}: "))?);
    let request = RadiusTestRequest { server, username, password };
    let answer = if is_operator {
        // The server may wait for a push approval, which `--timeout` does not count.
        let timeout = Duration::from_secs(global.timeout) + OperatorLoginConfig::LOGIN_TIME_MAX;
        client.with_timeout(timeout).test_operator_login(&request).await?
    } else {
        client.test_radius(&request).await?
    };
    output::answer(global.json, &answer, |test| {
        let lines = test.exchange.iter().map(event_line).chain(test.remarks.iter().cloned());
        lines.collect::<Vec<_>>().join("\n")
    })?;
    match answer.data.outcome {
        RadiusTestOutcome::Accepted => Ok(()),
        RadiusTestOutcome::Rejected | RadiusTestOutcome::NoResponse => {
            Err(CliError::Refused("the test login failed".to_owned()))
        }
    }
}
