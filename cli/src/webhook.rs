//! `bngctl webhook`: webhooks and dead letters.

use crate::error::CliError;
use crate::format::time;
use crate::global::Global;
use crate::output;
use api::types::event::EventKind;
use api::types::webhook::{DeadLetterList, DeadLetterQuery, WebhookList, WebhookRequest};
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum WebhookCommand {
    /// List the webhooks with their stream position and delivery status.
    ///
    /// Example: bngctl webhook list
    List,
    /// Add a webhook. Its signing secret is printed only once.
    ///
    /// Examples:
    ///   bngctl webhook add https://crm.example.net/tandem --event session.up,session.down
    #[command(verbatim_doc_comment)]
    Add {
        /// Target URL, http or https.
        #[arg(value_name = "URL")]
        target: String,
        /// Event types: session.up, session.changed, session.down. Repeatable or comma-separated.
        #[arg(long = "event", value_name = "EVENT", value_delimiter = ',', required = true)]
        events: Vec<EventKind>,
    },
    /// Remove a webhook.
    ///
    /// Example: bngctl webhook remove a1b2c3d4
    Remove {
        /// Webhook ID.
        id: String,
    },
    /// List abandoned deliveries (dead letters), newest first.
    ///
    /// Example: bngctl webhook dead-letters --limit 20
    DeadLetters {
        /// Maximum number of entries, 1 to 100.
        #[arg(long, default_value_t = DeadLetterQuery::LIMIT_DEFAULT,
            value_parser = clap::value_parser!(u32).range(1..=i64::from(DeadLetterQuery::LIMIT_MAX)))]
        limit: u32,
        /// Show only entries older than this one.
        #[arg(long, value_name = "ID")]
        before: Option<String>,
    },
    /// Delete a dead letter.
    ///
    /// Example: bngctl webhook dismiss 7-1
    Dismiss {
        /// Dead letter ID.
        id: String,
    },
}

pub(crate) async fn run(global: &Global, command: WebhookCommand) -> Result<(), CliError> {
    let client = global.client()?;
    match command {
        WebhookCommand::List => output::answer(global.json, &client.webhooks().await?, table),
        WebhookCommand::Add { target, events } => {
            let request = WebhookRequest { url: target, events, secret: None };
            let answer = client.webhook_add(&request).await?;
            output::answer(global.json, &answer, |created| {
                format!("webhook {}, secret {}", created.id, created.secret.expose())
            })
        }
        WebhookCommand::Remove { id } => {
            let answer = client.webhook_delete(&id).await?;
            output::answer(global.json, &answer, |done| format!("webhook {} is removed", done.id))
        }
        WebhookCommand::DeadLetters { limit, before } => {
            let query = DeadLetterQuery { limit: Some(limit), before };
            output::answer(global.json, &client.dead_letters(&query).await?, dead_letter_table)
        }
        WebhookCommand::Dismiss { id } => {
            let answer = client.dead_letter_delete(&id).await?;
            output::answer(global.json, &answer, |done| format!("dead letter {} deleted", done.id))
        }
    }
}

fn table(list: &WebhookList) -> String {
    let mut table =
        output::table(&["ID", "URL", "EVENTS", "CURSOR", "DEAD LETTERS", "FAILING SINCE", "ERROR"]);
    for hook in &list.webhooks {
        let events: Vec<_> = hook.events.iter().map(|e| e.label()).collect();
        let (since, error) = match &hook.failing {
            Some(failing) => (time(failing.since), failing.error.clone()),
            None => ("-".into(), "-".into()),
        };
        table.add_row([
            hook.id.clone(),
            hook.url.clone(),
            events.join(","),
            hook.cursor.to_string(),
            hook.dead_letters.to_string(),
            since,
            error,
        ]);
    }
    output::rows(&table)
}

fn dead_letter_table(list: &DeadLetterList) -> String {
    let mut table =
        output::table(&["ID", "WEBHOOK", "GIVEN UP", "TRIES", "EVENT", "SESSION", "ERROR"]);
    for letter in &list.dead_letters {
        let (event, session) = match &letter.event {
            Some(event) => (event.event.label().to_owned(), event.data.id.to_string()),
            None => ("-".into(), "-".into()),
        };
        table.add_row([
            letter.id.clone(),
            letter.webhook.clone(),
            time(letter.at),
            letter.attempts.to_string(),
            event,
            session,
            letter.error.clone(),
        ]);
    }
    let mut text = output::rows(&table);
    if let Some(next) = &list.next {
        text.push_str(&format!("\nmore: --before {next}"));
    }
    text
}
