//! `bngctl events`: follows the subscriber event stream.

use crate::error::CliError;
use crate::format::bytes;
use crate::global::Global;
use crate::output;
use crate::session::{Service, parse_id};
use api::model::SessionId;
use api::types::TypeFilter;
use api::types::event::{EventId, EventQuery, StreamItem, SubscriberEvent};
use clap::{Args, Subcommand};

#[derive(Subcommand)]
pub(crate) enum EventsCommand {
    /// Print session events as they occur, until interrupted.
    ///
    /// If the connected node fails, the stream resumes on another node without losing or
    /// repeating events.
    ///
    /// Examples:
    ///   bngctl events follow
    ///   bngctl events follow --event session.down --group south
    ///   bngctl events follow --user alice@example.net --json | jq .data.ip_address
    #[command(verbatim_doc_comment)]
    Follow(FollowArgs),
}

#[derive(Args)]
pub(crate) struct FollowArgs {
    /// Only these event types: session.up, session.changed, session.down. Repeatable or comma-separated.
    #[arg(long = "event", value_name = "EVENT", value_delimiter = ',')]
    events: Vec<api::types::event::EventKind>,
    /// Only sessions of this type.
    #[arg(long = "type", value_name = "TYPE")]
    service: Option<Service>,
    /// Only sessions of this user.
    #[arg(long)]
    user: Option<String>,
    /// Only sessions of this redundancy group.
    #[arg(long)]
    group: Option<String>,
    /// Only this session.
    #[arg(long, value_name = "ID", value_parser = parse_id)]
    session: Option<SessionId>,
    /// Start after this event ID instead of now.
    #[arg(long, value_name = "ID")]
    after: Option<EventId>,
    /// Exit after this many events.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
}

pub(crate) async fn run(global: &Global, command: EventsCommand) -> Result<(), CliError> {
    let EventsCommand::Follow(args) = command;
    let kinds: Vec<_> = args.events.iter().map(|kind| kind.label()).collect();
    let query = EventQuery {
        events: if kinds.is_empty() { None } else { Some(kinds.join(",")) },
        service: args.service.map(TypeFilter::from),
        username: args.user,
        group: args.group,
        session: args.session,
        last_event_id: args.after,
    };
    let mut follower = global.client()?.follow_events(query);
    let mut left = args.count;
    while left != Some(0) {
        match follower.next().await? {
            StreamItem::Event(event) => {
                if global.json {
                    output::line(serde_json::json!(event))?;
                } else {
                    output::line(output::plain(&text(&event)))?;
                }
                left = left.map(|n| n - 1);
            }
            StreamItem::Position(_) => {}
            StreamItem::Resync(resync) => output::notice(format!("bngctl: {}", resync.message)),
        }
    }
    Ok(())
}

fn text(event: &SubscriberEvent) -> String {
    let data = &event.data;
    let reason = data.reason.as_deref().map_or_default(|why| format!("  {why}"));
    let traffic = match (data.bytes_out, data.bytes_in) {
        (Some(received), Some(sent)) => {
            format!("  received {}, sent {}", bytes(received), bytes(sent))
        }
        _ => String::new(),
    };
    format!(
        "{}  {:<15}  {}  {}  {}  {}  {}  {}{reason}{traffic}",
        event.timestamp,
        event.event.label(),
        data.id,
        data.session_type,
        data.username,
        data.ip_address,
        data.interface,
        data.group,
    )
}
