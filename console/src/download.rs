//! Files for the browser. A long one is read as it is taken, so that its length does not matter.

use crate::client::Refused;
use crate::clock::Clock;
use axum::body::Body;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use futures::stream::{StreamExt as _, once, try_unfold};
use std::future::ready;

/// A file under a name with today's date.
pub(crate) fn file(kind: &str, name: (&str, &str), clock: &Clock, body: Body) -> Response {
    let (name, ending) = name;
    let name = format!("attachment; filename=\"{name}-{}.{ending}\"", clock.today());
    ([(CONTENT_TYPE, kind), (CONTENT_DISPOSITION, &name)], body).into_response()
}

/// A row of comma-separated values (RFC 4180) that no spreadsheet takes for formulas: strangers choose names.
pub(crate) fn row<T: AsRef<str>>(cells: &[T]) -> String {
    let cells = cells.iter().map(|cell| api::safe_cell(cell.as_ref()).replace('"', "\"\""));
    let cells: Vec<_> = cells.map(|cell| format!("\"{cell}\"")).collect();
    cells.join(",") + "\r\n"
}

/// A table for spreadsheets under its titles. `read` has the rows from a place on, and the place of the next ones.
pub(crate) async fn table<P, F>(
    name: &str,
    clock: &Clock,
    titles: &[&str],
    from: P,
    mut read: impl FnMut(P) -> F + Send + 'static,
) -> Result<Response, Refused>
where
    P: Send + 'static,
    F: Future<Output = Result<(String, Option<P>), Refused>> + Send + 'static,
{
    let (rows, next) = read(from).await?;
    let first = row(titles) + &rows;
    // A browser tells a download that breaks off from a whole one.
    let rest = try_unfold((next, read), async |(place, mut read)| {
        let Some(place) = place else { return Ok(None) };
        let (rows, next) = read(place).await?;
        Ok::<_, Refused>(Some((rows, (next, read))))
    });
    let body = Body::from_stream(once(ready(Ok(first))).chain(rest));
    Ok(file("text/csv; charset=utf-8", (name, "csv"), clock, body))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_value_leaves_its_cell_or_is_a_formula() {
        let row = row(&["a,\"b\"", "=HYPERLINK(\"x\")", ""]);
        assert_eq!(row, "\"a,\"\"b\"\"\",\"'=HYPERLINK(\"\"x\"\")\",\"\"\r\n");
    }
}
