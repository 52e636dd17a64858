//! Ring buffer of recent log lines, for API users without access to the host's journal.

use api::types::status::{LogLine, LogQuery};
use context::clock;
use std::collections::VecDeque;
use std::fmt::{Debug, Write as _};
use std::sync::{Mutex, PoisonError};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// Maximum size of a line.
const LINE_BYTES_MAX: usize = 2048;

/// The buffer is global because logging is initialized once per process.
static RECENT: Recent = Recent(Mutex::new((0, VecDeque::new())));

/// The total number of lines so far, and the most recent ones.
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

/// Returns the most recent lines, newest first.
pub fn recent(limit: usize) -> Vec<LogLine> {
    RECENT.newest(limit)
}

/// Tracing layer that writes events to the buffer.
pub(super) struct RecentLayer;

impl<S: Subscriber> Layer<S> for RecentLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let line = line(event);
        // Events below warning level that have no event ID are for developers only.
        if *event.metadata().level() <= Level::WARN || !line.action.is_empty() {
            RECENT.add(line);
        }
    }
}

fn line(event: &Event<'_>) -> LogLine {
    let mut visitor = LineVisitor::default();
    event.record(&mut visitor);
    let mut details = visitor.message + &visitor.fields;
    if details.len() > LINE_BYTES_MAX {
        details.truncate(details.floor_char_boundary(LINE_BYTES_MAX));
    }
    LogLine {
        id: 0,
        timestamp: clock::wall().as_secs(),
        level: event.metadata().level().to_string().to_ascii_lowercase(),
        action: visitor.event,
        details,
        source: event.metadata().target().to_owned(),
    }
}

#[derive(Default)]
struct LineVisitor {
    event: String,
    message: String,
    fields: String,
}

impl Visit for LineVisitor {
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
    fn lines_have_event_message_and_fields_and_are_bounded() {
        let subscriber = tracing_subscriber::registry().with(RecentLayer);
        tracing::subscriber::with_default(subscriber, || {
            for n in 0..1005 {
                tracing::warn!(event = "TANDEM-NODE-JOINED", n, name = %"south", "something {}", "odd");
            }
            tracing::warn!(long = "ä".repeat(5000), "long");
            tracing::info!("a matter of developers");
        });
        let lines = recent(usize::MAX);
        assert_eq!(lines.len(), 1000);
        assert!(lines[0].details.len() <= LINE_BYTES_MAX);
        let LogLine { id, level, action, details, .. } = &lines[1];
        assert_eq!((*id, level.as_str(), action.as_str()), (1005, "warn", "TANDEM-NODE-JOINED"));
        assert_eq!(details, "something odd n=1004 name=south");
        assert_eq!(recent(2), lines[..2]);
    }
}
