//! Roles and keys can do what their descriptions say, and no more.

use super::*;
use crate::support::accounting::eventually;
use crate::support::operations::operations;

const KEY: &str = "0123456789abcdef";

/// Returns a node with the `Authorization` headers of an administrator and of a user with this role.
async fn start(role: &str) -> (Node, String, String) {
    let node = Node::new(2).await;
    node.add_user("eve", role).await;
    let (admin, eve) = (node.admin().await, node.auth("eve", "password").await);
    (node, admin, eve)
}

impl Node {
    /// Creates an API key and returns its `Authorization` header.
    async fn key(&self, owner: &str, permissions: &[&str]) -> String {
        let body = json!({ "name": "test", "permissions": permissions });
        let created = self.call("POST", "auth/api-keys", owner, body).await.is(201);
        format!("ApiKey {}", created["data"]["key"].as_str().unwrap())
    }

    async fn set(&self, auth: &str, path: &str, value: Value) -> Reply {
        self.call("POST", "system/config/set", auth, json!({ "path": path, "value": value })).await
    }

    async fn commit(&self, auth: &str, confirm_s: Option<u32>) -> Reply {
        self.call("POST", "system/config/commit", auth, json!({ "confirm_s": confirm_s })).await
    }

    async fn running(&self, auth: &str) -> Value {
        self.get("config/export", auth).await.is(200)
    }

    /// Moves the deadline of the pending confirmation into the past, and waits for the rollback.
    async fn expire_confirmation(&self) {
        let pending = || self.state().document(Collection::Config, "confirm").cloned();
        let mut confirm: Value = serde_json::from_slice(&pending().unwrap().value).unwrap();
        confirm["deadline_ms"] = json!(0);
        let (key, value) = (DocKey::Named("confirm".to_owned()), confirm.to_string());
        self.put_documents(Collection::Config, key, value.as_bytes(), 1).await;
        eventually("the rollback", || pending().is_none().then_some(())).await;
    }
}

#[track_caller]
fn assert_denied(reply: Reply, part: &str) {
    let error = reply.is(403);
    assert_eq!(error["code"], "denied", "{error}");
    assert!(error["message"].as_str().unwrap().contains(part), "{part}: {error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_way_of_changing_a_section_needs_its_permission() {
    let (node, admin, eve) = start("engineer").await;
    let rows = [
        ("updates", "auto_reboot", json!(true), "updates:install"),
        ("api.purenas", "key", json!(KEY), "users:write"),
        ("api.freeradius", "token", json!(KEY), "users:write"),
        ("api.aifw", "tls", json!(true), "settings:write"),
        ("time", "local_stratum", json!(9), "settings:write"),
    ];
    for (section, key, value, needs) in rows {
        let (path, why) = (format!("{section}.{key}"), format!("section {section} needs {needs}"));
        let old = node.running(&eve).await;
        let version = node.get("system/config", &eve).await.is(200)["data"]["version"].clone();
        assert_denied(node.set(&eve, &path, value.clone()).await, &why);
        // Another user's edit of the shared candidate.
        node.set(&admin, &path, value).await.is(200);
        node.set(&eve, "system.name", json!(key)).await.is(200);
        assert_denied(node.commit(&eve, None).await, &why);
        assert_denied(node.commit(&eve, Some(600)).await, &why);
        assert_eq!(node.running(&eve).await, old, "{section}");

        node.commit(&admin, Some(600)).await.is(200);
        let new = node.running(&eve).await;
        for (path, body) in [
            ("system/config/commit", json!({})),
            ("config/commit-confirm/confirm", Value::Null),
            ("system/config/delete", json!({ "path": path })),
            ("system/config/load", old.clone()),
            ("system/config/rollback", json!({ "version": version })),
            ("config/import", old.clone()),
            ("config/restore", json!({ "version": version })),
        ] {
            assert_denied(node.call("POST", path, &eve, body).await, &why);
        }
        // A later commit would confirm the change, or postpone its rollback.
        node.set(&eve, "system.location", json!(key)).await.is(200);
        assert_denied(node.commit(&eve, None).await, &why);
        assert_denied(node.commit(&eve, Some(86_400)).await, &why);
        assert_eq!(node.running(&eve).await, new, "{section}");
        node.call("POST", "config/commit-confirm/confirm", &admin, Value::Null).await.is(200);
        node.commit(&eve, None).await.is(200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_setting_whose_operation_needs_settings_write_needs_it_in_a_commit_too() {
    let (node, _, eve) = start("engineer").await;
    for (path, value) in [
        ("ddns.records.www", json!({ "hostname": "www.example.net" })),
        ("ddns.ip_echo_url_v4", json!("https://127.0.0.1/")),
        ("dashboard.valkey_url", json!("redis://127.0.0.2")),
        ("firewall.max_states", json!(100_000)),
        ("system.banner", json!("changed")),
        ("system", json!({ "timezone": "Asia/Tokyo" })),
    ] {
        assert_denied(node.set(&eve, path, value).await, "needs settings:write");
    }
    node.set(&eve, "ddns.ttl", json!(77)).await.is(200);
    node.commit(&eve, None).await.is(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_password_goes_to_another_server_only_if_it_is_entered_again() {
    let (node, admin, eve) = start("engineer").await;
    let mail = json!({ "host": "127.0.0.1", "port": 1, "username": "bng", "password": KEY, "from": "a@example.net", "to": ["b@example.net"] });
    node.set(&admin, "mail", mail).await.is(200);
    node.commit(&admin, None).await.is(200);
    let mut shown = node.get("notify/smtp/config", &eve).await.is(200)["data"].take();
    node.call("PUT", "notify/smtp/config", &eve, shown.clone()).await.is(200);
    shown["host"] = json!("127.0.0.2");
    let mut file = node.running(&eve).await;
    file["mail"] = shown.clone();
    let host = json!({ "path": "mail.host", "value": "127.0.0.2" });
    for (method, path, body) in [
        ("POST", "notify/smtp/test", shown.clone()),
        ("PUT", "notify/smtp/config", shown.clone()),
        ("POST", "system/config/apply", json!({ "changes": [host] })),
        ("POST", "system/config/set", host),
        ("POST", "system/config/delete", json!({ "path": "mail.port" })),
        ("POST", "system/config/load", file.clone()),
        ("POST", "config/import", file),
    ] {
        let error = node.call(method, path, &eve, body).await.is(422);
        assert!(error.to_string().contains("stored for another server"), "{path}: {error}");
    }
    shown["password"] = json!(KEY);
    node.set(&eve, "mail", shown).await.is(200);
    node.commit(&eve, None).await.is(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_in_a_rule_sets_url_is_never_shown() {
    let (node, admin, eve) = start("viewer").await;
    let set = json!({ "id": "paid", "source_url": format!("https://127.0.0.1:1/{KEY}/rules") });
    node.call("POST", "ids/rulesets", &admin, set).await.is(201);
    for (path, auth) in [("ids/rulesets", &eve), ("config/export", &admin), ("auth/audit", &admin)]
    {
        let body = node.get(path, auth).await.is(200).to_string();
        assert!(body.contains("paid") && !body.contains(KEY), "{path}: {body}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_with_backup_write_changes_the_network_settings_but_creates_no_credential() {
    let node = Node::new(0).await;
    let admin = node.admin().await;
    let key = node.key(&admin, &["backup:write"]).await;
    assert_denied(node.set(&key, "api.purenas.key", json!(KEY)).await, "users:write");
    let creates_keys = node.key(&admin, &["backup:write", "users:write"]).await;
    let stronger = node.set(&creates_keys, "api.purenas.key", json!(KEY)).await;
    assert_denied(stronger, "api.purenas needs policy:read, policy:write");

    node.set(&admin, "api.purenas.key", json!(KEY)).await.is(200);
    node.commit(&admin, None).await.is(200);
    // A file with a masked secret and an explicit default changes neither section.
    let mut file = node.running(&admin).await;
    file["updates"] = json!({ "enabled": false });
    file["system"] = json!({ "name": "south" });
    file["firewall"] = json!({ "block_logging": true });
    node.call("POST", "config/import", &key, file.clone()).await.is(200);
    // Withdrawing another user's edit leaves the section as it runs.
    node.set(&admin, "updates.enabled", json!(true)).await.is(200);
    file["system"] = json!({ "name": "north" });
    node.call("POST", "system/config/load", &key, file).await.is(200);
    node.commit(&key, Some(600)).await.is(200);
    node.commit(&key, None).await.is(200);
    assert_eq!(node.running(&admin).await["system"]["name"], "north");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_undoes_only_sections_that_its_author_may_change() {
    let (node, admin, eve) = start("engineer").await;
    let open = async |auth: &str| {
        let window = json!({ "timeout_secs": 600 });
        node.call("POST", "config/commit-confirm", auth, window).await.is(200);
        node.set(auth, "system.name", json!("south")).await.is(200);
        node.commit(auth, None).await.is(200);
    };
    let schedule = async |time: &str| {
        node.call("PUT", "updates/schedule", &admin, json!({ "time": time })).await.is(200);
    };
    let after_rollback = async || {
        node.expire_confirmation().await;
        let running = node.running(&admin).await;
        assert_ne!(running["system"]["name"], "south");
        running["updates"]["time"].clone()
    };
    open(&eve).await;
    schedule("04:00").await;
    assert_eq!(after_rollback().await, "04:00", "the window of an engineer");

    open(&admin).await;
    schedule("05:00").await;
    assert_eq!(after_rollback().await, "04:00", "the window of an administrator");

    node.set(&eve, "system.name", json!("south")).await.is(200);
    node.commit(&eve, Some(600)).await.is(200);
    schedule("06:00").await;
    node.set(&admin, "updates.time", json!("07:00")).await.is(200);
    node.commit(&admin, Some(600)).await.is(200);
    assert_eq!(after_rollback().await, "06:00", "an administrator's commit after an engineer's");
}

#[tokio::test(flavor = "multi_thread")]
async fn support_disconnects_and_changes_rates_and_nothing_else() {
    let (node, admin, eve) = start("support").await;
    let billing = node.key(&admin, &["subscribers:write"]).await;
    node.set(&admin, "plans", json!({ "home": {}, "business": {} })).await.is(200);
    node.commit(&admin, None).await.is(200);
    let ann = "subscribers/users/ann";
    node.call("PUT", ann, &billing, json!({ "password": "first", "plan": "home" })).await.is(200);
    let rates = json!({ "rate_down": 5_000_000, "rate_up": 1_000_000 });
    let list = node.get("subscribers", &eve).await.is(200);
    let session = format!("subscribers/{}", list["data"]["sessions"][0]["id"]);
    node.call("PUT", &format!("{session}/rate"), &eve, rates.clone()).await.is(200);
    node.call("DELETE", &format!("{session}/rate"), &eve, Value::Null).await.is(200);
    node.call("DELETE", &session, &eve, Value::Null).await.is(200);
    let port = json!({ "interface": "port9" });
    node.call("POST", "subscribers/disconnect-by-interface", &eve, port).await.is(200);
    let changed = node.call("PUT", ann, &eve, rates).await.is(200);
    assert_eq!(
        (&changed["data"]["rate_up"], &changed["data"]["plan"]),
        (&json!(1_000_000), &json!("home"))
    );
    let noted = node.call("PUT", ann, &billing, json!({ "phone": "555" })).await.is(200);
    assert_eq!(noted["data"]["rate_up"], 1_000_000, "an omitted rate is kept");
    let cleared = json!({ "rate_down": null, "rate_up": null });
    assert!(node.call("PUT", ann, &billing, cleared).await.is(200)["data"]["rate_up"].is_null());
    assert_eq!(node.get("auth/me", &eve).await.is(200)["data"]["customers_locked"], true);

    let import = async |auth: &str| {
        let file = "username,password\ncy,secret\n".to_owned();
        node.send("POST", "/api/v1/subscribers/import", &[("authorization", auth)], file).await
    };
    assert_denied(import(&eve).await, "role support");
    import(&billing).await.is(200);
    for (method, path, body) in [
        ("PUT", ann, json!({ "password": "second" })),
        ("PUT", ann, json!({ "plan": "business" })),
        ("PUT", ann, json!({ "state": "suspended" })),
        ("PUT", "subscribers/users/bob", json!({ "password": "first" })),
        ("PUT", "subscribers/users/02:00:00:00:00:01", json!({})),
        ("PUT", "subscribers/users/ann/state", json!({ "state": "active" })),
        ("POST", "subscribers/bulk", json!({ "usernames": ["ann"], "state": "suspended" })),
        ("DELETE", ann, Value::Null),
    ] {
        assert_denied(node.call(method, path, &eve, body.clone()).await, "role support");
        node.call(method, path, &billing, body).await.is(200);
    }
    for path in ["l2tp/tunnels/7/drain", "l2tp/tunnels/7/close"] {
        assert_denied(node.call("POST", path, &eve, Value::Null).await, "role support");
    }
    let needs = json!(["subscribers:write"]);
    let writes = operations().into_iter().filter(|op| op.credentials().any(|(_, n)| *n == needs));
    assert_eq!(writes.count(), 11, "decide above whether support may use the new operation");

    // A custom role of that name has all that its permissions say.
    node.add_role("support", &["subscribers:write"]).await;
    node.call("DELETE", "subscribers/users/bob", &eve, Value::Null).await.is(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_cannot_open_registration_or_replace_support_beyond_its_permissions() {
    let node = Node::new(0).await;
    let key = node.key(&node.admin().await, &["settings:write", "users:write"]).await;
    let open = json!({ "allow_registration": true });
    assert_denied(node.call("PUT", "auth/settings", &key, open).await, "role viewer");
    let role = json!({ "name": "support", "permissions": [] });
    assert_denied(node.call("POST", "auth/roles", &key, role).await, "permissions that you lack");
}
