//! Tolerant CSV reader for spreadsheet exports: detects the encoding and the separator, and skips text or empty rows
//! above the header.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use std::collections::BTreeMap;

/// Cell separators, most likely first.
const SEPARATORS: [u8; 4] = [b',', b';', b'\t', b'|'];
/// Number of rows examined to detect the separator and the header.
const FIRST_ROWS: usize = 20;

/// One row, with trimmed cells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// Line number on which the row starts, counted from 1.
    pub line: u64,
    /// Cells, left to right.
    pub cells: Vec<String>,
    /// The cells that quoted spaces or a leading apostrophe were removed from, by index.
    verbatim: BTreeMap<usize, String>,
}

impl Row {
    pub(crate) fn new(line: u64, cells: Vec<String>) -> Self {
        Self { line, cells, verbatim: BTreeMap::new() }
    }

    /// Returns a cell; empty if the row is too short.
    pub(crate) fn cell(&self, at: usize) -> &str {
        self.cells.get(at).map_or("", String::as_str)
    }

    /// Returns a cell as it is in the file, for passwords. Only spaces outside quotes are removed.
    pub(crate) fn verbatim(&self, at: usize) -> &str {
        self.verbatim.get(&at).map_or_else(|| self.cell(at), String::as_str)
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
    /// The file is binary, such as a native spreadsheet or an image.
    #[error("the file is not text: save it as CSV")]
    Binary,
    /// A row cannot be parsed.
    #[error("line {line}: {why}")]
    Row {
        /// Line number, counted from 1.
        line: u64,
        /// The parser's error message.
        why: String,
    },
}

/// Detects the encoding: by BOM, then UTF-16 without BOM, then UTF-8, falling back to Windows-1252.
fn encoding(bytes: &[u8]) -> &'static Encoding {
    if let Some((encoding, _)) = Encoding::for_bom(bytes) {
        return encoding;
    }
    // In UTF-16, every other byte of ASCII text is zero.
    let head = &bytes[..bytes.len().min(1000)];
    let empty = |place: usize| head.iter().skip(place).step_by(2).filter(|o| **o == 0).count();
    match (empty(0) * 4 > head.len(), empty(1) * 4 > head.len()) {
        (false, true) => UTF_16LE,
        (true, false) => UTF_16BE,
        _ if std::str::from_utf8(bytes).is_ok() => UTF_8,
        _ => WINDOWS_1252,
    }
}

/// The text of a file, with `\n` as its line ending.
pub(crate) struct Decoded {
    pub(crate) text: String,
    pub(crate) encoding: &'static Encoding,
    /// Whether some bytes were invalid in that encoding.
    pub(crate) is_malformed: bool,
}

/// Decodes a file. A byte order mark takes precedence over `given`.
pub(crate) fn decode(
    bytes: &[u8],
    given: Option<&'static Encoding>,
) -> Result<Decoded, TableError> {
    let (text, encoding, is_malformed) = given.unwrap_or_else(|| encoding(bytes)).decode(bytes);
    if text.contains('\0') {
        return Err(TableError::Binary);
    }
    Ok(Decoded { text: text.replace("\r\n", "\n").replace('\r', "\n"), encoding, is_malformed })
}

/// Returns the cells of a record that [`unescape_cell`] would alter. `raw` is the record's text.
fn verbatim_cells(record: &csv::StringRecord, raw: &str) -> BTreeMap<usize, String> {
    let verbatim = |(at, cell): (usize, &str)| {
        let is_quoted = || raw.contains(&format!("\"{}\"", cell.replace('"', "\"\"")));
        if cell.trim().len() < cell.len() && is_quoted() {
            return Some((at, cell.to_owned()));
        }
        cell.trim().starts_with('\'').then(|| (at, cell.trim().to_owned()))
    };
    record.iter().enumerate().filter_map(verbatim).collect()
}

/// Trims a cell and removes the apostrophe that [`safe_cell`] puts before a formula.
fn unescape_cell(cell: &str) -> String {
    let cell = cell.trim();
    let escaped = cell.strip_prefix('\'').filter(|rest| is_formula(rest));
    escaped.unwrap_or(cell).to_owned()
}

fn is_formula(cell: &str) -> bool {
    cell.starts_with(['=', '+', '-', '@', '\t', '\r'])
}

/// Escapes a cell so that a spreadsheet does not evaluate it as a formula.
#[must_use]
pub fn safe_cell(text: &str) -> String {
    let is_number = text.parse::<f64>().is_ok();
    if is_formula(text) && !is_number { format!("'{text}") } else { text.to_owned() }
}

fn read(text: &str, separator: u8, rows_max: usize) -> Result<Vec<Row>, TableError> {
    let mut reader = csv::ReaderBuilder::new();
    reader.has_headers(false).flexible(true).delimiter(separator);
    let mut rows = Vec::new();
    let (mut reader, mut row) = (reader.from_reader(text.as_bytes()), csv::StringRecord::new());
    let malformed = |error: csv::Error| TableError::Row {
        line: error.position().map_or(0, csv::Position::line),
        why: error.to_string(),
    };
    while reader.read_record(&mut row).map_err(malformed)? {
        // The reported position includes empty lines before the row; skip them.
        let offset = |at: &csv::Position| usize::try_from(at.byte()).unwrap_or(usize::MAX);
        let start = row.position().unwrap_or(reader.position());
        let raw = text.get(offset(start)..offset(reader.position())).unwrap_or_default();
        let empty = raw.bytes().take_while(|byte| *byte == b'\n').count();
        let line = start.line() + u64::try_from(empty).unwrap_or(0);
        let cells: Vec<String> = row.iter().map(unescape_cell).collect();
        // The `mysql` client draws borders around its tables.
        let is_border = raw.trim().starts_with("+--") && raw.trim().ends_with("--+");
        if !is_border && cells.iter().any(|cell| !cell.is_empty()) {
            rows.push(Row { line, cells, verbatim: verbatim_cells(&row, raw) });
        }
        if rows.len() >= rows_max {
            break;
        }
    }
    Ok(rows)
}

/// Picks the separator that splits the most rows into the same number of cells (at least two).
fn separator(text: &str) -> u8 {
    let score = |separator: &u8| {
        let widths: Vec<usize> = read(text, *separator, FIRST_ROWS)
            .map(|rows| rows.iter().map(|row| row.cells.len()).filter(|n| *n > 1).collect())
            .unwrap_or_default();
        let count_equal = |width: &usize| widths.iter().filter(|other| *other == width).count();
        widths.iter().map(count_equal).max().unwrap_or(0)
    };
    // On a tie, the first separator wins.
    SEPARATORS.into_iter().rev().max_by_key(score).unwrap_or(b',')
}

impl Table {
    /// Parses a file.
    ///
    /// # Errors
    /// [`TableError`] if the file is empty, binary or has a malformed row.
    pub fn read(bytes: &[u8]) -> Result<Self, TableError> {
        Self::parse(&decode(bytes, None)?.text)
    }

    pub(crate) fn parse(text: &str) -> Result<Self, TableError> {
        // Excel may declare the separator in a leading `sep=` line.
        let declared = text.strip_prefix("sep=").and_then(|rest| rest.as_bytes().first().copied());
        let separator =
            declared.filter(|declared| *declared != b'\n').unwrap_or_else(|| separator(text));
        let mut rows = read(text, separator, usize::MAX)?;
        if declared.is_some() {
            rows.remove(0);
        }
        if rows.is_empty() { Err(TableError::Empty) } else { Ok(Self { rows }) }
    }

    /// Removes and returns the header row, dropping the rows above it. The header is the first of the leading rows that
    /// `is_header` accepts.
    pub fn take_titles(&mut self, is_header: impl Fn(&[String]) -> bool) -> Option<Row> {
        let keys = |row: &Row| row.cells.iter().map(|cell| title_key(cell)).collect::<Vec<_>>();
        let at = self.rows.iter().take(FIRST_ROWS).position(|row| is_header(&keys(row)))?;
        self.rows.drain(..=at).next_back()
    }
}

/// Normalises a column title so that `Rate down`, `rate_down` and `RATE-DOWN` are equal.
pub fn title_key(title: &str) -> String {
    title.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(bytes: &[u8]) -> Vec<(u64, Vec<String>)> {
        let table = Table::read(bytes).unwrap();
        table.rows.into_iter().map(|row| (row.line, row.cells)).collect()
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
        let (latin, _, _) = WINDOWS_1252.encode(clean);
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
            utf_16(clean, false, false),
            utf_16(clean, true, false),
        ];
        for (n, bytes) in same.iter().enumerate() {
            assert_eq!(rows(bytes), want, "variant {n}");
        }
        let declared = rows("sep=;\nuser;name\nann;x,y\n".as_bytes());
        assert_eq!(declared[1], (3, vec!["ann".to_owned(), "x,y".to_owned()]));
    }

    #[test]
    fn text_above_the_header_and_empty_rows_are_skipped() {
        let text = "Customers of 2026,,\n,,\nUser Name,Rate-Down,Note\n\nann,100M,\n,,\n";
        let mut table = Table::read(text.as_bytes()).unwrap();
        let titles = table.take_titles(|keys| keys[0] == "username").unwrap();
        assert_eq!((titles.line, title_key(&titles.cells[1])), (3, "ratedown".to_owned()));
        assert_eq!(table.rows.iter().map(|row| row.line).collect::<Vec<_>>(), [5]);
        assert_eq!(Table::read(b"").unwrap_err(), TableError::Empty);
        assert_eq!(Table::read(b"\n,,\n").unwrap_err(), TableError::Empty);
        assert_eq!(Table::read(b"PK\x03\x04\x00\x00ab\x00cd").unwrap_err(), TableError::Binary);
    }

    #[test]
    fn formula_escaping_round_trips() {
        for text in ["=1+1", "+1 555 0100", "-x", "@cmd", "it's", "-5", "'quoted'"] {
            let safe = safe_cell(text);
            assert!(!is_formula(&safe) || safe == "-5", "{safe}");
            assert_eq!(unescape_cell(&safe), text);
        }
    }
}
