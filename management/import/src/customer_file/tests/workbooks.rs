//! Workbooks in `.xlsx` format.

use super::*;
use serde_json::json;
use std::io::{Cursor, Write as _};
use zip::write::{SimpleFileOptions, ZipWriter};

const RELATIONSHIPS: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";

/// Converts CSV to a sheet's rows. A cell that begins with `#` is a number, one with `@` a date's serial number,
/// and one with `%` or `&` a number in a format with zeros. One with `~` is struck through.
fn rows(text: &str) -> String {
    let cell = |cell: &str| match cell.split_at_checked(1) {
        Some(("#", number)) => format!("<c><v>{number}</v></c>"),
        Some(("@", day)) => format!("<c s=\"1\"><v>{day}</v></c>"),
        Some(("%", number)) => format!("<c s=\"2\"><v>{number}</v></c>"),
        Some(("&", number)) => format!("<c s=\"3\"><v>{number}</v></c>"),
        Some(("~", text)) => format!("<c s=\"4\" t=\"inlineStr\"><is><t>{text}</t></is></c>"),
        _ => format!("<c t=\"inlineStr\"><is><t>{cell}</t></is></c>"),
    };
    text.lines()
        .map(|line| format!("<row>{}</row>", String::from_iter(line.split(',').map(cell))))
        .collect()
}

/// Returns a workbook with these sheets, each a name and its rows, and with one shared string.
fn workbook(sheets: &[(&str, String)], shared: &str) -> Vec<u8> {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    let mut add = |path: &str, xml: String| {
        zip.start_file(path, SimpleFileOptions::default()).unwrap();
        zip.write_all(xml.as_bytes()).unwrap();
    };
    let mut listed = String::new();
    let mut links = String::new();
    for (n, (name, rows)) in sheets.iter().enumerate() {
        listed += &format!(r#"<sheet name="{name}" sheetId="{n}" r:id="r{n}"/>"#);
        links += &format!(
            r#"<Relationship Id="r{n}" Type="{RELATIONSHIPS}/worksheet" Target="worksheets/s{n}.xml"/>"#
        );
        let (rows, merged) = rows.split_at(rows.find("<mergeCells>").unwrap_or(rows.len()));
        let xml = format!(
            r#"<worksheet><dimension ref="A1:XFD1048576"/><sheetData>{rows}</sheetData>{merged}</worksheet>"#
        );
        add(&format!("xl/worksheets/s{n}.xml"), xml);
    }
    let root = format!(
        r#"<Relationship Id="r" Type="{RELATIONSHIPS}/officeDocument" Target="xl/workbook.xml"/>"#
    );
    add("_rels/.rels", format!("<Relationships>{root}</Relationships>"));
    add("xl/_rels/workbook.xml.rels", format!("<Relationships>{links}</Relationships>"));
    add(
        "xl/workbook.xml",
        format!(r#"<workbook xmlns:r="{RELATIONSHIPS}"><sheets>{listed}</sheets></workbook>"#),
    );
    add("xl/sharedStrings.xml", format!("<sst><si><t>{shared}</t></si></sst>"));
    let formats = r#"<numFmts><numFmt numFmtId="164" formatCode="0000"/>
        <numFmt numFmtId="165" formatCode="&quot;C&quot;00\-00"/></numFmts>
        <fonts><font><sz val="11"/></font><font><strike/></font></fonts>
        <cellXfs><xf numFmtId="0"/><xf numFmtId="14"/><xf numFmtId="164"/><xf numFmtId="165"/>
        <xf numFmtId="0" fontId="1"/></cellXfs>"#;
    add("xl/styles.xml", format!("<styleSheet>{formats}</styleSheet>"));
    zip.finish().unwrap().into_inner()
}

fn read_book(bytes: &[u8]) -> Vec<String> {
    read_with(bytes, &ImportQuery::default())
}

#[test]
fn numbers_and_dates_are_read_as_they_are_shown() {
    let customers =
        rows("Customers\nLogin,Password,Expiry,Note\n#1001,#123456789012,@46000\nb,x,,#2.5");
    let book = workbook(&[("Plans", rows("Name,Download\nhome,#50")), ("List", customers)], "");
    assert_eq!(
        read_book(&book),
        ["1001 password=123456789012 state=suspended", "b password=x note=2.5"]
    );
    let file = CustomerFile::read(&book, &ImportQuery::default(), NOW).unwrap();
    assert_eq!(file.unused, ["the sheet Plans"]);

    let rounded = workbook(&[("List", rows("Login,Password\na,#1234567890123450000"))], "");
    assert!(read_book(&rounded)[0].contains("rounded"));
}

#[test]
fn several_sheets_of_customers_are_asked_about_and_their_names_may_be_states() {
    let sheets =
        [("Active", rows("Login,Password\na,x")), ("Suspended", rows("Login,Password\nb,y"))];
    let book = workbook(&sheets, "");
    let asked = read_book(&book);
    assert!(
        asked[0].contains("--sheet 1 --sheet 2") && asked[1].contains("--column 3=state"),
        "{asked:?}"
    );
    let both = options(json!({ "sheets": "1,2", "columns": "3=state" }));
    assert_eq!(
        read_with(&book, &both),
        ["a password=x state=active", "b password=y state=suspended"]
    );
    assert_eq!(read_with(&book, &options(json!({ "sheets": "active" }))), ["a password=x"]);
    assert!(read_with(&book, &options(json!({ "sheets": "suspended" })))[0].starts_with('!'));
    assert!(read_with(&book, &options(json!({ "sheets": "3" })))[0].contains("has no sheet"));
}

/// Replaces the unpacked size that the headers of a workbook's first part declare.
fn with_declared_size(mut book: Vec<u8>, size: u32) -> Vec<u8> {
    let central = book.windows(4).position(|bytes| bytes == b"PK\x01\x02").unwrap();
    for at in [22, central + 24] {
        book[at..at + 4].copy_from_slice(&size.to_le_bytes());
    }
    book
}

#[test]
fn a_workbook_is_bounded_whatever_it_declares() {
    let list = rows("Login,Password\na,x");
    let small = workbook(&[("List", list.clone())], "");
    let far = |cell: &str| format!(r#"{list}<row r="1048576"><c r="{cell}"><v>7</v></c></row>"#);
    let repeated = r#"<row><c t="s"><v>0</v></c></row>"#.repeat(200);
    for (book, want) in [
        (with_declared_size(small.clone(), 129 << 20), "more than 128 MiB"),
        (with_declared_size(small.clone(), 10), "is damaged"),
        (workbook(&[("List", repeated)], &"x".repeat(1 << 20)), "more than 128 MiB"),
        (workbook(&[("List", far("XFD1048576"))], ""), "more than 200 columns"),
        (workbook(&[("List", far("A1048576"))], ""), "7"),
        (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1".to_vec(), "is an .xls file"),
    ] {
        let lines = read_book(&book);
        assert!(lines.last().unwrap().contains(want), "{lines:?}");
    }
    for len in (4..small.len()).step_by(7) {
        assert!(read_book(&small[..len])[0].contains("is damaged"));
    }
}

#[test]
fn a_number_keeps_the_zeros_of_its_format() {
    let book = workbook(&[("List", rows("Login,Password\n&123,%42\nb,%123456"))], "");
    assert_eq!(read_book(&book), ["C01-23 password=0042", "b password=123456"]);
}

#[test]
fn a_merged_cell_applies_to_each_of_its_rows() {
    let list = rows("Login,Status,Contact\n,,Street\na,Suspended\nb,\nc,");
    let ranges = ["A1:A2", "B1:B2", "B3:B4"].map(|range| format!(r#"<mergeCell ref="{range}"/>"#));
    let book =
        workbook(&[("List", format!("{list}<mergeCells>{}</mergeCells>", ranges.concat()))], "");
    assert_eq!(read_book(&book), ["a state=suspended", "b state=suspended", "c"]);
}

#[test]
fn a_value_that_a_spreadsheet_has_lost_is_refused() {
    for (row, want) in [
        ("a,#N/A,home", "! line 2, Password: is the error"),
        ("a,x,#REF!", "! line 2, Plan: is the error"),
        ("9.19877E+11,x,home", "! line 2, Login: is a number that"),
    ] {
        assert!(read(&format!("Login,Password,Plan\n{row}"))[0].starts_with(want), "{row}");
    }
}

#[test]
fn a_sheet_of_debtors_marks_the_customers_of_another_sheet() {
    let sheets =
        [("List", rows("Login,Password\na,x\nb,y")), ("Cut off", rows("Login,Owes\nB,#50"))];
    let book = workbook(&sheets, "");
    assert!(read_book(&book)[0].contains("--column 3=state"));
    let answered = read_with(&book, &options(json!({ "columns": "3=state" })));
    assert_eq!(answered, ["a password=x", "b password=y state=suspended"]);
}

/// Returns the states that the proposed answers give to two customers on one sheet and a third on another.
fn proposed_states(first: &str, second: &str) -> Vec<UserState> {
    let sheets = [(first, rows("Login,Password\na,x\nb,y")), (second, rows("Login,Password\nc,z"))];
    let file = CustomerFile::read(&workbook(&sheets, ""), &ImportQuery::default(), NOW).unwrap();
    file.rows.iter().filter_map(|row| row.request.state).collect()
}

#[test]
fn a_sheet_of_former_customers_is_kept_out_whatever_its_name() {
    for name in ["Bajas", "Cancelados", "Отключенные", "Former customers", "Archive", "Të larguar"]
    {
        let want = [UserState::Active, UserState::Active, UserState::Suspended];
        assert_eq!(proposed_states("Activos", name), want, "{name}");
    }
}

#[test]
fn the_sheet_of_current_customers_is_proposed_as_active() {
    use UserState::{Active, Suspended};
    assert_eq!(proposed_states("Customers", "Disconnected"), [Active, Active, Suspended]);
    assert_eq!(proposed_states("Klientët", "Të larguar"), [Active, Active, Suspended]);
    assert_eq!(proposed_states("Old customers", "Customers"), [Suspended, Suspended, Active]);
}

#[test]
fn a_workbook_without_states_gets_a_warning() {
    for (list, want) in [("Login,Password\na,x", &[NO_STATES][..]), ("Login,Status\na,on", &[])] {
        let book = workbook(&[("List", rows(list))], "");
        let file = CustomerFile::read(&book, &ImportQuery::default(), NOW).unwrap();
        assert_eq!(file.warnings.first, want);
    }
}

#[test]
fn a_hidden_row_is_refused_unless_the_file_says_its_state() {
    let cases = [
        (
            "Login,Password\na,x",
            r#"<row r="7" hidden="1"><c><v>1001</v></c></row>"#,
            vec!["line 7"],
        ),
        ("Login,Password\na,x", r#"<row hidden="true"><c s="1"/></row>"#, vec![]),
        ("Status,Login\non,a", &rows("on,b").replace("<row>", r#"<row hidden="1">"#), vec![]),
    ];
    for (shown, hidden, want) in cases {
        let book = workbook(&[("List", rows(shown) + hidden)], "");
        let file = CustomerFile::read(&book, &ImportQuery::default(), NOW).unwrap();
        let places = Vec::from_iter(file.errors.to_list().into_iter().map(|error| error.path));
        assert_eq!(places, want, "{hidden}");
    }
}

#[test]
fn a_row_that_is_struck_through_is_no_active_customer() {
    let list = "Login,Password,Status,Phone\n~a,~x,~active,~1\n~b,x,active,2\nc,x,active,~3\n\
                ~d,~old,~active,~4\nd,new,active,4";
    let book = workbook(&[("List", rows(list))], "");
    let file = CustomerFile::read(&book, &ImportQuery::default(), NOW).unwrap();
    let states = Vec::from_iter(file.rows.iter().map(|row| (row.line, row.request.state.unwrap())));
    let [active, suspended] = [UserState::Active, UserState::Suspended];
    assert_eq!(states, [(4, active), (6, active), (3, suspended), (2, suspended)]);
    assert_eq!(file.skipped, 1);

    // Without states, the other customers keep theirs.
    let book = workbook(&[("List", rows("Login,Password\na,x\n~b,~y"))], "");
    assert_eq!(read_book(&book), ["a password=x", "b password=y state=suspended"]);
}
