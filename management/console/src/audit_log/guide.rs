//! Event descriptions and runbook steps, parsed from the embedded `docs/reference/events.md` and
//! `docs/operate/runbook.md`.

const EVENTS: &str = include_str!("../../../../docs/reference/events.md");
const STEPS: &str = include_str!("../../../../docs/operate/runbook.md");

/// An inline Markdown element.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Span {
    Text(String),
    Code(String),
    Strong(String),
}

/// A Markdown block: the text between two blank lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Block {
    Text(Vec<Span>),
    List(Vec<Vec<Span>>),
    Table { head: Vec<Vec<Span>>, rows: Vec<Vec<Vec<Span>>> },
}

/// If `text` starts with `open`, returns the text up to `close` and the remainder.
fn delimited<'a>(text: &'a str, open: &str, close: &str) -> Option<(&'a str, &'a str)> {
    text.strip_prefix(open)?.split_once(close)
}

/// Parses the inline Markdown that the manual uses. A link becomes its text, followed by the target file in
/// parentheses.
fn spans(mut text: &str) -> Vec<Span> {
    let mut spans = Vec::new();
    while let Some(at) = text.find(['`', '*', '[']) {
        let (plain, rest) = text.split_at(at);
        if !plain.is_empty() {
            spans.push(Span::Text(plain.to_owned()));
        }
        if let Some((code, rest)) = delimited(rest, "`", "`") {
            spans.push(Span::Code(code.to_owned()));
            text = rest;
        } else if let Some((strong, rest)) =
            delimited(rest, "**", "**").or_else(|| delimited(rest, "*", "*"))
        {
            spans.push(Span::Strong(strong.to_owned()));
            text = rest;
        } else if let Some((label, rest)) = delimited(rest, "[", "](")
            && let Some((target, rest)) = rest.split_once(')')
        {
            spans.extend(self::spans(label));
            let document = target.split('#').next().unwrap_or_default();
            if !document.is_empty() {
                spans.push(Span::Text(format!(" ({document})")));
            }
            text = rest;
        } else {
            let (mark, rest) = rest.split_at(1);
            spans.push(Span::Text(mark.to_owned()));
            text = rest;
        }
    }
    if !text.is_empty() {
        spans.push(Span::Text(text.to_owned()));
    }
    spans
}

fn cells(row: &str) -> Vec<Vec<Span>> {
    row.trim().trim_matches('|').split('|').map(|cell| spans(cell.trim())).collect()
}

/// Returns the text of a list item without its bullet or number.
fn item(line: &str) -> Option<&str> {
    if let Some(text) = line.strip_prefix("- ") {
        return Some(text);
    }
    let (number, text) = line.split_once(". ")?;
    if number.parse::<u8>().is_ok() { Some(text) } else { None }
}

/// Parses one block.
fn block(text: &str) -> Block {
    if text.starts_with('|') {
        let mut lines = text.lines();
        let head = lines.next().map(cells).unwrap_or_default();
        return Block::Table { head, rows: lines.skip(1).map(cells).collect() };
    }
    let mut items: Vec<String> = Vec::new();
    for line in text.lines() {
        match (item(line), items.last_mut()) {
            (Some(text), _) => items.push(text.to_owned()),
            (None, Some(last)) => *last = format!("{last} {}", line.trim()),
            (None, None) => return Block::Text(spans(&text.replace('\n', " "))),
        }
    }
    Block::List(items.iter().map(|item| spans(item)).collect())
}

/// Whether `text` contains `name` as a whole word: `TANDEM-CLOCK-WRONG` does not match `TANDEM-CLOCK-WRONG-AGAIN`.
fn mentions(text: &str, name: &str) -> bool {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-').any(|word| word == name)
}

/// Returns the blocks under all headings that mention `name`.
fn sections(document: &str, name: &str) -> Vec<Block> {
    let all = document.split("\n#").filter_map(|section| section.split_once('\n'));
    let own =
        all.filter(|(heading, _)| mentions(heading, name)).flat_map(|(_, text)| text.split("\n\n"));
    own.map(str::trim).filter(|text| !text.is_empty()).map(block).collect()
}

/// Whether the manual describes an event.
pub(super) fn is_known(name: &str) -> bool {
    !name.is_empty() && EVENTS.contains(&format!("\n### {name}\n"))
}

/// Returns the description of an event.
pub(super) fn meaning(name: &str) -> Vec<Block> {
    sections(EVENTS, name)
}

/// Returns the runbook steps for an event or alert; empty if it needs no urgent action.
pub(super) fn steps(name: &str) -> Vec<Block> {
    let mut steps = sections(STEPS, name);
    // The runbook also has steps in tables. A row whose first cell has the name is shown under its table's header.
    let mut head = "";
    let mut was_in_table = false;
    for line in STEPS.lines() {
        let is_in_table = line.starts_with('|');
        if is_in_table && !was_in_table {
            head = line;
        }
        let first_cell = line.trim_start_matches('|').split('|').next().unwrap_or_default();
        if is_in_table && mentions(first_cell, name) {
            steps.push(Block::Table { head: cells(head), rows: vec![cells(line)] });
        }
        was_in_table = is_in_table;
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn text(spans: &[Span]) -> String {
        let text = |span: &Span| match span {
            Span::Text(text) | Span::Code(text) | Span::Strong(text) => text.clone(),
        };
        spans.iter().map(text).collect()
    }

    #[test]
    fn inline_markdown_is_parsed_into_spans() {
        let read = spans("run `a * b`, *now*, or [let `it`](install.md#x) be [here](#y): 2 * 3");
        assert_eq!(text(&read), "run a * b, now, or let it (install.md) be here: 2 * 3");
        assert_eq!(read[1], Span::Code("a * b".to_owned()));
        assert_eq!(read[3], Span::Strong("now".to_owned()));
    }

    #[test]
    fn every_event_has_a_description_without_unparsed_markdown() {
        let headings = EVENTS.lines().filter_map(|line| line.strip_prefix("### "));
        let names: Vec<_> = headings.filter(|heading| heading.starts_with("TANDEM-")).collect();
        assert!(names.len() > 50, "{names:?}");
        for name in names {
            let blocks = [meaning(name), steps(name)].concat();
            assert!(is_known(name) && !meaning(name).is_empty(), "{name}");
            for block in blocks {
                let lines = match block {
                    Block::Text(line) => vec![line],
                    Block::List(lines) => lines,
                    Block::Table { head, rows } => [vec![head], rows].concat().concat(),
                };
                for line in lines {
                    let has_mark = |span: &Span| matches!(span, Span::Text(text) if text.contains(['`', '[', '|']));
                    assert!(!line.iter().any(has_mark), "{name}: {line:?}");
                }
            }
        }
    }

    #[test]
    fn an_event_has_the_steps_of_its_section_and_its_row() {
        let Some(Block::Table { head, rows }) = steps("TANDEM-OWNER-FAILED").pop() else {
            panic!("no row")
        };
        assert_eq!((text(&head[2]), rows.len()), ("what to do".to_owned(), 1));
        let slow = steps("TANDEM-DISK-SLOW");
        assert_matches!(&slow[0], Block::Text(line) if text(line).starts_with("Every new session waits"));
        assert_eq!(steps(concat!("TANDEM", "-OWNER")), []);
        assert_eq!(steps("TANDEM-CARRIER-BACK"), []);
        assert!(
            steps("TandemNoLeader")
                .iter()
                .any(|block| matches!(block, Block::List(items) if items.len() == 4))
        );
    }
}
