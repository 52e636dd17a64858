//! Tolerant CSV reader for spreadsheet exports: detects the separator, and skips text or empty rows
//! above the header.

pub(crate) mod workbook;

use crate::text::Decoded;
use api::text::{title_key, unescape_cell};
use encoding_rs::Encoding;
use std::io::Read as _;

/// Cell separators, most likely first.
const SEPARATORS: [u8; 4] = *b",;\t|";
/// Number of rows examined to detect the separator and the header.
pub(crate) const FIRST_ROWS: usize = 20;
/// Maximum number of rows. Some tables have one for each attribute of a customer.
pub(crate) const ROWS_MAX: usize = 1_000_000;
pub(crate) const COLUMNS_MAX: usize = 200;
pub(crate) const ROW_BYTES_MAX: usize = 1 << 20;

/// One row. Its cells share a string, so that it takes little more memory than its text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// Line number on which the row starts, counted from 1.
    pub line: u64,
    text: Box<str>,
    /// Where each cell ends in `text`.
    ends: Box<[u32]>,
    /// A space follows only some of its separators, as in an unquoted `Silva, J`.
    pub(crate) has_split_text: bool,
    /// The columns whose text is struck through, in a workbook.
    pub(crate) struck: Box<[usize]>,
}

impl Row {
    pub(crate) fn new(line: u64, cells: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let mut text = String::new();
        let ends = Box::from_iter(cells.into_iter().map(|cell| {
            text += cell.as_ref();
            u32::try_from(text.len()).unwrap_or(u32::MAX)
        }));
        Self { line, text: text.into(), ends, has_split_text: false, struck: Box::default() }
    }

    /// Returns the same row with other cells in the same places.
    pub(crate) fn with_cells(&self, cells: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let struck = self.struck.clone();
        Self { has_split_text: self.has_split_text, struck, ..Self::new(self.line, cells) }
    }

    /// Returns the trimmed cells, left to right.
    pub fn cells(&self) -> impl ExactSizeIterator<Item = &str> {
        (0..self.ends.len()).map(|at| self.cell(at))
    }

    /// Returns a trimmed cell; empty if the row is too short.
    #[must_use]
    pub fn cell(&self, at: usize) -> &str {
        unescape_cell(self.verbatim(at))
    }

    /// Returns a cell as it is in the file, for passwords. Only spaces outside quotes are removed.
    #[must_use]
    pub fn verbatim(&self, at: usize) -> &str {
        let Some(&end) = self.ends.get(at) else { return "" };
        let start = at.checked_sub(1).map_or(0, |before| self.ends[before]);
        self.text.get(start as usize..end as usize).unwrap_or_default()
    }
}

/// The non-empty rows of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    /// Rows in file order.
    pub rows: Vec<Row>,
}

/// Error reading a CSV file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TableError {
    /// The file has no rows.
    #[error("the file is empty")]
    Empty,
    /// The file is binary, such as an image.
    #[error("the file is not text: save it as CSV, or name its encoding with --encoding")]
    Binary,
    /// The file has too many rows.
    #[error("the file has more than {ROWS_MAX} rows: split it")]
    TooLong,
    /// A row has too many cells.
    #[error("the file has more than {COLUMNS_MAX} columns")]
    TooWide,
    /// A workbook cannot be read, for the given reason.
    #[error("the workbook {0}")]
    Workbook(String),
    /// A row cannot be parsed.
    #[error("line {line}: {why}")]
    Row {
        /// Line number, counted from 1.
        line: u64,
        /// The parser's error message.
        why: String,
    },
}

/// Decodes a file of lines, and gives it `\n` as its line ending.
pub(crate) fn decode(
    bytes: &[u8],
    given: Option<&'static Encoding>,
) -> Result<Decoded, TableError> {
    let mut decoded = crate::text::decode(bytes, given);
    if decoded.text.contains('\0') {
        return Err(TableError::Binary);
    }
    decoded.text = decoded.text.replace("\r\n", "\n").replace('\r', "\n");
    Ok(decoded)
}

/// Trims a cell unless it is in quotes. `raw` is the text of its row.
fn trim_unquoted<'a>(cell: &'a str, raw: &str) -> &'a str {
    let is_quoted = || raw.contains(&format!("\"{}\"", cell.replace('"', "\"\"")));
    if cell.trim().len() < cell.len() && is_quoted() { cell } else { cell.trim() }
}

/// Returns the text in a formula such as `="00123"`, with which exports keep a spreadsheet from dropping zeros.
fn without_text_formula(cell: &str) -> &str {
    let text = cell.strip_circumfix("=\"", '"');
    text.filter(|text| !text.contains('"')).unwrap_or(cell)
}

/// Reads at most `rows_max` rows, and of each at most one cell more than it may have.
fn read(text: &str, separator: u8, rows_max: usize) -> Result<Vec<Row>, TableError> {
    let mut builder = csv::ReaderBuilder::new();
    builder.has_headers(false).flexible(true).delimiter(separator);
    // The limit is renewed after each row, so that an open quote cannot make one row of the whole file.
    let mut reader = builder.from_reader(text.as_bytes().take(ROW_BYTES_MAX as u64));
    let mut rows = Vec::new();
    let mut row = csv::StringRecord::new();
    let malformed = |error: csv::Error| TableError::Row {
        line: error.position().map_or(0, csv::Position::line),
        why: error.to_string(),
    };
    while rows.len() < rows_max {
        let line = reader.position().line();
        let has_row = reader.read_record(&mut row);
        if reader.get_ref().limit() == 0 {
            let why = format!("is longer than {} MiB: check its quotes", ROW_BYTES_MAX >> 20);
            return Err(TableError::Row { line, why });
        }
        reader.get_mut().set_limit(ROW_BYTES_MAX as u64);
        if !has_row.map_err(malformed)? {
            break;
        }
        // The reported position includes empty lines before the row; skip them.
        let offset = |at: &csv::Position| usize::try_from(at.byte()).unwrap_or(usize::MAX);
        let start = row.position().unwrap_or(reader.position());
        let raw = text.get(offset(start)..offset(reader.position())).unwrap_or_default();
        let empty = raw.bytes().take_while(|byte| *byte == b'\n').count();
        let line = start.line() + u64::try_from(empty).unwrap_or(0);
        // The `mysql` client draws borders around its tables.
        let is_border = raw.trim().starts_with("+--") && raw.trim().ends_with("--+");
        if !is_border && !row.as_slice().trim().is_empty() {
            let cells = row.iter().take(COLUMNS_MAX + 1);
            let filled = cells.clone().skip(1).filter(|cell| !cell.trim().is_empty());
            let has_split_text = filled.clone().any(|cell| cell.starts_with(' '))
                && filled.clone().any(|cell| !cell.starts_with(' '));
            rows.push(Row {
                has_split_text,
                ..Row::new(line, cells.map(|cell| without_text_formula(trim_unquoted(cell, raw))))
            });
        }
    }
    Ok(rows)
}

/// Whether two stray quotes have joined rows. The cell between them then has the separators that make up whole rows: after its
/// first line break as many as precede the cell, and before that break as many as follow it.
fn has_swallowed_rows(row: &Row, separator: u8) -> bool {
    let count = |text: &str| text.bytes().filter(|byte| *byte == separator).count();
    let last = row.cells().len().saturating_sub(1);
    row.cells().enumerate().any(|(at, cell)| {
        let ends = cell.split_once('\n').zip(cell.rsplit_once('\n'));
        ends.is_some_and(|((first, _), (_, end))| {
            last > 1 && count(first) == last - at && count(end) == at
        })
    })
}

/// Returns how many of the first rows a separator splits into the same number of cells (at least two).
fn score(text: &str, separator: u8) -> usize {
    let rows = read(text, separator, FIRST_ROWS).unwrap_or_default();
    let widths: Vec<usize> = rows.iter().map(|row| row.cells().len()).filter(|n| *n > 1).collect();
    let counts = widths.iter().map(|width| widths.iter().filter(|other| *other == width).count());
    counts.max().unwrap_or(0)
}

/// Picks the separator with the highest [`score`].
fn separator(text: &str) -> u8 {
    // On a tie, the first separator wins.
    SEPARATORS.into_iter().rev().max_by_key(|separator| score(text, *separator)).unwrap_or(b',')
}

impl Table {
    /// Parses a file.
    ///
    /// # Errors
    /// [`TableError`] if the file is empty, binary or too large, or has a malformed row.
    pub fn read(bytes: &[u8]) -> Result<Self, TableError> {
        Self::parse(&decode(bytes, None)?.text)
    }

    pub(crate) fn parse(text: &str) -> Result<Self, TableError> {
        // Excel may declare the separator in a leading `sep=` line.
        let declared = text.strip_prefix("sep=").and_then(|rest| rest.as_bytes().first().copied());
        let separator =
            declared.filter(|declared| *declared != b'\n').unwrap_or_else(|| separator(text));
        let mut rows = read(text, separator, ROWS_MAX + 1)?;
        if rows.len() > ROWS_MAX {
            return Err(TableError::TooLong);
        }
        if rows.iter().any(|row| row.cells().len() > COLUMNS_MAX) {
            return Err(TableError::TooWide);
        }
        if let Some(row) = rows.iter().find(|row| has_swallowed_rows(row, separator)) {
            let why = "has a quoted cell with the next rows in it: check its quotes".to_owned();
            return Err(TableError::Row { line: row.line, why });
        }
        if declared.is_some() {
            rows.remove(0);
        }
        if rows.is_empty() { Err(TableError::Empty) } else { Ok(Self { rows }) }
    }

    /// Removes and returns the header row, dropping the rows above it. The header is the first of the leading rows that
    /// `is_header` accepts.
    pub fn take_titles(&mut self, is_header: impl Fn(&[String]) -> bool) -> Option<Row> {
        let keys = |row: &Row| row.cells().map(title_key).collect::<Vec<_>>();
        let at = self.rows.iter().take(FIRST_ROWS).position(|row| is_header(&keys(row)))?;
        self.rows.drain(..=at).next_back()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(bytes: &[u8]) -> Vec<(u64, Vec<String>)> {
        let table = Table::read(bytes).unwrap();
        table
            .rows
            .into_iter()
            .map(|row| (row.line, row.cells().map(str::to_owned).collect()))
            .collect()
    }

    #[test]
    fn all_encodings_and_separators_give_the_same_rows() {
        let clean = "user,name\nann,Jürgen\nbob,\"Carlo & Sons, Ltd\"\n";
        let want = rows(clean.as_bytes());
        assert_eq!(want.len(), 3);
        let utf_16 = |text: &str, big: bool, bom: bool| -> Vec<u8> {
            let units = bom.then_some(0xfeff).into_iter().chain(text.encode_utf16());
            units.flat_map(|u| if big { u.to_be_bytes() } else { u.to_le_bytes() }).collect()
        };
        let (latin, _, _) = encoding_rs::WINDOWS_1252.encode(clean);
        let same = [
            format!("\u{feff}{clean}").into_bytes(),
            clean.replace('\n', "\r\n").into_bytes(),
            clean.replace('\n', "\r").into_bytes(),
            "user;name\nann;Jürgen\nbob;\"Carlo & Sons, Ltd\"\n".as_bytes().to_vec(),
            "user\tname\nann\tJürgen\nbob\tCarlo & Sons, Ltd".as_bytes().to_vec(),
            " user , name \nann, Jürgen\nbob,\"Carlo & Sons, Ltd\"".as_bytes().to_vec(),
            latin.into_owned(),
            utf_16(clean, false, true),
            utf_16(clean, true, true),
        ];
        for (n, bytes) in same.iter().enumerate() {
            assert_eq!(rows(bytes), want, "variant {n}");
        }
        // Without a byte order mark, UTF-16 has to be named.
        let unmarked = utf_16(clean, false, false);
        assert!(Table::read(&unmarked).unwrap_err().to_string().contains("--encoding"));
        assert_eq!(decode(&unmarked, Some(encoding_rs::UTF_16LE)).unwrap().text, clean);
        let declared = rows("sep=;\nuser;name\nann;x,y\n".as_bytes());
        assert_eq!(declared[1], (3, vec!["ann".to_owned(), "x,y".to_owned()]));
    }

    #[test]
    fn text_above_the_header_and_empty_rows_are_skipped() {
        let text = "Customers of 2026,,\n,,\nUser Name,Rate-Down,Note\n\nann,100M,\n,,\n";
        let mut table = Table::read(text.as_bytes()).unwrap();
        let titles = table.take_titles(|keys| keys[0] == "username").unwrap();
        assert_eq!((titles.line, title_key(titles.cell(1))), (3, "ratedown".to_owned()));
        assert_eq!(table.rows.iter().map(|row| row.line).collect::<Vec<_>>(), [5]);
        assert_eq!(Table::read(b"").unwrap_err(), TableError::Empty);
        assert_eq!(Table::read(b"\n,,\n").unwrap_err(), TableError::Empty);
        assert_eq!(Table::read(b"PK\x03\x04\x00\x00ab\x00cd").unwrap_err(), TableError::Binary);
    }
}
