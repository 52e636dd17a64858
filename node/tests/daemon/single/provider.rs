//! The simulated provider of `bngd dev`, as a first visitor sees it in the web console.

use crate::support::site::Site;
use std::time::Duration;

const BANNER: &str = "This node is a simulation";

/// Waits until a page has a text. Rates and the survey of the places take some seconds.
async fn wait_for(site: &Site, token: &str, path: &str, text: &str) {
    let shown = async {
        while !site.page(token, path).await.contains(text) {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), shown).await.expect(text);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rate_that_support_has_set_is_named_and_can_be_reset() {
    let site = Site::provider(8).await;
    let token = site.token("admin", "tandem-dev").await;
    let state = site.daemon.member.get().unwrap().context.store.state();
    let id =
        state.sessions().find(|one| one.username == "abara0@example.net").unwrap().id.to_string();
    let action = "/customer/abara0@example.net/rate";
    let slow = [("session", id.as_str()), ("rate_down", "16k"), ("rate_up", "16k")];
    assert!(site.submit(&token, action, &slow).await.contains("Reset rate"));
    wait_for(&site, &token, "/customer/abara0@example.net", "a rate that an operator has set")
        .await;

    let page = site.submit(&token, action, &[("session", &id), ("reset", "yes")]).await;
    assert!(page.contains("50 Mbit/s down") && !page.contains("Reset rate"), "{page}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_simulated_provider_has_customers_a_past_day_and_its_faults() {
    let site = Site::provider(120).await;
    let token = site.token("admin", "tandem-dev").await;
    wait_for(&site, &token, "/quality", "hilltop/south").await;

    let a_day = r#"aria-current="true">24 hours"#;
    for (path, want) in [
        ("/", a_day),
        ("/disturbances", "see Line quality"),
        ("/subscribers?search=abara+ada", "ada.abara0@example.org"),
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
