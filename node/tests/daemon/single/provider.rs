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
    // A survey from before the past was made up lists the same places, all as sound.
    wait_for(&site, &token, "/quality", "Most lines lose packets").await;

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
        ("/quality", "hilltop/south"),
        ("/quality/place?name=hilltop/south", "Packet loss"),
        ("/quality/place?name=hilltop/south", a_day),
        ("/quality/place?name=hilltop/south", "berg1@example.net"),
        ("/quality/place?name=%3Cb%3E", "Nothing is recorded"),
    ] {
        let page = site.page(&token, path).await;
        assert!(page.contains(want) && page.contains(BANNER), "{path} lacks {want}: {page}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_place_lists_its_own_lines_and_those_of_the_places_below_it() {
    let site = Site::provider(120).await;
    let client = site.client().await;
    let south = client.quality(Some("hilltop/south")).await.unwrap().data.lines;
    assert_eq!(south.len(), 30);
    assert!(south.is_sorted_by(|worse, better| worse.loss_permille >= better.loss_permille));

    // The north sector is sound, and has the customer who cannot log in.
    let hilltop = client.quality(Some("hilltop")).await.unwrap().data.lines;
    assert_eq!(hilltop.len(), 60);
    assert_eq!(hilltop.last().unwrap().loss_permille, Some(0));
    assert_eq!(client.quality(Some("hill")).await.unwrap().data.lines, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_customer_is_disconnected_and_the_node_counts_the_simulated_traffic() {
    let site = Site::provider(8).await;
    let token = site.token("admin", "tandem-dev").await;
    let client = site.client().await;
    site.submit(&token, "/customer/abara0@example.net/delete", &[("disconnect", "yes")]).await;
    let state = site.daemon.member.get().unwrap().context.store.state();
    assert_eq!(state.subscriber("abara0@example.net"), None);
    assert!(state.sessions().all(|one| one.username != "abara0@example.net"));

    let counted = async {
        while client.cluster().await.unwrap().data.nodes[0].octets_out.unwrap() == 0 {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), counted).await.unwrap();
}
