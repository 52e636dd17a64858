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

/// Tags of what every node knows; all else tells of one node alone, and its reads have no level.
const REPLICATED: [&str; 9] = [
    "auth",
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
        description = "Any node answers any request; writes reach the leader by themselves.",
    ),
    components(schemas(ErrorBody)),
    tags(
        (name = "auth", description = "Logins, users, roles, keys, audit"),
        (name = "subscribers", description = "Sessions, and users that the cluster itself lets in"),
        (name = "events", description = "What happens to subscribers: a stream, and webhooks"),
        (name = "interfaces", description = "Interfaces and VLAN tags"),
        (name = "dhcp", description = "DHCP pools, reservations and leases"),
        (name = "qos", description = "Rates"),
        (name = "routing", description = "Kernel routes and FRR"),
        (name = "cgnat", description = "Port-block NAT"),
        (name = "policy", description = "Static subscribers, bans, sources that wait"),
        (name = "radius", description = "Users, sessions and outcomes that RADIUS servers share"),
        (name = "firewall", description = "Filter rules, address translation, aliases, schedules"),
        (name = "time", description = "The time service of all data nodes"),
        (name = "dns", description = "The name service of all data nodes"),
        (name = "ddns", description = "Names that the cluster keeps up to date in a name server"),
        (name = "vpn", description = "Tunnels of WireGuard and IPsec that end at the gateway"),
        (name = "uplinks", description = "Several ways out: gateways that are probed, groups of them, policies"),
        (name = "updates", description = "Packages and power of the machine below the node that answers"),
        (name = "cluster", description = "Members, init, join"),
        (name = "groups", description = "Redundancy groups: who owns what"),
        (name = "system", description = "This node"),
        (name = "configuration", description = "Candidate, running and archived configuration"),
        (name = "purenas", description = "The PureNAS dialect: GET changes things; a refusal is a 200 with `error`, or with `success` false"),
        (name = "declined", description = "Parts of the AiFw dialect that this product does not provide: every one answers 501"),
        (name = "freeradius", description = "The dialect of django-freeradius, for rlm_rest. What the cluster cannot do now is a 5xx"),
    ),
)]
struct Document;

/// The OpenAPI document of everything that [`crate::http::router`] serves.
#[must_use]
pub fn openapi() -> utoipa::openapi::OpenApi {
    of(&mut Paths::all())
}

/// The same, made of the parts that the paths bring.
pub(super) fn of(paths: &mut Paths) -> utoipa::openapi::OpenApi {
    let mut document = Document::openapi();
    let Paths { ordinary, long, open, own_credentials, declined } = paths;
    for routes in [ordinary, long, open, own_credentials, declined] {
        document.merge(std::mem::take(&mut routes.document));
    }
    Common.modify(&mut document);
    document
}

/// What is the same for all operations: credentials, headers, `consistency`, error answers.
struct Common;

impl Modify for Common {
    fn modify(&self, document: &mut utoipa::openapi::OpenApi) {
        let components = document.components.get_or_insert_default();
        let bearer = |format: &str, text: &str| {
            let scheme = HttpBuilder::new().scheme(HttpAuthScheme::Bearer).bearer_format(format);
            SecurityScheme::Http(scheme.description(Some(text)).build())
        };
        components.add_security_scheme("jwt", bearer("JWT", "From `POST /api/v1/auth/login`"));
        components.add_security_scheme(
            "bootstrap",
            bearer("opaque", "The file `bootstrap-token` in the data directory of the node"),
        );
        components.add_security_scheme(
            "local",
            bearer("opaque", "The same file, also when the node belongs to a cluster"),
        );
        let text = "`ApiKey` and a key from `POST /api/v1/auth/api-keys`";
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
                "From `POST /api/v1/auth/ws-ticket`, once; for streams only",
            ))),
        );
        let about = "`api.purenas.key` of the configuration";
        let key = ApiKeyValue::with_description("key", about);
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

fn operations(item: &mut PathItem) -> impl Iterator<Item = (&mut Operation, bool)> {
    let reads = item.get.iter_mut().map(|o| (o, false));
    let writes = [&mut item.post, &mut item.put, &mut item.delete, &mut item.patch];
    reads.chain(writes.into_iter().flatten().map(|o| (o, true)))
}

/// Each scheme that the operation accepts, with what it asks of it.
pub(crate) fn security_of(operation: &Operation) -> BTreeMap<String, Vec<String>> {
    let all = operation.security.as_ref().and_then(|all| serde_json::to_value(all).ok());
    let all = all.and_then(|all| serde_json::from_value::<Vec<BTreeMap<_, _>>>(all).ok());
    all.unwrap_or_default().into_iter().flatten().collect()
}

/// Whether what the operation changes has a version that `If-Match` can name.
pub(crate) fn is_versioned(operation: &Operation) -> bool {
    operation.responses.responses.contains_key("412")
}

fn complete(operation: &mut Operation, is_write: bool) {
    let security = security_of(operation);
    let scopes = security.get("jwt");
    let jwt = scopes.is_some();
    let bootstrap = ["bootstrap", "local"].iter().any(|own| security.contains_key(*own));
    let text = |kind| ObjectBuilder::new().schema_type(kind).build();
    if let Some(scopes) = scopes {
        let all = operation.security.get_or_insert_default();
        all.push(SecurityRequirement::new("api_key", scopes));
        let words = match scopes.as_slice() {
            [] => "Any valid credential.".to_owned(),
            needed => format!("Needs `{}`.", needed.join("`, `")),
        };
        let about = operation.description.take().filter(|d| !d.is_empty());
        operation.description = Some(about.map_or(words.clone(), |d| format!("{d}\n\n{words}")));
    }
    let declined = operation.tags.iter().flatten().any(|tag| tag == dialects::DECLINED);
    if jwt && !is_write && !declined {
        let levels = ObjectBuilder::new()
            .schema_type(Type::String)
            .enum_values(Some(["linearizable", "local"]))
            .default(Some("linearizable".into()));
        let about = if operation.tags.iter().flatten().any(|t| REPLICATED.contains(&t.as_str())) {
            "`local` answers from this node without asking the leader"
        } else {
            "Without effect: this is always the view of the node that answers"
        };
        push_parameter(operation, "consistency", ParameterIn::Query, about, levels.build());
    }
    if is_write && (jwt || bootstrap) && !declined {
        let about = "The same key from the same caller is done once";
        let at = ParameterIn::Header;
        push_parameter(operation, IDEMPOTENCY_HEADER, at, about, text(Type::String));
    }
    if is_versioned(operation) {
        let about = "Only when this is the present version: the `ETag` of a read, or `*`";
        push_parameter(operation, "If-Match", ParameterIn::Header, about, text(Type::String));
    }
    if jwt {
        let revision = HeaderBuilder::new()
            .schema(text(Type::Integer))
            .description(Some("Revision that the answer shows or made"))
            .build();
        for good in ["200", "201"] {
            if let Some(RefOr::T(ok)) = operation.responses.responses.get_mut(good) {
                ok.headers.insert(REVISION_HEADER.to_owned(), revision.clone());
            }
        }
    }
    let mut failures = vec![("default", "Any other failure")];
    if jwt || bootstrap {
        failures.push(("401", "Could not validate credentials"));
    }
    if scopes.is_some_and(|scopes| !scopes.is_empty()) {
        failures.push(("403", "Admin role required"));
    }
    if jwt {
        failures.push(("503", "No leader, or overloaded; see Retry-After"));
    }
    for (status, about) in failures {
        let body = ContentBuilder::new().schema(Some(Ref::from_schema_name("ErrorBody"))).build();
        let response = ResponseBuilder::new().description(about).content("application/json", body);
        let all = &mut operation.responses.responses;
        all.entry(status.to_owned()).or_insert_with(|| RefOr::T(response.build()));
    }
}

fn push_parameter(
    operation: &mut Operation,
    name: &str,
    at: ParameterIn,
    about: &str,
    schema: utoipa::openapi::Object,
) {
    let parameter = ParameterBuilder::new()
        .name(name)
        .parameter_in(at)
        .required(Required::False)
        .description(Some(about))
        .schema(Some(schema));
    operation.parameters.get_or_insert_default().push(parameter.build());
}
