//! Reads the sheets of an `.xlsx` workbook as tables of text.

use super::{COLUMNS_MAX, ROWS_MAX, Row, Table, TableError};
use calamine::{DataRef, Reader as _, SheetType, SheetVisible, Xlsx};
use quick_xml::events::Event;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{BufRead, BufReader, Cursor, Read as _};
use zip::ZipArchive;

/// Maximum size of a workbook's unpacked parts, and of the text of its cells.
pub(crate) const UNPACKED_BYTES_MAX: u64 = 128 << 20;
/// Maximum size of its styles. They take many times their size in memory.
const STYLES_BYTES_MAX: u64 = 4 << 20;
const SHEETS_MAX: usize = 64;
/// The memory that a cell takes in a [`Row`] besides its text.
const CELL_BYTES: u64 = 4;
/// Spreadsheets keep 15 digits of a number, so one this large has lost some.
const ROUNDED_FROM: f64 = 1e15;
/// A longer number format is ignored, which bounds the effort for a cell.
const FORMAT_BYTES_MAX: usize = 64;

/// The start of a ZIP archive.
const ZIP: &[u8] = b"PK\x03\x04";
/// The start of a compound file: an `.xls` workbook, or an encrypted `.xlsx`.
const COMPOUND: &[u8] = b"\xd0\xcf\x11\xe0";

/// A visible sheet that is not empty.
#[derive(Clone)]
pub(crate) struct Worksheet {
    /// Its position in the workbook, counted from 1.
    pub(crate) number: usize,
    pub(crate) name: String,
    pub(crate) table: Table,
}

pub(crate) fn is_workbook(bytes: &[u8]) -> bool {
    bytes.starts_with(ZIP) || bytes.starts_with(COMPOUND)
}

/// Returns the error for any failure of the libraries. Their messages are left out, because they may quote a cell.
fn damaged(_cause: impl Display) -> TableError {
    TableError::Workbook("is damaged or not in .xlsx format: save it as .xlsx or CSV".to_owned())
}

fn too_large() -> TableError {
    let limit = UNPACKED_BYTES_MAX >> 20;
    TableError::Workbook(format!("unpacks to more than {limit} MiB: split it, or save it as CSV"))
}

/// Refuses an archive that unpacks beyond the limits, before any of it is kept in memory.
fn check_size(bytes: &[u8]) -> Result<(), TableError> {
    let mut archive = ZipArchive::new(Cursor::new(bytes)).map_err(damaged)?;
    let mut left = UNPACKED_BYTES_MAX;
    for index in 0..archive.len() {
        let part = archive.by_index(index).map_err(damaged)?;
        let declared = part.size();
        left = left.checked_sub(declared).ok_or_else(too_large)?;
        if declared > STYLES_BYTES_MAX
            && part.name_raw().to_ascii_lowercase().ends_with(b"styles.xml")
        {
            let limit = STYLES_BYTES_MAX >> 20;
            let why = format!("has more than {limit} MiB of styles: save it as CSV");
            return Err(TableError::Workbook(why));
        }

        // A header may understate the size. One byte more than it declares shows that.
        let unpacked = std::io::copy(&mut part.take(declared + 1), &mut std::io::sink());
        if unpacked.map_err(damaged)? > declared {
            return Err(damaged("a part is larger than its header says"));
        }
    }
    Ok(())
}

/// Returns the number of the first row that has a value and is hidden, by hand or by a filter. calamine does not tell.
///
/// The workbook must have passed [`read`], which bounds its size.
pub(crate) fn first_hidden_row(bytes: &[u8]) -> Result<Option<u64>, TableError> {
    let mut archive = ZipArchive::new(Cursor::new(bytes)).map_err(damaged)?;
    for index in 0..archive.len() {
        let part = archive.by_index(index).map_err(damaged)?;
        let name = part.name_raw().to_ascii_lowercase();
        if name.starts_with(b"xl/worksheets/")
            && name.ends_with(b".xml")
            && let Some(line) = hidden_row_in(BufReader::new(part)).map_err(damaged)?
        {
            return Ok(Some(line));
        }
    }
    Ok(None)
}

fn hidden_row_in(sheet: impl BufRead) -> Result<Option<u64>, quick_xml::Error> {
    let mut reader = quick_xml::Reader::from_reader(sheet);
    let mut buffer = Vec::new();
    let mut line: u64 = 0;
    let mut is_hidden = false;
    loop {
        buffer.clear();
        let event = reader.read_event_into(&mut buffer)?;
        if event == Event::Eof {
            return Ok(None);
        }
        let Event::Start(element) = event else { continue };
        match element.local_name().as_ref() {
            "row" => {
                let number = element.try_get_attribute("r")?.and_then(|r| r.value.parse().ok());
                line = number.unwrap_or(line.saturating_add(1));
                let hidden = element.try_get_attribute("hidden")?;
                is_hidden = hidden.is_some_and(|hidden| matches!(&*hidden.value, "1" | "true"));
            }
            // A cell has a value or an inline string.
            "v" | "is" if is_hidden => return Ok(Some(line)),
            _ => {}
        }
    }
}

/// Returns a cell as a CSV export would have it, with dates as YYYY-MM-DD.
fn text(value: &DataRef<'_>) -> String {
    match value {
        DataRef::Empty => String::new(),
        DataRef::SharedString(text) => text.trim().to_owned(),
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => {
            text.trim().to_owned()
        }
        DataRef::Int(number) => number.to_string(),
        DataRef::Float(number) if *number >= ROUNDED_FROM => {
            format!("{number:E}").replace('E', "E+")
        }
        DataRef::Float(number) => number.to_string(),
        DataRef::Bool(flag) => flag.to_string(),
        DataRef::Error(error) => error.to_string(),
        DataRef::DateTime(time) => {
            // Day 2,958,465 is the last of the year 9999.
            if !(0.0..=2_958_465.0).contains(&time.as_f64()) {
                return time.as_f64().to_string();
            }
            let (year, month, day, ..) = time.to_ymd_hms_milli();
            format!("{year:04}-{month:02}-{day:02}")
        }
    }
}

/// Writes the digits of a whole number in a format such as `0000` or `"C-"000`; `None` for any other kind of format.
fn formatted(digits: &str, format: &str) -> Option<String> {
    if format.len() > FORMAT_BYTES_MAX || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    // The texts around the places for digits. Further sections of a format are for negative numbers and the like.
    let mut texts = vec![String::new()];
    let mut chars = format.split(';').next()?.chars();
    while let Some(c) = chars.next() {
        match c {
            '0' => texts.push(String::new()),
            '"' => texts.last_mut()?.extend(chars.by_ref().take_while(|c| *c != '"')),
            '\\' => texts.last_mut()?.push(chars.next()?),
            '-' | '+' | ' ' | '(' | ')' => texts.last_mut()?.push(c),
            _ => return None,
        }
    }
    let (prefix, suffixes) = texts.split_first()?;
    if suffixes.is_empty() {
        return None;
    }

    let padded = format!("{digits:0>places$}", places = suffixes.len());
    let (surplus, placed) = padded.split_at(padded.len() - suffixes.len());
    let mut shown = format!("{prefix}{surplus}");
    for (digit, suffix) in placed.chars().zip(suffixes) {
        shown.push(digit);
        shown.push_str(suffix);
    }
    Some(shown.trim().to_owned())
}

/// The cells that are merged over several rows. The file has their text only in the first, but it applies to each.
#[derive(Default)]
struct Merged {
    /// The last row of each, by its first row and its column.
    last_rows: BTreeMap<(u32, u32), u32>,
    /// The last row and the text of the latest one in each column.
    latest: BTreeMap<usize, (u32, String)>,
}

impl Merged {
    /// Remembers the text of a cell, if it is merged.
    fn note(&mut self, position: (u32, u32), text: &str) {
        if let Some(&last_row) = self.last_rows.get(&position) {
            self.latest.insert(position.1 as usize, (last_row, text.to_owned()));
        }
    }

    /// Returns the columns and texts that reach into a row from above.
    fn reaching(&self, row: u32) -> Vec<(usize, String)> {
        let reaching = self.latest.iter().filter(|(_, (last_row, _))| row <= *last_row);
        reaching.map(|(column, (_, text))| (*column, text.clone())).collect()
    }
}

/// A workbook while its sheets are read.
struct Workbook<'a> {
    xlsx: Xlsx<Cursor<&'a [u8]>>,
    /// What the cells may still take. Many can share one long string, so the archive's size does not bound that.
    bytes_left: u64,
}

impl Workbook<'_> {
    /// Reads a sheet cell by cell, so that its declared dimensions and its empty areas cost nothing.
    fn rows(&mut self, name: &str) -> Result<Vec<Row>, TableError> {
        let mut merged = Merged::default();
        for range in self.xlsx.merge_cells_by_sheet_name(name).map_err(damaged)? {
            if range.end.0 > range.start.0 {
                merged.last_rows.insert(range.start, range.end.0);
            }
        }
        let mut reader = self.xlsx.worksheet_cells_reader(name).map_err(damaged)?;
        let mut rows = Vec::new();
        let mut line = 0;
        let mut cells = Vec::new();
        let mut struck = Vec::new();
        // A sheet omits empty cells. Each row is filled to the width of those above it, as in a CSV export.
        let mut width = 0;
        while let Some((cell, style)) = reader.next_cell_with_style_id().map_err(damaged)? {
            let mut text = text(cell.get_value());
            if matches!(cell.get_value(), DataRef::Int(_) | DataRef::Float(_))
                && let Some(style) = reader.styles().get(style)
                && let Some(format) = &style.number_format
                && let Some(shown) = formatted(&text, &format.format_code)
            {
                text = shown;
            }
            if text.is_empty() {
                continue;
            }
            let (row, column) = cell.get_position();
            let column = column as usize;
            if column >= COLUMNS_MAX {
                return Err(TableError::TooWide);
            }
            if u64::from(row) + 1 != line && !cells.is_empty() {
                rows.push(Row {
                    struck: struck.drain(..).collect(),
                    ..Row::new(line, cells.drain(..))
                });
            }
            if rows.len() >= ROWS_MAX {
                return Err(TableError::TooLong);
            }

            line = u64::from(row) + 1;
            width = width.max(column + 1);
            let font = reader.styles().get(style).and_then(|style| style.font.as_ref());
            if font.is_some_and(|font| font.strikethrough) {
                struck.push(column);
                self.bytes_left = self.bytes_left.saturating_sub(size_of::<usize>() as u64);
            }
            let mut filled = if cells.is_empty() { merged.reaching(row) } else { Vec::new() };
            merged.note(cell.get_position(), &text);
            filled.push((column, text));
            for (column, text) in filled {
                let cost = text.len() as u64 + CELL_BYTES * (width - cells.len()) as u64;
                self.bytes_left = self.bytes_left.checked_sub(cost).ok_or_else(too_large)?;
                cells.resize(width, String::new());
                cells[column] = text;
            }
        }
        if !cells.is_empty() {
            rows.push(Row { struck: struck.into(), ..Row::new(line, cells) });
        }
        Ok(rows)
    }
}

/// Returns the sheets of a workbook, in their order.
pub(crate) fn read(bytes: &[u8]) -> Result<Vec<Worksheet>, TableError> {
    if bytes.starts_with(COMPOUND) {
        let why = "is an .xls file or has a password: save it as .xlsx without one, or as CSV";
        return Err(TableError::Workbook(why.to_owned()));
    }
    check_size(bytes)?;
    let xlsx = Xlsx::new(Cursor::new(bytes)).map_err(damaged)?;
    let listed = xlsx.sheets_metadata().to_vec();
    if listed.len() > SHEETS_MAX {
        return Err(TableError::Workbook(format!("has more than {SHEETS_MAX} sheets")));
    }

    let mut workbook = Workbook { xlsx, bytes_left: UNPACKED_BYTES_MAX };
    let mut sheets = Vec::new();
    for (number, sheet) in (1..).zip(listed) {
        if sheet.typ != SheetType::WorkSheet || sheet.visible != SheetVisible::Visible {
            continue;
        }
        let rows = workbook.rows(&sheet.name)?;
        if !rows.is_empty() {
            sheets.push(Worksheet { number, name: sheet.name, table: Table { rows } });
        }
    }
    if sheets.is_empty() { Err(TableError::Empty) } else { Ok(sheets) }
}
