//! DNS resolver: host overrides, domain forwarding and access rules.

use super::SECTION;
use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::WriteErrors;
use crate::operations::items::Items;
use api::ApiError;
use api::types::config::{DnsAclConfig, DnsDomainConfig, DnsHostConfig};
use api::types::dns::{DnsAcl, DnsAclList, DnsDomain, DnsDomainList, DnsHost, DnsHostList};
use api::types::{Deleted, Envelope, ErrorBody};
use axum::extract::State;
use axum::http::StatusCode;
use context::settings::running;
use management::auth::caller::Caller;
use management::config::meta_of_running;
use management::service::Api;
use std::sync::Arc;

const HOSTS: Items<DnsHostConfig> =
    Items { noun: "DNS host", at: &[SECTION, "hosts"], of: |all| &all.dns.hosts };
const DOMAINS: Items<DnsDomainConfig> =
    Items { noun: "DNS domain", at: &[SECTION, "domains"], of: |all| &all.dns.domains };
const ACLS: Items<DnsAclConfig> =
    Items { noun: "DNS access list", at: &[SECTION, "acls"], of: |all| &all.dns.acls };

/// List host overrides
#[utoipa::path(
    get, path = "/api/v1/dns/resolver/hosts", tag = "dns",
    responses((status = 200, description = "The complete list", body = Envelope<DnsHostList>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn list_dns_hosts(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<DnsHostList> {
    let state = api.read(level).await?;
    let all = running(&state).config.dns.hosts.clone();
    let hosts: Vec<_> = all.into_iter().map(|(id, config)| DnsHost { id, config }).collect();
    Ok(Enveloped(DnsHostList { count: hosts.len(), hosts }, meta_of_running(&state)))
}

/// Create a host override
#[utoipa::path(
    post, path = "/api/v1/dns/resolver/hosts", tag = "dns", request_body = DnsHostConfig,
    responses((status = 201, description = "The new host override", body = Envelope<DnsHost>), WriteErrors),
    security(("jwt" = ["dns:write"])),
)]
pub async fn create_dns_host(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(config): Body<DnsHostConfig>,
) -> Result<(StatusCode, Enveloped<DnsHost>), ApiError> {
    let (id, meta) = HOSTS.add(&api, &config, &caller).await?;
    Ok((StatusCode::CREATED, Enveloped(DnsHost { id, config }, meta)))
}

/// Replace a host override
#[utoipa::path(
    put, path = "/api/v1/dns/resolver/hosts/{id}", tag = "dns",
    params(("id" = String, Path, description = "Object ID")),
    request_body = DnsHostConfig,
    responses(
        (status = 200, description = "The updated object", body = Envelope<DnsHost>),
        (status = 404, description = "Not found", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn update_dns_host(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(config): Body<DnsHostConfig>,
) -> ApiResult<DnsHost> {
    let meta = HOSTS.replace(&api, &id, &config, &caller).await?;
    Ok(Enveloped(DnsHost { id, config }, meta))
}

/// Delete a host override
#[utoipa::path(
    delete, path = "/api/v1/dns/resolver/hosts/{id}", tag = "dns",
    params(("id" = String, Path, description = "Object ID")),
    responses(
        (status = 200, description = "Deleted", body = Envelope<Deleted>),
        (status = 404, description = "Not found", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn delete_dns_host(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Deleted> {
    let meta = HOSTS.remove(&api, &id, &caller).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

/// List forwarded domains
#[utoipa::path(
    get, path = "/api/v1/dns/resolver/domains", tag = "dns",
    responses((status = 200, description = "The complete list", body = Envelope<DnsDomainList>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn list_dns_domains(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<DnsDomainList> {
    let state = api.read(level).await?;
    let all = running(&state).config.dns.domains.clone();
    let domains: Vec<_> = all.into_iter().map(|(id, config)| DnsDomain { id, config }).collect();
    Ok(Enveloped(DnsDomainList { count: domains.len(), domains }, meta_of_running(&state)))
}

/// Forward a domain to a specific server
#[utoipa::path(
    post, path = "/api/v1/dns/resolver/domains", tag = "dns", request_body = DnsDomainConfig,
    responses((status = 201, description = "The new domain", body = Envelope<DnsDomain>), WriteErrors),
    security(("jwt" = ["dns:write"])),
)]
pub async fn create_dns_domain(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(config): Body<DnsDomainConfig>,
) -> Result<(StatusCode, Enveloped<DnsDomain>), ApiError> {
    let (id, meta) = DOMAINS.add(&api, &config, &caller).await?;
    Ok((StatusCode::CREATED, Enveloped(DnsDomain { id, config }, meta)))
}

/// Replace a forwarded domain
#[utoipa::path(
    put, path = "/api/v1/dns/resolver/domains/{id}", tag = "dns",
    params(("id" = String, Path, description = "Object ID")),
    request_body = DnsDomainConfig,
    responses(
        (status = 200, description = "The updated object", body = Envelope<DnsDomain>),
        (status = 404, description = "Not found", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn update_dns_domain(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(config): Body<DnsDomainConfig>,
) -> ApiResult<DnsDomain> {
    let meta = DOMAINS.replace(&api, &id, &config, &caller).await?;
    Ok(Enveloped(DnsDomain { id, config }, meta))
}

/// Delete a forwarded domain
#[utoipa::path(
    delete, path = "/api/v1/dns/resolver/domains/{id}", tag = "dns",
    params(("id" = String, Path, description = "Object ID")),
    responses(
        (status = 200, description = "Deleted", body = Envelope<Deleted>),
        (status = 404, description = "Not found", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn delete_dns_domain(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Deleted> {
    let meta = DOMAINS.remove(&api, &id, &caller).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

/// List resolver access rules
#[utoipa::path(
    get, path = "/api/v1/dns/resolver/acls", tag = "dns",
    responses((status = 200, description = "The complete list", body = Envelope<DnsAclList>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn list_dns_acls(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<DnsAclList> {
    let state = api.read(level).await?;
    let all = running(&state).config.dns.acls.clone();
    let acls: Vec<_> = all.into_iter().map(|(id, config)| DnsAcl { id, config }).collect();
    Ok(Enveloped(DnsAclList { count: acls.len(), acls }, meta_of_running(&state)))
}

/// Create a resolver access rule
#[utoipa::path(
    post, path = "/api/v1/dns/resolver/acls", tag = "dns", request_body = DnsAclConfig,
    responses((status = 201, description = "The new rule", body = Envelope<DnsAcl>), WriteErrors),
    security(("jwt" = ["dns:write"])),
)]
pub async fn create_dns_acl(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(config): Body<DnsAclConfig>,
) -> Result<(StatusCode, Enveloped<DnsAcl>), ApiError> {
    let (id, meta) = ACLS.add(&api, &config, &caller).await?;
    Ok((StatusCode::CREATED, Enveloped(DnsAcl { id, config }, meta)))
}

/// Replace a resolver access rule
#[utoipa::path(
    put, path = "/api/v1/dns/resolver/acls/{id}", tag = "dns",
    params(("id" = String, Path, description = "Object ID")),
    request_body = DnsAclConfig,
    responses(
        (status = 200, description = "The updated object", body = Envelope<DnsAcl>),
        (status = 404, description = "Not found", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn update_dns_acl(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(config): Body<DnsAclConfig>,
) -> ApiResult<DnsAcl> {
    let meta = ACLS.replace(&api, &id, &config, &caller).await?;
    Ok(Enveloped(DnsAcl { id, config }, meta))
}

/// Delete a resolver access rule
#[utoipa::path(
    delete, path = "/api/v1/dns/resolver/acls/{id}", tag = "dns",
    params(("id" = String, Path, description = "Object ID")),
    responses(
        (status = 200, description = "Deleted", body = Envelope<Deleted>),
        (status = 404, description = "Not found", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn delete_dns_acl(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Deleted> {
    let meta = ACLS.remove(&api, &id, &caller).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

pub(super) fn routes() -> Routes {
    routes![
        list_dns_hosts,
        create_dns_host,
        update_dns_host,
        delete_dns_host,
        list_dns_domains,
        create_dns_domain,
        update_dns_domain,
        delete_dns_domain,
        list_dns_acls,
        create_dns_acl,
        update_dns_acl,
        delete_dns_acl,
    ]
}
