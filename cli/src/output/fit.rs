//! Chooses the columns of a list that fit a terminal.
//!
//! A column's title decides its importance, in every list. Columns are admitted in order of importance, and from the
//! left among equals, for as long as there is room.

/// Spaces between two columns.
pub(super) const GAP: u16 = 2;
/// A column of sentences is not wrapped to less than this width.
const SENTENCE_WIDTH_MIN: usize = 24;
const NAME_WIDTH_MIN: usize = 12;

/// Titles of columns without which a row is useless or misleading.
const ESSENTIAL: &[&str] = &[
    "ACTION", "ADDRESS", "COLUMN", "ENABLED", "FROM", "NETWORK", "OUTCOME", "READ AS", "STATE",
    "STATUS", "TO", "USER", "VIA",
];
/// Titles of columns that hold sentences or long enumerations.
const SENTENCES: &[&str] = &[
    "BECAUSE",
    "COMMENT",
    "DESCRIPTION",
    "DETAILS",
    "ERROR",
    "FIRST VALUES",
    "LAST ERROR",
    "MESSAGE",
    "OBJECT",
    "PERMISSIONS",
    "PROBE",
    "PROBLEM",
    "REASON",
    "RULE",
    "WARNING",
];
/// Titles of columns that say more than their neighbours, wherever they stand.
const PREFERRED: &[&str] = &["CUSTOMER", "PLAN", "USE"];
/// Titles of columns that an operator seldom needs at first glance.
const DETAILS: &[&str] = &[
    "API",
    "APPLIED",
    "CURSOR",
    "DOWN SHARE",
    "EPOCH",
    "GROUP",
    "GUARANTEED DOWN",
    "GUARANTEED UP",
    "MEMBER BY",
    "PEER ID",
    "PRIORITY",
    "TOTAL",
    "UP SHARE",
    "VIRTUAL MAC",
    "VRID",
];

/// The importance of a column, highest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Importance {
    /// Always shown in full.
    Essential,
    /// Always shown, but wrapped if room is short.
    Sentence,
    Preferred,
    Ordinary,
    Detail,
    Empty,
}

/// A column of a list, before it is fitted.
pub(super) struct Column<'a> {
    pub(super) title: &'a str,
    /// Width of its widest cell.
    pub(super) width: usize,
    /// Whether the command was asked about this column, as by `--sort`.
    pub(super) is_requested: bool,
    /// Whether no row has a value in it.
    pub(super) is_empty: bool,
}

/// A column that is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shown {
    /// Its index among all columns of the list.
    pub(super) index: usize,
    /// The width at which its cells are wrapped, if they need to be.
    pub(super) wrap_at: Option<usize>,
}

impl Column<'_> {
    fn importance(&self, index: usize) -> Importance {
        // The first column names the row.
        if index == 0 || self.is_requested || ESSENTIAL.contains(&self.title) {
            Importance::Essential
        } else if self.is_empty {
            Importance::Empty
        } else if SENTENCES.contains(&self.title) {
            Importance::Sentence
        } else if PREFERRED.contains(&self.title) {
            Importance::Preferred
        } else if DETAILS.contains(&self.title) {
            Importance::Detail
        } else {
            Importance::Ordinary
        }
    }

    fn least_width(&self, index: usize) -> usize {
        match self.importance(index) {
            Importance::Sentence => self.width.min(SENTENCE_WIDTH_MIN),
            // One long name must not hide the names of all rows.
            Importance::Preferred => self.width.min(NAME_WIDTH_MIN),
            Importance::Essential
            | Importance::Ordinary
            | Importance::Detail
            | Importance::Empty => self.width,
        }
    }
}

/// Returns the columns to show, in their usual order. If even the essential ones are too wide, the terminal breaks the
/// lines: no value is ever cut short.
pub(super) fn choose(columns: &[Column<'_>], terminal_width: usize) -> Vec<Shown> {
    let gap = usize::from(GAP);
    let mut candidates = Vec::from_iter(0..columns.len());
    candidates.sort_by_key(|&index| columns[index].importance(index));

    // Each column is counted with a gap, although none follows the last one.
    let mut room = terminal_width + gap;
    let mut admitted = Vec::new();
    // Once a column is refused, so are the rest of its importance. Otherwise a narrow column would appear out of
    // context, such as UP without DOWN.
    let mut refused = None;
    for index in candidates {
        let importance = columns[index].importance(index);
        let needed = columns[index].least_width(index) + gap;
        let is_always_shown = importance <= Importance::Sentence;
        let fits = needed <= room && refused != Some(importance);
        if is_always_shown || fits {
            room = room.saturating_sub(needed);
            admitted.push(index);
        } else {
            refused = Some(importance);
        }
    }
    admitted.sort_unstable();

    // The sentences get the room that is left.
    let mut shown = Vec::new();
    for index in admitted {
        let column = &columns[index];
        let least = column.least_width(index);
        let width = column.width.min(least + room);
        room -= width - least;
        let wrap_at = if width < column.width { Some(width) } else { None };
        shown.push(Shown { index, wrap_at });
    }
    shown
}
