//! Settings of the managed services (NTP, DNS resolver): valid ones are stored, and invalid ones are refused with their
//! path.

use crate::support::call::{admin_caller, linearizable};
use crate::support::site::Site;
use api::ApiError;
use api::types::config::{
    BlockAction, BlocklistConfig, BlocklistFormat, DnsHostConfig, DnsRecordType, TimeSourceConfig,
};
use api::types::dns::{DnsPatternRequest, DnsSettings};
use api::types::ntp::TimeSettings;
use axum::Router;
use axum::routing::get;
use server::http::extract::{Body, NoQuery, PathArg};
use server::operations::dns::{self, blocklists, records};
use server::operations::time;
use std::assert_matches;

fn source(address: &str) -> TimeSourceConfig {
    let address = address.to_owned();
    TimeSourceConfig { address, nts: false, min_poll: 4, max_poll: 10, enabled: true }
}

async fn sources(site: &Site) -> Vec<(String, String)> {
    let list = time::list_time_sources(site.api(), linearizable(NoQuery {})).await.unwrap().0;
    assert_eq!(list.count, list.sources.len());
    list.sources.into_iter().map(|source| (source.id, source.address)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn ntp_needs_a_source_to_start_and_keeps_its_last_one() {
    let site = Site::start(&[]).await;
    let without = time::start_time(admin_caller(), site.api()).await.err();
    let Some(ApiError::Invalid { errors }) = without else { panic!("{without:?}") };
    assert_eq!(errors[0].path, "time.sources");

    let add = async |address| {
        time::create_time_source(admin_caller(), site.api(), Body(source(address))).await
    };
    let created = add("ntp.example.net").await.unwrap().1.0;
    let wrong = add("ntp.example.net allow").await.err();
    assert_matches!(wrong, Some(ApiError::Invalid { .. }));
    time::start_time(admin_caller(), site.api()).await.unwrap();
    let last = time::delete_time_source(admin_caller(), site.api(), PathArg(created.id.clone()))
        .await
        .err();
    assert_matches!(last, Some(ApiError::Invalid { .. }));

    let other = Body(source("192.0.2.1"));
    time::update_time_source(admin_caller(), site.api(), PathArg(created.id.clone()), other)
        .await
        .unwrap();
    assert_eq!(sources(&site).await, [(created.id.clone(), "192.0.2.1".to_owned())]);
    time::stop_time(admin_caller(), site.api()).await.unwrap();
    time::delete_time_source(admin_caller(), site.api(), PathArg(created.id)).await.unwrap();
    assert_eq!(sources(&site).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ntp_update_keeps_omitted_settings() {
    let site = Site::start(&[]).await;
    let change =
        async |settings| time::set_time_config(admin_caller(), site.api(), Body(settings)).await;
    let first = TimeSettings { ntp_rate_limit: Some(4), ..TimeSettings::default() };
    change(first).await.unwrap();
    let second = TimeSettings { local_stratum: Some(10), ..TimeSettings::default() };
    let now = change(second).await.unwrap().1;
    assert_eq!((now.ntp_rate_limit, now.local_stratum), (Some(4), Some(10)));
    assert_eq!((now.ntp_rate_burst, now.enabled), (Some(32), Some(false)));
    let wrong = TimeSettings { local_stratum: Some(16), ..TimeSettings::default() };
    assert_matches!(change(wrong).await.err(), Some(ApiError::Invalid { .. }));
    let off = time::restart_time(admin_caller(), site.api()).await.err();
    assert_matches!(off, Some(ApiError::Conflict { .. }));
}

#[tokio::test(flavor = "multi_thread")]
async fn local_dns_records_are_created_changed_and_deleted() {
    let site = Site::start(&[]).await;
    let host = |hostname: &str| DnsHostConfig {
        hostname: hostname.to_owned(),
        domain: "isp.example".to_owned(),
        record_type: DnsRecordType::A,
        value: "192.0.2.80".to_owned(),
        mx_priority: None,
        description: String::new(),
        enabled: true,
    };
    let add =
        async |name| records::create_dns_host(admin_caller(), site.api(), Body(host(name))).await;
    let created = add("portal").await.unwrap().1.0;
    let wrong = add("portal\" A").await.err();
    assert_matches!(wrong, Some(ApiError::Invalid { .. }));

    let id = || PathArg(created.id.clone());
    records::update_dns_host(admin_caller(), site.api(), id(), Body(host("www"))).await.unwrap();
    let list = records::list_dns_hosts(site.api(), linearizable(NoQuery {})).await.unwrap().0;
    assert_eq!((list.count, list.hosts[0].config.hostname.as_str()), (1, "www"));
    records::delete_dns_host(admin_caller(), site.api(), id()).await.unwrap();
    let gone = records::delete_dns_host(admin_caller(), site.api(), id()).await.err();
    assert_matches!(gone, Some(ApiError::NotFound { .. }));
    let status = dns::dns_status(site.api(), linearizable(NoQuery {})).await.unwrap().0;
    assert_eq!((status.total_hosts, status.running), (0, false));

    let settings = DnsSettings { prefetch: Some(false), ..DnsSettings::default() };
    let now = dns::set_dns_config(admin_caller(), site.api(), Body(settings)).await.unwrap().1;
    assert_eq!((now.prefetch, now.dnssec), (Some(false), Some(true)));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_allowed_domain_includes_its_subdomains() {
    let site = Site::start(&[]).await;
    let add = async |pattern: &str| {
        let request = DnsPatternRequest { pattern: pattern.to_owned(), note: "ours".to_owned() };
        blocklists::create_allowed_domain(admin_caller(), site.api(), Body(request)).await
    };
    let wrong = add("no domain").await.err();
    assert_matches!(wrong, Some(ApiError::Invalid { .. }));
    let created = add("*.Good.example.").await.unwrap().1.0;
    assert_eq!((created.id.as_str(), created.note.as_str()), ("good.example", "ours"));
    blocklists::delete_allowed_domain(admin_caller(), site.api(), PathArg(created.id))
        .await
        .unwrap();
    let list =
        blocklists::list_allowed_domains(site.api(), linearizable(NoQuery {})).await.unwrap().0;
    assert_eq!(list.count, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_blocklist_download_keeps_the_previous_entries() {
    let site = Site::start(&[]).await;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let names = get(async || "0.0.0.0 ads.example\n0.0.0.0 track.example\n");
    let router = Router::new().route("/list", names);
    tokio::spawn(async move { axum::serve(listener, router).await });
    let list = |path: &str| BlocklistConfig {
        name: "ads".to_owned(),
        category: String::new(),
        url: format!("{url}/{path}"),
        format: BlocklistFormat::Hosts,
        action: BlockAction::Nxdomain,
        redirect_ip: None,
        enabled: true,
    };
    let created =
        blocklists::create_blocklist(admin_caller(), site.api(), Body(list("list"))).await;
    let created = created.unwrap().1.0;
    let id = || PathArg(created.id.clone());
    let fetched = blocklists::refresh_blocklist(site.api(), id()).await.unwrap().0;
    assert_eq!((fetched.ok, fetched.rule_count, fetched.error), (true, 2, None));

    blocklists::update_blocklist(admin_caller(), site.api(), id(), Body(list("gone")))
        .await
        .unwrap();
    let failed = blocklists::refresh_blocklist(site.api(), id()).await.unwrap().0;
    assert_eq!((failed.ok, failed.rule_count), (false, 2));
    let shown =
        blocklists::show_blocklist(site.api(), id(), linearizable(NoQuery {})).await.unwrap().0;
    assert_eq!((shown.rule_count, shown.last_sha256), (2, Some(fetched.sha256)));
    assert_eq!(shown.last_error.as_deref(), Some("the server returned 404 Not Found"));
}
