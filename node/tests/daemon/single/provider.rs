//! The simulated provider of `bngd dev`, as a first visitor sees it in the web console.

use crate::support::site::Site;
use std::time::Duration;

const BANNER: &str = "This node is a simulation";
/// The first survey of the places takes five seconds.
const SURVEYED_WITHIN: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_simulated_provider_has_customers_a_past_day_and_its_faults() {
    let site = Site::provider(120).await;
    let token = site.token("admin", "tandem-dev").await;
    let surveyed = async {
        while !site.page(&token, "/quality").await.contains("hilltop/south") {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::time::timeout(SURVEYED_WITHIN, surveyed).await.unwrap();

    let a_day = r#"aria-current="true">24 hours"#;
    for (path, want) in [
        ("/", a_day),
        ("/subscribers?search=Ada", "home-50"),
        ("/subscribers?search=ridge+road", "30 sessions and 1 offline"),
        ("/subscribers?search=02-aa-00-00-00-77", "Add as customer"),
        ("/settings?at=plans", "<td>50 Mbit/s</td>"),
        ("/subscribers/customers?search=ridge+road", "Ada Abara"),
        ("/customer/abara0@example.net", "ada.abara0@example.org"),
        ("/customer/abara0@example.net", "Lowest <b>7 ms"),
        ("/customer/costa2@example.net", "Two invoices are unpaid"),
        ("/customer/evans4@example.net", "rong password"),
        ("/quality", "Most lines lose packets"),
        ("/quality/place?name=hilltop/south", "Packet loss"),
        ("/quality/place?name=hilltop/south", a_day),
        ("/quality/place?name=%3Cb%3E", "Nothing is recorded"),
    ] {
        let page = site.page(&token, path).await;
        assert!(page.contains(want) && page.contains(BANNER), "{path} lacks {want}: {page}");
    }
}
