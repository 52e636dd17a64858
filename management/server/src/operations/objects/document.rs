//! The OpenAPI entries of a [`Kind`] and of a [`Section`].

use super::{Kind, Section, Subject};
use crate::operations::config::WriteErrors;
use api::types::{Deleted, Envelope};
use utoipa::openapi::path::{HttpMethod, OperationBuilder, ParameterBuilder, ParameterIn};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::security::SecurityRequirement;
use utoipa::openapi::{
    ArrayBuilder, Content, Object, ObjectBuilder, OpenApi, Ref, RefOr, Required, ResponseBuilder,
    Schema, Type,
};
use utoipa::{IntoResponses as _, ToSchema};

const JSON: &str = "application/json";

/// Returns a type's schema, and adds the schemas that it refers to.
pub(crate) type Schemas = fn(&mut Vec<(String, RefOr<Schema>)>) -> RefOr<Schema>;

/// The [`Schemas`] of a type.
pub(crate) fn schema<T: ToSchema>(others: &mut Vec<(String, RefOr<Schema>)>) -> RefOr<Schema> {
    T::schemas(others);
    T::schema()
}

/// Collects the operations on one subject.
struct Builder {
    document: OpenApi,
    subject: &'static Subject,
    /// The end of each `operationId`.
    name: String,
}

fn typed(kind: Type, description: &str) -> ObjectBuilder {
    ObjectBuilder::new().schema_type(kind).description(Some(description))
}

/// Returns a word with its first letter in upper case; `None` for an empty one.
fn capitalized(word: &str) -> Option<String> {
    let (first, rest) = word.split_at_checked(1)?;
    Some(first.to_uppercase() + rest)
}

impl Builder {
    fn new(subject: &'static Subject, path: &str) -> Self {
        Self { document: OpenApi::default(), subject, name: path.replace(['/', '-'], "_") }
    }

    /// Returns a type's schema, and registers the schemas that it refers to as components.
    fn object(&mut self, schemas: Schemas) -> Object {
        let mut others = Vec::new();
        let schema = schemas(&mut others);
        self.document.components.get_or_insert_default().schemas.extend(others);
        if let RefOr::T(Schema::Object(object)) = schema { object } else { Object::new() }
    }

    /// Adds a schema to the components, and returns the reference to it.
    fn register(&mut self, object: Object) -> RefOr<Schema> {
        let mut name: String = self.name.split('_').filter_map(capitalized).collect();
        name.push_str("Object");
        self.document
            .components
            .get_or_insert_default()
            .schemas
            .insert(name.clone(), object.into());
        Ref::from_schema_name(name).into()
    }

    /// Adds an operation whose response has `data`. The first word of its summary is part of its ID.
    fn add(
        &mut self,
        method: HttpMethod,
        path: &str,
        [summary, description]: [&str; 2],
        data: RefOr<Schema>,
    ) {
        let is_read = method == HttpMethod::Get;
        let needs = if is_read { self.subject.reads } else { self.subject.writes };
        let mut envelope = self.object(schema::<Envelope<Deleted>>);
        envelope.properties.insert("data".to_owned(), data.clone());
        let done =
            ResponseBuilder::new().description("Done").content(JSON, Content::new(Some(envelope)));
        let verb = summary.split(' ').next().unwrap_or_default().to_lowercase();
        let mut operation = OperationBuilder::new()
            .tag(self.subject.tag)
            .operation_id(Some(format!("{verb}_{}", self.name)))
            .summary(Some(summary))
            .description(Some(description).filter(|text| !text.is_empty()))
            .security(SecurityRequirement::new("jwt", [needs.as_str()]))
            .response(if method == HttpMethod::Post { "201" } else { "200" }, done);
        if !is_read {
            for (status, response) in WriteErrors::responses() {
                operation = operation.response(status, response);
            }
        }
        if matches!(method, HttpMethod::Post | HttpMethod::Put) {
            let body = RequestBodyBuilder::new()
                .required(Some(Required::True))
                .content(JSON, Content::new(Some(data)));
            operation = operation.request_body(Some(body.build()));
        }
        if path.ends_with("{id}") {
            let id = ParameterBuilder::new()
                .name("id")
                .parameter_in(ParameterIn::Path)
                .required(Required::True)
                .description(Some("Its name"));
            let missing = ResponseBuilder::new()
                .description("No such object")
                .content(JSON, Content::new(Some(Ref::from_schema_name("ErrorBody"))));
            operation = operation
                .parameter(id.schema(Some(Object::with_type(Type::String))))
                .response("404", missing);
        }
        self.document.paths.add_path_operation(format!("/api/v1/{path}"), vec![method], operation);
    }
}

/// Documents the operations list, create, show, replace and delete.
pub(super) fn of_kind(kind: &Kind) -> OpenApi {
    let path = kind.path;
    let noun = kind.items.noun();
    let mut builder = Builder::new(kind.subject, path);
    let mut object = builder.object(kind.schema);
    object.properties.insert(
        "id".to_owned(),
        typed(Type::String, "Its name; generated if absent.").max_length(Some(63)).into(),
    );
    if kind.status.is_some() {
        object.properties.insert(
            "status".to_owned(),
            typed(Type::Object, "Its state; ignored in a request.").into(),
        );
    }
    let one = builder.register(object);
    let deleted = builder.object(schema::<Deleted>).into();
    let list = ObjectBuilder::new()
        .property("count", typed(Type::Integer, "Their number."))
        .required("count");
    let list = list.property("items", ArrayBuilder::new().items(one.clone())).required("items");
    let item = format!("{path}/{{id}}");
    let stored = format!("They are stored in `{}`. Secrets are masked.", kind.items.at().join("."));
    builder.add(HttpMethod::Get, path, [&format!("List each {noun}"), &stored], list.into());
    builder.add(HttpMethod::Post, path, [&format!("Create one {noun}"), ""], one.clone());
    builder.add(HttpMethod::Get, &item, [&format!("Show one {noun}"), ""], one.clone());
    builder.add(
        HttpMethod::Put,
        &item,
        [&format!("Replace one {noun}"), "A masked secret is kept. Another `id` renames it."],
        one,
    );
    builder.add(
        HttpMethod::Delete,
        &item,
        [&format!("Delete one {noun}"), "Refused while something refers to it."],
        deleted,
    );
    builder.document
}

/// Documents the operations show and change.
pub(super) fn of_section(section: &Section) -> OpenApi {
    let path = section.path;
    let noun = section.noun;
    let mut builder = Builder::new(section.subject, path);
    let mut object = builder.object(section.schema);
    object.properties.retain(|key, _| section.has(key));
    object.default = None;
    // A change may omit any field.
    object.required = Vec::new();
    let settings = builder.register(object);
    let stored = format!("They are stored in `{}`. Secrets are masked.", section.at.join("."));
    builder.add(HttpMethod::Get, path, [&format!("Show the {noun}"), &stored], settings.clone());
    builder.add(
        HttpMethod::Put,
        path,
        [
            &format!("Change the {noun}"),
            "Absent fields and masked secrets are kept. `null` restores a default.",
        ],
        settings,
    );
    builder.document
}
