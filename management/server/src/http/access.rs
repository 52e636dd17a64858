//! Authentication and authorization, driven by the OpenAPI document: an operation's `security` defines what it
//! requires, and undocumented operations are not served.
//!
//! The requirement `"jwt" = ["subscribers:write"]` names the required permission; an empty list accepts any valid
//! credential. An API key is accepted wherever a token is. A ticket is accepted only where `"ticket"` is also listed,
//! that is, on streams.

use crate::http::extract::{authorization, if_match, peer, request_id, scoped_idempotency_key};
use crate::http::lockout::truncate;
use crate::http::openapi::{is_versioned, security_of};
use crate::http::router::{App, Shared};
use crate::http::stream::StreamGrant;
use crate::operations::auth::credentials;
use api::ApiError;
use api::Permission;
use api::types::CredentialKind;
use axum::extract::{MatchedPath, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, Uri, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use management::auth::caller::{Caller, CredentialRef, Identity, Presented};
use management::config::UrlVisibility;
use std::collections::{BTreeMap, BTreeSet};
use utoipa::openapi::OpenApi;

/// Security schemes that do not identify a user.
const OWN_SCHEMES: [&str; 4] = ["bootstrap", "freeradius_token", "local", "purenas_key"];

/// Access requirement of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// No credential is required.
    Open,
    /// The handler checks its own credential, the bootstrap token or a dialect's key, before it changes anything.
    Own,
    /// A valid credential with the permission `needs`.
    Caller { needs: Option<Permission>, ticket: bool },
    /// The documented requirement is invalid, so all access is denied.
    DenyAll,
}

/// An operation that is not in the OpenAPI document.
pub(crate) struct ExtraRoute {
    pub(crate) method: &'static str,
    pub(crate) path: &'static str,
    /// The method and path of the documented operation whose access rule applies.
    pub(crate) like: (&'static str, &'static str),
}

/// Access rules from the OpenAPI document, by path and method.
#[derive(Clone)]
pub(crate) struct Rules {
    /// Access requirement of each operation.
    callers: BTreeMap<String, BTreeMap<String, Rule>>,
    /// Operations that support `If-Match`.
    versioned: BTreeSet<(String, String)>,
}

impl Rules {
    /// Extracts the rules from the document.
    pub(crate) fn of(document: &OpenApi) -> Self {
        let mut callers: BTreeMap<String, BTreeMap<String, Rule>> = BTreeMap::new();
        let mut versioned = BTreeSet::new();
        for (path, item) in &document.paths.paths {
            let operations = [
                ("GET", &item.get),
                ("POST", &item.post),
                ("PUT", &item.put),
                ("DELETE", &item.delete),
                ("PATCH", &item.patch),
            ];
            for (method, operation) in operations {
                if let Some(operation) = operation {
                    let rule = rule(&security_of(operation));
                    debug_assert!(rule != Rule::DenyAll, "{method} {path}: unknown permission");
                    callers.entry(path.clone()).or_default().insert(method.to_owned(), rule);
                    if is_versioned(operation) {
                        versioned.insert((path.clone(), method.to_owned()));
                    }
                }
            }
        }
        Self { callers, versioned }
    }

    /// Adds undocumented operations.
    pub(crate) fn with(mut self, extra: impl Iterator<Item = ExtraRoute>) -> Self {
        for ExtraRoute { method, path, like } in extra {
            let (like_method, like_path) = like;
            if let Some(methods) = self.callers.get(like_path)
                && let Some(&rule) = methods.get(like_method)
            {
                self.callers.entry(path.to_owned()).or_default().insert(method.to_owned(), rule);
            }
        }
        self
    }

    /// Returns the rule of an operation, or the response for an unknown path or method.
    fn find(&self, path: &str, method: &Method) -> Result<Rule, Box<Response>> {
        let Some(methods) = self.callers.get(path) else {
            return Err(Box::new(ApiError::NoSuchPath.into_response()));
        };
        // RFC 9110 §9.3.2: HEAD is GET without the body, and axum serves it so.
        let method = if *method == Method::HEAD { &Method::GET } else { method };
        if let Some(&rule) = methods.get(method.as_str()) {
            return Ok(rule);
        }
        let mut response = ApiError::MethodNotAllowed.into_response();
        let allowed: Vec<_> = methods.keys().map(String::as_str).collect();
        if let Ok(value) = HeaderValue::from_str(&allowed.join(",")) {
            response.headers_mut().insert(header::ALLOW, value);
        }
        Err(Box::new(response))
    }
}

fn rule(security: &BTreeMap<String, Vec<String>>) -> Rule {
    if security.is_empty() {
        return Rule::Open;
    }
    let Some(scopes) = security.get("jwt") else {
        let own = OWN_SCHEMES.iter().any(|scheme| security.contains_key(*scheme));
        return if own { Rule::Own } else { Rule::DenyAll };
    };
    let ticket = security.contains_key("ticket");
    match scopes.as_slice() {
        [] => Rule::Caller { needs: None, ticket },
        [one] => match one.parse() {
            Ok(needs) => Rule::Caller { needs: Some(needs), ticket },
            Err(_) => Rule::DenyAll,
        },
        [_, _, ..] => Rule::DenyAll,
    }
}

/// Returns the path pattern of the route that matched, such as `/api/v1/rules/{id}`.
fn matched(request: &Request) -> String {
    let path = request.extensions().get::<MatchedPath>();
    path.map(|path| path.as_str().to_owned()).unwrap_or_default()
}

/// Returns an error for a precondition that the operation does not support (RFC 9110 §13.1). Ignoring it could make a
/// change that the caller wanted to prevent.
fn unsupported_precondition(rules: &Rules, request: &Request) -> Option<ApiError> {
    let headers = request.headers();
    let method = request.method().as_str();
    let is_write = !matches!(method, "GET" | "HEAD");
    let why = if headers.contains_key(header::IF_MATCH)
        && !rules.versioned.contains(&(matched(request), method.to_owned()))
    {
        "If-Match is not supported: this operation does not change a versioned resource"
    } else if headers.contains_key(header::IF_NONE_MATCH) && is_write {
        "If-None-Match is not supported: creating an existing resource returns 409"
    } else {
        return None;
    };
    let message = format!("{why}. Nothing was changed; send the request without this header");
    Some(ApiError::BadRequest { message })
}

/// Middleware that rejects unsupported preconditions.
pub(crate) async fn check_conditions(
    State(app): State<App>,
    request: Request,
    next: Next,
) -> Response {
    match unsupported_precondition(&app.rules, &request) {
        Some(error) => error.into_response(),
        None => next.run(request).await,
    }
}

/// Middleware that authenticates and authorizes a request, and attaches its [`Caller`].
pub(crate) async fn check(State(app): State<App>, request: Request, next: Next) -> Response {
    let rule = match app.rules.find(&matched(&request), request.method()) {
        Ok(rule) => rule,
        Err(response) => return *response,
    };
    let (mut parts, body) = request.into_parts();
    if let Err(error) = authorize(rule, &app, &mut parts).await {
        if error == ApiError::Unauthorized {
            app.counters.unauthorized.add();
        } else if let ApiError::Forbidden { .. } = error {
            app.counters.forbidden.add();
        }
        return error.into_response();
    }
    let stream = parts.extensions.get::<StreamGrant>().cloned();
    let urls = match parts.extensions.get::<Caller>() {
        Some(caller) => UrlVisibility::of(caller.permissions),
        None => UrlVisibility::Masked,
    };
    let response = urls.scope(next.run(Request::from_parts(parts, body))).await;
    match stream {
        Some(grant) => grant.limit(response, app.api.clone()),
        None => response,
    }
}

/// Checks a request against `rule`, and stores the caller in the request's extensions.
async fn authorize(rule: Rule, shared: &Shared, parts: &mut Parts) -> Result<(), ApiError> {
    let (needs, ticket) = match rule {
        Rule::Open | Rule::Own => return Ok(()),
        Rule::DenyAll => return Err(ApiError::Forbidden { permission: None }),
        Rule::Caller { needs, ticket } => (needs, ticket),
    };
    let (identity, credential, credential_ref) = authenticate(shared, parts, ticket).await?;
    if let Some(needs) = needs
        && !identity.permissions.contains(needs)
    {
        tracing::info!(
            event = "TANDEM-API-DENIED",
            user = identity.username,
            role = %identity.role,
            needs = %needs,
            path = truncate(parts.uri.path()),
            "request denied: permission missing"
        );
        return Err(ApiError::Forbidden { permission: Some(needs.to_string()) });
    }
    if ticket {
        // Exactly the stream operations accept tickets.
        let username = identity.username.clone();
        parts.extensions.insert(StreamGrant {
            credential_ref: credential_ref.clone(),
            needs,
            username,
        });
    }
    parts.extensions.insert(credential_ref);
    let caller = Caller {
        username: identity.username,
        role: identity.role,
        permissions: identity.permissions,
        credential,
        address: peer(parts),
        request_id: request_id(parts),
        idempotency_key: scoped_idempotency_key(parts)?,
        if_match: if_match(&parts.headers)?,
    };
    parts.extensions.insert(caller);
    Ok(())
}

/// Checks exactly one credential. The `Authorization` header takes precedence over a ticket.
async fn authenticate(
    shared: &Shared,
    parts: &mut Parts,
    accepts_ticket: bool,
) -> Result<(Identity, CredentialKind, CredentialRef), ApiError> {
    let api = &shared.api;
    let (Some(key), Some(iss)) = (api.jwt_secret(), api.cluster_id()) else {
        return Err(api.unavailable());
    };
    if parts.headers.contains_key(header::AUTHORIZATION) {
        let Some((scheme, text)) = authorization(&parts.headers) else {
            return Err(ApiError::Unauthorized);
        };
        return match scheme.as_str() {
            "bearer" => {
                let claims = match shared.tokens.verify(text, &iss, api.now(), &key) {
                    Ok(claims) => claims,
                    // A node that has just started has only its wall clock, which may be wrong.
                    Err(_) => {
                        let now = api.member()?.context.store.confirmed_now().await;
                        shared.tokens.verify(text, &iss, now, &key)?
                    }
                };
                let presented = Presented::Token(&claims);
                let identity = credentials::identify(api, presented)?;
                let credential_ref = presented.credential_ref();
                parts.extensions.insert(claims);
                Ok((identity, CredentialKind::Token, credential_ref))
            }
            "apikey" => {
                let presented = Presented::ApiKey(text);
                let identity = credentials::identify(api, presented)?;
                Ok((identity, CredentialKind::ApiKey, presented.credential_ref()))
            }
            _ => Err(ApiError::Unauthorized),
        };
    }
    if !accepts_ticket {
        return Err(ApiError::Unauthorized);
    }
    let Some((text, uri)) = take_ticket(&parts.uri) else {
        return Err(ApiError::Unauthorized);
    };
    let (identity, credential_ref) = credentials::redeem_ticket(api, &text).await?;
    // Strip the ticket: handlers reject unknown query parameters, and it must not be logged.
    parts.uri = uri;
    Ok((identity, CredentialKind::Ticket, credential_ref))
}

/// Returns the value of `?ticket=` and the URI without it.
fn take_ticket(uri: &Uri) -> Option<(String, Uri)> {
    let (tickets, rest): (Vec<&str>, Vec<&str>) =
        uri.query()?.split('&').partition(|pair| pair.starts_with("ticket="));
    let [ticket] = tickets.as_slice() else { return None };
    let ticket = ticket.strip_prefix("ticket=")?.to_owned();
    let query = if rest.is_empty() { String::new() } else { format!("?{}", rest.join("&")) };
    let uri = format!("{}{query}", uri.path()).parse().ok()?;
    Some((ticket, uri))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn security_requirements_become_rules() {
        type Schemes<'a> = &'a [(&'a str, &'a [&'a str])];
        let security = |pairs: Schemes<'_>| {
            let owned = |list: &[&str]| list.iter().map(ToString::to_string).collect();
            pairs.iter().map(|(k, v)| ((*k).to_owned(), owned(v))).collect()
        };
        let read = Some(Permission::DnsRead);
        let rows: &[(Schemes<'_>, Rule)] = &[
            (&[], Rule::Open),
            (&[("bootstrap", &[])], Rule::Own),
            (&[("jwt", &[])], Rule::Caller { needs: None, ticket: false }),
            (&[("jwt", &["dns:read"])], Rule::Caller { needs: read, ticket: false }),
            (
                &[("jwt", &["dns:read"]), ("ticket", &["dns:read"])],
                Rule::Caller { needs: read, ticket: true },
            ),
            (&[("jwt", &["dns:reed"])], Rule::DenyAll),
            (&[("jwt", &["dns:read", "dns:write"])], Rule::DenyAll),
            (&[("other", &[])], Rule::DenyAll),
        ];
        for (pairs, want) in rows {
            assert_eq!(rule(&security(pairs)), *want, "{pairs:?}");
        }
    }

    #[test]
    fn the_ticket_is_stripped_from_the_uri() {
        for (address, want) in [
            ("/s?ticket=ab", Some(("ab", "/s"))),
            ("/s?type=x&ticket=ab&y=1", Some(("ab", "/s?type=x&y=1"))),
            ("/s?ticket=", Some(("", "/s"))),
            ("/s?ticket=ab&ticket=cd", None),
            ("/s?tickets=ab", None),
            ("/s", None),
        ] {
            let got = take_ticket(&address.parse().unwrap());
            let got = got.as_ref().map(|(ticket, uri)| (ticket.as_str(), uri.to_string()));
            assert_eq!(got, want.map(|(t, u)| (t, u.to_owned())), "{address}");
        }
    }
}
