//! The FreeRADIUS dialect, tested with the requests that `rlm_rest` sends.

use crate::support::site::Site;
use reqwest::RequestBuilder;
use reqwest::header::HeaderMap;
use serde_json::{Value, json};

const TOKEN: &str = "165f9a790787fc38e5cc12c1640db230";
const FORM: &str = "application/x-www-form-urlencoded";
const MULTIPART: &str = "multipart/form-data; boundary=x";
/// An accounting Start as FreeRADIUS sends it: every value is a string, and a missing one is empty.
const START: &str = r#"{"status_type":"Start","session_id":"35000006","unique_id":"75058e50",
    "username":"admin","realm":"","nas_ip_address":"172.16.64.91","nas_port_id":"1",
    "nas_port_type":"Async","session_time":"","authentication":"RADIUS","input_octets":"",
    "output_octets":"","called_station_id":"00-27-22-F3-FA-F1:hostname",
    "calling_station_id":"5c:7d:c1:72:a7:3b","terminate_cause":"","service_type":"Login-User",
    "framed_protocol":"","framed_ip_address":""}"#;

struct Reply {
    status: u16,
    headers: HeaderMap,
    text: String,
}

impl Reply {
    async fn to(request: RequestBuilder) -> Self {
        let response = request.send().await.unwrap();
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        Self { status, headers, text: response.text().await.unwrap() }
    }

    fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_else(|e| panic!("{e}: {}", self.text))
    }

    fn status_and_text(&self) -> (u16, &str) {
        (self.status, &self.text)
    }

    /// Returns the first validation error of a field.
    fn field_error(&self, field: &str) -> String {
        assert_eq!(self.status, 400, "{}", self.text);
        let first = self.json()[field][0].as_str().map(str::to_owned);
        first.unwrap_or_else(|| panic!("{field}: {}", self.text))
    }
}

async fn start() -> Site {
    Site::start(&[("api.freeradius.token", json!(TOKEN))]).await
}

/// Starts a node with a subscriber `ann`, who has a static address.
async fn start_with_ann() -> Site {
    let site = start().await;
    let admin = site.token("admin", "tandem-dev").await;
    let ann = json!({ "password": "correct horse", "address": "100.64.0.9" });
    let created = site.call(&admin, "PUT", "subscribers/users/ann", &[], &ann).await;
    assert!(created.status < 300, "{}", created.body);
    site
}

async fn post(site: &Site, path: &str, kind: &str, body: impl Into<reqwest::Body>) -> Reply {
    let request = site.http.post(format!("{}/api/v1/{path}", site.url)).bearer_auth(TOKEN);
    Reply::to(request.header("content-type", kind).body(body)).await
}

async fn json(site: &Site, path: &str, body: &str) -> Reply {
    post(site, path, "application/json", body.to_owned()).await
}

/// Queries the accounting sessions.
async fn sessions(site: &Site, query: &str) -> Reply {
    let url = format!("{}/api/v1/accounting/?token={TOKEN}&{query}", site.url);
    Reply::to(site.http.get(url).header("host", "n1:8443")).await
}

/// Builds a multipart form with a file, as `curl -F` does.
fn multipart(fields: &[(&str, &str)], file: &str) -> String {
    let mut body = String::new();
    for (name, value) in fields {
        body +=
            &format!("--x\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
    }
    let head = "Content-Disposition: form-data; name=\"csvfile\"; filename=\"people.csv\"";
    body + &format!("--x\r\n{head}\r\nContent-Type: text/csv\r\n\r\n{file}\r\n--x--\r\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn every_path_is_served_with_and_without_a_slash() {
    let site = start_with_ann().await;
    let accept = json!({ "control:Auth-Type": "Accept", "reply:Framed-IP-Address": "100.64.0.9" });
    for path in ["authorize", "freeradius/authorize"] {
        for path in [path.to_owned(), format!("{path}/")] {
            let reply = post(&site, &path, FORM, "username=ann&password=correct+horse").await;
            assert_eq!((reply.status, reply.json()), (200, accept.clone()), "{path}");
        }
    }
    assert_eq!(
        json(&site, "accounting", START).await.status_and_text(),
        (201, ""),
        "the first report"
    );
    for (path, body, status) in [
        ("postauth", r#"{"username":"ann","reply":"Access-Accept"}"#, 201),
        ("accounting", START, 200),
    ] {
        for path in [path.to_owned(), format!("{path}/"), format!("freeradius/{path}/")] {
            let reply = json(&site, &path, body).await;
            assert_eq!(reply.status_and_text(), (status, ""), "{path}");
            let kind = reply.headers.get("content-type");
            assert_eq!(kind, None, "{path}: rlm_rest would read it");
        }
    }
    for path in ["batch", "batch/", "radius/batch", "radius/batch/"] {
        let body = json!({
            "name": path, "strategy": "prefix", "prefix": "x", "number_of_users": 2
        });
        assert_eq!(json(&site, path, &body.to_string()).await.status, 201, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_user_gets_an_empty_response_or_a_reject() {
    let site = start_with_ann().await;
    let chap = |response: &str| {
        json!({
            "username": "ann", "password": "", "chap_challenge": "0xaabb",
            "chap_password": format!("0x07{response}")
        })
        .to_string()
    };
    // MD5 of the CHAP id 7, the password and the challenge.
    let right = json(&site, "authorize", &chap("add01f727637e0407f8431d64836ecd3")).await;
    assert_eq!(right.json()["control:Auth-Type"], "Accept");
    let bad_logins = [
        chap("add01f727637e0407f8431d64836ecd4"),
        chap("add0"),
        r#"{"username":"ann","password":"wrong"}"#.to_owned(),
        r#"{"username":"ann"}"#.to_owned(),
        "{}".to_owned(),
        String::new(),
    ];
    for body in &bad_logins {
        assert_eq!(json(&site, "authorize", body).await.status_and_text(), (200, ""), "{body}");
    }
    site.set(&[("api.freeradius.authorize_reject", json!(true))]).await;
    for body in &bad_logins {
        let reply = json(&site, "authorize", body).await;
        let want = json!({ "control:Auth-Type": "Reject" });
        assert_eq!((reply.status, reply.json()), (401, want), "{body}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_customer_of_the_walled_garden_is_refused() {
    let site = start_with_ann().await;
    site.set(&[("plans.due.restricted", json!(true))]).await;
    let admin = site.token("admin", "tandem-dev").await;
    let rows = [
        (json!({ "state": "restricted" }), false),
        (json!({ "state": "active" }), true),
        (json!({ "plan": "due" }), false),
    ];
    for (change, is_accepted) in rows {
        let changed = site.call(&admin, "PUT", "subscribers/users/ann", &[], &change).await;
        assert_eq!(changed.status, 200, "{}", changed.body);
        let reply =
            json(&site, "authorize", r#"{"username":"ann","password":"correct horse"}"#).await;
        assert_eq!(reply.status_and_text().1.contains("Accept"), is_accepted, "{change}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_dialect_token_is_accepted_and_only_for_the_dialect() {
    let site = Site::start(&[]).await;
    let call = async |path: &str, credential: Option<&str>| {
        let mut request = site.http.post(format!("{}/api/v1/{path}", site.url));
        if let Some(value) = credential {
            request = request.header("authorization", value);
        }
        let reply = Reply::to(request.header("content-type", FORM).body("username=ann")).await;
        (reply.status, reply.text)
    };
    let failed = (403, r#"{"detail":"Token authentication failed"}"#.to_owned());
    let invalid = (400, r#"{"detail":"Invalid token"}"#.to_owned());
    let (bearer, open) = (format!("Bearer {TOKEN}"), (200, String::new()));
    let in_query = format!("authorize/?token={TOKEN}");
    assert_eq!(call("authorize", Some(&bearer)).await, failed, "no token is configured");
    assert_eq!(call("authorize/?token=", None).await, failed);

    site.set(&[("api.freeradius.token", json!(TOKEN))]).await;
    let admin = format!("Bearer {}", site.token("admin", "tandem-dev").await);
    for (path, credential, want) in [
        ("authorize", None, &failed),
        ("authorize/?token=x", None, &failed),
        ("authorize", Some(admin.as_str()), &failed),
        ("authorize", Some(TOKEN), &invalid),
        (&in_query, None, &open),
        ("authorize", Some(&format!("{bearer}, x")), &open),
        // The header takes precedence over the query.
        (&in_query, Some("Bearer x"), &failed),
    ] {
        assert_eq!(call(path, credential).await, *want, "{path} {credential:?}");
    }
    for path in ["subscribers", "radius/users"] {
        let refused = site.call(TOKEN, "GET", path, &[], &Value::Null).await;
        assert_eq!(refused.status, 401, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_is_read_as_freeradius_writes_it() {
    let site = start().await;
    json(&site, "accounting", START).await;
    let form = "status_type=Stop&session_id=s&unique_id=u&nas_ip_address=::1&session_time=261\
        &output_octets=1513075509&start_time=2018-03-10T14:44:17.234035%2B01:00&terminate_cause=User_Request";
    assert_eq!(post(&site, "accounting/", FORM, form).await.status, 201);
    for status in ["Accounting-On", "Accounting-Off"] {
        let reply = json(&site, "accounting", &json!({ "status_type": status }).to_string()).await;
        assert_eq!(reply.status_and_text(), (200, ""), "{status}");
    }
    let stored = sessions(&site, "").await.json();
    let rows = [
        (0, "unique_id", json!("75058e50")),
        (0, "nas_port_id", json!("1")),
        (0, "realm", Value::Null),
        (0, "stop_time", Value::Null),
        (1, "output_octets", json!(1_513_075_509)),
        (1, "start_time", json!("2018-03-10T13:44:17.234Z")),
    ];
    for (at, field, want) in rows {
        assert_eq!(stored[at][field], want, "{field}: {stored}");
    }
    // The fields that the original API documents.
    let documented = "called_station_id nas_port_type groupname id realm terminate_cause nas_ip_address \
        authentication stop_time nas_port_id service_type username update_time connection_info_stop start_time \
        output_octets calling_station_id input_octets interval session_time session_id connection_info_start \
        framed_protocol framed_ip_address unique_id";
    for field in documented.split_whitespace() {
        assert!(stored[0].get(field).is_some(), "{field}");
    }
    assert_eq!(stored.as_array().unwrap().len(), 2, "{stored}");
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_without_a_status_type_start_update_and_stop_a_session() {
    let site = start().await;
    for (more, status, seconds, is_stopped) in [
        ("session_time=0&terminate_cause=", 201, 0, false),
        ("session_time=60", 200, 60, false),
        ("session_time=90&terminate_cause=User_Request", 200, 90, true),
    ] {
        let form = format!("session_id=s&unique_id=u&nas_ip_address=192.0.2.1&{more}");
        assert_eq!(post(&site, "accounting/", FORM, form).await.status, status, "{more}");
        let stored = sessions(&site, "").await.json()[0].take();
        assert_eq!(stored["session_time"].as_u64().unwrap_or(0), seconds, "{stored}");
        assert_eq!(stored["stop_time"].is_string(), is_stopped, "{stored}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn validation_errors_are_reported_per_field() {
    let site = start().await;
    let reply = json(&site, "accounting", "{}").await;
    for field in ["session_id", "unique_id", "nas_ip_address"] {
        assert_eq!(reply.field_error(field), "This field is required.");
    }
    let body = json!({
        "status_type": "Pause", "session_id": "", "unique_id": "x".repeat(300),
        "nas_ip_address": "here", "session_time": "-1", "start_time": "now", "realm": "a\u{0}"
    });
    let reply = json(&site, "accounting", &body.to_string()).await;
    for (field, part) in [
        ("status_type", "\"Pause\" is not a valid choice."),
        ("session_id", "may not be blank"),
        ("unique_id", "no more than 253"),
        ("nas_ip_address", "Enter a valid IPv4 or IPv6 address."),
        ("session_time", "A valid integer is required."),
        ("start_time", "wrong format"),
        ("realm", "Control characters"),
    ] {
        assert!(reply.field_error(field).contains(part), "{field}: {}", reply.text);
    }
    let object = json(&site, "accounting", r#"{"username":{}}"#).await;
    assert_eq!(object.field_error("username"), "Not a valid string.");
    let large = "x".repeat(70_000);
    for (kind, body, status) in
        [("application/json", "{", 400), ("text/plain", "x", 415), (FORM, large.as_str(), 413)]
    {
        let reply = post(&site, "accounting", kind, body.to_owned()).await;
        assert_eq!(reply.status, status, "{kind}");
        assert!(reply.json()["detail"].is_string(), "{}", reply.text);
    }

    let fields = [("name", "import"), ("strategy", "csv")];
    let many = "ann,,,,\n".repeat(10_001);
    for (file, part) in [
        ("ann,secret,a@b,,", "line number 1"),
        (
            "ann,,a@b,,\nbob,,b@b",
            "line number 2 triggered the following error: Improper CSV format.",
        ),
        (",,,,", "empty"),
        (",,,Ann,", "neither username"),
        ("", "empty"),
        (&many, "at most 10000"),
    ] {
        let reply = post(&site, "batch", MULTIPART, multipart(&fields, file)).await;
        assert!(reply.field_error("csvfile").contains(part), "{file:.40}: {}", reply.text);
    }
    let good = json!({ "name": "b", "strategy": "prefix", "prefix": "x", "number_of_users": 1 });
    for (field, value, part) in [
        ("name", Value::Null, "required"),
        ("strategy", json!("magic"), "not a valid choice"),
        ("prefix", Value::Null, "required"),
        ("number_of_users", Value::Null, "cannot be empty"),
        ("number_of_users", json!(0), "between 1"),
        ("expiration_date", json!("soon"), "YYYY-MM-DD"),
    ] {
        let mut body = good.clone();
        body[field] = value;
        let reply = json(&site, "batch", &body.to_string()).await;
        assert!(reply.field_error(field).contains(part), "{body}: {}", reply.text);
    }
    assert_eq!(
        json(&site, "batch", &good.to_string()).await.status,
        201,
        "the refused requests created no batch"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_are_paginated_and_filtered() {
    let site = start().await;
    let send_report = async |id: &str, more: Value| {
        let mut report = json!({
            "status_type": "Stop", "session_id": "s", "unique_id": id, "nas_ip_address": "192.0.2.1"
        });
        report.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let reply = json(&site, "accounting", &report.to_string()).await;
        assert_eq!(reply.status, 201, "{id}: {}", reply.text);
    };
    for n in 0..25 {
        send_report(&format!("s{n}"), json!({ "username": "admin" })).await;
    }
    let link = |page: u32, rel: &str| {
        format!("<https://n1:8443/api/v1/accounting/?username=admin&page={page}>; rel=\"{rel}\"")
    };
    let (first, last) =
        (link(2, "next") + ", " + &link(3, "last"), link(1, "first") + ", " + &link(2, "prev"));
    for (query, count, links) in [
        ("username=admin", 10, Some(first)),
        ("username=admin&page=3", 5, Some(last)),
        ("page_size=1000", 25, None),
    ] {
        let page = sessions(&site, query).await;
        assert_eq!(page.json().as_array().unwrap().len(), count, "{query}");
        let header = page.headers.get("link").map(|links| links.to_str().unwrap().to_owned());
        assert_eq!(header, links, "{query}");
    }
    let beyond = sessions(&site, "page=4").await;
    assert_eq!(beyond.status_and_text(), (404, r#"{"detail":"Invalid page."}"#));

    let at = |station: &str, start: &str, stop: &str| {
        json!({
            "username": "carl", "called_station_id": station, "start_time": start, "stop_time": stop
        })
    };
    send_report("whole", at("c", "2018-03-10T08:00:00Z", "2018-03-10T09:00:00Z")).await;
    send_report("elsewhere", at("d", "2018-03-10T07:00:00Z", "2018-03-10T09:00:00Z")).await;
    send_report("early", at("c", "2018-03-09T23:00:00Z", "2018-03-10T09:00:00Z")).await;
    send_report("late", at("c", "2018-03-10T22:00:00Z", "2018-03-11T01:00:00Z")).await;
    let mut open = at("c", "2018-03-10T06:00:00Z", "");
    open["status_type"] = json!("Start");
    send_report("open", open).await;
    for (query, want) in [
        ("", "late whole elsewhere open early"),
        ("&is_open=true", "open"),
        ("&is_open=false&called_station_id=c", "late whole early"),
        ("&start_time=2018-03-10&stop_time=2018-03-11T00:00:00Z&called_station_id=c", "whole"),
    ] {
        let found = sessions(&site, &format!("username=carl{query}")).await.json();
        let ids = found.as_array().unwrap().iter().map(|row| row["unique_id"].as_str().unwrap());
        assert_eq!(ids.collect::<Vec<_>>().join(" "), want, "{query}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn users_imported_from_a_csv_batch_can_log_in() {
    let site = start().await;
    let fields = [("name", "import"), ("strategy", "csv"), ("expiration_date", "2099-12-31")];
    let file =
        "eve,cleartext$secret,eve@example.net,Eve,\"Lee, Jr.\"\r\n,,bob@example.net,Bob,\r\n";
    let reply = post(&site, "batch/", MULTIPART, multipart(&fields, file)).await;
    assert_eq!(reply.status, 201, "{}", reply.text);
    let created = reply.json();
    for (pointer, want) in [
        ("/pdf", Value::Null),
        ("/csvfile", json!("people.csv")),
        ("/expiration_date", json!("2099-12-31")),
        ("/users/0/last_name", json!("Lee, Jr.")),
        ("/users/1/username", json!("bob")),
        ("/user_credentials/0/0", json!("bob")),
    ] {
        assert_eq!(created.pointer(pointer), Some(&want), "{pointer}: {created}");
    }
    for (username, password) in
        [("eve", &json!("secret")), ("bob", &created["user_credentials"][0][1])]
    {
        let body = json!({ "username": username, "password": password }).to_string();
        let reply = json(&site, "authorize", &body).await;
        assert_eq!(reply.json()["control:Auth-Type"], "Accept", "{username}");
    }
}
