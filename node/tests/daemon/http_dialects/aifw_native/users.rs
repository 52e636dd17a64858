//! The pages for users, roles and the user's own profile.

use super::{Firewall, assert_fields};
use serde_json::{Value, json};

const USER: &str = "id username totp_enabled auth_provider role role_id enabled created_at";

#[tokio::test(flavor = "multi_thread")]
async fn a_user_is_created_changed_and_deleted() {
    let firewall = Firewall::start().await;
    let new = json!({ "username": "olga", "password": "Correct1horse", "role": "operator" });
    let reply = firewall.call("POST", "auth/users", &new).await;
    assert_eq!(reply.status, 201);
    assert_fields(&reply.body["data"], USER);
    assert_eq!(firewall.call("POST", "auth/users", &new).await.status, 409);
    let form = json!({ "username": "olga", "role": "viewer", "enabled": true, "password": "Another1horse" });
    let changed = firewall.expect_ok("PUT", "auth/users/olga", &form).await;
    assert_eq!(changed["data"]["role"], "viewer");
    let off = firewall.expect_ok("PUT", "auth/users/olga", &json!({ "enabled": false })).await;
    assert_eq!((&off["data"]["enabled"], &off["data"]["role"]), (&json!(false), &json!("viewer")));
    let all = firewall.get("auth/users").await;
    assert_eq!(all["data"].as_array().unwrap().len(), 2);
    assert_eq!(firewall.get("auth/users/olga").await["data"], off["data"]);
    assert_fields(&firewall.expect_ok("DELETE", "auth/users/olga", &Value::Null).await, "message");
    assert_eq!(firewall.call("DELETE", "auth/users/olga", &Value::Null).await.status, 404);
    assert_eq!(firewall.call("DELETE", "auth/users/admin", &Value::Null).await.status, 400);
    let trail = firewall.get("auth/audit").await;
    assert_fields(&trail["data"][0], "id user_id actor_id action details ip_addr created_at");
}

#[tokio::test(flavor = "multi_thread")]
async fn changing_the_own_password_ends_all_other_logins() {
    let firewall = Firewall::start().await;
    let other = firewall.log_in("admin", "tandem-dev").await;
    let new = json!({ "password": "Correct1horse" });
    firewall.expect_ok("PUT", "auth/users/admin", &new).await;
    assert_eq!(firewall.get("auth/me").await["username"], "admin");
    assert_eq!(firewall.call_as(&other, "GET", "auth/me", &Value::Null).await.status, 401);
    // The token also works for the page's next request, and survives another change.
    firewall.expect_ok("POST", "auth/ws-ticket", &Value::Null).await;
    firewall.expect_ok("PUT", "auth/users/admin", &json!({ "password": "Another1horse" })).await;
    assert_eq!(firewall.get("auth/me").await["username"], "admin");
    // On the main API, a password change ends all logins.
    let last = json!({ "password": "Correct1horse" });
    let own = firewall.site.call(&firewall.token, "PUT", "auth/users/admin", &[], &last).await;
    assert_eq!(own.status, 200, "{}", own.body);
    assert_eq!(firewall.call("GET", "auth/me", &Value::Null).await.status, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_is_created_changed_and_deleted() {
    let firewall = Firewall::start().await;
    let mut form = json!({ "name": "noc", "permissions": ["rules:read"], "description": null });
    let reply = firewall.call("POST", "auth/roles", &form).await;
    assert_eq!(reply.status, 201);
    assert_fields(&reply.body, "id name permissions builtin");
    form["permissions"] = json!(["rules:read", "nat:read"]);
    assert_fields(&firewall.expect_ok("PUT", "auth/roles/noc", &form).await, "message");
    let all = firewall.get("auth/roles").await;
    let noc = all["roles"].as_array().unwrap().iter().find(|role| role["id"] == "noc").unwrap();
    assert_fields(noc, "id name permissions permission_bits builtin description created_at");
    assert_eq!(noc["permission_bits"], 0b1010);
    assert_eq!(firewall.call("PUT", "auth/roles/admin", &form).await.status, 403);
    assert_eq!(firewall.call("DELETE", "auth/roles/admin", &Value::Null).await.status, 403);
    assert_fields(&firewall.expect_ok("DELETE", "auth/roles/noc", &Value::Null).await, "message");
    let permissions = firewall.get("auth/permissions").await;
    assert_fields(&permissions["permissions"][0], "key category action");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_gets_a_key_and_uses_it() {
    let firewall = Firewall::start().await;
    let reply = firewall.call("POST", "auth/api-keys", &json!({ "name": "backup" })).await;
    assert_eq!(reply.status, 201);
    assert_fields(&reply.body, "id name key prefix");
    let url = format!("{}/api/v1/config/export", firewall.url);
    let key = format!("ApiKey {}", reply.body["key"].as_str().unwrap());
    let answer = firewall.site.http.get(url).header("authorization", &key).send().await.unwrap();
    assert_eq!(answer.status(), 200);
    let save = firewall.site.http.post(format!("{}/api/v1/config/save", firewall.url));
    let save = save.header("authorization", key).json(&json!({}));
    assert_eq!(save.send().await.unwrap().status(), 403, "the key only reads");
}
