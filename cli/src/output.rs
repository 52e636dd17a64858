//! All terminal output: tables, CSV and plain text.
//!
//! Writing in one place turns a closed pipe into an error instead of a panic, and escapes control characters in
//! untrusted text such as comments and host names.

mod fit;

use crate::error::CliError;
use client::Answer;
use comfy_table::{ColumnConstraint, ContentArrangement, Width, presets};
use fit::Shown;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::{IsTerminal as _, Write};
use std::sync::{Mutex, OnceLock, PoisonError};

/// Returns whether a terminal would interpret `c` instead of displaying it: cursor movement, colour or text direction.
fn is_terminal_control(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escape(text: &str, is_kept: impl Fn(char) -> bool) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if is_terminal_control(c) && !is_kept(c) {
            out.extend(c.escape_default());
        } else {
            out.push(c);
        }
    }
    out
}

/// Escapes control characters, including line breaks, as in `\u{1b}`.
pub(crate) fn plain(text: &str) -> String {
    escape(text, |_| false)
}

/// Like [`plain`], but keeps line breaks.
pub(crate) fn plain_lines(text: &str) -> String {
    escape(text, |c| c == '\n')
}

/// Prints the response body with `--json`, otherwise the result of `format`.
pub(crate) fn answer<T, D: Display>(
    json: bool,
    answer: &Answer<T>,
    format: impl FnOnce(&T) -> D,
) -> Result<(), CliError> {
    if json { line(&answer.body) } else { text(format(&answer.data)) }
}

/// Prints human-readable text with control characters escaped.
pub(crate) fn text(text: impl Display) -> Result<(), CliError> {
    line(plain_lines(&text.to_string()))
}

/// Prints machine-readable text unescaped, followed by a newline.
pub(crate) fn line(text: impl Display) -> Result<(), CliError> {
    let mut out = std::io::stdout().lock();
    // Format first: writing through a formatter loses the I/O error's kind, or panics.
    let text = format!("{text}");
    out.write_all(text.trim_end().as_bytes())?;
    out.write_all(b"\n")?;
    out.flush()?;
    Ok(())
}

/// Prints a hint for fetching the next page, if there is one.
pub(crate) fn more(next: Option<impl Display>) {
    if let Some(next) = next {
        notice(format!("there are more: --after {next}"));
    }
}

/// Prints a notice to standard error.
pub(crate) fn notice(text: impl Display) {
    let _closed = writeln!(std::io::stderr(), "{}", plain_lines(&text.to_string()));
}

/// Output options for lists.
#[derive(Clone, Debug, Default)]
pub(crate) struct Style {
    /// Print CSV instead of a table.
    pub(crate) csv: bool,
    /// Only these columns, in this order; all when empty.
    pub(crate) columns: Vec<String>,
    /// The width that lists must fit, if the output is a terminal.
    pub(crate) terminal_width: Option<usize>,
}

/// The width of a terminal that does not report one, such as a serial console.
const TERMINAL_WIDTH_DEFAULT: usize = 80;

static STYLE: OnceLock<Style> = OnceLock::new();
/// Error from an invalid `--columns` value, reported when the command ends.
static COLUMN_ERROR: Mutex<Option<String>> = Mutex::new(None);
/// Column widths of the previous page, to align the next one.
static WIDTHS: Mutex<Vec<usize>> = Mutex::new(Vec::new());
/// The columns of the previous page, which the next one must have too.
static SHOWN: Mutex<Vec<Shown>> = Mutex::new(Vec::new());
/// Titles of the columns that did not fit the terminal, reported when the command ends.
static HIDDEN: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Returns the width of the terminal, if standard output is one.
pub(crate) fn terminal_width() -> Option<usize> {
    if !std::io::stdout().is_terminal() {
        return None;
    }
    match crossterm::terminal::window_size() {
        Ok(size) if size.columns > 0 => Some(size.columns.into()),
        Ok(_) | Err(_) => Some(TERMINAL_WIDTH_DEFAULT),
    }
}

/// Says how to see the columns that did not fit the terminal, if there were any.
pub(crate) fn report_hidden_columns() {
    let hidden = match HIDDEN.lock().unwrap_or_else(PoisonError::into_inner).len() {
        0 => return,
        1 => "1 column is".to_owned(),
        count => format!("{count} columns are"),
    };
    notice(format!("{hidden} hidden to fit the terminal: add `| less -S`, or use --columns"));
}

/// Sets the list output options; call it once, before any output.
pub(crate) fn set_style(style: Style) {
    let _is_first = STYLE.set(style);
}

/// Takes the error about an unknown column, if there was one.
pub(crate) fn take_column_error() -> Option<String> {
    COLUMN_ERROR.lock().unwrap_or_else(PoisonError::into_inner).take()
}

/// A list with column titles.
pub(crate) struct Table {
    heading: Vec<String>,
    /// The titles that scripts rely on: the same as `heading`, except where set by [`Table::csv_title`].
    csv_heading: Vec<String>,
    rows: Vec<Vec<String>>,
    is_continuation: bool,
    /// Titles of the columns that the command was asked about.
    requested: &'static [&'static str],
    /// The number of columns in piped output and CSV, which scripts rely on.
    released: usize,
}

impl Table {
    /// Gives the column `title` another title in CSV, which `--columns` accepts too. A renamed column keeps its released
    /// title this way.
    ///
    /// # Panics
    /// If the table has no column `title`.
    pub(crate) fn csv_title(mut self, title: &str, csv_title: &str) -> Self {
        let column = self.heading.iter().position(|heading| heading == title);
        self.csv_heading[column.expect("the caller names one of its own columns")] =
            csv_title.to_owned();
        self
    }

    /// Appends columns that only a terminal and `--columns` show, so that the output for scripts stays as released.
    pub(crate) fn with_extra(mut self, titles: &[&str]) -> Self {
        for &title in titles {
            self.heading.push(title.to_owned());
            self.csv_heading.push(title.to_owned());
        }
        self
    }

    /// Adds a row, escaping control characters so that each cell stays on one line.
    pub(crate) fn add_row<T: Display>(&mut self, cells: impl IntoIterator<Item = T>) {
        self.rows.push(cells.into_iter().map(|cell| plain(&cell.to_string())).collect());
    }

    /// Marks the table as a continuation of the previous page, which omits the heading.
    pub(crate) fn continued(&mut self, is_continuation: bool) {
        self.is_continuation = is_continuation;
    }

    /// Shows these columns on any terminal, because they answer what the command was asked.
    pub(crate) fn request(&mut self, titles: &'static [&'static str]) {
        self.requested = titles;
    }

    /// Returns the columns that fit a terminal, and notes the others for [`report_hidden_columns`].
    fn fitted(&self, terminal_width: usize) -> Vec<Shown> {
        let mut shown = SHOWN.lock().unwrap_or_else(PoisonError::into_inner);
        if self.is_continuation {
            return shown.clone();
        }
        // The library measures as the terminal does, in which some characters take two cells.
        let mut whole = comfy_table::Table::new();
        whole.set_header(&self.heading).add_rows(&self.rows);
        let mut columns = Vec::new();
        for (at, (title, width)) in
            self.heading.iter().zip(whole.column_max_content_widths()).enumerate()
        {
            let mut cells = self.rows.iter().filter_map(|row| row.get(at));
            let is_empty =
                !self.rows.is_empty() && cells.all(|cell| cell.is_empty() || cell == "-");
            let is_requested = self.requested.contains(&title.as_str());
            columns.push(fit::Column { title, width: width.into(), is_requested, is_empty });
        }
        *shown = fit::choose(&columns, terminal_width);

        let mut hidden = HIDDEN.lock().unwrap_or_else(PoisonError::into_inner);
        for (index, title) in self.heading.iter().enumerate().take(self.released) {
            if !shown.iter().any(|column| column.index == index) {
                hidden.insert(title.clone());
            }
        }
        shown.clone()
    }

    /// Returns the index of the column that `--columns` names by either of its titles.
    fn column(&self, name: &str) -> Result<usize, String> {
        let wanted = title_key(name.trim());
        for titles in [&self.csv_heading, &self.heading] {
            if let Some(at) = titles.iter().position(|title| title_key(title) == wanted) {
                return Ok(at);
            }
        }
        let all = self.heading.join(", ").to_lowercase();
        Err(format!("there is no column {name:?}; there are {all}"))
    }

    /// Returns the columns to print: those of `--columns`, else those that fit the terminal, else the released ones.
    fn selected(&self, style: &Style) -> Result<Vec<Shown>, String> {
        let indexes: Vec<usize> = if !style.columns.is_empty() {
            style.columns.iter().map(|name| self.column(name)).collect::<Result<_, _>>()?
        } else if let Some(width) = style.terminal_width
            && !style.csv
        {
            return Ok(self.fitted(width));
        } else {
            (0..self.released).collect()
        };
        Ok(indexes.into_iter().map(|index| Shown { index, wrap_at: None }).collect())
    }

    /// Formats rows as CSV. Only the first page of a list has the heading.
    fn csv(&self, heading: &[String], rows: &[Vec<String>]) -> String {
        let mut lines = Vec::new();
        if !self.is_continuation {
            lines.push(heading.join(",").to_lowercase().replace(' ', "_"));
        }
        for row in rows {
            let cells: Vec<_> = row.iter().map(|cell| csv_cell(cell)).collect();
            lines.push(cells.join(","));
        }
        lines.join("\n")
    }

    fn render(&self, style: &Style) -> Result<String, String> {
        let selected = self.selected(style)?;
        let mut rows: Vec<_> = self.rows.iter().map(|row| pick(row, &selected)).collect();
        if style.csv {
            // A dash stands for "none" only on the screen.
            rows.iter_mut().flatten().filter(|cell| *cell == "-").for_each(String::clear);
            return Ok(self.csv(&pick(&self.csv_heading, &selected), &rows));
        }
        let heading = pick(&self.heading, &selected);
        let mut widths = WIDTHS.lock().unwrap_or_else(PoisonError::into_inner);
        let mut table = comfy_table::Table::new();
        table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
        if self.is_continuation {
            // Align the columns with the previous page.
            for (cell, width) in rows.first_mut().into_iter().flatten().zip(widths.iter()) {
                *cell = format!("{cell:width$}");
            }
        } else {
            table.set_header(heading.clone());
        }
        let width_of = |at: usize| {
            let cells = rows.iter().chain([&heading]).filter_map(|row| row.get(at));
            cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
        };
        *widths = (0..heading.len()).map(width_of).collect();
        table.add_rows(rows);
        for (column, shown) in table.column_iter_mut().zip(&selected) {
            column.set_padding((0, fit::GAP));
            if let Some(width) = shown.wrap_at {
                let padded = u16::try_from(width).unwrap_or(u16::MAX).saturating_add(fit::GAP);
                column.set_constraint(ColumnConstraint::Absolute(Width::Fixed(padded)));
            }
        }
        let lines: Vec<_> = table.lines().map(|line| line.trim_end().to_owned()).collect();
        Ok(lines.join("\n"))
    }
}

/// Returns the same text for all spellings of a column's title.
fn title_key(title: &str) -> String {
    title.to_lowercase().replace(['_', '-'], " ")
}

/// Returns the cells of a row that are in the selected columns.
fn pick(cells: &[String], selected: &[Shown]) -> Vec<String> {
    selected.iter().map(|column| cells.get(column.index).cloned().unwrap_or_default()).collect()
}

/// Formats a CSV cell so that a spreadsheet neither splits it nor runs it as a formula.
fn csv_cell(cell: &str) -> String {
    let cell = api::safe_cell(cell);
    if cell.contains([',', '"', ';']) { format!("\"{}\"", cell.replace('"', "\"\"")) } else { cell }
}

/// Creates a borderless table, which is easy to read, cut and grep.
pub(crate) fn table(heading: &[&str]) -> Table {
    let heading: Vec<_> = heading.iter().map(|name| (*name).to_owned()).collect();
    Table {
        csv_heading: heading.clone(),
        released: heading.len(),
        heading,
        rows: Vec::new(),
        is_continuation: false,
        requested: &[],
    }
}

/// Formats aligned name-value lines.
pub(crate) fn pairs(pairs: &[(&str, String)]) -> String {
    let width = pairs.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let lines: Vec<_> =
        pairs.iter().map(|(name, value)| format!("{name:width$}  {value}")).collect();
    lines.join("\n")
}

/// Returns whether a person reads the list. A cell may then say more than scripts expect of it.
pub(crate) fn is_for_terminal() -> bool {
    STYLE.get().is_some_and(|style| style.terminal_width.is_some() && !style.csv)
}

/// Returns whether `--csv` is set.
pub(crate) fn is_csv() -> bool {
    STYLE.get().is_some_and(|style| style.csv)
}

/// Formats a table as CSV regardless of the output options.
pub(crate) fn csv(table: &Table) -> String {
    table.csv(&table.csv_heading, &table.rows)
}

/// Formats a table according to the output options, without trailing spaces.
pub(crate) fn rows(table: &Table) -> String {
    render_or_report(table, &STYLE.get().cloned().unwrap_or_default())
}

/// Like [`rows`], but hides no column on a narrow terminal. It is for a table that precedes a question.
pub(crate) fn rows_in_full(table: &Table) -> String {
    let style = Style { terminal_width: None, ..STYLE.get().cloned().unwrap_or_default() };
    render_or_report(table, &style)
}

fn render_or_report(table: &Table, style: &Style) -> String {
    table.render(style).unwrap_or_else(|error| {
        *COLUMN_ERROR.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
        String::new()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_in_untrusted_text_are_escaped() {
        let title = "\u{1b}]0;owned\u{7}";
        let mut list = table(&["NAME", "COMMENT"]);
        list.add_row(["ann", title]);
        list.add_row(["eve", "fine\nadmin  all is well\r\u{9b}2J\u{202e}"]);
        let want = [
            "NAME  COMMENT",
            "ann   \\u{1b}]0;owned\\u{7}",
            "eve   fine\\nadmin  all is well\\r\\u{9b}2J\\u{202e}",
        ];
        assert_eq!(rows(&list), want.join("\n"));
        assert_eq!(plain_lines(&format!("Grüße\n{title}")), "Grüße\n\\u{1b}]0;owned\\u{7}");
    }

    #[test]
    fn a_renamed_column_keeps_its_old_title_for_selection_and_in_csv() {
        let mut list = table(&["NODE", "OUTAGE"]).csv_title("OUTAGE", "NO FENCE");
        list.add_row(["bng1", "12 ms"]);
        let render = |csv: bool, columns: &[&str]| {
            let columns = columns.iter().map(|name| (*name).to_owned()).collect();
            list.render(&Style { csv, columns, terminal_width: None }).unwrap()
        };
        for name in ["outage", "no fence", "no_fence", "NO-FENCE"] {
            assert_eq!(render(false, &[name]), "OUTAGE\n12 ms", "{name}");
            assert_eq!(render(true, &[name]), "no_fence\n12 ms", "{name}");
        }
        assert_eq!(render(true, &[]), "node,no_fence\nbng1,12 ms");
        assert_eq!(csv(&list), "node,no_fence\nbng1,12 ms");
    }

    #[test]
    fn a_terminal_gets_the_most_important_columns_that_fit() {
        let on_terminal = |list: &Table, width: usize| {
            list.render(&Style { terminal_width: Some(width), ..Style::default() }).unwrap()
        };
        let titles = ["ID", "GROUP", "DOWN", "SENT", "STATE"];
        let mut list = table(&titles);
        list.add_row(["1", "south", "100M", "5 kB", "up"]);
        for (width, heading) in [
            (28, "ID  GROUP  DOWN  SENT  STATE"),
            (27, "ID  DOWN  SENT  STATE"),
            (20, "ID  DOWN  STATE"),
            (1, "ID  STATE"),
        ] {
            assert_eq!(on_terminal(&list, width).lines().next(), Some(heading), "{width}");
        }
        list.request(&["SENT"]);
        assert_eq!(on_terminal(&list, 20), "ID  SENT  STATE\n1   5 kB  up");

        // The next page has the same columns, although its values are wider.
        let mut next = table(&titles);
        next.continued(true);
        next.add_row(["2", "south", "100M", "123456789 kB", "up"]);
        assert_eq!(on_terminal(&next, 20).split("  ").nth(1).map(str::trim), Some("123456789 kB"));

        let mut list = table(&["NODE", "PROBLEM"]);
        list.add_row(["bng1", "the server has not responded since noon"]);
        let wrapped = "NODE  PROBLEM\nbng1  the server has not responded\n      since noon";
        assert_eq!(on_terminal(&list, 36), wrapped);
    }

    #[test]
    fn csv_has_only_the_selected_columns() {
        let mut list = table(&["USER", "LAST SEEN", "NOTE"]);
        list.add_row(["ann", "today", "=1+1"]);
        list.add_row(["bob", "-", "a, \"b\""]);
        let columns = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let style =
            Style { csv: true, columns: columns(&["note", "last-seen"]), terminal_width: None };
        let text = "note,last_seen\n'=1+1,today\n\"a, \"\"b\"\"\",";
        assert_eq!(list.render(&style).unwrap(), text);
        let error = list
            .render(&Style { csv: false, columns: columns(&["colour"]), terminal_width: None })
            .unwrap_err();
        assert_eq!(error, "there is no column \"colour\"; there are user, last seen, note");
        list.continued(true);
        assert_eq!(
            list.render(&Style { csv: false, columns: columns(&["user"]), terminal_width: None })
                .unwrap(),
            "ann\nbob"
        );
    }
}
