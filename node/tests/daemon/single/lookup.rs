//! The time of an address lookup, in the API and the web console.

use crate::support::site::Site;
use api::types::address::{LookupPeriod, NatQuery};
use api::types::{timestamp, zone};
use client::ClientError;
use serde_json::json;
use std::assert_matches;

const ZONE: &str = "America/Sao_Paulo";

#[tokio::test(flavor = "multi_thread")]
async fn a_time_is_a_period_in_the_sites_zone_and_is_refused_without_any() {
    let site = Site::start(&[]).await;
    let client = site.client().await;
    let token = site.token("admin", "tandem-dev").await;
    let lookup = async |at: &str, zone: Option<&str>| {
        let query = NatQuery { port: None, at: Some(at.to_owned()), zone: zone.map(str::to_owned) };
        client.nat_holders([100, 64, 0, 2].into(), query).await.map(|answer| answer.data)
    };
    let page = "/address?address=100.64.0.2&at=2020-01-01+14:05&clock=";
    for (at, zone) in [
        ("2020-01-01 14:05", None),
        ("2020-01-01", Some("Mars")),
        ("2999-01-01 UTC", None),
        ("soon", Some("UTC")),
    ] {
        assert_matches!(lookup(at, zone).await, Err(ClientError::Api { status: 422, .. }), "{at}");
    }
    assert!(site.page(&token, page).await.contains("has no time zone"));

    site.set(&[("system.timezone", json!(ZONE))]).await;
    // 2020-01-01 14:05 UTC.
    let utc = 1_577_887_500;
    for (at, zone, first) in [
        ("2020-01-01 14:05", None, utc + 3 * 3600),
        ("2020-01-01 14:05", Some("UTC"), utc),
        ("2020-01-01 14:05 +01:00", Some("UTC"), utc - 3600),
    ] {
        let found = lookup(at, zone).await.unwrap();
        assert_eq!(found.searched, Some(LookupPeriod { first, last: first + 59 }), "{at}");
        assert!(!found.complete && found.holders.is_empty(), "{at}");
    }
    let searched = "2020-01-01 14:05:00 to 2020-01-01 14:05:59";
    assert!(site.page(&token, page).await.contains(searched));

    // Today is searched up to now.
    let today = timestamp(zone::local(ZONE, site.daemon.api().now()));
    let found = lookup(&today[..10], None).await.unwrap();
    assert_eq!(found.holders[0].username, "user0@dev");
    assert!(found.searched.unwrap().last <= site.daemon.api().now().as_secs());
}
