//! AiFw features that this product does not implement. Their paths return 501 to callers who have the permission.

use crate::http::routes::Routes;
use api::ApiError;
use api::Permission;
use axum::Router;
use axum::routing::{MethodFilter, on};
use utoipa::openapi::path::{
    HttpMethod, OperationBuilder, ParameterBuilder, ParameterIn, PathItem, PathsBuilder,
};
use utoipa::openapi::security::SecurityRequirement;
use utoipa::openapi::{
    ContentBuilder, ObjectBuilder, OpenApiBuilder, Ref, Required, ResponseBuilder, Type,
};

/// OpenAPI tag of these operations.
pub(crate) const TAG: &str = "declined";

/// A group of declined paths.
struct Declined {
    /// Name of the feature, used in "… is not provided".
    what: &'static str,
    /// Permission for GET; `None` if it needs no credential.
    reads: Option<Permission>,
    /// Permission for the other methods.
    writes: Option<Permission>,
    /// Methods, and the path below `/api/v1`.
    paths: &'static [(&'static str, &'static str)],
}

const DECLINED: &[Declined] = &[
    Declined {
        what: "OAuth",
        reads: Some(Permission::SettingsRead),
        writes: Some(Permission::SettingsWrite),
        paths: &[("GET POST", "auth/oauth/providers"), ("PUT DELETE", "auth/oauth/providers/{id}")],
    },
    Declined {
        what: "OAuth",
        reads: None,
        writes: None,
        paths: &[
            ("GET", "auth/oauth/{provider}/authorize"),
            ("GET", "auth/oauth/{provider}/callback"),
        ],
    },
    Declined {
        what: "Intrusion detection",
        reads: Some(Permission::IdsRead),
        writes: Some(Permission::IdsWrite),
        paths: &[
            ("GET PUT", "ids/config"),
            ("POST", "ids/reload"),
            ("GET", "ids/stats"),
            ("GET DELETE", "ids/alerts"),
            ("GET", "ids/alerts/buffer-stats"),
            ("GET", "ids/alerts/{id}"),
            ("PUT", "ids/alerts/{id}/acknowledge"),
            ("PUT", "ids/alerts/{id}/classify"),
            ("GET POST", "ids/rulesets"),
            ("PUT DELETE", "ids/rulesets/{id}"),
            ("GET", "ids/rules"),
            ("GET", "ids/rules/search"),
            ("GET PUT", "ids/rules/{id}"),
            ("GET POST", "ids/suppressions"),
            ("DELETE", "ids/suppressions/{id}"),
        ],
    },
    Declined {
        what: "Analysis by a language model",
        reads: Some(Permission::IdsRead),
        writes: Some(Permission::IdsWrite),
        paths: &[("POST", "ai/analyze"), ("GET", "ai/audit-log")],
    },
    Declined {
        what: "This multi-WAN action (all routing tables exist, changes apply immediately to all flows, and policies never divert the node's own traffic)",
        reads: Some(Permission::MultiwanRead),
        writes: Some(Permission::MultiwanWrite),
        paths: &[
            ("GET", "multiwan/fibs"),
            ("POST", "multiwan/apply"),
            ("POST", "multiwan/flows/{label}/migrate"),
            ("POST", "multiwan/leaks/seed-mgmt"),
        ],
    },
    Declined {
        what: "Enabling routing tables (they are always available on Linux)",
        reads: None,
        writes: Some(Permission::SystemReboot),
        paths: &[("POST", "multiwan/enable-fibs")],
    },
    Declined {
        what: "A blocklist schedule (lists are refreshed every `dns.refresh_hours`)",
        reads: Some(Permission::DnsRead),
        writes: Some(Permission::DnsWrite),
        paths: &[("GET PUT", "dns/blocklists/schedule")],
    },
    Declined {
        what: "A reverse proxy",
        reads: Some(Permission::ProxyRead),
        writes: Some(Permission::ProxyWrite),
        paths: &[
            ("GET", "reverse-proxy/status"),
            ("POST", "reverse-proxy/start"),
            ("POST", "reverse-proxy/stop"),
            ("POST", "reverse-proxy/restart"),
            ("GET", "reverse-proxy/logs"),
            ("POST", "reverse-proxy/validate"),
            ("POST", "reverse-proxy/apply"),
            ("GET PUT", "reverse-proxy/config"),
            ("GET POST", "reverse-proxy/entrypoints"),
            ("PUT DELETE", "reverse-proxy/entrypoints/{id}"),
            ("GET POST", "reverse-proxy/http/routers"),
            ("PUT DELETE", "reverse-proxy/http/routers/{id}"),
            ("GET POST", "reverse-proxy/http/services"),
            ("PUT DELETE", "reverse-proxy/http/services/{id}"),
            ("GET POST", "reverse-proxy/http/middlewares"),
            ("PUT DELETE", "reverse-proxy/http/middlewares/{id}"),
            ("GET POST", "reverse-proxy/tcp/routers"),
            ("PUT DELETE", "reverse-proxy/tcp/routers/{id}"),
            ("GET POST", "reverse-proxy/tcp/services"),
            ("PUT DELETE", "reverse-proxy/tcp/services/{id}"),
            ("GET POST", "reverse-proxy/udp/routers"),
            ("PUT DELETE", "reverse-proxy/udp/routers/{id}"),
            ("GET POST", "reverse-proxy/udp/services"),
            ("PUT DELETE", "reverse-proxy/udp/services/{id}"),
            ("GET POST", "reverse-proxy/tls/certs"),
            ("PUT DELETE", "reverse-proxy/tls/certs/{id}"),
            ("GET POST", "reverse-proxy/tls/options"),
            ("PUT DELETE", "reverse-proxy/tls/options/{id}"),
            ("GET POST", "reverse-proxy/cert-resolvers"),
            ("PUT DELETE", "reverse-proxy/cert-resolvers/{id}"),
        ],
    },
    Declined {
        what: "An ACME client (set `api.tls_cert` to a certificate from any CA)",
        reads: Some(Permission::SettingsRead),
        writes: Some(Permission::SettingsWrite),
        paths: &[
            ("GET POST PUT", "acme/account"),
            ("GET POST", "acme/certs"),
            ("GET PUT DELETE", "acme/certs/{id}"),
            ("GET", "acme/certs/{id}/cert.pem"),
            ("GET", "acme/certs/{id}/key.pem"),
            ("POST", "acme/certs/{id}/renew"),
            ("POST", "acme/certs/{id}/publish"),
            ("GET POST", "acme/certs/{id}/targets"),
            ("PUT DELETE", "acme/export-targets/{id}"),
            ("GET POST", "acme/dns-providers"),
            ("PUT DELETE", "acme/dns-providers/{id}"),
            ("POST", "acme/dns-providers/{id}/test"),
        ],
    },
    Declined {
        what: "Plugin support (use webhooks to notify other programs)",
        reads: Some(Permission::PluginsRead),
        writes: Some(Permission::PluginsWrite),
        paths: &[
            ("GET", "plugins"),
            ("GET", "plugins/discover"),
            ("POST", "plugins/toggle"),
            ("GET", "plugins/{name}/logs"),
            ("GET PUT", "plugins/{name}/config"),
        ],
    },
    Declined {
        what: "OPNsense import",
        reads: Some(Permission::BackupRead),
        writes: Some(Permission::BackupWrite),
        paths: &[("POST", "config/import-opnsense"), ("POST", "config/preview-opnsense")],
    },
    Declined {
        what: "This setting of another product",
        reads: Some(Permission::SettingsRead),
        writes: Some(Permission::SettingsWrite),
        paths: &[
            ("GET PUT", "settings/tls"),
            ("GET PUT", "settings/valkey"),
            ("GET PUT", "settings/ai"),
            ("GET", "settings/ai/models"),
            ("POST", "settings/ai/test"),
            ("GET PUT", "settings/dashboard-history"),
            ("GET PUT", "settings/ids-alerts"),
            ("GET PUT", "settings/{section}"),
        ],
    },
    Declined {
        what: "Updating from a file (it would run as root; the host installs only signed packages from its repositories)",
        reads: None,
        writes: Some(Permission::UpdatesInstall),
        paths: &[("POST", "updates/aifw/install-local")],
    },
];

fn url(path: &str) -> String {
    format!("/api/v1/{path}")
}

fn method(name: &str) -> (MethodFilter, HttpMethod) {
    match name {
        "POST" => (MethodFilter::POST, HttpMethod::Post),
        "PUT" => (MethodFilter::PUT, HttpMethod::Put),
        "DELETE" => (MethodFilter::DELETE, HttpMethod::Delete),
        _ => (MethodFilter::GET, HttpMethod::Get),
    }
}

/// Returns the routes and OpenAPI entries of all declined paths.
pub(crate) fn routes() -> Routes {
    routes_except(&[])
}

/// Like [`routes`], without the paths in `implemented`.
pub(crate) fn routes_except(implemented: &[&str]) -> Routes {
    let mut router = Router::new();
    let mut paths = PathsBuilder::new();
    for group in DECLINED {
        let what = group.what;
        let decline = move || async move { ApiError::NotProvided { what: what.to_owned() } };
        for (methods, path) in group.paths.iter().filter(|(_, path)| !implemented.contains(path)) {
            for name in methods.split(' ') {
                let (filter, method) = method(name);
                let needs = if name == "GET" { group.reads } else { group.writes };
                router = router.route(&url(path), on(filter, decline));
                paths = paths.path(url(path), PathItem::new(method, operation(group, path, needs)));
            }
        }
    }
    Routes { router, document: OpenApiBuilder::new().paths(paths.build()).build() }
}

fn operation(group: &Declined, path: &str, needs: Option<Permission>) -> OperationBuilder {
    let body = ContentBuilder::new().schema(Some(Ref::from_schema_name("ErrorBody"))).build();
    let response = ResponseBuilder::new().description("Not provided");
    let mut operation = OperationBuilder::new()
        .tag(TAG)
        .summary(Some(format!("{} is not provided", group.what)))
        .response("501", response.content("application/json", body));
    let names = path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    for name in names {
        let text = ObjectBuilder::new().schema_type(Type::String).build();
        let parameter = ParameterBuilder::new().name(name).parameter_in(ParameterIn::Path);
        operation =
            operation.parameter(parameter.required(Required::True).schema(Some(text)).build());
    }
    match needs {
        Some(needs) => operation.security(SecurityRequirement::new("jwt", [needs.as_str()])),
        None => operation,
    }
}
