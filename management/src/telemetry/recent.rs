//! The newest log lines, in memory, for those who cannot read the machine's journal.

use api::types::status::{LogLine, LogQuery};
use gateway::clock;
use std::collections::VecDeque;
use std::fmt::{Debug, Write as _};
use std::sync::{Mutex, PoisonError};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// The longest line, in octets.
const LINE_OCTETS_MAX: usize = 2048;

/// Lines of this process: logging is set up once for all of it.
static RECENT: Recent = Recent(Mutex::new((0, VecDeque::new())));

/// How many lines there were, and the newest of them.
struct Recent(Mutex<(u64, VecDeque<LogLine>)>);

impl Recent {
    fn add(&self, mut line: LogLine) {
        let mut lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (count, lines) = &mut *lines;
        *count += 1;
        line.id = *count;
        if lines.len() >= usize::try_from(LogQuery::LIMIT_MAX).unwrap_or(usize::MAX) {
            lines.pop_front();
        }
        lines.push_back(line);
    }

    fn newest(&self, limit: usize) -> Vec<LogLine> {
        let lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        lines.1.iter().rev().take(limit).cloned().collect()
    }
}

/// The newest lines, newest first.
pub fn recent(limit: usize) -> Vec<LogLine> {
    RECENT.newest(limit)
}

/// Remembers events.
pub(super) struct Remember;

impl<S: Subscriber> Layer<S> for Remember {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let line = line(event);
        // What has no name and warns of nothing is for developers.
        if *event.metadata().level() <= Level::WARN || !line.action.is_empty() {
            RECENT.add(line);
        }
    }
}

fn line(event: &Event<'_>) -> LogLine {
    let mut words = Words::default();
    event.record(&mut words);
    let mut details = words.message + &words.fields;
    if details.len() > LINE_OCTETS_MAX {
        details.truncate(details.floor_char_boundary(LINE_OCTETS_MAX));
    }
    LogLine {
        id: 0,
        timestamp: clock::wall().as_secs(),
        level: event.metadata().level().to_string().to_ascii_lowercase(),
        action: words.event,
        details,
        source: event.metadata().target().to_owned(),
    }
}

#[derive(Default)]
struct Words {
    event: String,
    message: String,
    fields: String,
}

impl Visit for Words {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "event" => value.clone_into(&mut self.event),
            "message" => value.clone_into(&mut self.message),
            _ => self.record_debug(field, &value),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        // Writing to a string does not fail.
        let _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing_subscriber::layer::SubscriberExt as _;

    #[test]
    fn a_line_has_its_event_its_words_and_its_fields_and_their_number_is_bounded() {
        let subscriber = tracing_subscriber::registry().with(Remember);
        tracing::subscriber::with_default(subscriber, || {
            for n in 0..1005 {
                tracing::warn!(event = "TANDEM-NODE-JOINED", n, name = %"south", "something {}", "odd");
            }
            tracing::warn!(long = "ä".repeat(5000), "long");
            tracing::info!("a matter of developers");
        });
        let lines = recent(usize::MAX);
        assert_eq!(lines.len(), 1000);
        assert!(lines[0].details.len() <= LINE_OCTETS_MAX);
        let LogLine { id, level, action, details, .. } = &lines[1];
        assert_eq!((*id, level.as_str(), action.as_str()), (1005, "warn", "TANDEM-NODE-JOINED"));
        assert_eq!(details, "something odd n=1004 name=south");
        assert_eq!(recent(2), lines[..2]);
    }
}
