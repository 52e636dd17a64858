//! Forms: what somebody typed, and what was wrong with it. And long lists in parts.

use crate::client::Refused;
use crate::layout::again;
use api::ApiError;
use api::types::FieldError;
use askama::Template;
use axum::response::Response;
use model::Secret;
use serde::Deserialize;

/// Rows of a list that stand on a page at once.
const ROWS: usize = 50;

/// The fields of a form as they were sent; a name may stand there several times.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(transparent)]
pub(crate) struct Sent {
    fields: Vec<(String, String)>,
    #[serde(skip)]
    wrong: Vec<FieldError>,
}

impl<const N: usize> From<[(&str, String); N]> for Sent {
    fn from(fields: [(&str, String); N]) -> Self {
        let fields = fields.map(|(name, value)| (name.to_owned(), value)).into();
        Self { fields, wrong: Vec::new() }
    }
}

/// The name of the field that an error is about: the API may name a place in the configuration.
fn field(path: &str) -> &str {
    let last = path.rsplit('.').next().unwrap_or(path);
    last.split('[').next().unwrap_or(last)
}

impl Sent {
    /// The same with a field that was not sent: another form of the page has it.
    pub(crate) fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        if self.given(name).is_none() {
            self.fields.push((name.to_owned(), value.into()));
        }
        self
    }

    /// The same with what the API said.
    pub(crate) fn refused(mut self, refused: &Refused) -> Self {
        self.wrong.clone_from(&refused.body.errors);
        if self.wrong.is_empty() {
            self.wrong.push(FieldError::new("", &refused.body.message));
        }
        self
    }

    /// What stands in a field.
    pub(crate) fn text(&self, name: &str) -> &str {
        let found = self.fields.iter().find(|(known, _)| known == name);
        found.map_or("", |(_, value)| value.trim())
    }

    /// The same, if anything does.
    pub(crate) fn given(&self, name: &str) -> Option<String> {
        Some(self.text(name).to_owned()).filter(|text| !text.is_empty())
    }

    /// A password, with whatever spaces it has.
    pub(crate) fn secret(&self, name: &str) -> Option<Secret> {
        let found = self.fields.iter().find(|(known, value)| known == name && !value.is_empty());
        found.map(|(_, value)| Secret::new(value))
    }

    /// Everything under a name, such as the boxes of a list that were ticked.
    pub(crate) fn all(&self, name: &str) -> Vec<String> {
        let found = self.fields.iter().filter(|(known, _)| known == name);
        found.map(|(_, value)| value.clone()).collect()
    }

    /// Whether a box is ticked, or a choice made.
    pub(crate) fn has(&self, name: &str, value: &str) -> bool {
        self.fields.iter().any(|(known, there)| known == name && there == value)
    }

    fn is_here(&self, error: &FieldError) -> bool {
        self.fields.iter().any(|(name, _)| name == field(&error.path))
    }

    /// What is wrong with a field.
    pub(crate) fn wrong(&self, name: &str) -> Option<&str> {
        let is_it = |error: &&FieldError| field(&error.path) == name && self.is_here(error);
        self.wrong.iter().find(is_it).map(|error| &*error.message)
    }

    /// What is wrong with no field of the form.
    pub(crate) fn rest(&self) -> Vec<String> {
        let rest = self.wrong.iter().filter(|error| !self.is_here(error));
        let told = rest.map(|FieldError { path, message }| match path.as_str() {
            "" => message.clone(),
            path => format!("{path}: {message}"),
        });
        told.collect()
    }
}

/// A refusal of one field, as the API would write it.
pub(crate) fn invalid(field: &str, why: impl Into<String>) -> Refused {
    ApiError::invalid(field, why).into()
}

/// The form of a page that was refused, by its name. All others are empty.
#[derive(Debug, Default)]
pub(crate) struct Forms(Option<(&'static str, Sent)>);

impl Forms {
    fn with(name: &'static str, sent: Sent) -> Self {
        Self(Some((name, sent)))
    }

    fn refused(&self, name: &str) -> Option<&Sent> {
        self.0.as_ref().filter(|(known, _)| *known == name).map(|(_, sent)| sent)
    }

    pub(crate) fn get(&self, name: &str) -> &Sent {
        const EMPTY: &Sent = &Sent { fields: Vec::new(), wrong: Vec::new() };
        self.refused(name).unwrap_or(EMPTY)
    }

    /// The form, or what stands in it at first.
    pub(crate) fn or(&self, name: &str, first: impl Into<Sent>) -> Sent {
        self.refused(name).cloned().unwrap_or_else(|| first.into())
    }
}

/// Another page after something was done, or the same one with the reason why it was not beside the form of that name.
pub(crate) async fn answer<T, P: Template>(
    done: Result<T, Refused>,
    next: Response,
    (name, form): (&'static str, Sent),
    same: impl AsyncFnOnce(Forms) -> Result<P, Refused>,
) -> Result<Response, Refused> {
    let Err(refused) = done else { return Ok(next) };
    let page = same(Forms::with(name, form.refused(&refused))).await?;
    Ok(again(&refused, &page))
}

/// Which part of which list of a page is wanted; of the others the first one is shown.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Wanted {
    list: Option<String>,
    page: Option<usize>,
}

impl Wanted {
    pub(crate) fn page(&self, list: &str) -> Option<usize> {
        self.page.filter(|_| self.list.as_deref() == Some(list))
    }
}

/// A part of a long list.
#[derive(Debug)]
pub(crate) struct Part<T> {
    pub(crate) rows: Vec<T>,
    /// Its number, from 1.
    pub(crate) page: usize,
    pub(crate) pages: usize,
    /// How many rows there are in all.
    pub(crate) total: usize,
}

impl<T> Part<T> {
    /// The wanted part, or the last one there is.
    pub(crate) fn of(all: Vec<T>, page: Option<usize>) -> Self {
        let total = all.len();
        let pages = total.div_ceil(ROWS).max(1);
        let page = page.unwrap_or(1).clamp(1, pages);
        let rows = all.into_iter().skip((page - 1) * ROWS).take(ROWS).collect();
        Self { rows, page, pages, total }
    }

    /// The rows with their places in the whole list, from 1.
    pub(crate) fn placed(&self) -> impl Iterator<Item = (usize, &T)> {
        ((self.page - 1) * ROWS + 1..).zip(&self.rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_wrong_stands_beside_its_field_or_above_the_form() {
        let errors = vec![
            FieldError::new("firewall.rules.mail.src_addr", "is no address"),
            FieldError::new("events[1]", "is no event"),
            FieldError::new("pools.home.range", "is taken"),
        ];
        let body = Box::new(ApiError::Invalid { errors }.body());
        let refused = Refused { status: axum::http::StatusCode::UNPROCESSABLE_ENTITY, body };
        let sent = Sent::from([("src_addr", "x ".to_owned()), ("events", "a".to_owned())]);
        let sent = sent.refused(&refused);
        assert_eq!(sent.wrong("src_addr"), Some("is no address"));
        assert_eq!(sent.wrong("events"), Some("is no event"));
        assert_eq!(sent.rest(), ["pools.home.range: is taken"]);
        assert_eq!((sent.text("src_addr"), sent.given("label")), ("x", None));
        let conflict = ApiError::conflict("somebody was faster");
        let refused = Refused { body: Box::new(conflict.body()), ..refused };
        assert_eq!(Sent::default().refused(&refused).rest(), ["somebody was faster"]);
    }

    #[test]
    fn a_list_ends_with_its_last_part() {
        let part = |page| {
            let part = Part::of((1..=101).collect(), page);
            (part.page, part.pages, part.placed().next().map(|(place, row)| (place, *row)))
        };
        assert_eq!(part(None), (1, 3, Some((1, 1))));
        assert_eq!(part(Some(3)), (3, 3, Some((101, 101))));
        assert_eq!(part(Some(9)), part(Some(3)));
        assert_eq!(Part::of(Vec::<u8>::new(), Some(0)).pages, 1);
    }
}
