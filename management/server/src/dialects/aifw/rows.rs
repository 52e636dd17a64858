//! Tables of the UI whose rows are the objects of a [`Kind`].

use super::forms::{Form, fields};
use super::{AifwResult, Bare, Created, Data, Done, Json, bad_request, time};
use crate::http::extract::PathArg;
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::objects::Kind;
use api::{ApiError, ReadLevel};
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use management::auth::caller::Caller;
use management::service::Api;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::sync::Arc;

pub(super) type Node = State<Arc<Api>>;

/// The form of a table's responses.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// Rows in `data`, and 201 for a new one.
    Data,
    /// Bare rows, and a message for a change.
    Bare,
    /// Bare rows with numbers as IDs, and 204 for a deletion.
    Numbered,
}

pub(super) struct Table {
    pub(super) kind: &'static Kind,
    pub(super) style: Style,
    /// Converts an object to a row, without its `id`.
    pub(super) row: fn(&Value) -> Value,
    /// Converts a form to an object, given the current one or `null`.
    pub(super) object: fn(&Form, Value, &raft_store::State) -> AifwResult<Value>,
}

/// Returns the number that stands for a name. It is exact in JavaScript, and above 1.
pub(super) fn number(name: &Value) -> Option<u64> {
    let digest = Sha256::digest(name.as_str()?);
    // A leading 1 and six bytes of the digest make 49 bits, and JavaScript's numbers are exact up to 53.
    Some(digest.iter().take(6).fold(1, |number, byte| number << 8 | u64::from(*byte)))
}

/// Returns the name that an ID from the UI stands for.
pub(super) fn name_of(
    kind: &Kind,
    state: &raft_store::State,
    id: &str,
) -> Result<String, ApiError> {
    let names = kind.items.ids(state);
    let found =
        names.into_iter().find(|name| name == id || number(&json!(name)) == id.parse().ok());
    found.ok_or_else(|| ApiError::not_found(format!("that {}", kind.items.noun())))
}

/// Turns free text into an object's name.
pub(super) fn plain_name(text: &str) -> String {
    let words = text
        .split(|c: char| !c.is_ascii_alphanumeric() && !"._".contains(c))
        .filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join("-").chars().take(63).collect()
}

/// Returns `object` with those of the fields `names` that the form has.
pub(super) fn copied(form: &Form, names: &[&str], mut object: Value) -> Value {
    for (name, value) in form {
        if names.contains(&name.as_str()) && !value.is_null() {
            object[name] = value.clone();
        }
    }
    if object.is_null() { json!({}) } else { object }
}

/// Returns `row` with the fields `names` of an object.
pub(super) fn shown(object: &Value, names: &[&str], mut row: Value) -> Value {
    for name in names {
        row[name] = object[name].clone();
    }
    row
}

/// Formats a value in Unix seconds.
pub(super) fn time_of(seconds: &Value) -> Option<String> {
    seconds.as_u64().map(time)
}

/// Parses a field that holds JSON as text. An empty one is `null`.
pub(super) fn parsed(form: &Form, name: &str) -> AifwResult<Value> {
    match form.get(name) {
        Some(Value::String(text)) if !text.trim().is_empty() => {
            serde_json::from_str(text).map_err(|error| bad_request(format!("{name}: {error}")))
        }
        Some(Value::String(_)) | None => Ok(Value::Null),
        Some(other) => Ok(other.clone()),
    }
}

impl Table {
    pub(super) fn row_of(&self, object: &Value) -> Value {
        let mut row = (self.row)(object);
        if self.style == Style::Numbered {
            row["id"] = json!(number(&object["id"]));
        } else {
            row["id"] = object["id"].clone();
            row["created_at"] = json!(time(0));
        }
        row
    }

    pub(super) async fn rows(&self, api: &Api) -> AifwResult<Vec<Value>> {
        let state = api.read(ReadLevel::default()).await?;
        Ok(self.kind.all(api, &state).iter().map(|object| self.row_of(object)).collect())
    }

    /// Returns the name and the object that an ID from the UI stands for.
    pub(super) async fn find(&self, api: &Api, id: &str) -> AifwResult<(String, Value)> {
        let state = api.read(ReadLevel::default()).await?;
        let name = name_of(self.kind, &state, id)?;
        let object = self.kind.one(api, &state, &name)?;
        Ok((name, object))
    }

    /// Creates a row, or changes the one with this `id`.
    pub(super) async fn save(
        &self,
        api: &Api,
        caller: &Caller,
        id: Option<&str>,
        form: &Form,
    ) -> AifwResult<Response> {
        let (name, current) = match id {
            Some(id) => {
                let (name, current) = self.find(api, id).await?;
                (Some(name), current)
            }
            None => (None, Value::Null),
        };
        let object = (self.object)(form, current, &*api.read(ReadLevel::default()).await?)?;
        let written = self.kind.write(api, caller, name.as_deref(), fields(object)).await?.0;
        let row = self.row_of(&written);
        Ok(match (self.style, id) {
            (Style::Data, None) => Created(row).into_response(),
            (Style::Data, Some(_)) => Data(row).into_response(),
            (Style::Bare, Some(_)) => Done("Saved".to_owned()).into_response(),
            (Style::Bare | Style::Numbered, _) => Bare(row).into_response(),
        })
    }

    pub(super) async fn remove(
        &self,
        api: &Api,
        caller: &Caller,
        id: &str,
    ) -> AifwResult<Response> {
        let (name, _) = self.find(api, id).await?;
        self.kind.remove(api, caller, name).await?;
        Ok(if self.style == Style::Numbered {
            StatusCode::NO_CONTENT.into_response()
        } else {
            Done("Deleted".to_owned()).into_response()
        })
    }

    fn wrapped(&self, body: Value) -> Response {
        if self.style == Style::Data {
            Data(body).into_response()
        } else {
            Bare(body).into_response()
        }
    }

    /// Returns the routes that create, show and change a row.
    pub(super) fn edit_routes(&'static self) -> Router<App> {
        let add = async |caller: Caller, api: Node, Json(form): Json<Form>| {
            self.save(&api, &caller, None, &form).await
        };
        let show = async |api: Node, id: PathArg<String>| {
            self.find(&api, &id.0).await.map(|(_, object)| self.wrapped(self.row_of(&object)))
        };
        let change =
            async |caller: Caller, api: Node, id: PathArg<String>, Json(form): Json<Form>| {
                self.save(&api, &caller, Some(&id.0), &form).await
            };
        let path = format!("/api/v1/{}", self.kind.path);
        Router::new()
            .route(&path, post(add))
            .route(&format!("{path}/{{id}}"), get(show).merge(put(change)))
    }

    pub(super) fn list_route(&'static self) -> Router<App> {
        let list = async |api: Node| self.rows(&api).await.map(|rows| self.wrapped(rows.into()));
        Router::new().route(&format!("/api/v1/{}", self.kind.path), get(list))
    }

    pub(super) fn delete_route(&'static self) -> Router<App> {
        let remove = async |caller: Caller, api: Node, id: PathArg<String>| {
            self.remove(&api, &caller, &id.0).await
        };
        Router::new().route(&format!("/api/v1/{}/{{id}}", self.kind.path), delete(remove))
    }

    pub(super) fn routes(&'static self) -> Router<App> {
        self.edit_routes().merge(self.list_route()).merge(self.delete_route())
    }
}
