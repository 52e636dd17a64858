//! Users that the cluster itself lets in, over the real API of a running node.

use crate::support::site::Site;
use serde_json::{Value, json};

const ALICE: &str = "subscribers/users/alice@example.net";

#[tokio::test(flavor = "multi_thread")]
async fn a_user_is_added_changed_and_removed_and_its_password_never_shown() {
    let site = Site::start(&[]).await;
    let admin = site.token("admin", "tandem-dev").await;
    let ask = async |method: &str, path: &str, body: &Value| {
        let answer = site.ask(&admin, method, path, &[], body).await;
        assert!(!answer.body.to_string().contains("tale of"), "{}", answer.body);
        (answer.status, answer.body["data"].clone())
    };
    let password = || {
        let state = site.daemon.member.get().unwrap().local.store.state();
        state.subscriber("alice@example.net").map(|user| user.password.expose().to_owned())
    };
    let mut plan = json!({
        "password": "a tale of two", "rate_down": 100_000_000, "rate_up": 20_000_000,
        "address": "100.64.200.1", "pool": "pppoe"
    });
    let mut shown = json!({
        "username": "alice@example.net", "rate_down": 100_000_000, "rate_up": 20_000_000,
        "address": "100.64.200.1", "pool": "pppoe", "state": "active", "plan": "", "note": ""
    });
    assert_eq!(ask("PUT", ALICE, &plan).await, (200, shown.clone()));
    assert_eq!(ask("GET", ALICE, &Value::Null).await, (200, shown.clone()));
    let list = ask("GET", "subscribers/users", &Value::Null).await;
    assert_eq!(list, (200, json!({ "users": [shown], "count": 1 })));

    // Another rate, and no password: the old one stays.
    plan.as_object_mut().unwrap().remove("password");
    (plan["rate_down"], shown["rate_down"]) = (json!(0), json!(0));
    assert_eq!(ask("PUT", ALICE, &plan).await, (200, shown));
    assert_eq!(password().as_deref(), Some("a tale of two"));
    let trail = ask("GET", "auth/audit?limit=1", &Value::Null).await.1["audit"][0].clone();
    assert_eq!(trail["action"], "local_user.put", "{trail}");
    let rates = (&trail["before"]["rate_down"], &trail["after"]["rate_down"]);
    assert_eq!(rates, (&json!(100_000_000), &json!(0)), "{trail}");

    // What is absent is taken away, but for the password.
    let plain = json!({
        "username": "alice@example.net", "rate_down": null, "rate_up": null, "address": null,
        "pool": null, "state": "active", "plan": "", "note": ""
    });
    assert_eq!(ask("PUT", ALICE, &json!({})).await, (200, plain));
    assert_eq!(password().as_deref(), Some("a tale of two"));
    assert_eq!(ask("DELETE", ALICE, &Value::Null).await.0, 200);
    assert_eq!(ask("DELETE", ALICE, &Value::Null).await.0, 404);
    assert_eq!((ask("GET", ALICE, &Value::Null).await.0, password()), (404, None));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_user_is_refused_with_everything_that_is_wrong() {
    let token = "165f9a790787fc38";
    let site = Site::start(&[("api.freeradius.token", json!(token))]).await;
    let admin = site.token("admin", "tandem-dev").await;
    let batch =
        json!({ "name": "wifi", "strategy": "prefix", "prefix": "wifi", "number_of_users": 1 });
    assert_eq!(site.ask(token, "POST", "batch", &[], &batch).await.status, 201);
    let alice = json!({ "password": "x", "address": "100.64.200.1" });
    assert_eq!(site.ask(&admin, "PUT", ALICE, &[], &alice).await.status, 200);

    let long = "x".repeat(254);
    let rows: &[(&str, Value, u16, &[&str])] = &[
        ("bob", json!({}), 422, &["password"]),
        (&long, json!({ "password": "x" }), 422, &["username"]),
        ("bob", json!({ "password": "x", "address": "192.0.2.9" }), 422, &["address"]),
        (
            "bob",
            json!({ "address": "here", "pool": "none", "rate_down": 1, "rate_up": u64::MAX }),
            422,
            &["password", "pool", "address", "rate_up"],
        ),
        ("bob", json!({ "password": "x", "rate_down": 1 }), 422, &["rate_up"]),
        ("bob", alice, 409, &[]), // her address
    ];
    for (name, body, status, paths) in rows {
        let path = format!("subscribers/users/{name}");
        let answer = site.ask(&admin, "PUT", &path, &[], body).await;
        assert_eq!(answer.status, *status, "{name} {body}: {}", answer.body);
        let errors = answer.body["errors"].as_array().cloned().unwrap_or_default();
        let found: Vec<_> = errors.iter().filter_map(|error| error["path"].as_str()).collect();
        assert_eq!(found, *paths, "{name} {body}: {}", answer.body);
    }
    let versioned = site.ask(&admin, "DELETE", ALICE, &[("if-match", "*")], &Value::Null).await;
    assert_eq!(versioned.status, 400, "a user has no version: {}", versioned.body);
    let list = site.ask(&admin, "GET", "subscribers/users", &[], &Value::Null).await.body;
    assert_eq!(list["data"]["count"], 2, "{list}");
}
