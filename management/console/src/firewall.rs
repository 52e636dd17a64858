//! Firewall page (`/access`): static and blocked subscribers, bans, firewall and NAT rules, and drop counters.

mod drops;
mod rules;

use crate::client::{Console, RequestError, User};
use crate::form::{FormData, Forms, Paged, Pagination, invalid, redirect_or_render};
use crate::layout::{Layout, html, redirect_back};
use crate::text::{plural, url_encode};
use api::Permission;
use api::types::SessionType;
use api::types::policy::{
    AllowedRequest, BanInfo, BanList, BindLineRequest, BindRequest, IpoeSubscriber,
    IpoeSubscriberList,
};
use askama::Template;
use axum::extract::Query;
use axum::http::Method;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Form, Router};
use drops::Dropped;
use model::{BanScope, Ipv4Net, MacAddr};
use rules::{Kind, RuleRow};
use serde_json::Value;
use std::net::Ipv4Addr;

/// Table row for a static or blocked subscriber.
struct Subscriber {
    address: Ipv4Addr,
    session: Option<u64>,
    is_static: bool,
    allowed: bool,
    state: &'static str,
    class: &'static str,
    mac: Option<MacAddr>,
    line: Option<String>,
    seen_from: String,
}

struct Ban {
    network: Ipv4Net,
    scope: &'static str,
    what: &'static str,
    since: String,
}

/// A page of firewall or NAT rules.
struct Rules {
    lines: Paged<RuleRow>,
    denied: Option<String>,
}

impl Rules {
    fn of(user: &User, kind: Kind, lines: Vec<RuleRow>, page: Option<usize>) -> Self {
        Self {
            lines: Paged::of(lines, page),
            denied: user.missing_permission(kind.write_permission()),
        }
    }
}

/// The page. A list is `None` if the role may not read it.
#[derive(Template)]
#[template(path = "firewall.html")]
struct Page {
    layout: Layout,
    forms: Forms,
    subscribers: Option<Paged<Subscriber>>,
    bans: Option<Paged<Ban>>,
    rules: Option<Rules>,
    nat: Option<Rules>,
    drops: Option<Vec<Dropped>>,
    summary: String,
    denied: Option<String>,
    may_configure: bool,
}

const SCOPES: &[(&str, &str)] = &[("all", "All traffic"), ("icmp", "ICMP only")];

impl From<IpoeSubscriber> for Subscriber {
    fn from(subscriber: IpoeSubscriber) -> Self {
        let (state, class) = match (subscriber.allowed, subscriber.state.as_str()) {
            (false, _) => ("blocked", "bad"),
            (true, "unseen") => ("allowed, not seen yet", "warn"),
            (true, _) => ("allowed", "good"),
        };
        let seen_from = [subscriber.mac_address.map(|mac| mac.to_string()), subscriber.interface];
        let is_static = subscriber.session_type == SessionType::Static;
        Self {
            address: subscriber.ip_address,
            session: subscriber.id.map(|id| id.0),
            is_static,
            allowed: subscriber.allowed,
            state,
            class,
            // A DHCP lease implies its own binding, so show only those of static subscribers.
            mac: if is_static { subscriber.bound_mac } else { None },
            line: if is_static { subscriber.bound_interface } else { None },
            seen_from: seen_from.into_iter().flatten().collect::<Vec<_>>().join(" on "),
        }
    }
}

/// Summarises the lists as counts.
fn summary(
    subscribers: Option<&[IpoeSubscriber]>,
    bans: Option<usize>,
    rules: Option<&[RuleRow]>,
) -> String {
    let mut parts = Vec::new();
    if let Some(all) = subscribers {
        let allowed_static =
            all.iter().filter(|one| one.session_type == SessionType::Static && one.allowed);
        let allowed_static = plural(allowed_static.count() as u64, "static subscriber");
        let blocked = all.iter().filter(|one| !one.allowed).count() as u64;
        let blocked = plural(blocked, "subscriber");
        parts.push(format!("{allowed_static} allowed, {blocked} blocked."));
    }
    if let Some(bans) = bans {
        let bans = bans as u64;
        parts.push(format!("{} banned.", plural(bans, "network")));
    }
    if let Some(rules) = rules {
        let on = rules.iter().filter(|rule| rule.is_enabled).count() as u64;
        parts.push(format!("{} enabled.", plural(on, "firewall rule")));
    }
    parts.join(" ")
}

fn ban(ban: &BanInfo, layout: &Layout) -> Ban {
    let (scope, what) = match ban.scope {
        BanScope::All => ("all", "all traffic"),
        BanScope::Icmp => ("icmp", "ICMP only"),
    };
    Ban { network: ban.network, scope, what, since: layout.clock.when(ban.since) }
}

async fn page(user: &User, pagination: &Pagination, forms: Forms) -> Result<Page, RequestError> {
    let (layout, subscribers, bans, rules, nat, drops) = tokio::join!(
        Layout::of(user, "/access", "Firewall"),
        user.get::<IpoeSubscriberList>("/api/v1/policy/subscribers"),
        user.get::<BanList>("/api/v1/policy/bans"),
        rules::list_with_hits(user, Kind::Rules),
        rules::list_with_hits(user, Kind::Nat),
        drops::drops(user),
    );
    // Return the error only if the role may read none of the lists.
    let subscribers = match subscribers {
        Ok(list) => Some(list.subscribers),
        Err(_) if rules.is_ok() || nat.is_ok() => None,
        Err(refused) => return Err(refused),
    };
    let bans = bans.ok().map(|list| list.bans);
    let rules = rules.ok();
    let summary = summary(subscribers.as_deref(), bans.as_ref().map(Vec::len), rules.as_deref());
    let subscribers = subscribers.map(|all| all.into_iter().map(Into::into).collect());
    let bans = bans.map(|bans| bans.iter().map(|one| ban(one, &layout)).collect());
    Ok(Page {
        forms,
        subscribers: subscribers.map(|all| Paged::of(all, pagination.page("subscribers"))),
        bans: bans.map(|bans| Paged::of(bans, pagination.page("bans"))),
        rules: rules.map(|lines| Rules::of(user, Kind::Rules, lines, pagination.page("rules"))),
        nat: nat.ok().map(|lines| Rules::of(user, Kind::Nat, lines, pagination.page("nat"))),
        drops,
        summary,
        denied: user.missing_permission(Permission::PolicyWrite),
        may_configure: user.permissions().contains(Permission::BackupRead),
        layout,
    })
}

async fn show(user: User, Query(pagination): Query<Pagination>) -> Result<Response, RequestError> {
    Ok(html(&page(&user, &pagination, Forms::default()).await?))
}

/// Redirects on success; otherwise renders the page with the error next to the named form.
async fn finish<T>(
    user: &User,
    name: &'static str,
    form: FormData,
    done: Result<T, RequestError>,
) -> Result<Response, RequestError> {
    let next = redirect_back(user, "/access", name);
    let same = async |forms| page(user, &Pagination::default(), forms).await;
    redirect_or_render(done, next, name, form, same).await
}

fn address(form: &FormData) -> Result<Ipv4Addr, RequestError> {
    let parsed = form.text("address").parse();
    parsed.map_err(|_| invalid("address", "must be an IPv4 address such as 100.64.0.9"))
}

fn subscriber_path(address: Ipv4Addr, what: &str) -> String {
    format!("/api/v1/policy/subscribers/{address}{what}")
}

pub(crate) async fn set_allowed(
    user: &User,
    address: Ipv4Addr,
    allowed: bool,
) -> Result<(), RequestError> {
    let path = subscriber_path(address, "/allowed");
    let request = AllowedRequest { allowed };
    user.send::<Value>(Method::PUT, &path, Some(&request)).await.map(drop)
}

/// Allows an address, and binds it to a MAC address or interface if the form has one.
async fn allow_and_bind(user: &User, form: &FormData) -> Result<(), RequestError> {
    let address = address(form)?;
    let mac = form.given("mac").map(|text| text.parse::<MacAddr>()).transpose();
    let mac = mac.map_err(|error| invalid("mac", error.to_string()))?;
    set_allowed(user, address, true).await?;
    if let Some(mac) = mac {
        let path = subscriber_path(address, "/mac");
        user.send::<Value>(Method::PUT, &path, Some(&BindRequest { mac })).await?;
    }
    if let Some(interface) = form.given("interface") {
        let path = subscriber_path(address, "/line");
        user.send::<Value>(Method::PUT, &path, Some(&BindLineRequest { interface })).await?;
    }
    Ok(())
}

async fn add(user: User, Form(form): Form<FormData>) -> Result<Response, RequestError> {
    let done = allow_and_bind(&user, &form).await;
    finish(&user, "subscribers", form, done).await
}

async fn allow(user: User, Form(form): Form<FormData>) -> Result<Response, RequestError> {
    let done = set_allowed(&user, address(&form)?, form.has("allowed", "true")).await;
    finish(&user, "subscribers", FormData::default(), done).await
}

/// Removes a static subscriber, or only its MAC or interface binding.
async fn remove(user: User, Form(form): Form<FormData>) -> Result<Response, RequestError> {
    let what = match form.text("what") {
        "mac" => "/mac",
        "line" => "/line",
        _ => "",
    };
    let path = subscriber_path(address(&form)?, what);
    let done = user.send::<Value>(Method::DELETE, &path, None::<&()>).await.map(drop);
    finish(&user, "subscribers", FormData::default(), done).await
}

async fn change_ban(user: &User, method: Method, form: &FormData) -> Result<(), RequestError> {
    let network = form.text("network").parse::<Ipv4Net>();
    let network = network.map_err(|error| invalid("network", error.to_string()))?.to_string();
    let scope = url_encode(form.text("scope"));
    let path = format!("/api/v1/policy/bans/{scope}/{}", url_encode(&network));
    user.send::<Value>(method, &path, None::<&()>).await.map(drop)
}

async fn put_ban(user: User, Form(form): Form<FormData>) -> Result<Response, RequestError> {
    let done = change_ban(&user, Method::PUT, &form).await;
    finish(&user, "bans", form, done).await
}

async fn lift_ban(user: User, Form(form): Form<FormData>) -> Result<Response, RequestError> {
    let done = change_ban(&user, Method::DELETE, &form).await;
    finish(&user, "bans", FormData::default(), done).await
}

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/access", get(show))
        .route("/access/subscribers/add", post(add))
        .route("/access/subscribers/allow", post(allow))
        .route("/access/subscribers/remove", post(remove))
        .route("/access/bans/add", post(put_ban))
        .route("/access/bans/lift", post(lift_ban))
        .merge(rules::routes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn summary_counts_allowed_and_blocked_subscribers() {
        let one = |kind: &str, allowed: bool| -> IpoeSubscriber {
            let one = json!({
                "ip_address": "100.64.0.9", "type": kind, "id": null, "group": "south", "allowed": allowed,
                "bound_mac": null, "mac_address": null, "interface": null, "rate_down": 0, "rate_up": 0,
                "packets_in": 0, "state": "unseen"
            });
            serde_json::from_value(one).unwrap()
        };
        let all = [one("Static", true), one("Static", false), one("DHCP", false)];
        assert_eq!(
            summary(Some(&all), Some(1), Some(&[])),
            "1 static subscriber allowed, 2 subscribers blocked. 1 network banned. 0 firewall rules enabled."
        );
        assert_eq!(summary(None, Some(2), None), "2 networks banned.");
    }
}
