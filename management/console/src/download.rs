//! File downloads. CSV exports are streamed, so their size is not limited.

use crate::client::RequestError;
use crate::clock::Clock;
use axum::body::Body;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use futures::stream::{StreamExt as _, once, try_unfold};
use std::future::ready;

/// Returns `body` as an attachment.
pub(crate) fn file(content_type: &str, name: &str, body: Body) -> Response {
    let name = format!("attachment; filename=\"{name}\"");
    ([(CONTENT_TYPE, content_type), (CONTENT_DISPOSITION, &name)], body).into_response()
}

/// Returns a file name with today's date, such as `tandem-2026-12-24.backup`.
pub(crate) fn dated_name(stem: &str, extension: &str, clock: &Clock) -> String {
    format!("{stem}-{}.{extension}", clock.today())
}

/// Formats a CSV row (RFC 4180). Cells are escaped against spreadsheet formula injection, because usernames are
/// untrusted.
pub(crate) fn row<T: AsRef<str>>(cells: &[T]) -> String {
    let mut writer = csv::WriterBuilder::new()
        .quote_style(csv::QuoteStyle::Always)
        .terminator(csv::Terminator::CRLF)
        .from_writer(Vec::new());
    // Writing to memory cannot fail.
    let _infallible = writer.write_record(cells.iter().map(|cell| api::safe_cell(cell.as_ref())));
    String::from_utf8_lossy_owned(writer.into_inner().unwrap_or_default())
}

/// Streams a CSV file. `read` takes a cursor and returns formatted rows and the next cursor.
pub(crate) async fn table<P, F>(
    name: &str,
    clock: &Clock,
    titles: &[&str],
    from: P,
    mut read: impl FnMut(P) -> F + Send + 'static,
) -> Result<Response, RequestError>
where
    P: Send + 'static,
    F: Future<Output = Result<(String, Option<P>), RequestError>> + Send + 'static,
{
    let (rows, next) = read(from).await?;
    let first = row(titles) + &rows;
    // An error aborts the stream, so the browser reports the download as incomplete.
    let rest = try_unfold((next, read), async |(cursor, mut read)| {
        let Some(cursor) = cursor else { return Ok(None) };
        let (rows, next) = read(cursor).await?;
        Ok::<_, RequestError>(Some((rows, (next, read))))
    });
    let body = Body::from_stream(once(ready(Ok(first))).chain(rest));
    Ok(file("text/csv; charset=utf-8", &dated_name(name, "csv", clock), body))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_quoted_and_formulas_are_escaped() {
        let row = row(&["a,\"b\"", "=HYPERLINK(\"x\")", ""]);
        assert_eq!(row, "\"a,\"\"b\"\"\",\"'=HYPERLINK(\"\"x\"\")\",\"\"\r\n");
    }
}
