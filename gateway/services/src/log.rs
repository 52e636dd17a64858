//! Logs of managed services: read from the journal under systemd, otherwise from an in-memory ring buffer.

use super::daemon::{Daemon, has_units};
use dataplane::{DataplaneError, Tool};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::ChildStdout;

const JOURNALCTL: Tool = Tool { program: "journalctl", package: "systemd" };
/// Maximum number of lines kept.
const LINES_MAX: usize = 1000;
/// Maximum characters kept per line.
const LINE_CHARS_MAX: usize = 1000;

/// The log of one daemon.
#[derive(Clone, Debug)]
pub(super) enum Log {
    /// The journal of a systemd unit.
    Journal(&'static str),
    /// The most recent lines, oldest first.
    Memory(Arc<Mutex<VecDeque<String>>>),
}

impl Log {
    pub(super) fn of(daemon: &Daemon) -> Self {
        if has_units() { Self::Journal(daemon.unit) } else { Self::Memory(Arc::default()) }
    }

    /// Captures a daemon's output until it exits.
    pub(super) fn follow(&self, output: ChildStdout) {
        let log = self.clone();
        tokio::spawn(async move {
            let mut lines = BufReader::new(output).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                log.add(line.chars().take(LINE_CHARS_MAX).collect());
            }
        });
    }

    fn add(&self, line: String) {
        let Self::Memory(lines) = self else { return };
        let mut lines = lines.lock().unwrap_or_else(PoisonError::into_inner);
        if lines.len() == LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(line);
    }

    /// Returns the last `count` lines that match `is_wanted`, oldest first.
    ///
    /// # Errors
    /// The journal cannot be read.
    pub(super) async fn lines(
        &self,
        count: usize,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<String>, DataplaneError> {
        let all: Vec<String> = match self {
            Self::Memory(lines) => {
                let lines = lines.lock().unwrap_or_else(PoisonError::into_inner);
                lines.iter().cloned().collect()
            }
            Self::Journal(unit) => {
                let newest = LINES_MAX.to_string();
                let args = ["--quiet", "--no-pager", "-o", "cat", "-n", &newest, "-u", unit];
                let text = JOURNALCTL.run(&args, "").await?;
                text.lines().map(str::to_owned).collect()
            }
        };
        let matching: Vec<String> = all.into_iter().filter(|line| is_wanted(line)).collect();
        Ok(matching[matching.len().saturating_sub(count)..].to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn newest_lines_are_kept_and_can_be_filtered() {
        let log = Log::Memory(Arc::default());
        for n in 0..LINES_MAX + 5 {
            log.add(format!("line {n}"));
        }
        let all = log.lines(LINES_MAX + 5, |_| true).await.unwrap();
        assert_eq!((all.len(), all[0].as_str()), (LINES_MAX, "line 5"));
        let found = log.lines(2, |line| line.ends_with('7')).await.unwrap();
        assert_eq!(found, ["line 987", "line 997"]);
    }
}
