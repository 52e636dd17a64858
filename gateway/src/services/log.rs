//! What companions have said: the journal has it where systemd runs them, else this process keeps the newest lines.

use super::daemon::{Daemon, has_units};
use dataplane::Tool;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::ChildStdout;

const JOURNALCTL: Tool = Tool { program: "journalctl", package: "systemd" };
/// Lines that are kept.
const LINES_MAX: usize = 1000;
/// Characters of a line that are kept.
const LINE_CHARS_MAX: usize = 1000;

/// The log of one daemon.
#[derive(Clone, Debug)]
pub(super) enum Log {
    /// What the journal has of a unit.
    Journal(&'static str),
    /// The newest lines, the oldest first.
    Kept(Arc<Mutex<VecDeque<String>>>),
}

impl Log {
    pub(super) fn of(daemon: &Daemon) -> Self {
        if has_units() { Self::Journal(daemon.unit) } else { Self::Kept(Arc::default()) }
    }

    /// Keeps what a daemon says until it ends.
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
        let Self::Kept(lines) = self else { return };
        let mut lines = lines.lock().unwrap_or_else(PoisonError::into_inner);
        if lines.len() == LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(line);
    }

    /// The newest lines that `is_wanted`, the oldest first.
    ///
    /// # Errors
    /// Why the journal cannot be read.
    pub(super) async fn lines(
        &self,
        count: usize,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<String>, String> {
        let all: Vec<String> = match self {
            Self::Kept(lines) => {
                let lines = lines.lock().unwrap_or_else(PoisonError::into_inner);
                lines.iter().cloned().collect()
            }
            Self::Journal(unit) => {
                let newest = LINES_MAX.to_string();
                let args = ["--quiet", "--no-pager", "-o", "cat", "-n", &newest, "-u", unit];
                let text = JOURNALCTL.run(&args, "").await.map_err(|error| error.to_string())?;
                text.lines().map(str::to_owned).collect()
            }
        };
        let wanted: Vec<String> = all.into_iter().filter(|line| is_wanted(line)).collect();
        Ok(wanted[wanted.len().saturating_sub(count)..].to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_newest_lines_are_kept_and_found_by_their_words() {
        let log = Log::Kept(Arc::default());
        for n in 0..LINES_MAX + 5 {
            log.add(format!("line {n}"));
        }
        let all = log.lines(LINES_MAX + 5, |_| true).await.unwrap();
        assert_eq!((all.len(), all[0].as_str()), (LINES_MAX, "line 5"));
        let found = log.lines(2, |line| line.ends_with('7')).await.unwrap();
        assert_eq!(found, ["line 987", "line 997"]);
    }
}
