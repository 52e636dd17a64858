//! Collects and prints check results.

use crate::lab::cluster::eventually;
use crate::lab::outcome::{Outcome, end_check};
use crate::scenario::judge;
use anyhow::Result;
use serde_json::{Map, Value, json};
use std::fmt;
use std::time::Duration;

struct Row {
    section: &'static str,
    name: String,
    /// `None` for a check that was skipped.
    outcome: Option<Outcome>,
    detail: String,
}

impl Row {
    fn outcome_name(&self) -> &'static str {
        match self.outcome {
            Some(Outcome::Passed) => "ok",
            Some(Outcome::Failed) => "FAILED",
            Some(Outcome::NotJudged) => "NOT JUDGED",
            None => "skipped",
        }
    }

    fn is_failure(&self) -> bool {
        matches!(self.outcome, Some(Outcome::Failed | Outcome::NotJudged))
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:<8} {:<8} {}", self.outcome_name(), self.section, self.name)?;
        if self.detail.is_empty() { Ok(()) } else { write!(f, ": {}", self.detail) }
    }
}

/// The checks of a run. A failed check does not abort the run.
pub(crate) struct Checks {
    rows: Vec<Row>,
    quiet: bool,
}

impl Checks {
    /// Creates an empty list. With `quiet`, only skips and failures are printed immediately, and the summary is JSON.
    pub(crate) fn new(quiet: bool) -> Self {
        Self { rows: Vec::new(), quiet }
    }

    /// Records a check with its details or its error.
    pub(crate) fn note(&mut self, section: &'static str, name: &str, found: Result<String>) {
        let found = end_check(found);
        let outcome = Some(Outcome::of(&found));
        let detail = found.unwrap_or_else(|error| format!("{error:#}"));
        let row = Row { section, name: name.to_owned(), outcome, detail };
        if row.is_failure() {
            eprintln!("{row}");
        } else if !self.quiet {
            println!("{row}");
        }
        self.rows.push(row);
    }

    /// Records a skipped check. `cargo xtask test` counts the `SKIPPED:` lines.
    pub(crate) fn skip(&mut self, section: &'static str, name: &str, why: &str) {
        eprintln!("SKIPPED: {section}: {name}: {why}");
        self.rows.push(Row {
            section,
            name: name.to_owned(),
            outcome: None,
            detail: why.to_owned(),
        });
    }

    fn count(&self, outcome: Option<Outcome>) -> usize {
        self.rows.iter().filter(|r| r.outcome == outcome).count()
    }

    /// Number of checks that failed or were not judged.
    pub(crate) fn failed(&self) -> usize {
        self.rows.iter().filter(|row| row.is_failure()).count()
    }

    /// Prints the summary.
    ///
    /// # Errors
    /// Returns an error if a check failed.
    pub(crate) fn report(&self, took: Duration) -> Result<()> {
        if self.quiet {
            println!("{}", self.json(took));
        } else {
            println!("\n{self}, {} s", took.as_secs());
        }
        self.judge()
    }

    /// Prints the summary and the run's `figures` as one line of JSON, which lists the checks unless they were printed.
    ///
    /// # Errors
    /// Returns an error if a check failed.
    pub(crate) fn report_with(
        &self,
        mut figures: Map<String, Value>,
        took: Duration,
    ) -> Result<()> {
        if let Value::Object(summary) = self.json(took) {
            for (key, value) in summary {
                let is_printed_already = key == "checks" && !self.quiet;
                if !is_printed_already {
                    figures.insert(key, value);
                }
            }
        }
        println!("{}", Value::Object(figures));
        self.judge()
    }

    /// Fails if any check failed.
    ///
    /// # Errors
    /// Lists the failed checks.
    pub(crate) fn judge(&self) -> Result<()> {
        let mut checks = Vec::new();
        for row in &self.rows {
            let error = if row.is_failure() { Some(row.detail.clone()) } else { None };
            checks.push((&row.name, error));
        }
        judge(&checks)
    }

    /// Returns the JSON summary.
    pub(crate) fn json(&self, took: Duration) -> Value {
        let rows: Vec<Value> = self
            .rows
            .iter()
            .map(|r| {
                json!({"section": r.section, "check": r.name, "outcome": r.outcome_name(),
                       "detail": r.detail})
            })
            .collect();
        json!({
            "ok": self.count(Some(Outcome::Passed)),
            "failed": self.failed(),
            "skipped": self.count(None),
            "seconds": took.as_secs(),
            "checks": rows,
        })
    }
}

impl fmt::Display for Checks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for row in &self.rows {
            writeln!(f, "{row}")?;
        }
        let ok = self.count(Some(Outcome::Passed));
        let failed = self.failed();
        let skipped = self.count(None);
        write!(f, "{ok} ok, {failed} failed, {skipped} skipped")
    }
}

/// Like [`eventually`], for a synchronous condition.
///
/// # Errors
/// The condition's last error.
pub(crate) async fn until(
    what: &str,
    within: Duration,
    mut holds: impl FnMut() -> Result<()>,
) -> Result<()> {
    eventually(what, within, || std::future::ready(holds())).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::anyhow;

    #[test]
    fn a_failed_check_appears_in_the_table_and_the_json() {
        let mut checks = Checks::new(true);
        checks.note("nat", "a", Ok("fine".into()));
        checks.note("nat", "b", Err(anyhow!("port 7 is outside")));
        // Avoid `skip`: its output would count as a skipped test.
        checks.rows.push(Row {
            section: "clients",
            name: "dhcpcd".to_owned(),
            outcome: None,
            detail: "not installed".to_owned(),
        });
        assert_eq!(checks.failed(), 1);
        let verdict = checks.judge().unwrap_err().to_string();
        assert_eq!(verdict, "1 of 3 checks failed: b: port 7 is outside");
        let table = checks.to_string();
        assert!(table.contains("FAILED   nat      b: port 7 is outside"), "{table}");
        assert_eq!(table.lines().last(), Some("1 ok, 1 failed, 1 skipped"));
        let line = checks.json(Duration::from_secs(3));
        assert_eq!(line["failed"], 1);
        assert_eq!(line["checks"][2]["outcome"], "skipped");
    }
}
