//! Local subscriber accounts, through the API of a running node.

use crate::support::site::Site;
use serde_json::{Value, json};

const ALICE: &str = "subscribers/users/alice@example.net";

#[tokio::test(flavor = "multi_thread")]
async fn a_user_is_added_changed_and_removed_and_its_password_never_shown() {
    let site = Site::start(&[]).await;
    let admin = site.token("admin", "tandem-dev").await;
    let call = async |method: &str, path: &str, body: &Value| {
        let reply = site.call(&admin, method, path, &[], body).await;
        assert!(!reply.body.to_string().contains("tale of"), "{}", reply.body);
        (reply.status, reply.body["data"].clone())
    };
    let password = || {
        let state = site.daemon.member.get().unwrap().context.store.state();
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
    assert_eq!(call("PUT", ALICE, &plan).await, (200, shown.clone()));
    assert_eq!(call("GET", ALICE, &Value::Null).await, (200, shown.clone()));
    let list = call("GET", "subscribers/users", &Value::Null).await;
    assert_eq!(list, (200, json!({ "users": [shown], "count": 1 })));

    // Change the rate and omit the password, which is kept.
    plan.as_object_mut().unwrap().remove("password");
    (plan["rate_down"], shown["rate_down"]) = (json!(0), json!(0));
    assert_eq!(call("PUT", ALICE, &plan).await, (200, shown));
    assert_eq!(password().as_deref(), Some("a tale of two"));
    let trail = call("GET", "auth/audit?limit=1", &Value::Null).await.1["audit"][0].clone();
    assert_eq!(trail["action"], "local_user.put", "{trail}");
    let rates = (&trail["before"]["rate_down"], &trail["after"]["rate_down"]);
    assert_eq!(rates, (&json!(100_000_000), &json!(0)), "{trail}");

    // Omitted fields are kept, and null clears them.
    assert_eq!(call("PUT", ALICE, &json!({})).await.1["address"], "100.64.200.1");
    let cleared = json!({ "rate_down": null, "rate_up": null, "address": null, "pool": null });
    let plain = json!({
        "username": "alice@example.net", "rate_down": null, "rate_up": null, "address": null,
        "pool": null, "state": "active", "plan": "", "note": ""
    });
    assert_eq!(call("PUT", ALICE, &cleared).await, (200, plain));
    assert_eq!(password().as_deref(), Some("a tale of two"));
    assert_eq!(call("DELETE", ALICE, &Value::Null).await.0, 200);
    assert_eq!(call("DELETE", ALICE, &Value::Null).await.0, 404);
    assert_eq!((call("GET", ALICE, &Value::Null).await.0, password()), (404, None));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_user_is_refused_with_all_its_errors() {
    let token = "165f9a790787fc38";
    let site = Site::start(&[("api.freeradius.token", json!(token))]).await;
    let admin = site.token("admin", "tandem-dev").await;
    let batch =
        json!({ "name": "wifi", "strategy": "prefix", "prefix": "wifi", "number_of_users": 1 });
    assert_eq!(site.call(token, "POST", "batch", &[], &batch).await.status, 201);
    let alice = json!({ "password": "x", "address": "100.64.200.1" });
    assert_eq!(site.call(&admin, "PUT", ALICE, &[], &alice).await.status, 200);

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
        ("bob", alice, 409, &[]), // address already taken
    ];
    for (name, body, status, paths) in rows {
        let path = format!("subscribers/users/{name}");
        let reply = site.call(&admin, "PUT", &path, &[], body).await;
        assert_eq!(reply.status, *status, "{name} {body}: {}", reply.body);
        let errors = reply.body["errors"].as_array().cloned().unwrap_or_default();
        let found: Vec<_> = errors.iter().filter_map(|error| error["path"].as_str()).collect();
        assert_eq!(found, *paths, "{name} {body}: {}", reply.body);
    }
    let versioned = site.call(&admin, "DELETE", ALICE, &[("if-match", "*")], &Value::Null).await;
    assert_eq!(versioned.status, 400, "a user has no version: {}", versioned.body);
    let list = site.call(&admin, "GET", "subscribers/users", &[], &Value::Null).await.body;
    assert_eq!(list["data"]["count"], 2, "{list}");
}
