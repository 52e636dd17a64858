//! A node with test data, and a valid path and body for each of its operations.

use crate::support::l2tp::open_tunnel;
use crate::support::operations::{Operation, operations};
use crate::support::site::{Reply, Site};
use crate::support::snapshot::StateSnapshot;
use api::Permission;
use model::Collection;
use reqwest::header::CONTENT_TYPE;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const TOKEN: &str = "165f9a790787fc38";
/// A URL at which nothing listens.
pub(crate) const NOWHERE: &str = "https://127.0.0.1:1/x";
const BACKUP_KEY: &str =
    "tandem-backup-key-1:00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";

impl Operation {
    /// Returns the permission that a caller needs.
    pub(crate) fn needs(&self) -> Option<Permission> {
        let (_, scopes) = self.credentials().find(|(name, _)| *name == "jwt")?;
        let scopes = scopes.as_array().unwrap();
        assert!(scopes.len() <= 1, "{}", self.name());
        scopes.first().map(|scope| scope.as_str().unwrap().parse().unwrap())
    }

    /// Whether the operation is not provided, and returns 501 to authorised callers.
    pub(crate) fn is_declined(&self) -> bool {
        self.document["tags"][0] == "declined"
    }

    /// Whether the operation needs root on the host, which a simulated node lacks.
    pub(crate) fn needs_root(&self) -> bool {
        let (method, path) = (self.method.as_str(), self.path.trim_start_matches("/api/v1/"));
        matches!((method, path), (_, "system/ssh") | ("PUT", "system/console" | "dns"))
            || (method == "POST" && path.starts_with("updates/"))
    }

    /// Whether the operation accepts `If-Match`.
    pub(crate) fn is_versioned(&self) -> bool {
        self.document["responses"].get("412").is_some()
    }
}

/// Returns the operations that need a permission, ordered so that each finds its object: create, update, read, use,
/// delete.
pub(crate) fn in_order() -> Vec<Operation> {
    let mut all = operations();
    let lists = all.iter().filter_map(|Operation { path, .. }| {
        ["/{id}", "/{peer}", "/{interface}", "/{gateway}"]
            .iter()
            .find_map(|end| path.strip_suffix(end))
    });
    let lists: Vec<String> = lists.map(str::to_owned).collect();
    all.retain(|operation| operation.needs().is_some());
    let stage = |operation: &Operation| match operation.method.as_str() {
        "POST" if lists.contains(&operation.path) => 0,
        "PUT" => 1,
        "GET" => 2,
        "POST" => 3,
        _ => 4,
    };
    all.sort_by_key(stage);
    // Delete children before their parents.
    let removals = all.iter().position(|operation| stage(operation) == 4).unwrap();
    all[removals..].reverse();
    all.sort_by_key(|operation| (stage(operation), operation.needs()));
    all
}

/// An ACME certificate that is not ordered by itself, which could change the state at any time.
fn certificate() -> Value {
    json!({ "common_name": "bng.example", "challenge_type": "http-01", "auto_renew": false })
}

pub(crate) struct Fixture {
    pub(crate) site: Site,
    /// `Authorization` header of an administrator.
    pub(crate) admin: String,
    session: String,
    lease: String,
    radius_user: String,
    /// A configuration version that is still in the archive.
    version: String,
    /// Ids of created objects, by the path that created them.
    created: BTreeMap<String, String>,
}

impl Fixture {
    /// Starts a node with sessions, and with the objects that the operations under test cannot create themselves.
    pub(crate) async fn start() -> Self {
        let zone = json!({ "dns_server": "127.0.0.1:1", "tsig_key": "k", "tsig_secret": "c2VjcmV0", "forward_zone": "example" });
        let countries =
            concat!(env!("CARGO_MANIFEST_DIR"), "/../gateway/src/kernel/geoip/sample.mmdb");
        let settings = [
            ("api.freeradius.token", json!(TOKEN)),
            ("api.purenas.key", json!(TOKEN)),
            ("ddns", zone),
            ("firewall.countries_file", json!(countries)),
            ("limits.1.rate_down", json!("1G")),
            ("vpn.address", json!("198.51.100.250")),
            ("uplinks.gateways.spare.next_hop", json!("192.0.2.9")),
            ("uplinks.instances.blue.fib_number", json!(9)),
            ("oauth.providers.1", json!({ "client_id": "bng", "issuer": NOWHERE })),
            (
                "acme",
                json!({ "directory_url": NOWHERE, "contact_email": "noc@example.net", "certificates": { "1": certificate() } }),
            ),
        ];
        let site = Site::start(&settings).await;
        let token = site.token("admin", "tandem-dev").await;
        open_tunnel(site.daemon.member.get().unwrap(), 1, 0).await;
        let letter = json!({ "webhook": "a1b2c3d4", "attempts": 10, "error": "x", "event": null });
        site.put_document(Collection::WebhookDeadLetter, "7-1", &letter).await;
        let alert = json!({
            "at": context::clock::wall().as_secs(), "node": "dev", "signature_id": 1, "signature_msg": "x", "severity": 3, "action": "alert",
            "src_ip": "192.0.2.1", "dst_ip": "192.0.2.2", "protocol": "tcp", "is_source_verified": false, "payload_excerpt": "",
            "acknowledged": false, "classification": "unreviewed",
        });
        site.put_document(Collection::IdsAlert, "1", &alert).await;
        let users =
            json!({ "name": "wifi", "strategy": "prefix", "prefix": "wifi", "number_of_users": 1 });
        let users = site.call(TOKEN, "POST", "batch", &[], &users).await.body;
        let radius_user = users["user_credentials"][0][0].as_str().unwrap().to_owned();
        let first = async |service: &str| {
            let path = format!("subscribers?type={service}");
            let mut list = site.call(&token, "GET", &path, &[], &Value::Null).await.body;
            list["data"]["sessions"][0].take()
        };
        let session = first("pppoe").await["id"].to_string();
        let lease = first("dhcp").await["ip_address"].as_str().unwrap().to_owned();
        site.call(&token, "POST", "ca", &[], &json!({})).await;
        let spare = json!({ "name": "spare", "permissions": [] });
        let spare = site.call(&token, "POST", "auth/api-keys", &[], &spare).await.body;
        let spare = spare["data"]["id"].as_str().unwrap().to_owned();
        let created = BTreeMap::from([("/api/v1/auth/api-keys".to_owned(), spare)]);
        let (admin, version) = (format!("Bearer {token}"), "0".to_owned());
        Self { site, admin, session, lease, radius_user, version, created }
    }

    pub(crate) fn snapshot(&self) -> StateSnapshot {
        StateSnapshot::of(&self.site.daemon)
    }

    /// Asserts that the replicated state is unchanged.
    #[track_caller]
    pub(crate) fn assert_unchanged(&self, before: &StateSnapshot) {
        before.assert_unchanged(&self.site.daemon);
    }

    /// Returns the operation's path with the ids of existing objects filled in.
    pub(crate) fn path(&self, operation: &Operation) -> String {
        let path = operation.path.as_str();
        match path {
            "/api/v1/metrics/series" => return format!("{path}?name=traffic.bps_in"),
            "/api/v1/config/diff" => return format!("{path}?v1={}", self.version),
            "/api/v1/subscribers/line" => return format!("{path}?username=alice"),
            "/api/v1/subscribers/place" => return format!("{path}?name=port1"),
            _ => {}
        }
        let (list, _) = path.split_once("/{").unwrap_or((path, ""));
        let of_list: &str = match list {
            "/api/v1/subscribers" => &self.session,
            "/api/v1/dhcp/v4/leases" => &self.lease,
            "/api/v1/radius/users" => &self.radius_user,
            "/api/v1/radius/batches" => "wifi",
            "/api/v1/plugins" => "logging",
            "/api/v1/settings" => "general",
            "/api/v1/acme/certs" if path.ends_with("/targets") => "1",
            "/api/v1/multiwan/flows" => {
                self.created.get("/api/v1/multiwan/policies").map_or("1", String::as_str)
            }
            "/api/v1/groups" => "dev",
            "/api/v1/services" => "dns",
            "/api/v1/geoip/lookup" => "198.51.100.7",
            "/api/v1/interfaces" | "/api/v1/interfaces/config" => "lo",
            "/api/v1/pools" => "dhcp",
            "/api/v1/webhooks/dead-letters" => "7-1",
            "/api/v1/system/config/archive" => &self.version,
            _ => self.created.get(list).map_or("1", String::as_str),
        };
        let substitutions = [
            ("{address}", "100.65.200.1"),
            ("{network}", "198.51.100.7"),
            ("{peer}", self.created.get("/api/v1/vpn/wg/{id}/peers").map_or("1", String::as_str)),
            ("{scope}", "all"),
            ("{gateway}", "spare"),
            ("{interface}", "eth9"),
            ("{username}", if list.ends_with("radius/users") { of_list } else { "alice" }),
        ];
        let path =
            substitutions.iter().fold(path.to_owned(), |path, (name, id)| path.replace(name, id));
        let parts = path.split('/').map(|part| if part.starts_with('{') { of_list } else { part });
        parts.collect::<Vec<_>>().join("/")
    }

    /// Performs an operation with the given `Authorization`, and records the id of any object that it creates.
    pub(crate) async fn perform(
        &mut self,
        operation: &Operation,
        authorization: &str,
        headers: &[(&str, &str)],
    ) -> Reply {
        if operation.path.contains("/config/") && operation.method == "GET" {
            self.version = self.running().await["version"].to_string();
        }
        let body = self.body(operation).await;
        let headers = [&[("authorization", authorization)][..], headers].concat();
        let path = self.path(operation);
        let reply = self.send(&operation.method, &path, &headers, &body).await;
        if let Some(id) = reply.body["data"]["id"].as_str().filter(|_| operation.method == "POST") {
            self.created.insert(operation.path.clone(), id.to_owned());
        }
        reply
    }

    /// Sends a request to any path. For an event stream only the headers are read.
    pub(crate) async fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &Value,
    ) -> Reply {
        let url = format!("{}{path}", self.site.url);
        let mut request = self.site.http.request(method.parse().unwrap(), url);
        for (name, value) in headers.iter().filter(|(_, value)| !value.is_empty()) {
            request = request.header(*name, *value);
        }
        request = match body {
            Value::Null => request,
            Value::String(text) => request.header(CONTENT_TYPE, "text/csv").body(text.clone()),
            Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
                request.json(body)
            }
        };
        let response = request.send().await.unwrap();
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        let is_stream = headers.get(CONTENT_TYPE).is_some_and(|kind| kind == "text/event-stream");
        let octets = if is_stream { vec![] } else { response.bytes().await.unwrap().to_vec() };
        Reply { status, headers, body: serde_json::from_slice(&octets).unwrap_or_default() }
    }

    async fn running(&self) -> Value {
        let headers = [("authorization", self.admin.as_str())];
        self.send("GET", "/api/v1/config/version", &headers, &Value::Null).await.body["data"].take()
    }

    /// Returns a body that the operation accepts.
    #[expect(clippy::too_many_lines, reason = "a table")]
    async fn body(&self, operation: &Operation) -> Value {
        let name = operation.name();
        let (method, path) = name.split_once(" /api/v1/").unwrap_or_default();
        let created = |list: &str| self.created.get(&format!("/api/v1/{list}"));
        match (method, path) {
            ("PUT", "subscribers/{id}/rate" | "policy/subscribers/{address}/rate") => {
                json!({ "rate_down": 5_000_000, "rate_up": 6_000_000 })
            }
            ("PUT", "subscribers/users/{username}") => json!({ "password": "x" }),
            ("PUT", "subscribers/users/{username}/state") => json!({ "state": "suspended" }),
            ("POST", "subscribers/import") => json!("username,password\nann,x\n"),
            ("POST", "system/config/convert") => json!("[modules]\npppoe\n[ppp]\nmtu=1480\n"),
            ("POST", "subscribers/bulk") => json!({ "usernames": ["alice"], "state": "suspended" }),
            ("POST", "subscribers/trace" | "subscribers/capture") => {
                json!({ "name": "ann", "seconds": 1 })
            }
            ("POST", "radius/rehearse") => json!({ "exchanges": [] }),
            ("POST", "radius/test" | "auth/radius/test") => {
                json!({ "username": "ann", "password": "x" })
            }
            ("POST", "system/config/apply" | "system/config/apply/preview") => {
                json!({ "changes": [{ "path": "system.name", "value": "z" }] })
            }
            ("POST", "subscribers/disconnect-by-interface") => json!({ "interface": "port9" }),
            ("POST", "auth/api-keys") => json!({ "name": "spare", "permissions": [] }),
            ("POST", "auth/roles") => json!({ "name": "noc", "permissions": ["users:write"] }),
            ("PUT", "auth/roles/{id}") => json!({ "description": "x" }),
            ("POST", "auth/users") => {
                json!({ "username": "eve", "password": "12345678", "role": "noc" })
            }
            ("PUT", "auth/users/{id}") => json!({ "enabled": true }),
            ("PUT", "auth/settings") => json!({ "max_login_attempts": 9 }),
            ("POST", "system/config/set") => json!({ "path": "system.name", "value": "y" }),
            ("POST", "system/config/delete") => json!({ "path": "system.name" }),
            ("POST", "system/config/load" | "config/import" | "config/import-preview") => {
                self.running().await["config"].take()
            }
            ("POST", "config/restore" | "config/restore-preview") => {
                json!({ "version": self.running().await["version"] })
            }
            ("PUT", "config/retention") => json!({ "max_versions": 50 }),
            ("PUT", "system/general") => json!({ "name": "x" }),
            ("PUT", "system/banner") => json!({ "login_banner": "x" }),
            ("PUT", "policy/subscribers/{address}/allowed") => json!({ "allowed": true }),
            ("PUT", "policy/subscribers/{address}/mac") => json!({ "mac": "02:00:00:00:00:77" }),
            ("PUT", "policy/subscribers/{address}/line") => json!({ "interface": "port1.200" }),
            ("PUT", "radius/users/{username}") => json!({ "is_active": false }),
            ("PUT", "dhcp/v4/config") => json!({ "default_lease_time": 600 }),
            (_, "dhcp/v4/subnets" | "dhcp/v4/subnets/{id}") => json!({
                "network": "100.70.0.0/24", "pool_start": "100.70.0.10",
                "pool_end": "100.70.0.99", "gateway": "100.70.0.1"
            }),
            (_, "dhcp/v4/reservations" | "dhcp/v4/reservations/{id}") => {
                json!({ "ip_address": "100.65.0.99", "mac_address": "02:00:00:00:00:63" })
            }
            (_, "routes" | "routes/{id}") => {
                json!({ "destination": "192.0.2.0/24", "gateway": "10.0.0.9" })
            }
            (_, "vlans" | "vlans/{id}") => json!({ "vlan_id": 100, "parent": "eth2" }),
            ("PUT", "interfaces/config/{name}") => json!({ "description": "x" }),
            ("PUT", "interfaces/{name}/role") => json!({ "role": "management" }),
            ("PUT", "cluster/members/{id}/drain") => json!({ "drained": false }),
            ("PUT", "cluster/acknowledgements/{id}") => json!({ "reason": "x", "duration_s": 60 }),
            ("PUT", "groups/{name}/hold") => json!({ "duration_s": 60 }),
            ("POST", "cluster/backup" | "cluster/backup/assignments") => {
                json!({ "key": BACKUP_KEY })
            }
            ("POST", "rules") => json!({ "action": "block", "protocol": "tcp", "dst_port": "25" }),
            ("PUT", "rules/{id}") => json!({ "log": true }),
            ("PUT", "rules/reorder") => json!({ "rule_ids": [created("rules"), created("geoip")] }),
            ("PUT", "rules/block-logging") => json!({ "enabled": true }),
            ("POST", "nat") => json!({ "nat_type": "masquerade" }),
            ("PUT", "nat/{id}") => json!({ "label": "x" }),
            ("PUT", "nat/reorder") => json!({ "order": [created("nat")] }),
            ("POST", "aliases") => json!({ "name": "office", "alias_type": "host" }),
            ("PUT", "aliases/{id}") => json!({ "entries": ["192.0.2.7"] }),
            ("POST", "schedules") => json!({ "time_ranges": "22:00-06:00" }),
            ("PUT", "schedules/{id}") => json!({ "days_of_week": "sat,sun" }),
            (_, "dns/resolver/hosts" | "dns/resolver/hosts/{id}") => {
                json!({ "hostname": "www", "domain": "isp.example", "value": "192.0.2.1" })
            }
            (_, "dns/resolver/domains" | "dns/resolver/domains/{id}") => {
                json!({ "domain": "corp.example", "server": "192.0.2.53" })
            }
            (_, "dns/resolver/acls" | "dns/resolver/acls/{id}") => {
                json!({ "network": "198.51.100.0/24", "action": "allow" })
            }
            // An enabled blocklist could be fetched, and so change the state, at any time.
            (_, "dns/blocklists" | "dns/blocklists/{id}") => {
                json!({ "name": "ads", "url": NOWHERE, "enabled": false })
            }
            ("PUT", "dns/resolver/config" | "dns/blocklists/enabled") => json!({ "enabled": true }),
            ("POST", "dns/customblocks" | "dns/whitelist") => json!({ "pattern": "ads.example" }),
            (_, "time/sources" | "time/sources/{id}") => json!({ "address": "192.0.2.1" }),
            ("PUT", "time/config") => json!({ "enabled": true }),
            (_, "geoip" | "geoip/{id}") => json!({ "country_code": "NZ", "action": "block" }),
            ("PUT", "settings/pf-tuning") => json!({ "max_states": 100_000 }),
            ("POST", "ca") => json!({}),
            ("POST", "ca/certs") => json!({ "cert_type": "client", "common_name": "ann" }),
            ("PUT", "notify/smtp/config") => json!({ "port": 465 }),
            ("PUT", "backup/s3/config") => json!({}),
            ("POST", "backup/s3/import") => json!({ "key": "none" }),
            ("PUT", "dhcp/ddns") => json!({ "ttl": 60 }),
            ("PUT", "ddns/config") => json!({ "poll_interval_secs": 60 }),
            // The update result of an enabled record could change the state at any time.
            (_, "ddns/records" | "ddns/records/{id}") => {
                json!({ "hostname": "gw.example", "enabled": false })
            }
            (_, "vpn/wg" | "vpn/wg/{id}") => {
                json!({ "listen_port": 51820, "address": "10.10.0.1/24" })
            }
            (_, "vpn/wg/{id}/peers" | "vpn/wg/{id}/peers/{peer}") => {
                json!({ "allowed_ips": ["10.10.0.9"] })
            }
            (_, "vpn/ipsec" | "vpn/ipsec/{id}") => json!({ "remote_addr": "198.51.100.7" }),
            (_, "multiwan/instances" | "multiwan/instances/{id}") => {
                json!({ "fib_number": 7, "interfaces": ["eth9"] })
            }
            ("POST", "multiwan/instances/{id}/members") => json!({ "interface": "eth8" }),
            (_, "multiwan/gateways" | "multiwan/gateways/{id}") => {
                json!({ "next_hop": "192.0.2.1" })
            }
            (_, "multiwan/groups" | "multiwan/groups/{id}") => {
                json!({ "members": { "spare": {} } })
            }
            ("POST", "multiwan/groups/{id}/members") => json!({ "gateway_id": "spare", "tier": 2 }),
            (_, "multiwan/policies" | "multiwan/policies/{id}") => json!({ "target_id": "spare" }),
            ("PUT", "multiwan/policies/reorder") => {
                json!({ "policy_ids": [created("multiwan/policies")] })
            }
            ("PUT", "multiwan/policies/{id}/toggle" | "updates/schedule") => {
                json!({ "enabled": false })
            }
            (_, "multiwan/leaks" | "multiwan/leaks/{id}") => {
                json!({ "src_instance_id": "blue", "dst_instance_id": "default", "prefix": "192.0.2.0/24" })
            }
            ("POST", "multiwan/preview") => json!({ "policies": {} }),
            ("POST", "multiwan/apply-yaml") => json!({ "groups": { "more": {} } }),
            ("PUT", "system/ssh") => {
                json!({ "enabled": true, "port": 22, "password_auth": false, "permit_root_login": false })
            }
            ("PUT", "system/console") => json!({ "kind": "dual", "baud": 9600 }),
            ("PUT", "dns") => json!({ "servers": ["192.0.2.53"] }),
            (_, "auth/oauth/providers" | "auth/oauth/providers/{id}") => {
                json!({ "client_id": "other", "issuer": NOWHERE })
            }
            (_, "acme/account") => json!({ "contact_email": "noc@example.org" }),
            (_, "acme/certs" | "acme/certs/{id}") => certificate(),
            (_, "acme/dns-providers" | "acme/dns-providers/{id}") => {
                json!({ "kind": "manual", "zone": "example" })
            }
            (_, "acme/export-targets" | "acme/export-targets/{id}" | "acme/certs/{id}/targets") => {
                json!({ "certificate": "1" })
            }
            ("PUT", "ids/config") => json!({ "ban_s": 60 }),
            (_, "ids/rulesets" | "ids/rulesets/{id}") => {
                json!({ "rules": ["alert ip any any -> any any (sid:1;)"] })
            }
            (_, "ids/suppressions" | "ids/suppressions/{id}") => json!({ "sid": 1 }),
            ("PUT", "ids/rules/{id}") => json!({ "enabled": false }),
            ("PUT", "ids/alerts/{id}/classify") => json!({ "classification": "confirmed" }),
            ("PUT", "reverse-proxy/config") => json!({ "log_level": "WARN" }),
            ("POST" | "PUT", _) if path.starts_with("reverse-proxy/") => {
                match path.trim_end_matches("/{id}").rsplit('/').next() {
                    Some("entrypoints") => json!({ "port": 8000 }),
                    Some("routers") => json!({ "enabled": false, "service": "a" }),
                    Some("services") => json!({ "enabled": false, "config": {} }),
                    Some("middlewares") => {
                        json!({ "enabled": false, "middleware_type": "compress" })
                    }
                    Some("certs") => json!({ "acme": "1" }),
                    Some("options") => json!({ "config": { "sniStrict": true } }),
                    Some("cert-resolvers") => {
                        json!({ "config": { "acme": { "caServer": NOWHERE, "tlsChallenge": {} } } })
                    }
                    _ => Value::Null,
                }
            }
            ("POST", "plugins/toggle") => json!({ "name": "logging", "enabled": true }),
            ("PUT", "plugins/{name}/config") => json!({ "settings": { "max_entries": 9 } }),
            ("POST", "config/preview-opnsense" | "config/import-opnsense") => {
                json!({ "xml": "<opnsense/>" })
            }
            ("PUT", "settings/tls") => json!({ "min_version": "tls12" }),
            ("PUT", "settings/valkey" | "settings/dashboard-history") => json!({ "history_s": 90 }),
            ("PUT", "settings/ids-alerts") => json!({ "alerts_max_mb": 2 }),
            ("PUT", "settings/ai") => json!({ "enabled": false }),
            ("PUT", "settings/{section}") => json!({ "contact": "x" }),
            ("PUT", "dns/blocklists/schedule") => json!({ "refresh_hours": 6 }),
            ("POST", "webhooks") => json!({ "url": NOWHERE, "events": ["session.up"] }),
            _ => Value::Null,
        }
    }
}

/// Checks the format of an error response, and returns its status, code and message.
#[track_caller]
pub(crate) fn refusal(reply: &Reply) -> (u16, &str, &str) {
    let body = &reply.body;
    assert_eq!(body["status"], "error", "{}: {body}", reply.status);
    assert!(body["message"] == body["error"] && body["message"] == body["detail"], "{body}");
    let text = |key: &str| body[key].as_str().unwrap_or_else(|| panic!("{body}"));
    (reply.status, text("code"), text("message"))
}
