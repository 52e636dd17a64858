//! Assembly of the OpenAPI document.

use crate::dialects;
use crate::http::router::Paths;
use api::types::ErrorBody;
use api::{IDEMPOTENCY_HEADER, REVISION_HEADER};
use std::collections::BTreeMap;
use utoipa::openapi::path::{Operation, ParameterBuilder, ParameterIn, PathItem};
use utoipa::openapi::security::{
    ApiKey, ApiKeyValue, HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme,
};
use utoipa::openapi::{
    ContentBuilder, HeaderBuilder, ObjectBuilder, Ref, RefOr, Required, ResponseBuilder, Type,
};
use utoipa::{Modify, OpenApi};

/// Tags of operations on replicated state. All others report on a single node, so `consistency` has no effect on them.
const REPLICATED: [&str; 11] = [
    "acme",
    "auth",
    "ca",
    "subscribers",
    "policy",
    "radius",
    "configuration",
    "events",
    "qos",
    "cgnat",
    "firewall",
];

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Tandem API",
        description = "Every node accepts every request. Writes are forwarded to the Raft leader automatically.",
    ),
    components(schemas(ErrorBody)),
    tags(
        (name = "auth", description = "Logins, API users, roles, API keys and the audit log"),
        (name = "subscribers", description = "Subscriber sessions and local users"),
        (name = "events", description = "Subscriber events: event stream and webhooks"),
        (name = "interfaces", description = "Interfaces and VLAN tags"),
        (name = "dhcp", description = "DHCP pools, reservations and leases"),
        (name = "qos", description = "Subscriber rate limits"),
        (name = "routing", description = "Kernel routes and FRR"),
        (name = "cgnat", description = "CGNAT with port block allocation"),
        (name = "policy", description = "Static IPoE subscribers, bans, and unknown hosts that await approval"),
        (name = "radius", description = "Users, accounting sessions and authentication outcomes stored for external RADIUS servers"),
        (name = "firewall", description = "Firewall rules, NAT rules, aliases and schedules"),
        (name = "time", description = "NTP service on the data nodes"),
        (name = "dns", description = "DNS resolver on the data nodes"),
        (name = "ddns", description = "Dynamic DNS updates (RFC 2136)"),
        (name = "ca", description = "Local certificate authority for your own servers and clients"),
        (name = "acme", description = "Certificates from Let's Encrypt or another ACME CA"),
        (name = "ids", description = "Intrusion detection with Suricata"),
        (name = "proxy", description = "Reverse proxy with Traefik"),
        (name = "plugins", description = "Built-in plugins"),
        (name = "mail", description = "Email about failovers, alerts and backups"),
        (name = "backup", description = "Scheduled encrypted backups to an S3 bucket"),
        (name = "vpn", description = "WireGuard and IPsec tunnels that terminate on the gateway"),
        (name = "uplinks", description = "Multi-WAN: monitored gateways, gateway groups and policy routing"),
        (name = "updates", description = "Package updates, reboot and shutdown of the responding node's host"),
        (name = "cluster", description = "Cluster membership, bootstrap and join"),
        (name = "groups", description = "Redundancy groups and their active nodes (`owner`)"),
        (name = "system", description = "Status and settings of the responding node"),
        (name = "configuration", description = "Candidate, running and archived configuration"),
        (name = "purenas", description = "The PureNAS dialect. GET requests make changes; errors have status 200 with `error` set or `success` false"),
        (name = "declined", description = "Parts of the AiFw dialect that this product does not implement. All return 501"),
        (name = "freeradius", description = "The django-freeradius dialect, for rlm_rest. Cluster errors are always 5xx"),
    ),
)]
struct Document;

/// Returns the OpenAPI document of everything that [`crate::http::router`] serves.
#[must_use]
pub fn openapi() -> utoipa::openapi::OpenApi {
    of(&mut Paths::all())
}

/// Builds the document, taking the fragments out of `paths`.
pub(super) fn of(paths: &mut Paths) -> utoipa::openapi::OpenApi {
    let mut document = Document::openapi();
    let Paths { ordinary, long, open, own_credentials, declined } = paths;
    for routes in [ordinary, long, open, own_credentials, declined] {
        document.merge(std::mem::take(&mut routes.document));
    }
    Common.modify(&mut document);
    document
}

/// Adds the parts common to all operations: security schemes, headers, `consistency` and error responses.
struct Common;

impl Modify for Common {
    fn modify(&self, document: &mut utoipa::openapi::OpenApi) {
        let components = document.components.get_or_insert_default();
        components.add_security_scheme("jwt", bearer("JWT", "From `POST /api/v1/auth/login`"));
        components.add_security_scheme(
            "bootstrap",
            bearer("opaque", "The file `bootstrap-token` in the data directory of the node"),
        );
        components.add_security_scheme(
            "local",
            bearer("opaque", "The file `bootstrap-token`; also valid on a cluster member"),
        );
        let text = "`ApiKey` followed by a key from `POST /api/v1/auth/api-keys`";
        components.add_security_scheme(
            "api_key",
            SecurityScheme::ApiKey(ApiKey::Header(ApiKeyValue::with_description(
                "Authorization",
                text,
            ))),
        );
        components.add_security_scheme(
            "ticket",
            SecurityScheme::ApiKey(ApiKey::Query(ApiKeyValue::with_description(
                "ticket",
                "Single-use ticket from `POST /api/v1/auth/ws-ticket`; for streams only",
            ))),
        );
        let description = "`api.purenas.key` of the configuration";
        let key = ApiKeyValue::with_description("key", description);
        components.add_security_scheme("purenas_key", SecurityScheme::ApiKey(ApiKey::Query(key)));
        let text = "`api.freeradius.token` of the configuration; also as `?token=`";
        components.add_security_scheme("freeradius_token", bearer("opaque", text));
        for item in document.paths.paths.values_mut() {
            for (operation, is_write) in operations(item) {
                complete(operation, is_write);
            }
        }
    }
}

/// Returns a security scheme for `Authorization: Bearer`.
fn bearer(format: &str, description: &str) -> SecurityScheme {
    let scheme = HttpBuilder::new().scheme(HttpAuthScheme::Bearer).bearer_format(format);
    SecurityScheme::Http(scheme.description(Some(description)).build())
}

/// Returns the operations of a path, each with whether it is a write.
fn operations(item: &mut PathItem) -> impl Iterator<Item = (&mut Operation, bool)> {
    let reads = item.get.iter_mut().map(|o| (o, false));
    let writes = [&mut item.post, &mut item.put, &mut item.delete, &mut item.patch];
    reads.chain(writes.into_iter().flatten().map(|o| (o, true)))
}

/// Returns the security schemes that an operation accepts, with their required scopes.
pub(crate) fn security_of(operation: &Operation) -> BTreeMap<String, Vec<String>> {
    // utoipa keeps the contents of a requirement private, so they are read from its JSON form.
    let all = operation.security.as_ref().and_then(|all| serde_json::to_value(all).ok());
    let all = all.and_then(|all| serde_json::from_value::<Vec<BTreeMap<_, _>>>(all).ok());
    all.unwrap_or_default().into_iter().flatten().collect()
}

/// Returns whether the operation supports `If-Match`.
pub(crate) fn is_versioned(operation: &Operation) -> bool {
    operation.responses.responses.contains_key("412")
}

fn schema_of(kind: Type) -> utoipa::openapi::Object {
    ObjectBuilder::new().schema_type(kind).build()
}

/// Adds the parameters, headers and error responses that follow from an operation's method and security.
fn complete(operation: &mut Operation, is_write: bool) {
    let security = security_of(operation);
    let scopes = security.get("jwt");
    let jwt = scopes.is_some();
    let bootstrap = ["bootstrap", "local"].iter().any(|own| security.contains_key(*own));
    if let Some(scopes) = scopes {
        let all = operation.security.get_or_insert_default();
        all.push(SecurityRequirement::new("api_key", scopes));
        let requirement = match scopes.as_slice() {
            [] => "Any valid credential.".to_owned(),
            needed => format!("Needs `{}`.", needed.join("`, `")),
        };
        operation.description = match operation.description.take() {
            Some(text) if !text.is_empty() => Some(format!("{text}\n\n{requirement}")),
            Some(_) | None => Some(requirement),
        };
    }
    let declined = operation.tags.iter().flatten().any(|tag| tag == dialects::DECLINED);
    if jwt && !is_write && !declined {
        let levels = ObjectBuilder::new()
            .schema_type(Type::String)
            .enum_values(Some(["linearizable", "local"]))
            .default(Some("linearizable".into()));
        let is_replicated =
            operation.tags.iter().flatten().any(|t| REPLICATED.contains(&t.as_str()));
        let description = if is_replicated {
            "`local` reads this node's state without contacting the leader, and may be stale"
        } else {
            "No effect: the response is always the responding node's own view"
        };
        push_parameter(operation, "consistency", ParameterIn::Query, description, levels.build());
    }
    if is_write && (jwt || bootstrap) && !declined {
        let description = "Requests from one caller with the same key are applied only once";
        let at = ParameterIn::Header;
        push_parameter(operation, IDEMPOTENCY_HEADER, at, description, schema_of(Type::String));
    }
    if is_versioned(operation) {
        let description =
            "Apply only if the resource has this version: the `ETag` of a read, or `*`";
        let at = ParameterIn::Header;
        push_parameter(operation, "If-Match", at, description, schema_of(Type::String));
    }
    if jwt {
        let revision = HeaderBuilder::new()
            .schema(Some(schema_of(Type::Integer)))
            .description(Some("Revision that the response reflects or the write created"))
            .build();
        for good in ["200", "201"] {
            if let Some(RefOr::T(ok)) = operation.responses.responses.get_mut(good) {
                ok.headers.insert(REVISION_HEADER.to_owned(), revision.clone().into());
            }
        }
    }
    let mut failures = vec![("default", "Any other failure")];
    if jwt || bootstrap {
        failures.push(("401", "Could not validate credentials"));
    }
    if scopes.is_some_and(|scopes| !scopes.is_empty()) {
        failures.push(("403", "A permission is required that the credential does not have"));
    }
    if jwt {
        failures.push(("503", "No leader, or overloaded; see Retry-After"));
    }
    for (status, description) in failures {
        let body = ContentBuilder::new().schema(Some(Ref::from_schema_name("ErrorBody"))).build();
        let response =
            ResponseBuilder::new().description(description).content("application/json", body);
        let all = &mut operation.responses.responses;
        all.entry(status.to_owned()).or_insert_with(|| RefOr::T(response.build()));
    }
}

fn push_parameter(
    operation: &mut Operation,
    name: &str,
    at: ParameterIn,
    description: &str,
    schema: utoipa::openapi::Object,
) {
    let parameter = ParameterBuilder::new()
        .name(name)
        .parameter_in(at)
        .required(Required::False)
        .description(Some(description))
        .schema(Some(schema));
    operation.parameters.get_or_insert_default().push(parameter.build().into());
}
