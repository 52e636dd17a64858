//! Redirects for an expired login and for a user who must set up 2FA.
#![expect(clippy::unwrap_used, reason = "a test")]

use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Request, StatusCode, header};
use axum::routing::get;
use axum::{Json, Router};
use serde_json::json;
use tower::ServiceExt as _;

const HOST: &str = "n1.example:8443";

/// Returns a console on a mock API with one valid token, whose user has no permissions.
fn console() -> Router {
    let me = async |headers: HeaderMap| {
        let is_good =
            headers.get(header::AUTHORIZATION).is_some_and(|value| value == "Bearer good");
        let me = json!({
            "id": "eve", "username": "eve", "role": "viewer", "role_id": "viewer", "permissions": [],
            "totp_enabled": false, "auth_provider": "local", "credential": "token"
        });
        if is_good {
            (StatusCode::OK, Json(json!({ "status": "ok", "data": me })))
        } else {
            (StatusCode::UNAUTHORIZED, Json(json!(api::ApiError::Unauthorized.body())))
        }
    };
    console::over(Router::new().route("/api/v1/auth/me", get(me)), Router::new())
}

/// Sends a request and returns the status, `Location` header and body.
async fn send(method: &str, path: &str, token: &str, from: &str) -> (StatusCode, String, String) {
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(header::HOST, HOST)
        .header(header::ORIGIN, format!("https://{HOST}"))
        .header(header::REFERER, format!("https://{HOST}{from}"))
        .header(header::COOKIE, format!("__Host-tandem={token}"));
    let response = console().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
    let (status, headers) = (response.status(), response.headers().clone());
    let text = to_bytes(response.into_body(), 1 << 20).await.unwrap();
    let location = headers.get(header::LOCATION).map(|value| value.to_str().unwrap().to_owned());
    (status, location.unwrap_or_default(), String::from_utf8(text.to_vec()).unwrap())
}

#[tokio::test]
async fn a_form_sent_with_an_expired_login_returns_to_its_page() {
    let renewed = |next: &str| format!("url=/login/renew?next={next}\"");
    for token in ["", "old"] {
        let (_, _, text) =
            send("POST", "/customer/ann/rate", token, "/customer/ann?session=7").await;
        assert!(text.contains(&renewed("%2Fcustomer%2Fann%3Fsession%3D7%26undone%3D1")), "{text}");
        let (_, _, text) = send("GET", "/access?list=bans", token, "/").await;
        assert!(text.contains(&renewed("%2Faccess%3Flist%3Dbans")), "{text}");
    }
    // After a rejected form the browser is at the form's action URL, which has no page of its own.
    let (status, page, _) = send("GET", "/access/bans/add?undone=1", "good", "/").await;
    assert_eq!((status, &*page), (StatusCode::SEE_OTHER, "/access?undone=1"));
}

#[tokio::test]
async fn a_user_who_needs_2fa_is_redirected_to_its_setup() {
    let (status, page, _) = send("GET", "/", "good", "/").await;
    assert_eq!((status, &*page), (StatusCode::SEE_OTHER, "/people#you"));
    let (status, _, text) = send("GET", "/people?undone=1", "good", "/").await;
    assert_eq!(status, StatusCode::OK);
    assert!(text.contains("Set up 2FA") && text.contains("not carried out"), "{text}");
    assert!(!text.contains("href=\"/cluster\""), "the menu hides pages without permission");
}
