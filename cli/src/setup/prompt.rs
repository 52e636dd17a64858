//! Questions, each of which a flag can answer.

use super::error::AnswerError;
use crate::error::CliError;
use crate::output;
use std::io::{BufRead as _, IsTerminal as _, Write as _};

/// The source of the answers that no flag gives.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Prompt {
    Terminal,
    /// The operator has accepted all defaults.
    Defaults,
    /// Nobody can be asked.
    Script,
}

/// A question.
#[derive(Clone, Copy)]
pub(crate) struct Question<'a> {
    pub(crate) text: &'a str,
    pub(crate) flag: &'a str,
    /// The flag's value.
    pub(crate) given: Option<&'a str>,
    pub(crate) default: Option<&'a str>,
}

impl Prompt {
    pub(crate) fn new(takes_defaults: bool) -> Self {
        match (takes_defaults, std::io::stdin().is_terminal()) {
            (true, _) => Self::Defaults,
            (false, true) => Self::Terminal,
            (false, false) => Self::Script,
        }
    }

    pub(crate) fn is_interactive(self) -> bool {
        self == Self::Terminal
    }

    /// Returns the answer. On a terminal, one that `parse` refuses is asked for again.
    pub(crate) fn ask<T>(
        self,
        Question { text, flag, given, default }: Question<'_>,
        parse: impl Fn(&str) -> Result<T, AnswerError>,
    ) -> Result<T, CliError> {
        let refused = |why| CliError::Usage(format!("{flag}: {why}. Nothing was changed."));
        if given.is_some() || !self.is_interactive() {
            let answer = given.or(default).ok_or_else(|| refused(AnswerError::NoDefault))?;
            return parse(answer.trim()).map_err(refused);
        }
        loop {
            let shown = match default {
                Some(default) if !default.is_empty() => format!(" [{default}]"),
                Some(_) | None => String::new(),
            };
            write!(std::io::stderr(), "{text}{shown}: ")?;
            let mut line = Vec::new();
            if std::io::stdin().lock().read_until(b'\n', &mut line)? == 0 {
                return Err(refused(AnswerError::EndOfInput));
            }
            let line = String::from_utf8_lossy(&line);
            let answer = if line.trim().is_empty() { default } else { Some(line.trim()) };
            let Some(answer) = answer else { continue };
            match parse(answer) {
                Ok(value) => return Ok(value),
                Err(why) => output::notice(format!("  {why}")),
            }
        }
    }
}

/// Splits an answer at commas, semicolons and spaces.
pub(super) fn items(answer: &str) -> impl Iterator<Item = &str> {
    answer.split([',', ';', ' ', '\t']).filter(|item| !item.is_empty())
}
