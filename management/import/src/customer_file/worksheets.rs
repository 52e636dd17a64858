//! Chooses the sheets of a workbook that list customers.

use super::columns::Columns;
use super::examples::shortened;
use super::options::Options;
use super::sheet::{SHEET_TITLE, Sheet};
use super::titles::Title;
use super::values::are_credentials;
use super::{Field, NO_HEADER, file_error, layout, words};
use crate::table::Row;
use crate::table::workbook::Worksheet;
use api::ApiError;
use api::text::title_key;
use api::types::import::{ImportAnswer, ImportOption, ImportQuestion};
use std::collections::BTreeMap;

/// The customers of a workbook.
pub(super) struct Chosen {
    pub(super) sheet: Sheet,
    /// Asked if several sheets list customers.
    pub(super) question: Option<ImportQuestion>,
    /// The sheets that are not read.
    pub(super) unused: Vec<String>,
}

/// A sheet that has a header.
struct List {
    number: usize,
    name: String,
    sheet: Sheet,
}

impl List {
    /// Whether it is more than a list of plans or payments, which also has a "Name" or a "Login".
    fn is_of_customers(&self) -> bool {
        let mut fields = self.sheet.titles.iter().map(|title| Title::new(title).field());
        fields.any(|field| matches!(field, Some(Field::Password | Field::Mac)))
            || words::marks_blocked(&self.name)
    }
}

fn is_named(name: &str, sheet: &Worksheet) -> bool {
    name == title_key(&sheet.name) || name == sheet.number.to_string()
}

fn have_same_titles(lists: &[List]) -> bool {
    lists.iter().all(|list| list.sheet.titles == lists[0].sheet.titles)
}

fn question(lists: &[List]) -> ImportQuestion {
    let mut answers = Vec::new();
    if have_same_titles(lists) {
        let values = lists.iter().map(|list| list.number.to_string()).collect();
        answers.push(ImportAnswer {
            meaning: "all of them".to_owned(),
            option: ImportOption::Sheets,
            values,
        });
    }
    for List { number, name, sheet } in lists {
        let meaning = format!("only {:?}, with {} rows", shortened(name), sheet.rows.len());
        answers.push(ImportAnswer::new(ImportOption::Sheets, number.to_string(), meaning));
    }
    let message = "has several sheets with customers. Which are to be read?".to_owned();
    ImportQuestion { path: "file".to_owned(), message, answers }
}

/// Returns, for each customer, the name of the sheet of debtors that has the customer's login or name.
fn find_debtors<'a>(
    sheet: &Sheet,
    debtors: &'a [Worksheet],
    options: &Options,
) -> Vec<Option<&'a str>> {
    if debtors.is_empty() {
        return Vec::new();
    }
    let columns = Columns::of(sheet, options);
    let naming = Vec::from_iter(columns.0.iter().filter(|column| {
        // A later answer may make any such column the login.
        let may_be_login =
            !columns.has(Field::Username) && are_credentials(&sheet.values(column.at));
        may_be_login || matches!(column.field, Field::Username | Field::FullName | Field::Mac)
    }));
    let mut rows_by_name = BTreeMap::<String, Vec<usize>>::new();
    for (at, row) in sheet.rows.iter().enumerate() {
        for column in &naming {
            rows_by_name.entry(title_key(row.cell(column.at))).or_default().push(at);
        }
    }
    rows_by_name.remove("");

    let mut found = vec![None; sheet.rows.len()];
    for Worksheet { name, table, .. } in debtors {
        for cell in table.rows.iter().flat_map(Row::cells) {
            for at in rows_by_name.remove(&title_key(cell)).unwrap_or_default() {
                found[at] = Some(name.as_str());
            }
        }
    }
    found
}

/// Whether the names of the sheets that are read may say who is blocked.
fn may_name_states(lists: &[List]) -> bool {
    if let [only] = lists {
        return words::marks_blocked(&only.name);
    }
    // Without a column of states, a sheet of any name may be the one of former customers.
    lists
        .iter()
        .any(|list| !list.sheet.has_state_title() || words::marks_blocked_or_former(&list.name))
}

/// Joins sheets with the same titles. A workbook may keep its blocked customers on a sheet of their own, or list them
/// again on one of the unread sheets in `debtors`. The names of the sheets then become a column.
fn join(lists: Vec<List>, debtors: &[Worksheet], options: &Options) -> Sheet {
    let has_states = may_name_states(&lists);
    let mut joined = Sheet::default();
    let mut names = Vec::new();
    for List { name, sheet, .. } in lists {
        joined.line = sheet.line;
        joined.titles = sheet.titles;
        let width = joined.titles.len();
        for row in sheet.rows {
            joined.rows.push(row.with_cells((0..width).map(|at| row.verbatim(at))));
        }
        names.resize(joined.rows.len(), if has_states { name } else { String::new() });
    }
    for (name, found) in names.iter_mut().zip(find_debtors(&joined, debtors, options)) {
        if let Some(found) = found {
            *name = shortened(found);
        }
    }
    if names.iter().any(|name| !name.is_empty()) {
        joined.sheet_names_at = Some(joined.titles.len());
        joined.add_column(SHEET_TITLE, &names);
    }
    joined
}

pub(super) fn choose(mut all: Vec<Worksheet>, options: &Options) -> Result<Chosen, ApiError> {
    let mut unused = Vec::from_iter(all.iter().map(|sheet| (sheet.number, shortened(&sheet.name))));
    let mut debtors =
        Vec::from_iter(all.iter().filter(|sheet| words::marks_blocked(&sheet.name)).cloned());
    let is_given = !options.sheets.is_empty();
    if let Some(name) =
        options.sheets.iter().find(|name| !all.iter().any(|sheet| is_named(name, sheet)))
    {
        return Err(file_error(format!("has no sheet {name:?}")));
    }
    if is_given {
        all.retain(|sheet| options.sheets.iter().any(|name| is_named(name, sheet)));
    }

    let mut lists = Vec::new();
    for Worksheet { number, name, table } in all {
        match layout::sheet(table, options) {
            Some(mut sheet) => {
                // Cells cannot shift in a workbook, so one beyond the titles is in a column without a title.
                let width = sheet.rows.iter().map(|row| row.cells().len()).max().unwrap_or(0);
                sheet.titles.resize(width.max(sheet.titles.len()), String::new());
                lists.push(List { number, name: shortened(&name), sheet });
            }
            None if is_given => return Err(file_error(format!("sheet {number} {NO_HEADER}"))),
            None => {}
        }
    }
    if lists.is_empty() {
        return Err(file_error(NO_HEADER));
    }
    if !is_given && lists.iter().any(List::is_of_customers) {
        lists.retain(List::is_of_customers);
    }

    let question = if is_given || lists.len() == 1 { None } else { Some(question(&lists)) };
    if !have_same_titles(&lists) {
        if is_given {
            return Err(file_error("has different titles on these sheets: import them one by one"));
        }
        lists.truncate(1);
    }
    unused.retain(|(number, _)| !lists.iter().any(|list| list.number == *number));
    debtors.retain(|sheet| !lists.iter().any(|list| list.number == sheet.number));
    let unused = unused.into_iter().map(|(_, name)| format!("the sheet {name}")).collect();
    Ok(Chosen { sheet: join(lists, &debtors, options), question, unused })
}
