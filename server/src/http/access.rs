//! Who may use which operation. The OpenAPI document is the only place that says so: what an
//! operation needs stands in its `security`, and what is not documented is not served.
//!
//! A requirement `"jwt" = ["subscribers:write"]` names the permission that the caller must have; an
//! empty list asks for any valid credential. An API key stands for a token everywhere, a ticket
//! only where `"ticket"` is listed too: at streams.

use crate::http::extract::{authorization, if_match, key_of_write, peer, request_id};
use crate::http::lockout::brief;
use crate::http::openapi::{is_versioned, security_of};
use crate::http::router::{App, Shared};
use crate::http::stream::StreamRight;
use crate::operations::auth::credentials;
use api::ApiError;
use api::Permission;
use api::types::CredentialKind;
use axum::extract::{MatchedPath, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, Uri, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use management::caller::{Caller, Hold, Identity, Presented};
use std::collections::{BTreeMap, BTreeSet};
use utoipa::openapi::OpenApi;

/// Credentials that are no user's.
const OWN_SCHEMES: [&str; 4] = ["bootstrap", "freeradius_token", "local", "purenas_key"];

/// What an operation asks of its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// Nothing.
    Open,
    /// A credential of its own, the bootstrap token or the key of a dialect, which the handler checks: it changes
    /// nothing without.
    Own,
    /// A valid credential of somebody who has the permission.
    Caller { needs: Option<Permission>, ticket: bool },
    /// What the document asks for cannot be understood: nobody may use it.
    Nobody,
}

/// What the document says of each operation, by path and method.
#[derive(Clone)]
pub(crate) struct Rules {
    /// What it asks of its caller.
    callers: BTreeMap<String, BTreeMap<String, Rule>>,
    /// Those that understand `If-Match`.
    versioned: BTreeSet<(String, String)>,
}

impl Rules {
    /// Reads the document.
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
                    callers.entry(path.clone()).or_default().insert(method.to_owned(), rule);
                    if is_versioned(operation) {
                        versioned.insert((path.clone(), method.to_owned()));
                    }
                }
            }
        }
        Self { callers, versioned }
    }

    /// The same for an address with more methods: each asks what another one of its path does.
    pub(crate) fn with(mut self, more: &[(&str, &str, &str)]) -> Self {
        for (path, method, like) in more {
            if let Some(methods) = self.callers.get_mut(*path)
                && let Some(rule) = methods.get(*like).copied()
            {
                methods.insert((*method).to_owned(), rule);
            }
        }
        self
    }

    fn find(&self, path: &str, method: &Method) -> Result<Rule, Box<Response>> {
        let Some(methods) = self.callers.get(path) else {
            return Err(Box::new(ApiError::NoSuchPath.into_response()));
        };
        // RFC 9110 §9.3.2: HEAD is GET without the body, and axum serves it so.
        let method = if *method == Method::HEAD { &Method::GET } else { method };
        methods.get(method.as_str()).copied().ok_or_else(|| {
            let mut response = ApiError::MethodNotAllowed.into_response();
            let allowed: Vec<_> = methods.keys().map(String::as_str).collect();
            if let Ok(value) = HeaderValue::from_str(&allowed.join(",")) {
                response.headers_mut().insert(header::ALLOW, value);
            }
            Box::new(response)
        })
    }
}

fn rule(security: &BTreeMap<String, Vec<String>>) -> Rule {
    if security.is_empty() {
        return Rule::Open;
    }
    let Some(scopes) = security.get("jwt") else {
        let own = OWN_SCHEMES.iter().any(|scheme| security.contains_key(*scheme));
        return if own { Rule::Own } else { Rule::Nobody };
    };
    let ticket = security.contains_key("ticket");
    match scopes.as_slice() {
        [] => Rule::Caller { needs: None, ticket },
        [one] => match one.parse() {
            Ok(needs) => Rule::Caller { needs: Some(needs), ticket },
            Err(_) => Rule::Nobody,
        },
        [_, _, ..] => Rule::Nobody,
    }
}

fn matched(request: &Request) -> String {
    let path = request.extensions().get::<MatchedPath>();
    path.map(|path| path.as_str().to_owned()).unwrap_or_default()
}

/// Why a condition of a request cannot be kept (RFC 9110 §13.1). To ignore it would be to change what the caller forbids to
/// change.
fn strange_condition(rules: &Rules, request: &Request) -> Option<ApiError> {
    let (headers, method) = (request.headers(), request.method().as_str());
    let is_write = !matches!(method, "GET" | "HEAD");
    let why = if headers.contains_key(header::IF_MATCH)
        && !rules.versioned.contains(&(matched(request), method.to_owned()))
    {
        "If-Match has no meaning here: this operation changes nothing that has a version"
    } else if headers.contains_key(header::IF_NONE_MATCH) && is_write {
        "If-None-Match is not understood: to make what is there already answers 409"
    } else {
        return None;
    };
    let message = format!("{why}. Nothing was done; send the request without this header");
    Some(ApiError::BadRequest { message })
}

/// Refuses conditions that an operation does not understand.
pub(crate) async fn check_conditions(
    State(app): State<App>,
    request: Request,
    next: Next,
) -> Response {
    match strange_condition(&app.rules, &request) {
        Some(error) => error.into_response(),
        None => next.run(request).await,
    }
}

/// Lets a request through to its handler, with its [`Caller`], or refuses it.
pub(crate) async fn check(State(app): State<App>, request: Request, next: Next) -> Response {
    let rule = match app.rules.find(&matched(&request), request.method()) {
        Ok(rule) => rule,
        Err(response) => return *response,
    };
    let (mut parts, body) = request.into_parts();
    match admit(rule, &app, &mut parts).await {
        Ok(()) => {
            let stream = parts.extensions.get::<StreamRight>().cloned();
            let response = next.run(Request::from_parts(parts, body)).await;
            match stream {
                Some(right) => right.limit(response, app.api.clone()),
                None => response,
            }
        }
        Err(error) => {
            if error == ApiError::Unauthorized {
                app.counters.unauthorized.add();
            } else if error == ApiError::Forbidden {
                app.counters.forbidden.add();
            }
            error.into_response()
        }
    }
}

async fn admit(rule: Rule, shared: &Shared, parts: &mut Parts) -> Result<(), ApiError> {
    let (needs, ticket) = match rule {
        Rule::Open | Rule::Own => return Ok(()),
        Rule::Nobody => return Err(ApiError::Forbidden),
        Rule::Caller { needs, ticket } => (needs, ticket),
    };
    let (identity, credential, hold) = authenticate(shared, parts, ticket).await?;
    if let Some(needs) = needs
        && !identity.permissions.contains(needs)
    {
        tracing::info!(
            event = "TANDEM-API-DENIED",
            user = identity.username,
            role = %identity.role,
            needs = %needs,
            path = brief(parts.uri.path()),
            "a caller without the permission was turned away"
        );
        return Err(ApiError::Forbidden);
    }
    if ticket {
        // Tickets are for streams, and every stream takes them.
        let username = identity.username.clone();
        parts.extensions.insert(StreamRight { hold: hold.clone(), needs, username });
    }
    parts.extensions.insert(hold);
    let caller = Caller {
        username: identity.username,
        role: identity.role,
        permissions: identity.permissions,
        credential,
        address: peer(parts),
        request_id: request_id(parts),
        idempotency_key: key_of_write(parts)?,
        if_match: if_match(&parts.headers)?,
    };
    parts.extensions.insert(caller);
    Ok(())
}

/// Exactly one kind of credential is looked at; a header goes before a ticket.
async fn authenticate(
    shared: &Shared,
    parts: &mut Parts,
    ticket: bool,
) -> Result<(Identity, CredentialKind, Hold), ApiError> {
    let api = &shared.api;
    let (Some(key), Some(iss)) = (api.jwt_secret(), api.cluster_id()) else {
        return Err(api.keyless());
    };
    if parts.headers.contains_key(header::AUTHORIZATION) {
        let Some((scheme, text)) = authorization(&parts.headers) else {
            return Err(ApiError::Unauthorized);
        };
        return match scheme.as_str() {
            "bearer" => {
                let claims = shared.tokens.verify(text, &iss, api.now(), &key)?;
                let presented = Presented::Token(&claims);
                let (identity, hold) = (credentials::identify(api, presented)?, presented.hold());
                parts.extensions.insert(claims);
                Ok((identity, CredentialKind::Token, hold))
            }
            "apikey" => {
                let presented = Presented::ApiKey(text);
                Ok((
                    credentials::identify(api, presented)?,
                    CredentialKind::ApiKey,
                    presented.hold(),
                ))
            }
            _ => Err(ApiError::Unauthorized),
        };
    }
    let Some((text, uri)) = take_ticket(&parts.uri).filter(|_| ticket) else {
        return Err(ApiError::Unauthorized);
    };
    let (identity, hold) = credentials::spend_ticket(api, &text).await?;
    // The handler refuses queries that it does not know, and logs must not hold the ticket.
    parts.uri = uri;
    Ok((identity, CredentialKind::Ticket, hold))
}

/// The value of `?ticket=`, and the address without it.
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
    fn what_the_document_says_becomes_a_rule() {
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
            (&[("jwt", &["dns:reed"])], Rule::Nobody),
            (&[("jwt", &["dns:read", "dns:write"])], Rule::Nobody),
            (&[("other", &[])], Rule::Nobody),
        ];
        for (pairs, want) in rows {
            assert_eq!(rule(&security(pairs)), *want, "{pairs:?}");
        }
        let all = Rules::of(&crate::http::openapi()).callers;
        let nobody = all.values().flat_map(BTreeMap::values).any(|rule| *rule == Rule::Nobody);
        assert!(!nobody, "an operation names a permission that does not exist");
    }

    #[test]
    fn a_ticket_is_taken_out_of_the_address() {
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
