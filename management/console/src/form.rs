//! Submitted forms with their validation errors, and pagination.

use crate::client::RequestError;
use crate::layout::with_error_status;
use api::ApiError;
use api::types::FieldError;
use askama::Template;
use axum::response::Response;
use model::Secret;
use serde::Deserialize;

/// Rows per page of a list.
const ROWS: usize = 50;

/// The submitted fields of a form, and their errors. A field name may repeat.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(transparent)]
pub(crate) struct FormData {
    fields: Vec<(String, String)>,
    #[serde(skip)]
    errors: Vec<FieldError>,
}

impl<const N: usize> From<[(&str, String); N]> for FormData {
    fn from(fields: [(&str, String); N]) -> Self {
        let fields = fields.map(|(name, value)| (name.to_owned(), value)).into();
        Self { fields, errors: Vec::new() }
    }
}

/// Returns the field name for an error path, which may be a full configuration path.
fn field(path: &str) -> &str {
    let last = path.rsplit('.').next().unwrap_or(path);
    last.split('[').next().unwrap_or(last)
}

impl FormData {
    /// Adds a default value for a field that was not submitted.
    pub(crate) fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        if self.given(name).is_none() {
            self.fields.push((name.to_owned(), value.into()));
        }
        self
    }

    /// Attaches the errors of an API response.
    pub(crate) fn refused(mut self, refused: &RequestError) -> Self {
        self.errors.clone_from(&refused.body.errors);
        if self.errors.is_empty() {
            self.errors.push(FieldError::new("", &refused.body.message));
        }
        self
    }

    /// Returns a field's trimmed value; empty if the field is missing.
    pub(crate) fn text(&self, name: &str) -> &str {
        let found = self.fields.iter().find(|(key, _)| key == name);
        found.map_or("", |(_, value)| value.trim())
    }

    /// Returns a field's trimmed value unless it is empty.
    pub(crate) fn given(&self, name: &str) -> Option<String> {
        let text = self.text(name);
        if text.is_empty() { None } else { Some(text.to_owned()) }
    }

    /// Returns a password field without trimming it.
    pub(crate) fn secret(&self, name: &str) -> Option<Secret> {
        let found = self.fields.iter().find(|(key, value)| key == name && !value.is_empty());
        found.map(|(_, value)| Secret::new(value))
    }

    /// Returns all values of a repeated field, such as a group of checkboxes.
    pub(crate) fn all(&self, name: &str) -> Vec<String> {
        let found = self.fields.iter().filter(|(key, _)| key == name);
        found.map(|(_, value)| value.clone()).collect()
    }

    /// Whether a field has this value: a ticked checkbox or a selected option.
    pub(crate) fn has(&self, name: &str, value: &str) -> bool {
        self.fields.iter().any(|(key, actual)| key == name && actual == value)
    }

    fn has_field(&self, error: &FieldError) -> bool {
        self.fields.iter().any(|(name, _)| name == field(&error.path))
    }

    /// Returns a field's validation error.
    pub(crate) fn error(&self, name: &str) -> Option<&str> {
        let error =
            self.errors.iter().find(|error| field(&error.path) == name && self.has_field(error))?;
        Some(&error.message)
    }

    /// Returns the errors that belong to no field of the form.
    pub(crate) fn rest(&self) -> Vec<String> {
        let rest = self.errors.iter().filter(|error| !self.has_field(error));
        let messages = rest.map(|FieldError { path, message }| match path.as_str() {
            "" => message.clone(),
            path => format!("{path}: {message}"),
        });
        messages.collect()
    }
}

/// Returns a validation error for one field, in the API's format.
pub(crate) fn invalid(field: &str, why: impl Into<String>) -> RequestError {
    ApiError::invalid(field, why).into()
}

/// The forms of a page. At most one, the rejected one, has content; the others are empty.
#[derive(Debug, Default)]
pub(crate) struct Forms(Option<(&'static str, FormData)>);

impl Forms {
    fn with(name: &'static str, sent: FormData) -> Self {
        Self(Some((name, sent)))
    }

    fn refused(&self, name: &str) -> Option<&FormData> {
        let (rejected, sent) = self.0.as_ref()?;
        if *rejected == name { Some(sent) } else { None }
    }

    pub(crate) fn get(&self, name: &str) -> &FormData {
        const EMPTY: &FormData = &FormData { fields: Vec::new(), errors: Vec::new() };
        self.refused(name).unwrap_or(EMPTY)
    }

    /// Returns the rejected form of this name, or else `initial`.
    pub(crate) fn or(&self, name: &str, initial: impl Into<FormData>) -> FormData {
        self.refused(name).cloned().unwrap_or_else(|| initial.into())
    }
}

/// Returns `next` on success; otherwise renders the same page with the errors attached to the named form.
pub(crate) async fn redirect_or_render<T, P: Template>(
    done: Result<T, RequestError>,
    next: Response,
    name: &'static str,
    form: FormData,
    render_page: impl AsyncFnOnce(Forms) -> Result<P, RequestError>,
) -> Result<Response, RequestError> {
    let Err(refused) = done else { return Ok(next) };
    let page = render_page(Forms::with(name, form.refused(&refused))).await?;
    Ok(with_error_status(&refused, &page))
}

/// Query parameters that select a page of one list. The other lists show their first page.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Pagination {
    list: Option<String>,
    page: Option<usize>,
}

impl Pagination {
    pub(crate) fn page(&self, list: &str) -> Option<usize> {
        if self.list.as_deref() == Some(list) { self.page } else { None }
    }
}

/// One page of a long list.
#[derive(Debug)]
pub(crate) struct Paged<T> {
    pub(crate) rows: Vec<T>,
    /// Page number, from 1.
    pub(crate) page: usize,
    pub(crate) pages: usize,
    /// Number of rows on all pages.
    pub(crate) total: usize,
}

impl<T> Paged<T> {
    /// Returns the requested page, clamped to the pages that exist.
    pub(crate) fn of(all: Vec<T>, page: Option<usize>) -> Self {
        let total = all.len();
        let pages = total.div_ceil(ROWS).max(1);
        let page = page.unwrap_or(1).clamp(1, pages);
        let rows = all.into_iter().skip((page - 1) * ROWS).take(ROWS).collect();
        Self { rows, page, pages, total }
    }

    /// Returns the rows with their 1-based positions in the whole list.
    pub(crate) fn numbered(&self) -> impl Iterator<Item = (usize, &T)> {
        ((self.page - 1) * ROWS + 1..).zip(&self.rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_shown_next_to_their_field_or_above_the_form() {
        let errors = vec![
            FieldError::new("firewall.rules.mail.src_addr", "is no address"),
            FieldError::new("events[1]", "is no event"),
            FieldError::new("pools.home.range", "is taken"),
        ];
        let body = Box::new(ApiError::Invalid { errors }.body());
        let refused = RequestError { status: axum::http::StatusCode::UNPROCESSABLE_ENTITY, body };
        let sent = FormData::from([("src_addr", "x ".to_owned()), ("events", "a".to_owned())]);
        let sent = sent.refused(&refused);
        assert_eq!(sent.error("src_addr"), Some("is no address"));
        assert_eq!(sent.error("events"), Some("is no event"));
        assert_eq!(sent.rest(), ["pools.home.range: is taken"]);
        assert_eq!((sent.text("src_addr"), sent.given("label")), ("x", None));
        let conflict = ApiError::conflict("concurrent change");
        let refused = RequestError { body: Box::new(conflict.body()), ..refused };
        assert_eq!(FormData::default().refused(&refused).rest(), ["concurrent change"]);
    }

    #[test]
    fn the_page_number_is_clamped_to_the_last_page() {
        let part = |page| {
            let part = Paged::of((1..=101).collect(), page);
            (part.page, part.pages, part.numbered().next().map(|(place, row)| (place, *row)))
        };
        assert_eq!(part(None), (1, 3, Some((1, 1))));
        assert_eq!(part(Some(3)), (3, 3, Some((101, 101))));
        assert_eq!(part(Some(9)), part(Some(3)));
        assert_eq!(Paged::of(Vec::<u8>::new(), Some(0)).pages, 1);
    }
}
