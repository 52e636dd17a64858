//! Shared limits in the web console.

use crate::support::site::Site;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_console_adds_a_limit_and_shows_it_with_its_members() {
    let tower = json!({ "rate_down": "1G", "description": "<b>Água" });
    let site = Site::start(&[("limits.tower", tower)]).await;
    let token = site.token("admin", "tandem-dev").await;
    let fields = [
        ("_name", "north"),
        ("parent", "tower"),
        ("_shown.parent", ""),
        ("usernames", "user0@dev"),
        ("_shown.usernames", ""),
        ("circuit_ids", "olt1, pon 1 \r\nolt2"),
        ("_shown.circuit_ids", ""),
    ];
    let list = site.submit(&token, "/settings?at=limits&new=true", &fields).await;
    assert!(
        list.contains("Saved.") && list.contains(r#"data-depth="1"><a href="/limits/north""#),
        "{list}"
    );
    let stored = site.call(&token, "GET", "system/config", &[], &Value::Null).await.body;
    assert_eq!(
        stored["data"]["config"]["limits"]["north"]["circuit_ids"],
        json!(["olt1, pon 1 ", "olt2"])
    );
    for (path, want, unwanted) in [
        ("/limits?search=agua", "of 1 Gbit/s", "/limits/north"),
        ("/limits", r#"tower</a> <span class="small">"#, "<b>"),
        ("/limits?congested=true&search=%3Cb%3E", "No limit matches", "<b>"),
        ("/limits/tower", "<td>north</td><td>username</td>", "<b>"),
        ("/customer/user0@dev", "north (by username), in tower", "slowed"),
        (
            "/settings?at=limits.north",
            r#"<option value="tower" selected>"#,
            r#"<option value="north""#,
        ),
    ] {
        let page = site.page(&token, path).await;
        assert!(page.contains(want) && !page.contains(unwanted), "{path}: {page}");
    }
}
