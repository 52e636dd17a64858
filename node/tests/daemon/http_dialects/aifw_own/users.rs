//! The pages about users, their roles, and the own profile.

use super::{Firewall, assert_fields};
use serde_json::{Value, json};

const USER: &str = "id username totp_enabled auth_provider role role_id enabled created_at";

#[tokio::test(flavor = "multi_thread")]
async fn a_user_comes_is_changed_and_goes() {
    let firewall = Firewall::start().await;
    let new = json!({ "username": "olga", "password": "Correct1horse", "role": "operator" });
    let told = firewall.ask("POST", "auth/users", &new).await;
    assert_eq!(told.status, 201);
    assert_fields(&told.body["data"], USER);
    assert_eq!(firewall.ask("POST", "auth/users", &new).await.status, 409);
    let form = json!({ "username": "olga", "role": "viewer", "enabled": true, "password": "Another1horse" });
    let changed = firewall.done("PUT", "auth/users/olga", &form).await;
    assert_eq!(changed["data"]["role"], "viewer");
    let off = firewall.done("PUT", "auth/users/olga", &json!({ "enabled": false })).await;
    assert_eq!((&off["data"]["enabled"], &off["data"]["role"]), (&json!(false), &json!("viewer")));
    let all = firewall.get("auth/users").await;
    assert_eq!(all["data"].as_array().unwrap().len(), 2);
    assert_eq!(firewall.get("auth/users/olga").await["data"], off["data"]);
    assert_fields(&firewall.done("DELETE", "auth/users/olga", &Value::Null).await, "message");
    assert_eq!(firewall.ask("DELETE", "auth/users/olga", &Value::Null).await.status, 404);
    assert_eq!(firewall.ask("DELETE", "auth/users/admin", &Value::Null).await.status, 400);
    let trail = firewall.get("auth/audit").await;
    assert_fields(&trail["data"][0], "id user_id actor_id action details ip_addr created_at");
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_changes_the_own_password_stays_logged_in_and_nobody_else_does() {
    let firewall = Firewall::start().await;
    let other = firewall.log_in("admin", "tandem-dev").await;
    let new = json!({ "password": "Correct1horse" });
    firewall.done("PUT", "auth/users/admin", &new).await;
    assert_eq!(firewall.get("auth/me").await["username"], "admin");
    assert_eq!(firewall.ask_as(&other, "GET", "auth/me", &Value::Null).await.status, 401);
    // Also what the page opens next, and what a later change leaves.
    firewall.done("POST", "auth/ws-ticket", &Value::Null).await;
    firewall.done("PUT", "auth/users/admin", &json!({ "password": "Another1horse" })).await;
    assert_eq!(firewall.get("auth/me").await["username"], "admin");
    // The API itself ends all logins.
    let last = json!({ "password": "Correct1horse" });
    let own = firewall.site.ask(&firewall.token, "PUT", "auth/users/admin", &[], &last).await;
    assert_eq!(own.status, 200, "{}", own.body);
    assert_eq!(firewall.ask("GET", "auth/me", &Value::Null).await.status, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_comes_is_changed_and_goes() {
    let firewall = Firewall::start().await;
    let mut form = json!({ "name": "noc", "permissions": ["rules:read"], "description": null });
    let told = firewall.ask("POST", "auth/roles", &form).await;
    assert_eq!(told.status, 201);
    assert_fields(&told.body, "id name permissions builtin");
    form["permissions"] = json!(["rules:read", "nat:read"]);
    assert_fields(&firewall.done("PUT", "auth/roles/noc", &form).await, "message");
    let all = firewall.get("auth/roles").await;
    let noc = all["roles"].as_array().unwrap().iter().find(|role| role["id"] == "noc").unwrap();
    assert_fields(noc, "id name permissions permission_bits builtin description created_at");
    assert_eq!(noc["permission_bits"], 0b1010);
    assert_eq!(firewall.ask("PUT", "auth/roles/admin", &form).await.status, 403);
    assert_eq!(firewall.ask("DELETE", "auth/roles/admin", &Value::Null).await.status, 403);
    assert_fields(&firewall.done("DELETE", "auth/roles/noc", &Value::Null).await, "message");
    let permissions = firewall.get("auth/permissions").await;
    assert_fields(&permissions["permissions"][0], "key category action");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_gets_a_key_and_uses_it() {
    let firewall = Firewall::start().await;
    let told = firewall.ask("POST", "auth/api-keys", &json!({ "name": "backup" })).await;
    assert_eq!(told.status, 201);
    assert_fields(&told.body, "id name key prefix");
    let url = format!("{}/api/v1/config/export", firewall.url);
    let key = format!("ApiKey {}", told.body["key"].as_str().unwrap());
    let answer = firewall.site.http.get(url).header("authorization", key).send().await.unwrap();
    assert_eq!(answer.status(), 200);
}
